//! SHA-256 of two messages at a time, with x86's SHA instructions.
//!
//! Each of those waits for the one before it, so one message leaves the unit half idle, and a second one is hashed in the gaps.

use std::arch::x86_64::{
    __m128i, _MM_HINT_T1, _mm_add_epi32, _mm_alignr_epi8, _mm_extract_epi64, _mm_prefetch, _mm_set_epi32,
    _mm_set_epi64x, _mm_sha256msg1_epu32, _mm_sha256msg2_epu32, _mm_sha256rnds2_epu32, _mm_shuffle_epi8,
    _mm_shuffle_epi32,
};

use super::blocks::{Padded, ROUND_CONSTANTS, ShortGroup};
use crate::{Hash, sha256::INITIAL};

/// Messages that are padded before any of them is hashed.
const GROUP_MESSAGES: usize = 64;

/// Longer messages count as equally long.
const PAIRED_BLOCKS_MAX: usize = 47;

/// The working variables as the instructions want them: A, B, E, F and C, D, G, H.
type State = [__m128i; 2];

#[inline]
pub(super) fn is_available() -> bool {
    is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1")
}

#[target_feature(enable = "sha,sse4.1")]
pub(super) fn hash_each<M: AsRef<[u8]>>(messages: &[M], out: &mut Vec<Hash>) {
    for (number, group) in messages.chunks(GROUP_MESSAGES).enumerate() {
        let mut padded = [Padded::EMPTY; GROUP_MESSAGES];
        padded.iter_mut().zip(group).for_each(|(padded, message)| padded.fill(message.as_ref()));
        let start = out.len();
        out.resize(start + group.len(), Hash::default());
        let next = &messages[number * GROUP_MESSAGES + group.len()..];
        hash_group(&padded[..group.len()], next, &mut out[start..]);
    }
}

#[target_feature(enable = "sha,sse4.1")]
pub(super) fn hash_two_blocks(group: &ShortGroup, count: usize, out: &mut Vec<Hash>) {
    let end = out.len() + count;
    for [first, second] in &group.as_chunks().0[..count.div_ceil(2)] {
        let mut states = [initial(); 2];
        for (first, second) in first.iter().zip(second) {
            states = compress(states, [first, second]);
        }
        out.extend([digest(states[0]), digest(states[1])]);
    }
    out.truncate(end);
}

/// Meanwhile loads the `next` messages, which have mostly left the caches since they came.
#[target_feature(enable = "sha,sse4.1")]
fn hash_group<M: AsRef<[u8]>>(messages: &[Padded<'_>], next: &[M], out: &mut [Hash]) {
    // By number of blocks: the message that waits for a partner.
    let mut waiting = [None::<usize>; PAIRED_BLOCKS_MAX + 1];
    for (second, message) in messages.iter().enumerate() {
        let ahead = next.get(second).map_or(&[][..], AsRef::as_ref);
        for line in ahead.chunks(64).take(PAIRED_BLOCKS_MAX) {
            _mm_prefetch::<_MM_HINT_T1>(line.as_ptr().cast());
        }
        let place = &mut waiting[message.blocks.min(PAIRED_BLOCKS_MAX)];
        match place.take() {
            Some(first) => [out[first], out[second]] = hash_padded(&messages[first], message),
            None => *place = Some(second),
        }
    }
    let mut rest = waiting.into_iter().flatten();
    while let Some(first) = rest.next() {
        match rest.next() {
            Some(second) => [out[first], out[second]] = hash_padded(&messages[first], &messages[second]),
            None => out[first] = finish(initial(), &messages[first], 0),
        }
    }
}

#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn initial() -> State {
    let [a, b, c, d, e, f, g, h] = INITIAL;
    [vector([f, e, b, a]), vector([h, g, d, c])]
}

#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn hash_padded(first: &Padded<'_>, second: &Padded<'_>) -> [Hash; 2] {
    let mut states = [initial(); 2];
    let together = first.blocks.min(second.blocks);
    for number in 0..together {
        states = compress(states, [first.block(number), second.block(number)]);
    }
    if first.blocks == second.blocks {
        return [digest(states[0]), digest(states[1])];
    }
    [finish(states[0], first, together), finish(states[1], second, together)]
}

/// Hashes the blocks from `next` on alone.
#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn finish(mut state: State, message: &Padded<'_>, next: usize) -> Hash {
    for number in next..message.blocks {
        [state] = compress([state], [message.block(number)]);
    }
    digest(state)
}

#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn digest([abef, cdgh]: State) -> Hash {
    let mut hash = [0; 32];
    hash[..8].copy_from_slice(&_mm_extract_epi64::<1>(abef).to_be_bytes());
    hash[8..16].copy_from_slice(&_mm_extract_epi64::<1>(cdgh).to_be_bytes());
    hash[16..24].copy_from_slice(&_mm_extract_epi64::<0>(abef).to_be_bytes());
    hash[24..].copy_from_slice(&_mm_extract_epi64::<0>(cdgh).to_be_bytes());
    Hash(hash)
}

/// Section 6.2.2, for one block of each of `N` messages.
#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn compress<const N: usize>(before: [State; N], blocks: [&[u8; 64]; N]) -> [State; N] {
    let mut states = before;
    let mut schedules = [[vector([0; 4]); 4]; N];
    // Spelled out, so that the schedule stays in registers.
    macro_rules! four_rounds_each {
        ($($step:literal)*) => {$(
            for lane in 0..N {
                let [w0, w1, w2, w3] = schedules[lane];
                let words = match blocks[lane].as_chunks::<16>().0.get($step) {
                    Some(bytes) => big_endian_words(bytes),
                    None => {
                        let sum = _mm_add_epi32(_mm_sha256msg1_epu32(w0, w1), _mm_alignr_epi8::<4>(w3, w2));
                        _mm_sha256msg2_epu32(sum, w3)
                    }
                };
                schedules[lane] = [w1, w2, w3, words];
                let input = _mm_add_epi32(words, vector(ROUND_CONSTANTS[$step]));
                let [abef, cdgh] = states[lane];
                let cdgh = _mm_sha256rnds2_epu32(cdgh, abef, input);
                states[lane] = [_mm_sha256rnds2_epu32(abef, cdgh, _mm_shuffle_epi32::<0x0e>(input)), cdgh];
            }
        )*};
    }
    four_rounds_each!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
    for (state, before) in states.iter_mut().zip(before) {
        *state = [_mm_add_epi32(state[0], before[0]), _mm_add_epi32(state[1], before[1])];
    }
    states
}

/// Four words, the lowest first.
#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn vector(words: [u32; 4]) -> __m128i {
    _mm_set_epi32(words[3] as i32, words[2] as i32, words[1] as i32, words[0] as i32)
}

#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn big_endian_words(bytes: &[u8; 16]) -> __m128i {
    let all = i128::from_le_bytes(*bytes);
    let swap = vector([0x0001_0203, 0x0405_0607, 0x0809_0a0b, 0x0c0d_0e0f]);
    _mm_shuffle_epi8(_mm_set_epi64x((all >> 64) as i64, all as i64), swap)
}
