//! `scribe streams set`, `unset` and `settings`.

use std::{cmp::Reverse, io::Write, sync::Arc, time::Duration};

use clap::{ArgGroup, Subcommand};
use client::{Client, SearchQuery, StreamSettings};
use search::query::{
    Columns, DateOrder, Event, FieldPath, LogQuery, OwnTime, Selector, SettingsTable, TimeHint, Unreadable,
    View, quote,
};
use serde_json::json;
use tokio::time::timeout;
use types::{Record, plural::counted};

use super::{
    Failure, bar, empty,
    print::{Format, Printer, printable, stream_of},
};

/// New settings are tried on this many of the newest events, and are not worth a longer wait.
const SAMPLE_EVENTS: usize = 200;
const SAMPLE_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Set the time field, line field or columns of streams. Omitted settings stay unchanged; an empty value clears a setting.
    #[command(group(ArgGroup::new("setting").required(true).multiple(true)))]
    Set {
        /// Stream names, or prefixes such as 'app-*'. If several match a stream, an exact name takes precedence, then the
        /// longest prefix.
        #[arg(required = true, value_delimiter = ',', value_parser = pattern)]
        streams: Vec<String>,
        /// The JSON field with the event's timestamp, such as eventTime, or __line__ for the first time in its text, or
        /// message.__line__ for the first time in the text of that field. Searches use it to filter, sort and count by time.
        #[arg(long, value_name = "PATH", group = "setting")]
        time_field: Option<String>,
        /// Time zone for timestamps without a UTC offset, such as Europe/Berlin or +02:00.
        #[arg(long, value_name = "ZONE", group = "setting", allow_hyphen_values = true)]
        time_zone: Option<String>,
        /// Which part comes first in a date such as 3/5/2026: day-first, month-first or year-first.
        #[arg(long, value_name = "ORDER", group = "setting")]
        date_order: Option<String>,
        /// Take a missing year, as in syslog, from the event's arrival. This misdates events that were over a year old when
        /// they arrived. Clear it with --infer-year=false.
        #[arg(long, value_name = "BOOL", group = "setting", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        infer_year: Option<bool>,
        /// The JSON field that holds the log line for LogQL queries, such as log, or body for OpenTelemetry.
        #[arg(long, value_name = "PATH", group = "setting")]
        line_field: Option<String>,
        /// The fields to show as table columns, such as user.name,action. Counts grouped by these fields are fast.
        #[arg(long, value_name = "PATHS", value_delimiter = ',', group = "setting")]
        columns: Option<Vec<String>>,
    },
    /// Remove the settings of streams. Stored events are not affected.
    Unset {
        /// Stream names or prefixes, exactly as they were set.
        #[arg(required = true, value_delimiter = ',', value_parser = pattern)]
        streams: Vec<String>,
    },
    /// List the settings.
    Settings,
}

fn pattern(text: &str) -> Result<String, String> {
    SettingsTable::check_pattern(text).map(|()| text.to_owned()).map_err(|error| error.message().to_owned())
}

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    command: Command,
) -> Result<(), Failure> {
    let mut table = SettingsTable(client.stream_settings().await?);
    match command {
        Command::Settings => {}
        Command::Unset { streams } => {
            for pattern in streams {
                client.remove_stream_settings(&pattern).await?;
                table.0.remove(&pattern);
            }
        }
        Command::Set { streams, time_field, time_zone, date_order, infer_year, line_field, columns } => {
            let order = date_order
                .as_deref()
                .filter(|name| !name.is_empty())
                .map(str::parse::<DateOrder>)
                .transpose();
            let order = order.map_err(|error| Failure::Usage(error.message().to_owned()))?;
            for pattern in streams {
                let mut settings =
                    table.of(&pattern).map(|(_, settings)| settings.clone()).unwrap_or_default();
                settings.time_field =
                    time_field.clone().or(settings.time_field).filter(|path| !path.is_empty());
                if settings.time_field.is_none() {
                    (settings.time_zone, settings.date_order, settings.infer_year) = Default::default();
                }
                settings.date_order = if date_order.is_some() { order } else { settings.date_order };
                settings.infer_year = infer_year.unwrap_or(settings.infer_year);
                settings.time_zone = time_zone.clone().or(settings.time_zone).filter(|zone| !zone.is_empty());
                settings.line_field =
                    line_field.clone().or(settings.line_field).filter(|path| !path.is_empty());
                settings.columns = columns.clone().unwrap_or(settings.columns);
                settings.columns.retain(|path| !path.is_empty());
                table = table
                    .with(&pattern, settings.clone())
                    .map_err(|error| Failure::Usage(error.message().to_owned()))?;
                client.set_stream_settings(&pattern, &settings).await?;
                let events = sample(client, &pattern, &table).await.unwrap_or_default();
                let missing = missing_fields(&events, &table, (line_field.as_deref(), columns.as_deref()));
                let of_time = unreadable_time(&events, &pattern, &settings);
                for warning in of_time.into_iter().chain(missing) {
                    bar::say(&format!("warning: {}", printable(warning.as_bytes(), usize::MAX)));
                }
            }
        }
    }
    Ok(print(printer, &table)?)
}

/// The newest events of the streams for which a pattern counts, newest first.
async fn sample(client: &Client, pattern: &str, table: &SettingsTable) -> Option<Vec<Record>> {
    let mut query = SearchQuery::stored(match pattern.strip_suffix('*') {
        Some(prefix) => format!("{{stream=~{}}}", quote(&(regex::escape(prefix) + ".*"))),
        None => Selector::text_of_stream(pattern),
    });
    query.newest_first = true;
    let mut events = timeout(SAMPLE_WITHIN, client.search(query).next(SAMPLE_EVENTS)).await.ok()?.ok()??;
    events.retain(|event| {
        stream_of(event).and_then(|name| table.of(name)).is_some_and(|(own, _)| own == pattern)
    });
    Some(events)
}

/// Tries the time field on the event that needs the most settings, or else on the newest.
fn unreadable_time(events: &[Record], pattern: &str, settings: &StreamSettings) -> Option<String> {
    let mut field = settings.reader().ok()??;
    let event = events.iter().min_by_key(|event| {
        field.read(&event.value, event.timestamp_ms);
        Reverse(field.settings_to_change())
    })?;
    field.read(&event.value, event.timestamp_ms).and_then(OwnTime::usable_ns).is_none().then_some(())?;
    let warning =
        Unreadable::of(event.seq.0, pattern, &field).among(field.fitting_orders()).warning(false)?;
    let is_other = |hint: &TimeHint| {
        FieldPath::parse(&hint.field) != settings.time_field.as_deref().and_then(FieldPath::parse)
    };
    Some(match TimeHint::all_of(&event.value).first().filter(|hint| is_other(hint)) {
        Some(hint) => format!("{warning}; to read its time, use {}", empty::options_of(hint)),
        None => warning,
    })
}

/// Names the given line field and columns that none of the events has.
fn missing_fields(
    events: &[Record],
    table: &SettingsTable,
    (line_field, columns): (Option<&str>, Option<&[String]>),
) -> Vec<String> {
    let Some(query) = LogQuery::parse("{} | logfmt").ok().filter(|_| !events.is_empty()) else {
        return Vec::new();
    };
    let query = query.with_view(View::Line).with_settings(&Arc::new(table.clone()));
    let seen = || {
        events.iter().map(|record| Event {
            stream: stream_of(record).unwrap_or_default(),
            seq: record.seq.0,
            sender: b"-",
            line: &record.value,
        })
    };
    let mut matcher = query.matcher();
    let has_lines =
        seen().any(|event| matcher.matches(&event).is_err() || matcher.line(&event) != event.line);
    let is_filled = |name: &&String| {
        Columns::new(&[name], &query).ok().is_none_or(|mut column| {
            seen().any(|event| column.cells(&event, 0).ok().is_none_or(|cells| cells.texts().ne([""])))
        })
    };
    let columns = columns.unwrap_or_default().iter().filter(|name| !is_filled(name)).map(String::as_str);
    let missing = line_field.filter(|path| !path.is_empty() && !has_lines).into_iter().chain(columns);
    missing
        .map(|name| format!("the field {name} is not in the newest {}", counted(events.len(), "event")))
        .collect()
}

fn print<W: Write>(printer: &mut Printer<W>, SettingsTable(all): &SettingsTable) -> std::io::Result<()> {
    if printer.format() == Format::Json {
        let rows = all.iter().map(|(pattern, own)| {
            let mut row = json!(own);
            (row["pattern"], row["line_field"]) = (json!(pattern), json!(own.line_field));
            row
        });
        return printer.document(&json!({ "settings": rows.collect::<Vec<_>>() }));
    }
    let rows = all.clone().into_iter().map(|(pattern, own)| {
        let dates = Vec::from_iter(
            own.date_order.map(DateOrder::name).into_iter().chain(own.infer_year.then_some("infer-year")),
        );
        let cells = [
            Some(pattern),
            own.time_field
                .map(|path| if dates.is_empty() { path } else { format!("{path} ({})", dates.join(", ")) }),
            own.time_zone,
            own.line_field,
            Some(own.columns.join(",")).filter(|text| !text.is_empty()),
        ];
        Vec::from(cells.map(|cell| printable(cell.as_deref().unwrap_or("-").as_bytes(), usize::MAX)))
    });
    printer.table(
        &[base::columns::Column::Left(0)],
        &["STREAMS", "TIME_FIELD", "TIME_ZONE", "LINE_FIELD", "COLUMNS"],
        rows,
    )
}
