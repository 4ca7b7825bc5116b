//! `--partition day`: keeps a folder of Parquet up to date with one stream, as a consumer that ends when it has caught up.
//!
//! Rows gather by day until they fill the memory for them. They are then added to the `folder` as one batch, with the cursor behind
//! them.

mod folder;

use std::{
    collections::BTreeMap,
    io::Write,
    mem,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
};

use base::{access::Purpose, wire::SCRIBE_PURPOSE};
use client::{Client, ClientError, LossReason, StepContent, StepQuery, TypedRows};
use proof::stream_name::StreamName;
use search::query::{Selector, StreamSettings};
use serde_json::json;
use types::{TimestampMs, plural::counted};

use self::folder::{Definition, Folder, STATE_FILE};
use super::{
    ExportArgs, column_types,
    defaults::warn_of_defaults,
    own_time::OwnTimes,
    row_groups::RowGroup,
    tabulate::{RecordColumns, TypedColumns},
};
use crate::{
    Asking, Failure, bar,
    patience::until_answered,
    print::{Format, Printer},
    runtime,
    selection::Warnings,
    streams,
};

/// A batch ends with the page that brings its rows to this much memory.
const BATCH_BYTES: usize = 96 << 20;

/// What a day takes for each column, before its first row.
const DAY_COLUMN_BYTES: usize = 512;

const DAY_US: i64 = 86_400_000_000;

/// What makes the rows.
enum Columns {
    Records(Box<RecordColumns>),
    Typed(Box<TypedColumns>),
}

/// The rows that are not in the folder yet, by their days since 1970.
#[derive(Default)]
struct Days {
    groups: BTreeMap<i64, RowGroup>,
    rows: u64,
    bytes: usize,
}

impl Days {
    /// Lets `add` put one row of so many columns into the day of its own time, or else of its arrival.
    fn add(
        &mut self,
        (own_us, arrived): (Option<i64>, impl FnOnce() -> TimestampMs),
        columns: usize,
        add: impl FnOnce(&mut RowGroup) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let us = own_us.unwrap_or_else(|| i64::try_from(arrived().saturating_mul(1_000)).unwrap_or(i64::MAX));
        let group = self.groups.entry(us.div_euclid(DAY_US)).or_insert_with(|| {
            self.bytes += columns * DAY_COLUMN_BYTES;
            RowGroup::default()
        });
        let before = group.bytes();
        add(group)?;
        (self.rows, self.bytes) = (self.rows + 1, self.bytes + group.bytes() - before);
        Ok(())
    }

    fn add_pages(&mut self, columns: &mut TypedColumns, pages: &[TypedRows]) -> Result<(), Failure> {
        pages.iter().try_for_each(|page| {
            page.each(|row| {
                let own_us = row.values.last().and_then(|token| token.json().parse().ok());
                self.add((own_us, || row.timestamp_ms()), row.values.len(), |group| {
                    columns.add(page, row, group)
                })
            })
        })
    }
}

/// The one stream of the export, and the stages of its query.
fn stream_and_stages(args: &ExportArgs) -> Result<(StreamName, String), Failure> {
    let question = args.question()?;
    let (selector, stages) = question.logql.split_once('}').unwrap_or_default();
    let stream = Selector::parse(&format!("{selector}}}")).ok().filter(|_| !selector.contains(','));
    match stream.and_then(|selector| selector.only_stream()?.parse().ok()) {
        Some(stream) => Ok((stream, stages.trim().to_owned())),
        None => Err(Failure::Usage(
            "--partition needs one stream: name it with --stream, and give --query only stages, such as '| json | status>=400'"
                .to_owned(),
        )),
    }
}

fn check(args: &ExportArgs) -> Result<(), Failure> {
    if args.file == Path::new("-") {
        return Err(Failure::Usage("--partition needs the name of a folder".to_owned()));
    }
    // DuckDB and Spark ignore the case of names.
    if let Some(name) = args.columns.iter().find(|name| name.trim().eq_ignore_ascii_case("date")) {
        return Err(Failure::Usage(format!(
            "the folders of --partition give the column date, so --columns cannot have it: write [\"{}\"] for the events' field",
            name.trim()
        )));
    }
    column_types::check_names(args)
}

/// Says what to do about a failed request.
fn advise(error: ClientError, dir: &Path) -> Failure {
    if error.status() == Some(404) {
        let why = "the server is older than this scribe, and cannot keep a folder up to date: use --server with an upgraded member";
        return Failure::Usage(why.to_owned());
    }
    match error.history_lost().cloned() {
        Some(lost) if lost.reason == LossReason::Expired => Failure::Call(error.with_detail(format!(
            "events before position {} have expired before they were exported. To go on without them, set \"cursor\" in {} to \
             \"{}\"",
            lost.parts_at,
            dir.join(STATE_FILE).display(),
            lost.cursor
        ))),
        _ => Failure::from(error).if_history_lost(|_| {
            format!("keep {}, which may have the only copy of such events, and export to a new folder", dir.display())
        }),
    }
}

/// One run.
struct Run<'a> {
    args: &'a ExportArgs,
    client: Client,
    query: StepQuery,
    time_settings: Option<StreamSettings>,
    folder: Folder,
    columns: Columns,
    days: Days,
    /// The rows that this run has added to the folder.
    added: &'a AtomicU64,
    /// The warnings that were printed before the end of the run.
    said: Vec<String>,
}

impl Run<'_> {
    /// Reads up to where the ledger ended at the first answer.
    async fn catch_up(&mut self) -> Result<(), Failure> {
        let (mut cursor, mut end, mut warnings) = (self.folder.cursor(), None, Warnings::default());
        loop {
            let step =
                until_answered(async || self.client.consume_step(&self.query, cursor.as_deref()).await);
            let step = match step.await {
                Ok(step) => step,
                Err(error) => {
                    // What has been read may have expired meanwhile, so the folder gets the only copy.
                    let has_expired =
                        error.history_lost().is_some_and(|lost| lost.reason == LossReason::Expired);
                    if let Some(cursor) = cursor.filter(|_| has_expired) {
                        self.release_pages()?;
                        self.commit(&cursor).await?;
                    }
                    return Err(advise(error, &self.args.file));
                }
            };
            if !step.stream_exists && cursor.is_none() {
                // A mistyped name must not become the folder's.
                streams::warn_if_missing(&self.client, self.query.stream.as_str()).await;
                return Ok(());
            }
            warnings.say(&step.warnings);
            let is_last = step.next >= *end.get_or_insert(step.next.saturating_add(step.lag));
            self.add(&step.content)?;
            if is_last {
                self.release_pages()?;
            }
            if is_last || self.days.bytes >= BATCH_BYTES {
                self.warn_early();
                self.commit(&step.cursor).await?;
            }
            if is_last {
                return Ok(());
            }
            cursor = Some(step.cursor);
        }
    }

    /// Warns before the first batch that differs from its events. If the run is killed, no later one reads those again.
    fn warn_early(&mut self) {
        if let Columns::Typed(columns) = &self.columns
            && self.said.is_empty()
            && columns.has_differences()
        {
            self.said = columns.warnings();
            self.said.iter().for_each(|warning| bar::say(warning));
        }
    }

    /// Afterwards `days` has no row, or all rows up to the end of `content`.
    fn add(&mut self, content: &StepContent) -> Result<(), Failure> {
        match (content, &mut self.columns) {
            (StepContent::Events(events, senders), Columns::Records(columns)) => {
                let width = columns.schema().fields.len();
                events.iter().try_for_each(|event| {
                    let (own_us, sender) = (columns.own_us(event), senders.of(event.seq));
                    let time = (own_us, || event.timestamp_ms);
                    self.days.add(time, width, |group| columns.add(event, sender, own_us, group))
                })
            }
            (StepContent::Rows(rows), Columns::Typed(columns)) => {
                let pages = columns.take(Some(rows))?;
                self.days.add_pages(columns, &pages)
            }
            _ => Err(Failure::Undecided("the export has read what its format cannot hold".to_owned())),
        }
    }

    /// Adds the rows that wait for their types. A run without rows leaves the types to the next one.
    fn release_pages(&mut self) -> Result<(), Failure> {
        match &mut self.columns {
            Columns::Typed(columns) if columns.holds_pages() => {
                let pages = columns.take(None)?;
                self.days.add_pages(columns, &pages)
            }
            _ => Ok(()),
        }
    }

    async fn commit(&mut self, cursor: &str) -> Result<(), Failure> {
        let Days { groups, rows, .. } = mem::take(&mut self.days);
        // The server reads the settings anew for each page.
        let stream = self.query.stream.as_str();
        if rows > 0 && OwnTimes::ask(self.args, &self.client).await?.settings_of(stream) != self.time_settings
        {
            return Err(Failure::Undecided(format!(
                "the time field of the stream {stream} has changed during the export"
            )));
        }
        let (schema, types) = match &mut self.columns {
            Columns::Records(columns) => (Some(columns.schema()), None),
            Columns::Typed(columns) if rows > 0 => {
                columns.set_continued();
                (columns.schema(), columns.types())
            }
            Columns::Typed(_) => (None, None),
        };
        if let Some(schema) = schema {
            for (day, group) in groups {
                self.folder.write_draft(day, &group.into_file(&schema)?)?;
            }
        }
        self.folder.commit(cursor, types)?;
        self.added.fetch_add(rows, Ordering::Relaxed);
        Ok(())
    }
}

pub(super) fn run<W: Write>(
    args: &ExportArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    check(args)?;
    let ((stream, stages), table) = (stream_and_stages(args)?, args.table()?);
    args.question()?.warn();
    let (client, runtime) =
        (asking.client()?.with_header(&SCRIBE_PURPOSE, Purpose::Export.name()), runtime()?);
    let own_times = runtime.block_on(OwnTimes::ask(args, &client))?;
    runtime.block_on(warn_of_defaults(args, &args.selection()?, &client));
    let time_settings = own_times.settings_of(stream.as_str());
    let query = StepQuery {
        stream,
        stages,
        view: args.view.unwrap_or_default(),
        columns: table.as_ref().map(|table| table.names().to_vec()).unwrap_or_default(),
        time_field: args.time_field.clone(),
        time_zone: args.time_zone.clone(),
    };
    let definition = Definition::new(&query, args.senders, time_settings.clone());
    let folder = Folder::open(&args.file, definition, &args.types, asking.timeout)?;
    let columns = match table {
        None => Columns::Records(RecordColumns::new(args.senders, own_times).into()),
        Some(table) => {
            let mut columns = TypedColumns::new(table, &args.types, time_settings.as_ref())?;
            if let Some(types) = folder.types() {
                columns.continue_with(types);
            }
            Columns::Typed(columns.into())
        }
    };
    let added = AtomicU64::new(0);
    let mut run = Run {
        args,
        client,
        query,
        time_settings,
        folder,
        columns,
        days: Days::default(),
        added: &added,
        said: Vec::new(),
    };
    let outcome = bar::watched(None, "records", &added, || runtime.block_on(run.catch_up()));
    // A failed run may have added batches, too.
    let (records, dir) = (added.load(Ordering::Relaxed), args.file.to_string_lossy());
    if let Columns::Typed(columns) = &run.columns
        && records > 0
    {
        columns
            .warnings()
            .iter()
            .filter(|warning| !run.said.contains(warning))
            .for_each(|warning| bar::say(warning));
    }
    outcome?;
    Ok(match printer.format() {
        Format::Json => printer.document(&json!({ "records": records, "folder": dir })),
        Format::Table => printer.text(&format!("{} added to {dir}\n", counted(records, "record"))),
    }?)
}
