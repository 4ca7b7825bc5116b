//! Retention in a restored ledger: when its notice begins, and what the first erasure costs behind a long history.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use scribe_ledger::{
    archive::{Store, name::Name},
    env::{Io, OpenMode, read_small},
    raft::Sabotage,
    retention::{Policy, Rule},
    sim,
    types::Seq,
};
use serde_json::json;
use support::{
    process::Node,
    wait::{wait_for, wait_until},
    way::{Behind, Call, Way},
};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    disks::{ARCHIVE, Disks},
    group::Group,
    restore::{Source, replace_with_restored},
    retention::{AGE, World},
    retention_faults::FIRST_ARCHIVE,
    s3::{PREFIX, place, runtime, scribe, spec, told},
};
use crate::s3_server::{Server, VersionList};

const LONG_NOTICE: Duration = Duration::from_secs(120);

/// A member's disks, with a list of the archive's files that it has read and the folders that it has listed.
#[derive(Clone, Debug)]
struct Watched {
    disks: Disks,
    requests: Arc<Mutex<Vec<(Call, PathBuf)>>>,
}

impl Way for Watched {
    fn disk(&self, path: &Path) -> &dyn Io {
        self.disks.disk(path)
    }

    fn pass<T>(&self, call: Call, path: &Path, make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if path.starts_with(ARCHIVE) && matches!(call, Call::List | Call::Open(OpenMode::Read)) {
            self.requests.lock().unwrap().push((call, path.to_owned()));
        }
        self.disks.pass(call, path, make)
    }
}

async fn single_node(local_bytes_max: u64) -> World {
    let group = Group::configured(0, 1, true, |config| {
        config.storage.archive_dir = FIRST_ARCHIVE.into();
        config.storage.tiering.local_bytes_max = local_bytes_max;
    });
    World::of(group.await, Sabotage::default()).await
}

async fn lengthen_notice(world: &World) {
    let retainer = world.group[0].retainer();
    let mut origin = retainer.origin(None, "test".into());
    origin.notice_secs = LONG_NOTICE.as_secs();
    let rules = vec![Rule { streams: "log-*".into(), keep_secs: Some(AGE.as_secs()) }];
    retainer.set_policy(Policy { rules, holds: Vec::new(), origin }, None).await.unwrap();
}

/// Loses the node once all is archived, and restores it without starting it.
async fn restore(world: &mut World) {
    world.group.settle().await;
    world.group.power_cut(0).await;
    let archive = world.group.disks[0].archive.clone();
    replace_with_restored(
        &mut world.group,
        archive,
        Source { dir: FIRST_ARCHIVE, is_backup: false, local_bytes_max: 0 },
    );
}

async fn request_erasure(world: &World, seq: Seq) -> u64 {
    let retainer = world.group[0].retainer();
    retainer.request_erasure([seq.0].into(), retainer.origin(None, "test".into())).await.unwrap()
}

async fn wait_until_done(world: &World, id: u64) {
    let (retainer, began) = (world.group[0].retainer(), Instant::now());
    while retainer.erasure(id).await.unwrap().state != "done" {
        assert!(began.elapsed() < 2 * LONG_NOTICE, "{:?}", retainer.status().await);
        sleep(Duration::from_millis(200)).await;
    }
}

/// The notice once ran from the restore, so a node that was started late removed at once what a lost hold had covered.
#[test]
fn the_notice_runs_from_the_first_start_and_a_restart_does_not_renew_it() {
    sim::runtime(0).block_on(async {
        let mut world = single_node(0).await;
        world.append("audit").await;
        lengthen_notice(&world).await;
        let id = request_erasure(&world, *world.events.keys().next().unwrap()).await;
        restore(&mut world).await;
        sleep(10 * LONG_NOTICE).await;

        let started = Instant::now();
        for tenths in [5, 9] {
            world.group.start_missing().await;
            sleep_until(started + LONG_NOTICE * tenths / 10).await;
            let status = world.group[0].retainer().status().await.unwrap();
            assert!(status.state.requests.contains_key(&id), "{status:?}");
            assert!(status.waiting_for.concat().contains("was restored"), "{status:?}");
            world.group.power_cut(0).await;
        }
        world.group.start_missing().await;
        wait_until_done(&world, id).await;
        assert!(started.elapsed() < LONG_NOTICE * 5 / 4, "{:?}", started.elapsed());
    });
}

#[test]
fn the_first_erasure_reads_at_most_one_header_of_each_expired_segment_and_finds_an_old_object() {
    for is_cold in [false, true] {
        sim::runtime(0).block_on(async {
            let mut world = single_node(is_cold.into()).await;
            for _ in 0..200 {
                world.append("log-a").await;
                world.group.settle().await;
            }
            let archive = world.group.disks[0].archive.clone();
            let old = archive
                .paths()
                .into_iter()
                .find(|path| path.parent().unwrap().ends_with("segments"))
                .unwrap();
            let old_bytes = read_small(&archive, &old, u64::MAX).unwrap();
            world.append("audit").await;
            let secret = *world.events.keys().next_back().unwrap();
            world.set_policy(false).await;
            world.finish().await;
            lengthen_notice(&world).await;
            restore(&mut world).await;

            let watched = Watched { disks: world.group.disks[0].clone(), requests: Arc::default() };
            let machine = &mut world.group.machines[0];
            machine.io = Arc::new(Behind::new(watched.clone()));
            (machine.config.storage.scrub_secs, machine.config.storage.tiering.audit_interval_secs) =
                (0, 86_400);
            world.group.tend_until_settled().await;
            let id = request_erasure(&world, secret).await;
            // By now the archive is taken over and audited, and files are evicted.
            sleep(LONG_NOTICE * 3 / 4).await;
            let segments = world.group[0].proofs().segments();
            let expired =
                segments.iter().filter(|listed| listed.edition() > 0 && listed.summary().end_seq <= secret);
            let mut numbers =
                BTreeSet::from_iter(expired.map(|listed| format!("{:020}", listed.summary().id().0)));
            let number_of =
                |path: &Path| path.file_name().unwrap().to_str().unwrap().get(..20).map(str::to_owned);
            assert!(!archive.paths().contains(&old) && numbers.remove(&number_of(&old).unwrap()));
            archive.open(&old, OpenMode::Buffered).unwrap().write_at(&old_bytes, 0).unwrap();
            watched.requests.lock().unwrap().clear();

            wait_until_done(&world, id).await;
            assert!(!archive.paths().contains(&old));
            let requests = watched.requests.lock().unwrap();
            let listings = requests.iter().filter(|(call, _)| *call == Call::List).count();
            let reads =
                requests.iter().filter(|(_, path)| number_of(path).is_some_and(|it| numbers.contains(&it)));
            let (reads, count) = (reads.count(), numbers.len());
            let seen =
                format!("{count} expired segments, cold: {is_cold}: {reads} reads, {listings} listings");
            assert!(
                count > 190 && reads <= if is_cold { 0 } else { count } && listings < count / 2,
                "{seen}"
            );
        });
    }
}

#[test]
fn a_restored_node_deletes_an_old_edition_behind_a_delete_marker() {
    let (runtime, home) = (runtime(), tempfile::tempdir().unwrap());
    let server = runtime.block_on(Server::start());
    server.keep_versions();
    server.lists_versions(VersionList::Whole);
    let mut spec = spec(home.path(), &server).with(&[
        ("LEDGER_RETENTION", "true"),
        ("LEDGER_RETENTION_CHECK_SECS", "1"),
        ("LEDGER_RETENTION_NOTICE_SECS", "0"),
    ]);
    let archive_all = |node: &Node| {
        let sealed = node.post("/api/v1/seal", &json!({})).is(200).json()["sealed"].as_u64();
        wait_until("all is archived", || {
            node.status().is_some_and(|it| it["records"]["archived"].as_u64() >= sealed)
        });
    };
    let erase = |node: &Node, seq: u64| {
        let request = json!({ "seqs": [seq], "reason": "test" });
        let id = node.post("/api/v1/erasures", &request).is(202).json()["id"].take();
        wait_until("the erasure is done", || {
            node.get(&format!("/api/v1/erasures/{id}")).json()["state"] == "done"
        });
    };
    let node = spec.start_ready();
    let [first, second] = [(); 2].map(|()| {
        let seq =
            node.call("POST", "/api/v1/events/audit", &[], b"secret").is(200).json()["first_seq"].as_u64();
        archive_all(&node);
        seq.unwrap()
    });
    let old = wait_for("the object is named", || {
        let rows = node.get("/api/v1/segments").is(200).json();
        let row = rows.as_array()?.iter().find(|row| row["end_seq"].as_u64() > Some(first))?;
        Name::parse(row["object"].as_str()?)
    });
    let bytes = bytes::Bytes::from(fs::read(server.bucket().join(PREFIX).join(old.as_str())).unwrap());
    erase(&node, first);
    archive_all(&node);
    node.stop();
    assert!(!server.holds(old.as_str()));
    runtime.block_on(server.store().put_again(&old, bytes.into())).unwrap();
    server.delete_plainly(old.as_str());

    spec.dir = home.path().join("restored");
    told(&scribe(&server, &["restore", "--from", &place(), "--data-dir", spec.dir.to_str().unwrap()]));
    erase(&spec.start_ready(), second);
    assert!(!server.holds(old.as_str()));
}
