//! Reads a stream in batches from `/api/v1/consume`, for ever. Uses HTTP, also in a gRPC client.

mod retries;
pub(super) mod step;

use std::{
    collections::BTreeSet,
    fmt,
    io::{self, Write},
    time::Duration,
};

use base::sender::SenderRuns;
use bytes::Bytes;
use hyper::{HeaderMap, Method};
use proof::stream_name::{StreamName, own_prefix};
use serde::Deserialize;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use types::Record;

use self::retries::{Attempt, Retries};
use super::{
    Client, ClientError, PathWithQuery,
    answers::{self, RawItem},
    error::{BAD_ANSWER, TIMED_OUT},
    search::{PAGE_EVENTS_MAX, take_events, usual_page},
};

/// How long the server waits for events before it answers without any.
const WAIT: Duration = Duration::from_secs(2);

/// An answer may take this many times as long as a probe of its server.
const PROBES_PER_ANSWER: u32 = 15;

/// Most different warnings about the stream and the query.
const WARNINGS_MAX: usize = 100;

/// The next events of a stream, and the cursor behind them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EventBatch {
    /// The events in their order of arrival, as they are stored. Erased events are left out.
    pub events: Vec<Record>,
    /// Who sent them.
    pub senders: SenderRuns,
    /// Opaque text for [`Consumer::with_cursor`]. Save it together with the effects of the events.
    pub cursor: String,
    /// How many positions of the ledger lay behind this batch when it was read, those of other streams included.
    pub lag: u64,
}

/// Reads a stream from a cursor on, and never skips an event. Begun by [`Client::consumer`].
///
/// The server keeps nothing of a consumer. An application that saves each batch's cursor in one transaction with its own work
/// handles each event exactly once.
///
/// ```no_run
/// # mod scribe_ledger { pub use scribe_ledger_client as client; }
/// # fn commit(_: &[types::Record], _: &str) {}
/// # async fn example(client: scribe_ledger::client::Client, saved: Option<String>) -> Result<(), Box<dyn std::error::Error>> {
/// let mut consumer =
///     client.consumer(&"payments".parse()?).with_cursor(saved).with_query(r#"| json | action="refund""#);
/// loop {
///     let batch = consumer.next().await?;
///     commit(&batch.events, &batch.cursor);
/// }
/// # }
/// ```
pub struct Consumer {
    client: Client,
    stream: StreamName,
    cursor: Option<String>,
    query: Option<String>,
    limit: Option<usize>,
    warn: Box<dyn Fn(&str) + Send + Sync>,
    /// The warnings that are given only once.
    warned: BTreeSet<String>,
    retries: Retries,
    /// The open request, with the number of its server. It outlives a dropped call, so that short timeouts around
    /// [`Consumer::next`] neither starve a slow page nor hide a hung server.
    asking: JoinSet<(usize, Result<Bytes, ClientError>)>,
}

#[derive(Deserialize)]
struct RawBatch<R> {
    records: Vec<R>,
    from: u64,
    next: u64,
    cursor: String,
    lag: u64,
    stream_exists: bool,
    #[serde(default)]
    warnings: Vec<String>,
}

/// The events of an answer, their senders, and its other members.
fn read_batch(
    body: &[u8],
    stream: &StreamName,
) -> Result<(Vec<Record>, SenderRuns, RawBatch<RawItem>), ClientError> {
    let usual = usual_page::split::<RawBatch<RawItem>>(body)
        .and_then(|(records, batch)| Some((usual_page::read(records)?.0, batch)));
    let ((events, senders), batch) = match usual {
        Some(read) => read,
        None => {
            let mut batch: RawBatch<RawItem> = answers::parse("a consumer", body)?;
            (take_events(&mut batch.records)?, batch)
        }
    };
    let belongs = |event: &Record| {
        (batch.from..batch.next).contains(&event.seq.0)
            && own_prefix(&event.key, event.seq) == Some(stream.prefix())
    };
    if !events.iter().all(belongs) || !events.is_sorted_by(|a, b| a.seq < b.seq) {
        return Err(out_of_order());
    }
    Ok((events, senders, batch))
}

fn out_of_order() -> ClientError {
    ClientError::local(BAD_ANSWER, "invalid response: a batch has events of another stream, or out of order")
}

impl Client {
    /// A consumer of all events of `stream`, from the oldest that is kept; [`Consumer::next`] sends the requests.
    #[must_use]
    pub fn consumer(&self, stream: &StreamName) -> Consumer {
        Consumer {
            client: self.clone(),
            stream: stream.clone(),
            cursor: None,
            query: None,
            limit: None,
            warn: Box::new(|warning| drop(writeln!(io::stderr(), "scribe-ledger: {warning}"))),
            warned: BTreeSet::new(),
            retries: Retries::new(self.failover.as_ref().map_or(1, |servers| servers.len())),
            asking: JoinSet::new(),
        }
    }

    /// One attempt at one server. A server that answers its probes gets longer, because a page may come from the archive.
    async fn ask_for_batch(&self, path: &str, patience: Duration) -> Result<Bytes, ClientError> {
        let [probing, asking] =
            [patience, WAIT + patience * PROBES_PER_ANSWER].map(|time| self.clone().with_timeout(time));
        // The first probe comes later than the answer of an idle server.
        let silent = async {
            sleep(WAIT / 2).await;
            probing.until_silent().await
        };
        let answer = tokio::select! {
            biased;
            answer = asking.send_alone(Method::GET, path, HeaderMap::new(), Bytes::new()) => answer,
            error = silent => Err(error),
        };
        answer.map(|answer| answer.body).map_err(|error| match error.slug() {
            // The usual advice is about a timeout that does not apply here.
            TIMED_OUT => ClientError::local(TIMED_OUT, format!("{} does not answer", self.authority)),
            _ => error,
        })
    }
}

impl Consumer {
    /// Goes on behind the batch that had this cursor. `None` begins at the oldest event that is kept.
    #[must_use]
    pub fn with_cursor(self, cursor: Option<String>) -> Self {
        Self { cursor, asking: JoinSet::new(), ..self }
    }

    /// Gives only the events that pass these LogQL stages, such as `|= "refund"` or `| json | action="refund"`.
    #[must_use]
    pub fn with_query(self, stages: impl Into<String>) -> Self {
        Self { query: Some(stages.into()), asking: JoinSet::new(), ..self }
    }

    /// Gives at most `limit` (1 to 10,000) events in a batch, instead of 1,000.
    #[must_use]
    pub fn with_limit(self, limit: usize) -> Self {
        Self { limit: Some(limit.clamp(1, PAGE_EVENTS_MAX)), asking: JoinSet::new(), ..self }
    }

    /// Hands warnings to `warn`, instead of printing them to standard error: a stream that does not exist, the server's advice on
    /// the query, and failures that last.
    #[must_use]
    pub fn on_warning(self, warn: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self { warn: Box::new(warn), ..self }
    }

    /// Waits for the next batch. While nothing arrives, an empty batch comes every two seconds.
    ///
    /// It retries for ever while the servers are away or busy, whatever the client's timeout is, and leaves a hung server for the
    /// next one after about five seconds. After an error, or a dropped call, the next call goes on without a gap or a repeat.
    ///
    /// # Errors
    /// [`ClientError::history_lost`] if the cursor cannot go on without skipping; pass the cursor that it offers to
    /// [`Consumer::with_cursor`] to accept that. 400 for an invalid query or cursor, 401 and 403 for the API key.
    pub async fn next(&mut self) -> Result<EventBatch, ClientError> {
        loop {
            if self.asking.is_empty() {
                self.ask();
            }
            let (server, failure) = match self.asking.join_next().await {
                Some(Ok((_, Ok(body)))) => return self.accept(&body),
                Some(Ok((server, Err(failure)))) => (server, failure),
                Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // The runtime of an earlier call has ended.
                _ => continue,
            };
            if let Some(warning) = self.retries.after(failure, Instant::now())? {
                (self.warn)(&format!("the consumer of {} {warning}", self.stream));
            }
            self.client.failover.iter().for_each(|servers| servers.pass_over(server));
        }
    }

    fn ask(&mut self) {
        let mut path = PathWithQuery::new("/api/v1/consume");
        for (name, value) in [
            ("stream", Some(self.stream.to_string())),
            ("query", self.query.clone()),
            ("cursor", self.cursor.clone()),
            ("limit", self.limit.map(|limit| limit.to_string())),
            ("wait_ms", Some(WAIT.as_millis().to_string())),
        ] {
            if let Some(value) = value {
                path.add(name, value.as_bytes());
            }
        }
        let (number, server) = self.client.failover.as_ref().map_or((0, &self.client), |all| all.first());
        let (server, Attempt { pause, patience }) = (server.clone(), self.retries.attempt());
        self.asking.spawn(async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            (number, server.ask_for_batch(&path.text, patience).await)
        });
    }

    /// Checks an answer, and moves the cursor behind it.
    fn accept(&mut self, body: &[u8]) -> Result<EventBatch, ClientError> {
        self.retries.reset();
        let (events, senders, batch) = read_batch(body, &self.stream)?;
        let missing = (!batch.stream_exists).then(|| {
            format!("stream {} does not exist; the consumer waits for its first event", self.stream)
        });
        for warning in missing.into_iter().chain(batch.warnings) {
            if self.warned.len() < WARNINGS_MAX && self.warned.insert(warning.clone()) {
                (self.warn)(&warning);
            }
        }
        self.cursor = Some(batch.cursor.clone());
        Ok(EventBatch { events, senders, cursor: batch.cursor, lag: batch.lag })
    }
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer")
            .field("stream", &self.stream)
            .field("cursor", &self.cursor)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
