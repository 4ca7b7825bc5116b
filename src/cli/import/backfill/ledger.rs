//! Finds out which batches of the state file a server has.
//!
//! The events themselves are the evidence, so a ledger that was restored, rolled back or reached by another address is
//! judged by what it holds. An API key that may only append has to go by the cluster's id.

use std::collections::{BTreeSet, VecDeque};

use client::{Client, ClientError, RecordFilter};
use proof::{stream_name::StreamName, types::Seq};

use super::{
    fingerprint::Digest,
    state::{Batch, Content, Line, State},
};
use crate::cli::{Failure, patience::until_answered};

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
            None => self.search(batch.content, batch.from_seq, u64::MAX).await,
            Some(last) if self.ends_at(batch, last).await? => {
                self.search(batch.content, (last + 1).saturating_sub(batch.content.events), last + 1).await
            }
            Some(_) => Ok(None),
        };
        or_if_removed(found, last_seq)
    }

    /// Looks for these events at consecutive positions in `from..to`, and returns the last position.
    async fn search(&self, content: Content, mut from: u64, to: u64) -> Result<Option<u64>, ClientError> {
        // A read from position 0 leaves expired events out instead of failing.
        if from == 0
            && to < u64::MAX
            && let Err(error) = self.client.get_json("/api/v1/records/0").await
            && error.is_removed()
        {
            return Err(error);
        }
        let to = to.min(self.end.unwrap_or_default());
        let (mut window, mut sum, mut next_seq) = (VecDeque::new(), 0u128, from);
        while from < to {
            let limit = (to - from).min(PAGE_EVENTS) as usize;
            let page = until_answered(async || self.client.read_events(&self.stream, Seq(from), limit).await)
                .await?;
            for event in page.events.iter().filter(|event| event.seq.0 < to) {
                if event.seq.0 != next_seq {
                    window.clear();
                    sum = 0;
                }
                let digest = Digest::of(&event.value);
                window.push_back(digest.0);
                (sum, next_seq) = (sum.wrapping_add(digest.0), event.seq.0 + 1);
                if window.len() as u64 > content.events {
                    sum = sum.wrapping_sub(window.pop_front().unwrap_or_default());
                }
                if (Content { events: window.len() as u64, sum: Digest(sum), last: digest }) == content {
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

/// An acknowledged batch counts as stored where retention has removed its events, or an import would bring them back.
fn or_if_removed(
    found: Result<Option<u64>, ClientError>,
    last_seq: Option<u64>,
) -> Result<Option<u64>, ClientError> {
    found.or_else(|error| if error.is_removed() { Ok(last_seq) } else { Err(error) })
}
