//! Members that each draw their archive setting, and buckets that fail at any moment, also at the first start.
//!
//! A record that any member reports as archived can be restored from the place that this member names, and no write is
//! acknowledged into a second ledger once the first has segments in that bucket.

use std::{
    collections::BTreeSet,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use scribe_ledger::{
    api::NodeView,
    config::Config,
    env::{Io, Rng},
    raft::{Consistency, Sabotage},
    sim::{self, SimIo, SimRng},
    types::Seq,
};
use support::{sim::for_each_seed, way::Behind};
use tokio::time::sleep;

use super::{
    bucket,
    disks::{ARCHIVE, ReadOnly},
    group::Group,
};

/// Two places on the disk that all members reach.
const BUCKET: &str = "/archive/bucket";
const NEW_BUCKET: &str = "/archive/new-bucket";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setting {
    Bucket(&'static str),
    Default,
    Off,
}

const USUAL: Setting = Setting::Bucket(BUCKET);

impl Setting {
    fn draw(rng: &SimRng) -> Self {
        [USUAL, USUAL, USUAL, USUAL, Self::Bucket(NEW_BUCKET), Self::Default, Self::Default, Self::Off]
            [rng.below(8) as usize]
    }

    fn apply(self, config: &mut Config) {
        config.storage.archive_dir = if let Self::Bucket(place) = self { place.into() } else { "".into() };
        config.storage.tiering.enable_auto_archival = self != Self::Off;
    }
}

/// A new ledger on empty disks, which does not run yet.
fn planned(seed: u64, settings: &[Setting], buckets: &SimIo, sabotage: Sabotage) -> Group {
    let set = |config: &mut Config| settings[config.node.id as usize - 1].apply(config);
    let mut group = Group::planned(seed, settings.len() as u64, |_| buckets.clone(), set);
    group.machines.iter_mut().for_each(|machine| machine.sabotage = sabotage);
    group
}

async fn started(seed: u64, settings: &[Setting]) -> Group {
    let mut group = planned(seed, settings, &SimIo::new(seed), Sabotage::default());
    group.network.lose_one_in(0);
    group.start_missing().await;
    group
}

/// Cuts no route to the buckets, some, or all.
fn cut_some_routes(group: &Group) {
    let how_many = group.rng.below(3);
    group.disks.iter().for_each(|disks| disks.route.is_cut.store(group.rng.below(2) < how_many, Relaxed));
}

async fn restart_with(group: &mut Group, at: usize, setting: Setting) {
    group.power_cut(at).await;
    setting.apply(&mut group.machines[at].config);
    group.tend().await;
}

/// How many of the ledger's records can be restored from a place, as the member `at` names it.
async fn restorable(group: &Group, at: usize, place: &str) -> u64 {
    let disk = if place.starts_with(ARCHIVE) { &group.disks[at].archive } else { &group.disks[at].own };
    let io: Arc<dyn Io> = Arc::new(Behind::new(ReadOnly(disk.clone())));
    bucket::readable(io, Path::new(place), &group.cluster_id).await.last().map_or(0, |entry| entry.end_seq.0)
}

async fn check_reports(group: &Group) {
    for node in group.running() {
        let (status, id) = (node.info().status(), node.info().identity.node_id);
        let (archived, at) = (status.records.archived, status.archive.held_by.unwrap_or(id) as usize - 1);
        let there = match &status.archive.place {
            _ if group.disks[at].own.is_down() => continue,
            Some(place) => restorable(group, at, place).await,
            None if group
                .machines
                .iter()
                .any(|machine| machine.config.storage.tiering.enable_auto_archival) =>
            {
                0
            }
            None => continue,
        };
        assert!(
            archived <= there,
            "member {id} reports {archived} archived, and {there} are in {:?}",
            status.archive.place
        );
        let unarchived = status.archive.unarchived_records.unwrap_or(u64::MAX);
        assert!(
            unarchived >= status.records.applied.saturating_sub(there),
            "member {id} reports too few unarchived"
        );
    }
}

/// Waits until `sharing` fill their bucket and all name the others. After that the lead stays where it is.
async fn check_calm(group: &mut Group, sharing: &[usize]) {
    let differing =
        Vec::from_iter((0..group.nodes.len()).filter(|at| !sharing.contains(at)).map(|at| at as u64 + 1));
    let tag = format!("calm-{}", group.answered.len());
    group.write(&tag, 20).await;
    group
        .tend_until("the shared bucket has everything", |group| {
            group.leader().is_some_and(|leader| sharing.contains(&leader))
                && sharing.iter().all(|at| group[*at].info().status().archive.unarchived_records == Some(0))
                && group.running().all(|node| node.info().status().archive.differing_members == differing)
        })
        .await;
    check_lead_stays(group).await;
}

async fn check_lead_stays(group: &Group) {
    let mut terms = BTreeSet::new();
    for _ in 0..20 {
        terms.extend(group.running().map(|node| node.info().positions().term));
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(terms.len(), 1, "the lead circles");
}

/// The first ledger, through accidents and changed settings. Gives the buckets in which it has segments.
async fn first_ledger(seed: u64, rng: &SimRng, buckets: &SimIo, sabotage: Sabotage) -> Vec<Setting> {
    let mut settings = Vec::from_iter((0..[1, 3, 3, 3][rng.below(4) as usize]).map(|_| Setting::draw(rng)));
    let mut group = planned(seed, &settings, buckets, sabotage);
    cut_some_routes(&group);
    group.start_missing().await;
    for round in 0..6 {
        group.write(&format!("{round}"), 40).await;
        sleep(Duration::from_millis(rng.below(6_000))).await;
        group.tend().await;
        check_reports(&group).await;
        if round == 0 || rng.one_in(2) {
            group.heal();
        }
        match rng.below(8) {
            6 => cut_some_routes(&group),
            7 => {
                let at = rng.below(settings.len() as u64) as usize;
                settings[at] = Setting::draw(rng);
                restart_with(&mut group, at, settings[at]).await;
            }
            accident => drop(group.suffer(accident).await),
        }
    }
    buckets.disarm();
    group.disks.iter().for_each(|disks| disks.route.dies_after.store(0, Relaxed));
    group.network.lose_one_in(0);
    group.heal();
    let mut used = Vec::new();
    for place in [BUCKET, NEW_BUCKET] {
        let sharing =
            Vec::from_iter((0..settings.len()).filter(|at| settings[*at] == Setting::Bucket(place)));
        if sharing.len() * 2 > settings.len() {
            check_calm(&mut group, &sharing).await;
        }
    }
    check_reports(&group).await;
    for at in 0..settings.len() {
        group.power_cut(at).await;
    }
    for place in [BUCKET, NEW_BUCKET] {
        used.extend((restorable(&group, 0, place).await > 0).then_some(Setting::Bucket(place)));
    }
    used
}

/// All volumes are lost, and the nodes start again with settings of their own.
async fn second_ledger(rng: &SimRng, buckets: &SimIo, used: &[Setting], sabotage: Sabotage) {
    let settings = Vec::from_iter((0..[1, 3][rng.below(2) as usize]).map(|_| Setting::draw(rng)));
    let would_fork = settings.iter().any(|setting| used.contains(setting));
    let mut group = planned(rng.next_u64(), &settings, buckets, sabotage);
    cut_some_routes(&group);
    group.start_missing().await;
    for round in 0..6 {
        for at in 0..settings.len() {
            group.put(at, &format!("second-{round}-{at}")).await;
            let is_readable = group[at].ingest().check_readable(Consistency::Linearizable).await.is_ok();
            assert!(!would_fork || !is_readable, "member {} of a second ledger calls keys absent", at + 1);
        }
        assert!(!would_fork || group.answered.is_empty(), "a second ledger has acknowledged a write");
        sleep(Duration::from_millis(rng.below(3_000))).await;
        match rng.below(3) {
            0 => group.power_cut(rng.below(settings.len() as u64) as usize).await,
            1 => cut_some_routes(&group),
            _ => group.heal(),
        }
        group.tend().await;
    }
    group.heal();
    let reason = would_fork.then_some("other-ledger");
    group
        .tend_until("every member has heard the archives", |group| {
            group.running().all(|node| node.info().status().writes.reason == reason)
        })
        .await;
    group.write("last", 8).await;
    assert_eq!(group.answered.is_empty(), would_fork, "{settings:?} after a ledger in {used:?}");
}

fn play(seed: u64, sabotage: Sabotage) {
    sim::runtime(seed).block_on(async {
        let (rng, buckets) = (SimRng::new(!seed), SimIo::new(seed));
        let used = first_ledger(seed, &rng, &buckets, sabotage).await;
        second_ledger(&rng, &buckets, &used, sabotage).await;
    });
}

#[test]
fn what_is_reported_as_archived_can_be_restored_and_no_ledger_forks() {
    for_each_seed(60, |seed| play(seed, Sabotage::default()));
}

#[track_caller]
fn is_found(sabotage: Sabotage, complaint: &str) {
    let panic = (0..100).find_map(|seed| catch_unwind(AssertUnwindSafe(|| play(seed, sabotage))).err());
    let why = panic.expect("the bug is found").downcast::<String>().unwrap();
    assert!(why.contains(complaint), "{why}");
}

#[test]
fn a_failure_that_counts_as_an_empty_archive_is_found() {
    is_found(Sabotage { found_without_answer: true, ..Sabotage::default() }, "second ledger");
}

#[test]
fn the_leaders_position_beside_another_place_is_found() {
    is_found(Sabotage { claim_leaders_archive: true, ..Sabotage::default() }, "archived, and");
}

#[test]
fn a_new_ledger_is_not_ready_until_its_archive_has_answered_once() {
    sim::runtime(1).block_on(async {
        let mut group = planned(1, &[USUAL], &SimIo::new(1), Sabotage::default());
        let route = group.disks[0].route.clone();
        route.is_cut.store(true, Relaxed);
        group.start_missing().await;
        sleep(Duration::from_secs(100)).await;
        let why = group[0].info().healthy().unwrap_err();
        assert!(why.message().contains(BUCKET) && why.message().contains("not reached"), "{why}");
        assert_eq!(group[0].info().status().writes.reason, Some("starting"));
        // The ledger's own records wait too.
        group[0].ingest().put_reserved(b"\0own", b"", None).await.unwrap_err();
        route.is_cut.store(false, Relaxed);
        sleep(Duration::from_secs(2)).await;
        group[0].info().healthy().unwrap();
        route.is_cut.store(true, Relaxed);
        sleep(Duration::from_secs(100)).await;
        group.write("first", 1).await;
        // A ledger that has records never waits.
        restart_with(&mut group, 0, USUAL).await;
        group.write("second", 1).await;
        assert_eq!(group[0].info().applied(), Seq(2));
    });
}

#[test]
fn a_member_that_starts_while_its_archive_is_away_reports_what_it_has_seen_there() {
    sim::runtime(2).block_on(async {
        let mut group = started(2, &[USUAL]).await;
        check_calm(&mut group, &[0]).await;
        group.disks[0].route.is_cut.store(true, Relaxed);
        group.stop(0).await.unwrap();
        group.tend().await;
        assert_eq!(group[0].info().archived(), Seq(20));
        restart_with(&mut group, 0, Setting::Bucket(NEW_BUCKET)).await;
        assert_eq!(group[0].info().archived(), Seq(0));
    });
}

#[test]
fn a_member_without_the_setting_is_no_successor_and_hands_the_lead_over() {
    sim::runtime(3).block_on(async {
        let mut group = started(3, &[Setting::Default, USUAL, USUAL]).await;
        check_calm(&mut group, &[1, 2]).await;
        let warning = group[1].info().status().archive.warning.unwrap();
        assert!(warning.starts_with("member 1 archives to /ledger/archive"), "{warning}");

        group.disks.iter().for_each(|disks| disks.route.is_cut.store(true, Relaxed));
        group.write("outage", 60).await;
        for _ in 0..5 {
            check_lead_stays(&group).await;
        }
        let warning = group[1].info().status().archive.warning.unwrap();
        assert!(warning.contains("the archive is far behind: it lacks 60 records"), "{warning}");
        group.heal();
        check_calm(&mut group, &[1, 2]).await;

        // A leader that stops prefers the other member with the bucket.
        let leader = group.leader().unwrap();
        group[leader].info().consensus().hand_over(Duration::from_secs(2)).await;
        assert_eq!(group.leader(), Some(3 - leader));

        group[3 - leader].info().consensus().transfer_leadership(1, Duration::from_secs(2)).await.unwrap();
        check_calm(&mut group, &[1, 2]).await;
    });
}

#[test]
fn a_rolling_move_fills_the_new_archive() {
    for old in [USUAL, Setting::Default] {
        sim::runtime(4).block_on(async {
            let mut group = started(4, &[old; 3]).await;
            for at in 0..3 {
                group.write(&format!("before-{at}"), 60).await;
                restart_with(&mut group, at, Setting::Bucket(NEW_BUCKET)).await;
                sleep(Duration::from_secs(10)).await;
                check_lead_stays(&group).await;
                check_reports(&group).await;
            }
            check_calm(&mut group, &[0, 1, 2]).await;
            assert_eq!(restorable(&group, 0, NEW_BUCKET).await, group[0].info().applied().0);
        });
    }
}

#[test]
fn members_with_archives_of_their_own_name_the_one_that_has_the_records() {
    sim::runtime(5).block_on(async {
        let mut group = started(5, &[Setting::Default; 3]).await;
        group.write("first", 60).await;
        group.settle().await;
        check_lead_stays(&group).await;
        let leader = group.leader().unwrap();
        for at in 0..3 {
            let archive = group[at].info().status().archive;
            assert_eq!(
                (archive.summary(), archive.held_by),
                ("ok".into(), (at != leader).then_some(leader as u64 + 1))
            );
        }
    });
}
