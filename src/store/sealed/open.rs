//! Opening what is sealed: the segments follow each other without a gap, or the node does not start.
//!
//! The newest segments are opened; the others are known by their rows in the catalog until they are read.
//!
//! In two steps, for whoever has more to ask before anything on disk changes: [`Sealed::find`] reads the segments,
//! [`ExistingSegments::open`] removes what a crash left unfinished and opens the index, which is begun anew where it is
//! not of these segments.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicUsize},
    },
};

use arc_swap::ArcSwap;
use base::{
    data_dir::files::{INDEX_DIR, SEGMENTS_DIR},
    env::Io,
};
use parking_lot::Mutex;
use types::{
    SegmentId, Seq,
    error::{Code, Error, Result},
};

use super::{
    ListedSegment, Sealed,
    catalog::Catalog,
    cold::{
        access_records::AccessRecords,
        cache::{ColdCache, ColdCacheOptions},
    },
    hot::HotRecords,
    index_outage::Outage,
    listed::{Opener, Row},
    losses::Losses,
    recent,
    search::SearchFilters,
};
use crate::{
    index::{Index, IndexError, IndexOptions},
    segment::{
        BlockCache, Segment, SegmentSummary, file_name, parse_name, parse_stub_name, remove,
        remove_unfinished, stub_name,
    },
};

/// How what is sealed is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SealedOptions {
    /// Memory for segments: half for the tables of the newest, half for blocks.
    pub block_cache_bytes: u64,
    /// Memory for records that are asked for again and again.
    pub hot_cache_bytes: u64,
    /// The index's.
    pub index: IndexOptions,
    /// The disk for copies of cold blocks.
    pub cold: ColdCacheOptions,
}

impl SealedOptions {
    const fn tables_bytes_max(&self) -> u64 {
        self.block_cache_bytes / 2
    }

    /// Memory for the footers of open segments, at 1 to 6 KB each. Reading one again costs as much as 25 blocks do.
    fn footers_bytes_max(&self) -> u64 {
        self.block_cache_bytes.max(16 << 20)
    }
}

/// The segments of a data directory, read and not changed.
pub struct ExistingSegments {
    io: Arc<dyn Io>,
    data_dir: PathBuf,
    options: SealedOptions,
    cache: Arc<BlockCache>,
    opener: Arc<Opener>,
    catalog: Catalog,
    cold: Arc<ColdCache>,
    segments: Vec<Arc<ListedSegment>>,
    /// Whether the catalog has these segments' rows, and few others.
    is_catalog_current: bool,
    /// Stubs that a crash has left beside their files.
    leftovers: Vec<String>,
}

impl Sealed {
    /// Reads the segments of a data directory; none, at first. Nothing is changed there.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when a segment is missing, damaged, or does not continue the one before;
    /// [`Code::Io`] when the disk fails.
    pub fn find(io: Arc<dyn Io>, data_dir: &Path, options: SealedOptions) -> Result<ExistingSegments> {
        let cold = ColdCache::new(io.clone(), data_dir, options.cold);
        let block_bytes_max = options.block_cache_bytes - options.tables_bytes_max();
        let cache = Arc::new(BlockCache::new(block_bytes_max).with_cold(cold.clone()));
        let dir = data_dir.join(SEGMENTS_DIR);
        let opener = Opener::new(io.clone(), dir.clone(), cache.clone(), options.footers_bytes_max());
        let catalog = Catalog::new(io.clone(), &dir);
        let (are_stubs, leftovers) = list_directory(&*io, &dir)?;
        let open = |id| Segment::open_ends_in(&*io, &dir, id, Arc::clone(&cache));
        let (segments, is_catalog_current) = list_segments(&are_stubs, &catalog, &opener, open)?;
        for (at, segment) in segments.iter().enumerate() {
            let before = at.checked_sub(1).map(|before| segments[before].summary());
            check_follows(before, segment.summary(), &dir.join(file_name(SegmentId(at as u64))))?;
        }
        for id in leftovers.iter().filter_map(|name| parse_stub_name(name)) {
            segments[id.0 as usize].check_whole(&dir)?;
        }
        for segment in recent::newest(&segments, options.tables_bytes_max()) {
            segment.open()?.hold_tables()?;
        }
        let data_dir = data_dir.to_path_buf();
        Ok(ExistingSegments {
            io,
            data_dir,
            options,
            cache,
            opener,
            catalog,
            cold,
            segments,
            is_catalog_current,
            leftovers,
        })
    }

    /// [`Sealed::find`] and [`ExistingSegments::open`] in one.
    ///
    /// # Errors
    /// Those of [`Sealed::find`] and [`ExistingSegments::open`].
    pub fn open(io: Arc<dyn Io>, data_dir: &Path, options: SealedOptions) -> Result<Self> {
        Self::find(io, data_dir, options)?.open()
    }
}

impl ExistingSegments {
    /// All segments, in order.
    #[must_use]
    pub fn all(&self) -> &[Arc<ListedSegment>] {
        &self.segments
    }

    /// The newest segment.
    #[must_use]
    pub fn newest(&self) -> Option<&SegmentSummary> {
        self.segments.last().map(|segment| segment.summary())
    }

    /// Makes the directory if it is missing, and opens the index.
    ///
    /// # Errors
    /// [`Code::Io`] when the disk fails. An index that is damaged is begun anew.
    pub fn open(self) -> Result<Sealed> {
        let Self { io, data_dir, options, cache, opener, catalog, cold, segments, .. } = self;
        let dir = data_dir.join(SEGMENTS_DIR);
        let in_dir = |what: &str| format!("{what} {}", dir.display());
        io.create_dir_all(&dir).map_err(|e| Error::io(in_dir("creating"), &e))?;
        io.sync_dir(&data_dir).map_err(|e| Error::io(in_dir("syncing the parent directory of"), &e))?;
        remove_unfinished(&*io, &dir)?;
        self.leftovers.iter().try_for_each(|name| remove(&*io, &dir.join(name)))?;
        cold.clear()?;
        if !self.is_catalog_current {
            catalog.rewrite(segments.iter().map(|segment| segment.row.clone()));
        }
        let index_dir = data_dir.join(INDEX_DIR);
        // The index does its own I/O: where only a simulated disk is, it is in memory.
        let index_dir = io.native_path(&index_dir);
        let (index, trouble) = match &index_dir {
            Some(path) => open_index(path, options.index, &segments)?,
            None => (Index::in_memory(options.index), None),
        };
        let first_with_streams = segments.iter().position(|segment| segment.flags().has_streams);
        let end_of_last = |is_it: fn(&ListedSegment) -> bool| {
            AtomicUsize::new(segments.iter().rposition(|segment| is_it(segment)).map_or(0, |at| at + 1))
        };
        let sealed = Sealed {
            cold_end: end_of_last(|segment| segment.stub().is_some()),
            salvaged_end: end_of_last(|segment| segment.flags().is_salvaged),
            conversions: Mutex::new(segments.iter().map(|segment| &segment.row).collect()),
            search_filters: SearchFilters::new(io.clone(), &data_dir, &segments),
            io,
            dir,
            cache,
            opener,
            catalog,
            cold,
            access_records: AccessRecords::new(&data_dir),
            hot: HotRecords::new(options.hot_cache_bytes, options.index.hash_seed),
            hot_bytes: options.hot_cache_bytes,
            segments: ArcSwap::from_pointee(segments),
            first_with_streams: AtomicUsize::new(first_with_streams.unwrap_or(usize::MAX)),
            tables_bytes_max: options.tables_bytes_max(),
            changing: Mutex::default(),
            start_repair: OnceLock::new(),
            index: ArcSwap::from_pointee(index),
            index_dir,
            index_options: options.index,
            doubted: AtomicBool::new(false),
            is_index_damaged: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            outage: Outage::default(),
            losses: Losses::default(),
            editions: Mutex::default(),
        };
        if let Some(error) = trouble {
            sealed.doubt(&error);
        }
        sealed.load_access_records();
        Ok(sealed)
    }
}

/// For each segment of a directory whether it is a stub, and the stubs that a crash has left beside their files.
fn list_directory(io: &dyn Io, dir: &Path) -> Result<(Vec<bool>, Vec<String>)> {
    let (mut are_stubs, mut leftovers) = (Vec::new(), Vec::new());
    // Names come sorted, and numbers have one width: a file comes before its stub.
    for name in io.list(dir).map_err(|e| Error::io(format!("listing {}", dir.display()), &e))? {
        let (stub, expected) = (parse_stub_name(&name), SegmentId(are_stubs.len() as u64));
        match stub.or_else(|| parse_name(&name)) {
            Some(id) if id == expected => are_stubs.push(stub.is_some()),
            // The crash came before the file was gone, or while it came back: nothing is cold of it.
            Some(id) if id < expected => leftovers.push(stub_name(id)),
            Some(_) => {
                let what = format!(
                    "{} is missing and has no stub file to show that it was moved to the archive, but later segments \
                     exist. Restore it from a backup, another member or the archive",
                    dir.join(file_name(expected)).display()
                );
                return Err(Error::new(Code::Corrupt, what).of_damage(Some(expected)));
            }
            None => {}
        }
    }
    Ok((are_stubs, leftovers))
}

/// All segments: the newest ones opened, the others by the catalog where it has their rows. Whether the catalog is current.
fn list_segments(
    are_stubs: &[bool],
    catalog: &Catalog,
    opener: &Arc<Opener>,
    open: impl Fn(SegmentId) -> Result<Segment>,
) -> Result<(Vec<Arc<ListedSegment>>, bool)> {
    let mut known: Vec<Option<Arc<ListedSegment>>> = vec![None; are_stubs.len()];
    let (mut rows, mut has_others) = (0, false);
    let is_whole = catalog.read(|row| {
        rows += 1;
        let at = usize::try_from(row.summary.id().0).unwrap_or(usize::MAX);
        match are_stubs.get(at) {
            Some(is_stub) => {
                let fits = *is_stub == row.stub.is_some() && row.edition != super::catalog::UNKNOWN_EDITION;
                known[at] = fits.then(|| opener.list(row));
            }
            None => has_others = true,
        }
    });
    // The rows behind a damaged one may have been those of newer editions.
    if !is_whole && catalog.has_cancelled() {
        known.fill(None);
    }
    // The conversion and tiering each add a row for a segment.
    let mut is_current = is_whole && !has_others && rows <= 4 * known.len();
    let older = known.len().saturating_sub(recent::SEGMENTS_MAX);
    for at in older..known.len() {
        let segment = open(SegmentId(at as u64))?;
        let (mut row, listed) = (Row::of(&segment), known[at].take());
        // Only the catalog knows whether the conversion is done with a file.
        let is_same = |listed: &&Arc<ListedSegment>| Row { converted: None, ..listed.row.clone() } == row;
        row.converted = listed.as_ref().filter(is_same).and_then(|listed| listed.row.converted);
        if listed.as_ref().is_some_and(|listed| listed.summary().digest != row.summary.digest) {
            // The segments were restored from elsewhere: no row is believed.
            known[..older].fill(None);
        }
        is_current &= listed.is_some_and(|listed| listed.row == row);
        known[at].insert(opener.list(row)).keep_open(segment);
    }
    is_current &= known.iter().all(Option::is_some);
    let by_footer = |id| open(SegmentId(id)).map(|segment| opener.list(Row::of(&segment)));
    let segments = (0..).zip(known).map(|(id, listed)| listed.map_or_else(|| by_footer(id), Ok));
    Ok((segments.collect::<Result<_>>()?, is_current))
}

/// Checks that a segment continues the one before it: positions, log and tree.
pub(super) fn check_follows(last: Option<&SegmentSummary>, next: &SegmentSummary, path: &Path) -> Result<()> {
    let expected_id = last.map_or(0, |last| last.head.id.0 + 1);
    let expected_seq = last.map_or(Seq(0), |last| last.end_seq);
    let log_continues = last.is_none_or(|last| last.last_log.index < next.first_log.index);
    if next.head.id.0 == expected_id && next.head.first_seq == expected_seq && log_continues {
        return Ok(());
    }
    Err(Error::new(
        Code::Corrupt,
        format!(
            "{} does not continue the previous segment: expected segment {expected_id} at position {expected_seq}, got \
             segment {} at position {}. The file belongs to another ledger; restore the correct one",
            path.display(),
            next.head.id,
            next.head.first_seq
        ),
    ))
}

/// Opens the index, or begins it anew when it is damaged or of other segments than these.
/// The index, or an empty one in memory and what is wrong with the disk: a ledger does without.
fn open_index(
    path: &Path,
    options: IndexOptions,
    segments: &[Arc<ListedSegment>],
) -> Result<(Index, Option<IndexError>)> {
    let why = match Index::open(path, options) {
        Ok(index) if covers(&index, segments) => {
            if index.position().is_none() && !segments.is_empty() {
                base::info!(path = %path.display(), "no segment is indexed yet; reads use the segments' own key tables meanwhile");
            }
            return Ok((index, None));
        }
        Ok(_) => "the index does not match the segments".to_owned(),
        Err(error @ IndexError::Damaged { .. }) => error.to_string(),
        Err(error) => return Err(error.into()),
    };
    base::warn!(path = %path.display(), why, "rebuilding the index from the segments");
    match Index::rebuild_from_scratch(path, options) {
        Ok(index) => Ok((index, None)),
        Err(error @ IndexError::Damaged { .. }) => Ok((Index::in_memory(options), Some(error))),
        Err(error) => Err(error.into()),
    }
}

/// Whether the index ends with one of these segments.
fn covers(index: &Index, segments: &[Arc<ListedSegment>]) -> bool {
    index.position().is_none_or(|position| {
        let last = segments.get(position.segment.0 as usize);
        last.is_some_and(|last| last.summary().end_seq == position.end_seq)
    })
}
