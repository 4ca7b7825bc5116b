//! The other direction of the rule for removals: what the retention records call deleted must not be in a copy.
//!
//! A removal counts only once a version says that it is done. Until then, a locked object or a slow member may keep the bytes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

use super::{Change, Horizons, Request, Version, excused::listed};
use crate::{stream::check::Place, stream_name::StreamName};

/// Collects what the versions of a copy, or a selection of them, say has been deleted.
#[derive(Clone, Debug, Default)]
pub struct Deletions {
    open: BTreeMap<u64, Request>,
    /// The requests that were carried out, with their ids, by the position of that version.
    erasures: BTreeMap<u64, (u64, Request)>,
    /// The horizons, by the position of a removal after which they were in force.
    horizons: BTreeMap<u64, Horizons>,
    /// The newest removal that is done.
    done: Option<u64>,
    /// The oldest event of each stream that the copy holds.
    first_events: BTreeMap<StreamName, u64>,
}

impl Deletions {
    /// Adds the next version.
    pub fn add_version(&mut self, record: Place, version: &Version) {
        for state in [&version.before, &version.apply(record.seq, record.ms)] {
            self.done = self.done.max(state.done.map(|done| done.removal));
            if let Some(removal) = state.last_removal {
                self.horizons.entry(removal).or_insert_with(|| state.expired.clone());
            }
        }
        match &version.change {
            Change::Request(request) => drop(self.open.insert(record.seq, request.clone())),
            Change::Cancel(id) => drop(self.open.remove(id)),
            Change::Erase(id) => {
                self.erasures.extend(self.open.remove_entry(id).map(|erasure| (record.seq, erasure)));
            }
            _ => {}
        }
    }

    /// Notes that the copy holds an event. Each stream's events come oldest first.
    pub fn add_event(&mut self, stream: &StreamName, seq: u64) {
        if !self.first_events.contains_key(stream) {
            self.first_events.insert(stream.clone(), seq);
        }
    }

    /// The ids and requests of the erasures that are done, or else of those that are pending.
    pub fn erasures(&self, are_done: bool) -> impl Iterator<Item = &(u64, Request)> {
        let wanted = self.erasures.iter().filter(move |(at, _)| (Some(**at) <= self.done) == are_done);
        wanted.map(|(_, erasure)| erasure)
    }

    /// What the copy should lack and does not. `has_value` says whether it has the value at a position.
    #[must_use]
    pub fn undeleted(&self, has_value: impl Fn(u64) -> bool) -> Undeleted {
        let mut undeleted = Undeleted::default();
        for (id, request) in self.erasures(true) {
            for seq in request.seqs.iter().copied().filter(|seq| has_value(*seq)) {
                undeleted.values.entry(*id).or_default().insert(seq);
            }
        }
        if let Some((_, horizons)) = self.done.and_then(|done| self.horizons.range(..=done).next_back()) {
            for (stream, first) in &self.first_events {
                let before = horizons.of(stream.as_str()).before;
                undeleted.events.extend((*first < before).then(|| (stream.clone(), before)));
            }
        }
        undeleted
    }
}

/// What a copy still holds, although its own retention records say that the deletion is done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Undeleted {
    /// The positions of erased values, by request.
    pub values: BTreeMap<u64, BTreeSet<u64>>,
    /// The streams with expired events, each with its horizon.
    pub events: BTreeMap<StreamName, u64>,
}

impl Undeleted {
    /// Whether the copy holds nothing of the kind.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.events.is_empty()
    }

    /// Why the verdict stays open, whatever the verifier's user accepts.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        let values = self.values.iter().map(|(id, seqs)| {
            let what = if seqs.len() == 1 { "value at position" } else { "values at positions" };
            format!("the {what} {} of erasure request {id}", listed(seqs.iter().map(u64::to_string)))
        });
        let events = self
            .events
            .iter()
            .map(|(stream, before)| format!("expired events of stream {stream} before position {before}"));
        (!self.is_empty()).then(|| {
            format!(
                "removed data is still present, although the ledger has recorded its deletion as done: {}. Replace this \
                 copy with a current one",
                listed(Vec::from_iter(values.chain(events)).into_iter())
            )
        })
    }

    pub(super) fn to_json(&self) -> Json {
        let values = self.values.iter().map(|(id, seqs)| json!({ "request": id, "seqs": seqs }));
        let events =
            self.events.iter().map(|(stream, before)| json!({ "stream": stream.as_str(), "before": before }));
        values.chain(events).collect()
    }
}
