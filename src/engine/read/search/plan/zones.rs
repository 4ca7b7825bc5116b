//! Finds the positions at which events may have their own times within a range.

use std::{ops::Range, sync::Arc};

use base::access::Scope;
use search::{
    piece_filter::Zone,
    query::{Clock, Selector, SettingsTable},
};
use store::sealed::{ListedSegment, Sealed};
use types::{Seq, error::Result};

use crate::read::search::{Searcher, Source, overlap};

/// Segments whose outlines are read in one step.
pub(in crate::read::search) const STEP_SEGMENTS: usize = 32;

/// Beyond this many zones, a segment is one zone. That bounds the memory of a search over years.
const ZONES_MAX: usize = 16 << 10;

impl Searcher {
    /// The settings that can count for a stream which the caller may read, and the position of their record.
    ///
    /// # Errors
    /// As [`Hits::next`](crate::read::search::Hits::next).
    pub async fn settings(&self) -> Result<(Arc<SettingsTable>, Option<Seq>)> {
        let state = Arc::clone(&self.reader.state);
        let (settings, seq) = self.read(move |_| state.stream_settings()).await?;
        Ok((readable(settings, &self.scope), seq))
    }

    /// A number that changes with the time fields and zones by which `clock` orders the streams of a selector.
    ///
    /// # Errors
    /// As [`Searcher::settings`].
    pub async fn fingerprint(&self, clock: &Clock, selector: &Selector) -> Result<u32> {
        let (settings, selector) = (Arc::clone(clock.settings()), selector.clone());
        self.caller.run(move || fingerprint(&settings, &selector)).await
    }

    /// Zones that have all wanted events whose time is within `times`, newest position first.
    pub(in crate::read::search) async fn zones(
        &self,
        source: &Source,
        clock: &Clock,
        positions: Range<Seq>,
        times: Range<i64>,
    ) -> Result<Vec<Zone>> {
        let (segments, unsealed) = self.segments_at_times(source, clock, &positions, &times);
        let segments = self.unexpired(source, segments).await?;
        let unsealed = self.unsealed_zones(source, clock, unsealed).await?.into_iter().rev();
        let mut zones = Vec::from_iter(unsealed.filter_map(|(positions, own)| {
            let has_unreadable = own.has_unreadable_since(i64::MIN);
            Zone::within(positions, own.all(), &times).map(|zone| zone.doubted_if(has_unreadable))
        }));
        for some in segments.rchunks(STEP_SEGMENTS).map(<[_]>::to_vec) {
            let (sealed, settings) = (Arc::clone(self.reader.state.sealed()), Arc::clone(clock.settings()));
            let (source, wanted) = (source.clone(), times.clone());
            let read = self.read(move |_| {
                let zones: Result<Vec<_>> = some
                    .iter()
                    .rev()
                    .map(|listed| zones_of(&sealed, listed, &source, &settings, &wanted))
                    .collect();
                source.end_step();
                zones
            });
            for of_segment in read.await? {
                match &of_segment[..] {
                    [first, .., last] if zones.len() > ZONES_MAX => {
                        let has_gaps =
                            of_segment.windows(2).any(|two| two[0].positions.end != two[1].positions.start);
                        let is_doubted = has_gaps || of_segment.iter().any(|zone| !zone.is_certain);
                        let all = of_segment.iter().map(|zone| zone.times.clone());
                        let zone = Zone::within(first.positions.start..last.positions.end, all, &times);
                        zones.extend(zone.map(|zone| zone.doubted_if(is_doubted)));
                    }
                    _ => zones.extend(of_segment.into_iter().rev()),
                }
            }
        }
        zones.iter_mut().for_each(|zone| zone.positions = overlap(&zone.positions, &positions));
        zones.retain(|zone| !zone.positions.is_empty() && !zone.times.is_empty());
        Ok(zones)
    }
}

pub(in crate::read::search) fn readable(settings: Arc<SettingsTable>, scope: &Scope) -> Arc<SettingsTable> {
    if scope.reads_all() {
        return settings;
    }
    let own = settings.0.iter().filter(|(pattern, _)| scope.reads_some_of(pattern));
    Arc::new(SettingsTable(own.map(|(pattern, settings)| (pattern.clone(), settings.clone())).collect()))
}

fn fingerprint(settings: &SettingsTable, selector: &Selector) -> u32 {
    let timed = || settings.0.iter().filter(|(_, own)| own.time_field.is_some());
    // A pattern without a time field counts only where it takes streams from one that has a field.
    let overrides = |pattern: &str| {
        timed().any(|(wider, _)| wider.strip_suffix('*').is_some_and(|prefix| pattern.starts_with(prefix)))
    };
    let counting: Vec<_> = match selector.only_stream() {
        Some(stream) => {
            let own = settings.of(stream).filter(|(_, own)| own.time_field.is_some());
            Vec::from_iter(own.map(|(_, own)| (stream, own)))
        }
        None => {
            let all = settings.0.iter().map(|(pattern, own)| (pattern.as_str(), own));
            all.filter(|(pattern, own)| own.time_field.is_some() || overrides(pattern))
                .filter(|(pattern, _)| pattern.ends_with('*') || selector.matches(pattern) != Ok(false))
                .collect()
        }
    };
    selector.end_step();
    // Without settings for dates, a cursor also holds on a member of 0.1.4.
    let fields = counting.into_iter().map(|(pattern, own)| match (own.date_order, own.infer_year) {
        (None, false) => serde_json::json!([pattern, own.time_field, own.time_zone]),
        dates => serde_json::json!([pattern, own.time_field, own.time_zone, dates]),
    });
    let hash = blake3::hash(&serde_json::to_vec(&Vec::from_iter(fields)).unwrap_or_default());
    let [a, b, c, d, ..] = *hash.as_bytes();
    u32::from_le_bytes([a, b, c, d])
}

fn zones_of(
    sealed: &Sealed,
    listed: &Arc<ListedSegment>,
    source: &Source,
    settings: &SettingsTable,
    wanted: &Range<i64>,
) -> Result<Vec<Zone>> {
    let summary = listed.summary();
    let positions = || summary.head.first_seq..summary.end_seq;
    let whole = |times| Ok(Vec::from_iter(Zone::within(positions(), [times], wanted)));
    if !listed.flags().has_streams {
        return whole(wanted.clone());
    }
    if let Source::Stream(stream) = source
        && sealed.skip_to_stream(stream, summary.head.first_seq)? >= summary.end_seq
    {
        return Ok(Vec::new());
    }
    let names = source.names_in(listed)?;
    let outline = sealed.search_filters().head(listed).and_then(|head| head.outline());
    match outline.and_then(|outline| outline.zones(names.iter().map(String::as_str), settings, wanted)) {
        Some(zones) => Ok(zones),
        None if names
            .iter()
            .filter_map(|name| settings.of(name))
            .any(|(_, own)| own.time_field.is_some()) =>
        {
            whole(wanted.clone())
        }
        None => whole(Zone::arrival_ns(summary.first_timestamp_ms, summary.last_timestamp_ms)),
    }
}

/// The positions of some zones in ascending order, with neighbours joined so that their blocks are fetched ahead.
pub(in crate::read::search) fn joined(mut ranges: Vec<Range<Seq>>) -> Vec<Range<Seq>> {
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|next, last| {
        let joins = last.end == next.start;
        if joins {
            last.end = next.end;
        }
        joins
    });
    ranges
}
