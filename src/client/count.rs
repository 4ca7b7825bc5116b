//! Counts events with a LogQL metric query, by Loki's routes. Uses HTTP, also in a gRPC client.

use std::{collections::BTreeMap, ops::RangeInclusive, time::Duration};

use serde::Deserialize;
use types::TimestampMs;

use super::{
    By, Client, ClientError, PathWithQuery, View, answers,
    error::{BAD_ANSWER, BAD_CALL},
};

/// A metric query, with what it sees and the time that it counts by.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CountQuery {
    /// A LogQL metric query.
    pub query: String,
    /// What the query sees of entries that came by Loki's push, and of streams with a line field.
    pub view: View,
    /// The time that events are counted by.
    pub by: By,
    /// Counts by this JSON field instead, and leaves out events without a readable time.
    pub time_field: Option<String>,
    /// The zone of times in `time_field` that name none.
    pub time_zone: Option<String>,
}

impl CountQuery {
    /// Counts by each stream's own times and lines, as `scribe search` does.
    #[must_use]
    pub fn new(query: impl Into<String>) -> Self {
        Self { query: query.into(), view: View::Line, by: By::Time, time_field: None, time_zone: None }
    }
}

/// The result of a [`CountQuery`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Counts {
    /// The series that have samples.
    pub series: Vec<Series>,
    /// The server's advice, as on a field that no sampled event has.
    pub warnings: Vec<String>,
}

/// The samples of one set of labels.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Series {
    /// The labels by name.
    pub labels: BTreeMap<String, String>,
    /// Times and values, in order of time. A window without events has no sample.
    pub samples: Vec<(TimestampMs, f64)>,
}

#[derive(Deserialize)]
struct RawAnswer {
    #[serde(default)]
    warnings: Vec<String>,
    data: RawData,
}

#[derive(Deserialize)]
struct RawData {
    result: Vec<RawSeries>,
}

#[derive(Deserialize)]
struct RawSeries {
    metric: BTreeMap<String, String>,
    value: Option<(f64, String)>,
    #[serde(default)]
    values: Vec<(f64, String)>,
}

impl Client {
    /// Evaluates a metric query, such as `sum by (user) (count_over_time({stream="audit"} | json [1h]))`, at one time;
    /// without `at_ms`, now.
    ///
    /// The window of a time includes its start and excludes the time itself, like every range of this client. A count
    /// may take longer than the client's timeout, as long as its server is alive.
    ///
    /// # Errors
    /// 400 for a query that the server does not support, or a result that is too large; otherwise as [`ClientError`] says.
    pub async fn count(&self, query: &CountQuery, at_ms: Option<TimestampMs>) -> Result<Counts, ClientError> {
        let mut path = PathWithQuery::new("/api/loki/api/v1/query");
        if let Some(time) = at_ms {
            path.add("time", just_before(time).as_bytes());
        }
        self.series(path, query, |sample_ms| at_ms.unwrap_or(sample_ms as u64)).await
    }

    /// As [`Client::count`], at the start of `times_ms` and every `step` after it, up to its end.
    ///
    /// # Errors
    /// As [`Client::count`]; [`BAD_CALL`] for a step below a second.
    pub async fn count_range(
        &self,
        query: &CountQuery,
        times_ms: RangeInclusive<TimestampMs>,
        step: Duration,
    ) -> Result<Counts, ClientError> {
        let (start, end) = times_ms.into_inner();
        let step_ms = u64::try_from(step.as_millis()).unwrap_or(u64::MAX);
        if step_ms < 1_000 {
            return Err(ClientError::local(BAD_CALL, "the step must be at least one second"));
        }
        let mut path = PathWithQuery::new("/api/loki/api/v1/query_range");
        path.add("start", just_before(start).as_bytes());
        path.add("end", just_before(end).as_bytes());
        path.add("step", format!("{step_ms}ms").as_bytes());
        let nearest_step = |sample_ms: f64| {
            let steps = ((sample_ms - start as f64) / step_ms as f64).round() as u64;
            start.saturating_add(steps.saturating_mul(step_ms))
        };
        self.series(path, query, nearest_step).await
    }

    async fn series(
        &self,
        mut path: PathWithQuery,
        query: &CountQuery,
        time_of: impl Fn(f64) -> TimestampMs,
    ) -> Result<Counts, ClientError> {
        path.add("query", query.query.as_bytes());
        path.add("view", query.view.name().as_bytes());
        let by_arrival = query.by == By::Arrival && query.time_field.is_none();
        path.add("by", if by_arrival { b"arrival" } else { b"time" });
        for (name, value) in [("time_field", &query.time_field), ("time_zone", &query.time_zone)] {
            if let Some(value) = value {
                path.add(name, value.as_bytes());
            }
        }
        let answer = self.get_slow(&path.text).await?;
        let sample = |(seconds, value): (f64, String)| match value.parse() {
            Ok(value) => Ok((time_of((seconds * 1e3).round()), value)),
            Err(_) => Err(ClientError::local(
                BAD_ANSWER,
                format!("invalid response: the sample {value:?} is not a number"),
            )),
        };
        let series = |raw: RawSeries| {
            let samples = raw.value.into_iter().chain(raw.values).map(sample).collect::<Result<_, _>>()?;
            Ok(Series { labels: raw.metric, samples })
        };
        let RawAnswer { data, warnings } = answers::parse("a count", &answer.body)?;
        Ok(Counts {
            series: data.result.into_iter().map(series).collect::<Result<_, ClientError>>()?,
            warnings,
        })
    }
}

/// The last nanosecond before `time`, because Loki's windows include their end and exclude their start.
fn just_before(time: TimestampMs) -> String {
    // Up to 10 digits would be read as seconds.
    format!("{:011}", (u128::from(time) * 1_000_000).saturating_sub(1))
}
