//! Somebody without a signing key edits one field of a copy. Under pinned keys, each edit is refused, is named under "Not proven",
//! or changes no answer of the restored ledger.

mod editor;
mod fields;
mod table;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use scribe_ledger::{
    archive::{Entry, Epoch, layout},
    env::real::real_env,
    segment::{Idempotency, StubObject, StubTail, contents::Kind, file_name, stub_name},
    types::SegmentId,
};
use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    programs::{exits_with, scribe},
    wait::wait_until,
};

use self::{
    editor::{Parts, open, rewrite},
    fields::{Class, Field},
};
use super::site::{Site, erase, says, send, wait_until_gone};

/// A stopped node with its archive and a backup. Between them, its segments have every kind of block.
struct Ledger {
    site: Site,
    key: String,
    /// The first of some events that a digest covers, and of the last 7, which none does.
    covered: u64,
    uncovered: u64,
    /// The answers after an honest restore.
    honest: Vec<String>,
    violations: Vec<String>,
}

/// A node that writes no records of its own.
fn quiet(site: &Site, dir: &str) -> Spec {
    site.spec(dir).with(&[("LEDGER_DIGEST_SECS", "0"), ("LEDGER_RETENTION", "false")])
}

fn seal(node: &Node) {
    node.post("/api/v1/seal", &json!({})).is(200);
}

impl Ledger {
    fn new() -> Self {
        let site = Site::new();
        let node = site.spec("node").start_ready();
        let (erased, expired) = (send(&node, "audit", 5), send(&node, "logs", 300));
        seal(&node);
        site.ask(&node, "retention set logs 1s --reason test");
        wait_until_gone(&node, expired);
        erase(&node, erased + 1);
        seal(&node);
        let covered = send(&node, "audit", 300);
        node.call("POST", "/api/v1/proofs/streams/audit", &[], b"").is(200);
        seal(&node);
        node.stop();

        let node = quiet(&site, "node").start_ready();
        node.post("/v3/lease/grant", &json!({"ID": 7, "TTL": 3600})).is(200);
        // The key is "leased-key".
        node.post("/v3/kv/put", &json!({"key": "bGVhc2VkLWtleQ==", "value": "MQ==", "lease": 7})).is(200);
        node.call("PUT", "/large", &[("Idempotency-Key", "once")], &[b'x'; 20_000]).is(201);
        let uncovered = send(&node, "audit", 7);
        let key = site.back_up(&node, "backup");
        wait_until("all is archived", || {
            node.status().is_some_and(|status| status["records"]["archived"] == status["records"]["sealed"])
        });
        node.stop();
        let mut ledger = Self { site, key, covered, uncovered, honest: Vec::new(), violations: Vec::new() };
        ledger.honest = ledger.answers(&ledger.restore("backup").unwrap());
        ledger
    }

    fn path(&self, name: &str) -> PathBuf {
        self.site.home().join(name)
    }

    /// The segments of the backup, the newest first.
    fn segments(&self) -> Vec<SegmentId> {
        (0..100).rev().map(SegmentId).filter(|id| self.path("backup").join(file_name(*id)).exists()).collect()
    }

    fn segment_of(&self, seq: u64) -> SegmentId {
        self.segments()
            .into_iter()
            .find(|id| open(&self.path("backup").join(file_name(*id))).summary().head.first_seq.0 <= seq)
            .unwrap()
    }

    /// Makes the directory `edited` anew.
    fn copy(&self, from: &str) -> PathBuf {
        let _ = fs::remove_dir_all(self.path("edited"));
        exits_with(
            &Command::new("cp").arg("-r").args([self.path(from), self.path("edited")]).output().unwrap(),
            0,
        );
        self.path("edited")
    }

    /// The output of a command under the pinned key, unless it refuses.
    fn pinned(&self, arguments: &str) -> Result<String, i32> {
        let output = scribe()
            .current_dir(self.site.home())
            .args(arguments.split(' '))
            .args(["--key", &self.key])
            .output()
            .unwrap();
        match output.status.code() {
            Some(0) => Ok(String::from_utf8(output.stdout).unwrap()),
            Some(code @ 1..=3) => Err(code),
            _ => panic!("{arguments}: {output:?}"),
        }
    }

    fn restore(&self, from: &str) -> Result<Value, i32> {
        let _ = fs::remove_dir_all(self.path("restored"));
        self.pinned(&format!("restore --format json --from {from} --data-dir restored"))
            .map(|said| said.parse().unwrap())
    }

    fn answers(&self, restored: &Value) -> Vec<String> {
        let (node, link) = (quiet(&self.site, "restored").start_ready(), &restored["link_seq"]);
        let text = |path: &str| String::from_utf8_lossy(&node.get(path).body).into_owned();
        let keys = node.get("/api/v1/keys").json();
        let written = node.get(&format!("/api/v1/records/{}", node.put("new", "value"))).json();
        let answers = vec![
            self.site.ask(&node, &format!("export --records --since {} --until {link}", self.covered)),
            self.site.ask(&node, "export --stream audit"),
            self.site.ask(&node, "search --count event"),
            text("/key") + &text("/large") + &text("/leased-key"),
            node.get(&format!("/api/v1/records/{link}")).json()["value"].to_string(),
            json!([keys["keys"], keys["retired"]])
                .to_string()
                .replace(restored["key"].as_str().unwrap(), "the new key"),
            format!(
                "minutes ahead: {}",
                written["timestamp_ms"].as_u64().unwrap().saturating_sub(real_env().clock.now_ms()) / 60_000
            ),
        ];
        node.stop();
        answers
    }

    /// Restores `edited`, and notes a violation of the property.
    fn judge(&mut self, name: &str, class: Class) {
        let Ok(restored) = self.restore("edited") else { return };
        let unproven = restored["unchecked"].to_string();
        let violation = match class {
            Class::Named(words) => {
                (!unproven.contains(words)).then(|| format!("{name} is not named in {unproven}"))
            }
            _ => {
                let changed = self
                    .answers(&restored)
                    .into_iter()
                    .zip(&self.honest)
                    .find(|(now, honest)| now != *honest);
                changed.map(|(now, _)| format!("{name} changes an answer: {now:.300}"))
            }
        };
        self.violations.extend(violation);
    }

    /// Edits each field in the newest segment that has it, among the editions or among the others. Gives the fields that none has.
    fn edit_segments(&mut self, fields: Vec<Field<Parts>>, in_editions: bool) -> Vec<String> {
        let mut all = Vec::from_iter(
            self.segments().into_iter().map(|id| (id, Parts::read(&self.path("backup").join(file_name(id))))),
        );
        all.retain(|(_, parts)| parts.original_digest.is_empty() != in_editions);
        let edited = self.copy("backup");
        all.iter().for_each(|(id, parts)| fs::write(edited.join(file_name(*id)), parts.encode()).unwrap());
        assert_eq!(
            self.answers(&self.restore("edited").unwrap()),
            self.honest,
            "the editor itself breaks nothing"
        );
        let mut missing = Vec::new();
        for Field { name, class, edit } in fields {
            let changed = all.iter().find_map(|(id, parts)| {
                let mut edited = parts.clone();
                edit(&mut edited);
                Some((*id, edited.encode())).filter(|(_, file)| *file != parts.encode())
            });
            let Some((id, file)) = changed else {
                missing.push(name);
                continue;
            };
            fs::write(self.copy("backup").join(file_name(id)), file).unwrap();
            self.judge(&name, class);
        }
        missing
    }

    #[track_caller]
    fn assert_holds(&self) {
        assert!(self.violations.is_empty(), "{:#?}", self.violations);
    }
}

/// Replaces a segment's file by its stub.
fn make_stub(path: &Path) -> PathBuf {
    let (segment, mut stub) = (open(path), Vec::new());
    let object = StubObject { epoch: 1, bytes: segment.stored_bytes(), hash: [1; 32] };
    segment.write_stub(&segment, &object, Idempotency::Keep, &mut stub).unwrap();
    fs::remove_file(path).unwrap();
    let path = path.with_file_name(stub_name(segment.summary().id()));
    fs::write(&path, stub).unwrap();
    path
}

#[test]
fn headers_footers_and_editions() {
    let mut ledger = Ledger::new();
    for (fields, in_editions) in
        [(fields::of_layout(), false), (fields::of_footer(), false), (fields::of_editions(), true)]
    {
        assert_eq!(ledger.edit_segments(fields, in_editions), [""; 0]);
    }
    ledger.assert_holds();

    let path = ledger.copy("backup").join(file_name(ledger.segments()[0]));
    let mut parts = Parts::read(&path);
    parts.boundary(|state| state.last_time_ms += 86_400_000);
    fs::write(path, parts.encode()).unwrap();
    assert_eq!(ledger.restore("edited"), Err(3));
    says(&ledger.site.run("restore --from edited --data-dir restored", 0), "warning: the ledger's clock");
}

#[test]
fn blocks() {
    let (mut ledger, places) = (Ledger::new(), if std::env::var_os("ALL_SEEDS").is_some() { 40 } else { 3 });
    let [in_sealed, in_editions] =
        [false, true].map(|in_editions| ledger.edit_segments(fields::of_blocks(places), in_editions));
    assert_eq!(in_sealed.iter().find(|name| in_editions.contains(name)), None, "no segment has this");
    ledger.assert_holds();

    says(&ledger.restore("backup").unwrap()["unchecked"].to_string(), "the leases of 1 key");
    let path = ledger.copy("backup").join(file_name(ledger.segment_of(ledger.uncovered)));
    let mut parts = Parts::read(&path);
    parts.block(Kind::Leases, |block| {
        let at = block.windows(10).position(|key| key == b"leased-key").unwrap();
        block[at..at + 8].copy_from_slice(b"\0scribe\0");
    });
    fs::write(path, parts.encode()).unwrap();
    assert_eq!(ledger.restore("edited"), Err(1));
}

#[test]
fn records_senders_entries_and_files() {
    let mut ledger = Ledger::new();
    let last = ledger.segments()[0];
    for Field { name, class, edit } in fields::of_records() {
        let path = ledger.copy("backup").join(file_name(last));
        let end = open(&path).summary().end_seq;
        rewrite(&path, b"", |record| {
            Some(record).filter(|record| record.seq.plus(1) == end).into_iter().for_each(&edit)
        });
        ledger.judge(&name, class);
    }
    for (seq, class) in
        [(ledger.covered, Class::Signed), (ledger.uncovered, Class::Named("the senders of 7 events"))]
    {
        rewrite(&ledger.copy("backup").join(file_name(ledger.segment_of(seq))), b"forged", |_| ());
        ledger.judge(&format!("the sender of {seq}"), class);
        match (class, ledger.pinned("verify edited --accept-removals 9999")) {
            (Class::Signed, Err(1)) => {}
            (Class::Named(words), Ok(said)) if said.contains(words) => {}
            other => ledger.violations.push(format!("verify: {other:?}")),
        }
    }
    assert_eq!(ledger.answers(&ledger.restore("node/archive").unwrap()), ledger.honest);
    for Field { name, class, edit } in fields::of_entries() {
        let path = ledger.copy("node/archive").join(layout::entry(Epoch::FIRST, last).as_str());
        let mut entry = Entry::decode(&fs::read(&path).unwrap()).unwrap();
        edit(&mut entry);
        fs::write(path, entry.encode()).unwrap();
        ledger.judge(&name, class);
    }
    for Field { name, class, edit } in fields::of_backups() {
        edit(&mut ledger.copy("backup").join(file_name(last)));
        ledger.judge(&name, class);
    }
    ledger.assert_holds();
}

#[test]
fn tables() {
    let site = Site::new();
    let node = quiet(&site, "node").start_ready();
    let event = |n: u64| {
        let id = blake3::hash(&n.to_le_bytes());
        let verb = if n < 3 { n } else { u64::from(id.as_bytes()[0]) % 3 };
        format!(r#"{{"id":"{id}","verb":"{}","kind":"event"}}"#, ["get", "watch", "list"][verb as usize])
            + "\n"
    };
    node.call("POST", "/api/v1/events/audit", &[], String::from_iter((0..500).map(event)).as_bytes()).is(200);
    let key = site.back_up(&node, "backup");
    wait_until("the segment is converted", || {
        node.get("/metrics").json()["search"]["unconverted_segments"] == 0
    });
    node.stop();
    let ledger = Ledger { site, key, covered: 0, uncovered: 0, honest: Vec::new(), violations: Vec::new() };
    let name = file_name(SegmentId(0));
    assert!(!open(&ledger.path("backup").join(&name)).has_tables());
    for Field { name: field, class, edit } in fields::of_tables() {
        let path = ledger.copy("node").join("segments").join(&name);
        let mut parts = Parts::read(&path);
        edit(&mut parts.table.as_mut().unwrap().1);
        fs::write(path, parts.encode()).unwrap();
        let expected = if matches!(class, Class::Ignored) { Ok(()) } else { Err(1) };
        assert_eq!(ledger.pinned("verify edited").map(drop), expected, "{field}");
    }

    // A forged table used to go on answering after the scrub had found it.
    let path = ledger.copy("node").join("segments").join(&name);
    let mut parts = Parts::read(&path);
    parts.table.as_mut().unwrap().1.replace(b"get", b"put");
    fs::write(path, parts.encode()).unwrap();
    let alone = [("STORAGE_TIERING_ENABLE_AUTO_ARCHIVAL", "false"), ("STORAGE_SCRUB_SECS", "1")];
    let node = quiet(&ledger.site, "edited").with(&alone).start_ready();
    wait_until("the scrub finds it", || node.get("/api/v1/status").json()["integrity"]["state"] == "damaged");
    let count = node.get("/api/loki/api/v1/query?query=sum%20by(verb)(count_over_time(%7Bstream=%60audit%60%7D%7Cjson%5B1h%5D))");
    assert_eq!(count.status, 500, "{}", String::from_utf8_lossy(&count.body));
}

#[test]
fn stubs_and_the_records_before_them() {
    let site = Site::new();
    let node = quiet(&site, "node").start_ready();
    send(&node, "audit", 128);
    seal(&node);
    fs::write(site.home().join("first"), node.get("/api/v1/segments/0/checkpoint").is(200).body).unwrap();
    send(&node, "audit", 300);
    seal(&node);
    let key = site.back_up(&node, "backup");
    node.stop();
    let ledger = Ledger { site, key, covered: 0, uncovered: 0, honest: Vec::new(), violations: Vec::new() };
    let segment = |dir: &Path, id| dir.join("segments").join(file_name(SegmentId(id)));
    for Field { name, class, edit } in fields::of_stubs() {
        let path = make_stub(&segment(&ledger.copy("node"), 1));
        let mut stub = fs::read(&path).unwrap();
        let mut tail = StubTail::decode(stub.last_chunk().unwrap(), stub.len() as u64).unwrap();
        edit(&mut tail);
        *stub.last_chunk_mut().unwrap() = tail.encode();
        fs::write(path, stub).unwrap();
        if let Ok(said) = ledger.pinned("verify edited") {
            assert!(matches!(class, Class::Named(words) if said.contains(words)), "{name}: {said}");
        }
    }

    make_stub(&segment(&ledger.copy("node"), 1));
    assert!(!ledger.pinned("verify edited --checkpoint first").unwrap().contains("other records"));
    let dir = ledger.copy("node");
    let mut parts = Parts::read(&segment(&dir, 1));
    parts.contents.facts.frontier_before =
        rewrite(&segment(&dir, 0), b"", |record| record.value = "invented".into()).encode();
    fs::write(segment(&dir, 1), parts.encode()).unwrap();
    make_stub(&segment(&dir, 1));
    let said = ledger.pinned("verify edited").unwrap();
    says(said.lines().next().unwrap(), "128 other records are not proven");
    says(&said, "the contents of records 0 to 127");
    assert_eq!(ledger.pinned("verify edited --checkpoint first"), Err(1));
}

/// Without removals, nothing else makes a restore look at the digests.
#[test]
fn a_sender_that_a_digest_contradicts_stops_every_pinned_restore() {
    let site = Site::new();
    let node = quiet(&site, "node").start_ready();
    send(&node, "audit", 5);
    node.call("POST", "/api/v1/proofs/streams/audit", &[], b"").is(200);
    let key = site.back_up(&node, "backup");
    node.stop();
    rewrite(&site.home().join("backup").join(file_name(SegmentId(0))), b"forged", |_| ());
    let restore = "restore --from backup --data-dir restored";
    for flag in ["", " --signed-only", " --skip-damaged"] {
        says(&site.run(&format!("{restore} --key {key}{flag}"), 1), "the digest of stream audit");
    }
    site.run(restore, 0);
}
