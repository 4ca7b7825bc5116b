//! Which event without a readable time a search warns of. That depends on the events alone, and not on where they are.
//!
//! Such an event may belong to the range of a search unless it arrived before that range. Of those that match the query:
//!
//! - A count warns of the first by position.
//! - A list warns of the first on its page. If there is none, its first page warns of the first that arrived after the range.
//!
//! A search notes those that it reads anyway. This module reads the other zones that have one, in order, until it finds one. So a
//! count from columns does nothing for the warning. The wording is [`Unreadable`]'s.

use std::{
    ops::{ControlFlow, Range},
    sync::Arc,
};

use base::{memory::Reservation, planted::is_planted};
use parking_lot::Mutex;
use search::{
    piece_filter::Zone,
    query::{Clock, Matcher, SettingsTable, Unreadable},
};
use store::sealed::{ListedSegment, Sealed};
use types::{
    Seq,
    error::{Code, Result},
};

use super::{
    Filter, Order, Searcher, Source,
    count::Tally,
    overlap,
    plan::zones::{STEP_SEGMENTS, joined},
    scan::{
        Scan,
        sink::{Candidate, Sink},
    },
};

/// The first matching event without a readable time that has arrived since some time, of those that were read so far.
#[derive(Clone, Debug)]
pub(super) struct FirstUnreadable {
    since_ns: i64,
    found: Option<(Seq, Unreadable)>,
}

impl FirstUnreadable {
    /// Arrivals count by their millisecond, as in an outline.
    pub(super) const fn since(since_ns: i64) -> Self {
        Self { since_ns, found: None }
    }

    /// Takes an event whose time `clock` has just failed to read.
    pub(super) fn note(&mut self, candidate: &Candidate<'_>, clock: &Clock, matcher: &mut Matcher) {
        let Candidate { ref event, timestamp_ms, .. } = *candidate;
        if self.is_since(timestamp_ms)
            && self.is_earlier(Seq(event.seq))
            && matcher.matches(event) == Ok(true)
        {
            self.found = Some((Seq(event.seq), clock.last_unreadable(event.seq)));
        }
    }

    /// Takes what a lane has found.
    pub(super) fn merge(&mut self, other: &Self) {
        if other.found.as_ref().is_some_and(|(seq, _)| self.is_earlier(*seq)) {
            self.found.clone_from(&other.found);
        }
    }

    fn is_since(&self, timestamp_ms: u64) -> bool {
        Zone::arrival_ns(timestamp_ms, timestamp_ms).end > self.since_ns
    }

    fn is_earlier(&self, seq: Seq) -> bool {
        self.found.as_ref().is_none_or(|(first, _)| seq < *first)
    }
}

struct Finder {
    first: FirstUnreadable,
    clock: Clock,
    matcher: Matcher,
}

impl Sink for Finder {
    fn take(&mut self, candidate: &Candidate<'_>) -> Result<()> {
        if self.clock.time_ns(&candidate.event, candidate.time_ns).is_err() {
            self.first.note(candidate, &self.clock, &mut self.matcher);
        }
        Ok(())
    }

    fn matcher(&mut self) -> Option<&mut Matcher> {
        Some(&mut self.matcher)
    }

    fn close(&mut self, window: &Range<Seq>) -> ControlFlow<()> {
        if self.first.is_earlier(window.end) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

impl Tally for Finder {
    fn memory_bytes(&self) -> usize {
        0
    }
}

impl Searcher {
    /// Completes `first`, which has seen the matching events of `read`, from the other `positions`.
    ///
    /// The answer does not need those events, so the ones that are lost, or in an archive that is away, are left out.
    pub(super) async fn first_unreadable(
        &self,
        (filter, clock): (&Filter, &Clock),
        positions: &Range<Seq>,
        (first, read): (FirstUnreadable, Vec<Range<Seq>>),
        memory: &mut Reservation,
    ) -> Result<Unreadable> {
        let (wants, prefilter) = filter.wants(&self.scope, Order::Ascending);
        let (source, read) = (wants.source.clone(), joined(read));
        let (mut segments, unsealed) =
            self.segments_with_unreadable(&source, clock, positions, first.since_ns);
        if is_planted(self.reader.sabotage.forget_sealed_unreadable) {
            segments.clear();
        }
        let (segments, since_ns) = (self.unexpired(&source, segments).await?, first.since_ns);
        let finder = Finder { first, clock: clock.clone(), matcher: filter.matcher() };
        let scan = Arc::new(Mutex::new(Scan::new(self, wants, prefilter, finder)));
        let is_earlier = |seq| scan.lock().sink.first.is_earlier(seq);
        let (mut groups, mut is_archive_away) = (segments.chunks(STEP_SEGMENTS), false);
        loop {
            let group = groups.next();
            let doubted = match group {
                Some(group) if is_earlier(group[0].summary().head.first_seq) => {
                    self.sealed_unreadable(&source, clock, group.to_vec(), since_ns).await?
                }
                None if is_earlier(unsealed.start) => {
                    let zones = self.unsealed_zones(&source, clock, unsealed.clone()).await?.into_iter();
                    let zones = zones.filter(|(_, times)| times.has_unreadable_since(since_ns));
                    zones.map(|(positions, _)| positions).collect()
                }
                _ => break,
            };
            for range in doubted.iter().map(|range| overlap(range, positions)) {
                let segment = self.reader.state.sealed().segment_of(range.start);
                let is_cold = segment.is_some_and(|listed| listed.stub().is_some());
                if !is_earlier(range.start) || is_within(&range, &read) || is_cold && is_archive_away {
                    continue;
                }
                match self.tally(&scan, range, memory).await {
                    Err(error) if error.code() == Code::Unavailable => is_archive_away |= is_cold,
                    Err(error) if error.code() == Code::Corrupt => {}
                    scanned => scanned?,
                }
            }
            if group.is_none() {
                break;
            }
        }
        let found = scan.lock().sink.first.found.take();
        Ok(found.map(|(_, unreadable)| unreadable).unwrap_or_default())
    }

    async fn sealed_unreadable(
        &self,
        source: &Source,
        clock: &Clock,
        segments: Vec<Arc<ListedSegment>>,
        since_ns: i64,
    ) -> Result<Vec<Range<Seq>>> {
        let (sealed, settings) = (Arc::clone(self.reader.state.sealed()), Arc::clone(clock.settings()));
        let source = source.clone();
        self.read(move |_| {
            let of_segment = |listed| unreadable_in(&sealed, listed, &source, &settings, since_ns);
            let found: Result<Vec<_>> = segments.iter().map(of_segment).collect();
            source.end_step();
            Ok(found?.concat())
        })
        .await
    }
}

/// The positions of a segment at which wanted events without a readable time may have arrived since a time.
fn unreadable_in(
    sealed: &Sealed,
    listed: &Arc<ListedSegment>,
    source: &Source,
    settings: &SettingsTable,
    since_ns: i64,
) -> Result<Vec<Range<Seq>>> {
    let all = listed.summary().head.first_seq..listed.summary().end_seq;
    if !listed.flags().has_streams {
        return Ok(Vec::from_iter(settings.has_times().then_some(all)));
    }
    let mut names = source.names_in(listed)?;
    names.retain(|name| settings.of(name).is_some_and(|(_, own)| own.time_field.is_some()));
    if names.is_empty() {
        return Ok(Vec::new());
    }
    if let Source::Stream(stream) = source
        && sealed.skip_to_stream(stream, all.start)? >= all.end
    {
        return Ok(Vec::new());
    }
    let outline = sealed.search_filters().head(listed).and_then(|head| head.outline());
    let names = names.iter().map(String::as_str);
    Ok(outline.and_then(|outline| outline.unreadable(names, settings, since_ns)).unwrap_or_else(|| vec![all]))
}

/// Whether one of some ascending ranges has all of `range`.
fn is_within(range: &Range<Seq>, ranges: &[Range<Seq>]) -> bool {
    let around = ranges.get(ranges.partition_point(|around| around.end < range.end));
    around.is_some_and(|around| around.start <= range.start)
}
