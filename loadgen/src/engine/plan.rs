//! What the command line means: arguments become a [`Plan`], or a message that says what does not go together.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Once},
    time::Duration,
};

use serde_json::{Map, Value as Json};

use crate::{
    args::{
        BulkArgs, CasArgs, Command, Common, Consistency, EventsArgs, Footprint, GetArgs, MixedArgs, PutArgs,
        Reading, Reads, Truthful, Values, Writing,
    },
    commands::sweep::Search,
    engine::{
        corpus::{Corpus, Input},
        fleet,
        http::Target,
        peer,
        run::{
            Http, LAST_ANSWERS, Limit, Plan, Protocol, Workload,
            pacing::{Arrivals, Pace},
        },
        searches::Query,
        shipper::Shipper,
        workload::{
            Records,
            events::Shape,
            forms::Form,
            keys::{Keys, Order},
            requests::{self, Format},
            values,
        },
    },
    measure::{judge::Thresholds, process},
    note,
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
/// Repeats of a smaller file lie within a compressor's reach.
const SMALL_FILE_BYTES: usize = 4 << 20;
pub const SMALL_FILE_WARNING: &str = "the file has less than 4 MiB and is sent repeatedly. Repeats compress far better than real \
     events, so bytes, CPU time and rates are too good: use a larger sample";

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

/// Prepares the events, which takes a moment.
pub fn events(args: &EventsArgs) -> Result<Task, String> {
    let common = &args.common;
    if common.protocol == Protocol::Grpc {
        return Err("events are sent over HTTP: leave out --protocol grpc".to_owned());
    }
    if common.choice.keys.is_some() || common.choice.key_space.is_some() {
        return Err("the ledger assigns the keys of events: leave out --keys and --key-space".to_owned());
    }
    if common.choice.names_a_prefix() && !args.input.keyed {
        return Err("--prefix is for generated keys: events go to their --stream".to_owned());
    }
    let parts = Parts {
        name: "events",
        workload: Workload::Bulk { records: args.batch.into(), format: Format::Ndjson },
        values: &Values { value_bytes: values::Sizes { min: 0, max: 0 } },
        reads: None,
        truthful: Some(&Truthful { journal: None, verify: args.verify }),
        fill: false,
    };
    let shape = args.input.shape.or((args.fleet && args.input.file.is_none()).then_some(Shape::Audit));
    let (input, length) = (&Input { shape, ..args.input.clone() }, &common.length);
    let corpus = Corpus::prepare(input, common.choice.seed, length.count.unwrap_or(u64::MAX))?;
    let corpus = corpus.map(|corpus| corpus.with_key_prefix(common.choice.prefix()));
    let mut task = batch_task(common, parts, input.file.as_deref().filter(|_| corpus.is_none()))?;
    if let Some(corpus) = corpus {
        let bytes = corpus.body_bytes(0, length.count.unwrap_or(u64::MAX).min(args.batch.into()));
        if bytes > BULK_BYTES_MAX {
            return Err(format!(
                "--batch: one request would have {bytes} bytes, the limit is {BULK_BYTES_MAX}"
            ));
        }
        if input.file.is_some() && length.count.is_none() && length.duration.is_none() && task.sweep.is_none()
        {
            task.plan.limit = Limit::Count(corpus.lines());
        }
        let is_repeated = !matches!(task.plan.limit, Limit::Count(count) if count <= corpus.lines());
        if input.file.is_some()
            && is_repeated
            && !args.print
            && corpus.body_bytes(0, corpus.lines()) < SMALL_FILE_BYTES
        {
            static WARNED: Once = Once::new();
            WARNED.call_once(|| note(&format!("warning: {SMALL_FILE_WARNING}")));
            task.about.insert("small_file_repeated".to_owned(), true.into());
        }
        task.plan.corpus = Some(Arc::new(corpus));
    }
    if args.form != Form::Ndjson {
        let corpus =
            task.plan.corpus.clone().ok_or("--form holds at most 1 GiB in memory; use a part of the file")?;
        let batch = length.count.unwrap_or(u64::MAX).min(args.batch.into());
        task.plan.shipper = Some(Arc::new(Shipper::prepare(args.form, &args.stream, corpus, batch)?));
        let name = clap::ValueEnum::to_possible_value(&args.form);
        task.about.extend(name.map(|name| ("form".to_owned(), name.get_name().into())));
    }
    match &input.file {
        Some(file) => describe_input(&mut task, "file", file.display().to_string()),
        None => describe_input(
            &mut task,
            "shape",
            format!("{:?}", input.shape.unwrap_or_default()).to_lowercase(),
        ),
    }
    if input.keyed {
        task.about.insert("keyed".to_owned(), true.into());
    } else {
        task.plan.stream = Some(args.stream.clone());
        task.about.shift_remove("prefix");
        task.about.insert("stream".to_owned(), args.stream.to_string().into());
    }
    add_footprint(&mut task, &args.footprint)?;
    if args.fleet {
        task.plan.connections = common.connections.map_or(fleet::BUSY_SENDERS, usize::from);
        task.about.insert("connections".to_owned(), task.plan.connections.into());
        task.about.insert("fleet".to_owned(), true.into());
        task.quiet_senders = Some(Box::new(fleet::quiet_senders(&task)?));
    }
    if let Some(query) = args.searches.query() {
        if task.sweep.is_some() {
            return Err(
                "--query cannot be used with --sweep: check --url finds the highest rate beside a query"
                    .to_owned(),
            );
        }
        task.about.extend([
            ("query".to_owned(), query.text.as_str().into()),
            ("query_rate".to_owned(), query.rate.into()),
        ]);
        task.query = Some(query);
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

fn about(name: &str, common: &Common, plan: &Plan) -> Map<String, Json> {
    let mut about = Map::new();
    let mut say = |key: &str, value: Json| _ = about.insert(key.to_owned(), value);
    say("command", name.into());
    say("url", common.urls().join(",").into());
    let spawn = &common.spawn;
    let of_spawn = [
        ("spawn", spawn.members.map(Json::from)),
        ("profile", spawn.profile.clone().map(Json::from)),
        ("rtt_us", spawn.rtt.map(|rtt| Json::from(rtt.as_micros() as u64))),
        ("fault", spawn.fault.map(|fault| Json::from(fault.to_string()))),
    ];
    for (key, value) in of_spawn.into_iter().filter_map(|(key, value)| Some((key, value?))) {
        say(key, value);
    }
    if plan.leader_aware {
        say("leader_aware", true.into());
    }
    say("connections", plan.connections.into());
    say("threads", plan.threads.into());
    if plan.protocol == Protocol::Grpc {
        say("protocol", "grpc".into());
    }
    match plan.http {
        Http::One { depth: 1 } => say("http", "1.1".into()),
        Http::One { depth } => {
            say("http", "1.1".into());
            say("pipeline", depth.into());
        }
        Http::Two { streams } => {
            say("http", "2".into());
            say("streams", streams.into());
        }
    }
    match plan.pace {
        None => say("loop", "closed".into()),
        Some(pace) => {
            say("loop", "open".into());
            say("rate", pace.rate.into());
            let arrivals = if pace.arrivals == Arrivals::Poisson { "poisson" } else { "constant" };
            say("arrivals", arrivals.into());
        }
    }
    if !plan.warmup.is_zero() {
        say("warmup_secs", plan.warmup.as_secs_f64().into());
    }
    say("keys", plan.records.keys.order().to_string().into());
    say("key_space", plan.records.keys.space().into());
    if !plan.records.keys.prefix().is_empty() {
        say("prefix", plan.records.keys.prefix().into());
    }
    say("key_bytes", common.choice.key_bytes.into());
    let sizes = plan.records.values.sizes;
    say("value_bytes", if sizes.min == sizes.max { sizes.min.into() } else { sizes.to_string().into() });
    match plan.workload {
        Workload::Bulk { records, format } => {
            say("batch", records.into());
            say("format", if format == Format::Ndjson { "ndjson" } else { "binary" }.into());
        }
        Workload::File { records, .. } => say("batch", records.into()),
        Workload::Mixed { read_ratio } => say("read_ratio", read_ratio.into()),
        Workload::Cas { create_only } => say("create_only", create_only.into()),
        Workload::Put | Workload::Get => {}
    }
    if !plan.read_query.is_empty() {
        say("consistency", plan.read_query.trim_start_matches("?consistency=").into());
    }
    say("seed", plan.seed.into());
    if let Some(journal) = &plan.journal {
        say("journal", journal.display().to_string().into());
    }
    about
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
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::Cli;

    fn task_of(arguments: &str) -> Result<Task, String> {
        let arguments = std::iter::once("scribe-loadgen").chain(arguments.split(' '));
        super::task_of(&Cli::try_parse_from(arguments).map_err(|error| error.to_string())?.command)
    }

    #[test]
    fn plans_have_their_defaults() {
        let bulk = task_of("bulk --count 10 --keys uniform").unwrap().plan;
        assert_eq!((bulk.connections, bulk.limit, bulk.records.keys.space()), (4, Limit::Count(10), 10));
        let get = task_of("get --consistency lease").unwrap().plan;
        assert_eq!((get.connections, get.records.keys.space()), (64, KEY_SPACE_DEFAULT));
        assert_eq!(get.records.keys.order(), Order::Uniform);
        let lease = "?consistency=lease";
        assert_eq!((get.read_query.as_str(), get.limit), (lease, Limit::Time(DURATION_DEFAULT)));
        let connections = |words| task_of(words).unwrap().plan.connections;
        assert_eq!(
            ["bulk --rate 42", "bulk --rate 1", "bulk --rate 42 --connections 2"].map(connections),
            [42, 4, 2]
        );
        let sweep = task_of("put --sweep").unwrap();
        assert_eq!(sweep.plan.limit, Limit::Time(STEP_DEFAULT));
        let file = task_of("bulk --file f").unwrap().plan;
        assert_eq!(file.limit, Limit::File);
        assert!(matches!(file.workload, Workload::File { again: false, .. }));
        let file = task_of("bulk --file f --count 7").unwrap().plan;
        assert!(matches!(file.workload, Workload::File { again: true, records_max: Some(7), .. }));
        let two =
            task_of("put --url http://127.0.0.1:1,http://127.0.0.1:2 --url http://127.0.0.1:3").unwrap();
        assert_eq!(two.plan.targets.len(), 3);
    }

    #[test]
    fn a_drill_outlasts_its_fault_and_has_no_server_before_its_own() {
        let plan = task_of("put --spawn 3 --fault pause-leader@10s").unwrap().plan;
        assert_eq!((plan.limit, plan.targets.len()), (Limit::Time(Duration::from_secs(20)), 0));
    }

    #[test]
    fn generated_keys_have_a_prefix_unless_it_is_empty() {
        let prefix = |words| task_of(words).unwrap().about.get("prefix").cloned();
        for words in ["put", "bulk", "get", "mixed", "cas", "events --keyed --count 1"] {
            assert_eq!(prefix(words), Some("loadgen-".into()), "{words}");
        }
        assert_eq!(["put --prefix=", "events --count 1", "bulk --file f"].map(prefix), [None, None, None]);
        let mut body = Vec::new();
        task_of("events --keyed --count 1").unwrap().plan.corpus.unwrap().body(0, 1, &mut body);
        assert!(body.starts_with(br#"{"key":"loadgen-0/00000000""#));
    }

    #[test]
    fn a_fleet_has_a_quiet_sender_for_four_busy_ones() {
        let shape = |plan: &Plan| (plan.connections, plan.workload.batch(), plan.limit);
        let fleet = task_of("events --fleet --count 800").unwrap();
        assert_eq!(
            (shape(&fleet.plan), fleet.about["shape"].as_str()),
            ((64, 100, Limit::Count(800)), Some("audit"))
        );
        assert_eq!(shape(&fleet.quiet_senders.unwrap().plan), (16, 1, Limit::Count(2)));
        let quiet =
            task_of("events --fleet --count 9 --connections 8 --batch 3 --rate 40").unwrap().quiet_senders;
        let quiet = quiet.unwrap().plan;
        assert_eq!((shape(&quiet), quiet.pace.unwrap().rate), ((2, 1, Limit::Count(1)), 10.0));
    }

    #[test]
    fn what_does_not_go_together_is_said() {
        for (bad, part) in [
            ("put --value-bytes 99999999999", "64 MiB"),
            ("put --url ftp://h", "ftp"),
            ("bulk --batch 4000000", "--batch"),
            ("put --key-bytes 0", "--key-bytes"),
            ("put --pipeline 2 --http 2", "--streams"),
            ("put --prefix a?b", "letters"),
            ("put --prefix ab --key-bytes 1023", "1024"),
            ("events --prefix a", "--stream"),
            ("put --spawn 3 --url http://127.0.0.1:1", "--url"),
            ("put --fault kill-leader@1s --url http://127.0.0.1:1", "--url"),
            ("put --profile low-disk", "--spawn"),
            ("put --spawn 1 --rtt 5ms", "--spawn 3"),
            ("put --spawn 2 --fault kill-leader@1s", "--spawn 3"),
            ("put --spawn 3 --fault kill-leader", "kill-leader@TIME"),
            ("put --spawn 3 --fault kill-leader@5s --duration 5", "--duration"),
            ("put --spawn 3 --fault kill-leader@5s --sweep", "--sweep"),
            ("bulk --spawn 3 --fault kill-leader@5s --lasting", "--fault"),
            ("put --streams 2", "--http 2"),
            ("put --arrivals poisson", "--rate"),
            ("put --sweep --verify", "--sweep"),
            ("put --sweep --report x.html", "--report"),
            ("put --sweep --from 10 --to 5", "--to"),
            ("put --sweep --rate 5", "--rate"),
            ("put --from 5", "--sweep"),
            ("put --failed-max 101", "percentage"),
            ("events --query {} --sweep", "check --url"),
            ("put --count 5 --duration 5", "--duration"),
            ("put --rate 0", "requests a second"),
            ("put --http 3", "3"),
            ("bulk --file f --sweep", "--file"),
            ("bulk --file f --format ndjson", "--format"),
            ("bulk --file f --count 5 --warmup 1", "--warmup"),
            ("events --keyed --verify", "--verify"),
            ("events --values", "--file"),
            ("events --form loki --keyed", "--keyed"),
            ("events --form event-list --shape text --count 1", "only JSON"),
            ("bulk --storage --warmup 1", "--warmup"),
            ("get --leader-aware", "any node"),
            ("get --journal j", "--journal"),
            ("mixed --read-ratio 1.5", "0 to 1"),
        ] {
            let why = task_of(bad).err().unwrap_or_else(|| panic!("{bad} was taken"));
            assert!(why.contains(part), "{bad}: {why}");
        }
    }

    #[test]
    fn filling_writes_every_key_once_whatever_the_order() {
        let task = task_of("get --keys zipfian --key-space 100 --fill").unwrap();
        let plan = filling(&task.plan);
        assert_eq!((plan.limit, plan.records.keys.of_write(99)), (Limit::Count(100), 99));
    }
}
