//! `scribe-loadgen check --url`: does a running cluster take so many events a second, and if not, what is its limit?
//!
//! This file offers a load and judges it. `members` reads the nodes' metrics, `limit` names the limit, `capacity` searches for the
//! highest rate, and `verdict` shows the result.

mod backlog;
mod capacity;
mod footprint;
mod limit;
mod members;
mod verdict;

use std::{path::Path, process::ExitCode, sync::mpsc, thread, time::Duration};

use clap::Args;
use input::events::StreamName;
use types::plural::counted;

use self::{
    footprint::Footprint,
    limit::Offer,
    members::{Members, NodeLoad, Watched},
    verdict::Verdict,
};
use crate::{
    Failure, Understood,
    args::text::{percent, rate, size, time},
    commands::consent,
    engine::{
        observe::Observer,
        other_data::OWN_PREFIX,
        plan::{self, Task},
        run::{
            Limit,
            pacing::{Arrivals, Pace},
        },
        searches::QueryArgs,
    },
    measure::{judge::Thresholds, measured::Measured},
    note, print,
    report::{self, progress::Bar, units},
};

const STREAM_DEFAULT: &str = "loadgen-check";
const DURATION_DEFAULT: Duration = Duration::from_secs(30);
const P99_MAX_DEFAULT: Duration = Duration::from_secs(1);
/// Without `--batch` there are so many requests a second, until they have the most events.
const REQUESTS_PER_SEC: f64 = 50.0;
const BATCH_MAX: f64 = 1_000.0;
/// Connections suffice for answers this slow at least, so that a missed p99 does not also lower the rate.
const LATENCY_MIN: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub struct NeedArgs {
    /// Check the running cluster at these URLs instead of starting nodes. The test events remain in its ledger.
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["targets", "spawn", "profile", "quick", "only", "count", "node_binary"])]
    #[arg(help_heading = "Options for a running cluster")]
    url: Vec<String>,
    /// Required throughput, in events per second [default: search for the capacity, which saturates the cluster].
    #[arg(long, value_name = "N", requires = "url", value_parser = events_per_sec)]
    #[arg(help_heading = "Options for a running cluster")]
    events_per_sec: Option<f64>,
    /// Highest acceptable p99 latency, such as 250ms [default: 1s].
    #[arg(long, value_name = "TIME", requires = "url", value_parser = time)]
    #[arg(help_heading = "Options for a running cluster")]
    p99_max: Option<Duration>,
    /// Highest acceptable percentage of failed requests [default: 0].
    #[arg(long, value_name = "PERCENT", requires = "url", value_parser = percent)]
    #[arg(help_heading = "Options for a running cluster")]
    failed_max: Option<f64>,
    /// The most that the search for the capacity may store on a member [default: a tenth of the free disk].
    #[arg(long, value_name = "SIZE", requires = "url", conflicts_with = "events_per_sec", value_parser = size)]
    #[arg(help_heading = "Options for a running cluster")]
    store_max: Option<u64>,
    /// Do not ask before searching for the capacity, or before writing to a ledger that has other data.
    #[arg(long, requires = "url", help_heading = "Options for a running cluster")]
    yes: bool,
    /// Send the events of this file, repeatedly, instead of generated JSON events of 400 bytes.
    #[arg(long, value_name = "PATH", requires = "url")]
    #[arg(help_heading = "Options for a running cluster")]
    file: Option<String>,
    /// The stream to append to; its name must start with `loadgen` [default: loadgen-check].
    #[arg(long, value_name = "NAME", requires = "url", value_parser = own_stream)]
    #[arg(help_heading = "Options for a running cluster")]
    stream: Option<StreamName>,
    /// Duration of the test, or of the run that confirms the capacity [default: 30s].
    #[arg(long, value_name = "TIME", requires = "url", value_parser = time)]
    #[arg(help_heading = "Options for a running cluster")]
    duration: Option<Duration>,
    /// Events in one request [default: a fiftieth of the rate, at most 1000; 1000 without a rate].
    #[arg(long, requires = "url", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    #[arg(help_heading = "Options for a running cluster")]
    batch: Option<u32>,
    /// Connections [default: as many as the rate needs, at most 512].
    #[arg(long, requires = "url", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(help_heading = "Options for a running cluster")]
    connections: Option<u16>,
    /// Number of load generator threads [default: 1].
    #[arg(long, requires = "url", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(help_heading = "Options for a running cluster")]
    threads: Option<u16>,
    #[command(flatten)]
    searches: QueryArgs,
}

impl NeedArgs {
    /// Whether a running cluster is to be judged. clap does not insist on `--url` beside a flag that conflicts with it.
    pub const fn is_asked_for(&self) -> bool {
        !self.url.is_empty()
            || self.events_per_sec.is_some()
            || self.p99_max.is_some()
            || self.file.is_some()
            || self.stream.is_some()
            || self.duration.is_some()
            || self.batch.is_some()
            || self.connections.is_some()
            || self.threads.is_some()
            || self.failed_max.is_some()
            || self.store_max.is_some()
            || self.yes
            || self.searches.query.is_some()
    }
}

fn events_per_sec(text: &str) -> Result<f64, String> {
    rate(text)
        .ok()
        .filter(|rate| *rate >= 1.0)
        .ok_or_else(|| "expected events a second, 1 to 100000000".into())
}

fn own_stream(text: &str) -> Result<StreamName, String> {
    if !text.starts_with(OWN_PREFIX) {
        return Err(format!(
            "expected a name that begins with {OWN_PREFIX}: check writes to no other stream"
        ));
    }
    text.parse::<StreamName>().map_err(|error| error.to_string())
}

/// What the operator asks for.
#[derive(Clone, Copy)]
pub struct Need {
    events_per_sec: f64,
    p99_max: Duration,
    duration: Duration,
}

/// The load without its rate, which [`offer`] sets.
fn task(args: &NeedArgs, duration: Duration, stream: &str) -> Result<Task, String> {
    let by_rate =
        args.events_per_sec.map_or(BATCH_MAX, |rate| (rate / REQUESTS_PER_SEC).clamp(1.0, BATCH_MAX));
    let batch = args.batch.unwrap_or(by_rate as u32);
    if args.events_per_sec.is_some_and(|rate| rate * duration.as_secs_f64() < f64::from(batch)) {
        return Err(format!(
            "--batch {batch} exceeds the run's total number of events: lower it, or raise --duration"
        ));
    }
    let mut words = vec![
        "events".to_owned(),
        format!("--url={}", args.url.join(",")),
        format!("--stream={stream}"),
        format!("--batch={batch}"),
        "--rate=1".to_owned(),
        format!("--connections={}", args.connections.unwrap_or(4)),
        format!("--threads={}", args.threads.unwrap_or(1)),
        format!("--duration={}ms", duration.as_millis().max(1)),
    ];
    words.extend(args.file.iter().map(|file| format!("--file={file}")));
    words.extend(args.searches.query.iter().map(|query| format!("--query={query}")));
    words.extend(args.searches.query_rate.iter().map(|rate| format!("--query-rate={rate}")));
    let Understood::OfServers(task) = crate::understood(&words)? else {
        unreachable!("the words begin with events")
    };
    Ok(*task)
}

/// Says whether the cluster takes the rate, or which rate it takes.
///
/// # Errors
/// The load cannot be prepared, or the cluster cannot be reached.
pub fn check(args: &NeedArgs, as_json: bool, page: Option<&Path>) -> Result<ExitCode, Failure> {
    if args.url.is_empty() {
        return Err(Failure::Usage(
            "to check a running cluster, pass --url, without the flags for built-in targets".to_owned(),
        ));
    }
    let (p99_max, duration) =
        (args.p99_max.unwrap_or(P99_MAX_DEFAULT), args.duration.unwrap_or(DURATION_DEFAULT));
    let stream = args.stream.as_ref().map_or_else(|| STREAM_DEFAULT.to_owned(), ToString::to_string);
    let task = task(args, duration, &stream).map_err(Failure::Usage)?;
    page.map(report::try_page).transpose().map_err(Failure::Usage)?;
    if let Some(events_per_sec) = args.events_per_sec {
        if !args.yes {
            consent::before_writes(&task.plan)?;
        }
        note(&format!(
            "writing {} to the stream {stream} at {}, and to no other; the events stay until retention removes them",
            counted(units::count((events_per_sec * duration.as_secs_f64()) as u64), "event"),
            args.url.join(", ")
        ));
    }
    crate::prepare(&task.plan)?;
    if let Some(query) = &task.query {
        query.try_once(&task.plan)?;
    }
    let members = Members::find(&task.plan.targets);
    let mut verdict = match args.events_per_sec {
        None => capacity::find(args, &task, &members, p99_max, &stream)?,
        Some(events_per_sec) => {
            let (mut footprint, need) =
                (Footprint::begin(&task.plan, &members), Need { events_per_sec, p99_max, duration });
            let verdict = offer(args, &task, need, &members, &mut Bar::new(as_json))?;
            footprint.update(&members, verdict.measured.records() as f64);
            Verdict { footprint: Some(footprint), ..verdict }
        }
    };
    if let Some(interrupted) = verdict.interrupted.take() {
        crate::show(page, as_json, &verdict.measured)?;
        return Err(interrupted);
    }
    verdict.measured.missed = verdict.miss.iter().cloned().collect();
    print(&if as_json { verdict.json().to_string() } else { verdict.text() })?;
    if let Some(path) = page {
        report::write_page(path, &verdict.html()).map_err(Failure::Failed)?;
    }
    Ok(if verdict.miss.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Offers one load, and judges it.
fn offer(
    args: &NeedArgs,
    task: &Task,
    need: Need,
    members: &Members,
    observer: &mut dyn Observer,
) -> Result<Verdict, Failure> {
    let mut task = task.clone();
    let (rate, plan) = (need.events_per_sec / task.plan.workload.batch() as f64, &mut task.plan);
    (plan.pace, plan.limit) = (Some(Pace { rate, arrivals: Arrivals::Constant }), Limit::Time(need.duration));
    plan.allow_latency(need.p99_max);
    if args.connections.is_none() {
        // More connections than the run has requests would carry nothing.
        plan::add_connections(plan, rate, need.p99_max.max(LATENCY_MIN).min(need.duration));
    }
    task.about
        .extend([("rate".to_owned(), rate.into()), ("connections".to_owned(), plan.connections.into())]);
    let (ran, Watched { loads, absent }) = thread::scope(|scope| {
        let (before, (ended, has_ended)) = (members.read(), mpsc::channel::<()>());
        let watch = scope.spawn(move || members.watch(before, need.duration, &has_ended));
        let ran = crate::engine::phases::carry_out(&task, observer);
        drop(ended);
        (ran, watch.join().unwrap_or_default())
    });
    let (measured, failure) = ran?;
    let absence = members::absence(&absent);
    let miss = failure
        .as_ref()
        .map(ToString::to_string)
        .or_else(|| Some(format!("{}, so the run says nothing about the whole cluster", absence.as_ref()?)))
        .or_else(|| miss(need, args.failed_max, &measured))
        .or_else(|| leaders_backlog(&loads))
        .or_else(|| {
            limit::by_archive(&loads)
                .map(|_| "the archive cannot keep this rate up, so the disks will fill".to_owned())
        });
    let unread = members.unread(&loads);
    let limit = miss.is_some().then(|| {
        let offer = Offer::of(&task.plan, &measured, need.p99_max, members.is_rate_limited());
        limit::name(&offer.lacking(absence, unread.len()), &loads)
    });
    let interrupted = failure.filter(|failure| matches!(failure, Failure::Interrupted(..)));
    Ok(Verdict { need, measured, loads, unread, miss, limit, interrupted, footprint: None, capacity: None })
}

/// Why the need is not met, if it is not.
fn miss(need: Need, failed_max: Option<f64>, measured: &Measured) -> Option<String> {
    let thresholds = Thresholds { p99_max: Some(need.p99_max), failed_max: Some(failed_max.unwrap_or(0.0)) };
    let unreachable = || measured.most_frequent_failure().filter(|_| failed_max.is_none());
    let miss = thresholds.misses(measured).into_iter().next().or_else(unreachable);
    miss.or_else(|| (measured.records() == 0).then(|| "nothing was acknowledged".to_owned()))
        .or_else(|| measured.falls_behind(need.duration).then(|| "the latency kept growing".to_owned()))
}

/// A leader with fast followers answers quickly until its memory is full, which a short run may not reach.
fn leaders_backlog(loads: &[NodeLoad]) -> Option<String> {
    let backlog = loads.iter().find(|load| load.is_leader)?.backlog()?;
    Some(format!("the leader cannot keep this rate up: {backlog}"))
}
