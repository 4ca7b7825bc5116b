//! The one signal of load: what clients do, and whether their work leaves room for other work.
//!
//! The counters belong to the process, whichever of its nodes feeds them. Only real threads ask for the signal, so no simulation
//! depends on it. [`budget`](super::budget) turns the signal into rests.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use super::processors;

/// The load is measured over this time. That is longer than a large write, during which nobody is answered although many wait.
const WINDOW: Duration = Duration::from_millis(50);

/// From either rate on, many clients wait. Small entries are all that a follower sees of such clients.
const MANY_ANSWERS_PER_SEC: f64 = 1_000.0;
const MANY_SMALL_ENTRIES_PER_SEC: f64 = 100.0;
const SMALL_ENTRY_BYTES: usize = 32 << 10;

/// Up to this rate, work that rests beside small writes still keeps up with them.
const LIGHT_BYTES_PER_SEC: f64 = (4 << 20) as f64;

/// A write to the log of this size waits for the disk's bandwidth, and not only for its latency.
const LARGE_WRITE_BYTES: u64 = 256 << 10;

/// The disk has no room when large writes to the log take this share of the time.
const DISK_SHARE_MAX: f64 = 0.5;

static ANSWERS: AtomicU64 = AtomicU64::new(0);
static SMALL_ENTRIES: AtomicU64 = AtomicU64::new(0);
static LOGGED_BYTES: AtomicU64 = AtomicU64::new(0);
static LARGE_WRITES_US: AtomicU64 = AtomicU64::new(0);
static SPARE_CPU_US: AtomicU64 = AtomicU64::new(0);

/// The last measurement: its time, the counters then, and its result.
static LAST: Mutex<Option<(Instant, [u64; 5], Load)>> = Mutex::new(None);

/// What the process has lately been asked to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Many clients wait for single answers.
    pub has_many_answers: bool,
    /// Many small writes wait for the log.
    pub has_many_commits: bool,
    /// There are small writes, whose latency other work would raise, and few bytes in all.
    pub is_light: bool,
    /// Less than one core is free, or the log takes the disk's bandwidth.
    pub is_saturated: bool,
}

impl Load {
    /// The load of the last few dozen milliseconds.
    #[must_use]
    pub fn now() -> Self {
        let (mut last, now) = (LAST.lock(), Instant::now());
        let (then, before, load) = last.get_or_insert_with(|| (now, counters(), Self::default()));
        if now - *then >= WINDOW {
            let (after, secs) = (counters(), (now - *then).as_secs_f64());
            *load = Self::of(
                std::array::from_fn(|at| after[at].saturating_sub(before[at]) as f64 / secs),
                processors(),
            );
            (*then, *before) = (now, after);
        }
        *load
    }

    /// What [`Load::now`] has said last.
    #[must_use]
    pub fn last() -> Self {
        LAST.lock().map_or_else(Self::default, |(.., load)| load)
    }

    /// Whether many clients wait for single answers or small writes, which other work would delay.
    #[must_use]
    pub const fn has_many_clients(self) -> bool {
        self.has_many_answers || self.has_many_commits
    }

    /// From the growth of the [`counters`] in a second.
    fn of([answers, small_entries, bytes, large_writes_us, cpu_us]: [f64; 5], processors: usize) -> Self {
        let cores_max = (processors as f64 - 1.0).max(0.5);
        Self {
            has_many_answers: answers > MANY_ANSWERS_PER_SEC,
            has_many_commits: small_entries > MANY_SMALL_ENTRIES_PER_SEC,
            is_light: small_entries > 0.0 && bytes <= LIGHT_BYTES_PER_SEC,
            is_saturated: cpu_us / 1e6 > cores_max || large_writes_us / 1e6 > DISK_SHARE_MAX,
        }
    }
}

fn counters() -> [u64; 5] {
    let cpu_us =
        Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default().as_micros() as u64;
    let [answers, small_entries, bytes, large_writes_us, spare_cpu_us] =
        [&ANSWERS, &SMALL_ENTRIES, &LOGGED_BYTES, &LARGE_WRITES_US, &SPARE_CPU_US].map(|it| it.load(Relaxed));
    [answers, small_entries, bytes, large_writes_us, cpu_us.saturating_sub(spare_cpu_us)]
}

/// A client has got one record, or the answer to one write.
pub fn note_single_answer() {
    ANSWERS.fetch_add(1, Relaxed);
}

/// An entry of this plain size goes into a log.
pub fn note_entry(bytes: usize) {
    SMALL_ENTRIES.fetch_add(u64::from(bytes <= SMALL_ENTRY_BYTES), Relaxed);
    LOGGED_BYTES.fetch_add(bytes as u64, Relaxed);
}

/// A log has written and synced so many bytes.
pub fn note_log_write(bytes: u64, took: Duration) {
    if bytes >= LARGE_WRITE_BYTES {
        LARGE_WRITES_US.fetch_add(took.as_micros() as u64, Relaxed);
    }
}

/// CPU time of work that gives way to all other work, and so is no load.
pub(super) fn note_spare_cpu(time: Duration) {
    SPARE_CPU_US.fetch_add(time.as_micros() as u64, Relaxed);
}

/// Bytes of the entries so far.
pub(crate) fn logged_bytes() -> u64 {
    LOGGED_BYTES.load(Relaxed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The conversion used to stop for 20,000 events a second, which take a tenth of two cores.
    #[test]
    fn only_a_load_that_takes_the_cores_or_the_disk_saturates() {
        let is_saturated = |disk: f64, cores: f64, processors| {
            Load::of([0.0, 0.0, 4e7, disk * 1e6, cores * 1e6], processors).is_saturated
        };
        assert!(!is_saturated(0.1, 0.3, 2) && !is_saturated(0.1, 0.3, 1) && !is_saturated(0.4, 12.0, 16));
        assert!(is_saturated(0.0, 1.4, 2) && is_saturated(0.0, 0.7, 1) && is_saturated(0.9, 2.0, 16));
    }

    #[test]
    fn small_writes_are_light_unless_they_bring_many_bytes() {
        let is_light = |small_entries, bytes| Load::of([0.0, small_entries, bytes, 0.0, 0.0], 2).is_light;
        assert!(is_light(500.0, 2e6) && !is_light(500.0, 4e7) && !is_light(0.0, 2e6));
    }
}
