//! How much disk the segments of a restore or a catch-up take, and which of them arrive as stubs. Pure: no I/O.
//!
//! The rule is that of tiered storage: while all segments together are above the bound, the oldest is a stub. Segments
//! that have arrived count with their real sizes and the others with estimates, so a wrong estimate does not add up.

use store::archive::Entry;
use types::error::{Code, Error, Result};

/// What a stub has for each keyed record at least: its leaf hash and a share of the subtrees. Keys come on top.
const STUB_BYTES_A_RECORD_MIN: u64 = 33;

/// Of keyless events it has the subtrees only: a hash for 256 of them.
const EVENTS_A_STUB_BYTE: u64 = 8;

/// How many footers are read to estimate [`KeyedShare`].
const SAMPLES_MAX: usize = 16;

/// How many of some records are stored with keys and leaf hashes. Neither the manifest nor a leader's list says that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyedShare {
    keyless: u64,
    records: u64,
}

impl KeyedShare {
    /// The places among `segments` to sample, evenly spread.
    pub fn places(segments: usize) -> impl Iterator<Item = usize> {
        let samples = segments.min(SAMPLES_MAX);
        (0..samples).map(move |nth| (2 * nth + 1) * segments / (2 * samples))
    }

    /// Counts a segment. Without any, all records are taken to be keyed.
    pub const fn add(&mut self, records: u64, keyless: u32) {
        self.records += records;
        self.keyless += keyless as u64;
    }

    fn keyed(self, records: u64) -> u64 {
        records
            - (u128::from(records) * u128::from(self.keyless)).checked_div(self.records.into()).unwrap_or(0)
                as u64
    }

    /// The size that the stubs of so many records have at least.
    #[must_use]
    pub fn stub_bytes_min(self, records: u64) -> u64 {
        let keyed = self.keyed(records);
        keyed.saturating_mul(STUB_BYTES_A_RECORD_MIN).saturating_add((records - keyed) / EVENTS_A_STUB_BYTE)
    }

    /// About the size of an entry's segment on a node: the object leaves out the leaf hashes.
    #[must_use]
    pub fn file_bytes_of(self, entry: &Entry) -> u64 {
        entry
            .object
            .bytes
            .saturating_add(self.stub_bytes_min(entry.end_seq.0.saturating_sub(entry.first_seq.0)))
    }

    /// As [`KeyedShare::file_bytes_of`], with room for the key table. Were later files larger than thought, newer segments
    /// would become stubs while older ones are files.
    #[must_use]
    pub fn ample_file_bytes_of(self, entry: &Entry) -> u64 {
        const KEY_BYTES_A_RECORD: u64 = 32;
        let keyed = self.keyed(entry.end_seq.0.saturating_sub(entry.first_seq.0));
        self.file_bytes_of(entry).saturating_add(keyed.saturating_mul(KEY_BYTES_A_RECORD))
    }
}

/// The segments that are to arrive, oldest first.
#[derive(Debug)]
pub struct Room {
    sizes: Vec<u64>,
    /// The sum of `sizes`, which may come from another member.
    total: u128,
    /// What they may take together; none without tiered storage.
    bound: Option<u64>,
}

impl Room {
    /// For segments whose files have these sizes.
    #[must_use]
    pub fn new(sizes: Vec<u64>, bound: Option<u64>) -> Self {
        Self { total: sizes.iter().copied().map(u128::from).sum(), sizes, bound }
    }

    /// Whether the segment at this place should be a stub. The newest never is.
    #[must_use]
    pub fn wants_stub(&self, at: usize) -> bool {
        at.saturating_add(1) < self.sizes.len() && self.bound.is_some_and(|bound| self.total > bound.into())
    }

    /// Notes what the segment at this place takes on the disk.
    pub fn arrived(&mut self, at: usize, bytes: u64) {
        if let Some(size) = self.sizes.get_mut(at) {
            self.total = self.total - u128::from(*size) + u128::from(bytes);
            *size = bytes;
        }
    }

    /// What they need, before any has arrived, if the first `cold` of them, can be stubs of `stub_bytes` together.
    #[must_use]
    pub fn need(&self, cold: usize, stub_bytes: u64) -> Need {
        let whole = u64::try_from(self.total).unwrap_or(u64::MAX);
        let files = self.sizes.iter().skip(cold);
        let floor = files.fold(stub_bytes, |sum, bytes| sum.saturating_add(*bytes)).min(whole);
        Need { bytes: self.bound.map_or(whole, |bound| bound.clamp(floor, whole)), floor }
    }
}

/// Disk that segments need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Need {
    /// With the bound that is set.
    pub bytes: u64,
    /// With the lowest bound.
    pub floor: u64,
}

impl Need {
    /// Checks that they fit into `free` bytes. `way_out` says how to get stubs, for where that would help.
    ///
    /// # Errors
    /// [`Code::DiskFull`].
    pub fn check(self, free: u64, way_out: &str) -> Result<()> {
        if self.bytes <= free {
            return Ok(());
        }
        let (bytes, free_mib) = (self.bytes.div_ceil(1 << 20), free >> 20);
        let advice = match self.floor <= free {
            true => format!("make room, or {way_out}"),
            false => format!(
                "make room: even as stubs (metadata only) the segments take {} MiB",
                self.floor.div_ceil(1 << 20)
            ),
        };
        let what = format!(
            "the segments need about {bytes} MiB, and the disk has {free_mib} MiB for them: {advice}"
        );
        Err(Error::new(Code::DiskFull, what))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Which of five files of 100 bytes become stubs of `stub_bytes`.
    fn stubs(bound: Option<u64>, stub_bytes: u64) -> Vec<usize> {
        let mut room = Room::new(vec![100; 5], bound);
        let arrives_as_stub = |at: &usize| {
            let is_stub = room.wants_stub(*at);
            room.arrived(*at, if is_stub { stub_bytes } else { 100 });
            is_stub
        };
        (0..5).filter(arrives_as_stub).collect()
    }

    #[test]
    fn the_oldest_are_stubs_until_all_are_within_the_bound() {
        assert!(stubs(None, 10).is_empty() && stubs(Some(500), 10).is_empty());
        assert_eq!(stubs(Some(499), 10), [0]);
        assert_eq!(stubs(Some(320), 10), [0, 1]);
        assert_eq!(stubs(Some(320), 30), [0, 1, 2]);
        assert_eq!(stubs(Some(0), 10), [0, 1, 2, 3]);
    }

    #[test]
    fn the_need_is_the_bound_between_all_stubs_and_all_files() {
        let need = |bound| Room::new(vec![100; 5], bound).need(4, KeyedShare::default().stub_bytes_min(2));
        assert_eq!(need(None), Need { bytes: 500, floor: 166 });
        assert_eq!([1, 300, 900].map(|bound| need(Some(bound)).bytes), [166, 300, 500]);
        assert_eq!(Room::new(vec![u64::MAX; 2], Some(1)).need(0, u64::MAX).bytes, u64::MAX);
        let said = |free| need(None).check(free, "keep stubs").unwrap_err().to_string();
        assert!(said(166).contains("keep stubs") && said(165).contains("even as stubs"));
        need(None).check(500, "").unwrap();
    }

    #[test]
    fn stubs_of_events_are_estimated_by_the_sampled_share() {
        let mut share = KeyedShare::default();
        share.add(100, 100);
        assert_eq!(share.stub_bytes_min(8_000), 1_000);
        share.add(100, 0);
        assert_eq!(share.stub_bytes_min(8_000), 4_000 * 33 + 500);
        assert!(KeyedShare::places(3).eq(0..3) && KeyedShare::places(320).eq((10..320).step_by(20)));
    }
}
