//! The usual line of a batch, `{"key":"…","value":…}`, read without a JSON parser.
//!
//! Takes only lines that the parser takes, and reads them alike. All others, and so all errors, are the parser's.

use base::wire::unescape::unescape;

use crate::events::json::is_json;

/// A longer line is left to the parser, so that the memory here, which no budget counts, stays small.
const LINE_BYTES_MAX: usize = 64 << 10;

/// Reads one line after another.
#[derive(Debug, Default)]
pub(super) struct UsualPut {
    /// The key and the value of the last line, without their escapes.
    texts: Vec<u8>,
}

impl UsualPut {
    /// The key and the value, if this is such a line.
    pub fn read<'a>(&'a mut self, line: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
        if line.len() > LINE_BYTES_MAX {
            return None;
        }
        let rest = after(line, [b"{"])?;
        let rest = after(rest, [br#""op""#, b":", br#""put""#, b","]).unwrap_or(rest);
        let rest = after(rest, [br#""key""#, b":", b"\""])?;
        if self.texts.len() < line.len() {
            self.texts.resize(line.len(), 0);
        }
        let (key_len, rest) = unescape(rest, &mut self.texts)?;
        let (key, room) = self.texts.split_at_mut(key_len);
        let rest = trim_start(after(rest, [b",", br#""value""#, b":"])?);
        let json = trim_end(trim_end(rest).strip_suffix(b"}")?);
        let value = match json.split_first()? {
            (b'"', string) => match unescape(string, room)? {
                (len, []) if is_utf8(&room[..len]) => &room[..len],
                _ => return None,
            },
            (b'{' | b'[', _) if is_json(json) => json,
            _ => return None,
        };
        is_utf8(key).then_some((key, value))
    }
}

/// What follows these tokens.
#[inline(always)]
fn after<'a, const N: usize>(mut json: &'a [u8], tokens: [&[u8]; N]) -> Option<&'a [u8]> {
    for token in tokens {
        json = trim_start(json).strip_prefix(token)?;
    }
    Some(json)
}

/// JSON's white space is less than that of `trim_ascii`.
#[inline(always)]
fn trim_start(mut json: &[u8]) -> &[u8] {
    while let [b' ' | b'\t' | b'\r' | b'\n', rest @ ..] = json {
        json = rest;
    }
    json
}

#[inline(always)]
fn trim_end(mut json: &[u8]) -> &[u8] {
    while let [rest @ .., b' ' | b'\t' | b'\r' | b'\n'] = json {
        json = rest;
    }
    json
}

fn is_utf8(text: &[u8]) -> bool {
    text.is_ascii() || str::from_utf8(text).is_ok()
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index};

    use super::*;
    use crate::decode::fields::Fields;

    fn parsed(line: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
        let mut fields = Fields::of_line(line).ok()?;
        let put = (fields.take_key().ok()?.to_vec(), fields.take_value().ok()??.to_vec());
        fields.op.is_none_or(|op| op.0 == "put").then_some(put)
    }

    fn usual_line() -> impl Strategy<Value = Vec<u8>> {
        let text = r#"([a-z]{1,20}|é|(\\["\\]){1,9}|\\[/bfnrt]|\\u00[0-9a-fA-F]{2}|\\ud83d\\ude00){0,9}"#;
        (text, text, "[ \t\r\n]?", any::<bool>(), 0..4).prop_map(|(key, text, gap, has_op, shape)| {
            let op = if has_op { r#""op"~:~"put"~,~"# } else { "" };
            let value = match shape {
                0 => format!(r#"{{"a":[1,"{text}"]}}"#),
                _ => format!(r#""{text}""#),
            };
            format!(r#"~{{~{op}"key"~:~"{key}"~,~"value"~:~{value}~}}~"#).replace('~', &gap).into_bytes()
        })
    }

    #[test]
    fn white_space_behind_a_value_is_not_part_of_it() {
        for space in [" ", "\t", "\r", "\n"] {
            let line = format!(r#"{{"key":"k","value":[1]{space}}}"#);
            assert_eq!(UsualPut::default().read(line.as_bytes()), Some((&b"k"[..], &b"[1]"[..])), "{line:?}");
        }
    }

    proptest! {
        #[test]
        fn lines_are_read_as_the_parser_reads_them(
            line in usual_line(),
            edits in prop::collection::vec((any::<Index>(), 0..2usize, prop::option::of(prop_oneof![
                prop::sample::select(&b"\"\\{}[],: \x0c\x1fud8\xc3\xa9"[..]),
                any::<u8>(),
            ])), 40),
        ) {
            let mut usual = UsualPut::default();
            let mut read = |line: &[u8]| usual.read(line).map(|(key, value)| (key.to_vec(), value.to_vec()));
            prop_assert_eq!(read(&line), Some(parsed(&line).unwrap()));
            for (at, removed, inserted) in edits {
                let (mut line, at) = (line.clone(), at.index(line.len()));
                line.splice(at..at + removed, inserted);
                if let Some(put) = read(&line) {
                    prop_assert_eq!(Some(put), parsed(&line), "{}", line.escape_ascii());
                }
            }
        }
    }
}
