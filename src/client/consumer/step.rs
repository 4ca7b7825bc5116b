//! One request of a consumer that does not wait for events, for an export that ends when it has caught up.

use base::sender::SenderRuns;
use proof::stream_name::StreamName;
use search::query::View;
use types::Record;

use super::{RawBatch, out_of_order, read_batch};
use crate::{Client, ClientError, PathWithQuery, TypedRows, search::PAGE_EVENTS_MAX};

/// What such a consumer asks for.
#[derive(Clone, Debug)]
pub struct StepQuery {
    pub stream: StreamName,
    /// LogQL stages without a selector.
    pub stages: String,
    pub view: View,
    /// With any, the events come as rows, which end with the own time in microseconds.
    pub columns: Vec<String>,
    /// The field and the zone of that time, in place of the stream's settings.
    pub time_field: Option<String>,
    pub time_zone: Option<String>,
}

/// The events of a [`Step`].
#[derive(Debug)]
pub enum StepContent {
    Events(Vec<Record>, SenderRuns),
    Rows(TypedRows),
}

/// The next events of a stream, and the cursor behind them.
#[derive(Debug)]
pub struct Step {
    pub content: StepContent,
    pub cursor: String,
    /// The position of the cursor, and how many positions of the ledger lie behind it.
    pub next: u64,
    pub lag: u64,
    pub stream_exists: bool,
    pub warnings: Vec<String>,
}

impl Step {
    fn of<R>(content: StepContent, batch: RawBatch<R>) -> Self {
        let RawBatch { cursor, next, lag, stream_exists, warnings, .. } = batch;
        Self { content, cursor, next, lag, stream_exists, warnings }
    }
}

impl Client {
    /// The events behind a consumer's cursor; without one, the oldest that are kept.
    ///
    /// # Errors
    /// As [`Consumer::next`](super::Consumer::next), but nothing is retried. A server of 0.1.6 answers 404.
    #[doc(hidden)]
    pub async fn consume_step(&self, query: &StepQuery, cursor: Option<&str>) -> Result<Step, ClientError> {
        let (mut path, has_rows) = (PathWithQuery::new("/api/v1/consume"), !query.columns.is_empty());
        for (name, value) in [
            ("stream", Some(query.stream.to_string())),
            ("query", Some(query.stages.clone()).filter(|stages| !stages.is_empty())),
            ("view", Some(query.view.name().to_owned())),
            ("cursor", cursor.map(str::to_owned)),
            ("limit", (!has_rows).then(|| PAGE_EVENTS_MAX.to_string())),
            ("columns", has_rows.then(|| query.columns.join(","))),
            ("time_field", query.time_field.clone().filter(|_| has_rows)),
            ("time_zone", query.time_zone.clone().filter(|_| has_rows)),
        ] {
            if let Some(value) = value {
                path.add(name, value.as_bytes());
            }
        }
        let body = self.get_slow(&path.text).await?.body;
        if !has_rows {
            let (events, senders, batch) = read_batch(&body, &query.stream)?;
            return Ok(Step::of(StepContent::Events(events, senders), batch));
        }
        let (rows, batch) = TypedRows::split::<RawBatch<()>>(&body, query.columns.len() + 1)?;
        if !rows.ends()?.iter().all(|seq| (batch.from..batch.next).contains(&seq.0)) {
            return Err(out_of_order());
        }
        Ok(Step::of(StepContent::Rows(rows), batch))
    }
}
