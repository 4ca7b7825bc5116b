//! The events that wait for the ledger. When there are too many, a user who has more than a part loses its own first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::quota::{Holder, Resource};

/// Beyond this, events are dropped.
const BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// JSON by order of arrival.
    events: BTreeMap<u64, (Holder, String)>,
    arrivals: u64,
    holders: BTreeMap<Holder, Held>,
    /// The few holders that have more than their part.
    above_part: BTreeSet<Holder>,
    bytes: usize,
    /// Events that were dropped and are not reported yet.
    pub lost: u64,
}

#[derive(Debug, Default)]
struct Held {
    arrivals: VecDeque<u64>,
    bytes: usize,
}

impl Queue {
    pub fn push(&mut self, holder: Holder, event: String) {
        let held = self.holders.entry(holder).or_default();
        self.arrivals += 1;
        held.arrivals.push_back(self.arrivals);
        held.bytes += event.len();
        if held.bytes > Resource::AuditQueue.part_of(BYTES_MAX, holder) {
            self.above_part.insert(holder);
        }
        self.bytes += event.len();
        self.events.insert(self.arrivals, (holder, event));
        while self.bytes > BYTES_MAX {
            let oldest_above_part =
                self.above_part.iter().filter_map(|holder| self.holders.get(holder)?.arrivals.front()).min();
            match oldest_above_part.copied() {
                Some(arrival) => self.remove(arrival),
                None => self.pop(),
            };
            self.lost += 1;
        }
    }

    /// The length of all events with a comma for each.
    pub fn json_bytes(&self) -> usize {
        self.bytes + self.events.len()
    }

    pub fn oldest(&self) -> Option<&str> {
        self.events.values().next().map(|(_, event)| event.as_str())
    }

    pub fn pop(&mut self) -> Option<String> {
        self.remove(*self.events.keys().next()?)
    }

    /// Takes out an event that is the oldest of its holder.
    fn remove(&mut self, arrival: u64) -> Option<String> {
        let (holder, event) = self.events.remove(&arrival)?;
        self.bytes -= event.len();
        let held = self.holders.get_mut(&holder)?;
        held.arrivals.pop_front();
        held.bytes -= event.len();
        if held.bytes <= Resource::AuditQueue.part_of(BYTES_MAX, holder) {
            self.above_part.remove(&holder);
        }
        if held.arrivals.is_empty() {
            self.holders.remove(&holder);
        }
        Some(event)
    }
}
