//! `/{key}`: raw bytes under a path.
//!
//! Takes requests whose first path segment is not the server's own (the router has seen to that), gives answers. This
//! is the hot path of single writes and reads: no router, no captures, no boxed layers, and nothing is copied that can
//! be shared.

use std::{
    pin::pin,
    time::{Duration, UNIX_EPOCH},
};

use axum::body::Body;
use base::{
    access::{Act, Need, Scope},
    wire::SCRIBE_SEQ,
};
use bytes::Bytes;
use engine::read::Record;
use hyper::{
    HeaderMap, Method, Request, Response, StatusCode, Uri,
    header::{
        ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG,
        HeaderValue, LAST_MODIFIED, X_CONTENT_TYPE_OPTIONS,
    },
};
use store::state::batch::Draft;
use types::{VALUE_BYTES_MAX, error::Code};

use super::written;
use crate::{
    api::{
        app::{App, Reply, backend::Permit},
        guard::admit_to_route,
        ops::{keys::find, write},
        request::{
            body::{RequestBody, grown, identity_only, too_large},
            headers::{Part, ReadVerdict, WriteOptions, range, read_conditions, seq_values},
            query::{Query, key_in_path},
        },
        response::problem::Problem,
    },
    metrics::Operation,
};

/// What `/{key}` answers, for `Allow`.
const METHODS: &str = "GET, HEAD, PUT, DELETE";

/// Room asked for before a body is read; larger bodies ask for more as they come.
const FIRST_ROOM_BYTES: usize = 64 << 10;

/// Answers any request for `/{key}`.
///
/// # Errors
/// The problem to answer with.
pub async fn call<Bd>(app: &App, scope: &Scope, request: Request<Bd>) -> Reply
where
    Bd: hyper::body::Body<Data = Bytes> + Unpin,
{
    let admitted = admit_to_route(scope, need(request.method()), &request);
    let (parts, body) = request.into_parts();
    let key = parts.uri.path().strip_prefix('/').unwrap_or_default();
    if let Err(problem) = admitted {
        let body = RequestBody::new(body, &parts.headers, app.limits.read_timeout());
        // Boxed: requests that are let through do not carry it.
        return Err(Box::pin(body.refuse(problem)).await);
    }
    // Pinned, so that `timed` holds a reference and no second copy.
    match parts.method {
        Method::GET | Method::HEAD => {
            let get = pin!(get(app, scope, &parts.method, &parts.uri, &parts.headers, key));
            app.timed(Operation::Get, get).await
        }
        Method::PUT => {
            let body = RequestBody::new(body, &parts.headers, app.limits.read_timeout());
            let put = pin!(put(app, scope, &parts.uri, &parts.headers, key, body));
            app.timed(Operation::Put, put).await
        }
        Method::DELETE => {
            let delete = Box::pin(async {
                let key = key_in_path(key)?;
                Query::parse(parts.uri.query(), &[])?;
                written::delete(app, scope, &key, WriteOptions::from_headers(&parts.headers)?).await
            });
            app.timed(Operation::Delete, delete).await
        }
        _ => {
            let body = RequestBody::new(body, &parts.headers, app.limits.read_timeout());
            Err(body.refuse(Problem::method_not_allowed_on_key(METHODS)).await)
        }
    }
}

/// What a method needs. Whoever may not even ask is not told which methods there are.
pub(crate) fn need(method: &Method) -> Need {
    match *method {
        Method::GET | Method::HEAD => Need::Read,
        Method::PUT => Need::Write,
        Method::DELETE => Need::Delete,
        _ => Need::Identity,
    }
}

async fn put<Bd>(
    app: &App,
    scope: &Scope,
    uri: &Uri,
    headers: &HeaderMap,
    key: &str,
    mut body: RequestBody<Bd>,
) -> Reply
where
    Bd: hyper::body::Body<Data = Bytes> + Unpin,
{
    let read = async {
        let key = key_in_path(key)?;
        scope.allow(Act::Create, &key)?;
        Query::parse(uri.query(), &[])?;
        let options = WriteOptions::from_headers(headers)?;
        identity_only(headers)?;
        let announced = body.announced(VALUE_BYTES_MAX)?;
        let mut permit = app.backend.permit(scope.holder(), announced.unwrap_or(0).min(FIRST_ROOM_BYTES))?;
        let draft = read_value(&mut body, &key, announced, &mut permit).await?;
        Ok((key, options, permit, draft))
    };
    let (key, options, permit, draft) = match read.await {
        Ok(read) => read,
        Err(problem) => return Err(Box::pin(body.refuse(problem)).await),
    };
    let done = write::submit(app, scope, permit, draft, options).await?;
    Ok(written::answer(StatusCode::CREATED, &key, &done))
}

/// The put that a body is the value of. The value goes to the draft as it comes, so that it is held once.
async fn read_value<Bd>(
    body: &mut RequestBody<Bd>,
    key: &[u8],
    announced: Option<usize>,
    permit: &mut Permit,
) -> Result<Draft, Problem>
where
    Bd: hyper::body::Body<Data = Bytes> + Unpin,
{
    let first = body.next().await?.unwrap_or_default();
    let (mut len, mut capacity) = (first.len(), first.len());
    permit.cover(key.len() + capacity)?;
    let mut draft = Draft::with_capacity(1, key.len() + capacity);
    draft.put(key, &first)?;
    // The end is read as well: an HTTP/2 client may send it in a frame of its own, and would find the stream
    // reset before it could.
    while let Some(chunk) = body.next().await? {
        len += chunk.len();
        if len > VALUE_BYTES_MAX {
            return Err(too_large(VALUE_BYTES_MAX));
        }
        if let Some(more) = grown(capacity, len, announced) {
            permit.cover(key.len() + more)?;
            draft.reserve(more - (len - chunk.len()));
            capacity = more;
        }
        draft.extend_value(&chunk)?;
    }
    Ok(draft)
}

/// Reads one key as raw bytes; `part` is its spelling in the path.
///
/// # Errors
/// 404, 400, 412, 416, and the barrier's refusals.
pub async fn get(
    app: &App,
    scope: &Scope,
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
    part: &str,
) -> Reply {
    let key = key_in_path(part)?;
    let query = Query::parse(uri.query(), &["consistency", "at"])?;
    let record = find(app, scope, &key, query.consistency()?, query.at()?).await?;
    let mut response = match read_conditions(headers, record.seq)? {
        ReadVerdict::Failed => {
            let detail = format!("the newest version is \"{}\"", record.seq);
            return Err(Problem::new(Code::PreconditionFailed, detail));
        }
        ReadVerdict::NotModified => {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response
        }
        ReadVerdict::Send => value_response(method, headers, &record)?,
    };
    if *method == Method::HEAD && response.status() != StatusCode::NOT_MODIFIED {
        let len = hyper::body::Body::size_hint(response.body()).exact().unwrap_or(0);
        *response.body_mut() = Body::empty();
        response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(len));
    }
    describe_version(response.headers_mut(), &record);
    Ok(response)
}

/// The value or a part of it, without the headers that 304 has too.
fn value_response(method: &Method, headers: &HeaderMap, record: &Record) -> Reply {
    let len = record.value.len();
    let mut response = match range(method, headers, record.seq, len) {
        Part::Whole => Response::new(Body::from(record.value.clone())),
        Part::Unsatisfiable => return Err(Problem::range_not_satisfiable(len)),
        Part::Range(start, end) => {
            let mut response = Response::new(Body::from(record.value.slice(start..end)));
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            let content_range = format!("bytes {start}-{}/{len}", end - 1);
            if let Ok(content_range) = HeaderValue::try_from(content_range) {
                response.headers_mut().insert(CONTENT_RANGE, content_range);
            }
            response
        }
    };
    // Anyone may store anything: a browser must neither guess a type nor run what it finds.
    let headers = response.headers_mut();
    headers.reserve(8);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    Ok(response)
}

fn describe_version(headers: &mut HeaderMap, record: &Record) {
    let (quoted, plain) = seq_values(record.seq);
    headers.insert(SCRIBE_SEQ, plain);
    headers.insert(ETAG, quoted);
    // httpdate has four digits for the year; a timestamp beyond them is no time this ledger was written at.
    const YEAR_9999_MS: u64 = 253_402_300_799_999;
    let modified = UNIX_EPOCH + Duration::from_millis(record.timestamp_ms.min(YEAR_9999_MS));
    if let Ok(modified) = HeaderValue::try_from(httpdate::fmt_http_date(modified)) {
        headers.insert(LAST_MODIFIED, modified);
    }
}
