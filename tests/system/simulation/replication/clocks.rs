//! Clocks that are wrong, jump and are set right while members start, stop and lead by turns: every write is taken, and
//! time goes on. Where only one is wrong, entries keep to the time of the majority, and somebody else leads.
//!
//! `SIM_SEED=… ./dev.sh system --test faults simulation::replication::clocks` plays one seed again.

use std::{ops::RangeInclusive, time::Duration};

use scribe_ledger::{raft::Sabotage, sim, state::batch::Draft, types::Seq};
use support::sim::{Cluster, for_each_seed};
use tokio::time::{Instant, sleep, timeout};

const SEEDS: u64 = 40;

/// No write waits for longer than a change of the leader takes.
const WRITE_PATIENCE: Duration = Duration::from_secs(10);

/// How far a clock may be off before anybody minds, `limits.clock_skew_max_ms`, and what reading it may add.
const APART_MS_MAX: u64 = 5_000 + 1_000;

/// Writes by some member; the record's position, and when it was asked for and answered.
async fn write(cluster: &Cluster) -> Result<(Seq, RangeInclusive<u64>), String> {
    let (right, begin) = (&cluster.machines[0].clock, Instant::now());
    loop {
        let from_ms = right.right_ms();
        let mut draft = Draft::new();
        draft.put(b"key", b"value").unwrap();
        let ingest = cluster[cluster.rng.below(3) as usize].ingest();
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

async fn live(mut cluster: Cluster) -> Result<(), String> {
    // Two that are wrong leave no majority, unless they happen to be right at the time.
    let wrong = cluster.rng.below(3) as usize;
    let also_wrong = cluster.rng.one_in(4).then_some((wrong + 1) % 3);
    let set_clocks = |cluster: &Cluster| {
        for at in [Some(wrong), also_wrong].into_iter().flatten() {
            // Right, or up to 100 hours off.
            let far = 10_000 << cluster.rng.below(16);
            cluster.machines[at].clock.set_ahead_ms([0, far, -far][cluster.rng.below(3) as usize]);
        }
    };
    set_clocks(&cluster);
    cluster.start_missing().await;
    let mut written = Vec::new();
    for _ in 0..8 {
        let any = cluster.rng.below(3) as usize;
        match cluster.rng.below(4) {
            0 => set_clocks(&cluster),
            1 => {
                cluster.stop(any).await.unwrap();
                cluster.start_missing().await;
            }
            2 => {
                if let Some(leader) = cluster.leader() {
                    // Whoever leads in the end: entries have a time all the same.
                    let consensus = cluster[leader].info().consensus().clone();
                    let _ =
                        consensus.transfer_leadership(cluster.machines[any].id, Duration::from_secs(1)).await;
                }
            }
            _ => sleep(Duration::from_millis(cluster.rng.below(20_000))).await,
        }
        for _ in 0..5 {
            written.push(write(&cluster).await?);
            sleep(Duration::from_millis(cluster.rng.below(500))).await;
        }
    }
    // Leadership goes to somebody whose clock is right, and stays there.
    sleep(Duration::from_secs(10)).await;
    cluster.wait_settled().await;
    let leads = cluster.leader().unwrap();
    if also_wrong.is_none() && cluster.machines[leads].clock.is_wrong() {
        return Err(format!("member {} leads, whose clock is wrong", cluster.machines[leads].id));
    }
    let term = cluster[leads].info().positions().term;
    let time_ms = |seq| cluster[leads].reader().record(seq).unwrap().unwrap().timestamp_ms;
    let (first, _) = write(&cluster).await?;
    sleep(Duration::from_secs(60)).await;
    let (second, _) = write(&cluster).await?;
    cluster.wait_settled().await;
    if cluster[leads].info().positions().term != term {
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

fn play(seed: u64, sabotage: Sabotage) -> Result<(), String> {
    sim::runtime(seed)
        .block_on(async { live(Cluster::new(seed, 3).with(|machine| machine.sabotage = sabotage)).await })
}

#[test]
fn one_wrong_clock_of_three_stops_no_write_and_moves_no_time() {
    for_each_seed(SEEDS, |seed| play(seed, Sabotage::default()).unwrap());
}

/// With this seed, the member with the wrong clock starts as a follower, and is elected in a new cluster's first second.
#[test]
fn a_founder_that_is_elected_just_after_its_start_uses_the_time_of_the_majority() {
    play(17, Sabotage::default()).unwrap();
}

#[test]
fn a_member_that_trusts_its_own_clock_is_found() {
    let planted = Sabotage { trust_own_clock: true, ..Sabotage::default() };
    let found = (0..SEEDS).find_map(|seed| Some((seed, play(seed, planted).err()?)));
    let (seed, why) = found.expect("it is found");
    eprintln!("found by seed {seed}: {why}");
}

/// Only the leader can know that ledger time is behind the clocks, so it tells the others.
#[test]
fn when_all_clocks_jump_a_short_way_is_followed_and_a_long_one_is_reported_by_every_member() {
    const DAY_MS: i64 = 24 * 3_600_000;
    sim::runtime(1).block_on(async {
        let mut cluster = Cluster::new(1, 3);
        cluster.start_missing().await;
        write(&cluster).await.unwrap();
        for (ahead_days, offset_days) in [(2, 0), (32, -30)] {
            cluster.machines.iter().for_each(|machine| machine.clock.set_ahead_ms(ahead_days * DAY_MS));
            sleep(Duration::from_secs(5)).await;
            let (seq, asked_ms) = write(&cluster).await.unwrap();
            cluster.wait_settled().await;
            let time_ms = cluster[0].reader().record(seq).unwrap().unwrap().timestamp_ms;
            assert!(time_ms.abs_diff(asked_ms.start() + 2 * DAY_MS as u64) < 60_000);
            for at in 0..3 {
                let info = cluster[at].info();
                assert!(info.ledger_offset_ms().abs_diff(offset_days * DAY_MS) < 60_000, "member {at}");
                assert_eq!(info.clock_trouble().is_some(), offset_days != 0, "member {at}");
            }
        }
    });
}
