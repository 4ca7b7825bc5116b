//! When the cluster last had no leader with a quorum, so that a write which ran out of time can name its cause. And whether this
//! member has caught up since it last went without a leader: its lag (`lag`) counts only from when it hears of new entries.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Consensus, roles::until_stopped};

const SAMPLE_EVERY: Duration = Duration::from_millis(250);

/// Whether this member may lack what was committed while it heard no leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Absence {
    #[default]
    None,
    /// No leader was heard for longer than reads wait.
    Away,
    /// A leader is heard again. Its first messages may have waited in a socket, and say an old commit index.
    Back,
    /// So many entries were committed at the return.
    CatchingUp(u64),
}

impl Absence {
    /// The state after a sample at which a leader was heard.
    fn with_leader(self, committed: u64, applied: u64) -> Self {
        match self {
            Self::Away => Self::Back,
            Self::Back if applied < committed => Self::CatchingUp(committed),
            Self::CatchingUp(end) if applied < end => self,
            _ => Self::None,
        }
    }
}

/// Notes the outages until consensus stops.
pub async fn watch(consensus: Consensus) {
    let sample = async {
        let mut led_at = Instant::now();
        loop {
            sleep(SAMPLE_EVERY).await;
            let (is_led, (committed, applied)) = (consensus.is_led(), consensus.committed_and_applied());
            let mut absence = consensus.absence.lock();
            if led_at.elapsed() > consensus.lag_max() {
                *absence = Absence::Away;
            }
            if is_led {
                (*absence, led_at) = (absence.with_leader(committed, applied), Instant::now());
            } else {
                *consensus.last_outage.lock() = Some(Instant::now());
            }
        }
    };
    until_stopped(consensus.role_changes.clone(), sample).await;
}

impl Consensus {
    /// Whether there is no leader with a quorum, or was none at some time in the last `period`.
    #[must_use]
    pub fn had_outage_within(&self, period: Duration) -> bool {
        !self.is_led() || self.last_outage.lock().is_some_and(|at| at.elapsed() <= period)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After a partition, a member that was 12 s behind was ready for a second or two.
    #[test]
    fn an_absence_ends_when_all_that_was_missed_is_applied() {
        let mut absence = Absence::Away;
        let is_over =
            [(10, 10), (500, 10), (520, 499), (540, 500), (560, 510)].map(|(committed, applied)| {
                absence = absence.with_leader(committed, applied);
                absence == Absence::None
            });
        assert_eq!(is_over, [false, false, false, true, true]);
    }
}
