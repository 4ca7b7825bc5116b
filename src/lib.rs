//! Scribe Ledger: a distributed, append-only, verifiable key-value ledger.
//!
//! `ARCHITECTURE.md` is the map. Data meets the modules in this order: [`client`] or any HTTP client, `api`,
//! `pipeline`, [`raft`], `wal`, [`state`], and on the way back out [`read`]. `node` wires them,
//! `membership` makes the node a member of a cluster, and `server` runs it as a process.
//!
//! A program that wants a ledger of its own, without a server, starts at [`Ledger`].
//!
//! Internal modules may change in any release. They are hidden here, unless the stable API names their types.

pub mod access;
#[doc(hidden)]
pub mod api;
pub mod archive;
#[doc(hidden)]
pub mod archiver;
pub mod audit;
#[doc(hidden)]
pub mod cli;
pub mod client;
#[doc(hidden)]
pub mod cluster;
pub mod config;
pub mod crypto;
#[doc(hidden)]
pub mod data_dir;
#[doc(hidden)]
pub mod decode;
pub mod env;
pub mod events;
#[doc(hidden)]
pub mod feature_level;
#[doc(hidden)]
pub mod index;
#[doc(hidden)]
pub mod key_map;
pub mod ledger;
#[doc(hidden)]
pub mod log_target;
#[doc(hidden)]
pub mod logging;
#[doc(hidden)]
pub mod membership;
#[doc(hidden)]
pub mod memory;
#[doc(hidden)]
pub mod metrics;
#[doc(hidden)]
pub mod node;
#[doc(hidden)]
pub mod options;
#[doc(hidden)]
pub mod piece_filter;
#[doc(hidden)]
pub mod pipeline;
#[doc(hidden)]
pub mod planted;
#[doc(hidden)]
pub mod query;
pub mod raft;
pub mod read;
#[doc(hidden)]
pub mod runtime;
#[doc(hidden)]
pub mod sealed;
pub mod segment;
#[doc(hidden)]
pub mod sender;
#[doc(hidden)]
pub mod server;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod sim;
pub mod simple;
pub mod state;
#[doc(hidden)]
pub mod steps;
#[doc(hidden)]
pub mod threads;
pub mod tls;
#[doc(hidden)]
pub mod trace;
#[doc(hidden)]
pub mod transfer;
#[doc(hidden)]
pub mod tree;
pub mod verify;
#[doc(hidden)]
pub mod wal;
#[doc(hidden)]
pub mod wire;
#[doc(hidden)]
pub mod witness;

use scribe_ledger_proof::*;
#[doc(inline)]
pub use scribe_ledger_proof::{Error, Result, error, proof, proof::merkle_map::MerkleTree, types};

pub use crate::{ledger::Ledger, simple::SimpleScribeLedger};
