//! Notices that the HTTP/1.1 client of a search has left, so that the search is dropped with the connection.
//!
//! hyper does not read while it answers, because a client may close only its sending half and still wait for the answer. TCP
//! tells that client from one that has left only when bytes are sent to it. So the client of a search counts as gone once it has
//! closed and nothing was sent for [`GRACE`]. HTTP/2 needs none of this: its streams are reset.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    io::{AsyncRead, ReadBuf},
    time::{Sleep, sleep},
};

const GRACE: Duration = Duration::from_millis(800);
/// Of requests that are pipelined behind a search, this much is read ahead to find the end of the stream.
const AHEAD_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Departure {
    /// Once the client has closed: the grace that is running, and how many bytes were written before it.
    closed: Option<(Pin<Box<Sleep>>, u64)>,
}

impl Departure {
    /// Reads ahead into `unread`, and wakes the task when there is reason to look again.
    ///
    /// # Errors
    /// The client has left.
    pub fn check(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut (impl AsyncRead + Unpin),
        unread: &mut Bytes,
        written_bytes: u64,
    ) -> io::Result<()> {
        if self.closed.is_none() {
            let mut ahead = [0; 4 << 10];
            let mut ahead = ReadBuf::new(&mut ahead);
            if unread.len() >= AHEAD_BYTES_MAX || Pin::new(stream).poll_read(cx, &mut ahead)?.is_pending() {
                return Ok(());
            }
            if !ahead.filled().is_empty() {
                *unread = [unread, ahead.filled()].concat().into();
                // hyper may be waiting for these very bytes.
                cx.waker().wake_by_ref();
                return Ok(());
            }
        }
        self.closed.take_if(|(_, before)| *before != written_bytes);
        let (grace, _) = self.closed.get_or_insert_with(|| (Box::pin(sleep(GRACE)), written_bytes));
        match grace.as_mut().poll(cx) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::{io::AsyncWriteExt, time::advance};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_that_has_closed_is_kept_while_it_is_sent_something() {
        let (mut client, mut stream) = tokio::io::duplex(64);
        let (mut departure, mut unread) = (Departure::default(), Bytes::new());
        let mut has_left = async |written_bytes| {
            advance(GRACE).await;
            poll_fn(|cx| Poll::Ready(departure.check(cx, &mut stream, &mut unread, written_bytes).is_err()))
                .await
        };
        assert!(!has_left(0).await && !has_left(0).await, "it has not closed");
        client.write_all(b"GET /next").await.unwrap();
        client.shutdown().await.unwrap();
        for written_bytes in [0, 0, 1, 2] {
            assert!(!has_left(written_bytes).await);
        }
        assert!(has_left(2).await);
        assert_eq!(unread, "GET /next");
    }
}
