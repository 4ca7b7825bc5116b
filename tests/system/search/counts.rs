//! Counts from columns give what a scan gives: from files, from the archive, and when the columns are damaged.

use std::{fs, io::Read};

use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    wait::wait_until,
};

use crate::search::{
    command_line::append,
    loki::{metric, path},
};

/// Of the real events, and of `audit` with those that are added to them.
const REAL_EVENTS: u64 = 1_200;
const EVENTS: u64 = REAL_EVENTS + 3;

/// The queries, and the most events that each has to read.
const COUNTS: [(&str, u64); 9] = [
    ("sum by (level, detected_level) (count_over_time({stream=`audit`} | drop __error__ [RANGE]))", 0),
    ("count_over_time({stream=`audit`} [RANGE])", 0),
    ("sum by (verb) (count_over_time({stream=`timeless`} | json [RANGE]))", 0),
    // One event is too large for cells, and one has too long a name.
    ("sum by (verb) (count_over_time({stream=`audit`} | json [RANGE]))", 1),
    ("topk(3, sum by (user_username) (count_over_time({stream=`audit`} | json | verb!=`get` [RANGE])))", 2),
    ("sum by (u) (count_over_time({stream=`audit`} | json u=`user.username` [RANGE]))", 2),
    // `unset` has no columns, and lies between the others.
    ("sum by (stream, verb) (count_over_time({stream=~`.+`} | json [RANGE]))", 1 + REAL_EVENTS),
    ("sum by (stage) (count_over_time({stream=`audit`} | json [RANGE]))", EVENTS),
    ("sum by (verb) (count_over_time({stream=`audit`} |= `patch` | json [RANGE]))", EVENTS),
];

fn real_events() -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/js/test/kubernetes-audit.ndjson.gz");
    let mut text = String::new();
    flate2::read::GzDecoder::new(&fs::read(path).unwrap()[..]).read_to_string(&mut text).unwrap();
    text
}

/// The result and the warnings of each count, and the events that it has read: by own times, and then by arrival.
fn answers(node: &Node) -> Vec<(Value, u64)> {
    let answer = |query: &str, by: &[(&str, &str)]| {
        // From before the events' own times until long after their arrival.
        let query = query.replace("RANGE", "10000d");
        let params = [("query", &*query), ("start", "1700000000"), ("end", "4292000000"), ("step", "10000d")];
        let body = node.get(&path("query_range", &[&params[..], by].concat())).is(200).json();
        let read = body["data"]["stats"]["summary"]["totalLinesProcessed"].as_u64().unwrap();
        (json!([query, body["data"]["result"], body["warnings"]]), read)
    };
    [&[][..], &[("by", "arrival")][..]]
        .iter()
        .flat_map(|by| COUNTS.map(|(query, _)| answer(query, by)))
        .collect()
}

#[track_caller]
fn check(node: &Node, scanned: &[(Value, u64)], reads_little: bool) {
    for (((found, read), (expected, _)), (_, read_max)) in
        answers(node).iter().zip(scanned).zip(COUNTS.iter().cycle())
    {
        assert_eq!(found, expected);
        assert!(!reads_little || read <= read_max, "{read} events were read for {}", found[0]);
    }
}

#[test]
fn counts_from_columns_read_only_doubtful_events_and_change_no_answer() {
    let home = tempfile::tempdir().unwrap();
    let archive = home.path().join("archive");
    let spec = Spec::new(home.path(), 1).with(&[("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]);
    let (node, real) = (spec.start_ready(), real_events());
    for (stream, settings) in [
        ("audit", json!({"time_field": "requestReceivedTimestamp", "columns": ["verb", "user.username"]})),
        ("timeless", json!({"columns": ["verb"]})),
    ] {
        node.call("PUT", &format!("/api/v1/streams/{stream}"), &[], settings.to_string().as_bytes()).is(200);
    }
    let odd = [
        json!({"verb": "large", "padding": "p".repeat(200_000)}).to_string(),
        json!({"verb": "long", "user": {"username": "u".repeat(300)}}).to_string(),
        r#"{"verb":"first","verb":"last","user_username":"flat","requestReceivedTimestamp":"soon""#
            .to_owned(),
    ];
    for (stream, lines) in
        [("audit", &real), ("unset", &real), ("audit", &odd.join("\n")), ("timeless", &real)]
    {
        append(&node, stream, lines);
    }
    let scanned = answers(&node);
    assert!(scanned.iter().all(|(answer, _)| answer[1] != json!([])), "{scanned:?}");
    assert!(scanned[0].0[2].to_string().contains("without a readable time"), "{}", scanned[0].0);
    let counted = |node: &Node| metric(node, "scribe_search_column_events_total").unwrap();
    // The first megabyte is a full zone, whose columns the first count has made.
    assert!(counted(&node) >= 2.0 * REAL_EVENTS as f64, "{}", counted(&node));
    check(&node, &scanned, false);
    let unsealed = counted(&node);

    let seal = |filters: f64| {
        node.post("/api/v1/seal", &json!({})).is(200);
        wait_until("the filter is built", || {
            metric(&node, "scribe_search_filters_built_total") >= Some(filters)
        });
    };
    seal(1.0);
    check(&node, &scanned, true);
    assert!(counted(&node) - unsealed >= 10.0 * REAL_EVENTS as f64, "{}", counted(&node));

    let mut files = fs::read_dir(node.spec.dir.join("search")).unwrap();
    let file = files.next().unwrap().unwrap().path();
    let whole = fs::read(&file).unwrap();
    let mut damaged = whole.clone();
    damaged[whole.len() - 100] ^= 1;
    fs::write(&file, damaged).unwrap();
    check(&node, &scanned, false);
    wait_until("the filter is built again", || fs::read(&file).is_ok_and(|bytes| bytes == whole));
    // The newest segment never leaves.
    node.put("key", "value");
    seal(1.0);
    node.stop();

    let all_leaves = [
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
        ("STORAGE_TIERING_CACHE_DISK_SIZE", "0"),
    ];
    let node = spec.with(&all_leaves).start_ready();
    wait_until("only the head is left", || {
        fs::metadata(&file).is_ok_and(|file| file.len() < whole.len() as u64)
    });
    let downloads = || metric(&node, "scribe_archive_downloads_total").unwrap();
    let query = "sum(count_over_time({stream=`timeless`} | json | verb=`get` [3650d]))";
    let before = (downloads(), counted(&node));
    node.get(&path("query", &[("query", query)])).is(200);
    assert_eq!((downloads() - before.0, counted(&node) - before.1), (1.0, REAL_EVENTS as f64));
    check(&node, &scanned, true);
}
