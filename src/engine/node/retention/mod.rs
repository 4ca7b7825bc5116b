//! Carries out [retention](crate::retention): expiry, holds and erasure.
//!
//! ```text
//!  changes: policy, request ─► leader: what is due ─► a version that removes ─► sealed, attested, archived
//!                                                                                        │
//!  a version: done ◄─ leader: deletes old objects ◄─ all report ◄─ member: segment by segment, then log and caches
//! ```
//!
//! Every step compares files with what the records demand, so each can be repeated after a crash. Where anything is in doubt the
//! data stays, and `status` says why.

mod changes;
mod due;
mod leader;
mod log;
mod member;
mod records;
mod segment;
mod status;

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;

pub use self::{
    due::{Amount, Next},
    status::{ErasureStatus, Status},
};
use super::{Node, NodeInfo};
use crate::{
    archiver::{editions::ArchivedEditions, room::Room},
    cluster::vitals::RetentionReport,
    config::ExtraConfig,
    error::Result,
    read::{Reader, retry_after_repair},
    retention::Retention,
    runtime::{HEAVY_BYTES, without_blocking_others},
    types::NodeId,
};

/// What a node's tasks and requests share.
#[derive(Debug)]
pub(super) struct Shared {
    settings: ExtraConfig,
    /// The newest that has been read.
    state: Mutex<Arc<Retention>>,
    erasures: Mutex<Arc<records::Erasures>>,
    searched: Mutex<due::Searched>,
    report: Mutex<RetentionReport>,
}

impl Shared {
    pub(super) fn new(settings: &ExtraConfig) -> Arc<Self> {
        let (state, erasures, searched, report) = Default::default();
        Arc::new(Self { settings: settings.clone(), state, erasures, searched, report })
    }

    fn is_in_use(&self) -> bool {
        self.settings.retention || self.state.lock().seq.is_some()
    }

    /// For the vitals.
    pub(super) fn report(&self) -> Option<RetentionReport> {
        self.is_in_use().then(|| self.report.lock().clone())
    }
}

/// A node's retention: its state, and the changes that an operator can make. Cheap to clone. Calls fail as reads and writes do.
#[derive(Clone, Debug)]
pub struct Retainer {
    node: Arc<NodeInfo>,
    reader: Reader,
}

impl Retainer {
    fn shared(&self) -> &Shared {
        &self.node.retention
    }

    /// Whether retention is on, or has been.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        self.shared().is_in_use()
    }

    /// Between two steps of a task.
    fn pause(&self) -> Duration {
        Duration::from_millis(if self.is_in_use() { 200 } else { 2_000 })
    }

    fn check_interval(&self) -> Duration {
        Duration::from_secs(self.shared().settings.retention_check_secs)
    }

    /// Runs a read of the disk, and again after a repair or a download.
    async fn read<T>(&self, read: impl Fn() -> Result<T>) -> Result<T> {
        retry_after_repair(Some(&self.node.repairs), || {
            std::future::ready(without_blocking_others(HEAVY_BYTES, &read))
        })
        .await
    }

    /// What each member says of itself, learners and this one included; nothing if it does not answer.
    fn reports(&self) -> Vec<(NodeId, Option<RetentionReport>)> {
        let report = |id| match id == self.node.consensus.id() {
            true => self.shared().report(),
            false => self.node.others.newest(id)?.retention,
        };
        self.node.consensus.positions().members.into_keys().map(|id| (id, report(id))).collect()
    }
}

impl Node {
    /// The node's retention.
    #[must_use]
    pub fn retainer(&self) -> Retainer {
        Retainer { node: Arc::new(self.info.clone()), reader: self.reader.clone() }
    }

    pub(super) fn start_retention(&mut self, archive: Option<ArchivedEditions>, room: Room) {
        if !self.info.identity.embedded {
            let member = member::Member::new(segment::Rewriter { retainer: self.retainer(), archive, room });
            self.tasks.push(self.watch.spawn("retention-files", member.run()));
            self.tasks.push(self.watch.spawn("retention", leader::run(self.retainer())));
        }
    }
}
