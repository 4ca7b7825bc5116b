//! The one decoder of text. It converts to UTF-8 what a byte-order mark, `--encoding` or `charset=` declares.
//!
//! UTF-8 and undeclared bytes pass unchanged, and their reader checks whether they are valid. Code pages are not guessed.

mod encoding;

use std::borrow::Cow;

use encoding_rs::{Decoder, DecoderResult};
pub use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

pub use self::encoding::{Refusal, SAMPLE_BYTES, is_wide};

/// U+FEFF as UTF-8: what many Windows programs begin a file with.
pub const MARK: &[u8] = b"\xef\xbb\xbf";

/// What a flag or a header says about a text. A byte-order mark overrules it.
pub type Declared = Option<&'static Encoding>;

/// The encoding with this label of the WHATWG Encoding Standard.
///
/// # Errors
/// A sentence that says what is accepted.
pub fn parse_encoding(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(label.as_bytes()).ok_or(
        "expected a name such as windows-1252, utf-16le or shift_jis; convert other encodings with iconv",
    )
}

/// A line without the mark that may stand before it: the first line of a file, or of one that was joined to another.
#[must_use]
pub fn without_mark(line: &[u8]) -> &[u8] {
    line.strip_prefix(MARK).unwrap_or(line)
}

/// A whole text as UTF-8, without its mark.
///
/// # Errors
/// As [`ToUtf8::push`].
pub fn as_utf8(text: &[u8], declared: Declared) -> Result<Cow<'_, [u8]>, Refusal> {
    let (mut reader, mut out) = (ToUtf8::new(declared), Vec::new());
    reader.take(text, true, &mut out)?;
    if reader.decoder.is_none() {
        return Ok(Cow::Borrowed(without_mark(text)));
    }
    out.extend(reader.finish()?.1);
    out.drain(..out.len() - without_mark(&out).len());
    Ok(Cow::Owned(out))
}

/// Turns text that arrives in pieces into UTF-8. A mark stays, as U+FEFF.
#[derive(Debug, Default)]
pub struct ToUtf8 {
    declared: Declared,
    /// The first bytes, until the encoding is settled.
    start: Vec<u8>,
    encoding: Option<&'static Encoding>,
    /// None for UTF-8, in which the library would replace invalid bytes.
    decoder: Option<Box<Decoder>>,
    /// The last eight bytes that the decoder has read.
    recent: u64,
}

impl ToUtf8 {
    /// A decoder at the start of its text.
    #[must_use]
    pub fn new(declared: Declared) -> Self {
        Self { declared, ..Self::default() }
    }

    /// None until the first bytes have been checked.
    #[inline]
    #[must_use]
    pub fn encoding(&self) -> Option<&'static Encoding> {
        self.encoding
    }

    /// How many of the first bytes wait for that check.
    #[inline]
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.start.len()
    }

    /// The next piece as UTF-8: itself, unless it has to be written anew to `out`.
    ///
    /// # Errors
    /// The text is UTF-32, or UTF-16 that nothing declares.
    #[inline]
    pub fn push<'a>(&mut self, piece: &'a [u8], out: &'a mut Vec<u8>) -> Result<&'a [u8], Refusal> {
        if self.encoding == Some(UTF_8) { Ok(piece) } else { self.take(piece, false, out) }
    }

    /// Ends the text. Returns what was held, and a byte that is no UTF-8 if the text ends within a character.
    ///
    /// # Errors
    /// As [`ToUtf8::push`].
    pub fn finish(&mut self) -> Result<(Vec<u8>, Option<u8>), Refusal> {
        let mut held = Vec::new();
        self.take(&[], true, &mut held)?;
        let end = self
            .decoder
            .take()
            .map(|mut decoder| decoder.decode_to_utf8_without_replacement(&[], &mut [0; 16], true).0);
        Ok((held, matches!(end, Some(DecoderResult::Malformed(..))).then_some(0xff)))
    }

    fn take<'a>(
        &mut self,
        piece: &'a [u8],
        is_whole: bool,
        out: &'a mut Vec<u8>,
    ) -> Result<&'a [u8], Refusal> {
        let mut start = std::mem::take(&mut self.start);
        if !start.is_empty() {
            start.extend_from_slice(piece);
        }
        let mut text = if start.is_empty() { piece } else { &start[..] };
        if self.encoding.is_none() {
            let Some(encoding) = encoding::settle(text, is_whole, self.declared)? else {
                self.start = text.to_vec();
                return Ok(&[]);
            };
            self.encoding = Some(encoding);
            self.decoder = (encoding != UTF_8).then(|| Box::new(encoding.new_decoder_without_bom_handling()));
        }
        let Some(decoder) = &mut self.decoder else {
            *out = start;
            return Ok(if out.is_empty() { piece } else { &out[..] });
        };
        out.clear();
        let mut buffer = [0; 4096];
        loop {
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(text, &mut buffer, false);
            out.extend_from_slice(&buffer[..written]);
            let last = &text[read.saturating_sub(8)..read];
            self.recent = last.iter().fold(self.recent, |recent, byte| recent << 8 | u64::from(*byte));
            text = &text[read..];
            match result {
                DecoderResult::InputEmpty => return Ok(out),
                DecoderResult::OutputFull => {}
                DecoderResult::Malformed(len, after) => {
                    let bytes = (self.recent >> (8 * after)).to_be_bytes();
                    keep_invalid(&bytes[8 - usize::from(len)..], decoder.encoding(), out);
                }
            }
        }
    }
}

/// Bytes that spell no character are kept, and half a surrogate pair is written the way a character would be. The text's
/// reader then says where they stand.
fn keep_invalid(bytes: &[u8], encoding: &'static Encoding, out: &mut Vec<u8>) {
    let (high, low) = match *bytes {
        [low, high] if encoding == UTF_16LE => (high, low),
        [high, low] if encoding == UTF_16BE => (high, low),
        _ => return out.extend_from_slice(bytes),
    };
    out.extend([0xe0 | high >> 4, 0x80 | (high & 0x0f) << 2 | low >> 6, 0x80 | low & 0x3f]);
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::select};

    use super::*;

    fn utf16(units: impl Iterator<Item = u16>, order: &'static Encoding) -> Vec<u8> {
        units.flat_map(if order == UTF_16LE { u16::to_le_bytes } else { u16::to_be_bytes }).collect()
    }

    fn read(whole: &[u8], declared: Declared, piece_bytes: usize) -> Result<Vec<u8>, String> {
        let (mut reader, mut all, mut out) = (ToUtf8::new(declared), Vec::new(), Vec::new());
        for piece in whole.chunks(piece_bytes) {
            all.extend_from_slice(reader.push(piece, &mut out).map_err(|why| why.to_string())?);
        }
        let (held, cut) = reader.finish().map_err(|why| why.to_string())?;
        Ok(all.into_iter().chain(held).chain(cut).collect())
    }

    proptest! {
        #[test]
        fn utf16_is_read_if_declared_and_else_refused(text in "[ -~]{4}\\PC{0,200}", order in select(vec![UTF_16LE, UTF_16BE]), piece in 1..300_usize) {
            let marked = format!("\u{feff}{text}");
            let (bare, with_mark) = (utf16(text.encode_utf16(), order), utf16(marked.encode_utf16(), order));
            prop_assert_eq!(read(&with_mark, Some(encoding_rs::WINDOWS_1252), piece).unwrap(), marked.as_bytes());
            prop_assert_eq!(&*as_utf8(&with_mark, None).unwrap(), text.as_bytes());
            prop_assert_eq!(read(&bare, Some(order), piece).unwrap(), text.as_bytes());
            prop_assert!(read(&bare, None, piece).unwrap_err().contains(order.name()));
        }

        #[test]
        fn undeclared_bytes_pass_unchanged(bytes in prop::collection::vec(1..0xfe_u8, 0..300), piece in 1..300_usize) {
            prop_assert_eq!(read(&bytes, None, piece).unwrap(), bytes);
        }

        #[test]
        fn any_bytes_are_read_alike_however_they_are_cut(bytes in prop::collection::vec(any::<u8>(), 0..400), label in select(vec!["utf-8", "utf-16le", "utf-16be", "shift_jis", "latin1"]), piece in 1..9_usize) {
            let declared = parse_encoding(label).ok();
            prop_assert_eq!(read(&bytes, declared, piece), read(&bytes, declared, 400));
        }
    }

    #[test]
    fn other_scripts_and_utf32_are_refused_by_name() {
        for text in ["Вход\nВыход\n", "登录\n上海 😀\n", "あ\nい\n", "{\"a\":\"登録登録登録\"}"]
        {
            assert!(
                read(&utf16(text.encode_utf16(), UTF_16LE), None, 3).unwrap_err().contains("UTF-16LE"),
                "{text}"
            );
            for text in [text, &format!("\u{feff}{text}")] {
                let utf32 =
                    |order: fn(u32) -> [u8; 4]| Vec::from_iter(text.chars().map(u32::from).flat_map(order));
                assert!(read(&utf32(u32::to_le_bytes), None, 3).unwrap_err().contains("UTF-32LE"), "{text}");
                assert!(
                    read(&utf32(u32::to_be_bytes), Some(UTF_16BE), 3).unwrap_err().contains("UTF-32BE"),
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn nothing_is_replaced_or_garbled() {
        assert_eq!(read(b"caf\xe9 \x80", parse_encoding("cp1252").ok(), 1).unwrap(), "café €".as_bytes());
        for text in [&b"plain\n"[..], b"\xff\xfe stray\n"] {
            assert_eq!(read(text, Some(UTF_16LE), 1).unwrap(), text);
        }
        for order in [UTF_16LE, UTF_16BE] {
            let halves = utf16([0xfeff, 0x7b, 0xd83d, 0x7d, 0xde00, 0xd83d].into_iter(), order);
            for piece_bytes in 1..=halves.len() {
                assert_eq!(
                    read(&halves, None, piece_bytes).unwrap(),
                    b"\xef\xbb\xbf{\xed\xa0\xbd}\xed\xb8\x80\xff"
                );
            }
        }
    }
}
