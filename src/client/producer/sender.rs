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
use types::{error::Code, plural::counted, time::Iso};

use super::{
    frames::events_of_body,
    names::Numbered,
    queue::{Packed, SPOOL_PAUSE},
    shared::Shared,
    spool::{BatchFile, Directory},
    verdict::{Sending, Standing, Verdict, judge, patience},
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

/// The request that closes a writer.
#[derive(Clone, Copy)]
struct Closing {
    numbered: Numbered,
    /// Whether the ledger has refused the number before this one, so that the gap is no loss.
    follows_refusal: bool,
}

pub(super) struct Sender<'a> {
    shared: &'a Shared,
    path: String,
    servers: Vec<Client>,
    /// The server that is asked first.
    current: usize,
    /// The next request of this producer's writer, if the ledger has acknowledged the last one. Otherwise the next batch draws
    /// a new writer.
    next: Option<Numbered>,
    /// A writer that has no more batches, and is still to be closed.
    finished: Option<Closing>,
    /// How long the last answer took.
    took: Duration,
}

impl<'a> Sender<'a> {
    pub fn new(shared: &'a Shared, servers: Vec<Client>, current: usize) -> Self {
        let path = format!("/api/v1/events/{}", shared.stream);
        Self { shared, path, servers, current, next: None, finished: None, took: Duration::ZERO }
    }

    pub async fn run(mut self) {
        let shared = self.shared;
        tokio::select! {
            biased;
            () = shared.until(|queue| queue.is_stopped.then_some(())) => {}
            () = self.send_all() => {}
        }
        self.close(self.finished).await;
        self.close(self.next.map(|numbered| Closing { numbered, follows_refusal: false })).await;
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
                    Some(numbered) => Sending { numbered, is_repeated: true },
                    None => self.next_number(),
                };
            let numbered = sending.numbered;
            let is_there = self.on_disk(batch, |directory, file| directory.number(file, numbered)).await;
            if is_there == Some(false) {
                self.report_doubt(
                    batch,
                    "their file has left the spool, and another producer may have adopted it",
                );
            }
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
        let (turn, known_ms) =
            self.next.take().map_or_else(|| (Turn::first(), 0), |next| (next.turn, next.known_ms));
        Sending { numbered: Numbered { turn, sent_ms: SystemClock.now_ms(), known_ms }, is_repeated: false }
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
        let mut stored = 0;
        match &outcome {
            Some((sending, Ok(standing))) => {
                self.report_standing(&batch, sending, *standing);
                stored = batch.events;
            }
            Some((sending, Err(error))) => self.set_aside(&mut batch, sending, error).await,
            None => {}
        }
        self.on_disk(&mut batch, |directory, file| directory.remove(file)).await;
        if let Some((sending, answer)) = outcome {
            let follows_refusal = answer.is_err();
            let numbered = sending.following(answer.ok(), SystemClock.now_ms());
            let is_followed = batch.was_found && batch.file.as_ref().is_some_and(|file| file.is_followed);
            if !batch.was_found && !follows_refusal {
                self.next = Some(numbered);
            } else if !is_followed {
                self.finished = Some(Closing { numbered, follows_refusal });
            }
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
        self.report_loss(sending.lost_batches(standing, SystemClock.now_ms()), sending.numbered.known_ms);
    }

    /// `known_ms` is when the ledger last showed that it had the writer's batches, or 0.
    fn report_loss(&self, lost: u64, known_ms: u64) {
        if lost > 0 {
            let mut queue = self.shared.queue.lock();
            queue.totals.lost_batches = queue.totals.lost_batches.saturating_add(lost);
            drop(queue);
            let what = format!(
                "the ledger has lost up to {} of events for {} that it had acknowledged: it was restored, or is another ledger",
                counted(lost, "batch"),
                self.shared.stream
            );
            let mut report = ClientError::local(BATCHES_LOST, what);
            if known_ms > 0 {
                report = report.with_advice(&format!(
                    "the lost events are the last ones that were sent up to {}",
                    Iso(known_ms)
                ));
            }
            self.shared.report(&report);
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
                let Client { scheme, authority, .. } = &self.servers[self.current];
                let advice = format!(
                    "once the ledger can take that file, send it with `curl --data-binary @FILE -H 'Content-Type: {FRAMES}' \
                     {scheme}://{authority}{}`",
                    self.path
                );
                ClientError::local(BATCH_REFUSED, format!("{what}; the batch is kept as {}", path.display()))
                    .with_advice(&advice)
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

    /// Lets the ledger forget a writer after its usual window.
    async fn close(&self, closing: Option<Closing>) {
        let Some(Closing { numbered, follows_refusal }) = closing else { return };
        // A batch that comes back after a power cut must still be its writer's last.
        if self.shared.directory.iter().any(|directory| directory.sync(&[]).is_err()) {
            return;
        }
        // A writer that stays open is forgotten after seven days.
        if let Ok(Some(standing)) = timeout(CLOSING_PATIENCE, self.post_closing(numbered.turn)).await {
            // Only this answer can show a restore that came after the last batch.
            let sending = Sending { numbered, is_repeated: false };
            let lost = sending.lost_batches(standing, SystemClock.now_ms());
            self.report_loss(lost.saturating_sub(u64::from(follows_refusal)), numbered.known_ms);
        }
    }

    /// Asks the current server twice, because its kept connection may be to an earlier process, and then the others.
    async fn post_closing(&self, turn: Turn) -> Option<Standing> {
        for step in [0].into_iter().chain(0..self.servers.len()) {
            let server = &self.servers[(self.current + step) % self.servers.len()];
            let answer =
                server.ask(Method::POST, &self.path, headers(turn, false), Bytes::new(), ANSWER_BYTES_MAX);
            if let Ok((parts, _)) = answer.await
                && parts.status.is_success()
            {
                return Some(Standing::of(&parts.headers));
            }
        }
        None
    }
}

fn headers(turn: Turn, keeps: bool) -> HeaderMap {
    let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(FRAMES))]);
    turn.mark(&mut headers, keeps);
    headers
}
