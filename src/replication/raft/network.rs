//! Raft's messages to other members, through the node's [`Network`] seam.

use std::{
    collections::BTreeSet,
    future::{Future, ready},
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use base::env::{Lane, Network};
use futures_util::{Stream, future::BoxFuture, stream::BoxStream};
use openraft::{
    OptionalSend, RaftMetrics, RaftNetworkFactory, RaftNetworkV2,
    alias::WatchReceiverOf,
    async_runtime::watch::WatchReceiver,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, RPCTypes},
    raft::{
        AppendEntriesRequest, AppendError, ConflictHint, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use types::NodeId;

use super::{
    LogId, Member, Sabotage, TypeConfig, Vote,
    appends::{self, Answer},
    catch_up::{self, CatchUp},
    follower_acks::{FollowerAcks, Moment},
    round_trips::RoundTrips,
    rpc::{Appended, Reply, Request},
    state_machine::Boundary,
    tie_break::TieBreak,
    unheard::Unheard,
    window::Window,
};

type Snapshot = openraft::alias::SnapshotOf<TypeConfig, Boundary>;

/// Makes the connection to a member.
pub struct Peers {
    /// The way to all of them.
    pub network: Arc<dyn Network>,
    /// This member.
    pub me: NodeId,
    /// What the running consensus says of itself, once it runs.
    pub metrics: Arc<OnceLock<Metrics>>,
    /// Where it is noted who has answered.
    pub acks: Arc<FollowerAcks>,
    /// Whether this leader has anything to say.
    pub unheard: Arc<Unheard>,
    /// Where pre-votes are noted.
    pub ties: Arc<TieBreak>,
    /// How far away they are.
    pub round_trips: Arc<RoundTrips>,
    /// Planted bugs.
    pub sabotage: Sabotage,
}

/// See [`Peers::metrics`].
pub type Metrics = WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>;

/// The connection to one member.
pub struct Peer {
    network: Arc<dyn Network>,
    me: NodeId,
    id: NodeId,
    /// Where it was reached when openraft began to talk with it: it keeps this for as long as the leader leads.
    address: String,
    /// Whether it has sent entries. Openraft makes one of these to replicate and one to send heartbeats; what the
    /// first says without entries is about those before it, and must not overtake them.
    pub(super) sends_entries: bool,
    /// Outlives a stream of appends, so that the next one begins at the measured rate.
    pub(super) window: Window,
    pub(super) sabotage: Sabotage,
    metrics: Arc<OnceLock<Metrics>>,
    acks: Arc<FollowerAcks>,
    unheard: Arc<Unheard>,
    ties: Arc<TieBreak>,
    round_trips: Arc<RoundTrips>,
}

impl Peer {
    /// Where it is reached now, by the newest membership.
    fn address(&self) -> String {
        let newest = self.metrics.get().map(|metrics| catch_up::address_of(metrics, self.id));
        newest.filter(|address| !address.is_empty()).unwrap_or_else(|| self.address.clone())
    }

    /// Puts a request on its way at once, behind those before it on its lane; what is returned waits for the
    /// answer, for so long after it is first polled.
    fn send(
        &self,
        lane: Lane,
        request: Request,
        action: RPCTypes,
        patience: Duration,
    ) -> BoxFuture<'static, Result<Reply, RPCError<TypeConfig>>> {
        let answer = match request.encode() {
            Ok(bytes) => self.network.call(self.id, &self.address(), lane, bytes),
            Err(error) => Box::pin(async { Err(io::Error::other(error)) }),
        };
        let (me, target) = (self.me, self.id);
        Box::pin(async move {
            match tokio::time::timeout(patience, answer).await {
                Ok(Ok(reply)) => Ok(Reply::decode(&reply).map_err(|error| NetworkError::new(&error))?),
                // Not worth trying again at once: back off.
                Ok(Err(error)) if error.kind() == io::ErrorKind::NotConnected => {
                    Err(Unreachable::new(&error).into())
                }
                Ok(Err(error)) => Err(NetworkError::new(&error).into()),
                Err(_) => Err(Timeout { action, id: me, target, timeout: patience }.into()),
            }
        })
    }

    pub(super) fn round_trip(&self) -> Duration {
        self.round_trips.to(self.id)
    }

    /// Whether the member has told this leader that it has the entry before those of `append`.
    pub(super) fn has_confirmed(&self, append: &AppendEntriesRequest<TypeConfig>) -> bool {
        let term = append.vote.leader_id.term;
        append.prev_log_id.is_none_or(|previous| self.acks.has_kept(self.id, term, previous.index))
    }

    /// An append on its way, and what its answer means to openraft.
    pub(super) fn send_append(
        &self,
        append: AppendEntriesRequest<TypeConfig>,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        let (previous, last) = (append.prev_log_id, append.entries.last().map(|entry| entry.log_id));
        let lane = if self.sends_entries { Lane::Append } else { Lane::Urgent };
        let (id, term, acks) = (self.id, append.vote.leader_id.term, self.acks.clone());
        if self.metrics.get().is_some_and(|metrics| self.unheard.is_silent(term, &configs_in(metrics))) {
            let why = "this leader cannot reach a quorum; pausing heartbeats so that the other members can elect a new leader";
            return Box::pin(ready(Err(Unreachable::from_string(why).into())));
        }
        let unheard = self.unheard.clone();
        // Before anybody can answer the request.
        let sent = acks.now();
        let answer = self.send(lane, Request::Append(append), RPCTypes::AppendEntries, patience);
        Box::pin(async move {
            let Reply::Append { appended: reply, lease } = answer.await? else { return Err(unexpected(id)) };
            unheard.note_answer(id, term);
            if !matches!(reply, Appended::HigherVote(_)) {
                acks.note(id, term, sent);
            }
            if let Some(lease) = lease {
                acks.note_lease(id, term, sent, lease);
            }
            check_kept(&acks, id, term, sent, &reply, (previous, last))?;
            Ok(match reply {
                Appended::All => Ok(last.or(previous)),
                Appended::UpTo(kept) => Ok(kept),
                Appended::Conflict(hint) => Err(AppendError::Conflict {
                    log_id: previous.ok_or_else(|| unexpected(id))?,
                    hint: (!hint.is_empty()).then(|| ConflictHint::new(hint)),
                }),
                Appended::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
            })
        })
    }
}

/// Notes what a follower has taken, and takes for no answer that it lacks what it had: openraft counts on followers that
/// forget nothing, and a leader must not come to harm by one whose directory was taken back to an older state. What that
/// follower says it has counts no more while this leader leads.
fn check_kept(
    acks: &FollowerAcks,
    id: NodeId,
    term: u64,
    sent: Moment,
    reply: &Appended,
    (previous, last): (Option<LogId>, Option<LogId>),
) -> Result<(), RPCError<TypeConfig>> {
    let kept = match reply {
        Appended::All => last.or(previous),
        Appended::UpTo(up_to) => *up_to,
        Appended::HigherVote(_) => None,
        Appended::Conflict(_) => {
            let lost = previous.filter(|previous| acks.has_kept(id, term, previous.index));
            let Some(lost) = lost else { return Ok(()) };
            let why = format!(
                "member {id} lacks entry {}, which it had acknowledged: its directory was rolled back to an older \
                 state. Remove the member, then start it with --rejoin and a new --node-id",
                lost.index
            );
            if acks.is_first_loss(id) {
                base::error!("{why}");
            }
            return Err(Unreachable::from_string(why).into());
        }
    };
    if let Some(kept) = kept {
        acks.note_kept(id, term, sent, kept.index);
    }
    Ok(())
}

/// The sets of voters of which a leader needs a majority each.
fn configs_in(metrics: &Metrics) -> Vec<BTreeSet<NodeId>> {
    metrics.borrow_watched().membership_config.membership().get_joint_config().clone()
}

fn unexpected(id: NodeId) -> RPCError<TypeConfig> {
    let why = format!("unexpected response from member {id}");
    NetworkError::new(&io::Error::new(io::ErrorKind::InvalidData, why)).into()
}

impl RaftNetworkFactory<TypeConfig> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: NodeId, member: &Member) -> Peer {
        Peer {
            network: self.network.clone(),
            me: self.me,
            id: target,
            address: member.raft_addr.clone(),
            sends_entries: false,
            window: appends::first_window(),
            sabotage: self.sabotage,
            metrics: self.metrics.clone(),
            acks: self.acks.clone(),
            unheard: self.unheard.clone(),
            ties: self.ties.clone(),
            round_trips: self.round_trips.clone(),
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = Boundary;

    async fn append_entries(&mut self, rpc: AppendEntriesRequest<TypeConfig>, option: RPCOption) -> Answer {
        self.sends_entries = true;
        self.send_append(rpc, option.hard_ttl()).await
    }

    /// Sends appends as they come, many on their way at once, and gives their answers in the same order.
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Answer>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(ready(Ok(appends::answers(self, input, option.hard_ttl()))))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = if rpc.leadership_transfer_from.is_some() {
            Request::TransferVote(rpc)
        } else {
            Request::Vote(rpc)
        };
        match self.send(Lane::Urgent, request, RPCTypes::Vote, option.hard_ttl()).await? {
            Reply::Vote(reply) => Ok(reply),
            _ => Err(unexpected(self.id)),
        }
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ties.note_sent(self.id, (rpc.vote.leader_id.term, rpc.last_log_id), option.hard_ttl());
        let reply = self.send(Lane::Urgent, Request::PreVote(rpc), RPCTypes::Vote, option.hard_ttl()).await;
        self.ties.note_answer(self.id);
        match reply? {
            Reply::Vote(reply) => Ok(reply),
            _ => Err(unexpected(self.id)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = Request::TransferLeader(request);
        match self.send(Lane::Urgent, request, RPCTypes::TransferLeader, option.hard_ttl()).await? {
            Reply::TransferLeader(Ok(())) => Ok(Ok(())),
            Reply::TransferLeader(Err(why)) => Err(NetworkError::new(&io::Error::other(why)).into()),
            _ => Err(unexpected(self.id)),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let address =
            self.metrics.get().map(|metrics| catch_up::address_of(metrics, self.me)).unwrap_or_default();
        let ask = Request::CatchUp(CatchUp { vote, boundary: snapshot.snapshot.log, address });
        let answer = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            answer = self.send(Lane::Urgent, ask, RPCTypes::InstallSnapshot, option.hard_ttl()) => answer,
        };
        let standing = answer.and_then(|reply| match reply {
            Reply::CatchUp(standing) => Ok(standing),
            _ => Err(unexpected(self.id)),
        });
        catch_up::to_response(vote, standing)
    }
}
