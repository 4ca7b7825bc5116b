//! When a member has time, it stores the blocks of its own sealed segments again as [tables](search::table), newest first.
//!
//! A segment is converted once it is archived, or attested where nothing is archived. Nobody waits for that: the work stops for a bulk
//! load and for whoever else wants the file, and rests beside light traffic. A segment that fails is tried again later and later, and delays no other.

mod file;
mod load;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{
    backoff::{Backoff, Retries},
    env::Clock,
    planted::{Sabotage, is_planted},
};
use proof::{
    error::{Code, Result},
    types::SegmentId,
};
use replication::raft::Consensus;
use store::{
    segment::Packing,
    state::{State, settings::LEVEL_TABLES},
};
use tokio::{
    sync::OwnedMutexGuard,
    time::{Instant, sleep, sleep_until},
};

use self::load::{Load, Traffic};

/// Between two looks for work, and between two looks at whether to stop it.
const PAUSE: Duration = Duration::from_millis(500);
const WATCH_EVERY: Duration = Duration::from_millis(50);

/// Beside light traffic, the rest after a file is so many times as long as the work on it. A low priority is not enough: a commit
/// waits for the file's writes and for the discard of the old file, and a thread that wakes may wait for the scheduler's next tick.
/// That delays about a tenth of the writes during the work, and with these rests under a hundredth of all.
const REST_PARTS: u32 = 15;
const REST_MAX: Duration = Duration::from_secs(10);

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
    /// Whether the work can go on beside a bulk load.
    pub has_spare_cores: bool,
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

/// The conversion of one member.
#[derive(Debug)]
pub struct Conversion {
    state: Arc<State>,
    consensus: Consensus,
    clock: Arc<dyn Clock>,
    options: Options,
    totals: Arc<Totals>,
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
        Arc::new(Self { state, consensus, clock, options, totals: Arc::default() })
    }

    /// What it has cost.
    #[must_use]
    pub fn totals(&self) -> &Totals {
        &self.totals
    }

    /// How many segments are yet to be converted, also while the feature level does not allow it yet.
    #[must_use]
    pub fn waiting_segments(&self) -> usize {
        match self.options.packing {
            Packing::None => 0,
            _ => self.state.sealed().unconverted_from(self.first_staying()),
        }
    }

    fn is_on(&self) -> bool {
        self.options.packing != Packing::None && self.state.has_level(LEVEL_TABLES)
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

    fn next(&self, failed: &Retries<SegmentId>) -> Option<SegmentId> {
        let sealed = self.state.sealed();
        sealed.unconverted_before(sealed.next_id()).filter(|_| self.is_on())?;
        let end = self.safe_end().min(sealed.next_id());
        let mut due =
            std::iter::successors(sealed.unconverted_before(end), |id| sealed.unconverted_before(*id));
        due.find(|id| failed.is_due(id)).filter(|id| *id >= self.first_staying())
    }

    /// Goes on until its task is ended.
    pub async fn run(self: Arc<Self>) {
        let (mut failed, mut no_room) =
            (Retries::new(RETRY_MIN, RETRY_MAX), Backoff::new(RETRY_MIN, ROOM_RETRY_MAX));
        let mut load = Load::default();
        loop {
            sleep(PAUSE).await;
            while !self.is_busy(&mut load)
                && no_room.is_due()
                && let Some(id) = self.next(&failed)
                && let began = Instant::now()
                && let Some(converted) = self.convert(id, &mut load).await
            {
                match converted {
                    Ok(()) => {
                        failed.forget(&id);
                        no_room.reset();
                    }
                    Err(error) if error.code() == Code::DiskFull => {
                        if no_room.failures() == 0 {
                            base::info!(%error, "converting segments to tables waits for disk space");
                        }
                        no_room.fail();
                    }
                    Err(error) => {
                        let _ = self.state.sealed().start_repair(&error);
                        if failed.fail(id) {
                            base::warn!(segment = %id, %error, "cannot convert a segment to tables; it stays as it is, and will be retried");
                        }
                    }
                }
                self.rest(began.elapsed(), &mut load).await;
            }
        }
    }

    fn traffic(&self, load: &mut Load) -> Traffic {
        load.read(&self.state, self.consensus.positions().applied)
    }

    fn is_busy(&self, load: &mut Load) -> bool {
        self.traffic(load) == Traffic::Bulk && !self.options.has_spare_cores
    }

    /// Waits after a file that has taken so long, while the traffic is light.
    async fn rest(&self, worked: Duration, load: &mut Load) {
        let end = Instant::now() + (worked * REST_PARTS).min(REST_MAX);
        tokio::task::yield_now().await;
        while Instant::now() < end && self.traffic(load) == Traffic::Light {
            sleep_until(end.min(Instant::now() + PAUSE)).await;
        }
    }

    /// None if the attempt has given way.
    async fn convert(self: &Arc<Self>, id: SegmentId, load: &mut Load) -> Option<Result<()>> {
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
            while Arc::strong_count(OwnedMutexGuard::mutex(&alone)) == 1 && !self.is_busy(load) {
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
