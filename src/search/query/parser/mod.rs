//! A recursive-descent parser. What LogQL has and this subset lacks is refused by name.
//!
//! ```text
//! log    = selector stage* | "(" log ")"
//! stage  = ("|=" | "!=" | "|~" | "!~") needle ("or" needle)* | "|" (NAME parameters | filter)
//! metric = term (OPERATOR ["bool"] [("on" | "ignoring") names] term)*
//! term   = FUNCTION "(" [NUMBER ","] log [unwrap] "[" DURATION "]" ["offset" DURATION] ")" [by]
//!        | AGGREGATION [by] "(" [NUMBER ","] metric ")" [by] | "vector(" NUMBER ")" | NUMBER | "(" metric ")"
//! by     = ("by" | "without") names
//! ```

mod lexer;
mod literals;
mod log;
mod metric;
mod range;
mod rewrite;
mod stage;

use std::{fmt::Display, ops::Range};

pub use types::duration::parse_logql_ns as parse_duration;
use types::error::{Error, Result};

use self::lexer::{Kind, Token};
pub use self::{
    literals::quote,
    rewrite::{counted_events, ignoring_case, with_key_id, with_shorter_ranges},
};
use super::{
    Query,
    fields::NAME_BYTES_MAX,
    log::LogQuery,
    number::{Comparison, Number, Unit},
    pattern::Allowance,
    refusal,
};

/// The longest query.
pub const QUERY_BYTES_MAX: usize = 16 << 10;
const NESTING_MAX: usize = 32;
/// How much of a token an error repeats.
const SHOWN_CHARS_MAX: usize = 40;

pub(super) struct Parser<'a> {
    query: &'a str,
    tokens: Vec<Token<'a>>,
    next: usize,
    depth: usize,
    patterns: usize,
    allowance: Allowance,
    /// The tokens of each comparison with text in a filter, from its operator on.
    comparisons: Vec<Range<usize>>,
}

fn error_at(query: &str, offset: usize, message: impl Display) -> Error {
    let before = &query[..offset];
    let column = before.chars().rev().take_while(|character| *character != '\n').count() + 1;
    match before.matches('\n').count() {
        0 => refusal(format!("invalid query at column {column}: {message}")),
        breaks => refusal(format!("invalid query at line {}, column {column}: {message}", breaks + 1)),
    }
}

impl<'a> Parser<'a> {
    /// Parses all of `query` by one rule.
    pub fn parse<T>(query: &'a str, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if query.len() > QUERY_BYTES_MAX {
            let len = query.len();
            return Err(refusal(format!(
                "the query has {len} bytes, and the limit is {QUERY_BYTES_MAX}: shorten it"
            )));
        }
        let (tokens, allowance) = (lexer::tokens(query)?, Allowance::default());
        let mut parser =
            Self { query, tokens, next: 0, depth: 0, patterns: 0, allowance, comparisons: Vec::new() };
        let parsed = rule(&mut parser)?;
        if parser.peek().kind == Kind::End {
            Ok(parsed)
        } else {
            Err(parser.expected("the end of the query"))
        }
    }

    pub fn query(&mut self) -> Result<Query> {
        if self.is_call() { self.metric().map(Query::Metric) } else { self.log_query().map(Query::Log) }
    }

    pub fn log_query_only(&mut self) -> Result<LogQuery> {
        match self.query()? {
            Query::Log(log) => Ok(log),
            Query::Metric(_) => Err(refusal(
                "this is a metric query, and only a log query such as {stream=\"audit\"} |= \"text\" is accepted here",
            )),
        }
    }

    /// Whether, behind any parentheses, a function or a number follows.
    fn is_call(&self) -> bool {
        let first = (0..).find(|ahead| self.ahead(*ahead).text != "(").unwrap_or_default();
        let second = self.ahead(first + 1);
        match self.ahead(first).kind {
            Kind::Name => ["(", "by", "without"].iter().any(|word| second.text.eq_ignore_ascii_case(word)),
            Kind::Number => true,
            Kind::Symbol => self.ahead(first).text == "-",
            _ => false,
        }
    }

    fn ahead(&self, count: usize) -> &Token<'a> {
        &self.tokens[(self.next + count).min(self.tokens.len() - 1)]
    }

    fn peek(&self) -> &Token<'a> {
        self.ahead(0)
    }

    /// Whether this symbol or keyword is next. Keywords have any case, as in Loki.
    fn is(&self, text: &str) -> bool {
        self.peek().text.eq_ignore_ascii_case(text)
    }

    fn is_any(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.is(text))
    }

    fn eat(&mut self, text: &str) -> bool {
        let is_next = self.is(text);
        self.next += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.eat(symbol) { Ok(()) } else { Err(self.expected(&format!("`{symbol}`"))) }
    }

    /// An error at the next token.
    fn error(&self, message: impl Display) -> Error {
        error_at(self.query, self.peek().offset, message)
    }

    /// The next token, for a message.
    fn shown(&self) -> String {
        let characters = self.peek().text.chars().take(SHOWN_CHARS_MAX);
        let text: String =
            characters.map(|c| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c }).collect();
        if text.is_empty() { "the end of the query".to_owned() } else { format!("`{text}`") }
    }

    /// Whether the next token follows no operator that takes a value.
    fn is_in_place_of_name(&self) -> bool {
        let before = self.next.checked_sub(1).map(|at| &self.tokens[at]);
        before.is_some_and(|token| token.kind == Kind::Name || ["|", "{", "(", ","].contains(&token.text))
    }

    fn expected(&self, what: &str) -> Error {
        let found = self.shown();
        if self.is_any(&["group_left", "group_right"]) {
            self.error(format_args!("{found} is not supported"))
        } else if self.is_unwrap() {
            self.error("`unwrap` must be the last stage within a function such as sum_over_time")
        } else if self.peek().kind == Kind::ForeignName && self.is_in_place_of_name() {
            let name = found.trim_matches('`');
            self.error(format_args!(
                "a label can have only ASCII letters, digits and _: extract the field with | json field=\"{name}\", and then use \
                 field in place of {name}"
            ))
        } else if self.is("'") {
            self.error("put strings in double quotes or backticks")
        } else {
            self.error(format_args!("expected {what}, found {found}"))
        }
    }

    /// Parses `( rule )`.
    fn parenthesized<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.expect("(")?;
        let parsed = self.nested(rule)?;
        self.expect(")").map(|()| parsed)
    }

    fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == NESTING_MAX {
            return Err(self.too_deep());
        }
        self.depth += 1;
        let parsed = rule(self);
        self.depth -= 1;
        parsed
    }

    fn too_deep(&self) -> Error {
        self.error(format_args!("more than {NESTING_MAX} levels of nesting: simplify the query"))
    }

    /// Parses `rule` once, and again after each separator.
    fn separated<T>(
        &mut self,
        separator: &str,
        mut rule: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = vec![rule(self)?];
        while self.eat(separator) {
            items.push(rule(self)?);
        }
        Ok(items)
    }

    fn label(&mut self) -> Result<String> {
        let written = &self.query[self.peek().offset..];
        let is_part = |c: char| c.is_ascii_alphanumeric() || "_.-@".contains(c);
        let written = &written[..written.find(|c| !is_part(c)).unwrap_or(written.len()).min(NAME_BYTES_MAX)];
        let misspelt = |parser: &Self| {
            let name = written.replace(['.', '-', '@'], "_");
            parser.error(format_args!(
                "a label name cannot contain {}: write `_`, as in {name}",
                parser.shown()
            ))
        };
        let Token { kind: Kind::Name, text, .. } = *self.peek() else {
            return Err(if self.is("@") { misspelt(self) } else { self.expected("a label name") });
        };
        if text.len() > NAME_BYTES_MAX {
            let advice = "give the field a shorter name with | json name=\"path\"";
            return Err(
                self.error(format_args!("a label name can have at most {NAME_BYTES_MAX} bytes: {advice}"))
            );
        }
        self.next += 1;
        if self.is_any(&[".", "-"]) && (self.ahead(1).kind == Kind::Name || self.ahead(1).text == "@") {
            return Err(misspelt(self));
        }
        Ok(text.to_owned())
    }

    /// Takes a string and converts it; an error of `convert` points at the string.
    fn string<T>(&mut self, convert: impl FnOnce(&[u8]) -> Result<T, String>) -> Result<T> {
        let Kind::Text(text) = &self.peek().kind else { return Err(self.expected("a string in quotes")) };
        let converted = convert(text).map_err(|message| self.error(message))?;
        self.next += 1;
        Ok(converted)
    }

    fn number(&mut self) -> Result<Number> {
        self.quantity(&[Unit::None]).map(|(number, _)| number)
    }

    /// A number in the first of these units that fits.
    fn quantity(&mut self, units: &[Unit]) -> Result<(Number, Unit)> {
        let sign = if self.eat("-") { "-" } else { "" };
        if self.peek().kind != Kind::Number {
            return Err(self.expected("a number"));
        }
        let text = format!("{sign}{}", self.peek().text);
        let Some(number) = units.iter().find_map(|unit| Some((unit.parse(text.as_bytes())?, *unit))) else {
            return Err(self.error(format_args!("{} is not a number: text needs quotes", self.shown())));
        };
        self.next += 1;
        Ok(number)
    }

    fn comparison(&mut self) -> Option<Comparison> {
        let comparison = match self.peek().text {
            "==" => Comparison::Equal,
            "!=" => Comparison::NotEqual,
            "<" => Comparison::Less,
            "<=" => Comparison::LessOrEqual,
            ">" => Comparison::Greater,
            ">=" => Comparison::GreaterOrEqual,
            _ => return None,
        };
        self.next += 1;
        Some(comparison)
    }
}
