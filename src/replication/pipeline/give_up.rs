//! Answers the writes that would wait for a full disk, a lost quorum or stalled storage, any of which may last for hours.
//!
//! `batch` then refuses what is in no entry yet, and answers what is in flight as unknown: an entry cannot be taken back.
//! Other members' batches that wait here are answered where they are proposed (`forward`). This module does not own admission,
//! nor who leads then (`hand_over`).

use std::time::Duration;

use futures_util::future::join3;
use store::wal::{DiskFull, Wal, WalHealth};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use types::error::Error;

use super::message::outcome_unknown;
use crate::{
    pipeline::message::{Inbox, ToBatch, disk_full, no_quorum, waits_for_quorum, waits_for_room},
    raft::Consensus,
};

/// How long writes still wait: a purge may make room, or the other members' disks may commit them.
const GRACE: Duration = Duration::from_millis(500);

/// How often the quorum is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Whether this member has led without a quorum for longer than writes wait for one.
pub type Lost = watch::Receiver<bool>;

/// Watches until its task is ended. Writes wait `quorum_timeout` for a quorum.
pub async fn watch(
    wal: Wal,
    consensus: Consensus,
    quorum_timeout: Duration,
    lost: watch::Sender<bool>,
    batch: Inbox,
) {
    // A stage that has stopped has nobody to answer.
    let give_up = |refused, unknown| drop(batch.send(ToBatch::GiveUp { refused, unknown }));
    let full_disk = async {
        loop {
            give_up(disk_full(&out_of_room(&wal).await), waits_for_room());
        }
    };
    let stalled = async {
        loop {
            let refused = stays_stalled(&consensus).await;
            give_up(refused.clone(), outcome_unknown(refused.message()));
        }
    };
    let alone = async {
        let mut since = None;
        loop {
            sleep(POLL_INTERVAL).await;
            if !consensus.is_leader() || consensus.can_commit() {
                since = None;
                lost.send_replace(false);
            } else if since.get_or_insert_with(Instant::now).elapsed() >= quorum_timeout {
                lost.send_replace(true);
                give_up(no_quorum(), waits_for_quorum());
            }
        }
    };
    join3(full_disk, stalled, alone).await;
}

/// Waits until the log has had no room for [`GRACE`].
pub async fn out_of_room(wal: &Wal) -> DiskFull {
    let mut out_of_room = wal.out_of_room();
    loop {
        if out_of_room.wait_for(|full| *full).await.is_err() {
            // The sender lives as long as `wal`.
            std::future::pending::<()>().await;
        }
        sleep(GRACE).await;
        if let WalHealth::DiskFull(why) = wal.health()
            && *out_of_room.borrow()
        {
            return why;
        }
    }
}

/// Waits until storage has been reported as stalled for [`GRACE`].
pub async fn stays_stalled(consensus: &Consensus) -> Error {
    loop {
        consensus.stalled().await;
        sleep(GRACE).await;
        if let Some(stall) = consensus.stall() {
            return stall.into();
        }
    }
}

/// Waits until this member has been left alone for longer than writes wait.
pub async fn lost_quorum(mut lost: Lost) {
    if lost.wait_for(|lost| *lost).await.is_err() {
        // Nobody watches any more: the node is stopping, and answers in its own way.
        std::future::pending::<()>().await;
    }
}
