//! `detected_fields`: the fields of the newest events that a query matches.

use std::sync::Arc;

use axum::extract::State;
use base::{access::Purpose, memory::Share};
use engine::read::{
    Consistency,
    search::{Order, Paging, Request, Span},
};
use search::query::{FieldSample, LogQuery};
use serde_json::json;

use super::params::{Params, now_ns};
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::{
        reserve::reserved_list,
        search::{admit, audit_named, named_streams, while_admitted},
    },
};

/// The most events of a sample, and the most fields of an answer.
const COUNT_MAX: usize = 1_000;

/// `GET` and `POST /api/loki/api/v1/detected_fields`
///
/// # Errors
/// As `query_range`.
pub async fn detected(State(app): State<Arc<App>>, Scoped(scope): Scoped, params: Params) -> Reply {
    let admission = admit(&app, &scope).await?;
    let (log, _memory) = admission.parse(Share::Queries, params.query()?, LogQuery::parse).await?;
    let (view, timing, times) = (params.view()?, params.timing()?, params.event_range(now_ns(&app)?)?);
    let count = |name| {
        params
            .parsed(name, "a whole number", |text| text.parse().ok())
            .map(|count| count.unwrap_or(COUNT_MAX).min(COUNT_MAX))
    };
    let (events, limit) = (count("line_limit")?, count("limit")?.min(count("field_limit")?));
    let searcher = admission.open(Consistency::Linearizable, Purpose::Search).await?;
    audit_named(&app, &scope, &searcher, named_streams([&log])).await?;
    let mut request = Request::of_events(searcher.clone(), log, view, timing).await?;
    let (sample, filter) = (FieldSample::new(request.query()), request.filter().with_exact_times());
    let span = Span { times, order: Order::Descending, paging: Paging::Times, ..Span::default() };
    let hits = request.hits(filter, span).await?;
    let sample = while_admitted(&app, scope.clone(), searcher.sample(hits, events, sample)).await?;
    let fields = sample.fields.iter().filter(|(_, field)| !field.is_label).take(limit).map(|(name, field)| {
let parsers = Some(&field.parsers).filter(|parsers| !parsers.is_empty());
json!({ "label": name, "type": field.type_name(), "cardinality": field.values.len(), "parsers": parsers }) });
    Ok(reserved_list(&app, scope.holder(), &json!({ "fields": fields.collect::<Vec<_>>(), "limit": limit }))?)
}
