//! `scribe-loadgen`: puts load on Scribe Ledger nodes and says what they bore, loads files into them, and
//! checks that what they acknowledged is there.
//!
//! `args` is what can be asked for, and `commands` carries it out. `engine` sends the load and reads it back, `measure`
//! observes what it costs, `nodes` starts nodes for an experiment, and `report` shows the results.
//! The program shares the machine's cores with the server it measures, so it speaks raw HTTP and runs on one
//! thread by default.

mod args;
mod commands;
mod engine;
mod measure;
mod nodes;
mod report;
mod signals;

use std::{
    fmt,
    io::{self, Write},
    path::Path,
    process::ExitCode,
};

use clap::Parser;

use crate::{
    args::{Cli, Command, EmbeddedArgs, EventsArgs, Output},
    commands::{check, compare, consent, embedded, file_commands, merge, tune, workload},
    engine::{
        credentials, event_file, ledger,
        observe::Observer,
        phases::{carry_out, count, fill_keys},
        plan::{self, Task},
        run::Plan,
    },
    measure::{machine::Machine, measured::Measured, process},
    report::{Page, progress::Bar},
    signals::Signal,
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const URL_DEFAULT: &str = "http://127.0.0.1:8001";

/// Open files beside the connections: a runtime and a timer of each thread, and the rest with some to spare.
const FILES_OF_A_THREAD: usize = 4;
const OTHER_FILES: usize = 24;

/// Why the program ends without having done what it was asked.
enum Failure {
    /// Exit code 2: nothing was sent.
    Usage(String),
    /// Exit code 1.
    Failed(String),
    /// Somebody asked for its end.
    Interrupted(Signal, &'static str),
}

impl Failure {
    const fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => 2,
            Self::Failed(_) => 1,
            Self::Interrupted(signal, _) => signal.exit_code(),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Usage(why) | Self::Failed(why) => f.write_str(why),
            Self::Interrupted(signal, what) => write!(f, "interrupted by {signal}: {what}"),
        }
    }
}

/// One line on standard error, for a person who watches.
fn note(message: &str) {
    let _ = writeln!(io::stderr().lock(), "scribe-loadgen: {message}");
}

/// Writes to standard output. A reader that went away has seen enough.
fn print(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{}", text.trim_end()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Failure::Failed(format!("failed to write the output: {error}")))
        }
        _ => Ok(()),
    }
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    event_file::ENCODING.get_or_init(|| cli.encoding);
    if let Err(why) = credentials::find(cli.api_key_file.as_deref(), &cli.tls) {
        note(&why);
        return ExitCode::from(Failure::Usage(why).exit_code());
    }
    let measures = !matches!(
        cli.command,
        Command::Verify(_)
            | Command::Compare(_)
            | Command::Merge(_)
            | Command::Events(EventsArgs { print: true, .. })
    );
    if cfg!(debug_assertions) && measures {
        note("this is an unoptimized build, unfit for measurements: build with --release");
    }
    let outcome = match cli.command {
        Command::Load(args) => file_commands::load(args),
        Command::Verify(args) => match args.journal.clone() {
            Some(journal) => file_commands::verify_journal(&journal, args),
            None => file_commands::verify(args),
        },
        Command::Check(args) => check::check(&args),
        Command::Compare(args) => compare::compare(&args),
        Command::Merge(args) => merge::merge(&args),
        Command::Tune(args) => tune::tune(&args),
        Command::Profiles(args) => tune::profiles::compare(&args),
        Command::Embedded(args) => run_embedded(&args),
        Command::Events(args) if args.print => workload::print_events(&args),
        command => workload::perform(&command),
    };
    outcome.unwrap_or_else(|failure| {
        note(&failure.to_string());
        ExitCode::from(failure.exit_code())
    })
}

/// How many files a run with so many connections opens.
fn files_for(plan: &Plan, connections: usize) -> u64 {
    (connections + plan.threads * FILES_OF_A_THREAD + OTHER_FILES) as u64
}

/// Makes sure that the connections can be opened, and that all servers are of one ledger.
fn prepare(plan: &Plan) -> Result<(), Failure> {
    let (Plan { targets, timeout, connections, .. }, files) = (plan, files_for(plan, plan.connections));
    if let Some(allowed) = process::allow_open_files(files) {
        return Err(Failure::Usage(format!(
            "--connections {connections} needs {files} open files, {allowed} are allowed: raise the limit (ulimit -n)"
        )));
    }
    match &plan.peer {
        None => {
            block_on(async { ledger::agree(targets, None, *timeout).await.map_err(Failure::Usage) }).map(drop)
        }
        // Whoever cannot be reached, or does not want us, says so now.
        Some(_) => count(plan).map(drop),
    }
}

/// Whether the run is good: it kept its thresholds, and nothing that was acknowledged is lost or wrong.
fn exit_code(measured: &Measured, failure: Option<Failure>) -> Result<ExitCode, Failure> {
    let answered = measured.reads.is_some() || measured.writes.is_some() || measured.precondition_failed > 0;
    let broken = matches!(&measured.truth, Some(Ok(truth)) if !truth.holds());
    match failure {
        Some(failure @ Failure::Interrupted(..)) if broken => {
            note(&failure.to_string());
            Ok(ExitCode::FAILURE)
        }
        Some(failure) => Err(failure),
        None if measured.nothing_written() => {
            Err(Failure::Failed("in the measured time, not one write was acknowledged".to_owned()))
        }
        None if !measured.missed.is_empty() => {
            Err(Failure::Failed(format!("missed: {}", measured.missed.join("; "))))
        }
        None if answered && !broken => Ok(ExitCode::SUCCESS),
        None => Ok(ExitCode::FAILURE),
    }
}

/// Runs a workload in this process and shows what it measured.
fn run_embedded(args: &EmbeddedArgs) -> Result<ExitCode, Failure> {
    let plan = embedded::Plan::of(args).map_err(Failure::Usage)?;
    if !args.yes
        && let Some(harm) = plan.harm().map_err(Failure::Failed)?
    {
        consent::insist(&harm)?;
    }
    let Output { json, report, quiet, thresholds } = &args.output;
    let mut measured = embedded::run(&plan, &mut Bar::new(*quiet || *json)).map_err(Failure::Failed)?;
    measured.missed = thresholds.misses(&measured);
    show(report.as_deref(), *json, &measured)?;
    exit_code(&measured, None)
}

/// A workload told in the words of the command line.
enum Understood {
    OfServers(Box<Task>),
    Embedded(Box<embedded::Plan>),
}

fn understood(arguments: &[String]) -> Result<Understood, String> {
    let arguments = std::iter::once("scribe-loadgen").chain(arguments.iter().map(String::as_str));
    Ok(match Cli::try_parse_from(arguments).map_err(|error| error.to_string())?.command {
        Command::Embedded(args) => Understood::Embedded(Box::new(embedded::Plan::of(&args)?)),
        of_servers => Understood::OfServers(Box::new(plan::task_of(&of_servers)?)),
    })
}

/// What such a workload measures.
fn measured_by(arguments: &[String], observer: &mut dyn Observer) -> Result<Measured, String> {
    match understood(arguments)? {
        Understood::Embedded(plan) => embedded::run(&plan, observer),
        Understood::OfServers(task) => measured_of(&task, observer),
    }
}

/// What a task measures, unless it ends before its time.
fn measured_of(task: &Task, observer: &mut dyn Observer) -> Result<Measured, String> {
    let outcome = (if task.fill { fill_keys(task) } else { Ok(()) }).and_then(|()| carry_out(task, observer));
    match outcome {
        Ok((measured, None)) => Ok(measured),
        Ok((_, Some(failure))) | Err(failure) => Err(failure.to_string()),
    }
}

/// Prints a run's report, and writes its page.
fn show(report: Option<&Path>, as_json: bool, measured: &Measured) -> Result<(), Failure> {
    show_on(&Machine::this(), report, as_json, measured)
}

/// The same for a run on another machine.
fn show_on(
    machine: &Machine,
    report: Option<&Path>,
    as_json: bool,
    measured: &Measured,
) -> Result<(), Failure> {
    if as_json {
        print(&report::json(measured, machine).to_string())?;
    } else {
        print(&report::table(measured, machine))?;
    }
    let Some(path) = report else { return Ok(()) };
    report::write_page(path, &Page::of_run(measured, machine).html()).map_err(Failure::Failed)
}

fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::Failed(format!("failed to start the async runtime: {error}")))?;
    runtime.block_on(work)
}
