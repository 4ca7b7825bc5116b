//! Warns where a period has selected imported events by their arrival. Such an answer is not empty, and so looks right.

use std::time::Duration;

use client::{Client, SearchQuery, StreamInfo};
use futures_util::future::join_all;
use search::query::{Selector, StreamSettings, TimeHint};
use tokio::time::timeout;
use types::TimestampMs;

use crate::{bar, empty, moment::Iso, selection::Selection};

/// The first events of this many streams are looked at, and a warning is not worth a longer wait.
const STREAMS_MAX: usize = 8;
const ASK_WITHIN: Duration = Duration::from_secs(2);

/// An event that arrives later than this after its own time was imported, whatever its zone.
const DELAY_MIN_MS: u64 = 86_400_000;

pub(super) async fn warn(client: &Client, selection: &Selection) {
    if let Ok(Some(warnings)) = timeout(ASK_WITHIN, warnings(client, selection)).await {
        warnings.iter().for_each(|warning| bar::say(warning));
    }
}

async fn warnings(client: &Client, selection: &Selection) -> Option<Vec<String>> {
    let bounds =
        Vec::from_iter([selection.since, selection.until].into_iter().filter_map(|moment| moment?.split().1));
    let (earliest, selector) = (*bounds.first()?, selection.selector.as_ref()?);
    let is_timed = |name: &str| selection.settings.of(name).is_some_and(|(_, own)| own.time_field.is_some());
    (selection.time_field.is_none() && !selector.only_stream().is_some_and(is_timed)).then_some(())?;
    let mut streams = client.streams().await.ok()?;
    streams.retain(|info| {
        let name = info.stream.as_str();
        info.first_timestamp_ms >= earliest && !is_timed(name) && selector.matches(name) == Ok(true)
    });
    let warnings =
        join_all(streams.iter().take(STREAMS_MAX).map(|info| of_stream(client, info, &bounds))).await;
    Some(warnings.into_iter().flatten().collect())
}

/// A warning if an end of the period lies between the own time and the arrival of the stream's first event.
async fn of_stream(client: &Client, info: &StreamInfo, bounds: &[TimestampMs]) -> Option<String> {
    let mut query = SearchQuery::stored(Selector::text_of_stream(info.stream.as_str()));
    (query.from, query.to) = (Some(info.first_seq), Some(info.first_seq.plus(1)));
    let event = client.search(query).next(1).await.ok()??.pop()?;
    let hint = TimeHint::all_of(&event.value).into_iter().next()?;
    let mut settings = StreamSettings::default();
    (settings.time_field, settings.time_zone, settings.infer_year) =
        (Some(hint.field.clone()), Some("UTC".to_owned()), true);
    let own_ns = settings.reader().ok()??.read(&event.value, event.timestamp_ms)?.usable_ns()?;
    let (own_ms, arrival_ms) = (own_ns.unsigned_abs() / 1_000_000, event.timestamp_ms);
    let is_between = bounds.iter().any(|bound| (own_ms + 1..=arrival_ms).contains(bound));
    (is_between && own_ms + DELAY_MIN_MS < arrival_ms).then(|| {
        format!(
            "warning: stream {name} has no time field, so its events are selected by arrival, but its first event has the time {}. \
             Run scribe streams set {name} {}. To silence this warning, use --arrival",
            Iso(own_ms),
            empty::options_of(&hint),
            name = info.stream,
        )
    })
}
