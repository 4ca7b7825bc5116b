//! One node: the only place that opens, recovers, wires and stops. `start.rs` brings it up, step by step; sockets are
//! `server`'s.
//!
//! Backup, restore, recovery and reindexing work on a data directory without a running node.

mod backup;
mod claim;
mod consistency;
mod digests;
mod epoch_link;
mod info;
mod key_map;
mod key_store;
mod last_backup;
mod lease_expiry;
mod ledger_time;
mod next_epoch;
mod options;
mod recover;
mod reindex;
mod restore;
mod retainer;
mod scrubs;
mod sizes;
mod stalls;
mod start;
mod start_note;
mod watched_disk;
mod witnessed;
mod writes;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

pub use base::data_dir::identity::Identity;
use base::{
    config::Config,
    data_dir::{
        Lock,
        identity::{Claim, Fresh},
    },
    runtime::{Task, Tasks},
};
use replication::{
    cluster::{answer::VitalsSource, cosigner::Cosigner, leases::LeaseKeeper},
    pipeline::{Pipeline, background::Background, ingest::Ingest, worker::Running},
    raft::Member,
    transfer::{catch_up::CatchUp, repair::Repairs},
};
use types::{
    NodeId,
    error::{Code, Error, Result},
};

pub use self::{
    backup::{BackedUp, Backup, FromObject, RemainsOf, backup, backup_remains, records_known},
    claim::{ExistingLedger, abandon, claim, claim_to_join, finish_abandoning, inspect},
    digests::ask_for_digest,
    info::{ArchiveLag, NodeInfo, Unarchived},
    key_store::{KeySpec, KeyStore, NewKey},
    next_epoch::Restored,
    recover::{InArchive, Recovered, Recovery, Survey},
    reindex::{Reindexed, reindex},
    restore::{Origin, Restore},
    start::StartOptions,
    start_note::StartNote,
    writes::{NoWrites, Reason},
};
use crate::{
    archiver::executor::ArchiveExecutor,
    read::{KeyProofs, Proofs, Reader},
};

/// Where a member without a log gets its ledger from. One that has a log goes on with it.
#[derive(Clone, Debug)]
pub enum Bootstrap {
    /// The node founds a ledger with these members, itself among them, all of them voters.
    Group(BTreeMap<NodeId, Member>),
    /// The node comes to a ledger that others have founded, and waits for a leader that counts it in.
    Join {
        /// Which ledger.
        cluster_id: String,
        /// What the others know this node's directory by; drawn where nobody has been told.
        incarnation: Option<u64>,
    },
    /// The node founds a ledger for the process it is a part of, which nobody else reaches.
    Embedded,
}

impl Bootstrap {
    /// A ledger with one member.
    #[must_use]
    pub fn alone(id: NodeId, member: Member) -> Self {
        Self::Group(BTreeMap::from([(id, member)]))
    }

    fn claim(&self, config: &Config) -> (Claim, Fresh) {
        let server = Claim::Server { adopt: config.node.adopt_embedded };
        match self {
            Self::Embedded => (Claim::Embedded, Fresh::default()),
            Self::Group(members) => {
                let incarnation = members.get(&config.node.id).map(|me| me.incarnation);
                (server, Fresh { joins: None, incarnation: incarnation.filter(|known| *known != 0) })
            }
            Self::Join { cluster_id, incarnation } => {
                (server, Fresh { joins: Some(cluster_id.clone()), incarnation: *incarnation })
            }
        }
    }
}

/// Why a node does not go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The node has failed, for this reason.
    Failed(String),
    /// The node is to be stopped and started again, from the same directory: what it lacked is there.
    Restart(String),
}

/// How long a leader that stops waits for another to take over.
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(2);

/// A running node.
pub struct Node {
    info: NodeInfo,
    pipeline: Pipeline,
    background: Background,
    /// The stage of `ledger.key_proofs`.
    key_map: Option<Running>,
    search_filters: Running,
    catch_up: CatchUp,
    /// What it does for the ledger as a whole, with other members, and to know of them; ends with it.
    tasks: Vec<Task>,
    watch: Tasks,
    /// Where segments are archived.
    archiving: Option<Arc<ArchiveExecutor>>,
    /// Members that ask are told for as long as this is here.
    _vitals: Arc<VitalsSource>,
    /// Where other members have their checkpoints signed.
    _cosigner: Option<Arc<Cosigner>>,
    leases: Arc<LeaseKeeper>,
    reader: Reader,
    proofs: Proofs,
    shutdown_timeout: Duration,
    _lock: Lock,
}

impl Node {
    /// The way in.
    #[must_use]
    pub fn ingest(&self) -> Ingest {
        self.pipeline.ingest()
    }

    /// The way out.
    #[must_use]
    pub fn reader(&self) -> Reader {
        self.reader.clone()
    }

    /// The deadlines of leases.
    #[must_use]
    pub fn leases(&self) -> Arc<LeaseKeeper> {
        self.leases.clone()
    }

    /// What repairs segments that readers find damaged.
    #[must_use]
    pub fn repairs(&self) -> Repairs {
        self.info.repairs.clone()
    }

    /// What it gives to whoever checks it.
    #[must_use]
    pub fn proofs(&self) -> Proofs {
        self.proofs.clone()
    }

    /// Proofs of which records a key has.
    #[must_use]
    pub fn key_proofs(&self) -> &KeyProofs {
        self.info.key_proofs()
    }

    /// What it can tell about itself.
    #[must_use]
    pub fn info(&self) -> NodeInfo {
        self.info.clone()
    }

    /// Waits until the node does not go on as it is, and says why.
    pub async fn ended(&self) -> Ended {
        let Self { info, pipeline, background, catch_up, watch, .. } = self;
        let failed = |why: Option<String>, what: &str| Ended::Failed(why.unwrap_or_else(|| what.into()));
        let ended = tokio::select! {
            biased;
            panicked = watch.panicked() => Ended::Failed(panicked.to_string()),
            why = info.consensus.stopped() => failed(why, "consensus stopped"),
            why = pipeline.stopped() => failed(why, "the pipeline stopped"),
            why = background.stopped() => failed(why, "a background pipeline stage stopped"),
            // Nobody was waiting for it: the log met its disk's failure while it was idle.
            why = info.wal.poisoned() => Ended::Failed(why),
            why = catch_up.wants_restart() => Ended::Restart(why),
        };
        // What else has stopped may have stopped for it.
        watch.first_panicked().map_or(ended, |panicked| Ended::Failed(panicked.to_string()))
    }

    /// Refuses new writes, answers those admitted, and closes the log so that a restart need not doubt its
    /// tail.
    ///
    /// # Errors
    /// A stage that panicked or a log that cannot be closed; what was answered is on disk all the same.
    pub async fn stop(mut self) -> Result<()> {
        for task in self.tasks {
            task.stop().await;
        }
        let key_map = match self.key_map {
            Some(mut stage) => stage.stop().await,
            None => None,
        };
        let search_filters = self.search_filters.stop().await;
        if let Some(archiving) = &self.archiving {
            archiving.stop().await;
        }
        self.info.repairs.stop();
        self.info.remote_blocks.stop();
        self.catch_up.stop().await;
        base::debug!("stopping: finishing accepted writes");
        // What waits for a disk that is full or dead may wait for ever; after this it is answered as unknown.
        let stage = match tokio::time::timeout(self.shutdown_timeout, self.pipeline.stop()).await {
            Ok(stage) => stage,
            Err(_) => {
                base::warn!("some writes were not finished within limits.shutdown_timeout");
                None
            }
        };
        base::debug!("stopping: transferring leadership to another member, if there is one");
        self.info.consensus.hand_over(HAND_OVER_PATIENCE).await;
        self.info.consensus.stop().await;
        base::debug!("stopping: adding applied records to the Merkle tree and closing the log");
        let background = self.background.stop().await;
        let (size, root) = self.info.tree.head();
        if size == self.info.applied() {
            // Without it the next start expects less, and finds all the same.
            let _ = self.info.mark.write(size, &root);
        }
        self.info.wal.close().map_err(|e| Error::io("closing the write-ahead log", &e))?;
        stage
            .or(background)
            .or(key_map)
            .or(search_filters)
            .map_or(Ok(()), |why| Err(Error::new(Code::Internal, why)))
    }
}
