//! What a method answers with, and the body that carries it.

use std::{convert::Infallible, future::ready};

use axum::body::Body;
use base::{
    memory::{FREE_BYTES, Share, attach},
    runtime::entry_work,
    wire::grpc::{MEDIA_TYPE, Message, frame},
};
use bytes::Bytes;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use http_body_util::StreamBody;
use hyper::{
    HeaderMap, Response,
    body::Frame,
    header::{CONTENT_TYPE, HeaderValue},
};
use tokio::sync::mpsc;
use tonic::Status;
use types::{WriterStatus, error::Code};

use super::{Call, Dialect, Result, status::Failure, stopped};
use crate::api::{
    extensions::{Endless, StopTrailers},
    response::problem::{Problem, writer_header},
};

/// Framed messages.
pub enum Answer {
    /// With the status of its writer, if it answers a numbered write.
    One(Bytes, Option<WriterStatus>),
    /// A stream that its client can resume elsewhere; it ends at its first error.
    Stream(BoxStream<'static, Result<Bytes>>),
}

/// The sending end of [`Answer::stream`].
pub struct Sender(mpsc::Sender<Result<Bytes>>);

impl Sender {
    /// Waits until the client has taken the previous message.
    pub async fn send(&self, message: &impl Message) {
        // The receiver is dropped only together with the producer.
        let _ = self.0.send(Ok(frame(message))).await;
    }

    /// As [`Sender::send`], for a message that may be large. Waits for its memory as long as it takes.
    pub async fn send_reserved(&self, call: &Call, message: impl Message) {
        let Ok(slot) = self.0.reserve().await else { return };
        // The gateway holds a line of JSON beside the message.
        let copies = if call.parts.extensions.get() == Some(&Dialect::Gateway) { 4 } else { 1 };
        loop {
            if let Ok(frame) = reserved_frame(call, &message, copies).await {
                return slot.send(Ok(frame));
            }
        }
    }
}

/// Encodes a message once there is room for it.
async fn reserved_frame(call: &Call, message: &impl Message, copies: usize) -> Result<Bytes> {
    let bytes = message.encoded_len();
    if bytes <= FREE_BYTES {
        return Ok(frame(message));
    }
    let reservation = call.app.memory().reserve(call.scope.holder(), Share::Messages, copies * bytes).await?;
    Ok(attach(entry_work(bytes, || frame(message)), reservation))
}

impl Answer {
    /// The answer of a read, within the memory budget.
    pub async fn of_read(call: &Call, message: impl Message) -> Result<Self> {
        reserved_frame(call, &message, 1).await.map(|message| Self::One(message, None))
    }

    /// The answer of a write, within the memory budget. Its refusal must not say that nothing was written.
    pub async fn of_write(call: &Call, message: impl Message) -> Result<Self> {
        Self::of_read(call, message).await.map_err(|problem| {
            Problem::new(
                Code::OutcomeUnknown,
                format!("the request was carried out, but {}", problem.detail()),
            )
        })
    }

    /// An answer that is always small.
    pub fn one(message: &impl Message) -> Self {
        Self::One(frame(message), None)
    }

    /// The same answer with `scribe-writer` in its metadata.
    pub fn of_writer(mut self, status: Option<WriterStatus>) -> Self {
        if let Self::One(_, writer) = &mut self {
            *writer = status;
        }
        self
    }

    /// The messages that `produce` sends. The body drives it, so it waits for a slow client and ends with the call.
    pub fn stream<F>(produce: impl FnOnce(Sender) -> F) -> Self
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let (sender, mut receiver) = mpsc::channel(1);
        let produce = produce(Sender(sender.clone()));
        let producer = stream::once(async move {
            if let Err(problem) = produce.await {
                let _ = sender.send(Err(problem)).await;
            }
        });
        let messages = stream::poll_fn(move |context| receiver.poll_recv(context));
        Self::Stream(stream::select(messages, producer.filter_map(|()| ready(None))).boxed())
    }

    pub(crate) fn into_response(self, dialect: Dialect) -> Response<Body> {
        let success =
            || Frame::trailers(HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]));
        let mut response = match self {
            Self::One(message, writer) => {
                let frames = [Frame::data(message), success()].map(Ok::<_, Infallible>);
                let mut response = Response::new(Body::new(StreamBody::new(stream::iter(frames))));
                response.headers_mut().extend(writer_header(writer));
                response
            }
            Self::Stream(messages) => {
                let frames = stream::unfold(Some(messages), move |messages| async move {
                    let mut messages = messages?;
                    Some(match messages.next().await {
                        Some(Ok(message)) => (Frame::data(message), Some(messages)),
                        Some(Err(problem)) => {
                            (Frame::trailers(Failure::from(problem).trailers(dialect)), None)
                        }
                        None => (success(), None),
                    })
                });
                endless(Response::new(Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>)))), dialect)
            }
        };
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
        response
    }
}

/// Marks a stream so that a stop of the node ends it with `Unavailable`, after which clients connect again.
pub(crate) fn endless(mut response: Response<Body>, dialect: Dialect) -> Response<Body> {
    response.extensions_mut().insert(Endless);
    response.extensions_mut().insert(StopTrailers(Box::new(Failure::from(stopped()).trailers(dialect))));
    response
}
