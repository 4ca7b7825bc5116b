//! The types of `--columns` in Parquet: which values a type holds without a change, and which type the first values ask for.

use std::{fmt, str::FromStr};

use client::Token;
use search::query::TimeField;
use serde::{Deserialize, Serialize};
use types::TimestampMs;

use super::{
    ExportArgs,
    row_groups::{Kind, Value},
};
use crate::Failure;

/// A double keeps any decimal number with this many digits.
const FLOAT_DIGITS: usize = f64::DIGITS as usize;

/// No double has more digits than this, written in full.
const EXACT_DIGITS_MAX: usize = 767;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Type {
    Timestamp,
    Integer,
    Float,
    Boolean,
    Text,
}

impl Type {
    /// In the order of preference.
    const ALL: [Self; 5] = [Self::Timestamp, Self::Integer, Self::Float, Self::Boolean, Self::Text];

    pub(super) const fn kind(self) -> Kind {
        match self {
            Self::Timestamp => Kind::Micros,
            Self::Integer => Kind::Integer,
            Self::Float => Kind::Float,
            Self::Boolean => Kind::Boolean,
            Self::Text => Kind::Text,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Timestamp => "timestamp",
            Self::Integer => "integer",
            Self::Float => "float",
            Self::Boolean => "boolean",
            Self::Text => "text",
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// One part of `--types`.
#[derive(Clone, Debug)]
pub(super) struct NamedType {
    pub column: String,
    pub of: Type,
}

impl FromStr for NamedType {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let named = text.rsplit_once('=').and_then(|(column, name)| {
            let of = Type::ALL.into_iter().find(|of| of.name() == name.trim())?;
            Some(Self { column: column.trim().to_owned(), of })
        });
        named.ok_or("expected COLUMN=TYPE, where TYPE is integer, float, boolean, text or timestamp")
    }
}

/// Refuses `--columns` and `--types` that no file of Parquet can have.
pub(super) fn check_names(args: &ExportArgs) -> Result<(), Failure> {
    let names = Vec::from_iter(args.columns.iter().map(|name| name.trim()));
    if let Some((_, name)) = names.iter().enumerate().find(|(at, name)| names[..*at].contains(name)) {
        return Err(Failure::Usage(format!("--columns has {name} twice, which Parquet cannot hold")));
    }
    for (at, NamedType { column, .. }) in args.types.iter().enumerate() {
        if !names.contains(&column.as_str()) {
            return Err(Failure::Usage(format!("--types names {column}, which is not among --columns")));
        }
        if args.types[..at].iter().any(|earlier| earlier.column == *column) {
            return Err(Failure::Usage(format!("--types names {column} twice")));
        }
    }
    Ok(())
}

/// The type of a column, once it is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fixed {
    #[serde(rename = "type")]
    pub of: Type,
    /// Whether the column takes a value by its text, as `"12"` for an integer or `12` for text. The user has then named the type,
    /// or was warned.
    pub converts: bool,
}

/// What a column has held so far, as far as the advice on a misfit depends on it. A later kind includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Held {
    Nulls,
    Values,
    /// Integers that a float may not hold.
    LongIntegers,
}

impl Held {
    #[inline]
    pub(super) const fn of(value: &Value) -> Self {
        match value {
            Value::Null => Self::Nulls,
            Value::Integer(number) if number.unsigned_abs() > 1 << f64::MANTISSA_DIGITS => Self::LongIntegers,
            _ => Self::Values,
        }
    }
}

/// What a later run has to know of a column.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Written {
    #[serde(flatten)]
    pub fixed: Fixed,
    pub held: Held,
}

/// What a value becomes in its column.
#[derive(Debug, PartialEq)]
pub(super) enum Fit {
    Value(Value),
    /// The token's text, which the caller can share with its page.
    Text,
    /// A time without its last three digits.
    Rounded(i64),
}

impl Fixed {
    /// None if the column cannot hold the value as it is.
    #[inline]
    pub(super) fn fit(
        self,
        token: Token<'_>,
        times: &mut TimeField,
        arrived: impl Fn() -> TimestampMs,
    ) -> Option<Fit> {
        let is_literal = matches!(token, Token::Literal(_));
        let text = || (is_literal || self.converts).then(|| token.text());
        Some(Fit::Value(match self.of {
            _ if matches!(token, Token::Null) => Value::Null,
            Type::Text => return (!is_literal || self.converts).then_some(Fit::Text),
            Type::Integer => Value::Integer(integer(&text()?)?),
            Type::Float => Value::Float(float(&text()?)?),
            Type::Boolean => Value::Boolean(text()?.parse().ok()?),
            Type::Timestamp => {
                let ns = times.read_text(token.text().as_bytes(), arrived())?.ns;
                let us = i64::try_from(ns.div_euclid(1_000)).ok()?;
                if i128::from(us) * 1_000 != ns {
                    return Some(Fit::Rounded(us));
                }
                Value::Integer(us)
            }
        }))
    }

    /// The type to name for a value that does not fit. It holds the column's earlier values, too.
    pub(super) fn remedy(self, token: Token<'_>, held: Held, times: &mut TimeField) -> Type {
        let is_literal = matches!(token, Token::Literal(_));
        let candidates: &[Type] = match self.of {
            Type::Text if held == Held::Nulls && is_literal => &[Type::Integer, Type::Float, Type::Boolean],
            Type::Integer if held == Held::LongIntegers => &[Type::Integer],
            Type::Integer => &[Type::Integer, Type::Float],
            Type::Float => &[Type::Float],
            Type::Boolean => &[Type::Boolean],
            Type::Text | Type::Timestamp => &[],
        };
        let holds = |of: &Type| Self { of: *of, converts: true }.fit(token, times, || 0).is_some();
        candidates.iter().copied().find(holds).unwrap_or(Type::Text)
    }
}

/// The parts of a number as JSON spells it: its digits before the point, and those behind. `007` and `+1` are none.
fn digits(text: &str) -> Option<(&str, &str)> {
    let are_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let mantissa = unsigned.split(['e', 'E']).next()?;
    let (whole, fraction) = mantissa.split_once('.').map_or((mantissa, None), |(a, b)| (a, Some(b)));
    (are_digits(whole) && (whole == "0" || !whole.starts_with('0')) && fraction.is_none_or(are_digits))
        .then_some((whole, fraction.unwrap_or_default()))
}

/// Also of `2.0`.
#[inline]
fn integer(text: &str) -> Option<i64> {
    if matches!(text.as_bytes(), [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..] | [b'0'])
        && let Ok(number) = text.parse()
    {
        return Some(number);
    }
    let (_, fraction) = digits(text).filter(|_| !text.contains(['e', 'E']))?;
    fraction.bytes().all(|digit| digit == b'0').then(|| text.split('.').next()?.parse().ok())?
}

/// The nearest double, if that is an integer's exact value, or gives a fraction's digits back.
fn float(text: &str) -> Option<f64> {
    if matches!(text, "NaN" | "Infinity" | "-Infinity") {
        return text.parse().ok();
    }
    let ((whole, fraction), number) = (digits(text)?, text.parse::<f64>().ok()?);
    if number.is_normal() && whole.len() + fraction.len() <= FLOAT_DIGITS {
        return Some(number);
    }
    let (written, is_integer) = ([whole, fraction].concat(), !text.contains(['.', 'e', 'E']));
    let written =
        if is_integer { &written[..] } else { written.trim_end_matches('0') }.trim_start_matches('0');
    if written.is_empty() {
        return Some(number);
    }
    (number.is_finite() && written.len() <= EXACT_DIGITS_MAX).then_some(())?;
    let is_same = |printed: String| {
        printed.bytes().take_while(|byte| *byte != b'e').filter(u8::is_ascii_digit).eq(written.bytes())
    };
    (is_same(format!("{number:.*e}", written.len() - 1)) || !is_integer && is_same(format!("{number:e}")))
        .then_some(number)
}

/// The types that hold all values of a column so far.
#[derive(Clone, Debug)]
pub(super) struct Guess {
    left: Vec<Type>,
    is_time: bool,
    has_values: bool,
}

impl Guess {
    /// Only a column that `is_time` can become a timestamp.
    pub(super) fn new(is_time: bool) -> Self {
        Self { left: Type::ALL[usize::from(!is_time)..].to_vec(), is_time, has_values: false }
    }

    pub(super) fn add(&mut self, token: Token<'_>, times: &mut TimeField, arrived: impl Fn() -> TimestampMs) {
        if matches!(token, Token::Null) {
            return;
        }
        self.has_values = true;
        self.left.retain(|of| {
            // Whoever writes `2.0` has fractions, too.
            !(*of == Type::Integer && token.json().contains('.'))
                && Fixed { of: *of, converts: false }.fit(token, times, &arrived).is_some()
        });
    }

    /// The type, and why it is not the one that the user may expect.
    pub(super) fn fix(&self) -> (Fixed, Option<&'static str>) {
        let (of, converts, why) = match self.left.first().copied() {
            _ if !self.has_values && !self.is_time => (Type::Text, false, None),
            Some(Type::Timestamp) => (Type::Timestamp, false, None),
            _ if self.is_time => (Type::Text, true, Some("some of its values are no readable time")),
            Some(of) => (of, false, None),
            None => (
                Type::Text,
                true,
                Some("its values have different types, or more digits than a number keeps"),
            ),
        };
        (Fixed { of, converts }, why)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn token(json: &str) -> Token<'_> {
        match json {
            "null" => Token::Null,
            _ if json.starts_with('"') => Token::Plain(json),
            _ => Token::Literal(json),
        }
    }

    fn times() -> TimeField {
        TimeField::parse("t").unwrap()
    }

    fn guessed<'a>(
        is_time: bool,
        values: impl IntoIterator<Item = &'a str>,
    ) -> (Fixed, Option<&'static str>) {
        let mut guess = Guess::new(is_time);
        values.into_iter().for_each(|json| guess.add(token(json), &mut times(), || 0));
        guess.fix()
    }

    #[test]
    fn the_first_values_choose_the_type() {
        for (values, of, is_warned) in [
            ("999 null 120000 9007199254740993", Type::Integer, false),
            ("1 2.0", Type::Float, false),
            ("1 1e3 0.10000000000000001 5e-324 9007199254740992", Type::Float, false),
            ("true null false", Type::Boolean, false),
            (r#""007" "7""#, Type::Text, false),
            ("null", Type::Text, false),
            (r#"7 "7""#, Type::Text, true),
            ("0.5 9007199254740993", Type::Text, true),
            ("12345678901234567890", Type::Text, true),
            ("0.12345678901234567890123", Type::Text, true),
            ("1e400", Type::Text, true),
            ("1e-400", Type::Text, true),
        ] {
            let (fixed, why) = guessed(false, values.split(' '));
            assert_eq!((fixed.of, why.is_some()), (of, is_warned), "{values}");
        }
        assert_eq!(guessed(true, [r#""2026-03-01T12:00:00+01:00""#, "1772366400"]).0.of, Type::Timestamp);
        assert!(guessed(true, [r#""2026-03-01T12:00:00Z""#, r#""soon""#]).1.is_some());
    }

    #[test]
    fn a_misfit_is_told_the_type_that_holds_it() {
        for (of, held, json, remedy) in [
            (Type::Integer, Held::of(&Value::Integer((1 << 53) + 1)), "1.5", Type::Text),
            (Type::Integer, Held::Values, "1.5", Type::Float),
            (Type::Integer, Held::Values, r#""12""#, Type::Integer),
            (Type::Integer, Held::Values, r#""007""#, Type::Text),
            (Type::Float, Held::Values, "9007199254740993", Type::Text),
            (Type::Float, Held::Values, r#""NaN""#, Type::Float),
            (Type::Text, Held::Values, "12", Type::Text),
            (Type::Text, Held::Nulls, "12", Type::Integer),
            (Type::Timestamp, Held::Values, r#""soon""#, Type::Text),
        ] {
            let fixed = Fixed { of, converts: false };
            assert_eq!(fixed.fit(token(json), &mut times(), || 0), None, "{json}");
            assert_eq!(fixed.remedy(token(json), held, &mut times()), remedy, "{json}");
        }
    }

    fn any_json() -> impl Strategy<Value = String> {
        prop_oneof![
            any::<i64>().prop_map(|number| number.to_string()),
            (-3..4_i128, 52..66_u32).prop_map(|(near, bits)| ((1_i128 << bits) + near).to_string()),
            prop::num::f64::NORMAL.prop_map(|number| format!("{number:e}")),
            r"-?(0|[1-9][0-9]{0,20})(\.[0-9]{1,20})?",
            r#""[-+0]?[0-9]{0,3}(\.0)?"|true|false|"true"|null"#,
        ]
    }

    proptest! {
        #[test]
        fn no_column_changes_a_value(json in any_json(), of in 1..5_usize, converts: bool) {
            let (text, fixed) = (json.trim_matches('"'), Fixed { of: Type::ALL[of], converts });
            let plain = |text: &str| {
                let text = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text };
                String::from(if text == "-0" { "0" } else { text })
            };
            let places = text.split_once('.').map_or(0, |(_, fraction)| fraction.trim_end_matches('0').len());
            match fixed.fit(token(&json), &mut times(), || 0) {
                None => prop_assert!(fixed != Fixed { of: Type::Text, converts: true }, "named text holds all"),
                Some(Fit::Text) => prop_assert!(converts || text != json),
                Some(Fit::Value(Value::Integer(number))) => prop_assert_eq!(number.to_string(), plain(text)),
                Some(Fit::Value(Value::Float(number))) if text.contains('e') => {
                    prop_assert_eq!(format!("{number:e}"), text);
                }
                Some(Fit::Value(Value::Float(number))) => {
                    // A fraction that ends in zeros may have fewer digits than its whole part.
                    let is_rounded = places == 0 && text.contains('.') && number.abs() >= 1e15;
                    let forms = [format!("{number:.places$}"), number.to_string()].map(|form| plain(&form));
                    prop_assert!(is_rounded || forms[..1 + usize::from(places > 0)].contains(&plain(text)));
                }
                Some(Fit::Value(Value::Boolean(boolean))) => prop_assert_eq!(boolean.to_string(), text),
                Some(other) => prop_assert_eq!((other, &*json), (Fit::Value(Value::Null), "null")),
            }
        }

        #[test]
        fn a_guessed_type_holds_the_values_that_chose_it(values in vec(any_json(), 0..5), is_time: bool) {
            let (fixed, _) = guessed(is_time, values.iter().map(String::as_str));
            prop_assert!(values.iter().all(|json| fixed.fit(token(json), &mut times(), || 0).is_some()));
        }

        #[test]
        fn every_double_fits_as_programs_print_it(number in prop::num::f64::NORMAL | prop::num::f64::SUBNORMAL) {
            prop_assert_eq!([format!("{number:e}"), format!("{number:.16e}")].map(|text| float(&text)), [Some(number); 2]);
        }
    }
}
