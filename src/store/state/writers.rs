//! Numbered writes: one row for each writer, which its next number replaces. A part of the [table of retries](super::idempotency).
//!
//! A segment's block of idempotency outcomes ends with the rows that changed in it. That suffices for a row that lasts for the
//! window. A **kept** row lasts for days, so each segment also **carries** a few kept rows: those that were stored longest ago.
//!
//! ```text
//! segments   … 3 ─── 4 ─── 5 ─── 6 ─── 7 ─── 8 ─── 9
//!                    │                 ├─ window ──┤
//!                    └ the oldest segment with the newest copy of a kept row: a start reads from here
//! ```

use std::collections::{BTreeMap, BTreeSet};

use base::planted::{Planted, is_planted};
use hashbrown::{HashMap, hash_map::Entry};
use types::{TimestampMs, WriterStatus};

use super::{
    batch::{Numbered, WriterId},
    idempotency::{Lookup, Remembered, Stored},
    settings::Settings,
    shares::Shares,
};

/// How long a kept row lasts, unless the window is longer. Like every constant here, it is a part of the format.
const KEPT_MS: u64 = 7 * 86_400_000;

/// How many rows a segment carries at least and at most, if so many were stored before the window.
const CARRIED_MIN: u64 = 4;
const CARRIED_MAX: u64 = 100_000;

/// A segment carries a row for so many records. That is under a tenth of a byte for each record.
const RECORDS_PER_CARRIED: u64 = 1_000;

/// It carries a row for so many bytes of ordinary outcomes, which a start has to read beside the rows.
const OUTCOME_BYTES_PER_CARRIED: u64 = 4_096;

/// A ledger with few writes carries all rows once in this time.
const ROUND_MS: u64 = 12 * 3_600_000;

/// A writer's last request, and what became of it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Last {
    pub time_ms: TimestampMs,
    pub numbered: Numbered,
    pub status: WriterStatus,
    pub remembered: Remembered,
}

impl Last {
    /// The last moment of its row.
    fn end_ms(&self, settings: &Settings) -> TimestampMs {
        let kept_ms = if self.numbered.is_kept { KEPT_MS } else { 0 };
        self.time_ms.saturating_add(settings.idempotency_window_ms.max(kept_ms))
    }
}

#[derive(Debug)]
struct Row {
    last: Last,
    /// Its place in `by_check`, which is no later than its end.
    check_ms: TimestampMs,
    /// Its place in `by_copy`, if its newest copy in a segment is a kept one.
    copy_ms: Option<TimestampMs>,
    /// Whether it has changed in the open segment.
    is_changed: bool,
}

/// The rows of all writers.
#[derive(Debug, Default)]
pub(super) struct Writers {
    rows: HashMap<WriterId, Row>,
    /// When to look whether a row has expired. A request that prolongs its row leaves this alone.
    by_check: BTreeSet<(TimestampMs, WriterId)>,
    /// By the end of the segment that has the row's newest copy.
    by_copy: BTreeSet<(TimestampMs, WriterId)>,
    /// The rows that have changed in the open segment. Some may have expired since.
    changed: Vec<WriterId>,
    /// Closed rows that have expired in the open segment. Without them a start would bring their kept copies back.
    /// They are sorted by writer, because the order in which rows expire depends on when this member started.
    closed: BTreeMap<WriterId, Last>,
    /// When the last segment ended.
    pub sealed_ms: TimestampMs,
    pub deletes_closed: Planted,
}

impl Writers {
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// What becomes of a request, and what it is told of its writer. None for an unknown writer.
    pub fn look_up(&self, numbered: &Numbered, content: &[u8; 16]) -> Option<(Lookup, Option<WriterStatus>)> {
        let last = &self.rows.get(&numbered.writer)?.last;
        Some(match numbered.number.checked_sub(last.numbered.number) {
            None => (Lookup::Stale, None),
            Some(0) => (last.remembered.compare(content), Some(last.status)),
            Some(1) => (Lookup::New, Some(WriterStatus::Next)),
            Some(ahead) => (Lookup::New, Some(WriterStatus::Unseen(ahead - 1))),
        })
    }

    /// Replaces the row of a writer whose request [`Writers::look_up`] called new.
    pub fn remember(&mut self, last: Last, settings: &Settings, shares: &mut Shares) {
        let writer = last.numbered.writer;
        if is_planted(self.deletes_closed)
            && !last.numbered.is_kept
            && self.rows.get(&writer).is_some_and(|row| row.last.numbered.is_kept)
        {
            self.remove(&writer, shares);
        } else if !std::mem::replace(&mut self.put(last, settings, shares).is_changed, true) {
            self.changed.push(writer);
        }
    }

    /// Takes in a row of the segment that ended at `copy_ms`, oldest segment first.
    pub fn restore(&mut self, last: Last, copy_ms: TimestampMs, settings: &Settings, shares: &mut Shares) {
        self.put(last, settings, shares);
        self.note_copy(last.numbered.writer, copy_ms);
    }

    fn put(&mut self, last: Last, settings: &Settings, shares: &mut Shares) -> &mut Row {
        let (writer, end_ms) = (last.numbered.writer, last.end_ms(settings));
        let row = match self.rows.entry(writer) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => {
                shares.take(last.remembered.owner);
                self.by_check.insert((end_ms, writer));
                free.insert(Row { last, check_ms: end_ms, copy_ms: None, is_changed: false })
            }
        };
        if row.last.remembered.owner != last.remembered.owner {
            shares.release(row.last.remembered.owner);
            shares.take(last.remembered.owner);
        }
        if end_ms < row.check_ms {
            self.by_check.remove(&(std::mem::replace(&mut row.check_ms, end_ms), writer));
            self.by_check.insert((end_ms, writer));
        }
        row.last = last;
        row
    }

    /// Notes that the segment which ends at `copy_ms` has this row as it is now.
    fn note_copy(&mut self, writer: WriterId, copy_ms: TimestampMs) {
        let Some(row) = self.rows.get_mut(&writer) else { return };
        if let Some(older_ms) = row.copy_ms {
            self.by_copy.remove(&(older_ms, writer));
        }
        (row.copy_ms, row.is_changed) = (row.last.numbered.is_kept.then_some(copy_ms), false);
        self.by_copy.extend(row.copy_ms.map(|copy_ms| (copy_ms, writer)));
    }

    fn remove(&mut self, writer: &WriterId, shares: &mut Shares) {
        let Some(Row { last, check_ms, copy_ms, is_changed }) = self.rows.remove(writer) else { return };
        shares.release(last.remembered.owner);
        self.by_check.remove(&(check_ms, *writer));
        if let Some(copy_ms) = copy_ms {
            self.by_copy.remove(&(copy_ms, *writer));
            self.closed.extend(is_changed.then_some((*writer, last)));
        }
    }

    /// Forgets the rows whose last request came before `time_ms`.
    pub fn forget_before(&mut self, time_ms: TimestampMs, shares: &mut Shares) {
        let old = self.by_check.iter().map(|(_, writer)| *writer);
        let old =
            Vec::from_iter(old.filter(|it| self.rows.get(it).is_some_and(|row| row.last.time_ms < time_ms)));
        old.iter().for_each(|writer| self.remove(writer, shares));
    }

    /// Forgets the rows that have ended before `now`.
    pub fn expire(&mut self, now: TimestampMs, settings: &Settings, shares: &mut Shares) {
        while let Some(&(check_ms, writer)) = self.by_check.first()
            && check_ms < now
        {
            self.by_check.pop_first();
            match self.rows.get_mut(&writer).filter(|row| row.last.end_ms(settings) >= now) {
                Some(row) => {
                    row.check_ms = row.last.end_ms(settings);
                    self.by_check.insert((row.check_ms, writer));
                }
                None => self.remove(&writer, shares),
            }
        }
    }

    /// How many rows [`Writers::expire`] would forget.
    pub fn expired(&self, now: TimestampMs, settings: &Settings) -> usize {
        let due = self.by_check.iter().take_while(|(check_ms, _)| *check_ms < now);
        due.filter(|(_, it)| self.rows.get(it).is_some_and(|row| row.last.end_ms(settings) < now)).count()
    }

    /// Appends the rows of a segment with so many records to its `block` of outcomes. Returns the end of the oldest segment that a
    /// start then needs for kept rows.
    pub fn end_segment(
        &mut self,
        now: TimestampMs,
        records: u64,
        settings: &Settings,
        block: &mut Vec<u8>,
    ) -> Option<TimestampMs> {
        let elapsed_ms = now.saturating_sub(std::mem::replace(&mut self.sealed_ms, now));
        let carried = (records / RECORDS_PER_CARRIED)
            .max(block.len() as u64 / OUTCOME_BYTES_PER_CARRIED)
            .max(elapsed_ms.saturating_mul(self.by_copy.len() as u64).div_ceil(ROUND_MS))
            .clamp(CARRIED_MIN, CARRIED_MAX);
        std::mem::take(&mut self.closed).into_values().for_each(|last| Stored::Writer(last).put(block));
        for writer in std::mem::take(&mut self.changed) {
            if self.rows.get(&writer).is_some_and(|row| row.is_changed) {
                self.copy(writer, now, block);
            }
        }
        let window_start_ms = now.saturating_sub(settings.idempotency_window_ms);
        let old = self.by_copy.iter().take_while(|(copy_ms, _)| *copy_ms < window_start_ms);
        for (_, writer) in Vec::from_iter(old.take(carried as usize).copied()) {
            self.copy(writer, now, block);
        }
        self.by_copy.first().map(|(copy_ms, _)| *copy_ms)
    }

    fn copy(&mut self, writer: WriterId, now: TimestampMs, block: &mut Vec<u8>) {
        if let Some(row) = self.rows.get(&writer) {
            Stored::Writer(row.last).put(block);
        }
        self.note_copy(writer, now);
    }

    /// Feeds all that members hold in common to `hasher`.
    pub fn digest(&self, hasher: &mut blake3::Hasher) {
        let mut rows = Vec::from_iter(self.rows.values());
        rows.sort_by_key(|row| row.last.numbered.writer);
        for Row { last, copy_ms, is_changed, .. } in rows {
            hasher.update(format!("{last:?}{copy_ms:?}{is_changed}").as_bytes());
        }
        hasher.update(format!("{:?}{:?}", self.changed, self.closed).as_bytes());
    }
}

#[cfg(test)]
mod tests;
