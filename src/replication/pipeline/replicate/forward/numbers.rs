//! The numbers of the entries that this process forwards, by which the ledger knows one that comes to it twice.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use proof::types::NodeId;
use store::state::{
    State,
    forwarded::{FORWARDED_LEVEL, Mark, OUTCOMES_MAX},
};

/// The numbers of one life of a member.
#[derive(Debug)]
pub struct Numbers {
    member: NodeId,
    life: u64,
    state: Arc<State>,
    /// Whether the ledger's level was seen to be high enough; it never falls.
    are_known: AtomicBool,
    given: Mutex<Given>,
}

#[derive(Debug, Default)]
struct Given {
    next: u64,
    /// Entries whose outcome is waited for.
    unsettled: BTreeSet<u64>,
}

/// An entry whose outcome is waited for, until this is dropped.
#[derive(Debug)]
pub struct Numbered {
    numbers: Arc<Numbers>,
    mark: Mark,
}

impl Numbers {
    /// For `member`, in a life of its process that no other has the number of.
    #[must_use]
    pub fn new(member: NodeId, life: u64, state: Arc<State>) -> Arc<Self> {
        let (are_known, given) = (AtomicBool::new(false), Mutex::default());
        Arc::new(Self { member, life, state, are_known, given })
    }

    /// Numbers an entry; none while some member would not know what a mark is, or if one is waited for that is so old
    /// that the ledger could forget it.
    #[must_use]
    pub fn give(self: &Arc<Self>) -> Option<Numbered> {
        if !self.are_known.load(Relaxed) {
            let level = self.state.settings()?.feature_level;
            self.are_known.store(level >= FORWARDED_LEVEL, Relaxed);
            if level < FORWARDED_LEVEL {
                return None;
            }
        }
        let mut given = self.given.lock();
        let number = given.next;
        let settled = given.unsettled.first().copied().unwrap_or(number);
        if number - settled >= OUTCOMES_MAX {
            return None;
        }
        given.next += 1;
        given.unsettled.insert(number);
        let mark = Mark { member: self.member, life: self.life, number, settled };
        Some(Numbered { numbers: Arc::clone(self), mark })
    }
}

impl Numbered {
    /// What the entry is known by.
    #[must_use]
    pub fn mark(&self) -> &Mark {
        &self.mark
    }
}

impl Drop for Numbered {
    fn drop(&mut self) {
        self.numbers.given.lock().unsettled.remove(&self.mark.number);
    }
}
