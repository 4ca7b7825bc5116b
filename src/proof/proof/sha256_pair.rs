//! SHA-256 (FIPS 180-4) of two messages at a time.
//!
//! Each of x86's SHA instructions waits for the one before it, so one message leaves the unit half idle, and a second one is
//! hashed in the gaps. Only the node's own tree is built this way; verifiers use the `sha2` crate, as other processors do here.

use super::{Hash, sha256::sha256_two_blocks};

/// SHA-256 of each of two messages. Fastest where they are of about the same length.
#[inline]
pub fn sha256_pair(messages: [&[u8]; 2]) -> [Hash; 2] {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1") {
        #[allow(unsafe_code)]
        // SAFETY: the processor has the features that the function is compiled for.
        return unsafe { x86::hash(messages) };
    }
    messages.map(Hash::of)
}

/// Appends the SHA-256 of each message. Faster than pairs: messages of one length go side by side, and their paddings are
/// written long before they are read.
pub fn sha256_each<M: AsRef<[u8]>>(messages: &[M], out: &mut Vec<Hash>) {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1") {
        #[allow(unsafe_code)]
        // SAFETY: the processor has the features that the function is compiled for.
        return unsafe { x86::hash_each(messages, out) };
    }
    out.extend(messages.iter().map(|message| Hash::of(message.as_ref())));
}

/// As [`sha256_each`], for messages of 56 to 119 bytes, such as leaves and nodes. They all have the same padding.
pub fn sha256_each_of<T, const N: usize>(items: &[T], message: impl Fn(&T) -> [u8; N], out: &mut Vec<Hash>) {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1") {
        let mut padded = [super::sha256::pad(&[0; N]); x86::SHORT_GROUP_MESSAGES];
        for group in items.chunks(padded.len()) {
            for (blocks, item) in padded.iter_mut().zip(group) {
                blocks.as_flattened_mut()[..N].copy_from_slice(&message(item));
            }
            let end = out.len() + group.len();
            #[allow(unsafe_code)]
            // SAFETY: the processor has the features that the function is compiled for.
            unsafe {
                x86::hash_two_blocks(&padded.as_chunks().0[..group.len().div_ceil(2)], out)
            };
            out.truncate(end);
        }
        return;
    }
    out.extend(items.iter().map(|item| Hash(sha256_two_blocks(&message(item)))));
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::{
        __m128i, _MM_HINT_T1, _mm_add_epi32, _mm_alignr_epi8, _mm_extract_epi64, _mm_prefetch, _mm_set_epi32,
        _mm_set_epi64x, _mm_sha256msg1_epu32, _mm_sha256msg2_epu32, _mm_sha256rnds2_epu32, _mm_shuffle_epi8,
        _mm_shuffle_epi32,
    };

    use crate::proof::{Hash, sha256::INITIAL};

    /// Section 4.2.2: the first 32 bits of the fractions of the cube roots of the first 64 primes.
    const ROUND_CONSTANTS: [[u32; 4]; 16] = [
        [0x428a_2f98, 0x7137_4491, 0xb5c0_fbcf, 0xe9b5_dba5],
        [0x3956_c25b, 0x59f1_11f1, 0x923f_82a4, 0xab1c_5ed5],
        [0xd807_aa98, 0x1283_5b01, 0x2431_85be, 0x550c_7dc3],
        [0x72be_5d74, 0x80de_b1fe, 0x9bdc_06a7, 0xc19b_f174],
        [0xe49b_69c1, 0xefbe_4786, 0x0fc1_9dc6, 0x240c_a1cc],
        [0x2de9_2c6f, 0x4a74_84aa, 0x5cb0_a9dc, 0x76f9_88da],
        [0x983e_5152, 0xa831_c66d, 0xb003_27c8, 0xbf59_7fc7],
        [0xc6e0_0bf3, 0xd5a7_9147, 0x06ca_6351, 0x1429_2967],
        [0x27b7_0a85, 0x2e1b_2138, 0x4d2c_6dfc, 0x5338_0d13],
        [0x650a_7354, 0x766a_0abb, 0x81c2_c92e, 0x9272_2c85],
        [0xa2bf_e8a1, 0xa81a_664b, 0xc24b_8b70, 0xc76c_51a3],
        [0xd192_e819, 0xd699_0624, 0xf40e_3585, 0x106a_a070],
        [0x19a4_c116, 0x1e37_6c08, 0x2748_774c, 0x34b0_bcb5],
        [0x391c_0cb3, 0x4ed8_aa4a, 0x5b9c_ca4f, 0x682e_6ff3],
        [0x748f_82ee, 0x78a5_636f, 0x84c8_7814, 0x8cc7_0208],
        [0x90be_fffa, 0xa450_6ceb, 0xbef9_a3f7, 0xc671_78f2],
    ];

    /// Messages that are padded before any of them is hashed.
    const GROUP_MESSAGES: usize = 64;
    pub(super) const SHORT_GROUP_MESSAGES: usize = 16;

    /// Longer messages count as equally long.
    const PAIRED_BLOCKS_MAX: usize = 47;

    /// The working variables as the instructions want them: A, B, E, F and C, D, G, H.
    type State = [__m128i; 2];

    /// A message in blocks: the whole ones where they lie, then one or two with its end and the padding.
    struct Padded<'a> {
        whole: &'a [[u8; 64]],
        end: [[u8; 64]; 2],
        blocks: usize,
    }

    impl<'a> Padded<'a> {
        const EMPTY: Self = Self { whole: &[], end: [[0; 64]; 2], blocks: 0 };

        #[inline]
        fn fill(&mut self, message: &'a [u8]) {
            let (whole, rest) = message.as_chunks();
            let (end, end_blocks) = (self.end.as_flattened_mut(), if rest.len() < 56 { 1 } else { 2 });
            end[..rest.len()].copy_from_slice(rest);
            end[rest.len()] = 0x80;
            end[end_blocks * 64 - 8..][..8].copy_from_slice(&(message.len() as u64 * 8).to_be_bytes());
            (self.whole, self.blocks) = (whole, whole.len() + end_blocks);
        }

        #[inline]
        fn block(&self, number: usize) -> &[u8; 64] {
            self.whole.get(number).unwrap_or_else(|| &self.end[number - self.whole.len()])
        }
    }

    #[target_feature(enable = "sha,sse4.1")]
    pub(super) fn hash(messages: [&[u8]; 2]) -> [Hash; 2] {
        let (mut first, mut second) = (Padded::EMPTY, Padded::EMPTY);
        first.fill(messages[0]);
        second.fill(messages[1]);
        hash_padded(&first, &second)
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
    pub(super) fn hash_two_blocks(pairs: &[[[[u8; 64]; 2]; 2]], out: &mut Vec<Hash>) {
        for [first, second] in pairs {
            let mut states = [initial(); 2];
            for (first, second) in first.iter().zip(second) {
                states = compress(states, [first, second]);
            }
            out.extend([digest(states[0]), digest(states[1])]);
        }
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pair_of_lengths_is_hashed_as_the_sha2_crate_does() {
        let bytes: Vec<u8> = (0..200u8).flat_map(|n| Hash::of(&[n]).0).collect();
        let lengths = || (0..200).chain([4_095, 4_096, 6_000]);
        for first in lengths() {
            for second in lengths() {
                let messages = [&bytes[..first], &bytes[first % 7..][..second]];
                assert_eq!(sha256_pair(messages), messages.map(Hash::of), "{first} and {second} bytes");
            }
        }
    }

    proptest::proptest! {
        #[test]
        fn messages_of_two_blocks_are_hashed_as_the_sha2_crate_does(messages: Vec<[u8; 65]>) {
            let mut hashes = vec![Hash::EMPTY_ROOT];
            sha256_each_of(&messages, |message| *message, &mut hashes);
            assert_eq!(hashes[1..], messages.iter().map(|message| Hash::of(message)).collect::<Vec<_>>());
        }

        #[test]
        fn many_messages_are_hashed_as_the_sha2_crate_does(
            lengths in proptest::collection::vec(proptest::prop_oneof![0usize..200, 0usize..4_000], 0..150),
        ) {
            let bytes: Vec<u8> = (0..200u8).flat_map(|n| Hash::of(&[n]).0).collect();
            let messages: Vec<_> = lengths.iter().enumerate().map(|(at, len)| &bytes[at..][..*len]).collect();
            let mut hashes = vec![Hash::EMPTY_ROOT];
            sha256_each(&messages, &mut hashes);
            assert_eq!(hashes[1..], messages.into_iter().map(Hash::of).collect::<Vec<_>>());
        }
    }
}
