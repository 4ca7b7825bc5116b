//! What a ledger may do with one writer's attempts, and the search for an order of them that explains all answers and records.
//!
//! A test knows the ledger's time of an attempt only roughly, and not whether one without an answer was applied. So the search
//! follows every state that is still possible.

use std::collections::{BTreeMap, BTreeSet};

use scribe_ledger::types::{Seq, WriterStatus};

pub const WINDOW_MS: u64 = 8_000;
pub const KEPT_MS: u64 = 7 * 86_400_000;

/// Counts the beginnings and ends of all attempts.
pub type Moment = u64;

/// The earliest and the latest ledger time that something may have.
pub type Between = (u64, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Put,
    Events,
    FailingCondition,
    Closing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    pub writer: usize,
    pub number: u64,
    pub is_kept: bool,
    pub content: Content,
}

/// What became of a request that took its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Records(Seq),
    ConditionFailed,
    NoRecords,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Without a status, the key was taken as an ordinary one.
    Taken(Outcome, Option<WriterStatus>),
    Replayed(Outcome, Option<WriterStatus>),
    Mismatch,
    Stale,
    Full,
}

/// One attempt that may have reached the log.
#[derive(Clone, Debug)]
pub struct Attempt {
    pub request: Request,
    pub begin: Moment,
    /// It was applied before this moment, or never.
    pub end: Moment,
    pub answer: Option<Answer>,
    pub time_ms: Between,
    pub may_be_ordinary: bool,
    pub may_be_numbered: bool,
    pub may_be_full: bool,
}

/// A request that is in the ledger.
#[derive(Clone, Copy, Debug)]
pub struct Stored {
    pub request: Request,
    pub seq: Seq,
    pub time_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Row {
    request: Request,
    outcome: Outcome,
    status: Option<WriterStatus>,
    end_ms: Between,
}

impl Row {
    fn repeat(&self, request: Request) -> Answer {
        if self.request == request { Answer::Replayed(self.outcome, self.status) } else { Answer::Mismatch }
    }
}

/// What the ledger may know of the writer. Rows stay here beyond their end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct State {
    row: Option<Row>,
    /// The requests that were taken by their whole key, by number.
    keys: BTreeMap<u64, Row>,
    /// How many of the writer's stored requests are explained.
    stored: usize,
    /// The attempts that are applied and have not ended, by their place.
    applied: BTreeSet<usize>,
}

fn lasting(row: Option<&Row>, (from_ms, _): Between) -> Option<&Row> {
    row.filter(|row| from_ms <= row.end_ms.1)
}

fn may_have_ended(row: Option<&Row>, (_, to_ms): Between) -> bool {
    row.is_none_or(|row| row.end_ms.0 < to_ms)
}

impl State {
    /// The answers that change nothing.
    fn refusals(&self, &Attempt { request, time_ms, may_be_full, .. }: &Attempt) -> Vec<Answer> {
        let (key, row) = (self.keys.get(&request.number), self.row.as_ref());
        let mut answers = Vec::from_iter(lasting(key, time_ms).map(|key| key.repeat(request)));
        if may_have_ended(key, time_ms) {
            match lasting(row, time_ms) {
                Some(row) if request.number < row.request.number => answers.push(Answer::Stale),
                Some(row) if request.number == row.request.number => answers.push(row.repeat(request)),
                _ => {}
            }
            answers.extend((may_be_full && may_have_ended(row, time_ms)).then_some(Answer::Full));
        }
        answers
    }

    /// The answers that take the request, each with the state after it.
    fn takes(&self, attempt: &Attempt, stored: &[Stored]) -> Vec<(Answer, Self)> {
        let (request, (from_ms, to_ms)) = (attempt.request, attempt.time_ms);
        let (outcome, time_ms) = match (request.content, stored.get(self.stored)) {
            (Content::Closing, _) => (Outcome::NoRecords, attempt.time_ms),
            (Content::FailingCondition, _) => (Outcome::ConditionFailed, attempt.time_ms),
            (_, Some(next)) if next.request == request && (from_ms..=to_ms).contains(&next.time_ms) => {
                (Outcome::Records(next.seq), (next.time_ms, next.time_ms))
            }
            _ => return Vec::new(),
        };
        if !may_have_ended(self.keys.get(&request.number), time_ms) {
            return Vec::new();
        }
        let row = self.row.as_ref();
        let unseen = lasting(row, time_ms).and_then(|row| request.number.checked_sub(row.request.number + 1));
        let statuses = [
            (attempt.may_be_ordinary && row.is_none()).then_some(None),
            (attempt.may_be_numbered && may_have_ended(row, time_ms)).then_some(Some(WriterStatus::Unknown)),
            unseen
                .map(|count| Some(if count == 0 { WriterStatus::Next } else { WriterStatus::Unseen(count) })),
        ];
        let take = |status: Option<WriterStatus>| {
            let lasts_ms = if request.is_kept && status.is_some() { KEPT_MS } else { WINDOW_MS };
            let end_ms = (time_ms.0 + lasts_ms, time_ms.1.saturating_add(lasts_ms));
            let (row, mut next) = (Row { request, outcome, status, end_ms }, self.clone());
            match status {
                Some(_) => next.row = Some(row),
                None => drop(next.keys.insert(request.number, row)),
            }
            next.stored += usize::from(matches!(outcome, Outcome::Records(_)));
            (Answer::Taken(outcome, status), next)
        };
        statuses.into_iter().flatten().map(take).collect()
    }

    /// The states after an attempt that agree with its answer. One without an answer counts only if it changes something.
    fn after(&self, attempt: &Attempt, stored: &[Stored]) -> Vec<Self> {
        let takes = self.takes(attempt, stored).into_iter();
        let takes = takes.filter(|(answer, _)| attempt.answer.is_none_or(|given| given == *answer));
        let is_refused = attempt.answer.is_some_and(|given| self.refusals(attempt).contains(&given));
        takes.map(|(_, next)| next).chain(is_refused.then(|| self.clone())).collect()
    }
}

/// Checks one writer's attempts against its stored requests, which are in the ledger's order.
pub fn explain(attempts: &[Attempt], stored: &[Stored]) -> Result<(), String> {
    let mut by_end = Vec::from_iter(0..attempts.len());
    by_end.sort_by_key(|at| attempts[*at].end);
    let mut states = vec![State::default()];
    for (ended, &at) in by_end.iter().enumerate() {
        let open =
            Vec::from_iter(by_end[ended..].iter().filter(|it| attempts[**it].begin < attempts[at].end));
        let (mut looked_at, mut kept) = (0, Vec::new());
        while let Some(mut state) = states.get(looked_at).cloned() {
            looked_at += 1;
            let is_applied = state.applied.remove(&at);
            for &&other in open.iter().filter(|it| !is_applied && !state.applied.contains(it)) {
                for mut next in state.after(&attempts[other], stored) {
                    next.applied.insert(other);
                    add(&mut states, next);
                }
            }
            if is_applied || attempts[at].answer.is_none() {
                add(&mut kept, state);
            }
        }
        if kept.is_empty() {
            return Err(format!("the answer of {:?}, after {:?}", attempts[at], states[0]));
        }
        states = kept;
    }
    let explained = states.iter().map(|state| state.stored).max().unwrap_or(0);
    stored.get(explained).map_or(Ok(()), |extra| Err(format!("{extra:?}")))
}

fn add(states: &mut Vec<State>, state: State) {
    if !states.contains(&state) {
        states.push(state);
    }
}
