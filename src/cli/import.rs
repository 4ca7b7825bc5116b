//! `scribe import`: the records or events of files → the ledger, each once, in order.
//!
//! ```text
//! check the whole file ─► chunk ─► note it in the journal ─► send it ─► next chunk
//!                           ▲                                  │ no answer: the same again
//!                           └── after a crash: is the one that was being sent in the ledger?
//! ```
//!
//! Nothing is sent of a file that has a bad line, because a ledger forgets nothing. Chunks go one after the other, because a
//! key may stand in several; the next is read meanwhile. Files and folders of events take another way, [`backfill`],
//! and so does a pipe with a spool, [`spooled`].

mod args;
mod backfill;
mod batch_shape;
mod chunks;
mod columns;
mod continued;
mod csv;
mod decoder;
mod destination;
mod doubt;
mod events;
mod header_row;
mod inseparable;
mod journal;
mod parts;
mod spooled;
mod xml;

use std::{
    io::{self, Write},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
};

use base::env::real::real_env;
use client::Client;
use serde_json::json;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    time::Instant,
};
use types::{Seq, error::Error, plural::counted};

pub(super) use self::args::ImportArgs;
use self::{
    chunks::{Chunk, Chunks, Cutting},
    decoder::Rules,
    destination::Destination,
    journal::{Journal, Progress, digest},
};
use super::{
    Asking, Failure, bar,
    print::{Format, Printer},
    runtime,
};

/// Chunks that are read ahead.
const CHUNKS_AHEAD: usize = 2;

/// What an import has done.
#[derive(Debug, Default)]
struct Imported {
    /// Records that are in the ledger, those of earlier runs, too.
    records: u64,
    /// Records imported by earlier runs.
    earlier: u64,
    last: Option<Seq>,
}

pub(super) fn run<W: Write>(
    args: &ImportArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    if args.has_pipe() && !(args.id_field.is_empty() && args.exclude.is_empty()) {
        return Err(Failure::Usage("--id-field and --exclude need files or folders, not a pipe".to_owned()));
    }
    if let Some((stream, spool)) = args.stream.as_ref().zip(args.spool.as_deref()) {
        return spooled::run(args, stream, spool, asking, printer);
    }
    if args.dry_run {
        return backfill::dry_run::run(args, printer);
    }
    if let Some(stream) = args.stream.as_ref().filter(|_| args.is_backfill()) {
        return backfill::run(args, stream, asking, printer);
    }
    let client = asking.client()?;
    let total = check(args)?;
    let journal = match args.journal()? {
        None => None,
        Some(path) => {
            let opened = Journal::open(&path);
            Some(opened.map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?)
        }
    };
    let begun = Instant::now();
    let done = AtomicU64::new(0);
    let imported = bar::watched(total, "records", &done, || import(args, client, journal, &done, None))?;
    let Imported { records, earlier, last } = imported;
    let seconds = begun.elapsed().as_secs_f64();
    match printer.format() {
        Format::Json => printer.document(&json!({
            "records": records, "written_now": records - earlier, "last_seq": last.map(|seq| seq.0),
            "seconds": seconds,
        }))?,
        Format::Table => {
            let before =
                if earlier > 0 { format!(", {earlier} of them in an earlier run") } else { String::new() };
            printer.text(&match &args.stream {
                Some(stream) => {
                    format!("{} added to the stream {stream}{before}\n", counted(records, "event"))
                }
                None => format!("{} imported{before}\n", counted(records, "record")),
            })?;
        }
    }
    Ok(())
}

/// Reads all regular files, and returns the number of records unless there is a pipe, too.
fn check(args: &ImportArgs) -> Result<Option<u64>, Failure> {
    let mut files = args.file.clone();
    files.retain(|path| !args::is_pipe(path));
    let chunks = Chunks::new(args, files, Cutting::default());
    let read = AtomicU64::new(0);
    let counted = bar::watched(None, "records checked", &read, || {
        chunks.count(|records| read.store(records, Ordering::Relaxed))
    });
    match counted {
        Ok(_) if args.has_pipe() => Ok(None),
        Ok(0) => Err(args.unreadable(&"no records found")),
        Ok(records) => Ok(Some(records)),
        Err(error) => Err(Failure::Usage(format!("{}. Nothing was written", error.message()))),
    }
}

/// `stop` is given by a caller that catches signals itself.
fn import(
    args: &ImportArgs,
    client: Client,
    journal: Option<(Journal, Option<Progress>)>,
    done: &AtomicU64,
    stop: Option<&Arc<AtomicBool>>,
) -> Result<Imported, Failure> {
    let (journal, earlier) = journal.map_or((None, None), |(journal, earlier)| (Some(journal), earlier));
    let name = match &earlier {
        Some(earlier) => earlier.name.clone(),
        None => format!("import-{:016x}", real_env().rng.next_u64()),
    };
    // An import that began without cuts in its journal has to go on without them.
    let notes_cuts =
        earlier.as_ref().map_or(args.has_pipe() || args.stream.is_some(), |earlier| earlier.cut.is_some());
    let mut args = args.clone();
    if args.rules == Rules::Current && earlier.as_ref().is_some_and(|earlier| !earlier.joins_parts) {
        args.rules = Rules::Of0_1_6;
    }
    let (args, joins_parts) = (&args, args.stream.is_some() && args.rules == Rules::Current);
    let stop = stop.cloned().unwrap_or_default();
    let cutting = Cutting {
        cuts: journal.iter().flat_map(|journal| &journal.cuts).copied().collect(),
        is_timed: notes_cuts && args.has_pipe(),
        stop: Arc::clone(&stop),
    };
    // The same events for another stream are another import.
    let digest = args.stream.as_ref().map(ToString::to_string).unwrap_or_default();
    let progress =
        Progress { name, digest, cut: notes_cuts.then_some(0), joins_parts, ..Progress::default() };
    let destination = Destination { client, stream: args.stream.as_ref() };
    let mut import = Import { args, destination, journal, progress, earlier, done };
    runtime()?.block_on(async {
        let outcome = tokio::select! {
            biased;
            caught = catch_signals(&stop), if args.has_pipe() => caught,
            imported = import.run(Chunks::new(args, args.file.clone(), cutting), &stop) => return imported,
        };
        Err(import.told(Failure::Undecided(match outcome {
            Ok(()) => "interrupted twice: input that was read may not have been stored".to_owned(),
            Err(error) => format!("cannot install signal handlers: {error}"),
        })))
    })
}

/// Sets `stop` at the first SIGINT or SIGTERM, and returns at the second.
async fn catch_signals(stop: &AtomicBool) -> io::Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    loop {
        tokio::select! {
            biased;
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        if stop.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
    }
}

/// Decodes chunks on a thread. A failed import does not join the thread, which may be waiting for a pipe.
fn read_ahead(chunks: Chunks) -> (mpsc::Receiver<Result<Chunk, Error>>, thread::JoinHandle<()>) {
    let (full, queue) = mpsc::channel(CHUNKS_AHEAD);
    let reader = thread::spawn(move || {
        for chunk in chunks {
            let is_last = chunk.is_err();
            if full.blocking_send(chunk).is_err() || is_last {
                break;
            }
        }
    });
    (queue, reader)
}

struct Import<'a> {
    args: &'a ImportArgs,
    destination: Destination<'a>,
    journal: Option<Journal>,
    progress: Progress,
    /// What the journal says of an earlier run, until this one has come to a chunk that was not written.
    earlier: Option<Progress>,
    done: &'a AtomicU64,
}

impl Import<'_> {
    /// Takes the chunks of the whole file, and writes those that are not in the ledger.
    async fn run(&mut self, chunks: Chunks, stop: &AtomicBool) -> Result<Imported, Failure> {
        let mut imported = Imported::default();
        let (mut chunks, reader) = read_ahead(chunks);
        while let Some(chunk) = chunks.recv().await {
            let chunk = chunk.map_err(|error| match (self.progress.done, &self.earlier) {
                (0, None) => Failure::Usage(format!("{}. Nothing was written", error.message())),
                _ => self.told(Failure::Usage(error.message().to_owned())),
            })?;
            let all = digest(&self.progress.digest, &chunk.frames);
            let last = match self.written_before(&chunk, &all).await? {
                Some(last) => {
                    imported.earlier += chunk.records;
                    last
                }
                None => self.write(&chunk, &all).await?,
            };
            imported.records += chunk.records;
            imported.last = Some(last);
            self.progress = Progress {
                done: imported.records,
                digest: all,
                after: Some(last.0),
                sending: String::new(),
                ..std::mem::take(&mut self.progress)
            };
            if self.earlier.is_none() && self.progress.cut.is_some() {
                self.note()?;
            }
            self.done.store(imported.records, Ordering::Relaxed);
        }
        if reader.join().is_err() {
            return Err(self.told(Failure::Undecided("internal error: the decoder panicked".to_owned())));
        }
        if stop.load(Ordering::Relaxed) {
            return Err(self.told(Failure::Undecided("interrupted by a signal".to_owned())));
        }
        if self.earlier.as_ref().is_some_and(|earlier| earlier.done > imported.records) {
            return Err(self.changed());
        }
        match self.journal.take().map(Journal::remove) {
            Some(Err(error)) => Err(Failure::Undecided(format!(
                "all records were imported, but the import's state file could not be removed: {error}"
            ))),
            _ => Ok(imported),
        }
    }

    /// Where the last record of a chunk is that an earlier run has written; `None` where it is still to be written.
    async fn written_before(&mut self, chunk: &Chunk, all: &str) -> Result<Option<Seq>, Failure> {
        let Some(earlier) = &self.earlier else { return Ok(None) };
        let (from, end) = (self.progress.done, self.progress.done + chunk.records);
        if end < earlier.done {
            return Ok(earlier.after.map(Seq));
        }
        if end == earlier.done {
            // From here on the journal leaves open what is in; up to here it has to be this file and this ledger.
            if *all != earlier.digest {
                return Err(self.changed());
            }
            let at = earlier.after.unwrap_or_default();
            return match self.destination.ends_at(chunk, Seq(at)).await? {
                true => Ok(Some(Seq(at))),
                false => Err(self.another_ledger(at)),
            };
        }
        if earlier.cut.is_some_and(|cut| from >= cut) {
            self.earlier = None;
            return Ok(None);
        }
        let after = match from.cmp(&earlier.done) {
            std::cmp::Ordering::Less => return Err(self.changed()),
            std::cmp::Ordering::Equal if *all != earlier.sending => return Err(self.changed()),
            std::cmp::Ordering::Equal => earlier.after,
            std::cmp::Ordering::Greater => self.progress.after,
        };
        let found = self.destination.find(chunk, after).await?;
        if found.is_none() {
            (self.progress.after, self.earlier) = (after, None);
        }
        Ok(found)
    }

    /// Notes a chunk in the journal and sends it until it is in the ledger.
    async fn write(&mut self, chunk: &Chunk, all: &str) -> Result<Seq, Failure> {
        if self.journal.is_some() && self.progress.after.is_none() {
            self.progress.after = self.destination.position_before(chunk).await?;
        }
        self.progress.sending = all.to_owned();
        self.progress.cut = self.progress.cut.and(Some(self.progress.done + chunk.records));
        self.note()?;
        let name = format!("{}-{}", self.progress.name, self.progress.done);
        match self.destination.send(chunk, &name).await {
            Ok(written) if written.count == chunk.records => Ok(written.last_seq),
            Ok(written) => Err(Failure::Undecided(format!(
                "record count mismatch: sent {}, but the server acknowledged {}",
                chunk.records, written.count
            ))),
            Err(error) => Err(self.told(error.into())),
        }
    }

    fn note(&mut self) -> Result<(), Failure> {
        let noted = self.journal.as_mut().map_or(Ok(()), |journal| journal.note(&self.progress));
        noted.map_err(|error| Failure::Undecided(format!("cannot save the import's progress: {error}")))
    }

    /// A failure with what is in the ledger, for whoever has to go on.
    fn told(&self, failure: Failure) -> Failure {
        let then = match &self.journal {
            Some(_) => "run the same command again to resume",
            None => "an import from a pipe can be resumed only if it began with --state",
        };
        failure.and(&format!("{} imported so far: {then}", counted(self.progress.done, "record")))
    }

    fn changed(&self) -> Failure {
        let done = self.earlier.as_ref().map_or(0, |earlier| earlier.done);
        self.args.unreadable(&format!(
            "the input has changed since its import was interrupted after {}. Restore the original, or import the new \
             records from a separate file; {}",
            counted(done, "record"),
            self.how_to_start_over()
        ))
    }

    fn another_ledger(&self, at: u64) -> Failure {
        Failure::Usage(format!(
            "cannot resume: record {at} at {} is not the last record imported from {}. The server has another ledger, \
             or an older copy; {}",
            self.destination.client.authority(),
            self.args.name(),
            self.how_to_start_over()
        ))
    }

    fn how_to_start_over(&self) -> String {
        let path = self.journal.as_ref().map(|journal| journal.path().display().to_string());
        format!("to import everything again, remove {}", path.unwrap_or_default())
    }
}
