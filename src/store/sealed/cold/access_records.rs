//! Local copies of the API keys' records whose segments are only in the archive, so that a node can authenticate clients
//! while the archive is away.
//!
//! ```text
//! cold.access    a line for the newest cold record of each key: [seq, timestamp_ms, key, value or null for a tombstone]
//! ```
//!
//! The file decides nothing: the index says which record of a key is the newest, and a line counts only if it has the leaf
//! hash that the segment's stub has. Whatever the file lacks is read from the archive.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use arc_swap::ArcSwap;
use base::{
    data_dir::{SmallFile, files::COLD_ACCESS_FILE},
    env::{Io, read_small},
};
use parking_lot::Mutex;
use proof::leaf::Leaf;
use types::{ACCESS_KEY_PREFIX, Op, Record, SegmentId, Seq, TimestampMs, error::Result};

use crate::{sealed::Sealed, segment::Segment};

/// Several times what the most keys with the longest grants take.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The copies, as the file has them.
pub struct AccessRecords {
    data_dir: PathBuf,
    by_seq: ArcSwap<BTreeMap<Seq, Record>>,
    writing: Mutex<()>,
}

impl AccessRecords {
    pub fn new(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.to_owned(), by_seq: ArcSwap::default(), writing: Mutex::default() }
    }

    pub fn get(&self, seq: Seq) -> Option<Record> {
        self.by_seq.load().get(&seq).cloned()
    }
}

impl Sealed {
    /// Keeps copies of those of these API keys' records that were read from the archive. Blocks.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn keep_cold_access_records(&self, records: &[Record]) -> Result<()> {
        let is_cold = |seq| self.segment_of(seq).is_some_and(|segment| segment.stub().is_some());
        self.access_records
            .keep(&*self.io, records.iter().filter(|record| is_cold(record.seq)).cloned().collect())
    }

    /// Keeps copies of the API keys' records in a segment that is about to be a stub.
    pub fn keep_access_records_of(&self, segment: &Segment) -> Result<()> {
        self.access_records.keep_those_of(&*self.io, segment)
    }

    /// The lines of the copies that are of one segment, as many as fit into `bytes_max`.
    #[must_use]
    pub fn access_records_of(&self, id: SegmentId, bytes_max: usize) -> Vec<u8> {
        let Some(segment) = self.segment(id) else { return Vec::new() };
        let (copies, summary) = (self.access_records.by_seq.load(), segment.summary());
        let lines =
            copies.range(summary.head.first_seq..summary.end_seq).filter_map(|(_, record)| encode(record));
        let mut bytes = 0;
        let fits = |line: &String| {
            bytes += line.len();
            bytes <= bytes_max
        };
        lines.take_while(fits).collect::<String>().into_bytes()
    }

    /// Keeps those of another member's `lines` that are records of API keys in `stub`.
    pub fn keep_access_lines(&self, stub: &Segment, lines: &[u8]) -> Result<()> {
        let is_true = |record: &Record| record.key.starts_with(ACCESS_KEY_PREFIX) && is_in(stub, record);
        self.access_records.keep(&*self.io, decode(lines).into_values().filter(is_true).collect())
    }

    /// Reads the file, at a start.
    pub(in crate::sealed) fn load_access_records(&self) {
        if self.sizes().cold_segments == 0 {
            return;
        }
        let path = self.access_records.data_dir.join(COLD_ACCESS_FILE);
        let file = read_small(&*self.io, &path, FILE_BYTES_MAX).unwrap_or_default();
        let mut by_seq = decode(&file);
        by_seq.retain(|&seq, record| {
            self.open_at(seq).ok().flatten().is_some_and(|segment| is_in(&segment, record))
        });
        self.access_records.by_seq.store(Arc::new(by_seq));
    }
}

impl AccessRecords {
    /// Keeps copies of the newest records that a segment has of API keys.
    pub fn keep_those_of(&self, io: &dyn Io, segment: &Segment) -> Result<()> {
        let mut records = Vec::new();
        for entry in segment.keys_from(ACCESS_KEY_PREFIX)? {
            let entry = entry?;
            if !entry.key.starts_with(ACCESS_KEY_PREFIX) {
                break;
            }
            records.push(segment.record(entry.newest.seq)?.record);
        }
        self.keep(io, records)
    }

    fn keep(&self, io: &dyn Io, mut records: Vec<Record>) -> Result<()> {
        let Self { data_dir, by_seq, writing } = self;
        let _one_at_a_time = writing.lock();
        let kept = by_seq.load_full();
        if records.iter().all(|record| kept.contains_key(&record.seq)) {
            return Ok(());
        }
        records.extend(kept.values().cloned());
        records.sort_by(|a, b| a.key.cmp(&b.key).then(b.seq.cmp(&a.seq)));
        records.dedup_by(|older, newer| older.key == newer.key);
        let file: String = records.iter().filter_map(encode).collect();
        SmallFile::new(io, data_dir, COLD_ACCESS_FILE).replace_secret(file.as_bytes())?;
        // Decoded again, because a record that was read from a segment holds on to its whole block.
        by_seq.store(Arc::new(decode(file.as_bytes())));
        Ok(())
    }
}

/// Whether the segment has this record's leaf hash.
fn is_in(segment: &Segment, record: &Record) -> bool {
    let leaf = Leaf::of(record.op, record.seq, record.timestamp_ms, &record.key, &record.value);
    segment.leaf_hash(record.seq).is_ok_and(|hash| hash == leaf.hash().0)
}

/// A record's line; none for a record that is not text, and so is no API key.
fn encode(record: &Record) -> Option<String> {
    let (key, value) = (std::str::from_utf8(&record.key).ok()?, std::str::from_utf8(&record.value).ok()?);
    let line = (record.seq.0, record.timestamp_ms, key, (record.op == Op::Put).then_some(value));
    Some(serde_json::to_string(&line).ok()? + "\n")
}

/// The records of all lines that can be read.
fn decode(file: &[u8]) -> BTreeMap<Seq, Record> {
    let record = |line: &[u8]| {
        let (seq, timestamp_ms, key, value): (u64, TimestampMs, String, Option<String>) =
            serde_json::from_slice(line).ok()?;
        let (seq, op) = (Seq(seq), if value.is_some() { Op::Put } else { Op::Delete });
        Some((
            seq,
            Record { seq, op, timestamp_ms, key: key.into(), value: value.unwrap_or_default().into() },
        ))
    };
    file.split(|byte| *byte == b'\n').filter_map(record).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_record_is_read_back_beside_a_damaged_line(
            seq in any::<u64>(),
            key in "(?s).*",
            value in proptest::option::of("(?s).*"),
        ) {
            let op = if value.is_some() { Op::Put } else { Op::Delete };
            let value = value.unwrap_or_default().into();
            let record = Record { seq: Seq(seq), op, timestamp_ms: 7, key: key.into(), value };
            let file = format!("[1,2,\"cut\n{}", encode(&record).unwrap());
            prop_assert_eq!(decode(file.as_bytes()), BTreeMap::from([(Seq(seq), record)]));
        }
    }
}
