//! Groups the events of a segment into spans, and makes a Bloom filter of each span's pieces.
//!
//! The same events and settings give the same file on every member.

use std::{mem, ops::Range};

use types::Seq;

use super::{
    BlockPieces, Outline,
    escapes::{push_needlessly_escaped_words, push_words_of_pushed_line, take_escaped_words},
    format::{self, ROWS_MIN},
    pieces::{BATCH_BYTES, ROWS_MAX, drain_pieces, place},
};
use crate::query::unescape_line;

/// A filter is sized for 8 bits a piece.
const PIECES_PER_ROW: usize = 8;

/// With this many pieces a span ends with its block, because a search decodes whole blocks.
const PIECES_ENOUGH: usize = ROWS_MAX * PIECES_PER_ROW * 3 / 4;

/// With this many pieces a span ends within a block.
const PIECES_MAX: usize = 2 * PIECES_ENOUGH;

/// With this many bytes a span ends with its block. A larger event passes every plan.
const SPAN_BYTES_MAX: usize = 4 << 20;

/// An event of this size starts a span: it may fill the filter, and the events before it would then be read in vain.
const OWN_SPAN_BYTES: usize = 512 << 10;

/// A span that is complete: ordinals, or positions from the segment's first one.
#[derive(Debug)]
pub(super) struct Span {
    pub(super) events: Range<u32>,
    pub(super) filter: Box<[u64; ROWS_MAX]>,
    pieces: usize,
}

impl Span {
    fn new() -> Self {
        Self { events: 0..0, filter: Box::new([0; ROWS_MAX]), pieces: 0 }
    }
}

/// The spans of one kind of event.
#[derive(Debug)]
struct Spans {
    closed: Vec<Span>,
    open: Span,
    open_bytes: usize,
    /// Events of the open span that are not in its filter yet, with a zero behind each.
    batch: Vec<u8>,
    unescaped: Vec<u8>,
}

impl Spans {
    fn new() -> Self {
        Self {
            closed: Vec::new(),
            open: Span::new(),
            open_bytes: 0,
            batch: Vec::new(),
            unescaped: Vec::new(),
        }
    }

    fn add(&mut self, number: u32, line: &[u8]) {
        if line.len() >= OWN_SPAN_BYTES {
            self.close();
        }
        let first = if self.open.events.is_empty() { number } else { self.open.events.start };
        self.open.events = first..number + 1;
        self.open_bytes += line.len();
        if line.len() > SPAN_BYTES_MAX {
            self.open.filter.fill(u64::MAX);
            return self.close();
        }
        self.batch.extend_from_slice(line);
        self.batch.push(0);
        let mut rest = line;
        while let Some(words) = take_escaped_words(&mut rest) {
            unescape_line(words, &mut self.unescaped);
            self.batch.extend_from_slice(&self.unescaped);
            self.batch.push(0);
        }
        push_needlessly_escaped_words(line, &mut self.batch);
        push_words_of_pushed_line(line, &mut self.batch);
        if self.batch.len() >= BATCH_BYTES {
            self.flush();
            if self.open.pieces >= PIECES_MAX {
                self.close();
            }
        }
    }

    /// Adds a block as a whole. False, with nothing added, if the span may have to end within the block.
    fn add_whole(&mut self, first_ordinal: u32, block: &BlockPieces) -> bool {
        let mut filter = *self.open.filter;
        let pieces =
            self.open.pieces + block.pieces.iter().filter(|piece| insert(&mut filter, **piece)).count();
        if pieces >= PIECES_MAX || block.bytes >= OWN_SPAN_BYTES {
            return false;
        }
        let first = if self.open.events.is_empty() { first_ordinal } else { self.open.events.start };
        self.open.events = first..first_ordinal + block.events;
        (*self.open.filter, self.open.pieces) = (filter, pieces);
        self.open_bytes += block.bytes;
        true
    }

    fn flush(&mut self) {
        let (filter, mut new) = (&mut *self.open.filter, 0);
        drain_pieces(&mut self.batch, |piece| new += usize::from(insert(filter, piece)));
        self.open.pieces += new;
    }

    fn close_if_full(&mut self) {
        if self.open.pieces >= PIECES_ENOUGH || self.open_bytes >= SPAN_BYTES_MAX {
            self.close();
        }
    }

    fn close(&mut self) {
        if !self.open.events.is_empty() {
            self.flush();
            self.closed.push(mem::replace(&mut self.open, Span::new()));
            self.open_bytes = 0;
        }
    }
}

/// Sets the bits of a piece. True if one of them was not set before.
#[inline]
fn insert(filter: &mut [u64; ROWS_MAX], piece: u64) -> bool {
    let (row, bits) = place(piece);
    let is_new = filter[row] & bits != bits;
    filter[row] |= bits;
    is_new
}

/// Makes the filter file of one segment.
#[derive(Debug)]
pub struct Builder {
    first_seq: Seq,
    keyless: Spans,
    keyed: Spans,
    /// Goes into the head, and its columns behind the pages.
    pub outline: Outline,
}

impl Builder {
    /// For the segment with this first position.
    #[must_use]
    pub fn new(first_seq: Seq) -> Self {
        Self { first_seq, keyless: Spans::new(), keyed: Spans::new(), outline: Outline::default() }
    }

    /// Adds the keyless events of the next block, the first of which has this ordinal.
    pub fn add_block<'a>(&mut self, first_ordinal: u32, lines: impl Iterator<Item = &'a [u8]>) {
        let lines: Vec<_> = lines.collect();
        self.add_pieces(first_ordinal, &BlockPieces::of(lines.iter().copied()), lines.into_iter());
    }

    /// As [`Builder::add_block`], given the pieces of `lines`.
    pub fn add_pieces<'a>(
        &mut self,
        first_ordinal: u32,
        pieces: &BlockPieces,
        lines: impl Iterator<Item = &'a [u8]>,
    ) {
        if self.keyless.add_whole(first_ordinal, pieces) {
            self.keyless.close_if_full();
        } else {
            self.add_one_by_one(first_ordinal, lines);
        }
    }

    /// The definition of what [`Builder::add_block`] does, and the way to find a span's end within a block.
    pub(super) fn add_one_by_one<'a>(&mut self, first_ordinal: u32, lines: impl Iterator<Item = &'a [u8]>) {
        for (ordinal, line) in (first_ordinal..).zip(lines) {
            self.keyless.add(ordinal, line);
        }
        self.keyless.flush();
        self.keyless.close_if_full();
    }

    /// Adds the next event that is stored with its key.
    pub fn add_keyed(&mut self, seq: Seq, line: &[u8]) {
        self.keyed.add((seq.0 - self.first_seq.0) as u32, line);
        self.keyed.close_if_full();
    }

    /// The file, for the segment with this digest. Its filters have fewer rows where no span needs them all, as in a small segment.
    #[must_use]
    pub fn finish(mut self, digest: &[u8; 32]) -> Vec<u8> {
        self.keyless.close();
        self.keyed.close();
        let (keyless, keyed) = (&self.keyless.closed, &self.keyed.closed);
        let pieces = keyless.iter().chain(keyed).map(|span| span.pieces).max().unwrap_or(0);
        let rows = pieces.div_ceil(PIECES_PER_ROW).next_power_of_two().clamp(ROWS_MIN, ROWS_MAX);
        format::encode(digest, self.first_seq, rows, keyless, keyed, &self.outline)
    }
}
