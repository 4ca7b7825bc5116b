//! Looks at a few events to learn their fields, and gives advice on a query from them.

use std::time::Duration;

use base::memory::Share;
use proof::{
    error::{Error, Result},
    types::Seq,
};
use search::query::{FieldSample, LogQuery, Query};
use tokio::time::timeout;

use super::{Filter, Hit, Hits, Order, Searcher};

/// Advice looks at this many of the newest events, and is not worth a longer wait.
const ADVICE_EVENTS: usize = 200;
const ADVICE_TIME_MAX: Duration = Duration::from_secs(5);

impl Searcher {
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
        let _memory = self.caller.reserve(Share::Searches, FieldSample::BYTES_MAX).await?;
        let mut wants_more = true;
        while wants_more && left > 0 && !hits.is_done() {
            let found = hits.next(left).await?;
            left = left.saturating_sub(found.len());
            (wants_more, sample) =
                self.caller.run(move || (sample.add(found.iter().map(Hit::event)), sample)).await?;
        }
        Ok(sample)
    }

    /// What a query probably does not mean, given that its result `is_empty` or not. A failure only costs the advice.
    pub async fn advice(&self, query: &Query, is_empty: bool) -> Vec<String> {
        let Some(advisor) = query.advisor(is_empty) else { return Vec::new() };
        let advice = async move {
            for selector in advisor.selectors() {
                let hits =
                    self.hits(Filter::query(LogQuery::new(selector)), Seq(0)..self.end, Order::Descending);
                let sample = self.sample(hits, ADVICE_EVENTS, advisor.sample()).await?;
                if sample.is_telling() {
                    return self.caller.run(move || advisor.warnings(&sample)).await;
                }
            }
            Ok::<_, Error>(Vec::new())
        };
        timeout(ADVICE_TIME_MAX, advice).await.ok().and_then(Result::ok).unwrap_or_default()
    }
}
