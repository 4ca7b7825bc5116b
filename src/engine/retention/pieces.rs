//! Finds the segments that have a pattern's streams. Reads footers and the index, never the archive, and its work follows those
//! segments and not the ledger's length.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{
        ControlFlow::{self, Continue},
        Range,
    },
    sync::Arc,
};

use base::{
    planted::is_planted,
    runtime::{HEAVY_BYTES, without_blocking_others},
};
use proof::{
    retention::{Retention, best_match},
    stream_name::StreamName,
};
use store::{
    sealed::{ListedSegment, Sealed},
    segment::StreamPart,
};
use types::{SegmentId, Seq, TimestampMs, error::Result};

use super::{Retainer, due::due_ms};

/// After so many segments without a pattern's streams, the index is asked for the next. That costs a seek for each stream.
const MISSES_MAX: usize = 8;

/// For each pattern, how far its streams are known to have no kept events. A rule that matches nothing costs one pass, not one for
/// each look.
pub(super) type Searched = BTreeMap<String, u64>;

/// The streams whose best match among `all` is `pattern`.
struct Streams<'a> {
    sealed: &'a Sealed,
    pattern: &'a String,
    all: &'a BTreeSet<&'a String>,
}

impl Streams<'_> {
    /// What their prefixes begin with.
    fn start(&self) -> Vec<u8> {
        self.pattern
            .strip_suffix('*')
            .map_or_else(|| format!("{}/", self.pattern), str::to_owned)
            .into_bytes()
    }

    fn has(&self, part: &StreamPart) -> bool {
        let best = |stream: StreamName| {
            best_match(self.all.iter().map(|pattern| (*pattern, *pattern)), stream.as_str())
        };
        StreamName::of_prefix(&part.prefix).and_then(best) == Some(self.pattern)
    }

    fn in_footer(&self, listed: &Arc<ListedSegment>) -> Result<Vec<StreamPart>> {
        let (segment, start) = (listed.open()?, self.start());
        let (mut next, mut parts) = (segment.first_stream_from(&start)?, Vec::new());
        while let Some(part) = next.take().filter(|part| part.prefix.starts_with(&start)) {
            next = segment.stream_after(&part)?;
            parts.extend(Some(part).filter(|part| self.has(part)));
        }
        Ok(parts)
    }

    /// Their first parts within `positions`, and how far the index knows.
    fn in_index(&self, positions: &Range<Seq>) -> Result<(Vec<StreamPart>, Seq)> {
        let (mut parts, indexed_end) = self.sealed.first_parts(&self.start(), positions)?;
        parts.retain(|part| self.has(part));
        Ok((parts, indexed_end))
    }

    /// Their parts in a segment. The index stands in for a damaged footer.
    fn parts(&self, listed: &Arc<ListedSegment>) -> Result<Vec<StreamPart>> {
        self.in_footer(listed).or_else(|error| {
            let _ = self.sealed.start_repair(&error);
            match self.in_index(&(listed.summary().head.first_seq..listed.summary().end_seq)) {
                Ok((parts, indexed_end)) if listed.summary().end_seq <= indexed_end => Ok(parts),
                _ => Err(error),
            }
        })
    }

    /// Shows `visit` each segment that ends within `ends` and has any of them, or cannot be read, until it breaks.
    fn visit(
        &self,
        ends: Range<u64>,
        mut visit: impl FnMut(&Arc<ListedSegment>, Result<Vec<StreamPart>>) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let segments = self.sealed.segments();
        let place_of = |seq: u64| segments.partition_point(|segment| segment.summary().end_seq.0 <= seq);
        let (mut at, end, mut misses) = (place_of(ends.start), place_of(ends.end), 0);
        while at < end {
            let listed = &segments[at];
            at += 1;
            let is_looked_at = listed.flags().has_streams && !listed.flags().is_salvaged;
            match if is_looked_at { self.parts(listed) } else { Ok(Vec::new()) } {
                Ok(parts) if parts.is_empty() => misses += 1,
                parts => {
                    misses = 0;
                    if visit(listed, parts)?.is_break() {
                        break;
                    }
                }
            }
            if misses == MISSES_MAX {
                misses = 0;
                let (parts, indexed_end) = self.in_index(&(listed.summary().end_seq..Seq(u64::MAX)))?;
                at = at.max(place_of(parts.iter().map(|part| part.first).fold(indexed_end, Seq::min).0));
            }
        }
        Ok(())
    }
}

impl Retainer {
    /// Shows `visit` the kept pieces of each pattern that has an age, oldest first, until it breaks for that pattern. An error ends
    /// only its own pattern, and is given at the end.
    pub(super) fn visit_pieces(
        &self,
        state: &Retention,
        age: impl Fn(&str) -> Option<u64>,
        mut visit: impl FnMut(&String, TimestampMs, &Arc<ListedSegment>, &[StreamPart]) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let (sealed, all) = (self.node.state.sealed(), &state.patterns());
        let (mut searched, mut visited) = (self.shared().searched.lock().clone(), Ok(()));
        if !searched.keys().eq(all.iter().copied()) {
            searched = all.iter().map(|pattern| ((*pattern).clone(), 0)).collect();
        }
        for &pattern in all {
            let Some(keep_secs) = age(pattern) else { continue };
            let ends = state.expired.of(pattern).before.max(searched[pattern])..sealed.end_seq().0;
            let mut first = ends.end;
            let result = Streams { sealed, pattern, all }.visit(ends, |listed, parts| {
                first = first.min(listed.summary().head.first_seq.0);
                visit(pattern, due_ms(listed, keep_secs), listed, &parts?)
            });
            match result {
                Ok(()) => drop(searched.insert(pattern.clone(), first)),
                Err(error) => visited = visited.and(Err(error)),
            }
        }
        *self.shared().searched.lock() = searched;
        visited
    }

    /// Whether events have expired in those streams of a pattern that have no closer horizon. True if that cannot be ruled out.
    pub(super) fn has_expired_events(&self, state: &Retention, pattern: &str) -> bool {
        let (sealed, pattern) = (self.node.state.sealed(), &pattern.to_owned());
        let all = &BTreeSet::from_iter(state.expired.0.keys().chain([pattern]));
        let end = state.expired.of(pattern).before;
        // A salvaged segment may have lost its list of streams.
        let mut is_found = sealed
            .segments()
            .iter()
            .any(|listed| listed.flags().is_salvaged && listed.summary().end_seq.0 <= end);
        let visited = without_blocking_others(HEAVY_BYTES, || {
            Streams { sealed, pattern, all }.visit(0..end, |_, _| {
                is_found = true;
                Ok(ControlFlow::Break(()))
            })
        });
        is_found || visited.is_err()
    }

    /// The segments whose events have expired in `later`, and not in `earlier`.
    pub(super) fn expired_between(
        &self,
        earlier: &Retention,
        later: &Retention,
    ) -> Result<BTreeSet<SegmentId>> {
        let (sealed, mut changed) = (self.node.state.sealed(), BTreeSet::new());
        let all = &BTreeSet::from_iter(earlier.expired.0.keys().chain(later.expired.0.keys()));
        without_blocking_others(HEAVY_BYTES, || {
            for &pattern in all {
                let [from, end] = [earlier, later].map(|state| state.expired.of(pattern).before);
                Streams { sealed, pattern, all }.visit(from..end, |listed, _| {
                    changed.insert(listed.summary().id());
                    Ok(Continue(()))
                })?;
                if is_planted(self.node.consensus.sabotage().expire_too_far) {
                    changed.extend(sealed.segment_of(Seq(end)).map(|listed| listed.summary().id()));
                }
            }
            Ok(changed)
        })
    }
}
