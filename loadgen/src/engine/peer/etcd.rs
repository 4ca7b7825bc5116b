//! etcd: `Put`, `Txn` and `Range` of its gRPC service, whose few messages are written by hand.
//!
//! A transaction of puts is its way to take many at once; the server bounds how many by `--max-txn-ops`. Reads are
//! linearizable, as the server makes them unless asked otherwise.

use std::io;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Uri};

use super::{Ask, Reply, Said, in_short};
use crate::engine::{
    http::{
        Target,
        two::{self, Answer},
    },
    workload::Records,
};

/// A gRPC message has a byte for its compression and four for its length in front.
const FRAME_HEAD_BYTES: usize = 5;
/// What a field's number is shifted by, and the two kinds of fields that there are here.
const FIELD_SHIFT: u32 = 3;
const VARINT: u64 = 0;
const SIZED: u64 = 2;

/// In a `RangeRequest` and in a `PutRequest`.
const KEY: u64 = 1;
const RANGE_END: u64 = 2;
const COUNT_ONLY: u64 = 9;
const PUT_VALUE: u64 = 2;
/// In a `TxnRequest` and in the operations in it.
const TXN_SUCCESS: u64 = 2;
const OP_PUT: u64 = 2;
/// In a `RangeResponse`.
const KEY_VALUES: u64 = 2;
const COUNT: u64 = 4;

fn varint(mut number: u64, out: &mut Vec<u8>) {
    while number > 0x7f {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

const fn varint_bytes(number: usize) -> usize {
    (usize::BITS - (number | 1).leading_zeros()).div_ceil(7) as usize
}

/// The head of a field that is bytes, text or a message; `bytes` of it follow.
pub fn sized(field: u64, bytes: usize, out: &mut Vec<u8>) {
    varint(field << FIELD_SHIFT | SIZED, out);
    varint(bytes as u64, out);
}

const fn sized_bytes(bytes: usize) -> usize {
    1 + varint_bytes(bytes) + bytes
}

fn put_bytes(records: &Records, write: u64) -> usize {
    sized_bytes(records.keys.key_bytes()) + sized_bytes(records.values.bytes_of(write))
}

fn put(records: &Records, write: u64, out: &mut Vec<u8>) {
    sized(KEY, records.keys.key_bytes(), out);
    records.keys.append(records.keys.of_write(write), out);
    sized(PUT_VALUE, records.values.bytes_of(write), out);
    records.values.append(write, out);
}

/// The numbers and lengths of a message's fields: of a number it, of all others how long they are. Ends where the
/// message does, or is no more to be understood.
pub fn fields(mut message: &[u8]) -> impl Iterator<Item = (u64, u64)> {
    fn number(message: &mut &[u8]) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let (byte, rest) = message.split_first()?;
            *message = rest;
            number |= u64::from(byte & 0x7f) << shift;
            if *byte < 0x80 {
                return Some(number);
            }
        }
        None
    }
    std::iter::from_fn(move || {
        let tag = number(&mut message)?;
        let value = number(&mut message)?;
        match tag & ((1 << FIELD_SHIFT) - 1) {
            VARINT => {}
            SIZED => message = message.get(usize::try_from(value).ok()?..).unwrap_or_default(),
            _ => return None,
        }
        Some((tag >> FIELD_SHIFT, value))
    })
}

/// A request, and its body.
pub fn request(records: &Records, ask: Ask, authority: &str) -> Result<(Request<()>, Bytes), http::Error> {
    let mut body = vec![0; FRAME_HEAD_BYTES];
    let call = match ask {
        Ask::Put { write } => {
            put(records, write, &mut body);
            "Put"
        }
        Ask::Bulk { first, count } => {
            for write in first..first + count {
                let bytes = put_bytes(records, write);
                sized(TXN_SUCCESS, sized_bytes(bytes), &mut body);
                sized(OP_PUT, bytes, &mut body);
                put(records, write, &mut body);
            }
            "Txn"
        }
        Ask::Get { key } => {
            sized(KEY, records.keys.key_bytes(), &mut body);
            records.keys.append(key, &mut body);
            "Range"
        }
        Ask::Count => {
            // From the first possible key on, without end.
            for field in [KEY, RANGE_END] {
                sized(field, 1, &mut body);
                body.push(0);
            }
            varint(COUNT_ONLY << FIELD_SHIFT | VARINT, &mut body);
            body.push(1);
            "Range"
        }
    };
    let length = (body.len() - FRAME_HEAD_BYTES) as u32;
    body[1..FRAME_HEAD_BYTES].copy_from_slice(&length.to_be_bytes());
    let path = format!("/etcdserverpb.KV/{call}");
    let uri = Uri::builder().scheme("http").authority(authority).path_and_query(path).build()?;
    let request = Request::builder()
        .method(Method::POST)
        .uri(uri)
        .version(http::Version::HTTP_2)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())?;
    Ok((request, body.into()))
}

/// What an answer says.
pub fn reply(ask: Ask, answer: &Answer) -> Reply {
    let text = |headers: &HeaderMap, name: &str| headers.get(name).map(|value| in_short(value.as_bytes()));
    // An answer without a body has it in front.
    let end = answer.trailers.as_ref().unwrap_or(&answer.parts.headers);
    let message = answer.body.get(FRAME_HEAD_BYTES..).unwrap_or_default();
    let said = match (text(end, "grpc-status").as_deref(), ask) {
        (Some("0"), Ask::Get { .. }) if !fields(message).any(|(field, _)| field == KEY_VALUES) => {
            Said::Absent
        }
        (Some("0"), Ask::Count) => {
            // What is zero is left out.
            Said::Count(
                fields(message).find_map(|(field, count)| (field == COUNT).then_some(count)).unwrap_or(0),
            )
        }
        (Some("0"), _) => Said::Done,
        (status, _) => {
            let status =
                status.map_or_else(|| answer.parts.status.to_string(), |status| format!("gRPC {status}"));
            Said::Refused(
                text(end, "grpc-message").map_or(status.clone(), |text| format!("{status}: {text}")),
            )
        }
    };
    Reply { said, bytes: answer.body_bytes }
}

/// How many records there are.
pub async fn count(target: &Target, records: &Records) -> io::Result<Said> {
    let (sender, connection) = two::handshake(target.open(base::tls::HTTP2).await?).await?;
    let (request, body) = request(records, Ask::Count, &target.authority).map_err(io::Error::other)?;
    let answer = tokio::select! {
        answer = two::exchange(sender, request, body) => answer,
        _ = connection => return Err(io::ErrorKind::UnexpectedEof.into()),
    };
    let answer = answer.map_err(|failure| io::Error::other(failure.kind))?;
    match reply(Ask::Count, &answer).said {
        Said::Refused(why) => Err(io::Error::other(why)),
        said => Ok(said),
    }
}
