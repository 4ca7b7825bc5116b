//! How much of the machine is for work behind the answer: all that is left while nobody waits, an eighth of each
//! thread's time while many clients do. What nobody will wait for before long, a quarter beside a bulk load.
//!
//! A low priority alone is not enough: the disk knows none, and the other half of a core is slower while this half
//! works. Threads that stand behind others ([`give_way_to_others`](super::give_way_to_others)) say now and then,
//! between two pieces of work, that they can [`pause`]; on all others, and in simulations, that does nothing.

use std::{
    cell::Cell,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use tokio::time::Instant;

use super::{parallel, rest};

/// A thread works for so long before it looks whether clients wait.
const SLICE: Duration = Duration::from_millis(2);

/// Single requests a second from which on clients are many.
const MANY_PER_SEC: u64 = 1_000;
/// The same in entries of at most [`SMALL_ENTRY_BYTES`].
const MANY_ENTRIES_PER_SEC: u64 = 100;
const SMALL_ENTRY_BYTES: usize = 32 << 10;

/// For each part of the time that it works, a thread rests so many parts beside many clients.
const REST_PARTS: u32 = 7;

/// Beside a bulk load, a thread of the lowest priority rests so many times as long as it works. Only on a machine with
/// too few cores for [`parallel`] work: elsewhere it would fall behind beside idle cores.
const REST_PARTS_BESIDE_LOAD: u32 = 3;

/// Bulk requests a second that make a load.
const LOAD_PER_SEC: u64 = 10;

/// Work that counts at most: a thread that had to wait for a core or the disk has given way already.
const WORKED_MAX: Duration = Duration::from_millis(4);
/// Read or written at once beside many clients: about a millisecond of a slow SSD.
const DISK_PIECE_BYTES: usize = 512 << 10;
/// Longer than a large write, during which nobody is answered although many wait.
const DISK_LOOK_EVERY: Duration = Duration::from_millis(50);

/// Single requests that this process has answered, to whichever of its nodes they came.
static ANSWERED: AtomicU64 = AtomicU64::new(0);

/// Bulk requests that it has answered.
static ANSWERED_IN_BULK: AtomicU64 = AtomicU64::new(0);

/// Small entries that went into its logs: all that a follower sees of clients who wait.
static SMALL_ENTRIES: AtomicU64 = AtomicU64::new(0);

/// Bytes of all entries that went into its logs.
static LOGGED_BYTES: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// Of a thread that stands behind others: when it began the slice that it is in.
    static SLICE_BEGAN: Cell<Option<Begin>> = const { Cell::new(None) };
    /// Of such a thread: what [`disk_piece`] saw last.
    static DISK_LOOK: Cell<Option<DiskLook>> = const { Cell::new(None) };
}

#[derive(Clone, Copy, Debug)]
struct DiskLook {
    at: Instant,
    answers: Answers,
    small_entries: u64,
    clients_wait: bool,
}

#[derive(Clone, Copy, Debug)]
struct Begin {
    at: Instant,
    /// When, and at how many answers, the thread has looked before it rested.
    looked: (Instant, Answers),
    /// Whether it has the lowest priority.
    is_last: bool,
    /// Whether clients would have to wait for the work itself before long.
    is_urgent: bool,
}

/// Answers so far, or within some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Answers {
    single: u64,
    bulk: u64,
}

impl Answers {
    fn now() -> Self {
        Self { single: ANSWERED.load(Relaxed), bulk: ANSWERED_IN_BULK.load(Relaxed) }
    }

    const fn since(self, before: Self) -> Self {
        Self { single: self.single.wrapping_sub(before.single), bulk: self.bulk.wrapping_sub(before.bulk) }
    }
}

/// Somebody has got what he waited for: one record or its answer, or that of a bulk request. Who sends these wants the work
/// behind them done.
pub fn note_answer(is_bulk: bool) {
    let answered = if is_bulk { &ANSWERED_IN_BULK } else { &ANSWERED };
    answered.fetch_add(1, Relaxed);
}

/// An entry goes into a log.
pub fn note_entry(bytes: usize) {
    SMALL_ENTRIES.fetch_add(u64::from(bytes <= SMALL_ENTRY_BYTES), Relaxed);
    LOGGED_BYTES.fetch_add(bytes as u64, Relaxed);
}

/// Bytes of the entries so far.
pub(crate) fn logged_bytes() -> u64 {
    LOGGED_BYTES.load(Relaxed)
}

/// Whether the calling thread stands behind others; in a simulation none does.
pub(super) fn is_behind_others() -> bool {
    SLICE_BEGAN.get().is_some()
}

/// The calling thread stands behind others from now on; behind all of them, if it `is_last`.
pub(super) fn begin(is_last: bool) {
    let now = Instant::now();
    SLICE_BEGAN.set(Some(Begin { at: now, looked: (now, Answers::now()), is_last, is_urgent: false }));
    DISK_LOOK.set(Some(DiskLook {
        at: now,
        answers: Answers::now(),
        small_entries: SMALL_ENTRIES.load(Relaxed),
        clients_wait: false,
    }));
}

/// Says of the calling thread's work whether so much has gathered that clients will soon have to wait for it: then it does
/// not rest.
pub fn set_urgent(is_urgent: bool) {
    SLICE_BEGAN.set(SLICE_BEGAN.get().map(|begin| Begin { is_urgent, ..begin }));
}

/// Work that may wait rests here, if it is time to: it holds nothing that others want. Cheap enough for every few dozen
/// microseconds of work.
pub fn pause() {
    let Some(begin) = SLICE_BEGAN.get() else { return };
    let Begin { at, looked: (looked_at, looked), is_last, is_urgent: false } = begin else { return };
    let now = Instant::now();
    let worked = now - at;
    if worked < SLICE {
        return;
    }
    let answered = Answers::now();
    rest(rest_after(worked, answered.since(looked), now - looked_at, is_last && parallel::width() == 1));
    SLICE_BEGAN.set(Some(Begin { at: Instant::now(), looked: (now, answered), ..begin }));
}

/// How many of `bytes` the calling thread should read or write at once: few while many clients wait, because a commit queues
/// behind whatever the disk is at. Whole blocks, unless it is all of them.
#[must_use]
pub fn disk_piece(bytes: usize) -> usize {
    let Some(mut look) = DISK_LOOK.get() else { return bytes };
    let now = Instant::now();
    if now - look.at >= DISK_LOOK_EVERY {
        let (answers, small_entries) = (Answers::now(), SMALL_ENTRIES.load(Relaxed));
        let clients_wait = is_above(answers.since(look.answers).single, now - look.at, MANY_PER_SEC)
            || is_above(small_entries.wrapping_sub(look.small_entries), now - look.at, MANY_ENTRIES_PER_SEC);
        look = DiskLook { at: now, answers, small_entries, clients_wait };
        DISK_LOOK.set(Some(look));
    }
    if look.clients_wait { bytes.min(DISK_PIECE_BYTES) } else { bytes }
}

fn is_above(answers: u64, within: Duration, per_sec: u64) -> bool {
    u128::from(answers) * 1_000_000 > u128::from(per_sec) * within.as_micros()
}

/// How long to rest after some work, when so many requests were answered within a time.
fn rest_after(worked: Duration, answers: Answers, within: Duration, is_last: bool) -> Duration {
    let parts = if is_above(answers.single, within, MANY_PER_SEC) {
        REST_PARTS
    } else if is_last && is_above(answers.bulk, within, LOAD_PER_SEC) {
        REST_PARTS_BESIDE_LOAD
    } else {
        0
    };
    worked.min(WORKED_MAX) * parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_eighth_of_the_time_is_left_beside_many_clients() {
        let ms = Duration::from_millis;
        let rest_after =
            |worked, single, within| rest_after(worked, Answers { single, bulk: 100 }, within, false);
        assert_eq!(rest_after(ms(2), 0, ms(2)), ms(0));
        assert_eq!(rest_after(ms(2), 2, ms(2)), ms(0), "a thousand a second are not many");
        assert_eq!(rest_after(ms(2), 100, ms(2)), ms(14));
        assert_eq!(rest_after(ms(3), 100, ms(17)), ms(21), "while it rested");
        assert_eq!(rest_after(ms(900), 9_000, ms(900)), ms(28), "it had no core");
    }

    #[test]
    fn the_last_leave_a_load_the_most_of_the_disk() {
        let ms = Duration::from_millis;
        let rest_after = |bulk| rest_after(ms(2), Answers { single: 0, bulk }, ms(100), true);
        assert_eq!([rest_after(0), rest_after(1), rest_after(2)], [ms(0), ms(0), ms(6)]);
    }

    #[test]
    fn only_who_stands_behind_others_rests() {
        pause();
        assert!(SLICE_BEGAN.get().is_none());
    }
}
