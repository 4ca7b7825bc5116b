//! Whether this member's storage, or its replication, stands still. `node::stalls` finds that out; consensus and the pipeline act on it.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use types::error::{Code, Error};

use super::Consensus;

/// What stands still.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    /// Whether it is the write-ahead log, without which a member can neither vote nor take entries.
    pub is_log: bool,
    /// A lower-case sentence that names the file or stage.
    pub why: String,
}

impl From<Stall> for Error {
    fn from(stall: Stall) -> Self {
        Self::new(Code::Unavailable, format!("storage is stalled: {}; check the node's disk", stall.why))
            .retry_after(Duration::from_secs(1))
    }
}

impl Consensus {
    /// What stands still now.
    #[must_use]
    pub fn stall(&self) -> Option<Stall> {
        self.stall.borrow().clone()
    }

    /// Sets what stands still; true if that is a change.
    pub fn set_stall(&self, stall: Option<Stall>) -> bool {
        self.stall.send_if_modified(|known| std::mem::replace(known, stall) != *known)
    }

    /// Whether this member leads, is answered by a quorum, and still gets no entry committed.
    #[must_use]
    pub fn is_replication_stalled(&self) -> bool {
        self.is_replication_stalled.load(Relaxed)
    }

    /// Sets that; true if it is a change.
    pub fn set_replication_stalled(&self, is_stalled: bool) -> bool {
        self.is_replication_stalled.swap(is_stalled, Relaxed) != is_stalled
    }

    /// Waits until something stands still.
    pub async fn stalled(&self) -> Stall {
        let mut changes = self.stall.subscribe();
        loop {
            if let Some(stall) = self.stall() {
                return stall;
            }
            // The sender lives as long as `self`.
            let _ = changes.changed().await;
        }
    }
}
