//! `scribe streams set`, `unset` and `settings`.

use std::io::Write;

use clap::{ArgGroup, Subcommand};
use client::{Client, SearchQuery, StreamSettings};
use search::query::{OwnTime, Selector, SettingsTable};
use serde_json::json;

use super::{
    Failure, bar,
    print::{Format, Paint, Printer, printable},
};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Set the time field, line field or columns of streams. Omitted settings stay unchanged; an empty value clears a setting.
    #[command(group(ArgGroup::new("setting").required(true).multiple(true)))]
    Set {
        /// Stream names, or prefixes such as 'app-*'. If several match a stream, an exact name takes precedence, then the
        /// longest prefix.
        #[arg(required = true, value_delimiter = ',', value_parser = pattern)]
        streams: Vec<String>,
        /// The JSON field with the event's timestamp, such as eventTime. Searches use it to filter, sort and count by time.
        #[arg(long, value_name = "PATH", group = "setting")]
        time_field: Option<String>,
        /// Time zone for timestamps without a UTC offset, such as Europe/Berlin or +02:00.
        #[arg(long, value_name = "ZONE", group = "setting", allow_hyphen_values = true)]
        time_zone: Option<String>,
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
        Command::Set { streams, time_field, time_zone, line_field, columns } => {
            for pattern in streams {
                let mut settings =
                    table.of(&pattern).map(|(_, settings)| settings.clone()).unwrap_or_default();
                settings.time_field =
                    time_field.clone().or(settings.time_field).filter(|path| !path.is_empty());
                let kept_zone = settings.time_zone.filter(|_| settings.time_field.is_some());
                settings.time_zone = time_zone.clone().or(kept_zone).filter(|zone| !zone.is_empty());
                settings.line_field =
                    line_field.clone().or(settings.line_field).filter(|path| !path.is_empty());
                settings.columns = columns.clone().unwrap_or(settings.columns);
                settings.columns.retain(|path| !path.is_empty());
                table = table
                    .with(&pattern, settings.clone())
                    .map_err(|error| Failure::Usage(error.message().to_owned()))?;
                client.set_stream_settings(&pattern, &settings).await?;
                warn_of_unreadable_time(client, &pattern, &settings).await;
            }
        }
    }
    Ok(print(printer, &table)?)
}

/// Tries the time field on the newest event of a stream.
async fn warn_of_unreadable_time(client: &Client, stream: &str, settings: &StreamSettings) -> Option<()> {
    let (mut field, mut query) =
        (settings.reader().ok()??, SearchQuery::new(Selector::text_of_stream(stream)));
    query.newest_first = true;
    let event = client.search(query).next(1).await.ok()??.pop()?;
    let mut unreadable = search::query::Unreadable::default();
    if field.read(&event.value).and_then(OwnTime::usable_ns).is_none() {
        unreadable.merge(search::query::Unreadable::of(event.seq.0, &field));
    }
    bar::say(&format!("warning: {}", unreadable.warning(false)?));
    Some(())
}

fn print<W: Write>(printer: &mut Printer<W>, SettingsTable(all): &SettingsTable) -> std::io::Result<()> {
    if printer.format() == Format::Json {
        let rows = all.iter().map(|(pattern, own)| {
            json!({
                "pattern": pattern,
                "time_field": own.time_field,
                "time_zone": own.time_zone,
                "line_field": own.line_field,
                "columns": own.columns,
            })
        });
        return printer.document(&json!({ "settings": rows.collect::<Vec<_>>() }));
    }
    let mut rows = vec![["STREAMS", "TIME_FIELD", "TIME_ZONE", "LINE_FIELD", "COLUMNS"].map(String::from)];
    for (pattern, own) in all.clone() {
        let cells = [
            Some(pattern),
            own.time_field,
            own.time_zone,
            own.line_field,
            Some(own.columns.join(",")).filter(|text| !text.is_empty()),
        ];
        rows.push(cells.map(|cell| printable(cell.as_deref().unwrap_or("-").as_bytes(), usize::MAX)));
    }
    let [a, b, c, d] =
        [0, 1, 2, 3].map(|at| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0));
    for (at, [pattern, field, zone, line, columns]) in rows.iter().enumerate() {
        let line = format!("{pattern:a$}  {field:b$}  {zone:c$}  {line:d$}  {columns}");
        printer.text(&(if at == 0 { printer.looks().paint(Paint::Heading, &line) } else { line } + "\n"))?;
    }
    Ok(())
}
