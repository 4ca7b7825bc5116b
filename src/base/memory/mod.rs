//! The node's memory budget for requests. Writes on their way to the log have their own, in `pipeline::ingest`.
//!
//! A request reserves in the order of [`Share`], and gives up what it has of a share before it waits for more of it, so
//! waiting requests do not block each other. A reservation travels with its bytes ([`attach`]) until the socket has them.
//! Under a memory limit every share is smaller ([`Limit`]).

mod connections;
mod heap;
mod limit;
mod portion;
mod values;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use proof::{
    error::{Code, Error, Result},
    types::VALUE_BYTES_MAX,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

pub use self::{
    connections::{Account, Charge, Slot, StreamAccount},
    heap::{forgo_huge_pages, release_now, release_under_pressure},
    limit::Limit,
    portion::Portion,
    values::{LARGE_VALUE_BYTES, Meter, metered, with_credit},
};
use crate::steps::waiting;

/// Up to this size nothing is reserved: the limits on connections and streams bound the sum.
pub const FREE_BYTES: usize = 16 << 10;
/// Up to this size a reservation may use [`Share::Small`].
const SMALL_BYTES_MAX: usize = 128 << 10;
/// How long a request waits for a reservation.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// A part of the budget.
#[derive(Clone, Copy, Debug)]
pub enum Share {
    /// Decompressors of request bodies.
    Decoders,
    /// gRPC messages that are read before they wait for the pipeline: those of `Append` streams and of OTLP.
    Batches,
    /// The parsed queries of Loki's tails.
    Tails,
    /// The parsed queries of other searches.
    Queries,
    /// The watchers of etcd's watch streams.
    Watchers,
    /// Buffers and compressors of NDJSON exports and segment downloads.
    Exports,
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

/// Name, full size and least size of each [`Share`]. The largest etcd range, and the value that makes it too large, fit into
/// the full `records`; two pages fit into the least.
const SHARES: [(&str, usize, usize); 13] = [
    ("decoders", 128 << 20, 16 << 20),
    ("batches", 256 << 20, 16 << 20),
    ("tails", 128 << 20, 8 << 20),
    ("queries", 64 << 20, 8 << 20),
    ("watchers", 32 << 20, 8 << 20),
    ("exports", 64 << 20, 16 << 20),
    ("searches", 128 << 20, 24 << 20),
    ("fields", 128 << 20, 16 << 20),
    ("records", 200 << 20, 20 << 20),
    ("large_values", 0, 0),
    ("watch_events", 32 << 20, 4 << 20),
    ("messages", 128 << 20, 8 << 20),
    ("small", 32 << 20, 4 << 20),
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
    shares: [Arc<Semaphore>; SHARES.len()],
    sizes: [usize; SHARES.len()],
    refusals: [AtomicU64; SHARES.len()],
    connections: connections::Totals,
    values: values::InUse,
    tenants: portion::Tenants,
    /// Reads at a time. Each has a thread, and up to a stripe of events that is not reserved.
    pub read_turns: Arc<Semaphore>,
    /// Pages of many records that are read at a time. They are reserved only once they are read.
    pub long_page_turns: Semaphore,
}

/// One share, for the metrics.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// The share's name.
    pub share: &'static str,
    /// Reserved now.
    pub bytes: usize,
    /// The share's size.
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
        let mut sizes = SHARES.map(|(_, full, least)| limit.scale(full, least));
        if sizes[Share::Records as usize] < RECORDS_WITH_VALUES_BYTES {
            sizes[Share::LargeValues as usize] = LARGE_VALUES_BYTES;
        }
        Self {
            shares: sizes.map(|bytes| Arc::new(Semaphore::new(bytes))),
            sizes,
            refusals: Default::default(),
            connections: connections::Totals::within(limit),
            values: Default::default(),
            tenants: Default::default(),
            read_turns: Arc::new(Semaphore::new(limit.scale(32, 4))),
            long_page_turns: Semaphore::new(limit.scale(8, 2)),
        }
    }

    /// The share that pays for the large values that a read loads.
    #[must_use]
    pub const fn share_of_values(&self) -> Share {
        if self.sizes[Share::LargeValues as usize] > 0 { Share::LargeValues } else { Share::Records }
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
    pub const fn size(&self, share: Share) -> usize {
        self.sizes[share as usize]
    }

    /// An empty reservation.
    #[must_use]
    pub fn reservation(self: &Arc<Self>, share: Share) -> Reservation {
        Reservation { budget: Arc::clone(self), share, permit: None }
    }

    /// Reserves `bytes`.
    ///
    /// # Errors
    /// As [`Reservation::wait_for`].
    pub async fn reserve(self: &Arc<Self>, share: Share, bytes: usize) -> Result<Reservation> {
        let mut reservation = self.reservation(share);
        reservation.cover(bytes).await?;
        Ok(reservation)
    }

    /// All shares.
    pub fn usage(&self) -> impl Iterator<Item = Usage> {
        let shares = self.sizes.into_iter().enumerate().map(|(index, bytes_max)| Usage {
            share: SHARES[index].0,
            bytes: bytes_max - self.shares[index].available_permits(),
            bytes_max,
            refusals: self.refusals[index].load(Relaxed),
        });
        shares.filter(|usage| usage.bytes_max > 0).chain(self.connections.usage())
    }
}

/// Reserved memory, until it is dropped. What is larger than its share takes the whole share.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<Budget>,
    share: Share,
    permit: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    fn bytes(&self) -> usize {
        self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    fn capped(&self, bytes: usize) -> usize {
        bytes.min(self.budget.sizes[self.share as usize])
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
        let (bytes_max, share) = (self.budget.sizes[share as usize], &self.budget.shares[share as usize]);
        if share.available_permits() + self.bytes() < bytes + bytes_max / 2 {
            heap::note_pressure();
        }
        let take = |bytes: usize| Arc::clone(share).try_acquire_many_owned(bytes as u32);
        match &mut self.permit {
            Some(held) if Arc::ptr_eq(held.semaphore(), share) => {
                take(bytes - held.num_permits()).map(|more| held.merge(more)).is_ok()
            }
            other => take(bytes).map(|all| *other = Some(all)).is_ok(),
        }
    }

    /// Grows to `bytes` in all. Only an empty reservation waits.
    ///
    /// # Errors
    /// [`Code::Overloaded`].
    pub async fn cover(&mut self, bytes: usize) -> Result<()> {
        match self.try_cover(bytes) {
            true => Ok(()),
            false if self.permit.is_none() => self.wait_for(bytes).await,
            false => Err(self.refuse()),
        }
    }

    /// Gives up what is reserved and queues for `bytes`. The caller drops what it has read first, and reads again afterwards.
    ///
    /// # Errors
    /// [`Code::Overloaded`] after a few seconds.
    pub async fn wait_for(&mut self, bytes: usize) -> Result<()> {
        self.permit = None;
        let share = Arc::clone(&self.budget.shares[self.share as usize]);
        let bytes = self.capped(bytes) as u32;
        // Boxed, so that the futures of requests that never wait stay small.
        let granted = Box::pin(waiting("memory", timeout(WAIT_MAX, share.acquire_many_owned(bytes)))).await;
        self.permit = Some(granted.ok().and_then(Result::ok).ok_or_else(|| self.refuse())?);
        Ok(())
    }

    /// Moves up to `bytes` into a reservation of their own.
    #[must_use]
    pub fn split(&mut self, bytes: usize) -> Self {
        let permit = self.permit.as_mut().and_then(|held| held.split(bytes.min(held.num_permits())));
        Self { permit, ..self.budget.reservation(self.share) }
    }

    /// Counts a refusal, and returns its error.
    #[must_use]
    pub fn refuse(&self) -> Error {
        self.budget.refusals[self.share as usize].fetch_add(1, Relaxed);
        overloaded(SHARES[self.share as usize].0)
    }
}

fn overloaded(share: &str) -> Error {
    let why =
        format!("other requests use the node's memory budget ({share}): retry, or ask for less at a time");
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
        assert_eq!(size(&Budget::within(Limit(512 << 20))), 235);
        assert_eq!(size(&Budget::within(Limit(4 << 30))), size(&Budget::default()));
        for mib in (256..5_000).step_by(128) {
            let budget = Arc::new(Budget::within(Limit(mib << 20)));
            let page = [Share::Records, budget.share_of_values(), budget.share_of_values()];
            let mut page = page.map(|share| budget.reservation(share));
            let sizes = [16 << 20, PAGE_BYTES, budget.charge_of_value(VALUE_BYTES_MAX)];
            assert!(page.iter_mut().zip(sizes).all(|(part, bytes)| part.try_cover(bytes)), "{mib}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_share_takes_only_small_reservations_until_its_bytes_are_sent() {
        let budget = Arc::new(Budget::default());
        let all = budget.reserve(Share::Records, usize::MAX).await.unwrap();
        let unsent = attach(Bytes::from_static(b"answer"), all).slice(3..);
        let mut small = budget.reserve(Share::Records, SMALL_BYTES_MAX).await.unwrap();
        assert!(!small.try_cover(SMALL_BYTES_MAX + 1));
        assert_eq!(budget.reserve(Share::Records, 1 << 20).await.unwrap_err().code(), Code::Overloaded);
        drop(unsent);
        assert!(small.try_cover(1 << 20));
        assert_eq!(budget.usage().map(|usage| usage.bytes).sum::<usize>(), 1 << 20);
    }
}
