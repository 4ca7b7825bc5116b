//! Reads the first bytes of a body, and lets the request wait in line unless they are all of a small one.
//!
//! A request in the line has decoded nothing and holds no decompressor, so it is in the way of no request that has entered.

use axum::body::Body;
use bytes::Bytes;
use input::decode::coding::{Coding, Decoder};
use replication::pipeline::{
    ingest::waiting_room::{Seat, UNIT_BYTES},
    message::Size,
};
use types::error::Result;

use crate::api::{request::body::RequestBody, response::problem::Problem};

/// A body whose request may go on.
pub struct Opened<'a> {
    body: &'a mut RequestBody<Body>,
    /// The coding of the chunks.
    pub coding: Coding,
    /// The chunks that were read ahead. Either may be empty.
    ahead: [Bytes; 2],
    is_complete: bool,
}

impl<'a> Opened<'a> {
    pub async fn open(
        body: &'a mut RequestBody<Body>,
        coding: Coding,
        seat: &mut Seat,
    ) -> Result<Self, Problem> {
        let mut opened = Self { body, coding, ahead: Default::default(), is_complete: false };
        opened.read_ahead().await?;
        let may_go_on = (opened.is_complete && coding == Coding::Identity)
            || seat.try_enter()
            || (opened.is_complete && opened.decode_if_small()?);
        if !may_go_on {
            seat.enter().await?;
        }
        Ok(opened)
    }

    /// Reads until the body ends or is no longer small. The limit on connections bounds what all requests hold in this way.
    async fn read_ahead(&mut self) -> Result<(), Problem> {
        // A body of one chunk is not copied, and neither is the chunk that makes a body large.
        let (mut joined, mut last) = (Vec::new(), Bytes::new());
        while !self.is_complete && Size::of(joined.len() + last.len()) == Size::Small {
            match self.body.next().await? {
                Some(chunk) => joined.extend_from_slice(&std::mem::replace(&mut last, chunk)),
                None => self.is_complete = true,
            }
        }
        self.ahead = [joined.into(), last];
        Ok(())
    }

    /// Replaces a complete body by its content, if that is small too. This never waits, so the decompressor needs no reservation.
    fn decode_if_small(&mut self) -> Result<bool> {
        let (mut decoder, mut content) = (Decoder::new(self.coding)?, Vec::new());
        for chunk in self.ahead.iter().filter(|chunk| !chunk.is_empty()) {
            decoder.feed(chunk.clone());
            while let Some(piece) = decoder.next_piece()? {
                if content.len() + piece.len() > UNIT_BYTES {
                    return Ok(false);
                }
                content.extend_from_slice(&piece);
            }
        }
        if !self.first().is_empty() {
            decoder.finish()?;
        }
        (self.coding, self.ahead) = (Coding::Identity, [Bytes::new(), content.into()]);
        Ok(true)
    }

    /// The first chunk, before it is taken.
    pub fn first(&self) -> &[u8] {
        &self.ahead[usize::from(self.ahead[0].is_empty())]
    }

    /// The next chunk; `None` at the end.
    pub async fn next(&mut self, seat: &mut Seat) -> Result<Option<Bytes>, Problem> {
        match self.ahead.iter_mut().find(|chunk| !chunk.is_empty()) {
            Some(chunk) => Ok(Some(std::mem::take(chunk))),
            None if self.is_complete => Ok(None),
            None => seat.await_sender(self.body.next()).await?,
        }
    }
}
