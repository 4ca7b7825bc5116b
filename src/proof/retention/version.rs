//! The state of retention, and the changes that it allows.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use types::{
    TimestampMs,
    error::{Code, Error, Result},
};

use super::{Hold, Horizon, Horizons, Origin, Policy, Removal, check_pattern};

/// The leader writes a version at least this often. After twice as long without one, the clock may have jumped.
pub const DAY_MS: u64 = 86_400_000;
/// The most positions of one request.
pub const POSITIONS_MAX: usize = 10_000;
/// Every version repeats the binding policies and the open requests, so both are bounded.
const POLICIES_MAX: usize = 64;
const REQUESTS_MAX: usize = 1_000;

const fn after(time_ms: TimestampMs, secs: u64) -> TimestampMs {
    time_ms.saturating_add(secs.saturating_mul(1_000))
}

/// A policy that binds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Binding {
    /// Its position; none for the state before the first policy, which keeps everything.
    pub seq: Option<u64>,
    /// When it was written.
    pub time_ms: TimestampMs,
    /// When the notice after its successor is over; none for the newest.
    pub until_ms: Option<TimestampMs>,
    /// What it says.
    pub policy: Policy,
}

/// A request to erase values. Its id is its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The records' positions.
    pub seqs: BTreeSet<u64>,
    /// Their streams, for holds. The empty name stands for keyed records.
    pub streams: BTreeSet<String>,
    /// Who asked.
    pub origin: Origin,
}

impl Request {
    /// What a verdict says of the request.
    #[must_use]
    pub fn removal(&self, id: u64, time_ms: TimestampMs) -> Removal {
        Removal::new("erasure", id, time_ms, &self.origin)
    }
}

/// A request that is neither carried out nor cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenRequest {
    /// When it was written.
    pub time_ms: TimestampMs,
    /// Its own notice, or the longest that was binding then.
    pub notice_secs: u64,
}

/// How far the bytes have left all members and the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Done {
    /// The position of a version that removed records.
    pub removal: u64,
    /// The ledger's epoch. A restored ledger checks its archive again.
    pub epoch: u32,
}

/// What a version does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Records the time, and nothing else.
    Tick,
    /// Sets the policy.
    Policy(Policy),
    /// Opens a request.
    Request(Request),
    /// Cancels the request with this id.
    Cancel(u64),
    /// Carries out the request with this id.
    Erase(u64),
    /// Replaces the horizons.
    Expire(Horizons),
    /// Records that the bytes are gone.
    Done(Done),
}

/// The state after a version. The default is that before the first one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Retention {
    /// The version's position.
    pub seq: Option<u64>,
    /// The version's time.
    pub time_ms: TimestampMs,
    /// Nothing is removed before this time, because the clock may have jumped.
    pub paused_until_ms: TimestampMs,
    /// The oldest first.
    pub policies: Vec<Binding>,
    /// By id.
    pub requests: BTreeMap<u64, OpenRequest>,
    /// How far events have expired.
    pub expired: Horizons,
    /// For each pattern of `expired`, the position of the version that last moved its horizon.
    pub expired_by: BTreeMap<String, u64>,
    /// The position of the newest version that opened, cancelled or carried out a request.
    pub last_erasure: Option<u64>,
    /// The position of the newest version that removed records.
    pub last_removal: Option<u64>,
    /// Since when removed bytes wait to leave; none if all have left.
    pub pending_since_ms: Option<TimestampMs>,
    /// How far they have left.
    pub done: Option<Done>,
}

impl Retention {
    /// The newest policy.
    #[must_use]
    pub fn policy(&self) -> Option<&Binding> {
        self.policies.last()
    }

    /// The age at which all binding policies let the events of a stream or a pattern expire.
    #[must_use]
    pub fn keep_secs(&self, streams: &str) -> Option<u64> {
        self.policy()?;
        self.policies
            .iter()
            .try_fold(0, |longest, binding| Some(binding.policy.keep_secs(streams)?.max(longest)))
    }

    /// A hold of any binding policy. The empty name stands for keyed records.
    #[must_use]
    pub fn hold_on(&self, stream: &str) -> Option<&Hold> {
        self.policies.iter().find_map(|binding| binding.policy.hold_on(stream))
    }

    /// All patterns that tell streams apart: streams with the same best match among them have the same age and horizon.
    #[must_use]
    pub fn patterns(&self) -> BTreeSet<&String> {
        self.policies
            .iter()
            .flat_map(|binding| binding.policy.patterns())
            .chain(self.expired.0.keys())
            .collect()
    }

    /// Whether nothing may be removed, because the clock may have jumped.
    #[must_use]
    pub const fn is_paused(&self) -> bool {
        self.time_ms < self.paused_until_ms
    }

    fn notice_secs(&self) -> u64 {
        self.policies.iter().map(|binding| binding.policy.origin.notice_secs).max().unwrap_or(0)
    }

    /// When the notice of an open request is over.
    #[must_use]
    pub fn request_due_ms(&self, id: u64) -> Option<TimestampMs> {
        let request = self.requests.get(&id)?;
        Some(after(request.time_ms, request.notice_secs.max(self.notice_secs())).max(self.paused_until_ms))
    }

    /// When the last notice of a change that removes more is over, or the pause; none if none runs.
    #[must_use]
    pub fn notice_until_ms(&self) -> Option<TimestampMs> {
        let is_relaxed = |earlier: &&Binding| {
            self.policy().is_some_and(|newest| !newest.policy.is_as_strict_as(&earlier.policy))
        };
        let ends = self.policies.iter().filter(is_relaxed).filter_map(|binding| binding.until_ms);
        ends.chain([self.paused_until_ms]).max().filter(|end| self.time_ms < *end)
    }

    /// The state that a [`Change::Tick`] at this time would give, but for its position.
    #[must_use]
    pub fn at(&self, time_ms: TimestampMs) -> Self {
        let mut next = Self { time_ms: time_ms.max(self.time_ms), ..self.clone() };
        if self.seq.is_some() && next.time_ms - self.time_ms > 2 * DAY_MS {
            let notice_secs =
                self.requests.values().map(|request| request.notice_secs).fold(self.notice_secs(), u64::max);
            next.paused_until_ms = after(next.time_ms, notice_secs).max(self.paused_until_ms);
        }
        next.drop_superseded();
        next
    }

    fn drop_superseded(&mut self) {
        // Their notices must outlast a pause, or a second jump would meet only the newest policy's.
        if !self.is_paused() {
            self.policies.retain(|binding| binding.until_ms.is_none_or(|until_ms| self.time_ms < until_ms));
        }
    }

    /// The horizons after some [patterns](Self::patterns) have `moved`. All other streams keep theirs.
    #[must_use]
    pub fn horizons_with(&self, moved: &BTreeMap<String, Horizon>) -> Horizons {
        let horizon =
            |pattern: &String| moved.get(pattern).copied().unwrap_or_else(|| self.expired.of(pattern));
        let mut all = Horizons(
            self.patterns().into_iter().map(|pattern| (pattern.clone(), horizon(pattern))).collect(),
        );
        for pattern in self.patterns() {
            // A pattern that says the same as the next wider one is dropped, so the table does not grow with old policies.
            let is_named = self.expired.0.contains_key(pattern)
                && self.policies.iter().any(|binding| binding.policy.patterns().any(|own| own == pattern));
            let own = all
                .0
                .remove(pattern)
                .filter(|own| moved.contains_key(pattern) || is_named || *own != all.of(pattern));
            all.0.extend(own.map(|own| (pattern.clone(), own)));
        }
        all
    }

    fn check_expiry(&self, horizons: &Horizons) -> Result<(), String> {
        for pattern in self.patterns().into_iter().chain(horizons.0.keys()) {
            let (old, new) = (self.expired.of(pattern), horizons.of(pattern));
            let is_due = self.keep_secs(pattern).is_some_and(|secs| after(new.time_ms, secs) <= self.time_ms);
            let is_forward =
                old.before < new.before && Some(new.before) <= self.seq.map(|seq| seq.saturating_add(1));
            if new != old && (!is_due || !is_forward || self.is_paused()) {
                return Err(format!(
                    "the policies in force do not let {pattern} expire before position {}",
                    new.before
                ));
            }
        }
        Ok(())
    }

    fn add_policy(&mut self, policy: &Policy) {
        let mut last = self.policies.pop().unwrap_or_default();
        // A hold can always be set, because the policy before it then adds nothing.
        if self.policies.len() + 1 < POLICIES_MAX || !policy.is_as_strict_as(&last.policy) {
            last.until_ms =
                Some(after(self.time_ms, last.policy.origin.notice_secs.max(policy.origin.notice_secs)));
            self.policies.push(last);
        }
        self.policies.push(Binding {
            seq: self.seq,
            time_ms: self.time_ms,
            until_ms: None,
            policy: policy.clone(),
        });
        self.drop_superseded();
    }
}

/// The value of one record of [`RETENTION_KEY`](super::RETENTION_KEY).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Version {
    /// The state after its predecessor.
    pub before: Retention,
    /// What it does.
    pub change: Change,
}

impl Version {
    /// JSON.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Numbers and strings always have a JSON form.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Reads and checks the value of the record with this position and time.
    ///
    /// # Errors
    /// [`Code::Corrupt`] for what is no version, or breaks the rules.
    pub fn decode(seq: u64, time_ms: TimestampMs, value: &[u8]) -> Result<Self> {
        let wrong = |why: &str| {
            Error::new(Code::Corrupt, format!("the retention record at position {seq} is invalid: {why}"))
        };
        let version: Self = serde_json::from_slice(value).map_err(|_| wrong("its value cannot be read"))?;
        // Parsers disagree on repeated names, on arrays in place of objects, and on much else. One spelling leaves them no choice.
        if version.encode() != value {
            return Err(wrong("its value is not in the ledger's canonical encoding"));
        }
        version.check_terms().map_err(|error| wrong(error.message()))?;
        if version.before.seq.max(version.before.last_erasure) >= Some(seq)
            || version.before.time_ms > time_ms
        {
            return Err(wrong("it is older than its predecessor"));
        }
        version.check().map_err(|error| wrong(error.message()))?;
        Ok(version)
    }

    /// Checks that all policies and horizons say what an operator could have asked for.
    fn check_terms(&self) -> Result<()> {
        let Self { before, change } = self;
        before.policies.iter().try_for_each(|binding| binding.policy.check_terms())?;
        before.expired.0.keys().chain(before.expired_by.keys()).try_for_each(|key| check_pattern(key))?;
        match change {
            Change::Policy(policy) => policy.check_terms(),
            Change::Expire(horizons) => horizons.0.keys().try_for_each(|key| check_pattern(key)),
            _ => Ok(()),
        }
    }

    /// Checks that the state allows the change. Holds on the records of an erasure are for whoever knows those records.
    ///
    /// # Errors
    /// [`Code::Conflict`].
    pub fn check(&self) -> Result<()> {
        let before = &self.before;
        let allowed = match &self.change {
            Change::Expire(horizons) => before.check_expiry(horizons),
            Change::Cancel(id) | Change::Erase(id) if !before.requests.contains_key(id) => {
                Err(format!("request {id} is not open: it was carried out or cancelled"))
            }
            Change::Erase(id) if before.request_due_ms(*id) > Some(before.time_ms) => {
                Err(format!("the notice period of request {id} is not over"))
            }
            Change::Request(_) if before.requests.len() >= REQUESTS_MAX => Err(format!(
                "too many erasure requests are open (limit {REQUESTS_MAX}): cancel some, and combine their positions in \
                 one request"
            )),
            Change::Policy(_) if self.apply(0, before.time_ms).policies.len() > POLICIES_MAX => Err(format!(
                "too many policies are still in their notice period (limit {POLICIES_MAX}). Until one period ends, you \
                 can only add holds or lengthen retention"
            )),
            _ => Ok(()),
        };
        allowed.map_err(|why| Error::new(Code::Conflict, why))
    }

    /// The state after the version, whose record has this position and time.
    #[must_use]
    pub fn apply(&self, seq: u64, time_ms: TimestampMs) -> Retention {
        let mut next = Retention { seq: Some(seq), ..self.before.at(time_ms) };
        match &self.change {
            Change::Tick => {}
            Change::Policy(policy) => next.add_policy(policy),
            Change::Request(request) => {
                let notice_secs = request.origin.notice_secs.max(next.notice_secs());
                next.requests.insert(seq, OpenRequest { time_ms, notice_secs });
                next.last_erasure = Some(seq);
            }
            Change::Cancel(id) | Change::Erase(id) => {
                next.requests.remove(id);
                next.last_erasure = Some(seq);
            }
            Change::Expire(horizons) => {
                let mover = |(pattern, horizon): (&String, &Horizon)| {
                    let earlier = super::best_match(&self.before.expired_by, pattern);
                    (
                        pattern.clone(),
                        *earlier.filter(|_| *horizon == self.before.expired.of(pattern)).unwrap_or(&seq),
                    )
                };
                (next.expired, next.expired_by) = (horizons.clone(), horizons.0.iter().map(mover).collect());
            }
            Change::Done(done) => {
                next.done = Some(*done);
                next.pending_since_ms = (Some(done.removal) < next.last_removal).then_some(time_ms);
            }
        }
        if matches!(self.change, Change::Erase(_) | Change::Expire(_)) {
            next.last_removal = Some(seq);
            next.pending_since_ms.get_or_insert(time_ms);
        }
        next
    }
}
