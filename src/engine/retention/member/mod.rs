//! Each member's task: brings its files in line with the records, and reports how far it is. On the leader it also brings the archive
//! in line, deletes the old objects, and records that all is done. [`mod@decide`] says in which order.

mod decide;

use std::time::Duration;

use base::planted::is_planted;
use proof::retention::{Change, Done, Retention};
use tokio::time::{Instant, sleep};
use types::{
    SegmentId, Seq,
    error::{Code, Error, Result},
};

use self::decide::{Archive, Knowledge, Seen, Step, decide};
use super::{
    Retainer,
    blocking::on_one_thread,
    log::{LogClearing, out_of_room, purge_retired_log},
    records::Records,
    segment::Rewriter,
};
use crate::archiver::editions::{KeptSearch, is_rewritten};

/// Between two reports of a busy member.
const REPORT_EVERY: Duration = Duration::from_millis(100);
/// The most steps between two turns of other tasks. The check of a segment takes under a millisecond.
const STEPS_AT_ONCE: usize = 256;

pub(super) struct Member {
    retainer: Retainer,
    rewriter: Rewriter,
    known: Knowledge,
    /// What the files are brought in line with, and newer records that are not safely stored yet.
    goal: Records,
    next: Option<Records>,
    /// Whether the editions have been checked against all requests.
    has_history: bool,
    log: LogClearing,
    search: KeptSearch,
    /// Why the log or the records are not as they should be.
    trouble: Option<Error>,
    reported_at: Instant,
}

impl Member {
    pub fn new(rewriter: Rewriter) -> Self {
        let (known, goal, next, has_history, log, search, trouble) = Default::default();
        let (retainer, reported_at) = (rewriter.retainer.clone(), Instant::now());
        Self { retainer, rewriter, known, goal, next, has_history, log, search, trouble, reported_at }
    }

    /// Goes on until its task is ended.
    pub async fn run(mut self) {
        self.recheck_editions();
        loop {
            let mut pauses = self.round().await;
            while pauses == 0 {
                tokio::task::yield_now().await;
                pauses = on_one_thread(self.rounds()).await;
            }
            sleep(self.retainer.pause() * pauses).await;
        }
    }

    /// Takes steps until a pause is due, or other tasks should have a turn.
    async fn rounds(&mut self) -> u32 {
        for _ in 0..STEPS_AT_ONCE {
            if let pauses @ 1.. = self.round().await {
                return pauses;
            }
        }
        0
    }

    /// Takes the next step, if there is one. Gives the number of pauses before the next round.
    async fn round(&mut self) -> u32 {
        let pauses = match self.look().await {
            Ok(Some(seen)) => match decide(&self.known, &seen) {
                Step::Rest => 1,
                step => {
                    self.take(step, seen).await;
                    0
                }
            },
            Ok(None) => 1,
            Err(error) => {
                self.trouble = Some(error);
                5
            }
        };
        if pauses > 0 || self.reported_at.elapsed() >= REPORT_EVERY {
            self.report();
        }
        pauses
    }

    /// Takes in what has happened. None where retention is not in use.
    async fn look(&mut self) -> Result<Option<Seen>> {
        let (retainer, node) = (self.retainer.clone(), self.retainer.node.clone());
        let newest = retainer.records().await?;
        if self.known.leads() && !node.consensus.is_leader() {
            self.known.cease_to_lead();
        }
        // What the archive's audit finds waits until this member looks after the archive.
        if self.known.leads() || !node.consensus.is_leader() || newest.state.last_removal.is_none() {
            match (node.state.sealed().take_new_editions(), newest.state.pending_since_ms) {
                (segments, None) => self.known.enqueue_found(segments),
                (segments, Some(_)) => self.known.enqueue(segments),
            }
        }
        self.known.note_done(self.done(&newest.state));
        if !retainer.is_in_use() && self.known.is_idle() {
            self.trouble = None;
            return Ok(None);
        }
        // A log that cannot be rotated on a full disk must not hold up the rewrites that make room.
        let logged = self.log.step(&node.wal, &newest.state).await;
        purge_retired_log(&node);
        let followed = self.follow_records(&newest);
        retainer.withhold_erased(&newest);
        followed?;
        if !self.known.leads() && node.consensus.is_leader() && self.goal.state.seq.is_some() {
            self.begin_to_lead(&newest.state).await?;
        }
        let gap = self.goal.erasures.gap_in_pending(&newest.state);
        let knows_demand = gap.is_none();
        self.trouble = logged.err().or(gap);
        let others = retainer.reports().into_iter().filter(|(id, _)| *id != node.consensus.id());
        Ok(Some(Seen {
            now: Instant::now(),
            others: others.map(|(_, report)| report).collect(),
            is_archive_named: retainer.shared().report.lock().archive.is_some(),
            archive: match (&self.rewriter.archive, node.archive.is_write_once()) {
                (Some(archive), None) if archive.evicts || node.archive.failure().is_none() => {
                    Archive::Unprobed
                }
                (Some(_), Some(true)) => Archive::WriteOnce,
                _ => Archive::Rewritable,
            },
            log_cleared: self.log.cleared,
            knows_demand,
            lacks_history: !newest.erasures.is_whole(),
            is_newly_restored: self.known.leads()
                && retainer.restore_notice_until_ms(&newest.state)?.is_some(),
            done: self.done(&newest.state),
            sabotage: node.consensus.sabotage(),
        }))
    }

    /// The removal that is done in this epoch. A restored ledger checks its archive again.
    fn done(&self, state: &Retention) -> Option<u64> {
        state.done.filter(|done| done.epoch == self.retainer.node.identity.epoch()).map(|done| done.removal)
    }

    /// Moves the goal to the newest removal that is safely stored, and to what has been read of the requests since.
    fn follow_records(&mut self, newest: &Records) -> Result<()> {
        if self.next.is_none() && newest.state.last_removal > self.goal.state.last_removal {
            self.next = Some(newest.clone());
        }
        let next = self.next.as_ref().filter(|next| too_early(&self.retainer, &next.state).is_none());
        let goal = newest.at(&next.unwrap_or(&self.goal).state);
        let has_moved = next.is_some();
        // For what was done in an earlier epoch, the search of the archive stands in.
        let (done, sealed) = (newest.state.done.map(|done| done.removal), self.retainer.node.state.sealed());
        self.known.enqueue(goal.erased_since(&self.goal, |erased_at| Some(erased_at) > done, sealed));
        // Finished requests show an old file that has come back, and an edition that lacks too much.
        self.known.enqueue_locally(goal.erased_since(
            &self.goal,
            |erased_at| Some(erased_at) <= done,
            sealed,
        ));
        if goal.erasures.is_whole()
            && !self.goal.erasures.is_whole()
            && !std::mem::replace(&mut self.has_history, true)
        {
            self.recheck_editions();
        }
        if has_moved {
            self.known.enqueue(self.retainer.expired_between(&self.goal.state, &goal.state)?);
            self.next = None;
        }
        self.known.aim_at(goal.state.last_removal);
        self.goal = goal;
        Ok(())
    }

    /// Goes on in the archive from what is done. In doubt that is nothing. What was done in an earlier epoch is checked by one
    /// search, because this archive may be an older copy.
    async fn begin_to_lead(&mut self, newest: &Retention) -> Result<()> {
        let retainer = &self.retainer;
        let done = match newest.done.map(|done| done.removal) {
            Some(removal) if Some(removal) == newest.last_removal => newest.clone(),
            Some(removal) => retainer.state_at(removal).await.unwrap_or_default(),
            None => Retention::default(),
        };
        let mut segments = retainer.expired_between(&done, &self.goal.state)?;
        let is_later = |erased_at| Some(erased_at) > done.last_removal;
        segments.extend(self.goal.erased_since(&Records::default(), is_later, retainer.node.state.sealed()));
        let must_search = newest.done.is_some()
            && self.done(newest).is_none()
            && self.rewriter.archive.is_some()
            && retainer.node.state.sealed().segments().iter().any(|listed| is_rewritten(listed));
        self.known.begin_to_lead(must_search);
        self.known.enqueue(segments);
        Ok(())
    }

    async fn take(&mut self, step: Step, seen: Seen) {
        let result = self.act(step).await;
        let seen = Seen { now: Instant::now(), ..seen };
        match result {
            Ok(()) => self.known.note_success(step, &seen),
            Err(error) => {
                let _ = self.retainer.node.state.sealed().start_repair(&error);
                base::debug!(?step, %error, "retention step failed");
                self.known.note_failure(step, error, seen.now, self.retainer.check_interval());
            }
        }
    }

    async fn act(&mut self, step: Step) -> Result<()> {
        match step {
            Step::NameArchive => self.name_archive().await,
            Step::Rewrite { id, uploads } => self.rewrite(id, uploads).await,
            Step::RewriteUnlocked(id) => {
                let uploads = self.known.uploads(id);
                if self.rewriter.rewrite_unlocked(id, &self.goal, uploads).await? {
                    self.rewrite(id, uploads).await?;
                }
                Ok(())
            }
            Step::CheckEpochs => self.check_epochs().await,
            Step::SearchArchive => {
                let found = self.rewriter.archive()?.find_earlier(&self.search).await?;
                self.known.enqueue(found);
                Ok(())
            }
            Step::Delete { id, edition } => {
                let listed = self.rewriter.listed(id)?;
                let kept_filter = match is_planted(self.retainer.node.consensus.sabotage().keep_first_filter)
                {
                    true => listed.summary().digest,
                    false => listed.filter_digest(),
                };
                self.rewriter.archive()?.delete_earlier(listed, edition, kept_filter).await
            }
            Step::DropCopies => self.drop_copies().await,
            Step::EmptyCache => self.empty_cache().await,
            Step::RecordDone(removal) => self.record_done(removal).await,
            Step::ReadHistory => self.retainer.history().await?.erasures.gap().map_or(Ok(()), Err),
            // The loop's own.
            Step::Rest => Ok(()),
        }
    }

    async fn name_archive(&self) -> Result<()> {
        let id = match &self.rewriter.archive {
            Some(archive) => archive.id().await?,
            None => (!self.retainer.node.archive.is_on()).then(String::new),
        };
        let id =
            id.ok_or_else(|| Error::new(Code::Unavailable, "the archive holds no ledger: is it mounted?"))?;
        self.retainer.shared().report.lock().archive = Some(id);
        Ok(())
    }

    async fn rewrite(&mut self, id: SegmentId, uploads: bool) -> Result<()> {
        let uploads = uploads && self.rewriter.archive.is_some();
        let next_id = self.retainer.node.state.sealed().next_id();
        if uploads && self.rewriter.archive()?.finish_replace(id).await? {
            self.known.note_locked_anew(id, next_id);
        }
        let before = self.retainer.node.archive.object(id);
        let edition = self.rewriter.bring_in_line(id, &self.goal, uploads).await?;
        if self.retainer.has_write_once_archive() && self.retainer.node.archive.object(id) != before {
            self.known.note_locked_anew(id, next_id);
        }
        // This edition may be ahead of the goal, but never of the newest records.
        let removal = self.retainer.state().await?.last_removal;
        self.known.note_rewritten(id, uploads.then_some((edition, removal)));
        Ok(())
    }

    async fn check_epochs(&self) -> Result<()> {
        let (retainer, archive) = (&self.retainer, self.rewriter.archive()?);
        let state = retainer.state().await?.at(retainer.node.ledger_now_ms());
        let of_policies = state.policies.iter().map(|binding| binding.policy.origin.notice_secs);
        let notice =
            Duration::from_secs(of_policies.fold(retainer.shared().settings.retention_notice_secs, u64::max));
        archive.check_no_earlier_cluster_runs(notice, retainer.node.clock.now_ms()).await?;
        archive.check_no_fork().await
    }

    async fn empty_cache(&self) -> Result<()> {
        self.retainer.read(|| self.retainer.node.state.sealed().drop_copies()).await
    }

    async fn drop_copies(&self) -> Result<()> {
        if let Some(archive) = &self.rewriter.archive {
            archive.remove_unfinished().await?;
        }
        self.rewriter.clear_former_places().await?;
        self.empty_cache().await
    }

    async fn record_done(&self, removal: u64) -> Result<()> {
        let (retainer, node) = (&self.retainer, &self.retainer.node);
        retainer.check_archives()?;
        // An archive that is switched off is a former place, which each member has looked at.
        if node.archive.is_on() {
            self.rewriter.archive()?;
        }
        let (state, done) = (retainer.state().await?, Done { removal, epoch: node.identity.epoch() });
        let is_new = self.done(&state) < Some(removal);
        if is_new && retainer.write_unless_overtaken(&state, Change::Done(done)).await?.is_some() {
            base::info!(
                seq = removal,
                "expired or erased records are now deleted from all members and the archive"
            );
        }
        Ok(())
    }

    fn recheck_editions(&mut self) {
        let all = self.retainer.node.state.sealed().segments();
        let editions = all.iter().filter(|listed| listed.edition() > 0);
        self.known.enqueue_locally(editions.map(|listed| listed.summary().id()));
    }

    fn report(&mut self) {
        let needs_sealed = self.retainer.node.wal.retired().borrow().map(|index| index.0);
        let trouble = self.trouble.as_ref().map(ToString::to_string).or_else(|| self.known.trouble());
        let is_failing = trouble.is_some();
        let waits_for = trouble
            .or_else(|| out_of_room(&self.retainer.node))
            .or_else(|| too_early(&self.retainer, &self.next.as_ref()?.state))
            .or_else(|| self.known.work_left())
            .or_else(|| {
                needs_sealed.map(|_| {
                    "old log files are deleted once their entries are sealed and every member has them".into()
                })
            });
        let knows_demand = self.goal.erasures.gap_in_pending(&self.goal.state).is_none();
        let now_ms = self.known.has_leftovers().then(|| self.retainer.node.ledger_now_ms());
        let mut report = self.retainer.shared().report.lock();
        self.known.fill(&mut report, knows_demand);
        report.leftovers_since_ms = now_ms.map(|now_ms| report.leftovers_since_ms.unwrap_or(now_ms));
        (report.rotated, report.needs_sealed) = (self.log.rotated, needs_sealed);
        (report.waits_for, report.is_failing, self.reported_at) = (waits_for, is_failing, Instant::now());
    }
}

/// Why no file may change yet: whoever restores or verifies an edition has to find the version that covers it.
fn too_early(retainer: &Retainer, state: &Retention) -> Option<String> {
    let node = &retainer.node;
    let step = match node
        .state
        .sealed()
        .segment_of(Seq(state.last_removal?))
        .map(|segment| segment.summary().id())
    {
        None => "sealed",
        Some(id) if node.consensus.positions().voters.len() > 1 && node.state.unattested().start <= id => {
            "attested by a quorum"
        }
        Some(id) if node.archive.is_on() && node.state.archived().end <= id.0 => {
            let why = node.archive.now().1.map(|why| format!(": {why}")).unwrap_or_default();
            return Some(format!("the record of the removal is not archived yet{why}"));
        }
        Some(_) => return None,
    };
    Some(format!("the record of the removal is not {step} yet"))
}
