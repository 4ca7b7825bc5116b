//! The rules for metric queries.

use types::error::Result;

use super::{NESTING_MAX, Parser, lexer::Kind};
use crate::query::metric::{Arithmetic, Grouping, Join, MetricQuery, Operation, Operator, Reducer, Source};

/// Each range is a scan of its own.
const RANGES_MAX: usize = 8;

const AGGREGATIONS: [(&str, Reducer); 5] = [
    ("sum", Reducer::Sum),
    ("count", Reducer::Count),
    ("min", Reducer::Min),
    ("max", Reducer::Max),
    ("avg", Reducer::Avg),
];

/// The binary operators, from the weakest to the tightest.
const PRECEDENCE: [&[&str]; 6] =
    [&["or"], &["and", "unless"], &["==", "!=", "<", "<=", ">", ">="], &["+", "-"], &["*", "/", "%"], &["^"]];

enum Operand {
    Number(f64),
    Metric(MetricQuery),
}

impl Parser<'_> {
    pub(super) fn metric(&mut self) -> Result<MetricQuery> {
        Ok(match self.binary(0)? {
            Operand::Number(number) => MetricQuery::of(Source::Constant(number)),
            Operand::Metric(metric) => metric,
        })
    }

    /// Terms with the operators from this level of [`PRECEDENCE`] on.
    fn binary(&mut self, level_min: usize) -> Result<Operand> {
        let mut left = self.term()?;
        loop {
            self.check_size(&left)?;
            let Some(level) = (level_min..PRECEDENCE.len()).find(|level| self.is_any(PRECEDENCE[*level]))
            else {
                return Ok(left);
            };
            // Only `^` groups from the right.
            let right_level = level + usize::from(!self.is("^"));
            let operator = self.operator();
            let on = self.names_after("on", "ignoring")?.unwrap_or(Grouping::Without(Vec::new()));
            if self.is_any(&["group_left", "group_right"]) {
                return Err(self.expected("a metric"));
            }
            left = match (left, operator, self.nested(|parser| parser.binary(right_level))?) {
                (Operand::Metric(mut left), _, Operand::Metric(mut right)) => {
                    left.name_labels(&on);
                    right.name_labels(&on);
                    Operand::Metric(MetricQuery::of(Source::Join(Box::new(Join {
                        left,
                        operator,
                        on,
                        right,
                    }))))
                }
                (Operand::Number(left), Operator::Values(arithmetic), Operand::Number(right)) => {
                    let result = arithmetic.apply(left, right);
                    Operand::Number(if let Arithmetic::Filter(_) = arithmetic {
                        result.is_some().into()
                    } else {
                        result.unwrap_or_default()
                    })
                }
                (Operand::Metric(metric), Operator::Values(arithmetic), Operand::Number(number)) => {
                    Operand::Metric(metric.then(Operation::NumberAfter(arithmetic, number)))
                }
                (Operand::Number(number), Operator::Values(arithmetic), Operand::Metric(metric)) => {
                    Operand::Metric(metric.then(Operation::NumberBefore(number, arithmetic)))
                }
                _ => {
                    return Err(self.error(
                        "`and`, `or` and `unless` do not accept a plain number: write it as in vector(0)",
                    ));
                }
            };
        }
    }

    fn check_size(&self, operand: &Operand) -> Result<()> {
        match operand {
            Operand::Metric(metric) if metric.size() > NESTING_MAX => Err(self.too_deep()),
            Operand::Metric(metric) if metric.logs().count() > RANGES_MAX => {
                Err(self.error(format_args!("a query can have at most {RANGES_MAX} ranges such as [5m]")))
            }
            _ => Ok(()),
        }
    }

    /// Takes one of the operators in [`PRECEDENCE`].
    fn operator(&mut self) -> Operator {
        if let Some(comparison) = self.comparison() {
            return Operator::Values(if self.eat("bool") {
                Arithmetic::Test(comparison)
            } else {
                Arithmetic::Filter(comparison)
            });
        }
        let text = self.peek().text.to_ascii_lowercase();
        self.next += 1;
        Operator::Values(match text.as_str() {
            "or" => return Operator::Or,
            "and" => return Operator::And,
            "unless" => return Operator::Unless,
            "+" => Arithmetic::Add,
            "-" => Arithmetic::Subtract,
            "*" => Arithmetic::Multiply,
            "/" => Arithmetic::Divide,
            "%" => Arithmetic::Remainder,
            _ => Arithmetic::Power,
        })
    }

    fn term(&mut self) -> Result<Operand> {
        if self.is("(") {
            self.parenthesized(|parser| parser.binary(0))
        } else if self.peek().kind == Kind::Number || self.is("-") {
            Ok(Operand::Number(self.number()?.to_f64()))
        } else {
            self.call().map(Operand::Metric)
        }
    }

    fn call(&mut self) -> Result<MetricQuery> {
        if let Some(range) = self.range_function()? {
            Ok(MetricQuery::of(Source::Events(Box::new(range))))
        } else if let Some((_, reducer)) = AGGREGATIONS.into_iter().find(|(name, _)| self.eat(name)) {
            let (metric, grouping) = self.grouped(Self::metric)?;
            Ok(metric.then(Operation::Aggregate(reducer, grouping)))
        } else if self.eat("topk") {
            self.rank(true)
        } else if self.eat("bottomk") {
            self.rank(false)
        } else if self.eat("sort") {
            Ok(self.parenthesized(Self::metric)?.then(Operation::Sort { is_descending: false }))
        } else if self.eat("sort_desc") {
            Ok(self.parenthesized(Self::metric)?.then(Operation::Sort { is_descending: true }))
        } else if self.eat("vector") {
            Ok(MetricQuery::of(Source::Constant(self.parenthesized(Self::number)?.to_f64())))
        } else if self.is_call() {
            let advice = "the functions are rate, bytes_rate, sum, count, min, max, avg, topk, bottomk, sort, sort_desc and vector, \
                          and with _over_time: count, bytes, absent, sum, min, max, avg, first, last and quantile";
            Err(self.error(format_args!("{} is not supported: {advice}", self.shown())))
        } else {
            Err(self.expected("a metric such as count_over_time({stream=\"audit\"}[5m])"))
        }
    }

    fn rank(&mut self, is_descending: bool) -> Result<MetricQuery> {
        let ((count, metric), grouping) = self.grouped(|parser| {
            let count = parser.peek().text.parse().ok().filter(|count| *count > 0);
            let count = count.ok_or_else(|| parser.expected("a whole number above 0"))?;
            parser.next += 1;
            parser.expect(",")?;
            Ok((count, parser.metric()?))
        })?;
        Ok(metric.then(Operation::First { count, is_descending, grouping }))
    }

    /// `( rule )`, with its grouping before or after it.
    fn grouped<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<(T, Grouping)> {
        let (before, parsed) = (self.grouping()?, self.parenthesized(rule)?);
        Ok((
            parsed,
            if before.is_some() { before } else { self.grouping()? }.unwrap_or(Grouping::By(Vec::new())),
        ))
    }

    pub(super) fn grouping(&mut self) -> Result<Option<Grouping>> {
        self.names_after("by", "without")
    }

    fn names_after(&mut self, by: &str, without: &str) -> Result<Option<Grouping>> {
        let is_by = self.eat(by);
        if !is_by && !self.eat(without) {
            return Ok(None);
        }
        self.expect("(")?;
        let mut names = if self.is(")") { Vec::new() } else { self.separated(",", Self::label)? };
        names.sort();
        names.dedup();
        self.expect(")").map(|()| Some(if is_by { Grouping::By(names) } else { Grouping::Without(names) }))
    }
}
