//! Wakes those who wait for another role, leader or membership.
//!
//! openraft's own channel for these also has the time of the leader's last message, so on a follower it changes with every
//! append. Waking all of its readers so often took about a tenth of a follower's CPU time for small writes.

use base::runtime::Tasks;
use openraft::{Raft, async_runtime::watch::WatchReceiver, metrics::RaftServerMetrics};
use tokio::sync::watch;

use super::{TypeConfig, state_machine::StateMachine};

/// Changes when openraft's server metrics change in anything but that time. It closes when consensus has stopped.
pub type RoleChanges = watch::Receiver<()>;

pub fn watch(raft: &Raft<TypeConfig, StateMachine>, tasks: &Tasks) -> RoleChanges {
    let (mut metrics, (changed, changes)) = (raft.server_metrics(), watch::channel(()));
    tasks.let_run("roles", async move {
        let mut told = None;
        loop {
            let now = RaftServerMetrics { last_leader_contact: None, ..metrics.borrow_watched().clone() };
            if told.as_ref() != Some(&now) {
                told = Some(now);
                changed.send_replace(());
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    });
    changes
}

/// Runs `work` until it ends or consensus stops.
pub async fn until_stopped(mut changes: RoleChanges, work: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = async { while changes.changed().await.is_ok() {} } => {}
        () = work => {}
    }
}
