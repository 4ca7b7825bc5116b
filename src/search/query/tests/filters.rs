//! What filters and parsers mean, by example.

use super::{event, log, shown};
use crate::query::{Needs, Selector, TimeField, unescape_line};

fn matches(stages: &str, line: impl AsRef<[u8]>) -> bool {
    log(stages).matcher().matches(&event(line.as_ref())).unwrap()
}

fn labels(stages: &str, line: impl AsRef<[u8]>) -> String {
    shown(&log(&format!("{stages} | drop stream")).matcher().labels(&event(line.as_ref())).unwrap())
}

#[test]
fn escapes_hide_nothing() {
    let line = r#"{"path":"\/etc\/shadow","user":"\u0061nn","by":"Jos\u00e9 \ud83d\ude00"}"#;
    for stages in [r#"|= "/etc/shadow""#, r"|= `\/etc`", r#"|~ "José 😀""#, r#"| json | user="ann""#] {
        assert!(matches(stages, line), "{stages}");
    }
    assert!(!matches(r#"!= "x" or "/etc/shadow""#, line));
    let mut decoded = b"old".to_vec();
    unescape_line(br"\\n \q \ud800x \u12 \", &mut decoded);
    assert_eq!(decoded, "\\n \\q \u{fffd}x \\u12 \\".as_bytes());
}

#[test]
fn patterns_mean_what_they_mean_to_go() {
    for (pattern, yes, no) in [
        (r"^\w+$", "a_1", "é"),
        (r"^[\d]\D$", "1٣", "٣1"),
        (r"a\sb", "a\tb", "a\u{a0}b"),
        (r"\bann\b", "éanné", "anna"),
        (r"a\Bn", "ann", "a n"),
        ("(?i)ask", "A\u{17f}\u{212a}", "asc"),
        (r#"{"a":1{2}}"#, r#"{"a":11}"#, r#"{"a":1}"#),
        ("a{,2}", "a{,2}", "aa"),
        (r"\Qa.b\E+", "a.bb", "axb"),
        (r"^[[a&&b~~]+$", "[&~", "c"),
        (r"^[]\w-.]+$", "]a-.", ","),
        (r"^[+--[:upper:]]+$", ",A", "a"),
        (r"^[\x41-\x43-z]+$", "B-z", "D"),
        (r"\<a\>\101", "<a>A", "aA"),
        (r"^\p{^Greek}\pL$", "aλ", "λa"),
    ] {
        let stages = format!("|~ `{pattern}`");
        assert!(matches(&stages, yes) && !matches(&stages, no), "{pattern}");
    }
    assert!(matches("|~ `a.*b`", b"a\xffb") && matches(r#"|= "\xff""#, b"a\xffb"));
    assert!(
        matches("| json | a=~`x.y`", r#"{"a":"x\ny"}"#) && !matches("| json | a=~`x|z`", r#"{"a":"xy"}"#)
    );
}

#[test]
fn numbers_compare_as_numbers() {
    let line = r#"{"a":4.03e2,"b":"10","id":9007199254740993,"text":"inf"}"#;
    for yes in ["a=403", "b>9, b<=1e1", "a>-1.5 b!=3", "id>9007199254740992", "seq==7", "a<0 and b<0 or b>0"]
    {
        assert!(matches(&format!("| json | {yes}"), line), "{yes}");
    }
    for no in ["a=`403`", "text>0", "text!=0", "missing<1", "id==9007199254740992", "a<0 and (b<0 or b>0)"] {
        assert!(!matches(&format!("| json | {no}"), line), "{no}");
    }
}

/// Loki's engine gave these answers.
#[test]
fn a_comma_takes_all_that_follows() {
    for (filter, expected) in [
        ("a=0 and a=0 or a=1", true),
        ("a=0, a=0 or a=1", false),
        ("a=0 a=0 or a=1", false),
        ("a=1 or a=0, a=0", true),
    ] {
        assert_eq!(matches(&format!("| logfmt | {filter}"), "a=1"), expected, "{filter}");
    }
    assert!(matches(&format!("| logfmt | {}", "a=1 ".repeat(4_000)), "a=1"));
}

#[test]
fn an_event_cannot_fake_the_ledgers_labels() {
    let line = r#"{"stream":"x","seq":1,"sender":"bob","__error__":"e"}"#;
    assert!(matches(
        r#"| json | stream="audit" seq=7 sender="ann" __error__="" sender_extracted="bob""#,
        line
    ));
    assert_eq!(labels("| json sender, stream=`seq`", line), "sender_extracted=bob stream_extracted=1");
    assert_eq!(labels("| logfmt", "seq=1"), "seq_extracted=1");
    assert!(log("| a=`` or sender=`x`").uses_sender() && !log("| json | a=`sender`").uses_sender());
}

#[test]
fn logfmt_replaces_no_field_of_the_same_line() {
    let line = r#"{"user":"ann","none":"","agent":"curl user=bob none=1 new=2 x"}"#;
    for (stages, expected) in [
        ("| json | logfmt", "new=2 user=ann"),
        ("| json user | decolorize | unpack | logfmt", "new=2 none=1 user=ann"),
        ("| json | drop user | logfmt", "new=2 user=bob"),
        ("| json | line_format `{{.agent}}` | logfmt", "new=2 none=1 user=bob"),
    ] {
        assert_eq!(labels(&format!("{stages} | drop agent"), line), expected, "{stages}");
    }
    assert!(matches("| json | logfmt | user=`ann`", line));
    assert_eq!(labels("| unpack | logfmt", r#"{"a":"1","_entry":"a=2 a=3"}"#), "a=3");
}

#[test]
fn a_negation_does_not_match_through_an_escaped_quote() {
    for quote in [r#"\""#, r"\u0022"] {
        let line = r#"{"level":"error","text":"got 'level':'debug' at \/a"}"#.replace('\'', quote);
        for stages in
            [r#"!= `"level":"debug"`"#, r#"!~ `"level":"d`"#, r#"|= `"level":"debug"` != `":"debug"`"#]
        {
            assert!(matches(stages, &line), "{stages} on {line}");
        }
        assert!(matches(r#"!= `x/` |= `"debug" at /a`"#, &line) && !matches("!= `at /a`", &line));
    }
    assert!(!matches(r#"!= `"level":"debug"`"#, r#"{"level":"d\u0065bug"}"#));
}

#[test]
fn parsers_give_these_labels() {
    for (stages, line, expected) in [
        ("| json", &br#"{"a":1,"a":2,"b":{"c":3},"b":{"d":null},"b_c":4}"#[..], "a=2 b_c=4"),
        ("| json", b"{\"k\xff\":\"a\xff\\ud800\"}", "k_=a\u{fffd}\u{fffd}"),
        ("| json", br#"{"a":1,"b":"#, "__error__=JSONParserErr a=1"),
        ("| json | keep a", b"[1]", "__error__=JSONParserErr"),
        ("| json x=`a.b`, y=`a`", br#"{"a":{"b":1},"a":{"c":"\n"}}"#, r#"y={"c":"\n"}"#),
        ("| json x=`[1].a`", br#"[0,{"a":true}]"#, "x=true"),
        (
            "| logfmt",
            br#"GET url=/a?b=c  m="x \"y\"" =z e= 1st.k=v cut="a b=c"#,
            r#"_1st_k=v m=x "y" url=/a?b=c"#,
        ),
    ] {
        assert_eq!(labels(stages, line), expected, "{}", line.escape_ascii());
    }
}

#[test]
fn an_otlp_event_gives_its_record_and_attributes() {
    let line = r#"{"resourceLogs":[{"resource":{"attributes":[
        {"key":"service.name","value":{"stringValue":"shop"}},{"key":"n","value":{"intValue":"1"}}]},
      "scopeLogs":[{"scope":{"name":"lib"},"logRecords":[{"timeUnixNano":"1700000000000000001","severity_text":"WARN",
        "body":{"stringValue":"a \"b\""},"traceId":"ab01","spanId":"cd","attributes":[
        {"value":{"doubleValue":2.5},"key":"n"},{"key":"list","value":{"arrayValue":{"values":[{"intValue":1}]}}},
        {"key":"seq","value":{"boolValue":true}},{"key":"none"},
        {"key":"user","value":{"kvlistValue":{"values":[{"key":"id","value":{"intValue":7}}]}}}]}]}]}]}"#;
    let all = r#"body=a "b" list=1 n=2.5 scope_name=lib seq_extracted=true service_name=shop severity_text=WARN span_id=cd trace_id=ab01 user_id=7"#;
    assert_eq!(labels("| json", line), all);
    assert!(matches(r#"| json | service_name="shop" user_id=7 body=~"a.*""#, line));
    assert_eq!(labels("| json", &line[..line.len() - 1]), format!("__error__=JSONParserErr {all}"));
    let mut time = TimeField::parse("resourceLogs[0].scopeLogs[0].logRecords[0].timeUnixNano").unwrap();
    assert_eq!(time.time_ns(line.as_bytes()), Some(1_700_000_000_000_000_001));
}

#[test]
fn deep_and_long_names_end_without_hiding_other_fields() {
    let deep = format!(r#"{{"a":{}1{},"b":2}}"#, r#"{"":"#.repeat(100_000), "}".repeat(100_000));
    assert_eq!(labels("| json", deep), "b=2");
    let long = format!(r#"{{"{}":1,"b":2}}"#, "k".repeat(257));
    assert_eq!(labels("| json", &long), "b=2");
    assert!(matches(&format!("| json k=`{}` | k=1", "k".repeat(257)), long));
}

#[test]
fn a_selector_chooses_streams_and_labels_apart() {
    let selector = Selector::parse(r#"{stream=~"a.*", stream!="ab", job=""}"#).unwrap();
    assert_eq!(["a", "ab", "ba"].map(|stream| selector.matches(stream).unwrap()), [true, false, false]);
    assert_eq!(selector.only_stream(), None);
    assert!(
        Selector::parse("{}").unwrap().matches("a").unwrap()
            && !Selector::parse(r#"{job="a"}"#).unwrap().matches_labels(&Default::default()).unwrap()
    );
}

#[test]
fn needs_are_as_strong_as_the_query_allows() {
    let (text, value) = (|text: &str| Needs::Text(text.into()), |text: &str| Needs::Value(text.into()));
    for (stages, needs) in [
        ("|= `a` != `b` | json | c=`d` e>1 f!=`g`", Needs::All(vec![text("a"), value("d")])),
        ("| json | a=~`ann|bob`", Needs::Any(vec![value("ann"), value("bob")])),
        ("| json | a=~`ann.*`", text("ann")),
        (r"|~ `(?i)Mark\d+`", Needs::Any(vec![text("mark"), text("mar\u{212a}")])),
        (r#"| json | a="x\ufffd""#, text("x")),
        ("| json | a=`x` or b=``", Needs::Nothing),
        ("| json | stream=`audit` sender=`ann` seq=`7` __error__=`JSONParserErr`", Needs::Nothing),
    ] {
        assert_eq!(log(stages).needs(), needs, "{stages}");
    }
}

#[test]
fn the_prefilter_stops_only_at_the_longest_literal_and_its_escapes() {
    let prefilter = log("|= `get` | json | user=`alice`").prefilter().unwrap();
    assert_eq!(prefilter.find(br#"get \"a\" \u0026 \n \u00e9 Alice"#), None);
    assert_eq!((prefilter.find(br"\u0026 alice"), prefilter.find(br"al\u0069ce")), (Some(7), Some(2)));
    assert!(log("!= `a` | json | a>1").prefilter().is_none());
}

#[test]
fn times_have_any_usual_unit() {
    let mut field = TimeField::parse("@t").unwrap();
    let mut read = |value: &str| field.time_ns(format!(r#"{{"@t":{value}}}"#).as_bytes());
    for value in [
        r#""2023-11-14T23:13:20.5+01:00""#,
        "1700000000.5",
        "1.7000000005e9",
        r#""1700000000500""#,
        "1700000000500000",
    ] {
        assert_eq!(read(value), Some(1_700_000_000_500_000_000), "{value}");
    }
    assert_eq!(read("1700000000.000000001"), Some(1_700_000_000_000_000_001));
    for value in [r#""yesterday""#, r#""""#, "null", "[1]", "-1", "1e999", "100000000000000000000"] {
        assert_eq!(read(value), None, "{value}");
    }
    assert!(TimeField::parse("a..b").is_err() && TimeField::parse("").is_err());
}
