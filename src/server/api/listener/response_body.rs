//! The bytes of an answer on their way to the client.
//!
//! Takes the body that a handler made, gives hyper its frames, and leaves signs of whose turn it is, ours or the
//! client's. It ends answers that have no end when the node stops.

use std::{
    future::Future,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll},
};

use axum::body::{Body, HttpBody as _};
use base::memory::Slot;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};

use crate::api::{
    extensions::{EVENT_END, StopTrailers},
    timing::watchdog::Sending,
};

/// With so many bytes queued, a [narrow](Slot::is_narrow) connection takes no more of an answer until the socket has them.
pub(super) const NARROW_QUEUE_BYTES: usize = 16 << 10;

/// The body of an answer, which leaves a sign for as long as it is not sent. One that waits for more to say (a watch)
/// is at a place where it may end, and does when the node stops; one that never waits, because there is so much to
/// say, ends behind a whole event.
pub(crate) struct ResponseBody {
    body: Body,
    sending: Sending,
    stop_trailers: Option<StopTrailers>,
    /// Whether what was sent ends with a whole event; of no meaning unless it is a stream of them.
    between_events: bool,
    /// Resolves when the node stops, once the body has had to wait.
    stopped: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// The connection, if it was narrow and the answer may be long.
    narrow: Option<Arc<Slot>>,
}

impl ResponseBody {
    pub fn new(
        body: Body,
        sending: Sending,
        stop_trailers: Option<StopTrailers>,
        narrow: Option<&Arc<Slot>>,
    ) -> Self {
        let is_long = || body.size_hint().upper().is_none_or(|bytes| bytes > NARROW_QUEUE_BYTES as u64);
        let narrow = narrow.filter(|_| is_long()).cloned();
        Self { body, sending, stop_trailers, between_events: true, stopped: None, narrow }
    }

    fn last_frame(&mut self) -> Option<Result<Frame<Bytes>, axum::Error>> {
        if !self.sending.is_endless() {
            // An orderly end would pass a part of the answer off as all of it.
            return Some(Err(axum::Error::new("the node is stopping")));
        }
        self.stop_trailers.take().map(|trailers| Ok(Frame::trailers(*trailers.0)))
    }

    fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Self { stopped, sending, .. } = self;
        let stopped = stopped.get_or_insert_with(|| {
            let signs = Arc::clone(sending.signs());
            Box::pin(async move { signs.stopped().await })
        });
        stopped.as_mut().poll(cx)
    }
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.between_events && self.sending.is_endless() && self.sending.signs().is_stopping() {
            return Poll::Ready(self.last_frame());
        }
        if let Some(slot) = &self.narrow
            && self.sending.signs().queued_bytes.load(Relaxed) >= NARROW_QUEUE_BYTES
            && !slot.widen()
        {
            // hyper flushes next, and the flush wakes this task.
            return Poll::Pending;
        }
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        self.sending.waits(frame.is_pending());
        if frame.is_pending() {
            return self.poll_stopped(cx).map(|()| self.last_frame());
        }
        if let Poll::Ready(Some(Ok(frame))) = &frame
            && let Some(data) = frame.data_ref()
        {
            self.between_events = self.stop_trailers.is_some() || data.ends_with(EVENT_END);
            if self.narrow.is_some() {
                self.sending.signs().queued_bytes.fetch_add(data.len(), Relaxed);
            }
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
