//! Replaces a leader whose process has ended sooner than one that is only silent.
//!
//! ```text
//!  heard ────────── its lease ──────────►│ a turn for each voter │─── election timeout ───► openraft's own election
//!                                         └ if no connection to it is left
//! ```
//!
//! A process that ends closes its connections, one that stands still or is cut off does not: the rest of the election
//! timeout is for those. What is safe does not rest on it: nobody votes before the lease is over that it gave, and
//! nobody asks for votes who would not get them (pre-vote).

use std::{sync::Arc, time::Duration};

use base::env::Network;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep, sleep_until};
use types::NodeId;

use super::Consensus;

/// Between two voters who stand for election, so that they do not take each other's votes: longer than it takes to be
/// elected.
const TURN: Duration = Duration::from_millis(60);

/// So often a member stands for election in place of a leader, then it leaves that to openraft, which waits longer between two
/// tries: there may be no majority to be had.
const TRIES_MAX: u32 = 10;

/// Watches the leader's connections until its task is ended.
pub async fn replace_who_is_gone(consensus: Consensus, network: Arc<dyn Network>) {
    let (mut connected, mut tried) = (None, (None, 0));
    loop {
        let Some((leader, turns_before, voters)) = consensus.turn() else {
            sleep(consensus.lease.length).await;
            continue;
        };
        let is_connected = network.feature_level(leader).is_some();
        connected = is_connected.then_some(leader).or(connected);
        let heard = consensus.acks.leader_at();
        let its_turn = heard.map(|heard| heard + consensus.lease.length + TURN * turns_before);
        if let Some(its_turn) = its_turn.filter(|its_turn| *its_turn > Instant::now()) {
            sleep_until(its_turn).await;
            continue;
        }
        if its_turn.is_some() && !is_connected && connected == Some(leader) && consensus.lease.may_vote() {
            if tried.0 != heard {
                base::info!(leader, "lost connection to the leader; starting an election");
                tried = (heard, 0);
            }
            if tried.1 < TRIES_MAX {
                tried.1 += 1;
                // The only error is that consensus has stopped.
                let _ = consensus.raft.trigger().elect(true).await;
            }
        }
        sleep(TURN * voters).await;
    }
}

impl Consensus {
    /// Whom this voter follows, how many others would stand for election before it, and how many voters there are.
    fn turn(&self) -> Option<(NodeId, u32, u32)> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader.filter(|leader| *leader != self.me && !self.needs_segments)?;
        let voters = || metrics.membership_config.voter_ids();
        let before = voters().filter(|id| *id != leader && *id < self.me).count() as u32;
        voters().any(|id| id == self.me).then_some((leader, before, voters().count() as u32))
    }
}
