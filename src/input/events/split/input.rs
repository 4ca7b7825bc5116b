//! Holds the input that is in no event yet, as UTF-8 and without the NULs that `copytruncate` leaves at the start of a log.

use base::wire::text::{Encoding, ToUtf8};
use memchr::memchr;

use super::text::Text;

/// A lone CR ends lines only in a text that has no LF within this many bytes. Elsewhere it is part of a line, as of a progress bar.
const LINE_END_SAMPLE_BYTES: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Input {
    /// The first bytes, until they tell the encoding.
    start: Vec<u8>,
    encoding: Option<Encoding>,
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
    pub fn push(&mut self, piece: &[u8]) {
        if self.encoding.is_none()
            && self.start.is_empty()
            && leading_nuls(piece) == 0
            && let Some(encoding) = Encoding::detect(piece, false)
        {
            (self.encoding, self.converter) = (Some(encoding), ToUtf8::new(encoding));
        }
        if self.encoding.is_some() {
            return self.append(piece);
        }
        self.start.extend_from_slice(piece);
        // Four at a time, so that the units of UTF-16 and UTF-32 stay aligned.
        let nuls = leading_nuls(&self.start) / 4 * 4;
        self.start.drain(..nuls);
        self.dropped_nuls += nuls;
        self.detect_encoding(false);
    }

    pub fn end(&mut self) {
        let cut = self.pause();
        self.held.extend(cut);
    }

    /// Ends the input before a character that is cut off, and returns the byte that stands for such a character.
    pub fn pause(&mut self) -> Option<u8> {
        if self.encoding.is_none() {
            self.detect_encoding(true);
        }
        std::mem::take(&mut self.converter).finish()
    }

    /// Whether the rest of the input is its own text: UTF-8 with LF, past any leading NULs.
    pub fn takes_pieces_as_they_are(&self) -> bool {
        self.encoding == Some(Encoding::Utf8) && self.has_text && self.line_ends.has_lf
    }

    pub fn held_bytes(&self) -> usize {
        self.start.len() + self.held.len()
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
        let encoding = self.encoding.filter(|encoding| *encoding != Encoding::Utf8).map(Encoding::name);
        encoding.into_iter().chain(self.line_ends.are_cr(true).then_some("CR line ends"))
    }

    fn detect_encoding(&mut self, is_whole: bool) {
        self.encoding = Encoding::detect(&self.start, is_whole);
        if let Some(encoding) = self.encoding {
            self.converter = ToUtf8::new(encoding);
            let start = std::mem::take(&mut self.start);
            self.append(&start);
        }
    }

    fn append(&mut self, piece: &[u8]) {
        let mut converted = Vec::new();
        let mut text = self.converter.push(piece, &mut converted);
        self.last_byte = piece.last().copied().or(self.last_byte);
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
