//! Where a run meets the thread that injects a fault: the run tells its clock and its successes, and the thread its fault.

use std::{
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use crate::measure::drill::{Ack, Recovery};

#[derive(Debug, Default)]
pub struct DrillWatch {
    /// The workload has no writes, so its reads are followed.
    pub follows_reads: bool,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    measure_from: Option<Instant>,
    has_ended: bool,
    recovery: Recovery,
}

impl State {
    fn time_of(&self, instant: Instant) -> Duration {
        self.measure_from.map_or(Duration::ZERO, |from| instant.saturating_duration_since(from))
    }
}

impl DrillWatch {
    pub fn new(follows_reads: bool) -> Self {
        Self { follows_reads, ..Self::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn begin(&self, measure_from: Instant) {
        self.state().measure_from = Some(measure_from);
        self.changed.notify_all();
    }

    /// The load is over, or will never begin.
    pub fn end(&self) {
        self.state().has_ended = true;
        self.changed.notify_all();
    }

    pub fn is_running(&self) -> bool {
        !self.state().has_ended
    }

    /// Waits until the run has been measured for this long, or has ended.
    pub fn wait_until(&self, at: Duration) {
        let begun =
            self.changed.wait_while(self.state(), |state| state.measure_from.is_none() && !state.has_ended);
        let state = begun.unwrap_or_else(PoisonError::into_inner);
        if let Some(from) = state.measure_from {
            let left = (from + at).saturating_duration_since(Instant::now());
            drop(self.changed.wait_timeout_while(state, left, |state| !state.has_ended));
        }
    }

    pub fn acknowledged(&self, due: Instant, sent: Instant, done: Instant) {
        let mut state = self.state();
        let [due, sent, done] = [due, sent, done].map(|instant| state.time_of(instant));
        state.recovery.acknowledged(Ack { due, sent, done });
    }

    /// Calls `work` with the recovery so far, and the run's time.
    pub fn with_recovery<T>(&self, work: impl FnOnce(&mut Recovery, Duration) -> T) -> T {
        let mut state = self.state();
        let now = state.time_of(Instant::now());
        work(&mut state.recovery, now)
    }
}
