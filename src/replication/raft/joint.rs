//! Finishes a change of the voters whose leader was lost half-way.
//!
//! ```text
//!  old voters ─► old and new voters (joint) ─► new voters
//!                        └ its leader was lost: nothing is wrong, but a majority of either has to be there
//! ```
//!
//! A change whose old and new quorums need not overlap takes two entries of the log, and only the leader that began it writes the second one by itself. Whoever leads
//! later and finds the first one in force does it here.

use std::{collections::BTreeSet, time::Duration};

use base::planted::is_planted;
use openraft::{ChangeMembers, async_runtime::watch::WatchReceiver, raft::Precondition};
use tokio::time::sleep;

use super::{Consensus, types::LogId};

/// Between two looks. A change that this leader itself has under way takes its second step sooner.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Finishes changes while this member leads, until its task is ended.
pub async fn finish_changes(consensus: Consensus) {
    let mut seen = None;
    loop {
        sleep(LOOK_EVERY).await;
        let joint = consensus.half_way();
        if joint.is_some() && joint == seen {
            consensus.finish_change(joint).await;
        }
        seen = joint;
    }
}

impl Consensus {
    /// The first step of a change that has not had its second one, where this member leads.
    fn half_way(&self) -> Option<LogId> {
        self.joint().filter(|_| self.is_leader() && !is_planted(self.sabotage.leave_joint))
    }

    /// Finishes a change that was begun before another is made: openraft would take the new one for its second step, and
    /// who was to leave could stay.
    pub(super) async fn finish_what_was_begun(&self) {
        let joint = self.half_way();
        if joint.is_some() {
            self.finish_change(joint).await;
        }
    }

    /// The entry that made two sets of voters count, while both do.
    fn joint(&self) -> Option<LogId> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = &metrics.membership_config;
        let is_joint = membership.membership().get_joint_config().len() > 1;
        membership.log_id().filter(|_| is_joint)
    }

    async fn finish_change(&self, joint: Option<LogId>) {
        let Ok(still_leads) = self.confirmed_lead().await else { return };
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: joint };
        // Nobody is added: what the joint membership aims at becomes the membership. Who votes no more leaves, as with
        // every change that takes a vote away.
        let nobody = ChangeMembers::AddVoterIds(BTreeSet::new());
        match self.raft.change_membership_if(nobody, false, [still_leads, unchanged]).await {
            Ok(_) => {
                base::info!("completed a membership change that the previous leader left unfinished")
            }
            Err(error) => {
                base::debug!(%error, "failed to complete a membership change; retrying")
            }
        }
    }
}
