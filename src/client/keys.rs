//! Writes and reads of keys.

use base::{
    options::{Condition, Consistency},
    wire::{self, IDEMPOTENCY_KEY},
};
use bytes::Bytes;
use hyper::{
    HeaderMap, Method,
    header::{self, HeaderValue},
};
use types::Seq;

use super::{
    Answer, BatchWritten, Client, ClientError, Head, Item, KeyPath, Page, Value, Version, Written, answers,
    as_json,
    error::{BAD_CALL, MAYBE_WRITTEN},
    grpc, kv_path, matching,
};

/// How a write is made.
#[derive(Clone, Debug, Default)]
pub struct WriteOptions {
    /// What must hold of the key's newest version, or the write fails with 412.
    pub condition: Option<Condition>,
    /// 1 to 128 bytes that name the request: sent again with the same content, it gets the first answer. Without one, the
    /// client numbers the write, so that no failover stores it twice.
    pub idempotency_key: Option<String>,
}

/// How a read is made.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions {
    /// How fresh it has to be; the server's default is linearizable.
    pub consistency: Option<Consistency>,
    /// The value as of this position, inclusive.
    pub at: Option<Seq>,
}

/// Which keys a scan gives. All bounds are bytes; [`Default`] is every key, from the first.
#[derive(Clone, Debug, Default)]
pub struct ScanQuery {
    /// Only keys that begin with this.
    pub prefix: Vec<u8>,
    /// From this key on, inclusive.
    pub start: Option<Vec<u8>>,
    /// Up to this key, exclusive.
    pub end: Option<Vec<u8>>,
    /// At most this many keys in the page (the server's default is 1,000, its maximum 10,000).
    pub limit: Option<usize>,
    /// Go on where a page before ended.
    pub cursor: Option<String>,
    /// Leave the values out.
    pub keys_only: bool,
    /// The ledger as it was at this position, inclusive. A cursor keeps the position of its first page.
    pub at: Option<Seq>,
}

/// The body of a batch.
#[derive(Clone, Debug)]
pub enum BatchBody {
    /// Binary frames; see [`Frames`](super::Frames).
    Frames(Bytes),
    /// One JSON object a line.
    Ndjson(Bytes),
}

impl Client {
    /// Writes a value.
    ///
    /// # Errors
    /// Whatever the server answers (412 when the condition fails), or no answer; see [`ClientError`].
    pub async fn put(
        &self,
        key: &[u8],
        value: Bytes,
        options: &WriteOptions,
    ) -> Result<Written, ClientError> {
        if self.is_grpc {
            return grpc::write(self, key, Some(value), options).await;
        }
        let headers = write_headers(options)?;
        let path = key_path(key)?;
        let answer = match &path {
            KeyPath::Raw(path) => self.send(Method::PUT, path, headers, value).await?,
            KeyPath::Json(path) => {
                self.send(Method::PUT, path, as_json(headers), answers::put_body(&value)).await?
            }
        };
        written(&answer, key, options)
    }

    /// Appends a tombstone. A key that was never written is no error.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn delete(&self, key: &[u8], options: &WriteOptions) -> Result<Written, ClientError> {
        if self.is_grpc {
            return grpc::write(self, key, None, options).await;
        }
        let path = key_path(key)?;
        let answer = self.send(Method::DELETE, path.as_str(), write_headers(options)?, Bytes::new()).await?;
        written(&answer, key, options)
    }

    /// Reads a value's bytes.
    ///
    /// # Errors
    /// 404 for a key that was never written or is deleted; otherwise as [`ClientError`] says.
    pub async fn get(&self, key: &[u8], options: &ReadOptions) -> Result<Value, ClientError> {
        let path = key_path(key)?;
        match &path {
            KeyPath::Raw(path) if !self.is_grpc => {
                let answer = self.read(Method::GET, path, options).await?;
                Ok(Value { seq: matching::seq(answer.seq_or_bad()?, options.at)?, bytes: answer.body })
            }
            _ => {
                let item = self.get_item(key, options).await?;
                Ok(Value { seq: item.seq, bytes: item.value.unwrap_or_default() })
            }
        }
    }

    /// Reads a record with its time, through the JSON API.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn get_item(&self, key: &[u8], options: &ReadOptions) -> Result<Item, ClientError> {
        if self.is_grpc {
            return matching::item(grpc::get(self, key, options).await?, key, options.at);
        }
        key_path(key)?;
        let item = answers::read_item(&self.read(Method::GET, &kv_path(key), options).await?.body)?;
        matching::item(item, key, options.at)
    }

    /// Asks whether a key has a value, and at which position, without fetching it.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn head(&self, key: &[u8], options: &ReadOptions) -> Result<Head, ClientError> {
        // For any other key, HEAD would give the length of a JSON document.
        if let KeyPath::Raw(path) = key_path(key)? {
            match self.read(Method::HEAD, &path, options).await {
                // Only a body tells an absent key from a proxy's 404.
                Err(error) if error.status() == Some(404) => {}
                answer => {
                    let answer = answer?;
                    let value_bytes =
                        answer.header(&header::CONTENT_LENGTH).and_then(|text| text.parse().ok());
                    return Ok(Head { seq: matching::seq(answer.seq_or_bad()?, options.at)?, value_bytes });
                }
            }
        }
        let item = self.get_item(key, options).await?;
        Ok(Head { seq: item.seq, value_bytes: item.value.map(|value| value.len() as u64) })
    }

    /// One page of live keys in key order. Pages of one cursor chain show one position of the ledger.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn scan(&self, query: &ScanQuery) -> Result<Page, ClientError> {
        let at = query.at.filter(|_| query.cursor.is_none());
        if self.is_grpc {
            return matching::page(grpc::scan(self, query, at).await?, query);
        }
        let mut path = self.read_of("/api/v1/kv");
        if let Some(at) = at {
            path.add("at", at.to_string().as_bytes());
        }
        if !query.prefix.is_empty() {
            path.add("prefix", &query.prefix);
        }
        if let Some(start) = &query.start {
            path.add("start", start);
        }
        if let Some(end) = &query.end {
            path.add("end", end);
        }
        if let Some(limit) = query.limit {
            path.add("limit", limit.to_string().as_bytes());
        }
        if let Some(cursor) = &query.cursor {
            path.add("cursor", cursor.as_bytes());
        }
        if query.keys_only {
            path.add("keys_only", b"true");
        }
        matching::page(answers::read_page(&self.get_bytes(&path.text).await?)?, query)
    }

    /// Versions of a key, newest first: at most `limit`, only those before `before`.
    ///
    /// # Errors
    /// 404 for a key that was never written; otherwise as [`ClientError`] says.
    pub async fn history(
        &self,
        key: &[u8],
        limit: Option<usize>,
        before: Option<Seq>,
    ) -> Result<Vec<Version>, ClientError> {
        if self.is_grpc {
            return matching::history(grpc::history(self, key, limit, before).await?, before);
        }
        key_path(key)?;
        let mut path = self.read_of(&format!("{}/history", kv_path(key)));
        if let Some(limit) = limit {
            path.add("limit", limit.to_string().as_bytes());
        }
        if let Some(before) = before {
            path.add("before", before.to_string().as_bytes());
        }
        let body = self.get_bytes(&path.text).await?;
        matching::named_key(&body, key)?;
        matching::history(answers::read_history(&body)?, before)
    }

    /// Commits many operations together, in order, with consecutive positions.
    ///
    /// # Errors
    /// 400 names the line or frame that is malformed (nothing is stored then); 413 says the body is larger
    /// than the server takes; otherwise as [`ClientError`] says.
    pub async fn batch(
        &self,
        body: BatchBody,
        idempotency_key: Option<&str>,
    ) -> Result<BatchWritten, ClientError> {
        let options = WriteOptions { condition: None, idempotency_key: idempotency_key.map(str::to_owned) };
        let mut headers = write_headers(&options)?;
        let (content_type, body) = match body {
            BatchBody::Frames(bytes) if self.is_grpc => {
                return grpc::batch(self, bytes, idempotency_key).await;
            }
            BatchBody::Frames(bytes) => (wire::FRAMES, bytes),
            BatchBody::Ndjson(bytes) => (wire::NDJSON, bytes),
        };
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        let answer = self.send(Method::POST, "/api/v1/batch", headers, body).await?;
        answers::read_batch(&answer.body, answer.replayed())
    }

    async fn read(&self, method: Method, path: &str, options: &ReadOptions) -> Result<Answer, ClientError> {
        let mut path = match options.consistency {
            None => self.read_of(path),
            consistency => self.clone().with_consistency(consistency).read_of(path),
        };
        if let Some(at) = options.at {
            path.add("at", at.to_string().as_bytes());
        }
        self.send(method, &path.text, HeaderMap::new(), Bytes::new()).await
    }
}

fn key_path(key: &[u8]) -> Result<KeyPath, ClientError> {
    // The other rules of keys are the server's to tell; an empty key would ask for another resource.
    if key.is_empty() {
        return Err(ClientError::local(BAD_CALL, "a key must have at least one byte"));
    }
    Ok(KeyPath::of(key))
}

pub(super) fn write_headers(options: &WriteOptions) -> Result<HeaderMap, ClientError> {
    let mut headers = HeaderMap::new();
    match options.condition {
        None => None,
        Some(Condition::Absent) => headers.insert(header::IF_NONE_MATCH, HeaderValue::from_static("*")),
        Some(Condition::Present) => headers.insert(header::IF_MATCH, HeaderValue::from_static("*")),
        Some(Condition::At(seq)) => {
            let tag = HeaderValue::try_from(format!("\"{seq}\""));
            tag.ok().and_then(|tag| headers.insert(header::IF_MATCH, tag))
        }
    };
    if let Some(key) = &options.idempotency_key {
        let value =
            HeaderValue::from_bytes(key.as_bytes()).ok().filter(|_| !key.is_empty()).ok_or_else(|| {
                ClientError::local(BAD_CALL, "an idempotency key must be 1 to 128 bytes of printable text")
            })?;
        headers.insert(IDEMPOTENCY_KEY, value);
    }
    Ok(headers)
}

fn written(answer: &Answer, key: &[u8], options: &WriteOptions) -> Result<Written, ClientError> {
    matching::named_key(&answer.body, key).map_err(|error| error.with_advice(MAYBE_WRITTEN))?;
    let seq = match answer.seq() {
        Some(seq) => seq,
        None => answers::read_seq(&answer.body)?,
    };
    matching::written(Written { seq, replayed: answer.replayed() }, options)
}
