//! What a running node can tell about itself, and whether it is well.
//!
//! This module changes nothing, and keeps nothing running but its parts' memory.

mod archive;
pub(super) mod vitals;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{
    config::profile::Tuning,
    env::{Clock, Network, Traffic},
    trace::Timings,
};
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use proof::Hash;
use replication::{
    cluster::{
        archives::{Archives, Objection},
        raise::Offers,
        timings,
        vitals::PeerVitals,
    },
    pipeline::{Gauges, gauge::Reading, ingest::Ingest, replicate::entry_clock::EntryClock},
    raft::{Consensus, Positions},
    transfer::{fetch::Progress as FetchProgress, repair::Repairs},
};
use store::{
    archive::{Progress, progress::Failure},
    sealed::{
        LostRecords, SealedSizes,
        cold::{
            cache::ColdCacheSizes,
            fetch::{Downloads, RemoteBlocks},
        },
        search::SearchFilterSizes,
    },
    state::{Sizes, State, link::Link, settings::Settings},
    tree::{HighWaterMark, Tree},
    wal::{Disk, Wal, WalHealth, WalMetrics},
};
use tokio::time::Instant;
use types::{
    NodeId, Seq,
    error::{Code, Error, Result},
};

pub use self::archive::{ArchiveLag, Unarchived};
use super::{Identity, last_backup::LastBackup, stalls::REPLICATION_STALLED};
use crate::{
    conversion::Conversion,
    read::{KeyProofs, LiveKeys},
    witness::{Standing, Witnesses},
};

/// The role of a node that leads.
const LEADER: &str = "leader";

/// The role of a node whose consensus has stopped.
const SHUTDOWN: &str = "shutdown";

/// What a running node can tell about itself. Cheap to clone.
#[derive(Clone, Debug)]
pub struct NodeInfo {
    /// Who the node is.
    pub identity: Identity,
    /// Its profile and tuning settings, as of the last reload.
    pub(super) tuning: Arc<Mutex<Tuning>>,
    /// Stores its segments as tables.
    pub conversion: Arc<Conversion>,
    pub(super) consensus: Consensus,
    pub(super) state: Arc<State>,
    pub(super) wal: Wal,
    pub(super) gauges: Gauges,
    pub(super) live_keys: LiveKeys,
    pub(super) key_proofs: KeyProofs,
    pub(super) tree: Arc<Tree>,
    pub(super) others: PeerVitals,
    pub(super) fetching: FetchProgress,
    pub(super) network: Arc<dyn Network>,
    pub(super) disputes: Arc<AtomicU64>,
    pub(super) repairs: Repairs,
    pub(super) remote_blocks: RemoteBlocks,
    pub(super) archive: Arc<Progress>,
    pub(super) archives: Archives,
    /// How long a segment stays open at most.
    pub(super) segment_age: Duration,
    pub(super) ingest: Ingest,
    pub(super) mark: HighWaterMark,
    pub(super) witnesses: Arc<Witnesses>,
    pub(super) lost_records: LostRecords,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) entry_clock: Arc<EntryClock>,
    pub(super) last_backup: Arc<LastBackup>,
    pub(super) started: Instant,
    pub(super) authentication: Arc<AtomicBool>,
    pub(super) serves_clients: bool,
    pub(super) lacks_keys: Arc<AtomicBool>,
    pub(super) digests_fail: Arc<AtomicBool>,
    pub(super) retention: Arc<crate::retention::Shared>,
    pub(super) scrubs: super::scrubs::Scrubs,
    pub(super) witnessed: Arc<super::witnessed::Witnessed>,
    pub(super) grpc_port: Option<u16>,
    pub(super) feature_level_max: u32,
    pub(super) offers: Arc<Offers>,
}

/// Whether a node can do its work, reads at least.
fn health(consensus: &Consensus, wal: &Wal) -> Result<()> {
    let no_quorum = |why: &str| {
        let why =
            consensus.distance_advice().map_or_else(|| why.to_owned(), |advice| format!("{why}; {advice}"));
        Err(Error::new(Code::NoQuorum, why))
    };
    if let WalHealth::Poisoned { why } = wal.health() {
        return Err(Error::new(Code::Unavailable, format!("the write-ahead log has failed: {why}")));
    }
    if let Some(stall) = consensus.stall() {
        return Err(stall.into());
    }
    if consensus.is_replication_stalled() {
        return no_quorum(REPLICATION_STALLED);
    }
    // Every request with events asks, and the positions are a copy of all members.
    if consensus.is_led() && !consensus.has_stopped() {
        return Ok(());
    }
    match consensus.positions() {
        Positions { role: SHUTDOWN, .. } => Err(Error::new(Code::Unavailable, "consensus has stopped")),
        Positions { role: LEADER, .. } => no_quorum("this node is the leader but cannot reach a quorum"),
        Positions { leader_id: Some(leader), .. } => {
            no_quorum(&format!("no leader is known: the last was member {leader}, which no longer responds"))
        }
        Positions { leader_id: None, .. } => no_quorum("no leader is known"),
    }
}

impl NodeInfo {
    /// When each member worked on these records, for traces.
    pub async fn timings(&self, records: &[Seq]) -> BTreeMap<NodeId, BTreeMap<Seq, Timings>> {
        timings::of_all_members(&self.consensus, &*self.network, &self.gauges.timeline, records).await
    }

    /// The id of its ledger, which is that of the ledger's first cluster; `None` if the link to that cluster cannot be read.
    #[must_use]
    pub fn ledger_id(&self) -> Option<String> {
        match self.identity.epoch() {
            1 => Some(self.identity.cluster_id.clone()),
            epoch => Some(Link::decode(&self.state.newest(&Link::key(epoch)).ok()??.value).ok()?.ledger),
        }
    }

    /// Where it stands in its group.
    #[must_use]
    pub fn positions(&self) -> Positions {
        self.consensus.positions()
    }

    /// One past the newest applied record.
    #[must_use]
    pub fn applied(&self) -> Seq {
        self.state.applied()
    }

    /// Its profile, and the tuning settings in force.
    #[must_use]
    pub fn tuning(&self) -> Tuning {
        let tuning = self.tuning.lock().clone();
        match self.state.segment_bytes() {
            Some(bytes) => tuning.with_segment_size(bytes),
            None => tuning,
        }
    }

    /// Whether no client has written to its ledger, and nobody else belongs to it.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.state.is_unused() && self.positions().members.len() <= 1
    }

    /// The replicated settings in force; `None` before the first entry.
    #[must_use]
    pub fn settings(&self) -> Option<Settings> {
        self.state.settings()
    }

    /// Sizes of what the node holds.
    #[must_use]
    pub fn sizes(&self) -> Sizes {
        self.state.sizes()
    }

    /// How full a write would find the table of retries now.
    #[must_use]
    pub fn table_use(&self) -> store::state::TableUse {
        self.state.table_use(self.ledger_time().now_ms)
    }

    /// Tells whether anything of the node is still in use, without keeping it so.
    pub fn watch_use(&self) -> impl Fn() -> bool + use<> {
        let state = Arc::downgrade(&self.state);
        move || state.strong_count() > 0
    }

    /// Size and root of the tree over all records that are proven.
    #[must_use]
    pub fn tree_head(&self) -> (Seq, Hash) {
        self.tree.head()
    }

    /// How often this member and another were found to have different trees; none if all is well.
    #[must_use]
    pub fn disputes(&self) -> u64 {
        self.disputes.load(Relaxed)
    }

    /// How often it could not be noted how far the ledger has come.
    #[must_use]
    pub fn mark_failures(&self) -> u64 {
        self.mark.failures()
    }

    /// How the witnesses fare that cosign the ledger's checkpoints.
    #[must_use]
    pub fn witnesses(&self) -> Vec<Standing> {
        self.witnesses.standings(self.consensus.is_leader())
    }

    /// Why reads do without the index; nothing while they have it.
    #[must_use]
    pub fn index_trouble(&self) -> Option<String> {
        self.state.sealed().index_trouble()
    }

    /// Key proofs, and how their map fares.
    #[must_use]
    pub const fn key_proofs(&self) -> &KeyProofs {
        &self.key_proofs
    }

    /// How many damaged segments have been taken anew from elsewhere.
    #[must_use]
    pub fn repaired_segments(&self) -> u64 {
        self.repairs.repaired()
    }

    /// How many segments have a damaged file here that no repair has replaced.
    #[must_use]
    pub fn unrepaired_segments(&self) -> usize {
        self.repairs.unrepaired()
    }

    /// Whether writes are delayed, or wait, until more is sealed.
    #[must_use]
    pub fn has_backpressure(&self) -> bool {
        self.ingest.has_backpressure()
    }

    /// Whether writes are refused early, because senders have been timing out.
    #[must_use]
    pub fn is_shedding(&self) -> bool {
        self.ingest.is_shedding()
    }

    /// One past the newest sealed record.
    #[must_use]
    pub fn sealed(&self) -> Seq {
        self.state.sealed().end_seq()
    }

    /// What a restore with `--skip-damaged` has left out.
    #[must_use]
    pub const fn lost_records(&self) -> LostRecords {
        self.lost_records
    }

    /// Sizes of what is sealed.
    #[must_use]
    pub fn sealed_sizes(&self) -> SealedSizes {
        self.state.sealed().sizes()
    }

    /// How many search filters there are, and how they were used.
    #[must_use]
    pub fn search_filter_sizes(&self) -> SearchFilterSizes {
        self.state.sealed().search_filters().sizes()
    }

    /// What is kept of what was read from the archive, and what was fetched from there.
    #[must_use]
    pub fn cold(&self) -> (ColdCacheSizes, Downloads) {
        (self.state.sealed().cold().sizes(), self.remote_blocks.downloads())
    }

    /// What has kept reads from the archive since that was last seen to do what it is asked, if anything has.
    #[must_use]
    pub fn cold_trouble(&self) -> Option<(Failure, String)> {
        let (at, failure, why) = self.remote_blocks.trouble()?;
        (self.archive.ok_at() < Some(at)).then_some((failure, why))
    }

    /// How many keys are not deleted; of a large ledger, as of some time ago, and none before they are counted for the
    /// first time.
    #[must_use]
    pub fn live_keys(&self) -> Option<u64> {
        self.live_keys.get()
    }

    /// Consensus, for whoever administers the cluster.
    #[must_use]
    pub fn consensus(&self) -> &Consensus {
        &self.consensus
    }

    /// What every stage holds.
    #[must_use]
    pub fn stages(&self) -> Vec<Reading> {
        let mut stages = self.gauges.read();
        // The archiver holds one segment at a time; its queue is what waits on disk.
        if let Some(archive) = stages.iter_mut().find(|stage| stage.name == self.gauges.archive.name()) {
            let ArchiveLag { segments, bytes, oldest } = self.archive_lag();
            *archive = Reading { depth: segments, bytes, oldest, ..archive.clone() };
        }
        stages
    }

    /// How long things stayed in every stage, in microseconds.
    #[must_use]
    pub fn stage_stays_us(&self) -> Vec<(&'static str, Histogram<u64>)> {
        self.gauges.stays_us()
    }

    /// How its log fares.
    #[must_use]
    pub fn wal(&self) -> (WalHealth, WalMetrics) {
        (self.wal.health(), self.wal.metrics())
    }

    /// How long ago a backup was last taken from this node, and one past the last record in it, if that was ever told.
    #[must_use]
    pub fn last_backup(&self) -> Option<(Duration, Seq)> {
        self.last_backup.get()
    }

    /// Somebody has taken a backup of all records before `end`.
    ///
    /// # Errors
    /// When that cannot be noted for the next start.
    pub fn note_backup(&self, end: Seq) -> Result<()> {
        self.last_backup.note(end)
    }

    /// The disk under its log, where that can be asked.
    #[must_use]
    pub fn disk(&self) -> Option<Disk> {
        self.wal.disk()
    }

    /// Whether it can do its work, reads at least: what health checks answer.
    ///
    /// # Errors
    /// Why not.
    pub fn healthy(&self) -> Result<()> {
        if let Some(progress) = self.fetching.get() {
            let why = format!("this member is too far behind for the leader's log; {progress}");
            return Err(Error::new(Code::Unavailable, why).retry_after(Duration::from_secs(1)));
        }
        self.in_service()?;
        self.consensus.check_lag()
    }

    /// As [`NodeInfo::healthy`], whatever its lag: a member that is behind still passes writes on to the leader.
    ///
    /// # Errors
    /// Why not.
    pub fn in_service(&self) -> Result<()> {
        health(&self.consensus, &self.wal).map_err(|error| match (error.code(), self.wal.health()) {
            (Code::NoQuorum, WalHealth::DiskFull(why)) => {
                let why = format!("disk full, so this member cannot follow the leader: {why}");
                Error::new(Code::DiskFull, why)
            }
            (Code::NoQuorum, _) => {
                Error::new(Code::NoQuorum, error.message().to_owned() + &self.who_is_silent())
            }
            _ => error,
        })?;
        self.check_started()
    }

    /// Fails while a node that runs still waits for something that its start needs.
    pub(super) fn check_started(&self) -> Result<()> {
        self.ingest.check_floor()?;
        self.check_archive_answered()?;
        self.check_keys()
    }

    /// Fails while the ledger is new, and waits for an archive that may hold an earlier one.
    fn check_archive_answered(&self) -> Result<()> {
        match self.ingest.first_record_objection() {
            Some(waiting @ (Objection::Pending(_) | Objection::Unanswered(_))) => Err(waiting.into()),
            _ => Ok(()),
        }
    }

    /// Which voters have not been heard lately, as the end of a sentence; nothing when all have.
    fn who_is_silent(&self) -> String {
        let Positions { voters, members, .. } = self.positions();
        let me = self.identity.node_id;
        let silent = voters.into_iter().filter(|id| *id != me && self.others.newest(*id).is_none());
        let names = silent.map(|id| {
            let address = members.get(&id).map_or("?", |member| &member.raft_addr);
            let why = self.network.refusal(id).map_or_else(String::new, |why| format!(" ({why})"));
            format!("{id} at {address}{why}")
        });
        match names.collect::<Vec<_>>().join(", ") {
            silent if silent.is_empty() => silent,
            silent => format!("; unreachable: member {silent}; start them, or check the network"),
        }
    }

    /// Whether somebody leads who can, this node or another.
    #[must_use]
    pub fn is_led(&self) -> bool {
        self.consensus.is_led()
    }

    /// Whether a member, this one or another, lets no client in without credentials; `None` when that is not known here.
    /// That holds for a member that serves no clients, too.
    #[must_use]
    pub fn authenticates(&self, id: NodeId) -> Option<bool> {
        match id == self.identity.node_id {
            true => Some(self.authentication.load(Relaxed) || !self.serves_clients),
            false => self.others.authenticates(id),
        }
    }

    /// The second port of a member, this one or another; `None` when it has none or that is not known here.
    #[must_use]
    pub fn grpc_port(&self, id: NodeId) -> Option<u16> {
        if id == self.identity.node_id { self.grpc_port } else { self.others.grpc_port(id) }
    }

    /// The ledger's feature level; `None` before the first entry.
    #[must_use]
    pub fn feature_level(&self) -> Option<u32> {
        self.state.feature_level()
    }

    /// The highest feature level that a member supports, this one or another; `None` while it is not connected.
    #[must_use]
    pub fn feature_level_max(&self, id: NodeId) -> Option<u32> {
        if id == self.identity.node_id {
            Some(self.feature_level_max)
        } else {
            self.network.feature_level(id)
        }
    }

    /// Sets whether this member asks clients for credentials.
    pub fn set_authentication(&self, is_on: bool) {
        self.authentication.store(is_on, Relaxed);
    }

    /// How far a member, this one or another, is behind the cluster; `None` when that is not known here.
    #[must_use]
    pub fn lag_of(&self, id: NodeId, positions: &Positions) -> Option<Duration> {
        if id == self.identity.node_id {
            return Some(self.consensus.lag());
        }
        // A leader knows it of a member that is away, too.
        let of_log = positions.replicated.get(&id).and_then(|has| match has {
            // The member has not answered since this one leads.
            0 => self.others.last_applied(id),
            has => Some(*has),
        });
        let of_log = of_log.map(|has| self.consensus.lag_at(has));
        of_log.max(self.others.newest(id).and_then(|vitals| vitals.lag_ms).map(Duration::from_millis))
    }

    /// What the other members say of themselves.
    #[must_use]
    pub fn others(&self) -> &PeerVitals {
        &self.others
    }

    /// What has gone over its connections to other members.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        self.network.traffic()
    }

    /// Time since the node was started.
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// Digest of the replicated state; equal on members that have applied the same log.
    ///
    /// # Errors
    /// When a segment cannot be read.
    pub fn state_digest(&self) -> Result<[u8; 32]> {
        self.state.digest()
    }

    /// The part of [`NodeInfo::state_digest`] that needs no records.
    #[must_use]
    pub fn tables_digest(&self) -> [u8; 32] {
        self.state.tables_digest()
    }
}
