//! How many seeds and fault points a run of the tests plays.

use std::{env, ops::Range};

/// How many of `all` seeds to play: a twentieth, or `SEED_PERCENT` of them, or with `ALL_SEEDS=1` all.
#[must_use]
pub fn seed_count(all: u64) -> u64 {
    if is_set("ALL_SEEDS") { all } else { (all * number("SEED_PERCENT").unwrap_or(5)).div_ceil(100) }
}

/// [`seed_count`] seeds, from `SIM_SEED_FIRST` or 0 on.
#[must_use]
pub fn seed_range(all: u64) -> Range<u64> {
    let first = number("SIM_SEED_FIRST").unwrap_or(0);
    first..first + seed_count(all)
}

/// The steps at which a slow test injects its fault: every third, or with `ALL_FAULT_POINTS=1` or `ALL_SEEDS=1` all.
pub fn fault_points(all: Range<u64>) -> impl Iterator<Item = u64> {
    all.step_by(if is_set("ALL_FAULT_POINTS") || is_set("ALL_SEEDS") { 1 } else { 3 })
}

fn is_set(name: &str) -> bool {
    env::var_os(name).is_some()
}

fn number(name: &str) -> Option<u64> {
    env::var(name).ok().map(|text| text.parse().expect(name))
}
