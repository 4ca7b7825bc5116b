//! All that an auditor has to read: hashes, trees, checkpoints and proofs ([`proof`]), and the verdict on an evidence
//! bundle ([`evidence::verify`]). The other modules are the words that these need, and every crate above shares them.
//!
//! Nothing that a server runs belongs here: no async runtime, no socket, no clock. Only [`evidence::Directory`] reads files.

pub mod duration;
pub mod error;
pub mod evidence;
#[doc(hidden)]
pub mod plural;
pub mod proof;
pub mod retention;
pub mod stream_name;
pub mod terminal;
pub mod time;
pub mod types;

pub use crate::error::{Error, Result};
