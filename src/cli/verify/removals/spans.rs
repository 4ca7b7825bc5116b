//! Fetches what a [`Span`] needs: its ends, its streams' counts, and its leaves.

use std::ops::Range;

use bytes::Bytes;
use client::{ClientError, error::BAD_ANSWER};
use proof::{
    consistency::verify_consistency,
    frontier::Frontier,
    leaf::Leaf,
    retention::{Excused, RemovalCheck, Retention},
    stream::check::Place,
    stream_name::StreamName,
};
use verify::{
    ConsistencyAnswer, Distrust,
    expired::{DIGESTS_ARE_TRUE, ExpiredAnswer, LeavesAnswer, Remnant, Span},
};

use super::{Removals, Unexcused, no_expiry};

/// The length that a reader of the whole log wants of a span. Each one costs some requests, and a monitor saves its state only behind one.
pub(crate) const SPAN_POSITIONS: u64 = 1 << 20;

/// To check it takes the keys of all earlier events: see [`Span::follow`].
const HORIZONS_END_SEGMENTS: &str =
    "that each expiry cutoff is at a segment boundary; scribe verify --url URL --all checks this";

/// A span in which nothing is missing but expired events.
pub(crate) struct Accounted {
    /// Of the tree up to the span's end.
    pub edge: Frontier,
    /// With the number of those events.
    pub excused: Excused,
}

/// Takes one of the pages that are left.
fn spend(pages: &mut u64) -> Result<(), ClientError> {
    *pages = pages
        .checked_sub(1)
        .ok_or_else(|| ClientError::local(BAD_ANSWER, "the check would take too many requests"))?;
    Ok(())
}

impl<G: AsyncFn(&str) -> Result<Bytes, ClientError>> Removals<'_, G> {
    /// The positions of a span around `seq`. It goes on for `length` positions, if events have expired so far.
    pub async fn span_around(&self, seq: u64, length: u64) -> Result<Range<u64>, Unexcused> {
        let passes = |seq: u64| move |state: &Retention| seq < state.expired.end();
        let first = self.first_version(passes(seq)).await?.ok_or_else(|| no_expiry(seq))?;
        // Horizons are the only ends of segments that the ledger signs.
        self.prove(&first).await?;
        let last = self.first_version(passes(seq.saturating_add(length - 1))).await?;
        let end = match last {
            Some(last) => last.version.apply(last.record.seq, last.record.ms).expired.end(),
            None => self.newest_state().await?.expired.end(),
        };
        let positions = first.version.before.expired.end()..end.min(self.checkpoint.size());
        if positions.contains(&seq) { Ok(positions) } else { Err(no_expiry(seq)) }
    }

    /// Counts the expired events at positions that [`Removals::span_around`] gave. It asks for `pages` at most.
    pub async fn open_span(&self, positions: Range<u64>, pages: &mut u64) -> Result<Span, Unexcused> {
        let (Range { start, end }, size) = (positions.clone(), self.checkpoint.size());
        let (mut span, mut after) = (Span::new(positions), None::<StreamName>);
        loop {
            spend(pages)?;
            let next = after.as_ref().map(|stream| format!("&after={stream}")).unwrap_or_default();
            let path = format!("/api/v1/proofs/expired?from={start}&to={end}&size={size}{next}");
            let ExpiredAnswer { streams, more } = self.json(&path).await?;
            streams.iter().try_for_each(|stream| span.add_stream(stream, self.checkpoint))?;
            let last = streams.last().map(|last| last.stream.clone());
            if !more || last <= after {
                return Ok(span);
            }
            after = last;
        }
    }

    /// The leaves and gaps of the first of some positions: at least one.
    pub async fn leaves(&self, Range { start, end }: Range<u64>) -> Result<LeavesAnswer, ClientError> {
        let page: LeavesAnswer = self.json(&format!("/api/v1/proofs/leaves?from={start}&to={end}")).await?;
        if page.frontier.size() != start || page.leaves.is_empty() {
            return Err(ClientError::local(
                BAD_ANSWER,
                format!("the server returned no leaves from position {start}"),
            ));
        }
        Ok(page)
    }

    /// Reads all leaves at positions that [`Removals::span_around`] gave, and checks that digests and policies cover the rest. What
    /// `kept` is shown is proven only if this succeeds. It asks for `pages` at most. `seen` is the last record that the caller knows.
    pub async fn account(
        &self,
        positions: Range<u64>,
        seen: Option<Place>,
        pages: &mut u64,
        mut kept: impl FnMut(&Leaf),
    ) -> Result<Accounted, Unexcused> {
        let (mut span, end) = (self.open_span(positions.clone(), pages).await?, positions.end);
        if let Some(seen) = seen {
            span.add_earlier(seen);
        }
        let (mut at, mut tree) = (positions.start, None);
        while at < end {
            spend(pages)?;
            let page = self.leaves(at..end).await?;
            let tree = tree.get_or_insert(page.frontier);
            for remnant in &page.leaves {
                if !remnant.append_to(tree, end) {
                    return Err(Distrust(format!(
                        "the server returned an unexpected leaf for position {}",
                        tree.size()
                    ))
                    .into());
                }
                match remnant {
                    Remnant::Leaf(leaf) => {
                        span.add_leaf(leaf);
                        kept(leaf);
                    }
                    Remnant::Gap { .. } => span.add_gap(remnant.positions()),
                }
            }
            at = tree.size();
        }
        let (edge, size) = (tree.unwrap_or_default(), self.checkpoint.size());
        let proof: ConsistencyAnswer =
            self.json(&format!("/api/v1/proofs/consistency?from={end}&to={size}")).await?;
        verify_consistency(end, size, &edge.root(), self.checkpoint.root(), &proof.hashes).map_err(
            |error| {
                Distrust(format!(
                    "the server's leaves before position {end} do not match its signed tree: {error}"
                ))
            },
        )?;
        if let Some(why) = span.mismatch() {
            return Err(why.into());
        }
        if span.missing() == 0 {
            return Ok(Accounted { edge, excused: Excused::default() });
        }
        let mut check = RemovalCheck::of_selection();
        span.demand(&mut check);
        let mut excused = self.excuse_expired(check, span.streams()).await?;
        excused.unchecked.insert(DIGESTS_ARE_TRUE.to_owned());
        excused.unchecked.extend((positions.start > 0).then(|| HORIZONS_END_SEGMENTS.to_owned()));
        Ok(Accounted { edge, excused: Excused { expired_records: span.missing(), ..excused } })
    }
}
