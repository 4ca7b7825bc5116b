//! Reads and changes the settings of streams.

use std::{sync::Arc, time::Duration};

use base::{
    access::Scope,
    audit::{AuditEvent, Event},
};
use engine::read::Consistency;
use search::query::{SettingsTable, StreamSettings};
use store::state::batch::Draft;
use tokio::time::timeout;
use types::{
    Seq,
    error::{Code, Error, Result},
};

use crate::api::app::App;

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings that can count for a stream which the caller may read.
pub async fn readable(app: &App, scope: &Scope, consistency: Consistency) -> Result<SettingsTable> {
    Ok(Arc::unwrap_or_clone(with_position(app, scope, consistency).await?.0))
}

async fn with_position(
    app: &App,
    scope: &Scope,
    consistency: Consistency,
) -> Result<(Arc<SettingsTable>, Option<Seq>)> {
    app.backend.barrier(consistency).await?;
    app.backend.live()?.searcher(scope.clone(), app.memory()).settings().await
}

pub fn not_found(pattern: &str) -> Error {
    Error::new(
        Code::NotFound,
        format!("{pattern} has no settings; list all settings with `scribe streams settings`"),
    )
}

/// Replaces or removes the settings of a pattern, and returns the position of that record.
pub async fn change(
    app: &App,
    scope: &Scope,
    pattern: &str,
    settings: Option<StreamSettings>,
) -> Result<Seq> {
    let event = match &settings {
        Some(settings) => {
            Event::new(AuditEvent::ConfigChange, "set stream").saying(serde_json::json!(settings).to_string())
        }
        None => Event::new(AuditEvent::ConfigChange, "unset stream"),
    };
    let attempts = async {
        loop {
            match try_change(app, scope, pattern, settings.clone()).await {
                // Another change came first.
                Err(error) if error.code() == Code::PreconditionFailed => {}
                result => return result,
            }
        }
    };
    let late = |_| {
        Error::new(
            Code::OutcomeUnknown,
            "the change timed out and may still be committed; it is safe to retry",
        )
    };
    app.guard
        .audited(event.by(scope.name()).on(pattern), async {
            timeout(WRITE_TIMEOUT, attempts).await.map_err(late)?
        })
        .await
}

async fn try_change(
    app: &App,
    scope: &Scope,
    pattern: &str,
    settings: Option<StreamSettings>,
) -> Result<Seq> {
    // Only an admin of the whole ledger comes here, and so gets the whole table.
    let (table, before) = with_position(app, scope, Consistency::Linearizable).await?;
    let (mut table, live) = (Arc::unwrap_or_clone(table), app.backend.live()?);
    match settings {
        Some(settings) => table = table.with(pattern, settings)?,
        None => drop(table.0.remove(pattern).ok_or_else(|| not_found(pattern))?),
    }
    let draft = Draft::of_stream_settings(&table, before)?;
    live.ingest.check_first_record().await?;
    Ok(live.ingest.permit(draft.bytes())?.submit(draft).await?.first_seq)
}
