//! Sends requests, each after its line in the state file.
//!
//! A request that an earlier run left without an answer may still be on its way, or be stored where this API key cannot
//! read. So the next request takes over its idempotency key: the server stores at most one of the two, and says so with a
//! replay or a 422 if it has the earlier one.

use base::env::real::real_env;

use super::{
    batches::Request,
    fingerprint::Digest,
    ledger::Ledger,
    state::{Batch, Content, Line, Mark, RememberedIds, State},
};
use crate::{Failure, bar, patience::until_written};

pub(super) enum Outcome {
    Added,
    /// An earlier run had stored the same events.
    Replayed,
    /// Nothing was stored, and the plan is outdated: an earlier run's last request is in the ledger after all.
    Outdated,
}

pub(super) struct Writer {
    pub(super) ledger: Ledger,
    pub(super) state: State,
    /// The newest batch in the ledger.
    pub(super) newest: Option<u64>,
    pub(super) round: Option<u64>,
    /// The batches after `newest` that got no answer. They share an idempotency key.
    unanswered: Vec<u64>,
}

impl Writer {
    pub(super) async fn new(ledger: Ledger, mut state: State, is_again: bool) -> Result<Self, Failure> {
        let newest = ledger.newest(&mut state).await?;
        let mut writer = Self { ledger, state, newest, round: None, unanswered: Vec::new() };
        let Self { ledger, state, .. } = &writer;
        let mut later =
            state.batches.values().rev().filter(|batch| batch.parent == newest && ledger.was_sent(batch));
        if let Some(last) = later.next().filter(|batch| !state.stored.contains_key(&batch.id)) {
            let earlier = later.filter(|batch| batch.idempotency_key == last.idempotency_key);
            writer.unanswered = [last].into_iter().chain(earlier).map(|batch| batch.id).collect();
        }
        writer.round = is_again.then(|| writer.open_round().unwrap_or_else(|| real_env().rng.next_u64()));
        Ok(writer)
    }

    /// The last run with `--again`, if it was interrupted.
    fn open_round(&self) -> Option<u64> {
        let newest = self.unanswered.first().copied().or(self.newest);
        let round = self.state.branch(newest).find_map(|batch| batch.round)?;
        (!self.state.finished_rounds.contains(&round)).then_some(round)
    }

    pub(super) fn last_seq(&self) -> Option<u64> {
        self.state.last_seq(self.newest?)
    }

    pub(super) async fn send(&mut self, request: Request) -> Result<Outcome, Failure> {
        let Request { events, content, marks, ids } = request;
        let unanswered = std::mem::take(&mut self.unanswered);
        let earlier = unanswered.first().map(|id| &self.state.batches[id]);
        let key = earlier.map_or_else(new_key, |batch| batch.idempotency_key.clone());
        let earlier_from = earlier.map_or(u64::MAX, |batch| batch.from_seq);
        let state_bytes = self.state.bytes()?;
        let id = self.announce(key.clone(), content, marks, ids)?;
        let Ledger { client, stream, .. } = &self.ledger;
        let events = || events.operations().map(|(_, _, event)| event);
        let written =
            match until_written(async || client.append_events(stream, events(), Some(&key)).await).await {
                Err(error) if error.status() == Some(422) && !unanswered.is_empty() => {
                    return self.settle(&unanswered, content).await.map(|()| Outcome::Outdated);
                }
                // The next run must not take this request for one that may have been stored.
                Err(error) if !error.is_outcome_unknown() => {
                    self.state.withdraw(state_bytes)?;
                    return Err(error.into());
                }
                written => written?,
            };
        if written.count != content.events {
            let (sent, count) = (content.events, written.count);
            return Err(Failure::Undecided(format!(
                "event count mismatch: sent {sent}, but the server acknowledged {count}"
            )));
        }
        self.acknowledge(id, Some(written.last_seq.0))?;
        if unanswered.is_empty() {
            return Ok(Outcome::Added);
        }
        if written.replayed {
            return Ok(Outcome::Replayed);
        }
        let why = match self.ledger.end {
            None => format!("the API key cannot read {}", self.ledger.stream),
            Some(_) if self.ledger.expired_before().await.is_ok_and(|end| earlier_from < end) => {
                format!("events of {} have expired", self.ledger.stream)
            }
            Some(_) => return Ok(Outcome::Added),
        };
        bar::say(&format!(
            "warning: {why}, so the last request of the interrupted import was sent again. Its events are stored twice \
             if the first attempt succeeded and the server's idempotency window has passed"
        ));
        Ok(Outcome::Added)
    }

    /// Finds the unanswered batch that the server has, which is not the one with the content `refused`.
    async fn settle(&mut self, unanswered: &[u64], refused: Content) -> Result<(), Failure> {
        let Ledger { client, stream, server, .. } = &self.ledger;
        self.ledger = Ledger::connect(client.clone(), stream.clone(), server.clone()).await?;
        if self.ledger.end.is_some() {
            self.newest = self.ledger.newest(&mut self.state).await?;
            return Ok(());
        }
        let mut others =
            unanswered.iter().map(|id| &self.state.batches[id]).filter(|batch| batch.content != refused);
        match others.next() {
            Some(first) if others.all(|batch| batch.content == first.content) => {
                self.acknowledge(first.id, None)
            }
            _ => Err(Failure::Undecided(format!(
                "cannot determine which of several interrupted requests was stored: retry with an API key that may read {}",
                self.ledger.stream
            ))),
        }
    }

    /// Remembers inputs that were stored without the state file. `last` is their last event.
    pub(super) fn adopt(&mut self, marks: Vec<Mark>, last: Content, last_seq: u64) -> Result<(), Failure> {
        self.unanswered.clear();
        let id = self.announce(new_key(), last, marks, None)?;
        self.acknowledge(id, Some(last_seq))
    }

    /// Remembers ids that the stream has without this import. A ledger that has `event` at its position has them, too.
    pub(super) fn remember(
        &mut self,
        ids: RememberedIds,
        (event, seq): (Digest, u64),
    ) -> Result<(), Failure> {
        self.unanswered.clear();
        let id =
            self.announce(new_key(), Content { events: 1, sum: event, last: event }, Vec::new(), Some(ids))?;
        self.acknowledge(id, Some(seq))
    }

    fn announce(
        &mut self,
        idempotency_key: String,
        content: Content,
        marks: Vec<Mark>,
        ids: Option<RememberedIds>,
    ) -> Result<u64, Failure> {
        let id = self.state.next_id();
        let before = self.state.branch(self.newest).find_map(|batch| self.state.last_seq(batch.id));
        self.state.note(Line::Send(Batch {
            id,
            parent: self.newest,
            stream: self.ledger.stream.to_string(),
            server: self.ledger.server.clone(),
            cluster: self.ledger.cluster.clone(),
            idempotency_key,
            round: self.round,
            from_seq: before.map(|seq| seq.saturating_add(1)).max(self.ledger.end).unwrap_or_default(),
            content,
            marks,
            ids,
        }))?;
        Ok(id)
    }

    fn acknowledge(&mut self, id: u64, last_seq: Option<u64>) -> Result<(), Failure> {
        self.newest = Some(id);
        self.state.note(Line::Stored { id, last_seq })
    }

    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        self.round.map_or(Ok(()), |round| self.state.note(Line::Finished(round)))
    }
}

fn new_key() -> String {
    format!("import-{:016x}", real_env().rng.next_u64())
}
