//! Stage 4, apply: gives committed entries their meaning, in log order.
//!
//! Takes entries' bytes from Raft's state machine, on every member alike, gives outcomes. This module never waits: a
//! state machine that blocks would hold up elections.

pub mod map;
pub mod prove;

use std::sync::Arc;

use base::{
    runtime::entry_work,
    threads::{MANY_PROCESSORS, parallel},
    trace::Timeline,
};
use bytes::Bytes;
use store::state::{
    State,
    archived::Archived,
    attestation::Attestation,
    batch::{
        BatchView,
        packed::{plain_form, plain_len},
    },
    entry::{
        KIND_ARCHIVED, KIND_BATCH, KIND_FORWARDED, KIND_PACKED, KIND_SEAL, KIND_SEALED, KIND_SETTINGS,
        KIND_SIGNER,
    },
    forwarded::Mark,
    outcome::Outcome,
    settings::Settings,
    signers::Enrolment,
};
use types::{
    LogId,
    error::{Code, Error, Result},
};

use super::{gauge::Gauge, replicate::packing::OwnEntries, worker::Notifier};
use crate::raft::Replica;

/// Below this plain size of all, entries are unpacked sooner than other threads wake.
const PARALLEL_BYTES_MIN: usize = 128 << 10;

/// The stage.
#[derive(Debug)]
pub struct Apply {
    state: Arc<State>,
    gauge: Arc<Gauge>,
    prove: Notifier,
    feature_level: u32,
    unsealed_bytes_max: u64,
    own_entries: OwnEntries,
    timeline: Timeline,
    is_before_epoch: bool,
    has_many_processors: bool,
}

impl Apply {
    /// Applies to `state` and wakes `prove`; a ledger of a higher feature level than this member's is not understood.
    /// More than `unsealed_bytes_max` that are in no segment yet make the member full.
    #[must_use]
    pub fn new(
        state: Arc<State>,
        gauge: Arc<Gauge>,
        prove: Notifier,
        feature_level: u32,
        unsealed_bytes_max: u64,
        own_entries: OwnEntries,
    ) -> Self {
        Self {
            state,
            gauge,
            prove,
            feature_level,
            unsealed_bytes_max,
            own_entries,
            timeline: Timeline::default(),
            is_before_epoch: false,
            has_many_processors: false,
        }
    }

    /// The same, noting its work for traces.
    #[must_use]
    pub fn with_timeline(self, timeline: Timeline) -> Self {
        Self { timeline, ..self }
    }

    /// See [`Replica::is_before_epoch`].
    #[must_use]
    pub fn before_epoch(self, is_before_epoch: bool) -> Self {
        Self { is_before_epoch, ..self }
    }

    /// With many processors, a follower unpacks entries in parallel. That is most of its work in this stage.
    #[must_use]
    pub fn with_processors(self, processors: usize) -> Self {
        Self { has_many_processors: processors >= MANY_PROCESSORS, ..self }
    }

    fn apply_by_kind(&self, entry: Bytes) -> Result<Outcome> {
        match entry.first() {
            Some(&KIND_BATCH) => entry_work(entry.len(), || self.state.apply(&BatchView::open(entry)?)),
            Some(&KIND_PACKED) => {
                let entry = self.own_entries.take(&entry).unwrap_or(entry);
                entry_work(plain_len(&entry), || self.state.apply(&BatchView::open(entry)?))
            }
            Some(&KIND_FORWARDED) => {
                let (mark, batch) = Mark::split(&entry)?;
                entry_work(plain_len(&entry), || self.state.apply_forwarded(&mark, &BatchView::open(batch)?))
            }
            Some(&KIND_SETTINGS) => {
                let settings = Settings::decode(&entry)?;
                settings.check_known(self.feature_level)?;
                self.state.apply_settings(settings);
                Ok(Outcome::default())
            }
            Some(&KIND_SEALED) => {
                self.state.apply_attestation(&Attestation::decode(&entry)?)?;
                Ok(Outcome::default())
            }
            Some(&KIND_SIGNER) => {
                self.state.apply_enrolment(Enrolment::decode(&entry)?);
                Ok(Outcome::default())
            }
            Some(&KIND_ARCHIVED) => {
                self.state.apply_archived(Archived::decode(&entry)?);
                Ok(Outcome::default())
            }
            Some(&KIND_SEAL) => {
                self.state.apply_seal();
                Ok(Outcome::default())
            }
            kind => Err(Error::new(
                Code::Corrupt,
                format!(
                    "an entry of unknown kind {kind:?}: it was written by a newer scribe-node, or it is damaged"
                ),
            )),
        }
    }
}

impl Replica for Apply {
    fn apply(&self, entry: Bytes) -> Result<Outcome> {
        let _stay = self.gauge.enter(1, plain_len(&entry) as u64);
        let Some(timer) = self.timeline.start() else { return self.apply_by_kind(entry) };
        let first = self.state.applied();
        let outcome = self.apply_by_kind(entry);
        timer.applied(first..self.state.applied());
        outcome
    }

    fn unpacks_ahead(&self) -> bool {
        self.has_many_processors
    }

    fn unpack(&self, mut proposals: Vec<&mut Bytes>) {
        proposals.retain_mut(|entry| {
            if let Some(plain) = self.own_entries.take(entry) {
                **entry = plain;
            }
            plain_len(entry) != entry.len()
        });
        let bytes = proposals.iter().map(|entry| plain_len(entry)).sum();
        if proposals.len() < 2 || bytes < PARALLEL_BYTES_MIN {
            return;
        }
        let _stay = self.gauge.enter(0, 0);
        let unpacked = entry_work(bytes, || parallel::map(&proposals, |entry| plain_form(entry)));
        // A damaged entry stays as it is, and fails in its turn.
        for (entry, plain) in proposals.into_iter().zip(unpacked) {
            if let Some(plain) = plain {
                *entry = plain;
            }
        }
    }

    fn is_before_epoch(&self) -> bool {
        self.is_before_epoch
    }

    fn timeline(&self) -> Timeline {
        self.timeline.clone()
    }

    fn end_entry(&self, id: LogId, bytes: u64, membership: &dyn Fn() -> Result<Vec<u8>>) -> Result<()> {
        self.state.end_entry(id, bytes, membership)?;
        self.timeline.end_entry(id.index.0);
        self.prove.notify();
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.state.is_full(self.unsealed_bytes_max)
    }

    fn needs_segments(&self) -> bool {
        self.state.lacks_answers()
    }

    fn is_half_full(&self) -> bool {
        self.state.unsealed_bytes() > self.unsealed_bytes_max / 2 && self.state.oldest_closed().is_some()
    }
}
