//! One visit to a server: from the checkpoint that is remembered to the one that it shows now. Pure: no I/O.
//!
//! Takes what the server answers, says what to ask next and whether to believe it. The order is that of the methods:
//! whose signature it is ([`Visit::open`]), that nothing was taken away or changed ([`Visit::check_growth`]), that
//! records are what the tree holds ([`Visit::check_sample`]), and then what to remember ([`Visit::remember`]). Roots
//! and sizes of the server's proofs are never used: only those that were signed are.

use std::{collections::BTreeSet, fmt};

use base::env::Rng;
use proof::{
    ProofError, checkpoint::Checkpoint, consistency::verify_consistency, cosignature::Quorum,
    inclusion::verify_inclusion, key::VerifierKey, note::Note, signed_by::SignedBy,
};

use super::{ConsistencyAnswer, InclusionAnswer, RecordAnswer, Remembered};

/// Why a server is not to be believed; a sentence for a person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Distrust(pub String);

impl fmt::Display for Distrust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Distrust {}

impl From<ProofError> for Distrust {
    fn from(error: ProofError) -> Self {
        Self(error.to_string())
    }
}

/// One verification of a server.
#[derive(Clone, Debug)]
pub struct Visit {
    checkpoint: Checkpoint,
    note: String,
    keys: Vec<VerifierKey>,
    signers: Vec<String>,
    earlier: Option<Checkpoint>,
}

impl Visit {
    /// Reads the checkpoint that a server shows. One of `keys` has to have signed it, and it has to go on from
    /// the one that is remembered, as far as two notes alone can tell.
    ///
    /// # Errors
    /// [`Distrust`] when no key has signed it, it is of another log, smaller, or of the same size with another
    /// root.
    pub fn open(
        note: &[u8],
        keys: Vec<VerifierKey>,
        remembered: Option<&Remembered>,
    ) -> Result<Self, Distrust> {
        let note = Note::parse(note)?;
        let (checkpoint, signers) = Checkpoint::open(&note, &keys)?;
        let before = remembered.map(|remembered| remembered.checkpoint().origin());
        if let Some(before) = before.filter(|before| *before != checkpoint.origin()) {
            let now = checkpoint.origin();
            return Err(Distrust(format!(
                "log mismatch: the server has the log {now}, but the saved checkpoint is for {before}"
            )));
        }
        Self::compare(&note, &keys, &signers, remembered)
    }

    /// Compares a checkpoint with the remembered one, whoever has signed it. The origin may differ, as after a restore.
    ///
    /// The caller has verified the signatures of `signers`, and must not store a visit that has none.
    #[doc(hidden)]
    pub fn compare(
        note: &Note,
        keys: &[VerifierKey],
        signers: &[&VerifierKey],
        remembered: Option<&Remembered>,
    ) -> Result<Self, Distrust> {
        let checkpoint: Checkpoint = note.text().parse()?;
        let signers = signers.iter().map(|key| format!("{}+{}", key.name(), key.id())).collect();
        let earlier = remembered.map(|remembered| remembered.checkpoint().clone());
        if let Some(earlier) = &earlier {
            let (before, now) = (earlier.size(), checkpoint.size());
            if now < before {
                let what = format!("the log has shrunk: it had {before} records, and now it shows {now}");
                return Err(Distrust(what));
            }
            if now == before && checkpoint.root() != earlier.root() {
                let (now, was) = (checkpoint.root(), earlier.root());
                let what = format!(
                    "the log's history has changed: its root of {before} records was {was}, and now it is {now}"
                );
                return Err(Distrust(what));
            }
        }
        Ok(Self { checkpoint, note: note.to_string(), keys: keys.to_vec(), signers, earlier })
    }

    /// Which log a note says that it is of: hearsay, and enough to look for what is remembered of it.
    ///
    /// # Errors
    /// [`Distrust`] when it is not a checkpoint.
    pub fn origin_of(note: &[u8]) -> Result<String, Distrust> {
        let checkpoint: Checkpoint = Note::parse(note)?.text().parse()?;
        Ok(checkpoint.origin().to_owned())
    }

    /// What the server shows.
    #[must_use]
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// The known keys that signed it, `name+id`.
    #[must_use]
    pub fn signers(&self) -> &[String] {
        &self.signers
    }

    /// What is remembered of the visit before.
    #[must_use]
    pub const fn earlier(&self) -> Option<&Checkpoint> {
        self.earlier.as_ref()
    }

    /// Between which sizes a consistency proof is needed; none when the notes alone have told.
    #[must_use]
    pub fn growth(&self) -> Option<(u64, u64)> {
        let (from, to) = (self.earlier.as_ref()?.size(), self.checkpoint.size());
        // Every tree goes on from the empty one.
        (from > 0 && from < to).then_some((from, to))
    }

    /// Checks that the log only grew.
    ///
    /// # Errors
    /// [`Distrust`] when the proof does not lead from the remembered root to the one that is signed now.
    pub fn check_growth(&self, answer: &ConsistencyAnswer) -> Result<(), Distrust> {
        self.earlier.as_ref().map_or(Ok(()), |earlier| check_line(earlier, &self.checkpoint, answer))
    }

    /// Reads a checkpoint that enough witnesses have cosigned, and who and when. The log's signer may be unknown, as a new
    /// leader is. So the result vouches only for this visit's records, and only after [`Visit::check_cosigned`].
    ///
    /// # Errors
    /// [`Distrust`] for a checkpoint of another log, an invalid signature of a known key, or too few witnesses.
    pub fn open_cosigned(&self, note: &Note, quorum: &Quorum) -> Result<CosignedCheckpoint, Distrust> {
        let (checkpoint, _) = SignedBy::check(note, &self.keys)?;
        if checkpoint.origin() != self.checkpoint.origin() {
            return Err(Distrust(format!(
                "the cosigned checkpoint belongs to a different log, {}",
                checkpoint.origin()
            )));
        }
        let by = quorum.check(note)?;
        let by = by.into_iter().map(|(witness, secs)| (format!("{}+{}", witness.name(), witness.id()), secs));
        Ok(CosignedCheckpoint { checkpoint, by: by.collect() })
    }

    /// Checks that a cosigned checkpoint goes on from the one that the server shows: `answer` is the proof from that one,
    /// which is not needed where both have the same size.
    ///
    /// # Errors
    /// [`Distrust`] when it does not.
    pub fn check_cosigned(
        &self,
        cosigned: &CosignedCheckpoint,
        answer: Option<&ConsistencyAnswer>,
    ) -> Result<(), Distrust> {
        match answer {
            Some(answer) => check_line(&self.checkpoint, &cosigned.checkpoint, answer),
            None if cosigned.checkpoint.size() == self.checkpoint.size()
                && cosigned.checkpoint.root() == self.checkpoint.root() =>
            {
                Ok(())
            }
            None => Err(Distrust(format!(
                "the server has signed two histories: its root of {} records is {}, but witnesses have cosigned {}",
                self.checkpoint.size(),
                self.checkpoint.root(),
                cosigned.checkpoint.root()
            ))),
        }
    }

    /// Positions to look at: the newest record, and `count` others by chance.
    #[must_use]
    pub fn samples(&self, count: u64, rng: &dyn Rng) -> Vec<u64> {
        let Some(newest) = self.checkpoint.size().checked_sub(1) else { return Vec::new() };
        if count >= newest {
            return (0..=newest).collect();
        }
        let mut others = BTreeSet::new();
        while (others.len() as u64) < count {
            others.insert(rng.next_u64() % newest);
        }
        others.into_iter().chain([newest]).collect()
    }

    /// Checks that a record is the one that the signed tree holds at its position.
    ///
    /// # Errors
    /// [`Distrust`] when the leaf is not in the tree, or says something else than the record.
    pub fn check_sample(
        &self,
        seq: u64,
        proof: &InclusionAnswer,
        record: &RecordAnswer,
    ) -> Result<(), Distrust> {
        let wrong = |what: String| Err(Distrust(format!("record {seq}: {what}")));
        let (size, root) = (self.checkpoint.size(), self.checkpoint.root());
        if (proof.leaf_index, proof.tree_size) != (seq, size) || proof.leaf.seq.0 != seq {
            return wrong(format!(
                "invalid proof: the inclusion proof is for another leaf, or not for the tree of {size} records"
            ));
        }
        if proof.leaf.hash() != proof.leaf_hash || proof.root_hash != *root {
            return wrong("the inclusion proof does not match the leaf hash or the signed root".into());
        }
        if let Err(error) = verify_inclusion(&proof.leaf.hash(), seq, size, &proof.siblings, root) {
            return wrong(error.to_string());
        }
        let same = record.seq.0 == seq
            && record.op == proof.leaf.op
            && record.timestamp_ms == proof.leaf.timestamp_ms
            && proof.leaf.commits_to(&record.key, record.value.as_deref());
        if same {
            Ok(())
        } else {
            wrong("the returned content does not match its leaf in the signed tree".into())
        }
    }

    /// What the next visit begins with.
    #[must_use]
    pub fn remember(self) -> Remembered {
        Remembered::new(self.keys, self.note, self.checkpoint)
    }
}

/// A checkpoint that enough witnesses have cosigned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CosignedCheckpoint {
    /// The checkpoint itself.
    pub checkpoint: Checkpoint,
    /// The witnesses, `name+id`, and when they have cosigned it, in seconds since 1970.
    pub by: Vec<(String, u64)>,
}

/// Checks that a proof leads from one signed checkpoint to a later one.
fn check_line(before: &Checkpoint, now: &Checkpoint, answer: &ConsistencyAnswer) -> Result<(), Distrust> {
    let (from, to) = (before.size(), now.size());
    let (from_root, to_root) = (before.root(), now.root());
    let changed = |why: &str| {
        Distrust(format!(
            "the log's history has changed: the server cannot prove that its {to} records begin with the {from} that it \
             signed earlier ({why})"
        ))
    };
    if (answer.from, answer.to) != (from, to) {
        return Err(changed(&format!(
            "the consistency proof is for the wrong sizes, {} to {} records",
            answer.from, answer.to
        )));
    }
    if (&answer.from_root, &answer.to_root) != (from_root, to_root) {
        return Err(changed("the consistency proof does not match the signed roots"));
    }
    verify_consistency(from, to, from_root, to_root, &answer.hashes).map_err(|e| changed(&e.to_string()))
}

#[cfg(test)]
mod tests {
    use base::env::real::OsRng;
    use proof::{
        Hash, consistency::consistency_proof, inclusion::inclusion_proof, key::Signer, leaf::Leaf,
        memory::MemoryTree, tree::root,
    };
    use types::{Op, Seq};

    use super::*;

    const ORIGIN: &str = "log";

    fn signer() -> Signer {
        Signer::from_seed(ORIGIN, &[1; 32]).unwrap()
    }

    fn keys() -> Vec<VerifierKey> {
        vec![signer().verifier_key().clone()]
    }

    fn leaf_at(seq: u64) -> Leaf {
        let op = if seq % 3 == 2 { Op::Delete } else { Op::Put };
        Leaf::of(op, Seq(seq), 100 + seq, format!("k{seq}").as_bytes(), b"value")
    }

    fn record(seq: u64) -> RecordAnswer {
        let leaf = leaf_at(seq);
        let value = (leaf.op == Op::Put).then(|| b"value".to_vec());
        let key = format!("k{seq}").into_bytes();
        RecordAnswer { seq: Seq(seq), op: leaf.op, timestamp_ms: leaf.timestamp_ms, key, value }
    }

    fn tree() -> MemoryTree {
        (0..50).map(|seq| leaf_at(seq).hash()).collect()
    }

    fn note(size: u64, root: Hash) -> Vec<u8> {
        Checkpoint::new(ORIGIN, size, root).unwrap().sign(&signer()).unwrap().to_string().into_bytes()
    }

    fn visit(size: u64, remembered: Option<&Remembered>) -> Result<Visit, Distrust> {
        Visit::open(&note(size, root(&tree(), size).unwrap()), keys(), remembered)
    }

    fn inclusion(seq: u64, size: u64) -> InclusionAnswer {
        let leaf = leaf_at(seq);
        InclusionAnswer {
            leaf_index: seq,
            tree_size: size,
            leaf,
            leaf_hash: leaf.hash(),
            root_hash: root(&tree(), size).unwrap(),
            siblings: inclusion_proof(&tree(), seq, size).unwrap(),
        }
    }

    fn consistency(from: u64, to: u64) -> ConsistencyAnswer {
        let root = |size| root(&tree(), size).unwrap();
        let hashes = consistency_proof(&tree(), from, to).unwrap();
        ConsistencyAnswer { from, to, from_root: root(from), to_root: root(to), hashes }
    }

    #[test]
    fn an_honest_log_is_believed_from_visit_to_visit() {
        let mut remembered = None;
        for size in [0, 0, 1, 20, 20, 50] {
            let visit = visit(size, remembered.as_ref()).unwrap();
            if let Some((from, to)) = visit.growth() {
                visit.check_growth(&consistency(from, to)).unwrap();
            }
            let samples = visit.samples(4, &OsRng);
            assert_eq!(samples.len() as u64, size.min(5));
            assert_eq!(samples.last().copied(), size.checked_sub(1));
            for seq in samples {
                visit.check_sample(seq, &inclusion(seq, size), &record(seq)).unwrap();
            }
            assert_eq!(visit.signers(), [format!("log+{}", keys()[0].id())]);
            remembered = Some(visit.remember());
        }
        assert_eq!(remembered.unwrap().checkpoint().size(), 50);
    }

    #[test]
    fn a_note_that_does_not_go_on_is_refused() {
        let before = visit(20, None).unwrap().remember();
        let says = |note: &[u8], keys: Vec<VerifierKey>| {
            Visit::open(note, keys, Some(&before)).unwrap_err().to_string()
        };
        assert!(visit(19, Some(&before)).unwrap_err().0.contains("has shrunk"));
        assert!(says(&note(20, Hash::of(b"x")), keys()).contains("history has changed"));
        let stranger = Signer::from_seed(ORIGIN, &[2; 32]).unwrap();
        assert!(
            says(&note(21, Hash::of(b"x")), vec![stranger.verifier_key().clone()]).contains("no known key")
        );
        let other = Signer::from_seed("other", &[1; 32]).unwrap();
        let theirs = Checkpoint::new("other", 30, Hash::of(b"x")).unwrap().sign(&other).unwrap().to_string();
        assert!(says(theirs.as_bytes(), vec![other.verifier_key().clone()]).contains("the log other"));
        assert!(says(b"<html>\n", keys()).contains("invalid checkpoint"));
    }

    #[test]
    fn growth_that_is_not_shown_is_refused() {
        let before = visit(20, None).unwrap().remember();
        let visit = visit(50, Some(&before)).unwrap();
        assert_eq!(visit.growth(), Some((20, 50)));
        let changes: [fn(&mut ConsistencyAnswer); 5] = [
            |answer| answer.from = 19,
            |answer| answer.to = 49,
            |answer| answer.from_root = Hash::of(b"x"),
            |answer| answer.hashes[0].0[3] ^= 1,
            |answer| answer.hashes.truncate(1),
        ];
        for change in changes {
            let mut answer = consistency(20, 50);
            change(&mut answer);
            assert!(visit.check_growth(&answer).unwrap_err().0.contains("history has changed"));
        }
    }

    #[test]
    fn a_record_that_is_not_the_leafs_is_refused() {
        let visit = visit(50, None).unwrap();
        let proofs: [fn(&mut InclusionAnswer); 6] = [
            |proof| proof.leaf_index = 8,
            |proof| proof.tree_size = 49,
            |proof| proof.leaf = leaf_at(8),
            |proof| proof.leaf_hash = Hash::of(b"x"),
            |proof| proof.root_hash = Hash::of(b"x"),
            |proof| proof.siblings[2].0[0] ^= 1,
        ];
        for change in proofs {
            let mut proof = inclusion(7, 50);
            change(&mut proof);
            assert!(visit.check_sample(7, &proof, &record(7)).is_err());
        }
        let records: [fn(&mut RecordAnswer); 6] = [
            |record| record.seq = Seq(8),
            |record| record.timestamp_ms += 1,
            |record| record.key.push(b'x'),
            |record| record.value = Some(b"other".to_vec()),
            |record| (record.op, record.value) = (Op::Delete, None),
            |record| record.op = Op::Delete,
        ];
        for change in records {
            let mut record = record(7);
            change(&mut record);
            assert!(visit.check_sample(7, &inclusion(7, 50), &record).is_err());
        }
    }
}
