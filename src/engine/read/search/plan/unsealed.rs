//! Zones of the events that are in no segment yet, so that a page by time need not read all of them.
//!
//! Searches make these zones as they need them, and keep them for each other; a write does nothing for them. A zone has only names
//! of streams and ranges of time, a few kilobytes at most for a megabyte of records.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::{ControlFlow, Range},
    sync::Arc,
};

use base::memory::Meter;
use search::{
    piece_filter::Zone,
    query::{Clock, Event, SettingsTable},
};
use store::segment::{Caching, KeptBlocks};
use types::{Seq, error::Result};

use super::zones::readable;
use crate::read::{
    Reader, Wanted,
    search::{Searcher, Source, count::unsealed::UnsealedColumns, overlap, scan::event_prefix, stream_name},
};

/// A zone ends with the step of a walk that brings it to this size, or to this many positions.
const ZONE_BYTES: usize = 1 << 20;
const ZONE_POSITIONS: u64 = 16 << 10;

/// The most streams that a zone tells apart. The others share one entry, which counts for every search.
const STREAMS_MAX: usize = 64;
const OTHER_STREAMS: &str = "";

/// The times of some events, in nanoseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::read::search) struct Times {
    /// Their own times, or their arrival in a stream without a time field.
    readable: Option<Range<i64>>,
    /// The arrival of those whose own time is unreadable.
    unreadable: Option<Range<i64>>,
}

impl Times {
    const UNKNOWN: Self = Self { readable: Some(i64::MIN..i64::MAX), unreadable: Some(i64::MIN..i64::MAX) };

    fn add(&mut self, other: &Self) {
        for (own, other) in [(&mut self.readable, &other.readable), (&mut self.unreadable, &other.unreadable)]
        {
            if let Some(other) = other {
                let own = own.get_or_insert_with(|| other.clone());
                *own = own.start.min(other.start)..own.end.max(other.end);
            }
        }
    }

    pub(in crate::read::search) fn all(self) -> impl Iterator<Item = Range<i64>> {
        self.readable.into_iter().chain(self.unreadable)
    }

    pub(in crate::read::search) fn has_unreadable_since(&self, since_ns: i64) -> bool {
        self.unreadable.as_ref().is_some_and(|arrival| arrival.end > since_ns)
    }
}

#[derive(Clone, Debug, Default)]
struct UnsealedZone {
    positions: Range<Seq>,
    bytes: usize,
    streams: BTreeMap<String, Times>,
}

impl UnsealedZone {
    const fn is_full(&self) -> bool {
        self.bytes >= ZONE_BYTES || self.positions.end.0 - self.positions.start.0 >= ZONE_POSITIONS
    }

    fn add(&mut self, stream: &str, times: &Times) {
        if let Some(known) = self.streams.get_mut(stream) {
            return known.add(times);
        }
        let name = if self.streams.len() < STREAMS_MAX { stream } else { OTHER_STREAMS };
        self.streams.entry(name.to_owned()).or_default().add(times);
    }

    fn times_of(&self, source: &Source) -> Result<Times> {
        let mut wanted = Times::default();
        for (name, times) in &self.streams {
            if name == OTHER_STREAMS || source.has_stream(format!("{name}/").as_bytes())? {
                wanted.add(times);
            }
        }
        Ok(wanted)
    }

    /// Takes the next few hundred kilobytes of records before `end`. Says whether there were any.
    fn grow(&mut self, reader: &Reader, clock: &mut Clock, end: Seq, meter: Meter<'_>) -> Result<bool> {
        let (left, mut kept) = (self.positions.end..end, KeptBlocks::default());
        let next = reader.walk(Wanted::Prefix(b""), left, Caching::Bypass, &mut kept, meter, |record| {
            self.bytes += record.value.len();
            if let Some(stream) = event_prefix(record.op, record.key, record.seq).map(stream_name) {
                let arrival = Zone::arrival_ns(record.timestamp_ms, record.timestamp_ms);
                let event = Event { stream, seq: record.seq.0, sender: &[], line: record.value };
                let times = match clock.time_ns(&event, arrival.start) {
                    // A search adds the event's rank in its millisecond to its arrival.
                    Ok(ns) if ns == arrival.start => Times { readable: Some(arrival), unreadable: None },
                    Ok(ns) => Times { readable: Some(ns..ns + 1), unreadable: None },
                    Err(_) => Times { readable: None, unreadable: Some(arrival) },
                };
                self.add(stream, &times);
            }
            ControlFlow::Continue(())
        })?;
        Ok(next > std::mem::replace(&mut self.positions.end, next))
    }
}

/// The zones that searches have made, in order and without a gap.
#[derive(Debug, Default)]
pub(in crate::read) struct UnsealedZones {
    settings: Arc<SettingsTable>,
    zones: VecDeque<Arc<UnsealedZone>>,
    pub(in crate::read::search) columns: UnsealedColumns,
}

/// A zone that grows no more.
#[derive(Clone, Debug)]
pub(in crate::read::search) struct FullZone {
    zone: Arc<UnsealedZone>,
    /// The settings that it was made by.
    pub settings: Arc<SettingsTable>,
}

impl FullZone {
    pub(in crate::read::search) fn positions(&self) -> &Range<Seq> {
        &self.zone.positions
    }

    /// The names of its wanted streams, sorted. Empty also if it has too many streams to tell.
    pub(in crate::read::search) fn streams_of(&self, source: &Source) -> Result<Vec<String>> {
        let (streams, mut wanted) = (&self.zone.streams, Vec::new());
        for name in streams.keys().filter(|_| !streams.contains_key(OTHER_STREAMS)) {
            wanted.extend(source.has_stream(format!("{name}/").as_bytes())?.then(|| name.clone()));
        }
        Ok(wanted)
    }
}

impl UnsealedZones {
    /// The full zones from a position on.
    pub(in crate::read::search) fn full_from(&self, start: Seq) -> VecDeque<FullZone> {
        let full = self.zones.iter().filter(|zone| zone.is_full() && zone.positions.start >= start);
        full.map(|zone| FullZone { zone: Arc::clone(zone), settings: Arc::clone(&self.settings) }).collect()
    }

    /// Whether a zone was made by the settings of the present ones.
    pub(in crate::read::search) fn is_current(&self, zone: &FullZone) -> bool {
        Arc::ptr_eq(&self.settings, &zone.settings)
    }

    /// Forgets what is sealed or was made by other settings, and fills one zone. Says whether that was the last one before `end`.
    fn advance(
        &mut self,
        reader: &Reader,
        settings: Arc<SettingsTable>,
        end: Seq,
        meter: Meter<'_>,
    ) -> Result<bool> {
        let (start, is_current) = (reader.state.sealed().end_seq(), Arc::ptr_eq(&self.settings, &settings));
        self.zones.retain(|zone| is_current && zone.positions.end > start);
        self.columns.forget_before(if is_current { start } else { Seq(u64::MAX) });
        self.settings = Arc::clone(&settings);
        let next = self.zones.back().map_or(start, |last| last.positions.end);
        if next >= end {
            return Ok(true);
        }
        if self.zones.back().is_none_or(|last| last.is_full()) {
            self.zones.push_back(Arc::new(UnsealedZone { positions: next..next, ..UnsealedZone::default() }));
        }
        let Some(zone) = self.zones.back_mut().map(Arc::make_mut) else { return Ok(true) };
        let mut clock = Clock::new(settings);
        while !zone.is_full() {
            if !zone.grow(reader, &mut clock, end, meter)? || zone.positions.end >= end {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Searcher {
    /// Cuts unsealed positions into zones, in ascending order, each with the times of its wanted events.
    pub(in crate::read::search) async fn unsealed_zones(
        &self,
        source: &Source,
        clock: &Clock,
        positions: Range<Seq>,
    ) -> Result<Vec<(Range<Seq>, Times)>> {
        if positions.is_empty() {
            return Ok(Vec::new());
        }
        let (reader, scope, source) = (self.reader.clone(), self.scope.clone(), source.clone());
        let (wanted, end) = (Arc::clone(clock.settings()), positions.end);
        let step = move |meter: Meter<'_>| {
            let (settings, _) = reader.state.stream_settings()?;
            // The search has a field of its own, or the settings have changed since it began.
            if readable(Arc::clone(&settings), &scope) != wanted {
                return Ok(Some(Vec::new()));
            }
            let mut known = reader.caches.unsealed_zones.lock();
            if !known.advance(&reader, settings, end, meter)? {
                return Ok(None);
            }
            let zones = known.zones.clone();
            drop(known);
            let zones: Result<Vec<_>> =
                zones.iter().map(|zone| Ok((zone.positions.clone(), zone.times_of(&source)?))).collect();
            source.end_step();
            zones.map(Some)
        };
        loop {
            if let Some(known) = self.read(step.clone()).await? {
                return Ok(cover(&positions, known));
            }
        }
    }
}

/// Fits known zones to `positions`. A seal may have taken the first ones away in the meantime.
fn cover(positions: &Range<Seq>, mut zones: Vec<(Range<Seq>, Times)>) -> Vec<(Range<Seq>, Times)> {
    let start = zones.first().map_or(positions.end, |(first, _)| first.start);
    let end = zones.last().map_or(positions.end, |(last, _)| last.end);
    zones.insert(0, (positions.start..start, Times::UNKNOWN));
    zones.push((end..positions.end, Times::UNKNOWN));
    zones.retain_mut(|(zone, _)| {
        *zone = overlap(zone, positions);
        !zone.is_empty()
    });
    zones
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_without_a_zone_may_have_any_time() {
        let known = |start, end| (Seq(start)..Seq(end), Times::default());
        let unknown = |start, end| (Seq(start)..Seq(end), Times::UNKNOWN);
        let cover = |zones| cover(&(Seq(10)..Seq(20)), zones);
        assert_eq!(cover(vec![]), [unknown(10, 20)]);
        assert_eq!(cover(vec![known(25, 30)]), [unknown(10, 20)]);
        assert_eq!(cover(vec![known(12, 15)]), [unknown(10, 12), known(12, 15), unknown(15, 20)]);
        assert_eq!(cover(vec![known(0, 5), known(5, 15), known(15, 30)]), [known(10, 15), known(15, 20)]);
    }

    #[test]
    fn streams_beyond_the_limit_count_for_every_search() {
        let mut zone = UnsealedZone::default();
        for number in 0..100 {
            zone.add(&format!("s{number}"), &Times { readable: Some(number..number + 1), unreadable: None });
        }
        let times = |stream: &str| zone.times_of(&Source::Stream(stream.parse().unwrap())).unwrap().readable;
        assert_eq!(zone.streams.len(), STREAMS_MAX + 1);
        assert_eq!([times("s60"), times("s70")], [Some(60..100), Some(64..100)]);
    }
}
