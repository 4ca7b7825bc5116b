//! Which events are old enough to expire: now, or next. Reads footers and keys only, never the archive.

use std::{
    collections::BTreeMap,
    ops::ControlFlow::{Break, Continue},
};

use proof::{
    retention::{Binding, Horizon, Retention},
    stream_name::StreamName,
};
use store::{sealed::ListedSegment, segment::StreamPart};
use types::{TimestampMs, error::Result, time::Iso};

use super::Retainer;

/// The oldest sealed events of a pattern.
#[derive(Clone, Debug)]
pub struct Next {
    /// The pattern.
    pub streams: String,
    /// When they go, unless something is in the way.
    pub time_ms: TimestampMs,
    /// When they are due by the policies alone.
    pub(super) due_ms: TimestampMs,
    /// How many are due then.
    pub events: u64,
}

/// What may expire now.
#[derive(Debug, Default)]
pub(super) struct Due {
    pub horizons: BTreeMap<String, Horizon>,
    /// Why some events stay although they are old enough.
    pub blocked: Option<String>,
    /// Whether some stay only because no digest covers them.
    pub lacks_digest: bool,
}

pub(super) fn due_ms(segment: &ListedSegment, keep_secs: u64) -> TimestampMs {
    segment.summary().last_timestamp_ms.saturating_add(keep_secs.saturating_mul(1_000))
}

fn events_of(parts: &[StreamPart]) -> u64 {
    parts.iter().map(|part| u64::from(part.events)).sum()
}

impl Retainer {
    /// What may expire in the version after `state`. What cannot be read holds back only its own pattern. Blocks.
    pub(super) fn due(&self, state: &Retention) -> Due {
        let (mut due, clock_ms) = (Due::default(), self.node.clock.now_ms());
        let visited = self.visit_pieces(
            state,
            |pattern| state.keep_secs(pattern),
            |pattern, due_ms, segment, parts| {
                if state.time_ms < due_ms {
                    return Ok(Break(()));
                }
                if clock_ms < due_ms {
                    due.blocked = Some(format!(
                        "events of {pattern} have not expired yet: the leader's clock has not reached their expiry \
                         time, {}, although ledger time (used for record timestamps) has. If the leader's clock is \
                         wrong, correct it. Otherwise wait, or remove the events with scribe erase",
                        Iso(due_ms)
                    ));
                    return Ok(Break(()));
                }
                for (stream, last) in
                    parts.iter().filter_map(|part| Some((StreamName::of_prefix(&part.prefix)?, part.last)))
                {
                    if !self.reader.has_digest_after(&stream, last)? {
                        due.lacks_digest = true;
                        due.blocked = Some(format!(
                            "expiry is delayed: events of {stream} wait for the next round of digests (ledger.digest_secs)"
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
        );
        if let Err(error) = visited {
            let _ = self.node.state.sealed().start_repair(&error);
            due.blocked = Some(format!("some events cannot expire: {error}"));
        }
        due
    }

    /// What goes next under the newest policy, the earliest first, and why that may not be all. Blocks.
    pub(super) fn next(&self, state: &Retention) -> (Vec<Next>, Result<()>) {
        let mut next = Vec::new();
        let restored_until_ms = self.shared().restore_notice_until_ms(state, state.time_ms);
        let paused_until_ms = state.paused_until_ms.max(restored_until_ms.unwrap_or(0));
        let visited = self.visit_pieces(
            state,
            |pattern| state.policy()?.policy.keep_secs(pattern),
            |pattern, _, segment, parts| {
                let allowed_ms = |binding: &Binding| {
                    let by_age = binding.policy.keep_secs(pattern).map(|secs| due_ms(segment, secs));
                    by_age.into_iter().chain(binding.until_ms).min()
                };
                // Events that are older than a new policy's age are due only from its notice on.
                let noticed_ms = state.policies.first().map_or(0, |oldest| {
                    oldest.time_ms.saturating_add(oldest.policy.origin.notice_secs.saturating_mul(1_000))
                });
                let time_ms = state.policies.iter().filter_map(allowed_ms).max().unwrap_or(0);
                next.push(Next {
                    streams: pattern.clone(),
                    time_ms: time_ms.max(paused_until_ms),
                    due_ms: time_ms.max(noticed_ms.min(state.time_ms)),
                    events: events_of(parts),
                });
                Ok(Break(()))
            },
        );
        next.sort_by_key(|next| next.time_ms);
        (next, visited)
    }
}
