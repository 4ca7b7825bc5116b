//! `scribe-loadgen peer`: what its arguments mean, and how what was acknowledged is counted afterwards.
//!
//! Keys and values are those of the other workloads. `http://` is ours, by the same flags, so that a comparison is one
//! command line with another URL.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{Args, ValueEnum};
use http::Uri;
use serde_json::{Map, Value as Json};

use super::Peer;
use crate::{
    args::{Length, Output, Values, Waiting},
    engine::{
        http::Target,
        ledger,
        plan::Task,
        run::{Http, Limit, Plan, Protocol, Workload},
        workload::{
            Records,
            keys::{Keys, Order},
            requests::Format,
            values,
        },
    },
    measure::measured::Truth,
};

const KEY_BYTES: usize = 16;
const DURATION_DEFAULT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub struct PeerArgs {
    /// Server URL, with :PORT: redis://HOST, `postgres://[USER@]HOST[/DATABASE]`, nats://HOST, etcd://HOST, or http://HOST
    /// for scribe-node. Pass several URLs to spread connections across a cluster.
    ///
    /// The test data is not removed afterwards: 16-digit keys, or a PostgreSQL table or NATS stream named scribe_loadgen.
    /// The server must not require a password.
    #[arg(required = true, value_name = "URL")]
    pub url: Vec<String>,
    /// What each request does.
    #[arg(long, value_enum, default_value_t = Load::Single)]
    pub workload: Load,
    /// Number of connections, each with one request in flight [default: 4 for bulk, otherwise 64].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..), help_heading = "Load options")]
    pub connections: Option<u16>,
    /// Records per request in the bulk workload.
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub batch: u32,
    /// Number of keys to write before the read workload starts.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    #[arg(help_heading = "Data options")]
    pub key_space: u64,
    /// Random seed for keys and values [default: different for each run, so that no key is written twice].
    #[arg(long, help_heading = "Data options")]
    pub seed: Option<u64>,
    /// Number of load generator threads; leave enough cores for a local server.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(help_heading = "Load options")]
    pub threads: u16,
    #[command(flatten)]
    pub values: Values,
    #[command(flatten)]
    pub length: Length,
    #[command(flatten)]
    pub output: Output,
    #[command(flatten)]
    pub patience: Waiting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Load {
    /// Writes one record.
    Single,
    /// Writes many records, using the system's bulk method: a batch, MSET, COPY, a transaction or pipelined publishing.
    Bulk,
    /// Reads the newest value of a key, linearizable.
    Read,
}

impl Load {
    const fn name(self) -> &'static str {
        match self {
            Self::Single => "single",
            Self::Bulk => "bulk",
            Self::Read => "read",
        }
    }
}

/// Who is asked, and where; `None` is ours.
fn resolve(url: &str) -> Result<(Option<Peer>, Target), String> {
    let bad = |why: &str| format!("{}: {why}", base::config::url_secrets::hide(url));
    let uri: Uri = url.parse().map_err(|_| bad("invalid URL"))?;
    let (user, host) = match uri.authority().map(|authority| authority.as_str()) {
        None => return Err(bad("invalid URL: missing host")),
        Some(authority) => {
            authority.rsplit_once('@').map_or((None, authority), |(user, host)| (Some(user), host))
        }
    };
    let database = uri.path().trim_start_matches('/');
    let (peer, port) = match uri.scheme_str().unwrap_or_default() {
        "http" | "https" => return Ok((None, Target::resolve(url)?)),
        "redis" => (Peer::Redis, 6379),
        "nats" => (Peer::Nats, 4222),
        "etcd" => (Peer::Etcd, 2379),
        "postgres" | "postgresql" => {
            let user = user.unwrap_or("postgres").to_owned();
            let database = if database.is_empty() { user.clone() } else { database.to_owned() };
            (Peer::Postgres { user, database }, 5432)
        }
        _ => return Err(bad("the scheme must be redis, postgres, nats, etcd or, for scribe-node, http")),
    };
    if !matches!(peer, Peer::Postgres { .. }) && (user.is_some() || !database.is_empty()) {
        return Err(bad("only PostgreSQL has a user and a database"));
    }
    if user.is_some_and(|user| user.contains(':')) {
        return Err(bad("passwords are not supported: the server must trust this user"));
    }
    let port = if uri.port().is_some() { String::new() } else { format!(":{port}") };
    Ok((Some(peer), Target::resolve(&format!("http://{host}{port}"))?))
}

/// What the arguments mean.
///
/// # Errors
/// When they do not go together.
pub fn task_of(args: &PeerArgs) -> Result<Task, String> {
    let all = args.url.iter().map(|url| resolve(url)).collect::<Result<Vec<_>, _>>()?;
    let peer = all.first().and_then(|(peer, _)| peer.clone());
    if all.iter().any(|(other, _)| *other != peer) {
        return Err("all URLs must have the same scheme, because they are treated as members of one cluster"
            .to_owned());
    }
    let is_read = args.workload == Load::Read;
    let workload = match args.workload {
        Load::Single => Workload::Put,
        Load::Bulk => Workload::Bulk { records: args.batch.into(), format: Format::Binary },
        Load::Read => Workload::Get,
    };
    let nanos = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
    let seed = args.seed.unwrap_or_else(nanos);
    let keys = Keys::new(KEY_BYTES, is_read.then_some(args.key_space), Order::Uniform, seed)?;
    let connections = args.connections.unwrap_or(if args.workload == Load::Bulk { 4 } else { 64 });
    let duration = args.length.duration.unwrap_or(DURATION_DEFAULT);
    let http = if peer == Some(Peer::Etcd) { Http::Two { streams: 1 } } else { Http::One { depth: 1 } };
    let plan = Plan {
        workload,
        peer,
        targets: all.into_iter().map(|(_, target)| target).collect(),
        leader_aware: false,
        fails_over: false,
        drill: None,
        connections: connections.into(),
        threads: args.threads.into(),
        http,
        pace: None,
        limit: args.length.count.map_or(Limit::Time(duration), Limit::Count),
        warmup: args.length.warmup,
        timeout: args.patience.timeout,
        stall: args.patience.stall,
        last_answers: crate::engine::run::LAST_ANSWERS,
        records: Records { keys, values: values::Values::new(seed, args.values.value_bytes, false) },
        first_write: 0,
        filled: is_read,
        file: None,
        read_query: String::new(),
        protocol: Protocol::Http,
        append_batch: None,
        stream: None,
        corpus: None,
        shipper: None,
        seed,
        server_pid: None,
        keep: false,
        journal: None,
    };
    let about = about(args, &plan);
    let Output { json, report, quiet, thresholds } = &args.output;
    Ok(Task {
        plan,
        fill: is_read,
        verify: false,
        counted: true,
        storage: false,
        lasting: false,
        sweep: None,
        quiet_senders: None,
        query: None,
        thresholds: *thresholds,
        json: *json,
        report: report.clone(),
        quiet: *quiet,
        about,
    })
}

fn about(args: &PeerArgs, plan: &Plan) -> Map<String, Json> {
    let mut about = Map::new();
    let mut say = |key: &str, value: Json| _ = about.insert(key.to_owned(), value);
    say("command", "peer".into());
    say("url", args.url.join(",").into());
    say("workload", args.workload.name().into());
    say("connections", plan.connections.into());
    say("threads", plan.threads.into());
    if !plan.warmup.is_zero() {
        say("warmup_secs", plan.warmup.as_secs_f64().into());
    }
    match args.workload {
        Load::Single => {}
        Load::Bulk => say("batch", args.batch.into()),
        Load::Read => say("key_space", args.key_space.into()),
    }
    say("key_bytes", KEY_BYTES.into());
    say("value_bytes", args.values.value_bytes.to_string().into());
    say("seed", plan.seed.into());
    about
}

/// How many records there are now.
///
/// # Errors
/// When nobody says.
pub async fn count(plan: &Plan) -> Result<u64, String> {
    let mut most = Err("no server was given".to_owned());
    for target in &plan.targets {
        let counted = match &plan.peer {
            Some(peer) => peer.count(target, &plan.records, plan.timeout).await,
            None => ledger::ask(target, plan.timeout).await.and_then(|ledger| {
                ledger.end.ok_or_else(|| format!("{} did not report its record count", ledger.url))
            }),
        };
        // A follower may not have applied yet what others have acknowledged.
        most = match (most, counted) {
            (Ok(most), Ok(count)) => Ok(count.max(most)),
            (Err(_), counted) => counted,
            (most, Err(_)) => most,
        };
    }
    most
}

/// Compares how many records have come with how many were acknowledged.
pub fn compare(acknowledged: u64, before: u64, now: u64) -> Truth {
    let lost = acknowledged.saturating_sub(now.saturating_sub(before));
    Truth { acknowledged, lost, counted: true, ..Truth::default() }
}
