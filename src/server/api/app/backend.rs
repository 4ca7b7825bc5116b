//! What the handlers stand on, as one narrow seam: the entrance of the pipeline and the reader.
//!
//! The node gives [`Live`]; tests give an ordered map. Handlers are compiled once for all of them. The seam
//! has no opinions: whatever a handler needs beyond these calls belongs to [`NodeView`](crate::api::NodeView).

use std::{future::ready, sync::Arc};

use base::{
    access::{Act, Purpose, ReadKind, Scope},
    memory::{Budget, Meter},
    quota::Holder,
    steps::waiting,
};
use engine::{
    membership::admin::Admin,
    node::Node,
    read::{
        Consistency, KeyProofs, Page, Proofs, Reader, Record, Scan, ScopedReader, Stretch, Subscriber,
        search::Searcher,
    },
    retention::Retainer,
};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use replication::{
    cluster::leases::LeaseKeeper,
    pipeline::{
        ingest::{self, Ingest},
        message::Written,
    },
    transfer::repair::Repairs,
};
use store::state::{batch::Draft, leases::Leases, shares::Owner};
use tokio::time::Instant;
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::cursors::CursorMemo;
use crate::api::guard::limit::digests::AskedDigests;

/// Writes and reads, as the handlers use them.
pub trait Backend: Send + Sync + 'static {
    /// Whether the node is still starting. HTTP/1.1 connections then end with their first answer, so that a load balancer
    /// can send the retry to another member.
    fn is_stand_in(&self) -> bool {
        false
    }

    /// The running node, for what only a running node has.
    ///
    /// # Errors
    /// [`Code::Unavailable`] for any other backend.
    fn live(&self) -> Result<&Live> {
        Err(Error::new(Code::Unavailable, "the node is not ready yet"))
    }

    /// See [`Ingest::permit_of`].
    fn permit(&self, holder: Holder, bytes: usize) -> Result<Permit>;

    /// See [`Reader::barrier`].
    fn barrier(&self, consistency: Consistency) -> BoxFuture<'_, Result<()>>;

    /// See [`Reader::next_seq`].
    fn next_seq(&self) -> Seq;

    /// See [`Reader::newest`]. This and all reads that follow give what `scope` may read, and 403 for anything else.
    fn newest(&self, scope: &Scope, key: &[u8], meter: Meter<'_>) -> Result<Option<Record>>;

    /// See [`Reader::as_of`].
    fn as_of(&self, scope: &Scope, key: &[u8], at: Seq, meter: Meter<'_>) -> Result<Option<Record>>;

    /// See [`Reader::history`].
    fn history(
        &self,
        scope: &Scope,
        key: &[u8],
        before: Option<Seq>,
        limit: usize,
        bytes_max: usize,
        meter: Meter<'_>,
    ) -> Result<Vec<Record>>;

    /// See [`Reader::record`].
    fn record(&self, scope: &Scope, seq: Seq, meter: Meter<'_>) -> Result<Option<Record>>;

    /// See [`Reader::scan`].
    fn scan(&self, scope: &Scope, scan: &Scan, meter: Meter<'_>) -> Result<Page>;

    /// See [`Reader::written_beyond`].
    fn written_beyond(&self, position: Seq) -> BoxFuture<'_, ()>;

    /// See [`Reader::is_sealed`].
    fn is_sealed(&self, position: Seq) -> bool;

    /// See [`Ingest::end_segment`]. What is kept in no segments has none to end.
    fn end_segment(&self) -> BoxFuture<'_, Result<Seq>> {
        Box::pin(ready(Ok(self.next_seq())))
    }

    /// See [`Reader::stretch`].
    fn stretch(&self, scope: &Scope, from: Seq, prefix: &[u8], meter: Meter<'_>) -> Result<Stretch>;

    /// What [`retry_after_repair`](engine::read::retry_after_repair) needs; none where there are no segments.
    fn repairs(&self) -> Option<&Repairs> {
        None
    }

    /// What is proven.
    ///
    /// # Errors
    /// [`Code::Unavailable`] while nothing is.
    fn proofs(&self) -> Result<&Proofs>;

    /// What changes the cluster.
    ///
    /// # Errors
    /// [`Code::Unavailable`] while the node starts.
    fn admin(&self) -> Result<&Admin>;
}

/// A permit of any backend.
pub type Permit = Box<dyn WritePermit>;

/// Room in the pipeline for one request.
pub trait WritePermit: Send + Sync + 'static {
    /// See [`ingest::Permit::cover`].
    fn cover(&mut self, bytes: usize) -> Result<()>;

    /// See [`ingest::Permit::submit`]. The request is handed over when the future is first polled: dropping it
    /// afterwards (the client went away) takes the write back only while it is in no entry.
    fn submit(self: Box<Self>, draft: Draft) -> BoxFuture<'static, Result<Written>>;
}

/// The running node's backend.
#[derive(Clone, Debug)]
pub struct Live {
    /// The way in.
    pub ingest: Ingest,
    /// The way back out. Private, so that no handler reads a key without a [`Scope`].
    reader: Reader,
    /// What lets a stranger check it.
    pub proofs: Proofs,
    /// What proves which records a key has.
    pub key_proofs: KeyProofs,
    /// What changes the cluster.
    pub admin: Admin,
    /// What repairs segments that reads find damaged.
    pub repairs: Repairs,
    /// Policies and erasures.
    pub retainer: Retainer,
    /// The deadlines of leases.
    pub leases: Arc<LeaseKeeper>,
    /// Who has just asked for a digest.
    pub(crate) asked_digests: Arc<AskedDigests>,
    /// When a watch or tail last found this member current.
    pub(crate) current_at: Arc<Mutex<Option<Instant>>>,
    /// What spares the check of a cursor its reads.
    pub(crate) cursors: Arc<CursorMemo>,
}

impl Live {
    /// The backend of a node that has started.
    #[must_use]
    pub fn new(node: &Node, admin: Admin) -> Self {
        Self {
            ingest: node.ingest(),
            reader: node.reader(),
            proofs: node.proofs(),
            key_proofs: node.key_proofs().clone(),
            admin,
            repairs: node.repairs(),
            retainer: node.retainer(),
            leases: node.leases(),
            asked_digests: Arc::default(),
            current_at: Arc::default(),
            cursors: Arc::default(),
        }
    }

    pub(crate) fn reader(&self, scope: &Scope) -> ScopedReader {
        ScopedReader::new(self.reader.clone(), scope.clone())
    }

    pub(crate) fn searcher(&self, scope: Scope, budget: &Arc<Budget>) -> Searcher {
        Searcher::new(self.reader.clone(), scope, self.repairs.clone(), Arc::clone(budget))
    }

    pub(crate) fn subscriber(&self) -> Subscriber {
        self.reader.subscriber()
    }

    pub(crate) fn with_leases<T>(&self, look: impl FnOnce(&Leases) -> T) -> T {
        self.reader.with_leases(look)
    }

    /// Whether a request may carry an idempotency key that its sender has not asked for.
    pub(crate) fn admits_optional_key(&self, scope: &Scope, key: &str) -> bool {
        self.reader.admits_optional_key(|| (scope.idempotency_key(key.to_owned()), self.owner(scope)))
    }

    /// Whose share a caller's leases and idempotency keys take.
    pub(crate) fn owner(&self, scope: &Scope) -> Option<Owner> {
        scope.tenant().map(Owner::named)
    }
}

impl Backend for Live {
    fn live(&self) -> Result<&Live> {
        Ok(self)
    }

    fn permit(&self, holder: Holder, bytes: usize) -> Result<Permit> {
        Ok(Box::new(self.ingest.permit_of(holder, bytes)?))
    }

    fn barrier(&self, consistency: Consistency) -> BoxFuture<'_, Result<()>> {
        Box::pin(waiting("barrier", async move {
            self.reader.barrier(consistency).await?;
            self.ingest.check_readable(consistency).await
        }))
    }

    fn next_seq(&self) -> Seq {
        self.reader.next_seq()
    }

    fn newest(&self, scope: &Scope, key: &[u8], meter: Meter<'_>) -> Result<Option<Record>> {
        scope.allow(Act::Read, key)?;
        self.reader
            .newest_with(key, meter)
            .inspect(|record| scope.count_records(ReadKind::Get, Purpose::Get, record.as_slice()))
    }

    fn as_of(&self, scope: &Scope, key: &[u8], at: Seq, meter: Meter<'_>) -> Result<Option<Record>> {
        scope.allow(Act::Read, key)?;
        self.reader
            .as_of_with(key, at, meter)
            .inspect(|record| scope.count_records(ReadKind::Get, Purpose::Get, record.as_slice()))
    }

    fn history(
        &self,
        scope: &Scope,
        key: &[u8],
        before: Option<Seq>,
        limit: usize,
        bytes_max: usize,
        meter: Meter<'_>,
    ) -> Result<Vec<Record>> {
        scope.allow(Act::Read, key)?;
        self.reader
            .history_with(key, before, limit, bytes_max, meter)
            .inspect(|records| scope.count_records(ReadKind::History, Purpose::Get, records))
    }

    fn record(&self, scope: &Scope, seq: Seq, meter: Meter<'_>) -> Result<Option<Record>> {
        let record = self.reader.record_for(scope, seq, meter)?;
        scope.count_records(ReadKind::Record, Purpose::Get, record.as_slice());
        Ok(record)
    }

    fn scan(&self, scope: &Scope, scan: &Scan, meter: Meter<'_>) -> Result<Page> {
        scope.allow_below(&scan.prefix)?;
        self.reader
            .scan_with(scan, meter)
            .inspect(|page| scope.count_records(ReadKind::Scan, Purpose::Get, &page.records))
    }

    fn written_beyond(&self, position: Seq) -> BoxFuture<'_, ()> {
        Box::pin(self.reader.written_beyond(position))
    }

    fn is_sealed(&self, position: Seq) -> bool {
        self.reader.is_sealed(position)
    }

    fn end_segment(&self) -> BoxFuture<'_, Result<Seq>> {
        Box::pin(self.ingest.end_segment())
    }

    fn stretch(&self, scope: &Scope, from: Seq, prefix: &[u8], meter: Meter<'_>) -> Result<Stretch> {
        scope.allow_below(prefix)?;
        let stretch = self.reader.stretch(from, prefix, meter)?;
        if !stretch.records.is_empty() {
            scope.count_records(ReadKind::Watch, Purpose::Tail, &stretch.records);
        }
        Ok(stretch)
    }

    fn repairs(&self) -> Option<&Repairs> {
        Some(&self.repairs)
    }

    fn proofs(&self) -> Result<&Proofs> {
        Ok(&self.proofs)
    }

    fn admin(&self) -> Result<&Admin> {
        Ok(&self.admin)
    }
}

impl WritePermit for ingest::Permit {
    fn cover(&mut self, bytes: usize) -> Result<()> {
        Self::cover(self, bytes)
    }

    fn submit(self: Box<Self>, draft: Draft) -> BoxFuture<'static, Result<Written>> {
        Box::pin(Self::submit(*self, draft))
    }
}
