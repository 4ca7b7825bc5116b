//! Admits a search, parses its query, opens it, and ends it when the caller loses the grant.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use base::{
    access::{Act, Need, Purpose, ReadKind, Scope},
    audit::{AuditEvent, Event},
    memory::{Reservation, Share},
    quota::Claim,
    steps::waiting,
};
use engine::read::{
    Consistency,
    search::{Caller, Searcher},
};
use proof::stream_name::StreamName;
use search::query::{LogQuery, Parsed, Selector};
use tokio::time::sleep;
use types::error::{Code, Error, Result};

use crate::api::app::{App, Reply};

/// A query up to this size is parsed in place, unless it has a regular expression.
const INLINE_BYTES_MAX: usize = 512;
/// How often a running search checks that its key is still valid.
const RENEW_INTERVAL: Duration = Duration::from_millis(500);
const QUEUE_IS_FULL: &str = "too many searches are waiting: retry, or send fewer at a time";

tokio::task_local! {
    /// Set during the second run of [`or_alone`].
    static RUNS_ALONE: ();
}

/// A search that may run. Parsing and opening need one, so nothing costly comes before it. Drop it before waiting for a client.
pub struct Admission {
    app: Arc<App>,
    scope: Scope,
    /// A place among the admitted searches and among the running ones.
    _claims: [Claim; 2],
}

/// Waits until one more search of the caller may run, as long as that takes. Dropping the future leaves the queue.
///
/// # Errors
/// [`Code::Overloaded`] at once, if the queue is full; as [`while_admitted`].
pub async fn admit(app: &Arc<App>, scope: &Scope) -> Result<Admission> {
    let (budget, holder, is_alone) = (app.memory(), scope.holder(), RUNS_ALONE.try_with(|()| ()).is_ok());
    let admitted = budget.admitted_searches.try_take(holder, 1);
    let admitted = admitted.ok_or_else(|| Error::new(Code::Overloaded, QUEUE_IS_FULL))?;
    let turn = async {
        let running = budget.running_searches.take(holder, if is_alone { usize::MAX } else { 1 }).await;
        if is_alone {
            // The earlier answers get a few seconds to be sent. If their clients are slower, this one may still fit.
            drop(budget.reserve(holder, Share::Exports, budget.size(Share::Exports) / 2).await);
        }
        Ok(running)
    };
    let running = waiting("searches", while_admitted(app, scope.clone(), turn)).await?;
    Ok(Admission { app: Arc::clone(app), scope: scope.clone(), _claims: [admitted, running] })
}

/// Runs a search that begins with [`admit`]. If it finds no memory, runs it again while no other search of its holder runs.
///
/// # Errors
/// The search's own.
pub async fn or_alone<F: Future<Output = Reply>>(search: impl Fn() -> F) -> Reply {
    match Box::pin(search()).await {
        Err(problem) if problem.slug() == Code::Overloaded.slug() && problem.detail() != QUEUE_IS_FULL => {}
        reply => return reply,
    }
    RUNS_ALONE.scope((), Box::pin(search())).await
}

/// Runs more of a tail or an export that has given its [`Admission`] up. Waits for a turn as long as it takes.
///
/// # Errors
/// As [`while_admitted`].
pub async fn resume<T>(app: &App, scope: Scope, search: impl Future<Output = Result<T>>) -> Result<T> {
    let holder = scope.holder();
    let in_turn = async {
        let _turn = app.memory().running_searches.take(holder, 1).await;
        search.await
    };
    while_admitted(app, scope, in_turn).await
}

impl Admission {
    /// Parses a query where that holds up no other request, and reserves its memory from `share`.
    ///
    /// # Errors
    /// The parser's, and [`Code::Overloaded`] at once: a query that waited would keep its memory.
    pub async fn parse<T: Parsed + Send + 'static>(
        &self,
        share: Share,
        text: &str,
        parser: fn(&str) -> Result<T>,
    ) -> Result<(T, Reservation)> {
        let caller = Caller::new(&self.scope, Arc::clone(self.app.memory()));
        let is_cheap = text.len() <= INLINE_BYTES_MAX
            && !text.contains('~')
            && !text.to_ascii_lowercase().contains("regexp");
        let (text, mut memory) = (text.to_owned(), caller.reservation(share));
        let work = move || {
            let parsed = parser(&text)?;
            if memory.try_cover(parsed.memory_bytes(&text)) {
                Ok((parsed, memory))
            } else {
                Err(memory.refuse())
            }
        };
        if is_cheap { work() } else { caller.run(work).await? }
    }

    /// Checks that the caller may read anything, passes the barrier, and counts a scan for the audit log.
    ///
    /// # Errors
    /// 401, 403, and the barrier's refusals.
    pub async fn open(&self, consistency: Consistency, purpose: Purpose) -> Result<Searcher> {
        let Self { app, scope, .. } = self;
        scope.admit(Need::Read)?;
        app.backend.barrier(consistency).await?;
        scope.count_read(ReadKind::Scan);
        scope.note_stream(ReadKind::Scan, purpose, "");
        let mut searcher = app.backend.live()?.searcher(scope.clone(), app.memory());
        searcher.purpose = Some(purpose);
        Ok(searcher)
    }
}

/// The streams that queries name.
pub fn named_streams<'a>(logs: impl IntoIterator<Item = &'a LogQuery>) -> BTreeSet<StreamName> {
    let names = logs.into_iter().flat_map(|log| log.selector().named_streams());
    names.filter_map(|name| name.parse().ok()).collect()
}

/// Records the streams that a request names. A forbidden one is empty to a query, unless the request `is_strict`.
///
/// # Errors
/// As [`Searcher::stream_exists`]. 403 for a strict request, by grants alone: the answer does not tell whether a stream exists.
pub async fn check_named(
    app: &App,
    scope: &Scope,
    searcher: &Searcher,
    streams: BTreeSet<StreamName>,
    is_strict: bool,
) -> Result<()> {
    let is_forbidden = |stream: &&StreamName| {
        is_strict
            && !Selector::is_output(stream.as_str().as_bytes())
            && !scope.allows(Act::Read, stream.prefix())
    };
    let refusal = streams.iter().find(is_forbidden).map(|stream| {
        let name = scope.name().unwrap_or("the caller");
        let why = format!(
            "{name} may not read the stream {stream}: that needs a grant such as read-only@{stream}/"
        );
        Error::new(Code::Forbidden, why)
    });
    audit_named(app, scope, searcher, streams).await?;
    refusal.map_or(Ok(()), Err)
}

/// Records the streams that a request names, even if it finds nothing. A forbidden one is recorded as refused. Invented names
/// are left out, or they would take the places of real ones.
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
        // The query asks for a pushed label.
        if !exists && Selector::is_output(stream.as_str().as_bytes()) {
            continue;
        }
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
