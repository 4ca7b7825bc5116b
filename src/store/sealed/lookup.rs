//! The sealed versions of one key.

use std::{ops::ControlFlow, sync::Arc};

use base::memory::Meter;
use types::{Op, Record, Seq, Versions, error::Result};

use super::{ListedSegment, Lookup, Missing, Pinned, Sealed, end_of, stream_rows};
use crate::segment::{Segment, Version};

/// The newest version of a key among those `segments` whose key tables may have it.
fn newest_among(segments: &[Arc<ListedSegment>], key: &[u8], lookup: &Lookup) -> Result<Option<(Seq, Op)>> {
    for segment in segments.iter().rev() {
        if segment.may_store(lookup)?
            && let Some(version) = segment.open()?.newest(key, Seq(u64::MAX))?
        {
            return Ok(Some((version.seq, version.op)));
        }
    }
    Ok(None)
}

impl Sealed {
    /// The newest sealed version of a key, tombstones included.
    ///
    /// # Errors
    /// [`Io`](types::error::Code::Io), [`Corrupt`](types::error::Code::Corrupt).
    pub fn newest(&self, key: &[u8]) -> Result<Option<(Seq, Op)>> {
        self.newest_in(&self.pin(), key)
    }

    fn newest_in(&self, pinned: &Pinned, key: &[u8]) -> Result<Option<(Seq, Op)>> {
        let lookup = Lookup::of(key);
        let stored = self.newest_stored(pinned, key, &lookup)?;
        // A client can put an event's key before that position exists, or overwrite it later: the higher position wins.
        if lookup.named > stored.map(|(seq, _)| seq)
            && let Some(event) = pinned.keyless_event(key)?
        {
            return Ok(Some((event, Op::Put)));
        }
        Ok(stored)
    }

    /// A version of a key that no key table has a newer one than; none if no key table has the key.
    fn newest_stored(&self, pinned: &Pinned, key: &[u8], lookup: &Lookup) -> Result<Option<(Seq, Op)>> {
        let unindexed = newest_among(pinned.unindexed(), key, lookup)?;
        if unindexed.is_some() || key.starts_with(stream_rows::PREFIX) {
            return Ok(unindexed);
        }
        match pinned.index.newest(key) {
            Ok(newest) => {
                Ok(newest.map(|newest| (newest.seq, if newest.is_tombstone { Op::Delete } else { Op::Put })))
            }
            Err(error) => {
                self.doubt(&error);
                // Slow, and right whatever has become of the index.
                newest_among(&pinned.segments[..pinned.indexed.min(pinned.segments.len())], key, lookup)
            }
        }
    }

    /// The newest version of a key below `position`, tombstones included.
    ///
    /// # Errors
    /// As [`Sealed::newest`].
    pub fn version_below(&self, key: &[u8], position: Seq, meter: Meter<'_>) -> Result<Option<Record>> {
        let segments = self.segments.load();
        if end_of(&segments) <= position {
            if let Some(record) = self.hot.get(key, &segments)
                && !self.withheld().has_any(record.seq..record.seq.plus(1))
            {
                return Ok(Some(record));
            }
            match self.newest(key)? {
                None => return Ok(None),
                Some((seq, _)) if seq < position => {
                    let record = self.record_with(seq, meter)?;
                    if let Some(record) = record.as_ref().filter(|_| seq < end_of(&segments)) {
                        self.hot.keep(record, segments.len());
                    }
                    return Ok(record);
                }
                // More was sealed meanwhile, with a newer version than was asked for.
                Some(_) => {}
            }
        }
        let mut versions = Versions::at_most(1, usize::MAX);
        self.versions_below(key, position, &mut versions, meter)?;
        Ok(versions.into_records().pop())
    }

    /// Adds a key's versions below `position` to `versions`, newest first, until it is full.
    ///
    /// # Errors
    /// As [`Sealed::newest`].
    pub fn versions_below(
        &self,
        key: &[u8],
        position: Seq,
        versions: &mut Versions,
        meter: Meter<'_>,
    ) -> Result<()> {
        if versions.is_full() {
            return Ok(());
        }
        let mut missing = Missing::default();
        self.visit_versions(key, position, |segment, version| {
            if let Some(stored) = missing.without(segment.record_with(version.seq, meter))? {
                versions.push(stored.record);
            }
            let is_done = versions.is_full() || missing.is_full();
            Ok(if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        missing.done()
    }

    /// Shows `visit` a key's versions below `position`, newest first, until it breaks. No record is read.
    ///
    /// # Errors
    /// As [`Sealed::newest`], and those of `visit`.
    pub fn visit_versions(
        &self,
        key: &[u8],
        position: Seq,
        mut visit: impl FnMut(&Segment, Version) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let (pinned, lookup) = (self.pin(), Lookup::of(key));
        // The index spares the filters of all segments behind the newest stored version.
        let stored_end =
            self.newest_stored(&pinned, key, &lookup)?.map_or(Seq(0), |(seq, _)| seq.plus(1).min(position));
        let below = pinned.segments.partition_point(|segment| segment.summary().head.first_seq < stored_end);
        let (older, newer) = pinned.segments.split_at(below);
        let named = lookup.named.filter(|seq| *seq < position);
        let of_event = named
            .and_then(|seq| super::segment_of(newer, seq).filter(|segment| segment.may_have_event_at(seq)));
        for segment in of_event.into_iter().chain(older.iter().rev()) {
            if !segment.may_hold(&lookup)? {
                continue;
            }
            let segment = segment.open()?;
            for version in segment.versions(key, position) {
                if visit(&segment, version?)?.is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
