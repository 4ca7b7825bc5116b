//! Reads a page of a search whose events are text, spelled as the server spells them, without a JSON parser.
//!
//! JSON inside a string is full of escapes, on which the parser takes longer than the server does for the whole search.

use base::{
    sender::Sender,
    wire::{json::plain_bytes, unescape::unescape},
};
use bytes::{Bytes, BytesMut};
use serde::de::DeserializeOwned;
use types::{Op, Record, Seq, TimestampMs, time::parse_time};

use super::Events;

const BEGIN: &[u8] = br#"{"records":["#;
/// No string has this, because its quotes would be escaped.
const END: &[u8] = br#"],"next":"#;

/// Keys and values share buffers of this size, so a record that is kept holds little else.
const BUFFER_BYTES: usize = 32 << 10;

/// The text of a page's records, and its other members. `None` for any other spelling, which is the parser's.
pub(crate) fn split<P: DeserializeOwned>(body: &[u8]) -> Option<(&[u8], P)> {
    let body = body.strip_prefix(BEGIN)?;
    let (records, rest) = body.split_at(memchr::memmem::rfind(body, END)?);
    Some((records, serde_json::from_slice(&[BEGIN, rest].concat()).ok()?))
}

/// The events, and their own times if the search goes by those. `None` if any record is spelled otherwise.
pub(crate) fn read(records: &[u8]) -> Option<(Events, Vec<TimestampMs>)> {
    let mut reader =
        Reader { rest: records, scratch: vec![0; BUFFER_BYTES], buffer: BytesMut::new(), minute: None };
    let (mut events, mut senders, mut times) = (Vec::new(), Vec::new(), Vec::new());
    while !reader.rest.is_empty() {
        reader.skip(if events.is_empty() { "" } else { "," })?;
        let (key, value) = (reader.string(r#"{"key":""#)?, reader.string(r#","value":""#)?);
        let seq = Seq(reader.number(r#","op":"put","seq":"#)?);
        let timestamp_ms = reader.number(r#","timestamp_ms":"#)?;
        if reader.skip(r#","time":""#).is_some() {
            times.push(reader.time()?);
            reader.skip(r#","arrived":""#)?;
            reader.plain()?;
        }
        senders.push(if reader.rest.starts_with(b"}") {
            Bytes::new()
        } else {
            reader.string(r#","sender":""#)?
        });
        reader.skip("}")?;
        events.push(Record { seq, op: Op::Put, timestamp_ms, key, value });
    }
    let senders = events.iter().zip(&senders).map(|(event, name)| (event.seq, Sender::named(name))).collect();
    Some(((events, senders), times))
}

struct Reader<'a> {
    rest: &'a [u8],
    scratch: Vec<u8>,
    buffer: BytesMut,
    /// The text of the last time up to its seconds, and the start of that minute.
    minute: Option<(&'a [u8], TimestampMs)>,
}

/// None without digits, for any other byte, and past the largest number.
fn number_of(digits: &[u8]) -> Option<u64> {
    digits.first()?;
    digits.iter().try_fold(0_u64, |number, digit| {
        number.checked_mul(10)?.checked_add(char::from(*digit).to_digit(10)?.into())
    })
}

impl<'a> Reader<'a> {
    fn skip(&mut self, text: &str) -> Option<()> {
        self.rest = self.rest.strip_prefix(text.as_bytes())?;
        Some(())
    }

    fn string(&mut self, before: &str) -> Option<Bytes> {
        self.skip(before)?;
        // The scratch space has to be as long as the text that is looked at, and grows for a longer string.
        let bytes = loop {
            let window = &self.rest[..self.rest.len().min(self.scratch.len())];
            match unescape(window, &mut self.scratch) {
                Some((bytes, after)) => {
                    self.rest = &self.rest[window.len() - after.len()..];
                    break bytes;
                }
                None if window.len() == self.rest.len() => return None,
                None => self.scratch.resize(self.rest.len().min(4 * window.len()), 0),
            }
        };
        if self.buffer.capacity() < bytes {
            self.buffer = BytesMut::with_capacity(bytes.max(BUFFER_BYTES));
        }
        self.buffer.extend_from_slice(&self.scratch[..bytes]);
        Some(self.buffer.split().freeze())
    }

    /// The rest of a string without escapes.
    fn plain(&mut self) -> Option<&'a [u8]> {
        let (text, rest) = self.rest.split_at(plain_bytes(self.rest));
        self.rest = rest.strip_prefix(b"\"")?;
        Some(text)
    }

    fn number(&mut self, before: &str) -> Option<u64> {
        self.skip(before)?;
        let (digits, rest) =
            self.rest.split_at(self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count());
        self.rest = rest;
        number_of(digits)
    }

    /// The rest of a string with a time in milliseconds. A date is parsed once for each minute.
    fn time(&mut self) -> Option<TimestampMs> {
        let text = self.plain()?;
        let (minute, &[a @ b'0'..=b'5', b, b'.', c, d, e, b'Z']) = text.split_last_chunk::<7>()? else {
            return None;
        };
        let ms = number_of(&[a, b, c, d, e])?;
        if self.minute.is_none_or(|(last, _)| last != minute) {
            self.minute = Some((minute, parse_time(str::from_utf8(text).ok()?)?.checked_sub(ms)?));
        }
        Some(self.minute?.1 + ms)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;
    use types::time::Iso;

    use super::*;
    use crate::{answers::RawItem, stream::RawPage};

    proptest! {
        #[test]
        fn a_page_is_read_as_the_parser_reads_it_and_no_part_of_it(
            records in prop::collection::vec((r#"(["\\aé\n}😀]|\],"next":){1,20}"#, prop::option::of("[a\"]{1,3}")), 0..4),
            repeats in prop_oneof![9 => Just(1usize), 1 => 200..2_000usize],
            has_times: bool,
            cut: prop::sample::Index,
        ) {
            let records = (0u64..).zip(&records).map(|(seq, (value, sender))| {
                let value = value.repeat(repeats);
                let mut record = json!({"key": "app/1", "value": value, "op": "put", "seq": seq, "timestamp_ms": 7});
                if has_times {
                    record["time"] = json!(Iso(seq * 23_456).to_string());
                    record["arrived"] = json!(Iso(7).to_string());
                }
                sender.iter().for_each(|sender| record["sender"] = json!(sender));
                record
            });
            let body = json!({"records": Vec::from_iter(records), "next": 3, "end": 9, "warnings": ["w"]}).to_string();
            let (text, page) = split::<RawPage<()>>(body.as_bytes()).unwrap();
            let ((events, senders), times) = read(text).unwrap();
            prop_assert!(times.into_iter().eq((0..events.len() as u64).filter(|_| has_times).map(|seq| seq * 23_456)));
            let found = events.into_iter().map(|event| {
                let sender = senders.of(event.seq).text().map(Into::into);
                (event, sender)
            });
            let mut parsed: RawPage<RawItem> = serde_json::from_str(&body).unwrap();
            prop_assert!(found.eq(parsed.records.iter_mut().map(|item| item.take_sent_record().unwrap())));
            prop_assert_eq!((page.next, page.end, page.warnings), (3, 9, parsed.warnings));
            prop_assert!(split::<RawPage<()>>(&body.as_bytes()[..cut.index(body.len())]).is_none());
        }
    }
}
