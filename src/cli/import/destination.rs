//! Where chunks go, as records or as events of a stream, and how a resumed import finds them there.

use std::collections::VecDeque;

use client::{BatchBody, BatchWritten, Client, ClientError, EventPage, Version};
use proof::stream_name::StreamName;
use types::{Op, Seq};

use super::chunks::{Chunk, Operation};
use crate::{
    bar,
    patience::{until_answered, until_written},
};

/// Versions of a key that are looked at a time.
const VERSIONS_PAGE: usize = 100;
const EVENTS_PAGE: usize = 10_000;

pub(super) struct Destination<'a> {
    pub(super) client: Client,
    pub(super) stream: Option<&'a StreamName>,
}

impl Destination<'_> {
    /// Sends a chunk under an idempotency key until the server answers.
    pub(super) async fn send(&self, chunk: &Chunk, name: &str) -> Result<BatchWritten, ClientError> {
        let events = || chunk.draft.operations().map(|(_, _, value)| value);
        until_written(async || match self.stream {
            Some(stream) => self.client.append_events(stream, events(), Some(name)).await,
            None => self.client.batch(BatchBody::Frames(chunk.frames.clone()), Some(name)).await,
        })
        .await
    }

    /// A position that separates a chunk about to be sent from any older copy of it.
    pub(super) async fn position_before(&self, chunk: &Chunk) -> Result<Option<u64>, ClientError> {
        Ok(match self.stream {
            Some(stream) => self.events(stream, Seq(0), 1).await?.and_then(|page| page.end.0.checked_sub(1)),
            None => self.history(&chunk.first.key, 1, None).await?.first().map(|version| version.seq.0),
        })
    }

    /// Whether the chunk's last record is at this position. An API key that may only append has to trust the journal.
    pub(super) async fn ends_at(&self, chunk: &Chunk, at: Seq) -> Result<bool, ClientError> {
        let Some(stream) = self.stream else {
            let versions = self.versions_from(&chunk.last.key, Some(at.0)).await?;
            return Ok(versions.iter().any(|version| version.seq == at && chunk.last.is(version)));
        };
        match self.events(stream, at, 1).await {
            // The position is past the end of the ledger.
            Err(error) if error.status() == Some(400) => Ok(false),
            page => Ok(page?.is_none_or(|page| {
                page.events.iter().any(|event| event.seq == at && event.value == chunk.last.value)
            })),
        }
    }

    /// Looks for a chunk behind a position. Its records stand one after the other, because they were written together.
    pub(super) async fn find(&self, chunk: &Chunk, after: Option<u64>) -> Result<Option<Seq>, ClientError> {
        let from = after.map(|after| after + 1);
        if let Some(stream) = self.stream {
            return self.find_events(stream, chunk, Seq(from.unwrap_or_default())).await;
        }
        let mut begins = self.versions_from(&chunk.first.key, from).await?;
        begins.retain(|version| chunk.first.is(version));
        if begins.is_empty() {
            return Ok(None);
        }
        let ends = self.versions_from(&chunk.last.key, from).await?;
        let is_end = |seq| ends.iter().any(|version| version.seq == seq && chunk.last.is(version));
        let ends = begins.iter().map(|version| version.seq.plus(chunk.records - 1));
        Ok(ends.filter(|end| is_end(*end)).min())
    }

    /// Versions of a key from a position on, newest first.
    async fn versions_from(&self, key: &[u8], from: Option<u64>) -> Result<Vec<Version>, ClientError> {
        let (mut versions, mut before) = (Vec::new(), None);
        loop {
            let page = self.history(key, VERSIONS_PAGE, before).await?;
            let is_last = page.len() < VERSIONS_PAGE;
            before = page.last().map(|version| version.seq);
            versions.extend(page.into_iter().filter(|version| Some(version.seq.0) >= from));
            if is_last || before.map(|before| before.0) <= from {
                return Ok(versions);
            }
        }
    }

    /// Versions of a key, newest first; none of one that was never written.
    async fn history(
        &self,
        key: &[u8],
        limit: usize,
        before: Option<Seq>,
    ) -> Result<Vec<Version>, ClientError> {
        match until_answered(async || self.client.history(key, Some(limit), before).await).await {
            Err(error) if error.is_not_found() => Ok(Vec::new()),
            versions => versions,
        }
    }

    async fn find_events(
        &self,
        stream: &StreamName,
        chunk: &Chunk,
        mut from: Seq,
    ) -> Result<Option<Seq>, ClientError> {
        // Where the chunk would end, for each event seen that equals its first.
        let mut ends = VecDeque::new();
        while let Some(page) = self.events(stream, from, EVENTS_PAGE).await? {
            for event in &page.events {
                if event.value == chunk.first.value {
                    ends.push_back(event.seq.plus(chunk.records - 1));
                }
                while let Some(end) = ends.pop_front_if(|end| *end <= event.seq) {
                    if end == event.seq && event.value == chunk.last.value {
                        return Ok(Some(end));
                    }
                }
            }
            if page.next >= page.end {
                return Ok(None);
            }
            from = page.next;
        }
        bar::say(&format!(
            "warning: the API key cannot read {stream}, so {} unacknowledged events are sent again; they may be stored \
             twice if the server's idempotency window has passed",
            chunk.records
        ));
        Ok(None)
    }

    /// A page of the stream; `None` if the API key may not read it.
    async fn events(
        &self,
        stream: &StreamName,
        from: Seq,
        limit: usize,
    ) -> Result<Option<EventPage>, ClientError> {
        match until_answered(async || self.client.read_events(stream, from, limit).await).await {
            Err(error) if error.status() == Some(403) => Ok(None),
            page => page.map(Some),
        }
    }
}

impl Operation {
    /// Whether this is what a version of its key says.
    fn is(&self, version: &Version) -> bool {
        self.op == version.op && (self.op == Op::Delete || version.value.as_deref() == Some(&self.value))
    }
}
