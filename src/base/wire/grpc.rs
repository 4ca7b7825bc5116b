//! gRPC as both ends spell it: the messages of `proto/`, their framing, and the metadata of an error.
//!
//! ```text
//! frame = compressed u8 | length u32, big-endian | message
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use hyper::header::HeaderName;
pub use prost::Message;
use types::{Op, Record, Seq};

// Generated code refers to the package by its own name.
use self::etcd as etcdserverpb;

/// The messages of `scribe.v1`; `proto/scribe/v1/scribe.proto` documents them.
#[allow(missing_docs, reason = "generated")]
pub mod scribe {
    include!("generated/scribe.v1.rs");
}

/// The messages of etcd's v3 API that the ledger answers.
#[allow(missing_docs, clippy::large_enum_variant, reason = "generated")]
pub mod etcd {
    include!("generated/etcdserverpb.rs");
}

/// The messages of etcd's lock service.
#[allow(missing_docs, reason = "generated")]
pub mod lock {
    include!("generated/v3lockpb.rs");
}

/// The messages of etcd's election service.
#[allow(missing_docs, reason = "generated")]
pub mod election {
    include!("generated/v3electionpb.rs");
}

/// The messages of `grpc.health.v1`.
#[allow(missing_docs, reason = "generated")]
pub mod health {
    include!("generated/grpc.health.v1.rs");
}

/// The encoded `FileDescriptorSet` of all packages.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");
/// Media type of a call and of its answer.
pub const MEDIA_TYPE: &str = "application/grpc";
/// Size of a frame's fixed part.
pub const PREFIX_BYTES: usize = 5;
/// Trailer of an error: the `type` of the problem document that HTTP would give.
pub const SCRIBE_PROBLEM: HeaderName = HeaderName::from_static("scribe-problem");
/// Trailer of an error: the status that HTTP would give.
pub const SCRIBE_STATUS: HeaderName = HeaderName::from_static("scribe-status");
/// Trailer of a failed `Append`: how many of its batches are durable.
pub const SCRIBE_BATCHES: HeaderName = HeaderName::from_static("scribe-batches");

/// A message of less than 4 GiB as an uncompressed frame.
#[must_use]
pub fn frame(message: &impl Message) -> Bytes {
    let len = message.encoded_len();
    let mut frame = Vec::with_capacity(PREFIX_BYTES + len);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(len).unwrap_or(u32::MAX));
    // Encoding fails only for lack of room, and a Vec grows.
    let _ = message.encode(&mut frame);
    frame.into()
}

/// Takes the message of the first uncompressed frame out of `received`, once all of it is there.
pub fn take_message(received: &mut BytesMut) -> Option<Bytes> {
    let ([_, len @ ..], rest) = received.split_first_chunk::<PREFIX_BYTES>()?;
    let len = u32::from_be_bytes(*len) as usize;
    if rest.len() < len {
        return None;
    }
    received.advance(PREFIX_BYTES);
    Some(received.split_to(len).freeze())
}

impl From<Record> for scribe::Record {
    fn from(Record { seq, op, timestamp_ms, key, value }: Record) -> Self {
        let op = if op == Op::Put { scribe::Op::Put } else { scribe::Op::Delete };
        Self { key, value, seq: seq.0, timestamp_ms, op: op.into() }
    }
}

impl From<scribe::Record> for Record {
    fn from(record: scribe::Record) -> Self {
        let op = if record.op() == scribe::Op::Put { Op::Put } else { Op::Delete };
        let scribe::Record { key, value, seq, timestamp_ms, .. } = record;
        Self { seq: Seq(seq), op, timestamp_ms, key, value }
    }
}
