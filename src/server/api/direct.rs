//! The operations for the program that a member runs in. The program has the member's directory, so it needs no API key.

use std::sync::Arc;

use base::access::Scope;
use bytes::Bytes;
use engine::read::{Consistency, OnErased, Page, Record, Scan};
use input::events::json::is_json;
use proof::stream_name::StreamName;
use replication::pipeline::{ingest::waiting_room::Patience, message::Written};
use store::state::batch::{Draft, EventDraft, check_key};
use tokio::time::Instant;
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{
    app::App,
    ops::{self, append::Append, page::PageSize, retries::Dedup},
    request::headers::{WriteOptions, read_idempotency_key},
    response::problem::Problem,
};
use crate::metrics::Operation;

const HISTORY_PAGE: PageSize = PageSize { limit: 100, bytes_max: 1 << 20 };

/// Copies of events, in one buffer.
#[derive(Debug)]
pub(crate) struct EventList {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl EventList {
    /// Copies the events, unless they are too large for a request of `bytes_max`.
    pub fn copy(
        stream: &StreamName,
        events: impl IntoIterator<Item: AsRef<[u8]>>,
        bytes_max: usize,
    ) -> Result<Self> {
        let events = EventDraft::measured(stream, events, bytes_max)?;
        let mut bytes = Vec::with_capacity(events.iter().map(|event| event.as_ref().len()).sum());
        let mut ends = Vec::with_capacity(events.len());
        for event in events {
            bytes.extend_from_slice(event.as_ref());
            ends.push(bytes.len());
        }
        Ok(Self { bytes, ends })
    }

    fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(start, end)| &self.bytes[start..*end])
    }
}

pub(crate) async fn write(
    app: Arc<App>,
    operation: Operation,
    draft: Draft,
    idempotency_key: Option<String>,
) -> Result<Written> {
    let (options, bytes_max) = (options(idempotency_key)?, app.limits.max_batch_request_bytes());
    if draft.len() > 1 && draft.bytes() > bytes_max {
        let why =
            format!("the batch has more than {bytes_max} bytes (limits.max_batch_request_bytes): split it");
        return Err(Error::new(Code::TooLarge, why));
    }
    let permit = app.backend.permit(Scope::Open.holder(), draft.bytes())?;
    let done = timed(&app, operation, ops::write::submit(&app, &Scope::Open, permit, draft, options)).await?;
    Ok(done.written)
}

/// The size above which [`append_events`] is sure to refuse events and their keys.
pub(crate) fn events_bytes_max(app: &App) -> Result<usize> {
    Ok(ops::append::expanded_bytes_max(app).min(app.backend.live()?.ingest.bytes_max()))
}

pub(crate) async fn append_events(
    app: Arc<App>,
    stream: StreamName,
    events: EventList,
    idempotency_key: Option<String>,
) -> Result<Written> {
    let (options, scope) = (options(idempotency_key)?, Scope::Open);
    let mut append = Append::begin(&app, &scope, &stream, Patience::default()).await?;
    append
        .push_measured(events.bytes.len(), |emit| {
            events.iter().try_for_each(|event| emit(event, is_json(event)))
        })
        .await?;
    drop(events);
    let (done, _) = timed(&app, Operation::Batch, append.commit("member", options, Dedup::Off)).await?;
    done.map(|done| done.written)
        .filter(|written| written.count > 0)
        .ok_or_else(|| Error::new(Code::Malformed, "there are no events to append"))
}

pub(crate) async fn get(app: Arc<App>, key: Bytes, consistency: Consistency) -> Result<Option<Bytes>> {
    check_key(&key)?;
    let found =
        timed(&app, Operation::Get, ops::keys::find(&app, &Scope::Open, &key, consistency, None)).await;
    Ok(unless_absent(found)?.map(|record| Bytes::copy_from_slice(&record.value)))
}

/// Some versions of a key, or the position of one that retention has removed.
#[derive(Debug)]
pub(crate) struct HistoryPage {
    pub versions: Vec<Record>,
    pub removed: Option<Seq>,
    /// The `before` of the next page.
    pub next: Option<Seq>,
}

pub(crate) async fn history(
    app: Arc<App>,
    key: Bytes,
    before: Option<Seq>,
    consistency: Consistency,
) -> Result<HistoryPage> {
    check_key(&key)?;
    let read = async {
        app.backend.barrier(consistency).await?;
        // Both reads below have to begin at the same version.
        let (before, scope) = (before.unwrap_or_else(|| app.backend.next_seq()), Scope::Open);
        let (size, stale) = (HISTORY_PAGE, Consistency::Stale);
        let page =
            ops::keys::history(&app, Scope::Open, key.clone(), Some(before), size, OnErased::Fail, stale);
        match page.await.map_err(Problem::into_error) {
            Ok((versions, next)) => Ok(HistoryPage { versions: copies(&versions), removed: None, next }),
            // A page fails only if it begins with the removed version.
            Err(error) if error.is_removed() => {
                let removed = ops::keys::version_before(&app, &scope, &key, before).await?;
                Ok(HistoryPage { versions: Vec::new(), removed, next: removed })
            }
            Err(error) => Err(Problem::from(error)),
        }
    };
    timed(&app, Operation::History, read).await
}

/// A page of a scan, and the read of the next page.
pub(crate) async fn scan(
    app: Arc<App>,
    scan: Scan,
    consistency: Consistency,
) -> Result<(Vec<Record>, Option<Scan>)> {
    let read = ops::scan::read_page(&app, Scope::Open, scan.clone(), &[], None, consistency);
    let Page { records, next, position, .. } = timed(&app, Operation::Scan, read).await?;
    let next =
        next.map(|key| Scan { after: Some(Bytes::copy_from_slice(&key)), position: Some(position), ..scan });
    Ok((copies(&records), next))
}

/// The records of an answer hold a part of the node's memory budget, and a program may keep its records for good.
fn copies(records: &[Record]) -> Vec<Record> {
    let copy = |record: &Record| Record {
        key: Bytes::copy_from_slice(&record.key),
        value: Bytes::copy_from_slice(&record.value),
        ..*record
    };
    records.iter().map(copy).collect()
}

fn options(idempotency_key: Option<String>) -> Result<WriteOptions> {
    let idempotency_key = idempotency_key.map(|key| read_idempotency_key(key.as_bytes())).transpose()?;
    Ok(WriteOptions { idempotency_key, ..WriteOptions::default() })
}

/// `None` for a key that has no value. A value that was removed stays an error.
fn unless_absent<T>(found: Result<T>) -> Result<Option<T>> {
    match found {
        Err(error) if error.code() == Code::NotFound => Ok(None),
        found => found.map(Some),
    }
}

/// Counts a call in the metrics, like a request.
async fn timed<T>(
    app: &App,
    operation: Operation,
    call: impl Future<Output = Result<T, Problem>>,
) -> Result<T> {
    let started = Instant::now();
    let outcome = call.await;
    app.metrics.observe(operation, started.elapsed());
    outcome.map_err(Problem::into_error)
}
