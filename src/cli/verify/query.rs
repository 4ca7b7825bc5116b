//! `scribe verify BUNDLE --query`: runs the server's matcher or counter over verified events, so that an answer is proven complete.
//!
//! ```text
//! records.ndjson ─► verdict ─► read again: matches to a temporary file, or counts ─► the same bytes? ─► answer
//! ```

mod advice;
mod answer;
mod same_bytes;

use std::{
    io::{self, BufRead, Read},
    ops::Range,
    path::Path,
    sync::Arc,
};

use clap::Args;
use proof::{
    error::Error,
    evidence::{
        Bound, Bundle, Directory, LINE_BYTES_MAX, MANIFEST_FILE, Manifest, RECORDS_FILE, Rejection,
        is_bundle, mark_of_line, parse_line_with_sender,
    },
    proof::stream::check::Place,
    stream_name::own_prefix,
    time::Iso,
    types::{Op, TimestampMs},
};
use scribe_verify::{Report, Request, parse_bound};
use search::query::{
    Clock, Counter, Event, LogQuery, MetricQuery, Query, SettingsTable, Steps, StreamSettings, View,
};

use self::{
    advice::Advice,
    answer::{Answer, Found, Matches, Tally},
    same_bytes::SameBytes,
};
use crate::cli::{Failure, print::Format};

/// The memory of all counts together.
const COUNT_BYTES_MAX: usize = 256 << 20;

const NS_PER_MS: i64 = 1_000_000;

#[derive(Debug, Args)]
pub(super) struct QueryArgs {
    /// Once the evidence is verified, answer this LogQL query from its events between --since and --until. --report and --csv
    /// then show the query and its answer.
    #[arg(long, value_name = "LOGQL", help_heading = "Query options")]
    query: Option<String>,
    /// The time at which the window of a metric query ends, exclusive. Defaults to the end of the range.
    #[arg(long, value_name = "TIME", value_parser = time, requires = "query", help_heading = "Query options")]
    at: Option<TimestampMs>,
    /// Count and list events by the time in this JSON field, or with __line__ by the first time in their text. Defaults to
    /// their arrival.
    #[arg(long, value_name = "PATH", requires = "query", help_heading = "Query options")]
    time_field: Option<String>,
    /// Time zone for --time-field values without a UTC offset, such as Europe/Berlin.
    #[arg(long, value_name = "ZONE", requires = "time_field", help_heading = "Query options")]
    time_zone: Option<String>,
    /// Which part comes first in a date such as 3/5/2026: day-first, month-first or year-first.
    #[arg(long, value_name = "ORDER", requires = "time_field", help_heading = "Query options")]
    date_order: Option<client::DateOrder>,
    /// Take a missing year, as in syslog, from the event's arrival.
    #[arg(long, requires = "time_field", help_heading = "Query options")]
    infer_year: bool,
    /// The JSON field that has the log line of a wrapped event, such as log.
    #[arg(long, value_name = "PATH", requires = "query", help_heading = "Query options")]
    line_field: Option<String>,
}

fn time(text: &str) -> Result<TimestampMs, String> {
    let (_, time) = parse_bound(text).map_err(|error| error.to_string())?.split();
    time.ok_or_else(|| "expected a time, such as 2026-04-01T00:00Z".to_owned())
}

/// A query, and how it reads events. Nothing in it comes from the server.
pub(super) struct Question {
    text: String,
    query: Query,
    settings: StreamSettings,
    table: Arc<SettingsTable>,
    at: Option<TimestampMs>,
}

impl QueryArgs {
    /// None without `--query`.
    pub fn parse(&self, dir: Option<&Path>) -> Result<Option<Question>, Failure> {
        let Some(text) = &self.query else { return Ok(None) };
        if !dir.is_some_and(|dir| is_bundle(&Directory::new(dir))) {
            return Err(Failure::Usage(
                "--query needs evidence: pass the directory that `scribe export --evidence` wrote".to_owned(),
            ));
        }
        let query = Query::parse(text)
            .map_err(|error| {
                Failure::Usage(format!(
                    "--query takes LogQL, such as '{{stream=\"audit\"}} |= \"login\"': {error}"
                ))
            })?
            .with_view(View::Line);
        if self.at.is_some() && matches!(query, Query::Log(_)) {
            return Err(Failure::Usage(
                "--at applies only to a metric query, such as sum(count_over_time(QUERY [1d])); --since and --until limit a log query by arrival"
                    .to_owned(),
            ));
        }
        let mut settings = StreamSettings::default();
        (settings.time_field, settings.time_zone, settings.line_field) =
            (self.time_field.clone(), self.time_zone.clone(), self.line_field.clone());
        (settings.date_order, settings.infer_year) = (self.date_order, self.infer_year);
        let table = SettingsTable::default()
            .with("*", settings.clone())
            .map_err(|error| Failure::Usage(error.to_string()))?;
        Ok(Some(Question { text: text.clone(), query, settings, table: Arc::new(table), at: self.at }))
    }
}

impl Question {
    /// Gives no answer unless the bundle is verified.
    pub fn verify_and_answer(
        &self,
        request: &Request<'_>,
        format: Format,
    ) -> Result<(Report, Answer), Rejection> {
        let bundle = SameBytes::new(Directory::new(request.path));
        scribe_verify::verify_and_answer(request, &bundle, |report| {
            self.check_stream(report)?;
            let expected = request.expected.expected();
            let query = match &self.query {
                Query::Log(log) => Query::Log(log.clone().with_settings(&self.table)),
                Query::Metric(metric) => Query::Metric(metric.clone().with_settings(&self.table)),
            };
            let mut events = Events {
                bundle: &bundle,
                range: (expected.since, expected.until),
                has_senders: report.extent.has_senders,
                clock: Clock::new(Arc::clone(&self.table)),
                tally: Tally::default(),
                advice: Advice::new(&query),
            };
            let found = match &query {
                Query::Log(log) => {
                    let matches = Matches::new(format, request.expected.csv.is_some()).map_err(not_stored)?;
                    events.list(log, matches)
                }
                Query::Metric(metric) => {
                    let at = self
                        .at
                        .or_else(|| expected.until?.split().1)
                        .unwrap_or_else(|| end_ms(&bundle, report));
                    events.count(metric, at)
                }
            }?;
            if !bundle.is_unchanged() {
                return Err(changed());
            }
            events.tally.warnings = events.advice.warnings(found.is_empty());
            events.tally.warnings.extend(query.warning());
            // Own times cannot be compared with a range of arrivals.
            if let (Found::Counts { window, .. }, None) = (&found, &self.settings.time_field) {
                events.tally.warnings.extend(uncovered(window, events.range, report));
            }
            Ok(Answer::new(self, report, events.range, &events.tally, found))
        })
    }

    /// An empty answer about another stream would pass for a proof that nothing happened there.
    fn check_stream(&self, report: &Report) -> Result<(), Rejection> {
        let Some(stream) = &report.extent.stream else { return Ok(()) };
        if self.query.logs().iter().all(|log| log.selector().matches(stream) != Ok(false)) {
            return Ok(());
        }
        Err(Rejection::Usage(format!(
            "--query selects other streams, but the evidence is of {stream}: use {{stream=\"{stream}\"}}"
        )))
    }
}

/// The end that the export was given, or else the first time after all that is proven. The answer names it.
fn end_ms(bundle: &dyn Bundle, report: &Report) -> TimestampMs {
    let proven = report.extent.before_ms.map_or(0, |end| end + 1);
    let manifest = bundle
        .open(MANIFEST_FILE)
        .ok()
        .flatten()
        .and_then(|file| serde_json::from_reader::<_, Manifest>(file).ok());
    manifest.and_then(|manifest| manifest.until?.split().1).map_or(proven, |until| until.min(proven))
}

/// Warns of a window that reaches beyond the events that were counted. A range from the ledger's beginning covers all earlier times.
fn uncovered(
    window: &Range<TimestampMs>,
    (since, until): (Option<Bound>, Option<Bound>),
    report: &Report,
) -> Vec<String> {
    let asked = |bound: Option<Bound>| bound?.split().1;
    let start = asked(since).max(report.extent.after_ms.map(|last| last + 1));
    let end = asked(until).or(report.extent.before_ms.map(|end| end + 1));
    let early = start.filter(|start| window.start < *start).map(|start| {
        format!("the window begins before {}, and earlier events did not count: shorten the range in brackets, or use evidence that begins earlier", Iso(start))
    });
    let late = end.filter(|end| *end < window.end).map(|end| {
        format!("the window ends after {}, and later events did not count: set an earlier --at, or use evidence that ends later", Iso(end))
    });
    early.into_iter().chain(late).collect()
}

fn changed() -> Rejection {
    Rejection::Undecided(format!(
        "cannot tell: {RECORDS_FILE} changed after it was verified. Copy the evidence to your own disk, and verify the copy"
    ))
}

fn not_stored(error: io::Error) -> Rejection {
    Rejection::Undecided(format!(
        "cannot store the matches in a temporary file: {error}; set TMPDIR to a directory with free space"
    ))
}

fn to_ns(time_ms: TimestampMs) -> i64 {
    i64::try_from(time_ms).unwrap_or(i64::MAX).saturating_mul(NS_PER_MS)
}

/// The events of a verified bundle within the auditor's range.
struct Events<'a> {
    bundle: &'a dyn Bundle,
    range: (Option<Bound>, Option<Bound>),
    has_senders: bool,
    clock: Clock,
    tally: Tally,
    advice: Advice,
}

impl Events<'_> {
    fn list(&mut self, query: &LogQuery, mut matches: Matches) -> Result<Found, Rejection> {
        self.check_senders(query.uses_sender())?;
        let (mut matcher, mut unreadable) = (query.matcher(), None);
        self.visit(|event, time_ns, stored| match matcher.matches(event)? {
            true => matches
                .push(event.seq, time_ns.map(|ns| (ns / NS_PER_MS) as u64), matcher.line(event), stored)
                .map_err(not_stored),
            false => {
                unreadable = unreadable.take().or(matcher.take_unreadable());
                Ok(())
            }
        })?;
        self.tally.unreadable = unreadable;
        matches.flush().map_err(not_stored)?;
        Ok(Found::Matches(matches))
    }

    fn count(&mut self, query: &MetricQuery, at: TimestampMs) -> Result<Found, Rejection> {
        let (steps, parts) =
            (Steps { start_ns: to_ns(at) - 1, end_ns: to_ns(at) - 1, step_ns: 0 }, query.parts());
        let counters = parts.iter().map(|part| Counter::new(part, steps, COUNT_BYTES_MAX / parts.len()));
        let mut counters = counters.collect::<Result<Vec<_>, _>>()?;
        self.check_senders(counters.iter().any(Counter::uses_sender))?;
        let windows = Vec::from_iter(
            counters.iter().filter_map(|counter| Some(*counter.edges().first()?..*counter.edges().last()?)),
        );
        let (mut outside, mut without_time) = (0, 0);
        self.visit(|event, time_ns, _| {
            match time_ns {
                None => without_time += 1,
                Some(time_ns) if !windows.iter().any(|window| window.contains(&time_ns)) => outside += 1,
                Some(time_ns) => counters.iter_mut().try_for_each(|counter| counter.add(time_ns, event))?,
            }
            Ok(())
        })?;
        (self.tally.outside, self.tally.without_time) = (outside, without_time);
        self.tally.unreadable = counters.iter().find_map(Counter::unreadable).cloned();
        let counted = counters.into_iter().map(Counter::finish).collect::<Result<Vec<_>, _>>()?;
        let mut series = query.combine(&mut counted.into_iter(), steps, COUNT_BYTES_MAX)?;
        if !query.is_sorted() {
            series.sort_by(|a, b| answer::value_of(b).total_cmp(&answer::value_of(a)));
        }
        let to_ms = |ns: Option<i64>| ns.map_or(at, |ns| (ns.max(0) / NS_PER_MS) as u64);
        let window = to_ms(windows.iter().map(|window| window.start).min())
            ..to_ms(windows.iter().map(|window| window.end).max());
        Ok(Found::Counts { series, window })
    }

    fn check_senders(&self, are_needed: bool) -> Result<(), Rejection> {
        if are_needed && !self.has_senders {
            return Err(Rejection::Usage(
                "--query reads senders, and this evidence has none: ask for an export with --digests"
                    .to_owned(),
            ));
        }
        Ok(())
    }

    /// Gives each event that has its value, with its time if that is readable, and with its line in the bundle.
    fn visit(
        &mut self,
        mut each: impl FnMut(&Event<'_>, Option<i64>, &[u8]) -> Result<(), Rejection>,
    ) -> Result<(), Rejection> {
        let unreadable = |error| Error::io(format!("reading {RECORDS_FILE}"), &error);
        let (mut file, mut stored) =
            (self.bundle.open(RECORDS_FILE).map_err(unreadable)?.ok_or_else(changed)?, Vec::new());
        loop {
            stored.clear();
            if file.by_ref().take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut stored).map_err(unreadable)?
                == 0
            {
                return Ok(());
            }
            let (record, sender) = parse_line_with_sender(&stored).map_err(|_| changed())?;
            let reaches =
                |bound: Bound| Place { seq: record.seq.0, ms: record.timestamp_ms }.reaches(bound.into());
            let is_wanted = record.op == Op::Put
                && self.range.0.is_none_or(reaches)
                && !self.range.1.is_some_and(reaches);
            let stream = own_prefix(&record.key, record.seq)
                .and_then(|prefix| str::from_utf8(prefix).ok()?.strip_suffix('/'));
            let Some(stream) = stream.filter(|_| is_wanted) else { continue };
            if mark_of_line(&stored).is_some() {
                self.tally.erased += 1;
                continue;
            }
            self.tally.events += 1;
            let event = Event { stream, seq: record.seq.0, sender: sender.as_bytes(), line: &record.value };
            self.advice.note(&event);
            each(&event, self.clock.time_ns(&event, to_ns(record.timestamp_ms)).ok(), &stored)?;
        }
    }
}
