//! Searches each new range of positions in turn, for `scribe search --follow` and `scribe forward`.

use std::time::Duration;

use client::{Client, Search, SearchQuery};
use proof::stream_name::StreamName;
use tokio::time::{sleep, timeout};
use types::Seq;

use super::Failure;

/// The least time between two searches of a busy stream.
const PAUSE: Duration = Duration::from_millis(100);

/// The time between two searches where no watch tells of new events.
pub(super) const POLL_EVERY: Duration = Duration::from_secs(1);

/// The longest time between two searches of a quiet stream. Only a search notices a node that hangs.
const QUIET_MAX: Duration = Duration::from_secs(5);

/// Hands one search after another to `read`, which returns the end of its range, or `None` to stop. `stream` is the only one
/// that can match, if the query has such a stream. `client` has to be [in one history](Client::in_one_history), so that each
/// search is checked against those before it.
pub(super) async fn follow(
    client: &Client,
    mut query: SearchQuery,
    stream: Option<&str>,
    mut read: impl AsyncFnMut(Search) -> Result<Option<Seq>, Failure>,
) -> Result<(), Failure> {
    let mut watched = stream.and_then(|name| name.parse().ok());
    while let Some(end) = read(client.search(query.clone())).await? {
        query.from = Some(end);
        wait_for_more(client, &mut watched, end).await;
    }
    Ok(())
}

/// Returns when there may be events from `from` on. A watch only ends the wait, so nothing is lost with it.
async fn wait_for_more(client: &Client, watched: &mut Option<StreamName>, from: Seq) {
    let Some(stream) = watched else { return sleep(POLL_EVERY).await };
    sleep(PAUSE).await;
    // The search has not seen what the watch shows.
    let client = client.in_one_history(None);
    let woken = async { client.watch(Some(from), stream.prefix()).await?.next().await };
    if let Ok(Err(error)) = timeout(QUIET_MAX, woken).await {
        // A refused watch would be refused, and audited, every time.
        watched.take_if(|_| !error.is_retryable());
        sleep(POLL_EVERY).await;
    }
}
