//! The leader's heartbeats.
//!
//! openraft has one number for how often a heartbeat is sent and for how long its answer is awaited, so a follower further away
//! than one interval would never count. openraft is given the timeout, and this task sets the pace. Leases do not depend on
//! either: they count from when a heartbeat was sent.

use std::{sync::Arc, time::Duration};

use openraft::{Raft, ServerState, async_runtime::watch::WatchReceiver};
use tokio::time::{Instant, sleep_until};

use super::{TypeConfig, follower_acks::FollowerAcks, roles::RoleChanges, state_machine::StateMachine};

/// Sends heartbeats while this member leads others, until consensus stops. A follower with a shorter election timeout
/// gets as many within it as a valid configuration would send.
pub async fn send_heartbeats(
    raft: Raft<TypeConfig, StateMachine>,
    acks: Arc<FollowerAcks>,
    mut changes: RoleChanges,
    every: Duration,
) {
    let (roles, mut next) = (raft.server_metrics(), Instant::now());
    loop {
        let has_followers = {
            let now = roles.borrow_watched();
            now.state == ServerState::Leader && now.membership_config.nodes().any(|(id, _)| *id != now.id)
        };
        let has_stopped = tokio::select! {
            biased;
            changed = changes.changed() => changed.is_err(),
            () = sleep_until(next), if has_followers => {
                let members = Arc::clone(&roles.borrow_watched().membership_config);
                let lease = acks.shortest_lease(|id| members.nodes().any(|(member, _)| *member == id));
                // A lease is 5/4 of the timeout, and heartbeats may be a third of the timeout apart.
                next = Instant::now() + lease.map_or(every, |lease| every.min(lease * 4 / 15));
                raft.trigger().heartbeat().await.is_err()
            }
        };
        if has_stopped {
            return;
        }
    }
}
