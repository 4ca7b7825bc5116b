//! Clocks that are wrong, jump and are set right while members start, stop and lead by turns: every write is taken, and
//! time goes on. Where only one is wrong, entries keep to the time of the majority, and somebody else leads.
//!
//! `SIM_SEED=… cargo test --test simulation replication::clocks` plays one seed again.

use std::{
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::join_all;
use scribe_ledger::{
    env::{Clock, Env, Rng},
    node::{Node, StartOptions},
    raft::Sabotage,
    runtime::Tasks,
    sim::{self, SimIo, SimNetwork, SimRng},
    state::batch::Draft,
    types::{NodeId, Seq},
    wal::{Driver, WalOptions},
};
use support::sim_member::{BASE_MS, config, founding};
use tokio::time::{Instant, sleep, timeout};

use super::{MEMBERS, PATIENCE, leader, settled};

const SEEDS: u64 = 40;

/// No write waits for longer than a change of the leader takes.
const WRITE_PATIENCE: Duration = Duration::from_secs(10);

/// How far a clock may be off before anybody minds, `limits.clock_skew_max_ms`, and what reading it may add.
const APART_MS_MAX: u64 = 5_000 + 1_000;

/// A clock that is as wrong as it is set.
#[derive(Debug)]
struct Loose {
    started: Instant,
    ahead_ms: AtomicI64,
}

impl Loose {
    fn right_ms(&self) -> u64 {
        BASE_MS + self.started.elapsed().as_millis() as u64
    }

    /// Right, or up to 100 hours off.
    fn set_somehow(&self, rng: &SimRng) {
        let far = 10_000 << rng.below(16);
        let ahead = [0, far, -far][rng.below(3) as usize];
        self.ahead_ms.store(ahead, Relaxed);
    }

    fn is_wrong(&self) -> bool {
        self.ahead_ms.load(Relaxed) != 0
    }
}

impl Clock for Loose {
    fn now_ms(&self) -> u64 {
        self.right_ms().saturating_add_signed(self.ahead_ms.load(Relaxed))
    }
}

struct Group {
    rng: SimRng,
    network: SimNetwork,
    disks: Vec<SimIo>,
    clocks: Vec<Arc<Loose>>,
    sabotage: Sabotage,
}

impl Group {
    async fn start(&self, id: NodeId) -> Node {
        let at = id as usize - 1;
        let env = Env {
            io: Arc::new(self.disks[at].clone()),
            clock: self.clocks[at].clone(),
            rng: Arc::new(self.rng.fork()),
            network: Arc::new(self.network.link(id)),
            tasks: Tasks::default(),
        };
        let config = config(id);
        let options = WalOptions::new(config.wal.clone(), Driver::Task);
        let options = StartOptions { sabotage: self.sabotage, ..options.into() };
        Node::start(env, &config, founding(id, MEMBERS), options).await.unwrap()
    }

    /// Writes by some member; the record's position, and when it was asked for and answered.
    async fn write(&self, nodes: &[Node]) -> Result<(Seq, RangeInclusive<u64>), String> {
        let (right, begin) = (&self.clocks[0], Instant::now());
        loop {
            let from_ms = right.right_ms();
            let mut draft = Draft::new();
            draft.put(b"key", b"value").unwrap();
            let ingest = nodes[self.rng.below(3) as usize].ingest();
            let written = timeout(WRITE_PATIENCE, async { ingest.permit(0)?.submit(draft).await }).await;
            match written.map_err(|_| "it is not answered".to_owned()) {
                Ok(Ok(written)) => return Ok((written.first_seq, from_ms..=right.right_ms())),
                Ok(Err(why)) if begin.elapsed() > WRITE_PATIENCE => {
                    return Err(format!("no write is taken: {why}"));
                }
                Ok(Err(_)) => sleep(Duration::from_millis(50)).await,
                Err(why) => return Err(why),
            }
        }
    }

    async fn live(&self) -> Result<(), String> {
        // Two that are wrong leave no majority, unless they happen to be right at the time.
        let wrong = self.rng.below(3) as usize;
        let also_wrong = self.rng.one_in(4).then_some((wrong + 1) % 3);
        let set_clocks = || {
            for at in [Some(wrong), also_wrong].into_iter().flatten() {
                self.clocks[at].set_somehow(&self.rng);
            }
        };
        set_clocks();
        let starts = join_all(MEMBERS.map(|id| self.start(id)));
        let mut nodes = timeout(PATIENCE, starts).await.map_err(|_| "the group does not form")?;
        let mut written = Vec::new();
        for _ in 0..8 {
            let any = self.rng.below(3) as usize;
            match self.rng.below(4) {
                0 => set_clocks(),
                1 => {
                    nodes.remove(any).stop().await.unwrap();
                    nodes.insert(any, self.start(MEMBERS[any]).await);
                }
                2 => {
                    if let Some(leader) = leader(&nodes) {
                        // Whoever leads in the end: entries have a time all the same.
                        let consensus = nodes[leader].info().consensus().clone();
                        let _ = consensus.transfer_leadership(MEMBERS[any], Duration::from_secs(1)).await;
                    }
                }
                _ => sleep(Duration::from_millis(self.rng.below(20_000))).await,
            }
            for _ in 0..5 {
                written.push(self.write(&nodes).await?);
                sleep(Duration::from_millis(self.rng.below(500))).await;
            }
        }
        // Leadership goes to somebody whose clock is right, and stays there.
        sleep(Duration::from_secs(10)).await;
        settled(&nodes).await;
        let leads = leader(&nodes).unwrap();
        if also_wrong.is_none() && self.clocks[leads].is_wrong() {
            return Err(format!("member {} leads, whose clock is wrong", MEMBERS[leads]));
        }
        let term = nodes[leads].info().positions().term;
        let time_ms = |seq| nodes[leads].reader().record(seq).unwrap().unwrap().timestamp_ms;
        let (first, _) = self.write(&nodes).await?;
        sleep(Duration::from_secs(60)).await;
        let (second, _) = self.write(&nodes).await?;
        settled(&nodes).await;
        if nodes[leads].info().positions().term != term {
            return Err("leadership does not stay".into());
        }
        // Half speed at least, double speed at most.
        let passed_ms = time_ms(second) - time_ms(first);
        if !(29_000..=122_000).contains(&passed_ms) {
            return Err(format!("{passed_ms} ms have passed in a minute"));
        }
        for (seq, asked_ms) in written.into_iter().filter(|_| also_wrong.is_none()) {
            let time_ms = time_ms(seq);
            if !(asked_ms.start() - APART_MS_MAX..=asked_ms.end() + APART_MS_MAX).contains(&time_ms) {
                return Err(format!("record {seq} of {asked_ms:?} has the time {time_ms}"));
            }
        }
        Ok(())
    }
}

fn play(seed: u64, sabotage: Sabotage) -> Result<(), String> {
    let rng = SimRng::new(seed);
    sim::runtime(rng.next_u64()).block_on(async {
        let started = Instant::now();
        let group = Group {
            network: SimNetwork::new(rng.next_u64(), 0),
            disks: MEMBERS.iter().map(|_| SimIo::new(rng.next_u64())).collect(),
            clocks: MEMBERS
                .iter()
                .map(|_| Arc::new(Loose { started, ahead_ms: AtomicI64::new(0) }))
                .collect(),
            rng,
            sabotage,
        };
        group.live().await
    })
}

#[test]
fn one_wrong_clock_of_three_stops_no_write_and_moves_no_time() {
    let seeds = match super::number("SIM_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..super::number("SIM_SEEDS").unwrap_or(SEEDS),
    };
    for seed in seeds {
        if let Err(why) = play(seed, Sabotage::default()) {
            panic!(
                "seed {seed}: {why}\nplay it again: SIM_SEED={seed} cargo test --test simulation replication::clocks"
            );
        }
    }
}

#[test]
fn a_member_that_trusts_its_own_clock_is_found() {
    let planted = Sabotage { trust_own_clock: true, ..Sabotage::default() };
    let found = (0..SEEDS).find_map(|seed| Some((seed, play(seed, planted).err()?)));
    let (seed, why) = found.expect("it is found");
    eprintln!("found by seed {seed}: {why}");
}
