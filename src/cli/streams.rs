//! `scribe streams`, and what the list of streams says about an empty result.

use std::{io::Write, time::Duration};

use base::{
    columns::Column::{Left, Right},
    config::layers::nearest,
};
use client::{Client, RecordFilter, StreamInfo};
use serde_json::json;

use super::{
    Failure, bar,
    moment::{Iso, Moment},
    print::{Format, Printer},
    selection::Selection,
};

/// An explanation is not worth a longer wait.
const EXPLAIN_WITHIN: Duration = Duration::from_secs(5);

pub(super) const NONE_SELECTED: &str =
    "the query selects no readable stream; list the streams with scribe streams";

pub(super) async fn run<W: Write>(client: &Client, printer: &mut Printer<W>) -> Result<(), Failure> {
    let streams = client.streams().await?;
    if printer.format() == Format::Json {
        let rows = streams.iter().map(|info| {
            let mut row = json!({
                "stream": info.stream.as_str(),
                "first_seq": info.first_seq.0,
                "last_seq": info.last_seq.0,
                "first_time": Iso(info.first_timestamp_ms).to_string(),
                "last_time": Iso(info.last_timestamp_ms).to_string(),
            });
            if info.expired_before.0 > 0 {
                row["expired_before"] = info.expired_before.0.into();
            }
            row
        });
        return Ok(printer.document(&json!({ "streams": rows.collect::<Vec<_>>() }))?);
    }
    if streams.is_empty() {
        bar::say("no readable streams found");
        return Ok(());
    }
    let rows = streams.iter().map(|info| {
        let (first, last) = (Iso(info.first_timestamp_ms), Iso(info.last_timestamp_ms));
        let (name, first_seq, last_seq) = (&info.stream, info.first_seq.0, info.last_seq.0);
        let expiry = match info.expired_before.0 {
            0 => String::new(),
            end if last_seq < end => "  all expired".to_owned(),
            end => format!("  expired before {end}"),
        };
        vec![
            name.to_string(),
            first_seq.to_string(),
            last_seq.to_string(),
            first.to_string(),
            format!("{last}{expiry}"),
        ]
    });
    let heading = ["STREAM", "FIRST_SEQ", "LAST_SEQ", "FIRST_ARRIVAL", "LAST_ARRIVAL"];
    Ok(printer.table(&[Left(0), Right(12), Right(12), Left(24)], &heading, rows)?)
}

/// The readable streams, if the server lists them soon.
pub(super) async fn known(client: &Client) -> Option<Vec<StreamInfo>> {
    tokio::time::timeout(EXPLAIN_WITHIN, client.streams()).await.ok()?.ok()
}

/// The stream whose name is most like `name`, if any is like it.
pub(super) fn nearest_name<'a>(name: &str, streams: &'a [StreamInfo]) -> Option<&'a str> {
    let names = || streams.iter().map(|info| info.stream.as_str());
    let same = names().find(|other| *other == name);
    same.or_else(|| names().find(|other| other.eq_ignore_ascii_case(name))).or_else(|| nearest(name, names()))
}

/// Says so if `name` is not among `streams`.
pub(super) fn missing(name: &str, streams: &[StreamInfo]) -> Option<String> {
    let advice = match nearest_name(name, streams) {
        Some(nearest) if nearest == name => return None,
        Some(nearest) => format!("did you mean {nearest}?"),
        None => "list the streams with scribe streams".to_owned(),
    };
    Some(format!("stream {name} not found or not readable; {advice}"))
}

/// Warns that a stream which is followed has no events yet, in case its name is mistyped.
pub(super) async fn warn_if_missing(client: &Client, name: &str) {
    if let Some(missing) = known(client).await.and_then(|streams| missing(name, &streams)) {
        bar::say(&format!("warning: {missing}"));
    }
}

/// Fails for a stream that the caller may not read. A search takes such a stream for an empty one.
pub(super) async fn check_grant(client: &Client, name: &str) -> Result<(), Failure> {
    let Ok(stream) = name.parse() else { return Ok(()) };
    let filter = RecordFilter { stream: Some(stream), ..RecordFilter::default() };
    match tokio::time::timeout(EXPLAIN_WITHIN, client.ledger_end(&filter)).await {
        Ok(Err(error)) if error.status() == Some(403) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Why nothing can match, if the list of streams tells.
pub(super) fn cause(selection: &Selection, streams: &[StreamInfo]) -> Option<String> {
    let selector = selection.selector.as_ref()?;
    if let Some(missing) = selector.only_stream().and_then(|name| missing(name, streams)) {
        return Some(missing);
    }
    let selected = || streams.iter().filter(|info| selector.matches(info.stream.as_str()) != Ok(false));
    let (Some(first), Some(last)) =
        (selected().min_by_key(|info| info.first_seq), selected().max_by_key(|info| info.last_seq))
    else {
        return Some(NONE_SELECTED.to_owned());
    };
    let is_reached = |moment, seq, time| match moment {
        Moment::Seq(bound) => Some(seq >= bound),
        Moment::Time(bound) => (!selection.has_own_times()).then_some(time >= bound),
    };
    let whose =
        selector.only_stream().map_or("the selected streams".to_owned(), |name| format!("stream {name}"));
    let (seq, time) = (first.first_seq, first.first_timestamp_ms);
    if selection.until.and_then(|until| is_reached(until, seq, time)) == Some(true) {
        return Some(format!(
            "the range ends before the first event of {whose}, which arrived at {} (position {seq})",
            Iso(time)
        ));
    }
    let (seq, time) = (last.last_seq, last.last_timestamp_ms);
    if selection.since.and_then(|since| is_reached(since, seq, time)) == Some(false) {
        return Some(format!(
            "the range begins after the last event of {whose}, which arrived at {} (position {seq})",
            Iso(time)
        ));
    }
    selected()
        .all(|info| info.last_seq < info.expired_before)
        .then(|| format!("all events of {whose} have expired under the retention policy"))
}
