//! Reads and changes the retention policy and requests to erase, and tells other reads what is removed.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use base::{
    access::Scope,
    audit::{AuditEvent, Event},
    options::Consistency,
};
use engine::{read::OnErased, retention::Retainer};
use proof::{
    retention::{Erased, Retention},
    stream_name::StreamName,
};
use tokio::time::timeout;
use types::{
    Record, Seq,
    error::{Code, Error, Result},
};

use super::blocking::in_place;
use crate::api::app::App;

/// A request reads each of its records first, perhaps from the archive.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);

/// The marks of erased records, by position.
pub type Marks = BTreeMap<Seq, Erased>;

pub fn is_in_use(app: &App) -> bool {
    app.backend.live().is_ok_and(|live| live.retainer.is_in_use())
}

/// None where retention is not in use, or its state cannot be read. A read then fails if it meets a removed record.
pub async fn state(app: &App) -> Option<Arc<Retention>> {
    app.backend.live().ok().filter(|_| is_in_use(app))?.retainer.state().await.ok()
}

/// The position behind the expired events of one stream, or of all that the caller may read.
pub async fn expired_before(app: &App, scope: &Scope, stream: Option<&StreamName>) -> Seq {
    try_expired_before(app, scope, stream).await.unwrap_or_default()
}

/// As [`expired_before`], and fails if the state of retention cannot be read.
pub async fn try_expired_before(app: &App, scope: &Scope, stream: Option<&StreamName>) -> Result<Seq> {
    if !is_in_use(app) {
        return Ok(Seq(0));
    }
    let state = app.backend.live()?.retainer.state().await?;
    if let Some(stream) = stream {
        return Ok(Seq(state.expired.of(stream.as_str()).before));
    }
    let own = state.expired.0.iter().filter(|(pattern, _)| scope.reads_some_of(pattern));
    Ok(Seq(own.map(|(_, horizon)| horizon.before).max().unwrap_or(0)))
}

/// The marks for records that were read in this way.
pub async fn marks_of(app: &App, scope: &Scope, records: &[Record], on_erased: OnErased) -> Result<Marks> {
    if on_erased != OnErased::Mark {
        return Ok(Marks::new());
    }
    let reader = app.backend.live()?.reader(scope);
    in_place(app, scope.holder(), |_| reader.marks_of(records)).await
}

/// The policy and the requests name all streams, so only a caller who may read all of them sees those.
pub async fn to_read<'a>(app: &'a App, scope: &Scope, consistency: Consistency) -> Result<&'a Retainer> {
    scope.allow_below(b"")?;
    app.backend.barrier(consistency).await?;
    Ok(&app.backend.live()?.retainer)
}

/// Makes a change, and records it in the audit log.
pub async fn change<T>(
    app: &App,
    scope: &Scope,
    (action, details): (&str, String),
    change: impl Future<Output = Result<T>>,
) -> Result<T> {
    let event = Event::new(AuditEvent::RetentionChange, action).by(scope.name()).saying(details);
    let late = |_| {
        Error::new(
            Code::OutcomeUnknown,
            "the change timed out and may still be committed: check `scribe retention show` before you retry",
        )
    };
    app.guard.audited(event, async { timeout(CHANGE_TIMEOUT, change).await.map_err(late)? }).await
}
