//! Narrow links, slow disks and callers that retry. Each property is played on sound members, and on a planted bug that it
//! has to find.

use std::{
    cell::RefCell,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use scribe_ledger::{
    error::{Code, Result},
    membership::{
        admin::{Admin, Stay},
        control::ChangeRequest,
    },
    node::Node,
    pipeline::message::Written,
    raft::{Consistency, Sabotage},
    sim,
    state::batch::Draft,
};
use support::sim::{Cluster, Machine, for_each_seed};
use tokio::time::{Instant, sleep, timeout};

pub(super) const KIB: u64 = 1 << 10;

/// What a property came to.
pub(super) type Verdict = std::result::Result<(), String>;

pub(super) fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

pub(super) fn cluster(seed: u64, members: u64, sabotage: Sabotage) -> Cluster {
    let mut cluster = Cluster::new(seed, members).with(|machine: &mut Machine| {
        machine.sabotage = sabotage;
        machine.config.wal.file_bytes = 1 << 20;
        machine.config.wal.group_bytes_max = 256 << 10;
        machine.config.wal.keep_bytes = 0;
        machine.config.storage.segment_size = 2 << 20;
        machine.config.consensus.election_timeout_ms = 500;
        machine.config.consensus.heartbeat_interval_ms = 100;
    });
    cluster.patience = secs(600);
    cluster
}

/// Writes a value that does not compress.
pub(super) async fn put(node: &Node, key: &str, bytes: u64) -> Result<Written> {
    let (mut draft, mut value) = (Draft::new(), vec![0; bytes as usize]);
    blake3::Hasher::new().update(key.as_bytes()).finalize_xof().fill(&mut value);
    draft.put(key.as_bytes(), &value)?;
    node.ingest().permit(draft.bytes())?.submit(draft).await
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Return {
    ByLog,
    /// The new leader has to search for the end of the member's log.
    ToNewLeader,
    BySegments,
    WithSlowDisk,
}

async fn converges(seed: u64, how: Return, sabotage: Sabotage) -> Verdict {
    const BACKLOG: u64 = 8 << 20;
    let kept = if how == Return::BySegments { 0 } else { 2 * BACKLOG };
    let mut cluster = cluster(seed, 3, sabotage).with(|machine| {
        (machine.config.wal.keep_bytes, machine.config.wal.keep_bytes_for_followers) = (kept, kept);
    });
    cluster.start_missing().await;
    cluster.wait_settled().await;
    let leader = cluster.leader().unwrap();
    let (slow, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.cut_off(slow);
    let bytes = [32 * KIB, 128 * KIB, 1024 * KIB][cluster.rng.below(3) as usize];
    for n in 0..BACKLOG / bytes {
        put(&cluster[leader], &format!("missed-{n}"), bytes).await.unwrap();
    }
    if how == Return::ToNewLeader {
        cluster[leader].info().consensus().transfer_leadership(other as u64 + 1, secs(5)).await.unwrap();
    }
    sleep(secs(6)).await;
    let (rate, to) = ((128 + cluster.rng.below(256)) * KIB, slow as u64 + 1);
    let senders = [leader, other].map(|at| at as u64 + 1);
    match how {
        Return::WithSlowDisk => cluster.machines[slow].log_bytes_per_sec.store(rate, Relaxed),
        _ => senders.iter().for_each(|from| cluster.network.set_bandwidth(*from, to, rate)),
    }
    let network = cluster.network.clone();
    let carried = || senders.iter().map(|from| network.carried_bytes(*from, to)).sum::<u64>();
    let (before, began, end) = (carried(), Instant::now(), cluster[other].info().applied());
    network.heal();
    while cluster.nodes[slow].as_ref().is_none_or(|node| node.info().applied() < end) {
        if carried() - before > BACKLOG * 5 / 4 || began.elapsed() > secs(10 + 2 * BACKLOG / rate) {
            return Err(format!("{how:?}: {} bytes were sent in {:?}", carried() - before, began.elapsed()));
        }
        cluster.tend().await;
        sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(cluster.restarts[slow] > 0, how == Return::BySegments);
    cluster.tend_until_settled().await;
    cluster.check();
    Ok(())
}

#[test]
fn a_slow_member_converges_and_is_sent_little_more_than_it_lacks() {
    for how in [Return::ByLog, Return::ToNewLeader, Return::BySegments, Return::WithSlowDisk] {
        for_each_seed(10, |seed| {
            sim::runtime(seed).block_on(converges(seed, how, Sabotage::default())).unwrap()
        });
    }
    let planted = Sabotage { fixed_append_timeout: true, ..Sabotage::default() };
    sim::runtime(1).block_on(converges(1, Return::ByLog, planted)).unwrap_err();
}

/// Entries of 1 MiB took this disk more than 5 s each. The member refused appends meanwhile, and all in flight were sent again.
#[test]
fn appends_wait_for_a_log_that_looks_stalled() {
    const SEED: u64 = 10_916_154;
    sim::runtime(SEED).block_on(converges(SEED, Return::WithSlowDisk, Sabotage::default())).unwrap();
}

/// Shippers send several times what the disks carry, give up after 15 s, and send again.
async fn finishes_for_who_waits(seed: u64, members: u64, sabotage: Sabotage) -> Verdict {
    const RATE: u64 = 128 * KIB;
    const REQUEST_BYTES: u64 = 128 * KIB;
    // The first entries in flight are sent before the disk's rate is known.
    let (warm_up, lasts) = (secs(60), secs(60));
    let cluster = cluster(seed, members, sabotage).start().await;
    cluster.wait_settled().await;
    cluster.machines.iter().for_each(|machine| machine.log_bytes_per_sec.store(RATE, Relaxed));
    let term = || cluster[0].info().positions().term;
    let (began, first_term) = (Instant::now(), term());
    // A closed HTTP/1.1 connection does not cancel its request.
    let abandoned = RefCell::new(Vec::new());
    let shipper = async |number: u64| {
        let (node, mut tries) = (&cluster[(number % members) as usize], Vec::new());
        sleep(Duration::from_millis(cluster.rng.below(3_000))).await;
        while began.elapsed() < warm_up + lasts {
            let (key, sent) = (format!("{number}-{}", tries.len()), began.elapsed());
            let own_key = key.clone();
            let mut request = Box::pin(async move { put(node, &own_key, REQUEST_BYTES).await });
            let answer = timeout(secs(15), &mut request).await.ok().map(|answer| answer.map(drop));
            if answer.is_none() {
                abandoned.borrow_mut().push(request);
            } else {
                drop(request);
            }
            tries.push((key.clone(), sent >= warm_up, began.elapsed(), answer.clone()));
            if answer != Some(Ok(())) {
                sleep(Duration::from_millis(500 + cluster.rng.below(1_000))).await;
            }
        }
        tries
    };
    let tries = join_all((0..48).map(shipper)).await.concat();
    cluster.machines.iter().for_each(|machine| machine.log_bytes_per_sec.store(0, Relaxed));
    sleep(secs(10)).await;
    cluster.wait_settled().await;
    let (mut stored, mut acknowledged, mut interrupted) = (0, 0, Vec::new());
    for (key, counts, answered, answer) in tries {
        let is_stored = cluster[0].reader().newest(key.as_bytes()).unwrap().is_some();
        match answer {
            Some(Ok(())) => assert!(is_stored, "{key} was acknowledged"),
            Some(Err(ref error))
                if matches!(
                    (error.code(), is_stored),
                    (Code::NoQuorum | Code::Unavailable, false) | (Code::OutcomeUnknown, _)
                ) =>
            {
                interrupted.push(answered);
            }
            Some(Err(ref error)) => {
                assert_eq!((error.code(), is_stored), (Code::Overloaded, false), "{error}")
            }
            None => {}
        }
        stored += u64::from(counts && is_stored);
        acknowledged += u64::from(counts && answer == Some(Ok(())));
    }
    // The leader cannot tell that the other disks are as slow as its own, and may transfer leadership once. The successor's
    // first entries can then stall the logs, as at the start.
    if let Some((first, last)) = interrupted.iter().min().zip(interrupted.iter().max()) {
        assert!(term() > first_term, "writes were interrupted, although no election took place");
        assert!(*last - *first < secs(20), "writes were interrupted from {first:?} to {last:?}");
    }
    let capacity = lasts.as_secs() * RATE / REQUEST_BYTES;
    match acknowledged * 10 >= stored * 9 && acknowledged * 10 >= capacity * 8 {
        true => Ok(()),
        false => {
            Err(format!("{acknowledged} acknowledged of {stored} stored, where the disks carry {capacity}"))
        }
    }
}

#[test]
fn under_lasting_overload_what_is_stored_is_acknowledged_and_the_disks_stay_busy() {
    for members in [1, 3] {
        let play =
            |seed| sim::runtime(seed).block_on(finishes_for_who_waits(seed, members, Sabotage::default()));
        for_each_seed(10, |seed| play(seed).unwrap());
    }
    // With this seed the leader chose a successor that was still writing the log, and nobody led for 50 seconds.
    const SEED: u64 = 107;
    sim::runtime(SEED).block_on(finishes_for_who_waits(SEED, 3, Sabotage::default())).unwrap();
    // With this one the successor declined, and writes that had waited in the queue were told that nobody leads.
    const DECLINED: u64 = 6_707_180;
    sim::runtime(DECLINED).block_on(finishes_for_who_waits(DECLINED, 3, Sabotage::default())).unwrap();
    let planted = Sabotage { queue_for_ever: true, ..Sabotage::default() };
    sim::runtime(1).block_on(finishes_for_who_waits(1, 1, planted)).unwrap_err();
}

#[derive(Debug)]
struct Stays;

impl Stay for Stays {
    fn stay(&self) -> bool {
        true
    }

    fn stay_no_longer(&self) {}
}

pub(super) fn admin(cluster: &Cluster, at: usize) -> Admin {
    let network = Arc::new(cluster.network.link(at as u64 + 1));
    Admin::new(cluster[at].info().consensus().clone(), network, "sim", Arc::new(Stays), secs(5))
}

/// A follower gets half of what is written, and answers every heartbeat.
async fn answers_if_ready(seed: u64, sabotage: Sabotage) -> Verdict {
    let cluster = cluster(seed, 3, sabotage).start().await;
    cluster.wait_settled().await;
    let leader = cluster.leader().unwrap();
    let [leader_id, slow_id, sound_id] = [0, 1, 2].map(|step| (leader as u64 + step) % 3 + 1);
    let slow = &cluster[slow_id as usize - 1];
    cluster.network.set_bandwidth(leader_id, slow_id, (16 + cluster.rng.below(32)) * KIB);
    let writer = async {
        for n in 0.. {
            let written = timeout(secs(1), put(&cluster[leader], &format!("key-{n}"), 16 * KIB)).await;
            written.expect("writes go on").unwrap();
            sleep(Duration::from_millis(160)).await;
        }
    };
    let observer = async {
        let began = Instant::now();
        while began.elapsed() < secs(30) {
            let has_failed = slow.reader().barrier(Consistency::Linearizable).await.is_err();
            sleep(Duration::from_millis(500)).await;
            if has_failed && slow.info().healthy().is_ok() {
                return Err(format!("ready after {:?}, and its reads fail", began.elapsed()));
            }
        }
        assert!(slow.info().healthy().unwrap_err().message().contains("behind"));
        put(slow, "through the slow member", 100).await.unwrap();
        let info = cluster[leader].info();
        let lags = [slow_id, sound_id].map(|id| info.lag_of(id, &info.positions()).unwrap());
        assert!(lags[0] > secs(10) && lags[1] < secs(1), "{lags:?}");
        let admin = admin(&cluster, leader);
        let changes = [sound_id, leader_id].map(|id| ChangeRequest::Remove(vec![id]));
        let others = [ChangeRequest::Lead(slow_id), ChangeRequest::Voters(vec![leader_id, slow_id])];
        for change in changes.into_iter().chain(others) {
            let refusal = admin.fulfil(change).await.unwrap_err();
            assert_eq!(refusal.code(), Code::Conflict, "{refusal}");
            assert!(refusal.message().contains(&format!("member {slow_id} is at least")), "{refusal}");
        }
        Ok(())
    };
    tokio::select! {
        biased;
        () = writer => unreachable!(),
        verdict = observer => verdict?,
    }
    cluster.wait_settled().await;
    slow.info().healthy().unwrap();
    assert_eq!(cluster.leader(), Some(leader));
    Ok(())
}

#[test]
fn a_member_that_is_ready_answers_and_no_quorum_is_left_to_a_slow_one() {
    for_each_seed(10, |seed| {
        sim::runtime(seed).block_on(answers_if_ready(seed, Sabotage::default())).unwrap()
    });
    // With this seed the samples understated the lag, and the member stayed ready after a read had failed.
    const SEED: u64 = 15_439_240;
    sim::runtime(SEED).block_on(answers_if_ready(SEED, Sabotage::default())).unwrap();
    let planted = Sabotage { ready_while_behind: true, ..Sabotage::default() };
    sim::runtime(1).block_on(answers_if_ready(1, planted)).unwrap_err();
}

/// A heartbeat's answer waited for the follower's syncs, and openraft for the sync of a purge.
#[test]
fn slow_syncs_and_purges_leave_every_member_ready() {
    sim::runtime(1).block_on(async {
        let cluster =
            cluster(1, 3, Sabotage::default()).with(|machine| machine.config.storage.segment_size = 8 << 10);
        let cluster = cluster.start().await;
        cluster.wait_settled().await;
        let leader = cluster.leader().unwrap();
        // A group of one block takes two seconds.
        cluster.machines.iter().for_each(|machine| machine.log_bytes_per_sec.store(2 * KIB, Relaxed));
        let writer = async {
            for n in 0..40 {
                let written = timeout(secs(5), put(&cluster[leader], &format!("key-{n}"), KIB)).await;
                written.expect("a write waits for two syncs at most").unwrap();
            }
        };
        let observer = async {
            loop {
                cluster.running().for_each(|node| node.info().healthy().unwrap());
                sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::select! {
            biased;
            () = writer => {}
            () = observer => {}
        }
        assert!(cluster[leader].info().wal().1.entries < 30, "the log was purged");
        assert_eq!(cluster.leader(), Some(leader));
    });
}

#[test]
fn a_write_that_runs_out_of_time_without_a_quorum_is_not_told_of_overload() {
    sim::runtime(1).block_on(async {
        let cluster = cluster(1, 3, Sabotage::default()).start().await;
        cluster.wait_settled().await;
        let alone = cluster.follower();
        cluster.cut_off(alone);
        let queued = async {
            sleep(secs(2)).await;
            let mut draft = Draft::new();
            draft.put(b"second", b"value").unwrap();
            cluster[alone].ingest().permit(0).unwrap().waiting_at_most(secs(1)).submit(draft).await
        };
        let (_, refusal) = tokio::join!(put(&cluster[alone], "first", 10), queued);
        assert_eq!(refusal.unwrap_err().code(), Code::NoQuorum);
    });
}
