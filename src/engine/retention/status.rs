//! What operators see of retention, and why it waits.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use proof::retention::{Hold, Origin, Request, Retention};
use types::{
    TimestampMs,
    error::{Code, Error, Result},
    time::Iso,
};

use super::{Next, Retainer, Shared, erasures::Erasure, records::Records};

/// Retention as of now.
#[derive(Clone, Debug)]
pub struct Status {
    /// `ledger.retention` of this member.
    pub is_on: bool,
    /// Without the policies whose notice is over.
    pub state: Retention,
    /// The holds that the newest policy lacks but an earlier one keeps in force, each with the end of its notice.
    pub released_holds: Vec<(Hold, TimestampMs)>,
    /// Whether removed records may still be in a file: before `done`, or because a member has found them since.
    pub is_pending: bool,
    /// What expires next.
    pub next: Vec<Next>,
    /// Sentences.
    pub waiting_for: Vec<String>,
    /// Sentences about what holds up nothing.
    pub warnings: Vec<String>,
    /// See [`Times::overdue`].
    pub overdue: Duration,
}

/// Retention's gauges.
#[derive(Clone, Copy, Debug)]
pub struct Times {
    /// The time left of the last notice.
    pub notice: Duration,
    /// For how long the oldest record that is due has had no recorded removal, beyond `ledger.retention_check_secs`.
    pub overdue: Duration,
    /// For how long removed bytes have been waiting to leave.
    pub pending: Duration,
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
    /// `notice`, `held`, `pending`, `done` or `cancelled`; `unknown` if the record of its end cannot be read.
    pub state: &'static str,
    /// When its notice is over, while it is open.
    pub due_ms: Option<TimestampMs>,
}

impl Retainer {
    /// The policy, what goes next, and what is pending.
    pub async fn status(&self) -> Result<Status> {
        let (records, is_on) = (self.known_records().await?, self.shared().settings.retention);
        let (state, mut waiting_for) = (records.state.at(self.node.ledger_now_ms()), Vec::new());
        if !is_on && state.seq.is_some() {
            waiting_for.push("ledger.retention is off, so nothing more becomes due for removal".to_owned());
        } else if state.is_paused() {
            let until = Iso(state.paused_until_ms);
            waiting_for.push(format!(
                "ledger time has jumped by more than two days, which may mean a wrong clock, so nothing is removed until {until}"
            ));
        }
        if let Some(until_ms) =
            self.restore_notice_until_ms(&state).ok().flatten().filter(|_| state.seq.is_some())
        {
            waiting_for.push(format!(
                "this ledger was restored, so nothing is removed until {}: check the holds and set any missing ones again",
                Iso(until_ms)
            ));
        }
        let reports = self.reports();
        let is_pending = state.pending_since_ms.is_some()
            || reports
                .iter()
                .flat_map(|(_, report)| report)
                .any(|report| report.leftovers_since_ms.is_some());
        for (id, report) in reports {
            let Some(report) = report else {
                waiting_for.extend(is_pending.then(|| {
                    format!("member {id} does not answer: start it, or remove it and destroy its disk")
                }));
                continue;
            };
            waiting_for.extend(report.blocked);
            let why = report.waits_for.filter(|_| is_pending || report.is_failing);
            waiting_for.extend(why.map(|why| format!("member {id}: {why}")));
        }
        waiting_for.extend(self.warning_of_removal().filter(|_| is_pending));
        if waiting_for.is_empty() && is_pending {
            waiting_for.push("not all members have reported that their files are rewritten".to_owned());
        }
        // The policy has to be readable, and so a hold possible, beside a damaged segment.
        let (next, visited) = self.read(|| Ok(self.next(&state))).await?;
        waiting_for.extend(visited.as_ref().err().map(ToString::to_string));
        self.note_due_time(&records, &next, visited.is_ok());
        let overdue = self.shared().overdue(state.time_ms);
        if waiting_for.is_empty() && !overdue.is_zero() {
            waiting_for.push(
                "the leader has not yet recorded the removal of records whose retention or notice period has ended: see \
                 scribe health"
                    .to_owned(),
            );
        }
        let gap =
            records.erasures.gap().map(|gap| format!("the list of erasure requests may have a gap: {gap}"));
        let warnings = self.unarchived(&records).into_iter().chain(gap).collect();
        let released_holds = released_holds(&state);
        Ok(Status { is_on, state, released_holds, is_pending, next, waiting_for, warnings, overdue })
    }

    /// Finds out when the oldest record is due.
    pub(super) async fn refresh_due_time(&self) {
        let now_ms = self.node.ledger_now_ms();
        let Ok(records) = self.known_records().await else {
            // Nothing can be removed meanwhile, and anything may be due.
            self.shared().due_ms.lock().get_or_insert(now_ms);
            return;
        };
        // The gauge of the notice needs the time of the first start.
        drop(self.restore_notice_until_ms(&records.state));
        if let Ok((next, visited)) = self.read(|| Ok(self.next(&records.state.at(now_ms)))).await {
            self.note_due_time(&records, &next, visited.is_ok());
        }
    }

    fn note_due_time(&self, records: &Records, next: &[Next], is_whole: bool) {
        let state = records.state.at(self.node.ledger_now_ms());
        let is_free =
            |id: &&u64| !records.erasures.requests.get(id).is_some_and(|erasure| is_held(erasure, &state));
        let of_requests = state.requests.keys().filter(is_free).filter_map(|id| state.request_due_ms(*id));
        let mut due_ms = self.shared().due_ms.lock();
        let in_doubt = (!is_whole).then(|| due_ms.map_or(state.time_ms, |due_ms| due_ms.min(state.time_ms)));
        *due_ms = next.iter().map(|next| next.due_ms).chain(of_requests).chain(in_doubt).min();
    }

    /// All requests, the oldest first. [`Status::warnings`] says if some cannot be read.
    pub async fn erasures(&self) -> Result<Vec<ErasureStatus>> {
        let Records { state, erasures, .. } = self.history().await?;
        let now = state.at(self.node.ledger_now_ms());
        let known = erasures.requests.iter().filter(|(id, _)| Some(**id) <= now.seq);
        Ok(known.map(|(id, erasure)| describe(*id, erasure, &now)).collect())
    }

    /// One request; [`Code::NotFound`] if there is none at this position.
    pub async fn erasure(&self, id: u64) -> Result<ErasureStatus> {
        let find = |records: &Records| {
            let now = records.state.at(self.node.ledger_now_ms());
            Some(describe(id, records.erasures.requests.get(&id).filter(|_| Some(id) <= now.seq)?, &now))
        };
        let is_read = |found: &ErasureStatus| found.state != "unknown" && !found.request.seqs.is_empty();
        if let Some(found) = find(&self.known_records().await?).filter(is_read) {
            return Ok(found);
        }
        let history = self.history().await?;
        find(&history).ok_or_else(|| {
            history.erasures.gap().unwrap_or_else(|| {
                Error::new(
                    Code::NotFound,
                    format!("erasure request {id} not found; scribe erase --list shows all requests"),
                )
            })
        })
    }
}

pub(super) fn released_holds(state: &Retention) -> Vec<(Hold, TimestampMs)> {
    let Some((newest, earlier)) = state.policies.split_last() else { return Vec::new() };
    let mut ends = BTreeMap::new();
    for binding in earlier {
        // A pause keeps every earlier policy in force.
        let end_ms = binding.until_ms.unwrap_or(0).max(state.paused_until_ms);
        for hold in binding.policy.holds.iter().filter(|hold| !newest.policy.holds.contains(hold)) {
            let latest = ends.entry((&hold.name, &hold.streams)).or_insert(end_ms);
            *latest = end_ms.max(*latest);
        }
    }
    ends.into_iter()
        .map(|((name, streams), end_ms)| (Hold { name: name.clone(), streams: streams.clone() }, end_ms))
        .collect()
}

fn is_held(erasure: &Erasure, state: &Retention) -> bool {
    erasure.request.iter().flat_map(|request| &request.streams).any(|stream| state.hold_on(stream).is_some())
}

fn describe(id: u64, erasure: &Erasure, now: &Retention) -> ErasureStatus {
    let state = match erasure.erased_at {
        Some(seq) if now.done.is_some_and(|done| seq <= done.removal) => "done",
        Some(_) => "pending",
        None if erasure.is_cancelled => "cancelled",
        None if !now.requests.contains_key(&id) => "unknown",
        None if is_held(erasure, now) => "held",
        None => "notice",
    };
    let request = erasure.request.clone().unwrap_or_else(|| {
        let origin =
            Origin { reason: "the record of this request cannot be read".into(), ..Origin::default() };
        Arc::new(Request { seqs: [].into(), streams: [].into(), origin })
    });
    let time_ms = now.requests.get(&id).map_or(erasure.time_ms, |open| open.time_ms);
    ErasureStatus { id, time_ms, request, state, due_ms: now.request_due_ms(id) }
}

impl Shared {
    fn overdue(&self, now_ms: TimestampMs) -> Duration {
        let due_ms = self.due_ms.lock().filter(|_| self.settings.retention).unwrap_or(now_ms);
        let late = Duration::from_millis(now_ms.saturating_sub(due_ms));
        late.saturating_sub(Duration::from_secs(self.settings.retention_check_secs))
    }

    /// None where retention is not in use.
    pub(crate) fn times(&self, ledger_now_ms: impl FnOnce() -> TimestampMs) -> Option<Times> {
        let now_ms = self.is_in_use().then(ledger_now_ms)?;
        let state = self.state.lock().clone();
        let restored = self.restore_notice_until_ms(&state, now_ms).filter(|_| state.seq.is_some());
        let of_requests = state.requests.keys().filter_map(|id| state.request_due_ms(*id));
        let end_ms = of_requests.chain(state.notice_until_ms()).chain(restored).max().unwrap_or(0);
        let since_ms = state.pending_since_ms.into_iter().chain(self.report.lock().leftovers_since_ms).min();
        let pending_ms = since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
        Some(Times {
            notice: Duration::from_millis(end_ms.saturating_sub(now_ms)),
            overdue: self.overdue(now_ms),
            pending: Duration::from_millis(pending_ms),
        })
    }
}

#[cfg(test)]
mod tests {
    use proof::retention::{Change, Policy};

    use super::*;
    use crate::retention::erasures::tests::play;

    const DAY_MS: u64 = 86_400_000;

    fn holding(streams: &[&str]) -> Change {
        let holds = streams.iter().map(|streams| Hold { name: "case".into(), streams: (*streams).into() });
        let origin = Origin { notice_secs: 10, ..Origin::default() };
        Change::Policy(Policy { rules: Vec::new(), holds: holds.collect(), origin })
    }

    #[test]
    fn a_released_hold_is_listed_for_as_long_as_it_is_in_force() {
        // At 100, 101, 102 and 103 seconds. The hold on `c` is released and set again.
        let changes = [holding(&["a", "b", "c"]), holding(&["a", "b"]), holding(&["b"]), holding(&["c"])];
        let (state, _) = play(&changes, &[], false);
        let after_jump_ms = 3 * DAY_MS + 10_000;
        for (now_ms, expected) in [
            (111_999, &[("a", 112_000), ("b", 113_000)][..]),
            (112_000, &[("b", 113_000)]),
            (113_000, &[]),
            (3 * DAY_MS, &[("a", after_jump_ms), ("b", after_jump_ms)]),
        ] {
            let now = state.at(now_ms);
            let released = released_holds(&now);
            let listed =
                Vec::from_iter(released.iter().map(|(hold, end_ms)| (hold.streams.as_str(), *end_ms)));
            assert_eq!(listed, expected, "at {now_ms}");
            for stream in ["a", "b"] {
                assert_eq!(now.hold_on(stream).is_some(), listed.iter().any(|(name, _)| *name == stream));
            }
        }
    }
}
