//! Heads stay true and key proofs right, through crashes, changes of leader, and a `keymap/` that is lost or damaged.

use std::{collections::BTreeMap, ops::Range, path::Path, time::Duration};

use scribe_ledger::{
    env::{Io, OpenMode},
    error::Code,
    memory::Meter,
    node::Node,
    proof::{
        Hash,
        hash::{leaf_hash, node_hash},
        key_map::{HEAD_KEY, Head, KeyQuery, cover},
        leaf::Leaf,
    },
    sim::{self, SimIo},
    state::batch::Draft,
    types::Seq,
};
use support::sim::{Cluster, for_each_seed};
use tokio::time::{sleep, timeout};

const DIR: &str = "/ledger/keymap";

fn key(number: u64) -> String {
    format!("key-{number}")
}

/// Tries once to write so many puts and deletes of `keys` keys through a member.
async fn write(cluster: &Cluster, at: usize, count: u64, keys: u64) {
    let mut draft = Draft::new();
    for _ in 0..count {
        let key = key(cluster.rng.below(keys));
        match cluster.rng.one_in(5) {
            true => draft.delete(key.as_bytes()).unwrap(),
            false => draft.put(key.as_bytes(), b"v").unwrap(),
        }
    }
    if let Some(permit) = cluster.nodes[at].as_ref().and_then(|node| node.ingest().permit(0).ok()) {
        let _ = timeout(Duration::from_secs(2), permit.submit(draft)).await;
    }
}

fn remove_map(disk: &SimIo) {
    for name in disk.list(Path::new(DIR)).unwrap() {
        disk.remove(&Path::new(DIR).join(name)).unwrap();
    }
}

fn root_of(pages: &[Hash]) -> Hash {
    if let [page] = pages {
        return *page;
    }
    let (left, right) = pages.split_at(pages.len().next_power_of_two() / 2);
    node_hash(&root_of(left), &root_of(right))
}

/// The ledger as its records have it, with nothing of the node's map.
#[derive(Default)]
struct Model {
    leaves: Vec<Leaf>,
    heads: Vec<(Seq, Head)>,
    roots: BTreeMap<(u64, u64), Hash>,
}

impl Model {
    /// Reads the records that are new to it, and checks each head among them.
    fn follow(&mut self, node: &Node) {
        let reader = node.reader();
        while let Some(record) = reader.record(Seq(self.leaves.len() as u64)).unwrap() {
            if record.key == HEAD_KEY {
                let head = Head::parse(&record.value).unwrap();
                assert!(head.size <= record.seq.0);
                assert!(self.heads.last().is_none_or(|(_, last)| last.size < head.size), "sizes ascend");
                let roots: Vec<u8> = cover(head.size).flat_map(|run| self.root(run).0).collect();
                assert_eq!(head.map, Hash::of(&roots), "the head at {} is false", record.seq);
                self.heads.push((record.seq, head));
            }
            self.leaves.push(Leaf::of(
                record.op,
                record.seq,
                record.timestamp_ms,
                &record.key,
                &record.value,
            ));
        }
    }

    fn root(&mut self, run: Range<u64>) -> Hash {
        *self.roots.entry((run.start, run.end)).or_insert_with(|| {
            let row = |seq: u64| {
                let mut row = u128::from(seq).to_be_bytes();
                row[..10].copy_from_slice(&self.leaves[seq as usize].key_commit.0[..10]);
                u128::from_be_bytes(row)
            };
            let mut rows: Vec<u128> = run.map(row).collect();
            rows.sort_unstable();
            let bytes: Vec<u8> = rows.into_iter().flat_map(u128::to_be_bytes).collect();
            root_of(&bytes.chunks(512).map(leaf_hash).collect::<Vec<_>>())
        })
    }

    /// Has a node prove a key's whole history, page by page, and compares. False if the node says to ask again.
    async fn check_history(&mut self, node: &Node, key: &str, limit: usize) -> bool {
        let (key_hash, end) = (Hash::of(key.as_bytes()), node.info().applied().0);
        let (mut query, mut proven) = (KeyQuery::before(key_hash, end), Vec::new());
        loop {
            let pending = node.key_proofs().prepare(0, query.to(), limit).await;
            let proof = match pending.and_then(|pending| pending.prove(&key_hash, Meter::NONE)) {
                Ok(proof) => proof,
                Err(error) if error.code() == Code::Unavailable => return false,
                Err(error) => panic!("{error}"),
            };
            self.follow(node);
            let claim = proof.check(&query).unwrap();
            let page = claim.records(|seq| self.leaves.get(seq as usize).copied()).unwrap();
            assert!(page.len() <= limit);
            proven.extend(page);
            if proof.from == 0 {
                break;
            }
            query = KeyQuery::before(key_hash, proof.from);
        }
        let written = self.leaves[..end as usize].iter().rev().filter(|leaf| leaf.key_commit == key_hash);
        assert_eq!(proven, written.copied().collect::<Vec<_>>());
        true
    }

    /// Waits until every member has a head for the whole ledger. Each then proves a key and an absent one, and lists the heads.
    async fn check_members(&mut self, cluster: &mut Cluster) {
        cluster.tend_until_settled().await;
        let is_provable = |node: &Node| {
            let progress = node.key_proofs().mapping().unwrap().progress().borrow().clone();
            assert_eq!(progress.disputes, 0);
            progress.checked.is_some_and(|checked| checked.snapshot.size() + 256 > node.info().applied().0)
        };
        cluster.tend_until("all have a recent head", |cluster| cluster.running().all(is_provable)).await;
        cluster.tend_until_settled().await;
        for node in cluster.running() {
            assert!(self.check_history(node, &key(0), 7).await);
            assert!(self.check_history(node, "absent", 1).await);
            let (mut listed, mut from) = (Vec::new(), Seq(0));
            while let page @ [.., last] = &node.key_proofs().heads(from, 3, Meter::NONE).unwrap()[..] {
                listed.extend(page.iter().map(|applied| (applied.seq, applied.head)));
                from = last.seq.plus(1);
            }
            self.follow(node);
            assert_eq!(listed, self.heads);
        }
    }
}

#[test]
fn heads_stay_true_through_crashes_and_changes_of_leader() {
    for_each_seed(12, |seed| {
        sim::runtime(seed).block_on(async {
            let cluster = Cluster::new(seed, 3).losing_one_in(200).with(|machine| {
                machine.config.storage.segment_size = 32 << 10;
                machine.config.ledger.key_proofs = true;
            });
            let (mut cluster, mut model) = (cluster.start().await, Model::default());
            for _ in 0..40 {
                let at = cluster.rng.below(3) as usize;
                write(&cluster, at, 1 + cluster.rng.below(400), 50).await;
                // Some accidents meet a head on its way.
                sleep(Duration::from_millis(cluster.rng.below(30))).await;
                match (cluster.rng.below(12), cluster.leader()) {
                    (0, Some(leader)) => cluster.cut_off(leader),
                    (1, Some(leader)) => cluster.power_cut(leader).await,
                    (2, _) => cluster.power_cut(at).await,
                    (3..7, _) => cluster.network.heal(),
                    _ => {
                        if let Some(node) = &cluster.nodes[at] {
                            model.check_history(node, &key(cluster.rng.below(60)), 20).await;
                        }
                    }
                }
                cluster.tend().await;
            }
            cluster.network.heal();
            while cluster.running().all(|node| node.info().applied().0 < 1_024) {
                cluster.tend_until_settled().await;
                write(&cluster, cluster.leader().unwrap(), 300, 50).await;
            }
            model.check_members(&mut cluster).await;
        });
    });
}

/// From 327,680 records on, a head names a file.
#[test]
fn an_old_ledger_is_mapped_and_its_files_may_be_lost_or_damaged() {
    const KEYS: u64 = 5_000;
    for_each_seed(2, |seed| {
        sim::runtime(seed).block_on(async {
            let cluster = Cluster::new(seed, 1).with(|machine| {
                machine.config.storage.segment_size = 4 << 20;
                machine.config.wal.file_bytes = 4 << 20;
                machine.config.wal.group_bytes_max = 1 << 20;
            });
            let (mut cluster, mut model) = (cluster.start().await, Model::default());
            let disk = cluster.machines[0].disk.clone();
            while cluster[0].info().applied().0 < 265_000 {
                write(&cluster, 0, 8_000, KEYS).await;
            }
            model.follow(&cluster[0]);
            assert!(model.heads.is_empty() && disk.list(Path::new(DIR)).unwrap().is_empty(), "it is off");

            // The first merge is under way from 270,336 records to 322,765.
            cluster.machines[0].config.ledger.key_proofs = true;
            cluster.stop(0).await.unwrap();
            cluster.tend_until_settled().await;
            while cluster[0].info().applied().0 < 330_000 {
                write(&cluster, 0, 4_000 + cluster.rng.below(8_000), KEYS).await;
                sleep(Duration::from_millis(cluster.rng.below(150))).await;
                if cluster.rng.one_in(4) {
                    cluster.power_cut(0).await;
                    cluster.tend_until_settled().await;
                }
            }
            model.check_members(&mut cluster).await;

            let files = disk.list(Path::new(DIR)).unwrap();
            let [name] = &files[..] else { panic!("{files:?}") };
            let file = disk.open(&Path::new(DIR).join(name), OpenMode::Buffered).unwrap();
            file.write_at(&vec![0x55; file.len().unwrap() as usize], 0).unwrap();
            assert!(!model.check_history(&cluster[0], "absent", 1).await, "damage is not served");
            write(&cluster, 0, 300, KEYS).await;
            model.check_members(&mut cluster).await;

            cluster.stop(0).await.unwrap();
            remove_map(&disk);
            model.check_members(&mut cluster).await;
            assert_eq!(disk.list(Path::new(DIR)).unwrap(), files);
        });
    });
}
