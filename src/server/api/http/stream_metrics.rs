//! `GET /api/v1/metrics/streams`: when the last event of each stream arrived, in Prometheus's text format.
//!
//! Names of streams can be those of customers, so this route is never public.

use std::{fmt::Write, sync::Arc};

use axum::extract::State;
use hyper::http::request::Parts;
use proof::stream_name::StreamName;
use types::error::Code;

use super::status::prometheus_reply;
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::{reserve::reserved_text, streams},
    request::query::Query,
    response::problem::Problem,
};

const METRIC: &str = "scribe_stream_last_event_timestamp_seconds";

/// `GET /api/v1/metrics/streams`
///
/// # Errors
/// 400 for too many streams, and the barrier's refusals.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let query = Query::parse(parts.uri.query(), &["prefix"])?;
    let prefix = String::from_utf8_lossy(query.bytes("prefix").unwrap_or_default()).into_owned();
    // Such a prefix would match nothing, and no alert would ever fire.
    if !prefix.is_empty() && prefix.parse::<StreamName>().is_err() {
        let why = "prefix must be the start of a stream's name, such as app-, without / or *";
        return Err(Problem::new(Code::Malformed, why));
    }
    let mut text = format!(
        "# HELP {METRIC} Arrival time of the stream's last event, in seconds since the Unix epoch.\n# TYPE {METRIC} gauge\n"
    );
    for summary in streams::all(&app, scope.holder(), &prefix).await? {
        // No character of a name needs an escape.
        let (stream, ms) = (summary.stream, summary.last_timestamp_ms);
        let _ = writeln!(text, "{METRIC}{{stream=\"{stream}\"}} {}.{:03}", ms / 1_000, ms % 1_000);
    }
    Ok(prometheus_reply(reserved_text(&app, scope.holder(), text)?))
}
