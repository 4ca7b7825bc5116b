//! Raft's messages to other members, through the node's [`Network`] seam.

use std::{
    collections::BTreeSet,
    future::{Future, ready},
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use base::env::{Lane, Network};
use futures_util::{FutureExt, Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use openraft::{
    EntryPayload, OptionalSend, RaftMetrics, RaftNetworkFactory, RaftNetworkV2,
    alias::WatchReceiverOf,
    async_runtime::watch::WatchReceiver,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, RPCTypes},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use proof::types::NodeId;
use tokio::sync::Semaphore;

use super::{
    LogId, Member, Payload, TypeConfig, Vote,
    catch_up::{self, CatchUp},
    commit_news::coalesced,
    follower_acks::{FollowerAcks, Moment},
    round_trips::{NEAR, RoundTrips},
    rpc::{Reply, Request},
    state_machine::Boundary,
    tie_break::TieBreak,
    unheard::Unheard,
};

type Snapshot = openraft::alias::SnapshotOf<TypeConfig, Boundary>;

type Answers<'s> = BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>;

/// The window of appends to one member that are on their way at once, in slots of [`SLOT_BYTES`]: what fills a long cable
/// and a disk queue, and no more, since each append holds its entries in memory.
const WINDOW_SLOTS: usize = 128;
const SLOT_BYTES: u64 = 256 << 10;

/// No append takes more slots, so eight always fit.
const APPEND_SLOTS_MAX: u32 = 16;

/// The slots that an append takes. A near member gets eight appends of any size: if it is slow, fewer and larger ones help it.
fn slots_of(bytes: u64, round_trip: Duration) -> u32 {
    match round_trip < NEAR {
        true => APPEND_SLOTS_MAX,
        false => bytes.div_ceil(SLOT_BYTES).clamp(1, APPEND_SLOTS_MAX.into()) as u32,
    }
}

/// An append with entries is not given up sooner: the other's disk may have a slow moment, and sending the same
/// again would not help it.
const APPEND_PATIENCE_MIN: Duration = Duration::from_secs(5);

/// Slower than any cable or disk that is worth waiting for.
const BYTES_PER_SECOND_MIN: u64 = 4 << 20;

fn time_of(bytes: u64) -> Duration {
    Duration::from_millis(bytes * 1_000 / BYTES_PER_SECOND_MIN)
}

fn payload_bytes(append: &AppendEntriesRequest<TypeConfig>) -> u64 {
    let bytes = |payload: &Payload| match payload {
        EntryPayload::Normal(proposal) => proposal.bytes.len() as u64,
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    };
    append.entries.iter().map(|entry| bytes(&entry.payload)).sum()
}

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
    sends_entries: bool,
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
    /// answer, for so long.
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

    /// An append on its way, and what its answer means to openraft.
    fn send_append(
        &mut self,
        append: AppendEntriesRequest<TypeConfig>,
        patience: Duration,
    ) -> BoxFuture<'static, Appended> {
        let (previous, last) = (append.prev_log_id, append.entries.last().map(|entry| entry.log_id));
        self.sends_entries |= !append.entries.is_empty();
        let lane = if self.sends_entries { Lane::Append } else { Lane::Urgent };
        let (id, term, acks) = (self.id, append.vote.leader_id.term, self.acks.clone());
        if self.metrics.get().is_some_and(|metrics| self.unheard.is_silent(term, &configs_in(metrics))) {
            let why =
                "no quorum answers this leader: it is silent, so that those who hear it may elect another";
            return Box::pin(ready(Err(Unreachable::from_string(why).into())));
        }
        let unheard = self.unheard.clone();
        // Before anybody can answer the request.
        let sent = acks.now();
        let answer = self.send(lane, Request::Append(append), RPCTypes::AppendEntries, patience);
        Box::pin(async move {
            match answer.await? {
                Reply::Append(reply) => {
                    unheard.note_answer(id, term);
                    if !matches!(reply, AppendEntriesResponse::HigherVote(_)) {
                        acks.note(id, term, sent);
                    }
                    let is_whole = match &reply {
                        AppendEntriesResponse::PartialSuccess(up_to) => *up_to == last,
                        _ => true,
                    };
                    check_kept(&acks, id, term, sent, &reply, (previous, last))?;
                    Ok((reply.into_stream_result(previous, last.or(previous)), is_whole))
                }
                _ => Err(unexpected(id)),
            }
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
    reply: &AppendEntriesResponse<TypeConfig>,
    (previous, last): (Option<LogId>, Option<LogId>),
) -> Result<(), RPCError<TypeConfig>> {
    let kept = match reply {
        AppendEntriesResponse::Success => last.or(previous),
        AppendEntriesResponse::PartialSuccess(up_to) => *up_to,
        AppendEntriesResponse::HigherVote(_) => None,
        AppendEntriesResponse::Conflict => {
            let lost = previous.filter(|previous| acks.has_kept(id, term, previous.index));
            let Some(lost) = lost else { return Ok(()) };
            let why = format!(
                "member {id} lacks entry {}, which it had said to have: its directory was taken back to an older state; \
                 remove it, and let it come back with --rejoin and a new --node-id",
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

/// The answer to one append, and whether all of it was taken.
type Appended = Result<(StreamAppendResult<TypeConfig>, bool), RPCError<TypeConfig>>;

fn unexpected(id: NodeId) -> RPCError<TypeConfig> {
    let why = format!("member {id} answered another question");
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

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let (patience, sent) = (option.hard_ttl(), self.acks.now());
        let (term, ends) = (rpc.vote.leader_id.term, (rpc.prev_log_id, rpc.entries.last().map(|e| e.log_id)));
        match self.send(Lane::Append, Request::Append(rpc), RPCTypes::AppendEntries, patience).await? {
            Reply::Append(reply) => {
                check_kept(&self.acks, self.id, term, sent, &reply, ends)?;
                Ok(reply)
            }
            _ => Err(unexpected(self.id)),
        }
    }

    /// Sends appends as they come, many on their way at once, and gives their answers in the same order.
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let (id, acks) = (self.id, self.acks.clone());
        let (window, round_trips) = (Arc::new(Semaphore::new(WINDOW_SLOTS)), self.round_trips.clone());
        let appends = coalesced(input, |append| !append.entries.is_empty()).then(move |append| {
            let slots = slots_of(payload_bytes(&append), round_trips.to(id));
            window.clone().acquire_many_owned(slots).map(move |slots| (append, slots))
        });
        let appends = appends.map(move |(append, slots)| {
            // A late heartbeat is of no use; entries, and what queues behind them, take what cable and disk need.
            let patience = match append.entries.is_empty() && !self.sends_entries {
                true => option.hard_ttl(),
                false => option.hard_ttl().max(APPEND_PATIENCE_MIN) + time_of(payload_bytes(&append)),
            };
            self.send_append(append, patience).map(move |answer| (answer, slots))
        });
        let answers = appends.buffered(WINDOW_SLOTS).map(|(answer, _slots)| answer);
        // Behind a conflict, an error or half an append nothing else is of use.
        let answers = answers.scan(true, move |goes_on, answer| {
            let before = std::mem::replace(goes_on, matches!(answer, Ok((Ok(_), true))));
            let answer = answer.and_then(|(result, _)| match &result {
                // A member of an older version may look at this append before it has taken those ahead of it, which it
                // has answered since. openraft would take it for one whose log was taken back, and panic.
                Err(StreamAppendError::Conflict(lacks)) if acks.keeps(id, lacks.index) => {
                    Err(Unreachable::from_string("an append was answered before those ahead of it").into())
                }
                _ => Ok(result),
            });
            ready(before.then_some(answer))
        });
        Box::pin(ready(Ok(Box::pin(answers) as Answers<'s>)))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.send(Lane::Urgent, Request::Vote(rpc), RPCTypes::Vote, option.hard_ttl()).await? {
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
