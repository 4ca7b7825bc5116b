//! Hashes the events of one piece into pages: as they come for verifiers, and several pages at a time for the seal.

use sha2::{Digest as _, Sha256};

use super::PAGE_EVENTS;
use crate::{Hash, sha256_many::sha256_each};

/// Pages in a batch: one for each lane of the widest SHA-256.
const BATCH_PAGES: usize = 16;

/// A batch of this size is hashed with fewer pages. Only long names of senders fill it.
const BATCH_BYTES_MAX: usize = 256 << 10;

/// `a == b`, without a call to `memcmp` for the empty name. With AVX-512, glibc's loads from the dangling pointer under a mask,
/// which costs over 100 ns.
#[doc(hidden)]
#[inline]
#[must_use]
pub fn is_same_sender(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && (a.is_empty() || a == b)
}

/// Hashes the events of one piece into pages.
#[derive(Clone, Debug, Default)]
pub struct Pages {
    pages: Vec<Hash>,
    hasher: Hasher,
    page_events: u64,
    sender: Vec<u8>,
}

impl Pages {
    /// Gives the same hashes faster, and keeps the bytes of several pages for that: usually 256 KiB.
    #[doc(hidden)]
    #[must_use]
    pub fn batched() -> Self {
        Self { hasher: Hasher::Batched { bytes: Vec::new(), ends: Vec::new() }, ..Self::default() }
    }

    /// Adds the next event. The caller has checked that `sender` has at most [`SENDER_BYTES_MAX`](super::SENDER_BYTES_MAX) bytes.
    #[inline]
    pub fn push(&mut self, sender: &[u8], leaf_hash: &Hash) {
        if self.page_events == 0 {
            self.hasher.update(&[0x10]);
        }
        if self.page_events == 0 || !is_same_sender(&self.sender, sender) {
            self.hasher.update(&[0x02]);
            self.hasher.update(&(sender.len() as u16).to_be_bytes());
            self.hasher.update(sender);
            sender.clone_into(&mut self.sender);
        }
        let mut entry = [0x01; 33];
        entry[1..].copy_from_slice(&leaf_hash.0);
        self.hasher.update(&entry);
        self.page_events += 1;
        if self.page_events == PAGE_EVENTS {
            self.hasher.close_page(&mut self.pages);
            self.page_events = 0;
        }
    }

    /// The hashes of all pages.
    #[must_use]
    pub fn finish(mut self) -> Vec<Hash> {
        if self.page_events > 0 {
            self.hasher.close_page(&mut self.pages);
        }
        self.hasher.flush(&mut self.pages);
        self.pages
    }
}

#[derive(Clone, Debug)]
enum Hasher {
    Streaming(Sha256),
    /// The pages that are not hashed yet, and where the complete ones end.
    Batched {
        bytes: Vec<u8>,
        ends: Vec<usize>,
    },
}

impl Default for Hasher {
    fn default() -> Self {
        Self::Streaming(Sha256::new())
    }
}

impl Hasher {
    #[inline]
    fn update(&mut self, more: &[u8]) {
        match self {
            Self::Streaming(page) => page.update(more),
            Self::Batched { bytes, .. } => bytes.extend_from_slice(more),
        }
    }

    fn close_page(&mut self, out: &mut Vec<Hash>) {
        match self {
            Self::Streaming(page) => out.push(Hash(page.finalize_reset().into())),
            Self::Batched { bytes, ends } => {
                ends.push(bytes.len());
                if ends.len() == BATCH_PAGES || bytes.len() >= BATCH_BYTES_MAX {
                    self.flush(out);
                }
            }
        }
    }

    /// Hashes the pages that wait. No page is open.
    fn flush(&mut self, out: &mut Vec<Hash>) {
        let Self::Batched { bytes, ends } = self else { return };
        let mut start = 0;
        let pages: Vec<_> =
            ends.drain(..).map(|end| &bytes[std::mem::replace(&mut start, end)..end]).collect();
        sha256_each(&pages, out);
        bytes.clear();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn batches_give_the_same_pages(
            events in prop_oneof![0u64..10_000, (0u64..40).prop_map(|pages| pages * PAGE_EVENTS)],
            senders in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 1..4),
            run in prop_oneof![Just(1u64), 1u64..600],
        ) {
            let (mut pages, mut batched) = (Pages::default(), Pages::batched());
            for n in 0..events {
                let (sender, leaf_hash) = (&senders[(n / run) as usize % senders.len()], Hash::of(&n.to_be_bytes()));
                pages.push(sender, &leaf_hash);
                batched.push(sender, &leaf_hash);
            }
            let pages = pages.finish();
            prop_assert_eq!(pages.len() as u64, events.div_ceil(PAGE_EVENTS));
            prop_assert_eq!(batched.finish(), pages);
        }
    }
}
