//! The text of a JSON string, at the speed of a copy where its escapes are `\"` and `\\`, as those of JSON in a string are.

use super::json::plain_bytes;

/// Writes the text of the string that `json` begins within, after its opening quote, to the start of `out`. Gives the text's
/// length and what follows the closing quote; none for a string that is cut or invalid. The text may be no UTF-8.
///
/// `out` is at least as long as `json`.
pub fn unescape<'a>(mut json: &'a [u8], out: &mut [u8]) -> Option<(usize, &'a [u8])> {
    let mut len = 0;
    loop {
        let (read, written) = simple_run(json, &mut out[len..]);
        len += written;
        let (character, rest) = match &json[read..] {
            [b'"', rest @ ..] => return Some((len, rest)),
            [b'\\', rest @ ..] => escape(rest)?,
            _ => return None,
        };
        len += character.encode_utf8(&mut out[len..]).len();
        json = rest;
    }
}

/// The character of the escape whose backslash stands before `json`, and what follows the escape.
fn escape(json: &[u8]) -> Option<(char, &[u8])> {
    let (letter, rest) = json.split_first()?;
    let character = match letter {
        b'"' | b'\\' | b'/' => char::from(*letter),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        b'u' => {
            let (first, rest) = code_unit(rest)?;
            if let Some(character) = char::from_u32(first.into()) {
                return Some((character, rest));
            }
            let (second, rest) = code_unit(rest.strip_prefix(b"\\u")?)?;
            return Some((char::decode_utf16([first, second]).next()?.ok()?, rest));
        }
        _ => return None,
    };
    Some((character, rest))
}

fn code_unit(json: &[u8]) -> Option<(u16, &[u8])> {
    let (digits, rest) = json.split_first_chunk::<4>()?;
    let unit = digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)?))?;
    Some((unit as u16, rest))
}

/// Copies up to a quote, a control character or an escape that is left to the caller. Gives the bytes read and written.
#[inline]
fn simple_run(json: &[u8], out: &mut [u8]) -> (usize, usize) {
    let (read, written) = simple_blocks(json, out);
    let plain = plain_bytes(&json[read..]);
    out[written..][..plain].copy_from_slice(&json[read..][..plain]);
    (read + plain, written + plain)
}

/// As [`simple_run`], but only within whole blocks, and not at all without vector instructions.
#[inline]
fn simple_blocks(json: &[u8], out: &mut [u8]) -> (usize, usize) {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("ssse3") && is_x86_feature_detected!("popcnt") {
        #[allow(unsafe_code)]
        // SAFETY: the processor has the features that the function is compiled for.
        return unsafe { x86::simple_blocks(json, out) };
    }
    let _ = (json, out);
    (0, 0)
}

/// Of the backslashes in a mask, those that begin an escape: every other one of a run. `carry` is 1 when the first byte is
/// escaped. The subtraction tells runs that start at odd places from the others.
#[cfg(target_arch = "x86_64")]
#[inline(always)]
pub const fn escape_starts(backslashes: u64, carry: u64) -> u64 {
    const ODD: u64 = 0xaaaa_aaaa_aaaa_aaaa;
    let candidates = backslashes & !carry;
    ((candidates << 1 | ODD).wrapping_sub(candidates) ^ ODD) & backslashes
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::{
        _mm_cmpeq_epi8, _mm_cvtsi64_si128, _mm_cvtsi128_si64, _mm_min_epu8, _mm_movemask_epi8,
        _mm_set_epi64x, _mm_set1_epi8, _mm_shuffle_epi8, _mm_srli_si128,
    };

    use super::escape_starts;

    const BLOCK_BYTES: usize = 16;

    /// For each set of eight bytes to drop, the places of the others.
    static KEPT: [i64; 256] = {
        let mut table = [0; 256];
        let mut dropped = 0;
        while dropped < 256 {
            let mut place = 8;
            while place > 0 {
                place -= 1;
                if dropped >> place & 1 == 0 {
                    table[dropped] = table[dropped] << 8 | place;
                }
            }
            dropped += 1;
        }
        table
    };

    /// Masks have a bit for each byte of a block, the first one lowest.
    #[target_feature(enable = "ssse3,popcnt")]
    pub(super) fn simple_blocks(json: &[u8], out: &mut [u8]) -> (usize, usize) {
        // `carry` is 1 when the last block ended with the backslash of an escape.
        let (mut read, mut written, mut carry) = (0, 0, 0_u64);
        for block in json.as_chunks::<BLOCK_BYTES>().0 {
            let bytes = i128::from_le_bytes(*block);
            let bytes = _mm_set_epi64x((bytes >> 64) as i64, bytes as i64);
            let equal = |to| _mm_movemask_epi8(_mm_cmpeq_epi8(bytes, to)) as u64;
            let (quotes, backslashes) = (equal(_mm_set1_epi8(b'"' as i8)), equal(_mm_set1_epi8(b'\\' as i8)));
            let controls = equal(_mm_min_epu8(bytes, _mm_set1_epi8(0x1f)));
            let escapes = escape_starts(backslashes, carry);
            let escaped = escapes << 1 | carry;
            let stops = (controls | quotes & !escaped | escaped & !(quotes | backslashes)) & 0xffff;

            let room = &mut out[written..][..BLOCK_BYTES];
            let (low, high) = (escapes as u8, (escapes >> 8) as u8);
            let keep = |half, dropped: u8| {
                _mm_cvtsi128_si64(_mm_shuffle_epi8(half, _mm_cvtsi64_si128(KEPT[usize::from(dropped)])))
                    .to_le_bytes()
            };
            room[..8].copy_from_slice(&keep(bytes, low));
            room[low.count_zeros() as usize..][..8].copy_from_slice(&keep(_mm_srli_si128::<8>(bytes), high));
            if stops != 0 {
                let stop = stops.trailing_zeros();
                read += stop as usize;
                written += (stop - (escapes & ((1 << stop) - 1)).count_ones()) as usize;
                carry = escaped >> stop & 1;
                break;
            }
            read += BLOCK_BYTES;
            written += BLOCK_BYTES - escapes.count_ones() as usize;
            carry = escapes >> 15;
        }
        // An escape that has begun is the caller's.
        (read - carry as usize, written)
    }
}
