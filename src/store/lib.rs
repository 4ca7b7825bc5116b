//! A ledger's data: the log, segments, the index and the archive, the state that entries are applied to, and the
//! verification of all these.
//!
//! Nothing here knows of Raft, other members or requests. The engine decides when a file is written or archived.

pub mod archive;
pub mod index;
pub mod key_map;
pub mod sealed;
pub mod segment;
pub mod state;
pub mod tree;
pub mod verify;
pub mod wal;

#[doc(no_inline)]
pub use scribe_ledger_base::*;
