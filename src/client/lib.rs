//! The Rust client of a Scribe Ledger server, over HTTP or gRPC.
//!
//! It shares only the spelling of requests with the server, and knows nothing of storage.

// The crate is this one module, whose files need no folder of their own.
#[path = "mod.rs"]
pub mod client;

#[doc(no_inline)]
pub use scribe_ledger_base::*;
