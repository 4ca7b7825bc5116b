//! Tells whether a search has left out erased events. No query can match them, so an export would lack them in silence.

use std::ops::Range;

use search::query::Selector;
use tokio::time::timeout;
use types::{Seq, error::Result};

use super::{Searcher, Source, plan::zones::STEP_SEGMENTS, sample::ADVICE_TIME_MAX};

const WARNING: &str = "erased events are left out: the selected streams have some, and neither a query nor a column can read them. An \
     export of the whole stream marks their positions";

impl Searcher {
    /// A warning if the selector's streams have an erased event at these positions. A failure only costs the warning.
    pub(super) async fn erasure_warning(&self, selector: &Selector, positions: Range<Seq>) -> Option<String> {
        let has_erased = timeout(ADVICE_TIME_MAX, self.has_erased(selector, positions)).await.ok()?.ok()?;
        has_erased.then(|| WARNING.to_owned())
    }

    async fn has_erased(&self, selector: &Selector, positions: Range<Seq>) -> Result<bool> {
        let (source, (mut segments, _)) =
            (Source::of(selector, &self.scope), self.segments_within(&positions));
        segments.retain(|listed| listed.edition() > 0 || listed.withholds_any());
        for some in self.unexpired(&source, segments).await?.chunks(STEP_SEGMENTS).map(<[_]>::to_vec) {
            let (source, positions) = (source.clone(), positions.clone());
            let has_erased = self.read(move |_| {
                for listed in &some {
                    let prefixes = listed.open()?.streams_with_erased(positions.clone())?;
                    let is_wanted = prefixes.iter().any(|prefix| source.has_stream(prefix) == Ok(true));
                    source.end_step();
                    if is_wanted {
                        return Ok(true);
                    }
                }
                Ok(false)
            });
            if has_erased.await? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
