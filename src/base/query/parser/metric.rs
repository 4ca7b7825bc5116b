//! The rules for metric queries.

use super::{NESTING_MAX, Parser, lexer::Kind, parse_duration};
use crate::{
    error::Result,
    query::{
        log::LogQuery,
        metric::{Function, MetricQuery, Operation, Source},
    },
};

const FUNCTIONS: [(&str, Function); 3] =
    [("count_over_time", Function::Count), ("rate", Function::Rate), ("bytes_over_time", Function::Bytes)];
const BINARY_OPERATORS: [&str; 9] = ["+", "-", "*", "/", "%", "^", "and", "or", "unless"];

impl Parser<'_> {
    pub(super) fn metric(&mut self) -> Result<MetricQuery> {
        let mut metric = self.term()?;
        while let Some(comparison) = self.comparison() {
            if self.is_call() && self.peek().kind != Kind::Number {
                return Err(self.error("comparing two metrics is not supported: compare with a number"));
            }
            metric.operations.push(Operation::Compare(comparison, self.number()?.to_f64()));
        }
        if self.is_any(&BINARY_OPERATORS) {
            return Err(self.error(format_args!("the binary operator {} is not supported", self.shown())));
        }
        if metric.operations.len() > NESTING_MAX { Err(self.too_deep()) } else { Ok(metric) }
    }

    fn term(&mut self) -> Result<MetricQuery> {
        if self.is("(") {
            self.parenthesized(Self::metric)
        } else if let Some((_, function)) = FUNCTIONS.into_iter().find(|(name, _)| self.eat(name)) {
            let (log, range_ns) = self.parenthesized(Self::log_range)?;
            if self.is("by") {
                return Err(
                    self.error("`by` is not supported here: write sum by (...) (...) around the function")
                );
            }
            Ok(MetricQuery { source: Source::Events { log, function, range_ns }, operations: Vec::new() })
        } else if self.is_any(&["sum", "count"]) {
            self.aggregation()
        } else if self.eat("topk") {
            self.topk()
        } else if self.is("vector") {
            self.vectors()
        } else if self.peek().kind == Kind::Number {
            Err(self.error("a number is supported only to the right of a comparison, and in vector(...)"))
        } else if self.is_call() {
            let advice =
                "the functions are count_over_time, rate, bytes_over_time, sum, count, topk and vector";
            Err(self.error(format_args!("{} is not supported: {advice}", self.shown())))
        } else {
            Err(self.expected("a metric such as count_over_time({stream=\"audit\"}[5m])"))
        }
    }

    fn aggregation(&mut self) -> Result<MetricQuery> {
        let is_sum = self.is("sum");
        self.next += 1;
        let before = self.grouping()?;
        let mut metric = self.parenthesized(Self::metric)?;
        let by = if before.is_some() { before } else { self.grouping()? }.unwrap_or_default();
        metric.operations.push(if is_sum { Operation::Sum { by } } else { Operation::Count { by } });
        Ok(metric)
    }

    /// The names are sorted.
    fn grouping(&mut self) -> Result<Option<Vec<String>>> {
        if !self.eat("by") {
            return Ok(None);
        }
        self.expect("(")?;
        let mut names = if self.is(")") { Vec::new() } else { self.separated(",", Self::label)? };
        names.sort();
        names.dedup();
        self.expect(")").map(|()| Some(names))
    }

    fn topk(&mut self) -> Result<MetricQuery> {
        let refuse_grouping = |parser: &Self| {
            if parser.is("by") { Err(parser.error("`by` is not supported for topk")) } else { Ok(()) }
        };
        refuse_grouping(self)?;
        let metric = self.parenthesized(|parser| {
            let count = parser.peek().text.parse().ok().filter(|count| *count > 0);
            let count = count.ok_or_else(|| parser.expected("a whole number above 0"))?;
            parser.next += 1;
            parser.expect(",")?;
            let mut metric = parser.metric()?;
            metric.operations.push(Operation::Top(count));
            Ok(metric)
        })?;
        refuse_grouping(self).map(|()| metric)
    }

    /// `vector(1)+vector(1)`, which is Grafana's health check.
    fn vectors(&mut self) -> Result<MetricQuery> {
        let mut sum = 0.0;
        loop {
            self.expect("vector")?;
            sum += self.parenthesized(Self::number)?.to_f64();
            if !(self.ahead(1).text.eq_ignore_ascii_case("vector") && self.eat("+")) {
                return Ok(MetricQuery { source: Source::Constant(sum), operations: Vec::new() });
            }
        }
    }

    /// A log query with its range, which may also stand before the stages.
    fn log_range(&mut self) -> Result<(LogQuery, i64)> {
        if self.is("(") && self.has_range_inside() {
            return self.parenthesized(Self::log_range);
        }
        let mut log = self.log_query()?;
        if !self.eat("[") {
            return Err(self.expected("a range such as [5m]"));
        }
        let range_ns =
            parse_duration(self.peek().text).and_then(|ns| i64::try_from(ns).ok()).filter(|ns| *ns > 0);
        let range_ns =
            range_ns.ok_or_else(|| self.expected("a duration such as 5m, above 0 and up to 292y"))?;
        self.next += 1;
        self.expect("]")?;
        self.stages(&mut log).map(|()| (log, range_ns))
    }

    /// Whether a `[` comes before the next parenthesis is closed.
    fn has_range_inside(&self) -> bool {
        let mut depth = 0;
        let mut inside = self.tokens[self.next..].iter().take_while(|token| {
            depth += i32::from(token.text == "(") - i32::from(token.text == ")");
            depth > 0
        });
        inside.any(|token| token.text == "[")
    }
}
