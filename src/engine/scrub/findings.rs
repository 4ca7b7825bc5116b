//! What a scrub has done and found, as its file keeps it. Pure: no I/O.

use std::collections::BTreeMap;

use base::data_dir::with_checksum;
use serde::{Deserialize, Serialize};
use types::TimestampMs;

/// What became of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Its records lead to the signed tree.
    Verified,
    /// Nothing is wrong, but its records were not read: it is a stub, or an object in a cold storage class.
    Elsewhere,
    /// It is what a restore has left of a damaged segment, which nothing ties to the tree.
    Salvaged,
    Damaged(String),
    /// It could not be read, for a reason that says nothing about its bytes.
    Unreadable(String),
}

/// Counts of records in one pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// All that were there when the pass began.
    pub records: u64,
    /// Those that lead to the signed tree.
    pub verified: u64,
    /// Those of stubs, or of objects in a cold storage class.
    pub elsewhere: u64,
}

impl Tally {
    const fn add(&mut self, outcome: &Outcome, records: u64) {
        match outcome {
            Outcome::Verified => self.verified += records,
            Outcome::Elsewhere => self.elsewhere += records,
            _ => {}
        }
    }
}

/// A pass under way, from the newest segment to the oldest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pass {
    pub segments: u64,
    /// The segments below this number are still to come.
    pub left: u64,
    pub tally: Tally,
}

/// A segment that is checked again until it is whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fault {
    pub is_damage: bool,
    /// Whether the last completed pass has counted it out.
    is_of_completed: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Findings {
    /// When the newest pass began.
    pub began_ms: Option<TimestampMs>,
    pub pass: Option<Pass>,
    /// The last pass that has ended, and when.
    pub completed: Option<(TimestampMs, Tally)>,
    /// By segment.
    pub faults: BTreeMap<u64, Fault>,
    /// The reason of the newest fault.
    pub error: Option<String>,
}

impl Findings {
    pub fn begin(&mut self, now_ms: TimestampMs, segments: u64, records: u64) {
        self.began_ms = Some(now_ms);
        self.pass = Some(Pass { segments, left: segments, tally: Tally { records, ..Tally::default() } });
    }

    /// Records a check of the pass's next segment, or of one that had a fault.
    pub fn note(&mut self, id: u64, records: u64, outcome: Outcome) {
        if let Some(pass) = self.pass.as_mut().filter(|pass| pass.left <= id + 1 && id < pass.segments) {
            pass.left = pass.left.min(id);
            pass.tally.add(&outcome, records);
        }
        let before = self.faults.remove(&id);
        let is_of_completed = before.is_some_and(|fault| fault.is_of_completed);
        if let Some((_, tally)) = self.completed.as_mut().filter(|_| is_of_completed) {
            tally.add(&outcome, records);
        }
        // Damage is over only once the segment has been read whole.
        let is_damage = matches!(outcome, Outcome::Damaged(_)) || before.is_some_and(|fault| fault.is_damage);
        if let Outcome::Damaged(why) | Outcome::Unreadable(why) = outcome {
            self.faults.insert(id, Fault { is_damage, is_of_completed });
            self.error = Some(why);
        }
        self.error.take_if(|_| self.faults.is_empty());
    }

    pub fn complete(&mut self, now_ms: TimestampMs) {
        self.completed = self.pass.take().map(|pass| (now_ms, pass.tally));
        self.faults.values_mut().for_each(|fault| fault.is_of_completed = true);
    }

    pub fn encode(&self) -> String {
        with_checksum(&(serde_json::to_string(self).unwrap_or_default() + "\n"))
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let line = str::from_utf8(bytes).ok()?.split_inclusive('\n').next()?;
        serde_json::from_str(line).ok().filter(|_| with_checksum(line).as_bytes() == bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_damage() -> Findings {
        let mut findings = Findings::default();
        findings.begin(1, 3, 111);
        findings.note(2, 100, Outcome::Verified);
        findings.note(1, 10, Outcome::Elsewhere);
        findings.note(0, 1, Outcome::Damaged("a bit".into()));
        findings.complete(2);
        findings
    }

    #[test]
    fn a_repaired_segment_counts_once_in_each_pass() {
        let mut findings = with_damage();
        assert_eq!(findings.completed, Some((2, Tally { records: 111, verified: 100, elsewhere: 10 })));
        findings.begin(3, 3, 111);
        findings.note(0, 1, Outcome::Verified);
        findings.note(2, 100, Outcome::Unreadable("denied".into()));
        findings.note(2, 100, Outcome::Verified);
        findings.note(1, 10, Outcome::Elsewhere);
        findings.note(0, 1, Outcome::Verified);
        let whole = Tally { records: 111, verified: 101, elsewhere: 10 };
        assert_eq!((findings.completed, findings.pass.unwrap().tally), (Some((2, whole)), whole));
        assert_eq!((findings.faults.len(), findings.error), (0, None));
    }

    #[test]
    fn damage_stays_while_the_segment_cannot_be_read() {
        let mut findings = with_damage();
        findings.note(0, 1, Outcome::Unreadable("denied".into()));
        assert!(findings.faults[&0].is_damage);
    }

    #[test]
    fn a_file_is_read_as_it_was_written_or_not_at_all() {
        let bytes = with_damage().encode().into_bytes();
        assert_eq!(Findings::decode(&bytes), Some(with_damage()));
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((Findings::decode(&flipped), Findings::decode(&bytes[..bit / 8])), (None, None));
        }
    }
}
