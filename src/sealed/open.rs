//! Opening what is sealed: the segments follow each other without a gap, or the node does not start.
//!
//! In two steps, for whoever has more to ask before anything on disk changes: [`Sealed::find`] reads the segments,
//! [`ExistingSegments::open`] removes what a crash left unfinished and opens the index, which is begun anew where it is
//! not of these segments.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock, atomic::AtomicBool},
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use super::{
    Sealed,
    cold::{
        access_records::AccessRecords,
        cache::{ColdCache, ColdCacheOptions},
    },
    hot::HotRecords,
    index_outage::Outage,
    recent,
};
use crate::{
    data_dir::files::{INDEX_DIR, SEGMENTS_DIR},
    env::Io,
    error::{Code, Error, Result},
    index::{Index, IndexError, IndexOptions},
    segment::{
        BlockCache, OpenFiles, Segment, SegmentSummary, file_name, parse_name, parse_stub_name, remove,
        remove_unfinished, stub_name,
    },
    types::{SegmentId, Seq},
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
}

/// The segments of a data directory, read and not changed.
pub struct ExistingSegments {
    io: Arc<dyn Io>,
    data_dir: PathBuf,
    options: SealedOptions,
    cache: Arc<BlockCache>,
    files: Arc<OpenFiles>,
    cold: Arc<ColdCache>,
    segments: Vec<Arc<Segment>>,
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
        let files = OpenFiles::new(io.clone());
        let segments = open_segments(&*io, &data_dir.join(SEGMENTS_DIR), &cache, &files)?;
        for segment in recent::newest(&segments, options.tables_bytes_max()) {
            segment.hold_tables()?;
        }
        Ok(ExistingSegments { io, data_dir: data_dir.to_path_buf(), options, cache, files, cold, segments })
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
    pub fn all(&self) -> &[Arc<Segment>] {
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
        let Self { io, data_dir, options, cache, files, cold, segments } = self;
        let dir = data_dir.join(SEGMENTS_DIR);
        let in_dir = |what: &str| format!("{what} {}", dir.display());
        io.create_dir_all(&dir).map_err(|e| Error::io(in_dir("creating"), &e))?;
        io.sync_dir(&data_dir).map_err(|e| Error::io(in_dir("making durable the name of"), &e))?;
        remove_unfinished(&*io, &dir)?;
        cold.clear()?;
        // A crash came before the file was gone, or while it came back: nothing is cold of it.
        for segment in segments.iter().filter(|segment| segment.stub().is_none()) {
            remove(&*io, &dir.join(stub_name(segment.summary().id())))?;
        }
        let index_dir = data_dir.join(INDEX_DIR);
        // The index does its own I/O: where only a simulated disk is, it is in memory.
        let index_dir = io.native_path(&index_dir);
        let (index, trouble) = match &index_dir {
            Some(path) => open_index(path, options.index, &segments)?,
            None => (Index::in_memory(options.index), None),
        };
        let sealed = Sealed {
            io,
            dir,
            cache,
            files,
            cold,
            access_records: AccessRecords::new(&data_dir),
            hot: HotRecords::new(options.hot_cache_bytes, options.index.hash_seed),
            segments: ArcSwap::from_pointee(segments),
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
        };
        if let Some(error) = trouble {
            sealed.doubt(&error);
        }
        sealed.load_access_records();
        Ok(sealed)
    }
}

fn open_segments(
    io: &dyn Io,
    dir: &Path,
    cache: &Arc<BlockCache>,
    files: &Arc<OpenFiles>,
) -> Result<Vec<Arc<Segment>>> {
    let names = io.list(dir).map_err(|e| Error::io(format!("listing {}", dir.display()), &e))?;
    let ids: BTreeSet<SegmentId> =
        names.iter().filter_map(|name| parse_name(name).or_else(|| parse_stub_name(name))).collect();
    let mut segments: Vec<Arc<Segment>> = Vec::new();
    for id in ids {
        let expected = SegmentId(segments.len() as u64);
        if id != expected {
            let missing = dir.join(file_name(expected));
            return Err(Error::new(
                Code::Corrupt,
                format!(
                    "{} is missing, and later segments are there: restore it from a backup, another member or \
                     the archive",
                    missing.display()
                ),
            )
            .of_damage(Some(expected)));
        }
        let segment = Segment::open_ends_in(io, dir, id, Arc::clone(cache))?;
        check_follows(
            segments.last().map(|last| last.summary()),
            segment.summary(),
            &dir.join(file_name(id)),
        )?;
        segments.push(Arc::new(files.manage(segment)));
    }
    Ok(segments)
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
            "{} does not continue the segment before it (number {} from position {}, expected {expected_id} from \
             {expected_seq}): it belongs to another ledger; restore the right one",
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
    segments: &[Arc<Segment>],
) -> Result<(Index, Option<IndexError>)> {
    let why = match Index::open(path, options) {
        Ok(index) if covers(&index, segments) => {
            if index.position().is_none() && !segments.is_empty() {
                tracing::info!(path = %path.display(), "the index is empty: it is built from the segments");
            }
            return Ok((index, None));
        }
        Ok(_) => "it is of other segments".to_owned(),
        Err(error @ IndexError::Damaged { .. }) => error.to_string(),
        Err(error) => return Err(error.into()),
    };
    tracing::warn!(path = %path.display(), why, "rebuilding the index from the segments");
    match Index::rebuild_from_scratch(path, options) {
        Ok(index) => Ok((index, None)),
        Err(error @ IndexError::Damaged { .. }) => Ok((Index::in_memory(options), Some(error))),
        Err(error) => Err(error.into()),
    }
}

/// Whether the index ends with one of these segments.
fn covers(index: &Index, segments: &[Arc<Segment>]) -> bool {
    index.position().is_none_or(|position| {
        let last = segments.get(position.segment.0 as usize);
        last.is_some_and(|last| last.summary().end_seq == position.end_seq)
    })
}
