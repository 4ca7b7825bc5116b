//! `scribe forward`: every matching event reaches a receiver in order, at least once, or the receiver is told why not.
//!
//! ```text
//! ledger ─► source: search, gaps ─► a page of envelopes ─► receiver, as `decision` says ─► state: the next position
//! ```
//!
//! The ledger is the queue. At most three pages are read ahead of the one that is sent, so memory does not grow with the backlog. A position is saved
//! only after the receiver has accepted everything before it.

mod decision;
mod envelope;
mod gaps;
mod headers;
mod metrics;
mod receiver;
mod retry;
mod source;
mod state;

use std::{future::pending, path::PathBuf, sync::Arc, thread, time::Duration};

use base::{access::Purpose, config::host_names::HostNames, wire::SCRIBE_PURPOSE};
use clap::Args;
use client::{ClientError, SearchQuery, View, endpoint::Endpoint, error::TIMED_OUT};
use search::query::{Query, Selector};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    sync::{mpsc, watch},
    task::JoinSet,
    time::{sleep, sleep_until},
};

use self::{
    envelope::Layout,
    headers::Headers,
    metrics::Metrics,
    receiver::{Ended, Receiver},
    source::Source,
    state::{Position, StateFile},
};
use super::{Asking, Failure, bar, listener, moment::Moment, runtime_beside, selection::Question};

const NOTES: &str = "Runs until SIGTERM, and retries while the receiver or the ledger is unavailable. Each event is sent in an \
                     envelope; receivers can drop repeats by its id. Erasure does not reach receivers. For https, \
                     SSL_CERT_FILE names a private CA, and HTTPS_PROXY and NO_PROXY apply. See docs/forwarding.md.";

/// How long a request may go on after a signal before a second signal cuts it off. Some supervisors send two at once.
const STOP_GRACE: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(after_help = NOTES)]
pub(super) struct ForwardArgs {
    /// Plain text or a LogQL log query, such as '{stream="audit"} | json | status>=400'.
    query: String,
    /// URL that the events are posted to. Must be https, except on loopback or with --plain.
    #[arg(long, value_name = "URL")]
    to: String,
    /// File that stores the next position, so that a restart resumes there. Each forwarder needs its own.
    #[arg(long, value_name = "FILE")]
    state: PathBuf,
    /// Format of the request body.
    #[arg(long = "as", value_name = "FORMAT", value_enum, default_value_t = Layout::Ndjson)]
    layout: Layout,
    /// File with request headers for the receiver, one "Name: value" per line. It is read again before each retry.
    #[arg(long, value_name = "FILE")]
    header_file: Option<PathBuf>,
    /// Where to begin if there is no state file yet: an arrival time (1h, 2026-03-01) or a position. Defaults to the start.
    #[arg(long, value_name = "TIME|SEQ")]
    since: Option<Moment>,
    /// Exit at the present end of the ledger: with code 1 if the receiver refused events, or 4 after --timeout without progress.
    #[arg(long)]
    once: bool,
    /// Allow unencrypted http to another machine.
    #[arg(long)]
    plain: bool,
    /// Serve Prometheus metrics at /metrics on this address.
    #[arg(long, value_name = "HOST:PORT")]
    monitor_addr: Option<String>,
}

impl ForwardArgs {
    fn search(&self) -> Result<(SearchQuery, Selector), Failure> {
        let question = Question::read(&self.query, None, "a line filter such as '|= \"TEXT\"'")?;
        let Query::Log(log) = &question.query else {
            return Err(Failure::Usage(
                "a metric query cannot be forwarded: use a log query, which selects events".to_owned(),
            ));
        };
        // People would expect such a stage to keep fields from the receiver.
        if let Some(stage) = log.trimming_stage() {
            return Err(Failure::Usage(format!(
                "the receiver always gets whole events, so {stage} would hide nothing from it: remove {stage} from the query"
            )));
        }
        question.warn();
        if question.text.as_ref().is_some_and(|text| text.typed.contains('=')) {
            bar::say(&format!("warning: the query was treated as plain text: {}", question.logql));
        }
        let mut query = SearchQuery::stored(&question.logql);
        query.view = if question.text.is_some() { View::Stored } else { View::Line };
        // A grant can be removed at any time, and the position must not pass the stream's events then.
        query.strict = true;
        Ok((query, log.selector().clone()))
    }

    fn endpoint(&self, timeout: Duration) -> Result<Endpoint, Failure> {
        let endpoint = Endpoint::new(&self.to, timeout)
            .and_then(|endpoint| endpoint.check_proxy().map(|()| endpoint))
            .map_err(|error| Failure::Usage(format!("--to: {error}")))?;
        if !(endpoint.is_https() || endpoint.is_loopback() || self.plain) {
            let why = format!("--to: {endpoint} would get the events unencrypted: use https, or add --plain");
            return Err(Failure::Usage(why));
        }
        Ok(endpoint)
    }
}

pub(super) fn run(args: &ForwardArgs, asking: &Asking) -> Result<(), Failure> {
    let ((query, selector), endpoint) = (args.search()?, args.endpoint(asking.timeout)?);
    let headers = Headers::read(args.header_file.as_deref(), args.layout)?;
    let client = asking.client()?.with_header(&SCRIBE_PURPOSE, Purpose::Tail.name());
    let (file, saved) = StateFile::open(&args.state, &query.query)?;
    let runtime = runtime_beside()?;
    let metrics = Arc::new(Metrics::new());
    let (positions, to_save) = std::sync::mpsc::channel::<Position>();
    let source = Source { client, query, selector, saved: saved.clone(), args };
    let receiver = Receiver::new(endpoint, args.to.clone(), headers, positions, Arc::clone(&metrics));
    let outcome = thread::scope(|scope| {
        let saving = scope.spawn(|| file.keep_saving(to_save));
        let forwarded = runtime.block_on(forward(source, receiver, &metrics, asking.timeout));
        let last = saving.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        forwarded.map_err(|failure| explain_rollback(failure, last.or(saved)))
    });
    // A lookup of a host's name must not delay the exit.
    runtime.shutdown_background();
    outcome.inspect(|()| bar::say(&metrics.summary()))
}

/// A rollback keeps the cluster's id, so only the server's check of the cursor shows it.
fn explain_rollback(failure: Failure, saved: Option<Position>) -> Failure {
    let Some(lost) = failure.history_lost() else { return failure };
    // The forwarder reads further than it has sent.
    let since = saved.map_or(0, |saved| saved.next.min(lost.parts_at.0));
    Failure::Usage(format!(
        "the ledger was rolled back, and has lost records that the forwarder has read: use a new --state file with --since \
         {since}. New events can have the ids of lost ones, so the receiver must not drop them as repeats"
    ))
}

async fn forward(
    source: Source<'_>,
    receiver: Receiver,
    metrics: &Arc<Metrics>,
    timeout: Duration,
) -> Result<(), Failure> {
    let args = source.args;
    let catch = |kind| {
        signal(kind).map_err(|error| Failure::Undecided(format!("cannot install signal handlers: {error}")))
    };
    let (mut terminate, mut interrupt) = (catch(SignalKind::terminate())?, catch(SignalKind::interrupt())?);
    let monitor = listen(args.monitor_addr.as_deref()).await?;
    let stop = watch::Sender::new(false);
    let mut next_signal = async || {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    let catching = async {
        next_signal().await;
        stop.send_replace(true);
        sleep(STOP_GRACE).await;
        bar::say(
            "waiting for the receiver's response; a second signal stops now, and the next run repeats the request",
        );
        next_signal().await;
    };
    let serving = async {
        let metrics = Arc::clone(metrics);
        match monitor {
            Some(socket) => {
                let is_on_loopback = socket.local_addr().is_ok_and(|address| address.ip().is_loopback());
                let names = is_on_loopback.then(|| HostNames::new(args.monitor_addr.as_deref()));
                listener::serve(
                    socket,
                    move |request| std::future::ready(metrics.answer(&request, names.as_ref())),
                    pending(),
                )
                .await
            }
            None => pending().await,
        }
    };
    tokio::select! {
        biased;
        outcome = read_and_send(&source, receiver, &stop) => outcome?,
        () = catching => {}
        _ = serving => {}
        () = metrics.rejects_all.notified(), if args.once => {
            let summary = metrics.summary();
            return Err(Failure::Failed(format!(
                "the receiver reports errors for every request ({summary}); correct --to or --as, and run the command again to resume"
            )));
        }
        failure = stalled(metrics, timeout), if args.once => {
            if !*stop.borrow() {
                return Err(failure);
            }
        }
    }
    // Scripts take exit code 0 of --once to mean that the receiver has everything.
    if args.once && *stop.borrow() {
        let why = format!("interrupted ({}); run the command again to resume", metrics.summary());
        return Err(Failure::Undecided(why));
    }
    if args.once && metrics.counts().refused > 0 {
        return Err(Failure::Failed(format!(
            "{}; the warnings above say how to send each again",
            metrics.summary()
        )));
    }
    Ok(())
}

/// Runs until `stop` is set, the source fails, or its last page is sent.
async fn read_and_send(
    source: &Source<'_>,
    mut receiver: Receiver,
    stop: &watch::Sender<bool>,
) -> Result<(), Failure> {
    let mut stopped = stop.subscribe();
    let mut from = tokio::select! {
        start = source.start() => start?,
        _ = stopped.wait_for(|is_set| *is_set) => return Ok(()),
    };
    let client = source.client.in_one_history(from.seen.clone());
    loop {
        let ((pages, queued), mut read) = (mpsc::channel(1), Ok(()));
        let reading = async {
            read = source.read_into(&client, from.clone(), pages).await;
            if read.is_err() {
                stop.send_replace(true);
            }
            pending().await
        };
        // A task of its own, so that one page is parsed while the envelopes of another are written.
        let (mut sending, mut stopped) = (JoinSet::new(), stop.subscribe());
        sending.spawn(async move { (receiver.send_all(queued, &mut stopped).await, receiver) });
        let sent = tokio::select! {
            biased;
            sent = sending.join_next() => sent,
            never = reading => never,
        };
        let Some(Ok((ended, returned))) = sent else {
            return Err(Failure::Undecided("internal error: the forwarder panicked".to_owned()));
        };
        receiver = returned;
        match ended {
            Ended::Stale(next) if read.is_ok() => from.next = next,
            _ => return read,
        }
    }
}

async fn listen(address: Option<&str>) -> Result<Option<TcpListener>, Failure> {
    let Some(address) = address else { return Ok(None) };
    let failed = |error| Failure::Usage(format!("--monitor-addr: cannot listen on {address}: {error}"));
    let socket = TcpListener::bind(address).await.map_err(failed)?;
    bar::say(&format!("serving metrics at http://{}/metrics", socket.local_addr().map_err(failed)?));
    Ok(Some(socket))
}

/// Returns when nothing has moved for this long.
async fn stalled(metrics: &Metrics, timeout: Duration) -> Failure {
    while metrics.progressed_at().elapsed() < timeout {
        sleep_until(metrics.progressed_at() + timeout).await;
    }
    let why =
        format!("no progress for {} s (--timeout); run the command again to resume", timeout.as_secs_f64());
    ClientError::local(TIMED_OUT, why).into()
}
