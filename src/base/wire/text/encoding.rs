//! Tells the encoding of a text from its first bytes.

/// The most bytes that are looked at.
const SAMPLE_BYTES: usize = 256;
/// A text whose first line, or this much of it, is plain UTF-8 needs no whole sample, so a pipe's first line is not held back.
const HEAD_BYTES: usize = 16;

/// An encoding of Unicode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Encoding {
    /// Also any bytes that are no other encoding.
    Utf8,
    /// UTF-16, little-endian.
    Utf16Le,
    /// UTF-16, big-endian.
    Utf16Be,
    /// UTF-32, little-endian.
    Utf32Le,
    /// UTF-32, big-endian.
    Utf32Be,
}

impl Encoding {
    /// The encoding of a text that begins with `start`, with or without a byte-order mark. None while more bytes are needed,
    /// which is never so for a whole text or for 256 bytes. More bytes do not change an answer.
    #[must_use]
    pub fn detect(start: &[u8], is_whole: bool) -> Option<Self> {
        let sample = &start[..start.len().min(SAMPLE_BYTES)];
        let is_complete = is_whole || sample.len() == SAMPLE_BYTES;
        match sample {
            [0xff, 0xfe, 0, 0, ..] => Some(Self::Utf32Le),
            [0, 0, 0xfe, 0xff, ..] => Some(Self::Utf32Be),
            [0xff, 0xfe, 0] if !is_whole => None,
            [0xff, 0xfe, rest @ ..] => Self::Utf16Le.after_mark(rest, is_complete),
            [0xfe, 0xff, rest @ ..] => Self::Utf16Be.after_mark(rest, is_complete),
            _ if has_plain_head(sample) => Some(Self::Utf8),
            _ => is_complete.then(|| Self::without_mark(sample)),
        }
    }

    /// Such as `UTF-16`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Utf8 => "UTF-8",
            Self::Utf16Le | Self::Utf16Be => "UTF-16",
            Self::Utf32Le | Self::Utf32Be => "UTF-32",
        }
    }

    pub(super) const fn unit_bytes(self) -> usize {
        match self {
            Self::Utf8 => 1,
            Self::Utf16Le | Self::Utf16Be => 2,
            Self::Utf32Le | Self::Utf32Be => 4,
        }
    }

    /// The code unit that these bytes spell.
    pub(super) fn unit(self, bytes: &[u8]) -> u32 {
        let add = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);
        match self {
            Self::Utf16Le | Self::Utf32Le => bytes.iter().rev().fold(0, add),
            _ => bytes.iter().fold(0, add),
        }
    }

    /// The bytes of a mark may also be stray bytes before a line of UTF-8.
    fn after_mark(self, rest: &[u8], is_complete: bool) -> Option<Self> {
        if !is_plain(rest) {
            return Some(self);
        }
        is_complete.then(|| if rest.len() % 2 == 1 || rest.contains(&b'\n') { Self::Utf8 } else { self })
    }

    fn without_mark(sample: &[u8]) -> Self {
        let wide = [Self::Utf16Be, Self::Utf16Le, Self::Utf32Be, Self::Utf32Le].into_iter();
        let fitting = wide.filter_map(|encoding| Some((encoding.ascii_units(sample)?, encoding)));
        fitting.max_by_key(|(count, _)| *count).map_or(Self::Utf8, |(_, encoding)| encoding)
    }

    /// How many ASCII characters the sample has in this encoding, if the sample reads as text in it.
    fn ascii_units(self, sample: &[u8]) -> Option<usize> {
        let units = sample.chunks_exact(self.unit_bytes()).map(|bytes| self.unit(bytes));
        let units: Vec<u32> = units.skip_while(|unit| *unit == 0).collect();
        let below = |limit: u32| units.iter().filter(|unit| **unit < limit).count();
        let is_text = units.len() >= 2 && units.iter().all(|unit| !is_control(*unit) && *unit <= 0x10_ffff);
        // The values of JSON may be in a script whose UTF-16 also spells ASCII, as that of 登 does.
        let is_json = units.starts_with(&[b'{', b'"'].map(u32::from))
            || units.starts_with(&[b'[', b'{'].map(u32::from));
        let is_latin = 4 * below(0x100) >= 3 * units.len();
        // UTF-8 with a stray NUL before a line end would pass for big-endian UTF-16 in another script.
        let is_other_script = || {
            let without_nuls: Vec<u8> = sample.iter().copied().filter(|byte| *byte != 0).collect();
            (units.contains(&0x0a) || 8 * below(0x80) >= units.len()) && !is_plain(&without_nuls)
        };
        let line_count = memchr::memchr_iter(b'\n', sample).count();
        let has_only_wide_line_ends = self != Self::Utf16Be
            && line_count > 0
            && line_count == units.iter().filter(|unit| **unit == 0x0a).count();
        (is_text && (is_json || is_latin || has_only_wide_line_ends || is_other_script()))
            .then(|| below(0x80))
    }
}

fn has_plain_head(sample: &[u8]) -> bool {
    let text = &sample[sample.iter().take_while(|byte| **byte == 0).count()..];
    let line_len = text.iter().take(HEAD_BYTES).skip(1).position(|byte| *byte == b'\n').map(|at| at + 2);
    // Two Chinese characters and half a line end in UTF-16 may spell a line of ASCII. The next byte tells.
    let may_be_wide =
        |len: usize| len % 2 == 1 && !text.starts_with(b"{\"") && text.iter().take(len).all(u8::is_ascii);
    text.get(..line_len.map_or(HEAD_BYTES, |len| len + usize::from(may_be_wide(len)))).is_some_and(is_plain)
}

/// Whether this is UTF-8 without control characters. The last character may be cut.
fn is_plain(bytes: &[u8]) -> bool {
    !bytes.iter().any(|byte| is_control(u32::from(*byte)))
        && str::from_utf8(bytes).err().is_none_or(|error| error.error_len().is_none())
}

/// White space, the escape of colours and the separator of RFC 7464 are usual in logs, and do not count.
const fn is_control(unit: u32) -> bool {
    unit < 0x20 && !matches!(unit, 0x09 | 0x0a | 0x0c | 0x0d | 0x1b | 0x1e)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn json_in_utf16_needs_no_mark(json in r#"\[?\{"a":"[登録]{1,200}"\}"#) {
            let bytes = |order: fn(u16) -> [u8; 2]| Vec::from_iter(json.encode_utf16().flat_map(order));
            prop_assert_eq!(Encoding::detect(&bytes(u16::to_le_bytes), true), Some(Encoding::Utf16Le));
            prop_assert_eq!(Encoding::detect(&bytes(u16::to_be_bytes), true), Some(Encoding::Utf16Be));
        }
    }
}
