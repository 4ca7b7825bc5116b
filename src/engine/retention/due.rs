//! Which events are old enough to expire: now, or next. Reads footers and keys only, never the archive.

use std::{
    collections::BTreeMap,
    ops::ControlFlow::{self, Break, Continue},
};

use proof::{
    error::Result,
    retention::{Binding, Horizon, Retention, best_match, covers},
    stream_name::StreamName,
    types::TimestampMs,
};
use store::segment::{Segment, StreamPart};

use super::Retainer;

/// For each pattern, how far its streams are known to have no kept events. A rule that matches nothing costs one pass, not one for
/// each look.
pub(super) type Searched = BTreeMap<String, u64>;

/// The oldest sealed events of a pattern.
#[derive(Clone, Debug)]
pub struct Next {
    /// The pattern.
    pub streams: String,
    /// When they are due.
    pub time_ms: TimestampMs,
    /// How many are due then.
    pub events: u64,
}

/// What may expire now.
#[derive(Default)]
pub(super) struct Due {
    pub horizons: BTreeMap<String, Horizon>,
    /// Why some events stay although they are old enough.
    pub blocked: Option<String>,
    /// Whether some stay only because no digest covers them.
    pub lacks_digest: bool,
}

fn due_ms(segment: &Segment, keep_secs: u64) -> TimestampMs {
    segment.summary().last_timestamp_ms.saturating_add(keep_secs.saturating_mul(1_000))
}

fn events_of(parts: &[StreamPart]) -> u64 {
    parts.iter().map(|part| u64::from(part.events)).sum()
}

/// The streams of a segment whose best match is `pattern`.
fn parts_of(segment: &Segment, pattern: &String, all: &Searched) -> Result<Vec<StreamPart>> {
    let start = pattern.strip_suffix('*').map_or_else(|| format!("{pattern}/"), str::to_owned);
    let (mut next, mut parts) = (segment.first_stream_from(start.as_bytes())?, Vec::new());
    while let Some(part) = next.take()
        && let Some(stream) =
            StreamName::of_prefix(&part.prefix).filter(|stream| covers(pattern, stream.as_str()))
    {
        next = segment.stream_after(&part)?;
        if best_match(all.keys().zip(all.keys()), stream.as_str()) == Some(pattern) {
            parts.push(part);
        }
    }
    Ok(parts)
}

impl Retainer {
    /// Shows `visit` the kept pieces of each pattern that has an age, oldest first, until it breaks for that pattern.
    fn visit_pieces(
        &self,
        state: &Retention,
        age: impl Fn(&str) -> Option<u64>,
        mut visit: impl FnMut(&String, TimestampMs, &Segment, &[StreamPart]) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let (segments, mut searched) =
            (self.node.state.sealed().segments(), self.shared().searched.lock().clone());
        if !searched.keys().eq(state.patterns()) {
            searched = state.patterns().into_iter().map(|pattern| (pattern.clone(), 0)).collect();
        }
        for pattern in state.patterns() {
            let Some(keep_secs) = age(pattern) else { continue };
            let (from, mut has_found) = (state.expired.of(pattern).before.max(searched[pattern]), false);
            let later = &segments[segments.partition_point(|segment| segment.summary().end_seq.0 <= from)..];
            for listed in
                later.iter().filter(|listed| listed.flags().has_streams && !listed.flags().is_salvaged)
            {
                let segment = listed.open()?;
                let parts = parts_of(&segment, pattern, &searched)?;
                has_found |= !parts.is_empty();
                if !has_found {
                    searched.insert(pattern.clone(), listed.summary().end_seq.0);
                } else if !parts.is_empty()
                    && visit(pattern, due_ms(&segment, keep_secs), &segment, &parts)?.is_break()
                {
                    break;
                }
            }
        }
        *self.shared().searched.lock() = searched;
        Ok(())
    }

    /// What may expire in the version after `state`. Blocks.
    pub(super) fn due(&self, state: &Retention) -> Result<Due> {
        let (mut due, clock_ms) = (Due::default(), self.node.clock.now_ms());
        self.visit_pieces(
            state,
            |pattern| state.keep_secs(pattern),
            |pattern, due_ms, segment, parts| {
                if state.time_ms < due_ms {
                    return Ok(Break(()));
                }
                if clock_ms < due_ms {
                    due.blocked = Some(format!(
                        "events of {pattern} are due by ledger time, but not by the leader's clock"
                    ));
                    return Ok(Break(()));
                }
                for (stream, last) in
                    parts.iter().filter_map(|part| Some((StreamName::of_prefix(&part.prefix)?, part.last)))
                {
                    if !self.reader.has_digest_after(&stream, last)? {
                        due.lacks_digest = true;
                        due.blocked = Some(format!(
                            "events of {stream} wait for the next round of digests (ledger.digest_secs)"
                        ));
                        return Ok(Break(()));
                    }
                }
                let summary = segment.summary();
                due.horizons.insert(
                    pattern.clone(),
                    Horizon { before: summary.end_seq.0, time_ms: summary.last_timestamp_ms },
                );
                Ok(Continue(()))
            },
        )?;
        Ok(due)
    }

    /// What goes next under the newest policy, the earliest first. Blocks.
    pub(super) fn next(&self, state: &Retention) -> Result<Vec<Next>> {
        let mut next = Vec::new();
        self.visit_pieces(
            state,
            |pattern| state.policy()?.policy.keep_secs(pattern),
            |pattern, _, segment, parts| {
                let allowed_ms = |binding: &Binding| {
                    let by_age = binding.policy.keep_secs(pattern).map(|secs| due_ms(segment, secs));
                    by_age.into_iter().chain(binding.until_ms).min()
                };
                let time_ms =
                    state.policies.iter().filter_map(allowed_ms).fold(state.paused_until_ms, u64::max);
                next.push(Next { streams: pattern.clone(), time_ms, events: events_of(parts) });
                Ok(Break(()))
            },
        )?;
        next.sort_by_key(|next| next.time_ms);
        Ok(next)
    }
}
