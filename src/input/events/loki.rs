//! Loki's push requests, split into events. Each entry becomes one object, the same from JSON as from protobuf:
//!
//! ```text
//! {"time":"2026-01-02T03:04:05.000000006Z","labels":{"app":"a"},"line":"…","metadata":{"trace_id":"1"}}
//! ```
//!
//! Labels and metadata are sorted by name, and a name that comes twice stays twice. Bytes that are not UTF-8 are kept, and
//! their events do not count as JSON. Every event repeats its labels, so the caller's `emit` has to limit what a request
//! expands to.

mod json;
mod labels;
mod protobuf;
#[cfg(test)]
mod tests;

use std::{borrow::Cow, fmt::Display};

use base::wire::escape::write_event_text;
use chrono::{DateTime, Datelike, Timelike, Utc};
use types::{
    VALUE_BYTES_MAX,
    error::{Code, Error, Result},
};

use super::{
    json::ESCAPE_STEP_BYTES,
    split::Emit,
    time::{EventTimes, is_between_millis},
};

/// The most labels of a stream, and the most metadata of an entry: sorting takes memory for each. Loki allows 15 and 128.
const PAIRS_MAX: usize = 4_096;
/// Snappy's densest element makes 64 bytes of 3.
const SNAPPY_RATIO_MAX: usize = 22;
/// What an event begins with. Each entry writes its time over the zeros.
const EVENT_START: &[u8] = br#"{"time":"0000-00-00T00:00:00.000000000Z","labels":"#;
const TIME_AT: usize = br#"{"time":""#.len();
const NANOS_AT: usize = br#"{"time":"0000-00-00T00:00:00."#.len();

/// The time of an event that [`Encoding::split`] has made.
#[must_use]
pub fn times_of(event: &[u8]) -> EventTimes {
    let Some(nanos) = event.get(NANOS_AT..).and_then(|nanos| digits(nanos, 9, 10)) else {
        return EventTimes::default();
    };
    let second = event[TIME_AT..NANOS_AT].iter().filter(|byte| byte.is_ascii_digit());
    let second = second.fold(0, |number, digit| number * 10 + u64::from(digit - b'0'));
    EventTimes {
        fields: [Some(u128::from(second) << 64 | u128::from(nanos)), None],
        is_precise: event[TIME_AT] == b'2' && is_between_millis(nanos.into()),
    }
}

/// How a request is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Json,
    /// After [`decompress`].
    Protobuf,
}

/// A piece of a request, not yet decoded. The labels of a stream come before its entries.
enum Part<'a> {
    Labels(&'a [u8]),
    Entry(&'a [u8]),
}

type Text<'a> = Cow<'a, [u8]>;

struct Entry<'a> {
    time: DateTime<Utc>,
    line: Text<'a>,
    metadata: Pairs<'a>,
}

#[derive(Default)]
struct Pairs<'a>(Vec<(Text<'a>, Text<'a>)>);

impl<'a> Pairs<'a> {
    fn push(&mut self, name: Text<'a>, value: Text<'a>) -> Result<()> {
        if self.0.len() == PAIRS_MAX {
            let why =
                format!("an entry exceeds the limit of {PAIRS_MAX} labels or {PAIRS_MAX} metadata fields");
            return Err(Error::new(Code::TooLarge, why));
        }
        self.0.push((name, value));
        Ok(())
    }
}

impl Encoding {
    /// Emits each entry of a request. Memory holds one event, of about [`Encoding::event_bytes_max`] at most.
    ///
    /// # Errors
    /// [`Code::Malformed`] for a body that cannot be decoded, possibly after some events; [`Code::TooLarge`] for an event
    /// beyond the size of a value, or with too many labels; any error of `emit`.
    pub fn split(self, body: &[u8], emit: &mut Emit<'_>) -> Result<()> {
        self.split_for(None, body, emit)
    }

    /// As [`Encoding::split`], with the request's `X-Scope-OrgID` as the label `__tenant_id__`.
    pub fn split_for(self, tenant: Option<&[u8]>, body: &[u8], emit: &mut Emit<'_>) -> Result<()> {
        let mut event = Event(EVENT_START.to_vec());
        let mut shared_len = 0;
        self.walk(body, &mut |part| match part {
            Part::Labels(bytes) => {
                event.0.truncate(EVENT_START.len());
                let mut labels = if self == Self::Json { json::pairs(bytes)? } else { labels::parse(bytes)? };
                labels.0.extend(tenant.map(|tenant| (b"__tenant_id__".into(), tenant.into())));
                event.pairs(labels)?;
                shared_len = event.0.len();
                Ok(())
            }
            Part::Entry(bytes) => {
                event.0.truncate(shared_len);
                event.entry(if self == Self::Json {
                    json::entry(bytes)?
                } else {
                    protobuf::entry(bytes)?
                })?;
                emit(&event.0, event.0.is_ascii() || str::from_utf8(&event.0).is_ok())
            }
        })
    }

    /// About the most memory that [`Encoding::split`] takes for a body: a byte is decoded, and takes up to six as JSON.
    ///
    /// # Errors
    /// [`Code::Malformed`].
    pub fn event_bytes_max(self, body: &[u8]) -> Result<usize> {
        let (mut labels, mut largest) = (0, 0);
        self.walk(body, &mut |part| {
            match part {
                Part::Labels(bytes) => labels = bytes.len(),
                Part::Entry(bytes) => largest = largest.max(labels + bytes.len()),
            }
            largest = largest.max(labels);
            Ok(())
        })?;
        Ok(largest + largest.saturating_mul(6).min(VALUE_BYTES_MAX))
    }

    fn walk<'a>(self, body: &'a [u8], each: &mut dyn FnMut(Part<'a>) -> Result<()>) -> Result<()> {
        match self {
            Self::Json => json::walk(body, each),
            Self::Protobuf => protobuf::walk(body, each),
        }
    }
}

/// How many bytes [`decompress`] allocates for a snappy block.
///
/// # Errors
/// [`Code::Malformed`], also for a length that the block cannot have.
pub fn decompressed_len(block: &[u8]) -> Result<usize> {
    match snap::raw::decompress_len(block).map_err(not_snappy)? {
        len if len / SNAPPY_RATIO_MAX <= block.len() => Ok(len),
        len => Err(not_snappy(format_args!("{} bytes cannot expand to {len}", block.len()))),
    }
}

/// The protobuf in a snappy block.
///
/// # Errors
/// [`Code::Malformed`].
pub fn decompress(block: &[u8]) -> Result<Vec<u8>> {
    let mut message = vec![0; decompressed_len(block)?];
    snap::raw::Decoder::new().decompress(block, &mut message).map_err(not_snappy)?;
    Ok(message)
}

fn not_snappy(why: impl Display) -> Error {
    malformed(format_args!(
        "send protobuf in a snappy block, or JSON with Content-Type: application/json ({why})"
    ))
}

fn malformed(why: impl Display) -> Error {
    Error::new(Code::Malformed, format!("the body is not a Loki push request: {why}"))
}

/// The number that exactly `count` digits at the start of a text spell.
fn digits(text: &[u8], count: usize, radix: u32) -> Option<u32> {
    let add = |number: u32, digit: &u8| Some(number * radix + char::from(*digit).to_digit(radix)?);
    text.get(..count)?.iter().try_fold(0, add)
}

/// Appends a code point in UTF-8. Half a surrogate pair gets the three bytes of its number, which are not valid.
fn push_code_point(out: &mut Vec<u8>, code: u32) {
    match char::from_u32(code) {
        Some(letter) => out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes()),
        None => out.extend([0xed, 0x80 | ((code >> 6) & 0x3f) as u8, 0x80 | (code & 0x3f) as u8]),
    }
}

/// The event that is being written.
struct Event(Vec<u8>);

impl Event {
    fn entry(&mut self, Entry { time, line, metadata }: Entry<'_>) -> Result<()> {
        let (year, month, day) = (time.year(), time.month(), time.day());
        let (hour, minute, second, nanos) = (time.hour(), time.minute(), time.second(), time.nanosecond());
        if !(0..=9999).contains(&year) {
            return Err(malformed(format_args!("an entry's timestamp is out of range (year {year})")));
        }
        let mut at = TIME_AT;
        for (mut number, width) in
            [(year as u32, 4), (month, 2), (day, 2), (hour, 2), (minute, 2), (second, 2), (nanos, 9)]
        {
            for digit in self.0[at..at + width].iter_mut().rev() {
                *digit = b'0' + (number % 10) as u8;
                number /= 10;
            }
            at += width + 1;
        }
        self.put(br#","line":"#)?;
        self.string(&line)?;
        if !metadata.0.is_empty() {
            self.put(br#","metadata":"#)?;
            self.pairs(metadata)?;
        }
        self.put(b"}")
    }

    fn pairs(&mut self, Pairs(mut pairs): Pairs<'_>) -> Result<()> {
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
        self.put(b"{")?;
        for (at, (name, value)) in pairs.iter().enumerate() {
            if at > 0 {
                self.put(b",")?;
            }
            self.string(name)?;
            self.put(b":")?;
            self.string(value)?;
        }
        self.put(b"}")
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        self.put(b"\"")?;
        for step in text.chunks(ESCAPE_STEP_BYTES) {
            self.check_room(step.len())?;
            write_event_text(&mut self.0, step);
        }
        self.put(b"\"")
    }

    fn put(&mut self, bytes: &[u8]) -> Result<()> {
        self.check_room(bytes.len())?;
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn check_room(&self, more_bytes: usize) -> Result<()> {
        if self.0.len() + more_bytes > VALUE_BYTES_MAX {
            return Err(Error::new(
                Code::TooLarge,
                format!("an entry has more than {VALUE_BYTES_MAX} bytes as JSON"),
            ));
        }
        Ok(())
    }
}
