//! The rate that lasts: a load is timed until the node's buffers are empty again.
//!
//! Memory buffers what is not sealed. With tiered storage, the disk also buffers what is not archived and evicted.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use client::{Client, ClientError};
use tokio::time::sleep;

use crate::engine::{credentials, run::Plan};

const LOOK_EVERY: Duration = Duration::from_millis(20);
/// An idle node counts the segments that wait for eviction twice a second.
const RECOUNT: Duration = Duration::from_millis(600);

/// Records a second at the plan's first server, from the start of the warm-up until its buffers are empty.
///
/// # Errors
/// The node does not answer, refuses the seal, or makes no progress.
pub async fn rate(plan: &Plan, began_unix_ms: u64, records: u64) -> Result<f64, String> {
    let url = plan.targets.first().ok_or("no server was given")?.url();
    let client = credentials::client(&url)?.with_timeout(plan.stall);
    let end =
        drain(&client, plan.stall).await.map_err(|why| format!("cannot measure the lasting rate: {why}"))?;
    let time = end.duration_since(UNIX_EPOCH + Duration::from_millis(began_unix_ms)).unwrap_or_default()
        + plan.warmup;
    Ok(records as f64 / time.as_secs_f64().max(1e-3))
}

/// Seals, and gives the time at which nothing waited any more.
async fn drain(client: &Client, stall: Duration) -> Result<SystemTime, String> {
    let failed = |error: ClientError| error.to_string();
    let applied = seal(client).await.map_err(failed)?;
    let (mut seen, mut since) = (None, Instant::now());
    loop {
        let metrics = client.get_json("/metrics").await.map_err(failed)?;
        let number = |group: &str, name: &str| metrics[group][name].as_f64().map(|number| number as u64);
        let left = |group, name| applied.saturating_sub(number(group, name).unwrap_or(0));
        let (unsealed, evictions) = (left("storage", "sealed"), number("archive", "eviction_lag_segments"));
        let waiting = [
            unsealed,
            evictions.and(number("archive", "unarchived_records")).map_or(0, |_| left("archive", "archived")),
            evictions.unwrap_or(0),
        ];
        if seen.replace(waiting) != Some(waiting) {
            since = Instant::now();
        }
        match waiting {
            [0, 0, 0] if evictions.is_none() || since.elapsed() > RECOUNT => {
                return Ok(SystemTime::now() - since.elapsed());
            }
            [unsealed, unarchived, evictions] if since.elapsed() > stall.max(RECOUNT) => {
                return Err(format!(
                    "no progress for {} s (--stall); records not sealed: {unsealed}, records not archived: {unarchived}, segments \
                     not evicted: {evictions}",
                    stall.as_secs_f64()
                ));
            }
            _ => sleep(LOOK_EVERY).await,
        }
    }
}

/// Asks for a seal, and gives the number of records before it. Digests and other clients' writes may follow, and stay unsealed.
pub async fn seal(client: &Client) -> Result<u64, ClientError> {
    let applied = client.get_json("/api/v1/status").await?["records"]["applied"].as_u64().unwrap_or(0);
    // A seal that times out behind a slow compressor goes on all the same.
    match client.seal().await {
        Err(error) if !error.is_retryable() && error.status() != Some(504) => Err(error),
        _ => Ok(applied),
    }
}
