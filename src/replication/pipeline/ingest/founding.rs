//! Keeps a ledger without records from getting its first one while its archive holds another ledger.

use std::{sync::Arc, time::Duration};

use proof::{
    error::{Code, Error, Result},
    types::Seq,
};
use store::{archive::Progress, state::State};
use tokio::time::{Instant, timeout_at};

/// How long after a start the first write waits for the archive's answer.
const FIRST_LOOK_TIMEOUT: Duration = Duration::from_secs(5);

/// Decides whether the first record may be written.
#[derive(Debug)]
pub struct Founding {
    state: Arc<State>,
    archive: Arc<Progress>,
    wait_until: Instant,
}

impl Founding {
    /// For a node that starts now.
    #[must_use]
    pub fn new(state: Arc<State>, archive: Arc<Progress>) -> Self {
        Self { state, archive, wait_until: Instant::now() + FIRST_LOOK_TIMEOUT }
    }

    /// Whether the ledger has records, so that there is nothing to decide.
    pub(super) fn is_over(&self) -> bool {
        self.state.applied() > Seq(0)
    }

    /// Why writes are refused, if they are.
    pub(super) fn refusal(&self) -> Option<String> {
        self.archive.other_ledger().filter(|_| !self.is_over())
    }

    /// Waits for the first look at the archive.
    pub(super) async fn check(&self) -> Result<()> {
        // An archive that hangs stops no write.
        let _ = timeout_at(self.wait_until, self.archive.owner_looked_for()).await;
        match self.refusal() {
            None => Ok(()),
            Some(why) => Err(Error::new(Code::Unavailable, format!("nothing was written: {why}"))
                .retry_after(Duration::from_secs(10))),
        }
    }
}
