//! The leader's side of a change of the cluster: the checks, and the entries.
//!
//! Every decision is taken on the committed membership that a quorum has just confirmed ([`Settled`]), and its entry is proposed
//! only if that membership is still in force. So neither a stale leader nor a concurrent request makes a change touch a member
//! that it does not name.

use std::{collections::BTreeSet, time::Duration};

use base::{data_dir::identity::epoch_of, planted::is_planted};
use futures_util::future::join_all;
use replication::raft::{Change, Consensus, Consistency, Member, Refusal, Settled};
use tokio::time::sleep;
use types::{
    NodeId,
    error::{Error, Result},
};

use super::{
    admin::{Admin, conflict, was_removed},
    bootstrap::Report,
    control::{ChangeRequest, ControlReply, Predecessor},
};

/// Between two checks for members that have caught up.
const PROMOTE_EVERY: Duration = Duration::from_millis(200);

/// Entries that a member may lack and count as caught up: a fraction of a second of a busy ledger.
const CAUGHT_UP_ENTRIES: u64 = 64;

/// Why a leader has not made a change.
enum NotDone {
    Consensus(Refusal),
    Check(Error),
}

impl From<Refusal> for NotDone {
    fn from(refusal: Refusal) -> Self {
        Self::Consensus(refusal)
    }
}

impl From<Error> for NotDone {
    fn from(error: Error) -> Self {
        Self::Check(error)
    }
}

type Outcome = std::result::Result<(), NotDone>;

fn refuse(why: String) -> Outcome {
    Err(conflict(why).into())
}

impl Admin {
    /// Makes a change if this member leads.
    pub async fn answer(&self, change_request: ChangeRequest) -> ControlReply {
        if !self.consensus.is_leader() {
            return ControlReply::NotLed(self.consensus.positions().leader_id);
        }
        let outcome = match change_request {
            ChangeRequest::Add { node, stays_learner, by_operator, replaces } => {
                self.lead_add(node, stays_learner, by_operator, replaces).await
            }
            ChangeRequest::Remove(ids) => self.lead_remove(ids).await,
            ChangeRequest::Promote(id) => self.lead_promote(id).await,
            ChangeRequest::Voters(ids) => self.lead_set_voters(BTreeSet::from_iter(ids)).await,
            ChangeRequest::Lead(id) => self.lead_transfer(id).await,
        };
        match outcome {
            Ok(()) => ControlReply::Done,
            Err(NotDone::Consensus(Refusal::NotLeader { leader })) => ControlReply::NotLed(leader),
            Err(NotDone::Consensus(Refusal::Unknown(why))) => ControlReply::Refused { retry: true, why },
            Err(NotDone::Check(error)) => ControlReply::refused(&error),
        }
    }

    async fn lead_remove(&self, ids: Vec<NodeId>) -> Outcome {
        let now = self.consensus.settled().await?;
        let leaving = BTreeSet::from_iter(ids.into_iter().filter(|id| now.members.contains_key(id)));
        if leaving.is_empty() {
            return Ok(());
        }
        let staying = &now.voters - &leaving;
        if staying.is_empty() {
            return refuse("cannot remove the last voter: a cluster needs at least one".into());
        }
        self.check_quorum(&staying).await?;
        if leaving.contains(&self.me) {
            // The next leader makes the change.
            let replicated = self.consensus.positions().replicated;
            let fitness = |voter: &NodeId| {
                (
                    self.consensus.is_answered_by(*voter),
                    !self.consensus.is_last_resort(*voter),
                    replicated.get(voter),
                )
            };
            let heir = staying.into_iter().max_by_key(fitness);
            if let Some(heir) = heir {
                self.consensus.transfer_leadership(heir, self.patience).await?;
            }
            return Err(Refusal::NotLeader { leader: heir }.into());
        }
        Ok(self.consensus.change_from(&now, Change::Remove(leaving)).await?)
    }

    async fn lead_promote(&self, id: NodeId) -> Outcome {
        let now = self.consensus.settled().await?;
        if now.voters.contains(&id) {
            return Ok(());
        }
        if self.consensus.was_removed(id) {
            return refuse(was_removed(id));
        }
        if !now.members.contains_key(&id) {
            return refuse(format!(
                "node {id} is not a member: add it with scribe member add {id} HOST:PORT"
            ));
        }
        if !self.consensus.answers(id).await {
            return refuse(format!(
                "member {id} does not answer, so it was not promoted: start it, or check the network"
            ));
        }
        if !self.consensus.is_near_the_end(id).await {
            let lag = self.consensus.describe_lag(id);
            return refuse(format!("{lag}, so it was not promoted: wait until it has caught up"));
        }
        Ok(self.consensus.change_from(&now, Change::Promote([id].into())).await?)
    }

    async fn lead_set_voters(&self, ids: BTreeSet<NodeId>) -> Outcome {
        let now = self.consensus.settled().await?;
        if ids == now.voters {
            return Ok(());
        }
        if let Some(stranger) = ids.iter().find(|id| !now.members.contains_key(id)) {
            return refuse(format!("node {stranger} is not a member: add it first"));
        }
        if ids.is_empty() {
            return refuse("a cluster needs at least one voter".into());
        }
        self.check_quorum(&ids).await?;
        Ok(self.consensus.change_from(&now, Change::Replace(ids)).await?)
    }

    async fn lead_transfer(&self, id: NodeId) -> Outcome {
        // A transfer needs no working log, and may be what gets the cluster away from a failing one.
        if id != self.me && self.votes(id) {
            return Ok(self.consensus.transfer_leadership(id, self.patience).await?);
        }
        // This member may have been replaced without knowing it.
        let is_confirmed = self.consensus.read_barrier(Consistency::Linearizable).await.is_ok();
        match is_confirmed && self.consensus.is_leader() {
            true if id == self.me => Ok(()),
            true if !self.is_member(id) => refuse(format!("node {id} is not a member, so it cannot lead")),
            true if !self.votes(id) => refuse(format!("node {id} does not vote, so it cannot lead")),
            _ => Err(Refusal::NotLeader { leader: None }.into()),
        }
    }

    /// Refuses voters most of whom do not answer or lag: the change could not be committed, nor could anything after it.
    async fn check_quorum(&self, voters: &BTreeSet<NodeId>) -> Result<()> {
        let ask = async |voter: NodeId| {
            let answers = self.consensus.answers(voter).await;
            (voter, answers, answers && self.consensus.is_near_the_end(voter).await)
        };
        let (mut silent, mut slow) = (BTreeSet::new(), Vec::new());
        for (voter, answers, is_near) in join_all(voters.iter().copied().map(ask)).await {
            if !answers {
                silent.insert(voter);
            } else if !is_near {
                slow.push(self.consensus.describe_lag(voter));
            }
        }
        if (silent.len() + slow.len()) * 2 < voters.len() {
            return Ok(());
        }
        let why = match silent.len() * 2 < voters.len() {
            true => format!(
                "writes would stop: the remaining voters {voters:?} need a slow member for a quorum ({}); wait until it \
                 has caught up, or remove it first",
                slow.join(", ")
            ),
            false => format!(
                "there would be no quorum: of the remaining voters {voters:?}, these do not answer: {silent:?}; start \
                 them, or remove them first"
            ),
        };
        Err(conflict(why))
    }

    async fn lead_add(
        &self,
        node: Report,
        stays_learner: bool,
        by_operator: bool,
        replaces: Option<Predecessor>,
    ) -> Outcome {
        let Report { id, incarnation, addresses, .. } = node;
        let (raft_addr, http_addr) = (addresses.raft_addr, addresses.http_addr);
        let mut member = Member { raft_addr, http_addr, incarnation, stays_learner };
        let keeps_roles = !is_planted(self.consensus.sabotage().ignore_replica_role);
        loop {
            let now = self.consensus.settled().await?;
            if self.consensus.was_removed(id) {
                return refuse(was_removed(id));
            }
            if let Some(known) = now.members.get(&id) {
                if known.incarnation != 0 && known.incarnation != incarnation {
                    return refuse(format!(
                        "node id {id} is taken by the member at {}: start the joining node under a new --node-id",
                        known.raft_addr
                    ));
                }
                // A replica stays one, and so does a voter. Only an operator stops a promotion that is still to come.
                let becomes_replica =
                    stays_learner && by_operator && keeps_roles && !now.voters.contains(&id);
                member.stays_learner = known.stays_learner || becomes_replica;
                if member == *known {
                    return Ok(());
                }
                return Ok(self.consensus.change_from(&now, Change::Add(id, member)).await?);
            }
            let Some(old) = self.predecessor(&now, id, &member.raft_addr, replaces.as_ref()).await? else {
                return Ok(self.consensus.change_from(&now, Change::Add(id, member)).await?);
            };
            if !by_operator {
                member.stays_learner = now.is_read_replica(old) && keeps_roles;
            }
            base::info!(old, new = id, "removing a member because a new node replaces it");
            if !now.voters.contains(&old) {
                // One entry, or the role would be lost with a leader that fails in between.
                let swap = Change::SwapLearner { old, new: (id, member) };
                return Ok(self.consensus.change_from(&now, swap).await?);
            }
            // The voter leaves first, so that the cluster does not wait for both.
            self.consensus.change_from(&now, Change::Remove([old].into())).await?;
        }
    }

    /// The member that the new node `id` replaces: the one whose directory it has, or at whose address it answers. That is what
    /// becomes of a member whose data is lost.
    async fn predecessor(
        &self,
        now: &Settled,
        id: NodeId,
        address: &str,
        replaces: Option<&Predecessor>,
    ) -> Result<Option<NodeId>> {
        let by_directory = match replaces {
            Some(old) if *old.cluster_id == *self.cluster_id => {
                Some(old.node_id).filter(|old| now.members.contains_key(old))
            }
            // After a restore or recovery, the old id may be a new member's.
            Some(old) => self.check_continues(&old.cluster_id).map(|()| None)?,
            None => None,
        };
        let by_address = now.members.iter().find(|(_, member)| member.raft_addr == address);
        let address_is_taken = |old| {
            conflict(format!(
                "node {id} advertises {address}, which member {old} already uses: set another address \
                 (network.raft_tcp_port, network.advertise_raft_addr)"
            ))
        };
        match (by_directory, by_address.map(|(old, _)| *old)) {
            (None, None) => Ok(None),
            (Some(old), Some(other)) if old != other => Err(address_is_taken(other)),
            (Some(old), _) if self.consensus.answers(old).await => Err(conflict(format!(
                "node {id} has the data directory of member {old}, which is still running: stop that member first, or \
                 start node {id} on an empty directory"
            ))),
            (Some(old), _) => self.check_quorum(&(&now.voters - &[old].into())).await.map(|()| Some(old)),
            (None, Some(old)) if self.consensus.answers(old).await => Err(address_is_taken(old)),
            // A copied configuration must not remove a member that is only down.
            (None, Some(old)) => self.who_is_at(id, address).await.map(|_| Some(old)).map_err(|error| {
                let why = format!(
                    "node {id} advertises the address of member {old}, but does not answer there: {error}"
                );
                Error::new(error.code(), why)
            }),
        }
    }

    /// Refuses to have a directory emptied that holds another ledger. Only the first cluster of a ledger has the ledger's id.
    fn check_continues(&self, old_cluster: &str) -> Result<()> {
        match &self.ledger_id {
            Some(ledger) if epoch_of(old_cluster) == 1 && **ledger != *old_cluster => Err(conflict(format!(
                "the node's data directory holds the ledger {old_cluster}, and this cluster has the ledger {ledger}: check \
                 --peers and --data-dir, or start the node on an empty directory"
            ))),
            _ => Ok(()),
        }
    }
}

/// Makes voters of those who have caught up and are no replicas, while this member leads, until its task is ended.
pub async fn promote_who_caught_up(consensus: Consensus) {
    loop {
        sleep(PROMOTE_EVERY).await;
        if !consensus.is_leader() {
            continue;
        }
        let positions = consensus.positions();
        let waits = |(id, member): (&NodeId, &Member)| {
            let last = positions.replicated.get(id)?.checked_sub(1)?;
            let is_close = positions.proposed.saturating_sub(last + 1) <= CAUGHT_UP_ENTRIES;
            (!member.stays_learner && !positions.voters.contains(id) && is_close).then_some((*id, last))
        };
        let mut ready = BTreeSet::new();
        for (id, last) in positions.members.iter().filter_map(waits) {
            // A voter that lacks what it is thought to have would be missing from the quorum for ever.
            if consensus.still_has(id, last).await && consensus.is_near_the_end(id).await {
                ready.insert(id);
            }
        }
        if ready.is_empty() {
            continue;
        }
        let Ok(now) = consensus.settled().await else { continue };
        // An operator may have made one a read replica during those checks.
        ready.retain(|id| now.members.get(id).is_some_and(|member| !member.stays_learner));
        if ready.is_subset(&now.voters) {
            continue;
        }
        match consensus.change_from(&now, Change::Promote(ready.clone())).await {
            Ok(()) => base::debug!(?ready, "promoted caught-up members to voters"),
            Err(why) => base::debug!(?why, ?ready, "failed to promote members; retrying"),
        }
    }
}
