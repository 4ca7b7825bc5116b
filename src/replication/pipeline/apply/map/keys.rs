//! The key hashes of records in order: from memtables, or from the key tables of segments, which stubs keep too.

use std::{cmp::min, ops::Range};

use proof::{Hash, sha256_many::sha256_each};
use store::state::State;
use types::{
    Seq,
    error::{Code, Error, Result},
};

/// Records at a time: under a millisecond of work.
const PIECE_RECORDS: u64 = 8_192;

/// Records that one pass over a key table gives, 15 MiB. A segment of the default size takes one pass.
const WINDOW_RECORDS: u64 = 3 << 19;

/// The bytes of a key hash that a row of the map has.
const PREFIX_BYTES: usize = 10;

#[derive(Debug, Default)]
pub(super) struct KeyHashes {
    piece: Vec<Hash>,
    /// A key table is sorted by key. These are its hashes by position, from `window_start` on.
    window: Vec<[u8; PREFIX_BYTES]>,
    window_start: u64,
}

impl KeyHashes {
    /// The first hashes of a range of applied records, at least one. Only the bytes that the map uses are sure to be set.
    pub(super) fn next(&mut self, state: &State, range: Range<u64>) -> Result<&[Hash]> {
        let count = min(range.end - range.start, PIECE_RECORDS) as usize;
        self.piece.clear();
        if !self.window_range().contains(&range.start) {
            self.window = Vec::new();
            let span = state.span(Seq(range.start), count);
            let keys: Vec<_> = span.iter().map(|(_, _, op)| op.key).collect();
            sha256_each(&keys, &mut self.piece);
            if !span.is_empty() {
                return Ok(&self.piece);
            }
            self.read_window(state, range.start)?;
        }
        let prefixes = self.window[(range.start - self.window_start) as usize..].iter().take(count);
        self.piece.extend(prefixes.map(|prefix| {
            let mut hash = Hash([0; _]);
            hash.0[..PREFIX_BYTES].copy_from_slice(prefix);
            hash
        }));
        Ok(&self.piece)
    }

    fn window_range(&self) -> Range<u64> {
        self.window_start..self.window_start + self.window.len() as u64
    }

    fn read_window(&mut self, state: &State, start: u64) -> Result<()> {
        let segment = state.sealed().open_at(Seq(start))?.ok_or_else(|| {
            Error::new(Code::Internal, format!("record {start} is neither in memory nor in a segment"))
        })?;
        let end = min(segment.summary().end_seq.0, start + WINDOW_RECORDS);
        let mut window = vec![[0; PREFIX_BYTES]; (end - start) as usize];
        segment.visit_key_hashes(Seq(start)..Seq(end), |seq, hash| {
            window[(seq.0 - start) as usize].copy_from_slice(&hash.0[..PREFIX_BYTES]);
        })?;
        (self.window, self.window_start) = (window, start);
        Ok(())
    }
}
