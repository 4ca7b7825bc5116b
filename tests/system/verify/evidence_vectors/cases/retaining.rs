//! A mock ledger with retention.
//!
//! The stream has two events in a sealed segment, then a policy that keeps events for a day, then two more events. Every
//! notice is an hour.

use std::collections::BTreeSet;

use scribe_ledger::{
    proof::{Hash, receipt::Receipt, stream::ProvenDigest},
    retention::{
        Change, Hold, Horizon, Horizons, Origin, Policy, RETENTION_KEY, Request, Retention, Rule, Version,
    },
};
use serde_json::{Value as Json, json};

use super::{at, with_json, with_text};
use crate::verify::mock_ledger::{Bound, Files, Ledger, STREAM};

pub const DAY_SECS: u64 = 86_400;

/// Positions.
pub const EXPIRED_BEFORE: u64 = 2;
pub const POLICY: u64 = 2;
pub const SECRET: u64 = 3;
pub const REQUEST: u64 = 5;

/// A ledger with retention. A dishonest operator edits its state.
#[derive(Clone)]
pub struct Retaining {
    pub ledger: Ledger,
    pub state: Retention,
    /// The versions that an export gives, each under the checkpoint that ends with it.
    pub versions: Vec<(String, Receipt)>,
    /// When the witness cosigns a version of this time.
    pub witnessed: fn(u64) -> Option<u64>,
    /// Whether an export has `history`, which that of release 0.1.2 has not.
    has_history: bool,
}

fn origin(reason: &str) -> Origin {
    Origin { by: Some("ops".to_owned()), reason: reason.to_owned(), notice_secs: 3_600 }
}

pub fn policy(keep_secs: u64, holds: Vec<Hold>) -> Change {
    let rules = vec![Rule { streams: "aud*".to_owned(), keep_secs: Some(keep_secs) }];
    Change::Policy(Policy { rules, holds, origin: origin("a day is enough") })
}

pub fn hold() -> Change {
    policy(DAY_SECS, vec![Hold { name: "case-17".to_owned(), streams: STREAM.to_owned() }])
}

pub fn request(seq: u64) -> Change {
    let (seqs, streams) = ([seq].into(), [STREAM.to_owned()].into());
    Change::Request(Request { seqs, streams, origin: origin("a password") })
}

pub fn expire() -> Change {
    Change::Expire(Horizons([("aud*".to_owned(), Horizon { before: EXPIRED_BEFORE, time_ms: at(2) })].into()))
}

impl Retaining {
    /// The ledger at hour 3, whose second event has this time.
    pub fn with_policy(second_ms: u64) -> Self {
        let mut ledger = Ledger::new();
        ledger.append(at(1), "ann", "old");
        ledger.append(second_ms, "ann", "old");
        ledger.seal();
        let mut new = Self {
            ledger,
            state: Retention::default(),
            versions: Vec::new(),
            witnessed: |ms| Some(ms + 2_000),
            has_history: false,
        };
        new.write(at(3), policy(DAY_SECS, Vec::new()));
        new.ledger.append(at(3), "ann", "secret");
        new.ledger.append(at(3), "bob", "kept");
        new
    }

    /// The ledger at hour 6, with a request for this position.
    pub fn with_request(seq: u64) -> Self {
        let mut new = Self::with_policy(at(2));
        new.versions.clear();
        new.write(at(6), request(seq));
        new
    }

    pub fn write(&mut self, ms: u64, change: Change) {
        let version = Version { before: self.state.clone(), change };
        self.state = version.apply(self.ledger.size(), ms);
        self.write_value(ms, String::from_utf8(version.encode()).unwrap());
    }

    pub fn write_value(&mut self, ms: u64, value: String) {
        self.ledger.put(ms, RETENTION_KEY, value.as_bytes());
        self.versions.push((value, self.ledger.receipt((self.witnessed)(ms))));
    }

    /// Makes a change that is judged at this time. An export leaves out the tick before it.
    pub fn change(mut self, ms: u64, change: Change) -> Self {
        self.write(ms, Change::Tick);
        self.versions.pop();
        self.write(ms, change);
        self
    }

    pub fn edited(mut self, edit: impl FnOnce(&mut Self)) -> Self {
        edit(&mut self);
        self
    }

    /// Lets an export tie its versions to its digest.
    pub fn tied(self) -> Self {
        Self { has_history: true, ..self }
    }

    /// A proof from each checkpoint of an export to the largest.
    fn history(&self) -> Json {
        let receipts =
            self.versions.iter().map(|(_, receipt)| receipt).chain([&self.ledger.digests[0].receipt]);
        let mut sizes: BTreeSet<_> = receipts.map(|receipt| receipt.index + 1).collect();
        let largest = sizes.pop_last().unwrap();
        sizes.into_iter().map(|size| self.ledger.consistency_proof(size, largest)).collect()
    }

    /// The bundle of the last two events.
    pub fn export(self) -> Files {
        self.export_from(EXPIRED_BEFORE)
    }

    pub fn export_from(mut self, since: u64) -> Files {
        self.ledger.round(at(30), Some(at(30) + 2_000));
        let files = self.ledger.by_digests(Bound::Seq(since), Bound::Open, &[0]);
        let history = self.has_history.then(|| self.history());
        let proven = |(value, receipt): (String, Receipt)| ProvenDigest::new(value, receipt.to_string());
        let versions: Vec<_> = self.versions.into_iter().map(proven).collect();
        with_json(&files, "proof.json", |proof| {
            proof["retention"] = json!(versions);
            if let Some(history) = history {
                proof["history"] = history;
            }
        })
    }

    /// The same, with a mark for the secret.
    pub fn export_erased(self) -> Files {
        let mark = format!(r#"{{"request":{REQUEST},"value_sha256":"{}"}}"#, Hash::of(b"secret"));
        let marked = format!(r#"null,"value_b64":null,"sender":"ann","erased":{mark}"#);
        let files = with_text(&self.export(), "records.ndjson", |text| {
            text.replace(r#""secret","value_b64":null,"sender":"ann""#, &marked)
        });
        with_json(&files, "evidence.json", |manifest| manifest["version"] = 3.into())
    }
}
