//! Why evidence was not verified.

use std::fmt;

use types::error::{Code, Error};

/// Why evidence was not verified, with a sentence that says what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rejection {
    /// The evidence is damaged, incomplete, or not what was signed or asked for.
    Wrong(String),
    /// The caller's own input is invalid; nothing is known about the evidence.
    Usage(String),
    /// Nothing contradicts the evidence, but it does not prove all that was asked.
    Undecided(String),
    /// The evidence holds, but retention has removed a part of what was asked, and the caller has not
    /// [accepted](super::Expected::accept_removals) that.
    #[non_exhaustive]
    Removed {
        /// What is missing, and under which policies and requests.
        why: String,
        /// The verdict as `scribe verify --format json` prints it.
        document: serde_json::Value,
    },
}

impl Rejection {
    /// The exit code of `scribe verify` and `scribe-verify`: 1 if it is wrong, 2 for invalid input, and else 3.
    #[must_use]
    pub const fn exit_code(&self) -> u8 {
        match self {
            Self::Wrong(_) => 1,
            Self::Usage(_) => 2,
            Self::Undecided(_) | Self::Removed { .. } => 3,
        }
    }
}

impl From<Error> for Rejection {
    fn from(error: Error) -> Self {
        match error.code() {
            Code::Malformed => Self::Usage(error.to_string()),
            // Such an error says nothing about the ledger.
            Code::Io | Code::Unavailable => Self::Undecided(format!("cannot tell: {error}")),
            _ => Self::Wrong(error.to_string()),
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Wrong(why) | Self::Usage(why) | Self::Undecided(why) | Self::Removed { why, .. }) = self;
        f.write_str(why)
    }
}

impl std::error::Error for Rejection {}
