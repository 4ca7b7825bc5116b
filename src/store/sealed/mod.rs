//! Everything that is sealed, as one layer: the segments from the first record on, and the index over them.
//!
//! ```text
//! newest(key)   hot records ─► segments that are not in the index yet, newest first, by their filters
//!               ─► index ─► record; or the keyless event at the position that the key names, if that is newer
//! older(key)    segments from the position or the newest version downwards, by their filters
//! record(seq)   the segment that holds it
//! keys(range)   index ⊕ key tables of the segments that are not in it ⊕ keyless events, by the index's rows of streams
//!
//! install(segment) ─► list of segments (ArcSwap), catalog … feed_index: several key tables merged into one run
//! ```
//!
//! Nothing in here ever changes, so a reader that has the list needs no lock. This module does not own what is not
//! sealed yet (`state`), the tree, or when a segment is cut. The index may be lost at any time: it is built again from
//! the segments, whose key tables answer meanwhile.

mod catalog;
pub mod cold;
mod conversion;
mod editions;
mod feed;
mod hot;
mod index_outage;
mod listed;
mod lookup;
mod losses;
mod open;
mod recent;
mod reread;
mod scan;
pub mod search;
mod stream_rows;
mod streams;

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use base::{env::Io, memory::Meter};
use parking_lot::Mutex;
use types::{
    ColdBlock, Record, SegmentId, Seq,
    error::{Code, Error, Result},
};

use self::{
    catalog::Catalog,
    cold::{access_records::AccessRecords, cache::ColdCache},
    hot::HotRecords,
    index_outage::Outage,
    listed::{Opener, Row},
    search::SearchFilters,
};
pub use self::{
    conversion::Backlog,
    feed::UNINDEXED_MAX,
    listed::{Flags, ListedSegment, Lookup},
    losses::{KnownLoss, LostRecords},
    open::{ExistingSegments, SealedOptions},
    scan::Keys,
    streams::{StreamEnds, may_have_keyed_events},
};
use crate::{
    index::{Index, IndexError, IndexOptions},
    segment::{BlockCache, Segment, file_name, remove, stub_name},
};

/// The segments in order: number `n` is at `n`, and each begins where the one before ends.
pub type Segments = Arc<Vec<Arc<ListedSegment>>>;

/// Has the segment repaired that an error is about; whether that is being tried.
pub type StartRepair = Box<dyn Fn(&Error) -> bool + Send + Sync>;

/// All sealed segments and their index, read as one.
pub struct Sealed {
    io: Arc<dyn Io>,
    dir: PathBuf,
    cache: Arc<BlockCache>,
    opener: Arc<Opener>,
    catalog: Catalog,
    /// Copies of blocks whose segments are in the archive alone.
    cold: Arc<ColdCache>,
    access_records: AccessRecords,
    search_filters: SearchFilters,
    hot: HotRecords,
    /// Memory for hot records, before they borrow or lend any.
    hot_bytes: u64,
    segments: ArcSwap<Vec<Arc<ListedSegment>>>,
    /// The place of the first segment of version 2; `usize::MAX` without one.
    first_with_streams: AtomicUsize,
    /// No segment from this place on is cold, and none from that one on is salvaged. A look for either need not pass them all.
    cold_end: AtomicUsize,
    salvaged_end: AtomicUsize,
    /// Memory for the tables of the newest segments.
    tables_bytes_max: u64,
    /// Held by whoever changes the list.
    changing: Mutex<()>,
    /// Who repairs segments, once somebody does.
    start_repair: OnceLock<StartRepair>,
    index: ArcSwap<Index>,
    /// Where the index is; none for one in memory.
    index_dir: Option<PathBuf>,
    index_options: IndexOptions,
    /// Whether an answer of the index could not be had: it is to be opened again.
    doubted: AtomicBool,
    /// Whether the index has to be built anew for that. A lack of disk space or file descriptors damages nothing.
    is_index_damaged: AtomicBool,
    /// The node stops: an index that takes no more runs is not a broken one.
    is_closed: AtomicBool,
    outage: Outage,
    losses: losses::Losses,
    editions: Mutex<editions::Editions>,
    conversions: Mutex<conversion::Conversions>,
}

/// What is sealed at one moment.
pub struct Pinned {
    segments: Segments,
    index: Arc<Index>,
    /// Segments below this are in the index.
    indexed: usize,
    first_with_streams: usize,
}

impl Pinned {
    fn end_seq(&self) -> Seq {
        end_of(&self.segments)
    }

    fn unindexed(&self) -> &[Arc<ListedSegment>] {
        self.segments.get(self.indexed..).unwrap_or_default()
    }

    fn segment_of(&self, seq: Seq) -> Option<&Arc<ListedSegment>> {
        segment_of(&self.segments, seq)
    }
}

/// What a read that goes on finds cold: all of it is asked for at once.
#[derive(Debug, Default)]
pub struct Missing {
    blocks: Vec<ColdBlock>,
    reads: usize,
}

/// The most blocks that one read asks for at once.
const MISSING_MAX: usize = 256;

impl Missing {
    /// What was read; none where it is cold.
    ///
    /// # Errors
    /// Any other than that.
    pub fn without<T>(&mut self, read: Result<T>) -> Result<Option<T>> {
        match read {
            Err(error) if !error.cold_blocks().is_empty() => {
                self.reads += 1;
                if !self.blocks.ends_with(error.cold_blocks()) {
                    self.blocks.extend_from_slice(error.cold_blocks());
                }
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    /// How many reads were cold so far.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.reads
    }

    /// How many blocks they need.
    #[must_use]
    pub const fn blocks(&self) -> usize {
        self.blocks.len()
    }

    /// Whether none is.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.reads == 0
    }

    /// Whether it is time to fetch them.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.blocks.len() >= MISSING_MAX
    }

    /// Nothing was cold.
    ///
    /// # Errors
    /// [`Error::cold`] otherwise.
    pub fn done(self) -> Result<()> {
        if self.is_empty() { Ok(()) } else { Err(Error::cold(self.blocks)) }
    }
}

fn segment_of(segments: &[Arc<ListedSegment>], seq: Seq) -> Option<&Arc<ListedSegment>> {
    segments.get(segments.partition_point(|segment| segment.summary().end_seq <= seq))
}

fn end_of(segments: &[Arc<ListedSegment>]) -> Seq {
    segments.last().map_or(Seq(0), |segment| segment.summary().end_seq)
}

impl Sealed {
    /// The directory of the segments.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The disk the segments are on.
    #[must_use]
    pub fn io(&self) -> &Arc<dyn Io> {
        &self.io
    }

    /// Copies of blocks that are in the archive alone.
    #[must_use]
    pub const fn cold(&self) -> &Arc<ColdCache> {
        &self.cold
    }

    /// All segments, in order.
    #[must_use]
    pub fn segments(&self) -> Segments {
        self.segments.load_full()
    }

    /// One past the last sealed record.
    #[must_use]
    pub fn end_seq(&self) -> Seq {
        end_of(&self.segments.load())
    }

    /// The number of the next segment.
    #[must_use]
    pub fn next_id(&self) -> SegmentId {
        SegmentId(self.segments.load().len() as u64)
    }

    /// No segment from this one on is cold.
    #[must_use]
    pub fn cold_end(&self) -> SegmentId {
        SegmentId(self.cold_end.load(Ordering::Acquire) as u64)
    }

    /// Moves the ends behind a segment that is about to be listed, and notes whether it awaits its conversion.
    fn note_kind(&self, segment: &ListedSegment) {
        self.conversions.lock().note(&segment.row);
        let end = segment.summary().id().0 as usize + 1;
        if segment.stub().is_some() {
            self.cold_end.fetch_max(end, Ordering::AcqRel);
        }
        if segment.flags().is_salvaged {
            self.salvaged_end.fetch_max(end, Ordering::AcqRel);
        }
    }

    /// Opens the segment that has just been written and adds it.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`]: the disk did not
    /// give back what was written.
    pub fn install(&self, id: SegmentId) -> Result<Arc<ListedSegment>> {
        let path = self.dir.join(file_name(id));
        let segment = self.opener.list_open(Segment::open(&*self.io, &path, Arc::clone(&self.cache))?);
        let _nobody_else = self.changing.lock();
        let segments = self.segments.load();
        open::check_follows(segments.last().map(|last| last.summary()), segment.summary(), &path)?;
        let all: Vec<_> = segments.iter().cloned().chain([Arc::clone(&segment)]).collect();
        recent::release_older(&all, self.tables_bytes_max);
        if segment.flags().has_streams {
            self.first_with_streams.fetch_min(segments.len(), Ordering::AcqRel);
        }
        self.note_kind(&segment);
        // From here on readers find its records here.
        self.segments.store(Arc::new(all));
        self.catalog.append(&segment.row);
        self.search_filters.note_segment(&self.segments.load(), segments.len());
        Ok(segment)
    }

    /// Opens the file that has taken the place of a segment's: readers find its records there from now on. Those who
    /// are at the old one finish with that. Caches are kept, unless it is another edition.
    ///
    /// # Errors
    /// [`Code::Io`]; [`Code::Corrupt`] when it is not the same
    /// segment.
    pub fn replace(&self, id: SegmentId) -> Result<()> {
        let path = self.dir.join(file_name(id));
        let segment = Segment::open(&*self.io, &path, Arc::clone(&self.cache))?;
        self.swap(segment, &path)?;
        // What was here of it while its records were not is of no use any more; a start removes it, too.
        let _ = remove(&*self.io, &self.dir.join(stub_name(id)));
        Ok(())
    }

    /// Lets readers find a segment in another file of it.
    fn swap(&self, segment: Segment, path: &Path) -> Result<()> {
        self.swap_with(segment, path, |row| self.catalog.append(row))
    }

    fn swap_with(&self, segment: Segment, path: &Path, on_row: impl FnOnce(&Row)) -> Result<()> {
        let _nobody_else = self.changing.lock();
        let mut segments = self.segments.load().to_vec();
        let place = usize::try_from(segment.summary().id().0).ok().and_then(|at| segments.get_mut(at));
        let rewritten = match place.filter(|place| place.summary().digest == segment.summary().digest) {
            Some(place) => {
                if !place.opened().is_some_and(|old| old.holds_tables()) {
                    segment.release_tables();
                }
                let before = std::mem::replace(place, self.opener.list_open(segment));
                on_row(&place.row);
                self.note_kind(place);
                (before.edition() != place.edition()).then(|| Arc::clone(place))
            }
            None => {
                let what = format!("{} does not match the segment that it replaces", path.display());
                return Err(Error::new(Code::Corrupt, what));
            }
        };
        self.segments.store(Arc::new(segments));
        rewritten.inspect(|listed| self.note_edition(listed));
        Ok(())
    }

    /// From now on `start_repair` hears of damage that stages meet. The first one counts.
    pub fn on_damage(&self, start_repair: StartRepair) {
        let _ = self.start_repair.set(start_repair);
    }

    /// Starts a repair of the segment that `error` names. True if the caller should retry later: a repair runs, or repairs
    /// are not set up yet, early in a start.
    #[must_use]
    pub fn start_repair(&self, error: &Error) -> bool {
        error.damaged_segment().is_some()
            && self.start_repair.get().is_none_or(|start_repair| start_repair(error))
    }

    /// What is sealed now.
    #[must_use]
    pub fn pin(&self) -> Pinned {
        let index = self.index.load_full();
        // The position first: segments that come in meanwhile are then looked at in vain, never passed over.
        let indexed = index.position().map_or(0, |position| position.segment.0 as usize + 1);
        let segments = self.segments();
        Pinned {
            segments,
            index,
            indexed,
            first_with_streams: self.first_with_streams.load(Ordering::Acquire),
        }
    }

    /// Notes that the index did not answer.
    fn doubt(&self, error: &IndexError) {
        let is_intact = matches!(error, IndexError::Refused { .. });
        self.is_index_damaged.fetch_or(!is_intact, Ordering::AcqRel);
        if !self.doubted.swap(true, Ordering::AcqRel) && self.outage.note(error.to_string()) {
            base::warn!(%error, "index lookup failed; reading segments directly, which is slower, until the index recovers");
        }
    }

    /// Why the index is not used; nothing while it is. Reads are slower without it, and right.
    #[must_use]
    pub fn index_trouble(&self) -> Option<String> {
        self.outage.why()
    }

    /// How long the index is left alone because it goes on to fail; nothing while it does not.
    #[must_use]
    pub fn index_rests_for(&self) -> Option<Duration> {
        self.outage.rest()
    }

    /// The record at a sealed position; `None` beyond the last.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`].
    pub fn record(&self, seq: Seq) -> Result<Option<Record>> {
        self.record_with(seq, Meter::NONE)
    }

    /// As [`Sealed::record`], charging large values to `meter`.
    pub(crate) fn record_with(&self, seq: Seq, meter: Meter<'_>) -> Result<Option<Record>> {
        let Some(segment) = self.segment_of(seq) else { return Ok(None) };
        if segment.stub().is_some()
            && let Some(copy) = self.access_records.get(seq)
        {
            return Ok(Some(copy));
        }
        Ok(Some(segment.open()?.record_with(seq, meter)?.record))
    }

    /// The segment that holds a position; `None` beyond the last.
    #[must_use]
    pub fn segment_of(&self, seq: Seq) -> Option<Arc<ListedSegment>> {
        segment_of(&self.segments.load(), seq).cloned()
    }

    /// As [`Sealed::segment_of`], to read.
    ///
    /// # Errors
    /// As [`ListedSegment::open`].
    pub fn open_at(&self, seq: Seq) -> Result<Option<Arc<Segment>>> {
        self.segment_of(seq).map(|segment| segment.open()).transpose()
    }

    /// The segment with this number, if it is sealed.
    #[must_use]
    pub fn segment(&self, id: SegmentId) -> Option<Arc<ListedSegment>> {
        self.segments.load().get(usize::try_from(id.0).ok()?).cloned()
    }

    /// Shares memory with the sealed memtables that are kept: hot records get their own share, what the segments' tables do
    /// not use, and `spare_bytes` that the memtables leave of theirs. Below zero, the memtables borrow.
    pub fn lend_to_hot_records(&self, spare_bytes: i64) {
        let of_tables = self.tables_bytes_max.saturating_sub(recent::held_bytes(&self.segments.load()));
        if self.hot_bytes > 0 {
            self.hot.resize(
                (self.hot_bytes + of_tables)
                    .saturating_add_signed(spare_bytes)
                    .max(self.hot_bytes.div_ceil(16)),
            );
        }
    }

    /// What hot records do not use of their own share of memory.
    #[must_use]
    pub fn spare_hot_bytes(&self) -> u64 {
        self.hot_bytes.saturating_sub(self.hot.bytes())
    }

    /// Sizes for status and metrics.
    #[must_use]
    pub fn sizes(&self) -> SealedSizes {
        let Pinned { segments, index, indexed, .. } = self.pin();
        SealedSizes {
            segments: segments.len() as u64,
            segment_bytes: segments.iter().map(|segment| segment.stored_bytes()).sum(),
            local_bytes: segments.iter().map(|segment| segment.local_bytes()).sum(),
            cold_segments: segments.iter().filter(|segment| segment.stub().is_some()).count() as u64,
            raw_bytes: segments.iter().map(|segment| segment.summary().raw_bytes).sum(),
            resident_bytes: segments.iter().map(|segment| segment.resident_bytes()).sum(),
            unindexed_segments: segments.len().saturating_sub(indexed) as u64,
            index_bytes: index.disk_bytes(),
            cache_bytes: self.cache.bytes() + self.hot.bytes(),
        }
    }

    /// Ends the index's work in the background.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.index.load().close();
    }
}

/// How much is sealed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SealedSizes {
    /// Segments.
    pub segments: u64,
    /// Bytes of their files, those that have gone among them.
    pub segment_bytes: u64,
    /// Bytes that they have on this node's disk.
    pub local_bytes: u64,
    /// Segments whose records are in the archive alone.
    pub cold_segments: u64,
    /// Bytes of their keys and values.
    pub raw_bytes: u64,
    /// Bytes that they take in memory, the cache aside.
    pub resident_bytes: u64,
    /// Segments that the index does not cover yet.
    pub unindexed_segments: u64,
    /// Bytes of the index's files.
    pub index_bytes: u64,
    /// Bytes of cached blocks and records.
    pub cache_bytes: u64,
}

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sealed")
            .field("dir", &self.dir)
            .field("end_seq", &self.end_seq())
            .finish_non_exhaustive()
    }
}
