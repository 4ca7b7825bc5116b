//! The groups of flags that several commands have.

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum};

use super::{
    spawn::Spawn,
    text::{prefix, rate, time, time_or_none},
};
use crate::{
    URL_DEFAULT,
    engine::{
        http::Patience,
        run::{Protocol, pacing::Arrivals},
        workload::{keys::Order, values::Sizes},
    },
    measure::judge::Thresholds,
};

/// What every run has. Flatten it last: clap orders headings by their first flag, and the connection options end the help.
#[derive(Debug, Args)]
pub struct Common {
    #[command(flatten)]
    pub choice: KeyChoice,
    #[command(flatten)]
    pub length: Length,
    /// Number of connections [default: 4 for bulk and for events without --fleet, otherwise 64; with --rate or --sweep, up to
    /// 512 as the rate needs].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..), help_heading = "Load options")]
    pub connections: Option<u16>,
    /// Pipelined requests per HTTP/1.1 connection; the server handles them in order [default: 1].
    #[arg(long, value_name = "DEPTH", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(help_heading = "Load options")]
    pub pipeline: Option<u16>,
    /// Concurrent requests per HTTP/2 connection [default: 16].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(help_heading = "Load options")]
    pub streams: Option<u16>,
    /// Number of load generator threads; leave enough cores for a local server.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(help_heading = "Load options")]
    pub threads: u16,
    #[command(flatten)]
    pub pacing: Pacing,
    #[command(flatten)]
    pub output: Output,
    /// Process ID of the server, for measuring its resource usage [default: detected on this machine].
    #[arg(long, value_name = "PID", help_heading = "Output options")]
    pub server_pid: Option<u32>,
    #[command(flatten)]
    pub spawn: Spawn,
    /// Server URLs, comma-separated or repeated; connections are spread across them [default: SCRIBE_SERVER, or
    /// http://127.0.0.1:8001].
    #[arg(long, value_name = "URL", value_delimiter = ',', help_heading = "Connection options")]
    url: Vec<String>,
    /// Write to a ledger that has other data, without asking.
    #[arg(long, help_heading = "Connection options")]
    pub yes: bool,
    /// Connect to the leader (found with GET /leader), and look it up again after a rejection or disconnect.
    #[arg(long, help_heading = "Connection options")]
    pub leader_aware: bool,
    /// API to use; grpc uses scribe.v1 and implies --http 2.
    #[arg(long, value_enum, default_value_t = Protocol::Http, help_heading = "Connection options")]
    pub protocol: Protocol,
    /// HTTP version: 1 is HTTP/1.1, 2 is HTTP/2 with prior knowledge.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    #[arg(help_heading = "Connection options")]
    pub http: u8,
    #[command(flatten)]
    pub patience: Waiting,
}

impl Common {
    /// The servers, which are not known yet with `--spawn`. clap would take `SCRIBE_SERVER` for a `--url` that conflicts with it.
    pub fn urls(&self) -> Vec<String> {
        if self.spawn.members.is_some() || !self.url.is_empty() {
            return self.url.clone();
        }
        let urls = std::env::var_os("SCRIBE_SERVER").unwrap_or_else(|| URL_DEFAULT.into());
        urls.to_string_lossy().split(',').map(str::to_owned).collect()
    }
}

/// How long a run goes on.
#[derive(Debug, Args)]
pub struct Length {
    /// Stop after this many records.
    #[arg(long, conflicts_with = "duration", value_parser = clap::value_parser!(u64).range(1..))]
    #[arg(help_heading = "Load options")]
    pub count: Option<u64>,
    /// Stop after this time, such as 10, 10s, 500ms or 2m [default: 10s, or 3s per step with --sweep].
    #[arg(long, value_name = "TIME", value_parser = time, help_heading = "Load options")]
    pub duration: Option<Duration>,
    /// Run this long before measuring.
    #[arg(long, value_name = "TIME", default_value = "0", value_parser = time_or_none)]
    #[arg(help_heading = "Load options")]
    pub warmup: Duration,
}

/// Which keys are written and read.
#[derive(Debug, Args)]
pub struct KeyChoice {
    /// Prefix for generated keys, which separates them from your own; '' for none [default: loadgen-].
    #[arg(long, value_name = "TEXT", value_parser = prefix, help_heading = "Data options")]
    prefix: Option<String>,
    /// Key size in bytes, excluding the prefix.
    #[arg(long, default_value_t = 16, help_heading = "Data options")]
    pub key_bytes: usize,
    /// Key distribution: sequential, uniform, or `zipfian[:EXPONENT]` [default: uniform for get and cas, otherwise
    /// sequential].
    ///
    /// With uniform, writes visit every key once per pass in random order, and reads pick keys at random. With zipfian, the
    /// frequent keys are spread over the key space; the default exponent is 0.99.
    #[arg(long, value_name = "ORDER", help_heading = "Data options")]
    pub keys: Option<Order>,
    /// Number of distinct keys [default: unlimited for sequential writes, --count for uniform writes, 10000 for cas,
    /// otherwise 1000000].
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..), help_heading = "Data options")]
    pub key_space: Option<u64>,
    /// Random seed; the same seed generates the same data.
    #[arg(long, default_value_t = 1, help_heading = "Data options")]
    pub seed: u64,
}

impl KeyChoice {
    pub fn prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or("loadgen-")
    }

    /// Whether `--prefix` asks for one.
    pub fn names_a_prefix(&self) -> bool {
        self.prefix.as_ref().is_some_and(|prefix| !prefix.is_empty())
    }
}

/// How a run is judged and shown.
#[derive(Debug, Args)]
pub struct Output {
    #[command(flatten)]
    pub thresholds: Thresholds,
    /// Print one line of JSON.
    #[arg(long, help_heading = "Output options")]
    pub json: bool,
    /// Write an HTML report with charts to this file.
    #[arg(long, value_name = "FILE.html", help_heading = "Output options")]
    pub report: Option<PathBuf>,
    /// Do not print progress, except on a terminal.
    #[arg(long, help_heading = "Output options")]
    pub quiet: bool,
}

/// How long servers are borne with.
#[derive(Clone, Copy, Debug, Args)]
pub struct Waiting {
    /// Request timeout; a write that times out has an unknown outcome.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
    #[arg(help_heading = "Connection options")]
    pub timeout: Duration,
    /// Abort if the server sends no responses for this long.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
    #[arg(help_heading = "Connection options")]
    pub stall: Duration,
}

impl From<Waiting> for Patience {
    fn from(waiting: Waiting) -> Self {
        Self { timeout: waiting.timeout, stall: waiting.stall }
    }
}

/// Closed loop, open loop, or a search.
#[derive(Debug, Args)]
pub struct Pacing {
    /// Send this many requests per second in total, regardless of response times (open loop). Latency is measured from each
    /// request's scheduled send time.
    #[arg(long, value_name = "PER_SEC", value_parser = rate, help_heading = "Rate options")]
    pub rate: Option<f64>,
    /// Spacing of requests with --rate or --sweep [default: constant].
    #[arg(long, value_enum, help_heading = "Rate options")]
    pub arrivals: Option<Arrivals>,
    /// Increase the rate in steps to find the highest rate that the server sustains.
    #[arg(long, conflicts_with_all = ["rate", "count"], help_heading = "Rate options")]
    pub sweep: bool,
    /// Starting rate of a sweep, in requests per second [default: 100].
    #[arg(long, value_name = "PER_SEC", value_parser = rate, help_heading = "Rate options")]
    pub from: Option<f64>,
    /// Maximum rate of a sweep, in requests per second [default: 1000000].
    #[arg(long, value_name = "PER_SEC", value_parser = rate, help_heading = "Rate options")]
    pub to: Option<f64>,
}

#[derive(Debug, Args)]
pub struct Values {
    /// Value size, or a range of uniformly distributed sizes, such as 1MiB or 50..4KiB.
    #[arg(long, value_name = "BYTES", default_value = "100", help_heading = "Data options")]
    pub value_bytes: Sizes,
}

/// Whether what is acknowledged is looked for afterwards.
#[derive(Debug, Args)]
pub struct Truthful {
    /// Record acknowledged writes in this new file, for `verify --journal`. A write is counted only after its journal entry
    /// is on disk.
    #[arg(long, value_name = "FILE")]
    pub journal: Option<PathBuf>,
    /// At the end, read back every acknowledged write; exits 1 when one is lost or wrong.
    #[arg(long)]
    pub verify: bool,
}

#[derive(Debug, Args)]
pub struct Reads {
    /// Read consistency level [default: linearizable].
    #[arg(long, value_enum)]
    pub consistency: Option<Consistency>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Consistency {
    Linearizable,
    Lease,
    Stale,
}

impl Consistency {
    /// What it is as a query.
    pub const fn query(this: Option<Self>) -> &'static str {
        match this {
            None => "",
            Some(Self::Linearizable) => "?consistency=linearizable",
            Some(Self::Lease) => "?consistency=lease",
            Some(Self::Stale) => "?consistency=stale",
        }
    }
}

#[derive(Debug, Args)]
pub struct Writing {
    #[command(flatten)]
    pub values: Values,
    #[command(flatten)]
    pub truthful: Truthful,
}

#[derive(Debug, Args)]
pub struct Reading {
    #[command(flatten)]
    pub values: Values,
    #[command(flatten)]
    pub reads: Reads,
    #[command(flatten)]
    pub fill: Fill,
}

#[derive(Debug, Args)]
pub struct Fill {
    /// Write every key before the run. Otherwise reads may find no value; such reads are counted separately.
    #[arg(long)]
    pub fill: bool,
}
