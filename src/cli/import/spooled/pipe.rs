//! Standard input, which is read only while the spool has room, and ends soon after a signal.

use std::{
    fs::File,
    io::{self, ErrorKind, Read},
    os::fd::{AsFd, AsRawFd},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use base::{backoff::LogThrottle, config::value::format_size, threads::rest};
use client::Producer;
use tokio::time::Instant;

use super::TICK;
use crate::bar;

/// After a signal, the pipe's writer has this long for its last words. The pipe is then read until it is empty.
const GRACE: Duration = Duration::from_millis(200);
/// More than a pipe holds, so that a fast writer cannot keep the import from ending.
const LAST_BYTES_MAX: usize = 2 << 20;
const SAY_EVERY: Duration = Duration::from_mins(1);

/// Pauses the input, and says why once a minute.
pub(super) struct Waiting(LogThrottle);

impl Waiting {
    pub fn new() -> Self {
        Self(LogThrottle::new(1, SAY_EVERY))
    }

    pub fn wait(&mut self, why: &str) {
        if self.0.is_new(why) {
            bar::say(&format!("warning: {why}, so the input waits"));
        }
        rest(TICK);
    }
}

pub(super) struct Pipe {
    stdin: File,
    producer: Arc<Producer>,
    limit: u64,
    waiting: Waiting,
    stop: Arc<AtomicBool>,
    /// Since a signal: the end of [`GRACE`], and how many more bytes are read.
    ending: Option<(Instant, usize)>,
}

impl Pipe {
    pub fn new(producer: Arc<Producer>, limit: u64, stop: Arc<AtomicBool>) -> io::Result<Self> {
        let stdin = io::stdin().as_fd().try_clone_to_owned()?.into();
        Ok(Self { stdin, producer, limit, waiting: Waiting::new(), stop, ending: None })
    }

    /// The end of the input needs no room, and what a writer that has gone has left is little.
    fn must_wait(&self, events: libc::c_short) -> bool {
        self.ending.is_none()
            && self.producer.pending() >= self.limit
            && events & libc::POLLHUP == 0
            && rustix::io::ioctl_fionread(&self.stdin).is_ok_and(|bytes| bytes > 0)
    }
}

impl Read for Pipe {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if self.stop.load(Ordering::Relaxed) {
                self.ending.get_or_insert_with(|| (Instant::now() + GRACE, LAST_BYTES_MAX));
            }
            if matches!(self.ending, Some((_, 0))) {
                return Ok(0);
            }
            let is_late = self.ending.is_some_and(|(until, _)| until <= Instant::now());
            match poll(&self.stdin, if is_late { Duration::ZERO } else { TICK }) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
                Ok(0) if is_late => self.ending = Some((Instant::now(), 0)),
                Ok(0) => {}
                Ok(events) if self.must_wait(events) => {
                    self.waiting
                        .wait(&format!("the spool is full (--spool-limit {})", format_size(self.limit)));
                }
                Ok(_) => {
                    let bytes = self.stdin.read(buffer)?;
                    self.ending = self.ending.map(|(until, left)| (until, left.saturating_sub(bytes)));
                    return Ok(bytes);
                }
            }
        }
    }
}

/// Waits for input, and gives the events of `poll(2)`: none after the timeout.
#[expect(unsafe_code, reason = "rustix has this call only behind another feature")]
fn poll(file: &File, timeout: Duration) -> io::Result<libc::c_short> {
    let mut entry = libc::pollfd { fd: file.as_raw_fd(), events: libc::POLLIN, revents: 0 };
    // SAFETY: the pointer is to one entry, which outlives the call.
    let ready = unsafe { libc::poll(&raw mut entry, 1, timeout.as_millis() as libc::c_int) };
    if ready < 0 { Err(io::Error::last_os_error()) } else { Ok(entry.revents) }
}
