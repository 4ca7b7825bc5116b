//! `events --fleet`: quiet senders of single events beside the busy ones, as a real fleet has them.
//!
//! The quiet senders are a run of their own, so that their latency is not lost among the others'.

use std::{panic::resume_unwind, thread};

use crate::{
    Failure,
    engine::{
        observe::{Observer, Silent},
        phases::carry_out_alone,
        plan::Task,
        run::{Limit, Workload},
    },
    measure::measured::Measured,
};

/// The busy senders, unless `--connections` says otherwise.
pub const BUSY_SENDERS: usize = 64;
const BUSY_PER_QUIET: usize = 4;

/// The quiet senders beside these busy ones. They have a stream of their own, so that both can be read back.
///
/// # Errors
/// That stream's name would be too long.
pub fn quiet_senders(busy: &Task) -> Result<Task, String> {
    let (mut quiet, batch) = (busy.clone(), busy.plan.workload.batch());
    let plan = &mut quiet.plan;
    let stream = plan.stream.as_ref().map(|stream| format!("{stream}-quiet").parse());
    plan.stream = stream.transpose().map_err(|error| format!("--fleet adds -quiet to --stream: {error}"))?;
    let Workload::Bulk { records, .. } = &mut plan.workload else {
        return Err("--fleet holds at most 1 GiB in memory; use a part of the file".to_owned());
    };
    *records = 1;
    plan.connections = plan.connections.div_ceil(BUSY_PER_QUIET);
    // Each quiet sender makes as many requests as a busy one.
    let share = plan.connections as f64 / busy.plan.connections as f64;
    plan.pace.iter_mut().for_each(|pace| pace.rate *= share);
    if let Limit::Count(count) = &mut plan.limit {
        *count = (count.div_ceil(batch) as f64 * share).ceil() as u64;
    }
    (plan.shipper, plan.threads) = (None, 1);
    quiet.about = [("connections".to_owned(), plan.connections.into())].into_iter().collect();
    Ok(quiet)
}

/// Runs both at once. The figures are the busy senders'; failures and the truth are of all.
pub fn carry_out(
    busy: &Task,
    quiet: &Task,
    observer: &mut dyn Observer,
) -> Result<(Measured, Option<Failure>), Failure> {
    let (busy, quiet) = thread::scope(|scope| {
        let quiet = scope.spawn(|| carry_out_alone(quiet, &mut Silent));
        (carry_out_alone(busy, observer), quiet.join().unwrap_or_else(|panic| resume_unwind(panic)))
    });
    let ((mut measured, failure), (quiet, quiet_failure)) = (busy?, quiet?);
    for (all, more) in [(&mut measured.refused, &quiet.refused), (&mut measured.unknown, &quiet.unknown)] {
        more.iter().for_each(|(kind, count)| *all.entry(kind.clone()).or_default() += count);
    }
    measured.not_sent += quiet.not_sent;
    measured.details = quiet.details.clone().into_iter().chain(measured.details).collect();
    match (&mut measured.truth, &quiet.truth) {
        (Some(Ok(truth)), Some(Ok(more))) => truth.add(more),
        (truth, Some(Err(why))) => *truth = Some(Err(why.clone())),
        _ => {}
    }
    measured.quiet = Some(Box::new(quiet));
    Ok((measured, failure.or(quiet_failure)))
}
