//! The times of a whole segment, in few enough bytes to stay in memory.

use std::{collections::BTreeSet, ops::Range};

use super::Outline;
use crate::query::SettingsTable;

/// The times of the events of one segment, or of several, under one table of settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentTimes {
    /// The own times, in nanoseconds since 1970.
    start_ns: i64,
    end_ns: i64,
    /// Whether an event has no readable time, and so takes its arrival.
    pub has_unreadable: bool,
    /// Whether a stream has no time field.
    pub has_untimed: bool,
}

impl SegmentTimes {
    /// No events.
    pub const NONE: Self =
        Self { start_ns: i64::MAX, end_ns: i64::MIN, has_unreadable: false, has_untimed: false };

    /// All events go by their arrival.
    pub const ARRIVAL: Self = Self { has_untimed: true, ..Self::NONE };

    /// The events may have any time.
    pub const UNKNOWN: Self =
        Self { start_ns: i64::MIN, end_ns: i64::MAX, has_unreadable: true, has_untimed: true };

    /// Whether an event may have its own time within a range.
    #[must_use]
    pub fn overlaps(&self, wanted: &Range<i64>) -> bool {
        self.start_ns.max(wanted.start) < self.end_ns.min(wanted.end)
    }

    /// The times of the events of both.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            start_ns: self.start_ns.min(other.start_ns),
            end_ns: self.end_ns.max(other.end_ns),
            has_unreadable: self.has_unreadable || other.has_unreadable,
            has_untimed: self.has_untimed || other.has_untimed,
        }
    }
}

impl Outline {
    /// The times of one of the segment's streams, and of the streams that shared its pattern. None if the outline lacks them.
    #[must_use]
    pub fn times_of(&self, stream: &str, settings: &SettingsTable) -> Option<SegmentTimes> {
        let Some(rule) = self.rule_of(stream, settings)? else { return Some(SegmentTimes::ARRIVAL) };
        let mut all = SegmentTimes::NONE;
        for times in self.zones.iter().flat_map(|zone| &zone.times) {
            if usize::from(times.rule) == rule {
                let (start_ns, end_ns) =
                    times.own_ns.as_ref().map_or((i64::MAX, i64::MIN), |own| (own.start, own.end));
                let has_unreadable = times.has_unreadable;
                all = all.union(SegmentTimes { start_ns, end_ns, has_unreadable, has_untimed: false });
            }
        }
        Some(all)
    }

    /// The keys at which the streams of a pattern begin and end, for the patterns of the outline and of `settings`. All streams
    /// from one edge to the next have the same [`Outline::times_of`].
    #[must_use]
    pub fn pattern_edges(&self, settings: &SettingsTable) -> BTreeSet<Vec<u8>> {
        let edges = |pattern: &String| match pattern.as_bytes() {
            [prefix @ .., b'*'] => [prefix.to_vec(), [prefix, &[u8::MAX]].concat()],
            name => [b'/', b'/' + 1].map(|last| [name, &[last]].concat()),
        };
        self.rules.iter().map(|rule| &rule.pattern).chain(settings.0.keys()).flat_map(edges).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::StreamSettings;

    #[test]
    fn streams_between_two_edges_have_the_same_pattern() {
        let patterns = ["a", "a*", "a-b*", "a-b.c", "b-*"];
        let settings = SettingsTable(patterns.map(|it| (it.to_owned(), StreamSettings::default())).into());
        let edges = Outline::default().pattern_edges(&settings);
        let place =
            |name: &str| edges.iter().filter(|edge| edge[..] <= *format!("{name}/").as_bytes()).count();
        let names =
            ["0", "a", "a-", "a-b", "a-b.c", "a-b.cd", "a-bc", "a-c", "a0", "az", "b", "b-", "b-a", "c"];
        for (a, b) in names.iter().flat_map(|a| names.iter().map(move |b| (a, b))) {
            assert!(place(a) != place(b) || settings.of(a) == settings.of(b), "{a} {b}");
        }
        assert_eq!(place("b-"), place("b-a"));
    }
}
