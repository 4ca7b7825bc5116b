//! Reads by stream, time and content agree with a plain walk, in memory, sealed and cold.

use std::io::Read;

use serde_json::{Value, json};
use support::{process::Node, wait::wait_until};

use super::{STREAM, lines, start};

/// Two streams in turn, and keys that only look like events.
fn write_some(node: &Node) {
    for round in 0..4 {
        let body: String = (0..100 * round + 1).map(|n| format!("{{\"n\":{n}}}\n")).collect();
        let first =
            node.call("POST", STREAM, &[], body.as_bytes()).is(200).json()["first_seq"].as_u64().unwrap();
        node.call("POST", &format!("{STREAM}.2"), &[], b"other").is(200);
        let seq = node.put(&format!("s/{first:016x}"), "overwritten");
        node.call("DELETE", &format!("/s/{:016x}", seq + 1), &[], b"").is(200);
        node.put(&format!("fake/{seq:016x}"), "x");
    }
}

fn check_reads(node: &Node) {
    let mut events = lines(node, "");
    events.retain(|line| {
        line["op"] == "put" && line["key"] == format!("s/{:016x}", line["seq"].as_u64().unwrap())
    });
    let time = |line: &Value| line["time"].as_str().unwrap().to_owned();
    let such = |wanted: &dyn Fn(&Value) -> bool| {
        events.iter().filter(|line| wanted(line)).cloned().collect::<Vec<_>>()
    };
    assert_eq!(lines(node, "stream=s"), events);
    let (since, until) = (time(&events[50]), time(&events[events.len() - 1]));
    let query = format!("stream=s&since={}&until={until}", since.replace('Z', "+00:00"));
    assert_eq!(lines(node, &query), such(&|line| since <= time(line) && time(line) < until));
    assert_eq!(lines(node, "stream=s&contains=:7%7D"), such(&|line| line["value"] == "{\"n\":7}"));
    let page = node.get(&format!("/api/v1/records?stream=s&limit=5&to={}", events[9]["seq"])).is(200).json();
    assert_eq!((&page["next"], &page["end"]), (&events[5]["seq"], &events[9]["seq"]));

    let (first, last) = (&events[0], &events[events.len() - 1]);
    assert_eq!(node.get("/api/v1/events?limit=1").is(200).json()["next"], "s.2");
    let summary = json!({
        "stream": "s", "first_seq": first["seq"], "last_seq": last["seq"], "first_time": time(first), "last_time": time(last),
    });
    assert_eq!(
        node.get("/api/v1/events?after=s.2").is(200).json(),
        json!({ "streams": [summary], "next": null })
    );
}

#[test]
fn a_stream_reads_the_same_wherever_its_records_are() {
    let (_home, mut node) =
        start(&[("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"), ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0")]);
    for _ in 0..3 {
        write_some(&node);
        check_reads(&node);
        node.call("POST", "/api/v1/seal", &[], b"").is(200);
    }
    wait_until("a segment is cold", || node.get("/api/v1/segments").json()[0]["state"] == "archived");
    node.kill();
    node.restart();
    node.wait_ready();
    node.get("/api/v1/events").is(200);
    assert_eq!(lines(&node, "stream=s.2").len(), 12);
    check_reads(&node);
}

#[test]
fn lines_have_every_field_and_are_compressed_on_request() {
    let (_home, node) = start(&[]);
    let long = "é\"".repeat(200_000);
    node.put("long", &long);
    node.call("PUT", "/%ff", &[], b"\xfe").is(201);
    let all = lines(&node, "");
    assert!(all[0]["value"] == long);
    let binary = json!({
        "seq": 1, "time": all[1]["time"], "op": "put", "key": null, "key_b64": "/w==", "value": null, "value_b64": "/g==",
    });
    assert_eq!(all[1], binary);
    let get =
        |codings| node.call("GET", "/api/v1/records?format=ndjson", &[("Accept-Encoding", codings)], b"");
    let (plain, mut unzipped) = (get("br"), Vec::new());
    assert_eq!(plain.header("scribe-end"), Some("2"));
    flate2::read::GzDecoder::new(&get("zstd;q=0, gzip").body[..]).read_to_end(&mut unzipped).unwrap();
    assert!(unzipped == plain.body && zstd::decode_all(&get("gzip, zstd").body[..]).unwrap() == plain.body);
}

#[test]
fn an_export_leaves_the_read_cache_as_it_was() {
    let (_home, mut node) = start(&[]);
    // Runs that are long enough to be followed by position, between values that are written in pieces.
    for round in 0..3 {
        let body: String = (0..1_500).map(|n| format!("{{\"n\":{n},\"text\":\"{:200}\"}}\n", "")).collect();
        node.call("POST", STREAM, &[], body.as_bytes()).is(200);
        node.put(&format!("long{round}"), &"\"".repeat(40_000));
    }
    let export = |node: &Node| {
        ["", "&stream=s", "&limit=1502", "&prefix=long", "&contains=:7,"]
            .map(|query| node.get(&format!("/api/v1/records?format=ndjson{query}")).is(200).body)
    };
    let from_memory = export(&node);
    let count = |body: &Vec<u8>| body.iter().filter(|byte| **byte == b'\n').count();
    assert_eq!(from_memory.each_ref().map(count), [4_503, 4_500, 1_502, 3, 3]);
    node.call("POST", "/api/v1/seal", &[], b"").is(200);
    node.kill();
    node.restart();
    node.wait_ready();
    let metrics = || node.get("/metrics").is(200).json();
    // Counting them reads the key table, through the cache.
    wait_until("the keys are counted", || metrics()["total_keys"] == 4_503);
    let cached = || metrics()["storage"]["block_cache_bytes"].as_f64().unwrap();
    let at_start = cached();
    node.get("/api/v1/records/2000").is(200);
    let before = cached();
    assert!(before > at_start, "a point read fills the cache");
    assert!(export(&node) == from_memory);
    // Background work may cache a small table meanwhile. The smallest block here has 40,000 bytes.
    let after = cached();
    assert!((before..before + 4_096.0).contains(&after), "from {before} to {after}");
}
