//! Makes the outline of a segment from its events, in the order of their positions.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use base::threads::parallel;
use proof::{
    stream_name::{is_stream_prefix, own_prefix},
    types::{Op, Seq, TimestampMs},
};

use super::outline::{Outline, Rule, RuleTimes, StoredZone, StreamLabels, Zone};
use crate::query::{LabelSet, SettingsTable};

/// A zone ends with the event that brings it to this size.
const ZONE_BYTES: usize = 2 << 20;

/// The most bytes of the label sets of one stream, and of all. The names of their streams may take as much again.
const STREAM_LABELS_BYTES_MAX: usize = 64 << 10;
const LABELS_BYTES_MAX: usize = 128 << 10;

/// What a name or a set takes beside its bytes.
const ENTRY_BYTES: usize = 16;

/// Events that one thread looks at in a row.
const PART_EVENTS: usize = 256;

/// A record that may be an event.
#[derive(Clone, Copy, Debug)]
pub struct Outlined<'a> {
    prefix: &'a [u8],
    seq: Seq,
    timestamp_ms: TimestampMs,
    value: &'a [u8],
}

impl<'a> Outlined<'a> {
    /// An event of the stream with this prefix.
    #[inline]
    #[must_use]
    pub const fn event(prefix: &'a [u8], seq: Seq, timestamp_ms: TimestampMs, value: &'a [u8]) -> Self {
        Self { prefix, seq, timestamp_ms, value }
    }

    /// None for a record that is certainly no event.
    #[inline]
    #[must_use]
    pub fn of(op: Op, seq: Seq, timestamp_ms: TimestampMs, key: &'a [u8], value: &'a [u8]) -> Option<Self> {
        own_prefix(key, seq).filter(|_| op == Op::Put).map(|prefix| Self { prefix, seq, timestamp_ms, value })
    }
}

#[derive(Debug, Default)]
struct Stream {
    /// Its rule, if that has a time field.
    rule: Option<u16>,
    sets: BTreeSet<Vec<u8>>,
    sets_bytes: usize,
    has_plain: bool,
    is_capped: bool,
}

/// An outline while it grows.
#[derive(Debug, Default)]
pub struct Outliner {
    settings: Arc<SettingsTable>,
    outline: Outline,
    streams: BTreeMap<String, Stream>,
    labels_bytes: usize,
    /// What the last zone still takes.
    zone_bytes_left: usize,
}

impl Outliner {
    /// For the time fields of these settings.
    #[must_use]
    pub fn new(settings: Arc<SettingsTable>) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Adds the next events.
    pub fn add(&mut self, events: &[Outlined<'_>]) {
        let runs = events
            .chunk_by(|a, b| std::ptr::eq(a.prefix, b.prefix) || a.prefix == b.prefix)
            .filter_map(|run| {
                let name =
                    Some(run[0].prefix).filter(|prefix| is_stream_prefix(prefix))?.strip_suffix(b"/")?;
                Some((str::from_utf8(name).ok()?, run))
            });
        let parts: Vec<_> =
            runs.flat_map(|(name, run)| run.chunks(PART_EVENTS).map(move |part| (name, part))).collect();
        let found = parallel::map(&parts, |(name, part)| {
            let mut sets: Vec<_> = part.iter().map(|event| LabelSet::of(event.value)).collect();
            sets.dedup();
            let field = self.settings.of(name).and_then(|(_, settings)| settings.reader().ok()?);
            let times = field.map(|mut field| {
                Vec::from_iter(part.iter().map(|event| field.read(event.value)?.usable_ns()))
            });
            (sets, times.unwrap_or_default())
        });
        let has_times = self.settings.has_times();
        for ((name, part), (sets, times)) in parts.into_iter().zip(found) {
            let rule = self.add_sets(name, sets);
            for (at, event) in part.iter().enumerate().take_while(|_| has_times) {
                self.add_time(event, rule, times.get(at).copied().flatten());
            }
        }
    }

    /// Returns the stream's rule.
    fn add_sets(&mut self, name: &str, sets: Vec<Option<LabelSet<'_>>>) -> Option<u16> {
        if !self.streams.contains_key(name) {
            let rule = self.add_rule(name);
            self.streams.insert(name.to_owned(), Stream { rule, ..Stream::default() });
        }
        let stream = self.streams.get_mut(name)?;
        stream.has_plain |= sets.contains(&None);
        for LabelSet(set) in sets.into_iter().flatten() {
            if stream.is_capped || stream.sets.contains(&*set) {
                continue;
            }
            let bytes = set.len() + ENTRY_BYTES;
            stream.is_capped = stream.sets_bytes + bytes > STREAM_LABELS_BYTES_MAX
                || self.labels_bytes + bytes > LABELS_BYTES_MAX;
            if !stream.is_capped {
                stream.sets_bytes += bytes;
                self.labels_bytes += bytes;
                stream.sets.insert(set.into_owned());
            }
        }
        stream.rule
    }

    fn add_rule(&mut self, stream: &str) -> Option<u16> {
        let ((pattern, settings), rules) = (self.settings.of(stream)?, &mut self.outline.rules);
        let at = rules.iter().position(|rule| rule.pattern == *pattern).unwrap_or(rules.len());
        if at == rules.len() {
            rules.push(Rule {
                pattern: pattern.clone(),
                time_field: settings.time_field.clone(),
                time_zone: settings.time_zone.clone(),
            });
        }
        settings.time_field.is_some().then_some(at as u16)
    }

    fn add_time(&mut self, event: &Outlined<'_>, rule: Option<u16>, own_ns: Option<i64>) {
        let (zones, arrival_ns) =
            (&mut self.outline.zones, Zone::arrival_ns(event.timestamp_ms, event.timestamp_ms));
        let zone = match zones.last_mut() {
            Some(zone) if self.zone_bytes_left > 0 => zone,
            last => {
                let start = last.map_or(event.seq.0, |last| last.positions.end);
                self.zone_bytes_left = ZONE_BYTES;
                zones.push_mut(StoredZone {
                    positions: start..start,
                    arrival_ns: arrival_ns.clone(),
                    times: Vec::new(),
                })
            }
        };
        self.zone_bytes_left = self.zone_bytes_left.saturating_sub(event.value.len());
        (zone.positions.end, zone.arrival_ns.end) = (event.seq.0 + 1, arrival_ns.end);
        let Some(rule) = rule else { return };
        let times = match zone.times.iter().position(|times| times.rule == rule) {
            Some(at) => &mut zone.times[at],
            None => zone.times.push_mut(RuleTimes { rule, own_ns: None, has_unreadable: false }),
        };
        times.has_unreadable |= own_ns.is_none();
        if let Some(ns) = own_ns {
            let own = times.own_ns.get_or_insert(ns..ns);
            *own = own.start.min(ns)..own.end.max(ns + 1);
        }
    }

    /// The outline of all events.
    #[must_use]
    pub fn finish(self) -> Outline {
        let (mut outline, mut names_bytes) = (self.outline, 0);
        if outline.rules.iter().all(|rule| rule.time_field.is_none()) {
            outline = Outline::default();
        }
        for (name, mut stream) in
            self.streams.into_iter().filter(|(_, stream)| stream.is_capped || !stream.sets.is_empty())
        {
            names_bytes += name.len() + ENTRY_BYTES;
            if names_bytes > LABELS_BYTES_MAX {
                return outline;
            }
            stream.sets.extend(stream.has_plain.then(Vec::new));
            outline.streams.push(StreamLabels {
                name,
                sets: stream.sets.into_iter().collect(),
                is_complete: !stream.is_capped,
            });
        }
        Outline { has_all_streams: true, ..outline }
    }
}
