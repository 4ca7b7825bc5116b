//! Makes the text of another query out of a valid one, for a client that has to send it.

use types::error::Result;

use super::{
    Parser,
    lexer::{self, Kind},
    parse_duration, quote,
};
use crate::query::{LogQuery, log::SENDER};

/// The query with its line filters and field filters made to ignore case.
///
/// # Errors
/// As [`Query::parse`](crate::query::Query::parse).
pub fn ignoring_case(query: &str) -> Result<String> {
    Parser::parse(query, |parser| {
        parser.query()?;
        let (mut out, mut copied) = (String::new(), 0);
        for tokens in parser.comparisons.iter().map(|range| &parser.tokens[range.clone()]) {
            if tokens.iter().any(|token| token.text == "(") {
                continue;
            }
            for token in tokens {
                out += &query[copied..token.offset];
                copied = token.offset + token.text.len();
                match (&token.kind, token.text) {
                    (Kind::Text(text), _) => {
                        let text = String::from_utf8_lossy(text);
                        let pattern = if tokens[0].text.ends_with('~') {
                            text
                        } else {
                            regex_syntax::escape(&text).into()
                        };
                        out += &quote(&format!("(?i){pattern}"));
                    }
                    (_, "=") => out += "=~",
                    (_, other) if other.ends_with('=') => out += &other.replace('=', "~"),
                    (_, other) => out += other,
                }
            }
        }
        Ok(out + &query[copied..])
    })
}

/// The query with its first `sender="ann"` made to match the API key `ann#ID`, and the new test.
#[must_use]
pub fn with_key_id(query: &str) -> Option<(String, String)> {
    lexer::tokens(query).ok()?.windows(3).find_map(|tokens| {
        match (tokens[0].text, tokens[1].text, &tokens[2].kind) {
            (SENDER, "=", Kind::Text(name)) if !name.is_empty() && !name.contains(&b'#') => {
                let pattern = regex_syntax::escape(str::from_utf8(name).ok()?) + "#.*";
                let (test, end) =
                    (format!("sender=~{}", quote(&pattern)), tokens[2].offset + tokens[2].text.len());
                Some(([&query[..tokens[0].offset], &test, &query[end..]].concat(), test))
            }
            _ => None,
        }
    })
}

/// A metric query whose windows all end this much earlier, and begin as before. None if one of them would be empty.
#[must_use]
pub fn with_shorter_ranges(query: &str, cut_ns: u64) -> Option<String> {
    let (tokens, mut out, mut copied) = (lexer::tokens(query).ok()?, String::new(), 0);
    for range in tokens.windows(2).filter(|pair| pair[0].text == "[").map(|pair| &pair[1]) {
        let ns = parse_duration(range.text)?.checked_sub(cut_ns).filter(|ns| *ns > 0)?;
        out += &format!("{}{ns}ns", &query[copied..range.offset]);
        copied = range.offset + range.text.len();
    }
    Some(out + &query[copied..])
}

/// The log query within a metric query. None unless it has one range, with all stages before it and no offset.
#[must_use]
pub fn counted_events(query: &str) -> Option<&str> {
    let tokens = lexer::tokens(query).ok()?;
    let find = |text: &str| tokens.iter().position(|token| token.text.eq_ignore_ascii_case(text));
    let is_plain = tokens.iter().filter(|token| token.text == "[").count() == 1
        && tokens.get(find("]")? + 1)?.text == ")";
    let mut end = find("unwrap").and_then(|at| at.checked_sub(1)).or(find("["))?;
    loop {
        let log = query.get(tokens[find("{")?].offset..tokens[end].offset).filter(|_| is_plain)?;
        if LogQuery::parse(log).is_ok() {
            return Some(log);
        }
        end = end.checked_sub(1).filter(|before| tokens[*before].text == ")")?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_test_of_the_sender_gets_the_id_of_a_key() {
        let query = |test: &str| format!(r#"{{stream="a"}} |= `sender="bob"` | {test} | json"#);
        let test = r#"sender=~"ann#.*""#;
        assert_eq!(with_key_id(&query(r#"sender = "ann""#)), Some((query(test), test.to_owned())));
        assert_eq!(with_key_id(&query(r#"sender="ann#7""#)), None);
    }
}
