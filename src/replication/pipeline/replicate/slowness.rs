//! Whether this member's storage keeps up with the load, and whether it may give up leadership if not.
//!
//! A leader with fast followers commits without its own disk, until its memory is full. So slowness shows as an old write in
//! its log, or as backpressure. Both flicker, and count only if they were seen for most of ten seconds.
//!
//! Where all disks are equally slow, only the leader may notice. Leadership would then go round, so a member that got it from a
//! slow leader keeps it for a while.

use std::{sync::Arc, time::Duration};

use base::backoff::Backoff;
use parking_lot::Mutex;
use store::wal::Wal;
use tokio::time::Instant;

use crate::pipeline::backpressure::Backpressure;

/// Between two looks.
pub const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The looks that count: ten seconds.
const LOOKS: u32 = 20;

/// A write that has waited so long for the disk is a sign of slowness. No more than four seconds of writes wait for a commit.
const LOG_WAIT_MAX: Duration = Duration::from_secs(5);

/// How long a member keeps the leadership that it got from a slow leader.
const KEEP_FOR: Duration = Duration::from_mins(15);

/// A member that leads so soon after a slow leader's offer has got leadership for that reason.
const OFFER_LASTS: Duration = Duration::from_secs(30);

/// The first pause after a transfer that has failed. Each try delays writes, so the pause doubles up to [`KEEP_FOR`].
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(5);

/// This member's storage, as it is looked at. Cheap to clone; all clones are the same.
#[derive(Clone, Debug)]
pub struct Slowness {
    wal: Wal,
    unsealed: Backpressure,
    history: Arc<Mutex<History>>,
}

impl Slowness {
    pub fn new(wal: Wal, unsealed: Backpressure) -> Self {
        Self { wal, unsealed, history: Arc::default() }
    }

    /// To be called every [`LOOK_EVERY`].
    pub fn look(&self, leads: bool) {
        let is_behind = self.unsealed.is_active() || self.wal.oldest_wait() > LOG_WAIT_MAX;
        self.history.lock().note(is_behind, leads, Instant::now());
    }

    /// Whether the storage was behind for most of the last ten seconds.
    pub fn is_slow(&self) -> bool {
        self.history.lock().is_slow()
    }

    /// Whether slowness is a reason to transfer leadership now.
    pub fn may_hand_over(&self) -> bool {
        self.history.lock().may_hand_over(Instant::now())
    }

    /// A slow leader looks for a successor.
    pub fn note_offer(&self) {
        self.history.lock().offered = Some(Instant::now());
    }

    /// This member has begun a transfer, and leads on.
    pub fn note_failed_transfer(&self) {
        self.history.lock().note_failure(Instant::now());
    }
}

#[derive(Debug)]
struct History {
    /// A bit for each look, the newest lowest: whether the storage was behind.
    behind: u32,
    offered: Option<Instant>,
    keeps_until: Option<Instant>,
    transfers: Backoff,
}

impl Default for History {
    fn default() -> Self {
        Self {
            behind: 0,
            offered: None,
            keeps_until: None,
            transfers: Backoff::new(RETRY_PAUSE_MIN, KEEP_FOR),
        }
    }
}

impl History {
    fn note(&mut self, is_behind: bool, leads: bool, now: Instant) {
        self.behind = (self.behind << 1 | u32::from(is_behind)) & ((1 << LOOKS) - 1);
        if !leads {
            self.transfers.reset();
        } else if self.offered.take().is_some_and(|at| now - at < OFFER_LASTS) {
            self.keeps_until = Some(now + KEEP_FOR);
        }
    }

    const fn is_slow(&self) -> bool {
        self.behind.count_ones() > LOOKS / 2
    }

    fn may_hand_over(&self, now: Instant) -> bool {
        self.keeps_until.is_none_or(|until| now >= until)
    }

    fn note_failure(&mut self, now: Instant) {
        self.keeps_until = Some(now + self.transfers.fail_at(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_counts_if_it_is_on_for_most_of_ten_seconds() {
        let is_ever_slow = |is_behind: fn(u32) -> bool| {
            let mut history = History::default();
            (0..100).any(|look| {
                history.note(is_behind(look), true, Instant::now());
                history.is_slow()
            })
        };
        assert!(is_ever_slow(|look| look % 3 > 0));
        assert!(!is_ever_slow(|look| look % 2 > 0));
        assert!(!is_ever_slow(|look| look % 30 < 10), "a seal of five seconds");
    }

    #[test]
    fn leadership_from_a_slow_leader_is_kept_and_any_other_is_not() {
        let (start, secs) = (Instant::now(), Duration::from_secs);
        for (leads_after, is_kept) in [(secs(1), true), (OFFER_LASTS, false)] {
            let mut history = History { offered: Some(start), ..History::default() };
            history.note(true, false, start);
            history.note(true, true, start + leads_after);
            assert_eq!(history.may_hand_over(start + KEEP_FOR), !is_kept);
            assert!(history.may_hand_over(start + leads_after + KEEP_FOR));
        }
    }

    #[test]
    fn failed_transfers_become_rare() {
        let (mut history, now) = (History::default(), Instant::now());
        let pauses = [(); 10].map(|()| {
            history.note_failure(now);
            (history.keeps_until.unwrap() - now).as_secs()
        });
        assert_eq!(pauses, [5, 10, 20, 40, 80, 160, 320, 640, 900, 900]);
    }
}
