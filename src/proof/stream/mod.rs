//! Stream digests: one hash chain over a stream's events and their senders, and the proof that a range of them is complete.
//!
//! ```text
//! page      SHA-256(0x10 ‖ for each of 256 events: [0x02 ‖ length u16 ‖ sender] 0x01 ‖ leaf hash)
//! root      SHA-256(0x11 ‖ the pages of a piece)                 a piece: a stream's events in one segment
//! link      events so far u64 ‖ last position u64 ‖ last time u64 ‖ root ‖ previous          big-endian
//! previous  SHA-256(0x12 ‖ the link before), or zeros
//! ```
//!
//! The bracket stands at a page's start and where the sender changes. A [`Digest`] is an ordinary record that holds the link
//! at one position of the ledger. `docs/evidence-format.md` is the specification.

#[doc(hidden)]
pub mod check;
mod digest;
mod pages;
mod proof;

use bytes::{Buf, BufMut};
use sha2::{Digest as _, Sha256};

#[doc(hidden)]
pub use self::pages::is_same_sender;
pub use self::{
    digest::Digest,
    pages::Pages,
    proof::{ConsistencyProof, ExpiryClaim, Neighbour, Piece, ProvenDigest, StreamProof},
};
use super::{Hash, ProofError};
use types::TimestampMs;

/// The events of a page. The last page of a piece may have fewer.
pub const PAGE_EVENTS: u64 = 256;

/// The size of an encoded [`StreamLink`].
pub const LINK_BYTES: usize = 88;

/// The longest name of a sender.
pub const SENDER_BYTES_MAX: usize = u16::MAX as usize;

/// The root of a piece with these pages.
#[must_use]
pub fn root_of(pages: &[Hash]) -> Hash {
    Hash(
        pages
            .iter()
            .fold(Sha256::new_with_prefix([0x11]), |hash, page| hash.chain_update(page.0))
            .finalize()
            .into(),
    )
}

/// A piece, and through `previous` all of the stream before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamLink {
    /// The stream's events so far.
    pub count: u64,
    /// The position of the last one.
    pub last_seq: u64,
    /// Its time.
    pub last_ms: TimestampMs,
    /// The piece's root.
    pub root: Hash,
    /// The [hash](link_hash) of the link before.
    pub previous: Hash,
}

impl StreamLink {
    /// A link of these fields.
    #[must_use]
    pub const fn new(count: u64, last_seq: u64, last_ms: TimestampMs, root: Hash, previous: Hash) -> Self {
        Self { count, last_seq, last_ms, root, previous }
    }

    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> [u8; LINK_BYTES] {
        let mut bytes = [0; LINK_BYTES];
        let mut out = &mut bytes[..];
        [self.count, self.last_seq, self.last_ms].into_iter().for_each(|number| out.put_u64(number));
        [self.root, self.previous].into_iter().for_each(|hash| out.put_slice(&hash.0));
        bytes
    }

    /// Reads what [`StreamLink::encode`] wrote.
    ///
    /// # Errors
    /// [`ProofError::Malformed`] for another size, or a link without events.
    pub fn decode(mut bytes: &[u8]) -> Result<Self, ProofError> {
        if bytes.len() != LINK_BYTES || bytes[..8] == [0; 8] {
            return Err(ProofError::malformed(format!(
                "invalid entry in a stream's hash chain: expected {LINK_BYTES} bytes and at least one event"
            )));
        }
        let (count, last_seq, last_ms) = (bytes.get_u64(), bytes.get_u64(), bytes.get_u64());
        Ok(Self::new(
            count,
            last_seq,
            last_ms,
            Hash::from_slice(&bytes[..32])?,
            Hash::from_slice(&bytes[32..])?,
        ))
    }
}

/// The hash that names a stream up to a link; zeros before its first event.
#[must_use]
pub fn link_hash(link: Option<&StreamLink>) -> Hash {
    link.map_or_else(Hash::default, |link| Hash::of(&[&[0x12], &link.encode()[..]].concat()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::leaf::Leaf;
    use types::{Op, Seq};

    /// The expected hash is from a model in Python.
    #[test]
    fn links_have_the_hash_of_an_independent_model() {
        let mut link = None;
        for events in [0..290u64, 290..300] {
            let (mut pages, last) = (Pages::default(), events.end - 1);
            for n in events.clone() {
                let key = format!("audit/{n:016x}");
                let leaf = Leaf::of(Op::Put, Seq(n), 1_000 + n, key.as_bytes(), n.to_string().as_bytes());
                pages.push(if n < 100 { b"alice" } else { b"" }, &leaf.hash());
            }
            let (root, previous) = (root_of(&pages.finish()), link_hash(link.as_ref()));
            link = Some(StreamLink::new(events.end, last, 1_000 + last, root, previous));
        }
        let expected = "4c1d705691e639abf351869799d4d27ee6d64a000ca581dae7b9ac2c5b8682e4";
        assert_eq!(link_hash(link.as_ref()).to_string(), expected);
    }

    proptest! {
        #[test]
        fn digests_and_proofs_read_back(count in 1u64.., numbers: [u64; 4], hashes: [[u8; 32]; 2], sender: String) {
            let link = StreamLink::new(count, numbers[0], numbers[1], Hash(hashes[0]), Hash(hashes[1]));
            let digest = Digest { stream: "a".into(), size: numbers[2], link: Some(link), ..Digest::default() };
            prop_assert_eq!(&Digest::decode(digest.encode().as_bytes()).unwrap(), &digest);
            prop_assert_eq!(Digest::size_in_key(&digest.key()), Some(numbers[2]));
            let leaf = Leaf::of(Op::Put, Seq(numbers[3]), 7, b"key", b"value");
            let proof = StreamProof {
                base: Some(link),
                pieces: vec![Piece::with_root(&link), Piece::with_pages(&link, hashes.map(Hash).into())],
                before: vec![Neighbour::new(leaf, sender)],
                digests: vec![ProvenDigest::new(digest.encode(), String::new())],
                ..StreamProof::default()
            };
            prop_assert_eq!(&serde_json::from_slice::<StreamProof>(&serde_json::to_vec(&proof).unwrap()).unwrap(), &proof);
        }
    }
}
