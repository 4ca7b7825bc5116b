//! What a node answers before it can serve: alive, not ready, and why.
//!
//! Replaying a long log takes a while, and other nodes may have to come first; whoever watches the node has to tell that
//! from a dead one. The same server runs on this stand-in until the node is open.

use std::time::Duration;

use base::{access::Scope, memory::Meter, quota::Holder};
use engine::{
    membership::admin::Admin,
    node::{NoWrites, Reason, StartNote},
    read::{Consistency, Page, Proofs, Record, Scan, Stretch},
};
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use types::{
    NodeId, Seq,
    error::{Code, Error, Result},
};

use super::backend::{Backend, Live, Permit};
use crate::{
    api::node_view::{MemberView, NodeView, Status},
    metrics::MetricsSnapshot,
};

/// A node that does not serve yet.
#[derive(Clone, Debug)]
pub struct Starting {
    node_id: NodeId,
    profile: String,
    since: Instant,
    note: StartNote,
}

impl Starting {
    /// Node `node_id`, from now on; `note` says what its start waits for.
    #[must_use]
    pub fn new(node_id: NodeId, profile: &str, note: StartNote) -> Self {
        Self { node_id, profile: profile.into(), since: Instant::now(), note }
    }

    fn refusal(&self) -> Error {
        let seconds = self.since.elapsed().as_secs();
        Error::new(
            Code::Unavailable,
            format!("the node is not ready yet after {seconds} s: {}", self.note.get()),
        )
        .retry_after(Duration::from_secs(1))
    }
}

impl Backend for Starting {
    fn is_stand_in(&self) -> bool {
        true
    }

    fn live(&self) -> Result<&Live> {
        Err(self.refusal())
    }

    fn permit(&self, _holder: Holder, _bytes: usize) -> Result<Permit> {
        Err(self.refusal())
    }

    fn barrier(&self, _consistency: Consistency) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { Err(self.refusal()) })
    }

    // Every read passes the barrier first, so nobody sees these.
    fn next_seq(&self) -> Seq {
        Seq(0)
    }

    fn newest(&self, _scope: &Scope, _key: &[u8], _meter: Meter<'_>) -> Result<Option<Record>> {
        Ok(None)
    }

    fn as_of(&self, _scope: &Scope, _key: &[u8], _at: Seq, _meter: Meter<'_>) -> Result<Option<Record>> {
        Ok(None)
    }

    fn history(
        &self,
        _scope: &Scope,
        _key: &[u8],
        _before: Option<Seq>,
        _limit: usize,
        _bytes_max: usize,
        _meter: Meter<'_>,
    ) -> Result<Vec<Record>> {
        Ok(Vec::new())
    }

    fn record(&self, _scope: &Scope, _seq: Seq, _meter: Meter<'_>) -> Result<Option<Record>> {
        Ok(None)
    }

    fn scan(&self, _scope: &Scope, _scan: &Scan, _meter: Meter<'_>) -> Result<Page> {
        Ok(Page::default())
    }

    fn written_beyond(&self, _position: Seq) -> BoxFuture<'_, ()> {
        Box::pin(async move {})
    }

    fn is_sealed(&self, _position: Seq) -> bool {
        false
    }

    fn end_segment(&self) -> BoxFuture<'_, Result<Seq>> {
        Box::pin(async { Err(self.refusal()) })
    }

    fn stretch(&self, _scope: &Scope, from: Seq, _prefix: &[u8], _meter: Meter<'_>) -> Result<Stretch> {
        Ok(Stretch { next: from, ..Stretch::default() })
    }

    fn proofs(&self) -> Result<&Proofs> {
        Err(self.refusal())
    }

    fn admin(&self) -> Result<&Admin> {
        Err(self.refusal())
    }
}

impl NodeView for Starting {
    fn status(&self) -> Status {
        Status {
            node_id: self.node_id,
            role: "starting",
            version: env!("CARGO_PKG_VERSION"),
            profile: self.profile.clone(),
            writes: Err(NoWrites::new(Reason::Starting, self.refusal().message())).into(),
            uptime_ms: u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX),
            ..Status::default()
        }
    }

    fn healthy(&self) -> Result<()> {
        Err(self.refusal())
    }

    fn metrics(&self) -> MetricsSnapshot {
        MetricsSnapshot { no_writes: Reason::marked(Some(Reason::Starting)), ..MetricsSnapshot::default() }
    }

    fn members(&self) -> Vec<MemberView> {
        Vec::new()
    }

    fn leader(&self) -> Option<MemberView> {
        None
    }
}
