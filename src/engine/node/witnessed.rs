//! When witnesses last cosigned a round of digests. Every member reads that from the ledger, so that the age outlasts restarts
//! and changes of leader.

use std::{sync::Arc, time::Duration};

use base::{
    memory::Meter,
    runtime::{HEAVY_BYTES, without_blocking_others},
};
use parking_lot::Mutex;
use tokio::time::sleep;
use types::{ROUND_KEY, Record, TimestampMs, WITNESSED_KEY_PREFIX, error::Result};

use super::{NodeInfo, digests::DIGEST_SECS_DEFAULT};
use crate::read::{Scan, Values, retry_after_repair};

const LOOK_EVERY: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(30);
const PAGE_KEYS: usize = 4_096;

/// What is known of the last witnessed round.
#[derive(Debug)]
pub(super) struct Witnessed {
    every: Duration,
    /// Its time; before the first one, when this node first saw a round.
    since_ms: Mutex<Option<TimestampMs>>,
}

impl Witnessed {
    pub(super) fn new(digest_secs: Option<u64>) -> Arc<Self> {
        let every = Duration::from_secs(digest_secs.unwrap_or(DIGEST_SECS_DEFAULT));
        Arc::new(Self { every, since_ms: Mutex::default() })
    }
}

/// Follows the cosigned checkpoints that rounds keep, until its task is ended.
pub(super) async fn follow(node: NodeInfo) {
    let mut known = None;
    while !node.witnessed.every.is_zero() {
        match look(&node, known.as_ref()).await {
            Ok(newer) => known = newer.or(known),
            Err(error) => {
                base::debug!(%error, "cannot read the last checkpoint that witnesses cosigned");
                sleep(RETRY).await;
            }
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Gives the newest kept checkpoint, if that is not the `known` one.
async fn look(node: &NodeInfo, known: Option<&Record>) -> Result<Option<Record>> {
    let NodeInfo { state, witnessed, .. } = node;
    let newer = without_blocking_others(HEAVY_BYTES, || -> Result<_> {
        if state.as_of_with(ROUND_KEY, state.applied(), Values::Skip, Meter::NONE)?.is_some() {
            witnessed.since_ms.lock().get_or_insert(node.ledger_time().now_ms);
        }
        let mut newer = None;
        loop {
            let start = newer.as_ref().or(known).map(|last| [&last.key[..], b"\0"].concat().into());
            let prefix = WITNESSED_KEY_PREFIX.into();
            let scan = Scan { prefix, start, limit: PAGE_KEYS, bytes_max: usize::MAX, ..Scan::default() };
            let Some(last) = state.scan_with(&scan, Values::Skip, Meter::NONE)?.records.pop() else {
                return Ok(newer);
            };
            newer = Some(last);
        }
    })?;
    let Some(Record { seq, .. }) = newer else { return Ok(None) };
    let record = retry_after_repair(Some(&node.repairs), || async { state.record(seq) }).await?;
    Ok(record.inspect(|record| *witnessed.since_ms.lock() = Some(record.timestamp_ms)))
}

impl NodeInfo {
    /// The time since witnesses last cosigned a round of digests, and the time between two rounds. None without witnesses or rounds.
    #[must_use]
    pub fn witnessed_round_age(&self) -> Option<(Duration, Duration)> {
        let since_ms = (*self.witnessed.since_ms.lock())?;
        Some((
            Duration::from_millis(self.ledger_time().now_ms.saturating_sub(since_ms)),
            self.witnessed.every,
        ))
    }

    /// The time of the newest cosignature that this member has, by the witness's clock.
    #[must_use]
    pub fn witnessed_at_ms(&self) -> Option<TimestampMs> {
        self.witnesses.newest_time_secs().map(|secs| secs.saturating_mul(1_000))
    }
}
