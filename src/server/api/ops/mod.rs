//! One function for each operation, under all protocols. An operation takes the caller's `Scope`, and owns the read barrier,
//! the thread that it runs on, repairs, limits and the memory of its answer.

pub mod access;
pub(crate) mod append;
pub mod audit;
pub mod blocking;
mod buffer_pool;
pub mod cursor;
pub(crate) mod cut_off;
pub mod key_proofs;
pub mod keys;
pub mod members;
pub mod page;
pub mod proofs;
pub mod receipt;
pub mod reserve;
pub mod retention;
pub(crate) mod retries;
pub mod scan;
pub mod search;
pub mod seen;
pub mod segments;
pub mod status;
pub mod stream_proofs;
pub mod stream_settings;
pub mod streams;
pub mod watch;
pub mod write;
