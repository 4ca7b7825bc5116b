//! Lists the streams that a caller may read, or all streams for monitoring.

use std::sync::Arc;

use base::{
    access::{ReadKind, Scope},
    memory::Meter,
    quota::Holder,
};
use engine::read::{Consistency, StreamSummary};
use proof::stream_name::StreamName;
use types::error::{Code, Error, Result};

use super::blocking::blocking;
use crate::api::app::App;

/// The most streams of a page, whatever limit is asked for.
const PAGE_STREAMS_MAX: usize = 1_000;

/// The most streams that are listed for monitoring.
const MONITORED_STREAMS_MAX: usize = 10_000;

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

/// All streams whose names begin with `prefix`, whoever may read their events. The route has checked the grant.
///
/// # Errors
/// 400 for too many: a shortened list would hide silent streams.
pub async fn all(app: &Arc<App>, holder: Holder, prefix: &str) -> Result<Vec<StreamSummary>> {
    app.backend.barrier(Consistency::Linearizable).await?;
    let (mut found, mut after) = (Vec::new(), name_before(prefix));
    loop {
        let reader = app.backend.live()?.reader(&Scope::Open);
        let read = move |meter: Meter<'_>| reader.streams(after.as_ref(), PAGE_STREAMS_MAX, meter);
        let page = blocking(app, holder, read).await?;
        let is_past =
            |name: &StreamName| name.prefix() > prefix.as_bytes() && !name.as_str().starts_with(prefix);
        after = page.get(PAGE_STREAMS_MAX - 1).map(|last| last.stream.clone()).filter(|last| !is_past(last));
        found.extend(page.into_iter().filter(|summary| summary.stream.as_str().starts_with(prefix)));
        if found.len() > MONITORED_STREAMS_MAX {
            let why =
                format!("there are more than {MONITORED_STREAMS_MAX} streams: select fewer with prefix=");
            return Err(Error::new(Code::Malformed, why));
        }
        if after.is_none() {
            return Ok(found);
        }
    }
}

/// A name that sorts shortly before all names with this prefix.
fn name_before(prefix: &str) -> Option<StreamName> {
    prefix.char_indices().rev().find_map(|(at, last)| {
        ('-'..last.min('{')).rev().find_map(|lower| format!("{}{lower}", &prefix[..at]).parse().ok())
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_name_with_the_prefix_is_skipped(prefix in "[-.0A_az]{1,4}", rest in "[-.0A_az]{0,3}") {
            let name: StreamName = format!("{prefix}{rest}").parse().unwrap();
            prop_assert!(name_before(&prefix).is_none_or(|before| before < name));
        }
    }
}
