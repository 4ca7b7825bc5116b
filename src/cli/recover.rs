//! `scribe recover`: the directory of a member whose cluster has lost its majority → a cluster of its own.

use std::{collections::BTreeMap, io::Write, path::PathBuf};

use base::{
    config::{NodeArgs, Settings, process_environment},
    env::real::real_env,
};
use clap::Args;
use engine::{
    membership::roll_call::{Verdict, call_roll},
    node::{InArchive, Recovered, Recovery, Survey},
};
use serde_json::json;
use store::wal::{Driver, WalOptions};
use types::{
    NodeId,
    error::{Code, Error},
    plural::counted,
};

use super::{
    Failure, place,
    print::{Format, Printer},
    runtime_beside,
};

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// Data directory of a stopped surviving member; modified in place.
    #[arg(long, value_name = "DIR", value_parser = place::local)]
    data_dir: PathBuf,
    /// The member's configuration file, for the cluster secret, peers and archive. Environment variables also apply.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Additional Raft addresses to check for running members, besides those recorded in the log.
    #[arg(long, value_name = "HOST:PORT,…")]
    peers: Option<String>,
    /// Treat unreachable members as lost. If a majority of them is still running, this causes a split brain.
    #[arg(long)]
    others_are_lost: bool,
    /// Show this member's last log entry and peers without changing anything. Use it to find the most up-to-date survivor.
    #[arg(long)]
    dry_run: bool,
}

pub(super) fn run<W: Write>(args: &RecoverArgs, printer: &mut Printer<W>) -> Result<(), Failure> {
    let dir = args.data_dir.display();
    if !args.data_dir.is_dir() {
        return Err(Failure::Usage(format!("{dir} is not a directory")));
    }
    let (Settings { config, .. }, env, runtime) = (settings(args)?, real_env(), runtime_beside()?);
    let options = || {
        // No client's write is refused for it: what is here has to get through.
        let mut wal = config.wal.clone();
        wal.disk_free_bytes_min = 0;
        WalOptions::new(wal, Driver::Thread)
    };
    let recovery = Recovery::open(&env, &config).map_err(failed)?;
    let survey = match recovery.is_under_way() {
        true if args.dry_run => {
            let what = format!(
                "recovery of {dir} has already started: run the same command without --dry-run to finish it"
            );
            return Err(Failure::Undecided(what));
        }
        true => None,
        false => {
            let survey = runtime.block_on(recovery.look(options())).map_err(failed)?;
            if args.dry_run {
                return Ok(looked_at(args, recovery.identity().node_id, &survey, printer)?);
            }
            let roll = call_roll(&env, &config, recovery.identity(), &survey);
            are_lost(args, runtime.block_on(roll).map_err(failed)?)?;
            has_most(args, recovery.identity().epoch(), &survey)?;
            Some(survey)
        }
    };
    let recovered =
        runtime.block_on(recovery.run(survey, options())).map_err(|error| match error.code() {
            Code::Io | Code::DiskFull => {
                Failure::Undecided(format!("{error}; run the same command again to resume"))
            }
            _ => failed(error),
        })?;
    Ok(done(args, &recovered, printer)?)
}

/// What the member's node runs with.
fn settings(args: &RecoverArgs) -> Result<Settings, Failure> {
    let node = NodeArgs {
        config: args.config.clone(),
        data_dir: Some(args.data_dir.to_string_lossy().into_owned()),
        peers: args.peers.clone(),
        ..NodeArgs::default()
    };
    let load = || Settings::load(&node, process_environment()?.into_iter());
    let mut settings = load().map_err(|error| Failure::Usage(error.to_string()))?;
    // The path as it was given, whatever characters it has.
    settings.config.node.data_dir.clone_from(&args.data_dir);
    Ok(settings)
}

/// Refuses to go on where a majority is there, or may be and nobody has said that it is not.
fn are_lost(args: &RecoverArgs, verdict: Verdict) -> Result<(), Failure> {
    let dir = args.data_dir.display();
    match verdict {
        Verdict::Lost { .. } => Ok(()),
        Verdict::Alive(others) => Err(Failure::Failed(format!(
            "the cluster is not lost: this member and {} form a majority. Start a node on {dir} instead. Nothing was changed",
            names(others.iter())
        ))),
        Verdict::Silent(_) | Verdict::Taken(_) if args.others_are_lost => Ok(()),
        Verdict::Taken(addresses) => Err(Failure::Undecided(format!(
            "nodes of another cluster are running at member addresses ({}). If that cluster continues this ledger, join \
             it with an empty data directory. Otherwise pass --others-are-lost. Nothing was changed",
            Vec::from_iter(addresses).join(", ")
        ))),
        Verdict::Silent(silent) => {
            let why: Vec<String> = silent.iter().map(|(address, why)| format!("{address}: {why}")).collect();
            Err(Failure::Undecided(format!(
                "cannot determine whether a majority is still running ({}). Provide the cluster's secret with --config, \
                 or pass --others-are-lost if those members are permanently lost. Nothing was changed",
                why.join("; ")
            )))
        }
    }
}

/// Refuses to go on where the archive has more than the member, or another cluster goes on with the ledger there.
fn has_most(args: &RecoverArgs, epoch: u32, survey: &Survey) -> Result<(), Failure> {
    let Some(InArchive { place, epoch: claimed, records }) = &survey.archive else { return Ok(()) };
    if *records > survey.records {
        return Err(Failure::Failed(format!(
            "the archive in {place} has {records} records, but this member has only {}. Restore the archive instead: \
             `scribe restore --from {place}`. Nothing was changed",
            survey.records
        )));
    }
    if *claimed > epoch && !args.others_are_lost {
        return Err(Failure::Undecided(format!(
            "another cluster continues this ledger and has claimed epoch {claimed} of the archive in {place}. Join it \
             with an empty data directory. If that cluster is also lost, restore the archive, or pass --others-are-lost \
             and give the node a new archive. \
             Nothing was changed"
        )));
    }
    Ok(())
}

fn names<'a>(ids: impl Iterator<Item = &'a NodeId>) -> String {
    let ids: Vec<String> = ids.map(NodeId::to_string).collect();
    match &ids[..] {
        [one] => format!("node {one}"),
        _ => format!("nodes {}", ids.join(", ")),
    }
}

fn looked_at<W: Write>(
    args: &RecoverArgs,
    me: NodeId,
    survey: &Survey,
    printer: &mut Printer<W>,
) -> std::io::Result<()> {
    let Survey { records, agreed, last, members, .. } = survey;
    let others: BTreeMap<NodeId, &str> = members
        .iter()
        .filter(|(id, _)| **id != me)
        .map(|(id, member)| (*id, &member.raft_addr[..]))
        .collect();
    if printer.format() == Format::Json {
        return printer.document(&json!({
            "recovered": false, "node_id": me, "records": records.0, "known_agreed": agreed.0,
            "last_entry": { "term": last.term, "index": last.index.0 }, "others": others,
        }));
    }
    let others = others.iter().map(|(id, address)| match *address {
        "" => format!("node {id} (address unknown)"),
        address => format!("node {id} at {address}"),
    });
    printer.text(&format!(
        "{} belongs to node {me}, and would be recovered with {}; nothing was changed\n  \
         last Raft log entry: index {}, term {}\n  \
         if several members survive, recover the one with the highest term, then the highest index\n  \
         other members: {}\n",
        args.data_dir.display(),
        counted(records, "record"),
        last.index,
        last.term,
        others.collect::<Vec<_>>().join(", "),
    ))
}

fn done<W: Write>(
    args: &RecoverArgs,
    recovered: &Recovered,
    printer: &mut Printer<W>,
) -> std::io::Result<()> {
    let Recovered { restored, agreed } = recovered;
    super::restore::warn_of_clock(restored.start_ms);
    let (identity, link, dir) = (&restored.identity, &restored.link, args.data_dir.display());
    let (id, cluster, records) = (identity.node_id, &identity.cluster_id, link.size);
    if printer.format() == Format::Json {
        return printer.document(&json!({
            "recovered": true, "records": records, "known_agreed": agreed.0, "root": link.root,
            "data_dir": dir.to_string(), "node_id": id, "cluster_id": cluster, "epoch": link.epoch,
            "key": restored.key.to_string(), "link_seq": link.size,
        }));
    }
    let kept = match records.saturating_sub(agreed.0) {
        0 => String::new(),
        count => format!(
            "  kept {} from position {agreed} that may have been acknowledged to clients, although not known to be committed\n",
            counted(count, "record")
        ),
    };
    let config =
        args.config.as_ref().map_or_else(String::new, |path| format!("--config {} ", path.display()));
    printer.text(&format!(
        "recovered {dir}: {}, up to position {}\n{kept}  \
         any later writes that the other members acknowledged are not included\n  \
         node {id} of the new cluster {cluster}, in epoch {}; record {} links it to {}\n  \
         verifier key: {}\n  \
         start the node: scribe-node {config}--node-id {id} --data-dir {dir}\n  \
         then add other nodes with empty data directories; the old members' directories cannot be reused\n",
        counted(records, "record"),
        records.saturating_sub(1),
        link.epoch,
        link.size,
        link.origin,
        restored.key,
    ))
}

fn failed(error: Error) -> Failure {
    match error.code() {
        Code::InvalidConfig => Failure::Usage(error.to_string()),
        _ => Failure::Failed(error.to_string()),
    }
}
