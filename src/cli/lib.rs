//! The `scribe` command line: arguments → one client call → what is printed.
//!
//! Takes parsed arguments, gives an exit code (`failure`); the reason is on standard error. It owns no knowledge of
//! HTTP, which is `client`'s, nor of proofs, which is `verify`'s. It depends on nothing of the server's crate.

mod access;
mod audit;
mod backup;
pub mod bar;
mod certs;
mod doctor;
mod empty;
mod erase;
mod export;
mod failure;
mod follow;
mod forward;
mod guard;
mod help;
mod home;
mod import;
mod import_etcd;
mod lag;
mod ledger_time;
mod listener;
mod listing;
mod lost;
mod manual;
mod member;
mod moment;
mod patience;
mod place;
mod print;
mod records;
mod recover;
mod reindex;
mod reload;
mod restore;
mod retention;
mod search;
mod selection;
mod stream_settings;
mod streams;
mod table;
mod verify;
mod watch;
mod witness;

use std::{
    io::{self, IsTerminal, Write},
    path::PathBuf,
    time::Duration,
};

use clap::{FromArgMatches, Parser, Subcommand, ValueEnum};
use client::{Client, TlsFiles, find_api_key, is_https, split_url};
use proof::terminal;
use tokio::runtime::Runtime;
use types::IDEMPOTENCY_KEY_BYTES_MAX;

use self::{
    failure::{EXIT_CODES, Failure},
    help::CONNECTION,
    print::{Format, Looks, Printer},
    verify::{monitor, prove},
};

/// Command-line client for Scribe Ledger, a tamper-evident store for events, audit logs and key-value data.
#[derive(Debug, Parser)]
#[command(name = "scribe", version, arg_required_else_help = true, after_help = EXIT_CODES)]
pub struct Cli {
    /// Server URL, or a comma-separated list for failover.
    #[arg(
        long,
        global = true,
        env = "SCRIBE_SERVER",
        hide_env_values = true,
        value_name = "URL,…",
        default_value = "http://127.0.0.1:8001",
        help_heading = CONNECTION
    )]
    server: String,
    /// Client protocol. With grpc, operations that have no gRPC method use HTTP/2.
    #[arg(long, global = true, value_enum, default_value_t = Protocol::Http, help_heading = CONNECTION)]
    protocol: Protocol,
    /// Output format: table for people, json for scripts.
    #[arg(long, global = true, value_enum, default_value_t = Format::Table, display_order = 900)]
    format: Format,
    /// Request timeout. A read from S3 is retried for this long.
    #[arg(long, global = true, value_name = "SECS", default_value = "30", value_parser = seconds, help_heading = CONNECTION)]
    timeout: Duration,
    /// File containing the API key. Defaults to the key in SCRIBE_API_KEY.
    #[arg(long, global = true, value_name = "FILE", help_heading = CONNECTION)]
    api_key_file: Option<PathBuf>,
    #[command(flatten)]
    tls: TlsFiles,
    #[command(subcommand)]
    command: Command,
}

/// How servers are asked.
#[derive(Clone, Debug)]
struct Asking {
    server: String,
    protocol: Protocol,
    timeout: Duration,
    api_key_file: Option<PathBuf>,
    tls: TlsFiles,
}

impl Asking {
    /// A client of the server that was named.
    fn client(&self) -> Result<Client, Failure> {
        self.client_of(&self.server)
    }

    /// A client of the servers at these URLs, with commas between them.
    fn client_of(&self, urls: &str) -> Result<Client, Failure> {
        let mut urls = urls.split(',');
        let first = self.client_of_one(urls.next().unwrap_or_default())?;
        Ok(first.or_any_of(urls.map(|url| self.client_of_one(url)).collect::<Result<_, _>>()?))
    }

    /// A client of a log that may be somebody else's. The key in the environment is meant for `--server` only.
    fn client_of_log(&self, url: &str) -> Result<Client, Failure> {
        let is_own = self.server.split(',').any(|own| split_url(own).0 == url);
        if is_own || self.api_key_file.is_some() { self.client_of(url) } else { self.client_without_key(url) }
    }

    fn client_of_one(&self, url: &str) -> Result<Client, Failure> {
        let client = self.client_without_key(url)?;
        Ok(match find_api_key(self.api_key_file.as_deref())? {
            Some(key) => client.with_api_key(&key)?,
            None => client,
        })
    }

    fn client_without_key(&self, url: &str) -> Result<Client, Failure> {
        let mut client = Client::new(url)?.with_timeout(self.timeout);
        if is_https(url) {
            client = client.with_tls(&self.tls.load().map_err(certs::unusable)?)?;
        }
        if self.protocol == Protocol::Grpc {
            client = client.with_grpc()?;
        }
        Ok(client)
    }

    /// These options, for a call that may take so long.
    fn with_time(&self, time: Duration) -> Self {
        Self { timeout: self.timeout.max(time), ..self.clone() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Protocol {
    Http,
    Grpc,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Call(Call),
    /// Check a server, backup, data directory, archive, evidence bundle or receipt for tampering.
    Verify(verify::VerifyArgs),
    /// Take an incremental backup of a running node, or of a data directory's sealed segments.
    Backup(backup::BackupArgs),
    /// Rebuild a stopped node's index from its segments.
    Reindex(reindex::ReindexArgs),
    /// Restore a data directory for a new cluster from an archive or backup, verifying every record.
    Restore(restore::RestoreArgs),
    /// Import events or key-value records from files; an interrupted run resumes.
    Import(import::ImportArgs),
    /// Migrate from a running etcd, including retained history, and verify the copy.
    ImportEtcd(import_etcd::ImportEtcdArgs),
    /// Export events, keys or records as NDJSON, CSV or Parquet, or as evidence for an auditor.
    Export(export::ExportArgs),
    /// Send matching events to a SIEM or any HTTP receiver, in order and at least once.
    Forward(forward::ForwardArgs),
    /// Manage cluster membership and transfer leadership.
    Member(member::MemberArgs),
    /// Manage API keys and permissions.
    Access(access::AccessArgs),
    /// Query or follow the server's own audit log of access and administration.
    Audit(audit::AuditArgs),
    /// Reload the configuration of every node in --server and show the changes.
    Reload,
    /// Run preflight checks of a node's disk, clock, ports, peers and archive.
    Doctor(doctor::DoctorArgs),
    /// Create, revoke and inspect TLS and mTLS certificates.
    Certs(certs::CertsArgs),
    /// Print a shell completion script.
    Completions(manual::CompletionsArgs),
    /// Generate man pages for scribe and scribe-node.
    Manual(manual::ManualArgs),
    /// Disaster recovery after permanent quorum loss: force a new cluster from one surviving member.
    Recover(recover::RecoverArgs),
    /// Monitor a transparency log: verify every entry and report inconsistencies.
    Monitor(monitor::MonitorArgs),
    /// Run a witness, which cosigns checkpoints so that a ledger cannot show two histories.
    Witness(witness::WitnessArgs),
}

/// What a server is asked.
#[derive(Debug, Subcommand)]
enum Call {
    /// Write one or more keys.
    Put(records::PutArgs),
    /// Read one or more keys.
    Get(records::GetArgs),
    /// Delete one or more keys by appending tombstones; older versions stay readable.
    Delete(records::DeleteArgs),
    /// List keys and their values, sorted by key.
    List(listing::ListArgs),
    /// Show the versions of a key, newest first.
    History(listing::HistoryArgs),
    /// Stream changes, one line per record; resumes after a reconnect.
    Watch(watch::WatchArgs),
    /// Search events by text or LogQL, follow the matches, or count them.
    Search(search::SearchArgs),
    /// List the event streams, each with its first and last event, or change their settings.
    Streams {
        #[command(subcommand)]
        command: Option<stream_settings::Command>,
    },
    /// Show or change how long streams are kept, and which are on legal hold.
    #[command(subcommand)]
    Retention(retention::Command),
    /// Permanently erase the values of selected records or events; the erasure itself is recorded.
    Erase(erase::EraseArgs),
    /// Show the node's role, record counts and write queues.
    Status,
    /// Run a health check, and show any trouble; exits 1 if the node is not ready.
    Health,
    /// Show the status of each cluster member, as this node sees it.
    ClusterStatus,
    /// Seal the open segment, so that backups and the archive can include all writes so far.
    Seal,
}

/// Parses the process's arguments. Exits after `--help` or a usage error.
#[must_use]
pub fn parse() -> Cli {
    Cli::from_arg_matches(&help::command().get_matches()).unwrap_or_else(|error| error.exit())
}

/// Runs one command and gives the process's exit code.
#[must_use]
pub fn run(cli: Cli) -> u8 {
    base::env::real::raise_descriptors_max();
    // `verify` has its verdict on standard output, and what it says beside that stays as it was.
    let as_problem = cli.format == Format::Json && !matches!(cli.command, Command::Verify(_));
    let Err(failure) = execute(cli) else { return 0 };
    let said = match as_problem {
        true => failure.problem().map(|problem| problem.to_string()),
        false => failure.printable().map(|what| format!("scribe: {what}")),
    };
    if let Some(said) = said {
        // Nobody is left to tell when standard error is gone too.
        let _ = writeln!(io::stderr().lock(), "{}", terminal::escape(said.as_bytes()));
    }
    failure.exit_code()
}

fn execute(cli: Cli) -> Result<(), Failure> {
    let mut printer = Printer::new(cli.format, io::stdout().lock())
        .with_looks(Looks::of_stdout())
        .on_terminal(io::stdout().is_terminal());
    let asking = Asking {
        server: cli.server,
        protocol: cli.protocol,
        timeout: cli.timeout,
        api_key_file: cli.api_key_file,
        tls: cli.tls,
    };
    match cli.command {
        Command::Call(Call::Get(args)) if args.proof.prove => {
            runtime()?.block_on(prove::get(&asking, &mut printer, args))?
        }
        Command::Call(Call::History(args)) if args.proof.prove => {
            runtime()?.block_on(prove::history(&asking, &mut printer, args))?
        }
        Command::Call(call) => runtime()?.block_on(ask(&asking.client()?, &mut printer, call))?,
        Command::Import(args) => import::run(&args, &asking, &mut printer)?,
        Command::ImportEtcd(args) => import_etcd::run(args, &asking, &mut printer)?,
        Command::Export(args) => export::run(&args, &asking, &mut printer)?,
        Command::Forward(args) => forward::run(&args, &asking)?,
        Command::Member(args) => member::run(&args, &asking, &mut printer)?,
        Command::Access(args) => access::run(&args, &asking, &mut printer)?,
        Command::Audit(args) => runtime()?.block_on(audit::run(&asking.client()?, &mut printer, args))?,
        Command::Reload => reload::run(&asking, &mut printer)?,
        Command::Verify(args) => verify::run(&args, &asking, &mut printer)?,
        Command::Backup(args) => backup::run(&args, &asking, &mut printer)?,
        Command::Restore(args) => restore::run(&args, cli.timeout, &mut printer)?,
        Command::Certs(args) => certs::run(&args, &asking, &mut printer)?,
        Command::Recover(args) => recover::run(&args, &mut printer)?,
        Command::Doctor(args) => doctor::run(&args, cli.timeout, &mut printer)?,
        Command::Monitor(args) => monitor::run(&args, &asking, &mut printer)?,
        Command::Witness(args) => witness::run(&args, &asking, &mut printer)?,
        Command::Completions(args) => manual::completions(&args, &mut printer)?,
        Command::Manual(args) => manual::pages(&args)?,
        Command::Reindex(args) => reindex::run(&args, &mut printer)?,
    }
    Ok(printer.finish()?)
}

fn runtime() -> Result<Runtime, Failure> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::Failed(format!("failed to start the async runtime: {error}")))
}

/// A runtime that goes on while other threads wait for it.
fn runtime_beside() -> Result<Runtime, Failure> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| Failure::Failed(format!("failed to start the async runtime: {error}")))
}

async fn ask<W: Write>(client: &Client, printer: &mut Printer<W>, call: Call) -> Result<(), Failure> {
    let outcome = match call {
        Call::Put(args) => records::put(client, printer, args).await,
        Call::Get(args) => records::get(client, printer, args).await,
        Call::Delete(args) => records::delete(client, printer, args).await,
        Call::List(args) => listing::list(client, printer, args).await,
        Call::History(args) => listing::history(client, printer, args).await,
        Call::Watch(args) => watch::run(client, printer, args).await,
        Call::Search(args) => search::run(client, printer, args).await,
        Call::Streams { command: Some(command) } => stream_settings::run(client, printer, command).await,
        Call::Streams { command: None } => streams::run(client, printer).await,
        Call::Retention(command) => retention::run(client, printer, command).await,
        Call::Erase(args) => erase::run(client, printer, args).await,
        Call::Status => Ok(printer.status(&client.status().await?)?),
        Call::Health => match client.readiness().await {
            // A 503 is an answer to the question of health, not a failed call.
            Err(error) if error.status() == Some(503) => Err(Failure::Failed(error.to_string())),
            health => Ok(printer.health(health?)?),
        },
        Call::ClusterStatus => Ok(printer.cluster(&client.cluster_status().await?)?),
        Call::Seal => Ok(printer.sealed(client.seal().await?)?),
    };
    lost::qualify(client, outcome)
}

fn seconds(text: &str) -> Result<Duration, String> {
    match base::config::value::parse_duration_or_seconds(text) {
        None => Err("expected a number of seconds or a duration, such as 5, 0.5 or 500ms".to_owned()),
        Some(duration) if !duration.is_zero() && duration.as_secs_f64() <= 86_400.0 => Ok(duration),
        _ => Err("expected more than 0 and at most 86400 seconds".to_owned()),
    }
}

fn positive(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|&number| number > 0).ok_or_else(|| "expected a positive integer".to_owned())
}

fn idempotency_key(text: &str) -> Result<String, String> {
    if text.is_empty() || text.len() > IDEMPOTENCY_KEY_BYTES_MAX || text.chars().any(char::is_control) {
        return Err(format!("expected 1 to {IDEMPOTENCY_KEY_BYTES_MAX} bytes of printable text"));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn parse(arguments: &[&str]) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(std::iter::once(&"scribe").chain(arguments))
    }

    #[test]
    fn the_arguments_fit_together() {
        Cli::command().debug_assert();
    }

    #[test]
    fn usage_errors_exit_with_two() {
        for arguments in [
            &["put", "k"][..],
            &["put", "k", "v", "--file", "f"],
            &["put", "k", "v", "--if-absent", "--if-seq", "3"],
            &["put", "k", "v", "--idempotency-key", ""],
            &["list", "--limit", "0"],
            &["list", "--all", "--limit", "3"],
            &["--timeout", "0", "health"],
            &["--timeout", "nan", "health"],
            &["--protocol", "carrier-pigeon", "health"],
            &["verify", "dir", "--url", "http://h:1"],
            &["verify", "dir", "--state", "f"],
            &["verify", "--checkpoint", "f"],
            &["verify", "--key", "not-a-key"],
            &["verify", "--samples", "-1"],
            &["verify", "dir", "--accept-head", "3"],
            &["monitor", "--key-map", "--from-now"],
            &["monitor", "--key-map", "--hashes-only"],
            &["get", "k", "--state", "f"],
            &["get", "k", "--prove", "--max-age", "60"],
            &["reindex"],
            &["watch", "--from", "-1"],
            &["watch", "--limit", "0"],
            &["watch", "--stream", "a", "--prefix", "a/"],
            &["import", "--spool", "d", "-"],
            &["import", "--stream", "a", "--spool", "d", "--state", "f", "-"],
            &["import", "--stream", "a", "--spool-limit", "1MiB", "-"],
            &["search"],
            &["search", "a", "--follow", "--newest-first"],
            &["search", "a", "--step", "1h"],
        ] {
            assert_eq!(parse(arguments).unwrap_err().exit_code(), 2, "{arguments:?}");
        }
        for arguments in [
            &["--server", "ftp://h", "health"][..],
            &["import", "--stream", "a", "--spool", "/nowhere/at/all", "file"],
            &["get", ""],
            &["get", "", "--prove"],
            &["verify", "--key-map"],
            &["verify", "/nowhere/at/all"],
            &["verify", "dir", "--checkpoint", "f"],
            &["verify", "--url", "ftp://h"],
            &["reindex", "--data-dir", "/nowhere/at/all"],
            &["forward", "x", "--to", "http://siem.example/a", "--state", "/nowhere/s"],
            &[
                "forward",
                "rate({stream=\"a\"}[1m])",
                "--to",
                "https://siem.example/a",
                "--state",
                "/nowhere/s",
            ],
            &["--api-key-file", "/nowhere/at/all", "health"],
            &["access", "generate", "ops", "root"],
        ] {
            assert_eq!(run(parse(arguments).unwrap()), 2, "{arguments:?}");
        }
    }

    #[test]
    fn global_options_may_stand_behind_the_command() {
        let cli =
            parse(&["get", "k", "--server", "http://h:1", "--format", "json", "--timeout", "0.5"]).unwrap();
        assert_eq!((cli.server.as_str(), cli.format), ("http://h:1", Format::Json));
        assert_eq!(cli.timeout, Duration::from_millis(500));
        assert!(matches!(parse(&["put", "k", "-5"]).unwrap().command, Command::Call(Call::Put(_))));
        assert!(matches!(parse(&["put", "k", "--", "--v"]).unwrap().command, Command::Call(Call::Put(_))));
    }

    #[test]
    fn a_server_that_is_not_there_does_not_answer() {
        assert_eq!(run(parse(&["--server", "http://127.0.0.1:1", "health"]).unwrap()), 4);
    }
}
