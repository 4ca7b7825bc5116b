//! Admission for senders that drop what is refused: their requests wait for room instead.
//!
//! A request is charged for the bytes that have arrived. Half-read bodies that all wait for more room would block each other. So
//! together they hold only a share of the pipeline's budget, and one request at a time, the one that has waited longest, may grow
//! beyond that share and finish. A sender can stall in that turn, so another key gets a second turn if the first takes long.
//!
//! ```text
//!  quick share, a quarter ──── the body is complete ────► the rest of the budget, until the answer
//!        │ the sender is slow                                ▲
//!        └─► slow share, a half ─────────────────────────────┘
//! ```
//!
//! Slow uploads hold their bytes for minutes, so they have a share and turns of their own, and keep no quick sender waiting.

use std::{pin::pin, sync::Arc, time::Duration};

use base::quota::{Claim, Holder, Quota, Resource};
use proof::error::{Code, Error, Result};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep, timeout},
};

use super::{Ingest, Permit};

/// How long a request waits in all before it is in an entry. OpenTelemetry's exporters give up after 10 s.
pub const WAIT_MAX: Duration = Duration::from_secs(8);

/// The pause between two tries of what gives no signal when it is over.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Bytes that a request may hold without queueing behind large ones; also the unit of the share.
const UNIT_BYTES: usize = 32 << 10;

/// How long a request waits for another key's overdraft to end. Two that grow at once may leave no room for either to finish.
const SECOND_TURN_AFTER: Duration = Duration::from_secs(2);

/// An upload is slow once the node has waited so long for its bytes.
const SLOW_AFTER: Duration = Duration::from_millis(500);

/// A key's turn to grow beyond the share, and the first turn of all keys if it has that.
type Overdraft = (Claim, Option<OwnedSemaphorePermit>);

/// What waiting requests share.
#[derive(Debug)]
pub(super) struct WaitingRoom {
    budget_bytes: usize,
    quick: Share,
    slow: Share,
}

impl WaitingRoom {
    pub fn new(budget_bytes: usize) -> Self {
        Self { budget_bytes, quick: Share::new(budget_bytes / 4), slow: Share::new(budget_bytes / 2) }
    }

    const fn share(&self, is_slow: bool) -> &Share {
        if is_slow { &self.slow } else { &self.quick }
    }
}

/// What half-read bodies of one speed may hold.
#[derive(Debug)]
struct Share {
    units: Quota,
    overdraft: Quota,
    first_turn: Arc<Semaphore>,
}

impl Share {
    fn new(bytes: usize) -> Self {
        Self {
            units: Quota::new(Resource::WaitingRoom, bytes / UNIT_BYTES),
            overdraft: Quota::new(Resource::Overdrafts, 1),
            first_turn: Arc::new(Semaphore::new(1)),
        }
    }

    async fn take_overdraft(&self, holder: Holder) -> Overdraft {
        let turn = self.overdraft.take(holder, 1).await;
        let first = timeout(SECOND_TURN_AFTER, Arc::clone(&self.first_turn).acquire_owned()).await;
        (turn, first.ok().and_then(std::result::Result::ok))
    }

    fn part_of(&self, holder: Holder) -> usize {
        Resource::WaitingRoom.part_of(self.units.size(), holder)
    }

    /// Whether a request of `bytes` can do without an overdraft.
    fn fits(&self, holder: Holder, bytes: usize) -> bool {
        bytes / UNIT_BYTES <= self.part_of(holder)
    }

    /// Waits until a holder has half of its part left. Without that room, its new uploads would keep the older ones from finishing.
    async fn admit(&self, holder: Holder) {
        while self.units.held_by(holder) > self.part_of(holder) / 2 {
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// How long a request may still wait. The time that its sender takes is not counted.
#[derive(Clone, Copy, Debug)]
pub struct Patience(Duration);

impl Default for Patience {
    fn default() -> Self {
        Self(WAIT_MAX)
    }
}

impl Patience {
    /// What is left for a request that has waited already.
    #[must_use]
    pub const fn after(waited: Duration) -> Self {
        Self(WAIT_MAX.saturating_sub(waited))
    }

    /// Counts the time since a refused attempt began, and pauses. False when no time is left for another attempt.
    pub async fn pause(&mut self, attempt_began: Instant) -> bool {
        sleep(RETRY_PAUSE.min(self.0)).await;
        self.0 = self.0.saturating_sub(attempt_began.elapsed());
        !self.0.is_zero()
    }

    /// Repeats `attempt` until it succeeds.
    ///
    /// # Errors
    /// The last attempt's, when the time is over or waiting cannot help.
    pub async fn retry<T>(&mut self, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        loop {
            match attempt() {
                Err(error) if error.code() != Code::TooLarge && self.pause(Instant::now()).await => {}
                result => return result,
            }
        }
    }
}

/// One request's place in the waiting room; keep it until the request is answered.
#[derive(Debug)]
pub struct Seat {
    /// What is left of the request's time.
    pub patience: Patience,
    ingest: Ingest,
    holder: Holder,
    permit: Option<Permit>,
    covered_bytes: usize,
    share: Vec<Claim>,
    overdraft: Option<Overdraft>,
    /// How much longer the sender may take before the upload counts as slow.
    quick_for: Duration,
    /// Whether the request grows in the slow share.
    is_slow: bool,
}

impl Seat {
    /// A request that holds nothing yet.
    #[must_use]
    pub fn new(ingest: Ingest, holder: Holder, patience: Patience) -> Self {
        Self {
            patience,
            ingest,
            holder,
            permit: None,
            covered_bytes: 0,
            share: Vec::new(),
            overdraft: None,
            quick_for: SLOW_AFTER,
            is_slow: false,
        }
    }

    /// Waits for the sender's next bytes. If they take long, what the request holds moves to the slow share meanwhile.
    ///
    /// # Errors
    /// [`Code::Overloaded`] when that share has no room in time.
    pub async fn await_sender<T>(&mut self, arrival: impl Future<Output = T>) -> Result<T> {
        if self.is_slow || self.covered_bytes < UNIT_BYTES {
            return Ok(arrival.await);
        }
        let (mut arrival, began) = (pin!(arrival), Instant::now());
        if let Ok(arrived) = timeout(self.quick_for, &mut arrival).await {
            self.quick_for = self.quick_for.saturating_sub(began.elapsed());
            return Ok(arrived);
        }
        // The quick share is given back once the slow one has the bytes.
        let quick = (std::mem::take(&mut self.share), self.overdraft.take());
        self.is_slow = true;
        // Boxed, so that the futures of all requests stay small.
        Box::pin(self.grow_share(0, self.covered_bytes)).await?;
        drop(quick);
        Ok(arrival.await)
    }

    /// The sender has sent all. What the body expands to waits for no slow upload.
    pub const fn end_upload(&mut self) {
        self.is_slow = false;
    }

    /// Whether the request could grow to `bytes` now. Nothing is held for it.
    #[must_use]
    pub fn could_cover(&self, bytes: usize) -> bool {
        let Share { units, .. } = self.ingest.waiting_room().share(self.is_slow);
        units.used() + bytes.saturating_sub(self.covered_bytes) / UNIT_BYTES <= units.size()
    }

    /// Goes on with the permit that the request was read under. With two, a large request would stand in its own way.
    pub fn adopt(&mut self, permit: Permit) {
        self.permit = Some(permit);
    }

    /// The most that one request can ever be given.
    #[must_use]
    pub fn bytes_max(&self) -> usize {
        self.ingest.waiting_room().budget_bytes.saturating_sub(super::REQUEST_OVERHEAD_BYTES)
    }

    /// Waits until the request may hold `bytes` in all.
    ///
    /// # Errors
    /// As [`Ingest::permit`], after the wait.
    pub async fn cover(&mut self, bytes: usize) -> Result<()> {
        if self.try_cover(bytes) {
            return Ok(());
        }
        if !self.is_hopeless(bytes) {
            self.grow_share(self.covered_bytes, bytes).await?;
        }
        self.permit = Some(self.grow_permit(bytes).await?);
        self.covered_bytes = bytes;
        Ok(())
    }

    /// As [`Seat::cover`], for a request that holds room already. False if it would have to wait.
    pub fn try_cover(&mut self, bytes: usize) -> bool {
        if bytes <= self.covered_bytes {
            return true;
        }
        let (more, mut units) = (bytes / UNIT_BYTES - self.covered_bytes / UNIT_BYTES, None);
        if more > 0 && self.overdraft.is_none() {
            let share = self.ingest.waiting_room().share(self.is_slow);
            units = share.units.try_take(self.holder, more).filter(|_| share.fits(self.holder, bytes));
            if units.is_none() {
                return false;
            }
        }
        if self.permit.as_mut().is_none_or(|permit| permit.cover(bytes).is_err()) {
            return false;
        }
        self.share.extend(units);
        self.covered_bytes = bytes;
        true
    }

    /// Waits for the permit to submit a draft of `bytes` with. The request is complete, and needs no more of a share.
    ///
    /// # Errors
    /// As [`Seat::cover`].
    pub async fn take_permit(&mut self, bytes: usize) -> Result<Permit> {
        let permit = self.grow_permit(bytes).await?;
        // In a pipeline that is nearly full, it keeps further events out: writes of keys do not wait for room.
        if (!self.share.is_empty() || self.overdraft.is_some()) && self.ingest.has_room_to_spare() {
            (self.share, self.overdraft) = (Vec::new(), None);
        }
        Ok(permit.waiting_at_most(self.patience.0))
    }

    /// A request that never fits is refused at once, and a node that stops does not keep senders from the others.
    fn is_hopeless(&self, bytes: usize) -> bool {
        bytes > self.bytes_max() || self.ingest.is_closed()
    }

    async fn grow_permit(&mut self, bytes: usize) -> Result<Permit> {
        if self.is_hopeless(bytes) {
            return self.ingest.permit_of(self.holder, bytes);
        }
        match self.permit.take() {
            Some(mut permit) => self.patience.retry(|| permit.cover(bytes)).await.map(|()| permit),
            None => self.patience.retry(|| self.ingest.permit_of(self.holder, bytes)).await,
        }
    }

    async fn grow_share(&mut self, held_bytes: usize, bytes: usize) -> Result<()> {
        let more = (bytes / UNIT_BYTES).saturating_sub(held_bytes / UNIT_BYTES);
        if more == 0 || self.overdraft.is_some() {
            return Ok(());
        }
        let (share, holder) = (self.ingest.waiting_room().share(self.is_slow), self.holder);
        let is_new_and_slow = self.is_slow && held_bytes == 0;
        let units = async {
            if is_new_and_slow {
                share.admit(holder).await;
            }
            share.units.take(holder, more).await
        };
        let granted = async {
            tokio::select! {
                biased;
                units = units, if share.fits(holder, bytes) => self.share.push(units),
                turn = share.take_overdraft(holder) => (self.share, self.overdraft) = (Vec::new(), Some(turn)),
            }
        };
        let began = Instant::now();
        let granted = timeout(self.patience.0, granted).await;
        self.patience.0 = self.patience.0.saturating_sub(began.elapsed());
        granted.map_err(|_| {
            let why = "too many events are being written (pipeline.ingest_bytes_max); nothing was written";
            Error::new(Code::Overloaded, why).retry_after(Duration::from_secs(1))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn another_keys_overdraft_waits_a_while_for_the_first() {
        let (room, began) = (Share::new(1 << 20), Instant::now());
        let _first = room.take_overdraft(Holder::named("a")).await;
        assert_eq!(began.elapsed(), Duration::ZERO);
        let _second = room.take_overdraft(Holder::named("b")).await;
        assert_eq!(began.elapsed(), SECOND_TURN_AFTER);
    }
}
