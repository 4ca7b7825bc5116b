//! Reading a range of records from `/api/v1/records` as NDJSON, resuming after a broken transfer.

use std::ops::Range;

use base::wire::{
    ERASED, EXPIRED, SCRIBE_END, SCRIBE_EXPIRED_BEFORE, SCRIBE_START, SCRIBE_TIME_MS, SCRIBE_TIME_OFFSET_MS,
};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::{HeaderMap, Method, Response, body::Incoming, header};
use proof::{
    evidence::{Bound, LINE_BYTES_MAX},
    stream_name::StreamName,
};
use types::{Seq, TimestampMs, time::LedgerTime};

use super::{
    ANSWER_BYTES_MAX, Client, PathWithQuery, answers,
    error::{BAD_ANSWER, BROKEN, ClientError, TIMED_OUT},
};

/// Most positions in one request. A filter that matches nothing keeps the server silent, so only the end of a request
/// shows progress.
const WINDOW_MAX: u64 = 1 << 22;

/// Timeouts shrink the window down to this.
const WINDOW_MIN: u64 = 1 << 12;

/// In the year 2200, so after every record.
const NEVER_MS: TimestampMs = 7_258_118_400_000;

/// Which records of a range are wanted.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct RecordFilter {
    pub stream: Option<StreamName>,
    pub prefix: Vec<u8>,
    /// Also matches with JSON escapes decoded.
    pub contains: Vec<u8>,
    /// The events of all streams that the caller may read, instead of `stream` and `prefix`.
    pub is_search: bool,
}

/// A transfer of records, begun by [`Client::record_lines`].
#[derive(Debug)]
#[doc(hidden)]
pub struct RecordLines<'a> {
    client: Client,
    filter: &'a RecordFilter,
    remaining: Range<u64>,
    window: u64,
    /// The open response, and the position at which it ends.
    response: Option<(Incoming, u64)>,
    /// The start of a line whose end has not come yet.
    partial_line: BytesMut,
    /// What has come and was not looked at yet.
    unread: Bytes,
    /// Whether the caller goes on behind expired events.
    accepts_removed: bool,
    /// Expired events before this position were left out.
    expired_before: Option<u64>,
}

impl Client {
    /// The positions from `since` (inclusive) to `until` (exclusive). `filter` only has to be within the caller's grants.
    #[doc(hidden)]
    pub async fn record_range(
        &self,
        filter: &RecordFilter,
        since: Option<Bound>,
        until: Option<Bound>,
    ) -> Result<Range<u64>, ClientError> {
        Ok(self.record_range_and_expiry(filter, since, until).await?.0)
    }

    /// As [`Client::record_range`], with the position before which events have expired, if the range begins before that.
    #[doc(hidden)]
    pub async fn record_range_and_expiry(
        &self,
        filter: &RecordFilter,
        since: Option<Bound>,
        until: Option<Bound>,
    ) -> Result<(Range<u64>, Option<u64>), ClientError> {
        let mut path = self.records_path(filter, since, until);
        path.add("limit", b"1");
        let response = match self.open_at_any(&path.text).await {
            // Without a record to read, none is refused.
            Err(error) if error.is_removed() => {
                self.open_at_any(&format!("{}&limit=0", self.records_path(filter, since, until).text)).await?
            }
            response => response?,
        };
        let position = |name| response.headers().get(name)?.to_str().ok()?.parse::<u64>().ok();
        let range = position(SCRIBE_START)
            .zip(position(SCRIBE_END))
            .map(|(start, end)| (start..end, position(SCRIBE_EXPIRED_BEFORE)));
        range.ok_or_else(|| ClientError::local(BAD_ANSWER, "the response lacks Scribe-Start or Scribe-End"))
    }

    /// One past the last record. `filter` only has to be within the caller's grants.
    #[doc(hidden)]
    pub async fn ledger_end(&self, filter: &RecordFilter) -> Result<Seq, ClientError> {
        // An empty range, so that the server reads no records.
        Ok(Seq(self.record_range(filter, Some(Bound::TimeMs(NEVER_MS)), None).await?.end))
    }

    /// The time that a record would get now, if the server knows it. `filter` only has to be within the caller's grants.
    #[doc(hidden)]
    pub async fn ledger_time(&self, filter: &RecordFilter) -> Result<Option<LedgerTime>, ClientError> {
        // An empty range, so that the server reads no records.
        let path = self.records_path(filter, Some(Bound::Seq(0)), Some(Bound::Seq(0)));
        let response = self.open_at_any(&path.text).await?;
        let header = |name| response.headers().get(name)?.to_str().ok();
        let offset_ms = header(SCRIBE_TIME_OFFSET_MS).and_then(|offset| offset.parse().ok());
        Ok(header(SCRIBE_TIME_MS).and_then(|now| Some(LedgerTime { now_ms: now.parse().ok()?, offset_ms })))
    }

    /// The records at the positions of `range` that pass `filter`. Erased ones come with their marks.
    #[doc(hidden)]
    pub fn record_lines<'a>(&'a self, filter: &'a RecordFilter, range: Range<u64>) -> RecordLines<'a> {
        RecordLines {
            client: self.for_reader(),
            filter,
            remaining: range,
            window: WINDOW_MAX,
            response: None,
            partial_line: BytesMut::new(),
            unread: Bytes::new(),
            accepts_removed: false,
            expired_before: None,
        }
    }

    fn records_path(
        &self,
        filter: &RecordFilter,
        since: Option<Bound>,
        until: Option<Bound>,
    ) -> PathWithQuery {
        let mut path = self.read_of("/api/v1/records");
        path.add("format", b"ndjson");
        path.add_bounds(since, until);
        if filter.is_search {
            path.add("query", br#"{stream=~".+"}"#);
            return path;
        }
        if let Some(stream) = &filter.stream {
            path.add("stream", stream.as_str().as_bytes());
        }
        if !filter.prefix.is_empty() {
            path.add("prefix", &filter.prefix);
        }
        path
    }

    /// Begins a GET at the first server that can answer it.
    async fn open_at_any(&self, path: &str) -> Result<Response<Incoming>, ClientError> {
        let Some(servers) = &self.failover else { return self.open(path).await };
        let mut failures = Vec::new();
        for _ in 0..servers.len() {
            let (number, server) = servers.first();
            match server.open(path).await {
                Err(error) if error.is_retryable() && error.status() != Some(429) => failures.push(error),
                answered => return answered,
            }
            servers.pass_over(number);
        }
        Err(ClientError::of_all(&failures))
    }

    async fn open(&self, path: &str) -> Result<Response<Incoming>, ClientError> {
        let request = self.request(Method::GET, path, HeaderMap::new(), Bytes::new())?;
        let response = self.exchange(self.dispatch(request), false).await?;
        let response = response.map_err(|error| self.no_answer(&error, false))?;
        if response.status().is_success() {
            self.note_seen_in(response.headers());
            return Ok(response);
        }
        let (parts, body) = response.into_parts();
        let body = self.exchange(self.whole(body, ANSWER_BYTES_MAX), false).await??;
        let retry_after = parts.headers.get(header::RETRY_AFTER).and_then(|value| value.to_str().ok());
        Err(ClientError::from_answer(parts.status.as_u16(), retry_after, &body))
    }
}

impl PathWithQuery {
    /// Adds the ends of a range, each as a position or a time.
    pub(super) fn add_bounds(&mut self, since: Option<Bound>, until: Option<Bound>) {
        for (bound, by_position, by_time) in [(since, "from", "since"), (until, "to", "until")] {
            match bound {
                Some(Bound::Seq(seq)) => self.add(by_position, seq.to_string().as_bytes()),
                Some(time) => self.add(by_time, time.to_string().as_bytes()),
                None => {}
            }
        }
    }
}

impl ClientError {
    /// Whether the call needed an event that has expired, or a value that was erased.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        [EXPIRED, ERASED].contains(&self.slug())
    }
}

impl RecordLines<'_> {
    /// Goes on behind a stream's expired events.
    #[must_use]
    #[doc(hidden)]
    pub const fn accepting_removed(mut self) -> Self {
        self.accepts_removed = true;
        self
    }

    /// Changes the next request so that it is not refused again, if the caller accepts that.
    async fn pass_removed(&mut self, refusal: ClientError) -> Result<(), ClientError> {
        if !self.accepts_removed || refusal.slug() != EXPIRED {
            return Err(refusal);
        }
        let (_, end) = self
            .client
            .record_range_and_expiry(self.filter, Some(Bound::Seq(self.remaining.start)), None)
            .await?;
        let end = end.filter(|end| self.remaining.start < *end).ok_or(refusal)?;
        self.expired_before = self.expired_before.max(Some(end));
        if self.filter.stream.is_some() {
            self.remaining.start = end.min(self.remaining.end);
        }
        Ok(())
    }

    /// The position before which the transfer has left out expired events, if it may have.
    #[doc(hidden)]
    pub const fn expired_before(&self) -> Option<u64> {
        self.expired_before
    }

    /// The positions that have not been read yet.
    #[doc(hidden)]
    pub fn remaining(&self) -> Range<u64> {
        self.remaining.clone()
    }

    /// Zero or more whole lines, or `None` at the end. After an error, the next call resumes behind the last line, at
    /// another server if there is one.
    #[doc(hidden)]
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        if self.remaining.is_empty() {
            return Ok(None);
        }
        let lines = self.read().await;
        if let Err(error) = &lines {
            self.partial_line.clear();
            self.unread.clear();
            if error.slug() == TIMED_OUT {
                self.window = (self.window / 32).max(WINDOW_MIN);
            }
            if let Some(servers) = &self.client.failover {
                servers.pass_over(servers.first().0);
            }
        }
        lines.map(Some)
    }

    async fn request(&mut self) -> Result<(Incoming, u64), ClientError> {
        let from = self.remaining.start;
        let to = self.remaining.end.min(from.saturating_add(self.window));
        let mut path = self.client.records_path(self.filter, Some(Bound::Seq(from)), Some(Bound::Seq(to)));
        path.add("erased", b"mark");
        if !self.filter.contains.is_empty() {
            path.add("contains", &self.filter.contains);
        }
        let response = self.client.open_at_any(&path.text).await?;
        if response.headers().get(SCRIBE_END).is_none_or(|end| *end != to.to_string()) {
            return Err(self.broken(&format!("the server has fewer than {to} records")));
        }
        let expired =
            response.headers().get(SCRIBE_EXPIRED_BEFORE).and_then(|end| end.to_str().ok()?.parse().ok());
        self.expired_before = self.expired_before.max(expired);
        Ok((response.into_body(), to))
    }

    async fn read(&mut self) -> Result<Bytes, ClientError> {
        let (mut body, end) = match self.response.take() {
            Some(response) => response,
            None => match self.request().await {
                Ok(response) => response,
                Err(error) => return self.pass_removed(error).await.map(|()| Bytes::new()),
            },
        };
        loop {
            if let Some(lines) = self.whole_lines()? {
                let last_line = memchr::memrchr(b'\n', &lines[..lines.len() - 1]).map_or(0, |at| at + 1);
                let last = answers::read_seq(&lines[last_line..])?.0;
                if !(self.remaining.start..end).contains(&last) {
                    return Err(ClientError::local(BAD_ANSWER, format!("record {last} was not requested")));
                }
                self.remaining.start = last + 1;
                self.response = Some((body, end));
                return Ok(lines);
            }
            let Some(frame) = self.client.exchange(body.frame(), false).await? else { break };
            self.unread =
                frame.map_err(|error| self.broken(&error.to_string()))?.into_data().unwrap_or_default();
        }
        if !self.partial_line.is_empty() {
            return Err(self.broken("the last line is incomplete"));
        }
        self.remaining.start = end;
        Ok(Bytes::new())
    }

    /// Takes lines from what has come. Only a line that came in several pieces is copied.
    fn whole_lines(&mut self) -> Result<Option<Bytes>, ClientError> {
        if self.partial_line.is_empty() {
            if let Some(newline) = memchr::memrchr(b'\n', &self.unread) {
                return Ok(Some(self.unread.split_to(newline + 1)));
            }
        } else if let Some(newline) = memchr::memchr(b'\n', &self.unread) {
            self.partial_line.extend_from_slice(&self.unread.split_to(newline + 1));
            return Ok(Some(self.partial_line.split().freeze()));
        }
        if self.partial_line.len() > LINE_BYTES_MAX {
            return Err(ClientError::local(BAD_ANSWER, "the response has a line longer than any record"));
        }
        self.partial_line.extend_from_slice(&std::mem::take(&mut self.unread));
        Ok(None)
    }

    fn broken(&self, why: &str) -> ClientError {
        let (server, seq) = (self.client.authority(), self.remaining.start);
        ClientError::local(
            BROKEN,
            format!("the transfer from {server} was interrupted at position {seq}: {why}"),
        )
    }
}
