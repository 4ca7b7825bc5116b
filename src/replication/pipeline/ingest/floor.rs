//! Holds writes back while the ledger is below the [floor](base::feature_level::FEATURE_LEVEL_FLOOR) of feature levels.
//!
//! This release writes entries in the forms of the floor, which the segments of a lower level cannot hold. A member that has applied
//! the floor knows that the raise is committed, so its later entries follow the raise in every leader's log.

use std::{sync::Arc, time::Duration};

use store::state::State;
use tokio::time::{Instant, sleep};
use types::error::{Code, Error, Result};

/// Between two looks of a write that waits.
const PAUSE: Duration = Duration::from_millis(10);

/// The gate that every write passes.
#[derive(Debug)]
pub(crate) struct Floor {
    pub state: Arc<State>,
    pub level: u32,
}

impl Floor {
    #[inline]
    pub fn is_reached(&self) -> bool {
        self.state.has_level(self.level)
    }

    pub fn check(&self) -> Result<()> {
        if self.is_reached() {
            return Ok(());
        }
        let why = format!(
            "the ledger takes no writes until a leader of this release has raised it to feature level {}: if this lasts, \
             start a majority of the members, and upgrade the one that leads",
            self.level
        );
        Err(Error::new(Code::Unavailable, why).retry_after(Duration::from_secs(1)))
    }

    /// Waits for the raise, for `patience` at most and while `may_wait` passes.
    pub async fn wait(&self, patience: Duration, may_wait: impl Fn() -> Result<()>) -> Result<()> {
        let give_up = Instant::now() + patience;
        while !self.is_reached() && Instant::now() < give_up {
            may_wait()?;
            sleep(PAUSE).await;
        }
        self.check()
    }
}
