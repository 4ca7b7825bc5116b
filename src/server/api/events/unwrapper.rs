//! Undoes the compression and the tar archives that a sender has not declared, and refuses binary formats.
//!
//! Senders drop what is refused, so a body is refused only for its declared type or a magic number. Unknown binary data is
//! refused only in what is, or is declared as, a compressed file or an archive.

use std::mem;

use base::wire::FRAMES;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use input::{
    decode::coding::{Coding, Decoder},
    events::container::{
        BATCH_ADVICE, DEPTH_MAX, Kind, SPOOL_ADVICE, declared, recognise, recognise_strictly,
        tar::{self, Headers, Hidden},
    },
};
use types::error::Result;

use super::{body::Events, protocol::Protocol};
use crate::api::{request::body::too_large, response::problem::Problem};

/// The kind of a body is decided by this much at most. Only NULs leave it open so long.
const START_BYTES_MAX: usize = 16 << 10;
const ACCEPTED: &str = "application/x-ndjson, application/json, text/plain";

/// Takes a body after its `Content-Encoding` is undone, and gives its content to [`Events`].
pub struct Unwrapper {
    body: Layer,
    context: Context,
}

/// What the layers of one body share.
struct Context {
    protocol: Protocol,
    is_declared_wrapped: bool,
    bytes_max: usize,
    /// By depth. All files of an archive count together.
    decoded: [usize; DEPTH_MAX],
    /// The name of the current file of an archive.
    member: Option<String>,
}

enum Layer {
    /// Too few bytes to tell their kind.
    Start(Vec<u8>),
    Content,
    Skipped,
    Compressed(Box<Compressed>),
    Archive(Box<Archive>),
}

struct Compressed {
    decoder: Decoder,
    inner: Layer,
}

struct Archive {
    headers: Headers,
    /// The current file, and how many of its bytes are still to come.
    member: Option<(Layer, u64)>,
}

impl Unwrapper {
    /// Refuses a declared binary type that the protocol does not read.
    pub fn new(protocol: Protocol, media_type: &str, bytes_max: usize) -> Result<Self, Problem> {
        let kind = declared(media_type);
        let is_binary = matches!(kind, Kind::Otlp | Kind::Binary(_)) || media_type == FRAMES;
        if is_binary && protocol != Protocol::OtlpProtobuf {
            return Err(not_text(&format!("the body is declared as {media_type}"), kind));
        }
        let context =
            Context { is_declared_wrapped: kind != Kind::Text, bytes_max, ..Self::opaque(protocol).context };
        Ok(Self { body: Layer::Start(Vec::new()), context })
    }

    /// For a format that takes any bytes, or has a compression of its own.
    pub fn opaque(protocol: Protocol) -> Self {
        let context = Context {
            protocol,
            is_declared_wrapped: false,
            bytes_max: 0,
            decoded: [0; DEPTH_MAX],
            member: None,
        };
        Self { body: Layer::Content, context }
    }

    pub async fn push(&mut self, piece: &[u8], events: &mut Events<'_, '_>) -> Result<(), Problem> {
        if matches!(&self.body, Layer::Start(held) if held.is_empty())
            && self.context.recognise(piece, false, 0) == Some(Kind::Text)
        {
            self.body = Layer::Content;
        }
        match &mut self.body {
            Layer::Content => Ok(events.push(piece).await?),
            layer => layer.push(piece, 0, &mut self.context, events).await,
        }
    }

    pub async fn finish(mut self, events: &mut Events<'_, '_>) -> Result<(), Problem> {
        match self.body {
            Layer::Content => Ok(events.end().await?),
            layer => layer.finish(0, &mut self.context, events).await,
        }
    }
}

impl Context {
    fn recognise(&self, start: &[u8], is_whole: bool, depth: usize) -> Option<Kind> {
        let is_strict = (depth > 0 || self.is_declared_wrapped) && !self.protocol.is_otlp();
        let is_whole = is_whole || start.len() >= START_BYTES_MAX;
        if is_strict { recognise_strictly(start, is_whole) } else { recognise(start, is_whole) }
    }

    async fn open(
        &self,
        kind: Kind,
        start: &[u8],
        depth: usize,
        events: &mut Events<'_, '_>,
    ) -> Result<Layer, Problem> {
        let coding = match kind {
            Kind::Text => return Ok(Layer::Content),
            Kind::Otlp if self.protocol.is_otlp() => return Ok(Layer::Content),
            Kind::MacMetadata if self.member.is_some() => return Ok(Layer::Skipped),
            Kind::Gzip => Some(Coding::Gzip),
            Kind::Zstd => Some(Coding::Zstd),
            Kind::Lz4 => Some(Coding::Lz4),
            Kind::Tar if self.protocol == Protocol::Plain => None,
            _ => {
                let subject =
                    self.member.as_ref().map_or("the body".into(), |name| format!("{name:?} in the archive"));
                return Err(not_text(&format!("{subject} looks like {}", kind.name()), kind));
            }
        };
        if depth >= DEPTH_MAX {
            let detail =
                format!("the body is compressed or archived more than {DEPTH_MAX} times: unpack it first");
            return Err(Problem::unsupported_media(detail, ACCEPTED));
        }
        let bytes = coding.map_or(tar::EXTENSION_BYTES_MAX as usize, |coding| coding.memory_bytes(start));
        events.append.cover_decoder(depth + 1, bytes).await?;
        Ok(match coding {
            Some(coding) => {
                let (decoder, inner) = (Decoder::new(coding)?, Layer::Start(Vec::new()));
                Layer::Compressed(Box::new(Compressed { decoder, inner }))
            }
            None => Layer::Archive(Box::new(Archive { headers: Headers::default(), member: None })),
        })
    }
}

// Layers call each other, so their futures are boxed.
impl Layer {
    fn push<'f>(
        &'f mut self,
        piece: &'f [u8],
        depth: usize,
        context: &'f mut Context,
        events: &'f mut Events<'_, '_>,
    ) -> BoxFuture<'f, Result<(), Problem>> {
        Box::pin(async move {
            match self {
                Self::Start(held) => {
                    held.extend_from_slice(piece);
                    self.decide(false, depth, context, events).await
                }
                Self::Content => Ok(events.push(piece).await?),
                Self::Skipped => Ok(()),
                Self::Compressed(compressed) => compressed.push(piece, depth, context, events).await,
                Self::Archive(archive) => archive.push(piece, depth, context, events).await,
            }
        })
    }

    fn finish<'f>(
        mut self,
        depth: usize,
        context: &'f mut Context,
        events: &'f mut Events<'_, '_>,
    ) -> BoxFuture<'f, Result<(), Problem>> {
        Box::pin(async move {
            self.decide(true, depth, context, events).await?;
            match self {
                Self::Start(_) | Self::Content => Ok(events.end().await?),
                Self::Skipped => Ok(()),
                Self::Compressed(compressed) => {
                    compressed.decoder.finish()?;
                    compressed.inner.finish(depth + 1, context, events).await
                }
                Self::Archive(archive) if archive.member.is_some() => Err(tar::cut_short().into()),
                Self::Archive(archive) => Ok(archive.headers.finish()?),
            }
        })
    }

    /// Turns a start into the layer of its kind, once the kind is known.
    async fn decide(
        &mut self,
        is_whole: bool,
        depth: usize,
        context: &mut Context,
        events: &mut Events<'_, '_>,
    ) -> Result<(), Problem> {
        let Self::Start(held) = self else { return Ok(()) };
        let Some(kind) = context.recognise(held, is_whole, depth) else { return Ok(()) };
        let start = mem::take(held);
        *self = context.open(kind, &start, depth, events).await?;
        self.push(&start, depth, context, events).await
    }
}

impl Compressed {
    async fn push(
        &mut self,
        chunk: &[u8],
        depth: usize,
        context: &mut Context,
        events: &mut Events<'_, '_>,
    ) -> Result<(), Problem> {
        self.decoder.feed(Bytes::copy_from_slice(chunk));
        while let Some(piece) = self.decoder.next_piece()? {
            context.decoded[depth] += piece.len();
            if context.decoded[depth] > context.bytes_max {
                return Err(too_large(context.bytes_max));
            }
            self.inner.push(&piece, depth + 1, context, events).await?;
            tokio::task::consume_budget().await;
        }
        Ok(events.append.cover_decoder(depth + 1, self.decoder.memory_bytes()).await?)
    }
}

impl Archive {
    async fn push(
        &mut self,
        mut rest: &[u8],
        depth: usize,
        context: &mut Context,
        events: &mut Events<'_, '_>,
    ) -> Result<(), Problem> {
        loop {
            if let Some((mut layer, bytes)) = self.member.take() {
                let content;
                (content, rest) = rest.split_at(bytes.min(rest.len() as u64) as usize);
                layer.push(content, depth + 1, context, events).await?;
                if (content.len() as u64) < bytes {
                    self.member = Some((layer, bytes - content.len() as u64));
                    return Ok(());
                }
                layer.finish(depth + 1, context, events).await?;
                tokio::task::consume_budget().await;
            }
            let Some(tar::Member { mut name, bytes }) = self.headers.next_member(&mut rest)? else {
                return Ok(());
            };
            let hidden = Hidden::of(&name);
            events.read.hidden_files += u64::from(hidden == Some(Hidden::ByName));
            // The name is only for a refusal, which is logged.
            name.truncate(name.floor_char_boundary(256));
            context.member = Some(name);
            self.member =
                Some((if hidden.is_some() { Layer::Skipped } else { Layer::Start(Vec::new()) }, bytes));
        }
    }
}

fn not_text(finding: &str, kind: Kind) -> Problem {
    let advice = match kind {
        Kind::Otlp => "post OTLP logs to /api/v1/events/{stream}/v1/logs, and other events as JSON or text",
        Kind::Tar => "post it to /api/v1/events/{stream} without a suffix, or use `scribe import`",
        Kind::Batch => BATCH_ADVICE,
        Kind::Spool => SPOOL_ADVICE,
        _ => "send JSON or text, which may be in gzip, zstd, lz4 or tar",
    };
    Problem::unsupported_media(format!("{finding}: {advice}"), ACCEPTED)
}
