//! What a server says of itself, on its way to standard error.
//!
//! ```text
//!  whoever logs ─► queue, ≤ 4 MiB ─► the thread `log` ─► standard error
//!                    └── full ──┐        └── fails ──┐
//!                               └────────────────────┴─► the line is lost, and counted
//! ```
//!
//! A log is somebody else's to read: the reader of a pipe may be dead or asleep, the disk under a file full. None of
//! that may hold up whoever logs, or end it.

use std::{
    collections::VecDeque,
    io::{self, IsTerminal, Write},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::{Condvar, Mutex};
use tracing_subscriber::{
    EnvFilter, Registry, fmt::MakeWriter, layer::SubscriberExt, reload, util::SubscriberInitExt,
};
use types::error::{Code, Error, Result};

pub use crate::audit::{AuditEvent, audit_log};
use crate::{
    audit,
    config::{LogFormat, LoggingConfig},
};

/// Bytes of lines that wait for a slow reader.
const WAITING_BYTES_MAX: usize = 4 << 20;

/// How long the end of a process waits for the reader of its last lines.
const FLUSH_PATIENCE: Duration = Duration::from_secs(1);

/// How long a panic waits until it is written down: what comes next may end the process.
const PANIC_PATIENCE: Duration = Duration::from_millis(200);

/// The target of the line that says where a server is reached: it is shown whatever the filter is.
pub const READY: &str = "scribe_node::ready";

/// The way to the log. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LogWriter(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    /// Something waits.
    filled: Condvar,
    /// Nothing waits any more.
    emptied: Condvar,
    lost: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
struct Queue {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Whether the thread is at a line.
    is_writing: bool,
}

impl LogWriter {
    /// Writes to `sink` on a thread of its own, which lasts as long as the process.
    ///
    /// # Errors
    /// When the system has no thread left.
    pub fn start(sink: impl Write + Send + 'static) -> io::Result<Self> {
        let writer = Self(Arc::default());
        let shared = writer.0.clone();
        std::thread::Builder::new().name("log".into()).spawn(move || shared.write_all_to(sink))?;
        Ok(writer)
    }

    /// How many lines nobody will read.
    #[must_use]
    pub fn lost(&self) -> Arc<AtomicU64> {
        self.0.lost.clone()
    }

    /// Adds one line; returns at once.
    pub fn write_line(&self, line: &[u8]) {
        let mut queue = self.0.queue.lock();
        if queue.bytes + line.len() > WAITING_BYTES_MAX {
            self.0.lost.fetch_add(1, Relaxed);
            return;
        }
        queue.bytes += line.len();
        queue.lines.push_back(line.to_vec());
        self.0.filled.notify_one();
    }

    /// Waits until all is written that was said, but no longer than for a reader that reads.
    pub fn flush(&self) {
        self.flush_within(FLUSH_PATIENCE);
    }

    fn flush_within(&self, patience: Duration) {
        let mut queue = self.0.queue.lock();
        self.0.emptied.wait_while_for(
            &mut queue,
            |queue| queue.is_writing || !queue.lines.is_empty(),
            patience,
        );
    }
}

impl Shared {
    fn write_all_to(&self, mut sink: impl Write) {
        let mut told = 0;
        loop {
            let line = self.next();
            if sink.write_all(&line).and_then(|()| sink.flush()).is_err() {
                self.lost.fetch_add(1, Relaxed);
                continue;
            }
            let lost = self.lost.load(Relaxed);
            if lost > told {
                crate::warn!(lines = lost - told, "dropped log lines that could not be written");
                told = lost;
            }
        }
    }

    fn next(&self) -> Vec<u8> {
        let mut queue = self.queue.lock();
        queue.is_writing = false;
        loop {
            if let Some(line) = queue.lines.pop_front() {
                queue.bytes -= line.len();
                queue.is_writing = true;
                return line;
            }
            self.emptied.notify_all();
            self.filled.wait(&mut queue);
        }
    }
}

/// One line under way. tracing-subscriber hands each over whole.
impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.write_line(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogWriter {
    type Writer = Self;

    fn make_writer(&'a self) -> Self {
        self.clone()
    }
}

/// From here on what the process says goes to `writer`, panics among it.
///
/// # Errors
/// [`Code::InvalidConfig`] for a filter that cannot be read.
pub fn init(config: &LoggingConfig, writer: &LogWriter) -> Result<LogFilter> {
    let (filter, handle) = reload::Layer::new(LogFilter::parse(config)?);
    let filtered = tracing_subscriber::registry().with(filter);
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(io::stderr().is_terminal())
        .log_internal_errors(false)
        .with_writer(writer.clone());
    match config.format {
        LogFormat::Text => filtered.with(lines).init(),
        LogFormat::Json => filtered.with(lines.json().flatten_event(true)).init(),
    }
    // The standard hook writes to standard error itself, and waits for its reader.
    let writer = writer.clone();
    std::panic::set_hook(Box::new(move |panic| {
        let thread = std::thread::current();
        let backtrace = std::backtrace::Backtrace::capture();
        let backtrace = match backtrace.status() {
            std::backtrace::BacktraceStatus::Captured => format!("\n{backtrace}"),
            _ => String::new(),
        };
        crate::error!("thread {:?} {panic}{backtrace}", thread.name().unwrap_or("?"));
        writer.flush_within(PANIC_PATIENCE);
    }));
    Ok(LogFilter(handle))
}

/// Changes which lines are logged while the process runs.
#[derive(Debug)]
pub struct LogFilter(reload::Handle<EnvFilter, Registry>);

impl LogFilter {
    /// The filter of a configuration. No level silences audit lines.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] for a filter that cannot be read.
    pub fn parse(config: &LoggingConfig) -> Result<EnvFilter> {
        // openraft calls errors what is ordinary, a member that is away or another leader, and says so at every heartbeat. We
        // say it once, and what ends consensus as well: the rest is for whoever asks with `openraft=info`.
        EnvFilter::try_new(format!("openraft=off,{},{READY}=info,{}=info", config.level, audit::TARGET))
            .map_err(|e| Error::new(Code::InvalidConfig, format!("logging.level = {:?}: {e}", config.level)))
    }

    /// Puts a filter in force.
    pub fn set(&self, filter: EnvFilter) {
        // This fails only without the subscriber, which lasts as long as the process.
        let _ = self.0.reload(filter);
    }
}
#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// Takes what it is allowed to.
    struct Reader {
        may_take: mpsc::Receiver<bool>,
        taken: Arc<Mutex<Vec<u8>>>,
    }

    impl Write for Reader {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            match self.may_take.recv() {
                Ok(true) => {
                    self.taken.lock().extend_from_slice(bytes);
                    Ok(bytes.len())
                }
                _ => Err(io::ErrorKind::BrokenPipe.into()),
            }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_reader_that_is_dead_or_asleep_costs_lines_and_nothing_else() {
        let (allow, may_take) = mpsc::channel();
        let taken = Arc::<Mutex<Vec<u8>>>::default();
        let log = LogWriter::start(Reader { may_take, taken: taken.clone() }).unwrap();
        for allowed in [true, false, true] {
            allow.send(allowed).unwrap();
        }
        for line in ["one\n", "two\n", "three\n"] {
            log.write_line(line.as_bytes());
        }
        log.flush_within(Duration::MAX);
        assert_eq!((taken.lock().as_slice(), log.lost().load(Relaxed)), (b"one\nthree\n".as_slice(), 1));

        // It sleeps: what waits is bounded, and whoever logs goes on.
        let line = vec![b'x'; WAITING_BYTES_MAX / 8];
        (0..20).for_each(|_| log.write_line(&line));
        // The thread may hold one beside the eight that wait.
        let lost = log.lost().load(Relaxed) - 1;
        assert!((11..=12).contains(&lost), "{lost}");
        log.flush_within(Duration::from_millis(1));
        assert_eq!(taken.lock().len(), 10, "nothing was taken meanwhile");
        drop(allow);
        log.flush_within(Duration::MAX);
        assert_eq!(log.lost().load(Relaxed), 21, "each line is counted once");
    }
}
