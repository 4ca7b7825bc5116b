//! Chooses the segments that a search has to look at, from memory alone.

use std::{ops::Range, sync::Arc};

use base::planted::is_planted;
use search::{
    piece_filter::{SegmentTimes, Zone},
    query::Clock,
};
use store::sealed::{ListedSegment, search::KnownTimes};
use types::Seq;

use super::zones::readable;
use crate::read::search::{Searcher, Source, overlap};

/// Some segments in ascending order, and the wanted positions that are in no segment.
type Chosen = (Vec<Arc<ListedSegment>>, Range<Seq>);

impl Searcher {
    /// The segments that have some of these positions.
    pub(in crate::read::search) fn segments_within(&self, positions: &Range<Seq>) -> Chosen {
        self.choose(positions, |_, numbers| numbers.collect())
    }

    /// Those of them in which wanted events may have their time within a range.
    pub(in crate::read::search) fn segments_at_times(
        &self,
        source: &Source,
        clock: &Clock,
        positions: &Range<Seq>,
        wanted: &Range<i64>,
    ) -> Chosen {
        let has_field = |stream| {
            clock.settings().of(stream).is_some_and(|(_, own)| own.reader().is_ok_and(|it| it.is_some()))
        };
        let wants_untimed = !matches!(source, Source::Stream(stream) if has_field(stream.as_str()));
        let goes_by_arrival =
            |times: &SegmentTimes| times.has_unreadable || wants_untimed && times.has_untimed;
        self.choose_by_times(source, clock, positions, |known, all, numbers| {
            let mut found = known.find(numbers.clone(), |times| times.overlaps(wanted));
            if !is_planted(self.reader.sabotage.skip_by_own_times_alone) {
                found.extend(known.find(arrived_within(all, numbers, wanted), goes_by_arrival));
            }
            found.sort_unstable();
            found.dedup();
            found
        })
    }

    /// Those of them in which events without a readable time may have arrived since a time.
    pub(in crate::read::search) fn segments_with_unreadable(
        &self,
        source: &Source,
        clock: &Clock,
        positions: &Range<Seq>,
        since_ns: i64,
    ) -> Chosen {
        self.choose_by_times(source, clock, positions, |known, all, numbers| {
            known.find(arrived_within(all, numbers, &(since_ns..i64::MAX)), |times| times.has_unreadable)
        })
    }

    fn choose_by_times(
        &self,
        source: &Source,
        clock: &Clock,
        positions: &Range<Seq>,
        pick: impl FnOnce(&KnownTimes, &[Arc<ListedSegment>], Range<usize>) -> Vec<usize>,
    ) -> Chosen {
        self.choose(positions, |all, numbers| {
            self.reader.state.sealed().search_filters().with_times(|known| {
                // The search may have a field of its own, or the settings have changed since it began.
                let is_known = readable(Arc::clone(known.settings()), &self.scope) == *clock.settings()
                    && !matches!(source, Source::Prefix(_));
                let unknown = KnownTimes::default();
                pick(if is_known { known } else { &unknown }, all, numbers)
            })
        })
    }

    /// `pick` gets all segments, and the numbers of those that have some of the positions.
    fn choose(
        &self,
        positions: &Range<Seq>,
        pick: impl FnOnce(&[Arc<ListedSegment>], Range<usize>) -> Vec<usize>,
    ) -> Chosen {
        let all = self.reader.state.sealed().segments();
        let unsealed = all.last().map_or(Seq(0), |last| last.summary().end_seq)..self.end;
        let start = all.partition_point(|listed| listed.summary().end_seq <= positions.start);
        let end = all.partition_point(|listed| listed.summary().head.first_seq < positions.end);
        let picked = pick(&all, start..end.max(start)).into_iter();
        (picked.map(|number| Arc::clone(&all[number])).collect(), overlap(&unsealed, positions))
    }
}

/// The segments among `numbers` whose records may have arrived within a range of times.
fn arrived_within(all: &[Arc<ListedSegment>], numbers: Range<usize>, times: &Range<i64>) -> Range<usize> {
    // A segment without records has no times, and takes those of the next one.
    let first_not = |is_earlier: &dyn Fn(Range<i64>) -> bool| {
        all.partition_point(|listed| {
            let mut from_here = all[listed.summary().id().0 as usize..].iter().map(|listed| listed.summary());
            from_here
                .find(|summary| summary.records() > 0)
                .is_some_and(|it| is_earlier(Zone::arrival_ns(it.first_timestamp_ms, it.last_timestamp_ms)))
        })
    };
    let start = first_not(&|arrival| arrival.end <= times.start);
    start.max(numbers.start)..first_not(&|arrival| arrival.start < times.end).min(numbers.end)
}
