//! Scribe Ledger: a distributed, append-only, verifiable key-value ledger.
//!
//! `ARCHITECTURE.md` is the map. Data meets the modules in this order: [`client`] or any HTTP client, `api`,
//! `pipeline`, [`raft`], `wal`, [`state`], and on the way back out [`read`]. `node` wires them,
//! `membership` makes the node a member of a cluster, and `server` runs it as a process.
//!
//! A program that wants a ledger of its own, without a server, starts at [`Ledger`].
//!
//! The code is in the crates `scribe-ledger-*`, and this crate only gives it its public paths. Depend on this one: the
//! others may be cut differently in any release.
//!
//! Internal modules may change in any release. They are hidden here, unless the stable API names their types.

#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use scribe_ledger_base::sim;
#[doc(inline)]
pub use scribe_ledger_base::{access, audit, config, env, tls};
#[doc(hidden)]
pub use scribe_ledger_base::{
    data_dir, logging, memory, piece_filter, planted, query, runtime, steps, threads, trace, wire,
};
#[doc(hidden)]
pub use scribe_ledger_cli::cli;
#[doc(inline)]
pub use scribe_ledger_client::client;
#[doc(inline)]
pub use scribe_ledger_engine::{Ledger, SimpleScribeLedger, crypto, ledger, raft, read, simple};
#[doc(hidden)]
pub use scribe_ledger_engine::{archiver, cluster, membership, node, pipeline, transfer, witness};
#[doc(inline)]
pub use scribe_ledger_input::events;
#[doc(hidden)]
pub use scribe_ledger_proof::retention;
#[doc(inline)]
pub use scribe_ledger_proof::{Error, Result, error, proof, proof::merkle_map::MerkleTree, types};
#[doc(hidden)]
pub use scribe_ledger_server::{api, metrics, server};
#[doc(inline)]
pub use scribe_ledger_store::{archive, segment, state, verify};
#[doc(hidden)]
pub use scribe_ledger_store::{index, key_map, sealed, tree, wal};
