//! The leader's heartbeats.
//!
//! openraft has one number for how often a heartbeat is sent and for how long its answer is awaited, so a follower further away
//! than one interval would never count. openraft is given the timeout, and this task sets the pace. Leases do not depend on
//! either: they count from when a heartbeat was sent.

use std::time::Duration;

use openraft::{Raft, ServerState, async_runtime::watch::WatchReceiver};
use tokio::time::{MissedTickBehavior, interval};

use super::{TypeConfig, roles::RoleChanges, state_machine::StateMachine};

/// Sends heartbeats while this member leads others, until consensus stops.
pub async fn send_heartbeats(
    raft: Raft<TypeConfig, StateMachine>,
    mut changes: RoleChanges,
    every: Duration,
) {
    let (roles, mut ticks) = (raft.server_metrics(), interval(every));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let has_followers = {
            let now = roles.borrow_watched();
            now.state == ServerState::Leader && now.membership_config.nodes().any(|(id, _)| *id != now.id)
        };
        let has_stopped = tokio::select! {
            biased;
            changed = changes.changed() => changed.is_err(),
            _ = ticks.tick(), if has_followers => raft.trigger().heartbeat().await.is_err(),
        };
        if has_stopped {
            return;
        }
    }
}
