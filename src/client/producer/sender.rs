//! The thread that talks to the ledger: it numbers one batch after the other, and posts each until it is stored or refused.

use std::time::Duration;

use base::{
    backoff::Backoff,
    env::{Clock, real::SystemClock},
    wire::FRAMES,
};
use bytes::Bytes;
use hyper::{
    HeaderMap, Method,
    header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderValue},
};
use tokio::time::{Instant, sleep, timeout};
use types::{error::Code, plural::counted};

use super::{
    frames::events_of_body,
    names::Numbered,
    queue::{Packed, SPOOL_PAUSE},
    shared::Shared,
    spool::{BatchFile, Directory},
    verdict::{Sending, Standing, Verdict, is_remembered, judge, patience},
};
use crate::{
    Client,
    error::{BATCH_REFUSED, BATCHES_LOST, ClientError, MAY_BE_DOUBLED, TIMED_OUT},
    writers::Turn,
};

/// The pause after every server has failed.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
const RETRY_AFTER_MAX: Duration = Duration::from_secs(10);

/// The time for closing a writer, which only frees its row sooner.
const CLOSING_PATIENCE: Duration = Duration::from_millis(500);
const ANSWER_BYTES_MAX: usize = 1 << 20;

pub(super) struct Sender<'a> {
    shared: &'a Shared,
    path: String,
    servers: Vec<Client>,
    /// The server that is asked first.
    current: usize,
    /// The last batch of this producer's writer, if the ledger has acknowledged it as such. Otherwise the next batch draws a
    /// new writer.
    last: Option<Numbered>,
    /// The last request of a dead producer's writer that is still to be closed.
    finished: Option<Numbered>,
    /// How long the last answer took.
    took: Duration,
}

impl<'a> Sender<'a> {
    pub fn new(shared: &'a Shared, servers: Vec<Client>, current: usize) -> Self {
        let path = format!("/api/v1/events/{}", shared.stream);
        Self { shared, path, servers, current, last: None, finished: None, took: Duration::ZERO }
    }

    pub async fn run(mut self) {
        let shared = self.shared;
        tokio::select! {
            biased;
            () = shared.until(|queue| queue.is_stopped.then_some(())) => {}
            () = self.send_all() => {}
        }
        self.close(self.finished).await;
        // A batch that comes back after a power cut must still be its writer's last.
        if self.last.is_some() && shared.directory.iter().all(|directory| directory.sync(&[]).is_ok()) {
            self.close(self.last).await;
        }
    }

    async fn send_all(&mut self) {
        loop {
            let mut batch = self.shared.until(|queue| queue.packed.take()).await;
            self.shared.wake.notify_all();
            let outcome = if batch.events > 0 { Some(self.deliver(&mut batch).await) } else { None };
            self.settle(batch, outcome).await;
            self.close(self.finished).await;
            self.finished = None;
        }
    }

    /// Sends a batch until the ledger has stored or refused it, and says under which number.
    async fn deliver(&mut self, batch: &mut Packed) -> (Sending, Result<Standing, ClientError>) {
        let mut overtaken = BACKOFF;
        loop {
            let mut sending =
                match batch.file.as_ref().and_then(|file| file.name.numbered).filter(|_| batch.was_found) {
                    Some(numbered) => Sending { numbered, active_ms: numbered.sent_ms, is_repeated: true },
                    None => self.next_number(),
                };
            let numbered = sending.numbered;
            self.on_disk(batch, |directory, file| directory.number(file, numbered)).await;
            if let Some(outcome) = self.post_until_decided(batch, &mut sending).await {
                return (sending, outcome);
            }
            if overtaken.failures() == 0 {
                self.report_doubt(
                    batch,
                    "their writer has gone on without them, as after a spool was copied or restored",
                );
            }
            batch.was_found = false;
            overtaken.wait().await;
        }
    }

    fn next_number(&mut self) -> Sending {
        let now_ms = SystemClock.now_ms();
        let last = self.last.take().filter(|last| is_remembered(last.sent_ms, now_ms));
        let (turn, active_ms) =
            last.map_or_else(|| (Turn::first(), now_ms), |last| (last.turn.next(), last.sent_ms));
        Sending { numbered: Numbered { turn, sent_ms: now_ms }, active_ms, is_repeated: false }
    }

    /// Asks one server after the other. `None` if the batch needs another number.
    async fn post_until_decided(
        &mut self,
        batch: &Packed,
        sending: &mut Sending,
    ) -> Option<Result<Standing, ClientError>> {
        let (since, mut backoff, mut round) = (Instant::now(), BACKOFF, Vec::new());
        let (mut timeouts, mut has_said_full) = (0, false);
        loop {
            let error =
                match self.post(batch, sending.numbered.turn, timeouts / self.servers.len() as u32).await {
                    Verdict::Stored(standing) => return Some(Ok(standing)),
                    Verdict::Refused(error) => return Some(Err(error)),
                    Verdict::Overtaken => return None,
                    Verdict::Retry(error) => error,
                };
            sending.is_repeated |= error.is_outcome_unknown();
            timeouts += u32::from(error.slug() == TIMED_OUT);
            if error.code() == Some(Code::IdempotencyFull) && !std::mem::replace(&mut has_said_full, true) {
                self.shared
                    .report(&error.clone().with_advice("the producer keeps its events and goes on trying"));
            }
            round.push(error);
            self.shared.change(|queue| queue.note_trouble(ClientError::of_all(&round), since));
            self.current = (self.current + 1) % self.servers.len();
            if round.len() == self.servers.len() {
                let asked = round.drain(..).filter_map(|error| error.retry_after()).min().unwrap_or_default();
                sleep(backoff.fail().max(asked.min(RETRY_AFTER_MAX))).await;
            }
        }
    }

    async fn post(&mut self, batch: &Packed, turn: Turn, rounds: u32) -> Verdict {
        let mut headers = headers(turn, true);
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("lz4"));
        let (server, began) = (&self.servers[self.current], Instant::now());
        let patience = patience(batch.body.len(), rounds, std::mem::take(&mut self.took));
        let answer =
            server.ask(Method::POST, &self.path, headers, batch.compressed.clone(), ANSWER_BYTES_MAX);
        match timeout(patience, answer).await {
            Ok(Ok((parts, body))) => {
                let verdict = judge(parts.status.as_u16(), &parts.headers, &body, batch.events);
                if matches!(verdict, Verdict::Stored(_)) {
                    self.took = began.elapsed();
                }
                verdict
            }
            Ok(Err(error)) => Verdict::Retry(error),
            Err(_) => Verdict::Retry(ClientError::local(
                TIMED_OUT,
                format!("no answer from {} within {} s", server.authority, patience.as_secs()),
            )),
        }
    }

    /// Reports what the outcome calls for, and then deletes the batch, so that a kill loses no report.
    async fn settle(&mut self, mut batch: Packed, outcome: Option<(Sending, Result<Standing, ClientError>)>) {
        let (mut stored, mut last) = (0, None);
        match outcome {
            Some((sending, Ok(standing))) => {
                self.report_standing(&batch, &sending, standing);
                stored = batch.events;
                last = (standing != Standing::Unnumbered).then_some(sending.numbered);
            }
            Some((sending, Err(error))) => self.set_aside(&mut batch, &sending, &error).await,
            None => {}
        }
        self.on_disk(&mut batch, |directory, file| directory.remove(file)).await;
        match last {
            Some(last) if batch.was_found => self.finished = Some(last),
            Some(last) => self.last = Some(last),
            None => {}
        }
        // An adopted part goes with its last batch, before a flush returns.
        let size = batch.size;
        drop(batch);
        self.shared.change(|queue| {
            queue.totals.stored += stored;
            queue.totals.stored_adopted += if size.own_events.is_none() { stored } else { 0 };
            queue.settle(size);
        });
    }

    fn report_standing(&self, batch: &Packed, sending: &Sending, standing: Standing) {
        if sending.may_be_doubled(standing, SystemClock.now_ms()) {
            self.report_doubt(
                batch,
                "an earlier attempt got no answer, and the ledger no longer remembers it",
            );
        }
        self.report_loss(sending, standing);
    }

    fn report_loss(&self, sending: &Sending, standing: Standing) {
        let lost = sending.lost_batches(standing, SystemClock.now_ms());
        if lost > 0 {
            let mut queue = self.shared.queue.lock();
            queue.totals.lost_batches = queue.totals.lost_batches.saturating_add(lost);
            drop(queue);
            let what = format!(
                "the ledger lacks {} of events for {} that it had acknowledged: it was restored, or is another ledger",
                counted(lost, "batch"),
                self.shared.stream
            );
            self.shared.report(&ClientError::local(BATCHES_LOST, what));
        }
    }

    fn report_doubt(&self, batch: &Packed, why: &str) {
        self.shared.queue.lock().totals.doubtful += batch.events;
        let what =
            format!("{} for {} may be doubled: {why}", counted(batch.events, "event"), self.shared.stream);
        self.shared.report(&ClientError::local(MAY_BE_DOUBLED, what));
    }

    async fn set_aside(&self, batch: &mut Packed, sending: &Sending, error: &ClientError) {
        let body = batch.body.clone();
        let kept = self.on_disk(batch, |directory, file| directory.set_aside(file, "batch", &body)).await;
        let what = format!(
            "the ledger has refused {} for {}: {error}",
            counted(batch.events, "event"),
            self.shared.stream
        );
        let mut report = match kept {
            Some(path) => {
                ClientError::local(BATCH_REFUSED, format!("{what}; the batch is kept as {}", path.display()))
            }
            None => ClientError::local(BATCH_REFUSED, what).with_events(events_of_body(&body)),
        };
        if sending.is_repeated {
            report = report.with_advice("an earlier attempt may have been stored");
        }
        self.shared.report(&report);
        let mut queue = self.shared.queue.lock();
        queue.totals.refused += batch.events;
        queue.fail(report);
    }

    /// Does something with the batch's file until it succeeds. `None` for a batch in memory.
    async fn on_disk<T>(
        &self,
        batch: &mut Packed,
        act: impl Fn(&Directory, &mut BatchFile) -> Result<T, ClientError>,
    ) -> Option<T> {
        let (directory, file) = self.shared.directory.as_ref().zip(batch.file.as_mut())?;
        loop {
            match act(directory, file) {
                Ok(done) => return Some(done),
                Err(error) => self.shared.report_spool(&error),
            }
            sleep(SPOOL_PAUSE).await;
        }
    }

    /// Lets the ledger forget a writer after its usual window. The deletion of the writer's `last` batch must be durable.
    async fn close(&self, last: Option<Numbered>) {
        let Some(last) = last else { return };
        let (server, turn) = (&self.servers[self.current], last.turn.next());
        let closing =
            server.ask(Method::POST, &self.path, headers(turn, false), Bytes::new(), ANSWER_BYTES_MAX);
        // A writer that stays open is forgotten after seven days.
        if let Ok(Ok((parts, _))) = timeout(CLOSING_PATIENCE, closing).await {
            // Only this answer can show a restore that came after the last batch.
            let sending =
                Sending { numbered: Numbered { turn, ..last }, active_ms: last.sent_ms, is_repeated: false };
            self.report_loss(&sending, Standing::of(&parts.headers));
        }
    }
}

fn headers(turn: Turn, keeps: bool) -> HeaderMap {
    let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(FRAMES))]);
    turn.mark(&mut headers, keeps);
    headers
}
