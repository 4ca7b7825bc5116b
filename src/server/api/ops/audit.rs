//! Reads the audit events that are records of the ledger, a page at a time.
//!
//! ```text
//! cursor = POSITION.TIME-NODE     records below POSITION, by key: the time to begin at is found without a search
//!        | POSITION               records from POSITION on, as written: a member's late record is not missed
//! ```

use std::sync::Arc;

use base::{
    access::Scope,
    audit::{AuditEvent, record_key},
};
use bytes::Bytes;
use engine::read::{Consistency, Record, Scan};
use serde::Serialize;
use serde_json::Value;
use types::{AUDIT_KEY_PREFIX, Seq, error::Code};

use super::{scan::fill_page, watch};
use crate::api::{app::App, request::query::parse_digits, response::problem::Problem};

const PAGE_RECORDS_MAX: usize = 1_000;

const PAGE_BYTES_MAX: usize = 256 << 10;

/// Most stretches of clients' records that one page passes over.
const STRETCHES_MAX: usize = 256;

struct Page {
    records: Vec<Record>,
    next_cursor: String,
    has_more: bool,
    position: Seq,
}

/// Which events a page is to have.
pub(crate) struct Wanted<'a> {
    pub since_ms: u64,
    pub who: Option<&'a [u8]>,
    pub kind: Option<&'a [u8]>,
    pub cursor: Option<&'a [u8]>,
    pub consistency: Consistency,
}

/// A page of events.
#[derive(Serialize)]
pub(crate) struct Events {
    pub events: Vec<Value>,
    pub next_cursor: String,
    pub more: bool,
    pub recording: bool,
    /// The position in `next_cursor`.
    #[serde(skip)]
    pub position: Seq,
}

pub(crate) async fn read_events(app: &Arc<App>, scope: Scope, wanted: Wanted<'_>) -> Result<Events, Problem> {
    let Wanted { since_ms, who, kind, cursor, consistency } = wanted;
    if kind.is_some_and(|kind| !AuditEvent::NAMES.iter().any(|name| name.as_bytes() == kind)) {
        return Err(Problem::new(
            Code::Malformed,
            format!("unknown audit event type: expected one of {}", AuditEvent::NAMES.join(", ")),
        ));
    }
    app.backend.barrier(consistency).await?;
    let mut scan = Scan {
        prefix: Bytes::from_static(AUDIT_KEY_PREFIX),
        start: Some(record_key(since_ms, 0).into()),
        limit: PAGE_RECORDS_MAX,
        bytes_max: PAGE_BYTES_MAX,
        ..Scan::default()
    };
    if let Some(cursor) = cursor.filter(|cursor| !cursor.is_empty()) {
        let mut halves = cursor.splitn(2, |byte| *byte == b'.');
        let position =
            halves.next().and_then(parse_digits).map(Seq).filter(|at| *at <= app.backend.next_seq());
        let foreign = || Problem::new(Code::Malformed, "invalid pagination cursor for this ledger");
        scan.position = Some(position.ok_or_else(foreign)?);
        scan.after = halves.next().map(|name| [AUDIT_KEY_PREFIX, name].concat().into());
    }
    let page = match scan.position.filter(|_| scan.after.is_none()) {
        Some(position) => as_written(app, &scope, position).await?,
        None => by_key(app, scope, scan).await?,
    };
    let fits = |field: &Value, wanted: Option<&[u8]>| {
        wanted.is_none_or(|wanted| field.as_str().map(str::as_bytes) == Some(wanted))
    };
    let mut events = Vec::new();
    for record in &page.records {
        let stored: Vec<Value> = serde_json::from_slice(&record.value).map_err(|error| {
            Problem::new(
                Code::Corrupt,
                format!("record {} is not a valid list of audit events: {error}", record.seq),
            )
        })?;
        for mut event in stored {
            if event["time_ms"].as_u64() >= Some(since_ms)
                && fits(&event["user"], who)
                && fits(&event["event"], kind)
            {
                event["seq"] = record.seq.0.into();
                events.push(event);
            }
        }
    }
    Ok(Events {
        events,
        next_cursor: page.next_cursor,
        more: page.has_more,
        recording: app.guard.audit().goes_to_ledger(),
        position: page.position,
    })
}

async fn by_key(app: &Arc<App>, scope: Scope, scan: Scan) -> Result<Page, Problem> {
    let page = fill_page(app, &scope, scan).await?;
    let next_cursor = match page.next.as_ref().and_then(|key| key.strip_prefix(AUDIT_KEY_PREFIX)) {
        Some(name) => format!("{}.{}", page.position, String::from_utf8_lossy(name)),
        None => page.position.to_string(),
    };
    Ok(Page { records: page.records, next_cursor, has_more: page.next.is_some(), position: page.position })
}

async fn as_written(app: &Arc<App>, scope: &Scope, mut next: Seq) -> Result<Page, Problem> {
    let (end, prefix) = (app.backend.next_seq(), Bytes::from_static(AUDIT_KEY_PREFIX));
    let mut records = Vec::new();
    for _ in 0..STRETCHES_MAX {
        if next >= end || !records.is_empty() {
            break;
        }
        let stretch = watch::unreserved_stretch(app, scope, next, &prefix).await?;
        (records, next) = (stretch.records, stretch.next);
        tokio::task::yield_now().await;
    }
    Ok(Page { records, next_cursor: next.to_string(), has_more: next < end, position: next })
}
