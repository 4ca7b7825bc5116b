//! Threads outside the async runtime: their priorities, their pauses under load, and pools for parallel work.

pub mod budget;
pub mod load;
pub mod parallel;
mod processors;
mod write_behind;

use std::{cell::Cell, time::Duration};

use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::oneshot,
};
use types::error::{Code, Error, Result};

pub use self::{
    processors::{MANY_PROCESSORS, fit_processors_into, host_processors, processors},
    write_behind::{Behind, write_behind},
};

/// Runs work on a low-priority thread: for long work that nobody waits for. A simulation has one thread, which does it
/// at once.
///
/// # Errors
/// [`Code::Internal`] when the work panicked, or there is no thread to be had.
pub async fn behind_others<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    at_priority(Priority::Low, work).await
}

/// As [`behind_others`], at any priority.
///
/// # Errors
/// As [`behind_others`].
pub async fn at_priority<T: Send + 'static>(
    priority: Priority,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
    if flavor.is_ok_and(|flavor| flavor != RuntimeFlavor::MultiThread) {
        return Ok(work());
    }
    let (tell, told) = oneshot::channel();
    let thread = std::thread::Builder::new().name("behind".into()).spawn(move || {
        give_way_to_others(priority);
        // The caller may have stopped waiting.
        drop(tell.send(work()));
    });
    thread.map_err(|e| Error::new(Code::Internal, format!("starting a thread: {e}")))?;
    told.await.map_err(|_| Error::new(Code::Internal, "a background task panicked"))
}

/// How far a thread stands behind others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// The thread gets its share of a core, and rests beside many clients.
    Equal,
    /// The thread gets about a quarter of a core that another thread wants, too.
    Less,
    /// The thread gets half as much as one with [`Priority::Less`].
    Lesser,
    /// The thread gets about a tenth of a core that another thread wants, too.
    Low,
    /// The thread gets next to nothing of a core that another thread wants.
    Lowest,
    /// As [`Priority::Lowest`], for work that nobody will ever wait for. The thread rests long beside most loads.
    Spare,
}

/// Lets other threads go before the calling one, where the system can do that, and lets it rest where it says that it can
/// ([`budget::pause`]): for work that may take its time, on a thread of its own.
pub fn give_way_to_others(priority: Priority) {
    budget::begin(priority);
    parallel::begin(priority);
    // Linux' nice values, which are those of a thread there. Without it the work is done all the same.
    let nice = match priority {
        Priority::Equal => return,
        Priority::Less => 5,
        Priority::Lesser => 8,
        Priority::Low => 10,
        Priority::Lowest | Priority::Spare => 19,
    };
    #[cfg(target_os = "linux")]
    let _ = rustix::process::setpriority_process(None, nice);
    #[cfg(not(target_os = "linux"))]
    let _ = nice;
}

thread_local! {
    /// The CPU time of the threads that have helped this one.
    static HELPERS_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// The CPU time that the calling thread has used. At [`Priority::Spare`], that includes its [helpers](parallel).
#[must_use]
pub fn cpu_time() -> Duration {
    let own = Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime));
    own.unwrap_or_default() + HELPERS_TIME.get()
}

/// Lets a thread of its own rest, so that what it does is spread over more time.
#[expect(
    clippy::disallowed_methods,
    reason = "there is nothing to wait for but time, and simulations rest never"
)]
pub fn rest(time: Duration) {
    if !time.is_zero() {
        std::thread::sleep(time);
    }
}
