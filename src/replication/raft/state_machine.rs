//! The state machine as Raft wants it: hands committed entries to the pipeline's apply stage and the
//! outcomes to whoever proposed them.
//!
//! It owns the applied position and the membership; it does not own what an entry means ([`Replica`]).

use std::{collections::BTreeSet, io, sync::Arc};

use base::trace::Timeline;
use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};
use store::{state::outcome::Outcome, wal};
use tokio::sync::watch;
use types::{NodeId, error::Result};

use super::{
    Entry, LogId, Proposal, TypeConfig,
    catch_up::Offer,
    codec,
    types::{plain_bytes, stored_bytes},
};

/// Committed entries are unpacked together up to this plain size.
const UNPACK_BYTES_MAX: u64 = 8 << 20;

/// What applies committed entries, in order, each exactly once a process.
pub trait Replica: Send + Sync + 'static {
    /// Applies a proposal's bytes.
    ///
    /// # Errors
    /// Bytes that no proposer could have written, an entry of a newer feature level, a disk that does not give
    /// what the entry's conditions ask for. Each stops this member: applying on would make it another ledger.
    fn apply(&self, proposal: Bytes) -> Result<Outcome>;

    /// Whether [`Replica::unpack`] is faster than unpacking each proposal as it is applied.
    fn unpacks_ahead(&self) -> bool;

    /// Replaces packed proposals, which are applied next, by their plain form.
    fn unpack(&self, proposals: Vec<&mut Bytes>);

    /// Every entry ends here, those that are not proposals too: its place, its plain bytes, and a way to the membership
    /// in force, encoded.
    ///
    /// # Errors
    /// As [`Replica::apply`].
    fn end_entry(&self, id: wal::LogId, bytes: u64, membership: &dyn Fn() -> Result<Vec<u8>>) -> Result<()>;

    /// Whether it holds as much in memory as it may until some of that is on disk elsewhere. A member that is full
    /// takes no entries of its leader; what it has taken it still applies.
    fn is_full(&self) -> bool;

    /// Whether it holds half of that, and some of it can be written.
    fn is_half_full(&self) -> bool;

    /// Whether it lacks state that only later segments can replace, so that it must apply nothing.
    fn needs_segments(&self) -> bool;

    /// Whether its segments may end in an earlier epoch, whose members were those of another cluster. It must apply nothing.
    fn is_before_epoch(&self) -> bool {
        false
    }

    /// Where the log notes its syncs, beside what the replica notes of the same entries.
    fn timeline(&self) -> Timeline {
        Timeline::default()
    }
}

pub type Membership = openraft::alias::StoredMembershipOf<TypeConfig>;
type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
type Snapshot = openraft::alias::SnapshotOf<TypeConfig, Boundary>;

/// What a snapshot carries and a restart begins from: the end of a sealed segment. The state itself is in that
/// segment and those before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Boundary {
    /// The segment's last entry.
    pub log: wal::LogId,
    /// The membership as of that entry, encoded.
    pub membership: Vec<u8>,
}

/// The newest boundary; none before the first segment is sealed.
pub type Boundaries = watch::Receiver<Option<Boundary>>;

/// One member's state machine.
pub struct StateMachine {
    replica: Arc<dyn Replica>,
    applied: Option<LogId>,
    membership: Membership,
    /// Members that have left. Their ids are never used again.
    removed: watch::Sender<BTreeSet<NodeId>>,
    boundaries: Boundaries,
    offer: Offer,
}

impl StateMachine {
    /// Starts from the newest boundary. Members that are behind `wal` are given `offer`'s.
    ///
    /// # Errors
    /// [`Code::Corrupt`](types::error::Code::Corrupt) when its membership cannot be read.
    pub fn from_boundary(replica: Arc<dyn Replica>, boundaries: Boundaries, offer: Offer) -> Result<Self> {
        let newest = boundaries.borrow().clone();
        let (applied, (membership, removed)) = match newest {
            None => (None, Default::default()),
            // By that membership the node could elect itself, or refuse the members of its own cluster.
            Some(Boundary { log, .. }) if replica.is_before_epoch() => {
                (Some(codec::to_raft_id(log)), Default::default())
            }
            Some(Boundary { log, membership }) => {
                (Some(codec::to_raft_id(log)), codec::decode_stored_membership(&membership)?)
            }
        };
        Ok(Self { replica, applied, membership, removed: watch::Sender::new(removed), boundaries, offer })
    }

    /// Position of the last applied entry.
    pub fn applied(&self) -> Option<LogId> {
        self.applied
    }

    /// The membership as of that entry.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The ids of members that have left, as of the entry that is applied last at any time.
    pub fn removed(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.removed.subscribe()
    }

    /// Applies one entry: the same road for replay, for followers and for the leader.
    ///
    /// # Errors
    /// As [`Replica::apply`].
    pub fn apply_entry(&mut self, entry: Entry) -> Result<Outcome> {
        // Where segments end does not depend on whether entries were packed.
        let entry_bytes = plain_bytes(&entry);
        let outcome = match entry.payload {
            EntryPayload::Blank => Outcome::default(),
            EntryPayload::Normal(Proposal { bytes, .. }) => self.replica.apply(bytes)?,
            EntryPayload::Membership(membership) => {
                let left = |id: &NodeId| membership.get_node(id).is_none();
                let left: BTreeSet<NodeId> =
                    self.membership.membership().nodes().map(|(id, _)| *id).filter(left).collect();
                if !left.is_empty() {
                    self.removed.send_modify(|removed| removed.extend(left));
                }
                self.membership = Membership::new(Some(entry.log_id), membership);
                Outcome::default()
            }
        };
        let membership = || codec::encode_stored_membership(&self.membership, &self.removed.borrow());
        self.replica.end_entry(codec::to_wal_id(entry.log_id), entry_bytes, &membership)?;
        self.applied = Some(entry.log_id);
        Ok(outcome)
    }

    fn apply_and_answer(&mut self, (entry, responder): EntryResponder<TypeConfig>) -> io::Result<()> {
        let outcome = self.apply_entry(entry).map_err(io::Error::other)?;
        if let Some(responder) = responder {
            responder.send(outcome);
        }
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Boundary;
    type SnapshotBuilder = Newest;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some(item) = entries.next().await {
            let first = item?;
            let mut bytes = plain_bytes(&first.0);
            if bytes == stored_bytes(&first.0) || !self.replica.unpacks_ahead() {
                self.apply_and_answer(first)?;
                continue;
            }
            let mut ready = vec![first];
            while bytes < UNPACK_BYTES_MAX
                && let Some(next) = entries.next().now_or_never().flatten().transpose()?
            {
                bytes += plain_bytes(&next.0);
                ready.push(next);
            }
            let proposals = ready.iter_mut().filter_map(|(entry, _)| match &mut entry.payload {
                EntryPayload::Normal(proposal) => Some(&mut proposal.bytes),
                EntryPayload::Blank | EntryPayload::Membership(_) => None,
            });
            self.replica.unpack(proposals.collect());
            ready.into_iter().try_for_each(|item| self.apply_and_answer(item))?;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Newest> {
        Some(Newest(self.boundaries.clone()))
    }

    async fn get_snapshot_builder(&mut self) -> Newest {
        Newest(self.boundaries.clone())
    }

    async fn install_snapshot(&mut self, _meta: &SnapshotMeta, _boundary: Boundary) -> io::Result<()> {
        Err(io::Error::new(
            io::ErrorKind::Unsupported,
            "cannot install segments from other members while the node is running",
        ))
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.offer.boundary().map(to_snapshot).transpose()
    }
}

/// The builder of snapshots. There is nothing to build: the newest sealed segment is one.
pub struct Newest(Boundaries);

impl RaftSnapshotBuilder<TypeConfig> for Newest {
    type SnapshotData = Boundary;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let newest = self.0.borrow().clone();
        let none = || io::Error::new(io::ErrorKind::Unsupported, "no segment is sealed yet");
        newest.ok_or_else(none).and_then(to_snapshot)
    }
}

fn to_snapshot(boundary: Boundary) -> io::Result<Snapshot> {
    let (last_membership, _) =
        codec::decode_stored_membership(&boundary.membership).map_err(io::Error::other)?;
    let meta = SnapshotMeta { last_log_id: Some(codec::to_raft_id(boundary.log)), last_membership };
    Ok(Snapshot { meta, snapshot: boundary })
}
