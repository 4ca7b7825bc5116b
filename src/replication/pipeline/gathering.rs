//! The decisions of `batch`: what gathers, and when it closes. Knows no channel.
//!
//! ```text
//!  small   records one by one; somebody waits for each ─► ≤ inflight_max entries ─┐
//!  large   records in bulk                             ─► one of them, if both ───┴─► replicate
//! ```
//!
//! Small requests and large ones gather apart. In one entry each record of its own would wait for thousands of others,
//! and in one queue for as many entries of these as may be in flight.
//!
//! Most of what a large entry costs comes after its answer: hashing, sealing, indexing, archiving. So while many small requests
//! wait, large entries keep a distance from each other, which leaves the small ones about half of the machine.
//!
//! Waiting for the entry in flight costs nothing while a disk is the limit. Between distant voters it would cost a second round
//! trip. There entries close at a steady pace, and as many more may be in flight as the round trip is long.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use base::config::PipelineConfig;
use proof::error::{Error, Result};
use store::state::batch::{Batch, Draft};
use tokio::{sync::oneshot, time::Instant};

use super::{
    budget::Reservation,
    gauge::{Gauge, Stay},
    message::{Closed, Size, Waiting, Write, Written},
};
use crate::raft::NEAR;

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

/// When an entry closes.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    ops_max: usize,
    bytes_max: usize,
    linger: Duration,
    inflight_max: usize,
    /// Large entries in flight while there are small requests, too.
    beside_small_max: usize,
    /// How long after a lane's last entry the next one closes, though the last is still in flight.
    pace: Option<Duration>,
}

impl Bounds {
    /// These bounds for voters that are `round_trip` apart. One entry at a time stays one.
    fn at(self, round_trip: Duration) -> Self {
        if round_trip < NEAR || self.inflight_max == 1 {
            return self;
        }
        let factor = 1 + round_trip.div_duration_f32(NEAR) as usize;
        let inflight_max = (self.inflight_max * factor).min(FAR_INFLIGHT_MAX).max(self.inflight_max);
        let pace = Some(round_trip / ENTRIES_PER_ROUND_TRIP);
        Self { inflight_max, beside_small_max: (inflight_max / 4).max(1), pace, ..self }
    }
}

impl From<&PipelineConfig> for Bounds {
    fn from(config: &PipelineConfig) -> Self {
        Self {
            ops_max: config.batch_ops_max,
            bytes_max: config.batch_bytes_max,
            linger: config.batch_linger,
            inflight_max: config.inflight_entries_max,
            beside_small_max: 1,
            pace: None,
        }
    }
}

/// A request that waits for its entry to close.
#[derive(Debug)]
struct Gathered {
    draft: Draft,
    reply: oneshot::Sender<Result<Written>>,
    room: Reservation,
    since: Instant,
    /// Its stay in this stage.
    _stay: Stay,
}

/// Requests of one size.
#[derive(Debug, Default)]
struct Lane {
    backlog: VecDeque<Gathered>,
    ops: usize,
    bytes: usize,
    /// Its entries that are proposed and not answered.
    inflight: usize,
    /// When its last entry closed.
    closed: Option<Instant>,
}

impl Lane {
    const fn is_in_use(&self) -> bool {
        self.inflight > 0 || self.ops > 0
    }

    /// When its next entry goes although it is not full, by linger or by pace.
    fn due_at(&self, bounds: &Bounds) -> Option<Instant> {
        let first = self.backlog.front()?;
        match bounds.linger {
            Duration::ZERO => Some(self.closed? + bounds.pace?),
            linger => Some(first.since + linger),
        }
    }

    /// Whether its next entry is to go, where so many may be in flight.
    fn is_due(&self, bounds: &Bounds, inflight_max: usize, now: Instant) -> bool {
        let full = self.ops >= bounds.ops_max || self.bytes >= bounds.bytes_max;
        let idle = self.inflight == 0 && bounds.linger.is_zero();
        let waited = self.due_at(bounds).is_some_and(|at| now >= at);
        !self.backlog.is_empty() && self.inflight < inflight_max && (full || idle || waited)
    }

    /// Takes the next entry out.
    fn take(&mut self, bounds: &Bounds, now: Instant) -> (Batch, Vec<Waiting>) {
        let mut batch = Batch::default();
        let mut waiting = Vec::new();
        while let Some(first) = self.backlog.front() {
            let (ops, bytes) = (first.draft.len(), first.draft.bytes());
            // A first request always goes in, however large: one request is never split.
            let over = batch.len() + ops > bounds.ops_max || batch.bytes() + bytes > bounds.bytes_max;
            if !batch.is_empty() && (over || !batch.has_room(bytes)) {
                break;
            }
            if let Some(Gathered { draft, reply, room, .. }) = self.backlog.pop_front() {
                self.ops -= ops;
                self.bytes -= bytes;
                let op_count = u32::try_from(ops).unwrap_or(u32::MAX);
                let first_op = batch.append(draft);
                waiting.push(Waiting { first_op, op_count, reply, room });
            }
        }
        self.inflight += 1;
        self.closed = Some(now);
        (batch, waiting)
    }
}

/// What gathers. See the head of this file.
#[derive(Debug)]
pub struct Gathering {
    configured: Bounds,
    /// For the present round trip.
    bounds: Bounds,
    small: Lane,
    large: Lane,
    /// The most requests in one small entry of late: halved by each large one.
    crowd: usize,
    /// No large entry closes before this.
    large_from: Option<Instant>,
}

impl Gathering {
    /// Nothing gathers yet.
    #[must_use]
    pub fn new(bounds: Bounds) -> Self {
        Self {
            configured: bounds,
            bounds,
            small: Lane::default(),
            large: Lane::default(),
            crowd: 0,
            large_from: None,
        }
    }

    /// The voters are so far apart now.
    pub fn set_round_trip(&mut self, round_trip: Duration) {
        self.bounds = self.configured.at(round_trip);
    }

    /// How many small entries may be in flight, and how many large ones.
    const fn inflight_max(&self) -> (usize, usize) {
        let Bounds { inflight_max, beside_small_max, .. } = self.bounds;
        match self.has_small() && self.large.is_in_use() {
            true => (inflight_max - beside_small_max, beside_small_max),
            false => (inflight_max, inflight_max),
        }
    }

    /// Takes a request in.
    pub fn add(&mut self, write: Write, gauge: &Arc<Gauge>, now: Instant) {
        // Its stay in `ingest` ends here.
        let Write { draft, reply, room, stay: _ } = write;
        let (ops, bytes) = (draft.len(), draft.bytes());
        // With one entry in flight at a time, the small ones would leave none to the large.
        let is_small = Size::of(bytes) == Size::Small && self.bounds.inflight_max > 1;
        let lane = if is_small { &mut self.small } else { &mut self.large };
        lane.ops += ops;
        lane.bytes += bytes;
        let stay = gauge.enter(ops as u64, bytes as u64);
        lane.backlog.push_back(Gathered { draft, reply, room, since: now, _stay: stay });
    }

    /// Takes the next entry out if it is time for it.
    pub fn close(&mut self, now: Instant) -> Option<Closed> {
        let (small_max, large_max) = self.inflight_max();
        self.large_from.take_if(|from| *from <= now);
        let Self { bounds, small, large, .. } = self;
        let inflight = small.inflight + large.inflight;
        if inflight >= bounds.inflight_max {
            return None;
        }
        let (lane, size) = if small.is_due(bounds, small_max, now) {
            (small, Size::Small)
        } else if self.large_from.is_none() && large.is_due(bounds, large_max, now) {
            (large, Size::Large)
        } else {
            return None;
        };
        let since = lane.backlog.front().map_or(now, |oldest| oldest.since);
        let (batch, waiting) = lane.take(bounds, now);
        match size {
            Size::Small => self.crowd = self.crowd.max(waiting.len()),
            Size::Large => self.crowd /= 2,
        }
        let alone = waiting.len() == 1 && inflight == 0 && !self.gathers();
        Some(Closed { batch, waiting, alone, since, size })
    }

    /// An entry in flight has been answered.
    pub fn settled(&mut self, size: Size, now: Instant) {
        match size {
            Size::Small => self.small.inflight -= 1,
            Size::Large => {
                self.large.inflight -= 1;
                let took = self.large.closed.map_or(Duration::ZERO, |closed| now - closed).min(TOOK_MAX);
                let distance = took * DISTANCE_FACTOR * self.crowd.min(CROWD as usize) as u32 / CROWD;
                self.large_from = (self.crowd > 1).then(|| now + distance);
            }
        }
    }

    /// Answers everybody who is in no entry yet.
    pub fn refuse_all(&mut self, why: &Error) {
        for lane in [&mut self.small, &mut self.large] {
            for Gathered { reply, .. } in lane.backlog.drain(..) {
                // A caller that stopped waiting is not told.
                let _ = reply.send(Err(why.clone()));
            }
            (lane.ops, lane.bytes) = (0, 0);
        }
    }

    /// When the oldest request has waited long enough, or large ones have kept their distance.
    #[must_use]
    pub fn wake_at(&self) -> Option<Instant> {
        let Self { bounds, small, large, large_from, .. } = self;
        let (small_max, large_max) = self.inflight_max();
        // A lane that may have no more in flight is woken when an entry is settled.
        let may_go = |lane: &Lane, max| {
            !lane.backlog.is_empty() && lane.inflight < max && self.inflight() < bounds.inflight_max
        };
        let small = small.due_at(bounds).filter(|_| may_go(small, small_max));
        let large = large_from.or(large.due_at(bounds)).filter(|_| may_go(large, large_max));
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
        !self.small.backlog.is_empty() || !self.large.backlog.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::budget::Budget;

    const BOUNDS: Bounds = Bounds {
        ops_max: 4,
        bytes_max: 1 << 20,
        linger: Duration::ZERO,
        inflight_max: 2,
        beside_small_max: 1,
        pace: None,
    };

    fn write_of(ops: usize, value: &[u8]) -> Write {
        let mut draft = Draft::new();
        for _ in 0..ops {
            draft.put(b"key", value).unwrap();
        }
        let (reply, _) = oneshot::channel();
        Write { draft, reply, room: Budget::new(1).room(1).unwrap(), stay: Gauge::new("ingest").enter(1, 1) }
    }

    fn write(ops: usize) -> Write {
        write_of(ops, b"value")
    }

    fn closed_ops(closed: Option<Closed>) -> Option<Vec<(u32, u32)>> {
        closed.map(|c| c.waiting.iter().map(|w| (w.first_op, w.op_count)).collect())
    }

    #[test]
    fn a_lone_write_goes_at_once_and_later_ones_gather_while_the_disk_works() {
        let now = Instant::now();
        let (mut gathering, gauge) = (Gathering::new(BOUNDS), Gauge::new("batch"));
        assert_eq!(closed_ops(gathering.close(now)), None, "nothing to propose");
        gathering.add(write(1), &gauge, now);
        assert_eq!(closed_ops(gathering.close(now)), Some(vec![(0, 1)]), "nothing in flight: at once");
        gathering.add(write(1), &gauge, now);
        gathering.add(write(2), &gauge, now);
        assert_eq!(closed_ops(gathering.close(now)), None, "one in flight, not full: gathers");
        gathering.add(write(1), &gauge, now);
        assert_eq!(
            closed_ops(gathering.close(now)),
            Some(vec![(0, 1), (1, 2), (3, 1)]),
            "full: goes beside it"
        );
        gathering.add(write(9), &gauge, now);
        assert_eq!(closed_ops(gathering.close(now)), None, "two in flight: waits although full");
        gathering.settled(Size::Small, now);
        assert_eq!(closed_ops(gathering.close(now)), Some(vec![(0, 9)]), "one request is never split");
        assert!(!gathering.gathers() && gathering.inflight() == 2);
        assert_eq!((gauge.read().depth, gauge.read().passed), (0, 14));
    }

    #[test]
    fn a_writer_counts_as_alone_only_while_no_other_writes() {
        let (mut gathering, gauge) = (Gathering::new(BOUNDS), Gauge::new("batch"));
        let now = Instant::now();
        let mut close = |requests: usize, inflight| {
            (0..requests).for_each(|_| gathering.add(write(4), &gauge, now));
            gathering.small.inflight = inflight;
            gathering.close(now).expect("full").alone
        };
        assert!(close(1, 0));
        assert!(!close(1, 1), "another is in flight");
        assert!(!close(2, 0), "another waits");
    }

    #[test]
    fn linger_holds_the_first_back_for_company() {
        let start = Instant::now();
        let gauge = Gauge::new("batch");
        let mut gathering = Gathering::new(Bounds { linger: Duration::from_millis(2), ..BOUNDS });
        gathering.add(write(1), &gauge, start);
        assert_eq!(closed_ops(gathering.close(start)), None);
        assert_eq!(gathering.wake_at(), Some(start + Duration::from_millis(2)));
        gathering.add(write(1), &gauge, start + Duration::from_millis(1));
        assert_eq!(closed_ops(gathering.close(start + Duration::from_millis(2))), Some(vec![(0, 1), (1, 1)]));
    }

    #[test]
    fn between_distant_voters_entries_close_at_a_pace_and_more_are_in_flight() {
        let (mut gathering, gauge, mut now) = (Gathering::new(BOUNDS), Gauge::new("batch"), Instant::now());
        gathering.set_round_trip(Duration::from_millis(30));
        gathering.add(write(1), &gauge, now);
        assert!(gathering.close(now).is_some());
        for _ in 1..16 {
            (0..2).for_each(|_| gathering.add(write(1), &gauge, now));
            assert!(gathering.close(now).is_none());
            now += Duration::from_millis(3);
            assert_eq!(gathering.wake_at(), Some(now));
            assert_eq!(closed_ops(gathering.close(now)), Some(vec![(0, 1), (1, 1)]));
        }
        gathering.add(write(1), &gauge, now);
        now += Duration::from_secs(1);
        assert!(gathering.close(now).is_none() && gathering.wake_at().is_none(), "the window is full");
        gathering.set_round_trip(Duration::from_millis(1));
        (1..16).for_each(|_| gathering.settled(Size::Small, now));
        assert!(gathering.close(now).is_none() && gathering.wake_at().is_none(), "near again");
    }

    /// What closes, one after the other, until nothing more does.
    fn sizes(gathering: &mut Gathering) -> Vec<Size> {
        std::iter::from_fn(|| gathering.close(Instant::now())).map(|closed| closed.size).collect()
    }

    #[test]
    fn small_requests_do_not_wait_behind_large_ones() {
        let bounds = Bounds { ops_max: 100, bytes_max: Size::SMALL_BYTES_MAX, inflight_max: 4, ..BOUNDS };
        let (mut gathering, gauge) = (Gathering::new(bounds), Gauge::new("batch"));
        let large = || write_of(1, &[0; Size::SMALL_BYTES_MAX]);
        let now = Instant::now();
        (0..6).for_each(|_| gathering.add(large(), &gauge, now));
        assert_eq!(sizes(&mut gathering), [Size::Large; 4], "they have it all for themselves");
        (0..3).for_each(|_| gathering.add(write(1), &gauge, now));
        assert_eq!(sizes(&mut gathering), []);
        gathering.settled(Size::Large, now);
        assert_eq!(sizes(&mut gathering), [Size::Small], "all three");
        (0..2).for_each(|_| gathering.settled(Size::Large, now));
        assert_eq!(sizes(&mut gathering), [], "one large one beside them is enough");
        gathering.settled(Size::Large, now);
        assert_eq!(sizes(&mut gathering), [Size::Large]);
        gathering.settled(Size::Small, now);
        assert_eq!(sizes(&mut gathering), [Size::Large], "nobody else is there any more");
    }

    #[test]
    fn large_requests_get_their_turn_beside_any_number_of_small_ones() {
        for inflight_max in 1..4 {
            let bounds = Bounds { ops_max: 1, inflight_max, ..BOUNDS };
            let (mut gathering, gauge) = (Gathering::new(bounds), Gauge::new("batch"));
            let now = Instant::now();
            (0..9).for_each(|_| gathering.add(write(1), &gauge, now));
            assert_eq!(sizes(&mut gathering).len(), inflight_max);
            gathering.add(write_of(1, &[0; Size::SMALL_BYTES_MAX]), &gauge, now);
            let turns = (0..9).find(|_| {
                gathering.add(write(1), &gauge, now);
                let size = if gathering.small.inflight > 0 { Size::Small } else { Size::Large };
                gathering.settled(size, now);
                gathering.close(now).is_some_and(|closed| closed.batch.bytes() > Size::SMALL_BYTES_MAX)
            });
            assert!(turns.is_some(), "{inflight_max}");
        }
    }

    #[test]
    fn large_entries_keep_a_distance_while_a_crowd_writes_and_no_longer() {
        let bounds = Bounds { ops_max: 100, bytes_max: Size::SMALL_BYTES_MAX, inflight_max: 4, ..BOUNDS };
        let (mut gathering, gauge, mut now) = (Gathering::new(bounds), Gauge::new("batch"), Instant::now());
        let took = Duration::from_millis(2);
        (0..2 * CROWD).for_each(|_| gathering.add(write(1), &gauge, now));
        (0..20).for_each(|_| gathering.add(write_of(1, &[0; Size::SMALL_BYTES_MAX]), &gauge, now));
        assert_eq!(gathering.close(now).unwrap().size, Size::Small);
        gathering.settled(Size::Small, now);
        for part in [1, 2, 4, 8] {
            assert_eq!(gathering.close(now).unwrap().size, Size::Large);
            assert!(gathering.close(now).is_none() && gathering.wake_at().is_none(), "one at a time");
            now += took;
            gathering.settled(Size::Large, now);
            assert!(gathering.close(now).is_none());
            now += took * DISTANCE_FACTOR / part;
            assert_eq!(gathering.wake_at(), Some(now));
        }
        assert_eq!(std::iter::from_fn(|| gathering.close(now)).count(), 4, "the crowd is forgotten");
    }

    /// On a follower that was cut off, a write waited for a leader behind another entry, and then as long again.
    #[test]
    fn an_entry_has_waited_since_its_oldest_request_came() {
        let (mut gathering, gauge, first) = (Gathering::new(BOUNDS), Gauge::new("batch"), Instant::now());
        let later = first + Duration::from_secs(10);
        gathering.add(write(1), &gauge, first);
        gathering.add(write(1), &gauge, later);
        assert_eq!(gathering.close(later).unwrap().since, first);
    }
}
