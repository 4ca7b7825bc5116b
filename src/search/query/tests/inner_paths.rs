//! Paths that step into JSON within a string.

use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::json;
use types::time::parse_time_ns;

use super::{
    event, log,
    properties::damaged_line,
    pushed,
    wrapped::{PARTS, is_found, is_read, wrapped},
};
use crate::query::{Columns, TimeField, View, quote};

/// A row of Microsoft 365's audit export.
fn row() -> String {
    let data = r#"{"CreationTime":"2021-04-19T08:45:34","ClientIP":"10.1.2.3","ObjectId":"https:\/\/a.example\/b?c=1\u0026d","Actor":[{"ID":"ann"},{"ID":"M\u00fcller"}]}"#;
    json!({ "CreationDate": "4/19/2021 8:45:34 AM", "AuditData": data }).to_string()
}

fn value(path: &str, line: &[u8]) -> String {
    let labels = log(&format!("| json x=`{path}`")).matcher().labels(&event(line)).unwrap();
    labels.into_iter().find(|(name, _)| name == "x").map(|(_, value)| value).unwrap_or_default()
}

#[test]
fn a_cell_of_json_has_times_fields_and_columns() {
    let row = row();
    for path in ["AuditData.CreationTime", "CreationDate"] {
        let mut field = TimeField::parse(path).unwrap().in_zone(Some("UTC")).unwrap();
        for line in [row.clone().into(), pushed(&row)] {
            assert_eq!(field.time_ns(&line), parse_time_ns("2021-04-19T08:45:34Z"), "{path}");
        }
    }
    for stages in [
        "|= `https://a.example/b?c=1&d`",
        "| json url=`AuditData.ObjectId` | url=`https://a.example/b?c=1&d`",
        "| json who=`AuditData.Actor[*].ID` | who=`Müller` | __error__=``",
        "| json who=`AuditData.Actor[*].ID` | who=~`(?i)MÜLLER|bob`",
    ] {
        assert!(is_found(&log(stages), row.as_bytes()), "{stages}");
        assert!(is_found(&log(stages).with_view(View::Line), &pushed(&row)), "{stages}");
    }
    let names = ["AuditData.ClientIP", "AuditData.Actor[*].ID", "AuditData.Nothing"].map(String::from);
    let cells = Columns::new(&names, &log("")).unwrap().cells(&event(row.as_bytes()), 0);
    assert_eq!(Vec::from_iter(cells.unwrap().texts()), ["10.1.2.3", "ann,Müller", ""]);
}

#[test]
fn a_string_is_walked_as_a_line_is() {
    for (path, line, expected) in [
        ("a", r#"{"a":"{\"b\":1}"}"#, r#"{"b":1}"#),
        ("a.b", r#"{"a":"\n {\"b\":{\"c\":1}}"}"#, r#"{"c":1}"#),
        ("a[1]", r#"{"a":"[1,2]"}"#, "2"),
        ("a[*].b", r#"{"a":["{\"b\":1}",{"b":2},"{\"b\":null}","b","{\"b\":3}"]}"#, "1,2,3"),
        ("a.b", r#"{"a":"{\"b\":1,\"b\":2,\"c\":\"cut o"}"#, "2"),
        ("a.b", r#"{"a":"{\"b\":1}","a":"{}"}"#, ""),
        ("a.b", r#"{"a":"[INFO] b"}"#, ""),
        ("a.b", r#"{"a":"{\"b\":\"\\u0061\\u0026\"}"}"#, r"\u0061&"),
    ] {
        assert_eq!(value(path, line.as_bytes()), expected, "{path} in {line}");
    }
    assert!(is_found(&log("| json x=`a.b`, y=`c` | y=2 | __error__=``"), br#"{"a":"{\"b","c":2}"#));
    let (mut line, mut path) = (r#"{"a":1}"#.to_owned(), "a".to_owned());
    for expected in ["1", "1", "1", ""] {
        (line, path) = (wrapped(&line), format!("message.{path}"));
        assert_eq!(value(&path, line.as_bytes()), expected, "{path}");
    }
}

#[test]
fn filters_still_rule_out_other_values() {
    for value in ["bob", "10.1.2.4", "404", "Möller"] {
        let query = log(&format!("| json x=`AuditData.ClientIP` | x=`{value}`"));
        assert!(!is_read(&query, row().as_bytes()), "{value}");
    }
}

#[test]
fn strings_are_paid_for() {
    let line = wrapped(&wrapped(&json!({ "a": "x".repeat(100_000) }).to_string()));
    let work = |path: &str| {
        let mut matcher = log(&format!("| json x=`{path}` | x!=`y`")).matcher();
        matcher.matches(&event(line.as_bytes())).unwrap();
        matcher.work()
    };
    assert!(work("message.message.b") > work("other.message.b") + 800_000);
}

/// As encoders differ: System.Text.Json writes a quote as `\u0022`.
fn wrapped_by(line: &[u8], quote: &str) -> Vec<u8> {
    let mut out = br#"{"m":""#.to_vec();
    for byte in line {
        match byte {
            b'"' => out.extend(quote.as_bytes()),
            b'\\' => out.extend(br"\\"),
            b'\n' => out.extend(br"\n"),
            b'\t' => out.extend(br"\t"),
            ..b' ' => out.extend(format!("\\u{byte:04X}").as_bytes()),
            _ => out.push(*byte),
        }
    }
    [&out[..], b"\"}"].concat()
}

fn innermost() -> impl Strategy<Value = Vec<u8>> {
    let bare = (select(&["\n", "\r", "\t", " "][..]), select(&["404", "-1.5e3", "true", "NaN", "[\n7]"][..]));
    prop_oneof![
        damaged_line(),
        vec(select(PARTS), 1..8).prop_map(|parts| format!(
            r#"{{"a":"{}"}}"#,
            parts.concat().replace(r"\\u", r"\u")
        )
        .into()),
        bare.prop_map(|(space, value)| format!(r#"{{"a":{space}{value}{space}}}"#).into()),
    ]
}

proptest! {
    #[test]
    fn nothing_skips_a_value_within_strings(mut line in innermost(), quotes in vec(select(&[r#"\""#, r"\u0022"][..]), 1..4)) {
        let mut path = "a".to_owned();
        for quote in quotes {
            (line, path) = (wrapped_by(&line, quote), format!("m.{path}"));
        }
        let query = log(&format!("| json x=`{path}` | x={}", quote(&value(&path, &line))));
        prop_assert!(is_found(&query, &line), "{}", line.escape_ascii());
        if str::from_utf8(&line).is_ok() {
            prop_assert!(is_found(&query.with_view(View::Line), &pushed(&line)), "{}", line.escape_ascii());
        }
    }

    #[test]
    fn wrapping_changes_no_value(text: String, times in 1..4_usize) {
        let mut line = json!({ "a": [text] }).to_string();
        for _ in 0..times {
            line = wrapped(&line);
        }
        prop_assert_eq!(value(&format!("{}a[0]", "message.".repeat(times)), line.as_bytes()), text);
    }
}
