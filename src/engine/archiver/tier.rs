//! Follows the archive: files of archived segments leave this node when they need more room than they are given.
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
//! one that may hold the link to the epoch before, which has to be read before the archive can be. The segment with the newest
//! retention record stays or comes back while the disk has room, because a hold must not need the archive. A segment that fails by
//! itself is set aside, and the next one leaves instead.
//!
//! Search filters count towards the bound. Those of cold segments are cut to their heads, oldest first, once the bound cannot
//! be met by segments alone; `search_filters` brings them back when they fit.
//!
//! This module does not own how a file is exchanged for its stub (`evict`), nor how records are read then
//! (`sealed::cold`).

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{
    backoff::{Backoff, Retries},
    env::Clock,
    planted::is_planted,
};
use futures_util::{FutureExt, future::join_all};
use proof::retention::RETENTION_KEY;
use replication::raft::Consensus;
use store::{
    archive::{Epoch, Manifest, Progress, Store, marks},
    sealed::{ListedSegment, Lookup},
    state::link::Link,
};
use tokio::time::sleep;
use types::{
    NodeId, SegmentId, TimestampMs,
    error::{Code, Error, Result},
};

use super::{
    evict::{Eviction, Memory, bring_back, evict, shared_store},
    executor::{ArchiveExecutor, Backlog},
    failed::{self, is_of_one_segment},
    ledger::Ledger,
    room::Room,
    search_filters,
};
use crate::jobs::Failed;

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(500);

/// Segments that leave at once; the store paces their downloads. Their stubs are written one after the other.
const EVICTIONS_MAX: usize = 4;

/// After search filters have failed to leave for a cause that they share.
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
    /// The segments that have failed by themselves.
    aside: Retries<SegmentId>,
    /// Whether the last attempt has set a segment aside. Another has the next turn then, however many wait for a retry.
    has_set_aside: bool,
    /// What was said last of why nothing leaves.
    last_logged: Option<String>,
    is_marked: bool,
    has_reserve: bool,
    filters: Failed,
    filters_backoff: Backoff,
    return_backoff: Backoff,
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
    all_due(rows, archived, now_ms, options).next()
}

/// The segments whose files have to leave until the rest fit, oldest first.
fn all_due(
    rows: &[Row],
    archived: SegmentId,
    now_ms: TimestampMs,
    options: &TierOptions,
) -> impl Iterator<Item = SegmentId> {
    let mut local: u64 = rows.iter().map(|row| row.local_bytes).sum();
    may_leave(rows, now_ms, options).map_while(move |row| {
        let is_due = local > options.local_bytes_max && row.id < archived;
        local -= row.local_bytes;
        is_due.then_some(row.id)
    })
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
#[derive(Clone, Debug, PartialEq, Eq)]
enum Due {
    Nothing,
    Segments(Vec<SegmentId>),
    /// Until the filters take no more than this.
    FilterPages(u64),
}

impl Tier {
    /// Lets files go that are above the bound.
    pub(super) const fn new(deps: TierDeps, options: TierOptions) -> Self {
        Self {
            deps,
            options,
            aside: failed::retries(options.retry_max),
            has_set_aside: false,
            last_logged: None,
            is_marked: false,
            has_reserve: false,
            filters: Failed::of_filters("cannot evict a search filter; retrying", options.retry_max),
            filters_backoff: Backoff::new(FILTERS_RETRY, options.retry_max),
            return_backoff: Backoff::new(PAUSE, failed::pause_max(options.retry_max)),
        }
    }

    /// Goes on until its task is ended.
    pub async fn run(mut self) {
        let mut backoff = Backoff::new(PAUSE, self.options.retry_max);
        loop {
            let is_short = self.deps.room.is_short();
            let kept = self.segment_of_retention().filter(|_| !is_short);
            let (due, is_held_up) = self.due(is_short, kept.as_ref().map(|kept| kept.summary().id()));
            let is_evicting = matches!(due, Due::Segments(_));
            self.keep_reserve(!is_short || is_evicting).await;
            if is_evicting {
                self.deps.progress.note_evicting(None);
            } else if !is_held_up {
                self.deps.progress.note_evicted();
            }
            if let Some(kept) = kept {
                self.keep_local(&kept).await;
            }
            self.has_set_aside = false;
            match self.step(due).await {
                Ok(has_worked) => {
                    backoff.reset();
                    if !has_worked {
                        sleep(PAUSE).await;
                    }
                }
                Err(error) => {
                    self.log_once(&error);
                    if is_evicting {
                        self.deps.progress.note_evicting(Some(&error));
                    }
                    backoff.wait_unless(is_short).await;
                }
            }
        }
    }

    /// The segment with the newest sealed retention record.
    fn segment_of_retention(&self) -> Option<Arc<ListedSegment>> {
        let sealed = self.deps.ledger.state.sealed();
        // Retention reports a key that cannot be looked up.
        sealed.segment_of(sealed.newest(RETENTION_KEY).ok()??.0)
    }

    /// Fetches that segment if a join, a restore or a full disk has left only its stub.
    async fn keep_local(&mut self, segment: &ListedSegment) {
        let TierDeps { ledger, store, executor, room, .. } = &self.deps;
        if segment.stub().is_none()
            || !self.return_backoff.is_due()
            || room.for_copies_bytes() < segment.stored_bytes()
        {
            return;
        }
        let id = segment.summary().id();
        let Err(error) = executor.run(bring_back(ledger.state.sealed().clone(), store.clone(), id)).await
        else {
            return self.return_backoff.reset();
        };
        if self.return_backoff.failures() == 0 {
            base::warn!(segment = %id, %error, "cannot fetch the segment with the newest retention record; retrying");
        }
        self.return_backoff.fail();
    }

    /// Puts this member's mark into its store, as soon as that is the ledger's, and then lets a file go. True if there may be more to do.
    async fn step(&mut self, due: Due) -> Result<bool> {
        let Some(manifest) = self.deps.ledger.manifest(&self.deps.store)? else { return Ok(false) };
        if !self.is_marked {
            let (store, ledger, node) = (self.deps.store.clone(), manifest.ledger(), self.deps.node);
            let mark = async move { marks::mark(&*store, ledger, node).await };
            self.is_marked = self.deps.executor.run(mark).await?;
        }
        match due {
            Due::Segments(ids) if self.is_marked => self.evict(manifest, ids).await.map(|()| true),
            Due::FilterPages(bytes_max) if self.is_marked => {
                Ok(self.evict_filter_pages(manifest, bytes_max).await)
            }
            _ => Ok(false),
        }
    }

    /// Cuts the oldest filters of cold segments to their heads. True if it did. Failures have a pause of their own, so that they
    /// delay no segment.
    async fn evict_filter_pages(&mut self, manifest: Manifest, bytes_max: u64) -> bool {
        if !self.filters_backoff.is_due() {
            return false;
        }
        let TierDeps { ledger, store, executor, room, .. } = &self.deps;
        let evicted = search_filters::evict_pages(
            &ledger.state,
            &manifest,
            executor,
            room,
            bytes_max,
            &mut self.filters,
        )
        .await;
        match &evicted {
            Ok(_) => self.filters_backoff.reset(),
            Err(error) => {
                if self.filters_backoff.failures() == 0 {
                    let archive = store.place();
                    base::warn!(%error, archive, "cannot evict search filters, although local files exceed storage.tiering.local_bytes_max");
                }
                self.filters_backoff.fail();
            }
        }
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

    /// Lets the next segment leave instead. Damage is mended meanwhile: the file's own, or that of its object.
    fn set_aside(&mut self, id: SegmentId, error: &Error) {
        let TierDeps { ledger, store, progress, .. } = &self.deps;
        self.has_set_aside = true;
        if self.aside.fail(id) {
            base::warn!(segment = %id, %error, archive = store.place(), "cannot evict a segment; evicting others, and retrying later");
        }
        progress.note_evicting(Some(error));
        if !ledger.state.sealed().start_repair(error) && error.code() == Code::Corrupt {
            progress.suspect(id);
        }
    }

    /// What is to leave next. On a disk that `is_short` of room, neither bound nor age keeps one. Nor does the log decide
    /// then what is archived, because it may be waiting for that room: the manifest does.
    ///
    /// Also says whether a segment would leave that is set aside.
    fn due(&self, is_short: bool, kept: Option<SegmentId>) -> (Due, bool) {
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
                may_go: summary.records() > 0 && !segment.flags().is_salvaged && Some(summary.id()) != kept,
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
        let aside = may_leave(&rows, now_ms, &options).filter(|row| self.aside.has_failed(&row.id));
        let aside_bytes: u64 = aside.map(|row| row.local_bytes).sum();
        let taken = staying_bytes(&rows, now_ms, &options) + aside_bytes + self.options.local_bytes_max / 16;
        self.deps.filter_bytes_max.store(options.local_bytes_max.saturating_sub(taken), Relaxed);
        let filter_bytes = state.sealed().search_filters().bytes();
        let with_filters = if is_short { 0 } else { options.local_bytes_max };
        options.local_bytes_max = with_filters.saturating_sub(filter_bytes);
        let mut archived = SegmentId(state.archived().end);
        if is_short {
            (archived, options.age_min) = (SegmentId(u64::MAX), Duration::ZERO);
        }
        let (mut ids, mut is_held_up, mut has_retry) = (Vec::new(), false, self.has_set_aside);
        let goes_singly = is_planted(self.deps.consensus.sabotage().evict_singly_when_full) && is_short;
        while ids.len() < if goes_singly { 1 } else { EVICTIONS_MAX }
            && let Some(id) = decide(&rows, archived, now_ms, &options)
        {
            let waits = |id| !self.aside.is_due(&id) || has_retry && self.aside.has_failed(&id);
            // The epoch's link stays. Only the segment that is due is asked for it: an old filter has to be read.
            if !waits(id) && link.is_none_or(|link| !segments[id.0 as usize].may_hold(&link).unwrap_or(true))
            {
                ids.push(id);
                has_retry |= self.aside.has_failed(&id);
                rows.retain(|row| row.id != id);
                continue;
            }
            for row in &mut rows {
                is_held_up |= waits(row.id);
                row.may_go &= row.id != id && !waits(row.id);
            }
        }
        let lag =
            if ids.is_empty() { 0 } else { ids.len() + all_due(&rows, archived, now_ms, &options).count() }
                as u64;
        self.deps.progress.note_eviction_lag(lag);
        self.deps.executor.note_backlog(Backlog::Evictions, lag);
        if !ids.is_empty() {
            return (Due::Segments(ids), is_held_up);
        }
        if !must_filters_leave(&rows, now_ms, &options) {
            return (Due::Nothing, is_held_up);
        }
        (Due::FilterPages(with_filters.saturating_sub(staying_bytes(&rows, now_ms, &options))), is_held_up)
    }

    /// Evicts segments, or sets them aside. An error means that no other could leave either.
    async fn evict(&mut self, manifest: Manifest, ids: Vec<SegmentId>) -> Result<()> {
        let TierDeps { consensus, ledger: Ledger { state, .. }, node, executor, room, progress, .. } =
            &self.deps;
        let others = consensus.positions().members.into_keys().filter(|member| member != node).collect();
        let (there, memory) =
            (executor.run(shared_store(manifest.clone(), others)).await?, Memory::of(state));
        let each = |&id| {
            let eviction = evict(state.clone(), room.clone(), manifest.clone(), there, id, memory.clone());
            // On a narrow link the downloads take turns, and each one that ends shows that eviction has not stalled.
            executor.run(eviction).inspect(|eviction| {
                if matches!(eviction, Ok(Eviction::Done(_))) {
                    progress.note_evicted();
                    progress.note_evicting(None);
                }
            })
        };
        let mut evictions = Vec::from_iter(join_all(ids.iter().map(each)).await.into_iter().zip(ids));
        // An eviction may have used it.
        self.has_reserve = false;
        // Successes first, since they clear the status.
        evictions.sort_by_key(|(eviction, _)| !matches!(eviction, Ok(Eviction::Done(_))));
        // A full disk tries segments that the archive has not come to. While others leave, that is no reason to pause.
        if matches!(evictions.first(), Some((Ok(Eviction::Done(_)), _))) {
            evictions.retain(|(eviction, _)| !matches!(eviction, Ok(Eviction::NotArchived(_))));
        }
        for (eviction, id) in evictions {
            self.note_eviction(&manifest, id, eviction).await?;
        }
        Ok(())
    }

    async fn note_eviction(
        &mut self,
        manifest: &Manifest,
        id: SegmentId,
        eviction: Result<Eviction>,
    ) -> Result<()> {
        let TierDeps { store, executor, progress, .. } = &self.deps;
        match eviction {
            Ok(Eviction::Done(freed)) => {
                self.aside.forget(&id);
                self.last_logged = None;
                progress.note_evicted();
                base::info!(segment = %id, freed, archive = store.place(), "segment moved to the cold tier");
            }
            Err(error) if is_of_one_segment(&error, manifest, executor).await => self.set_aside(id, &error),
            Ok(Eviction::NotArchived(error)) | Err(error) => return Err(error),
        }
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
