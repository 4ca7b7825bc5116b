//! The times of each segment's events, in memory, so that a search by time reads nothing of the segments outside its range.
//!
//! The times are noted whenever a filter is examined or stored. Until then they are unknown, and no search skips the segment.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use proof::stream_name::key_of;
use search::{
    piece_filter::{Head, SegmentTimes},
    query::SettingsTable,
};
use types::{SegmentId, error::Result};

use super::SearchFilters;
use crate::{
    sealed::ListedSegment,
    segment::{Segment, StreamPart},
};

/// A search passes this many segments with one comparison.
const GROUP_SEGMENTS: usize = 256;

struct Group {
    all: SegmentTimes,
    each: Box<[SegmentTimes; GROUP_SEGMENTS]>,
}

/// The times of all segments under one table of settings.
#[derive(Default)]
pub struct KnownTimes {
    settings: Arc<SettingsTable>,
    groups: Vec<Group>,
    /// The segments whose filter is missing, or lacks the times of a stream.
    stale: BTreeSet<SegmentId>,
}

impl KnownTimes {
    /// Nothing is known under these settings yet.
    pub(super) fn new(settings: Arc<SettingsTable>) -> Self {
        Self { settings, ..Self::default() }
    }

    /// The settings that the times were read by.
    #[must_use]
    pub const fn settings(&self) -> &Arc<SettingsTable> {
        &self.settings
    }

    /// The numbers of the segments among `numbers` whose times are wanted, in ascending order. `is_wanted` has to hold for the
    /// union of any wanted times with others.
    pub fn find(&self, numbers: Range<usize>, is_wanted: impl Fn(&SegmentTimes) -> bool) -> Vec<usize> {
        let (mut found, mut start) = (Vec::new(), numbers.start);
        while start < numbers.end {
            let end = (start + 1).next_multiple_of(GROUP_SEGMENTS).min(numbers.end);
            match self.groups.get(start / GROUP_SEGMENTS) {
                Some(Group { all, each }) if is_wanted(all) => {
                    found.extend((start..end).filter(|number| is_wanted(&each[number % GROUP_SEGMENTS])));
                }
                Some(_) => {}
                None => found.extend(start..end),
            }
            start = end;
        }
        found
    }

    /// The segments whose filter is missing, or lacks the times of a stream.
    #[must_use]
    pub const fn stale(&self) -> &BTreeSet<SegmentId> {
        &self.stale
    }

    pub(super) fn set(&mut self, id: SegmentId, times: SegmentTimes) {
        let (number, unknown) = (id.0 as usize, SegmentTimes::UNKNOWN);
        while self.groups.len() <= number / GROUP_SEGMENTS {
            self.groups.push(Group { all: unknown, each: Box::new([unknown; GROUP_SEGMENTS]) });
        }
        let Group { all, each } = &mut self.groups[number / GROUP_SEGMENTS];
        each[number % GROUP_SEGMENTS] = times;
        *all = each.iter().copied().fold(SegmentTimes::NONE, SegmentTimes::union);
        self.stale.remove(&id);
    }
}

impl SearchFilters {
    /// Looks at the times of all segments. `look` must not block.
    pub fn with_times<T>(&self, look: impl FnOnce(&KnownTimes) -> T) -> T {
        look(&self.times.lock())
    }

    /// Whether a segment's filter on this disk is known to be missing, or to lack the times of a stream.
    #[must_use]
    pub fn is_stale(&self, id: SegmentId) -> bool {
        self.times.lock().stale.contains(&id)
    }

    /// Whether a filter with this head lacks the times of one of the segment's streams. Blocks.
    ///
    /// # Errors
    /// As [`ListedSegment::open`].
    pub fn lacks_times(&self, segment: &Arc<ListedSegment>, head: &Head) -> Result<bool> {
        Ok(times_of(segment, Some(head), &self.settings().0)?.is_none())
    }

    /// Notes the times of a segment by the head that is on this disk, if any. The caller holds `changing`.
    pub(super) fn note_times(&self, segment: &Arc<ListedSegment>, head: Option<&Head>) {
        let (id, settings) = (segment.summary().id(), Arc::clone(&self.times.lock().settings));
        let times = times_of(segment, head, &settings);
        let mut known = self.times.lock();
        // New settings have made the segment due again.
        if Arc::ptr_eq(&known.settings, &settings) {
            let is_stale = matches!(times, Ok(None));
            known.set(id, times.ok().flatten().unwrap_or(SegmentTimes::UNKNOWN));
            known.stale.extend(is_stale.then_some(id));
        }
    }
}

/// None if the head lacks the times of a stream. This looks at one stream for each pattern, however many streams there are.
fn times_of(
    listed: &Arc<ListedSegment>,
    head: Option<&Head>,
    settings: &SettingsTable,
) -> Result<Option<SegmentTimes>> {
    if !settings.has_times() {
        return Ok(Some(SegmentTimes::ARRIVAL));
    }
    // A segment of version 1 has no list of its streams.
    if !listed.flags().has_streams {
        return Ok(Some(SegmentTimes::UNKNOWN));
    }
    let (segment, outline) = (listed.open()?, head.and_then(Head::outline).unwrap_or_default());
    let (edges, mut all) = (outline.pattern_edges(settings), SegmentTimes::NONE);
    let mut next = segment.first_stream_from(b"")?;
    while let Some(part) = next {
        if has_lost_all(&segment, &part)? {
            next = segment.stream_after(&part)?;
            continue;
        }
        let name = String::from_utf8_lossy(&part.prefix);
        let Some(times) = outline.times_of(name.trim_end_matches('/'), settings) else { return Ok(None) };
        all = all.union(times);
        next = match edges.iter().find(|edge| edge[..] > part.prefix[..]) {
            Some(edge) => segment.first_stream_from(edge)?,
            None => None,
        };
    }
    Ok(Some(all))
}

/// Whether all events of a stream have expired or are erased. No filter has times for such a stream, not even a new one.
fn has_lost_all(segment: &Segment, part: &StreamPart) -> Result<bool> {
    if segment.lacks(part.first)?.is_none() {
        return Ok(false);
    }
    if segment.has_expired(part)? {
        return Ok(true);
    }
    let mut erased = 0;
    for (&seq, _) in segment.all_removed()?.erased.range(part.first..=part.last) {
        let key = key_of(&part.prefix, seq);
        let is_own = segment.keyless_event(&key)?.is_some()
            || segment.newest(&key, seq.plus(1))?.is_some_and(|version| version.seq == seq);
        erased += u32::from(is_own);
    }
    Ok(erased == part.events)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_search_passes_whole_groups_and_finds_what_is_unknown() {
        let (mut known, count) = (KnownTimes::default(), 40 * GROUP_SEGMENTS);
        (0..count).filter(|number| *number != 300).for_each(|number| {
            known.set(SegmentId(number as u64), SegmentTimes::NONE);
        });
        let comparisons = Cell::new(0);
        let is_wanted = |times: &SegmentTimes| {
            comparisons.set(comparisons.get() + 1);
            times.overlaps(&(0..1))
        };
        assert_eq!(known.find(7..count + 2, is_wanted), [300, count, count + 1]);
        assert_eq!(comparisons.get(), 40 + GROUP_SEGMENTS);
        assert_eq!(size_of::<SegmentTimes>(), 24);
    }
}
