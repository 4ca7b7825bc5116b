//! `scribe-node`: the HTTP and gRPC APIs, metrics, and the process around a node.
//!
//! What an embedded ledger needs, too, belongs to the engine.

pub mod api;
pub mod metrics;
pub mod server;
