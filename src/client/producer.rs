//! The producer: takes events at once, and stores each exactly once, in order, however long the ledger is away.
//!
//! ```text
//! send ─► open batch ─► waiting batches ─► packer thread ─► 1 packed batch ─► sender thread ─► ledger
//!         up to 1 MiB   up to `max_bytes`  syncs, compresses                  numbers, posts, deletes
//!                              ▲
//!                              └─ the parts that dead producers have left in the spool
//! ```
//!
//! `queue` holds the batches and says what is due, and `verdict` says what an answer means. Neither does I/O. `spool` has the
//! files, in the format of `frames` and `names`, which the clients in Python and JavaScript share.

mod frames;
mod names;
mod owner;
mod packer;
mod queue;
mod sender;
mod shared;
mod spool;
#[cfg(test)]
mod tests;
mod verdict;

use std::{
    fmt,
    io::{self, Write},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use proof::{stream_name::StreamName, terminal::printable};
use tokio::time::Instant;
use types::{VALUE_BYTES_MAX, plural::counted};

pub use self::queue::Totals;
use self::{sender::Sender, shared::Shared, spool::Directory};
use super::{
    Client, ClientError,
    error::{BAD_CALL, SPOOL_FAILED, SPOOL_FULL, SPOOL_LEFT, TIMED_OUT},
};

const SPOOL_BYTES_DEFAULT: u64 = 1 << 30;
const MEMORY_BYTES_DEFAULT: u64 = 64 << 20;

/// How long a producer with a spool goes on sending when it is dropped.
const DROP_PATIENCE: Duration = Duration::from_secs(2);
/// How long a dropped producer then waits for its threads, which a disk may hold up.
const ENDING_PATIENCE: Duration = Duration::from_secs(3);
/// A longer timeout is as good as none, and might not fit an instant.
const TIMEOUT_MAX: Duration = Duration::from_hours(10 * 365 * 24);

/// Where a [`Producer`] keeps events until the ledger has acknowledged them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Spool {
    /// In this directory, which is created if need be. Producers of any language may share it, and each sends what dead ones
    /// of its stream have left. A power cut loses at most the last second.
    Directory(PathBuf),
    /// In memory alone, so the events end with the process.
    Memory,
}

type OnError = Arc<dyn Fn(&ClientError) + Send + Sync>;

/// The options of [`Client::producer_with`].
#[derive(Clone, Default)]
pub struct ProducerOptions {
    max_bytes: Option<u64>,
    on_error: Option<OnError>,
}

impl ProducerOptions {
    /// The limit of [`Producer::pending`], at which `send` fails. The default is 1 GiB with a directory, and 64 MiB in memory.
    #[must_use]
    pub const fn max_bytes(mut self, max_bytes: u64) -> Self {
        self.max_bytes = Some(max_bytes);
        self
    }

    /// Takes the reports of what goes wrong in the background, which are otherwise lines on standard error. The callback runs
    /// on the producer's threads, and must not block.
    ///
    /// A report's slug is [`BATCH_REFUSED`](crate::error::BATCH_REFUSED), [`BATCHES_LOST`](crate::error::BATCHES_LOST),
    /// [`MAY_BE_DOUBLED`](crate::error::MAY_BE_DOUBLED), [`SPOOL_DAMAGED`](crate::error::SPOOL_DAMAGED), [`SPOOL_FAILED`],
    /// [`SPOOL_LEFT`], or that of a failure which has lasted for 10 s and is still being retried.
    #[must_use]
    pub fn on_error(mut self, report: impl Fn(&ClientError) + Send + Sync + 'static) -> Self {
        self.on_error = Some(Arc::new(report));
        self
    }
}

impl fmt::Debug for ProducerOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProducerOptions").field("max_bytes", &self.max_bytes).finish_non_exhaustive()
    }
}

/// Sends events to one stream in the background. An event whose [`send`](Self::send) has returned is stored exactly once, in
/// order, through failovers and outages, and with a [`Spool::Directory`] also if the process is killed.
///
/// Any number of threads may share a producer, but a forked child needs its own. Dropping one that is not closed blocks while
/// it sends the rest: for up to 2 s with a directory, and up to the client's timeout in memory.
///
/// ```no_run
/// # mod scribe_ledger { pub use scribe_ledger_client as client; }
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use scribe_ledger::client::{Client, Spool};
///
/// let client = Client::new("http://127.0.0.1:8001")?;
/// let producer = client.producer(&"payments".parse()?, Spool::Directory("/var/lib/shop/spool".into()))?;
/// producer.send(r#"{"order":4711}"#)?; // returns at once
/// producer.close().await?;
/// # Ok(()) }
/// ```
pub struct Producer {
    shared: Arc<Shared>,
    max_bytes: u64,
    /// How long `close` tries.
    timeout: Duration,
    /// Whether a caller has been told how the producer has ended.
    is_closed: AtomicBool,
}

impl Client {
    /// A producer for this stream. It has its own threads and connections, and starts even if no server answers.
    ///
    /// # Errors
    /// [`SPOOL_FAILED`] if the spool cannot be written.
    pub fn producer(&self, stream: &StreamName, spool: Spool) -> Result<Producer, ClientError> {
        self.producer_with(stream, spool, ProducerOptions::default())
    }

    /// As [`Client::producer`], with another limit or a callback for reports.
    ///
    /// # Errors
    /// As [`Client::producer`].
    pub fn producer_with(
        &self,
        stream: &StreamName,
        spool: Spool,
        options: ProducerOptions,
    ) -> Result<Producer, ClientError> {
        let servers = self.separate_servers()?;
        let (directory, max_bytes) = match spool {
            Spool::Directory(path) => (Some(Directory::open(&path, stream)?), SPOOL_BYTES_DEFAULT),
            Spool::Memory => (None, MEMORY_BYTES_DEFAULT),
        };
        let on_error = options.on_error.unwrap_or_else(|| Arc::new(write_to_stderr));
        let shared = Arc::new(Shared::new(stream.clone(), directory, on_error));
        let (theirs, first) = (Arc::clone(&shared), self.preferred_server());
        let started = thread::Builder::new()
            .name("scribe-packer".to_owned())
            .spawn(move || work(&theirs, servers, first));
        started.map_err(|error| cannot_start(&error))?;
        // What dead producers have left counts from the start.
        let mut queue = shared.queue.lock();
        shared.wake.wait_while(&mut queue, |queue| queue.looks_done == 0 && !queue.has_ended);
        drop(queue);
        let max_bytes = options.max_bytes.unwrap_or(max_bytes);
        Ok(Producer { shared, max_bytes, timeout: self.timeout, is_closed: AtomicBool::new(false) })
    }
}

impl Producer {
    /// Takes an event, which is stored byte for byte. With a directory this is one write to a file, and it never waits for a
    /// sync or the network.
    ///
    /// # Errors
    /// The event is not taken: [`SPOOL_FULL`] at the limit or on a full disk, [`SPOOL_FAILED`] if the spool cannot be written,
    /// and [`BAD_CALL`] for an event over 64 MiB or a closed producer.
    pub fn send(&self, event: impl AsRef<[u8]>) -> Result<(), ClientError> {
        self.take(event.as_ref())
    }

    fn take(&self, event: &[u8]) -> Result<(), ClientError> {
        if event.len() > VALUE_BYTES_MAX {
            let why =
                format!("an event must be at most {VALUE_BYTES_MAX} bytes, and this one has {}", event.len());
            return Err(ClientError::local(BAD_CALL, why));
        }
        self.shared.append(event, |pending| match pending <= self.max_bytes {
            true => Ok(()),
            false => Err(ClientError::local(
                SPOOL_FULL,
                format!(
                    "the producer of {} would hold more than {} unacknowledged bytes: wait for the ledger, or raise max_bytes",
                    self.shared.stream, self.max_bytes
                ),
            )),
        })
    }

    /// The bytes that are not acknowledged, with 12 for each event, and with those that dead producers have left.
    #[must_use]
    pub fn pending(&self) -> u64 {
        self.shared.queue.lock().totals.pending_bytes
    }

    /// Waits until all events that were sent before the call are acknowledged, and all that dead producers have left.
    ///
    /// # Errors
    /// [`TIMED_OUT`], after which the producer goes on trying. [`BATCH_REFUSED`](crate::error::BATCH_REFUSED) or
    /// [`SPOOL_DAMAGED`](crate::error::SPOOL_DAMAGED) if events since the last such error will never be acknowledged.
    pub async fn flush(&self, timeout: Duration) -> Result<(), ClientError> {
        let ticket = self.shared.change(|queue| queue.ask_for_flush());
        let flushed =
            self.shared.until(|queue| (queue.has_flushed(&ticket) || queue.has_ended).then_some(()));
        // The queue says below what has come of it.
        let _ = tokio::time::timeout(timeout, flushed).await;
        let mut queue = self.shared.queue.lock();
        if let Some(failure) = queue.take_failure(&ticket) {
            return Err(failure);
        }
        if queue.has_flushed(&ticket) || queue.totals.pending_bytes == 0 {
            return Ok(());
        }
        let (bytes, stream) = (queue.totals.pending_bytes, &self.shared.stream);
        let then = if queue.has_ended { "is closed" } else { "keeps trying" };
        let why =
            format!("{bytes} bytes of events for {stream} are not acknowledged, and the producer {then}");
        Err(queue.explained(ClientError::local(TIMED_OUT, why)))
    }

    /// Flushes for up to the client's timeout, and ends the producer. What is left stays in the directory for the next
    /// producer, and is reported.
    ///
    /// # Errors
    /// [`TIMED_OUT`] if events in memory are lost; otherwise as [`Producer::flush`].
    pub async fn close(&self) -> Result<(), ClientError> {
        let ticket = self.shared.change(|queue| queue.ask_for_flush());
        self.end_within(self.timeout).await;
        let failure = self.shared.queue.lock().take_failure(&ticket);
        match self.what_is_left() {
            Some(left) if self.shared.directory.is_none() => return Err(left),
            Some(left) => self.shared.report(&left),
            None => {}
        }
        failure.map_or(Ok(()), Err)
    }

    /// Closes with this timeout, or that of an earlier call if it ends sooner, and leaves the outcome to the caller.
    #[doc(hidden)]
    pub async fn end_within(&self, timeout: Duration) -> Totals {
        self.shared.change(|queue| queue.close_at(Instant::now() + timeout.min(TIMEOUT_MAX)));
        let totals = self
            .shared
            .until(|queue| {
                queue.has_ended.then(|| Totals { trouble: queue.trouble().cloned(), ..queue.totals.clone() })
            })
            .await;
        self.is_closed.store(true, Ordering::Relaxed);
        totals
    }

    fn what_is_left(&self) -> Option<ClientError> {
        let queue = self.shared.queue.lock();
        let (Totals { pending_bytes, pending_events, .. }, stream) = (&queue.totals, &self.shared.stream);
        let left = match &self.shared.directory {
            _ if *pending_bytes == 0 => return None,
            Some(directory) => ClientError::local(
                SPOOL_LEFT,
                format!(
                    "{pending_bytes} bytes of events for {stream} stay in {}, and the next producer there sends them",
                    directory.path().display()
                ),
            ),
            None => ClientError::local(
                TIMED_OUT,
                format!(
                    "the producer of {stream} has ended with {} unacknowledged, which may be lost: give it a spool directory",
                    counted(pending_events, "event")
                ),
            ),
        };
        Some(queue.explained(left))
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        if *self.is_closed.get_mut() {
            return;
        }
        let patience =
            if self.shared.directory.is_some() { DROP_PATIENCE } else { self.timeout.min(TIMEOUT_MAX) };
        self.shared.change(|queue| queue.close_at(Instant::now() + patience));
        let mut queue = self.shared.queue.lock();
        self.shared.wake.wait_while_for(&mut queue, |queue| !queue.has_ended, patience + ENDING_PATIENCE);
        drop(queue);
        if let Some(left) = self.what_is_left() {
            self.shared.report(&left);
        }
    }
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer").field("stream", &self.shared.stream).finish_non_exhaustive()
    }
}

/// Runs a function when a thread ends, also by a panic.
struct AtEnd<F: FnMut()>(F);

impl<F: FnMut()> Drop for AtEnd<F> {
    fn drop(&mut self) {
        self.0();
    }
}

/// The life of the producer's threads. Either one's end stops the other, and makes `send` and `flush` fail.
fn work(shared: &Shared, servers: Vec<Client>, first: usize) {
    let _end = AtEnd(|| shared.change(|queue| queue.has_ended = true));
    let stop = || shared.change(|queue| queue.is_stopped = true);
    let send = move || {
        let _stop = AtEnd(stop);
        match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                runtime.block_on(Sender::new(shared, servers, first).run());
                // A lookup of a name may still hang.
                runtime.shutdown_background();
            }
            Err(error) => shared.report(&cannot_start(&error)),
        }
    };
    thread::scope(|scope| {
        let _stop = AtEnd(stop);
        match thread::Builder::new().name("scribe-sender".to_owned()).spawn_scoped(scope, send) {
            Ok(_) => packer::run(shared),
            Err(error) => shared.report(&cannot_start(&error)),
        }
    });
    packer::finish(shared);
}

fn cannot_start(error: &io::Error) -> ClientError {
    ClientError::local(SPOOL_FAILED, format!("cannot start the producer's threads: {error}"))
}

fn write_to_stderr(report: &ClientError) {
    let line = format!("scribe producer: {}\n", printable(report.to_string().as_bytes(), usize::MAX));
    // Nobody is left to tell when standard error is gone.
    let _ = io::stderr().write_all(line.as_bytes());
}
