//! What the stage shares with those who read heads for it and those who prove with its map.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use proof::key_map::{HEAD_STEP, Head};
use store::key_map::Snapshot;
use tokio::{sync::watch, time::timeout};
use types::{Seq, error::Error};

use crate::pipeline::worker::Notifier;

/// A proof waits this long for its head, and then judges whether to go on.
const WAIT: Duration = Duration::from_secs(2);

/// Waits of one proof. Together they stay below the 10 s after which a client tries another member.
const WAITS_MAX: u64 = 4;

/// A head in the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedHead {
    /// Its position.
    pub seq: Seq,
    /// Its value.
    pub head: Head,
}

/// The map as a head of the ledger has it.
#[derive(Clone, Debug)]
pub struct Checked {
    /// The head's position.
    pub seq: Seq,
    /// The map.
    pub snapshot: Snapshot,
}

impl Checked {
    /// Whether fewer than 256 of the first `to` records lie behind this map.
    #[must_use]
    pub const fn reaches(&self, to: u64) -> bool {
        self.snapshot.size() + HEAD_STEP > to
    }
}

/// How the stage fares.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// The newest head that the map has matched; none while the map is in doubt.
    pub checked: Option<Checked>,
    /// The newest head that was compared, if a rebuilt map differs from it.
    pub disputed: Option<Seq>,
    /// Heads that a rebuilt map has differed from since the start.
    pub disputes: u64,
    /// Errors of the map since the start.
    pub errors: u64,
    map_error: Option<String>,
    heads_error: Option<String>,
}

impl Progress {
    /// Why the map gives no proofs of new records, and what to do; none while it works.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        let disputed = self.disputed.map(|seq| {
            format!(
                "this node's key map differs from the head (its recorded root hash) at position {seq}, even after a \
                 rebuild. Key proofs resume with the next head that matches. Run `scribe monitor --key-map` to check \
                 whether the head is wrong"
            )
        });
        disputed.or_else(|| self.heads_error.clone()).or_else(|| self.map_error.clone())
    }
}

/// See the head of this file.
#[derive(Debug, Default)]
pub struct Mapping {
    /// Wakes the stage.
    pub notifier: Notifier,
    /// Heads that the stage has not taken; none until the ledger's newest head is known.
    heads: Mutex<Option<Vec<AppliedHead>>>,
    damage: Mutex<Option<Error>>,
    mapped: AtomicU64,
    progress: watch::Sender<Progress>,
}

impl Mapping {
    /// Hands the stage the next heads, oldest first, and wakes it. The first call has the ledger's newest head, if any.
    pub fn add_heads(&self, heads: Vec<AppliedHead>) {
        self.heads.lock().get_or_insert_default().extend(heads);
        self.notifier.notify();
    }

    /// Notes why the ledger's heads cannot be read, or that they can. Whether that is news.
    pub fn set_heads_error(&self, error: Option<&Error>) -> bool {
        let why =
            error.map(|error| format!("cannot read the key map's root hashes from the ledger: {error}"));
        self.progress.send_if_modified(|progress| {
            std::mem::replace(&mut progress.heads_error, why).is_some() != error.is_some()
        })
    }

    /// A reader could not use the map's files: has the stage open the map again.
    pub fn report_damage(&self, error: Error) {
        self.withdraw();
        *self.damage.lock() = Some(error);
        self.notifier.notify();
    }

    /// How many records are in the map: a multiple of 256.
    #[must_use]
    pub fn mapped(&self) -> Seq {
        Seq(self.mapped.load(Relaxed))
    }

    /// How the stage fares, now and later.
    #[must_use]
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// How the stage fares once a checked head [reaches](Checked::reaches) `to`, or none will in time.
    ///
    /// The wait goes on while heads come fast enough. Under a load, a client that had to ask again would ask for a later end,
    /// and get no proof for as long as the map lags.
    pub async fn wait_for_head(&self, to: u64) -> Progress {
        let is_decided = |now: &Progress| {
            now.disputed.is_some() || now.checked.as_ref().is_some_and(|checked| checked.reaches(to))
        };
        let size = || self.progress.borrow().checked.as_ref().map_or(0, |checked| checked.snapshot.size());
        let mut changes = self.progress();
        for waits_left in (0..WAITS_MAX).rev() {
            let before = size();
            if let Ok(Ok(decided)) = timeout(WAIT, changes.wait_for(is_decided)).await {
                return decided.clone();
            }
            let now = size();
            if now + now.saturating_sub(before) * waits_left + HEAD_STEP <= to {
                break;
            }
        }
        self.progress.borrow().clone()
    }

    pub(super) fn take_heads(&self) -> Option<Vec<AppliedHead>> {
        self.heads.lock().as_mut().map(std::mem::take)
    }

    pub(super) fn take_damage(&self) -> Option<Error> {
        self.damage.lock().take()
    }

    pub(super) fn set_mapped(&self, size: u64) {
        self.mapped.store(size, Relaxed);
    }

    pub(super) fn publish(&self, checked: Checked) {
        let mut older = Some(checked);
        self.progress.send_modify(|progress| {
            std::mem::swap(&mut progress.checked, &mut older);
            (progress.disputed, progress.map_error) = (None, None);
        });
        // Closing the last handle of a large removed file takes long, and readers would wait for the lock.
        drop(older);
    }

    pub(super) fn withdraw(&self) {
        self.progress.send_modify(|progress| progress.checked = None);
    }

    pub(super) fn dispute(&self, seq: Seq) {
        self.progress.send_modify(|progress| {
            progress.disputed = Some(seq);
            progress.disputes += 1;
        });
    }

    pub(super) fn set_error(&self, error: Option<&Error>) {
        self.progress.send_if_modified(|progress| {
            progress.map_error = error.map(|error| format!("the key map has failed: {error}"));
            progress.errors += u64::from(error.is_some());
            // Those who wait for a head go on to wait.
            false
        });
    }
}
