//! The HTTP API. A handler decodes its request, calls one operation and encodes the answer.

pub mod access;
pub mod administer;
pub mod audit;
pub mod backups;
pub mod batch;
pub mod cluster;
pub mod compat;
pub mod history;
mod json_body;
pub mod key_proofs;
pub mod keys;
pub mod kv;
pub mod proofs;
pub mod records;
pub mod reload;
pub mod scan;
pub mod seal;
pub mod segment_file;
pub mod segments;
mod server_metrics;
pub mod status;
pub mod stream_proofs;
pub mod tiles;
pub mod ui;
pub mod verify;
pub mod watch;
mod written;
