//! The HTTP API of one server.

mod contract;
mod handlers;
mod proofs;
