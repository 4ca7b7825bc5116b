//! The one number of processors that all pools are sized by.
//!
//! Each thread keeps a stack, pages of the allocator and a compressor. So a small container on a large host must not start
//! threads for all of the host's processors.

use std::sync::{
    LazyLock,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The memory limit allows one processor for so many bytes.
const BYTES_PER_PROCESSOR: u64 = 64 << 20;

/// From so many processors on, a node has CPU time to spare beside its write path.
pub const MANY_PROCESSORS: usize = 4;

/// What the lowest memory limit of this process allows.
static PROCESSORS_MAX: AtomicUsize = AtomicUsize::new(usize::MAX);

/// The processors that the system lets this process use, whatever its memory.
#[must_use]
#[expect(clippy::disallowed_methods, reason = "this is the one place that asks")]
pub fn host_processors() -> usize {
    static COUNT: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    *COUNT
}

/// The processors that this process uses: those of the host, as far as its memory limit allows.
#[must_use]
#[inline]
pub fn processors() -> usize {
    host_processors().min(PROCESSORS_MAX.load(Relaxed))
}

/// Bounds [`processors`] by a memory limit in bytes; 0 is none. Pools that have started keep their threads.
pub fn fit_processors_into(memory_limit: u64) {
    PROCESSORS_MAX.fetch_min(allowed_by(memory_limit), Relaxed);
}

fn allowed_by(memory_limit: u64) -> usize {
    match memory_limit {
        0 => usize::MAX,
        bytes => usize::try_from(bytes / BYTES_PER_PROCESSOR).unwrap_or(usize::MAX).max(2),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_memory_limit_bounds_the_processors() {
        assert_eq!([0, 1, 320, 512, 8_192].map(|mib| allowed_by(mib << 20)), [usize::MAX, 2, 5, 8, 128]);
    }
}
