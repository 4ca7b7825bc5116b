//! Spreads pure computation over the machine's cores.
//!
//! The caller takes part and returns when all is done, so work may borrow, and what comes of it does not depend on who did
//! which piece: simulations replay. Callers of one [`Priority`] share one pool, whose threads have that priority. A single
//! pool would either let compression outrank requests, or keep a request waiting behind a thread that gets no core.

use std::{
    cell::Cell,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use rayon_core::{ThreadPool, ThreadPoolBuilder};

use super::{HELPERS_TIME, Priority, cpu_time, processors};

/// With fewer cores, the node's own threads keep all of them busy.
const CORES_MIN: usize = 3;

/// By priority; each is started by its first caller.
static POOLS: [OnceLock<Option<ThreadPool>>; 6] = [const { OnceLock::new() }; 6];

thread_local! {
    static PRIORITY: Cell<Priority> = const { Cell::new(Priority::Equal) };
}

/// The calling thread has this priority from now on, and so have those that help it.
pub(super) fn begin(priority: Priority) {
    PRIORITY.set(priority);
}

/// How many threads work on one [`map`] at most, the caller included.
#[must_use]
pub fn width() -> usize {
    Some(processors()).filter(|cores| *cores >= CORES_MIN).unwrap_or(1)
}

/// What `work` makes of each item, in the items' order. An item should take 20 µs or more, and wait for nothing.
///
/// # Panics
/// With the panic of `work`, once the other threads have finished.
pub fn map<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    match (items.len() > 1).then(pool).flatten() {
        Some(pool) => map_on(pool, items, work),
        None => items.iter().map(work).collect(),
    }
}

/// The caller's helpers; none on a small machine, or when the system had no threads left.
fn pool() -> Option<&'static ThreadPool> {
    // On Linux a thread inherits the nice value of the one that starts it.
    let start = || {
        let builder = ThreadPoolBuilder::new().thread_name(|_| "parallel".into());
        (width() > 1).then(|| builder.num_threads(width() - 1).build().ok()).flatten()
    };
    POOLS[PRIORITY.get() as usize].get_or_init(start).as_ref()
}

fn map_on<T: Sync, R: Send>(pool: &ThreadPool, items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let done = Mutex::new(Vec::with_capacity(items.len()));
    let take_items = || {
        loop {
            let at = next.fetch_add(1, Relaxed);
            let Some(item) = items.get(at) else { break };
            let result = work(item);
            done.lock().push((at, result));
        }
    };
    let helpers_time = (PRIORITY.get() == Priority::Spare).then(|| Mutex::new(HELPERS_TIME.get()));
    let help = || {
        let began = helpers_time.as_ref().map(|total| (total, cpu_time()));
        take_items();
        began.inspect(|(total, began)| *total.lock() += cpu_time().saturating_sub(*began));
    };
    pool.in_place_scope(|scope| {
        for _ in 1..items.len().min(pool.current_num_threads() + 1) {
            scope.spawn(|_| help());
        }
        take_items();
    });
    helpers_time.into_iter().for_each(|total| HELPERS_TIME.set(total.into_inner()));
    let mut done = done.into_inner();
    done.sort_unstable_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use std::{
        panic::{AssertUnwindSafe, catch_unwind},
        sync::Barrier,
    };

    use super::*;
    use crate::runtime::panic_text;

    fn helpers(threads: usize) -> ThreadPool {
        ThreadPoolBuilder::new().num_threads(threads).build().unwrap()
    }

    #[test]
    fn results_are_in_the_order_of_the_items() {
        let pool = helpers(3);
        for count in [0, 1, 2, 1000] {
            let items: Vec<u64> = (0..count).collect();
            let squares: Vec<u64> = items.iter().map(|n| n * n).collect();
            assert_eq!(map_on(&pool, &items, |n| n * n), squares);
            assert_eq!(map(&items, |n| n * n), squares);
        }
    }

    #[test]
    fn the_caller_takes_part_and_hears_of_a_helpers_panic() {
        let (pool, both) = (helpers(1), Barrier::new(2));
        let work = |_: &u8| {
            both.wait();
            assert!(pool.current_thread_index().is_none(), "in the helper");
        };
        let panic = catch_unwind(AssertUnwindSafe(|| map_on(&pool, &[1, 2], work))).unwrap_err();
        assert_eq!(panic_text(&*panic), "in the helper");
    }
}
