//! A leader that holds the others back: by its disk, or by a link that carries only heartbeats.

use std::{
    cell::Cell,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use scribe_ledger::{
    env::{Lane, Network, PeerHandler},
    error::Code,
    membership::control::{ChangeRequest, ControlRequest, decode, encode},
    raft::Sabotage,
    sim,
};
use support::sim::{Cluster, for_each_seed};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::slow_parts::{KIB, Verdict, admin, cluster, put, secs};

/// Three members whose unsealed memory holds so many bytes.
async fn start(seed: u64, unsealed_bytes: u64, sabotage: Sabotage) -> Cluster {
    let cluster = cluster(seed, 3, sabotage).with(|machine| {
        let config = &mut machine.config;
        (config.storage.segment_size, config.storage.unsealed_bytes_max) =
            (unsealed_bytes / 4, unsealed_bytes);
        // No member needs segments, and with them a restart.
        (config.wal.keep_bytes, config.wal.keep_bytes_for_followers) = (1 << 30, 1 << 30);
        config.wal.group_bytes_max = 32 << 10;
    });
    let cluster = cluster.start().await;
    cluster.wait_settled().await;
    cluster
}

/// Each member gets a request of 20 KiB every second, whatever has become of the last. The leader's disk carries a half to a sixth.
async fn carries_the_load(seed: u64, sabotage: Sabotage) -> Verdict {
    const REQUEST_BYTES: u64 = 20 * KIB;
    // With little memory the leader shows backpressure first, and with much an old write in its log.
    let cluster = start(seed, [256 * KIB, 16 << 20][seed as usize % 2], sabotage).await;
    let slow = cluster.leader().unwrap();
    cluster.machines[slow].log_bytes_per_sec.store(3 * REQUEST_BYTES / (2 + cluster.rng.below(5)), Relaxed);
    let began = Instant::now();
    let request = async |number: u64| {
        let due = Duration::from_millis(number * 1_000 / 3);
        sleep_until(began + due).await;
        // A disk that takes over five seconds for one write counts as stalled. Its member is then not ready, and gets no requests.
        let at = number as usize % 3;
        let is_stalled = at == slow && cluster[at].info().consensus().stall().is_some();
        let node = &cluster[(at + usize::from(is_stalled)) % 3];
        let written = timeout(secs(15), put(node, &number.to_string(), REQUEST_BYTES)).await;
        let took = began.elapsed() - due;
        let is_carried = matches!(written, Ok(Ok(_))) && took < secs(1);
        (due >= secs(40) && !is_carried).then(|| format!("due after {due:?}, {written:?} after {took:?}"))
    };
    let missed = join_all((0..3 * 60).map(request)).await.into_iter().flatten().next();
    let leader = cluster.leader();
    cluster.machines[slow].log_bytes_per_sec.store(0, Relaxed);
    cluster.wait_settled().await;
    cluster.check();
    // A buffer that is still filling would carry the load, too.
    missed
        .or_else(|| (leader == Some(slow)).then(|| "the slow member leads on".to_owned()))
        .map_or(Ok(()), Err)
}

#[test]
fn beside_a_slow_leader_every_member_takes_the_load_within_40_seconds() {
    let play = |seed, sabotage| sim::runtime(seed).block_on(carries_the_load(seed, sabotage));
    for_each_seed(40, |seed| play(seed, Sabotage::default()).unwrap());
    let missed = play(0, Sabotage { lead_while_slow: true, ..Sabotage::default() }).unwrap_err();
    assert!(missed.starts_with("due after"), "{missed}");
}

/// Every disk is as slow as any other while its member leads, and has caught up by the time that the next leader looks for a
/// successor. That is the worst case of equal disks: each leader finds followers that report no trouble.
async fn lead_stays(seed: u64, sabotage: Sabotage) -> Verdict {
    let cluster = start(seed, 256 * KIB, sabotage).await;
    let (began, moves) = (Instant::now(), Cell::new(0));
    let sender = async |sender: u64| {
        for n in 0.. {
            let _ = put(&cluster[sender as usize % 3], &format!("{sender}-{n}"), 17 * KIB).await;
            sleep(secs(1)).await;
        }
    };
    let observer = async {
        let (mut leader, mut moved) = (cluster.leader(), None::<Instant>);
        while began.elapsed() < secs(17 * 60) {
            if let Some(now) = cluster.leader().filter(|now| Some(*now) != leader) {
                if let Some(before) = moved.replace(Instant::now()).filter(|at| at.elapsed() < secs(15 * 60))
                {
                    return Err(format!("the lead moved again after {:?}", before.elapsed()));
                }
                (leader, _) = (Some(now), moves.replace(moves.get() + 1));
            }
            for (at, machine) in cluster.machines.iter().enumerate() {
                machine.log_bytes_per_sec.store(if Some(at) == leader { 16 * KIB } else { 0 }, Relaxed);
            }
            sleep(Duration::from_millis(250)).await;
        }
        Ok(())
    };
    tokio::select! {
        biased;
        _ = join_all((0..3).map(sender)) => unreachable!(),
        verdict = observer => verdict?,
    }
    assert_eq!(moves.get(), 2, "at first, and after 15 minutes");
    Ok(())
}

#[test]
fn where_every_leader_is_slow_the_lead_moves_once_in_15_minutes() {
    let play = |seed, sabotage| sim::runtime(seed).block_on(lead_stays(seed, sabotage));
    for_each_seed(5, |seed| play(seed, Sabotage::default()).unwrap());
    play(1, Sabotage { pass_lead_on_at_once: true, ..Sabotage::default() }).unwrap_err();
}

#[test]
fn equally_slow_disks_change_the_leader_once_at_most() {
    for_each_seed(10, |seed| {
        sim::runtime(seed).block_on(async {
            let cluster = start(seed, 256 * KIB, Sabotage::default()).await;
            cluster.machines.iter().for_each(|machine| machine.log_bytes_per_sec.store(32 * KIB, Relaxed));
            let began = Instant::now();
            let sender = async |sender: usize| {
                let mut last_success = Duration::ZERO;
                while began.elapsed() < secs(180) {
                    let key = format!("{sender}-{:?}", began.elapsed());
                    if put(&cluster[sender % 3], &key, 20 * KIB).await.is_ok() {
                        last_success = began.elapsed();
                    }
                    sleep(Duration::from_millis(500)).await;
                }
                last_success
            };
            let last_successes = join_all((0..12).map(sender)).await;
            assert!(
                last_successes.iter().any(|at| *at > secs(150)),
                "writes have stopped: {last_successes:?}"
            );
            assert!(cluster.running().all(|node| node.info().consensus().leader_changes() <= 1));
        });
    });
}

/// Simulated members have no control server of their own.
fn serve_changes(cluster: &Cluster, at: usize) {
    let admin = admin(cluster, at);
    let handler: PeerHandler = Arc::new(move |_, question| {
        let admin = admin.clone();
        Box::pin(async move {
            let ControlRequest::Change(change) = decode(&question)? else { unreachable!() };
            encode(&admin.answer(change).await)
        })
    });
    cluster.network.link(at as u64 + 1).serve(Lane::Control, handler);
}

/// The slow member could not record its successor in time, and said that the cluster was not changed.
#[test]
fn a_transfer_away_from_a_slow_leader_is_seen_to_work_and_so_is_its_removal() {
    for (seed, asks_follower, removes) in
        [(0, false, false), (1, true, false), (2, true, true), (3, false, true)]
    {
        sim::runtime(seed).block_on(async {
            let cluster = start(seed, 16 << 20, Sabotage::default()).await;
            let slow = cluster.leader().unwrap();
            let (heir, other) = ((slow + 1) % 3, (slow + 2) % 3);
            (0..3).for_each(|at| serve_changes(&cluster, at));
            cluster.machines[slow].log_bytes_per_sec.store(32 * KIB, Relaxed);
            for n in 0..64 {
                put(&cluster[slow], &n.to_string(), 20 * KIB).await.unwrap();
            }
            let change = match removes {
                true => ChangeRequest::Remove(vec![slow as u64 + 1]),
                false => ChangeRequest::Lead(heir as u64 + 1),
            };
            admin(&cluster, if asks_follower { other } else { slow }).fulfil(change).await.unwrap();
            assert_ne!(cluster.leader(), Some(slow));
            if !removes {
                timeout(secs(1), put(&cluster[slow], "forwarded", 100)).await.unwrap().unwrap();
                sleep(secs(6)).await;
                assert!(cluster[slow].info().healthy().unwrap_err().message().contains("behind"));
            }
        });
    }
}

#[test]
fn a_change_whose_answer_is_lost_is_not_called_undone() {
    sim::runtime(1).block_on(async {
        let cluster = start(1, 256 * KIB, Sabotage::default()).await;
        let follower = cluster.follower();
        cluster.network.silence(Lane::Control);
        let lost = admin(&cluster, follower).fulfil(ChangeRequest::Lead(follower as u64 + 1)).await;
        assert_eq!(lost.unwrap_err().code(), Code::OutcomeUnknown);
    });
}

#[test]
fn a_leader_that_commits_nothing_is_unhealthy_and_one_on_a_narrow_link_is_not() {
    sim::runtime(1).block_on(async {
        let cluster = start(1, 16 << 20, Sabotage::default()).await;
        let leader = cluster.leader().unwrap();
        let (node, id) = (&cluster[leader], leader as u64 + 1);
        (1..=3).for_each(|to| cluster.network.set_bandwidth(id, to, 32 * KIB));
        let observer = async {
            loop {
                node.info().healthy().unwrap();
                sleep(secs(1)).await;
            }
        };
        let began = Instant::now();
        tokio::select! {
            biased;
            written = put(node, "large", 2 << 20) => drop(written.unwrap()),
            () = observer => {}
        }
        assert!(began.elapsed() > secs(60));

        cluster.wait_settled().await;
        cluster.network.silence(Lane::Append);
        let observer = async {
            sleep(secs(29)).await;
            node.info().healthy().unwrap();
            sleep(secs(2)).await;
            assert!(node.info().healthy().unwrap_err().message().contains("MTU"));
            assert!(node.info().writes().is_err());
            cluster.network.heal();
        };
        tokio::join!(put(node, "small", 2 * KIB), observer).0.unwrap();
        sleep(secs(1)).await;
        node.info().healthy().unwrap();
    });
}

/// A write waited eight seconds at its follower, and as long again for room at the leader.
#[test]
fn a_write_through_a_follower_is_refused_within_a_senders_timeout() {
    sim::runtime(1).block_on(async {
        let cluster = start(1, 256 * KIB, Sabotage { lead_while_slow: true, ..Sabotage::default() }).await;
        cluster.machines[cluster.leader().unwrap()].log_bytes_per_sec.store(16 * KIB, Relaxed);
        let follower = &cluster[cluster.follower()];
        let request = async |number: u64| {
            sleep(Duration::from_millis(number * 100)).await;
            timeout(secs(11), put(follower, &number.to_string(), 20 * KIB)).await.expect("an answer in time")
        };
        assert!(join_all((0..200).map(request)).await.iter().any(Result::is_err));
    });
}
