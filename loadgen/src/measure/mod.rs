//! What a run measures: its figures, their thresholds, and what it costs the servers and the machine.

pub mod drill;
pub mod judge;
pub mod lasting;
pub mod machine;
pub mod measured;
pub mod process;
pub mod scrape;
pub mod scratch;
pub mod server;
pub mod statistics;
pub mod storage;
