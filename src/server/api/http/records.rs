//! `GET /api/v1/records`: the ledger's records in the order they were written or newest first, a page at a time or all as NDJSON.
//!
//! For whoever wants some of them and then no more; who wants all that come watches (`watch`), from the same stretches.

mod compress;
pub mod consume;
mod ndjson;
mod rows;
mod search;

use std::{mem::take, sync::Arc, vec};

use ::search::query::Cells;
use axum::extract::State;
use base::{
    access::{Purpose, Scope},
    runtime::without_blocking_others,
    sender::SenderRuns,
    wire::{
        SCRIBE_CLUSTER_ID, SCRIBE_END, SCRIBE_EXPIRED_BEFORE, SCRIBE_PURPOSE, SCRIBE_START, SCRIBE_TIME_MS,
        SCRIBE_TIME_OFFSET_MS, json::write_string,
    },
};
use bytes::Bytes;
use engine::read::{Record, search::Order};
use hyper::http::request::Parts;
use types::{Op, Seq, error::Code, time::LastIso};

use self::{ndjson::Source, rows::Rows, search::Search};
use super::seen;
use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::{
            cursor::{Cursor, Selection},
            page::{PAGE_BYTES_MAX, page_limit},
            retention::{Marks, expired_before, try_expired_before},
        },
        request::query::Query,
        response::{
            document::{self, Document, Next, is_utf8},
            json,
            problem::Problem,
        },
    },
    metrics::Operation,
};

const PAGE_PARAMETERS: [&str; 7] =
    ["erased", "from", "limit", "prefix", "prefix_b64", "keys_only", "consistency"];
/// With any of these, a request without `from` begins at the first record instead of the newest ones.
const RANGE_PARAMETERS: [&str; 5] = ["to", "since", "until", "stream", "format"];
/// Larger cells of a record are written in pieces.
const WHOLE_CELLS_BYTES_MAX: usize = 2 << 10;

/// `GET /api/v1/records`
///
/// # Errors
/// 400 for a position beyond the end, and the barrier's refusals.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let reply = app.timed(Operation::Record, run(&app, scope, &parts)).await;
    // A restore reuses positions, so whoever keeps a position has to know its cluster.
    let id = app.node.raft_ids().cluster_id;
    let Some(id) = id.parse().ok().filter(|_| !id.is_empty()) else { return reply };
    match reply {
        Ok(mut response) => {
            response.headers_mut().insert(SCRIBE_CLUSTER_ID, id);
            Ok(response)
        }
        Err(problem) => Err(problem.with_header((SCRIBE_CLUSTER_ID, id))),
    }
}

fn claimed_purpose(parts: &Parts) -> Option<Purpose> {
    parts.headers.get(SCRIBE_PURPOSE).and_then(|name| Purpose::claimed(name.as_bytes()))
}

async fn run(app: &Arc<App>, scope: Scope, parts: &Parts) -> Reply {
    let known = [&PAGE_PARAMETERS[..], &RANGE_PARAMETERS, &search::PARAMETERS].concat();
    let query = Query::parse(parts.uri.query(), &known)?;
    let has_any = |names: &[&str]| names.iter().any(|name| query.bytes(name).is_some());
    let is_range = has_any(&RANGE_PARAMETERS);
    let keys_only = query.flag("keys_only")?;
    let (has_rows, mut page_bytes_max) = (query.bytes("format") == Some(b"rows"), PAGE_BYTES_MAX);
    let page_limit = match query.bytes("format") {
        None | Some(b"json") => Some(page_limit(query.number("limit")?)?),
        Some(b"ndjson") if !keys_only => None,
        Some(b"rows") if query.bytes("columns").is_some() => {
            let size = rows::page_size(&query)?;
            page_bytes_max = size.bytes_max;
            Some(size.limit)
        }
        Some(_) => {
            return Err(Problem::new(
                Code::Malformed,
                "format must be json, ndjson or rows; keys_only requires json, and rows requires columns",
            ));
        }
    };
    let claimed = claimed_purpose(parts);
    let (stream, erased) = (query.stream("stream")?, query.on_erased()?);
    let holder = scope.holder();
    let seen = seen::check(app, &scope, &parts.headers).await?;
    let source = if has_any(&search::PARAMETERS) {
        let purpose = claimed.unwrap_or(if page_limit.is_some() { Purpose::Search } else { Purpose::Export });
        Source::Search(Box::new(Search::open(app, scope.clone(), &query, purpose).await?))
    } else {
        let selection = Selection {
            from: query.number("from")?.map(Seq),
            to: query.number("to")?.map(Seq),
            since: query.time("since")?,
            until: query.time("until")?,
            stream: stream.clone(),
            prefix: query.text_or_b64("prefix")?.unwrap_or_default().into(),
            newest: page_limit.filter(|_| !is_range),
            ..Selection::default()
        };
        let mut cursor = Cursor::open(app, scope.clone(), selection, query.consistency()?).await?;
        cursor.on_removed.erased = erased;
        cursor.purpose = claimed.unwrap_or(Purpose::Export);
        Source::Cursor(cursor)
    };

    let (range, page) = (source.left(), Page { keys_only, ..Page::default() });
    let mut response = match (page_limit, source) {
        (None, source) => {
            let seen = seen::Header::new(app, &scope, seen, &[], range.end).await?;
            let limit = query.number("limit")?.unwrap_or(u64::MAX);
            seen.add_to(ndjson::reply(app, holder, source, limit, &parts.headers).await?)
        }
        (Some(limit), Source::Cursor(mut cursor)) => {
            let (records, senders) = cursor.page_with_senders(limit, PAGE_BYTES_MAX).await?;
            let (next, end) = (cursor.left.start, is_range.then_some(range.end));
            let seen = seen::Header::new(app, &scope, seen, &records, next).await?;
            let marks = cursor.marks_of(&records).await?;
            seen.add_to(document::reply(Page { marks, records, senders, next, end, ..page }, 1 << 10))
        }
        (Some(limit), Source::Search(mut search)) => {
            let mut hits = search.page(limit, page_bytes_max).await?;
            let (times, last_members) = (search.times(&hits), search.page_end(hits.is_empty()).await);
            let rows = has_rows.then(|| Rows::take(&mut hits));
            let has_columns = query.bytes("columns").is_some() && !has_rows;
            let cells = hits.iter_mut().take_while(|_| has_columns).map(|hit| take(&mut hit.cells)).collect();
            let has_fields = query.flag("fields")?;
            let fields = hits.iter_mut().take_while(|_| has_fields).map(|hit| take(&mut hit.cells)).collect();
            let (records, senders) = search::split(hits);
            let (next, end) = search.next_and_end();
            let without_time = search.has_time_field.then(|| search.hits.without_time());
            let seen = match search.order == Order::Ascending && !search.is_by_time {
                true => seen::Header::new(app, &scope, seen, &records, next).await?,
                false => seen::Header::new(app, &scope, seen, &[], range.end).await?,
            };
            seen.add_to(document::reply(
                Page {
                    records,
                    senders,
                    next,
                    end: Some(end),
                    without_time,
                    times,
                    rows,
                    cells,
                    fields,
                    last_members,
                    ..page
                },
                1 << 10,
            ))
        }
    };
    response.headers_mut().insert(SCRIBE_START, range.start.0.into());
    response.headers_mut().insert(SCRIBE_END, range.end.0.into());
    // After the page is read: a search leaves out events that expire while it runs.
    let expired_before = match query.flag("strict")? {
        true => try_expired_before(app, &scope, stream.as_ref()).await?,
        false => expired_before(app, &scope, stream.as_ref()).await,
    };
    if range.start < expired_before {
        response.headers_mut().insert(SCRIBE_EXPIRED_BEFORE, expired_before.0.into());
    }
    if let Some(time) = app.node.ledger_time() {
        response.headers_mut().insert(SCRIBE_TIME_MS, time.now_ms.into());
        response.headers_mut().extend(time.offset_ms.map(|offset| (SCRIBE_TIME_OFFSET_MS, offset.into())));
    }
    Ok(response)
}

/// The answer while it is being written.
#[derive(Default)]
struct Page {
    records: Vec<Record>,
    senders: SenderRuns,
    marks: Marks,
    /// Where the next page begins.
    next: Seq,
    /// Where the last page ends, if a range was asked for.
    end: Option<Seq>,
    /// How many events were left out for lack of the time field, if one was named.
    without_time: Option<u64>,
    /// For each record of a search by time, its own time in nanoseconds.
    times: Vec<i64>,
    last_time: LastIso,
    last_arrival: LastIso,
    /// What takes the place of all records, which then only hold its memory.
    rows: Option<Rows>,
    /// For each record of a search with columns, what takes the place of its key and value.
    cells: Vec<Cells>,
    /// The cells of the open record that are still to be written.
    cells_left: vec::IntoIter<Bytes>,
    /// For each record, if they were asked for: the name of each parsed field, and then its value.
    fields: Vec<Cells>,
    /// Those of the open record that are still to be written.
    fields_left: Option<vec::IntoIter<Bytes>>,
    last_members: String,
    keys_only: bool,
    /// How many records are written.
    written: usize,
    /// The last of them has had its value and not its end.
    open: bool,
}

/// Begins the member `cells`. Returns those that are left to be written in pieces.
fn begin_cells(out: &mut Vec<u8>, cells: &Cells) -> Vec<Bytes> {
    out.extend_from_slice(b"\"cells\":[");
    if cells.memory_bytes() > WHOLE_CELLS_BYTES_MAX {
        return cells.shared();
    }
    for (column, text) in cells.texts().enumerate() {
        out.extend((column > 0).then_some(b','));
        write_string(out, text);
    }
    Vec::new()
}

impl Page {
    /// Writes what follows the last record.
    fn write_end(&self, out: &mut Vec<u8>) -> Next {
        let end = self.end.map(|end| format!(",\"end\":{end}")).unwrap_or_default();
        let without = self.without_time.map(|count| format!(",\"without_time\":{count}")).unwrap_or_default();
        out.extend_from_slice(
            format!("],\"next\":{}{end}{without}{}}}", self.next, self.last_members).as_bytes(),
        );
        Next::End
    }
}

impl Document for Page {
    fn take_ready(&mut self) -> Option<Bytes> {
        self.rows.as_mut()?.take_ready()
    }

    fn write(&mut self, out: &mut Vec<u8>) -> Next {
        if let Some(rows) = &mut self.rows {
            return if rows.write(out) { Next::More } else { self.write_end(out) };
        }
        if let Some(cell) = self.cells_left.next() {
            out.push(b',');
            return Next::Text(cell);
        }
        if self.open
            && let Some(fields) = self.fields.get(self.written - 1)
        {
            let is_first = self.fields_left.is_none();
            let left = self.fields_left.get_or_insert_with(|| fields.shared().into_iter());
            out.extend_from_slice(if is_first { b",\"fields\":{" } else { b"" });
            if let Some((name, value)) = left.next().zip(left.next()) {
                out.extend((!is_first).then_some(b','));
                write_string(out, &String::from_utf8_lossy(&name));
                out.push(b':');
                return Next::Text(value);
            }
            out.push(b'}');
            self.fields_left = None;
        }
        if take(&mut self.open) {
            let Record { seq, op, timestamp_ms, .. } = &self.records[self.written - 1];
            out.extend((!self.cells.is_empty()).then_some(b']'));
            for text in [",\"op\":\"", op.name(), "\",\"seq\":"] {
                out.extend_from_slice(text.as_bytes());
            }
            json::write_number(out, seq.0);
            out.extend_from_slice(b",\"timestamp_ms\":");
            json::write_number(out, *timestamp_ms);
            if let Some(time_ns) = self.times.get(self.written - 1) {
                let time = self.last_time.text(time_ns.unsigned_abs() / 1_000_000);
                for text in
                    [",\"time\":\"", time, "\",\"arrived\":\"", self.last_arrival.text(*timestamp_ms), "\""]
                {
                    out.extend_from_slice(text.as_bytes());
                }
            }
            self.senders.of(*seq).write_field(out);
            self.marks.get(seq).inspect(|mark| mark.write_field(out));
            out.push(b'}');
        } else if self.written == 0 {
            out.extend_from_slice(b"{\"records\":[");
        }
        let Some(Record { seq, op, key, value, .. }) = self.records.get_mut(self.written) else {
            return self.write_end(out);
        };
        out.extend_from_slice(if self.written > 0 { b",{" } else { b"{" });
        self.written += 1;
        self.open = true;
        if let Some(cells) = self.cells.get(self.written - 1) {
            self.cells_left = begin_cells(out, cells).into_iter();
            return self.cells_left.next().map_or(Next::More, Next::Text);
        }
        json::write_key(out, key);
        // An erased record has no value, like a tombstone.
        match (if self.marks.contains_key(seq) { Op::Delete } else { *op }, self.keys_only) {
            (Op::Delete, false) => out.extend_from_slice(b",\"value\":null"),
            (op, true) => json::write_value_bytes(out, op, value),
            (Op::Put, false) => {
                let is_text = without_blocking_others(value.len(), || is_utf8(value));
                // A clone would allocate for each value.
                return document::value(out, take(value), is_text);
            }
        }
        Next::More
    }
}
