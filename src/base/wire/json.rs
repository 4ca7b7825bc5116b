//! JSON strings, eight bytes at a time: most of the work of splitting events.

/// How many bytes at the start of `text` are no quote, backslash or control character.
#[must_use]
#[inline(always)]
pub fn plain_bytes(text: &[u8]) -> usize {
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
