//! The leader's side: proposes what other members' clients have sent.

use std::{
    fmt, io,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use base::{
    env::{Lane, Network, PeerHandler},
    runtime::without_blocking_others,
};
use bytes::Bytes;
use store::state::{
    batch::{BatchView, packed::plain_len},
    entry::{KIND_FORWARDED, is_seal_entry},
    forwarded::Mark,
};
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use super::{Offer, Proposer, reply::Reply};
use crate::pipeline::{
    backpressure::Backpressure,
    disk_space::{DiskSpace, is_of_retention, lacks_room},
    replicate::slowness::Slowness,
};

/// How long an entry waits here for room. Its requests have waited at their own member already, which sends the entry again
/// while they have time left.
const ROOM_WAIT_MAX: Duration = Duration::from_secs(2);

/// The entrance for other members' batches. Cheap to clone; with the last clone it is gone, and holds nothing of the
/// node any more that the next start would find in use.
#[derive(Clone)]
pub struct Accept(Arc<Inner>);

struct Inner {
    proposer: Proposer,
    unsealed: Backpressure,
    room: DiskSpace,
    slowness: Slowness,
    is_closed: AtomicBool,
}

impl fmt::Debug for Accept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Accept").field("is_closed", &self.0.is_closed).finish_non_exhaustive()
    }
}

impl Accept {
    /// Takes batches from `network` while there is room for what they bring.
    #[must_use]
    pub fn serve(
        network: &dyn Network,
        proposer: Proposer,
        unsealed: Backpressure,
        room: DiskSpace,
        slowness: Slowness,
    ) -> Self {
        let accept =
            Self(Arc::new(Inner { proposer, unsealed, room, slowness, is_closed: AtomicBool::new(false) }));
        let handler: PeerHandler = {
            let inner = Arc::downgrade(&accept.0);
            Arc::new(move |from, entry| {
                let inner = Weak::clone(&inner);
                Box::pin(async move {
                    let reply = match inner.upgrade() {
                        Some(inner) => inner.answer(from, entry).await,
                        None => Reply::NotLed,
                    };
                    reply.encode().map_err(io::Error::other)
                })
            })
        };
        network.serve(Lane::Propose, handler);
        accept
    }

    /// From here on whoever asks is told to look for another leader.
    pub fn close(&self) {
        self.0.is_closed.store(true, Ordering::Release);
    }
}

/// The batch in an entry that a member has sent.
fn batch_of(from: NodeId, entry: &Bytes) -> Result<Bytes> {
    if entry.first() != Some(&KIND_FORWARDED) {
        return Ok(entry.clone());
    }
    let (mark, batch) = Mark::split(entry)?;
    match mark.member == from {
        true => Ok(batch),
        false => {
            let why = format!("member {from} forwarded an entry marked as from member {}", mark.member);
            Err(Error::new(Code::Corrupt, why))
        }
    }
}

impl Inner {
    async fn answer(&self, from: NodeId, entry: Bytes) -> Reply {
        if self.proposer.consensus.was_removed(from) {
            let why = format!(
                "nothing was written: node {from} was removed from this cluster; send the request to a member"
            );
            return Reply::Refused(Error::new(Code::Unavailable, why));
        }
        // The sender waits for the next leader, or looks for another heir.
        if self.is_closed.load(Ordering::Acquire) || self.proposer.consensus.stall().is_some() {
            return Reply::NotLed;
        }
        if let Some(offer) = Offer::of(&entry) {
            if offer == Offer::FromSlowLeader {
                self.slowness.note_offer();
                if self.slowness.is_slow() {
                    return Reply::Refused(Error::new(Code::Overloaded, "this member is overloaded too"));
                }
            }
            return self.room.check().map_or_else(Reply::Refused, |()| Reply::HasRoom);
        }
        let admitted = async {
            if is_seal_entry(&entry) {
                return Ok(());
            }
            // The entry is about to be every member's, so what this one cannot read must not get that far.
            let (batch, bytes) = (batch_of(from, &entry)?, plain_len(&entry));
            let open = || BatchView::open(batch).map(|batch| is_of_retention(&batch));
            let may_use_reserve = without_blocking_others(bytes - entry.len().min(bytes), open)?;
            match self.room.check() {
                room if may_use_reserve && lacks_room(&room) => {
                    self.proposer.wal.check_reserve(bytes as u64)?
                }
                room => room?,
            }
            self.unsealed.wait_for_room(bytes, ROOM_WAIT_MAX).await
        };
        let admitted: Result<(), Error> = admitted.await;
        if let Err(error) = admitted {
            return Reply::Refused(error);
        }
        match self.proposer.propose(&entry).await {
            Ok(Ok(outcome)) => Reply::Outcome(outcome),
            Ok(Err(error)) => Reply::Refused(error),
            Err(_) => Reply::NotLed,
        }
    }
}
