//! `query_range`, `query` and `index/stats`.

use std::{ops::Range, sync::Arc};

use axum::{extract::State, response::Response};
use base::{
    access::{Purpose, Scope},
    memory::Share,
};
use engine::read::{
    Consistency,
    search::{Counted, Filter, Hits, Order, Searcher, Stats},
};
use search::query::{Clock, LogQuery, MetricQuery, Query, Selector, Steps};
use serde_json::json;
use tokio::time::Instant;
use types::{Seq, error::Result};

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
        match query.with_view(params.view()?) {
            Query::Log(query) => find(&app, &admission, scope, query, &params).await,
            Query::Metric(query) => {
                let range = params.range(now_ns(&app)?)?;
                let step_ns = params
                    .span("step")?
                    .unwrap_or_else(|| default_step(range.end.saturating_sub(range.start)));
                let steps = Steps { start_ns: range.start, end_ns: range.end, step_ns };
                count(&app, &admission, scope, &query, &params, steps, Shape::Matrix).await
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
        let Query::Metric(query) = query.with_view(params.view()?) else {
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
            &query,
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

/// Begins a search by a clock, or else by arrival.
pub(super) async fn hits(
    searcher: &Searcher,
    filter: Filter,
    clock: Option<Clock>,
    range: Range<i64>,
    order: Order,
) -> Result<Hits> {
    Ok(match clock {
        Some(clock) => {
            searcher.hits_by_time(filter, Seq(0)..searcher.end(), order, (clock.numbered(), range), None)
        }
        None => searcher.hits(
            filter.with_arrival(range.clone()),
            searcher.positions_towards(range, order).await?,
            order,
        ),
    })
}

async fn find(app: &App, admission: &Admission, scope: Scope, query: LogQuery, params: &Params) -> Reply {
    let began = Instant::now();
    let (range, mut left, order) = (params.event_range(now_ns(app)?)?, params.limit(1)?, params.order()?);
    let room = Room::new(app, &scope, "lower the limit (logcli: --batch), or keep fewer labels with | keep");
    let searcher = admission.open(Consistency::Linearizable, Purpose::Search).await?;
    let query = query.with_settings(&searcher.settings_in(params.view()?).await?);
    let mut encoder = Encoder::new(&query, params.is_categorized);
    check_named(app, &scope, &searcher, named_streams([&query]), params.is_strict()?).await?;
    let (filter, query) = (entry_filter(query.clone(), params.is_categorized), Query::Log(query));
    let clock = params.clock(&searcher, &query).await?;
    encoder.tells_arrival = clock.is_some();
    let mut streams = Streams::new(encoder, room);
    let mut hits = hits(&searcher, filter, clock, range, order).await?;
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
    let mut warnings = searcher.advice(&query, result.0.is_empty()).await;
    warnings.extend(hits.warnings());
    Ok(reply("streams", flags, result, hits.stats(), began, &warnings))
}

async fn count(
    app: &App,
    admission: &Admission,
    scope: Scope,
    query: &MetricQuery,
    params: &Params,
    steps: Steps,
    shape: Shape,
) -> Reply {
    let began = Instant::now();
    let searcher = admission.open(Consistency::Linearizable, Purpose::Search).await?;
    check_named(app, &scope, &searcher, named_streams(query.logs()), params.is_strict()?).await?;
    let query = &query.clone().with_settings(&searcher.settings_in(params.view()?).await?);
    let asked = Query::Metric(query.clone());
    let clock = params.clock(&searcher, &asked).await?;
    let (counted, memory) =
        while_admitted(app, scope.clone(), searcher.count(query, steps, clock.as_ref())).await?;
    let (is_empty, left_out, Counted { series, stats, .. }) =
        (counted.is_empty(), counted.warnings(), counted);
    let room = Room::new(app, &scope, "use a longer step, a shorter range, or fewer labels in sum by (…)");
    let result = encode_series(searcher.caller(), series, shape, room).await?;
    drop(memory);
    let mut warnings = searcher.advice(&asked, is_empty).await;
    warnings.extend(left_out);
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
