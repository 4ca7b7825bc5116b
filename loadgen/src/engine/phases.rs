//! The phases of a task: filling the keys, the load, the lasting rate and the storage, and reading back.

use serde_json::json;
use types::plural::counted;

use crate::{
    Failure, block_on,
    engine::{
        fleet, journal, ledger,
        observe::{Observer, Silent},
        peer,
        plan::{self, Task},
        run::{self, Limit, Outcome, Plan},
        truth,
    },
    measure::{
        lasting,
        measured::{Measured, Truth},
        storage::StorageWatch,
    },
    note,
    signals::Signals,
};

/// Runs a task, and reads back what was acknowledged if that is a part of it. Gives also why the run ended
/// before its time, if it did.
pub fn carry_out(task: &Task, observer: &mut dyn Observer) -> Result<(Measured, Option<Failure>), Failure> {
    match &task.quiet_senders {
        Some(quiet) => fleet::carry_out(task, quiet, observer),
        None => carry_out_alone(task, observer),
    }
}

/// As [`carry_out`], without a fleet's quiet senders.
pub fn carry_out_alone(
    task: &Task,
    observer: &mut dyn Observer,
) -> Result<(Measured, Option<Failure>), Failure> {
    let before = task.counted.then(|| count(&task.plan)).transpose()?;
    let storage =
        task.storage.then(|| StorageWatch::begin(&task.plan)).transpose().map_err(Failure::Usage)?;
    let storage = storage
        .map(|watch| unless_interrupted(watch.after_earlier_conversions(), "nothing was measured"))
        .transpose()?;
    let mut load = || run::run(task.plan.clone(), observer).map_err(Failure::Failed);
    let (outcome, searches) = match &task.query {
        Some(query) => query.beside(&task.plan, load).map(|(outcome, searches)| (outcome, Some(searches)))?,
        None => (load(), None),
    };
    let Outcome { mut measured, late_us, spec, entries, acknowledged, writes_end, failure, interrupted } =
        outcome?;
    measured.searches = searches;
    let mut failure = failure.map(Failure::Failed);
    measured.plan = task.about.clone();
    match task.plan.limit {
        Limit::Time(time) => _ = measured.plan.insert("duration_secs".to_owned(), time.as_secs_f64().into()),
        Limit::Count(count) => _ = measured.plan.insert("count".to_owned(), count.into()),
        Limit::File => {}
    }
    if let Some([p50, p99, max]) = late_us {
        measured.plan.insert("sent_late_us".to_owned(), json!({"p50": p50, "p99": p99, "max": max}));
    }
    if let Some(signal) = interrupted {
        failure.get_or_insert(Failure::Interrupted(signal, "the report shows partial results"));
        measured.plan.insert("interrupted".to_owned(), true.into());
    }
    if task.lasting && failure.is_none() {
        let rate = lasting::rate(&task.plan, measured.began_unix_ms, acknowledged);
        match unless_interrupted(rate, "the lasting rate was not measured") {
            Ok(rate) => measured.lasting_per_sec = Some(rate),
            Err(why) => failure = Some(why),
        }
    }
    if let Some((watch, server)) = storage.filter(|_| failure.is_none()).zip(measured.servers.first_mut()) {
        match unless_interrupted(watch.finish(acknowledged, task.plan.stall), "the storage was not measured")
        {
            Ok(storage) => server.storage = Some(storage),
            Err(why) => failure = Some(why),
        }
    }
    if let Some(before) = before.filter(|_| measured.writes_begun) {
        let counted = count(&task.plan).map(|now| peer::command::compare(acknowledged, before, now));
        measured.truth = Some(counted.map_err(|failure| failure.to_string()));
    }
    if let Some(spec) = spec.filter(|_| task.verify) {
        let targets = task.plan.targets.clone();
        let entries = match &task.plan.journal {
            // What the file says is what has to be there.
            Some(path) => journal::reader::open(path).map(|journal| journal.entries),
            None => Ok(entries),
        };
        let patience = task.plan.patience();
        let question = |entries| truth::Question { spec, entries, writes_end, targets, patience };
        let check = async |question| {
            let Some(stream) = &task.plan.stream else { return truth::check(question).await };
            let (truth, speed) = truth::events::check(&task.plan, stream, question).await?;
            measured.plan.insert("read_back".to_owned(), speed);
            Ok(truth)
        };
        // What was measured is worth showing even when nothing can be read any more.
        match entries
            .map_err(Failure::Failed)
            .and_then(|entries| block_on(read_back(question(entries), check)))
        {
            Ok(truth) => measured.truth = Some(Ok(truth)),
            Err(not_checked) => {
                measured.truth = Some(Err(not_checked.to_string()));
                let after_the_run = match not_checked {
                    Failure::Usage(why) => Failure::Failed(why),
                    failure => failure,
                };
                failure.get_or_insert(after_the_run);
            }
        }
    }
    Ok((measured, failure))
}

/// Waits for some work, or for a signal. `undone` says what is then missing.
fn unless_interrupted<T>(
    work: impl Future<Output = Result<T, String>>,
    undone: &'static str,
) -> Result<T, Failure> {
    block_on(async {
        let failed = |error| Failure::Failed(format!("failed to catch signals: {error}"));
        let mut signals = Signals::listen().map_err(failed)?;
        tokio::select! {
            done = work => done.map_err(Failure::Failed),
            signal = signals.next() => Err(Failure::Interrupted(signal, undone)),
        }
    })
}

/// How many records there are.
pub fn count(plan: &Plan) -> Result<u64, Failure> {
    block_on(async { peer::command::count(plan).await.map_err(Failure::Failed) })
}

/// Writes every key once, so that reads find something.
pub fn fill_keys(task: &Task) -> Result<(), Failure> {
    let filling = plan::filling(&task.plan);
    let records = filling.records.keys.space();
    note(&format!("writing {} first", counted(records, "key")));
    let outcome = run::run(filling, &mut Silent).map_err(Failure::Failed)?;
    if let Some(signal) = outcome.interrupted {
        return Err(Failure::Interrupted(signal, "the keys were not all written"));
    }
    let written = outcome.measured.writes.as_ref().map_or(0, |writes| writes.records);
    if written != records {
        let why = outcome.failure.or_else(|| outcome.measured.most_frequent_failure()).unwrap_or_default();
        return Err(Failure::Failed(format!(
            "filling the key space failed: {written} of {records} written: {why}"
        )));
    }
    Ok(())
}

/// Reads back what was acknowledged, unless somebody asks for the end.
pub async fn read_back(
    question: truth::Question,
    check: impl AsyncFnOnce(truth::Question) -> Result<Truth, String>,
) -> Result<Truth, Failure> {
    let failed = |error| Failure::Failed(format!("failed to catch signals: {error}"));
    let mut signals = Signals::listen().map_err(failed)?;
    let (targets, cluster_id) = (question.targets.clone(), question.spec.cluster_id.clone());
    let timeout = question.patience.timeout;
    let agree =
        || async { ledger::agree(&targets, cluster_id.as_deref(), timeout).await.map_err(Failure::Usage) };
    // Other servers may listen there by now.
    if let Some(end) = agree().await? {
        note(&format!(
            "this ledger was restored with only the first {end} records of the journal's ledger. Writes acknowledged \
             after those are missing, and count as lost"
        ));
    }
    let truth = tokio::select! {
        truth = check(question) => truth.map_err(Failure::Failed)?,
        signal = signals.next() => return Err(Failure::Interrupted(signal, "not everything was read back")),
    };
    if !truth.holds() {
        // Before that is said: one that was starting did not say which ledger it is of.
        agree().await?;
    }
    Ok(truth)
}
