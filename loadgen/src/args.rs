//! The command line: what can be asked for. `plan` says what it means and what does not go together.

pub mod text;

use std::{path::PathBuf, time::Duration};

use clap::{Args, Parser, Subcommand, ValueEnum};
use input::events::StreamName;

use self::text::{key_prefix, prefix, rate, ratio, time, time_or_none};
use crate::{
    check::CheckArgs,
    compare::CompareArgs,
    corpus::Input,
    http::Patience,
    peer::command::PeerArgs,
    run::Protocol,
    run::pacing::Arrivals,
    tune::{TuneArgs, profiles::ProfilesArgs},
    workload::{forms::Form, keys::Order, requests::Format, values::Sizes},
};

/// Load generator and benchmark for Scribe Ledger; also verifies that no acknowledged write is lost.
#[derive(Debug, Parser)]
#[command(name = "scribe-loadgen", version, arg_required_else_help = true, after_help = EXIT_CODES)]
pub struct Cli {
    /// File containing the API key; without it, SCRIBE_API_KEY is used.
    #[arg(long, global = true, value_name = "FILE")]
    pub api_key_file: Option<PathBuf>,
    #[command(flatten)]
    pub tls: client::TlsFiles,
    #[command(subcommand)]
    pub command: Command,
}

const EXIT_CODES: &str = "\
Exit codes:
    0  success: all checks passed
    1  failure: no responses, an acknowledged write lost or wrong, a target missed, or most of a --rate not sent
    2  usage error; nothing was run
  130  ended by Ctrl-C, 143 by SIGTERM, 129 by SIGHUP: what was done until then is reported";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Single writes: PUT /{key}.
    Put(PutArgs),
    /// Bulk writes: POST /api/v1/batch.
    Bulk(BulkArgs),
    /// Send generated events, or any file's lines, to a stream or as keyed records.
    ///
    /// A file is sent once, or repeatedly with --count or --duration.
    Events(EventsArgs),
    /// Reads of single keys: GET /{key}.
    Get(GetArgs),
    /// Single reads and writes.
    Mixed(MixedArgs),
    /// Conditional writes (compare-and-swap): PUT if the key's version is unchanged, otherwise 412.
    Cas(CasArgs),
    /// Writes and reads of a ledger in this process: no server, no HTTP.
    Embedded(EmbeddedArgs),
    /// Run the same benchmark against Redis, PostgreSQL, NATS JetStream or etcd.
    Peer(PeerArgs),
    /// Bulk load an NDJSON file exactly once, retrying through crashes and overload.
    Load(LoadArgs),
    /// Compare an NDJSON file, or a journal of acknowledged writes, with what the server holds; exits 1 when
    /// they differ.
    Verify(VerifyArgs),
    /// Measure this build's performance targets on new nodes, or your own need on a running cluster; exits 1 on a miss.
    Check(CheckArgs),
    /// Set two runs that were saved with --json side by side.
    Compare(CompareArgs),
    /// Try settings on this machine with your records, and write a TOML file of those that help beyond measurement noise.
    Tune(TuneArgs),
    /// Measure each profile against `balanced`, on the workload that it is made for.
    Profiles(ProfilesArgs),
}

/// What every run has.
#[derive(Debug, Args)]
pub struct Common {
    /// The servers, several as a list or with the flag repeated; connections are spread over them.
    #[arg(
        long,
        value_name = "URL",
        env = "SCRIBE_SERVER",
        default_value = "http://127.0.0.1:8001",
        value_delimiter = ','
    )]
    pub url: Vec<String>,
    /// Ask the servers who leads (GET /leader), connect there, and ask again when refused or cut off.
    #[arg(long)]
    pub leader_aware: bool,
    /// Connections [default: 64, bulk and events without --fleet 4; --sweep adds more when it needs them].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub connections: Option<u16>,
    /// How the load is sent; grpc is scribe.v1 and implies --http 2.
    #[arg(long, value_enum, default_value_t = Protocol::Http)]
    pub protocol: Protocol,
    /// HTTP version: 1 is HTTP/1.1, 2 is HTTP/2 with prior knowledge.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    pub http: u8,
    /// Requests in flight on an HTTP/1.1 connection, which the server serves one after the other [default: 1].
    #[arg(long, value_name = "DEPTH", value_parser = clap::value_parser!(u16).range(1..))]
    pub pipeline: Option<u16>,
    /// Streams of an HTTP/2 connection, each with one request in flight [default: 16].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub streams: Option<u16>,
    /// Threads of this program; the server needs the rest of the cores.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub threads: u16,
    #[command(flatten)]
    pub pacing: Pacing,
    #[command(flatten)]
    pub length: Length,
    #[command(flatten)]
    pub patience: Waiting,
    #[command(flatten)]
    pub choice: KeyChoice,
    /// Process id of the server, to measure its cost [default: looked for on this machine].
    #[arg(long, value_name = "PID")]
    pub server_pid: Option<u32>,
    #[command(flatten)]
    pub output: Output,
}

/// How long a run goes on.
#[derive(Debug, Args)]
pub struct Length {
    /// Stop after this many records.
    #[arg(long, conflicts_with = "duration", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Stop after this time, such as 10, 10s, 500ms or 2m [default: 10s; of each step of --sweep 3s].
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub duration: Option<Duration>,
    /// Run this long before measuring.
    #[arg(long, value_name = "TIME", default_value = "0", value_parser = time_or_none)]
    pub warmup: Duration,
}

/// Which keys are written and read.
#[derive(Debug, Args)]
pub struct KeyChoice {
    /// Begin every key with this text, such as loadgen-, to keep the keys apart from a ledger's others.
    #[arg(long, value_name = "TEXT", value_parser = prefix)]
    pub prefix: Option<String>,
    /// Bytes of a key, without its prefix.
    #[arg(long, default_value_t = 16)]
    pub key_bytes: usize,
    /// Which keys: sequential, uniform, or `zipfian[:EXPONENT]` [default: sequential; get, cas uniform].
    ///
    /// Uniform writes take every key once in a random order, then again; uniform reads draw. Zipfian draws, by
    /// default with the exponent 0.99, and spreads its frequent keys over the key space.
    #[arg(long, value_name = "ORDER")]
    pub keys: Option<Order>,
    /// Distinct keys [default: for sequential writes no bound, for uniform ones --count; cas 10000; else 1000000].
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub key_space: Option<u64>,
    /// Makes keys' order and values; the same seed sends the same.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// How a run is shown.
#[derive(Debug, Args)]
pub struct Output {
    /// Print one line of JSON.
    #[arg(long)]
    pub json: bool,
    /// Write a page with plots of the run to this file.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// Say nothing while it runs, unless on a terminal.
    #[arg(long)]
    pub quiet: bool,
}

/// How long servers are borne with.
#[derive(Clone, Copy, Debug, Args)]
pub struct Waiting {
    /// Give a request up when its answer takes this long; what a write has come to is then unknown.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
    pub timeout: Duration,
    /// Give everything up when nothing at all is answered for this long.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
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
    /// Open loop: this many requests a second, of all connections together, whatever the server does; latency
    /// counts from when a request should have been sent.
    #[arg(long, value_name = "PER_SEC", value_parser = rate)]
    pub rate: Option<f64>,
    /// How requests of an open loop are spread [default: constant].
    #[arg(long, value_enum)]
    pub arrivals: Option<Arrivals>,
    /// Raise the rate until the server cannot follow, and find the highest rate that it bears.
    #[arg(long, conflicts_with_all = ["rate", "count"])]
    pub sweep: bool,
    /// A rate is borne while p99 is at most this [default: 10ms].
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub p99_max: Option<Duration>,
    /// Where a sweep begins [default: 100 requests a second].
    #[arg(long, value_name = "PER_SEC", value_parser = rate)]
    pub from: Option<f64>,
    /// Where it ends at the latest [default: 1000000].
    #[arg(long, value_name = "PER_SEC", value_parser = rate)]
    pub to: Option<f64>,
}

#[derive(Debug, Args)]
pub struct Values {
    /// Bytes of a value, or a range of which every length is as likely, such as 1MiB or 50..4KiB.
    #[arg(long, value_name = "BYTES", default_value = "100")]
    pub value_bytes: Sizes,
}

/// Whether what is acknowledged is looked for afterwards.
#[derive(Debug, Args)]
pub struct Truthful {
    /// Write every acknowledged write to this new file, and count it only once it is on disk there.
    #[arg(long, value_name = "FILE")]
    pub journal: Option<PathBuf>,
    /// At the end, read back every acknowledged write; exits 1 when one is lost or wrong.
    #[arg(long)]
    pub verify: bool,
}

#[derive(Debug, Args)]
pub struct Reads {
    /// How fresh reads have to be [the server's default: linearizable].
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
pub struct PutArgs {
    #[command(flatten)]
    pub common: Common,
    #[command(flatten)]
    pub values: Values,
    #[command(flatten)]
    pub truthful: Truthful,
}

#[derive(Debug, Args)]
pub struct BulkArgs {
    #[command(flatten)]
    pub common: Common,
    #[command(flatten)]
    pub values: Values,
    #[command(flatten)]
    pub truthful: Truthful,
    /// Records in one request.
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u32).range(1..))]
    pub batch: u32,
    /// With --protocol grpc: make each request an Append stream of this many batches, instead of one Batch.
    #[arg(long, value_name = "BATCHES", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(conflicts_with_all = ["file", "verify", "journal"])]
    pub append: Option<u16>,
    /// How requests are written [default: binary].
    #[arg(long, value_enum)]
    pub format: Option<Format>,
    /// Send the records of this NDJSON file, plain, gzip or zstd: once, or again and again with --count or --duration.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["format", "keys", "key_space"])]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub footprint: Footprint,
}

#[derive(Debug, Args)]
pub struct Footprint {
    /// At the end, seal, wait for the archive, and report the node's CPU time and the bytes kept and written for each
    /// record. Needs a node on this machine.
    #[arg(long, conflicts_with_all = ["sweep", "warmup"])]
    pub storage: bool,
}

#[derive(Debug, Args)]
pub struct EventsArgs {
    #[command(flatten)]
    pub common: Common,
    /// The stream to append to.
    #[arg(long, value_name = "NAME", default_value = "loadgen")]
    pub stream: StreamName,
    /// Events in one request; 100 with --fleet.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    #[arg(default_value_if("fleet", "true", "100"))]
    pub batch: u32,
    /// Mix senders as a fleet does: 64 busy ones with batches of audit events, and a quarter as many quiet ones with single
    /// events, which go to the stream NAME-quiet. --connections, --batch, --shape and --rate describe the busy ones; with
    /// --rate or --count, a quiet sender makes as many requests as a busy one.
    #[arg(long, conflicts_with_all = ["keyed", "print", "storage", "sweep"])]
    pub fleet: bool,
    /// The shipper's protocol.
    #[arg(long, value_enum, default_value_t, conflicts_with_all = ["keyed", "print"])]
    pub form: Form,
    #[command(flatten)]
    pub input: Input,
    #[command(flatten)]
    pub footprint: Footprint,
    /// Write the lines to standard output instead of sending them: one pass, or --count of them.
    #[arg(long, conflicts_with_all = ["duration", "verify", "storage", "json", "report", "sweep"])]
    pub print: bool,
    /// At the end, read the stream back and report the read rate; exits 1 when an event is lost or wrong.
    #[arg(long, conflicts_with = "keyed")]
    pub verify: bool,
}

#[derive(Debug, Args)]
pub struct Fill {
    /// Write the whole key space first, in bulk, so that every key is there; without it, a read may find no value,
    /// which is counted apart.
    #[arg(long)]
    pub fill: bool,
}

#[derive(Debug, Args)]
pub struct GetArgs {
    #[command(flatten)]
    pub common: Common,
    #[command(flatten)]
    pub values: Values,
    #[command(flatten)]
    pub reads: Reads,
    #[command(flatten)]
    pub fill: Fill,
}

#[derive(Debug, Args)]
pub struct MixedArgs {
    #[command(flatten)]
    pub common: Common,
    #[command(flatten)]
    pub values: Values,
    #[command(flatten)]
    pub reads: Reads,
    #[command(flatten)]
    pub fill: Fill,
    #[command(flatten)]
    pub truthful: Truthful,
    /// Which part of the requests reads, 0 to 1.
    #[arg(long, default_value_t = 0.5, value_parser = ratio)]
    pub read_ratio: f64,
}

#[derive(Debug, Args)]
pub struct CasArgs {
    #[command(flatten)]
    pub common: Common,
    #[command(flatten)]
    pub values: Values,
    #[command(flatten)]
    pub truthful: Truthful,
    /// Only create: If-None-Match: * on every write.
    #[arg(long)]
    pub create_only: bool,
}

#[derive(Debug, Args)]
pub struct EmbeddedArgs {
    /// Where the ledger is; it is kept [default: a new directory, removed at the end].
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Threads that call the ledger, each in a closed loop.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub threads: u16,
    /// Records that a thread writes at once; it gathers its writes between reads until it has so many.
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub batch: u32,
    /// Which part of the operations reads, 0 to 1.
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
    /// NDJSON as POST /api/v1/batch takes it, plain, gzip or zstd.
    pub file: PathBuf,
    /// Append each line to this stream as one event, whatever the line holds.
    #[arg(long, value_name = "NAME")]
    pub stream: Option<StreamName>,
    /// The server.
    #[arg(long, value_name = "URL", env = "SCRIBE_SERVER", default_value = "http://127.0.0.1:8001")]
    pub url: String,
    /// Records in one request.
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u64).range(1..))]
    pub chunk_records: u64,
    /// Connections; more than one gives up the order of the file.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub connections: u16,
    /// Number records in the order of the file: what one connection does.
    #[arg(long)]
    pub in_order: bool,
    /// Begin with this line of the file: to go on after a load that ended too long ago for the server to know its
    /// chunks again.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub from_line: u64,
    /// Idempotency keys are PREFIX-0, PREFIX-1, … [default: made from the file's name and what is in each chunk].
    #[arg(long, value_name = "PREFIX", value_parser = key_prefix)]
    pub key_prefix: Option<String>,
    /// Give up when one chunk has failed for this long.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
    pub give_up: Duration,
    /// How long one request may take.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
    pub timeout: Duration,
    /// Print one line of JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// The file that was loaded; its keys are distinct.
    #[arg(required_unless_present = "journal")]
    pub file: Option<PathBuf>,
    /// Instead of a file: the journal of a run, whose every acknowledged write is looked for, always by linearizable
    /// reads; --consistency, --connections, --first-seq and --in-order are for a file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["file", "first_seq", "in_order", "connections", "consistency"])]
    pub journal: Option<PathBuf>,
    /// The server [default: http://127.0.0.1:8001; of a journal the one it was written for].
    #[arg(long, value_name = "URL", env = "SCRIBE_SERVER")]
    pub url: Option<String>,
    /// Connections.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..))]
    pub connections: u16,
    /// The position of the file's first record.
    #[arg(long, default_value_t = 0)]
    pub first_seq: u64,
    /// Also compare each record's position with its place in the file.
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

    /// What a journal refuses was once not to be read anywhere.
    #[test]
    fn what_does_not_go_with_a_journal_is_told() {
        let mut cli = Cli::command();
        let help = cli.find_subcommand_mut("verify").unwrap().render_long_help().to_string();
        let journal = help.split("--journal").nth(1).unwrap().split("--url").next().unwrap();
        for flag in
            [&["--consistency", "stale"][..], &["--connections", "2"], &["--first-seq", "1"], &["--in-order"]]
        {
            let refused = [&["scribe-loadgen", "verify", "--journal", "j"], flag].concat();
            assert!(Cli::command().try_get_matches_from(refused).is_err(), "{flag:?}");
            assert!(journal.contains(flag[0]), "{journal}");
        }
    }
}
