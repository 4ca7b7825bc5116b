//! Warns of a range of time that was probably meant as the events' own time.

use client::Client;
use search::query::SettingsTable;
use types::time::Iso;

use crate::{
    bar,
    export::{ExportArgs, source::positions},
    moment::Moment,
    patience::within_rate_limit,
    streams,
};

/// What the server does not answer gives no warning: the evidence is written by now.
pub(super) async fn warn(args: &ExportArgs, client: &Client, records: u64) {
    if ![args.since(), args.until()].iter().any(|moment| matches!(moment, Some(Moment::Time(_)))) {
        return;
    }
    let early = if records == 0 { early_end(args, client).await } else { None };
    let why = match early {
        None => time_field(args, client).await,
        early => early,
    };
    if let Some(why) = why {
        bar::say(&format!(
            "warning: {why}. Evidence selects events by time of arrival, not by their own timestamps: see \"Imported \
             events\" in docs/evidence.md"
        ));
    }
}

async fn early_end(args: &ExportArgs, client: &Client) -> Option<String> {
    let Moment::Time(until_ms) = args.until()? else { return None };
    if positions(args, client).await.ok()?.end == 0 {
        return Some("the range ends before the ledger began, so scribe verify will exit with 3".to_owned());
    }
    let stream = args.stream.as_ref()?;
    let first_ms =
        streams::known(client).await?.iter().find(|info| info.stream == *stream)?.first_timestamp_ms;
    (until_ms <= first_ms)
        .then(|| format!("the range ends before stream {stream} began, at {}", Iso(first_ms)))
}

async fn time_field(args: &ExportArgs, client: &Client) -> Option<String> {
    let settings = SettingsTable(within_rate_limit(|| client.stream_settings()).await.ok()?);
    let Some(stream) = &args.stream else {
        return settings.has_times().then(|| "some streams have a time field".to_owned());
    };
    settings.of(stream.as_str())?.1.time_field.as_ref().map(|_| format!("stream {stream} has a time field"))
}
