//! OTLP JSON, cut into events without printing any value again.

use std::borrow::Cow;
use std::fmt;

use serde::Deserializer;
use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::EVENT_END;
use super::schema::ENVELOPES;
use crate::error::{Error, Result};
use crate::events::json::is_json;
use crate::events::split::Emit;

/// Emits each log record of a request in OTLP JSON. Returns `false`, with nothing emitted, for any other body.
///
/// Resource, scope, record and unknown fields keep the sender's bytes, except for line breaks between tokens.
///
/// # Errors
///
/// Only those of `emit`.
pub fn split_json(body: &[u8], emit: &mut Emit<'_>) -> Result<bool> {
    let body = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    let text = masked(body);
    let mut request = Request { body, text: &text, event: Vec::new() };
    // The first pass only checks the shape, because an event cannot be taken back.
    let outcome = request.split(&text, 0, &mut |_| Ok(())).and_then(|()| {
        request.event.clear();
        request.split(&text, 0, &mut |event| emit(event, is_json(event)))
    });
    match outcome {
        Ok(()) => Ok(true),
        Err(Stop::NotOtlp) => Ok(false),
        Err(Stop::Refused(error)) => Err(error),
    }
}

enum Stop {
    NotOtlp,
    Refused(Error),
}

/// The body with `?` for each byte that is not UTF-8: the parser accepts that, and offsets stay the same.
fn masked(body: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = std::str::from_utf8(body) {
        return Cow::Borrowed(text);
    }
    let mut text = String::with_capacity(body.len());
    for chunk in body.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| '?'));
    }
    Cow::Owned(text)
}

/// Whether a quoted key is the field's name, in camel case or, as collectors also accept, in snake case.
fn is_name(key: &str, name: &str) -> bool {
    let letters = key.trim_matches('"').bytes().filter(|&byte| byte != b'_');
    letters.map(|byte| byte.to_ascii_lowercase()).eq(name.bytes().map(|byte| byte.to_ascii_lowercase()))
}

struct Request<'a> {
    body: &'a [u8],
    /// The masked body, of which every parsed part is a slice.
    text: &'a str,
    event: Vec<u8>,
}

impl<'a> Request<'a> {
    /// Emits the records in a value that lies within `level` envelopes.
    fn split(
        &mut self,
        json: &'a str,
        level: usize,
        emit: &mut impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<(), Stop> {
        let Some(&(envelope, _, list_name)) = ENVELOPES.get(level) else {
            self.copy(json);
            self.event.extend_from_slice(EVENT_END);
            return emit(&self.event).map_err(Stop::Refused);
        };
        let (mut list, mut has_unknown_field) = (None, false);
        self.event.push(b'{');
        children(json, '{', |key, value| {
            if is_name(key, list_name) {
                return if list.replace(value).is_none() { Ok(()) } else { Err(Stop::NotOtlp) };
            }
            has_unknown_field |= !envelope.fields().iter().any(|field| is_name(key, field.1));
            self.copy(key);
            self.event.push(b':');
            self.copy(value);
            self.event.push(b',');
            Ok(())
        })?;
        let Some(list) = list.filter(|&list| list != "null") else {
            // No record would carry the unknown field, which may be all that the sender has to say.
            return if has_unknown_field { Err(Stop::NotOtlp) } else { Ok(()) };
        };
        self.event.push(b'"');
        self.event.extend_from_slice(list_name.as_bytes());
        self.event.extend_from_slice(b"\":[");
        let shared_len = self.event.len();
        children(list, '[', |_, element| {
            self.event.truncate(shared_len);
            self.split(element, level + 1, emit)
        })
    }

    /// Appends the sender's bytes of a part of the text.
    fn copy(&mut self, part: &str) {
        let start = part.as_ptr().addr() - self.text.as_ptr().addr();
        for line in self.body[start..start + part.len()].split(|byte| matches!(byte, b'\n' | b'\r')) {
            self.event.extend_from_slice(line);
        }
    }
}

/// Calls `each` with the raw keys and values of an object, or with an empty key and the elements of an array.
fn children<'a>(
    json: &'a str,
    opening: char,
    mut each: impl FnMut(&'a str, &'a str) -> Result<(), Stop>,
) -> Result<(), Stop> {
    if !json.trim_start().starts_with(opening) {
        return Err(Stop::NotOtlp);
    }
    let mut stop = Stop::NotOtlp;
    let mut parser = serde_json::Deserializer::from_str(json);
    let visitor = Children(|key: &'a str, value: &'a str| each(key, value).map_err(|why| stop = why));
    parser.deserialize_any(visitor).and_then(|()| parser.end()).map_err(|_| stop)
}

struct Children<F>(F);

impl<'a, F: FnMut(&'a str, &'a str) -> Result<(), ()>> Visitor<'a> for Children<F> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some((key, value)) = map.next_entry::<&RawValue, &RawValue>()? {
            (self.0)(key.get(), value.get()).map_err(|()| de::Error::custom("stopped"))?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element::<&RawValue>()? {
            (self.0)("", element.get()).map_err(|()| de::Error::custom("stopped"))?;
        }
        Ok(())
    }
}
