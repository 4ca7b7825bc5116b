//! What a release has promised: what its programs stored opens whole, and what was written against it still works.
//! The `make*` scripts say how the data was written.

mod access;
mod events;
mod grpc;
mod library;
mod retention;
mod senders;
mod stored;
mod surface;
mod types;

/// The commit whose programs wrote the data of release 0.1.1.
const V0_1_1: &str = "30fef74";
