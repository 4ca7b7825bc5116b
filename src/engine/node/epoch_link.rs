//! Whether a joiner has copied the ledger up to the link with which its epoch begins.
//!
//! Earlier segments were sealed by the cluster before the restore or recovery, and name its members, whose ids may be in use again.
//! A node that stops during its copy therefore starts with no membership, like a fresh joiner, and serves nothing.

use std::{future::ready, path::Path, time::Duration};

use base::backoff::Backoff;
use replication::{raft::members_in, transfer::repair::Repairs};
use store::{
    archive::Epoch,
    sealed::Sealed,
    state::{boundary::Boundary, link::Link},
    wal::Wal,
};
use types::{
    LogId,
    error::{Code, Error, Result},
};

use super::Identity;
use crate::read::retry_after_repair;

/// What the segments say of the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EpochLink {
    /// The newest segment, if there is one, is of the node's own epoch.
    Reached,
    Missing,
    /// Damage hides whether the link is there.
    Unreadable,
}

/// Whether the segments hold the link of the node's epoch. Reads keys only. The first epoch needs no link, and a node that has not
/// joined has written the link itself.
pub(super) fn has_link(sealed: &Sealed, identity: &Identity) -> Result<bool> {
    let epoch = identity.epoch();
    Ok(Epoch(epoch) == Epoch::FIRST || !identity.joined || sealed.newest(&Link::key(epoch))?.is_some())
}

impl EpochLink {
    pub(super) fn find(sealed: &Sealed, identity: &Identity) -> Result<Self> {
        let Some(newest) = sealed.segments().last().cloned() else { return Ok(Self::Reached) };
        let own =
            members_in(&Boundary::decode(&newest.open()?.summary().boundary)?)?.remove(&identity.node_id);
        Ok(match has_link(sealed, identity) {
            Ok(true) => Self::Reached,
            Ok(false) => Self::Missing,
            // No earlier cluster has known this directory.
            Err(_) if own.is_some_and(|own| own.incarnation == identity.incarnation) => Self::Reached,
            Err(_) => Self::Unreadable,
        })
    }

    /// Refuses a log that goes on without the link. Only a node of an earlier release that has elected itself has one, and a
    /// catch-up would discard the writes in it.
    pub(super) fn check_not_forked(self, wal: &Wal, newest: Option<LogId>, data_dir: &Path) -> Result<()> {
        if self != Self::Missing || wal.state().last <= newest {
            return Ok(());
        }
        let what = format!(
            "{} has forked from its cluster: the node was restarted while it joined a restored or recovered ledger, and then led \
             by itself. Writes that it accepted are only in this directory. Export them with the earlier release, then start the \
             node on an empty directory with --rejoin and a new --node-id",
            data_dir.display()
        );
        Err(Error::new(Code::Corrupt, what))
    }
}

/// Repairs what hides the link, and returns once the segments can tell.
pub(super) async fn until_readable(sealed: &Sealed, identity: &Identity, repairs: &Repairs) {
    let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
    while let Err(error) = retry_after_repair(Some(repairs), || ready(has_link(sealed, identity))).await {
        if backoff.failures() == 0 {
            base::warn!(%error, "cannot read the first record of this epoch; the node starts once that is repaired");
        }
        backoff.wait().await;
    }
}
