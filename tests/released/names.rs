//! A tiered node of 0.1.3, whose cold filters know neither flat keys nor most labels of OpenTelemetry. `make-names` has the events.

use std::{fs, path::Path};

use scribe_ledger::piece_filter::{Head, VERSION};
use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    unpacked::unpack_of,
    wait::wait_until,
};

use crate::released::stored::text;

const RELEASE: &str = "00df0e3e";

fn ask(node: &Node, route: &str, query: &str) -> Value {
    let query: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
    node.get(&format!("/api/loki/api/v1/{route}query={query}")).is(200).json()["data"].take()
}

/// The counts by the values of their labels, and how many events were read.
pub fn count(node: &Node, by: &str, log: &str, range: &str) -> (String, u64) {
    let time = if range == "1h" { "2020-03-01T01:00:00Z" } else { "2045-01-01T00:00:00Z" };
    let data = ask(
        node,
        &format!("query?time={time}&"),
        &format!("sum by ({by}) (count_over_time({log} [{range}]))"),
    );
    let series = data["result"].as_array().unwrap().iter().map(|series| {
        let values = series["metric"].as_object().unwrap().values().map(|value| value.as_str().unwrap());
        format!("{}={}", Vec::from_iter(values).join(","), series["value"][1].as_str().unwrap())
    });
    (Vec::from_iter(series).join(" "), data["stats"]["summary"]["totalLinesProcessed"].as_u64().unwrap())
}

fn check_answers(node: &Node) {
    for (by, log, range, expected) in [
        ("stream", "{k8s_namespace_name=`prod`}", "30y", "nameless=20 otlp=20"),
        ("stream", "{service_name=~`.+`}", "30y", "nameless=60 otlp=60 pushed=60"),
        ("service_name", "{stream=~`otlp|nameless|pushed`}", "30y", "api=60 shop=60 unknown_service=60"),
        ("k8s_namespace_name", "{stream=`nameless`}", "30y", "prod=20 test=40"),
        ("severity_number", "{stream=`otlp`} | scope_name=`lib`", "1h", "17=30 9=30"),
        (
            "stream, user",
            "{stream=~`flat|nested`} | json user=`user.name`",
            "30y",
            "flat,ann=60 nested,ann=60",
        ),
        ("stream", "{stream=~`flat|nested|pushed`}", "1h", "flat=60 nested=60 pushed=30"),
        // The pushes in seconds go by their arrival.
        ("stream", "{stream=`pushed`}", "20y", "pushed=30"),
    ] {
        assert_eq!(count(node, by, log, range).0, expected, "{log} by {by}");
    }
    assert_eq!(ask(node, "label/k8s_namespace_name/values?", "{stream=`otlp`}"), json!(["prod", "test"]));
    for log in ["{stream=`otlp`, service_name=`shop`}", "{stream=`nested`}"] {
        assert_eq!(count(node, "level, detected_level", log, "1h"), ("=60".to_owned(), 0), "{log}");
    }
}

pub fn versions(dir: &Path) -> Vec<u32> {
    let version = |id: u64| {
        let file = fs::read(dir.join(format!("node1/search/segment-{id:020}"))).ok()?;
        Some(Head::decode(&file, file.get(32..)?.first_chunk()?)?.version())
    };
    (0..4).filter_map(version).collect()
}

#[test]
fn cold_filters_of_version_3_hide_no_event_and_only_those_with_wrong_times_are_built_again() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(RELEASE, "names", home.path());
    let archive = dir.join("archive");
    let spec = Spec::new(&dir, 1).with(&[("STORAGE_ARCHIVE_DIR", text(&archive))]);
    let reader = spec.clone().with(&[("STORAGE_TIERING_ENABLE_AUTO_ARCHIVAL", "false")]).start_ready();
    check_answers(&reader);
    assert_eq!(versions(&dir), [3; 4]);
    reader.stop();

    let node = spec.with(&[("STORAGE_TIERING_LOCAL_BYTES_MAX", "1")]).start_ready();
    wait_until("the stale filters are built again", || versions(&dir) == [3, VERSION, VERSION, 3]);
    check_answers(&node);
}
