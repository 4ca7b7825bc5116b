//! Lag as a time: how long ago this member learned that the first entry which somebody lacks is committed.
//!
//! Entries are anything from a byte to a hundred megabytes, so their number says little. Heartbeats carry the cluster's commit
//! index, so a follower knows its own lag even while no entry reaches it. No wall clock is involved. After a restart, lag
//! counts from the start.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use base::planted::is_planted;
use openraft::{ServerState, async_runtime::watch::WatchReceiver};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use super::{Consensus, network::Metrics, outages::Absence, types::LogId};

const SAMPLE_EVERY: Duration = Duration::from_millis(250);

/// With more samples, those go that lie closer together than one part in [`AGE_PARTS`] of their age. A year then takes 1,100.
const SAMPLES_MAX: usize = 2_048;
const AGE_PARTS: u32 = 64;

/// When the committed log was first seen to have which length.
#[derive(Debug, Default)]
pub struct CommitTimes(Mutex<VecDeque<(u64, Instant)>>);

impl CommitTimes {
    fn note(&self, committed: u64, now: Instant) {
        let mut samples = self.0.lock();
        if samples.back().is_none_or(|(newest, _)| *newest < committed) {
            samples.push_back((committed, now));
        }
        if samples.len() > SAMPLES_MAX {
            // A sample that goes leaves its entries to the next younger one.
            let mut kept = VecDeque::<(u64, Instant)>::new();
            for (committed, at) in samples.drain(..).rev() {
                if kept.front().is_none_or(|(_, younger)| *younger - at >= (now - at) / AGE_PARTS) {
                    kept.push_front((committed, at));
                }
            }
            *samples = kept;
        }
    }

    /// The lag of a member that has so many entries. Never more than the truth.
    fn lag(&self, has: u64, now: Instant) -> Duration {
        let samples = self.0.lock();
        let first_lacking = samples.partition_point(|(committed, _)| *committed <= has);
        samples.get(first_lacking).map_or(Duration::ZERO, |(_, at)| now - *at)
    }
}

/// Samples the cluster's commit index until consensus stops.
pub async fn sample_commits(metrics: Metrics, times: Arc<CommitTimes>) {
    loop {
        sleep(SAMPLE_EVERY).await;
        let metrics = metrics.borrow_watched();
        if metrics.state == ServerState::Shutdown || metrics.running_state.is_err() {
            return;
        }
        if let Some(committed) = metrics.cluster_committed.max(metrics.local_committed) {
            times.note(committed.index + 1, Instant::now());
        }
    }
}

impl Consensus {
    /// The lag of a member that has the first `entries` of the log.
    #[must_use]
    pub fn lag_at(&self, entries: u64) -> Duration {
        self.commit_times.lag(entries, Instant::now())
    }

    /// How far what this member has applied is behind the cluster.
    #[must_use]
    pub fn lag(&self) -> Duration {
        let applied = self.raft.metrics().borrow_watched().last_applied;
        self.lag_at(applied.map_or(0, |id| id.index + 1)).max(self.unrecorded_for())
    }

    /// How many entries the cluster is known to have committed, and how many this member has applied.
    pub(super) fn committed_and_applied(&self) -> (u64, u64) {
        let metrics = self.raft.metrics();
        let (metrics, one_past) =
            (metrics.borrow_watched(), |id: Option<LogId>| id.map_or(0, |id| id.index + 1));
        (one_past(metrics.cluster_committed.max(metrics.local_committed)), one_past(metrics.last_applied))
    }

    /// The lag up to which a member is ready.
    pub(super) fn lag_max(&self) -> Duration {
        self.patience.max(Duration::from_secs(1))
    }

    /// Whether this member is near enough to the log's end for linearizable reads.
    ///
    /// # Errors
    /// [`Code::Unavailable`] when it lags by more than a read waits, or has not caught up since it lost its leader for as long.
    pub fn check_lag(&self) -> Result<()> {
        let (lag, absence) = (self.lag(), *self.absence.lock());
        let why = if self.decides_alone() || is_planted(self.sabotage.ready_while_behind) {
            return Ok(());
        } else if lag + SAMPLE_EVERY > self.lag_max() {
            // The true lag can be greater by one interval of the samples, and reads fail by the true one.
            format!(
                "this member is at least {} s behind the cluster and cannot answer linearizable reads; check its disk and its \
                 link to the leader",
                lag.as_secs()
            )
        } else if absence != Absence::None && !self.is_leader() {
            "this member was cut off from the leader, and is still catching up".to_owned()
        } else {
            return Ok(());
        };
        Err(Error::new(Code::Unavailable, why).retry_after(Duration::from_secs(1)))
    }

    /// On a leader: whether a member confirms in time that it has all that is committed now. One that does not would hold up
    /// writes if a quorum needed it.
    pub async fn is_near_the_end(&self, id: NodeId) -> bool {
        let committed = self.raft.metrics().borrow_watched().local_committed;
        match committed {
            Some(committed) if id != self.me => {
                self.acks.wait_kept(id, committed.index, 2 * self.silence_max).await
            }
            _ => true,
        }
    }

    /// On a leader: names a member that is not near the log's end, with its lag.
    #[must_use]
    pub fn describe_lag(&self, id: NodeId) -> String {
        match self.positions().replicated.get(&id) {
            None | Some(0) => format!("member {id} has not confirmed any entry to this leader"),
            Some(has) => describe(id, self.lag_at(*has)),
        }
    }
}

/// The lag is a lower bound from samples, so a short one says nothing.
fn describe(id: NodeId, lag: Duration) -> String {
    match lag.as_secs() {
        0 => format!("member {id} has not confirmed the newest entries in time"),
        secs => format!("member {id} is at least {secs} s behind"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_the_age_of_the_first_missing_entry_and_an_idle_log_has_none() {
        let (times, start, secs) = (CommitTimes::default(), Instant::now(), Duration::from_secs);
        for (at, committed) in [(0, 10), (1, 10), (2, 15), (3, 15), (4, 5_000)] {
            times.note(committed, start + secs(at));
        }
        let lags = [0, 9, 10, 14, 15, 4_999, 5_000].map(|has| times.lag(has, start + secs(60)).as_secs());
        assert_eq!(lags, [60, 60, 58, 58, 56, 56, 0]);
    }

    #[test]
    fn old_samples_are_thinned_and_a_long_lag_stays_long() {
        let (times, start, secs) = (CommitTimes::default(), Instant::now(), Duration::from_secs);
        (1..=100_000).for_each(|at| times.note(at, start + secs(at)));
        assert!(times.0.lock().len() <= SAMPLES_MAX);
        for behind in [1, 100, 500, 2_000, 30_000, 90_000] {
            let lag = times.lag(100_000 - behind, start + secs(100_001)).as_secs();
            assert!((behind * 9 / 10..=behind).contains(&lag), "{lag} for {behind}");
        }
    }

    #[test]
    fn no_member_is_zero_seconds_behind() {
        assert_eq!(
            describe(3, Duration::from_millis(40)),
            "member 3 has not confirmed the newest entries in time"
        );
        assert_eq!(describe(3, Duration::from_millis(2_900)), "member 3 is at least 2 s behind");
    }
}
