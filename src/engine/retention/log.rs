//! Clears a member's log of removed values.
//!
//! Any file of the log may hold them, because files are used again without being wiped. So the log goes on in a new file, the leader
//! seals, and the purge deletes all earlier files.

use std::{io, time::Duration};

use proof::retention::Retention;
use store::wal::Wal;
use tokio::{sync::oneshot, time::Instant};
use types::{
    LogIndex,
    error::{Error, Result},
};

use super::NodeParts;

/// When files that could not be deleted are tried again.
const RETRY: Duration = Duration::from_secs(600);

const NO_ROOM: &str =
    "the disk is full: free some space or grow the disk, and retention resumes automatically";

/// Positions are those of versions that removed records.
#[derive(Default)]
pub(super) struct LogClearing {
    pub rotated: Option<u64>,
    pub cleared: Option<u64>,
    rotated_at: Option<Instant>,
}

impl LogClearing {
    pub async fn step(&mut self, wal: &Wal, state: &Retention) -> Result<()> {
        let retired = *wal.retired().borrow();
        if let Some(end) = retired {
            // Another rotation helps only files that a purge has failed to delete, and each one takes room.
            let is_purged = wal.state().purged.is_some_and(|purged| purged.index >= end);
            if self.rotated_at.is_some_and(|at| !is_purged || at.elapsed() < RETRY) {
                return Ok(());
            }
        } else {
            // A removal is done only after every member has cleared its log, so a restart does not repeat that.
            self.rotated = self.rotated.max(state.done.map(|done| done.removal));
            self.cleared = self.rotated;
        }
        if self.cleared < state.last_removal {
            rotate(wal).await.map_err(|error| Error::io("starting a new log file", &error))?;
            (self.rotated, self.rotated_at) = (state.last_removal, Some(Instant::now()));
        }
        Ok(())
    }
}

/// What to do for a member whose disk takes no more entries or segments, so that it may not even learn of a removal.
pub(super) fn out_of_room(node: &NodeParts) -> Option<String> {
    (*node.wal.out_of_room().borrow() || node.ingest.check_disk().is_err()).then(|| NO_ROOM.to_owned())
}

/// Lets the retired files go once every member has their entries. Nothing is done before an absent member returns, and without those
/// entries it would have to fetch segments and restart.
pub(super) fn purge_retired_log(node: &NodeParts) {
    let is_everywhere = |end: &LogIndex| {
        let mut others =
            node.consensus.positions().members.into_keys().filter(|id| *id != node.consensus.id());
        others.all(|id| node.others.newest(id).is_some_and(|vitals| vitals.applied > end.0))
    };
    let retired = *node.wal.retired().borrow();
    node.consensus.purge_early(retired.filter(is_everywhere));
}

async fn rotate(wal: &Wal) -> io::Result<()> {
    let ((tell, told), mut out_of_room) = (oneshot::channel(), wal.out_of_room());
    // A log that waits for room takes no rotation, and the rewrites that make room must not wait with it.
    let no_room = || io::Error::new(io::ErrorKind::StorageFull, NO_ROOM);
    if *out_of_room.borrow_and_update() {
        return Err(no_room());
    }
    wal.rotate(Box::new(move |result| drop(tell.send(result))))?;
    tokio::select! {
        biased;
        result = told => result.map_err(io::Error::other)?,
        _ = out_of_room.changed() => Err(no_room()),
    }
}
