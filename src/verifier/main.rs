//! `scribe-verify`: `scribe verify` for evidence and receipts, without the rest of `scribe`.

use std::{
    io::{self, IsTerminal, Write},
    path::PathBuf,
    process::ExitCode,
};

use clap::{Parser, ValueEnum};
use proof::{
    cosignature::WitnessKey,
    evidence::Rejection,
    key::VerifierKey,
    terminal::{Guarded, escape, printable},
};
use scribe_verify::{ExpectedArgs, Report, Request, check_exists, document_of, quorum_of, trust_of};

const AFTER_HELP: &str = "\
Verification requires --key or --keys. --quorum and --within require --witness.
TIME is 2026-03-01T12:00Z, 2026-03-01 (UTC), or a duration such as 1h30m (90 minutes ago). SEQ is a ledger position.

Examples:
  scribe-verify bundle --keys keys.json --report report.html
  scribe-verify march --keys keys.json --stream audit --since 2026-03-01 --until 2026-04-01

Exit codes:
  0  verified
  1  verification failed: data is damaged, missing, or differs from what was signed or requested
  2  invalid arguments, or no evidence in DIR
  3  cannot tell: nothing was found wrong, but the proof is incomplete. The message says why. Common causes:
       - no key was passed, or the signing key is unknown or retired
       - witness cosignatures are missing or late
       - the evidence does not reach --until, or has no proof for --checkpoint
       - records were removed, and --accept-removals does not cover them
       - a clock was wrong
       - a file is unreadable, has CRLF line endings, or needs a newer verifier";

/// Verify a Scribe Ledger evidence bundle or receipt offline.
#[derive(Debug, Parser)]
#[command(name = "scribe-verify", version, arg_required_else_help = true, after_help = AFTER_HELP)]
struct Cli {
    /// The directory that `scribe export --evidence` wrote, or a file with a receipt.
    dir: PathBuf,
    /// Require the evidence to be consistent with a checkpoint that you saved earlier; repeatable.
    #[arg(long, value_name = "FILE", help_heading = "Trust options")]
    checkpoint: Vec<PathBuf>,
    /// Trusted public key of the ledger, as name+id+base64; repeatable.
    #[arg(long, value_name = "VKEY", help_heading = "Trust options")]
    key: Vec<VerifierKey>,
    /// File of trusted public keys, saved from /api/v1/keys. Retired keys are trusted only with --witness.
    #[arg(long, value_name = "FILE", help_heading = "Trust options")]
    keys: Option<PathBuf>,
    /// Public key of a witness whose cosignature is required on checkpoints; repeatable.
    #[arg(long, value_name = "VKEY", help_heading = "Trust options")]
    witness: Vec<WitnessKey>,
    /// Number of witness cosignatures required; defaults to all.
    #[arg(long, value_name = "N", requires = "witness", help_heading = "Trust options")]
    quorum: Option<usize>,
    #[command(flatten)]
    expected: ExpectedArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    /// Human-readable text.
    Table,
    /// JSON, for scripts.
    Json,
}

fn verify(cli: &Cli) -> Result<Report, Rejection> {
    let quorum = quorum_of(&cli.witness, cli.quorum)?;
    check_exists(&cli.dir)?;
    let trust = trust_of(&cli.key, cli.keys.as_deref(), quorum)?;
    scribe_verify::verify(&Request {
        path: &cli.dir,
        trust: &trust,
        expected: &cli.expected,
        checkpoints: &cli.checkpoint,
    })
}

fn print(text: &str) -> Result<(), Rejection> {
    let mut out = Guarded { out: io::stdout().lock(), is_terminal: io::stdout().is_terminal() };
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Rejection::Undecided(format!("writing the output failed: {error}")))
        }
        _ => Ok(()),
    }
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let outcome = verify(&cli);
    let text = match (&outcome, cli.format) {
        (Ok(report), Format::Table) => report.text(),
        (Ok(report), Format::Json) => format!("{}\n", report.document),
        (Err(_), Format::Table) => String::new(),
        (Err(rejection), Format::Json) => {
            document_of(rejection).map_or_else(String::new, |document| format!("{document}\n"))
        }
    };
    // A rejection keeps its exit code, whatever becomes of the output.
    let printed = print(&text);
    let Err(rejection) = outcome.and(printed) else { return ExitCode::SUCCESS };
    let why = printable(rejection.to_string().as_bytes(), usize::MAX);
    // Nobody is left to tell when standard error is gone too.
    let _ = writeln!(io::stderr(), "scribe-verify: {}", escape(why.as_bytes()));
    ExitCode::from(rejection.exit_code())
}
