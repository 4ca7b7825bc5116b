//! Looks at a few events to learn their fields, and gives advice on a query from them.

use std::{ops::Range, sync::Arc, time::Duration};

use base::memory::Share;
use futures_util::future::BoxFuture;
use search::query::{Advisor, Comparisons, FieldSample, LogQuery, Query, Selector, Unreadable, View};
use store::sealed::Sealed;
use tokio::time::timeout;
use types::{
    Record, Seq,
    error::{Code, Error, Result},
};

use super::{Filter, Hit, Hits, Order, Searcher, Source, Stats, plan::zones::STEP_SEGMENTS};

/// Advice is not worth a longer wait.
pub(super) const ADVICE_TIME_MAX: Duration = Duration::from_secs(5);

/// A field's name is looked for among this many of the newest positions.
const NAME_POSITIONS: u64 = 1_000_000;

/// A mean size is taken from this many of the newest events, or from those that have this many bytes.
const SIZE_EVENTS: u64 = 200;
const SIZE_BYTES: u64 = 1 << 20;

/// The order of day and month is judged by the events at this many places of a stream.
const DATE_PLACES: u64 = 16;

impl Searcher {
    /// Lets the advice on an ambiguous date name the order that the stream's other dates show. A failure only costs that.
    ///
    /// The future is boxed, because a search awaits it and it runs searches.
    pub(super) fn with_date_order(&self, unreadable: Unreadable) -> BoxFuture<'_, Unreadable> {
        Box::pin(async move {
            let Some((stream, mut field)) = unreadable.ambiguous_field() else { return unreadable };
            let Ok(query) = LogQuery::parse(&Selector::text_of_stream(stream)) else { return unreadable };
            let next =
                |positions, order| first_record(self.hits(Filter::query(query.clone()), positions, order));
            let sample = async {
                let first = next(Seq(0)..self.end, Order::Ascending).await?.seq;
                let last = next(first..self.end, Order::Descending).await?.seq;
                for place in 0..=DATE_PLACES {
                    let from = first.plus((last.0 - first.0) * place / DATE_PLACES);
                    let event = next(from..self.end, Order::Ascending).await?;
                    field.read(&event.value, event.timestamp_ms);
                }
                Some(())
            };
            let _ = timeout(ADVICE_TIME_MAX, sample).await;
            unreadable.among(field.fitting_orders())
        })
    }

    /// The number and the size of the newest few events of a selector's streams, as far as they can be read now.
    pub(super) async fn newest_sizes(&self, selector: &Selector, positions: Range<Seq>) -> Result<Stats> {
        let filter = Filter::query(LogQuery::new(selector.of_streams()));
        let (mut hits, mut sum) = (self.hits(filter, positions, Order::Descending), Stats::default());
        while !hits.is_done() {
            let found = match hits.next((SIZE_EVENTS - sum.lines) as usize).await {
                Err(error) if matches!(error.code(), Code::Unavailable | Code::Corrupt) => break,
                found => found?,
            };
            for hit in found {
                sum = Stats { bytes: sum.bytes + hit.record.value.len() as u64, lines: sum.lines + 1 };
                if sum.lines == SIZE_EVENTS || sum.bytes >= SIZE_BYTES {
                    return Ok(sum);
                }
            }
        }
        Ok(sum)
    }

    /// Adds up to `left` hits to a sample.
    ///
    /// # Errors
    /// As [`Hits::next`].
    pub async fn sample(
        &self,
        mut hits: Hits,
        mut left: usize,
        mut sample: FieldSample,
    ) -> Result<FieldSample> {
        let _memory = self.caller.reserve(Share::Samples, FieldSample::BYTES_MAX).await?;
        let mut wants_more = true;
        while wants_more && left > 0 && !hits.is_done() {
            let found = hits.next(left).await?;
            left = left.saturating_sub(found.len());
            (wants_more, sample) =
                self.caller.run(move || (sample.add(found.iter().map(Hit::event)), sample)).await?;
        }
        Ok(sample)
    }

    /// Where to begin the look for an OpenTelemetry event. If the selector's newest sealed events are cold and have no labels,
    /// a search for an id must not pay a download for them.
    async fn after_plain_cold_events(&self, selector: &Selector) -> Result<Seq> {
        let (sealed, source) = (Arc::clone(self.reader.state.sealed()), Source::of(selector, &self.scope));
        let end = self.end;
        self.read(move |_| {
            let start = after_plain_cold_events(&sealed, &source);
            source.end_step();
            Ok(start?.min(end))
        })
        .await
    }

    /// The field filters that plain text may have stood for. They see each event's line, whatever the text's view was.
    async fn advice_on_text(&self, selector: &Selector, comparisons: Comparisons) -> Result<Option<String>> {
        let (settings, _) = self.settings().await?;
        let all = LogQuery::new(selector.clone());
        let sample = FieldSample::new(&all.clone().with_view(View::Line).with_settings(&settings));
        let newest = self.hits(Filter::query(all.clone()), Seq(0)..self.end, Order::Descending);
        let mut sample = self.sample(newest, Advisor::EVENTS, sample).await?;
        // The newest events may all be those of a busier stream.
        if let Some(name) = comparisons.missing_name(&sample) {
            let recent = Seq(self.end.0.saturating_sub(NAME_POSITIONS))..self.end;
            let named = self.hits(Filter::query(all.containing(name.as_bytes())), recent, Order::Descending);
            sample = self.sample(named, Advisor::EVENTS, sample).await?;
        }
        self.caller.run(move || comparisons.warning(&sample)).await
    }

    /// What a query probably does not mean, given that its result `is_empty` or not. A failure only costs the advice.
    pub(super) async fn advice(&self, query: &Query, is_empty: bool) -> Vec<String> {
        let compared =
            query.log().filter(|_| is_empty).and_then(|log| Some((log.selector(), log.comparisons()?)));
        if let Some((selector, comparisons)) = compared {
            let advice = Box::pin(self.advice_on_text(selector, comparisons));
            if let Ok(Ok(Some(warning))) = timeout(ADVICE_TIME_MAX, advice).await {
                return vec![warning];
            }
        }
        let Some(advisor) = query.advisor(is_empty) else { return Vec::new() };
        let advice = async move {
            for selector in advisor.selectors() {
                let (start, events) = if advisor.names_fields() {
                    (Seq(0), Advisor::EVENTS)
                } else {
                    (self.after_plain_cold_events(&selector).await?, 1)
                };
                let hits =
                    self.hits(Filter::query(LogQuery::new(selector)), start..self.end, Order::Descending);
                let sample = self.sample(hits, events, advisor.sample()).await?;
                if sample.is_telling() {
                    return self.caller.run(move || advisor.warnings(&sample)).await;
                }
            }
            Ok::<_, Error>(Vec::new())
        };
        timeout(ADVICE_TIME_MAX, advice).await.ok().and_then(Result::ok).unwrap_or_default()
    }
}

async fn first_record(mut hits: Hits) -> Option<Record> {
    while !hits.is_done() {
        if let Some(hit) = hits.next(1).await.ok()?.pop() {
            return Some(hit.record);
        }
    }
    None
}

fn after_plain_cold_events(sealed: &Sealed, source: &Source) -> Result<Seq> {
    let segments = sealed.segments();
    let cold = segments
        .iter()
        .take(sealed.cold_end().0 as usize)
        .rev()
        .filter(|listed| listed.stub().is_some() && listed.flags().has_streams);
    for listed in cold.take(STEP_SEGMENTS) {
        let summary = listed.summary();
        if let Source::Stream(stream) = source
            && sealed.skip_to_stream(stream, summary.head.first_seq)? >= summary.end_seq
        {
            continue;
        }
        let names = source.names_in(listed)?;
        if !names.is_empty() {
            let outline = sealed.search_filters().head(listed).and_then(|head| head.outline());
            let is_plain =
                outline.is_some_and(|outline| !names.iter().any(|name| outline.may_have_labels(name)));
            return Ok(if is_plain { summary.end_seq } else { Seq(0) });
        }
    }
    Ok(Seq(0))
}
