//! `scribe witness`: cosigns checkpoints of logs as long as each has one history.
//!
//! Takes arguments, finds out whose signatures to believe, and serves until it is told to stop.

mod service;

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use base::{
    config::LoggingConfig,
    env::real::real_env,
    logging::{self, LogWriter},
};
use clap::Args;
use client::Client;
use engine::witness::{Keeper, PinnedLedger};
use futures_util::future::{Either, join_all, select};
use proof::key::VerifierKey;
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    time::sleep,
};
use types::error::{Code, Error};

use super::{Asking, Failure, print::Printer, runtime_beside};

/// How often a ledger is asked for its keys: members come and go.
const ASK_EVERY: Duration = Duration::from_secs(10);

/// How soon again when it has not answered.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct WitnessArgs {
    /// Directory for the witness's key and the newest checkpoint of each log.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Witness name, such as example.com/w1; required on the first start.
    #[arg(long)]
    name: Option<String>,
    /// Listen address.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8101")]
    listen: String,
    /// Log to cosign; repeatable. Pass its verifier key (name+id+base64), or a node's URL to fetch the keys of all members.
    /// A URL is pinned to the ledger named ORIGIN, or else to the first ledger seen there.
    #[arg(long, value_name = "KEY|[ORIGIN=]URL", value_parser = log, required_unless_present = "print_key")]
    log: Vec<Log>,
    /// Print the witness's public key, which logs and verifiers need, and exit.
    #[arg(long)]
    print_key: bool,
}

/// A log as it was named.
#[derive(Clone, Debug)]
enum Log {
    Key(VerifierKey),
    Ledger { url: String, origin: Option<String> },
}

fn log(text: &str) -> Result<Log, String> {
    if !text.contains("://") {
        return text.parse().map(Log::Key).map_err(|error| format!("{error}"));
    }
    let (origin, url) = match text.rsplit_once('=') {
        Some(("", _)) => return Err("the origin before = is empty".to_owned()),
        Some((origin, url)) => (Some(origin.to_owned()), url),
        None => (None, text),
    };
    Ok(Log::Ledger { url: url.to_owned(), origin })
}

fn failure(error: &Error) -> Failure {
    match error.code() {
        Code::InvalidConfig => Failure::Usage(error.message().to_owned()),
        _ => Failure::Undecided(error.to_string()),
    }
}

pub(super) fn run<W: io::Write>(
    args: &WitnessArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    // The parser of arguments would repeat an invalid URL with its password.
    for log in &args.log {
        if let Log::Ledger { url, .. } = log {
            Client::new(url).map_err(|error| Failure::Usage(format!("--log: {error}")))?;
        }
    }
    let keeper =
        Keeper::open(real_env(), &args.dir, args.name.as_deref()).map_err(|error| failure(&error))?;
    if args.print_key {
        return Ok(printer.text(&format!("{}\n", keeper.key()))?);
    }
    let log = LogWriter::start(io::stderr()).map_err(|error| Failure::Undecided(error.to_string()))?;
    logging::init(&LoggingConfig::default(), &log).map_err(|error| failure(&error))?;
    let served = runtime_beside()?.block_on(serve(Arc::new(keeper), args, asking));
    log.flush();
    served
}

async fn serve(keeper: Arc<Keeper>, args: &WitnessArgs, asking: &Asking) -> Result<(), Failure> {
    let system = |what: &str, error: io::Error| Failure::Undecided(format!("{what}: {error}"));
    let mut terminate =
        signal(SignalKind::terminate()).map_err(|e| system("installing signal handlers", e))?;
    let mut interrupt =
        signal(SignalKind::interrupt()).map_err(|e| system("installing signal handlers", e))?;
    let listener = TcpListener::bind(&args.listen)
        .await
        .map_err(|e| system(&format!("listening on {}", args.listen), e))?;
    let bound = listener.local_addr().map_err(|e| system("listening", e))?;

    let mut ledgers = Vec::new();
    for log in &args.log {
        match log {
            Log::Key(key) => keeper.believe([key.clone()]),
            Log::Ledger { url, origin } => ledgers.push((url, origin.clone())),
        }
    }
    // Pins are loaded last, because the given keys take precedence.
    let mut follow = Vec::new();
    for (url, origin) in ledgers {
        let ledger = PinnedLedger::open(real_env(), &args.dir, asking.client_of(url)?, origin, &keeper);
        follow.push(follow_keys(&keeper, url, ledger.map_err(|error| failure(&error))?));
    }
    tracing::event!(target: logging::READY, tracing::Level::INFO, addr = %bound, key = %keeper.key(), "the witness is ready");
    let stop = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    let served = keeper.clone();
    let answer = move |request| service::answer(served.clone(), request);
    let serving = Box::pin(super::listener::serve(listener, answer, stop));
    if let Either::Right(_) = select(serving, Box::pin(keep_on(join_all(follow)))).await {
        return Err(Failure::Undecided("the witness stopped unexpectedly".to_owned()));
    }
    Ok(())
}

/// What is done beside serving never ends it.
async fn keep_on(work: impl Future) {
    work.await;
    std::future::pending().await
}

/// Believes the keys that a ledger names, and those that it names later.
async fn follow_keys(keeper: &Keeper, url: &str, mut ledger: PinnedLedger) {
    let mut logged = None;
    loop {
        let error = ledger.refresh(keeper).await.err().map(|error| error.to_string());
        if error.is_some() && error != logged {
            base::warn!(
                url,
                error = error.as_deref(),
                "failed to fetch or validate the node's verifier keys; retrying"
            );
        }
        logged = error;
        sleep(if logged.is_none() { ASK_EVERY } else { ASK_AGAIN_AFTER }).await;
    }
}
