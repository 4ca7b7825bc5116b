//! `query_range`, `query` and `index/stats`.

use std::sync::Arc;

use axum::{extract::State, response::Response};
use base::{
    access::{Purpose, Scope},
    memory::Share,
};
use engine::read::{
    Consistency,
    search::{Counts, Paging, Request, Searcher, Span, Stats},
};
use search::query::{LogQuery, MetricQuery, Query, Selector, Steps};
use serde_json::json;
use tokio::time::Instant;
use types::error::{Code, Error, Result};

use super::{
    answer::{Part, Room},
    entries::{CATEGORIZED, Encoder, Streams, entry_filter},
    params::{Params, malformed, now_ns},
    samples::{Shape, encode_series},
    time::default_step,
};
use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::search::{Admission, admit, check_named, named_streams, while_admitted},
        response::json,
    },
    metrics::Operation,
};

/// `GET` and `POST /api/loki/api/v1/query_range`
///
/// # Errors
/// 400 for a query that is not supported or whose answer is too large, and the barrier's refusals.
pub async fn range(State(app): State<Arc<App>>, Scoped(scope): Scoped, params: Params) -> Reply {
    app.timed(Operation::Scan, async {
        let admission = admit(&app, &scope).await?;
        let (query, _memory) = admission.parse(Share::Queries, params.query()?, Query::parse).await?;
        match query {
            Query::Log(query) => find(&app, &admission, scope, query, &params).await,
            Query::Metric(query) => {
                let range = params.range(now_ns(&app)?)?;
                let step_ns = params
                    .span("step")?
                    .unwrap_or_else(|| default_step(range.end.saturating_sub(range.start)));
                let steps = Steps { start_ns: range.start, end_ns: range.end, step_ns };
                count(&app, &admission, scope, query, &params, steps, Shape::Matrix).await
            }
        }
    })
    .await
}

/// `GET` and `POST /api/loki/api/v1/query`
///
/// # Errors
/// As [`range`], and 400 for a log query.
pub async fn instant(State(app): State<Arc<App>>, Scoped(scope): Scoped, params: Params) -> Reply {
    app.timed(Operation::Scan, async {
        let admission = admit(&app, &scope).await?;
        let (query, _memory) = admission.parse(Share::Queries, params.query()?, Query::parse).await?;
        let Query::Metric(query) = query else {
            return Err(malformed(
                "an instant query must be a metric query; send log queries to query_range",
            )
            .into());
        };
        let time_ns = params.time("time")?.map_or_else(|| now_ns(&app), Ok)?;
        count(
            &app,
            &admission,
            scope,
            query,
            &params,
            Steps { start_ns: time_ns, end_ns: time_ns, step_ns: 1 },
            Shape::Vector,
        )
        .await
    })
    .await
}

/// `GET` and `POST /api/loki/api/v1/index/stats`
///
/// # Errors
/// As [`range`].
pub async fn stats(State(app): State<Arc<App>>, Scoped(scope): Scoped, params: Params) -> Reply {
    app.timed(Operation::Scan, async {
        let admission = admit(&app, &scope).await?;
        let (selector, _memory) = admission.parse(Share::Queries, params.query()?, selector_of).await?;
        let range = params.event_range(now_ns(&app)?)?;
        let searcher = admission.open(Consistency::Linearizable, Purpose::Search).await?;
        let estimate = async { searcher.estimate(&selector, searcher.positions(range).await?).await };
        let found = while_admitted(&app, scope, estimate).await?;
        json::ok(&json!({
            "streams": found.streams,
            "chunks": found.chunks,
            "entries": found.entries,
            "bytes": found.bytes,
        }))
    })
    .await
}

/// The selector of any query, or `{}`.
pub(super) fn selector_of(text: &str) -> Result<Selector> {
    Selector::parse(text).or_else(|error| match Query::parse(text)? {
        Query::Log(query) => Ok(query.selector().clone()),
        Query::Metric(query) => query.log().map(|query| query.selector().clone()).ok_or(error),
    })
}

/// Opens the search of a query, which ends before the position `to`.
async fn open(admission: &Admission, params: &Params) -> Result<Searcher> {
    let (consistency, to) = (params.consistency()?, params.end_position()?);
    let searcher = admission.open(consistency, Purpose::Search).await?;
    let Some(to) = to else { return Ok(searcher) };
    // A member that lags would silently count too few events.
    if consistency == Consistency::Stale && to > searcher.end() {
        let why = format!(
            "this member is behind (its ledger size is {}, and \"to\" is {to}): retry, or use another member",
            searcher.end()
        );
        return Err(Error::new(Code::Unavailable, why));
    }
    Ok(searcher.ending_at(to))
}

async fn find(app: &App, admission: &Admission, scope: Scope, query: LogQuery, params: &Params) -> Reply {
    let began = Instant::now();
    let (times, mut left, order) = (params.event_range(now_ns(app)?)?, params.limit(1)?, params.order()?);
    let (view, timing) = (params.view()?, params.timing()?);
    let room = Room::new(app, &scope, "lower the limit (logcli: --batch), or keep fewer labels with | keep");
    let searcher = open(admission, params).await?;
    check_named(app, &scope, &searcher, named_streams([&query]), params.is_strict()?).await?;
    let mut request = Request::of_events(searcher.clone(), query, view, timing).await?;
    let mut encoder = Encoder::new(request.query(), params.is_categorized);
    encoder.tells_arrival = request.is_by_time();
    let mut streams = Streams::new(encoder, room);
    let filter = entry_filter(&request, params.is_categorized);
    let mut hits =
        request.hits(filter, Span { times, order, paging: Paging::Times, ..Span::default() }).await?;
    let search = async {
        while left > 0 && !hits.is_done() {
            let found = hits.next(left).await?;
            left = left.saturating_sub(found.len());
            streams = streams.add(searcher.caller(), found).await?;
        }
        Ok(streams)
    };
    let streams = while_admitted(app, scope, search).await?;
    let flags = if params.is_categorized { CATEGORIZED } else { "" };
    let result = streams.finish();
    let warnings = request.warnings(&hits, result.0.is_empty()).await;
    Ok(reply("streams", flags, result, hits.stats(), began, &warnings))
}

async fn count(
    app: &App,
    admission: &Admission,
    scope: Scope,
    query: MetricQuery,
    params: &Params,
    steps: Steps,
    shape: Shape,
) -> Reply {
    let (began, view, timing) = (Instant::now(), params.view()?, params.timing()?);
    let searcher = open(admission, params).await?;
    check_named(app, &scope, &searcher, named_streams(query.logs()), params.is_strict()?).await?;
    let request = Request::of_counts(searcher, query, view, timing).await?;
    let Counts { series, memory, stats, outcome } =
        while_admitted(app, scope.clone(), request.count(steps)).await?;
    let room = Room::new(app, &scope, "use a longer step, a shorter range, or fewer labels in sum by (…)");
    let result = encode_series(request.searcher().caller(), series, shape, room).await?;
    drop(memory);
    let warnings = request.count_warnings(outcome).await;
    Ok(reply(shape.name(), "", result, stats, began, &warnings))
}

fn reply(
    result_type: &str,
    flags: &str,
    (result, room): (Vec<Part>, Room),
    stats: Stats,
    began: Instant,
    warnings: &[String],
) -> Response {
    let summary = json!({
        "totalBytesProcessed": stats.bytes,
        "totalLinesProcessed": stats.lines,
        "execTime": began.elapsed().as_secs_f64(),
    });
    let head = format!(r#"{{"resultType":"{result_type}",{flags}"result":["#);
    let warnings =
        if warnings.is_empty() { String::new() } else { format!(r#","warnings":{}"#, json!(warnings)) };
    room.reply(&head, result, &format!(r#"],"stats":{{"summary":{summary}}}}}{warnings}"#))
}
