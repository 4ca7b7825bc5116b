//! Retention on simulated members, through power cuts and changes of leader.
//!
//! Above all: a record that no policy or request covers is always readable and provable. And at `done`, no file holds what was removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::catch_unwind,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use scribe_ledger::{
    env::{Io, read_small},
    error::Code,
    memory::Meter,
    node::Node,
    query::{SETTINGS_KEY, SettingsTable},
    raft::Sabotage,
    read::retry_after_repair,
    retention::{Hold, Policy, Rule},
    sealed::ListedSegment,
    segment::{BlockCache, Idempotency, Segment, ToRemove, file_name},
    sim::{self, SimIo},
    state::batch::{Draft, EventDraft},
    types::{SegmentId, Seq},
    verify::{Plan, Progress},
};
use support::sim::for_all_seeds;
use tokio::time::{Instant, sleep, timeout};

use super::group::Group;

pub(super) const STREAMS: [&str; 4] = ["audit", "log-a", "log-b", "log-kept"];
pub(super) const AGE: Duration = Duration::from_secs(8);
pub(super) const NOTICE: Duration = Duration::from_secs(3);

pub(super) struct Event {
    pub stream: &'static str,
    /// What no other event has. It is the value of a column, so the filters' dictionaries have it, too.
    pub mark: String,
    pub sent: Instant,
    /// From when on it may be gone. Only what the test has asked for decides that.
    free_from: Option<Instant>,
}

fn value_with(mark: &str) -> String {
    format!(r#"{{"at":"2020-03-01T09:00:0{}Z","mark":"{mark}"}}"#, &mark[7..8])
}

pub(super) struct World {
    pub group: Group,
    pub events: BTreeMap<Seq, Event>,
    /// Whether `log-b` is on hold.
    pub is_held: bool,
    pub erased: BTreeSet<Seq>,
    sent: u64,
    /// Whether a read may fail for damage, or for an archive that is away.
    pub has_faults: bool,
}

impl World {
    pub async fn start(seed: u64, members: u64, local_bytes_max: u64) -> Self {
        Self::of(Group::tiered(seed, members, true, local_bytes_max).await, Sabotage::default()).await
    }

    /// Turns retention on, and gives all streams a time field and a column. Members convert every segment that can have a table.
    pub async fn of(mut group: Group, sabotage: Sabotage) -> Self {
        for at in 0..group.machines.len() {
            group.stop(at).await.unwrap();
            let machine = &mut group.machines[at];
            (
                machine.config.ledger.retention,
                machine.config.ledger.digest_secs,
                machine.config.storage.scrub_secs,
            ) = (true, Some(1), 20);
            (machine.config.ledger.retention_notice_secs, machine.config.ledger.retention_check_secs) =
                (NOTICE.as_secs(), 2);
            machine.sabotage = Sabotage { eager_tables: true, ..sabotage };
        }
        group.tend_until_settled().await;
        let mut world = Self {
            group,
            events: BTreeMap::new(),
            is_held: false,
            erased: BTreeSet::new(),
            sent: 0,
            has_faults: false,
        };
        world.set_columns().await;
        world
    }

    async fn set_columns(&mut self) {
        let table: SettingsTable =
            serde_json::from_str(r#"{"*":{"time_field":"at","columns":["mark"]}}"#).unwrap();
        let asked = Instant::now();
        loop {
            let mut draft = Draft::new();
            draft.put_reserved(SETTINGS_KEY, &table.encode()).unwrap();
            if let Some(permit) = self.any_node().and_then(|node| node.ingest().permit(0).ok())
                && let Ok(Ok(_)) = timeout(Duration::from_secs(5), permit.submit(draft)).await
            {
                return;
            }
            assert!(asked.elapsed() < self.group.patience, "the settings are not stored");
            sleep(Duration::from_millis(100)).await;
            self.group.tend().await;
        }
    }

    pub fn any(&self, count: usize) -> usize {
        self.group.rng.below(count as u64) as usize
    }

    pub fn any_node(&self) -> Option<&Node> {
        self.group.nodes[self.any(self.group.nodes.len())].as_ref()
    }

    pub async fn append(&mut self, stream: &'static str) {
        let count = 1 + self.any(if stream == "log-a" && self.group.rng.one_in(10) { 300 } else { 6 }) as u64;
        let marks = Vec::from_iter((self.sent..self.sent + count).map(|number| format!("<v{number:06}>")));
        self.sent += count;
        let (mut draft, sent) = (EventDraft::new(&stream.parse().unwrap()), Instant::now());
        marks.iter().for_each(|mark| draft.push(value_with(mark).as_bytes()).unwrap());
        let Some(permit) = self.any_node().and_then(|node| node.ingest().permit(0).ok()) else { return };
        let Ok(Ok(written)) = timeout(Duration::from_secs(1), permit.submit(draft.finish())).await else {
            return;
        };
        let free_from = (stream == "log-a" || stream == "log-b" && !self.is_held).then(|| sent + AGE);
        self.events.extend((written.first_seq.0..).map(Seq).zip(marks.into_iter().map(|mark| Event {
            stream,
            mark,
            sent,
            free_from,
        })));
    }

    pub async fn set_policy(&mut self, is_held: bool) {
        let rule = |streams: &str, keep_secs| Rule { streams: streams.into(), keep_secs };
        let (rules, asked) =
            (vec![rule("log-*", Some(AGE.as_secs())), rule("log-kept", None)], Instant::now());
        let holds = Vec::from_iter(is_held.then(|| Hold { name: "case".into(), streams: "log-b".into() }));
        loop {
            self.group.tend().await;
            let Some(retainer) = self.any_node().map(Node::retainer) else { continue };
            let policy = Policy {
                rules: rules.clone(),
                holds: holds.clone(),
                origin: retainer.origin(None, "test".into()),
            };
            match timeout(Duration::from_secs(5), retainer.set_policy(policy, None)).await {
                Ok(Ok(_)) => break,
                other => assert!(asked.elapsed() < self.group.patience, "{other:?}"),
            }
            sleep(Duration::from_millis(100)).await;
        }
        self.is_held = is_held;
        for event in self.events.values_mut().filter(|event| event.stream == "log-b") {
            event.free_from = match is_held {
                true => event.free_from.filter(|from| *from <= Instant::now()),
                false => event.free_from.or(Some((asked + NOTICE).max(event.sent + AGE))),
            };
        }
    }

    pub async fn erase(&mut self) {
        let kept = Vec::from_iter(
            self.events.iter().filter(|(_, event)| event.stream == "audit").map(|(seq, _)| *seq),
        );
        let Some((&seq, retainer)) =
            kept.get(self.any(kept.len() + 1)).zip(self.any_node().map(Node::retainer))
        else {
            return;
        };
        self.events.get_mut(&seq).unwrap().free_from.get_or_insert(Instant::now() + NOTICE);
        let request = retainer.request_erasure([seq.0].into(), retainer.origin(None, "test".into()));
        if let Ok(Ok(_)) = timeout(Duration::from_secs(5), request).await {
            self.erased.insert(seq);
        }
    }

    /// Reads one in so many events, and gives the marks of those that are gone.
    pub async fn check(&self, node: &Node, one_in: u64) -> BTreeSet<Vec<u8>> {
        let (reader, proofs, repairs, mut gone) =
            (node.reader(), node.proofs(), node.repairs(), BTreeSet::new());
        for (&seq, event) in self.events.range(..proofs.size()).filter(|_| self.group.rng.one_in(one_in)) {
            let read = || async {
                proofs.inclusion(seq, proofs.size(), Meter::NONE).and_then(|_| reader.record(seq))
            };
            match retry_after_repair(Some(&repairs), read).await {
                Ok(record) => assert_eq!(record.unwrap().value, value_with(&event.mark)),
                Err(error) if self.has_faults && !error.is_removed() => {}
                Err(error) => {
                    let is_free = event.free_from.is_some_and(|from| from <= Instant::now());
                    assert!(
                        is_free && error.is_removed(),
                        "a kept event of {} is gone: {error}",
                        event.stream
                    );
                    gone.insert(event.mark.clone().into_bytes());
                }
            }
        }
        gone
    }

    pub async fn finish(&mut self) {
        self.group.tend_until_settled().await;
        sleep(3 * AGE).await;
        let began = Instant::now();
        loop {
            self.group.tend_until_settled().await;
            let status = self.group[0].retainer().status().await.unwrap();
            if status.state.pending_since_ms.is_none()
                && status.next.is_empty()
                && status.state.requests.is_empty()
            {
                break;
            }
            assert!(began.elapsed() < self.group.patience, "{status:?}");
            sleep(Duration::from_millis(100)).await;
        }
        // What was deleted must not come back after a power cut either.
        let mut left = BTreeMap::new();
        for at in 0..self.group.nodes.len() {
            self.group.power_cut(at).await;
        }
        self.group.tend_until_settled().await;
        self.group.machines.iter().for_each(|machine| values_in(&machine.disk, &mut left));
        values_in(&self.group.disks[0].archive, &mut left);
        for node in self.group.running() {
            let gone = self.check(node, 1).await;
            for (seq, event) in &self.events {
                let (value, must_go) =
                    (event.mark.as_bytes(), event.stream == "log-a" || self.erased.contains(seq));
                assert!(gone.contains(value) || !must_go, "{seq} of {} is still there", event.stream);
                assert_eq!(
                    gone.contains(value),
                    !left.contains_key(value),
                    "`done` is not true: {seq} in {:?}",
                    left.get(value)
                );
            }
            assert_eq!((node.repairs().unrepaired(), node.info().damaged_in_archive()), (0, vec![]));
        }
        // This also refuses a table whose dictionary has a value that no event has.
        self.verify(0).unwrap();
    }

    pub fn verify(&self, at: usize) -> scribe_ledger::Result<()> {
        Plan::open(Arc::new(self.group.machines[at].disk.clone()), Path::new("/ledger"))?
            .verify(&[], 1, &Progress::default())
            .map(drop)
    }
}

/// Finds the events' marks in all files of a disk, also in compressed segments and in dictionaries.
pub(super) fn values_in(disk: &SimIo, found: &mut BTreeMap<Vec<u8>, PathBuf>) {
    values_in_all_but(disk, |_| false, found);
}

fn values_in_all_but(
    disk: &SimIo,
    is_left_out: impl Fn(&Path) -> bool,
    found: &mut BTreeMap<Vec<u8>, PathBuf>,
) {
    for path in disk.paths().into_iter().filter(|path| !is_left_out(path)) {
        let bytes = match Segment::open(disk, &path, BlockCache::scratch()) {
            Ok(segment) if segment.stub().is_none() => {
                // Nothing can be read of a damaged object.
                segment
                    .file_part(0..segment.summary().file_bytes)
                    .map(|bytes| bytes.to_vec())
                    .unwrap_or_default()
            }
            _ => read_small(disk, &path, u64::MAX).unwrap(),
        };
        for value in bytes.array_windows::<9>().filter(|value| value.starts_with(b"<v")) {
            found.insert(value.to_vec(), path.clone());
        }
    }
}

fn play(seed: u64, sabotage: Sabotage) {
    sim::runtime(seed).block_on(async {
        let group = Group::tiered(seed, if seed % 4 == 3 { 1 } else { 3 }, true, (seed / 4 + seed) % 2);
        let mut world = World::of(group.await, sabotage).await;
        world.set_policy(false).await;
        for _ in 0..150 {
            world.append(STREAMS[world.any(STREAMS.len())]).await;
            let is_whole = world.group.nodes.iter().all(Option::is_some);
            let victim = world
                .group
                .leader()
                .filter(|_| world.any(2) == 0)
                .unwrap_or(world.any(world.group.nodes.len()));
            match world.any(30) {
                0 => world.set_policy(!world.is_held).await,
                1 | 2 => world.erase().await,
                3..=5 if is_whole => world.group.power_cut(victim).await,
                6..=8 => world.group.tend().await,
                _ => {}
            }
            sleep(Duration::from_millis(world.group.rng.below(500))).await;
            if let Some(node) = world.any_node() {
                world.check(node, 10).await;
            }
        }
        world.finish().await;
    });
}

#[test]
fn kept_records_stay_readable_and_provable_and_removed_ones_leave_every_file() {
    // This is the only code that destroys data on purpose, so no run plays fewer seeds.
    for_all_seeds(20, |seed| play(seed, Sabotage::default()));
}

#[test]
fn an_expiry_that_goes_one_segment_too_far_is_found() {
    let is_found = |seed| {
        catch_unwind(|| play(seed, Sabotage { expire_too_far: true, ..Sabotage::default() }))
            .is_err_and(|why| why.downcast_ref::<String>().is_some_and(|why| why.contains("a kept event")))
    };
    assert!((0..20).any(is_found));
}

#[test]
fn a_dictionary_that_stays_in_the_archive_is_found() {
    let why = catch_unwind(|| {
        sim::runtime(0).block_on(async {
            let sabotage = Sabotage { keep_first_filter: true, ..Sabotage::default() };
            let mut world = World::of(Group::start(0, 1, true).await, sabotage).await;
            world.append("log-a").await;
            world.set_policy(false).await;
            world.finish().await;
        });
    });
    let why = why.unwrap_err().downcast::<String>().unwrap();
    assert!(why.contains("`done` is not true") && why.contains(".v5"), "{why}");
}

#[test]
fn an_edition_that_no_record_covers_fails_verification_and_is_repaired() {
    for erases in [false, true] {
        sim::runtime(0).block_on(async {
            let mut world = World::start(0, 1, 0).await;
            world.append("audit").await;
            world.append("log-a").await;
            world.set_policy(false).await;
            world.finish().await;
            world.group.stop(0).await.unwrap();

            let (disk, path) =
                (&world.group.machines[0].disk, Path::new("/ledger/segments").join(file_name(SegmentId(0))));
            let (mut forged, mut records) = (Vec::new(), ToRemove::default());
            records.erased.extend(world.events.keys().take(erases.into()).map(|seq| (*seq, 99)));
            records.expired.extend((!erases).then(|| "audit".parse().unwrap()));
            Segment::open(disk, &path, BlockCache::scratch())
                .unwrap()
                .write_edition(&records, &BTreeSet::new(), Idempotency::Keep, &mut forged)
                .unwrap();
            let file = disk.open(&path, scribe_ledger::env::OpenMode::Buffered).unwrap();
            file.set_len(0).and_then(|()| file.write_at(&forged, 0)).and_then(|()| file.sync()).unwrap();

            let error = world.verify(0).unwrap_err();
            assert!(
                error.code() == Code::Corrupt
                    && error.message().ends_with(if erases {
                        "covers its removal"
                    } else {
                        "covers their removal"
                    }),
                "{error}"
            );
            world.finish().await;
        });
    }
}

/// The newest object of the segment that has a position, once that segment is cold.
async fn cold_object(world: &mut World, seq: Seq) -> PathBuf {
    let is_it = |listed: &&Arc<ListedSegment>| seq < listed.summary().end_seq;
    let cold =
        |node: &Node| node.proofs().segments().iter().find(is_it).filter(|it| it.stub().is_some()).cloned();
    while !world.group.running().all(|node| cold(node).is_some()) {
        world.append("audit").await;
        sleep(Duration::from_millis(500)).await;
    }
    let start = format!("/segments/{:020}-", cold(&world.group[0]).unwrap().summary().id().0);
    world.group.disks[0]
        .archive
        .paths()
        .into_iter()
        .find(|path| path.to_str().unwrap().contains(&start))
        .unwrap()
}

#[test]
fn a_damaged_object_holds_up_no_other_segment() {
    sim::runtime(0).block_on(async {
        let mut world = World::start(0, 3, 1).await;
        for _ in 0..5 {
            world.append("log-a").await;
            sleep(Duration::from_secs(3)).await;
        }
        let first = *world.events.keys().next().unwrap();
        let (damaged, archive) = (cold_object(&mut world, first).await, world.group.disks[0].archive.clone());
        archive.flip_bit(&damaged, 100, 0).unwrap();
        world.set_policy(false).await;
        sleep(4 * AGE).await;

        let (mut left, status) = (BTreeMap::new(), world.group[0].retainer().status().await.unwrap());
        // Its filter stays as long as the object does.
        let segment_of = |path: &Path| path.file_name()?.to_str()?.get(..20).map(str::to_owned);
        values_in_all_but(&archive, |path| segment_of(path) == segment_of(&damaged), &mut left);
        let mut expired = world.events.values().filter(|event| event.stream == "log-a");
        assert!(expired.all(|event| !left.contains_key(event.mark.as_bytes())), "{:?}", left.values());
        assert!(status.state.pending_since_ms.is_some());
        assert!(
            status.waiting_for.concat().contains(damaged.file_name().unwrap().to_str().unwrap()),
            "{status:?}"
        );
        archive.flip_bit(&damaged, 100, 0).unwrap();
        world
            .group
            .tend_until("no object is damaged", |cluster| {
                cluster.running().all(|node| node.info().damaged_in_archive().is_empty())
            })
            .await;
        world.finish().await;
    });
}

#[test]
fn a_lost_request_that_is_done_holds_up_nothing_after_a_restart() {
    sim::runtime(0).block_on(async {
        let mut world = World::start(0, 1, 1).await;
        world.append("audit").await;
        let (retainer, seq) = (world.group[0].retainer(), *world.events.keys().next().unwrap());
        let id =
            retainer.request_erasure([seq.0].into(), retainer.origin(None, "test".into())).await.unwrap();
        sleep(3 * NOTICE).await;
        world.set_policy(false).await;
        let lost = cold_object(&mut world, Seq(id)).await;
        world.group.power_cut(0).await;
        world.group.disks[0].archive.remove(&lost).unwrap();
        let cached = world.group.machines[0]
            .disk
            .paths()
            .into_iter()
            .filter(|path| path.to_str().unwrap().contains("cache"));
        cached.for_each(|path| world.group.machines[0].disk.remove(&path).unwrap());
        world.group.tend_until_settled().await;
        world.append("log-a").await;
        sleep(4 * AGE).await;

        let retainer = world.group[0].retainer();
        let (status, requests) = (retainer.status().await.unwrap(), retainer.erasures().await.unwrap());
        assert!(status.state.expired.end() > id && status.state.pending_since_ms.is_none(), "{status:?}");
        assert!(status.warnings.concat().contains(&format!("position {id} cannot be read")), "{status:?}");
        assert_eq!(
            Vec::from_iter(requests.iter().map(|request| (request.id, request.state))),
            [(id, "done")]
        );
    });
}

#[test]
fn a_hold_is_archived_at_once_and_warns_until_it_is() {
    sim::runtime(0).block_on(async {
        let group = Group::configured(0, 3, true, |config| {
            config.storage.segment_age_max = Duration::from_secs(3_600)
        });
        let mut world = World::of(group.await, Sabotage::default()).await;
        for is_away in [true, false] {
            world.group.disks.iter().for_each(|disks| disks.route.is_cut.store(is_away, Relaxed));
            if is_away {
                let retainer = world.group[0].retainer();
                let holds = vec![Hold { name: "case".into(), streams: "audit".into() }];
                let policy =
                    Policy { rules: Vec::new(), holds, origin: retainer.origin(None, "test".into()) };
                timeout(Duration::from_secs(1), retainer.set_policy(policy, None)).await.unwrap().unwrap();
            }
            sleep(Duration::from_secs(10)).await;
            let warnings = world.group[0].retainer().status().await.unwrap().warnings;
            assert_eq!(warnings.concat().contains("not archived yet"), is_away, "{warnings:?}");
        }
        world.group.settle().await;
    });
}
