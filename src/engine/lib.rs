//! A running node: reads, archiving, retention and membership, and [`Ledger`], which embeds a node
//! in a program.
//!
//! Formats of files belong to `store`, the way of a write to `replication`, and the protocols of clients to `server`.

pub mod archiver;
pub mod conversion;
pub mod crypto;
mod jobs;
pub mod ledger;
pub mod membership;
pub mod node;
pub mod read;
pub mod retention;
pub mod scrub;
pub mod simple;
pub mod witness;

pub use crate::{ledger::Ledger, simple::SimpleScribeLedger};
