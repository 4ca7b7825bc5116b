//! The rules of retention: which records may be removed, and when. Pure: no I/O.
//!
//! All state is in versions of one key. A [`Version`] holds the state after its predecessor and one [`Change`], and that change is
//! judged at the predecessor's time. So the leader, the members and a verifier come to the same result without a clock.
//!
//! This module does not own the files: `segment::edition` rewrites them, and the engine's `retention` decides when.

mod check;
mod deletions;
mod excused;
mod horizons;
mod policy;
mod removed;
#[cfg(test)]
mod tests;
mod version;

pub use self::{
    check::{Excuses, RemovalCheck},
    deletions::{Deletions, Undeleted},
    excused::Excused,
    horizons::{Horizon, Horizons, best_match, check_pattern, covers},
    policy::{Hold, Origin, Policy, Rule},
    removed::{Erased, Removal, Removed},
    version::{Binding, Change, DAY_MS, Done, OpenRequest, POSITIONS_MAX, Request, Retention, Version},
};
pub use types::RETENTION_KEY;
