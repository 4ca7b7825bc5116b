//! The labels and fields that Loki derives: those of OpenTelemetry's events, and `detected_level`.

use std::sync::Arc;

use serde_json::{Value, json};

use super::{event, log, pushed, shown, wrapped::is_found};
use crate::query::{Counter, LabelSet, LogQuery, Query, SettingsTable, Steps, View};

fn otlp(resource: &[(&str, &str)], record: &Value) -> Vec<u8> {
    let attribute = |(key, value): &(&str, &str)| json!({"key": key, "value": {"stringValue": value}});
    let (resource, of_scope) =
        (Vec::from_iter(resource.iter().map(attribute)), [("own", "s"), ("level", "s")]);
    let scope =
        json!({"name": "lib", "version": "2", "attributes": Vec::from_iter(of_scope.iter().map(attribute))});
    let resource = json!({ "attributes": resource });
    format!(r#"{{"resourceLogs":[{{"resource":{resource},"scopeLogs":[{{"scope":{scope},"logRecords":[{record}]}}]}}]}}"#).into()
}

fn with_line_field() -> Arc<SettingsTable> {
    Arc::new(serde_json::from_value(json!({"audit": {"line_field": "body"}})).unwrap())
}

fn groups(by: &str, settings: &Arc<SettingsTable>, stored: &[u8]) -> String {
    let query = Query::parse(&format!("sum by ({by}) (count_over_time({{}} [1s]))")).unwrap();
    let Query::Metric(query) = query.with_view(View::Line) else { panic!("{by}") };
    let steps = Steps { start_ns: 9, end_ns: 9, step_ns: 1 };
    let mut counter = Counter::new(&query.with_settings(settings), steps, 1 << 20).unwrap();
    counter.add(9, &event(stored)).unwrap();
    shown(&counter.finish().unwrap()[0].labels)
}

#[test]
fn selectors_filters_and_groups_agree_on_an_otlp_event() {
    let resource =
        [("k8s.namespace.name", "prod"), ("k8s.job.name", "job"), ("container.name", "c"), ("host", "h")];
    let record = json!({"severityNumber": "SEVERITY_NUMBER_ERROR2", "flags": 0, "body": {"stringValue": "failed"},
        "attributes": [{"key": "container.name", "value": {"stringValue": "own"}}]});
    let stored = otlp(&resource, &record);
    let labels = "container_name=c k8s_job_name=job k8s_namespace_name=prod service_name=job";
    assert_eq!(shown(&LabelSet::of(&stored).unwrap().decode()), labels);
    let metadata = "host=h own=s scope_name=lib scope_version=2 severity_number=18 detected_level=error";
    for settings in [Arc::default(), with_line_field()] {
        let finds = |query: &str| {
            is_found(&LogQuery::parse(query).unwrap().with_view(View::Line).with_settings(&settings), &stored)
        };
        for pair in labels.split(' ').chain(metadata.split(' ')) {
            let (name, value) = pair.split_once('=').unwrap();
            assert_eq!(finds(&format!("{{{name}=`{value}`}}")), labels.contains(pair), "{pair}");
            assert!(
                finds(&format!("{{}} | {name}=`{value}`")) && finds(&format!("{{}} | {name}!=``")),
                "{pair}"
            );
            assert_eq!(groups(name, &settings, &stored), pair);
        }
        assert!(finds("{} | severity_number>=17 flags=`` level=``") && finds("{service_name=~`.+`}"));
    }
    assert_eq!(
        groups("container_name_extracted", &with_line_field(), &stored),
        "container_name_extracted=own"
    );
    let listed = log("").with_view(View::Line).matcher().labels(&event(&stored)).unwrap();
    assert_eq!(shown(&listed), format!("{labels} stream=audit"));
    assert_eq!(shown(&LabelSet::of(&otlp(&[], &record)).unwrap().decode()), "service_name=unknown_service");
}

#[test]
fn each_event_has_the_labels_of_its_own_resource() {
    let mut matcher = log("").with_view(View::Line).matcher();
    for name in ["a", "a", "ab", "b"] {
        let labels = matcher.labels(&event(&otlp(&[("service.name", name)], &json!({})))).unwrap();
        assert_eq!(shown(&labels), format!("service_name={name} stream=audit"));
    }
}

#[test]
fn a_level_is_detected_as_in_loki_except_in_the_histogram() {
    let with =
        |old: &str, new: &str| String::from_utf8(pushed("[error] x")).unwrap().replace(old, new).into_bytes();
    let record = |record| otlp(&[], &record);
    for (stored, level) in [
        (pushed(r#"{"msg":"info","ctx":{"severity":"WRN"}}"#), "warn"),
        (pushed(r#"{"a":{"b":{"level":"error"}}}"#), "unknown"),
        (pushed("lvl=dbg LEVEL=Fatal"), "fatal"),
        (pushed("[error] see the info"), "info"),
        (pushed("level=loud WARNING"), "warn"),
        (b"err: plain".to_vec(), "error"),
        (with("stream\"", "severity\""), "stdout"),
        (with("trace.id", "lvl"), "7"),
        (record(json!({"severityText": "Notice", "severityNumber": 17})), "Notice"),
        (record(json!({"severityNumber": 12, "body": {"stringValue": "[error]"}})), "info"),
        (record(json!({"body": {"stringValue": "[error]"}})), "error"),
    ] {
        for settings in [Arc::default(), with_line_field()] {
            let query =
                log(&format!("| detected_level=`{level}`")).with_view(View::Line).with_settings(&settings);
            assert!(is_found(&query, &stored), "{}", stored.escape_ascii());
            assert_eq!(groups("detected_level", &settings, &stored), format!("detected_level={level}"));
            assert_eq!(groups("level, detected_level", &settings, &stored), "");
        }
    }
}
