//! `/api/v1/proofs/leaves` and `/api/v1/proofs/expired`: what a verifier needs where expired events have taken tiles with them.

use std::{ops::Range, sync::Arc};

use axum::extract::State;
use base::{
    access::Purpose,
    memory::{Share, attach},
};
use engine::read::{
    Consistency, Remnant,
    digests::{Digests, ExpiredStream, LinkedPiece},
};
use hyper::{StatusCode, http::request::Parts};
use serde_json::{Value as Json, json as json_value};
use types::{Seq, error::Code};

use super::proofs::hexes;
use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::{blocking::blocking, proofs::covering, search},
        request::query::Query,
        response::{json, problem::Problem},
    },
    metrics::Operation,
};

/// A page of leaves ends with this many items, or after this many reads, each of which takes the records of a tile at most.
const PAGE_ITEMS: usize = 4_096;
const PAGE_READS: usize = 8;

/// Room for such a page, as items and as JSON.
const PAGE_BYTES_MAX: usize = 3 << 20;

fn required(query: &Query<'_>, name: &str) -> Result<Seq, Problem> {
    let missing = || Problem::new(Code::Malformed, format!("query parameter \"{name}\" is missing"));
    query.number(name)?.map(Seq).ok_or_else(missing)
}

fn positions(query: &Query<'_>) -> Result<Range<Seq>, Problem> {
    let positions = required(query, "from")?..required(query, "to")?;
    if positions.is_empty() {
        return Err(Problem::new(Code::Malformed, "\"from\" must be less than \"to\""));
    }
    Ok(positions)
}

/// `GET /api/v1/proofs/leaves?from=&to=`
///
/// # Errors
/// 400 for a range that is empty or not written; 403 `expired` if one of its ends lies within a gap.
pub async fn leaves(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let read = async {
        let Range { start, end } = positions(&Query::parse(parts.uri.query(), &["from", "to"])?)?;
        let proofs = app.backend.proofs()?.clone();
        covering(&app, &proofs, end).await?;
        let mut reservation = app.memory().reserve(scope.holder(), Share::Exports, PAGE_BYTES_MAX).await?;
        let (mut at, mut items) = (start, Vec::new());
        for _ in 0..PAGE_READS {
            let (proofs, room) = (proofs.clone(), PAGE_ITEMS - items.len());
            let more =
                blocking(&app, scope.holder(), move |meter| proofs.remnants(at..end, room, meter)).await?;
            at = at.plus(more.iter().map(Remnant::positions).sum());
            items.extend(more.iter().map(remnant_json));
            if at == end || items.len() == PAGE_ITEMS {
                break;
            }
        }
        let frontier = json::to_hex(
            &blocking(&app, scope.holder(), move |_| proofs.frontier(start, end)).await?.encode(),
        );
        let body = format!(r#"{{"frontier":"{frontier}","leaves":[{}]}}"#, items.join(",")).into_bytes();
        let reservation = reservation.split(body.len());
        Ok(json::reply(StatusCode::OK, attach(body.into(), reservation)))
    };
    app.timed(Operation::Proof, read).await
}

fn remnant_json(remnant: &Remnant) -> String {
    match remnant {
        Remnant::Leaf(leaf) => format!("\"{}\"", json::to_hex(&leaf.encode())),
        Remnant::Gap { level, root } => format!(r#"{{"level":{level},"root":"{root}"}}"#),
    }
}

/// `GET /api/v1/proofs/expired?from=&to=&size=&after=`
///
/// # Errors
/// 400 for a range that is empty or beyond `size`, or a size that is not reached.
pub async fn streams(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let read = async {
        let query = Query::parse(parts.uri.query(), &["from", "to", "size", "after"])?;
        let (positions, size, after) =
            (positions(&query)?, required(&query, "size")?, query.stream("after")?);
        if size < positions.end {
            return Err(Problem::new(Code::Malformed, "\"to\" cannot be more than \"size\""));
        }
        let proofs = app.backend.proofs()?;
        covering(&app, proofs, size).await?;
        let admission = search::admit(&app, &scope).await?;
        // All that is asked about is proven, so it needs no fresh read.
        let digests = Digests::new(admission.open(Consistency::Stale, Purpose::Evidence).await?);
        // The size of a page is known only once it is made, so few are made at a time.
        let turn = app.memory().long_page_turns.take(scope.holder(), 1).await;
        let (page, more) = digests.prove_expired(proofs, positions, size, after).await?;
        let streams = Vec::from_iter(page.iter().map(|ExpiredStream { stream, first, last }| {
            json_value!({ "stream": stream.as_str(), "first": piece_json(first), "last": piece_json(last) })
        }));
        let body = json_value!({ "streams": streams, "more": more }).to_string().into_bytes();
        let reservation = app.memory().reserve(scope.holder(), Share::Exports, body.capacity()).await?;
        drop(turn);
        Ok(json::reply(StatusCode::OK, attach(body.into(), reservation)))
    };
    app.timed(Operation::Proof, read).await
}

fn piece_json(LinkedPiece { before, links, digest, inclusion }: &LinkedPiece) -> Json {
    json_value!({
        "before": before,
        "links": links,
        "digest": digest,
        "leaf": json::to_hex(&inclusion.leaf.encode()),
        "siblings": hexes(&inclusion.siblings),
    })
}
