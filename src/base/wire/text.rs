//! Text as editors and shells save it: behind a byte-order mark, or in UTF-16, as Windows PowerShell's `>` writes it.
//!
//! Takes the bytes of a file or a body in pieces, gives the same text as UTF-8. What the text means, and whether UTF-8
//! that came as such is valid, its reader checks. Code pages are not guessed: they do not mark themselves.

mod encoding;

use std::borrow::Cow;

use smallvec::SmallVec;

pub use self::encoding::Encoding;

/// U+FEFF as UTF-8: what many Windows programs begin a file with.
pub const MARK: &[u8] = b"\xef\xbb\xbf";

/// A line without the mark that may stand before it: the first line of a file, or of one that was joined to another.
#[must_use]
pub fn without_mark(line: &[u8]) -> &[u8] {
    line.strip_prefix(MARK).unwrap_or(line)
}

/// A whole text as UTF-8, without its mark.
#[must_use]
pub fn as_utf8(text: &[u8]) -> Cow<'_, [u8]> {
    let (mut reader, mut out) = (ToUtf8::default(), Vec::new());
    if reader.push(text, &mut out).len() == text.len() && out.is_empty() {
        return Cow::Borrowed(without_mark(text));
    }
    out.extend(reader.finish());
    Cow::Owned(without_mark(&out).to_vec())
}

/// Turns text that arrives in pieces into UTF-8. A mark stays, as U+FEFF. By default, the text has to begin with a mark or an
/// ASCII character, and is UTF-8 or UTF-16.
#[derive(Debug, Default)]
pub struct ToUtf8 {
    /// None until two bytes have come.
    encoding: Option<Encoding>,
    /// The bytes of a code unit that is not complete.
    partial: SmallVec<[u8; 4]>,
    /// The first unit of a surrogate pair whose second has not come.
    high: Option<u16>,
}

impl ToUtf8 {
    /// For a text whose encoding is known.
    #[must_use]
    pub fn new(encoding: Encoding) -> Self {
        Self { encoding: Some(encoding), ..Self::default() }
    }

    /// The next piece as UTF-8: itself, unless it has to be written anew to `out`.
    pub fn push<'a>(&mut self, piece: &'a [u8], out: &'a mut Vec<u8>) -> &'a [u8] {
        let encoding = match (self.encoding, &self.partial[..], piece) {
            (Some(encoding), ..) => encoding,
            (None, [first], [second, ..]) | (None, [], [first, second, ..]) => match (first, second) {
                (0xff, 0xfe) | (1.., 0) => Encoding::Utf16Le,
                (0xfe, 0xff) | (0, 1..) => Encoding::Utf16Be,
                _ => Encoding::Utf8,
            },
            _ => {
                self.partial.extend_from_slice(piece);
                return &[];
            }
        };
        self.encoding = Some(encoding);
        out.clear();
        match encoding {
            Encoding::Utf8 if self.partial.is_empty() => return piece,
            Encoding::Utf8 => {
                out.extend(self.partial.drain(..));
                out.extend_from_slice(piece);
            }
            _ => self.convert(piece, encoding, out),
        }
        out
    }

    /// What is left at the end. It is no UTF-8 where the text ends within a character.
    #[must_use]
    pub fn finish(self) -> Option<u8> {
        let is_cut = self.high.is_some() || !self.partial.is_empty() && self.encoding.is_some();
        if is_cut { Some(0xff) } else { self.partial.first().copied() }
    }

    fn convert(&mut self, piece: &[u8], encoding: Encoding, out: &mut Vec<u8>) {
        out.reserve(piece.len());
        for &byte in piece {
            self.partial.push(byte);
            if self.partial.len() < encoding.unit_bytes() {
                continue;
            }
            let unit = encoding.unit(&self.partial);
            self.partial.clear();
            match (u16::try_from(unit), char::from_u32(unit)) {
                (Ok(unit), _) => self.unit(unit, out),
                (_, whole) => {
                    self.high.take().into_iter().for_each(|high| push_lone(high, out));
                    match whole {
                        Some(whole) => out.extend_from_slice(whole.encode_utf8(&mut [0; 4]).as_bytes()),
                        None => out.push(0xff),
                    }
                }
            }
        }
    }

    fn unit(&mut self, unit: u16, out: &mut Vec<u8>) {
        if let Some(high) = self.high.take() {
            if let Some(Ok(whole)) = char::decode_utf16([high, unit]).next() {
                out.extend_from_slice(whole.encode_utf8(&mut [0; 4]).as_bytes());
                return;
            }
            push_lone(high, out);
        }
        match char::from_u32(unit.into()) {
            Some(whole) => out.extend_from_slice(whole.encode_utf8(&mut [0; 4]).as_bytes()),
            None if unit < 0xdc00 => self.high = Some(unit),
            None => push_lone(unit, out),
        }
    }
}

/// Half a pair is no character. Written the way a character would be, it is no UTF-8 either, and the text's reader
/// says where it stands.
fn push_lone(unit: u16, out: &mut Vec<u8>) {
    let bits = |shift: u16, mask: u16| ((unit >> shift) & mask) as u8;
    out.extend_from_slice(&[0xe0 | bits(12, 0x0f), 0x80 | bits(6, 0x3f), 0x80 | bits(0, 0x3f)]);
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index};

    use super::*;

    fn utf16(text: &str, little: bool) -> Vec<u8> {
        text.encode_utf16()
            .flat_map(|unit| if little { unit.to_le_bytes() } else { unit.to_be_bytes() })
            .collect()
    }

    fn read(whole: &[u8], cuts: &[Index]) -> Vec<u8> {
        let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(whole.len() + 1)).collect();
        cuts.sort_unstable();
        cuts.push(whole.len());
        let (mut reader, mut all, mut out, mut from) = (ToUtf8::default(), Vec::new(), Vec::new(), 0);
        for end in cuts {
            all.extend_from_slice(reader.push(&whole[from..end], &mut out));
            from = end;
        }
        all.extend(reader.finish());
        all
    }

    proptest! {
        #[test]
        fn text_is_the_same_in_every_coding_however_it_is_cut(text in "[ -~]\\PC{0,40}", cuts in prop::collection::vec(any::<Index>(), 0..8)) {
            prop_assert_eq!(read(text.as_bytes(), &cuts), text.as_bytes());
            let marked = format!("\u{feff}{text}");
            prop_assert_eq!(&*as_utf8(marked.as_bytes()), text.as_bytes());
            for little in [true, false] {
                prop_assert_eq!(read(&utf16(&text, little), &cuts), text.as_bytes());
                let read = read(&utf16(&marked, little), &cuts);
                prop_assert_eq!(without_mark(&read), text.as_bytes());
                let bytes = utf16(&marked, little);
                prop_assert_eq!(&*as_utf8(&bytes), text.as_bytes());
            }
        }

        #[test]
        fn any_bytes_are_read_alike_however_they_are_cut(bytes in prop::collection::vec(any::<u8>(), 0..60), cuts in prop::collection::vec(any::<Index>(), 0..8)) {
            prop_assert_eq!(read(&bytes, &cuts), read(&bytes, &[]));
        }
    }

    #[test]
    fn what_is_cut_within_a_character_is_no_utf8() {
        let whole = utf16("{\u{1f600}", true);
        for cut in 3..whole.len() {
            assert!(std::str::from_utf8(&read(&whole[..cut], &[])).is_err(), "{cut}");
        }
        // A half that is followed by something else.
        let lone = [&utf16("{", true)[..], &[0x3d, 0xd8], &utf16("}", true)].concat();
        assert!(std::str::from_utf8(&read(&lone, &[])).is_err());
        assert_eq!(read(b"{", &[]), b"{");
    }
}
