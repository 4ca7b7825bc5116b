//! Cold filters learn a new time field: the leader downloads each object once, and the other members fetch the heads.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use scribe_ledger::{
    env::{Io, read_small},
    piece_filter::Head,
    query::{SETTINGS_KEY, SettingsTable},
    sim::{self, SimIo},
    state::batch::{Draft, EventDraft},
    types::Seq,
};
use support::{
    sim::Cluster,
    way::{Behind, Call, Way},
};
use tokio::time::sleep;

use crate::archive::nodes::{
    disks::{ARCHIVE, Disks},
    group::Group,
    retention::World,
};

const SEGMENTS: usize = 30;

/// The upload of a filter reads this much of the segment's object, to learn its edition.
const HEADER_BYTES: usize = 64;

/// What all members do to the archive, and what it refuses.
#[derive(Debug, Default)]
struct Traffic {
    /// The segments whose objects were downloaded, in that order.
    downloads: Mutex<Vec<usize>>,
    /// After so many downloads, the archive's filters are out of reach; 0 = never.
    outage_after: AtomicUsize,
    filter_calls: AtomicUsize,
    is_write_once: AtomicBool,
    takes_no_segments: AtomicBool,
    takes_no_filters: AtomicBool,
}

#[derive(Debug)]
struct Watched(Disks, Arc<Traffic>);

impl Way for Watched {
    fn disk(&self, path: &Path) -> &dyn Io {
        self.0.disk(path)
    }

    fn pass<T>(&self, call: Call, path: &Path, make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let Self(disks, traffic) = self;
        let is_in = |dir: &str| path.starts_with(ARCHIVE) && path.iter().any(|part| part == dir);
        if is_in("search") {
            traffic.filter_calls.fetch_add(1, Relaxed);
            if (1..=traffic.downloads.lock().unwrap().len()).contains(&traffic.outage_after.load(Relaxed)) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            if call.changes() && traffic.takes_no_filters.load(Relaxed) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            if call == Call::Rename && traffic.is_write_once.load(Relaxed) {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
        } else if is_in("segments") && call.changes() && traffic.takes_no_segments.load(Relaxed) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        disks.pass(call, path, make)
    }

    fn note_read(&self, path: &Path, bytes: usize) {
        if path.starts_with(ARCHIVE) && path.extension().is_some_and(|it| it == "seg") && bytes > HEADER_BYTES
        {
            let number = path.file_name().and_then(|name| name.to_str()?.get(..20)?.parse().ok());
            self.1.downloads.lock().unwrap().extend(number.filter(|number: &usize| *number < SEGMENTS));
        }
    }
}

fn settings() -> SettingsTable {
    serde_json::from_str(r#"{"audit":{"time_field":"at"},"other":{"time_field":"at"}}"#).unwrap()
}

async fn submit(group: &Group, draft: Draft) -> Seq {
    let permit = group[group.leader().unwrap()].ingest().permit(0).unwrap();
    permit.submit(draft).await.unwrap().first_seq
}

async fn set_time_field(group: &Group) {
    let mut draft = Draft::new();
    draft.put_reserved(SETTINGS_KEY, &settings().encode()).unwrap();
    submit(group, draft).await;
}

async fn append(group: &Group, stream: &str) -> Seq {
    let mut draft = EventDraft::new(&stream.parse().unwrap());
    draft.push(br#"{"at":"2020-03-01T09:00:00Z"}"#).unwrap();
    submit(group, draft.finish()).await
}

async fn restart_all(group: &mut Group) {
    for at in 0..group.machines.len() {
        group.stop(at).await.unwrap();
    }
    group.tend_until_settled().await;
}

/// The heads of a disk's filters, each with whether it is all of its file.
fn heads(disk: &SimIo) -> Vec<(Head, bool)> {
    let is_filter = |path: &&PathBuf| path.to_string_lossy().contains("search/segment-");
    let head = |file: Vec<u8>| {
        let head = Head::decode(&file, file[32..].first_chunk().unwrap()).unwrap();
        let is_cut = head.head_bytes() == file.len() as u64;
        (head, is_cut)
    };
    disk.paths()
        .iter()
        .filter(is_filter)
        .map(|path| head(read_small(disk, path, u64::MAX).unwrap()))
        .collect()
}

/// How many filters of a disk are cut to a head that has the times.
fn timed_heads(disk: &SimIo) -> usize {
    let has_times = |head: &Head| head.outline().unwrap().times_of("audit", &settings()).is_some();
    heads(disk).iter().filter(|(head, is_cut)| *is_cut && has_times(head)).count()
}

/// Members with [`SEGMENTS`] cold segments of events, and a local one. No stream has a time field yet.
async fn cold_group(members: u64) -> (Group, Arc<Traffic>) {
    let group = Group::configured(0, members, true, |config| {
        config.storage.tiering.local_bytes_max = 1;
        config.storage.tiering.audit_interval_secs = 86_400;
    });
    let (mut group, traffic) = (group.await, Arc::<Traffic>::default());
    for _ in 0..=SEGMENTS {
        group.tend_until_settled().await;
        append(&group, "audit").await;
        group.settle().await;
    }
    let are_cut = |cluster: &Cluster| {
        let cut = |disk| heads(disk).iter().filter(|(_, is_cut)| *is_cut).count();
        cluster.machines.iter().all(|machine| cut(&machine.disk) == SEGMENTS)
    };
    group.tend_until("the members keep only heads", are_cut).await;
    for at in 0..group.machines.len() {
        let way = Watched(group.disks[at].clone(), traffic.clone());
        group.machines[at].io = Arc::new(Behind::new(way));
        group.machines[at].config.storage.scrub_secs = 0;
    }
    restart_all(&mut group).await;
    sleep(Duration::from_secs(10)).await;
    traffic.downloads.lock().unwrap().clear();
    (group, traffic)
}

#[test]
fn each_object_is_downloaded_once_newest_first_through_outages_and_restarts() {
    sim::runtime(0).block_on(async {
        let (mut group, traffic) = cold_group(3).await;
        let downloads = || traffic.downloads.lock().unwrap().clone();
        traffic.outage_after.store(10, Relaxed);
        set_time_field(&group).await;
        group.tend_until("the outage begins", |_| downloads().len() == 10).await;
        group.write("meanwhile", 1).await;
        group.settle().await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(downloads().len(), 10, "an upload that fails needs no second download");

        let first_leader = group.leader().unwrap();
        traffic.takes_no_segments.store(true, Relaxed);
        group.write("waiting", 1).await;
        sleep(Duration::from_secs(5)).await;
        traffic.outage_after.store(20, Relaxed);
        sleep(Duration::from_secs(30)).await;
        assert_eq!(downloads().len(), 10, "new records go first");

        traffic.takes_no_segments.store(false, Relaxed);
        group.tend_until("the second outage begins", |_| downloads().len() == 20).await;
        let leader = group.leader().unwrap();
        assert_ne!(leader, first_leader, "a leader that cannot upload hands over");
        group.power_cut(leader).await;
        traffic.outage_after.store(0, Relaxed);
        let have_times =
            |cluster: &Cluster| cluster.machines.iter().all(|machine| timed_heads(&machine.disk) > SEGMENTS);
        group.tend_until("all members have the heads", have_times).await;
        restart_all(&mut group).await;
        sleep(Duration::from_secs(30)).await;

        // The handover and the power cut have each cost the one filter that was not uploaded yet.
        let mut all = downloads();
        assert_eq!(all.len(), SEGMENTS + 2, "{all:?}");
        all.dedup();
        assert_eq!(all, Vec::from_iter((0..SEGMENTS).rev()));
    });
}

#[test]
fn an_archive_that_fails_every_upload_of_a_filter_costs_few_downloads() {
    sim::runtime(0).block_on(async {
        let (mut group, traffic) = cold_group(1).await;
        traffic.takes_no_filters.store(true, Relaxed);
        set_time_field(&group).await;
        sleep(Duration::from_mins(1)).await;
        assert_eq!(traffic.downloads.lock().unwrap().len(), 4);
        traffic.takes_no_filters.store(false, Relaxed);
        group.tend_until("all filters are renewed", |it| timed_heads(&it.machines[0].disk) >= SEGMENTS).await;
        assert!(traffic.downloads.lock().unwrap().len() <= SEGMENTS);
    });
}

#[test]
fn an_archive_that_replaces_nothing_costs_one_download() {
    sim::runtime(0).block_on(async {
        let (group, traffic) = cold_group(1).await;
        traffic.is_write_once.store(true, Relaxed);
        set_time_field(&group).await;
        sleep(Duration::from_mins(5)).await;
        assert_eq!(timed_heads(&group.machines[0].disk), 1, "the filter that was local is rebuilt, and cut");
        let before = traffic.filter_calls.load(Relaxed);
        sleep(Duration::from_mins(5)).await;
        assert_eq!(*traffic.downloads.lock().unwrap(), [SEGMENTS - 1]);
        // The pause doubles: at most two more looks at 16 heads, with two requests of three calls for each.
        let calls = traffic.filter_calls.load(Relaxed) - before;
        assert!(calls <= 2 * 16 * 2 * 3, "{calls}");
    });
}

/// No filter has times for such a stream, so each start would find it stale again.
#[test]
fn a_stream_whose_events_are_all_erased_makes_no_filter_stale() {
    sim::runtime(0).block_on(async {
        let mut group = World::start(0, 1, 1).await.group;
        set_time_field(&group).await;
        group.settle().await;
        let erased = append(&group, "audit").await;
        let kept = append(&group, "other").await;
        group.settle().await;
        let retainer = group[0].retainer();
        retainer.request_erasure([erased.0].into(), retainer.origin(None, "test".into())).await.unwrap();
        let is_rewritten = |cluster: &Cluster| {
            cluster[0].proofs().segments().iter().any(|segment| {
                segment.edition() == 1 && segment.stub().is_some() && segment.summary().end_seq > kept
            })
        };
        group.tend_until("the event is erased", is_rewritten).await;
        sleep(Duration::from_secs(20)).await;
        restart_all(&mut group).await;
        sleep(Duration::from_secs(20)).await;
        assert_eq!(group[0].info().search_filter_sizes().built, 0);
    });
}
