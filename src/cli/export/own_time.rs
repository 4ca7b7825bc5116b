//! The own times of an export's events, read by their streams' settings or by `--time-field`.

use std::sync::Arc;

use chrono::{DateTime, SecondsFormat};
use client::Client;
use search::query::{Clock, Event, SettingsTable, StreamSettings};
use types::Record;

use super::ExportArgs;
use crate::{Failure, patience::until_answered, print::stream_of};

/// Reads own times. The default finds none.
#[derive(Debug, Default)]
pub(super) struct OwnTimes(Clock);

impl OwnTimes {
    /// Asks the server for the settings, unless the user has named a field.
    pub(super) async fn ask(args: &ExportArgs, client: &Client) -> Result<Self, Failure> {
        Ok(Self(match &args.time_field {
            Some(path) => Clock::of_field(path, args.time_zone.as_deref())
                .map_err(|error| Failure::Usage(error.message().to_owned()))?,
            None => Clock::new(Arc::new(SettingsTable(
                until_answered(async || client.stream_settings().await).await?,
            ))),
        }))
    }

    /// In microseconds since 1970. None for a record that is no event, or has no readable time.
    pub(super) fn of(&mut self, record: &Record) -> Option<i64> {
        let event = Event { stream: stream_of(record)?, seq: record.seq.0, sender: b"", line: &record.value };
        self.0.own_us(&event, record.timestamp_ms)
    }

    /// Those settings of a stream that decide its own times; none without a time field.
    pub(super) fn settings_of(&self, stream: &str) -> Option<StreamSettings> {
        let mut settings = self.0.settings().of(stream)?.1.clone();
        (settings.columns, settings.line_field) = Default::default();
        settings.time_field.is_some().then_some(settings)
    }

    /// As [`OwnTimes::settings_of`], if all streams of the export have the same.
    pub(super) async fn shared_settings(
        &self,
        args: &ExportArgs,
        client: &Client,
    ) -> Result<Option<StreamSettings>, Failure> {
        let Some(selector) = args.question()?.selector().filter(|_| self.0.settings().has_times()) else {
            return Ok(None);
        };
        if let Some(stream) = selector.only_stream() {
            return Ok(self.settings_of(stream));
        }
        let streams = until_answered(async || client.streams().await).await?;
        let chosen = streams.iter().filter(|info| selector.matches(info.stream.as_str()) != Ok(false));
        let mut all = chosen.map(|info| self.settings_of(info.stream.as_str()));
        let first = all.next().flatten();
        Ok(if all.all(|other| other == first) { first } else { None })
    }
}

/// A time in RFC 3339, with microseconds only if it has any.
pub(super) fn text(us: i64) -> String {
    let digits = if us % 1_000 == 0 { SecondsFormat::Millis } else { SecondsFormat::Micros };
    DateTime::from_timestamp_micros(us).unwrap_or_default().to_rfc3339_opts(digits, true)
}
