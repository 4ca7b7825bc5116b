//! What the server asks of its node, and the shapes of the answers.

mod conversion;
mod integrity;
mod live;

use std::{collections::BTreeMap, time::Duration};

use base::config::profile::Tuning;
use engine::node::{NoWrites, Reason};
use replication::cluster::vitals::CatchingUp;
use serde::Serialize;
use store::sealed::LostRecords;
use types::{
    NodeId, Seq,
    error::{Code, Error},
    time::LedgerTime,
};

pub use self::{conversion::ConversionStatus, integrity::IntegrityStatus};
use crate::metrics::MetricsSnapshot;

/// One member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct MemberView {
    /// Its id.
    pub node_id: NodeId,
    /// `leader`, `follower` or `learner`.
    pub role: &'static str,
    /// Whether it is being promoted to voter, and that is not committed yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub promotion_pending: bool,
    /// Where clients reach the member.
    pub http_addr: String,
    /// Where members reach it; empty while nothing listens there.
    pub raft_addr: String,
    /// Whether it can do its work, as `/health` says; `None` when that is not known here.
    pub healthy: Option<bool>,
    /// Time since it last answered this node, which asks once a second; 0 for this node, `None` when it never has.
    pub last_contact_ms: Option<u64>,
    /// Log entries that it has yet to get or to apply, as of about a second ago; `None` when that is not known here.
    pub lag: Option<u64>,
    /// The same as a time: how long the oldest entry that it lacks has been committed; `None` when that is not known here.
    pub lag_ms: Option<u64>,
    /// How far it is while it fetches segments, being too far behind for the log.
    pub catching_up: Option<CatchingUp>,
    /// How far its clock is ahead of that of the node that answers, negative where it is behind; `None` when that is not
    /// known here.
    pub clock_ahead_ms: Option<i64>,
    /// What is free on the disk of its log; `None` when that is not known here.
    pub disk_free_bytes: Option<u64>,
    /// Whether it asks clients for credentials; `None` when that is not known here.
    pub authentication: Option<bool>,
    /// The version that it runs; `None` while it does not answer.
    pub version: Option<String>,
    /// The highest feature level that it supports; `None` while it is not connected.
    pub feature_level_max: Option<u32>,
    /// Its `profile` and `settings`; left out while they are not known here.
    #[serde(flatten)]
    pub tuning: Option<Tuning>,
    /// Its second port on the host of `http_addr`, for etcd's `MemberList`; `None` when none is known here.
    #[serde(skip)]
    pub grpc_port: Option<u16>,
}

/// What the server asks of the node that runs it. All that only asks answers at once, from memory.
pub trait NodeView: Send + Sync {
    /// Positions, role, stages.
    fn status(&self) -> Status;

    /// The part of the status that every answer of etcd's API carries.
    fn raft_ids(&self) -> RaftIds {
        let Status { cluster_id, node_id, term, .. } = self.status();
        RaftIds { cluster_id: cluster_id.unwrap_or_default(), node_id, term }
    }
    /// The time that a record would get now; `None` while the node starts.
    fn ledger_time(&self) -> Option<LedgerTime> {
        None
    }
    /// What a restore has left out of the ledger.
    fn lost_records(&self) -> LostRecords {
        LostRecords::default()
    }
    /// Whether the node can do its work, reads at least: what decides whether clients are sent here.
    ///
    /// # Errors
    /// Why not.
    fn healthy(&self) -> Result<(), Error>;
    /// As [`NodeView::healthy`], whatever the node's lag, which stops no write.
    ///
    /// # Errors
    /// Why not.
    fn in_service(&self) -> Result<(), Error> {
        self.healthy()
    }
    /// The numbers of `/metrics` that the server does not count itself.
    fn metrics(&self) -> MetricsSnapshot;
    /// All members, this one included.
    fn members(&self) -> Vec<MemberView>;
    /// The leader, if one is known.
    fn leader(&self) -> Option<MemberView>;
    /// Somebody has taken a backup of all records before `end`.
    ///
    /// # Errors
    /// [`Unavailable`](Code::Unavailable) while the node starts; the disk's.
    fn note_backup(&self, end: Seq) -> Result<(), Error> {
        let _ = end;
        Err(Error::new(Code::Unavailable, "this node cannot record a backup right now: retry later")
            .retry_after(Duration::from_secs(1)))
    }
}

/// Who answers, and in which term.
#[derive(Clone, Debug)]
pub struct RaftIds {
    /// 128 random bits in hex.
    pub cluster_id: String,
    /// This node.
    pub node_id: NodeId,
    /// Raft term.
    pub term: u64,
}

/// `GET /api/v1/status`.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Status {
    /// This node.
    pub node_id: NodeId,
    /// The ledger it is a part of: 128 random bits in hex; `null` while it starts.
    pub cluster_id: Option<String>,
    /// `leader`, `follower`, `candidate` or `learner`.
    pub role: &'static str,
    /// The leader the node knows of.
    pub leader_id: Option<NodeId>,
    /// Raft term.
    pub term: u64,
    /// Positions in the log.
    pub log: LogPositions,
    /// Positions in the ledger.
    pub records: RecordPositions,
    /// The Merkle tree.
    pub tree: TreeStatus,
    /// Whether it takes writes now. A node whose disk is full is healthy and takes none.
    pub writes: WritesStatus,
    /// How full the table of retries is.
    pub idempotency: IdempotencyStatus,
    /// The stages of the pipeline by name.
    pub stages: BTreeMap<&'static str, StageStatus>,
    /// Where segments are archived, and whether they can be.
    pub archive: ArchiveStatus,
    /// What was verified, and when.
    pub integrity: IntegrityStatus,
    /// Whether the clocks are right.
    pub clock: ClockStatus,
    /// Where the newest version of each sealed key is looked up.
    pub index: IndexStatus,
    /// How far sealed events are stored as tables; `null` while the node starts.
    pub conversion: Option<ConversionStatus>,
    /// What key proofs stand on; `null` while `ledger.key_proofs` is off.
    pub key_map: Option<KeyMapStatus>,
    /// Who cosigns the ledger's checkpoints.
    pub witnesses: Vec<WitnessStatus>,
    /// Who may call.
    pub security: SecurityStatus,
    /// All members, this one included.
    pub members: Vec<MemberView>,
    /// Version of the program.
    pub version: &'static str,
    /// The ledger's feature level, which a program has to support to open it; `null` while the node starts.
    pub feature_level: Option<u32>,
    /// Name or file of the profile in force.
    pub profile: String,
    /// The tuning settings that differ from their defaults; `null` while the node starts.
    pub settings: Option<BTreeMap<String, String>>,
    /// Time since start.
    pub uptime_ms: u64,
}

/// Log indexes; `null` while the log is empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct LogPositions {
    /// Handed to Raft.
    pub proposed: Option<u64>,
    /// On a quorum's disks.
    pub committed: Option<u64>,
    /// Applied here.
    pub applied: Option<u64>,
}

/// Counts of records: one past the last seq.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct RecordPositions {
    /// Numbered and readable.
    pub applied: u64,
    /// Under the tree.
    pub proven: u64,
    /// In closed segments.
    pub sealed: u64,
    /// In the archive that `archive.place` names.
    pub archived: u64,
    /// In the key map, a multiple of 256; `null` while `ledger.key_proofs` is off.
    pub mapped: Option<u64>,
    /// Not a position: how many a restore with `--skip-damaged` has left out.
    pub lost: u64,
}

/// The tree over the proven records.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TreeStatus {
    /// Number of leaves.
    pub size: u64,
    /// Root hash, hex.
    pub root: String,
}

/// RFC 6962: the root of the empty tree is the hash of the empty string.
const EMPTY_ROOT: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

impl Default for TreeStatus {
    fn default() -> Self {
        Self { size: 0, root: EMPTY_ROOT.to_owned() }
    }
}

/// Whether writes are taken.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct WritesStatus {
    /// Whether writes are accepted.
    pub accepted: bool,
    /// Why not, as a stable name ([`Reason::slug`]).
    pub reason: Option<&'static str>,
    /// Why not, as a sentence.
    pub detail: Option<String>,
    /// Whether writes that wait are refused early, because senders have been timing out.
    pub shedding: bool,
}

impl From<Result<(), NoWrites>> for WritesStatus {
    fn from(takes_writes: Result<(), NoWrites>) -> Self {
        let refused = takes_writes.err();
        Self {
            accepted: refused.is_none(),
            reason: refused.as_ref().map(|refused| refused.reason.slug()),
            detail: refused.map(|refused| refused.why),
            shedding: false,
        }
    }
}

impl Default for WritesStatus {
    fn default() -> Self {
        Err(NoWrites::new(Reason::Starting, "the node is not ready yet")).into()
    }
}

/// How full the table of retries is.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct IdempotencyStatus {
    /// The ordinary idempotency keys in it.
    pub keys: u64,
    /// The writers in it.
    pub writers: u64,
    /// How many of both it takes.
    pub keys_max: u64,
    /// From 0 to 1, at which the table or one identity's share of it is full.
    pub used_ratio: f64,
    /// What is refused, while that is so.
    pub warning: Option<&'static str>,
}

impl From<store::state::TableUse> for IdempotencyStatus {
    fn from(table: store::state::TableUse) -> Self {
        let full = "writes with new idempotency keys or writers are refused: the table of retries, or one identity's share \
                    of it, is full. Raise limits.idempotency_keys_max on every member";
        let (keys, writers, keys_max, used_ratio) =
            (table.keys, table.writers, table.rows_max, table.ratio());
        Self { keys, writers, keys_max, used_ratio, warning: (used_ratio >= 1.0).then_some(full) }
    }
}

/// What waits in front of a stage.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct StageStatus {
    /// How many messages.
    pub depth: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Age of the oldest.
    pub oldest_ms: u64,
    /// How many have left it since the start.
    pub passed: u64,
}

/// Whether lookups have the index; they are right without it, and slower.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct IndexStatus {
    /// Why not; `null` while they have it.
    pub error: Option<String>,
}

/// Whether the key map gives proofs.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct KeyMapStatus {
    /// Position of the newest head that the map has matched; `null` before the first, and while the map is rebuilt.
    pub head: Option<u64>,
    /// Why it gives no proofs of new records; `null` while it works.
    pub error: Option<String>,
}

/// The archive as this node sees it. Its lag is that of the stage `archive`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ArchiveStatus {
    /// A path, or an `s3://` URL; `null` where nothing is archived.
    pub place: Option<String>,
    /// Where members have archives of their own: the other member whose archive `place` is, because it has more.
    pub held_by: Option<NodeId>,
    /// `off`; `starting` before the store was asked; `ok`; or what it is: `away`, `refused`, `full`, `broken`.
    pub state: &'static str,
    /// Why, in the last four cases.
    pub error: Option<String>,
    /// The voters that do not use the archive which the others share.
    pub differing_members: Vec<NodeId>,
    /// What to do about those, or that the archive is far behind.
    pub warning: Option<String>,
    /// Bytes of segments on this node's disk.
    pub local_bytes: u64,
    /// Segments whose records are in the archive alone.
    pub cold_segments: u64,
    /// Bytes of copies of what was read from there.
    pub cache_bytes: u64,
    /// Records that are not archived, sealed or not; `null` where nothing is archived.
    pub unarchived_records: Option<u64>,
    /// Age of the oldest of them, which is the recovery point; `null` where nothing is archived.
    pub unarchived_ms: Option<u64>,
    /// Segments whose objects this node has found missing or damaged, and that are not replaced.
    pub damaged_segments: Vec<u64>,
    /// Why files stay although they are above `storage.tiering.local_bytes_max`.
    pub eviction_error: Option<String>,
    /// How long the current work with the store has been running; 0 when there is none.
    pub busy_ms: u64,
}

impl ArchiveStatus {
    /// What is wrong, as a sentence; else the state.
    #[must_use]
    pub fn summary(&self) -> String {
        let Self { state, error, warning, .. } = self;
        let failure = error.as_ref().map(|error| format!("the archive is {state}: {error}"));
        failure.or_else(|| warning.clone()).unwrap_or_else(|| (*state).to_owned())
    }
}

impl Default for ArchiveStatus {
    fn default() -> Self {
        Self {
            place: None,
            held_by: None,
            state: "starting",
            error: None,
            differing_members: Vec::new(),
            warning: None,
            local_bytes: 0,
            cold_segments: 0,
            cache_bytes: 0,
            unarchived_records: None,
            unarchived_ms: None,
            damaged_segments: Vec::new(),
            eviction_error: None,
            busy_ms: 0,
        }
    }
}

/// The clocks of the node, the other members and the ledger. A wrong one stops no write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClockStatus {
    /// How far this node's clock is ahead of the majority's, negative where it is behind; `null` while no majority is known.
    pub ahead_of_majority_ms: Option<i64>,
    /// How far the ledger's last record is ahead of the clock; 0 where it is not.
    pub ledger_ahead_ms: u64,
    /// How far the time that a record would get now is ahead of the clock, negative where it is behind.
    pub ledger_offset_ms: i64,
    /// What is wrong, and what to do.
    pub warning: Option<String>,
}

/// A witness as this node knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct WitnessStatus {
    /// The name that it signs under.
    pub name: String,
    /// Where the witness is asked.
    pub url: String,
    /// `ok`; `waiting` before it was asked; `standby` on nodes that do not lead, since the leader asks; or what is wrong:
    /// `away`, `refused`, `wrong`, `ahead`, `disputed`.
    pub state: &'static str,
    /// Why, in the last five cases.
    pub error: Option<String>,
    /// Records of the newest checkpoint that it has cosigned.
    pub cosigned: Option<u64>,
    /// When it has, by its own clock.
    pub cosigned_at_ms: Option<u64>,
}

/// Whether clients are asked who they are. The server knows, and not the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct SecurityStatus {
    /// Whether clients need credentials.
    pub authentication: bool,
    /// What to do where they need none and should.
    pub warning: Option<String>,
}
