//! A herd of senders against the queue and a slow disk, in simulated time.

use std::collections::VecDeque;

use proptest::prelude::*;

use super::{
    tests::{Answer, defaults, request},
    *,
};

const STEP: Duration = Duration::from_millis(10);
const REQUEST_BYTES: usize = 64 << 10;
/// The disk takes one request in two steps.
const CAPACITY_PER_SEC: usize = 50;

#[derive(Clone, Copy, Debug)]
struct Load {
    processors: usize,
    /// Senders that begin at once.
    herd: usize,
    /// New requests a second.
    offered: usize,
    /// None for senders that neither read their answers nor retry.
    timeout: Option<Duration>,
    /// Whether a sender that leaves takes its write back, as in HTTP/2.
    cancels: bool,
    /// Seconds for which the disk stands still, from the fifth on.
    stall_secs: usize,
    /// Whether the stage hears of departures. 0.1.5 did not.
    hears: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    stored: usize,
    acknowledged: usize,
}

/// Plays 120 s, and counts from `from_sec` on. Senders retry a second after a timeout or a refusal.
fn play(load: Load, from_sec: usize) -> Counts {
    let (mut gathering, gauge) = (Gathering::new(defaults(load.processors)), Gauge::new("batch"));
    let (start, value, mut counts) = (Instant::now(), vec![0; REQUEST_BYTES], Counts::default());
    let (mut due, mut in_flight) = (VecDeque::from(vec![start; load.herd]), VecDeque::<Closed>::new());
    let (mut waiting, mut unread, mut written) = (Vec::<(Instant, Answer)>::new(), Vec::new(), 0);
    for step in 0..12_000 {
        let (now, is_counted) = (start + STEP * step as u32, usize::from(step >= from_sec * 100));
        let mut arrivals = (step + 1) * load.offered / 100 - step * load.offered / 100;
        while due.pop_front_if(|at| *at <= now).is_some() {
            arrivals += 1;
        }
        for _ in 0..arrivals {
            let (write, answer) = request(1, &value, now);
            gathering.add(write, &gauge, now);
            waiting.push((now, answer));
        }
        in_flight.extend(std::iter::from_fn(|| gathering.close(now)));
        gathering.refuse_overdue(now);
        let is_stalled = (5..5 + load.stall_secs).contains(&(step / 100));
        written += usize::from(step % 2 == 0 && !is_stalled && !in_flight.is_empty());
        if let Some(entry) = in_flight.pop_front_if(|entry| entry.waiting.len() == written) {
            counts.stored += std::mem::take(&mut written) * is_counted;
            gathering.settled(entry.ticket, now);
            // A closed channel stands for the acknowledgement.
            drop(entry);
        }
        let Some(timeout) = load.timeout else { continue };
        for (sent, mut answer) in std::mem::take(&mut waiting) {
            match answer.try_recv() {
                Err(tokio::sync::oneshot::error::TryRecvError::Closed) => counts.acknowledged += is_counted,
                Err(_) if now - sent < timeout => waiting.push((sent, answer)),
                answered => {
                    if answered.is_err() && load.hears {
                        gathering.note_departure(now);
                    }
                    unread.extend((!load.cancels).then_some(answer));
                    due.push_back(now + Duration::from_secs(1));
                }
            }
        }
    }
    counts
}

fn impatient() -> impl Strategy<Value = Load> {
    let offered = CAPACITY_PER_SEC / 5..CAPACITY_PER_SEC * 4 / 5;
    (prop_oneof![Just(2), Just(16)], 0..600_usize, offered, 5..9_u64, any::<bool>(), 0..8_usize).prop_map(
        |(processors, herd, offered, secs, cancels, stall_secs)| {
            let timeout = Some(Duration::from_secs(secs));
            Load { processors, herd, offered, timeout, cancels, stall_secs, hears: true }
        },
    )
}

fn drains(load: Load) -> bool {
    let Counts { stored, acknowledged } = play(load, 60);
    acknowledged + CAPACITY_PER_SEC >= load.offered * 60 && stored <= acknowledged * 5 / 4
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn below_its_capacity_a_node_returns_to_acknowledging_its_whole_load(load in impatient()) {
        prop_assert!(drains(load), "{:?}", play(load, 60));
    }

    #[test]
    fn senders_that_do_not_time_out_lose_nothing_to_shedding(load in impatient(), reads: bool) {
        let load = Load { timeout: reads.then_some(Duration::from_secs(60)), ..load };
        prop_assert_eq!(play(load, 0), play(Load { hears: false, ..load }, 0));
    }
}

const HERD: Load = Load {
    processors: 2,
    herd: 500,
    offered: CAPACITY_PER_SEC * 3 / 5,
    timeout: Some(Duration::from_secs(5)),
    cancels: false,
    stall_secs: 0,
    hears: true,
};

#[test]
fn the_property_finds_the_queue_of_the_last_release() {
    assert!(drains(HERD) && !drains(Load { hears: false, ..HERD }));
}

#[test]
fn a_stall_alone_sheds_nothing() {
    for stall_secs in [3, 7, 20] {
        let load = Load { herd: 0, offered: CAPACITY_PER_SEC / 10, stall_secs, ..HERD };
        assert_eq!(play(load, 0), play(Load { hears: false, ..load }, 0), "{stall_secs} s");
    }
}
