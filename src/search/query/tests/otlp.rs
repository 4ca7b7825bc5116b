//! The name, the arrays and the time of an OpenTelemetry record, and paths to its attributes.

use serde_json::{Value, json};

use super::{event, log};
use crate::query::{Columns, Query, TimeField, View};

fn stored(record: &Value) -> Vec<u8> {
    json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]}).to_string().into()
}

fn text(key: &str, value: &str) -> Value {
    json!({"key": key, "value": {"stringValue": value}})
}

#[test]
fn the_name_and_arrays_are_fields() {
    let roles = json!({"key": "user.roles", "value": {"arrayValue": {"values": [{"stringValue": "a,b"}, {}, {"intValue": "7"}]}}});
    let named = stored(&json!({"eventName": "login", "attributes": [roles]}));
    let renamed = stored(&json!({"eventName": "login", "attributes": [text("event.name", "old")]}));
    for (stages, expected) in [
        ("| event_name=`login`", [true, false]),
        ("| json | event_name=`old`", [false, true]),
        ("| user_roles=`a,b` | user_roles>6", [true, false]),
        ("| user_roles=`a`", [false, false]),
        ("| json r=`user.roles` | r!=`7`", [false, true]),
    ] {
        assert_eq!(
            [&named, &renamed].map(|line| log(stages)
                .with_view(View::Line)
                .matcher()
                .matches(&event(line))
                .unwrap()),
            expected,
            "{stages}"
        );
    }
}

#[test]
fn a_missing_path_finds_the_attribute() {
    let nested = json!({"key": "user", "value": {"kvlistValue": {"values": [text("name", "ann")]}}});
    for attribute in [text("user.name", "ann"), nested] {
        let line = stored(&json!({"attributes": [attribute]}));
        let cells =
            Columns::new(&["user.name", "user.id"], &log("")).unwrap().cells(&event(&line), 0).unwrap();
        assert!(cells.texts().eq(["ann", ""]));
    }
}

#[test]
fn a_record_has_its_timestamp_or_else_its_observed_time() {
    let (own, observed) = ("1772719445000000000", "1772719446000000000");
    let time = |path: &str, record: Value| {
        TimeField::parse(path).unwrap().time_ns(&stored(&record)).unwrap().to_string()
    };
    for path in ["timeUnixNano", "resourceLogs[0].scopeLogs[0].logRecords[0].timeUnixNano"] {
        assert_eq!(time(path, json!({"timeUnixNano": own, "observedTimeUnixNano": observed})), own);
        assert_eq!(time(path, json!({"timeUnixNano": "0", "observedTimeUnixNano": observed})), observed);
        assert_eq!(time(path, json!({"observed_time_unix_nano": observed})), observed);
    }
    assert_eq!(time("event.created", json!({"attributes": [text("event.created", own)]})), own);
}

#[test]
fn a_count_by_metadata_needs_no_parser() {
    let line = stored(&json!({"eventName": "login", "attributes": [text("user.name", "ann")]}));
    let query =
        Query::parse("sum by (event_name, user_name) (count_over_time({stream=`audit`} [1d]))").unwrap();
    let advisor = query.with_view(View::Line).advisor(false).unwrap();
    let mut sample = advisor.sample();
    sample.add([event(&line)].into_iter());
    assert_eq!(advisor.warnings(&sample), [""; 0]);
}
