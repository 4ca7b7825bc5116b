//! The stages behind the answer, wired and running: prove, seal, index.
//!
//! They are started before the log is replayed, which closes segments as it did the first time.

use std::{
    path::Path,
    sync::{Arc, OnceLock, atomic::AtomicBool},
};

use base::{config::Compression, runtime::Tasks, threads::Priority};
use proof::key::Signer;
use store::{
    state::{State, boundary},
    tree::{HighWater, HighWaterMark, ShowCheckpoint, Tree},
    wal::{Driver, Wal},
};
use tokio::sync::watch;
use types::{Seq, error::Result};

use super::{
    Gauges,
    apply::prove::{Marks, Prove},
    seal::{
        OVERLAPPED, PRIORITY, Seal,
        index::{FeedIndex, MergeIndex},
        seal_signer::SealSigner,
        writers::Writers,
    },
    worker::{self, Notifier, RepairHook, Running},
};
use crate::raft::{Boundaries, Boundary};

/// The parts of a node that the stages work with.
pub struct BackgroundDeps<'a> {
    /// Where applied records come from.
    pub state: Arc<State>,
    /// The tree that `prove` extends.
    pub tree: Arc<Tree>,
    /// Signs checkpoints; none in an embedded ledger.
    pub signer: Option<Signer>,
    /// Where the checkpoint of the sealed segments is kept.
    pub data_dir: &'a Path,
    /// Records how far the tree has come.
    pub mark: HighWaterMark,
    /// How far the tree had come before this start.
    pub high_water: Option<HighWater>,
    /// The log that sealed segments replace.
    pub wal: Wal,
    /// How `seal` compresses segments.
    pub compression: Compression,
    /// Whether reads wait for the key map and for `prove`, which then go before `seal` and `index`.
    pub key_proofs: bool,
    /// The processors that the node counts on.
    pub processors: usize,
    /// Whether stages get threads.
    pub driver: Driver,
    /// Reports a stage that panics.
    pub tasks: &'a Tasks,
    /// Planted bugs.
    pub sabotage: base::planted::Sabotage,
}

/// The running stages.
#[derive(Debug)]
pub struct Background {
    state: Arc<State>,
    prove: Running,
    seal: Running,
    index: Running,
    merge: Running,
    /// Wakes `prove`.
    pub notifier: Notifier,
    recovered: Arc<OnceLock<Seq>>,
    /// Shows the newest signed checkpoint.
    pub checkpoint: ShowCheckpoint,
    /// The newest sealed segment's end.
    pub boundaries: Boundaries,
    /// Whether the next segment has no room on the disk.
    pub disk_is_full: Arc<AtomicBool>,
}

impl Background {
    /// Starts the stages.
    ///
    /// # Errors
    /// [`Code::Corrupt`](types::error::Code::Corrupt) when the newest segment has no boundary.
    pub fn start(deps: BackgroundDeps<'_>, gauges: &Gauges) -> Result<Self> {
        let BackgroundDeps {
            state,
            tree,
            signer,
            data_dir,
            mark,
            high_water,
            wal,
            compression,
            key_proofs,
            processors,
            driver,
            tasks,
            sabotage,
        } = deps;
        let priority = key_proofs.then_some(Priority::Low);
        let [notifier, to_seal, to_index, to_merge]: [Notifier; 4] = Default::default();
        let newest = match state.sealed().segments().last().map(|segment| segment.open()).transpose()? {
            None => None,
            Some(newest) => {
                let newest = newest.summary();
                let membership = boundary::Boundary::decode(&newest.boundary)?.membership;
                Some(Boundary { log: newest.last_log, membership })
            }
        };
        let (tell_boundaries, boundaries) = watch::channel(newest);
        let sealed = state.sealed().clone();
        let index = FeedIndex::new(sealed.clone(), to_seal.clone(), to_merge.clone(), gauges.index.clone());
        let merge = MergeIndex::new(sealed);
        // An embedded ledger has nobody to take a segment from.
        let (sealed, is_alone) = (state.sealed().clone(), signer.is_none());
        let start_repair: RepairHook = Arc::new(move |error| !is_alone && sealed.start_repair(error));
        let index = worker::spawn_at(priority, index, to_index.clone(), driver, start_repair.clone(), tasks);
        let merge = worker::spawn(merge, to_merge.clone(), driver, start_repair.clone(), tasks);
        let (seal_gauge, prove_gauge) = (gauges.seal.clone(), gauges.prove.clone());
        let disk_is_full = Arc::<AtomicBool>::default();
        let recovered = Arc::<OnceLock<Seq>>::default();
        let (prove, checkpoint) = Prove::new(
            state.clone(),
            tree.clone(),
            signer.clone(),
            recovered.clone(),
            Marks { mark, high_water },
            to_seal.clone(),
            prove_gauge,
        );
        let seal = Seal::new(
            state.clone(),
            tree,
            wal,
            tell_boundaries,
            to_index.clone(),
            seal_gauge,
            disk_is_full.clone(),
        )
        .compressing(compression)
        .signing(signer.map(|signer| SealSigner::new(signer, data_dir.to_owned(), checkpoint.subscribe())));
        let seal = match (processors, driver) {
            (..=1, _) => seal,
            (_, Driver::Thread) => seal.overlapping(
                Writers::with_threads(OVERLAPPED, priority.unwrap_or(PRIORITY), &to_seal)?,
                processors,
            ),
            _ => seal.overlapping(Writers::default(), processors).planting(sabotage.name_out_of_order),
        };
        let seal = worker::spawn_at(priority, seal, to_seal, driver, start_repair.clone(), tasks);
        let prove = prove.with_timeline(gauges.timeline.clone());
        let prove = worker::spawn(prove, notifier.clone(), driver, start_repair, tasks);
        // A restart may have left some of it to do, and a checkpoint is wanted of what there is.
        notifier.notify();
        to_index.notify();
        to_merge.notify();
        Ok(Self {
            state,
            prove,
            seal,
            index,
            merge,
            notifier,
            recovered,
            checkpoint,
            boundaries,
            disk_is_full,
        })
    }

    /// Where it is noted that the start is over.
    #[must_use]
    pub fn recovery(&self) -> Recovery {
        Recovery {
            recovered: self.recovered.clone(),
            state: self.state.clone(),
            notifier: self.notifier.clone(),
        }
    }

    /// Waits until one of them has stopped and says why, if there is a why.
    pub async fn stopped(&self) -> Option<String> {
        tokio::select! {
            biased;
            why = self.prove.stopped() => why,
            why = self.seal.stopped() => why,
            why = self.index.stopped() => why,
            why = self.merge.stopped() => why,
        }
    }

    /// Stops them where they are: what is not sealed is in the log.
    pub async fn stop(mut self) -> Option<String> {
        // A run may wait for the index to merge earlier ones.
        self.state.sealed().close();
        let (prove, seal) = (self.prove.stop().await, self.seal.stop().await);
        let (index, merge) = (self.index.stop().await, self.merge.stop().await);
        prove.or(seal).or(index).or(merge)
    }
}

/// Where it is noted that everything is applied that was committed before the start.
#[derive(Debug)]
pub struct Recovery {
    recovered: Arc<OnceLock<Seq>>,
    state: Arc<State>,
    notifier: Notifier,
}

impl Recovery {
    /// Whether recovery has finished.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.recovered.get().is_some()
    }

    /// Marks recovery as finished. From now on checkpoints may be signed.
    pub fn finish(&self) {
        // The first time counts.
        let _ = self.recovered.set(self.state.applied());
        self.notifier.notify();
    }
}
