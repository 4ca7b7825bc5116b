//! `POST /api/v1/batch`: many operations that commit together.
//!
//! Takes a streamed body, decodes it into one draft as it arrives, gives one answer. Nothing is submitted before the
//! body's end was seen, so a client that goes away in the middle has written nothing. It owns the limit on decoded
//! bytes: a bomb is refused at the limit and costs no more memory than that.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use base::{
    access::Scope,
    memory::Share,
    quota::Holder,
    runtime::without_blocking_others,
    wire::{FRAMES, NDJSON},
};
use hyper::{
    HeaderMap, Request, StatusCode,
    header::{CONTENT_ENCODING, CONTENT_TYPE},
};
use input::decode::{
    coding::{Coding, Decoder, PIECE_BYTES},
    frames::Frames,
    ndjson::Ndjson,
};
use store::state::batch::Draft;
use types::error::{Code, Result as CrateResult};

use crate::{
    api::{
        app::{App, Reply, backend::Permit},
        extensions::Scoped,
        ops::write::{self, Done},
        request::{
            body::{RequestBody, too_large},
            headers::WriteOptions,
            query::Query,
        },
        response::{json, problem::Problem},
    },
    metrics::Operation,
};

/// The most that is allocated before the first operation is seen, as a multiple of the first chunk. Its pages take memory,
/// and room in the pipeline, only as the bytes come.
const FIRST_ROOM_CHUNKS: usize = 16;
/// What a record of a bulk body is guessed to take, to make room for their heads at once.
const RECORD_BYTES_GUESS: usize = 100;
/// Decoded pieces after which a task that has not waited for the network lets others run: 1 MiB.
const PIECES_BETWEEN_YIELDS: usize = (1 << 20) / PIECE_BYTES;

/// The content types under which clients send JSON lines.
const JSON_TYPES: [&str; 6] = [
    NDJSON,
    "application/json",
    "application/jsonl",
    "application/ndjson",
    "application/jsonlines",
    "application/x-jsonlines",
];

enum Records {
    Frames(Frames),
    Ndjson(Ndjson),
}

impl Records {
    fn from_header(headers: &HeaderMap) -> Result<Self, Problem> {
        let value = headers.get(CONTENT_TYPE).map_or(&b""[..], |value| value.as_bytes());
        let essence = value.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
        if essence.eq_ignore_ascii_case(FRAMES.as_bytes()) {
            Ok(Self::Frames(Frames::default()))
        } else if JSON_TYPES.iter().any(|name| essence.eq_ignore_ascii_case(name.as_bytes())) {
            Ok(Self::Ndjson(Ndjson::default().in_encoding(crate::api::request::headers::charset(headers))))
        } else {
            let detail = format!("Content-Type must be {NDJSON} or {FRAMES}");
            Err(Problem::unsupported_media(detail, "application/x-ndjson, application/vnd.scribe.batch"))
        }
    }

    fn push(&mut self, piece: &[u8], draft: &mut Draft) -> CrateResult<()> {
        match self {
            Self::Frames(frames) => frames.push(piece, draft),
            Self::Ndjson(lines) => Ok(lines.push(piece, draft)?),
        }
    }

    /// Bytes that were taken and are not in the draft yet.
    fn held_bytes(&self) -> usize {
        match self {
            Self::Frames(_) => 0,
            Self::Ndjson(lines) => lines.held_bytes(),
        }
    }

    fn finish(self, draft: &mut Draft) -> CrateResult<()> {
        match self {
            Self::Frames(frames) => frames.finish(),
            Self::Ndjson(lines) => Ok(lines.finish(draft)?),
        }
    }
}

fn coding(headers: &HeaderMap) -> Result<Coding, Problem> {
    let mut values = headers.get_all(CONTENT_ENCODING).iter();
    let coding = values.next().map_or(Some(Coding::Identity), |value| Coding::from_header(value.as_bytes()));
    coding.filter(|_| values.next().is_none()).ok_or_else(|| {
        let detail = "Content-Encoding must be lz4, gzip, zstd or identity";
        Problem::unsupported_coding(detail, "lz4, gzip, zstd, identity")
    })
}

/// Decodes the whole body.
async fn decode(
    app: &App,
    holder: Holder,
    body: &mut RequestBody<Body>,
    headers: &HeaderMap,
    permit: &mut Permit,
) -> Result<Draft, Problem> {
    let bytes_max = app.limits.max_batch_request_bytes();
    let mut records = Records::from_header(headers)?;
    let coding = coding(headers)?;
    let known = body.known_len().map_or(0, |len| usize::try_from(len).unwrap_or(usize::MAX));
    if coding == Coding::Identity && known > bytes_max {
        return Err(too_large(bytes_max));
    }
    let mut next = body.next().await?;
    let mut memory = app
        .memory()
        .reserve(holder, Share::Decoders, coding.memory_bytes(next.as_deref().unwrap_or_default()))
        .await?;
    let mut decoder = Decoder::new(coding)?;
    let mut draft = Draft::new();
    let mut decoded = 0;
    while let Some(chunk) = next {
        if draft.is_empty() && decoded == 0 {
            let room = known.min(chunk.len() * FIRST_ROOM_CHUNKS);
            draft = Draft::with_capacity(room / RECORD_BYTES_GUESS, room);
        }
        decoder.feed(chunk);
        let mut pieces = 0;
        while let Some(piece) = decoder.next_piece()? {
            decoded += piece.len();
            if decoded > bytes_max {
                return Err(too_large(bytes_max));
            }
            // Before the piece is copied: a refusal must come first.
            let held = records.held_bytes();
            permit.cover(decoded.max(draft.bytes()) + held)?;
            // Long lines are heavy once they are whole.
            let heavy = if memchr::memchr(b'\n', &piece).is_some() { held } else { 0 };
            without_blocking_others(heavy, || records.push(&piece, &mut draft))?;
            // Empty ones count as well: something was taken apart for them.
            pieces += 1;
            if pieces % PIECES_BETWEEN_YIELDS == 0 {
                drop(piece);
                tokio::task::yield_now().await;
            }
        }
        memory.cover(decoder.memory_bytes()).await?;
        next = body.next().await?;
    }
    decoder.finish()?;
    without_blocking_others(records.held_bytes(), || records.finish(&mut draft))?;
    if draft.is_empty() {
        return Err(Problem::new(Code::Malformed, "the batch has no operations"));
    }
    permit.cover(draft.bytes())?;
    Ok(draft)
}

/// `POST /api/v1/batch`
///
/// # Errors
/// The problem to answer with.
pub async fn post(State(app): State<Arc<App>>, Scoped(scope): Scoped, request: Request<Body>) -> Reply {
    app.timed(Operation::Batch, run(&app, &scope, request)).await
}

async fn run(app: &App, scope: &Scope, request: Request<Body>) -> Reply {
    let (parts, body) = request.into_parts();
    let mut body = RequestBody::new(body, &parts.headers, app.limits.read_timeout());
    let read = async {
        Query::parse(parts.uri.query(), &[])?;
        let options = WriteOptions::from_headers(&parts.headers)?;
        if options.condition.is_some() {
            return Err(Problem::new(
                Code::Malformed,
                "If-Match and If-None-Match are not supported on a batch",
            ));
        }
        let mut permit = app.backend.permit(scope.holder(), 0)?;
        let draft = decode(app, scope.holder(), &mut body, &parts.headers, &mut permit).await?;
        Ok((options, permit, draft))
    };
    let (options, permit, draft) = match read.await {
        Ok(read) => read,
        Err(problem) => return Err(body.refuse(problem).await),
    };
    let Done { written, receipts } = write::submit(app, scope, permit, draft, options).await?;
    let last_seq = written.first_seq.0 + written.count.saturating_sub(1);
    let mut answer =
        format!("{{\"first_seq\":{},\"last_seq\":{last_seq},\"count\":{}", written.first_seq, written.count)
            .into_bytes();
    if let Some(receipts) = receipts {
        receipts.write_both(&mut answer);
    }
    answer.push(b'}');
    let mut response = json::reply(StatusCode::OK, answer);
    write::mark_replay(&mut response, written);
    Ok(response)
}
