//! What the handles of a log share with its writer: the map, what waits, and why it stopped.

use std::{
    collections::VecDeque,
    io::{self, ErrorKind},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use base::threads::load;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};
use types::{
    LogIndex,
    error::{Code, Error, Result},
};

use super::{change::Work, index::LogMap, metrics::Counters, read::FileTable, sync_cost::SyncCost};

/// The shortest of so many syncs is the disk's latency. Longer ones have also waited for their bytes.
const RECENT_SYNCS: usize = 16;

/// What handles, writer and driver share.
pub(super) struct Shared {
    pub(super) log: Mutex<Log>,
    pub(super) files: FileTable,
    pub(super) counters: Counters,
    /// `wal.group_bytes_max`, which a reload changes.
    pub(super) group_bytes_max: AtomicU64,
    pub(super) sync_us: Mutex<Histogram<u64>>,
    /// Whether there was no room for the next file.
    pub(super) full: watch::Sender<bool>,
    /// See [`Wal::retired`](super::Wal::retired).
    pub(super) retired: watch::Sender<Option<LogIndex>>,
    /// Why nothing is written any more. Set under the lock of `log`, and never taken back.
    pub(super) poison: watch::Sender<Option<String>>,
}

/// The map, and what has changed it but is not written yet.
pub(super) struct Log {
    pub(super) map: LogMap,
    /// When each change that waits was queued.
    pub(super) queued: VecDeque<Instant>,
    pub(super) queued_bytes: u64,
    pub(super) closed: bool,
    /// The times of the last syncs, the newest first.
    recent_syncs_us: [u64; RECENT_SYNCS],
    sync_cost: SyncCost,
}

impl Shared {
    /// For a log of this map, whose older entries are in these files.
    pub(super) fn new(map: LogMap, files: FileTable, group_bytes_max: usize) -> Result<Self> {
        // One microsecond to a minute, at two digits: 20 KiB.
        let sync_us = Histogram::new_with_max(60_000_000, 2);
        Ok(Self {
            log: Mutex::new(Log {
                map,
                queued: VecDeque::new(),
                queued_bytes: 0,
                closed: false,
                recent_syncs_us: [0; RECENT_SYNCS],
                sync_cost: SyncCost::default(),
            }),
            files,
            counters: Counters::default(),
            group_bytes_max: AtomicU64::new(group_bytes_max as u64),
            sync_us: Mutex::new(sync_us.map_err(|e| Error::new(Code::Internal, e.to_string()))?),
            full: watch::Sender::new(false),
            retired: watch::Sender::new(None),
            poison: watch::Sender::new(None),
        })
    }

    pub(super) fn is_poisoned(&self) -> bool {
        self.poison.borrow().is_some()
    }

    pub(super) fn poison(&self) -> Option<String> {
        self.poison.borrow().clone()
    }

    /// Refuses all later changes; the first reason stays.
    pub(super) fn poison_with(&self, why: &str) {
        // A change is either queued before this and answered by the writer, or comes after it and is refused.
        let _log = self.log.lock();
        self.poison.send_if_modified(|reason| {
            let first = reason.is_none();
            reason.get_or_insert_with(|| why.to_owned());
            first
        });
    }

    pub(super) fn check_open(&self, log: &Log) -> io::Result<()> {
        match &*self.poison.borrow() {
            Some(why) => Err(io::Error::other(why.clone())),
            None if log.closed => Err(io::Error::new(ErrorKind::BrokenPipe, "the log is closed")),
            None => Ok(()),
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.log.lock().closed
    }

    pub(super) fn is_full(&self) -> bool {
        *self.full.borrow()
    }

    pub(super) fn set_full(&self, full: bool) {
        self.full.send_if_modified(|was| std::mem::replace(was, full) != full);
    }

    pub(super) fn unqueue(&self, work: &Work) {
        self.log.lock().unqueue(work);
    }

    pub(super) fn group_written(&self, took: Duration, group: &VecDeque<Work>) {
        let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let mut log = self.log.lock();
        group.iter().for_each(|work| log.unqueue(work));
        log.recent_syncs_us.rotate_right(1);
        log.recent_syncs_us[0] = took_us;
        let shortest = log.recent_syncs_us.iter().copied().min().unwrap_or(0);
        let bytes = group.iter().map(|work| work.change.bytes()).sum();
        let cost = log.sync_cost.note(bytes, took);
        drop(log);
        load::note_log_write(bytes, took);
        self.counters.sync_cost_us.store(u64::try_from(cost.as_micros()).unwrap_or(u64::MAX), Relaxed);
        self.counters.sync_latency_us.store(shortest, Relaxed);
        self.sync_us.lock().saturating_record(took_us);
    }
}

impl Log {
    /// How long the oldest change has waited to become durable.
    pub(super) fn oldest_wait(&self) -> Duration {
        self.queued.front().map_or(Duration::ZERO, Instant::elapsed)
    }

    pub(super) fn note_queued(&mut self, bytes: u64) {
        self.queued.push_back(Instant::now());
        self.queued_bytes += bytes;
    }

    fn unqueue(&mut self, work: &Work) {
        self.queued_bytes = self.queued_bytes.saturating_sub(work.change.bytes());
        if work.done.is_some() {
            self.queued.pop_front();
        }
    }
}
