//! Writing a segment.
//!
//! Takes records in order and their leaf hashes, gives a durable file under its final name, or nothing that a reader
//! would take for a segment. Records, values and leaf hashes are written past the page cache: most are in memory as
//! long as they are new, and are read seldom later. Memory is some 15 megabytes of blocks
//! on their way to the file, a stripe of events, and every keyed record's key (48 bytes and the key). It blocks; it
//! does not know the tree.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use base::env::{Appender, Io, OpenMode};
use bytes::Bytes;
use proof::stream_name::{SEQ_DIGITS, StreamName, is_event};
use rkyv::rancor;
use search::piece_filter::{Builder, Outline};
use types::{
    KEY_BYTES_MAX, LogId, Op, Seq, TimestampMs, VALUE_BYTES_MAX,
    error::{Code, Error, Result},
};

use super::{
    BLOCK_BYTES, COMMITMENT_BYTES_MIN, IDEMPOTENCY_BYTES_MAX, INLINE_VALUE_BYTES_MAX, LEAF_HASH_BYTES,
    LEAVES_PER_BLOCK, Packing, RECORDS_MAX, RecordRef, SegmentHead, SegmentSummary,
    block_index::plain_end,
    contents::{Contents, Facts, Kind, Places},
    events::{Content, EventEncoder},
    format::{HEADER_BYTES, TRAILER_BYTES, Trailer, digest},
    key_block::PackedVersion,
    key_table::KeyTable,
    names::{remove, unfinished},
    notes::{self, NOTES_PER_BLOCK, Note},
    record_block::RecordBlock,
    sink::Sink,
};

/// What the end of a segment adds to its records.
#[derive(Clone, Copy, Debug)]
pub struct FinishInfo<'a> {
    /// The first entry of the log that belongs to it.
    pub first_log: LogId,
    /// The last one.
    pub last_log: LogId,
    /// The tree's frontier before its first record.
    pub frontier_before: &'a [u8],
    /// Root of the tree of all records up to its end.
    pub root_after: [u8; 32],
    /// Roots of the complete subtrees of [`SUBTREE_LEAVES`](super::SUBTREE_LEAVES) leaves whose last leaf is
    /// here, in order.
    pub subtrees: &'a [[u8; LEAF_HASH_BYTES]],
    /// Roots of the subtrees of [`HIGH_SUBTREE_LEAVES`](super::HIGH_SUBTREE_LEAVES) leaves.
    pub high_subtrees: &'a [[u8; LEAF_HASH_BYTES]],
    /// The idempotency outcomes to carry, at most [`IDEMPOTENCY_BYTES_MAX`].
    pub idempotency: &'a [u8],
    /// What else a restart at the end of this segment begins from; opaque.
    pub boundary: &'a [u8],
}

/// A segment being written. One that is dropped leaves an unfinished file, which the next writer of the same
/// segment, or [`remove_unfinished`](super::remove_unfinished), removes.
#[derive(Debug)]
pub struct SegmentWriter {
    io: Arc<dyn Io>,
    path: PathBuf,
    head: SegmentHead,
    header: [u8; HEADER_BYTES],
    sink: Sink,
    block: RecordBlock,
    leaves: Vec<u8>,
    keys: KeyTable,
    /// Only in version 2, until the last record.
    events: Option<EventEncoder>,
    /// Records pushed, and those of them that are stored with their keys.
    records: u32,
    keyed: u32,
    deletes: u32,
    raw_bytes: u64,
    first_timestamp_ms: Option<TimestampMs>,
    last_timestamp_ms: TimestampMs,
}

/// A whole segment that no reader takes for one yet. Dropping it leaves an unfinished file.
#[doc(hidden)]
#[derive(Debug)]
pub struct Unnamed {
    io: Arc<dyn Io>,
    path: PathBuf,
    summary: SegmentSummary,
    filter: Option<Vec<u8>>,
}

impl Unnamed {
    /// Gives the file its name, durably. Returns its summary, and the file of its search filter if one was built.
    ///
    /// # Errors
    /// As [`SegmentWriter::finish`].
    pub fn rename(self) -> Result<(SegmentSummary, Option<Vec<u8>>)> {
        let Self { io, path, summary, filter } = self;
        io.rename(&unfinished(&path), &path)
            .map_err(|error| Error::io(format!("renaming a temporary file to {}", path.display()), &error))?;
        // From here on this process finds the segment; after the next line every one does.
        sync_dir_of(&*io, &path)?;
        Ok((summary, filter))
    }
}

impl SegmentWriter {
    /// Begins the segment of version 1 that will be at `path`.
    ///
    /// # Errors
    /// [`Code::Io`] when the file cannot be created.
    pub fn create(io: Arc<dyn Io>, path: &Path, head: SegmentHead) -> Result<Self> {
        Self::create_with(io, path, head, &BTreeSet::new())
    }

    /// Begins a segment of version 2, whose events are of exactly these `streams`. Without streams it is of version 1.
    ///
    /// # Errors
    /// As [`SegmentWriter::create`].
    pub fn create_with(
        io: Arc<dyn Io>,
        path: &Path,
        head: SegmentHead,
        streams: &BTreeSet<StreamName>,
    ) -> Result<Self> {
        let unfinished = unfinished(path);
        // An older one may have pages that a failed sync lost and that look clean: never write over it.
        remove(&*io, &unfinished)?;
        let open = |mode| {
            let opened = io.open(&unfinished, mode);
            opened.map_err(|error| Error::io(format!("creating {}", unfinished.display()), &error))
        };
        let file = open(OpenMode::Buffered)?;
        let file = Appender::past_cache(open(OpenMode::Direct)?, file);
        // The new file has the unfinished name for good before it gets the final one: a file system that does not
        // keep such steps in order could else give the final name to what an earlier process left half written.
        sync_dir_of(&*io, path)?;
        let prefixes = streams.iter().map(|stream| Bytes::copy_from_slice(stream.prefix()));
        let events = (!streams.is_empty()).then(|| EventEncoder::new(head.first_seq, prefixes));
        let header = head.encode_with(events.is_some(), 0);
        Ok(Self {
            sink: Sink::new(file, unfinished, &header)?,
            io,
            path: path.to_path_buf(),
            head,
            header,
            block: RecordBlock::default(),
            leaves: Vec::with_capacity(LEAVES_PER_BLOCK * LEAF_HASH_BYTES),
            keys: KeyTable::default(),
            events,
            records: 0,
            keyed: 0,
            deletes: 0,
            raw_bytes: 0,
            first_timestamp_ms: None,
            last_timestamp_ms: 0,
        })
    }

    /// Compresses blocks by `packing`, if the segment's feature level allows that.
    #[must_use]
    pub const fn compressing(mut self, packing: Packing) -> Self {
        if self.head.may_be_compressed() {
            self.sink.packing = packing;
        }
        self
    }

    /// Puts the outline of the events into the search filter.
    pub fn set_outline(&mut self, outline: Outline) {
        if let Some(filter) = &mut self.sink.search_filter {
            filter.outline = outline;
        }
    }

    /// Builds the search filter of a segment of version 2 on the way, for [`Unnamed::rename`].
    #[must_use]
    pub fn filtering(mut self) -> Self {
        self.sink.search_filter = self.events.is_some().then(|| Builder::new(self.head.first_seq));
        self
    }

    /// Makes room for the keys of so many records, so that they are not moved as they come.
    pub fn reserve(&mut self, records: usize) {
        if self.events.is_none() {
            self.keys.reserve(records);
        }
    }

    /// The values of the next events are not copied if they lie in this buffer.
    pub fn share(&mut self, buffer: &Bytes) {
        if let Some(events) = &mut self.events {
            events.share(buffer.clone());
        }
    }

    /// Appends the next record with its leaf hash.
    ///
    /// # Errors
    /// [`Code::Internal`] when the record is not one that can follow the last, with nothing appended;
    /// [`Code::Io`] when the disk fails: then the writer is of no more use.
    pub fn push(&mut self, record: &RecordRef<'_>, leaf_hash: &[u8; LEAF_HASH_BYTES]) -> Result<()> {
        self.push_sent(record, leaf_hash, &[])
    }

    /// As [`SegmentWriter::push`]. Version 2 keeps the `sender` if the record is an event.
    ///
    /// # Errors
    /// As [`SegmentWriter::push`].
    pub fn push_sent(
        &mut self,
        record: &RecordRef<'_>,
        leaf_hash: &[u8; LEAF_HASH_BYTES],
        sender: &[u8],
    ) -> Result<()> {
        self.check(record)?;
        let mut is_keyless = false;
        if let Some(events) = &mut self.events {
            let RecordRef { seq, op, timestamp_ms, key, value, .. } = *record;
            let pushed = events.push((op, timestamp_ms, key), (value.len(), value), leaf_hash, sender);
            is_keyless = pushed.map_err(|what| refused(&self.path, &format!("record {seq}"), what))?;
            if !events.ready.is_empty() {
                events
                    .ready
                    .drain(..)
                    .try_for_each(|(kind, first, block)| self.sink.owned_block(kind, first, block))?;
            }
        }
        if !is_keyless {
            self.push_keyed(record, leaf_hash)?;
        }
        self.records += 1;
        self.deletes += u32::from(record.op == Op::Delete);
        self.raw_bytes += (record.key.len() + record.value.len()) as u64;
        self.first_timestamp_ms.get_or_insert(record.timestamp_ms);
        self.last_timestamp_ms = record.timestamp_ms;
        Ok(())
    }

    /// Appends events of one stream and time, each as value, leaf hash and sender. Stops before the first one that needs
    /// [`SegmentWriter::push_sent`] because it is stored with its key, and returns how many were appended.
    ///
    /// # Errors
    /// As [`SegmentWriter::push`].
    pub fn push_keyless<'a>(
        &mut self,
        prefix: &[u8],
        first_seq: Seq,
        timestamp_ms: TimestampMs,
        events: impl Iterator<Item = (&'a [u8], &'a [u8; LEAF_HASH_BYTES], &'a [u8])>,
    ) -> Result<usize> {
        let is_next =
            self.head.first_seq.plus(self.records()) == first_seq && timestamp_ms >= self.last_timestamp_ms;
        // `push_sent` says what is wrong with any other event.
        let Some(encoder) = self.events.as_mut().filter(|_| is_next) else { return Ok(0) };
        let Ok(place @ Some(_)) = encoder.place_of(prefix) else { return Ok(0) };
        let (before, key_bytes) = (self.records, prefix.len() + SEQ_DIGITS);
        for (value, leaf_hash, sender) in events {
            if value.len() > INLINE_VALUE_BYTES_MAX
                || sender.len() > u16::MAX.into()
                || self.records == RECORDS_MAX
            {
                break;
            }
            encoder.push_placed((place, timestamp_ms, key_bytes), (value.len(), value), leaf_hash, sender);
            self.records += 1;
            self.raw_bytes += (key_bytes + value.len()) as u64;
            self.first_timestamp_ms.get_or_insert(timestamp_ms);
            self.last_timestamp_ms = timestamp_ms;
        }
        encoder
            .ready
            .drain(..)
            .try_for_each(|(kind, first, block)| self.sink.owned_block(kind, first, block))?;
        Ok((self.records - before) as usize)
    }

    fn push_keyed(&mut self, record: &RecordRef<'_>, leaf_hash: &[u8; LEAF_HASH_BYTES]) -> Result<()> {
        if let Some(filter) = &mut self.sink.search_filter
            && is_event(record.op, record.key, record.seq)
        {
            filter.add_keyed(record.seq, record.value);
        }
        let mut value_block = None;
        if record.value.len() > INLINE_VALUE_BYTES_MAX {
            value_block = Some(self.sink.next_block());
            self.sink.block(Kind::Value, 0, record.value)?;
        }
        self.block.push(record, value_block);
        self.leaves.extend_from_slice(leaf_hash);
        self.keys.push(record.key, PackedVersion::new(self.records, record.op));
        self.keyed += 1;
        if self.block.bytes() >= BLOCK_BYTES {
            self.close_block()?;
        }
        if self.leaves.len() >= LEAVES_PER_BLOCK * LEAF_HASH_BYTES {
            self.close_leaves()?;
        }
        Ok(())
    }

    /// How many records the segment has.
    #[must_use]
    pub const fn records(&self) -> u64 {
        self.records as u64
    }

    fn check(&self, record: &RecordRef<'_>) -> Result<()> {
        let wrong = |what| Err(refused(&self.path, &format!("record {}", record.seq), what));
        if self.head.first_seq.0.checked_add(u64::from(self.records)) != Some(record.seq.0) {
            return wrong("its position does not follow the previous record's");
        }
        if record.timestamp_ms < self.last_timestamp_ms {
            return wrong("its timestamp is earlier than the previous record's");
        }
        if !(1..=KEY_BYTES_MAX).contains(&record.key.len()) {
            return wrong("invalid key size");
        }
        if record.value.len() > VALUE_BYTES_MAX || (record.op == Op::Delete && !record.value.is_empty()) {
            return wrong("invalid value size");
        }
        if record.value_commitment.is_some() != (record.value.len() >= COMMITMENT_BYTES_MIN) {
            return wrong("missing or unexpected value commitment");
        }
        if self.records == RECORDS_MAX || !self.keys.has_room(record.key.len()) {
            return wrong("the segment has reached the format's size limit");
        }
        Ok(())
    }

    fn close_block(&mut self) -> Result<()> {
        let first = self.keyed - self.block.len() as u32;
        // The archive has a few pointers more than its parts.
        let block = archive(&self.block, Vec::with_capacity(self.block.bytes() + 64))?;
        self.sink.owned_block(Kind::Records, first, Content::Bytes(block))?;
        self.block.clear();
        Ok(())
    }

    fn close_leaves(&mut self) -> Result<()> {
        let first = self.keyed - (self.leaves.len() / LEAF_HASH_BYTES) as u32;
        self.sink.block(Kind::Leaves, first, &self.leaves)?;
        self.leaves.clear();
        Ok(())
    }

    fn close_records(&mut self) -> Result<()> {
        if self.block.len() > 0 {
            self.close_block()?;
        }
        if !self.leaves.is_empty() {
            self.close_leaves()?;
        }
        let Some(events) = self.events.take() else { return Ok(()) };
        let blocks = events.finish().map_err(|what| refused(&self.path, "the streams", what))?;
        blocks.into_iter().try_for_each(|(kind, first, block)| self.sink.owned_block(kind, first, block))
    }

    /// Writes the notes of the records, in their order, and the block of leases unless it is empty. Call it at most once,
    /// after the last record.
    ///
    /// # Errors
    /// As [`SegmentWriter::finish`].
    pub fn annotate(&mut self, notes: &[Note], leases: &[u8]) -> Result<()> {
        self.close_records()?;
        for notes in notes.chunks(NOTES_PER_BLOCK) {
            let first = (notes[0].seq.0 - self.head.first_seq.0) as u32;
            self.sink.block(Kind::Notes, first, &notes::encode(notes))?;
        }
        if leases.is_empty() { Ok(()) } else { self.sink.block(Kind::Leases, 0, leases) }
    }

    /// Writes what remains, makes the file durable and gives it its name.
    ///
    /// # Errors
    /// [`Code::Io`] when the disk fails. Either the segment is not there or it is whole; a failed sync is
    /// never tried again, and the caller has to stop as for the log.
    pub fn finish(self, info: FinishInfo<'_>) -> Result<SegmentSummary> {
        self.finish_unnamed(info)?.rename().map(|(summary, _)| summary)
    }

    /// Writes what remains and makes the file durable, under its temporary name.
    ///
    /// # Errors
    /// As [`SegmentWriter::finish`].
    #[doc(hidden)]
    pub fn finish_unnamed(mut self, info: FinishInfo<'_>) -> Result<Unnamed> {
        self.close_records()?;
        if info.idempotency.len() > IDEMPOTENCY_BYTES_MAX {
            return Err(self.too_large("idempotency outcomes"));
        }
        self.sink.block(Kind::Idempotency, 0, info.idempotency)?;
        // The index is built from here on, at once.
        let sink = &mut self.sink;
        sink.go_on_through_cache()?;
        let table = std::mem::take(&mut self.keys).write(|block| sink.block(Kind::Keys, 0, block))?;
        sink.block(Kind::KeyIndex, 0, &table.index)?;
        sink.block(Kind::Filter, 0, &table.filter)?;
        sink.block(Kind::Subtrees, 0, info.subtrees.as_flattened())?;
        let facts = Facts {
            records: self.records,
            keys: table.keys,
            deletes: self.deletes,
            raw_bytes: self.raw_bytes,
            first_log: info.first_log.into(),
            last_log: info.last_log.into(),
            first_timestamp_ms: self.first_timestamp_ms.unwrap_or_default(),
            last_timestamp_ms: self.last_timestamp_ms,
            root_after: info.root_after,
            frontier_before: info.frontier_before.to_vec(),
            high_subtrees: info.high_subtrees.to_vec(),
            boundary: info.boundary.to_vec(),
        };
        let summary = self.write_footer(facts)?;
        self.sink.sync()?;
        // From here on the file is whole; what a crash can still lose is its name.
        let filter = self.sink.search_filter.take().map(|filter| filter.finish(&summary.digest));
        Ok(Unnamed { io: self.io, path: self.path, summary, filter })
    }

    fn too_large(&self, what: &str) -> Error {
        Error::new(Code::Internal, format!("the {what} of {} are too large", self.path.display()))
    }

    fn write_footer(&mut self, facts: Facts) -> Result<SegmentSummary> {
        self.sink.flush()?;
        self.sink.align()?;
        let contents_offset = self.sink.offset();
        let contents = Contents { facts, blocks: std::mem::take(&mut self.sink.sums) };
        let places = Places { blocks: std::mem::take(&mut self.sink.places) };
        let contents_bytes = archive(&contents, Vec::new())?;
        let places_bytes = archive(&places, Vec::new())?;
        let trailer = Trailer {
            contents_offset,
            contents_bytes: u32::try_from(contents_bytes.len()).map_err(|_| self.too_large("contents"))?,
            places_bytes: u32::try_from(places_bytes.len()).map_err(|_| self.too_large("places"))?,
            digest: digest(&self.header, &contents_bytes),
            places_hash: *blake3::hash(&places_bytes).as_bytes(),
        };
        let footer_bytes = (contents_bytes.len() + places_bytes.len() + TRAILER_BYTES) as u64;
        self.sink.write(contents_bytes)?;
        self.sink.write(places_bytes)?;
        self.sink.write(trailer.encode().to_vec())?;
        let plain_bytes = plain_end(contents.blocks.iter().map(|block| block.bytes)) + footer_bytes;
        Ok(contents.facts.summary(self.head, trailer.digest, plain_bytes))
    }
}

fn refused(path: &Path, what: &str, why: &str) -> Error {
    Error::new(Code::Internal, format!("cannot write {what} to {}: {why}", path.display()))
}

/// Makes the names in a file's directory durable.
fn sync_dir_of(io: &dyn Io, path: &Path) -> Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    io.sync_dir(dir)
        .map_err(|error| Error::io(format!("syncing the directory of {}", path.display()), &error))
}

type Serializer<'a> =
    rkyv::api::high::HighSerializer<Vec<u8>, rkyv::ser::allocator::ArenaHandle<'a>, rancor::Error>;

/// Writes the archive of `value` behind the bytes of `buffer`.
pub(super) fn archive<T>(value: &T, buffer: Vec<u8>) -> Result<Vec<u8>>
where
    T: for<'a> rkyv::Serialize<Serializer<'a>>,
{
    rkyv::api::high::to_bytes_in::<_, rancor::Error>(value, buffer)
        .map_err(|error| Error::new(Code::Internal, format!("building a block failed: {error}")))
}
