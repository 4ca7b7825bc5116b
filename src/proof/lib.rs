//! What lets a stranger check the ledger: pure functions over bytes.
//!
//! A record is a [`leaf`]; leaves are the bottom of one RFC 6962 [`tree`] that only grows; a [`checkpoint`] is a
//! signed [`note`] of its size and root. That a leaf is in it is shown by [`inclusion`], that it only grew by
//! [`consistency`], and a [`receipt`] is all of it in one text. That others have seen the same log is shown by a
//! [`cosignature`] on its checkpoint, and that a key has no other records by the [`key_map`].
//! That a range of a [`stream`] is complete is shown by its digests.
//!
//! ```text
//! record ─► leaf ─► leaf hash ─► frontier ─► root ─► checkpoint ─► signed note
//!                       │                     ▲            │
//!                       ▼                     │ verify     ▼
//!                 tiles, bundles ──► inclusion, consistency ──► receipt
//! ```
//!
//! Whoever verifies needs this crate and nothing else of the server. It owns no bytes at rest: hashes come
//! in through [`tree::HashSource`] and [`tiled::TileSource`]. Every reader here refuses what its writer would
//! not have written, so that each statement has one spelling.
//!
//! [`evidence::verify`] gives the verdict on a bundle. Nothing that a server runs belongs here: no async runtime, no socket,
//! no clock. Only [`evidence::Directory`] reads files.

pub mod bundle;
pub mod checkpoint;
pub mod consistency;
pub mod cosignature;
mod encoding;
pub mod error;
pub mod evidence;
pub mod frontier;
pub mod growth;
pub mod hash;
pub mod inclusion;
pub mod key;
pub mod key_map;
pub mod leaf;
pub mod link;
pub mod memory;
pub mod merkle_map;
pub mod note;
#[doc(hidden)]
pub mod range;
pub mod receipt;
#[doc(hidden)]
pub mod retention;
mod sha256;
#[doc(hidden)]
pub mod sha256_many;
#[doc(hidden)]
pub mod signed_by;
pub mod stream;
pub mod stream_name;
pub mod submission;
#[doc(hidden)]
pub mod terminal;
#[cfg(test)]
mod tests;
pub mod tile;
pub mod tiled;
pub mod tree;

pub use error::ProofError;
pub use hash::Hash;
