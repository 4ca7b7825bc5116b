//! The archive's stores, and what is built on them: the same checks on a directory, on a simulated disk, and on a
//! real S3 server with signature checks; then every trouble that each of them can make.

mod backing_up;
mod backup_pages;
pub mod carrying;
mod conformance;
mod crash;
mod deleting;
mod ends;
mod faults;
mod forked;
mod ledger;
mod links;
mod objects;
mod overlap;
mod proxy;
mod recovering;
mod restoring;
mod retries;
mod tiering;
mod verifying;

use std::{path::Path, process::Output, sync::Arc};

use scribe_ledger::{
    archive::{DirectoryStore, Store},
    env::real::RealIo,
    sim::SimIo,
};
use support::programs;

/// A directory on this machine's disk, for as long as the guard lives.
fn real_directory() -> (Arc<dyn Store>, tempfile::TempDir) {
    let home = tempfile::tempdir().unwrap();
    (Arc::new(DirectoryStore::new(Arc::new(RealIo::new()), &home.path().join("archive"), 1)), home)
}

/// A directory on a simulated disk.
pub fn simulated_directory(io: &SimIo) -> Arc<dyn Store> {
    Arc::new(DirectoryStore::new(Arc::new(io.clone()), Path::new("/archive"), 1))
}

/// Runs the real program, away from the configuration of whoever runs the test.
fn scribe(arguments: &[&str], environment: &[(&str, &str)]) -> Output {
    programs::scribe().args(arguments).envs(environment.iter().copied()).output().unwrap()
}
