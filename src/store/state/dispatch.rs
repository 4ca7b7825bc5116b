//! Matches each applied entry against the key ranges of all watchers, and wakes those that it concerns.
//!
//! ```text
//!  positions ──────────────┬─────────────────────────┬──────────────────────►
//!     the watcher reads    │ armed: ruled out here   │ hit: the watcher reads, and arms again
//! ```
//!
//! No record is handed over: a watcher stays a position in the ledger, and only learns how far it may skip. A range leaves
//! the tree with its first hit, so a watcher that is slow or behind costs apply nothing more.

mod ranges;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use types::Seq;

use self::ranges::{End, Ranges};
use super::State;

const NO_HIT: u64 = u64::MAX;

/// A half-open range of keys that is watched.
#[derive(Debug)]
struct Watched {
    start: Bytes,
    end: End,
    /// Tells apart ranges with the same start.
    number: u64,
    /// Where the first entry with a key of the range begins, since the range was armed; or [`NO_HIT`].
    hit: AtomicU64,
    wake: Arc<Notify>,
}

/// The ranges that are armed.
#[derive(Debug)]
pub(super) struct Dispatcher {
    armed: Mutex<Ranges>,
    numbers: AtomicU64,
}

impl Dispatcher {
    pub(super) fn new(seed: u64) -> Self {
        Self { armed: Mutex::new(Ranges::new(seed)), numbers: AtomicU64::new(0) }
    }

    /// Matches the keys of the entry that begins at `first`, lets `publish` move the applied position past it, and wakes.
    /// Without watchers no key is looked at.
    pub(super) fn dispatch<'k>(
        &self,
        first: Seq,
        keys: impl Iterator<Item = &'k [u8]>,
        publish: impl FnOnce(),
    ) {
        let mut armed = self.armed.lock();
        let concerned = armed.take_matching(keys);
        // Hits come before the position, so whoever sees the position and no hit may skip. Both come under the lock, so
        // a range is armed either before this entry or behind it.
        concerned.iter().for_each(|watched| watched.hit.store(first.0, Ordering::Release));
        publish();
        drop(armed);
        concerned.iter().for_each(|watched| watched.wake.notify_one());
    }
}

/// One task that watches any number of ranges.
#[derive(Debug)]
pub struct Subscriber {
    state: Arc<State>,
    wake: Arc<Notify>,
}

impl Subscriber {
    /// A subscriber to `state`, without ranges yet.
    #[must_use]
    pub fn new(state: Arc<State>) -> Self {
        Self { state, wake: Arc::default() }
    }

    /// Watches the keys from `start` up to `end`, or all from `start` on.
    #[must_use]
    pub fn subscribe(&self, start: Bytes, end: Option<Bytes>) -> Subscription {
        let watched = Arc::new(Watched {
            start,
            end: end.map_or(End::Open, End::Before),
            number: self.state.dispatcher.numbers.fetch_add(1, Ordering::Relaxed),
            hit: AtomicU64::new(NO_HIT),
            wake: Arc::clone(&self.wake),
        });
        let mut subscription = Subscription { state: Arc::clone(&self.state), watched, armed_at: Seq(0) };
        subscription.arm();
        subscription
    }

    /// Watches the keys that begin with `prefix`.
    #[must_use]
    pub fn subscribe_to_prefix(&self, prefix: &Bytes) -> Subscription {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
        let end = last.map(|last| Bytes::from([&prefix[..last], &[prefix[last] + 1]].concat()));
        self.subscribe(prefix.clone(), end)
    }

    /// Waits until one of its ranges was hit since the last wait. Cancel safe.
    pub async fn woken(&self) {
        self.wake.notified().await;
    }
}

/// A range that is watched until this is dropped.
#[derive(Debug)]
pub struct Subscription {
    state: Arc<State>,
    watched: Arc<Watched>,
    /// The dispatcher has matched every entry from here on, up to the hit.
    armed_at: Seq,
}

impl Subscription {
    /// About the memory that the dispatcher takes for a range, without its keys.
    pub const BYTES: usize = size_of::<Watched>() + 2 * size_of::<usize>() + ranges::NODE_BYTES;

    fn arm(&mut self) {
        let mut armed = self.state.dispatcher.armed.lock();
        self.watched.hit.store(NO_HIT, Ordering::Relaxed);
        self.armed_at = self.state.applied();
        armed.insert(Arc::clone(&self.watched));
    }

    /// Moves `next` past the entries that have no key of the range, so only ever to an entry's boundary. Returns whether
    /// there are records to read at `next`; if not, the subscriber is woken when there are.
    pub fn skip(&mut self, next: &mut Seq) -> bool {
        while *next >= self.armed_at {
            let applied = self.state.applied();
            let hit = self.watched.hit.load(Ordering::Acquire);
            if hit == NO_HIT {
                *next = applied.max(*next);
                return false;
            }
            *next = Seq(hit).max(*next);
            self.arm();
        }
        true
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.state.dispatcher.armed.lock().remove(&self.watched);
    }
}

#[cfg(test)]
mod tests;
