//! What is left of a removed record, and what a verdict says of its cause.

use std::fmt;

use serde::{Deserialize, Serialize};
use types::{
    Seq, TimestampMs,
    error::{Code, Error},
    time::Iso,
};

use super::Origin;
use crate::{Hash, terminal::printable};

/// The mark that stands in for an erased value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Erased {
    /// The position of the request.
    pub request: u64,
    /// The hash that the record's leaf commits to.
    pub value_sha256: Hash,
}

impl Erased {
    /// The error of a read that needs the value at `seq`.
    #[must_use]
    #[doc(hidden)]
    pub fn error(seq: Seq, request: u64) -> Error {
        let what = format!("the value at position {seq} was erased by request {request}");
        Error::new(Code::Erased, what)
    }

    /// Appends the mark as a field of a JSON object, with the comma before it.
    pub fn write_field(&self, out: &mut Vec<u8>) {
        let Self { request, value_sha256 } = self;
        out.extend_from_slice(
            format!(r#","erased":{{"request":{request},"value_sha256":"{value_sha256}"}}"#).as_bytes(),
        );
    }
}

/// Why a record has no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removed {
    /// The event was older than its stream's age.
    Expired,
    /// Somebody asked for it.
    Erased(Erased),
}

impl Removed {
    /// The mark of an erased value.
    #[must_use]
    pub const fn mark(self) -> Option<Erased> {
        match self {
            Self::Expired => None,
            Self::Erased(mark) => Some(mark),
        }
    }

    /// The error of a read that needs the record at `seq`.
    #[must_use]
    pub fn error(self, seq: Seq) -> Error {
        match self {
            Self::Expired => {
                let what = format!("the event at position {seq} has expired under the retention policy");
                Error::new(Code::Expired, what)
            }
            Self::Erased(mark) => Erased::error(seq, mark.request),
        }
    }
}

/// A policy or a request under which records were removed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[non_exhaustive]
pub struct Removal {
    /// Its position.
    pub seq: u64,
    /// `policy` or `erasure`.
    pub kind: &'static str,
    /// When it was written, in RFC 3339.
    pub time: String,
    /// Who asked; none without authentication.
    pub by: Option<String>,
    /// Why.
    pub reason: String,
}

impl Removal {
    pub(super) fn new(kind: &'static str, seq: u64, time_ms: TimestampMs, origin: &Origin) -> Self {
        Self {
            seq,
            kind,
            time: Iso(time_ms).to_string(),
            by: origin.by.clone(),
            reason: origin.reason.clone(),
        }
    }
}

impl fmt::Display for Removal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.kind == "policy" { "retention policy" } else { "erasure request" };
        write!(f, "the {kind} at position {}, made at {}", self.seq, self.time)?;
        if let Some(by) = &self.by {
            write!(f, " by {}", printable(by.as_bytes(), 200))?;
        }
        write!(f, " (reason: {})", printable(self.reason.as_bytes(), 200))
    }
}
