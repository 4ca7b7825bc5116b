//! Real nodes in one process, on simulated disks, clocks and cables. A seed gives the same history every time.
//!
//! A test makes a [`Cluster`] inside `scribe_ledger::sim::runtime`, changes what it needs of its [`Machine`]s, and starts it.

mod cable;
mod cluster;
mod log;
mod machine;
mod seeds;

pub use self::{
    cable::{Cable, MARK, Spoiling},
    cluster::Cluster,
    log::Warnings,
    machine::{Machine, MemberClock, Tuning, address, config, processors_of},
    seeds::{fault_points, for_all_seeds, for_each_seed, seed_count, seed_range, seeds},
};
