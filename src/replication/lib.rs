//! How a write gets onto every member: the write pipeline, Raft, the transport between members, and the transfer of whole
//! segments for catch-up and repair.
//!
//! Reads, archiving and the wiring of a node belong to `engine`.

pub mod cluster;
pub mod pipeline;
pub mod raft;
pub mod transfer;
