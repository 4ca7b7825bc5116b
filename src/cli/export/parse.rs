//! Turns the server's lines back into records, for every format but NDJSON.
//!
//! A put of text, spelled as the server spells it, is read without a JSON parser. Any other line goes to [`parse_line`].

use std::mem;

use base::{
    sender::{Sender, SenderRuns},
    wire::unescape::unescape,
};
use bytes::Bytes;
use proof::evidence::parse_line;
use serde::Deserialize;
use types::{Op, Record, Seq, TimestampMs, time::parse_time};

use crate::Failure;

/// The lines of a batch, each with its newline.
pub(crate) fn split_lines(lines: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut start = 0;
    memchr::memchr_iter(b'\n', lines).map(move |end| &lines[mem::replace(&mut start, end + 1)..=end])
}

/// The records of whole lines, which are in order, and their senders. The keys and values share one buffer.
pub(crate) fn parse_records(lines: &[u8]) -> Result<(Vec<Record>, SenderRuns), Failure> {
    let is_text = str::from_utf8(lines).is_ok();
    let mut parser =
        Parser { fields: vec![0; lines.len()], end: 0, time: None, senders: SenderRuns::default() };
    let mut heads = Vec::new();
    for line in split_lines(lines) {
        let start = parser.end;
        heads.push(match is_text.then(|| parser.put_of_text(line)).flatten() {
            Some(head) => head,
            None => {
                parser.end = start;
                parser.any_line(line)?
            }
        });
    }
    let (fields, mut start) = (Bytes::from(parser.fields), 0);
    let records = heads.into_iter().map(|Head { seq, op, timestamp_ms, key_end, value_end }| {
        let key = fields.slice(mem::replace(&mut start, value_end)..key_end);
        Record { seq, op, timestamp_ms, key, value: fields.slice(key_end..value_end) }
    });
    Ok((records.collect(), parser.senders))
}

/// A record whose key and value are in [`Parser::fields`].
struct Head {
    seq: Seq,
    op: Op,
    timestamp_ms: TimestampMs,
    key_end: usize,
    value_end: usize,
}

struct Parser<'a> {
    /// Keys and values, one behind the other up to `end`. No line is shorter than its key and value.
    fields: Vec<u8>,
    end: usize,
    /// The last time that was parsed: the records of a batch share one.
    time: Option<(&'a [u8], TimestampMs)>,
    senders: SenderRuns,
}

/// What a line has beyond its record.
#[derive(Deserialize)]
struct SenderFields {
    sender: Option<String>,
    #[serde(default)]
    sender_lost: bool,
}

impl<'a> Parser<'a> {
    fn put_of_text(&mut self, line: &'a [u8]) -> Option<Head> {
        let rest = line.strip_prefix(br#"{"seq":"#)?;
        let (digits, rest) = rest.split_at(rest.iter().take_while(|byte| byte.is_ascii_digit()).count());
        let seq = Seq(str::from_utf8(digits).ok()?.parse().ok()?);
        let rest = rest.strip_prefix(br#","time":""#)?;
        let (time, rest) = rest.split_at_checked("2026-03-01T12:00:00.000Z".len())?;
        let timestamp_ms = match self.time {
            Some((last, timestamp_ms)) if last == time => timestamp_ms,
            _ => self.time.insert((time, parse_time(str::from_utf8(time).ok()?)?)).1,
        };
        let rest = self.string(rest.strip_prefix(br#"","op":"put","key":""#)?)?;
        let key_end = self.end;
        let rest = self.string(rest.strip_prefix(br#","key_b64":null,"value":""#)?)?;
        let head = Head { seq, op: Op::Put, timestamp_ms, key_end, value_end: self.end };
        let rest = rest.strip_prefix(br#","value_b64":null"#)?;
        // The name passes through the room behind the value, and does not stay there.
        let (name_bytes, rest) = match rest.strip_prefix(br#","sender":""#) {
            Some(name) => unescape(name, &mut self.fields[self.end..])?,
            None => (0, rest),
        };
        (rest == b"}\n").then(|| {
            self.senders.push(seq, Sender::named(&self.fields[self.end..][..name_bytes]));
            head
        })
    }

    /// Adds the string that `json` begins within, and returns what follows it.
    fn string(&mut self, json: &'a [u8]) -> Option<&'a [u8]> {
        let (bytes, rest) = unescape(json, &mut self.fields[self.end..])?;
        self.end += bytes;
        Some(rest)
    }

    fn any_line(&mut self, line: &[u8]) -> Result<Head, Failure> {
        let invalid = |why| Failure::Undecided(format!("the server sent an invalid record: {why}"));
        let Record { seq, op, timestamp_ms, key, value } = parse_line(line).map_err(invalid)?;
        let SenderFields { sender, sender_lost } =
            serde_json::from_slice(line).map_err(|error| invalid(error.to_string()))?;
        let name = sender.unwrap_or_default();
        self.senders.push(seq, if sender_lost { Sender::Lost } else { Sender::named(name.as_bytes()) });
        let [key_end, value_end] = [key, value].map(|field| {
            self.fields[self.end..][..field.len()].copy_from_slice(&field);
            self.end += field.len();
            self.end
        });
        Ok(Head { seq, op, timestamp_ms, key_end, value_end })
    }
}

#[cfg(test)]
mod tests {
    use proof::evidence::write_line;
    use proptest::prelude::*;

    use super::*;

    fn any_record() -> impl Strategy<Value = Record> {
        let field =
            || prop_oneof![3 => r#"["\\aé\n]{0,40}"#.prop_map(String::into_bytes), 1 => any::<Vec<u8>>()];
        (any::<u64>(), 0..3u64, field(), prop::option::of(field())).prop_map(
            |(seq, timestamp_ms, key, value)| {
                let op = if value.is_some() { Op::Put } else { Op::Delete };
                Record {
                    seq: Seq(seq),
                    op,
                    timestamp_ms,
                    key: key.into(),
                    value: value.unwrap_or_default().into(),
                }
            },
        )
    }

    proptest! {
        #[test]
        fn lines_read_back_and_a_cut_one_is_refused(
            mut records in prop::collection::vec(any_record(), 1..8), cut in 2..60usize,
        ) {
            records.sort_by_key(|record| record.seq);
            let senders = [Sender::None, Sender::Name("\"é\n".as_bytes()), Sender::Name(b"a#1"), Sender::Lost];
            let sender_of = |record: &Record| senders[record.seq.0 as usize % 4];
            let mut lines = Vec::new();
            for record in &records {
                write_line(record, &mut lines);
                lines.truncate(lines.len() - 2);
                sender_of(record).write_field(&mut lines);
                lines.extend_from_slice(b"}\n");
            }
            let (parsed, senders) = parse_records(&lines).unwrap();
            prop_assert!(records.iter().all(|record| senders.of(record.seq) == sender_of(record)));
            prop_assert_eq!(parsed, records);
            lines.truncate(lines.len() - cut);
            lines.push(b'\n');
            prop_assert!(parse_records(&lines).is_err());
        }
    }
}
