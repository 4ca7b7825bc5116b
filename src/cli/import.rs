//! `scribe import`: the records of a file → the ledger, each once, in the order of the file.
//!
//! ```text
//! check the whole file ─► chunk ─► note it in the journal ─► send it ─► next chunk
//!                           ▲                                  │ no answer: the same again
//!                           └── after a crash: is the one that was being sent in the ledger?
//! ```
//!
//! Nothing is sent of a file that has a bad line, because a ledger forgets nothing. Chunks go one after the other, because a
//! key may stand in several; the next is read meanwhile.

mod chunks;
mod csv;
mod journal;

use std::{
    io::Write,
    path::{Path, PathBuf},
    sync::{
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    thread,
};

use clap::Args;
use serde_json::json;
use tokio::time::Instant;

use self::{
    chunks::{Chunk, Chunks, Form, Operation},
    csv::Columns,
    journal::{Journal, Progress, digest},
};
use super::{
    Asking, Failure, bar, home,
    patience::until_answered,
    print::{Format, Printer},
    runtime,
};
use crate::{
    client::{BatchBody, BatchWritten, Client, ClientError, Version},
    env::real::real_env,
    error::Error,
    types::{Op, Seq},
};

/// Chunks that are read ahead.
const CHUNKS_AHEAD: usize = 2;

/// Versions of a key that are looked at a time.
const VERSIONS_PAGE: usize = 100;

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    /// One {"key":…,"value":…} a line, as export writes it, plain or gzipped; `-` reads standard input.
    file: PathBuf,
    /// The file is CSV whose first row names the columns; so is one that is called .csv or .csv.gz.
    #[arg(long)]
    csv: bool,
    /// What CSV calls the column of the keys, if not "key".
    #[arg(long, value_name = "NAME")]
    key_column: Option<String>,
    /// What CSV calls the column of the values, if not "value".
    #[arg(long, value_name = "NAME")]
    value_column: Option<String>,
    /// Where to remember how far the import is, until it is done; without it, a file in ~/.config/scribe/imports.
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
}

impl ImportArgs {
    fn form(&self) -> Form {
        let name = self.file.to_string_lossy().to_lowercase();
        let has_columns = self.key_column.is_some() || self.value_column.is_some();
        if !self.csv && !has_columns && !name.ends_with(".csv") && !name.ends_with(".csv.gz") {
            return Form::Ndjson;
        }
        let column = |name: &Option<String>, usual: &str| name.clone().unwrap_or_else(|| usual.to_owned());
        Form::Csv(Columns {
            key: column(&self.key_column, "key"),
            value: column(&self.value_column, "value"),
        })
    }

    /// Whether the input can be read only once: standard input, or a pipe.
    fn is_stream(&self) -> bool {
        self.file == Path::new("-") || self.file.metadata().is_ok_and(|file| !file.is_file())
    }

    /// Where this import is remembered.
    fn state(&self) -> Result<Option<PathBuf>, Failure> {
        if self.state.is_some() || self.is_stream() {
            return Ok(self.state.clone());
        }
        let path = self.file.canonicalize().map_err(|error| self.unreadable(&error))?;
        let hash = blake3::hash(path.as_os_str().as_encoded_bytes()).to_hex();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Some(home::directory("imports")?.join(format!("{}-{name}", &hash[..16]))))
    }

    fn unreadable(&self, error: &dyn std::fmt::Display) -> Failure {
        Failure::Usage(format!("{}: {error}", self.file.display()))
    }
}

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
    let client = asking.client()?;
    let total = match args.is_stream() {
        true => None,
        false => Some(check(args)?),
    };
    let journal = match args.state()? {
        None => None,
        Some(path) => {
            let opened = Journal::open(&path);
            Some(opened.map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?)
        }
    };
    let begun = Instant::now();
    let done = AtomicU64::new(0);
    let imported = bar::watched(total, "records", &done, || import(args, client, journal, &done))?;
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
            printer.text(&format!("{records} records are in the ledger{before}\n"))?;
        }
    }
    Ok(())
}

/// Reads the whole file, and gives how many records it has.
fn check(args: &ImportArgs) -> Result<u64, Failure> {
    let chunks = Chunks::open(&args.file, &args.form()).map_err(|error| args.unreadable(&error))?;
    let read = AtomicU64::new(0);
    let counted = bar::watched(None, "records checked", &read, || {
        chunks.count(|records| read.store(records, Ordering::Relaxed))
    });
    match counted {
        Ok(0) => Err(args.unreadable(&"there is no record in it")),
        Ok(records) => Ok(records),
        Err(error) => Err(args.unreadable(&format!("{}. Nothing was written", error.message()))),
    }
}

fn import(
    args: &ImportArgs,
    client: Client,
    journal: Option<(Journal, Option<Progress>)>,
    done: &AtomicU64,
) -> Result<Imported, Failure> {
    let chunks = Chunks::open(&args.file, &args.form()).map_err(|error| args.unreadable(&error))?;
    let (journal, earlier) = journal.map_or((None, None), |(journal, earlier)| (Some(journal), earlier));
    let name = match &earlier {
        Some(earlier) => earlier.name.clone(),
        None => format!("import-{:016x}", real_env().rng.next_u64()),
    };
    let progress = Progress { name, ..Progress::default() };
    let import = Import { args, client, journal, progress, earlier, done };
    thread::scope(|scope| {
        let (full, queue) = mpsc::sync_channel(CHUNKS_AHEAD);
        scope.spawn(move || {
            for chunk in chunks {
                let is_last = chunk.is_err();
                // Nobody takes more of them when the import has failed.
                if full.send(chunk).is_err() || is_last {
                    break;
                }
            }
        });
        runtime()?.block_on(import.run(queue))
    })
}

struct Import<'a> {
    args: &'a ImportArgs,
    client: Client,
    journal: Option<Journal>,
    progress: Progress,
    /// What the journal says of an earlier run, until this one has come to a chunk that was not written.
    earlier: Option<Progress>,
    done: &'a AtomicU64,
}

impl Import<'_> {
    /// Takes the chunks of the whole file, and writes those that are not in the ledger.
    async fn run(mut self, chunks: mpsc::Receiver<Result<Chunk, Error>>) -> Result<Imported, Failure> {
        let mut imported = Imported::default();
        while let Ok(chunk) = chunks.recv() {
            let chunk = chunk.map_err(|error| self.told(self.args.unreadable(&error.message())))?;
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
                name: self.progress.name,
            };
            self.done.store(imported.records, Ordering::Relaxed);
        }
        if self.earlier.as_ref().is_some_and(|earlier| earlier.done > imported.records) {
            return Err(self.changed());
        }
        match self.journal.map(Journal::remove) {
            Some(Err(error)) => Err(Failure::Undecided(format!(
                "all records are in the ledger, but what remembers the import is still there: {error}"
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
            let versions = self.versions_from(&chunk.last.key, Some(at)).await?;
            return match versions.iter().any(|version| version.seq.0 == at && chunk.last.is(version)) {
                true => Ok(Some(Seq(at))),
                false => Err(self.another_ledger(at)),
            };
        }
        let after = match from.cmp(&earlier.done) {
            std::cmp::Ordering::Less => return Err(self.changed()),
            std::cmp::Ordering::Equal if *all != earlier.sending => return Err(self.changed()),
            std::cmp::Ordering::Equal => earlier.after,
            std::cmp::Ordering::Greater => self.progress.after,
        };
        let found = self.find(chunk, after).await?;
        if found.is_none() {
            (self.progress.after, self.earlier) = (after, None);
        }
        Ok(found)
    }

    /// Looks for a chunk behind a position. Its records stand one after the other, because they were written together.
    async fn find(&self, chunk: &Chunk, after: Option<u64>) -> Result<Option<Seq>, ClientError> {
        let from = after.map(|after| after + 1);
        let mut begins = self.versions_from(&chunk.first.key, from).await?;
        begins.retain(|version| chunk.first.is(version));
        if begins.is_empty() {
            return Ok(None);
        }
        let ends = self.versions_from(&chunk.last.key, from).await?;
        let is_end = |seq| ends.iter().any(|version| version.seq == seq && chunk.last.is(version));
        let ends = begins.iter().map(|version| version.seq.plus(chunk.records - 1));
        Ok(ends.filter(|end| is_end(*end)).min())
    }

    /// Versions of a key from a position on, newest first.
    async fn versions_from(&self, key: &[u8], from: Option<u64>) -> Result<Vec<Version>, ClientError> {
        let (mut versions, mut before) = (Vec::new(), None);
        loop {
            let page = self.history(key, VERSIONS_PAGE, before).await?;
            let is_last = page.len() < VERSIONS_PAGE;
            before = page.last().map(|version| version.seq);
            versions.extend(page.into_iter().filter(|version| Some(version.seq.0) >= from));
            if is_last || before.map(|before| before.0) <= from {
                return Ok(versions);
            }
        }
    }

    /// Versions of a key, newest first; none of one that was never written.
    async fn history(
        &self,
        key: &[u8],
        limit: usize,
        before: Option<Seq>,
    ) -> Result<Vec<Version>, ClientError> {
        match until_answered(async || self.client.history(key, Some(limit), before).await).await {
            Err(error) if error.is_not_found() => Ok(Vec::new()),
            versions => versions,
        }
    }

    /// Notes a chunk in the journal and sends it until it is in the ledger.
    async fn write(&mut self, chunk: &Chunk, all: &str) -> Result<Seq, Failure> {
        if self.journal.is_some() && self.progress.after.is_none() {
            let newest = self.history(&chunk.first.key, 1, None).await?;
            self.progress.after = newest.first().map(|version| version.seq.0);
        }
        if let Some(journal) = &mut self.journal {
            self.progress.sending = all.to_owned();
            let noted = journal.note(&self.progress);
            noted.map_err(|error| Failure::Undecided(format!("noting how far the import is: {error}")))?;
        }
        match self.send(chunk).await {
            Ok(written) if written.count == chunk.records => Ok(written.last_seq),
            Ok(written) => Err(Failure::Undecided(format!(
                "{} records were sent and the server has numbered {}",
                chunk.records, written.count
            ))),
            Err(error) => Err(self.told(error.into())),
        }
    }

    async fn send(&self, chunk: &Chunk) -> Result<BatchWritten, ClientError> {
        let name = format!("{}-{}", self.progress.name, self.progress.done);
        let body = || BatchBody::Frames(chunk.frames.clone());
        until_answered(async || self.client.batch(body(), Some(&name)).await).await
    }

    /// A failure with what is in the ledger, for whoever has to go on.
    fn told(&self, failure: Failure) -> Failure {
        let then = match &self.journal {
            Some(_) => "the same command goes on behind them",
            None => "what was read from standard input or a pipe cannot be gone on with",
        };
        failure.and(&format!("{} records are in the ledger, and {then}", self.progress.done))
    }

    fn changed(&self) -> Failure {
        let done = self.earlier.as_ref().map_or(0, |earlier| earlier.done);
        self.args.unreadable(&format!(
            "it has changed since an import of it broke off, with {done} records in the ledger: restore it, or import what is \
             new from a file of its own; {}",
            self.how_to_start_over()
        ))
    }

    fn another_ledger(&self, at: u64) -> Failure {
        Failure::Usage(format!(
            "record {at} of {} is not the last one that was imported from {}: this is another ledger, or an older copy; {}",
            self.client.authority(),
            self.args.file.display(),
            self.how_to_start_over()
        ))
    }

    fn how_to_start_over(&self) -> String {
        let path = self.journal.as_ref().map(|journal| journal.path().display().to_string());
        format!("to import all of it once more, remove {}", path.unwrap_or_default())
    }
}

impl Operation {
    /// Whether this is what a version of its key says.
    fn is(&self, version: &Version) -> bool {
        self.op == version.op && (self.op == Op::Delete || version.value.as_deref() == Some(&self.value))
    }
}
