//! Holds a leader's entries back while this member has no memory for them, or its log is stalled.
//!
//! Apply never waits, so whatever the log takes will be in memory soon. A member therefore waits while too much is unsealed,
//! and also while apply is behind the log, which takes packed entries far faster than they are applied.

use std::{collections::VecDeque, io, time::Duration};

use openraft::{Raft, ServerState, async_runtime::watch::WatchReceiver, raft::AppendEntriesRequest};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep},
};

use super::{Replica, Stall, TypeConfig, state_machine::StateMachine, types::plain_bytes};

/// How long an append waits while no other goes on. A refusal makes the leader send everything in flight again, so it comes only shortly before
/// the leader's own timeout.
const WAIT_MAX: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(5);

/// Plain bytes that may be committed here and not applied. Uncommitted entries do not count: they may need the next append.
const UNAPPLIED_BYTES_MAX: u64 = 16 << 20;

/// A member that is further behind is catching up. No write waits for it, so it need not run far ahead of its seal.
const BEHIND_ENTRIES: u64 = 16;

/// Apply keeps up with smaller appends.
const COUNTED_BYTES_MIN: u64 = 64 << 10;

/// The appends that wait, and the large ones that are not applied.
#[derive(Debug, Default)]
pub struct Room {
    /// Held by whoever waits, so that appends go on in the order they came.
    admitted: Mutex<Admitted>,
}

#[derive(Debug, Default)]
struct Admitted {
    /// The last index and the plain bytes of each.
    unapplied: VecDeque<(u64, u64)>,
    /// When the last entries went on.
    at: Option<Instant>,
}

impl Room {
    /// Waits until the appends before this one have gone on, and for room if it has entries.
    ///
    /// # Errors
    /// `WouldBlock` when there is none for long, `NotConnected` when the log stays stalled: the leader tries again after a pause.
    pub async fn wait_for(
        &self,
        append: &AppendEntriesRequest<TypeConfig>,
        raft: &Raft<TypeConfig, StateMachine>,
        replica: &dyn Replica,
        stall: &watch::Receiver<Option<Stall>>,
    ) -> io::Result<()> {
        let came = Instant::now();
        let Admitted { unapplied, at } = &mut *self.admitted.lock().await;
        let deadline = at.map_or(came, |at| at.max(came)) + WAIT_MAX;
        let gives_up =
            || Instant::now() >= deadline || raft.metrics().borrow_watched().state == ServerState::Shutdown;
        // One large entry on a slow disk looks like a stall.
        while let Err(error) = check_log(stall) {
            if gives_up() {
                return Err(error);
            }
            sleep(PAUSE).await;
        }
        let Some(last) = append.entries.last() else { return Ok(()) };
        let is_catching_up =
            append.leader_commit.is_some_and(|commit| commit.index > last.log_id.index + BEHIND_ENTRIES);
        while replica.is_full()
            || is_catching_up && replica.is_half_full()
            || is_apply_behind(unapplied, raft)
        {
            if gives_up() {
                let why = "records arrive faster than this member can write segments";
                return Err(io::Error::new(io::ErrorKind::WouldBlock, why));
            }
            sleep(PAUSE).await;
        }
        *at = Some(Instant::now());
        let (index, bytes) = (last.log_id.index, append.entries.iter().map(plain_bytes).sum());
        if bytes >= COUNTED_BYTES_MIN {
            // Entries that are sent again, or replace others, count once.
            unapplied.retain(|(earlier, _)| *earlier < index);
            unapplied.push_back((index, bytes));
        }
        Ok(())
    }
}

/// Fails while this member's log is stalled.
pub fn check_log(stall: &watch::Receiver<Option<Stall>>) -> io::Result<()> {
    match stall.borrow().as_ref().is_some_and(|stall| stall.is_log) {
        true => Err(io::Error::new(
            io::ErrorKind::NotConnected,
            "cannot accept entries from the leader: writes to the local WAL are stalled",
        )),
        false => Ok(()),
    }
}

fn is_apply_behind(unapplied: &mut VecDeque<(u64, u64)>, raft: &Raft<TypeConfig, StateMachine>) -> bool {
    if unapplied.is_empty() {
        return false;
    }
    let metrics = raft.metrics();
    let [applied, committed] = {
        let metrics = metrics.borrow_watched();
        [metrics.last_applied, metrics.local_committed].map(|id| id.map(|id| id.index))
    };
    unapplied.retain(|(index, _)| Some(*index) > applied);
    let due = unapplied.iter().filter(|(index, _)| Some(*index) <= committed);
    due.map(|(_, bytes)| bytes).sum::<u64>() > UNAPPLIED_BYTES_MAX
}
