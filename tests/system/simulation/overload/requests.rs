//! The requests of the senders, in each way that events reach a node.

use std::{
    convert::Infallible,
    io::Write,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http_body_util::BodyExt;
use hyper::{
    Request, Version,
    body::{Body, Frame, SizeHint},
};
use scribe_ledger::{
    api::InProcess,
    env::Rng,
    sim::SimRng,
    wire::grpc::{MEDIA_TYPE, frame, scribe::AppendEventsRequest},
};
use tokio::time::{Instant, Sleep, sleep};

const LINE_BYTES: usize = 1_000;
const CHUNK_BYTES: usize = 16 << 10;
const CHUNK_TIME: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// With a `Content-Length`.
    Plain,
    Chunked,
    /// So repetitive that the whole body is a small one until it is decoded.
    Gzip,
    Grpc,
}

impl Format {
    pub const ALL: [Self; 4] = [Self::Plain, Self::Chunked, Self::Gzip, Self::Grpc];
}

/// One tenant's request.
#[derive(Clone, Debug)]
pub struct Template {
    tenant: &'static str,
    format: Format,
    body: Bytes,
}

pub fn secret_of(tenant: &str) -> String {
    format!("the-long-key-of-the-tenant-{tenant}")
}

impl Template {
    /// A request with about `bytes` of events.
    pub fn new(tenant: &'static str, format: Format, bytes: usize, rng: &SimRng) -> Self {
        let line = || {
            let random = (0..).flat_map(|_| format!("{:016x}", rng.next_u64()).into_bytes());
            let random_bytes = if format == Format::Gzip { 32 } else { LINE_BYTES };
            let filled = random.take(random_bytes).chain(std::iter::repeat(b'x'));
            Bytes::from_iter(filled.take(LINE_BYTES.min(bytes) - 1).chain([b'\n']))
        };
        let events = Vec::from_iter(std::iter::repeat_with(line).take(bytes.div_ceil(LINE_BYTES)));
        let body = match format {
            Format::Plain | Format::Chunked => events.concat().into(),
            Format::Gzip => {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
                encoder.write_all(&events.concat()).unwrap();
                encoder.finish().unwrap().into()
            }
            Format::Grpc => {
                frame(&AppendEventsRequest { stream: tenant.into(), events, ..Default::default() })
            }
        };
        Self { tenant, format, body }
    }

    /// Whether the request is acknowledged. Any other answer than that, 503 or 504 fails the test.
    pub async fn send(&self, server: &InProcess) -> bool {
        let Self { tenant, format, body } = self;
        let request = Request::post(format!("/api/v1/events/{tenant}?dedup=off"))
            .header("host", "localhost")
            .header("authorization", format!("Bearer {}", secret_of(tenant)));
        let request = match format {
            Format::Plain => request.header("content-length", body.len()),
            Format::Chunked => request.header("transfer-encoding", "chunked"),
            Format::Gzip => request.header("content-length", body.len()).header("content-encoding", "gzip"),
            Format::Grpc => request.uri("/scribe.v1.Events/Append").version(Version::HTTP_2),
        };
        let request =
            request.header("content-type", if *format == Format::Grpc { MEDIA_TYPE } else { "text/plain" });
        let is_announced = matches!(format, Format::Plain | Format::Gzip);
        let body = Chunks { rest: body.clone(), is_announced, next: Box::pin(sleep(CHUNK_TIME)) };
        let (head, body) = server.answer(request.body(body).unwrap()).await.into_parts();
        let body = body.collect().await.unwrap();
        let code = head.headers.get("grpc-status").or_else(|| body.trailers()?.get("grpc-status"));
        match (head.status.as_u16(), code.map(|code| code.to_str().unwrap())) {
            (200, None | Some("0")) => true,
            (503 | 504, None) | (200, Some("14" | "4")) => false,
            _ => panic!("{head:?} {body:?}"),
        }
    }
}

/// A body whose chunks take a moment each, so that the bodies of a burst are all half read at once.
struct Chunks {
    rest: Bytes,
    is_announced: bool,
    next: Pin<Box<Sleep>>,
}

impl Body for Chunks {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.rest.is_empty() {
            return Poll::Ready(None);
        }
        ready!(self.next.as_mut().poll(cx));
        self.next.as_mut().reset(Instant::now() + CHUNK_TIME);
        let bytes = self.rest.len().min(CHUNK_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(bytes)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        if self.is_announced { SizeHint::with_exact(self.rest.len() as u64) } else { SizeHint::default() }
    }
}
