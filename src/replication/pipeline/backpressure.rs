//! The bound on what is applied and not yet in segments: writers wait above it.
//!
//! Apply must never wait, since consensus would stall with it; so those who bring new writes do, and a leader that
//! brings entries to a member whose disk is slower than the others'.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use proof::{
    error::{Code, Error, Result},
    types::Seq,
};
use store::state::State;
use tokio::time::{Instant, timeout};

use super::message::Size;
use crate::raft::Boundaries;

/// No writer waits longer for room.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// How long it waits before it looks whether the disk is full: then nobody knows how long that takes.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Beyond the bound, one part in so many is left for small requests.
const KEPT_FOR_SMALL: u64 = 8;

/// The bound. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Backpressure {
    state: Arc<State>,
    /// Changes with every segment that is sealed.
    sealed: Boundaries,
    /// Whether the next one has no room.
    disk_is_full: Arc<AtomicBool>,
    bytes_max: u64,
}

impl Backpressure {
    /// At most about `bytes_max` of `state` that are not sealed.
    #[must_use]
    pub fn new(state: Arc<State>, sealed: Boundaries, disk_is_full: Arc<AtomicBool>, bytes_max: u64) -> Self {
        Self { state, sealed, disk_is_full, bytes_max }
    }

    pub(super) fn is_full(&self) -> bool {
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
    pub async fn wait_for_room(&self, size: Size, wait_max: Duration) -> Result<()> {
        let bytes_max = match size {
            Size::Small => self.bytes_max + self.bytes_max / KEPT_FOR_SMALL,
            Size::Large => self.bytes_max,
        };
        if !self.state.is_full(bytes_max) {
            return Ok(());
        }
        // Boxed: a write that finds room does not carry it.
        Box::pin(self.wait_below(bytes_max, wait_max.min(WAIT_MAX))).await
    }

    async fn wait_below(&self, bytes_max: u64, wait_max: Duration) -> Result<()> {
        let mut sealed = self.sealed.clone();
        let deadline = Instant::now() + wait_max;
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
                let what = "the disk has no room for the open segment: free some space, it is then written by itself";
                return Err(Error::new(Code::DiskFull, what).retry_after(Duration::from_secs(5)));
            }
        }
    }

    fn refusal(&self, code: Code) -> Error {
        let (why, retry_secs) = match code {
            Code::DiskFull => {
                ("; the disk has no room for them: free some space, writes then resume by themselves", 5)
            }
            _ => ("", 1),
        };
        let message = format!(
            "{} bytes of records wait for their segments to be written (storage.unsealed_bytes_max); nothing was \
             written{why}",
            self.state.unsealed_bytes()
        );
        Error::new(code, message).retry_after(Duration::from_secs(retry_secs))
    }
}
