//! When the cluster last had no leader with a quorum, so that a write which ran out of time can name its cause.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Consensus;

const SAMPLE_EVERY: Duration = Duration::from_millis(250);

/// Notes the outages until consensus stops.
pub async fn watch(consensus: Consensus) {
    let mut roles = consensus.role_changes.clone();
    let sample = async {
        loop {
            sleep(SAMPLE_EVERY).await;
            if !consensus.is_led() {
                *consensus.last_outage.lock() = Some(Instant::now());
            }
        }
    };
    tokio::select! {
        biased;
        () = async { while roles.changed().await.is_ok() {} } => {}
        () = sample => {}
    }
}

impl Consensus {
    /// Whether there is no leader with a quorum, or was none at some time in the last `period`.
    #[must_use]
    pub fn had_outage_within(&self, period: Duration) -> bool {
        !self.is_led() || self.last_outage.lock().is_some_and(|at| at.elapsed() <= period)
    }
}
