//! The text that is still to be split, and how to find the ends of lines and the starts of values in it.

use base::wire::text::MARK;
use memchr::{memchr, memchr2};
use types::error::Error;

use crate::events::json::{Scanner, Stop};

/// Stands before each value of a JSON text sequence (RFC 7464).
pub(super) const RECORD_SEPARATOR: u8 = 0x1e;

#[derive(Clone, Copy)]
pub(super) struct Text<'a> {
    pub bytes: &'a [u8],
    /// No more text follows.
    pub is_whole: bool,
    /// A lone CR ends a line, as on classic Mac OS.
    pub has_cr_ends: bool,
}

/// Why a step was not taken.
pub(super) enum Halt {
    /// The text ends first.
    Cut,
    /// The text is not the JSON that was expected, as reading this many bytes has shown.
    Broken(usize),
    /// An event was refused.
    Failed(Error),
}

impl Halt {
    pub fn at(stop: Stop, at: usize) -> Self {
        if stop == Stop::Cut { Self::Cut } else { Self::Broken(at) }
    }
}

impl From<Error> for Halt {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl<'a> Text<'a> {
    #[inline]
    pub fn after(self, len: usize) -> Self {
        Self { bytes: &self.bytes[len..], ..self }
    }

    #[inline]
    pub fn scanner(self, at: usize) -> Scanner<'a> {
        let mut scanner = Scanner::new(self.bytes, self.is_whole);
        scanner.at = at;
        scanner
    }

    /// What `read` finds from an offset on, and the offset after it.
    #[inline]
    pub fn scan<T>(
        self,
        at: usize,
        read: impl FnOnce(&mut Scanner<'a>) -> Result<T, Stop>,
    ) -> Result<(T, usize), Halt> {
        let mut scanner = self.scanner(at);
        match read(&mut scanner) {
            Ok(found) => Ok((found, scanner.at)),
            Err(stop) => Err(Halt::at(stop, scanner.at)),
        }
    }

    /// The first line without its line end, and its length with the line end.
    #[inline]
    pub fn first_line(self) -> Result<(&'a [u8], usize), Halt> {
        let bytes = self.bytes;
        match if self.has_cr_ends { memchr2(b'\n', b'\r', bytes) } else { memchr(b'\n', bytes) } {
            Some(end) => Ok((bytes[..end].strip_suffix(b"\r").unwrap_or(&bytes[..end]), end + 1)),
            None if self.is_whole => Ok((bytes, bytes.len())),
            None => Err(Halt::Cut),
        }
    }

    /// Skips what may stand between the values of a line. Returns the offset and the byte that follow; no byte at the end of the input.
    #[inline]
    pub fn skip_separators(self, mut at: usize, skips_commas: bool) -> Result<(usize, Option<u8>), Halt> {
        loop {
            at += match &self.bytes[at..] {
                [b' ' | b'\t' | 0 | RECORD_SEPARATOR, ..] => 1,
                [b',', ..] if skips_commas => 1,
                [0xef, 0xbb, 0xbf, ..] => MARK.len(),
                [] | [0xef] | [0xef, 0xbb] if !self.is_whole => return Err(Halt::Cut),
                rest => return Ok((at, rest.first().copied())),
            };
        }
    }

    /// Whether only separators stand between an offset and the end of its line.
    pub fn ends_line(self, at: usize) -> Result<bool, Halt> {
        Ok(matches!(self.skip_separators(at, true)?.1, None | Some(b'\n' | b'\r')))
    }
}

pub(super) fn spans_lines(bytes: &[u8]) -> bool {
    memchr2(b'\n', b'\r', bytes).is_some()
}
