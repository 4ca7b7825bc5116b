//! The [filters](search::piece_filter) of sealed segments, in `search/segment-N`.
//!
//! ```text
//!  sealed, or doubted by a lookup ─► due ─► examined ─► Missing ─► built, or fetched ─► Whole ─► cut to its Head
//! ```
//!
//! No file stays open, and only its segment's `times` stay in memory: a lookup opens it, and reads its head and a few pages. The stage
//! `pipeline::seal::search_filters` writes the files, and `archiver::search_filters` moves them to and from the archive.

mod build;
mod columns;
mod compare;
mod files;
mod lookup;
mod times;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use base::{data_dir::files::SEARCH_DIR, env::Io};
use parking_lot::Mutex;
use search::{piece_filter::SegmentTimes, query::SettingsTable};
use types::{SegmentId, Seq};

pub use self::{build::Build, compare::Comparison, files::Check, times::KnownTimes};
use super::{ListedSegment, Sealed, may_have_keyed_events};

/// With this much waiting to be stored, a further file is dropped and built again later.
const OFFERED_BYTES_MAX: usize = 8 << 20;

/// What this node has of a segment's filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stored {
    /// Nothing that can be used.
    Missing,
    /// The segment has turned out to have no events.
    NoEvents,
    /// The head, of this size. The pages are in the archive.
    Head(u64),
    /// The file, of this size.
    Whole(u64),
}

impl Stored {
    const fn bytes(self) -> u64 {
        match self {
            Self::Head(bytes) | Self::Whole(bytes) => bytes,
            Self::Missing | Self::NoEvents => 0,
        }
    }
}

/// The filter files of one data directory.
pub struct SearchFilters {
    io: Arc<dyn Io>,
    dir: PathBuf,
    known: Mutex<Known>,
    /// The newest settings of streams that are known, and the position of their record.
    settings: Mutex<(Arc<SettingsTable>, Option<Seq>)>,
    times: Mutex<KnownTimes>,
    /// Held while a file is examined or changed.
    changing: Mutex<()>,
    wake: OnceLock<Box<dyn Fn() + Send + Sync>>,
    built: AtomicU64,
    column_events: AtomicU64,
    table_events: AtomicU64,
    local_lookups: AtomicU64,
    archive_lookups: AtomicU64,
    scans: AtomicU64,
    mismatches: AtomicU64,
}

#[derive(Default)]
struct Known {
    /// A row for each segment that can have a filter; `None` until its file has been examined.
    stored: BTreeMap<SegmentId, Option<Stored>>,
    /// The segments that the stage has to look at.
    due: BTreeMap<SegmentId, Check>,
    /// All segments before this number are due, too: after the start, and after new settings.
    due_end: u64,
    /// The number of segments.
    segments: u64,
    /// Files from the seal that the stage has not stored yet.
    offered: BTreeMap<SegmentId, Vec<u8>>,
    /// Files that were built anew, and that the archive may have in their earlier form.
    replaced: BTreeSet<SegmentId>,
    /// The editions that have taken a segment's place since the start.
    editions: BTreeMap<SegmentId, u32>,
    bytes: u64,
    changes: u64,
}

/// Numbers for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SearchFilterSizes {
    /// Bytes of the files on this node's disk.
    pub bytes: u64,
    /// Segments that may have events, and are not known to have a filter.
    pub unfiltered_segments: u64,
    /// Files built since the start.
    pub built: u64,
    /// Events that counts have taken from columns, without reading them.
    pub column_events: u64,
    /// Events that counts have taken from the columns of tables, without parsing them.
    pub table_events: u64,
    /// Lookups that a local file answered.
    pub local_lookups: u64,
    /// Lookups that pages from the archive answered.
    pub archive_lookups: u64,
    /// Lookups that no filter answered.
    pub scans: u64,
    /// Filters that have differed from their segment since the start.
    pub mismatches: u64,
}

impl SearchFilters {
    /// Touches no file.
    pub(super) fn new(io: Arc<dyn Io>, data_dir: &Path, segments: &[Arc<ListedSegment>]) -> Self {
        let (known, changing, wake, built, local_lookups, archive_lookups, scans) = Default::default();
        let dir = data_dir.join(SEARCH_DIR);
        let filters = Self {
            io,
            dir,
            known,
            settings: Mutex::default(),
            times: Mutex::default(),
            changing,
            wake,
            built,
            column_events: AtomicU64::default(),
            table_events: AtomicU64::default(),
            local_lookups,
            archive_lookups,
            scans,
            mismatches: AtomicU64::default(),
        };
        (0..segments.len()).for_each(|at| filters.add_segment(segments, at));
        filters.make_all_due();
        filters
    }

    /// Takes the new segment at this place, and makes it due.
    pub(super) fn note_segment(&self, segments: &[Arc<ListedSegment>], at: usize) {
        self.add_segment(segments, at);
        self.make_due(segments[at].summary().id(), Check::Head);
    }

    fn add_segment(&self, segments: &[Arc<ListedSegment>], at: usize) {
        let (flags, summary, mut known) = (segments[at].flags(), segments[at].summary(), self.known.lock());
        known.segments = at as u64 + 1;
        let may_have_events = flags.has_streams || (summary.keys > 0 && may_have_keyed_events(segments, at));
        if may_have_events && !flags.is_salvaged {
            known.stored.entry(summary.id()).or_default();
        }
    }

    /// Takes the file of a segment that is about to be installed. The stage stores it, so the seal neither waits nor fails.
    pub fn offer(&self, id: SegmentId, file: Vec<u8>) {
        let offered = &mut self.known.lock().offered;
        if offered.values().map(Vec::len).sum::<usize>() < OFFERED_BYTES_MAX {
            offered.insert(id, file);
        }
    }

    /// Takes a record of the streams' settings. If it is new, the filters are checked against its time fields and columns.
    pub fn note_settings(&self, seq: Seq, value: &[u8]) {
        let mut settings = self.settings.lock();
        if settings.1 >= Some(seq) {
            return;
        }
        *settings = (Arc::new(serde_json::from_slice(value).unwrap_or_default()), Some(seq));
        *self.times.lock() = KnownTimes::new(Arc::clone(&settings.0));
        drop(settings);
        self.make_all_due();
    }

    /// The last settings that were noted, and the position of their record.
    #[must_use]
    pub fn settings(&self) -> (Arc<SettingsTable>, Option<Seq>) {
        self.settings.lock().clone()
    }

    /// The segments whose files were built anew since the last call.
    pub fn take_replaced(&self) -> BTreeSet<SegmentId> {
        std::mem::take(&mut self.known.lock().replaced)
    }

    fn make_due(&self, id: SegmentId, check: Check) {
        self.known.lock().due.entry(id).and_modify(|due| *due = check.max(*due)).or_insert(check);
        self.wake.get().inspect(|wake| wake());
    }

    fn make_all_due(&self) {
        let mut known = self.known.lock();
        known.due_end = known.segments;
        drop(known);
        self.wake.get().inspect(|wake| wake());
    }

    /// From now on `wake` is called whenever a segment becomes due. The first one counts.
    pub fn on_due(&self, wake: impl Fn() + Send + Sync + 'static) {
        let _ = self.wake.set(Box::new(wake));
    }

    /// Takes the newest segment that is due.
    pub fn next_due(&self) -> Option<(SegmentId, Check)> {
        let Known { due, due_end, .. } = &mut *self.known.lock();
        if due.last_key_value().is_some_and(|(id, _)| id.0 >= *due_end) {
            return due.pop_last();
        }
        *due_end = due_end.checked_sub(1)?;
        let id = SegmentId(*due_end);
        Some((id, due.remove(&id).unwrap_or(Check::Head)))
    }

    /// What is known of a segment's filter; `None` if it cannot have one, or has not been examined.
    #[must_use]
    pub fn stored(&self, id: SegmentId) -> Option<Stored> {
        self.known.lock().stored.get(&id).copied().flatten()
    }

    /// Whether a segment may have events, and is not salvaged.
    #[must_use]
    pub fn can_have(&self, id: SegmentId) -> bool {
        self.known.lock().stored.contains_key(&id)
    }

    /// The segments that have been examined, oldest first.
    #[must_use]
    pub fn all(&self) -> Vec<(SegmentId, Stored)> {
        self.known.lock().stored.iter().filter_map(|(id, stored)| Some((*id, (*stored)?))).collect()
    }

    /// The oldest segment from `first` on whose whole file is here and that `is_wanted`.
    pub fn oldest_whole(&self, first: SegmentId, is_wanted: impl Fn(SegmentId) -> bool) -> Option<SegmentId> {
        let known = self.known.lock();
        known
            .stored
            .range(first..)
            .find(|(id, it)| matches!(it, Some(Stored::Whole(_))) && is_wanted(**id))
            .map(|(id, _)| *id)
    }

    /// A number that grows whenever [`SearchFilters::all`] may have changed.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.known.lock().changes
    }

    /// Counts a file that was built.
    pub fn note_built(&self) {
        self.built.fetch_add(1, Relaxed);
    }

    fn set(&self, id: SegmentId, stored: Stored) -> Stored {
        match stored {
            Stored::NoEvents => self.times.lock().set(id, SegmentTimes::NONE),
            Stored::Missing => self.times.lock().set(id, SegmentTimes::UNKNOWN),
            Stored::Head(_) | Stored::Whole(_) => {}
        }
        let known = &mut *self.known.lock();
        let before = known.stored.insert(id, Some(stored)).flatten();
        known.changes += 1;
        known.bytes = known.bytes + stored.bytes() - before.map_or(0, Stored::bytes);
        stored
    }

    /// Bytes of the files on this node's disk.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.known.lock().bytes
    }

    /// Numbers for metrics.
    #[must_use]
    pub fn sizes(&self) -> SearchFilterSizes {
        let known = self.known.lock();
        let unfiltered =
            known.stored.values().filter(|stored| matches!(stored, None | Some(Stored::Missing)));
        SearchFilterSizes {
            bytes: known.bytes,
            unfiltered_segments: unfiltered.count() as u64,
            built: self.built.load(Relaxed),
            column_events: self.column_events.load(Relaxed),
            table_events: self.table_events.load(Relaxed),
            local_lookups: self.local_lookups.load(Relaxed),
            archive_lookups: self.archive_lookups.load(Relaxed),
            scans: self.scans.load(Relaxed),
            mismatches: self.mismatches.load(Relaxed),
        }
    }
}

impl Sealed {
    /// The filters that searches skip by.
    #[must_use]
    pub const fn search_filters(&self) -> &SearchFilters {
        &self.search_filters
    }
}
