//! A leader that cannot archive looks for a successor that can, and the other voters prove a write when it does.
//!
//! ```text
//! leader:   failures, or one step that hangs ─► "seeks a writer" in its vitals ─► members with a newer proof ─► pipeline::replicate::hand_over
//! voter:                                        └─► a small test write ─► its time in the vitals ─┘
//! ```
//!
//! A store may take small writes and refuse segments. A member that has seen this as the leader offers no proof until another segment
//! is archived, so leadership visits each voter at most once.

use std::time::Duration;

use base::backoff::Backoff;
use store::archive::{
    fence::{Claim, holder},
    probe::test_write,
    progress::Failure,
};
use tokio::time::{Instant, sleep};
use types::error::{Error, Result};

use super::{Archive, ArchiveDeps, RETRY_MIN};
use crate::archiver::{
    decide::Step,
    failed::pause_max,
    reach::Reach,
    work::{is_same, look},
};

/// A request that takes longer, beyond the time for its bytes, counts as hanging.
const HANGS_AFTER: Duration = Duration::from_secs(30);

/// The same for steps of many requests.
const LONG_STEP_HANGS_AFTER: Duration = Duration::from_secs(300);

/// A third of the slowest transfer that a bucket's timeouts allow: a step uploads a segment, reads it back and uploads the next.
const BYTES_PER_SEC_MIN: u64 = (128 << 10) / 3;

/// What this member knows of its own ability to archive.
#[derive(Debug)]
pub(super) struct Handover {
    reach: Reach,
    /// So many segments were archived when this member's uploads failed although its test writes worked.
    failed_at: Option<u64>,
    /// Test writes get rarer, since a write-once bucket keeps each.
    test_writes: Backoff,
}

impl Handover {
    pub(super) fn new(retry_max: Duration) -> Self {
        Self {
            reach: Reach::default(),
            failed_at: None,
            test_writes: Backoff::new(RETRY_MIN, pause_max(retry_max)),
        }
    }
}

impl Archive {
    /// Takes a step, and looks for a successor while the step hangs.
    pub(super) async fn act_watched(&mut self, step: Step) -> Result<()> {
        let ArchiveDeps { consensus, peers, progress, state, .. } = &self.deps;
        let limit = match step {
            Step::Add(id) => {
                let bytes = state.sealed().segment(id).map_or(0, |segment| segment.stored_bytes());
                HANGS_AFTER + Duration::from_secs(bytes / BYTES_PER_SEC_MIN)
            }
            Step::Look | Step::Probe => HANGS_AFTER,
            _ => LONG_STEP_HANGS_AFTER,
        };
        let (consensus, peers, progress) = (consensus.clone(), peers.clone(), progress.clone());
        let (archived, mut reach, mut has_hung) = (state.archived().end, Reach::default(), false);
        let watch = async {
            sleep(limit).await;
            loop {
                has_hung |= consensus.is_leader();
                progress.note_writers(
                    consensus.is_leader().then(|| reach.fail(Instant::now(), peers.archive_written())),
                );
                sleep(RETRY_MIN).await;
            }
        };
        let done = tokio::select! {
            biased;
            done = self.act(step) => done,
            never = watch => never,
        };
        if has_hung && done.is_err() && matches!(step, Step::Add(_)) {
            self.handover.failed_at = Some(archived);
        }
        match &done {
            Ok(()) => {
                self.handover.reach = Reach::default();
                self.deps.progress.note_writers(None);
            }
            // The pause before the next attempt is no reason to stop looking.
            Err(_) if has_hung => self.handover.reach = reach,
            Err(_) => {}
        }
        done
    }

    /// Counts a leader's failure, if a successor might not have it.
    pub(super) async fn look_for_successors(&mut self, step: Step, error: &Error) {
        let ArchiveDeps { consensus, peers, .. } = &self.deps;
        let written = peers.archive_written();
        let can_hand_over = consensus.is_leader() && consensus.positions().voters.len() > 1;
        let successors = if can_hand_over && self.may_be_own_fault(step, error).await {
            Some(self.handover.reach.fail(Instant::now(), written))
        } else {
            self.handover.reach = Reach::default();
            None
        };
        self.deps.progress.note_writers(successors);
    }

    /// Damage, and another cluster's claim, would stop every member.
    async fn may_be_own_fault(&mut self, step: Step, error: &Error) -> bool {
        let ArchiveDeps { store, executor, state, epoch, cluster, .. } = &self.deps;
        if executor.run(look(store.clone(), self.store)).await.is_err() {
            return true;
        }
        if Failure::of(error) == Failure::Broken || !matches!(step, Step::Add(_) | Step::Probe) {
            return false;
        }
        // Only members whose own probe has worked try a write.
        if step == Step::Probe {
            return true;
        }
        let (store, own) = (store.clone(), Claim { epoch: *epoch, cluster: *cluster });
        if executor
            .run(async move { Ok(holder(&*store).await?) })
            .await
            .is_ok_and(|holder| holder != Some(own))
        {
            return false;
        }
        let archived = Some(state.archived().end);
        if self.handover.failed_at != archived && self.test_write().await.is_ok() {
            self.handover.failed_at = archived;
        }
        true
    }

    /// On another voter: proves a write while the leader seeks a successor.
    pub(super) async fn offer_to_lead(&mut self) {
        let ArchiveDeps { consensus, peers, state, progress, .. } = &self.deps;
        let leader = consensus.leader().and_then(|(leader, _)| peers.newest(leader));
        let is_wanted = leader.is_some_and(|leader| leader.seeks_archive_writer)
            && self.store.is_some()
            && self.handover.failed_at != Some(state.archived().end)
            && consensus.positions().voters.contains(&consensus.id());
        if !is_wanted {
            self.handover.test_writes.reset();
            return progress.note_written(false);
        }
        if self.handover.test_writes.is_due() {
            let written = self.test_write().await;
            if let Err(error) = &written
                && self.handover.test_writes.failures() == 0
            {
                base::warn!(%error, "the leader cannot archive, and this member cannot write to the archive either");
            }
            self.handover.test_writes.fail();
            self.deps.progress.note_written(written.is_ok());
        }
    }

    async fn test_write(&self) -> Result<()> {
        let ArchiveDeps { store, executor, rng, consensus, .. } = &self.deps;
        let (store, rng, known, node) = (store.clone(), rng.clone(), self.store, consensus.id());
        let write = async move {
            is_same(&*store, known).await?;
            Ok(test_write(&*store, node, &*rng).await?)
        };
        executor.run(write).await
    }
}
