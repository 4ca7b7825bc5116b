//! Notices storage or replication that stands still.
//!
//! Stalled means that work waits and nothing moves. How long a queue is, or how old, does not count, so a busy node is not
//! stalled. Time is counted in polls, so a process that was paused does not blame its disk.

use std::time::Duration;

use replication::raft::{Positions, Stall};
use store::wal::WalHealth;
use tokio::time::sleep;

use super::{NodeInfo, watched_disk::WatchedDisk};

const POLL_EVERY: Duration = Duration::from_millis(250);

/// For the log, and for one call to the disk, besides the time that its bytes need on a slow disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(5);

/// For what sealing waits for out of sight, such as the index. One step of that can take many seconds on a busy machine.
const SEAL_TIMEOUT: Duration = Duration::from_secs(60);

/// For a commit, besides the time that the waiting entries need on a link that is hardly worth waiting for.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
const LINK_BYTES_PER_SEC_MIN: u64 = 16 << 10;

/// The most that one append carries, unless it has a single entry.
const APPEND_BYTES_MAX: usize = 4 << 20;

/// A narrow link keeps its connections. One that drops large packets loses them every few seconds.
const RECONNECTS_MAX: u64 = 2;

/// What health checks and the log say of stalled replication.
pub const REPLICATION_STALLED: &str = "replication is stalled: the other members answer heartbeats, but no entry was committed for over \
    30 s; check the network between the members for dropped large packets (a wrong MTU), and their disks";

/// For how long a position has stayed the same.
#[derive(Default)]
struct Standstill {
    position: Option<u64>,
    lasted: Duration,
}

impl Standstill {
    /// Takes the position at this poll; `None` while no work waits.
    fn poll(&mut self, position: Option<u64>) -> Duration {
        let is_same = position.is_some() && position == self.position;
        *self = Self { position, lasted: if is_same { self.lasted + POLL_EVERY } else { Duration::ZERO } };
        self.lasted
    }
}

/// A leader's commits.
#[derive(Default)]
struct Commits {
    standstill: Standstill,
    /// The count of the network when the standstill began.
    reconnects: u64,
}

impl Commits {
    fn poll(&mut self, node: &NodeInfo) {
        let Positions { committed, proposed, voters, .. } = node.consensus.positions();
        // Other causes have their own messages.
        let waits = committed < proposed
            && voters.len() > 1
            && node.consensus.can_commit()
            && node.wal.health() == WalHealth::Ok;
        let (stood, reconnects) =
            (self.standstill.poll(waits.then_some(committed)), node.traffic().reconnects);
        if stood.is_zero() {
            self.reconnects = reconnects;
        }
        let allowance = || {
            let entries = node.wal.read(committed..proposed, APPEND_BYTES_MAX).unwrap_or_default();
            let bytes: u64 = entries.iter().map(|entry| entry.payload.len() as u64).sum();
            Duration::from_secs(bytes / LINK_BYTES_PER_SEC_MIN)
        };
        let is_stalled = stood >= COMMIT_TIMEOUT
            && (node.consensus.is_replication_stalled()
                || reconnects - self.reconnects > RECONNECTS_MAX
                || stood >= COMMIT_TIMEOUT + allowance());
        if node.consensus.set_replication_stalled(is_stalled) {
            match is_stalled {
                true => base::error!("{REPLICATION_STALLED}"),
                false => base::info!("replication is no longer stalled"),
            }
        }
    }
}

/// Tells consensus and the log when a stall begins and ends, until its task is ended.
pub async fn watch_storage(node: NodeInfo, disk: WatchedDisk, unsealed_bytes_max: u64) {
    let [mut log, mut call, mut seal]: [Standstill; 3] = Default::default();
    let mut commits = Commits::default();
    loop {
        sleep(POLL_EVERY).await;
        commits.poll(&node);
        // A large group moves call by call; io_uring makes no calls that `disk` sees.
        let log_stood = log.poll(node.wal.groups_while_busy().map(|groups| groups + disk.log_calls()));
        let (number, doing) = disk.oldest_call().unzip();
        let call_stood = call.poll(number);
        let writes_wait = node.state.is_full(unsealed_bytes_max)
            && node.ingest.check_disk().is_ok()
            && !*node.wal.out_of_room().borrow();
        let seal_stood = seal.poll(writes_wait.then(|| node.sealed().0 + node.tree.size().0));

        // Calls that pass a hanging one must not end the stall with their allowance.
        let allowance = if node.consensus.stall().is_some() { Duration::ZERO } else { disk.allowance() };
        let is_log = log_stood >= DISK_TIMEOUT + allowance;
        let why = match doing {
            _ if is_log => Some(format!("the write-ahead log has written nothing for over {DISK_TIMEOUT:?}")),
            Some(doing) if call_stood >= DISK_TIMEOUT + allowance => {
                Some(format!("{doing} has taken over {DISK_TIMEOUT:?}"))
            }
            _ => (seal_stood >= SEAL_TIMEOUT)
                .then(|| format!("writes have waited over {SEAL_TIMEOUT:?} for a segment to be sealed")),
        };
        if node.consensus.set_stall(why.clone().map(|why| Stall { is_log, why })) {
            match why {
                Some(why) => {
                    base::error!(why, "storage is stalled: this node is unhealthy; check its disk")
                }
                None => base::info!("storage works again"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_idle_nor_moving_work_stands_still() {
        let mut standstill = Standstill::default();
        let positions = [None, None, Some(1), Some(1), Some(1), Some(2), Some(2), None, Some(2)];
        let polls = [0_u32, 0, 0, 1, 2, 0, 1, 0, 0];
        assert_eq!(positions.map(|at| standstill.poll(at)), polls.map(|polls| POLL_EVERY * polls));
    }
}
