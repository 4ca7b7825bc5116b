//! The workloads that need servers: `events`, `put`, `bulk`, `get`, `mixed`, `cas` and `peer`.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use super::{consent, sweep, throwaway::Throwaway};
use crate::{
    Failure,
    args::{Command, EventsArgs},
    engine::{
        corpus::Corpus,
        phases::{carry_out, fill_keys},
        plan::{self, Task},
        run::Plan,
    },
    exit_code,
    nodes::faults::TimedFault,
    note, prepare, print,
    report::{self, progress::Bar},
    show,
};

/// Carries a workload out, on the user's servers or on a cluster of its own.
pub fn perform(command: &Command) -> Result<ExitCode, Failure> {
    let mut task = plan::task_of(command).map_err(Failure::Usage)?;
    if let Some(journal) = task.plan.journal.as_ref().filter(|journal| journal.exists()) {
        let why = format!("--journal {}: the file already exists; choose a new name", journal.display());
        return Err(Failure::Usage(why));
    }
    if let Some(path) = &task.report {
        report::try_page(path).map_err(Failure::Usage)?;
    }
    let common = command.common();
    let Some((spawn, members)) = common.and_then(|common| Some((&common.spawn, common.spawn.members?)))
    else {
        return run(task, common.is_some_and(|common| !common.yes), None);
    };
    let cluster = Throwaway::start(spawn, members, &mut task)?;
    let outcome = run(task, false, spawn.fault.map(|fault| (&cluster, fault)));
    match (cluster.remove(), outcome) {
        (Err(crash), Ok(_)) => Err(Failure::Failed(crash)),
        (Err(crash), Err(failure)) => {
            note(&crash);
            Err(failure)
        }
        (Ok(()), outcome) => outcome,
    }
}

/// A run, or a sweep of runs. With `asks`, a ledger that has other data is written to only with consent.
fn run(task: Task, asks: bool, drill: Option<(&Throwaway, TimedFault)>) -> Result<ExitCode, Failure> {
    let quiet = task.quiet_senders.as_ref().map_or(0, |quiet| quiet.plan.connections);
    prepare(&Plan { connections: task.plan.connections + quiet, ..task.plan.clone() })?;
    if asks && (task.fill || !task.plan.workload.only_reads()) {
        consent::before_writes(&task.plan)?;
    }
    if let Some(query) = &task.query {
        query.try_once(&task.plan)?;
    }
    if task.fill {
        fill_keys(&task)?;
    }
    if let Some(search) = task.sweep {
        let json = task.json;
        let say = |line: &str| if json { Ok(()) } else { print(line).map_err(|failure| failure.to_string()) };
        let swept = sweep::sweep(task, search, say).map_err(Failure::Failed)?;
        if json {
            print(&swept.document.to_string())?;
        }
        return match swept.interrupted {
            Some(signal) => Err(Failure::Interrupted(signal, "the sweep was not finished")),
            None if swept.borne => Ok(ExitCode::SUCCESS),
            None => Ok(ExitCode::FAILURE),
        };
    }
    let mut bar = Bar::new(task.quiet || task.json);
    let (mut measured, failure) = match drill {
        Some((cluster, fault)) => cluster.drill(fault, &task, &mut bar)?,
        None => carry_out(&task, &mut bar)?,
    };
    let misses = task.thresholds.misses(&measured);
    measured.missed.extend(misses);
    show(task.report.as_deref(), task.json, &measured)?;
    exit_code(&measured, failure)
}

/// Writes the lines that `events` would send to standard output.
pub fn print_events(args: &EventsArgs) -> Result<ExitCode, Failure> {
    let count = args.common.length.count;
    let corpus = Corpus::prepare(&args.input, args.common.choice.seed, count.unwrap_or(u64::MAX))
        .and_then(|corpus| corpus.ok_or_else(|| "--print holds at most 1 GiB of a file".to_owned()))
        .map_err(Failure::Usage)?
        .with_key_prefix(args.common.choice.prefix());
    let count = count.unwrap_or(corpus.lines());
    let (mut out, mut body) = (io::stdout().lock(), Vec::new());
    for first in (0..count).step_by(args.batch as usize) {
        body.clear();
        corpus.body(first, (count - first).min(args.batch.into()), &mut body);
        match out.write_all(&body) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
            Err(error) => return Err(Failure::Failed(format!("failed to write the output: {error}"))),
        }
    }
    Ok(ExitCode::SUCCESS)
}
