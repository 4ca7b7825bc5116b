//! Stage 5, seal: turns full segments that are proven into files.
//!
//! Takes closed segments from the state, oldest first, gives immutable files to `sealed` and boundaries to consensus,
//! which then gives up the log before them. This module does not own where a segment ends (`state`), its format
//! (`segment`), nor the index, which it wakes.
//!
//! Two files may be written at once, but they are named and installed in order, so a crash leaves no gap.
//!
//! A crash at any moment leaves a segment whole or not at all; the one that was lost is cut again, the same, when
//! the log is replayed. A segment never ends behind what this member's own log has on disk, although a follower may
//! have applied more: a start takes such a log for one that has lost its end.

pub(super) mod age;
pub mod index;
mod job;
pub(super) mod seal_signer;
pub mod search_filters;
pub(super) mod writers;

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use base::{
    config::Compression,
    planted::{NOT_PLANTED, Planted, is_planted},
    threads::{MANY_PROCESSORS, Priority, load::Load},
};
use proof::Hash;
use store::{
    sealed::UNINDEXED_MAX,
    segment::{Packing, file_name, remove, unfinished},
    state::{ClosedSegment, State, boundary},
    tree::Tree,
    wal::Wal,
};
use tokio::sync::watch;
use types::{
    Seq,
    error::{Code, Result},
};

use self::{
    job::{Job, Written},
    seal_signer::SealSigner,
    writers::{Pending, Writers},
};
use super::{
    gauge::{Gauge, Stay},
    worker::{Next, Notifier, Worker},
};
use crate::raft::Boundary;

/// Segments that a machine with many processors writes at once.
pub(super) const OVERLAPPED: usize = 2;

/// A smaller machine does the same, because one writer leaves a core idle during a bulk load. Beside many clients with small
/// requests, which need that core, it does so only from this backlog on. The default bound on unsealed records never allows that much.
const OVERLAP_BACKLOG_BYTES: u64 = 384 << 20;

/// Segments that a machine writes at once, whatever its backlog.
pub(super) const fn at_once(processors: usize) -> usize {
    if processors >= MANY_PROCESSORS { OVERLAPPED } else { 1 }
}

/// Whether a machine with few processors writes [`OVERLAPPED`] segments at once.
const fn overlaps(unsealed_bytes: u64, load: Load) -> bool {
    unsealed_bytes >= OVERLAP_BACKLOG_BYTES || !load.has_many_clients()
}

/// Records wait for the seal in memory, up to a bound; whoever sends some waits for an answer.
pub(super) const PRIORITY: Priority = Priority::Less;

/// How soon a log that is not on disk as far as it was applied is looked at again.
const LOG_RETRY: Duration = Duration::from_millis(2);

/// How often a full disk is tried again.
const FULL_DISK_RETRY: Duration = Duration::from_secs(1);

/// The stage.
pub struct Seal {
    state: Arc<State>,
    tree: Arc<Tree>,
    wal: Wal,
    boundaries: watch::Sender<Option<Boundary>>,
    index: Notifier,
    gauge: Arc<Gauge>,
    /// Whether the last segment had no room: those who wait for it need not wait long.
    disk_is_full: Arc<AtomicBool>,
    packing: Packing,
    /// None in an embedded ledger.
    signer: Option<SealSigner>,
    writers: Writers,
    /// Segments that are written at once.
    at_once: usize,
    /// Of the oldest closed segments, in their order.
    started: VecDeque<Started>,
    name_out_of_order: Planted,
}

/// A segment that is being written, or waits for its turn to be named.
struct Started {
    closed: Arc<ClosedSegment>,
    end: Seq,
    pending: Pending,
    _stay: Stay,
}

/// How segments are stored, as `storage.compression` says.
#[must_use]
pub const fn packing_of(compression: Compression) -> Packing {
    match compression {
        Compression::Best => Packing::Best,
        Compression::Off => Packing::None,
        // `Fast`, the default.
        _ => Packing::Fast,
    }
}

impl Seal {
    /// Seals what `state` has closed, `tree` has proven and `wal` has on disk, tells `boundaries` and wakes `index`.
    #[must_use]
    pub fn new(
        state: Arc<State>,
        tree: Arc<Tree>,
        wal: Wal,
        boundaries: watch::Sender<Option<Boundary>>,
        index: Notifier,
        gauge: Arc<Gauge>,
        disk_is_full: Arc<AtomicBool>,
    ) -> Self {
        Self {
            state,
            tree,
            wal,
            boundaries,
            index,
            gauge,
            disk_is_full,
            packing: Packing::None,
            signer: None,
            writers: Writers::default(),
            at_once: 1,
            started: VecDeque::new(),
            name_out_of_order: NOT_PLANTED,
        }
    }

    /// Compresses segments as `storage.compression` says.
    #[must_use]
    pub fn compressing(self, compression: Compression) -> Self {
        Self { packing: packing_of(compression), ..self }
    }

    /// Writes up to [`OVERLAPPED`] segments at once.
    pub(super) fn overlapping(self, writers: Writers, processors: usize) -> Self {
        Self { writers, at_once: at_once(processors), ..self }
    }

    pub(super) fn planting(self, name_out_of_order: Planted) -> Self {
        Self { name_out_of_order, ..self }
    }

    /// The planted bug. The name is taken back, so that only a crash shows the gap.
    fn name_second_for_a_moment(&self) {
        let (sealed, Some(second)) = (self.state.sealed(), self.started.get(1)) else { return };
        let (io, path) = (sealed.io(), sealed.dir().join(file_name(second.closed.id)));
        drop(io.rename(&unfinished(&path), &path).and_then(|()| io.sync_dir(sealed.dir())));
        drop(io.rename(&path, &unfinished(&path)));
    }

    pub(super) fn signing(self, signer: Option<SealSigner>) -> Self {
        Self { signer, ..self }
    }

    /// Signs the newest segment if it was fetched from another member, or its signature was lost.
    fn sign_newest(&mut self) -> Next {
        let (sealed, Some(signer)) = (self.state.sealed(), &mut self.signer) else { return Next::Notified };
        if let Some(newest) = sealed.segments().last() {
            signer.cover(&**sealed.io(), newest.summary().end_seq, Hash(newest.summary().root_after));
        }
        if signer.is_failing() { Next::In(FULL_DISK_RETRY) } else { Next::Notified }
    }

    /// Starts the jobs of the next segments that are ready, until `count_max` are started. Says when to look again.
    fn start_jobs(&mut self, count_max: usize) -> Next {
        let sealed = self.state.sealed();
        while self.started.len() < count_max
            && let Some((closed, end)) = self.state.closed_behind(self.started.len())
        {
            // An index whose disk fails holds up reads, not writes.
            let waits_for_index = sealed.unindexed() >= UNINDEXED_MAX && sealed.index_trouble().is_none();
            if end > self.tree.size() || waits_for_index {
                // `prove` and `index` ring when they have come further.
                break;
            }
            if !self.wal.has_reached(closed.last_log) {
                return Next::In(LOG_RETRY);
            }
            let (stay, packing) = (self.gauge.enter(1, 0), self.packing);
            let job =
                Job { sealed: sealed.clone(), tree: self.tree.clone(), closed: closed.clone(), end, packing };
            let pending = if count_max > 1 { self.writers.start(job) } else { Writers::default().start(job) };
            self.started.push_back(Started { closed, end, pending, _stay: stay });
        }
        Next::Notified
    }

    /// Gives up all jobs after the oldest has failed. The later ones' files would take the room that the oldest needs.
    fn give_up_jobs(&mut self) {
        let sealed = self.state.sealed();
        for (at, Started { closed, pending, .. }) in self.started.drain(..).enumerate() {
            if at > 0 {
                pending.discard();
                // The next attempt removes what is left.
                let _ = remove(&**sealed.io(), &unfinished(&sealed.dir().join(file_name(closed.id))));
            }
        }
    }

    /// Hands the oldest closed segment over to its file, which has its name.
    fn install(&mut self, closed: &ClosedSegment, end: Seq, root: Hash) -> Result<()> {
        let sealed = self.state.sealed();
        // The signature comes first, so that a copy made right after `scribe seal` has it.
        if let Some(signer) = &mut self.signer {
            signer.cover(&**sealed.io(), end, root);
        }
        let segment = sealed.install(closed.id)?;
        let summary = segment.summary();
        // If a quorum has another, the node ends here, and so does every start: the entry that says so is behind the
        // segment.
        self.state.check_sealed(closed.id, summary.into())?;
        base::debug!(id = %closed.id, first = %closed.first_seq(), end = %end, bytes = segment.stored_bytes(), "segment sealed");
        // Readers find its records in the file before they lose them in memory.
        self.state.release_oldest_closed();
        self.tree.release(end);
        let membership = boundary::Boundary::decode(&closed.boundary)?.membership;
        self.boundaries.send_replace(Some(Boundary { log: closed.last_log, membership }));
        self.index.notify();
        Ok(())
    }
}

impl Worker for Seal {
    const NAME: &'static str = "seal";
    const LINGER: Duration = Duration::ZERO;
    // What is not sealed at a stop is in the log.
    const FINISHES: bool = false;
    const PRIORITY: Option<Priority> = Some(PRIORITY);

    fn work(&mut self) -> Result<Next> {
        if self.state.oldest_closed().is_none() {
            return Ok(self.sign_newest());
        }
        let at_once = match self.state.unsealed_bytes() {
            _ if self.disk_is_full.load(Ordering::Relaxed) => 1,
            // A simulation has no threads, and so never asks for the load.
            bytes if self.writers.has_threads() && overlaps(bytes, Load::now()) => OVERLAPPED,
            _ => self.at_once,
        };
        let next = self.start_jobs(at_once);
        let Some((result, closed, end)) = self
            .started
            .front()
            .and_then(|oldest| Some((oldest.pending.result()?, oldest.closed.clone(), oldest.end)))
        else {
            return Ok(next);
        };
        if is_planted(self.name_out_of_order) {
            self.name_second_for_a_moment();
        }
        let named = result.and_then(|Written { file, root }| {
            if at_once > 1 {
                // The writer that has become free does not wait for the syncs that follow.
                self.start_jobs(at_once + 1);
            }
            Ok((file.rename()?.1, root))
        });
        let (filter, root) = match named.inspect_err(|_| self.give_up_jobs()) {
            Ok(named) => named,
            // What was written of it is written anew; until then it is in memory and in the log, and in the end
            // writers wait.
            Err(error) if error.code() == Code::DiskFull => {
                if !self.disk_is_full.swap(true, Ordering::Relaxed) {
                    base::warn!(%error, "cannot write a segment; retrying: free some space");
                }
                return Ok(Next::In(FULL_DISK_RETRY));
            }
            Err(error) => return Err(error),
        };
        // From here on the segment is on disk under its name: recovery begins behind it.
        self.disk_is_full.store(false, Ordering::Relaxed);
        if let Some(filter) = filter {
            self.state.sealed().search_filters().offer(closed.id, filter);
        }
        self.install(&closed, end, root).inspect_err(|_| self.give_up_jobs())?;
        self.started.pop_front();
        Ok(Next::Now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_writer_leaves_its_core_to_many_clients_unless_the_backlog_is_large() {
        let bulk = Load { is_saturated: true, ..Load::default() };
        assert!(overlaps(0, bulk));
        for load in [Load { has_many_answers: true, ..bulk }, Load { has_many_commits: true, ..bulk }] {
            assert!(!overlaps(OVERLAP_BACKLOG_BYTES - 1, load) && overlaps(OVERLAP_BACKLOG_BYTES, load));
        }
    }
}
