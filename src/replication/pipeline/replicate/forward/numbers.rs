//! The numbers of the entries that this process forwards, by which the ledger knows one that comes to it twice.

use std::{collections::BTreeSet, sync::Arc};

use parking_lot::Mutex;
use store::state::forwarded::{Mark, OUTCOMES_MAX};
use types::NodeId;

/// The numbers of one life of a member.
#[derive(Debug)]
pub struct Numbers {
    member: NodeId,
    life: u64,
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
    pub fn new(member: NodeId, life: u64) -> Arc<Self> {
        Arc::new(Self { member, life, given: Mutex::default() })
    }

    /// Numbers an entry; none if one is waited for that is so old that the ledger could forget it.
    #[must_use]
    pub fn give(self: &Arc<Self>) -> Option<Numbered> {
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
