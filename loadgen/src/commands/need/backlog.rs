//! Whether what waits behind a node's answers keeps growing under a load. Such a node answers quickly until a buffer is full. Pure.

use serde::Serialize;

use crate::measure::scrape::Scrape;

/// So many waiting segments are normal.
const NORMAL_SEGMENTS: f64 = 2.0;
/// A node evicts so many segments at once.
const EVICTED_AT_ONCE: f64 = 4.0;
/// Unsealed bytes are counted in segments of this size, unless the node's are larger.
const SEGMENT_BYTES: f64 = (64 << 20) as f64;

/// The queues that kept growing, each with its first and last length in segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Backlogs {
    pub is_tiered: bool,
    pub sealing: Option<[f64; 2]>,
    /// Uploads and evictions.
    pub archive: Option<[f64; 2]>,
}

impl Backlogs {
    /// From readings at equal intervals.
    pub fn of(readings: &[Scrape]) -> Self {
        const EVICTIONS: &str = "scribe_archive_eviction_lag_segments";
        let value = |scrape: &Scrape, name| scrape.value(name, None).unwrap_or(0.0);
        let unsealed = readings.iter().map(|scrape| {
            let mean = value(scrape, "scribe_storage_sealed_raw_bytes")
                / value(scrape, "scribe_storage_segments").max(1.0);
            (value(scrape, "scribe_storage_unsealed_bytes") / mean.max(SEGMENT_BYTES)).floor()
        });
        // A node whose archive is off has no recovery point.
        let archiving = readings
            .iter()
            .filter(|scrape| scrape.value("scribe_archive_unarchived_records", None).is_some());
        let unarchived = archiving.map(|scrape| {
            value(scrape, "scribe_archive_lag_segments")
                + (value(scrape, EVICTIONS) - EVICTED_AT_ONCE).max(0.0)
        });
        Self {
            is_tiered: readings.iter().any(|scrape| scrape.value(EVICTIONS, None).is_some()),
            sealing: growth(&Vec::from_iter(unsealed)),
            archive: growth(&Vec::from_iter(unarchived)),
        }
    }
}

/// A queue keeps growing if it is longer throughout the last third than ever in the first, and has not shrunk since the middle.
fn growth(lengths: &[f64]) -> Option<[f64; 2]> {
    let third = lengths.len() / 3;
    let early = lengths[..third].iter().copied().reduce(f64::max)?;
    let late = lengths[lengths.len() - third..].iter().copied().reduce(f64::min)?;
    let (middle, last) = (lengths[lengths.len() / 2], lengths[lengths.len() - 1]);
    (late > early.max(NORMAL_SEGMENTS) && last >= middle).then_some([lengths[0], last])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backlog_that_keeps_growing_counts() {
        for (lengths, grows) in [
            ([0, 1, 3, 4, 6, 7], true),
            ([50, 51, 53, 54, 56, 57], true),
            ([0, 0, 1, 2, 2, 2], false),
            ([50, 45, 41, 36, 30, 26], false),
            ([0, 1, 7, 9, 6, 3], false),
            ([0, 0, 1, 0, 1, 5], false),
        ] {
            assert_eq!(growth(&lengths.map(f64::from)).is_some(), grows, "{lengths:?}");
        }
        assert_eq!([growth(&[]), growth(&[0.0, 9.0])], [None; 2]);
    }

    #[test]
    fn evictions_count_as_the_archive_and_show_a_tiered_node() {
        let of = |name: &str| {
            Backlogs::of(&[0, 10, 20].map(|n| {
                Scrape::parse(&format!("scribe_archive_unarchived_records 1\nscribe_archive_{name} {n}\n"))
            }))
        };
        assert_eq!(of("lag_segments"), Backlogs { archive: Some([0.0, 20.0]), ..Backlogs::default() });
        assert_eq!(
            of("eviction_lag_segments"),
            Backlogs { is_tiered: true, sealing: None, archive: Some([0.0, 16.0]) }
        );
    }
}
