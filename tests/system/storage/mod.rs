//! What a node keeps on its disk: the log, segments and the index, under crashes and damage.

mod flips;
mod index;
mod key_map;
mod raft_log;
mod sealing;
mod segment;
mod segment_crash;
mod wal_crash;
mod wal_panic;
mod wal_real;
