//! `/api/v1/proofs/key/{hash}` and `/api/v1/proofs/heads`.

use std::sync::Arc;

use axum::extract::State;
use base::memory::{Reservation, attach};
use hyper::{StatusCode, http::request::Parts};
use proof::key_map::{HeadAt, LIMIT_MAX};
use serde::Serialize;
use types::{Seq, error::Code};

use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::key_proofs::{list_heads, prove_key},
        request::query::Query,
        response::{json, problem::Problem},
    },
    metrics::Operation,
};

const KEY_LIMIT_DEFAULT: usize = 100;

/// `GET /api/v1/proofs/key/{hash}`
///
/// # Errors
/// 400 for a hash, range or limit that is none; 409 while key proofs are off; 503 while the map is behind.
pub async fn key(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let read = async {
        let hash = parts.uri.path().strip_prefix("/api/v1/proofs/key/").unwrap_or_default();
        let hash = hash.parse().map_err(|error| {
            Problem::new(Code::Malformed, format!("expected the SHA-256 hash of the key: {error}"))
        })?;
        let query = Query::parse(parts.uri.query(), &["from", "to", "limit", "consistency"])?;
        let range = (query.number("from")?.unwrap_or(0), query.number("to")?);
        let (limit, consistency) = (limit(&query, KEY_LIMIT_DEFAULT)?, query.consistency()?);
        let (proof, reservation) = prove_key(&app, scope.holder(), hash, range, limit, consistency).await?;
        reserved_json(&proof, reservation)
    };
    app.timed(Operation::Proof, read).await
}

/// `GET /api/v1/proofs/heads`
///
/// # Errors
/// 400 for a position or limit that is none.
pub async fn heads(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    #[derive(Serialize)]
    struct Page {
        heads: Vec<HeadAt>,
    }
    let read = async {
        let query = Query::parse(parts.uri.query(), &["from", "limit", "consistency"])?;
        let (from, limit) = (Seq(query.number("from")?.unwrap_or(0)), limit(&query, LIMIT_MAX)?);
        let (heads, reservation) =
            list_heads(&app, scope.holder(), from, limit, query.consistency()?).await?;
        reserved_json(&Page { heads }, reservation)
    };
    app.timed(Operation::Proof, read).await
}

fn limit(query: &Query<'_>, default: usize) -> Result<usize, Problem> {
    Ok(query.number("limit")?.map_or(default, |limit| usize::try_from(limit).unwrap_or(usize::MAX)))
}

/// An answer that keeps its part of the reservation until the socket has it.
fn reserved_json(value: &impl Serialize, mut reservation: Reservation) -> Reply {
    let body = serde_json::to_vec(value)
        .map_err(|error| Problem::new(Code::Internal, format!("failed to build the response: {error}")))?;
    let reservation = reservation.split(body.capacity());
    Ok(json::reply(StatusCode::OK, attach(body.into(), reservation)))
}
