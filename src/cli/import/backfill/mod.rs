//! `scribe import --stream` of files and folders, which stores each event once however often it runs.
//!
//! ```text
//! state ─► ledger ─► known ─► scan ─► plan ─► batches ─► writer ─► state
//! sent     stored    indexed  check   what    read       send
//! before   here               all     is new  again
//! ```

mod advice;
mod batches;
mod commands;
mod copies;
pub(super) mod dry_run;
mod files;
mod fingerprint;
mod growing;
mod ids;
mod known;
mod ledger;
mod old_journal;
mod overlap;
mod plan;
mod scan;
mod state;
mod warnings;
mod writer;

use std::{
    io::Write,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use client::Client;
use proof::stream_name::StreamName;
use serde_json::json;
use tokio::{
    runtime::Runtime,
    sync::mpsc,
    time::{Instant, sleep},
};
use types::plural::counted;

pub(super) use self::warnings::Warnings;
use self::{
    advice::Sample,
    fingerprint::Digest,
    ids::Ids,
    known::Known,
    ledger::Ledger,
    overlap::KnownRuns,
    plan::{Step, plan},
    scan::{Input, Scan, interrupted},
    state::State,
    writer::{Outcome, Writer},
};
use super::{CHUNKS_AHEAD, ImportArgs, catch_signals};
use crate::{
    Asking, Failure, bar, home,
    print::{Format, Printer},
    runtime, runtime_beside,
};

const LOCK_RETRY: Duration = Duration::from_millis(100);

/// What a run has found and done.
#[derive(Debug, Default)]
struct Report {
    files: u64,
    /// Events of the input that are in the ledger, those of earlier runs, too.
    events: u64,
    added: u64,
    duplicate_files: u64,
    /// The files whose last event is unfinished.
    waiting: Vec<String>,
    last_seq: Option<u64>,
    /// What else a new stream needs.
    advice: Option<[String; 2]>,
}

struct Backfill {
    args: ImportArgs,
    stream: StreamName,
    client: Client,
    server: String,
    state_path: PathBuf,
    stop: Arc<AtomicBool>,
    added: Arc<AtomicU64>,
}

pub(super) fn run<W: Write>(
    args: &ImportArgs,
    stream: &StreamName,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let begun = Instant::now();
    let state_path = state_path(args, stream)?;
    let (stop, added) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
    let backfill = Backfill {
        args: args.clone(),
        stream: stream.clone(),
        client: asking.client()?,
        server: asking.server.clone(),
        state_path,
        stop: Arc::clone(&stop),
        added: Arc::clone(&added),
    };
    // The work has a thread of its own, so that a second signal ends the process whatever the work waits for.
    let (sender, result) = tokio::sync::oneshot::channel();
    let work = async {
        thread::spawn(move || sender.send(backfill.run()));
        result
            .await
            .unwrap_or_else(|_| Err(Failure::Undecided("internal error: the import panicked".to_owned())))
    };
    let report = runtime()?.block_on(async {
        tokio::select! {
            biased;
            Ok(()) = catch_signals(&stop) => Err(interrupted()),
            report = work => report,
        }
    });
    let report = report.map_err(|failure| match (failure, added.load(Ordering::Relaxed)) {
        (failure @ (Failure::Usage(_) | Failure::Advised(..)), 0) => failure,
        (failure, added) => failure
            .and(&format!("{} added so far: run the same command again to resume", counted(added, "event"))),
    })?;
    let Report { files, events, added, duplicate_files, waiting, last_seq, advice } = report;
    if printer.format() == Format::Json {
        return Ok(printer.document(&json!({
            "records": events, "written_now": added, "last_seq": last_seq, "seconds": begun.elapsed().as_secs_f64(),
            "files": files, "duplicate_files": duplicate_files, "unfinished_files": waiting,
        }))?);
    }
    let mut text =
        format!("{} added to the stream {stream} from {}", counted(added, "event"), counted(files, "file"));
    if events > added {
        text += &format!("; {} imported before", events - added);
    }
    if duplicate_files > 0 {
        text += &format!("; {} skipped", counted(duplicate_files, "duplicate file"));
    }
    printer.text(&format!("{text}\n{}", waiting_note(&waiting))).and_then(|()| printer.flush())?;
    if let Some([aim, command]) = advice {
        bar::say(&aim);
        bar::show_command(&command);
    }
    Ok(())
}

/// The names of the inputs whose last event waits. A finished copy, or an earlier run, may have that event already.
fn waiting<'a>(inputs: impl Iterator<Item = (&'a Input, &'a Step)>, known: &Known) -> Vec<String> {
    let waiting = inputs.filter(|(input, step)| {
        input.source.is_waiting && **step != Step::Duplicate && !plan::is_stored_as_finished(input, known)
    });
    waiting.map(|(input, _)| input.name()).collect()
}

/// A line for standard output, since cron would mail a warning after most runs.
fn waiting_note(files: &[String]) -> String {
    let Some(first) = files.first() else { return String::new() };
    let others = if files.len() > 1 {
        format!(" and {}", counted(files.len() as u64 - 1, "other file"))
    } else {
        String::new()
    };
    format!(
        "The last event of {first:?}{others} may be unfinished, and waits for a later run. To import it now, name the file \
         instead of its folder\n"
    )
}

fn state_path(args: &ImportArgs, stream: &StreamName) -> Result<PathBuf, Failure> {
    Ok(match &args.state {
        Some(path) => crate::guard::check_state(path).map(|()| path.clone())?,
        // The digest keeps names apart on file systems that ignore case.
        None => {
            let digest = String::from(Digest::of(stream.as_str().as_bytes()));
            home::directory("imports")?.join(format!("stream-{:.64}-{digest:.8}", stream.as_str()))
        }
    })
}

impl Backfill {
    fn run(&self) -> Result<Report, Failure> {
        let resumed = old_journal::resume(self)?;
        // Its threads keep the connection alive during a long scan.
        let runtime = runtime_beside()?;
        let state = runtime.block_on(self.lock(&self.state_path))?;
        let mut warnings = Warnings::default();
        let paths = files::list(&self.args, Some(&self.state_path), &mut warnings)?;
        let mut writer = runtime.block_on(async {
            let ledger =
                Ledger::connect(self.client.clone(), self.stream.clone(), self.server.clone()).await?;
            Writer::new(ledger, state, self.args.again).await
        })?;
        if let Some(resumed) = resumed {
            resumed.adopt(&mut writer)?;
        }
        loop {
            if let Some(report) =
                self.attempt(&runtime, &paths, &mut writer, std::mem::take(&mut warnings))?
            {
                writer.finish()?;
                return Ok(report);
            }
        }
    }

    async fn lock(&self, path: &Path) -> Result<State, Failure> {
        let mut has_waited = false;
        loop {
            if let Some(state) = State::open(path)? {
                return Ok(state);
            }
            if !std::mem::replace(&mut has_waited, true) {
                bar::say(&format!("waiting for another import to release its lock on {}", path.display()));
            }
            sleep(LOCK_RETRY).await;
            if self.stop.load(Ordering::Relaxed) {
                return Err(interrupted());
            }
        }
    }

    /// Checks, plans and sends. Returns `None` if the first request shows that the plan is outdated.
    fn attempt(
        &self,
        runtime: &Runtime,
        paths: &[PathBuf],
        writer: &mut Writer,
        mut warnings: Warnings,
    ) -> Result<Option<Report>, Failure> {
        let unverified = self.unverified(writer);
        let known = Known::new(&writer.state, unverified.or(writer.newest), writer.round);
        let (args, stop, mut sample) = (&self.args, &*self.stop, Sample::default());
        let preview = &mut |_: &[u8], event: &[u8]| sample.add(event);
        let runs = KnownRuns::of(known.ends.values().flatten().map(|mark| &mark.source));
        let mut inputs =
            Scan { args, known: &known, runs, stop, warnings: &mut warnings, preview }.run(paths)?;
        let mut ids = Ids::new(args)?;
        let steps = match &mut ids {
            Some(ids) => runtime.block_on(ids.load(writer)).map(|()| plan::by_ids(&inputs))?,
            None => plan(&inputs, &known, args.again, &mut warnings)?,
        };
        let advice = runtime.block_on(advice::check(
            args,
            (&mut inputs, &steps, &sample),
            (&writer.ledger, &known),
            stop,
            &mut warnings,
        ))?;
        drop(warnings);
        let inputs: Vec<_> = inputs.into_iter().zip(steps).collect();

        let (mut report, mut new) = (Report { files: inputs.len() as u64, advice, ..Report::default() }, 0);
        report.waiting = waiting(inputs.iter().map(|(input, step)| (input, step)), &known);
        for (Input { source, .. }, step) in &inputs {
            match step {
                Step::Duplicate => report.duplicate_files += 1,
                Step::Known => {
                    report.events += source.all.events;
                    report.last_seq =
                        report.last_seq.max(known.marks.get(&source.all).and_then(|(_, seq)| *seq));
                }
                Step::Send { stored, .. } => {
                    report.events += source.all.events;
                    new += source.all.events - stored.events;
                }
            }
        }
        if unverified.is_some() && new < report.events {
            return Err(Failure::Usage(format!(
                "{} events of the input were imported at {} before its ledger was restored or replaced. This API key \
                 cannot check whether they still exist. Use a key that may also read {}, or --again to store them all. \
                 Nothing was written",
                report.events - new,
                self.server,
                self.stream
            )));
        }
        drop(known);
        if !bar::watched(ids.is_none().then_some(new), "events", &self.added, || {
            self.send(runtime, &inputs, writer, ids)
        })? {
            return Ok(None);
        }
        if new > 0 {
            report.last_seq = writer.last_seq();
        }
        report.added = self.added.load(Ordering::Relaxed);
        Ok(Some(report))
    }

    /// The last batch that an earlier cluster at the same address has stored, if the API key cannot look for it.
    fn unverified(&self, writer: &Writer) -> Option<u64> {
        if writer.ledger.end.is_some() || writer.newest.is_some() || self.args.again {
            return None;
        }
        let mut stored = writer.state.stored.keys().rev().map(|id| &writer.state.batches[id]);
        stored
            .find(|batch| batch.server == self.server && batch.stream == self.stream.as_str())
            .map(|batch| batch.id)
    }

    /// Returns false if the plan is outdated.
    fn send(
        &self,
        runtime: &Runtime,
        inputs: &[(Input, Step)],
        writer: &mut Writer,
        ids: Option<Ids>,
    ) -> Result<bool, Failure> {
        thread::scope(|scope| {
            let (sender, mut requests) = mpsc::channel(CHUNKS_AHEAD);
            let (args, last_event) = (&self.args, ids.as_ref().and_then(|ids| ids.last_event));
            let reader = scope.spawn(move || batches::read(args, inputs, &sender, ids));
            while let Some(request) = requests.blocking_recv() {
                if self.stop.load(Ordering::Relaxed) {
                    return Err(interrupted());
                }
                let events = request.content.events;
                if events == 0 {
                    request.ids.zip(last_event).map_or(Ok(()), |(ids, last)| writer.remember(ids, last))?;
                    continue;
                }
                match runtime.block_on(writer.send(request))? {
                    Outcome::Added => _ = self.added.fetch_add(events, Ordering::Relaxed),
                    Outcome::Replayed => {}
                    Outcome::Outdated => return Ok(false),
                }
            }
            let panicked = || Failure::Undecided("internal error: the decoder panicked".to_owned());
            reader.join().map_err(|_| panicked())?.map(|()| true)
        })
    }
}
