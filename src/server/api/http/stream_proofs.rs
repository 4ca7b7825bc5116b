//! `/api/v1/proofs/streams/{stream}`: a stream's digests, and the proofs that stand on them.

use std::sync::Arc;

use axum::{Extension, extract::State, response::IntoResponse};
use engine::read::OnErased;
use hyper::{StatusCode, http::request::Parts};
use proof::stream_name::StreamName;
use types::{
    Seq,
    duration::parse_duration_or_seconds,
    error::{Code, Result},
};

use crate::{
    api::{
        app::{App, Reply},
        extensions::{Paced, Scoped},
        ops::stream_proofs::{Asked, ask, prove},
        request::query::{Query, no_query, percent_decode},
        response::{json, problem::Problem},
    },
    metrics::Operation,
};

const EVERY_SECS_DEFAULT: u64 = 86_400;

fn stream(parts: &Parts) -> Result<StreamName> {
    let name = parts.uri.path().strip_prefix("/api/v1/proofs/streams/").unwrap_or_default();
    String::from_utf8_lossy(&percent_decode(name.as_bytes())?).parse()
}

/// `POST /api/v1/proofs/streams/{stream}`
///
/// # Errors
/// 403 for a stream that the caller may not read; 429 for a second digest within a second; the refusals of a write.
pub async fn post(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let write = async {
        no_query(&parts)?;
        let (seq, digest) = ask(&app, scope, &stream(&parts)?).await?;
        json::ok(&serde_json::json!({ "seq": seq.0, "digest": digest }))
    };
    // An export that follows another within a second waits for its digest.
    app.timed(Operation::Proof, write)
        .await
        .or_else(|problem| Ok((Extension(Paced), problem).into_response()))
}

/// `GET /api/v1/proofs/streams/{stream}`
///
/// # Errors
/// 400 for a proof that is too large; 403 for a stream that the caller may not read, for expired events, and for an erased
/// one without `proofs` or `erased=mark`; 404 without a digest; 409 for a range that begins before digests do.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let read = async {
        let query = Query::parse(
            parts.uri.query(),
            &["since", "until", "from", "to", "every", "under", "erased", "consistency"],
        )?;
        let asked = Asked {
            since: query.time("since")?,
            until: query.time("until")?,
            from: query.number("from")?.map(Seq),
            to: query.number("to")?.map(Seq),
            every_secs: query.bytes("every").map_or(EVERY_SECS_DEFAULT, |text| {
                parse_duration_or_seconds(&String::from_utf8_lossy(text)).map_or(0, |every| every.as_secs())
            }),
            under: query.number("under")?.map(Seq),
            accepts_erased: query.on_erased()? == OnErased::Mark,
        };
        if asked.every_secs == 0 {
            return Err(Problem::new(
                Code::Malformed,
                "query parameter \"every\" must be a number of seconds or a duration, at least 1s",
            ));
        }
        Ok(json::reply(
            StatusCode::OK,
            prove(&app, scope, stream(&parts)?, asked, query.consistency()?).await?,
        ))
    };
    app.timed(Operation::Proof, read).await
}
