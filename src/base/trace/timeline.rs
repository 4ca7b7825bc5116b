//! When this member logged, applied and proved its newest records.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use types::Seq;

use crate::env::Clock;

/// Events kept for each stage: more than a second of the fastest log, in 1.5 MiB.
const EVENTS_MAX: usize = 1 << 15;

/// A stretch of wall-clock time, in nanoseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interval {
    pub start_ns: u64,
    pub end_ns: u64,
}

/// What one member did with one record; a stage is missing when it is not done yet, or forgotten. JSON between members, so
/// that versions may add stages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Timings {
    /// The entry that holds the record.
    pub log_index: Option<u64>,
    /// From handing the entry to the write-ahead log until it was synced.
    pub log: Option<Interval>,
    /// Applying the entry.
    pub apply: Option<Interval>,
    /// Hashing the record and its neighbours into the tree.
    pub prove: Option<Interval>,
}

/// The recent work of one member. The default is off: it notes nothing and reads no clock. Clones share the events.
#[derive(Clone, Debug, Default)]
pub struct Timeline(Option<Arc<Stages>>);

#[derive(Debug)]
struct Stages {
    clock: Arc<dyn Clock>,
    /// By log index; the others are by seq.
    log: Mutex<Events>,
    apply: Mutex<Events>,
    prove: Mutex<Events>,
}

/// Ordered by position, without overlaps.
#[derive(Debug, Default)]
struct Events(VecDeque<Event>);

#[derive(Clone, Debug)]
struct Event {
    positions: Range<u64>,
    interval: Interval,
    log_index: Option<u64>,
}

impl Events {
    fn push(&mut self, event: Event) {
        // A new leader may overwrite the end of the log.
        while self.0.pop_back_if(|last| last.positions.start >= event.positions.start).is_some() {}
        if let Some(last) = self.0.back_mut() {
            last.positions.end = last.positions.end.min(event.positions.start);
        }
        if self.0.len() == EVENTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(event);
    }

    fn find(&self, position: u64) -> Option<Event> {
        let at = self.0.partition_point(|event| event.positions.end <= position);
        self.0.get(at).filter(|event| event.positions.contains(&position)).cloned()
    }
}

impl Timeline {
    /// A timeline that is on.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let (log, apply, prove) = Default::default();
        Self(Some(Arc::new(Stages { clock, log, apply, prove })))
    }

    /// Starts timing a piece of work, if the timeline is on.
    #[must_use]
    pub fn start(&self) -> Option<Timer> {
        self.0.as_ref().map(|stages| Timer { start_ns: stages.clock.now_ns(), stages: stages.clone() })
    }

    /// Names the entry that was just applied. An entry without records changes nothing.
    pub fn end_entry(&self, log_index: u64) {
        if let Some(stages) = &self.0
            && let Some(last) = stages.apply.lock().0.back_mut()
        {
            last.log_index.get_or_insert(log_index);
        }
    }

    /// What is remembered of each record, in the same order.
    #[must_use]
    pub fn timings(&self, records: &[Seq]) -> Vec<Timings> {
        let of = |seq: &Seq| {
            let stages = self.0.as_ref()?;
            let Event { interval, log_index, .. } = stages.apply.lock().find(seq.0)?;
            let log = log_index.and_then(|index| stages.log.lock().find(index)).map(|event| event.interval);
            let prove = stages.prove.lock().find(seq.0).map(|event| event.interval);
            Some(Timings { log_index, log, apply: Some(interval), prove })
        };
        records.iter().map(|seq| of(seq).unwrap_or_default()).collect()
    }
}

/// Work under way, from [`Timeline::start`].
#[derive(Debug)]
pub struct Timer {
    stages: Arc<Stages>,
    start_ns: u64,
}

impl Timer {
    /// The entries with these log indexes are on disk.
    pub fn logged(self, indexes: Range<u64>) {
        self.stop(&self.stages.log, indexes);
    }

    /// These records are applied.
    pub fn applied(self, records: Range<Seq>) {
        self.stop(&self.stages.apply, records.start.0..records.end.0);
    }

    /// These records are in the tree.
    pub fn proven(self, records: Range<Seq>) {
        self.stop(&self.stages.prove, records.start.0..records.end.0);
    }

    fn stop(&self, events: &Mutex<Events>, positions: Range<u64>) {
        // The clock may have been set back.
        let interval =
            Interval { start_ns: self.start_ns, end_ns: self.stages.clock.now_ns().max(self.start_ns) };
        if !positions.is_empty() {
            events.lock().push(Event { positions, interval, log_index: None });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::real::SystemClock;

    fn event(positions: Range<u64>, start_ns: u64) -> Event {
        Event { positions, interval: Interval { start_ns, end_ns: start_ns }, log_index: None }
    }

    #[test]
    fn a_record_is_found_with_the_entry_that_holds_it() {
        let timeline = Timeline::new(Arc::new(SystemClock));
        timeline.start().unwrap().logged(7..8);
        for (index, records) in [(7, Seq(0)..Seq(3)), (8, Seq(3)..Seq(3)), (9, Seq(3)..Seq(4))] {
            timeline.start().unwrap().applied(records);
            timeline.end_entry(index);
        }
        let found = timeline.timings(&[Seq(2), Seq(3), Seq(4)]);
        let found: Vec<_> = found.iter().map(|timings| (timings.log_index, timings.log.is_some())).collect();
        assert_eq!(found, [(Some(7), true), (Some(9), false), (None, false)]);
    }

    #[test]
    fn overwritten_entries_give_way_to_the_new_ones() {
        let mut events = Events::default();
        for each in [event(0..4, 1), event(4..6, 2), event(2..3, 3)] {
            events.push(each);
        }
        let found = [1, 2, 3, 4].map(|index| events.find(index).map(|event| event.interval.start_ns));
        assert_eq!(found, [Some(1), Some(3), None, None]);
    }

    #[test]
    fn the_oldest_events_are_forgotten() {
        let mut events = Events::default();
        for index in 0..=EVENTS_MAX as u64 {
            events.push(event(index..index + 1, 0));
        }
        assert!(events.find(0).is_none() && events.find(1).is_some());
    }
}
