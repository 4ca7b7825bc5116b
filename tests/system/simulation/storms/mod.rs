//! Three or five real members in one process, on simulated disks, clocks and cables, in every kind of trouble, with
//! clients at all of them; and bugs that are planted to see whether this would find them. Each member draws its Raft and
//! batch settings at every start: the promises hold for any mix.
//!
//! ```text
//! seed ─► world: members that start, fail, start again ◄─ storm: cuts, pauses, power, disks, members that change
//!            ▲ writes, reads                                  │ then all is mended
//!         clients ─► journal: who was told what, when         ▼
//!                        └───────────────────────────────► checks: nothing lost, nothing twice, all alike,
//!                                                                  an order that explains every answer
//! ```
//!
//! `SIM_SEED=… ./dev.sh system --test faults simulation::storms::storms` plays one seed again, `SIM_SEEDS=…` so many from
//! `SIM_SEED_FIRST` on.

mod checks;
mod clients;
mod planted;
mod scenarios;
mod storm;
mod world;

use std::{
    sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    thread,
};

use scribe_ledger::sim::{self, SimRng};
use support::wait::{STEP, holds_within};

use self::{
    clients::{Shared, client},
    scenarios::Scenario,
    world::{Planted, World},
};

/// A minute and a half of one core, shared among all.
const SEEDS: u64 = 2_000;

/// Of each scenario beside the storms.
const RARE_SEEDS: u64 = 50;

/// What a seed came to.
#[derive(Debug, PartialEq, Eq)]
struct Summary {
    answered: usize,
    calls: usize,
    traces: Vec<u64>,
}

async fn live(seed: u64, planted: Planted, scenario: Scenario) -> Result<Summary, String> {
    let world = World::start(seed, planted, scenario.founders(), scenario.tuning());
    if !holds_within(world.cluster.patience, STEP, || world.leader().is_some()).await {
        return Err("the group does not form".into());
    }
    let journal = Shared::default();
    let clients: Vec<_> = (0..2 + world.cluster.rng.below(5))
        .map(|number| tokio::spawn(client(world.clone(), journal.clone(), number)))
        .collect();
    scenario.play(world.clone(), journal.clone()).await;
    world.end();
    for client in clients {
        client.await.map_err(|error| format!("a client panicked: {error}"))?;
    }
    let members = checks::settled(&world).await?;
    let journal = journal.lock();
    checks::check(&world, &members, &journal)?;
    // What serves there holds the network, and would stay for ever: megabytes a seed.
    world.ids().into_iter().for_each(|id| world.cluster.network.unplug(id));
    Ok(Summary {
        answered: journal.answered.len(),
        calls: journal.history.len(),
        traces: world.cluster.traces(),
    })
}

/// Plays a seed; what it came to, or what is wrong.
fn play(seed: u64, planted: Planted, scenario: Scenario) -> Result<Summary, String> {
    let played = std::panic::catch_unwind(|| {
        let rng = SimRng::new(seed ^ 0x5eed);
        sim::runtime(rng.below(u64::MAX)).block_on(live(seed, planted, scenario))
    });
    played.unwrap_or_else(|panic| {
        let why = panic.downcast_ref::<String>().map_or("it panicked", String::as_str);
        Err(why.to_owned())
    })
}

#[test]
fn storms_lose_nothing_and_confuse_nobody() {
    let seeds = support::sim::seeds(SEEDS);
    let next = AtomicU64::new(seeds.start);
    let (answered, calls) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let storms = || {
        while let seed = next.fetch_add(1, Relaxed)
            && seed < seeds.end
        {
            let summary = play(seed, Planted::default(), Scenario::Storm).unwrap_or_else(|why| {
                // The others need not go on.
                next.store(seeds.end, Relaxed);
                panic!(
                    "seed {seed}: {why}\nplay it again: SIM_SEED={seed} ./dev.sh system --test faults simulation::storms::storms"
                )
            });
            answered.fetch_add(summary.answered, Relaxed);
            calls.fetch_add(summary.calls, Relaxed);
        }
    };
    let cores = scribe_ledger::threads::processors();
    thread::scope(|scope| (0..cores).for_each(|_| drop(scope.spawn(storms))));
    let (count, answered, calls) = (seeds.end - seeds.start, answered.into_inner(), calls.into_inner());
    assert!(answered as u64 > 5 * count, "{count} seeds: {answered} writes were answered, of {calls} calls");
}

/// What planted bugs are found by.
#[test]
fn rare_troubles_lose_nothing_either() {
    for scenario in Scenario::RARE {
        for seed in support::sim::seed_range(RARE_SEEDS) {
            play(seed, Planted::default(), scenario)
                .unwrap_or_else(|why| panic!("{scenario:?}, seed {seed}: {why}"));
        }
    }
}

#[test]
fn a_seed_is_the_same_history_every_time() {
    for seed in 0..3 {
        let play = || play(seed, Planted::default(), Scenario::Storm);
        assert_eq!(play(), play(), "seed {seed}");
    }
}
