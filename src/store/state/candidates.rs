//! The keys that a scan has to look at, in byte order: inside a known [dead range](super::dead_ranges) those that may be live,
//! elsewhere all. New dead ranges are found on the way.

use std::{collections::BTreeSet, vec};

use bytes::Bytes;
use types::{KEY_BYTES_MAX, Op, Seq, error::Result};

use super::{
    State,
    dead_ranges::{Ahead, DeadRange, key_bytes},
    scan::KeysInOrder,
    view::View,
};
use crate::{
    index::{KeyRange, Newest},
    sealed::Pinned,
};

/// Looking up one live key costs about as much as passing so many deleted ones.
const DEAD_PER_LIVE_MIN: u64 = 4;
/// So many live keys beyond that share do not end a dead range.
const LIVE_SLACK: u64 = 16;
/// More live keys in a row end it, however many deleted ones came before.
const LIVE_IN_A_ROW_MAX: usize = 64;
/// A read of a position since which more of its keys were deleted goes through all keys instead.
const DELETED_SINCE_MAX: usize = 1 << 13;

/// Among these keys are all of a range that are live at a position.
pub(super) struct Candidates<'a> {
    state: &'a State,
    view: &'a View,
    pinned: &'a Pinned,
    position: Seq,
    whole: &'a KeyRange,
    /// The part of `whole` that `source` covers, and what follows it.
    part: KeyRange,
    rest: Option<KeyRange>,
    source: Source<'a>,
    /// Whether `part` is in no known dead range.
    is_unknown: bool,
    /// The key of an unknown `part` that was passed last.
    last: Option<Bytes>,
    found: Option<Found>,
    /// The keys of `whole` that were deleted from `position` to before `deleted_end`.
    deleted: BTreeSet<Bytes>,
    deleted_end: Seq,
}

enum Source<'a> {
    Listed(vec::IntoIter<Bytes>),
    All(Box<KeysInOrder<'a>>),
}

/// What may become a dead range: all keys from `start` to the one that was passed last.
struct Found {
    start: Bytes,
    live: Vec<Bytes>,
    live_bytes: usize,
    live_in_a_row: usize,
    dead: u64,
}

fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

impl<'a> Candidates<'a> {
    pub fn of(
        state: &'a State,
        view: &'a View,
        pinned: &'a Pinned,
        whole: &'a KeyRange,
        position: Seq,
    ) -> Self {
        Self {
            state,
            view,
            pinned,
            position,
            whole,
            part: whole.clone(),
            rest: Some(whole.clone()),
            source: Source::Listed(vec::IntoIter::default()),
            is_unknown: false,
            last: None,
            found: None,
            deleted: BTreeSet::new(),
            deleted_end: position,
        }
    }

    /// The next key, with its newest sealed version unless memory has the answer. The caller then [passes](Self::pass) it,
    /// [skips](Self::skip_to) it or [finishes](Self::finish).
    pub fn next(&mut self) -> Result<Option<(Bytes, Option<Newest>)>> {
        loop {
            match &mut self.source {
                Source::All(keys) => {
                    if let Some(next) = keys.next()? {
                        return Ok(Some(next));
                    }
                    // A dead range's end becomes the start of other scans, and the index takes no keys of any length.
                    self.report(self.part.end().filter(|end| end.len() <= KEY_BYTES_MAX).cloned());
                }
                Source::Listed(keys) => {
                    if let Some(key) = keys.next() {
                        let sealed = match self.view.version_in_memory(&key, self.position) {
                            Some(_) => None,
                            None => self.state.sealed.newest(&key)?,
                        };
                        let newest = sealed.map(|(seq, op)| Newest { seq, is_tombstone: op == Op::Delete });
                        return Ok(Some((key, newest)));
                    }
                }
            }
            let Some(rest) = self.rest.take().filter(|rest| !rest.is_empty()) else { return Ok(None) };
            self.begin_part(rest)?;
        }
    }

    /// Notes what the key that came last has turned out to be. A key that could not be read may be live.
    pub fn pass(&mut self, key: &Bytes, may_be_live: bool) {
        if !self.is_unknown {
            return;
        }
        let before = self.last.replace(key.clone());
        if !may_be_live {
            let found = self.found.get_or_insert_with(|| {
                let start =
                    before.map_or_else(|| Bytes::copy_from_slice(self.part.first()), |key| successor(&key));
                Found { start, live: Vec::new(), live_bytes: 0, live_in_a_row: 0, dead: 0 }
            });
            found.dead += 1;
            found.live_in_a_row = 0;
        } else if let Some(found) = &mut self.found {
            found.live.push(key.clone());
            found.live_bytes += key_bytes(key);
            found.live_in_a_row += 1;
            if found.live_in_a_row > LIVE_IN_A_ROW_MAX
                || found.live.len() as u64 > LIVE_SLACK + found.dead / DEAD_PER_LIVE_MIN
                || found.live_bytes >= self.state.dead_ranges.limits.live_bytes_max / 4
            {
                self.report(None);
            }
        }
    }

    /// Goes on at a key behind the one that came last.
    pub fn skip_to(&mut self, key: &[u8]) {
        self.report(None);
        self.source = Source::Listed(vec::IntoIter::default());
        self.rest = Some(self.whole.clone().from(key));
    }

    /// Ends before the range does.
    pub fn finish(mut self) {
        self.report(None);
    }

    fn begin_part(&mut self, rest: KeyRange) -> Result<()> {
        let ahead = self.state.dead_ranges.ahead(rest.first());
        self.is_unknown = matches!(ahead, Ahead::Unknown(_));
        let (end, live) = match ahead {
            Ahead::Unknown(end) => (end, None),
            Ahead::Known { live, end, since, records_max } => {
                (Some(end), self.gather_deleted(since, records_max).map(|()| live))
            }
        };
        self.part = end.iter().fold(rest.clone(), |part, end| part.before(end));
        self.rest = end.map(|end| rest.from(&end));
        self.last = None;
        self.source = match live {
            None => {
                Source::All(Box::new(KeysInOrder::of(self.view, self.pinned, &self.part, self.position)?))
            }
            Some(mut keys) => {
                let deleted = self.deleted.range(Bytes::copy_from_slice(self.part.first())..);
                keys.retain(|key| self.part.ends_after(key));
                keys.extend(deleted.take_while(|key| self.part.ends_after(key)).cloned());
                keys.sort();
                keys.dedup();
                Source::Listed(keys.into_iter())
            }
        };
        Ok(())
    }

    /// A key that is live at the scan's position and not at `end` was deleted in between: gathers those keys, if that pays.
    fn gather_deleted(&mut self, end: Seq, records_max: u64) -> Option<()> {
        if end <= self.deleted_end {
            return Some(());
        }
        if end.0 - self.deleted_end.0 > records_max {
            return None;
        }
        // The scan's own view may be older than these records.
        let view = self.state.view.load();
        for (_, write) in view.writes(self.deleted_end..end)? {
            if self.deleted.len() > DELETED_SINCE_MAX {
                return None;
            }
            if write.op == Op::Delete && self.whole.first() <= write.key && self.whole.ends_after(write.key) {
                self.deleted.insert(Bytes::copy_from_slice(write.key));
            }
        }
        self.deleted_end = end;
        Some(())
    }

    /// Ends the dead range that is being found: before `end`, or else behind the key that was passed last.
    fn report(&mut self, end: Option<Bytes>) {
        if let Some(Found { start, live, dead, .. }) = self.found.take()
            && dead >= self.state.dead_ranges.limits.dead_min
            && let Some(end) = end.or_else(|| self.last.as_deref().map(successor))
        {
            self.state.remember_dead(DeadRange::new(&start, &end, self.position, &live, dead));
        }
    }
}
