//! JSON strings, many bytes at a time: most of the work of splitting events.

/// How many bytes at the start of `text` are no quote, backslash or control character.
#[must_use]
#[inline(always)]
pub fn plain_bytes(text: &[u8]) -> usize {
    let mut passed = 0;
    // Most strings end within one chunk, so the processor seldom mispredicts this loop.
    while cfg!(target_arch = "x86_64")
        && let Some(chunk) = text[passed..].first_chunk()
    {
        let plain = plain_in_chunk(chunk);
        if plain < chunk.len() {
            return passed + plain;
        }
        passed += chunk.len();
    }
    passed + plain_by_words(&text[passed..])
}

#[inline(always)]
fn plain_in_chunk(chunk: &[u8; 32]) -> usize {
    #[cfg(target_arch = "x86_64")]
    return chunk
        .as_chunks::<16>()
        .0
        .iter()
        .rev()
        .fold(0_u32, |bits, half| {
            use std::arch::x86_64::{
                _mm_cmpeq_epi8, _mm_loadu_si128, _mm_min_epu8, _mm_movemask_epi8, _mm_or_si128, _mm_set1_epi8,
            };
            #[allow(unsafe_code)]
            // SAFETY: every x86-64 has SSE2, `half` has the 16 bytes, and the load needs no alignment.
            let mask = unsafe {
                let bytes = _mm_loadu_si128(half.as_ptr().cast());
                let equal = |byte: u8| _mm_cmpeq_epi8(bytes, _mm_set1_epi8(byte.cast_signed()));
                let control = _mm_cmpeq_epi8(bytes, _mm_min_epu8(bytes, _mm_set1_epi8(0x1f)));
                _mm_movemask_epi8(_mm_or_si128(control, _mm_or_si128(equal(b'"'), equal(b'\\'))))
            };
            bits << 16 | mask.cast_unsigned()
        })
        .trailing_zeros() as usize;
    #[cfg(not(target_arch = "x86_64"))]
    plain_by_words(chunk)
}

#[inline(always)]
fn plain_by_words(text: &[u8]) -> usize {
    let mut rest = text;
    while let Some((word, tail)) = rest.split_first_chunk() {
        let plain = plain_in_word(*word);
        if plain < word.len() {
            return text.len() - rest.len() + plain;
        }
        rest = tail;
    }
    text.len() - rest.len() + rest.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' ')).count()
}

#[inline(always)]
fn plain_in_word(word: [u8; 8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    // Sets the high bit of the first byte that is below `bound`; the bits after that one mean nothing.
    let below = |word: u64, bound: u8| word.wrapping_sub(ONES * u64::from(bound)) & !word;
    let word = u64::from_le_bytes(word);
    let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    ((below(word, b' ') | equal(b'"') | equal(b'\\')) & (ONES << 7)).trailing_zeros() as usize / 8
}

/// Appends a text as a JSON string.
pub fn write_string(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    super::escape::write_json(out, text);
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn chunks_and_words_stop_at_the_same_byte(start in "[#-Z]{0,100}", rest: Vec<u8>, stop in r#"["\\\x00-\x20]?"#) {
            let text = [start.as_bytes(), stop.as_bytes(), &rest].concat();
            let expected = text.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' ')).count();
            prop_assert_eq!((plain_bytes(&text), plain_by_words(&text)), (expected, expected));
        }
    }
}
