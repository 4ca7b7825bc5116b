//! Recognises an entry of Loki's push, in the exact form that `events/loki.rs` stores:
//!
//! ```text
//! {"time":"2026-01-02T03:04:05.000000006Z","labels":{"app":"a"},"line":"…","metadata":{"trace_id":"1"}}
//! ```

use std::str::FromStr;

use types::error::{Error, Result};

use super::{
    escapes::{find_pair, push_densely_unescaped},
    refusal,
};

const TIME_FORM: &[u8; 30] = b"0000-00-00T00:00:00.000000000Z";

/// What a query sees of an entry that came by Loki's push, and of the events of a stream with a line field. Labels select in
/// both views.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum View {
    /// The stored event, with its time, labels and line as JSON.
    #[default]
    Stored,
    /// The line as it was pushed, with its labels and metadata as fields; or the line field, with the event's other fields.
    Line,
}

impl View {
    /// The value of the parameter `view`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Stored => "stored",
            Self::Line => "line",
        }
    }
}

impl FromStr for View {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        match name {
            "stored" => Ok(Self::Stored),
            "line" => Ok(Self::Line),
            _ => Err(refusal("view must be line or stored")),
        }
    }
}

/// The parts of a pushed entry, with their JSON escapes.
#[derive(Clone, Copy, Debug)]
pub struct Pushed<'a> {
    pub(super) time: &'a [u8],
    pub(super) labels: Pairs<'a>,
    pub(super) metadata: Pairs<'a>,
    line: &'a [u8],
}

impl<'a> Pushed<'a> {
    /// None for any other event.
    #[inline]
    #[must_use]
    pub fn of(event: &'a [u8]) -> Option<Self> {
        Self::of_similar(event, Pairs(b""))
    }

    /// As [`Pushed::of`], and quicker for an entry that has these labels, which are those of another entry.
    #[inline]
    pub(super) fn of_similar(event: &'a [u8], labels: Pairs<'_>) -> Option<Self> {
        let (time, rest) = Self::split_at_labels(event)?;
        Self::after_time(time, rest, labels)
    }

    /// A quick test of the first bytes. Many other events also begin with their time.
    #[inline]
    pub(crate) fn may_be(event: &'a [u8]) -> bool {
        Self::split_at_labels(event).is_some()
    }

    #[inline]
    fn split_at_labels(event: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
        let (time, rest) = event.strip_prefix(br#"{"time":""#)?.split_at_checked(TIME_FORM.len())?;
        Some((time, rest.strip_prefix(br#"","labels":"#)?))
    }

    fn after_time(time: &'a [u8], mut rest: &'a [u8], Pairs(known): Pairs<'_>) -> Option<Self> {
        let fits =
            |(byte, form): (&u8, &u8)| if *form == b'0' { byte.is_ascii_digit() } else { byte == form };
        time.iter().zip(TIME_FORM).all(fits).then_some(())?;
        let labels = match rest.split_at_checked(known.len() + 2) {
            Some(([b'{', own @ .., b'}'], after)) if own.is_empty() || own == known => {
                rest = after;
                Pairs(own)
            }
            _ => Pairs::take(&mut rest)?,
        };
        rest = rest.strip_prefix(br#","line":"#)?;
        let (line, mut metadata) = (take_string(&mut rest)?, Pairs(b""));
        if let Some(after) = rest.strip_prefix(br#","metadata":"#) {
            rest = after;
            metadata = Pairs::take(&mut rest)?;
        }
        (rest == b"}").then_some(Self { time, labels, metadata, line })
    }

    /// Replaces `out` with the line as it was pushed.
    pub fn decode_line(&self, out: &mut Vec<u8>) {
        out.clear();
        push_densely_unescaped(self.line, out);
    }
}

/// The names and values of an object, without its braces.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pairs<'a>(pub &'a [u8]);

impl<'a> Pairs<'a> {
    fn take(text: &mut &'a [u8]) -> Option<Self> {
        let all = text.strip_prefix(b"{")?;
        let mut left = Self(all);
        left.by_ref().for_each(drop);
        *text = left.0.strip_prefix(b"}")?;
        Some(Self(&all[..all.len() - left.0.len()]))
    }
}

impl<'a> Iterator for Pairs<'a> {
    type Item = (&'a [u8], &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let mut rest = self.0;
        let name = take_string(&mut rest)?;
        rest = rest.strip_prefix(b":")?;
        let value = take_string(&mut rest)?;
        self.0 = match rest {
            [b',', b'"', ..] => &rest[1..],
            [] | [b'}', ..] => rest,
            _ => return None,
        };
        Some((name, value))
    }
}

/// Takes a string that has only the escapes which a push is stored with. Others could hide a backslash from the filters.
fn take_string<'a>(text: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (inside, mut at) = (text.strip_prefix(b"\"")?, 0);
    loop {
        at += match &inside[at..] {
            [b'"', rest @ ..] => {
                *text = rest;
                return Some(&inside[..at]);
            }
            [b'\\', b'"' | b'\\' | b'n' | b'r' | b't', ..] => 2,
            [b'\\', b'u', b'0', b'0', b'0' | b'1', last, ..] if last.is_ascii_hexdigit() => 6,
            [b'\\', ..] => return None,
            rest => {
                let stop = find_pair(rest, |first, second| (first == b'\\') != (second == b'"'))?;
                stop + usize::from(rest[stop] != b'\\')
            }
        };
    }
}
