//! How many keys there are that are not deleted.
//!
//! Nobody keeps that number: a write would have to look up whether its key is there, which costs more than
//! writing it. So keys are counted, at once where there are few, else in the background at most a twentieth of
//! the time, from the start on, and the last count is given meanwhile: none before the first. Reading all keys costs
//! a quarter of a microsecond for each, so a count goes on page by page and hardly at all while the node is busy:
//! a load is not slowed down by it. It owns its thread while it counts.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, Ordering},
};

use base::{
    runtime::{HEAVY_BYTES, Tasks, without_blocking_others},
    threads::{Priority, budget, give_way_to_others, load::Load, rest},
};
use bytes::Bytes;
use parking_lot::Mutex;
use store::state::State;
use tokio::time::{Duration, Instant};
use types::{Seq, error::Result};

/// A ledger of at most this many records is counted by whoever asks, within milliseconds.
const COUNTED_AT_ONCE: u64 = 50_000;

/// After a count, the next one begins at the earliest after so many times what it took.
const REST: u32 = 19;

/// How long a count waits for the end of a load before its first page, which sorts all keys in memory.
const BEGIN_AFTER_MAX: Duration = Duration::from_secs(20);

/// How often a waiting count looks whether the load has ended.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// When to count again after keys could not be read.
const RETRY: Duration = Duration::from_secs(60);

/// The counter. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LiveKeys(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    state: Arc<State>,
    tasks: Tasks,
    counting: AtomicBool,
    schedule: Mutex<Schedule>,
}

#[derive(Debug, Default)]
struct Schedule {
    /// The last count, and its position.
    counted: Option<(u64, Seq)>,
    /// When the next may begin.
    next: Option<Instant>,
}

impl LiveKeys {
    /// Counts the keys of `state`; begins at once where it takes time.
    #[must_use]
    pub fn of(state: Arc<State>, tasks: Tasks) -> Self {
        let (counting, schedule) = Default::default();
        let keys = Self(Arc::new(Inner { state, tasks, counting, schedule }));
        keys.count_if_many();
        keys
    }

    /// The number of keys that are not deleted: of now in a small ledger, of some time ago in a large one, and none
    /// before that has been counted for the first time.
    #[must_use]
    pub fn get(&self) -> Option<u64> {
        let position = self.0.state.applied();
        let is_current = self.0.schedule.lock().counted.is_some_and(|(_, counted)| counted == position);
        if !is_current && !self.count_if_many() {
            // The caller's thread may be the one that sends heartbeats.
            without_blocking_others(HEAVY_BYTES, || self.0.count());
        }
        self.0.schedule.lock().counted.map(|(keys, _)| keys)
    }

    /// Begins a count in the background if one is due. Whether there are that many.
    fn count_if_many(&self) -> bool {
        let position = self.0.state.applied();
        if position.0 <= COUNTED_AT_ONCE {
            return false;
        }
        let is_due = {
            let schedule = self.0.schedule.lock();
            schedule.counted.is_none_or(|(_, counted)| counted != position)
                && schedule.next.is_none_or(|next| Instant::now() >= next)
        };
        if is_due && !self.0.counting.swap(true, Ordering::AcqRel) {
            // A weak handle, so that a node that stops need not wait for a count to end.
            let inner = Arc::downgrade(&self.0);
            let thread = self.0.tasks.thread("count-keys", move || {
                give_way_to_others(Priority::Spare);
                count_behind(&inner);
            });
            if thread.is_err() {
                self.0.counting.store(false, Ordering::Release);
            }
        }
        true
    }
}

impl Inner {
    fn count(&self) {
        let mut count = Count::begin(&self.state);
        let counted = loop {
            match count.page(&self.state) {
                Ok(false) => {}
                counted => break counted,
            }
        };
        self.note(&count, counted.map(drop));
    }

    fn note(&self, count: &Count, counted: Result<()>) {
        let mut schedule = self.schedule.lock();
        match counted {
            Ok(()) => {
                *schedule = Schedule {
                    counted: Some((count.live, count.position)),
                    next: Some(Instant::now() + count.worked * REST),
                };
            }
            Err(error) => {
                base::warn!(%error, "failed to count keys");
                schedule.next = Some(Instant::now() + RETRY);
                drop(schedule);
                // The next count may find it repaired.
                let _ = self.state.sealed().start_repair(&error);
            }
        }
    }
}

/// Counts page by page, and rests between them, until it is done or nobody wants to know any more.
fn count_behind(inner: &Weak<Inner>) {
    let began = Instant::now();
    // The load is measured between two looks.
    let _ = Load::now();
    rest(LOOK_EVERY);
    while Load::now().is_saturated && began.elapsed() < BEGIN_AFTER_MAX && inner.strong_count() > 0 {
        rest(LOOK_EVERY);
    }
    let Some(counter) = inner.upgrade() else { return };
    let mut count = Count::begin(&counter.state);
    drop(counter);
    while let Some(counter) = inner.upgrade() {
        let counted = count.page_at(&counter.state, cheapest_position(&counter.state));
        if !matches!(counted, Ok(false)) {
            counter.note(&count, counted.map(drop));
            counter.counting.store(false, Ordering::Release);
            return;
        }
        drop(counter);
        budget::pause();
    }
}

/// The position of a background count's next page. An older one would make it look up old versions. While segments wait to
/// be sealed it leaves their memtables out: they would stay in memory for as long as the page takes.
fn cheapest_position(state: &State) -> Seq {
    if state.oldest_closed().is_some() {
        state.sealed().end_seq().min(state.applied())
    } else {
        state.applied()
    }
}

/// A count on its way.
struct Count {
    /// No page has counted the keys of an earlier position.
    position: Seq,
    live: u64,
    /// Where the next page begins.
    after: Option<Bytes>,
    /// How long the count has read.
    worked: Duration,
}

impl Count {
    fn begin(state: &State) -> Self {
        Self { position: state.applied(), live: 0, after: None, worked: Duration::ZERO }
    }

    /// Counts some more; whether that was the last.
    fn page(&mut self, state: &State) -> Result<bool> {
        self.page_at(state, self.position)
    }

    fn page_at(&mut self, state: &State, position: Seq) -> Result<bool> {
        let began = Instant::now();
        let (live, next) = state.count_live(self.after.as_deref(), position)?;
        self.position = self.position.min(position);
        self.live += live;
        self.worked += began.elapsed();
        self.after = next;
        Ok(self.after.is_none())
    }
}

/// Counts the keys that are live now.
pub(super) fn count(state: &State) -> Result<u64> {
    let mut count = Count::begin(state);
    while !count.page(state)? {}
    Ok(count.live)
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
        },
    };

    use super::*;

    /// The state of a ledger that has just started, with this many keys.
    fn started(keys: u64) -> Arc<State> {
        let index = IndexOptions { cache_bytes: 0, hash_seed: 1 };
        let options =
            SealedOptions { block_cache_bytes: 0, hot_cache_bytes: 0, index, cold: Default::default() };
        let sealed = Sealed::open(Arc::new(SimIo::new(1)), Path::new("/data"), options).unwrap();
        let state = State::open(Arc::new(sealed), StateOptions::default()).unwrap();
        let (mut batch, mut draft) = (Batch::default(), Draft::new());
        (0..keys).for_each(|key| draft.put(&key.to_be_bytes(), b"").unwrap());
        batch.append(draft);
        state.apply(&BatchView::open(batch.encode(1).unwrap()).unwrap()).unwrap();
        Arc::new(state)
    }

    #[test]
    fn an_unchanged_ledger_is_not_counted_again() {
        let keys = LiveKeys::of(started(3), Tasks::default());
        keys.0.schedule.lock().counted = Some((99, Seq(3)));
        assert_eq!(keys.get(), Some(99));
        keys.0.schedule.lock().counted = Some((99, Seq(2)));
        assert_eq!(keys.get(), Some(3));
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "a thread is waited for")]
    fn keys_are_none_until_they_are_counted() {
        assert_eq!(
            LiveKeys::of(started(3), Tasks::default()).get(),
            Some(3),
            "a few are counted by whoever asks"
        );
        let keys = LiveKeys::of(started(COUNTED_AT_ONCE + 1), Tasks::default());
        let deadline = std::time::Instant::now() + Duration::from_secs(60);
        // Nobody has to ask for the first count to begin.
        while keys.0.schedule.lock().counted.is_none() {
            assert!(std::time::Instant::now() < deadline, "they are counted");
            std::thread::sleep(Duration::from_millis(1));
        }
        assert_eq!(keys.get(), Some(COUNTED_AT_ONCE + 1));
        // While somebody else counts for the first time.
        let (state, counting) = (started(COUNTED_AT_ONCE + 1), AtomicBool::new(true));
        let uncounted = LiveKeys(Arc::new(Inner {
            state,
            tasks: Tasks::default(),
            counting,
            schedule: Mutex::default(),
        }));
        assert_eq!(uncounted.get(), None, "never a number that nobody has counted");
    }
}
