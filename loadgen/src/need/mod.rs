//! `scribe-loadgen check --url`: does a running cluster take so many events a second, and if not, what is its limit?
//!
//! This file offers the load and prints the verdict. `members` reads the nodes' metrics, and `limit` names the limit.

mod backlog;
mod limit;
mod members;

use std::{path::Path, process::ExitCode, sync::mpsc, thread, time::Duration};

use clap::Args;
use input::events::StreamName;
use proof::plural::counted;
use serde_json::json;

use self::{
    limit::{Limit, Offer},
    members::{Members, NodeLoad},
};
use crate::{
    Failure, Machine, Understood,
    args::text::{rate, time},
    measured::Measured,
    note,
    plan::{self, Task},
    print,
    progress::Bar,
    report::{self, Grid, Page, units},
};

const STREAM_PREFIX: &str = "loadgen";
const STREAM_DEFAULT: &str = "loadgen-check";
const DURATION_DEFAULT: Duration = Duration::from_secs(30);
/// Without `--batch` there are so many requests a second, until they have the most events.
const REQUESTS_PER_SEC: f64 = 50.0;
const BATCH_MAX: f64 = 1_000.0;
/// Connections suffice for answers this slow at least, so that a missed p99 does not also lower the rate.
const LATENCY_MIN: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub struct NeedArgs {
    /// Check the running cluster at these URLs instead of starting nodes. The test events remain in its ledger.
    #[arg(long, value_name = "URL", value_delimiter = ',', requires_all = ["events_per_sec", "p99_max"])]
    #[arg(conflicts_with_all = ["targets", "spawn", "profile", "quick", "only", "count", "node_binary"])]
    #[arg(help_heading = "Options for a running cluster")]
    url: Vec<String>,
    /// Required throughput, in events per second.
    #[arg(long, value_name = "N", requires = "url", value_parser = events_per_sec)]
    #[arg(help_heading = "Options for a running cluster")]
    events_per_sec: Option<f64>,
    /// Highest acceptable p99 latency, such as 250ms.
    #[arg(long, value_name = "TIME", requires = "url", value_parser = time)]
    #[arg(help_heading = "Options for a running cluster")]
    p99_max: Option<Duration>,
    /// Send the events of this file, repeatedly, instead of generated JSON events of 400 bytes.
    #[arg(long, value_name = "PATH", requires = "url")]
    #[arg(help_heading = "Options for a running cluster")]
    file: Option<String>,
    /// The stream to append to; its name must start with `loadgen` [default: loadgen-check].
    #[arg(long, value_name = "NAME", requires = "url", value_parser = own_stream)]
    #[arg(help_heading = "Options for a running cluster")]
    stream: Option<StreamName>,
    /// Duration of the test [default: 30s].
    #[arg(long, value_name = "TIME", requires = "url", value_parser = time)]
    #[arg(help_heading = "Options for a running cluster")]
    duration: Option<Duration>,
    /// Events in one request [default: a fiftieth of the rate, at most 1000].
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
    }
}

fn events_per_sec(text: &str) -> Result<f64, String> {
    rate(text)
        .ok()
        .filter(|rate| *rate >= 1.0)
        .ok_or_else(|| "expected events a second, 1 to 100000000".into())
}

fn own_stream(text: &str) -> Result<StreamName, String> {
    if !text.starts_with(STREAM_PREFIX) {
        return Err(format!(
            "expected a name that begins with {STREAM_PREFIX}: check writes to no other stream"
        ));
    }
    text.parse::<StreamName>().map_err(|error| error.to_string())
}

/// What the operator asks for.
#[derive(Clone, Copy)]
struct Need {
    events_per_sec: f64,
    p99_max: Duration,
    duration: Duration,
}

fn task(args: &NeedArgs, need: Need, stream: &str) -> Result<Task, String> {
    let by_rate = (need.events_per_sec / REQUESTS_PER_SEC).clamp(1.0, BATCH_MAX) as u32;
    let batch = args.batch.unwrap_or(by_rate);
    let rate = need.events_per_sec / f64::from(batch);
    if rate * need.duration.as_secs_f64() < 1.0 {
        return Err(format!(
            "--batch {batch} exceeds the run's total number of events: lower it, or raise --duration"
        ));
    }
    let connections = args
        .connections
        .map_or_else(|| plan::connections_for(rate, need.p99_max.max(LATENCY_MIN)), usize::from);
    let mut words = vec![
        "events".to_owned(),
        format!("--url={}", args.url.join(",")),
        format!("--stream={stream}"),
        format!("--batch={batch}"),
        format!("--rate={rate}"),
        format!("--connections={connections}"),
        format!("--threads={}", args.threads.unwrap_or(1)),
        format!("--duration={}ms", need.duration.as_millis().max(1)),
    ];
    words.extend(args.file.iter().map(|file| format!("--file={file}")));
    let Understood::OfServers(mut task) = crate::understood(&words)? else {
        unreachable!("the words begin with events")
    };
    task.plan.allow_latency(need.p99_max);
    Ok(*task)
}

/// Offers the load, and says whether the cluster took it.
///
/// # Errors
/// The load cannot be prepared, or the cluster cannot be reached.
pub fn check(args: &NeedArgs, as_json: bool, page: Option<&Path>) -> Result<ExitCode, Failure> {
    let Some((events_per_sec, p99_max)) =
        args.events_per_sec.zip(args.p99_max).filter(|_| !args.url.is_empty())
    else {
        return Err(Failure::Usage("to check a running cluster, pass --url, --events-per-sec and --p99-max, without the flags for built-in targets".to_owned()));
    };
    let need = Need { events_per_sec, p99_max, duration: args.duration.unwrap_or(DURATION_DEFAULT) };
    let stream = args.stream.as_ref().map_or_else(|| STREAM_DEFAULT.to_owned(), ToString::to_string);
    let task = task(args, need, &stream).map_err(Failure::Usage)?;
    page.map(report::try_page).transpose().map_err(Failure::Usage)?;
    note(&format!(
        "writing {} to the stream {stream} at {}, and to no other; the events stay until retention removes them",
        counted(units::count((events_per_sec * need.duration.as_secs_f64()) as u64), "event"),
        args.url.join(", ")
    ));
    crate::prepare(&task.plan)?;
    let members = Members::find(&task.plan.targets);
    let (ran, loads) = thread::scope(|scope| {
        let (before, (ended, has_ended)) = (members.read(), mpsc::channel::<()>());
        let members = &members;
        let watch = scope.spawn(move || members.watch(before, need.duration, &has_ended));
        let ran = crate::carry_out(&task, &mut Bar::new(as_json));
        drop(ended);
        (ran, watch.join().unwrap_or_default())
    });
    let (measured, failure) = ran?;
    if let Some(interrupted @ Failure::Interrupted(..)) = failure {
        crate::show(page, as_json, &measured)?;
        return Err(interrupted);
    }
    members.unread(&loads).iter().for_each(|warning| note(warning));
    let miss = failure
        .map(|why| why.to_string())
        .or_else(|| miss(need, &measured))
        .or_else(|| leaders_backlog(&loads))
        .or_else(|| {
            limit::by_archive(&loads)
                .map(|_| "the archive cannot keep this rate up, so the disks will fill".to_owned())
        });
    let limit = miss
        .is_some()
        .then(|| limit::name(&Offer::of(&task.plan, &measured, p99_max, members.is_rate_limited()), &loads));
    let verdict = Verdict { need, measured, loads, miss, limit };
    print(&if as_json { verdict.json() } else { verdict.text() })?;
    if let Some(path) = page {
        let page = Page::of_run(&verdict.measured, &Machine::this()).html();
        report::write_page(path, &page).map_err(Failure::Failed)?;
    }
    Ok(if verdict.miss.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Why the need is not met, if it is not.
fn miss(need: Need, measured: &Measured) -> Option<String> {
    let p99 = measured.latency_at(0.99);
    if measured.not_sent > 0 && measured.not_sent == measured.failed() {
        Some(format!(
            "the run ended with {} still waiting to be sent",
            counted(units::count(measured.not_sent), "request")
        ))
    } else if let Some(why) = measured.most_frequent_failure() {
        Some(format!("{}, the most frequent: {why}", counted(units::count(measured.failed()), "failure")))
    } else if measured.records() == 0 {
        Some("nothing was acknowledged".to_owned())
    } else if p99 > need.p99_max {
        Some(format!("p99 is {}", units::seconds(p99.as_secs_f64())))
    } else {
        measured.falls_behind(need.duration).then(|| "the latency kept growing".to_owned())
    }
}

/// A leader with fast followers answers quickly until its memory is full, which a short run may not reach.
fn leaders_backlog(loads: &[NodeLoad]) -> Option<String> {
    let backlog = loads.iter().find(|load| load.is_leader)?.backlog()?;
    Some(format!("the leader cannot keep this rate up: {backlog}"))
}

struct Verdict {
    need: Need,
    measured: Measured,
    loads: Vec<NodeLoad>,
    miss: Option<String>,
    limit: Option<Limit>,
}

impl Verdict {
    fn text(&self) -> String {
        let Self { need, measured, .. } = self;
        let time = |time: Duration| units::seconds(time.as_secs_f64());
        let mut lines = vec![
            format!(
                "need     {} events/s, p99 at most {}",
                units::rate(need.events_per_sec),
                time(need.p99_max)
            ),
            format!(
                "taken    {} events/s, p50 {}, p99 {}",
                units::rate(measured.per_sec(measured.records())),
                time(measured.latency_at(0.5)),
                time(measured.latency_at(0.99))
            ),
        ];
        if !self.loads.is_empty() {
            let rows = self.loads.iter().map(NodeLoad::row).collect();
            let grid = Grid { title: String::new(), head: NodeLoad::HEAD.map(str::to_owned).into(), rows };
            lines.push(format!("\n{}", grid.text("")));
        }
        let warnings = members::warnings(&self.loads);
        lines.push(match &self.miss {
            None if warnings.is_empty() => "verdict  reached".to_owned(),
            None => "verdict  reached, with warnings".to_owned(),
            Some(why) => format!("verdict  MISSED: {why}"),
        });
        if let Some(Limit { part, evidence, advice }) = &self.limit {
            lines.push(format!("limit    {}: {evidence}\nadvice   {advice}", part.name()));
        }
        lines.extend(warnings.iter().map(|warning| format!("warning  {warning}")));
        lines.join("\n")
    }

    /// The run's own document, so that `compare` reads it, with the verdict.
    fn json(&self) -> String {
        let mut document = report::json(&self.measured, &Machine::this());
        document["command"] = "check".into();
        document["events_per_sec"] = self.need.events_per_sec.into();
        document["p99_max_us"] = (self.need.p99_max.as_micros() as u64).into();
        document["verdict"] = if self.miss.is_none() { "reached" } else { "missed" }.into();
        document["why"] = json!(self.miss);
        document["limit"] = json!(self.limit.as_ref().map(|limit| limit.part.name().to_lowercase()));
        document["evidence"] = json!(self.limit.as_ref().map(|limit| &limit.evidence));
        document["advice"] = json!(self.limit.as_ref().map(|limit| limit.advice));
        document["warnings"] = json!(members::warnings(&self.loads));
        document["nodes"] = json!(self.loads);
        document.to_string()
    }
}
