//! What a query sees of an event whose stream has a line field.

use std::sync::Arc;

use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
};
use serde_json::json;

use super::{
    event, log, model,
    properties::damaged_line,
    pushed, shown,
    wrapped::{PARTS, is_found},
};
use crate::query::{
    Columns, Event, LogQuery, Query, SettingsTable, StreamSettings, View, escapes::unescape_inner,
    unescape_line,
};

const OTLP_ATTRIBUTES: &str =
    r#""severityText":"WARN","attributes":[{"key":"error.type","value":{"stringValue":"io"}}]"#;

fn settings(field: &str) -> Arc<SettingsTable> {
    Arc::new(serde_json::from_value(json!({"aud*": {"line_field": field, "time_field": "time"}})).unwrap())
}

fn on(field: &str, stages: &str) -> LogQuery {
    log(stages).with_view(View::Line).with_settings(&settings(field))
}

fn otlp(body: &str) -> String {
    let resource = r#"{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]}"#;
    format!(
        r#"{{"resourceLogs":[{{"resource":{resource},"scopeLogs":[{{"logRecords":[{{"body":{body},{OTLP_ATTRIBUTES}}}]}}]}}]}}"#
    )
}

fn quoted(before: &str, line: &[u8], after: &str) -> Vec<u8> {
    let mut event = format!("{before}\"").into_bytes();
    base::wire::escape::write_event_text(&mut event, line);
    [&event, &b"\""[..], after.as_bytes()].concat()
}

/// The line and the labels of an event.
fn seen(query: &LogQuery, stored: impl AsRef<[u8]>) -> (String, String) {
    let (mut matcher, event) = (query.matcher(), event(stored.as_ref()));
    let labels = shown(&matcher.labels(&event).unwrap());
    (String::from_utf8_lossy(matcher.line(&event)).into_owned(), labels)
}

#[test]
fn the_field_is_the_line_and_the_others_are_metadata() {
    let of_otlp = "error_type=io service_name=shop severity_text=WARN stream=audit";
    let map = r#"{"kvlistValue":{"values":[{"key":"n","value":{"intValue":"7"}},{"key":"none"},
        {"value":{"arrayValue":{"values":[{"stringValue":"a\"b"},{"boolValue":true}]}},"key":"all"}]}}"#;
    let without_body = otlp("{}");
    for (field, stored, line, labels) in [
        ("body", &*otlp(r#"{"stringValue":"GET \"\/\""}"#), r#"GET "/""#, of_otlp),
        ("body", &otlp(map), r#"{"n":7,"none":"","all":["a\"b",true]}"#, of_otlp),
        ("body", &without_body, &without_body, of_otlp),
        ("body", r#"{"body":"plain"}"#, "plain", "stream=audit"),
        ("log", r#"{"log":"a\n","stream":"stderr","time":"1"}"#, "a", "stream=audit stream_extracted=stderr"),
        ("event", r#"{"event":{"a": 1},"event_id":2}"#, r#"{"a": 1}"#, "event_id=2 stream=audit"),
        ("event.line", r#"{"event":{"line":"a\n","tag":"t"}}"#, "a\n", "event_tag=t stream=audit"),
        ("event", r#"{"ev\u0065nt":"a","b":1,"c":"cut"#, "a", "b=1 stream=audit"),
        ("event", r#"{"event":null,"b":1}"#, r#"{"event":null,"b":1}"#, "b=1 stream=audit"),
        ("event", "no JSON", "no JSON", "stream=audit"),
    ] {
        assert_eq!(seen(&on(field, ""), stored), (line.to_owned(), labels.to_owned()), "{stored}");
    }
    assert_eq!(seen(&on("labels", ""), pushed("own")).0, "own");
}

#[test]
fn filters_see_the_line_only_in_its_view_and_its_stream() {
    let stored = otlp(r#"{"stringValue":"GET took=3s"}"#);
    for (stages, with_field) in [
        ("!= `error`", true),
        ("|= `severity`", false),
        ("|~ `^GET`", true),
        ("| logfmt | took>2s", true),
        ("| logfmt | severity_text=`WARN` error_type=`io`", true),
    ] {
        let query = on("body", stages);
        assert_eq!(is_found(&query, stored.as_bytes()), with_field, "{stages}");
        assert_eq!(is_found(&query.with_view(View::Stored), stored.as_bytes()), !with_field, "{stages}");
        let all = LogQuery::parse(&format!("{{}} {stages}")).unwrap().with_view(View::Line);
        let mut matcher = all.with_settings(&settings("body")).matcher();
        for stream in ["audit", "other", "audit"] {
            let is_match = matcher.matches(&Event { stream, ..event(stored.as_bytes()) }).unwrap();
            assert_eq!(is_match, with_field == (stream == "audit"), "{stages} in {stream}");
        }
    }
}

#[test]
fn queries_and_columns_of_the_stored_event_go_on_working() {
    let of_otlp = otlp(r#"{"stringValue":"{\"user\":\"ann\"}"}"#);
    let of_splunk = r#"{"time":1,"host":"h","event":{"user":"ann","host":"own"}}"#;
    for (field, stored, stages) in [
        ("body", &*of_otlp, "| json | line_format `{{.body}}` | json | user=`ann`"),
        ("event", of_splunk, "| json | event_user=`ann` time=1 host=`h` host_extracted=`own`"),
        ("event", of_splunk, "| json a=`event.user`, b=`user`, c=`host` | a=`ann` b=`ann` c=`own`"),
        ("event", r#"{"user":"ann"}"#, "| json | user=`ann` user_extracted=``"),
    ] {
        assert!(is_found(&on(field, stages), stored.as_bytes()), "{stages}");
    }
    let names = ["user", "body", "severity_text"].map(String::from);
    let mut columns = Columns::new(&names, &log("").with_settings(&settings("body"))).unwrap();
    let cells = columns.cells(&event(of_otlp.as_bytes()), 0).unwrap();
    assert_eq!(Vec::from_iter(cells.texts()), ["ann", r#"{"user":"ann"}"#, "WARN"]);
}

#[test]
fn a_line_that_is_made_of_a_map_is_not_skipped() {
    let stored = otlp(
        r#"{"kvlistValue":{"values":[{"key":"user","value":{"stringValue":"ann"}},{"key":"n","value":{"intValue":"7"}}]}}"#,
    );
    for stages in [r#"|= `{"user":"ann","n":7}`"#, "| json | user=`ann` n=7", r#"|~ `"n":[0-9]`"#] {
        assert!(is_found(&on("body", stages), stored.as_bytes()), "{stages}");
    }
}

#[test]
fn settings_without_a_line_field_are_stored_as_before() {
    let with = |field: Option<&str>| {
        let settings = StreamSettings { line_field: field.map(Into::into), ..StreamSettings::default() };
        SettingsTable::default().with("a", settings)
    };
    assert_eq!(with(None).unwrap().encode(), br#"{"a":{"time_field":null,"time_zone":null,"columns":[]}}"#);
    assert!(with(Some(r#"["log.original"]"#)).is_ok());
    for wrong in ["", "a..b", "a[*]", "a[0].b", &"a".repeat(257)] {
        assert!(with(Some(wrong)).is_err(), "{wrong}");
    }
}

#[test]
fn advice_names_the_setting_and_knows_its_fields() {
    let advice = |query: &str, settings: &Arc<SettingsTable>, stored: &[u8], is_empty| {
        let query = Query::Log(LogQuery::parse(query).unwrap().with_view(View::Line).with_settings(settings));
        query.advisor(is_empty).map_or_else(String::new, |advisor| {
            let mut sample = advisor.sample();
            sample.add([event(stored)].into_iter());
            advisor.warnings(&sample).concat()
        })
    };
    let (none, body) = (Arc::default(), settings("body"));
    let stored = otlp(r#"{"stringValue":"user=ann"}"#).into_bytes();
    for (query, is_empty) in [("{} != `error`", false), ("{} | logfmt", false), ("{} | json", true)] {
        assert!(advice(query, &none, &stored, is_empty).contains("set audit --line-field body"), "{query}");
        assert_eq!(advice(query, &body, &stored, is_empty), "", "{query}");
    }
    assert_eq!(advice("{} | json | body=~`u.*`", &none, &stored, false), "");
    for query in ["{} | severity_text=`INFO`", "{} | logfmt | user=`bob`", "{} | json | body=`x`"] {
        assert_eq!(advice(query, &body, &stored, true), "", "{query}");
    }
    for stored in [stored, pushed("")] {
        assert_eq!(advice("{service_name=`other`}", &none, &stored, true), "");
    }
    assert!(advice("{service_name=`Error-Pages`}", &none, &pushed(""), true).contains("case-sensitive"));
}

proptest! {
    #[test]
    fn a_line_field_gives_what_a_pushed_line_does(stages in model::stages(), line in damaged_line()) {
        let stages = model::text_of(&stages);
        let entry = quoted(r#"{"time":"2026-01-02T03:04:05.000000006Z","labels":{},"line":"#, &line, r#","metadata":{"b":"7"}}"#);
        let query = log(&stages).with_view(View::Line);
        let of_otlp = (
            r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"#,
            r#"},"attributes":[{"key":"b","value":{"intValue":"7"}}]}]}]}]}"#,
        );
        for (field, (before, after)) in [("event", (r#"{"b":7,"event":"#, "}")), ("body", of_otlp)] {
            let (wrapped, stored) = (on(field, &stages), quoted(before, &line, after));
            prop_assert_eq!(is_found(&wrapped, &stored), query.matcher().matches(&event(&entry)).unwrap());
            // An OpenTelemetry event always has this label.
            let (line, labels) = seen(&wrapped, &stored);
            let labels = Vec::from_iter(labels.split(' ').filter(|label| *label != "service_name=unknown_service")).join(" ");
            prop_assert_eq!((line, labels), seen(&query, &entry));
        }
    }

    #[test]
    fn nothing_skips_any_part_of_any_decoding_of_a_line(parts in vec(select(PARTS), 1..16), cuts in vec(any::<(Index, Index)>(), 4)) {
        // The parts have the escapes of a stored string, so these are the line's own.
        let (mut line, mut text) = (Vec::new(), Vec::new());
        unescape_line(parts.concat().as_bytes(), &mut line);
        unescape_line(&line, &mut text);
        let stored = quoted(r#"{"event":"#, &line, "}");
        for _ in 0..3 {
            for (from, to) in &cuts {
                let rest = &text[from.index(text.len() + 1)..];
                let part = &rest[..to.index(rest.len() + 1)];
                prop_assert!(is_found(&on("event", "").containing(part), &stored), "{}", part.escape_ascii());
            }
            unescape_inner(&mut text);
        }
    }
}
