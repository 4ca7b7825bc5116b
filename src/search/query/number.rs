//! Numbers, durations and sizes in queries and fields.

use std::cmp::Ordering;

use types::duration::{parse_logql_ns, scaled};

#[derive(Clone, Copy, Debug)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    pub const fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }
}

/// Integers compare exactly: as floats, two ids of 64 bits could be equal.
#[derive(Clone, Copy, Debug)]
pub(super) enum Number {
    Integer(i128),
    /// Finite.
    Float(f64),
}

impl Number {
    #[inline]
    pub fn parse(text: &[u8]) -> Option<Self> {
        Self::parse_short(text).or_else(|| Self::parse_any(text))
    }

    /// As [`Number::parse_any`], for up to eight bytes of digits and a point, which are read as one word. The digits and their power
    /// of ten are exact as floats, so that one division rounds correctly.
    #[inline]
    fn parse_short(text: &[u8]) -> Option<Self> {
        const POWERS: [f64; 7] = [1e7, 1e6, 1e5, 1e4, 1e3, 1e2, 1e1];
        const ONES: u64 = u64::from_le_bytes([1; 8]);
        let len = text.len();
        let word = match len {
            1..4 => {
                [0, len / 2, len - 1].into_iter().fold(0, |word, at| word | u64::from(text[at]) << (8 * at))
            }
            4..=8 => {
                let [first, last] =
                    [text.first_chunk()?, text.last_chunk()?].map(|it| u64::from(u32::from_le_bytes(*it)));
                first | last << (8 * (len - 4))
            }
            _ => return None,
        };
        // Each byte becomes its digit, and the last one becomes the highest byte.
        let digits = (word ^ (ONES * u64::from(b'0'))) << (8 * (8 - len));
        let others = (digits.wrapping_add(ONES * 0x76) | digits) & (ONES * 0x80);
        if others == 0 {
            return Some(Self::Integer(join_digits(digits).into()));
        }
        let point = others.trailing_zeros() / 8;
        let (power, before) = (POWERS.get(point as usize)?, (1_u64 << (8 * point)) - 1);
        (others.is_power_of_two() && (digits >> (8 * point)) as u8 == b'.' ^ b'0').then_some(())?;
        let digits = (digits & before) << 8 | digits & (!before << 8);
        Some(Self::Float(f64::from(join_digits(digits)) / power))
    }

    fn parse_any(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        let float = || text.parse().ok().filter(|float: &f64| float.is_finite()).map(Self::Float);
        text.parse().ok().map(Self::Integer).or_else(float)
    }

    #[inline]
    pub const fn to_f64(self) -> f64 {
        match self {
            // Processors convert only 64 bits by themselves.
            Self::Integer(integer) if integer as i64 as i128 == integer => integer as i64 as f64,
            Self::Integer(integer) => integer as f64,
            Self::Float(float) => float,
        }
    }

    pub fn compare(self, other: Self) -> Ordering {
        match (self, other) {
            (Self::Integer(left), Self::Integer(right)) => left.cmp(&right),
            _ => self.to_f64().partial_cmp(&other.to_f64()).unwrap_or(Ordering::Equal),
        }
    }
}

/// The number that has a decimal digit in each byte, with the most significant one in the lowest byte.
#[inline]
const fn join_digits(digits: u64) -> u32 {
    let twos = (digits * 10 + (digits >> 8)) & 0x00ff_00ff_00ff_00ff;
    let fours = (twos * 100 + (twos >> 16)) & 0x0000_ffff_0000_ffff;
    fours.wrapping_mul(10_000).wrapping_add(fours >> 32) as u32
}

/// How a text is read as a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    None,
    /// `1m30s`, as seconds.
    Duration,
    /// `1.5 MiB`, as bytes.
    Bytes,
}

impl Unit {
    /// The work for each byte of a text.
    pub const fn byte_work(self) -> usize {
        if matches!(self, Self::None) { 2 } else { 20 }
    }

    /// What `unwrap` makes of a field.
    #[inline]
    pub fn unwrap(self, text: &[u8]) -> Unwrapped {
        match self.parse(text) {
            Some(number) => Unwrapped::Number(number.to_f64()),
            None if is_blank(text) => Unwrapped::Blank,
            None => Unwrapped::Unreadable,
        }
    }

    #[inline]
    pub fn parse(self, text: &[u8]) -> Option<Number> {
        let text = text.trim_ascii();
        match self {
            Self::None => Number::parse(text),
            Self::Duration => {
                let (sign, text) = text.strip_prefix(b"-").map_or((1.0, text), |text| (-1.0, text));
                Some(Number::Float(sign * parse_logql_ns(str::from_utf8(text).ok()?)? as f64 / 1e9))
            }
            Self::Bytes => parse_bytes(str::from_utf8(text).ok()?).map(Number::Integer),
        }
    }
}

/// The value of an unwrapped field. Its event counts only with a number.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Unwrapped {
    Number(f64),
    Blank,
    Unreadable,
}

/// Whether a value stands for no number, and so is left out without a warning.
pub(super) fn is_blank(value: &[u8]) -> bool {
    matches!(value.trim_ascii(), b"" | b"-")
}

/// An event that a query has left out only because it could not read a value as a number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnreadableNumber {
    /// The event's position.
    pub seq: u64,
    name: String,
    value: String,
    expected: &'static str,
}

impl UnreadableNumber {
    const SHOWN_BYTES_MAX: usize = 64;

    pub(super) fn new(seq: u64, name: &str, value: &[u8], unit: Unit) -> Self {
        let value = String::from_utf8_lossy(&value[..value.len().min(Self::SHOWN_BYTES_MAX)]).into_owned();
        let expected = match unit {
            Unit::None => "a plain number, such as 12400.5",
            Unit::Duration => "a duration, such as 1.5s",
            Unit::Bytes => "a size, such as 20KiB",
        };
        Self { seq, name: name.to_owned(), value, expected }
    }

    /// Keeps the earlier event, so that the order of a scan does not show.
    pub(super) fn keep_first(first: &mut Option<Self>, other: Option<Self>) {
        if other.is_some() && (first.is_none() || other < *first) {
            *first = other;
        }
    }

    /// A warning that shows the value.
    #[must_use]
    pub fn warning(&self) -> String {
        let Self { seq, name, value, expected } = self;
        format!(
            "events with an unreadable number are left out: the event at position {seq} has {name}={value:?}; expected {expected}"
        )
    }
}

fn parse_bytes(text: &str) -> Option<i128> {
    let text = text.strip_suffix(['b', 'B']).unwrap_or(text);
    let (base, text) = text.strip_suffix(['i', 'I']).map_or((1_000_i128, text), |text| (1_024, text));
    match "kmgtpe".find(text.chars().next_back()?.to_ascii_lowercase()) {
        Some(at) => scaled(text[..text.len() - 1].trim_end(), base.pow(at as u32 + 1)),
        None => scaled(text.trim_end(), 1).filter(|_| base == 1_000),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_short_number_is_read_as_the_library_reads_it(text in "-?[0-9]{0,6}[.]?[0-9]{0,5}|[0-9./:eé]{0,9}") {
            let [quick, usual] = [Number::parse, Number::parse_any].map(|parse| format!("{:?}", parse(text.as_bytes())));
            prop_assert_eq!(quick, usual);
        }
    }
}
