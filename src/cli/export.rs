//! `scribe export`: the live keys of a ledger, or a range of its records, as files.
//!
//! ```text
//! source ─► parse ─► output ─► lines | rows ─► compression ─► part
//!                        └───► tabulate ─► row_groups ───────────┘
//! ```
//!
//! An export ends at one position, whatever is written meanwhile, and a resumed run keeps to that position. Records as
//! NDJSON pass through as the server wrote them. `partition` keeps a folder of Parquet up to date instead.

mod column_types;
mod content;
mod defaults;
mod evidence;
mod format;
mod job;
mod lines;
mod matches;
mod misspelt;
mod output;
mod own_time;
pub(super) mod parse;
mod part;
mod partition;
mod row_groups;
mod rows;
mod source;
mod tabulate;

use std::{
    ffi::OsString,
    io::{self, IsTerminal, Write},
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use base::{access::Purpose, config::value::parse_size, wire::SCRIBE_PURPOSE};
use clap::{ArgGroup, Args};
use client::{Client, RecordFilter};
use proof::{stream_name::StreamName, terminal};
use scribe_verify::replace;
use search::query::{Query, View};
use serde_json::json;
use types::plural::counted;

use self::{
    column_types::NamedType,
    content::Content,
    defaults::warn_of_defaults,
    evidence::EvidenceArgs,
    format::{FileFormat, Layout},
    output::{Output, Target, open_part, unwritable},
    source::each_batch,
};
use super::{
    Asking, Failure, bar, empty, guard, ledger_time, lost,
    moment::{Moment, Typed},
    print::{Format, Printer},
    runtime,
    selection::{Question, Selection},
    table::Table,
};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("by_position").multiple(true).conflicts_with_all(["start", "end", "at"])))]
pub(super) struct ExportArgs {
    /// Output file; `-` is standard output. The extension selects the format: .ndjson, .csv or .tsv, each also with .gz or
    /// .zst, or .parquet.
    #[arg(default_value = "-")]
    file: PathBuf,
    /// Write CSV, even without a .csv extension.
    #[arg(long, help_heading = "Output")]
    csv: bool,
    /// Only keys with this prefix.
    #[arg(long, help_heading = "Keys")]
    prefix: Option<OsString>,
    /// Start at this key, inclusive.
    #[arg(long, help_heading = "Keys")]
    start: Option<OsString>,
    /// End at this key, exclusive.
    #[arg(long, help_heading = "Keys")]
    end: Option<OsString>,
    /// Export the values as of this position or time, inclusive.
    #[arg(long, value_name = "SEQ|TIME", help_heading = "Keys")]
    at: Option<Typed>,
    /// Write every record in order, with position and time, instead of the newest value of each key. Implied by --stream,
    /// --since, --until, --contains, --query, --senders and --evidence.
    #[arg(long, group = "by_position", help_heading = "Events and records")]
    records: bool,
    /// Only the events of this stream.
    #[arg(long, value_name = "NAME", group = "by_position", conflicts_with = "prefix")]
    #[arg(help_heading = "Events and records")]
    stream: Option<StreamName>,
    /// Start at this arrival time (1h, 2026-03-01, 2026-03-01T12:00Z) or position, inclusive.
    #[arg(long, value_name = "TIME|SEQ", group = "by_position", help_heading = "Time range")]
    since: Option<Typed>,
    /// End at this arrival time or position, exclusive.
    #[arg(long, value_name = "TIME|SEQ", group = "by_position", help_heading = "Time range")]
    until: Option<Typed>,
    /// Only records whose value contains this text, as stored or with JSON escapes decoded.
    #[arg(long, value_name = "TEXT", group = "by_position", help_heading = "Events and records")]
    contains: Option<OsString>,
    /// Only events that match this LogQL log query, as in `scribe search`.
    #[arg(long, value_name = "QUERY", group = "by_position", conflicts_with_all = ["prefix", "contains"])]
    #[arg(help_heading = "Events and records")]
    query: Option<String>,
    /// Apply --since and --until to this JSON field of the events, such as eventTime, or with __line__ to the first time in
    /// their text.
    #[arg(long, value_name = "PATH", group = "by_position", conflicts_with = "prefix")]
    #[arg(help_heading = "Time range")]
    time_field: Option<String>,
    /// Time zone for --time-field values without a UTC offset, such as Europe/Berlin.
    #[arg(long, value_name = "ZONE", requires = "time_field", allow_hyphen_values = true)]
    #[arg(help_heading = "Time range")]
    time_zone: Option<String>,
    /// Select and sort events by arrival time (the default), or by their own timestamps, as `scribe search` does.
    #[arg(long, value_parser = ["arrival", "time"], group = "by_position", conflicts_with_all = ["prefix", "evidence"])]
    #[arg(help_heading = "Time range")]
    by: Option<String>,
    /// Match --query against the whole stored event (stored, the default) or only its log line (line). Applies to Loki entries
    /// and streams with a line field. The output is always the stored event.
    #[arg(long, requires = "query", help_heading = "Events and records")]
    view: Option<View>,
    /// Write only the values, one on each line.
    #[arg(long, help_heading = "Output")]
    values: bool,
    /// Write only these fields of the events, such as arrived,user.name,action. NDJSON and Parquet keep their types. In CSV,
    /// formulas are marked as text.
    #[arg(long, value_name = "PATHS", value_delimiter = ',', group = "by_position", conflicts_with_all = ["values", "senders", "prefix", "evidence"])]
    #[arg(help_heading = "Output")]
    columns: Vec<String>,
    /// In Parquet, give columns these types instead of those of their first values, such as cents=integer,id=text. The types
    /// are integer, float, boolean, text and timestamp.
    #[arg(
        long,
        value_name = "COLUMN=TYPE",
        value_delimiter = ',',
        requires = "columns",
        help_heading = "Output"
    )]
    types: Vec<NamedType>,
    /// Take FILE as a folder of Parquet with a subfolder for each day of the events' own times, such as date=2026-03-01. Each
    /// run adds the events of one stream that have arrived since the last.
    #[arg(long, value_name = "UNIT", value_parser = ["day"], group = "by_position", requires = "file")]
    #[arg(conflicts_with_all = ["csv", "values", "split", "spreadsheet", "prefix", "since", "until", "by", "evidence"])]
    #[arg(help_heading = "Output")]
    partition: Option<String>,
    /// In CSV, TSV or Parquet, add a column with the sender of each event. NDJSON always has senders.
    #[arg(long, group = "by_position", conflicts_with_all = ["values", "evidence"], help_heading = "Output")]
    senders: bool,
    /// Write numbered files of at most this size before compression, such as 256MiB.
    #[arg(long, value_name = "SIZE", value_parser = split_size, help_heading = "Output")]
    split: Option<u64>,
    /// Make CSV or TSV safe for spreadsheets: add a byte-order mark, and put an apostrophe before cells that could be run as
    /// formulas or reformatted.
    #[arg(long, help_heading = "Output")]
    spreadsheet: bool,
    /// Write the records to DIR with proof that none was changed or omitted. Check it with `scribe verify DIR`.
    #[arg(long, value_name = "DIR", group = "by_position")]
    #[arg(conflicts_with_all = ["file", "csv", "prefix", "contains", "values", "split", "spreadsheet"])]
    #[arg(help_heading = "Evidence")]
    evidence: Option<PathBuf>,
    #[command(flatten)]
    proof: EvidenceArgs,
}

/// The first few names, for a warning.
fn listed<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    const SHOWN_MAX: usize = 10;
    let more =
        names.len().checked_sub(SHOWN_MAX).filter(|more| *more > 0).map(|more| format!(" and {more} more"));
    let shown = names.take(SHOWN_MAX).map(|name| terminal::printable(name.as_bytes(), 200));
    Vec::from_iter(shown).join(", ") + &more.unwrap_or_default()
}

fn split_size(text: &str) -> Result<u64, &'static str> {
    parse_size(text)
        .filter(|bytes| *bytes >= 1_000)
        .ok_or("expected a size of at least 1000 bytes, such as 256MiB")
}

impl ExportArgs {
    fn is_records(&self) -> bool {
        self.records
            || self.senders
            || self.by.is_some()
            || self.stream.is_some()
            || self.since.is_some()
            || self.until.is_some()
            || self.contains.is_some()
            || self.is_search()
    }

    fn is_by_time(&self) -> bool {
        self.by.as_deref() == Some("time")
    }

    fn is_search(&self) -> bool {
        self.query.is_some() || self.time_field.is_some() || self.is_by_time() || !self.columns.is_empty()
    }

    fn filter(&self) -> RecordFilter {
        let bytes = |text: &Option<OsString>| text.clone().map(OsString::into_vec).unwrap_or_default();
        RecordFilter {
            stream: self.stream.clone(),
            prefix: bytes(&self.prefix),
            contains: bytes(&self.contains),
            is_search: self.is_search(),
        }
    }

    fn since(&self) -> Option<Moment> {
        self.since.as_ref().map(|typed| typed.moment)
    }

    fn until(&self) -> Option<Moment> {
        self.until.as_ref().map(|typed| typed.moment)
    }

    /// The log query that `--query`, or else `--stream` and `--contains`, stand for.
    fn question(&self) -> Result<Question, Failure> {
        let question = match (&self.query, self.contains.as_deref().unwrap_or_default().to_str()) {
            (Some(typed), _) => Question::read(typed, self.stream.as_ref(), "--contains")?,
            (None, Some(text)) => Question::of_text(text, self.stream.as_ref())?,
            (None, None) => {
                return Err(Failure::Usage("with --time-field, --contains must be valid UTF-8".to_owned()));
            }
        };
        match question.query {
            Query::Log(_) => Ok(question),
            Query::Metric(_) => {
                Err(Failure::Usage("--query must be a log query; for counts, use scribe search".to_owned()))
            }
        }
    }

    fn table(&self) -> Result<Option<Table>, Failure> {
        if self.columns.is_empty() { Ok(None) } else { Table::new(&self.columns, &self.question()?) }
    }

    fn selection(&self) -> Result<Selection, Failure> {
        let selector = match &self.stream {
            _ if self.is_search() => self.question()?.selector(),
            Some(stream) => Question::of_text("", Some(stream))?.selector(),
            None => None,
        };
        Ok(Selection {
            selector,
            since: self.since(),
            until: self.until(),
            time_field: self.time_field.clone(),
            time_zone: self.time_zone.clone(),
            view: self.view.unwrap_or_default(),
            by_time: self.is_by_time(),
            is_for_evidence: self.evidence.is_some(),
            ..Selection::default()
        })
    }
}

pub(super) fn run<W: Write>(
    args: &ExportArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    if args.is_search() && args.evidence.is_some() {
        let why = "--evidence cannot be used with --query or --time-field, because hashes cannot prove a search complete. \
             Export the whole stream, and pass those options to `scribe verify`, with any --since and --until";
        return Err(Failure::Usage(why.to_owned()));
    }
    if args.partition.is_some() {
        return partition::run(args, asking, printer);
    }
    if args.file != Path::new("-") && args.split.is_none() {
        guard::check_output(&args.file)?;
    }
    let selection = args.selection()?;
    selection.check()?;
    args.table()?;
    if FileFormat::of(args)?.layout == Layout::Parquet {
        column_types::check_names(args)?;
    }
    if args.query.is_some() {
        args.question()?.warn();
    }
    if export(args, &selection, asking, printer)? == 0 {
        printer.flush()?;
        let why = match args.is_records() || args.evidence.is_some() {
            true => runtime()?.block_on(async {
                let client = asking.client()?;
                let settings = defaults::stream_settings(&client).await.unwrap_or_default().into();
                empty::explain(&client, &Selection { settings, ..selection }, args.question().ok().as_ref())
                    .await
            })?,
            false => "no keys match".to_owned(),
        };
        bar::say(&format!("warning: {why}"));
    }
    if args.is_records() || args.evidence.is_some() {
        return Ok(());
    }
    runtime()?.block_on(lost::check_keys(&asking.client()?))
}

/// Returns the number of records.
fn export<W: Write>(
    args: &ExportArgs,
    selection: &Selection,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<u64, Failure> {
    let purpose = if args.evidence.is_some() { Purpose::Evidence } else { Purpose::Export };
    let (client, format) =
        (asking.client()?.with_header(&SCRIBE_PURPOSE, purpose.name()), FileFormat::of(args)?);
    let mut clock_warning = runtime()?.block_on(selection.warn(&client, &args.filter()))?;
    // However a bundle was selected, its auditor may ask for a range of times.
    if args.evidence.is_some() && !selection.is_by_arrival() {
        clock_warning = runtime()?.block_on(ledger_time::warn_if_off(&client, &args.filter()))?;
    }
    runtime()?.block_on(warn_of_defaults(args, selection, &client));
    if let Some(dir) = &args.evidence {
        return evidence::run(dir, args, &client.in_one_history(None), clock_warning.as_deref(), printer)
            .map_err(Failure::or_start_over);
    }
    let content = runtime()?.block_on(Content::of(args, format, &client))?;
    if args.file == Path::new("-") {
        return to_pipe(args, &client, (format, content), &mut |bytes| printer.data(bytes));
    }
    // Renaming a file into place would replace a pipe or a device.
    if replace::target(&args.file).is_none() {
        let mut file = replace::open_in_place(&args.file).map_err(|error| unwritable(&args.file, &error))?;
        let is_terminal = file.is_terminal();
        return to_pipe(args, &client, (format, content), &mut |bytes| match is_terminal {
            true => file.write_all(terminal::escape(bytes).as_bytes()),
            false => file.write_all(bytes),
        });
    }
    let replaces = args.split.is_none() && args.file.metadata().is_ok_and(|older| older.len() > 0);
    if replaces && !args.is_records() {
        let advice = format!("{} was not replaced: export to a new file", args.file.display());
        runtime()?.block_on(lost::check_keys(&client)).map_err(|failure| failure.and(&advice))?;
    }
    let target = match args.split {
        Some(bytes_max) => Target::split(&args.file, format, bytes_max)?,
        // Only the same command to the same servers resumes a file.
        None => Target::File(open_part(&args.file, &format!("{} {args:?}", asking.server))?),
    };
    let mut output = Output::new(target, format, content);
    let done = AtomicU64::new(output.records());
    let exported = bar::watched(None, "records", &done, || {
        each_batch(args, &client, format.layout, output.cursor(), |batch, cursor| {
            output.add(batch, cursor)?;
            done.store(output.records(), Ordering::Relaxed);
            Ok(())
        })
    });
    let check_empty = || runtime()?.block_on(misspelt::check(args, &args.file, &client));
    match exported.and_then(|()| output.finish(check_empty)) {
        Ok(()) => Ok(report(&args.file, &output, printer).map(|()| output.records())?),
        Err(failure) => Err(output.abandon(failure)),
    }
}

/// Writes without a progress line, which would stand among the records on a terminal.
fn to_pipe(
    args: &ExportArgs,
    client: &Client,
    (format, content): (FileFormat, Content),
    write: &mut dyn FnMut(&[u8]) -> io::Result<()>,
) -> Result<u64, Failure> {
    if args.split.is_some() {
        return Err(Failure::Usage("--split needs a file name, such as parts/events.parquet".to_owned()));
    }
    let mut output = Output::new(Target::Pipe(write), format, content);
    each_batch(args, client, format.layout, None, |batch, cursor| output.add(batch, cursor))
        .map_err(Failure::or_start_over)?;
    output.finish(|| Ok(())).map(|()| output.records())
}

fn report<W: Write>(file: &Path, output: &Output<'_>, printer: &mut Printer<W>) -> io::Result<()> {
    let (records, file) = (output.records(), file.to_string_lossy());
    let parts: Vec<_> = output.parts().iter().map(|path| path.to_string_lossy()).collect();
    match (printer.format(), &parts[..]) {
        (Format::Json, []) => printer.document(&json!({ "records": records, "file": file })),
        (Format::Json, _) => printer.document(&json!({ "records": records, "files": parts })),
        (Format::Table, [first, .., last]) => {
            printer.text(&format!("{} exported to {first} through {last}\n", counted(records, "record")))
        }
        (Format::Table, _) => printer.text(&format!(
            "{} exported to {}\n",
            counted(records, "record"),
            parts.first().unwrap_or(&file)
        )),
    }
}
