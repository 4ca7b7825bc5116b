//! Keeps a new ledger from serving until it is known that no member's archive holds another ledger.
//!
//! A node that has lost its volume starts as a new ledger. A write there would begin a second ledger, and a read would call the
//! first ledger's keys absent.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use tokio::time::{Instant, sleep};
use types::error::{Code, Error, Result};

use crate::cluster::archives::{Archives, Objection};

/// Between two looks of a request that waits for an answer which is on its way.
const PAUSE: Duration = Duration::from_millis(10);

/// Decides whether the first record may be written.
#[derive(Debug)]
pub struct Founding {
    archives: Archives,
    /// How long a request waits.
    patience: Duration,
    is_over: AtomicBool,
}

impl Founding {
    /// For a node that starts now.
    #[must_use]
    pub const fn new(archives: Archives, patience: Duration) -> Self {
        Self { archives, patience, is_over: AtomicBool::new(false) }
    }

    /// Whether a client has written to the ledger, so that there is nothing to decide.
    pub(super) fn is_over(&self) -> bool {
        if !self.is_over.load(Relaxed) && self.archives.state.has_client_records() {
            self.is_over.store(true, Relaxed);
        }
        self.is_over.load(Relaxed)
    }

    /// Why the ledger does not serve, if it does not.
    pub(super) fn objection(&self) -> Option<Objection> {
        if self.is_over() { None } else { self.archives.objection() }
    }

    /// Waits for the answers that are on their way.
    pub(super) async fn check(&self) -> Result<()> {
        let give_up = Instant::now() + self.patience;
        loop {
            match self.objection() {
                None => return Ok(()),
                Some(Objection::Pending(_) | Objection::Unreported(_)) if Instant::now() < give_up => {
                    sleep(PAUSE).await
                }
                Some(objection) => return Err(objection.into()),
            }
        }
    }
}

impl From<Objection> for Error {
    fn from(objection: Objection) -> Self {
        let (code, why, retry_secs) = match objection {
            Objection::OtherLedger(why) => (Code::Unavailable, why, 10),
            Objection::Unanswered(why) | Objection::Pending(why) => (Code::Unavailable, why, 1),
            Objection::Unreported(why) => (Code::NoQuorum, why, 1),
        };
        Self::new(code, why).retry_after(Duration::from_secs(retry_secs))
    }
}
