//! Open files and sockets, of which a process may have only so many.
//!
//! Every connection is one, and so is every file of the log, each segment and table of the index. Clients must not take
//! what the node needs to go on: a log that cannot open its next file ends it.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Of all descriptors one in so many is kept from clients…
const RESERVED_PART: u64 = 8;

/// …but no fewer than these: for files of the log and of segments that are written, tables that are merged, members that
/// connect on five lanes both ways, and a store.
const RESERVED_MIN: u64 = 96;

/// …and no more.
const RESERVED_MAX: u64 = 1_024;

/// How many this process may have open.
#[must_use]
pub fn descriptors_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the soft limit to the hard one. The soft limit is often 1,024, where the hard one allows far more.
#[doc(hidden)]
pub fn raise_descriptors_max() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum
        && let Err(error) =
            setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum })
    {
        crate::debug!(%error, "failed to raise the open file limit from {:?}", limit.current);
    }
}

/// How many of `max` are kept from clients.
#[must_use]
pub fn reserved_descriptors(max: u64) -> u64 {
    (max / RESERVED_PART).clamp(RESERVED_MIN, RESERVED_MAX)
}
