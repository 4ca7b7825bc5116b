//! Which seeds a simulation plays.

use std::{
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
};

/// How many of `all` seeds to play: a twentieth, or with `ALL_SEEDS=1`, as in `scripts/verify`, all of them.
pub fn seed_count(all: u64) -> u64 {
    if plays_all() { all } else { all.div_ceil(20) }
}

/// The steps at which a slow test injects its fault: every third, or with `ALL_SEEDS=1` all of them.
pub fn fault_points(all: Range<u64>) -> impl Iterator<Item = u64> {
    all.step_by(if plays_all() { 1 } else { 3 })
}

fn plays_all() -> bool {
    std::env::var_os("ALL_SEEDS").is_some()
}

/// `SIM_SEED` alone, with the log that `RUST_LOG` asks for; or `SIM_SEEDS`, by default [`seed_count`], from `SIM_SEED_FIRST` on.
pub fn seeds(count: u64) -> Range<u64> {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    if let Some(seed) = number("SIM_SEED") {
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        // Another test of this program may have installed it.
        let _ = tracing_subscriber::fmt().without_time().with_env_filter(filter).try_init();
        return seed..seed + 1;
    }
    let first = number("SIM_SEED_FIRST").unwrap_or(0);
    first..first + number("SIM_SEEDS").unwrap_or(seed_count(count))
}

/// Plays each of [`seeds`], and says how to repeat the first that panics.
pub fn for_each_seed(count: u64, mut play: impl FnMut(u64)) {
    for seed in seeds(count) {
        if catch_unwind(AssertUnwindSafe(|| play(seed))).is_err() {
            let test = std::thread::current();
            panic!("play it again: SIM_SEED={seed} cargo test {}", test.name().unwrap_or_default());
        }
    }
}
