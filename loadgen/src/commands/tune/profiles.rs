//! `scribe-loadgen profiles`: each profile against a baseline, on the workload that the profile is made for.

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use base::config::profile::{self, Tuning};
use clap::Args;
use client::ClientError;
use serde_json::{Value as Json, json};

use super::{
    OnNodes, TrialArgs, document, members, print_result,
    search::{self, Candidate},
    settings::{self, Setting, config},
    trial::{Cluster, Goal, Trial, spread_text},
};
use crate::{
    Failure,
    args::text,
    block_on,
    engine::credentials,
    measure::statistics::ROUNDS_MIN,
    nodes::{self, Node, Nodes},
    note, print,
    report::{Grid, units},
};

/// A profile, what it is to be better at, and the senders and the batch of its load.
type Workload<'a> = (&'a str, Goal, u16, u32);

const WORKLOADS: [Workload<'static>; 6] = [
    ("low-latency", Goal::Latency, 32, 100),
    ("high-throughput", Goal::Throughput, 32, 1000),
    ("low-disk", Goal::Disk, 4, 4096),
    ("small-machine", Goal::Memory, 4, 4096),
    (HIGH_DURABILITY, Goal::Throughput, 4, 4096),
    ("fast-failover", Goal::Failover, 4, 1000),
];
/// Without `--rtt`, this profile is measured once, between members that are so far apart. A cluster has so long to elect a leader.
const MULTI_REGION: &str = "multi-region";
const FAR_WORKLOAD: Workload<'static> = (MULTI_REGION, Goal::Throughput, 32, 100);
const FAR: Duration = Duration::from_millis(400);
const FAR_START_TIME: Duration = Duration::from_secs(30);
/// This profile is also measured by how long a write to a quiet node stays out of the archive.
const HIGH_DURABILITY: &str = "high-durability";
/// How long that is waited for: somewhat longer than the profile's `storage.tiering.max_lag_secs`.
const LAG_MAX: Duration = Duration::from_secs(75);
const LOOK_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub struct ProfilesArgs {
    /// Measure only these built-in profiles, or TOML files of your own.
    #[arg(long, value_name = "NAME|FILE,…", value_delimiter = ',', value_parser = text::profile)]
    only: Vec<String>,
    /// What the others are compared with: a built-in profile, or a TOML file of your own.
    #[arg(long, value_name = "NAME|FILE", default_value = profile::BALANCED, value_parser = text::profile)]
    baseline: String,
    /// Number of concurrent senders [default: that of each profile's intended workload].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=512), help_heading = "Trial options")]
    connections: Option<u16>,
    /// Records in one request [default: that of each profile's intended workload].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000), help_heading = "Trial options")]
    batch: Option<u32>,
    /// Number of nodes per trial: 1 or 3; trials of a failover and of multi-region always have 3. The load goes to the leader.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = members, help_heading = "Trial options")]
    spawn: u16,
    /// Simulated round-trip time between members, such as 5ms; requires --spawn 3.
    #[arg(long, value_name = "TIME", value_parser = text::time_or_none, help_heading = "Trial options")]
    rtt: Option<Duration>,
    /// Number of trials per profile, alternating with trials of the baseline.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(ROUNDS_MIN as i64..=1000))]
    #[arg(help_heading = "Trial options")]
    rounds: u16,
    #[command(flatten)]
    trials: TrialArgs,
}

impl ProfilesArgs {
    fn is_chosen(&self, name: &str) -> bool {
        name != self.baseline && (self.only.is_empty() || self.only.iter().any(|only| only == name))
    }

    /// Each profile to measure in rounds, with a workload.
    fn workloads(&self) -> Result<Vec<Workload<'_>>, String> {
        if self.only.contains(&self.baseline) {
            return Err(format!(
                "{} is what the others are compared with: name another --baseline",
                self.baseline
            ));
        }
        let mut workloads: Vec<Workload<'_>> =
            WORKLOADS.into_iter().filter(|(name, ..)| self.is_chosen(name)).collect();
        workloads.extend(self.rtt.filter(|_| self.is_chosen(MULTI_REGION)).map(|_| FAR_WORKLOAD));
        for name in self.only.iter().filter(|name| profile::is_file(name) || *name == profile::BALANCED) {
            workloads.extend(workloads_of(name, &self.baseline)?);
        }
        Ok(workloads)
    }

    fn prepare(
        &self,
        (_, goal, connections, batch): Workload<'_>,
        cluster: Cluster,
    ) -> Result<Trial, Failure> {
        let cluster = if goal == Goal::Failover { Cluster { members: 3, ..cluster } } else { cluster };
        self.trials.prepare(
            goal,
            self.connections.unwrap_or(connections),
            self.batch.unwrap_or(batch),
            cluster,
        )
    }
}

/// The workloads for a profile without one of its own: those of throughput and latency, and those for which a setting differs
/// from the baseline's.
fn workloads_of<'a>(file: &'a str, baseline: &str) -> Result<Vec<Workload<'a>>, String> {
    let tuning = |name: &str| settings::loaded(name, &[]).map(|loaded| Tuning::of(&loaded.config).settings);
    let (own, other) = (tuning(file)?, tuning(baseline)?);
    let changed =
        Vec::from_iter(own.keys().chain(other.keys()).filter(|key| own.get(*key) != other.get(*key)));
    if changed.is_empty() {
        return Err(format!("{file} changes no setting of {baseline}, so there is nothing to compare"));
    }
    let changes =
        |starts: &[&str]| changed.iter().any(|key| starts.iter().any(|start| key.starts_with(start)));
    let is_wanted = |goal| match goal {
        Goal::Throughput | Goal::Latency => true,
        Goal::Disk => changes(&["storage.compression"]),
        Goal::Memory => {
            changes(&["storage.max_cache", "storage.segment_size", "storage.unsealed", "wal.tail"])
        }
        Goal::Failover => changes(&["consensus."]),
    };
    let wanted =
        WORKLOADS.into_iter().filter(|(name, goal, ..)| *name != HIGH_DURABILITY && is_wanted(*goal));
    Ok(wanted.map(|(_, goal, connections, batch)| (file, goal, connections, batch)).collect())
}

/// Measures the profiles and prints their figures.
///
/// # Errors
/// A node does not start, or a request fails.
pub fn compare(args: &ProfilesArgs) -> Result<ExitCode, Failure> {
    let cluster = Cluster::new(args.spawn, args.rtt).map_err(Failure::Usage)?;
    let (workloads, baseline_name) = (args.workloads().map_err(Failure::Usage)?, args.baseline.as_str());
    let (nodes, _stop_all) = nodes::supervised(args.trials.node_binary.as_deref(), None)?;
    let (mut rows, mut documents) = (Vec::new(), serde_json::Map::new());
    // These two nodes only wait, so the other profiles are measured meanwhile.
    let quiet = args
        .is_chosen(HIGH_DURABILITY)
        .then(|| watch_lags(&nodes, baseline_name))
        .transpose()
        .map_err(Failure::Failed)?;
    let has_far_trials = args.is_chosen(MULTI_REGION) && args.rtt.is_none();
    let (mut trials, planned) =
        (0, 2 * (workloads.len() * usize::from(args.rounds) + usize::from(has_far_trials)));
    for workload @ (name, goal, ..) in workloads {
        let trial = args.prepare(workload, cluster)?;
        let (began, time, longest) = (Instant::now(), Duration::MAX, Duration::ZERO);
        let mut bench = OnNodes {
            nodes: &nodes,
            trial: &trial,
            profile: baseline_name,
            began,
            time,
            longest,
            trials,
            planned: Some(planned),
        };
        let mut candidate = Candidate::new(vec![Setting::new("profile", name)]);
        for number in 0..args.rounds.into() {
            search::round(vec![&mut candidate], number, |_| true, &mut bench).map_err(Failure::Failed)?;
            if let Some(why) = &candidate.failure {
                return Err(Failure::Failed(format!("{name}: {why}")));
            }
        }
        trials = bench.trials;
        let with_goal = (profile::is_file(name) || name == profile::BALANCED)
            .then(|| format!("{}, {}", short(name), format!("{goal:?}").to_lowercase()));
        rows.extend(rows_of(with_goal.as_deref().unwrap_or(name), goal, &candidate));
        let mut document = document(goal, &candidate);
        document["figures"] = json!(goal.figures());
        match documents.get_mut(name).and_then(|first| first["other_workloads"].as_array_mut()) {
            Some(others) => others.push(document),
            None => {
                document["other_workloads"] = json!([]);
                documents.insert(name.to_owned(), document);
            }
        }
    }
    if has_far_trials {
        let trial = args.prepare(FAR_WORKLOAD, Cluster { members: 3, round_trip: FAR })?;
        let [own, baseline] = [MULTI_REGION, baseline_name].map(|name| {
            trials += 1;
            note(&format!(
                "trial {trials} of {planned}: starting three members with {name}, {} ms apart",
                FAR.as_millis()
            ));
            trial.run(&nodes.ready_within(FAR_START_TIME), &config(name, &[])).map(|figures| figures[0])
        });
        let own = own.map_err(|why| Failure::Failed(format!("{MULTI_REGION}: {why}")))?;
        let baseline = baseline.inspect_err(|why| note(&format!("{baseline_name}: {why}"))).ok();
        let figure = format!("records/s, {} ms apart", FAR.as_millis());
        rows.push(vec![
            MULTI_REGION.into(),
            figure,
            units::short(own),
            baseline.map_or("failed".into(), units::short),
        ]);
        documents.insert(
            MULTI_REGION.into(),
            json!({"records_per_sec": own, "baseline_records_per_sec": baseline}),
        );
    }
    if let Some(watching) = quiet {
        note("waiting for the archives of two quiet nodes");
        let [own, baseline] =
            watching.join().map_err(|_| Failure::Failed("a thread panicked".to_owned()))??;
        let text = |secs: Option<f64>| {
            secs.map_or(format!("over {}", LAG_MAX.as_secs()), |secs| format!("{secs:.0}"))
        };
        let figure = "seconds until a write is archived";
        rows.push(vec![String::new(), figure.to_owned(), text(own), text(baseline)]);
        let document = documents.entry(HIGH_DURABILITY).or_insert_with(|| json!({}));
        (document["archived_secs"], document["baseline_archived_secs"]) = (json!(own), json!(baseline));
    }
    if args.trials.json {
        let document = json!({
            "command": "profiles", "baseline": baseline_name, "members": cluster.members,
            "rtt_us": cluster.round_trip.as_micros() as u64, "profiles": documents,
        });
        print(&document.to_string())?;
    } else {
        let head = ["profile", "figure", "median (range)", short(baseline_name), "change (95% interval)"];
        let table = Grid { title: String::new(), head: head.map(str::to_owned).into(), rows }.text("");
        let tried = Vec::from_iter(documents.keys().map(|name| Setting::new("profile", name)));
        print_result(&table, baseline_name, &Vec::from_iter(tried.iter().map(std::slice::from_ref)))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// A profile's name, or its file's without the directory.
fn short(name: &str) -> &str {
    name.rsplit_once('/').map_or(name, |(_, file)| file)
}

/// A row for each figure; the goal's own comes first, with the profile's name and its gain.
fn rows_of(name: &str, goal: Goal, candidate: &Candidate) -> Vec<Vec<String>> {
    let row = |(at, figure): (usize, &str)| {
        let (name, gain) = if figure == goal.figure() { (name, candidate.gain(goal)) } else { ("", None) };
        vec![
            name.to_owned(),
            figure.to_owned(),
            spread_text(candidate.rounds.iter().map(|(own, _)| own[at])),
            spread_text(candidate.rounds.iter().map(|(_, baseline)| baseline[at])),
            gain.map(|gain| goal.change(gain).text()).unwrap_or_default(),
        ]
    };
    let mut figures = Vec::from_iter(goal.figures().into_iter().enumerate());
    figures.sort_by_key(|(_, figure)| *figure != goal.figure());
    figures.into_iter().map(row).collect()
}

/// The archive's lag in seconds with `high-durability` and with the baseline; `None` beyond [`LAG_MAX`].
type Lags = [Option<f64>; 2];

fn watch_lags(
    nodes: &Nodes,
    baseline: &str,
) -> Result<std::thread::JoinHandle<Result<Lags, Failure>>, String> {
    let own = nodes.start(Some(&config(HIGH_DURABILITY, &[])))?;
    let baseline = nodes.start(Some(&config(baseline, &[])))?;
    Ok(std::thread::spawn(move || {
        block_on(async {
            let lags = tokio::try_join!(lag(&own), lag(&baseline));
            lags.map(Lags::from).map_err(|why| Failure::Failed(format!("{HIGH_DURABILITY}: {why}")))
        })
    }))
}

/// Writes one record, and waits until it is archived.
async fn lag(node: &Node) -> Result<Option<f64>, String> {
    let (client, failed) = (credentials::client(&node.url)?, |error: ClientError| error.to_string());
    client.post_json("/api/v1/batch", &json!({"key": "lag", "value": "1"})).await.map_err(failed)?;
    let written = Instant::now();
    while written.elapsed() < LAG_MAX {
        let status = client.get_json("/api/v1/status").await.map_err(failed)?;
        if status.pointer("/records/archived").and_then(Json::as_u64) > Some(0) {
            return Ok(Some(written.elapsed().as_secs_f64()));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::{Cli, Command};

    fn workloads(words: &str) -> Result<Vec<(String, Goal)>, String> {
        let cli = Cli::try_parse_from(format!("scribe-loadgen profiles {words}").split_whitespace()).unwrap();
        let Command::Profiles(args) = cli.command else { unreachable!() };
        Ok(args.workloads()?.into_iter().map(|(name, goal, ..)| (name.to_owned(), goal)).collect())
    }

    #[test]
    fn profiles_are_measured_by_what_sets_them_apart_from_the_baseline() {
        let goals = |words| Vec::from_iter(workloads(words).unwrap().into_iter().map(|(_, goal)| goal));
        assert_eq!(
            goals("--only balanced --baseline fast-failover"),
            [Goal::Latency, Goal::Throughput, Goal::Failover]
        );
        assert_eq!(goals("--only multi-region --spawn 3 --rtt 5ms"), [Goal::Throughput]);
        assert!(workloads("--baseline low-disk").unwrap().iter().all(|(name, _)| name != "low-disk"));
        assert!(workloads("--only balanced").unwrap_err().contains("--baseline"));
    }

    #[test]
    fn every_profile_has_a_workload() {
        for name in profile::ALL {
            let known = WORKLOADS.iter().any(|(own, ..)| own == name);
            assert!(known || [profile::BALANCED, MULTI_REGION].contains(name), "{name}");
        }
    }
}
