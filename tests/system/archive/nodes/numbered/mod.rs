//! Numbered writes through crashes, catch-up, eviction, retention, a restore, an upgrade, jumps of time and a full table.
//!
//! Each request is stored at most once while its row lasts, and an acknowledged one exactly once. Every answer is one that the
//! [`model`] gives, and all members decide alike.

mod journal;
mod lagging_archive;
mod model;
mod scene;
mod writers;

use std::{collections::BTreeMap, panic::catch_unwind};

use scribe_ledger::{raft::Sabotage, sim};
use support::sim::{for_each_seed, seed_range};

use self::{
    journal::UNEXPLAINED,
    scene::{DIVERGED, Scene},
};

const SEEDS: u64 = 120;

/// So many seeds in a row have every mix of feature level and tiering.
const MIXES: u64 = 6;

/// What has to occur, or the simulation shows little.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Case {
    Next,
    Unseen,
    Mismatch,
    Stale,
    StaleAfterClosing,
    Full,
    NoAnswer,
    Replay,
    ReplayOfLostAnswer,
    ReplayAfterWindow,
    ReplayAcrossRaise,
    TakenAgainAfterExpiry,
    CatchUpBySegments,
    LossByRestore,
    StubWithoutRows,
    EditionWithoutRows,
    Conversion,
    /// A start would have to read segments from before the window. This is the last case.
    RowsBeforeWindow,
}

fn play(seed: u64, sabotage: Sabotage) -> Vec<Case> {
    sim::runtime(seed).block_on(Box::pin(async { Scene::start(seed, sabotage).await.play().await }))
}

#[test]
fn each_numbered_request_is_stored_once_and_all_members_decide_alike() {
    let (mut seeds, mut counts) = (0, BTreeMap::<Case, u64>::new());
    for_each_seed(SEEDS, |seed| {
        seeds += 1;
        play(seed, Sabotage::default()).into_iter().for_each(|case| *counts.entry(case).or_default() += 1);
    });
    eprintln!("{seeds} seeds: {counts:?}");
    assert!(seeds < MIXES || counts.len() == Case::RowsBeforeWindow as usize + 1, "a case is missing");
}

/// With either bug, a member that restarts knows other writers than the rest. That can show before any wrong answer.
#[track_caller]
fn is_found(sabotage: Sabotage) {
    let first = seed_range(SEEDS).start;
    let finds = |seed| {
        let why = catch_unwind(|| play(seed, sabotage)).err().and_then(|why| why.downcast::<String>().ok());
        why.is_some_and(|why| why.contains(UNEXPLAINED) || why.contains(DIVERGED))
    };
    assert!((first..first + 2 * MIXES).any(finds));
}

#[test]
fn a_closing_that_deletes_the_row_is_found() {
    is_found(Sabotage { closing_deletes_the_writer: true, ..Sabotage::default() });
}

#[test]
fn a_start_that_forgets_idle_writers_is_found() {
    is_found(Sabotage { start_forgets_carried_writers: true, ..Sabotage::default() });
}
