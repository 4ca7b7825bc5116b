//! Reads a call's messages from its body.
//!
//! tonic's decoder reserves the announced length at once. This one takes memory as bytes arrive, within the pipeline's
//! budget, and holds the sender to the same pace as the sender of an HTTP body.

use std::{sync::Arc, time::Duration};

use axum::body::Body;
use base::{
    memory::{Reservation, Share},
    quota::Holder,
    wire::grpc::{Message, PREFIX_BYTES},
};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::{
    HeaderMap,
    body::Body as _,
    header::{HeaderName, HeaderValue},
};
use input::decode::coding::{Coding, Decoder};
use tokio::time::{Instant, sleep, timeout};
use types::error::Code;

use super::{Call, Result, malformed};
use crate::api::{
    app::{App, backend::Permit},
    request::body::{RequestBody, grown},
    response::problem::Problem,
};

/// The largest message that is not counted in the pipeline's budget, and so the largest of a method that writes nothing.
pub const SMALL_BYTES_MAX: usize = 64 << 10;
/// How often a stream that waits for room in the pipeline asks again.
const ROOM_RETRY: Duration = Duration::from_millis(5);

/// A message's share of the pipeline's byte budget.
#[derive(Default)]
pub struct Room {
    /// The node, and whose part of it the message takes. None for a message that is small by its limit.
    app: Option<(Arc<App>, Holder)>,
    permit: Option<Permit>,
    /// How long to wait while the pipeline is full.
    patience: Duration,
    /// Of [`Share::Batches`], for a message with patience. That share is apart from the pipeline's budget: a stream that waits
    /// uses up its connection's flow-control window, so it must never wait for room that a half-read message there holds.
    buffered: Option<Reservation>,
}

impl Room {
    pub fn new(call: &Call, patience: Duration) -> Self {
        Self {
            app: Some((Arc::clone(&call.app), call.scope.holder())),
            permit: None,
            patience,
            buffered: None,
        }
    }

    /// Grows to `bytes` in all.
    pub async fn cover(&mut self, bytes: usize) -> Result<()> {
        let Some((app, holder)) = self.app.as_ref().filter(|_| bytes > SMALL_BYTES_MAX) else {
            return Ok(());
        };
        if self.patience.is_zero() {
            self.permit = Some(self.take_permit(bytes).await?);
            return Ok(());
        }
        let buffered = self.buffered.get_or_insert_with(|| app.memory().reservation(*holder, Share::Batches));
        if buffered.try_cover(bytes) {
            return Ok(());
        }
        let refusal = buffered.refuse();
        // The other messages need this room to be read to their ends.
        self.buffered = None;
        Err(refusal.into())
    }

    /// The permit to submit a draft of `bytes` with.
    pub async fn take_permit(&mut self, bytes: usize) -> Result<Permit> {
        let (app, holder) =
            self.app.as_ref().ok_or_else(|| Problem::new(Code::Internal, "this call cannot write"))?;
        if let Some(mut permit) = self.permit.take() {
            permit.cover(bytes)?;
            return Ok(permit);
        }
        let give_up = Instant::now() + self.patience;
        loop {
            match app.backend.permit(*holder, bytes) {
                Err(error) if error.code() == Code::Overloaded && Instant::now() < give_up => {
                    sleep(ROOM_RETRY).await
                }
                result => return Ok(result?),
            }
        }
    }
}

/// The messages of one call.
pub struct Messages {
    body: Body,
    /// Bytes that were received and belong to later messages.
    rest: Bytes,
    /// None for a `grpc-encoding` that is not known here.
    coding: Option<Coding>,
    read_timeout: Duration,
    bytes_max: usize,
}

impl Messages {
    pub fn new(body: Body, headers: &HeaderMap, read_timeout: Duration, bytes_max: usize) -> Self {
        let coding = headers.get("grpc-encoding").map_or(Some(Coding::Identity), |name| {
            if name == "deflate" { Some(Coding::Deflate) } else { Coding::from_header(name.as_bytes()) }
        });
        Self { body, rest: Bytes::new(), coding, read_timeout, bytes_max }
    }

    /// The only message of a call.
    pub async fn only(mut self, room: &mut Room) -> Result<Bytes> {
        self.expect_message().await?;
        let message = self.read(room).await?;
        self.expect_end().await?;
        Ok(message)
    }

    /// Waits for the first byte of a call's only message.
    pub async fn expect_message(&mut self) -> Result<()> {
        if self.has_more_soon().await? { Ok(()) } else { Err(malformed("the request message is missing")) }
    }

    /// Waits for the end behind a call's only message.
    pub async fn expect_end(&mut self) -> Result<()> {
        if self.has_more_soon().await? {
            Err(malformed("this method takes one message, not several"))
        } else {
            Ok(())
        }
    }

    async fn has_more_soon(&mut self) -> Result<bool> {
        let late = |_| Problem::new(Code::Timeout, "timed out waiting for the complete request message");
        timeout(self.read_timeout, self.has_more()).await.map_err(late)?
    }

    /// Waits for the first byte of another message, for any time; false at the end. Safe to cancel.
    pub async fn has_more(&mut self) -> Result<bool> {
        while self.rest.is_empty() {
            match self.body.frame().await {
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                None if self.body.is_end_stream() => return Ok(false),
                None | Some(Err(_)) => return Err(malformed("the request stream was interrupted")),
            }
        }
        Ok(true)
    }

    /// Reads the message that [`Messages::has_more`] has announced.
    pub async fn read(&mut self, room: &mut Room) -> Result<Bytes> {
        self.read_in_pieces(room).await?.whole(room).await
    }

    /// As [`Messages::read`], for a caller that decodes the message while it arrives.
    pub async fn read_in_pieces(&mut self, room: &mut Room) -> Result<Pieces<'_>> {
        let prefix = self.pieces(PREFIX_BYTES).whole(room).await?;
        let len = u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize;
        self.check_len(len)?;

        match (prefix[0], self.coding) {
            (0, _) => Ok(self.pieces(len)),
            (1, None) => Err(Problem::unimplemented("grpc-encoding must be gzip, deflate, zstd or identity")
                .with_header((
                    HeaderName::from_static("grpc-accept-encoding"),
                    HeaderValue::from_static("gzip,deflate,zstd,identity"),
                ))),
            (1, Some(coding)) if coding != Coding::Identity => {
                let compressed = self.pieces(len).whole(room).await?;
                let arrived = self.decompress(coding, compressed, room).await?;
                Ok(Pieces { arrived, ..self.pieces(0) })
            }
            _ => Err(malformed("the message's compression flag does not match the call's grpc-encoding")),
        }
    }

    fn check_len(&self, len: usize) -> Result<()> {
        if len > self.bytes_max {
            return Err(Problem::new(
                Code::TooLarge,
                format!("the message exceeds this method's limit of {} bytes", self.bytes_max),
            ));
        }
        Ok(())
    }

    /// The next `len` bytes of the body.
    fn pieces(&mut self, len: usize) -> Pieces<'_> {
        let arrived = self.rest.split_to(self.rest.len().min(len));
        let body = RequestBody::new(&mut self.body, &HeaderMap::new(), self.read_timeout);
        Pieces { missing: len - arrived.len(), arrived, body, rest: &mut self.rest }
    }

    async fn decompress(&mut self, coding: Coding, message: Bytes, room: &mut Room) -> Result<Bytes> {
        let (mut decoder, mut plain) = (Decoder::new(coding)?, BytesMut::new());
        decoder.feed(message);
        while let Some(piece) = decoder.next_piece()? {
            self.check_len(plain.len() + piece.len())?;
            room.cover(plain.len() + piece.len()).await?;
            plain.extend_from_slice(&piece);
            tokio::task::consume_budget().await;
        }
        decoder.finish()?;
        Ok(plain.freeze())
    }
}

/// The bytes of one message, in the chunks in which they arrive.
pub struct Pieces<'a> {
    /// Bytes of the message that were received and not yet given.
    arrived: Bytes,
    /// How many bytes of the message are still to be received.
    missing: usize,
    body: RequestBody<&'a mut Body>,
    /// Takes what a chunk holds of later messages.
    rest: &'a mut Bytes,
}

impl Pieces<'_> {
    /// How many bytes are still to be given.
    pub fn remaining(&self) -> usize {
        self.arrived.len() + self.missing
    }

    /// The next piece, which is not empty; none at the message's end.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        while self.arrived.is_empty() && self.missing > 0 {
            *self.rest =
                self.body.next().await?.ok_or_else(|| malformed("the request message is truncated"))?;
            self.arrived = self.rest.split_to(self.rest.len().min(self.missing));
            self.missing -= self.arrived.len();
        }
        Ok(Some(std::mem::take(&mut self.arrived)).filter(|piece| !piece.is_empty()))
    }

    /// All bytes, which are copied only if they span chunks.
    async fn whole(mut self, room: &mut Room) -> Result<Bytes> {
        let (len, mut whole) = (self.remaining(), Vec::new());
        while let Some(piece) = self.next().await? {
            if piece.len() == len {
                room.cover(len).await?;
                return Ok(piece);
            }
            if let Some(capacity) = grown(whole.capacity(), whole.len() + piece.len(), Some(len)) {
                // Small messages have no permit, so their buffers grow only with what has arrived.
                let capacity = capacity.min(2 * (whole.len() + piece.len()));
                room.cover(capacity).await?;
                whole.reserve_exact(capacity - whole.len());
            }
            whole.extend_from_slice(&piece);
        }
        Ok(whole.into())
    }
}

/// Decodes a message; its `bytes` fields share `message`.
pub fn decode<M: Message + Default>(message: Bytes) -> Result<M> {
    M::decode(message).map_err(|error| malformed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, io::Write};

    use futures_util::{FutureExt, stream};
    use proptest::prelude::*;

    use super::*;

    fn framed(flag: u8, message: &[u8]) -> Vec<u8> {
        [&[flag][..], &(message.len() as u32).to_be_bytes(), message].concat()
    }

    async fn only(body: Vec<u8>, coding: &'static str) -> Result<Bytes, &'static str> {
        let headers = HeaderMap::from_iter([(
            HeaderName::from_static("grpc-encoding"),
            HeaderValue::from_static(coding),
        )]);
        let messages = Messages::new(body.into(), &headers, Duration::from_secs(1), 100);
        messages.only(&mut Room::default()).await.map_err(|problem| problem.slug())
    }

    proptest! {
        #[test]
        fn messages_are_the_same_wherever_chunks_end(sent: Vec<Vec<u8>>, chunk_bytes in 1..300_usize) {
            let body: Vec<u8> = sent.iter().flat_map(|message| framed(0, message)).collect();
            let chunks: Vec<_> = body.chunks(chunk_bytes).map(|chunk| Ok::<_, Infallible>(chunk.to_vec())).collect();
            let body = Body::from_stream(stream::iter(chunks));
            let mut messages = Messages::new(body, &HeaderMap::new(), Duration::from_secs(1), 1_000);
            for message in sent {
                prop_assert!(messages.has_more().now_or_never().unwrap().unwrap());
                prop_assert_eq!(messages.read(&mut Room::default()).now_or_never().unwrap().unwrap(), message);
            }
        }
    }

    #[tokio::test]
    async fn bad_frames_are_refused_by_cause() {
        assert_eq!(only(vec![0, 255, 255, 255, 255], "identity").await, Err("too-large"));
        assert_eq!(only(framed(1, b"a"), "snappy").await, Err("unimplemented"));
        for body in [vec![], vec![0, 0], vec![0, 0, 0, 0, 2, 1], framed(1, b"a"), framed(0, b"a").repeat(2)] {
            assert_eq!(only(body, "identity").await, Err("malformed"));
        }
    }

    #[tokio::test]
    async fn the_limit_counts_decompressed_bytes() {
        let gzip = |len| {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
            encoder.write_all(&vec![7; len]).unwrap();
            framed(1, &encoder.finish().unwrap())
        };
        assert_eq!(only(gzip(100), "gzip").await, Ok(vec![7; 100].into()));
        assert_eq!(only(gzip(101), "gzip").await, Err("too-large"));
    }
}
