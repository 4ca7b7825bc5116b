//! Protobuf's wire format, field by field and without a copy.

use std::fmt::Display;

use prost::encoding::{WireType, decode_key, decode_varint};
use types::error::{Error, Result};

/// A field's value on the wire.
#[derive(Clone, Copy)]
pub(super) enum Wire<'a> {
    Varint(u64),
    Fixed32(u32),
    Fixed64(u64),
    Bytes(&'a [u8]),
}

/// Calls `each` with the number and value of every field of a message. `malformed` words the error for a broken one.
pub(super) fn walk_fields<'a>(
    mut rest: &'a [u8],
    malformed: impl Fn(&dyn Display) -> Error,
    mut each: impl FnMut(u32, Wire<'a>) -> Result<()>,
) -> Result<()> {
    let varint = |rest: &mut &[u8]| decode_varint(rest).map_err(|error| malformed(&error));
    while !rest.is_empty() {
        let (number, wire_type) = decode_key(&mut rest).map_err(|error| malformed(&error))?;
        let read = match wire_type {
            WireType::Varint => Some((Wire::Varint(varint(&mut rest)?), rest)),
            WireType::ThirtyTwoBit => rest
                .split_first_chunk()
                .map(|(bytes, rest)| (Wire::Fixed32(u32::from_le_bytes(*bytes)), rest)),
            WireType::SixtyFourBit => rest
                .split_first_chunk()
                .map(|(bytes, rest)| (Wire::Fixed64(u64::from_le_bytes(*bytes)), rest)),
            WireType::LengthDelimited => {
                let len = usize::try_from(varint(&mut rest)?).unwrap_or(usize::MAX);
                rest.split_at_checked(len).map(|(bytes, rest)| (Wire::Bytes(bytes), rest))
            }
            WireType::StartGroup | WireType::EndGroup => {
                return Err(malformed(&format_args!(
                    "field {number} is a protobuf group, which is unsupported"
                )));
            }
        };
        let (value, after) = read.ok_or_else(|| malformed(&format_args!("field {number} is truncated")))?;
        each(number, value)?;
        rest = after;
    }
    Ok(())
}
