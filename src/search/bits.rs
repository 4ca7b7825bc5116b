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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn top_bits_are_the_same_on_every_processor(chunk: [u8; 64]) {
            prop_assert_eq!(top_bits(&chunk), top_bits_portably(&chunk));
        }
    }
}
