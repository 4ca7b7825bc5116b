//! Gives the filters of cold segments the times that they lack, as after a new time field. Until then, every search by time
//! downloads those segments.
//!
//! ```text
//!  stale, newest first ─► the archive's head ─► has the times ─────────────────────────────────► stored here
//!                                            └► lacks them ─► the leader: object, build, upload ─┘
//! ```
//!
//! The filters themselves keep the place: one that has the times is not stale, whoever has built it. So no restart and no new
//! leader downloads an object again. Columns alone make no filter stale: they are not worth a download of all history.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use base::{backoff::Backoff, threads::behind_others};
use bytes::Bytes;
use futures_util::future::join_all;
use replication::raft::Consensus;
use search::piece_filter::Head;
use store::{
    archive::{Manifest, ObjectRef, Store, fetched, store::is_frozen},
    sealed::{
        ListedSegment, Sealed,
        search::{Build, Stored},
    },
    segment::{BlockCache, Segment},
};
use tokio::time::{Instant, sleep};
use types::{
    NodeId, SegmentId, Seq,
    error::{Code, Error, Result},
};

use super::{
    editions::check_copy,
    executor::ArchiveExecutor,
    failed::check_mounted,
    filter_objects::{self, Upload},
    ledger::Ledger,
    room::Room,
};
use crate::jobs::{self, Failed, Job, PAUSE};

/// Heads that are fetched at once. Objects are downloaded one at a time.
const HEADS_MAX: usize = 16;

/// With so many filters that the store has not taken, it probably takes none, and no further object is downloaded.
const BUILT_MAX: usize = 4;

type Built = BTreeMap<SegmentId, (Arc<ListedSegment>, Bytes)>;

/// The loop that runs on every member.
pub(super) struct StaleFilters {
    pub(super) consensus: Consensus,
    pub(super) ledger: Ledger,
    pub(super) store: Arc<dyn Store>,
    pub(super) executor: Arc<ArchiveExecutor>,
    pub(super) room: Room,
    /// Whether this node writes to the archive, and the archive has never refused to replace a filter.
    pub(super) may_replace: bool,
    pub(super) retry_max: Duration,
    /// After this time, the segments whose rebuild has failed are tried again.
    pub(super) audit_every: Duration,
}

/// How far the loop has come under the present settings and leader.
struct Sweep {
    /// The next segments lie before this one. After the oldest, the sweep starts again with the newest.
    before: Option<SegmentId>,
    /// Segments whose rebuild has failed for a lasting cause, such as a damaged object.
    failed: BTreeSet<SegmentId>,
    /// Those for which the store has refused a request.
    refused: Failed,
    /// Filters that are built and not stored yet. A retry needs no second download.
    built: Built,
}

impl Sweep {
    const fn new(retry_max: Duration) -> Self {
        let refused = Failed::of_filters(
            "cannot renew a search filter, so searches by time download its segment; retrying",
            retry_max,
        );
        Self { before: None, failed: BTreeSet::new(), refused, built: Built::new() }
    }

    fn is_due(&self, id: SegmentId) -> bool {
        let has_room = self.built.len() < BUILT_MAX || self.built.contains_key(&id);
        has_room && !self.failed.contains(&id) && self.refused.is_due(id)
    }
}

/// The position of the settings, and the leader.
type Basis = (Option<Seq>, Option<NodeId>);

/// The job that renews filters.
struct Renewing {
    stale: StaleFilters,
    sweep: Sweep,
    /// What the sweep is for, and when it began.
    began: (Option<Basis>, Instant),
    for_leader: Backoff,
}

impl Job for Renewing {
    const WARNING: &'static str = "cannot renew stale search filters; retrying";

    async fn step(&mut self) -> Result<bool> {
        let Self { stale, sweep, began, for_leader } = self;
        let now =
            Some((stale.sealed().search_filters().settings().1, stale.consensus.leader().map(|(id, _)| id)));
        if now != began.0 {
            (*began, *sweep) = ((now, Instant::now()), Sweep::new(stale.retry_max));
            for_leader.reset();
        } else if began.1.elapsed() >= stale.audit_every {
            (sweep.failed, began.1) = (BTreeSet::new(), Instant::now());
        }
        sweep.built.retain(|id, _| stale.sealed().search_filters().is_stale(*id));
        let is_waiting = !for_leader.is_due() || stale.room.is_short();
        let segments = if is_waiting { Vec::new() } else { stale.next_segments(sweep) };
        let Some(oldest) = segments.last().map(|segment| segment.summary().id()) else {
            sweep.before.take_if(|_| !is_waiting);
            return Ok(false);
        };
        if stale.renew(segments, sweep).await? {
            for_leader.reset();
        } else {
            // The leader has not come this far, and may never.
            for_leader.fail();
        }
        sweep.before = Some(oldest);
        Ok(true)
    }
}

impl StaleFilters {
    /// Goes on until its task is ended.
    pub(super) async fn run(self) {
        let (retry_max, for_leader) = (self.retry_max, Backoff::new(PAUSE, self.audit_every));
        let job =
            Renewing { stale: self, sweep: Sweep::new(retry_max), began: (None, Instant::now()), for_leader };
        jobs::run(job, retry_max).await;
    }

    fn sealed(&self) -> &Arc<Sealed> {
        self.ledger.state.sealed()
    }

    fn rebuilds(&self) -> bool {
        self.may_replace && self.consensus.is_leader() && self.ledger.state.has_reached_floor()
    }

    /// The next cold segments with stale filters, newest first.
    fn next_segments(&self, sweep: &Sweep) -> Vec<Arc<ListedSegment>> {
        let (sealed, before) = (self.sealed(), sweep.before.unwrap_or(SegmentId(u64::MAX)));
        sealed.search_filters().with_times(|times| {
            let stale = times.stale().range(..before.min(sealed.cold_end())).rev();
            let segments = stale.filter(|id| sweep.is_due(**id)).filter_map(|id| sealed.segment(*id));
            segments.filter(|segment| segment.stub().is_some()).take(HEADS_MAX).collect()
        })
    }

    /// Takes the archive's heads of these segments, and as the leader rebuilds the filters that are still stale. False if a
    /// member that rebuilds nothing has found no new head.
    async fn renew(&mut self, mut segments: Vec<Arc<ListedSegment>>, sweep: &mut Sweep) -> Result<bool> {
        let (sealed, rebuilds) = (self.sealed().clone(), self.rebuilds());
        let filters = sealed.search_filters();
        // `search_filters` fetches the missing ones that the archive has.
        segments
            .retain(|segment| rebuilds || filters.stored(segment.summary().id()) != Some(Stored::Missing));
        let fetches = segments.iter().map(|segment| {
            self.executor.run(take_head(
                sealed.clone(),
                self.store.clone(),
                self.room.clone(),
                segment.clone(),
            ))
        });
        let taken = join_all(fetches).await;
        let Some(manifest) = self.ledger.manifest(&self.store)? else { return Ok(false) };
        let mut has_new_head = false;
        for (segment, taken) in segments.iter().zip(taken).filter(|(_, taken)| *taken != Ok(false)) {
            has_new_head |= sweep
                .refused
                .note_of_filter(segment.summary().id(), taken, &manifest, &self.executor)
                .await?
                .is_some();
        }
        if !rebuilds {
            return Ok(has_new_head);
        }
        for segment in segments {
            // New records go first.
            while self.rebuilds() && self.ledger.state.archived().end < sealed.next_id().0 {
                sleep(PAUSE).await;
            }
            // Retention builds the filter of a new edition under this lock.
            let id = segment.summary().id();
            drop(sealed.lock_file(id).await);
            let is_listed = sealed.segment(id).is_some_and(|now| Arc::ptr_eq(&now, &segment));
            if !self.rebuilds() || !is_listed || !filters.is_stale(id) || !sweep.is_due(id) {
                continue;
            }
            let settings = filters.settings().1;
            match self.rebuild(&manifest, segment, &mut sweep.built).await {
                Err(error) if matches!(error.code(), Code::Corrupt | Code::NotFound) || is_frozen(&error) => {
                    let manifest = manifest.clone();
                    self.executor.run(async move { check_mounted(&manifest).await }).await?;
                    base::warn!(segment = %id, %error, "cannot rebuild a search filter; searches by time download the segment");
                }
                rebuilt => {
                    if sweep.refused.note_of_filter(id, rebuilt, &manifest, &self.executor).await?.is_none() {
                        continue;
                    }
                }
            }
            sweep.built.remove(&id);
            if filters.settings().1 != settings {
                break;
            }
            sweep.failed.extend(filters.is_stale(id).then_some(id));
        }
        Ok(true)
    }

    /// Replaces a segment's filter: first in the archive, where the other members find it, and then here.
    async fn rebuild(
        &mut self,
        manifest: &Manifest,
        segment: Arc<ListedSegment>,
        built: &mut Built,
    ) -> Result<()> {
        let file = match built.remove(&segment.summary().id()).filter(|(of, _)| Arc::ptr_eq(of, &segment)) {
            Some((_, file)) => file,
            None => self.build(segment.clone()).await?,
        };
        built.insert(segment.summary().id(), (segment.clone(), file.clone()));
        let (state, room) = (self.ledger.state.clone(), self.room.clone());
        let put = filter_objects::put(state, manifest.clone(), room, segment.clone(), file.clone());
        match self.executor.run(put).await? {
            Upload::Done => {}
            Upload::NotAllowed => return Ok(()),
            Upload::Refused(error) => {
                self.may_replace = false;
                base::warn!(
                    %error,
                    archive = self.store.place(),
                    "the archive refuses to replace search filters, so searches by time download the segments that were cold \
                     before their time field was set. To rebuild those filters, allow overwrites below search/ and restart"
                );
                return Ok(());
            }
        }
        let (sealed, free_bytes_min) = (self.sealed().clone(), self.room.short_below_bytes());
        let store = move || {
            let (filters, id) = (sealed.search_filters(), segment.summary().id());
            let is_whole = matches!(filters.stored(id), Some(Stored::Whole(_)));
            let end = Head::bytes_of(&file).filter(|_| !is_whole).unwrap_or(file.len());
            filters.store(&segment, &file[..end], free_bytes_min)?;
            filters.note_built();
            Ok::<_, Error>(())
        };
        behind_others(store).await?
    }

    /// Only the download runs on the thread that archives.
    async fn build(&self, segment: Arc<ListedSegment>) -> Result<Bytes> {
        let (id, store, state) = (segment.summary().id(), self.store.clone(), self.ledger.state.clone());
        let is_local = || Error::new(Code::Unavailable, format!("segment {id} is not in the cold tier"));
        let object = ObjectRef::of_stub(id, segment.stub().ok_or_else(is_local)?);
        let path = Path::new(store.place()).join(object.name().as_str());
        let file = self.executor.run(async move { fetched::fetch(&*store, &object).await }).await?;
        let build = move || {
            let copy = Segment::from_file(file, &path, BlockCache::scratch())?;
            check_copy(&copy, &segment)?;
            Build::in_memory(segment, Arc::new(copy), state.stream_settings()?.0)
        };
        behind_others(build).await?.map(Bytes::from)
    }
}

/// Stores the head of the archive's filter if that has all times. True if it has.
async fn take_head(
    sealed: Arc<Sealed>,
    store: Arc<dyn Store>,
    room: Room,
    segment: Arc<ListedSegment>,
) -> Result<bool> {
    let bytes = match filter_objects::fetch(&*store, &segment, Head::bytes_of).await {
        Err(error) if matches!(error.code(), Code::Corrupt | Code::NotFound) || is_frozen(&error) => {
            return Ok(false);
        }
        fetched => fetched?,
    };
    let (filters, head) = (sealed.search_filters(), Head::decode(&bytes, &segment.filter_digest()));
    if head.is_none_or(|head| filters.lacks_times(&segment, &head) != Ok(false)) {
        return Ok(false);
    }
    filters.store(&segment, &bytes, room.short_below_bytes()).map(|()| true)
}
