//! The first time in a line of text, the time of a push, and advice on where an event has its time.

use proptest::prelude::*;
use types::time::parse_time_ns;

use super::pushed;
use crate::query::{TimeField, TimeHint, Unreadable, counted_events, with_shorter_ranges};

/// The time, or else the warning.
fn read(field: &str, zone: Option<&str>, event: &[u8]) -> Result<i128, String> {
    let mut field = TimeField::parse(field).unwrap().in_zone(zone).unwrap();
    field.time_ns(event).ok_or_else(|| Unreadable::of(0, "web", &field).warning(false).unwrap())
}

#[test]
fn ordinary_logs_have_their_first_time() {
    for line in [
        r#"10.1.2.3 - ann [01/Mar/2026:09:00:00 +0100] "GET /2025/01/02/a HTTP/1.1" 200 1772355600"#,
        "2026/03/01 09:00:00 [error] 7#7: *1 open() failed",
        "2026-03-01 08:00:00.000 UTC [77] ann@shop LOG:  statement: SELECT '2020-01-01 00:00:00'",
        "2026-03-01 09:00:00.000 CET,\"ann\",\"shop\"",
        "2026-03-01 11:00:00 +03 [77] LOG:  checkpoint",
        "type=USER_LOGIN msg=audit(1772352000.000:456): pid=1234567890 res=success'",
        "2026-03-01T09:00:00.000000+01:00 web sshd[7]: Accepted publickey for ann",
        "<34>1 2026-03-01T08:00:00Z web su - ID47 - failed",
        r#"pid=1234567890 level=info time="2026-03-01T08:00:00Z" msg=started"#,
        "level=info ts=1772352000000 msg=started",
        "2026-03-01 09:00:00,000 INFO [main] started",
        "2026-03-01 09:00:00 GET /",
        "2026-03-01 09:00:00 - started",
        "[Sun Mar 01 09:00:00.000000 2026] [core:error] [pid 7]",
        "Date:   Sun Mar 1 10:00:00 2026 +0200",
        "Sun Mar  1 09:00:00 CET 2026 started",
        "Mar 01, 2026 9:00:00 AM org.apache.catalina.startup.Catalina start",
        "1772352000.000    180 10.1.2.3 TCP_MISS/200",
        "1234567890 /backup/2020-01-01 v1.2.2020 20260301T080000Z",
        "2026-03-01 09:00:00 CAT-3850 sshd[7]: a host that is named like a zone",
        "2026-03-01 09:00:00 EST.example.org sshd[7]",
        "2026-03-01 09:00:00,000-1234-INFO a process id",
        "2026-03-01 09:00:00,000-1100-INFO",
        "2026-03-01 09:00:00,000-4711 INFO",
        "2026-03-01 03:00:00,000-0500-INFO",
        "2026-02-28 22:00:00 -1000 INFO",
        "2026-03-01 08:00:00 UTC-INFO",
        "CEF:0|a|b|1|2|login|3|deviceCustomDate1=Jan 02 2024 01:02:03 rt=Mar 01 2026 09:00:00 suser=ann",
        "CEF:0|a|b|1|2|login|3|start=Jan 02 2024 01:02:03 rt=1772352000000",
        "started=2026-03-01T08:00:00Z time=1500 msg=slow",
        "t=2026-03-01T08:00:00Z msg=expires time=2030-01-01T00:00:00Z",
        "2026-03-01 9:00:00 π.μ. started",
        "2026-03-01 9:00:00 مرحبا",
        r#"{"log":"01.03.2026 09:00 started\n","time":"2027-01-01T00:00:00Z"}"#,
    ] {
        for event in [line.into(), pushed(line)] {
            let time = read("__line__", Some("Europe/Berlin"), &event);
            assert_eq!(time, Ok(parse_time_ns("2026-03-01T08:00:00Z").unwrap()), "{line}");
        }
    }
}

#[test]
fn a_time_that_lacks_something_is_not_passed_over_for_a_later_one() {
    for (line, cause) in [
        ("Mar  1 09:00:00 web sshd[7]: expired on 2026-03-01T09:00:00Z", "the year is missing"),
        ("Mar  1 09:00:00 2001:db8::1 sshd[7]", "the year is missing"),
        ("2026-03-01 09:00:00 INFO started", "needs time_zone"),
        ("2026-03-01 09:00:00 CST [77] LOG", "ambiguous"),
        ("4/5/2026 09:00:00Z", "either the day or the month"),
        ("order 1772352000 of 2026-03-01", "no date with a time of day"),
        (&format!("{}2026-03-01T09:00:00Z", " ".repeat(4_080)), "no date with a time of day"),
    ] {
        let said = read("__line__", None, line.as_bytes()).unwrap_err();
        assert!(said.contains(cause), "{line}: {said}");
    }
}

#[test]
fn an_afternoon_in_another_language_is_no_morning() {
    for half in ["μ.μ.", "下午", "오후", "م", "nachm."] {
        let time = read("__line__", Some("UTC"), format!("2026-03-05 3:04:05 {half} up").as_bytes());
        assert_eq!(time, Ok(parse_time_ns("2026-03-05T15:04:05Z").unwrap()), "{half}");
    }
}

#[test]
fn a_line_within_a_field_has_its_own_time() {
    let event =
        r#"{"time":"2027-01-01T00:00:00Z","message":"::1 - - [01/Mar/2026:09:00:00 +0100] \"GET /\""}"#;
    for event in [event.into(), pushed(event)] {
        assert_eq!(
            read("message.__line__", None, &event),
            Ok(parse_time_ns("2026-03-01T08:00:00Z").unwrap())
        );
        assert!(read("log.__line__", None, &event).unwrap_err().contains("lacks the field"));
    }
    assert_eq!(TimeHint::all_of(event.as_bytes()).last().unwrap().field, "message.__line__");
}

#[test]
fn only_the_filters_of_times_in_lines_are_stale_since_0_1_5() {
    for (field, is_current) in [("time", true), ("__line__", false), ("message.__line__", false)] {
        let field = TimeField::parse(field).unwrap();
        assert_eq!(field.agrees_with("3", [].into_iter()), is_current);
        assert!(!field.agrees_with("4", [].into_iter()), "the lines of 0.1.6 took hosts for PM");
        assert!(field.agrees_with(&TimeField::rules_of([&field]), [].into_iter()));
    }
}

#[test]
fn advice_names_the_order_that_the_dates_show() {
    for (dates, expected) in [
        (["05/03/2026", "25/03/2026"], " --date-order day-first"),
        (["03/25/2026", "03/26/2026"], " --date-order month-first"),
        (["05/03/2026", "06/03/2026"], " --date-order month-first; the dates could also be day-first"),
        (["25/03/26", "26/03/26"], " --date-order day-first; the dates could also be year-first"),
        (["25.03.2026", "2026-03-26"], ""),
    ] {
        let needs =
            TimeHint::of_sample(&dates.map(|date| format!("{date} 09:00:00Z up").into())).unwrap().needs;
        assert_eq!(needs.options() + &needs.caveats(), expected);
    }
    let needs = TimeHint::of_sample(&[b"2026-03-05 15:04:05.123 CST [7] LOG:  up".into()]).unwrap().needs;
    assert_eq!(needs.options(), " --time-zone ZONE");
    assert!(needs.caveats().contains("replace ZONE"));
    let said = read("__line__", None, b"Mar  1 09:00:00 web sshd").unwrap_err();
    assert!(said.contains("run scribe streams set web --infer-year --time-zone UTC; replace UTC"), "{said}");
}

#[test]
fn a_push_in_seconds_milliseconds_or_microseconds_has_no_time() {
    let at =
        |time: &str| String::from_utf8(pushed("x")).unwrap().replace("2026-01-02T03:04:05.000000006Z", time);
    for time in
        ["1970-01-01T00:00:01.772352000Z", "1970-01-01T00:29:32.352000000Z", "1970-01-21T12:19:12.000000000Z"]
    {
        assert!(read("time", None, at(time).as_bytes()).unwrap_err().contains("takes nanoseconds"), "{time}");
    }
    assert!(read("time", None, at("1970-02-01T00:00:00.000000000Z").as_bytes()).is_ok());
    assert_eq!(read("time", None, br#"{"time":"1970-01-01T00:00:01Z"}"#), Ok(1_000_000_000));
}

#[test]
fn hints_name_fields_that_have_a_time() {
    for (event, expected) in [
        (
            &br#"{"id":1772352000,"a":{"at":"2026-03-01 09:00"},"@timestamp":"2026-03-01T09:00:00Z"}"#[..],
            "@timestamp a.at?",
        ),
        (br#"{"event.created":1772352000000,"ts":1772352000}"#, "ts"),
        (br#"{"log":"[01/Mar/2026:09:00:00 +0100] GET"}"#, "__line__"),
        (b"2026-03-01 09:00:00 started", "__line__?"),
        (&pushed("2026-03-01T09:00:00Z"), "time"),
        (b"Mar  1 09:00:00 web sshd", "__line__?"),
    ] {
        let hints = TimeHint::all_of(event)
            .into_iter()
            .map(|hint| hint.field + if hint.needs.time_zone { "?" } else { "" });
        assert_eq!(Vec::from_iter(hints).join(" "), expected);
    }
}

#[test]
fn a_metric_query_gives_its_events_and_shorter_ranges() {
    for (query, events) in [
        ("sum by (a) (rate({a=`[`} |= `b` [1h])) > 5", Some("{a=`[`} |= `b` ")),
        ("count_over_time(({a=`b`} | json | (c=1)) [1h])", Some("{a=`b`} | json | (c=1)")),
        ("max_over_time({a=`b`} | json | unwrap c [1h])", Some("{a=`b`} | json ")),
        ("rate({a=`b`} [1h] offset 1d)", None),
        ("rate({a=`b`} [1h] |= `c`)", None),
        ("rate({a=`b`} [1h]) / rate({a=`c`} [1h])", None),
        ("vector(1)", None),
    ] {
        assert_eq!(counted_events(query), events, "{query}");
    }
    let both = "rate({a=`[1h]`} [2s]) / rate({a=`c`}[1m])";
    assert_eq!(
        with_shorter_ranges(both, 5).unwrap(),
        "rate({a=`[1h]`} [1999999995ns]) / rate({a=`c`}[59999999995ns])"
    );
    assert_eq!(with_shorter_ranges(both, 2_000_000_000), None);
}

proptest! {
    #[test]
    fn a_time_is_found_between_any_words(secs in 315_532_800..4_102_444_800_i64, before in "[a-z =\\[]{0,9}[ \\[\"]", after in "[ \\]\"][a-z ]{0,9}") {
        let time = chrono::DateTime::from_timestamp(secs, 0).unwrap();
        let (line, expected) = (format!("{before}{}{after}", time.to_rfc3339()), i128::from(secs) * 1_000_000_000);
        prop_assert_eq!(read("__line__", None, line.as_bytes()), Ok(expected));
    }

    #[test]
    fn any_text_has_a_time_or_a_cause(line in "([0-9]{1,4}|[-/:. TZ\\]]|Mar|audit\\(|é){0,30}") {
        prop_assert!(!matches!(read("__line__", Some("UTC"), line.as_bytes()), Err(cause) if cause.is_empty()));
    }
}
