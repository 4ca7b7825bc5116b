//! `--protocol grpc`: requests as calls of `scribe.v1.Kv`, and their answers in the terms of HTTP's, which the desk judges.

use base::wire::grpc::{
    MEDIA_TYPE, Message, PREFIX_BYTES, frame,
    scribe::{self as pb, condition::Kind},
};
use bytes::Bytes;
use client::ClientError;
use http::Request;
use serde_json::json;

use super::{Plan, feed::Work};
use crate::engine::{
    credentials,
    http::{Head, two::Answer},
    peer::etcd::{fields, sized},
    workload::requests::{self, Condition, Format},
};

/// The field of `Record` that holds its seq.
const RECORD_SEQ: u64 = 1;
/// The field of `BatchRequest` that holds its frames.
const BATCH_FRAMES: u64 = 2;

/// The request, its body, and the size of the body.
pub fn request(
    plan: &Plan,
    work: &Work,
    scheme: &str,
    authority: &str,
) -> Result<(Request<()>, Bytes, u64), http::Error> {
    let key_of = |key: u64| {
        let mut bytes = Vec::new();
        plan.records.keys.append(key, &mut bytes);
        Bytes::from(bytes)
    };
    let (method, body) = match *work {
        Work::Read { key } => {
            let name = plan.read_query.trim_start_matches("?consistency=").to_ascii_uppercase();
            let consistency = pb::Consistency::from_str_name(&name).unwrap_or_default().into();
            ("Get", frame(&pb::GetRequest { key: key_of(key), consistency, at: None }))
        }
        Work::Learn { key } => ("Get", frame(&pb::GetRequest { key: key_of(key), ..Default::default() })),
        Work::Put { write, key, condition } => {
            let mut value = Vec::new();
            plan.records.values.append(write, &mut value);
            let condition = match condition {
                Condition::None => None,
                Condition::Absent => Some(pb::Condition { kind: Some(Kind::Exists(false)) }),
                Condition::At(seq) => Some(pb::Condition { kind: Some(Kind::Seq(seq)) }),
            };
            (
                "Put",
                frame(&pb::PutRequest {
                    key: key_of(key),
                    value: value.into(),
                    condition,
                    ..Default::default()
                }),
            )
        }
        Work::Bulk { first, count } => ("Batch", batch(plan, first, count)),
        Work::Piece(ref piece) => (
            "Batch",
            frame(&pb::BatchRequest { frames: piece.chunk.bytes.clone().into(), ..Default::default() }),
        ),
    };
    let bytes = body.len() as u64;
    Ok((head(method, scheme, authority)?, body, bytes))
}

/// A framed `BatchRequest`. The records are written in place, so that they cost no more than an HTTP body.
pub fn batch(plan: &Plan, first: u64, count: u64) -> Bytes {
    const HEAD_BYTES_MAX: usize = PREFIX_BYTES + 1 + 10;
    let mut body = Vec::with_capacity(
        HEAD_BYTES_MAX + requests::batch_bytes(&plan.records, Format::Binary, first, count),
    );
    body.resize(HEAD_BYTES_MAX, 0);
    requests::batch(&plan.records, Format::Binary, first, count, &mut body);
    let frames_bytes = body.len() - HEAD_BYTES_MAX;
    let mut field = Vec::new();
    sized(BATCH_FRAMES, frames_bytes, &mut field);
    let head = [&[0][..], &((field.len() + frames_bytes) as u32).to_be_bytes(), &field].concat();
    let start = HEAD_BYTES_MAX - head.len();
    body[start..HEAD_BYTES_MAX].copy_from_slice(&head);
    Bytes::from(body).slice(start..)
}

/// The head of a call of `scribe.v1.Kv`.
pub fn head(method: &str, scheme: &str, authority: &str) -> Result<Request<()>, http::Error> {
    let mut request = Request::post(format!("{scheme}://{authority}/scribe.v1.Kv/{method}"))
        .version(http::Version::HTTP_2)
        .header("content-type", MEDIA_TYPE)
        .header("te", "trailers");
    if let Some(key) = credentials::header() {
        request = request.header("authorization", key);
    }
    request.body(())
}

/// Completes `head` as HTTP would have answered, and gives that answer's body.
pub fn translate(work: &Work, answer: &Answer, head: &mut Head) -> Vec<u8> {
    if let Some(error) = ClientError::from_trailers(answer.trailers.as_ref().unwrap_or(&answer.parts.headers))
    {
        head.status = error.status().unwrap_or(502);
        return json!({ "type": error.slug(), "detail": error.detail() }).to_string().into();
    }
    let Some(message) = answer.body.get(PREFIX_BYTES..).filter(|_| answer.trailers.is_some()) else {
        return Vec::new();
    };
    match work {
        // Only the beginning of a large record is kept, so it cannot be decoded. A seq of 0 is left out.
        Work::Read { .. } | Work::Learn { .. } => {
            head.seq =
                Some(fields(message).find(|(field, _)| *field == RECORD_SEQ).map_or(0, |(_, seq)| seq));
        }
        Work::Put { .. } => head.seq = pb::WriteResponse::decode(message).ok().map(|written| written.seq),
        Work::Bulk { .. } | Work::Piece(_) => {
            if let Ok(pb::BatchResponse { first_seq, count, .. }) = Message::decode(message) {
                return json!({ "first_seq": first_seq, "count": count }).to_string().into();
            }
        }
    }
    Vec::new()
}
