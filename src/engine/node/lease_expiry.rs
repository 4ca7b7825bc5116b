//! Proposes the end of the leases that have expired by this leader's clock.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use replication::{cluster::leases::LeaseKeeper, pipeline::ingest::Ingest};
use store::state::txn::Txn;
use tokio::time::sleep;
use types::error::Result;

/// Between two rounds.
const PAUSE: Duration = Duration::from_millis(250);
/// The most leases that end in one round.
const EXPIRIES_MAX: usize = 1_000;

/// Runs until its task is ended.
pub(super) async fn expire_leases(keeper: Arc<LeaseKeeper>, ingest: Ingest) {
    loop {
        sleep(PAUSE).await;
        let expiries = keeper.expiries(EXPIRIES_MAX);
        let results = join_all(expiries.iter().map(|txn| submit(&ingest, txn))).await;
        if let Some(error) = results.into_iter().find_map(Result::err) {
            base::debug!(%error, "failed to expire a lease; will retry if it still exists");
        }
    }
}

async fn submit(ingest: &Ingest, txn: &Txn) -> Result<()> {
    let draft = txn.to_draft()?;
    ingest.permit(draft.bytes())?.submit(draft).await.map(drop)
}
