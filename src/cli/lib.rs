//! `scribe`: the commands, their flags and what they print.
//!
//! It reaches a server only through the client, and depends on nothing of the server's crate.

// The crate is this one module, whose files need no folder of their own.
#[path = "mod.rs"]
pub mod cli;
