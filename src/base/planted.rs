//! The switch of a bug that a test plants to see that the bug is found.
//!
//! Without the feature `simulation` a switch has no bits and always reads as off, so a release has none of the bugs' code.

mod sabotage;

pub use self::sabotage::Sabotage;

/// Whether a bug is planted.
#[cfg(feature = "simulation")]
pub type Planted = bool;

/// A bug that cannot be planted in this build.
#[cfg(not(feature = "simulation"))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Planted(());

/// A switch that is off.
pub const NOT_PLANTED: Planted = cfg_select! {
    feature = "simulation" => false,
    _ => Planted(()),
};

/// Reads a switch.
#[must_use]
#[inline(always)]
pub fn is_planted(bug: Planted) -> bool {
    cfg!(feature = "simulation") && bug != NOT_PLANTED
}
