//! Finds the end of a valid object or array, 64 bytes at a time. Whatever else a text may be is left to the scanner.
//!
//! Masks with a bit for each byte tell what lies within strings, as in Langdale and Lemire's "Parsing Gigabytes of JSON per
//! Second". The bytes outside, and each opening quote, go through a state machine that takes one shift for a step.

use std::arch::x86_64::{
    _mm_clmulepi64_si128, _mm_cvtsi64_si128, _mm_cvtsi128_si64, _mm_set1_epi8, _mm256_cmpeq_epi8,
    _mm256_loadu_si256, _mm256_min_epu8, _mm256_movemask_epi8, _mm256_set1_epi8,
};

use base::wire::unescape::escape_starts;

use super::Scanner;

const BLOCK_BYTES: usize = 64;

// What is expected. A state is the place of its successor in a row of `STEPS`, and 0 is the state after an error.
const FIRST_NAME: u64 = 6;
const NAME: u64 = 12;
const COLON: u64 = 18;
const MEMBER: u64 = 24;
const AFTER_MEMBER: u64 = 30;
const FIRST_ELEMENT: u64 = 36;
const ELEMENT: u64 = 42;
const AFTER_ELEMENT: u64 = 48;
const STATE_MASK: u64 = 63;

const VALUE_STEP: u64 = AFTER_MEMBER << MEMBER | AFTER_ELEMENT << FIRST_ELEMENT | AFTER_ELEMENT << ELEMENT;

/// The row of each byte that needs no more than a step.
static STEPS: [u64; 256] = {
    let mut steps = [0; 256];
    steps[b'"' as usize] = VALUE_STEP | COLON << FIRST_NAME | COLON << NAME;
    steps[b':' as usize] = MEMBER << COLON;
    steps[b',' as usize] = NAME << AFTER_MEMBER | ELEMENT << AFTER_ELEMENT;
    let (mut stay, mut state) = (0, FIRST_NAME);
    while state <= AFTER_ELEMENT {
        stay |= state << state;
        state += 6;
    }
    steps[b' ' as usize] = stay;
    steps[b'\t' as usize] = stay;
    steps[b'\r' as usize] = stay;
    steps[b'\n' as usize] = stay;
    steps
};

/// The length of the object or array that `text` begins with. None says nothing about the text.
#[inline]
pub(super) fn valid_container(text: &[u8]) -> Option<usize> {
    let is_worth_it = text.len() >= BLOCK_BYTES && matches!(text[0], b'{' | b'[');
    let has_features = || {
        is_x86_feature_detected!("avx2")
            && is_x86_feature_detected!("bmi1")
            && is_x86_feature_detected!("bmi2")
            && is_x86_feature_detected!("pclmulqdq")
    };
    #[allow(unsafe_code)]
    // SAFETY: the processor has the features that the function is compiled for.
    if is_worth_it && has_features() { unsafe { scan(text) } } else { None }
}

#[target_feature(enable = "avx2,bmi1,bmi2,pclmulqdq")]
fn scan(text: &[u8]) -> Option<usize> {
    // The text is taken for an element. `outer` has a 1, and below it a bit for each open container: whether it is a member.
    let (mut state, mut outer) = (ELEMENT, 1_u64);
    let (mut escape_carry, mut string_carry, mut all_high, mut scalar_end) = (0, 0, 0, 0_usize);
    for start in (0..text.len()).step_by(BLOCK_BYTES) {
        // The last block overlaps the one before it.
        let overlap = (start + BLOCK_BYTES).saturating_sub(text.len());
        let block: &[u8; BLOCK_BYTES] = text[start - overlap..].first_chunk()?;
        let [quotes, backslashes, controls, high] = masks(block).map(|mask| mask >> overlap);
        let escapes = escape_starts(backslashes, escape_carry);
        let escaped = escapes << 1 | escape_carry;
        let delimiters = quotes & !escaped;
        // From each opening quote to before its closing one.
        let strings = running_parity(delimiters) ^ string_carry;
        (escape_carry, string_carry) = (escapes >> 63, (strings >> 63).wrapping_neg());
        all_high |= high;
        if controls & strings != 0 || !are_escapes(text, start, escaped & strings & !(quotes | backslashes)) {
            return None;
        }
        let from = |at: usize| u64::MAX.unbounded_shl(at.saturating_sub(start).min(BLOCK_BYTES) as u32);
        let mut tokens = (!(strings ^ delimiters) & from(scalar_end)) << overlap;
        while tokens != 0 {
            let place = tokens.trailing_zeros() as usize % BLOCK_BYTES;
            tokens &= tokens - 1;
            let step = STEPS[usize::from(block[place])];
            if step != 0 {
                state = step >> (state & STATE_MASK);
                continue;
            }
            let at = start - overlap + place;
            state = match (block[place], state & STATE_MASK) {
                (opener @ (b'{' | b'['), before @ (MEMBER | FIRST_ELEMENT | ELEMENT)) if outer >> 63 == 0 => {
                    outer = outer << 1 | u64::from(before == MEMBER);
                    if opener == b'{' { FIRST_NAME } else { FIRST_ELEMENT }
                }
                (b'}', FIRST_NAME | AFTER_MEMBER) | (b']', FIRST_ELEMENT | AFTER_ELEMENT) => {
                    let was_member = outer & 1 == 1;
                    outer >>= 1;
                    if outer == 1 {
                        return (all_high == 0 || str::from_utf8(&text[..=at]).is_ok()).then_some(at + 1);
                    }
                    if was_member { AFTER_MEMBER } else { AFTER_ELEMENT }
                }
                (first, before) => {
                    let mut scanner = Scanner { at: at + 1, ..Scanner::new(text, true) };
                    scanner.scalar(first).ok()?;
                    scalar_end = scanner.at;
                    tokens &= from(scalar_end) << overlap;
                    VALUE_STEP >> before
                }
            };
        }
        if state & STATE_MASK == 0 {
            return None;
        }
    }
    None
}

/// Whether the bytes of a mask, each of which follows a backslash, make valid escapes. Surrogates are left to the scanner.
#[inline(always)]
fn are_escapes(text: &[u8], start: usize, mut letters: u64) -> bool {
    while letters != 0 {
        let at = start + letters.trailing_zeros() as usize;
        letters &= letters - 1;
        if !matches!(text.get(at), Some(b'/' | b'b' | b'f' | b'n' | b'r' | b't'))
            && matches!(Scanner::new(text, true).code_unit(at - 1), None | Some(0xd800..0xe000))
        {
            return false;
        }
    }
    true
}

/// Quotes, backslashes, control characters, and bytes that are no ASCII.
#[inline]
#[target_feature(enable = "avx2")]
fn masks(block: &[u8; BLOCK_BYTES]) -> [u64; 4] {
    let mut masks = [0; 4];
    for (half, bytes) in block.as_chunks::<32>().0.iter().enumerate() {
        #[allow(unsafe_code)]
        // SAFETY: `bytes` has the 32 bytes, and the load needs no alignment.
        let bytes = unsafe { _mm256_loadu_si256(bytes.as_ptr().cast()) };
        let found = [
            _mm256_cmpeq_epi8(bytes, _mm256_set1_epi8(b'"' as i8)),
            _mm256_cmpeq_epi8(bytes, _mm256_set1_epi8(b'\\' as i8)),
            _mm256_cmpeq_epi8(bytes, _mm256_min_epu8(bytes, _mm256_set1_epi8(0x1f))),
            bytes,
        ];
        for (mask, found) in masks.iter_mut().zip(found) {
            *mask |= u64::from(_mm256_movemask_epi8(found) as u32) << (32 * half);
        }
    }
    masks
}

/// Each bit becomes the parity of itself and those below it.
#[inline]
#[target_feature(enable = "pclmulqdq")]
fn running_parity(bits: u64) -> u64 {
    _mm_cvtsi128_si64(_mm_clmulepi64_si128::<0>(_mm_cvtsi64_si128(bits as i64), _mm_set1_epi8(-1))) as u64
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index};

    use super::*;

    fn scanned(text: &[u8]) -> Option<usize> {
        let (value, is_valid) = Scanner::new(text, false).value_by_bytes().ok()?;
        is_valid.then_some(value.len())
    }

    fn object() -> impl Strategy<Value = String> {
        let string = r#""([a-z{:,]{1,30}|é|(\\["\\]){1,9}|\\[/bfnrt]|\\u00[0-9a-fA-F]{2}){0,4}""#;
        let scalar = r"true|false|null|-?(0|[1-9][0-9]{0,70})(\.[0-9]{1,3})?([eE][+-]?[0-9])?";
        let value = prop_oneof![string, scalar].prop_recursive(4, 24, 4, move |inner| {
            let member = (string, "[ \t\r\n]?", inner.clone())
                .prop_map(|(name, gap, value)| format!("{name}{gap}:{value}{gap}"));
            prop_oneof![
                prop::collection::vec(inner, 0..4).prop_map(|elements| format!("[{}]", elements.join(","))),
                prop::collection::vec(member, 0..4).prop_map(|members| format!("{{{}}}", members.join(", "))),
            ]
        });
        ("a{64,127}", value).prop_map(|(name, value)| format!(r#"{{"{name}":{value}}}"#))
    }

    proptest! {
        #[test]
        fn blocks_find_what_the_scanner_finds(
            object in object(),
            edits in prop::collection::vec((any::<Index>(), 0..2usize, prop::option::of(prop_oneof![
                prop::sample::select(&b"\"\\{}[],: \n\x1fu0-.e\xc3"[..]),
                any::<u8>(),
            ])), 40),
        ) {
            if is_x86_feature_detected!("avx2") {
                prop_assert_eq!(valid_container(object.as_bytes()), Some(object.len()));
            }
            for (at, removed, inserted) in edits {
                let (mut text, at) = (object.repeat(2).into_bytes(), 60 + at.index(object.len() - 60));
                text.splice(at..at + removed, inserted);
                for text in [&text[..], &text[..object.len()], &text[..at]] {
                    if let Some(len) = valid_container(text) {
                        prop_assert_eq!(Some(len), scanned(text), "{}", text.escape_ascii());
                    }
                }
            }
        }
    }

    #[test]
    fn deep_nesting_and_surrogates_are_left_to_the_scanner() {
        let deep = |depth| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        for text in [deep(64), deep(200), format!(r#"["\ud83d\ude00"{:64}]"#, "")] {
            assert_eq!(
                (valid_container(text.as_bytes()), scanned(text.as_bytes())),
                (None, Some(text.len()))
            );
        }
    }
}
