//! How budgets shrink under a memory limit.

/// From this limit on, every budget has its full size.
const AMPLE_BYTES: u64 = 4 << 30;

/// The memory that the process may take, in bytes; 0 where nothing limits it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limit(pub u64);

impl Limit {
    /// Whether there is no room for the allocator's reserves, which take hundreds of megabytes under many clients.
    #[must_use]
    pub const fn is_small(self) -> bool {
        self.0 > 0 && self.0 < AMPLE_BYTES / 2
    }

    /// A budget of `full` bytes or turns, in proportion to the limit and no smaller than `least`.
    #[must_use]
    pub fn scale(self, full: usize, least: usize) -> usize {
        match self.0 {
            0 | AMPLE_BYTES.. => full,
            bytes => ((full as u64 * bytes / AMPLE_BYTES) as usize).max(least),
        }
    }
}
