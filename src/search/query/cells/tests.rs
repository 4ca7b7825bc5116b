//! The walk of OpenTelemetry's records against the matchers.

use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::json;

use super::{CellReader, FIRST_COLUMN, Rows, columns_of, records::RecordReader};
use crate::query::{LabelSet, LogQuery, Selector, StreamSettings, fields::Targets};

fn object(members: &[String]) -> String {
    format!("{{{}}}", members.join(","))
}

pub fn event(resource: &str, scope: &str, record: &str) -> String {
    format!(
        r#"{{"resourceLogs":[{{"resource":{{"attributes":{resource}}},"scopeLogs":[{{"scope":{{"name":"app","attributes":{scope}}},"logRecords":[{record}]}}]}}]}}"#
    )
}

fn key() -> impl Strategy<Value = &'static str> {
    prop_oneof![
        12 => select(vec!["user", "level", "a", "b", "a.b", "a_b", "t", "host.name"]),
        3 => select(vec!["service.name", "k8s.pod.name", "severity_text", "severity_number", "event.name"]),
        1 => select(vec!["stream", "body", "__column_2", "user_extracted", "timeUnixNano", "", r"\u0061", "é"]),
    ]
}

fn scalar() -> impl Strategy<Value = String> {
    prop_oneof![
        20 => select(vec![r#""x""#, r#""y""#, r#""""#, r#""é\n""#, "null", "5", r#""1700000000""#]).prop_map(str::to_owned),
        2 => Just(format!("\"{}\"", "x".repeat(300))),
        1 => Just("\"\t\"".to_owned()),
    ]
}

pub fn pairs_of(value: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    let pair = (key(), value).prop_map(|(key, value)| format!(r#"{{"key":"{key}","value":{value}}}"#));
    vec(pair, 0..4).prop_map(|pairs| format!("[{}]", pairs.join(",")))
}

pub fn value() -> impl Strategy<Value = String> {
    let kind = select(vec!["stringValue", "stringValue", "int_value", "other"]);
    let leaf = (kind, scalar()).prop_map(|(kind, scalar)| format!(r#"{{"{kind}":{scalar}}}"#));
    leaf.prop_recursive(2, 4, 2, |inner| {
        prop_oneof![
            pairs_of(inner.clone()).prop_map(|pairs| format!(r#"{{"kvlistValue":{{"values":{pairs}}}}}"#)),
            vec(inner, 0..3).prop_map(|all| format!(r#"{{"arrayValue":{{"values":[{}]}}}}"#, all.join(","))),
        ]
    })
}

fn line() -> impl Strategy<Value = String> {
    let inner = prop_oneof![4 => scalar(), 1 => scalar().prop_map(|scalar| format!(r#"{{"b":{scalar}}}"#))];
    let member = (key(), inner).prop_map(|(key, value)| format!(r#""{key}":{value}"#));
    prop_oneof![
        4 => vec(member, 0..5).prop_map(|members| object(&members)),
        1 => select(vec!["", "text", "[INFO] a", "[1]", "[1] a", "\"a\"", r#"{"user":"x","#]).prop_map(str::to_owned),
    ]
}

pub fn record() -> impl Strategy<Value = String> {
    let name = select(vec![
        "timeUnixNano",
        "observed_time_unix_nano",
        "severityText",
        "severityNumber",
        "traceId",
        "eventName",
        "other",
    ]);
    let content = prop_oneof![scalar(), select(vec!["0", "1700000001000000000"]).prop_map(str::to_owned)];
    let member = prop_oneof![
        6 => (name, content).prop_map(|(name, content)| format!(r#""{name}":{content}"#)),
        3 => pairs_of(value()).prop_map(|pairs| format!(r#""attributes":{pairs}"#)),
        1 => value().prop_map(|value| format!(r#""body":{value}"#)),
    ];
    (vec(member, 0..5), proptest::option::weighted(0.8, line()), 0..20).prop_map(
        |(mut members, line, kind)| {
            members.extend(line.map(|line| format!(r#""body":{}"#, json!({"stringValue": line}))));
            if kind == 0 { format!("{0},{0}", object(&members)) } else { object(&members) }
        },
    )
}

fn settings() -> impl Strategy<Value = StreamSettings> {
    let column = prop_oneof![
        12 => select(vec!["user", "a", "a.b", "a_b", "service_name", "severity_text", "severity_number", "event_name"]),
        1 => select(vec!["[0]", "a[0]", "stream", "body", "user_extracted", "resourceLogs[0].resource", "__line__"]),
    ];
    let time_field = select(vec![
        None,
        Some("timeUnixNano"),
        Some("timeUnixNano"),
        Some("observedTimeUnixNano"),
        Some("t"),
        Some("body.t"),
        Some("t.__line__"),
    ]);
    let line_field = select(vec![None, Some("body"), Some("body"), Some("body"), Some("log")]);
    (vec(column, 0..5), time_field, line_field).prop_map(|(columns, time_field, line_field)| StreamSettings {
        columns: columns.into_iter().map(str::to_owned).collect(),
        time_field: time_field.map(str::to_owned),
        line_field: line_field.map(str::to_owned),
        ..StreamSettings::default()
    })
}

fn rows_of(mut reader: CellReader, events: &[String]) -> Rows {
    let sets: Vec<_> = events.iter().map(|event| LabelSet::of(event.as_bytes())).collect();
    reader.read(events.iter().zip(&sets).map(|(event, set)| (event.as_bytes(), 0, set.as_ref())))
}

proptest! {
    #[test]
    fn the_walk_of_records_gives_the_rows_of_the_matchers(
        settings in settings(),
        requests in vec((pairs_of(value()), pairs_of(value()), vec(record(), 1..4)), 1..3),
    ) {
        let events: Vec<_> = requests
            .iter()
            .flat_map(|(resource, scope, records)| records.iter().map(move |record| event(resource, scope, record)))
            .collect();
        let (walking, mut matching) = (CellReader::new(&settings), CellReader::new(&settings));
        matching.records = None;
        prop_assert_eq!(rows_of(walking, &events), rows_of(matching, &events));
    }
}

#[test]
fn the_usual_records_need_no_matcher() {
    let settings = StreamSettings {
        columns: ["service_name", "severity_text", "user", "__line__"].map(str::to_owned).into(),
        time_field: Some("timeUnixNano".into()),
        line_field: Some("body".into()),
        ..StreamSettings::default()
    };
    let (columns, time) = (columns_of(&settings.columns), settings.reader().unwrap().unwrap());
    let targets = Targets::new(columns.iter().map(|column| (&column.path, column.name.as_deref())));
    let mut reader = RecordReader::new(&settings, &columns, time.path()).unwrap();
    let mut of_bare = LogQuery::new(Selector::all()).on_same_lines(Vec::new()).matcher();
    let mut rows = Rows::new(FIRST_COLUMN + columns.len(), 0);
    for line in [r#"{"user":"ann"}"#, "[INFO] ready", "ready"] {
        let record = json!({"timeUnixNano": "17", "severityText": "INFO", "body": {"stringValue": line}});
        let event =
            event(r#"[{"key":"service.name","value":{"stringValue":"a"}}]"#, "[]", &record.to_string());
        let time = reader.add(event.as_bytes(), b"", (&mut of_bare, &targets), &mut rows);
        assert_eq!(time, Some(&b"17"[..]), "{line}");
    }
}
