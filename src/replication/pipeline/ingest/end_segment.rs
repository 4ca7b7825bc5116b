//! Ends the open segment because somebody asks, and waits until it is a file here.
//!
//! What ends it is an entry of the log, as where it has been open for long (`age`), so that every member cuts the same
//! segment. Takes nothing, gives how far the ledger is sealed: at least all that was answered before the call.

use std::{sync::Arc, time::Duration};

use store::state::{State, entry::seal_entry};
use tokio::time::timeout;
use types::{
    Seq,
    error::{Code, Error, Result},
};

use crate::{
    pipeline::{backpressure::Backpressure, replicate::forward::Forward},
    raft::{Consensus, Consistency},
};

/// Ends the open segment on request. Cheap to clone.
#[derive(Clone, Debug)]
pub struct EndSegment {
    consensus: Consensus,
    state: Arc<State>,
    forward: Forward,
    unsealed: Backpressure,
    patience: Duration,
}

impl EndSegment {
    /// Proposes through `forward` and has the file within `patience`, or says that it takes longer.
    #[must_use]
    pub fn new(
        consensus: Consensus,
        state: Arc<State>,
        forward: Forward,
        unsealed: Backpressure,
        patience: Duration,
    ) -> Self {
        Self { consensus, state, forward, unsealed, patience }
    }

    /// Ends it; one past the last record that is sealed then.
    ///
    /// # Errors
    /// [`Code::NoQuorum`] where nobody leads; [`Code::DiskFull`] where the file has no room; [`Code::Unavailable`] when it
    /// takes too long. It can be asked again.
    pub async fn end(&self) -> Result<Seq> {
        let late = || {
            let what = "the open segment has not been sealed yet: retry";
            Error::new(Code::Unavailable, what).retry_after(Duration::from_secs(1))
        };
        timeout(self.patience, self.end_in_time()).await.unwrap_or_else(|_| Err(late()))
    }

    async fn end_in_time(&self) -> Result<Seq> {
        // What was answered before, at any member, is applied here then.
        self.consensus.read_barrier(Consistency::Linearizable).await?;
        let end = self.state.applied();
        while self.state.closed_end() < end {
            match self.forward.deliver(seal_entry()).await {
                // The entry may be in the log; a second one ends the next segment, which does no harm.
                Err(error) if error.code() == Code::OutcomeUnknown => {}
                delivered => drop(delivered?),
            }
            // The entry may be applied at the leader, and not here yet.
            self.consensus.read_barrier(Consistency::Linearizable).await?;
        }
        self.unsealed.wait_sealed(end).await?;
        Ok(self.state.sealed().end_seq())
    }
}
