//! The way out: when a read may be answered, and with what. A read never waits for a writer.
//!
//! ```text
//! barrier ─► state: memtables ─► sealed: hot records, index, filters ─► segment ─► the record
//! Raft vouches  ▲                                                          │ damaged, or only in the archive
//! for freshness └──────── retry ◄── transfer::repair, sealed::cold ◄───────┘
//! ```

#[doc(hidden)]
pub mod digests;
mod events;
mod follow;
mod history;
mod key_proofs;
mod leases;
mod lineage;
mod live_keys;
mod proofs;
mod removed;
mod retry;
mod scoped;
#[doc(hidden)]
pub mod search;
mod streams;
mod times;
mod walk;

use std::sync::Arc;

use base::{memory::Meter, planted::Sabotage};
use replication::raft::Consensus;
pub use replication::raft::Consistency;
use store::state::State;
pub use store::{
    segment::{Caching, KeptBlocks, LentRecord},
    state::{
        Subscriber, Subscription, Values,
        record::{Page, Record, Scan},
    },
};
use types::{Seq, error::Result};

#[doc(hidden)]
pub use self::removed::{OnErased, OnRemoved};
pub use self::{
    follow::{Stretch, detached},
    key_proofs::{KeyProofs, PendingKeyProof},
    lineage::{Lineage, RangeAt},
    live_keys::LiveKeys,
    proofs::{Consistency as ConsistencyProof, Inclusion, Proofs, Remnant},
    retry::{retry_after_repair, retry_for},
    scoped::{ScopedReader, range_prefix},
    streams::StreamSummary,
    walk::Wanted,
};

/// Reads. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Reader {
    consensus: Consensus,
    state: Arc<State>,
    caches: Arc<lineage::Caches>,
    on_removed: OnRemoved,
    sabotage: Sabotage,
}

impl Reader {
    /// Reads of what `state` holds, as fresh as `consensus` can vouch for.
    #[must_use]
    pub fn new(consensus: Consensus, state: Arc<State>) -> Self {
        Self {
            sabotage: consensus.sabotage(),
            consensus,
            state,
            caches: Arc::default(),
            on_removed: OnRemoved::default(),
        }
    }

    /// Waits until this node may answer a read of this consistency.
    ///
    /// # Errors
    /// [`NoQuorum`](types::error::Code::NoQuorum) when leadership cannot be confirmed.
    pub async fn barrier(&self, consistency: Consistency) -> Result<()> {
        self.consensus.read_barrier(consistency).await
    }

    /// One past the newest applied record's position.
    #[must_use]
    pub fn next_seq(&self) -> Seq {
        self.state.applied()
    }

    /// The newest version of a key; a tombstone is returned as such.
    ///
    /// # Errors
    /// [`Io`](types::error::Code::Io) and [`Corrupt`](types::error::Code::Corrupt) of a segment that has to be read.
    pub fn newest(&self, key: &[u8]) -> Result<Option<Record>> {
        self.newest_with(key, Meter::NONE)
    }

    /// As [`Reader::newest`], charging large values to `meter`.
    pub fn newest_with(&self, key: &[u8], meter: Meter<'_>) -> Result<Option<Record>> {
        self.state.newest_with(key, meter)
    }

    /// The version of a key as of position `at`, inclusive.
    ///
    /// # Errors
    /// [`Io`](types::error::Code::Io) and [`Corrupt`](types::error::Code::Corrupt) of a segment that has to be read.
    pub fn as_of(&self, key: &[u8], at: Seq) -> Result<Option<Record>> {
        self.as_of_with(key, at, Meter::NONE)
    }

    /// As [`Reader::as_of`], charging large values to `meter`.
    pub fn as_of_with(&self, key: &[u8], at: Seq, meter: Meter<'_>) -> Result<Option<Record>> {
        self.state.as_of_with(key, at, Values::Read, meter)
    }

    /// Versions of a key, newest first, with seq < `before`; as many as have `bytes_max` bytes, but one.
    ///
    /// # Errors
    /// [`Io`](types::error::Code::Io) and [`Corrupt`](types::error::Code::Corrupt) of a segment that has to be read.
    pub fn history(
        &self,
        key: &[u8],
        before: Option<Seq>,
        limit: usize,
        bytes_max: usize,
    ) -> Result<Vec<Record>> {
        self.history_with(key, before, limit, bytes_max, Meter::NONE)
    }

    /// As [`Reader::history`], charging large values to `meter`.
    pub fn history_with(
        &self,
        key: &[u8],
        before: Option<Seq>,
        limit: usize,
        bytes_max: usize,
        meter: Meter<'_>,
    ) -> Result<Vec<Record>> {
        self.state.history_with(key, before, limit, bytes_max, meter)
    }

    /// The record at a position.
    ///
    /// # Errors
    /// [`Io`](types::error::Code::Io) and [`Corrupt`](types::error::Code::Corrupt) of a segment that has to be read.
    pub fn record(&self, seq: Seq) -> Result<Option<Record>> {
        self.record_with(seq, Meter::NONE)
    }

    /// As [`Reader::record`], charging large values to `meter`.
    pub fn record_with(&self, seq: Seq, meter: Meter<'_>) -> Result<Option<Record>> {
        self.state.record_with(seq, meter)
    }

    /// How many keys are live now. It goes through all but keyless events, some million a second.
    ///
    /// # Errors
    /// [`Io`](types::error::Code::Io) and [`Corrupt`](types::error::Code::Corrupt) of a segment that has to be read.
    pub fn count_live(&self) -> Result<u64> {
        live_keys::count(&self.state)
    }

    /// A page of live keys. The first scan after many new keys sorts them: call it where blocking is fine.
    ///
    /// # Errors
    /// [`Io`](types::error::Code::Io) and [`Corrupt`](types::error::Code::Corrupt) of a segment that has to be read.
    pub fn scan(&self, scan: &Scan) -> Result<Page> {
        self.scan_with(scan, Meter::NONE)
    }

    /// As [`Reader::scan`], charging large values to `meter`.
    pub fn scan_with(&self, scan: &Scan, meter: Meter<'_>) -> Result<Page> {
        self.state.scan_with(scan, Values::Read, meter)
    }
}
