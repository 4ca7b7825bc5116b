//! `scribe restore`: an archive, or a copy of `scribe backup` → a node's directory.

mod compare;
mod pinned;
mod signed;

use std::{
    collections::BTreeSet,
    fs,
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use base::{
    config::{LedgerConfig, TieringConfig, WalConfig, environment::process_environment, value::parse_size},
    data_dir::files::{IDENTITY_FILE, SEGMENTS_DIR},
    env::{Env, real::real_env},
};
use clap::{ArgGroup, Args};
use engine::node::{Origin, Restore, Restored};
use proof::{
    evidence::Trust,
    key::{VerifierKey, check_key_name},
    retention::Excused,
    terminal::shell_word,
};
use replication::transfer::{from_archive, room::KeyedShare};
use scribe_verify::trust_of;
use serde::Deserialize;
use serde_json::json;
use store::{
    archive::{Epoch, LedgerId, layout, manifest::Behind},
    segment::{Loss, parse_name},
    wal::{Driver, WalOptions},
};
use tokio::runtime::Runtime;
use types::{
    NodeId, SegmentId, Seq, TimestampMs,
    error::{Code, Error},
    plural::counted,
    time::{Iso, apart_in_words},
};
use verify::{Archived, LookOnly, Plan, Progress, Report, digests::DigestCheck};

use self::{pinned::Checking, signed::LeftOut};
use super::{
    Failure, bar, lost, place,
    print::{Format, Printer, Terms, left_behind_json, printable},
    runtime_beside,
    verify::{Signatures, cannot_tell, failure, keys_named_by, unsigned_state},
};

/// A ledger that was written to within this time may be alive.
const LATELY_MS: u64 = 10 * 60 * 1_000;

const KEYED_LOSS: &str = "The lost records may include key-value writes, so a key may show an older value";

const LOSS_UNCHECKED: &str =
    "that the records in and before a damaged segment are authentic: a later checkpoint does not prove them";

const UNPINNED: &str =
    "the senders, the clock and other unsigned metadata; to check them, restore with --key or --keys";

const REMOVALS_UNCHECKED: &str =
    "that the removals were authorized; to check, run scribe verify on the source of this restore";

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("pinned").args(["key", "keys"]).multiple(true)))]
pub(super) struct RestoreArgs {
    /// Source to restore from: an archive (a directory or s3://bucket/prefix), or a `scribe backup` directory. Never modified.
    #[arg(long, value_name = "DIR|s3://…")]
    from: String,
    /// Archive epoch to restore; defaults to the newest. Each restore starts a new epoch, so writes that the old cluster made
    /// afterwards are only in the older one.
    #[arg(long, value_name = "N")]
    epoch: Option<u32>,
    /// Target data directory: empty, or left by an interrupted restore from the same source.
    #[arg(long, value_name = "DIR", value_parser = place::local)]
    data_dir: PathBuf,
    /// ID of the node that will use the restored directory.
    #[arg(long, value_name = "ID", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    node_id: NodeId,
    /// Trusted verifier key, name+id+base64; repeatable. If set, nothing is restored unless a trusted key has signed every record.
    /// Defaults to the keys recorded in the ledger.
    #[arg(long, value_name = "VKEY", help_heading = "Trust options")]
    key: Vec<VerifierKey>,
    /// File of trusted verifier keys, saved from /api/v1/keys. Retired keys are not trusted.
    #[arg(long, value_name = "FILE", help_heading = "Trust options")]
    keys: Option<PathBuf>,
    /// Saved checkpoint that the records must match; repeatable. If a trusted key signed it, the records it covers count as signed.
    #[arg(long, value_name = "FILE", help_heading = "Trust options")]
    checkpoint: Vec<PathBuf>,
    /// Restore only the segments that a trusted key has signed. If any are skipped, list them and exit with code 3.
    #[arg(long, requires = "pinned", help_heading = "Trust options")]
    signed_only: bool,
    /// Cluster ID of the backup, from /api/v1/status; needed if the ledger has a custom ledger.origin.
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    cluster_id: Option<LedgerId>,
    /// Revoke all API keys stored in the ledger, for example in a test copy. By default they remain valid.
    #[arg(long)]
    revoke_access: bool,
    /// Skip damaged records, list their positions, and exit with code 3. Missing segment files can be skipped only in an
    /// archive, not in a backup.
    #[arg(long)]
    skip_damaged: bool,
    /// Maximum size of the segments kept on local disk, such as 100GiB. The node reads older segments from the
    /// archive. 0 keeps all. Defaults to storage.tiering.local_bytes_max.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    local_bytes_max: Option<u64>,
    #[command(flatten)]
    config: place::ConfigArgs,
}

/// What a restore has made.
struct Done {
    restored: Restored,
    report: Report,
    /// The keys that the ledger itself names, where none were given.
    named: Vec<VerifierKey>,
    /// How many segments are stubs.
    stubs: usize,
    losses: Vec<Loss>,
    left_out: Option<LeftOut>,
    /// What the pinned keys do not prove.
    unproven: Vec<String>,
    /// The signing keys that the source lists.
    listed_keys: Vec<VerifierKey>,
    /// What the node's archive has beyond the source.
    behind: Option<Behind>,
}

pub(super) fn run<W: Write>(
    args: &RestoreArgs,
    timeout: Duration,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let ledger = ledger(args)?;
    let trust = trust_of(&args.key, args.keys.as_deref(), None)?;
    let is_backup = is_copy(Path::new(&args.from));
    let Done { restored, report, named, stubs, losses, left_out, unproven, listed_keys, behind } =
        match is_backup {
            true => from_copy(args, &trust, &ledger, timeout)?,
            false => from_archive(args, &trust, &ledger, timeout)?,
        };
    let there = Plan::open(real_env().io, &args.data_dir).ok();
    let mut excused = unjudged_removals(there.as_ref());
    excused.unchecked.extend(unproven);
    let (inherited, mut dropped_keys) = (there.map(|there| keys_named_by(there.boundary())), listed_keys);
    dropped_keys.retain(|key| inherited.as_ref().is_some_and(|inherited| !inherited.contains(key)));
    let dropped_keys = BTreeSet::from_iter(dropped_keys.iter().map(ToString::to_string));
    warn_of_clock(restored.start_ms);
    excused.unchecked.extend((!losses.is_empty()).then(|| LOSS_UNCHECKED.to_owned()));
    let Restored { identity, link, key, .. } = restored;
    let (dir, id, cluster, epoch) =
        (args.data_dir.display().to_string(), identity.node_id, &identity.cluster_id, link.epoch);
    match printer.format() {
        Format::Json => printer.document(&json!({
            "restored": true,
            "records": report.records.0,
            "segments": report.segments,
            "cold_segments": stubs,
            "root": report.root,
            "proven_to": report.checkpoints.iter().map(|note| note.size).max(),
            "data_dir": dir,
            "node_id": id,
            "cluster_id": cluster,
            "epoch": epoch,
            "key": key.to_string(),
            "link_seq": link.size,
            "last_timestamp_ms": report.last_timestamp_ms,
            "open_end": report.open_end,
            "left_behind": left_behind_json(&report),
            "lost": lost::to_json(&losses),
            "left_out": left_out.as_ref().map(|LeftOut { records, segments, unsigned }| json!({
                "from": records.start,
                "end": records.end,
                "first_segment": segments.start,
                "unknown_keys": unsigned.unknown_keys,
            })),
            "archive_ahead_records": behind.as_ref().map(Behind::records),
            "dropped_keys": dropped_keys,
            "unchecked": excused.unchecked,
        }))?,
        Format::Table => {
            let is_held = report.epoch.is_none() && !report.checkpoints.is_empty();
            if losses.is_empty() {
                printer.report(
                    &report,
                    &Terms {
                        named: &named,
                        unsigned: None,
                        unlinked: 0,
                        is_held,
                        doubt: None,
                        archive: None,
                        heads: None,
                        digests: None,
                        excused: &excused,
                        accepted: None,
                    },
                )?;
            } else {
                let (segments, lost) = (counted(report.segments, "segment"), lost::to_text(&losses));
                let unproven = Vec::from_iter(excused.unchecked).join("\n  ");
                printer.text(&format!(
                    "checked {segments} and found damage:\n{lost}Not proven:\n  {unproven}\n"
                ))?;
            }
            let proven = match report.checkpoints.iter().max_by_key(|note| note.size) {
                _ if !losses.is_empty() => "not complete".to_owned(),
                Some(note) => {
                    format!("{} proven by a checkpoint of {}", counted(note.size, "record"), note.origin)
                }
                None => "hashes are consistent, but no signed checkpoint covers the records".to_owned(),
            };
            printer.text(&format!(
                "restored into {dir}: {proven}\n  node {id} of the new cluster {cluster}, in epoch {epoch}; record {} \
                 links it to {}\n  verifier key: {key}\n",
                link.size, link.origin,
            ))?;
            let needs_new_archive = (left_out.is_some() || behind.is_some()) && stubs == 0;
            printer.text(&how_to_start(args, id, needs_new_archive, stubs > 0))?;
            for key in &dropped_keys {
                let key = printable(key.as_bytes(), usize::MAX);
                printer.text(&format!("  not inherited: the unverified signing key {key}; if it is yours, keep it to verify old receipts\n"))?;
            }
            if stubs > 0 {
                let (stubs, from) = (counted(stubs, "segment"), &args.from);
                printer.text(&format!(
                    "  the node's archive must be {from}: the records of {stubs} are only there\n"
                ))?;
            }
            if let Some(behind) = &behind {
                printer.text(&format!(
                    "  the configured archive has {} that this ledger lacks, so the node will not use it; see the warning\n",
                    counted(behind.records(), "record")
                ))?;
            } else if is_backup && left_out.is_none() {
                printer.text(&format!(
                    "  the backup ends at {}: if the archive has newer records, the node will not use it. Then restore from \
                     the archive instead, or give the node a new archive\n",
                    Iso(report.last_timestamp_ms)
                ))?;
            }
            if losses.iter().any(|loss| !loss.keyed.is_empty()) {
                printer.text(&format!("  {KEYED_LOSS}; all API keys in the ledger are revoked\n"))?;
            } else if !args.revoke_access {
                printer.text(&format!(
                    "  any API key that was revoked after {} works again: revoke it once more\n",
                    Iso(report.last_timestamp_ms)
                ))?;
            }
            if let Some(secs) = written_lately(&report, real_env().clock.now_ms()) {
                printer.text(&format!(
                    "  the newest record is only {} old, so the old cluster may still run. That is right for a rehearsal. To \
                     replace that cluster, stop it and restore again from its archive or a new backup, or its later writes \
                     will be missing\n",
                    counted(secs, "second")
                ))?;
            }
        }
    }
    match left_out {
        Some(left_out) => {
            Err(Failure::Doubted(format!("{}; {}", left_out.describe(), left_out.unsigned.why)))
        }
        None => lost::check("the restored ledger", &losses),
    }
}

/// How to start the restored node: in a rehearsal, and in place of a lost cluster. Only the operator knows which it is.
fn how_to_start(args: &RestoreArgs, id: NodeId, needs_new_archive: bool, has_stubs: bool) -> String {
    let node = format!("--node-id {id} --data-dir {}", shell_word(&args.data_dir.to_string_lossy()));
    let replace = match (needs_new_archive, args.config.flag()) {
        (true, _) => {
            "set storage.archive_dir or storage.s3.prefix to a new, empty archive, and then start the node"
        }
        (false, Some(_)) => "start the node with its archive settings, so that it takes the archive over",
        (false, None) => {
            "add the node's --config with its archive settings, so that it takes the archive over"
        }
    };
    let rehearse = match has_stubs {
        true => "restore again with --local-bytes-max 0, because this copy needs the archive".to_owned(),
        // The variable also outranks a bucket that the environment names.
        false => format!(
            "leave that cluster running, and start the node without its configuration, so with no archive \
             and no authentication: \
             SCRIBE_STORAGE_TIERING_ENABLE_AUTO_ARCHIVAL=false scribe-node {node} --http-port 8005 --raft-addr 127.0.0.1:9005"
        ),
    };
    format!(
        "  to replace a lost cluster, {replace}: scribe-node{} {node}\n  to rehearse beside a live cluster, {rehearse}\n",
        config_flag(args)
    )
}

/// The restore's `--config`, for a command that it advises.
fn config_flag(args: &RestoreArgs) -> String {
    args.config
        .flag()
        .map_or_else(String::new, |path| format!(" --config {}", shell_word(&path.to_string_lossy())))
}

/// Warns if a new epoch has begun ahead of this machine's clock.
pub(super) fn warn_of_clock(start_ms: TimestampMs) {
    if let Some(lead) = unsigned_state::lead_ms(start_ms, 0) {
        bar::say(&format!(
            "warning: the ledger's clock is {} this machine's, so no new record is dated before {}. Check this machine's clock before you start the node",
            apart_in_words(lead),
            Iso(start_ms)
        ));
    }
}

/// Says that a restored ledger's removals were not judged, if it has any.
fn unjudged_removals(restored: Option<&Plan>) -> Excused {
    if restored.is_some_and(|plan| !plan.has_editions()) {
        return Excused::default();
    }
    Excused { is_in_use: true, unchecked: [REMOVALS_UNCHECKED.to_owned()].into(), ..Excused::default() }
}

/// Refuses to end a restore with a loss that the command line has not accepted.
fn accept(args: &RestoreArgs, losses: &[Loss]) -> Result<(), Failure> {
    let named = || losses.iter().map(Loss::to_string).collect::<Vec<_>>().join("; ");
    if !losses.is_empty() && !args.skip_damaged {
        return Err(Failure::Failed(format!("{}; {}", named(), lost::ADVICE)));
    }
    if losses.iter().any(|loss| !loss.keyed.is_empty()) && !args.revoke_access {
        return Err(Failure::Usage(format!(
            "the restore was not finished: {}. {KEYED_LOSS}, and a revoked API key may work again. To resume, run the \
             same command with --revoke-access",
            named()
        )));
    }
    Ok(())
}

/// As [`accept`], and refuses a source that ends before one of its checkpoints.
fn accept_verified(args: &RestoreArgs, report: &Report, losses: &[Loss]) -> Result<(), Failure> {
    accept(args, losses)?;
    if report.ahead.is_empty() {
        Ok(())
    } else {
        Err(Failure::Undecided(cannot_tell(report, Path::new(&args.from)))
            .and("the restore was not finished"))
    }
}

/// As [`failed`], with the way past damage.
fn damaged(args: &RestoreArgs, error: Error) -> Failure {
    let is_of_segment = error.damaged_segment().is_some();
    match error.code() {
        Code::Corrupt | Code::NotFound if is_of_segment && !args.skip_damaged => {
            Failure::Failed(format!("{error}; {}", lost::ADVICE))
        }
        _ => failed(error),
    }
}

/// How old the newest record is, in seconds, if whoever wrote it may still be writing.
fn written_lately(report: &Report, now_ms: u64) -> Option<u64> {
    let age_ms = now_ms.saturating_sub(report.last_timestamp_ms);
    (report.records.0 > 0 && age_ms < LATELY_MS).then_some(age_ms / 1_000)
}

/// Whether a place holds segments as files, and is no archive, which keeps them elsewhere.
fn is_copy(place: &Path) -> bool {
    let names = fs::read_dir(place).into_iter().flatten().flatten().map(|entry| entry.file_name());
    let is_of_files =
        |name: &str| parse_name(name).is_some() || [SEGMENTS_DIR, IDENTITY_FILE].contains(&name);
    !place.join(layout::marker().as_str()).exists()
        && names.into_iter().any(|name| name.to_str().is_some_and(is_of_files))
}

fn from_archive(
    args: &RestoreArgs,
    trust: &Trust,
    ledger: &LedgerConfig,
    timeout: Duration,
) -> Result<Done, Failure> {
    let (store, runtime, env) =
        (place::open(&args.from, &args.config, timeout)?, runtime_beside()?, real_env());
    let epoch = args.epoch.map(Epoch);
    let archived = runtime.block_on(Archived::open_with(store.clone(), epoch, args.skip_damaged));
    let mut archived = archived.map_err(|error| match error.code() {
        Code::Corrupt | Code::NotFound => damaged(args, error),
        _ => failure(error),
    })?;
    for entry in archived.derived_entries() {
        bar::say(&format!(
            "warning: {entry} is damaged or missing, and was reconstructed from the archived segment"
        ));
    }
    let mut signatures = Signatures::new(trust, archived.boundary());
    signatures.add_files(&args.checkpoint, None)?;
    signatures.add_archived(&runtime, &archived)?;
    let mut origin = Origin::of_archive(&archived).map_err(failed)?;
    let ends = Vec::from_iter(archived.entries().iter().map(|entry| entry.end_seq.0));
    let left_out = signed::select(args, &mut signatures, &ends, |Signatures { notes, .. }| {
        let check = |threads, progress: &Progress| {
            archived.verify_remains(runtime.handle(), notes, threads, progress, &LookOnly)
        };
        bar::beside(archived.records(), check).map(drop).map_err(failure)
    })?;
    let (signers, digests) =
        (signatures.pinned_signers(archived.boundary()), signatures.is_pinned().then(DigestCheck::default));
    let Signatures { named, notes, .. } = signatures;
    if let Some(left_out) = &left_out {
        archived.truncate(left_out.segments.start);
        let newest = notes.iter().filter(|note| note.is_trusted()).max_by_key(|note| note.size());
        origin = Origin::of_archive(&archived)
            .map_err(failed)?
            .truncated(newest.map(|note| note.origin().to_owned()));
    }
    let tiering = process_environment()
        .and_then(|environment| TieringConfig::load(args.config.file().as_deref(), environment.into_iter()))
        .map_err(|error| Failure::Usage(error.to_string()))?;
    let own = |id: SegmentId| {
        archived.entries().get(usize::try_from(id.0).ok()?).map(|entry| (entry.digest, entry.end_seq))
    };
    let (origin, behind) =
        compare::with_archive(args, &runtime, origin, own, Seq(archived.records()), timeout);
    let restore = begin(&env, args, origin.with_signers(&signers))?;
    let share = runtime.block_on(from_archive::sample(&store, archived.entries()));
    plan_room(&restore, &archived, share, args.local_bytes_max.unwrap_or(tiering.local_bytes_max), &tiering)?;
    let check = |threads, progress: &Progress| {
        archived.verify_remains(
            runtime.handle(),
            &notes,
            threads,
            progress,
            &Checking(&restore, digests.as_ref()),
        )
    };
    let (report, losses) = bar::beside(archived.records(), check).map_err(|error| damaged(args, error))?;
    accept_verified(args, &report, &losses)?;
    let stubs = restore.stubs().map_err(failed)?;
    let is_whole = left_out.is_none() && losses.is_empty();
    let unproven = digests.map_or(Ok(vec![UNPINNED.to_owned()]), |digests| {
        pinned::check(&restore, &report, digests, is_whole)
    })?;
    Ok(Done {
        restored: finish(&runtime, &restore, &report, ledger)?,
        report,
        named,
        stubs,
        losses,
        left_out,
        unproven,
        listed_keys: keys_named_by(archived.boundary()),
        behind,
    })
}

/// Says how much disk the segments need, and refuses a disk that has less.
fn plan_room(
    restore: &Restore,
    archived: &Archived,
    share: KeyedShare,
    local_bytes_max: u64,
    tiering: &TieringConfig,
) -> Result<(), Failure> {
    let need = restore.within(archived.entries(), share, local_bytes_max);
    let available = restore.available_bytes().map_err(failed)?;
    // Uncompressed objects say little about the size of their files.
    if tiering.enable_compression {
        let way_out =
            "set --local-bytes-max below the available space to leave older segments in the archive";
        need.check(available, way_out).map_err(|error| Failure::Undecided(error.message().to_owned()))?;
    }
    let (need, available) = (need.bytes.div_ceil(1 << 20), available >> 20);
    bar::say(&format!("the segments need about {need} MiB, and the disk has {available} MiB for them"));
    Ok(())
}

/// The segments are put in place first, and verified there.
fn from_copy(
    args: &RestoreArgs,
    trust: &Trust,
    ledger: &LedgerConfig,
    timeout: Duration,
) -> Result<Done, Failure> {
    if args.epoch.is_some() {
        return Err(Failure::Usage(
            "--epoch applies only to archives: a backup contains a single epoch".to_owned(),
        ));
    }
    if args.local_bytes_max.is_some_and(|bytes| bytes > 0) {
        let what = "--local-bytes-max applies only to archives: a node cannot read records from a backup";
        return Err(Failure::Usage(what.to_owned()));
    }
    let (runtime, env) = (runtime_beside()?, real_env());
    let mut copy = Plan::open(env.io.clone(), Path::new(&args.from)).map_err(failure)?;
    let mut signatures = Signatures::new(trust, copy.boundary());
    signatures.add_files(&args.checkpoint, copy.checkpoint())?;
    if signatures.is_pinned() {
        let sealed = signatures.sealed_in(Path::new(&args.from))?;
        signatures.notes.extend(sealed);
    }
    let signers = signatures.pinned_signers(copy.boundary());
    let mut origin = Origin::of_copy(&copy, args.cluster_id, &signers).map_err(failed)?;
    let left_out = signed::select(args, &mut signatures, &copy.ends(), |Signatures { notes, .. }| {
        let check = |threads, progress: &Progress| copy.verify_remains(notes, threads, progress, None);
        bar::beside(copy.records(), check).map(drop).map_err(failure)
    })?;
    let digests = signatures.is_pinned().then(DigestCheck::default);
    let Signatures { named, notes, .. } = signatures;
    if let Some(left_out) = &left_out {
        copy = copy.truncated(left_out.segments.start).map_err(failure)?;
        origin = Origin::of_copy(&copy, args.cluster_id, &signers).map_err(failed)?;
    }
    accept(args, copy.losses())?;
    let own = |id: SegmentId| {
        let segment = (id.0 < copy.segments()).then(|| copy.segment(id.0))?.ok()?;
        Some((segment.original_digest().ok()?, segment.summary().end_seq))
    };
    let (origin, behind) = compare::with_archive(args, &runtime, origin, own, Seq(copy.records()), timeout);
    let restore = begin(&env, args, origin.with_signers(&signers))?.skipping_damage(args.skip_damaged);
    restore.copy(&copy).map_err(|error| damaged(args, error))?;
    let there = Plan::open(env.io.clone(), &restore.segments()).map_err(failed)?;
    let check =
        |threads, progress: &Progress| there.verify_remains(&notes, threads, progress, digests.as_ref());
    let (report, losses) = bar::beside(there.records(), check).map_err(failed)?;
    accept_verified(args, &report, &losses)?;
    let is_whole = left_out.is_none() && losses.is_empty();
    let unproven = digests.map_or(Ok(vec![UNPINNED.to_owned()]), |digests| {
        pinned::check(&restore, &report, digests, is_whole)
    })?;
    Ok(Done {
        restored: finish(&runtime, &restore, &report, ledger)?,
        report,
        named,
        stubs: 0,
        losses,
        left_out,
        unproven,
        listed_keys: keys_named_by(copy.boundary()),
        behind,
    })
}

fn begin(env: &Env, args: &RestoreArgs, origin: Origin) -> Result<Restore, Failure> {
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf());
    if absolute(&args.data_dir).starts_with(absolute(Path::new(&args.from))) {
        let what = format!("{} is inside the source {}", args.data_dir.display(), args.from);
        return Err(Failure::Usage(format!("{what}: restore into a separate directory")));
    }
    let restore = Restore::begin(env, &args.data_dir, args.node_id, origin);
    restore.map(|restore| restore.revoking_access(args.revoke_access)).map_err(|error| match error.code() {
        // To run it again would change nothing.
        Code::Io => Failure::Failed(error.to_string()),
        _ => failed(error),
    })
}

fn finish(
    runtime: &Runtime,
    restore: &Restore,
    report: &Report,
    ledger: &LedgerConfig,
) -> Result<Restored, Failure> {
    let options = WalOptions::new(WalConfig::default(), Driver::Thread);
    runtime.block_on(restore.finish(report, options, ledger)).map_err(failed)
}

/// What the node will be told of its ledger: the key that it signs with is called like the log.
fn ledger(args: &RestoreArgs) -> Result<LedgerConfig, Failure> {
    #[derive(Default, Deserialize)]
    struct File {
        #[serde(default)]
        ledger: Ledger,
    }
    #[derive(Default, Deserialize)]
    struct Ledger {
        #[serde(default)]
        origin: String,
    }
    let file: File = args.config.part()?;
    let origin = std::env::var("SCRIBE_LEDGER_ORIGIN").unwrap_or(file.ledger.origin);
    if !origin.is_empty() {
        check_key_name(&origin).map_err(|error| Failure::Usage(format!("ledger.origin: {error}")))?;
    }
    let mut ledger = LedgerConfig::default();
    ledger.origin = origin;
    Ok(ledger)
}

fn failed(error: Error) -> Failure {
    match error.code() {
        Code::InvalidConfig => Failure::Usage(error.to_string()),
        // Nothing is in doubt: it is begun again.
        Code::Io | Code::Unavailable | Code::DiskFull => {
            Failure::Undecided(format!("{error}; run the same command again to resume"))
        }
        _ => failure(error),
    }
}

fn size(text: &str) -> Result<u64, &'static str> {
    parse_size(text).ok_or("expected a size, such as 100GiB")
}

fn cluster_id(text: &str) -> Result<LedgerId, String> {
    let id = text.split_once('-').map_or(text, |(cluster, _)| cluster);
    LedgerId::parse(id).ok_or_else(|| "a cluster ID must be 32 hex digits".to_owned())
}
