//! The one rule by which every verifier excuses a missing record.
//!
//! A verifier first adds what is missing, and then the versions in their order. What no version covers is tampering. What is covered
//! counts only if those versions are signed under a trusted key, and are not dated ahead: see [`Excuses::judge`]. The caller proves
//! that each version is a record of the same history as what is missing.

use std::collections::{BTreeMap, VecDeque};

use types::{
    TimestampMs,
    error::{Code, Error, Result},
    time::{APART_MS_MAX, Iso},
};

use super::{Binding, Change, Excused, Horizon, Horizons, OpenRequest, Removal, Request, Retention, Version};
use crate::{stream::check::Place, stream_name::StreamName};

/// What a verifier believes without proof if it has not seen every version.
const NO_HOLD_LEFT_OUT: &str = "that the retention records include every legal hold and later policy (verify the whole ledger to check this)";

/// An open request, as its own record has it.
#[derive(Debug)]
struct Asked {
    request: Request,
    open: OpenRequest,
}

/// Compares what a ledger lacks with its retention records.
#[derive(Debug, Default)]
pub struct RemovalCheck {
    is_selection: bool,
    state: Retention,
    /// Whether versions may be missing since `state`, and anywhere.
    is_behind: bool,
    has_gaps: bool,
    /// In a selection, the bindings directly after each version that set a policy.
    policies: BTreeMap<u64, Vec<Binding>>,
    requests: BTreeMap<u64, Asked>,
    /// The ends of the expired runs that no version covers yet, oldest first.
    expired: BTreeMap<StreamName, VecDeque<Place>>,
    /// The erased values that no version covers yet, by request.
    erased: BTreeMap<u64, Vec<(u64, String)>>,
    /// The newest record that an excuse rests on.
    newest: Option<Place>,
    excused: Excused,
}

impl RemovalCheck {
    /// For a verifier that reads every version, or [says](Self::skip_versions) where it cannot.
    #[must_use]
    pub fn of_ledger() -> Self {
        Self::default()
    }

    /// For a verifier that is given only the versions that matter. Every policy that binds at an expiry has to be among them.
    #[must_use]
    pub fn of_selection() -> Self {
        Self { is_selection: true, has_gaps: true, ..Self::default() }
    }

    /// Adds missing events of a stream, oldest first. None of them is later than `last`. The caller proves that they were such events.
    pub fn add_expired(&mut self, stream: &StreamName, last: Place, events: u64) {
        self.excused.expired_records += events;
        self.expired.entry(stream.clone()).or_default().push_back(last);
    }

    /// Adds a value that is marked as erased by `request`. A keyed record has the empty `stream`.
    pub fn add_erased(&mut self, stream: &str, seq: u64, request: u64) {
        self.excused.erased_records += 1;
        self.erased.entry(request).or_default().push((seq, stream.to_owned()));
    }

    /// Notes that versions may be missing before the next one.
    pub const fn skip_versions(&mut self) {
        (self.is_behind, self.has_gaps) = (true, true);
    }

    /// Notes another record that an excuse rests on, such as a digest. It has to be signed, too.
    pub fn rest_on(&mut self, record: Place) {
        let newest = self.newest.get_or_insert(record);
        (newest.seq, newest.ms) = (newest.seq.max(record.seq), newest.ms.max(record.ms));
    }

    /// Adds the next version, which is the [decoded](Version::decode) value of `record`.
    ///
    /// # Errors
    /// [`Code::Corrupt`] if it contradicts the version before it.
    pub fn add_version(&mut self, record: Place, version: &Version) -> Result<()> {
        let Version { before, change } = version;
        if !std::mem::take(&mut self.is_behind) && !self.is_continued_by(before) {
            let what = format!(
                "the retention record at position {} does not continue the one before it",
                record.seq
            );
            return Err(Error::new(Code::Corrupt, what));
        }
        self.state = version.apply(record.seq, record.ms);
        match change {
            Change::Policy(_) if self.is_selection => {
                self.policies.insert(record.seq, self.state.policies.clone());
            }
            Change::Request(request) => {
                let asked =
                    |open: &OpenRequest| (record.seq, Asked { request: request.clone(), open: *open });
                self.requests.extend(self.state.requests.get(&record.seq).map(asked));
            }
            Change::Cancel(id) => drop(self.requests.remove(id)),
            Change::Erase(id) => self.erase(record, before, *id),
            Change::Expire(horizons) => self.expire(record, before, horizons),
            Change::Tick | Change::Policy(_) | Change::Done(_) => {}
        }
        Ok(())
    }

    fn is_continued_by(&self, before: &Retention) -> bool {
        if !self.is_selection || before.seq <= self.state.seq {
            return *before == self.state;
        }
        let newest_policy = |state: &Retention| state.policy().and_then(|binding| binding.seq);
        self.state.time_ms <= before.time_ms && newest_policy(&self.state) <= newest_policy(before)
    }

    fn expire(&mut self, record: Place, before: &Retention, horizons: &Horizons) {
        // A policy without a position could not be accepted, nor refused.
        let is_shown = |binding: &Binding| {
            binding.seq.is_some() && (!self.is_selection || self.has_policy(binding, before))
        };
        if before.is_paused() || !before.policies.iter().all(is_shown) {
            return;
        }
        let mut covered = Vec::new();
        self.expired.retain(|stream, runs| {
            let due_ms = |secs: u64| before.time_ms.checked_sub(secs.saturating_mul(1_000));
            let Some(due_ms) = before.keep_secs(stream.as_str()).and_then(due_ms) else { return true };
            // A horizon that this version does not move is unchecked, and may be later than the age allows.
            let stated = horizons.of(stream.as_str());
            let horizon = Horizon { time_ms: stated.time_ms.min(due_ms), ..stated };
            let is_covered = |last: &mut Place| last.seq < horizon.before && last.ms <= horizon.time_ms;
            let count = runs.len();
            while runs.pop_front_if(is_covered).is_some() {}
            covered.extend((runs.len() < count).then(|| (stream.clone(), horizon)));
            !runs.is_empty()
        });
        if covered.is_empty() {
            return;
        }
        self.rest_on(record);
        self.excused.horizons.extend(covered);
        for Binding { seq, time_ms, policy, .. } in &before.policies {
            let Some(seq) = *seq else { continue };
            self.excused.removals.insert(Removal::new("policy", seq, *time_ms, &policy.origin));
            self.excused.policies.entry(seq).or_insert_with(|| policy.clone());
        }
    }

    /// An auditor accepts a policy by its position, so the record there has to be that policy. Those before it bind until their
    /// notice is over.
    fn has_policy(&self, binding: &Binding, state: &Retention) -> bool {
        let Some((set, earlier)) = binding.seq.and_then(|seq| self.policies.get(&seq)?.split_last()) else {
            return false;
        };
        let is_dropped_early = |earlier: &Binding| {
            earlier.until_ms > Some(state.time_ms)
                && state.policies.iter().all(|kept| kept.seq != earlier.seq)
        };
        (set.time_ms, &set.policy) == (binding.time_ms, &binding.policy)
            && !earlier.iter().any(is_dropped_early)
    }

    fn erase(&mut self, record: Place, before: &Retention, id: u64) {
        let asked = self.requests.remove(&id).filter(|asked| before.requests.get(&id) == Some(&asked.open));
        // An erasure needs no policy's record, but its state must not contradict one that is given.
        let is_given = |binding: &&Binding| binding.seq.is_some_and(|seq| self.policies.contains_key(&seq));
        if !before.policies.iter().filter(is_given).all(|binding| self.has_policy(binding, before)) {
            return;
        }
        let Some((Asked { request, open }, values)) = asked.zip(self.erased.get_mut(&id)) else { return };
        values.retain(|(seq, stream)| {
            id <= *seq || !request.seqs.contains(seq) || before.hold_on(stream).is_some()
        });
        self.excused.removals.insert(request.removal(id, open.time_ms));
        self.rest_on(record);
    }

    /// Whether a version may be missing anywhere.
    #[must_use]
    pub const fn has_gaps(&self) -> bool {
        self.has_gaps
    }

    /// Ends the check.
    ///
    /// # Errors
    /// [`Code::Corrupt`] with the first record that no version covers.
    pub fn finish(self) -> Result<Excuses> {
        match self.finish_partly() {
            (excuses, None) => Ok(excuses),
            (_, Some(what)) => Err(Error::new(Code::Corrupt, what)),
        }
    }

    /// Ends the check, and says what no version covers. For a verifier that could not read all versions.
    #[must_use]
    pub fn finish_partly(mut self) -> (Excuses, Option<String>) {
        let expired = self.expired.iter().find_map(|(stream, runs)| {
            Some(format!(
                "events of {stream} before position {} are missing, and no retention policy covers their removal",
                runs.front()?.seq.saturating_add(1)
            ))
        });
        let erased = self.erased.values().flatten().next().map(|(seq, _)| {
            format!("the value of record {seq} is missing, and no erasure request covers its removal")
        });
        let excused = &mut self.excused;
        excused.is_in_use = self.state.seq.is_some() || excused.expired_records + excused.erased_records > 0;
        if self.has_gaps && !excused.removals.is_empty() {
            excused.unchecked.insert(NO_HOLD_LEFT_OUT.to_owned());
        }
        (Excuses { newest: self.newest, excused: self.excused }, expired.or(erased))
    }
}

/// Removals that retention records cover. Whoever has the files can append such records, so they excuse nothing yet.
#[derive(Clone, Debug, Default)]
pub struct Excuses {
    newest: Option<Place>,
    excused: Excused,
}

impl Excuses {
    /// How many records a trusted checkpoint has to cover.
    #[must_use]
    pub fn size_needed(&self) -> u64 {
        self.newest.map_or(0, |newest| newest.seq.saturating_add(1))
    }

    /// The horizon under which a stream's newest missing events are said to have expired.
    #[must_use]
    pub fn horizon(&self, stream: &StreamName) -> Option<Horizon> {
        self.excused.horizons.get(stream).copied()
    }

    /// Judges the records that the excuses rest on. A trusted key has signed the first `signed_size` records of their history, and
    /// `now_ms` is the verifier's clock.
    #[must_use]
    pub fn judge(&self, signed_size: u64, now_ms: TimestampMs) -> Excused {
        let doubt = self.newest.and_then(|Place { seq, ms }| {
            if signed_size <= seq {
                return Some(format!(
                    "the removals depend on record {seq}, which is not covered by a checkpoint signed with a trusted key"
                ));
            }
            (ms.saturating_sub(now_ms) > APART_MS_MAX)
                .then(|| format!("the removals depend on record {seq}, which is dated in the future, at {}", Iso(ms)))
        });
        Excused { doubt, ..self.excused.clone() }
    }
}
