//! `verify DIR` and `verify --archive` on ledgers whose stream digests are true, false, or of events that are not there.

use std::fs;

use scribe_ledger::{
    env::real::RealIo,
    proof::{
        Hash,
        leaf::Leaf,
        stream::{Digest, Pages, StreamLink, link_hash, root_of},
    },
    segment::{BlockCache, Idempotency, Segment, StubObject, stub_name},
    types::{ASKED_KEY, Op, ROUND_KEY, SegmentId, Seq},
};
use serde_json::{Value as Json, json};
use support::{programs::exits_with, wait::wait_until};

use super::{
    built::{Built, Row, SEGMENT_RECORDS, SEGMENTS, scribe, sender_at, time_at},
    export::Site,
};

/// Positions, and the streams of those that are asked.
const MARKS: [(u64, Option<&str>); 7] = [
    (300, None),
    (500, Some("a")),
    (699, None),
    (1_500, Some("b")),
    (1_600, None),
    (2_200, None),
    (2_400, Some("none")),
];

/// Position, stream and size. Some come segments after their marks, and one comes twice.
const DIGESTS: [(u64, &str, u64); 14] = [
    (310, "a", 300),
    (311, "b", 300),
    (501, "a", 500),
    (700, "a", 699),
    (701, "b", 699),
    (1_510, "b", 1_500),
    (1_610, "a", 1_600),
    (1_611, "b", 1_600),
    (1_612, "early", 1_600),
    (2_210, "a", 2_200),
    (2_211, "b", 2_200),
    (2_212, "early", 2_200),
    (2_401, "none", 2_400),
    (2_500, "a", 500),
];

fn link_of(rows: &[Row], stream: &str) -> Option<StreamLink> {
    let mut link = None::<StreamLink>;
    for (segment, first) in rows.chunks(SEGMENT_RECORDS as usize).zip((0..).step_by(SEGMENT_RECORDS as usize))
    {
        let (mut pages, mut count, mut last) = (Pages::default(), link.map_or(0, |link| link.count), None);
        for ((op, key, value), seq) in segment.iter().zip(first..) {
            if *key == format!("{stream}/{seq:016x}").as_bytes() {
                pages.push(sender_at(seq), &Leaf::of(*op, Seq(seq), time_at(seq), key, value).hash());
                (count, last) = (count + 1, Some(seq));
            }
        }
        let (root, previous) = (root_of(&pages.finish()), link_hash(link.as_ref()));
        link = last.map(|last| StreamLink::new(count, last, time_at(last), root, previous)).or(link);
    }
    link
}

/// A ledger in which `change` has had each digest, with its position.
fn ledger(change: impl Fn(u64, &mut Digest)) -> Built {
    let mut rows: Vec<Row> = Vec::new();
    for seq in 0..SEGMENTS * SEGMENT_RECORDS {
        let stream = if seq < 5 { "early" } else { ["a", "a", "b"][seq as usize % 3] };
        let (key, value) =
            match (MARKS.iter().find(|mark| mark.0 == seq), DIGESTS.iter().find(|at| at.0 == seq)) {
                (Some((_, Some(stream))), _) => (ASKED_KEY.to_vec(), (*stream).to_owned()),
                (Some(_), _) => (ROUND_KEY.to_vec(), String::new()),
                (_, Some((_, stream, size))) => {
                    let mut digest = Digest::default();
                    (digest.stream, digest.size, digest.time_ms) =
                        ((*stream).to_owned(), *size, time_at(*size));
                    (digest.start_ms, digest.link) = (time_at(0), link_of(&rows[..*size as usize], stream));
                    change(seq, &mut digest);
                    (digest.key(), digest.encode())
                }
                _ => (
                    format!("{stream}/{seq:016x}").into_bytes(),
                    "x".repeat(if seq == 50 { 20_000 } else { 9 }),
                ),
            };
        rows.push((Op::Put, key, value.into_bytes()));
    }
    Built::of(&rows)
}

fn with_false(at: u64, lie: fn(&mut Digest)) -> Built {
    ledger(|seq, digest| {
        if seq == at {
            lie(digest);
        }
    })
}

fn other_root(digest: &mut Digest) {
    digest.link.as_mut().unwrap().root = Hash::default();
}

#[track_caller]
fn verify(built: &Built, format: &str, code: i32) -> String {
    exits_with(&scribe(&["verify", built.path().to_str().unwrap(), "--format", format]), code)
}

fn tally(built: &Built, code: i32) -> Json {
    serde_json::from_str::<Json>(verify(built, "json", code).lines().next().unwrap()).unwrap()["digests"]
        .take()
}

fn make_cold(built: Built, id: u64) -> Built {
    let segment = Segment::open(&RealIo::new(), &built.segment(id), BlockCache::scratch()).unwrap();
    let (object, mut stub) =
        (StubObject { epoch: 1, bytes: segment.stored_bytes(), hash: [0; 32] }, Vec::new());
    segment.write_stub(&segment, &object, Idempotency::Keep, &mut stub).unwrap();
    fs::write(built.path().join(stub_name(SegmentId(id))), stub).unwrap();
    fs::remove_file(built.segment(id)).unwrap();
    built
}

#[test]
fn a_false_digest_among_true_ones_is_named() {
    assert_eq!(
        tally(&ledger(|_, _| ()), 0),
        json!({"checked": 14, "unchecked": 0, "unchecked_between": null})
    );
    type Lie = fn(&mut Digest);
    let lies: [(u64, &str, Lie, &str); 11] = [
        (310, "a", other_root, "its chain hash"),
        (2_500, "a", other_root, "its chain hash"),
        (2_212, "early", |digest| digest.link = None, "its chain hash"),
        (1_611, "b", |digest| digest.link.as_mut().unwrap().count -= 1, "its chain hash"),
        (701, "b", |digest| digest.time_ms -= 1, "its time"),
        (701, "b", |digest| digest.size -= 1, "no earlier request for this digest"),
        (501, "b", |digest| digest.stream = "b".into(), "no earlier request for this digest"),
        (310, "a", |digest| digest.size = 699, "no earlier request for this digest"),
        (
            1_610,
            "a",
            |digest| digest.restored_ms = Some(1),
            "the time it reports for the ledger's last restore",
        ),
        (2_210, "a", |digest| (digest.start, digest.start_ms) = (700, time_at(699) + 1), "its chain hash"),
        (
            2_210,
            "a",
            |digest| (digest.start, digest.start_ms) = (701, time_at(700) + 1),
            "the hash chain does not start",
        ),
    ];
    for (at, stream, lie, why) in lies {
        let said = verify(&with_false(at, lie), "json", 1);
        assert!(
            said.contains(&format!("digest of stream {stream} at position {at} is invalid: {why}")),
            "{said}"
        );
    }
}

#[test]
fn behind_a_cold_segment_the_check_goes_on_from_a_digest() {
    // The first digests of "a" and "b" behind the stub are trusted. The stub says that it has no event of "early".
    let built = make_cold(ledger(|_, _| ()), 1);
    assert_eq!(tally(&built, 3), json!({"checked": 10, "unchecked": 2, "unchecked_between": [1_510, 1_610]}));
    // Digests whose marks are in the stub cannot be checked either.
    let built = make_cold(ledger(|_, _| ()), 0);
    assert_eq!(tally(&built, 3), json!({"checked": 5, "unchecked": 6, "unchecked_between": [700, 2_500]}));
    let said = exits_with(&scribe(&["verify", built.path().to_str().unwrap()]), 3);
    assert!(said.starts_with("not verified"), "a copy with stubs lacks records: {said}");
    assert!(said.contains("\n  6 digests at positions 700 to 2500"), "{said}");
    assert!(
        verify(&make_cold(with_false(2_210, other_root), 0), "json", 1).contains("position 2210 is invalid")
    );
}

#[test]
fn the_digests_of_a_real_node_are_true_in_its_directory_and_its_archive() {
    let site = Site::with(&[("LEDGER_DIGEST_SECS", "0")]);
    for _ in 0..2 {
        site.append("audit", "line\n".repeat(300).as_bytes());
        wait_until("the limit admits a digest", || {
            site.node.call("POST", "/api/v1/proofs/streams/audit", &[], b"").status == 200
        });
        site.append("audit", b"behind the mark\n");
        site.node.post("/api/v1/seal", &json!({})).is(200);
    }
    for command in ["verify node1", "verify --archive node1/archive"] {
        wait_until("both digests are sealed and archived", || {
            let output = site.command(command).output().unwrap();
            assert_ne!(output.status.code(), Some(1), "{output:?}");
            String::from_utf8_lossy(&output.stdout).contains("stream digests: 2 checked")
        });
    }
}
