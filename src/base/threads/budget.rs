//! How much of the machine is for work behind the answer, by the [`Load`]: all that is left while nobody waits, and an eighth of each
//! thread's time while many clients do. Work that nobody waits for gets less.
//!
//! A low priority alone is not enough: the disk knows none, and the other half of a core is slower while this half
//! works. Threads that stand behind others ([`give_way_to_others`](super::give_way_to_others)) say now and then,
//! between two pieces of work, that they can [`pause`]; on all others, and in simulations, that does nothing.

use std::{cell::Cell, time::Duration};

use tokio::time::Instant;

use super::{
    Priority, cpu_time,
    load::{Load, note_spare_cpu},
    parallel, rest,
};

/// A thread works for so long before it looks at the load.
const SLICE: Duration = Duration::from_millis(2);

/// For each part of the time that it works, a thread rests so many parts beside many clients.
const REST_PARTS: u32 = 7;

/// The same for [`Priority::Lowest`] beside a saturating load. Only on a machine with too few cores for [`parallel`] work: elsewhere
/// the thread would fall behind beside idle cores.
const LOWEST_REST_PARTS: u32 = 3;

/// The same for [`Priority::Spare`], beside a saturating load and beside a light one. Such work delays about a tenth of the small
/// writes while it runs, and with these rests under a hundredth of all.
const SATURATED_REST_PARTS: u32 = 49;
const LIGHT_REST_PARTS: u32 = 15;

/// Work that counts at most, unless the thread has used more CPU time: one that had to wait for a core or the disk has given way already.
const WORKED_MAX: Duration = Duration::from_millis(4);

/// Read or written at once beside many clients: about a millisecond of a slow SSD.
const DISK_PIECE_BYTES: usize = 512 << 10;

thread_local! {
    /// None unless the thread stands behind others.
    static SLICE_BEGAN: Cell<Option<Slice>> = const { Cell::new(None) };
}

#[derive(Clone, Copy, Debug)]
struct Slice {
    began: Instant,
    /// The thread's CPU time then. Only for [`Priority::Spare`].
    cpu_time: Duration,
    priority: Priority,
    /// Whether clients would have to wait for the work itself before long.
    is_urgent: bool,
}

/// Whether the calling thread stands behind others; in a simulation none does.
pub(super) fn is_behind_others() -> bool {
    SLICE_BEGAN.get().is_some()
}

/// The calling thread stands behind others from now on.
pub(super) fn begin(priority: Priority) {
    SLICE_BEGAN.set(Some(Slice { began: Instant::now(), cpu_time: cpu_time(), priority, is_urgent: false }));
}

/// Says of the calling thread's work whether so much has gathered that clients will soon have to wait for it: then it does
/// not rest.
pub fn set_urgent(is_urgent: bool) {
    SLICE_BEGAN.set(SLICE_BEGAN.get().map(|slice| Slice { is_urgent, ..slice }));
}

/// Work that may wait rests here, if it is time to: it holds nothing that others want. Cheap enough for every few dozen
/// microseconds of work.
pub fn pause() {
    let Some(mut slice) = SLICE_BEGAN.get().filter(|slice| !slice.is_urgent) else { return };
    let (worked, mut worked_max) = (slice.began.elapsed(), WORKED_MAX);
    if worked < SLICE {
        return;
    }
    if slice.priority == Priority::Spare {
        let before = std::mem::replace(&mut slice.cpu_time, cpu_time());
        let used = slice.cpu_time.saturating_sub(before);
        note_spare_cpu(used);
        worked_max = worked_max.max(used);
    }
    rest(worked.min(worked_max) * rest_parts(Load::now(), slice.priority, parallel::width()));
    SLICE_BEGAN.set(Some(Slice { began: Instant::now(), ..slice }));
}

/// How many of `bytes` the calling thread should read or write at once: few while many clients wait, because a commit queues
/// behind whatever the disk is at. Whole blocks, unless it is all of them.
#[must_use]
pub fn disk_piece(bytes: usize) -> usize {
    match is_behind_others().then(Load::now) {
        Some(load) if load.has_many_clients() => bytes.min(DISK_PIECE_BYTES),
        _ => bytes,
    }
}

const fn rest_parts(load: Load, priority: Priority, width: usize) -> u32 {
    match priority {
        Priority::Spare if load.is_saturated => SATURATED_REST_PARTS,
        Priority::Spare if load.is_light => LIGHT_REST_PARTS,
        _ if load.has_many_answers => REST_PARTS,
        Priority::Lowest if load.is_saturated && width == 1 => LOWEST_REST_PARTS,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_later_anybody_waits_for_the_work_the_longer_it_rests() {
        let parts = |load, width| {
            [Priority::Less, Priority::Lowest, Priority::Spare].map(|it| rest_parts(load, it, width))
        };
        let idle = Load::default();
        assert_eq!(parts(idle, 1), [0, 0, 0]);
        assert_eq!(parts(Load { is_light: true, ..idle }, 1), [0, 0, 15]);
        assert_eq!(parts(Load { has_many_answers: true, ..idle }, 1), [7, 7, 7]);
        assert_eq!(parts(Load { is_saturated: true, ..idle }, 1), [0, 3, 49]);
        assert_eq!(parts(Load { is_saturated: true, ..idle }, 16), [0, 0, 49]);
    }

    #[test]
    fn only_who_stands_behind_others_rests() {
        pause();
        assert!(SLICE_BEGAN.get().is_none());
    }
}
