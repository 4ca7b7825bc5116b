//! The answer to a query over evidence, with the range for which it is complete: as text, JSON, report and CSV.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, BufRead, BufReader, BufWriter, Seek, Write},
    ops::Range,
};

use proof::evidence::Bound;
use scribe_verify::{Report, sheet};
use search::query::Series;
use serde_json::{Value as Json, json};
use types::{
    TimestampMs,
    plural::counted,
    time::{Iso, LastIso},
};

use super::reach::{Reach, time_of};
use crate::print::{Format, Printer, printable};

/// What a printed report has room for.
const REPORT_ROWS_MAX: usize = 50;
const REPORT_LINE_CHARS_MAX: usize = 300;

const BUFFER_BYTES: usize = 256 << 10;

/// What became of the events in the range.
#[derive(Default)]
pub(super) struct Tally {
    /// Those that have their values.
    pub events: u64,
    /// Those of them whose time is readable.
    pub dated: u64,
    pub erased: u64,
    /// The bundle's other events, which `--since` or `--until` leaves out.
    pub out_of_range: u64,
    /// Whether any event has a readable time, in the period or outside it.
    pub has_times: bool,
    /// See [`Late`](super::reach::Late).
    pub late: u64,
    /// Those that are left out for a time outside a metric query's window, or for having none.
    pub outside: u64,
    /// Of a metric query without an offset: the shortest window that has all events of the range.
    pub window_of_all: Option<Range<TimestampMs>>,
    pub without_time: u64,
    pub unreadable: Option<search::query::UnreadableNumber>,
    /// Why the answer may not be the one that was meant.
    pub warnings: Vec<String>,
}

pub(super) enum Found {
    Matches(Matches),
    Counts { series: Vec<Series>, window: Range<TimestampMs> },
}

impl Found {
    pub const fn window(&self) -> Option<&Range<TimestampMs>> {
        match self {
            Self::Matches(_) => None,
            Self::Counts { window, .. } => Some(window),
        }
    }

    pub const fn is_empty(&self) -> bool {
        match self {
            Self::Matches(matches) => matches.count == 0,
            Self::Counts { series, .. } => series.is_empty(),
        }
    }
}

/// The matches of a log query. They wait in unnamed temporary files until all events have been read.
pub(super) struct Matches {
    count: u64,
    format: Format,
    printed: BufWriter<File>,
    /// The bundle's lines, for `--csv`.
    stored: Option<BufWriter<File>>,
    for_report: Vec<String>,
    time: LastIso,
}

impl Matches {
    pub fn new(format: Format, has_csv: bool) -> io::Result<Self> {
        let file = || tempfile::tempfile().map(|file| BufWriter::with_capacity(BUFFER_BYTES, file));
        Ok(Self {
            count: 0,
            format,
            printed: file()?,
            stored: has_csv.then(file).transpose()?,
            for_report: Vec::new(),
            time: LastIso::default(),
        })
    }

    /// Adds an event, with its `line` after the query's stages and as it is `stored` in the bundle.
    pub fn push(
        &mut self,
        seq: u64,
        time_ms: Option<TimestampMs>,
        line: &[u8],
        stored: &[u8],
    ) -> io::Result<()> {
        let time = time_ms.map_or("no time", |ms| self.time.text(ms));
        if self.for_report.len() < REPORT_ROWS_MAX {
            self.for_report.push(format!("{seq}  {time}  {}", printable(line, REPORT_LINE_CHARS_MAX)));
        }
        if self.format == Format::Json {
            self.printed.write_all(if self.count == 0 { b"" } else { b"," })?;
            self.printed.write_all(stored.trim_ascii_end())?;
        } else {
            write!(self.printed, "  {seq}  {time}  ")?;
            // Without an early exit, the compiler checks many bytes at once.
            match line.iter().fold(true, |is_plain, byte| is_plain & matches!(byte, b' '..=b'~')) {
                true => self.printed.write_all(line)?,
                false => self.printed.write_all(printable(line, usize::MAX).as_bytes())?,
            }
            self.printed.write_all(b"\n")?;
        }
        self.count += 1;
        self.stored.as_mut().map_or(Ok(()), |file| file.write_all(stored))
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.stored.iter_mut().chain([&mut self.printed]).try_for_each(Write::flush)
    }

    fn print<W: Write>(&self, printer: &mut Printer<W>) -> io::Result<()> {
        let mut file = BufReader::with_capacity(BUFFER_BYTES, self.printed.get_ref());
        file.rewind()?;
        while let count @ 1.. = file.fill_buf()?.len() {
            printer.raw(file.buffer())?;
            file.consume(count);
        }
        Ok(())
    }
}

pub(in crate::verify) struct Answer {
    /// The query, and the flags that say how it reads events.
    query: Vec<String>,
    /// The result in a few words, the range for which it is complete, and what it leaves out.
    summary: Vec<String>,
    exceptions: Vec<String>,
    document: Json,
    found: Found,
}

impl Answer {
    pub(super) fn new(reach: &Reach<'_>, tally: &Tally, found: Found) -> Self {
        let Reach { question, asked, extent } = reach;
        let (settings, exceptions) = (&question.settings, reach.exceptions(found.window(), tally));
        let flags = [
            ("time field", &settings.time_field),
            ("time zone", &settings.time_zone),
            ("date order", &settings.date_order.map(|order| order.name().to_owned())),
            ("missing years", &settings.infer_year.then(|| "inferred from the arrival".to_owned())),
            ("line field", &settings.line_field),
        ];
        let flags =
            flags.into_iter().filter_map(|(name, value)| Some(format!("{name}: {}", value.as_ref()?)));
        let side = |asked: Option<Bound>, proven: u64| {
            asked.map_or_else(|| format!("position {proven}"), |bound| bound.to_string())
        };
        let sides = |since, until| (side(since, extent.positions.start), side(until, extent.positions.end));
        let (since, until) = sides(asked.since, asked.until);
        let expired = extent.expired_records;
        let warnings = Vec::from_iter(
            tally.unreadable.iter().map(|number| number.warning()).chain(tally.warnings.iter().cloned()),
        );
        let mut document = json!({
            "query": question.text, "time_field": settings.time_field, "time_zone": settings.time_zone, "line_field": settings.line_field,
            "date_order": settings.date_order, "infer_year": settings.infer_year, "warnings": warnings,
            "stream": extent.stream, "since": since, "until": until, "events": tally.events, "erased": tally.erased, "expired": expired,
            "without_time": tally.without_time,
        });
        let result = match &found {
            Found::Matches(matches) => {
                document["count"] = matches.count.into();
                format!("{} of {} matched", matches.count, counted(tally.events, "event"))
            }
            Found::Counts { series, window } => {
                let (start, end) = (Iso(window.start).to_string(), Iso(window.end).to_string());
                document["window"] = json!({ "start": start, "end": end, "outside": tally.outside, "without_time": tally.without_time });
                document["series"] = series.iter().map(series_json).collect();
                let events = counted(tally.events - tally.outside - tally.without_time, "event");
                format!(
                    "{} series over {events}, in the window from {start} to {end} (exclusive)",
                    series.len()
                )
            }
        };
        let streams =
            extent.stream.as_ref().map_or("all streams".to_owned(), |stream| format!("stream {stream}"));
        // With a time field, the times are of the events, and only positions limit their arrival.
        let own = |bound| time_of(bound).filter(|_| settings.time_field.is_some());
        let dated = match (own(asked.since).map(Iso), own(asked.until).map(Iso)) {
            (Some(since), Some(until)) => format!(" dated from {since} to {until} (exclusive)"),
            (Some(since), None) => format!(" dated from {since} on"),
            (None, Some(until)) => format!(" dated before {until}"),
            (None, None) => String::new(),
        };
        let arrival = |bound: Option<Bound>| bound.filter(|_| own(bound).is_none());
        let (from, to) = sides(arrival(asked.since), arrival(asked.until));
        let mut summary = vec![
            result,
            format!(
                "complete for the events of {streams}{dated} that arrived from {from} to {to} (exclusive)"
            ),
        ];
        summary.extend(
            extent.exceptions.iter().chain(&exceptions).map(|exception| format!("not proven: {exception}")),
        );
        let left_out = [
            (tally.out_of_range, "more event", "in the evidence, outside --since and --until, did not count"),
            (tally.erased, "erased event", "could not be judged"),
            (expired, "expired event", "could not be judged"),
            (
                tally.without_time,
                "event",
                "without a readable time did not count: check --time-field, --time-zone, --date-order and --infer-year",
            ),
            (
                tally.outside,
                "event",
                &format!("outside the window did not count: {}", reach.window_advice(tally)),
            ),
        ];
        summary.extend(
            left_out
                .into_iter()
                .filter(|(count, ..)| *count > 0)
                .map(|(count, what, why)| format!("{} {why}", counted(count, what))),
        );
        summary.extend(warnings.iter().map(|warning| format!("warning: {warning}")));
        Self {
            query: [question.text.clone()].into_iter().chain(flags).collect(),
            summary,
            exceptions,
            document,
            found,
        }
    }

    /// Prints the verdict, and then the answer.
    pub fn print<W: Write>(&self, mut report: Report, printer: &mut Printer<W>) -> io::Result<()> {
        if printer.format() == Format::Json {
            report.document["answer"] = self.document.clone();
            let Found::Matches(matches) = &self.found else { return printer.document(&report.document) };
            let mut open = report.document.to_string();
            open.pop();
            printer.text(&(open + r#","matches":["#))?;
            return matches.print(printer).and_then(|()| printer.text("]}\n"));
        }
        let section = |heading: &str, lines: &[String]| {
            lines.iter().fold(format!("{heading}:\n"), |text, line| {
                text + "  " + &printable(line.as_bytes(), usize::MAX) + "\n"
            })
        };
        printer
            .text(&(report.text() + &section("Query", &self.query) + &section("Answer", &self.summary)))?;
        match &self.found {
            Found::Matches(matches) if matches.count > 0 => {
                printer.text("Matches:\n").and_then(|()| matches.print(printer))
            }
            Found::Counts { series, .. } if !series.is_empty() => {
                printer.text(&section("Values", &Vec::from_iter(series.iter().map(series_text))))
            }
            _ => Ok(()),
        }
    }
}

impl scribe_verify::Answer for Answer {
    fn exceptions(&self) -> &[String] {
        &self.exceptions
    }

    fn rows(&self) -> Vec<(&'static str, Vec<String>)> {
        let (heading, mut shown, count) = match &self.found {
            Found::Matches(matches) => ("Matches", matches.for_report.clone(), matches.count),
            Found::Counts { series, .. } => (
                "Values",
                series.iter().take(REPORT_ROWS_MAX).map(series_text).collect(),
                series.len() as u64,
            ),
        };
        if let more @ 1.. = count - shown.len() as u64 {
            shown.push(format!("and {more} more, which --csv lists"));
        }
        vec![("Query", self.query.clone()), ("Answer", self.summary.clone()), (heading, shown)]
    }

    fn write_csv(&self, out: &mut dyn Write) -> io::Result<()> {
        for (heading, lines) in [("query", &self.query), ("answer", &self.summary)] {
            out.write_all(
                sheet::row([heading].into_iter().chain(lines.iter().map(String::as_str)), ',').as_bytes(),
            )?;
        }
        let series = match &self.found {
            Found::Matches(matches) => {
                return matches
                    .stored
                    .as_ref()
                    .map_or(Ok(()), |file| scribe_verify::write_csv(file.get_ref(), out));
            }
            Found::Counts { series, .. } => series,
        };
        let names = BTreeSet::from_iter(series.iter().flat_map(|series| labels_of(series).into_keys()));
        out.write_all(sheet::row(names.iter().copied().chain(["value"]), ',').as_bytes())?;
        series.iter().try_for_each(|series| {
            let (labels, value) = (labels_of(series), value_of(series).to_string());
            let cells = names
                .iter()
                .map(|name| labels.get(name).copied().unwrap_or_default())
                .chain([value.as_str()]);
            out.write_all(sheet::row(cells, ',').as_bytes())
        })
    }
}

/// The only sample of a series.
pub(super) fn value_of(series: &Series) -> f64 {
    series.samples.first().map_or(f64::NAN, |(_, value)| *value)
}

fn labels_of(series: &Series) -> BTreeMap<&str, &str> {
    series.labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
}

fn series_text(series: &Series) -> String {
    series
        .labels
        .iter()
        .fold(value_of(series).to_string(), |text, (name, value)| format!("{text}  {name}={value:?}"))
}

fn series_json(series: &Series) -> Json {
    json!({ "labels": labels_of(series), "value": crate::search::number_json(value_of(series)) })
}
