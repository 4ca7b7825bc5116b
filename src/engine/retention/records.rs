//! Reads and writes the versions, and says what they demand of a segment.

use std::{collections::BTreeSet, ops::Range, sync::Arc, time::Duration};

use base::{
    memory::Meter,
    options::Condition,
    planted::{Planted, is_planted},
};
use proof::{
    retention::{Change, RETENTION_KEY, Retention, Version},
    stream_name::StreamName,
};
use store::{
    sealed::Sealed,
    segment::{Segment, ToRemove},
    state::{Values, link::Link},
};
use tokio::time::Instant;
use types::{
    SegmentId, Seq, TimestampMs,
    error::{Code, Error, Result},
};

use super::{Retainer, Shared, blocking::on_one_thread, erasures::Erasures, leader::restore_notice_until_ms};

/// The pause before a version that could not be read is tried again.
const RETRY: Duration = Duration::from_secs(5);
/// One pass gives up after so many failures, which an absent archive causes slowly and without end.
const FAILURES_MAX: usize = 4;

/// What the records say, as of one version. The erasures may be newer.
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
        demand.erased.extend(self.erasures.erased_in(positions, &self.state));
        Ok(demand)
    }

    /// The same erasures, as of another version.
    pub fn at(&self, state: &Arc<Retention>) -> Self {
        Self { state: state.clone(), ..self.clone() }
    }

    /// Whether the records cover all that a segment lacks, as far as they can be read.
    pub fn cover(&self, segment: &Segment) -> Result<bool> {
        let lacks = segment.all_removed()?;
        Ok(lacks.expired.is_subset(&self.demand(segment)?.expired)
            && lacks.erased.iter().all(|(seq, id)| self.erasures.may_have_erased(*id, *seq, &self.state)))
    }

    /// The segments of the erasures that `earlier` lacks, of those whose version `is_wanted`.
    pub fn erased_since(
        &self,
        earlier: &Self,
        is_wanted: impl Fn(u64) -> bool,
        sealed: &Sealed,
    ) -> BTreeSet<SegmentId> {
        if Arc::ptr_eq(&self.erasures, &earlier.erasures) && self.state.seq == earlier.state.seq {
            return BTreeSet::new();
        }
        let is_new = |id: &u64| earlier.erasures.carried_out(*id, &earlier.state).is_none();
        let wanted =
            self.erasures.requests.iter().filter(|(_, erasure)| erasure.erased_at.is_some_and(&is_wanted));
        let requests = wanted
            .map(|(id, _)| *id)
            .filter(is_new)
            .filter_map(|id| self.erasures.carried_out(id, &self.state));
        let segments = sealed.segments();
        let number_at =
            |seq: &u64| segments.partition_point(|segment| segment.summary().end_seq.0 <= *seq) as u64;
        requests.flat_map(|request| request.seqs.iter().map(number_at).map(SegmentId)).collect()
    }

    /// The position of the newest policy or cancellation.
    pub fn last_protection(&self) -> Option<u64> {
        self.state.policy().and_then(|policy| policy.seq).max(self.erasures.last_cancel)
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
            .ok_or_else(|| Error::new(Code::Corrupt, format!("record {seq} is not a retention record")))?;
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

    /// The state, with the requests that are open or not done. One that cannot be read is left out.
    pub(super) async fn records(&self) -> Result<Records> {
        self.read_erasures(false, Instant::now().checked_sub(RETRY)).await
    }

    /// As [`Retainer::records`], without another try at what has failed: for answers that must not wait for the archive.
    pub(super) async fn known_records(&self) -> Result<Records> {
        self.read_erasures(false, None).await
    }

    /// As [`Retainer::records`], with the finished requests.
    pub(super) async fn history(&self) -> Result<Records> {
        on_one_thread(self.read_erasures(true, Some(Instant::now()))).await
    }

    async fn read_erasures(&self, with_history: bool, tried_before: Option<Instant>) -> Result<Records> {
        let (state, known) = (self.state().await?, &self.shared().erasures);
        let mut failures = 0;
        let next = || {
            let mut known = known.lock();
            if !known.knows_links_of(&state) {
                Arc::make_mut(&mut known).note_links_of(&state);
            }
            known.next_unread(&state, with_history, tried_before)
        };
        while failures < FAILURES_MAX
            && let Some(seq) = next()
        {
            match Box::pin(self.version(seq)).await {
                Ok((version, time_ms)) => {
                    Arc::make_mut(&mut known.lock()).note_version(seq, time_ms, version)
                }
                Err(error) => {
                    failures += 1;
                    let earlier = self.versions_before(seq).ok();
                    Arc::make_mut(&mut known.lock()).note_failure(seq, error, earlier, Instant::now());
                }
            }
        }
        let erasures = known.lock().clone();
        Ok(Records { state, erasures, expire_too_far: self.node.consensus.sabotage().expire_too_far })
    }

    /// The version just before this one, and the last before its segment, which may be lost as a whole. Reads keys only.
    fn versions_before(&self, seq: u64) -> Result<Vec<u64>> {
        let (ledger, mut earlier) = (&self.node.state, Vec::new());
        let first = ledger.sealed().segment_of(Seq(seq)).map(|listed| listed.summary().head.first_seq.0);
        for before in first.into_iter().chain([seq]).filter_map(|end| end.checked_sub(1)) {
            let version = ledger.as_of_with(RETENTION_KEY, Seq(before), Values::Skip, Meter::NONE)?;
            earlier.extend(version.map(|record| record.seq.0));
        }
        Ok(earlier)
    }

    /// The end of the notice after a restore or a recovery, while it runs. Until a node has written a record, all of it lies ahead.
    pub(super) fn restore_notice_until_ms(&self, state: &Retention) -> Result<Option<TimestampMs>> {
        if self.node.identity.epoch() <= 1 {
            return Ok(None);
        }
        let (now, shared) = (state.at(self.node.ledger_now_ms()), self.shared());
        let began_ms = self.first_start_ms()?.unwrap_or(now.time_ms);
        Ok(restore_notice_until_ms(&now, began_ms, shared.settings.retention_notice_secs))
    }

    /// When a node first ran in this restored epoch: the time of the first record after the segment that the restore wrote.
    pub(super) fn first_start_ms(&self) -> Result<Option<TimestampMs>> {
        let (ledger, epoch, known) =
            (&self.node.state, self.node.identity.epoch(), &self.shared().first_start_ms);
        if let Some(time_ms) = known.get() {
            return Ok(Some(*time_ms));
        }
        let link = ledger.newest(&Link::key(epoch)).inspect_err(|error| {
            let _ = ledger.sealed().start_repair(error);
        })?;
        let Some(of_link) = link.and_then(|link| ledger.sealed().segment_of(link.seq)) else {
            let why = format!("the first record of epoch {epoch} has not reached this node yet");
            return Err(Error::new(Code::Unavailable, why));
        };
        let first = of_link.summary().end_seq;
        let time_ms = match ledger.sealed().segment_of(first) {
            // The record itself may have expired, or be only in the archive.
            Some(listed) => Some(listed.summary().first_timestamp_ms),
            None => ledger.record(first)?.map(|record| record.timestamp_ms),
        };
        Ok(time_ms.map(|time_ms| *known.get_or_init(|| time_ms)))
    }

    /// The positions of the versions that requested and erased a stream's events at `positions`.
    pub async fn versions_of_erasures(
        &self,
        stream: &StreamName,
        positions: Range<Seq>,
    ) -> Result<BTreeSet<u64>> {
        let records = self.history().await?;
        let Records { state, erasures, .. } = &records;
        self.read(|| {
            self.check_no_gap(&records, &positions)?;
            let mut versions = BTreeSet::new();
            for (seq, id) in erasures.erased_in(positions.clone(), state) {
                if self
                    .node
                    .state
                    .as_of_with(&stream.key(seq), seq, Values::Skip, Meter::NONE)?
                    .is_some_and(|event| event.seq == seq)
                {
                    versions.extend(
                        erasures
                            .requests
                            .get(&id)
                            .and_then(|erasure| erasure.erased_at)
                            .into_iter()
                            .chain([id]),
                    );
                }
            }
            Ok(versions)
        })
        .await
    }

    /// Fails if a value at these positions was erased by a request that cannot be read: evidence without it would accuse.
    fn check_no_gap(&self, records: &Records, positions: &Range<Seq>) -> Result<()> {
        let Some(gap) = records.erasures.gap() else { return Ok(()) };
        for listed in self.node.state.sealed().segments().iter().filter(|listed| listed.edition() > 0) {
            if listed.summary().head.first_seq < positions.end && positions.start < listed.summary().end_seq {
                let erased = listed.open()?.all_removed()?.erased;
                if erased
                    .range(positions.clone())
                    .any(|(_, id)| records.erasures.carried_out(*id, &records.state).is_none())
                {
                    return Err(gap);
                }
            }
        }
        Ok(())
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

impl Shared {
    /// None also until [`Retainer::first_start_ms`] has found a record.
    pub(super) fn restore_notice_until_ms(
        &self,
        state: &Retention,
        now_ms: TimestampMs,
    ) -> Option<TimestampMs> {
        let began_ms = *self.first_start_ms.get()?;
        restore_notice_until_ms(&state.at(now_ms), began_ms, self.settings.retention_notice_secs)
    }
}
