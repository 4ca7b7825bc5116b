//! What this member answers to the others' Raft messages.
//!
//! Takes requests from the [`Network`] seam's lanes `Urgent` and `Append`, gives them to openraft, and its answers
//! back.
//!
//! A member that is full lets its leader wait with entries, and only with those: it still votes, still hears
//! heartbeats, and the leader's quorum goes on without it.

use std::{fmt, io, sync::Arc};

use base::env::{Lane, Network, PeerHandler};
use openraft::{
    Raft,
    async_runtime::watch::WatchReceiver,
    raft::{AppendEntriesRequest, AppendError},
};
use tokio::sync::watch;

use super::{
    Stall, TypeConfig, Vote,
    catch_up::Behind,
    follower_acks::FollowerAcks,
    lease::Lease,
    read_index::ReadIndex,
    room::{Room, check_log},
    rpc::{Appended, Reply, Request},
    state_machine::{Replica, StateMachine},
    successor::Succession,
    tie_break::TieBreak,
};

/// What every answer may ask.
struct Deps {
    raft: Raft<TypeConfig, StateMachine>,
    reads: ReadIndex,
    behind: Behind,
    replica: Arc<dyn Replica>,
    acks: Arc<FollowerAcks>,
    room: Room,
    gates: Gates,
}

/// What keeps a request from reaching openraft.
pub struct Gates {
    pub lease: Arc<Lease>,
    pub ties: Arc<TieBreak>,
    pub stall: watch::Receiver<Option<Stall>>,
    pub succession: Arc<Succession>,
    /// See [`Replica::needs_segments`].
    pub needs_segments: bool,
}

/// Answers from now on.
pub fn serve(
    network: Arc<dyn Network>,
    raft: &Raft<TypeConfig, StateMachine>,
    reads: &ReadIndex,
    behind: Behind,
    replica: Arc<dyn Replica>,
    acks: Arc<FollowerAcks>,
    gates: Gates,
) {
    let (raft, reads, room) = (raft.clone(), reads.clone(), Room::default());
    let deps = Deps { raft, reads, behind, replica, acks, room, gates };
    let deps = Arc::new(deps);
    network.serve(Lane::Urgent, handler(deps.clone(), Lane::Urgent));
    network.serve(Lane::Append, handler(deps, Lane::Append));
}

/// From now on whoever asks is told to ask again later: consensus is about to stop.
pub fn stop(network: &dyn Network) {
    let stopping: PeerHandler = Arc::new(|_, _| {
        let why = io::Error::new(io::ErrorKind::NotConnected, "this member is stopping");
        Box::pin(std::future::ready(Err(why)))
    });
    network.serve(Lane::Urgent, stopping.clone());
    network.serve(Lane::Append, stopping);
}

fn handler(deps: Arc<Deps>, lane: Lane) -> PeerHandler {
    Arc::new(move |from, request| {
        let deps = deps.clone();
        Box::pin(async move {
            let Deps {
                raft,
                reads,
                behind,
                gates: Gates { lease, ties, stall, succession, needs_segments },
                ..
            } = &*deps;
            // Requests would pile up in memory for as long as the disk hangs. The leader's window bounds the appends that wait.
            if lane == Lane::Urgent {
                check_log(stall)?;
            }
            let may_vote = lease.may_vote();
            let not_yet = || {
                io::Error::new(
                    io::ErrorKind::NotConnected,
                    "this member has granted a leader lease that may still be valid",
                )
            };
            let failed = |error: &dyn fmt::Display| io::Error::other(error.to_string());
            let reply = match Request::decode(&request).map_err(io::Error::other)? {
                Request::TransferVote(mut ask) => {
                    // A leader that hands over has given its own lease up.
                    ask.leadership_transfer_from = deps.handed_over_by(&ask.vote);
                    if !may_vote && ask.leadership_transfer_from.is_none() {
                        return Err(not_yet());
                    }
                    Reply::Vote(raft.vote(ask).await.map_err(|e| failed(&e))?)
                }
                Request::Vote(_) | Request::PreVote(_) if !may_vote => return Err(not_yet()),
                Request::PreVote(ask) if ties.drops(from, (ask.vote.leader_id.term, ask.last_log_id)) => {
                    return Err(io::Error::other("this member is a candidate in the same term"));
                }
                Request::Vote(ask) => Reply::Vote(raft.vote(ask).await.map_err(|e| failed(&e))?),
                Request::PreVote(ask) => Reply::Vote(raft.pre_vote(ask).await.map_err(|e| failed(&e))?),
                Request::Append(mut append) => {
                    // What this member does not know to be committed, it does not apply.
                    append.leader_commit = append.leader_commit.filter(|_| !needs_segments);
                    succession.note_leader(from, append.vote.leader_id.term);
                    // What says nothing new on the lane of entries is about those before it, which may still wait.
                    if lane == Lane::Append {
                        deps.room.wait_for(&append, raft, &*deps.replica, stall).await?;
                    }
                    Reply::Append { appended: deps.append(append).await?, lease: lease.grant() }
                }
                Request::TransferLeader(ask) if *needs_segments && ask.to_node_id() == raft.node_id() => {
                    Reply::TransferLeader(Err("this member is fetching segments".into()))
                }
                Request::TransferLeader(ask) => {
                    let taken = raft.handle_transfer_leader(ask).await.map_err(|e| failed(&e))?;
                    Reply::TransferLeader(taken.map_err(|why| why.to_string()))
                }
                Request::CatchUp(ask) => {
                    let known = raft.metrics().borrow_watched().vote;
                    Reply::CatchUp(behind.answer(known, ask))
                }
                Request::ReadIndex => Reply::ReadIndex(reads.get_as_leader().await.ok()),
            };
            reply.encode().map_err(io::Error::other)
        })
    })
}

impl Deps {
    /// The vote of the leader that hands over to this candidate, if this member follows that leader. A term has one leader,
    /// and its heir stands in the next term.
    fn handed_over_by(&self, candidate: &Vote) -> Option<Vote> {
        let known = self.raft.metrics().borrow_watched().vote;
        (known.committed && known.leader_id.term + 1 == candidate.leader_id.term).then_some(known)
    }

    async fn append(&self, append: AppendEntriesRequest<TypeConfig>) -> io::Result<Appended> {
        let last = append.entries.last().map(|entry| entry.log_id).or(append.prev_log_id);
        let answer =
            self.raft.append_entries(append).await.map_err(|error| io::Error::other(error.to_string()))?;
        let appended = match answer {
            Ok(kept) if kept == last => Appended::All,
            Ok(kept) => Appended::UpTo(kept),
            Err(AppendError::Conflict { hint, .. }) => {
                Appended::Conflict(hint.map(|hint| hint.log_ids).unwrap_or_default())
            }
            Err(AppendError::HigherVote(vote)) => return Ok(Appended::HigherVote(vote)),
        };
        self.acks.note_leader();
        Ok(appended)
    }
}
