//! `scribe verify`: arguments → a check of files, of evidence, of a receipt, of an archive or of a server → the verdict.
//!
//! This module owns no check: those are `verify`'s, which knows nothing of the server.

mod all;
mod archive;
mod directory;
mod heads;
pub(crate) mod monitor;
pub(crate) mod prove;
mod query;
pub(crate) mod removals;
mod samples;
mod server;
mod signatures;
pub(super) mod unsigned_state;
pub(crate) mod visitor;
mod vouching;

use std::{
    io::Write,
    path::{Path, PathBuf},
};

use clap::Args;
use proof::{
    checkpoint::Checkpoint,
    cosignature::{Quorum, WitnessKey},
    evidence::{Directory, RECORDS_FILE, Rejection, cosigned, is_bundle},
    key::VerifierKey,
    note::Note,
};
use scribe_verify::{ExpectedArgs, Request, check_exists, document_of, quorum_of, read_checkpoint, trust_of};

pub(super) use self::{
    directory::{cannot_tell, failure},
    signatures::{Signatures, Unsigned, keys_named_by},
};
use self::{
    query::{QueryArgs, Question},
    vouching::Witnessed,
};
use super::{
    Asking, Failure, place,
    print::{Format, Printer},
};

/// What scripts go by.
const EXIT_CODES: &str = "\
Exit codes:
  0  verified: a trusted key has signed every record counted in the result
  1  failed: something is damaged or missing, or contradicts a signature or a saved checkpoint
  2  invalid arguments, or no ledger, evidence or archive found
  3  cannot tell yet: nothing is wrong, but something is not proven. The message says what to do.
     Usual causes are an unknown key, another ledger at the URL, unsigned records, and removals that you have not accepted.

Without --key or --keys, a directory or an archive is only checked against the keys recorded in it.";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(super) struct VerifyArgs {
    /// What to verify: a data directory (the node may be running), a backup, a directory from `export --evidence`, or a
    /// receipt file. If omitted, a server is verified.
    #[arg(group = "files", conflicts_with_all = ["url", "state", "samples"])]
    dir: Option<PathBuf>,
    /// Archive to verify: a directory or s3://bucket/prefix. No running node is needed.
    #[arg(long, value_name = "DIR|s3://…", group = "files", conflicts_with_all = ["dir", "url", "state", "samples"], conflicts_with_all = ExpectedArgs::IDS)]
    archive: Option<String>,
    /// Archive epoch to verify; defaults to the newest. Each restore starts a new epoch.
    #[arg(long, value_name = "N", requires = "archive")]
    epoch: Option<u32>,
    #[command(flatten)]
    config: place::ConfigArgs,
    /// Server to verify; defaults to --server.
    #[arg(long, value_name = "URL", conflicts_with_all = ExpectedArgs::IDS, help_heading = "Server options")]
    url: Option<String>,
    /// Saved checkpoint that the directory, archive or evidence must match; repeatable. Without --key, its signature is
    /// checked with the keys recorded in the ledger.
    #[arg(long, value_name = "FILE", requires = "files", conflicts_with_all = ["url", "state", "samples"], help_heading = "Trust options")]
    checkpoint: Vec<PathBuf>,
    /// Trusted verifier key, name+id+base64; repeatable. By default the server's keys are pinned on first use.
    #[arg(long, value_name = "VKEY", help_heading = "Trust options")]
    key: Vec<VerifierKey>,
    /// File of trusted verifier keys, saved from /api/v1/keys. Retired keys are trusted only with --witness.
    #[arg(long, value_name = "FILE", help_heading = "Trust options")]
    keys: Option<PathBuf>,
    /// Public key of a witness whose cosignature is required on checkpoints; repeatable.
    #[arg(long, value_name = "VKEY", help_heading = "Trust options")]
    witness: Vec<WitnessKey>,
    /// Number of witness cosignatures required; defaults to all.
    #[arg(long, value_name = "N", requires = "witness", help_heading = "Trust options")]
    quorum: Option<usize>,
    /// File that stores the server's last verified checkpoint; defaults to one per log in the user's configuration directory.
    #[arg(long, value_name = "FILE", conflicts_with_all = ExpectedArgs::IDS, help_heading = "Server options")]
    state: Option<PathBuf>,
    /// Number of random records to verify, in addition to the newest.
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u64).range(0..=1_000_000), conflicts_with_all = ExpectedArgs::IDS, help_heading = "Server options")]
    samples: u64,
    /// Download every record and recompute the signed root hash. Requires read access to all keys.
    #[arg(long, conflicts_with_all = ["files", "samples"], conflicts_with_all = ExpectedArgs::IDS, help_heading = "Server options")]
    all: bool,
    /// Also check the key map, the index behind `get --prove`, by recomputing each of its published root hashes (heads).
    /// Requires DIR or --archive, and uses a temporary directory.
    #[arg(long, help_heading = "Key map options")]
    key_map: bool,
    /// Skip the key map head at this position, to continue after it was reported as invalid; repeatable.
    #[arg(long, value_name = "SEQ", requires = "key_map", help_heading = "Key map options")]
    accept_head: Vec<u64>,
    #[command(flatten)]
    expected: ExpectedArgs,
    #[command(flatten)]
    query: QueryArgs,
}

pub(super) fn run<W: Write>(
    args: &VerifyArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let quorum = quorum_of(&args.witness, args.quorum)?;
    args.dir.as_deref().map_or(Ok(()), check_exists)?;
    let is_receipt = args.dir.as_deref().is_some_and(|path| !path.is_dir());
    let question = args.query.parse(args.dir.as_deref())?;
    let is_evidence = args.expected.is_given()
        || question.is_some()
        // Exported events without their proofs must not pass as the backup that lies beside them.
        || (args.keys.is_some() && args.dir.as_deref().is_some_and(|dir| dir.join(RECORDS_FILE).exists()))
        || args.dir.as_deref().is_some_and(|dir| is_bundle(&Directory::new(dir)));
    // The parser drops `requires = "archive"` where DIR, which conflicts with --archive, is given.
    if args.epoch.is_some() && (is_receipt || is_evidence) {
        return Err(Failure::Usage(
            "--epoch needs --archive: evidence and receipts specify their own epoch".to_owned(),
        ));
    }
    if args.key_map {
        let files = args.dir.as_deref().or(args.archive.as_deref().map(Path::new));
        let Some(files) = files.filter(|_| !is_receipt && !is_evidence) else {
            return Err(Failure::Usage(
                "--key-map needs all records: pass a data directory or --archive. For a server, run scribe monitor --key-map"
                    .to_owned(),
            ));
        };
        heads::check_place(files)?;
    }
    let trust = trust_of(&args.key, args.keys.as_deref(), quorum.clone())?;
    let is_of_files = !is_receipt && !is_evidence && (args.dir.is_some() || args.archive.is_some());
    let witnessed = check_cosigned(&args.checkpoint, quorum.as_ref().filter(|_| is_of_files))?;
    let outcome = match (&args.dir, &args.archive) {
        (Some(path), _) if is_receipt || is_evidence => {
            let request =
                Request { path, trust: &trust, expected: &args.expected, checkpoints: &args.checkpoint };
            verify_offline(&request, question.as_ref(), printer)
        }
        (Some(dir), _) => directory::verify(dir, args, &trust, &witnessed, printer),
        (None, Some(place)) => archive::verify(place, args, &trust, &witnessed, asking.timeout, printer),
        (None, None) => {
            let url = args.url.as_deref().unwrap_or(&asking.server);
            super::runtime()?.block_on(server::verify(
                &asking.client_of(url)?,
                url,
                args,
                &trust,
                asking.timeout,
                printer,
            ))
        }
    };
    if printer.format() == Format::Json {
        // A script reads the verdict from standard output, whichever it is.
        let rejection = outcome.as_ref().err().and_then(Failure::rejection);
        if let Some(document) = rejection.as_ref().and_then(document_of) {
            printer.document(&document)?;
        }
    }
    outcome
}

fn verify_offline<W: Write>(
    request: &Request<'_>,
    question: Option<&Question>,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let outcome = match question {
        Some(question) => question
            .verify_and_answer(request, printer.format())
            .map(|(report, answer)| (report, Some(answer))),
        None => scribe_verify::verify(request).map(|report| (report, None)),
    };
    let (report, answer) = match outcome {
        Err(Rejection::Removed { why, document, .. }) if printer.format() == Format::Json => {
            printer.document(&document)?;
            return Err(Failure::Doubted(why));
        }
        outcome => outcome?,
    };
    match printer.format() {
        _ if let Some(answer) = answer => Ok(answer.print(report, printer)?),
        Format::Json => Ok(printer.document(&report.document)?),
        Format::Table => Ok(printer.text(&report.text())?),
    }
}

/// That witnesses have cosigned the checkpoints that files are held against.
fn check_cosigned(checkpoints: &[PathBuf], quorum: Option<&Quorum>) -> Result<Vec<Witnessed>, Failure> {
    let mut witnessed = Vec::new();
    if quorum.is_none() {
        return Ok(witnessed);
    }
    if checkpoints.is_empty() {
        return Err(Failure::Usage(
            "--witness needs a --checkpoint: files have no cosignatures of their own".to_owned(),
        ));
    }
    for path in checkpoints {
        let bytes = read_checkpoint(path)?;
        let note =
            Note::parse(&bytes).map_err(|error| Failure::Failed(format!("{}: {error}", path.display())))?;
        let checked =
            cosigned(&note, quorum).and_then(|cosigned| cosigned.require(quorum).map(|()| cosigned.at_ms));
        let at_ms =
            checked.map_err(|why| Failure::from(why).and(&format!("checkpoint file: {}", path.display())))?;
        let size = note.text().parse().ok().as_ref().map(Checkpoint::size);
        witnessed.extend(size.zip(at_ms).map(|(size, at_ms)| Witnessed { size, at_ms }));
    }
    Ok(witnessed)
}
