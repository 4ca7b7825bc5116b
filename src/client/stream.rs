//! Appending events to a stream, reading them back page by page, and listing streams. All calls use HTTP, also in a gRPC client.

use base::wire;
use bytes::Bytes;
use hyper::{
    HeaderMap, Method,
    header::{CONTENT_TYPE, HeaderValue},
};
use proof::stream_name::StreamName;
use serde::Deserialize;
use serde_json::value::RawValue;
use types::{Record, Seq, TimestampMs, time::parse_time};

use super::{
    BatchWritten, Client, ClientError, Frames, WriteOptions, answers,
    error::{BAD_ANSWER, BAD_CALL},
    keys::write_headers,
    matching,
};

/// One page of a stream.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EventPage {
    /// The events, in order. A page before the last one may be empty.
    pub events: Vec<Record>,
    /// Where the next page begins; equal to `end` on the last page.
    pub next: Seq,
    /// One past the ledger's last record when the page was read.
    pub end: Seq,
}

/// A stream, with its first and its last event.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamInfo {
    /// Its name.
    pub stream: StreamName,
    /// The position of its first event.
    pub first_seq: Seq,
    /// The position of its last event.
    pub last_seq: Seq,
    /// When its first event arrived.
    pub first_timestamp_ms: TimestampMs,
    /// When its last event arrived.
    pub last_timestamp_ms: TimestampMs,
    /// Its events before this position have expired; 0 if none has.
    pub expired_before: Seq,
}

#[derive(Deserialize)]
struct RawStreams {
    streams: Vec<RawStream>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct RawStream {
    stream: String,
    first_seq: u64,
    last_seq: u64,
    first_time: String,
    last_time: String,
    expired_before: Option<u64>,
}

impl RawStream {
    fn info(&self) -> Option<StreamInfo> {
        Some(StreamInfo {
            stream: self.stream.parse().ok()?,
            first_seq: Seq(self.first_seq),
            last_seq: Seq(self.last_seq),
            first_timestamp_ms: parse_time(&self.first_time)?,
            last_timestamp_ms: parse_time(&self.last_time)?,
            expired_before: Seq(self.expired_before.unwrap_or(0)),
        })
    }
}

/// A page of `/api/v1/records`.
#[derive(Deserialize)]
pub(super) struct RawPage<R> {
    pub records: Vec<R>,
    pub next: u64,
    pub end: u64,
    #[serde(default)]
    pub without_time: u64,
    pub cursor: Option<String>,
    #[serde(default)]
    pub warnings: Vec<String>,
}

impl Client {
    /// Appends events to a stream, atomically and in order. Each event is stored byte for byte.
    ///
    /// # Errors
    /// [`BAD_CALL`] if `events` is empty; 413 if the request is too large; otherwise as [`ClientError`] says.
    pub async fn append_events(
        &self,
        stream: &StreamName,
        events: impl IntoIterator<Item = impl AsRef<[u8]>>,
        idempotency_key: Option<&str>,
    ) -> Result<BatchWritten, ClientError> {
        let mut frames = Frames::new();
        for event in events {
            frames.put(b"", event.as_ref())?;
        }
        let body = frames.into_bytes();
        if body.is_empty() {
            return Err(ClientError::local(BAD_CALL, "at least one event is required"));
        }
        let options = WriteOptions { condition: None, idempotency_key: idempotency_key.map(str::to_owned) };
        let mut headers = write_headers(&options)?;
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(wire::FRAMES));
        let answer = self.send(Method::POST, &format!("/api/v1/events/{stream}"), headers, body).await?;
        answers::read_batch(&answer.body, answer.replayed())
    }

    /// The cluster's id, which an API key that may only append can learn, too.
    #[doc(hidden)]
    pub async fn cluster_id(&self, stream: &StreamName) -> Result<Option<String>, ClientError> {
        let path = format!("/api/v1/events/{stream}");
        let answer = self.send(Method::GET, &path, HeaderMap::new(), Bytes::new()).await?;
        Ok(answer.header(&wire::SCRIBE_CLUSTER_ID).map(str::to_owned))
    }

    /// All streams that the caller may read.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn streams(&self) -> Result<Vec<StreamInfo>, ClientError> {
        self.list_streams(false).await
    }

    /// As [`Client::streams`], on a ledger with retention. Fails if the server cannot say what has expired.
    #[doc(hidden)]
    pub async fn streams_with_expiry(&self) -> Result<Vec<StreamInfo>, ClientError> {
        self.list_streams(true).await
    }

    async fn list_streams(&self, needs_expiry: bool) -> Result<Vec<StreamInfo>, ClientError> {
        let (mut streams, mut after) = (Vec::new(), None::<String>);
        loop {
            let mut path = self.read_of("/api/v1/events");
            if let Some(after) = &after {
                path.add("after", after.as_bytes());
            }
            let page: RawStreams =
                answers::parse("a request for streams", &self.get_slow(&path.text).await?.body)?;
            if needs_expiry && page.streams.iter().any(|stream| stream.expired_before.is_none()) {
                return Err(ClientError::local(
                    BAD_ANSWER,
                    "the list of streams does not say which events have expired",
                ));
            }
            let infos: Option<Vec<_>> = page.streams.iter().map(RawStream::info).collect();
            let infos = infos.filter(|_| page.next.is_none() || page.next != after);
            streams.extend(infos.ok_or_else(|| ClientError::local(BAD_ANSWER, "invalid list of streams"))?);
            after = page.next;
            if after.is_none() {
                return Ok(streams);
            }
        }
    }

    /// Reads up to `limit` (1 to 10,000) events of a stream, starting at position `from`. To find events by their
    /// content, use [`Client::search`]. A restore reuses positions, so to read on for long, use [`Client::consumer`].
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn read_events(
        &self,
        stream: &StreamName,
        from: Seq,
        limit: usize,
    ) -> Result<EventPage, ClientError> {
        let mut path = self.read_of("/api/v1/records");
        path.add("stream", stream.as_str().as_bytes());
        path.add("from", from.to_string().as_bytes());
        path.add("limit", limit.to_string().as_bytes());
        let answer = self.send(Method::GET, &path.text, HeaderMap::new(), Bytes::new()).await?;
        let page: RawPage<&RawValue> = serde_json::from_slice(&answer.body)
            .map_err(|error| ClientError::local(BAD_ANSWER, format!("invalid page of events: {error}")))?;
        let (prefix, mut next) = (stream.prefix(), Some(from));
        let events = page.records.iter().map(|record| {
            matching::record(answers::read_record(record.get().as_bytes())?, prefix, &mut next)
        });
        Ok(EventPage { events: events.collect::<Result<_, _>>()?, next: Seq(page.next), end: Seq(page.end) })
    }
}
