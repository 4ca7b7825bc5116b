//! `scribe get --prove` and `scribe history --prove`: answers that are proven complete, or none.
//!
//! Nothing is printed before all of it is proven. Positions, operations and times come from proven leaves.

mod leaves;
mod session;
mod values;

use std::{io::Write, path::PathBuf, time::Duration};

use base::config::value::parse_duration_or_seconds;
use clap::Args;
use client::{ClientError, Item, Version};
use proof::{cosignature::WitnessKey, key::VerifierKey};
use types::KEY_BYTES_MAX;

use self::session::{Session, Until};
use crate::{
    Asking, Failure,
    listing::{HistoryArgs, show_history},
    print::{Format, Printer, printable},
    records::{GetArgs, show_value},
};

#[derive(Debug, Args)]
pub(crate) struct ProofArgs {
    /// Verify a proof that the value is the newest, the key is absent, or the history is complete. Requires
    /// ledger.key_proofs on the server.
    #[arg(long, help_heading = "Proof options")]
    pub prove: bool,
    /// Trusted verifier key, name+id+base64; repeatable. By default the server's keys are pinned on first use.
    #[arg(long = "key", value_name = "VKEY", requires = "prove", help_heading = "Proof options")]
    verifier_keys: Vec<VerifierKey>,
    /// File of trusted verifier keys, saved from /api/v1/keys. Retired keys are trusted only with --witness.
    #[arg(long = "keys", value_name = "FILE", requires = "prove", help_heading = "Proof options")]
    saved_keys: Option<PathBuf>,
    /// Public key of a witness whose cosignature is required on checkpoints; repeatable.
    #[arg(long, value_name = "VKEY", requires = "prove", help_heading = "Proof options")]
    witness: Vec<WitnessKey>,
    /// Number of witness cosignatures required; defaults to all.
    #[arg(long, value_name = "N", requires = "witness", help_heading = "Proof options")]
    quorum: Option<usize>,
    /// Maximum age of the cosignatures, which bounds how old the answer can be.
    #[arg(long, value_name = "SECS", value_parser = age, requires = "witness", help_heading = "Proof options")]
    max_age: Option<Duration>,
    /// File that stores the last verified checkpoint; defaults to the file that `scribe verify` uses.
    #[arg(long, value_name = "FILE", requires = "prove", help_heading = "Proof options")]
    state: Option<PathBuf>,
}

pub(crate) async fn get<W: Write>(
    asking: &Asking,
    printer: &mut Printer<W>,
    args: GetArgs,
) -> Result<(), Failure> {
    args.check_output()?;
    let keys: Vec<&[u8]> = args.key.iter().map(|key| key.as_encoded_bytes()).collect();
    refuse_invalid(&keys)?;
    let read = async |session: &mut Session<'_>| {
        let until = match args.at {
            Some(moment) => session.until_after(moment, keys[0]).await?,
            None => Until::Newest,
        };
        let mut found = Vec::new();
        for key in &keys {
            let (versions, to) = session.versions(key, until, 1).await?;
            found.push(item(key, versions.into_iter().next(), to));
        }
        Ok(found)
    };
    let is_told = printer.format() == Format::Table;
    let found = session::run(asking, &args.consistency, &args.proof, is_told, read).await?;
    if args.absent {
        return confirm_absent(printer, &keys, &found);
    }
    if let [one] = &found[..] {
        let item = one.as_ref().map_err(|why| not_found(why))?;
        return match (&args.output, printer.format()) {
            (None, Format::Json) => Ok(printer.item(item)?),
            (output, _) => show_value(printer, output.as_deref(), item.value.as_deref().unwrap_or_default()),
        };
    }
    printer.begin_items(false)?;
    let mut without = Vec::new();
    for (key, item) in keys.iter().zip(&found) {
        match item {
            Ok(item) => printer.list_item(item)?,
            Err(why) => without.push(format!("{} is {why}", printable(key, usize::MAX))),
        }
    }
    printer.end_items(None)?;
    if without.is_empty() { Ok(()) } else { Err(not_found(&without.join("; "))) }
}

/// The outcome of `--absent`. Without it, a script cannot tell proven absence from a false proof by the exit code.
fn confirm_absent<W: Write>(
    printer: &mut Printer<W>,
    keys: &[&[u8]],
    found: &[Result<Item, String>],
) -> Result<(), Failure> {
    let (mut absent, mut present) = (Vec::new(), Vec::new());
    for (key, item) in keys.iter().zip(found) {
        let key = printable(key, usize::MAX);
        match item {
            Ok(item) => present.push(format!("{key} has a value, written at position {}", item.seq)),
            Err(why) => absent.push(format!("{key} is {why}")),
        }
    }
    if !present.is_empty() {
        return Err(Failure::Failed(format!("not absent: {}", present.join("; "))));
    }
    Ok(match printer.format() {
        Format::Json => printer.document(&serde_json::json!({ "absent": true, "detail": absent.join("; ") })),
        Format::Table => printer.text(&(absent.join("\n") + "\n")),
    }?)
}

pub(crate) async fn history<W: Write>(
    asking: &Asking,
    printer: &mut Printer<W>,
    args: HistoryArgs,
) -> Result<(), Failure> {
    let key = args.key.as_encoded_bytes();
    refuse_invalid(&[key])?;
    let read = async |session: &mut Session<'_>| {
        let until = match args.before {
            Some(moment) => session.until_before(moment, key).await?,
            None => Until::Newest,
        };
        session.history(key, until, args.limit()).await
    };
    let is_told = printer.format() == Format::Table;
    let (versions, to, has_more) =
        session::run(asking, &args.consistency, &args.proof, is_told, read).await?;
    // With `--before`, the proof says nothing of later versions: the key may exist.
    if versions.is_empty() && args.before.is_none() {
        return Err(not_found(&never_written(to)));
    }
    show_history(printer, key, &versions, has_more)
}

fn age(text: &str) -> Result<Duration, &'static str> {
    parse_duration_or_seconds(text).ok_or("expected a number of seconds or a duration, such as 60 or 5m")
}

/// The server sees only hashes, and would prove malformed input absent.
fn refuse_invalid(keys: &[&[u8]]) -> Result<(), Failure> {
    match keys.iter().map(|key| key.len()).find(|bytes| !(1..=KEY_BYTES_MAX).contains(bytes)) {
        Some(bytes) => Err(Failure::Usage(format!("a key must be 1 to {KEY_BYTES_MAX} bytes, got {bytes}"))),
        None => Ok(()),
    }
}

/// The key's value, given its newest version among the first `to` records; or why it has none.
fn item(key: &[u8], newest: Option<Version>, to: u64) -> Result<Item, String> {
    match newest {
        Some(Version { seq, timestamp_ms, value: value @ Some(_), .. }) => {
            Ok(Item { key: key.to_vec().into(), value, seq, timestamp_ms })
        }
        Some(Version { seq, .. }) => {
            Err(format!("proven absent, deleted at position {seq} of the first {to} records"))
        }
        None => Err(never_written(to)),
    }
}

fn never_written(to: u64) -> String {
    format!("proven absent, never written in the first {to} records")
}

/// The failure of an unproven `get`. Scripts tell it from a lie, which has the same exit code, by its problem type: no
/// server's 404 is passed on as one.
fn not_found(why: &str) -> Failure {
    let problem = serde_json::json!({ "type": "not-found", "detail": format!("key not found: {why}") });
    Failure::Call(ClientError::from_answer(404, None, problem.to_string().as_bytes()))
}
