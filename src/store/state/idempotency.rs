//! The table of retries: first answers by idempotency key, and the rows of [writers](super::writers). It is replicated, bounded in
//! number, and expired by entry time.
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
//! and there was no version. With 128 added to the kind, the eight bytes of the answer's owner follow. With 64 added, it is a
//! writer's row: its name stands for the key hash, and its number and status follow, each a u64.

use std::collections::VecDeque;

use base::planted::Planted;
use hashbrown::HashMap;
use types::{
    Seq, TimestampMs, WriterStatus,
    error::{Code, Error, Result},
};

use super::{
    batch::{KeyedRequest, Numbered},
    boundary::WritersBoundary,
    outcome::{Answer, status_from_word, status_to_word, take, word},
    shares::{Owner, Shares},
    writers::{Last, Writers},
};
use crate::state::{batch::IdempotencyGroup, settings::Settings};

type KeyHash = [u8; 16];

#[derive(Clone, Copy, Debug)]
pub(super) struct Remembered {
    content_hash: [u8; 16],
    answer: Answer,
    pub owner: Option<Owner>,
}

impl Remembered {
    /// What becomes of a request with the same key and this content.
    pub fn compare(&self, content_hash: &[u8; 16]) -> Lookup {
        if self.content_hash == *content_hash { Lookup::Seen(self.answer) } else { Lookup::Mismatch }
    }
}

/// What the table knows about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// Not seen within the window: apply it, then [`Table::record`].
    New,
    /// Seen with the same content.
    Seen(Answer),
    /// Seen with other content.
    Mismatch,
    /// Not seen, and no room to remember it in the table or in its owner's share.
    Full,
    /// Its writer has sent a higher number.
    Stale,
}

/// How full the table is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableUse {
    /// The ordinary keys that have not expired.
    pub keys: u64,
    /// The writers that have not.
    pub writers: u64,
    /// The rows of both kinds that one owner holds at most.
    pub largest_share: u64,
    /// `limits.idempotency_keys_max`, as the ledger has it.
    pub rows_max: u64,
}

impl TableUse {
    /// From 0 to 1, at which some new key or writer is refused. An owner may hold only as many rows as are free.
    #[must_use]
    pub fn ratio(&self) -> f64 {
        ((self.keys + self.writers + self.largest_share) as f64 / self.rows_max.max(1) as f64).min(1.0)
    }
}

/// The table, with its expiry order.
#[derive(Debug, Default)]
pub struct Table {
    answers: HashMap<KeyHash, Remembered>,
    by_age: VecDeque<(TimestampMs, KeyHash)>,
    writers: Writers,
    /// Of both keys and writers.
    shares: Shares,
    /// See [`WritersBoundary::echo_until_ms`].
    echo_until_ms: Option<TimestampMs>,
    /// The table lacks answers that were given up to this time, and that have not expired.
    missing_up_to: Option<TimestampMs>,
    lacks_kept_writers: bool,
}

/// The echoes of a raise that no batch has followed yet. The time of the last batch may be long past.
const FROM_NEXT_BATCH: TimestampMs = TimestampMs::MAX;

/// The key under which a numbered request is echoed. Only a request without a writer looks there.
fn echo_of(key_hash: &KeyHash) -> KeyHash {
    key_hash.map(|byte| !byte)
}

impl Table {
    /// Forgets what is older than the window. Never early: an answer given at `t` is kept through
    /// `t + window`.
    pub fn expire(&mut self, now: TimestampMs, settings: &Settings) {
        let has_passed = |time: TimestampMs| time.saturating_add(settings.idempotency_window_ms) < now;
        self.missing_up_to.take_if(|time| has_passed(*time));
        self.echo_until_ms.take_if(|time| has_passed(*time));
        while let Some((time, key)) = self.by_age.front()
            && has_passed(*time)
        {
            self.shares.release(self.answers.remove(key).and_then(|expired| expired.owner));
            self.by_age.pop_front();
        }
        self.writers.expire(now, settings, &mut self.shares);
    }

    /// Comes before a batch of this time.
    pub fn begin_batch(&mut self, now: TimestampMs, settings: &Settings) {
        if self.echo_until_ms == Some(FROM_NEXT_BATCH) {
            self.echo_until_ms = Some(now.saturating_add(settings.idempotency_window_ms));
        }
        self.expire(now, settings);
    }

    /// Notes that the ledger has been raised to the level of numbered writes.
    pub const fn begin_echoes(&mut self) {
        self.echo_until_ms = Some(FROM_NEXT_BATCH);
    }

    /// Notes that a segment which ended at this time has dropped its answers, and whether kept writers may be among them.
    pub fn note_missing_up_to(&mut self, time: TimestampMs, has_kept_writers: bool) {
        self.missing_up_to = Some(time);
        self.lacks_kept_writers |= has_kept_writers;
        // The segment may have replaced any older row.
        self.forget_writers_before(TimestampMs::MAX);
    }

    /// Forgets the writers whose last request came before this time.
    pub fn forget_writers_before(&mut self, time: TimestampMs) {
        self.writers.forget_before(time, &mut self.shares);
    }

    /// Whether the table lacks answers that other members have. It can decide nothing then.
    pub const fn is_incomplete(&self) -> bool {
        self.missing_up_to.is_some() || self.lacks_kept_writers
    }

    /// The planted bug of a start that takes dropped answers for none.
    pub const fn assume_complete(&mut self) {
        (self.missing_up_to, self.lacks_kept_writers) = (None, false);
    }

    /// The planted bug of a closing request that deletes its writer's row.
    pub const fn delete_closed_writers(&mut self, bug: Planted) {
        self.writers.deletes_closed = bug;
    }

    /// What becomes of a request, and what it is told of its writer. The whole key comes first, because the first attempt of a
    /// numbered request may have been taken as an ordinary one.
    pub(super) fn decide(
        &self,
        request: &KeyedRequest,
        settings: &Settings,
    ) -> (Lookup, Option<WriterStatus>) {
        let KeyedRequest { group, owner, numbered } = request;
        match (self.look_up(group, *owner, settings), numbered) {
            (by_key @ (Lookup::Seen(_) | Lookup::Mismatch), _) => (by_key, None),
            (by_key, Some(numbered)) => self
                .writers
                .look_up(numbered, &group.content_hash)
                .unwrap_or((by_key, Some(WriterStatus::Unknown))),
            (by_key, None) => {
                let echo = self.echo_until_ms.and_then(|_| self.answers.get(&echo_of(&group.key_hash)));
                (echo.map_or(by_key, |echo| echo.compare(&group.content_hash)), None)
            }
        }
    }

    fn look_up(&self, group: &IdempotencyGroup, owner: Option<Owner>, settings: &Settings) -> Lookup {
        match self.answers.get(&group.key_hash) {
            Some(seen) => seen.compare(&group.content_hash),
            None if !self.shares.admits(owner, self.free(settings)) => Lookup::Full,
            None => Lookup::New,
        }
    }

    fn used(&self) -> usize {
        self.answers.len() + self.writers.len()
    }

    fn free(&self, settings: &Settings) -> usize {
        usize::try_from(settings.idempotency_keys_max).unwrap_or(usize::MAX).saturating_sub(self.used())
    }

    /// Whether a key is known, or both the table and the owner's share of it are less than half used.
    pub fn admits_optional(&self, key: &KeyHash, owner: Option<Owner>, settings: &Settings) -> bool {
        self.answers.contains_key(key) || self.has_spare_row(owner, settings)
    }

    fn has_spare_row(&self, owner: Option<Owner>, settings: &Settings) -> bool {
        let free = self.free(settings);
        self.used() < free && self.shares.admits(owner, free / 2)
    }

    /// Whether [`Table::admits_optional`] holds for every key and owner.
    pub fn has_few(&self, settings: &Settings) -> bool {
        self.used() < self.free(settings) / 2
    }

    /// Keeps the answer to a request that [`Table::decide`] called new, with that `status`. An ordinary one is added to `stored`.
    pub(super) fn record(
        &mut self,
        KeyedRequest { group, owner, numbered }: &KeyedRequest,
        (answer, status): (Answer, Option<WriterStatus>),
        now: TimestampMs,
        settings: &Settings,
        stored: &mut Vec<u8>,
    ) {
        let Some((numbered, status)) = numbered.zip(status) else {
            return self.remember(group, *owner, answer, now, stored);
        };
        let remembered = Remembered { content_hash: group.content_hash, answer, owner: *owner };
        self.writers.remember(
            Last { time_ms: now, numbered, status, remembered },
            settings,
            &mut self.shares,
        );
        if self.echo_until_ms >= Some(now) && self.has_spare_row(*owner, settings) {
            let echo = IdempotencyGroup { key_hash: echo_of(&group.key_hash), ..*group };
            self.remember(&echo, *owner, answer, now, stored);
        }
    }

    fn remember(
        &mut self,
        group: &IdempotencyGroup,
        owner: Option<Owner>,
        answer: Answer,
        now: TimestampMs,
        stored: &mut Vec<u8>,
    ) {
        let remembered = Remembered { content_hash: group.content_hash, answer, owner };
        Stored::Key(now, group.key_hash, remembered).put(stored);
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

    /// Adds the writers to the `stored` answers of a segment that ends now, with so many records.
    pub fn end_segment(
        &mut self,
        now: TimestampMs,
        records: u64,
        settings: &Settings,
        stored: &mut Vec<u8>,
    ) -> WritersBoundary {
        let since_ms = self.writers.end_segment(now, records, settings, stored);
        WritersBoundary { since_ms, echo_until_ms: self.echo_until_ms }
    }

    /// Takes in what a segment that ended at `end_ms` has stored, oldest segment first.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when these are not stored answers.
    pub fn restore(&mut self, mut stored: &[u8], end_ms: TimestampMs, settings: &Settings) -> Result<()> {
        while !stored.is_empty() {
            match Stored::take(&mut stored) {
                Some(Stored::Key(time, key_hash, remembered)) => {
                    self.expire(time, settings);
                    self.insert(time, key_hash, remembered);
                }
                Some(Stored::Writer(last)) => self.writers.restore(last, end_ms, settings, &mut self.shares),
                None => {
                    return Err(Error::new(Code::Corrupt, "cannot decode a segment's idempotency results"));
                }
            }
        }
        self.expire(end_ms, settings);
        Ok(())
    }

    /// Comes after the last [`Table::restore`], with the time and the boundary of the newest segment.
    pub fn resume(&mut self, end_ms: TimestampMs, boundary: WritersBoundary, settings: &Settings) {
        (self.writers.sealed_ms, self.echo_until_ms) = (end_ms, boundary.echo_until_ms);
        self.expire(end_ms, settings);
    }

    /// How many answers to ordinary keys the table holds.
    pub fn len(&self) -> usize {
        self.answers.len()
    }

    /// How many writers it holds.
    pub fn writers(&self) -> usize {
        self.writers.len()
    }

    /// How full a batch would find it now. Rows leave only at a batch, so the table of an idle ledger holds expired ones.
    pub fn use_at(&self, now: TimestampMs, settings: &Settings) -> TableUse {
        let start_ms = now.saturating_sub(settings.idempotency_window_ms);
        let (old_keys, old_writers) =
            (self.by_age.partition_point(|(time, _)| *time < start_ms), self.writers.expired(now, settings));
        TableUse {
            keys: self.len().saturating_sub(old_keys) as u64,
            writers: (self.writers() - old_writers) as u64,
            largest_share: self.shares.largest().saturating_sub(old_keys + old_writers) as u64,
            rows_max: settings.idempotency_keys_max,
        }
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
        hasher.update(format!("{:?}{:?}", self.shares, self.echo_until_ms).as_bytes());
        self.writers.digest(hasher);
    }
}

const HAS_OWNER: u8 = 128;
const IS_WRITER: u8 = 64;

/// A row at rest.
pub(super) enum Stored {
    Key(TimestampMs, KeyHash, Remembered),
    Writer(Last),
}

impl Stored {
    pub fn put(self, out: &mut Vec<u8>) {
        let (time, name, remembered, flag) = match self {
            Self::Key(time, key_hash, remembered) => (time, key_hash, remembered, 0),
            Self::Writer(last) => (last.time_ms, last.numbered.name(), last.remembered, IS_WRITER),
        };
        let (kind, seq, count) = match remembered.answer {
            Answer::Written { first_seq, count } => (1, first_seq.0, count),
            Answer::PreconditionFailed { newest: Some(seq) } => (2, seq.0, 0),
            Answer::PreconditionFailed { newest: None } => (3, 0, 0),
        };
        out.extend_from_slice(&time.to_le_bytes());
        out.extend_from_slice(&name);
        out.extend_from_slice(&remembered.content_hash);
        out.push(kind | flag | if remembered.owner.is_some() { HAS_OWNER } else { 0 });
        out.extend_from_slice(&seq.to_le_bytes());
        out.extend_from_slice(&count.to_le_bytes());
        out.extend(remembered.owner.into_iter().flat_map(Owner::to_bytes));
        if let Self::Writer(Last { numbered, status, .. }) = self {
            out.extend_from_slice(&numbered.number.to_le_bytes());
            out.extend_from_slice(&status_to_word(status).to_le_bytes());
        }
    }

    /// Takes one row off the front.
    fn take(rest: &mut &[u8]) -> Option<Self> {
        let (time_ms, name, content_hash, [kind]) = (word(rest)?, take(rest)?, take(rest)?, take(rest)?);
        let (seq, count) = (Seq(word(rest)?), word(rest)?);
        let owner = if kind & HAS_OWNER == 0 { None } else { Some(Owner::read(&take::<8>(rest)?)?) };
        let answer = match kind & !(HAS_OWNER | IS_WRITER) {
            1 => Answer::Written { first_seq: seq, count },
            2 => Answer::PreconditionFailed { newest: Some(seq) },
            3 => Answer::PreconditionFailed { newest: None },
            _ => return None,
        };
        let remembered = Remembered { content_hash, answer, owner };
        if kind & IS_WRITER == 0 {
            return Some(Self::Key(time_ms, name, remembered));
        }
        let (numbered, status) = (Numbered::named(name, word(rest)?)?, status_from_word(word(rest)?));
        Some(Self::Writer(Last { time_ms, numbered, status, remembered }))
    }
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
            restored.restore(&stored, 20, &Settings::BUILT_IN).unwrap();
            let digest = |table: &Table| { let mut hasher = blake3::Hasher::new(); table.digest(&mut hasher); hasher.finalize() };
            prop_assert_eq!(digest(&restored), digest(&table));
            prop_assert!(stored.is_empty() || Table::default().restore(&stored[..stored.len() - 1], 20, &Settings::BUILT_IN).is_err());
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
