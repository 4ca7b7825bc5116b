//! `tune --goal failover`: the shortest election timeout, with its heartbeat, at which the load causes no election.
//!
//! A shorter timeout always fails over sooner, so nothing races here. A bisection finds the edge, and the advice keeps a margin.

use std::{process::ExitCode, time::Duration};

use serde_json::{Value as Json, json};

use super::{
    TuneArgs, print_result,
    settings::{self, Setting, config},
    trial::{Goal, Trial},
    write_profile,
};
use crate::{
    Failure,
    nodes::Nodes,
    note, print,
    report::{Grid, units},
};

/// The election timeouts that are tried, in milliseconds.
const TIMEOUTS_MS: [u64; 15] =
    [50, 75, 100, 150, 200, 250, 300, 400, 500, 750, 1_000, 1_500, 2_000, 3_000, 5_000];
const HEARTBEATS_PER_TIMEOUT: u64 = 5;
/// A trial is short, and a day has worse pauses. So the advice is so many times the shortest timeout that held.
const MARGIN: u64 = 2;
/// Four steps of the bisection and two trials of failovers leave time for their starts.
pub const TRIALS_PER_TIME: u32 = 9;
/// A cluster that has no leader after this time, and ten timeouts, will have none.
const START_TIME: Duration = Duration::from_secs(15);

fn pair(timeout_ms: u64) -> [Setting; 2] {
    [
        Setting::new("consensus.election_timeout_ms", timeout_ms),
        Setting::new("consensus.heartbeat_interval_ms", timeout_ms / HEARTBEATS_PER_TIMEOUT),
    ]
}

/// The shortest timeout that `holds`, among those that leave a round trip half of their time.
fn shortest(round_trip: Duration, mut holds: impl FnMut(u64) -> bool) -> Option<u64> {
    let possible =
        &TIMEOUTS_MS[TIMEOUTS_MS.partition_point(|ms| Duration::from_millis(*ms) < 2 * round_trip)..];
    let (mut low, mut high) = (0, possible.len());
    while low < high {
        let middle = low.midpoint(high - 1);
        if holds(possible[middle]) { high = middle } else { low = middle + 1 }
    }
    possible.get(low).copied()
}

pub fn tune(args: &TuneArgs, trial: &Trial, nodes: &Nodes) -> Result<ExitCode, Failure> {
    let (profile, round_trip) = (&args.profile, args.rtt.unwrap_or_default());
    let baseline_ms =
        settings::loaded(profile, &[]).map_err(Failure::Usage)?.config.consensus.election_timeout_ms;
    let nodes = |timeout_ms| nodes.ready_within(START_TIME + 10 * Duration::from_millis(timeout_ms));
    let mut tried: Vec<(u64, Result<(), String>)> = Vec::new();
    let edge = shortest(round_trip, |timeout_ms| {
        let held = trial.keeps_leader(&nodes(timeout_ms), &config(profile, &pair(timeout_ms)));
        note(&format!("election timeout of {timeout_ms} ms: {}", outcome(&held)));
        tried.push((timeout_ms, held.clone()));
        held.is_ok()
    });
    let failed_below = |ms| tried.iter().find(|(own, _)| *own == ms).and_then(|(_, held)| held.clone().err());
    let Some(edge) = edge else {
        let why = failed_below(TIMEOUTS_MS[TIMEOUTS_MS.len() - 1])
            .unwrap_or_else(|| "--rtt is too long".to_owned());
        return Err(Failure::Failed(format!("no election timeout up to 5 s holds: {why}")));
    };
    let advised_ms = edge * MARGIN;
    let own = trial.run(&nodes(advised_ms), &config(profile, &pair(advised_ms))).map_err(|why| {
        Failure::Failed(format!(
            "{edge} ms held, but {advised_ms} ms did not ({why}): use a quieter machine, or raise --time"
        ))
    })?;
    let baseline = trial.run(&nodes(baseline_ms), &config(profile, &[]));
    let is_better = baseline.is_err() || advised_ms != baseline_ms;
    let head = format!("The load caused no election at {edge} ms, and this is {MARGIN} times that.");
    let wrote = is_better.then(|| write_profile(args, &head, &pair(advised_ms))).transpose()?;
    if args.trials.json {
        let tried =
            tried.iter().map(|(ms, held)| json!({"election_timeout_ms": ms, "failure": held.as_ref().err()}));
        let document = json!({
            "command": "tune", "members": 3, "rtt_us": round_trip.as_micros() as u64, "profile": profile,
            "figures": Goal::Failover.figures(), "tried": tried.collect::<Json>(), "shortest_election_timeout_ms": edge,
            "election_timeout_ms": advised_ms, "heartbeat_interval_ms": advised_ms / HEARTBEATS_PER_TIMEOUT, "advised": own,
            "baseline": baseline.as_ref().ok(), "baseline_failure": baseline.as_ref().err(),
            "written": is_better.then(|| args.output.display().to_string()),
        });
        return print(&document.to_string()).map(|()| ExitCode::SUCCESS);
    }
    let row = |name: &str, ms: u64, figures: Option<[f64; 4]>| {
        let cells =
            figures.map_or_else(|| ["failed"; 4].map(str::to_owned), |figures| figures.map(units::short));
        [name.to_owned(), ms.to_string()].into_iter().chain(cells).collect()
    };
    let columns = ["", "election timeout, ms"].into_iter().chain(Goal::Failover.figures()).map(str::to_owned);
    let rows = vec![row("advised", advised_ms, Some(own)), row(profile, baseline_ms, baseline.clone().ok())];
    let mut lines = vec![Grid { title: String::new(), head: columns.collect(), rows }.text(""), head];
    lines.extend(baseline.err().map(|why| format!("{profile} failed: {why}")));
    lines.push(wrote.unwrap_or_else(|| format!("keep the profile {profile}")));
    print_result(&lines.join("\n"), profile, &[]).map(|()| ExitCode::SUCCESS)
}

fn outcome(held: &Result<(), String>) -> &str {
    held.as_ref().map_or_else(String::as_str, |()| "no election")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_edge_is_found_in_four_trials_and_never_below_two_round_trips() {
        for edge in TIMEOUTS_MS {
            let mut trials = 0;
            let found = shortest(Duration::ZERO, |ms| {
                trials += 1;
                ms >= edge
            });
            assert!(found == Some(edge) && trials <= 4, "{edge}: {found:?} in {trials}");
            assert!(settings::loaded("balanced", &pair(edge)).is_ok());
        }
        assert_eq!(shortest(Duration::from_millis(400), |_| true), Some(1_000));
        assert_eq!(
            (shortest(Duration::ZERO, |_| false), shortest(Duration::from_secs(9), |_| true)),
            (None, None)
        );
    }
}
