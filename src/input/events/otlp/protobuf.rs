//! From protobuf's wire format straight to OTLP JSON.

use base::wire::escape::write_event_text;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use types::{
    VALUE_BYTES_MAX,
    error::{Code, Error, Result},
};

use super::{
    EVENT_END,
    schema::{ENVELOPES, FIELDS_MAX, Message, Type},
};
use crate::events::{
    json::ESCAPE_STEP_BYTES,
    protobuf::{Wire, walk_fields},
    split::Emit,
};

/// How deep values nest. A level takes up to four levels of JSON, and common parsers stop at 128.
pub(super) const VALUE_DEPTH_MAX: usize = 24;

/// Emits each log record of an `ExportLogsServiceRequest`.
///
/// Strings that are not UTF-8 keep their bytes, and their events do not count as JSON. A value nested more than 24 deep
/// is kept as a `bytesValue` of its protobuf encoding. Unknown fields are skipped; of a singular field that comes twice
/// the last one counts. Memory holds one event, of about [`event_bytes_max`] at most.
///
/// # Errors
///
/// [`Code::Malformed`] for a body that cannot be decoded, possibly after some events; [`Code::TooLarge`] for an event
/// beyond the size of a value; any error of `emit`.
pub fn split_protobuf(body: &[u8], emit: &mut Emit<'_>) -> Result<()> {
    Event { json: Vec::new(), is_utf8: true }.split(body, 0, emit)
}

/// About the most memory that [`split_protobuf`] takes for a body: JSON is up to seven times its encoding.
#[must_use]
pub fn event_bytes_max(body: &[u8]) -> usize {
    largest_record(body, 0).saturating_mul(7).min(VALUE_BYTES_MAX)
}

/// The encoded size of the largest record with its resource and scope; 0 for an envelope that cannot be decoded.
fn largest_record(bytes: &[u8], level: usize) -> usize {
    let Some(&(_, list_number, _)) = ENVELOPES.get(level) else { return bytes.len() };
    let (mut shared, mut largest) = (0, 0);
    let walked = walk(bytes, |number, value| {
        match value {
            Wire::Bytes(inner) if number == list_number => {
                largest = largest.max(largest_record(inner, level + 1))
            }
            Wire::Bytes(inner) => shared += inner.len(),
            _ => {}
        }
        Ok(())
    });
    walked.map_or(0, |()| shared + largest)
}

fn malformed(why: impl std::fmt::Display) -> Error {
    Error::new(Code::Malformed, format!("the body is not an OTLP logs request in protobuf: {why}"))
}

fn walk<'a>(message: &'a [u8], each: impl FnMut(u32, Wire<'a>) -> Result<()>) -> Result<()> {
    walk_fields(message, |why| malformed(why), each)
}

/// The event that is being written.
struct Event {
    json: Vec<u8>,
    is_utf8: bool,
}

impl Event {
    /// Emits the records in a message that lies within `level` envelopes.
    fn split(&mut self, bytes: &[u8], level: usize, emit: &mut Emit<'_>) -> Result<()> {
        let Some(&(envelope, list_number, list_name)) = ENVELOPES.get(level) else {
            self.value(Type::Nested(Message::LogRecord), Wire::Bytes(bytes), 0)?;
            self.put(EVENT_END);
            return emit(&self.json, self.is_utf8);
        };
        self.put("{");
        self.members(envelope, bytes, 0)?;
        self.name(list_name);
        self.put("[");
        let (shared_len, is_utf8) = (self.json.len(), self.is_utf8);
        walk(bytes, |number, value| match value {
            _ if number != list_number => Ok(()),
            Wire::Bytes(inner) => {
                self.json.truncate(shared_len);
                self.is_utf8 = is_utf8;
                self.split(inner, level + 1, emit)
            }
            _ => Err(malformed(format_args!("{list_name} has the wrong wire type"))),
        })
    }

    /// Writes the fields of a message that lies within `depth` values.
    fn members(&mut self, message: Message, bytes: &[u8], depth: usize) -> Result<()> {
        let is_value = message == Message::AnyValue;
        let depth = depth + usize::from(is_value);
        if depth > VALUE_DEPTH_MAX {
            self.name("bytesValue");
            return self.value(Type::Bytes, Wire::Bytes(bytes), depth);
        }
        let fields = message.fields();
        let mut last = [None; FIELDS_MAX];
        walk(bytes, |number, value| {
            if let Some(index) = fields.iter().position(|field| field.0 == number) {
                if is_value {
                    last.fill(None);
                }
                last[index] = Some(value);
            }
            Ok(())
        })?;
        for (&(number, name, kind), value) in fields.iter().zip(last) {
            let Some(value) = value else { continue };
            self.name(name);
            match kind {
                Type::Repeated(element) => self.list(*element, number, bytes, depth)?,
                _ => self.value(kind, value, depth)?,
            }
        }
        Ok(())
    }

    /// Writes a repeated field, whose elements may lie anywhere in the message.
    fn list(&mut self, element: Type, list_number: u32, message: &[u8], depth: usize) -> Result<()> {
        self.put("[");
        walk(message, |number, value| {
            if number != list_number {
                return Ok(());
            }
            self.comma();
            self.value(element, value, depth)
        })?;
        self.put("]");
        Ok(())
    }

    fn value(&mut self, kind: Type, value: Wire<'_>, depth: usize) -> Result<()> {
        self.check_room(match (kind, value) {
            (Type::Text | Type::Bytes, Wire::Bytes(bytes)) => bytes.len(),
            (Type::Id, Wire::Bytes(bytes)) => 2 * bytes.len(),
            _ => 0,
        })?;
        let mut digits = itoa::Buffer::new();
        match (kind, value) {
            (Type::Bool, Wire::Varint(n)) => self.put(if n == 0 { "false" } else { "true" }),
            (Type::Int32, Wire::Varint(n)) => self.put(digits.format(n as i32)),
            (Type::Uint32, Wire::Varint(n)) => self.put(digits.format(n as u32)),
            (Type::Int64, Wire::Varint(n)) => self.quoted(digits.format(n as i64)),
            (Type::Fixed32, Wire::Fixed32(n)) => self.put(digits.format(n)),
            (Type::Fixed64, Wire::Fixed64(n)) => self.quoted(digits.format(n)),
            (Type::Double, Wire::Fixed64(bits)) => self.double(f64::from_bits(bits)),
            (Type::Text, Wire::Bytes(bytes)) => self.text(bytes)?,
            (Type::Bytes, Wire::Bytes(bytes)) => self.quoted(&STANDARD.encode(bytes)),
            (Type::Id, Wire::Bytes(bytes)) => {
                self.put("\"");
                self.json.extend(bytes.iter().copied().flat_map(hex));
                self.put("\"");
            }
            (Type::Nested(message), Wire::Bytes(bytes)) => {
                self.put("{");
                self.members(message, bytes, depth)?;
                self.put("}");
            }
            _ => return Err(malformed("a field has the wrong wire type")),
        }
        Ok(())
    }

    fn double(&mut self, value: f64) {
        match serde_json::Number::from_f64(value) {
            Some(finite) => self.put(finite.to_string()),
            None if value.is_nan() => self.quoted("NaN"),
            None => self.quoted(if value > 0.0 { "Infinity" } else { "-Infinity" }),
        }
    }

    fn text(&mut self, bytes: &[u8]) -> Result<()> {
        self.is_utf8 &= bytes.is_ascii() || std::str::from_utf8(bytes).is_ok();
        self.put("\"");
        for step in bytes.chunks(ESCAPE_STEP_BYTES) {
            write_event_text(&mut self.json, step);
            self.check_room(0)?;
        }
        self.put("\"");
        Ok(())
    }

    /// Gives up on an event that could not be stored.
    fn check_room(&self, more_bytes: usize) -> Result<()> {
        if self.json.len() + more_bytes <= VALUE_BYTES_MAX {
            return Ok(());
        }
        Err(Error::new(Code::TooLarge, format!("a log record has more than {VALUE_BYTES_MAX} bytes as JSON")))
    }

    fn name(&mut self, name: &str) {
        self.comma();
        self.quoted(name);
        self.put(":");
    }

    fn comma(&mut self) {
        if !matches!(self.json.last(), Some(b'{' | b'[')) {
            self.put(",");
        }
    }

    /// Writes a string that needs no escapes.
    fn quoted(&mut self, text: &str) {
        self.put("\"");
        self.put(text);
        self.put("\"");
    }

    fn put(&mut self, bytes: impl AsRef<[u8]>) {
        self.json.extend_from_slice(bytes.as_ref());
    }
}

fn hex(byte: u8) -> [u8; 2] {
    [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)])
}
