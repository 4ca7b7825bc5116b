//! Real processes on this machine as one cluster, in trouble: cables that lose everything, processes that stand still
//! or are killed, a disk that is full. Whatever was answered stays, and nothing that is not so is answered.
//!
//! ```text
//!  node 1 ─► cable to 2 ─► node 2        each member is known to the others by its cable's address, so that
//!    ▲                       │           what they say can be lost, each direction on its own
//!    └──────── cable to 1 ◄──┘
//! ```
//!
//! How long it took to go on is printed: what is asserted is that it does.

mod cables;
mod clients;
mod forwarded;
mod full_disk;
mod kills;
mod partitions;
mod pauses;
