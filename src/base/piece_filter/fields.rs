//! Drops the fields that a block has had before: most of a JSON event repeats, and comparing is cheaper than cutting pieces.
//!
//! A field ends behind a comma, where no word or escape goes on, so its pieces do not depend on its neighbours.

use super::pieces::{CHUNK_BYTES, top_bits};

const SLOT_BITS: u32 = 12;

/// A shorter field is joined to the next one.
const FIELD_BYTES_MIN: usize = 8;

/// The last field of each hash.
pub(super) struct SeenFields<'a>(Vec<&'a [u8]>);

impl<'a> SeenFields<'a> {
    pub(super) fn new() -> Self {
        Self(vec![&[]; 1 << SLOT_BITS])
    }

    /// Appends the fields of a line, except for some that were appended before.
    #[inline]
    pub(super) fn append_new(&mut self, line: &'a [u8], out: &mut Vec<u8>) {
        let mut start = 0;
        for at in (0..line.len()).step_by(CHUNK_BYTES) {
            // The last chunk overlaps the one before it.
            let Some(chunk) = line[at..].first_chunk::<CHUNK_BYTES>().or(line.last_chunk()) else { break };
            let mut commas = commas(chunk) >> (at + CHUNK_BYTES).saturating_sub(line.len());
            while commas != 0 {
                let end = at + commas.trailing_zeros() as usize + 1;
                commas &= commas - 1;
                if end - start >= FIELD_BYTES_MIN {
                    self.append_if_new(&line[start..end], out);
                    start = end;
                }
            }
        }
        self.append_if_new(&line[start..], out);
    }

    #[inline(always)]
    fn append_if_new(&mut self, field: &'a [u8], out: &mut Vec<u8>) {
        if let Some(last) = field.len().checked_sub(FIELD_BYTES_MIN) {
            let word = |at: usize| u64::from_le_bytes(*field[at..].first_chunk().unwrap_or(&[0; 8]));
            let mixed = word(0) ^ word(last / 2).rotate_left(21) ^ word(last).rotate_left(37) ^ last as u64;
            let slot = mixed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - SLOT_BITS);
            if std::mem::replace(&mut self.0[slot as usize], field) == field {
                return;
            }
        }
        out.extend_from_slice(field);
    }
}

#[inline]
fn commas(chunk: &[u8; CHUNK_BYTES]) -> u64 {
    let mut marks = [0; CHUNK_BYTES];
    marks.iter_mut().zip(chunk).for_each(|(mark, byte)| *mark = u8::from(*byte == b',').wrapping_neg());
    top_bits(&marks)
}
