//! Counts of stored and refused events. The label is the sender's protocol, never the stream: clients choose the names of streams.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use parking_lot::Mutex;

use super::Stat;

const COUNTERS: [(&str, &str); 4] = [
    ("appended_total", "Events that were sent to this node and stored."),
    ("appended_bytes_total", "Size of the events that were sent to this node and stored, in bytes."),
    ("not_json_total", "Stored events that are not valid JSON."),
    ("replayed_total", "Events that were not stored again, because their request was recognised as a retry."),
];

/// What one request has brought.
#[derive(Clone, Copy, Debug, Default)]
pub struct EventCounts {
    /// Events.
    pub events: u64,
    /// Bytes of their values.
    pub bytes: u64,
    /// Events that are not valid JSON.
    pub not_json: u64,
}

/// Totals by protocol.
#[derive(Debug)]
pub struct EventTotals {
    stored: Mutex<BTreeMap<&'static str, [u64; COUNTERS.len()]>>,
    refused_requests: AtomicU64,
}

impl Default for EventTotals {
    /// Every series exists from the start, so that a rate sees the first request.
    fn default() -> Self {
        let stored = ["http", "otlp", "elasticsearch", "splunk", "loki", "grpc", "member"]
            .map(|name| (name, [0; COUNTERS.len()]));
        Self { stored: Mutex::new(stored.into()), refused_requests: AtomicU64::new(0) }
    }
}

impl EventTotals {
    /// Counts a request that was stored.
    pub fn add(&self, protocol: &'static str, EventCounts { events, bytes, not_json }: EventCounts) {
        self.count(protocol, [events, bytes, not_json, 0]);
    }

    /// Counts the events of a retry.
    pub fn add_replayed(&self, protocol: &'static str, events: u64) {
        self.count(protocol, [0, 0, 0, events]);
    }

    fn count(&self, protocol: &'static str, counts: [u64; COUNTERS.len()]) {
        for (total, more) in self.stored.lock().entry(protocol).or_default().iter_mut().zip(counts) {
            *total += more;
        }
    }

    /// Counts a request that was refused in a way that senders do not retry.
    pub fn add_refused(&self) {
        self.refused_requests.fetch_add(1, Relaxed);
    }

    /// The totals now.
    pub fn stats(&self) -> Vec<Stat> {
        let mut stats = vec![Stat {
            group: "events",
            name: "refused_requests_total",
            help: "Event requests rejected with a 4xx status; most senders then drop the events.",
            label: None,
            value: self.refused_requests.load(Relaxed) as f64,
        }];
        for (at, (name, help)) in COUNTERS.into_iter().enumerate() {
            for (protocol, totals) in self.stored.lock().iter() {
                let label = Some(("protocol", (*protocol).to_owned()));
                stats.push(Stat { group: "events", name, help, label, value: totals[at] as f64 });
            }
        }
        stats
    }
}
