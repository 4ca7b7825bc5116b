//! Counts a transaction's operations before it is decoded: decoded, an empty one takes a hundred times its size.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::api::grpc::{Result, malformed};

/// More nested messages than any transaction has that `check` accepts.
const MESSAGES_MAX: usize = 10_000;

fn count(messages: &mut usize) -> Result<()> {
    *messages += 1;
    if *messages > MESSAGES_MAX { Err(malformed("too many operations in txn request")) } else { Ok(()) }
}

/// Checks a `TxnRequest` in protobuf.
pub(crate) fn check_protobuf(txn: &[u8]) -> Result<()> {
    enum Kind {
        Txn,
        Operation,
    }
    let (mut open, mut messages) = (vec![(Kind::Txn, txn)], 0);
    while let Some((kind, mut fields)) = open.pop() {
        while !fields.is_empty() {
            // Not left to prost, which decodes a nested message before it notices that the message overruns its parent.
            let (number, inner) =
                next_field(&mut fields).ok_or_else(|| malformed("the txn request is not valid protobuf"))?;
            count(&mut messages)?;
            // The fields `success` and `failure`, and `request_txn`.
            match (&kind, number) {
                (Kind::Txn, 2 | 3) => open.push((Kind::Operation, inner)),
                (Kind::Operation, 4) => open.push((Kind::Txn, inner)),
                _ => {}
            }
        }
    }
    Ok(())
}

/// The number of the next field, and its bytes if it is length-delimited.
fn next_field<'a>(fields: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let (number, wire_type) = decode_key(fields).ok()?;
    let len = match wire_type {
        WireType::LengthDelimited => usize::try_from(decode_varint(fields).ok()?).ok()?,
        _ => skip_field(wire_type, number, fields, DecodeContext::default()).map(|()| 0).ok()?,
    };
    Some((number, fields.split_off(..len)?))
}

/// Checks a request in JSON. etcd's strings are base64, numbers and names, so each brace opens a message.
pub(crate) fn check_json(request: &[u8]) -> Result<()> {
    let mut messages = 0;
    memchr::memchr_iter(b'{', request).try_for_each(|_| count(&mut messages))
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::{super::pb, *};

    #[test]
    fn operations_are_counted_at_every_depth() {
        let nested = |ops| {
            let inner = pb::TxnRequest { failure: vec![pb::RequestOp::default(); ops], ..Default::default() };
            let op = pb::RequestOp { request: Some(pb::request_op::Request::RequestTxn(inner)) };
            pb::TxnRequest { success: vec![op], ..Default::default() }.encode_to_vec()
        };
        assert!(check_protobuf(&nested(4_096)).is_ok());
        assert!(check_protobuf(&nested(MESSAGES_MAX)).is_err());
        // An operation of two bytes, whose transaction claims the bytes after it.
        assert!(check_protobuf(&[0x12, 2, 0x22, 2, 0x12, 0]).is_err());
        assert!(check_json(&b"{},".repeat(MESSAGES_MAX + 1)).is_err());
    }
}
