use std::{fs, ops::Range};

use base::env::real::real_env;
use proof::key_map::model::Model;
use types::Seq;

use super::*;

/// A check, and the key hashes that it has taken.
struct Fed {
    dir: tempfile::TempDir,
    check: HeadCheck,
    keys: Vec<Hash>,
}

impl Fed {
    fn new(records: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut check = HeadCheck::begin(&real_env(), dir.path(), &[]).unwrap();
        check.set_tree(&Checkpoint::new("log", 1 << 30, Hash::of(b"root")).unwrap());
        let mut fed = Self { dir, check, keys: Vec::new() };
        fed.pass(0..records);
        fed
    }

    fn pass(&mut self, positions: Range<u64>) {
        for seq in positions {
            let bytes = seq.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
            self.keys.push(Hash(std::array::from_fn(|at| bytes[at % 8])));
            self.check.pass(&self.keys[seq as usize]).unwrap();
        }
    }

    fn true_head(&mut self, size: u64) -> Result<(), Fault> {
        let value = Model::of(&self.keys[..size as usize]).head().value();
        let leaf = Leaf::of(Op::Put, Seq(self.check.position()), 0, HEAD_KEY, &value);
        self.keys.push(leaf.key_commit);
        self.check.push(&leaf, Some(size))
    }

    fn resume(&mut self) -> Result<()> {
        self.check = HeadCheck::resume(&real_env(), self.dir.path(), &[])?;
        Ok(())
    }
}

#[test]
fn heads_may_come_long_after_their_records_and_across_restarts() {
    // More than the backlog keeps in memory.
    let mut fed = Fed::new(1_600_000);
    fed.true_head(256).unwrap();
    fed.true_head(900_096).unwrap();
    fed.check.save().unwrap();
    assert!(!fed.dir.path().join(BACKLOG_DIR).join("0").exists(), "what the map has in files is dropped");
    fed.resume().unwrap();
    assert_eq!(fed.check.position(), 1_600_002);
    fed.pass(1_600_002..1_600_300);
    fed.true_head(1_600_256).unwrap();
    let Tally { checked, newest, .. } = fed.check.tally();
    assert_eq!((*checked, *newest), (3, Some(HeadAt::new(1_600_300, 1_600_256))));
}

#[test]
fn a_damaged_file_is_no_false_head() {
    let mut fed = Fed::new(40_000);
    fed.check.save().unwrap();
    let path = fed.dir.path().join(BACKLOG_DIR).join("0");
    let mut bytes = fs::read(&path).unwrap();
    bytes[77] ^= 1;
    fs::write(&path, bytes).unwrap();
    fed.resume().unwrap();
    assert!(matches!(fed.true_head(512), Err(Fault::Local(error)) if error.code() == Code::Corrupt));
    fs::write(fed.dir.path().join(PROGRESS_FILE), b"{}").unwrap();
    assert_eq!(fed.resume().unwrap_err().code(), Code::Corrupt);
}

#[test]
fn each_rule_of_a_head_is_named() {
    let before = HeadAt::new(600, 512);
    assert_eq!(valid_size(Op::Put, 768, Some(768), Some(&before)), Ok(768));
    for (op, size, says) in [
        (Op::Delete, Some(768), "a delete"),
        (Op::Put, None, "cannot be decoded"),
        (Op::Put, Some(0), "multiple of 256"),
        (Op::Put, Some(700), "multiple of 256"),
        (Op::Put, Some(1_024), "exceeds its position"),
        (Op::Put, Some(512), "the previous head"),
    ] {
        let why = valid_size(op, 800, size, Some(&before)).unwrap_err();
        assert!(why.contains(says), "{why}");
    }
}
