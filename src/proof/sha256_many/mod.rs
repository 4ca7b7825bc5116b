//! SHA-256 (FIPS 180-4) of several messages at a time.
//!
//! On x86 that is two with the SHA instructions, or sixteen with AVX-512 where that is faster. Trees and key maps are built this way;
//! proofs are checked with the `sha2` crate, which other processors use here too.

#[cfg(target_arch = "x86_64")]
mod avx512;
#[cfg(target_arch = "x86_64")]
mod blocks;
#[cfg(target_arch = "x86_64")]
mod sha_ni;

use super::{Hash, sha256::sha256_two_blocks};

/// If so many messages are to be hashed with AVX-512: how many lanes have to be busy to beat this processor's other way.
#[cfg(target_arch = "x86_64")]
#[inline]
fn lanes_for(messages: usize) -> Option<usize> {
    if messages < avx512::MESSAGES_MIN || !avx512::is_available() {
        None
    } else if sha_ni::is_available() {
        // Among fewer messages, too few have about the same length.
        (messages >= 4 * avx512::LANES && avx512::outruns_sha_instructions()).then_some(avx512::LANES / 2)
    } else {
        Some(0)
    }
}

/// Appends the SHA-256 of each message. Messages of one length go side by side, and their paddings are
/// written long before they are read.
#[allow(unsafe_code)]
pub fn sha256_each<M: AsRef<[u8]>>(messages: &[M], out: &mut Vec<Hash>) {
    #[cfg(target_arch = "x86_64")]
    if let Some(busy_lanes_min) = lanes_for(messages.len()) {
        // SAFETY: the processor has the features that the function is compiled for.
        return unsafe { avx512::hash_each(messages, busy_lanes_min, out) };
    } else if sha_ni::is_available() {
        // SAFETY: as above.
        return unsafe { sha_ni::hash_each(messages, out) };
    }
    out.extend(messages.iter().map(|message| Hash::of(message.as_ref())));
}

/// As [`sha256_each`], for messages of 56 to 119 bytes, such as leaves and nodes. They all have the same padding.
pub fn sha256_each_of<T, const N: usize>(items: &[T], message: impl Fn(&T) -> [u8; N], out: &mut Vec<Hash>) {
    #[cfg(target_arch = "x86_64")]
    if sha_ni::is_available() || lanes_for(items.len()).is_some() {
        let hash =
            if lanes_for(items.len()).is_some() { avx512::hash_two_blocks } else { sha_ni::hash_two_blocks };
        let mut padded: blocks::ShortGroup = [super::sha256::pad(&[0; N]); _];
        for group in items.chunks(padded.len()) {
            for (blocks, item) in padded.iter_mut().zip(group) {
                blocks.as_flattened_mut()[..N].copy_from_slice(&message(item));
            }
            #[allow(unsafe_code)]
            // SAFETY: the processor has the features that the function is compiled for.
            unsafe {
                hash(&padded, group.len(), out)
            };
        }
        return;
    }
    out.extend(items.iter().map(|item| Hash(sha256_two_blocks(&message(item)))));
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
                let mut hashes = Vec::new();
                sha256_each(&messages, &mut hashes);
                assert_eq!(hashes, messages.map(Hash::of), "{first} and {second} bytes");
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
