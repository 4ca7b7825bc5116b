//! Scribe Ledger: a distributed, tamper-evident store for audit logs, events and key-value data.
//!
//! `ARCHITECTURE.md` is the map. Data meets the modules in this order: [`client`] or any HTTP client, `api`,
//! `pipeline`, [`raft`], `wal`, [`state`], and on the way back out [`read`]. `node` wires them,
//! `membership` makes the node a member of a cluster, and `server` runs it as a process.
//!
//! A program that wants a ledger of its own, without a server, starts at [`Ledger`]. One that wants to be a member of a
//! cluster starts at [`Member`].
//!
//! The code is in the crates `scribe-ledger-*`, and this crate only gives it its public paths. Depend on this one: the
//! others may be cut differently in any release.
//!
//! Internal modules may change in any release. They are hidden here, unless the stable API names their types.

#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use ::base::sim;
#[doc(inline)]
pub use ::base::{access, audit, config, env, tls};
#[doc(hidden)]
pub use ::base::{data_dir, logging, memory, planted, quota, runtime, steps, threads, trace, wire};
#[doc(hidden)]
pub use ::cli;
#[doc(inline)]
pub use ::client;
#[doc(inline)]
pub use ::engine::{Ledger, SimpleScribeLedger, crypto, ledger, read, simple};
#[doc(hidden)]
pub use ::engine::{archiver, conversion, membership, node, witness};
#[doc(inline)]
pub use ::input::events;
#[doc(hidden)]
pub use ::proof::retention;
#[doc(inline)]
pub use ::proof::{self, merkle_map::MerkleTree};
#[doc(inline)]
pub use ::replication::raft;
#[doc(hidden)]
pub use ::replication::{cluster, pipeline, transfer};
#[doc(hidden)]
pub use ::search::{piece_filter, query};
#[doc(inline)]
pub use ::server::member::{self, Member};
#[doc(hidden)]
pub use ::server::{api, metrics, server};
#[doc(inline)]
pub use ::store::{archive, segment, state};
#[doc(hidden)]
pub use ::store::{index, key_map, sealed, tree, wal};
#[doc(inline)]
pub use ::types::{self, Error, Result, error};
#[doc(inline)]
pub use ::verify;
