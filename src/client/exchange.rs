//! One request and its answer: the deadline, and what to say when no answer comes.

use std::{error::Error as _, pin::Pin, sync::atomic::Ordering::Relaxed};

use base::{
    tls::explain_to_client,
    wire::{IDEMPOTENCY_KEY, SCRIBE_LOST_RECORDS},
};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{HeaderMap, Method, Request, Uri, body::Incoming, header};
use hyper_util::client::legacy;

use super::{
    ANSWER_BYTES_MAX, Answer, Client, ClientError,
    error::{BAD_CALL, BROKEN, MAYBE_WRITTEN, TIMED_OUT, UNREACHABLE},
    grpc,
    spare::Spare,
};

impl Client {
    /// Sends, takes the whole answer, and turns everything but 2xx into an error.
    ///
    /// The future is boxed: an `async fn` would be compiled again in each crate that awaits it.
    pub(super) fn send<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Pin<Box<dyn Future<Output = Result<Answer, ClientError>> + Send + 'a>> {
        if writes_records(&method, path) && !headers.contains_key(IDEMPOTENCY_KEY) {
            return Box::pin(self.send_numbered(method, path, headers, body));
        }
        match &self.failover {
            None => Box::pin(self.send_alone(method, path, headers, body)),
            Some(servers) => {
                Box::pin(async move { servers.send(method, path, headers, body, &mut Vec::new()).await })
            }
        }
    }

    /// Hands a request to the pool. Never inlined, so that hyper's client is compiled in this crate only.
    #[inline(never)]
    pub(super) fn dispatch(&self, request: Request<Full<Bytes>>) -> legacy::ResponseFuture {
        self.http.request(request)
    }

    /// How many records the ledger has lost, if they may have changed an answer to this client; else 0. A ledger that was restored
    /// with `--skip-damaged` cannot know which keys and streams its lost records had.
    #[must_use]
    pub fn lost_records(&self) -> u64 {
        self.lost_records.load(Relaxed)
    }

    /// As [`Client::send`], to one server.
    pub(super) async fn send_alone(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<Answer, ClientError> {
        let writes = writes_records(&method, path);
        let request = self.request(method, path, headers, body)?;
        let exchange = async {
            let answer = self.dispatch(request).await.map_err(|error| self.no_answer(&error, writes))?;
            let (parts, body) = answer.into_parts();
            let body = self.whole(body, ANSWER_BYTES_MAX).await;
            Ok((parts, body.map_err(|error| if writes { error.with_advice(MAYBE_WRITTEN) } else { error })?))
        };
        let (parts, body) = self.exchange(exchange, writes).await??;
        if let Some(lost) =
            parts.headers.get(SCRIBE_LOST_RECORDS).and_then(|lost| lost.to_str().ok()?.parse().ok())
        {
            self.lost_records.store(lost, Relaxed);
        }
        if let Some(error) = ClientError::from_trailers(&parts.headers) {
            return Err(error);
        }
        if parts.status.is_success() {
            self.note_seen_in(&parts.headers);
            return Ok(Answer { headers: parts.headers, body });
        }
        let retry_after = parts.headers.get(header::RETRY_AFTER).and_then(|value| value.to_str().ok());
        Err(ClientError::from_answer(parts.status.as_u16(), retry_after, &body))
    }

    pub(super) fn request(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<Request<Full<Bytes>>, ClientError> {
        let uri = Uri::builder()
            .scheme(self.scheme)
            .authority(self.authority.as_str())
            .path_and_query(path)
            .build()
            .map_err(|error| ClientError::local(BAD_CALL, format!("invalid request path: {error}")))?;
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = method;
        *request.uri_mut() = uri;
        *request.headers_mut() = headers;
        request.headers_mut().extend(self.headers.iter().cloned());
        self.show_seen(request.headers_mut());
        if let Some(authorization) = &self.authorization {
            request.headers_mut().insert(header::AUTHORIZATION, authorization.clone());
        }
        Ok(request)
    }

    /// The whole body of an answer.
    pub(super) async fn whole(&self, body: Incoming, bytes_max: usize) -> Result<Bytes, ClientError> {
        let mut body = Limited::new(body, bytes_max);
        let mut whole = self.spare.as_ref().map(Spare::take).unwrap_or_default();
        // Each frame is copied as it arrives, so hyper reuses its read buffer. `collect` would hold the answer twice.
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| {
                ClientError::local(
                    BROKEN,
                    format!("the response from {} was interrupted: {error}", self.authority),
                )
            })?;
            if let Some(data) = frame.data_ref() {
                whole.extend_from_slice(data);
            }
        }
        let whole = Bytes::from(whole);
        self.spare.iter().for_each(|spare| spare.keep(&whole));
        Ok(whole)
    }

    /// Waits for an answer as long as this client does; `writes` says whether it is one to a write.
    pub(super) async fn exchange<T>(
        &self,
        answer: impl Future<Output = T>,
        writes: bool,
    ) -> Result<T, ClientError> {
        tokio::time::timeout(self.timeout, answer).await.map_err(|_| {
            let then = match writes {
                true => {
                    "A write may or may not have happened; increase the timeout, or retry with the same idempotency key"
                }
                false => "Increase the timeout, or retry",
            };
            let message = format!(
                "timed out: no answer from {} within {} s. The node may be overloaded or without a quorum. {then}",
                self.authority,
                self.timeout.as_secs_f64(),
            );
            ClientError::local(TIMED_OUT, message)
        })
    }

    pub(super) fn no_answer(&self, error: &legacy::Error, writes: bool) -> ClientError {
        // The outermost error only says "client error (Connect)"; the innermost one says why.
        let mut cause = String::new();
        let mut source = error.source();
        while let Some(inner) = source {
            cause = inner.to_string();
            source = inner.source();
        }
        let url = format!("{}://{}", self.scheme, self.authority);
        if let Some(why) = explain_to_client(error) {
            return ClientError::local(UNREACHABLE, format!("cannot connect to {url}: {why}"));
        }
        if error.is_connect() {
            if cause.contains("InvalidContentType") {
                cause = "the server does not speak TLS; try http://".to_owned();
            }
            let message = format!("cannot connect to {url} ({cause}): is scribe-node running at {url}?");
            return ClientError::local(UNREACHABLE, message);
        }
        let then = if writes { "; a write may or may not have happened" } else { "" };
        let message = format!(
            "the connection to {} was lost before a response arrived ({cause}){then}",
            self.authority
        );
        ClientError::local(BROKEN, message)
    }
}

/// Whether a call appends to the ledger, so that it is told apart whether it has happened.
pub(super) fn writes_records(method: &Method, path: &str) -> bool {
    matches!(*method, Method::PUT | Method::DELETE)
        || path == "/api/v1/batch"
        || (*method == Method::POST && path.starts_with("/api/v1/events/"))
        || grpc::WRITES.contains(&path)
}
