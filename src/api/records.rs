//! `GET /api/v1/records`: the ledger's records in the order they were written, a page at a time.
//!
//! For whoever wants some of them and then no more; who wants all that come watches (`watch`), from the same stretches.

use std::sync::Arc;

use axum::extract::State;
use bytes::Bytes;
use hyper::http::request::Parts;

use super::{
    App, Reply,
    backend::Backend,
    document::{self, Document, Next, is_utf8},
    json, kv,
    problem::Problem,
    query::Query,
    watch,
};
use crate::{
    access::Scope,
    error::Code,
    metrics::Operation,
    read::{Consistency, Record},
    runtime::without_blocking_others,
    types::{Op, Seq},
};

const LIMIT_DEFAULT: u64 = 1_000;
const LIMIT_MAX: u64 = 10_000;
/// A page ends behind this many bytes of keys and values.
const PAGE_BYTES_MAX: usize = 8 << 20;
/// Most stretches that a page looks at: with a prefix, few records may be wanted.
const STRETCHES_MAX: usize = 64;

/// `GET /api/v1/records`
///
/// # Errors
/// 400 for a position beyond the end, and the barrier's refusals.
pub async fn get<B: Backend>(State(app): State<Arc<App<B>>>, scope: Scope, parts: Parts) -> Reply {
    app.timed(Operation::Record, run(&app, scope, &parts)).await
}

async fn run<B: Backend>(app: &Arc<App<B>>, scope: Scope, parts: &Parts) -> Reply {
    let known = ["from", "limit", "prefix", "prefix_b64", "keys_only", "consistency"];
    let query = Query::parse(parts.uri.query(), &known)?;
    let keys_only = query.flag("keys_only")?;
    let prefix: Bytes = query.text_or_b64("prefix")?.unwrap_or_default().into();
    let limit = kv::limit(&query, LIMIT_DEFAULT, LIMIT_MAX)?;
    let from = query.number("from")?.map(Seq);
    let wanted = Wanted { from, prefix, limit, bytes_max: PAGE_BYTES_MAX, consistency: query.consistency()? };
    let (records, next) = read_page(app, &scope, wanted).await?;
    Ok(document::reply(Page { records, next, keys_only, written: 0, open: false }, 1 << 10))
}

/// Which records a page is to have.
pub(super) struct Wanted {
    pub from: Option<Seq>,
    pub prefix: Bytes,
    pub limit: usize,
    /// No further stretch is read behind this many bytes.
    pub bytes_max: usize,
    pub consistency: Consistency,
}

/// The records of a page, and where the next page begins.
pub(super) async fn read_page<B: Backend>(
    app: &Arc<App<B>>,
    scope: &Scope,
    wanted: Wanted,
) -> Result<(Vec<Record>, Seq), Problem> {
    let Wanted { from, prefix, limit, bytes_max, consistency } = wanted;
    scope.allow_below(&prefix)?;
    app.backend.barrier(consistency).await?;
    let end = app.backend.next_seq();
    let mut next = from.unwrap_or(Seq(end.0.saturating_sub(limit as u64)));
    if next > end {
        let detail = format!("there is nothing at {next} yet: the next record will be {end}");
        return Err(Problem::new(Code::Malformed, detail));
    }
    let (mut records, mut bytes): (Vec<Record>, usize) = (Vec::new(), 0);
    for _ in 0..STRETCHES_MAX {
        if next >= end || records.len() >= limit || bytes >= bytes_max {
            break;
        }
        let stretch = watch::stretch(app, scope, next, &prefix).await?;
        next = stretch.next;
        bytes += stretch.records.iter().map(|record| record.key.len() + record.value.len()).sum::<usize>();
        records.extend(stretch.records);
    }
    if let Some(beyond) = records.get(limit) {
        next = beyond.seq;
        records.truncate(limit);
    }
    Ok((records, next))
}

/// The answer while it is being written.
struct Page {
    records: Vec<Record>,
    /// Where the next page begins.
    next: Seq,
    keys_only: bool,
    /// How many records are written.
    written: usize,
    /// The last of them has had its value and not its end.
    open: bool,
}

impl Document for Page {
    fn write(&mut self, out: &mut Vec<u8>) -> Next {
        if std::mem::take(&mut self.open) {
            let Record { seq, op, timestamp_ms, .. } = &self.records[self.written - 1];
            let op = op.name();
            out.extend_from_slice(
                format!(",\"op\":\"{op}\",\"seq\":{seq},\"timestamp_ms\":{timestamp_ms}}}").as_bytes(),
            );
        } else if self.written == 0 {
            out.extend_from_slice(b"{\"records\":[");
        }
        let Some(Record { op, key, value, .. }) = self.records.get(self.written) else {
            out.extend_from_slice(format!("],\"next\":{}}}", self.next).as_bytes());
            return Next::End;
        };
        out.extend_from_slice(if self.written > 0 { b",{" } else { b"{" });
        self.written += 1;
        self.open = true;
        json::write_key(out, key);
        match (op, self.keys_only) {
            (Op::Delete, false) => out.extend_from_slice(b",\"value\":null"),
            (op, true) => json::write_value_bytes(out, *op, value),
            (Op::Put, false) => {
                let is_text = without_blocking_others(value.len(), || is_utf8(value));
                return document::value(out, value, is_text);
            }
        }
        Next::More
    }
}
