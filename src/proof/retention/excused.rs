//! What every verdict says of removed records, in words and as JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use types::duration::spelled;

use super::{Horizon, Policy, Removal, Undeleted, covers};
use crate::{stream_name::StreamName, terminal::printable};

/// The most rules, and the most holds, of a policy that are listed in words. JSON has all.
const ENTRIES_SHOWN_MAX: usize = 10;

/// What a ledger lacks, under which policies and requests, and what was not checked.
#[derive(Clone, Debug, Default)]
pub struct Excused {
    /// Whether the ledger has a retention record, or lacks anything.
    pub is_in_use: bool,
    /// How many events have expired.
    pub expired_records: u64,
    /// How many values are erased.
    pub erased_records: u64,
    /// The policies and requests that applied.
    pub removals: BTreeSet<Removal>,
    /// What those policies say, by position.
    pub policies: BTreeMap<u64, Policy>,
    /// How far each stream's missing events reach.
    pub horizons: BTreeMap<StreamName, Horizon>,
    /// Why the removals cannot count, whatever the verifier's user accepts.
    pub doubt: Option<String>,
    /// What is taken on trust. Each phrase begins with "that".
    pub unchecked: BTreeSet<String>,
    /// What should be missing, and is not.
    pub undeleted: Undeleted,
}

impl Excused {
    /// Adds the result of another check of the same ledger.
    pub fn merge(&mut self, other: Self) {
        self.is_in_use |= other.is_in_use;
        self.expired_records += other.expired_records;
        self.erased_records += other.erased_records;
        self.removals.extend(other.removals);
        self.policies.extend(other.policies);
        self.horizons.extend(other.horizons);
        self.doubt = self.doubt.take().or(other.doubt);
        self.unchecked.extend(other.unchecked);
        self.undeleted.values.extend(other.undeleted.values);
        self.undeleted.events.extend(other.undeleted.events);
    }

    /// Why the verdict stays open, if its user has `accepted` the policies and requests up to this position.
    #[must_use]
    pub fn problem(&self, accepted: Option<u64>) -> Option<String> {
        let problems = self.undeleted.problem().into_iter().chain(self.unexcused(accepted));
        problems.reduce(|first, second| format!("{first}. Also, {second}"))
    }

    fn unexcused(&self, accepted: Option<u64>) -> Option<String> {
        if self.doubt.is_some() {
            return self.doubt.clone();
        }
        let open = Vec::from_iter(self.removals.iter().filter(|removal| Some(removal.seq) > accepted));
        let last = open.last()?.seq;
        let names = Vec::from_iter(open.iter().map(|removal| self.describe(removal)))
            .join(". More were removed under ");
        Some(format!(
            "records were removed under {names}. If that was intended, pass --accept-removals {last}"
        ))
    }

    /// A line for each policy and request, and for each thing that is taken on trust.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        let removals = self.described().map(|removal| format!("removed under {removal}"));
        removals.chain(self.unchecked.iter().map(|what| format!("taken on trust: {what}")))
    }

    /// Each policy and request in words.
    pub fn described(&self) -> impl Iterator<Item = String> {
        self.removals.iter().map(|removal| self.describe(removal))
    }

    /// Adds its fields to a verdict, which is an object.
    pub fn write_fields(&self, document: &mut Json) {
        let terms = |(seq, Policy { rules, holds, origin }): (&u64, &Policy)| json!({ "seq": seq, "rules": rules, "holds": holds, "notice_secs": origin.notice_secs });
        document["expired_records"] = self.expired_records.into();
        document["erased_records"] = self.erased_records.into();
        document["removals"] = json!(self.removals);
        document["policies"] = self.policies.iter().map(terms).collect();
        document["unchecked"] = json!(self.unchecked);
        if !self.undeleted.is_empty() {
            document["undeleted"] = self.undeleted.to_json();
        }
    }

    /// A policy is shown by what it does: its reason is only its author's claim.
    fn describe(&self, removal: &Removal) -> String {
        let Some(Policy { rules, holds, origin }) = self.policies.get(&removal.seq) else {
            return removal.to_string();
        };
        let text = |text: &str| printable(text.as_bytes(), 200);
        // The rules that have removed something come first.
        let mut rules = Vec::from_iter(rules);
        rules.sort_by_cached_key(|rule| {
            !self.horizons.keys().any(|name| covers(&rule.streams, name.as_str()))
        });
        let ages = listed(rules.iter().map(|rule| {
            format!(
                "{} for {}",
                text(&rule.streams),
                rule.keep_secs.map_or_else(|| "ever".to_owned(), spelled)
            )
        }));
        let holds = match listed(holds.iter().map(|hold| text(&hold.streams))) {
            held if held.is_empty() => "no legal hold".to_owned(),
            held => format!("a legal hold on {held}"),
        };
        let notice = match origin.notice_secs {
            0 => "no notice period".to_owned(),
            secs => format!("a notice period of {}", spelled(secs)),
        };
        format!("{removal}. That policy keeps {ages}, with {holds} and {notice}")
    }
}

pub(super) fn listed(entries: impl ExactSizeIterator<Item = String>) -> String {
    let more = entries.len().saturating_sub(ENTRIES_SHOWN_MAX);
    let more = (more > 0).then(|| format!("{more} more (see --format json)"));
    Vec::from_iter(entries.take(ENTRIES_SHOWN_MAX).chain(more)).join(", ")
}
