//! Runs a read; if it hits a damaged segment, or blocks that are only in the archive, waits for the repair or the download
//! and runs it again. A read that succeeds at once costs nothing more.

use std::future::Future;

use crate::{
    error::{Error, Result},
    sealed::cold::pins::PinnedBlocks,
    transfer::repair::Repairs,
};

/// The most segments that are repaired for one answer: a page goes through many.
const REPAIRS_MAX: usize = 16;

/// How often cold blocks are fetched for one answer: a walk finds out with each what comes next.
const FETCHES_MAX: usize = 2_048;

/// The result of a read that may need repairs.
///
/// # Errors
/// The read's own; why a segment cannot be repaired.
pub async fn retry_after_repair<T, F>(repairs: Option<&Repairs>, mut read: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    match (read().await, repairs) {
        // Boxed, so that the future of an ordinary read stays small.
        (Err(error), Some(repairs)) if is_repairable(&error) => Box::pin(retry(repairs, read, error)).await,
        (result, _) => result,
    }
}

fn is_repairable(error: &Error) -> bool {
    error.damaged_segment().is_some() || !error.cold_blocks().is_empty()
}

async fn retry<T, F>(repairs: &Repairs, mut read: impl FnMut() -> F, mut error: Error) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    // Kept until the answer is there: the next try finds all that was fetched for the ones before.
    let mut pins = PinnedBlocks::default();
    let (mut repaired, mut fetches) = (Vec::new(), 0);
    loop {
        if !is_repairable(&error) {
            return Err(error);
        }
        match error.damaged_segment() {
            None if fetches < FETCHES_MAX => fetches += 1,
            Some(segment) if !repaired.contains(&segment) && repaired.len() < REPAIRS_MAX => {
                repaired.push(segment)
            }
            _ => return Err(error),
        }
        repairs.repair_or_fetch_more(&mut pins, error).await?;
        match read().await {
            Err(next) => error = next,
            done => return done,
        }
    }
}
