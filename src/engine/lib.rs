//! A running node: Raft, the write pipeline, reads, repair, archiving and membership, and [`Ledger`], which embeds a node
//! in a program.
//!
//! Formats of files belong to the store, and the protocols of clients to the server.

pub mod archiver;
pub mod cluster;
pub mod crypto;
pub mod ledger;
pub mod membership;
pub mod node;
pub mod pipeline;
pub mod raft;
pub mod read;
pub mod scrub;
pub mod simple;
pub mod transfer;
pub mod witness;

#[doc(no_inline)]
pub use scribe_ledger_client::*;
#[doc(no_inline)]
pub use scribe_ledger_store::*;

pub use crate::{ledger::Ledger, simple::SimpleScribeLedger};
