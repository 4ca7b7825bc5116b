//! A ledger's data: the log, segments, the index and the archive, and the state that entries are applied to.
//!
//! Nothing here knows of Raft, other members or requests. The engine decides when a file is written or archived.

pub mod archive;
pub mod index;
pub mod key_map;
pub mod sealed;
pub mod segment;
pub mod state;
pub mod tree;
pub mod wal;
