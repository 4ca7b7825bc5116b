//! The names of streams, and the keys of their events.
//!
//! One event is one record. Its value is the sender's bytes, and its key is `{stream}/{seq}` with the record's own position in
//! 16 hex digits. A record is an event exactly if its key names its position, so a verifier can tell from a leaf alone
//! whether the leaf belongs to a stream, and a later put of the same key changes no event.

use std::{fmt, str::FromStr};

use types::{
    Op, Seq,
    error::{Code, Error, Result},
};

/// The longest name of a stream.
pub const NAME_BYTES_MAX: usize = 128;

/// The length of the position at the end of an event's key.
pub const SEQ_DIGITS: usize = 16;

/// The name of a stream: 1 to 128 of `A-Z a-z 0-9 . _ -`. Names sort as their keys do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamName {
    /// The name and a slash.
    prefix: String,
}

impl StreamName {
    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.prefix[..self.prefix.len() - 1]
    }

    /// What the keys of the stream begin with: its name and a slash.
    #[must_use]
    pub fn prefix(&self) -> &[u8] {
        self.prefix.as_bytes()
    }

    /// The key of the stream's event at this position.
    #[must_use]
    pub fn key(&self, seq: Seq) -> Vec<u8> {
        key_of(self.prefix(), seq)
    }

    /// Whether the record with this key and position is an event of the stream.
    #[must_use]
    pub fn has_event(&self, key: &[u8], seq: Seq) -> bool {
        key.strip_prefix(self.prefix()).is_some_and(|digits| digits == seq_digits(seq))
    }

    /// The stream that a key of the form `{stream}/{seq}` names.
    #[must_use]
    pub fn of_key(key: &[u8]) -> Option<Self> {
        seq_in_key(key)?;
        Self::of_prefix(&key[..key.len() - SEQ_DIGITS])
    }

    /// The stream with this name and slash.
    pub fn of_prefix(prefix: &[u8]) -> Option<Self> {
        str::from_utf8(prefix)
            .ok()
            .filter(|_| is_stream_prefix(prefix))
            .map(|prefix| Self { prefix: prefix.into() })
    }
}

fn is_name(name: &[u8]) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(byte))
}

/// Whether these bytes are a stream's name and a slash.
pub fn is_stream_prefix(prefix: &[u8]) -> bool {
    prefix.strip_suffix(b"/").is_some_and(is_name)
}

/// The key of the event at a position, in the stream with this prefix.
pub fn key_of(prefix: &[u8], seq: Seq) -> Vec<u8> {
    [prefix, &seq_digits(seq)].concat()
}

/// What stands before the digits of a key that ends in a slash and this position. It may be no stream's prefix.
#[inline]
pub fn own_prefix(key: &[u8], seq: Seq) -> Option<&[u8]> {
    let (prefix @ [.., b'/'], digits) = key.split_last_chunk::<SEQ_DIGITS>()? else { return None };
    (*digits == seq_digits(seq)).then_some(prefix)
}

/// Whether a record is an event: a put whose key names a stream and its own position.
#[inline]
pub fn is_event(op: Op, key: &[u8], seq: Seq) -> bool {
    op == Op::Put && own_prefix(key, seq).is_some_and(is_stream_prefix)
}

/// The first position whose key in the stream with this prefix is not below `start`; `u64::MAX` if there is none.
pub fn first_position_from(prefix: &[u8], start: &[u8]) -> Seq {
    let Some(rest) = start.strip_prefix(prefix) else {
        return Seq(if start < prefix { 0 } else { u64::MAX });
    };
    let (mut low, mut high) = (0, u64::MAX);
    while low < high {
        let middle = low.midpoint(high);
        if seq_digits(Seq(middle))[..] < *rest { low = middle + 1 } else { high = middle }
    }
    Seq(low)
}

impl FromStr for StreamName {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        if !is_name(name.as_bytes()) {
            let rule =
                format!("invalid stream name: use 1 to {NAME_BYTES_MAX} characters from A-Z a-z 0-9 . _ -");
            return Err(Error::new(Code::InvalidKey, rule));
        }
        Ok(Self { prefix: format!("{name}/") })
    }
}

impl fmt::Display for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A position as it stands in a key.
#[must_use]
#[inline]
pub fn seq_digits(seq: Seq) -> [u8; SEQ_DIGITS] {
    // Spreads eight nibbles over eight bytes, and turns all of them into digits at once.
    let digits = |half: u32| {
        let mut nibbles = u64::from(half);
        nibbles = (nibbles | nibbles << 16) & 0x0000_ffff_0000_ffff;
        nibbles = (nibbles | nibbles << 8) & 0x00ff_00ff_00ff_00ff;
        nibbles = (nibbles | nibbles << 4) & 0x0f0f_0f0f_0f0f_0f0f;
        let letters = (nibbles + 0x0606_0606_0606_0606) >> 4 & 0x0101_0101_0101_0101;
        u128::from(nibbles + 0x3030_3030_3030_3030 + letters * u64::from(b'a' - b'0' - 10))
    };
    (digits((seq.0 >> 32) as u32) << 64 | digits(seq.0 as u32)).to_be_bytes()
}

/// The position that a key names, if the key ends in a slash and 16 lower-case hex digits.
#[must_use]
#[inline]
pub fn seq_in_key(key: &[u8]) -> Option<Seq> {
    let ([.., b'/'], digits) = key.split_last_chunk::<SEQ_DIGITS>()? else { return None };
    let seq = digits.iter().try_fold(0, |seq, digit| match digit {
        b'0'..=b'9' => Some(seq << 4 | u64::from(digit - b'0')),
        b'a'..=b'f' => Some(seq << 4 | u64::from(digit - b'a' + 10)),
        _ => None,
    });
    seq.map(Seq)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_key_names_its_stream_and_position(name in "[A-Za-z0-9._-]{1,128}", seq: u64) {
            let stream: StreamName = name.parse().unwrap();
            let key = stream.key(Seq(seq));
            prop_assert_eq!(&key, &format!("{name}/{seq:016x}").into_bytes());
            prop_assert!(stream.has_event(&key, Seq(seq)) && !stream.has_event(&key, Seq(seq ^ 1)));
            prop_assert_eq!((StreamName::of_key(&key), seq_in_key(&key)), (Some(stream), Some(Seq(seq))));
        }
    }

    #[test]
    fn other_keys_name_no_stream() {
        for key in
            ["a/b/0000000000000001", "/0000000000000001", "a/000000000000000A", "a/1", "é/0000000000000001"]
        {
            assert_eq!(StreamName::of_key(key.as_bytes()), None, "{key}");
        }
    }
}
