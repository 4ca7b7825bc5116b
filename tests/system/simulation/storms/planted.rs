//! Planted bugs: each is found, within a bounded number of seeds, or this simulation is not worth its time.

use scribe_ledger::{raft::Sabotage, wal};

use super::{play, scenarios::Scenario, world::Planted};

/// In so many seeds every bug has to be found.
const SEEDS_MAX: u64 = 2_000;

/// Or in so many of a scenario that was made for it.
const SCENARIO_SEEDS_MAX: u64 = 200;

#[track_caller]
fn is_found(name: &str, planted: Planted, scenario: Scenario) {
    let seeds = if scenario == Scenario::Storm { SEEDS_MAX } else { SCENARIO_SEEDS_MAX };
    let found = (0..seeds).find_map(|seed| Some((seed, play(seed, planted, scenario).err()?)));
    let (seed, why) = found.unwrap_or_else(|| panic!("{name} was not found in {seeds} seeds"));
    let why: String = why.lines().take(1).collect();
    eprintln!("{name}: found by seed {seed}: {why}");
}

macro_rules! found {
    ($($name:ident by $scenario:ident),* $(,)?) => {
        $(#[test]
        fn $name() {
            let raft = Sabotage { $name: true, ..Sabotage::default() };
            is_found(stringify!($name), Planted { raft, ..Planted::default() }, Scenario::$scenario);
        })*
    };
}

found!(
    skip_read_round by Storm,
    join_running_round by Storm,
    skip_lease by Storm,
    assume_own_lease by Storm,
    forget_granted_lease by RestartWithShorterTimeout,
    read_anywhere by Storm,
    skip_apply_wait by Storm,
    skip_vote_sync by RestartAfterVote,
    leave_joint by ChangeHalfWay,
    skip_append_sync by Storm,
    replay_twice by Storm,
    forget_forwarded by Storm,
    stamp_wrong_time by Storm,
    forget_answers by Storm,
    skip_verification by Storm,
);

#[test]
fn ack_before_sync() {
    let wal = wal::Sabotage { ack_before_sync: true, ..wal::Sabotage::default() };
    is_found("ack_before_sync", Planted { wal, ..Planted::default() }, Scenario::Storm);
}
