//! What the retention records of a bundle excuse, and what they reveal to whoever gets it.

use std::collections::BTreeSet;

use proof::{
    retention::{Change, Version},
    stream::ProvenDigest,
    stream_name::StreamName,
};

use super::invalid;
use crate::{Failure, export::listed};

/// Empty for a bundle without retention records.
#[derive(Default)]
pub(super) struct Retention {
    pub(super) records: usize,
    /// The requests that they carry out.
    pub(super) erasures: BTreeSet<u64>,
    /// Names and patterns, but for the bundle's own stream.
    streams: BTreeSet<String>,
    holds: BTreeSet<String>,
    authors: BTreeSet<String>,
}

impl Retention {
    pub(super) fn read(records: &[ProvenDigest], own: &StreamName) -> Result<Self, Failure> {
        let mut all = Self { records: records.len(), ..Self::default() };
        for record in records {
            all.add(&serde_json::from_str(&record.value).map_err(invalid)?);
        }
        all.streams.retain(|name| !name.is_empty() && name != own.as_str());
        Ok(all)
    }

    fn add(&mut self, Version { before, change }: &Version) {
        let mut policies = Vec::from_iter(before.policies.iter().map(|binding| &binding.policy));
        match change {
            Change::Policy(policy) => policies.push(policy),
            Change::Request(request) => {
                self.streams.extend(request.streams.iter().cloned());
                self.authors.extend(request.origin.by.clone());
            }
            Change::Erase(id) => self.erasures.extend([*id]),
            _ => {}
        }
        self.streams.extend(before.expired.0.keys().cloned());
        for policy in policies {
            self.streams.extend(policy.patterns().cloned());
            self.holds.extend(policy.holds.iter().map(|hold| hold.name.clone()));
            self.authors.extend(policy.origin.by.clone());
        }
    }

    pub(super) fn warning(&self) -> Option<String> {
        let kinds =
            [("other streams", &self.streams), ("legal holds", &self.holds), ("authors", &self.authors)];
        let kinds = kinds.into_iter().filter(|(_, names)| !names.is_empty());
        let named =
            kinds.map(|(kind, names)| format!("{kind} ({})", listed(names.iter().map(String::as_str))));
        let revealed = Vec::from_iter(named.chain(["the reasons for removals".to_owned()])).join(", ");
        (self.records > 0).then(|| {
            format!("the retention records in this evidence reveal {revealed}: share it only with people who may see that \
                 information")
        })
    }
}
