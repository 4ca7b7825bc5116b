//! Stage 9, tier: files of archived segments leave this node when they need more room than they are given.
//!
//! ```text
//!  above local_bytes_max ─► the oldest of age ─► marker: this ledger's store, which every member has marked
//!                                                entry: the same segment ─► object: every byte, every block
//!  read from the archive ◄── stub in its place ◄── marker: still the same store ──┘
//! ```
//!
//! Takes what is sealed here, and this node's own store, of which nothing is believed that another node has said: what
//! it cannot read back itself stays. In a cluster of several members it stays, too, unless all of them have put their
//! mark into that very store: a directory that each node has for itself holds nothing for the others. So tiering is
//! switched on for all members, or for none. Which files leave first is by number; the newest segment never does, nor
//! one that may hold the link to the epoch before, which has to be read before the archive can be.
//!
//! Search filters count towards the bound. Those of cold segments are cut to their heads, oldest first, once the bound cannot
//! be met by segments alone; `search_filters` brings them back when they fit.
//!
//! This module does not own how a file is exchanged for its stub (`sealed`), nor how records are read then
//! (`sealed::cold`).

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::env::Clock;
use proof::{
    error::{Code, Error, Result},
    types::{NodeId, SegmentId, TimestampMs},
};
use replication::raft::Consensus;
use store::{
    archive::{Epoch, Manifest, Progress, Store, fetched, marks},
    sealed::{ListedSegment, Lookup},
    segment::{BlockCache, Segment},
    state::{State, idempotency_window::IdempotencyWindow, link::Link},
};
use tokio::time::{Instant, sleep};

use super::{backoff::Backoff, executor::ArchiveExecutor, ledger::Ledger, room::Room, search_filters};

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(500);

/// After a search filter has failed to leave.
const FILTERS_RETRY: Duration = Duration::from_secs(5);

/// What the stage stands on.
#[derive(Debug)]
pub(super) struct TierDeps {
    /// Who belongs to the cluster.
    pub consensus: Consensus,
    /// What is sealed and archived, and whose archive it is.
    pub ledger: Ledger,
    /// This node's own store.
    pub store: Arc<dyn Store>,
    /// Which node this is.
    pub node: NodeId,
    /// Where the work is done.
    pub executor: Arc<ArchiveExecutor>,
    /// Where it tells why nothing leaves.
    pub progress: Arc<Progress>,
    /// The node's disk.
    pub room: Room,
    /// The time.
    pub clock: Arc<dyn Clock>,
    /// Where it tells how many bytes of search filters fit into the bound.
    pub filter_bytes_max: Arc<AtomicU64>,
}

/// What an operator decides.
#[derive(Clone, Copy, Debug)]
pub(super) struct TierOptions {
    /// Bytes of segments on this node's disk above which files leave.
    pub local_bytes_max: u64,
    /// How old a segment's last record is before.
    pub age_min: Duration,
    /// The longest time between two tries.
    pub retry_max: Duration,
}

/// The stage.
#[derive(Debug)]
pub struct Tier {
    deps: TierDeps,
    options: TierOptions,
    /// Whose objects are damaged: all others are tried before them.
    left: BTreeSet<SegmentId>,
    /// What was said last of why nothing leaves.
    last_logged: Option<String>,
    is_marked: bool,
    has_reserve: bool,
    filters_failed_at: Option<Instant>,
}

/// A segment, as far as it matters here.
#[derive(Clone, Copy, Debug)]
struct Row {
    id: SegmentId,
    local_bytes: u64,
    is_stub: bool,
    last_timestamp_ms: TimestampMs,
    /// Whether its file may ever go.
    may_go: bool,
}

/// The next segment whose file is to leave.
fn decide(
    rows: &[Row],
    archived: SegmentId,
    now_ms: TimestampMs,
    options: &TierOptions,
) -> Option<SegmentId> {
    let local: u64 = rows.iter().map(|row| row.local_bytes).sum();
    if local <= options.local_bytes_max {
        return None;
    }
    may_leave(rows, now_ms, options).find(|row| row.id < archived).map(|row| row.id)
}

/// The segments whose files may leave once they are archived.
fn may_leave<'a>(
    rows: &'a [Row],
    now_ms: TimestampMs,
    options: &TierOptions,
) -> impl Iterator<Item = &'a Row> {
    let age_ms = u64::try_from(options.age_min.as_millis()).unwrap_or(u64::MAX);
    let older = rows.split_last().map_or(rows, |(_newest, older)| older);
    older.iter().filter(move |row| {
        row.may_go && !row.is_stub && now_ms.saturating_sub(row.last_timestamp_ms) >= age_ms
    })
}

/// Whether the bound would be exceeded even if the archive had caught up. An archive that lags for a moment costs no filters.
fn must_filters_leave(rows: &[Row], now_ms: TimestampMs, options: &TierOptions) -> bool {
    staying_bytes(rows, now_ms, options) > options.local_bytes_max
}

/// The size of the files that may not leave.
fn staying_bytes(rows: &[Row], now_ms: TimestampMs, options: &TierOptions) -> u64 {
    let local: u64 = rows.iter().map(|row| row.local_bytes).sum();
    local - may_leave(rows, now_ms, options).map(|row| row.local_bytes).sum::<u64>()
}

/// What is to leave next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    Nothing,
    Segment(SegmentId),
    /// Until the filters take no more than this.
    FilterPages(u64),
}

impl Tier {
    /// Lets files go that are above the bound.
    pub(super) const fn new(deps: TierDeps, options: TierOptions) -> Self {
        Self {
            deps,
            options,
            left: BTreeSet::new(),
            last_logged: None,
            is_marked: false,
            has_reserve: false,
            filters_failed_at: None,
        }
    }

    /// Goes on until its task is ended.
    pub async fn run(mut self) {
        let retry_min = PAUSE.min(self.options.retry_max);
        let mut backoff = Backoff::new(retry_min, self.options.retry_max);
        let mut forget_at = Instant::now() + self.options.retry_max;
        loop {
            let is_short = self.deps.room.is_short();
            let next = self.due(is_short);
            let due = if let Due::Segment(id) = next { Some(id) } else { None };
            self.keep_reserve(!is_short || due.is_some()).await;
            if due.is_none() && self.left.is_empty() {
                self.deps.progress.note_evicted();
            }
            if (due.is_none() || self.last_logged.is_some()) && Instant::now() >= forget_at {
                // Somebody may have put them right. Not before all others had their turn: one that is damaged for good
                // would hold them up for good.
                self.left.clear();
                forget_at = Instant::now() + self.options.retry_max;
            }
            if due.is_some() {
                self.deps.progress.note_evicting(None);
            }
            match self.step(next).await {
                Ok(has_evicted) => {
                    backoff.reset();
                    if !has_evicted {
                        sleep(PAUSE).await;
                    }
                }
                Err(error) => {
                    self.log_once(&error);
                    let due = due.inspect(|_| self.deps.progress.note_evicting(Some(&error)));
                    if let Some(id) = due.filter(|_| self.is_marked && error.code() == Code::Corrupt) {
                        self.skip_damaged(id, &error);
                        forget_at = Instant::now() + self.options.retry_max;
                        sleep(retry_min).await;
                    } else {
                        backoff.wait_unless(is_short).await;
                    }
                }
            }
        }
    }

    /// Puts this member's mark into its store, as soon as that is the ledger's, and then lets a file go. True if one has left.
    async fn step(&mut self, due: Due) -> Result<bool> {
        let Some(manifest) = self.deps.ledger.manifest(&self.deps.store)? else { return Ok(false) };
        if !self.is_marked {
            let (store, ledger, node) = (self.deps.store.clone(), manifest.ledger(), self.deps.node);
            let mark = async move { marks::mark(&*store, ledger, node).await };
            self.is_marked = self.deps.executor.run(mark).await?;
        }
        match due {
            Due::Segment(id) if self.is_marked => self.evict(manifest, id).await.map(|()| true),
            Due::FilterPages(bytes_max) if self.is_marked => {
                Ok(self.evict_filter_pages(manifest, bytes_max).await)
            }
            _ => Ok(false),
        }
    }

    /// Cuts the oldest filters of cold segments to their heads. True if it did. Failures have a pause of their own, so that they
    /// delay no segment.
    async fn evict_filter_pages(&mut self, manifest: Manifest, bytes_max: u64) -> bool {
        if self.filters_failed_at.is_some_and(|at| at.elapsed() < FILTERS_RETRY) {
            return false;
        }
        let TierDeps { ledger, store, executor, room, .. } = &self.deps;
        let evicted = executor
            .run(search_filters::evict_pages(ledger.state.clone(), manifest, room.clone(), bytes_max))
            .await;
        if let (Err(error), None) = (&evicted, self.filters_failed_at) {
            let archive = store.place();
            base::warn!(%error, archive, "cannot evict search filters, although local files exceed storage.tiering.local_bytes_max");
        }
        self.filters_failed_at = evicted.is_err().then(Instant::now);
        evicted == Ok(true)
    }

    /// Where the disk is full and no file can leave, the reserve is not `wanted`: the log may need it to record a purge.
    async fn keep_reserve(&mut self, wanted: bool) {
        let room = self.deps.room.clone();
        if !wanted {
            self.has_reserve = false;
            room.release_reserve();
        } else if !self.has_reserve {
            self.has_reserve =
                self.deps.executor.run(async move { Ok(room.keep_reserve()) }).await == Ok(true);
        }
    }

    /// Has the damage mended that keeps a file from leaving: the file's own, or that of its object.
    fn skip_damaged(&mut self, id: SegmentId, error: &Error) {
        self.left.insert(id);
        if !self.deps.ledger.state.sealed().start_repair(error) {
            self.deps.progress.suspect(id);
        }
    }

    /// What is to leave next. On a disk that `is_short` of room, neither bound nor age keeps one. Nor does the log decide
    /// then what is archived, because it may be waiting for that room: the manifest does.
    fn due(&self, is_short: bool) -> Due {
        let TierDeps { ledger: Ledger { state, epoch, .. }, clock, .. } = &self.deps;
        let segments = state.sealed().segments();
        let link = (*epoch != Epoch::FIRST).then(|| Lookup::of(&Link::key(epoch.0)));
        let row = |segment: &Arc<ListedSegment>| {
            let summary = segment.summary();
            Row {
                id: summary.id(),
                local_bytes: segment.local_bytes(),
                is_stub: segment.stub().is_some(),
                last_timestamp_ms: summary.last_timestamp_ms,
                may_go: summary.records() > 0
                    && !segment.flags().is_salvaged
                    && !self.left.contains(&summary.id()),
            }
        };
        let (mut rows, mut options) = (Vec::new(), self.options);
        for segment in segments.iter() {
            match segment.stub() {
                Some(_) => {
                    options.local_bytes_max = options.local_bytes_max.saturating_sub(segment.local_bytes())
                }
                None => rows.push(row(segment)),
            }
        }
        // Records that were written with a clock ahead of this one grow old by those behind them, or the disk would fill.
        let now_ms = clock.now_ms().max(state.last_time_ms());
        // The margin keeps a filter from coming back only to be cut again.
        let taken = staying_bytes(&rows, now_ms, &options) + self.options.local_bytes_max / 16;
        self.deps.filter_bytes_max.store(options.local_bytes_max.saturating_sub(taken), Relaxed);
        let filter_bytes = state.sealed().search_filters().bytes();
        let with_filters = if is_short { 0 } else { options.local_bytes_max };
        options.local_bytes_max = with_filters.saturating_sub(filter_bytes);
        let mut archived = SegmentId(state.archived().end);
        if is_short {
            (archived, options.age_min) = (SegmentId(u64::MAX), Duration::ZERO);
        }
        while let Some(id) = decide(&rows, archived, now_ms, &options) {
            // The epoch's link stays. Only the segment that is due is asked for it: an old filter has to be read.
            if link.is_none_or(|link| !segments[id.0 as usize].may_hold(&link).unwrap_or(true)) {
                return Due::Segment(id);
            }
            rows.iter_mut().filter(|row| row.id == id).for_each(|row| row.may_go = false);
        }
        if !must_filters_leave(&rows, now_ms, &options) {
            return Due::Nothing;
        }
        Due::FilterPages(with_filters.saturating_sub(staying_bytes(&rows, now_ms, &options)))
    }

    async fn evict(&mut self, manifest: Manifest, id: SegmentId) -> Result<()> {
        let TierDeps { consensus, ledger, store, node, executor, progress, room, .. } = &self.deps;
        let members = consensus.positions().members;
        let others: Vec<NodeId> = members.keys().copied().filter(|member| member != node).collect();
        let work = evict(ledger.state.clone(), room.clone(), manifest, others, id);
        let freed = executor.run(work).await;
        // The eviction may have used it.
        self.has_reserve = false;
        let freed = freed?;
        self.last_logged = None;
        progress.note_evicted();
        base::info!(segment = %id, freed, archive = store.place(), "segment moved to the cold tier");
        Ok(())
    }

    /// Tells why nothing leaves, once until it is something else.
    fn log_once(&mut self, error: &Error) {
        if self.last_logged.as_deref() != Some(error.message()) {
            let archive = self.deps.store.place();
            base::warn!(%error, archive, "cannot evict segments, although local files exceed storage.tiering.local_bytes_max");
            self.last_logged = Some(error.message().to_owned());
        }
    }
}

/// Reads a segment back and puts a stub in its place; how many bytes that has freed.
async fn evict(
    state: Arc<State>,
    room: Room,
    manifest: Manifest,
    others: Vec<NodeId>,
    id: SegmentId,
) -> Result<u64> {
    let sealed = state.sealed();
    let _alone = sealed.lock_file(id).await;
    let (store, segments) = (manifest.store(), sealed.segments());
    let segment = usize::try_from(id.0).ok().and_then(|at| segments.get(at));
    let segment = segment.ok_or_else(|| Error::new(Code::NotFound, format!("segment {id} not found")))?;
    let (place, ledger) = (store.place(), manifest.ledger());
    let unmarked = || Error::new(Code::NotFound, format!("{place} is not an archive, or is still empty"));
    let there = marks::store_id(&**store, ledger).await?.ok_or_else(unmarked)?;
    for other in others {
        marks::check(&**store, ledger, there, other).await?;
    }
    let entry = manifest.entry(id).await?;
    let Some(entry) = entry.filter(|entry| entry.digest == segment.summary().digest) else {
        let what = format!(
            "segment {id} is missing from {place}, or differs there; a segment that another node archived elsewhere is \
             not evicted"
        );
        return Err(Error::new(Code::NotFound, what));
    };
    let name = entry.object.name();
    let file = fetched::fetch(&**store, &entry.object).await?;
    let packed = Segment::from_file(file, Path::new(name.as_str()), BlockCache::scratch())?;
    if packed.summary().digest != segment.summary().digest {
        return Err(Error::new(
            Code::Corrupt,
            format!("{name} in {place} does not contain the expected segment"),
        ));
    }
    if packed.edition() != segment.edition() {
        return Err(Error::new(
            Code::Unavailable,
            format!(
                "segment {id} cannot be evicted until retention has rewritten both its file and its object"
            ),
        ));
    }
    packed.check_blocks()?;
    // An edition's hashes are not under its digest.
    if packed.edition() > 0 {
        super::editions::check_copy(&packed, segment)?;
    }
    search_filters::build_before_eviction(&state, &room, segment);
    if marks::store_id(&**store, ledger).await? != Some(there) {
        return Err(Error::new(
            Code::NotFound,
            format!(
                "the storage at {place} changed (emptied, remounted or replaced) while local files were being evicted"
            ),
        ));
    }
    let idempotency = IdempotencyWindow::behind(&sealed.segments())?.of(packed.summary())?;
    let evict = || sealed.evict(id, &packed, &entry.object.for_stub(), idempotency);
    match evict() {
        Err(error) if error.code() == Code::DiskFull && room.release_reserve() => evict(),
        freed => freed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(id: u64) -> Row {
        Row {
            id: SegmentId(id),
            local_bytes: 10,
            is_stub: false,
            last_timestamp_ms: id * 1_000,
            may_go: true,
        }
    }

    #[test]
    fn filters_leave_for_young_segments_and_not_for_an_archive_that_lags() {
        let rows: Vec<Row> = (0..5).map(row).collect();
        let must_leave = |local_bytes_max, age_secs| {
            let options =
                TierOptions { local_bytes_max, age_min: Duration::from_secs(age_secs), retry_max: PAUSE };
            must_filters_leave(&rows, 4_000, &options)
        };
        assert_eq!([must_leave(10, 0), must_leave(9, 0)], [false, true], "only the newest stays");
        assert_eq!([must_leave(30, 3), must_leave(29, 3)], [false, true]);
    }

    #[test]
    fn the_oldest_file_that_may_leaves_first_and_none_within_the_bound() {
        let options = |local_bytes_max, age_secs| TierOptions {
            local_bytes_max,
            age_min: Duration::from_secs(age_secs),
            retry_max: PAUSE,
        };
        let rows: Vec<Row> = (0..5).map(row).collect();
        let stub = |rows: &[Row], id: usize| {
            let mut rows = rows.to_vec();
            (rows[id].is_stub, rows[id].local_bytes) = (true, 1);
            rows
        };
        let all = SegmentId(5);
        for (rows, archived, now_ms, options, due) in [
            (&rows, all, 9_000, options(50, 0), None),
            (&rows, all, 9_000, options(49, 0), Some(0)),
            (&rows, SegmentId(0), 9_000, options(49, 0), None),
            (&rows, all, 9_000, options(0, 10), None),
            (&stub(&rows, 0), all, 9_000, options(0, 8), Some(1)),
            (&stub(&rows, 0), SegmentId(1), 9_000, options(0, 0), None),
            (&stub(&rows, 0), all, 9_000, options(41, 0), None),
            (&rows[4..].to_vec(), all, 9_000, options(0, 0), None),
            (&vec![Row { may_go: false, ..row(0) }, row(1), row(2)], all, 9_000, options(0, 0), Some(1)),
            (&Vec::new(), all, 9_000, options(0, 0), None),
        ] {
            assert_eq!(decide(rows, archived, now_ms, &options), due.map(SegmentId), "{options:?}");
        }
    }
}
