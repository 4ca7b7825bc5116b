//! Lets a former leader with a slow disk follow its successor at once.
//!
//! openraft does nothing until a new term is on disk, and that write queues behind the whole backlog of the log. Meanwhile its
//! metrics say that this member leads. So the successor's heartbeats are noted before openraft gets them: writes can then be
//! forwarded, and a transfer of leadership is seen to have worked.

use std::{
    sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::Instant;
use types::NodeId;

use super::Consensus;

/// The leader of the highest term that has sent this member anything.
#[derive(Clone, Copy, Debug)]
pub struct Heard {
    pub id: NodeId,
    pub term: u64,
    /// When it was first heard, and when last.
    since: Instant,
    pub last: Instant,
}

/// What this member knows of a change of leader before openraft does.
#[derive(Debug, Default)]
pub struct Succession {
    /// The term of `heard`, which every write reads.
    term: AtomicU64,
    heard: Mutex<Option<Heard>>,
    /// The transfers of leadership that this member is making.
    transfers: AtomicUsize,
    /// The voters that should lead only while nobody else can.
    last_resorts: Mutex<Vec<NodeId>>,
}

impl Succession {
    /// An append has come from this leader.
    pub fn note_leader(&self, id: NodeId, term: u64) {
        let (mut heard, now) = (self.heard.lock(), Instant::now());
        match &mut *heard {
            Some(known) if known.term == term => known.last = now,
            Some(known) if known.term > term => {}
            _ => {
                *heard = Some(Heard { id, term, since: now, last: now });
                self.term.store(term, Relaxed);
            }
        }
    }

    /// This member is handing over until the result is dropped.
    pub fn begin_transfer(&self) -> Transfer<'_> {
        self.transfers.fetch_add(1, Relaxed);
        Transfer(self)
    }
}

/// A transfer of leadership that is under way.
#[derive(Debug)]
pub struct Transfer<'a>(&'a Succession);

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        self.0.transfers.fetch_sub(1, Relaxed);
    }
}

impl Consensus {
    /// The leader of a later term, while openraft still takes this member for the leader.
    pub(super) fn successor(&self) -> Option<Heard> {
        let term = self.succession.term.load(Relaxed);
        let is_unrecorded = term > 0 && {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.current_leader == Some(self.me) && metrics.vote.leader_id.term < term
        };
        is_unrecorded.then(|| *self.succession.heard.lock()).flatten()
    }

    /// For how long this member has had a successor that its log has not recorded. It applies nothing meanwhile.
    pub(super) fn unrecorded_for(&self) -> Duration {
        self.successor().map_or(Duration::ZERO, |successor| successor.since.elapsed())
    }

    /// Records the voters that should lead only while nobody else can.
    pub fn note_last_resorts(&self, members: Vec<NodeId>) {
        *self.succession.last_resorts.lock() = members;
    }

    /// Whether a member should lead only while nobody else can.
    #[must_use]
    pub fn is_last_resort(&self, id: NodeId) -> bool {
        self.succession.last_resorts.lock().contains(&id)
    }

    /// Whether this member is transferring leadership, and new entries have to wait for the next leader.
    #[must_use]
    pub fn is_handing_over(&self) -> bool {
        self.succession.transfers.load(Relaxed) > 0
    }
}
