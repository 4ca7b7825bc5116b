//! The decisions of `batch`: what gathers, and when it closes. Knows no channel.
//!
//! ```text
//!  small   records one by one; somebody waits for each ─► ≤ inflight_max entries ─┐
//!  large   records in bulk                             ─► a share, if both ───────┴─► replicate
//! ```
//!
//! Small requests and large ones gather apart. In one entry each record of its own would wait for thousands of others,
//! and in one queue for as many entries of these as may be in flight.
//!
//! Most of what a large entry costs comes after its answer: hashing, sealing, indexing, archiving. So on a machine with few
//! processors, one large entry is in flight beside small requests, and keeps a distance from the next. That leaves the small ones about
//! half of the machine. With more processors, the small ones need only one place of their own.
//!
//! Four entries in flight leave many processors waiting for syncs. There, large entries are bounded by bytes instead.
//!
//! Where syncs are slow, few entries pass in a second, so large entries grow. On a fast disk that would delay the small requests.
//!
//! Waiting for the entry in flight costs nothing while a disk is the limit. Between distant voters it would cost a second round
//! trip. There entries close at a steady pace, and as many more may be in flight as the round trip is long.

use std::{sync::Arc, time::Duration};

use base::{
    config::Config,
    planted::{Sabotage, is_planted},
    threads::MANY_PROCESSORS,
};
use tokio::time::Instant;
use types::error::Error;

use super::queue::{Queue, Queued};
use crate::{
    pipeline::{
        gauge::Gauge,
        message::{Closed, Size, Ticket, Write},
    },
    raft::NEAR,
};

/// Small requests in one entry that are a crowd: fewer get their part of the distance.
const CROWD: u32 = 16;
/// Beside a crowd, the distance after a large entry is so many times as long as that entry took.
const DISTANCE_FACTOR: u32 = 3;
/// An entry that takes longer waits for a far quorum or a stalled disk, which no distance helps.
const TOOK_MAX: Duration = Duration::from_millis(5);
/// Entries of a lane that close in one round trip between distant voters. A request waits for this part of it at most.
const ENTRIES_PER_ROUND_TRIP: u32 = 10;
/// Distance raises the entries in flight no further: a leader takes so many of one follower at a time.
const FAR_INFLIGHT_MAX: usize = 64;
/// Large entries grow by their configured size for each such time that a sync takes.
const GROWTH_STEP: Duration = Duration::from_millis(4);
const GROWTH_MAX: usize = 8;
/// Bytes of large entries in flight with many processors and the default budget.
const WIDE_BYTES: usize = 16 << 20;
/// The least time between two searches for overdue requests, each of which looks at all that wait.
const OVERDUE_EVERY: Duration = Duration::from_millis(50);

/// The window follows the pipeline's budget: at most a quarter of a small budget, and a sixteenth of a large one.
fn wide_bytes(budget_bytes: usize) -> usize {
    WIDE_BYTES.clamp(budget_bytes / 16, budget_bytes / 4)
}

/// When an entry closes.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    ops_max: usize,
    bytes_max: usize,
    linger: Duration,
    inflight_max: usize,
    /// Small and large entries in flight while there are requests of both sizes.
    shares: (usize, usize),
    /// Large entries may exceed their number while they have no more bytes than this. 0 where the number holds.
    wide_bytes: usize,
    /// Whether large entries keep a distance beside a crowd of small requests.
    keeps_distance: bool,
    /// Whether `ops_max` and `bytes_max` may grow for large entries.
    grows_ops: bool,
    grows_bytes: bool,
    /// How long after a lane's last entry the next one closes, though the last is still in flight.
    pace: Option<Duration>,
}

impl Bounds {
    /// For a node with so many processors. A limit that is set, or is not the default, never grows.
    #[must_use]
    pub fn new(config: &Config, processors: usize) -> Self {
        let is_set = |name| config.is_set(name);
        let config = &config.pipeline;
        let (default, inflight_max) = (Config::default().pipeline, config.inflight_entries_max);
        let has_many = processors >= MANY_PROCESSORS;
        let large = if has_many { inflight_max.saturating_sub(1).max(1) } else { 1 };
        let is_wide = has_many
            && !is_set("pipeline.inflight_entries_max")
            && inflight_max == default.inflight_entries_max;
        Self {
            wide_bytes: if is_wide { wide_bytes(config.ingest_bytes_max) } else { 0 },
            ops_max: config.batch_ops_max,
            bytes_max: config.batch_bytes_max,
            linger: config.batch_linger,
            inflight_max,
            shares: (inflight_max.saturating_sub(large), large),
            keeps_distance: !has_many,
            grows_ops: !is_set("pipeline.batch_ops_max") && config.batch_ops_max == default.batch_ops_max,
            grows_bytes: !is_set("pipeline.batch_bytes_max")
                && config.batch_bytes_max == default.batch_bytes_max,
            pace: None,
        }
    }

    /// These bounds for large entries, on a disk with this latency.
    fn grown(self, sync_latency: Duration) -> Self {
        let factor =
            (1 + sync_latency.as_micros() / GROWTH_STEP.as_micros()).min(GROWTH_MAX as u128) as usize;
        let grow = |size, grows| if grows { size * factor } else { size };
        Self {
            ops_max: grow(self.ops_max, self.grows_ops),
            bytes_max: grow(self.bytes_max, self.grows_bytes),
            ..self
        }
    }

    /// These bounds for voters that are `round_trip` apart. One entry at a time stays one.
    fn at(self, round_trip: Duration) -> Self {
        if round_trip < NEAR || self.inflight_max == 1 {
            return self;
        }
        let factor = 1 + round_trip.div_duration_f32(NEAR) as usize;
        let bounded = |entries: usize| entries.min(FAR_INFLIGHT_MAX).max(self.inflight_max);
        let all = bounded(self.inflight_max * factor);
        let quarter = (all / 4).max(1);
        // A share of more than a quarter stays, and comes on top of the small requests' three quarters.
        let (small, large) = (all - quarter, quarter.max(self.shares.1));
        let pace = Some(round_trip / ENTRIES_PER_ROUND_TRIP);
        Self { inflight_max: bounded(small + large), shares: (small, large), pace, ..self }
    }

    /// When a lane's next entry goes although it is not full, by linger or by pace.
    fn due_at(&self, lane: &Queue) -> Option<Instant> {
        let since = lane.since()?;
        match self.linger {
            Duration::ZERO => Some(lane.closed? + self.pace?),
            linger => Some(since + linger),
        }
    }

    /// Whether a lane has a next entry, and its window has room for that.
    fn may_go(&self, lane: &Queue) -> bool {
        lane.next_fits(self.bytes_max)
    }

    /// Whether that entry is to go now.
    fn is_due(&self, lane: &Queue, now: Instant) -> bool {
        let full = lane.ops >= self.ops_max || lane.bytes >= self.bytes_max;
        let idle = lane.inflight == 0 && self.linger.is_zero();
        let waited = self.due_at(lane).is_some_and(|at| now >= at);
        self.may_go(lane) && (full || idle || waited)
    }
}

/// What gathers. See the head of this file.
#[derive(Debug)]
pub struct Gathering {
    configured: Bounds,
    /// For the present round trip.
    bounds: Bounds,
    /// The same for large entries, at the disk's present latency.
    large_bounds: Bounds,
    small: Queue,
    large: Queue,
    /// The most requests in one small entry of late: halved by each large one.
    crowd: usize,
    /// No large entry closes before this.
    large_from: Option<Instant>,
    /// No deadline comes before this. It stays when its request leaves, so that a busy stage sets few timers.
    overdue_at: Option<Instant>,
    pub(super) sabotage: Sabotage,
}

impl Gathering {
    /// Nothing gathers yet.
    #[must_use]
    pub fn new(bounds: Bounds) -> Self {
        Self {
            configured: bounds,
            bounds,
            large_bounds: bounds,
            small: Queue::new(Size::Small),
            large: Queue::new(Size::Large),
            crowd: 0,
            large_from: None,
            overdue_at: None,
            sabotage: Sabotage::default(),
        }
    }

    /// Replaces the bounds. What is in flight stays, and what waits goes by the new ones.
    pub fn configure(&mut self, bounds: Bounds) {
        (self.configured, self.bounds, self.large_bounds) = (bounds, bounds, bounds);
    }

    /// The voters are so far apart now, and a sync of the log takes so long at least.
    pub fn set_latencies(&mut self, round_trip: Duration, sync: Duration) {
        self.bounds = self.configured.at(round_trip);
        self.large_bounds = self.bounds.grown(sync);
    }

    /// A sync of the log takes so long beside its bytes.
    pub fn set_sync_cost(&mut self, cost: Duration) {
        if !is_planted(self.sabotage.window_ignores_sync) {
            (self.small.sync_cost, self.large.sync_cost) = (cost, cost);
        }
    }

    /// Whether one more small entry may be in flight, and whether one more large one may.
    fn has_places(&self) -> (bool, bool) {
        let Self { small, large, large_bounds, .. } = self;
        let Bounds { inflight_max, shares, wide_bytes, .. } = self.bounds;
        let (small_max, large_max) = match self.has_small() && large.is_in_use() {
            // With one entry in flight, small requests have no share. Some may still wait from before a reload.
            true => (shares.0.max(1), shares.1),
            false => (inflight_max, inflight_max),
        };
        let has_room = self.inflight() < inflight_max;
        let has_wide_room = wide_bytes > 0 && self.inflight() < FAR_INFLIGHT_MAX;
        let may_widen = || {
            large.inflight + shares.0 < FAR_INFLIGHT_MAX
                && large.may_widen(large_bounds.bytes_max, wide_bytes)
        };
        (
            small.inflight < small_max && (has_room || has_wide_room),
            (large.inflight < large_max && has_room) || (has_wide_room && may_widen()),
        )
    }

    /// Takes a request in, or refuses it if it would wait too long.
    pub fn add(&mut self, write: Write, gauge: &Arc<Gauge>, now: Instant) {
        // Its stay in `ingest` ends here.
        let Write { draft, reply, room, deadline, stay: _ } = write;
        let (ops, bytes) = (draft.len(), draft.bytes());
        // With one entry in flight at a time, the small ones would leave none to the large.
        let is_small = Size::of(bytes) == Size::Small && self.bounds.inflight_max > 1;
        let lane = if is_small { &mut self.small } else { &mut self.large };
        let stay = gauge.enter(ops as u64, bytes as u64);
        lane.push(Queued { draft, reply, room, since: now, deadline, _stay: stay });
        // Late arrivals do not make the search for overdue requests more frequent.
        let refused_at = lane.refused_at(deadline).max(deadline.min(now + OVERDUE_EVERY));
        self.overdue_at = Some(self.overdue_at.map_or(refused_at, |at| at.min(refused_at)));
    }

    /// Takes the next entry out if it is time for it.
    pub fn close(&mut self, now: Instant) -> Option<Closed> {
        self.small.drop_cancelled();
        self.large.drop_cancelled();
        let (has_small_place, has_large_place) = self.has_places();
        self.large_from.take_if(|from| *from <= now);
        let Self { bounds, large_bounds, small, large, .. } = self;
        let inflight = small.inflight + large.inflight;
        let (lane, bounds, size) = if has_small_place && bounds.is_due(small, now) {
            (small, bounds, Size::Small)
        } else if has_large_place && self.large_from.is_none() && large_bounds.is_due(large, now) {
            (large, large_bounds, Size::Large)
        } else {
            return None;
        };
        let (since, deadline) = (lane.since().unwrap_or(now), lane.deadline().unwrap_or(now));
        let (batch, waiting, ticket) = lane.take(bounds.ops_max, bounds.bytes_max, now);
        let is_throttled = size == Size::Large && self.keeps_distance();
        match size {
            Size::Small => self.crowd = self.crowd.max(waiting.len()),
            Size::Large => self.crowd /= 2,
        }
        let alone = waiting.len() == 1 && inflight == 0 && !self.gathers();
        Some(Closed { batch, waiting, alone, is_throttled, since, deadline, ticket })
    }

    /// An entry in flight has been answered.
    pub fn settled(&mut self, ticket: Ticket, now: Instant) {
        let was_shedding = self.shedding();
        match ticket.size {
            Size::Small => self.small.settled(ticket, now),
            Size::Large => {
                self.large.settled(ticket, now);
                let took = self.large.closed.map_or(Duration::ZERO, |closed| now - closed).min(TOOK_MAX);
                let distance = took * DISTANCE_FACTOR * self.crowd.min(CROWD as usize) as u32 / CROWD;
                self.large_from = self.keeps_distance().then(|| now + distance);
            }
        }
        self.shorten_waits(was_shedding, now);
    }

    /// Those who wait in a lane that has begun to shed may be overdue now.
    fn shorten_waits(&mut self, was_shedding: [bool; 2], now: Instant) {
        if self.shedding() != was_shedding {
            self.overdue_at = Some(now);
        }
    }

    const fn keeps_distance(&self) -> bool {
        self.bounds.keeps_distance && self.crowd > 1
    }

    /// Whether small requests are shed, and whether large ones are.
    const fn shedding(&self) -> [bool; 2] {
        [self.small.overload.is_shedding(), self.large.overload.is_shedding()]
    }

    /// Whether requests are refused early, because senders have been timing out.
    #[must_use]
    pub const fn is_shedding(&self) -> bool {
        self.small.overload.is_shedding() || self.large.overload.is_shedding()
    }

    /// A sender has stopped waiting for a slow answer.
    pub fn note_departure(&mut self, now: Instant) {
        let was_shedding = self.shedding();
        self.small.overload.note_departure(now);
        self.large.overload.note_departure(now);
        self.shorten_waits(was_shedding, now);
    }

    /// Answers everybody who is in no entry yet.
    pub fn refuse_all(&mut self, why: &Error) {
        self.small.refuse_all(why);
        self.large.refuse_all(why);
    }

    /// Ends the shedding if its cause has gone, and refuses the requests whose deadline has come.
    pub fn refuse_overdue(&mut self, now: Instant) {
        self.small.overload.expire(now);
        self.large.overload.expire(now);
        if self.overdue_at.is_some_and(|at| at <= now) {
            let renews = self.sabotage.shed_while_refusing;
            let deadlines = [self.small.refuse_overdue(renews, now), self.large.refuse_overdue(renews, now)];
            self.overdue_at = deadlines.into_iter().flatten().min().map(|at| at.max(now + OVERDUE_EVERY));
        }
    }

    /// When [`Gathering::refuse_overdue`] may have something to do.
    #[must_use]
    pub fn overdue_at(&self) -> Option<Instant> {
        [self.overdue_at, self.small.overload.expires_at(), self.large.overload.expires_at()]
            .into_iter()
            .flatten()
            .min()
    }

    /// When the oldest request has waited long enough, or large ones have kept their distance.
    #[must_use]
    pub fn wake_at(&self) -> Option<Instant> {
        let Self { bounds, large_bounds, small, large, large_from, .. } = self;
        let (has_small_place, has_large_place) = self.has_places();
        // A lane that may have no more in flight is woken when an entry is settled.
        let small = bounds.due_at(small).filter(|_| has_small_place && bounds.may_go(small));
        let large =
            large_from.or(bounds.due_at(large)).filter(|_| has_large_place && large_bounds.may_go(large));
        small.into_iter().chain(large).min()
    }

    /// Whether small requests are there, or several were a moment ago and are likely to come back.
    const fn has_small(&self) -> bool {
        self.small.is_in_use() || self.crowd > 1
    }

    /// Entries that are proposed and not answered.
    #[must_use]
    pub const fn inflight(&self) -> usize {
        self.small.inflight + self.large.inflight
    }

    /// Whether a request is in no entry yet.
    #[must_use]
    pub fn gathers(&self) -> bool {
        self.small.since().is_some() || self.large.since().is_some()
    }
}

#[cfg(test)]
mod herd_tests;

#[cfg(test)]
mod tests;
