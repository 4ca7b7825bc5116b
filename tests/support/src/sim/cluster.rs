//! Members that are started, stopped, cut off and written to. Methods take a member's place, `at`; its id is `at + 1`.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Index,
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt, future::join_all};
use scribe_ledger::{
    api::NodeView,
    env::{Env, Rng},
    error::Result,
    node::{Ended, Node},
    runtime::Tasks,
    sim::{SimIo, SimNetwork, SimRng},
    state::batch::{Draft, EventDraft},
    types::Seq,
};
use tokio::time::{Instant, sleep, timeout};

use super::{Cable, Machine, Spoiling, Tuning, processors_of};
use crate::wait::{PATIENCE, STEP, holds_within};

/// A simulated cluster. `cluster[at]` is the node of a member that runs.
pub struct Cluster {
    pub rng: SimRng,
    pub network: SimNetwork,
    pub machines: Vec<Machine>,
    pub nodes: Vec<Option<Node>>,
    pub spoiling: Arc<Spoiling>,
    /// Parts of the errors with which a member may end. Any other end, but for a power cut, fails the test.
    pub excuses: &'static [&'static str],
    /// Simulated time within which a cluster that can work again has to.
    pub patience: Duration,
    /// How often each member has asked to be started again.
    pub restarts: Vec<u64>,
    /// Values whose writes were answered, and their positions.
    pub answered: BTreeMap<String, Seq>,
}

impl Index<usize> for Cluster {
    type Output = Node;

    fn index(&self, at: usize) -> &Node {
        self.nodes[at].as_ref().expect("the member runs")
    }
}

/// The network keeps the nodes' handlers, and they keep the network. Every seed would leak its nodes and disks.
impl Drop for Cluster {
    fn drop(&mut self) {
        self.machines.iter().for_each(|machine| self.network.unplug(machine.id));
    }
}

impl Cluster {
    /// So many founders with empty disks, on a network that loses nothing. None runs yet.
    pub fn new(seed: u64, count: u64) -> Self {
        let rng = SimRng::new(seed);
        let machines = (1..=count).map(|id| Machine::new(id, count, SimIo::new(rng.next_u64()))).collect();
        Self::of(machines, SimNetwork::new(rng.next_u64(), 0), rng)
            .with(|machine| machine.processors = processors_of(seed))
    }

    /// These machines, in the order of their ids. None runs yet.
    pub fn of(machines: Vec<Machine>, network: SimNetwork, rng: SimRng) -> Self {
        Self {
            nodes: machines.iter().map(|_| None).collect(),
            restarts: vec![0; machines.len()],
            rng,
            network,
            machines,
            spoiling: Arc::default(),
            excuses: &[],
            patience: PATIENCE,
            answered: BTreeMap::new(),
        }
    }

    /// With this change to every machine.
    pub fn with(mut self, change: impl FnMut(&mut Machine)) -> Self {
        self.machines.iter_mut().for_each(change);
        self
    }

    /// With members that draw their Raft and batch settings at each start.
    pub fn with_drawn_settings(self) -> Self {
        self.with(|machine| *machine.tuning.lock() = Tuning::Drawn)
    }

    /// With a network that loses one message in so many; none for 0.
    pub fn losing_one_in(self, count: u64) -> Self {
        self.network.lose_one_in(count);
        self
    }

    /// With all members running.
    pub async fn start(mut self) -> Self {
        self.start_missing().await;
        self
    }

    /// Starts a member's node and leaves it to the caller. `None` if the power goes meanwhile.
    pub async fn boot(&self, at: usize) -> Option<Result<Node>> {
        let machine = &self.machines[at];
        self.network.set_feature_level(machine.id, machine.feature_level);
        let mut cable = Cable::new(self.network.link(machine.id), self.rng.fork(), &self.spoiling);
        cable.life = machine.life();
        let env = Env {
            io: machine.mount(),
            clock: machine.clock.clone(),
            rng: Arc::new(self.rng.fork()),
            network: Arc::new(cable),
            tasks: Tasks::default(),
        };
        let config = machine.tuning.lock().apply(&machine.config, &self.rng);
        let start = Node::start(env, &config, machine.bootstrap.clone(), machine.start_options());
        machine.while_powered(Box::pin(start)).await
    }

    /// Starts all members that do not run. One that meets an accident is left for the next call.
    pub async fn start_missing(&mut self) {
        let missing: Vec<usize> = (0..self.nodes.len()).filter(|at| self.nodes[*at].is_none()).collect();
        let mut starts = join_all(missing.iter().map(|at| self.boot(*at)));
        let started = match timeout(Duration::from_secs(10), &mut starts).await {
            Ok(started) => started,
            Err(_) => {
                // The member is cut off, and the test cannot heal the network while it waits here.
                self.network.heal();
                timeout(self.patience, &mut starts).await.expect("members start")
            }
        };
        drop(starts);
        for (at, started) in missing.into_iter().zip(started) {
            match started {
                Some(Ok(node)) => self.nodes[at] = Some(node),
                Some(Err(error)) if !self.is_excused(at, error.message()) => {
                    panic!("member {} does not start: {error}", at + 1)
                }
                _ => self.power_cut(at).await,
            }
        }
    }

    /// Whether a fault of the test's own making explains that a member has ended with this error.
    pub fn is_excused(&self, at: usize, why: &str) -> bool {
        self.machines[at].disk.is_down() || self.excuses.iter().any(|excuse| why.contains(excuse))
    }

    /// Stops a member gracefully, if it runs.
    pub async fn stop(&mut self, at: usize) -> Result<()> {
        self.network.unplug(self.machines[at].id);
        let stopped = match self.nodes[at].take() {
            Some(node) => node.stop().await,
            None => Ok(()),
        };
        self.machines[at].end_life();
        stopped
    }

    /// Kills a member's process. What it has written stays, synced or not.
    pub async fn kill(&mut self, at: usize) {
        self.machines[at].disk.kill();
        self.machines[at].end_life();
        // Nothing reaches the disk any more; this only ends the node's tasks.
        let _ = self.stop(at).await;
    }

    /// Cuts a member's power, and gives it back a second later. The member is not started.
    pub async fn power_cut(&mut self, at: usize) {
        self.machines[at].power_off();
        self.machines[at].end_life();
        // Nothing reaches the disk any more; this only ends the node's tasks.
        let _ = self.stop(at).await;
        sleep(Duration::from_secs(1)).await;
        self.machines[at].disk.restart();
    }

    /// Does what a service manager does: starts members again that ask for it, or whose disk or power has failed.
    pub async fn tend(&mut self) {
        for at in 0..self.nodes.len() {
            match self.nodes[at].as_ref().and_then(|node| node.ended().now_or_never()) {
                _ if self.machines[at].disk.is_down() => self.power_cut(at).await,
                None => {}
                Some(Ended::Failed(why)) => {
                    assert!(self.is_excused(at, &why), "member {} has failed: {why}", at + 1);
                    self.power_cut(at).await;
                }
                Some(Ended::Restart(_)) => {
                    self.restarts[at] += 1;
                    if self.stop(at).await.is_err() || self.machines[at].disk.is_down() {
                        self.power_cut(at).await;
                    }
                }
            }
        }
        self.start_missing().await;
    }

    /// Cuts a member off from all others, until the network is healed.
    pub fn cut_off(&self, at: usize) {
        let id = self.machines[at].id;
        for other in self.machines.iter().filter(|other| other.id != id) {
            self.network.cut(other.id, id);
            self.network.cut(id, other.id);
        }
    }

    /// The nodes that run.
    pub fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().flatten()
    }

    /// The leader of the highest term: one that is cut off may not know of its successor.
    pub fn leader(&self) -> Option<usize> {
        let leads = |at: &usize| self.nodes[*at].is_some() && self[*at].info().positions().role == "leader";
        (0..self.nodes.len()).filter(leads).max_by_key(|at| self[*at].info().positions().term)
    }

    /// A member that does not lead, at random.
    pub fn follower(&self) -> usize {
        let count = self.nodes.len();
        (self.leader().unwrap_or(0) + 1 + self.rng.below(count as u64 - 1) as usize) % count
    }

    /// Tries once to write a value through a member, and notes it if it is answered. Values have to be unique.
    pub async fn put(&mut self, at: usize, value: &str) {
        let mut draft = Draft::new();
        draft.put(format!("key-{}", self.rng.below(16)).as_bytes(), value.as_bytes()).unwrap();
        self.submit(at, draft, value).await;
    }

    /// As [`Cluster::put`], as an event of one of three streams.
    async fn append(&mut self, at: usize, value: &str) {
        let mut events = EventDraft::new(&format!("stream-{}", self.rng.below(3)).parse().unwrap());
        events.push(value.as_bytes()).unwrap();
        self.submit(at, events.finish(), value).await;
    }

    async fn submit(&mut self, at: usize, draft: Draft, value: &str) {
        let Some(permit) = self.nodes[at].as_ref().and_then(|node| node.ingest().permit(0).ok()) else {
            return sleep(Duration::from_millis(5)).await;
        };
        if let Ok(Ok(written)) = timeout(Duration::from_secs(2), permit.submit(draft)).await {
            self.answered.insert(value.to_owned(), written.first_seq);
        }
    }

    /// Writes keyed records and events of about 100 bytes to the leader, and tends the members meanwhile.
    pub async fn write(&mut self, tag: &str, count: u64) {
        for n in 0..count {
            if n % 8 == 0 {
                self.tend().await;
            }
            let (at, value) = (self.leader().unwrap_or(0), format!("{tag}-{n}-{}", "x".repeat(80)));
            // Some segments get events, and others none.
            if n % 64 >= 48 { self.append(at, &value).await } else { self.put(at, &value).await }
        }
    }

    /// Waits until `holds`, and starts no member meanwhile.
    pub async fn wait_until(&self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        let held = holds_within(self.patience, STEP, || holds(self)).await;
        assert!(held, "not in time: {what}\n{}", self.describe());
    }

    /// Tends the members until all of them run and `holds`.
    pub async fn tend_until(&mut self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        let give_up = Instant::now() + self.patience;
        loop {
            self.tend().await;
            if self.nodes.iter().all(Option::is_some) && holds(self) {
                return;
            }
            assert!(Instant::now() < give_up, "not in time: {what}\n{}", self.describe());
            sleep(STEP).await;
        }
    }

    /// Waits until the members that run have a leader and have applied the same whole log.
    pub async fn wait_settled(&self) {
        self.wait_until("all apply the same", Self::is_settled).await;
    }

    /// Tends the members until all have a leader and have applied the same whole log.
    pub async fn tend_until_settled(&mut self) {
        self.tend_until("all apply the same", Self::is_settled).await;
    }

    fn is_settled(&self) -> bool {
        let positions = self.running().map(|node| node.info().positions());
        let ends: BTreeSet<u64> = positions.flat_map(|at| [at.applied, at.proposed]).collect();
        self.leader().is_some() && ends.len() == 1
    }

    /// Asserts that the members that run hold the same ledger, with every write in it that was answered.
    pub fn check(&self) {
        let digests: BTreeSet<_> = self.running().map(|node| node.info().state_digest().unwrap()).collect();
        assert_eq!(digests.len(), 1, "members that applied the same log hold different ledgers");
        for node in self.running() {
            for (value, seq) in &self.answered {
                let record = node.reader().record(*seq).unwrap().map(|record| record.value);
                assert_eq!(record.as_deref(), Some(value.as_bytes()), "answered at {seq} and not there");
            }
        }
    }

    /// A hash of all operations on each disk: two histories with equal traces are the same.
    pub fn traces(&self) -> Vec<u64> {
        self.machines.iter().map(|machine| machine.disk.trace()).collect()
    }

    fn describe(&self) -> String {
        self.running().map(|node| format!("{:?}\n", node.info().status())).collect()
    }
}
