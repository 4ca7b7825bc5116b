//! A block of `Pieces`: for each row of a block of `Streams`, one hash over that stream's events and their senders. Pure: no
//! I/O.
//!
//! ```text
//! row    root 32 | time of the last event u64, little-endian | the pages, 32 each, if there are several
//! page   SHA-256(0x10 ‖ for each of 256 events: [0x02 ‖ length u16, big-endian ‖ sender] 0x01 ‖ leaf hash)
//! root   SHA-256(0x11 ‖ the pages)
//! ```
//!
//! The bracket stands at a page's start and where the sender changes. The last page may have fewer events.

use bytes::Bytes;
use sha2::{Digest, Sha256};

use crate::types::TimestampMs;

const PAGE_EVENTS: u32 = 256;

/// The hashes of one stream's events so far.
#[derive(Debug, Default)]
pub(super) struct Piece {
    pages: Vec<[u8; 32]>,
    page: Sha256,
    page_events: u32,
    sender: Bytes,
}

impl Piece {
    /// Adds the next event, whose sender has at most 65,535 bytes.
    pub(super) fn push(&mut self, sender: &Bytes, leaf_hash: &[u8; 32]) {
        if self.page_events == 0 {
            self.page.update([0x10]);
        }
        if self.page_events == 0 || self.sender != sender {
            self.page.update([0x02]);
            self.page.update((sender.len() as u16).to_be_bytes());
            self.page.update(sender);
            self.sender = sender.clone();
        }
        let mut entry = [0x01; 33];
        entry[1..].copy_from_slice(leaf_hash);
        self.page.update(entry);
        self.page_events += 1;
        if self.page_events == PAGE_EVENTS {
            self.close_page();
        }
    }

    fn close_page(&mut self) {
        self.pages.push(self.page.finalize_reset().into());
        self.page_events = 0;
    }

    /// Appends its row to a block.
    pub(super) fn finish(mut self, last_timestamp_ms: TimestampMs, out: &mut Vec<u8>) {
        if self.page_events > 0 {
            self.close_page();
        }
        out.extend(Sha256::new().chain_update([0x11]).chain_update(self.pages.as_flattened()).finalize());
        out.extend(last_timestamp_ms.to_le_bytes());
        if self.pages.len() > 1 {
            out.extend_from_slice(self.pages.as_flattened());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        events::StreamName,
        proof::{Hash, leaf::Leaf},
        types::{Op, Seq},
    };

    /// The expected hash is from a model in Python. It chains two pieces as links: events so far, last position, last time,
    /// root, and the hash of the link before.
    #[test]
    fn pieces_have_the_hashes_of_an_independent_model() {
        let (stream, mut previous) = ("audit".parse::<StreamName>().unwrap(), Hash([0; 32]));
        for events in [0..290u64, 290..300] {
            let (mut piece, mut row, last) = (Piece::default(), Vec::new(), events.end - 1);
            for n in events.clone() {
                let leaf =
                    Leaf::of(Op::Put, Seq(n), 1_000 + n, &stream.key(Seq(n)), n.to_string().as_bytes());
                piece.push(&Bytes::from(if n < 100 { "alice" } else { "" }), &leaf.hash().0);
            }
            piece.finish(1_000 + last, &mut row);
            assert_eq!(row.len(), if events.start == 0 { 40 + 2 * 32 } else { 40 });
            let numbers = [events.end, last, 1_000 + last].map(u64::to_be_bytes);
            previous = Hash::of(&[&[0x12], numbers.as_flattened(), &row[..32], &previous.0].concat());
        }
        assert_eq!(previous.to_string(), "4c1d705691e639abf351869799d4d27ee6d64a000ca581dae7b9ac2c5b8682e4");
    }
}
