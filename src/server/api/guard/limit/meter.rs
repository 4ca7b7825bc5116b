//! Charges the bytes of bodies to a client's allowance as they pass. Nothing is held back: the next request pays.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

use super::Slots;

/// One client's allowance of bytes.
#[derive(Clone, Debug)]
pub struct Meter {
    pub(super) slots: Arc<Slots>,
    pub(super) slot: usize,
}

/// A body whose bytes are charged, if there is a meter.
#[derive(Debug)]
pub struct Metered<B> {
    pub body: B,
    pub meter: Option<Meter>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for Metered<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if let (Some(Meter { slots, slot }), Poll::Ready(Some(Ok(frame)))) = (&self.meter, &polled) {
            slots.charge(*slot, frame.data_ref().map_or(0, |data| data.len() as u64));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
