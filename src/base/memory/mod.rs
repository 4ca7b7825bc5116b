//! The node's memory budget for requests. Writes on their way to the log have their own, in `pipeline::ingest`.
//!
//! A request reserves in the order of [`Share`], and gives up what it has of a share before it waits for more of it, so
//! waiting requests do not block each other. A search may hold `Records` from its earlier steps, and the deadline of that share
//! breaks the circle. A reservation travels with its bytes ([`attach`]) until the socket has them.
//! Under a memory limit every share is smaller ([`Limit`]). Each share and each kind of turn is a [`Quota`], so nothing is
//! taken without saying for whom.

mod connections;
mod heap;
mod limit;

mod values;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use tokio::time::timeout;
use types::{
    VALUE_BYTES_MAX,
    error::{Code, Error, Result},
};

pub use self::{
    connections::{Account, Charge, Slot, StreamAccount},
    heap::{forgo_huge_pages, release_if_idle, release_now, release_under_pressure},
    limit::Limit,
    values::{LARGE_VALUE_BYTES, Meter, metered, with_credit},
};
use crate::{
    quota::{Claim, Holder, Quota, Resource},
    steps::waiting,
};

/// Up to this size nothing is reserved: the limits on connections and streams bound the sum.
pub const FREE_BYTES: usize = 16 << 10;
/// Up to this size a reservation may use [`Share::Small`].
const SMALL_BYTES_MAX: usize = 128 << 10;
/// How long a request waits for a reservation, where its share has a deadline.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// A part of the budget.
#[derive(Clone, Copy, Debug)]
pub enum Share {
    /// Decompressors of request bodies.
    Decoders,
    /// gRPC messages that are read before they wait for the pipeline: those of `Append` streams, and events.
    Batches,
    /// The parsed queries of Loki's tails.
    Tails,
    /// The parsed queries of other searches.
    Queries,
    /// The watchers of etcd's watch streams.
    Watchers,
    /// Buffers and compressors of NDJSON exports.
    Downloads,
    /// Buffers of segment files.
    Backups,
    /// Answers that are built whole: those of Loki's routes, lists and proofs.
    Exports,
    /// Samples of fields, which are held while their events are searched for.
    Samples,
    /// Searches while they scan: their hits and counts so far.
    Searches,
    /// The fields and the decoded text of large events, while a query looks at them.
    Fields,
    /// Records that were read for an answer.
    Records,
    /// Large values from segments, where `Records` is too small for them. See [`Budget::share_of_values`].
    LargeValues,
    /// etcd's watch events, before they are encoded.
    WatchEvents,
    /// Encoded gRPC messages.
    Messages,
    /// Small reservations whose own share is used up.
    Small,
}

impl Share {
    /// Whether a reservation waits as long as it takes. Only searches at work hold these shares, and never while a client
    /// reads, so every wait ends. The queue of searches bounds how many wait.
    const fn has_no_deadline(self) -> bool {
        matches!(self, Self::Samples | Self::Searches | Self::Fields)
    }
}

/// Name, full size, least size and division of each [`Share`]. The largest etcd range, and the value that makes it too large,
/// fit into the full `records`; two pages fit into the least.
const SHARES: [(&str, usize, usize, Resource); 16] = [
    ("decoders", 128 << 20, 16 << 20, Resource::Memory),
    ("batches", 256 << 20, 16 << 20, Resource::Memory),
    ("tails", 128 << 20, 8 << 20, Resource::Memory),
    ("queries", 64 << 20, 8 << 20, Resource::ReadMemory),
    ("watchers", 32 << 20, 8 << 20, Resource::Memory),
    ("downloads", 64 << 20, 16 << 20, Resource::ReadMemory),
    ("backups", 32 << 20, 8 << 20, Resource::ReadMemory),
    ("exports", 64 << 20, 16 << 20, Resource::AnswerMemory),
    ("samples", 32 << 20, 8 << 20, Resource::ReadMemory),
    ("searches", 128 << 20, 24 << 20, Resource::ReadMemory),
    ("fields", 128 << 20, 16 << 20, Resource::ReadMemory),
    ("records", 200 << 20, 20 << 20, Resource::RecordMemory),
    ("large_values", 0, 0, Resource::RecordMemory),
    ("watch_events", 32 << 20, 4 << 20, Resource::Memory),
    ("messages", 128 << 20, 8 << 20, Resource::Memory),
    ("small", 32 << 20, 4 << 20, Resource::ReadMemory),
];

/// Most of a page that lies before its last value.
const PAGE_BYTES: usize = 8 << 20;
/// A smaller `records` would leave a page with the largest value waiting for its own memory.
const RECORDS_WITH_VALUES_BYTES: usize = VALUE_BYTES_MAX + 4 * PAGE_BYTES;
/// The size of `large_values`. A value is charged for all but a page of it at most, so two such values never fit.
const LARGE_VALUES_BYTES: usize = 32 << 20;

/// The budget.
#[derive(Debug)]
pub struct Budget {
    shares: [Quota; SHARES.len()],
    refusals: [AtomicU64; SHARES.len()],
    connections: connections::Totals,
    values: values::InUse,

    /// Reads at a time. Each has a thread, and up to a stripe of events that is not reserved.
    pub read_turns: Quota,
    /// Pages of many records that are read at a time. They are reserved only once they are read.
    pub long_page_turns: Quota,
    /// Large JSON bodies that are taken apart at a time. Meanwhile their strings may be held twice more than is reserved.
    pub heavy_body_turns: Quota,
    /// Downloads of searches that hold as many hits as a search gives at a time. The others hold few.
    pub large_batch_turns: Quota,
    /// Searches that run. Each has a plan and a block that are not reserved.
    pub running_searches: Quota,
    /// Those, and the ones that wait to run.
    pub admitted_searches: Quota,
}

/// One share, for the metrics.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// The share's name.
    pub share: &'static str,
    /// Reserved now.
    pub bytes: usize,
    /// The share's size, with its reserve.
    pub bytes_max: usize,
    /// Reservations that were refused since the start.
    pub refusals: u64,
}

impl Default for Budget {
    fn default() -> Self {
        Self::within(Limit::default())
    }
}

impl Budget {
    /// The budget of a process with this memory limit.
    #[must_use]
    pub fn within(limit: Limit) -> Self {
        let mut sizes = SHARES.map(|(_, full, least, _)| limit.scale(full, least));
        if sizes[Share::Records as usize] < RECORDS_WITH_VALUES_BYTES {
            sizes[Share::LargeValues as usize] = LARGE_VALUES_BYTES;
        }
        Self {
            shares: std::array::from_fn(|index| Quota::new(SHARES[index].3, sizes[index])),
            refusals: Default::default(),
            connections: connections::Totals::within(limit),
            values: Default::default(),
            read_turns: Quota::new(Resource::ReadThreads, limit.scale(32, 4)),
            long_page_turns: Quota::new(Resource::LongPages, limit.scale(8, 2)),
            heavy_body_turns: Quota::new(Resource::HeavyBodies, 1),
            large_batch_turns: Quota::new(Resource::LargeBatches, limit.scale(16, 2)),
            running_searches: Quota::new(Resource::RunningSearches, limit.scale(256, 32)),
            admitted_searches: Quota::new(Resource::AdmittedSearches, limit.scale(8_192, 1_024)),
        }
    }

    /// The share that pays for the large values that a read loads.
    #[must_use]
    pub fn share_of_values(&self) -> Share {
        if self.size(Share::LargeValues) > 0 { Share::LargeValues } else { Share::Records }
    }

    /// What a value of `bytes` takes of that share.
    fn charge_of_value(&self, bytes: usize) -> usize {
        match self.share_of_values() {
            Share::LargeValues => bytes.min(LARGE_VALUES_BYTES - PAGE_BYTES),
            _ => bytes,
        }
    }

    /// The size of a share in bytes.
    #[must_use]
    pub fn size(&self, share: Share) -> usize {
        self.shares[share as usize].size()
    }

    /// An empty reservation.
    #[must_use]
    pub fn reservation(self: &Arc<Self>, holder: Holder, share: Share) -> Reservation {
        Reservation { budget: Arc::clone(self), holder, share, claim: None }
    }

    /// Reserves `bytes`.
    ///
    /// # Errors
    /// As [`Reservation::wait_for`].
    pub async fn reserve(
        self: &Arc<Self>,
        holder: Holder,
        share: Share,
        bytes: usize,
    ) -> Result<Reservation> {
        let mut reservation = self.reservation(holder, share);
        reservation.cover(bytes).await?;
        Ok(reservation)
    }

    /// All shares.
    pub fn usage(&self) -> impl Iterator<Item = Usage> {
        let shares = self.shares.iter().enumerate().map(|(index, quota)| Usage {
            share: SHARES[index].0,
            bytes: quota.used(),
            bytes_max: quota.total(),
            refusals: self.refusals[index].load(Relaxed),
        });
        shares.filter(|usage| usage.bytes_max > 0).chain(self.connections.usage())
    }
}

/// Reserved memory, until it is dropped. What is larger than its holder may have counts as the most that it may.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<Budget>,
    holder: Holder,
    share: Share,
    /// Of `share`, or of [`Share::Small`].
    claim: Option<Claim>,
}

impl Reservation {
    fn bytes(&self) -> usize {
        self.claim.as_ref().map_or(0, Claim::amount)
    }

    fn capped(&self, bytes: usize) -> usize {
        self.budget.shares[self.share as usize].counted(self.holder, bytes)
    }

    /// Grows to `bytes` in all, if that takes no waiting.
    #[must_use]
    pub fn try_cover(&mut self, bytes: usize) -> bool {
        // A tail would keep the reserve of small requests for as long as it likes.
        let (bytes, is_lasting) = (self.capped(bytes), matches!(self.share, Share::Tails));
        bytes <= self.bytes().max(FREE_BYTES)
            || self.try_take(self.share, bytes)
            || (bytes <= SMALL_BYTES_MAX && !is_lasting && self.try_take(Share::Small, bytes))
    }

    fn try_take(&mut self, share: Share, bytes: usize) -> bool {
        let quota = &self.budget.shares[share as usize];
        if quota.used() + bytes > self.bytes() + quota.size() / 2 {
            heap::note_pressure();
        }
        match &mut self.claim {
            Some(held) if held.is_of(quota) => held.try_grow_to(bytes),
            other => quota.try_take(self.holder, bytes).map(|all| *other = Some(all)).is_some(),
        }
    }

    /// Grows to `bytes` in all. Only an empty reservation waits.
    ///
    /// # Errors
    /// [`Code::Overloaded`].
    pub async fn cover(&mut self, bytes: usize) -> Result<()> {
        match self.try_cover(bytes) {
            true => Ok(()),
            false if self.claim.is_none() => self.wait_for(bytes).await,
            false => Err(self.refuse()),
        }
    }

    /// Gives up what is reserved and queues for `bytes`. The caller drops what it has read first, and reads again afterwards.
    ///
    /// # Errors
    /// [`Code::Overloaded`] after a few seconds. The shares of searches have no deadline, so a search must hold no other
    /// reservation of the same share while it waits.
    pub async fn wait_for(&mut self, bytes: usize) -> Result<()> {
        self.release();
        let quota = &self.budget.shares[self.share as usize];
        let (holder, has_no_deadline) = (self.holder, self.share.has_no_deadline());
        let granted = async move {
            let claim = quota.take(holder, bytes);
            if has_no_deadline { Ok(claim.await) } else { timeout(WAIT_MAX, claim).await }
        };
        // Boxed, so that the futures of requests that never wait stay small.
        let granted = Box::pin(waiting("memory", granted)).await;
        self.claim = Some(granted.map_err(|_| self.refuse())?);
        Ok(())
    }

    /// Gives up what is reserved.
    pub fn release(&mut self) {
        self.claim = None;
    }

    /// Moves up to `bytes` into a reservation of their own.
    #[must_use]
    pub fn split(&mut self, bytes: usize) -> Self {
        let claim = self.claim.as_mut().map(|held| held.split(bytes));
        Self { claim, ..self.budget.reservation(self.holder, self.share) }
    }

    /// Counts a refusal, and returns its error.
    #[must_use]
    pub fn refuse(&self) -> Error {
        self.budget.refusals[self.share as usize].fetch_add(1, Relaxed);
        overloaded(SHARES[self.share as usize].0)
    }
}

fn overloaded(share: &str) -> Error {
    let why = format!(
        "the node's memory budget ({share}) is used up by other requests: retry, or request less data at a time"
    );
    Error::new(Code::Overloaded, why)
}

/// The same bytes, which keep `guard` alive until their last slice is dropped.
pub fn attach(bytes: Bytes, guard: impl Send + 'static) -> Bytes {
    struct Guarded<G> {
        bytes: Bytes,
        _guard: G,
    }
    impl<G> AsRef<[u8]> for Guarded<G> {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Guarded { bytes, _guard: guard })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_share_follows_the_limit_and_a_page_with_the_largest_value_still_fits() {
        let size = |budget: &Budget| budget.usage().map(|usage| usage.bytes_max >> 20).sum::<usize>();
        assert_eq!(size(&Budget::within(Limit(512 << 20))), 296);
        assert_eq!(size(&Budget::within(Limit(4 << 30))), size(&Budget::default()));
        for mib in (256..5_000).step_by(128) {
            let budget = Arc::new(Budget::within(Limit(mib << 20)));
            let page = [Share::Records, budget.share_of_values(), budget.share_of_values()];
            let mut page = page.map(|share| budget.reservation(Holder::named("a"), share));
            let sizes = [16 << 20, PAGE_BYTES, budget.charge_of_value(VALUE_BYTES_MAX)];
            assert!(page.iter_mut().zip(sizes).all(|(part, bytes)| part.try_cover(bytes)), "{mib}");
        }
    }

    /// Only four of the shares were divided, so one key's slow downloads had others' reads refused.
    #[tokio::test(start_paused = true)]
    async fn a_key_gets_all_of_no_share_however_it_asks() {
        use Share::{
            Backups, Batches, Decoders, Downloads, Exports, Fields, LargeValues, Messages, Queries, Records,
            Samples, Searches, Tails, WatchEvents, Watchers,
        };
        let (key, other) = (Holder::named("key"), Holder::named("other"));
        let shares = [
            Decoders,
            Batches,
            Tails,
            Queries,
            Watchers,
            Downloads,
            Backups,
            Exports,
            Samples,
            Searches,
            Fields,
            Records,
            LargeValues,
            WatchEvents,
            Messages,
        ];
        for (share, bytes) in
            shares.into_iter().flat_map(|share| [20 << 10, 1 << 20, usize::MAX].map(|bytes| (share, bytes)))
        {
            let (budget, mut held) = (Arc::new(Budget::within(Limit(512 << 20))), Vec::new());
            while let Ok(Ok(more)) = timeout(2 * WAIT_MAX, budget.reserve(key, share, bytes)).await {
                held.push(more);
            }
            assert!(!held.is_empty(), "{share:?}");
            assert!(budget.usage().all(|usage| usage.bytes <= usage.bytes_max / 4 * 3), "{share:?}");
            assert!(budget.reservation(other, share).try_cover(budget.size(share) / 4), "{share:?}");
        }
    }

    /// A search that had passed its queue was refused after three seconds.
    #[tokio::test(start_paused = true)]
    async fn a_search_waits_for_its_memory_as_long_as_it_takes() {
        let (budget, key) = (Arc::new(Budget::default()), Holder::named("key"));
        for share in [Share::Samples, Share::Searches, Share::Fields] {
            let all = budget.reserve(key, share, usize::MAX).await.unwrap();
            let mut waiter = Box::pin(budget.reserve(key, share, 1 << 20));
            assert!(timeout(1_000 * WAIT_MAX, &mut waiter).await.is_err(), "{share:?}");
            drop(all);
            assert!(
                !budget.reservation(key, share).try_cover(usize::MAX) && waiter.await.is_ok(),
                "{share:?}"
            );
        }
    }

    #[test]
    fn tails_leave_the_reserve_of_small_requests_alone() {
        let budget = Arc::new(Budget::default());
        let [mut all, mut more] = [(); 2].map(|()| budget.reservation(Holder::UNLIMITED, Share::Tails));
        assert!(all.try_cover(usize::MAX) && more.try_cover(FREE_BYTES) && !more.try_cover(FREE_BYTES + 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_share_takes_only_small_reservations_until_its_bytes_are_sent() {
        let budget = Arc::new(Budget::default());
        let all = budget.reserve(Holder::UNLIMITED, Share::Records, usize::MAX).await.unwrap();
        let unsent = attach(Bytes::from_static(b"answer"), all).slice(3..);
        let mut small = budget.reserve(Holder::UNLIMITED, Share::Records, SMALL_BYTES_MAX).await.unwrap();
        assert!(!small.try_cover(SMALL_BYTES_MAX + 1));
        assert_eq!(
            budget.reserve(Holder::UNLIMITED, Share::Records, 1 << 20).await.unwrap_err().code(),
            Code::Overloaded
        );
        drop(unsent);
        assert!(small.try_cover(1 << 20));
        assert_eq!(budget.usage().map(|usage| usage.bytes).sum::<usize>(), 1 << 20);
    }
}
