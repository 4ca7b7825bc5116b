//! Searches by `/api/v1/records` against a plain model, wherever the events are: in memory, in files, or in the archive.

use std::{fs, path::Path};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    unpacked::unpack_of,
    wait::wait_until,
};

/// A record as it was written.
struct Written {
    seq: u64,
    /// Empty for a record that is no event.
    stream: &'static str,
    value: String,
}

type Matches<'a> = &'a dyn Fn(&Written) -> bool;

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

fn event(n: u64) -> String {
    // Every 97th event is too large for a block of events.
    let padding = "p".repeat(if n.is_multiple_of(97) { 17_000 } else { 600 });
    let (user, path) =
        (["ann", r"\u0061nn", "bob"][n as usize % 3], [r"\/etc\/shadow", "/tmp"][n as usize % 2]);
    let own_time = if n.is_multiple_of(10) { "null".into() } else { (1_700_000_000 + n).to_string() };
    format!(
        r#"{{"id":"request-{n:012}x","user":"{user}","path":"{path}","at":{own_time},"padding":"{padding}"}}"#
    )
}

/// Streams that take turns among plain puts: a segment of two stripes, one without `rare`, one of keys, and a memtable.
fn fill(node: &Node) -> Vec<Written> {
    let mut written = Vec::new();
    for (turns, has_rare) in [(60, true), (6, false), (0, false), (5, true)] {
        for turn in 0..turns {
            let streams = [("audit", 70), ("apps", 35), ("rare", u64::from(has_rare && turn % 4 == 0))];
            for (stream, count) in streams.into_iter().filter(|(_, count)| *count > 0) {
                let values: Vec<_> = (written.len() as u64..).take(count as usize).map(event).collect();
                let answer =
                    node.call("POST", &format!("/api/v1/events/{stream}"), &[], values.join("\n").as_bytes());
                let first = answer.is(200).json()["first_seq"].as_u64().unwrap();
                written.extend((first..).zip(values).map(|(seq, value)| Written { seq, stream, value }));
            }
        }
        if turns != 6 {
            let value = event(0);
            written.push(Written { seq: node.put("audit/settings", &value), stream: "", value });
        }
        if turns != 5 {
            node.post("/api/v1/seal", &json!({})).is(200);
        }
    }
    written
}

fn seq_and_value(record: &Value) -> (u64, String) {
    (record["seq"].as_u64().unwrap(), record["value"].as_str().unwrap().to_owned())
}

/// All pages of a search, and the sum of their `without_time`.
#[track_caller]
fn pages(node: &Node, search: &str, order: &str, limit: usize) -> (Vec<(u64, String)>, u64) {
    let (mut found, mut without_time, mut range) = (Vec::new(), 0, String::new());
    loop {
        let page =
            node.get(&format!("/api/v1/records?{search}&order={order}&limit={limit}{range}")).is(200).json();
        let records = page["records"].as_array().unwrap();
        assert!(records.len() <= limit);
        found.extend(records.iter().map(seq_and_value));
        without_time += page["without_time"].as_u64().unwrap_or(0);
        let (next, end) = (&page["next"], &page["end"]);
        if next == end {
            return (found, without_time);
        }
        range =
            if order == "asc" { format!("&from={next}&to={end}") } else { format!("&from={end}&to={next}") };
    }
}

#[track_caller]
fn lines(node: &Node, search: &str) -> Vec<(u64, String)> {
    let body = node.get(&format!("/api/v1/records?format=ndjson&{search}")).is(200).body;
    str::from_utf8(&body)
        .unwrap()
        .lines()
        .map(|line| seq_and_value(&serde_json::from_str(line).unwrap()))
        .collect()
}

fn check_searches(node: &Node, written: &[Written]) {
    let query = |text: &str| format!("query={}", escaped(text));
    let id = |n: u64| format!("request-{n:012}x");
    let cases: [(String, usize, Matches<'_>); 9] = [
        (query(r#"{stream="audit"}"#), 1_111, &|w| w.stream == "audit"),
        (query(r#"{stream="rare"}"#), 4, &|w| w.stream == "rare"),
        (query(r#"{stream="none"}"#), 4, &|_| false),
        (query(r#"{stream=~"a.+"} |= "/etc/shadow" | json | user="ann""#), 701, &|w| {
            w.stream.starts_with('a') && w.value.contains("shadow") && !w.value.contains("bob")
        }),
        (
            query(&format!(r#"{{stream!=""}} |= "{}" or "{}" or "{}""#, id(97), id(5_000), id(7_400))),
            1,
            &|w| [97, 5_000, 7_400].iter().any(|n| w.value.contains(&id(*n))),
        ),
        (format!("stream=apps&contains={}", escaped("/etc/shadow")), 500, &|w| {
            w.stream == "apps" && w.value.contains("shadow")
        }),
        ("stream=apps&contains_b64=L2V0Yy9zaGFkb3c=".into(), 500, &|_| false),
        (format!("contains={}", id(0)), 2, &|w| w.value.contains(&id(0))),
        ("prefix=audit/s".into(), 2, &|w| w.stream.is_empty()),
    ];
    for (search, limit, matches) in cases {
        let mut expected: Vec<_> =
            written.iter().filter(|w| matches(w)).map(|w| (w.seq, w.value.clone())).collect();
        assert!(pages(node, &search, "asc", limit).0 == expected, "{search}");
        expected.reverse();
        assert!(pages(node, &search, "desc", limit).0 == expected, "{search}, newest first");
        assert!(lines(node, &format!("{search}&order=desc")) == expected, "{search} as lines");
    }

    // 1,700,001,000 to 1,700,007,000 seconds since 1970.
    let by_own_time = "stream=audit&time_field=at&since=2023-11-14T22:30:00Z&until=2023-11-15T00:10:00Z";
    let (without, with): (Vec<_>, Vec<_>) =
        written.iter().filter(|w| w.stream == "audit").partition(|w| w.value.contains("null"));
    let within = with.iter().filter(|w| {
        (1_700_001_000..1_700_007_000)
            .contains(&serde_json::from_str::<Value>(&w.value).unwrap()["at"].as_u64().unwrap())
    });
    let expected: Vec<_> = within.map(|w| (w.seq, w.value.clone())).collect();
    assert!(pages(node, by_own_time, "asc", 999) == (expected, without.len() as u64));
}

pub fn count_names(dir: &Path, suffix: &str) -> usize {
    let names = fs::read_dir(dir.join("segments")).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter(|name| name.to_str().unwrap().ends_with(suffix)).count()
}

#[test]
fn answers_are_the_same_in_memory_in_files_and_in_the_archive() {
    let home = tempfile::tempdir().unwrap();
    let archive = home.path().join("archive");
    let spec = Spec::new(home.path(), 1).with(&[("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]);
    let node = spec.start_ready();
    let written = fill(&node);
    check_searches(&node, &written);
    node.stop();

    let all_leaves = [
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
        ("STORAGE_TIERING_CACHE_DISK_SIZE", "0"),
        ("STORAGE_MAX_CACHE_SIZE", "1MiB"),
    ];
    let node = spec.with(&all_leaves).start_ready();
    wait_until("the files have left", || count_names(&node.spec.dir, ".seg") == 1);
    check_searches(&node, &written);

    fs::rename(&archive, home.path().join("away")).unwrap();
    for format in ["json", "ndjson"] {
        let search =
            format!("/api/v1/records?format={format}&order=desc&query={}", escaped(r#"{stream="rare"}"#));
        node.get(&search).is_problem(503, "unavailable");
    }
}

#[test]
fn events_of_version_1_segments_are_found() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of("7e6f873", "events", home.path());
    let archive = dir.join("archive");
    let settings = [("LEDGER_KEY_PROOFS", "true"), ("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())];
    let node = Spec { dir: dir.join("node1"), ..Spec::new(&dir, 1) }.with(&settings).start_ready();
    let mut all = [lines(&node, "stream=audit"), lines(&node, "stream=billing")].concat();
    assert!(all.len() > 100);
    all.sort_by_key(|(seq, _)| std::cmp::Reverse(*seq));
    let both = format!("query={}", escaped(r#"{stream=~"audit|billing"}"#));
    assert!(pages(&node, &both, "desc", 77).0 == all);
    let mut billing = pages(&node, "stream=billing", "desc", 77).0;
    billing.reverse();
    assert!(billing == lines(&node, "stream=billing"));
}

#[test]
fn wrong_parameters_are_named() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    for (search, named) in [
        (format!("query={}", escaped(r#"{stream="a"} | distinct x"#)), "distinct"),
        (format!("stream=a&query={}", escaped(r#"{stream="a"}"#)), "cannot be combined with stream"),
        ("order=newest".into(), "asc or desc"),
        ("order=desc&from=5".into(), "position 5 is not written yet"),
    ] {
        let problem = node.get(&format!("/api/v1/records?{search}")).is_problem(400, "malformed");
        assert!(problem["detail"].as_str().unwrap().contains(named), "{problem}");
    }
}
