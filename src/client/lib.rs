//! The HTTP client: typed calls over one pool of kept-alive HTTP/1.1 connections.
//!
//! Takes keys and values as bytes and speaks the public contract, nothing else. Of the server it borrows words only
//! (positions, conditions, consistencies, the spellings of `wire`), no code that runs there. This module does not
//! retry: whether a write may be sent twice is the caller's knowledge (see [`ClientError::is_outcome_unknown`] and
//! [`WriteOptions::idempotency_key`]). A [`Producer`] batches an application's events, and retries until each is stored.
//!
//! ```no_run
//! # mod scribe_ledger { pub use scribe_ledger_client as client; }
//! # async fn example() -> Result<(), scribe_ledger::client::ClientError> {
//! use scribe_ledger::client::{Client, ReadOptions, WriteOptions};
//!
//! let client = Client::new("http://127.0.0.1:8001")?;
//! let written = client.put(b"greeting", "hello".into(), &WriteOptions::default()).await?;
//! let value = client.get(b"greeting", &ReadOptions::default()).await?;
//! assert_eq!((value.seq, &value.bytes[..]), (written.seq, &b"hello"[..]));
//! # Ok(()) }
//! ```

mod answers;
mod connector;
mod consumer;
mod count;
mod credentials;
mod digests;
#[doc(hidden)]
pub mod endpoint;
pub mod error;
#[doc(hidden)]
pub mod etcd;
mod exchange;
mod failover;
mod grpc;
mod history;
mod key_proofs;
mod keys;
mod matching;
#[doc(hidden)]
pub mod oidc;
mod path;
mod producer;
mod records;
mod retention;
mod search;
mod slow;
mod spare;
mod stream;
mod stream_settings;
mod url;
mod watch;
mod writers;

use std::{
    io::Read,
    ops::Range,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

pub use ::search::query::{By, DateOrder, StreamSettings, View};
pub use base::tls::{ClientTls, TlsFiles};
use base::{
    options::Consistency,
    wire::{IDEMPOTENCY_REPLAYED, SCRIBE_SEQ},
};
use bytes::Bytes;
use flate2::read::GzDecoder;
use hyper::{
    HeaderMap, Method,
    header::{self, HeaderName, HeaderValue},
    http::response,
};
use hyper_util::client::legacy::connect::capture_connection;
use serde_json::Value as Json;
use types::Seq;

pub use self::{
    answers::{BatchWritten, Frames, Head, Item, Page, Value, Version, Written},
    consumer::{Consumer, EventBatch},
    count::{CountQuery, Counts, Series},
    credentials::{API_KEY_VARIABLE, find_api_key},
    error::ClientError,
    history::{HistoryLost, LossReason},
    keys::{BatchBody, ReadOptions, ScanQuery, WriteOptions},
    path::{KeyPath, is_reserved, kv_path},
    producer::{Producer, ProducerOptions, Spool},
    search::{Search, SearchQuery},
    stream::{EventPage, StreamInfo},
    url::{authority_of, is_https, split_url},
    watch::Watch,
};
use self::{
    connector::{Pool, pool},
    error::{BAD_ANSWER, BAD_CALL},
    failover::Failover,
};
#[doc(hidden)]
pub use self::{
    consumer::step::{Step, StepContent, StepQuery},
    digests::ProofQuery,
    key_proofs::{heads_path, read_heads},
    producer::Totals,
    records::RecordFilter,
    retention::Remains,
    search::{
        rows::Row,
        typed_rows::{Token, TypedRow, TypedRows},
    },
};

/// How long one call may take, from connecting to the answer's last byte, unless set otherwise.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// The largest answer that is taken into memory: the largest page of a scan in base64, with room.
const ANSWER_BYTES_MAX: usize = 256 << 20;

/// A connection pool to one server. Cheap to clone; clones share the pool.
#[derive(Clone, Debug)]
pub struct Client {
    http: Pool,
    tls: ClientTls,
    scheme: &'static str,
    authority: String,
    timeout: Duration,
    /// What each request says of who sends it; hidden where it would be shown.
    authorization: Option<HeaderValue>,
    /// How fresh a read has to be that does not say so itself.
    consistency: Option<Consistency>,
    /// All servers, where there are several.
    failover: Option<Failover>,
    /// Whether the calls that `scribe.v1` has are made by gRPC.
    is_grpc: bool,
    /// What every request carries.
    headers: Vec<(header::HeaderName, HeaderValue)>,
    /// What its reads have seen, if they are [in one history](Client::in_one_history).
    seen: Option<history::Seen>,
    /// None unless it is [reusing buffers](Client::reusing_buffers).
    spare: Option<spare::Spare>,
    /// The last `Scribe-Lost-Records` that an answer had.
    lost_records: Arc<AtomicU64>,
    /// Number the writes that have no idempotency key.
    writers: Arc<writers::Writers>,
}

/// The result of [`Client::fetch_or_redirect`].
#[doc(hidden)]
pub enum Fetched {
    Body(Bytes),
    /// The `Location` header.
    Redirect(String),
}

struct Answer {
    headers: HeaderMap,
    body: Bytes,
}

impl Answer {
    fn header(&self, name: &HeaderName) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    fn seq(&self) -> Option<Seq> {
        self.header(&SCRIBE_SEQ).and_then(|text| text.parse().ok()).map(Seq)
    }

    fn seq_or_bad(&self) -> Result<Seq, ClientError> {
        self.seq().ok_or_else(|| {
            ClientError::local(BAD_ANSWER, "the response has no Scribe-Seq header: is this a scribe-node?")
        })
    }

    fn replayed(&self) -> bool {
        self.header(&IDEMPOTENCY_REPLAYED) == Some("true")
    }
}

impl Client {
    /// A client of the server at `url`, `http://HOST:PORT` or `https://HOST:PORT`. Connects on the first call, and trusts
    /// the system's CAs.
    ///
    /// # Errors
    /// [`BAD_CALL`] with what is accepted, when the URL is not such a one.
    pub fn new(url: &str) -> Result<Self, ClientError> {
        Ok(Self {
            http: pool(&ClientTls::default(), false, None)?,
            tls: ClientTls::default(),
            scheme: if is_https(url) { "https" } else { "http" },
            authority: authority_of(url)?,
            timeout: TIMEOUT_DEFAULT,
            authorization: None,
            consistency: None,
            failover: None,
            is_grpc: false,
            headers: Vec::new(),
            seen: None,
            spare: None,
            lost_records: Arc::default(),
            writers: Arc::default(),
        })
    }

    /// The same client with other CAs, or a certificate of its own, for https; see [`TlsFiles`].
    ///
    /// # Errors
    /// [`BAD_CALL`] if TLS cannot be set up.
    pub fn with_tls(mut self, tls: &ClientTls) -> Result<Self, ClientError> {
        self.http = pool(tls, self.is_grpc, None)?;
        self.tls = tls.clone();
        Ok(self)
    }

    /// The same client with a key that it shows the server.
    ///
    /// # Errors
    /// [`BAD_CALL`] for text that is no key.
    pub fn with_api_key(mut self, key: &str) -> Result<Self, ClientError> {
        let bad = |why: &str| ClientError::local(BAD_CALL, format!("the API key: {why}"));
        base::access::key::check(key).map_err(bad)?;
        let mut value =
            HeaderValue::try_from(format!("Bearer {key}")).map_err(|error| bad(&error.to_string()))?;
        value.set_sensitive(true);
        self.authorization = Some(value);
        Ok(self)
    }

    /// The same client over HTTP/2. Keys, batches of frames, watches, seal and status go by gRPC, the rest as before.
    ///
    /// # Errors
    /// As [`Client::with_tls`].
    pub fn with_grpc(mut self) -> Result<Self, ClientError> {
        self.http = pool(&self.tls, true, None)?;
        self.is_grpc = true;
        Ok(self)
    }

    /// The same client with another bound on every call's time.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The same client whose reads are as fresh as this, where they do not say so themselves; `None` leaves it to the server.
    #[must_use]
    pub const fn with_consistency(mut self, consistency: Option<Consistency>) -> Self {
        self.consistency = consistency;
        self
    }

    /// `HOST:PORT` of the server; of several, of the one that is asked first.
    #[must_use]
    pub fn authority(&self) -> &str {
        match &self.failover {
            None => &self.authority,
            Some(servers) => &servers.first().1.authority,
        }
    }

    /// Ends the open segment and waits until it is a file; one past the last record that is sealed then.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn seal(&self) -> Result<Seq, ClientError> {
        if self.is_grpc {
            return grpc::seal(self).await;
        }
        let answer = self.send(Method::POST, "/api/v1/seal", HeaderMap::new(), Bytes::new()).await?;
        let document = answers::read_json(&answer.body)?;
        document["sealed"].as_u64().map(Seq).ok_or_else(|| {
            ClientError::local(
                BAD_ANSWER,
                format!("the response from {} is missing the sealed position", self.authority),
            )
        })
    }

    /// Tells the node that a backup of its first `records` records is taken, for its metrics.
    ///
    /// # Errors
    /// As [`Client::seal`].
    pub async fn note_backup(&self, records: Seq) -> Result<(), ClientError> {
        let body = format!("{{\"records\":{records}}}");
        self.send(Method::POST, "/api/v1/backups", HeaderMap::new(), body.into()).await.map(drop)
    }

    /// The node's status document.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn status(&self) -> Result<Json, ClientError> {
        if self.is_grpc {
            return grpc::status(self).await;
        }
        self.get_json("/api/v1/status").await
    }

    /// Whether the node is healthy; the error carries the server's reason when it is not.
    ///
    /// # Errors
    /// 503 when it is not healthy; otherwise as [`ClientError`] says.
    pub async fn health(&self) -> Result<Json, ClientError> {
        self.get_json("/api/v1/health").await
    }

    /// Whether the node serves reads, and takes writes: `{"status":"ok","writes":{"accepted":…,"reason":…}}`.
    ///
    /// # Errors
    /// As [`Client::health`].
    pub async fn readiness(&self) -> Result<Json, ClientError> {
        let mut ready = self.get_json("/readyz?verbose").await?;
        let mut readiness = serde_json::json!({ "status": ready["status"].take() });
        readiness["writes"] = ready["writes"].take();
        // "ok", or what is wrong and refuses nothing.
        readiness["clock"] = ready["checks"]["clock"].take();
        readiness["idempotency"] = ready["checks"]["idempotency"].take();
        readiness["integrity"] = ready["checks"]["integrity"].take();
        readiness["archive"] = ready["checks"]["archive"].take();
        Ok(readiness)
    }

    /// The cluster as this node sees it.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn cluster_status(&self) -> Result<Json, ClientError> {
        self.get_json("/api/v1/cluster/status").await
    }

    /// Any other JSON document of the server. `path` is encoded already and begins with a slash.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn get_json(&self, path: &str) -> Result<Json, ClientError> {
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCEPT, HeaderValue::from_static("application/json"));
        answers::read_json(&self.send(Method::GET, path, headers, Bytes::new()).await?.body)
    }

    /// Any other call that takes a JSON document and gives one. `path` as in [`Client::get_json`].
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn post_json(&self, path: &str, body: &Json) -> Result<Json, ClientError> {
        let body = Bytes::from(body.to_string());
        answers::read_json(&self.send(Method::POST, path, as_json(HeaderMap::new()), body).await?.body)
    }

    /// Removes what a path names, and is no key. `path` as in [`Client::get_json`].
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn delete_json(&self, path: &str) -> Result<Json, ClientError> {
        answers::read_json(&self.send(Method::DELETE, path, HeaderMap::new(), Bytes::new()).await?.body)
    }

    /// Any other answer as its bytes, such as `/checkpoint`. `path` as in [`Client::get_json`].
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn get_bytes(&self, path: &str) -> Result<Bytes, ClientError> {
        Ok(self.send(Method::GET, path, HeaderMap::new(), Bytes::new()).await?.body)
    }

    /// A part of an answer that never changes, such as a segment's file: these bytes of it and no others. `path` as in
    /// [`Client::get_json`].
    ///
    /// # Errors
    /// [`BAD_ANSWER`] when other bytes come; otherwise as [`ClientError`] says.
    pub async fn get_part(&self, path: &str, part: Range<u64>) -> Result<Bytes, ClientError> {
        let mut headers = HeaderMap::new();
        let bytes = format!("bytes={}-{}", part.start, part.end.saturating_sub(1));
        headers.extend(HeaderValue::try_from(bytes).ok().map(|bytes| (header::RANGE, bytes)));
        let answer = self.send(Method::GET, path, headers, Bytes::new()).await?;
        let begins = format!("bytes {}-", part.start);
        let is_it = answer.header(&header::CONTENT_RANGE).is_some_and(|range| range.starts_with(&begins));
        if is_it && answer.body.len() as u64 == part.end - part.start {
            return Ok(answer.body);
        }
        let what = format!("{} returned the wrong byte range of {path}", self.authority);
        Err(ClientError::local(BAD_ANSWER, what))
    }

    /// Sends something to a server that need not be a ledger's, and gives the status and the bytes of whatever it
    /// answers. `path` as in [`Client::get_json`].
    ///
    /// # Errors
    /// Only where nothing is answered, or more than `bytes_max`.
    pub async fn post(&self, path: &str, body: Bytes, bytes_max: usize) -> Result<(u16, Bytes), ClientError> {
        let (parts, body) = self
            .ask(Method::POST, path, HeaderMap::new(), body, bytes_max)
            .await
            .map_err(ClientError::without_node_hint)?;
        Ok((parts.status.as_u16(), body))
    }

    /// A GET with headers; gives whatever the server answers.
    #[doc(hidden)]
    pub async fn get_with(
        &self,
        path: &str,
        headers: HeaderMap,
        bytes_max: usize,
    ) -> Result<(response::Parts, Bytes), ClientError> {
        self.ask(Method::GET, path, headers, Bytes::new(), bytes_max).await
    }

    /// What a server that need not be a ledger's has at a path, without its gzip. `path` as in [`Client::get_json`].
    ///
    /// # Errors
    /// As [`ClientError`] says; [`BAD_ANSWER`] for more than `bytes_max`, and for what is no gzip.
    pub async fn fetch(&self, path: &str, bytes_max: usize) -> Result<Bytes, ClientError> {
        let (parts, body) = self.ask(Method::GET, path, HeaderMap::new(), Bytes::new(), bytes_max).await?;
        self.decoded(path, &parts, body, bytes_max)
    }

    /// As [`Client::fetch`], but a redirect is no error.
    #[doc(hidden)]
    pub async fn fetch_or_redirect(&self, path: &str, bytes_max: usize) -> Result<Fetched, ClientError> {
        let (parts, body) = self.ask(Method::GET, path, HeaderMap::new(), Bytes::new(), bytes_max).await?;
        match parts.headers.get(header::LOCATION).and_then(|value| str::from_utf8(value.as_bytes()).ok()) {
            Some(location) if parts.status.is_redirection() => Ok(Fetched::Redirect(location.to_owned())),
            _ => self.decoded(path, &parts, body, bytes_max).map(Fetched::Body),
        }
    }

    fn decoded(
        &self,
        path: &str,
        parts: &response::Parts,
        body: Bytes,
        bytes_max: usize,
    ) -> Result<Bytes, ClientError> {
        if !parts.status.is_success() {
            let retry_after = parts.headers.get(header::RETRY_AFTER).and_then(|value| value.to_str().ok());
            return Err(ClientError::from_answer(parts.status.as_u16(), retry_after, &body));
        }
        if parts.headers.get(header::CONTENT_ENCODING).is_none_or(|coding| coding != "gzip") {
            return Ok(body);
        }
        let mut plain = Vec::new();
        let read = GzDecoder::new(&body[..]).take(bytes_max as u64 + 1).read_to_end(&mut plain);
        match read.is_ok() && plain.len() <= bytes_max {
            true => Ok(plain.into()),
            false => Err(ClientError::local(
                BAD_ANSWER,
                format!("{} sent invalid gzip data for {path}", self.authority),
            )),
        }
    }

    /// Whatever a server answers.
    async fn ask(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
        bytes_max: usize,
    ) -> Result<(response::Parts, Bytes), ClientError> {
        let mut request = self.request(method, path, headers, body)?;
        let connection = capture_connection(&mut request);
        let exchange = async {
            let answer = self.dispatch(request).await.map_err(|error| self.no_answer(&error, false))?;
            // Behind a load balancer, the connection may be tied to a server that has failed. Retries would keep it open for ever.
            if answer.status().is_server_error()
                && let Some(connection) = &*connection.connection_metadata()
            {
                connection.poison();
            }
            let (parts, body) = answer.into_parts();
            Ok((parts, self.whole(body, bytes_max).await?))
        };
        self.exchange(exchange, false).await?
    }

    /// The path of a read, with what this client says of all of them.
    fn read_of(&self, path: &str) -> PathWithQuery {
        let mut path = PathWithQuery::new(path);
        if let Some(consistency) = self.consistency {
            path.add("consistency", consistency_name(consistency).as_bytes());
        }
        path
    }
}

/// Its name in a query.
#[must_use]
pub const fn consistency_name(consistency: Consistency) -> &'static str {
    match consistency {
        Consistency::Linearizable => "linearizable",
        Consistency::Lease => "lease",
        Consistency::Stale => "stale",
    }
}

fn as_json(mut headers: HeaderMap) -> HeaderMap {
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers
}

struct PathWithQuery {
    text: String,
    separator: char,
}

impl PathWithQuery {
    fn new(path: &str) -> Self {
        Self { text: path.to_owned(), separator: '?' }
    }

    fn add(&mut self, name: &str, value: &[u8]) {
        self.text.push(self.separator);
        self.separator = '&';
        self.text.push_str(name);
        self.text.push('=');
        path::encode_into(&mut self.text, value, false);
    }
}

#[cfg(test)]
mod tests;
