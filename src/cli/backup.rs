//! `scribe backup`: a node's ledger → a copy of it.
//!
//! A server is asked to end its open segment first, so that the copy has all that was answered before. Beside a node only
//! what is sealed can be copied.

mod server;

use std::{
    fmt::Display,
    io::Write,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use base::{
    data_dir::files::{ARCHIVE_DIR, REMOVALS_CHECKPOINT_FILE},
    env::{File, Io, real::real_env},
};
use clap::Args;
use engine::node;
use proof::key::VerifierKey;
use serde_json::json;
use store::{
    archive::{Cold, ObjectRef, fetched, layout},
    segment::{BlockCache, Loss, Segment, file_name, is_unfinished, parse_name},
    tree::SealedCheckpoint,
};
use types::{
    SegmentId, Seq,
    error::{Code, Error},
    plural::counted,
};
use verify::{COPY_LOCK_FILE, Listing};

use super::{
    Asking, Failure, lost, place,
    print::{Format, Printer},
    runtime_beside,
    verify::failure,
};

#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    /// Back up this data directory instead of a server; the node may be running.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["key", "keys"], value_parser = place::local)]
    data_dir: Option<PathBuf>,
    /// With --data-dir: the node's archive (a directory or s3://bucket/prefix), for segments no longer on local disk.
    /// Defaults to the archive in the data directory, if any.
    #[arg(long, value_name = "DIR|s3://…", requires = "data_dir")]
    archive: Option<String>,
    #[command(flatten)]
    config: place::ConfigArgs,
    /// Backup directory; must be empty for the first backup.
    #[arg(long, value_name = "DIR", value_parser = place::local)]
    to: PathBuf,
    /// Do not seal the open segment first. The backup then omits recent writes, up to storage.segment_age_max old.
    #[arg(long, conflicts_with = "data_dir")]
    no_seal: bool,
    /// Skip damaged or missing records, list their positions, and exit with code 3.
    #[arg(long)]
    skip_damaged: bool,
    /// Trusted verifier key, name+id+base64; repeatable. Defaults to the keys recorded in the ledger.
    #[arg(long, value_name = "VKEY")]
    key: Vec<VerifierKey>,
    /// File of trusted verifier keys, saved from /api/v1/keys.
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
}

pub(super) fn run<W: Write>(
    args: &BackupArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    check_place(&args.to)?;
    let server::Copied { done, covered, lacks, losses } = match &args.data_dir {
        Some(dir) if !dir.is_dir() => {
            return Err(Failure::Usage(format!("{} is not a directory", dir.display())));
        }
        Some(dir) => {
            let (done, losses) = beside(dir, args, asking.timeout)?;
            server::Copied { done, covered: None, lacks: nothing_of(dir, &done), losses }
        }
        None => super::runtime()?.block_on(server::copy(&asking.client()?, args))?,
    };
    let node::BackedUp { segments, copied, copied_bytes, end_seq } = done;
    let to = args.to.display();
    match printer.format() {
        Format::Table if segments == 0 => printer.text("nothing was copied: the source has no sealed segments\n"),
        Format::Table => {
            let covered = match covered {
                Some(size) => format!("checkpoint: signed, covers {}, in {to}/checkpoint", counted(size, "record")),
                None => match SealedCheckpoint::new(&*real_env().io, &args.to).read() {
                    Some((_, size)) => format!(
                        "checkpoint: covers {}, in {to}/{REMOVALS_CHECKPOINT_FILE}; scribe verify --key checks its signature",
                        counted(size, "record")
                    ),
                    None => "checkpoint: none".to_owned(),
                },
            };
            let unsealed = match args.no_seal || args.data_dir.is_some() || lacks.is_some() {
                true => "records that are not sealed yet, and ",
                false => "",
            };
            printer.text(&format!(
                "{to} has {} in {}; copied {}, {copied_bytes} bytes\n  \
                 {covered}\n  \
                 to verify the backup: scribe verify {to}\n  \
                 not copied: {unsealed}the signing key\n{}",
                counted(end_seq, "record"),
                counted(segments, "segment"),
                counted(copied, "new segment"),
                lost::to_text(&losses)
            ))
        }
        Format::Json => printer.document(&json!({
            "backed_up": true, "records": end_seq.0, "segments": segments, "copied": copied,
            "copied_bytes": copied_bytes, "checkpoint": covered, "lacks": lacks, "lost": lost::to_json(&losses)
        })),
    }?;
    lost::check("the backup", &losses)?;
    match lacks {
        None => Ok(()),
        Some(why) => Err(Failure::Doubted(format!(
            "the backup may lack the latest writes: {why}. Run the same command again later to copy the rest"
        ))),
    }
}

/// Refuses a directory that has only other things, before a lock file is put into it.
fn check_place(to: &Path) -> Result<(), Failure> {
    let names = real_env().io.list(to).unwrap_or_default();
    let is_of_backup =
        |name: &String| name == COPY_LOCK_FILE || parse_name(name).is_some() || is_unfinished(name);
    match names.first() {
        Some(other) if !names.iter().any(is_of_backup) => Err(Failure::Usage(format!(
            "{} contains {other}, which is not a segment: use a separate directory for the backup",
            to.display()
        ))),
        _ => Ok(()),
    }
}

/// Refuses a copy that has more than the source's `segments`, before a damaged one of them is replaced.
fn check_not_ahead(copy: &node::Backup, to: &Path, source: impl Display, segments: u64) -> Result<(), Error> {
    match to.join(file_name(SegmentId(segments))).exists() {
        true => copy.done(source).map(drop),
        false => Ok(()),
    }
}

/// Refuses a copy of another ledger than that in `dir`, before a damaged segment of it is replaced.
fn check_same_ledger(io: &Arc<dyn Io>, dir: &Path, to: &Path) -> Result<(), Error> {
    let from = Listing::of(&**io, dir)?;
    let mut copy = node::Backup::open(io, to)?;
    for id in (0..from.segments).rev().map(SegmentId) {
        let original = Segment::open_ends_in(&**io, &from.segments_dir, id, BlockCache::scratch())?;
        // Two ledgers that share a segment share all before it.
        if copy.has(id, &original.summary().digest)? {
            break;
        }
    }
    check_not_ahead(&copy, to, dir.display(), from.segments)
}

/// Why there is nothing in the copy of a directory that holds records.
fn nothing_of(dir: &Path, done: &node::BackedUp) -> Option<String> {
    let records = match done.segments {
        0 => node::records_known(&*real_env().io, dir),
        _ => Seq(0),
    };
    (records > Seq(0)).then(|| {
        format!(
            "none of the {records} records in {} is sealed (use --server URL to have the node seal them)",
            dir.display()
        )
    })
}

/// Copies a directory, and from its archive what has left it.
fn beside(dir: &Path, args: &BackupArgs, timeout: Duration) -> Result<(node::BackedUp, Vec<Loss>), Failure> {
    let io = real_env().io;
    let within = dir.join(ARCHIVE_DIR);
    let store = match &args.archive {
        Some(place) => Some(place::open(place, &args.config, timeout)?),
        None if within.is_dir() => Some(place::open(&within.to_string_lossy(), &args.config, timeout)?),
        None => None,
    };
    let runtime = runtime_beside()?;
    let from_object = store.as_ref().map(|store| {
        |object: &ObjectRef, digest: &[u8; 32], file: Arc<dyn File>| {
            runtime.block_on(async { Cold::open(store.clone(), object, digest).await?.rebuild(file).await })
        }
    });
    let remains_of = |object: &ObjectRef| {
        let Some(store) = &store else { return Ok(None) };
        runtime.block_on(async {
            // A place that is no archive lacks every object, and has lost none.
            store.head(&layout::marker()).await?;
            fetched::fetch_remains(&**store, object).await
        })
    };
    let from_object = from_object.as_ref().map(|from_object| from_object as node::FromObject<'_>);
    let remains_of = args.skip_damaged.then_some(&remains_of as node::RemainsOf<'_>);
    let copied = check_same_ledger(&io, dir, &args.to)
        .and_then(|()| node::backup_remains(&io, dir, &args.to, from_object, remains_of));
    copied.map_err(|error| match error.code() {
        Code::Corrupt | Code::NotFound if !args.skip_damaged => {
            Failure::Failed(format!("{error}; {}", lost::ADVICE))
        }
        _ => failed(error),
    })
}

/// Why a copy was not made; what has been copied stays, and the next run goes on with it.
fn failed(error: Error) -> Failure {
    match error.code() {
        Code::InvalidConfig => Failure::Usage(error.to_string()),
        Code::Io | Code::DiskFull => Failure::Undecided(error.to_string()),
        _ => failure(error),
    }
}
