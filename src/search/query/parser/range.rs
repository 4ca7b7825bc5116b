//! The rules for functions over a range of time, such as `rate({…}[5m])`.

use types::error::Result;

use super::{Parser, lexer::Kind, parse_duration};
use crate::query::{
    log::{LogQuery, Stage},
    metric::{Function, LogRange, Reducer},
    number::Unit,
};

const FUNCTIONS: [(&str, Function); 12] = [
    ("count_over_time", Function::Count),
    ("rate", Function::Count),
    ("bytes_over_time", Function::Bytes),
    ("bytes_rate", Function::Bytes),
    ("absent_over_time", Function::Absent),
    ("sum_over_time", Function::Values(Reducer::Sum)),
    ("avg_over_time", Function::Values(Reducer::Avg)),
    ("min_over_time", Function::Values(Reducer::Min)),
    ("max_over_time", Function::Values(Reducer::Max)),
    ("first_over_time", Function::First),
    ("last_over_time", Function::Last),
    ("quantile_over_time", Function::Quantile(0.0)),
];

impl Parser<'_> {
    /// None if no such function is next.
    pub(super) fn range_function(&mut self) -> Result<Option<LogRange>> {
        let Some((name, mut function)) = FUNCTIONS.into_iter().find(|(name, _)| self.eat(name)) else {
            return Ok(None);
        };
        let mut range = self.parenthesized(|parser| {
            if let Function::Quantile(quantile) = &mut function {
                *quantile = parser.number()?.to_f64();
                if !(0.0..=1.0).contains(quantile) {
                    return Err(parser.error("the quantile must be from 0 to 1"));
                }
                parser.expect(",")?;
            }
            parser.log_range(function)
        })?;
        range.is_per_second = name.ends_with("rate");
        match (function, &range.unwrap) {
            (_, Some(_)) if name == "rate" => range.function = Function::Values(Reducer::Sum),
            (Function::Values(_) | Function::Quantile(_) | Function::First | Function::Last, None) => {
                return Err(self.error(format_args!("{name} needs | unwrap FIELD before its range")));
            }
            (Function::Count | Function::Bytes, Some(_)) => {
                return Err(self.error(format_args!("{name} does not support unwrap: use sum_over_time")));
            }
            _ => {}
        }
        if range.unwrap.is_none() && self.is_any(&["by", "without"]) {
            return Err(self.error(format_args!(
                "{} is not supported here: write sum by (...) (...) around the function",
                self.shown()
            )));
        }
        range.grouping = self.grouping()?;
        Ok(Some(range))
    }

    /// A log query with its range, which may also stand before the stages.
    fn log_range(&mut self, function: Function) -> Result<LogRange> {
        if self.is("(") && self.has_range_inside() {
            return self.parenthesized(|parser| parser.log_range(function));
        }
        let (mut log, mut unwrap) = self.unwrapped_log()?;
        if !self.eat("[") {
            return Err(self.expected("a range such as [5m]"));
        }
        let range_ns = self.duration(1, "a duration such as 5m, above 0 and up to 292y")?;
        self.expect("]")?;
        let offset_ns = match self.eat("offset") {
            true => (if self.eat("-") { -1 } else { 1 }) * self.duration(0, "a duration such as 1d")?,
            false => 0,
        };
        if unwrap.is_none() {
            unwrap = self.stages_and_unwrap(&mut log)?;
        }
        Ok(LogRange {
            log,
            function,
            is_per_second: false,
            range_ns,
            offset_ns,
            unwrap,
            grouping: None,
            named: Vec::new(),
        })
    }

    fn unwrapped_log(&mut self) -> Result<(LogQuery, Option<(String, Unit)>)> {
        let (mut log, mut unwrap) = if self.is("(") {
            self.parenthesized(Self::unwrapped_log)?
        } else {
            (LogQuery::new(self.selector()?), None)
        };
        if unwrap.is_none() {
            unwrap = self.stages_and_unwrap(&mut log)?;
        }
        Ok((log, unwrap))
    }

    pub(super) fn is_unwrap(&self) -> bool {
        self.is("|") && self.ahead(1).text.eq_ignore_ascii_case("unwrap") && self.ahead(2).kind == Kind::Name
    }

    fn stages_and_unwrap(&mut self, log: &mut LogQuery) -> Result<Option<(String, Unit)>> {
        self.stages(log)?;
        if !self.is_unwrap() {
            return Ok(None);
        }
        self.next += 2;
        let unwrap = if self.ahead(1).text != "(" {
            (self.label()?, Unit::None)
        } else if self.eat("duration") || self.eat("duration_seconds") {
            (self.parenthesized(Self::label)?, Unit::Duration)
        } else if self.eat("bytes") {
            (self.parenthesized(Self::label)?, Unit::Bytes)
        } else {
            return Err(self.expected("a field, duration(...) or bytes(...)"));
        };
        while self.eat("|") {
            log.stages.push(Stage::Filter(self.label_filter()?));
        }
        Ok(Some(unwrap))
    }

    fn duration(&mut self, ns_min: i64, expected: &str) -> Result<i64> {
        let ns =
            parse_duration(self.peek().text).and_then(|ns| i64::try_from(ns).ok()).filter(|ns| *ns >= ns_min);
        let ns = ns.ok_or_else(|| self.expected(expected))?;
        self.next += 1;
        Ok(ns)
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
