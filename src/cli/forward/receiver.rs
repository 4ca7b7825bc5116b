//! Sends pages of envelopes, one request at a time, until the receiver has accepted each envelope.

use std::{ops::Range, sync::Arc, time::Duration};

use base::env::real::real_env;
use bytes::Bytes;
use client::{
    endpoint::{Endpoint, retry_after},
    error::UNREACHABLE,
};
use hyper::{Method, StatusCode};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};

use super::{envelope::Envelopes, headers::Headers, metrics::Metrics, retry::Retry, state::Position};
use crate::cli::bar;

/// Some receivers repeat the request in their response.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// How much of a response is looked at for its reason.
const REASON_BYTES_MAX: usize = 4 << 10;

/// After a pause, an older page is read again, because its events may have been erased or have expired meanwhile.
const PAGE_AGE_MAX: Duration = Duration::from_secs(60);

/// The matches of a range of positions.
pub(super) struct Page {
    pub envelopes: Envelopes,
    pub range: Range<u64>,
    pub read_at: Instant,
    /// When the range's end was the end of the ledger, if it was.
    pub caught_up_at: Option<Instant>,
}

/// Why no more is sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ended {
    /// The last page is sent, `stop` is set, or the state cannot be saved.
    Finally,
    /// The pages have to be read again from this position on.
    Stale(u64),
}

/// What became of a request.
#[derive(Debug)]
pub(super) enum Outcome {
    Accepted,
    /// The receiver objects to the body: 400, 413 or 422, with the reason in its response.
    Refused(StatusCode, String),
    /// The receiver may have hung up or timed out because of the body's size.
    Unanswered(String),
    /// With the pause that the receiver asks for.
    Failed(String, Option<Duration>),
}

/// Where requests go.
pub(super) trait Destination {
    async fn post(&self, body: Bytes) -> Outcome;
    /// Called before each retry.
    fn refresh(&mut self) {}
}

pub(super) struct Http {
    endpoint: Endpoint,
    url: String,
    headers: Headers,
    /// Why the header file could not be read again.
    header_failure: Option<String>,
}

impl Destination for Http {
    async fn post(&self, body: Bytes) -> Outcome {
        match self.endpoint.call(Method::POST, self.headers.for_request(), body, RESPONSE_BYTES_MAX).await {
            Ok((head, _)) if head.status.is_success() => Outcome::Accepted,
            Ok((head, body)) if matches!(head.status.as_u16(), 400 | 413 | 422) => Outcome::Refused(
                head.status,
                self.headers.without_secrets(&body[..body.len().min(REASON_BYTES_MAX)], &self.url),
            ),
            // The response's body is not shown: it often repeats the path or a token.
            Ok((head, _)) => {
                let advice = match head.status.as_u16() {
                    300..=399 => "; redirects are not followed, so correct --to",
                    401 | 403 => "; check the credentials in --header-file",
                    404 | 405 => "; check the path in --to",
                    415 => "; check --as",
                    _ => "",
                };
                let asked = retry_after(&head.headers, real_env().clock.now_ms());
                Outcome::Failed(format!("{} returned {}{advice}", self.endpoint, head.status), asked)
            }
            Err(error) if error.slug() == UNREACHABLE => Outcome::Failed(error.to_string(), None),
            Err(error) => Outcome::Unanswered(error.to_string()),
        }
    }

    fn refresh(&mut self) {
        let failure = self.headers.read_again().err();
        if let Some(why) = failure.as_ref().filter(|_| failure != self.header_failure) {
            bar::say(&format!("warning: keeping the previous headers: {why}"));
        }
        self.header_failure = failure;
    }
}

pub(super) struct Receiver<D = Http> {
    destination: D,
    positions: std::sync::mpsc::Sender<Position>,
    metrics: Arc<Metrics>,
    retry: Retry,
    /// The most envelopes of the next request. A refusal halves it, and a success doubles it.
    count_max: usize,
}

impl Receiver {
    pub fn new(
        endpoint: Endpoint,
        url: String,
        headers: Headers,
        positions: std::sync::mpsc::Sender<Position>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self::of(Http { endpoint, url, headers, header_failure: None }, positions, metrics)
    }
}

impl<D: Destination> Receiver<D> {
    const fn of(destination: D, positions: std::sync::mpsc::Sender<Position>, metrics: Arc<Metrics>) -> Self {
        Self { destination, positions, metrics, retry: Retry::new("the receiver"), count_max: usize::MAX }
    }

    /// Sends pages in turn. No request is cut off.
    pub async fn send_all(
        &mut self,
        mut pages: mpsc::Receiver<Page>,
        stop: &mut watch::Receiver<bool>,
    ) -> Ended {
        loop {
            let page = tokio::select! {
                biased;
                _ = stop.wait_for(|is_set| *is_set) => None,
                page = pages.recv() => page,
            };
            let Some(page) = page else { return Ended::Finally };
            if let Err(ended) = self.send_page(&page, stop).await {
                return ended;
            }
        }
    }

    async fn send_page(&mut self, page: &Page, stop: &mut watch::Receiver<bool>) -> Result<(), Ended> {
        let (envelopes, mut next, mut sent) = (&page.envelopes, page.range.start, 0);
        // The first save fixes what a relative --since has meant, even if the receiver is down.
        self.save(page, next)?;
        while sent < envelopes.count() {
            if *stop.borrow() {
                return Err(Ended::Finally);
            }
            match self.attempt(envelopes, sent).await {
                Ok(0) => {}
                Ok(count) => {
                    sent += count;
                    next = envelopes.event(sent - 1).map_or(next, |event| event.seq.0 + 1);
                    self.retry.succeeded();
                    self.metrics.note_progress();
                    self.save(page, next)?;
                }
                Err((why, asked)) => {
                    let _ = timeout(self.retry.failed(why, asked), stop.wait_for(|is_set| *is_set)).await;
                    self.destination.refresh();
                    if page.read_at.elapsed() > PAGE_AGE_MAX {
                        return Err(Ended::Stale(next));
                    }
                }
            }
        }
        self.metrics.note_progress();
        if let Some(at) = page.caught_up_at {
            self.metrics.counts().caught_up_at = at;
        }
        self.save(page, page.range.end)
    }

    /// Tries to send from the envelope `first` on. Returns how many are done, which is 0 if a smaller request is due at once; or
    /// else why to pause, and for how long if the receiver says so.
    async fn attempt(
        &mut self,
        envelopes: &Envelopes,
        first: usize,
    ) -> Result<usize, (String, Option<Duration>)> {
        let (body, count) = envelopes.request(first, self.count_max);
        let (status, reason) = match self.destination.post(body).await {
            Outcome::Accepted => {
                let gaps = envelopes.gaps.iter().skip(first).take(count).inspect(|gap| gap.warn()).count();
                let mut counts = self.metrics.counts();
                counts.events += (count - gaps) as u64;
                counts.gaps += gaps as u64;
                self.count_max = self.count_max.saturating_mul(2);
                return Ok(count);
            }
            Outcome::Failed(why, asked) => return Err((why, asked)),
            Outcome::Unanswered(why) => {
                self.count_max = count.div_ceil(2);
                return Err((why, None));
            }
            Outcome::Refused(status, reason) => (status, reason),
        };
        self.count_max = count.div_ceil(2);
        if count > 1 {
            return Ok(0);
        }
        // Only this reason is shown. That for a request with content may quote an event, which the log would keep.
        let refuses_all = |status, reason: String| {
            let reason = if reason.is_empty() { reason } else { format!(": {reason:?}") };
            (
                format!(
                    "even an envelope without content is refused with {status}{reason}; check --as and the receiver"
                ),
                None,
            )
        };
        let event = envelopes.event(first).ok_or_else(|| refuses_all(status, reason))?;
        match self.destination.post(envelopes.refusal(event, status.as_u16())).await {
            Outcome::Accepted => {
                let seq = event.seq;
                bar::say(&format!(
                    "warning: the receiver refused the event at position {seq} with {status}, and got only its envelope"
                ));
                self.metrics.counts().refused += 1;
                Ok(1)
            }
            // The event is not the cause, so it must not be given up.
            Outcome::Refused(status, reason) => Err(refuses_all(status, reason)),
            Outcome::Unanswered(why) => Err((why, None)),
            Outcome::Failed(why, asked) => Err((why, asked)),
        }
    }

    fn save(&self, page: &Page, next: u64) -> Result<(), Ended> {
        self.positions
            .send(Position::new(page.envelopes.cluster_id.clone(), next))
            .map_err(|_| Ended::Finally)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;
    use crate::cli::forward::envelope::{
        Layout,
        tests::{envelopes, opened},
    };

    /// Refuses every body with "poison", and misbehaves as its script says.
    struct Flaky {
        script: RefCell<Vec<u8>>,
        received: RefCell<Vec<Value>>,
        saved: std::sync::mpsc::Receiver<Position>,
        /// Whether a saved position has passed an event that was not received.
        is_ahead: Cell<bool>,
        /// The planted bug: the forwarder takes a 503 for a success.
        hides_failures: bool,
    }

    impl Destination for &Flaky {
        async fn post(&self, body: Bytes) -> Outcome {
            let mut received = self.received.borrow_mut();
            let end = received
                .iter()
                .filter_map(|envelope| envelope["seq"].as_u64())
                .max()
                .map_or(32, |seq| seq + 1);
            self.is_ahead.set(self.is_ahead.get() || self.saved.try_iter().any(|saved| saved.next > end));
            let envelopes = opened(Layout::Ndjson, &body);
            match self.script.borrow_mut().pop() {
                Some(0) if self.hides_failures => Outcome::Accepted,
                Some(0) => Outcome::Failed("503".into(), None),
                _ if envelopes.iter().any(|envelope| envelope["line"] == "poison") => {
                    Outcome::Refused(StatusCode::BAD_REQUEST, String::new())
                }
                // Only the notices are refused, as by a receiver that is misconfigured for a while.
                Some(1) if envelopes[0]["refused"] == 400 => {
                    Outcome::Refused(StatusCode::BAD_REQUEST, String::new())
                }
                step => {
                    received.extend(envelopes);
                    if step == Some(2) { Outcome::Unanswered("lost".into()) } else { Outcome::Accepted }
                }
            }
        }
    }

    /// Sends events from position 32 on, as a page that is read again when it is stale. Returns how often that was.
    fn forward(poisoned: &[bool], script: Vec<u8>, hides_failures: bool) -> (Flaky, usize) {
        let value = |is_poison: &bool| if *is_poison { b"poison".to_vec() } else { b"good".to_vec() };
        let (values, (positions, saved)) =
            (Vec::from_iter(poisoned.iter().map(value)), std::sync::mpsc::channel());
        let flaky = Flaky {
            script: script.into(),
            received: RefCell::default(),
            saved,
            is_ahead: Cell::new(false),
            hides_failures,
        };
        let mut receiver = Receiver::of(&flaky, positions, Arc::new(Metrics::new()));
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let ((_stop, mut stopped), mut from, mut reads) = (watch::channel(false), 32, 1);
        runtime.block_on(async {
            loop {
                let mut envelopes = envelopes(Layout::Ndjson, &[], &values);
                envelopes.events.retain(|event| event.seq.0 >= from);
                let (range, read_at) = (from..32 + values.len() as u64, Instant::now());
                let page = Page { envelopes, range, read_at, caught_up_at: None };
                let Err(Ended::Stale(next)) = receiver.send_page(&page, &mut stopped).await else { break };
                (from, reads) = (next, reads + 1);
            }
        });
        drop(receiver);
        (flaky, reads)
    }

    fn keeps_the_promise(poisoned: &[bool], script: Vec<u8>, hides_failures: bool) -> bool {
        let ((flaky, _), range) = (forward(poisoned, script, hides_failures), 32..32 + poisoned.len() as u64);
        let mut firsts: Vec<(u64, bool)> = Vec::new();
        for envelope in flaky.received.take() {
            let entry = (envelope["seq"].as_u64().unwrap(), envelope["refused"] == 400);
            firsts.extend((!firsts.contains(&entry)).then_some(entry));
        }
        !flaky.is_ahead.get()
            && flaky.saved.try_iter().last().is_some_and(|last| last.next == range.end)
            && firsts == Vec::from_iter(range.zip(poisoned.iter().copied()))
    }

    proptest! {
        #[test]
        fn every_event_arrives_in_order_or_is_reported(
            poisoned in prop::collection::vec(prop::bool::weighted(0.15), 1..40),
            script in prop::collection::vec(0..6u8, 0..30),
        ) {
            prop_assert!(keeps_the_promise(&poisoned, script, false));
        }
    }

    #[test]
    fn events_are_read_again_during_a_long_outage() {
        assert_eq!([5, 6].map(|failures| forward(&[false], vec![0; failures], false).1), [1, 2]);
        assert!(keeps_the_promise(&[false, true, false], [vec![0; 9], vec![5; 3]].concat(), false));
    }

    #[test]
    fn the_property_finds_a_failure_that_is_taken_for_success() {
        assert!(
            keeps_the_promise(&[false, true], vec![0], false)
                && !keeps_the_promise(&[false, true], vec![0], true)
        );
    }
}
