//! `/api/v1/segments/{id}/file` and `…/checkpoint`: what a copy of the ledger is made of.
//!
//! ```text
//! file          the segment without compression, equal on every member, whole or a range; its entity tag is the digest
//! checkpoint    a note over all that is in segments up to this one
//! ```
//!
//! Takes a segment's number, gives bytes: whoever copies them verifies them, and a segment never changes,
//! so that a copy can be gone on with at another member. What has left for the archive is fetched from there. A piece
//! is in memory at once, pulled by the client.

use std::{io, ops::Range, sync::Arc};

use axum::{body::Body, extract::State};
use base::{
    access::{Need, ReadKind},
    env::File,
    memory::Share,
    quota::Holder,
};
use bytes::Bytes;
use futures_util::stream::{StreamExt, iter, try_unfold};
use hyper::{
    Response, StatusCode,
    header::{
        ACCEPT_RANGES, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderValue,
        InvalidHeaderValue,
    },
    http::request::Parts,
};
use types::{
    SegmentId,
    error::{Code, Error},
};

use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::{
            blocking::{blocking, on_thread},
            retention::is_in_use,
        },
        request::{
            headers::{Part, range_of},
            query::{Query, no_query, parse_digits},
        },
        response::{json, problem::Problem},
    },
    metrics::Operation,
};

/// Bytes that are read at once.
const PIECE_BYTES: u64 = 256 << 10;

/// As many of a segment whose records are in the archive: about what one request there brings.
const COLD_PIECE_BYTES: u64 = 1 << 20;

/// Without retention, a sealed segment never changes.
const FOR_EVER: HeaderValue = HeaderValue::from_static("public, max-age=31536000, immutable");

/// `GET /api/v1/segments/{id}/file`
///
/// # Errors
/// 404 for a segment that is not sealed here; 416 for a range outside of it; 503 where its records are in the archive,
/// and that does not give them.
pub async fn get(State(app): State<Arc<App>>, Scoped(mut scope): Scoped, parts: Parts) -> Reply {
    let skips_damage = Query::parse(parts.uri.query(), &["skip_damaged"])?.flag("skip_damaged")?;
    let id = id_in_path(&parts, "/file")?;
    let proofs = app.backend.proofs()?.clone();
    let segment = proofs.segment(id)?;
    let (digest, bytes) = (json::to_hex(&segment.summary().digest), segment.summary().file_bytes);
    let digest = if segment.edition() > 0 { format!("{digest}-{}", segment.edition()) } else { digest };
    let len = usize::try_from(bytes).unwrap_or(usize::MAX);
    let (status, at, end) = match range_of(&parts.method, &parts.headers, &digest, len) {
        Part::Whole => (StatusCode::OK, 0, bytes),
        Part::Unsatisfiable => return Err(Problem::range_not_satisfiable(len)),
        Part::Range(start, end) => (StatusCode::PARTIAL_CONTENT, start as u64, end as u64),
    };
    let piece_bytes = if segment.stub().is_some() { COLD_PIECE_BYTES } else { PIECE_BYTES };
    let holder = scope.holder();
    let buffers =
        app.memory().reserve(holder, Share::Backups, (end - at).min(2 * piece_bytes) as usize).await?;
    let body = match segment.is_plain() {
        false => {
            let rest = DecodedRest { app: app.clone(), holder, id, at, end, piece_bytes, skips_damage };
            // Whatever keeps the archive from giving it is said while that can be said.
            let first = decoded_piece(rest).await?;
            let (first, rest) = first.unzip();
            let others = try_unfold(rest, |rest| async {
                match rest {
                    Some(rest) => Ok(decoded_piece(rest).await?.map(|(piece, rest)| (piece, Some(rest)))),
                    None => Ok::<_, Error>(None),
                }
            });
            Body::from_stream(iter(first).map(Ok).chain(others))
        }
        true => {
            let file = blocking(&app, holder, move |_| proofs.segment_file(id)).await?;
            Body::from_stream(try_unfold(Rest { app: app.clone(), holder, file, at, end }, piece))
        }
    };
    scope.count_read(ReadKind::Segment);
    let caching = if is_in_use(&app) { HeaderValue::from_static("no-store") } else { FOR_EVER };
    // A download can outlast its key.
    let pieces = body.into_data_stream().map(move |piece| {
        let _held_by_the_body = &buffers;
        app.guard.renew(&mut scope);
        scope.admit(Need::Everything).map_err(axum::Error::new).and(piece)
    });
    let mut response = Response::new(Body::from_stream(pieces));
    *response.status_mut() = status;
    let described = || -> Result<_, InvalidHeaderValue> {
        let tag = HeaderValue::try_from(format!("\"{digest}\""))?;
        Ok((tag, HeaderValue::try_from(format!("bytes {at}-{}/{bytes}", end.saturating_sub(1)))?))
    };
    let (tag, content_range) =
        described().map_err(|_| Problem::new(Code::Internal, "failed to build a response header"))?;
    let headers = response.headers_mut();
    headers.insert(CONTENT_LENGTH, HeaderValue::from(end - at));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    if skips_damage {
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    } else {
        headers.insert(ETAG, tag);
        headers.insert(CACHE_CONTROL, caching);
    }
    if status == StatusCode::PARTIAL_CONTENT {
        headers.insert(CONTENT_RANGE, content_range);
    }
    Ok(response)
}

/// `GET /api/v1/segments/{id}/checkpoint`
///
/// # Errors
/// 404 for a segment that is not sealed here, or where nobody signs.
pub async fn checkpoint(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let read = async {
        no_query(&parts)?;
        let id = id_in_path(&parts, "/checkpoint")?;
        let proofs = app.backend.proofs()?.clone();
        let note = blocking(&app, scope.holder(), move |_| proofs.checkpoint_behind(id)).await?;
        let mut response = Response::new(Body::from(note));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        Ok(response)
    };
    app.timed(Operation::Proof, read).await
}

/// The segment that a path names before this ending.
fn id_in_path(parts: &Parts, ending: &str) -> Result<SegmentId, Problem> {
    let rest = parts.uri.path().strip_prefix("/api/v1/segments/").unwrap_or_default();
    let part = rest.strip_suffix(ending).unwrap_or(rest);
    parse_digits(part.as_bytes()).map(SegmentId).ok_or_else(|| {
        Problem::new(Code::Malformed, format!("invalid segment id {part:?}: expected a number"))
    })
}

/// What is still to be sent of a file.
struct Rest {
    app: Arc<App>,
    holder: Holder,
    file: Arc<dyn File>,
    at: u64,
    end: u64,
}

/// The next bytes; none behind the last. What cannot be read ends the connection: its client asks again.
async fn piece(rest: Rest) -> io::Result<Option<(Bytes, Rest)>> {
    let count = (rest.end - rest.at).min(PIECE_BYTES);
    if count == 0 {
        return Ok(None);
    }
    let (app, holder) = (Arc::clone(&rest.app), rest.holder);
    let read = move || {
        let mut piece = vec![0; count as usize];
        rest.file.read_at(&mut piece, rest.at).map(|()| (Bytes::from(piece), rest))
    };
    let (piece, rest) = on_thread(app.memory(), holder, read).await.map_err(io::Error::other)??;
    Ok(Some((piece, Rest { at: rest.at + count, ..rest })))
}

/// What is still to be sent of a segment that is compressed, or whose records are in the archive.
struct DecodedRest {
    app: Arc<App>,
    holder: Holder,
    id: SegmentId,
    at: u64,
    end: u64,
    piece_bytes: u64,
    /// Whether a block that is damaged and cannot be repaired is sent as zeros.
    skips_damage: bool,
}

/// As [`piece`]: the blocks that it needs are fetched and decoded first.
async fn decoded_piece(rest: DecodedRest) -> Result<Option<(Bytes, DecodedRest)>, Error> {
    let DecodedRest { ref app, holder, id, at, end, piece_bytes, skips_damage } = rest;
    let next = end.min(at.saturating_add(piece_bytes));
    if at >= next {
        return Ok(None);
    }
    let proofs = app.backend.proofs()?;
    let read = |range: Range<u64>| {
        let proofs = proofs.clone();
        // Its file may come back meanwhile, or leave.
        blocking(app, holder, move |_| proofs.segment(id)?.file_part(range.clone()))
    };
    let is_skipped = |error: &Error| skips_damage && error.damaged_segment().is_some();
    let piece = match read(at..next).await {
        Err(error) if is_skipped(&error) => {
            let (mut piece, proofs) = (Vec::new(), proofs.clone());
            for part in blocking(app, holder, move |_| proofs.segment(id)?.cut_by_blocks(at..next)).await? {
                match read(part.clone()).await {
                    Err(error) if is_skipped(&error) => piece.resize((part.end - at) as usize, 0),
                    bytes => piece.extend_from_slice(&bytes?),
                }
            }
            piece.into()
        }
        piece => piece?,
    };
    Ok(Some((piece, DecodedRest { at: next, ..rest })))
}
