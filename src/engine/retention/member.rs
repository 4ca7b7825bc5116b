//! Each member's task: brings its files in line with the records, and reports how far it is. On the leader it also brings the archive
//! in line, deletes the old objects, and records that all is done.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use proof::{
    error::{Error, Result},
    retention::{Change, Done, Retention},
    types::{SegmentId, Seq},
};
use tokio::time::{Instant, sleep};

use super::{
    Retainer,
    log::{LogClearing, out_of_room, purge_retired_log},
    records::Records,
    segment::Rewriter,
};

/// The first pause before failed work is tried again. It doubles up to `ledger.retention_check_secs`.
const RETRY_MIN: Duration = Duration::from_millis(200);

/// Work of which one failure holds up nothing else.
struct Queue<T> {
    todo: BTreeSet<T>,
    failed: BTreeMap<T, Error>,
    retry: (Instant, Duration),
}

impl<T: Ord + Copy> Queue<T> {
    fn new(todo: BTreeSet<T>) -> Self {
        Self { todo, failed: BTreeMap::new(), retry: (Instant::now(), RETRY_MIN) }
    }

    fn is_empty(&self) -> bool {
        self.todo.is_empty() && self.failed.is_empty()
    }

    fn retry_failed(&mut self, pause_max: Duration) {
        if self.failed.is_empty() {
            self.retry = (Instant::now(), RETRY_MIN);
        } else if self.todo.is_empty() && self.retry.0.elapsed() >= self.retry.1 {
            self.todo.extend(self.failed.keys());
            self.retry = (Instant::now(), (2 * self.retry.1).min(pause_max));
        }
    }

    fn note(&mut self, item: T, result: Result<()>) {
        self.todo.remove(&item);
        match result {
            Ok(()) => self.failed.remove(&item),
            Err(error) => self.failed.insert(item, error),
        };
    }

    fn fail_all(&mut self, error: &Error) {
        self.failed.extend(std::mem::take(&mut self.todo).into_iter().map(|item| (item, error.clone())));
    }

    fn why(&self, what: &str) -> Option<String> {
        let left = self.failed.len().max(self.todo.len());
        let reason = self.failed.values().next().map(|error| format!(": {error}")).unwrap_or_default();
        (left > 0).then(|| format!("{what} ({left} left){reason}"))
    }
}

/// What the leader still has to do in the archive.
struct ArchiveWork {
    to_upload: BTreeSet<SegmentId>,
    /// The removal that all members must have cleared first, the segment, and the edition that stays.
    to_delete: Queue<(Option<u64>, SegmentId, u32)>,
}

pub(super) struct Member {
    retainer: Retainer,
    rewriter: Rewriter,
    /// What the files are brought in line with, and newer records that are not safely stored yet.
    goal: Records,
    next: Option<Records>,
    segments: Queue<SegmentId>,
    log: LogClearing,
    cleared: Option<u64>,
    leading: Option<ArchiveWork>,
}

impl Member {
    pub fn new(rewriter: Rewriter) -> Self {
        let retainer = rewriter.retainer.clone();
        let all = retainer.node.state.sealed().segments();
        let segments = Queue::new(
            all.iter().filter(|listed| listed.edition() > 0).map(|listed| listed.summary().id()).collect(),
        );
        let (goal, next, log, cleared, leading) = Default::default();
        Self { retainer, rewriter, goal, next, segments, log, cleared, leading }
    }

    /// Goes on until its task is ended.
    pub async fn run(mut self) {
        loop {
            let error = self.step().await.err();
            self.report(error.as_ref());
            sleep(self.retainer.pause() * if error.is_some() { 5 } else { 1 }).await;
        }
    }

    async fn step(&mut self) -> Result<()> {
        let retainer = self.retainer.clone();
        let (newest, sealed) = (retainer.records().await?, retainer.node.state.sealed());
        self.enqueue(sealed.take_new_editions());
        if !retainer.is_in_use() && self.segments.is_empty() {
            return Ok(());
        }
        // A log that cannot be rotated on a full disk must not hold up the rewrites that make room.
        let logged = self.log.step(&retainer.node.wal, &newest.state).await;
        purge_retired_log(&retainer.node);
        self.follow_leadership(&newest.state).await?;
        if self.next.is_none() && newest.state.last_removal > self.goal.state.last_removal {
            self.next = Some(newest);
        }
        if let Some(next) = self.next.take_if(|next| too_early(&retainer, &next.state).is_none()) {
            // After a start, the leader goes on from what is done.
            self.leading.take_if(|_| self.goal.state.seq.is_none());
            self.enqueue(next.changed_since(&self.goal.state, sealed));
            self.goal = next;
            self.follow_leadership(&*retainer.state().await?).await?;
        }
        self.rewrite_segments().await;
        self.name_archive().await?;
        logged?;
        self.finish_here().await?;
        self.finish_everywhere().await
    }

    fn enqueue(&mut self, segments: BTreeSet<SegmentId>) {
        self.leading.iter_mut().for_each(|work| work.to_upload.extend(&segments));
        self.segments.todo.extend(segments);
    }

    async fn name_archive(&self) -> Result<()> {
        let report = &self.retainer.shared().report;
        if report.lock().archive.is_none() {
            let id = match &self.rewriter.archive {
                Some(archive) => archive.id().await?,
                None => (!self.retainer.node.archive.is_on()).then(String::new),
            };
            report.lock().archive = id;
        }
        Ok(())
    }

    async fn follow_leadership(&mut self, newest: &Retention) -> Result<()> {
        let node = self.retainer.node.clone();
        if !node.consensus.is_leader() {
            self.leading = None;
        } else if self.leading.is_none() {
            let done = match newest.done.filter(|done| done.epoch == node.identity.epoch()) {
                Some(done) => self.retainer.state_at(done.removal).await?,
                None => Retention::default(),
            };
            self.leading =
                Some(ArchiveWork { to_upload: BTreeSet::new(), to_delete: Queue::new(BTreeSet::new()) });
            self.enqueue(self.goal.changed_since(&done, node.state.sealed()));
        }
        Ok(())
    }

    async fn rewrite_segments(&mut self) {
        // A stub waits for the leader's upload, so its pause stays short.
        self.segments.retry_failed(self.retainer.check_interval().min(Duration::from_secs(30)));
        while let Some(&id) = self.segments.todo.first() {
            self.report(None);
            let result = self.rewrite(id).await;
            if let Err(error) = &result {
                let _ = self.retainer.node.state.sealed().start_repair(error);
                base::debug!(segment = %id, %error, "a segment cannot be rewritten now");
            }
            self.segments.note(id, result);
        }
    }

    async fn rewrite(&mut self, id: SegmentId) -> Result<()> {
        self.leading.take_if(|_| !self.retainer.node.consensus.is_leader());
        let work = self
            .leading
            .as_mut()
            .filter(|work| work.to_upload.contains(&id) && self.rewriter.archive.is_some());
        let edition = self.rewriter.bring_in_line(id, &self.goal, work.is_some()).await?;
        if let Some(work) = work {
            // This edition may be ahead of the goal, but never of the newest records.
            let removal = self.retainer.state().await?.last_removal;
            work.to_delete.todo.extend((edition > 0).then_some((removal, id, edition)));
            work.to_upload.remove(&id);
        }
        Ok(())
    }

    /// Drops the last copies, once segments and log are in line.
    async fn finish_here(&mut self) -> Result<()> {
        let (reached, sealed) =
            (self.goal.state.last_removal.min(self.log.cleared), self.retainer.node.state.sealed().clone());
        self.enqueue(sealed.take_new_editions());
        if self.segments.is_empty() && self.cleared < reached {
            self.retainer.read(|| sealed.drop_copies()).await?;
            if let Some(archive) = &self.rewriter.archive {
                archive.remove_unfinished().await?;
            }
            self.cleared = reached;
        }
        self.report(None);
        Ok(())
    }

    async fn finish_everywhere(&mut self) -> Result<()> {
        let (retainer, goal) = (&self.retainer, self.goal.state.last_removal);
        let Some(ArchiveWork { to_delete, .. }) = &mut self.leading else { return Ok(()) };
        let cleared = || retainer.reports().into_iter().map(|(_, report)| report?.cleared).min().flatten();
        to_delete.retry_failed(retainer.check_interval());
        if to_delete.todo.first().is_some_and(|(removal, ..)| *removal <= cleared())
            && let Some(archive) = &self.rewriter.archive
            && let Err(error) = archive.check_no_fork().await
        {
            to_delete.fail_all(&error);
        }
        while let Some(&item @ (removal, id, edition)) = to_delete.todo.first()
            && removal <= cleared()
            && let Some((archive, listed)) =
                self.rewriter.archive.as_ref().zip(retainer.node.state.sealed().segment(id))
        {
            to_delete.note(item, archive.delete_earlier(listed, edition).await);
        }
        let (state, epoch) = (retainer.state().await?, retainer.node.identity.epoch());
        let is_new =
            |removal: &u64| state.done.is_none_or(|done| (done.epoch, done.removal) < (epoch, *removal));
        if let Some(removal) = goal.filter(is_new)
            && to_delete.is_empty()
            && goal <= cleared()
        {
            retainer.check_archives()?;
            if retainer.node.archive.is_on() || retainer.node.state.archived().end > 0 {
                self.rewriter.archive()?;
            }
            if retainer.write_unless_overtaken(&state, Change::Done(Done { removal, epoch })).await?.is_some()
            {
                base::info!(seq = removal, "removed records have left all members and the archive");
            }
        }
        Ok(())
    }

    fn report(&self, error: Option<&Error>) {
        let needs_sealed = self.retainer.node.wal.retired().borrow().map(|index| index.0);
        let waits_for = error
            .map(ToString::to_string)
            .or_else(|| out_of_room(&self.retainer.node))
            .or_else(|| self.segments.why("rewriting segments"))
            .or_else(|| too_early(&self.retainer, &self.next.as_ref()?.state))
            .or_else(|| {
                needs_sealed.map(|_| {
                    "the log's old files go once they are sealed and every member has their entries".into()
                })
            })
            .or_else(|| self.leading.as_ref()?.to_delete.why("deleting old objects"));
        let mut report = self.retainer.shared().report.lock();
        (report.rotated, report.needs_sealed, report.waits_for) = (self.log.rotated, needs_sealed, waits_for);
        report.cleared = self.cleared.filter(|_| self.segments.is_empty());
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
        Some(id) if node.archive.is_on() && node.state.archived().end <= id.0 => "archived",
        Some(_) => return None,
    };
    Some(format!("the record of the removal is not {step} yet"))
}
