//! `scribe-verify`: `scribe verify` for evidence and receipts, without the rest of `scribe`.

use std::{
    io::{self, IsTerminal, Write},
    path::PathBuf,
    process::ExitCode,
};

use clap::{Parser, ValueEnum};
use proof::{
    evidence::Rejection,
    proof::{cosignature::WitnessKey, key::VerifierKey},
    terminal::{Guarded, escape, printable},
};
use scribe_verify::{ExpectedArgs, Report, Request, check_exists, document_of, quorum_of, trust_of};

const AFTER_HELP: &str = "\
Nothing verifies without --key or --keys. --quorum and --within need --witness. TIME is like 2026-03-01T12:00Z or
2026-03-01 (UTC), or 1h30m for so long ago.

Example:
  scribe-verify march --keys keys.json --stream audit --since 2026-03-01 --until 2026-04-01

Exit codes:
  0  verified
  1  wrong: something is damaged, missing, or not what was signed or asked for
  2  invalid arguments, or no evidence in DIR
  3  cannot tell: the disk did not answer; or cosignatures are missing; or evidence is checked without keys or with \
those from before a restore, is signed by retired keys only, does not reach its end, was witnessed too late, needs \
--since as a time for --witness, has no proof or no closing digest for --checkpoint, has wrong times, \
has CRLF line endings, or is of a later version; or retention has removed records, and --accept-removals does not \
cover that";

/// Verify an evidence bundle or a receipt of Scribe Ledger, offline.
#[derive(Debug, Parser)]
#[command(name = "scribe-verify", version, arg_required_else_help = true, after_help = AFTER_HELP)]
struct Cli {
    /// The directory that `scribe export --evidence` wrote, or a file with a receipt.
    dir: PathBuf,
    /// A signed checkpoint that you have kept, with which the evidence has to agree; repeatable.
    #[arg(long, value_name = "FILE")]
    checkpoint: Vec<PathBuf>,
    /// Trusted verifier key, name+id+base64; repeatable.
    #[arg(long, value_name = "VKEY")]
    key: Vec<VerifierKey>,
    /// A saved answer of /api/v1/keys. Its keys are trusted, retired ones only with --witness.
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// Public key of a witness whose cosignature is required on checkpoints; repeatable.
    #[arg(long, value_name = "VKEY")]
    witness: Vec<WitnessKey>,
    /// Number of witness cosignatures required; defaults to all.
    #[arg(long, value_name = "N", requires = "witness")]
    quorum: Option<usize>,
    #[command(flatten)]
    expected: ExpectedArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    /// For people.
    Table,
    /// For scripts.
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
