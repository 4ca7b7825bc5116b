//! The way in: the story of one record, a folder for each stage.
//!
//! ```text
//!            permit               ≤ ops, bytes          ≤ 4 entries or 16 MiB in flight
//!  client ──────────► ingest ─────────────────► batch ─────────────────────────► replicate
//!  the room a request    │ ≤ pipeline.ingest_bytes_max                               │ Raft: log, sync,
//!  holds is given back   │ of requests, from here                                    │ quorum
//!  with its answer       ▼ to the answer                                             ▼
//!                      answer ◄──────────────────────────────────────────────────── apply
//!                      (nobody waits from here on)                              │ applied records
//!                                                                                    ▼
//!   segments ◄── index ◄── files ── seal ◄─────────────── full and proven ──────── prove ──► checkpoints
//!                     │               ≤ storage.unsealed_bytes_max in memory, or writes wait
//!                     └──────► archive ──► objects in a store, one segment at a time, on the leader
//! ```
//!
//! Positions, in this order always: proposed ≥ committed ≥ applied ≥ proven ≥ sealed ≥ archived.
//!
//! | stage | workers that only follow it |
//! |---|---|
//! | 1. [`ingest`] | |
//! | 2. [`batch`] | |
//! | 3. [`replicate`] | |
//! | 4. [`apply`] | [`apply::prove`]; [`apply::map`], with `ledger.key_proofs` |
//! | 5. [`seal`] | [`seal::index`], [`seal::search_filters`] |
//! | 6. archive, which is `engine::archiver` because it also reads and repairs | its `tier` |
//!
//! No stage uses another, except `replicate`, through which all of them propose. What stages share lies beside
//! [`message`]. Only `batch` has a queue; what may wait in it is bounded in bytes by the permits of `ingest`.

pub mod apply;
pub mod background;
pub mod backpressure;
pub mod batch;
pub mod budget;
pub mod disk_space;
pub mod gauge;
mod give_up;
pub mod ingest;
pub mod message;
pub mod replicate;
pub mod seal;
pub mod worker;

use std::sync::{Arc, atomic::AtomicBool};

use base::{
    config::Config,
    env::Network,
    runtime::{Task, Tasks},
    trace::Timeline,
};
use hdrhistogram::Histogram;
use store::{state::State, wal::Wal};
use tokio::sync::{mpsc, watch};

use self::{
    backpressure::Backpressure,
    batch::{BatchStage, Running, gathering},
    disk_space::DiskSpace,
    gauge::{Gauge, Reading},
    ingest::{Ingest, IngestDeps, end_segment::EndSegment, reserve::Bypass},
    message::{Inbox, ToBatch},
    replicate::{
        Replicate, ReplicateDeps,
        entry_clock::EntryClock,
        forward::{self, Accept, Forward, Numbers, Proposer},
        hand_over,
        packing::{OwnEntries, Packing},
        slowness::Slowness,
    },
    seal::age,
};
use crate::{
    cluster::archives::Archives,
    raft::{Boundaries, Consensus},
};

/// The gauges of all stages, made before the stages so that replay is measured, too.
#[derive(Clone, Debug)]
pub struct Gauges {
    ingest: Arc<Gauge>,
    batch: Arc<Gauge>,
    replicate: Arc<Gauge>,
    /// For [`apply::Apply`], which Raft drives.
    pub apply: Arc<Gauge>,
    prove: Arc<Gauge>,
    seal: Arc<Gauge>,
    index: Arc<Gauge>,
    /// For the archiver.
    pub archive: Arc<Gauge>,
    /// When the stages worked on which records; off unless traces are on.
    pub timeline: Timeline,
}

impl Default for Gauges {
    fn default() -> Self {
        Self {
            ingest: Gauge::new("ingest"),
            batch: Gauge::new("batch"),
            replicate: Gauge::new("replicate"),
            apply: Gauge::new("apply"),
            prove: Gauge::new("prove"),
            seal: Gauge::new("seal"),
            index: Gauge::new("index"),
            archive: Gauge::new("archive"),
            timeline: Timeline::default(),
        }
    }
}

impl Gauges {
    /// What every stage holds, in the order records meet them.
    #[must_use]
    pub fn read(&self) -> Vec<Reading> {
        self.all().map(|gauge| gauge.read()).into()
    }

    /// How long things stayed in every stage, in microseconds, in the same order.
    #[must_use]
    pub fn stays_us(&self) -> Vec<(&'static str, Histogram<u64>)> {
        self.all().map(|gauge| (gauge.name(), gauge.stays_us())).into()
    }

    fn all(&self) -> [&Arc<Gauge>; 8] {
        let Self { ingest, batch, replicate, apply, prove, seal, index, archive, timeline: _ } = self;
        [ingest, batch, replicate, apply, prove, seal, index, archive]
    }
}

/// The running stages.
#[derive(Debug)]
pub struct Pipeline {
    ingest: Ingest,
    clock: Arc<EntryClock>,
    accept: Accept,
    batch: Running,
    batch_limits: BatchLimits,
    /// What brings new entries; ends first.
    proposing: [Task; 2],
    /// What answers those who would wait too long.
    answering: Task,
}

/// Changes the limits of `batch` while it runs.
#[derive(Clone, Debug)]
pub struct BatchLimits {
    inbox: Inbox,
    processors: usize,
}

impl BatchLimits {
    /// Entries that close from now on follow this configuration.
    pub fn set(&self, config: Arc<Config>) {
        // A stage that has stopped needs no limits.
        drop(self.inbox.send(ToBatch::Reload { config, processors: self.processors }));
    }
}

/// What the stages up to the answer stand on.
#[derive(Debug)]
pub struct PipelineDeps {
    /// The log, asked whether it takes writes.
    pub wal: Wal,
    /// Where entries are proposed.
    pub consensus: Consensus,
    /// What entries are applied to.
    pub state: Arc<State>,
    /// Tells of every segment that is sealed.
    pub boundaries: Boundaries,
    /// The way to the other members.
    pub network: Arc<dyn Network>,
    /// Who hears of a panic.
    pub tasks: Tasks,
    /// Whether the next segment has no room on the disk.
    pub disk_is_full: Arc<AtomicBool>,
    /// Asked which members can fill the archive.
    pub archives: Archives,
    /// Tells this life of the member's process from all others.
    pub life: u64,
    /// The feature level below which no write is taken.
    pub floor: u32,
    /// The processors that the node counts on.
    pub processors: usize,
    /// Shared with [`apply::Apply`].
    pub own_entries: OwnEntries,
}

impl Pipeline {
    /// Wires the stages, last first, and starts them on the current runtime.
    #[must_use]
    pub fn start(config: &Config, deps: PipelineDeps, gauges: &Gauges) -> Self {
        let PipelineDeps { wal, consensus, state, boundaries, network, tasks, disk_is_full, life, .. } = deps;
        let Config { limits, storage, .. } = config;
        let (inbox, queue) = mpsc::unbounded_channel();
        let clock = Arc::new(EntryClock::new(consensus.clocks().clone(), limits.clock_skew_max_ms));
        let age =
            age::end_old_segments(consensus.clone(), state.clone(), clock.clone(), storage.segment_age());
        let age = tasks.spawn("age", age);
        let unsealed = Backpressure::new(state.clone(), boundaries, disk_is_full, storage.unsealed_bytes_max)
            .sealing_at_once(seal::at_once(deps.processors));
        let (lost, watch_lost) = watch::channel(false);
        let proposer =
            Proposer::new(consensus.clone(), state.clone(), clock.clone(), wal.clone(), watch_lost);
        let room = DiskSpace::new(wal.clone(), unsealed.clone());
        let slowness = Slowness::new(wal.clone(), unsealed.clone());
        let accept =
            Accept::serve(&*network, proposer.clone(), unsealed.clone(), room.clone(), slowness.clone());
        let bounds = forward::Bounds {
            leader_patience: config.consensus.leader_patience,
            outcome_patience: limits.write_timeout,
        };
        let numbers = Numbers::new(consensus.id(), life);
        let forward = Forward::new(network, proposer, numbers, bounds);
        let hand_over =
            hand_over::hand_over_to_better(consensus.clone(), room, slowness, deps.archives, forward.clone());
        let hand_over = tasks.spawn("hand-over", hand_over);
        let end_segment = EndSegment::new(
            consensus.clone(),
            state.clone(),
            forward.clone(),
            unsealed.clone(),
            limits.write_timeout,
        );
        let floor = ingest::floor::Floor { state: state.clone(), level: deps.floor };
        let replicate = Replicate::new(ReplicateDeps {
            consensus: consensus.clone(),
            state,
            clock: clock.clone(),
            forward: forward.clone(),
            settled: inbox.clone(),
            packing: Packing::new(config.wal.compression, deps.processors, wal.clone()),
            own_entries: deps.own_entries,
            gauge: gauges.replicate.clone(),
            tasks: tasks.clone(),
        });
        let batch = BatchStage::new(
            gathering::Bounds::new(config, deps.processors),
            consensus.round_trips().clone(),
            wal.clone(),
            replicate,
            gauges.batch.clone(),
            consensus.sabotage(),
        );
        let is_shedding = batch.is_shedding();
        let batch = batch.spawn(queue, &tasks);
        let patience = config.consensus.leader_patience;
        let give_up = give_up::watch(wal.clone(), consensus.clone(), patience, lost, inbox.clone());
        let give_up = tasks.spawn("give-up", give_up);
        let batch_limits = BatchLimits { inbox: inbox.clone(), processors: deps.processors };
        let gauge = gauges.ingest.clone();
        let ingest = Ingest::new(
            config,
            IngestDeps {
                floor,
                wal,
                consensus,
                batch: inbox,
                is_shedding,
                gauge,
                unsealed,
                end_segment,
                bypass: Bypass(forward),
            },
        );
        Self { ingest, clock, accept, batch, batch_limits, proposing: [age, hand_over], answering: give_up }
    }

    /// The entrance.
    #[must_use]
    pub fn ingest(&self) -> Ingest {
        self.ingest.clone()
    }

    /// The limits that a reload changes.
    #[must_use]
    pub fn batch_limits(&self) -> BatchLimits {
        self.batch_limits.clone()
    }

    /// What gives entries their time while this member leads.
    #[must_use]
    pub fn clock(&self) -> Arc<EntryClock> {
        self.clock.clone()
    }

    /// Waits until a stage has stopped and says why, if there is a why.
    pub async fn stopped(&self) -> Option<String> {
        self.batch.stopped().await
    }

    /// Refuses new requests, answers those admitted, stops.
    pub async fn stop(self) -> Option<String> {
        drop(self.proposing);
        self.ingest.close();
        self.accept.close();
        let why = self.batch.stop().await;
        drop(self.answering);
        why
    }
}
