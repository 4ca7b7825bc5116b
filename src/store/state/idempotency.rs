//! First answers by idempotency key: replicated, bounded in number, expired by entry time.
//!
//! This module knows no clock: time is the entry's.
//!
//! An answer at rest, little-endian; those that a segment was the first to give follow each other in it:
//!
//! ```text
//! 0       8          24             40     41        49     57
//! time    key hash   content hash   kind   seq       count
//! u64     [16]       [16]           u8     u64       u64
//! ```
//!
//! kind 1: written, from seq, this many. kind 2: the condition did not hold, seq was the newest. kind 3: the same,
//! and there was no version. With 128 added to the kind, the eight bytes of the answer's owner follow.

use std::collections::VecDeque;

use hashbrown::HashMap;
use types::{
    Seq, TimestampMs,
    error::{Code, Error, Result},
};

use super::{
    outcome::Answer,
    shares::{Owner, Shares},
};
use crate::state::{batch::IdempotencyGroup, settings::Settings};

type KeyHash = [u8; 16];

#[derive(Clone, Copy, Debug)]
struct Remembered {
    content_hash: [u8; 16],
    answer: Answer,
    owner: Option<Owner>,
}

/// What the table knows about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// Not seen within the window: apply it, then [`Table::remember`].
    New,
    /// Seen with the same content.
    Seen(Answer),
    /// Seen with other content.
    Mismatch,
    /// Not seen, and no room to remember it in the table or in its owner's share.
    Full,
}

/// The table, with its expiry order.
#[derive(Debug, Default)]
pub struct Table {
    answers: HashMap<KeyHash, Remembered>,
    by_age: VecDeque<(TimestampMs, KeyHash)>,
    shares: Shares,
    /// The table lacks answers that were given up to this time, and that have not expired.
    missing_up_to: Option<TimestampMs>,
}

impl Table {
    /// Forgets what is older than the window. Never early: an answer given at `t` is kept through
    /// `t + window`.
    pub fn expire(&mut self, now: TimestampMs, settings: &Settings) {
        self.missing_up_to.take_if(|time| time.saturating_add(settings.idempotency_window_ms) < now);
        while let Some((time, key)) = self.by_age.front()
            && time.saturating_add(settings.idempotency_window_ms) < now
        {
            self.shares.release(self.answers.remove(key).and_then(|expired| expired.owner));
            self.by_age.pop_front();
        }
    }

    /// Notes that a segment which ended at this time has dropped its answers.
    pub fn note_missing_up_to(&mut self, time: TimestampMs) {
        self.missing_up_to = Some(time);
    }

    /// Whether the table lacks answers that other members have. It can decide nothing then.
    pub const fn is_incomplete(&self) -> bool {
        self.missing_up_to.is_some()
    }

    /// The planted bug of a start that takes dropped answers for none.
    pub const fn assume_complete(&mut self) {
        self.missing_up_to = None;
    }

    /// Whether a request was seen.
    pub fn look_up(&self, group: &IdempotencyGroup, owner: Option<Owner>, settings: &Settings) -> Lookup {
        match self.answers.get(&group.key_hash) {
            Some(seen) if seen.content_hash == group.content_hash => Lookup::Seen(seen.answer),
            Some(_) => Lookup::Mismatch,
            None if !self.shares.admits(owner, self.free(settings)) => Lookup::Full,
            None => Lookup::New,
        }
    }

    fn free(&self, settings: &Settings) -> usize {
        usize::try_from(settings.idempotency_keys_max).unwrap_or(usize::MAX).saturating_sub(self.len())
    }

    /// Whether a key is known, or both the table and the owner's share of it are less than half used.
    pub fn admits_optional(&self, key: &KeyHash, owner: Option<Owner>, settings: &Settings) -> bool {
        let free = self.free(settings);
        self.answers.contains_key(key) || self.len() < free && self.shares.admits(owner, free / 2)
    }

    /// Whether [`Table::admits_optional`] holds for every key and owner.
    pub fn has_few(&self, settings: &Settings) -> bool {
        self.len() < self.free(settings) / 2
    }

    /// Keeps the answer to a request that [`Table::look_up`] called new, and adds it to `stored`.
    pub fn remember(
        &mut self,
        group: &IdempotencyGroup,
        owner: Option<Owner>,
        answer: Answer,
        now: TimestampMs,
        stored: &mut Vec<u8>,
    ) {
        let remembered = Remembered { content_hash: group.content_hash, answer, owner };
        store(now, &group.key_hash, &remembered, stored);
        self.insert(now, group.key_hash, remembered);
    }

    fn insert(&mut self, time: TimestampMs, key_hash: KeyHash, remembered: Remembered) {
        self.shares.take(remembered.owner);
        if let Some(older) = self.answers.insert(key_hash, remembered) {
            // Only where the window has grown since: the older answer had expired before this one was given.
            self.by_age.retain(|(_, other)| *other != key_hash);
            self.shares.release(older.owner);
        }
        self.by_age.push_back((time, key_hash));
    }

    /// Takes in what a segment has stored, oldest segment first.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when these are not stored answers.
    pub fn restore(&mut self, mut stored: &[u8], settings: &Settings) -> Result<()> {
        while !stored.is_empty() {
            let (time, key_hash, remembered) = load(&mut stored)
                .ok_or_else(|| Error::new(Code::Corrupt, "cannot decode a segment's idempotency results"))?;
            self.expire(time, settings);
            self.insert(time, key_hash, remembered);
        }
        Ok(())
    }

    /// How many answers the table holds.
    pub fn len(&self) -> usize {
        self.answers.len()
    }

    /// Feeds everything it holds to `hasher`, oldest first.
    pub fn digest(&self, hasher: &mut blake3::Hasher) {
        for (time, key) in &self.by_age {
            hasher.update(&time.to_le_bytes()).update(key);
            if let Some(seen) = self.answers.get(key) {
                hasher
                    .update(&seen.content_hash)
                    .update(format!("{:?}{:?}", seen.answer, seen.owner).as_bytes());
            }
        }
    }
}

/// Size of a stored answer without its owner.
const STORED_BYTES: usize = 57;
const HAS_OWNER: u8 = 128;

fn store(time: TimestampMs, key_hash: &KeyHash, remembered: &Remembered, out: &mut Vec<u8>) {
    let (kind, seq, count) = match remembered.answer {
        Answer::Written { first_seq, count } => (1, first_seq.0, count),
        Answer::PreconditionFailed { newest: Some(seq) } => (2, seq.0, 0),
        Answer::PreconditionFailed { newest: None } => (3, 0, 0),
    };
    out.extend_from_slice(&time.to_le_bytes());
    out.extend_from_slice(key_hash);
    out.extend_from_slice(&remembered.content_hash);
    out.push(if remembered.owner.is_some() { kind | HAS_OWNER } else { kind });
    out.extend_from_slice(&seq.to_le_bytes());
    out.extend_from_slice(&count.to_le_bytes());
    out.extend(remembered.owner.into_iter().flat_map(Owner::to_bytes));
}

/// Takes one answer off the front.
fn load(stored: &mut &[u8]) -> Option<(TimestampMs, KeyHash, Remembered)> {
    let row = stored.split_off(..STORED_BYTES)?;
    let owner = if row[40] & HAS_OWNER == 0 { None } else { Some(Owner::read(stored.split_off(..8)?)?) };
    let word = |at: usize| u64::from_le_bytes(std::array::from_fn(|n| row[at + n]));
    let hash = |at: usize| std::array::from_fn(|n| row[at + n]);
    let answer = match row[40] & !HAS_OWNER {
        1 => Answer::Written { first_seq: Seq(word(41)), count: word(49) },
        2 => Answer::PreconditionFailed { newest: Some(Seq(word(41))) },
        3 => Answer::PreconditionFailed { newest: None },
        _ => return None,
    };
    Some((word(0), hash(8), Remembered { content_hash: hash(24), answer, owner }))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn stored_answers_come_back(rows in prop::collection::vec((any::<[u8; 15]>(), any::<[u8; 16]>(), 0u8..3, any::<u64>()), 0..20)) {
            let (mut table, mut stored) = (Table::default(), Vec::new());
            for (time, (part, content_hash, kind, seq)) in (0..).zip(rows) {
                // Keys are used once.
                let key_hash = std::array::from_fn(|n| part.get(n).copied().unwrap_or(time as u8));
                let answer = match kind {
                    0 => Answer::Written { first_seq: Seq(seq), count: seq ^ 1 },
                    1 => Answer::PreconditionFailed { newest: Some(Seq(seq)) },
                    _ => Answer::PreconditionFailed { newest: None },
                };
                let group = IdempotencyGroup { first_op: 0, op_count: 1, key_hash, content_hash };
                table.remember(&group, (seq % 3 == 1).then(|| Owner::named("app")), answer, time, &mut stored);
            }
            let mut restored = Table::default();
            restored.restore(&stored, &Settings::BUILT_IN).unwrap();
            let digest = |table: &Table| { let mut hasher = blake3::Hasher::new(); table.digest(&mut hasher); hasher.finalize() };
            prop_assert_eq!(digest(&restored), digest(&table));
            prop_assert!(stored.is_empty() || Table::default().restore(&stored[..stored.len() - 1], &Settings::BUILT_IN).is_err());
        }
    }

    #[test]
    fn answers_live_exactly_as_long_as_the_window_and_never_push_each_other_out() {
        let settings = Settings {
            feature_level: 1,
            segment_bytes: 1,
            idempotency_window_ms: 100,
            idempotency_keys_max: 2,
        };
        let group =
            |n: u8| IdempotencyGroup { first_op: 0, op_count: 1, key_hash: [n; 16], content_hash: [n; 16] };
        let answer = Answer::Written { first_seq: Seq(1), count: 1 };
        let mut table = Table::default();
        table.remember(&group(1), None, answer, 1_000, &mut Vec::new());
        table.remember(&group(2), None, answer, 1_050, &mut Vec::new());
        assert_eq!(table.look_up(&group(3), None, &settings), Lookup::Full);
        table.expire(1_100, &settings);
        assert_eq!(
            table.look_up(&group(1), None, &settings),
            Lookup::Seen(answer),
            "kept through the whole window"
        );
        let other_content = IdempotencyGroup { content_hash: [9; 16], ..group(1) };
        assert_eq!(table.look_up(&other_content, None, &settings), Lookup::Mismatch);
        table.expire(1_101, &settings);
        assert_eq!(table.look_up(&group(1), None, &settings), Lookup::New);
        assert_eq!(table.len(), 1);
    }

    #[test]
    fn an_owner_gets_its_share_back_when_its_answers_expire() {
        let settings = Settings { idempotency_window_ms: 100, idempotency_keys_max: 2, ..Settings::BUILT_IN };
        let group =
            |n: u8| IdempotencyGroup { first_op: 0, op_count: 1, key_hash: [n; 16], content_hash: [n; 16] };
        let (mut table, owner) = (Table::default(), Some(Owner::named("app")));
        for n in 0..4 {
            let now = u64::from(n) * 101;
            table.expire(now, &settings);
            assert_eq!(table.look_up(&group(n), owner, &settings), Lookup::New);
            table.remember(
                &group(n),
                owner,
                Answer::PreconditionFailed { newest: None },
                now,
                &mut Vec::new(),
            );
            assert_eq!(table.look_up(&group(9), owner, &settings), Lookup::Full);
        }
    }

    /// From 3,334 requests a second, default keys filled the table, and a write with its own key got 503.
    #[test]
    fn optional_keys_leave_room_for_their_owners_other_keys() {
        let settings = Settings { idempotency_keys_max: 120, ..Settings::BUILT_IN };
        let group =
            |n: u8| IdempotencyGroup { first_op: 0, op_count: 1, key_hash: [n; 16], content_hash: [n; 16] };
        let answer = Answer::Written { first_seq: Seq(1), count: 1 };
        for (owner, optional, all) in [(None, 60, 120), (Some(Owner::named("app")), 40, 60)] {
            let mut table = Table::default();
            for n in 0..all {
                assert_eq!(table.admits_optional(&[n; 16], owner, &settings), n < optional, "{n}");
                assert!(!table.has_few(&settings) || n < optional);
                assert_eq!(table.look_up(&group(n), owner, &settings), Lookup::New);
                table.remember(&group(n), owner, answer, 0, &mut Vec::new());
            }
            assert!(table.admits_optional(&[0; 16], owner, &settings), "a retry is still recognised");
        }
    }
}
