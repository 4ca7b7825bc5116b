//! The parameters of a request, from its form and its URL. Unknown ones are ignored, because Loki's clients send many.

use std::{ops::Range, sync::Arc};

use axum::extract::{FromRequest, Request};
use engine::read::{
    Consistency,
    search::{Order, Timing},
};
use hyper::{HeaderMap, Method};
use search::query::{Clock, View};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::time::{SECOND_NS, parse_span, parse_time};
use crate::api::{
    app::App,
    request::{
        body::{RequestBody, identity_only},
        headers::media_type,
        query::{form_decode, parse_consistency, parse_digits},
    },
    response::problem::Problem,
};

const FORM: &str = "application/x-www-form-urlencoded";
/// The longest query, percent-encoded throughout, and the other parameters.
const FORM_BYTES_MAX: usize = 64 << 10;
const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: u64 = 10_000;
const SINCE_DEFAULT_NS: i64 = 3_600 * SECOND_NS;

/// Names and values, decoded. Of a repeated name the first counts, and an empty value is none.
#[derive(Clone)]
pub struct Params {
    pairs: Vec<(String, String)>,
    /// Whether the client asks for `categorize-labels`.
    pub is_categorized: bool,
}

impl FromRequest<Arc<App>> for Params {
    type Rejection = Problem;

    async fn from_request(request: Request, app: &Arc<App>) -> Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        let url = parts.uri.query().unwrap_or_default();
        if parts.method != Method::POST {
            return Ok(Self::parse(url, &parts.headers)?);
        }
        let mut body = RequestBody::new(body, &parts.headers, app.limits.read_timeout());
        let form = match body.collect(FORM_BYTES_MAX, |_| Ok(())).await {
            Ok(form) => form,
            Err(problem) => return Err(body.refuse(problem).await),
        };
        identity_only(&parts.headers)?;
        if !form.is_empty() && media_type(&parts.headers) != FORM {
            return Err(Problem::unsupported_media(format!("send the parameters as {FORM}"), FORM));
        }
        let form = str::from_utf8(&form).map_err(|_| not_utf8())?;
        Ok(Self::parse(&format!("{form}&{url}"), &parts.headers)?)
    }
}

impl Params {
    pub fn parse(text: &str, headers: &HeaderMap) -> Result<Self> {
        let decode = |text| String::from_utf8(form_decode(text)?.into_owned()).map_err(|_| not_utf8());
        let pairs =
            text.split('&').filter_map(|pair| pair.split_once('=')).filter(|(_, value)| !value.is_empty());
        let pairs = pairs.map(|(name, value)| Ok((decode(name)?, decode(value)?))).collect::<Result<_>>()?;
        let flags =
            headers.get_all("x-loki-response-encoding-flags").iter().filter_map(|list| list.to_str().ok());
        let is_categorized =
            flags.flat_map(|list| list.split(',')).any(|flag| flag.trim() == "categorize-labels");
        Ok(Self { pairs, is_categorized })
    }

    pub fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.pairs.iter().filter(move |(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    pub fn query(&self) -> Result<&str> {
        let missing =
            || malformed("the parameter \"query\" is missing; for example: {stream=\"audit\"} |= \"text\"");
        self.all("query").next().ok_or_else(missing)
    }

    pub fn parsed<T>(
        &self,
        name: &'static str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>> {
        let wrong = |text| malformed(format!("the parameter {name:?} must be {expected}, got {text:?}"));
        self.all(name).next().map(|text| parse(text).ok_or_else(|| wrong(text))).transpose()
    }

    pub fn time(&self, name: &'static str) -> Result<Option<i64>> {
        self.parsed(name, "nanoseconds or seconds since 1970, or an RFC 3339 time", parse_time)
    }

    pub fn span(&self, name: &'static str) -> Result<Option<i64>> {
        self.parsed(name, "a positive number of seconds or a duration such as 5m", |text| {
            parse_span(text).filter(|ns| *ns > 0)
        })
    }

    /// `start`, `end` and `since`.
    pub fn range(&self, now_ns: i64) -> Result<Range<i64>> {
        let end = self.time("end")?.unwrap_or(now_ns);
        let start = match self.time("start")? {
            Some(start) => start,
            None => end.saturating_sub(self.span("since")?.unwrap_or(SINCE_DEFAULT_NS)),
        };
        if end < start {
            return Err(malformed("\"end\" (default: now) is before \"start\""));
        }
        Ok(start..end)
    }

    /// As [`Params::range`], for events. Without `end` it is open: the leader's clock may be ahead of this node's.
    pub fn event_range(&self, now_ns: i64) -> Result<Range<i64>> {
        match (self.time("start")?, self.time("end")?) {
            (_, Some(_)) => self.range(now_ns),
            (Some(start), None) => Ok(start..i64::MAX),
            (None, None) => Ok(self.range(now_ns)?.start..i64::MAX),
        }
    }

    /// `limit`, which is `least` or more.
    pub fn limit(&self, least: u64) -> Result<usize> {
        let expected = format!("{least} to {LIMIT_MAX} (for more, page by time or use /api/v1/records)");
        let limit = self.parsed("limit", &expected, |text| {
            parse_digits(text.as_bytes()).filter(|limit| (least..=LIMIT_MAX).contains(limit))
        })?;
        Ok(limit.map_or(LIMIT_DEFAULT, |limit| limit as usize))
    }

    /// `strict`: whether naming a forbidden stream is an error.
    pub fn is_strict(&self) -> Result<bool> {
        Ok(self.parsed("strict", "true or false", |text| text.parse().ok())?.unwrap_or(false))
    }

    /// `to`: the position before which a query ends.
    pub fn end_position(&self) -> Result<Option<Seq>> {
        self.parsed("to", "a position", |text| parse_digits(text.as_bytes()).map(Seq))
    }

    pub fn consistency(&self) -> Result<Consistency> {
        parse_consistency(self.all("consistency").next().map(str::as_bytes))
    }

    pub fn view(&self) -> Result<View> {
        self.all("view").next().map_or(Ok(View::Line), str::parse)
    }

    /// `by`, `time_field` and `time_zone`.
    pub fn timing(&self) -> Result<Timing> {
        match ["by", "time_field", "time_zone"].map(|name| self.all(name).next()) {
            [None | Some("time"), Some(path), zone] => Ok(Timing::Field(Clock::of_field(path, zone)?.into())),
            [None | Some("time"), None, None] => Ok(Timing::Streams),
            [Some("arrival"), None, None] => Ok(Timing::Arrival),
            _ => Err(malformed(
                "invalid parameters: \"by\" must be time or arrival, time_field needs by=time, and time_zone needs time_field",
            )),
        }
    }

    pub fn order(&self) -> Result<Order> {
        let order =
            self.parsed("direction", "forward or backward", |text| match &*text.to_ascii_lowercase() {
                "forward" => Some(Order::Ascending),
                "backward" => Some(Order::Descending),
                _ => None,
            })?;
        Ok(order.unwrap_or(Order::Descending))
    }
}

/// The end of the ledger's present millisecond.
pub fn now_ns(app: &App) -> Result<i64> {
    let time = app.node.ledger_time().ok_or_else(|| Error::new(Code::Unavailable, "the node is starting"))?;
    Ok(i64::try_from(time.now_ms).unwrap_or(i64::MAX).saturating_add(1).saturating_mul(1_000_000))
}

fn not_utf8() -> Error {
    malformed("the parameters are not UTF-8")
}

pub fn malformed(message: impl Into<String>) -> Error {
    Error::new(Code::Malformed, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(text: &str) -> Params {
        Params::parse(text, &HeaderMap::new()).unwrap()
    }

    #[test]
    fn a_range_is_the_last_hour_unless_it_is_given() {
        let now = 10_000 * SECOND_NS;
        for (text, seconds) in [
            ("start=&other", 6_400..10_000),
            ("since=5m", 9_700..10_000),
            ("end=5000", 1_400..5_000),
            ("start=7&since=5m&start=8", 7..10_000),
        ] {
            assert_eq!(params(text).range(now).unwrap(), seconds.start * SECOND_NS..seconds.end * SECOND_NS);
        }
        assert_eq!(params("since=1").event_range(now).unwrap(), now - SECOND_NS..i64::MAX);
        assert_eq!(params("start=1&end=2").event_range(now).unwrap(), SECOND_NS..2 * SECOND_NS);
        for bad in ["start=2&end=1", "since=0", "end=today"] {
            assert_eq!(params(bad).event_range(now).unwrap_err().code(), Code::Malformed, "{bad}");
        }
    }

    #[test]
    fn limits_are_refused_rather_than_lowered() {
        assert_eq!(["", "limit=10000"].map(|text| params(text).limit(1).unwrap()), [100, 10_000]);
        for bad in ["limit=0", "limit=10001", "limit=-1"] {
            assert!(params(bad).limit(1).unwrap_err().message().contains("1 to 10000"), "{bad}");
        }
    }
}
