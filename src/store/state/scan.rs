//! Keys in byte order: merges the sorted runs of the memtables with the sealed keys.

use std::iter::{self, Peekable};

use base::memory::Meter;
use bytes::Bytes;
use types::{Op, Seq, end_of_unlisted, error::Result};

use super::{
    State,
    candidates::Candidates,
    memtable::Memtable,
    newer_keys::NewerKeys,
    record::{Page, Record, Scan},
    removed_before::RemovedBefore,
    values::{Values, without_value},
    view::View,
};
use crate::{
    index::{KeyRange, Newest},
    sealed::{self, Missing, Pinned, Sealed},
};

/// Keys that one page looks at, deleted ones included: a page ends after some milliseconds, also where
/// nothing is left but tombstones.
pub(super) const SCAN_KEYS_MAX: usize = 1 << 15;

/// How far a page looks ahead of a cold record where the disk cache is small: in cold blocks, and in records that are here.
/// Blocks from further ahead would push out those that the next pages need first.
const AHEAD_BLOCKS_MAX: usize = 64;
const AHEAD_RECORDS_MAX: usize = 32;

impl State {
    /// A page of live keys in byte order, as of `position`.
    pub(super) fn scan_at(
        &self,
        scan: &Scan,
        position: Seq,
        values: Values,
        meter: Meter<'_>,
    ) -> Result<Page> {
        let mut range = KeyRange::prefix(&scan.prefix);
        range = scan.start.iter().fold(range, |range, start| range.from(start));
        range = scan.after.iter().fold(range, |range, after| range.after(after));
        range = scan.end.iter().fold(range, |range, end| range.before(end));
        let (view, sealed) = (self.view.load(), &*self.sealed);
        let pinned = sealed.pin();
        let mut keys = Candidates::of(self, &view, &pinned, &range, position);
        let mut page = Page { position, ..Page::default() };
        let (mut bytes, mut visited) = (0, 0);
        let mut last = Bytes::new();
        let (mut missing, mut newer) = (Missing::default(), NewerKeys::default());
        let mut removed = RemovedBefore::new(self, position);
        while let Some((key, newest_sealed)) = keys.next()? {
            if let Some(end) = end_of_unlisted(&key).filter(|_| end_of_unlisted(&scan.prefix).is_none()) {
                // One seek, however many audit records there are.
                keys.skip_to(end);
                continue;
            }
            let is_far_ahead =
                missing.blocks() >= AHEAD_BLOCKS_MAX || page.records.len() >= AHEAD_RECORDS_MAX;
            if missing.is_full() || (!missing.is_empty() && is_far_ahead && !sealed.cold().is_large()) {
                break;
            }
            if page.records.len() + missing.len() >= scan.limit
                || bytes >= scan.bytes_max
                || visited >= SCAN_KEYS_MAX
            {
                page.next = Some(last);
                break;
            }
            let version = view
                .live_version(sealed, &key, newest_sealed, position, (values, meter), &mut newer)
                .or_else(|error| removed.excuse(&key, newest_sealed, error, meter).map(|()| None));
            // Reading the page again would need all of its blocks at once. The next page begins with the download.
            if visited > 0
                && missing.is_empty()
                && version.as_ref().is_err_and(|error| !error.cold_blocks().is_empty())
            {
                (page.next, page.ends_before_cold) = (Some(last), true);
                break;
            }
            let version = missing.without(version)?;
            keys.pass(&key, !matches!(version, Some(None)));
            if let Some(record) = version.flatten() {
                bytes += record.key.len() + record.value.len();
                page.records.push(record);
            }
            last = key;
            visited += 1;
        }
        keys.finish();
        missing.done()?;
        Ok(page)
    }

    /// How many of the first keys of `range` count and are live at `position`, and where to go on.
    pub(super) fn count_at(
        &self,
        view: &View,
        range: &KeyRange,
        position: Seq,
        mut counts: impl FnMut(&[u8]) -> bool,
    ) -> Result<(u64, Option<Bytes>)> {
        let sealed = &*self.sealed;
        let pinned = sealed.pin();
        let mut keys = Candidates::of(self, view, &pinned, range, position);
        let (mut live, mut last, mut newer) = (0, Bytes::new(), NewerKeys::default());
        for _ in 0..SCAN_KEYS_MAX {
            let Some((key, newest_sealed)) = keys.next()? else { return Ok((live, None)) };
            last = key.clone();
            if let Some(end) = end_of_unlisted(&key) {
                keys.skip_to(end);
                continue;
            }
            let is_live = view.is_live(sealed, &key, newest_sealed, position, &mut newer)?;
            keys.pass(&key, is_live);
            live += u64::from(is_live && counts(&key));
        }
        keys.finish();
        Ok((live, Some(last)))
    }
}

impl View {
    /// The version of a key that was live at `position`, knowing its newest sealed one.
    fn live_version(
        &self,
        sealed: &Sealed,
        key: &[u8],
        newest: Option<Newest>,
        position: Seq,
        (values, meter): (Values, Meter<'_>),
        newer: &mut NewerKeys,
    ) -> Result<Option<Record>> {
        let version = match (self.version_in_memory(key, position), newest) {
            (Some(version), _) => Some(version),
            (None, None) => None,
            (None, Some(newest)) if newest.seq < position => {
                newer.note_older();
                if newest.is_tombstone {
                    None
                } else if values == Values::Skip {
                    Some(without_value(key, newest.seq, Op::Put))
                } else {
                    sealed.record_with(newest.seq, meter)?
                }
            }
            (None, Some(_)) => newer.version_below(sealed, key, position, values, meter)?,
        };
        Ok(version.filter(|version| version.op == Op::Put))
    }

    /// Whether [`View::live_version`] has one; makes no record where it can.
    pub(super) fn is_live(
        &self,
        sealed: &Sealed,
        key: &[u8],
        newest: Option<Newest>,
        position: Seq,
        newer: &mut NewerKeys,
    ) -> Result<bool> {
        Ok(match (self.version_in_memory(key, position), newest) {
            (Some(version), _) => version.op == Op::Put,
            (None, Some(newest)) if newest.seq < position => {
                newer.note_older();
                !newest.is_tombstone
            }
            (None, newest) => self
                .live_version(sealed, key, newest, position, (Values::Skip, Meter::NONE), newer)?
                .is_some(),
        })
    }
}

/// All keys in byte order, each once, with its newest sealed version.
pub(super) struct KeysInOrder<'a> {
    in_memory: MemoryKeys<'a>,
    in_files: Peekable<sealed::Keys<'a>>,
}

impl<'a> KeysInOrder<'a> {
    pub fn of(view: &'a View, pinned: &'a Pinned, range: &KeyRange, position: Seq) -> Result<Self> {
        Ok(Self::with(view, pinned.keys(range)?, range, position))
    }

    pub fn with(view: &'a View, sealed: sealed::Keys<'a>, range: &KeyRange, position: Seq) -> Self {
        Self { in_memory: MemoryKeys::of(view, range, position), in_files: sealed.peekable() }
    }

    pub fn next(&mut self) -> Result<Option<(Bytes, Option<Newest>)>> {
        let in_file = match self.in_files.peek() {
            None => None,
            Some(Ok(row)) => Some(&row.key),
            Some(Err(error)) => return Err(error.clone()),
        };
        let Some(key) = in_file.into_iter().chain(self.in_memory.peek()).min().cloned() else {
            return Ok(None);
        };
        self.in_memory.pass(&key);
        let row = self.in_files.next_if(|row| row.as_ref().is_ok_and(|row| row.key == key));
        Ok(Some((key, row.and_then(Result::ok).map(|row| row.newest))))
    }
}

/// Keys of the memtables in byte order. One cursor a sorted run, each at the next key of the range.
struct MemoryKeys<'a> {
    range: KeyRange,
    cursors: Vec<Cursor<'a>>,
}

struct Cursor<'a> {
    key: Bytes,
    at: usize,
    table: &'a Memtable,
    run: super::keys::Run,
}

impl<'a> MemoryKeys<'a> {
    fn of(view: &'a View, range: &KeyRange, position: Seq) -> Self {
        // Newer memtables have nothing below the position, and need not be sorted.
        let tables = view.memtables().filter(|table| table.first_seq() < position);
        let runs = tables.flat_map(|table| iter::repeat(table).zip(table.key_runs()));
        let cursors = runs.filter_map(|(table, run)| {
            let at = run.partition_point(|&seq| table.key(seq)[..] < *range.first());
            let key = table.key(*run.get(at)?);
            range.ends_after(&key).then_some(Cursor { key, at, table, run })
        });
        Self { range: range.clone(), cursors: cursors.collect() }
    }

    fn peek(&self) -> Option<&Bytes> {
        self.cursors.iter().map(|cursor| &cursor.key).min()
    }

    /// Goes on behind a key, which several memtables may have.
    fn pass(&mut self, key: &Bytes) {
        self.cursors.retain_mut(|cursor| {
            if cursor.key != key {
                return true;
            }
            cursor.at += 1;
            let Some(&seq) = cursor.run.get(cursor.at) else { return false };
            cursor.key = cursor.table.key(seq);
            self.range.ends_after(&cursor.key)
        });
    }
}
