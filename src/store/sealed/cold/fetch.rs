//! Fetches cold blocks: what a read has not found on this node's disk.
//!
//! ```text
//!  read ─► cold: needs blocks ─► memory ► not held, not on its way ─► runs of neighbours ─► slot, room in the cache
//!                                  └── on its way: wait                                         │
//!  read, again ◄── held ◄── cold.cache ◄── decoded, checked against the directory ◄── one range of the object
//! ```
//!
//! Takes the blocks that an error names, and pins them in memory, where the read finds them when it is made again. The
//! read needs the first of them; the others are read ahead. A block that is not what was sealed is fetched once more.
//! Then it is lost: a read that needs it gets an error that names the object, the positions, and the segment as damaged,
//! since another member may have it. Its neighbours are not affected. Nothing wrong gets past this.
//!
//! A request that stands still is made once more beside it, because a store that has lost track of one answers the next.
//! Downloads go on when the reader who wanted them has gone. Bounded are their number, the memory of all that is on its
//! way or pinned (`pins`), and how long a reader waits; while the archive is away (`breaker`), readers are told so at
//! once, also where another request than theirs found it out. One key gets only a part of the slots and of that memory.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::{Range, RangeInclusive},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{
    backoff::LogThrottle,
    memory::Limit,
    quota::{Claim, Holder, Quota, Resource},
    runtime::{Tasks, without_blocking_others},
};
use bytes::Bytes;
use futures_util::{
    StreamExt,
    future::{Either, select},
    stream::FuturesUnordered,
};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::watch,
    task::JoinSet,
    time::{Instant, timeout},
};
use types::{
    ColdBlock, Seq,
    error::{Code, Error, Lost, Result},
};

use super::{
    breaker::{Breaker, Failed, REST},
    cache::PinnedBlock,
    pins::{MEMORY_BYTES_MAX, Memory, PinnedBlocks, Room},
};
use crate::{
    archive::{
        Epoch, ObjectRef, Store, StoreError, layout,
        name::Name,
        object::{check_archive_is_there, read},
        progress::Failure,
    },
    sealed::Sealed,
    segment::{ColdBlocks, Segment, StubObject},
};

/// Downloads at once, and under the lowest memory limit. Each holds the stored bytes of one run.
const DOWNLOADS_MAX: usize = 16;
const DOWNLOADS_MIN: usize = 8;

/// Memory that the blocks of one fetch take, unless the first one takes more. A stripe of events fits.
const FETCH_BYTES_MAX: usize = 8 << 20;

/// Bytes of an object that one download takes, unless one block is larger.
const RUN_BYTES_MAX: u64 = 1 << 20;

/// Bytes between two blocks that are rather fetched, too, than asked around: leaf hashes lie among records.
const GAP_BYTES_MAX: u64 = 128 << 10;

/// How long a request may stand still before it is made once more.
const STILL: Duration = Duration::from_secs(3);

/// How long a reader waits. The download goes on without him.
const PATIENCE: Duration = Duration::from_secs(10);

/// How long a reader waits while the archive is away; the probing download continues without it.
const PATIENCE_AWAY: Duration = Duration::from_millis(500);

/// Where cold blocks are, or why they cannot be had.
pub type ColdStore = Result<Arc<dyn Store>, StoreError>;

/// Downloads blocks that are only in the archive. Cheap to clone.
#[derive(Clone)]
pub struct RemoteBlocks(Arc<Inner>, Holder);

struct Inner {
    sealed: Arc<Sealed>,
    store: ColdStore,
    runtime: Handle,
    slots: Quota,
    /// For [`RemoteBlocks::fetch_range`], so that many searches do not keep blocks waiting.
    range_slots: Quota,
    range_timed_out_at: Mutex<Option<Instant>>,
    memory: Memory,
    state: Mutex<State>,
    downloads: AtomicU64,
    downloaded_bytes: AtomicU64,
    errors: AtomicU64,
    breaker: Mutex<Breaker>,
    /// One object may keep failing between downloads that succeed.
    logged: Mutex<LogThrottle>,
}

#[derive(Default)]
struct State {
    under_way: BTreeMap<ColdBlock, UnderWay>,
    tasks: JoinSet<Option<()>>,
    watch: Tasks,
    is_stopped: bool,
}

/// A download that runs, or waits for a slot.
#[derive(Clone)]
struct UnderWay {
    outcome: watch::Receiver<Outcome>,
    /// Who waits for it. It takes the first slot that any of them gets, so nobody waits in another key's queue.
    wanted_by: watch::Sender<Vec<Holder>>,
}

impl UnderWay {
    fn join(&self, holder: Holder) -> watch::Receiver<Outcome> {
        if !self.wanted_by.borrow().contains(&holder) {
            self.wanted_by.send_modify(|holders| holders.push(holder));
        }
        self.outcome.clone()
    }
}

/// What a download has come to; none while it runs.
type Outcome = Option<Result<Downloaded>>;

/// The blocks of a run, each pinned or lost.
type Downloaded = Vec<(ColdBlock, Result<Arc<PinnedBlock>>)>;

/// Cold blocks that lie behind each other in one object.
struct Run {
    segment: Arc<Segment>,
    object: StubObject,
    blocks: Vec<ColdBlock>,
    range: Range<u64>,
    /// Whether the blocks go into the disk cache.
    is_cached: bool,
}

/// What has been fetched since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Downloads {
    /// Requests for ranges of objects that were answered.
    pub downloads: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Downloads that failed, or brought something else than was sealed.
    pub errors: u64,
}

impl RemoteBlocks {
    /// Fetches what is cold of `sealed` from `store`, on the current runtime.
    #[must_use]
    pub fn new(sealed: Arc<Sealed>, store: ColdStore) -> Self {
        Self::within(Limit::default(), sealed, store)
    }

    /// As [`RemoteBlocks::new`], in a process with a memory limit.
    #[must_use]
    pub fn within(limit: Limit, sealed: Arc<Sealed>, store: ColdStore) -> Self {
        let (downloads, downloaded_bytes, errors) = Default::default();
        let inner = Arc::new(Inner {
            sealed,
            store,
            runtime: Handle::current(),
            slots: Quota::new(Resource::Downloads, limit.scale(DOWNLOADS_MAX, DOWNLOADS_MIN)),
            range_slots: Quota::new(Resource::Downloads, 2 * limit.scale(DOWNLOADS_MAX, DOWNLOADS_MIN)),
            range_timed_out_at: Mutex::default(),
            memory: Memory::new(limit.scale(MEMORY_BYTES_MAX, 2 * FETCH_BYTES_MAX)),
            state: Mutex::default(),
            downloads,
            downloaded_bytes,
            errors,
            breaker: Mutex::default(),
            logged: Mutex::new(LogThrottle::new(64, Duration::from_secs(3_600))),
        });
        Self(inner, Holder::UNLIMITED)
    }

    /// The same downloads, within one holder's part.
    #[must_use]
    pub fn held_by(self, holder: Holder) -> Self {
        Self(self.0, holder)
    }

    /// Reports a download that panics to `tasks`.
    #[must_use]
    pub fn watched_by(self, tasks: &Tasks) -> Self {
        self.0.state.lock().watch = tasks.clone();
        self
    }

    /// What has been fetched.
    #[must_use]
    pub fn downloads(&self) -> Downloads {
        Downloads {
            downloads: self.0.downloads.load(Relaxed),
            bytes: self.0.downloaded_bytes.load(Relaxed),
            errors: self.0.errors.load(Relaxed),
        }
    }

    /// What kept the last read from what is in the archive, and when.
    #[must_use]
    pub fn trouble(&self) -> Option<(Instant, Failure, String)> {
        let breaker = self.0.breaker.lock();
        breaker.last().map(|Failed { at, failure, describe, .. }| (*at, *failure, describe.clone()))
    }

    /// Whether the archive is away, or the last download has failed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.0.away().is_some() || self.0.breaker.lock().last().is_some()
    }

    /// Whether the archive gives its marker. If so, a download has failed for its own object, and others may begin at once.
    pub async fn is_archive_reachable(&self) -> bool {
        let Ok(store) = &self.0.store else { return false };
        let is_reachable = matches!(timeout(PATIENCE, store.get(&layout::marker())).await, Ok(Ok(_)));
        if is_reachable {
            self.0.breaker.lock().close();
        }
        is_reachable
    }

    /// Ends what is under way.
    pub fn stop(&self) {
        let mut state = self.0.state.lock();
        state.is_stopped = true;
        state.tasks.abort_all();
        // This also wakes readers that wait for a download which never began.
        state.under_way.clear();
    }

    /// Fetches the first of `blocks`, and as many of the others as one fetch takes. A read that is made while `pins` is kept
    /// finds them, however full the cache is.
    ///
    /// # Errors
    /// [`Code::Overloaded`] while other readers have the memory. [`Code::Unavailable`] with the reason: the store is away,
    /// it takes too long; or the first block is missing or damaged, when the error is of its segment
    /// ([`Error::damaged_segment`]).
    pub async fn fetch_more(&self, pins: &mut PinnedBlocks, blocks: &[ColdBlock]) -> Result<()> {
        let away = self.0.away();
        let patience = if away.is_some() { PATIENCE_AWAY } else { PATIENCE };
        let late = |code, what: &str| {
            let error = away.as_ref().map_or_else(
                || Error::new(code, what),
                |why| {
                    let what =
                        format!("the requested records are in the archive, which is unavailable: {why}");
                    Error::new(Code::Unavailable, what)
                },
            );
            error.retry_after(REST)
        };
        let (wanted, room) =
            timeout(patience, self.0.make_room(self.1, pins, blocks)).await.map_err(|_| {
                late(
                    Code::Overloaded,
                    "the node's memory for archive reads is in use by other requests: retry later",
                )
            })??;
        let waiting = self.start_downloads(wanted, room, pins)?;
        let all = async {
            for (wanted, mut outcome) in waiting {
                let outcome = outcome.wait_for(Option::is_some).await;
                let Ok(Some(downloaded)) = outcome.as_deref() else { return Err(given_up()) };
                for (block, pinned) in downloaded.as_ref().map_err(Error::clone)? {
                    match pinned {
                        Ok(pinned) if wanted.contains(block) => pins.blocks.push(pinned.clone()),
                        Err(lost) if blocks.first() == Some(block) => return Err(lost.clone()),
                        // The read names a lost block first if it comes to need it.
                        _ => {}
                    }
                }
            }
            Ok(())
        };
        timeout(patience, all)
            .await
            .unwrap_or_else(|_| Err(late(Code::Unavailable, "timed out reading from the archive: retry")))
    }

    /// A range of an object that a read can do without, unchecked. `None` after any failure, and at once while the archive is
    /// away. The breaker is left to the downloads of blocks that follow.
    pub async fn fetch_range(&self, name: &Name, range: Range<u64>) -> Option<Bytes> {
        let queued_at = Instant::now();
        // A wait for a slot has no deadline, since a scan would cost more. One request that times out ends all waits.
        let _slot = self.0.range_slots.take(self.1, 1).await;
        let is_away = self.0.away().is_some() || *self.0.range_timed_out_at.lock() > Some(queued_at);
        let store = self.0.store.as_ref().ok().filter(|_| !is_away)?;
        let read = timeout(PATIENCE, read_soon(&**store, name, &range)).await;
        let bytes =
            read.inspect_err(|_| *self.0.range_timed_out_at.lock() = Some(Instant::now())).ok()?.ok()?;
        self.0.downloads.fetch_add(1, Relaxed);
        self.0.downloaded_bytes.fetch_add(bytes.len() as u64, Relaxed);
        Some(bytes)
    }

    /// Pins the blocks that are in memory, and gives the downloads of the others with the blocks that are wanted of each.
    fn start_downloads(
        &self,
        wanted: BTreeSet<ColdBlock>,
        mut room: Room,
        pins: &mut PinnedBlocks,
    ) -> Result<Vec<(Vec<ColdBlock>, watch::Receiver<Outcome>)>> {
        let Inner { sealed, store, .. } = &*self.0;
        let (mut waiting, mut runs) = (Vec::new(), Vec::new());
        let mut state = self.0.state.lock();
        if state.is_stopped {
            return Err(given_up());
        }
        while state.tasks.try_join_next().is_some() {}
        for block in wanted {
            if let Some(block) = sealed.cold().held(block) {
                pins.blocks.push(block);
            } else if let Some(download) =
                state.under_way.get(&block).filter(|download| is_under_way(&download.outcome))
            {
                waiting.push((vec![block], download.join(self.1)));
            } else {
                extend(&mut runs, sealed, block, !pins.bypasses_cache);
            }
        }
        for run in runs {
            let store = store.as_ref().map_err(|error| self.0.cannot(&run, error.clone().into(), false))?;
            let (tell, outcome) = watch::channel(None);
            let (wanted_by, holders) = watch::channel(vec![self.1]);
            let under_way = UnderWay { outcome, wanted_by };
            for block in &run.blocks {
                state.under_way.insert(*block, under_way.clone());
            }
            waiting.push((run.blocks.clone(), under_way.outcome));
            let memory = room.split(run.blocks.iter().map(|block| self.0.memory_of(*block)).sum());
            let (inner, store) = (self.0.clone(), store.clone());
            let download = async move {
                let slot = inner.slot(holders).await;
                let result = inner.download(&*store, &run, memory).await;
                drop(slot);
                let mut state = inner.state.lock();
                run.blocks.iter().for_each(|block| drop(state.under_way.remove(block)));
                drop(state);
                tell.send_replace(Some(result));
            };
            let download = state.watch.named("cold-fetch", download);
            state.tasks.spawn_on(download, &self.0.runtime);
        }
        Ok(waiting)
    }
}

/// Whether a download tells, or will: one that panicked never does.
fn is_under_way(outcome: &watch::Receiver<Outcome>) -> bool {
    outcome.borrow().is_some() || outcome.has_changed().is_ok()
}

fn given_up() -> Error {
    Error::new(Code::Unavailable, "cannot read from the archive: the node is stopping")
}

/// Puts a block into the run that it continues, or begins one.
fn extend(runs: &mut Vec<Run>, sealed: &Sealed, block: ColdBlock, is_cached: bool) {
    // The read that is tried again says why a segment cannot be opened.
    let Some(Ok(segment)) = sealed.segment(block.segment).map(|segment| segment.open()) else { return };
    // The segment's file may have come back meanwhile.
    let (Some(object), Some(place)) = (segment.stub(), segment.cold_place(block.block)) else { return };
    if let Some(run) = runs.last_mut()
        && run.blocks.last().is_some_and(|last| last.segment == block.segment)
        && place.start <= run.range.end.saturating_add(GAP_BYTES_MAX)
        && place.end - run.range.start <= RUN_BYTES_MAX
    {
        run.blocks.push(block);
        run.range.end = place.end;
        return;
    }
    runs.push(Run {
        segment: segment.clone(),
        object: *object,
        blocks: vec![block],
        range: place,
        is_cached,
    });
}

impl Inner {
    /// The blocks of an edition that was replaced during their download must not reach the disk.
    fn is_cached(&self, run: &Run) -> bool {
        run.is_cached
            && self
                .sealed
                .segment(run.segment.summary().id())
                .is_some_and(|now| now.edition() == run.segment.edition())
    }

    /// Why the archive is taken to be away, if it is.
    fn away(&self) -> Option<String> {
        let mut breaker = self.breaker.lock();
        if breaker.why().is_none() {
            // Whatever else this node asks of the store may have found out.
            let silence = self.store.as_ref().ok().and_then(|store| store.silence());
            silence.into_iter().for_each(|why| breaker.open(Instant::now(), why));
        }
        breaker.why().map(str::to_owned)
    }

    /// The memory that a block takes. A download's slot covers the stored bytes of a run, but not of a larger block.
    fn memory_of(&self, block: ColdBlock) -> usize {
        let Some(Ok(segment)) = self.sealed.segment(block.segment).map(|segment| segment.open()) else {
            return 0;
        };
        let stored = segment.cold_place(block.block).map_or(0, |place| place.end - place.start);
        // What is asked for twice may come twice.
        let passing = if stored > RUN_BYTES_MAX { 2 * stored } else { 0 };
        segment.block_bytes(block.block).unwrap_or(0) as usize + passing as usize
    }

    /// Chooses the blocks of one fetch, and waits for their memory.
    async fn make_room(
        &self,
        holder: Holder,
        pins: &mut PinnedBlocks,
        blocks: &[ColdBlock],
    ) -> Result<(BTreeSet<ColdBlock>, Room)> {
        let cache = self.sealed.cold();
        let (mut wanted, mut bytes, mut new_bytes) = (BTreeSet::new(), 0, 0);
        for &block in blocks {
            // The disk cache may have the only block although the read failed on it: the ring is overwriting the copy.
            if wanted.contains(&block) || (blocks.len() > 1 && cache.has(block)) {
                continue;
            }
            let more = self.memory_of(block);
            if bytes > 0 && bytes + more > FETCH_BYTES_MAX {
                break;
            }
            wanted.insert(block);
            bytes += more;
            new_bytes += if cache.held(block).is_some() { 0 } else { more };
        }
        if let Some(room) = self.memory.try_reserve(holder, pins, new_bytes)? {
            return Ok((wanted, room));
        }
        let released = pins.release();
        bytes += released.iter().map(|block| self.memory_of(*block)).sum::<usize>();
        let room = self.memory.reserve(holder, pins, bytes).await;
        // Other readers may have fetched some meanwhile.
        wanted.retain(|block| !cache.has(*block));
        wanted.extend(released);
        Ok((wanted, room))
    }

    /// Waits for a slot of any of the holders, who may become more meanwhile.
    async fn slot(&self, mut holders: watch::Receiver<Vec<Holder>>) -> Claim {
        let mut claims = FuturesUnordered::new();
        loop {
            let new = holders.borrow_and_update()[claims.len()..].to_vec();
            claims.extend(new.into_iter().map(|holder| self.slots.take(holder, 1)));
            tokio::select! {
                biased;
                Some(claim) = claims.next() => return claim,
                Ok(()) = holders.changed() => {}
            }
        }
    }

    async fn download(
        &self,
        store: &dyn Store,
        run: &Run,
        memory: Arc<dyn Send + Sync>,
    ) -> Result<Downloaded> {
        let refused = self.breaker.lock().refuse(Instant::now());
        if let Some(why) = refused {
            return Err(Error::new(Code::Unavailable, self.describe(run, &why)).retry_after(REST));
        }
        let blocks = self.fetch_checked(store, run).await?;
        match blocks.iter().find_map(|bytes| bytes.as_ref().err()) {
            Some(error) => drop(self.cannot(run, error.clone(), false)),
            None => self.breaker.lock().note_success(),
        }
        let cache = self.sealed.cold();
        let keep = |(&block, bytes): (&ColdBlock, Result<Bytes>)| {
            let pinned = bytes.map(|bytes| {
                if self.is_cached(run) {
                    cache.reserve(block, bytes.len() as u32).inspect(|room| cache.keep(room, &bytes));
                }
                cache.hold(block, bytes, memory.clone())
            });
            (block, pinned.map_err(|error| self.lost(run, block, &error)))
        };
        let bytes = blocks.iter().flatten().map(Bytes::len).sum();
        Ok(without_blocking_others(bytes, || run.blocks.iter().zip(blocks).map(keep).collect()))
    }

    /// The blocks of a run, or why each is lost. What arrives damaged is fetched once more.
    async fn fetch_checked(&self, store: &dyn Store, run: &Run) -> Result<Vec<Result<Bytes>>> {
        let mut blocks = self.fetch_once(store, run).await?;
        if blocks.iter().any(|bytes| bytes.as_ref().is_err_and(|error| error.code() == Code::Corrupt)) {
            let again = self.fetch_once(store, run).await?;
            blocks = blocks.into_iter().zip(again).map(|(first, second)| first.or(second)).collect();
        }
        Ok(blocks)
    }

    /// As [`Inner::fetch`], and counts failures. Only a store that may give the blocks later fails the whole run.
    async fn fetch_once(&self, store: &dyn Store, run: &Run) -> Result<Vec<Result<Bytes>>> {
        let began = Instant::now();
        let fetched = self.fetch(store, run).await;
        if !fetched.as_ref().is_ok_and(|blocks| blocks.iter().all(Result::is_ok)) {
            self.errors.fetch_add(1, Relaxed);
        }
        fetched.or_else(|error| match error.code() {
            Code::Corrupt | Code::NotFound => Ok(vec![Err(error); run.blocks.len()]),
            _ => Err(self.cannot(run, error, began.elapsed() >= STILL)),
        })
    }

    /// One range of an object, decoded and checked block by block.
    async fn fetch(&self, store: &dyn Store, run: &Run) -> Result<Vec<Result<Bytes>>> {
        let name = object_ref(run).name();
        let stored = match read_soon(store, &name, &run.range).await {
            Err(error) if error.code() == Code::NotFound => {
                check_archive_is_there(store, &error).await?;
                // The archive may have come back between the two requests.
                read_soon(store, &name, &run.range).await?
            }
            read => read?,
        };
        self.downloads.fetch_add(1, Relaxed);
        self.downloaded_bytes.fetch_add(stored.len() as u64, Relaxed);
        let decode = |block: &ColdBlock| {
            let place = run.segment.cold_place(block.block);
            let part = place.and_then(|place| {
                let from = place.start.checked_sub(run.range.start)? as usize;
                stored.get(from..from + (place.end - place.start) as usize)
            });
            let part = part.ok_or("the archive returned fewer bytes than requested")?;
            run.segment.decode_fetched(block.block, part)
        };
        let checked = |block| decode(block).map_err(|what| Error::new(Code::Corrupt, what));
        Ok(without_blocking_others(stored.len(), || {
            self.keep_gaps(run, decode);
            run.blocks.iter().map(checked).collect()
        }))
    }

    /// Keeps the blocks that came along between the wanted ones. A scan of scattered keys would download them many times.
    fn keep_gaps(&self, run: &Run, decode: impl Fn(&ColdBlock) -> Result<Bytes, &'static str>) {
        let cache = self.sealed.cold();
        let gaps =
            run.blocks.windows(2).filter(|_| self.is_cached(run) && cache.is_large()).flat_map(|pair| {
                (pair[0].block + 1..pair[1].block).map(|block| ColdBlock { block, ..pair[0] })
            });
        for block in gaps.filter(|block| !cache.has(*block)) {
            if let Ok(bytes) = decode(&block) {
                cache.reserve(block, bytes.len() as u32).inspect(|room| cache.keep(room, &bytes));
            }
        }
    }

    /// What a reader is told who needs a lost block.
    fn lost(&self, run: &Run, block: ColdBlock, error: &Error) -> Error {
        let summary = run.segment.summary();
        let positions = match error.code() {
            Code::NotFound => Some(summary.head.first_seq..=Seq(summary.end_seq.0 - 1)),
            _ => run.segment.positions_in(block.block).ok().flatten(),
        };
        let mut what = self.describe(run, &error.to_string());
        if let Some((first, last)) = positions.map(RangeInclusive::into_inner) {
            what += &match first == last {
                true => format!("; the affected record is at position {first}"),
                false => format!("; the affected records are at positions {first} to {last}"),
            };
        }
        let lost = if error.code() == Code::NotFound { Lost::Object } else { Lost::Block };
        Error::new(Code::Unavailable, what)
            .retry_after(REST)
            .of_damage(Some(block.segment))
            .of_loss(Some(lost))
    }

    /// Why what is cold cannot be read now.
    fn cannot(&self, run: &Run, error: Error, is_silence: bool) -> Error {
        let why = error.to_string();
        let describe = self.describe(run, &why);
        let (at, failure) = (Instant::now(), Failure::of(&error));
        if self.breaker.lock().note_failure(Failed {
            at,
            failure,
            why,
            describe: describe.clone(),
            is_silence,
        }) && self.logged.lock().is_new(&describe)
        {
            base::warn!("{describe}; further errors are not logged until a download succeeds");
        }
        Error::new(Code::Unavailable, describe).retry_after(REST).of_store(error.store_cause())
    }

    /// What a reader is told.
    fn describe(&self, run: &Run, why: &str) -> String {
        let place = self.store.as_ref().map_or("the archive", |store| store.place());
        let name = object_ref(run).name();
        format!("the requested records are in the archive, but {name} in {place} cannot be read now: {why}")
    }
}

/// Reads a range. Where that stands still, whichever of two requests is answered first.
async fn read_soon(store: &dyn Store, name: &Name, range: &Range<u64>) -> Result<Bytes> {
    let mut first = Box::pin(read(store, name, range.clone()));
    if let Ok(done) = timeout(STILL, &mut first).await {
        return done;
    }
    match select(first, Box::pin(read(store, name, range.clone()))).await {
        // One of them has failed by itself; else the other one would wait for nothing, too.
        Either::Left((Err(_), other)) | Either::Right((Err(_), other)) if store.silence().is_none() => {
            other.await
        }
        Either::Left((done, _)) | Either::Right((done, _)) => done,
    }
}

fn object_ref(run: &Run) -> ObjectRef {
    let StubObject { epoch, bytes, hash } = run.object;
    ObjectRef { epoch: Epoch(epoch), segment: run.segment.summary().id(), bytes, hash }
}

impl fmt::Debug for RemoteBlocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.downloads())
    }
}
