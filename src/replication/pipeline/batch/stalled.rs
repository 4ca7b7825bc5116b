//! Answers the writes that would wait for stalled storage, as `full_disk` does for a disk without room.

use std::time::Duration;

use proof::error::Error;

use super::stage::Inbox;
use crate::{
    pipeline::{message::ToBatch, replicate::forward::outcome_unknown},
    raft::Consensus,
};

/// How long entries in flight still have: the other members' disks may commit them.
const GRACE: Duration = Duration::from_millis(500);

/// Watches until its task is ended.
pub async fn answer_who_waits(consensus: Consensus, batch: Inbox<ToBatch>) {
    loop {
        let refused = stays_stalled(&consensus).await;
        let unknown = outcome_unknown(refused.message());
        if batch.send(ToBatch::GiveUp { refused, unknown }).is_err() {
            return;
        }
    }
}

/// Waits until storage has been reported as stalled for [`GRACE`].
pub async fn stays_stalled(consensus: &Consensus) -> Error {
    loop {
        consensus.stalled().await;
        tokio::time::sleep(GRACE).await;
        if let Some(stall) = consensus.stall() {
            return stall.into();
        }
    }
}
