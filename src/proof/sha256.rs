//! SHA-256 (FIPS 180-4) of messages that fill two blocks: the tree's leaves and nodes.
//!
//! Their length is known when this is compiled, so that the padding is a constant and no buffer stands between
//! the message and the block function. A node costs 85 ns here and 108 ns through the digest interface, which
//! serves for everything else. The block function is the `sha2` crate's, which uses the processor's SHA
//! instructions where it has them.
//!
//! ```text
//! 0                            N                              120            128
//! | message, 56 to 119 bytes   | 0x80 | 0 … 0                 | message bits |        u64 big-endian
//! ```

use sha2::block_api::compress256;

/// The chaining value before the first block: FIPS 180-4, section 5.3.3.
pub(super) const INITIAL: [u32; 8] =
    [0x6a09_e667, 0xbb67_ae85, 0x3c6e_f372, 0xa54f_f53a, 0x510e_527f, 0x9b05_688c, 0x1f83_d9ab, 0x5be0_cd19];

/// The blocks of a message whose padding ends with the second block: 56 to 119 bytes.
#[inline]
pub(super) fn pad<const N: usize>(message: &[u8; N]) -> [[u8; 64]; 2] {
    const { assert!(N >= 56 && N <= 119, "another length takes another number of blocks") };
    let mut blocks = [[0; 64]; 2];
    let bytes = blocks.as_flattened_mut();
    bytes[..N].copy_from_slice(message);
    bytes[N] = 0x80;
    bytes[120..].copy_from_slice(&(N as u64 * 8).to_be_bytes());
    blocks
}

/// SHA-256 of such a message.
pub fn sha256_two_blocks<const N: usize>(message: &[u8; N]) -> [u8; 32] {
    let mut state = INITIAL;
    compress256(&mut state, &pad(message));
    let mut hash = [0; 32];
    for (bytes, word) in hash.as_chunks_mut::<4>().0.iter_mut().zip(state) {
        *bytes = word.to_be_bytes();
    }
    hash
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;

    fn is_the_digest<const N: usize>() {
        let message: [u8; N] = std::array::from_fn(|n| (n * 7) as u8);
        assert_eq!(sha256_two_blocks(&message)[..], Sha256::digest(message)[..], "{N} bytes");
    }

    #[test]
    fn two_blocks_are_hashed_as_the_digest_does() {
        is_the_digest::<56>();
        is_the_digest::<63>();
        is_the_digest::<64>();
        is_the_digest::<65>();
        is_the_digest::<92>();
        is_the_digest::<119>();
    }
}
