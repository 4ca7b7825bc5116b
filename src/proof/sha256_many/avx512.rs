//! SHA-256 of sixteen messages at a time, one in each lane of AVX-512.
//!
//! For processors without the SHA instructions, such as Skylake and Cascade Lake servers. A block in all lanes costs about as much
//! as one block does in the `sha2` crate there, so idle lanes lose nothing.
//!
//! Also for Intel's later processors and AMD's Zen 5. On Ice Lake and Zen 5, a block in all lanes costs as much as seven do with
//! the SHA instructions.

use std::arch::x86_64::{
    __m512i, _MM_HINT_T1, _mm_prefetch, _mm512_add_epi32, _mm512_mask_mov_epi32, _mm512_ror_epi32,
    _mm512_set1_epi32, _mm512_set4_epi32, _mm512_shuffle_epi8, _mm512_shuffle_i32x4, _mm512_srli_epi32,
    _mm512_ternarylogic_epi32, _mm512_unpackhi_epi32, _mm512_unpackhi_epi64, _mm512_unpacklo_epi32,
    _mm512_unpacklo_epi64,
};

use super::blocks::{Padded, ROUND_CONSTANTS, ShortGroup};
use crate::{Hash, sha256::INITIAL};

pub(super) const LANES: usize = 16;

/// Fewer messages gain too little to pay for the lower clock rate that wide vectors cause.
pub(super) const MESSAGES_MIN: usize = 4;

/// Truth tables for `_mm512_ternarylogic_epi32`.
const XOR: i32 = 0x96;
const CHOOSE: i32 = 0xca;
const MAJORITY: i32 = 0xe8;

/// The working variables A to H, of all lanes.
type State = [__m512i; 8];

#[inline]
pub(super) fn is_available() -> bool {
    is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512bw")
}

/// Whether full lanes are faster than the SHA instructions. They are not on AMD's processors before Zen 5, whose vector units
/// are half as wide. The features are not used: only AMD has SSE4a, and the other one came with Zen 5.
#[inline]
pub(super) fn outruns_sha_instructions() -> bool {
    !is_x86_feature_detected!("sse4a") || is_x86_feature_detected!("avx512vp2intersect")
}

/// A group of messages that would keep fewer than `busy_lanes_min` busy on average is left to the `sha2` crate.
#[target_feature(enable = "avx512f,avx512bw")]
pub(super) fn hash_each<M: AsRef<[u8]>>(messages: &[M], busy_lanes_min: usize, out: &mut Vec<Hash>) {
    let start = out.len();
    out.resize(start + messages.len(), Hash::default());
    // A group takes as long as its longest message.
    let mut order: Vec<usize> = (0..messages.len()).collect();
    order.sort_by_key(|&at| (messages[at].as_ref().len() + 8) / 64);
    for (number, group) in order.chunks(LANES).enumerate() {
        let mut padded = [Padded::EMPTY; LANES];
        padded.iter_mut().zip(group).for_each(|(padded, &at)| padded.fill(messages[at].as_ref()));
        let blocks = padded.iter().map(|message| message.blocks);
        if blocks.clone().sum::<usize>() < busy_lanes_min * blocks.max().unwrap_or(0) {
            group.iter().for_each(|&at| out[start + at] = Hash::of(messages[at].as_ref()));
            continue;
        }
        let next = order.iter().skip((number + 1) * LANES).take(LANES);
        let mut ahead = [&[][..]; LANES];
        ahead.iter_mut().zip(next).for_each(|(ahead, &at)| *ahead = messages[at].as_ref());
        for (&at, hash) in group.iter().zip(hash_group(&padded, &ahead)) {
            out[start + at] = hash;
        }
    }
}

#[target_feature(enable = "avx512f,avx512bw")]
pub(super) fn hash_two_blocks(group: &ShortGroup, count: usize, out: &mut Vec<Hash>) {
    let mut state = initial();
    for number in 0..2 {
        state = compress(&state, &group.each_ref().map(|blocks| &blocks[number]));
    }
    out.extend_from_slice(&digests(&state)[..count]);
}

/// Meanwhile loads the messages `ahead`, which have mostly left the caches since they came.
#[target_feature(enable = "avx512f,avx512bw")]
fn hash_group(messages: &[Padded<'_>; LANES], ahead: &[&[u8]; LANES]) -> [Hash; LANES] {
    let mut state = initial();
    for number in 0..messages.iter().map(|message| message.blocks).max().unwrap_or(0) {
        let (mut blocks, mut active) = ([&[0; 64]; LANES], 0);
        for (lane, message) in messages.iter().enumerate() {
            if number < message.blocks {
                blocks[lane] = message.block(number);
                active |= 1 << lane;
            }
            if let Some(byte) = ahead[lane].get(number * 64) {
                _mm_prefetch::<_MM_HINT_T1>(std::ptr::from_ref(byte).cast());
            }
        }
        let after = compress(&state, &blocks);
        for (words, after) in state.iter_mut().zip(after) {
            *words = _mm512_mask_mov_epi32(*words, active, after);
        }
    }
    digests(&state)
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn initial() -> State {
    INITIAL.map(|word| _mm512_set1_epi32(word as i32))
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn digests(state: &State) -> [Hash; LANES] {
    let mut rows = [state[0]; LANES];
    rows[..state.len()].copy_from_slice(state);
    let mut hashes = [Hash::default(); LANES];
    for (hash, row) in hashes.iter_mut().zip(transpose(&rows)) {
        #[allow(unsafe_code)]
        // SAFETY: both types are 64 bytes, and any bytes are valid for both.
        let bytes = unsafe { std::mem::transmute::<__m512i, [u8; 64]>(swap_bytes(row)) };
        hash.0.copy_from_slice(&bytes[..32]);
    }
    hashes
}

/// Section 6.2.2, for one block in each lane.
#[target_feature(enable = "avx512f,avx512bw")]
fn compress(before: &State, blocks: &[&[u8; 64]; LANES]) -> State {
    let mut rows = [before[0]; LANES];
    for (row, block) in rows.iter_mut().zip(blocks) {
        #[allow(unsafe_code)]
        // SAFETY: both types are 64 bytes, and any bytes are valid for both.
        let words = unsafe { std::mem::transmute::<[u8; 64], __m512i>(**block) };
        *row = swap_bytes(words);
    }
    let (mut state, mut schedule) = (*before, transpose(&rows));
    let add = |x, y| _mm512_add_epi32(x, y);
    let xor = |x, y, z| _mm512_ternarylogic_epi32::<XOR>(x, y, z);
    macro_rules! rotate {
        ($words:ident, $bits:literal) => {
            _mm512_ror_epi32::<$bits>($words)
        };
    }
    for (pass, constants) in ROUND_CONSTANTS.as_flattened().as_chunks::<16>().0.iter().enumerate() {
        // Spelled out, so that the schedule stays in registers.
        macro_rules! rounds {
            ($($step:literal)*) => {$(
                if pass > 0 {
                    let (x, y) = (schedule[($step + 1) & 15], schedule[($step + 14) & 15]);
                    let sigma0 = xor(rotate!(x, 7), rotate!(x, 18), _mm512_srli_epi32::<3>(x));
                    let sigma1 = xor(rotate!(y, 17), rotate!(y, 19), _mm512_srli_epi32::<10>(y));
                    schedule[$step] = add(add(schedule[$step], schedule[($step + 9) & 15]), add(sigma0, sigma1));
                }
                let [a, b, c, d, e, f, g, h] = state;
                let input = add(h, add(schedule[$step], _mm512_set1_epi32(constants[$step] as i32)));
                let sum1 = xor(rotate!(e, 6), rotate!(e, 11), rotate!(e, 25));
                let t1 = add(input, add(sum1, _mm512_ternarylogic_epi32::<CHOOSE>(e, f, g)));
                let sum0 = xor(rotate!(a, 2), rotate!(a, 13), rotate!(a, 22));
                let t2 = add(sum0, _mm512_ternarylogic_epi32::<MAJORITY>(a, b, c));
                state = [add(t1, t2), a, b, c, add(d, t1), e, f, g];
            )*};
        }
        rounds!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
    }
    for (words, before) in state.iter_mut().zip(before) {
        *words = add(*words, *before);
    }
    state
}

/// Between big-endian words and the processor's.
#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn swap_bytes(words: __m512i) -> __m512i {
    _mm512_shuffle_epi8(words, _mm512_set4_epi32(0x0c0d_0e0f, 0x0809_0a0b, 0x0405_0607, 0x0001_0203))
}

/// Word `n` of row `m` becomes word `m` of row `n`: first within each quarter of four rows, then the quarters themselves.
#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn transpose(rows: &[__m512i; LANES]) -> [__m512i; LANES] {
    let mut mixed = *rows;
    for four in mixed.as_chunks_mut::<4>().0 {
        let [a, b, c, d] = *four;
        let (ab_low, cd_low) = (_mm512_unpacklo_epi32(a, b), _mm512_unpacklo_epi32(c, d));
        let (ab_high, cd_high) = (_mm512_unpackhi_epi32(a, b), _mm512_unpackhi_epi32(c, d));
        *four = [
            _mm512_unpacklo_epi64(ab_low, cd_low),
            _mm512_unpackhi_epi64(ab_low, cd_low),
            _mm512_unpacklo_epi64(ab_high, cd_high),
            _mm512_unpackhi_epi64(ab_high, cd_high),
        ];
    }
    let even = |x, y| _mm512_shuffle_i32x4::<0b10_00_10_00>(x, y);
    let odd = |x, y| _mm512_shuffle_i32x4::<0b11_01_11_01>(x, y);
    let mut columns = mixed;
    for n in 0..4 {
        let [a, b, c, d] = [mixed[n], mixed[n + 4], mixed[n + 8], mixed[n + 12]];
        let (ab_even, cd_even, ab_odd, cd_odd) = (even(a, b), even(c, d), odd(a, b), odd(c, d));
        columns[n] = even(ab_even, cd_even);
        columns[n + 4] = even(ab_odd, cd_odd);
        columns[n + 8] = odd(ab_even, cd_even);
        columns[n + 12] = odd(ab_odd, cd_odd);
    }
    columns
}

/// These call the vector code directly, since most processors with the SHA instructions never reach it otherwise.
#[cfg(test)]
#[allow(unsafe_code)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::sha256::pad;

    proptest! {
        #[test]
        fn messages_of_any_lengths_are_hashed_as_the_sha2_crate_does(
            seed: u8,
            busy_lanes_min in prop_oneof![Just(0), Just(LANES / 2)],
            lengths in prop::collection::vec(prop_oneof![9 => 0..200usize, 1 => 0..3_000usize], 0..50),
        ) {
            let bytes: Vec<u8> = (0..100u8).flat_map(|n| Hash::of(&[seed, n]).0).collect();
            let messages: Vec<_> = lengths.iter().enumerate().map(|(at, &length)| &bytes[at..][..length]).collect();
            if is_available() {
                let mut hashes = vec![Hash::EMPTY_ROOT];
                // SAFETY: the processor has the features that the function is compiled for.
                unsafe { hash_each(&messages, busy_lanes_min, &mut hashes) };
                prop_assert_eq!(hashes[0], Hash::EMPTY_ROOT);
                prop_assert_eq!(&hashes[1..], messages.iter().map(|message| Hash::of(message)).collect::<Vec<_>>());
            }
        }

        #[test]
        fn messages_of_two_blocks_are_hashed_as_the_sha2_crate_does(messages: [[u8; 65]; LANES], count in 0..=LANES) {
            if is_available() {
                let mut hashes = Vec::new();
                // SAFETY: the processor has the features that the function is compiled for.
                unsafe { hash_two_blocks(&messages.each_ref().map(pad), count, &mut hashes) };
                prop_assert_eq!(hashes, messages[..count].iter().map(|message| Hash::of(message)).collect::<Vec<_>>());
            }
        }
    }
}
