//! `scribe import --spool DIR -`: a program's output → a producer, so that the program never waits for the ledger.
//!
//! One thread reads, splits and spools, so a kill loses only the read in hand and an event whose end has not come.

mod feed;
mod pipe;

use std::{
    io::Write,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use client::{Producer, ProducerOptions, Spool, Totals};
use input::events::container::BATCH_ADVICE;
use proof::stream_name::StreamName;
use serde_json::json;
use tokio::{sync::oneshot, time::Instant};
use types::plural::counted;

use super::{ImportArgs, catch_signals};
use crate::{
    Asking, Failure, bar, guard,
    print::{Format, Printer},
    runtime,
};

/// How long the import goes on sending after a signal.
const SIGNAL_PATIENCE: Duration = Duration::from_secs(2);
/// Between two looks for a signal, or for room in the spool.
const TICK: Duration = Duration::from_millis(20);

pub(super) fn run<W: Write>(
    args: &ImportArgs,
    stream: &StreamName,
    spool: &Path,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    if args.file != [Path::new("-")] {
        let why = "--spool reads only standard input: give `-` alone, or import files without --spool";
        return Err(Failure::Usage(why.to_owned()));
    }
    guard::check_state(spool)?;
    // The pipe keeps to the limit before it reads, so that no event waits in memory.
    let options = ProducerOptions::default()
        .max_bytes(u64::MAX)
        .on_error(|report| bar::say(&format!("warning: {report}")));
    let producer = asking.client()?.producer_with(stream, Spool::Directory(spool.to_owned()), options);
    let producer = Arc::new(producer.map_err(|error| Failure::Usage(error.to_string()))?);
    let (stop, begun) = (Arc::new(AtomicBool::new(false)), Instant::now());
    let (read, totals) = runtime()?.block_on(async {
        let caught = tokio::select! {
            biased;
            caught = catch_signals(&stop) => caught,
            done = read_and_send(args, &producer, &stop, asking.timeout) => return done,
        };
        let failure = Failure::Undecided(match caught {
            Ok(()) => "interrupted twice: input that was read may not be in the spool".to_owned(),
            Err(error) => format!("cannot install signal handlers: {error}"),
        });
        (Err(failure), producer.end_within(Duration::ZERO).await)
    });
    let (stored, faults) = (stored(&totals, stream), faults(&totals, spool));
    let failure = match read {
        Err(failure) => Some(faults.iter().fold(failure, |failure, fault| failure.and(fault))),
        Ok(()) => (!faults.is_empty()).then(|| Failure::Undecided(faults.join("; "))),
    };
    match (failure, printer.format()) {
        (Some(failure), _) => return Err(failure.and(&stored)),
        (None, Format::Table) => printer.text(&format!("{stored}\n"))?,
        (None, Format::Json) => printer.document(&json!({
            "records": totals.stored, "from_earlier_runs": totals.stored_adopted, "may_be_doubled": totals.doubtful,
            "seconds": begun.elapsed().as_secs_f64(),
        }))?,
    }
    Ok(())
}

async fn read_and_send(
    args: &ImportArgs,
    producer: &Arc<Producer>,
    stop: &Arc<AtomicBool>,
    timeout: Duration,
) -> (Result<(), Failure>, Totals) {
    let (done, read) = oneshot::channel();
    let theirs = (args.clone(), Arc::clone(producer), Arc::clone(stop));
    thread::spawn(move || done.send(feed::run(&theirs.0, &theirs.1, &theirs.2)));
    let read = read
        .await
        .unwrap_or_else(|_| Err(Failure::Undecided("internal error: the decoder panicked".to_owned())));
    let stopped = async {
        while !stop.load(Ordering::Relaxed) {
            tokio::time::sleep(TICK).await;
        }
    };
    tokio::select! {
        biased;
        totals = producer.end_within(timeout) => (read, totals),
        () = stopped => (read, producer.end_within(SIGNAL_PATIENCE).await),
    }
}

fn stored(totals: &Totals, stream: &StreamName) -> String {
    let mut text = format!("{} added to the stream {stream}", counted(totals.stored, "event"));
    if totals.stored_adopted > 0 {
        text += &format!(", {} of them left in the spool by earlier runs", totals.stored_adopted);
    }
    if totals.doubtful > 0 {
        text += &format!("; {} may be doubled", totals.doubtful);
    }
    text
}

/// Each reason why not all events are in the ledger.
fn faults(totals: &Totals, spool: &Path) -> Vec<String> {
    let (refused, spool) = (spool.join("refused"), spool.display());
    let why = totals.trouble.as_ref().map(|trouble| format!(" ({trouble})")).unwrap_or_default();
    let faults = [
        (
            totals.pending_bytes > 0,
            format!(
                "{} bytes are not acknowledged{why}, with {} of this run: they stay in {spool}, and the next run sends them",
                totals.pending_bytes,
                counted(totals.pending_events, "event")
            ),
        ),
        (totals.has_unadopted, format!("what an earlier run has left in {spool} could not be read")),
        (
            totals.refused > 0,
            format!(
                "the ledger refused {}, now in {} (once the ledger can take such a file, {BATCH_ADVICE})",
                counted(totals.refused, "event"),
                refused.display()
            ),
        ),
        (
            totals.damaged_files > 0,
            format!("events were lost in {} of the spool", counted(totals.damaged_files, "damaged file")),
        ),
        (
            totals.lost_batches > 0,
            format!("the ledger has lost up to {}", counted(totals.lost_batches, "acknowledged batch")),
        ),
    ];
    faults.into_iter().filter_map(|(holds, fault)| holds.then_some(fault)).collect()
}
