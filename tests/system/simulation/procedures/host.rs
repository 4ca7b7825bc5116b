//! Hosts that run a node as its process does, and whose calls pass the checks of the members' handshake.

use std::{
    fmt, io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use scribe_ledger::{
    cluster::transport::PeerHello,
    config::Config,
    env::{ANYBODY, Env, Io, Lane, Network, PeerHandler, Rng},
    error::{Code, Error, Result},
    membership::{Membership, admin::Admin, admission::admit, announcement::Presence, bootstrap::Addresses},
    node::{Ended, Node, NodeInfo, StartNote, StartOptions},
    pipeline::ingest::Ingest,
    raft::{Consensus, Sabotage},
    read::Reader,
    runtime::Tasks,
    sim::{SimIo, SimNetwork, SimRng},
    state::settings::FEATURE_LEVEL,
    transfer::repair::Repairs,
    types::NodeId,
    wal::{Driver, WalOptions},
};
use support::{
    sim::{MemberClock, Tuning},
    way::{Behind, Call, Way},
};
use tokio::sync::watch;

use crate::archive::nodes::disks::Disks;

pub const HOSTS: usize = 6;

const NODE_ID_MAX: NodeId = 16;

pub fn address(at: usize) -> String {
    format!("host-{at}:9001")
}

/// What clients and operators have of a node that serves.
#[derive(Clone)]
pub struct Serving {
    pub info: NodeInfo,
    pub ingest: Ingest,
    pub admin: Admin,
    pub reader: Reader,
    pub repairs: Repairs,
}

/// One run of a program on a host.
pub struct Process {
    id: NodeId,
    disks: Disks,
    is_over: watch::Sender<bool>,
    presence: Mutex<Option<watch::Receiver<Presence>>>,
    /// Asked about each peer, from the first time that the node serves.
    admission: Mutex<Option<Consensus>>,
    pub serving: Mutex<Option<Serving>>,
    /// Why the process has exited by itself.
    pub exit: Mutex<Option<Error>>,
}

impl Process {
    fn is_over(&self) -> bool {
        *self.is_over.borrow()
    }

    fn exit_with(&self, error: Error) {
        if !self.is_over.send_replace(true) {
            *self.exit.lock() = Some(error);
        }
    }

    fn hello(&self) -> Option<PeerHello> {
        let presence = self.presence.lock().as_ref().filter(|_| !self.is_over())?.borrow().clone();
        Some(PeerHello {
            node_id: presence.node_id,
            incarnation: presence.incarnation,
            life: 0,
            feature_level: FEATURE_LEVEL,
            cluster_id: presence.cluster_id,
            address: ([127, 0, 0, 1], 0).into(),
            reached_at: presence.raft_addr,
        })
    }

    fn refusal_of(&self, peer: &PeerHello) -> Option<String> {
        admit(self.admission.lock().as_ref()?, peer).err().map(|refusal| refusal.to_string())
    }
}

/// Hosts that stop together, when one host has taken so many steps: changes of its disk, and calls about membership or segments.
#[derive(Clone, Debug)]
pub struct Interruption {
    pub host: usize,
    pub steps: u64,
    pub victims: Vec<usize>,
    /// Otherwise only the processes are killed.
    pub cuts_power: bool,
}

/// All hosts, with their network and their archive.
pub struct Site {
    pub rng: SimRng,
    pub archive: SimIo,
    pub planned: Mutex<Option<Interruption>>,
    pub interruptions: AtomicU64,
    network: SimNetwork,
    clock: Arc<MemberClock>,
    sabotage: Sabotage,
    processes: Mutex<[Option<Arc<Process>>; HOSTS]>,
}

impl Site {
    pub fn new(seed: u64, sabotage: Sabotage) -> Arc<Self> {
        let rng = SimRng::new(seed);
        let (archive, network) = (SimIo::new(rng.next_u64()), SimNetwork::new(rng.next_u64(), 0));
        let (planned, interruptions, clock, processes) = Default::default();
        Arc::new(Self { rng, archive, planned, interruptions, network, clock, sabotage, processes })
    }

    pub fn process(&self, at: usize) -> Option<Arc<Process>> {
        self.processes.lock()[at].clone()
    }

    pub fn serving(&self, at: usize) -> Option<Serving> {
        self.process(at).filter(|process| !process.is_over())?.serving.lock().clone()
    }

    /// Ends a host's process at once.
    pub fn stop(&self, at: usize, cuts_power: bool) {
        let Some(process) = self.processes.lock()[at].take() else { return };
        process.is_over.send_replace(true);
        if cuts_power {
            process.disks.own.crash();
        }
        process.disks.own.restart();
    }

    /// Cuts the link between two nodes until [`Site::heal`].
    pub fn cut(&self, one: NodeId, other: NodeId) {
        self.network.cut(one, other);
        self.network.cut(other, one);
    }

    pub fn heal(&self) {
        self.network.heal();
    }

    /// Frees the nodes, each of which refers to the site.
    pub fn close(&self) {
        for process in std::mem::take(&mut *self.processes.lock()).into_iter().flatten() {
            process.serving.lock().take();
            process.admission.lock().take();
        }
        (1..=NODE_ID_MAX).for_each(|id| self.network.unplug(id));
    }

    /// The seams of a new process on a host.
    pub fn launch(self: &Arc<Self>, at: usize, id: NodeId, disk: &SimIo) -> Env {
        self.stop(at, false);
        self.network.unplug(id);
        let (is_over, presence, admission, serving, exit) = Default::default();
        let disks = Disks::new(disk.clone(), self.archive.clone());
        let process = Arc::new(Process { id, disks, is_over, presence, admission, serving, exit });
        self.processes.lock()[at] = Some(process.clone());
        let seam = Seam { site: self.clone(), at, process };
        Env {
            io: Arc::new(Behind::new(seam.clone())),
            clock: self.clock.clone(),
            rng: Arc::new(self.rng.fork()),
            network: Arc::new(seam),
            tasks: Tasks::default(),
        }
    }

    pub fn start_node(self: &Arc<Self>, at: usize, config: Config, disk: &SimIo) {
        let (env, config) = (self.launch(at, config.node.id, disk), Tuning::Drawn.apply(&config, &self.rng));
        let (process, sabotage) = (self.process(at).unwrap(), self.sabotage);
        tokio::spawn(async move {
            let mut is_over = process.is_over.subscribe();
            tokio::select! {
                biased;
                _ = is_over.wait_for(|is_over| *is_over) => {}
                Err(error) = supervise(&env, &config, at, &process, sabotage) => process.exit_with(error),
            }
            process.serving.lock().take();
            let consensus = process.admission.lock().take();
            if let Some(consensus) = consensus {
                consensus.stop().await;
            }
        });
    }

    fn count_step(&self, at: usize) {
        let due = self.planned.lock().take_if(|planned| {
            planned.steps -= u64::from(planned.host == at);
            planned.steps == 0
        });
        if let Some(Interruption { victims, cuts_power, .. }) = due {
            self.interruptions.fetch_add(1, Relaxed);
            victims.into_iter().for_each(|at| self.stop(at, cuts_power));
        }
    }
}

/// A membership and its node keep each other in memory until they are detached, which a killed process never does.
struct Detaching(Membership);

impl Drop for Detaching {
    fn drop(&mut self) {
        self.0.detach().now_or_never();
    }
}

/// As the server's supervisor.
async fn supervise(
    env: &Env,
    config: &Config,
    at: usize,
    process: &Process,
    sabotage: Sabotage,
) -> Result<()> {
    let addresses = Addresses { raft_addr: address(at), http_addr: format!("host-{at}:8001") };
    let Detaching(membership) = &mut Detaching(Membership::simulated(env, config, addresses)?);
    *process.presence.lock() = Some(membership.presence());
    loop {
        let bootstrap = membership.begin(&StartNote::default()).await?;
        let options = StartOptions { sabotage, ..WalOptions::new(config.wal.clone(), Driver::Task).into() };
        let node = tokio::select! {
            biased;
            why = membership.refused() => return Err(why),
            node = Node::start(membership.env(), config, bootstrap, options) => node?,
        };
        let (info, admin) = (node.info(), membership.attach(&node.info()));
        *process.admission.lock() = Some(info.consensus().clone());
        *process.serving.lock() = Some(Serving {
            info,
            admin,
            ingest: node.ingest(),
            reader: node.reader(),
            repairs: node.repairs(),
        });
        tokio::select! {
            biased;
            ended = node.ended() => if let Ended::Failed(why) = ended {
                return Err(Error::new(Code::Io, why));
            },
            why = membership.refused() => return Err(why),
            _ = membership.adopted() => {}
        }
        process.serving.lock().take();
        membership.detach().await;
        let is_unused = node.info().is_unused();
        node.stop().await?;
        membership.make_way(is_unused)?;
    }
}

/// A process's way to its disks and to the others. Tasks that are left of a process which is over reach neither.
#[derive(Clone)]
struct Seam {
    site: Arc<Site>,
    at: usize,
    process: Arc<Process>,
}

impl fmt::Debug for Seam {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&address(self.at))
    }
}

impl Seam {
    /// The node at an address, if the handshake lets the two talk. As in a real one, a refusal by that node ends the caller.
    fn connect(&self, wanted: NodeId, to: &str) -> Option<NodeId> {
        let other = self.site.process((0..HOSTS).find(|at| address(*at) == to)?)?;
        let (mine, theirs) = (self.process.hello()?, other.hello()?);
        let clusters = [&mine.cluster_id, &theirs.cluster_id];
        if mine.node_id == theirs.node_id
            || ![ANYBODY, theirs.node_id].contains(&wanted)
            || clusters[0] != clusters[1] && clusters.iter().all(|id| !id.is_empty())
            || self.process.refusal_of(&theirs).is_some()
        {
            return None;
        }
        let Some(why) = other.refusal_of(&mine) else { return Some(theirs.node_id) };
        self.process.exit_with(Error::new(Code::Conflict, format!("the cluster refuses this node: {why}")));
        None
    }
}

impl Way for Seam {
    fn disk(&self, path: &Path) -> &dyn Io {
        self.process.disks.disk(path)
    }

    fn pass<T>(&self, call: Call, _: &Path, make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if call.changes() && !self.process.is_over() {
            self.site.count_step(self.at);
        }
        if self.process.is_over() { Err(io::Error::other("the process has ended")) } else { make() }
    }
}

impl Network for Seam {
    fn serve(&self, lane: Lane, handler: PeerHandler) {
        let is_over = self.process.is_over.subscribe();
        let while_running: PeerHandler = Arc::new(move |from, request| {
            let (mut is_over, answer) = (is_over.clone(), handler(from, request));
            Box::pin(async move {
                tokio::select! {
                    biased;
                    _ = is_over.wait_for(|is_over| *is_over) => Err(io::ErrorKind::ConnectionReset.into()),
                    answer = answer => answer,
                }
            })
        });
        if !self.process.is_over() {
            self.site.network.link(self.process.id).serve(lane, while_running);
        }
    }

    fn call(
        &self,
        peer: NodeId,
        address: &str,
        lane: Lane,
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        if matches!(lane, Lane::Control | Lane::Fetch) && !self.process.is_over() {
            self.site.count_step(self.at);
        }
        match self.connect(peer, address) {
            Some(peer) => self.site.network.link(self.process.id).call(peer, address, lane, request),
            None => Box::pin(async {
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
                Err(io::ErrorKind::NotConnected.into())
            }),
        }
    }

    fn feature_level(&self, peer: NodeId) -> Option<u32> {
        let mut running = (0..HOSTS).filter_map(|at| self.site.process(at));
        running.any(|other| other.id == peer && !other.is_over()).then_some(FEATURE_LEVEL)
    }
}
