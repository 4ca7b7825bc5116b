//! What operators see of retention, and why it waits.

use std::{sync::Arc, time::Duration};

use proof::{
    error::{Code, Error, Result},
    retention::{Request, Retention},
    time::Iso,
    types::TimestampMs,
};

use super::{Next, Retainer, Shared, records::Records};

/// Retention as of now.
#[derive(Clone, Debug)]
pub struct Status {
    /// `ledger.retention` of this member.
    pub is_on: bool,
    /// Without the policies whose notice is over.
    pub state: Retention,
    /// What expires next.
    pub next: Vec<Next>,
    /// Sentences.
    pub waiting_for: Vec<String>,
}

/// A request to erase, as of now.
#[derive(Clone, Debug)]
pub struct ErasureStatus {
    /// Its position.
    pub id: u64,
    /// When it was written.
    pub time_ms: TimestampMs,
    /// What it asks.
    pub request: Arc<Request>,
    /// `notice`, `held`, `pending`, `done` or `cancelled`.
    pub state: &'static str,
    /// When its notice is over, while it is open.
    pub due_ms: Option<TimestampMs>,
}

impl Retainer {
    /// The policy, what goes next, and what is pending.
    pub async fn status(&self) -> Result<Status> {
        let (state, is_on) =
            (self.state().await?.at(self.node.ledger_now_ms()), self.shared().settings.retention);
        let mut waiting_for = Vec::new();
        if !is_on && state.seq.is_some() {
            waiting_for.push("ledger.retention is off, so nothing more becomes due".to_owned());
        } else if state.is_paused() {
            let until = Iso(state.paused_until_ms);
            waiting_for.push(format!(
                "ledger time has jumped by more than two days, so nothing is removed until {until}"
            ));
        }
        for (id, report) in self.reports() {
            let is_pending = state.pending_since_ms.is_some();
            let Some(report) = report else {
                waiting_for.extend(is_pending.then(|| {
                    format!("member {id} does not answer: start it, or remove it and destroy its disk")
                }));
                continue;
            };
            waiting_for.extend(report.blocked);
            waiting_for
                .extend(report.waits_for.filter(|_| is_pending).map(|why| format!("member {id}: {why}")));
        }
        if waiting_for.is_empty() && state.pending_since_ms.is_some() {
            waiting_for.push("not all members have reported that their files are rewritten".to_owned());
        }
        // The policy has to be readable, and so a hold possible, beside a damaged segment.
        let next =
            self.read(|| self.next(&state)).await.inspect_err(|error| waiting_for.push(error.to_string()));
        Ok(Status { is_on, state, next: next.unwrap_or_default(), waiting_for })
    }

    /// All requests, the oldest first.
    pub async fn erasures(&self) -> Result<Vec<ErasureStatus>> {
        let Records { state, erasures, .. } = self.records().await?;
        let now = state.at(self.node.ledger_now_ms());
        let statuses = erasures.requests.iter().map(|(&id, erasure)| {
            let state = match erasure.erased_at {
                Some(seq) if now.done.is_some_and(|done| seq <= done.removal) => "done",
                Some(_) => "pending",
                None if !now.requests.contains_key(&id) => "cancelled",
                None if erasure.request.streams.iter().any(|stream| now.hold_on(stream).is_some()) => "held",
                None => "notice",
            };
            ErasureStatus {
                id,
                time_ms: erasure.time_ms,
                request: erasure.request.clone(),
                state,
                due_ms: now.request_due_ms(id),
            }
        });
        Ok(statuses.collect())
    }

    /// One request; [`Code::NotFound`] if there is none at this position.
    pub async fn erasure(&self, id: u64) -> Result<ErasureStatus> {
        let found = self.erasures().await?.into_iter().find(|erasure| erasure.id == id);
        found.ok_or_else(|| {
            Error::new(
                Code::NotFound,
                format!("there is no erasure request {id}; scribe erase --list shows them"),
            )
        })
    }
}

impl Shared {
    /// The time left of the last notice, and for how long removed bytes have been waiting to leave.
    pub(crate) fn times(&self, ledger_now_ms: impl FnOnce() -> TimestampMs) -> Option<(Duration, Duration)> {
        let now_ms = self.is_in_use().then(ledger_now_ms)?;
        let state = self.state.lock().clone();
        let ends =
            state.requests.keys().filter_map(|id| state.request_due_ms(*id)).chain(state.notice_until_ms());
        let left_ms = ends.max().unwrap_or(0).saturating_sub(now_ms);
        let pending_ms = state.pending_since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
        Some((Duration::from_millis(left_ms), Duration::from_millis(pending_ms)))
    }
}
