//! The life of filters that have columns: built anew for other settings, cut to their heads, fetched back, and scrubbed.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use scribe_ledger::piece_filter::{Head, VERSION};
use serde_json::json;
use support::{
    process::{Node, Spec},
    programs,
    unpacked::unpack_of,
    wait::wait_until,
};

use crate::search::{
    filters::{files, lookups, metric},
    loki::{data, form, path},
};

const SEGMENTS: usize = 2;
const SEGMENT_EVENTS: usize = 600;
const COLD: [(&str, &str); 3] = [
    ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
    ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
    ("STORAGE_TIERING_CACHE_DISK_SIZE", "0"),
];
const SCRUBBED: [(&str, &str); 1] = [("STORAGE_SCRUB_SECS", "1")];

fn id(n: usize) -> String {
    blake3::hash(&n.to_le_bytes()).to_hex()[..32].to_owned()
}

fn set(node: &Node, stream: &str, settings: &serde_json::Value) {
    let (path, json) = (format!("/api/v1/streams/{stream}"), [("Content-Type", "application/json")]);
    node.call("PUT", &path, &json, settings.to_string().as_bytes()).is(200);
}

fn bytes_in(dir: &Path) -> Vec<Vec<u8>> {
    files(dir).into_iter().map(|(_, bytes)| bytes).collect()
}

fn has(file: &[u8], text: &str) -> bool {
    file.windows(text.len()).any(|bytes| bytes == text.as_bytes())
}

fn head_of(file: &[u8]) -> Head {
    Head::decode(file, file[32..].first_chunk().unwrap()).unwrap()
}

fn heads_of(files: &[Vec<u8>]) -> Vec<Vec<u8>> {
    files.iter().map(|file| file[..Head::bytes_of(file).unwrap()].to_vec()).collect()
}

/// A node's directories of filters.
struct Site {
    spec: Spec,
    local: PathBuf,
    archived: PathBuf,
}

impl Site {
    /// Seals and archives events whose `verb` is a column.
    fn filled(home: &Path) -> (Self, Node) {
        let archive = home.join("archive");
        let spec = Spec::new(home, 1).with(&[("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]);
        let node = spec.start_ready();
        set(&node, "audit", &json!({ "time_field": "at", "columns": ["verb"] }));
        for segment in 0..SEGMENTS {
            let event = |n: usize| {
                let verb = ["created", "created", "deleted"][n % 3];
                json!({ "at": "2020-03-01T09:00:00Z", "id": id(n), "verb": verb, "user": "somebody" })
                    .to_string()
            };
            let events: Vec<_> = (segment * SEGMENT_EVENTS..).take(SEGMENT_EVENTS).map(event).collect();
            node.call("POST", "/api/v1/events/audit", &[], events.join("\n").as_bytes()).is(200);
            node.post("/api/v1/seal", &json!({})).is(200);
        }
        // The newest segment does not go cold.
        node.put("key", "value");
        node.post("/api/v1/seal", &json!({})).is(200);
        let site = Self { local: spec.dir.join("search"), archived: archive.join("search"), spec };
        site.wait_archived("deleted");
        (site, node)
    }

    /// Waits until all filters have a text, here and in the archive.
    fn wait_archived(&self, text: &str) {
        wait_until("the filters are archived", || {
            let local = bytes_in(&self.local);
            local.len() == SEGMENTS
                && local.iter().all(|file| has(file, text))
                && bytes_in(&self.archived) == local
        });
    }

    fn start(&self, settings: &[&[(&str, &str)]]) -> Node {
        self.spec.clone().with(&settings.concat()).start_ready()
    }

    fn wait_cut(&self, whole: &[Vec<u8>]) {
        wait_until("only heads are left", || bytes_in(&self.local) == heads_of(whole));
    }
}

fn count_by(node: &Node, field: &str) -> BTreeMap<String, usize> {
    let query = format!("sum by ({field}) (count_over_time({{stream=`audit`}} | json [1d]))");
    let answer = data(node.get(&path("query", &[("query", &query), ("time", "2020-03-02T00:00:00Z")])));
    let count = |series: &serde_json::Value| {
        (
            series["metric"][field].as_str().unwrap().to_owned(),
            series["value"][1].as_str().unwrap().parse().unwrap(),
        )
    };
    answer["result"].as_array().unwrap().iter().map(count).collect()
}

fn true_verbs() -> BTreeMap<String, usize> {
    let third = SEGMENTS * SEGMENT_EVENTS / 3;
    [("created".to_owned(), 2 * third), ("deleted".to_owned(), third)].into()
}

/// The requests to the archive for a count by a column's value. One that groups would also fetch some events, for its advice.
fn requests_of_count(node: &Node) -> u64 {
    let query = "sum(count_over_time({stream=`audit`} | json | verb=`deleted` [1d]))";
    let before = metric(node, "archive_downloads_total");
    let answer = data(node.get(&path("query", &[("query", query), ("time", "2020-03-02T00:00:00Z")])));
    assert_eq!(answer["result"][0]["value"][1], true_verbs()["deleted"].to_string());
    metric(node, "archive_downloads_total") - before
}

/// The same file of one zone with `visited` for `deleted`, and with checksums that are right.
fn forged(file: &[u8]) -> Vec<u8> {
    let replace = |bytes: &mut [u8], old: &[u8], new: &[u8]| {
        while let Some(at) = bytes.windows(old.len()).position(|bytes| bytes == old) {
            bytes[at..at + old.len()].copy_from_slice(new);
        }
    };
    let hash = |bytes: &[u8]| blake3::hash(bytes).as_bytes()[..16].to_vec();
    let (head, mut forged) = (head_of(file), file.to_vec());
    let columns = head.columns_range().start as usize..head.columns_range().end as usize;
    replace(&mut forged[columns.clone()], b"deleted", b"visited");
    let (old, new) = (hash(&file[columns.clone()]), hash(&forged[columns]));
    replace(&mut forged, &old, &new);
    let hashed = ..head.head_bytes() as usize - 16;
    let (old, new) = (hash(&file[hashed]), hash(&forged[hashed]));
    replace(&mut forged, &old, &new);
    assert!(head_of(&forged).is_whole(&forged));
    forged
}

fn mismatches(node: &Node) -> u64 {
    metric(node, "search_filter_mismatches_total")
}

#[test]
fn a_count_that_ends_at_a_position_agrees_with_the_list_and_still_uses_columns() {
    let home = tempfile::tempdir().unwrap();
    let (_site, node) = Site::filled(home.path());
    let unsealed = json!({ "at": "2020-03-01T09:00:00Z", "verb": "deleted" }).to_string() + "\n";
    node.call("POST", "/api/v1/events/audit", &[], unsealed.repeat(50).as_bytes()).is(200);
    let of_columns = || metric(&node, "search_column_events_total");
    for (stages, has_columns) in [("", false), ("| json | verb=`deleted`", true), ("|= `deleted`", false)] {
        let log = format!("{{stream=`audit`}} {stages}");
        let listed =
            node.get(&format!("/api/v1/records?limit=10000&{}", form(&[("query", &log)]))).is(200).json();
        let seqs = Vec::from_iter(
            listed["records"].as_array().unwrap().iter().map(|it| it["seq"].as_u64().unwrap()),
        );
        let query = format!("sum(count_over_time({log} [36500d]))");
        for by in ["arrival", "time"] {
            for to in [0, 1, 2, 300, 601, 602, 900, 1_201, 1_230, 1_000_000] {
                let before = of_columns();
                let answer =
                    data(node.get(&path("query", &[("query", &query), ("by", by), ("to", &to.to_string())])));
                let counted: usize =
                    answer["result"][0]["value"][1].as_str().map_or(0, |text| text.parse().unwrap());
                assert_eq!(counted, seqs.iter().filter(|seq| **seq < to).count(), "{query} by {by} to {to}");
                assert!(!has_columns || to < 300 || of_columns() > before, "{query} by {by} to {to}");
            }
        }
    }
    let stale = |to| {
        node.get(&path(
            "query",
            &[("query", "count_over_time({stream=`audit`} [1h])"), ("consistency", "stale"), ("to", to)],
        ))
    };
    stale("900").is(200);
    stale("1000000").is(503);
    stale("soon").is(400);
}

#[test]
fn other_settings_rebuild_the_files_and_cold_ones_keep_only_their_heads() {
    let home = tempfile::tempdir().unwrap();
    let (site, node) = Site::filled(home.path());
    assert!(!has(&bytes_in(&site.local)[0], "somebody"));
    set(&node, "audit", &json!({ "time_field": "at", "columns": ["verb", "user"] }));
    site.wait_archived("somebody");
    let whole = bytes_in(&site.local);
    node.stop();

    let cold = site.start(&[&COLD]);
    site.wait_cut(&whole);
    assert!(!heads_of(&whole).iter().any(|head| has(head, "somebody")));
    let downloads = || metric(&cold, "archive_downloads_total");
    assert_eq!(requests_of_count(&cold), SEGMENTS as u64, "one range for each segment");
    assert_eq!(count_by(&cold, "verb"), true_verbs());
    let (before, absent) = (downloads(), format!("{{stream=`audit`}} |= `{}`", id(usize::MAX)));
    let found = data(cold.get(&path("query_range", &[("query", &absent), ("start", "1")])));
    assert_eq!(found["result"], json!([]));
    assert!((1..=3 * SEGMENTS as u64).contains(&(downloads() - before)));

    // Cold filters are not built again for columns. What they lack is scanned.
    set(&cold, "audit", &json!({ "time_field": "at", "columns": ["id"] }));
    assert_eq!(count_by(&cold, "id").len(), SEGMENTS * SEGMENT_EVENTS);
    set(&cold, "audit", &json!({ "time_field": "at", "columns": ["verb", "user"] }));
    cold.stop();

    fs::remove_file(&files(&site.local)[0].0).unwrap();
    let roomy = site.start(&[&COLD, &[("STORAGE_TIERING_LOCAL_BYTES_MAX", "100MiB")]]);
    wait_until("the whole files are back", || bytes_in(&site.local) == whole);
    assert_eq!(requests_of_count(&roomy), 0);
}

#[test]
fn the_scrub_finds_a_forged_column_on_the_disk_and_in_the_archive() {
    let home = tempfile::tempdir().unwrap();
    let (site, node) = Site::filled(home.path());
    let (local, archived, whole) = (files(&site.local), files(&site.archived), bytes_in(&site.local));
    fs::write(&local[0].0, forged(&whole[0])).unwrap();
    fs::write(&archived[1].0, forged(&whole[1])).unwrap();
    assert!(count_by(&node, "verb").contains_key("visited"), "no checksum shows the forgery");
    node.stop();

    let node = site.start(&[&SCRUBBED]);
    wait_until("both are replaced", || bytes_in(&site.local) == whole && bytes_in(&site.archived) == whole);
    assert_eq!((count_by(&node, "verb"), mismatches(&node)), (true_verbs(), 2));
    wait_until("both are logged", || node.said().matches("differs from its segment").count() == 2);
}

#[test]
fn the_scrub_finds_a_forged_column_of_a_cold_segment() {
    let home = tempfile::tempdir().unwrap();
    let (site, node) = Site::filled(home.path());
    let (local, archived, whole) = (files(&site.local), files(&site.archived), bytes_in(&site.local));
    node.stop();
    let cold = site.start(&[&COLD]);
    site.wait_cut(&whole);
    cold.stop();

    // The member has fetched both forged heads. The second object is true again.
    let forgeries = Vec::from_iter(whole.iter().map(|file| forged(file)));
    local.iter().zip(heads_of(&forgeries)).for_each(|((path, _), head)| fs::write(path, head).unwrap());
    fs::write(&archived[0].0, &forgeries[0]).unwrap();
    let cold = site.start(&[&COLD]);
    assert!(count_by(&cold, "verb").contains_key("visited"), "no checksum shows the forgery");
    cold.stop();

    let cold = site.start(&[&COLD, &SCRUBBED]);
    wait_until("all are replaced", || {
        bytes_in(&site.local) == heads_of(&whole) && bytes_in(&site.archived) == whole
    });
    assert!(count_by(&cold, "verb") == true_verbs() && mismatches(&cold) >= 2);

    fs::remove_file(&archived[0].0).unwrap();
    wait_until("a lost object is built again", || bytes_in(&site.archived) == whole);
}

/// How many events of `audit` have the `n` 40, in the ledgers of earlier releases.
fn forties(node: &Node) -> serde_json::Value {
    let query = "sum by (n) (count_over_time({stream=`audit`} | json | n=`40` [10000d]))";
    let params = [("query", query), ("time", "2045-01-01T00:00:00Z")];
    data(node.get(&path("query", &params)))["result"][0]["value"][1].take()
}

#[test]
fn cold_filters_of_versions_1_and_2_still_skip_and_what_they_lack_is_scanned() {
    for (release, name) in [("30fef74", "events"), ("5490d89", "retention")] {
        let home = tempfile::tempdir().unwrap();
        let dir = unpack_of(release, name, home.path());
        let (local, archive) = (dir.join("node1/search"), dir.join("archive"));
        let heads = bytes_in(&local)[..3].to_vec();
        let spec = Spec::new(&dir, 1).with(&[("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]);
        // For a time field, a node that archives would build the filters again.
        let reader = spec.clone().with(&[("STORAGE_TIERING_ENABLE_AUTO_ARCHIVAL", "false")]).start_ready();
        for stream in ["audit", "pushed"] {
            reader.call("DELETE", &format!("/api/v1/streams/{stream}"), &[], b"");
        }
        reader.stop();
        fs::remove_file(&files(&local)[0].0).unwrap();
        let node = spec.with(&COLD).start_ready();
        wait_until("the missing head is fetched", || bytes_in(&local).starts_with(&heads));
        wait_until("the level is raised", || metric(&node, "feature_level_ledger") >= 10);
        set(&node, "audit", &json!({ "columns": ["n"] }));
        let absent = format!("{{stream=`audit`}} |= `{}`", id(0));
        let found = data(node.get(&path("query_range", &[("query", &absent), ("start", "1")])));
        assert!(found["result"] == json!([]) && lookups(&node, "archive") >= 3, "{release}");
        assert_eq!(forties(&node), "3", "{release}");
    }
}

#[test]
fn cold_filters_of_version_2_learn_the_times_of_their_streams() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of("5490d89", "retention", home.path());
    let (local, archive) = (dir.join("node1/search"), dir.join("archive"));
    let versions = || Vec::from_iter(bytes_in(&local)[..3].iter().map(|file| head_of(file).version()));
    assert_eq!(versions(), [2; 3]);
    let spec = Spec::new(&dir, 1).with(&[("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]);
    let node = spec.with(&COLD).start_ready();
    wait_until("the heads are new", || versions() == [VERSION; 3]);
    assert_eq!(forties(&node), "3");
}

#[test]
fn a_file_of_version_2_is_built_anew_only_if_it_lacks_something() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of("5490d89", "retention", home.path());
    let restore = ["restore", "--from", "backup", "--data-dir", "restored"];
    programs::exits_with(&programs::scribe().current_dir(&dir).args(restore).output().unwrap(), 0);
    let mut node = Spec { dir: dir.join("restored"), ..Spec::new(&dir, 1) }.start_ready();
    for stream in ["audit", "pushed"] {
        node.call("DELETE", &format!("/api/v1/streams/{stream}"), &[], b"").is(200);
    }
    let (local, old) = (dir.join("restored/search"), bytes_in(&dir.join("archive/search")));
    wait_until("the segments have filters", || metric(&node, "search_unfiltered_segments") == 0);
    node.stop();
    files(&local).iter().zip(&old).for_each(|((path, _), file)| fs::write(path, file).unwrap());

    node.restart();
    wait_until("the files are examined", || metric(&node, "search_unfiltered_segments") == 0);
    // Any build of theirs would end before this one begins.
    let before = files(&local).len();
    node.call("POST", "/api/v1/events/other", &[], b"a line").is(200);
    node.post("/api/v1/seal", &json!({})).is(200);
    wait_until("a new file is stored", || files(&local).len() > before);
    assert!(bytes_in(&local).starts_with(&old));

    set(&node, "audit", &json!({ "columns": ["n"] }));
    wait_until("they have columns", || {
        bytes_in(&local)[..old.len()].iter().all(|file| head_of(file).has_columns())
    });
    assert_eq!(forties(&node), "3");
}
