//! Changes of the cluster: done here where this member leads, by the leader otherwise.
//!
//! ```text
//! HTTP, joining nodes ─► wish ─► Admin ── this member leads ──► checks ─► raft: membership, leadership
//!                                  └───── another does ─► Lane::Control ─► the same there
//! ```
//!
//! Every wish may be repeated: what holds already is done. A node that is added does not vote until it has caught up
//! ([`promote_who_caught_up`]).

use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

use base::env::Network;
use futures_util::future::join_all;
use proof::{
    error::{Code, Error, Result},
    types::NodeId,
};
use replication::{
    cluster::transport::Objection,
    raft::{Change, Consensus, Consistency, Member, Refusal},
};
use tokio::time::{Instant, sleep};

use super::{
    bootstrap::Report,
    control::{ChangeRequest, ControlReply, ControlRequest, Unanswered, ask},
};

/// How long another node has for an answer.
const ANSWER_PATIENCE: Duration = Duration::from_secs(5);

/// How long a node has to become this cluster's: it may have to stop first, and says itself when that takes too long.
const ADOPTION_PATIENCE: Duration = Duration::from_secs(15);

/// Between two looks for a leader, or at how far a member has come.
const PAUSE: Duration = Duration::from_millis(50);

/// Entries that a member may lack and count as caught up: a fraction of a second of a busy ledger.
const CAUGHT_UP_ENTRIES: u64 = 64;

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
    consensus: Consensus,
    network: Arc<dyn Network>,
    cluster_id: Arc<str>,
    me: NodeId,
    stay: Arc<dyn Stay>,
    patience: Duration,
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
        Self { consensus, network, cluster_id: cluster_id.into(), me, stay, patience }
    }

    /// Adds the node that answers at an address; `expected` is the id it is to have. Whether there was anything to do.
    ///
    /// # Errors
    /// [`Code::Unavailable`] when nobody answers there; [`Code::Conflict`] when it is not the node expected, has a
    /// ledger of its own or another secret, or its id was used before; those of [`Admin::fulfil`].
    pub async fn add(&self, expected: NodeId, address: &str, stays_learner: bool) -> Result<bool> {
        if self.consensus.was_removed(expected) {
            return Err(conflict(was_removed(expected)));
        }
        let known = self.consensus.member(expected);
        if known.is_some_and(|member| member.raft_addr == address || member.http_addr == address) {
            return Ok(false);
        }
        let mut node = self.one_that_belongs(expected, address).await?;
        if let Some(theirs) = node.cluster.as_ref().filter(|theirs| *theirs.cluster_id != *self.cluster_id) {
            return Err(conflict(format!(
                "node {expected} belongs to cluster {} and has its records: start it on an empty data directory",
                theirs.cluster_id
            )));
        }
        // What it is told to be reached at counts, not what it thinks.
        node.addresses.raft_addr = address.into();
        self.fulfil(ChangeRequest::Add { node, stays_learner }).await.map(|()| true)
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
    async fn who_is_at(&self, expected: NodeId, address: &str) -> Result<Report> {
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
            self.consensus.read_barrier(Consistency::Linearizable).await?;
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
            if doubt.is_some() && self.holds(&change_request) {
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

    /// Whether this member can see that a change is in force. New members and voters show before they are committed.
    fn holds(&self, change_request: &ChangeRequest) -> bool {
        match change_request {
            ChangeRequest::Lead(id) => self.leads(*id),
            ChangeRequest::Remove(ids) => ids.iter().all(|id| self.consensus.was_removed(*id)),
            ChangeRequest::Add { .. } | ChangeRequest::Voters(_) => false,
        }
    }

    /// Fulfils a wish if this member leads.
    pub async fn answer(&self, change_request: ChangeRequest) -> ControlReply {
        if !self.consensus.is_leader() {
            return ControlReply::NotLed(self.consensus.positions().leader_id);
        }
        match self.lead(change_request).await {
            Ok(()) => ControlReply::Done,
            Err(Ok(Refusal::NotLeader { leader })) => ControlReply::NotLed(leader),
            Err(Ok(Refusal::Unknown(why))) => ControlReply::Refused { retry: true, why },
            Err(Err(error)) => ControlReply::refused(&error),
        }
    }

    async fn lead(&self, change_request: ChangeRequest) -> std::result::Result<(), Result<Refusal>> {
        let refused = |error| Err(Err(error));
        match change_request {
            ChangeRequest::Add { node, stays_learner } => self.lead_add(node, stays_learner).await,
            ChangeRequest::Remove(ids) => {
                let positions = self.consensus.positions();
                let members: BTreeSet<NodeId> =
                    ids.into_iter().filter(|id| positions.members.contains_key(id)).collect();
                if members.is_empty() {
                    return Ok(());
                }
                if positions.voters.iter().all(|voter| members.contains(voter)) {
                    return refused(conflict(
                        "cannot remove the last voter: a cluster needs at least one".into(),
                    ));
                }
                let stay =
                    positions.voters.iter().copied().filter(|voter| !members.contains(voter)).collect();
                self.check_quorum(&stay).await.map_err(Err)?;
                if members.contains(&self.me) {
                    // The next leader makes the change.
                    let fitness = |voter: &&NodeId| {
                        (self.consensus.is_answered_by(**voter), positions.replicated.get(voter))
                    };
                    let Some(heir) = stay.iter().max_by_key(fitness) else { return Ok(()) };
                    self.consensus.transfer_leadership(*heir, self.patience).await.map_err(Err)?;
                    return Err(Ok(Refusal::NotLeader { leader: Some(*heir) }));
                }
                self.consensus.change(Change::Remove(members)).await.map_err(Ok)
            }
            ChangeRequest::Voters(ids) => {
                let (ids, positions) = (BTreeSet::from_iter(ids), self.consensus.positions());
                if ids.iter().eq(positions.voters.iter()) {
                    return Ok(());
                }
                if let Some(stranger) = ids.iter().find(|id| !positions.members.contains_key(id)) {
                    return refused(conflict(format!("node {stranger} is not a member: add it first")));
                }
                if ids.is_empty() {
                    return refused(conflict("a cluster needs at least one voter".into()));
                }
                self.check_quorum(&ids).await.map_err(Err)?;
                self.consensus.change(Change::Replace(ids)).await.map_err(Ok)
            }
            ChangeRequest::Lead(id) if id == self.me => Ok(()),
            ChangeRequest::Lead(id) if !self.votes(id) => {
                let why = if self.is_member(id) { "does not vote" } else { "is not a member" };
                refused(conflict(format!("node {id} {why}, so it cannot lead")))
            }
            ChangeRequest::Lead(id) => {
                self.consensus.transfer_leadership(id, self.patience).await.map_err(Err)
            }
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

    async fn lead_add(&self, node: Report, stays_learner: bool) -> std::result::Result<(), Result<Refusal>> {
        let Report { id, incarnation, addresses, .. } = node;
        let member = Member {
            raft_addr: addresses.raft_addr,
            http_addr: addresses.http_addr,
            incarnation,
            stays_learner,
        };
        if self.consensus.was_removed(id) {
            return Err(Err(conflict(was_removed(id))));
        }
        match self.consensus.member(id) {
            Some(known) if known.incarnation != 0 && known.incarnation != incarnation => {
                Err(Err(conflict(format!(
                    "node id {id} is taken by the member at {}: start the joining node under a new --node-id",
                    known.raft_addr
                ))))
            }
            // A replica stays one; who votes does not become one by asking again.
            Some(known)
                if (&known.raft_addr, &known.http_addr, known.incarnation)
                    == (&member.raft_addr, &member.http_addr, incarnation) =>
            {
                Ok(())
            }
            Some(known) => {
                let member = Member { stays_learner: known.stays_learner, ..member };
                self.consensus.change(Change::Add(id, member)).await.map_err(Ok)
            }
            None => {
                self.make_room_at(&member.raft_addr, id).await?;
                self.consensus.change(Change::Add(id, member)).await.map_err(Ok)
            }
        }
    }

    /// A member that the new node `id` answers in place of is not there any more: it leaves first, so that the cluster
    /// does not wait for both. That is what becomes of a node whose disk was lost.
    async fn make_room_at(&self, address: &str, id: NodeId) -> std::result::Result<(), Result<Refusal>> {
        let members = self.consensus.positions().members;
        let Some(old) = members.iter().find(|(_, member)| member.raft_addr == address).map(|(old, _)| *old)
        else {
            return Ok(());
        };
        if self.consensus.answers(old).await {
            return Err(Err(conflict(format!(
                "node {id} advertises {address}, which member {old} already uses: set another address \
                 (network.raft_tcp_port, network.advertise_raft_addr)"
            ))));
        }
        base::info!(
            old,
            new = id,
            address,
            "removing a member because a different node now answers at its address"
        );
        self.consensus.change(Change::Remove(BTreeSet::from([old]))).await.map_err(Ok)
    }
}

/// Makes voters of those who have caught up and are no replicas, while this member leads, until its task is ended.
pub async fn promote_who_caught_up(consensus: Consensus) {
    loop {
        sleep(PAUSE * 4).await;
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
        match consensus.change(Change::Promote(ready.clone())).await {
            Ok(()) => base::debug!(?ready, "promoted caught-up members to voters"),
            Err(why) => base::debug!(?why, ?ready, "failed to promote members; retrying"),
        }
    }
}

/// What a node that has left is told wherever it asks.
#[must_use]
pub fn was_removed(id: NodeId) -> String {
    format!(
        "node {id} was removed from this cluster, and its id cannot be reused: start it with --rejoin and a new --node-id"
    )
}

fn conflict(why: String) -> Error {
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
