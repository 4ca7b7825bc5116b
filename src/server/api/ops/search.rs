//! Parses a caller's query, opens a search, and ends it when the caller loses the grant.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use base::{
    access::{Act, Need, Purpose, ReadKind, Scope},
    audit::{AuditEvent, Event},
    memory::{Portion, Share},
};
use engine::read::{
    Consistency,
    search::{Caller, Searcher},
};
use proof::{error::Result, stream_name::StreamName};
use search::query::{LogQuery, Parsed};
use tokio::time::sleep;

use crate::api::app::App;

/// A query up to this size is parsed in place, unless it has a regular expression.
const INLINE_BYTES_MAX: usize = 512;
/// How often a running search checks that its key is still valid.
const RENEW_INTERVAL: Duration = Duration::from_millis(500);

/// Parses a query where that holds up no other request, and reserves its memory from `share`.
///
/// # Errors
/// The parser's, and [`Overloaded`](proof::error::Code::Overloaded) at once: a query that waited would keep its memory.
pub async fn parse<T: Parsed + Send + 'static>(
    app: &App,
    scope: &Scope,
    share: Share,
    text: &str,
    parser: fn(&str) -> Result<T>,
) -> Result<(T, Portion)> {
    let caller = Caller::new(scope, Arc::clone(app.memory()));
    let is_cheap = text.len() <= INLINE_BYTES_MAX
        && !text.contains('~')
        && !text.to_ascii_lowercase().contains("regexp");
    let (text, mut memory) = (text.to_owned(), caller.portion(share));
    let work = move || {
        let parsed = parser(&text)?;
        if memory.try_cover(parsed.memory_bytes(&text)) { Ok((parsed, memory)) } else { Err(memory.refuse()) }
    };
    if is_cheap { work() } else { caller.run(work).await? }
}

/// Checks that the caller may read anything, passes the barrier, and counts a scan for the audit log.
///
/// # Errors
/// 401, 403, and the barrier's refusals.
pub async fn open(
    app: &Arc<App>,
    scope: Scope,
    consistency: Consistency,
    purpose: Purpose,
) -> Result<Searcher> {
    scope.admit(Need::Read)?;
    app.backend.barrier(consistency).await?;
    scope.count_read(ReadKind::Scan);
    scope.note_stream(ReadKind::Scan, purpose, "");
    let mut searcher = app.backend.live()?.searcher(scope, app.memory());
    searcher.purpose = Some(purpose);
    Ok(searcher)
}

/// The streams that queries name.
pub fn named_streams<'a>(logs: impl IntoIterator<Item = &'a LogQuery>) -> BTreeSet<StreamName> {
    let names = logs.into_iter().flat_map(|log| log.selector().named_streams());
    names.filter_map(|name| name.parse().ok()).collect()
}

/// Records the streams that a request names, even if it finds nothing. A forbidden one is empty to a query, and recorded as
/// refused. Invented names are left out, or they would take the places of real ones.
///
/// # Errors
/// As [`Searcher::stream_exists`]; never because of what a stream holds.
pub async fn audit_named(
    app: &App,
    scope: &Scope,
    searcher: &Searcher,
    streams: BTreeSet<StreamName>,
) -> Result<()> {
    let audit = app.guard.audit();
    let Some(purpose) = searcher.purpose.filter(|_| scope.name().is_some() && audit.is_on()) else {
        return Ok(());
    };
    for stream in streams {
        let exists = searcher.stream_exists(&stream).await?;
        if !scope.allows(Act::Read, stream.prefix()) {
            let event = Event::new(AuditEvent::AuthzFailure, purpose.name()).by(scope.name()).failed();
            audit.refusal(if exists {
                event.on(stream)
            } else {
                event.saying("a stream that does not exist")
            });
        } else if exists {
            scope.note_stream(ReadKind::Scan, purpose, stream.as_str());
        }
    }
    Ok(())
}

/// Runs a search for as long as its caller may read.
///
/// # Errors
/// The search's own; 401 or 403 once the key is revoked.
pub async fn while_admitted<T>(
    app: &App,
    mut scope: Scope,
    search: impl Future<Output = Result<T>>,
) -> Result<T> {
    let revoked = async {
        loop {
            sleep(RENEW_INTERVAL).await;
            app.guard.renew(&mut scope);
            scope.admit(Need::Read)?;
        }
    };
    tokio::select! {
        biased;
        result = search => result,
        refusal = revoked => refusal,
    }
}
