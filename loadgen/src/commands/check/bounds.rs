//! What can be bounded: the names it has in a file of targets and in JSON, which side of a bound is good, and how
//! values are shown. Pure.

use crate::report::units;

/// A value that a target is held to. Shares are of the same workload: of its first tenth, of its run on the node as
/// it was, or of the load when nothing ran beside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum What {
    RecordsPerSec,
    LastingPerSec,
    RecordsPerSync,
    P50Ms,
    P99Ms,
    QuietP99Ms,
    LastTenthRate,
    PeakRssMib,
    ArchiveBehindSecs,
    DiskBytesPerRecord,
    KeptBytesPerRecord,
    WrittenBytesPerRecord,
    CpuUsPerRecord,
    BesideRate,
    BesideP99Ms,
    AfterRate,
    AfterP99Ms,
    LoadRate,
    AgedStart,
    AgedMemory,
    AgedDescriptors,
    AgedRead,
    AgedHistory,
    SearchIdMs,
    SearchUserMs,
    SearchNewestMs,
    SearchFragmentMs,
    SearchCountMs,
    SearchIngestRate,
}

/// Where a bound holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BoundKind {
    /// Bytes, numbers and ratios: on every machine.
    Count,
    /// Rates and times: in proportion to the machine's bare work.
    Speed,
    /// The project's absolute figures: on machines that are as fast as the reference.
    Promise,
}

impl BoundKind {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Count => "count",
            Self::Speed => "speed",
            Self::Promise => "promise",
        }
    }
}

/// Which values keep a bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    AtLeast,
    AtMost,
    Below,
}

impl What {
    /// How many times a cost grows with ten times the records.
    pub const OF_AGE: [Self; 5] =
        [Self::AgedStart, Self::AgedMemory, Self::AgedDescriptors, Self::AgedRead, Self::AgedHistory];

    /// What searches cost.
    pub const OF_SEARCH: [Self; 6] = [
        Self::SearchIdMs,
        Self::SearchUserMs,
        Self::SearchNewestMs,
        Self::SearchFragmentMs,
        Self::SearchCountMs,
        Self::SearchIngestRate,
    ];

    /// What the bound is called in a file of targets.
    pub const fn key(self) -> &'static str {
        match self {
            Self::RecordsPerSec => "records_per_sec_min",
            Self::LastingPerSec => "lasting_records_per_sec_min",
            Self::RecordsPerSync => "records_per_sync_min",
            Self::P50Ms => "p50_ms_max",
            Self::P99Ms => "p99_ms_max",
            Self::QuietP99Ms => "quiet_p99_ms_max",
            Self::LastTenthRate => "last_tenth_rate_min",
            Self::PeakRssMib => "peak_rss_mib_max",
            Self::ArchiveBehindSecs => "archive_behind_secs_max",
            Self::DiskBytesPerRecord => "disk_bytes_per_record_max",
            Self::KeptBytesPerRecord => "kept_bytes_per_record_max",
            Self::WrittenBytesPerRecord => "written_bytes_per_record_max",
            Self::CpuUsPerRecord => "cpu_us_per_record_max",
            Self::BesideRate => "beside_rate_min",
            Self::BesideP99Ms => "beside_p99_ms_max",
            Self::AfterRate => "after_rate_min",
            Self::AfterP99Ms => "after_p99_ms_max",
            Self::LoadRate => "load_rate_min",
            Self::AgedStart => "aged_start_max",
            Self::AgedMemory => "aged_memory_max",
            Self::AgedDescriptors => "aged_descriptors_max",
            Self::AgedRead => "aged_read_max",
            Self::AgedHistory => "aged_history_max",
            Self::SearchIdMs => "search_id_ms_max",
            Self::SearchUserMs => "search_user_ms_max",
            Self::SearchNewestMs => "search_newest_ms_max",
            Self::SearchFragmentMs => "search_fragment_ms_max",
            Self::SearchCountMs => "search_count_ms_max",
            Self::SearchIngestRate => "search_ingest_rate_min",
        }
    }

    /// The value's name, and `min` or `max`.
    pub fn name_and_side(self) -> (&'static str, &'static str) {
        self.key().rsplit_once('_').unwrap_or((self.key(), ""))
    }

    /// The kind of a bound on this that is no promise. The unit decides: times, and records a second, are speeds.
    pub fn kind(self) -> BoundKind {
        let is_timed =
            ["_ms", "_us", "_secs", "_per_sec"].iter().any(|unit| self.key().contains(&format!("{unit}_")));
        if is_timed { BoundKind::Speed } else { BoundKind::Count }
    }

    /// Whether a change of the machine's speed during a run changes the value: a speed, or a ratio of two.
    pub fn is_timed(self) -> bool {
        self.kind() == BoundKind::Speed
            || self.key().contains("_rate_")
            || matches!(self, Self::AgedStart | Self::AgedRead | Self::AgedHistory)
    }

    /// The bound for a machine that is so many times slower.
    pub fn slowed(self, bound: f64, slowdown: f64) -> f64 {
        if self.side() == Side::AtLeast { bound / slowdown } else { bound * slowdown }
    }

    const fn side(self) -> Side {
        match self {
            Self::RecordsPerSec
            | Self::LastingPerSec
            | Self::RecordsPerSync
            | Self::LastTenthRate
            | Self::BesideRate
            | Self::AfterRate
            | Self::LoadRate
            | Self::SearchIngestRate => Side::AtLeast,
            Self::P50Ms | Self::P99Ms | Self::QuietP99Ms | Self::BesideP99Ms | Self::AfterP99Ms => {
                Side::Below
            }
            Self::PeakRssMib
            | Self::ArchiveBehindSecs
            | Self::DiskBytesPerRecord
            | Self::KeptBytesPerRecord
            | Self::WrittenBytesPerRecord
            | Self::CpuUsPerRecord
            | Self::AgedStart
            | Self::AgedMemory
            | Self::AgedDescriptors
            | Self::AgedRead
            | Self::AgedHistory
            | Self::SearchIdMs
            | Self::SearchUserMs
            | Self::SearchNewestMs
            | Self::SearchFragmentMs
            | Self::SearchCountMs => Side::AtMost,
        }
    }

    /// Whether a value keeps a bound.
    pub fn reaches(self, value: f64, bound: f64) -> bool {
        match self.side() {
            Side::AtLeast => value >= bound,
            Side::AtMost => value <= bound,
            Side::Below => value < bound,
        }
    }

    /// How far on the good side of a bound a value is, as a share of the bound; below zero on the bad side.
    pub fn margin(self, value: f64, bound: f64) -> f64 {
        match self.side() {
            Side::AtLeast => value / bound - 1.0,
            Side::AtMost | Side::Below => 1.0 - value / bound,
        }
    }

    fn amount(self, value: f64) -> String {
        match self {
            Self::RecordsPerSec | Self::LastingPerSec | Self::RecordsPerSync => units::rate(value),
            Self::P50Ms
            | Self::P99Ms
            | Self::QuietP99Ms
            | Self::BesideP99Ms
            | Self::AfterP99Ms
            | Self::SearchIdMs
            | Self::SearchUserMs
            | Self::SearchNewestMs
            | Self::SearchFragmentMs
            | Self::SearchCountMs => units::seconds(value / 1e3),
            Self::LastTenthRate
            | Self::BesideRate
            | Self::AfterRate
            | Self::LoadRate
            | Self::SearchIngestRate => {
                format!("{:.0}%", value * 100.0)
            }
            Self::AgedStart
            | Self::AgedMemory
            | Self::AgedDescriptors
            | Self::AgedRead
            | Self::AgedHistory => {
                format!("{value:.1} times")
            }
            Self::PeakRssMib => units::bytes((value * f64::from(1 << 20)) as u64),
            Self::ArchiveBehindSecs => units::seconds(value),
            Self::CpuUsPerRecord => format!("{value:.1} µs"),
            Self::DiskBytesPerRecord | Self::KeptBytesPerRecord | Self::WrittenBytesPerRecord => {
                format!("{} B", units::rate(value))
            }
        }
    }

    /// A measured value, and what it is.
    pub fn shown(self, value: f64) -> String {
        let amount = self.amount(value);
        match self {
            Self::RecordsPerSec => format!("{amount} records/s"),
            Self::LastingPerSec => format!("lasting {amount}/s"),
            Self::RecordsPerSync => format!("{amount} records a sync"),
            Self::P50Ms => format!("median {amount}"),
            Self::P99Ms => format!("p99 {amount}"),
            Self::QuietP99Ms => format!("quiet: p99 {amount}"),
            Self::LastTenthRate => format!("last tenth {amount}"),
            Self::PeakRssMib => format!("memory {amount}"),
            Self::ArchiveBehindSecs => format!("archive {amount} behind"),
            Self::DiskBytesPerRecord => format!("disk {amount} a record"),
            Self::KeptBytesPerRecord => format!("kept {amount} a record"),
            Self::WrittenBytesPerRecord => format!("wrote {amount} a record"),
            Self::CpuUsPerRecord => format!("CPU {amount} a record"),
            Self::BesideRate => format!("beside: rate {amount}"),
            Self::BesideP99Ms => format!("beside: p99 {amount}"),
            Self::AfterRate => format!("after: rate {amount}"),
            Self::AfterP99Ms => format!("after: p99 {amount}"),
            Self::LoadRate => format!("the load: rate {amount}"),
            Self::AgedStart => format!("start {amount}"),
            Self::AgedMemory => format!("memory {amount}"),
            Self::AgedDescriptors => format!("descriptors {amount}"),
            Self::AgedRead => format!("worst read {amount}"),
            Self::AgedHistory => format!("history {amount}"),
            Self::SearchIdMs => format!("one id {amount}"),
            Self::SearchUserMs => format!("one user {amount}"),
            Self::SearchNewestMs => format!("newest 100 {amount}"),
            Self::SearchFragmentMs => format!("fragment {amount}"),
            Self::SearchCountMs => format!("count {amount}"),
            Self::SearchIngestRate => format!("ingestion {amount}"),
        }
    }

    /// A bound.
    pub fn bound(self, value: f64) -> String {
        let sign = match self.side() {
            Side::AtLeast => '≥',
            Side::AtMost => '≤',
            Side::Below => '<',
        };
        format!("{sign} {}", self.amount(value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_says_which_side_is_good() {
        for (what, name, side) in [
            (What::RecordsPerSec, "records_per_sec", "min"),
            (What::P99Ms, "p99_ms", "max"),
            (What::LastTenthRate, "last_tenth_rate", "min"),
            (What::PeakRssMib, "peak_rss_mib", "max"),
            (What::LoadRate, "load_rate", "min"),
        ] {
            assert_eq!(what.name_and_side(), (name, side));
            assert_eq!((what.reaches(2.0, 1.0), what.reaches(1.0, 2.0)), (side == "min", side == "max"));
            assert_eq!(what.margin(2.0, 1.0) > 0.0, side == "min");
        }
        assert_eq!(
            [What::CpuUsPerRecord, What::RecordsPerSec, What::SearchIdMs].map(What::kind),
            [BoundKind::Speed; 3]
        );
        assert_eq!(
            [What::RecordsPerSync, What::AgedRead, What::LoadRate].map(What::kind),
            [BoundKind::Count; 3]
        );
        assert!(What::PeakRssMib.reaches(1024.0, 1024.0), "at most");
        assert!(!What::AfterP99Ms.reaches(10.0, 10.0), "below");
    }

    #[test]
    fn values_are_shown_with_their_units() {
        for (what, value, shown, bound) in [
            (What::LastTenthRate, 0.483, "last tenth 48%", "≥ 48%"),
            (What::PeakRssMib, 1024.0, "memory 1.00 GiB", "≤ 1.00 GiB"),
            (What::ArchiveBehindSecs, 31.24, "archive 31.2 s behind", "≤ 31.2 s"),
            (What::DiskBytesPerRecord, 290.4, "disk 290 B a record", "≤ 290 B"),
            (What::BesideP99Ms, 24.0, "beside: p99 24.0 ms", "< 24.0 ms"),
            (What::AfterRate, 1.0, "after: rate 100%", "≥ 100%"),
        ] {
            assert_eq!((what.shown(value).as_str(), what.bound(value).as_str()), (shown, bound));
        }
    }
}
