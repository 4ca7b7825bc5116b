//! A record as a line of NDJSON, as `/api/v1/records` and `scribe export --records` write it.

use std::borrow::Cow;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use types::{
    Op, Record, Seq, VALUE_BYTES_MAX,
    time::{Iso, parse_time},
};

use crate::retention::Erased;

/// Longest line: in JSON, a byte takes six at most.
pub const LINE_BYTES_MAX: usize = 7 * VALUE_BYTES_MAX;

type Text<'a> = Option<Cow<'a, str>>;

#[derive(Serialize, Deserialize)]
struct Line<'a> {
    seq: u64,
    time: &'a str,
    op: &'a str,
    key: Text<'a>,
    key_b64: Text<'a>,
    value: Text<'a>,
    value_b64: Text<'a>,
    #[serde(skip_serializing)]
    sender: Text<'a>,
}

/// The fields `key`, `key_b64`, `value` and `value_b64`. Base64 stands only for bytes that are not UTF-8.
pub fn text_fields(record: &Record) -> [Text<'_>; 4] {
    let [key, key_b64] = text_or_base64(&record.key);
    let [value, value_b64] = if record.op == Op::Put { text_or_base64(&record.value) } else { [None, None] };
    [key, key_b64, value, value_b64]
}

fn text_or_base64(bytes: &[u8]) -> [Text<'_>; 2] {
    match std::str::from_utf8(bytes) {
        Ok(text) => [Some(text.into()), None],
        Err(_) => [None, Some(BASE64_STANDARD.encode(bytes).into())],
    }
}

/// Appends the canonical line of a record. Stored evidence depends on these exact bytes.
pub fn write_line(record: &Record, out: &mut Vec<u8>) {
    write_fields(record, true, out);
}

fn write_fields(record: &Record, has_value: bool, out: &mut Vec<u8>) {
    let [key, key_b64, value, value_b64] = text_fields(record);
    let (value, value_b64) = if has_value { (value, value_b64) } else { (None, None) };
    let time = &Iso(record.timestamp_ms).to_string();
    let line =
        Line { seq: record.seq.0, time, op: record.op.name(), key, key_b64, value, value_b64, sender: None };
    serde_json::to_writer(&mut *out, &line).expect("strings and numbers serialize into memory");
    out.push(b'\n');
}

/// Appends the canonical line of an event in a bundle of version 2. An empty sender is `null`.
pub fn write_line_with_sender(record: &Record, sender: &[u8], out: &mut Vec<u8>) {
    write_line(record, out);
    add_sender(sender, out);
}

fn add_sender(sender: &[u8], out: &mut Vec<u8>) {
    out.truncate(out.len() - b"}\n".len());
    out.extend_from_slice(b",\"sender\":");
    let sender = (!sender.is_empty()).then(|| String::from_utf8_lossy(sender));
    serde_json::to_writer(&mut *out, &sender).expect("a string serializes into memory");
    out.extend_from_slice(b"}\n");
}

/// Parses a line, canonical or not.
pub fn parse_line(line: &[u8]) -> Result<Record, String> {
    parse_line_with_sender(line).map(|(record, _)| record)
}

/// As [`parse_line`], with the sender's name, which is empty if there is none.
pub fn parse_line_with_sender(line: &[u8]) -> Result<(Record, String), String> {
    let line: Line<'_> = serde_json::from_slice(line.trim_ascii_end())
        .map_err(|error| error.to_string().replace(" at line 1 ", " at "))?;
    let bytes = |text: Text<'_>, base64: Text<'_>| match base64 {
        Some(base64) => BASE64_STANDARD.decode(&*base64).map(Bytes::from).map_err(|_| "invalid base64"),
        None => Ok(text.unwrap_or_default().into_owned().into()),
    };
    let record = Record {
        seq: Seq(line.seq),
        op: [Op::Put, Op::Delete].into_iter().find(|op| op.name() == line.op).ok_or("invalid op")?,
        timestamp_ms: parse_time(line.time).ok_or("invalid time")?,
        key: bytes(line.key, line.key_b64)?,
        value: bytes(line.value, line.value_b64)?,
    };
    Ok((record, line.sender.unwrap_or_default().into_owned()))
}

/// Appends the canonical line of an erased event in a bundle of version 3 or 4.
pub fn write_erased_line(record: &Record, sender: &[u8], mark: &Erased, out: &mut Vec<u8>) {
    write_fields(record, false, out);
    add_sender(sender, out);
    out.truncate(out.len() - b"}\n".len());
    mark.write_field(out);
    out.extend_from_slice(b"}\n");
}

/// The mark of a line, if it has a valid one as its last field.
#[must_use]
pub fn mark_of_line(line: &[u8]) -> Option<Erased> {
    #[derive(Deserialize)]
    struct Marked {
        erased: Erased,
    }
    line.trim_ascii_end()
        .ends_with(b"}}")
        .then(|| serde_json::from_slice(line).ok())
        .flatten()
        .map(|Marked { erased }| erased)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_canonical_form_is_stable() {
        let line = r#"{"seq":7,"time":"2026-03-01T12:00:00.120Z","op":"put","key":null,"key_b64":"/w==","value":"é/\"\\\b\f\n\r\t\u001f","value_b64":null}"#;
        let mut written = Vec::new();
        write_line(&parse_line(line.as_bytes()).unwrap(), &mut written);
        assert_eq!(String::from_utf8(written).unwrap(), format!("{line}\n"));
    }

    proptest! {
        #[test]
        fn lines_round_trip(seq in any::<u64>(), timestamp_ms in 0..1u64 << 47, key in any::<Vec<u8>>(), value in any::<Option<String>>(), sender in "(?s).{0,8}") {
            let op = if value.is_some() { Op::Put } else { Op::Delete };
            let value = value.unwrap_or_default().into();
            let record = Record { seq: Seq(seq), op, timestamp_ms, key: key.into(), value };
            let mut line = Vec::new();
            write_line(&record, &mut line);
            prop_assert_eq!(parse_line(&line), Ok(record.clone()));
            line.clear();
            write_line_with_sender(&record, sender.as_bytes(), &mut line);
            prop_assert_eq!(parse_line_with_sender(&line), Ok((record, sender)));
        }
    }
}
