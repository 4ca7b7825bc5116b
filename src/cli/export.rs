//! `scribe export`: the live keys of a ledger, with their values → a file that `scribe import` takes.
//!
//! ```text
//! FILE.part         what has come so far        FILE.part.json  up to where it counts, and where the list of keys goes on
//! ```
//!
//! All of it is as of one position, whatever is written meanwhile, and a run that goes on keeps to it. FILE takes the place of
//! an older one when it is whole. One thread asks and another one writes.

mod lines;
mod part;

use std::{
    ffi::OsString,
    fs::File,
    io::{self, Write},
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
    sync::{
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    thread,
};

use clap::Args;
use serde_json::json;

use self::{lines::Lines, part::Part};
use super::{
    Asking, Failure, bar,
    moment::Moment,
    patience::until_answered,
    print::{Format, Printer},
    runtime,
};
use crate::{
    client::{Client, Page, ScanQuery},
    error::Error,
};

/// The server's own maximum.
const PAGE_KEYS_MAX: usize = 10_000;

/// Pages that wait to be written.
const PAGES_AHEAD: usize = 2;

#[derive(Debug, Args)]
pub(super) struct ExportArgs {
    /// Where to write, packed if it is called .gz; `-` is standard output.
    #[arg(default_value = "-")]
    file: PathBuf,
    /// Write CSV with the columns key and value; a value that is no text is refused. So does a file that is called .csv or
    /// .csv.gz.
    #[arg(long)]
    csv: bool,
    /// Only keys that begin with this.
    #[arg(long)]
    prefix: Option<OsString>,
    /// From this key on, inclusive.
    #[arg(long)]
    start: Option<OsString>,
    /// Up to this key, exclusive.
    #[arg(long)]
    end: Option<OsString>,
    /// As of this position, or of this time, inclusive.
    #[arg(long, value_name = "SEQ|TIME")]
    at: Option<Moment>,
}

impl ExportArgs {
    fn is_named(&self, ending: &str) -> bool {
        self.file.to_string_lossy().to_lowercase().ends_with(ending)
    }

    fn lines(&self) -> Lines {
        Lines {
            is_csv: self.csv || self.is_named(".csv") || self.is_named(".csv.gz"),
            is_packed: self.is_named(".gz"),
        }
    }

    fn query(&self, cursor: Option<String>) -> ScanQuery {
        ScanQuery {
            prefix: self.prefix.clone().map(OsString::into_vec).unwrap_or_default(),
            start: self.start.clone().map(OsString::into_vec),
            end: self.end.clone().map(OsString::into_vec),
            limit: Some(PAGE_KEYS_MAX),
            cursor,
            keys_only: false,
        }
    }

    fn unwritten(&self, error: &Error) -> Failure {
        Failure::Undecided(format!("writing {}: {}", self.file.display(), error.message()))
    }
}

pub(super) fn run<W: Write>(
    args: &ExportArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let (client, lines, done) = (asking.client()?, args.lines(), AtomicU64::new(0));
    if args.file == Path::new("-") {
        // There is no line about progress: it would stand among the records on a terminal.
        return stream(args, &client, |bytes| printer.raw(bytes));
    }
    // Renaming a file into place would replace a pipe or a device.
    if args.file.exists() && !args.file.is_file() {
        let file = File::options().write(true).open(&args.file);
        let mut file = file.map_err(|error| args.unwritten(&Error::io("opening it", &error)))?;
        return stream(args, &client, |bytes| file.write_all(bytes));
    }
    // What has come from another ledger, or was asked for otherwise, is not gone on with.
    let asked = format!("{} {args:?}", asking.server);
    let mut part = Part::open(&args.file, &asked, lines).map_err(|error| args.unwritten(&error))?;
    done.store(part.records(), Ordering::Relaxed);
    let exported = bar::watched(None, "records", &done, || {
        each_page(args, &client, part.cursor(), |page| {
            let mut text = Vec::new();
            let records = lines.add(&page.items, &mut text)?;
            part.add(text, records, page.next_cursor).map_err(|error| args.unwritten(&error))?;
            done.store(part.records(), Ordering::Relaxed);
            Ok(())
        })
    });
    if let Err(failure) = exported {
        return Err(match part.leave() {
            true => failure.and("what has come is kept, and the same command goes on with it"),
            false => failure,
        });
    }
    let records = part.records();
    part.finish().map_err(|error| args.unwritten(&error))?;
    match printer.format() {
        Format::Json => Ok(printer.document(&json!({ "records": records, "file": args.file }))?),
        Format::Table => Ok(printer.text(&format!("{records} records are in {}\n", args.file.display()))?),
    }
}

/// Writes all records in one go, with nothing to resume from.
fn stream(
    args: &ExportArgs,
    client: &Client,
    mut write: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<(), Failure> {
    let lines = args.lines();
    write(&lines.pack(lines.head().to_vec())?)?;
    each_page(args, client, None, |page| {
        let mut text = Vec::new();
        lines.add(&page.items, &mut text)?;
        Ok(write(&lines.pack(text)?)?)
    })
}

/// Asks for one page after the other, while those before are written.
fn each_page(
    args: &ExportArgs,
    client: &Client,
    cursor: Option<String>,
    mut write: impl FnMut(Page) -> Result<(), Failure>,
) -> Result<(), Failure> {
    thread::scope(|scope| {
        let (full, pages) = mpsc::sync_channel(PAGES_AHEAD);
        let asking = scope.spawn(move || runtime()?.block_on(ask(args, client, cursor, &full)));
        let written = pages.iter().try_for_each(&mut write);
        // Nobody takes more pages where one could not be written.
        drop(pages);
        let asked =
            asking.join().unwrap_or_else(|_| Err(Failure::Undecided("the export broke off".to_owned())));
        written.and(asked)
    })
}

async fn ask(
    args: &ExportArgs,
    client: &Client,
    cursor: Option<String>,
    full: &mpsc::SyncSender<Page>,
) -> Result<(), Failure> {
    let mut at = match args.at {
        Some(moment) if cursor.is_none() => Some(moment.last_by(client).await?),
        _ => None,
    };
    let mut query = args.query(cursor);
    loop {
        let page = until_answered(async || client.scan_at(&query, at).await).await?;
        at = None;
        query.cursor.clone_from(&page.next_cursor);
        if full.send(page).is_err() || query.cursor.is_none() {
            return Ok(());
        }
    }
}
