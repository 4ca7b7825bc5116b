//! Checks the first bytes of a text, and refuses what the decoder would misread: UTF-32, and UTF-16 that nothing declares.

use std::fmt;

use types::error::{Code, Error};

use super::{Declared, Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// The most bytes that are looked at.
pub const SAMPLE_BYTES: usize = 256;
/// A text whose first line, or this much of it, is plain UTF-8 needs no whole sample, so a pipe's first line is not held back.
const HEAD_BYTES: usize = 16;

/// Names the encoding that a text seems to have. As an [`Error`], it also says how to declare one.
#[derive(Clone, Copy, Debug)]
pub struct Refusal(&'static str);

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = if self.0.starts_with("UTF-16") {
            " without a byte-order mark"
        } else {
            ", which is not supported"
        };
        write!(f, "the text is {0}{cause}: convert it with iconv -f {0} -t UTF-8", self.0)
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let label = refusal.0.to_lowercase();
        let or = format!(
            ", or declare it with --encoding {label}, in a request with charset={label} in Content-Type"
        );
        Self::new(
            Code::Malformed,
            format!("{refusal}{}", if label.starts_with("utf-16") { &or[..] } else { "" }),
        )
    }
}

/// The encoding of a text that begins with `start`; none while more bytes are needed. More bytes do not change an answer.
pub(super) fn settle(
    start: &[u8],
    is_whole: bool,
    declared: Declared,
) -> Result<Option<&'static Encoding>, Refusal> {
    let sample = &start[..start.len().min(SAMPLE_BYTES)];
    let is_full = sample.len() == SAMPLE_BYTES;
    let (encoding, mark_bytes) = Encoding::for_bom(sample).unwrap_or((declared.unwrap_or(UTF_8), 0));
    let (text, is_utf16) = (&sample[mark_bytes..], encoding == UTF_16LE || encoding == UTF_16BE);
    match sample {
        [0xff, 0xfe, 0, 0, ..] => Err(Refusal("UTF-32LE")),
        [..=0xfd, ..] if declared == Some(UTF_8) => Ok(Some(UTF_8)),
        _ if !is_utf16 && (mark_bytes > 0 || has_plain_head(sample)) => Ok(Some(encoding)),
        [_, _, _, _, ..] if mark_bytes > 0 && !is_plain(text) => Ok(Some(encoding)),
        _ if !is_whole && !is_full => Ok(None),
        // Stray bytes before a line are no mark, and `--encoding` for a folder does not garble its files in UTF-8.
        _ if is_utf16 && is_plain(text) && (is_full || text.len() % 2 == 1 || text.contains(&b'\n')) => {
            Ok(Some(UTF_8))
        }
        _ => wide(text)
            .filter(|name| *name != encoding.name())
            .map_or(Ok(Some(encoding)), |name| Err(Refusal(name))),
    }
}

/// Whether a text that begins with `start` is UTF-16 or UTF-32, with or without a mark.
#[must_use]
pub fn is_wide(start: &[u8]) -> bool {
    let text = &start[start.iter().take_while(|byte| **byte == 0).count() / 4 * 4..];
    !settle(text, true, None).is_ok_and(|encoding| encoding == Some(UTF_8))
}

/// The encoding in which the sample reads as text with the most ASCII characters.
fn wide(sample: &[u8]) -> Option<&'static str> {
    let without_nuls = Vec::from_iter(sample.iter().copied().filter(|byte| *byte != 0));
    let line_count = memchr::memchr_iter(b'\n', sample).count();
    let fit = |(name, width): (&'static str, usize)| {
        let add = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);
        let unit = |bytes: &[u8]| {
            if name.ends_with("LE") { bytes.iter().rfold(0, add) } else { bytes.iter().fold(0, add) }
        };
        let units = Vec::from_iter(
            sample.chunks_exact(width).map(unit).skip_while(|unit| matches!(unit, 0 | 0xfeff)),
        );
        let is_text = |count, limit| {
            units.len() >= 2 && units.iter().take(count).all(|unit| !is_control(*unit) && *unit < limit)
        };
        let [ascii, line_ends] =
            [0..0x80, 0x0a..0x0b].map(|range| units.iter().filter(|unit| range.contains(*unit)).count());
        // UTF-8 with a stray NUL before a line end would pass for big-endian UTF-16 in another script.
        let is_other_script = name != "UTF-16BE" && line_ends > 0 && line_ends == line_count
            || (line_ends > 0 || 8 * ascii >= units.len()) && !is_plain(&without_nuls);
        let begins_as_latin = is_text(4, 0x100);
        (begins_as_latin || is_text(usize::MAX, 0x11_0000) && is_other_script)
            .then_some(((begins_as_latin, ascii), name))
    };
    [("UTF-16BE", 2), ("UTF-16LE", 2), ("UTF-32BE", 4), ("UTF-32LE", 4)]
        .into_iter()
        .filter_map(fit)
        .max()
        .map(|(_, name)| name)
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
