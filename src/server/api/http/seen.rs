//! The header `Scribe-Seen`, with which a read that takes several requests notices a restore between two of them.
//!
//! It is no query parameter, because members of 0.1.6 refuse those that they do not know.

use axum::body::Body;
use base::{access::Scope, wire::SCRIBE_SEEN};
use engine::read::Record;
use hyper::{HeaderMap, Response, header::HeaderValue};
use types::Seq;

use crate::api::{app::App, ops::seen::Seen, response::problem::Problem};

/// Checks the request's cursor. None if the request does not ask for cursors.
pub(super) async fn check(app: &App, scope: &Scope, headers: &HeaderMap) -> Result<Option<Seen>, Problem> {
    let Some(cursor) = headers.get(SCRIBE_SEEN) else { return Ok(None) };
    Box::pin(Seen::resume(app, scope, cursor.as_bytes())).await.map(Some)
}

/// The header for an answer, if its request has asked for one.
pub(super) struct Header(Option<HeaderValue>);

impl Header {
    /// For an answer that rests on the ledger before `end`. Its `records` give the cursor more marks.
    pub async fn new(
        app: &App,
        scope: &Scope,
        seen: Option<Seen>,
        records: &[Record],
        end: Seq,
    ) -> Result<Self, Problem> {
        let Some(mut seen) = seen else { return Ok(Self(None)) };
        Box::pin(seen.pass_page(app, scope, records, end)).await?;
        Ok(Self(HeaderValue::try_from(seen.issue(app)).ok()))
    }

    pub fn add_to(self, mut response: Response<Body>) -> Response<Body> {
        response.headers_mut().extend(self.0.map(|cursor| (SCRIBE_SEEN, cursor)));
        response
    }
}
