//! Walking a segment: records in order, versions of a key backwards, keys in order.
//!
//! Each walk holds one block at a time and ends after its first error.

use std::ops::{ControlFlow, Deref, Range};

use base::memory::Meter;
use bytes::Bytes;
use types::{
    ColdBlock, Op, Record, Seq,
    error::{Error, Result},
};

use super::{
    Caching, LentRecord, RecordWalk, Segment, StoredRecord, Version,
    contents::Kind,
    key_block::{KeyBlockView, PackedVersion},
};

/// Stored bytes of cold blocks that are asked for together.
pub(super) const AHEAD_BYTES_MAX: u32 = 512 << 10;

/// Who has so many records still to come goes through the segment.
const WALK_RECORDS: usize = 64;

/// Records in order; [`Segment::records`].
#[derive(Debug)]
pub struct Records<'a> {
    segment: &'a Segment,
    /// Numbers still to come.
    left: Range<u32>,
    /// The block of the next keyed one, if it was that of the last: its number, its bytes, the slots still to come.
    block: Option<(u32, Bytes, Range<usize>)>,
    events: RecordWalk<'a>,
}

impl<'a> Records<'a> {
    pub(super) fn new(segment: &'a Segment, left: Range<u32>) -> Self {
        Self { segment, left, block: None, events: RecordWalk::new(segment, Caching::Fill) }
    }

    /// Charges large values to `meter`.
    pub const fn metered(mut self, meter: Meter<'a>) -> Self {
        self.events.meter = meter;
        self
    }

    fn read(&mut self, number: u32) -> Result<StoredRecord> {
        let segment = self.segment;
        segment.check_kept(segment.seq_of(number))?;
        let run = self.events.kept.first_run(segment, &(number..number + 1))?;
        if !run.is_keyed() {
            let mut record = None;
            let _ = self.events.visit_events(run, (None, self.left.end), &mut |event| {
                let LentRecord { seq, op, timestamp_ms, key, share_value, .. } = *event;
                record = Some(Record {
                    seq,
                    op,
                    timestamp_ms,
                    key: Bytes::copy_from_slice(key),
                    value: share_value(),
                });
                ControlFlow::Continue(())
            })?;
            return Ok(StoredRecord {
                record: record.ok_or_else(|| segment.no_block())?,
                value_commitment: None,
            });
        }
        let (block_number, block, slots) = match self.block.take() {
            Some(block) => block,
            None => {
                let (block_number, slot, slots) = segment.record_block(run.ordinal)?;
                let ordinals = run.ordinal..run.ordinal + (self.left.end - number);
                let block = segment.block(block_number).map_err(|error| segment.ahead(&ordinals, error))?;
                (block_number, block, slot..slots)
            }
        };
        let seq = segment.summary().head.first_seq.plus(u64::from(number));
        let record = segment.stored(seq, block_number, &block, slots.start, self.events.meter)?;
        if slots.len() > 1 {
            self.block = Some((block_number, block, slots.start + 1..slots.end));
        }
        Ok(record)
    }
}

impl Segment {
    /// Where the block of the first of these keyed ordinals is cold, those that are wanted next are, too: all are asked for at once.
    pub(super) fn ahead(&self, left: &Range<u32>, error: Error) -> Error {
        let Some(cold) = error.cold_blocks().first().copied() else { return error };
        // A long walk will soon want the following records, too.
        let end = if left.len() < WALK_RECORDS { left.end } else { u32::MAX };
        let mut bytes = 0;
        let mut blocks = vec![cold];
        for block in cold.block..self.directory.blocks {
            let Ok(at) = self.entry(block) else { break };
            if at.kind != Kind::Records {
                continue;
            }
            bytes += at.stored_bytes;
            if block == cold.block {
                continue;
            }
            if at.first < left.start || at.first >= end || bytes > AHEAD_BYTES_MAX {
                break;
            }
            blocks.push(ColdBlock { block, ..cold });
        }
        Error::cold(blocks)
    }
}

impl Iterator for Records<'_> {
    type Item = Result<StoredRecord>;

    fn next(&mut self) -> Option<Self::Item> {
        let number = self.left.next()?;
        let record = self.read(number);
        if record.is_err() {
            self.left = 0..0;
        }
        Some(record)
    }
}

/// Versions of a key, newest first; [`Segment::versions`].
#[derive(Debug)]
pub struct Versions<'a> {
    segment: &'a Segment,
    key: &'a [u8],
    /// Versions below this are still to come; `None` when none is.
    before: Option<PackedVersion>,
    /// The block of the last one.
    block: Option<(usize, Bytes)>,
}

impl<'a> Versions<'a> {
    pub(super) fn new(segment: &'a Segment, key: &'a [u8], before: u32) -> Self {
        Self { segment, key, before: Some(PackedVersion(before << 1)), block: None }
    }

    /// The newest version below `before`.
    fn find(&mut self, before: PackedVersion) -> Result<Option<PackedVersion>> {
        let event =
            self.segment.keyless_event(self.key)?.map(|seq| self.segment.number_of(seq)).transpose()?;
        let event = event.map(|number| PackedVersion::new(number, Op::Put)).filter(|event| *event < before);
        Ok(self.find_stored(before)?.max(event))
    }

    /// The same of the key table: in the block that the index names, or nowhere.
    fn find_stored(&mut self, before: PackedVersion) -> Result<Option<PackedVersion>> {
        let segment = self.segment;
        let Some(at) = segment.key_block_of(self.key, before)? else { return Ok(None) };
        let number = segment.key_block(at)?;
        let number = number.ok_or_else(|| segment.corrupt(0, "the key index refers to a missing block"))?;
        let block = match self.block.take() {
            Some((held, block)) if held == at => block,
            _ => segment.block(number)?,
        };
        let view = KeyBlockView::open(&block).map_err(|what| segment.corrupt_block(number, what))?;
        let found = view.find(self.key).and_then(|row| view.newest(row, before));
        self.block = Some((at, block));
        Ok(found)
    }
}

impl Iterator for Versions<'_> {
    type Item = Result<Version>;

    fn next(&mut self) -> Option<Self::Item> {
        let before = self.before.take()?;
        let found = self.find(before).transpose()?;
        Some(found.map(|version| {
            self.before = Some(version);
            self.segment.version(version)
        }))
    }
}

/// One key of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEntry {
    /// The key, a slice of a block.
    pub key: Bytes,
    /// Its newest version in the segment; a tombstone is one.
    pub newest: Version,
}

/// The keys of a segment's key table in order. `S` borrows or shares the segment.
#[derive(Debug)]
pub struct StoredKeys<S> {
    segment: S,
    /// None where not even cached blocks are used.
    caching: Option<Caching>,
    /// The place of the next block among key blocks, and the rows of this one that are still to come.
    next_block: usize,
    block: Bytes,
    rows: std::vec::IntoIter<KeyPlace>,
}

/// Where a key lies in its block, and its newest version there.
type KeyPlace = (Range<usize>, PackedVersion);

impl<S: Deref<Target = Segment>> StoredKeys<S> {
    /// All of them, around the cache.
    pub fn new(segment: S) -> Self {
        Self { segment, caching: None, next_block: 0, block: Bytes::new(), rows: Default::default() }
    }

    /// Those from `start` on.
    ///
    /// # Errors
    /// As [`Segment::keys_from`].
    pub fn from(segment: S, start: &[u8], caching: Caching) -> Result<Self> {
        let mut keys = Self { caching: Some(caching), ..Self::new(segment) };
        keys.next_block = keys.segment.key_block_of(start, PackedVersion(0))?.unwrap_or(0);
        while keys.peek()?.is_some_and(|key| key < start) {
            keys.rows.next();
        }
        Ok(keys)
    }

    /// The key of the next row, from the next block if it must be.
    #[inline]
    fn peek(&mut self) -> Result<Option<&[u8]>> {
        if self.rows.as_slice().is_empty() {
            self.load_block()?;
        }
        Ok(self.rows.as_slice().first().map(|(key, _)| &self.block[key.clone()]))
    }

    /// Decodes the next block, if there is one.
    fn load_block(&mut self) -> Result<()> {
        let segment = &*self.segment;
        let Some(number) = segment.key_block(self.next_block)? else { return Ok(()) };
        let corrupt = |what| segment.corrupt_block(number, what);
        self.block = self
            .caching
            .map_or_else(|| segment.load(number), |caching| segment.block_with(number, caching))?;
        self.next_block += 1;
        let view = KeyBlockView::open(&self.block).map_err(corrupt)?;
        let mut rows = Vec::with_capacity(view.len());
        for row in 0..view.len() {
            let (key, newest) =
                view.key_and_newest(row).ok_or_else(|| corrupt("a key row points outside its block"))?;
            let at = key.as_ptr().addr() - self.block.as_ptr().addr();
            rows.push((at..at + key.len(), newest));
        }
        self.rows = rows.into_iter();
        Ok(())
    }

    #[inline]
    fn advance(&mut self) -> Result<Option<KeyEntry>> {
        self.peek()?;
        while let Some((key, newest)) = self.rows.next() {
            let key = self.block.slice(key);
            // The last key of a block may have newer versions in the next.
            if !self.rows.as_slice().is_empty() || self.peek()? != Some(&key[..]) {
                return Ok(Some(KeyEntry { key, newest: self.segment.version(newest) }));
            }
        }
        Ok(None)
    }
}

impl<S: Deref<Target = Segment>> Iterator for StoredKeys<S> {
    type Item = Result<KeyEntry>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let entry = self.advance();
        if entry.is_err() {
            self.next_block = usize::MAX;
        }
        entry.transpose()
    }
}

impl Segment {
    fn version(&self, version: PackedVersion) -> Version {
        let seq: Seq = self.summary().head.first_seq.plus(u64::from(version.number()));
        Version { seq, op: version.op() }
    }
}
