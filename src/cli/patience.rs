//! Calls of long work, which a server's restart must not end.

use std::time::Duration;

use client::ClientError;
use tokio::time::{Instant, sleep};
use types::error::Code;

use super::bar;

/// How long servers may refuse or be away before the work gives up.
const PATIENCE: Duration = Duration::from_secs(60);

/// Between two tries, unless the server says how long.
const PAUSE: Duration = Duration::from_millis(200);

/// Makes a call that may be made twice, again and again until it is answered.
///
/// # Errors
/// What was answered, or why nobody has for so long.
pub(super) async fn until_answered<T>(
    mut call: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let (mut failing_since, mut has_said_full) = (None, false);
    loop {
        let error = match call().await {
            Err(error) if error.is_retryable() => error,
            answered => return answered,
        };
        let is_newly_full =
            error.code() == Some(Code::IdempotencyFull) && !std::mem::replace(&mut has_said_full, true);
        if failing_since.is_none() || is_newly_full {
            bar::say(&format!("{error} (retrying for up to {} s)", PATIENCE.as_secs()));
        }
        let since = *failing_since.get_or_insert_with(Instant::now);
        if since.elapsed() >= PATIENCE {
            return Err(error);
        }
        sleep(error.retry_after().unwrap_or(PAUSE).min(PATIENCE)).await;
    }
}

/// [`until_answered`] for a write with an idempotency key.
///
/// # Errors
/// The last failure, which says so if an earlier attempt may have been written.
pub(super) async fn until_written<T>(
    mut write: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let mut is_lost = false;
    let written =
        until_answered(async || write().await.inspect_err(|error| is_lost |= error.is_outcome_unknown()))
            .await;
    written.map_err(|error| if is_lost { error.after_lost_answer() } else { error })
}

/// Makes a call again for as long as a rate limit refuses it, up to [`PATIENCE`].
///
/// # Errors
/// Any other failure, at once.
pub(super) async fn within_rate_limit<T, F>(call: impl Fn() -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let give_up = Instant::now() + PATIENCE;
    loop {
        match call().await {
            Err(error) if error.status() == Some(429) && Instant::now() < give_up => {
                sleep(error.retry_after().unwrap_or(PAUSE).min(PATIENCE)).await;
            }
            answered => return answered,
        }
    }
}
