//! Opens a search for a caller.

use std::sync::Arc;

use crate::{
    access::{Need, ReadKind, Scope},
    api::app::App,
    error::Result,
    read::{Consistency, search::Searcher},
};

/// Checks that the caller may read anything, passes the barrier, and counts a scan for the audit log.
///
/// # Errors
/// 401, 403, and the barrier's refusals.
pub async fn open(app: &Arc<App>, scope: Scope, consistency: Consistency) -> Result<Searcher> {
    scope.admit(Need::Read)?;
    app.backend.barrier(consistency).await?;
    scope.count_read(ReadKind::Scan);
    Ok(app.backend.live()?.searcher(scope, app.memory()))
}
