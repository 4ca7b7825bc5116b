//! Sends pages of envelopes, one request at a time, until the receiver has accepted each envelope.

use std::{ops::Range, sync::Arc, time::Duration};

use base::env::real::real_env;
use bytes::Bytes;
use client::{
    endpoint::{Endpoint, retry_after},
    error::{BROKEN, TIMED_OUT},
};
use hyper::Method;
use serde::Deserialize;
use serde_json::Value as Json;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};
use types::Record;

use super::{
    decision::{Attempts, HUNG_UP, Response, Sent, Step},
    envelope::Envelopes,
    headers::Headers,
    metrics::Metrics,
    retry::Retry,
    state::Position,
};
use crate::{bar, print::stream_of};

/// Some receivers repeat the request in their response.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// How much of a response is looked at for its reason.
const REASON_BYTES_MAX: usize = 4 << 10;

/// An older page is read again, because its events may have been erased or have expired meanwhile.
const PAGE_AGE_MAX: Duration = Duration::from_secs(60);

/// The pause within a run of attempts.
const RUN_PAUSE: Duration = Duration::from_millis(100);

/// The matches of a range of positions.
pub(super) struct Page {
    pub envelopes: Envelopes,
    pub range: Range<u64>,
    /// The cursor for the history up to the range's end.
    pub seen: Option<String>,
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
pub(super) struct Outcome {
    response: Response,
    /// For the log.
    why: String,
    /// What the receiver says of a body that it refuses. That may quote an event.
    reason: String,
    /// The pause that the receiver asks for.
    asked: Option<Duration>,
}

impl Outcome {
    const fn of(response: Response) -> Self {
        Self { response, why: String::new(), reason: String::new(), asked: None }
    }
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
        let (head, body) = match self
            .endpoint
            .call(Method::POST, self.headers.for_request(), body, RESPONSE_BYTES_MAX)
            .await
        {
            Ok(answer) => answer,
            Err(error) => {
                let response = match error.slug() {
                    BROKEN => Response::Refused(HUNG_UP),
                    TIMED_OUT => Response::TimedOut,
                    _ => Response::Unavailable,
                };
                return Outcome { why: error.to_string(), ..Outcome::of(response) };
            }
        };
        let (status, why) = (head.status.as_u16(), format!("{} returned {}", self.endpoint, head.status));
        if head.status.is_success() {
            if let Some(report) = reported_failure(&body) {
                return Outcome {
                    why: format!("{why} with {report}"),
                    ..Outcome::of(Response::Refused(status))
                };
            }
            if is_web_page(&body) && !self.headers.accept_html() {
                let advice = " with a web page, such as one to sign in; check --to and the credentials. If the receiver \
                              confirms events with a page, put \"Accept: text/html\" into --header-file";
                return Outcome { why: why + advice, ..Outcome::of(Response::Unavailable) };
            }
        }
        let outcome = Outcome::of(Response::of_status(status));
        let advice = match status {
            // No other body is shown: those often repeat the path or a token.
            400 | 413 | 422 => {
                let reason =
                    self.headers.without_secrets(&body[..body.len().min(REASON_BYTES_MAX)], &self.url);
                return Outcome { why, reason, ..outcome };
            }
            300..=399 => "; redirects are not followed, so correct --to",
            401 => "; check the credentials in --header-file",
            404 | 405 => "; check the path in --to",
            415 => "; check --as",
            _ => "",
        };
        Outcome { why: why + advice, asked: retry_after(&head.headers, real_env().clock.now_ms()), ..outcome }
    }

    fn refresh(&mut self) {
        let failure = self.headers.read_again().err();
        if let Some(why) = failure.as_ref().filter(|_| failure != self.header_failure) {
            bar::say(&format!("warning: keeping the previous headers: {why}"));
        }
        self.header_failure = failure;
    }
}

/// The field by which a body says that events were not stored, as Elasticsearch's `_bulk` does with the status 200.
fn reported_failure(body: &[u8]) -> Option<&'static str> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Answer {
        errors: Json,
        ok: Json,
        success: Json,
    }
    let object = Some(body).filter(|body| body.trim_ascii_start().starts_with(b"{"))?;
    match serde_json::from_slice::<Answer>(object).ok()? {
        Answer { errors: Json::Bool(true), .. } => Some(r#""errors":true"#),
        Answer { ok: Json::Bool(false), .. } => Some(r#""ok":false"#),
        Answer { success: Json::Bool(false), .. } => Some(r#""success":false"#),
        _ => None,
    }
}

/// Whether a body is a whole HTML document. Its media type does not tell: many frameworks label a plain "OK" as HTML.
fn is_web_page(body: &[u8]) -> bool {
    let start = String::from_utf8_lossy(&body[..body.len().min(REASON_BYTES_MAX)]).to_ascii_lowercase();
    start.trim_start_matches('\u{feff}').trim_start().starts_with('<')
        && (start.contains("<!doctype html") || start.contains("<html"))
}

pub(super) struct Receiver<D = Http> {
    destination: D,
    positions: std::sync::mpsc::Sender<Position>,
    metrics: Arc<Metrics>,
    retry: Retry,
    attempts: Attempts,
    /// Whether no request has followed since the pages were read again. One is sent however old they are by then.
    is_reread: bool,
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
        Self {
            destination,
            positions,
            metrics,
            retry: Retry::new("the receiver"),
            attempts: Attempts::NONE,
            is_reread: false,
        }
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
            self.is_reread = !self.is_reread && page.read_at.elapsed() > PAGE_AGE_MAX;
            if self.is_reread {
                return Err(Ended::Stale(next));
            }
            match self.attempt(envelopes, sent, next).await {
                Ok(count) => {
                    sent += count;
                    next = envelopes.event(sent - 1).map_or(next, |event| event.seq.0 + 1);
                    self.save(page, next)?;
                }
                Err(pause) => {
                    let _ = timeout(pause, stop.wait_for(|is_set| *is_set)).await;
                    self.destination.refresh();
                }
            }
        }
        self.metrics.note_progress();
        if let Some(at) = page.caught_up_at {
            self.metrics.counts().caught_up_at = at;
        }
        self.save(page, page.range.end)
    }

    /// Makes one request, from the envelope `first` on; `next` is the first position that is not delivered. Returns how many envelopes
    /// are done, or else how long to wait.
    async fn attempt(&mut self, envelopes: &Envelopes, first: usize, next: u64) -> Result<usize, Duration> {
        let event = envelopes.event(first);
        let (body, sent) = match event.and_then(|event| Some((event, self.attempts.notice_due(event.seq.0)?)))
        {
            Some((event, status)) => (envelopes.refusal(event, status), Sent::Notice),
            None => {
                let (body, count) = envelopes.request(first, self.attempts.count_max());
                (
                    body,
                    event.filter(|_| count == 1).map_or(Sent::Batch(count), |event| Sent::Event(event.seq.0)),
                )
            }
        };
        let outcome = self.destination.post(body).await;
        if outcome.response == Response::Accepted {
            self.retry.succeeded();
            self.metrics.note_progress();
        }
        match self.attempts.decide(sent, outcome.response) {
            Step::Advance(count) => {
                let gaps = envelopes.gaps.iter().skip(first).take(count).inspect(|gap| gap.warn()).count();
                let mut counts = self.metrics.counts();
                counts.events += (count - gaps) as u64;
                counts.gaps += gaps as u64;
                Ok(count)
            }
            Step::GiveUp => {
                event.inspect(|event| bar::say(&given_up(event, &outcome)));
                self.metrics.counts().refused += 1;
                self.metrics.note_progress();
                Ok(1)
            }
            Step::RetryNow => Err(outcome.asked.unwrap_or_default()),
            Step::RetrySoon => Err(outcome.asked.unwrap_or_default().max(RUN_PAUSE)),
            Step::Pause => {
                if matches!(outcome.response, Response::Refused(200..300)) {
                    self.metrics.rejects_all.notify_one();
                }
                let position = event.map_or(next, |event| event.seq.0);
                Err(self.retry.failed(
                    format!("{}; the feed waits at position {position}", cause_of_pause(&outcome)),
                    outcome.asked,
                ))
            }
        }
    }

    fn save(&self, page: &Page, next: u64) -> Result<(), Ended> {
        self.positions
            .send(Position { cluster_id: page.envelopes.cluster_id.clone(), next, seen: page.seen.clone() })
            .map_err(|_| Ended::Finally)
    }
}

/// A refusal pauses the feed only if the request had no content, so its reason quotes no event.
fn cause_of_pause(Outcome { response, why, reason, .. }: &Outcome) -> String {
    let advice = match response {
        Response::Refused(403 | 406) => {
            "check the credentials in --header-file, and whether a firewall accepts the format of --as"
        }
        Response::Refused(200..300 | 400..500) => "check --as and the receiver",
        _ => return why.clone(),
    };
    let reason = if reason.is_empty() { String::new() } else { format!(": {reason:?}") };
    format!("even an envelope without content is refused: {why}{reason}; {advice}")
}

fn given_up(event: &Record, last: &Outcome) -> String {
    // An earlier attempt has left its state behind the event.
    let now_ms = real_env().clock.now_ms();
    let (seq, stream) = (event.seq, stream_of(event).unwrap_or_default());
    let why = if last.response == Response::Accepted { String::new() } else { format!(" ({})", last.why) };
    format!(
        "warning: the receiver refused the event at position {seq}{why}, and got only its envelope. To send the event again, add your \
         --to and other options to: scribe forward '{{stream=\"{stream}\"}} | seq={seq}' --since {seq} --once --state resend-{seq}-{now_ms}.state"
    )
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;
    use crate::forward::envelope::{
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
            Outcome::of(match self.script.borrow_mut().pop() {
                Some(0) if self.hides_failures => Response::Accepted,
                Some(0) => Response::Unavailable,
                _ if envelopes.iter().any(|envelope| envelope["line"] == "poison") => Response::Refused(400),
                // Only the notices are refused, as by a receiver that is misconfigured for a while.
                Some(1) if envelopes[0]["refused"] == 400 => Response::Refused(400),
                step => {
                    received.extend(envelopes);
                    if step == Some(2) { Response::TimedOut } else { Response::Accepted }
                }
            })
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
                let page = Page { envelopes, range, seen: None, read_at, caught_up_at: None };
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
            script in prop::collection::vec(0..6u8, 0..90),
        ) {
            prop_assert!(keeps_the_promise(&poisoned, script, false));
        }
    }

    #[test]
    fn events_are_read_again_during_a_long_outage() {
        assert_eq!([5, 6].map(|failures| forward(&[false], vec![0; failures], false).1), [1, 2]);
        assert!(keeps_the_promise(&[false, true, false], [vec![0; 9], vec![5; 3]].concat(), false));
    }

    /// Takes 8 s for each request.
    struct Slow;

    impl Destination for Slow {
        async fn post(&self, _: Bytes) -> Outcome {
            tokio::time::sleep(Duration::from_secs(8)).await;
            Outcome::of(Response::Accepted)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_receiver_gets_no_old_page_but_one_request_after_each_read() {
        let ((positions, _saved), (_stop, mut stopped)) = (std::sync::mpsc::channel(), watch::channel(false));
        let mut receiver = Receiver::of(Slow, positions, Arc::new(Metrics::new()));
        let envelopes = envelopes(Layout::Ndjson, &[], &vec![vec![b'x'; 300 << 10]; 12]);
        let page = Page { envelopes, range: 32..44, seen: None, read_at: Instant::now(), caught_up_at: None };
        assert_eq!(receiver.send_page(&page, &mut stopped).await, Err(Ended::Stale(40)));
        assert_eq!(receiver.send_page(&page, &mut stopped).await, Err(Ended::Stale(33)));
    }

    #[test]
    fn a_page_or_a_reported_failure_is_no_confirmation() {
        for page in ["\u{feff}\n<!DOCTYPE html><title>Sign in</title>", "<!-- proxy --><HTML lang=en>"] {
            assert!(is_web_page(page.as_bytes()), "{page}");
        }
        for failure in [r#"{"errors":true}"#, r#"{"ok":false,"errors":["full"]}"#, r#" {"success":false}"#] {
            assert!(reported_failure(failure.as_bytes()).is_some(), "{failure}");
        }
        // The last two repeat an event.
        for confirmation in [
            "",
            "OK",
            "<result>ok</result>",
            r#"{"errors":false,"ok":true,"success":0}"#,
            r#"{"line":"<html>"}"#,
            r#"{"event":{"success":false}}"#,
        ] {
            let body = confirmation.as_bytes();
            assert!(!is_web_page(body) && reported_failure(body).is_none(), "{confirmation}");
        }
    }

    #[test]
    fn the_property_finds_a_failure_that_is_taken_for_success() {
        assert!(
            keeps_the_promise(&[false, true], vec![0], false)
                && !keeps_the_promise(&[false, true], vec![0], true)
        );
    }
}
