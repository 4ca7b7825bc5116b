//! The HTTP API of one server.

mod contract;
mod events;
mod handlers;
mod header_values;
mod key_proofs;
mod proofs;
mod retention;
