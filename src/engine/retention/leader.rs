//! The leader's task: writes the versions that remove what is due, and has them sealed.

use std::time::Duration;

use proof::{
    error::{Code, Result},
    retention::{Change, DAY_MS, Retention},
};
use tokio::time::{Instant, sleep};

use super::{Retainer, records::Records};

/// How long the seal waits for members to rotate their logs, so that one seal serves all of them.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a removal that is not done holds back the next one.
const DONE_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY: Duration = Duration::from_secs(5);

struct Leader {
    retainer: Retainer,
    check_at: Instant,
    removed_at: Instant,
    /// The positions of the policy and the last erasure at the last check.
    checked: (Option<u64>, Option<u64>),
}

/// Goes on until its task is ended.
pub(super) async fn run(retainer: Retainer) {
    let mut leader =
        Leader { retainer, check_at: Instant::now(), removed_at: Instant::now(), checked: (None, None) };
    loop {
        sleep(leader.retainer.pause()).await;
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

    async fn step(&mut self) -> Result<()> {
        let state = self.retainer.state().await?;
        self.seal(&state).await?;
        if state.seq.is_none() || !self.retainer.shared().settings.retention {
            return Ok(());
        }
        if self.retainer.node.ledger_now_ms().saturating_sub(state.time_ms) >= DAY_MS {
            return self.retainer.write(&state, Change::Tick).await.map(drop);
        }
        let changes = (state.policy().and_then(|policy| policy.seq), state.last_erasure);
        let is_busy = state.pending_since_ms.is_some() && self.removed_at.elapsed() < DONE_TIMEOUT;
        if !is_busy && (self.check_at <= Instant::now() || self.checked != changes) {
            self.remove_due().await?;
            (self.check_at, self.checked) = (Instant::now() + self.retainer.check_interval(), changes);
        }
        Ok(())
    }

    /// Seals the last removal, and the entries that keep a member's retired log files.
    async fn seal(&self, state: &Retention) -> Result<()> {
        let (node, reports) = (&self.retainer.node, self.retainer.reports());
        let reports = || reports.iter().filter_map(|(_, report)| report.as_ref());
        let sealed_log = node.state.sealed().segments().last().map(|last| last.summary().last_log.index.0);
        let is_needed = state.last_removal >= Some(node.state.closed_end().0)
            || reports().any(|report| report.needs_sealed > sealed_log);
        let is_early = reports().any(|report| report.rotated < state.last_removal)
            && self.removed_at.elapsed() < ROTATION_TIMEOUT;
        if !is_needed || is_early {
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
                "retention removes records"
            );
            if is_expiry {
                return Ok(());
            }
        }
    }

    async fn next_removal(&self, records: &Records, state: &Retention) -> Result<Option<Change>> {
        self.note_blocked(None);
        if state.is_paused() {
            return Ok(None);
        }
        let is_free = |id: &u64| {
            let erasure = records.erasures.requests.get(id);
            erasure.is_some_and(|erasure| {
                erasure.request.streams.iter().all(|stream| state.hold_on(stream).is_none())
            })
        };
        if let Some(id) =
            state.requests.keys().find(|id| state.request_due_ms(**id) <= Some(state.time_ms) && is_free(id))
        {
            return Ok(Some(Change::Erase(*id)));
        }
        let due = self.retainer.read(|| self.retainer.due(state)).await?;
        self.note_blocked(due.blocked);
        if due.horizons.is_empty() {
            return Ok(None);
        }
        self.retainer.check_can_expire()?;
        Ok(Some(Change::Expire(state.horizons_with(&due.horizons))))
    }
}
