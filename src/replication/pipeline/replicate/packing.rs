//! Decides which entries are [packed](store::state::batch::packed), and spares their author the unpacking.

use std::{sync::Arc, time::Duration};

use base::{backoff::Backoff, config::WalCompression, threads::MANY_PROCESSORS};
use bytes::Bytes;
use parking_lot::Mutex;
use store::{
    state::{State, batch::packed::PLAIN_BYTES},
    wal::Wal,
};
use tokio::time::Instant;

use crate::raft::Consensus;

/// A single node with few processors packs entries from this size on. Smaller ones come from light load or single writes, which
/// no disk's bandwidth limits.
const BULK_BYTES_MIN: usize = 64 << 10;

/// Such a node always packs entries from this size on. A plain one occupies the log for so long that the requests behind it
/// leave the cores idle.
const HUGE_BYTES_MIN: usize = 16 << 20;

/// The seal is behind when two segments wait for it, or one if so much is unsealed.
const BEHIND_BYTES: u64 = 128 << 20;

/// Such a node decides anew at this interval.
const INTERVAL: Duration = Duration::from_millis(500);

/// It decides sooner while it packs although its cores are the limit.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);

/// The log's writer has no time to spare when it is busy for this share of an interval.
const BUSY_SHARE: f64 = 0.9;

/// The first pause after the disk was too slow for plain entries, and the longest.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_mins(15);

/// Decides for each entry.
#[derive(Debug)]
pub struct Packing {
    setting: WalCompression,
    wal: Wal,
    switch: Mutex<Switch>,
}

impl Packing {
    /// With many processors, a single node's disk is the limit sooner than its CPU, so `auto` always packs.
    #[must_use]
    pub fn new(setting: WalCompression, processors: usize, wal: Wal) -> Self {
        let is_always = setting == WalCompression::Auto && processors >= MANY_PROCESSORS;
        let switch = Mutex::new(Switch::new(Instant::now()));
        Self { setting: if is_always { WalCompression::On } else { setting }, wal, switch }
    }

    /// Whether a batch entry of so many bytes is to be packed now. The time to pack a throttled entry counts four times,
    /// since it lengthens the distance to the next.
    pub fn is_wanted(&self, bytes: usize, is_throttled: bool, state: &State, consensus: &Consensus) -> bool {
        let is_plain = || {
            let waiting = if state.unsealed_bytes() >= BEHIND_BYTES { 0 } else { 1 };
            let is_cpu_bound = is_throttled || state.closed_behind(waiting).is_some();
            self.switch.lock().is_plain(Instant::now(), is_cpu_bound, || self.writing_time())
        };
        PLAIN_BYTES.contains(&bytes)
            && match self.setting {
                WalCompression::On => true,
                WalCompression::Auto => {
                    consensus.has_other_members()
                        || bytes >= HUGE_BYTES_MIN
                        || (bytes >= BULK_BYTES_MIN && !is_plain())
                }
                _ => false,
            }
    }

    /// How long the log's writer has been busy in all.
    fn writing_time(&self) -> Duration {
        let syncs = self.wal.metrics().sync_us;
        Duration::from_micros((syncs.mean() * syncs.len() as f64) as u64)
    }
}

/// Stops a small single node from packing while the seal or small requests need the cores, and the disk carries plain entries.
///
/// The time of a sync does not show the disk's bandwidth, so only an attempt can. Failed attempts become rare.
#[derive(Debug)]
struct Switch {
    is_plain: bool,
    /// The last decision, and the writer's busy time until then.
    decided: (Instant, Duration),
    retry_at: Instant,
    attempts: Backoff,
}

impl Switch {
    fn new(now: Instant) -> Self {
        let attempts = Backoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
        Self { is_plain: false, decided: (now, Duration::ZERO), retry_at: now, attempts }
    }

    fn is_plain(
        &mut self,
        now: Instant,
        is_cpu_bound: bool,
        writing_time: impl FnOnce() -> Duration,
    ) -> bool {
        let (then, written_for) = self.decided;
        let interval = if is_cpu_bound && !self.is_plain { FIRST_INTERVAL } else { INTERVAL };
        if now - then < interval {
            return self.is_plain;
        }
        self.decided = (now, writing_time());
        let has_time = self.decided.1.saturating_sub(written_for) < (now - then).mul_f64(BUSY_SHARE);
        match (self.is_plain, has_time) {
            (true, false) => self.retry_at = now + self.attempts.fail_at(now),
            (true, true) if is_cpu_bound => self.attempts.reset(),
            _ => {}
        }
        self.is_plain = is_cpu_bound && has_time && now >= self.retry_at;
        self.is_plain
    }
}

/// The plain bytes of the packed entries that this member has proposed and not applied. Cheap to clone; all clones are the same.
///
/// An entry is found by the address of its packed bytes, which the log hands on without a copy. They are kept here, too, so
/// no other entry can have that address.
#[derive(Clone, Debug, Default)]
pub struct OwnEntries(Arc<Mutex<Vec<(Bytes, Bytes)>>>);

/// Keeps an entry in [`OwnEntries`] until it is dropped.
#[derive(Debug)]
pub struct Kept {
    own: OwnEntries,
    packed: Bytes,
}

impl OwnEntries {
    /// Keeps the plain bytes of `packed`.
    #[must_use]
    pub fn keep(&self, packed: &Bytes, plain: Bytes) -> Kept {
        self.0.lock().push((packed.clone(), plain));
        Kept { own: self.clone(), packed: packed.clone() }
    }

    /// Takes out the plain bytes of this very buffer, if they are kept.
    #[must_use]
    pub fn take(&self, packed: &Bytes) -> Option<Bytes> {
        let mut kept = self.0.lock();
        let at = kept.iter().position(|(known, _)| std::ptr::eq::<[u8]>(&**known, &**packed))?;
        Some(kept.swap_remove(at).1)
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        drop(self.own.take(&self.packed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The intervals of an hour in which entries are plain, where those keep the writer busy for this share.
    fn plain_intervals(is_cpu_bound: bool, plain_share: f64) -> usize {
        let (mut now, mut written_for) = (Instant::now(), Duration::ZERO);
        let mut switch = Switch::new(now);
        let is_plain = |_: &u32| {
            now += INTERVAL;
            written_for += INTERVAL.mul_f64(if switch.is_plain { plain_share } else { 0.5 });
            switch.is_plain(now, is_cpu_bound, || written_for)
        };
        (0..7_200).filter(is_plain).count()
    }

    #[test]
    fn entries_are_plain_only_while_the_cores_are_the_limit_and_a_slow_disk_is_tried_seldom() {
        assert_eq!((plain_intervals(true, 0.7), plain_intervals(false, 0.7)), (7_200, 0));
        assert!((1..15).contains(&plain_intervals(true, 1.0)));
    }

    #[test]
    fn only_the_very_buffer_finds_its_plain_bytes_and_only_while_they_are_kept() {
        let (own, packed) = (OwnEntries::default(), Bytes::from(b"packed".to_vec()));
        let kept = own.keep(&packed, "plain".into());
        assert_eq!((own.take(&packed.to_vec().into()), own.take(&packed.slice(..3))), (None, None));
        assert_eq!(own.take(&packed.clone()), Some("plain".into()));
        drop((kept, own.keep(&packed, "plain".into())));
        assert_eq!(own.take(&packed), None);
    }
}
