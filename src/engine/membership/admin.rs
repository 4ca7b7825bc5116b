//! Changes of the cluster: done here where this member leads, by the leader otherwise.
//!
//! ```text
//! HTTP, joining nodes ─► wish ─► Admin ── this member leads ──► changes ─► raft: membership, leadership
//!                                  └───── another does ─► Lane::Control ─► the same there
//! ```
//!
//! Every wish may be repeated: what holds already is done. A node that is added does not vote until it has caught up
//! (`changes`).

use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

use base::{env::Network, planted::is_planted};
use replication::{
    cluster::transport::Objection,
    raft::{Consensus, Consistency, Member},
};
use tokio::time::{Instant, sleep, timeout};
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use super::{
    bootstrap::{Addresses, Report},
    control::{ChangeRequest, ControlReply, ControlRequest, Unanswered, ask},
};

/// How long another node has for an answer.
const ANSWER_PATIENCE: Duration = Duration::from_secs(5);

/// How long a node has to become this cluster's: it may have to stop first, and says itself when that takes too long.
const ADOPTION_PATIENCE: Duration = Duration::from_secs(15);

/// Between two looks for a leader, or at how far a member has come.
const PAUSE: Duration = Duration::from_millis(50);

/// How long an answer waits for this member to learn what the leader knows.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether this member's cluster may be given up for another one, as an unused ledger of a single node is.
pub trait Stay: fmt::Debug + Send + Sync {
    /// The node stays from now on; false where it is about to make way.
    fn stay(&self) -> bool;

    /// Takes one [`Stay::stay`] back.
    fn stay_no_longer(&self);
}

/// Administers the cluster of this member. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Admin {
    pub(super) consensus: Consensus,
    network: Arc<dyn Network>,
    pub(super) cluster_id: Arc<str>,
    pub(super) ledger_id: Option<Arc<str>>,
    pub(super) me: NodeId,
    stay: Arc<dyn Stay>,
    pub(super) patience: Duration,
}

impl Admin {
    /// For this member of this cluster; a leader is waited for as long as `patience`.
    #[must_use]
    pub fn new(
        consensus: Consensus,
        network: Arc<dyn Network>,
        cluster_id: &str,
        stay: Arc<dyn Stay>,
        patience: Duration,
    ) -> Self {
        let me = consensus.id();
        Self { consensus, network, cluster_id: cluster_id.into(), ledger_id: None, me, stay, patience }
    }

    /// With the id of the ledger that the cluster continues, where that is known.
    #[must_use]
    pub fn of_ledger(self, ledger_id: Option<String>) -> Self {
        Self { ledger_id: ledger_id.map(Arc::from), ..self }
    }

    /// Adds the node that answers at an address, as a read replica or a future voter; `expected` is the id it is to have.
    /// Whether there was anything to do.
    ///
    /// # Errors
    /// [`Code::Unavailable`] when nobody answers there; [`Code::Conflict`] when it is not the node expected, has a
    /// ledger of its own, another secret or another role, or its id was used before; those of [`Admin::fulfil`].
    pub async fn add(&self, expected: NodeId, address: &str, stays_learner: bool) -> Result<bool> {
        self.catch_up().await.map_err(|error| no_leader(error.message()))?;
        self.check_role(expected, stays_learner)?;
        let changed = self.add_as(expected, address, stays_learner).await?;
        if is_planted(self.consensus.sabotage().ignore_replica_role) {
            return Ok(changed);
        }
        // The node may have been promoted meanwhile.
        self.check_role(expected, stays_learner)?;
        if stays_learner && !self.stays_learner(expected) {
            return Err(conflict(format!(
                "node {expected} has not become a read replica: it was removed meanwhile. Check with scribe member list"
            )));
        }
        Ok(changed)
    }

    /// As [`Admin::add`] of a read replica, but a voter stays a voter without an error: scripts repeat `/add-learner`.
    ///
    /// # Errors
    /// As [`Admin::add`].
    pub async fn add_learner(&self, expected: NodeId, address: &str) -> Result<bool> {
        self.catch_up().await.map_err(|error| no_leader(error.message()))?;
        self.add_as(expected, address, true).await
    }

    /// Refuses a member that has the other role, by what is known here.
    ///
    /// # Errors
    /// [`Code::Conflict`].
    pub fn check_role(&self, id: NodeId, stays_learner: bool) -> Result<()> {
        match stays_learner {
            true if self.votes(id) => Err(conflict(format!(
                "node {id} is a voting member and cannot become a read replica: remove it, then add it as a read replica \
                 with a new id, started without --peers"
            ))),
            false if self.stays_learner(id) => Err(conflict(format!(
                "node {id} is already a read replica: to give it a vote, run scribe member promote {id}"
            ))),
            _ => Ok(()),
        }
    }

    async fn add_as(&self, id: NodeId, address: &str, stays_learner: bool) -> Result<bool> {
        if self.consensus.was_removed(id) {
            return Err(conflict(was_removed(id)));
        }
        let known = self
            .consensus
            .member(id)
            .filter(|known| known.raft_addr == address || known.http_addr == address);
        let changed = known.is_none() || stays_learner && !self.stays_learner(id) && !self.votes(id);
        let node = match known {
            // The member may be down. The leader still decides, since what is known here may not be committed.
            Some(Member { raft_addr, http_addr, incarnation, .. }) => Report {
                id,
                incarnation,
                addresses: Addresses { raft_addr, http_addr },
                cluster: None,
                has_state: true,
            },
            None => self.adopted(id, address).await?,
        };
        self.fulfil(ChangeRequest::Add { node, stays_learner, by_operator: true, replaces: None }).await?;
        self.catch_up().await.map_err(|error| outcome_unknown(error.message()))?;
        Ok(changed)
    }

    /// The node at an address, once it belongs to this cluster.
    async fn adopted(&self, expected: NodeId, address: &str) -> Result<Report> {
        let mut node = self.one_that_belongs(expected, address).await?;
        if let Some(theirs) = node.cluster.as_ref().filter(|theirs| *theirs.cluster_id != *self.cluster_id) {
            return Err(conflict(format!(
                "node {expected} belongs to cluster {} and has its records: start it on an empty data directory",
                theirs.cluster_id
            )));
        }
        // What it is told to be reached at counts, not what it thinks.
        node.addresses.raft_addr = address.into();
        Ok(node)
    }

    /// What the node at an address says of itself once it belongs to a cluster: to this one, if it belonged to none. It
    /// may be started anew meanwhile, on an empty directory; its newest word counts.
    async fn one_that_belongs(&self, expected: NodeId, address: &str) -> Result<Report> {
        let (give_up, mut adopted) = (Instant::now() + ADOPTION_PATIENCE, None);
        loop {
            let node = self.who_is_at(expected, address).await?;
            if node.cluster.is_some() {
                return Ok(node);
            }
            if Instant::now() >= give_up {
                let why = format!("timed out waiting for node {expected} to join this cluster");
                return Err(Error::new(Code::Unavailable, why).retry_after(Duration::from_secs(1)));
            }
            match adopted == Some(node.incarnation) {
                // Earlier versions say yes before they have done it.
                true => sleep(PAUSE).await,
                false => self.adopt(expected, address).await?,
            }
            adopted = Some(node.incarnation);
        }
    }

    /// What the node at an address says of itself, which has to be the one expected.
    pub(super) async fn who_is_at(&self, expected: NodeId, address: &str) -> Result<Report> {
        let who =
            ask(&*self.network, base::env::ANYBODY, address, &ControlRequest::Who, ANSWER_PATIENCE).await;
        let who = who.map_err(|Unanswered { error, objection, .. }| match objection {
            Some(Objection::Cluster) => conflict(format!(
                "node {expected} has records of its own: start it on an empty data directory ({})",
                error.message()
            )),
            Some(_) => conflict(format!("node {expected} was not added: {}", error.message())),
            None => error,
        })?;
        match who {
            ControlReply::Me(node) if node.id == expected => Ok(node),
            ControlReply::Me(node) => {
                Err(conflict(format!("the node at {address} is node {}, not {expected}", node.id)))
            }
            _ => Err(unexpected(address)),
        }
    }

    /// Makes a node this cluster's that belongs to none. It says yes when its data directory says so.
    async fn adopt(&self, id: NodeId, address: &str) -> Result<()> {
        if !self.stay.stay() {
            let why = "this node is itself joining another cluster";
            return Err(Error::new(Code::Unavailable, why).retry_after(Duration::from_secs(1)));
        }
        let question = ControlRequest::Adopt { cluster_id: self.cluster_id.to_string() };
        match ask(&*self.network, id, address, &question, ADOPTION_PATIENCE).await? {
            ControlReply::Done => Ok(()),
            ControlReply::Refused { retry, why } => {
                // Without an answer the node may have become this cluster's.
                self.stay.stay_no_longer();
                Err(match retry {
                    true => Error::new(Code::Unavailable, why).retry_after(Duration::from_secs(1)),
                    false => conflict(why),
                })
            }
            ControlReply::Me(_) | ControlReply::NotLed(_) => Err(unexpected(address)),
        }
    }

    /// Whether a member answers where the cluster has written down that it is.
    pub async fn is_where_it_was(&self, id: NodeId) -> bool {
        let Some(address) = self.address(id) else { return false };
        id == self.me || self.who_is_at(id, &address).await.is_ok()
    }

    /// Takes a member out. Whether there was anything to do: it may have left before.
    ///
    /// # Errors
    /// [`Code::NotFound`] when nobody ever had the id; those of [`Admin::fulfil`].
    pub async fn remove(&self, id: NodeId) -> Result<bool> {
        if !self.is_member(id) {
            // This member may have yet to hear of it.
            self.catch_up().await?;
        }
        match (self.is_member(id), self.consensus.was_removed(id)) {
            (true, _) => self.fulfil(ChangeRequest::Remove(vec![id])).await.map(|()| true),
            (false, true) => Ok(false),
            (false, false) => Err(Error::new(
                Code::NotFound,
                format!("node {id} is not a member of this cluster, and never was"),
            )),
        }
    }

    /// Gives a member a vote, and changes no other member. Whether there was anything to do.
    ///
    /// # Errors
    /// [`Code::Conflict`] for a node that is no member, is down or lags; those of [`Admin::fulfil`].
    pub async fn promote(&self, id: NodeId) -> Result<bool> {
        let request = match is_planted(self.consensus.sabotage().promote_by_list) {
            true => ChangeRequest::Voters([self.consensus.positions().voters, vec![id]].concat()),
            false => ChangeRequest::Promote(id),
        };
        self.try_to_catch_up().await;
        let changed = !self.consensus.positions().is_committed_voter(id);
        self.fulfil(request).await?;
        self.try_to_catch_up().await;
        Ok(changed)
    }

    /// Whether a node is a member that votes.
    #[must_use]
    pub fn votes(&self, id: NodeId) -> bool {
        self.consensus.positions().voters.contains(&id)
    }

    /// Whether a node is a member that never votes by itself.
    #[must_use]
    pub fn stays_learner(&self, id: NodeId) -> bool {
        self.consensus.member(id).is_some_and(|member| member.stays_learner) && !self.votes(id)
    }

    /// Whether a node leads, by what is known here.
    #[must_use]
    pub fn leads(&self, id: NodeId) -> bool {
        self.consensus.leader().is_some_and(|(leader, _)| leader == id)
    }

    /// Whether these are the voters, in any order.
    #[must_use]
    pub fn are_the_voters(&self, ids: &[NodeId]) -> bool {
        BTreeSet::from_iter(ids) == BTreeSet::from_iter(&self.consensus.positions().voters)
    }

    /// Where other members reach one.
    #[must_use]
    pub fn address(&self, id: NodeId) -> Option<String> {
        self.consensus.member(id).map(|member| member.raft_addr)
    }

    /// Whether a node is a member.
    #[must_use]
    pub fn is_member(&self, id: NodeId) -> bool {
        self.consensus.member(id).is_some()
    }

    /// Waits until a member's promotion is known here to be committed, or for so long; whether it is.
    pub async fn votes_within(&self, id: NodeId, patience: Duration) -> bool {
        let give_up = Instant::now() + patience;
        loop {
            if self.consensus.positions().is_committed_voter(id) {
                return true;
            }
            if Instant::now() >= give_up {
                return false;
            }
            sleep(PAUSE).await;
        }
    }

    /// Fulfils a wish, here or by the leader.
    ///
    /// # Errors
    /// [`Code::NoQuorum`] when no leader is found; [`Code::Conflict`] when it cannot be fulfilled as things are;
    /// [`Code::NotFound`] for a member that there is not; [`Code::OutcomeUnknown`] when a leader may have begun the change.
    pub async fn fulfil(&self, change_request: ChangeRequest) -> Result<()> {
        let mut give_up = Instant::now() + self.patience;
        // Why an attempt may have changed the cluster, and whether a leader's successor has been given its own time.
        let (mut doubt, mut is_extended) = (None, false);
        loop {
            let (leader, mut is_unsent) = (self.consensus.leader(), false);
            let told = match &leader {
                None => ControlReply::NotLed(None),
                Some((leader, _)) if *leader == self.me => self.answer(change_request.clone()).await,
                Some((leader, member)) => {
                    let question = ControlRequest::Change(change_request.clone());
                    let reply =
                        ask(&*self.network, *leader, &member.raft_addr, &question, self.patience).await;
                    reply.unwrap_or_else(|unanswered| {
                        is_unsent = unanswered.is_unsent;
                        ControlReply::refused(&unanswered.error)
                    })
                }
            };
            let why = match told {
                ControlReply::Done => return Ok(()),
                ControlReply::Me(_) => return Err(unexpected("the leader's address")),
                ControlReply::Refused { retry: false, why } => return Err(conflict(why)),
                ControlReply::Refused { why, .. } if is_unsent => why,
                ControlReply::Refused { why, .. } => doubt.insert(why).clone(),
                ControlReply::NotLed(_) => "no leader is known".to_owned(),
            };
            // Only a removal shows for certain here: this member's view of voters and leader may be stale or not committed.
            if let ChangeRequest::Remove(ids) = &change_request
                && doubt.is_some()
                && ids.iter().all(|id| self.consensus.was_removed(*id))
            {
                return Ok(());
            }
            if Instant::now() >= give_up {
                let has_successor = self.consensus.leader().is_some_and(|now| Some(now) != leader);
                if !has_successor || std::mem::replace(&mut is_extended, true) {
                    return Err(doubt.map_or_else(|| no_leader(&why), |why| outcome_unknown(&why)));
                }
                give_up = Instant::now() + self.patience;
            }
            sleep(PAUSE).await;
        }
    }

    /// Waits until this member knows of every change that was committed before the call.
    async fn catch_up(&self) -> Result<()> {
        self.consensus.read_barrier(Consistency::Linearizable).await
    }

    /// As [`Admin::catch_up`], where only the list of members in the answer depends on it.
    async fn try_to_catch_up(&self) {
        let _ = timeout(CATCH_UP_TIMEOUT, self.catch_up()).await;
    }
}

/// What a node that has left is told wherever it asks.
#[must_use]
pub fn was_removed(id: NodeId) -> String {
    format!(
        "node {id} was removed from this cluster, and its id cannot be reused: start it with --rejoin and a new --node-id"
    )
}

pub(super) fn conflict(why: String) -> Error {
    Error::new(Code::Conflict, why)
}

fn no_leader(why: &str) -> Error {
    Error::new(Code::NoQuorum, format!("the cluster was not changed: {why}"))
        .retry_after(Duration::from_millis(500))
}

fn outcome_unknown(why: &str) -> Error {
    let what = format!(
        "the cluster may or may not have been changed: {why}; check with `scribe cluster-status`, or repeat the request, which is safe"
    );
    Error::new(Code::OutcomeUnknown, what)
}

fn unexpected(address: &str) -> Error {
    Error::new(
        Code::Unavailable,
        format!("unexpected response from the node at {address}: it may run a different version"),
    )
}
