//! The client's calls over `scribe.v1`. They share [`Client`]'s connections, timeouts and failover.

use std::collections::VecDeque;

use base::{
    options::{Condition, Consistency},
    wire::{
        SCRIBE_CURSOR, SCRIBE_PARTS_AT, SCRIBE_REASON,
        grpc::{
            MEDIA_TYPE, Message, PREFIX_BYTES, SCRIBE_PROBLEM, SCRIBE_STATUS, frame,
            scribe::{self as pb, condition::Kind},
            take_message,
        },
    },
};
use bytes::{Bytes, BytesMut};
use hyper::{
    HeaderMap, Method,
    header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER, TE},
};
use serde_json::{Value as Json, json};
use tonic::{Code, Status};
use types::{Op, Record, Seq};

use super::{
    ANSWER_BYTES_MAX, BatchWritten, Client, ClientError, Item, Page, ReadOptions, ScanQuery, Version,
    WriteOptions, Written, answers, error::BAD_ANSWER, matching,
};

const PUT: &str = "/scribe.v1.Kv/Put";
const DELETE: &str = "/scribe.v1.Kv/Delete";
const BATCH: &str = "/scribe.v1.Kv/Batch";
pub(super) const WATCH: &str = "/scribe.v1.Kv/Watch";
/// A history is as long as one page of HTTP, which may take several of gRPC's.
const HISTORY_LIMIT_DEFAULT: usize = 1_000;
const HISTORY_BYTES_MAX: usize = 8 << 20;
/// The methods that append to the ledger.
pub(super) const WRITES: [&str; 3] = [PUT, DELETE, BATCH];

impl ClientError {
    /// The error in the trailers of a gRPC call, with the status and slug that HTTP would give; none without one.
    #[must_use]
    pub fn from_trailers(trailers: &HeaderMap) -> Option<Self> {
        let status = Status::from_header_map(trailers).filter(|status| status.code() != Code::Ok)?;
        let text = |name| trailers.get(name).and_then(|value| value.to_str().ok());
        let document = json!({
            "type": text(SCRIBE_PROBLEM),
            "detail": status.message(),
            "reason": text(SCRIBE_REASON),
            "parts_at": text(SCRIBE_PARTS_AT).and_then(|seq| seq.parse::<u64>().ok()),
            "cursor": text(SCRIBE_CURSOR),
        });
        // Without the ledger's trailers the error is a proxy's, and the outcome of a write is unknown.
        let http = text(SCRIBE_STATUS).and_then(|status| status.parse().ok()).unwrap_or(502);
        Some(Self::from_answer(http, text(RETRY_AFTER), document.to_string().as_bytes()))
    }
}

pub(super) fn headers() -> HeaderMap {
    HeaderMap::from_iter([
        (CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE)),
        (TE, HeaderValue::from_static("trailers")),
    ])
}

pub(super) fn decode<M: Message + Default>(message: Bytes) -> Result<M, ClientError> {
    M::decode(message).map_err(|error| ClientError::local(BAD_ANSWER, error.to_string()))
}

async fn call<M: Message + Default>(client: &Client, path: &str, request: Bytes) -> Result<M, ClientError> {
    let answer = client.send(Method::POST, path, headers(), request).await?.body;
    match answer.split_first_chunk::<PREFIX_BYTES>() {
        Some(([0, len @ ..], message)) if u32::from_be_bytes(*len) as usize == message.len() => {
            decode(answer.slice(PREFIX_BYTES..))
        }
        _ => Err(ClientError::local(
            BAD_ANSWER,
            "expected exactly one gRPC message in the response: is this a scribe-node?",
        )),
    }
}

fn consistency(consistency: Option<Consistency>) -> i32 {
    i32::from(match consistency {
        None | Some(Consistency::Linearizable) => pb::Consistency::Linearizable,
        Some(Consistency::Lease) => pb::Consistency::Lease,
        Some(Consistency::Stale) => pb::Consistency::Stale,
    })
}

fn limit(limit: Option<usize>) -> u32 {
    limit.map_or(0, |limit| u32::try_from(limit).unwrap_or(u32::MAX))
}

fn item(pb::Record { key, value, seq, timestamp_ms, .. }: pb::Record, keys_only: bool) -> Item {
    Item { key, value: (!keys_only).then_some(value), seq: Seq(seq), timestamp_ms: Some(timestamp_ms) }
}

/// Puts a value, or deletes the key without one.
pub(super) async fn write(
    client: &Client,
    key: &[u8],
    value: Option<Bytes>,
    options: &WriteOptions,
) -> Result<Written, ClientError> {
    let key = Bytes::copy_from_slice(key);
    let idempotency_key = options.idempotency_key.clone().unwrap_or_default();
    let condition = options.condition.map(|condition| pb::Condition {
        kind: Some(match condition {
            Condition::Absent => Kind::Exists(false),
            Condition::Present => Kind::Exists(true),
            Condition::At(seq) => Kind::Seq(seq),
        }),
    });
    let (path, request) = match value {
        Some(value) => {
            (PUT, frame(&pb::PutRequest { key, value, condition, idempotency_key, receipt: None }))
        }
        None => (DELETE, frame(&pb::DeleteRequest { key, condition, idempotency_key, receipt: None })),
    };
    let pb::WriteResponse { seq, replayed, .. } = call(client, path, request).await?;
    matching::written(Written { seq: Seq(seq), replayed }, options)
}

pub(super) async fn get(client: &Client, key: &[u8], options: &ReadOptions) -> Result<Item, ClientError> {
    let request = pb::GetRequest {
        key: Bytes::copy_from_slice(key),
        consistency: consistency(options.consistency.or(client.consistency)),
        at: options.at.map(|at| at.0),
    };
    Ok(item(call(client, "/scribe.v1.Kv/Get", frame(&request)).await?, false))
}

pub(super) async fn scan(client: &Client, query: &ScanQuery, at: Option<Seq>) -> Result<Page, ClientError> {
    let request = pb::ScanRequest {
        prefix: query.prefix.clone().into(),
        start: query.start.clone().map(Bytes::from),
        end: query.end.clone().map(Bytes::from),
        limit: limit(query.limit),
        cursor: query.cursor.clone().unwrap_or_default(),
        keys_only: query.keys_only,
        consistency: consistency(client.consistency),
        at: at.map(|at| at.0),
        seen: client.seen_to_send(),
    };
    let pb::ScanResponse { items, next_cursor, seen } =
        call(client, "/scribe.v1.Kv/Scan", frame(&request)).await?;
    client.note_seen(Some(seen));
    let items = items.into_iter().map(|record| item(record, query.keys_only)).collect();
    Ok(Page { items, next_cursor: Some(next_cursor).filter(|cursor| !cursor.is_empty()) })
}

pub(super) async fn history(
    client: &Client,
    key: &[u8],
    at_most: Option<usize>,
    before: Option<Seq>,
) -> Result<Vec<Version>, ClientError> {
    let client = &client.for_reader();
    let mut request = pb::HistoryRequest {
        key: Bytes::copy_from_slice(key),
        limit: limit(at_most.or(Some(HISTORY_LIMIT_DEFAULT))),
        before: before.map(|before| before.0),
        keys_only: false,
        consistency: consistency(client.consistency),
        seen: client.seen_to_send(),
    };
    let (mut versions, mut bytes) = (Vec::new(), 0);
    loop {
        let page: pb::HistoryResponse = match call(client, "/scribe.v1.Kv/History", frame(&request)).await {
            // As over HTTP, the versions end before an erased one.
            Err(error) if error.is_removed() && !versions.is_empty() => break,
            page => page?,
        };
        bytes += page.encoded_len();
        request.limit = request.limit.saturating_sub(limit(Some(page.versions.len())));
        request.before = page.next_before;
        client.note_seen(Some(page.seen));
        request.seen = client.seen_to_send();
        versions.extend(page.versions);
        if request.before.is_none() || request.limit == 0 || bytes >= HISTORY_BYTES_MAX {
            break;
        }
    }
    let version = |Record { seq, op, timestamp_ms, value, .. }| Version {
        seq,
        op,
        timestamp_ms: Some(timestamp_ms),
        value: (op == Op::Put).then_some(value),
    };
    Ok(versions.into_iter().map(Record::from).map(version).collect())
}

pub(super) async fn batch(
    client: &Client,
    frames: Bytes,
    idempotency_key: Option<&str>,
) -> Result<BatchWritten, ClientError> {
    let idempotency_key = idempotency_key.unwrap_or_default().to_owned();
    let request = frame(&pb::BatchRequest { idempotency_key, frames, ..Default::default() });
    let pb::BatchResponse { first_seq, last_seq, count, replayed, .. } = call(client, BATCH, request).await?;
    Ok(BatchWritten { first_seq: Seq(first_seq), last_seq: Seq(last_seq), count, replayed })
}

pub(super) async fn seal(client: &Client) -> Result<Seq, ClientError> {
    let pb::SealResponse { sealed } =
        call(client, "/scribe.v1.Ledger/Seal", frame(&pb::SealRequest {})).await?;
    Ok(Seq(sealed))
}

pub(super) async fn status(client: &Client) -> Result<Json, ClientError> {
    let pb::StatusResponse { json, .. } =
        call(client, "/scribe.v1.Cluster/Status", frame(&pb::StatusRequest {})).await?;
    answers::read_json(json.as_bytes())
}

pub(super) fn watch_request(from: Option<Seq>, prefix: &[u8], seen: Option<String>) -> Bytes {
    frame(&pb::WatchRequest {
        from: from.map(|from| from.0),
        prefix: Bytes::copy_from_slice(prefix),
        consistency: 0,
        seen,
    })
}

/// What a watch has received and not handed out yet.
#[derive(Debug, Default)]
pub(super) struct Received {
    bytes: BytesMut,
    pub records: VecDeque<Record>,
    /// Where to resume once `records` is empty.
    pub next: Option<Seq>,
}

impl Received {
    /// Gives the cursor behind the last whole message.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<Option<String>, ClientError> {
        if self.bytes.len() > ANSWER_BYTES_MAX {
            return Err(ClientError::local(
                BAD_ANSWER,
                "a message in the watch stream exceeds the size limit",
            ));
        }
        self.bytes.extend_from_slice(chunk);
        let mut newest = None;
        while let Some(message) = take_message(&mut self.bytes) {
            let pb::WatchResponse { records, next, seen } = decode(message)?;
            self.records.extend(records.into_iter().map(Record::from));
            (self.next, newest) = (Some(Seq(next)), Some(seen));
        }
        Ok(newest)
    }
}
