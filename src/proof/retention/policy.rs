//! What an operator decides: how long streams are kept, and which are on hold.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use types::error::{Code, Error, Result};

use super::{best_match, check_pattern, covers};

/// The most rules of a policy, and the most holds.
const ENTRIES_MAX: usize = 256;
const HOLD_NAME_BYTES_MAX: usize = 128;
const REASON_BYTES_MAX: usize = 4 << 10;

/// How long the events of some streams are kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// A pattern.
    pub streams: String,
    /// None is for ever.
    #[serde(deserialize_with = "Option::deserialize")]
    pub keep_secs: Option<u64>,
}

/// A legal hold: nothing of these streams expires or is erased.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hold {
    /// Several holds may share a name.
    pub name: String,
    /// A pattern. `*` also covers keyed records.
    pub streams: String,
}

/// Who asked for a policy or an erasure, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// None without authentication.
    pub by: Option<String>,
    /// Free text.
    pub reason: String,
    /// `ledger.retention_notice_secs` at the time.
    pub notice_secs: u64,
}

impl Origin {
    /// # Errors
    /// [`Code::Malformed`] for an empty or overlong reason.
    pub fn check(&self) -> Result<()> {
        if self.reason.trim().is_empty() || self.reason.len() > REASON_BYTES_MAX {
            return malformed(format!("a reason of 1 to {REASON_BYTES_MAX} bytes is required"));
        }
        Ok(())
    }
}

/// Rules and holds. The default keeps everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Policy {
    /// A stream without a rule is kept for ever.
    pub rules: Vec<Rule>,
    /// A hold wins over any rule.
    pub holds: Vec<Hold>,
    /// Who set it.
    pub origin: Origin,
}

fn malformed(why: String) -> Result<()> {
    Err(Error::new(Code::Malformed, why))
}

impl Policy {
    /// # Errors
    /// [`Code::Malformed`] with the first mistake.
    pub fn check(&self) -> Result<()> {
        self.origin.check()?;
        self.check_terms()?;
        let mut seen = BTreeSet::new();
        for Hold { name, streams } in &self.holds {
            if name.trim().is_empty() || name.len() > HOLD_NAME_BYTES_MAX || name.contains(char::is_control) {
                return malformed(format!(
                    "a hold's name must be 1 to {HOLD_NAME_BYTES_MAX} bytes long, without control characters"
                ));
            }
            if !seen.insert((name, streams)) {
                return malformed(format!("the hold {name} lists {streams} twice"));
            }
        }
        Ok(())
    }

    /// The part of [`check`](Self::check) that a verdict depends on: all but names and reasons.
    pub(super) fn check_terms(&self) -> Result<()> {
        if self.rules.len().max(self.holds.len()) > ENTRIES_MAX {
            return malformed(format!(
                "a policy can have at most {ENTRIES_MAX} rules and {ENTRIES_MAX} holds: use prefixes to combine them"
            ));
        }
        self.patterns().try_for_each(|pattern| check_pattern(pattern))?;
        let mut seen = BTreeSet::new();
        for Rule { streams, keep_secs } in &self.rules {
            if *keep_secs == Some(0) {
                return malformed(format!(
                    "invalid retention period 0 for {streams}: use at least a second, or null for no limit"
                ));
            }
            if !seen.insert(streams) {
                return malformed(format!("the policy has two rules for {streams}"));
            }
        }
        Ok(())
    }

    /// The patterns of its rules and holds.
    pub fn patterns(&self) -> impl Iterator<Item = &String> {
        self.rules.iter().map(|rule| &rule.streams).chain(self.holds.iter().map(|hold| &hold.streams))
    }

    /// A hold on a stream or a pattern. The empty name stands for keyed records.
    #[must_use]
    pub fn hold_on(&self, streams: &str) -> Option<&Hold> {
        self.holds.iter().find(|hold| covers(&hold.streams, streams))
    }

    /// The age at which events of a stream or a pattern expire; none if they do not.
    #[must_use]
    pub fn keep_secs(&self, streams: &str) -> Option<u64> {
        let rules = self.rules.iter().map(|rule| (&rule.streams, rule.keep_secs));
        best_match(rules, streams)?.filter(|_| self.hold_on(streams).is_none())
    }

    /// Whether no event expires earlier than under `other`.
    #[must_use]
    pub fn keeps_as_long_as(&self, other: &Self) -> bool {
        let age = |policy: &Self, streams| policy.keep_secs(streams).unwrap_or(u64::MAX);
        self.patterns().chain(other.patterns()).all(|streams| age(self, streams) >= age(other, streams))
    }

    /// Whether it forbids all that `other` forbids.
    pub(super) fn is_as_strict_as(&self, other: &Self) -> bool {
        self.keeps_all_of(other) && self.origin.notice_secs >= other.origin.notice_secs
    }

    /// Whether it differs from `other` only by more holds or longer ages.
    #[must_use]
    pub fn keeps_more_than(&self, other: &Self) -> bool {
        self.keeps_all_of(other) && !other.keeps_all_of(self)
    }

    fn keeps_all_of(&self, other: &Self) -> bool {
        self.keeps_as_long_as(other) && other.holds.iter().all(|hold| self.hold_on(&hold.streams).is_some())
    }
}
