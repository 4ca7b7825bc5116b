//! Bytes as bits: a word of packed codes, or a bit for each of 64 bytes, so that a loop can go from one marked byte to the next.

/// The top bit of each byte.
#[inline(always)]
pub fn top_bits(chunk: &[u8; 64]) -> u64 {
    #[cfg(target_arch = "x86_64")]
    return chunk.as_chunks::<16>().0.iter().rev().fold(0, |bits, bytes| {
        use std::arch::x86_64::{_mm_loadu_si128, _mm_movemask_epi8};
        #[allow(unsafe_code)]
        // SAFETY: every x86-64 has SSE2, `bytes` has the 16 bytes, and the load needs no alignment.
        let mask = unsafe { _mm_movemask_epi8(_mm_loadu_si128(bytes.as_ptr().cast())) };
        bits << 16 | mask as u64
    });
    #[cfg(not(target_arch = "x86_64"))]
    top_bits_portably(chunk)
}

#[cfg(any(test, not(target_arch = "x86_64")))]
#[inline]
fn top_bits_portably(chunk: &[u8; 64]) -> u64 {
    // The product gathers the top bits of 8 bytes in its highest byte.
    let gather =
        |bytes| (u64::from_le_bytes(bytes) & 0x8080_8080_8080_8080).wrapping_mul(0x0002_0408_1020_4081) >> 56;
    chunk.as_chunks().0.iter().rev().fold(0, |bits, bytes| bits << 8 | gather(*bytes))
}

/// The places of a byte.
#[inline(always)]
pub fn places_of(byte: u8, chunk: &[u8; 64]) -> u64 {
    let mut marks = [0; 64];
    marks.iter_mut().zip(chunk).for_each(|(mark, own)| *mark = if *own == byte { 0xff } else { 0 });
    top_bits(&marks)
}

/// Eight bytes from `at` on, with zeros past the end.
#[inline(always)]
pub fn word_at(packed: &[u8], at: usize) -> u64 {
    match packed.get(at..).and_then(<[u8]>::first_chunk) {
        Some(bytes) => u64::from_le_bytes(*bytes),
        None => last_word_at(packed, at),
    }
}

#[cold]
fn last_word_at(packed: &[u8], at: usize) -> u64 {
    packed.iter().skip(at).rev().fold(0, |word, byte| word << 8 | u64::from(*byte))
}

/// Reads `count` codes of 1 to 16 bits each, the lowest bit first. Codes past the end are zero.
pub fn plain_codes(packed: &[u8], width: usize, count: usize) -> Vec<u16> {
    let mut eights = vec![[0; 8]; count.div_ceil(8)];
    // The compiler makes a loop of its own for each constant.
    match width {
        1 => read_eights(packed, 1, &mut eights),
        2 => read_eights(packed, 2, &mut eights),
        3 => read_eights(packed, 3, &mut eights),
        4 => read_eights(packed, 4, &mut eights),
        5 => read_eights(packed, 5, &mut eights),
        _ => read_eights(packed, width, &mut eights),
    }
    let mut codes = eights.into_flattened();
    codes.truncate(count);
    codes
}

#[inline(always)]
fn read_eights(packed: &[u8], width: usize, eights: &mut [[u16; 8]]) {
    for (number, eight) in eights.iter_mut().enumerate() {
        let at = number * width;
        let words = [word_at(packed, at), word_at(packed, at + width / 2) >> (width % 2 * 4)];
        for (place, code) in eight.iter_mut().enumerate() {
            *code = (words[place / 4] >> (place % 4 * width) & ((1 << width) - 1)) as u16;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn top_bits_are_the_same_on_every_processor(chunk: [u8; 64]) {
            prop_assert_eq!(top_bits(&chunk), top_bits_portably(&chunk));
        }

        #[test]
        fn plain_codes_of_every_width_are_their_bits(packed: Vec<u8>, width in 1..=16_usize, count in 0..=40_usize) {
            let bit = |at: usize| packed.get(at / 8).map_or(0, |byte| u16::from(byte >> (at % 8) & 1));
            let code = |row: usize| (0..width).map(|at| bit(row * width + at) << at).sum::<u16>();
            prop_assert_eq!(plain_codes(&packed, width, count), Vec::from_iter((0..count).map(code)));
        }
    }
}
