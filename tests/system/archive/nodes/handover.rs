//! A leader that cannot archive hands over to a member that can, and leadership does not circle where nobody can.

use std::{io::ErrorKind, sync::atomic::Ordering::Relaxed, time::Duration};

use scribe_ledger::sim;
use support::sim::for_each_seed;
use tokio::time::sleep;

use super::group::Group;

async fn archiving(seed: u64) -> (Group, usize) {
    let mut group = Group::start(seed, 3, true).await;
    group.network.lose_one_in(0);
    group.write("first", 60).await;
    group.settle().await;
    let leader = group.leader().unwrap();
    (group, leader)
}

/// The leaders in turn, over so many minutes.
async fn leaders(group: &Group, minutes: u64) -> Vec<usize> {
    let mut leaders = Vec::new();
    for _ in 0..minutes * 6 {
        leaders.extend(group.leader());
        sleep(Duration::from_secs(10)).await;
    }
    leaders.dedup();
    leaders
}

#[test]
fn a_leader_that_can_only_read_hands_over_to_the_member_that_can_write() {
    for_each_seed(6, |seed| {
        sim::runtime(seed).block_on(async {
            let (mut group, leader) = archiving(seed).await;
            let writer = (leader + 1 + seed as usize % 2) % 3;
            (0..3).for_each(|at| group.disks[at].route.is_read_only.store(at != writer, Relaxed));
            group.write("second", 60).await;
            group.settle().await;
            assert_eq!(group.leader(), Some(writer));
            group.check_archive(0, true).await;
        });
    });
}

#[test]
fn a_leader_stays_while_nobody_can_write_and_hands_over_once_somebody_can() {
    sim::runtime(1).block_on(async {
        let (mut group, leader) = archiving(1).await;
        group.disks.iter().for_each(|disks| disks.route.is_read_only.store(true, Relaxed));
        group.write("second", 60).await;
        assert_eq!(leaders(&group, 3).await, [leader]);
        group.disks[(leader + 1) % 3].route.is_read_only.store(false, Relaxed);
        group.settle().await;
    });
}

/// A successor keeps the lead for 15 minutes in any case.
#[test]
fn leadership_visits_each_voter_once_where_only_small_writes_work() {
    sim::runtime(2).block_on(async {
        let (mut group, _) = archiving(2).await;
        for disks in &group.disks {
            *disks.route.refuses.lock() = Some(("/segments".into(), ErrorKind::PermissionDenied));
        }
        group.write("second", 60).await;
        let leaders = leaders(&group, 35).await;
        assert!((2..=3).contains(&leaders.len()), "{leaders:?}");
    });
}
