//! Prints the matches of a log query, and with `--follow` searches each new range of positions in turn.

use std::io::Write;

use base::sender::Sender;
use client::{Client, ClientError, Row, Search, SearchQuery};
use search::query::{Event, Matcher, Selector};
use tokio::time::sleep;
use types::{Record, TimestampMs, time::Iso};

use super::{SearchArgs, any_readable, check_range};
use crate::{
    Failure, bar, empty,
    follow::{POLL_EVERY, follow},
    patience::until_answered,
    print::{Format, Printer, printable, stream_of},
    selection::{Question, Selection, Warnings, warn_without_time},
    streams,
    table::Table,
};

/// Pages begin this small, so that the first matches show soon and `| head` costs little.
const FIRST_PAGE_EVENTS: usize = 100;

enum Page {
    Events(Vec<Record>),
    /// With `--columns`.
    Rows(Vec<Row>),
}

struct Run<'a, W: Write> {
    client: &'a Client,
    printer: &'a mut Printer<W>,
    args: &'a SearchArgs,
    /// How many more events may be printed.
    left: usize,
    /// Whether a server has answered. Until then a failure ends the command at once.
    has_begun: bool,
    warnings: Warnings,
    /// Makes the line that is printed.
    matcher: Option<Matcher>,
    table: Option<Table>,
}

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: &SearchArgs,
    question: &Question,
    selection: &Selection,
) -> Result<(), Failure> {
    let mut query = selection.search(&question.logql);
    query.newest_first = args.criteria.newest_first;
    let limit = args.criteria.limit.unwrap_or(usize::MAX);
    let matcher = question
        .query
        .log()
        .map(|log| log.clone().with_view(selection.view).with_settings(&selection.settings).matcher());
    let table = Table::new(&args.columns, question)?;
    let mut run = Run {
        client,
        table,
        matcher,
        warnings: Warnings::default(),
        printer,
        args,
        left: limit,
        has_begun: false,
    };
    check_range(client, selection).await?;
    if args.follow {
        return run.follow(query, selection.selector.as_ref().and_then(Selector::only_stream)).await;
    }
    let search = run.print_all(client.search(query)).await.map_err(Failure::or_start_over)?;
    run.table.iter().filter_map(Table::warning).for_each(|warning| bar::say(&warning));
    if run.left == limit {
        return Err(Failure::Failed(empty::explain(client, selection, Some(question)).await?));
    }
    if let Some(rest) = search.remaining().filter(|rest| !rest.is_empty()) {
        bar::say(&match args.criteria.newest_first {
            _ if selection.by_time => format!("stopped at --limit {limit}; there may be more matches"),
            true => format!(
                "stopped at --limit {limit}; there may be older matches, before position {}",
                rest.end
            ),
            false => format!(
                "stopped at --limit {limit}; there may be newer matches, from position {} on (see --newest-first)",
                rest.start
            ),
        });
    }
    Ok(())
}

impl<W: Write> Run<'_, W> {
    /// Prints matches up to the end of the range or the limit.
    async fn print_all(&mut self, mut search: Search) -> Result<Search, Failure> {
        let mut page_events = FIRST_PAGE_EVENTS;
        while self.left > 0
            && let Some(page) = self.page(&mut search, page_events.min(self.left)).await?
        {
            self.warnings.say(search.warnings());
            let own_time = |at: usize| search.times().get(at).copied();
            match page {
                Page::Events(events) => {
                    for (at, event) in events.iter().enumerate() {
                        match self.args.values {
                            true => self.printer.data(&event.value).and_then(|()| self.printer.raw(b"\n"))?,
                            false => self.print(event, search.senders().of(event.seq), own_time(at))?,
                        }
                    }
                    self.left -= events.len();
                }
                Page::Rows(rows) => {
                    rows.iter().enumerate().try_for_each(|(at, row)| self.print_row(row, own_time(at)))?;
                    self.left -= rows.len();
                }
            }
            self.printer.flush()?;
            page_events = page_events.saturating_mul(10);
        }
        warn_without_time(search.without_time(), self.args.criteria.time_field.as_deref());
        Ok(search)
    }

    fn print(
        &mut self,
        record: &Record,
        sender: Sender<'_>,
        own_time: Option<TimestampMs>,
    ) -> Result<(), Failure> {
        let (stream, name) = (stream_of(record).unwrap_or_default(), sender.text().unwrap_or_default());
        let event = Event { stream, seq: record.seq.0, sender: name.as_bytes(), line: &record.value };
        let line = self
            .matcher
            .as_mut()
            .and_then(|matcher| matcher.matches(&event).ok()?.then(|| matcher.line(&event)));
        Ok(self.printer.event(record, sender, own_time, line.unwrap_or(event.line))?)
    }

    fn print_row(&mut self, row: &Row, own_time: Option<TimestampMs>) -> Result<(), Failure> {
        let Some(table) = &mut self.table else { return Ok(()) };
        table.note(row.cells.texts().map(|cell| !cell.is_empty()));
        if self.printer.format() == Format::Json {
            return Ok(self.printer.document(&table.object(&row.cells))?);
        }
        let cell = |cell: &str| {
            if cell.is_empty() { "-".to_owned() } else { printable(cell.as_bytes(), usize::MAX) }
        };
        let (time, cells) =
            (Iso(own_time.unwrap_or(row.timestamp_ms)), Vec::from_iter(row.cells.texts().map(cell)));
        Ok(self.printer.text(&format!("{time}  {:>9}\t{}\n", row.seq.0, cells.join("\t")))?)
    }

    async fn ask(&mut self, search: &mut Search, limit: usize) -> Result<Option<Page>, ClientError> {
        Ok(match &self.table {
            Some(table) => search.next_rows(limit, &table.columns).await?.map(Page::Rows),
            None => search.next(limit).await?.map(Page::Events),
        })
    }

    async fn page(&mut self, search: &mut Search, limit: usize) -> Result<Option<Page>, ClientError> {
        let mut has_warned = false;
        loop {
            match self.ask(search, limit).await {
                Err(error) if error.is_retryable() && (self.has_begun || error.status() == Some(429)) => {
                    if self.args.follow && !std::mem::replace(&mut has_warned, true) {
                        bar::say(&format!("{error}; reconnecting"));
                    }
                    sleep(error.retry_after().unwrap_or(POLL_EVERY)).await;
                    if !self.args.follow {
                        return until_answered(async || self.ask(search, limit).await).await;
                    }
                }
                page => {
                    self.has_begun = true;
                    return page;
                }
            }
        }
    }

    async fn follow(&mut self, mut query: SearchQuery, stream: Option<&str>) -> Result<(), Failure> {
        let client = self.client.in_one_history(None);
        if self.args.criteria.since.is_none() {
            let end = client.ledger_end(&any_readable()).await?;
            bar::say(&format!("following from position {end}; use --since to include earlier events"));
            (query.from, self.has_begun) = (Some(end), true);
        }
        if let Some(name) = stream {
            streams::check_grant(self.client, name).await?;
            streams::warn_if_missing(self.client, name).await;
        }
        // --time-field needs a time in --since.
        let without = match self.args.criteria.time_field {
            Some(_) => ", and without --time-field and --time-zone",
            None => "",
        };
        let read = async |search| {
            let search = self.print_all(search).await?;
            Ok(search.remaining().filter(|_| self.left > 0).map(|rest| rest.end))
        };
        follow(&client, query, stream, read).await.map_err(|failure| {
            failure.if_history_lost(|lost| {
                format!("to go on from there, run the command with --since {}{without}", lost.parts_at)
            })
        })
    }
}
