//! HTTP/2: a connection, and one exchange on it. Frames and flow control are the `h2` crate's.

use std::{future::poll_fn, io};

use base::tls::Stream;
use bytes::Bytes;
use h2::client::{Connection, ResponseFuture, SendRequest};
use http::{HeaderMap, Request, response::Parts};

/// What the server may send before we take it: values come as fast as the socket gives them.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// Answers to writes and errors are kept; values are only counted.
const ANSWER_BYTES_KEPT: usize = 64 << 10;

/// A whole answer.
pub struct Answer {
    pub parts: Parts,
    /// As much of the body as is kept.
    pub body: Vec<u8>,
    pub body_bytes: usize,
    pub trailers: Option<HeaderMap>,
}

/// Why there is no answer.
#[derive(Debug)]
pub struct Failure {
    pub kind: String,
    pub never_begun: bool,
}

impl Failure {
    fn of(error: &h2::Error, never_begun: bool) -> Self {
        let kind = match (error.get_io(), error.reason()) {
            (Some(io), _) => format!("connection: {}", io.kind()),
            (None, Some(reason)) => format!("http2: {}", reason.description()),
            (None, None) => format!("http2: {error}"),
        };
        let refused = error.is_reset() && error.reason() == Some(h2::Reason::REFUSED_STREAM);
        Self { kind, never_begun: never_begun || refused }
    }
}

/// Begins to speak HTTP/2. The connection has to be polled for as long as it is used.
pub async fn handshake(stream: Stream) -> io::Result<(SendRequest<Bytes>, Connection<Stream, Bytes>)> {
    let mut builder = h2::client::Builder::new();
    builder
        .enable_push(false)
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    builder.handshake(stream).await.map_err(io::Error::other)
}

/// Sends a request and takes its answer.
pub async fn exchange(
    sender: SendRequest<Bytes>,
    request: Request<()>,
    body: Bytes,
) -> Result<Answer, Failure> {
    let mut sender = sender.ready().await.map_err(|error| Failure::of(&error, true))?;
    let (answer, mut stream) =
        sender.send_request(request, body.is_empty()).map_err(|error| Failure::of(&error, true))?;
    if !body.is_empty()
        && let Err(error) = stream.send_data(body, true)
    {
        return Err(Failure::of(&error, false));
    }
    receive(answer).await
}

/// As [`exchange`], with a body whose parts are made only as fast as flow control lets them go.
pub async fn exchange_streaming(
    sender: SendRequest<Bytes>,
    request: Request<()>,
    parts: impl Iterator<Item = Bytes>,
) -> Result<Answer, Failure> {
    let mut sender = sender.ready().await.map_err(|error| Failure::of(&error, true))?;
    let (answer, mut stream) =
        sender.send_request(request, false).map_err(|error| Failure::of(&error, true))?;
    let send = async {
        for part in parts {
            stream.send_data(part, false).ok()?;
            stream.reserve_capacity(1);
            while stream.capacity() == 0 {
                poll_fn(|context| stream.poll_capacity(context)).await?.ok()?;
            }
        }
        stream.send_data(Bytes::new(), true).ok()
    };
    // When the server ends the stream early, its answer says why.
    send.await;
    receive(answer).await
}

async fn receive(answer: ResponseFuture) -> Result<Answer, Failure> {
    let failed = |error| Failure::of(&error, false);
    let (parts, mut incoming) = answer.await.map_err(failed)?.into_parts();
    let (mut body, mut body_bytes) = (Vec::new(), 0);
    while let Some(data) = incoming.data().await {
        let data = data.map_err(failed)?;
        body_bytes += data.len();
        if body.len() < ANSWER_BYTES_KEPT {
            body.extend_from_slice(&data);
        }
        // Fails only when the stream is over, and then nobody waits for room.
        let _ = incoming.flow_control().release_capacity(data.len());
    }
    let trailers = incoming.trailers().await.map_err(failed)?;
    Ok(Answer { parts, body, body_bytes, trailers })
}
