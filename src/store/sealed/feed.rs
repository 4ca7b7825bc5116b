//! Feeding the index: the key tables and streams of several segments, merged into one run.
//!
//! The larger the runs the less the index merges, and the fewer there are to look a key up in. So a run takes all that
//! waits, and is due when enough keys do: soon on a quiet ledger, while many records come in only when many segments
//! wait. Until it is in, those segments' filters and key tables answer.

use std::{
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use base::threads::rest;
use types::{Op, error::Result};

use super::{ListedSegment, Pinned, Sealed, stream_rows};
use crate::{
    index::{self, Index, IndexError, IndexOptions, Newest, Position, Row, merge},
    segment::{KeyEntry, Segment, StoredKeys},
};

/// On a quiet ledger a run is due when this many keys wait for it.
const RUN_KEYS_MIN: u64 = 2_000_000;

/// Or this many segments, each of which a lookup has to ask.
const RUN_SEGMENTS_MIN: usize = 8;

/// Under a load a run is due when this many segments wait: some 10 million small records.
const RUN_SEGMENTS_OF_LOAD: usize = 16;

/// Segments that may wait for the index: each is one more filter that a lookup asks. Above it sealing waits, and with it, in
/// the end, writers. Under a load, half a run's worth comes while one is fed.
pub const UNINDEXED_MAX: usize = 128;

/// The most segments of a run: each is one block in memory while it is merged.
const RUN_SEGMENTS_MAX: usize = 64;

impl Sealed {
    /// How many segments the index does not cover yet.
    #[must_use]
    pub fn unindexed(&self) -> usize {
        let Pinned { segments, indexed, .. } = self.pin();
        segments.len().saturating_sub(indexed)
    }

    /// Feeds the index one run, if one is due; whether it did. It takes seconds: for a thread of its own. Under a load,
    /// when segments come one soon after the other, a run waits for more of them.
    ///
    /// # Errors
    /// A segment that cannot be read. What the index itself cannot do is told to the log and tried again, with
    /// a new index if need be.
    pub fn feed_index(&self, is_load: bool) -> Result<bool> {
        match is_load {
            true => self.feed_index_with(u64::MAX, RUN_SEGMENTS_OF_LOAD),
            false => self.feed_index_with(RUN_KEYS_MIN, RUN_SEGMENTS_MIN),
        }
    }

    /// As [`Sealed::feed_index`], with a run due when so many keys or segments wait.
    pub(crate) fn feed_index_with(&self, keys_min: u64, segments_min: usize) -> Result<bool> {
        let is_closed = || self.is_closed.load(Ordering::Acquire);
        if is_closed() || self.doubted.load(Ordering::Acquire) && !self.recover_index() {
            return Ok(false);
        }
        let Pinned { segments, index, indexed, .. } = self.pin();
        let waiting = segments.get(indexed..).unwrap_or_default();
        let keys: u64 = waiting.iter().map(|segment| segment.summary().keys).sum();
        if keys < keys_min && waiting.len() < segments_min {
            self.note_index_works();
            return Ok(false);
        }
        match ingest(self, &index, waiting) {
            Ok(()) => {
                self.note_index_works();
                Ok(!waiting.is_empty())
            }
            Err(IndexError::Source(error)) => Err(error),
            Err(_) if is_closed() => Ok(false),
            Err(error @ IndexError::NoRoom { .. }) => {
                if self.outage.note(error.to_string()) {
                    base::warn!(%error, "indexing of new segments is paused; reads will be slower");
                }
                Ok(false)
            }
            Err(error) => {
                self.doubt(&error);
                Ok(false)
            }
        }
    }

    /// Merges runs of the index, if enough have gathered; whether it did. It takes from seconds to minutes: for a thread
    /// of its own, behind all others. What goes wrong is the index's trouble, as in [`Sealed::feed_index`].
    pub fn merge_index(&self) -> bool {
        let index = self.index.load_full();
        index.merge_runs().unwrap_or_else(|error| {
            self.doubt(&error);
            false
        })
    }

    /// Throws the index away and feeds a new one all segments, on request. `told` hears how many segments it
    /// covers, before the first run and after each. It takes seconds for every million keys.
    ///
    /// # Errors
    /// A segment that cannot be read, an index that cannot be written. What the new index has by then stays,
    /// and the next start goes on from there.
    pub fn reindex(&self, mut told: impl FnMut(usize)) -> Result<()> {
        self.renew_index(Index::rebuild_from_scratch)?;
        loop {
            let Pinned { segments, index, indexed, .. } = self.pin();
            told(indexed);
            let waiting = segments.get(indexed..).unwrap_or_default();
            if waiting.is_empty() {
                return Ok(());
            }
            ingest(self, &index, waiting)?;
            while index.merge_runs()? {}
        }
    }

    fn note_index_works(&self) {
        // A lookup may have met another failure meanwhile.
        if !self.doubted.load(Ordering::Acquire) && self.outage.end() {
            base::info!("the index has recovered");
        }
    }

    /// Opens the index again, or begins an empty one in the place of a damaged one; whether there is one. What is there
    /// otherwise is in memory and stays empty, because it might not find room there.
    fn recover_index(&self) -> bool {
        if self.index_rests_for().is_some() {
            return false;
        }
        self.doubted.store(false, Ordering::Release);
        let is_damaged = self.is_index_damaged.load(Ordering::Acquire);
        let open = if is_damaged { Index::rebuild_from_scratch } else { Index::open };
        self.renew_index(open).inspect_err(|error| self.doubt(error)).is_ok()
    }

    fn renew_index(&self, open: fn(&Path, IndexOptions) -> index::Result<Index>) -> index::Result<()> {
        let fresh = match &self.index_dir {
            None => Index::in_memory(self.index_options),
            Some(path) => {
                let old = self.index.swap(Arc::new(Index::in_memory(self.index_options)));
                old.close();
                close_files(old);
                open(path, self.index_options)?
            }
        };
        self.is_index_damaged.store(false, Ordering::Release);
        self.index.store(Arc::new(fresh));
        Ok(())
    }
}

/// Waits for those who still read from an index, or merge it, and are soon done: its files are closed with the last.
fn close_files(index: Arc<Index>) {
    const LOOK_EVERY: Duration = Duration::from_millis(2);
    const LOOKS: u32 = 1_000;
    for _ in 0..LOOKS {
        if Arc::strong_count(&index) == 1 {
            return;
        }
        rest(LOOK_EVERY);
    }
}

/// Feeds one run of the segments that wait.
fn ingest(sealed: &Sealed, index: &Index, waiting: &[Arc<ListedSegment>]) -> index::Result<()> {
    let run = &waiting[..waiting.len().min(RUN_SEGMENTS_MAX)];
    let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(()) };
    let (from, last) = (first.summary().head.first_seq, last.summary());
    let to = Position { end_seq: last.end_seq, segment: last.head.id };
    let mut sources = Vec::new();
    for listed in run {
        let segment = listed.open().map_err(IndexError::Source)?;
        if segment.has_streams() {
            sources.push(Source::new(sealed, listed, Rows::of_streams, Arc::clone(&segment)));
        }
        sources.push(Source::new(sealed, listed, Rows::of_keys, segment));
    }
    index.ingest(from, to, merge(sources).map_err(IndexError::Source)?).map(drop)
}

/// One kind of rows of one segment.
enum Rows {
    Keys(StoredKeys<Arc<Segment>>),
    Streams(Box<dyn Iterator<Item = Result<Row>>>),
}

impl Rows {
    fn of_keys(segment: Arc<Segment>) -> Self {
        Self::Keys(StoredKeys::new(segment))
    }

    fn of_streams(segment: Arc<Segment>) -> Self {
        Self::Streams(Box::new(stream_rows::of_segment(segment)))
    }

    #[inline]
    fn next(&mut self) -> Option<Result<Row>> {
        match self {
            Self::Keys(keys) => Some(keys.next()?.map(row)),
            Self::Streams(rows) => rows.next(),
        }
    }
}

/// Rows on their way into a run. That takes seconds, in which tiering may remove the segment's file: the rows then go on in
/// the stub that has taken its place.
struct Source<'a> {
    sealed: &'a Sealed,
    listed: Arc<ListedSegment>,
    begin: fn(Arc<Segment>) -> Rows,
    rows: Rows,
    given: usize,
}

impl<'a> Source<'a> {
    fn new(
        sealed: &'a Sealed,
        listed: &Arc<ListedSegment>,
        begin: fn(Arc<Segment>) -> Rows,
        segment: Arc<Segment>,
    ) -> Self {
        Self { sealed, listed: Arc::clone(listed), begin, rows: begin(segment), given: 0 }
    }

    #[cold]
    fn go_on_in(&mut self, successor: Arc<ListedSegment>) -> Result<Option<Row>> {
        self.listed = successor;
        self.rows = (self.begin)(self.listed.open()?);
        for _ in 0..self.given {
            self.rows.next().transpose()?;
        }
        self.rows.next().transpose()
    }
}

impl Iterator for Source<'_> {
    type Item = Result<Row>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let mut row = self.rows.next()?;
        if row.is_err()
            && let Some(now) = self.sealed.segment(self.listed.summary().id())
            && !Arc::ptr_eq(&now, &self.listed)
        {
            row = self.go_on_in(now).transpose()?;
        }
        self.given += 1;
        Some(row)
    }
}

pub(super) fn row(entry: KeyEntry) -> Row {
    let newest = Newest { seq: entry.newest.seq, is_tombstone: entry.newest.op == Op::Delete };
    Row { key: entry.key, newest }
}

#[cfg(test)]
mod tests {
    use base::env::real::RealIo;
    use types::{SegmentId, Seq};

    use super::*;
    use crate::sealed::{SealedOptions, cold::cache::ColdCacheOptions};

    #[test]
    fn only_a_damaged_index_is_thrown_away() {
        let position = Position { end_seq: Seq(1), segment: SegmentId(0) };
        for (error, left) in [
            (IndexError::Refused { path: "index".into(), why: "no space left".into() }, Some(position)),
            (IndexError::Damaged { path: "index".into(), why: "a flipped bit".into() }, None),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let options = SealedOptions {
                block_cache_bytes: 1 << 20,
                hot_cache_bytes: 1 << 20,
                index: IndexOptions { cache_bytes: 1 << 20, hash_seed: 1 },
                cold: ColdCacheOptions::default(),
            };
            let sealed = Sealed::open(Arc::new(RealIo), dir.path(), options).unwrap();
            let row = Row { key: "key".into(), newest: Newest { seq: Seq(0), is_tombstone: false } };
            sealed.index.load().ingest(Seq(0), position, [Ok(row)]).unwrap();
            sealed.doubt(&error);
            sealed.feed_index(false).unwrap();
            assert_eq!((sealed.index.load().position(), sealed.index_trouble()), (left, None), "{error}");
        }
    }
}
