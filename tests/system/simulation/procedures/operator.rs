//! Starts nodes, runs commands and waits, while clients write and hosts reboot. Checks the properties all along.

use std::{collections::BTreeMap, future::ready, sync::Arc, time::Duration};

use futures_util::FutureExt;
use parking_lot::Mutex;
use scribe_ledger::{
    config::Config,
    env::{Env, Rng},
    error::{Code, Result},
    node::NodeInfo,
    proof::Hash,
    read::retry_after_repair,
    sim::SimIo,
    state::batch::Draft,
    types::{NodeId, Seq},
};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::host::{HOSTS, Interruption, Serving, Site, address};
use crate::archive::nodes::disks::ARCHIVE;

/// Simulated time for one step of a procedure, with all of its reboots.
const PATIENCE: Duration = Duration::from_secs(180);
const TICK: Duration = Duration::from_millis(100);

/// A node that its host starts again after each interruption.
struct Service {
    config: Config,
    start_at: Option<Instant>,
}

pub struct Operator {
    pub site: Arc<Site>,
    pub disks: [SimIo; HOSTS],
    pub has_archive: bool,
    /// Clients write at each tick while this is set.
    pub has_clients: bool,
    local_bytes_max: u64,
    services: [Option<Service>; HOSTS],
    /// The host whose steps are interrupted, and how many more times.
    unlucky: (usize, u64),
    sent: u64,
    acknowledged: Arc<Mutex<Vec<(Seq, String)>>>,
    /// The root of each size that a node of a cluster has shown.
    roots: BTreeMap<(String, Seq), Hash>,
}

impl Drop for Operator {
    fn drop(&mut self) {
        self.site.close();
    }
}

impl Operator {
    pub fn new(site: Arc<Site>, has_archive: bool) -> Self {
        Self {
            disks: [(); HOSTS].map(|()| SimIo::new(site.rng.next_u64())),
            local_bytes_max: if has_archive && site.rng.one_in(2) { 24 << 10 } else { 0 },
            site,
            has_archive,
            has_clients: true,
            services: Default::default(),
            unlucky: (0, 0),
            sent: 0,
            acknowledged: Arc::default(),
            roots: BTreeMap::new(),
        }
    }

    /// The settings of a node, with these hosts as its `--peers`.
    pub fn config(&self, id: NodeId, peers: &[usize]) -> Config {
        let mut config = support::sim::config(id);
        config.cluster.peers = peers.iter().copied().map(address).collect();
        (config.wal.file_bytes, config.wal.tail_bytes_max, config.wal.keep_bytes) = (16 << 10, 4 << 10, 0);
        (config.storage.archive_dir, config.storage.segment_age_max) =
            (ARCHIVE.into(), Duration::from_secs(5));
        let tiering = &mut config.storage.tiering;
        (tiering.enable_auto_archival, tiering.local_bytes_max) = (self.has_archive, self.local_bytes_max);
        (tiering.archival_check_interval_secs, tiering.age_threshold_secs) = (4, 0);
        config
    }

    pub fn start(&mut self, at: usize, config: Config) {
        self.site.start_node(at, config.clone(), &self.disks[at]);
        self.services[at] = Some(Service { config, start_at: None });
    }

    pub fn stop(&mut self, at: usize) {
        self.site.stop(at, true);
        self.services[at] = None;
    }

    /// Stops a node, and gives its host an empty disk.
    pub fn lose(&mut self, at: usize) {
        self.stop(at);
        self.disks[at] = SimIo::new(self.site.rng.next_u64());
    }

    /// Lets a node exit, as it does when it is removed.
    pub fn abandon(&mut self, at: usize) {
        self.services[at] = None;
    }

    /// Whether a host's node is started again when it stops.
    pub fn is_started(&self, at: usize) -> bool {
        self.services[at].is_some()
    }

    /// Has the next steps of this host interrupted a few times.
    pub fn interrupt(&mut self, at: usize) {
        self.unlucky = (at, 1 + self.site.rng.below(3));
        *self.site.planned.lock() = None;
        self.plan_interruption();
    }

    fn plan_interruption(&mut self) {
        let (rng, (unlucky, left), mut planned) =
            (&self.site.rng, &mut self.unlucky, self.site.planned.lock());
        if planned.is_none() && *left > 0 {
            *left -= 1;
            let running =
                Vec::from_iter((0..HOSTS).filter(|at| self.services[*at].is_some()).chain([*unlucky]));
            let host =
                if rng.one_in(4) { running[rng.below(running.len() as u64) as usize] } else { *unlucky };
            let victims = (0..HOSTS).filter(|at| rng.below(4) < if at == unlucky { 3 } else { 2 }).collect();
            *planned = Some(Interruption {
                host,
                steps: 1 + rng.below(32 << rng.below(4)),
                victims,
                cuts_power: !rng.one_in(3),
            });
        }
    }

    /// Runs a command again after each interruption, until it succeeds or says that there is nothing left to do.
    pub async fn run(&mut self, at: usize, config: &Config, command: impl AsyncFn(&Env) -> Result<()>) {
        for attempt in 0.. {
            self.plan_interruption();
            let result = command(&self.site.launch(at, config.node.id, &self.disks[at])).await;
            match result {
                _ if self.site.process(at).is_none() => {}
                Err(error) if attempt == 0 || error.code() != Code::InvalidConfig => {
                    panic!("the command fails: {error}")
                }
                _ => return self.site.stop(at, true),
            }
        }
    }

    pub async fn tick(&mut self) {
        self.plan_interruption();
        for (at, service) in self.services.iter_mut().enumerate() {
            let Some(Service { config, start_at }) = service else { continue };
            if let Some(process) = self.site.process(at) {
                let exit = process.exit.lock().clone();
                // While voters are cut off, the cluster rightly refuses to remove a node's predecessor. The node is started again.
                if config.node.rejoin
                    && exit.as_ref().is_some_and(|why| why.message().contains("there would be no quorum"))
                {
                    self.site.stop(at, false);
                    continue;
                }
                assert_eq!(exit, None, "node {} exits", config.node.id);
                continue;
            }
            // A node that is up long before the others serves what it has.
            let boot_ms = self.site.rng.below([1_000, 20_000][self.site.rng.below(2) as usize]);
            if *start_at.get_or_insert(Instant::now() + Duration::from_millis(boot_ms)) <= Instant::now() {
                *start_at = None;
                self.site.start_node(at, config.clone(), &self.disks[at]);
            }
        }
        for Serving { info, .. } in self.serving() {
            let (size, root) = info.tree_head();
            let known = self.roots.entry((info.identity.cluster_id.clone(), size)).or_insert(root);
            assert_eq!(*known, root, "an epoch has two histories");
        }
        if self.has_clients {
            self.write();
        }
        sleep(TICK).await;
    }

    pub fn serving(&self) -> Vec<Serving> {
        (0..HOSTS).filter(|at| self.services[*at].is_some()).filter_map(|at| self.site.serving(at)).collect()
    }

    /// Writes through any node but a new one that waits for `member add`.
    fn write(&mut self) {
        let mut nodes = self.serving();
        nodes.retain(|node| self.sent == 0 || !node.info.is_unused());
        let node = nodes.get(self.site.rng.below(nodes.len().max(1) as u64) as usize);
        let Some(permit) = node.and_then(|node| node.ingest.permit(0).ok()) else { return };
        self.sent += 1;
        let (mut draft, value) = (Draft::new(), format!("{:0400}", self.sent));
        draft.put(b"key", value.as_bytes()).unwrap();
        let acknowledged = self.acknowledged.clone();
        tokio::spawn(async move {
            if let Ok(Ok(written)) = timeout(Duration::from_secs(2), permit.submit(draft)).await {
                acknowledged.lock().push((written.first_seq, value));
            }
        });
    }

    pub async fn wait_until(&mut self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        let give_up = Instant::now() + PATIENCE;
        while !holds(self) {
            let nodes = || {
                Vec::from_iter(
                    self.serving().iter().map(|node| (node.info.identity.node_id, node.info.positions())),
                )
            };
            assert!(Instant::now() < give_up, "the procedure cannot be finished: {what}\n{:?}", nodes());
            self.tick().await;
        }
    }

    pub async fn wait_for_writes(&mut self, count: usize) {
        let wanted = self.acknowledged.lock().len() + count;
        self.wait_until("writes are accepted", |this| this.acknowledged.lock().len() >= wanted).await;
    }

    /// Waits until the nodes that were started serve, and are the voters.
    pub async fn wait_for_voters(&mut self) {
        let mut ids = Vec::from_iter(self.services.iter().flatten().map(|service| service.config.node.id));
        ids.sort_unstable();
        let knows_all = |node: &&Serving| {
            let positions = node.info.positions();
            positions.members.keys().eq(&ids) && ids.iter().all(|id| positions.is_committed_voter(*id))
        };
        self.wait_until("all nodes vote", |this| {
            this.serving().iter().filter(knows_all).count() == ids.len()
        })
        .await;
    }

    /// Repeats a request at the member on a host until it succeeds.
    pub async fn request(&mut self, at: usize, send: impl Fn(Serving) -> JoinHandle<Result<bool>>) {
        let (mut sent, mut is_done) = (None::<(JoinHandle<_>, Instant)>, false);
        self.wait_until("the request succeeds", |this| {
            match sent.take_if(|(call, since)| call.is_finished() || since.elapsed() > PATIENCE / 6) {
                Some((call, _)) => is_done = matches!(call.now_or_never(), Some(Ok(Ok(_)))),
                None if sent.is_none() => {
                    sent = this.site.serving(at).map(|node| (send(node), Instant::now()))
                }
                None => {}
            }
            is_done
        })
        .await;
    }

    /// Stops clients and interruptions, and checks that all nodes vote and have the ledger.
    pub async fn settle(&mut self) {
        (self.unlucky.1, *self.site.planned.lock()) = (0, None);
        self.wait_for_voters().await;
        self.check_ledger().await;
    }

    /// Checks that all nodes have one ledger with every acknowledged write.
    pub async fn check_ledger(&mut self) {
        self.wait_for_writes(5).await;
        self.has_clients = false;
        sleep(Duration::from_secs(3)).await;
        let count = self.services.iter().flatten().count();
        self.wait_until("all nodes have the same records", |this| {
            let nodes = this.serving();
            let is_settled = |info: &NodeInfo| {
                info.tree_head() == (info.applied(), nodes[0].info.tree_head().1)
                    && (!this.has_archive || info.archived() == info.applied())
            };
            nodes.len() == count && nodes.iter().all(|node| is_settled(&node.info))
        })
        .await;
        let acknowledged = self.acknowledged.lock().clone();
        for Serving { reader, repairs, .. } in self.serving() {
            for (seq, value) in &acknowledged {
                let record = retry_after_repair(Some(&repairs), || ready(reader.record(*seq))).await.unwrap();
                assert!(
                    record.is_some_and(|record| record.value == value),
                    "an acknowledged write is lost: {seq}"
                );
            }
        }
        self.has_clients = true;
    }
}
