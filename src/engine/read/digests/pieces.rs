//! The pieces of streams: as a segment stores them, or hashed from their events where a digest cuts a segment or that is not
//! sealed yet.

use std::{
    collections::BTreeMap,
    ops::{Bound, Range, RangeBounds},
    time::Duration,
};

use proof::{
    Hash,
    retention::Removed,
    stream::{Pages, root_of},
    stream_name::StreamName,
};
use search::query::{LogQuery, Selector};
use store::{
    segment::{Caching, PieceHashes, StreamPart, lost},
    tree::Tree,
};
use tokio::time::sleep;
use types::{
    Seq, TimestampMs,
    error::{Code, Error, Result},
};

use super::Digests;
use crate::read::{
    Reader,
    events::positions,
    search::{Filter, Hit, Order},
};

/// Streams that are in memory at a time. More take further passes over the same segments.
pub(super) const PASS_STREAMS_MAX: usize = 65_536;

/// How often, and how many times, a round looks whether a full segment is sealed.
const SEAL_POLL: Duration = Duration::from_millis(100);
const SEAL_POLLS_MAX: usize = 50;

/// A stream's events in one segment, or in the part of it below a digest's size.
#[derive(Clone, Debug)]
pub(super) struct StreamPiece {
    /// The positions of that segment or part.
    pub positions: Range<Seq>,
    pub events: u64,
    pub last_seq: Seq,
    pub last_ms: TimestampMs,
    pub hashes: PieceHashes,
    pub origin: Origin,
}

/// What tells the positions of a piece's events.
#[derive(Clone, Debug)]
pub(super) enum Origin {
    Stored(StreamPart),
    Hashed(Vec<Seq>),
}

/// Which streams' pieces are wanted.
#[derive(Clone, Debug)]
pub(super) enum Streams {
    One(StreamName),
    /// The first [`PASS_STREAMS_MAX`] behind a name.
    After(Option<StreamName>),
}

impl Streams {
    fn names(&self) -> (Bound<&StreamName>, Bound<&StreamName>) {
        match self {
            Self::One(stream) => (Bound::Included(stream), Bound::Included(stream)),
            Self::After(after) => {
                (after.as_ref().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
            }
        }
    }

    /// The events of these streams, and perhaps of others, with their senders.
    pub(super) fn filter(&self) -> Filter {
        let selector = match self {
            Self::One(stream) => Selector::of_stream(stream.as_str()),
            Self::After(_) => Selector::all(),
        };
        Filter::query(LogQuery::new(selector)).with_senders()
    }
}

/// A piece while its events are hashed.
#[derive(Default)]
struct Hashing {
    pages: Pages,
    positions: Vec<Seq>,
    last_ms: TimestampMs,
}

fn hash_events(
    reader: &Reader,
    tree: Option<&Tree>,
    pieces: &mut BTreeMap<StreamName, Hashing>,
    streams: &Streams,
    hits: &[Hit],
) -> Result<()> {
    for run in hits.chunk_by(|a, b| a.event().stream == b.event().stream) {
        let stream = StreamName::of_key(&run[0].record.key).filter(|stream| streams.names().contains(stream));
        let Some(stream) = stream else { continue };
        let piece = pieces.entry(stream).or_default();
        for hit in run {
            let leaf_hash = match tree.and_then(|tree| tree.unsealed_leaf(hit.record.seq)) {
                Some(known) => known,
                None => reader.leaf_of(&hit.record)?.hash(),
            };
            piece.pages.push(&hit.sender, &leaf_hash);
            piece.positions.push(hit.record.seq);
            piece.last_ms = hit.record.timestamp_ms;
        }
        if pieces.len() > PASS_STREAMS_MAX {
            pieces.pop_last();
        }
    }
    Ok(())
}

impl Reader {
    /// The stored pieces of the next streams of a sealed segment: those that share a block.
    fn stored_pieces(
        &self,
        positions: &Range<Seq>,
        streams: &Streams,
    ) -> Result<Vec<(StreamName, StreamPiece)>> {
        let listed = self
            .state
            .sealed()
            .segment_of(positions.start)
            .filter(|segment| segment.flags().has_streams || segment.flags().is_salvaged);
        let Some(segment) = listed.map(|segment| segment.open()).transpose()? else { return Ok(Vec::new()) };
        if !segment.has_streams() {
            // Nothing says whose events a segment had of which all is lost.
            let loss = segment.loss()?.filter(|loss| loss.count() == segment.summary().records());
            return loss.map_or(Ok(Vec::new()), |loss| Err(lost(loss)));
        }
        let first = match streams {
            Streams::One(stream) => segment.stream(stream.prefix())?,
            // The byte behind the slash.
            Streams::After(Some(after)) => segment.first_stream_from(format!("{after}0").as_bytes())?,
            Streams::After(None) => segment.first_stream_from(b"")?,
        };
        let pieces = first.map(|first| segment.pieces_from(&first)).transpose()?.unwrap_or_default();
        let pieces = pieces.into_iter().filter_map(|(part, hashes)| {
            let stream =
                StreamName::of_prefix(&part.prefix).filter(|stream| streams.names().contains(stream))?;
            let (events, last_seq, last_ms) = (part.events.into(), part.last, part.last_timestamp_ms);
            let (positions, origin) = (positions.clone(), Origin::Stored(part));
            Some((stream, StreamPiece { positions, events, last_seq, last_ms, hashes, origin }))
        });
        Ok(pieces.collect())
    }

    /// How many of a piece's events lie before a position.
    pub(super) fn events_before(&self, stream: &StreamName, piece: &StreamPiece, end: Seq) -> Result<u64> {
        let part = match &piece.origin {
            _ if piece.last_seq < end => return Ok(piece.events),
            Origin::Hashed(positions) => return Ok(positions.partition_point(|seq| *seq < end) as u64),
            Origin::Stored(part) if end <= part.first => return Ok(0),
            Origin::Stored(part) => part,
        };
        let gone =
            || Error::new(Code::Unavailable, format!("the segment of position {end} is not on this node"));
        let segment = self.state.sealed().open_at(part.first)?.ok_or_else(gone)?;
        let mut count = segment.count_keyless(part, part.first..end)?;
        if part.events > part.keyless {
            if let Some(loss) = segment.loss()?.filter(|loss| !loss.keyed.is_empty()) {
                return Err(lost(loss));
            }
            for large in positions(&segment, stream, part.first..end, Caching::Fill)? {
                count += large.map(|_| 1)?;
            }
        }
        Ok(count)
    }
}

impl Digests {
    /// The pieces of a segment as if the ledger ended at `size`, by name. `segment` is all of the segment's positions.
    pub(super) async fn pieces(
        &self,
        segment: Range<Seq>,
        size: Seq,
        streams: Streams,
    ) -> Result<Vec<(StreamName, StreamPiece)>> {
        // A round can wait: a segment that is full will be sealed soon, and then need not be hashed again.
        let is_round = matches!(streams, Streams::After(_));
        for _ in 0..SEAL_POLLS_MAX {
            if !is_round || size < segment.end || self.searcher.reader().is_sealed(segment.start) {
                break;
            }
            sleep(SEAL_POLL).await;
        }
        if size < segment.end || !self.searcher.reader().is_sealed(segment.start) {
            return self.hash_pieces(segment.start..segment.end.min(size), streams).await;
        }
        let (mut pieces, mut next) = (Vec::new(), streams);
        loop {
            let (positions, streams) = (segment.clone(), next.clone());
            let more = match self.read(move |reader, _| reader.stored_pieces(&positions, &streams)).await {
                Err(error) if error.loss().is_some() && !is_round => {
                    return self.hash_pieces(segment, next).await;
                }
                more => more?,
            };
            let last = more.last().map(|(stream, _)| stream.clone());
            pieces.extend(more);
            if last.is_none() || matches!(next, Streams::One(_)) || pieces.len() >= PASS_STREAMS_MAX {
                return Ok(pieces);
            }
            next = Streams::After(last);
        }
    }

    /// Pieces from the events at the first positions of a segment.
    pub(super) async fn hash_pieces(
        &self,
        positions: Range<Seq>,
        streams: Streams,
    ) -> Result<Vec<(StreamName, StreamPiece)>> {
        let mut search = self.searcher.hits(streams.filter(), positions.clone(), Order::Ascending);
        let mut pieces = BTreeMap::new();
        while !search.is_done() {
            let (hits, streams, reader) =
                (search.next(usize::MAX).await?, streams.clone(), self.searcher.reader().clone());
            let tree = self.tree.clone();
            pieces = self
                .searcher
                .caller()
                .run(move || {
                    hash_events(&reader, tree.as_deref(), &mut pieces, &streams, &hits).map(|()| pieces)
                })
                .await??;
        }
        // A search leaves expired events out. Their stored piece stands in if it is wanted whole.
        if let Streams::One(stream) = &streams
            && let Some(part) = self.searcher.reader().expired_part(stream, positions.start)?
            && part.first < positions.end
        {
            if positions.end <= part.last {
                return Err(Removed::Expired.error(part.first).for_verifiers());
            }
            return self.read(move |reader, _| reader.stored_pieces(&positions, &streams)).await;
        }
        let finish = move |(stream, Hashing { pages, positions: events, last_ms })| {
            let (pages, last_seq): (Vec<Hash>, _) =
                (pages.finish(), events.last().copied().unwrap_or_default());
            let (positions, hashes) = (positions.clone(), PieceHashes { root: root_of(&pages), pages });
            let (events, origin) = (events.len() as u64, Origin::Hashed(events));
            (stream, StreamPiece { positions, events, last_seq, last_ms, hashes, origin })
        };
        self.searcher.caller().run(move || pieces.into_iter().map(finish).collect()).await
    }
}
