use base::quota::Holder;
use store::state::batch::Draft;
use tokio::sync::oneshot;
use types::error::{Code, Result};

use super::*;
use crate::{
    pipeline::{
        budget::Budget,
        message::{WAIT_MAX, Written},
    },
    raft::Window,
};

const BOUNDS: Bounds = Bounds {
    ops_max: 4,
    bytes_max: 1 << 20,
    linger: Duration::ZERO,
    inflight_max: 2,
    shares: (1, 1),
    wide_bytes: 0,
    keeps_distance: true,
    grows_ops: false,
    grows_bytes: false,
    pace: None,
};

/// Room for so many entries on a small machine.
const fn with_inflight(inflight_max: usize) -> Bounds {
    Bounds { inflight_max, shares: (inflight_max - 1, 1), ..BOUNDS }
}

pub(super) type Answer = oneshot::Receiver<Result<Written>>;

pub(super) fn request(ops: usize, value: &[u8], now: Instant) -> (Write, Answer) {
    let mut draft = Draft::new();
    for _ in 0..ops {
        draft.put(b"key", value).unwrap();
    }
    let (reply, answer) = oneshot::channel();
    let (room, stay) = (Budget::new(1).room(Holder::UNLIMITED, 1).unwrap(), Gauge::new("ingest").enter(1, 1));
    (Write { draft, reply, room, deadline: now + WAIT_MAX, stay }, answer)
}

/// A request whose caller waits for ever.
fn write_of(ops: usize, value: &[u8]) -> Write {
    let (write, answer) = request(ops, value, Instant::now());
    std::mem::forget(answer);
    write
}

/// For tests in which only the number of entries in flight matters.
fn ticket(size: Size) -> Ticket {
    let flight = Window::new(Duration::ZERO, 0, 0..=0).send(0, Instant::now());
    Ticket { size, flight, is_saturated: false, requests: 1, deadline: Instant::now() + WAIT_MAX }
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
    assert_eq!(closed_ops(gathering.close(now)), Some(vec![(0, 1), (1, 2), (3, 1)]), "full: goes beside it");
    gathering.add(write(9), &gauge, now);
    assert_eq!(closed_ops(gathering.close(now)), None, "two in flight: waits although full");
    gathering.settled(ticket(Size::Small), now);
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
    gathering.set_latencies(Duration::from_millis(30), Duration::ZERO);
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
    gathering.set_latencies(Duration::from_millis(1), Duration::ZERO);
    (1..16).for_each(|_| gathering.settled(ticket(Size::Small), now));
    assert!(gathering.close(now).is_none() && gathering.wake_at().is_none(), "near again");
}

/// What closes, one after the other, until nothing more does.
fn sizes(gathering: &mut Gathering) -> Vec<Size> {
    std::iter::from_fn(|| gathering.close(Instant::now())).map(|closed| closed.ticket.size).collect()
}

#[test]
fn small_requests_do_not_wait_behind_large_ones() {
    let bounds = Bounds { ops_max: 100, bytes_max: Size::SMALL_BYTES_MAX, ..with_inflight(4) };
    let (mut gathering, gauge) = (Gathering::new(bounds), Gauge::new("batch"));
    let large = || write_of(1, &[0; Size::SMALL_BYTES_MAX]);
    let now = Instant::now();
    (0..6).for_each(|_| gathering.add(large(), &gauge, now));
    assert_eq!(sizes(&mut gathering), [Size::Large; 4], "they have it all for themselves");
    (0..3).for_each(|_| gathering.add(write(1), &gauge, now));
    assert_eq!(sizes(&mut gathering), []);
    gathering.settled(ticket(Size::Large), now);
    assert_eq!(sizes(&mut gathering), [Size::Small], "all three");
    (0..2).for_each(|_| gathering.settled(ticket(Size::Large), now));
    assert_eq!(sizes(&mut gathering), [], "one large one beside them is enough");
    gathering.settled(ticket(Size::Large), now);
    assert_eq!(sizes(&mut gathering), [Size::Large]);
    gathering.settled(ticket(Size::Small), now);
    assert_eq!(sizes(&mut gathering), [Size::Large], "nobody else is there any more");
}

#[test]
fn large_requests_get_their_turn_beside_any_number_of_small_ones() {
    for inflight_max in 1..4 {
        let bounds = Bounds { ops_max: 1, ..with_inflight(inflight_max) };
        let (mut gathering, gauge) = (Gathering::new(bounds), Gauge::new("batch"));
        let now = Instant::now();
        (0..9).for_each(|_| gathering.add(write(1), &gauge, now));
        assert_eq!(sizes(&mut gathering).len(), inflight_max);
        gathering.add(write_of(1, &[0; Size::SMALL_BYTES_MAX]), &gauge, now);
        let turns = (0..9).find(|_| {
            gathering.add(write(1), &gauge, now);
            let size = if gathering.small.inflight > 0 { Size::Small } else { Size::Large };
            gathering.settled(ticket(size), now);
            gathering.close(now).is_some_and(|closed| closed.batch.bytes() > Size::SMALL_BYTES_MAX)
        });
        assert!(turns.is_some(), "{inflight_max}");
    }
}

#[test]
fn large_entries_keep_a_distance_while_a_crowd_writes_and_no_longer() {
    let bounds = Bounds { ops_max: 100, bytes_max: Size::SMALL_BYTES_MAX, ..with_inflight(4) };
    let (mut gathering, gauge, mut now) = (Gathering::new(bounds), Gauge::new("batch"), Instant::now());
    let took = Duration::from_millis(2);
    (0..2 * CROWD).for_each(|_| gathering.add(write(1), &gauge, now));
    (0..20).for_each(|_| gathering.add(write_of(1, &[0; Size::SMALL_BYTES_MAX]), &gauge, now));
    assert_eq!(gathering.close(now).unwrap().ticket.size, Size::Small);
    gathering.settled(ticket(Size::Small), now);
    for part in [1, 2, 4, 8] {
        let closed = gathering.close(now).unwrap();
        assert_eq!((closed.ticket.size, closed.is_throttled), (Size::Large, true));
        assert!(gathering.close(now).is_none() && gathering.wake_at().is_none(), "one at a time");
        now += took;
        gathering.settled(ticket(Size::Large), now);
        assert!(gathering.close(now).is_none());
        now += took * DISTANCE_FACTOR / part;
        assert_eq!(gathering.wake_at(), Some(now));
    }
    let throttled =
        Vec::from_iter(std::iter::from_fn(|| gathering.close(now)).map(|closed| closed.is_throttled));
    assert_eq!(throttled, [true, false, false, false], "the crowd is forgotten");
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

fn refusal(answer: &mut Answer) -> Option<Code> {
    answer.try_recv().ok().map(|answer| answer.unwrap_err().code())
}

#[test]
fn a_request_is_refused_at_its_deadline_and_a_cancelled_one_is_dropped() {
    let (mut gathering, gauge, start) = (Gathering::new(BOUNDS), Gauge::new("batch"), Instant::now());
    gathering.add(write(1), &gauge, start);
    let first = gathering.close(start).unwrap().ticket;
    let mut add = |ops, secs| {
        let (write, answer) = request(ops, b"value", start + Duration::from_secs(secs));
        gathering.add(write, &gauge, start);
        answer
    };
    // The second has waited elsewhere before.
    let (mut late, mut early, cancelled) = (add(1, 5), add(1, 0), add(1, 5));
    drop(cancelled);
    gathering.refuse_overdue(start + WAIT_MAX - Duration::from_millis(1));
    assert_eq!(refusal(&mut early), None);
    let now = gathering.overdue_at().unwrap() + OVERDUE_EVERY;
    gathering.refuse_overdue(now);
    assert_eq!((refusal(&mut early), refusal(&mut late)), (Some(Code::Overloaded), None));
    gathering.settled(first, now);
    assert_eq!(closed_ops(gathering.close(now)), Some(vec![(0, 1)]));
    assert!(!gathering.gathers());
}

#[test]
fn a_slow_disk_gets_few_entries_and_a_long_queue_refuses_at_once() {
    let bounds = Bounds { ops_max: 1, ..with_inflight(64) };
    let (mut gathering, gauge, mut now) = (Gathering::new(bounds), Gauge::new("batch"), Instant::now());
    let (mut in_flight, mut answers) = (std::collections::VecDeque::new(), Vec::new());
    // Three requests of a mebibyte come every second, and the disk takes one.
    for second in 0..60 {
        let mut refused_at_once = 0;
        for _ in 0..3 {
            let (write, mut answer) = request(1, &[0; 1 << 20], now);
            gathering.add(write, &gauge, now);
            refused_at_once += u32::from(refusal(&mut answer).is_some());
            answers.push(answer);
        }
        in_flight.extend(std::iter::from_fn(|| gathering.close(now)));
        gathering.refuse_overdue(now);
        assert!((1..=4).contains(&in_flight.len()), "{} in flight", in_flight.len());
        now += Duration::from_secs(1);
        let Closed { ticket, since, .. } = in_flight.pop_front().unwrap();
        gathering.settled(ticket, now);
        assert!(now - since <= WAIT_MAX + Duration::from_secs(4), "answered after {:?}", now - since);
        assert!(second < 20 || refused_at_once == 2, "{refused_at_once} in second {second}");
    }
}

pub(super) fn defaults(processors: usize) -> Bounds {
    Bounds::new(&Config::default(), processors)
}

fn with_setting(name: &str, value: impl std::fmt::Display, processors: usize) -> Bounds {
    let mut config = Config::default();
    config.set(&format!("pipeline.{name}"), &value.to_string()).unwrap();
    Bounds::new(&config, processors)
}

/// Sixteen quiet senders left the busy ones one entry in flight, on any machine.
#[test]
fn with_many_processors_large_entries_take_all_places_but_one_and_keep_no_distance() {
    for (processors, large, next) in [(2, 1, 0), (3, 1, 0), (4, 3, 1), (128, 3, 1)] {
        let mut gathering = Gathering::new(with_setting("inflight_entries_max", 4, processors));
        let (gauge, now) = (Gauge::new("batch"), Instant::now());
        (0..16 * CROWD).for_each(|_| gathering.add(write(1), &gauge, now));
        (0..9).for_each(|_| gathering.add(write_of(1, &vec![0; 500 << 10]), &gauge, now));
        let closed = Vec::from_iter(std::iter::from_fn(|| gathering.close(now)));
        assert_eq!((closed[0].ticket.size, closed.len()), (Size::Small, 1 + large));
        let later = now + Duration::from_millis(2);
        gathering.settled(closed[1].ticket, later);
        assert_eq!(std::iter::from_fn(|| gathering.close(later)).count(), next, "{processors}");
    }
}

/// Keeps a stage saturated with requests of 500 KiB, on a disk that takes `each` for an entry and 3 ms for a sync.
fn saturated(bounds: Bounds, each: Duration) -> (Gathering, Instant) {
    let (mut gathering, gauge, mut now) = (Gathering::new(bounds), Gauge::new("batch"), Instant::now());
    let (mut in_flight, mut disk_free) = (std::collections::VecDeque::new(), now);
    for _ in 0..150 {
        if let Some((ticket, done)) = in_flight.pop_front() {
            now = done;
            gathering.settled(ticket, now);
        }
        for _ in 0..4 {
            if gathering.large.ops < 8 {
                let (write, answer) = request(1, &vec![0; 500 << 10], now);
                std::mem::forget(answer);
                gathering.add(write, &gauge, now);
            }
        }
        while let Some(closed) = gathering.close(now) {
            disk_free = disk_free.max(now) + each;
            in_flight.push_back((closed.ticket, disk_free + Duration::from_millis(3)));
        }
    }
    (gathering, now)
}

#[test]
fn many_processors_bound_large_entries_by_bytes_unless_their_number_is_set_or_the_disk_is_slow() {
    let fast = Duration::from_micros(200);
    let budget = |mib: usize| with_setting("ingest_bytes_max", mib << 20, 16);
    for (bounds, each, expected) in [
        (defaults(4), fast, 32),
        (defaults(3), fast, 4),
        (with_setting("inflight_entries_max", 4, 16), fast, 4),
        (budget(32), fast, 16),
        (budget(384), fast, 49),
        (budget(1024), fast, FAR_INFLIGHT_MAX - 1),
        (defaults(16), Duration::from_millis(200), 4),
    ] {
        assert_eq!(saturated(bounds, each).0.inflight(), expected, "{bounds:?}");
    }
}

#[test]
fn a_small_request_has_a_place_beside_a_wide_window() {
    let (mut gathering, now) = saturated(defaults(16), Duration::from_micros(200));
    gathering.add(write(1), &Gauge::new("batch"), now);
    assert_eq!(gathering.close(now).unwrap().ticket.size, Size::Small);
}

#[test]
fn distance_lowers_no_share_and_more_processors_take_nothing_from_small_requests() {
    for (inflight_entries_max, ms) in (2..=80).flat_map(|max| [4, 9, 30, 300].map(|ms| (max, ms))) {
        let [few, many] =
            [2, 8].map(|processors| with_setting("inflight_entries_max", inflight_entries_max, processors));
        let [far_few, far_many] = [few, many].map(|near| near.at(Duration::from_millis(ms)));
        assert!(far_many.shares.1 >= many.shares.1.max(far_few.shares.1));
        assert!(far_many.shares.0 == far_few.shares.0 && far_many.shares.1 < far_many.inflight_max);
        assert!(far_many.inflight_max <= FAR_INFLIGHT_MAX.max(inflight_entries_max));
    }
}

#[test]
fn large_entries_grow_with_the_latency_of_syncs_unless_their_size_is_set() {
    let requests_in_entry = |bounds, sync_ms, value: &[u8]| {
        let (mut gathering, gauge, now) = (Gathering::new(bounds), Gauge::new("batch"), Instant::now());
        gathering.set_latencies(Duration::ZERO, Duration::from_millis(sync_ms));
        (0..200).for_each(|_| gathering.add(write_of(1, value), &gauge, now));
        gathering.close(now).unwrap().waiting.len()
    };
    let large = vec![0; 127 << 10];
    assert_eq!([0, 3, 4, 8].map(|ms| requests_in_entry(defaults(2), ms, &large)), [4, 4, 8, 12]);
    assert_eq!(defaults(2).grown(Duration::from_secs(9)).bytes_max, 4 << 20);
    assert_eq!(requests_in_entry(defaults(2), 100, &[0; 8_000]), 65, "small requests");
    assert_eq!(requests_in_entry(with_setting("batch_bytes_max", "256KiB", 2), 100, &large), 2);
    assert_eq!(requests_in_entry(with_setting("batch_bytes_max", "512KiB", 2), 100, &large), 4);
}

/// With one entry in flight, new requests all gather as large ones. Small ones from before then waited until their deadline.
#[test]
fn no_change_of_the_bounds_leaves_a_request_behind_under_load() {
    let all = [1, 2, 4, 64].into_iter().flat_map(|max| [2, 8].map(|processors| (max, processors)));
    for ((before, processors), after) in all.flat_map(|first| [1, 2, 4, 64].map(|after| (first, after))) {
        let bounds = |max| with_setting("inflight_entries_max", max, processors);
        let (mut gathering, gauge, mut now) =
            (Gathering::new(bounds(before)), Gauge::new("batch"), Instant::now());
        let (mut in_flight, large) = (std::collections::VecDeque::new(), vec![0; 64 << 10]);
        let mut changed_at = now;
        for turn in 0..40 {
            if turn == 10 {
                gathering.configure(bounds(after));
                changed_at = now;
            }
            gathering.add(write(1), &gauge, now);
            gathering.add(write_of(1, &large), &gauge, now);
            while let Some(closed) = gathering.close(now) {
                in_flight.push_back(closed.ticket);
                assert!(turn < 10 || in_flight.len() <= after, "{before} to {after}");
            }
            gathering.add(write(1), &gauge, now);
            now += Duration::from_millis(20);
            if let Some(ticket) = in_flight.pop_front() {
                gathering.settled(ticket, now);
            }
        }
        let oldest = [gathering.small.since(), gathering.large.since()].into_iter().flatten().min();
        assert!(
            oldest.is_none_or(|since| since > changed_at),
            "{before} to {after} on {processors} processors"
        );
    }
}
