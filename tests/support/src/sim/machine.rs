//! What a member runs on, and keeps from one start to the next: disk, clock, configuration and build.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use scribe_ledger::{
    archive::Store,
    config::Config,
    env::{Clock, Io},
    node::{Bootstrap, StartOptions},
    raft::{Member, Sabotage},
    sim::{SimIo, SimRng},
    state::settings::FEATURE_LEVEL,
    types::NodeId,
    wal::{self, Driver, WalOptions},
};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use crate::way::{Behind, Call, Way};

/// When simulations begin, in milliseconds since 1970.
const BASE_MS: u64 = 1_700_000_000_000;

/// The Raft and batch settings of a member's next start.
#[derive(Clone, Copy, Debug, Default)]
pub enum Tuning {
    /// Those of its configuration.
    #[default]
    Configured,
    /// Drawn anew at each start.
    Drawn,
    /// Those of its configuration, with this election timeout.
    ElectionTimeoutMs(u64),
}

impl Tuning {
    /// The configuration of one start. Members may have any mix of valid settings.
    pub fn apply(self, config: &Config, rng: &SimRng) -> Config {
        let (mut config, pick) =
            (config.clone(), |among: &[u64]| among[rng.below(among.len() as u64) as usize]);
        let Config { consensus, pipeline, .. } = &mut config;
        match self {
            Self::Configured => {}
            Self::ElectionTimeoutMs(ms) => {
                (consensus.election_timeout_ms, consensus.heartbeat_interval_ms) = (ms, ms / 4)
            }
            Self::Drawn => {
                consensus.election_timeout_ms = pick(&[100, 150, 300, 300, 300, 600, 3_000]);
                consensus.heartbeat_interval_ms = consensus.election_timeout_ms / pick(&[3, 4, 5]);
                consensus.max_payload_entries = pick(&[1, 3, 300, 300]);
                pipeline.batch_ops_max = pick(&[1, 4, 16_384]) as usize;
                pipeline.batch_bytes_max = pick(&[1 << 10, 512 << 10]) as usize;
                pipeline.batch_linger = Duration::from_millis(pick(&[0, 0, 1, 20]));
                pipeline.inflight_entries_max = pick(&[1, 2, 4, 32]) as usize;
            }
        }
        config
    }
}

/// One member's machine. A change of its fields takes effect at the next start.
pub struct Machine {
    pub id: NodeId,
    pub disk: SimIo,
    /// What the node sees of disks: `disk`, unless a test puts a [`Way`] in front of it.
    pub io: Arc<dyn Io>,
    pub clock: Arc<MemberClock>,
    pub config: Config,
    pub tuning: Mutex<Tuning>,
    pub bootstrap: Bootstrap,
    pub feature_level: u32,
    /// The processors that the node counts on; see [`processors_of`].
    pub processors: usize,
    /// Planted bugs of consensus.
    pub sabotage: Sabotage,
    /// Planted bugs of the log.
    pub wal_sabotage: wal::Sabotage,
    /// While set, no write to the log returns. Takes effect at once.
    pub log_hangs: Arc<AtomicBool>,
    /// What the disk of the log carries; 0 = no limit. Takes effect at once.
    pub log_bytes_per_sec: Arc<AtomicU64>,
    /// What each sync of the log takes beside its bytes. Takes effect at once.
    pub log_sync_ms: Arc<AtomicU64>,
    /// A bucket in the place of the configured archive.
    pub bucket: Option<Arc<dyn Store>>,
    lives_ended: Arc<AtomicU64>,
    power: Notify,
}

impl Machine {
    /// Member 1 founds a cluster of the members `1..=founders`; all others join it.
    pub fn new(id: NodeId, founders: NodeId, disk: SimIo) -> Self {
        let bootstrap = match id {
            1 => Bootstrap::Group((1..=founders).map(|id| (id, address(id))).collect()),
            _ => Bootstrap::Join { cluster_id: "sim".into(), incarnation: None },
        };
        Self {
            id,
            io: Arc::new(disk.clone()),
            disk,
            clock: Arc::default(),
            config: config(id),
            tuning: Mutex::default(),
            bootstrap,
            feature_level: FEATURE_LEVEL,
            processors: 2,
            sabotage: Sabotage::default(),
            wal_sabotage: wal::Sabotage::default(),
            log_hangs: Arc::default(),
            log_bytes_per_sec: Arc::default(),
            log_sync_ms: Arc::default(),
            bucket: None,
            lives_ended: Arc::default(),
            power: Notify::new(),
        }
    }

    /// Makes the log so short that a member which falls behind by more than this needs segments.
    pub fn keep_log_for_followers(&mut self, bytes: u64) {
        let wal = &mut self.config.wal;
        wal.file_bytes = 16 << 10;
        wal.tail_bytes_max = 4 << 10;
        wal.keep_bytes = 0;
        wal.keep_bytes_for_followers = bytes;
    }

    /// The disk loses what was not synced, and takes nothing until it is restarted.
    pub fn power_off(&self) {
        self.disk.crash();
        self.power.notify_one();
    }

    /// Runs `work` to its end, unless the power goes first.
    pub async fn while_powered<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let power_gone = async {
            while !self.disk.is_down() {
                // A fault of the disk that takes the power with it notifies nobody.
                let _ = timeout(Duration::from_millis(100), self.power.notified()).await;
            }
        };
        tokio::select! {
            biased;
            () = power_gone => None,
            done = work => Some(done),
        }
    }

    /// From now on, tasks that are left of earlier starts reach neither the disk nor the network.
    pub fn end_life(&self) {
        self.lives_ended.fetch_add(1, Relaxed);
    }

    /// A number that stays the same for as long as the node runs.
    pub fn life_number(&self) -> u64 {
        self.lives_ended.load(Relaxed)
    }

    pub(super) fn life(&self) -> Life {
        Life { number: self.life_number(), lives_ended: self.lives_ended.clone() }
    }

    pub(super) fn mount(&self) -> Arc<dyn Io> {
        Arc::new(Behind::new(Mounted { io: self.io.clone(), life: self.life() }))
    }

    pub(super) fn start_options(&self) -> StartOptions {
        let mut wal = WalOptions::new(self.config.wal.clone(), Driver::Task);
        wal.sabotage = self.wal_sabotage;
        wal.hangs = self.log_hangs.clone();
        wal.bytes_per_sec = self.log_bytes_per_sec.clone();
        wal.sync_ms = self.log_sync_ms.clone();
        let store = self.bucket.clone();
        let Self { feature_level, processors, sabotage, .. } = *self;
        StartOptions { feature_level, processors, sabotage, store, ..wal.into() }
    }
}

/// The time from one start of a node to its end.
#[derive(Debug, Default)]
pub(super) struct Life {
    number: u64,
    lives_ended: Arc<AtomicU64>,
}

impl Life {
    pub(super) fn is_over(&self) -> bool {
        self.lives_ended.load(Relaxed) != self.number
    }
}

/// One life's way to the disk.
#[derive(Debug)]
struct Mounted {
    io: Arc<dyn Io>,
    life: Life,
}

impl Way for Mounted {
    fn disk(&self, _: &Path) -> &dyn Io {
        &*self.io
    }

    fn pass<T>(&self, _: Call, _: &Path, make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if self.life.is_over() { Err(io::Error::other("the power is off")) } else { make() }
    }
}

/// A clock that goes with the simulation's, and is as wrong as it is set.
#[derive(Debug)]
pub struct MemberClock {
    started: Instant,
    ahead_ms: AtomicI64,
}

impl Default for MemberClock {
    fn default() -> Self {
        Self { started: Instant::now(), ahead_ms: AtomicI64::new(0) }
    }
}

impl MemberClock {
    /// What a right clock shows.
    pub fn right_ms(&self) -> u64 {
        BASE_MS + self.started.elapsed().as_millis() as u64
    }

    pub fn set_ahead_ms(&self, ms: i64) {
        self.ahead_ms.store(ms, Relaxed);
    }

    pub fn is_wrong(&self) -> bool {
        self.ahead_ms.load(Relaxed) != 0
    }
}

impl Clock for MemberClock {
    fn now_ms(&self) -> u64 {
        self.right_ms().saturating_add_signed(self.ahead_ms.load(Relaxed))
    }
}

/// Seeds take turns on small, usual and large hosts.
pub const fn processors_of(seed: u64) -> usize {
    [2, 8, 128][(seed % 3) as usize]
}

/// Where a member is reached.
pub fn address(id: NodeId) -> Member {
    Member { raft_addr: format!("sim:{id}"), ..Member::default() }
}

/// Small log files and segments, quick elections, no archive.
pub fn config(id: NodeId) -> Config {
    let mut config = Config::default();
    config.node.id = id;
    config.node.data_dir = "/ledger".into();
    config.storage.tiering.enable_auto_archival = false;
    config.wal.file_bytes = 64 << 10;
    config.wal.group_bytes_max = 16 << 10;
    config.wal.tail_bytes_max = 16 << 10;
    config.wal.disk_free_bytes_min = 0;
    config.storage.segment_size = 4 << 10;
    config.consensus.election_timeout_ms = 300;
    config.consensus.heartbeat_interval_ms = 50;
    config
}
