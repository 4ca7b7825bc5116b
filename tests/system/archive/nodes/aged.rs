//! A tiered ledger of 2,000 small segments. The cost of today's work does not depend on the ledger's age: after a restart, in an
//! audit and an outage, for a new member and after a restore, the archive is asked no more than a bound allows.

use std::{mem, panic::catch_unwind, path::Path, sync::atomic::Ordering::Relaxed, time::Duration};

use scribe_ledger::{
    archive::{Epoch, layout},
    env::{Io, OpenMode, Rng},
    node::Node,
    raft::Sabotage,
    segment::{BlockCache, Packing, Segment},
    sim,
    state::batch::EventDraft,
    types::SegmentId,
};
use tokio::time::sleep;

use super::{
    disks::{ARCHIVE, Asked},
    group::Group,
};

/// Entries that may be read before a new segment is archived, and that one interruption may cost again.
const ENTRIES_BEFORE_UPLOAD_MAX: u64 = 10;
const ENTRIES_AGAIN_MAX: u64 = 100;

/// The audit's place is saved less often than that.
const ENTRIES_AGAIN_AFTER_RESTART_MAX: u64 = 256 + ENTRIES_AGAIN_MAX;

/// `requests_max` is for the old segments; a few more are for any ledger.
fn check_requests(what: &str, asked: &Asked, requests_max: u64) {
    let requests: u64 = asked.requests.values().sum();
    eprintln!("{what}: {requests} requests");
    assert!(requests <= requests_max + 100, "{what} takes {requests} requests: {:?}", asked.requests);
}

struct Aged {
    group: Group,
    segments: u64,
}

impl Aged {
    async fn start(segments: u64, sabotage: Sabotage) -> Self {
        let mut group = Group::configured(1, 1, true, |config| {
            config.storage.tiering.local_bytes_max = 1;
            config.storage.tiering.audit_interval_secs = 1 << 20;
            (config.wal.keep_bytes, config.wal.keep_bytes_for_followers) = (0, 0);
        })
        .await;
        group.network.lose_one_in(0);
        // The scrub reads all history on purpose.
        (group.machines[0].sabotage, group.machines[0].config.storage.scrub_secs) = (sabotage, 0);
        group.power_cut(0).await;
        group.tend_until_settled().await;
        let mut aged = Self { group, segments };
        for _ in 0..segments {
            aged.fill_segment().await;
        }
        aged.wait_cold().await;
        aged
    }

    async fn fill_segment(&mut self) {
        let mut events = EventDraft::new(&"audit".parse().unwrap());
        for _ in 0..8 {
            let noise = String::from_iter((0..32).map(|_| format!("{:016x}", self.group.rng.next_u64())));
            events.push(noise.as_bytes()).unwrap();
        }
        self.group[0].ingest().permit(0).unwrap().submit(events.finish()).await.unwrap();
        sleep(Duration::from_millis(20)).await;
    }

    async fn wait_cold(&mut self) {
        self.group.settle().await;
        // The newest segment and a link stay.
        let is_cold = |node: &Node| {
            let sizes = node.info().sealed_sizes();
            sizes.cold_segments + 3 >= sizes.segments
        };
        self.group.tend_until("the files have left", |cluster| cluster.running().all(is_cold)).await;
        self.wait_quiet().await;
    }

    /// Waits until the members only look whether the archive is still there.
    async fn wait_quiet(&self) {
        let routes = || self.group.disks.iter().map(|disks| disks.route.asked.lock().clone());
        let requests = || routes().flat_map(|asked| asked.requests.into_values()).sum::<u64>();
        loop {
            let before = requests();
            sleep(Duration::from_secs(6)).await;
            if requests() < before + 20 {
                return;
            }
        }
    }

    /// What a member has asked since the last call.
    fn asked(&self, at: usize) -> Asked {
        mem::take(&mut *self.group.disks[at].route.asked.lock())
    }

    fn cut(&self, is_cut: bool) {
        self.group.disks[0].route.is_cut.store(is_cut, Relaxed);
    }

    /// Begins an audit, and has the archive go away after half of its entries.
    async fn interrupt_audit(&self) {
        let route = &self.group.disks[0].route;
        route.is_cut_after_entries.store(self.segments / 2, Relaxed);
        self.group[0].info().archive().request_audit();
        self.group.wait_until("the archive is away", |_| route.is_cut.load(Relaxed)).await;
        sleep(Duration::from_secs(10)).await;
    }

    /// Waits until all is archived, and the leader has read all entries.
    async fn finish_audit(&mut self) -> Asked {
        self.group.settle().await;
        self.group
            .wait_until("the archive is sound", |cluster| cluster[0].info().archive_condition().0 == "ok")
            .await;
        self.wait_quiet().await;
        let info = self.group[0].info();
        assert_eq!(info.archive_condition(), ("ok", None));
        assert!(
            (0..self.segments).all(|id| info.archive().object(SegmentId(id)).is_some()),
            "entries are unread"
        );
        self.asked(0)
    }

    async fn restart(&mut self) {
        self.cut(true);
        self.fill_segment().await;
        self.group.stop(0).await.unwrap();
        self.asked(0);
        self.cut(false);
        let asked = self.finish_audit().await;
        let before = asked.entries_read_before_write.unwrap();
        assert!(
            before <= ENTRIES_BEFORE_UPLOAD_MAX,
            "a new segment waited for {before} entries after a restart"
        );
        // An entry, its object's size, and the marker for each few of them.
        check_requests("a restart", &asked, self.segments * 5 / 2);
        assert!(asked.objects_read.len() <= 3, "{:?}", asked.objects_read);
    }

    async fn outage_in_audit(&mut self) {
        self.interrupt_audit().await;
        self.fill_segment().await;
        let first_half = self.asked(0).entries_read;
        self.cut(false);
        let asked = self.finish_audit().await;
        let before = asked.entries_read_before_write.unwrap();
        assert!(before <= ENTRIES_BEFORE_UPLOAD_MAX, "a new segment waited for {before} entries in an audit");
        let again = first_half + asked.entries_read - self.segments;
        assert!(again <= ENTRIES_AGAIN_MAX, "an outage cost {again} entries again");
    }

    /// The entry that the audit had nearly come to is lost meanwhile, and is written again soon after the restart.
    async fn restart_in_audit(&mut self) {
        self.interrupt_audit().await;
        self.group.stop(0).await.unwrap();
        let lost = layout::entry(Epoch::FIRST, SegmentId(self.segments / 2 + 1));
        self.group.disks[0].archive.remove(&Path::new(ARCHIVE).join(lost.as_str())).unwrap();
        self.asked(0);
        self.cut(false);
        let before = self.finish_audit().await.entries_read_before_write.unwrap();
        assert!(before <= ENTRIES_AGAIN_AFTER_RESTART_MAX, "a restart cost the audit {before} entries again");
    }

    async fn new_member(&mut self) {
        let new = self.group.add_member().await;
        self.wait_cold().await;
        assert_eq!(self.group[new].info().tree_head(), self.group[0].info().tree_head());
        let asked = self.asked(new);
        // The footers of 16 objects tell how much disk the stubs need.
        assert!(asked.objects_read.len() <= 16 + 4, "a new member read {} objects", asked.objects_read.len());
        // An entry for each segment, and two requests for the head of its search filter.
        check_requests("a new member", &asked, self.segments * 4);
    }

    async fn restore(&mut self) {
        self.group.restore().await;
        let asked = self.finish_audit().await;
        // Each entry is read to be carried over, and once more by the audit.
        let entries = asked.entries_read;
        assert!(entries <= self.segments * 2 + 100, "{entries} entries are read after a restore");
        check_requests("a restored ledger", &asked, self.segments * 6);
        assert!(
            asked.objects_read.len() <= 10,
            "{} objects are read after a restore",
            asked.objects_read.len()
        );
    }
}

#[test]
fn the_age_of_a_ledger_costs_today_s_work_no_requests() {
    sim::runtime(1).block_on(async {
        let mut aged = Aged::start(2_000, Sabotage::default()).await;
        aged.restart().await;
        aged.outage_in_audit().await;
        aged.restart_in_audit().await;
        aged.new_member().await;
        aged.restore().await;
    });
}

#[test]
fn a_leader_that_reads_the_whole_manifest_first_is_found() {
    let why = catch_unwind(|| {
        sim::runtime(1).block_on(async {
            Aged::start(200, Sabotage { read_whole_manifest: true, ..Sabotage::default() })
                .await
                .restart()
                .await;
        });
    });
    let why = why.unwrap_err().downcast::<String>().unwrap();
    assert!(why.contains("a new segment waited for"), "{why}");
}

#[test]
fn a_damaged_old_entry_is_reported_and_holds_up_no_new_segment() {
    sim::runtime(2).block_on(async {
        let mut aged = Aged::start(100, Sabotage::default()).await;
        let entry = Path::new(ARCHIVE).join(layout::entry(Epoch::FIRST, SegmentId(7)).as_str());
        aged.group.disks[0].archive.flip_bit(&entry, 30, 1).unwrap();
        aged.group.stop(0).await.unwrap();
        aged.group
            .tend_until("the audit finds it", |cluster| cluster[0].info().archive_condition().0 == "broken")
            .await;
        aged.fill_segment().await;
        aged.group.settle().await;
        let why = aged.group[0].info().archive_condition().1.unwrap();
        assert!(why.contains("00000000000000000007.entry") && why.contains("move the file away"), "{why}");
        aged.group.disks[0].archive.remove(&entry).unwrap();
        aged.finish_audit().await;
        aged.group.check_archive(0, true).await;
    });
}

/// The entry names another object than the leader's stub does: the stub is not taken.
#[test]
fn a_new_member_takes_no_stub_that_differs_from_the_archive_s_entry() {
    sim::runtime(3).block_on(async {
        let mut aged = Aged::start(40, Sabotage::default()).await;
        let (id, archive) = (SegmentId(5), aged.group.disks[0].archive.clone());
        let mut entry = aged.group.check_archive(0, true).await.remove(5);
        let path = |name: &str| Path::new(ARCHIVE).join(name);
        let old = path(entry.object.name().as_str());
        let mut packed = Vec::new();
        Segment::open(&archive, &old, BlockCache::scratch())
            .unwrap()
            .pack_object(None, Packing::None, &mut packed)
            .unwrap();
        (entry.object.bytes, entry.object.hash) = (packed.len() as u64, *blake3::hash(&packed).as_bytes());
        for (name, bytes) in
            [(entry.object.name(), &packed[..]), (layout::entry(Epoch::FIRST, id), &entry.encode())]
        {
            archive.open(&path(name.as_str()), OpenMode::Buffered).unwrap().write_at(bytes, 0).unwrap();
        }
        let new = aged.group.add_member().await;
        aged.wait_cold().await;
        let object_of = |at: usize| aged.group[at].proofs().segments()[5].stub().copied();
        assert_eq!(object_of(new), Some(entry.object.for_stub()));
        assert_ne!(object_of(new), object_of(0));
    });
}
