//! Retention on disks that are full to clients: it uses the reserve and frees them, or says what the operator must do.

use std::{panic::catch_unwind, path::Path, time::Duration};

use scribe_ledger::{
    Result,
    env::Io,
    error::Code,
    retention::{Hold, Policy, Rule},
    sim,
    state::batch::EventDraft,
    types::Seq,
};
use serde_json::json;
use support::{process::Spec, sim::for_each_seed, wait::wait_until};
use tokio::time::{Instant, sleep, timeout};

use super::group::Group;

const FILE_BYTES: u64 = 16 << 10;
/// One file of the log and 8 MiB.
const RESTART_BYTES: u64 = FILE_BYTES + (8 << 20);
const WATERMARK_BYTES: u64 = RESTART_BYTES + (1 << 20);
/// What clients can write before a disk is full.
const DATA_BYTES: u64 = 1 << 20;
/// More than a log gives back by itself.
const MARGIN_BYTES: u64 = 192 << 10;

/// Long enough for the disk to fill first.
const AGE_SECS: u64 = 60;
/// With these, the disk is full before a round has covered the events, and after.
const DIGESTS_LATE: u64 = 45;
const DIGESTS_SOON: u64 = 1;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Archive {
    Off,
    Elsewhere,
    /// As by default.
    SameDisk,
    SameDiskTiered,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Full {
    All,
    Leader,
    Follower,
}

const SCENES: [(u64, Archive, Full); 8] = [
    (1, Archive::Off, Full::All),
    (1, Archive::Elsewhere, Full::All),
    (1, Archive::SameDisk, Full::All),
    (1, Archive::SameDiskTiered, Full::All),
    (3, Archive::Off, Full::All),
    (3, Archive::Elsewhere, Full::All),
    (3, Archive::Elsewhere, Full::Leader),
    (3, Archive::Elsewhere, Full::Follower),
];

struct World {
    group: Group,
    /// The first event of the stream that expires, and one that is kept.
    events: [Seq; 2],
}

impl World {
    async fn start(seed: u64, members: u64, archive: Archive, digest_secs: u64, is_buggy: bool) -> Self {
        let mut group = Group::configured(seed, members, true, |config| {
            (config.wal.file_bytes, config.wal.disk_free_bytes_min) = (FILE_BYTES, WATERMARK_BYTES);
            (config.wal.keep_bytes, config.wal.keep_bytes_for_followers) = (0, 4 * FILE_BYTES);
            // Only retention ends the open segment.
            (config.storage.segment_size, config.storage.segment_age_max) =
                (32 << 10, Duration::from_secs(3_600));
            config.storage.tiering.enable_auto_archival = archive != Archive::Off;
            config.storage.tiering.local_bytes_max = u64::from(archive == Archive::SameDiskTiered);
            config.storage.tiering.cache_disk_size = 0;
            if matches!(archive, Archive::SameDisk | Archive::SameDiskTiered) {
                config.storage.archive_dir = "/ledger/archive".into();
            }
        })
        .await;
        for at in 0..group.machines.len() {
            group.stop(at).await.unwrap();
            let machine = &mut group.machines[at];
            (machine.config.ledger.retention, machine.config.ledger.digest_secs) = (true, Some(digest_secs));
            (machine.config.ledger.retention_notice_secs, machine.config.ledger.retention_check_secs) =
                (3, 2);
            machine.sabotage.no_reserve_for_retention = is_buggy;
        }
        group.tend_until_settled().await;
        let mut world = Self { group, events: [Seq(0); 2] };
        world.events = [world.append_soon("logs").await, world.append_soon("audit").await];
        world
    }

    fn any_member(&self) -> usize {
        self.group.rng.below(self.group.nodes.len() as u64) as usize
    }

    fn free_bytes(&self, at: usize) -> u64 {
        self.group.machines[at].disk.free_bytes(Path::new("/ledger")).unwrap()
    }

    fn leave_free(&self, at: usize, bytes: u64) {
        const ALL: u64 = 1 << 40;
        let disk = &self.group.machines[at].disk;
        disk.set_capacity(Some(ALL));
        disk.set_capacity(Some(ALL - self.free_bytes(at) + bytes));
    }

    /// Writes an event that does not compress, and pauses.
    async fn append(&self, at: usize, stream: &str) -> Result<Seq> {
        let value = Vec::from_iter((0..4 << 10).map(|_| b'!' + self.group.rng.below(90) as u8));
        let mut draft = EventDraft::new(&stream.parse().unwrap());
        draft.push(&value).unwrap();
        let written = async { self.group[at].ingest().permit(0)?.submit(draft.finish()).await }.await;
        sleep(Duration::from_millis(60)).await;
        written.map(|written| written.first_seq)
    }

    async fn append_soon(&self, stream: &str) -> Seq {
        let began = Instant::now();
        loop {
            match self.append(self.any_member(), stream).await {
                Ok(seq) => return seq,
                Err(error) => assert!(began.elapsed() < self.group.patience, "no write is taken: {error}"),
            }
        }
    }

    /// Sets the policy through a member. Tries again unless the disk is full.
    async fn set_policy(&self, at: usize, keep_secs: u64, holds: &[&str]) -> Result<u64> {
        let (retainer, began) = (self.group[at].retainer(), Instant::now());
        let policy = Policy {
            rules: vec![Rule { streams: "logs".into(), keep_secs: Some(keep_secs) }],
            holds: holds
                .iter()
                .map(|streams| Hold { name: "case".into(), streams: (*streams).into() })
                .collect(),
            origin: retainer.origin(None, "test".into()),
        };
        loop {
            match retainer.set_policy(policy.clone(), None).await {
                Err(error) if error.code() != Code::DiskFull && began.elapsed() < self.group.patience => {
                    sleep(Duration::from_millis(100)).await;
                }
                result => return result,
            }
        }
    }

    /// Writes until these members' disks are below the watermark, and makes sure that they stay there.
    async fn fill(&self, members: &[usize]) {
        members.iter().for_each(|at| self.leave_free(*at, WATERMARK_BYTES + DATA_BYTES));
        while members.iter().any(|at| self.free_bytes(*at) >= WATERMARK_BYTES) {
            let written = self.append(self.any_member(), "logs").await;
            if written.is_err_and(|error| error.code() == Code::DiskFull)
                && members.len() == self.group.nodes.len()
            {
                break;
            }
        }
        self.keep_full(members).await;
    }

    /// Takes the room that members have made by themselves.
    async fn keep_full(&self, members: &[usize]) {
        sleep(Duration::from_secs(3)).await;
        for at in members {
            self.leave_free(*at, self.free_bytes(*at).min(WATERMARK_BYTES - MARGIN_BYTES));
        }
        // A node looks at its disk once a second.
        sleep(Duration::from_secs(2)).await;
    }

    async fn cut_all_power(&mut self) {
        for at in 0..self.group.nodes.len() {
            self.group.power_cut(at).await;
        }
        self.group.tend_until_settled().await;
    }

    /// Waits until the events have left all files, or until `waiting_for` has a sentence with all of the `words`.
    async fn wait_for(&mut self, words: Option<&[&str]>) {
        let began = Instant::now();
        loop {
            self.group.tend().await;
            let retainer = self.group[self.group.leader().unwrap_or(0)].retainer();
            let status = retainer.status().await.unwrap();
            let is_there = match words {
                Some(words) => {
                    status.waiting_for.iter().any(|why| words.iter().all(|word| why.contains(word)))
                }
                None => {
                    status.state.done.is_some()
                        && status.state.pending_since_ms.is_none()
                        && status.next.is_empty()
                }
            };
            if is_there {
                return;
            }
            assert!(began.elapsed() < 2 * self.group.patience, "retention is stuck: {status:?}");
            sleep(Duration::from_millis(200)).await;
        }
    }

    async fn check_freed(&mut self) {
        self.wait_for(None).await;
        self.append_soon("audit").await;
        self.group.tend_until_settled().await;
        for node in self.group.running() {
            let [expired, kept] = self.events.map(|seq| {
                let (reader, repairs) = (node.reader(), node.repairs());
                async move {
                    let read = || std::future::ready(reader.record(seq));
                    scribe_ledger::read::retry_after_repair(Some(&repairs), read).await
                }
            });
            assert!(expired.await.unwrap_err().is_removed());
            assert!(kept.await.unwrap().is_some());
        }
    }
}

async fn frees_itself(seed: u64, is_buggy: bool) {
    let (members, archive, full) = SCENES[seed as usize % SCENES.len()];
    let digest_secs = if seed % 3 == 2 { DIGESTS_SOON } else { DIGESTS_LATE };
    let mut world = World::start(seed, members, archive, digest_secs, is_buggy).await;
    world.set_policy(0, AGE_SECS, &[]).await.unwrap();
    world.group.tend_until_settled().await;
    let limited = match full {
        Full::All => Vec::from_iter(0..members as usize),
        Full::Leader => Vec::from_iter(world.group.leader()),
        Full::Follower => vec![world.group.follower()],
    };
    world.fill(&limited).await;
    if world.group.rng.one_in(2) {
        world.cut_all_power().await;
        world.keep_full(&limited).await;
    }
    if full == Full::All && !is_buggy {
        // A follower gathers the hold and its clients' writes at the same time.
        for at in 0..members as usize {
            let (held, written) =
                tokio::join!(world.set_policy(at, AGE_SECS, &["audit"]), world.append(at, "logs"));
            held.unwrap();
            assert!(written.is_err(), "a client has used the reserve");
        }
    }
    if world.group.rng.one_in(2) {
        // Somewhere between the record of the removal and its end.
        let began = Instant::now();
        while world.group[0].retainer().state().await.unwrap().last_removal.is_none() {
            assert!(began.elapsed() < world.group.patience, "retention is stuck before its first removal");
            sleep(Duration::from_millis(100)).await;
        }
        sleep(Duration::from_millis(world.group.rng.below(2_000))).await;
        let at = world.any_member();
        world.group.power_cut(at).await;
    }
    world.check_freed().await;
    for at in limited {
        assert!(world.free_bytes(at) > WATERMARK_BYTES, "member {} has {}", at + 1, world.free_bytes(at));
    }
}

#[test]
fn full_disks_free_themselves_once_their_events_are_due() {
    for_each_seed(16, |seed| sim::runtime(seed).block_on(frees_itself(seed, false)));
}

#[test]
fn retention_without_the_reserve_is_found() {
    let why = catch_unwind(|| sim::runtime(0).block_on(frees_itself(0, true))).unwrap_err();
    let said = why.downcast_ref::<String>().map(String::as_str).or(why.downcast_ref::<&str>().copied());
    assert!(said.is_some_and(|said| said.contains("retention is stuck")), "{said:?}");
}

#[test]
fn the_room_for_a_restart_stays_free_and_the_operator_is_told() {
    for_each_seed(4, |seed| {
        sim::runtime(seed).block_on(async {
            let members = if seed % 4 < 2 { 1 } else { 3 };
            let digest_secs = if seed.is_multiple_of(2) { DIGESTS_SOON } else { DIGESTS_LATE };
            let mut world = World::start(seed, members, Archive::Elsewhere, digest_secs, false).await;
            let all = Vec::from_iter(0..members as usize);
            world.set_policy(0, AGE_SECS, &[]).await.unwrap();
            world.fill(&all).await;
            world.cut_all_power().await;
            world.keep_full(&all).await;
            all.iter().for_each(|at| world.leave_free(*at, RESTART_BYTES + 2 * FILE_BYTES));

            let refusal = world.set_policy(world.any_member(), AGE_SECS, &["audit"]).await.unwrap_err();
            assert!(refusal.message().contains("reserved for a restart"), "{refusal}");
            world.wait_for(Some(&["reserved for a restart", "free some space"])).await;
            assert!(all.iter().all(|at| world.free_bytes(*at) >= RESTART_BYTES));
            world.cut_all_power().await;

            all.iter().for_each(|at| world.leave_free(*at, WATERMARK_BYTES - MARGIN_BYTES));
            world.check_freed().await;
        });
    });
}

#[test]
fn a_full_member_that_has_missed_the_removal_catches_up_and_frees_itself() {
    for_each_seed(2, |seed| {
        sim::runtime(seed).block_on(async {
            let mut world = World::start(seed, 3, Archive::Off, DIGESTS_SOON, false).await;
            world.set_policy(0, AGE_SECS, &[]).await.unwrap();
            world.group.tend_until_settled().await;
            let follower = world.group.follower();
            world.fill(&[follower]).await;
            world.group.power_cut(follower).await;
            // More than the log keeps for it.
            for _ in 0..60 {
                let _ = world.append((follower + 1) % 3, "logs").await;
            }
            sleep(Duration::from_secs(AGE_SECS)).await;
            world.leave_free(follower, WATERMARK_BYTES - MARGIN_BYTES);
            world.check_freed().await;
            assert!(world.free_bytes(follower) > WATERMARK_BYTES);
        });
    });
}

#[test]
fn a_follower_without_a_free_byte_is_named() {
    for_each_seed(2, |seed| {
        sim::runtime(seed).block_on(async {
            let mut world = World::start(seed, 3, Archive::Elsewhere, DIGESTS_SOON, false).await;
            world.set_policy(0, 10, &[]).await.unwrap();
            world.group.tend_until_settled().await;
            let follower = world.group.follower();
            world.leave_free(follower, 0);
            for _ in 0..40 {
                let leader = world.group.leader().unwrap_or(0);
                let _ = timeout(Duration::from_secs(1), world.append(leader, "logs")).await;
            }
            world.wait_for(Some(&[&format!("member {}", follower + 1), "free some space"])).await;
            world.group.machines[follower].disk.set_capacity(None);
            world.check_freed().await;
        });
    });
}

#[test]
fn no_round_of_digests_uses_the_reserve_while_nothing_is_due() {
    for keep_secs in [None, Some(86_400)] {
        sim::runtime(0).block_on(async {
            let world = World::start(0, 1, Archive::Off, DIGESTS_LATE, false).await;
            if let Some(keep_secs) = keep_secs {
                world.set_policy(0, keep_secs, &[]).await.unwrap();
            }
            world.fill(&[0]).await;
            let applied = world.group[0].info().applied();
            sleep(Duration::from_secs(3 * DIGESTS_LATE)).await;
            assert!(world.group[0].info().digests_fail());
            assert_eq!(world.group[0].info().applied(), applied);
        });
    }
}

/// The real program with its archive in the data directory, started with a watermark that no disk is above.
#[test]
fn the_program_takes_a_hold_and_expires_events_below_the_watermark() {
    let home = tempfile::tempdir().unwrap();
    let spec = Spec::new(home.path(), 1).with(&[
        ("LEDGER_RETENTION", "true"),
        ("LEDGER_RETENTION_NOTICE_SECS", "1"),
        ("LEDGER_RETENTION_CHECK_SECS", "1"),
    ]);
    let node = spec.start_ready();
    node.call("POST", "/api/v1/events/logs", &[("content-type", "text/plain")], b"an event\n").is(200);
    node.call("POST", "/api/v1/seal", &[("content-type", "application/json")], b"{}").is(200);
    node.stop();

    let node = spec.with(&[("WAL_DISK_FREE_BYTES_MIN", "16TiB"), ("LEDGER_DIGEST_SECS", "1")]).start_ready();
    let policy = json!({
        "rules": [{ "streams": "logs", "keep_secs": 1 }],
        "holds": [{ "name": "case", "streams": "audit" }],
        "reason": "the disk is full",
    });
    let headers = [("content-type", "application/json")];
    node.call("PUT", "/api/v1/retention", &headers, policy.to_string().as_bytes()).is(200);
    wait_until("the event has left", || {
        let status = node.get("/api/v1/retention").is(200).json();
        status["state"] == "done" && status["expired"]["logs"].as_u64() > Some(0)
    });
    node.call("PUT", "/key", &[], b"value").is_problem(503, "disk-full");
    node.stop();
}
