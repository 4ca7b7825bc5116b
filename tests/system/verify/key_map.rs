//! `monitor --key-map` and `verify --key-map` on ledgers whose heads are true, false or left out of the list.

use std::{fs, path::PathBuf};

use scribe_ledger::{
    proof::{
        Hash,
        hash::leaf_hash,
        key_map::{HEAD_KEY, Head, HeadAt},
        leaf::Leaf,
        memory::MemoryTree,
        tree::root,
    },
    types::{Op, Seq},
};
use serde_json::Value as Json;
use support::programs::exits_with;

use super::{
    built::{Built, Row, SEGMENT_RECORDS, SEGMENTS, scribe},
    tile_log::{Ledger, TileLog, signer},
};

/// Positions and sizes. The third head comes long after its records.
const HEADS: [(u64, u64); 4] = [(260, 256), (600, 512), (2_000, 768), (2_600, 2_560)];

const ALL: u64 = SEGMENTS * SEGMENT_RECORDS;

/// The head of these records, which are few enough for one run.
fn head_of(rows: &[Row]) -> Head {
    let row = |((_, key, _), seq): (&Row, u64)| [&Hash::of(key).0[..10], &seq.to_be_bytes()[2..]].concat();
    let mut sorted: Vec<Vec<u8>> = rows.iter().zip(0..).map(row).collect();
    sorted.sort();
    let pages: MemoryTree = sorted.concat().chunks(512).map(leaf_hash).collect();
    Head::of_roots(rows.len() as u64, [root(&pages, pages.size()).unwrap()])
}

/// A ledger whose head at `false_at` hides record 7.
fn rows(false_at: Option<u64>) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for seq in 0..ALL {
        let (key, value) = match HEADS.iter().find(|(at, _)| *at == seq) {
            None => (format!("key-{}", seq % 900).into_bytes(), b"value".to_vec()),
            Some((_, size)) => {
                let mut mapped = rows[..*size as usize].to_vec();
                if false_at == Some(seq) {
                    mapped[7].1 = b"another key".to_vec();
                }
                (HEAD_KEY.to_vec(), head_of(&mapped).value())
            }
        };
        rows.push((Op::Put, key, value));
    }
    rows
}

struct Watched {
    log: TileLog,
    home: tempfile::TempDir,
}

impl Watched {
    fn new() -> Self {
        Self { log: TileLog::start(0), home: tempfile::tempdir().unwrap() }
    }

    fn show(&self, rows: &[Row], listed: &[(u64, u64)]) {
        let leaf = |((op, key, value), seq): (&Row, u64)| Leaf::of(*op, Seq(seq), 1, key, value);
        let heads = listed.iter().map(|(seq, size)| HeadAt::new(*seq, *size)).collect();
        self.log.show_ledger(Ledger { leaves: rows.iter().zip(0..).map(leaf).collect(), heads });
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    #[track_caller]
    fn monitor(&self, flags: &str, code: i32) -> String {
        let (url, state, key) =
            (self.log.url(), self.path("state.json"), signer().verifier_key().to_string());
        let mut arguments = vec!["monitor", &url, "--key", &key, "--state", state.to_str().unwrap()];
        arguments.extend(flags.split_whitespace());
        exits_with(&scribe(&arguments), code)
    }

    #[track_caller]
    fn heads_checked(&self, flags: &str) -> Json {
        let said = self.monitor(&format!("--key-map --format json {flags}"), 0);
        serde_json::from_str::<Json>(said.lines().next().unwrap()).unwrap()["key_map"]["heads_checked"].take()
    }
}

#[test]
fn a_monitor_resumes_and_fetches_no_entry_twice() {
    let (watched, rows) = (Watched::new(), rows(None));
    watched.show(&rows[..256], &[]);
    assert!(watched.monitor("--key-map", 0).contains("no heads"));
    for (size, heads) in [(1_024, 2), (1_024, 2), (2_048, 3), (rows.len(), 4)] {
        watched.show(&rows[..size], &HEADS);
        assert_eq!(watched.heads_checked(""), heads);
    }
    assert_eq!(watched.log.bundles_served(), ALL.div_ceil(256));
    assert!(watched.monitor("--key-map", 0).contains("4 heads checked"));
}

#[test]
fn one_false_head_among_true_ones_is_named_until_it_is_accepted() {
    let (watched, rows) = (Watched::new(), rows(Some(2_000)));
    watched.show(&rows[..1_000], &HEADS);
    assert_eq!(watched.heads_checked(""), 2);
    watched.show(&rows, &HEADS);
    for flags in ["--key-map", "--key-map --accept-head 600"] {
        let said = watched.monitor(flags, 1);
        assert!(said.contains("head at position 2000 is invalid"), "{said}");
        let evidence = fs::read(said.trim().rsplit("kept in ").next().unwrap()).unwrap();
        assert_eq!(serde_json::from_slice::<Json>(&evidence).unwrap()["answers"]["seq"], 2_000);
    }
    let said = watched.monitor("--key-map --accept-head 2000", 0);
    assert!(said.contains("3 heads checked") && said.contains("position 2000, accepted"), "{said}");
}

#[test]
fn runs_without_the_flag_let_no_head_go_unchecked() {
    let rows = rows(Some(600));
    for first in ["--key-map", "--from-now", ""] {
        let watched = Watched::new();
        watched.show(&rows[..300], &HEADS);
        watched.monitor(first, 0);
        watched.show(&rows, &HEADS);
        watched.monitor("", 0);
        assert!(watched.monitor("--key-map", 1).contains("head at position 600 is invalid"));
    }
}

#[test]
fn a_head_that_the_list_omits_or_misstates_is_found() {
    let (watched, mut rows) = (Watched::new(), rows(None));
    for omitted in [1, 3] {
        let mut listed = HEADS.to_vec();
        let (seq, _) = listed.remove(omitted);
        watched.show(&rows, &listed);
        let said = watched.monitor("--key-map --timeout 1", 1);
        assert!(
            said.contains(&format!("head at position {seq} is missing from the server's list")),
            "{said}"
        );
    }
    watched.show(&rows, &[HEADS[0], (600, 256)]);
    assert!(watched.monitor("--key-map", 1).contains("head at position 600 is invalid"));
    rows.push((Op::Delete, HEAD_KEY.to_vec(), Vec::new()));
    watched.show(&rows, &HEADS);
    assert!(watched.monitor("--key-map", 1).contains("position 2800 is invalid: the record is a delete"));
}

#[test]
fn a_map_that_is_lost_damaged_or_of_another_log_is_rebuilt() {
    let (watched, mut rows) = (Watched::new(), rows(None));
    let dir = watched.path("state.json.keymap");
    watched.show(&rows[..1_000], &HEADS);
    assert_eq!(watched.heads_checked(""), 2);
    support::damage::flip(&dir.join("backlog/0"), 100, 0);
    watched.show(&rows, &HEADS);
    assert_eq!(watched.heads_checked(""), 4);
    fs::remove_dir_all(&dir).unwrap();
    assert_eq!(watched.heads_checked(""), 4);
    // Another log of the same size, whose heads are all false now.
    rows[3].1 = b"another key".to_vec();
    fs::remove_file(watched.path("state.json")).unwrap();
    watched.show(&rows, &HEADS);
    assert!(watched.monitor("--key-map", 1).contains("head at position 260 is invalid"));
}

#[test]
fn a_log_of_another_kind_has_no_key_map() {
    let watched = Watched { log: TileLog::start(3), ..Watched::new() };
    assert!(watched.monitor("--key-map", 2).contains("requires a Scribe ledger"));
}

#[test]
fn verify_judges_the_heads_of_a_directory_and_writes_nothing_into_it() {
    let verify = |built: &Built, flags: &str, code| {
        let mut arguments = vec!["verify", built.path().to_str().unwrap()];
        arguments.extend(flags.split_whitespace());
        let said = exits_with(&scribe(&arguments), code);
        assert_eq!(fs::read_dir(built.path()).unwrap().count() as u64, SEGMENTS);
        said
    };
    assert!(verify(&Built::new(), "--key-map", 0).contains("no heads"));
    assert!(verify(&Built::of(&rows(None)), "--key-map", 0).contains("4 heads checked"));
    let built = Built::of(&rows(Some(2_000)));
    assert!(!verify(&built, "", 0).contains("key map"));
    assert!(verify(&built, "--key-map", 1).contains("head at position 2000 is invalid"));
    assert!(verify(&built, "--key-map --accept-head 2000", 0).contains("3 heads checked"));
    let mut within = support::programs::scribe();
    within.env("TMPDIR", built.path()).args(["verify", "--key-map"]).arg(built.path());
    assert!(exits_with(&within.output().unwrap(), 2).contains("TMPDIR"));
}
