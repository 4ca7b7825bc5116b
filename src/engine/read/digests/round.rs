//! The next links of all streams, in one pass over the segments since the last round.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use base::memory::Meter;
use proof::{stream::Digest, stream_name::StreamName};
use serde::{Deserialize, Serialize};
use store::{archive::store::is_denied, sealed::cold::fetch::RemoteBlocks};
use types::{
    Seq, TimestampMs,
    error::{Code, Error, Result},
};

use super::{
    Digests, Start,
    fold::Chain,
    pieces::{PASS_STREAMS_MAX, StreamPiece, Streams},
};
use crate::read::{Reader, StreamSummary};

/// Streams that one read looks up.
const STREAMS_AT_ONCE: usize = 256;

/// The longest silence of a stream that counts as quiet.
const QUIET_MS_MAX: u64 = 7 * 86_400_000;

/// Something about each of the two kinds of streams without new events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idle<T> {
    /// Silent for less time than lies between their first and last event, and for a week at most.
    pub quiet: T,
    /// The others, which may have been left behind by the thousands.
    pub dormant: T,
}

impl<T> Idle<T> {
    fn of(&mut self, stream: &StreamSummary, now_ms: TimestampMs) -> &mut T {
        let active_ms = stream.last_timestamp_ms.saturating_sub(stream.first_timestamp_ms);
        let is_quiet = now_ms.saturating_sub(stream.last_timestamp_ms) < active_ms.min(QUIET_MS_MAX);
        if is_quiet { &mut self.quiet } else { &mut self.dormant }
    }
}

/// What all streams of a round have in common.
#[derive(Clone, Copy)]
struct Round {
    start: Start,
    /// Every earlier event is under a digest already.
    from: Seq,
    size: Seq,
    /// The end of the newest salvaged segment. A digest below it may have had a successor that is lost.
    salvaged_end: Seq,
}

impl Round {
    /// A stream's chain, if that is certain to cover the events before `from`.
    fn chain(self, reader: &Reader, stream: &StreamName, meter: Meter<'_>) -> Result<Option<Chain>> {
        let last = reader.last_chain(stream, self.start, self.size, self.from, meter)?;
        Ok((!last.has_lost_newer && self.salvaged_end <= last.size).then_some(last.chain))
    }
}

impl Digests {
    /// Also counts an object as refused that cannot be read while the archive answers for others.
    #[must_use]
    pub fn skipping_unreadable(self, archive: RemoteBlocks) -> Self {
        Self { archive: Some(archive), ..self }
    }

    /// Whether a round goes on without the streams that need what has failed.
    pub async fn is_refused(&self, error: &Error) -> bool {
        match &self.archive {
            _ if is_denied(error) => true,
            Some(archive) if error.code() == Code::Unavailable && error.loss().is_none() => {
                archive.is_archive_reachable().await
            }
            _ => false,
        }
    }

    /// The links of a round, for the next streams behind `after`. The round covers the streams with events from position `from`
    /// on, and the chosen kinds of `idle` ones. Every earlier event is under a digest already.
    ///
    /// # Errors
    /// Those of a search, but for a loss, and for an object that the archive refuses.
    pub async fn of_round(
        &self,
        template: &Digest,
        (from, idle): (Seq, Option<Idle<bool>>),
        after: Option<StreamName>,
    ) -> Result<Pass> {
        let segments = self.searcher.reader().state.sealed().segments();
        let salvaged = segments.iter().rfind(|segment| segment.flags().is_salvaged);
        let salvaged_end = salvaged.map_or(Seq(0), |segment| segment.summary().end_seq);
        let round = Round { start: Start::of(template), from, size: Seq(template.size), salvaged_end };
        let (mut pass, mut next, mut lost) = (Pass::default(), from, Vec::new());
        while next < round.size {
            let segment = self.searcher.reader().state.segment_around(next);
            let new = next..segment.end.min(round.size);
            next = segment.end;
            match self.pieces(segment, round.size, Streams::After(after.clone())).await {
                Err(error) if error.loss().is_some() || self.is_refused(&error).await => lost.push(new),
                pieces => self.add_pieces(&mut pass, round, pieces?).await?,
            }
        }
        let mut listed = after;
        while (idle.is_some() || !lost.is_empty())
            && listed.as_ref().is_none_or(|stream| pass.has_room(stream))
        {
            let page = self
                .read(move |reader, meter| reader.streams(listed.as_ref(), STREAMS_AT_ONCE, meter, |_| true))
                .await?;
            let Some(last) = page.last() else { break };
            listed = Some(last.stream.clone());
            let mut covered = Vec::new();
            for row in page.into_iter().filter(|row| row.first_seq < round.size) {
                if lost.iter().any(|lost: &Range<Seq>| row.first_seq < lost.end && lost.start <= row.last_seq)
                {
                    pass.add(vec![(row.stream, None)]);
                } else if let Some(mut wanted) = idle
                    && pass.has_room(&row.stream)
                    && !pass.links.contains_key(&row.stream)
                {
                    *pass.idle.of(&row, template.time_ms) += 1;
                    covered.extend(wanted.of(&row, template.time_ms).then_some(row.stream));
                }
            }
            let covered = covered.into_iter().map(|stream| (stream, ())).collect();
            let read = move |reader: &Reader, stream: &StreamName, (): &(), meter: Meter<'_>| {
                round.chain(reader, stream, meter)
            };
            // An idle stream can be left out, because its events are under a digest already.
            self.add_chains(&mut pass, covered, read).await?;
        }
        Ok(pass)
    }

    /// Extends the chains of a pass by the pieces of one segment.
    async fn add_pieces(
        &self,
        pass: &mut Pass,
        round: Round,
        mut pieces: Vec<(StreamName, StreamPiece)>,
    ) -> Result<()> {
        // The segment may have more streams, also if few of these have new events.
        if let Some((last, _)) = pieces.get(PASS_STREAMS_MAX - 1) {
            pass.end_at(last);
        }
        pieces.retain(|(_, piece)| round.from <= piece.last_seq);
        let mut pieces = pieces.into_iter().peekable();
        while pieces.peek().is_some_and(|(stream, _)| pass.has_room(stream)) {
            let known = |(stream, piece)| {
                let known = pass.links.get(&stream).copied();
                (stream, (known, piece))
            };
            let some = pieces.by_ref().take(STREAMS_AT_ONCE).map(known).collect();
            let read = move |reader: &Reader,
                             stream: &StreamName,
                             (known, piece): &(Option<_>, StreamPiece),
                             meter: Meter<'_>| {
                let chain = known.map_or_else(|| round.chain(reader, stream, meter), Ok)?;
                let extended = chain.map(|chain| reader.extend(stream, chain, piece)).transpose();
                Ok(reader.state.sealed().unless_lost(extended)?.flatten())
            };
            let denied = self.add_chains(pass, some, read).await?;
            pass.add(denied.into_iter().map(|stream| (stream, None)).collect());
        }
        Ok(())
    }

    /// Reads the chains of some streams at once. If the archive refuses an object, halves them until it has found the streams
    /// that need that object, and gives those.
    async fn add_chains<T: Send + Sync + 'static>(
        &self,
        pass: &mut Pass,
        streams: Arc<[(StreamName, T)]>,
        chain_of: impl Fn(&Reader, &StreamName, &T, Meter<'_>) -> Result<Option<Chain>>
        + Copy
        + Send
        + Sync
        + 'static,
    ) -> Result<Vec<StreamName>> {
        let (mut left, mut denied) = (vec![(0, streams.len())], Vec::new());
        while let Some((start, end)) = left.pop() {
            let all = streams.clone();
            let read = move |reader: &Reader, meter: Meter<'_>| {
                let some = all[start..end].iter();
                some.map(|(stream, with)| Ok((stream.clone(), chain_of(reader, stream, with, meter)?)))
                    .collect()
            };
            match self.read(read).await {
                Err(error) if !self.is_refused(&error).await => return Err(error),
                Err(_) if end - start > 1 => {
                    left.extend([(start.midpoint(end), end), (start, start.midpoint(end))]);
                }
                Err(error) => {
                    denied.push(streams[start].0.clone());
                    pass.denied.get_or_insert((streams[start].0.clone(), error));
                }
                Ok(chains) => pass.add(chains),
            }
        }
        Ok(denied)
    }

    /// Those of some streams that have no digest of this size yet.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn without_digest(&self, streams: Vec<StreamName>, size: Seq) -> Result<Vec<StreamName>> {
        self.read(move |reader, _| {
            let mut without = Vec::new();
            for stream in &streams {
                without.extend(reader.digest_of_size(stream, size)?.is_none().then(|| stream.clone()));
            }
            Ok(without)
        })
        .await
    }
}

/// The links of those streams of a round that are in memory at a time.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Pass {
    /// By stream; none where a loss or a refused object is in the way, which [`Digests::of_stream`] may go around.
    pub links: BTreeMap<StreamName, Option<Chain>>,
    /// The name behind which the next pass goes on; none in the last pass. It only gets smaller, so a stream that was dropped
    /// never comes back.
    pub last: Option<StreamName>,
    /// How many streams without new events were seen, covered or not.
    pub idle: Idle<u64>,
    /// A stream that needs an object which the archive refuses.
    pub denied: Option<(StreamName, Error)>,
}

impl Pass {
    fn has_room(&self, stream: &StreamName) -> bool {
        self.last.as_ref().is_none_or(|last| stream <= last)
    }

    /// Leaves the streams behind `last` to the next pass.
    fn end_at(&mut self, last: &StreamName) {
        if self.has_room(last) {
            self.links.retain(|stream, _| stream <= last);
            self.last = Some(last.clone());
        }
    }

    fn add(&mut self, mut more: Vec<(StreamName, Option<Chain>)>) {
        more.retain(|(stream, _)| self.has_room(stream));
        self.links.extend(more);
        while self.links.len() > PASS_STREAMS_MAX {
            self.links.pop_last();
            self.last = self.links.last_key_value().map(|(last, _)| last.clone());
        }
    }
}
