//! Search filters make a search read little, and change no answer: missing, damaged, or in the archive.

use std::{
    fs,
    path::{Path, PathBuf},
};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use scribe_ledger::{Ledger, config::Config};
use serde_json::{Value, json};
use support::{
    damage,
    process::{Node, Spec},
    programs,
    unpacked::unpack_of,
    wait::wait_until,
};

const SEGMENTS: u64 = 4;
const SEGMENT_EVENTS: u64 = 1_500;
const EVENTS: u64 = SEGMENTS * SEGMENT_EVENTS;

/// An event that is too large for a block of events.
const LARGE: u64 = 1_700;

fn id(n: u64) -> String {
    blake3::hash(&n.to_le_bytes()).to_hex()[..32].to_owned()
}

fn event(n: u64) -> String {
    let user = if n == 3_333 { r"Jos\u00e9" } else { "ann" };
    let padding = "p ".repeat(if n == LARGE { 9_000 } else { 250 });
    let (id, trace) = (id(n), id(EVENTS + n));
    format!(r#"{{"n":{n},"id":"{id}","trace":"{trace}","user":"{user}","padding":"{padding}"}}"#)
}

pub fn metric(node: &Node, name: &str) -> u64 {
    let text = String::from_utf8(node.get("/metrics/prometheus").is(200).body).unwrap();
    let value = text.lines().find_map(|line| line.strip_prefix(&format!("scribe_{name} ")));
    value.unwrap_or_else(|| panic!("{name}")).parse().unwrap()
}

pub fn lookups(node: &Node, filter: &str) -> u64 {
    metric(node, &format!("search_filter_lookups_total{{filter=\"{filter}\"}}"))
}

/// The files of a directory that are complete, with their bytes.
pub fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let complete = paths.filter(|path| !path.file_name().unwrap().to_str().unwrap().contains("tmp"));
    let mut files: Vec<_> =
        complete.filter_map(|path| fs::read(&path).ok().map(|bytes| (path, bytes))).collect();
    files.sort();
    files
}

/// Segments of events with their filters, and then one of keys alone.
fn filled(home: &Path) -> Node {
    let archive = home.join("archive");
    let node = Spec::new(home, 1).with(&[("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]).start_ready();
    for segment in 0..=SEGMENTS {
        node.put("settings", &event(0));
        if segment < SEGMENTS {
            let events: Vec<_> =
                (segment * SEGMENT_EVENTS..).take(SEGMENT_EVENTS as usize).map(event).collect();
            node.call("POST", "/api/v1/events/audit", &[], events.join("\n").as_bytes()).is(200);
        }
        node.post("/api/v1/seal", &json!({})).is(200);
    }
    wait_until("the filters are built", || metric(&node, "search_filters_built_total") == SEGMENTS);
    assert_eq!(files(&node.spec.dir.join("search")).len() as u64, SEGMENTS);
    node
}

/// The events that pass these stages, and how many bytes the search has read.
fn search(node: &Node, stages: &str) -> (Vec<String>, u64) {
    let query = format!(r#"{{stream="audit"}} {stages}"#);
    let query = utf8_percent_encode(&query, NON_ALPHANUMERIC);
    let data = node.get(&format!("/api/loki/api/v1/query_range?query={query}")).is(200).json()["data"].take();
    let entries =
        data["result"].as_array().unwrap().iter().flat_map(|stream| stream["values"].as_array().unwrap());
    let lines = entries.map(|entry: &Value| entry[1].as_str().unwrap().to_owned()).collect();
    (lines, data["stats"]["summary"]["totalBytesProcessed"].as_u64().unwrap())
}

/// Searches for one event in each segment, and for one that does not exist. The most bytes that a search has read.
#[track_caller]
fn check_searches(node: &Node) -> u64 {
    let cases = [
        (format!(r#"|= "{}""#, &id(7)[3..]), Some(7)),
        (format!(r#"| json | id="{}""#, id(LARGE)), Some(LARGE)),
        (r#"| json | user="José" and n="3333""#.to_owned(), Some(3_333)),
        (format!(r#"|~ "(?i){}""#, id(EVENTS - 1).to_uppercase()), Some(EVENTS - 1)),
        (format!(r#"|= "{}""#, id(2 * EVENTS)), None),
    ];
    let check = |(stages, n): (String, Option<u64>)| {
        let (found, bytes) = search(node, &stages);
        assert!(found == Vec::from_iter(n.map(event)), "{stages} finds {} events", found.len());
        bytes
    };
    cases.into_iter().map(check).max().unwrap()
}

/// Asserts that no search reads more than about one segment.
#[track_caller]
fn check_searches_skip(node: &Node) {
    let bytes = check_searches(node);
    assert!(bytes < SEGMENT_EVENTS * event(0).len() as u64 * 3 / 2, "{bytes} bytes were read");
}

#[test]
fn filters_that_are_missing_or_damaged_change_no_answer_and_are_built_again() {
    let home = tempfile::tempdir().unwrap();
    let mut node = filled(home.path());
    let dir = node.spec.dir.join("search");
    let built = files(&dir);
    check_searches_skip(&node);
    assert_eq!(
        metric(&node, "search_filter_bytes"),
        built.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>()
    );

    fs::remove_dir_all(&dir).unwrap();
    check_searches(&node);
    wait_until("the filters are back", || files(&dir) == built);

    // Pages of zeros would rule out every event.
    let (head, pages) = built[0].1.split_at(400);
    fs::write(&built[0].0, [head, &vec![0; pages.len()]].concat()).unwrap();
    damage::flip(&built[1].0, 70, 1);
    fs::write(&built[2].0, &built[3].1).unwrap();
    fs::write(&built[3].0, &built[3].1[..1_000]).unwrap();
    check_searches(&node);
    wait_until("the filters are whole again", || files(&dir) == built);
    check_searches_skip(&node);
    node.stop();

    // Tools pass over the filters, and a backup has none.
    let (data, backup) = (node.spec.dir.to_str().unwrap(), home.path().join("backup"));
    for arguments in
        [&["verify", data][..], &["backup", "--data-dir", data, "--to", backup.to_str().unwrap()]]
    {
        programs::exits_with(&programs::scribe().args(arguments).output().unwrap(), 0);
    }
    assert!(!backup.join("search").exists());

    fs::remove_file(&built[0].0).unwrap();
    fs::write(dir.join("segment-00000000000000000099"), &built[1].1).unwrap();
    node.restart();
    wait_until("a start puts the directory right", || {
        files(&dir) == built && metric(&node, "search_filters_built_total") == 1
    });
}

#[test]
fn filters_of_cold_segments_are_read_in_the_archive_and_come_back_from_it() {
    let home = tempfile::tempdir().unwrap();
    let node = filled(home.path());
    let (dir, archive) = (node.spec.dir.join("search"), home.path().join("archive"));
    let bytes_in = |dir: &Path| files(dir).into_iter().map(|(_, bytes)| bytes).collect::<Vec<_>>();
    let whole = bytes_in(&dir);
    wait_until("the filters are archived", || bytes_in(&archive.join("search")) == whole);
    node.stop();
    let verify = programs::scribe().args(["verify", "--archive"]).arg(&archive).output().unwrap();
    programs::exits_with(&verify, 0);

    // An eviction builds a filter that is missing, and replaces a damaged object before it cuts the file.
    fs::remove_dir_all(&dir).unwrap();
    let objects = files(&archive.join("search"));
    damage::flip(&objects[1].0, 2_000, 1);
    let with_bound = |bytes| {
        let tiering = [
            ("STORAGE_TIERING_LOCAL_BYTES_MAX", bytes),
            ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
            ("STORAGE_TIERING_CACHE_DISK_SIZE", "0"),
        ];
        node.spec.clone().with(&tiering).start_ready()
    };
    let cold = with_bound("1");
    let has_only_heads = || {
        let sizes: Vec<_> = bytes_in(&dir).iter().map(Vec::len).collect();
        sizes.len() == whole.len() && sizes.iter().all(|bytes| *bytes < 400)
    };
    wait_until("only heads are left", has_only_heads);
    assert!(files(&archive.join("search")) == objects);
    check_searches_skip(&cold);
    assert!(lookups(&cold, "archive") >= SEGMENTS && lookups(&cold, "none") == 0);
    let absent = id(2 * EVENTS);
    for stages in [format!(r#"|= "{absent}""#), format!(r#"| json | id="{absent}""#)] {
        let before = metric(&cold, "archive_downloads_total");
        assert!(search(&cold, &stages).0.is_empty());
        assert!(metric(&cold, "archive_downloads_total") - before <= 3 * SEGMENTS, "{stages}");
    }

    // As a new member would, before it has fetched any head.
    // The node may write a file into the directory while it is emptied.
    wait_until("the filters are deleted", || fs::remove_dir_all(&dir).is_ok());
    check_searches_skip(&cold);
    wait_until("the heads are back", has_only_heads);

    for (path, bytes) in &objects[..2] {
        fs::write(path, vec![0; bytes.len()]).unwrap();
    }
    fs::remove_file(&objects[2].0).unwrap();
    check_searches(&cold);
    objects.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    cold.stop();

    // Filters that were cut come back as well as one that is missing.
    fs::remove_file(&files(&dir)[0].0).unwrap();
    let roomy = with_bound("100MiB");
    wait_until("the whole filters are back", || {
        bytes_in(&dir) == whole && metric(&roomy, "search_unfiltered_segments") == 0
    });
    assert!(search(&roomy, &format!(r#"|= "{}""#, id(2 * EVENTS))).0.is_empty());
    assert_eq!(metric(&roomy, "archive_downloaded_bytes_total"), 0);
}

#[test]
fn segments_of_version_1_get_filters() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of("7e6f873", "events", home.path());
    let key = fs::read_to_string(dir.join("ledger.vkey")).unwrap();
    let restore = programs::scribe()
        .args(["restore", "--key", key.trim(), "--from"])
        .args([dir.join("backup"), "--data-dir".into(), dir.join("restored")])
        .output();
    programs::exits_with(&restore.unwrap(), 0);
    let node = Spec { dir: dir.join("restored"), ..Spec::new(&dir, 1) }.start_ready();
    wait_until("all segments have filters", || metric(&node, "search_unfiltered_segments") == 0);
    assert!(metric(&node, "search_filters_built_total") > 0);

    let records = |parameters: &str| {
        let page = node.get(&format!("/api/v1/records?stream=audit&limit=1000{parameters}")).is(200).json();
        page["records"].as_array().unwrap().clone()
    };
    for record in records("").iter().step_by(41) {
        let line: String = record["value"].as_str().unwrap().chars().take(200).collect();
        assert!(
            records(&format!("&contains={}", utf8_percent_encode(&line, NON_ALPHANUMERIC))).contains(record)
        );
    }
    assert!(lookups(&node, "local") > 0);
}

#[test]
fn an_embedded_ledger_builds_filters() {
    let home = tempfile::tempdir().unwrap();
    let mut config = Config::default();
    config.node.data_dir = home.path().to_path_buf();
    config.storage.segment_size = 64 << 10;
    let ledger = Ledger::open_with(&config).unwrap();
    for first in [0, 200, 400] {
        ledger.append_events("audit", (first..first + 200).map(event)).unwrap();
    }
    wait_until("filters are built", || files(&home.path().join("search")).len() >= 2);
    let found = ledger.search(&format!(r#"{{stream="audit"}} |= "{}""#, id(7)), ..).unwrap();
    assert_eq!(found.map(|record| record.unwrap().value).collect::<Vec<_>>(), [event(7)]);
}
