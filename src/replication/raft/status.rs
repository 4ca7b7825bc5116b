//! Where a member stands: its role and its log's ends, who leads, and whether anybody follows.
//!
//! Nothing is asked of anybody for it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
};

use openraft::{Instant as _, Raft, ServerState, async_runtime::watch::WatchReceiver};
use tokio::sync::watch;
use types::NodeId;

use super::{Consensus, Member, TypeConfig, state_machine::StateMachine, types::LogId};

/// What a member is to its cluster right now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Positions {
    /// `leader`, `follower`, `candidate`, `learner`; `shutdown` after it has stopped.
    pub role: &'static str,
    /// The leader, if known.
    pub leader_id: Option<NodeId>,
    /// Current term.
    pub term: u64,
    /// One past the last log index in this member's log.
    pub proposed: u64,
    /// One past the last log index known to be on a quorum's disks.
    pub committed: u64,
    /// One past the last log index applied here.
    pub applied: u64,
    /// The voters of the newest membership.
    pub voters: Vec<NodeId>,
    /// The `voters` whose promotion is not known to be committed. The status shows them as learners.
    pub pending_voters: Vec<NodeId>,
    /// Whether a change of the voters is half-way: a majority of those before and one of those after it have to agree.
    pub is_joint: bool,
    /// All members of the cluster.
    pub members: BTreeMap<NodeId, Member>,
    /// Where others stand in the log: one past the last entry that each is known to have. Only of a leader.
    pub replicated: BTreeMap<NodeId, u64>,
}

impl Positions {
    /// Whether a member votes, and its promotion is committed.
    #[must_use]
    pub fn is_committed_voter(&self, id: NodeId) -> bool {
        self.voters.contains(&id) && !self.pending_voters.contains(&id)
    }
}

/// The voters that the committed membership does not have yet. A joint membership still needs a quorum of its old voters,
/// which come first, so only those count. The founders of a cluster are not promoted.
fn pending_voters(voters: impl Iterator<Item = NodeId>, committed: &[BTreeSet<NodeId>]) -> Vec<NodeId> {
    voters.filter(|id| committed.first().is_some_and(|old| !old.contains(id))).collect()
}

impl Consensus {
    /// Where this member stands.
    #[must_use]
    pub fn positions(&self) -> Positions {
        // A stalled leader cannot record that it has a successor.
        let successor = self.successor();
        let has_resigned =
            successor.is_some() || self.stall.borrow().is_some() && self.is_leader() && !self.can_commit();
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = &metrics.membership_config;
        let one_past = |id: &Option<LogId>| id.as_ref().map_or(0, |id| id.index + 1);
        Positions {
            role: match metrics.state {
                ServerState::Leader if has_resigned => "follower",
                ServerState::Leader => "leader",
                ServerState::Follower => "follower",
                ServerState::Candidate => "candidate",
                ServerState::Learner => "learner",
                ServerState::Shutdown => "shutdown",
            },
            leader_id: successor.map(|it| it.id).or(metrics.current_leader.filter(|_| !has_resigned)),
            term: successor.map_or(metrics.current_term, |it| it.term),
            proposed: metrics.last_log_index.map_or(0, |index| index + 1),
            committed: one_past(&metrics.local_committed),
            applied: one_past(&metrics.last_applied),
            voters: membership.voter_ids().collect(),
            pending_voters: pending_voters(
                membership.voter_ids(),
                metrics.committed_membership_config.membership().get_joint_config(),
            ),
            is_joint: membership.membership().get_joint_config().len() > 1,
            members: membership.nodes().map(|(id, member)| (*id, member.clone())).collect(),
            replicated: metrics
                .replication
                .iter()
                .flatten()
                .filter(|_| successor.is_none())
                .map(|(id, matching)| (*id, matching.as_ref().map_or(0, |id| id.index + 1)))
                .collect(),
        }
    }

    /// Whether its role is `shutdown`.
    #[must_use]
    pub fn has_stopped(&self) -> bool {
        self.raft.metrics().borrow_watched().state == ServerState::Shutdown
    }

    /// Whether it leads, by what this member knows.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.raft.is_leader() && self.successor().is_none()
    }

    /// Whether another member leads, by what this one knows.
    #[must_use]
    pub fn is_led_by_another(&self) -> bool {
        self.leader_id().is_some_and(|leader| leader != self.me)
    }

    fn leader_id(&self) -> Option<NodeId> {
        let recorded = self.raft.server_metrics().borrow_watched().current_leader;
        match recorded {
            Some(leader) if leader == self.me => self.successor().map(|successor| successor.id).or(recorded),
            _ => recorded,
        }
    }

    /// Whether the cluster has a member besides this one.
    #[must_use]
    pub fn has_other_members(&self) -> bool {
        self.raft.server_metrics().borrow_watched().membership_config.nodes().any(|(id, _)| *id != self.me)
    }

    /// Whether it leads and a quorum has answered lately, as far as that is known. A leader that is cut off goes on to
    /// lead until it hears of another; what it proposes then is of unknown outcome for as long.
    #[must_use]
    pub fn can_commit(&self) -> bool {
        let leads = self.is_leader();
        if !leads || self.sole_voter.load(Ordering::Acquire) {
            return leads;
        }
        let answered = self.raft.metrics().borrow_watched().last_quorum_acked;
        answered.is_none_or(|answered| answered.elapsed() < self.silence_max)
    }

    /// Whether somebody leads who can: this member with a quorum that answers it, or another that was heard no longer ago
    /// than members wait before they stand for election.
    #[must_use]
    pub fn is_led(&self) -> bool {
        match self.leader_id() {
            None => false,
            Some(leader) if leader == self.me => self.can_commit(),
            Some(_) => {
                self.acks.leader_within(self.silence_max)
                    || self.successor().is_some_and(|successor| successor.last.elapsed() < self.silence_max)
            }
        }
    }

    /// Whether a member answers this leader: it has, to what was sent no longer ago than others wait before they elect
    /// somebody.
    #[must_use]
    pub fn is_answered_by(&self, id: NodeId) -> bool {
        id == self.me || self.acks.has_answered_within(self.silence_max, id)
    }

    /// Whether a member had this id and has left: then nobody has it any more.
    #[must_use]
    pub fn was_removed(&self, id: NodeId) -> bool {
        self.removed.borrow().contains(&id)
    }

    /// The ids of all that have left, as this member has applied them.
    #[must_use]
    pub fn removed(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.removed.clone()
    }

    /// Changes with this member's role, the leader and the membership, and closes when consensus has stopped.
    #[must_use]
    pub fn role_changes(&self) -> watch::Receiver<()> {
        self.role_changes.clone()
    }

    /// Who leads, by what this member knows, and where that member is reached.
    #[must_use]
    pub fn leader(&self) -> Option<(NodeId, Member)> {
        let leader = self.leader_id()?;
        Some((leader, member(&self.raft, leader)?))
    }

    /// Waits until another member than `old` leads, by what this one knows.
    pub async fn led_by_other_than(&self, old: NodeId) {
        let mut changes = self.role_changes.clone();
        loop {
            if self.leader_id().is_some_and(|leader| leader != old) {
                return;
            }
            if changes.changed().await.is_err() {
                // Consensus has stopped: nobody will.
                std::future::pending::<()>().await;
            }
        }
    }
}

/// A member's term, and the configurations that each need a quorum.
pub(super) fn term_and_voters(raft: &Raft<TypeConfig, StateMachine>) -> (u64, Vec<BTreeSet<NodeId>>) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    (metrics.current_term, metrics.membership_config.membership().get_joint_config().clone())
}

/// Where a member is reached, if it is one.
pub(super) fn member(raft: &Raft<TypeConfig, StateMachine>, id: NodeId) -> Option<Member> {
    raft.server_metrics().borrow_watched().membership_config.membership().get_node(&id).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promotion_is_pending_until_its_last_step_is_committed() {
        let (old, new) = (BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 2, 3, 4]));
        for (step, committed, is_voter) in [
            ("proposed", vec![old.clone()], false),
            ("joint", vec![old, new.clone()], false),
            ("committed", vec![new], true),
            ("founding", Vec::new(), true),
        ] {
            let positions = Positions {
                voters: vec![1, 2, 3, 4],
                pending_voters: pending_voters(1..=4, &committed),
                ..Positions::default()
            };
            assert_eq!(
                [3, 4, 5].map(|id| positions.is_committed_voter(id)),
                [true, is_voter, false],
                "{step}"
            );
        }
    }
}
