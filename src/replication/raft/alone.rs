//! A log that nobody will lead again: its entries are applied without consensus, also those that were never known here
//! to be committed.
//!
//! Takes the log of a stopped member and what applies entries, on the same road as a start
//! ([`replay`](mod@super::replay)).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use store::wal::{LogId, Wal, WalState};
use types::{NodeId, error::Result};

use super::{
    Boundaries, Member, Replica, Sabotage, catch_up::Offer, codec, log_store::LogStore, replay::apply_before,
    state_machine::StateMachine,
};

/// The log of member `me`, applied by whoever asks.
pub struct Alone {
    wal: Wal,
    log: LogStore,
    state_machine: StateMachine,
}

impl Alone {
    /// Begins behind the newest boundary.
    ///
    /// # Errors
    /// [`Code::Corrupt`](types::error::Code::Corrupt) when the membership there cannot be read.
    pub fn new(wal: &Wal, me: NodeId, replica: Arc<dyn Replica>, boundaries: Boundaries) -> Result<Self> {
        let offer = Offer::new(boundaries.clone(), wal.clone());
        let state_machine = StateMachine::from_boundary(replica, boundaries, offer)?;
        let log = LogStore::new(wal.clone(), me, Sabotage::default());
        Ok(Self { wal: wal.clone(), log, state_machine })
    }

    /// Applies what the log knows to be committed.
    ///
    /// # Errors
    /// A log that cannot be read, and an entry that cannot be applied.
    pub fn apply_committed(&mut self) -> Result<()> {
        let WalState { committed, last, .. } = self.wal.state();
        self.apply_up_to(committed.min(last))
    }

    /// Applies all there is.
    ///
    /// # Errors
    /// As [`Alone::apply_committed`].
    pub fn apply_all(&mut self) -> Result<()> {
        self.apply_up_to(self.wal.state().last)
    }

    fn apply_up_to(&mut self, last: Option<LogId>) -> Result<()> {
        let end = last.map_or(0, |last| last.index.0 + 1);
        apply_before(end, &self.log, &mut self.state_machine, Sabotage::default())
    }

    /// The last entry that is applied.
    #[must_use]
    pub fn applied(&self) -> Option<LogId> {
        self.state_machine.applied().map(codec::to_wal_id)
    }

    /// The members as of that entry.
    #[must_use]
    pub fn members(&self) -> BTreeMap<NodeId, Member> {
        let membership = self.state_machine.membership().membership();
        membership.nodes().map(|(id, member)| (*id, member.clone())).collect()
    }

    /// The voters: a majority of each of these sets decides. There are two sets while voters change.
    #[must_use]
    pub fn voters(&self) -> Vec<BTreeSet<NodeId>> {
        self.state_machine.membership().membership().get_joint_config().clone()
    }

    /// The membership as of that entry, encoded as a boundary has it.
    ///
    /// # Errors
    /// [`Code::Internal`](types::error::Code::Internal) when memory is short.
    pub fn membership(&self) -> Result<Vec<u8>> {
        codec::encode_stored_membership(
            self.state_machine.membership(),
            &self.state_machine.removed().borrow(),
        )
    }
}
