//! Lists the streams that a caller may read.

use std::sync::Arc;

use base::{
    access::{ReadKind, Scope},
    memory::Meter,
};
use engine::read::{Consistency, StreamSummary};
use proof::{error::Result, stream_name::StreamName};

use super::blocking::blocking;
use crate::api::app::App;

/// The most streams of a page, whatever limit is asked for.
const PAGE_STREAMS_MAX: usize = 1_000;

/// A page of streams, and the `after` of the next page.
pub async fn list(
    app: &Arc<App>,
    scope: Scope,
    after: Option<StreamName>,
    limit: usize,
    consistency: Consistency,
) -> Result<(Vec<StreamSummary>, Option<String>)> {
    app.backend.barrier(consistency).await?;
    scope.count_read(ReadKind::Scan);
    let (reader, limit) = (app.backend.live()?.reader(&scope), limit.min(PAGE_STREAMS_MAX));
    let read = move |meter: Meter<'_>| reader.streams(after.as_ref(), limit + 1, meter);
    let mut streams = blocking(app, scope.holder(), read).await?;
    let has_more = streams.len() > limit;
    streams.truncate(limit);
    let next = streams.last().filter(|_| has_more).map(|last| last.stream.to_string());
    Ok((streams, next))
}
