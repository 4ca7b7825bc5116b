//! Fills the archive, checks it, and lets local files go that it holds.
//!
//! ```text
//! open ─► archive (the leader): decide ─► work: pack, upload, manifest ─► "archived" in the log
//!    │                             └────► audit ─────────────────────────────────┐
//!    ├──► tier (every member): reads an object back ─► a stub replaces the file ─┤ missing or damaged
//!    ├──► extent (every member): how far this member's own archive holds the ledger
//!    ├──► mend (every member): uploads an object again ◄─────────────────────────┘
//!    ├──► shrink (every member): drops expired idempotency outcomes from stubs
//!    ├──► search_filters: the leader uploads them, every member fetches those of its cold segments
//!    ├──► stale_filters: the leader rebuilds cold filters that lack times, every member fetches their heads
//!    ├──► editions: replaces and deletes objects, when retention asks
//!    ├──► former: what earlier archives still hold, when retention asks
//!    ├──► running (every member): tells a cluster that has taken the archive over that this one still runs
//!    └──► owner (a ledger's founders): whether the archive holds another ledger
//! ```
//!
//! All but `former` do their heavy work on the [`executor`], and none needs free disk: see [`room`].
//! An item that fails for good delays no other, except that segments are archived in order: see `failed`.
//! Objects, manifest and stores are [`store::archive`]'s.

pub mod archive;
mod audit;
mod decide;
pub mod editions;
mod evict;
pub mod executor;
mod extent;
mod failed;
mod filter_objects;
pub mod former;
mod last_store;
mod ledger;
mod leftovers;
mod mend;
mod open;
mod owner;
mod places;
mod reach;
pub mod reread;
mod resume;
pub mod room;
mod running;
mod search_filters;
mod shrink;
mod stale_filters;
pub mod tier;
mod work;

pub use self::open::{Archiver, ArchiverDeps, OpenedStore, cold_store, open_progress, open_store};
