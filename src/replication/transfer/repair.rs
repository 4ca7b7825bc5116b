//! Repairs sealed segments whose files do not give back what was written: from wherever else they are.
//!
//! ```text
//!  read ─► damage in segment n ─► repair(n)       who comes meanwhile waits for the same one
//!                                    │  still damaged?
//!                                    ▼  source after source
//!             segment-n.seg.part ◄── fetch ── another member, …
//!                                    │  synced, the same segment, every byte verified
//!                                    ▼
//!  read, again ◄── replace ◄── segment-n.seg      named over the damaged file
//! ```
//!
//! What a segment has to be is known here: its summary was checked when it was opened, and nothing that another member
//! says is believed. A crash leaves the old file or the new one.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{
    env::File,
    quota::Holder,
    runtime::{HEAVY_BYTES, Tasks, without_blocking_others},
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use search::piece_filter::{Candidates, ColumnZone, Plan};
use store::{
    archive::damaged::DamagedObjects,
    sealed::{
        ListedSegment, Sealed,
        cold::{fetch::RemoteBlocks, pins::PinnedBlocks},
    },
    segment::SegmentSummary,
};
use tokio::{
    runtime::Handle,
    sync::watch,
    task::JoinSet,
    time::{Instant, timeout},
};
use types::{
    SegmentId,
    error::{Code, Error, Lost, Result},
};

use super::install::{Incoming, check_space};

/// How long a reader waits for a repair. It goes on without him.
const PATIENCE: Duration = Duration::from_secs(10);

/// How long a repair that failed is not tried again: whoever reads meanwhile is told the same.
const REST: Duration = Duration::from_secs(1);

/// Another place where a segment may be.
pub trait SegmentSource: Send + Sync {
    /// The source's name in messages.
    fn name(&self) -> String;

    /// Whether it is the archive: what is damaged there is sought at the others.
    fn is_archive(&self) -> bool {
        false
    }

    /// Writes the file of this segment, from its first byte to its last. What it writes is verified by whoever asked.
    ///
    /// # Errors
    /// [`Code::NotFound`] when it is not there, [`Code::Unavailable`] when nobody answers, and those of the file.
    fn fetch<'a>(
        &'a self,
        wanted: &'a SegmentSummary,
        file: &'a Arc<dyn File>,
        path: &'a Path,
    ) -> BoxFuture<'a, Result<()>>;
}

/// The places where segments may be at this moment, the best first.
pub type Sources = Box<dyn Fn() -> Vec<Box<dyn SegmentSource>> + Send + Sync>;

/// What is damaged of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    /// What this node has of it: its file, or its stub.
    OfFile,
    /// Its object in the archive, while this node has nothing but a stub.
    OfObject,
}

/// What a repair has come to; none while it runs.
type Outcome = Option<Result<()>>;

/// Repairs damaged segments, each once however many readers ask. Cheap to clone.
#[derive(Clone)]
pub struct Repairs {
    inner: Arc<Inner>,
    remote_blocks: Option<RemoteBlocks>,
    damaged: DamagedObjects,
}

struct Inner {
    sealed: Arc<Sealed>,
    sources: Sources,
    /// Free space to leave on the disk: the log needs it more.
    free_bytes_min: u64,
    runtime: Handle,
    state: Mutex<State>,
    repaired: AtomicU64,
}

#[derive(Default)]
struct State {
    /// Repairs that run, and those that have failed and when.
    repairs: BTreeMap<SegmentId, (watch::Receiver<Outcome>, Option<Instant>)>,
    /// Segments whose files here are damaged, and could not be repaired.
    unrepaired: BTreeSet<SegmentId>,
    tasks: JoinSet<Option<()>>,
    watch: Tasks,
    is_stopped: bool,
}

impl fmt::Debug for Repairs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} segments repaired", self.repaired())
    }
}

impl Repairs {
    /// Repairs of what is `sealed`, from `sources`, on the current runtime. Stages that meet damage are served, too.
    #[must_use]
    pub fn new(sealed: Arc<Sealed>, sources: Sources, free_bytes_min: u64) -> Self {
        let (state, repaired, runtime) = (Mutex::default(), AtomicU64::new(0), Handle::current());
        let inner = Arc::new(Inner { sealed, sources, free_bytes_min, runtime, state, repaired });
        let start_repair = Arc::downgrade(&inner);
        inner.sealed.on_damage(Box::new(move |damage| {
            let Some(inner) = start_repair.upgrade() else { return false };
            damage.damaged_segment().is_some_and(|id| begin(&inner, id, Damage::OfFile).is_some())
        }));
        Self { inner, remote_blocks: None, damaged: DamagedObjects::default() }
    }

    /// Counts the segments that the start has repaired.
    #[must_use]
    pub fn with_initial_count(self, repaired: u64) -> Self {
        self.inner.repaired.fetch_add(repaired, Relaxed);
        self
    }

    /// Reports a repair that panics to `tasks`.
    #[must_use]
    pub fn watched_by(self, tasks: &Tasks) -> Self {
        self.inner.state.lock().watch = tasks.clone();
        self
    }

    /// Also fetches blocks that are only in the archive.
    #[must_use]
    pub fn with_remote_blocks(self, remote_blocks: RemoteBlocks) -> Self {
        Self { remote_blocks: Some(remote_blocks), ..self }
    }

    /// Fetches blocks and filters within one holder's part of the downloads.
    #[must_use]
    pub fn held_by(self, holder: Holder) -> Self {
        Self { remote_blocks: self.remote_blocks.map(|blocks| blocks.held_by(holder)), ..self }
    }

    /// Whether a read of a segment's blocks is likely to fail: the segment is known to be damaged, or is in a failing archive.
    #[must_use]
    pub fn may_fail(&self, segment: &ListedSegment) -> bool {
        let id = segment.summary().id();
        let is_failing =
            || self.damaged.has(id) || self.remote_blocks.as_ref().is_none_or(RemoteBlocks::is_failing);
        (segment.stub().is_some() && is_failing()) || self.inner.state.lock().unrepaired.contains(&id)
    }

    /// Whether damage was found in a segment, and has not been repaired. No checksum of such a file is to be trusted.
    #[must_use]
    pub fn is_damaged(&self, id: SegmentId) -> bool {
        let state = self.inner.state.lock();
        state.unrepaired.contains(&id) || state.repairs.get(&id).is_some_and(|(_, failed)| failed.is_none())
    }

    /// Reports the objects in which reads find damage.
    #[must_use]
    pub fn reporting_to(self, damaged: DamagedObjects) -> Self {
        Self { damaged, ..self }
    }

    /// Puts another member's file in the place of the stub of a segment whose object is damaged.
    ///
    /// # Errors
    /// As [`Repairs::repair`].
    pub async fn fetch_from_members(&self, id: SegmentId) -> Result<()> {
        let damage = Error::new(Code::Corrupt, format!("the object of segment {id} is damaged"));
        self.wait_for_repair(damage.of_damage(Some(id)), Damage::OfObject).await
    }

    /// Waits until what a read has failed at is put right: damage repaired, cold blocks added to `pins`. A segment whose
    /// object in the archive is damaged or gone comes back from a member that still has its file.
    ///
    /// # Errors
    /// As [`Repairs::repair`] and [`RemoteBlocks::fetch_more`]; the error itself when it is neither.
    pub async fn repair_or_fetch_more(&self, pins: &mut PinnedBlocks, error: Error) -> Result<()> {
        match &self.remote_blocks {
            Some(remote_blocks) if !error.cold_blocks().is_empty() => {
                match remote_blocks.fetch_more(pins, error.cold_blocks()).await {
                    Err(lost) if lost.damaged_segment().is_some() => {
                        lost.damaged_segment().into_iter().for_each(|id| self.damaged.suspect(id));
                        self.wait_for_repair(lost, Damage::OfObject).await
                    }
                    fetched => fetched,
                }
            }
            _ => self.repair(error).await,
        }
    }

    /// The events of a cold segment that may match, by its search filter in the archive. `None` if any of them may.
    pub async fn fetch_candidates(&self, segment: Arc<ListedSegment>, plan: &Plan) -> Option<Candidates> {
        let filters = self.inner.sealed.search_filters();
        filters.fetch_candidates(self.remote_blocks.as_ref()?, &segment, plan).await
    }

    /// The columns of some zones of a cold segment, from its filter in the archive; `None` after any failure.
    pub async fn fetch_columns(&self, segment: &ListedSegment, zones: &[ColumnZone]) -> Option<Bytes> {
        self.remote_blocks.as_ref()?.fetch_columns(segment, zones).await
    }

    /// The segments that are repaired.
    pub fn sealed(&self) -> &Arc<Sealed> {
        &self.inner.sealed
    }

    /// How many segments have been fetched anew.
    #[must_use]
    pub fn repaired(&self) -> u64 {
        self.inner.repaired.load(Relaxed)
    }

    /// How many segments have a damaged file here that could not be repaired.
    #[must_use]
    pub fn unrepaired(&self) -> usize {
        self.inner.state.lock().unrepaired.len()
    }

    /// Records what the scrub has found of a segment's file, after any repair.
    pub fn note_scrubbed(&self, id: SegmentId, is_damaged: bool) {
        let unrepaired = &mut self.inner.state.lock().unrepaired;
        if is_damaged {
            unrepaired.insert(id)
        } else {
            unrepaired.remove(&id)
        };
    }

    /// Waits until the segment that an error is about is whole again, for a while.
    ///
    /// # Errors
    /// The error itself when it is about no segment, or there is nowhere else to take it from; [`Code::Corrupt`] with
    /// why it cannot be repaired; [`Code::Unavailable`] when it takes longer.
    pub async fn repair(&self, damage: Error) -> Result<()> {
        self.wait_for_repair(damage, Damage::OfFile).await
    }

    async fn wait_for_repair(&self, damage: Error, of: Damage) -> Result<()> {
        let Some(id) = damage.damaged_segment() else { return Err(damage) };
        let lost = damage.loss().or((damage.code() == Code::Corrupt).then_some(Lost::Block));
        let Some(mut outcome) = begin(&self.inner, id, of) else { return Err(damage.of_loss(lost)) };
        let outcome = timeout(PATIENCE, outcome.wait_for(Option::is_some)).await;
        match outcome {
            Ok(Ok(outcome)) => match &*outcome {
                Some(Err(why)) => {
                    let what = format!(
                        "{damage}; segment {id} could not be repaired now: {why}. Start the other members, make the \
                         archive reachable, or copy the file from a member or a backup while this node is stopped"
                    );
                    let error =
                        Error::new(damage.code(), what).of_damage(Some(id)).of_loss(why.loss().and(lost));
                    Err(damage.retry_delay().into_iter().fold(error, Error::retry_after))
                }
                _ => Ok(()),
            },
            // The repair has been stopped.
            Ok(Err(_)) => Err(damage),
            Err(_) => {
                let what = format!("{damage}; segment {id} is being repaired: retry");
                Err(Error::new(Code::Unavailable, what).retry_after(REST))
            }
        }
    }

    /// Begins a segment's repair again if the last one failed, because a good copy has appeared.
    pub fn retry(&self, id: SegmentId) {
        let mut state = self.inner.state.lock();
        if state.unrepaired.contains(&id) {
            state.repairs.retain(|other, (_, failed)| *other != id || failed.is_none());
            drop(state);
            begin(&self.inner, id, Damage::OfFile);
        }
    }

    /// Ends what is under way.
    pub fn stop(&self) {
        let mut state = self.inner.state.lock();
        state.is_stopped = true;
        state.tasks.abort_all();
    }
}

/// Begins a repair, or joins the one that runs; none where there is no other place.
fn begin(inner: &Arc<Inner>, id: SegmentId, of: Damage) -> Option<watch::Receiver<Outcome>> {
    let mut sources = (inner.sources)();
    sources.retain(|source| of == Damage::OfFile || !source.is_archive());
    let mut state = inner.state.lock();
    if (sources.is_empty() && !inner.sealed.is_rewritten(id)) || state.is_stopped {
        state.unrepaired.extend((of == Damage::OfFile).then_some(id));
        return None;
    }
    if let Some((outcome, failed)) = state.repairs.get(&id)
        && failed.is_none_or(|failed| failed.elapsed() < REST)
    {
        return Some(outcome.clone());
    }
    let (tell, outcome) = watch::channel(None);
    state.repairs.insert(id, (outcome.clone(), None));
    while state.tasks.try_join_next().is_some() {}
    let repair = {
        let inner = Arc::clone(inner);
        async move {
            let result = inner.repair(id, of, &sources).await;
            let mut state = inner.state.lock();
            match result {
                Ok(()) => drop(state.unrepaired.remove(&id)),
                Err(_) => state.unrepaired.extend((of == Damage::OfFile).then_some(id)),
            }
            match (&result, state.repairs.get_mut(&id)) {
                (Err(error), Some((_, failed))) => {
                    base::error!(segment = %id, %error, "a damaged segment could not be repaired");
                    *failed = Some(Instant::now());
                }
                _ => drop(state.repairs.remove(&id)),
            }
            tell.send_replace(Some(result));
        }
    };
    let runtime = inner.runtime.clone();
    let repair = state.watch.named("repair", repair);
    state.tasks.spawn_on(repair, &runtime);
    Some(outcome)
}

impl Inner {
    async fn repair(&self, id: SegmentId, of: Damage, sources: &[Box<dyn SegmentSource>]) -> Result<()> {
        let _alone = self.sealed.lock_file(id).await;
        let segment = self
            .sealed
            .segment(id)
            .ok_or_else(|| Error::new(Code::NotFound, format!("segment {id} not found")))?;
        let wanted = segment.summary();
        if of == Damage::OfObject && segment.stub().is_some() {
            base::warn!(segment = %id, "cannot read a segment from the archive; fetching it from another member");
        } else {
            let verified = without_blocking_others(wanted.file_bytes as usize, || {
                self.sealed.reopen(&segment)?.verify(|_| ())?;
                segment.open()?.verify(|_| ())
            });
            // A whole segment needs nothing: another repair replaced its file while the reader had the old one open, or
            // the read error was transient.
            let Err(damage) = verified else { return Ok(()) };
            base::warn!(segment = %id, %damage, "a sealed segment is damaged; repairing from a peer or the archive");
        }
        let (mut said, mut lost) = (Vec::new(), Some(Lost::Block));
        for source in sources {
            match self.take(&**source, wanted).await {
                Ok(()) => {
                    self.repaired.fetch_add(1, Relaxed);
                    let (from, bytes) = (source.name(), wanted.file_bytes);
                    base::info!(segment = %id, from, bytes, "a damaged segment was repaired");
                    return Ok(());
                }
                Err(error) => {
                    // A member that is away may never come back, but an archive does.
                    let is_final = matches!(error.code(), Code::Corrupt | Code::NotFound | Code::Conflict);
                    lost = lost.filter(|_| is_final || !source.is_archive());
                    said.push(format!("{}: {error}", source.name()));
                }
            }
        }
        said.extend(
            sources.is_empty().then(|| "there is no other member and no archive to fetch it from".to_owned()),
        );
        Err(Error::new(Code::Corrupt, said.join("; ")).of_loss(lost))
    }

    /// Takes a segment from one place, and puts it in the place of the damaged file.
    async fn take(&self, source: &dyn SegmentSource, wanted: &SegmentSummary) -> Result<()> {
        let (io, dir) = (self.sealed.io(), self.sealed.dir());
        // A file that replaces a file takes its room only for a moment, and archiving may be waiting for it to free more.
        let (bytes, free_bytes_min) = match self.sealed.segment(wanted.id()) {
            Some(here) if here.stub().is_none() => (here.stored_bytes(), 0),
            _ => (wanted.file_bytes, self.free_bytes_min),
        };
        check_space(&**io, dir, wanted.id(), bytes, free_bytes_min)?;
        let incoming = Incoming::create(io, dir, wanted.id())?;
        incoming.discard_on_error(source.fetch(wanted, &incoming.file, &incoming.path).await)?;
        // An edition only claims its digest, so the root has to be the same, too.
        let identity = |of: &SegmentSummary| (of.digest, of.head, of.end_seq, of.root_after, of.last_log);
        let is_wanted = |found: &SegmentSummary| match identity(found) == identity(wanted) {
            true => Ok(()),
            false => Err(Error::new(Code::Corrupt, "the fetched segment does not match the original")),
        };
        incoming.discard_on_error(without_blocking_others(HEAVY_BYTES, || incoming.verify(is_wanted)))?;
        let edition = incoming.open()?.edition();
        if let Some(listed) = self.sealed.segment(wanted.id()).filter(|listed| listed.edition() != edition) {
            self.sealed.expect_edition(&listed)?;
        }
        incoming.install()?;
        self.sealed.replace(wanted.id())
    }
}
