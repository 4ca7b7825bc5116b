//! Tells, without opening them, which segments have lost all events that a search wants.

use std::sync::Arc;

use proof::{retention::Horizons, stream_name::StreamName};
use store::sealed::{ListedSegment, Sealed};
use types::{Seq, error::Result};

use crate::read::{
    OnRemoved, Reader,
    search::{Searcher, Source},
};

/// A ledger with more streams is not listed for each search.
const STREAMS_MAX: usize = 4_096;

/// What one search knows of expiry.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::read::search) struct Expired {
    /// All wanted events before this position have expired. It is looked up at the first edition.
    before: Option<Seq>,
}

impl Expired {
    /// Digests and evidence go by what the files have, so only a plain search uses the horizons.
    pub(in crate::read::search) fn of(reader: &Reader) -> Self {
        Self { before: (reader.on_removed != OnRemoved::SEARCH).then_some(Seq(0)) }
    }

    /// Whether a segment has no event of `source` any more; `true` is certain.
    pub(in crate::read::search) fn covers(
        &mut self,
        sealed: &Sealed,
        source: &Source,
        listed: &ListedSegment,
    ) -> Result<bool> {
        if listed.edition() == 0 || !listed.flags().has_streams || listed.flags().is_salvaged {
            return Ok(false);
        }
        if listed.has_wholly_expired() {
            return Ok(true);
        }
        if self.before.is_none() {
            self.before = Some(expired_before(sealed, source)?);
        }
        Ok(Some(listed.summary().end_seq) <= self.before)
    }
}

fn expired_before(sealed: &Sealed, source: &Source) -> Result<Seq> {
    // Before the list, which lacks the streams of later segments.
    let (horizons, sealed_end) = (sealed.horizons(), sealed.end_seq());
    match source {
        Source::Stream(stream) => Ok(Seq(horizons.of(stream.as_str()).before)),
        Source::Streams(..) if horizons.end() > 0 => {
            let streams = sealed.streams(None, STREAMS_MAX + 1)?;
            if streams.len() > STREAMS_MAX {
                return Ok(Seq(0));
            }
            let mut before = sealed_end;
            for (stream, [(first, _), (last, _)]) in streams {
                if let Some(kept) = first_kept(&horizons, &stream, first, last).filter(|kept| *kept < before)
                    && source.has_stream(stream.prefix())?
                {
                    before = kept;
                }
            }
            Ok(before)
        }
        _ => Ok(Seq(0)),
    }
}

/// No kept event of a stream is before this position; none if it has no kept event.
fn first_kept(horizons: &Horizons, stream: &StreamName, first: Seq, last: Seq) -> Option<Seq> {
    Some(first.max(Seq(horizons.of(stream.as_str()).before))).filter(|kept| *kept <= last)
}

impl Searcher {
    /// Those of `segments` that may still have events of `source`.
    pub(in crate::read::search) async fn unexpired(
        &self,
        source: &Source,
        segments: Vec<Arc<ListedSegment>>,
    ) -> Result<Vec<Arc<ListedSegment>>> {
        if segments.iter().all(|listed| listed.edition() == 0) {
            return Ok(segments);
        }
        let (reader, source, segments) = (self.reader.clone(), source.clone(), Arc::new(segments));
        self.read(move |_| {
            let (mut expired, mut left) = (Expired::of(&reader), Vec::new());
            let passed = segments.iter().try_for_each(|listed| {
                let is_expired = expired.covers(reader.state.sealed(), &source, listed)?;
                left.extend((!is_expired).then(|| Arc::clone(listed)));
                Ok(())
            });
            source.end_step();
            passed.map(|()| left)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use proof::retention::Horizon;

    use super::*;

    #[test]
    fn a_stream_is_kept_from_its_own_horizon_on() {
        let horizon = |pattern: &str, before| (pattern.to_owned(), Horizon { before, time_ms: 0 });
        let horizons = Horizons([horizon("app-*", 100), horizon("app-audit", 0)].into());
        for (stream, first, last, kept) in [
            ("app-web", 5, 99, None),
            ("app-web", 5, 100, Some(100)),
            ("app-web", 120, 130, Some(120)),
            ("app-audit", 5, 99, Some(5)),
            ("other", 0, 0, Some(0)),
        ] {
            let found = first_kept(&horizons, &stream.parse().unwrap(), Seq(first), Seq(last));
            assert_eq!(found, kept.map(Seq), "{stream} {first} {last}");
        }
    }
}
