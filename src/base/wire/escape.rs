//! Puts escapes into quoted strings, 16 bytes at a time where the processor has SSSE3.
//!
//! A JSON event inside a string has a quote in every five bytes, so searching for the next one gains nothing. One shuffle,
//! chosen by the places of the quotes, moves eight bytes apart without a branch.

use super::json::plain_bytes;

const SHORT_BYTES: usize = 64;

/// Appends the inside of a JSON string, exactly as `serde_json` writes it.
pub fn write_json(out: &mut Vec<u8>, text: &str) {
    write::<true>(out, text.as_bytes());
}

/// Appends the inside of a string in an event that the server writes. Bytes that are no UTF-8 stay, and backspace and form
/// feed are spelled `\u0008` and `\u000c`.
pub fn write_event_text(out: &mut Vec<u8>, mut text: &[u8]) {
    while let Some(at) = memchr::memchr2(0x08, 0x0c, text) {
        write::<true>(out, &text[..at]);
        out.extend_from_slice(if text[at] == 0x08 { b"\\u0008" } else { b"\\u000c" });
        text = &text[at + 1..];
    }
    write::<true>(out, text);
}

/// Appends the inside of a quoted CSV cell (RFC 4180).
pub fn write_csv(out: &mut Vec<u8>, text: &str) {
    write::<false>(out, text.as_bytes());
}

#[inline]
fn write<const IS_JSON: bool>(out: &mut Vec<u8>, text: &[u8]) {
    // Most cells and names are short, and need no escape.
    if text.len() <= SHORT_BYTES && plain_bytes(text) == text.len() {
        return out.extend_from_slice(text);
    }
    #[cfg(target_arch = "x86_64")]
    if x86::is_available() {
        #[allow(unsafe_code)]
        // SAFETY: the processor has the features that the function is compiled for.
        return unsafe { x86::write::<IS_JSON>(out, text) };
    }
    write_portably::<IS_JSON>(out, text);
}

fn write_portably<const IS_JSON: bool>(out: &mut Vec<u8>, mut rest: &[u8]) {
    loop {
        // Copying a whole word and taking part of it back beats a call to memcpy.
        if let Some(word) = rest.first_chunk::<8>() {
            let plain = plain_bytes(word);
            out.extend_from_slice(word);
            out.truncate(out.len() - word.len() + plain);
            rest = &rest[plain..];
            if plain == word.len() {
                continue;
            }
        }
        let Some((&byte, tail)) = rest.split_first() else { break };
        match byte {
            b'"' if !IS_JSON => out.extend_from_slice(b"\"\""),
            _ if !IS_JSON => out.push(byte),
            b'"' | b'\\' => out.extend_from_slice(&[b'\\', byte]),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0x08 => out.extend_from_slice(b"\\b"),
            0x0c => out.extend_from_slice(b"\\f"),
            ..b' ' => {
                let low = b"0123456789abcdef"[usize::from(byte & 15)];
                out.extend_from_slice(&[b'\\', b'u', b'0', b'0', b'0' + (byte >> 4), low]);
            }
            _ => out.push(byte),
        }
        rest = tail;
    }
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::{
        __m128i, _mm_cmpeq_epi8, _mm_cvtsi128_si64, _mm_min_epu8, _mm_movemask_epi8, _mm_set_epi64x,
        _mm_set1_epi8, _mm_shuffle_epi8, _mm_unpackhi_epi64, _mm_unpacklo_epi64,
    };

    /// For each mask of eight bytes, the shuffle that puts byte 8 before those that are set.
    static SPREAD: [[u8; 16]; 256] = {
        let (mut table, mut mask) = ([[8; 16]; 256], 0);
        while mask < 256 {
            let (mut from, mut to) = (0, 0);
            while from < 8 {
                to += mask >> from & 1;
                table[mask][to] = from;
                (from, to) = (from + 1, to + 1);
            }
            mask += 1;
        }
        table
    };

    #[inline]
    pub(super) fn is_available() -> bool {
        is_x86_feature_detected!("ssse3") && is_x86_feature_detected!("popcnt")
    }

    #[target_feature(enable = "ssse3,popcnt")]
    pub(super) fn write<const IS_JSON: bool>(out: &mut Vec<u8>, text: &[u8]) {
        let (chunks, tail) = text.as_chunks();
        let mut padded = [b' '; 16];
        padded[..tail.len()].copy_from_slice(tail);
        let mark = _mm_set1_epi8(if IS_JSON { b'\\' } else { b'"' } as i8);
        for at in 0..=chunks.len() {
            let chunk = chunks.get(at).unwrap_or(&padded);
            let bytes = load(chunk);
            if IS_JSON && controls(bytes) != 0 {
                super::write_portably::<IS_JSON>(out, chunk);
                continue;
            }
            let [low, high, ..] =
                (places(bytes, b'"') | if IS_JSON { places(bytes, b'\\') } else { 0 }).to_le_bytes();
            push(out, _mm_unpacklo_epi64(bytes, mark), &SPREAD[usize::from(low)], 8 + low.count_ones());
            push(out, _mm_unpackhi_epi64(bytes, mark), &SPREAD[usize::from(high)], 8 + high.count_ones());
        }
        out.truncate(out.len() - (padded.len() - tail.len()));
    }

    /// Appends the first `count` bytes of a shuffle.
    #[inline]
    #[target_feature(enable = "ssse3")]
    fn push(out: &mut Vec<u8>, bytes: __m128i, shuffle: &[u8; 16], count: u32) {
        let bytes = _mm_shuffle_epi8(bytes, load(shuffle));
        let (low, high) = (_mm_cvtsi128_si64(bytes), _mm_cvtsi128_si64(_mm_unpackhi_epi64(bytes, bytes)));
        let end = out.len() + count as usize;
        out.extend_from_slice([low.to_le_bytes(), high.to_le_bytes()].as_flattened());
        out.truncate(end);
    }

    #[inline]
    #[target_feature(enable = "ssse3")]
    fn load(bytes: &[u8; 16]) -> __m128i {
        let bytes = u128::from_le_bytes(*bytes);
        _mm_set_epi64x((bytes >> 64) as i64, bytes as i64)
    }

    /// A bit for each byte that equals `byte`.
    #[inline]
    #[target_feature(enable = "ssse3")]
    fn places(bytes: __m128i, byte: u8) -> u32 {
        _mm_movemask_epi8(_mm_cmpeq_epi8(bytes, _mm_set1_epi8(byte as i8))) as u32
    }

    /// A bit for each byte below a space.
    #[inline]
    #[target_feature(enable = "ssse3")]
    fn controls(bytes: __m128i) -> u32 {
        _mm_movemask_epi8(_mm_cmpeq_epi8(bytes, _mm_min_epu8(bytes, _mm_set1_epi8(0x1f)))) as u32
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_text() -> impl Strategy<Value = String> {
        prop_oneof![r#"([\x00-\x7f"\\]|\PC){0,60}"#, r#"["\\aé ]{0,80}"#, r#"("|a|b|c|d|e|"|f|g|\n){0,80}"#]
    }

    fn written(write: impl FnOnce(&mut Vec<u8>)) -> String {
        let mut out = b"\"".to_vec();
        write(&mut out);
        String::from_utf8(out).unwrap() + "\""
    }

    proptest! {
        #[test]
        fn json_is_written_as_serde_json_writes_it(text in any_text()) {
            let expected = serde_json::to_string(&text).unwrap();
            prop_assert_eq!(&written(|out| write_json(out, &text)), &expected);
            prop_assert_eq!(&written(|out| write_portably::<true>(out, text.as_bytes())), &expected);
        }

        #[test]
        fn event_text_is_escaped_byte_by_byte(text in prop::collection::vec(prop_oneof![0u8..40, any::<u8>()], 0..80)) {
            let escaped = |byte: &u8| match byte {
                b'"' | b'\\' | b'\n' | b'\r' | b'\t' => byte.escape_ascii().collect(),
                ..b' ' => format!("\\u{byte:04x}").into_bytes(),
                _ => vec![*byte],
            };
            let mut out = Vec::new();
            write_event_text(&mut out, &text);
            prop_assert_eq!(out, text.iter().flat_map(escaped).collect::<Vec<_>>());
        }

        #[test]
        fn csv_doubles_quotes_and_nothing_else(text in any_text()) {
            let expected = format!("\"{}\"", text.replace('"', "\"\""));
            prop_assert_eq!(&written(|out| write_csv(out, &text)), &expected);
            prop_assert_eq!(&written(|out| write_portably::<false>(out, text.as_bytes())), &expected);
        }
    }
}
