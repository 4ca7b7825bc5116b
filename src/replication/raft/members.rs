//! Who belongs to the group: its members, and the ways to change them.
//!
//! Takes changes on the member that leads and makes them entries of the log; openraft takes a group through a joint
//! membership unless all old and new quorums overlap (Ongaro's thesis, section 4.3).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use openraft::{
    ChangeMembers,
    async_runtime::watch::WatchReceiver,
    errors::{ClientWriteError, RaftError},
    raft::Precondition,
};
use store::state::boundary::Boundary;
use tokio::time::{Instant, sleep};
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use super::{Consensus, Refusal, TypeConfig, codec, error_text};

/// One member: where it is reached, and what it is there for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Node traffic.
    pub raft_addr: String,
    /// Clients.
    pub http_addr: String,
    /// Which of the directories with its id it is, so that another one that claims the id is known; 0 = not known.
    pub incarnation: u64,
    /// Whether it never becomes a voter: it serves reads.
    pub stays_learner: bool,
}

/// A change of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a member that does not vote, or writes down that one is reached elsewhere.
    Add(NodeId, Member),
    /// Makes these members voters, beside those that are.
    Promote(BTreeSet<NodeId>),
    /// Makes these members the voters, and no others; who does not vote any more leaves.
    Replace(BTreeSet<NodeId>),
    /// Takes members out.
    Remove(BTreeSet<NodeId>),
    /// Takes a member out that does not vote and adds another, in one entry.
    SwapLearner {
        /// Who leaves.
        old: NodeId,
        /// Who comes.
        new: (NodeId, Member),
    },
}

/// The committed membership, as a leader with a quorum has just seen it. A change that is decided on it is made only if the
/// membership is still this one.
#[derive(Clone, Debug)]
pub struct Settled {
    /// All members.
    pub members: BTreeMap<NodeId, Member>,
    /// Those that vote.
    pub voters: BTreeSet<NodeId>,
    preconditions: [Precondition<TypeConfig>; 2],
}

impl Settled {
    /// Whether a node is a member that gets no vote unless it is promoted.
    #[must_use]
    pub fn is_read_replica(&self, id: NodeId) -> bool {
        !self.voters.contains(&id) && self.members.get(&id).is_some_and(|member| member.stays_learner)
    }
}

/// The members that a segment's boundary names, for whoever needs them before consensus runs.
///
/// # Errors
/// [`Code::Corrupt`] when it names none.
pub fn members_in(boundary: &Boundary) -> Result<BTreeMap<NodeId, Member>> {
    let (membership, _) = codec::decode_stored_membership(&boundary.membership)?;
    Ok(membership.membership().nodes().map(|(id, member)| (*id, member.clone())).collect())
}

/// Entries that an heir may lack: nothing new is proposed meanwhile, so it has them soon.
pub const HEIR_BEHIND_MAX: u64 = 64;

/// How long a transfer waits for the entries in flight.
const DRAIN_MAX: Duration = Duration::from_secs(1);

/// Between two looks whether leadership has passed.
const PAUSE: Duration = Duration::from_millis(5);

impl Consensus {
    /// Makes a change that depends on no earlier look at the members, and waits until it is in force.
    ///
    /// # Errors
    /// Who leads, where this member does not; what the outcome is unknown for.
    pub async fn change(&self, change: Change) -> std::result::Result<(), Refusal> {
        self.change_from(&self.settled().await?, change).await
    }

    /// Confirms that this member leads, and waits until no change of the members is in progress.
    ///
    /// # Errors
    /// Who leads, where this member does not or cannot commit. The request has changed nothing then.
    pub async fn settled(&self) -> std::result::Result<Settled, Refusal> {
        let (still_leads, give_up) = (self.confirmed_lead().await?, Instant::now() + self.patience);
        self.finish_what_was_begun().await;
        while self.raft.is_leader() && Instant::now() < give_up {
            let committed = {
                let metrics = self.raft.metrics();
                let metrics = metrics.borrow_watched();
                let is_committed = metrics.membership_config == metrics.committed_membership_config;
                is_committed.then(|| metrics.membership_config.clone())
            };
            let Some(stored) = committed.filter(|stored| stored.membership().get_joint_config().len() == 1)
            else {
                sleep(PAUSE).await;
                continue;
            };
            let voters = BTreeSet::from_iter(stored.voter_ids());
            // A leader that has been taken out leads until it has told the others. openraft's core does not survive a change
            // that is given to it then.
            if !voters.contains(&self.me) {
                break;
            }
            let members = stored.nodes().map(|(id, member)| (*id, member.clone())).collect();
            let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *stored.log_id() };
            return Ok(Settled { members, voters, preconditions: [still_leads, unchanged] });
        }
        Err(Refusal::NotLeader { leader: None })
    }

    /// Makes a change if the membership is still `settled`, and waits until the change is in force.
    ///
    /// # Errors
    /// As [`Consensus::change`].
    pub async fn change_from(&self, settled: &Settled, change: Change) -> std::result::Result<(), Refusal> {
        let (changes, keeps_who_leaves) = match change {
            Change::Add(id, member) if settled.members.contains_key(&id) => {
                (ChangeMembers::SetNodes(BTreeMap::from([(id, member)])), true)
            }
            Change::Add(id, member) => (ChangeMembers::AddNodes(BTreeMap::from([(id, member)])), true),
            Change::Promote(ids) => (ChangeMembers::AddVoterIds(ids), true),
            Change::Replace(ids) => (ChangeMembers::ReplaceAllVoters(ids), false),
            Change::Remove(ids) => match &ids & &settled.voters {
                voters if voters.is_empty() => (ChangeMembers::RemoveNodes(ids), false),
                voters => (ChangeMembers::RemoveVoters(voters), false),
            },
            Change::SwapLearner { old, new } => {
                let both = [ChangeMembers::RemoveNodes([old].into()), ChangeMembers::AddNodes([new].into())];
                (ChangeMembers::Batch(both.into()), true)
            }
        };
        let result =
            self.raft.change_membership_if(changes, keeps_who_leaves, settled.preconditions.clone()).await;
        result.map(drop).map_err(|error| match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
                Refusal::NotLeader { leader: forward.leader_id }
            }
            other => Refusal::Unknown(error_text::of_change(&other)),
        })
    }

    /// Waits until this leader has applied an entry of its own term; what holds as long as it leads in that term.
    ///
    /// A leader that was lost between the two steps of a change may have the second one in its log. Whoever follows it
    /// and changes the voters back in one step would commit by a quorum that shares nobody with that leader's. An entry of
    /// the new term on a quorum of both keeps the lost leader from being elected (Ongaro, "bug in single-server membership
    /// changes", 2015). openraft refuses a change before that.
    pub(super) async fn confirmed_lead(&self) -> std::result::Result<Precondition<TypeConfig>, Refusal> {
        let index = self.reads.get_as_leader().await.map_err(|leader| Refusal::NotLeader { leader })?;
        // Nothing was proposed.
        self.wait_applied(index).await.map_err(|_| Refusal::NotLeader { leader: None })?;
        Ok(Precondition::CommittedLeaderId { committed_leader_id: index.leader_id })
    }

    /// A member by its id.
    #[must_use]
    pub fn member(&self, id: NodeId) -> Option<Member> {
        super::member(&self.raft, id)
    }

    /// Whether a member answers what this leader sends from now on, heartbeats at least.
    pub async fn answers(&self, id: NodeId) -> bool {
        id == self.me || self.acks.wait_for(id, self.silence_max).await
    }

    /// Whether a member has the log up to this entry now: it says so to what this leader sends from now on. What it has
    /// said before may be lost.
    pub async fn still_has(&self, id: NodeId, index: u64) -> bool {
        self.acks.wait_kept(id, index, self.silence_max).await
    }

    /// Hands leadership to another voter and waits until it leads.
    ///
    /// # Errors
    /// [`Code::Conflict`] when it does not answer this leader or lags: nothing is changed then. [`Code::NoQuorum`] when it has
    /// not taken leadership within `patience`; then this one may still lead, or yet another.
    pub async fn transfer_leadership(&self, to: NodeId, patience: Duration) -> Result<()> {
        self.transfer(to, patience, false).await
    }

    /// As [`Consensus::transfer_leadership`], if the member has the whole log as soon as nothing new is proposed. One that is still
    /// writing it would refuse to take over, and nobody would lead until the disks had caught up.
    ///
    /// # Errors
    /// Also [`Code::Overloaded`] for such a member; this one then still leads.
    pub async fn transfer_to_faster(&self, to: NodeId, patience: Duration) -> Result<()> {
        self.transfer(to, patience, true).await
    }

    async fn transfer(&self, to: NodeId, patience: Duration, needs_whole_log: bool) -> Result<()> {
        let refused = |why: String| Error::new(Code::NoQuorum, why).retry_after(Duration::from_millis(500));
        if self.is_leader() && !self.answers(to).await {
            let why = format!(
                "member {to} does not answer, so it cannot lead: it is down, cut off or waiting for its disk; the \
                 leader is unchanged"
            );
            return Err(Error::new(Code::Conflict, why));
        }
        if self.is_leader() && !self.is_near_the_end(to).await {
            let why = format!("{}, so it cannot lead: the leader is unchanged", self.describe_lag(to));
            return Err(Error::new(Code::Conflict, why));
        }
        let _transfer = self.succession.begin_transfer();
        self.finish_entries(DRAIN_MAX.min(patience / 2)).await;
        let last = self.positions().proposed.saturating_sub(1);
        if needs_whole_log && self.is_leader() && !self.still_has(to, last).await {
            let why = format!("member {to} cannot keep up with the writes either: the leader is unchanged");
            return Err(Error::new(Code::Overloaded, why));
        }
        let (give_up, term) = (Instant::now() + patience, self.positions().term);
        while self.is_leader() {
            let stopped = |_| refused("consensus has stopped".into());
            self.raft.trigger().transfer_leader(to).await.map_err(stopped)?;
            let next_try = Instant::now() + patience / 4;
            while self.is_leader() && Instant::now() < next_try {
                sleep(PAUSE).await;
            }
            if self.is_leader() && Instant::now() >= give_up {
                return Err(refused(format!("member {to} did not take over as leader")));
            }
        }
        loop {
            match self.leader() {
                Some((leader, _)) if leader == to => return Ok(()),
                Some((leader, _)) if leader != self.me => {
                    return Err(refused(format!("member {leader} became the leader instead of member {to}")));
                }
                // openraft stands for election again when the heir takes too long.
                Some(_) if self.positions().term > term => {
                    return Err(refused(format!("timed out waiting for member {to} to take over as leader")));
                }
                _ if Instant::now() >= give_up => {
                    return Err(refused(format!(
                        "member {to} did not take over as leader, and there is no leader now"
                    )));
                }
                _ => sleep(PAUSE).await,
            }
        }
    }

    /// Waits until the entries in flight are answered. On a slow disk, openraft would answer them only after it has recorded the
    /// next term.
    async fn finish_entries(&self, patience: Duration) {
        let give_up = Instant::now() + patience;
        while self.is_leader() && self.stall().is_none() && Instant::now() < give_up {
            // The metrics lack what was proposed a moment ago.
            sleep(PAUSE).await;
            let positions = self.positions();
            if positions.applied >= positions.proposed {
                return;
            }
        }
    }

    /// Leaves leadership, if it is this member's, to the voter that has most of the log, and to one whose clock is right
    /// rather than to another that has about all of it, too; returns at once where nobody else votes.
    pub async fn hand_over(&self, patience: Duration) {
        if !self.is_leader() {
            return;
        }
        let positions = self.positions();
        let others = positions
            .replicated
            .into_iter()
            .filter(|(id, _)| *id != self.me && positions.voters.contains(id));
        let fitness = |(id, has): &(NodeId, u64)| {
            let has_about_all = has.saturating_add(HEIR_BEHIND_MAX) >= positions.proposed;
            (
                self.is_answered_by(*id),
                has_about_all,
                self.clocks.vouches_for(*id),
                !self.is_last_resort(*id),
                *has,
            )
        };
        let Some((heir, _)) = others.max_by_key(fitness) else { return };
        if let Err(error) = self.transfer_leadership(heir, patience).await {
            base::warn!(%error, heir, "leadership transfer failed; the other members elect a leader once this one has stopped");
        }
    }
}
