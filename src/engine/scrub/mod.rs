//! Verifies every sealed record again on a schedule: each member its own files, and the leader the archive.
//!
//! ```text
//! a pass is due ─► check a segment ─► rest ─► … ─► completed ─► status, metrics, `scribe health`
//!                       └─► damaged ─► transfer::repair or archiver::mend ─► checked again until it is whole
//! ```
//!
//! Memory is that of one segment's check. The findings are kept in a file, which is advice: without it a new pass begins.

mod check;
mod columns;
mod findings;

use std::{path::PathBuf, sync::Arc, time::Duration};

use base::{
    backoff::Backoff,
    data_dir::SmallFile,
    env::Env,
    runtime::{HEAVY_BYTES, without_blocking_others},
};
use parking_lot::Mutex;
use store::state::State;
use tokio::time::{Instant, sleep};
use types::{SegmentId, TimestampMs, error::Result};

use self::findings::{Findings, Outcome, Pass};
pub use self::{check::Place, findings::Tally};

/// Between two looks at whether there is work.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The first pass begins this long after a start, or after one interval if that is shorter.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(600);

/// The scrub rests so many times as long as it has worked, which leaves it 2 % of one core.
const REST_FACTOR: u32 = 49;

/// The pause before faults are checked again, or a place that is away; it doubles with each try.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(300);

/// A restart repeats at most this much of a pass.
const SAVE_EVERY: Duration = Duration::from_secs(10);

/// What a scrub has found so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The time between two passes.
    pub interval: Duration,
    /// When the last pass ended, and its counts.
    pub completed: Option<(TimestampMs, Tally)>,
    /// The time since then; before that, since the first pass began or the node started.
    pub age: Duration,
    /// The segments that are damaged, and not repaired yet.
    pub damaged: Vec<SegmentId>,
    /// How many other segments could not be read.
    pub unreadable: usize,
    /// Why the pass waits, or else the reason of the newest fault.
    pub error: Option<String>,
}

/// The scrub of one place.
#[derive(Debug)]
pub struct Scrub {
    env: Env,
    file: (PathBuf, &'static str),
    interval: Duration,
    started: Instant,
    findings: Mutex<Findings>,
    waits_for: Mutex<Option<String>>,
}

impl Scrub {
    /// Goes on from the findings in a file of the data directory. None for an interval of 0.
    #[must_use]
    pub fn open(env: &Env, file: (PathBuf, &'static str), interval_secs: u64) -> Option<Arc<Self>> {
        (interval_secs > 0).then(|| {
            let saved = SmallFile::new(&*env.io, &file.0, file.1).read().ok().flatten();
            Arc::new(Self {
                env: env.clone(),
                file,
                interval: Duration::from_secs(interval_secs),
                started: Instant::now(),
                findings: Mutex::new(saved.and_then(|bytes| Findings::decode(&bytes)).unwrap_or_default()),
                waits_for: Mutex::default(),
            })
        })
    }

    /// What the scrub has found so far.
    #[must_use]
    pub fn report(&self) -> Report {
        let Findings { began_ms, completed, faults, error, .. } = &*self.findings.lock();
        let damaged: Vec<_> =
            faults.iter().filter(|(_, fault)| fault.is_damage).map(|(id, _)| SegmentId(*id)).collect();
        let since_ms = completed.map(|(at_ms, _)| at_ms).or(*began_ms);
        Report {
            interval: self.interval,
            completed: *completed,
            age: since_ms.map_or(self.started.elapsed(), |since_ms| self.distance(since_ms)),
            unreadable: faults.len() - damaged.len(),
            damaged,
            error: self.waits_for.lock().clone().or_else(|| error.clone()),
        }
    }

    /// A time in the future counts like one in the past, so that a clock that was once wrong postpones no pass for long.
    fn distance(&self, time_ms: TimestampMs) -> Duration {
        Duration::from_millis(self.env.clock.now_ms().abs_diff(time_ms))
    }

    /// Goes on until its task is ended.
    pub async fn run(self: Arc<Self>, state: Arc<State>, place: Place) {
        if let Place::Local(repairs, ..) = &place {
            self.report().damaged.into_iter().for_each(|id| repairs.note_scrubbed(id, true));
        }
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX.min(self.interval));
        let now = Instant::now();
        let mut runner =
            Runner { scrub: &self, state, place, saved_at: now, recheck_at: now, rechecks: backoff };
        loop {
            let error = runner.step().await.err();
            *self.waits_for.lock() = error.as_ref().map(ToString::to_string);
            let Some(error) = error else {
                backoff.reset();
                continue;
            };
            if backoff.failures() == 0 {
                base::info!(place = runner.place.name(), %error, "scrub postponed");
            }
            backoff.wait().await;
        }
    }
}

/// The rest after one of a pass's segments. It is shorter where the rests would take more than half of the interval.
fn rest_after(worked: Duration, interval: Duration, segments: u64) -> Duration {
    worked.saturating_mul(REST_FACTOR).min(interval.div_f64(2.0 * segments.max(1) as f64))
}

struct Runner<'a> {
    scrub: &'a Scrub,
    state: Arc<State>,
    place: Place,
    saved_at: Instant,
    /// When faults are checked again.
    recheck_at: Instant,
    rechecks: Backoff,
}

impl Runner<'_> {
    async fn step(&mut self) -> Result<()> {
        let Scrub { env, findings, interval, started, .. } = self.scrub;
        if self.recheck_at <= Instant::now() {
            self.check_faults().await?;
        }
        let Findings { began_ms, pass, .. } = *findings.lock();
        let is_due = match began_ms {
            Some(began_ms) => self.scrub.distance(began_ms) >= *interval,
            None => started.elapsed() >= FIRST_PASS_AFTER.min(*interval),
        };
        match (self.place.segments(&self.state), pass) {
            (_, Some(Pass { left: 0, tally: Tally { records, verified, .. }, .. })) => {
                findings.lock().complete(env.clock.now_ms());
                self.save();
                base::info!(place = self.place.name(), records, verified, "scrub pass completed");
            }
            (Some(_), Some(Pass { left, .. })) => self.check(SegmentId(left - 1)).await?,
            (Some(segments), None) if is_due => {
                let last =
                    segments.checked_sub(1).and_then(|last| self.state.sealed().segment(SegmentId(last)));
                findings.lock().begin(
                    env.clock.now_ms(),
                    segments,
                    last.map_or(0, |last| last.summary().end_seq.0),
                );
            }
            _ => sleep(LOOK_EVERY).await,
        }
        Ok(())
    }

    async fn check_faults(&mut self) -> Result<()> {
        let faults: Vec<_> = self.scrub.findings.lock().faults.keys().copied().map(SegmentId).collect();
        let began = Instant::now();
        if faults.is_empty() {
            self.rechecks.reset();
        }
        for id in faults {
            if !self.place.is_being_mended(id) {
                self.check(id).await?;
            }
        }
        // However many faults there are, the pass gets half of the time.
        self.recheck_at = Instant::now() + self.rechecks.fail().max(began.elapsed());
        Ok(())
    }

    async fn check(&mut self, id: SegmentId) -> Result<()> {
        let (Scrub { findings, interval, .. }, began) = (self.scrub, Instant::now());
        let Some(listed) = self.state.sealed().segment(id) else {
            // The findings are of other segments than this directory has now.
            *findings.lock() = Findings::default();
            return Ok(());
        };
        let (records, before) = (listed.summary().records(), findings.lock().faults.get(&id.0).copied());
        let (outcome, place) = (self.place.check(&self.state, listed).await?, self.place.name());
        match (&outcome, before) {
            (Outcome::Damaged(error), None) => {
                base::error!(place, segment = %id, error, "scrub found damage")
            }
            (Outcome::Unreadable(error), None) => {
                base::warn!(place, segment = %id, error, "scrub cannot read a segment")
            }
            _ => {}
        }
        findings.lock().note(id.0, records, outcome);
        let has_changed = findings.lock().faults.get(&id.0) != before.as_ref();
        if has_changed || self.saved_at.elapsed() >= SAVE_EVERY {
            self.save();
        }
        sleep(rest_after(began.elapsed(), *interval, self.state.sealed().next_id().0)).await;
        Ok(())
    }

    fn save(&mut self) {
        let (Scrub { env, file, .. }, text) = (self.scrub, self.scrub.findings.lock().encode());
        self.saved_at = Instant::now();
        let file = SmallFile::new(&*env.io, &file.0, file.1);
        if let Err(error) = without_blocking_others(HEAVY_BYTES, || file.replace(text.as_bytes())) {
            base::debug!(%error, "failed to save the scrub's findings");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rests_shrink_so_that_a_large_ledger_is_done_in_time() {
        let (worked, week) = (Duration::from_millis(200), Duration::from_secs(604_800));
        assert_eq!(rest_after(worked, week, 1_000), Duration::from_millis(9_800));
        assert_eq!(rest_after(worked, week, 302_400), Duration::from_secs(1));
    }
}
