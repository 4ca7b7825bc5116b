//! Admission for senders that drop what is refused: their requests wait for room instead.
//!
//! A request is charged for the bytes that have arrived. Half-read bodies that all wait for more room would block each other. So
//! together they hold only a share of the pipeline's budget, and one request at a time, the one that has waited longest, may grow
//! beyond that share and finish. A sender can stall in that turn, so another key gets a second turn if the first takes long.
//!
//! ```text
//!  line ──► quick share, a quarter ──── the body is complete ────► the rest of the budget, until the answer
//!                 │ the sender is slow                                ▲
//!                 └─► slow share, a half ─────────────────────────────┘
//! ```
//!
//! Slow uploads hold their bytes for minutes, so they have a share and turns of their own, and keep no quick sender waiting.
//!
//! A request in the line holds nothing of the budget, and enters only while those inside have room to grow. So however many senders
//! begin at once, some request can finish. A small request that is complete needs no share, and passes the line by.

use std::{pin::pin, sync::Arc, time::Duration};

use base::{
    planted::{Planted, Sabotage, is_planted},
    quota::{Claim, Holder, Quota, Resource},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep, timeout},
};
use types::error::{Code, Error, Result};

use super::{Ingest, Permit};
use crate::pipeline::{backpressure::Arriving, message::WAIT_MAX};

/// The pause between two tries of what gives no signal when it is over.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The same for the first request in a line. All others wait behind it, so this pause limits their rate.
const ENTRANCE_PAUSE: Duration = Duration::from_millis(1);

/// What a request that leaves a line may still wait. In a long line, all would otherwise be read only to be refused as overdue.
const ENTERED_PATIENCE_MIN: Duration = Duration::from_secs(1);

/// Bytes that a complete request may hold without queueing behind large ones; also the unit of the share.
pub const UNIT_BYTES: usize = 32 << 10;

/// A request of more than one part in so many of the budget may need what is kept for small requests.
const HUGE_PARTS: usize = 8;

/// From this size on, a body waits for the seal before it is read. Smaller ones add little to the unsealed records.
const DELAYED_BYTES_MIN: usize = 16 << 20;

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
    /// The first place in each key's line.
    entrance: Quota,
    quick: Share,
    slow: Share,
    first_bytes_without_share: Planted,
}

impl WaitingRoom {
    pub fn new(budget_bytes: usize, sabotage: Sabotage) -> Self {
        Self {
            budget_bytes,
            entrance: Quota::new(Resource::Entrances, 1),
            quick: Share::new(budget_bytes / 4),
            slow: Share::new(budget_bytes / 2),
            first_bytes_without_share: sabotage.first_bytes_without_share,
        }
    }

    /// A first unit of the quick share, if the holder has no line and that needs no wait.
    fn try_enter(&self, holder: Holder) -> Option<Claim> {
        let may_enter = self.entrance.held_by(holder) == 0 && self.quick.admits(holder);
        may_enter.then(|| self.quick.units.try_take(holder, 1)).flatten()
    }

    /// Waits in the holder's line for that unit.
    async fn enter(&self, holder: Holder) -> Claim {
        let _first = self.entrance.take(holder, 1).await;
        self.quick.admit(holder, ENTRANCE_PAUSE).await;
        self.quick.units.take(holder, 1).await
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

    /// Whether a request of so many units can do without an overdraft.
    fn fits(&self, holder: Holder, units: usize) -> bool {
        units <= self.part_of(holder)
    }

    /// Whether a holder has half of its part left. Without that room, its new uploads would keep the older ones from finishing.
    fn admits(&self, holder: Holder) -> bool {
        self.units.held_by(holder) <= self.part_of(holder) / 2
    }

    async fn admit(&self, holder: Holder, pause: Duration) {
        while !self.admits(holder) {
            sleep(pause).await;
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

    /// Waits for room in a share, while there is time left.
    async fn wait_for<T>(&mut self, room: impl Future<Output = T>) -> Result<T> {
        let began = Instant::now();
        let granted = timeout(self.0, room).await;
        self.0 = self.0.saturating_sub(began.elapsed());
        granted.map_err(|_| {
            let why = "too many events are being written (pipeline.ingest_bytes_max); nothing was written";
            Error::new(Code::Overloaded, why).retry_after(Duration::from_secs(1))
        })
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
    /// What `permit` covers.
    permit_bytes: usize,
    /// What the request may hold without asking again. Its first unit is taken from the budget only with the second, or at its end.
    covered_bytes: usize,
    /// The units that the shares have granted; none before the request has entered.
    units: usize,
    share: Vec<Claim>,
    overdraft: Option<Overdraft>,
    /// How much longer the sender may take before the upload counts as slow.
    quick_for: Duration,
    /// Whether the request grows in the slow share.
    is_slow: bool,
    arriving: Option<Arriving>,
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
            permit_bytes: 0,
            covered_bytes: UNIT_BYTES,
            units: 0,
            share: Vec::new(),
            overdraft: None,
            quick_for: SLOW_AFTER,
            is_slow: false,
            arriving: None,
        }
    }

    /// Lets a very large body wait while the seal is behind. A request does that once the body's first bytes have come, so
    /// that headers alone delay nobody.
    pub async fn announce(&mut self, body_bytes: usize) {
        let admission = &self.ingest.0;
        // A follower's own backlog holds up no write.
        if body_bytes < DELAYED_BYTES_MIN
            || self.is_slow
            || self.is_hopeless(body_bytes)
            || admission.consensus.is_led_by_another()
        {
            return;
        }
        let began = Instant::now();
        // Boxed, so that the futures of all requests stay small.
        let arriving = Box::pin(admission.unsealed.wait_to_read(body_bytes as u64, self.patience.0)).await;
        self.arriving = Some(arriving);
        self.patience.0 = self.patience.0.saturating_sub(began.elapsed());
    }

    /// As [`Seat::enter`]. False if the request would have to wait.
    pub fn try_enter(&mut self) -> bool {
        let room = self.ingest.waiting_room();
        if self.units == 0
            && !is_planted(room.first_bytes_without_share)
            && let Some(unit) = room.try_enter(self.holder)
        {
            self.share.push(unit);
            self.units = 1;
        }
        self.units > 0
    }

    /// Waits in the line. A request does that before it takes memory that it would hold while it waits for its sender or for room.
    ///
    /// # Errors
    /// [`Code::Overloaded`] when its turn does not come in time.
    pub async fn enter(&mut self) -> Result<()> {
        if self.try_enter() {
            return Ok(());
        }
        let room = self.ingest.waiting_room();
        if is_planted(room.first_bytes_without_share) || self.ingest.is_closed() {
            self.grow_permit(UNIT_BYTES).await?;
        } else {
            // Boxed, so that the futures of all requests stay small.
            let entered = Box::pin(self.patience.wait_for(room.enter(self.holder))).await;
            // The line stands still while the disk is full, and the sender should hear that cause.
            self.share.push(entered.or_else(|late| self.ingest.0.check_open().and(Err(late)))?);
            self.patience.0 = self.patience.0.max(ENTERED_PATIENCE_MIN);
        }
        self.units = 1;
        Ok(())
    }

    /// Waits for the sender's next bytes. If they take long, what the request holds moves to the slow share meanwhile.
    ///
    /// # Errors
    /// [`Code::Overloaded`] when that share has no room in time.
    pub async fn await_sender<T>(&mut self, arrival: impl Future<Output = T>) -> Result<T> {
        if self.is_slow {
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
        // A slow body will not reach the state soon, so others need not wait behind it.
        self.arriving = None;
        // Boxed, so that the futures of all requests stay small.
        Box::pin(self.grow_share(0, self.units)).await?;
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
        units.used() + bytes.div_ceil(UNIT_BYTES).saturating_sub(self.units) <= units.size()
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
        let (units, bytes) = self.rounded_up(bytes);
        if !self.is_hopeless(bytes) {
            self.enter().await?;
            self.grow_share(self.units, units).await?;
        }
        self.grow_permit(bytes).await?;
        self.covered_bytes = bytes;
        Ok(())
    }

    /// As [`Seat::cover`]. False if the request would have to wait.
    #[inline]
    pub fn try_cover(&mut self, bytes: usize) -> bool {
        bytes <= self.covered_bytes || self.try_grow(bytes)
    }

    fn try_grow(&mut self, bytes: usize) -> bool {
        let (units, bytes) = self.rounded_up(bytes);
        if !self.try_enter() {
            return false;
        }
        let mut claim = None;
        if units > self.units && self.overdraft.is_none() {
            let share = self.ingest.waiting_room().share(self.is_slow);
            claim = share
                .units
                .try_take(self.holder, units - self.units)
                .filter(|_| share.fits(self.holder, units));
            if claim.is_none() {
                return false;
            }
        }
        if self.try_grow_permit(bytes).is_err() {
            return false;
        }
        self.share.extend(claim);
        (self.units, self.covered_bytes) = (units, bytes);
        true
    }

    /// The units for `bytes`, and the bytes to take from the budget for them.
    fn rounded_up(&self, bytes: usize) -> (usize, usize) {
        let units = bytes.div_ceil(UNIT_BYTES);
        (units, units.saturating_mul(UNIT_BYTES).min(self.bytes_max()).max(bytes))
    }

    /// Waits for the permit to submit a draft of `bytes` with. The request is complete, and needs no more of a share.
    ///
    /// # Errors
    /// As [`Seat::cover`].
    pub async fn take_permit(&mut self, bytes: usize) -> Result<Permit> {
        self.grow_permit(bytes).await?;
        let permit = self.permit.take().map_or_else(|| self.ingest.permit_of(self.holder, bytes), Ok)?;
        self.permit_bytes = 0;
        // In a pipeline that is nearly full, it keeps further events out: writes of keys do not wait for room.
        if (!self.share.is_empty() || self.overdraft.is_some()) && self.ingest.budget().has_room_to_spare() {
            (self.share, self.overdraft) = (Vec::new(), None);
        }
        Ok(permit.waiting_at_most(self.patience.0))
    }

    /// A request that never fits is refused at once, and a node that stops does not keep senders from the others.
    fn is_hopeless(&self, bytes: usize) -> bool {
        bytes > self.bytes_max() || self.ingest.is_closed()
    }

    async fn grow_permit(&mut self, bytes: usize) -> Result<()> {
        if self.is_hopeless(bytes) {
            return self.ingest.permit_of(self.holder, bytes).map(drop);
        }
        let mut patience = self.patience;
        let grown = patience.retry(|| self.try_grow_permit(bytes)).await;
        self.patience = patience;
        grown
    }

    fn try_grow_permit(&mut self, bytes: usize) -> Result<()> {
        let leaves_room = bytes > UNIT_BYTES && bytes <= self.bytes_max() / HUGE_PARTS;
        if leaves_room && bytes > self.permit_bytes {
            self.ingest.budget().check_leaves_room(self.holder, bytes - self.permit_bytes)?;
        }
        match &mut self.permit {
            Some(permit) => permit.cover(bytes)?,
            None => self.permit = Some(self.ingest.permit_of(self.holder, bytes)?),
        }
        self.permit_bytes = self.permit_bytes.max(bytes);
        Ok(())
    }

    /// Grows from `held` to `units` in the share of the request's speed.
    async fn grow_share(&mut self, held: usize, units: usize) -> Result<()> {
        if units > held && self.overdraft.is_none() {
            let (share, holder) = (self.ingest.waiting_room().share(self.is_slow), self.holder);
            let more = async {
                if held == 0 {
                    share.admit(holder, RETRY_PAUSE).await;
                }
                share.units.take(holder, units - held).await
            };
            let granted = async {
                tokio::select! {
                    biased;
                    more = more, if share.fits(holder, units) => self.share.push(more),
                    turn = share.take_overdraft(holder) => (self.share, self.overdraft) = (Vec::new(), Some(turn)),
                }
            };
            self.patience.wait_for(granted).await?;
        }
        self.units = units;
        Ok(())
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
