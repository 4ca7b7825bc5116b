//! `/api/v1/events`: takes events from the senders that people already run, each in its own protocol.
//!
//! ```text
//! path ─► protocol ─► body: coding, unwrapper, splitter ─► append: waits for room and a leader ─► answer
//!                                  any problem, the guard's too ─► refusal: what makes this sender retry
//! ```

mod answer;
mod body;
pub(crate) mod fixed;
mod loki;
mod opening;
mod params;
mod protocol;
pub(crate) mod refusal;
pub(crate) mod streams;
mod unwrapper;
pub(crate) mod webhook;

use std::{pin::pin, sync::Arc};

use axum::{
    body::Body,
    extract::{Request, State},
};
use base::access::{Act, Scope};
use hyper::{
    StatusCode,
    http::{request::Parts, uri::PathAndQuery},
};
use proof::stream_name::StreamName;
use types::error::Code;

use self::protocol::{Protocol, Target};
use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::append::Append,
        request::{
            body::{RequestBody, refuse_form},
            headers::WriteOptions,
        },
        response::{json, problem::Problem},
    },
    metrics::Operation,
};

/// `POST` and `PUT /api/v1/events/{stream}`, with any suffix, and `POST` to a [`fixed`] path.
///
/// # Errors
/// The problem that [`refusal`] translates.
pub async fn post(State(app): State<Arc<App>>, Scoped(scope): Scoped, request: Request) -> Reply {
    append(&app, &scope, request).await
}

/// [`post`] without the router. The caller has checked that `scope` may write.
pub(crate) async fn append(app: &App, scope: &Scope, request: Request) -> Reply {
    let (parts, body) = request.into_parts();
    let mut body = RequestBody::new(body, &parts.headers, app.limits.read_timeout());
    let appended = {
        // Pinned, so that `timed` holds a reference and no second copy.
        let append = pin!(async {
            let target = Target::of(parts.uri.path());
            let stream = if target.is_fixed {
                fixed::stream(scope, &parts.headers)?
            } else {
                target.stream.parse()?
            };
            scope.allow(Act::Create, stream.prefix())?;
            let protocol = target.protocol(&parts.headers).ok_or_else(no_such_suffix)?;
            receive(app, scope, &stream, protocol, &parts, &mut body).await
        });
        app.timed(Operation::Batch, append).await
    };
    match appended {
        Ok(response) => Ok(response),
        Err(problem) => Err(Box::pin(body.refuse(problem)).await),
    }
}

async fn receive(
    app: &App,
    scope: &Scope,
    stream: &StreamName,
    protocol: Protocol,
    parts: &Parts,
    body: &mut RequestBody<Body>,
) -> Reply {
    refuse_form(&parts.headers)?;
    let options = WriteOptions::from_headers(&parts.headers)?;
    let patience = parts.extensions.get().copied().unwrap_or_default();
    let mut append = Append::begin(app, scope, stream, patience).await?;
    let read =
        body::read(body, &parts.headers, protocol, app.limits.max_batch_request_bytes(), &mut append).await?;
    append.identity.add_url(parts.uri.path_and_query().map_or("", PathAndQuery::as_str));
    let dedup = params::dedup(&parts.uri, stream);
    let (done, counts) = append.commit(protocol.name(), options, dedup).await?;
    Ok(answer::success(protocol, stream, &parts.uri, done, counts, read))
}

/// `GET` and `HEAD /api/v1/events/{stream}`, with any suffix: what senders ask before they send.
///
/// # Errors
/// 404 for an unknown suffix; 503 for a health check of a node that cannot serve.
pub async fn probe(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    let target = Target::of(parts.uri.path());
    let stream: StreamName = target.stream.parse()?;
    let document = match target.suffix {
        "" => {
            let mut version = answer::version(&stream);
            // `scribe import` tells ledgers apart by this id if its API key may only append.
            let id = app.node.status().cluster_id.and_then(|id| id.parse().ok());
            version.headers_mut().extend(id.map(|id| (base::wire::SCRIBE_CLUSTER_ID, id)));
            return Ok(version);
        }
        "_license" => r#"{"license":{"status":"active","type":"basic"}}"#,
        "_cat/health" | "_cluster/health" => app.node.in_service().map(|()| r#"{"status":"green"}"#)?,
        "services/collector/health" | "services/collector/health/1.0" => {
            app.node.in_service().map(|()| r#"{"text":"HEC is healthy","code":17}"#)?
        }
        _ => return Err(no_such_suffix()),
    };
    Ok(json::reply(StatusCode::OK, document))
}

fn no_such_suffix() -> Problem {
    let detail = "POST events to /api/v1/events/{stream}, or to its /v1/logs, /_bulk, /services/collector or \
                  /loki/api/v1/push; read them with GET /api/v1/records?stream={stream}";
    Problem::new(Code::NoSuchRoute, detail)
}
