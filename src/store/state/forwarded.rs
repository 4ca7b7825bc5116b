//! What became of the entries that members have forwarded lately, so that one which came to two leaders is written once.
//!
//! ```text
//! entry    = kind u8 = 8 | member u64 | life u64 | number u64 | settled u64 | a batch entry       little-endian
//! row      = member u64 | life u64 | settled u64 | outcomes u32 | of each: number u64, ops u32, outcome
//! ```
//!
//! A member numbers what it forwards, anew in each life of its process, and says with every entry below which number it
//! has heard of all: outcomes are kept for the others. (Ongaro's thesis, section 6.3, with members in place of
//! clients.) It does not own sending (`pipeline::replicate::forward`), nor clients' idempotency keys (`idempotency`), which it
//! would push out.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use types::{
    NodeId, Seq,
    error::{Code, Error, Result},
};

use super::{
    entry::KIND_FORWARDED,
    outcome::{Outcome, Skipped, Why, half, word},
};

/// The feature level from which on ledgers have these entries.
pub const FORWARDED_LEVEL: u32 = 3;

/// Outcomes that are kept of one life. No member numbers an entry so far beyond one that it has not heard of.
pub const OUTCOMES_MAX: u64 = 1_024;

/// Lives that are remembered, those that were heard of last, also of members that have left: what they had forwarded may
/// still be on its way to a second leader. What a process had forwarded before it ended may still come, once; only a process
/// that lives sends anything twice.
const LIVES_MAX: usize = 256;

/// An outcome with more skipped runs than this is not kept: it would weigh as much as its records.
const SKIPPED_MAX: usize = 256;

/// Bytes of a mark, with the kind before it.
pub(super) const HEAD_BYTES: usize = 1 + 4 * 8;

/// Whose entry it is, and which.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The member that forwards the entry.
    pub member: NodeId,
    /// Which life of the member's process that is.
    pub life: u64,
    /// Its number in that life.
    pub number: u64,
    /// The member waits for no entry before this one any more.
    pub settled: u64,
}

impl Mark {
    /// The entry that is this batch entry, forwarded.
    #[must_use]
    pub fn before(&self, batch: &[u8]) -> Bytes {
        let mut entry = BytesMut::with_capacity(HEAD_BYTES + batch.len());
        entry.put_u8(KIND_FORWARDED);
        [self.member, self.life, self.number, self.settled].iter().for_each(|word| entry.put_u64_le(*word));
        entry.put_slice(batch);
        entry.freeze()
    }

    /// Takes a forwarded entry apart: its mark and the batch entry.
    ///
    /// # Errors
    /// [`Code::Corrupt`] for other bytes.
    pub fn split(entry: &Bytes) -> Result<(Self, Bytes)> {
        let head = entry.first_chunk::<HEAD_BYTES>().filter(|head| head[0] == KIND_FORWARDED);
        let head = head.ok_or_else(|| Error::new(Code::Corrupt, "invalid forwarded entry"))?;
        let (words, _) = head[1..].as_chunks::<8>();
        let word = |at: usize| u64::from_le_bytes(words[at]);
        let mark = Self { member: word(0), life: word(1), number: word(2), settled: word(3) };
        Ok((mark, entry.slice(HEAD_BYTES..)))
    }
}

/// What is known of forwarded entries. See the head of this file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forwarded {
    /// The most recently seen comes last.
    lives: Vec<Life>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Life {
    member: NodeId,
    life: u64,
    settled: u64,
    /// By number.
    outcomes: BTreeMap<u64, Known>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Known {
    /// How many operations the entry had.
    ops: u32,
    outcome: Outcome,
}

impl Forwarded {
    fn position(&self, mark: &Mark) -> Option<usize> {
        self.lives.iter().position(|life| (life.member, life.life) == (mark.member, mark.life))
    }

    /// What became of an entry of `ops` operations, if it was applied before.
    #[must_use]
    pub fn look_up(&self, mark: &Mark, ops: u32) -> Option<Outcome> {
        let life = &self.lives[self.position(mark)?];
        match life.outcomes.get(&mark.number) {
            Some(known) => Some(known.outcome.clone()),
            // Nobody waits for it any more.
            None => (mark.number < life.settled).then(|| forgotten(ops)),
        }
    }

    /// Keeps what became of an entry that was not known, for as long as its member may send it again.
    pub fn remember(&mut self, mark: &Mark, ops: u32, outcome: &Outcome) {
        let mut life = match self.position(mark) {
            Some(at) => self.lives.remove(at),
            None => Life { member: mark.member, life: mark.life, settled: 0, outcomes: BTreeMap::new() },
        };
        let outcome = match outcome.skipped.len() <= SKIPPED_MAX {
            true => outcome.clone(),
            false => forgotten(ops),
        };
        life.outcomes.insert(mark.number, Known { ops, outcome });
        let newest = life.outcomes.last_key_value().map_or(0, |(number, _)| *number);
        life.settled =
            life.settled.max(mark.settled).max(newest.saturating_add(1).saturating_sub(OUTCOMES_MAX));
        life.outcomes = life.outcomes.split_off(&life.settled);
        self.lives.push(life);
        if self.lives.len() > LIVES_MAX {
            self.lives.remove(0);
        }
    }

    /// The rows of a boundary.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for Life { member, life, settled, outcomes } in &self.lives {
            [*member, *life, *settled].iter().for_each(|word| out.put_u64_le(*word));
            // There are as many as the bound allows.
            out.put_u32_le(outcomes.len() as u32);
            for (number, Known { ops, outcome }) in outcomes {
                out.put_u64_le(*number);
                out.put_u32_le(*ops);
                outcome.put(&mut out);
            }
        }
        out
    }

    /// Reads what [`Forwarded::encode`] wrote; none for anything else.
    #[must_use]
    pub fn decode(mut rows: &[u8]) -> Option<Self> {
        let rest = &mut rows;
        let mut lives = Vec::new();
        while !rest.is_empty() {
            let (member, life, settled, count) = (word(rest)?, word(rest)?, word(rest)?, half(rest)?);
            let mut outcomes = BTreeMap::new();
            for _ in 0..count {
                let (number, ops) = (word(rest)?, half(rest)?);
                outcomes.insert(number, Known { ops, outcome: Outcome::take(rest)? });
            }
            lives.push(Life { member, life, settled, outcomes });
        }
        Some(Self { lives })
    }
}

/// Of an entry that was applied, and more is not known.
fn forgotten(ops: u32) -> Outcome {
    Outcome { first_seq: Seq(0), skipped: vec![Skipped { first_op: 0, op_count: ops, why: Why::Forgotten }] }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn mark(life: u64, number: u64, settled: u64) -> Mark {
        Mark { member: 2, life, number, settled }
    }

    fn written(seq: u64) -> Outcome {
        Outcome { first_seq: Seq(seq), skipped: Vec::new() }
    }

    #[test]
    fn a_copy_gets_what_became_of_the_first_until_nobody_waits_for_it() {
        let mut known = Forwarded::default();
        assert_eq!(known.look_up(&mark(7, 0, 0), 3), None);
        known.remember(&mark(7, 0, 0), 3, &written(100));
        known.remember(&mark(7, 2, 0), 3, &written(103));
        assert_eq!(known.look_up(&mark(7, 0, 0), 3), Some(written(100)));
        assert_eq!(known.look_up(&mark(7, 1, 0), 3), None, "entries may overtake each other");
        assert_eq!(known.look_up(&mark(8, 0, 0), 3), None, "another life of the process");
        known.remember(&mark(7, 3, 2), 3, &written(106));
        assert_eq!(known.look_up(&mark(7, 2, 0), 3), Some(written(103)));
        assert_eq!(known.look_up(&mark(7, 0, 0), 3), Some(forgotten(3)), "it is not written again");
        assert_eq!(known.look_up(&mark(7, 1, 0), 3), Some(forgotten(3)), "nor is one that nobody waits for");
    }

    #[test]
    fn what_is_kept_is_bounded_whatever_members_say() {
        let mut known = Forwarded::default();
        for number in 0..OUTCOMES_MAX + 5 {
            known.remember(&mark(7, number, 0), 1, &written(number));
        }
        assert_eq!(known.lives[0].outcomes.len() as u64, OUTCOMES_MAX);
        assert_eq!(known.look_up(&mark(7, 4, 0), 1), Some(forgotten(1)));
        assert_eq!(known.look_up(&mark(7, 5, 0), 1), Some(written(5)));
        let skipped = |n| Skipped { first_op: n, op_count: 1, why: Why::IdempotencyMismatch };
        let long = Outcome { first_seq: Seq(1), skipped: (0..SKIPPED_MAX as u32 + 1).map(skipped).collect() };
        known.remember(&mark(7, 5_000, 4_999), 900, &long);
        assert_eq!(known.look_up(&mark(7, 5_000, 4_999), 900), Some(forgotten(900)));
        for life in 0..LIVES_MAX as u64 {
            known.remember(&mark(100 + life, 0, 0), 1, &written(life));
        }
        assert_eq!((known.lives.len(), known.lives[0].life), (LIVES_MAX, 100));
    }

    proptest! {
        #[test]
        fn rows_and_marks_read_back_and_damage_does_not_panic(
            entries in prop::collection::vec((0u64..3, 0u64..3, 0u64..20, 0u64..20), 0..20),
            at in any::<prop::sample::Index>(), bit in 0u8..8,
        ) {
            let mut known = Forwarded::default();
            for (member, life, number, settled) in entries {
                let mark = Mark { member, life, number: number.max(settled), settled };
                let entry = mark.before(b"batch");
                prop_assert_eq!(Mark::split(&entry).unwrap(), (mark, Bytes::from_static(b"batch")));
                prop_assert!(Mark::split(&entry.slice(..HEAD_BYTES - 1)).is_err());
                known.remember(&mark, 1, &written(number));
            }
            let mut rows = known.encode();
            prop_assert_eq!(Forwarded::decode(&rows), Some(known));
            if !rows.is_empty() {
                let at = at.index(rows.len());
                rows[at] ^= 1 << bit;
                let _ = Forwarded::decode(&rows);
                let _ = Forwarded::decode(&rows[..at]);
            }
        }
    }
}
