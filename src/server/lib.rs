//! `scribe-node`: the HTTP and gRPC APIs, metrics, the process around a node, and a member inside a program.
//!
//! What an embedded ledger needs, too, belongs to the engine.

pub mod api;
pub mod member;
pub mod metrics;
pub mod server;
