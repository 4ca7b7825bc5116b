//! Reading a sealed segment.
//!
//! Opening reads and checks both ends, the key index and the filter; `tables` says for how long they are kept. Everything
//! else comes through the [`BlockCache`], checked when it is loaded; what is handed out are slices of cached blocks. A
//! block that is not what was written is an error that names file and offset, and is not cached. This module does not own
//! repair: the error says which segment needs one.

use std::{
    collections::BTreeMap,
    fmt,
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use arc_swap::ArcSwapOption;
use base::{
    env::{File, Io, OpenMode},
    memory::Meter,
    runtime::{HEAVY_BYTES, without_blocking_others},
};
use bytes::Bytes;
use proof::stream_name::key_of;
use types::{
    Op, Record, SegmentId, Seq,
    error::{Code, Error, Result},
};

use super::{
    BlockCache, Caching, HIGH_SUBTREE_LEAVES, KeptBlocks, Keys, LEAF_HASH_BYTES, SUBTREE_LEAVES, SegmentHead,
    SegmentSummary, Version, Withheld,
    block_index::{Block, BlockIndex},
    cache::{BlockKey, Part},
    codec::Codec,
    contents::Kind,
    directory::Directory,
    events::STREAMS_PER_BLOCK,
    filter,
    format::{HEADER_BYTES, TRAILER_BYTES, Trailer, digest},
    key_block::{KeyBlockView, KeyIndexView},
    names::{file_name, parse_name, parse_stub_name, stub_name},
    notes,
    record_block::{RecordBlockView, Row, ValuePlace},
    scan::{Records, Versions},
    stub::StubObject,
    tables::Tables,
};

/// A record as a segment has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRecord {
    /// The record. Key and value are slices of a block: copy them to keep them long.
    pub record: Record,
    /// SHA-256 of a value over 4 KiB, so that its leaf can be rebuilt without hashing it again. A keyless event has none.
    pub value_commitment: Option<[u8; 32]>,
}

/// A sealed segment, open for reading by many threads.
pub struct Segment {
    pub(super) file: Arc<dyn File>,
    pub(super) path: PathBuf,
    pub(super) directory: Directory,
    summary: SegmentSummary,
    /// BLAKE3(header ‖ contents). Only an edition's differs from its digest.
    pub(super) checksum: [u8; 32],
    /// Offset and size of the contents.
    contents_at: (u64, u32),
    pub(super) tables: ArcSwapOption<Tables>,
    /// One for each page of the filter, once that has been read whole.
    pub(super) filter_checksums: OnceLock<Box<[u64]>>,
    pub(super) cache: Arc<BlockCache>,
    /// What the cache knows it by.
    pub(super) number: u64,
    stored_bytes: u64,
    local_bytes: u64,
    /// Where its records are when they are not in the file.
    pub(super) stub: Option<StubObject>,
    /// The blocks that an object leaves out, by their numbers, once [`Segment::verify`] has made them.
    pub(super) derived: OnceLock<BTreeMap<u32, Bytes>>,
    /// None unless this is one of a running node's segments.
    pub(super) withheld: Option<Arc<Withheld>>,
}

/// Both ends of a segment, read and checked.
pub(super) struct Parts {
    pub(super) head: SegmentHead,
    pub(super) block_index: BlockIndex,
    pub(super) digest: [u8; 32],
    /// Of the segment's whole file, as it is or was stored.
    pub(super) file_bytes: u64,
    /// Of what is here.
    pub(super) local_bytes: u64,
    /// Offset and size of the contents.
    pub(super) contents_at: (u64, u32),
    pub(super) stub: Option<StubObject>,
    /// Whether it is a stub that has the places of its own blocks behind those of the object.
    pub(super) has_own_places: bool,
    /// Whether it is a stub that leaves the idempotency outcomes to its object.
    pub(super) lacks_idempotency: bool,
}

impl Segment {
    /// Opens a segment file.
    ///
    /// # Errors
    /// [`Code::Io`] when it cannot be read; [`Code::Corrupt`] when it is not a whole segment.
    pub fn open(io: &dyn Io, path: &Path, cache: Arc<BlockCache>) -> Result<Self> {
        let file = io.open(path, OpenMode::Read).map_err(|error| not_opened(path, &error))?;
        Self::from_file(file, path, cache)
    }

    /// As [`Segment::open`], from wherever its bytes are; `name` is what errors call it.
    ///
    /// # Errors
    /// As [`Segment::open`].
    pub fn from_file(file: Arc<dyn File>, name: &Path, cache: Arc<BlockCache>) -> Result<Self> {
        let parts = Self::file_parts(&*file, name)?;
        Self::assemble(file, name, cache, &parts)
    }

    /// As [`Segment::from_file`], but reads and checks only the ends: for a file whose blocks may be damaged.
    ///
    /// # Errors
    /// As [`Segment::open`].
    pub fn from_ends(file: Arc<dyn File>, name: &Path, cache: Arc<BlockCache>) -> Result<Self> {
        let parts = Self::file_parts(&*file, name)?;
        Ok(Self::without_tables(file, name, cache, &parts)?.0)
    }

    fn file_parts(file: &dyn File, name: &Path) -> Result<Parts> {
        let source = Source::new(file, name);
        let file_bytes = file.len().map_err(|error| source.failed("measuring", &error))?;
        if file_bytes < (HEADER_BYTES + TRAILER_BYTES) as u64 {
            return Err(source.corrupt(0, "the file is too short to be a segment"));
        }
        let trailer_at = file_bytes - TRAILER_BYTES as u64;
        let trailer = Trailer::decode(&source.array(trailer_at)?, file_bytes)
            .map_err(|what| source.corrupt(trailer_at, what))?;
        let header: [u8; HEADER_BYTES] = source.array(0)?;
        let contents = source.read(trailer.contents_offset, trailer.contents_bytes as usize)?;
        if digest(&header, &contents) != trailer.digest {
            let what = "header and contents do not match the segment's digest";
            return Err(source.corrupt(trailer.contents_offset, what));
        }
        let head = SegmentHead::decode(&header).map_err(|what| source.corrupt(0, what))?;
        let places_at = trailer.contents_offset + u64::from(trailer.contents_bytes);
        let places = source.read(places_at, trailer.places_bytes as usize)?;
        if *blake3::hash(&places).as_bytes() != trailer.places_hash {
            return Err(source.corrupt(places_at, "the block offsets do not match their hash"));
        }
        let block_index = BlockIndex::decode(&header, &contents, &places, trailer.contents_offset)
            .map_err(|what| source.corrupt(trailer.contents_offset, what))?;
        if head.first_seq.0.checked_add(u64::from(block_index.facts.records)).is_none() {
            return Err(source.corrupt(0, "the segment's positions are out of range"));
        }
        Ok(Parts {
            head,
            block_index,
            digest: trailer.digest,
            file_bytes,
            local_bytes: file_bytes,
            contents_at: (trailer.contents_offset, trailer.contents_bytes),
            stub: None,
            has_own_places: false,
            lacks_idempotency: false,
        })
    }

    /// Opens a segment whose ends have been read.
    pub(super) fn assemble(
        file: Arc<dyn File>,
        name: &Path,
        cache: Arc<BlockCache>,
        parts: &Parts,
    ) -> Result<Self> {
        let (segment, rows) = Self::without_tables(file, name, cache, parts)?;
        segment.hold_with(rows)?;
        Ok(segment)
    }

    /// The segment of these ends, and the rows of its directory. Nothing more is read.
    fn without_tables(
        file: Arc<dyn File>,
        name: &Path,
        cache: Arc<BlockCache>,
        parts: &Parts,
    ) -> Result<(Self, Bytes)> {
        let Parts { head, ref block_index, digest, file_bytes, local_bytes, contents_at, stub, .. } = *parts;
        let source = Source::new(&*file, name);
        let summary = block_index.summary(head, digest);
        let subtrees_at = block_index.block(block_index.subtrees);
        let closing = |leaves: u64| {
            let (first, records) = (head.first_seq.0, u64::from(block_index.facts.records));
            ((first + records) / leaves - first / leaves) as usize
        };
        if subtrees_at.bytes as usize != closing(SUBTREE_LEAVES) * LEAF_HASH_BYTES
            || block_index.facts.high_subtrees.len() != closing(HIGH_SUBTREE_LEAVES)
        {
            return Err(source.corrupt(subtrees_at.offset, "wrong number of subtree hashes"));
        }
        let tail_leaves = (summary.end_seq.0 % SUBTREE_LEAVES).min(summary.records()) as usize;
        if let Some(tail) = block_index.tail.map(|number| block_index.block(number))
            && tail.bytes as usize != tail_leaves * LEAF_HASH_BYTES
        {
            return Err(source.corrupt(tail.offset, "wrong number of trailing leaf hashes"));
        }
        let number = cache.next_file();
        let (directory, rows) = Directory::of(parts);
        let segment = Self {
            path: name.to_path_buf(),
            file,
            directory,
            summary,
            checksum: digest,
            contents_at,
            tables: ArcSwapOption::empty(),
            filter_checksums: OnceLock::new(),
            cache,
            number,
            stored_bytes: file_bytes,
            local_bytes,
            stub,
            derived: OnceLock::new(),
            withheld: None,
        };
        Ok((segment, rows))
    }

    /// Opens what a directory has of a segment: its file, or the stub in place of it.
    ///
    /// # Errors
    /// As [`Segment::open`].
    pub fn open_in(io: &dyn Io, dir: &Path, id: SegmentId, cache: Arc<BlockCache>) -> Result<Self> {
        let (file, path, parts) = Self::parts_in(io, dir, id)?;
        Self::assemble(file, &path, cache, &parts)
    }

    /// As [`Segment::open_in`], but reads and checks only the ends, and holds no tables.
    ///
    /// # Errors
    /// As [`Segment::open`].
    pub fn open_ends_in(io: &dyn Io, dir: &Path, id: SegmentId, cache: Arc<BlockCache>) -> Result<Self> {
        let (file, path, parts) = Self::parts_in(io, dir, id)?;
        Ok(Self::without_tables(file, &path, cache, &parts)?.0)
    }

    fn parts_in(io: &dyn Io, dir: &Path, id: SegmentId) -> Result<(Arc<dyn File>, PathBuf, Parts)> {
        let path = dir.join(file_name(id));
        match io.open(&path, OpenMode::Read) {
            Ok(file) => Self::file_parts(&*file, &path).map(|parts| (file, path, parts)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                let stub = dir.join(stub_name(id));
                match io.open(&stub, OpenMode::Read) {
                    Ok(file) => Self::stub_parts(&*file, &stub).map(|parts| (file, stub, parts)),
                    Err(other) if other.kind() == std::io::ErrorKind::NotFound => {
                        Err(not_opened(&path, &error))
                    }
                    Err(other) => Err(not_opened(&stub, &other)),
                }
            }
            Err(error) => Err(not_opened(&path, &error)),
        }
    }

    /// Bytes that it has on this node's disk.
    #[must_use]
    pub const fn local_bytes(&self) -> u64 {
        self.local_bytes
    }

    /// Size of its file on this node; for a stub, of the file that has left.
    #[must_use]
    pub const fn stored_bytes(&self) -> u64 {
        self.stored_bytes
    }

    /// Whether its file is here, and no block of it is compressed.
    #[must_use]
    pub const fn is_plain(&self) -> bool {
        self.stub.is_none() && self.directory.is_plain
    }

    /// Where the contents begin in the file.
    pub(super) const fn contents_offset(&self) -> u64 {
        self.contents_at.0
    }

    /// What the segment is and holds.
    #[must_use]
    pub const fn summary(&self) -> &SegmentSummary {
        &self.summary
    }

    /// The record at a position.
    ///
    /// # Errors
    /// [`Code::NotFound`] when the position is not one of this segment's; [`Code::Io`], [`Code::Corrupt`].
    pub fn record(&self, seq: Seq) -> Result<StoredRecord> {
        self.record_with(seq, Meter::NONE)
    }

    /// As [`Segment::record`], charging large values to `meter`.
    pub(crate) fn record_with(&self, seq: Seq, meter: Meter<'_>) -> Result<StoredRecord> {
        self.check_kept(seq)?;
        self.as_stored(seq, meter)
    }

    /// The record at a position, with an empty value if it was removed.
    ///
    /// # Errors
    /// As [`Segment::record`].
    pub fn remains_of(&self, seq: Seq, meter: Meter<'_>) -> Result<StoredRecord> {
        let mut stored = self.as_stored(seq, meter)?;
        if self.unless_withheld(seq, &stored.record.value).is_empty() {
            stored.record.value = Bytes::new();
        }
        Ok(stored)
    }

    pub(super) fn as_stored(&self, seq: Seq, meter: Meter<'_>) -> Result<StoredRecord> {
        let (number, mut kept) = (self.number_of(seq)?, KeptBlocks::default());
        let run = kept.first_run(self, &(number..number + 1))?;
        if !run.is_keyed() {
            let key = key_of(kept.prefix(self, run.stream)?, seq).into();
            let (ordinals, block) = kept.block(self, run.ordinal, Caching::Fill)?;
            let (timestamp_ms, value) = block.event(run.ordinal - ordinals.start);
            let record = Record { seq, op: Op::Put, timestamp_ms, key, value: Bytes::copy_from_slice(value) };
            return Ok(StoredRecord { record, value_commitment: None });
        }
        let (block_number, slot, _) = self.record_block(run.ordinal)?;
        let block = self.block(block_number)?;
        let mut stored = self.stored(seq, block_number, &block, slot, meter)?;
        // A page of scattered records must not keep a block for each of them.
        let Record { key, value, .. } = &mut stored.record;
        if value.len() < block.len() / 2 && meter.is_on() {
            (*key, *value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        }
        Ok(stored)
    }

    /// The records of a range, in order; positions that are not this segment's are left out.
    #[must_use]
    pub fn records(&self, range: Range<Seq>) -> Records<'_> {
        Records::new(self, self.numbers(range))
    }

    /// The numbers within the segment of those positions of a range that are here.
    pub(super) fn numbers(&self, range: Range<Seq>) -> Range<u32> {
        let first = self.summary.head.first_seq.0;
        let end = range.end.0.clamp(first, self.summary.end_seq.0) - first;
        let start = (range.start.0.max(first) - first).min(end);
        start as u32..end as u32
    }

    /// Roots of the complete subtrees of [`SUBTREE_LEAVES`] leaves whose last leaf is here, one behind the other;
    /// the first is that of subtree number first seq / [`SUBTREE_LEAVES`].
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`].
    pub fn subtrees(&self) -> Result<Bytes> {
        self.block(self.directory.subtrees)
    }

    /// The versions of a key at positions below `before`, newest first, a keyless event included.
    #[must_use]
    pub fn versions<'a>(&'a self, key: &'a [u8], before: Seq) -> Versions<'a> {
        let first = self.summary.head.first_seq.0;
        let end = before.0.clamp(first, self.summary.end_seq.0) - first;
        Versions::new(self, key, end as u32)
    }

    /// The newest version of a key at a position below `before`.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`].
    pub fn newest(&self, key: &[u8], before: Seq) -> Result<Option<Version>> {
        self.versions(key, before).next().transpose()
    }

    /// All keys in byte order, each with its newest version here. Reads the key table around the cache.
    #[must_use]
    pub fn keys(&self) -> Keys<'_> {
        Keys::new(self)
    }

    /// Keys in byte order from `start` on, each with its newest version here, through the cache.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`] when the first block cannot be read; later errors come as items.
    pub fn keys_from(&self, start: &[u8]) -> Result<Keys<'_>> {
        self.keys_from_with(start, Caching::Fill)
    }

    /// As [`Segment::keys_from`], through the cache or around it.
    ///
    /// # Errors
    /// As [`Segment::keys_from`].
    pub fn keys_from_with(&self, start: &[u8], caching: Caching) -> Result<Keys<'_>> {
        Keys::from(self, start, caching)
    }

    /// Whether the segment has a block of leases.
    #[must_use]
    pub const fn has_leases(&self) -> bool {
        self.directory.leases.is_some()
    }

    /// The number of a position within the segment.
    pub(super) fn number_of(&self, seq: Seq) -> Result<u32> {
        let here = self.summary.head.first_seq <= seq && seq < self.summary.end_seq;
        if here { Ok((seq.0 - self.summary.head.first_seq.0) as u32) } else { Err(self.not_here(seq)) }
    }

    /// A record of a block that is already there.
    pub(super) fn stored(
        &self,
        seq: Seq,
        block_number: u32,
        block: &Bytes,
        slot: usize,
        meter: Meter<'_>,
    ) -> Result<StoredRecord> {
        let damaged = |what| self.corrupt_block(block_number, what);
        let view = RecordBlockView::open(block).map_err(damaged)?;
        let Row { op, timestamp_ms, key, value, value_commitment } =
            view.row(slot).ok_or_else(|| damaged("a record points outside its block"))?;
        let value = match value {
            ValuePlace::Inline(value) => block.slice_ref(value),
            ValuePlace::Block(number, bytes) => {
                self.large_value(seq, block_number, number, bytes, Caching::Fill, meter)?
            }
        };
        let record = Record { seq, op, timestamp_ms, key: block.slice_ref(key), value };
        Ok(StoredRecord { record, value_commitment: value_commitment.copied() })
    }

    /// A value that is all of block `number`, as its record in `record_block` says.
    pub(super) fn large_value(
        &self,
        seq: Seq,
        record_block: u32,
        number: u32,
        bytes: u32,
        caching: Caching,
        meter: Meter<'_>,
    ) -> Result<Bytes> {
        let at = (number < self.directory.blocks).then(|| self.entry(number)).transpose()?;
        if at.is_none_or(|at| at.kind != Kind::Value || (at.bytes != bytes && !self.is_lost(&at))) {
            return Err(self.corrupt_block(record_block, "a record points to a missing value"));
        }
        meter.load_value(seq, bytes as usize, || self.block_with(number, caching))
    }

    /// As [`Segment::block`], through the cache or around it.
    pub(super) fn block_with(&self, number: u32, caching: Caching) -> Result<Bytes> {
        match caching {
            Caching::Fill => self.block(number),
            Caching::Bypass => self
                .cache
                .peek(BlockKey { file: self.number, part: Part::Blocks, block: number })
                .map_or_else(|| self.load(number), Ok),
        }
    }

    /// Where its file was opened; it may have another name, or none, by now.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// A block, checked, from the cache or the file.
    pub(super) fn block(&self, number: u32) -> Result<Bytes> {
        self.cache
            .get(BlockKey { file: self.number, part: Part::Blocks, block: number }, || self.load(number))
    }

    /// A block from the file: the only way in, and where it is checked.
    #[doc(hidden)]
    pub fn load(&self, number: u32) -> Result<Bytes> {
        self.load_at(self.source(), number, &self.entry(number)?)
    }

    /// As [`Segment::load`], with the directory's entry at hand. The file may be read through another handle.
    pub(super) fn load_at(&self, source: Source<'_>, number: u32, at: &Block) -> Result<Bytes> {
        let block = match at.codec {
            _ if self.is_lost(at) => return Err(self.lost_block(number)),
            _ if self.directory.is_cold(at.kind) => self.load_cold(number, at)?,
            Codec::Derived => self.load_derived(number)?,
            _ => source.load(at)?,
        };
        match at.kind {
            Kind::Records => RecordBlockView::check(&block, self.record_block(at.first)?.2 as u32).map(drop),
            Kind::Keys => KeyBlockView::check(&block).map(drop),
            Kind::Notes => notes::check(&block, at.first, self.summary.head.first_seq..self.summary.end_seq),
            Kind::KeyIndex => KeyIndexView::check(&block, self.directory.key_blocks as usize).map(drop),
            Kind::Filter if !filter::fits(&block, self.summary.keys) => {
                Err("the key filter's size does not match the key count")
            }
            Kind::Streams => self
                .stream_block_of(at.first / STREAMS_PER_BLOCK as u32, block.clone())
                .check(self.summary.end_seq, number + 1 == self.directory.streams.end),
            // Checked as they are expanded.
            Kind::Events | Kind::Runs | Kind::Senders => Ok(()),
            Kind::Value
            | Kind::Leases
            | Kind::Leaves
            | Kind::Idempotency
            | Kind::Filter
            | Kind::Subtrees
            | Kind::Tail
            | Kind::Pieces
            | Kind::Removals
            | Kind::Gaps
            | Kind::Loss => Ok(()),
        }
        .map_err(|what| self.corrupt(at.offset, what))?;
        Ok(block)
    }

    /// The header as it stands in the file.
    pub(super) fn header(&self) -> [u8; HEADER_BYTES] {
        self.summary.head.encode_with(self.has_streams(), self.edition())
    }

    /// The contents as they stand in the file.
    pub(super) fn contents(&self) -> Result<Vec<u8>> {
        let (offset, bytes) = self.contents_at;
        let contents = self.source().read(offset, bytes as usize)?;
        if digest(&self.header(), &contents) != self.checksum {
            return Err(self.corrupt(offset, "the contents do not match the segment's digest"));
        }
        Ok(contents)
    }

    pub(super) fn source(&self) -> Source<'_> {
        Source::new(&*self.file, &self.path)
    }

    pub(super) fn corrupt(&self, offset: u64, what: &str) -> Error {
        self.source().corrupt(offset, what)
    }

    fn not_here(&self, seq: Seq) -> Error {
        let Range { start, end } = self.summary.head.first_seq..self.summary.end_seq;
        let message = format!("position {seq} is not in {}, which holds {start}..{end}", self.path.display());
        Error::new(Code::NotFound, message)
    }
}

impl fmt::Debug for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Segment").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Why a file cannot be opened as a segment.
fn not_opened(path: &Path, error: &std::io::Error) -> Error {
    if error.kind() == std::io::ErrorKind::IsADirectory {
        let what = format!(
            "{} is a directory, not a segment file: move it away, and restore the file from a backup, another member or \
             the archive",
            path.display()
        );
        return Error::new(Code::Corrupt, what);
    }
    Error::io(format!("opening {}", path.display()), error)
}

/// Bytes of a file, read and checked, and how to say that they are wrong.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source<'a> {
    file: &'a dyn File,
    path: &'a Path,
}

impl<'a> Source<'a> {
    pub(super) const fn new(file: &'a dyn File, path: &'a Path) -> Self {
        Self { file, path }
    }

    /// Bytes that are known to be within the file: nothing beyond its size is ever allocated.
    pub(super) fn read(&self, offset: u64, bytes: usize) -> Result<Vec<u8>> {
        let mut out = vec![0; bytes];
        self.read_into(offset, &mut out)?;
        Ok(out)
    }

    pub(super) fn array<const N: usize>(&self, offset: u64) -> Result<[u8; N]> {
        let mut out = [0; N];
        self.read_into(offset, &mut out)?;
        Ok(out)
    }

    fn read_into(&self, offset: u64, out: &mut [u8]) -> Result<()> {
        let mut read = || {
            if self.file.read_at_once(out, offset)? {
                return Ok(());
            }
            // The disk may take its time: what else this thread serves goes on elsewhere meanwhile.
            without_blocking_others(HEAVY_BYTES, || self.file.read_at(out, offset))
        };
        read().map_err(|error| {
            // A sector that cannot be read, or a file that has been cut short.
            self.failed(&format!("reading at offset {offset} of"), &error).of_damage(self.segment())
        })
    }

    /// A block whose bytes are those that were written.
    fn load(&self, at: &Block) -> Result<Bytes> {
        let stored = self.read(at.offset, at.stored_bytes as usize)?;
        at.decode(stored)
            .map(Bytes::from)
            .ok_or_else(|| self.corrupt(at.offset, "a block does not match its hash"))
    }

    pub(super) fn corrupt(&self, offset: u64, what: &str) -> Error {
        let path = self.path.display();
        let advice = "restore this segment from another member or the archive";
        let what = format!("{path} is damaged at offset {offset}: {what}; {advice}");
        Error::new(Code::Corrupt, what).of_damage(self.segment())
    }

    /// The segment that the file is by its name; none while it has another one.
    fn segment(&self) -> Option<SegmentId> {
        let name = self.path.file_name()?.to_str()?;
        parse_name(name).or_else(|| parse_stub_name(name))
    }

    pub(super) fn failed(&self, doing: &str, error: &std::io::Error) -> Error {
        Error::io(format!("{doing} {}", self.path.display()), error)
    }
}
