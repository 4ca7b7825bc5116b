//! When a member has time, it stores the blocks of its own sealed segments again as [tables](search::table), newest first.
//!
//! A segment is converted once it is archived, or attested where nothing is archived. Nobody waits for that: the work rests
//! by the [`Load`], and stops for whoever else wants the file.

mod file;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{
    backoff::Retries,
    env::Clock,
    planted::{Sabotage, is_planted},
    threads::load::Load,
};
use parking_lot::Mutex;
use replication::raft::Consensus;
use store::{
    sealed::Backlog,
    segment::{EventBytes, Packing},
    state::{State, settings::LEVEL_RECORD_TABLES},
};
use tokio::{sync::OwnedMutexGuard, time::sleep};
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use crate::jobs::{self, Failed, Job};

/// Between two looks at whether somebody waits for the file.
const WATCH_EVERY: Duration = Duration::from_millis(50);

/// After a failure.
const RETRY_MIN: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(3_600);
const ROOM_RETRY_MAX: Duration = Duration::from_secs(60);

/// What the node's configuration says.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// How segments are sealed. Uncompressed ones are not converted.
    pub packing: Packing,
    /// Whether the ledger is archived.
    pub archives: bool,
    /// With tiered storage: the bound on local files, and the age from which they may leave.
    pub tiering: Option<(u64, Duration)>,
    /// The free space that is left to the log.
    pub free_bytes_min: u64,
    /// Planted bugs.
    pub sabotage: Sabotage,
}

impl Options {
    fn is_eager(&self) -> bool {
        is_planted(self.sabotage.eager_tables)
    }
}

/// What the conversion has cost since the node's start, also in attempts that were given up.
#[derive(Debug, Default)]
pub struct Totals {
    cpu_us: AtomicU64,
    written_bytes: AtomicU64,
}

impl Totals {
    fn add(&self, cpu_time: Duration, written_bytes: u64) {
        self.cpu_us.fetch_add(cpu_time.as_micros() as u64, Relaxed);
        self.written_bytes.fetch_add(written_bytes, Relaxed);
    }

    /// The CPU time.
    pub fn cpu_time(&self) -> Duration {
        Duration::from_micros(self.cpu_us.load(Relaxed))
    }

    /// The size of the files that it has written.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Relaxed)
    }
}

/// Why segments are not being converted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The ledger's feature level is too low.
    Upgrade,
    /// The segments are not archived yet.
    Archive,
    /// The other members have not attested the segments yet.
    Members,
    /// Other work takes the cores or the disk.
    Load,
    /// The disk has no room for a second file.
    DiskSpace(Error),
    /// A segment has failed, and will be tried again.
    Retry(Error),
}

/// How far the conversion is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// False if the configuration rules tables out.
    pub is_enabled: bool,
    /// What is yet to be converted, also while the feature level does not allow it yet.
    pub backlog: Backlog,
    /// What that is waiting for.
    pub wait: Option<Wait>,
    /// The events in local files, the backlog included.
    pub events: EventBytes,
}

/// The conversion of one member.
#[derive(Debug)]
pub struct Conversion {
    state: Arc<State>,
    consensus: Consensus,
    clock: Arc<dyn Clock>,
    options: Options,
    totals: Arc<Totals>,
    is_working: AtomicBool,
    /// The last failure. It counts for as long as its segment waits.
    failure: Mutex<Option<(SegmentId, Error)>>,
}

impl Conversion {
    /// Nothing runs yet.
    #[must_use]
    pub fn new(
        state: Arc<State>,
        consensus: Consensus,
        clock: Arc<dyn Clock>,
        options: Options,
    ) -> Arc<Self> {
        Arc::new(Self {
            state,
            consensus,
            clock,
            options,
            totals: Arc::default(),
            is_working: false.into(),
            failure: None.into(),
        })
    }

    /// What it has cost.
    #[must_use]
    pub fn totals(&self) -> &Totals {
        &self.totals
    }

    /// How far it is.
    #[must_use]
    pub fn progress(&self) -> Progress {
        self.follow_level();
        let (sealed, is_enabled) = (self.state.sealed(), self.options.packing != Packing::None);
        let (first, mut events) = (self.first_staying(), sealed.converted_bytes());
        let backlog = sealed.unconverted_from(first);
        events.all += backlog.bytes;
        let backlog = if is_enabled { backlog } else { Backlog::default() };
        let wait = (backlog.segments > 0).then(|| self.wait(first)).flatten();
        Progress { is_enabled, backlog, wait, events }
    }

    fn wait(&self, first: SegmentId) -> Option<Wait> {
        let sealed = self.state.sealed();
        let is_waiting = |id: &SegmentId| sealed.unconverted_before(SegmentId(id.0 + 1)) == Some(*id);
        if !self.is_on() {
            Some(Wait::Upgrade)
        } else if self.is_working.load(Relaxed) {
            Load::last().is_saturated.then_some(Wait::Load)
        } else if let Some((_, error)) = self.failure.lock().clone().filter(|(id, _)| is_waiting(id)) {
            Some(if error.code() == Code::DiskFull { Wait::DiskSpace(error) } else { Wait::Retry(error) })
        } else if sealed.unconverted_before(self.safe_end()).is_none_or(|id| id < first) {
            Some(if self.options.archives { Wait::Archive } else { Wait::Members })
        } else {
            None
        }
    }

    fn is_on(&self) -> bool {
        self.options.packing != Packing::None && self.state.has_reached_floor()
    }

    /// Says whether OpenTelemetry records are cut. If so, the files that were converted below that level become due.
    fn follow_level(&self) -> bool {
        let cuts_records = self.state.has_level(LEVEL_RECORD_TABLES);
        if cuts_records {
            self.state.sealed().begin_cutting_records();
        }
        cuts_records
    }

    /// The segments before this one are about to be evicted.
    fn first_staying(&self) -> SegmentId {
        let Some((bytes_max, age_min)) = self.options.tiering.filter(|_| !self.options.is_eager()) else {
            return SegmentId(0);
        };
        let (segments, mut bytes) = (self.state.sealed().segments(), 0);
        let old_ms = self.clock.now_ms().saturating_sub(age_min.as_millis() as u64);
        let leaving = segments.iter().rev().find(|segment| {
            bytes += segment.local_bytes();
            bytes > bytes_max && segment.summary().last_timestamp_ms <= old_ms
        });
        SegmentId(leaving.map_or(0, |segment| segment.summary().id().0 + 1))
    }

    /// The segments before this one have a good copy elsewhere, as far as they ever will.
    fn safe_end(&self) -> SegmentId {
        if self.options.archives {
            SegmentId(self.state.archived().end)
        } else if self.consensus.positions().voters.len() > 1 {
            self.state.unattested().start
        } else {
            self.state.sealed().next_id()
        }
    }

    fn next(&self, failed: &Failed) -> Option<SegmentId> {
        self.follow_level();
        let sealed = self.state.sealed();
        sealed.unconverted_before(sealed.next_id()).filter(|_| self.is_on())?;
        let end = self.safe_end().min(sealed.next_id());
        let mut due =
            std::iter::successors(sealed.unconverted_before(end), |id| sealed.unconverted_before(*id));
        due.find(|id| failed.is_due(*id)).filter(|id| *id >= self.first_staying())
    }

    /// Goes on until its task is ended.
    pub async fn run(self: Arc<Self>) {
        let warning = "cannot convert a segment to tables; it stays as it is, and will be retried";
        let failed = Failed::new(warning, Retries::new(RETRY_MIN, RETRY_MAX));
        jobs::run(Converting { conversion: self, failed }, ROOM_RETRY_MAX).await;
    }

    /// None if the attempt has given way.
    async fn convert(self: &Arc<Self>, id: SegmentId) -> Option<Result<()>> {
        let sealed = self.state.sealed();
        let mut stale = None;
        if is_planted(self.options.sabotage.convert_stale_file) {
            stale = sealed.segment(id).map(|listed| sealed.reopen(&listed));
            sleep(2 * RETRY_MIN).await;
        }
        let alone = sealed.lock_file(id).await;
        // The file may have been evicted or replaced during the wait.
        let listed = sealed.segment(id).filter(|listed| listed.stub().is_none())?;
        let convert =
            async { self.convert_file(&listed, stale.unwrap_or_else(|| sealed.reopen(&listed))?).await };
        let give_way = async {
            // Whoever waits for the lock has a handle to it.
            while Arc::strong_count(OwnedMutexGuard::mutex(&alone)) == 1 {
                sleep(WATCH_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            converted = convert => Some(converted),
            () = give_way => None,
        }
    }
}

/// The job.
struct Converting {
    conversion: Arc<Conversion>,
    failed: Failed,
}

impl Job for Converting {
    const WARNING: &'static str = "converting segments to tables waits for disk space";

    async fn step(&mut self) -> Result<bool> {
        let Self { conversion, failed } = self;
        let Some(id) = conversion.next(failed) else { return Ok(false) };
        conversion.is_working.store(true, Relaxed);
        let converted = conversion.convert(id).await;
        conversion.is_working.store(false, Relaxed);
        let Some(converted) = converted else { return Ok(false) };
        if let Err(error) = &converted {
            let _ = conversion.state.sealed().start_repair(error);
            *conversion.failure.lock() = Some((id, error.clone()));
        }
        failed.note(id, converted).map(|_| true)
    }
}
