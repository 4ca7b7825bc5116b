//! Whole segments on their way to this node: to catch up, to repair, to restore.
//!
//! ```text
//!  why                                              from where                         one way in
//!  the leader's log begins behind ours ─► catch_up ─► fetch ─┐
//!  a read or a stage meets damage ─────► repair ──► sources ─┼─► from_member ──┬─► install: .part ─► verified ─► .seg
//!  a start cannot open a segment ──────► startup_repair ─────┘   from_archive ─┘
//! ```
//!
//! Nothing that arrives is trusted: every byte is verified before a file gets a segment's name. After a catch-up the node
//! restarts, and [`log_reset`] lets its log continue behind the new segments. Restore and backup use [`install`], too. A node
//! with tiered storage keeps only stubs of old segments; [`room`] says which. The
//! sending end is [`cluster::answer`](crate::cluster::answer).

pub mod catch_up;
pub mod fetch;
pub mod from_archive;
mod from_member;
pub mod install;
pub mod log_reset;
mod objects_ahead;
pub mod repair;
pub mod room;
pub mod sources;
pub mod startup_repair;
