//! Whose archive a node works with.

use std::sync::Arc;

use store::{
    archive::{Epoch, LedgerId, Manifest, Store},
    state::{State, link::Link},
};
use types::error::Result;

/// A node's ledger. In epoch 1 its id is that of the cluster; in a later one it is in the link that the epoch begins with.
#[derive(Clone, Debug)]
pub(super) struct Ledger {
    pub(super) state: Arc<State>,
    pub(super) epoch: Epoch,
    id: Option<LedgerId>,
}

impl Ledger {
    pub(super) fn new(state: Arc<State>, cluster: LedgerId, epoch: Epoch) -> Self {
        Self { state, epoch, id: (epoch == Epoch::FIRST).then_some(cluster) }
    }

    /// The ledger's manifest in `store`; none until a new member has fetched the link.
    pub(super) fn manifest(&mut self, store: &Arc<dyn Store>) -> Result<Option<Manifest>> {
        if self.id.is_none()
            && let Some(record) = self.state.newest(&Link::key(self.epoch.0))?
        {
            self.id = LedgerId::parse(&Link::decode(&record.value)?.ledger);
        }
        Ok(self.id.map(|id| Manifest::new(store.clone(), id, self.epoch)))
    }
}
