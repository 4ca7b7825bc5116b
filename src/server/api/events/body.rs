//! Reads a sender's body into events, within the limit on decoded bytes and the room that the request has waited for.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::body::Body;
use base::{
    runtime::without_blocking_others,
    wire::{FRAME_HEAD_BYTES, FRAMES, FrameHead},
};
use hyper::{HeaderMap, header::CONTENT_ENCODING};
use input::{
    decode::coding::{Coding, Decoder},
    events::{
        bulk::{Bulk, Item},
        cloud_event,
        json::is_json,
        loki::Encoding,
        otlp,
        split::{Emit, Layout, Splitter},
    },
};
use types::{
    Op,
    error::{Code, Error, Result},
};

use super::{loki, opening::Opened, protocol::Protocol, unwrapper::Unwrapper};
use crate::api::{
    ops::append::Append,
    request::{
        body::{RequestBody, too_large},
        headers::{body_text, charset, media_type},
    },
    response::problem::Problem,
};

const STEP_BYTES: usize = 16 << 10;
/// Bytes that are split before their events are paid for. Lines of one character expand eighty times.
const UNCOVERED_BYTES_MAX: usize = 2 * STEP_BYTES;
/// Up to this size, an envelope takes room for the most events that it can have, instead of being measured.
const ESTIMATED_BYTES_MAX: usize = 2 << 20;
/// Once this part of an announced body has arrived, all of it is allocated: a buffer that grows is copied into fresh pages.
const TRUSTED_PART: usize = 16;
/// The most that is allocated ahead for a body of unknown size.
const GUESSED_BYTES_MAX: usize = 2 << 20;

/// What a body has told beside its events.
#[derive(Default)]
pub struct Read {
    /// Of `_bulk`.
    pub items: Vec<Item>,
    /// The files of a tar archive that were skipped.
    pub hidden_files: u64,
    /// Whether a body that should be OTLP was kept as any other.
    pub is_not_otlp: bool,
}

enum Format {
    Text(Splitter, Option<Box<Bulk>>),
    /// Binary frames with empty keys; holds the frame that is not complete yet.
    Frames(Vec<u8>),
    /// OTLP, Loki's push or a binary CloudEvent, which are decoded at their end.
    Whole(Vec<u8>),
}

/// Gives all events of a body to `append`.
pub async fn read(
    body: &mut RequestBody<Body>,
    headers: &HeaderMap,
    protocol: Protocol,
    bytes_max: usize,
    append: &mut Append<'_>,
) -> Result<Read, Problem> {
    let coding = if loki::names_snappy(protocol, headers) { Coding::Identity } else { coding(headers)? };
    let announced = if coding == Coding::Identity { body.announced(bytes_max)?.unwrap_or(0) } else { 0 };
    let format = Format::of(protocol, headers);
    let mut unwrapper = if matches!(format, Format::Text(..)) || protocol.is_otlp() {
        Unwrapper::new(protocol, &media_type(headers), bytes_max)?
    } else {
        Unwrapper::opaque(protocol)
    };
    let mut body = Opened::open(body, coding, append.seat()).await?;
    append.seat().announce(announced).await;
    append.cover_decoder(0, body.coding.memory_bytes(body.first())).await?;
    let mut events = Events {
        protocol,
        headers,
        append,
        format: Some(format),
        read: Read::default(),
        taken: 0,
        announced,
        allocated: 0,
    };
    let (mut decoder, mut received, mut decoded) = (Decoder::new(body.coding)?, 0, 0);
    while let Some(chunk) = body.next(events.append.seat()).await? {
        received += chunk.len();
        decoder.feed(chunk);
        while let Some(piece) = decoder.next_piece()? {
            decoded += piece.len();
            if decoded > bytes_max {
                return Err(too_large(bytes_max));
            }
            unwrapper.push(&piece, &mut events).await?;
        }
        events.append.cover_decoder(0, decoder.memory_bytes()).await?;
    }
    events.append.seat().end_upload();
    if received > 0 {
        decoder.finish()?;
    }
    drop(decoder);
    unwrapper.finish(&mut events).await?;
    events.append.release_decoders();
    Ok(events.read)
}

/// Takes the unwrapped content of a body: one, or one for each file of an archive.
pub struct Events<'a, 'r> {
    protocol: Protocol,
    headers: &'r HeaderMap,
    pub append: &'r mut Append<'a>,
    /// None between two files.
    format: Option<Format>,
    pub read: Read,
    /// Bytes of content: so far, as announced or 0, and as allocated ahead.
    taken: usize,
    announced: usize,
    allocated: usize,
}

impl Events<'_, '_> {
    pub async fn push(&mut self, piece: &[u8]) -> Result<()> {
        let format = self.format.get_or_insert_with(|| Format::of(self.protocol, self.headers));
        for step in piece.chunks(STEP_BYTES) {
            self.taken += step.len();
            if let Some(bytes) = to_allocate(self.taken, self.announced, self.allocated) {
                self.allocated = bytes;
                match format {
                    _ if self.announced == 0 && !self.append.may_allocate(bytes) => {}
                    Format::Whole(held) => held.reserve_exact(bytes.saturating_sub(held.len())),
                    _ => self.append.allocate(bytes),
                }
            }
            format.push(step, self.append).await?;
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    /// Ends the body or the file.
    pub async fn end(&mut self) -> Result<()> {
        if let Some(format) = self.format.take() {
            format.finish(self.protocol, self.headers, self.append, &mut self.read).await?;
        }
        Ok(())
    }
}

/// The size to allocate for now, once the events so far tell how many there will be. A size that is not announced, as that of
/// a compressed body, is guessed in large steps.
fn to_allocate(taken: usize, announced: usize, allocated: usize) -> Option<usize> {
    match announced {
        0 => (taken >= 2 * STEP_BYTES && taken > allocated && taken < GUESSED_BYTES_MAX / 2)
            .then(|| (taken * TRUSTED_PART).min(GUESSED_BYTES_MAX)),
        _ => (allocated == 0 && taken >= announced.min(2 * STEP_BYTES).max(announced / TRUSTED_PART))
            .then_some(announced),
    }
}

fn coding(headers: &HeaderMap) -> Result<Coding, Problem> {
    let mut names = headers.get_all(CONTENT_ENCODING).iter().map(|name| name.as_bytes());
    let coding = match names.next().unwrap_or_default() {
        name if name.eq_ignore_ascii_case(b"deflate") || name.eq_ignore_ascii_case(b"zlib") => {
            Some(Coding::Deflate)
        }
        name => Coding::from_header(name),
    };
    coding.filter(|_| names.next().is_none()).ok_or_else(|| {
        let accepted = "gzip, deflate, zstd, lz4, identity";
        Problem::unsupported_coding(
            format!("unsupported Content-Encoding: expected one of {accepted}"),
            accepted,
        )
    })
}

impl Format {
    fn of(protocol: Protocol, headers: &HeaderMap) -> Self {
        let media_type = media_type(headers);
        let is_lines =
            ["text/plain", "ndjson", "jsonl", "jsonlines"].iter().any(|name| media_type.ends_with(name));
        let splitter = |layout| Splitter::without_warnings(layout).in_encoding(charset(headers));
        match protocol {
            Protocol::OtlpJson | Protocol::OtlpProtobuf | Protocol::Loki(_) => Self::Whole(Vec::new()),
            Protocol::Elasticsearch => Self::Text(splitter(Layout::Lines), Some(Box::default())),
            Protocol::Plain if media_type == FRAMES => Self::Frames(Vec::new()),
            Protocol::Plain if headers.contains_key("ce-id") && !is_cloud_event(headers) => {
                Self::Whole(Vec::new())
            }
            Protocol::Plain | Protocol::SplunkRaw if is_lines => {
                let layout =
                    if media_type.ends_with("text/plain") { Layout::Lines } else { Layout::JsonLines };
                Self::Text(splitter(layout), None)
            }
            _ => Self::Text(splitter(Layout::Detect), None),
        }
    }

    async fn push(&mut self, piece: &[u8], append: &mut Append<'_>) -> Result<()> {
        match self {
            Self::Text(splitter, bulk) => {
                if splitter.held_bytes() + piece.len() <= UNCOVERED_BYTES_MAX {
                    splitter.push(piece, &mut documents(bulk, append))?;
                } else {
                    splitter.hold(piece)?;
                    if splitter.is_due() {
                        split_held(splitter, bulk, false, append).await?;
                    }
                }
                let item_bytes = bulk.as_ref().map_or(0, |bulk| size_of_val(&bulk.items[..]));
                append.cover(splitter.held_bytes() + item_bytes).await
            }
            Self::Frames(held) => {
                held.extend_from_slice(piece);
                let mut rest = &held[..];
                while let Some((event, tail)) = first_frame(rest)? {
                    without_blocking_others(event.len(), || append.push(event, is_json(event)))?;
                    rest = tail;
                }
                held.drain(..held.len() - rest.len());
                append.cover(held.len()).await
            }
            Self::Whole(held) => {
                held.extend_from_slice(piece);
                append.cover(held.len()).await
            }
        }
    }

    async fn finish(
        mut self,
        protocol: Protocol,
        headers: &HeaderMap,
        append: &mut Append<'_>,
        read: &mut Read,
    ) -> Result<()> {
        append.identity.has_unique_ids |= is_cloud_event(headers);
        if let Self::Whole(body) = &mut self
            && matches!(protocol, Protocol::OtlpJson | Protocol::Loki(Encoding::Json))
            && charset(headers).is_some()
        {
            // A byte may become three.
            append.cover(4 * body.len()).await?;
            *body = without_blocking_others(body.len(), || body_text(headers, body).map(Vec::from))?;
        }
        match self {
            Self::Text(mut splitter, mut bulk) => {
                split_held(&mut splitter, &mut bulk, true, append).await?;
                append.identity.has_unique_ids |= splitter.has_event_list();
                if let Some(bulk) = bulk {
                    append.identity.add_actions(&bulk);
                    read.items = bulk.items;
                }
            }
            Self::Frames(held) if held.is_empty() => {}
            Self::Frames(_) => {
                return Err(Error::new(Code::Malformed, "truncated body: the last frame is incomplete"));
            }
            Self::Whole(data) if protocol == Protocol::Plain => {
                append.identity.has_unique_ids = true;
                append.cover(3 * data.len()).await?;
                without_blocking_others(data.len(), || {
                    append.push(&cloud_event::structured(headers, &data), true)
                })?;
            }
            Self::Whole(body) if let Protocol::Loki(encoding) = protocol => {
                loki::push(encoding, headers, body, append).await?
            }
            Self::Whole(body) => {
                append.identity.read_times_by(otlp::times_of);
                // Measuring builds one event at a time, so the largest one is covered first.
                let held = body.len() + without_blocking_others(body.len(), || otlp::event_bytes_max(&body));
                append.cover(held).await?;
                let is_not_otlp = AtomicBool::new(false);
                let split = |emit: &mut Emit<'_>| match protocol {
                    Protocol::OtlpProtobuf => otlp::split_protobuf(&body, emit),
                    _ => split_undeclared_otlp(&body, emit)
                        .map(|is_otlp| is_not_otlp.store(!is_otlp, Ordering::Relaxed)),
                };
                append.push_measured(held, split).await?;
                read.is_not_otlp = is_not_otlp.into_inner();
            }
        }
        Ok(())
    }
}

/// Whether the body is a CloudEvent in structured mode, or a batch of them.
fn is_cloud_event(headers: &HeaderMap) -> bool {
    media_type(headers).starts_with("application/cloudevents")
}

/// Splits what a splitter holds. A large envelope gives all its events at once, so they get their room first.
async fn split_held(
    splitter: &mut Splitter,
    bulk: &mut Option<Box<Bulk>>,
    is_end: bool,
    append: &mut Append<'_>,
) -> Result<()> {
    let held_bytes = splitter.held_bytes();
    let is_covered = held_bytes <= UNCOVERED_BYTES_MAX
        || held_bytes <= ESTIMATED_BYTES_MAX
            && append.try_cover_split(held_bytes, splitter.held_events_max());
    if !is_covered {
        append.cover_measured(held_bytes, |emit| splitter.preview(is_end, emit)).await?;
    }
    without_blocking_others(held_bytes, || splitter.split(is_end, &mut documents(bulk, append)))
}

/// Appends what a splitter gives, except for the action lines of `_bulk`.
fn documents(bulk: &mut Option<Box<Bulk>>, append: &mut Append<'_>) -> impl FnMut(&[u8], bool) -> Result<()> {
    |event, is_json| {
        let is_event = bulk.as_mut().is_none_or(|bulk| bulk.is_document(event, is_json));
        if is_event { append.push(event, is_json) } else { Ok(()) }
    }
}

/// Splits a body at `/v1/logs` that is not declared as protobuf, and says whether it is OTLP. If not, it is kept as any other.
fn split_undeclared_otlp(body: &[u8], emit: &mut Emit<'_>) -> Result<bool> {
    if otlp::split_json(body, emit)? {
        return Ok(true);
    }
    let stop_at_first = &mut |_: &[u8], _| Err(Error::new(Code::Conflict, "a log record"));
    if otlp::split_protobuf(body, stop_at_first).is_err_and(|error| error.code() == Code::Conflict) {
        return otlp::split_protobuf(body, emit).map(|()| true);
    }
    let mut splitter = Splitter::without_warnings(Layout::Detect);
    body.chunks(STEP_BYTES).try_for_each(|piece| splitter.push(piece, emit))?;
    splitter.finish(emit).map(|()| false)
}

/// The event in the first frame and the bytes after it; none while the frame is not complete.
fn first_frame(bytes: &[u8]) -> Result<Option<(&[u8], &[u8])>> {
    let Some((head, rest)) = bytes.split_first_chunk::<FRAME_HEAD_BYTES>() else { return Ok(None) };
    match FrameHead::from_bytes(head) {
        FrameHead { op, reserved: 0, key_len: 0, value_len } if op == Op::Put as u8 => {
            Ok(rest.split_at_checked(value_len as usize))
        }
        _ => Err(Error::new(Code::Malformed, "an event frame must be a put with an empty key")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes that are allocated, each with the bytes that have come by then.
    fn allocations(bytes: usize, announced: usize) -> Vec<(usize, usize)> {
        let mut made = Vec::<(usize, usize)>::new();
        for taken in (STEP_BYTES..=bytes).step_by(STEP_BYTES) {
            let allocated = made.last().map_or(0, |last| last.1);
            made.extend(to_allocate(taken, announced, allocated).map(|size| (taken, size)));
        }
        made
    }

    #[test]
    fn no_more_than_a_multiple_of_what_has_come_is_allocated() {
        assert_eq!(allocations(64 << 20, 64 << 20), [(4 << 20, 64 << 20)]);
        assert_eq!(allocations(STEP_BYTES, 0), []);
        assert_eq!(allocations(64 << 20, 0), [(32 << 10, 512 << 10), (528 << 10, GUESSED_BYTES_MAX)]);
    }
}
