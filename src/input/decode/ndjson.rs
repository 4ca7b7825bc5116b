//! `application/x-ndjson`: one JSON object a line.
//!
//! A line that lies whole in its piece is parsed where it lies: by `usual_put`, and by serde_json if it is any
//! other. A byte-order mark and UTF-16 are what some programs save text with, and are read. This module does not own
//! the body's size limit: the caller counts.

use std::collections::BTreeMap;

use base::wire::text::Declared;
use serde::de::IgnoredAny;
use store::state::batch::Draft;
use types::error::{Error, Result};

use super::{
    lines::{LineError, Lines},
    malformed,
    usual_put::UsualPut,
};
use crate::decode::fields::{Fields, is_object};

/// Reads lines from a body that arrives in pieces.
#[derive(Debug, Default)]
pub struct Ndjson {
    lines: Lines,
    usual: UsualPut,
    /// Ends the error of a line that is an event, and no operation.
    advice_on_events: &'static str,
}

impl Ndjson {
    /// A reader that adds `advice` to the error of a line that is no object, or has fields of its own.
    pub fn advising_on_events(advice: &'static str) -> Self {
        Self { advice_on_events: advice, ..Self::default() }
    }

    /// The same reader, before its first piece, for a text in this encoding.
    #[must_use]
    pub fn in_encoding(self, encoding: Declared) -> Self {
        Self { lines: Lines::new(encoding), ..self }
    }

    /// Bytes of a line whose end has not come.
    pub fn held_bytes(&self) -> usize {
        self.lines.held_bytes()
    }

    /// Reads all lines that end in this piece.
    ///
    /// # Errors
    /// `Malformed`, `InvalidKey` or `TooLarge`, naming the line by its number from 1.
    pub fn push(&mut self, piece: &[u8], draft: &mut Draft) -> Result<(), LineError> {
        self.lines.push(piece, |line| match self.usual.read(line) {
            Some((key, value)) => draft.put(key, value),
            None => operation(line, draft).map_err(|error| advise(error, line, self.advice_on_events)),
        })
    }

    /// Ends the body; the last line needs no newline.
    ///
    /// # Errors
    /// As [`Ndjson::push`].
    pub fn finish(self, draft: &mut Draft) -> Result<(), LineError> {
        self.lines
            .finish(|line| operation(line, draft).map_err(|error| advise(error, line, self.advice_on_events)))
    }
}

fn advise(error: Error, line: &[u8], advice: &str) -> Error {
    let has_own_fields = || {
        let names = serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(line).unwrap_or_default();
        names.keys().any(|name| !Fields::NAMES.contains(&name.as_str()))
    };
    match !advice.is_empty() && (!is_object(line) || has_own_fields()) {
        true => Error::new(error.code(), format!("{}{advice}", error.message())),
        false => error,
    }
}

/// Adds the operation of one line.
///
/// # Errors
/// `Malformed`, `InvalidKey` or `TooLarge`.
pub fn operation(line: &[u8], draft: &mut Draft) -> Result<()> {
    if !is_object(line) {
        return Err(not_an_object(line));
    }
    let mut fields = Fields::of_line(line).map_err(|error| json_error(line, &error))?;
    let (key, value) = (fields.take_key()?, fields.take_value()?);
    match fields.op.as_ref().map_or("put", |op| &op.0) {
        "put" => draft.put(&key, &value.ok_or_else(|| malformed("a put needs a \"value\""))?),
        "delete" if value.is_some() => Err(malformed("a delete must have no \"value\"")),
        "delete" => draft.delete(&key),
        other => Err(malformed(format!("\"op\" must be \"put\" or \"delete\", not {other:?}"))),
    }
}

/// Says what the line is instead, where people send that: CSV, an array, what was copied out of a document.
fn not_an_object(line: &[u8]) -> Error {
    let instead = match line.trim_ascii_start() {
        [b'[', ..] => " but the beginning of an array (convert it with jq -c '.[]')",
        [b'`', b'`', b'`', ..] | [b'~', b'~', b'~', ..] => " but a Markdown fence",
        _ => "",
    };
    malformed(format!(
        "not a JSON object{instead}: expected one object per line, such as {{\"key\":\"a\",\"value\":\"1\"}}"
    ))
}

/// serde_json's message without its line number: there is one line, and ours is the number that counts.
pub fn json_error(line: &[u8], error: &serde_json::Error) -> Error {
    if let Err(error) = std::str::from_utf8(line) {
        let column = error.valid_up_to() + 1;
        return malformed(format!("column {column}: invalid UTF-8: save the file as UTF-8"));
    }
    let text = error.to_string();
    let message = text.rfind(" at line ").map_or(&text[..], |end| &text[..end]);
    // An object that was printed over several lines, or several on one.
    let is_cut = error.is_eof() || message.starts_with("trailing characters");
    let advice = if is_cut { ": expected one complete object per line" } else { "" };
    malformed(format!("column {}: {message}{advice}", error.column()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::{Op, error::Code};

    use super::*;
    use crate::decode::testing::{cut_into_pieces, same_outcome, seen};

    fn decode(pieces: &[&[u8]]) -> Result<Draft> {
        let (mut lines, mut draft) = (Ndjson::default(), Draft::new());
        for piece in pieces {
            lines.push(piece, &mut draft)?;
        }
        lines.finish(&mut draft)?;
        Ok(draft)
    }

    #[test]
    fn all_spellings() {
        let body = concat!(
            "{\"key\":\"a\",\"value\":\"1\"}\r\n",
            "\n",
            "  \r\n",
            "{\"op\":\"put\",\"key_b64\":\"/w==\",\"value_b64\":\"AAE=\"}\n",
            "{\"op\":\"put\",\"key\":\"esc\\u00e9\\n\",\"value\":\"\"}\n",
            "{\"op\":\"delete\",\"key\":\"a\",\"value\":null}",
        );
        let ops = seen(decode(&[body.as_bytes()]).unwrap());
        assert_eq!(
            ops,
            [
                (Op::Put, b"a".to_vec(), b"1".to_vec()),
                (Op::Put, vec![0xff], vec![0, 1]),
                (Op::Put, "esc\u{e9}\n".as_bytes().to_vec(), vec![]),
                (Op::Delete, b"a".to_vec(), vec![]),
            ]
        );
    }

    #[test]
    fn each_rule_is_named_with_its_line() {
        for (line, code, says) in [
            (&b"{"[..], Code::Malformed, "EOF"),
            (b"[]", Code::Malformed, "not a JSON object"),
            (b"[\"put\",\"k\",null,\"v\"]", Code::Malformed, "not a JSON object"),
            (b"```json", Code::Malformed, "a Markdown fence: expected one object per line"),
            (b"key,value", Code::Malformed, "one object per line"),
            (b"{\"key\":\"k\",\"value\":\"v\"},", Code::Malformed, "one complete object per line"),
            (b"{\"key\":\"k\"}", Code::Malformed, "needs a \"value\""),
            (b"{\"value\":\"v\"}", Code::Malformed, "\"key\" is missing"),
            (b"{\"key\":\"k\",\"value\":1}", Code::Malformed, "string"),
            (b"{\"key\":\"k\",\"valeu\":\"v\"}", Code::Malformed, "valeu"),
            (b"{\"key\":\"k\",\"key\":\"k\",\"value\":\"v\"}", Code::Malformed, "duplicate"),
            (b"{\"key\":\"k\",\"key_b64\":\"aw==\",\"value\":\"v\"}", Code::Malformed, "not both"),
            (b"{\"key\":\"k\",\"value\":\"v\",\"value_b64\":\"dg==\"}", Code::Malformed, "not both"),
            (b"{\"key\":\"k\",\"value_b64\":\"!\"}", Code::Malformed, "\"value_b64\" is not base64"),
            (b"{\"op\":\"PUT\",\"key\":\"k\",\"value\":\"v\"}", Code::Malformed, "\"PUT\""),
            (b"{\"op\":\"delete\",\"key\":\"k\",\"value\":\"v\"}", Code::Malformed, "no \"value\""),
            (b"{\"key\":\"k\",\"value\":\"\xff\"}", Code::Malformed, "column 21: invalid UTF-8"),
            (b"{\"key\":\"\",\"value\":\"v\"}", Code::InvalidKey, "must not be empty"),
            (b"{\"key\":\"k\",\"value\":\"v\"} x", Code::Malformed, "trailing"),
        ] {
            let mut body = b"{\"key\":\"k\",\"value\":\"v\"}\n\n".to_vec();
            body.extend_from_slice(line);
            let error = decode(&[&body]).unwrap_err();
            assert_eq!(error.code(), code, "{error}");
            assert!(error.message().starts_with("line 3: ") && error.message().contains(says), "{error}");
            assert!(!error.message().contains("at line"), "{error}");
        }
    }

    /// A mark was "not a JSON object", and so was all that Windows PowerShell writes.
    #[test]
    fn marks_and_utf16_are_read() {
        let text = "{\"key\":\"caf\u{e9}\",\"value\":\"\u{1f600}\"}\r\n";
        let written = [(Op::Put, "caf\u{e9}".as_bytes().to_vec(), "\u{1f600}".as_bytes().to_vec())];
        let marked = format!("\u{feff}{text}");
        assert_eq!(seen(decode(&[marked.as_bytes()]).unwrap()), written);
        for little in [true, false] {
            let order = |unit: u16| if little { unit.to_le_bytes() } else { unit.to_be_bytes() };
            let bytes: Vec<u8> = marked.encode_utf16().flat_map(order).collect();
            assert_eq!(seen(decode(&[&bytes]).unwrap()), written);
            assert!(decode(&[&bytes[..bytes.len() - 1]]).is_err(), "half a character is left");
        }
        let joined = [marked.as_bytes(), marked.as_bytes()].concat();
        assert_eq!(decode(&[&joined]).unwrap().len(), 2, "two files, one behind the other");
    }

    fn any_line() -> impl Strategy<Value = String> {
        prop_oneof![
            4 => (".{1,8}", ".{0,12}").prop_map(|(key, value)| serde_json::json!({"key": key, "value": value}).to_string()),
            2 => ".{1,8}".prop_map(|key| serde_json::json!({"op": "delete", "key": key}).to_string()),
            1 => Just(String::new()),
        ]
    }

    proptest! {
        #[test]
        fn any_split_gives_the_same_operations(lines in prop::collection::vec(any_line(), 0..6), cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..6)) {
            let whole = lines.join("\n");
            same_outcome(decode(&[whole.as_bytes()]), decode(&cut_into_pieces(whole.as_bytes(), &cuts)));
        }

        #[test]
        fn damage_never_panics_and_is_told_alike_however_split(lines in prop::collection::vec(any_line(), 0..6), noise in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3), cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..6)) {
            let mut whole = lines.join("\n").into_bytes();
            whole.push(b' ');
            for (at, byte) in noise {
                let at = at.index(whole.len());
                whole[at] = byte;
            }
            same_outcome(decode(&[&whole]), decode(&cut_into_pieces(&whole, &cuts)));
        }
    }
}
