//! Parsers for what is sent or imported: senders' protocols, containers, compression and bulk bodies.
//!
//! They take bytes and give events or drafts. Routes belong to the server, and flags to the command line.

pub mod decode;
pub mod events;
pub mod files;
