//! Reads and writes the versions, and says what they demand of a segment.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use base::{
    memory::Meter,
    options::Condition,
    planted::{Planted, is_planted},
};
use proof::{
    error::{Code, Error, Result},
    retention::{Change, RETENTION_KEY, Request, Retention, Version, best_match},
    stream_name::StreamName,
    types::{SegmentId, Seq, TimestampMs},
};
use store::{
    sealed::Sealed,
    segment::{Segment, ToRemove},
    state::Values,
};

use super::Retainer;

#[derive(Clone, Debug)]
pub(super) struct Erasure {
    pub request: Arc<Request>,
    pub time_ms: TimestampMs,
    /// The position of the version that carried it out.
    pub erased_at: Option<u64>,
}

/// All requests up to one version.
#[derive(Clone, Debug, Default)]
pub(super) struct Erasures {
    last: Option<u64>,
    pub requests: BTreeMap<u64, Erasure>,
    /// For each erased position, the first request that was carried out.
    erased: BTreeMap<Seq, u64>,
}

impl Erasures {
    fn apply(&mut self, seq: u64, time_ms: TimestampMs, change: Change) {
        self.last = Some(seq);
        match change {
            Change::Request(request) => {
                self.requests.insert(seq, Erasure { request: Arc::new(request), time_ms, erased_at: None });
            }
            Change::Erase(id) if let Some(erasure) = self.requests.get_mut(&id) => {
                erasure.erased_at = Some(seq);
                for position in &erasure.request.seqs {
                    self.erased.entry(Seq(*position)).or_insert(id);
                }
            }
            _ => {}
        }
    }
}

/// All that the records say, as of one version.
#[derive(Clone, Debug, Default)]
pub(super) struct Records {
    pub state: Arc<Retention>,
    pub erasures: Arc<Erasures>,
    expire_too_far: Planted,
}

impl Records {
    /// What a segment should lack. One of version 1 has no pieces, so nothing of it expires.
    pub fn demand(&self, segment: &Segment) -> Result<ToRemove> {
        let positions = segment.summary().head.first_seq..segment.summary().end_seq;
        let end = if is_planted(self.expire_too_far) { positions.start.0.max(1) } else { positions.end.0 };
        let mut demand = ToRemove::default();
        for part in segment.stream_parts() {
            let stream = StreamName::of_prefix(&part?.prefix);
            demand
                .expired
                .extend(stream.filter(|stream| end <= self.state.expired.of(stream.as_str()).before));
        }
        demand.erased.extend(self.erasures.erased.range(positions));
        Ok(demand)
    }

    /// Whether the records cover all that a segment lacks.
    pub fn cover(&self, segment: &Segment) -> Result<bool> {
        let (lacks, demand) = (segment.all_removed()?, self.demand(segment)?);
        Ok(lacks.expired.is_subset(&demand.expired)
            && lacks.erased.iter().all(|(seq, id)| demand.erased.get(seq) == Some(id)))
    }

    /// The segments of which more may be demanded than in an `earlier` state.
    pub fn changed_since(&self, earlier: &Retention, sealed: &Sealed) -> BTreeSet<SegmentId> {
        let (segments, mut changed) = (sealed.segments(), BTreeSet::new());
        let number_at =
            |seq: u64| segments.partition_point(|segment| segment.summary().end_seq.0 <= seq) as u64;
        for pattern in self.state.expired.0.keys().chain(earlier.expired.0.keys()) {
            let [from, end] = [earlier, &self.state].map(|state| number_at(state.expired.of(pattern).before));
            changed.extend((from..end + u64::from(is_planted(self.expire_too_far))).map(SegmentId));
        }
        for erasure in self.erasures.requests.values().filter(|erasure| erasure.erased_at > earlier.seq) {
            changed.extend(erasure.request.seqs.iter().map(|seq| SegmentId(number_at(*seq))));
        }
        changed
    }
}

impl Retainer {
    /// The version at a position, and its time.
    pub(super) async fn version(&self, seq: u64) -> Result<(Version, TimestampMs)> {
        let record = self
            .read(|| self.node.state.record(Seq(seq)))
            .await?
            .filter(|record| record.key == RETENTION_KEY);
        let record = record
            .ok_or_else(|| Error::new(Code::Corrupt, format!("record {seq} is no retention record")))?;
        Ok((Version::decode(seq, record.timestamp_ms, &record.value)?, record.timestamp_ms))
    }

    pub(super) async fn state_at(&self, seq: u64) -> Result<Retention> {
        self.version(seq).await.map(|(version, time_ms)| version.apply(seq, time_ms))
    }

    /// The state as far as this member has applied.
    pub async fn state(&self) -> Result<Arc<Retention>> {
        let (ledger, known) = (&self.node.state, self.shared().state.lock().clone());
        let newest = ledger.as_of_with(RETENTION_KEY, ledger.applied(), Values::Skip, Meter::NONE)?;
        let Some(seq) = newest.map(|record| record.seq.0).filter(|seq| Some(*seq) > known.seq) else {
            return Ok(known);
        };
        let state = Arc::new(Box::pin(self.state_at(seq)).await?);
        let mut known = self.shared().state.lock();
        if known.seq < state.seq {
            ledger.sealed().note_removal(&state);
            *known = state;
        }
        Ok(known.clone())
    }

    pub(super) async fn records(&self) -> Result<Records> {
        // In this order, the erasures are never newer than the state.
        let mut erasures = self.shared().erasures.lock().clone();
        let state = self.state().await?;
        let (mut next, mut newer) = (state.last_erasure, Vec::new());
        while let Some(seq) = next.filter(|seq| Some(*seq) > erasures.last) {
            let (Version { before, change }, time_ms) = self.version(seq).await?;
            newer.push((seq, time_ms, change));
            next = before.last_erasure;
        }
        for (seq, time_ms, change) in newer.into_iter().rev() {
            Arc::make_mut(&mut erasures).apply(seq, time_ms, change);
        }
        let mut known = self.shared().erasures.lock();
        if known.last < erasures.last {
            *known = erasures.clone();
        }
        Ok(Records { state, erasures, expire_too_far: self.node.consensus.sabotage().expire_too_far })
    }

    /// The positions of the version that let a stream expire up to `start` or further, and of the policies that it names.
    pub async fn versions_of_expiry(&self, stream: &StreamName, start: Seq) -> Result<BTreeSet<u64>> {
        let state = self.state().await?;
        let is_near = start.0.max(1) <= state.expired.of(stream.as_str()).before;
        let Some(&seq) = best_match(&state.expired_by, stream.as_str()).filter(|_| is_near) else {
            return Ok(BTreeSet::new());
        };
        Ok(self
            .version(seq)
            .await?
            .0
            .before
            .policies
            .iter()
            .filter_map(|binding| binding.seq)
            .chain([seq])
            .collect())
    }

    /// The positions of the versions that requested and erased a stream's events at `positions`.
    pub async fn versions_of_erasures(
        &self,
        stream: &StreamName,
        positions: Range<Seq>,
    ) -> Result<BTreeSet<u64>> {
        let erasures = self.records().await?.erasures;
        self.read(|| {
            let mut versions = BTreeSet::new();
            for (seq, id) in erasures.erased.range(positions.clone()) {
                if self
                    .node
                    .state
                    .as_of_with(&stream.key(*seq), *seq, Values::Skip, Meter::NONE)?
                    .is_some_and(|event| event.seq == *seq)
                {
                    versions.extend(
                        erasures
                            .requests
                            .get(id)
                            .and_then(|erasure| erasure.erased_at)
                            .into_iter()
                            .chain([*id]),
                    );
                }
            }
            Ok(versions)
        })
        .await
    }

    /// Writes the version after `before`, and gives its position once this member has applied it.
    ///
    /// # Errors
    /// [`Code::PreconditionFailed`] if another version came first; those of [`Version::check`].
    pub(super) async fn write(&self, before: &Retention, change: Change) -> Result<u64> {
        let version = Version { before: before.clone(), change };
        version.check()?;
        self.node.ingest.check_first_record().await?;
        let condition = before.seq.map_or(Condition::Absent, Condition::At);
        let ingest = self.ingest_for(before, &version.change);
        let seq = ingest.put_reserved(RETENTION_KEY, &version.encode(), Some(condition)).await?;
        self.reader.written_beyond(seq).await;
        Ok(seq.0)
    }
}
