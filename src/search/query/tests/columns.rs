//! The cells of columns, against the labels of the queries that define them.

use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::value::RawValue;

use super::{event, log, model, pushed};
use crate::query::{Cells, Columns, LogQuery, View, fields::is_name, quote};

const COLUMNS: &[&str] = &[
    "a",
    "b",
    "a_b",
    "a.b",
    "a.a",
    "b.a",
    "a[0]",
    "a[*]",
    "b[*].a",
    "[\"a.b\"]",
    "é",
    "A",
    "app",
    "trace_id",
    "labels.app",
    "labels_app",
    "line",
    "time",
    "stream_extracted",
    "__error__",
];

fn cells(names: &[&str], stages: &str, line: &[u8]) -> Vec<String> {
    let cells = Columns::new(names, &log(stages)).unwrap().cells(&event(line), 1_000).unwrap();
    cells.texts().map(str::to_owned).collect()
}

fn label(query: LogQuery, name: &str, line: &[u8]) -> Option<String> {
    let labels = query.with_view(View::Line).matcher().labels(&event(line)).unwrap();
    labels.into_iter().find_map(|(own, value)| (own == name).then_some(value))
}

proptest! {
    #[test]
    fn a_cell_is_its_path_or_else_the_label_of_its_name(
        names in vec(select(COLUMNS), 1..6),
        stages in select(&["", "| logfmt", "| json | label_format b=a", "| json a=\"b\""][..]),
        lines in vec((model::line(), any::<bool>()), 1..4),
    ) {
        let mut columns = Columns::new(&names, &log(stages)).unwrap();
        for (line, is_pushed) in lines {
            let line = if is_pushed { pushed(line) } else { line.into_bytes() };
            let expected = names.iter().map(|name| {
                let by_name = || label(log(&format!("| json {stages}")), name, &line).filter(|_| is_name(name));
                label(log(&format!("| json cell={}", quote(name))), "cell", &line).or_else(by_name).unwrap_or_default()
            });
            let cells = columns.cells(&event(&line), 0).unwrap();
            prop_assert_eq!(Vec::from_iter(cells.texts()), Vec::from_iter(expected));
            // A row is JSON, and has the same texts.
            let row = row(&names, stages, &line).replace(Columns::FLAW_MARK, "");
            let values: Vec<&RawValue> = serde_json::from_str(&row).unwrap();
            let texts = values.iter().map(|value| match value.get() {
                "null" => String::new(),
                json => serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()),
            });
            prop_assert_eq!(Vec::from_iter(cells.texts()), Vec::from_iter(texts));
        }
    }
}

/// The values of a row, without its position and its arrival.
fn row(names: &[&str], stages: &str, line: &[u8]) -> String {
    let mut columns = Columns::new(names, &log(stages)).unwrap().into_rows(None);
    let row = columns.cells(&event(line), 1_000).unwrap().into_json();
    str::from_utf8(&row).unwrap().replacen(",\n[7,1000,", "[", 1)
}

#[test]
fn a_row_has_the_types_of_the_tokens() {
    let line = br#"{"a":"007","b":{"n":9007199254740993,"e":"","x":-1.50E3},"c":true,"d":null,"l":[1],"s":"{\"n\":2}"}"#;
    let names = ["a", "b.n", "b_n", "b.e", "b_e", "b.x", "c", "d", "none", "l", "l[*]", "l[0]", "seq"];
    let values = r#"["007",9007199254740993,9007199254740993,"","",-1.50E3,true,null,null,"[1]","1",1,7]"#;
    assert_eq!(row(&names, "", line), values);
    assert_eq!(row(&names, "", &pushed(line)), values);
    assert_eq!(row(&["s.n", "m"], r#"| json m="b.x""#, line), "[2,-1.50E3]");
    assert_eq!(row(&["a"], "| logfmt", b"a=1"), r#"["1"]"#);
    assert_eq!(row(&["a", "b"], "", br#"{"a":NaN,"b":"\ud83d\n"}"#), "[\"NaN\",\"\u{fffd}\\n\"]");
}

fn is_marked(names: &[&str], stages: &str, line: &[u8]) -> bool {
    row(names, stages, line).ends_with(&format!("{}]", Columns::FLAW_MARK))
}

proptest! {
    #[test]
    fn a_row_of_json_that_is_cut_off_anywhere_says_so(names in vec(select(COLUMNS), 1..4), cut: prop::sample::Index, is_pushed: bool) {
        let whole = r#"{"a":[{"a":1},22],"b":{"a":"x \"y\""},"a_b":true,"time":1772366400}"#.as_bytes();
        let stored = |line: &[u8]| if is_pushed { pushed(line) } else { line.to_vec() };
        prop_assert!(!is_marked(&names, "", &stored(whole)));
        prop_assert!(is_marked(&names, "", &stored(&whole[..1 + cut.index(whole.len() - 1)])));
    }
}

#[test]
fn a_row_says_where_invalid_json_may_hide_a_value() {
    let made = r#"| json | line_format "{{.log}}" | json"#;
    for (names, stages, line, expected) in [
        ("a", "", r#"{"a":1}{"a":2}"#, true),
        ("a", "| logfmt", r#"{"b":1,"a"#, true),
        ("[*]", "", "[1,2,", true),
        ("a", "", "[1,2]", false),
        ("a", "", "", false),
        ("a", "", "a=1", true),
        ("a", "", "[INFO] a=1", true),
        ("seq", "", "a=1", false),
        ("a,__line__", "", "[INFO] a=1", false),
        ("a,b", "| logfmt", "a=1", false),
        ("a,b", "| logfmt", r#"a=1 b="cut"#, true),
        ("a", "| logfmt", r#"a=1 b="cut"#, false),
        ("a", r"| regexp `a=(?P<a>\d)`", "a=1", false),
        ("a", r"| regexp `a=(?P<a>\d)`", "a=x", true),
        ("a,__line__", r"| regexp `a=(?P<a>\d)`", "a=x", false),
        ("a,b", r"| regexp `a=(?P<a>\d)(?P<b>!)?`", "a=1", false),
        ("a,b", "| pattern `<a> took <b>`", "GET took 2", false),
        ("a,b", "| pattern `<a> took <b>`", "GET failed", true),
        ("log.a", "", r#"{"log":"{\"b\":1,\"a"}"#, true),
        ("log.a", "", r#"{"log":"{\"b\":1}\n"}"#, false),
        ("log.a", "", r#"{"log":"[INFO] ready"}"#, false),
        ("log", "", r#"{"log":"{\"b\":1,\"a"}"#, false),
        ("a", made, r#"{"log":"{\"b\":1,\"a"}"#, true),
        ("a", made, r#"{"log":"{\"b\":1}"}"#, false),
    ] {
        let names = Vec::from_iter(names.split(','));
        assert_eq!(is_marked(&names, stages, line.as_bytes()), expected, "{names:?} {stages} {line}");
    }
    // A label of the push fills the only column.
    assert!(!is_marked(&["app"], "", &pushed("ready")));
}

#[test]
fn a_row_has_the_types_and_the_time_of_an_opentelemetry_record() {
    let pairs =
        [("i", r#""intValue":"12""#), ("s", r#""stringValue":"12""#), ("a.d", r#""doubleValue":1.5"#)];
    let pairs = pairs.map(|(key, value)| format!(r#"{{"key":"{key}","value":{{{value}}}}}"#)).join(",");
    let record = format!(r#"{{"timeUnixNano":"1772366400000000001","attributes":[{pairs}]}}"#);
    let line = format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{record}]}}]}}]}}"#);
    let found = row(&["i", "s", "a.d", "a_d", "timeUnixNano"], "", line.as_bytes());
    assert_eq!(found, r#"[12,"12",1.5,1.5,"1772366400000000001"]"#);
}

#[test]
fn cells_of_any_size_are_parsed_from_json() {
    for texts in [vec![], vec![String::new(), "\"ü\n".into()], vec!["x".repeat(300), "y".into()]] {
        let cells: Cells = serde_json::from_str(&serde_json::to_string(&texts).unwrap()).unwrap();
        assert_eq!(Vec::from_iter(cells.texts()), texts);
        assert_eq!(cells.count(), texts.len());
    }
    assert!(serde_json::from_str::<Cells>("[1]").is_err());
}

#[test]
fn the_ledgers_columns_come_before_fields_of_their_names() {
    let found = cells(&["seq", "stream", " sender", "arrived"], "", br#"{"seq":1,"arrived":2}"#);
    assert_eq!(found, ["7", "audit", "ann", "1970-01-01T00:00:01.000Z"]);
}

#[test]
fn no_byte_and_no_label_takes_the_place_of_a_cell() {
    assert_eq!(cells(&["a", "b"], "", b"{\"a\":\"x\xffy\",\"b\":1}"), ["x\u{fffd}y", "1"]);
    let entry = String::from_utf8(pushed(r#"{"a":1}"#)).unwrap().replace("trace.id", "c0");
    assert_eq!(cells(&["a", "c0"], "| drop c0", entry.as_bytes()), ["1", "7"]);
}

#[test]
fn many_columns_of_one_large_field_are_refused() {
    let line = format!(r#"{{"a":{{"b":"{}"}}}}"#, "x".repeat(100_000));
    let mut columns = Columns::new(&["a_b"; 64], &log("")).unwrap();
    assert!(columns.cells(&event(line.as_bytes()), 0).unwrap_err().message().contains("too much memory"));
    assert!(columns.work() >= line.len() as u64);
}
