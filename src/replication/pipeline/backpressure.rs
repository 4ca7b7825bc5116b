//! The bound on what is applied and not yet in segments: writers wait above it.
//!
//! Apply must never wait, since consensus would stall with it; so those who bring new writes do, and a leader that
//! brings entries to a member whose disk is slower than the others'.
//!
//! Room comes back a whole segment at a time, and a seal can take a second. So large requests are slowed down before the
//! bound: many wait briefly, instead of a few for a whole seal. The seal has work throughout, so the sustained rate stays.
//!
//! Very large bodies wait before they are read, too. Otherwise they would come on top of the bound, in pages that the kernel has
//! to clear first, instead of taking the memory that the next seal frees.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use base::env::Inodes;
use store::state::State;
use tokio::time::{Instant, timeout, timeout_at};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use crate::{pipeline::message::Size, raft::Boundaries};

/// No writer waits longer for room.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// How long it waits before it looks whether the disk is full: then nobody knows how long that takes.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Beyond the bound, one part in so many is left for small requests.
const KEPT_FOR_SMALL: u64 = 8;

/// Large requests are slowed down in the last of so many parts of the bound.
const SLOWDOWN_PARTS: u64 = 8;

/// How long one sender takes to fill that part, if nothing is sealed meanwhile.
const SLOWDOWN_FILL_TIME: Duration = Duration::from_secs(8);

/// The longest delay of a request that has room.
const DELAY_MAX: Duration = Duration::from_millis(250);

/// The longest delay before a body is read: a few seals. A sender may announce a body that it never sends.
const READ_DELAY_MAX: Duration = Duration::from_secs(2);

/// Counts a body as on its way to the state, until this is dropped.
#[derive(Debug)]
pub(super) struct Arriving {
    all_bytes: Arc<AtomicU64>,
    bytes: u64,
}

impl Drop for Arriving {
    fn drop(&mut self) {
        self.all_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The bound. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Backpressure {
    state: Arc<State>,
    /// Changes with every segment that is sealed.
    sealed: Boundaries,
    /// Whether the next one has no room.
    disk_is_full: Arc<AtomicBool>,
    bytes_max: u64,
    /// How many segments the seal writes at once.
    sealed_at_once: usize,
    /// The sum of all [`Arriving`] bodies.
    arriving_bytes: Arc<AtomicU64>,
}

impl Backpressure {
    /// At most about `bytes_max` of `state` that are not sealed.
    #[must_use]
    pub fn new(state: Arc<State>, sealed: Boundaries, disk_is_full: Arc<AtomicBool>, bytes_max: u64) -> Self {
        Self { state, sealed, disk_is_full, bytes_max, sealed_at_once: 1, arriving_bytes: Arc::default() }
    }

    /// For a seal that writes so many segments at once. No request is slowed down before all of them are closed.
    #[must_use]
    pub fn sealing_at_once(self, sealed_at_once: usize) -> Self {
        Self { sealed_at_once, ..self }
    }

    /// Whether large requests are delayed, or wait for room.
    pub(crate) fn is_active(&self) -> bool {
        self.state.is_full_with(self.slowdown_bytes(), self.bytes_max)
    }

    /// A segment of small events takes half of the default bound, so a delay could keep the seal's second writer waiting.
    fn slowdown_bytes(&self) -> u64 {
        self.state.closed_behind(self.sealed_at_once - 1).map_or(0, |_| self.bytes_max / SLOWDOWN_PARTS)
    }

    fn is_full(&self) -> bool {
        self.state.is_full(self.bytes_max)
    }

    /// Whether there is room, or soon will be.
    ///
    /// # Errors
    /// [`Code::DiskFull`] when the disk takes no more segments; nothing was written.
    pub fn check_disk(&self) -> Result<()> {
        match self.is_full() && self.disk_is_full.load(Ordering::Relaxed) {
            true => Err(self.refusal(Code::DiskFull)),
            false => Ok(()),
        }
    }

    /// Waits until there is room for a request of this size. Some is kept for small ones: they do not wait for a load that
    /// fills all there is.
    ///
    /// # Errors
    /// [`Code::Overloaded`] when there is none within `wait_max`: the disk takes segments more slowly than clients send
    /// records. [`Code::DiskFull`] when it takes none. Nothing was written.
    pub async fn wait_for_room(&self, bytes: usize, wait_max: Duration) -> Result<()> {
        let (bytes_max, slowdown_bytes) = match Size::of(bytes) {
            Size::Small => (self.bytes_max + self.bytes_max / KEPT_FOR_SMALL, 0),
            Size::Large => (self.bytes_max, self.slowdown_bytes()),
        };
        if !self.state.is_full_with(slowdown_bytes, bytes_max) {
            return Ok(());
        }
        // Boxed: a write that finds room does not carry it.
        Box::pin(async {
            let deadline = Instant::now() + wait_max.min(WAIT_MAX);
            let mut sealed = self.sealed.clone();
            sealed.mark_unchanged();
            if !self.state.is_full(bytes_max) && self.state.is_full_with(slowdown_bytes, bytes_max) {
                // The request keeps half of its time for the queue.
                let _ = timeout(delay(bytes, slowdown_bytes).min(wait_max / 2), sealed.changed()).await;
            }
            self.wait_below(bytes_max, deadline).await
        })
        .await
    }

    /// Delays the reading of a body while the seal has work, and the bodies before this one would fill the bound. This only
    /// saves memory, so it refuses nothing.
    pub(super) async fn wait_to_read(&self, bytes: u64, wait_max: Duration) -> Arriving {
        // The request keeps half of its time for the other waits.
        let deadline = Instant::now() + READ_DELAY_MAX.min(wait_max / 2);
        let mut sealed = self.sealed.clone();
        loop {
            sealed.mark_unchanged();
            let ahead = self.arriving_bytes.fetch_add(bytes, Ordering::Relaxed);
            let arriving = Arriving { all_bytes: Arc::clone(&self.arriving_bytes), bytes };
            let waits =
                self.state.is_full_with(ahead, self.bytes_max) && !self.disk_is_full.load(Ordering::Relaxed);
            if !waits || Instant::now() >= deadline || sealed.has_changed().is_err() {
                return arriving;
            }
            drop(arriving);
            let _ = timeout_at(deadline, sealed.changed()).await;
        }
    }

    async fn wait_below(&self, bytes_max: u64, deadline: Instant) -> Result<()> {
        let mut sealed = self.sealed.clone();
        loop {
            sealed.mark_unchanged();
            if !self.state.is_full(bytes_max) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(self.refusal(Code::Overloaded));
            }
            match timeout(LOOK_EVERY.min(deadline - Instant::now()), sealed.changed()).await {
                Ok(Ok(())) => {}
                // The node stops, and says so to whoever goes on.
                Ok(Err(_)) => return Ok(()),
                Err(_) if self.disk_is_full.load(Ordering::Relaxed) => {
                    return Err(self.refusal(Code::DiskFull));
                }
                Err(_) => {}
            }
        }
    }

    /// Waits until all records before `end` are in segments.
    ///
    /// # Errors
    /// [`Code::DiskFull`] when the disk has no room for them.
    pub async fn wait_sealed(&self, end: Seq) -> Result<()> {
        let mut sealed = self.sealed.clone();
        loop {
            sealed.mark_unchanged();
            if self.state.sealed().end_seq() >= end {
                return Ok(());
            }
            // Stages that are gone wake nobody; whoever waits has a bound of his own.
            let _ = timeout(LOOK_EVERY, sealed.changed()).await;
            if self.disk_is_full.load(Ordering::Relaxed) {
                let what = format!(
                    "{}: free some space, and the segment will be written automatically",
                    self.no_room_for("the open segment")
                );
                return Err(Error::new(Code::DiskFull, what).retry_after(Duration::from_secs(5)));
            }
        }
    }

    /// Says that the disk is full, and names inodes where those are the cause.
    fn no_room_for(&self, what: &str) -> String {
        let sealed = self.state.sealed();
        match sealed.io().inodes(sealed.dir()).are_used_up() {
            true => format!("the disk has no room for {what}, because {}", Inodes::USED_UP),
            false => format!("the disk has no room for {what}"),
        }
    }

    fn refusal(&self, code: Code) -> Error {
        let (why, retry_secs) = match code {
            Code::DiskFull => (
                format!("; {}: free some space, and writes resume automatically", self.no_room_for("them")),
                5,
            ),
            _ => (String::new(), 1),
        };
        let message = format!(
            "{} bytes of records wait for their segments to be written (storage.unsealed_bytes_max); nothing was \
             written{why}",
            self.state.unsealed_bytes()
        );
        Error::new(code, message).retry_after(Duration::from_secs(retry_secs))
    }
}

/// The delay of a request of `bytes` within the last `slowdown_bytes` before the bound.
fn delay(bytes: usize, slowdown_bytes: u64) -> Duration {
    let share = (bytes as f64 / slowdown_bytes.max(1) as f64).min(1.0);
    SLOWDOWN_FILL_TIME.mul_f64(share).min(DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base::sim::SimIo;
    use store::{
        index::IndexOptions,
        sealed::{Sealed, SealedOptions},
        state::{
            StateOptions,
            batch::{Batch, BatchView, Draft},
            settings::Settings,
        },
    };
    use tokio::{sync::watch, time::sleep};
    use types::{LogId, LogIndex};

    use super::*;
    use crate::raft::Boundary;

    const BYTES_MAX: u64 = 16 << 20;
    const REQUEST_BYTES: usize = 32 << 10;

    /// A bound of four segments, as by default.
    fn backpressure() -> (Backpressure, watch::Sender<Option<Boundary>>) {
        let index = IndexOptions { cache_bytes: 0, hash_seed: 1 };
        let options =
            SealedOptions { block_cache_bytes: 0, hot_cache_bytes: 0, index, cold: Default::default() };
        let sealed = Sealed::open(Arc::new(SimIo::new(1)), Path::new("/data"), options).unwrap();
        let state = State::open(Arc::new(sealed), StateOptions::default()).unwrap();
        state.apply_settings(Settings { segment_bytes: BYTES_MAX / 4, ..Settings::BUILT_IN });
        let (seal, boundaries) = watch::channel(None);
        (Backpressure::new(Arc::new(state), boundaries, Arc::default(), BYTES_MAX), seal)
    }

    fn write(state: &State) {
        let (mut batch, mut draft) = (Batch::default(), Draft::new());
        draft.put(b"key", &[0; REQUEST_BYTES]).unwrap();
        batch.append(draft);
        let batch = BatchView::open(batch.encode(1).unwrap()).unwrap();
        state.apply(&batch).unwrap();
        let log = LogId { term: 1, index: LogIndex(state.applied().0) };
        state.end_entry(log, batch.bytes() as u64, || Ok(Vec::new())).unwrap();
    }

    async fn wait(backpressure: &Backpressure, bytes: usize) -> Duration {
        let began = Instant::now();
        backpressure.wait_for_room(bytes, WAIT_MAX).await.unwrap();
        began.elapsed()
    }

    /// A sender that outran the seal used to fill the bound at once, and then wait for a whole seal.
    #[tokio::test(start_paused = true)]
    async fn a_slow_seal_delays_requests_briefly_and_never_lacks_work() {
        let (backpressure, seal) = backpressure();
        let state = Arc::clone(&backpressure.state);
        let sealing = tokio::spawn(async move {
            for _ in 0..3 {
                sleep(Duration::from_secs(2)).await;
                state.release_oldest_closed();
                assert!(state.oldest_closed().is_some(), "the next segment is ready");
                seal.send_replace(None);
            }
        });
        while !sealing.is_finished() {
            assert!(wait(&backpressure, REQUEST_BYTES).await <= DELAY_MAX);
            write(&backpressure.state);
        }
        sealing.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_is_read_once_those_before_it_have_room_or_after_a_bounded_delay() {
        let (backpressure, seal) = backpressure();
        let (began, state) = (Instant::now(), Arc::clone(&backpressure.state));
        let read = || backpressure.wait_to_read(BYTES_MAX, WAIT_MAX);
        drop((read().await, read().await, read().await));
        while state.oldest_closed().is_none() {
            write(&state);
        }
        let _first = read().await;
        assert!(began.elapsed().is_zero(), "an idle seal frees nothing, and dropped bodies do not count");
        drop(read().await);
        assert_eq!(began.elapsed(), READ_DELAY_MAX);
        let sealing = async {
            sleep(DELAY_MAX).await;
            state.release_oldest_closed();
            seal.send_replace(None);
        };
        tokio::join!(read(), sealing);
        assert_eq!(began.elapsed(), READ_DELAY_MAX + DELAY_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn no_request_is_delayed_while_the_seal_has_a_free_writer() {
        let (backpressure, _seal) = backpressure();
        let backpressure = backpressure.sealing_at_once(5);
        while !backpressure.is_full() {
            assert!(wait(&backpressure, REQUEST_BYTES).await.is_zero());
            write(&backpressure.state);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_large_requests_near_the_bound_are_delayed_and_the_bound_holds() {
        let (backpressure, _seal) = backpressure();
        while !backpressure.is_full() {
            let is_near = backpressure.state.unsealed_bytes() > BYTES_MAX / 8 * 7;
            assert_eq!(wait(&backpressure, REQUEST_BYTES).await.is_zero(), !is_near);
            assert_eq!(backpressure.is_active(), is_near, "the metric shows every delay");
            assert!(wait(&backpressure, 100).await.is_zero());
            write(&backpressure.state);
        }
        let refusal = backpressure.wait_for_room(REQUEST_BYTES, WAIT_MAX).await.unwrap_err();
        assert_eq!(refusal.code(), Code::Overloaded);
        assert!(backpressure.is_active());
    }
}
