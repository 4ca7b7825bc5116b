//! `scribe recover`: what one member of three has becomes a cluster of its own, whatever breaks off on the way.

use std::{path::Path, sync::Arc, time::Duration};

use scribe_ledger::{
    config::Config,
    env::{Env, Io, OpenMode, real::NoPeers},
    error::{Code, Result},
    node::{Bootstrap, Node, Recovered, Recovery},
    sim::{Failure, Fault, Op, SimIo, runtime, sim_env},
    state::{batch::Draft, link::Link},
    types::{NodeId, Seq},
    verify::{Plan, Progress},
    wal::{Driver, WalOptions},
};
use support::sim::{Cluster, config};
use tokio::time::{sleep, timeout};

const DATA: &str = "/ledger";

const MEMBERS: [NodeId; 3] = [1, 2, 3];

/// Records that were answered.
const ANSWERED: u64 = 60;

fn options(config: &Config) -> WalOptions {
    WalOptions::new(config.wal.clone(), Driver::Task)
}

async fn put(node: &Node, n: u64) -> Result<()> {
    let mut draft = Draft::new();
    draft.put(format!("key-{n}").as_bytes(), value(n).as_bytes()).unwrap();
    node.ingest().permit(0)?.submit(draft).await.map(drop)
}

fn value(n: u64) -> String {
    format!("value {n} {}", ".".repeat(200))
}

/// The disk of a leader that has answered [`ANSWERED`] records, and holds one more that it never got to the others, when
/// the power went.
fn survivor() -> (SimIo, NodeId) {
    let (disk, left) = runtime(5).block_on(async {
        let cluster = Cluster::new(4, 3).start().await;
        for n in 0..ANSWERED {
            put(&cluster[0], n).await.unwrap();
        }
        let at = cluster.leader().unwrap();
        let (leader, id) = (&cluster[at], cluster.machines[at].id);
        MEMBERS.iter().filter(|other| **other != id).for_each(|other| cluster.network.unplug(*other));
        assert!(
            timeout(Duration::from_millis(200), put(leader, ANSWERED)).await.is_err(),
            "nobody hears of it"
        );
        (cluster.machines[at].disk.clone(), id)
    });
    disk.crash();
    disk.restart();
    (disk, left)
}

/// The same directory on another disk.
fn copied(from: &SimIo, seed: u64) -> SimIo {
    let to = SimIo::new(seed);
    for dir in ["", "wal", "segments"].map(|dir| Path::new(DATA).join(dir)) {
        to.create_dir_all(&dir).unwrap();
        for name in from.list(&dir).unwrap() {
            let path = dir.join(name);
            let Ok(original) = from.open(&path, OpenMode::Read) else { continue };
            let mut bytes = vec![0; original.len().unwrap() as usize];
            original.read_at(&mut bytes, 0).unwrap();
            let file = to.open(&path, OpenMode::Buffered).unwrap();
            file.write_at(&bytes, 0).unwrap();
            file.sync().unwrap();
        }
        to.sync_dir(&dir).unwrap();
    }
    to
}

/// As the program does it, but for asking the others.
fn recover(disk: &SimIo) -> Result<Recovered> {
    // Names of log files are drawn anew by each process.
    let (env, config) = (sim_env(disk, disk.ops()), config(1));
    runtime(7).block_on(async {
        let recovery = Recovery::open(&env, &config)?;
        recovery.run(None, options(&config)).await
    })
}

/// Everything is there, the link behind it, and a node goes on with it.
fn is_recovered(disk: &SimIo, id: NodeId) {
    let plan = Plan::open(Arc::new(disk.clone()), Path::new(DATA)).unwrap();
    let report = plan.verify(&[], 1, &Progress::default()).unwrap();
    assert_eq!(
        report.records.0,
        ANSWERED + 2,
        "the one that nobody had heard of is kept, and there is a link"
    );
    let link = plan.newest_link().unwrap().unwrap();
    assert_eq!((link.epoch, link.size), (2, ANSWERED + 1));
    runtime(9).block_on(async {
        let (env, config) = (Env { network: Arc::new(NoPeers), ..sim_env(disk, disk.ops()) }, config(id));
        let node =
            Node::start(env, &config, Bootstrap::alone(id, Default::default()), options(&config)).await;
        let node = node.unwrap();
        let (reader, identity) = (node.reader(), node.info().identity);
        for n in 0..=ANSWERED {
            let record = reader.newest(format!("key-{n}").as_bytes()).unwrap().unwrap();
            assert_eq!((&record.value[..], record.seq), (value(n).as_bytes(), Seq(n)));
        }
        assert_eq!(reader.record(Seq(ANSWERED + 1)).unwrap().unwrap().key, Link::key(2));
        assert_eq!((identity.epoch(), identity.joined, identity.node_id), (2, false, id));
        put(&node, 1_000).await.unwrap();
        assert_eq!(node.info().positions().voters, [id]);
        node.stop().await.unwrap();
    });
}

#[test]
fn a_recovery_that_breaks_off_anywhere_is_gone_on_with_and_loses_nothing() {
    let (left, id) = survivor();
    let steps = {
        let disk = copied(&left, 0);
        let before = disk.ops();
        let recovered = recover(&disk).unwrap();
        let steps = disk.ops() - before;
        assert_eq!(recovered.restored.link.size, ANSWERED + 1);
        assert!(recovered.agreed <= Seq(ANSWERED) && recovered.agreed > Seq(0), "{recovered:?}");
        is_recovered(&disk, id);
        steps
    };
    let mut broke_off = 0;
    for nth in support::sim::fault_points(0..steps) {
        for failure in [Failure::NotDone, Failure::Done, Failure::Crash] {
            let disk = copied(&left, nth);
            disk.arm(Fault { op: Op::Any, nth, failure });
            let first = recover(&disk);
            disk.disarm();
            disk.crash();
            disk.restart();
            if first.is_err() {
                broke_off += 1;
                match recover(&disk) {
                    Ok(again) => assert_eq!(again.restored.link.size, ANSWERED + 1, "{nth} {failure:?}"),
                    // It was done, and what it said was lost.
                    Err(error) => {
                        assert!(error.message().contains("start a node on it"), "{nth} {failure:?}: {error}")
                    }
                }
            }
            is_recovered(&disk, id);
        }
    }
    let steps = support::sim::fault_points(0..steps).count();
    assert!(broke_off > steps, "faults were met: {broke_off} in {steps} steps");
}

#[test]
fn no_node_starts_in_the_middle_and_a_full_disk_is_told() {
    let (left, id) = survivor();
    let disk = copied(&left, 1);
    let bytes = |disk: &SimIo| {
        let dirs = ["wal", "segments"].map(|dir| Path::new(DATA).join(dir));
        let files =
            dirs.iter().flat_map(|dir| disk.list(dir).unwrap().into_iter().map(|name| dir.join(name)));
        files.map(|path| disk.open(&path, OpenMode::Read).unwrap().len().unwrap()).sum::<u64>()
    };
    // Room for the log's next file, and for no segment.
    disk.set_capacity(Some(bytes(&disk) + (66 << 10)));
    let error = recover(&disk).unwrap_err();
    assert_eq!(error.code(), Code::DiskFull, "{error}");
    disk.set_capacity(None);
    disk.kill();
    let refused = runtime(9).block_on(async {
        let (env, config) = (sim_env(&disk, disk.ops()), config(id));
        let founding = Bootstrap::alone(id, Default::default());
        let started = Node::start(env, &config, founding, options(&config)).await;
        sleep(Duration::ZERO).await;
        started.err().unwrap()
    });
    assert_eq!(refused.code(), Code::InvalidConfig);
    assert!(refused.message().contains("run `scribe recover` again"), "{refused}");
    disk.kill();
    recover(&disk).unwrap();
    is_recovered(&disk, id);
}
