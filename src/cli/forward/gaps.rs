//! Which selected streams may have lost unsent events to expiry. A search leaves expired events out in silence.

use std::{collections::BTreeMap, ops::Range};

use proof::stream_name::StreamName;

use crate::bar;

/// Positions in which a stream's events have expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Gap {
    pub stream: StreamName,
    pub range: Range<u64>,
}

impl Gap {
    pub fn warn(&self) {
        let (stream, first, last) = (&self.stream, self.range.start, self.range.end - 1);
        bar::say(&format!(
            "warning: events of {stream} between positions {first} and {last} expired before they were forwarded"
        ));
    }
}

/// For each stream, the end of the last gap that was reported.
#[derive(Default)]
pub(super) struct Gaps(BTreeMap<StreamName, u64>);

impl Gaps {
    /// The new gap that begins within a `page`, of a stream that has had events at these `positions`.
    pub fn find(
        &mut self,
        page: &Range<u64>,
        stream: &StreamName,
        positions: Range<u64>,
        expired_before: u64,
    ) -> Option<Gap> {
        let reported = self.0.get(stream).copied().unwrap_or(0);
        let range = page.start.max(positions.start).max(reported)..expired_before.min(positions.end);
        (!range.is_empty() && range.start < page.end).then(|| {
            self.0.insert(stream.clone(), range.end);
            Gap { stream: stream.clone(), range }
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Reads pages while the horizon moves. Whether each event was found or is in exactly one gap; `shift` plants a bug.
    fn all_are_accounted_for(events: &[u64], steps: &[(u64, u64)], shift: u64) -> bool {
        let (stream, mut gaps) = ("app".parse().unwrap(), Gaps::default());
        let (mut next, mut horizon, mut reported) = (0, 0, Vec::new());
        steps.iter().all(|(length, expired)| {
            let page = next..next + length;
            (next, horizon) = (page.end, horizon + expired);
            let positions = events[0]..events[events.len() - 1] + 1 - shift;
            reported.extend(gaps.find(&page, &stream, positions, horizon));
            let mut missed = events.iter().filter(|seq| page.contains(seq) && **seq < horizon);
            missed.all(|seq| reported.iter().filter(|gap| gap.range.contains(seq)).count() == 1)
        })
    }

    proptest! {
        #[test]
        fn every_event_that_a_page_misses_is_in_one_gap(
            events in prop::collection::btree_set(0..60u64, 1..20),
            steps in prop::collection::vec((0..9u64, 0..12u64), 1..20),
        ) {
            prop_assert!(all_are_accounted_for(&Vec::from_iter(events), &steps, 0));
        }
    }

    #[test]
    fn the_property_finds_a_gap_that_ends_before_the_last_event() {
        assert!(!all_are_accounted_for(&[1, 5], &[(9, 9)], 1));
    }

    #[test]
    fn a_stream_that_was_forwarded_before_it_expired_has_no_gap() {
        assert_eq!(Gaps::default().find(&(10..20), &"app".parse().unwrap(), 0..10, 15), None);
    }
}
