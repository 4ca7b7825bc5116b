//! The HTTP API of one server.

mod contract;
mod events;
mod handlers;
mod key_proofs;
mod proofs;
mod retention;
