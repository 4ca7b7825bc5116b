//! Fills the archive, checks it, and lets local files go that it holds.
//!
//! ```text
//! open ─► archive (the leader): decide ─► work: pack, upload, manifest ─► "archived" in the log
//!    │                             └────► audit ─► lost: uploads again what the store has lost
//!    └──► tier (every member): reads an object back ─► a stub replaces the segment's file
//! ```
//!
//! Both loops do their heavy work on the [`executor`]. Objects, manifest and stores are [`crate::archive`]'s.

pub mod archive;
mod audit;
mod backoff;
mod decide;
pub mod executor;
mod last_store;
mod lost;
mod open;
pub mod tier;
mod work;

pub use self::open::{Archiver, ArchiverDeps, OpenedStore, cold_store, open_store};
