//! `scribe witness`: cosigns checkpoints of logs as long as each has one history.
//!
//! Takes arguments, finds out whose signatures to believe, and serves until it is told to stop.

mod service;

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use clap::Args;
use futures_util::future::{Either, join_all, select};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    time::sleep,
};

use super::{Asking, Failure, print::Printer, runtime_beside};
use crate::{
    client::Client,
    config::LoggingConfig,
    env::real::real_env,
    error::{Code, Error},
    logging::{self, LogWriter},
    proof::key::VerifierKey,
    verify::keys,
    witness::Keeper,
};

/// How often a ledger is asked for its keys: members come and go.
const ASK_EVERY: Duration = Duration::from_secs(60);

/// How soon again when it has not answered.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct WitnessArgs {
    /// Where the witness keeps its key and the newest checkpoint of each log.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Its name, as in example.com/w1; needed for a new one.
    #[arg(long)]
    name: Option<String>,
    /// Where logs reach the witness.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8101")]
    listen: String,
    /// A log to cosign for: its verifier key, name+id+base64, or the URL of a ledger's node, which is asked for the keys of
    /// all members. May be given several times.
    #[arg(long, value_name = "KEY|URL", value_parser = log, required_unless_present = "print_key")]
    log: Vec<Log>,
    /// Print the witness's own key, which logs and verifiers need, and end.
    #[arg(long)]
    print_key: bool,
}

/// A log as it was named.
#[derive(Clone, Debug)]
enum Log {
    Key(VerifierKey),
    Ledger(String),
}

fn log(text: &str) -> Result<Log, String> {
    match text.contains("://") {
        true => Client::new(text).map(|_| Log::Ledger(text.to_owned())).map_err(|error| error.to_string()),
        false => text.parse().map(Log::Key).map_err(|error| format!("{error}")),
    }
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
    let mut terminate = signal(SignalKind::terminate()).map_err(|e| system("catching signals", e))?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(|e| system("catching signals", e))?;
    let listener = TcpListener::bind(&args.listen)
        .await
        .map_err(|e| system(&format!("listening on {}", args.listen), e))?;
    let bound = listener.local_addr().map_err(|e| system("listening", e))?;

    let mut ledgers = Vec::new();
    for log in &args.log {
        match log {
            Log::Key(key) => keeper.believe([key.clone()]),
            Log::Ledger(url) => ledgers.push((url, asking.client_of(url)?)),
        }
    }
    let follow = ledgers.iter().map(|(url, client)| follow_keys(&keeper, url, client));
    tracing::info!(target: logging::READY, addr = %bound, key = %keeper.key(), "the witness is ready");
    let stop = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    let serving = Box::pin(service::serve(listener, keeper.clone(), stop));
    if let Either::Right(_) = select(serving, Box::pin(keep_on(join_all(follow)))).await {
        return Err(Failure::Undecided("the witness has ended by itself".to_owned()));
    }
    Ok(())
}

/// What is done beside serving never ends it.
async fn keep_on(work: impl Future) {
    work.await;
    std::future::pending().await
}

/// Believes the keys that a ledger names, and those that it names later.
async fn follow_keys(keeper: &Keeper, url: &str, client: &Client) {
    let mut is_silent = false;
    loop {
        let named = client.get_json("/api/v1/keys").await.map_err(|error| error.to_string());
        let asked = match named.and_then(|named| keys(named).map_err(|error| error.to_string())) {
            Ok(named) => {
                keeper.believe(named);
                is_silent = false;
                true
            }
            Err(error) => {
                if !std::mem::replace(&mut is_silent, true) {
                    tracing::warn!(url, error, "the ledger does not name its keys; it is asked again");
                }
                false
            }
        };
        sleep(if asked { ASK_EVERY } else { ASK_AGAIN_AFTER }).await;
    }
}
