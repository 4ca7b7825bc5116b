//! Drops the fields that a block has had before: most of a JSON event repeats, and comparing is cheaper than cutting pieces.
//!
//! A field ends behind a comma, where no word or escape goes on, so its pieces do not depend on its neighbours.

use super::pieces::CHUNK_BYTES;
use crate::bits::places_of;

const SHORT_SLOTS: usize = 1 << 11;
const LONG_SLOTS: usize = 1 << 9;

/// A field up to this size is compared and copied without a branch: whether it is new cannot be predicted.
const SHORT_BYTES: usize = 32;

/// From the place `SHORT_BYTES - n` on, the mask that keeps `n` bytes.
static KEEP: [[u8; SHORT_BYTES]; 2] = [[0xff; SHORT_BYTES], [0; SHORT_BYTES]];

/// The last field of each hash.
pub(super) struct SeenFields<'a> {
    /// Padded with zeros, which belong to no word.
    short: Box<[[u64; 4]; SHORT_SLOTS]>,
    long: Box<[&'a [u8]; LONG_SLOTS]>,
    last_line: &'a [u8],
    new: Vec<u8>,
}

impl<'a> SeenFields<'a> {
    pub(super) fn new() -> Self {
        Self {
            short: Box::new([[0; 4]; SHORT_SLOTS]),
            long: Box::new([&[]; LONG_SLOTS]),
            last_line: &[],
            new: Vec::new(),
        }
    }

    /// The fields of a line, except for some that were given before.
    pub(super) fn new_part(&mut self, line: &'a [u8]) -> &[u8] {
        let line = &line[shared_fields_bytes(std::mem::replace(&mut self.last_line, line), line)..];
        if self.new.len() < line.len() {
            self.new.resize(line.len(), 0);
        }
        let (short, long, new) = (&mut *self.short, &mut *self.long, &mut self.new[..]);
        let (mut start, mut len) = (0, 0);
        for at in (0..line.len()).step_by(CHUNK_BYTES) {
            // The last chunk overlaps the one before it.
            let Some(chunk) = line[at..].first_chunk::<CHUNK_BYTES>().or(line.last_chunk()) else { break };
            let mut commas = places_of(b',', chunk) >> (at + CHUNK_BYTES).saturating_sub(line.len());
            while commas != 0 {
                let end = at + commas.trailing_zeros() as usize + 1;
                commas &= commas - 1;
                len += match line[start..].first_chunk() {
                    Some(window) if end - start <= SHORT_BYTES => {
                        new[len..][..SHORT_BYTES].copy_from_slice(window);
                        std::hint::select_unpredictable(
                            is_new_short(short, window, end - start),
                            end - start,
                            0,
                        )
                    }
                    _ => copy_if_new(long, &line[start..end], &mut new[len..]),
                };
                start = end;
            }
        }
        len += copy_if_new(long, &line[start..], &mut new[len..]);
        &new[..len]
    }
}

/// The size of some whole fields with which both lines begin, such as the resource of OpenTelemetry's events.
#[inline]
fn shared_fields_bytes(before: &[u8], line: &[u8]) -> usize {
    let chunks = before.as_chunks::<SHORT_BYTES>().0.iter().zip(line.as_chunks::<SHORT_BYTES>().0);
    let same_bytes = SHORT_BYTES * chunks.take_while(|(before, own)| before == own).count();
    line[..same_bytes].iter().rposition(|byte| *byte == b',').map_or(0, |comma| comma + 1)
}

/// Notes the field that takes the first `len` bytes of a window.
#[inline(always)]
fn is_new_short(seen: &mut [[u64; 4]; SHORT_SLOTS], window: &[u8; SHORT_BYTES], len: usize) -> bool {
    let mask = &KEEP.as_flattened()[SHORT_BYTES - len..][..SHORT_BYTES];
    let field @ [a, b, c, d] = [0, 8, 16, 24].map(|at| word(window, at) & word(mask, at));
    let before = std::mem::replace(&mut seen[slot([a ^ d, b, c], SHORT_SLOTS)], field);
    (before[0] ^ a) | (before[1] ^ b) | (before[2] ^ c) | (before[3] ^ d) != 0
}

/// Notes a field of any size. Returns how many bytes were copied.
#[inline(always)]
fn copy_if_new<'a>(seen: &mut [&'a [u8]; LONG_SLOTS], field: &'a [u8], out: &mut [u8]) -> usize {
    let last = field.len().saturating_sub(8);
    let words = [word(field, last / 2) ^ last as u64, word(field, last.saturating_sub(8)), word(field, last)];
    if std::mem::replace(&mut seen[slot(words, LONG_SLOTS)], field) == field {
        return 0;
    }
    out[..field.len()].copy_from_slice(field);
    field.len()
}

#[inline(always)]
fn word(bytes: &[u8], at: usize) -> u64 {
    bytes[at..].first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

#[inline(always)]
fn slot([a, b, c]: [u64; 3], slots: usize) -> usize {
    let mixed = a ^ b.rotate_left(21) ^ c.rotate_left(37);
    (mixed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - slots.ilog2())) as usize
}
