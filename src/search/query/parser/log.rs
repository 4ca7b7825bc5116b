//! The rules for log queries.

use types::error::Result;

use super::{Parser, lexer::Kind};
use crate::query::{
    Selector,
    address::Addresses,
    log::{Expected, LabelFilter, LineFilter, LogQuery, Needle, STREAM, Stage, TextTest},
    number::{Comparison, Unit},
    pattern::{Extent, Pattern},
};

/// Each pattern builds states while it runs.
const PATTERNS_MAX: usize = 128;

pub(super) const TEXT_OPERATORS: [&str; 4] = ["=", "!=", "=~", "!~"];
const NUMBER_OPERATORS: [&str; 5] = ["==", "<", "<=", ">", ">="];

pub(super) fn utf8(text: &[u8]) -> Result<&str, String> {
    str::from_utf8(text)
        .map_err(|_| "invalid UTF-8: only the line filters |= and != accept arbitrary bytes".to_owned())
}

impl Parser<'_> {
    pub(in crate::query) fn selector(&mut self) -> Result<Selector> {
        if !self.eat("{") {
            return Err(self.expected("a stream selector such as {stream=\"audit\"}"));
        }
        let matcher = |parser: &mut Self| {
            if parser.ahead(2).text.eq_ignore_ascii_case("ip") {
                return Err(parser.error("ip is not supported in a selector: filter by | name=ip(\"…\")"));
            }
            Ok((parser.label()?, parser.text_test()?))
        };
        let matchers = if self.is("}") { Vec::new() } else { self.separated(",", matcher)? };
        self.expect("}").map(|()| Selector::of_tests(matchers))
    }

    pub(super) fn log_query(&mut self) -> Result<LogQuery> {
        let mut log =
            if self.is("(") { self.parenthesized(Self::log_query)? } else { LogQuery::new(self.selector()?) };
        self.stages(&mut log).map(|()| log)
    }

    pub(super) fn stages(&mut self, log: &mut LogQuery) -> Result<()> {
        loop {
            if self.is_any(&["|=", "!=", "|~", "!~"]) {
                let filter = self.compared(Self::line_filter)?;
                if log.stages.iter().any(Stage::changes_line) {
                    log.stages.extend(filter.map(Stage::Line));
                } else {
                    log.line_filters.extend(filter);
                }
            } else if self.is_any(&["|>", "!>"]) {
                return Err(
                    self.error(format_args!("the pattern filter {} is not supported: use |~", self.shown()))
                );
            } else if !self.is_unwrap() && self.eat("|") {
                self.add_stage(&mut log.stages)?;
                narrow_to_stream(log);
            } else {
                return Ok(());
            }
        }
    }

    /// None for a filter that passes every line, such as Grafana's `|= ""`.
    fn line_filter(&mut self) -> Result<Option<LineFilter>> {
        let (is_negated, is_pattern) = (self.is_any(&["!=", "!~"]), self.is_any(&["|~", "!~"]));
        self.next += 1;
        let mut has_empty = false;
        let any_of = self.separated("or", |parser| {
            has_empty |= parser.peek().kind == Kind::Text(Vec::new());
            if is_pattern {
                parser.pattern(Extent::Part).map(Needle::Pattern)
            } else if parser.eat("ip") {
                parser.addresses().map(Needle::Address)
            } else {
                parser.string(|text| Ok(Needle::text(text)))
            }
        })?;
        Ok((is_negated || !has_empty).then_some(LineFilter { any_of, is_negated }))
    }

    pub(super) fn pattern(&mut self, extent: Extent) -> Result<Pattern> {
        self.patterns += 1;
        if self.patterns > PATTERNS_MAX {
            return Err(self.error(format_args!(
                "a query can have at most {PATTERNS_MAX} regular expressions: combine some with |"
            )));
        }
        let mut allowance = std::mem::take(&mut self.allowance);
        let pattern = self.string(|text| {
            Pattern::new(utf8(text)?, extent, &mut allowance)
                .map_err(|why| format!("invalid regular expression: {why}"))
        });
        self.allowance = allowance;
        pattern
    }

    fn addresses(&mut self) -> Result<Addresses> {
        let invalid =
            "ip() expects an address, a range such as 10.0.0.1-10.0.0.9, or a network such as 10.0.0.0/8";
        self.parenthesized(|parser| parser.string(|text| Ok(Addresses::parse(utf8(text)?).ok_or(invalid)?)))
    }

    /// Parses a comparison with text, and notes its tokens.
    fn compared<T>(&mut self, rule: fn(&mut Self) -> Result<T>) -> Result<T> {
        let start = self.next;
        rule(self).inspect(|_| self.comparisons.push(start..self.next))
    }

    fn number_filter(&mut self, name: String, comparison: Comparison) -> Result<LabelFilter> {
        let (bound, unit) = self.quantity(&[Unit::None, Unit::Duration, Unit::Bytes])?;
        Ok(LabelFilter::Number(name, comparison, bound, unit))
    }

    fn text_test(&mut self) -> Result<TextTest> {
        if !self.is_any(&TEXT_OPERATORS) {
            return Err(self.expected("=, !=, =~ or !~"));
        }
        let (is_negated, is_pattern) = (self.is_any(&["!=", "!~"]), self.is_any(&["=~", "!~"]));
        self.next += 1;
        let expected = if is_pattern {
            Expected::Pattern(self.pattern(Extent::Whole)?)
        } else if self.eat("ip") {
            Expected::Address(self.addresses()?)
        } else {
            Expected::Text(self.string(|text| utf8(text).map(str::to_owned))?)
        };
        Ok(TextTest { expected, is_negated })
    }

    pub(super) fn is_label_filter(&self) -> bool {
        let operator = self.ahead(1).text;
        self.is("(")
            || self.peek().kind == Kind::Name
                && (TEXT_OPERATORS.contains(&operator) || NUMBER_OPERATORS.contains(&operator))
    }

    /// As in Loki, `and` binds tighter than `or`, and a comma or a space is an `and` with all that follows:
    /// `a, b or c` is `a and (b or c)`.
    pub(super) fn label_filter(&mut self) -> Result<LabelFilter> {
        let (mut leading, mut alternatives, mut conditions) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            conditions.push(self.condition()?);
            if self.eat("or") {
                alternatives.push(joined(std::mem::take(&mut conditions), LabelFilter::And));
            } else if !self.eat("and") {
                if !self.eat(",") && !self.is_label_filter() {
                    break;
                }
                if !alternatives.is_empty() {
                    conditions.push(self.nested(Self::label_filter)?);
                    break;
                }
                // A plain list stays flat, however long it is.
                leading.append(&mut conditions);
            }
        }
        alternatives.push(joined(conditions, LabelFilter::And));
        leading.push(joined(alternatives, LabelFilter::Or));
        Ok(joined(leading, LabelFilter::And))
    }

    fn condition(&mut self) -> Result<LabelFilter> {
        if self.is("(") {
            return self.parenthesized(Self::label_filter);
        }
        let name = self.label()?;
        let operand = self.ahead(1);
        let is_number = operand.kind == Kind::Number || operand.text == "-";
        if is_number && self.eat("=") {
            return self.number_filter(name, Comparison::Equal);
        }
        if self.is("==") && matches!(self.ahead(1).kind, Kind::Text(_)) {
            return Err(self.error("== compares numbers: write = for text"));
        }
        if (is_number || !self.is("!="))
            && let Some(comparison) = self.comparison()
        {
            return self.number_filter(name, comparison);
        }
        Ok(LabelFilter::Text(name, self.compared(Self::text_test)?))
    }
}

/// `{stream="stderr"} | stream="stderr"` is how a query asks for the ledger's stream of that name alone. Within the selector,
/// the filter spares the search all other streams.
fn narrow_to_stream(log: &mut LogQuery) {
    if let [Stage::Filter(LabelFilter::Text(name, test))] = &log.stages[..]
        && name == STREAM
        && log.selector.asks_output()
    {
        log.selector.0.push((name.clone(), test.clone()));
        log.stages.clear();
    }
}

fn joined(mut parts: Vec<LabelFilter>, join: fn(Vec<LabelFilter>) -> LabelFilter) -> LabelFilter {
    if parts.len() == 1 { parts.remove(0) } else { join(parts) }
}
