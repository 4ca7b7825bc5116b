//! Runs a read; if it hits a damaged segment, or blocks that are only in the archive, waits for the repair or the download
//! and runs it again. A read that succeeds at once costs nothing more. Where there is no good copy, the read runs once more,
//! because some can do without what is lost.

use std::future::Future;

use base::quota::Holder;
use replication::transfer::repair::Repairs;
use store::sealed::{KnownLoss, cold::pins::PinnedBlocks};
use types::{
    SegmentId,
    error::{Error, Result},
};

/// The most segments that are repaired for one answer: a page goes through many.
const REPAIRS_MAX: usize = 16;

/// How often cold blocks are fetched for one answer: a walk finds out with each what comes next.
const FETCHES_MAX: usize = 2_048;

/// The result of a read that may need repairs.
///
/// # Errors
/// The read's own; why a segment cannot be repaired.
pub async fn retry_after_repair<T, F>(repairs: Option<&Repairs>, read: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    retry_for(Holder::UNLIMITED, repairs, read).await
}

/// As [`retry_after_repair`], within one holder's part of the downloads.
///
/// # Errors
/// As [`retry_after_repair`].
#[doc(hidden)]
pub async fn retry_for<T, F>(
    holder: Holder,
    repairs: Option<&Repairs>,
    mut read: impl FnMut() -> F,
) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    match (read().await, repairs) {
        // Boxed, so that the future of an ordinary read stays small.
        (Err(error), Some(repairs)) if is_repairable(&error) => {
            Box::pin(retry(repairs.clone().held_by(holder), read, error)).await
        }
        (result, _) => result,
    }
}

fn is_repairable(error: &Error) -> bool {
    error.damaged_segment().is_some() || !error.cold_blocks().is_empty()
}

/// What was repaired and fetched for one read.
#[derive(Default)]
pub(super) struct Retries {
    repaired: Vec<SegmentId>,
    fetches: usize,
    /// With the error for a read that needs it.
    lost: Vec<(KnownLoss, Error)>,
}

impl Retries {
    /// Waits for what a read has failed for. An error means that another try would not help.
    pub(super) async fn recover(
        &mut self,
        repairs: &Repairs,
        pins: &mut PinnedBlocks,
        failed: Error,
    ) -> Result<()> {
        if let Some((_, error)) = self.lost.iter().find(|(loss, _)| loss.explains(&failed)) {
            return Err(error.clone());
        }
        let Err(error) = repairs.repair_or_fetch_more(pins, self.allow(failed.clone())?).await else {
            return Ok(());
        };
        let Some(loss) = error.loss().and_then(|lost| repairs.sealed().note_loss(&failed, lost)) else {
            return Err(error);
        };
        self.lost.push((loss, error));
        Ok(())
    }

    /// Counts repairs and downloads anew, for the next part of a long read.
    pub(super) fn restart(&mut self) {
        (self.repaired, self.fetches) = (Vec::new(), 0);
    }

    /// Gives an error as `Ok` if it is worth one more repair or download.
    fn allow(&mut self, error: Error) -> Result<Error> {
        match error.damaged_segment() {
            None if is_repairable(&error) && self.fetches < FETCHES_MAX => self.fetches += 1,
            Some(segment) if !self.repaired.contains(&segment) && self.repaired.len() < REPAIRS_MAX => {
                self.repaired.push(segment)
            }
            _ => return Err(error),
        }
        Ok(error)
    }
}

async fn retry<T, F>(repairs: Repairs, mut read: impl FnMut() -> F, mut error: Error) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    // Kept until the answer is there: the next try finds all that was fetched for the ones before.
    let mut pins = PinnedBlocks::default();
    let mut retries = Retries::default();
    loop {
        retries.recover(&repairs, &mut pins, error).await?;
        match read().await {
            Err(next) => error = next,
            done => return done,
        }
    }
}
