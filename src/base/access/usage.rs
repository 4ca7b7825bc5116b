//! What one identity has read and written, counted for the audit log.
//!
//! Each thread counts in a cache line of its own, so requests do not wait for each other. The lock
//! around a line only keeps a count and its positions together when the collector takes them, once a second.

use std::{
    ops::Range,
    sync::{
        LazyLock, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

use crate::{quota::Holder, threads::processors};

/// Beyond so many threads some share a shard: ten thousand identities have this many each.
const SHARDS_MAX: usize = 16;

static SHARDS: LazyLock<usize> = LazyLock::new(|| processors().min(SHARDS_MAX));
static THREADS_SEEN: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SHARD: usize = THREADS_SEEN.fetch_add(1, Relaxed) % *SHARDS;
}

/// The kinds of reads that are counted apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    /// One version of a key.
    Get,
    /// A page of a key's versions.
    History,
    /// A record by its position.
    Record,
    /// A page of keys.
    Scan,
    /// A run of records in the order they were written.
    Watch,
    /// A segment's file, or a part of it.
    Segment,
}

impl ReadKind {
    /// Their names in audit events, in the order of [`Counts::reads`].
    pub const NAMES: [&str; 6] = ["get", "history", "record", "scan", "watch", "segment"];
}

/// A number of records, and the positions that they lie within.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records {
    /// How many.
    pub count: u64,
    /// Other clients' records may lie in between.
    pub within: Range<u64>,
}

impl Records {
    fn add(&mut self, count: u64, within: &Range<u64>) {
        if count == 0 {
            return;
        }
        self.within = match self.count {
            0 => within.clone(),
            _ => self.within.start.min(within.start)..self.within.end.max(within.end),
        };
        self.count += count;
    }
}

/// Reads and writes of some time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Reads, by [`ReadKind`].
    pub reads: [u64; ReadKind::NAMES.len()],
    /// The streams whose events were read.
    pub streams: super::StreamsRead,
    /// Values written.
    pub puts: Records,
    /// Tombstones written.
    pub deletes: Records,
    /// Operations that were handed over and whose outcome the node did not see.
    pub unconfirmed: u64,
    /// Leases granted.
    pub lease_grants: u64,
    /// Leases revoked.
    pub lease_revokes: u64,
}

impl Counts {
    fn add(&mut self, other: &Self) {
        self.reads.iter_mut().zip(other.reads).for_each(|(sum, count)| *sum += count);
        self.puts.add(other.puts.count, &other.puts.within);
        self.deletes.add(other.deletes.count, &other.deletes.within);
        self.unconfirmed += other.unconfirmed;
        self.streams.add(&other.streams);
        self.lease_grants += other.lease_grants;
        self.lease_revokes += other.lease_revokes;
    }
}

#[derive(Debug, Default)]
#[repr(align(128))]
struct Shard(Mutex<Counts>);

/// The counters of one identity. Nothing is counted before [`Usage::start`].
#[derive(Debug, Default)]
pub struct Usage {
    shards: OnceLock<Box<[Shard]>>,
    /// Whose part of shared resources the identity takes, unless it is alone.
    pub(super) holder: OnceLock<Holder>,
    pub(super) is_alone: AtomicBool,
}

impl Usage {
    /// Starts counting; true for the one call that did.
    pub fn start(&self) -> bool {
        self.shards.get().is_none()
            && self.shards.set((0..*SHARDS).map(|_| Shard::default()).collect()).is_ok()
    }

    /// Moves all that was counted into `sum`.
    pub fn drain_into(&self, sum: &mut Counts) {
        for shard in self.shards.get().into_iter().flatten() {
            sum.add(&std::mem::take(&mut *shard.0.lock()));
        }
    }

    pub(super) fn count_read(&self, kind: ReadKind) {
        self.update(|counts| counts.reads[kind as usize] += 1);
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Counts)) {
        if let Some(shards) = self.shards.get() {
            change(&mut shards[SHARD.with(|shard| *shard)].0.lock());
        }
    }
}

/// A write under way. If it is dropped, as when the client hangs up, it counts as unconfirmed: hanging up hides no write.
#[derive(Debug)]
#[must_use]
pub struct PendingWrite<'a> {
    pub(super) usage: Option<&'a Usage>,
    pub(super) puts: u64,
    pub(super) deletes: u64,
}

impl PendingWrite<'_> {
    /// The records were stored at these positions.
    pub fn stored(mut self, positions: Range<u64>) {
        if let Some(usage) = self.usage.take() {
            usage.update(|counts| {
                counts.puts.add(self.puts, &positions);
                counts.deletes.add(self.deletes, &positions);
            });
        }
    }

    /// Nothing was stored.
    pub fn cancel(mut self) {
        self.usage = None;
    }
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        if let Some(usage) = self.usage {
            usage.update(|counts| counts.unconfirmed += self.puts + self.deletes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_of_all_threads_add_up_while_they_are_drained() {
        let (usage, mut sum) = (&Usage::default(), Counts::default());
        assert!(usage.start() && !usage.start());
        let write = || PendingWrite { usage: Some(usage), puts: 1, deletes: 0 };
        std::thread::scope(|threads| {
            for first in [10, 1_010, 2_010] {
                threads.spawn(move || (first..first + 1_000).for_each(|seq| write().stored(seq..seq + 1)));
                usage.drain_into(&mut sum);
            }
        });
        write().cancel();
        drop(write());
        usage.drain_into(&mut sum);
        let puts = Records { count: 3_000, within: 10..3_010 };
        assert_eq!(sum, Counts { puts, unconfirmed: 1, ..Counts::default() });
    }
}
