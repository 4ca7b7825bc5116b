//! From a stream's last digest and the pieces since to its next link: for one stream, or for all in one pass over the segments.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use futures_util::{StreamExt, stream};

use super::{
    Digests,
    pieces::{PASS_STREAMS_MAX, StreamPiece, Streams},
};
use crate::{
    error::Result,
    memory::Meter,
    proof::stream::{Digest, StreamLink, link_hash},
    read::Reader,
    stream_name::StreamName,
    types::Seq,
};

/// Segments whose pieces are read at once. In the archive each is a download.
const SEGMENTS_AT_ONCE: usize = 16;

/// Streams that one read looks up.
const STREAMS_AT_ONCE: usize = 256;

impl Reader {
    /// The link of a stream's newest digest below `size`, and the first position that it does not cover. Digests of another
    /// `start` belong to another chain. `likely` is a size to try first.
    pub(super) fn last_link(
        &self,
        stream: &StreamName,
        Range { start, end: size }: Range<Seq>,
        likely: Seq,
        meter: Meter<'_>,
    ) -> Result<(Option<StreamLink>, Seq)> {
        let likely = Some(likely).filter(|likely| start < *likely && *likely < size);
        let found = match likely.map(|size| self.digest_of_size(stream, size)).transpose()?.flatten() {
            None => self.last_digest(stream, start..size)?,
            found => found,
        };
        let digest =
            found.map(|at| self.digest(at, meter)).transpose()?.filter(|(digest, _)| digest.start == start.0);
        Ok(digest.map_or((None, start), |(digest, _)| (digest.link, Seq(digest.size))))
    }

    /// The link behind a piece. Where `link` is of a digest that cut the piece's segment, the piece replaces that part.
    fn extend(
        &self,
        stream: &StreamName,
        link: Option<StreamLink>,
        piece: &StreamPiece,
    ) -> Result<StreamLink> {
        let (before, previous) = match link {
            Some(link) if piece.last_seq.0 <= link.last_seq => return Ok(link),
            Some(link) if piece.positions.start.0 <= link.last_seq => {
                let replaced = self.events_before(stream, piece, Seq(link.last_seq + 1))?;
                (link.count.saturating_sub(replaced), link.previous)
            }
            _ => (link.map_or(0, |link| link.count), link_hash(link.as_ref())),
        };
        Ok(StreamLink::new(
            before + piece.events,
            piece.last_seq.0,
            piece.last_ms,
            piece.hashes.root,
            previous,
        ))
    }

    /// The first segments within `positions` that may have events, or events of one stream.
    fn segments_with(
        &self,
        stream: Option<&StreamName>,
        mut positions: Range<Seq>,
    ) -> Result<Vec<Range<Seq>>> {
        let mut segments = Vec::new();
        while segments.len() < SEGMENTS_AT_ONCE {
            if let Some(stream) = stream {
                positions.start = self.state.sealed().skip_to_stream(stream, positions.start)?;
            }
            if positions.is_empty() {
                break;
            }
            positions.start = segments.push_mut(self.state.segment_around(positions.start)).end;
        }
        Ok(segments)
    }
}

impl Digests {
    /// Goes on from `link` through the segments of `positions`, and shows `visit` each piece with its link.
    pub(super) async fn fold_stream(
        &self,
        stream: &StreamName,
        mut link: Option<StreamLink>,
        mut positions: Range<Seq>,
        mut visit: impl FnMut(StreamLink, StreamPiece) -> Result<()>,
    ) -> Result<Option<StreamLink>> {
        let size = positions.end;
        loop {
            let (name, left) = (stream.clone(), positions.clone());
            let segments =
                self.read(move |reader, _| reader.segments_with(Some(&name), left.clone())).await?;
            let Some(last) = segments.last() else { return Ok(link) };
            positions.start = last.end;
            let read = |segment| self.pieces(segment, size, Streams::One(stream.clone()));
            let pieces: Vec<_> = stream::iter(segments).map(read).buffered(SEGMENTS_AT_ONCE).collect().await;
            for pieces in pieces {
                let Some((name, piece)) = pieces?.pop() else { continue };
                let shared = Arc::new((name, piece));
                let of_read = Arc::clone(&shared);
                let next = self.read(move |reader, _| reader.extend(&of_read.0, link, &of_read.1)).await?;
                if link.replace(next) != Some(next) {
                    visit(next, Arc::unwrap_or_clone(shared).1)?;
                }
            }
        }
    }

    /// One stream's digest for the mark of a `template`.
    ///
    /// # Errors
    /// Those of a search.
    pub async fn of_stream(&self, stream: &StreamName, template: Digest) -> Result<Digest> {
        let (name, start, size) = (stream.clone(), Seq(template.start), Seq(template.size));
        let (link, from) =
            self.read(move |reader, meter| reader.last_link(&name, start..size, start, meter)).await?;
        let link = self.fold_stream(stream, link, from..size, |_, _| Ok(())).await?;
        Ok(template.of_stream(stream.to_string(), link))
    }

    /// The links of a round, for the next streams behind `after`. The round covers the streams
    /// with events from position `from` on, or `all`. Every earlier event is under a digest already.
    ///
    /// # Errors
    /// Those of a search.
    pub async fn of_round(
        &self,
        template: &Digest,
        (from, all): (Seq, bool),
        after: Option<StreamName>,
    ) -> Result<Pass> {
        let (start, size) = (Seq(template.start), Seq(template.size));
        let (mut pass, mut next) = (Pass::default(), from);
        while next < size {
            let segment = self.searcher.reader().state.segment_around(next);
            next = segment.end;
            let mut pieces = self.pieces(segment, size, Streams::After(after.clone())).await?;
            // The segment may have more streams, also if few of these have new events.
            if let Some((last, _)) = pieces.get(PASS_STREAMS_MAX - 1) {
                pass.end_at(last);
            }
            pieces.retain(|(_, piece)| from <= piece.last_seq);
            let mut pieces = pieces.into_iter().peekable();
            while pieces.peek().is_some_and(|(stream, _)| pass.has_room(stream)) {
                let known = |(stream, piece)| (pass.links.get(&stream).copied(), stream, piece);
                let some: Arc<[_]> = pieces.by_ref().take(STREAMS_AT_ONCE).map(known).collect();
                let read = move |reader: &Reader, meter: Meter<'_>| {
                    let extend = |(known, stream, piece): &(Option<_>, StreamName, _)| {
                        let last = || reader.last_link(stream, start..size, from, meter).map(|last| last.0);
                        Ok((
                            stream.clone(),
                            Some(reader.extend(stream, known.map_or_else(last, Ok)?, piece)?),
                        ))
                    };
                    some.iter().map(extend).collect()
                };
                pass.add(self.read(read).await?);
            }
        }
        let mut listed = after;
        while all && listed.as_ref().is_none_or(|stream| pass.has_room(stream)) {
            let page = self
                .read(move |reader, meter| reader.streams(listed.as_ref(), STREAMS_AT_ONCE, meter, |_| true))
                .await?;
            let Some(last) = page.last() else { break };
            listed = Some(last.stream.clone());
            let idle =
                page.into_iter().filter(|row| row.first_seq < size && !pass.links.contains_key(&row.stream));
            let idle: Arc<[_]> = idle.map(|row| row.stream).filter(|stream| pass.has_room(stream)).collect();
            let read = move |reader: &Reader, meter: Meter<'_>| {
                let link = |stream: &StreamName| {
                    Ok((stream.clone(), reader.last_link(stream, start..size, from, meter)?.0))
                };
                idle.iter().map(link).collect()
            };
            pass.add(self.read(read).await?);
        }
        Ok(pass)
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
    /// By stream.
    pub links: BTreeMap<StreamName, Option<StreamLink>>,
    /// The name behind which the next pass goes on; none in the last pass. It only gets smaller, so a stream that was dropped
    /// never comes back.
    pub last: Option<StreamName>,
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

    fn add(&mut self, mut more: Vec<(StreamName, Option<StreamLink>)>) {
        more.retain(|(stream, _)| self.has_room(stream));
        self.links.extend(more);
        while self.links.len() > PASS_STREAMS_MAX {
            self.links.pop_last();
            self.last = self.links.last_key_value().map(|(last, _)| last.clone());
        }
    }
}
