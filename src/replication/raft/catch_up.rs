//! A member whose log ends before the leader's begins: how the two come to terms.
//!
//! ```text
//! leader                                            member that is behind
//! openraft: full_snapshot ─► CatchUp ─────────────► is the boundary in my log?
//!   goes on with the log ◄────────── Reached ────── yes
//!   asks again later     ◄────────── Working ────── no: `ahead` wakes whoever fetches segments
//!   steps down           ◄────────── HigherVote ─── you do not lead any more
//! ```
//!
//! Nothing of a segment passes here, and nothing is installed while openraft runs: segments come another way
//! (`cluster`), and the log is set to go on behind them when the node starts again. It owns neither.

use std::{io, sync::Arc, time::Duration};

use openraft::{
    ServerState,
    async_runtime::watch::WatchReceiver,
    errors::{RPCError, StreamingError, Unreachable},
    raft::SnapshotResponse,
};
use parking_lot::Mutex;
use store::wal::Wal;
use tokio::{sync::watch, time::sleep};
use types::{LogId, NodeId};

use super::{Boundaries, Boundary, TypeConfig, Vote, network::Metrics};

/// A leader's word to a member that it cannot send the log to: take my segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatchUp {
    /// The leader's vote.
    pub vote: Vote,
    /// The end of a sealed segment, behind which the leader still has the log.
    pub boundary: LogId,
    /// Where the leader is reached.
    pub address: String,
}

/// The member's answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CatchUpAnswer {
    /// Its log goes on from the boundary.
    Reached,
    /// Not yet.
    Working,
    /// The member knows of a newer leader or candidate.
    HigherVote(Vote),
}

/// A leader that is too far ahead to send its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ahead {
    /// Who leads.
    pub leader: NodeId,
    /// Where the leader is reached.
    pub address: String,
    /// What has to be reached.
    pub boundary: LogId,
}

/// The newest leader that has said so; each time it is told anew.
pub type TooFarAhead = watch::Receiver<Option<Ahead>>;

/// How often a member that needs segments asks for them, and how often it asks the same member while nobody leads.
const ASK_EVERY: Duration = Duration::from_millis(500);
const ASKS_PER_MEMBER: usize = 10;

/// The side of the member that is behind.
#[derive(Clone, Debug)]
pub struct Behind {
    wal: Wal,
    ahead: watch::Sender<Option<Ahead>>,
}

impl Behind {
    /// For the member with this log.
    pub fn new(wal: Wal) -> (Self, TooFarAhead) {
        let (ahead, told) = watch::channel(None);
        (Self { wal, ahead }, told)
    }

    /// Answers a leader; `known` is the newest vote here.
    pub fn answer(&self, known: Vote, ask: CatchUp) -> CatchUpAnswer {
        let CatchUp { vote, boundary, address } = ask;
        if !matches!(vote.partial_cmp(&known), Some(order) if order.is_ge()) {
            return CatchUpAnswer::HigherVote(known);
        }
        // On disk: the leader will count on it.
        if self.wal.has_reached(boundary) {
            return CatchUpAnswer::Reached;
        }
        self.ahead.send_replace(Some(Ahead { leader: vote.leader_id.voted_for, address, boundary }));
        CatchUpAnswer::Working
    }

    /// Has the segments behind `newest` fetched although the leader could send its log: from the leader, or from each member in
    /// turn. Goes on until consensus stops.
    pub async fn ask_for_segments(self, metrics: Metrics, me: NodeId, newest: LogId) {
        base::info!(
            "fetching more segments before applying the log: the newest local segments have dropped idempotency keys"
        );
        for turn in 0.. {
            let ahead = {
                let metrics = metrics.borrow_watched();
                if metrics.state == ServerState::Shutdown || metrics.running_state.is_err() {
                    return;
                }
                let is_asked =
                    |id: NodeId| id != me && metrics.current_leader.is_none_or(|leader| leader == id);
                let members = metrics.membership_config.membership().nodes();
                let asked = Vec::from_iter(members.filter(|(id, _)| is_asked(**id)));
                asked.get(turn / ASKS_PER_MEMBER % asked.len().max(1)).map(|(id, member)| Ahead {
                    leader: **id,
                    address: member.raft_addr.clone(),
                    boundary: newest,
                })
            };
            if ahead.is_some() {
                self.ahead.send_replace(ahead);
            }
            sleep(ASK_EVERY).await;
        }
    }
}

/// What openraft is told of a member's answer to a leader of this vote. All that is no answer makes it ask again
/// after its back-off, since nothing was lost.
pub fn to_response(
    vote: Vote,
    answer: Result<CatchUpAnswer, RPCError<TypeConfig>>,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    let later = |why: &(dyn std::error::Error + 'static)| {
        Err(StreamingError::Unreachable(Unreachable::from_string(why.to_string())))
    };
    match answer {
        Ok(CatchUpAnswer::Reached) => Ok(SnapshotResponse::new(vote)),
        // Only a vote that is really newer: openraft would take any other for success.
        Ok(CatchUpAnswer::HigherVote(higher)) if higher > vote => Ok(SnapshotResponse::new(higher)),
        Ok(_) => later(&io::Error::new(io::ErrorKind::WouldBlock, "this member is fetching segments")),
        Err(error) => later(&error),
    }
}

/// The boundary that a leader gives to members that are behind.
///
/// It stays the same for as long as the log behind it is there: a member that has come so far can be sent the log,
/// although more has been sealed meanwhile.
#[derive(Clone, Debug)]
pub struct Offer {
    newest: Boundaries,
    wal: Wal,
    offered: Arc<Mutex<Option<Boundary>>>,
}

impl Offer {
    /// Of the boundaries of the segments before this log.
    pub fn new(newest: Boundaries, wal: Wal) -> Self {
        Self { newest, wal, offered: Arc::default() }
    }

    /// The one to give.
    pub fn boundary(&self) -> Option<Boundary> {
        let purged = self.wal.state().purged;
        let mut offered = self.offered.lock();
        if offered.as_ref().is_none_or(|offered| Some(offered.log.index) < purged.map(|id| id.index)) {
            offered.clone_from(&self.newest.borrow());
        }
        offered.clone()
    }
}

/// A member's address, as all know it; empty for one that there is not.
pub fn address_of(metrics: &Metrics, id: NodeId) -> String {
    let metrics = metrics.borrow_watched();
    let member = metrics.membership_config.membership().get_node(&id);
    member.map(|member| member.raft_addr.clone()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base::{
        config::WalConfig,
        sim::{SimIo, sim_env},
    };
    use store::wal::{Driver, LogEntry, WalOptions};
    use types::LogIndex;

    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId { term, index: LogIndex(index) }
    }

    /// A log of these entries of term 1, which `Wal::step` writes.
    fn log(count: u64) -> Wal {
        let mut config = WalConfig::default();
        config.file_bytes = 64 << 10;
        config.disk_free_bytes_min = 0;
        let options = WalOptions::new(config, Driver::Step);
        let wal = Wal::open(&sim_env(&SimIo::new(1), 1), Path::new("/wal"), options).unwrap();
        let entries = (0..count).map(|index| LogEntry { id: id(1, index), payload: "entry".into() });
        wal.append(entries.collect(), Box::new(drop)).unwrap();
        wal
    }

    fn ask(vote: Vote, boundary: LogId) -> CatchUp {
        CatchUp { vote, boundary, address: "there".into() }
    }

    #[test]
    fn only_what_is_on_disk_is_reached_and_only_a_leader_is_heard() {
        let (wal, leader) = (log(10), Vote::new_committed(3, 7));
        let (behind, told) = Behind::new(wal.clone());
        let standing = |boundary| behind.answer(leader, ask(leader, boundary));
        // A leader that counted on it would once have met a log that lacked it after a power cut.
        assert_eq!(standing(id(1, 5)), CatchUpAnswer::Working);
        assert!(wal.step());
        assert_eq!(standing(id(1, 5)), CatchUpAnswer::Reached);
        for elsewhere in [id(2, 5), id(2, 10), id(2, 40)] {
            assert_eq!(standing(elsewhere), CatchUpAnswer::Working);
            let ahead = Ahead { leader: 7, address: "there".into(), boundary: elsewhere };
            assert_eq!(*told.borrow(), Some(ahead));
        }
        let mut told = told;
        told.mark_unchanged();
        for (known, vote) in
            [(leader, Vote::new_committed(2, 9)), (Vote::new(4, 1), leader), (leader, Vote::new(3, 8))]
        {
            assert_eq!(behind.answer(known, ask(vote, id(1, 5))), CatchUpAnswer::HigherVote(known));
        }
        assert!(!told.has_changed().unwrap());
        wal.purge(id(1, 8), Box::new(drop)).unwrap();
        assert_eq!(standing(id(1, 5)), CatchUpAnswer::Reached);
    }

    #[test]
    fn openraft_hears_of_success_only_when_it_is_one() {
        let vote = Vote::new_committed(3, 7);
        let response = |answer| to_response(vote, Ok(answer)).map(|response| response.vote);
        assert_eq!(response(CatchUpAnswer::Reached).unwrap(), vote);
        assert_eq!(response(CatchUpAnswer::HigherVote(Vote::new(4, 1))).unwrap(), Vote::new(4, 1));
        for not_yet in [
            CatchUpAnswer::Working,
            CatchUpAnswer::HigherVote(vote),
            CatchUpAnswer::HigherVote(Vote::new(3, 8)),
        ] {
            assert!(matches!(response(not_yet), Err(StreamingError::Unreachable(_))));
        }
    }

    #[test]
    fn an_offer_stays_while_the_log_behind_it_is_there() {
        let wal = log(10);
        let boundary = |index| Boundary { log: id(1, index), membership: Vec::new() };
        let (tell, newest) = watch::channel(None);
        let offer = Offer::new(newest, wal.clone());
        assert_eq!(offer.boundary(), None);
        for (seals, purges, offers) in
            [(3, None, 3), (5, Some(2), 3), (7, Some(3), 3), (9, Some(4), 9), (9, Some(8), 9)]
        {
            tell.send_replace(Some(boundary(seals)));
            purges.iter().for_each(|index| wal.purge(id(1, *index), Box::new(drop)).unwrap());
            assert_eq!(offer.boundary(), Some(boundary(offers)));
        }
    }
}
