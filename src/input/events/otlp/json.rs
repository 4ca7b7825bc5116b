//! OTLP JSON, cut into events without printing any value again.

use std::collections::VecDeque;

use serde::de::IgnoredAny;
use types::error::{Error, Result};

use super::{EVENT_END, schema::ENVELOPES};
use crate::events::{
    json::{DEPTH_MAX, Scanner, is_json},
    split::Emit,
};

/// The most records whose ends are kept between the two walks, since that memory is not reserved. Later ones are scanned twice.
pub(super) const RECORD_ENDS_MAX: usize = 8_192;

/// Emits each log record of a request in OTLP JSON. Returns `false`, with nothing emitted, for any other body.
///
/// Resource, scope, record and unknown fields keep the sender's bytes, except for line breaks between tokens. Unknown
/// fields of the request itself go to the end, because a search knows an event by how it begins.
///
/// # Errors
///
/// Only those of `emit`.
pub fn split_json(body: &[u8], emit: &mut Emit<'_>) -> Result<bool> {
    let body = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    let mut request = Request {
        body,
        scanner: Scanner::new(body, true),
        is_checked: false,
        has_late_field: Default::default(),
        has_invalid_value: false,
        record_ends: VecDeque::new(),
        event: Vec::new(),
        event_end: EVENT_END.to_vec(),
    };
    match request.check_and_split(emit) {
        Ok(()) => Ok(true),
        Err(Stop::NotOtlp) => Ok(false),
        Err(Stop::Refused(error)) => Err(error),
    }
}

enum Stop {
    NotOtlp,
    Refused(Error),
}

/// Whether a quoted key is the field's name, in camel case or, as collectors also accept, in snake case.
fn is_name(key: &[u8], name: &str) -> bool {
    let letters = key.iter().filter(|byte| !matches!(byte, b'_' | b'"'));
    letters.map(|byte| byte.to_ascii_lowercase()).eq(name.bytes().map(|byte| byte.to_ascii_lowercase()))
}

struct Request<'a> {
    body: &'a [u8],
    scanner: Scanner<'a>,
    /// The first walk only checks the shape, because an event cannot be taken back.
    is_checked: bool,
    /// By level: some envelope has a field after its list, which the list's events need.
    has_late_field: [bool; ENVELOPES.len()],
    has_invalid_value: bool,
    /// Offsets in the body, from the first walk. The second walk meets the records in the same order.
    record_ends: VecDeque<usize>,
    event: Vec<u8>,
    /// What follows each record. The first walk adds the request's unknown fields.
    event_end: Vec<u8>,
}

impl<'a> Request<'a> {
    fn check_and_split(&mut self, emit: &mut Emit<'_>) -> Result<(), Stop> {
        self.split(0, emit)?;
        if self.scanner.peek().is_ok() {
            return Err(Stop::NotOtlp);
        }
        (self.scanner.at, self.is_checked) = (0, true);
        self.split(0, emit)
    }

    /// Emits the records in the next value, which lies within `level` envelopes.
    fn split(&mut self, level: usize, emit: &mut Emit<'_>) -> Result<(), Stop> {
        let Some(&(envelope, _, list_name)) = ENVELOPES.get(level) else { return self.record(emit) };
        let defers_list = self.is_checked && self.has_late_field[level];
        let (mut list_at, mut has_unknown_field) = (None, false);
        self.copy(&[b"{"]);
        self.children(*b"{}", |this| {
            let key = this.value()?;
            if !key.starts_with(b"\"") || !this.takes(b':') || this.scanner.peek().is_err() {
                return Err(Stop::NotOtlp);
            }
            if is_name(key, list_name) {
                return match list_at.replace(this.scanner.at) {
                    Some(_) => Err(Stop::NotOtlp),
                    None if defers_list || this.scanner.peek() == Ok(b'n') => this.value().map(drop),
                    None => this.list(level, emit),
                };
            }
            this.has_late_field[level] |= level > 0 && list_at.is_some();
            has_unknown_field |= !envelope.fields().iter().any(|field| is_name(key, field.1));
            let value = this.value()?;
            if level > 0 {
                this.copy(&[key, b":", value, b","]);
            } else if !this.is_checked {
                this.event_end.pop();
                let member = [b",", key, b":", value, b"}"].into_iter().flatten();
                this.event_end.extend(member.filter(|byte| !matches!(byte, b'\n' | b'\r')));
            }
            Ok(())
        })?;
        match list_at.filter(|at| !self.body[*at..].starts_with(b"null")) {
            // No record would carry the unknown field, which may be all that the sender has to say.
            None if has_unknown_field => return Err(Stop::NotOtlp),
            Some(at) if defers_list => {
                let end = std::mem::replace(&mut self.scanner.at, at);
                self.list(level, emit)?;
                self.scanner.at = end;
            }
            _ => {}
        }
        Ok(())
    }

    fn list(&mut self, level: usize, emit: &mut Emit<'_>) -> Result<(), Stop> {
        self.copy(&[b"\"", ENVELOPES[level].2.as_bytes(), b"\":["]);
        let shared_len = self.event.len();
        self.children(*b"[]", |this| {
            this.event.truncate(shared_len);
            this.split(level + 1, emit)
        })
    }

    fn record(&mut self, emit: &mut Emit<'_>) -> Result<(), Stop> {
        if !self.is_checked {
            self.value()?;
            if self.record_ends.len() < RECORD_ENDS_MAX {
                self.record_ends.push_back(self.scanner.at);
            }
            return Ok(());
        }
        let record = match self.record_ends.pop_front() {
            Some(end) => self.body[std::mem::replace(&mut self.scanner.at, end)..end].trim_ascii_start(),
            None => self.value()?,
        };
        self.copy(&[record]);
        self.event.extend_from_slice(&self.event_end);
        // Valid parts make a valid event, unless the envelopes nest it too deep.
        let is_valid = !self.has_invalid_value && self.event.len() < DEPTH_MAX || is_json(&self.event);
        emit(&self.event, is_valid).map_err(Stop::Refused)
    }

    /// Takes an object or an array. `each` takes one member or element.
    fn children(
        &mut self,
        [opener, closer]: [u8; 2],
        mut each: impl FnMut(&mut Self) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        if !self.takes(opener) {
            return Err(Stop::NotOtlp);
        }
        let mut is_first = true;
        while !self.takes(closer) {
            if !std::mem::take(&mut is_first) && !self.takes(b',') {
                return Err(Stop::NotOtlp);
            }
            each(self)?;
        }
        Ok(())
    }

    fn takes(&mut self, token: u8) -> bool {
        self.scanner.peek() == Ok(token) && self.scanner.token().is_ok()
    }

    /// Takes a value. Its strings need not be Unicode, but a control character or an unknown escape makes the body no OTLP.
    fn value(&mut self) -> Result<&'a [u8], Stop> {
        let start = self.scanner.at;
        if let Ok((value, true)) = self.scanner.value() {
            return Ok(value);
        }
        let mut values = serde_json::Deserializer::from_slice(&self.body[start..]).into_iter::<IgnoredAny>();
        let Some(Ok(_)) = values.next() else { return Err(Stop::NotOtlp) };
        (self.scanner.at, self.has_invalid_value) = (start + values.byte_offset(), true);
        Ok(self.body[start..self.scanner.at].trim_ascii_start())
    }

    /// Appends to the event, without line breaks.
    fn copy(&mut self, parts: &[&[u8]]) {
        for mut part in parts.iter().copied().filter(|_| self.is_checked) {
            while let Some(at) = memchr::memchr2(b'\n', b'\r', part) {
                self.event.extend_from_slice(&part[..at]);
                part = &part[at + 1..];
            }
            self.event.extend_from_slice(part);
        }
    }
}
