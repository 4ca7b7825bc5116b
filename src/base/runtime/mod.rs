//! The async runtime: named tasks whose panics are noticed, and workers that stay free during heavy or hanging work.

pub mod standby;
mod tasks;

use tokio::runtime::{Handle, RuntimeFlavor};

pub use self::tasks::{Panicked, Task, Tasks, panic_text};

/// Bytes of work above which other tasks of the thread should not have to wait for it: most of a millisecond.
pub const HEAVY_BYTES: usize = 256 << 10;

/// Runs work on `bytes` bytes without holding up the tasks behind it: when there is much to do and the
/// runtime has more threads, they are handed to another one first. A simulation has one thread and no
/// other.
pub fn without_blocking_others<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
    if bytes >= HEAVY_BYTES && flavor.is_ok_and(|flavor| flavor == RuntimeFlavor::MultiThread) {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// As [`without_blocking_others`], for encoding or applying an entry, which is little more than a copy: handing the thread's
/// tasks on would cost more than a usual entry does.
pub fn entry_work<T>(entry_bytes: usize, work: impl FnOnce() -> T) -> T {
    without_blocking_others(entry_bytes / 4, work)
}
