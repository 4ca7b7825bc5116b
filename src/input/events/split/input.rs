//! Holds the input that is in no event yet, as UTF-8 and without the NULs that `copytruncate` leaves at the start of a log.

use base::wire::text::{Declared, Encoding, ToUtf8, UTF_8};
use memchr::memchr;
use types::error::Result;

use super::text::Text;

/// A lone CR ends lines only in a text that has no LF within this many bytes. Elsewhere it is part of a line, as of a progress bar.
const LINE_END_SAMPLE_BYTES: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Input {
    converter: ToUtf8,
    held: Vec<u8>,
    has_text: bool,
    dropped_nuls: usize,
    line_ends: LineEnds,
    /// The last byte as it came, and the last byte of the text as UTF-8.
    last_byte: Option<u8>,
    last_text_byte: Option<u8>,
}

/// What the first [`LINE_END_SAMPLE_BYTES`] of the text have.
#[derive(Debug, Default)]
struct LineEnds {
    seen_bytes: usize,
    has_lf: bool,
    has_cr: bool,
}

impl Input {
    pub fn declare(&mut self, encoding: Declared) {
        self.converter = ToUtf8::new(encoding);
    }

    pub fn push(&mut self, mut piece: &[u8]) -> Result<()> {
        if self.last_byte.is_none() {
            let nuls = leading_nuls(piece);
            (self.dropped_nuls, piece) = (self.dropped_nuls + nuls, &piece[nuls..]);
            if piece.is_empty() {
                return Ok(());
            }
            // NULs are dropped four at a time, so that the units of UTF-16 and UTF-32 stay aligned.
            let kept = self.dropped_nuls % 4;
            self.dropped_nuls -= kept;
            if kept > 0 {
                self.convert(&[0; 3][..kept])?;
            }
        }
        self.last_byte = piece.last().copied().or(self.last_byte);
        self.convert(piece)
    }

    pub fn end(&mut self) -> Result<()> {
        let cut = self.pause()?;
        self.held.extend(cut);
        Ok(())
    }

    /// Ends the input before a character that is cut off, and returns the byte that stands for such a character.
    pub fn pause(&mut self) -> Result<Option<u8>> {
        let (text, cut) = self.converter.finish()?;
        self.append(&text);
        Ok(cut)
    }

    /// Whether the rest of the input is its own text: UTF-8 with LF, past any leading NULs.
    pub fn takes_pieces_as_they_are(&self) -> bool {
        self.converter.encoding() == Some(UTF_8) && self.has_text && self.line_ends.has_lf
    }

    pub fn held_bytes(&self) -> usize {
        self.converter.held_bytes() + self.held.len()
    }

    pub fn text(&self, is_whole: bool) -> Text<'_> {
        Text { bytes: &self.held, is_whole, has_cr_ends: self.line_ends.are_cr(is_whole) }
    }

    pub fn consume(&mut self, len: usize) {
        self.held.drain(..len);
    }

    /// How many NULs stood before the text, once that is known.
    pub fn take_dropped_nuls(&mut self, is_end: bool) -> Option<usize> {
        (self.dropped_nuls > 0 && (self.has_text || is_end)).then(|| std::mem::take(&mut self.dropped_nuls))
    }

    /// Whether the input ends with an LF that its encoding does not read as one, as when UTF-8 was appended to UTF-16.
    pub fn ends_in_another_encoding(&self) -> bool {
        self.last_byte == Some(b'\n') && self.last_text_byte != Some(b'\n')
    }

    /// How the input differs from UTF-8 with LF.
    pub fn peculiarities(&self) -> impl Iterator<Item = &'static str> {
        let encoding = self.converter.encoding().filter(|encoding| *encoding != UTF_8).map(Encoding::name);
        encoding.into_iter().chain(self.line_ends.are_cr(true).then_some("CR line ends"))
    }

    fn convert(&mut self, piece: &[u8]) -> Result<()> {
        let mut converted = Vec::new();
        let text = self.converter.push(piece, &mut converted)?;
        self.append(text);
        Ok(())
    }

    fn append(&mut self, mut text: &[u8]) {
        self.last_text_byte = text.last().copied().or(self.last_text_byte);
        if !self.has_text {
            let nuls = leading_nuls(text);
            text = &text[nuls..];
            self.dropped_nuls += nuls;
            self.has_text = !text.is_empty();
        }
        self.line_ends.see(text);
        self.held.extend_from_slice(text);
    }
}

impl LineEnds {
    fn see(&mut self, text: &[u8]) {
        if !self.has_lf {
            let sample = &text[..text.len().min(LINE_END_SAMPLE_BYTES - self.seen_bytes)];
            self.seen_bytes += sample.len();
            self.has_lf = memchr(b'\n', sample).is_some();
            self.has_cr = self.has_cr || !self.has_lf && memchr(b'\r', sample).is_some();
        }
    }

    fn are_cr(&self, is_whole: bool) -> bool {
        self.has_cr && !self.has_lf && (is_whole || self.seen_bytes == LINE_END_SAMPLE_BYTES)
    }
}

pub(super) fn leading_nuls(bytes: &[u8]) -> usize {
    bytes.iter().take_while(|byte| **byte == 0).count()
}
