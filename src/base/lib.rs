//! What several crates of Scribe Ledger stand on: settings, the seams to disk, clock and network, access rules,
//! TLS, and what clients and servers spell alike.
//!
//! An edit here rebuilds nearly everything, so code that only one crate needs belongs in that crate.

pub mod access;
pub mod audit;
pub mod backoff;
pub mod columns;
pub mod config;
pub mod data_dir;
pub mod env;
pub mod feature_level;
pub mod log_target;
pub mod logging;
pub mod memory;
pub mod options;
pub mod planted;
pub mod progress;
pub mod quota;
pub mod runtime;
pub mod sender;
#[cfg(feature = "simulation")]
pub mod sim;
pub mod spelling;
pub mod steps;
pub mod threads;
pub mod tls;
pub mod trace;
pub mod wire;
