//! How many events each stream has that have not expired. A segment's list of streams is read once, and again when a horizon passes
//! it. That list is never cold, and no repair is waited for: what cannot be read now is left for the next count.

use std::{
    collections::BTreeMap,
    iter,
    ops::{Bound, Range},
    sync::Arc,
};

use proof::{
    retention::{Horizons, covers},
    stream_name::{is_stream_prefix, own_prefix},
};
use store::{
    sealed::ListedSegment,
    segment::{Segment, StreamPart},
    state::State,
};
use types::{Op, Seq, TimestampMs, error::Result};

/// The work of one count, in rows of streams: about a second.
const WORK_MAX: usize = 2_000_000;
const OPEN_WORK: usize = 200;

/// Further streams are not counted, which bounds the memory.
const STREAMS_MAX: usize = 100_000;

#[derive(Clone, Copy, Debug, Default)]
struct Events {
    sealed: u64,
    unsealed: u64,
}

/// The streams, also those whose events have all expired.
#[derive(Debug, Default)]
pub(in crate::retention) struct Tally {
    streams: BTreeMap<String, Events>,
    is_overfull: bool,
    horizons: Arc<Horizons>,
    /// For each segment, the horizons under which it is in the count.
    counted: Vec<Option<Arc<Horizons>>>,
}

/// The name in a stream's prefix.
pub(super) fn name_of(prefix: &[u8]) -> &str {
    prefix.strip_suffix(b"/").and_then(|name| str::from_utf8(name).ok()).unwrap_or_default()
}

/// All streams of a segment.
pub(super) fn parts_of(segment: &Segment) -> Result<Vec<StreamPart>> {
    let first = segment.first_stream_from(b"").transpose();
    iter::successors(first, |part| segment.stream_after(part.as_ref().ok()?).transpose()).collect()
}

/// Events of one stream that arrived together and are not sealed.
pub(super) struct Unsealed<'a> {
    pub stream: &'a str,
    pub time_ms: TimestampMs,
    pub events: u64,
    /// Adds up the sizes of their values.
    pub bytes: &'a dyn Fn() -> u64,
}

/// Shows `visit` all unsealed events, and returns the segments before them.
pub(super) fn visit_unsealed(state: &State, mut visit: impl FnMut(Unsealed<'_>)) -> Vec<Arc<ListedSegment>> {
    let end = state.applied();
    let (segments, spans) = loop {
        let (segments, mut spans) = (state.sealed().segments(), Vec::new());
        let mut from = segments.last().map_or(Seq(0), |last| last.summary().end_seq);
        while let Some(span) =
            (from < end).then(|| state.span(from, usize::MAX)).filter(|span| !span.is_empty())
        {
            from = from.plus(span.len() as u64);
            spans.push(span);
        }
        // Otherwise a seal has taken records out of memory meanwhile.
        if from >= end || state.sealed().segments().len() == segments.len() {
            break (segments, spans);
        }
    };
    for run in spans.iter().flat_map(|span| span.runs()) {
        if let Some(prefix) = run.event_prefix() {
            let (events, bytes) = (run.end_seq().0 - run.first_seq.0, || {
                run.values().map(|(_, value)| value.len() as u64).sum()
            });
            visit(Unsealed { stream: name_of(prefix), time_ms: run.timestamp_ms, events, bytes: &bytes });
            continue;
        }
        // A plain put is an event, too, if its key names its position.
        for (seq, time_ms, put) in run.iter().filter(|(.., op)| op.op == Op::Put) {
            if let Some(prefix) = own_prefix(put.key, seq).filter(|prefix| is_stream_prefix(prefix)) {
                visit(Unsealed {
                    stream: name_of(prefix),
                    time_ms,
                    events: 1,
                    bytes: &|| put.value.len() as u64,
                });
            }
        }
    }
    segments.to_vec()
}

/// The positions over which any horizon has moved.
fn moves(old: &Horizons, new: &Horizons) -> Vec<Range<u64>> {
    let ends =
        old.0.keys().chain(new.0.keys()).map(|pattern| (old.of(pattern).before, new.of(pattern).before));
    ends.filter(|(old, new)| old != new).map(|(old, new)| old.min(new)..old.max(new)).collect()
}

impl Tally {
    /// Brings the count up to date, the newest segments first. False if some events are missing from it. Blocks.
    pub(super) fn update(&mut self, state: &State, horizons: &Horizons) -> bool {
        if *self.horizons != *horizons {
            self.horizons = Arc::new(horizons.clone());
        }
        self.streams.values_mut().for_each(|events| events.unsealed = 0);
        let segments =
            visit_unsealed(state, |run| self.change(run.stream, |events| events.unsealed += run.events));
        self.counted.resize(segments.len().max(self.counted.len()), None);
        let (now, mut work, mut is_complete) = (Arc::clone(&self.horizons), 0, true);
        let mut moved = (Arc::clone(&now), Vec::new());
        for (at, listed) in segments.iter().enumerate().rev().filter(|(_, listed)| listed.flags().has_streams)
        {
            let (old, end) = (self.counted[at].clone(), listed.summary().end_seq.0);
            if let Some(old) = old.as_ref().filter(|old| !Arc::ptr_eq(old, &moved.0)) {
                moved = (Arc::clone(old), moves(old, &now));
            }
            if old.is_none() || moved.1.iter().any(|moved| moved.start < end && end <= moved.end) {
                work += OPEN_WORK;
                let Some(Ok(parts)) = (work < WORK_MAX).then(|| parts_of(&*listed.open()?)) else {
                    is_complete = false;
                    continue;
                };
                work += parts.len() * (1 + now.0.len() / 16);
                for part in &parts {
                    let stream = name_of(&part.prefix);
                    let kept =
                        |by: &Horizons| if by.of(stream).before < end { u64::from(part.events) } else { 0 };
                    let (before, after) = (old.as_deref().map_or(0, kept), kept(&now));
                    self.change(stream, |events| {
                        events.sealed = (events.sealed + after).saturating_sub(before)
                    });
                }
            }
            self.counted[at] = Some(Arc::clone(&now));
        }
        is_complete && !self.is_overfull
    }

    fn change(&mut self, stream: &str, change: impl FnOnce(&mut Events)) {
        if let Some(events) = self.streams.get_mut(stream) {
            change(events);
        } else if self.streams.len() < STREAMS_MAX {
            change(self.streams.entry(stream.to_owned()).or_default());
        } else {
            self.is_overfull = true;
        }
    }

    /// The streams that a pattern matches, in order, with their events.
    pub(super) fn matching<'a>(&'a self, pattern: &'a str) -> impl Iterator<Item = (&'a str, u64)> {
        let later =
            self.streams.range::<str, _>((Bound::Included(pattern.trim_end_matches('*')), Bound::Unbounded));
        let matching = later.take_while(|(stream, _)| covers(pattern, stream));
        matching.map(|(stream, events)| (stream.as_str(), events.sealed + events.unsealed))
    }

    /// Up to `count` names on either side of where this one would stand.
    pub(super) fn around(&self, name: &str, count: usize) -> impl Iterator<Item = &str> {
        let before =
            self.streams.range::<str, _>((Bound::Unbounded, Bound::Excluded(name))).rev().take(count);
        let after = self.streams.range::<str, _>((Bound::Included(name), Bound::Unbounded)).take(count);
        before.chain(after).map(|(stream, _)| stream.as_str())
    }

    #[cfg(test)]
    pub(super) fn of(streams: &[(&str, u64)]) -> Self {
        let mut tally = Self::default();
        for (stream, count) in streams {
            tally.change(stream, |events| events.sealed = *count);
        }
        tally
    }
}
