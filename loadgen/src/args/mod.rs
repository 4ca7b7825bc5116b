//! The command line: what can be asked for. `plan` says what it means and what does not go together.

pub mod spawn;
pub mod text;

use std::{path::PathBuf, time::Duration};

use clap::{Args, Parser, Subcommand, ValueEnum};
use input::events::StreamName;

use self::{
    spawn::Spawn,
    text::{key_prefix, prefix, rate, ratio, time, time_or_none},
};
use crate::{
    URL_DEFAULT,
    commands::{
        check::CheckArgs,
        compare::CompareArgs,
        merge::MergeArgs,
        tune::{TuneArgs, profiles::ProfilesArgs},
    },
    engine::{
        corpus::Input,
        http::Patience,
        peer::command::PeerArgs,
        run::Protocol,
        run::pacing::Arrivals,
        searches::QueryArgs,
        workload::{forms::Form, keys::Order, requests::Format, values::Sizes},
    },
    measure::judge::Thresholds,
};

/// Load generator and benchmark for Scribe Ledger; also verifies that no acknowledged write is lost.
#[derive(Debug, Parser)]
#[command(name = "scribe-loadgen", version, arg_required_else_help = true, after_help = EXIT_CODES)]
pub struct Cli {
    /// File containing the API key [default: the key in SCRIBE_API_KEY].
    #[arg(long, global = true, value_name = "FILE", help_heading = "Connection options", display_order = 99)]
    pub api_key_file: Option<PathBuf>,
    /// Encoding of a file of records or events that has no byte-order mark, such as windows-1252.
    #[arg(long, global = true, value_name = "NAME", value_parser = base::wire::text::parse_encoding)]
    #[arg(display_order = 98)]
    pub encoding: Option<&'static base::wire::text::Encoding>,
    #[command(flatten)]
    pub tls: client::TlsFiles,
    #[command(subcommand)]
    pub command: Command,
}

const EXIT_CODES: &str = "\
Exit codes:
    0  success: all checks passed
    1  failure: no responses, an acknowledged write lost or wrong, a target or threshold missed, or most requests failed
    2  usage error; nothing was run
  130  interrupted by Ctrl-C (143 for SIGTERM, 129 for SIGHUP); partial results are reported";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Benchmark event ingestion, with generated events or the lines of a file.
    ///
    /// A file is sent once, or repeatedly with --count or --duration.
    Events(EventsArgs),
    /// Benchmark single writes: PUT /{key}.
    Put(PutArgs),
    /// Benchmark bulk writes: POST /api/v1/batch.
    Bulk(BulkArgs),
    /// Benchmark single reads: GET /{key}.
    Get(GetArgs),
    /// Benchmark a mix of single reads and writes.
    Mixed(MixedArgs),
    /// Benchmark conditional writes (compare-and-swap).
    Cas(CasArgs),
    /// Benchmark an embedded ledger in this process, without a server.
    Embedded(EmbeddedArgs),
    /// Run the same benchmark against Redis, PostgreSQL, NATS JetStream or etcd.
    Peer(PeerArgs),
    /// Bulk load an NDJSON file exactly once, retrying through crashes and overload.
    Load(LoadArgs),
    /// Check that the server has every record of an NDJSON file or a write journal; exits 1 on a mismatch.
    Verify(VerifyArgs),
    /// Check this build against its performance targets, or a running cluster against your own, or find its capacity;
    /// exits 1 if a target is missed.
    Check(CheckArgs),
    /// Compare runs that were saved with --json; with --worse-max, exits 1 on a regression.
    Compare(CompareArgs),
    /// Join the saved runs of several generators into one.
    Merge(MergeArgs),
    /// Benchmark settings on this machine, and write those that measurably help to a TOML file.
    Tune(TuneArgs),
    /// Compare each tuning profile with a baseline, on the profile's intended workload.
    Profiles(ProfilesArgs),
}

impl Command {
    /// The flags of a workload that needs a ledger's servers.
    pub const fn common(&self) -> Option<&Common> {
        match self {
            Self::Events(EventsArgs { common, .. })
            | Self::Put(PutArgs { common, .. })
            | Self::Bulk(BulkArgs { common, .. })
            | Self::Get(GetArgs { common, .. })
            | Self::Mixed(MixedArgs { common, .. })
            | Self::Cas(CasArgs { common, .. }) => Some(common),
            _ => None,
        }
    }
}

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
pub struct PutArgs {
    #[command(flatten)]
    pub writing: Writing,
    #[command(flatten)]
    pub common: Common,
}

#[derive(Debug, Args)]
pub struct BulkArgs {
    #[command(flatten)]
    pub writing: Writing,
    /// Records in one request.
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u32).range(1..))]
    pub batch: u32,
    /// With --protocol grpc: make each request an Append stream of this many batches, instead of one Batch.
    #[arg(long, value_name = "BATCHES", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(conflicts_with_all = ["file", "verify", "journal"])]
    pub append: Option<u16>,
    /// Request body format [default: binary].
    #[arg(long, value_enum)]
    pub format: Option<Format>,
    /// Send the records of this NDJSON file (plain, gzip or zstd) once, or repeatedly with --count or --duration.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["format", "keys", "key_space"])]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub footprint: Footprint,
    #[command(flatten)]
    pub common: Common,
}

#[derive(Debug, Args)]
pub struct Footprint {
    /// At the end, wait until all records are archived, then report CPU time, bytes stored and bytes written per record.
    /// Requires a node on this machine.
    #[arg(long, conflicts_with_all = ["sweep", "warmup"])]
    pub storage: bool,
    /// At the end, seal the ledger, and also report the rate until all is sealed; with tiered storage, until all is archived and
    /// evicted. Requires an admin's key. Implied by --storage.
    #[arg(long, conflicts_with = "sweep")]
    pub lasting: bool,
}

#[derive(Debug, Args)]
pub struct EventsArgs {
    /// The stream to append to.
    #[arg(long, value_name = "NAME", default_value = "loadgen")]
    pub stream: StreamName,
    /// Events per request; --fleet changes the default to 100.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    #[arg(default_value_if("fleet", "true", "100"))]
    pub batch: u32,
    /// Simulate a fleet of 64 busy senders (batches of audit events) and a quarter as many quiet senders (single events).
    /// Quiet senders write to the stream NAME-quiet. --connections, --batch, --shape and --rate apply to the busy senders.
    /// With --rate or --count, every sender makes the same number of requests.
    #[arg(long, conflicts_with_all = ["keyed", "print", "storage", "lasting", "sweep"])]
    pub fleet: bool,
    /// Ingestion protocol to send the events with.
    #[arg(long, value_enum, default_value_t, conflicts_with_all = ["keyed", "print"])]
    pub form: Form,
    #[command(flatten)]
    pub input: Input,
    #[command(flatten)]
    pub footprint: Footprint,
    /// Print the events instead of sending them: one pass over the input, or --count events.
    #[arg(long, conflicts_with_all = ["duration", "verify", "storage", "lasting", "json", "report", "sweep", "query"])]
    #[arg(conflicts_with_all = ["spawn", "profile", "rtt", "fault", "node_binary"])]
    pub print: bool,
    /// At the end, read the stream back and report the read rate; exits 1 when an event is lost or wrong.
    #[arg(long, conflicts_with = "keyed")]
    pub verify: bool,
    #[command(flatten)]
    pub searches: QueryArgs,
    #[command(flatten)]
    pub common: Common,
}

#[derive(Debug, Args)]
pub struct Fill {
    /// Write every key before the run. Otherwise reads may find no value; such reads are counted separately.
    #[arg(long)]
    pub fill: bool,
}

#[derive(Debug, Args)]
pub struct GetArgs {
    #[command(flatten)]
    pub reading: Reading,
    #[command(flatten)]
    pub common: Common,
}

#[derive(Debug, Args)]
pub struct MixedArgs {
    #[command(flatten)]
    pub reading: Reading,
    #[command(flatten)]
    pub truthful: Truthful,
    /// Fraction of requests that are reads, from 0 to 1.
    #[arg(long, default_value_t = 0.5, value_parser = ratio)]
    pub read_ratio: f64,
    #[command(flatten)]
    pub common: Common,
}

#[derive(Debug, Args)]
pub struct CasArgs {
    #[command(flatten)]
    pub writing: Writing,
    /// Only create new keys: send If-None-Match: * with every write.
    #[arg(long)]
    pub create_only: bool,
    #[command(flatten)]
    pub common: Common,
}

#[derive(Debug, Args)]
pub struct EmbeddedArgs {
    /// Ledger directory, kept after the run [default: a temporary directory, removed at the end].
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Write to a --dir that has other data, without asking.
    #[arg(long)]
    pub yes: bool,
    /// Number of threads, each making one call at a time.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=1024))]
    #[arg(help_heading = "Load options")]
    pub threads: u16,
    /// Records per write; each thread buffers its writes until the batch is full.
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub batch: u32,
    /// Fraction of operations that are reads, from 0 to 1.
    #[arg(long, default_value_t = 0.0, value_parser = ratio)]
    pub read_ratio: f64,
    #[command(flatten)]
    pub fill: Fill,
    #[command(flatten)]
    pub values: Values,
    #[command(flatten)]
    pub choice: KeyChoice,
    #[command(flatten)]
    pub length: Length,
    /// At the end, open the directory again and read every acknowledged write; exits 1 when one is lost or wrong.
    #[arg(long)]
    pub verify: bool,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Debug, Args)]
pub struct LoadArgs {
    /// NDJSON file in the format of POST /api/v1/batch (plain, gzip or zstd).
    pub file: PathBuf,
    /// Append each line to this stream as one event, whether or not it is JSON. Blank lines are skipped.
    #[arg(long, value_name = "NAME")]
    pub stream: Option<StreamName>,
    /// Server URL. Of a comma-separated list, the first is used.
    #[arg(
        long,
        value_name = "URL",
        env = "SCRIBE_SERVER",
        hide_env_values = true,
        default_value = URL_DEFAULT
    )]
    #[arg(help_heading = "Connection options")]
    pub url: String,
    /// Records in one request.
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u64).range(1..))]
    pub chunk_records: u64,
    /// Number of connections; with more than one, records may be stored out of order.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub connections: u16,
    /// Require records to be stored in file order; needs --connections 1.
    #[arg(long)]
    pub in_order: bool,
    /// Start at this line of the file. Use this to resume a load after its idempotency keys have expired on the server.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub from_line: u64,
    /// Use PREFIX-0, PREFIX-1, … as idempotency keys [default: derived from the file name and each chunk's content].
    #[arg(long, value_name = "PREFIX", value_parser = key_prefix)]
    pub key_prefix: Option<String>,
    /// Abort after retrying a chunk for this long.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
    pub give_up: Duration,
    /// Request timeout.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
    #[arg(help_heading = "Connection options")]
    pub timeout: Duration,
    /// Print one line of JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// The NDJSON file that was loaded without --stream. Its keys must be unique, and the ledger must have no later records.
    #[arg(required_unless_present = "journal")]
    pub file: Option<PathBuf>,
    /// Verify every acknowledged write in this journal, using linearizable reads. Cannot be combined with an NDJSON file,
    /// --consistency, --connections, --first-seq or --in-order.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["file", "first_seq", "in_order", "connections", "consistency"])]
    pub journal: Option<PathBuf>,
    /// Server URLs, comma-separated. Without --journal, the first is used [default: the URL in the journal, or http://127.0.0.1:8001].
    #[arg(
        long,
        value_name = "URL",
        env = "SCRIBE_SERVER",
        hide_env_values = true,
        help_heading = "Connection options"
    )]
    pub url: Option<String>,
    /// Number of connections.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..))]
    pub connections: u16,
    /// Expected sequence number of the file's first record.
    #[arg(long, default_value_t = 0)]
    pub first_seq: u64,
    /// Also check that the records are stored in file order.
    #[arg(long)]
    pub in_order: bool,
    #[command(flatten)]
    pub reads: Reads,
    #[command(flatten)]
    pub patience: Waiting,
    /// Print one line of JSON.
    #[arg(long)]
    pub json: bool,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_arguments_fit_together() {
        Cli::command().debug_assert();
    }

    #[test]
    fn connection_options_are_the_last_heading() {
        let mut cli = Cli::command();
        cli.build();
        for command in cli.get_subcommands_mut().filter(|command| command.get_name() != "help") {
            let help = command.render_help().to_string();
            let last = help.lines().rfind(|line| line.ends_with(':') && !line.starts_with(' '));
            assert_eq!(last, Some("Connection options:"), "{help}");
        }
    }

    /// What a journal refuses was once not to be read anywhere.
    #[test]
    fn what_does_not_go_with_a_journal_is_told() {
        let mut cli = Cli::command();
        let help = cli.find_subcommand_mut("verify").unwrap().render_long_help().to_string();
        let journal = help.split("--journal").nth(1).unwrap().split("--connections <").next().unwrap();
        for flag in
            [&["--consistency", "stale"][..], &["--connections", "2"], &["--first-seq", "1"], &["--in-order"]]
        {
            let refused = [&["scribe-loadgen", "verify", "--journal", "j"], flag].concat();
            assert!(Cli::command().try_get_matches_from(refused).is_err(), "{flag:?}");
            assert!(journal.contains(flag[0]), "{journal}");
        }
    }
}
