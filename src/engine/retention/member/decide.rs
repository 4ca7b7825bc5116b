//! What a member's task does next, by what it knows. Pure: no I/O.
//!
//! ```text
//! each segment:  rewrite ─► on the leader, once all members have: delete the old objects
//! a new epoch:   on the leader, search the archive for what earlier epochs have left ─► those segments, as above
//! all segments:  drop the copies ─► report ─► on the leader, once all members have: done
//! ```
//!
//! Each segment has its own progress and its own pause after a failure, so none holds up another. Only in a write-once bucket do
//! rewrites wait for each other: each attempt leaves a locked object there, so the entry whose lock ends first stands for all.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use base::{
    backoff::Backoff,
    planted::{Sabotage, is_planted},
};
use replication::cluster::vitals::RetentionReport;
use store::archive::store::is_locked;
use tokio::time::Instant;
use types::{
    SegmentId,
    error::{Code, Error},
};

/// The first pause before a failed step is tried again. It doubles.
const RETRY_MIN: Duration = Duration::from_millis(200);
/// The longest pause of a step that is cheap, or that waits for another member.
const RETRY_MAX: Duration = Duration::from_secs(30);
/// The longest pause of a rewrite that an operator has to make possible. Each attempt may download the segment.
const REWRITE_RETRY_MAX: Duration = Duration::from_secs(300);
/// How long a look at the earlier epochs allows deletions.
const EPOCHS_CHECK_LASTS: Duration = Duration::from_secs(5);
/// A report names unfinished segments in at most so many ranges.
const RANGES_MAX: usize = 256;

/// What is to be done next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// Find out which archive this member has.
    NameArchive,
    /// Bring a segment in line with the goal, and its object if this member `uploads`.
    Rewrite { id: SegmentId, uploads: bool },
    /// In a write-once bucket, do as much of a segment's rewrite as needs no lock to end.
    RewriteUnlocked(SegmentId),
    /// Make sure that no earlier epoch needs the old objects.
    CheckEpochs,
    /// Find the segments of which the archive has old objects, although an earlier epoch recorded their removal as done.
    SearchArchive,
    /// Delete a segment's objects before this edition.
    Delete { id: SegmentId, edition: u32 },
    /// Drop the last copies of all that is removed up to the goal.
    DropCopies,
    /// Drop the cached copies of the segments that are rewritten, while others are not.
    EmptyCache,
    /// Record that this removal is done.
    RecordDone(u64),
    /// Read the finished requests, to check the files against them.
    ReadHistory,
    /// Nothing, for a while.
    Rest,
}

/// Whether the archive lets objects be replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Archive {
    /// The probe has not told yet. Only a member with tiered storage waits for it through an outage.
    Unprobed,
    Rewritable,
    WriteOnce,
}

/// What the task sees before each step. Positions are those of versions that removed records.
#[derive(Clone, Debug)]
pub(super) struct Seen {
    pub now: Instant,
    pub is_archive_named: bool,
    pub archive: Archive,
    pub log_cleared: Option<u64>,
    /// Whether all that the goal demands is known.
    pub knows_demand: bool,
    /// Whether finished requests are unread.
    pub lacks_history: bool,
    /// Whether the notice after a restore runs.
    pub is_newly_restored: bool,
    /// What is recorded as done in this epoch.
    pub done: Option<u64>,
    /// The reports of the other members; none of one that does not answer.
    pub others: Vec<Option<RetentionReport>>,
    pub sabotage: Sabotage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Rewrite {
        uploads: bool,
    },
    /// All members must have brought the segment in line with `removal` first.
    Delete {
        removal: Option<u64>,
        edition: u32,
    },
}

#[derive(Debug)]
struct Failure {
    error: Error,
    backoff: Backoff,
}

/// How far a member is.
#[derive(Debug, Default)]
pub(super) struct Knowledge {
    /// The removal that the files are brought in line with.
    goal: Option<u64>,
    /// Whether this member looks after the archive.
    leads: bool,
    /// Whether the archive is still to be searched.
    must_search: bool,
    segments: BTreeMap<SegmentId, Stage>,
    /// Those of them that were found out of line while no removal was pending.
    found: BTreeSet<SegmentId>,
    /// Those of them that have not had their [`Step::RewriteUnlocked`].
    unexamined: BTreeSet<SegmentId>,
    /// The entries that this member has replaced in a write-once bucket, each with the next segment at that time.
    locked_anew: BTreeMap<SegmentId, SegmentId>,
    /// Segments take turns, from this one on.
    turn: u64,
    failed: BTreeMap<Step, Failure>,
    /// Whether a segment was rewritten since the cache was emptied.
    has_copies: bool,
    cleared: Option<u64>,
    epochs_checked_until: Option<Instant>,
}

/// What comes next.
pub(super) fn decide(known: &Knowledge, seen: &Seen) -> Step {
    let is_over = |failure: &Failure| {
        failure.backoff.left_at(seen.now).is_none() && !is_planted(seen.sabotage.never_retry)
    };
    let may_try = |step: &Step| known.failed.get(step).is_none_or(is_over);
    let skips_deletion = is_planted(seen.sabotage.done_before_deletion);
    if !seen.is_archive_named && may_try(&Step::NameArchive) {
        return Step::NameArchive;
    }
    let once_epochs_are_checked = |step: Step| {
        Some(if Some(seen.now) < known.epochs_checked_until { step } else { Step::CheckEpochs })
            .filter(may_try)
    };
    if seen.archive == Archive::WriteOnce
        && let Some(step) = known.unexamined.iter().map(|id| Step::RewriteUnlocked(*id)).find(may_try)
    {
        return step;
    }
    let next_to_unlock = LazyCell::new(|| known.next_to_unlock(may_try));
    let may_rewrite = |id: SegmentId, uploads: bool| match seen.archive {
        Archive::Unprobed => false,
        Archive::Rewritable => true,
        Archive::WriteOnce if uploads => *next_to_unlock == Some(id),
        // A follower asks the bucket only for what another member has found there.
        Archive::WriteOnce => {
            known.leads
                || known.goal <= seen.done
                || seen.others.iter().flatten().any(|report| has_left(report, id, known.goal))
        }
    };
    let turn = SegmentId(known.turn);
    let segments = known.segments.range(turn..).chain(known.segments.range(..turn));
    let mut of_segments = segments.filter_map(|(&id, &stage)| {
        let step = Some(step_of(id, stage)).filter(may_try)?;
        let removal = match stage {
            Stage::Rewrite { uploads } => return may_rewrite(id, uploads).then_some(step),
            Stage::Delete { removal, .. } => removal,
        };
        let is_left =
            |report: &Option<_>| report.as_ref().is_some_and(|report| has_left(report, id, removal));
        if seen.is_newly_restored
            || skips_deletion
            || known.goal < removal
            || !seen.others.iter().all(is_left)
        {
            return None;
        }
        once_epochs_are_checked(step)
    });
    if let Some(step) = of_segments.next() {
        return step;
    }
    let may_clear = seen.is_archive_named && seen.knows_demand && !known.has_rewrites();
    let is_cleared =
        |report: &Option<RetentionReport>| known.goal <= report.as_ref().and_then(|it| it.cleared);
    let is_done = known.leads
        && may_clear
        && !known.must_search
        && (known.segments.is_empty() || skips_deletion)
        && known.goal <= known.cleared
        && seen.others.iter().all(is_cleared);
    [
        (may_clear && known.cleared < known.goal.min(seen.log_cleared)).then_some(Step::DropCopies),
        known.goal.filter(|_| is_done && seen.done < known.goal).map(Step::RecordDone),
        (known.has_copies && known.cleared < known.goal).then_some(Step::EmptyCache),
        (known.must_search && !seen.is_newly_restored && may_try(&Step::SearchArchive))
            .then_some(Step::SearchArchive)
            .and_then(once_epochs_are_checked),
        seen.lacks_history.then_some(Step::ReadHistory),
    ]
    .into_iter()
    .flatten()
    .find(may_try)
    .unwrap_or(Step::Rest)
}

const fn step_of(id: SegmentId, stage: Stage) -> Step {
    match stage {
        Stage::Rewrite { uploads } => Step::Rewrite { id, uploads },
        Stage::Delete { edition, .. } => Step::Delete { id, edition },
    }
}

/// Whether a member needs no object of this segment from before `removal`.
fn has_left(report: &RetentionReport, id: SegmentId, removal: Option<u64>) -> bool {
    let range = report.unfinished.get(report.unfinished.partition_point(|[_, end]| *end <= id.0));
    removal <= report.cleared || removal <= report.reached && range.is_none_or(|[start, _]| id.0 < *start)
}

impl Knowledge {
    pub const fn leads(&self) -> bool {
        self.leads
    }

    /// Whether this member is to bring the segment's object in line, too.
    pub fn uploads(&self, id: SegmentId) -> bool {
        self.segments.get(&id) == Some(&Stage::Rewrite { uploads: true })
    }

    pub fn is_idle(&self) -> bool {
        self.segments.is_empty()
    }

    fn rewrites_left(&self) -> usize {
        self.segments.values().filter(|stage| matches!(stage, Stage::Rewrite { .. })).count()
    }

    fn has_rewrites(&self) -> bool {
        self.segments.values().any(|stage| matches!(stage, Stage::Rewrite { .. }))
    }

    /// The waiting segment with the oldest entry. One that fails for another cause than a lock holds up no other.
    fn next_to_unlock(&self, may_try: impl Fn(&Step) -> bool) -> Option<SegmentId> {
        let is_in_line =
            |step| may_try(&step) || self.failed.get(&step).is_some_and(|failure| is_locked(&failure.error));
        let waiting = self.segments.iter().filter(|(id, stage)| {
            **stage == Stage::Rewrite { uploads: true } && is_in_line(step_of(**id, **stage))
        });
        waiting.map(|(id, _)| *id).min_by_key(|id| *self.locked_anew.get(id).unwrap_or(id))
    }

    /// Notes that a segment's entry was replaced just before `next_id` was sealed. It is locked as long as that segment's, so a
    /// segment with frequent erasures does not starve the others.
    pub fn note_locked_anew(&mut self, id: SegmentId, next_id: SegmentId) {
        self.locked_anew.insert(id, next_id);
    }

    /// Sets the removal to reach. The segments that it changes are enqueued before the next decision or report.
    pub const fn aim_at(&mut self, removal: Option<u64>) {
        self.goal = removal;
    }

    /// Has these segments looked at, and their objects too while this member leads.
    pub fn enqueue(&mut self, segments: impl IntoIterator<Item = SegmentId>) {
        for id in segments {
            self.set(id, Some(Stage::Rewrite { uploads: self.leads }));
        }
    }

    /// As [`Knowledge::enqueue`], for what a check has found after `done`.
    pub fn enqueue_found(&mut self, segments: BTreeSet<SegmentId>) {
        self.found.extend(&segments);
        self.enqueue(segments);
    }

    /// Has only this member's copies of these segments looked at.
    pub fn enqueue_locally(&mut self, segments: impl IntoIterator<Item = SegmentId>) {
        for id in segments {
            let uploads =
                self.segments.get(&id).is_some_and(|stage| *stage != Stage::Rewrite { uploads: false });
            self.set(id, Some(Stage::Rewrite { uploads }));
        }
    }

    fn set(&mut self, id: SegmentId, stage: Option<Stage>) {
        if matches!(stage, Some(Stage::Rewrite { .. })) {
            self.unexamined.insert(id);
        } else {
            self.unexamined.remove(&id);
            self.failed.remove(&Step::RewriteUnlocked(id));
        }
        let before = match stage {
            Some(stage) => self.segments.insert(id, stage),
            None => {
                self.found.remove(&id);
                self.segments.remove(&id)
            }
        };
        if let Some(before) = before.filter(|before| Some(*before) != stage) {
            self.failed.remove(&step_of(id, before));
        }
    }

    pub const fn begin_to_lead(&mut self, must_search: bool) {
        (self.leads, self.must_search) = (true, must_search);
    }

    /// Leaves the archive to the next leader.
    pub fn cease_to_lead(&mut self) {
        (self.leads, self.must_search, self.epochs_checked_until) = (false, false, None);
        for (id, stage) in self.segments.clone() {
            self.set(id, matches!(stage, Stage::Rewrite { .. }).then_some(Stage::Rewrite { uploads: false }));
        }
        self.failed
            .retain(|step, _| !matches!(step, Step::CheckEpochs | Step::SearchArchive | Step::RecordDone(_)));
    }

    /// Notes that a segment is in line. With `uploaded`, the archive has this edition, which is not ahead of this removal.
    pub fn note_rewritten(&mut self, id: SegmentId, uploaded: Option<(u32, Option<u64>)>) {
        let uploaded = uploaded.filter(|(edition, _)| *edition > 0 && self.leads);
        self.set(id, uploaded.map(|(edition, removal)| Stage::Delete { removal, edition }));
        self.has_copies = true;
    }

    pub fn note_success(&mut self, step: Step, seen: &Seen) {
        self.failed.remove(&step);
        match step {
            Step::Rewrite { id, .. } => self.turn = id.0 + 1,
            Step::Delete { id, .. } => {
                self.turn = id.0 + 1;
                self.set(id, None);
            }
            Step::RewriteUnlocked(id) => {
                self.unexamined.remove(&id);
            }
            Step::CheckEpochs => self.epochs_checked_until = Some(seen.now + EPOCHS_CHECK_LASTS),
            Step::SearchArchive => self.must_search = false,
            Step::DropCopies => {
                (self.cleared, self.has_copies) = (self.goal.min(seen.log_cleared), false);
                self.failed.remove(&Step::EmptyCache);
            }
            Step::EmptyCache => self.has_copies = false,
            Step::RecordDone(removal) => self.note_done(Some(removal)),
            Step::NameArchive | Step::ReadHistory | Step::Rest => {}
        }
    }

    /// A record that has timed out may have been written.
    pub fn note_done(&mut self, done: Option<u64>) {
        while let Some((&step, _)) =
            self.failed.range(Step::RecordDone(0)..=Step::RecordDone(done.unwrap_or(0))).next()
        {
            self.failed.remove(&step);
        }
    }

    /// `check_interval` is `ledger.retention_check_secs`.
    pub fn note_failure(&mut self, step: Step, error: Error, now: Instant, check_interval: Duration) {
        if let Step::Rewrite { id, .. } | Step::Delete { id, .. } = step {
            self.turn = id.0 + 1;
        }
        // Only the leader can rewrite the object behind a stub.
        if let (Step::Rewrite { id, uploads: false }, true) = (step, self.leads) {
            return self.enqueue([id]);
        }
        let pause_max = match step {
            Step::NameArchive => Duration::from_secs(1),
            Step::Delete { .. } | Step::SearchArchive | Step::ReadHistory => check_interval,
            Step::Rewrite { .. } if is_locked(&error) => check_interval,
            Step::Rewrite { .. } if matches!(error.code(), Code::Io | Code::Corrupt) => {
                check_interval.min(REWRITE_RETRY_MAX)
            }
            _ => check_interval.min(RETRY_MAX),
        };
        let mut backoff = match self.failed.get(&step) {
            // Locks last for days.
            _ if is_locked(&error) => Backoff::new(pause_max, pause_max),
            Some(failure) => failure.backoff.up_to(pause_max),
            None => Backoff::new(RETRY_MIN, pause_max),
        };
        backoff.fail_at(now);
        self.failed.insert(step, Failure { error, backoff });
    }

    /// Writes how far this member is into its report.
    pub fn fill(&self, report: &mut RetentionReport, knows_demand: bool) {
        let mut unfinished: Vec<[u64; 2]> = Vec::new();
        for (id, _) in self.segments.iter().filter(|(_, stage)| matches!(stage, Stage::Rewrite { .. })) {
            let is_full = unfinished.len() == RANGES_MAX;
            match unfinished.last_mut() {
                Some([_, end]) if *end == id.0 || is_full => *end = id.0 + 1,
                _ => unfinished.push([id.0, id.0 + 1]),
            }
        }
        report.cleared = self.cleared.filter(|_| unfinished.is_empty());
        (report.reached, report.unfinished) = (self.goal.filter(|_| knows_demand), unfinished);
    }

    /// What has failed and holds up `done`, with the first error.
    pub fn trouble(&self) -> Option<String> {
        self.failed.iter().find_map(|(step, Failure { error, .. })| match step {
            Step::Rewrite { .. } | Step::RewriteUnlocked(_) => {
                Some(format!("failed while rewriting segments ({} left): {error}", self.rewrites_left()))
            }
            Step::Delete { .. } => Some(format!(
                "failed while deleting old objects ({} left): {error}",
                self.failed.keys().filter(|step| matches!(step, Step::Delete { .. })).count()
            )),
            Step::CheckEpochs if !self.segments.is_empty() => {
                Some(format!("failed while deleting old objects ({} left): {error}", self.segments.len()))
            }
            Step::CheckEpochs | Step::SearchArchive => {
                Some(format!("failed while looking for old objects: {error}"))
            }
            Step::DropCopies | Step::EmptyCache | Step::RecordDone(_) => Some(error.to_string()),
            Step::NameArchive | Step::ReadHistory | Step::Rest => None,
        })
    }

    /// Whether removed records may lie in an archive and cannot be deleted, whatever the records say of `done`.
    pub fn has_leftovers(&self) -> bool {
        let is_stuck = |id: &SegmentId| match self.segments.get(id) {
            Some(stage @ Stage::Rewrite { .. }) => self.failed.contains_key(&step_of(*id, *stage)),
            stage => stage.is_some(),
        };
        self.found.iter().any(is_stuck)
            || self.failed.keys().any(|step| {
                matches!(
                    step,
                    Step::CheckEpochs | Step::SearchArchive | Step::Delete { .. } | Step::DropCopies
                )
            })
    }

    /// What is left to do.
    pub fn work_left(&self) -> Option<String> {
        if let Some(failure) = self.failed.get(&Step::NameArchive) {
            return Some(failure.error.to_string());
        }
        match (self.rewrites_left(), self.segments.len()) {
            (_, 0) => self.must_search.then(|| "looking for old objects from before the restore".into()),
            (0, left) => Some(format!("deleting old objects ({left} left)")),
            (left, _) => Some(format!("rewriting segments ({left} left)")),
        }
    }
}

#[cfg(test)]
mod tests;
