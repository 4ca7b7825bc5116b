//! A block of `Pieces`: for each row of a block of `Streams`, one hash over that stream's events and their senders. Pure: no
//! I/O.
//!
//! ```text
//! row    root 32 | time of the last event u64, little-endian | the pages, 32 each, if there are several
//! ```
//!
//! [`proof::stream`](proof::stream) defines pages and roots.

use proof::{
    Hash,
    stream::{PAGE_EVENTS, Pages, root_of},
};
use types::TimestampMs;

/// The hashes of a stream's events in one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PieceHashes {
    /// The hash over all pages.
    pub root: Hash,
    /// Empty for a piece of one page, whose hash is not stored, and for an expired one.
    pub pages: Vec<Hash>,
}

/// Appends the row of a piece to a block.
pub(super) fn put_row(pages: Pages, last_timestamp_ms: TimestampMs, out: &mut Vec<u8>) {
    let pages = pages.finish();
    PieceHashes { root: root_of(&pages), pages }.put(last_timestamp_ms, out);
}

impl PieceHashes {
    pub(in crate::segment) fn put(&self, last_timestamp_ms: TimestampMs, out: &mut Vec<u8>) {
        out.extend(self.root.0);
        out.extend(last_timestamp_ms.to_le_bytes());
        if self.pages.len() > 1 {
            out.extend(self.pages.iter().flat_map(|page| page.0));
        }
    }
}

/// Takes the row of a piece with this many events off the front of a block.
pub(super) fn take_row(block: &mut &[u8], events: u32) -> Option<PieceHashes> {
    let root = Hash(*block.split_off(..size_of::<Hash>() + size_of::<TimestampMs>())?.first_chunk()?);
    let count =
        Some(u64::from(events).div_ceil(PAGE_EVENTS) as usize).filter(|count| *count > 1).unwrap_or(0);
    let pages =
        block.split_off(..count * size_of::<Hash>())?.as_chunks().0.iter().copied().map(Hash).collect();
    Some(PieceHashes { root, pages })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn rows_read_back(sizes in prop::collection::vec(1u32..600, 1..4)) {
            let pieces = sizes.iter().map(|events| {
                let mut pages = Pages::default();
                (0..*events).for_each(|n| pages.push(b"ann", &Hash([n as u8; 32])));
                pages
            });
            let mut block = Vec::new();
            pieces.clone().for_each(|pages| put_row(pages, 7, &mut block));
            let rest = &mut &block[..];
            for (pages, events) in pieces.map(Pages::finish).zip(&sizes) {
                let stored = if pages.len() > 1 { pages.clone() } else { Vec::new() };
                prop_assert_eq!(take_row(rest, *events), Some(PieceHashes { root: root_of(&pages), pages: stored }));
            }
            prop_assert_eq!(take_row(rest, 1), None);
        }
    }
}
