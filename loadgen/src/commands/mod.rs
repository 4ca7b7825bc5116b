//! The subcommands. Each one combines the engine, the measurements and the reports.

pub mod check;
pub mod compare;
pub mod consent;
pub mod embedded;
pub mod file_commands;
pub mod load;
pub mod merge;
pub mod need;
pub mod saved;
pub mod sweep;
pub mod throwaway;
pub mod tune;
pub mod verify;
pub mod workload;
