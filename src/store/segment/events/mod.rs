//! Segment version 2: an event is stored without its key, which only spells out its stream and position, and without its
//! leaf hash. `docs/internals/segments.md` has the reasons and the figures.
//!
//! ```text
//!  a stripe: 4 MiB of records                              the segment's end
//!  │ Events  Events  Events … │ Senders │ Runs │  …  …  │ Streams … │ Pieces … │ Tail │
//!    by stream, then position             position → stream and place
//! ```
//!
//! Keyed records, and events over [`INLINE_VALUE_BYTES_MAX`](super::INLINE_VALUE_BYTES_MAX), lie between these blocks as in
//! version 1. The other events are *keyless*. An *ordinal* counts the keyed records of a segment in position order, or its
//! keyless events in the order of their blocks.
//!
//! `block`, `runs`, `streams`, `senders` and `pieces` are the formats, and `encoder` makes them of records, for the writer and
//! for the verifier's `check`. `read` finds events by position, `keys` by key, and `search` block by block.

mod block;
mod check;
mod encoder;
mod keys;
mod lines;
mod pieces;
mod read;
mod runs;
mod search;
mod senders;
mod stored_table;
mod streams;
#[cfg(test)]
pub(super) mod tests;
mod values;

pub(super) use self::{
    block::EVENT_BLOCK_BYTES,
    check::EventCheck,
    encoder::{Content, EventEncoder, STRIPE_BYTES},
    read::KeptSenders,
    runs::{Run, Stripe},
    senders::{Senders, SendersBuilder},
    streams::{STREAMS_PER_BLOCK, StreamBlock},
};
pub use self::{
    block::{EventBlock, EventTimes},
    keys::{AllKeys, EventKeys, Keys},
    lines::EventLines,
    pieces::PieceHashes,
    read::KeptBlocks,
    search::{BlockRuns, EventRun, StripeSenders},
    stored_table::StoredTable,
    streams::StreamPart,
};

/// Appends a number in LEB128.
fn put_varint(out: &mut Vec<u8>, number: impl Into<u64>) {
    prost::encoding::encode_varint(number.into(), out);
}

/// Takes a number in LEB128 off the front; `None` if there is none, or it is too large for `T`.
fn take_varint<T: TryFrom<u64>>(bytes: &mut &[u8]) -> Option<T> {
    prost::encoding::decode_varint(bytes).ok()?.try_into().ok()
}

/// Takes `count` numbers off the front. Allocates no more than the bytes can hold.
fn take_varints<T: TryFrom<u64>>(bytes: &mut &[u8], count: usize) -> Option<Vec<T>> {
    (0..count).map(|_| take_varint(bytes)).collect()
}
