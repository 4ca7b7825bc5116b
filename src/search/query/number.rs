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

    /// As [`Number::parse_any`], for a [`ShortNumber`].
    #[inline(always)]
    fn parse_short(text: &[u8]) -> Option<Self> {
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
        let short = ShortNumber::of(word, len)?;
        Some(if short.point == 8 { Self::Integer(short.digits.into()) } else { Self::Float(short.to_f64()) })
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

/// Up to eight bytes of digits with at most one point, which are read as one word.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShortNumber {
    digits: u32,
    /// The byte of the word that had the point, when the last digit is in byte 7. Without a point, 8.
    point: u32,
}

impl ShortNumber {
    /// Reads the lowest `len` bytes of a word. No branch depends on the length or on the place of the point.
    #[inline(always)]
    pub fn of(word: u64, len: usize) -> Option<Self> {
        const ONES: u64 = u64::from_le_bytes([1; 8]);
        (1..=8).contains(&len).then_some(())?;
        // Each byte becomes its digit, and the last one becomes the highest byte.
        let digits = (word ^ (ONES * u64::from(b'0'))) << (8 * (8 - len));
        let others = ((digits.wrapping_add(ONES * 0x76) | digits) >> 7) & ONES;
        let (point, before, at_point) =
            (others.trailing_zeros() / 8, others.saturating_sub(1), others * 0xff);
        let is_number =
            (others & before == 0) & (digits & at_point == others * u64::from(b'.' ^ b'0')) & (point != 7);
        is_number.then(|| Self {
            digits: join_digits((digits & before) << 8 | digits & !(before | at_point)),
            point,
        })
    }

    /// The digits and their power of ten are exact as floats, so one division rounds correctly.
    #[inline(always)]
    pub fn to_f64(self) -> f64 {
        const POWERS: [f64; 9] = [1e7, 1e6, 1e5, 1e4, 1e3, 1e2, 1e1, 1.0, 1.0];
        f64::from(self.digits) / POWERS[self.point as usize]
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
    #[inline(always)]
    pub fn unwrap(self, text: &[u8]) -> Unwrapped {
        let short = if self == Self::None { Number::parse_short(text) } else { None };
        match short.or_else(|| self.parse(text)) {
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

        #[test]
        fn the_bytes_behind_a_short_number_do_not_matter(text in "[0-9]{0,7}[.]?[0-9]{0,4}|[0-9./:é]{0,9}", behind: [u8; 8]) {
            let word = crate::bits::word_at(&[text.as_bytes(), &behind[..]].concat(), 0);
            let short = ShortNumber::of(word, text.len()).map(ShortNumber::to_f64);
            prop_assert_eq!(short, text.parse().ok().filter(|_| text.len() <= 8 && !text.ends_with('.')));
        }
    }
}
