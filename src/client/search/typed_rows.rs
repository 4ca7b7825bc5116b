//! The matches of a search as rows that keep JSON's types: `format=rows`. Exports read them where they lie, without a JSON parser.
//!
//! ```text
//! {"records":[],"rows":[
//! [7,1772366400123,"007",120000,true,null],
//! [8,1772366400123,"a\"b",-1.5,null,null,"invalid-json"]
//! ],"next":9,"end":9}
//! ```

use std::borrow::Cow;

use base::wire::{
    SCRIBE_EXPIRED_BEFORE,
    json::{plain_bytes, write_string},
};
use bytes::Bytes;
use search::query::{Columns, unescape_line};
use serde::de::DeserializeOwned;
use types::{Seq, TimestampMs};

use super::{PAGE_EVENTS_MAX, Search, rows::Row};
use crate::{ClientError, answers, error::BAD_ANSWER, stream::RawPage};

const START: &str = r#"{"records":[],"rows":["#;

/// One value of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token<'a> {
    /// The event lacks the field, or has `null` there.
    Null,
    /// A number as the event spells it, `true` or `false`.
    Literal(&'a str),
    /// A string with its quotes, which has no escapes.
    Plain(&'a str),
    /// Any other string with its quotes.
    Escaped(&'a str),
}

impl<'a> Token<'a> {
    /// The value as JSON.
    #[inline]
    #[must_use]
    pub const fn json(self) -> &'a str {
        match self {
            Self::Null => "null",
            Self::Literal(json) | Self::Plain(json) | Self::Escaped(json) => json,
        }
    }

    /// The value as text; empty for null.
    #[inline]
    #[must_use]
    pub fn text(self) -> Cow<'a, str> {
        let inside = |json: &'a str| json.get(1..json.len().saturating_sub(1)).unwrap_or_default();
        match self {
            Self::Null => "".into(),
            Self::Literal(text) => text.into(),
            Self::Plain(json) => inside(json).into(),
            Self::Escaped(json) => {
                let mut text = Vec::with_capacity(json.len());
                unescape_line(inside(json).as_bytes(), &mut text);
                String::from_utf8(text).unwrap_or_default().into()
            }
        }
    }

    /// The token that begins at `start`, and its end.
    #[inline(always)]
    fn at(page: &'a str, start: usize) -> Option<(Self, usize)> {
        let bytes = page.as_bytes().get(start..)?;
        if *bytes.first()? != b'"' {
            if let [b'n', b'u', b'l', b'l', ..] = bytes {
                return Some((Self::Null, start + 4));
            }
            let end =
                start + bytes.iter().position(|byte| matches!(byte, b',' | b']')).filter(|end| *end > 0)?;
            return Some((Self::Literal(page.get(start..end)?), end));
        }
        let (mut last, mut is_plain) = (1 + plain_bytes(&bytes[1..]), true);
        while *bytes.get(last)? != b'"' {
            (bytes[last] == b'\\').then_some(())?;
            (last, is_plain) = (last + 2 + plain_bytes(bytes.get(last + 2..)?), false);
        }
        let string = page.get(start..start + last + 1)?;
        Some((if is_plain { Self::Plain(string) } else { Self::Escaped(string) }, start + last + 1))
    }
}

/// The columns of one match.
#[derive(Debug)]
pub struct TypedRow<'a> {
    pub values: Vec<Token<'a>>,
    /// The size of its JSON.
    pub bytes: usize,
    /// Whether the event may have other values, which invalid JSON hides.
    pub may_lack_values: bool,
    /// The digits of its position and of its arrival, which most exports never read.
    numbers: [&'a [u8]; 2],
}

impl<'a> TypedRow<'a> {
    /// The event's position.
    #[must_use]
    pub fn seq(&self) -> Seq {
        Seq(number_of(self.numbers[0]))
    }

    /// When the event arrived.
    #[must_use]
    pub fn timestamp_ms(&self) -> TimestampMs {
        number_of(self.numbers[1])
    }

    /// Becomes the row that begins at `start`, with as many values as it has now.
    #[inline(always)]
    fn take(&mut self, page: &'a str, start: usize) -> Option<()> {
        let bytes = page.as_bytes();
        let [b'\n', b'[', rest @ ..] = bytes.get(start..)? else { return None };
        let (seq @ [_, ..], [b',', rest @ ..]) = split_digits(rest) else { return None };
        let (arrived, rest) = split_digits(rest);
        self.numbers = [seq, arrived];
        let mut at = bytes.len() - rest.len();
        for value in &mut self.values {
            (*bytes.get(at)? == b',').then_some(())?;
            (*value, at) = Token::at(page, at + 1)?;
        }
        self.may_lack_values = *bytes.get(at)? != b']';
        if self.may_lack_values {
            page.get(at..)?.strip_prefix(Columns::FLAW_MARK).filter(|rest| rest.starts_with(']'))?;
            at += Columns::FLAW_MARK.len();
        }
        // The last row has no comma.
        self.bytes = at + 1 + usize::from(bytes.get(at + 1) == Some(&b',')) - start;
        Some(())
    }
}

fn number_of(digits: &[u8]) -> u64 {
    digits
        .iter()
        .fold(0, |number: u64, digit| number.saturating_mul(10).saturating_add((digit - b'0').into()))
}

/// The digits that a text begins with, and the rest.
#[inline(always)]
fn split_digits(text: &[u8]) -> (&[u8], &[u8]) {
    // The top bit of a byte is set if it is no digit. A carry only reaches bytes behind such a one.
    let count = text.first_chunk::<16>().map_or(16, |chunk| {
        let each = |byte: u8| u128::from_le_bytes([byte; 16]);
        let distances = u128::from_le_bytes(*chunk) ^ each(b'0');
        ((distances.wrapping_add(each(0x80 - 10)) | distances) & each(0x80)).trailing_zeros() as usize / 8
    });
    text.split_at(if count < 16 {
        count
    } else {
        text.iter().take_while(|byte| byte.is_ascii_digit()).count()
    })
}

/// The rows of one page. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TypedRows {
    /// Each row begins with a line break.
    json: Bytes,
    /// The number of values in a row.
    width: usize,
}

fn invalid() -> ClientError {
    ClientError::local(
        BAD_ANSWER,
        "invalid response: a search result row does not match the requested columns",
    )
}

impl TypedRows {
    /// The rows of an answer, and the answer without them.
    ///
    /// # Errors
    /// [`BAD_ANSWER`] for another kind of answer.
    pub fn split<T: DeserializeOwned>(body: &Bytes, width: usize) -> Result<(Self, T), ClientError> {
        let end = memchr::memrchr(b'\n', body)
            .filter(|_| body.starts_with(START.as_bytes()))
            .ok_or_else(invalid)?;
        let rest = answers::parse("a search", &[START.as_bytes(), &body[end..]].concat())?;
        Ok((Self { json: body.slice(START.len()..end), width }, rest))
    }

    /// Rows without types, in which each value is a string.
    #[must_use]
    pub fn of_texts(rows: &[Row], width: usize) -> Self {
        let mut json = Vec::new();
        for Row { seq, timestamp_ms, cells } in rows {
            json.extend_from_slice(format!("\n[{seq},{timestamp_ms}").as_bytes());
            for text in cells.texts() {
                json.push(b',');
                write_string(&mut json, text);
            }
            json.push(b']');
        }
        Self { json: json.into(), width }
    }

    /// The JSON of all rows, of which each token is a part.
    #[must_use]
    pub const fn json(&self) -> &Bytes {
        &self.json
    }

    /// Hands each row to `take`.
    ///
    /// # Errors
    /// Those of `take`, and [`BAD_ANSWER`] for a malformed row.
    #[inline]
    pub fn each<'a, E: From<ClientError>>(
        &'a self,
        mut take: impl FnMut(&TypedRow<'a>) -> Result<(), E>,
    ) -> Result<(), E> {
        let (page, mut at) = (str::from_utf8(&self.json).map_err(|_| invalid())?, 0);
        let mut row = TypedRow {
            values: vec![Token::Null; self.width],
            bytes: 0,
            may_lack_values: false,
            numbers: [&[]; 2],
        };
        while at < page.len() {
            row.take(page, at).ok_or_else(invalid)?;
            at += row.bytes;
            take(&row)?;
        }
        Ok(())
    }

    /// The positions of the first row and of the last, which have to lie within the page's range.
    pub(crate) fn ends(&self) -> Result<Vec<Seq>, ClientError> {
        let mut starts = memchr::memchr_iter(b'\n', &self.json);
        let seq_at = |start: usize| {
            let digits = self.json.get(start + 2..)?.split(|byte| *byte == b',').next()?;
            Some(Seq(str::from_utf8(digits).ok()?.parse().ok()?))
        };
        [starts.next(), starts.next_back()]
            .into_iter()
            .flatten()
            .map(|start| seq_at(start).ok_or_else(invalid))
            .collect()
    }
}

impl Search {
    /// As [`Search::next_rows`], with types, and with as many rows as the server puts on a page.
    ///
    /// # Errors
    /// As [`Search::next_rows`]. A server of 0.1.6 answers 400.
    #[doc(hidden)]
    pub async fn next_typed_rows(&mut self, columns: &Columns) -> Result<Option<TypedRows>, ClientError> {
        if self.is_done() {
            return Ok(None);
        }
        self.choose_clock().await?;
        let path = self.path(self.positions(), None, Some(columns)) + "&format=rows";
        let answer = self.client.get_slow(&path).await?;
        self.check_end(&answer)?;
        self.may_lack_expired = answer.header(&SCRIBE_EXPIRED_BEFORE).is_some();
        let (rows, page) = TypedRows::split::<RawPage<()>>(&answer.body, columns.names().len())?;
        let ends = if self.query.is_by_time() { Vec::new() } else { rows.ends()? };
        self.advance(page, PAGE_EVENTS_MAX, |()| None, &ends)?;
        Ok(Some(rows))
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use serde_json::{Value as Json, json};

    use super::*;

    fn any_value() -> impl Strategy<Value = Json> {
        prop_oneof![
            Just(Json::Null),
            any::<bool>().prop_map(Json::from),
            any::<i64>().prop_map(Json::from),
            (-1e9..1e9_f64).prop_map(Json::from),
            r#"["\\\]\[,aé\n\x01]{0,40}"#.prop_map(Json::from),
        ]
    }

    fn read(body: &[u8]) -> Result<Vec<Json>, ClientError> {
        let (rows, _) = TypedRows::split::<Json>(&Bytes::copy_from_slice(body), 3)?;
        let mut read = Vec::new();
        rows.each(|row| {
            let values = row.values.iter().map(|token| match token {
                Token::Null | Token::Literal(_) => token.json().parse().unwrap_or_default(),
                _ => Json::from(token.text()),
            });
            let values = values.chain(row.may_lack_values.then(|| json!("invalid-json")));
            read.push([json!(row.seq().0), json!(row.timestamp_ms())].into_iter().chain(values).collect());
            Ok::<_, ClientError>(())
        })?;
        Ok(read)
    }

    proptest! {
        #[test]
        fn rows_are_read_as_json_and_a_cut_page_is_refused(
            rows in vec(((any::<u64>(), 0..64_u32, any::<bool>()), any_value(), any_value(), any_value()), 0..6),
            cut: prop::sample::Index,
        ) {
            let rows = Vec::from_iter(rows.into_iter().map(|((number, shift, is_marked), a, b, c)| {
                let values = [json!(number >> shift), json!(number >> (63 - shift)), a, b, c];
                Json::from_iter(values.into_iter().chain(is_marked.then(|| json!("invalid-json"))))
            }));
            let lines = Vec::from_iter(rows.iter().map(|row| format!("\n{row}")));
            let body = format!("{START}{}\n],\"next\":1}}", lines.join(","));
            prop_assert_eq!(read(body.as_bytes()).unwrap(), rows);
            prop_assert!(read(&body.as_bytes()[..cut.index(body.len())]).is_err());
        }
    }
}
