//! A push request in protobuf. Unknown fields are skipped; of a singular field that comes twice the last one counts.
//!
//! ```text
//! request  1: streams                     entry  1: time  2: line  3: pairs of metadata
//! stream   1: labels, as text  2: entries   time   1: seconds  2: nanoseconds        pair  1: name  2: value
//! ```

use chrono::{DateTime, Utc};
use types::error::{Error, Result};

use super::{Entry, Pairs, Part, malformed};
use crate::events::protobuf::{Wire, walk_fields};

pub(super) fn walk<'a>(request: &'a [u8], each: &mut dyn FnMut(Part<'a>) -> Result<()>) -> Result<()> {
    for_each(request, 1, |stream| {
        each(Part::Labels(last(stream, 1)?))?;
        for_each(stream, 2, |entry| each(Part::Entry(entry)))
    })
}

pub(super) fn entry(entry: &[u8]) -> Result<Entry<'_>> {
    let mut metadata = Pairs::default();
    for_each(entry, 3, |pair| metadata.push(last(pair, 1)?.into(), last(pair, 2)?.into()))?;
    Ok(Entry { time: time(last(entry, 1)?)?, line: last(entry, 2)?.into(), metadata })
}

fn time(timestamp: &[u8]) -> Result<DateTime<Utc>> {
    let (mut seconds, mut nanos) = (0, 0);
    walk_fields(
        timestamp,
        |why| malformed(why),
        |number, value| {
            match (number, value) {
                (1, Wire::Varint(value)) => seconds = value as i64,
                (2, Wire::Varint(value)) => nanos = value,
                (1 | 2, _) => return Err(wrong_type(number)),
                _ => {}
            }
            Ok(())
        },
    )?;
    let time = (nanos < 1_000_000_000).then(|| DateTime::from_timestamp(seconds, nanos as u32)).flatten();
    time.ok_or_else(|| {
        malformed(format_args!("invalid timestamp: {seconds} seconds and {} nanoseconds", nanos as i64))
    })
}

/// Calls `each` with every value of a field that holds text or a message.
fn for_each<'a>(message: &'a [u8], field: u32, mut each: impl FnMut(&'a [u8]) -> Result<()>) -> Result<()> {
    walk_fields(
        message,
        |why| malformed(why),
        |number, value| match value {
            _ if number != field => Ok(()),
            Wire::Bytes(bytes) => each(bytes),
            _ => Err(wrong_type(number)),
        },
    )
}

fn last(message: &[u8], field: u32) -> Result<&[u8]> {
    let mut last = &b""[..];
    for_each(message, field, |bytes| {
        last = bytes;
        Ok(())
    })?;
    Ok(last)
}

fn wrong_type(number: u32) -> Error {
    malformed(format_args!("field {number} has the wrong wire type"))
}
