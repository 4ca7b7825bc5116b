//! While at most half of the receivers are sick, an event that a healthy receiver would take arrives whole, and one that none takes
//! holds the feed for a bounded time. That also holds behind a gateway which gives up on large requests.

use std::ops::Range;

use proptest::{prelude::*, strategy::ValueTree, test_runner::TestRunner};

use super::*;

/// The most requests for one event, outside outages.
const REQUESTS_MAX: usize = 500;

#[derive(Clone, Debug)]
struct Site {
    /// Behind one balancer. A sick one gives its response to everything.
    receivers: Vec<Option<Response>>,
    /// The seed of a balancer that draws, or none for one that takes turns.
    seed: Option<u64>,
    /// The requests, by number, to which the healthy receivers give this response too.
    outages: Vec<(Range<usize>, Response)>,
    bytes_max: usize,
    /// The most envelopes that a gateway waits for, and the status that it answers beyond them.
    gateway: (usize, u16),
    /// The size of each, and the status with which every receiver refuses it.
    events: Vec<(usize, Option<u16>)>,
    read_status: fn(u16) -> Response,
}

fn read_status(status: u16) -> Response {
    if status == HUNG_UP { Response::Refused(status) } else { Response::of_status(status) }
}

impl Site {
    /// One healthy receiver that takes everything.
    fn plain(events: usize) -> Self {
        let (receivers, outages, events) = (vec![None], Vec::new(), vec![(1, None); events]);
        Self {
            receivers,
            seed: None,
            outages,
            bytes_max: usize::MAX,
            gateway: (usize::MAX, 504),
            events,
            read_status,
        }
    }

    /// The envelopes of all requests, and their number, for pages of 1,000 events.
    fn cost(&self) -> (usize, usize) {
        let (mut attempts, mut next, mut sent, mut requests) = (Attempts::NONE, 0, 0, 0);
        while next < self.events.len() {
            let count = attempts.count_max().min(1_000 - next % 1_000);
            if let Step::Advance(done) =
                attempts.decide(Sent::Batch(count), self.respond(requests, next..next + count))
            {
                next += done;
            }
            (sent, requests) = (sent + count, requests + 1);
        }
        (sent, requests)
    }

    fn outage_at(&self, request: usize) -> Option<Response> {
        self.outages.iter().find(|(requests, _)| requests.contains(&request)).map(|(_, response)| *response)
    }

    fn healthy(&self, events: Range<usize>) -> Response {
        let events = &self.events[events];
        let too_large =
            (events.iter().map(|(bytes, _)| bytes).sum::<usize>() > self.bytes_max).then_some(413);
        let too_slow = (events.len() > self.gateway.0).then_some(self.gateway.1);
        too_large
            .or(too_slow)
            .or_else(|| events.iter().find_map(|(_, status)| *status))
            .map_or(Response::Accepted, self.read_status)
    }

    fn respond(&self, request: usize, events: Range<usize>) -> Response {
        let drawn = |seed: u64| blake3::hash(&(seed ^ request as u64).to_le_bytes()).as_bytes()[0].into();
        let receiver = self.receivers[self.seed.map_or(request, drawn) % self.receivers.len()];
        receiver.or_else(|| self.outage_at(request)).unwrap_or_else(|| self.healthy(events))
    }

    fn forward(&self, decide: impl Fn(&mut Attempts, Sent, Response) -> Step) -> Result<(), &'static str> {
        let (mut attempts, mut next, mut request, mut held_for, mut has_notice) =
            (Attempts::NONE, 0, 0, 0, false);
        while next < self.events.len() {
            let (sent, count) = match attempts.count_max().min(self.events.len() - next) {
                _ if attempts.notice_due(next as u64).is_some() => (Sent::Notice, 0),
                1 => (Sent::Event(next as u64), 1),
                count => (Sent::Batch(count), count),
            };
            let response = self.respond(request, next..next + count);
            has_notice |= (sent, response) == (Sent::Notice, Response::Accepted);
            held_for += usize::from(self.outage_at(request).is_none());
            request += 1;
            next += match decide(&mut attempts, sent, response) {
                Step::Advance(done) if (done, response) == (count, Response::Accepted) => done,
                Step::GiveUp if has_notice && self.healthy(next..next + 1) != Response::Accepted => 1,
                Step::Advance(_) | Step::GiveUp => return Err("an event is lost"),
                _ if held_for > REQUESTS_MAX => return Err("the feed is stuck"),
                _ => continue,
            };
            (held_for, has_notice) = (0, false);
        }
        Ok(())
    }
}

fn sites() -> impl Strategy<Value = Site> {
    let status = || prop::sample::select(vec![400, 403, 406, 413, 422, 500, HUNG_UP]);
    let failure = move || prop_oneof![4 => status().prop_map(Response::Refused), 1 => Just(Response::TimedOut), 1 => Just(Response::Unavailable)];
    let receivers = (prop::collection::vec(failure(), 0..5), 0..3usize).prop_flat_map(|(sick, more)| {
        let healthy = vec![None; sick.len().max(1) + more];
        Just(Vec::from_iter(sick.into_iter().map(Some).chain(healthy))).prop_shuffle()
    });
    // Receivers that come back for the notice alone cannot be told from those that refuse the event, so outages lie apart.
    let outages = prop::collection::vec((0..50usize, 1..200usize, failure()), 0..3).prop_map(|outages| {
        let placed = (0..).step_by(300).zip(outages);
        placed.map(|(at, (delay, length, response))| (at + delay..at + delay + length, response)).collect()
    });
    let events = prop::collection::vec((1..100usize, prop::option::weighted(0.1, status())), 1..40);
    let gateway = (1..80usize, prop::sample::select(vec![408, 502, 504, 524]));
    (receivers, any::<Option<u64>>(), outages, 80..2_000usize, gateway, events).prop_map(
        |(receivers, seed, outages, bytes_max, gateway, events)| Site {
            receivers,
            seed,
            outages,
            bytes_max,
            gateway,
            events,
            read_status,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3_000))]
    #[test]
    fn good_events_arrive_and_bad_ones_do_not_stop_the_feed(site in sites()) {
        prop_assert_eq!(site.forward(Attempts::decide), Ok(()));
    }
}

/// The rule of 0.1.4: one refusal with 400, 413 or 422, and one accepted notice.
fn released_rule(attempts: &mut Attempts, sent: Sent, response: Response) -> Step {
    attempts.suspect = None;
    match (sent, response) {
        (Sent::Notice, Response::Accepted) => Step::GiveUp,
        (Sent::Notice, _) | (_, Response::Refused(403 | 500 | HUNG_UP)) => Step::Pause,
        (Sent::Event(seq), Response::Refused(status)) => {
            attempts.suspect =
                Some(Suspect { seq, status, refusals: 1, notice_failures: Some(0), feed_works: false });
            Step::RetryNow
        }
        _ => attempts.decide(sent, response),
    }
}

#[test]
fn the_property_finds_both_faults_of_the_released_rule() {
    let mut runner = TestRunner::deterministic();
    let found = Vec::from_iter(
        (0..300).map(|_| sites().new_tree(&mut runner).unwrap().current().forward(released_rule)),
    );
    assert!(found.contains(&Err("an event is lost")) && found.contains(&Err("the feed is stuck")));
}

#[test]
fn nothing_is_given_up_while_everything_is_refused_or_an_event_only_times_out() {
    for response in [Response::Refused(403), Response::TimedOut] {
        let site = Site { receivers: vec![Some(response)], ..Site::plain(3) };
        assert_eq!(site.forward(Attempts::decide), Err("the feed is stuck"));
    }
}

/// 0.1.5 waited for ever at a gateway's timeout, and at an event that a firewall blocks with 406.
#[test]
fn the_property_finds_statuses_that_are_taken_for_an_outage() {
    let read_status =
        |status| if matches!(status, 406 | 504) { Response::Unavailable } else { read_status(status) };
    let behind_gateway = Site { gateway: (5, 504), ..Site::plain(20) };
    let behind_firewall = Site { events: vec![(1, Some(406))], ..Site::plain(0) };
    for site in [behind_gateway, behind_firewall] {
        assert_eq!(site.forward(Attempts::decide), Ok(()));
        assert_eq!(Site { read_status, ..site }.forward(Attempts::decide), Err("the feed is stuck"));
    }
}

#[test]
fn a_backlog_behind_a_gateway_is_sent_about_once() {
    for in_time in [3, 70, 400, 750] {
        let (sent, _) = Site { gateway: (in_time, 504), ..Site::plain(100_000) }.cost();
        assert!(sent < 110_000, "{sent} envelopes where {in_time} are in time");
    }
}

#[test]
fn requests_stay_large_beside_a_sick_receiver_and_grow_again_after_an_outage() {
    let sick = |healthy| [vec![Some(Response::TimedOut)], vec![None; healthy]].concat();
    for site in [
        Site { receivers: sick(1), ..Site::plain(100_000) },
        Site { receivers: sick(2), seed: Some(1), ..Site::plain(100_000) },
        Site { outages: vec![(5..50, Response::TimedOut)], ..Site::plain(100_000) },
    ] {
        let (_, requests) = site.cost();
        assert!(requests < 500, "{requests} requests, with {:?}", site.receivers);
    }
}
