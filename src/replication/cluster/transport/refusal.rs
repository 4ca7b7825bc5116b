//! Why two nodes do not talk: a kind to decide by, and words for people.
//!
//! ```text
//!  words, UTF-8 │ u8 kind
//! ```
//!
//! The kind is a control character, so a release that does not know it shows a blank.

use std::{error, fmt, io};

use super::hello::BODY_BYTES_MAX;

/// What is in the way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Objection {
    /// One does not know the other's secret.
    Secret = 1,
    /// Both have one id.
    SameId,
    /// There is only one node, which has called itself. Nobody has to mend that.
    Itself,
    /// Another node was called.
    Unexpected,
    /// Each belongs to a cluster of its own.
    Cluster,
    /// The node is connected from another process. That passes where the process has ended and its connections have not.
    Twice,
    /// The node was removed, or its id is another member's.
    NotAdmitted,
    /// The two nodes speak different versions.
    Version,
}

const OBJECTIONS: [Objection; 8] = [
    Objection::Secret,
    Objection::SameId,
    Objection::Itself,
    Objection::Unexpected,
    Objection::Cluster,
    Objection::Twice,
    Objection::NotAdmitted,
    Objection::Version,
];

/// One end's no.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// What is in the way.
    pub objection: Objection,
    /// Why, in words that are right on both ends.
    pub why: String,
}

impl Refusal {
    /// For this reason.
    #[must_use]
    pub fn new(objection: Objection, why: impl Into<String>) -> Self {
        Self { objection, why: why.into() }
    }

    /// What a peer is told, or as much of it as fits.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = self.why.as_bytes()[..self.why.floor_char_boundary(BODY_BYTES_MAX - 1)].to_vec();
        body.push(self.objection as u8);
        body
    }

    /// Reads what a peer has told.
    pub(super) fn decode(body: &[u8]) -> Self {
        let kind = body.split_last().and_then(|(last, words)| {
            let objection = OBJECTIONS.into_iter().find(|objection| *objection as u8 == *last)?;
            Some((objection, words))
        });
        match kind {
            Some((objection, words)) => Self::new(objection, super::hello::text(words)),
            None => Self::new(Objection::NotAdmitted, super::hello::text(body)),
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

/// Why calls do not reach their peer: what is inside of their errors.
#[derive(Clone, Debug)]
pub(super) struct Unreached {
    pub why: String,
    /// What is in the way, where somebody is there.
    pub objection: Option<Objection>,
}

impl fmt::Display for Unreached {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl error::Error for Unreached {}

impl From<String> for Unreached {
    fn from(why: String) -> Self {
        Self { why, objection: None }
    }
}

impl Unreached {
    /// The error of a call that was not seen.
    pub fn error(&self) -> io::Error {
        io::Error::new(io::ErrorKind::NotConnected, self.clone())
    }
}

/// What is in the way, if a call has failed because one of both ends says no.
#[must_use]
pub fn objection(error: &io::Error) -> Option<Objection> {
    error.get_ref()?.downcast_ref::<Unreached>()?.objection
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_cut_to_fit_and_cannot_forge_a_line() {
        for objection in OBJECTIONS {
            let refusal = Refusal::new(objection, "no");
            assert_eq!(Refusal::decode(&refusal.encode()), refusal);
        }
        let long = Refusal::new(Objection::Twice, "ä".repeat(BODY_BYTES_MAX)).encode();
        assert!(long.len() <= BODY_BYTES_MAX);
        assert!(Refusal::decode(&long).why.chars().all(|c| c == 'ä'));
        assert_eq!(Refusal::decode(b"no\nnode 7 is \xff fine").why, "no node 7 is \u{fffd} fine");
    }
}
