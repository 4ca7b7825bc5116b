//! Renews this cluster's [marker](store::archive::running) while another cluster has the archive, so that retention there deletes nothing.
//!
//! Every member does so, because a member serves reads also without a leader.

use std::{sync::Arc, time::Duration};

use base::env::Clock;
use store::{
    archive::{Epoch, Store, fence::Claim, running::renew_if_fenced},
    state::archived::Archived,
};
use tokio::time::sleep;
use types::error::Result;

use super::{executor::ArchiveExecutor, ledger::Ledger};

/// The task.
#[derive(Debug)]
pub struct Running {
    pub(super) ledger: Ledger,
    pub(super) store: Arc<dyn Store>,
    pub(super) claim: Claim,
    pub(super) executor: Arc<ArchiveExecutor>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) renew_every: Duration,
}

/// As often as the archive is checked, and several times within a short notice.
pub(super) fn renew_every(check_every: Duration, notice_secs: u64) -> Duration {
    match notice_secs {
        0 => check_every,
        secs => check_every.min(Duration::from_secs(secs) / 4),
    }
}

impl Running {
    /// Goes on until its task is ended.
    pub async fn run(mut self) {
        loop {
            // The archive stage reports the fence, and a store that is away.
            if let Err(error) = self.renew().await {
                base::debug!(%error, "failed to record in the archive that this cluster is still running");
            }
            sleep(self.renew_every).await;
        }
    }

    fn has_stubs(&self) -> bool {
        self.ledger.state.sealed().segments().iter().any(|segment| segment.stub().is_some())
    }

    async fn renew(&mut self) -> Result<()> {
        // A ledger from a backup that has never archived needs no object, and must not delay the erasures of the archive's owner.
        if self.claim.epoch != Epoch::FIRST
            && self.ledger.state.archived() == Archived::default()
            && !self.has_stubs()
        {
            return Ok(());
        }
        let Some(manifest) = self.ledger.manifest(&self.store)? else { return Ok(()) };
        let (claim, now_ms) = (self.claim, self.clock.now_ms());
        let renew =
            async move { renew_if_fenced(&**manifest.store(), manifest.ledger(), claim, now_ms).await };
        self.executor.run(renew).await
    }
}
