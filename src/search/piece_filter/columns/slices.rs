//! Cuts a zone into slices with times of their own, so that a page by time reads few events beside its hits.

use std::collections::BTreeSet;

use types::Seq;

use super::{StreamColumns, streams_of};
use crate::{
    piece_filter::{Outline, Zone},
    query::SettingsTable,
};

const SLICES_MAX: u64 = 128;

impl Zone {
    /// The fewest positions of a slice, unless it is a zone's last.
    pub const SLICE_POSITIONS_MIN: u64 = 256;
}

impl Outline {
    /// The slices of a zone in which these streams have times within the zone's, in ascending order. `columns` are the checked
    /// bytes of the stored zone that has all of its positions. None if they lack the time of any event of the streams.
    #[must_use]
    pub fn slices(
        &self,
        (zone, columns): (&Zone, &[u8]),
        streams: &[String],
        settings: &SettingsTable,
    ) -> Option<Vec<Zone>> {
        let (stored, is_complete) = streams_of(columns)?;
        let has_times = |stream: &String| self.rule_of(stream, settings).flatten().is_some();
        (is_complete && streams.iter().all(has_times)).then_some(())?;
        let (start, end) = (zone.positions.start.0, zone.positions.end.0);
        let positions = end.checked_sub(start)?;
        let shift = positions.div_ceil(SLICES_MAX).max(Zone::SLICE_POSITIONS_MIN).next_power_of_two().ilog2();
        // The least and the greatest time of each slice.
        let mut bounds = vec![(i64::MAX, i64::MIN); positions.div_ceil(1 << shift) as usize];
        let wanted = BTreeSet::from_iter(streams.iter().map(String::as_str));
        for (_, bytes) in stored.into_iter().filter(|(name, _)| wanted.contains(name)) {
            let stream = StreamColumns::decode(bytes)?;
            let mut times = stream.times().filter(|times| !times.has_unreadable)?;
            for run in stream.runs()? {
                for seq in run.positions {
                    let ns = times.next()??;
                    if (start..end).contains(&seq) {
                        let (least, greatest) = &mut bounds[((seq - start) >> shift) as usize];
                        (*least, *greatest) = (ns.min(*least), ns.max(*greatest));
                    }
                }
            }
        }
        let slices = (0_u64..).zip(bounds).filter_map(|(number, (least, greatest))| {
            let first = start + (number << shift);
            let positions = Seq(first)..Seq(end.min(first + (1 << shift)));
            Zone::within(positions, std::iter::once(least..greatest.saturating_add(1)), &zone.times)
        });
        Some(slices.collect())
    }
}
