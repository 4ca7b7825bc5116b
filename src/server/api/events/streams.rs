//! `GET /api/v1/events`: the streams that the caller may read.

use std::sync::Arc;

use axum::extract::State;
use hyper::http::request::Parts;
use types::time::Iso;

use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::{page::page_limit, reserve::reserved_list, retention, streams::list},
    request::query::Query,
};

/// `GET /api/v1/events`
///
/// # Errors
/// The problem to answer with.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let query = Query::parse(parts.uri.query(), &["after", "limit", "consistency"])?;
    let limit = page_limit(query.number("limit")?)?;
    let (streams, next) =
        list(&app, scope.clone(), query.stream("after")?, limit, query.consistency()?).await?;
    let retention = retention::state(&app).await;
    let rows = streams.iter().map(|summary| {
        let mut row = serde_json::json!({
            "stream": summary.stream.as_str(),
            "first_seq": summary.first_seq.0,
            "last_seq": summary.last_seq.0,
            "first_time": Iso(summary.first_timestamp_ms).to_string(),
            "last_time": Iso(summary.last_timestamp_ms).to_string(),
        });
        if let Some(state) = &retention {
            let before = state.expired.of(summary.stream.as_str()).before;
            row["expired_before"] = if summary.first_seq.0 < before { before } else { 0 }.into();
        }
        row
    });
    let page = serde_json::json!({ "streams": rows.collect::<Vec<_>>(), "next": next });
    Ok(reserved_list(&app, scope.holder(), &page)?)
}
