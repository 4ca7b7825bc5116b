//! `segments/catalog`: a row for each segment, so that a start need not read every footer.
//!
//! ```text
//! file   "SCRIBCAT" | version u32 = 1 | row | row | …                        little-endian
//! row    length u32 | an rkyv archive of `Stored` | XXH3-64 of the archive
//! ```
//!
//! In the row of an edition, the length has its top bit set, and the archive begins with the edition as a `u32`. The next bit
//! is set where a stub or an edition has dropped its idempotency outcomes, and the third where the conversion is done with a file.
//! Such a row has its two [`EventBytes`] as `u64` right before the rkyv archive, where 0.1.5 passes over them. A row of 0.1.5 lacks
//! them, and its file is due once more: that release gave up on blocks that can be tables now. The fourth bit is set where the
//! conversion could cut OpenTelemetry records. That takes feature level 15, so 0.1.6 never meets the bit. It is flipped in the
//! checksum too, so that damage to it shows.
//!
//! Rows are appended without a sync, and the last one of a segment counts. The file is derived and in no backup: a start reads
//! the footer of every segment whose row is missing or stale, and then writes the file anew. So no failure in here is an error.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use base::{
    data_dir::files::CATALOG_FILE,
    env::{File, Io, OpenMode},
};
use parking_lot::Mutex;
use rkyv::{Archive, Deserialize, Serialize, rancor};
use types::{LogId, LogIndex, SegmentId, Seq};
use xxhash_rust::xxh3::xxh3_64;

use super::listed::{Converted, Flags, Row};
use crate::segment::{EventBytes, SegmentHead, SegmentSummary, StubObject};

const HEAD: &[u8; 12] = b"SCRIBCAT\x01\0\0\0";
/// The head of a file in which a row has been [cancelled](Catalog::forget).
const HEAD_WITH_CANCELLED: &[u8; 12] = b"SCRIBCAT\x01\0\0\x01";

/// The file is read and written in pieces of this size.
const PIECE_BYTES: usize = 256 << 10;

const HAS_EDITION: u32 = 1 << 31;
const HAS_DROPPED_IDEMPOTENCY: u32 = 1 << 30;
const IS_CONVERTED: u32 = 1 << 29;
const CUTS_RECORDS: u32 = 1 << 28;
const FLAGS: u32 = HAS_EDITION | HAS_DROPPED_IDEMPOTENCY | IS_CONVERTED | CUTS_RECORDS;
/// The edition in a row that only cancels the earlier ones of its segment.
pub(super) const UNKNOWN_EDITION: u32 = u32::MAX;

/// A [`Row`] at rest.
#[derive(Archive, Serialize, Deserialize)]
struct Stored {
    id: u64,
    positions: [u64; 2],
    feature_level: u32,
    segment_bytes: u64,
    /// Term and index of the first and the last entry.
    log: [[u64; 2]; 2],
    timestamps_ms: [u64; 2],
    keys: u64,
    deletes: u64,
    raw_bytes: u64,
    file_bytes: u64,
    stored_bytes: u64,
    local_bytes: u64,
    keyless: u32,
    /// Streams, leases, idempotency outcomes, clients' keys.
    flags: [bool; 4],
    root_after: [u8; 32],
    digest: [u8; 32],
    high_subtrees: Vec<[u8; 32]>,
    /// Epoch, size and hash of a stub's object.
    object: Option<(u32, u64, [u8; 32])>,
}

impl From<&Row> for Stored {
    fn from(Row { summary, stored_bytes, local_bytes, keyless, flags, stub, .. }: &Row) -> Self {
        Self {
            id: summary.id().0,
            positions: [summary.head.first_seq.0, summary.end_seq.0],
            feature_level: summary.head.feature_level,
            segment_bytes: summary.head.segment_bytes,
            log: [summary.first_log, summary.last_log].map(|id| [id.term, id.index.0]),
            timestamps_ms: [summary.first_timestamp_ms, summary.last_timestamp_ms],
            keys: summary.keys,
            deletes: summary.deletes,
            raw_bytes: summary.raw_bytes,
            file_bytes: summary.file_bytes,
            stored_bytes: *stored_bytes,
            local_bytes: *local_bytes,
            keyless: *keyless,
            flags: [flags.has_streams, flags.has_leases, flags.has_idempotency, flags.has_client_keys],
            root_after: summary.root_after,
            digest: summary.digest,
            high_subtrees: summary.high_subtrees.clone(),
            object: stub.map(|StubObject { epoch, bytes, hash }| (epoch, bytes, hash)),
        }
    }
}

impl From<Stored> for Row {
    fn from(stored: Stored) -> Self {
        let Stored { feature_level, segment_bytes, stored_bytes, local_bytes, keyless, .. } = stored;
        let [first_seq, end_seq] = stored.positions.map(Seq);
        let [first_log, last_log] = stored.log.map(|[term, index]| LogId { term, index: LogIndex(index) });
        let [first_timestamp_ms, last_timestamp_ms] = stored.timestamps_ms;
        let [has_streams, has_leases, has_idempotency, has_client_keys] = stored.flags;
        let summary = SegmentSummary {
            head: SegmentHead { id: SegmentId(stored.id), first_seq, feature_level, segment_bytes },
            end_seq,
            first_log,
            last_log,
            first_timestamp_ms,
            last_timestamp_ms,
            keys: stored.keys,
            deletes: stored.deletes,
            raw_bytes: stored.raw_bytes,
            file_bytes: stored.file_bytes,
            frontier_before: Vec::new(),
            root_after: stored.root_after,
            high_subtrees: stored.high_subtrees,
            boundary: Vec::new(),
            digest: stored.digest,
        };
        let flags = Flags {
            has_streams,
            has_leases,
            has_idempotency,
            has_dropped_idempotency: false,
            has_client_keys,
            is_salvaged: false,
        };
        let stub = stored.object.map(|(epoch, bytes, hash)| StubObject { epoch, bytes, hash });
        Self { summary, stored_bytes, local_bytes, keyless, flags, stub, edition: 0, converted: None }
    }
}

fn checksum_of(archive: &[u8], flags: u32) -> u64 {
    xxh3_64(archive) ^ u64::from(flags & CUTS_RECORDS)
}

fn encode(row: &Row, out: &mut Vec<u8>) -> io::Result<()> {
    // No row can say that, so every start reads such a segment's footer.
    if row.flags.is_salvaged {
        return Ok(());
    }
    let archive = rkyv::to_bytes::<rancor::Error>(&Stored::from(row)).map_err(io::Error::other)?;
    let (flag, edition) =
        if row.edition > 0 { (HAS_EDITION, &row.edition.to_le_bytes()[..]) } else { (0, &[][..]) };
    let flag = flag | if row.flags.has_dropped_idempotency { HAS_DROPPED_IDEMPOTENCY } else { 0 };
    let flag = flag | if row.converted.is_some() { IS_CONVERTED } else { 0 };
    let flag = flag | if row.converted.is_some_and(|it| it.cuts_records) { CUTS_RECORDS } else { 0 };
    let converted = Vec::from_iter(
        row.converted.iter().flat_map(|it| [it.bytes.all, it.bytes.in_tables]).flat_map(u64::to_le_bytes),
    );
    let archive = [edition, &converted, &archive].concat();
    out.extend((archive.len() as u32 | flag).to_le_bytes());
    out.extend_from_slice(&archive);
    out.extend(checksum_of(&archive, flag).to_le_bytes());
    Ok(())
}

/// Takes a whole, undamaged row off the front.
fn decode(bytes: &mut &[u8]) -> Option<Row> {
    let (length, rest) = bytes.split_first_chunk()?;
    let length = u32::from_le_bytes(*length);
    let (archive, rest) = rest.split_at_checked((length & !FLAGS) as usize)?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let archive =
        Some(archive).filter(|archive| checksum_of(archive, length) == u64::from_le_bytes(*checksum))?;
    let stored = rkyv::from_bytes::<Stored, rancor::Error>(archive).ok()?;
    let edition = if length & HAS_EDITION == 0 { 0 } else { u32::from_le_bytes(*archive.first_chunk()?) };
    *bytes = rest;
    let front =
        archive.len().checked_sub(size_of::<ArchivedStored>() + size_of_val(&stored.high_subtrees[..]))?;
    let converted = archive[..front].last_chunk::<16>().filter(|_| length & IS_CONVERTED != 0).map(|bytes| {
        let bytes = u128::from_le_bytes(*bytes);
        let bytes = EventBytes { all: bytes as u64, in_tables: (bytes >> u64::BITS) as u64 };
        Converted { bytes, cuts_records: length & CUTS_RECORDS != 0 }
    });
    let mut row = Row { edition, converted, ..stored.into() };
    row.flags.has_dropped_idempotency = length & HAS_DROPPED_IDEMPOTENCY != 0;
    Some(row)
}

/// The catalog of one directory of segments.
#[derive(Debug)]
pub(super) struct Catalog {
    io: Arc<dyn Io>,
    path: PathBuf,
    /// Where the next row goes; none while the file cannot take one.
    end: Mutex<Option<u64>>,
}

impl Catalog {
    pub(super) fn new(io: Arc<dyn Io>, dir: &Path) -> Self {
        Self { io, path: dir.join(CATALOG_FILE), end: Mutex::default() }
    }

    /// Shows `visit` the rows up to the first damaged one. Whether those were all of the file.
    pub(super) fn read(&self, visit: impl FnMut(Row)) -> bool {
        let end = self.io.open(&self.path, OpenMode::Read).and_then(|file| read_rows(&*file, visit)).ok();
        *self.end.lock() = end;
        end.is_some()
    }

    /// Replaces the file by these rows.
    pub(super) fn rewrite(&self, rows: impl Iterator<Item = Row>) {
        self.write(|file, _| {
            // A crash must not bring back rows of segments that are gone.
            file.set_len(0).and_then(|()| file.sync())?;
            let (mut piece, mut end) = (HEAD.to_vec(), 0);
            for row in rows {
                encode(&row, &mut piece)?;
                if piece.len() >= PIECE_BYTES {
                    file.write_at(&piece, end)?;
                    end += std::mem::take(&mut piece).len() as u64;
                }
            }
            file.write_at(&piece, end).map(|()| Some(end + piece.len() as u64))
        });
    }

    /// Adds a row. One that cannot be written is left out.
    pub(super) fn append(&self, row: &Row) {
        self.write(|file, end| {
            let (Some(end), mut bytes) = (end, Vec::new()) else { return Ok(None) };
            let written = encode(row, &mut bytes).and_then(|()| file.write_at(&bytes, end));
            Ok(Some(end + written.map_or(0, |()| bytes.len() as u64)))
        });
    }

    /// Makes the next start read this segment's footer, unless a newer row follows. Durable, so its file can be replaced by another
    /// edition.
    pub(super) fn forget(&self, row: &Row) -> io::Result<()> {
        let (mut end, mut bytes) = (self.end.lock(), Vec::new());
        let file = self.io.open(&self.path, OpenMode::Buffered)?;
        encode(&Row { edition: UNKNOWN_EDITION, ..row.clone() }, &mut bytes)?;
        let write = |end| file.write_at(HEAD_WITH_CANCELLED, 0).and_then(|()| file.write_at(&bytes, end));
        *end = end
            .filter(|end| write(*end).and_then(|()| file.sync()).is_ok())
            .map(|end| end + bytes.len() as u64);
        if end.is_some() { Ok(()) } else { file.set_len(0).and_then(|()| file.sync()) }
    }

    /// Whether any row has been cancelled since the file was last written anew.
    pub(super) fn has_cancelled(&self) -> bool {
        let mut head = [0; HEAD.len()];
        self.io.open(&self.path, OpenMode::Read).and_then(|file| file.read_at(&mut head, 0)).is_err()
            || head != *HEAD
    }

    /// Runs `write`, which gets the file's end and gives the new one.
    fn write(&self, write: impl FnOnce(&dyn File, Option<u64>) -> io::Result<Option<u64>>) {
        let mut end = self.end.lock();
        let Ok(file) = self.io.open(&self.path, OpenMode::Buffered) else { return };
        *end = write(&*file, *end).unwrap_or_else(|error| {
            base::debug!(%error, path = %self.path.display(), "failed to write the segment catalog; it will be rebuilt at the next start");
            None
        });
    }
}

/// Gives the file's size, if all of it is rows.
fn read_rows(file: &dyn File, mut visit: impl FnMut(Row)) -> io::Result<u64> {
    let (size, mut head) = (file.len()?, [0; HEAD.len()]);
    file.read_at(&mut head, 0)?;
    let mut at = HEAD.len() as u64;
    let mut piece = vec![0; PIECE_BYTES];
    let mut is_readable = head == *HEAD || head == *HEAD_WITH_CANCELLED;
    while is_readable && at < size {
        let piece = &mut piece[..(size - at).min(PIECE_BYTES as u64) as usize];
        file.read_at(piece, at)?;
        let mut rest = &piece[..];
        std::iter::from_fn(|| decode(&mut rest)).for_each(&mut visit);
        is_readable = rest.len() < piece.len();
        at += (piece.len() - rest.len()) as u64;
    }
    if is_readable { Ok(size) } else { Err(io::ErrorKind::InvalidData.into()) }
}

#[cfg(test)]
mod tests {
    use base::sim::SimIo;
    use proptest::prelude::*;

    use super::*;

    fn row(n: u64) -> Row {
        let mut row = Row::from(Stored {
            id: n,
            positions: [n + 1, n + 2],
            feature_level: 7,
            segment_bytes: n + 3,
            log: [[n + 4, n + 5], [n + 6, n + 7]],
            timestamps_ms: [n + 8, n + 9],
            keys: n + 10,
            deletes: n + 11,
            raw_bytes: n + 12,
            file_bytes: n + 13,
            stored_bytes: n + 14,
            local_bytes: n + 15,
            keyless: n as u32,
            flags: [0, 1, 2, 3].map(|bit| n >> bit & 1 == 1),
            root_after: [1; 32],
            digest: [2; 32],
            high_subtrees: vec![[3; 32]; n as usize % 4],
            object: (n % 3 == 1).then_some((1, n, [4; 32])),
        });
        row.flags.has_dropped_idempotency = n % 5 == 1;
        let bytes = EventBytes { all: n + 16, in_tables: n + 17 };
        row.converted = (n % 7 == 1).then_some(Converted { bytes, cuts_records: n % 2 == 1 });
        row
    }

    #[test]
    fn a_file_that_an_earlier_release_has_tried_is_due_once_more() {
        for (n, edition) in (0..8).zip([0, 3].into_iter().cycle()) {
            let (row, mut bytes) = (Row { edition, converted: None, ..row(n) }, Vec::new());
            encode(&row, &mut bytes).unwrap();
            bytes[3] |= IS_CONVERTED.to_le_bytes()[3];
            assert_eq!(decode(&mut &bytes[..]), Some(row));
        }
    }

    #[test]
    fn damage_to_the_flag_of_cut_records_shows() {
        for number in 0..12 {
            let mut bytes = Vec::new();
            encode(&row(number), &mut bytes).unwrap();
            bytes[3] ^= CUTS_RECORDS.to_le_bytes()[3];
            assert_eq!(decode(&mut &bytes[..]), None);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn the_rows_before_a_damaged_byte_come_back(rows in 1u64..2_500, damaged in any::<prop::sample::Index>()) {
            let (io, dir) = (Arc::new(SimIo::new(1)), Path::new("/segments"));
            io.create_dir_all(dir).unwrap();
            let catalog = Catalog::new(io.clone(), dir);
            catalog.rewrite((0..rows - 1).map(row));
            catalog.append(&row(rows - 1));
            let mut read = Vec::new();
            prop_assert!(catalog.read(|row| read.push(row)));
            prop_assert!(read.drain(..).eq((0..rows).map(row)));

            let file = io.open(&catalog.path, OpenMode::Buffered).unwrap();
            let (at, mut byte) = (damaged.index(file.len().unwrap() as usize) as u64, [0]);
            file.read_at(&mut byte, at).unwrap();
            file.write_at(&[byte[0] ^ 0x10], at).unwrap();
            prop_assert!(!catalog.read(|row| read.push(row)));
            prop_assert!(read.len() < rows as usize && read.iter().zip(0..).all(|(read, n)| *read == row(n)));
        }
    }
}
