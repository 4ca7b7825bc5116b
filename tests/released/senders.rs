//! A tiered ledger of 0.1.1 with the events of two API keys: in a cold segment, in sealed ones and in the log.

use std::fs;

use scribe_ledger::{
    env::real::RealIo,
    segment::{BlockCache, Packing, Segment},
};
use serde_json::Value;
use support::{
    process::Spec,
    programs::{exits_with, scribe},
    unpacked::unpack_of,
};

use crate::released::stored::text;

#[test]
fn events_keep_their_senders_and_digests_go_on() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of("6f4bde6", "senders", home.path());
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap();
    let archive = dir.join("archive");
    let node = Spec::new(&dir, 1)
        .with(&[("SECURITY_AUTH_ENABLED", "true"), ("STORAGE_ARCHIVE_DIR", text(&archive))])
        .start_ready();
    let key = read("admin.key");
    let records =
        node.call("GET", "/api/v1/records?stream=audit&format=ndjson", &[("X-API-Key", key.trim())], b"");
    assert!(records.is(200).body == read("records.ndjson").as_bytes());

    let run = |arguments: &str| {
        let mut command = scribe();
        command.current_dir(&dir).args(["--server", &node.url(), "--api-key-file", "admin.key"]);
        exits_with(&command.args(arguments.split(' ')).output().unwrap(), 0)
    };
    let senders = |arguments: &str| {
        let verdict = run(&format!("verify {arguments} --keys keys.json --stream audit --format json"));
        let verdict: Value = serde_json::from_str(&verdict).unwrap();
        let counts = verdict["senders"].as_object().unwrap().iter();
        counts.map(|(name, count)| format!("{} {count}", name.split('#').next().unwrap())).collect::<Vec<_>>()
    };
    assert_eq!(senders("digests"), ["ann 900", "bob 60"]);
    run("export --stream audit --digests --evidence later --checkpoint digests/checkpoint");
    assert_eq!(senders("later --checkpoint digests/checkpoint"), ["ann 902", "bob 65"]);
}

/// A member of this release seals the same segment with other parameters of zstd, and must be able to mend the object.
#[test]
fn an_object_can_be_packed_again_under_its_name() {
    let home = tempfile::tempdir().unwrap();
    let objects = unpack_of("6f4bde6", "senders", home.path()).join("archive/epoch-0000000001/segments");
    let (mut count, io) = (0, RealIo::new());
    for path in fs::read_dir(objects).unwrap().map(|entry| entry.unwrap().path()) {
        let (segment, mut packed) = (Segment::open(&io, &path, BlockCache::scratch()).unwrap(), Vec::new());
        segment.pack_object(None, Packing::FormerFast, &mut packed).unwrap();
        assert!(packed == fs::read(&path).unwrap(), "{}", path.display());
        count += 1;
    }
    assert_eq!(count, 3);
}
