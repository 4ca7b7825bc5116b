//! Finds retention records in the history of their key, and proves them.

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use client::{ClientError, error::BAD_ANSWER};
use proof::{
    inclusion::verify_inclusion,
    leaf::Leaf,
    retention::{RETENTION_KEY, Retention, Version},
    stream::check::Place,
};
use serde::Deserialize;
use types::{Op, Seq};
use verify::{Distrust, InclusionAnswer};

use super::{Removals, Unexcused};

/// Of [`RETENTION_KEY`].
const HISTORY: &str = "/api/v1/kv/%00scribe%00retention/history";

#[derive(Deserialize)]
struct Page {
    versions: Vec<Listed>,
}

#[derive(Deserialize)]
struct Listed {
    seq: u64,
    timestamp_ms: u64,
    value: String,
}

/// A version as the server gives it: hearsay, until it is [proven](Removals::prove).
pub(crate) struct Found {
    pub record: Place,
    pub version: Version,
    pub leaf: Leaf,
}

impl Found {
    fn state(&self) -> Retention {
        self.version.apply(self.record.seq, self.record.ms)
    }
}

impl<G: AsyncFn(&str) -> Result<Bytes, ClientError>> Removals<'_, G> {
    /// The newest version before a position, and under the checkpoint.
    async fn version_before(&self, end: u64) -> Result<Option<Found>, ClientError> {
        let end = end.min(self.checkpoint.size());
        let page: Page = self.json(&format!("{HISTORY}?before={end}&limit=1")).await?;
        let Some(Listed { seq, timestamp_ms: ms, value }) = page.versions.into_iter().next() else {
            return Ok(None);
        };
        let bad = |why: &str| ClientError::local(BAD_ANSWER, why);
        let value = BASE64_STANDARD.decode(value).ok().filter(|_| seq < end);
        let value = value.ok_or_else(|| bad("the server returned the wrong retention record"))?;
        let version = Version::decode(seq, ms, &value).map_err(|error| bad(error.message()))?;
        let leaf = Leaf::of(Op::Put, Seq(seq), ms, RETENTION_KEY, &value);
        Ok(Some(Found { record: Place { seq, ms }, version, leaf }))
    }

    pub(super) async fn version_at(&self, seq: u64) -> Result<Found, Unexcused> {
        let found = self.version_before(seq.saturating_add(1)).await?.filter(|found| found.record.seq == seq);
        found.ok_or_else(|| {
            Unexcused::Uncovered(format!("the server returned no retention record at position {seq}"))
        })
    }

    /// The state at the checkpoint, by the server's word.
    pub(super) async fn newest_state(&self) -> Result<Retention, ClientError> {
        Ok(self.version_before(u64::MAX).await?.map(|found| found.state()).unwrap_or_default())
    }

    /// The version with which the state comes to hold something for good. It is found by bisection.
    pub(super) async fn first_version(
        &self,
        holds: impl Fn(&Retention) -> bool,
    ) -> Result<Option<Found>, ClientError> {
        let mut left = 0..self.checkpoint.size();
        // The newest one comes first: mostly there is nothing to find.
        let mut end = left.end;
        while !left.is_empty() {
            match self.version_before(end).await?.filter(|found| holds(&found.state())) {
                None => left.start = end,
                Some(found) if !holds(&found.version.before) => return Ok(Some(found)),
                Some(found) => left.end = found.version.before.seq.map_or(0, |seq| seq + 1),
            }
            end = left.start.midpoint(left.end + 1).max(left.start + 1);
        }
        Ok(None)
    }

    /// The first version that calls as many of these `removals` done as the newest one does. They are positions of versions.
    pub(crate) async fn first_done(&self, removals: &[u64]) -> Result<Option<Found>, ClientError> {
        let is_done =
            |state: &Retention, removal: u64| state.done.is_some_and(|done| removal <= done.removal);
        let newest = self.newest_state().await?;
        let Some(last) = removals.iter().copied().filter(|removal| is_done(&newest, *removal)).max() else {
            return Ok(None);
        };
        self.first_version(|state| is_done(state, last)).await
    }

    /// Checks that a version is a record under the checkpoint.
    pub(super) async fn prove(&self, found: &Found) -> Result<(), Unexcused> {
        let (seq, size) = (found.record.seq, self.checkpoint.size());
        let proof: InclusionAnswer =
            self.json(&format!("/api/v1/proofs/inclusion/{seq}?size={size}")).await?;
        verify_inclusion(&found.leaf.hash(), seq, size, &proof.siblings, self.checkpoint.root()).map_err(
            |error| {
                Distrust(format!("retention record {seq} is not in the server's signed tree: {error}")).into()
            },
        )
    }
}
