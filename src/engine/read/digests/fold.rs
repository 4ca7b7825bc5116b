//! From a stream's last digest and the pieces since to its next link.
//!
//! A lost digest is replaced by the one before it, and a lost piece by its events. Only where both a piece and its events are
//! lost does the stream's chain begin anew, behind that segment, which its digests show as their `start`.

use std::{ops::Range, sync::Arc};

use base::memory::Meter;
use futures_util::{StreamExt, stream};
use proof::{
    stream::{Digest, StreamLink, link_hash},
    stream_name::StreamName,
};
use types::{
    Seq,
    error::{Error, Result},
};

use super::{
    Digests, Start,
    pieces::{StreamPiece, Streams},
};
use crate::read::Reader;

/// Segments whose pieces are read at once. In the archive each is a download.
const SEGMENTS_AT_ONCE: usize = 16;

/// The newest link of a stream, and where its links begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chain {
    /// That of the ledger, or a later one behind a loss.
    pub start: Start,
    /// None without events since `start`.
    pub link: Option<StreamLink>,
}

impl Chain {
    /// The stream's digest for the mark of a `template`.
    #[must_use]
    pub fn digest(self, stream: &StreamName, template: &Digest) -> Digest {
        let mut digest = template.of_stream(stream.to_string(), self.link);
        (digest.start, digest.start_ms) = (self.start.seq.0, self.start.time_ms);
        digest
    }
}

/// What the newest readable digest of a stream says.
pub(super) struct LastChain {
    pub chain: Chain,
    /// The first position that the chain does not cover.
    pub size: Seq,
    /// Whether a newer digest was passed over.
    pub has_lost_newer: bool,
}

/// A segment whose piece of a stream is lost.
pub(super) struct Gap {
    pub end: Seq,
    pub error: Error,
}

impl Reader {
    /// The chain of a stream's newest readable digest below `size`. Digests that begin before `start` belong to another chain.
    /// `likely` is a size to try first.
    pub(super) fn last_chain(
        &self,
        stream: &StreamName,
        start: Start,
        size: Seq,
        likely: Seq,
        meter: Meter<'_>,
    ) -> Result<LastChain> {
        let likely = Some(likely).filter(|likely| start.seq < *likely && *likely < size);
        let mut found = match likely.map(|size| self.digest_of_size(stream, size)).transpose()?.flatten() {
            None => self.last_digest(stream, start.seq..size)?,
            found => found,
        };
        let mut last =
            LastChain { chain: Chain { start, link: None }, size: start.seq, has_lost_newer: false };
        while let Some(at) = found.take() {
            match self.digest_unless_lost(at, meter)? {
                None => (found, last.has_lost_newer) = (self.last_digest(stream, start.seq..at.size)?, true),
                Some(digest) if digest.start < start.seq.0 => {}
                Some(digest) => {
                    (last.chain, last.size) =
                        (Chain { start: Start::of(&digest), link: digest.link }, at.size)
                }
            }
        }
        Ok(last)
    }

    /// The chain behind a piece. Where its link is of a digest that cut the piece's segment, the piece replaces that part.
    pub(super) fn extend(&self, stream: &StreamName, chain: Chain, piece: &StreamPiece) -> Result<Chain> {
        let link = chain.link;
        let (before, previous) = match link {
            _ if piece.last_seq < chain.start.seq => return Ok(chain),
            Some(link) if piece.last_seq.0 <= link.last_seq => return Ok(chain),
            Some(link) if piece.positions.start.0 <= link.last_seq => {
                let replaced = self.events_before(stream, piece, Seq(link.last_seq + 1))?;
                (link.count.saturating_sub(replaced), link.previous)
            }
            _ => (link.map_or(0, |link| link.count), link_hash(link.as_ref())),
        };
        let link = StreamLink::new(
            before + piece.events,
            piece.last_seq.0,
            piece.last_ms,
            piece.hashes.root,
            previous,
        );
        Ok(Chain { link: Some(link), ..chain })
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
    /// Extends `chain` through the segments of `positions`, and shows `visit` each piece with its link. Stops at the first gap.
    pub(super) async fn fold_stream(
        &self,
        stream: &StreamName,
        chain: &mut Chain,
        mut positions: Range<Seq>,
        mut visit: impl FnMut(StreamLink, StreamPiece) -> Result<()>,
    ) -> Result<Option<Gap>> {
        let size = positions.end;
        loop {
            let (name, left) = (stream.clone(), positions.clone());
            let segments =
                self.read(move |reader, _| reader.segments_with(Some(&name), left.clone())).await?;
            let Some(last) = segments.last() else { return Ok(None) };
            positions.start = last.end;
            let read = |segment| self.pieces(segment, size, Streams::One(stream.clone()));
            let pieces: Vec<_> =
                stream::iter(segments.clone()).map(read).buffered(SEGMENTS_AT_ONCE).collect().await;
            for (segment, pieces) in segments.into_iter().zip(pieces) {
                let before = *chain;
                let extended = async {
                    let Some(shared) = pieces?.pop().map(Arc::new) else { return Ok(None) };
                    let of_read = Arc::clone(&shared);
                    let next =
                        self.read(move |reader, _| reader.extend(&of_read.0, before, &of_read.1)).await?;
                    Ok::<_, Error>(
                        next.link
                            .filter(|_| next != before)
                            .map(|link| (link, Arc::unwrap_or_clone(shared).1)),
                    )
                };
                match extended.await {
                    Ok(None) => {}
                    Ok(Some((link, piece))) => visit(*chain.link.insert(link), piece)?,
                    Err(error) if error.loss().is_some() => return Ok(Some(Gap { end: segment.end, error })),
                    Err(error) => return Err(error),
                }
            }
        }
    }

    /// One stream's digest for the mark of a `template`.
    ///
    /// # Errors
    /// Those of a search; a loss only if it is in the mark's own segment.
    pub async fn of_stream(&self, stream: &StreamName, template: Digest) -> Result<Digest> {
        let (name, start, size) = (stream.clone(), Start::of(&template), Seq(template.size));
        let LastChain { mut chain, size: mut from, .. } =
            self.read(move |reader, meter| reader.last_chain(&name, start, size, start.seq, meter)).await?;
        while let Some(Gap { end, error }) =
            self.fold_stream(stream, &mut chain, from..size, |_, _| Ok(())).await?
        {
            let segment = self.searcher.reader().state.sealed().segment_of(Seq(end.0 - 1));
            let Some(segment) = segment.filter(|_| end <= size) else { return Err(error) };
            base::warn!(%stream, start = %end, %error, "restarting stream digests after lost events");
            (chain, from) = (Chain { start: Start::behind(segment.summary()), link: None }, end);
        }
        Ok(chain.digest(stream, &template))
    }
}
