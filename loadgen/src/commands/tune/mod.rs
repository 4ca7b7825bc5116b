//! `scribe-loadgen tune`: which settings make this machine better at the user's records?
//!
//! `search` decides what is measured, `trial` measures it on a fresh node, and `statistics` tells a gain from noise. This file
//! owns the command line, the clock and the file that is written. `profiles` compares profiles by the same
//! trials, and `failover` searches for Raft's timeouts.

mod elections;
mod failover;
pub mod profiles;
mod search;
mod settings;
mod trial;

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use base::{config::profile, threads::MANY_PROCESSORS};
use clap::Args;
use serde_json::{Value as Json, json};

use self::{
    search::{Bench, Candidate, Found},
    settings::{Knob, Setting, config, name},
    trial::{Cluster, Figures, Goal, Load, Trial, spread_text},
};
use crate::{
    Failure,
    args::text::{self, time, time_or_none},
    engine::corpus::Input,
    measure::{
        scratch,
        statistics::{Gain, ROUNDS_MIN},
    },
    nodes::{self, Nodes},
    note, print,
    report::{Grid, units},
};

#[derive(Debug, Args)]
pub struct TuneArgs {
    /// Metric to optimize.
    #[arg(long, value_enum, default_value_t = Goal::Throughput)]
    goal: Goal,
    /// Total time limit; trials that would exceed it are not started.
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = time)]
    time: Duration,
    /// Profile to write if better settings are found; must not exist yet.
    #[arg(long, value_name = "FILE", default_value = "tuned.toml")]
    output: PathBuf,
    /// Baseline to compare against: a built-in profile, or a TOML file of your own.
    #[arg(long, value_name = "NAME|FILE", default_value = profile::BALANCED, value_parser = text::profile)]
    profile: String,
    /// Try these values of a setting instead of the built-in candidates; may be repeated. Separate keys by
    /// spaces to try them together.
    #[arg(long, value_name = "KEY=VALUE,…")]
    set: Vec<Knob>,
    /// Number of concurrent senders.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=512))]
    #[arg(help_heading = "Trial options")]
    connections: u16,
    /// Records in one request.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    #[arg(help_heading = "Trial options")]
    batch: u32,
    /// Number of nodes per trial: 1 or 3; the default for --goal failover is 3. The load goes to the leader.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = members)]
    #[arg(default_value_if("goal", "failover", "3"))]
    #[arg(help_heading = "Trial options")]
    spawn: u16,
    /// Simulated round-trip time between members, such as 30ms; requires --spawn 3.
    #[arg(long, value_name = "TIME", value_parser = time_or_none, help_heading = "Trial options")]
    rtt: Option<Duration>,
    /// Maximum rounds of trials in each phase: comparing the settings, then confirming the best.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(ROUNDS_MIN as i64..=1000))]
    #[arg(help_heading = "Trial options")]
    rounds: u16,
    #[command(flatten)]
    trials: TrialArgs,
}

/// What `tune` and `profiles` share.
#[derive(Debug, Args)]
struct TrialArgs {
    #[command(flatten)]
    input: Input,
    /// Duration of each throughput, latency or failover trial; should be at least three times the request latency.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = time)]
    #[arg(help_heading = "Trial options")]
    trial: Duration,
    /// Records per disk or memory trial [default: 96 MiB of records for disk, 512 MiB for memory].
    #[arg(long, value_name = "RECORDS", value_parser = clap::value_parser!(u64).range(1..))]
    #[arg(help_heading = "Trial options")]
    count: Option<u64>,
    /// Path to scribe-node; nodes store their data in TMPDIR [default: next to this program].
    #[arg(long, value_name = "PATH", help_heading = "Trial options")]
    node_binary: Option<PathBuf>,
    /// Print one line of JSON.
    #[arg(long)]
    json: bool,
}

impl TrialArgs {
    fn prepare(&self, goal: Goal, connections: u16, batch: u32, cluster: Cluster) -> Result<Trial, Failure> {
        let load =
            Load { input: &self.input, connections, batch, time: self.trial, count: self.count, cluster };
        Trial::new(goal, &load).map_err(Failure::Usage)
    }
}

fn members(text: &str) -> Result<u16, String> {
    text.parse().ok().filter(|members| [1, 3].contains(members)).ok_or_else(|| "expected 1 or 3".to_owned())
}

/// The candidates for a goal, the likeliest first. Settings that would hide each other's effect are one candidate. None weakens
/// durability or turns the archive off.
fn candidates(goal: Goal) -> Vec<String> {
    let cores = crate::Machine::this().cores;
    let compression = "wal.compression=off";
    // With many processors, 32 large entries are in flight already.
    let inflight =
        format!("pipeline.inflight_entries_max={}", if cores >= MANY_PROCESSORS { 64 } else { 16 });
    let workers = format!("node.worker_threads={cores}");
    let all: &[&str] = match goal {
        Goal::Throughput => &[
            "pipeline.batch_bytes_max=8MiB pipeline.batch_ops_max=65536 wal.group_bytes_max=32MiB",
            &inflight,
            compression,
            "wal.io=uring",
            "wal.io=buffered",
        ],
        Goal::Latency => &[
            "pipeline.batch_bytes_max=64KiB",
            "pipeline.inflight_entries_max=2",
            "wal.group_bytes_max=1MiB",
            compression,
            "storage.compression=off",
            &workers,
            "wal.io=uring",
            "wal.io=buffered",
        ],
        Goal::Disk => &["storage.compression=best"],
        Goal::Failover => &[],
        // Smaller segments would save more, but an existing ledger keeps its own.
        Goal::Memory => &["storage.max_cache_size=32MiB", "wal.tail_bytes_max=4MiB"],
    };
    all.iter().map(|&candidate| candidate.to_owned()).collect()
}

/// The candidates to race. Those without an effect are named and left out.
fn settings(args: &TuneArgs) -> Result<Vec<Vec<Setting>>, String> {
    let mut knobs = args.set.clone();
    if knobs.is_empty() {
        knobs = candidates(args.goal).iter().map(|candidate| candidate.parse()).collect::<Result<_, _>>()?;
        let is_open = args.goal == Goal::Throughput && args.profile == profile::BALANCED;
        knobs.extend(is_open.then(|| Knob(vec![vec![Setting::new("profile", "high-throughput")]])));
    }
    let mut effective = Vec::new();
    for candidate in knobs.into_iter().flat_map(|knob| knob.0) {
        match settings::why_no_effect(&args.profile, &candidate, args.spawn) {
            Ok(None) => effective.push(candidate),
            Ok(Some(why)) => note(&format!("skipping {}, which has no effect: {why}", name(&candidate))),
            Err(why) => return Err(format!("a node would refuse {}: {why}", name(&candidate))),
        }
    }
    Some(effective)
        .filter(|all| !all.is_empty())
        .ok_or_else(|| "no setting is left to try: name others with --set".into())
}

/// Trials on real nodes, against the clock.
struct OnNodes<'a> {
    nodes: &'a Nodes,
    trial: &'a Trial,
    profile: &'a str,
    began: Instant,
    time: Duration,
    longest: Duration,
    trials: u32,
    /// How many trials there will be in all, if that is known.
    planned: Option<usize>,
}

impl Bench for OnNodes<'_> {
    fn measure(&mut self, settings: &[Setting]) -> Result<Figures, String> {
        let began = Instant::now();
        let figures = self.trial.run(self.nodes, &config(self.profile, settings));
        self.longest = self.longest.max(began.elapsed());
        self.trials += 1;
        let name = if settings.is_empty() { self.profile.to_owned() } else { name(settings) };
        let name = match self.planned {
            Some(planned) => format!("trial {} of {planned}: {name}", self.trials),
            None => name,
        };
        note(&match &figures {
            Ok(figures) => {
                format!(
                    "{name}: {} ({})",
                    units::short(self.trial.goal.own(figures)),
                    self.trial.goal.figure()
                )
            }
            Err(why) => format!("{name}: {why}"),
        });
        figures
    }

    fn has_time(&self, share: f64) -> bool {
        (self.began.elapsed() + self.longest).as_secs_f64() <= self.time.as_secs_f64() * share
    }

    fn trials_left(&self, share: f64) -> usize {
        if self.trials == 0 {
            return usize::MAX;
        }
        let elapsed = self.began.elapsed().as_secs_f64();
        ((self.time.as_secs_f64() * share - elapsed) / (elapsed / f64::from(self.trials))) as usize
    }
}

/// Searches, shows what was found, and writes the file if there is a confirmed gain.
///
/// # Errors
/// The search cannot begin, the baseline fails, or the time is too short to judge any setting.
pub fn tune(args: &TuneArgs) -> Result<ExitCode, Failure> {
    let (began, goal, output) = (Instant::now(), args.goal, &args.output);
    // A file that cannot be written is refused before the search, not after it.
    create(output, "").map_err(Failure::Usage)?;
    let _ = fs::remove_file(output);
    let bisects = goal == Goal::Failover && args.set.is_empty();
    let settings = if bisects { Vec::new() } else { settings(args).map_err(Failure::Usage)? };
    let cluster = Cluster::new(args.spawn, args.rtt).map_err(Failure::Usage)?;
    if goal == Goal::Failover && cluster.members == 1 {
        return Err(Failure::Usage("--goal failover needs --spawn 3".to_owned()));
    }
    let trial = args.trials.prepare(goal, args.connections, args.batch, cluster)?;
    let (nodes, _stop_all) = nodes::supervised(args.trials.node_binary.as_deref(), None)?;
    if bisects {
        let time = args.trials.trial.max(args.time / failover::TRIALS_PER_TIME);
        return failover::tune(args, &trial.lasting(time), &nodes);
    }
    let (profile, time) = (args.profile.as_str(), args.time);
    let mut bench = OnNodes {
        nodes: &nodes,
        trial: &trial,
        profile,
        began,
        time,
        longest: Duration::ZERO,
        trials: 0,
        planned: None,
    };
    let found = search::search(goal, settings, args.rounds.into(), &mut bench)
        .map_err(|why| Failure::Failed(format!("the baseline {profile} failed: {why}")))?;

    let confirmed =
        found.together.as_ref().and_then(|all| Some((all, all.gain(goal).filter(|gain| gain.is_real())?)));
    let write = |(all, gain): (&Candidate, Gain)| {
        let comment = format!(
            "Change of {}: {}, in {} rounds.",
            goal.figure(),
            goal.change(gain).text(),
            all.rounds.len()
        );
        write_profile(args, &comment, &all.settings)
    };
    let wrote = confirmed.map(write).transpose()?;
    let is_judged = |candidate: &Candidate| candidate.gain(goal).is_some();
    let is_open = |candidate: &Candidate| !is_judged(candidate) && candidate.failure.is_none();
    let best = found.best(goal).filter(|_| confirmed.is_none());
    if args.trials.json {
        let tried: Vec<Json> = found.tried.iter().map(|candidate| document(goal, candidate)).collect();
        let document = json!({
            "command": "tune", "members": cluster.members, "rtt_us": cluster.round_trip.as_micros() as u64, "profile": profile, "figures": goal.figures(), "tried": tried,
            "together": found.together.as_ref().map(|all| document(goal, all)),
            "best_so_far": best.map(|(best, gain)| json!({"settings": name(&best.settings), "gain": gain})),
            "written": confirmed.map(|_| output.display().to_string()),
        });
        print(&document.to_string())?;
    } else {
        let verdict = match wrote {
            Some(wrote) => wrote,
            None if !found.tried.iter().any(is_judged)
                || found.tried.iter().chain(&found.together).any(is_open) =>
            {
                let best = best.map_or_else(String::new, |(best, gain)| {
                    let change = goal.change(Gain { mean: gain, low: gain, high: gain }).mean * 100.0;
                    format!("\nbest so far, not confirmed: {} ({change:+.0}%)", name(&best.settings))
                });
                format!("no advice: not every setting finished {ROUNDS_MIN} rounds; raise --time{best}")
            }
            None => format!("no gain above the noise was confirmed: keep the profile {profile}"),
        };
        let tried = Vec::from_iter(found.tried.iter().map(|candidate| &candidate.settings[..]));
        print_result(&format!("{}\n{verdict}", table(goal, &found)), profile, &tried)?;
    }
    if !found.tried.iter().chain(&found.together).any(is_judged) {
        return Err(Failure::Failed(format!(
            "no setting finished {ROUNDS_MIN} rounds, and a trial takes up to {}: raise --time to {}s or more, or try fewer with --set",
            units::seconds(bench.longest.as_secs_f64()),
            (bench.longest * (found.tried.len() as u32 + 8)).as_secs() + 1
        )));
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes the baseline with these settings, and says how to use the file.
fn write_profile(args: &TuneArgs, comment: &str, winners: &[Setting]) -> Result<String, Failure> {
    let (text, others) = settings::as_profile(&args.profile, winners).map_err(Failure::Failed)?;
    create(&args.output, &format!("# By scribe-loadgen tune. {comment}\n{text}")).map_err(Failure::Failed)?;
    let file = args.output.display();
    let name = if profile::is_file(&file.to_string()) { file.to_string() } else { format!("./{file}") };
    let wrote = match others.is_empty() {
        true if settings::can_reload(&args.profile, winners) => {
            format!(
                "wrote {file}: name it as `profile` in each member's configuration, and run `scribe reload`"
            )
        }
        true => format!("wrote {file}: restart each member with --profile {name}"),
        false => format!(
            "wrote {file}. A profile cannot hold {}, so merge the file into each member's configuration, and restart",
            others.join(", ")
        ),
    };
    Ok(wrote)
}

/// Prints a result that compares these candidates with a baseline, and then for which ledgers and disks it does not hold.
fn print_result(text: &str, baseline: &str, candidates: &[&[Setting]]) -> Result<(), Failure> {
    let of_segments =
        candidates.iter().filter_map(|candidate| settings::new_ledger_warning(baseline, candidate));
    let warnings: BTreeSet<String> = of_segments.chain(scratch::warning()).collect();
    print(&warnings.iter().fold(text.trim_end().to_owned(), |text, warning| format!("{text}\n{warning}")))
}

fn create(path: &Path, text: &str) -> Result<(), String> {
    File::create_new(path)
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(|error| format!("--output {}: {error}; name a new file", path.display()))
}

fn document(goal: Goal, candidate: &Candidate) -> Json {
    let gain = candidate.gain(goal);
    let (own, baseline): (Vec<Figures>, Vec<Figures>) = candidate.rounds.iter().copied().unzip();
    json!({
        "settings": name(&candidate.settings), "gain": gain.map(|gain| gain.mean),
        "gain_interval": gain.map(|gain| [gain.low, gain.high]), "above_noise": gain.is_some_and(Gain::is_real),
        "rounds": own, "baseline_rounds": baseline, "failure": candidate.failure,
        "dropped_for_time": candidate.is_dropped, "in_memory": scratch::warning().is_some(),
    })
}

fn table(goal: Goal, found: &Found) -> String {
    let row = |title: String, candidate: &Candidate| {
        let gain = match candidate.gain(goal) {
            Some(gain) => goal.change(gain).text(),
            None if candidate.failure.is_some() => "failed".to_owned(),
            None if candidate.is_dropped => "dropped for time".to_owned(),
            None => "too few rounds".to_owned(),
        };
        let rounds = candidate.rounds.iter();
        let own = spread_text(rounds.clone().map(|(own, _)| goal.own(own)));
        vec![
            title,
            rounds.len().to_string(),
            own,
            spread_text(rounds.map(|(_, baseline)| goal.own(baseline))),
            gain,
        ]
    };
    let tried = found.tried.iter().map(|candidate| row(name(&candidate.settings), candidate));
    let together = found.together.iter().map(|all| row("the winners together".to_owned(), all));
    let head = ["setting", "rounds", goal.figure(), "baseline", "change (95% interval)"];
    Grid { title: String::new(), head: head.map(str::to_owned).into(), rows: tried.chain(together).collect() }
        .text("")
}

#[cfg(test)]
mod tests {
    use base::config::{file::bytes_layer, layers::Origin};
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn every_goal_has_knobs_that_make_a_file_for_the_node() {
        for &goal in Goal::value_variants() {
            for candidate in candidates(goal) {
                let text = config("low-disk", &candidate.parse::<Knob>().unwrap().0[0]);
                let layer = bytes_layer(text.as_bytes(), |_| Origin::Default).unwrap();
                assert_eq!(layer.profile(), Some("low-disk"));
            }
        }
    }
}
