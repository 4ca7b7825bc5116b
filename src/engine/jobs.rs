//! Runs the background jobs on segments. A job says what is due, and how to try it; pauses, retries and warnings are decided here.
//!
//! After an outage, such as a full disk, a whole job backs off. A segment that fails by itself is set aside with one warning, and
//! tried again later and later while the job goes on.

use std::time::Duration;

use base::backoff::{Backoff, Retries};
use tokio::{task::yield_now, time::sleep};
use types::{
    SegmentId,
    error::{Code, Result},
};

/// Between two looks for work, and after the first outage.
pub const PAUSE: Duration = Duration::from_millis(500);

/// Work that goes on for as long as the node runs.
pub trait Job {
    /// The warning at the first failure of an outage.
    const WARNING: &str;

    /// Tries the next work that is due. True if more may be due at once. An error is an outage.
    fn step(&mut self) -> impl Future<Output = Result<bool>> + Send;
}

/// Runs a job until its task is ended. After an outage it pauses for at most `retry_max`.
pub async fn run<J: Job>(mut job: J, retry_max: Duration) {
    let mut backoff = Backoff::new(PAUSE, retry_max);
    loop {
        sleep(PAUSE).await;
        let outage = loop {
            match job.step().await.inspect(|_| backoff.reset()) {
                Ok(true) => yield_now().await,
                ended => break ended.err(),
            }
        };
        if let Some(error) = outage {
            if backoff.failures() == 0 {
                base::warn!(%error, "{}", J::WARNING);
            }
            backoff.wait().await;
        }
    }
}

/// The segments for which a job has failed.
#[derive(Debug)]
pub struct Failed {
    warning: &'static str,
    retries: Retries<SegmentId>,
}

impl Failed {
    /// With the warning at a segment's first failure, and the pauses after its failures.
    pub const fn new(warning: &'static str, retries: Retries<SegmentId>) -> Self {
        Self { warning, retries }
    }

    /// Whether a segment may be tried now.
    pub fn is_due(&self, id: SegmentId) -> bool {
        self.retries.is_due(&id)
    }

    /// The first segment that has failed, and whose pause is over.
    pub fn next_due(&self) -> Option<SegmentId> {
        self.retries.due().next().copied()
    }

    /// Takes the result of an attempt. None if the segment is set aside.
    ///
    /// # Errors
    /// The attempt's, if a disk is full.
    pub fn note<T>(&mut self, id: SegmentId, result: Result<T>) -> Result<Option<T>> {
        match result {
            Ok(_) => self.retries.forget(&id),
            Err(error) if error.code() == Code::DiskFull => return Err(error),
            Err(ref error) if self.retries.fail(id) => base::warn!(segment = %id, %error, "{}", self.warning),
            Err(_) => {}
        }
        Ok(result.ok())
    }
}
