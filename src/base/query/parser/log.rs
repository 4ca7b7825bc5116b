//! The rules for log queries.

use super::{Parser, lexer::Kind};
use crate::{
    error::Result,
    query::{
        fields::{EXTRACTED, PATHS_MAX, Path},
        log::{
            Comparison, Expected, Format, LabelFilter, LineFilter, LogQuery, Needle, Selector, Stage,
            TextTest, is_reserved,
        },
        pattern::{Extent, Pattern},
    },
};

/// Each pattern builds states while it runs, and each parser holds the fields of a line once more.
const PATTERNS_MAX: usize = 32;
const PARSERS_MAX: usize = 8;

const TEXT_OPERATORS: [&str; 4] = ["=", "!=", "=~", "!~"];
const NUMBER_OPERATORS: [&str; 5] = ["==", "<", "<=", ">", ">="];
const UNSUPPORTED_STAGES: [&str; 8] =
    ["line_format", "label_format", "unwrap", "pattern", "regexp", "unpack", "decolorize", "distinct"];

fn utf8(text: &[u8]) -> Result<&str, String> {
    str::from_utf8(text).map_err(|_| "only |= and != on the line take bytes that are not UTF-8".to_owned())
}

impl Parser<'_> {
    pub(in crate::query) fn selector(&mut self) -> Result<Selector> {
        if !self.eat("{") {
            return Err(self.expected("a stream selector such as {stream=\"audit\"}"));
        }
        let matcher = |parser: &mut Self| Ok((parser.label()?, parser.text_test()?));
        let matchers = if self.is("}") { Vec::new() } else { self.separated(",", matcher)? };
        self.expect("}").map(|()| Selector(matchers))
    }

    pub(super) fn log_query(&mut self) -> Result<LogQuery> {
        let mut log =
            if self.is("(") { self.parenthesized(Self::log_query)? } else { LogQuery::new(self.selector()?) };
        self.stages(&mut log).map(|()| log)
    }

    pub(super) fn stages(&mut self, log: &mut LogQuery) -> Result<()> {
        loop {
            if self.is_any(&["|=", "!=", "|~", "!~"]) {
                log.line_filters.extend(self.line_filter()?);
            } else if self.is_any(&["|>", "!>"]) {
                return Err(
                    self.error(format_args!("the pattern filter {} is not supported: use |~", self.shown()))
                );
            } else if self.eat("|") {
                let parsers = log.stages.iter().filter(|stage| matches!(stage, Stage::Extract(_)));
                if self.is_any(&["json", "logfmt"]) && parsers.count() == PARSERS_MAX {
                    return Err(
                        self.error(format_args!("a query has at most {PARSERS_MAX} json and logfmt stages"))
                    );
                }
                log.stages.push(self.stage()?);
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
            } else {
                parser.string(|text| Ok(Needle::text(text)))
            }
        })?;
        Ok((is_negated || !has_empty).then_some(LineFilter { any_of, is_negated }))
    }

    fn pattern(&mut self, extent: Extent) -> Result<Pattern> {
        self.patterns += 1;
        if self.patterns > PATTERNS_MAX {
            return Err(self.error(format_args!(
                "a query has at most {PATTERNS_MAX} regular expressions: join some with |"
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

    fn text_test(&mut self) -> Result<TextTest> {
        if !self.is_any(&TEXT_OPERATORS) {
            return Err(self.expected("=, !=, =~ or !~"));
        }
        let (is_negated, is_pattern) = (self.is_any(&["!=", "!~"]), self.is_any(&["=~", "!~"]));
        self.next += 1;
        let expected = if is_pattern {
            Expected::Pattern(self.pattern(Extent::Whole)?)
        } else {
            Expected::Text(self.string(|text| utf8(text).map(str::to_owned))?)
        };
        Ok(TextTest { expected, is_negated })
    }

    /// What follows `|`. A field may be named like a stage, so an operator after the name makes a filter; except that
    /// in `| json != "a"` the operator begins a line filter.
    fn stage(&mut self) -> Result<Stage> {
        let has_line_filter = self.is_any(&["json", "logfmt"]) && self.ahead(1).text.starts_with('!');
        if self.is_label_filter() && !has_line_filter {
            self.label_filter().map(Stage::Filter)
        } else if self.eat("json") {
            self.json().map(Stage::Extract)
        } else if self.eat("logfmt") {
            if self.is("-") || self.is_parameter() {
                return Err(
                    self.error("flags and parameters of logfmt are not supported: use | logfmt | keep a, b")
                );
            }
            Ok(Stage::Extract(Format::Logfmt))
        } else if self.eat("drop") {
            self.separated(",", Self::label_alone).map(Stage::Drop)
        } else if self.eat("keep") {
            self.separated(",", Self::label_alone).map(Stage::Keep)
        } else if self.is_any(&UNSUPPORTED_STAGES) {
            let advice = "the stages are json, logfmt, drop, keep and filters";
            Err(self.error(format_args!("{} is not supported: {advice}", self.shown())))
        } else if self.peek().kind == Kind::Name {
            self.label_filter().map(Stage::Filter)
        } else {
            Err(self.expected("json, logfmt, drop, keep or a label filter"))
        }
    }

    fn is_parameter(&self) -> bool {
        self.peek().kind == Kind::Name
    }

    fn label_alone(&mut self) -> Result<String> {
        let name = self.label()?;
        if self.is_any(&TEXT_OPERATORS) {
            return Err(self.error("conditions in drop and keep are not supported: list only names"));
        }
        Ok(name)
    }

    fn json(&mut self) -> Result<Format> {
        if !self.is_parameter() {
            return Ok(Format::Json);
        }
        let parameters = self.separated(",", |parser| {
            let name = parser.label()?;
            let path = |text: &[u8]| {
                Path::parse(utf8(text)?).ok_or_else(|| format!("invalid path: {}", Path::SYNTAX))
            };
            let path = if parser.eat("=") {
                parser.string(path)?
            } else {
                path(name.as_bytes()).map_err(|message| parser.error(message))?
            };
            Ok((if is_reserved(name.as_bytes()) { name + EXTRACTED } else { name }, path))
        })?;
        if parameters.len() > PATHS_MAX {
            return Err(self.error(format_args!("a json stage has at most {PATHS_MAX} paths")));
        }
        let (names, paths) = parameters.into_iter().unzip();
        Ok(Format::JsonPaths { names, paths })
    }

    fn is_label_filter(&self) -> bool {
        let operator = self.ahead(1).text;
        self.is("(")
            || self.peek().kind == Kind::Name
                && (TEXT_OPERATORS.contains(&operator) || NUMBER_OPERATORS.contains(&operator))
    }

    /// As in Loki, `and` binds tighter than `or`, and a comma or a space is an `and` with all that follows:
    /// `a, b or c` is `a and (b or c)`.
    fn label_filter(&mut self) -> Result<LabelFilter> {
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
            return Ok(LabelFilter::Number(name, Comparison::Equal, self.number()?));
        }
        if self.is("==") && matches!(self.ahead(1).kind, Kind::Text(_)) {
            return Err(self.error("== compares numbers: write = for text"));
        }
        if (is_number || !self.is("!="))
            && let Some(comparison) = self.comparison()
        {
            return Ok(LabelFilter::Number(name, comparison, self.number()?));
        }
        Ok(LabelFilter::Text(name, self.text_test()?))
    }
}

fn joined(mut parts: Vec<LabelFilter>, join: fn(Vec<LabelFilter>) -> LabelFilter) -> LabelFilter {
    if parts.len() == 1 { parts.remove(0) } else { join(parts) }
}
