//! Makes the outline and the columns of a segment from its events, in the order of their positions.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use base::threads::parallel;
use parking_lot::Mutex;
use proof::stream_name::{is_stream_prefix, own_prefix};
use types::{Op, Seq, TimestampMs};

use super::{
    columns::ZoneWriter,
    format::{COLUMNS_BYTES_MAX, hash},
    outline::{Outline, Rule, RuleTimes, StoredZone, StreamLabels, Zone, name_hash},
};
use crate::query::{
    LabelReader, LabelSet, SettingsTable, StreamSettings, TimeField,
    cells::{CellReader, Rows},
};

/// A zone ends with the event that brings it to this size.
const ZONE_BYTES: usize = 2 << 20;

/// A smaller event counts as this size, which bounds the memory that a zone's columns take to build and to count.
const EVENT_BYTES_MIN: usize = 64;
pub(super) const ZONE_EVENTS_MAX: usize = ZONE_BYTES / EVENT_BYTES_MIN;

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
    /// Its rule, if that has columns.
    rule: Option<u16>,
    sets: BTreeSet<Vec<u8>>,
    sets_bytes: usize,
    has_plain: bool,
    has_unreadable: bool,
    is_capped: bool,
}

/// The readers of one rule that no thread is using.
#[derive(Debug)]
struct Readers {
    settings: StreamSettings,
    idle: Mutex<Vec<CellReader>>,
}

impl Readers {
    fn read(&self, events: &[Outlined<'_>], sets: &[Option<LabelSet<'_>>]) -> Rows {
        let idle = self.idle.lock().pop();
        let mut reader = idle.unwrap_or_else(|| CellReader::new(&self.settings));
        let rows = reader.read(
            events.iter().zip(sets).map(|(event, set)| (event.value, event.timestamp_ms, set.as_ref())),
        );
        self.idle.lock().push(reader);
        rows
    }

    /// See [`Rule::time_rules`].
    fn time_rules(self) -> String {
        TimeField::rules_of(self.idle.into_inner().iter().filter_map(CellReader::time_field))
    }
}

/// An outline while it grows.
#[derive(Debug, Default)]
pub struct Outliner {
    settings: Arc<SettingsTable>,
    outline: Outline,
    streams: BTreeMap<String, Stream>,
    /// For each rule.
    readers: Vec<Readers>,
    labels_bytes: usize,
    /// What the last zone still takes.
    zone_bytes_left: usize,
    zone_columns: ZoneWriter,
}

impl Outliner {
    /// For the time fields and columns of these settings.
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
        let mut parts = Vec::new();
        for (name, run) in runs {
            let rule = self.add_stream(name);
            parts.extend(run.chunks(PART_EVENTS).map(|part| (name, rule, part)));
        }
        let found = parallel::map(&parts, |(_, rule, part)| {
            let mut labels = LabelReader::default();
            let mut sets: Vec<_> = part.iter().map(|event| labels.read(event.value)).collect();
            let rows = rule.map(|rule| (rule, self.readers[usize::from(rule)].read(part, &sets)));
            sets.dedup();
            (sets, rows)
        });
        let has_zones = self.settings.has_columns();
        for ((name, _, part), (sets, rows)) in parts.into_iter().zip(found) {
            self.add_sets(name, sets);
            if rows.as_ref().is_some_and(|(_, rows)| rows.times.contains(&None))
                && let Some(stream) = self.streams.get_mut(name)
            {
                stream.has_unreadable = true;
            }
            for (at, event) in part.iter().enumerate().take_while(|_| has_zones) {
                self.add_to_zone(event);
                let Some((rule, rows)) = &rows else { continue };
                self.zone_columns.add(name, event.seq, event.timestamp_ms, rows, at);
                if let Some(own_ns) = rows.times.get(at) {
                    self.add_time(*rule, *own_ns);
                }
            }
        }
    }

    /// Returns the stream's rule, if that has columns.
    fn add_stream(&mut self, name: &str) -> Option<u16> {
        if let Some(stream) = self.streams.get(name) {
            return stream.rule;
        }
        let rule = self.add_rule(name);
        self.streams.insert(name.to_owned(), Stream { rule, ..Stream::default() });
        rule
    }

    fn add_sets(&mut self, name: &str, sets: Vec<Option<LabelSet<'_>>>) {
        let Some(stream) = self.streams.get_mut(name) else { return };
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
    }

    fn add_rule(&mut self, stream: &str) -> Option<u16> {
        let ((pattern, settings), rules) = (self.settings.of(stream)?, &mut self.outline.rules);
        let at = rules.iter().position(|rule| rule.pattern == *pattern).unwrap_or(rules.len());
        if at == rules.len() {
            rules.push(Rule::new(pattern, settings));
            self.readers.push(Readers { settings: settings.clone(), idle: Mutex::default() });
        }
        settings.has_columns().then_some(at as u16)
    }

    fn add_to_zone(&mut self, event: &Outlined<'_>) {
        let arrival_ns = Zone::arrival_ns(event.timestamp_ms, event.timestamp_ms);
        if self.zone_bytes_left == 0 {
            self.end_zone();
            let start = self.outline.zones.last().map_or(event.seq.0, |last| last.positions.end);
            let zone = StoredZone {
                positions: start..start,
                arrival_ns: arrival_ns.clone(),
                ..StoredZone::default()
            };
            self.outline.zones.push(zone);
            self.zone_bytes_left = ZONE_BYTES;
        }
        self.zone_bytes_left = self.zone_bytes_left.saturating_sub(event.value.len().max(EVENT_BYTES_MIN));
        if let Some(zone) = self.outline.zones.last_mut() {
            (zone.positions.end, zone.arrival_ns.end) = (event.seq.0 + 1, arrival_ns.end);
        }
    }

    /// Stores the columns of the last zone.
    fn end_zone(&mut self) {
        let Outline { zones, columns, .. } = &mut self.outline;
        let bytes = std::mem::take(&mut self.zone_columns).finish();
        if let Some(zone) = zones.last_mut().filter(|_| columns.len() + bytes.len() <= COLUMNS_BYTES_MAX) {
            (zone.columns_bytes, zone.columns_hash) = (bytes.len() as u32, hash(&bytes));
            columns.extend(bytes);
        }
    }

    /// Notes the own time of the last event.
    fn add_time(&mut self, rule: u16, own_ns: Option<i64>) {
        let Some(zone) = self.outline.zones.last_mut() else { return };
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
    pub fn finish(mut self) -> Outline {
        self.end_zone();
        let (mut outline, mut names_bytes) = (self.outline, 0);
        if self.streams.values().all(|stream| stream.rule.is_none()) {
            outline = Outline::default();
        }
        let unreadable = self.streams.iter().filter(|(_, stream)| stream.has_unreadable);
        outline.unreadable_streams =
            Vec::from_iter(BTreeSet::from_iter(unreadable.map(|(name, _)| name_hash(name))));
        for (rule, readers) in outline.rules.iter_mut().zip(self.readers) {
            rule.time_rules = readers.time_rules();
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
