//! Wires [retention](crate::retention) into a node.

use std::sync::Arc;

use proof::key::Signer;

use super::{Node, NodeInfo};
use crate::{
    archiver::{editions::ArchivedEditions, former::FormerPlaces, room::Room},
    retention::{NodeParts, Retainer, Times},
};

impl Node {
    /// The node's retention.
    #[must_use]
    pub fn retainer(&self) -> Retainer {
        let (info, for_time) = (&self.info, self.info.clone());
        let parts = NodeParts {
            identity: info.identity.clone(),
            consensus: info.consensus.clone(),
            state: info.state.clone(),
            wal: info.wal.clone(),
            ingest: info.ingest.with_reserve(),
            others: info.others.clone(),
            repairs: info.repairs.clone(),
            archive: info.archive.clone(),
            clock: info.clock.clone(),
            ledger_clock: Box::new(move || for_time.ledger_time().now_ms),
            retention: info.retention.clone(),
        };
        Retainer::new(parts, self.reader.clone())
    }

    pub(super) fn start_retention(
        &mut self,
        archive: Option<ArchivedEditions>,
        former: FormerPlaces,
        room: Room,
        signer: Option<Signer>,
    ) {
        let Some(signer) = signer.filter(|_| !self.info.identity.embedded) else { return };
        let (archive, key) = (archive.map(Arc::new), signer.verifier_key().clone());
        let member = self.retainer().run_member(archive.clone(), former, room);
        self.tasks.push(self.watch.spawn("retention-files", member));
        self.tasks.push(self.watch.spawn("retention", self.retainer().run_leader(archive, key)));
    }
}

impl NodeInfo {
    /// Retention's gauges. None where retention is not in use.
    #[must_use]
    pub fn retention_times(&self) -> Option<Times> {
        self.retention.times(|| self.ledger_time().now_ms)
    }
}
