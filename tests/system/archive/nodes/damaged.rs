//! The real programs with a ledger whose only copy of some records is damaged: it costs those records and nothing else.

use std::{
    fs,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    sync::Arc,
};

use scribe_ledger::{
    archive::fetched::spool,
    env::File,
    proof::stream::Digest,
    segment::{BlockCache, Segment},
    types::Seq,
};
use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    programs::{self, exits_with},
    trio::wait_same_trees,
    wait::wait_until,
};

use super::{
    asked::{ALL_LEAVES, metric, wait_cold},
    real::wait_archived,
};

/// Each segment has 300 events, then 300 keys.
const SEGMENT_RECORDS: u64 = 600;
const SEGMENTS: u64 = 5;
pub(super) const RECORDS: u64 = SEGMENTS * SEGMENT_RECORDS;

fn value(seq: u64) -> String {
    format!("{seq} {}", [0, 1].map(|n| blake3::hash(&(2 * seq + n).to_le_bytes()).to_hex()).join(" "))
}

pub(super) fn spec(home: &Path, name: &str, id: u64) -> Spec {
    let archive = home.join("archive");
    let mut spec = Spec::new(home, id).with(&ALL_LEAVES).with(&[
        ("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1"),
        ("STORAGE_TIERING_MAX_LAG_SECS", "600"),
        ("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap()),
        ("WAL_KEEP_BYTES", "0"),
    ]);
    spec.dir = home.join(name);
    spec
}

/// A node whose old segments are only in the archive, and their objects.
pub(super) fn cold_ledger(home: &Path) -> (Node, Vec<PathBuf>) {
    let node = spec(home, "first", 1).start_ready();
    for first in (0..RECORDS).step_by(SEGMENT_RECORDS as usize) {
        let events: String = (first..first + 300).map(|seq| value(seq) + "\n").collect();
        node.call("POST", "/api/v1/events/audit", &[], events.as_bytes()).is(200);
        let put = |seq| format!("{}\n", json!({"key": format!("key-{seq}"), "value": value(seq)}));
        let keys: String = (first + 300..first + SEGMENT_RECORDS).map(put).collect();
        node.call("POST", "/api/v1/batch", &[("content-type", "application/x-ndjson")], keys.as_bytes())
            .is(200);
        node.post("/api/v1/seal", &json!({})).is(200);
    }
    wait_archived(&node, RECORDS);
    wait_cold(&node);
    let rows = node.get("/api/v1/segments").is(200).json();
    let object = |row: &Value| home.join("archive").join(row["object"].as_str().unwrap());
    let objects = rows.as_array().unwrap().iter().map(object).collect();
    (node, objects)
}

pub(super) fn flip_at_percent(path: &Path, percent: usize) {
    let mut bytes = fs::read(path).unwrap();
    let at = bytes.len() * percent / 100;
    bytes[at] ^= 4;
    fs::write(path, bytes).unwrap();
}

/// Runs `scribe`, and gives all that it said.
#[track_caller]
pub(super) fn scribe(code: i32, arguments: &[&str]) -> String {
    let output = programs::scribe().args(arguments).output().unwrap();
    exits_with(&output, code);
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// The positions that a command names as lost.
#[track_caller]
fn lost_by(arguments: &[&str]) -> Vec<RangeInclusive<u64>> {
    let said = scribe(3, &[&["--format", "json"], arguments, &["--skip-damaged"]].concat());
    let told = serde_json::Deserializer::from_str(&said).into_iter::<Value>().next().unwrap().unwrap();
    let ranges = told["lost"].as_array().unwrap().iter().flat_map(|of| of["positions"].as_array().unwrap());
    ranges.map(|range| range[0].as_u64().unwrap()..=range[1].as_u64().unwrap()).collect()
}

/// Every record is right, or is among the `lost` ones and refused with them named.
#[track_caller]
pub(super) fn check_records(node: &Node, lost: &[RangeInclusive<u64>], end: u64) {
    let edges = lost.iter().flat_map(|lost| [lost.start() - 1, *lost.start(), *lost.end(), lost.end() + 1]);
    for seq in (0..end).step_by(97).chain(edges).filter(|seq| *seq < end) {
        let answer = node.get(&format!("/api/v1/kv/audit%2F{seq:016x}"));
        let answer = if seq % SEGMENT_RECORDS < 300 { answer } else { node.get(&format!("/key-{seq}")) };
        assert_eq!(answer.status == 200, !lost.iter().any(|lost| lost.contains(&seq)), "{seq} of {lost:?}");
    }
    for lost in lost {
        let answer = node.get(&format!("/api/v1/records/{}", lost.start()));
        let detail = answer.json()["detail"].to_string();
        assert!(answer.status >= 500 && detail.contains(&lost.start().to_string()), "{detail}");
    }
    // A search never passes over lost events in silence.
    let search = "/api/v1/records?query=%7Bstream%3D~%22.%2B%22%7D&limit=10000";
    for order in ["asc", "desc"] {
        let has_lost_events = lost.iter().any(|lost| lost.start() % SEGMENT_RECORDS < 300);
        assert_eq!(node.get(&format!("{search}&order={order}")).status >= 500, has_lost_events, "{lost:?}");
    }
    assert_eq!(node.get(&format!("/api/v1/records/{}", end - 1)).is(200).json()["value"], value(end - 1));
    node.get(&format!("/api/v1/proofs/inclusion/{}", end - 1)).is(200);
}

/// A consumer once got 500 for ever at lost events. It gets all the others, and is told of each gap before it passes.
#[track_caller]
fn check_consumer(node: &Node, lost: &[RangeInclusive<u64>]) {
    let is_lost = |seq: &u64| lost.iter().any(|lost| lost.contains(seq));
    let mut events = (0..RECORDS).filter(|seq| seq % SEGMENT_RECORDS < 300).peekable();
    let mut cursor = String::new();
    for _ in 0..100 {
        let answer = node.get(&format!("/api/v1/consume?stream=audit&limit=250{cursor}"));
        let page = answer.json();
        if answer.status == 200 {
            for record in page["records"].as_array().unwrap() {
                assert_eq!(record["seq"].as_u64(), events.next());
            }
        } else {
            assert_eq!(answer.is_problem(409, "history-lost")["reason"], "restored");
            let parts_at = page["parts_at"].as_u64().unwrap();
            let passed = Vec::from_iter(std::iter::from_fn(|| events.next_if(|seq| *seq < parts_at)));
            assert!(!passed.is_empty() && passed.iter().all(is_lost), "{page}");
        }
        if events.peek().is_none() {
            return;
        }
        cursor = format!("&cursor={}", page["cursor"].as_str().unwrap());
    }
    panic!("the consumer does not get to {:?}", events.peek());
}

#[test]
fn a_ledger_with_damaged_objects_is_backed_up_joined_and_restored() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let path = |name: &str| home.join(name).to_str().unwrap().to_owned();
    let (mut node, objects) = cold_ledger(home);
    flip_at_percent(&objects[1], 50);
    fs::remove_file(&objects[3]).unwrap();
    node.stop();
    node.restart();

    let (url, copy, beside) = (node.url(), path("copy"), path("beside"));
    let (dir, archive) = (path("first"), path("archive"));
    let of_dir = ["backup", "--data-dir", &dir, "--archive", &archive, "--to", &beside];
    let said = scribe(1, &of_dir);
    assert!(said.contains("--skip-damaged") && !said.contains("remove it"), "{said}");
    let lost = lost_by(&of_dir);
    let whole = 3 * SEGMENT_RECORDS..=4 * SEGMENT_RECORDS - 1;
    assert!(lost.len() == 2 && lost[0].clone().count() <= 300 && lost[1] == whole, "{lost:?}");
    assert_eq!(lost_by(&["backup", "--server", &url, "--to", &copy]), lost);
    assert_eq!(lost_by(&of_dir), lost, "a second run says so again");
    assert!(scribe(3, &["verify", &copy]).contains("segment 3 has lost the records 1800 to 2399"));
    wait_until("both are counted", || metric(&node, "scribe_archive_damaged_segments") == 2.0);

    let joined = spec(home, "joined", 2).flags(&["--peers", &node.spec.raft]).start_ready();
    wait_same_trees(&[&node, &joined]);
    check_records(&joined, &lost, RECORDS);
    joined.stop();
    node.stop();

    // What is left of a segment must not pass for the segment.
    let name = "segment-00000000000000000001.seg";
    fs::copy(Path::new(&copy).join(name), node.spec.dir.join("segments").join(name)).unwrap();
    let refused = node.spec.start();
    assert!(
        refused.wait_ended() != Some(0) && refused.said().contains("lacks records"),
        "{}",
        refused.said()
    );

    for (from, name) in [(&copy, "of-copy"), (&archive, "of-archive")] {
        let restore = ["restore", "--from", from, "--data-dir", &path(name)];
        assert!(scribe(1, &restore).contains("--skip-damaged"));
        assert!(scribe(2, &[&restore[..], &["--skip-damaged"]].concat()).contains("--revoke-access"));
        assert_eq!(lost_by(&[&restore[..], &["--revoke-access"]].concat()), lost);
    }
    let elsewhere = [("STORAGE_ARCHIVE_DIR", &*path("other-archive"))];
    for (id, first) in [(3, spec(home, "of-copy", 1).with(&elsewhere)), (4, spec(home, "of-archive", 1))] {
        let restored = first.start_ready();
        check_records(&restored, &lost, RECORDS);
        check_consumer(&restored, &lost);
        let of_stream = restored.get("/api/v1/records?stream=audit&from=1800");
        assert!(of_stream.json()["detail"].to_string().contains("1800"), "no stream is read across the gap");
        let (url, again) = (restored.url(), path(&format!("again-{id}")));
        assert!(scribe(3, &["--server", &url, "export", "--prefix", "key-18"]).contains("may lack keys"));
        assert!(scribe(3, &["--server", &url, "backup", "--to", &again]).contains("1800 to 2399"));
        restored.put("after", "the restore");
        for path in ["/key-2100", "/key-300", "/api/v1/kv/key-2100/history", "/api/v1/events"] {
            assert!(restored.get(path).header("scribe-lost-records").is_some(), "{path}");
        }
        assert_eq!(restored.get("/after").is(200).header("scribe-lost-records"), None);
        for protocol in ["http", "grpc"] {
            assert!(
                scribe(3, &["--server", &url, "--protocol", protocol, "get", "key-2100"])
                    .contains("this ledger lost")
            );
        }
        assert!(scribe(0, &["--server", &url, "streams"]).contains("this ledger lost"));
        restored.post("/api/v1/seal", &json!({})).is(200);
        wait_archived(&restored, RECORDS + 3);
        let second = spec(home, &format!("second-{id}"), id).flags(&["--peers", &restored.spec.raft]);
        let second = if id == 3 { second.with(&elsewhere) } else { second }.start_ready();
        wait_same_trees(&[&restored, &second]);
        check_records(&second, &lost, RECORDS);
        assert_eq!(metric(&restored, "scribe_archive_damaged_segments"), 0.0, "the loss has been accepted");
    }
}

#[test]
fn a_restore_ends_before_a_newest_object_that_is_gone() {
    let home = tempfile::tempdir().unwrap();
    let (node, objects) = cold_ledger(home.path());
    node.stop();
    fs::remove_file(objects.last().unwrap()).unwrap();
    let [from, to] = ["archive", "restored"].map(|name| home.path().join(name).to_str().unwrap().to_owned());
    let end = RECORDS - SEGMENT_RECORDS;
    assert_eq!(
        lost_by(&["restore", "--from", &from, "--data-dir", &to, "--revoke-access"]),
        [end..=RECORDS - 1]
    );
    check_records(&spec(home.path(), "restored", 1).start_ready(), &[], end);
}

#[test]
fn lost_entries_cost_no_record() {
    let home = tempfile::tempdir().unwrap();
    let (node, _) = cold_ledger(home.path());
    node.stop();
    let path = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let entry =
        |epoch: u32, id: u64| home.path().join(format!("archive/epoch-{epoch:010}/manifest/{id:020}.entry"));
    for epoch in [1, 2] {
        fs::remove_file(entry(epoch, 0)).unwrap();
        flip_at_percent(&entry(epoch, 1), 50);
        fs::remove_file(entry(epoch, SEGMENTS - 1)).unwrap();
        scribe(1, &["verify", "--archive", &path("archive")]);
        let name = format!("after-{epoch}");
        let restore = ["restore", "--from", &path("archive"), "--data-dir", &path(&name), "--skip-damaged"];
        // Only an entry at the manifest's end needs the flag.
        let said = scribe(0, &restore[..if epoch == 1 { 6 } else { 5 }]);
        assert!(
            said.matches("was reconstructed").count() >= 3
                && said.contains(&format!("in epoch {}", epoch + 1)),
            "{said}"
        );
        let restored = spec(home.path(), &name, 1).start_ready();
        check_records(&restored, &[], RECORDS);
        wait_archived(&restored, RECORDS + u64::from(epoch));
        restored.stop();
    }
}

#[test]
fn a_start_needs_no_archive_for_an_unreadable_file_beside_its_stub() {
    let home = tempfile::tempdir().unwrap();
    let (node, _) = cold_ledger(home.path());
    node.stop();
    fs::rename(home.path().join("archive"), home.path().join("away")).unwrap();
    let file = node.spec.dir.join("segments/segment-00000000000000000001.seg");
    fs::write(&file, [0; 4_096]).unwrap();
    node.spec.start_ready().put("after", "the power cut");
    assert!(file.with_extension("stub").exists() && file.with_extension("seg.damaged").exists());
}

#[test]
fn a_lost_digest_is_computed_again_and_only_lost_events_begin_a_chain_anew() {
    let home = tempfile::tempdir().unwrap();
    let start = |secs| spec(home.path(), "first", 1).with(&[("LEDGER_DIGEST_SECS", secs)]).start_ready();
    let send = |node: &Node, stream: &str| {
        node.call("POST", &format!("/api/v1/events/{stream}"), &[], b"an event").is(200).json()["last_seq"]
            .as_u64()
            .unwrap()
    };
    let seal = |node: &Node| node.post("/api/v1/seal", &json!({})).is(200).json()["sealed"].as_u64().unwrap();
    let digest_over = |node: &Node, stream: &str, seq: u64| {
        let look = || {
            let proof = node.look(&format!("/api/v1/proofs/streams/{stream}?from={seq}"))?;
            let value = proof["digests"].as_array()?.last()?["value"].as_str()?;
            Digest::decode(value.as_bytes()).ok().filter(|digest| digest.size > seq)
        };
        wait_until("a round covers the event", || look().is_some());
        look().unwrap()
    };
    // Segment 0 has the event of "quiet"; segment 1 its digest, the round's mark, and all of "hit".
    let node = start("0");
    send(&node, "quiet");
    seal(&node);
    let seq = send(&node, "hit");
    node.stop();
    let node = start("1");
    digest_over(&node, "hit", seq);
    let lost_end = seal(&node);
    node.put("newest", "segment");
    wait_archived(&node, seal(&node));
    wait_cold(&node);
    let object =
        home.path().join("archive").join(node.get("/api/v1/segments").json()[1]["object"].as_str().unwrap());
    node.stop();
    fs::rename(&object, home.path().join("away")).unwrap();

    let node = start("1");
    for (stream, chain_start, events) in
        [("quiet", 0, 2), ("hit", lost_end, 1), ("new", 0, 1), ("hit", lost_end, 2)]
    {
        let digest = digest_over(&node, stream, send(&node, stream));
        assert_eq!((digest.start, digest.link.unwrap().count), (chain_start, events), "{stream}");
    }
    node.get("/api/v1/proofs/streams/hit?from=0").is(409);
    wait_archived(&node, seal(&node));
    fs::rename(home.path().join("away"), &object).unwrap();
    scribe(0, &["verify", "--archive", home.path().join("archive").to_str().unwrap()]);
}

fn file_of(bytes: &[u8]) -> Arc<dyn File> {
    spool(|out| {
        out.write_all(bytes).unwrap();
        Ok(())
    })
    .unwrap()
}

#[test]
fn wherever_an_object_is_damaged_its_remains_give_the_right_records_or_name_them_as_lost() {
    let home = tempfile::tempdir().unwrap();
    let (node, objects) = cold_ledger(home.path());
    node.stop();
    let (whole, name) = (fs::read(&objects[1]).unwrap(), Path::new("object"));
    let original = Segment::from_file(file_of(&whole), name, BlockCache::scratch()).unwrap();
    let mut counts = Vec::new();
    // The small blocks are at the end.
    for at in (0..whole.len()).step_by(4_001).chain((whole.len() - 4_000..whole.len()).step_by(23)) {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        let Ok(damaged) = Segment::from_ends(file_of(&bytes), name, BlockCache::scratch()) else { continue };
        let mut salvaged = Vec::new();
        let loss = damaged.salvage(None, &mut salvaged).unwrap();
        let remains = Segment::from_file(file_of(&salvaged), name, BlockCache::scratch()).unwrap();
        remains.verify(|_| ()).unwrap();
        assert_eq!((remains.loss().unwrap(), loss.original), (Some(loss.clone()), original.summary().digest));
        for seq in (SEGMENT_RECORDS..2 * SEGMENT_RECORDS).step_by(7).map(Seq) {
            let is_lost = loss.records.iter().any(|lost| lost.contains(&seq));
            let record = original.record(seq).unwrap();
            assert_eq!(remains.record(seq).ok().as_ref(), (!is_lost).then_some(&record), "{seq}, byte {at}");
            assert!(remains.leaf_hash(seq).ok().is_none_or(|hash| Ok(hash) == original.leaf_hash(seq)));
            let newest = remains.newest(&record.record.key, Seq(u64::MAX)).unwrap();
            assert!(is_lost || newest.is_some_and(|newest| newest.seq == seq), "{seq}, byte {at}");
        }
        counts.push(loss.count());
    }
    assert!(counts.contains(&0) && counts.iter().any(|count| (1..300).contains(count)), "{counts:?}");
}
