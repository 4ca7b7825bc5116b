//! What the command line means: arguments become a [`Plan`], or a message that says what does not go together.

mod about;
mod events;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::{Map, Value as Json};

use self::about::about;
pub use self::events::{SMALL_FILE_WARNING, events};
use crate::{
    args::{
        BulkArgs, CasArgs, Command, Common, Consistency, Footprint, GetArgs, MixedArgs, PutArgs, Reading,
        Reads, Truthful, Values, Writing,
    },
    commands::sweep::Search,
    engine::{
        http::Target,
        peer,
        run::{
            Http, LAST_ANSWERS, Limit, Plan, Protocol, Workload,
            pacing::{Arrivals, Pace},
        },
        searches::Query,
        workload::{
            Records,
            keys::{Keys, Order},
            requests::{self, Format},
            values,
        },
    },
    measure::{judge::Thresholds, process},
};

/// Bytes of one bulk request: the server's default limit.
const BULK_BYTES_MAX: usize = 128 << 20;
const KEY_SPACE_DEFAULT: u64 = 1_000_000;
const CAS_KEY_SPACE_DEFAULT: u64 = 10_000;
const DURATION_DEFAULT: Duration = Duration::from_secs(10);
/// How long a drill goes on after its fault.
const RECOVERY_DEFAULT: Duration = Duration::from_secs(10);
const STEP_DEFAULT: Duration = Duration::from_secs(3);
const STREAMS_DEFAULT: u16 = 16;
/// An open loop has connections for answers this slow, so that a distant or slow server does not queue requests here.
const LATENCY_MIN: Duration = Duration::from_secs(1);

/// What is to be done.
#[derive(Clone, Debug)]
pub struct Task {
    pub plan: Plan,
    /// Write every key first.
    pub fill: bool,
    /// Read everything back afterwards.
    pub verify: bool,
    /// Count afterwards whether everything is there.
    pub counted: bool,
    /// Measure afterwards what the records take on disk.
    pub storage: bool,
    /// Wait afterwards until the buffers are empty, for the lasting rate.
    pub lasting: bool,
    pub sweep: Option<Search>,
    /// What runs beside it in a fleet.
    pub quiet_senders: Option<Box<Task>>,
    /// The search that is sent beside it.
    pub query: Option<Query>,
    pub thresholds: Thresholds,
    pub json: bool,
    /// Where to write a page about it.
    pub report: Option<PathBuf>,
    /// Say nothing while it runs, unless on a terminal.
    pub quiet: bool,
    /// The plan in words, in the order in which it is shown.
    pub about: Map<String, Json>,
}

/// What a workload's command is to do.
///
/// # Errors
/// When its arguments do not go together, or it is no workload.
pub fn task_of(command: &Command) -> Result<Task, String> {
    match command {
        Command::Put(args) => put(args),
        Command::Bulk(args) => bulk(args),
        Command::Events(args) => events(args),
        Command::Get(args) => get(args),
        Command::Mixed(args) => mixed(args),
        Command::Cas(args) => cas(args),
        Command::Peer(args) => peer::command::task_of(args),
        Command::Embedded(_)
        | Command::Load(_)
        | Command::Verify(_)
        | Command::Check(_)
        | Command::Compare(_)
        | Command::Merge(_)
        | Command::Tune(_)
        | Command::Profiles(_) => Err("this command is not a server workload".to_owned()),
    }
}

/// What the workloads have besides [`Common`].
struct Parts<'a> {
    name: &'static str,
    workload: Workload,
    values: &'a Values,
    reads: Option<&'a Reads>,
    truthful: Option<&'a Truthful>,
    fill: bool,
}

impl<'a> Parts<'a> {
    const fn writing(
        name: &'static str,
        workload: Workload,
        Writing { values, truthful }: &'a Writing,
    ) -> Self {
        Self { name, workload, values, reads: None, truthful: Some(truthful), fill: false }
    }

    const fn reading(
        name: &'static str,
        workload: Workload,
        Reading { values, reads, fill }: &'a Reading,
    ) -> Self {
        Self { name, workload, values, reads: Some(reads), truthful: None, fill: fill.fill }
    }
}

fn put(args: &PutArgs) -> Result<Task, String> {
    task(&args.common, &Parts::writing("put", Workload::Put, &args.writing))
}

fn get(args: &GetArgs) -> Result<Task, String> {
    if args.common.leader_aware {
        return Err("--leader-aware is for writes: any node answers reads itself".to_owned());
    }
    task(&args.common, &Parts::reading("get", Workload::Get, &args.reading))
}

fn mixed(args: &MixedArgs) -> Result<Task, String> {
    let parts = Parts::reading("mixed", Workload::Mixed { read_ratio: args.read_ratio }, &args.reading);
    task(&args.common, &Parts { truthful: Some(&args.truthful), ..parts })
}

fn cas(args: &CasArgs) -> Result<Task, String> {
    let workload = Workload::Cas { create_only: args.create_only };
    task(&args.common, &Parts::writing("cas", workload, &args.writing))
}

fn bulk(args: &BulkArgs) -> Result<Task, String> {
    let (common, records) = (&args.common, u64::from(args.batch));
    let workload = Workload::Bulk { records, format: args.format.unwrap_or(Format::Binary) };
    let parts = Parts::writing("bulk", workload, &args.writing);
    let mut task = batch_task(common, parts, args.file.as_deref())?;
    add_footprint(&mut task, &args.footprint)?;
    if let Some(batches) = args.append {
        if common.protocol != Protocol::Grpc {
            return Err("--append needs --protocol grpc".to_owned());
        }
        task.plan.workload = Workload::Bulk { records: records * u64::from(batches), format: Format::Binary };
        task.plan.append_batch = Some(records);
        task.about.insert("append".to_owned(), batches.into());
    }
    Ok(task)
}

/// A task of bulk requests, which are generated unless there is a file.
fn batch_task(common: &Common, parts: Parts<'_>, file: Option<&Path>) -> Result<Task, String> {
    let Some(file) = file else { return task(common, &parts) };
    if common.choice.names_a_prefix() {
        return Err("--prefix is for generated keys and cannot be used with --file".to_owned());
    }
    if common.pacing.sweep {
        return Err("--sweep needs unlimited records and cannot be used with --file".to_owned());
    }
    if common.length.count.is_some() && !common.length.warmup.is_zero() {
        return Err(
            "--file with --count measures from the first record and cannot be used with --warmup".to_owned()
        );
    }
    let again = common.length.count.is_some() || common.length.duration.is_some();
    let workload =
        Workload::File { records: parts.workload.batch(), again, records_max: common.length.count };
    let mut task = task(common, &Parts { workload, ..parts })?;
    task.plan.file = Some(file.to_owned());
    task.about.shift_remove("prefix");
    task.plan.limit = common.length.duration.map_or(Limit::File, Limit::Time);
    describe_input(&mut task, "file", file.display().to_string());
    Ok(task)
}

/// Replaces the description of generated keys and values, which the task does not send.
fn describe_input(task: &mut Task, name: &str, value: String) {
    for key in ["keys", "key_space", "key_bytes", "value_bytes"] {
        task.about.shift_remove(key);
    }
    task.about.insert(name.to_owned(), value.into());
}

fn task(common: &Common, parts: &Parts<'_>) -> Result<Task, String> {
    let workload = parts.workload;
    let records = records(common, workload, parts.values)?;
    common.spawn.validate(common.length.duration)?;
    let targets = common.urls().iter().map(|url| Target::resolve(url)).collect::<Result<Vec<_>, _>>()?;
    let is_grpc = common.protocol == Protocol::Grpc;
    if is_grpc && workload.format() != Format::Binary {
        return Err("--protocol grpc sends batches as binary frames, not as NDJSON".to_owned());
    }
    let http = match (if is_grpc { 2 } else { common.http }, common.pipeline, common.streams) {
        (2, Some(_), _) => return Err("--pipeline is for HTTP/1.1; with --http 2 use --streams".to_owned()),
        (2, None, streams) => Http::Two { streams: usize::from(streams.unwrap_or(STREAMS_DEFAULT)) },
        (_, _, Some(_)) => return Err("--streams needs --http 2; with HTTP/1.1 use --pipeline".to_owned()),
        (_, depth, None) => Http::One { depth: usize::from(depth.unwrap_or(1)) },
    };
    let pacing = &common.pacing;
    if pacing.arrivals.is_some() && pacing.rate.is_none() && !pacing.sweep {
        return Err("--arrivals needs an open loop: --rate or --sweep".to_owned());
    }
    let bounds_a_sweep = pacing.from.is_some() || pacing.to.is_some();
    if bounds_a_sweep && !pacing.sweep {
        return Err("--from and --to are for --sweep".to_owned());
    }
    let arrivals = pacing.arrivals.unwrap_or(Arrivals::Constant);
    let (batch, thresholds) =
        (matches!(workload, Workload::Bulk { .. } | Workload::File { .. }), common.output.thresholds);
    let sweep = pacing.sweep.then(|| Search::new(common, batch)).transpose()?;
    let truthful = parts.truthful;
    let verify = truthful.is_some_and(|truthful| truthful.verify);
    let journal = truthful.and_then(|truthful| truthful.journal.clone());
    if sweep.is_some() && (verify || journal.is_some()) {
        return Err("--sweep cannot be used with --verify or --journal".to_owned());
    }
    if sweep.is_some() && common.output.report.is_some() {
        return Err("--report covers a single run and cannot be used with --sweep".to_owned());
    }
    let duration = common.length.duration.unwrap_or(match common.spawn.fault {
        Some(fault) => fault.at + RECOVERY_DEFAULT,
        None if sweep.is_some() => STEP_DEFAULT,
        None => DURATION_DEFAULT,
    });
    let mut plan = Plan {
        workload,
        peer: None,
        protocol: common.protocol,
        append_batch: None,
        stream: None,
        corpus: None,
        shipper: None,
        targets,
        leader_aware: common.leader_aware,
        fails_over: common.spawn.fault.is_some(),
        drill: None,
        connections: usize::from(common.connections.unwrap_or(if batch { 4 } else { 64 })),
        threads: usize::from(common.threads),
        http,
        pace: pacing.rate.map(|rate| Pace { rate, arrivals }),
        limit: common.length.count.map_or(Limit::Time(duration), Limit::Count),
        warmup: common.length.warmup,
        timeout: common.patience.timeout,
        stall: common.patience.stall,
        last_answers: LAST_ANSWERS,
        records,
        first_write: 0,
        filled: parts.fill,
        file: None,
        read_query: Consistency::query(parts.reads.and_then(|reads| reads.consistency)).to_owned(),
        seed: common.choice.seed,
        server_pid: common.server_pid,
        keep: verify,
        journal,
    };
    if let Some(rate) = pacing.rate.filter(|_| common.connections.is_none()) {
        add_connections(&mut plan, rate, thresholds.p99_max.unwrap_or_default().max(LATENCY_MIN));
    }
    let about = about(parts.name, common, &plan);
    Ok(Task {
        plan,
        fill: parts.fill,
        verify,
        counted: false,
        storage: false,
        lasting: false,
        sweep,
        quiet_senders: None,
        query: None,
        thresholds,
        json: common.output.json,
        report: common.output.report.clone(),
        quiet: common.output.quiet,
        about,
    })
}

fn records(common: &Common, workload: Workload, values: &Values) -> Result<Records, String> {
    let order = common.choice.keys.unwrap_or(match workload {
        Workload::Get | Workload::Cas { .. } => Order::Uniform,
        _ => Order::Sequential,
    });
    let space = common.choice.key_space.or(match (workload, order) {
        (Workload::Cas { create_only: false }, _) => Some(CAS_KEY_SPACE_DEFAULT),
        (Workload::Get | Workload::Mixed { .. }, _) => Some(KEY_SPACE_DEFAULT),
        (_, Order::Uniform) => Some(common.length.count.unwrap_or(KEY_SPACE_DEFAULT)),
        (_, Order::Zipfian(_)) => Some(KEY_SPACE_DEFAULT),
        (_, Order::Sequential) => None,
    });
    let keys = Keys::new(common.choice.key_bytes, space, order, common.choice.seed)?
        .after(common.choice.prefix())?;
    let text = matches!(workload, Workload::Bulk { format: Format::Ndjson, .. });
    let records = Records { keys, values: values::Values::new(common.choice.seed, values.value_bytes, text) };
    if let Workload::Bulk { records: batch, format } = workload {
        let longest = values::Sizes { min: values.value_bytes.max, ..values.value_bytes };
        let at_most = Records { values: values::Values::new(0, longest, text), ..records.clone() };
        let bytes = requests::batch_bytes(&at_most, format, 0, batch);
        if bytes > BULK_BYTES_MAX {
            return Err(format!(
                "--batch: one request would have {bytes} bytes, the limit is {BULK_BYTES_MAX}"
            ));
        }
    }
    Ok(records)
}

/// Adds connections until they carry `rate` requests a second that each take `latency`, within what one process can well open.
/// Returns whether it added any.
pub fn add_connections(plan: &mut Plan, rate: f64, latency: Duration) -> bool {
    let each = (plan.slots() / plan.connections) as f64;
    let wanted = (rate / each * latency.as_secs_f64()).ceil().min(512.0) as usize;
    let adds =
        wanted > plan.connections && process::allow_open_files(crate::files_for(plan, wanted)).is_none();
    if adds {
        plan.connections = wanted;
    }
    adds
}

/// The plan that writes every key of another once, so that its reads find something.
pub fn filling(plan: &Plan) -> Plan {
    let keys = &plan.records.keys;
    let longest = plan.records.values.sizes.max + keys.key_bytes() + 8;
    let records = (BULK_BYTES_MAX / 32 / longest).clamp(1, 4096) as u64;
    let mut records_of_all = plan.records.clone();
    records_of_all.keys = keys.in_sequence();
    Plan {
        workload: Workload::Bulk { records, format: Format::Binary },
        connections: 4,
        http: if plan.peer.is_some() { plan.http } else { Http::One { depth: 1 } },
        pace: None,
        limit: Limit::Count(keys.space()),
        warmup: Duration::ZERO,
        records: records_of_all,
        keep: false,
        journal: None,
        ..plan.clone()
    }
}

fn add_footprint(task: &mut Task, footprint: &Footprint) -> Result<(), String> {
    (task.storage, task.lasting) = (footprint.storage, footprint.storage || footprint.lasting);
    // The seal has to follow all of the run's writes.
    if task.lasting {
        task.plan.last_answers = task.plan.timeout;
    }
    if task.lasting && task.plan.fails_over {
        return Err("--lasting and --storage measure one member and cannot be used with --fault".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests;
