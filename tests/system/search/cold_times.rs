//! Searches by time over cold segments: the same answers as from files, for few requests.

use std::fs;

use chrono::SecondsFormat;
use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    wait::wait_until,
};

use crate::search::loki::{data, entries, metric, path};

const SEGMENTS: usize = 3;
const BARS: u64 = 40;

fn downloads(node: &Node) -> f64 {
    metric(node, "scribe_archive_downloads_total").unwrap()
}

fn loki(node: &Node, params: &[(&str, &str)]) -> Value {
    data(node.get(&path("query_range", params)))["result"].take()
}

#[test]
fn a_histogram_costs_little_more_than_its_stream_and_the_newest_event_needs_no_archive() {
    let home = tempfile::tempdir().unwrap();
    let archive = home.path().join("archive");
    let spec = Spec::new(home.path(), 1).with(&[("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]);
    let node = spec.start_ready();
    for segment in 0..=SEGMENTS {
        for request in 0..if segment < SEGMENTS { 60 } else { 1 } {
            let lines: String =
                (0..50).map(|n| format!("n={n} request={request} {}\n", "p".repeat(500))).collect();
            node.call("POST", ["/api/v1/events/a", "/api/v1/events/b"][request % 2], &[], lines.as_bytes())
                .is(200);
        }
        node.post("/api/v1/seal", &json!({})).is(200);
    }
    let all =
        entries(&loki(&node, &[("query", "{stream=`a`}"), ("limit", "10000"), ("direction", "forward")]));
    // Both ends lie within a segment, and within a millisecond.
    let (first_ns, last_ns) = (all[420].0, all[all.len() - 420].0);
    let step_ms = ((last_ns - first_ns) / BARS / 1_000_000).max(1);
    let [start, end, step] = [first_ns.to_string(), last_ns.to_string(), format!("{step_ms}ms")];
    let range = [("start", &*start), ("end", &*end), ("step", &*step), ("limit", "10000")];
    let searches = [
        (format!("count_over_time({{stream=`a`}}[{step}])"), "forward"),
        ("sum(count_over_time({stream=~`.+`}[1ms]))".to_owned(), "forward"),
        (
            format!("sum by (n) (count_over_time({{stream=`a`}} | logfmt | n < 3 [{}ms]))", 3 * step_ms),
            "forward",
        ),
        ("{stream=`a`}".to_owned(), "forward"),
        ("{stream=`a`}".to_owned(), "backward"),
    ];
    let answer = |node: &Node, (query, direction): &(String, &str)| {
        loki(node, &[&range[..], &[("query", query), ("direction", direction)]].concat())
    };
    let from_files: Vec<_> = searches.iter().map(|search| answer(&node, search)).collect();
    assert_eq!(entries(&from_files[3]), all[420..all.len() - 420]);
    node.stop();

    let all_leaves = [
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
        ("STORAGE_TIERING_CACHE_DISK_SIZE", "0"),
    ];
    let mut node = spec.with(&all_leaves).start_ready();
    wait_until("the files have left", || node.said().matches("moved to the cold tier").count() >= SEGMENTS);
    node.stop();
    node.restart();
    loki(&node, &[("query", "{stream=`a`}"), ("limit", "10000")]);
    let of_stream = downloads(&node);
    assert_eq!(answer(&node, &searches[0]), from_files[0]);
    assert!(downloads(&node) - of_stream <= 2.0 * of_stream, "{} and {of_stream}", downloads(&node));

    fs::rename(&archive, home.path().join("away")).unwrap();
    let newest = loki(&node, &[("query", "{stream=`a`}"), ("start", &start), ("limit", "1")]);
    assert_eq!(entries(&newest), all[all.len() - 1..]);
    let since =
        chrono::DateTime::from_timestamp_nanos(first_ns as i64).to_rfc3339_opts(SecondsFormat::Millis, true);
    let page = |limit| node.get(&format!("/api/v1/records?stream=a&order=desc&since={since}&limit={limit}"));
    assert_eq!(page(1).is(200).json()["records"][0]["value"], all[all.len() - 1].1);
    page(100).is_problem(503, "unavailable");

    fs::rename(home.path().join("away"), &archive).unwrap();
    wait_until("the archive is back", || page(1_000).status == 200);
    for (search, expected) in searches.iter().zip(from_files) {
        assert!(answer(&node, search) == expected, "{search:?}");
    }
}
