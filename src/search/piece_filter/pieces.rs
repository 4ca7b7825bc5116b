//! Cuts text into pieces, and says which bits a piece sets. Every rule in here is a part of the format.
//!
//! A word is a run of letters, digits, `_`, `.` and bytes above 127. It is cut into pieces of 8 bytes from its start.

use crate::bits::top_bits;

pub(super) const PIECE_BYTES: usize = 8;

/// The words of 64 bits in a span's filter.
pub(super) const ROWS_MAX: usize = 1_024;

/// Text is searched for pieces in chunks of this size, with one bit for each byte.
pub(super) const CHUNK_BYTES: usize = 64;

/// Short events are cut into pieces in batches of this size.
pub(super) const BATCH_BYTES: usize = 4 << 10;

const TOP_BITS: u64 = 0x8080_8080_8080_8080;

/// A byte as pieces have it: 0 between words, and otherwise in lower case with the top bit set.
#[inline]
pub(super) const fn fold(byte: u8) -> u8 {
    // No branches, so that the compiler can vectorize loops over this.
    let is_letter = (byte | 0x20).wrapping_sub(b'a') < 26;
    let is_other = (byte.wrapping_sub(b'0') < 10) | (byte >= 0x80) | (byte == b'_') | (byte == b'.');
    (byte | 0xA0) & (is_letter as u8).wrapping_neg() | (byte | 0x80) & (is_other as u8).wrapping_neg()
}

/// The piece that consists of at most 8 folded bytes.
pub(super) fn piece_of(folded: &[u8]) -> u64 {
    folded.iter().rev().fold(0, |piece, byte| piece << 8 | u64::from(*byte))
}

/// The row of a piece in a filter of [`ROWS_MAX`] rows, and its 5 bits there.
#[inline]
pub(super) const fn place(piece: u64) -> (usize, u64) {
    let product = (piece ^ 0x243f_6a88_85a3_08d3) as u128 * 0x9e37_79b9_7f4a_7c15;
    let hash = (product as u64 ^ (product >> 64) as u64).wrapping_mul(0xd6e8_feb8_6659_fd93);
    let bits = TWO_BITS[(hash >> 42) as usize % 4_096] | TWO_BITS[(hash >> 30) as usize % 4_096];
    ((hash >> 54) as usize, bits | 1 << (hash >> 24 & 63))
}

static TWO_BITS: [u64; 4_096] = {
    let (mut table, mut at) = ([0; 4_096], 0);
    while at < table.len() {
        table[at] = 1 << (at % 64) | 1 << (at / 64);
        at += 1;
    }
    table
};

/// Visits the pieces of `text` in order, and leaves `text` empty.
#[inline]
pub(super) fn drain_pieces(text: &mut Vec<u8>, mut visit: impl FnMut(u64)) {
    text.resize(text.len().next_multiple_of(CHUNK_BYTES) + PIECE_BYTES, 0);
    text.iter_mut().for_each(|byte| *byte = fold(*byte));
    let (mut rest, mut before) = (&text[..], (0, 0));
    while let Some(chunk) = rest.first_chunk::<{ CHUNK_BYTES + PIECE_BYTES }>() {
        let bytes_at = |at: usize| u64::from_le_bytes(*chunk[at..].first_chunk().unwrap_or(&[0; 8]));
        let words = chunk.first_chunk().map_or(0, top_bits);
        let mut starts = piece_starts(words, before);
        before = (words, starts);
        while starts != 0 {
            let bytes = bytes_at(starts.trailing_zeros() as usize % CHUNK_BYTES);
            let gaps = !bytes & TOP_BITS;
            visit(bytes & (gaps ^ gaps.wrapping_sub(1)));
            starts &= starts - 1;
        }
        rest = &rest[CHUNK_BYTES..];
    }
    text.clear();
}

/// The bytes of a chunk at which pieces start, given those that belong to `words`, and both masks of the chunk before.
#[inline]
fn piece_starts(words: u64, (words_before, starts_before): (u64, u64)) -> u64 {
    // The bytes that have 8 bytes of their word in front of them.
    let both = u128::from(words) << 64 | u128::from(words_before);
    let long = [1, 2, 4, 1].iter().fold(both, |long, shift| long & long << shift);
    let mut long = (long >> 64) as u64;
    let mut starts = words & !(words << 1 | words_before >> 63) | starts_before >> 56 & long;
    for shift in [8, 16, 32] {
        starts |= starts << shift & long;
        long &= long << shift;
    }
    starts
}
