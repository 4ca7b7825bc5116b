//! All that an auditor has to read: hashes, trees, checkpoints and proofs ([`proof`]), and the verdict on an evidence
//! bundle ([`evidence::verify`]).
//!
//! Nothing that a server runs belongs here: no async runtime, no socket, no clock. Only [`evidence::Directory`] reads files.

pub mod evidence;
pub mod proof;
pub mod retention;
pub mod stream_name;
pub mod terminal;
