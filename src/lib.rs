//! Scribe Ledger: a distributed, append-only, verifiable key-value ledger.
//!
//! `ARCHITECTURE.md` is the map. Data meets the modules in this order: [`client`] or any HTTP client, `api`,
//! `pipeline`, [`raft`], `wal`, [`state`], and on the way back out [`read`]. `node` wires them,
//! `membership` makes the node a member of a cluster, and `server` runs it as a process.
//!
//! A program that wants a ledger of its own, without a server, starts at [`Ledger`].
//!
//! Internal modules may change in any release. They are hidden here, unless the stable API names their types.

#[doc(hidden)]
pub mod api;
#[doc(hidden)]
pub mod archiver;
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod cluster;
pub mod crypto;
pub mod ledger;
#[doc(hidden)]
pub mod membership;
#[doc(hidden)]
pub mod metrics;
#[doc(hidden)]
pub mod node;
#[doc(hidden)]
pub mod pipeline;
pub mod raft;
pub mod read;
#[doc(hidden)]
pub mod server;
pub mod simple;
#[doc(hidden)]
pub mod transfer;
#[doc(hidden)]
pub mod witness;

#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use scribe_ledger_base::sim;
use scribe_ledger_base::*;
#[doc(inline)]
pub use scribe_ledger_base::{access, audit, config, env, tls};
#[doc(hidden)]
pub use scribe_ledger_base::{
    data_dir, logging, memory, piece_filter, planted, query, runtime, steps, threads, trace, wire,
};
#[doc(inline)]
pub use scribe_ledger_client::client;
use scribe_ledger_input::decode;
#[doc(inline)]
pub use scribe_ledger_input::events;
#[doc(inline)]
pub use scribe_ledger_proof::{Error, Result, error, proof, proof::merkle_map::MerkleTree, types};
#[doc(inline)]
pub use scribe_ledger_store::{archive, segment, state, verify};
#[doc(hidden)]
pub use scribe_ledger_store::{index, key_map, sealed, tree, wal};

pub use crate::{ledger::Ledger, simple::SimpleScribeLedger};
