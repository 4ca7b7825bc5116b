//! A node joins a cluster that asks for it more than once: an adoption that comes late, and a power cut, at every step that
//! the join takes on either disk. A node that was emptied after it had joined would be missing from the quorum for ever.
//!
//! The nodes run as in processes, with a [`Membership`] around each.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use scribe_ledger::{
    config::Config,
    env::{Env, Io},
    error::{Code, Error, Result},
    membership::{
        Membership,
        admin::Admin,
        bootstrap::Addresses,
        control::{ControlRequest, ask},
    },
    node::{Node, StartNote},
    pipeline::ingest::Ingest,
    runtime::Tasks,
    sim::{self, SimIo, SimNetwork, SimRng},
    state::batch::Draft,
    types::NodeId,
    wal::{Driver, WalOptions},
};
use support::{
    sim::MemberClock,
    way::{Behind, Call, Way},
};
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};

/// Simulated time within which a node that is asked for votes and takes writes, whatever happens meanwhile.
const JOINED_WITHIN: Duration = Duration::from_secs(10);

const FOUNDER: NodeId = 1;
const JOINER: NodeId = 2;

/// Who calls late.
const LATE: NodeId = 9;

/// What happens at a step.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// The cluster adopts the node once more.
    Adoption,
    /// The power goes at both machines, and comes back.
    PowerCut,
}

/// A disk that tells when it has been changed so many times.
#[derive(Debug)]
struct Steps {
    disk: SimIo,
    left: AtomicU64,
    reached: Arc<Notify>,
    event: Event,
}

impl Way for Steps {
    fn disk(&self, _: &Path) -> &dyn Io {
        &self.disk
    }

    fn pass<T>(&self, call: Call, _: &Path, make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let made = make();
        if call.changes() && self.left.fetch_sub(1, Relaxed) == 1 {
            if matches!(self.event, Event::PowerCut) {
                self.disk.crash();
            }
            self.reached.notify_one();
        }
        made
    }
}

/// What a node gives to others while it runs.
type Handles = watch::Sender<Option<(Admin, Ingest, String)>>;

/// How the founder and the joiner are started: with each other as peers, or as two that know of nobody.
fn config(id: NodeId, has_peers: bool) -> Config {
    let mut config = support::sim::config(id);
    config.node.bootstrap = id == FOUNDER;
    if has_peers {
        config.cluster.peers = vec![format!("sim:{}", FOUNDER + JOINER - id)];
    }
    config
}

/// Runs a node as its process does: from start to start, for good.
async fn process(
    config: Config,
    io: Arc<dyn Io>,
    network: &SimNetwork,
    (rng, handles): (SimRng, &Handles),
) -> Result<()> {
    let id = config.node.id;
    let clock = MemberClock::default();
    let env = Env {
        io,
        clock: Arc::new(clock),
        rng: Arc::new(rng),
        network: Arc::new(network.link(id)),
        tasks: Tasks::default(),
    };
    let addresses = Addresses { raft_addr: format!("sim:{id}"), http_addr: format!("http:{id}") };
    let mut host = Membership::simulated(&env, &config, addresses)?;
    loop {
        let founding = host.begin(&StartNote::default()).await?;
        let options = WalOptions::new(config.wal.clone(), Driver::Task);
        let node = Node::start(host.env(), &config, founding, options).await?;
        let admin = host.attach(&node.info());
        handles.send_replace(Some((admin, node.ingest(), node.info().identity.cluster_id)));
        tokio::select! {
            ended = node.ended() => return Err(Error::new(Code::Internal, format!("node {id}: {ended:?}"))),
            why = host.refused() => return Err(why),
            _ = host.adopted() => {}
        }
        handles.send_replace(None);
        host.detach().await;
        let is_unused = node.info().is_unused();
        node.stop().await?;
        host.make_way(is_unused)?;
    }
}

async fn running(handles: &Handles) -> (Admin, Ingest, String) {
    let mut handles = handles.subscribe();
    let running = handles.wait_for(Option::is_some).await.unwrap().clone();
    running.unwrap()
}

/// Adds the node, again and again, as automation does, until it votes and takes writes.
async fn add_until_it_serves(founder: &Handles, joiner: &Handles) {
    loop {
        let (admin, ..) = running(founder).await;
        let added = admin.add(JOINER, &format!("sim:{JOINER}"), false).await;
        if added.is_ok() && admin.votes_within(JOINER, Duration::from_secs(1)).await {
            let (_, ingest, _) = running(joiner).await;
            let mut draft = Draft::new();
            draft.put(b"key", b"value").unwrap();
            let write = async { ingest.permit(0).ok()?.submit(draft).await.ok() };
            if matches!(timeout(Duration::from_secs(1), write).await, Ok(Some(_))) {
                return;
            }
        }
        sleep(Duration::from_millis(10)).await;
    }
}

/// Something that happens at a step which a node takes on its disk.
#[derive(Clone, Copy, Debug)]
struct Trouble {
    event: Event,
    whose: NodeId,
    step: u64,
}

/// Lets the node join, and something happen at a step; whether the join came to that step.
fn play(trouble: Trouble, has_peers: bool) -> bool {
    let seed = trouble.step;
    let rng = SimRng::new(seed);
    let disks = [SimIo::new(1), SimIo::new(2)];
    let is_reached = sim::runtime(seed).block_on(life(&disks, &rng, trouble, has_peers));
    if disks.iter().any(SimIo::is_down) {
        disks.iter().for_each(|disk| {
            disk.crash();
            disk.restart();
        });
        // Nothing happens any more.
        sim::runtime(seed).block_on(life(&disks, &rng, Trouble { step: 0, ..trouble }, has_peers));
    }
    is_reached
}

async fn life(disks: &[SimIo; 2], rng: &SimRng, trouble: Trouble, has_peers: bool) -> bool {
    let network = SimNetwork::new(rng.fork().below(u64::MAX), 0);
    let (founder, joiner) = (Handles::default(), Handles::default());
    let reached = Arc::new(Notify::new());
    let Trouble { event, whose, step } = trouble;
    let io = |id: NodeId| -> Arc<dyn Io> {
        let disk = disks[id as usize - 1].clone();
        let left = AtomicU64::new(if id == whose { step } else { 0 });
        Arc::new(Behind::new(Steps { disk, left, reached: reached.clone(), event }))
    };
    let is_down = || disks.iter().any(SimIo::is_down);
    let processes = async {
        let first = process(config(FOUNDER, has_peers), io(FOUNDER), &network, (rng.fork(), &founder));
        let second = process(config(JOINER, has_peers), io(JOINER), &network, (rng.fork(), &joiner));
        tokio::select! {
            ended = first => ended,
            ended = second => ended,
        }
    };
    let mut is_reached = false;
    let late = async {
        reached.notified().await;
        is_reached = true;
        match event {
            Event::PowerCut => {}
            Event::Adoption => {
                let (_, _, cluster_id) = running(&founder).await;
                let adopt = ControlRequest::Adopt { cluster_id };
                let address = format!("sim:{JOINER}");
                // It is asked for its effect: the node may be between two starts.
                let _ = ask(&network.link(LATE), JOINER, &address, &adopt, JOINED_WITHIN).await;
                std::future::pending().await
            }
        }
    };
    let joined = async {
        let all = async {
            tokio::join!(add_until_it_serves(&founder, &joiner), add_until_it_serves(&founder, &joiner))
        };
        assert!(timeout(JOINED_WITHIN, all).await.is_ok(), "{trouble:?}: not within {JOINED_WITHIN:?}");
    };
    tokio::select! {
        biased;
        () = late => {}
        ended = processes => assert!(is_down(), "{trouble:?}: {ended:?}"),
        () = joined => {}
    }
    is_reached || is_down()
}

fn at_every_step(event: Event, whose: NodeId, has_peers: bool) {
    let steps = (1..).take_while(|step| play(Trouble { event, whose, step: *step }, has_peers)).count();
    assert!(steps > 10, "only {steps} steps");
}

#[test]
fn a_node_that_waits_for_its_peers_is_adopted_twice_at_every_step() {
    at_every_step(Event::Adoption, JOINER, true);
}

#[test]
fn a_node_with_a_ledger_of_its_own_is_adopted_twice_at_every_step() {
    at_every_step(Event::Adoption, JOINER, false);
}

#[test]
fn a_node_that_joins_loses_its_power_at_every_step() {
    at_every_step(Event::PowerCut, JOINER, true);
    at_every_step(Event::PowerCut, JOINER, false);
}

#[test]
fn a_founder_that_others_wait_for_loses_its_power_at_every_step() {
    at_every_step(Event::PowerCut, FOUNDER, true);
}

/// Both are told to take the other one in, at about the same time; each could be given up for the other.
#[test]
fn two_nodes_that_are_to_take_each_other_in_become_one_cluster() {
    for seed in 0..50 {
        sim::runtime(seed).block_on(take_each_other_in(SimRng::new(seed)));
    }
}

async fn take_each_other_in(rng: SimRng) {
    let network = SimNetwork::new(rng.fork().below(u64::MAX), 0);
    let nodes = [(FOUNDER, Handles::default()), (JOINER, Handles::default())];
    let live = async |(id, handles): &(NodeId, Handles)| {
        let mut config = config(*id, false);
        config.node.bootstrap = false;
        process(config, Arc::new(SimIo::new(*id)), &network, (rng.fork(), handles)).await
    };
    let processes = async {
        tokio::select! {
            ended = live(&nodes[0]) => ended,
            ended = live(&nodes[1]) => ended,
        }
    };
    let add = async |at: &Handles, other: NodeId| {
        sleep(Duration::from_micros(rng.below(10_000))).await;
        loop {
            let (admin, ..) = running(at).await;
            // It may be refused for now.
            let _ = admin.add(other, &format!("sim:{other}"), false).await;
            sleep(Duration::from_millis(10)).await;
        }
    };
    let joined = async {
        loop {
            let (admin, _, one) = running(&nodes[0].1).await;
            let (_, _, other) = running(&nodes[1].1).await;
            if one == other && admin.votes(FOUNDER) && admin.votes(JOINER) {
                return;
            }
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        ended = processes => panic!("{ended:?}"),
        () = add(&nodes[0].1, JOINER) => {}
        () = add(&nodes[1].1, FOUNDER) => {}
        joined = timeout(JOINED_WITHIN, joined) => assert!(joined.is_ok(), "they are no cluster"),
    }
}
