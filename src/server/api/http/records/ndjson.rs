//! `format=ndjson`: a whole range of records, one on each line, read while the client takes them.
//!
//! Every line has every field but `sender`, because DuckDB guesses its columns from the first lines. A failure breaks the transfer, so that
//! a part is never taken for the whole.
//!
//! Lines are written straight from the blocks that are read, and the next chunk is made while the last one is sent.

use std::{
    io,
    ops::{ControlFlow, Range},
    sync::Arc,
};

use axum::{body::Body, response::Response};
use base::{
    memory::{Budget, Reservation, Share},
    quota::{Claim, Holder},
    sender::{Sender, SenderRuns},
    wire::{NDJSON, SCRIBE_WITHOUT_TIME, json::write_string},
};
use bytes::Bytes;
use engine::read::{LentRecord, Record, detached, search::Hit};
use http_body_util::StreamBody;
use hyper::{
    HeaderMap,
    body::Frame,
    header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderValue, TRAILER, VARY},
};
use proof::retention::Removed;
use tokio::{task::JoinSet, time::Instant};
use types::{
    Op, Seq, TimestampMs,
    error::{Code, Error},
    time::{Iso, LastIso},
};

use super::{
    compress::Compressor,
    search::{PAGE_TIME_MAX, Search, split},
};
use crate::api::{
    app::{App, Reply},
    ops::{blocking::on_thread, cursor::Cursor, retention::Marks},
    response::{
        document::{Document, Next, Pieces},
        json,
        problem::Problem,
    },
};

/// Bytes of lines that are written in one turn on a blocking thread.
const TURN_BYTES: usize = 256 << 10;
/// A longer value is written in pieces.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// A search without a turn for large batches holds about so many bytes of hits while its client reads.
const SMALL_BATCH_BYTES: usize = 512 << 10;
/// The hits of its first batch, whose sizes are not known.
const FIRST_BATCH_HITS: u64 = 16;

/// Where the records of an answer come from.
pub enum Source {
    Cursor(Cursor),
    Search(Box<Search>),
}

impl Source {
    /// The positions that are still to be looked at.
    pub fn left(&self) -> Range<Seq> {
        match self {
            Self::Cursor(cursor) => cursor.left.clone(),
            Self::Search(search) => search.hits.left(),
        }
    }

    /// What follows the last line: how many events lacked the time field, if one was named.
    fn trailers(&self) -> Option<HeaderMap> {
        let Self::Search(search) = self else { return None };
        let without_time = (SCRIBE_WITHOUT_TIME, search.hits.without_time().into());
        search.has_time_field.then(|| HeaderMap::from_iter([without_time]))
    }
}

/// Streams at most `limit` records.
pub async fn reply(app: &App, holder: Holder, source: Source, limit: u64, request: &HeaderMap) -> Reply {
    // The connection may hold the rest of one chunk and the next, while a third is made.
    let mut buffers = app.memory().reservation(holder, Share::Downloads);
    // Other downloads may last for hours, so a wait would not help.
    if !buffers.try_cover(3 * TURN_BYTES + Compressor::memory_bytes(request)) {
        let why = "the node's memory budget (downloads) is used up by other downloads, perhaps this key's own: retry when one \
                   has ended";
        return Err(Error::new(buffers.refuse().code(), why).into());
    }
    let compressor =
        Compressor::accepted_by(request).map_err(|error| Error::io("starting compression", &error))?;
    let (coding, has_trailers) = (compressor.name(), source.trailers().is_some());
    let mut transfer = Transfer {
        has_trailers,
        source,
        limit,
        text: Vec::new(),
        lines: None,
        compressor: Some(compressor),
        budget: Arc::clone(app.memory()),
        holder,
        large_batches: None,
        small_batch_hits: FIRST_BATCH_HITS,
        _buffers: buffers,
    };
    // A failure of the first read still gets a status.
    let began = Instant::now();
    transfer.read().await?;
    while transfer.has_to_read() && began.elapsed() < PAGE_TIME_MAX {
        transfer.read().await?;
    }
    if let Source::Search(search) = &mut transfer.source {
        search.admission = None;
    }
    let chunks = futures_util::stream::try_unfold(transfer.ahead(), |mut ahead| async move {
        let Some(next) = ahead.join_next().await else { return Ok(None) };
        io::Result::Ok(next??.map(|(chunk, transfer)| (chunk, transfer.ahead())))
    });
    let mut response = Response::new(Body::new(StreamBody::new(chunks)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(NDJSON));
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    headers.extend(coding.map(|name| (CONTENT_ENCODING, HeaderValue::from_static(name))));
    headers.extend(has_trailers.then(|| (TRAILER, HeaderValue::from_name(SCRIBE_WITHOUT_TIME))));
    Ok(response)
}

struct Transfer {
    source: Source,
    /// Whether trailers are still to be sent.
    has_trailers: bool,
    /// How many more records may be read.
    limit: u64,
    /// Lines that are ready to be sent.
    text: Vec<u8>,
    /// The records that follow them.
    lines: Option<Pieces<Lines>>,
    /// None after the last chunk.
    compressor: Option<Compressor>,
    budget: Arc<Budget>,
    holder: Holder,
    /// Few downloads have this turn, or slow clients would hold all the memory for records.
    large_batches: Option<Claim>,
    small_batch_hits: u64,
    _buffers: Reservation,
}

/// A chunk, and the transfer that goes on behind it; none at the end.
type Chunk = Option<(Frame<Bytes>, Transfer)>;

impl Transfer {
    /// Whether nothing is ready to be sent, and there is more to read.
    fn has_to_read(&self) -> bool {
        self.text.is_empty() && self.lines.is_none() && self.limit > 0 && !self.source.left().is_empty()
    }

    async fn read(&mut self) -> Result<(), Problem> {
        if !self.has_to_read() {
            return Ok(());
        }
        let (mut times, mut marks) = (Vec::new(), Marks::new());
        let (records, senders) = match &mut self.source {
            Source::Cursor(cursor) => {
                let turn = cursor.fold(Turn { limit: self.limit, ..Turn::default() }, Turn::take).await?;
                (self.text, self.limit, marks) = (turn.text, turn.limit, turn.marks);
                (turn.kept, turn.senders)
            }
            Source::Search(search) => {
                if self.large_batches.is_none() {
                    self.large_batches = self.budget.large_batch_turns.try_take(self.holder, 1);
                }
                let limit = if self.large_batches.is_some() {
                    self.limit
                } else {
                    self.limit.min(self.small_batch_hits)
                };
                let hits = search.read(usize::try_from(limit).unwrap_or(usize::MAX)).await?;
                let bytes = |hit: &Hit| size_of_val(hit) + hit.record.key.len() + hit.record.value.len();
                if let Some(mean_bytes) = hits.iter().map(bytes).sum::<usize>().checked_div(hits.len()) {
                    self.small_batch_hits = (SMALL_BATCH_BYTES / mean_bytes).max(1) as u64;
                }
                self.limit -= hits.len() as u64;
                times = search.times(&hits);
                split(hits)
            }
        };
        self.lines = (!records.is_empty()).then(|| {
            Pieces::new(Lines {
                records: records.into_iter(),
                times: times.into_iter(),
                marks,
                senders,
                ..Lines::default()
            })
        });
        Ok(())
    }

    /// Makes the next chunk in a task of its own, which ends with the answer.
    fn ahead(self) -> JoinSet<io::Result<Chunk>> {
        let mut task = JoinSet::new();
        task.spawn(self.next());
        task
    }

    async fn next(mut self) -> io::Result<Chunk> {
        let Some(mut compressor) = self.compressor.take() else {
            let trailers = self.source.trailers().filter(|_| std::mem::take(&mut self.has_trailers));
            return Ok(trailers.map(|trailers| (Frame::trailers(trailers), self)));
        };
        while self.has_to_read() {
            // An export that has begun waits for memory as long as it takes.
            if let Err(problem) = self.read().await
                && problem.slug() != Code::Overloaded.slug()
            {
                base::warn!(
                    next = self.source.left().start.0,
                    reason = problem.detail(),
                    "record export failed"
                );
                return Err(io::Error::other(problem.detail()));
            }
        }
        let text = std::mem::take(&mut self.text);
        if text.is_empty() && self.lines.is_none() {
            return Ok(Some((Frame::data(compressor.finish()?.into()), self)));
        }
        if !text.is_empty() && matches!(compressor, Compressor::Identity) {
            self.compressor = Some(compressor);
            return Ok(Some((Frame::data(text.into()), self)));
        }
        let (budget, holder) = (Arc::clone(&self.budget), self.holder);
        let turn = on_thread(&budget, holder, move || {
            let text = match &mut self.lines {
                Some(lines) if text.is_empty() => lines.next(TURN_BYTES, usize::MAX),
                _ => text,
            };
            let chunk = compressor.compress(text)?;
            self.lines.take_if(|lines| lines.is_over());
            self.compressor = Some(compressor);
            Ok(Some((Frame::data(chunk.into()), self)))
        });
        turn.await.map_err(io::Error::other)?
    }
}

/// What one read has made of its records.
#[derive(Clone, Default)]
struct Turn {
    text: Vec<u8>,
    /// The records from the first long value on, which are still to be written.
    kept: Vec<Record>,
    /// The senders of `kept`.
    senders: SenderRuns,
    marks: Marks,
    /// How many more records may be taken.
    limit: u64,
    time: LastIso,
}

impl AsMut<[Record]> for Turn {
    fn as_mut(&mut self) -> &mut [Record] {
        &mut self.kept
    }
}

impl Turn {
    fn take(&mut self, record: &LentRecord<'_>) -> ControlFlow<()> {
        let LentRecord { seq, op, timestamp_ms, key, value, sender, ends_block, .. } = *record;
        if value.len() > INLINE_BYTES_MAX || record.removed.is_some() || !self.kept.is_empty() {
            self.marks.extend(record.removed.and_then(Removed::mark).map(|mark| (seq, mark)));
            self.kept.push(detached(record));
            self.senders.push(seq, sender);
        } else {
            if self.text.is_empty() {
                self.text.reserve_exact(TURN_BYTES + INLINE_BYTES_MAX);
            }
            write_head(&mut self.text, seq, op, (None, timestamp_ms), key, &mut self.time);
            write_rest(&mut self.text, op, value);
            end_line(&mut self.text, sender);
        }
        self.limit -= 1;
        let bytes_max = if ends_block { TURN_BYTES - TURN_BYTES / 8 } else { TURN_BYTES };
        if self.limit == 0 || self.text.len() >= bytes_max {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

/// Records among which are long values.
#[derive(Default)]
struct Lines {
    records: std::vec::IntoIter<Record>,
    /// Their own times, in a search by time.
    times: std::vec::IntoIter<i64>,
    senders: SenderRuns,
    marks: Marks,
    /// The record whose value was begun, and the fields that follow that value.
    open: Option<(Seq, &'static [u8])>,
    time: LastIso,
}

impl Document for Lines {
    fn write(&mut self, out: &mut Vec<u8>) -> Next {
        if let Some((seq, fields)) = self.open.take() {
            out.extend_from_slice(fields);
            end_line(out, self.senders.of(seq));
        }
        let Some(Record { seq, op, timestamp_ms, key, value }) = self.records.next() else {
            return Next::End;
        };
        write_head(out, seq, op, (self.times.next(), timestamp_ms), &key, &mut self.time);
        if let Some(mark) = self.marks.get(&seq) {
            write_rest(out, Op::Delete, &[]);
            self.senders.of(seq).write_field(out);
            mark.write_field(out);
            out.extend_from_slice(b"}\n");
            Next::More
        } else if value.len() <= INLINE_BYTES_MAX {
            write_rest(out, op, &value);
            end_line(out, self.senders.of(seq));
            Next::More
        } else if str::from_utf8(&value).is_ok() {
            self.open = Some((seq, AFTER_TEXT));
            Next::Text(value)
        } else {
            out.extend_from_slice(BEFORE_BASE64);
            self.open = Some((seq, b""));
            Next::Base64(value)
        }
    }
}

const AFTER_TEXT: &[u8] = br#","value_b64":null"#;
const BEFORE_BASE64: &[u8] = br#"null,"value_b64":"#;

/// Writes a line up to its value.
fn write_head(
    out: &mut Vec<u8>,
    seq: Seq,
    op: Op,
    (own_ns, timestamp_ms): (Option<i64>, TimestampMs),
    key: &[u8],
    time: &mut LastIso,
) {
    out.extend_from_slice(br#"{"seq":"#);
    json::write_number(out, seq.0);
    out.extend_from_slice(br#","time":""#);
    if let Some(own_ns) = own_ns {
        out.extend_from_slice(
            format!(r#"{}","arrived":""#, Iso(own_ns.unsigned_abs() / 1_000_000)).as_bytes(),
        );
    }
    out.extend_from_slice(time.text(timestamp_ms).as_bytes());
    out.extend_from_slice(br#"","op":""#);
    out.extend_from_slice(op.name().as_bytes());
    out.extend_from_slice(br#"","key":"#);
    if let Ok(key) = str::from_utf8(key) {
        write_string(out, key);
        out.extend_from_slice(br#","key_b64":null,"value":"#);
    } else {
        out.extend_from_slice(br#"null,"key_b64":""#);
        json::write_base64(out, key);
        out.extend_from_slice(br#"","value":"#);
    }
}

fn end_line(out: &mut Vec<u8>, sender: Sender<'_>) {
    sender.write_field(out);
    out.extend_from_slice(b"}\n");
}

/// Writes the fields `value` and `value_b64`, from the value on.
fn write_rest(out: &mut Vec<u8>, op: Op, value: &[u8]) {
    match str::from_utf8(value) {
        _ if op == Op::Delete => out.extend_from_slice(b"null"),
        Ok(text) => write_string(out, text),
        Err(_) => {
            out.extend_from_slice(BEFORE_BASE64);
            out.push(b'"');
            json::write_base64(out, value);
            return out.push(b'"');
        }
    }
    out.extend_from_slice(AFTER_TEXT);
}
