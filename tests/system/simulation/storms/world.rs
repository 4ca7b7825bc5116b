//! Members that start, lose their power and start again, each by itself, while the others go on.
//!
//! Other simulations tend their cluster between two steps of the test. Here a task supervises each member, so that
//! storms and clients run beside the starts.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Acquire, Relaxed, Release},
        },
    },
    time::Duration,
};

use parking_lot::Mutex;
use scribe_ledger::{
    config::{Config, WalCompression},
    env::Rng,
    node::{Ended, Node, NodeInfo},
    pipeline::ingest::Ingest,
    proof::{Hash, checkpoint::Checkpoint, note::Note},
    raft::Sabotage,
    read::{Proofs, Reader},
    sim::{SimIo, SimNetwork, SimRng},
    types::{NodeId, Seq},
    wal,
};
use support::sim::{Cluster, Machine, Tuning};
use tokio::time::sleep;

/// Bugs to find.
#[derive(Clone, Copy, Debug, Default)]
pub struct Planted {
    pub raft: Sabotage,
    pub wal: wal::Sabotage,
}

/// A member's handles while it runs.
#[derive(Clone)]
pub struct Running {
    pub info: NodeInfo,
    pub ingest: Ingest,
    pub reader: Reader,
    pub proofs: Proofs,
}

pub struct World {
    pub cluster: Cluster,
    /// Those that found the group: 1 up to this number. The one behind them comes later.
    pub founders: NodeId,
    running: Mutex<BTreeMap<NodeId, Running>>,
    /// For how long each member's power stays off the next time, in milliseconds.
    off_ms: Vec<AtomicU64>,
    /// What no fault excuses.
    failures: Mutex<Vec<String>>,
    /// Roots that were signed or computed for a size, by anybody at any time.
    roots: Mutex<BTreeMap<Seq, Hash>>,
    over: AtomicBool,
    /// One administrator at a time.
    pub administrator: tokio::sync::Mutex<()>,
}

impl World {
    /// Begins a group of so many founders, or of as many as the seed says.
    pub fn start(seed: u64, planted: Planted, founders: Option<NodeId>, tuning: Tuning) -> Arc<Self> {
        let rng = SimRng::new(seed);
        let drawn = [3, 3, 5][rng.below(3) as usize];
        let founders = founders.unwrap_or(drawn);
        let machine = |id| {
            let mut machine = Machine::new(id, founders, SimIo::new(rng.next_u64()));
            machine.clock.set_ahead_ms(rng.below(500) as i64);
            machine.config.wal.compression = [WalCompression::On, WalCompression::Off][rng.below(2) as usize];
            machine
        };
        let machines = (1..=founders + 1).map(machine).collect();
        let network = SimNetwork::new(rng.next_u64(), [0, 0, 50, 200][rng.below(4) as usize]);
        network.repeat_one_in([0, 10][rng.below(2) as usize]);
        let spoils_one_in = [0, 3][rng.below(2) as usize];
        let keep_bytes = [0, 4 << 10, 1 << 20][rng.below(3) as usize];
        let mut cluster = Cluster::of(machines, network, rng).with(|machine| {
            (machine.sabotage, machine.wal_sabotage) = (planted.raft, planted.wal);
            machine.processors = support::sim::processors_of(seed);
            machine.keep_log_for_followers(keep_bytes);
            configure(&mut machine.config);
            *machine.tuning.lock() = tuning;
        });
        cluster.spoiling.one_in.store(spoils_one_in, Relaxed);
        cluster.excuses = &["injected", "power is off", "no space", "No space"];
        let world = Arc::new(Self {
            off_ms: cluster.machines.iter().map(|_| AtomicU64::new(0)).collect(),
            cluster,
            founders,
            running: Mutex::default(),
            failures: Mutex::default(),
            roots: Mutex::default(),
            over: AtomicBool::new(false),
            administrator: tokio::sync::Mutex::default(),
        });
        for id in 1..=founders + 1 {
            tokio::spawn(world.clone().supervise(id));
        }
        world
    }

    /// Simulated time since 1970.
    pub fn now_ms(&self) -> u64 {
        self.machine(1).clock.right_ms()
    }

    fn machine(&self, id: NodeId) -> &Machine {
        &self.cluster.machines[place(id)]
    }

    pub fn disk(&self, id: NodeId) -> &SimIo {
        &self.machine(id).disk
    }

    pub fn ids(&self) -> Vec<NodeId> {
        self.cluster.machines.iter().map(|machine| machine.id).collect()
    }

    /// Whoever runs.
    pub fn running(&self) -> BTreeMap<NodeId, Running> {
        self.running.lock().clone()
    }

    /// A member's handles, if it runs.
    pub fn member(&self, id: NodeId) -> Option<Running> {
        self.running.lock().get(&id).cloned()
    }

    /// The member of the highest term that believes to lead.
    pub fn leader(&self) -> Option<(NodeId, Running)> {
        let leads = |(id, node): (&NodeId, &Running)| {
            let positions = node.info.positions();
            (positions.role == "leader").then(|| (positions.term, *id, node.clone()))
        };
        let running = self.running.lock();
        running
            .iter()
            .filter_map(leads)
            .max_by_key(|(term, id, _)| (*term, *id))
            .map(|(_, id, node)| (id, node))
    }

    /// Cuts a member's power for so long.
    pub fn power_cut(&self, id: NodeId, off: Duration) {
        self.off_ms[place(id)].store(off.as_millis() as u64, Relaxed);
        self.cluster.network.unplug(id);
        self.machine(id).power_off();
    }

    /// Sets what a member's next start runs with.
    pub fn tune(&self, id: NodeId, tuning: Tuning) {
        *self.machine(id).tuning.lock() = tuning;
    }

    /// Limits what the disk of a member's log carries; 0 = no limit.
    pub fn slow_down_log(&self, id: NodeId, bytes_per_sec: u64) {
        self.machine(id).log_bytes_per_sec.store(bytes_per_sec, Relaxed);
    }

    pub fn fail(&self, why: String) {
        self.failures.lock().push(why);
    }

    pub fn failures(&self) -> Vec<String> {
        self.failures.lock().clone()
    }

    pub fn end(&self) {
        self.over.store(true, Release);
    }

    pub fn is_over(&self) -> bool {
        self.over.load(Acquire)
    }

    /// Notes the root that somebody gives for a size.
    pub fn note_root(&self, id: NodeId, size: Seq, root: Hash) {
        let first = *self.roots.lock().entry(size).or_insert(root);
        if first != root {
            self.fail(format!("member {id} gives another root of {size} records than was given before"));
        }
    }

    /// Notes the newest checkpoint of everybody.
    pub fn note_checkpoints(&self) {
        for (id, node) in self.running() {
            if let Some(signed) = node.proofs.checkpoint() {
                self.note_root(id, signed.size, signed.root);
                // One line that is wrong, and verifiers refuse all of it.
                let note = Note::parse(signed.note.as_bytes());
                let opened = note.and_then(|note| {
                    let keys = node.proofs.keys();
                    Checkpoint::open(&note, &keys).map(|(of, signers)| (of.size(), *of.root(), signers.len()))
                });
                if opened != Ok((signed.size.0, signed.root, 1 + signed.cosigners.len())) {
                    self.fail(format!("member {id} shows {signed:?}, of which verifiers say {opened:?}"));
                }
            }
        }
    }

    /// Lets a member run, and starts it again whenever it can be.
    async fn supervise(self: Arc<Self>, id: NodeId) {
        let disk = self.disk(id).clone();
        loop {
            match self.cluster.boot(place(id)).await {
                Some(Ok(node)) => self.run(id, node).await,
                Some(Err(error)) if !disk.is_down() => {
                    self.excuse(id, "does not start", error.message());
                    disk.crash();
                }
                _ => {}
            }
            self.machine(id).end_life();
            self.cluster.network.unplug(id);
            if disk.is_down() {
                sleep(Duration::from_millis(5 + self.off_ms[place(id)].load(Relaxed))).await;
                disk.restart();
            }
        }
    }

    /// Gives a node's handles out until it has to end.
    async fn run(&self, id: NodeId, node: Node) {
        let handles = Running {
            info: node.info(),
            ingest: node.ingest(),
            reader: node.reader(),
            proofs: node.proofs(),
        };
        self.running.lock().insert(id, handles);
        let ended = self.machine(id).while_powered(node.ended()).await;
        self.running.lock().remove(&id);
        let disk = self.disk(id);
        match ended {
            Some(Ended::Restart(_)) => {
                self.cluster.network.unplug(id);
                if node.stop().await.is_err() {
                    disk.crash();
                }
                return;
            }
            Some(Ended::Failed(why)) if !disk.is_down() => {
                self.excuse(id, "has failed", &why);
                disk.crash();
            }
            _ => {}
        }
        self.machine(id).end_life();
        // Nothing reaches its disk or the others any more; this only ends its tasks.
        tokio::spawn(node.stop());
    }

    /// Only a fault that was injected excuses a member that does not go on.
    fn excuse(&self, id: NodeId, what: &str, why: &str) {
        if !self.cluster.is_excused(place(id), why) {
            self.fail(format!("member {id} {what}: {why}"));
        }
    }
}

fn place(id: NodeId) -> usize {
    id as usize - 1
}

fn configure(config: &mut Config) {
    // Otherwise the founder names the log after a cluster that the others have not heard of.
    config.ledger.origin = "sim".into();
    config.consensus.heartbeat_interval_ms = 75;
    config.consensus.leader_patience = Duration::from_secs(1);
    config.limits.write_timeout = Duration::from_secs(2);
    config.limits.shutdown_timeout = Duration::from_millis(200);
}
