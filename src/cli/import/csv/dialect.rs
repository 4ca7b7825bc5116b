//! What the user has said about the syntax of a CSV file, and the fields of a row.

use proof::terminal::shell_word;
use types::error::Result;

use super::malformed;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::import) struct Dialect {
    /// Whether the file's name says so.
    pub is_tsv: bool,
    /// Replaces the detection.
    pub separator: Option<u8>,
    /// Whether a quote is text like any other character.
    pub ignores_quotes: bool,
}

impl Dialect {
    /// The value of `--separator`.
    pub fn parse_separator(text: &str) -> Result<u8, &'static str> {
        match text.as_bytes() {
            b"tab" | br"\t" => Ok(b'\t'),
            b"space" => Ok(b' '),
            [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
            _ => Err("expected one ASCII character other than a quote, or tab or space"),
        }
    }

    /// The flags that give it, each behind a space.
    pub fn flags(self) -> String {
        let separator = self.separator.map(|separator| match separator {
            b'\t' => " --separator tab".to_owned(),
            b' ' => " --separator space".to_owned(),
            other => format!(" --separator {}", shell_word(&char::from(other).to_string())),
        });
        separator.unwrap_or_default() + if self.ignores_quotes { " --no-quotes" } else { "" }
    }

    /// The fields of a row.
    pub(super) fn fields(self, row: &[u8], separator: u8, is_padded: bool) -> Result<Vec<Vec<u8>>> {
        // IIS 6 ends each line with a space.
        let row = if separator == b' ' { row.trim_ascii_end() } else { row };
        if !self.ignores_quotes {
            return fields(row, separator, is_padded);
        }
        let trimmed = |field: &[u8]| if is_padded { field.trim_ascii() } else { field }.to_vec();
        Ok(row.split(|byte| *byte == separator).map(trimmed).collect())
    }
}

/// The fields of a row, without their quotes.
pub(super) fn fields(row: &[u8], separator: u8, is_padded: bool) -> Result<Vec<Vec<u8>>> {
    let (mut fields, mut rest) = (Vec::new(), row);
    loop {
        let (typed, after) = rest.split_at(memchr::memchr(separator, rest).unwrap_or(rest.len()));
        let start = if is_padded { rest.trim_ascii_start() } else { rest };
        let field;
        (field, rest) = match start.strip_prefix(b"\"").map(unquote).transpose()? {
            None if is_padded => (typed.trim_ascii().to_vec(), after),
            None => (typed.to_vec(), after),
            Some((field, after)) if after.first().is_none_or(|next| *next == separator) => (field, after),
            // Most writers of TSV do not quote, so `"GET /" 200` is text.
            Some((field, _))
                if separator == b'\t' && memchr::memchr3(b'\t', b'\n', b'\r', &field).is_none() =>
            {
                (typed.to_vec(), after)
            }
            Some(_) => {
                return Err(malformed(
                    "unexpected text after a closing quote: write a quote inside a field as \"\"",
                ));
            }
        };
        fields.push(field);
        match rest.split_first() {
            None => return Ok(fields),
            Some((_, later)) => rest = later,
        }
    }
}

/// Splits the text after an opening quote into the field and what follows the closing quote.
fn unquote(mut rest: &[u8]) -> Result<(Vec<u8>, &[u8])> {
    let mut field = Vec::new();
    loop {
        let end = memchr::memchr(b'"', rest).ok_or_else(|| malformed("a quote is never closed"))?;
        field.extend_from_slice(&rest[..end]);
        rest = &rest[end + 1..];
        let Some(later) = rest.strip_prefix(b"\"") else { return Ok((field, rest)) };
        field.push(b'"');
        rest = later;
    }
}
