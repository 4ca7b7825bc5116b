//! Which seeds a simulation plays.

use std::{
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
};

pub use scribe_ledger::sim::{fault_points, seed_count, seed_range};

/// `SIM_SEED` alone, with the log that `RUST_LOG` asks for; or [`seed_range`], whose length `SIM_SEEDS` overrides.
pub fn seeds(count: u64) -> Range<u64> {
    unless_chosen(seed_range(count))
}

fn unless_chosen(seeds: Range<u64>) -> Range<u64> {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    if let Some(seed) = number("SIM_SEED") {
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        // Another test of this program may have installed it.
        let _ = tracing_subscriber::fmt().without_time().with_env_filter(filter).try_init();
        return seed..seed + 1;
    }
    number("SIM_SEEDS").map_or(seeds.clone(), |count| seeds.start..seeds.start + count)
}

/// Plays each of [`seeds`], and says how to repeat the first that panics.
pub fn for_each_seed(count: u64, play: impl FnMut(u64)) {
    play_each(seeds(count), play);
}

/// As [`for_each_seed`], with all `count` seeds whatever share the other tests play.
pub fn for_all_seeds(count: u64, play: impl FnMut(u64)) {
    let first = seed_range(count).start;
    play_each(unless_chosen(first..first + count), play);
}

fn play_each(seeds: Range<u64>, mut play: impl FnMut(u64)) {
    for seed in seeds {
        if catch_unwind(AssertUnwindSafe(|| play(seed))).is_err() {
            let test = std::thread::current();
            panic!("play it again: SIM_SEED={seed} ./dev.sh system {}", test.name().unwrap_or_default());
        }
    }
}
