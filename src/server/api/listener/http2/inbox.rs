//! The bytes of an HTTP/2 request between the connection and the handler.
//!
//! h2 ends a connection on which many small frames lie unread. So frames are taken at once and small ones are joined, while
//! the sender's window opens only as the handler reads: a fast sender is slowed, and an inbox holds at most one window.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use h2::{Reason, RecvStream};
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;

use crate::api::grpc::messages::SMALL_BYTES_MAX;

/// Smaller frames are copied together; each would keep a whole read buffer alive.
const CHUNK_BYTES_MIN: usize = 8 << 10;

struct State {
    /// None once the stream has broken off.
    stream: Option<RecvStream>,
    is_complete: bool,
    chunks: VecDeque<Bytes>,
    /// The small frames after `chunks`.
    tail: Vec<u8>,
    queued_bytes: usize,
    taken_bytes: usize,
    /// `taken_bytes` when the handler last answered.
    answered_bytes: usize,
    reader: Option<Waker>,
}

impl State {
    fn push(&mut self, data: Bytes) {
        self.queued_bytes += data.len();
        if data.len() >= CHUNK_BYTES_MIN {
            self.close_tail();
            return self.chunks.push_back(data);
        }
        self.tail.extend_from_slice(&data);
        if self.tail.len() >= CHUNK_BYTES_MIN {
            self.close_tail();
        }
    }

    fn close_tail(&mut self) {
        let tail = self.take_tail();
        self.chunks.extend(tail);
    }

    fn take_tail(&mut self) -> Option<Bytes> {
        (!self.tail.is_empty()).then(|| std::mem::take(&mut self.tail).into())
    }
}

/// The end that the stream's task fills.
pub(super) struct Inbox(Arc<Mutex<State>>);

/// The handler's end.
pub(super) struct InboxBody {
    state: Arc<Mutex<State>>,
    announced_bytes: Option<u64>,
}

impl Inbox {
    pub fn open(stream: RecvStream, content_length: Option<u64>) -> (Self, InboxBody) {
        let is_complete = stream.is_end_stream();
        let state = Arc::new(Mutex::new(State {
            stream: Some(stream),
            is_complete,
            chunks: VecDeque::new(),
            tail: Vec::new(),
            queued_bytes: 0,
            taken_bytes: 0,
            answered_bytes: 0,
            reader: None,
        }));
        (
            Self(Arc::clone(&state)),
            InboxBody { state, announced_bytes: content_length.or(is_complete.then_some(0)) },
        )
    }

    /// Takes all frames that have arrived. The caller polls the handler next.
    pub fn fill(&self, cx: &mut Context<'_>) {
        let mut state = self.0.lock();
        while !state.is_complete
            && let Some(Poll::Ready(data)) = state.stream.as_mut().map(|stream| stream.poll_data(cx))
        {
            match data {
                Some(Ok(data)) => state.push(data),
                Some(Err(_)) => state.stream = None,
                None => state.is_complete = true,
            }
            if let Some(reader) = state.reader.take().filter(|reader| !reader.will_wake(cx.waker())) {
                reader.wake();
            }
        }
    }

    /// What is queued, and what the handler may keep without a permit of the pipeline.
    pub fn held_bytes(&self) -> usize {
        let state = self.0.lock();
        let kept = match state.taken_bytes - state.answered_bytes {
            // The first byte of a message makes the handler allocate its buffer.
            1.. if !state.is_complete => SMALL_BYTES_MAX,
            bytes => bytes.min(SMALL_BYTES_MAX),
        };
        state.queued_bytes + kept
    }

    /// Notes that the handler is done with what it has taken, so that a long stream of keepalives stays cheap.
    pub fn answered(&self) {
        let mut state = self.0.lock();
        state.answered_bytes = state.taken_bytes;
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        // Reflection reads its requests in a task of its own, which has to end with the stream.
        let mut state = self.0.lock();
        state.stream = None;
        if let Some(reader) = state.reader.take() {
            reader.wake();
        }
    }
}

impl Body for InboxBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let state = &mut *self.state.lock();
        let chunk = state.chunks.pop_front().or_else(|| state.take_tail());
        match (chunk, &mut state.stream) {
            (_, None) => Poll::Ready(Some(Err(Reason::CANCEL.into()))),
            (Some(chunk), Some(stream)) => {
                state.queued_bytes -= chunk.len();
                state.taken_bytes += chunk.len();
                // This fails only for a stream that is gone, which needs no window.
                let _ = stream.flow_control().release_capacity(chunk.len());
                Poll::Ready(Some(Ok(Frame::data(chunk))))
            }
            (None, _) if state.is_complete => Poll::Ready(None),
            (None, _) => {
                state.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        let state = self.state.lock();
        state.is_complete && state.queued_bytes == 0
    }

    fn size_hint(&self) -> SizeHint {
        let left = |all: u64| SizeHint::with_exact(all.saturating_sub(self.state.lock().taken_bytes as u64));
        self.announced_bytes.map(left).unwrap_or_default()
    }
}
