//! Cuts a query into tokens.

use types::error::Result;

use super::{error_at, literals::push_escape};

/// Operators of two characters. Any other character that begins no token is a symbol by itself.
const PAIRS: [&str; 10] = ["|=", "|~", "|>", "!=", "!~", "!>", "=~", "==", "<=", ">="];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Name,
    /// Begins with a digit, and may have a unit.
    Number,
    /// A string, decoded. `\xff` makes it other than UTF-8.
    Text(Vec<u8>),
    /// A name with letters outside ASCII, which no label can have.
    ForeignName,
    Symbol,
    End,
}

#[derive(Clone, Debug)]
pub(super) struct Token<'a> {
    pub kind: Kind,
    /// As it was written.
    pub text: &'a str,
    pub offset: usize,
}

/// The last token is [`Kind::End`].
pub(super) fn tokens(query: &str) -> Result<Vec<Token<'_>>> {
    let (mut tokens, mut rest) = (Vec::new(), query);
    loop {
        rest = rest.trim_start();
        let offset = query.len() - rest.len();
        let Some(first) = rest.chars().next() else {
            tokens.push(Token { kind: Kind::End, text: "", offset });
            return Ok(tokens);
        };
        let (kind, len) = match first {
            '#' => {
                rest = rest.split_once('\n').map_or("", |(_, after)| after);
                continue;
            }
            '"' | '`' => string(query, offset)?,
            _ if first.is_alphabetic() || first == '_' => {
                let len = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
                (if rest[..len].is_ascii() { Kind::Name } else { Kind::ForeignName }, len)
            }
            _ if rest.strip_prefix('.').unwrap_or(rest).starts_with(|c: char| c.is_ascii_digit()) => {
                (Kind::Number, number_len(rest))
            }
            _ if PAIRS.iter().any(|pair| rest.starts_with(pair)) => (Kind::Symbol, 2),
            _ => (Kind::Symbol, first.len_utf8()),
        };
        tokens.push(Token { kind, text: &rest[..len], offset });
        rest = &rest[len..];
    }
}

fn number_len(text: &str) -> usize {
    let is_part = |(at, character): &(usize, char)| {
        character.is_alphanumeric()
            || *character == '.'
            || matches!(character, '+' | '-') && text[..*at].ends_with(['e', 'E'])
    };
    text.char_indices().find(|next| !is_part(next)).map_or(text.len(), |(at, _)| at)
}

/// The string whose quote is at `start`, and its length with both quotes.
fn string(query: &str, start: usize) -> Result<(Kind, usize)> {
    let bytes = query.as_bytes();
    let (quote, mut at, mut text) = (bytes[start], start + 1, Vec::new());
    while let Some(&byte) = bytes.get(at) {
        at += 1;
        if byte == quote {
            return Ok((Kind::Text(text), at - start));
        }
        if byte == b'\\' && quote == b'"' {
            let advice = "invalid escape in a string: double the backslash, or put the string in backticks";
            at += push_escape(&query[at..], &mut text).ok_or_else(|| error_at(query, at - 1, advice))?;
        } else {
            text.push(byte);
        }
    }
    Err(error_at(query, start, "the string has no closing quote"))
}
