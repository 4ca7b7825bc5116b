//! Finds out which batches of the state file a server has.
//!
//! The events themselves are the evidence, so a ledger that was restored, rolled back or reached by another address is
//! judged by what it holds. An API key that may only append has to go by the cluster's id.

use std::collections::{BTreeSet, VecDeque};

use client::{Client, ClientError, RecordFilter};
use proof::stream_name::StreamName;
use types::Seq;

use super::{
    fingerprint::Digest,
    state::{Batch, Content, Line, State},
};
use crate::{Failure, bar, patience::until_answered};

const PAGE_EVENTS: u64 = 10_000;

pub(super) struct Ledger {
    pub(super) client: Client,
    pub(super) stream: StreamName,
    pub(super) server: String,
    pub(super) cluster: Option<String>,
    /// One past the last record; `None` if the API key may not read the stream.
    pub(super) end: Option<u64>,
}

impl Ledger {
    pub(super) async fn connect(
        client: Client,
        stream: StreamName,
        server: String,
    ) -> Result<Self, ClientError> {
        let cluster = until_answered(async || client.cluster_id(&stream).await).await?;
        let filter = RecordFilter { stream: Some(stream.clone()), ..RecordFilter::default() };
        let end = match until_answered(async || client.ledger_end(&filter).await).await {
            Err(error) if error.status() == Some(403) => None,
            end => Some(end?.0),
        };
        Ok(Self { client, stream, server, cluster, end })
    }

    /// The position behind the stream's expired events. The API key has to be one that may read.
    pub(super) async fn expired_before(&self) -> Result<u64, ClientError> {
        let filter = RecordFilter { stream: Some(self.stream.clone()), ..RecordFilter::default() };
        Ok(until_answered(async || self.client.expired_before(&filter).await).await?.0)
    }

    /// Whether the stream is known to have had no events.
    pub(super) async fn is_stream_new(&self) -> Result<bool, ClientError> {
        if self.end.is_none() || self.expired_before().await? > 0 {
            return Ok(false);
        }
        let mut from = Seq(0);
        loop {
            let page = until_answered(async || self.client.read_remains(&self.stream, from, 1).await).await?;
            if !page.events.is_empty() || page.next >= page.end {
                return Ok(page.events.is_empty());
            }
            from = page.next;
        }
    }

    pub(super) fn was_sent(&self, batch: &Batch) -> bool {
        batch.stream == self.stream.as_str()
            && match (&batch.cluster, &self.cluster) {
                (Some(theirs), Some(ours)) => theirs == ours,
                _ => batch.server == self.server,
            }
    }

    /// The newest batch that is in the ledger. Notes the batches that turn out to be stored without an answer.
    pub(super) async fn newest(&self, state: &mut State) -> Result<Option<u64>, Failure> {
        let batches = state.batches.values().rev().filter(|batch| batch.stream == self.stream.as_str());
        if self.end.is_none() {
            let mut stored = batches.filter(|batch| state.stored.contains_key(&batch.id));
            return Ok(stored.find(|batch| self.was_sent(batch)).map(|batch| batch.id));
        }
        let (mut absent, mut found) = (BTreeSet::new(), None);
        for batch in batches {
            if !absent.contains(&batch.id)
                && let Some(last_seq) = self.find(batch, state.last_seq(batch.id)).await?
                && self.has_ancestors(batch, state, &mut absent).await?
            {
                found = Some((batch.id, last_seq));
                break;
            }
        }
        let Some((id, last_seq)) = found else { return Ok(None) };
        if !self.was_sent(&state.batches[&id]) && last_seq < self.expired_before().await? {
            bar::say(&format!(
                "warning: the state file lists imports into another cluster. They cannot be checked, because those \
                 events of {} have expired here, so they count as stored. Unless this ledger was restored from that \
                 cluster, use a different --state",
                self.stream
            ));
        }
        if state.last_seq(id).is_none() {
            state.note(Line::Stored { id, last_seq: Some(last_seq) })?;
        }
        Ok(Some(id))
    }

    /// A batch that was sent to another cluster may be here by coincidence, without those before it. If so, adds the
    /// batches that rest on the missing one to `absent`.
    async fn has_ancestors(
        &self,
        batch: &Batch,
        state: &State,
        absent: &mut BTreeSet<u64>,
    ) -> Result<bool, ClientError> {
        let mut child = batch;
        for parent in state.branch(batch.parent) {
            if self.was_sent(child) {
                break;
            }
            let is_here = !absent.contains(&parent.id)
                && match state.last_seq(parent.id) {
                    Some(last_seq) => self.ends_at(parent, last_seq).await?,
                    None => self.find(parent, None).await?.is_some(),
                };
            if !is_here {
                absent.extend(
                    state.branch(Some(batch.id)).map(|batch| batch.id).take_while(|id| *id >= parent.id),
                );
                return Ok(false);
            }
            child = parent;
        }
        Ok(true)
    }

    async fn ends_at(&self, batch: &Batch, last_seq: u64) -> Result<bool, ClientError> {
        let last = batch.content.last;
        let content = Content { events: 1, sum: last, last };
        Ok(or_if_removed(self.search(content, last_seq, last_seq.saturating_add(1)).await, Some(last_seq))?
            .is_some())
    }

    /// The position of the batch's last event, which is `last_seq` if the batch was acknowledged.
    async fn find(&self, batch: &Batch, last_seq: Option<u64>) -> Result<Option<u64>, ClientError> {
        let found = match last_seq {
            None => self.search_unanswered(batch).await,
            Some(last) if self.ends_at(batch, last).await? => {
                self.search(batch.content, (last + 1).saturating_sub(batch.content.events), last + 1).await
            }
            Some(_) => Ok(None),
        };
        or_if_removed(found, last_seq)
    }

    /// Looks for a batch whose position is not known. Removed events must not end that search: they may be another sender's.
    async fn search_unanswered(
        &self,
        Batch { content, from_seq, .. }: &Batch,
    ) -> Result<Option<u64>, ClientError> {
        let (mut window, mut from) = (Window::default(), Seq(*from_seq));
        while Some(from.0) < self.end {
            let page = until_answered(async || {
                self.client.read_remains(&self.stream, from, PAGE_EVENTS as usize).await
            })
            .await?;
            for (event, mark) in page.events.iter().filter(|(event, _)| Some(event.seq.0) < self.end) {
                if window.push(event.seq.0, mark.is_none().then(|| Digest::of(&event.value)), *content) {
                    return Ok(Some(event.seq.0));
                }
            }
            if page.next >= page.end {
                break;
            }
            from = page.next;
        }
        Ok(None)
    }

    /// Looks for these events at consecutive positions in `from..to`, and returns the last position.
    async fn search(&self, content: Content, mut from: u64, to: u64) -> Result<Option<u64>, ClientError> {
        // A read from position 0 leaves expired events out instead of failing.
        if from == 0
            && let Err(error) = self.client.get_json("/api/v1/records/0").await
            && error.is_removed()
        {
            return Err(error);
        }
        let to = to.min(self.end.unwrap_or_default());
        let mut window = Window::default();
        while from < to {
            let limit = (to - from).min(PAGE_EVENTS) as usize;
            let page = until_answered(async || self.client.read_events(&self.stream, Seq(from), limit).await)
                .await?;
            for event in page.events.iter().filter(|event| event.seq.0 < to) {
                if window.push(event.seq.0, Some(Digest::of(&event.value)), content) {
                    return Ok(Some(event.seq.0));
                }
            }
            if page.next >= page.end {
                break;
            }
            from = page.next.0;
        }
        Ok(None)
    }
}

/// The last events of a stream that are at consecutive positions, as many as a batch has.
#[derive(Default)]
struct Window {
    digests: VecDeque<u128>,
    sum: u128,
    next_seq: u64,
    last_erased: Option<u64>,
}

impl Window {
    /// Takes the next event, without a digest if it is erased. Says whether the window is the batch with this content.
    fn push(&mut self, seq: u64, digest: Option<Digest>, content: Content) -> bool {
        if seq != self.next_seq {
            *self = Self::default();
        }
        let summand = digest.unwrap_or_default().0;
        self.digests.push_back(summand);
        (self.sum, self.next_seq) = (self.sum.wrapping_add(summand), seq.saturating_add(1));
        if self.digests.len() as u64 > content.events {
            self.sum = self.sum.wrapping_sub(self.digests.pop_front().unwrap_or_default());
        }
        if digest.is_none() {
            self.last_erased = Some(seq);
        }
        // With an erased event the sum is unknown, and the length and the last event have to do.
        let has_erased = self.last_erased.is_some_and(|erased| seq - erased < content.events);
        self.digests.len() as u64 == content.events
            && digest == Some(content.last)
            && (has_erased || Digest(self.sum) == content.sum)
    }
}

/// An acknowledged batch counts as stored where retention has removed its events, or an import would bring them back.
fn or_if_removed(
    found: Result<Option<u64>, ClientError>,
    last_seq: Option<u64>,
) -> Result<Option<u64>, ClientError> {
    found.or_else(|error| if error.is_removed() { Ok(last_seq) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_found_although_one_of_its_events_is_erased() {
        let mut content = Content::default();
        b"abc".iter().for_each(|event| content.add(Digest::of(&[*event])));
        // A letter is an event, `_` an erased one, and a space a record of another stream.
        for (stream, found) in [
            ("xabcx", Some(3)),
            ("_abc", Some(3)),
            ("a_c", Some(2)),
            ("_xbc", None),
            ("a _c", None),
            ("ab_", None),
            ("ab c", None),
        ] {
            let (mut window, mut events) =
                (Window::default(), (0..).zip(stream.bytes()).filter(|(_, event)| *event != b' '));
            let last = events.find(|(seq, event)| {
                window.push(*seq, (*event != b'_').then(|| Digest::of(&[*event])), content)
            });
            assert_eq!(last.map(|(seq, _)| seq), found, "{stream}");
        }
    }
}
