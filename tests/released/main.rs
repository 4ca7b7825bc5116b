//! What a release has promised: what its programs stored opens whole, and what was written against it still works.
//! The `make*` scripts say how the data was written.

mod access;
mod events;
mod grpc;
mod library;
mod stored;
mod surface;
mod types;
