//! `scribe verify BUNDLE --query`: runs the server's matcher or counter over verified events, so that an answer is proven complete.
//!
//! ```text
//! records.ndjson ─► verdict ─► read again: matches to a temporary file, or counts ─► the same bytes? ─► answer
//! ```

mod advice;
mod answer;
mod reach;
mod same_bytes;

use std::{
    io::{self, BufRead, Read},
    ops::Range,
    path::Path,
    sync::Arc,
};

use clap::Args;
use proof::{
    evidence::{
        Bound, Bundle, Directory, Extent, LINE_BYTES_MAX, RECORDS_FILE, Rejection, is_bundle, mark_of_line,
        parse_line_with_sender,
    },
    stream_name::own_prefix,
};
use scribe_verify::{Report, Request, parse_bound};
use search::query::{
    Clock, Counter, Event, LogQuery, MetricQuery, Query, SettingsTable, Steps, StreamSettings, View,
};
use types::{Op, TimestampMs, error::Error};

use self::{
    advice::Advice,
    answer::{Answer, Found, Matches, Tally},
    reach::{Late, Reach, time_of},
    same_bytes::SameBytes,
};
use crate::{Failure, print::Format};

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
    /// Apply --since, --until and the window to this JSON field of the events, or with __line__ to the first time in their
    /// text. Evidence has only the events that arrived in its range, so export the whole stream, after --until has passed.
    #[arg(long, value_name = "PATH", requires = "query", help_heading = "Query options")]
    time_field: Option<String>,
    /// Go by arrival, as by default, and do not report events that are dated in the period but arrived outside it.
    #[arg(long, requires = "query", conflicts_with = "time_field", help_heading = "Query options")]
    arrival: bool,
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
    /// Whether the auditor has chosen the arrival over the events' own times.
    is_arrival_chosen: bool,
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
                "--at applies only to a metric query, such as sum(count_over_time(QUERY [1d])); --since and --until limit a log query"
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
        Ok(Some(Question {
            text: text.clone(),
            query,
            settings,
            table: Arc::new(table),
            at: self.at,
            is_arrival_chosen: self.arrival,
        }))
    }
}

impl Question {
    /// Gives no answer unless the bundle is verified, and covers the question.
    pub fn verify_and_answer(
        &self,
        request: &Request<'_>,
        format: Format,
    ) -> Result<(Report, Answer), Rejection> {
        let bundle = SameBytes::new(Directory::new(request.path));
        let mut asked = request.expected.expected();
        asked.goes_by_own_times = self.settings.time_field.is_some();
        scribe_verify::verify_and_answer(request, &bundle, asked.clone(), |report| {
            let reach = Reach { question: self, asked: &asked, extent: &report.extent };
            reach.check_streams()?;
            let query = match &self.query {
                Query::Log(log) => Query::Log(log.clone().with_settings(&self.table)),
                Query::Metric(metric) => Query::Metric(metric.clone().with_settings(&self.table)),
            };
            let mut events = Events::new(&bundle, &reach, &query)?;
            let found = match &query {
                Query::Log(log) => {
                    let matches = Matches::new(format, request.expected.csv.is_some()).map_err(not_stored)?;
                    events.list(log, matches)
                }
                Query::Metric(metric) => {
                    let at = self.at.or(time_of(asked.until)).unwrap_or_else(|| end_ms(&report.extent));
                    events.count(metric, at)
                }
            }?;
            if !bundle.is_unchanged() {
                return Err(changed());
            }
            let Events { mut tally, advice, late, .. } = events;
            tally.late = late.map_or(0, |late| late.count);
            tally.warnings = advice.warnings(found.is_empty());
            tally.warnings.extend(query.warning());
            reach.check_time_field(&tally)?;
            reach.check_ledger_start(&tally)?;
            if let Some(window) = found.window() {
                reach.check_window(window)?;
                tally.warnings.extend(reach.cuts(window));
            }
            Ok(Answer::new(&reach, &tally, found))
        })
    }
}

/// The end that the export was given, or else the first time after all that is proven. The answer names it.
fn end_ms(extent: &Extent) -> TimestampMs {
    let proven = extent.before_ms.map_or(0, |end| end + 1);
    time_of(extent.until).map_or(proven, |until| until.min(proven))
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
    positions: Range<u64>,
    /// Of own times with a time field, and else of arrivals. None if neither bound is a time.
    period_ns: Option<Range<i64>>,
    has_own_times: bool,
    has_senders: bool,
    clock: Clock,
    tally: Tally,
    advice: Advice,
    late: Option<Late>,
}

impl<'a> Events<'a> {
    fn new(bundle: &'a dyn Bundle, reach: &Reach<'_>, query: &Query) -> Result<Self, Rejection> {
        let Reach { question, asked, extent } = reach;
        let [(from, since), (to, until)] =
            [asked.since, asked.until].map(|bound| bound.map_or((None, None), Bound::split));
        let period_ns = since.map_or(i64::MIN, to_ns)..until.map_or(i64::MAX, to_ns);
        let has_own_times = question.settings.time_field.is_some();
        let late =
            (!has_own_times && !question.is_arrival_chosen).then(|| Late::new(query, period_ns.clone()));
        Ok(Self {
            bundle,
            positions: from.unwrap_or(0)..to.unwrap_or(u64::MAX),
            period_ns: since.or(until).map(|_| period_ns),
            has_own_times,
            has_senders: extent.has_senders,
            clock: Clock::new(Arc::clone(&question.table)),
            tally: Tally::default(),
            advice: Advice::new(query),
            late: late.transpose()?,
        })
    }

    fn list(&mut self, query: &LogQuery, mut matches: Matches) -> Result<Found, Rejection> {
        self.check_senders(query.uses_sender())?;
        let (mut matcher, mut unreadable) = (query.matcher(), None);
        let (needs_time, mut without_time) = (self.period_ns.is_some(), 0);
        self.visit(|event, time_ns, stored| match matcher.matches(event)? {
            true if needs_time && time_ns.is_none() => {
                without_time += 1;
                Ok(())
            }
            true => matches
                .push(event.seq, time_ns.map(|ns| (ns / NS_PER_MS) as u64), matcher.line(event), stored)
                .map_err(not_stored),
            false => {
                unreadable = unreadable.take().or(matcher.take_unreadable());
                Ok(())
            }
        })?;
        (self.tally.unreadable, self.tally.without_time) = (unreadable, without_time);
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
        let start_ns = windows.iter().map(|window| window.start).min();
        let end_ns = windows.iter().map(|window| window.end).max();
        if let (Some(Late { period_ns, .. }), Some((start, end))) = (&mut self.late, start_ns.zip(end_ns)) {
            *period_ns = period_ns.start.max(start)..period_ns.end.min(end);
        }
        let (mut outside, mut without_time, mut first_ns, mut last_ns) = (0, 0, i64::MAX, 0);
        self.visit(|event, time_ns, _| {
            if let Some(time_ns) = time_ns {
                (first_ns, last_ns) = (first_ns.min(time_ns), last_ns.max(time_ns));
            }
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
        let has_offset = windows.iter().any(|window| window.end != to_ns(at));
        self.tally.window_of_all =
            (outside > 0 && !has_offset).then(|| to_ms(Some(first_ns))..to_ms(Some(last_ns)) + 1);
        Ok(Found::Counts { series, window: to_ms(start_ns)..to_ms(end_ns) })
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

    /// Gives each event that has its value and may be in the range, with its time if that is readable, and with its line in the bundle.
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
            let stream = own_prefix(&record.key, record.seq)
                .and_then(|prefix| str::from_utf8(prefix).ok()?.strip_suffix('/'));
            let Some(stream) = stream.filter(|_| record.op == Op::Put) else { continue };
            if !self.positions.contains(&record.seq.0) {
                self.tally.out_of_range += 1;
                continue;
            }
            let arrival_ns = to_ns(record.timestamp_ms);
            let is_in_period = |ns: i64| self.period_ns.as_ref().is_none_or(|period| period.contains(&ns));
            if mark_of_line(&stored).is_some() {
                // An own time is erased with its event.
                match self.has_own_times || is_in_period(arrival_ns) {
                    true => self.tally.erased += 1,
                    false => self.tally.out_of_range += 1,
                }
                continue;
            }
            let event = Event { stream, seq: record.seq.0, sender: sender.as_bytes(), line: &record.value };
            if let Some(late) = &mut self.late {
                late.note(&event, arrival_ns);
            }
            let time_ns = self.clock.time_ns(&event, arrival_ns).ok();
            self.tally.has_times |= time_ns.is_some();
            if time_ns.is_none_or(is_in_period) {
                self.tally.events += 1;
                self.tally.dated += u64::from(time_ns.is_some());
                self.advice.note(&event);
                each(&event, time_ns, &stored)?;
            } else {
                self.tally.out_of_range += 1;
            }
        }
    }
}
