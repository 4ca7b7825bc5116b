//! Computes [stream digests](::proof::stream), and proves ranges of a stream with them.
//!
//! ```text
//!  a stream's last digest ─► + its pieces since ─► the next link ─► a new digest (`node::digests` writes it)
//!      lookup                    pieces              fold         └► a proof, once it equals the digest that closes the range
//! ```
//!
//! All state is in the digest records themselves, so every member computes the same, also after a restore. This module does
//! not own when digests are written.

mod expired;
mod fold;
mod lookup;
mod pieces;
mod pins;
mod proof;
mod round;
mod versions;

use std::sync::{Arc, OnceLock};

use ::proof::{link::Link, stream::Digest};
use base::memory::Meter;
use replication::pipeline::ingest::Ingest;
use store::{
    sealed::{cold::fetch::RemoteBlocks, may_have_keyed_events},
    segment::SegmentSummary,
    tree::Tree,
};
use types::{Record, Seq, TimestampMs, error::Result};

pub use self::{
    expired::{ExpiredStream, LinkedPiece},
    fold::Chain,
    proof::{ProofRequest, event_before, prove_stream, witnessed_key},
    round::{Idle, Pass},
};
use super::{Reader, Scan, Values, search::Searcher, streams::has_keyed_events};

/// Where links begin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Start {
    /// See [`Digest::start`].
    pub seq: Seq,
    /// See [`Digest::start_ms`].
    pub time_ms: TimestampMs,
}

impl Start {
    const fn of(digest: &Digest) -> Self {
        Self { seq: Seq(digest.start), time_ms: digest.start_ms }
    }

    const fn behind(segment: &SegmentSummary) -> Self {
        Self { seq: segment.end_seq, time_ms: segment.last_timestamp_ms + 1 }
    }
}

/// Whether the first segment has events without pieces. Only its key table says so.
#[derive(Debug, Default)]
pub(super) struct FirstSegment(OnceLock<bool>);

impl Reader {
    /// Whether records in memory will be sealed in a segment of version 1.
    #[must_use]
    pub fn has_unsealed_version_1(&self) -> bool {
        self.state.has_unsealed_version_1()
    }

    /// Links begin behind the last segment from before pieces that may have had events. All of those are sealed.
    fn digests_start(&self, meter: Meter<'_>) -> Result<Start> {
        let segments = self.state.sealed().segments();
        let before_pieces = segments.iter().take_while(|segment| !segment.flags().has_streams).count();
        for (at, segment) in segments[..before_pieces].iter().enumerate().rev() {
            let (summary, is_salvaged) = (segment.summary(), segment.flags().is_salvaged);
            if summary.records() == 0 || !(is_salvaged || may_have_keyed_events(&segments, at)) {
                continue;
            }
            // The first segment of a new ledger looks like an old one if it has no events.
            if at == 0 && !is_salvaged {
                let known = &self.caches.first_segment.0;
                let has_events =
                    known.get().copied().map_or_else(|| has_keyed_events(&*segment.open()?), Ok)?;
                if !*known.get_or_init(|| has_events) {
                    break;
                }
            }
            return Ok(Start::behind(summary));
        }
        let time_ms = match self.state.sealed().segment_of(Seq(0)) {
            Some(first) => first.summary().first_timestamp_ms,
            None => self.record_with(Seq(0), meter)?.map_or(0, |record| record.timestamp_ms),
        };
        Ok(Start { seq: Seq(0), time_ms })
    }

    /// When the ledger was last restored before a position.
    fn restored_ms(&self, before: Seq, meter: Meter<'_>) -> Result<Option<TimestampMs>> {
        let (prefix, position) = (Link::key_prefix().into(), Some(before));
        let scan = Scan { prefix, position, limit: usize::MAX, bytes_max: usize::MAX, ..Scan::default() };
        let newest =
            self.state.scan_with(&scan, Values::Skip, Meter::NONE)?.records.iter().map(|link| link.seq).max();
        Ok(newest
            .map(|seq| self.record_with(seq, meter))
            .transpose()?
            .flatten()
            .map(|link| link.timestamp_ms))
    }
}

/// Digests of the ledger as a searcher sees it. Its scope decides which streams there are.
#[derive(Clone, Debug)]
pub struct Digests {
    searcher: Searcher,
    /// With retention, where the checkpoints of proofs are pinned.
    pins: Option<Ingest>,
    tree: Option<Arc<Tree>>,
    /// Set once a round gives up on objects that time out.
    archive: Option<RemoteBlocks>,
}

impl Digests {
    /// Reads with the searcher's threads and memory.
    #[must_use]
    pub fn new(searcher: Searcher) -> Self {
        Self { searcher: searcher.with_erased(), pins: None, tree: None, archive: None }
    }

    /// Takes the leaf hashes of unsealed events from the tree, instead of hashing the events again.
    #[must_use]
    pub fn with_tree(self, tree: Arc<Tree>) -> Self {
        Self { tree: Some(tree), ..self }
    }

    /// Makes proofs use only checkpoints that stay provable when the events around them expire.
    #[must_use]
    pub fn pinning(self, pins: Option<Ingest>) -> Self {
        Self { pins, ..self }
    }

    /// Runs a short read that can be repeated.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl Fn(&Reader, Meter<'_>) -> Result<T> + Clone + Send + Sync + 'static,
    ) -> Result<T> {
        let reader = self.searcher.reader().clone();
        self.searcher.read(move |meter| read(&reader, meter)).await
    }

    /// Where links begin.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn start(&self) -> Result<Start> {
        self.read(Reader::digests_start).await
    }

    /// What all digests of a mark have in common: they lack only stream and link.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn template(&self, mark: &Record) -> Result<Digest> {
        let (start, size) = (self.start().await?, mark.seq);
        let restored_ms = self.read(move |reader, meter| reader.restored_ms(size, meter)).await?;
        let mut template = Digest::default();
        (template.size, template.time_ms) = (size.0, mark.timestamp_ms);
        (template.start, template.start_ms) = (start.seq.0, start.time_ms);
        template.restored_ms = restored_ms;
        Ok(template)
    }
}
