//! The server's program: flags and environment → configuration → [`server::run`] → an exit code.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use clap::Parser;
use scribe_ledger::{
    config::{NodeArgs, Settings, process_environment, run_config_command},
    env::{
        Env,
        real::{memory_limit, real_env},
    },
    error::{Code, Error, Result},
    logging::{self, LogWriter},
    memory::{forgo_huge_pages, release_under_pressure},
    runtime::Tasks,
    server,
    tls::NodeTls,
};

// Writes allocate in bursts on one thread and free on another. docs/internals/performance.md has the gain.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[expect(unsafe_code, reason = "the crate mimalloc does not wrap these calls")]
mod allocator {
    use std::ffi::{c_int, c_long};

    // SAFETY: as `mimalloc.h` declares them. Any thread may collect at any time; options are set before other threads
    // allocate much, and an unknown option is ignored.
    unsafe extern "C" {
        safe fn mi_collect(force: bool);
        safe fn mi_option_get(option: c_int) -> c_long;
        safe fn mi_option_set(option: c_int, value: c_long);
    }

    /// The numbers and the defaults of `mi_option_purge_delay` and `mi_option_page_full_retain` in mimalloc 3.
    const PURGE_DELAY_MS: (c_int, c_long) = (15, 1_000);
    const FULL_PAGES_KEPT: (c_int, c_long) = (36, 2);

    /// An option that an operator has set stays.
    fn set((option, default): (c_int, c_long), value: c_long) {
        if mi_option_get(option) == default {
            mi_option_set(option, value);
        }
    }

    /// Keeps no freed memory for each thread. The rest keeps the default delay: with a shorter one, an export faults its buffers
    /// in again and again.
    pub fn keep_no_reserves() {
        set(FULL_PAGES_KEPT, 0);
    }

    /// Keeps freed memory for an hour, unless [`release`] is called.
    pub fn keep_until_released() {
        set(PURGE_DELAY_MS, 3_600_000);
    }

    /// Returns freed memory to the system.
    pub fn release() {
        // mimalloc does nothing for a thread that has never allocated.
        drop(std::hint::black_box(Box::new(0u8)));
        mi_collect(true);
    }
}

/// How the process ends, for whoever starts it again or does not; `--help` says the same.
#[derive(Clone, Copy)]
#[repr(u8)]
enum Exit {
    /// The node failed: a restart may help.
    Failed = 1,
    /// A flag or a setting is wrong; nothing on disk was touched.
    Configuration = 2,
    /// The cluster has removed the node, or its id is another's: a restart does not help.
    Removed = 3,
    /// One of its tasks has panicked.
    Panicked = 4,
}

impl Exit {
    fn of(error: &Error, tasks: &Tasks) -> Self {
        match error.code() {
            _ if tasks.first_panicked().is_some() => Self::Panicked,
            Code::InvalidConfig => Self::Configuration,
            Code::Conflict => Self::Removed,
            _ => Self::Failed,
        }
    }
}

fn main() -> ExitCode {
    let args = NodeArgs::parse();
    let log = match LogWriter::start(io::stderr()) {
        Ok(log) => log,
        Err(error) => {
            // Nobody reads a closed standard error.
            let _ = writeln!(io::stderr(), "scribe-node: failed to start the logging thread: {error}");
            return ExitCode::FAILURE;
        }
    };
    let env = env();
    let ended = configure(&args).and_then(|settings| {
        let Some(settings) = settings else { return Ok(()) };
        let log_filter = logging::init(&settings.config.logging, &log)?;
        if cfg!(debug_assertions) {
            tracing::event!(
                tracing::Level::WARN,
                "this is an unoptimized build, unfit for measurements and production: build with --release"
            );
        }
        for note in settings.notes.iter().chain(&settings.profile_overrides()) {
            tracing::event!(tracing::Level::WARN, "configuration: {note}");
        }
        if settings.config.memory_limit().is_small() {
            allocator::keep_no_reserves();
            forgo_huge_pages();
        } else {
            allocator::keep_until_released();
        }
        release_under_pressure(allocator::release, settings.config.memory_release_mark())
            .map_err(|error| Error::io("starting a thread", &error))?;
        server::run(&env, &args, &settings, &log, log_filter)
    });
    let code = match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            log.write_line(format!("scribe-node: {error}\n").as_bytes());
            ExitCode::from(Exit::of(&error, &env.tasks) as u8)
        }
    };
    log.flush();
    code
}

/// This machine. In the tests' build a test can have one of the node's tasks panic, to see that the process ends then.
fn env() -> Env {
    #[cfg(feature = "simulation")]
    if let Ok(task) = std::env::var("PLANTED_PANIC") {
        return Env { tasks: Tasks::with_planted_panic(&task), ..real_env() };
    }
    real_env()
}

/// The configuration to run with, or `None` when a flag only asked to be shown something.
fn configure(args: &NodeArgs) -> Result<Option<Settings>> {
    let (environment, limit) = (process_environment()?, memory_limit());
    if args.validate_config {
        NodeTls::new(&Settings::load_within(args, environment.iter().cloned(), limit)?.config)?;
    }
    if run_config_command(args, environment.iter().cloned(), limit, &mut std::io::stdout().lock())? {
        return Ok(None);
    }
    Settings::load_within(args, environment.into_iter(), limit).map(Some)
}
