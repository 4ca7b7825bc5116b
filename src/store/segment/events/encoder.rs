//! From records in order to the blocks that version 2 adds. Pure: no I/O.
//!
//! Holds one stripe. A verifier makes the blocks anew in the same way and compares hashes, so every rule in here is a part of
//! the format.

use std::{borrow::Cow, mem, sync::Arc};

use bytes::Bytes;
use proof::{
    Hash,
    stream::Pages,
    stream_name::{is_stream_prefix, own_prefix},
};
use types::{Op, Seq, TimestampMs};

use super::{
    STREAMS_PER_BLOCK, StreamPart,
    block::BlockBuilder,
    pieces,
    runs::{self, Run},
    senders::SendersBuilder,
    streams,
    values::{ValueAt, Values},
};
use crate::segment::{INLINE_VALUE_BYTES_MAX, LEAF_HASH_BYTES, SUBTREE_LEAVES, contents::Kind};

/// With more streams in a segment, batches of their pages would take too much memory.
const BATCHED_STREAMS_MAX: usize = 16;

/// A stripe ends with the first level-0 tile that brings its keys and values to this size. So a tile lies in one stripe.
pub const STRIPE_BYTES: usize = 4 << 20;

/// A stream with this many bytes in a stripe shares no block. Smaller ones share a block until it has as many.
const OWN_BLOCK_BYTES: usize = 64 << 10;

/// A block: its kind, its first number or ordinal, and its content.
pub(in crate::segment) type Encoded = (Kind, u32, Content);

/// What a block holds.
#[derive(Debug)]
pub enum Content {
    Bytes(Vec<u8>),
    /// Encoded on demand, by the thread that then hashes and compresses it.
    Events(BlockBuilder),
}

impl Content {
    pub fn bytes(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Bytes(bytes) => bytes.into(),
            Self::Events(block) => block.encode().into(),
        }
    }

    pub fn into_bytes(self) -> Vec<u8> {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Events(block) => block.encode(),
        }
    }
}

/// A keyless event of the open stripe.
#[derive(Debug)]
struct Event {
    stream: u32,
    rank: u32,
    timestamp_ms: TimestampMs,
    value: ValueAt,
}

/// Makes the blocks of one segment.
#[derive(Debug)]
pub struct EventEncoder {
    first_seq: Seq,
    streams: Vec<StreamPart>,
    pieces: Vec<Pages>,
    /// The place in `streams` of the last event's.
    last_stream: usize,
    records: u32,
    /// The last record's time, and the number of the first record of that time.
    millisecond: (TimestampMs, u32),
    tail: Vec<[u8; LEAF_HASH_BYTES]>,
    /// The number of the stripe's first record, and the keyless events before it.
    stripe_first: u32,
    events_before: u32,
    stripe_bytes: usize,
    runs: Vec<(u32, u32)>,
    events: Vec<Event>,
    values: Values,
    senders: SendersBuilder,
    /// Blocks that are complete, in file order. The caller takes them out.
    pub(in crate::segment) ready: Vec<Encoded>,
}

impl EventEncoder {
    /// For a segment with events of the streams of these prefixes, in ascending order.
    pub fn new(first_seq: Seq, prefixes: impl Iterator<Item = Bytes>) -> Self {
        let streams: Vec<_> = prefixes.map(|prefix| StreamPart { prefix, ..StreamPart::default() }).collect();
        let pages = if streams.len() <= BATCHED_STREAMS_MAX { Pages::batched() } else { Pages::default() };
        Self {
            first_seq,
            pieces: vec![pages; streams.len()],
            streams,
            last_stream: 0,
            records: 0,
            millisecond: (0, 0),
            tail: Vec::new(),
            stripe_first: 0,
            events_before: 0,
            stripe_bytes: 0,
            runs: Vec::new(),
            events: Vec::new(),
            values: Values::default(),
            senders: SendersBuilder::default(),
            ready: Vec::new(),
        }
    }

    /// The next values need no copy if they lie in this buffer.
    pub fn share(&mut self, buffer: Bytes) {
        self.values.share(buffer);
    }

    /// Takes the next record, and says whether it is a keyless event. `value` is the value's size and, unless that is above
    /// [`INLINE_VALUE_BYTES_MAX`], its bytes.
    pub fn push(
        &mut self,
        (op, timestamp_ms, key): (Op, TimestampMs, &[u8]),
        (value_bytes, value): (usize, &[u8]),
        leaf_hash: &[u8; LEAF_HASH_BYTES],
        sender: &[u8],
    ) -> Result<bool, &'static str> {
        let seq = self.first_seq.plus(self.records.into());
        let place = match own_prefix(key, seq).filter(|_| op == Op::Put) {
            Some(prefix) => self.place_of(prefix)?,
            None => None,
        };
        if sender.len() > u16::MAX.into() {
            return Err("an event's sender is too long");
        }
        Ok(self.push_placed((place, timestamp_ms, key.len()), (value_bytes, value), leaf_hash, sender))
    }

    /// As [`EventEncoder::push`], given [`EventEncoder::place_of`] the record's stream and the size of its key.
    #[inline]
    pub(in crate::segment) fn push_placed(
        &mut self,
        (place, timestamp_ms, key_bytes): (Option<usize>, TimestampMs, usize),
        (value_bytes, value): (usize, &[u8]),
        leaf_hash: &[u8; LEAF_HASH_BYTES],
        sender: &[u8],
    ) -> bool {
        let seq = self.first_seq.plus(self.records.into());
        if self.millisecond.0 != timestamp_ms {
            self.millisecond = (timestamp_ms, self.records);
        }
        let mut stream = Run::KEYED;
        if let Some(place) = place {
            let part = &mut self.streams[place];
            if part.events == 0 {
                (part.first, part.first_timestamp_ms) = (seq, timestamp_ms);
            }
            (part.last, part.last_timestamp_ms) = (seq, timestamp_ms);
            part.events += 1;
            self.pieces[place]
                .push(self.senders.push(self.records - self.stripe_first, sender), &Hash(*leaf_hash));
            if value_bytes <= INLINE_VALUE_BYTES_MAX {
                part.keyless += 1;
                stream = place as u32 + 1;
                let (value, rank) = (self.values.push(value), self.records - self.millisecond.1);
                self.events.push(Event { stream, rank, timestamp_ms, value });
            }
        }
        match self.runs.last_mut() {
            Some((last, count)) if *last == stream => *count += 1,
            _ => self.runs.push((stream, 1)),
        }
        self.records += 1;
        self.stripe_bytes += key_bytes + value_bytes;
        self.tail.push(*leaf_hash);
        if seq.0 % SUBTREE_LEAVES == SUBTREE_LEAVES - 1 {
            self.tail.clear();
            if self.stripe_bytes >= STRIPE_BYTES {
                self.close_stripe();
            }
        }
        stream != Run::KEYED
    }

    /// The place in `streams` of the stream with this prefix; `None` if no stream can have it.
    pub(in crate::segment) fn place_of(&mut self, prefix: &[u8]) -> Result<Option<usize>, &'static str> {
        if self.streams.get(self.last_stream).is_none_or(|part| part.prefix != prefix) {
            match self.streams.binary_search_by(|part| part.prefix[..].cmp(prefix)) {
                Ok(place) => self.last_stream = place,
                Err(_) if is_stream_prefix(prefix) => return Err("an event's stream is not listed"),
                Err(_) => return Ok(None),
            }
        }
        Ok(Some(self.last_stream))
    }

    fn close_stripe(&mut self) {
        let Self { events, values, ready, .. } = self;
        events.sort_by_key(|event| event.stream);
        let values = Arc::new(values.take());
        let (mut block, mut ordinal) = (BlockBuilder::new(Arc::clone(&values)), self.events_before);
        let mut close = |block: &mut BlockBuilder| {
            if block.bytes() > 0 {
                let count = block.lines().len() as u32;
                let full = mem::replace(block, BlockBuilder::new(Arc::clone(&values)));
                ready.push((Kind::Events, ordinal, Content::Events(full)));
                ordinal += count;
            }
        };
        for stream in events.chunk_by(|a, b| a.stream == b.stream) {
            let is_large = stream.iter().map(|event| event.value.bytes()).sum::<usize>() >= OWN_BLOCK_BYTES;
            if is_large {
                close(&mut block);
            }
            for event in stream {
                if !block.has_room(event.value) {
                    close(&mut block);
                }
                block.push(event.timestamp_ms, event.rank, event.value);
            }
            if is_large || block.bytes() >= OWN_BLOCK_BYTES {
                close(&mut block);
            }
        }
        close(&mut block);
        let (first, events_before) = (self.stripe_first, self.events_before);
        ready.push((Kind::Senders, first, Content::Bytes(mem::take(&mut self.senders).encode())));
        ready.push((
            Kind::Runs,
            first,
            Content::Bytes(runs::encode(first - events_before, events_before, &self.runs)),
        ));
        (self.stripe_first, self.events_before, self.stripe_bytes) = (self.records, ordinal, 0);
        self.runs.clear();
        events.clear();
    }

    /// The blocks that are not taken out yet, and those of the segment's end.
    pub(in crate::segment) fn finish(mut self) -> Result<Vec<Encoded>, &'static str> {
        if self.streams.iter().any(|part| part.events == 0) {
            return Err("a listed stream has no events in this segment");
        }
        if !self.runs.is_empty() {
            self.close_stripe();
        }
        let blocks = || (0..).step_by(STREAMS_PER_BLOCK).zip(self.streams.chunks(STREAMS_PER_BLOCK));
        for (first, parts) in blocks() {
            self.ready.push((Kind::Streams, first, Content::Bytes(streams::encode(parts, self.first_seq))));
        }
        let mut pieces = self.pieces.into_iter();
        for (first, parts) in blocks() {
            let mut block = Vec::new();
            for (part, piece) in parts.iter().zip(&mut pieces) {
                pieces::put_row(piece, part.last_timestamp_ms, &mut block);
            }
            self.ready.push((Kind::Pieces, first, Content::Bytes(block)));
        }
        self.ready.push((Kind::Tail, 0, Content::Bytes(self.tail.into_flattened())));
        Ok(self.ready)
    }
}
