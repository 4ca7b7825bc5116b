//! Writes a protobuf message as JSON, a field at a time: decoded whole, a list of small keys takes many times its size.

use bytes::Bytes;
use prost::encoding::{DecodeContext, decode_key, decode_varint, skip_field};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, SerializeOptions};
use serde_json::Serializer;

use crate::api::response::document::{Document, Next};

/// A message up to this size is decoded whole.
pub(super) const WHOLE_BYTES_MAX: usize = 16 << 10;

/// A message that this node has encoded: the elements of a list follow each other, and numbers are packed.
pub(super) struct Json {
    /// The message to begin next.
    next: Option<(MessageDescriptor, Bytes)>,
    /// The messages that are begun, the outermost first.
    open: Vec<Object>,
}

struct Object {
    descriptor: MessageDescriptor,
    fields: Bytes,
    /// The number of the field that was written last.
    last: Option<u32>,
    is_in_list: bool,
}

/// The JSON of a small message.
pub(super) fn whole(descriptor: MessageDescriptor, message: Bytes) -> Option<Vec<u8>> {
    let (mut json, options) =
        (Serializer::new(Vec::new()), SerializeOptions::new().use_proto_field_name(true));
    DynamicMessage::decode(descriptor, message).ok()?.serialize_with_options(&mut json, &options).ok()?;
    Some(json.into_inner())
}

impl Json {
    pub fn new(descriptor: MessageDescriptor, message: Bytes) -> Self {
        Self { next: Some((descriptor, message)), open: Vec::new() }
    }

    /// None at the end. A message that does not fit its descriptor ends early, in JSON that no client accepts.
    fn step(&mut self, out: &mut Vec<u8>) -> Option<Next> {
        if let Some((descriptor, fields)) = self.next.take() {
            if fields.len() <= WHOLE_BYTES_MAX {
                out.extend(whole(descriptor, fields)?);
                return Some(Next::More);
            }
            out.push(b'{');
            self.open.push(Object { descriptor, fields, last: None, is_in_list: false });
        }
        let object = self.open.last_mut()?;
        if object.fields.is_empty() {
            out.extend_from_slice(if object.is_in_list { b"]}" } else { b"}" });
            self.open.pop();
            return Some(Next::More);
        }
        let mut rest = &object.fields[..];
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let key_bytes = object.fields.len() - rest.len();
        skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
        let field_bytes = object.fields.len() - rest.len();
        let (encoded, field) = (object.fields.split_to(field_bytes), object.descriptor.get_field(number)?);
        let last = object.last.replace(number);
        if last != Some(number) && std::mem::take(&mut object.is_in_list) {
            out.push(b']');
        }
        out.extend(last.map(|_| b','));
        if !matches!(field.kind(), Kind::Message(_) | Kind::Bytes | Kind::String) {
            let alone = whole(object.descriptor.clone(), encoded)?;
            out.extend_from_slice(&alone[1..alone.len() - 1]);
            return Some(Next::More);
        }
        if last != Some(number) {
            object.is_in_list = field.is_list();
            out.extend(format!("\"{}\":{}", field.name(), if field.is_list() { "[" } else { "" }).bytes());
        }
        let mut value = encoded.slice(key_bytes..);
        decode_varint(&mut value).ok()?;
        Some(match field.kind() {
            Kind::Message(inner) => {
                self.next = Some((inner, value));
                Next::More
            }
            Kind::String => Next::Text(value),
            _ => Next::Base64(value),
        })
    }
}

impl Document for Json {
    fn write(&mut self, out: &mut Vec<u8>) -> Next {
        self.step(out).unwrap_or(Next::End)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message;

    use super::{super::describe, *};
    use crate::api::{etcd::pb, response::document::Pieces};

    proptest! {
        #[test]
        fn fields_add_up_to_the_whole(sizes in prop::collection::vec(0..2 * WHOLE_BYTES_MAX, 0..4), more: bool) {
            let kv = |size| pb::KeyValue { value: vec![7; size].into(), lease: 5, ..Default::default() };
            let range = pb::RangeResponse { kvs: sizes.into_iter().map(kv).collect(), more, ..Default::default() };
            let op = pb::ResponseOp { response: Some(pb::response_op::Response::ResponseRange(range)) };
            let txn = pb::TxnResponse { header: Some(Default::default()), succeeded: true, responses: vec![op; 2] };
            let (output, txn) = (describe("/etcdserverpb.KV/Txn").unwrap().output(), Bytes::from(txn.encode_to_vec()));
            let written = Pieces::new(Json::new(output.clone(), txn.clone())).next(1 << 30, 0);
            prop_assert_eq!(Some(written), whole(output, txn));
        }
    }
}
