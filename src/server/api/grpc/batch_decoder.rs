//! Decodes a `BatchRequest` into a draft while its message arrives.
//!
//! `frames` go from the connection's chunks straight into the draft, as over HTTP, if the field begins in the first chunk.
//! Everything else is gathered and decoded at the end.

use std::{mem, ops::Range};

use base::{runtime::without_blocking_others, wire::grpc::scribe as pb};
use bytes::Bytes;
use input::decode::frames::Frames;
use prost::{
    DecodeError, Message, decode_length_delimiter,
    encoding::{DecodeContext, WireType, decode_key, skip_field},
};
use store::state::batch::Draft;
use types::error::Error;

use super::{Result, known, malformed};
use crate::api::request::body::grown;

/// The number of the field `frames`.
const FRAMES_TAG: u32 = 2;
/// What a record is guessed to take, to make room for the heads of all at once.
const RECORD_BYTES_GUESS: usize = 100;
/// A draft begins with room for at most this many times the first piece: an announced length alone reserves little.
const FIRST_ROOM_PIECES: usize = 64;

/// The state between the pieces of one message.
#[derive(Default)]
pub struct BatchDecoder {
    message_bytes: usize,
    has_begun: bool,
    draft: Draft,
    /// The capacity that the draft was made with.
    reserved_bytes: usize,
    frames: Frames,
    /// How many of the next bytes belong to `frames`.
    frames_missing: usize,
    gathered: Vec<u8>,
}

/// Where the field `frames` begins in a message.
struct FramesField {
    /// The field's key and length.
    head: Range<usize>,
    len: usize,
}

impl FramesField {
    fn find(beginning: &[u8]) -> Option<Self> {
        let mut rest = beginning;
        loop {
            let start = beginning.len() - rest.len();
            let (tag, wire_type) = decode_key(&mut rest).ok()?;
            if (tag, wire_type) == (FRAMES_TAG, WireType::LengthDelimited) {
                let len = decode_length_delimiter(&mut rest).ok()?;
                return Some(Self { head: start..beginning.len() - rest.len(), len });
            }
            skip_field(wire_type, tag, &mut rest, DecodeContext::default()).ok()?;
        }
    }
}

impl BatchDecoder {
    pub fn new(message_bytes: usize) -> Self {
        Self { message_bytes, ..Self::default() }
    }

    /// The memory that the batch takes so far.
    pub fn held_bytes(&self) -> usize {
        self.draft.bytes().max(self.reserved_bytes) + self.gathered.len()
    }

    pub fn push(&mut self, mut piece: &[u8]) -> Result<()> {
        if !mem::replace(&mut self.has_begun, true)
            && let Some(FramesField { head, len }) = FramesField::find(piece)
            && len <= self.message_bytes - head.end
        {
            self.reserve(len.min(piece.len() * FIRST_ROOM_PIECES));
            self.gathered.extend_from_slice(&piece[..head.start]);
            self.frames_missing = len;
            piece = &piece[head.end..];
        }
        let (frames, others) = piece.split_at(self.frames_missing.min(piece.len()));
        self.frames_missing -= frames.len();
        self.frames.push(frames, &mut self.draft)?;
        let len = self.gathered.len();
        if let Some(capacity) = grown(self.gathered.capacity(), len + others.len(), Some(self.message_bytes))
        {
            self.gathered.reserve_exact(capacity - len);
        }
        self.gathered.extend_from_slice(others);
        Ok(())
    }

    fn reserve(&mut self, bytes: usize) {
        self.draft = Draft::with_capacity(bytes / RECORD_BYTES_GUESS, bytes);
        self.reserved_bytes = bytes;
    }

    /// The operations, and the request's other fields.
    pub fn finish(mut self) -> Result<(Draft, pb::BatchRequest)> {
        mem::take(&mut self.frames).finish()?;
        let gathered = Bytes::from(mem::take(&mut self.gathered));
        if self.draft.is_empty() {
            self.reserve(gathered.len());
        }
        let request = without_blocking_others(gathered.len(), || decode_fields(gathered, &mut self.draft))?;
        Ok((self.draft, request))
    }
}

/// Goes field by field, because a decoded list of tiny operations would take many times the size of the message.
fn decode_fields(mut fields: Bytes, draft: &mut Draft) -> Result<pb::BatchRequest> {
    let bad = |error: DecodeError| malformed(error.to_string());
    let mixed = || malformed("a batch must have either frames or operations, not both");
    let (mut request, mut has_frames) = (pb::BatchRequest::default(), !draft.is_empty());
    while !fields.is_empty() {
        let (tag, wire_type) = decode_key(&mut fields).map_err(bad)?;
        request.merge_field(tag, wire_type, &mut fields, DecodeContext::default()).map_err(bad)?;
        match request.operations.pop() {
            Some(_) if has_frames => return Err(mixed()),
            Some(operation) => push_operation(operation, draft)?,
            None if request.frames.is_empty() => {}
            None if has_frames => return Err(malformed("duplicate field \"frames\" in the batch")),
            None if !draft.is_empty() => return Err(mixed()),
            None => {
                let mut frames = Frames::default();
                frames.push(&mem::take(&mut request.frames), draft)?;
                frames.finish()?;
                has_frames = true;
            }
        }
    }
    if draft.is_empty() { Err(mixed()) } else { Ok(request) }
}

fn push_operation(pb::Operation { op, key, value }: pb::Operation, draft: &mut Draft) -> Result<()> {
    let number = draft.len();
    let pushed = match known("op", op)? {
        pb::Op::Put => draft.put(&key, &value),
        pb::Op::Delete if value.is_empty() => draft.delete(&key),
        pb::Op::Delete => {
            return Err(malformed(format!("operation {number}: a delete must not have a value")));
        }
    };
    Ok(pushed.map_err(|error| Error::new(error.code(), format!("operation {number}: {error}")))?)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    /// The draft as text, and the other fields; none for a refusal.
    fn decode(message: &[u8], piece_bytes: usize) -> Option<(String, pb::BatchRequest)> {
        let mut decoder = BatchDecoder::new(message.len());
        message.chunks(piece_bytes).try_for_each(|piece| decoder.push(piece)).ok()?;
        decoder.finish().ok().map(|(draft, request)| (format!("{draft:?}"), request))
    }

    proptest! {
        #[test]
        fn a_batch_is_the_same_wherever_pieces_end(
            records in vec(("[a-z]{1,9}", ".{0,40}"), 1..9), idempotency_key in "[a-z]{0,20}",
            piece_bytes in 1..200_usize, place: prop::sample::Index, byte: u8,
        ) {
            let (mut draft, mut frames, mut operations) = (Draft::new(), client::Frames::new(), Vec::new());
            for (key, value) in records {
                draft.put(key.as_bytes(), value.as_bytes()).unwrap();
                frames.put(key.as_bytes(), value.as_bytes()).unwrap();
                operations.push(pb::Operation { op: 0, key: key.into(), value: value.into() });
            }
            let receipt = Some(pb::ReceiptOptions { witnesses: 1 });
            let others = pb::BatchRequest { idempotency_key, receipt, ..Default::default() };
            let framed = pb::BatchRequest { frames: frames.into_bytes(), ..others.clone() }.encode_to_vec();
            let listed = pb::BatchRequest { operations, ..others.clone() }.encode_to_vec();
            for refused in [[&framed[..], &listed], [&listed, &framed], [&framed, &framed]] {
                prop_assert_eq!(decode(&refused.concat(), piece_bytes), None);
            }
            for mut message in [framed, listed] {
                prop_assert_eq!(decode(&message, piece_bytes), Some((format!("{draft:?}"), others.clone())));
                // Pieces of one byte are all gathered.
                let cut = &message[..place.index(message.len())];
                prop_assert_eq!(decode(cut, piece_bytes), decode(cut, 1));
                *place.get_mut(&mut message) = byte;
                prop_assert_eq!(decode(&message, piece_bytes), decode(&message, 1));
            }
        }
    }
}
