//! One measurement: a fresh node with some configuration, a load of events, and the figures that a goal cares about.

use std::{thread, time::Duration};

use clap::{Parser, ValueEnum};
use types::plural::counted;

use super::elections;
use crate::{
    args::{Cli, Command, spawn::RTT_NEEDS_MEMBERS},
    engine::{
        corpus::Input,
        http::Target,
        observe::Silent,
        plan::{self, Task},
        run::Limit,
    },
    measure::{
        measured::Measured,
        statistics::{Gain, spread},
    },
    nodes::{Node, Nodes, faults},
    report::units,
};

/// Lines of a file that trials use.
const LINES_MAX: u64 = 500_000;
/// A new node is warmed up by loads of at least this length, until two in a row have about the same rate.
const WARMUP: Duration = Duration::from_millis(250);
const STEADY: f64 = 1.25;
const WARMUPS_MAX: usize = 6;
/// A trial lasts at least so many times as long as a request does.
const LATENCIES_MIN: u32 = 3;
/// Input of a trial of disk: a few segments.
const DISK_INPUT_BYTES: u64 = 96 << 20;
/// Input of a trial of memory: enough to fill the default caches.
const MEMORY_INPUT_BYTES: u64 = 512 << 20;

/// What is to get better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Goal {
    /// Records written per second, until they are sealed.
    Throughput,
    /// Median latency of single writes during a bulk load.
    Latency,
    /// Bytes stored per record in segments, index and archive.
    Disk,
    /// The node's peak memory under the load.
    Memory,
    /// How long writes wait when the leader fails, without needless elections under the load.
    Failover,
}

impl Goal {
    /// What a trial reports.
    pub const fn figures(self) -> [&'static str; 4] {
        const LASTING: &str = "lasting records/s";
        match self {
            Self::Throughput => ["records/s", "p99 ms", "peak MiB", LASTING],
            Self::Latency => {
                ["single writes, p50 ms", "single writes, p99 ms", "records/s of the load", LASTING]
            }
            Self::Disk => ["bytes kept a record", "with the log", "records/s", LASTING],
            Self::Memory => ["peak MiB", "records/s", "p99 ms", LASTING],
            Self::Failover => ["ms after the leader hangs", "ms after it dies", "records/s", "p99 ms"],
        }
    }

    /// The goal's own one among the figures, or among their names.
    pub const fn own<T: Copy>(self, figures: &[T; 4]) -> T {
        figures[if matches!(self, Self::Throughput) { 3 } else { 0 }]
    }

    /// The name of the goal's own figure.
    pub const fn figure(self) -> &'static str {
        self.own(&self.figures())
    }

    /// A gain as the change of the goal's own figure.
    pub fn change(self, gain: Gain) -> Gain {
        if self == Self::Throughput { gain } else { gain.of_cost() }
    }

    /// How many times better the goal's own figure is than the baseline's.
    pub fn ratio(self, figures: &Figures, baseline: &Figures) -> f64 {
        let ratio = self.own(figures) / self.own(baseline);
        if self == Self::Throughput { ratio } else { ratio.recip() }
    }
}

/// The values of [`Goal::figures`].
pub type Figures = [f64; 4];

/// A median with the range of its values.
pub fn spread_text(values: impl Iterator<Item = f64>) -> String {
    spread(values).map_or_else(String::new, |spread| {
        let [median, least, greatest] = spread.map(units::short);
        format!("{median} ({least} to {greatest})")
    })
}

/// The load of a trial.
pub struct Load<'a> {
    pub input: &'a Input,
    pub connections: u16,
    pub batch: u32,
    /// The least length of a trial of throughput or latency.
    pub time: Duration,
    /// Records of a trial of disk or memory, which are chosen by their size otherwise.
    pub count: Option<u64>,
    pub cluster: Cluster,
}

/// The nodes of a trial.
#[derive(Clone, Copy, Debug)]
pub struct Cluster {
    pub members: u16,
    pub round_trip: Duration,
}

impl Cluster {
    /// What `--spawn` and `--rtt` ask for.
    pub fn new(members: u16, rtt: Option<Duration>) -> Result<Self, String> {
        match rtt {
            Some(_) if members == 1 => Err(RTT_NEEDS_MEMBERS.to_owned()),
            _ => Ok(Self { members, round_trip: rtt.unwrap_or_default() }),
        }
    }
}

/// A workload that is prepared once and run on many nodes.
pub struct Trial {
    pub goal: Goal,
    cluster: Cluster,
    load: Task,
    singles: Task,
}

impl Trial {
    /// Prepares the load.
    ///
    /// # Errors
    /// The input cannot be read or sent.
    pub fn new(goal: Goal, load: &Load<'_>) -> Result<Self, String> {
        let Load { connections, batch, .. } = load;
        let lines = load.count.unwrap_or(LINES_MAX).min(LINES_MAX);
        let words = format!("events --connections {connections} --batch {batch} --count {lines}");
        let Command::Events(mut args) = command(&words)? else { unreachable!("the words begin with events") };
        args.input = load.input.clone();
        let (mut task, mut singles) =
            (plan::events(&args)?, plan::task_of(&command("put --connections 1 --prefix=")?)?);
        let corpus = task.plan.corpus.as_ref().ok_or("--file: the lines take more than 1 GiB; use fewer")?;
        let line_bytes = corpus.body_bytes(0, corpus.lines()) as u64 / corpus.lines();
        let count = |bytes: u64| Limit::Count(load.count.unwrap_or(bytes.div_ceil(line_bytes)));
        task.plan.limit = match goal {
            Goal::Throughput | Goal::Latency | Goal::Failover => Limit::Time(load.time),
            Goal::Disk => count(DISK_INPUT_BYTES),
            Goal::Memory => count(MEMORY_INPUT_BYTES),
        };
        (task.storage, task.lasting) = (goal == Goal::Disk, goal != Goal::Failover);
        for plan in [&mut task.plan, &mut singles.plan] {
            plan.last_answers = plan.timeout;
        }
        Ok(Self { goal, cluster: load.cluster, load: task, singles })
    }

    /// The same with a load of this length.
    pub const fn lasting(mut self, time: Duration) -> Self {
        self.load.plan.limit = Limit::Time(time);
        self
    }

    /// Loads fresh nodes that have this configuration file.
    ///
    /// # Errors
    /// As [`Trial::run`], or the load has caused an election.
    pub fn keeps_leader(&self, nodes: &Nodes, config: &str) -> Result<(), String> {
        let group = self.start(nodes, config)?;
        let loaded = self.load_without_election(&group);
        nodes.discard(&group).and(loaded).map(drop)
    }

    /// Measures fresh nodes that have this configuration file.
    ///
    /// # Errors
    /// A node does not start or ends by itself, or a request fails.
    pub fn run(&self, nodes: &Nodes, config: &str) -> Result<Figures, String> {
        let group = self.start(nodes, config)?;
        if self.goal != Goal::Failover {
            let figures = faults::leader(&group).and_then(|leader| self.measure(leader));
            return nodes.discard(&group).and(figures);
        }
        let figures = self.load_without_election(&group).and_then(|load| {
            let [hangs, dies] = elections::failover_ms(&group)?;
            Ok([hangs, dies, load.per_sec(load.records()), load.latency_at(0.99).as_secs_f64() * 1e3])
        });
        // One member was killed on purpose.
        drop(nodes.discard(&group));
        figures
    }

    fn start(&self, nodes: &Nodes, config: &str) -> Result<Vec<Node>, String> {
        nodes.start_cluster(self.cluster.members, Some(config), self.cluster.round_trip)
    }

    fn load_without_election(&self, group: &[Node]) -> Result<Measured, String> {
        let (leader, before) = (faults::leader(group)?, elections::count(group)?);
        let load = run(&self.load, self.load.plan.limit, leader);
        match elections::count(group)?.saturating_sub(before) {
            0 => load,
            count => Err(format!("the load caused {}", counted(count, "election"))),
        }
    }

    /// Loads the node until its rate is steady, and returns how long a request then takes. Each load ends with a seal.
    fn warm_up(&self, node: &Node, time: Duration) -> Result<Duration, String> {
        let (mut rate, mut latency) = (0.0, Duration::ZERO);
        for _ in 0..WARMUPS_MAX {
            let measured = run(&self.load, Limit::Time(WARMUP.min(time)), node)?;
            let before = std::mem::replace(&mut rate, measured.per_sec(measured.records()));
            latency = measured.latency_at(0.9);
            if rate.max(before) < STEADY * rate.min(before) {
                break;
            }
        }
        Ok(latency)
    }

    fn measure(&self, node: &Node) -> Result<Figures, String> {
        let limit = match self.load.plan.limit {
            Limit::Time(time) => Limit::Time(time.max(self.warm_up(node, time)? * LATENCIES_MIN)),
            limit => limit,
        };
        let (load, singles) = thread::scope(|scope| {
            let singles =
                (self.goal == Goal::Latency).then(|| scope.spawn(|| run(&self.singles, limit, node)));
            let load = run(&self.load, limit, node);
            let panicked = |_| Err("the thread of single writes panicked".to_owned());
            (load, singles.map(|singles| singles.join().unwrap_or_else(panicked)).transpose())
        });
        figures(self.goal, &load?, singles?.as_ref()).ok_or_else(|| {
            "nothing was acknowledged, or the node's resource usage is not available in /proc".to_owned()
        })
    }
}

fn figures(goal: Goal, load: &Measured, singles: Option<&Measured>) -> Option<Figures> {
    let ms = |run: &Measured, quantile| {
        Some(run.writes.as_ref()?.latency_us.value_at_quantile(quantile) as f64 / 1e3)
    };
    let (rate, server) = (load.per_sec(load.records()), load.servers.first()?);
    let peak_mib = server.peak_rss_bytes.map(|bytes| bytes as f64 / f64::from(1 << 20));
    let [first, second, third] = match goal {
        Goal::Throughput => [rate, ms(load, 0.99)?, peak_mib?],
        Goal::Latency => [ms(singles?, 0.5)?, ms(singles?, 0.99)?, rate],
        Goal::Disk => [server.storage?.kept(), server.storage?.data_dir, rate],
        Goal::Memory => [peak_mib?, rate, ms(load, 0.99)?],
        Goal::Failover => return None,
    };
    Some([first, second, third, load.lasting_per_sec?])
}

/// A command without a server yet: [`run`] gives it one.
fn command(words: &str) -> Result<Command, String> {
    let line = format!("scribe-loadgen {words} --url http://127.0.0.1:1");
    Ok(Cli::try_parse_from(line.split(' ')).map_err(|error| error.to_string())?.command)
}

fn run(task: &Task, limit: Limit, node: &Node) -> Result<Measured, String> {
    let mut task = task.clone();
    task.plan.limit = limit;
    (task.plan.targets, task.plan.server_pid) = (vec![Target::resolve(&node.url)?], Some(node.pid));
    let measured = crate::measured_of(&task, &mut Silent)?;
    // A slow disk refuses what it cannot take in time. What it took is the figure.
    let is_overloaded = measured.refused.get("503 overloaded") == Some(&measured.failed());
    match measured.most_frequent_failure().filter(|_| !is_overloaded || matches!(limit, Limit::Count(_))) {
        Some(why) => Err(format!("{} failed, most with {why}", counted(measured.failed(), "request"))),
        None => Ok(measured),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_buffer_is_no_gain() {
        let run = |secs| {
            let run = Measured {
                elapsed: Duration::from_secs(secs),
                lasting_per_sec: Some(500.0),
                ..crate::report::tests::measured()
            };
            figures(Goal::Throughput, &run, None).unwrap()
        };
        assert_eq!((run(1)[0] / run(2)[0], Goal::Throughput.ratio(&run(1), &run(2))), (2.0, 1.0));
    }
}
