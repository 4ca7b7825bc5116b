//! Carries out [retention](proof::retention): expiry, holds and erasure.
//!
//! ```text
//!  changes: policy, request ─► leader: what is due ─► a version that removes ─► sealed, attested, archived
//!                                                                                        │
//!  a version: done ◄─ leader: deletes old objects ◄─ all report ◄─ member: segment by segment, then log and caches
//! ```
//!
//! Every step compares files with what the records demand, so each can be repeated after a crash. Where anything is in doubt the
//! data stays, and `status` says why.

mod blocking;
mod changes;
mod coverage;
mod due;
mod erasures;
mod expiry;
mod leader;
mod log;
mod member;
mod pieces;
mod places;
mod records;
mod reserve;
mod segment;
mod status;
mod warnings;
mod withhold;

use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use base::{
    config::LedgerConfig,
    data_dir::identity::Identity,
    env::Clock,
    runtime::{HEAVY_BYTES, without_blocking_others},
};
use parking_lot::Mutex;
use proof::{key::VerifierKey, retention::Retention};
use replication::{
    cluster::vitals::{PeerVitals, RetentionReport},
    pipeline::ingest::Ingest,
    raft::Consensus,
    transfer::repair::Repairs,
};
use store::{archive::Progress, state::State, wal::Wal};
use types::{NodeId, TimestampMs, error::Result};

pub use self::{
    coverage::{Amount, Coverage, Covered},
    due::Next,
    status::{ErasureStatus, Status, Times},
};
use crate::{
    archiver::{editions::ArchivedEditions, former::FormerPlaces, room::Room},
    read::{Reader, retry_after_repair},
};

/// What a node's tasks and requests share.
#[derive(Debug)]
pub(crate) struct Shared {
    settings: LedgerConfig,
    /// The newest that has been read.
    state: Mutex<Arc<Retention>>,
    erasures: Mutex<Arc<erasures::Erasures>>,
    searched: Mutex<pieces::Searched>,
    withheld: Mutex<withhold::Told>,
    /// After a restore, the time of the first record that a running node has written.
    first_start_ms: OnceLock<TimestampMs>,
    /// When the oldest record that is still there was due, or will be.
    due_ms: Mutex<Option<TimestampMs>>,
    tally: Mutex<coverage::Tally>,
    report: Mutex<RetentionReport>,
    /// Why the digests that due events need cannot be written to a full disk.
    round_error: Mutex<Option<String>>,
}

impl Shared {
    pub(crate) fn new(settings: &LedgerConfig) -> Arc<Self> {
        let (state, erasures, searched, first_start_ms, due_ms, report) = Default::default();
        Arc::new(Self {
            settings: settings.clone(),
            state,
            erasures,
            searched,
            first_start_ms,
            due_ms,
            report,
            tally: Mutex::default(),
            withheld: Mutex::default(),
            round_error: Mutex::default(),
        })
    }

    fn is_in_use(&self) -> bool {
        self.settings.retention || self.state.lock().seq.is_some()
    }

    /// For the vitals.
    pub(crate) fn report(&self) -> Option<RetentionReport> {
        let report = self.is_in_use().then(|| self.report.lock().clone())?;
        Some(RetentionReport { blocked: self.round_error.lock().clone().or(report.blocked), ..report })
    }
}

/// The parts of a node that retention works with.
pub(crate) struct NodeParts {
    pub identity: Identity,
    pub consensus: Consensus,
    pub state: Arc<State>,
    pub wal: Wal,
    /// With the reserve.
    pub ingest: Ingest,
    pub others: PeerVitals,
    pub repairs: Repairs,
    pub archive: Arc<Progress>,
    pub clock: Arc<dyn Clock>,
    pub ledger_clock: Box<dyn Fn() -> TimestampMs + Send + Sync>,
    pub retention: Arc<Shared>,
}

impl NodeParts {
    /// The time that a record would get now.
    fn ledger_now_ms(&self) -> TimestampMs {
        (self.ledger_clock)()
    }
}

impl fmt::Debug for NodeParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeParts").field("identity", &self.identity).finish_non_exhaustive()
    }
}

/// A node's retention: its state, and the changes that an operator can make. Cheap to clone. Calls fail as reads and writes do.
#[derive(Clone, Debug)]
pub struct Retainer {
    node: Arc<NodeParts>,
    reader: Reader,
}

impl Retainer {
    pub(crate) fn new(node: NodeParts, reader: Reader) -> Self {
        Self { node: Arc::new(node), reader }
    }

    /// The task of every member, which rewrites its files.
    pub(crate) async fn run_member(
        self,
        archive: Option<Arc<ArchivedEditions>>,
        former: FormerPlaces,
        room: Room,
    ) {
        member::Member::new(segment::Rewriter { retainer: self, archive, former, room }).run().await;
    }

    /// The task that records what is due while this member leads. The member signs with `key`.
    pub(crate) async fn run_leader(self, archive: Option<Arc<ArchivedEditions>>, key: VerifierKey) {
        leader::run(self, archive, key).await;
    }

    fn shared(&self) -> &Shared {
        &self.node.retention
    }

    /// Whether retention is on, or has been.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        self.shared().is_in_use()
    }

    fn has_write_once_archive(&self) -> bool {
        self.node.archive.is_write_once() == Some(true)
    }

    /// Between two steps of a task.
    fn pause(&self) -> Duration {
        Duration::from_millis(if self.is_in_use() { 200 } else { 2_000 })
    }

    fn check_interval(&self) -> Duration {
        Duration::from_secs(self.shared().settings.retention_check_secs)
    }

    /// Runs a read of the disk, and again after a repair or a download. A loop of reads needs
    /// [`on_one_thread`](blocking::on_one_thread).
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
