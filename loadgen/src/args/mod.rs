//! The command line: what can be asked for. `plan` says what it means and what does not go together.

mod shared;
pub mod spawn;
pub mod text;

use std::{path::PathBuf, time::Duration};

use clap::{Args, Parser, Subcommand};
use input::events::StreamName;

pub use self::shared::*;
use self::text::{key_prefix, ratio, time};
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
        peer::command::PeerArgs,
        searches::QueryArgs,
        workload::{forms::Form, requests::Format},
    },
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
