//! Reads of cold segments need few requests, and never wait for their own memory.

use std::{fs, path::Path};

use support::{
    process::{Node, Spec},
    wait::wait_until,
};

use super::asked::{metric, wait_cold};

/// Writes, and starts the node again when all of that is only in the archive.
fn cold_node(home: &Path, cache_disk_size: &str, write: impl FnOnce(&Node)) -> Node {
    let settings = [
        ("NODE_MEMORY_LIMIT", "320MiB"),
        ("STORAGE_SEGMENT_SIZE", "8MiB"),
        ("STORAGE_MAX_CACHE_SIZE", "1MiB"),
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
        ("STORAGE_TIERING_CACHE_DISK_SIZE", cache_disk_size),
    ];
    let mut node = Spec::new(home, 1).with(&settings).start_ready();
    let seal = |node: &Node| {
        node.call("POST", "/api/v1/seal", &[("content-type", "application/json")], b"{}").is(200)
    };
    write(&node);
    seal(&node);
    node.put("newest", "stays");
    seal(&node);
    wait_cold(&node);
    node.kill();
    node.restart();
    wait_until("the archive is probed", || node.status().unwrap()["archive"]["state"] == "ok");
    node
}

fn downloads(node: &Node) -> f64 {
    metric(node, "scribe_archive_downloads_total")
}

/// Every key of the page is in a block of its own, and those are more than the node has memory for.
#[test]
fn a_page_of_scattered_keys_needs_more_blocks_than_fit_into_memory() {
    const KEYS: usize = 1_500;
    let home = tempfile::tempdir().unwrap();
    let node = cold_node(home.path(), "0", |node| {
        let filler = "filler ".repeat(2_300);
        let lines = |n: usize| {
            let n = n * 7_919 % KEYS;
            format!(
                "{{\"key\":\"key-{n:04}\",\"value\":\"{n}\"}}\n{{\"key\":\"other\",\"value\":\"{filler}\"}}\n"
            )
        };
        for first in (0..KEYS).step_by(100) {
            let body: String = (first..first + 100).map(lines).collect();
            node.call("POST", "/api/v1/batch", &[("content-type", "application/x-ndjson")], body.as_bytes())
                .is(200);
        }
    });
    let (mut cursor, mut keys) = (Some(String::new()), Vec::new());
    while let Some(next) = cursor {
        let page = node.get(&format!("/api/v1/kv?prefix=key-&limit=10000&cursor={next}")).is(200).json();
        keys.extend(page["items"].as_array().unwrap().iter().map(|item| item["key"].clone()));
        cursor = page["next_cursor"].as_str().map(str::to_owned);
    }
    assert!(keys.into_iter().eq((0..KEYS).map(|n| format!("key-{n:04}"))));
    assert!(downloads(&node) < 100.0, "{}", downloads(&node));
    // A history is read whole, so this one takes all of the memory.
    let history = node.get("/api/v1/kv/other/history?limit=500").is(200).json();
    assert_eq!(history["versions"].as_array().unwrap().len(), 500);
}

#[test]
fn streams_that_take_turns_are_listed_without_the_archive_and_read_with_few_requests() {
    let home = tempfile::tempdir().unwrap();
    let mut node = cold_node(home.path(), "64MiB", |node| {
        for turn in 0..100 {
            let body = format!("{}\n", "event ".repeat(150)).repeat(20);
            let path = format!("/api/v1/events/s{}?dedup=off", turn % 4);
            node.call("POST", &path, &[("content-type", "text/plain")], body.as_bytes()).is(200);
        }
    });
    assert_eq!(node.get("/api/v1/events").is(200).json()["streams"].as_array().unwrap().len(), 4);
    assert_eq!(downloads(&node), 0.0);
    let export = |node: &Node, query: &str| {
        let lines = node.get(&format!("/api/v1/records?format=ndjson{query}")).is(200).body;
        lines.iter().filter(|byte| **byte == b'\n').count()
    };
    assert_eq!(export(&node, ""), 2_001);
    let for_all = downloads(&node);
    // With a file that was cut short, every read of several blocks failed until the next start.
    fs::write(node.spec.dir.join("cold.cache"), b"").unwrap();
    assert_eq!(export(&node, ""), 2_001);
    node.kill();
    node.restart();
    assert_eq!(export(&node, "&stream=s1"), 500);
    assert!(downloads(&node) <= 3.0 * for_all);
}
