//! What the tests and benchmarks of this workspace share. `docs/internals/testing.md` says where a new test goes.

#![cfg(feature = "harness")]

// Real processes.
pub mod member;
pub mod node;
pub mod process;
pub mod programs;
pub mod trio;
pub mod unpacked;
pub mod wait;

// Clients, and the judge of what they were answered.
pub mod client;
pub mod history;
pub mod skip;
pub mod sse;
pub mod writers;

// Servers in the test's own process.
pub mod fake;
mod server;
pub mod sim;

// Disks in trouble.
pub mod careless;
pub mod damage;
pub mod filling;
pub mod way;

pub use server::{Server, Setup};
pub use skip::require;

/// The top folder of the repository.
pub fn checkout() -> &'static std::path::Path {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}
