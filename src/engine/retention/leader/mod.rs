//! The leader's task: writes the versions that remove what is due, and has them sealed. On every member it also keeps the time at
//! which the oldest record is due.

mod decide;

use std::{sync::Arc, time::Duration};

use base::planted::is_planted;
use proof::{
    key::VerifierKey,
    retention::{Change, DAY_MS, Retention},
};
use store::{
    archive::progress::Failure,
    state::signers::{SIGNERS_MAX, is_enrolled},
};
use tokio::time::{Instant, sleep, timeout};
use types::{
    error::{Code, Error, Result},
    time::Iso,
};

pub(super) use self::decide::restore_notice_until_ms;
use self::decide::{Seen, Unsealed, needs_seal, next_removal};
use super::{Retainer, due::Due, records::Records};
use crate::archiver::editions::ArchivedEditions;

/// How long a removal that is not done holds back the next one.
const DONE_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY: Duration = Duration::from_secs(5);
/// How long the archive has to answer.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest time between two looks at what is due, for the gauge, and while something due has to stay.
const LOOK_EVERY: Duration = Duration::from_secs(60);

struct Leader {
    retainer: Retainer,
    archive: Option<Arc<ArchivedEditions>>,
    /// What this member signs with.
    key: VerifierKey,
    check_at: Instant,
    removed_at: Instant,
    /// The positions of the policy and the last erasure at the last check, and whether a restore's notice ran.
    checked: (Option<u64>, Option<u64>, bool),
    /// When the gauge is refreshed next, and the version for which it was.
    gauged: (Instant, Option<u64>),
    /// Whether the notice after a restore was logged.
    has_warned: bool,
}

/// Goes on until its task is ended.
pub(super) async fn run(retainer: Retainer, archive: Option<Arc<ArchivedEditions>>, key: VerifierKey) {
    let now = Instant::now();
    let (checked, gauged) = (Default::default(), (now, None));
    let mut leader =
        Leader { retainer, archive, key, check_at: now, removed_at: now, checked, gauged, has_warned: false };
    loop {
        sleep(leader.retainer.pause()).await;
        leader.refresh_gauge().await;
        if !leader.retainer.is_in_use() || !leader.retainer.node.consensus.can_commit() {
            leader.note_blocked(None);
        } else if let Err(error) = leader.step().await
            && error.code() != Code::PreconditionFailed
        {
            leader.note_blocked(Some(error.to_string()));
            leader.check_at = Instant::now();
            sleep(RETRY.min(leader.retainer.check_interval())).await;
        }
    }
}

impl Leader {
    fn note_blocked(&self, why: Option<String>) {
        self.retainer.shared().report.lock().blocked = why;
    }

    async fn refresh_gauge(&mut self) {
        let (retainer, now) = (&self.retainer, Instant::now());
        let seq = retainer.shared().state.lock().seq;
        if retainer.shared().settings.retention && (self.gauged.0 <= now || self.gauged.1 != seq) {
            retainer.refresh_due_time().await;
            self.gauged = (now + LOOK_EVERY.min(retainer.check_interval()), seq);
        }
    }

    async fn step(&mut self) -> Result<()> {
        let (retainer, records) = (self.retainer.clone(), self.retainer.records().await?);
        let state = &records.state;
        self.seal(&records).await?;
        if state.seq.is_none() || !retainer.shared().settings.retention {
            self.note_blocked(None);
            return Ok(());
        }
        if retainer.node.ledger_now_ms().saturating_sub(state.time_ms) >= DAY_MS {
            return retainer.write(state, Change::Tick).await.map(drop);
        }
        let restored_until_ms = retainer.restore_notice_until_ms(state)?;
        let is_restored = restored_until_ms.is_some();
        // The notice runs from the first record, and no client may write one.
        if is_restored && retainer.first_start_ms()?.is_none() {
            return retainer.write(state, Change::Tick).await.map(drop);
        }
        if let Some(until_ms) = restored_until_ms
            && !std::mem::replace(&mut self.has_warned, true)
        {
            base::warn!(
                until = %Iso(until_ms),
                "this ledger was restored, so retention removes nothing for now: check scribe retention show and set \
                 any missing holds again"
            );
        }
        let changes = (state.policy().and_then(|policy| policy.seq), state.last_erasure, is_restored);
        let is_busy = state.pending_since_ms.is_some() && self.removed_at.elapsed() < DONE_TIMEOUT;
        if !is_busy
            && !self.awaits_enrolment()
            && (self.check_at <= Instant::now() || self.checked != changes)
        {
            self.remove_due().await?;
            let is_blocked = retainer.shared().report.lock().blocked.is_some();
            let pause = retainer.check_interval().min(if is_blocked { LOOK_EVERY } else { Duration::MAX });
            (self.check_at, self.checked) = (Instant::now() + pause, changes);
        }
        Ok(())
    }

    /// The archive gets a checkpoint of a segment only if that names the leader's key, and a removal needs that checkpoint.
    fn awaits_enrolment(&self) -> bool {
        let (node, signers) = (&self.retainer.node, self.retainer.node.state.signers());
        signers.len() < SIGNERS_MAX && !is_enrolled(&signers, node.consensus.id(), &self.key)
    }

    async fn seal(&self, records: &Records) -> Result<()> {
        let (node, state) = (&self.retainer.node, &records.state);
        let seen = Unsealed {
            start: node.state.closed_end().0,
            sealed_log: node.state.sealed().segments().last().map(|last| last.summary().last_log.index.0),
            last_protection: records.last_protection(),
            last_removal: state.last_removal,
            since_removal: self.removed_at.elapsed(),
            reports: &Vec::from_iter(self.retainer.reports().into_iter().filter_map(|(_, report)| report)),
        };
        if !needs_seal(&seen) {
            return Ok(());
        }
        // Only a segment with a record can be ended.
        if node.state.sealed().end_seq() == node.state.applied() {
            self.retainer.write(state, Change::Tick).await?;
        }
        node.ingest.end_segment().await.map(drop)
    }

    async fn remove_due(&mut self) -> Result<()> {
        let retainer = self.retainer.clone();
        retainer.check_archives()?;
        let records = retainer.records().await?;
        if self.next_removal(&records, &records.state.at(retainer.node.ledger_now_ms())).await?.is_none() {
            return Ok(());
        }
        // A removal is judged at the time of the version before it.
        retainer.write(&records.state, Change::Tick).await?;
        loop {
            let records = retainer.records().await?;
            let Some(change) = self.next_removal(&records, &records.state).await? else { return Ok(()) };
            let is_expiry = matches!(change, Change::Expire(_));
            let seq = retainer.write(&records.state, change).await?;
            self.removed_at = Instant::now();
            base::info!(
                seq,
                kind = if is_expiry { "expiry" } else { "erasure" },
                "retention is removing records"
            );
            if is_expiry {
                return Ok(());
            }
        }
    }

    async fn next_removal(&self, records: &Records, state: &Retention) -> Result<Option<Change>> {
        let (retainer, erasures) = (&self.retainer, &*records.erasures);
        let forgets = is_planted(retainer.node.consensus.sabotage().remove_after_restore);
        let restored_until_ms = retainer.restore_notice_until_ms(state)?.filter(|_| !forgets);
        let seen = Seen { state, erasures, restored_until_ms, due: &Due::default(), obstacle: None };
        // An erasure needs no pass over the segments.
        if let Ok(erasure) = next_removal(&seen) {
            return Ok(Some(erasure));
        }
        let due = retainer.read(|| Ok(retainer.due(state))).await?;
        let obstacle = match due.horizons.is_empty() {
            true => None,
            false => self.check_can_expire().await.err().map(|error| error.message().to_owned()),
        };
        let next = next_removal(&Seen { due: &due, obstacle: obstacle.as_deref(), ..seen });
        self.note_blocked(next.as_ref().map_or_else(Clone::clone, |_| due.blocked.clone()));
        Ok(next.ok())
    }

    /// No file changes until an expiry is archived. Its events would stay readable, and a hold would seem to protect them.
    async fn check_can_expire(&self) -> Result<()> {
        let node = &self.retainer.node;
        self.retainer.check_can_expire()?;
        let answer = match &self.archive {
            Some(archive) => timeout(ARCHIVE_TIMEOUT, archive.id()).await,
            None if node.archive.is_on() => Ok(Err(Error::new(
                Code::Unavailable,
                node.archive.now().1.unwrap_or_else(|| "it is not open".into()),
            ))),
            None => return Ok(()),
        };
        // An archive on the node's own disk is full until events expire, and may use the reserve for that.
        let is_bucket = node.archive.place().is_some_and(|place| place.starts_with("s3://"));
        let failure = node.archive.failure().filter(|(failure, _)| *failure != Failure::Full || is_bucket);
        let why = match (answer, failure) {
            (Err(_), _) => format!("no answer within {} s", ARCHIVE_TIMEOUT.as_secs()),
            (Ok(Err(error)), _) => error.message().to_owned(),
            (Ok(Ok(None)), _) => "it holds no ledger; is it mounted?".to_owned(),
            (_, Some((_, why))) if node.state.archived().end < node.state.sealed().next_id().0 => why,
            _ => return Ok(()),
        };
        Err(Error::new(Code::Unavailable, format!("no events expire until the archive is back: {why}")))
    }
}
