//! Keeps the allocator from holding much more than the node uses.
//!
//! The allocator keeps freed memory, in huge pages, which is what makes a bulk load fast: the kernel clears every page that it
//! hands out anew. That memory is returned when the process has a reserve more than it has needed, and when writes pause. It is not returned
//! right after a load: a hypervisor that takes back some hundred MiB stalls the disk, and every write, for up to 200 ms.
//!
//! Under hundreds of large answers on many threads, the reserve doubled the resident memory. So while a share of the budget is
//! more than half used, the process takes no huge pages and returns freed memory at once.
//!
//! Large writes leave as much behind: 300 MiB with 60,000 events a request. So freed memory is also returned whenever the
//! process grows above a mark.
//!
//! Under a small memory limit that is not enough, because each of up to a hundred threads has reserves of its own. The process
//! then takes no huge pages at all, and the program tells its allocator to keep next to nothing.

use std::{
    fs, io,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::{self, Thread},
    time::Duration,
};

use crate::threads::{load, rest};

const RELEASE_EVERY: Duration = Duration::from_millis(10);

/// Releases after the last sign of pressure: longer than a request waits for memory.
const RELEASES: u32 = 500;

/// Between two looks at the resident size, while it changes and while it does not.
const LOOK_BUSY: Duration = Duration::from_millis(10);
const LOOK_QUIET: Duration = Duration::from_millis(50);

/// Growth that is worth another release. A process that needs all it has is left alone.
const GROWTH_BYTES: u64 = 8 << 20;

/// Growth that is worth a release below the mark: so many bytes, and one part in so many of what is needed. Freed requests leave
/// gaps in proportion to the load, and the next requests would fault a released gap in again.
const RESERVE_BYTES: u64 = 48 << 20;
const RESERVE_PARTS: u64 = 3;

/// Between two releases while writes pause, and the most bytes of log within that time.
const IDLE_RELEASE_EVERY: Duration = Duration::from_secs(1);
const IDLE_BYTES_MAX: u64 = 32 << 10;

static IS_PRESSED: AtomicBool = AtomicBool::new(false);
static IS_IDLE: AtomicBool = AtomicBool::new(true);
static RELEASER: OnceLock<Thread> = OnceLock::new();
static RELEASE: OnceLock<fn()> = OnceLock::new();

/// Returns freed memory to the system, once: after work that will not come again, such as a start.
pub fn release_now() {
    RELEASE.get().inspect(|release| release());
}

/// As [`release_now`], after recurring work, and only while writes pause. No other thread can return the caller's free pages.
pub fn release_if_idle() {
    if IS_IDLE.load(Relaxed) {
        release_now();
    }
}

/// Takes no huge pages from now on.
pub fn forgo_huge_pages() {
    allow_huge_pages(false);
}

/// A share of the budget is more than half used.
pub(super) fn note_pressure() {
    if !IS_PRESSED.swap(true, Relaxed)
        && let Some(releaser) = RELEASER.get()
    {
        releaser.unpark();
    }
}

/// Starts the thread that calls `release`, the allocator's way to return freed memory, while there is pressure and
/// whenever the process grows above `mark_bytes`. For the program that has chosen the allocator; call it once.
///
/// # Errors
/// When the system has no thread left.
pub fn release_under_pressure(release: fn(), mark_bytes: u64) -> io::Result<()> {
    let releaser = thread::Builder::new().name("heap".into()).spawn(move || {
        loop {
            release_above(mark_bytes, release);
            let _small_pages = SmallPages::begin();
            let mut left = 0;
            while next_round(&mut left, IS_PRESSED.swap(false, Relaxed)) {
                release();
                rest(RELEASE_EVERY);
            }
        }
    })?;
    let _ = RELEASE.set(release);
    let _ = RELEASER.set(releaser.thread().clone());
    Ok(())
}

/// Watches the resident size until there is pressure.
fn release_above(mark_bytes: u64, release: fn()) {
    let (mut seen, mut needed) = (0, Needed::default());
    let (mut waited, mut logged) = (Duration::ZERO, load::logged_bytes());
    while !IS_PRESSED.load(Relaxed) {
        if waited >= IDLE_RELEASE_EVERY {
            let is_idle = load::logged_bytes() - logged <= IDLE_BYTES_MAX;
            IS_IDLE.store(is_idle, Relaxed);
            if is_idle {
                release();
                needed.most = 0;
            }
            (waited, logged) = (Duration::ZERO, load::logged_bytes());
        }
        let Some(resident) = resident_bytes() else {
            // No /proc, or no descriptor left.
            release();
            thread::park_timeout(IDLE_RELEASE_EVERY);
            continue;
        };
        needed.least = resident.min(needed.least);
        if needed.is_exceeded(resident, mark_bytes) {
            release();
            let least = resident_bytes().unwrap_or(resident);
            needed = Needed { least, most: needed.most.max(least) };
        }
        let pause = if resident == seen { LOOK_QUIET } else { LOOK_BUSY };
        thread::park_timeout(pause);
        (seen, waited) = (resident, waited + pause);
    }
}

/// What the process has needed, in resident bytes.
#[derive(Default)]
struct Needed {
    /// The smallest size since the last release.
    least: u64,
    /// The largest size after a release, since writes last paused. A load swings by a segment or two, and reuses that memory.
    most: u64,
}

impl Needed {
    fn is_exceeded(&self, resident: u64, mark_bytes: u64) -> bool {
        let reserve = RESERVE_BYTES.max(self.most / RESERVE_PARTS);
        resident > if resident > mark_bytes { self.least + GROWTH_BYTES } else { self.most + reserve }
    }
}

fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let size = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(size.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
}

/// Counts a round down, or begins anew under pressure; whether to release once more.
const fn next_round(left: &mut u32, is_pressed: bool) -> bool {
    *left = if is_pressed { RELEASES } else { left.saturating_sub(1) };
    *left > 0
}

/// No transparent huge pages, until this is dropped.
struct SmallPages {
    /// An operator may have turned them off for good.
    was_on: bool,
}

impl SmallPages {
    fn begin() -> Self {
        Self { was_on: allow_huge_pages(false) }
    }
}

impl Drop for SmallPages {
    fn drop(&mut self) {
        allow_huge_pages(self.was_on);
    }
}

/// Gives whether they were allowed before. Where the call is forbidden, nothing changes.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "rustix has these calls only behind another feature")]
fn allow_huge_pages(allow: bool) -> bool {
    let (disable, unused) = (libc::c_ulong::from(!allow), libc::c_ulong::MIN);
    // SAFETY: both calls take integers alone, and change only how this process's memory is paged.
    unsafe {
        let was_allowed = libc::prctl(libc::PR_GET_THP_DISABLE, unused, unused, unused, unused) == 0;
        libc::prctl(libc::PR_SET_THP_DISABLE, disable, unused, unused, unused);
        was_allowed
    }
}

#[cfg(not(target_os = "linux"))]
const fn allow_huge_pages(_: bool) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_above_the_mark_or_beyond_the_reserve_is_released() {
        let mark = 800 << 20;
        let is_worth_a_release =
            |resident, least, mark| Needed { least, most: least }.is_exceeded(resident, mark);
        assert!(!Needed { least: 0, most: mark }.is_exceeded(mark, mark));
        assert!(!is_worth_a_release(mark, mark - RESERVE_BYTES, mark));
        assert_eq!([400, 401].map(|mib| is_worth_a_release(mib << 20, 300 << 20, mark)), [false, true]);
        assert!(is_worth_a_release(RESERVE_BYTES + 1, 0, mark));
        assert!(is_worth_a_release(mark + 1, mark - GROWTH_BYTES, mark));
        assert!(!is_worth_a_release(2 * mark, 2 * mark - GROWTH_BYTES, mark));
        assert_eq!(resident_bytes().is_some(), cfg!(target_os = "linux"));
    }

    #[test]
    fn releases_begin_with_pressure_and_end_a_while_after_it() {
        let mut left = 0;
        assert!(!next_round(&mut left, false));
        for _ in 0..2 {
            assert!(next_round(&mut left, true));
            assert!((1..RELEASES).all(|_| next_round(&mut left, false)));
        }
        assert!(!next_round(&mut left, false));
    }
}
