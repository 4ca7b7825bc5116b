//! Proves how many events each stream has lost to expiry in some segments: by the links of its first and last expired piece there.

use std::{collections::BTreeMap, ops::Range};

use base::memory::Meter;
use futures_util::{StreamExt, stream};
use proof::{
    retention::{Horizons, RETENTION_KEY, Version},
    stream::{Digest, StreamLink, link_hash},
    stream_name::StreamName,
};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{Chain, Digests, Start};
use crate::read::{Inclusion, Proofs, Reader};

/// A page ends with this many streams, or once it has this many links.
const PAGE_STREAMS: usize = 64;
const PAGE_LINKS: usize = 8_192;

/// Streams that are proven at once.
const STREAMS_AT_ONCE: usize = 4;

/// A piece, and what ties it to a digest.
#[derive(Debug)]
pub struct LinkedPiece {
    /// The link before the piece's own.
    pub before: Option<StreamLink>,
    /// The piece's link, and the following ones up to the digest's or the one before that.
    pub links: Vec<StreamLink>,
    /// The value of the digest's record.
    pub digest: String,
    /// The proof of that record.
    pub inclusion: Inclusion,
}

/// A stream's expired events in some segments.
#[derive(Debug)]
pub struct ExpiredStream {
    /// The stream.
    pub stream: StreamName,
    /// Their first piece.
    pub first: LinkedPiece,
    /// Their last piece.
    pub last: LinkedPiece,
}

impl Reader {
    /// How far events have expired by the first `size` records.
    fn horizons_at(&self, size: Seq, meter: Meter<'_>) -> Result<Horizons> {
        let Some(last) = size.0.checked_sub(1) else { return Ok(Horizons::default()) };
        let Some(record) = self.as_of_with(RETENTION_KEY, Seq(last), meter)? else {
            return Ok(Horizons::default());
        };
        let (seq, time_ms) = (record.seq.0, record.timestamp_ms);
        Ok(Version::decode(seq, time_ms, &record.value)?.apply(seq, time_ms).expired)
    }

    /// The next streams behind `after` with an expired piece in the segments within `positions`, and one more than a page holds.
    /// Each has the positions at which its first and its last such piece end.
    fn expired_pieces(
        &self,
        positions: &Range<Seq>,
        horizons: &Horizons,
        after: Option<&StreamName>,
    ) -> Result<BTreeMap<StreamName, [Seq; 2]>> {
        let (segments, mut found) = (self.state.sealed().segments(), BTreeMap::new());
        let first = segments.partition_point(|listed| listed.summary().head.first_seq < positions.start);
        for listed in segments[first..].iter().take_while(|listed| listed.summary().end_seq <= positions.end)
        {
            if !listed.flags().has_streams || listed.flags().is_salvaged {
                continue;
            }
            let segment = listed.open()?;
            for part in segment.stream_parts() {
                let part = part?;
                let is_wanted = |stream: &StreamName| {
                    Some(stream) > after && listed.summary().end_seq.0 <= horizons.of(stream.as_str()).before
                };
                let Some(stream) = StreamName::of_prefix(&part.prefix).filter(is_wanted) else { continue };
                found.entry(stream).or_insert([part.last; 2])[1] = part.last;
                if found.len() > PAGE_STREAMS + 1 {
                    found.pop_last();
                }
            }
        }
        Ok(found)
    }
}

impl Digests {
    /// A page of the streams behind `after` whose events in the segments within `positions` have expired, as of the tree of `size`
    /// records; and whether more follow.
    ///
    /// # Errors
    /// Those of a search; [`Code::Corrupt`] if the pieces do not lead to their digest.
    pub async fn prove_expired(
        &self,
        proofs: &Proofs,
        positions: Range<Seq>,
        size: Seq,
        after: Option<StreamName>,
    ) -> Result<(Vec<ExpiredStream>, bool)> {
        let list = move |reader: &Reader, meter: Meter<'_>| {
            reader.expired_pieces(&positions, &reader.horizons_at(size, meter)?, after.as_ref())
        };
        let found = self.read(list).await?;
        let count = found.len();
        let prove = |(stream, [first, last]): (StreamName, [Seq; 2])| async move {
            let first = self.linked_piece(proofs, &stream, first, size).await?;
            let last = self.linked_piece(proofs, &stream, last, size).await?;
            Ok::<_, Error>(ExpiredStream { stream, first, last })
        };
        let mut proven = stream::iter(found).take(PAGE_STREAMS).map(prove).buffered(STREAMS_AT_ONCE);
        let (mut page, mut links) = (Vec::new(), 0);
        while links < PAGE_LINKS
            && let Some(expired) = proven.next().await.transpose()?
        {
            links += expired.first.links.len() + expired.last.links.len();
            page.push(expired);
        }
        let has_more = page.len() < count;
        Ok((page, has_more))
    }

    /// The piece that ends with the event at `last`, under the first digest that covers it.
    async fn linked_piece(
        &self,
        proofs: &Proofs,
        stream: &StreamName,
        last: Seq,
        size: Seq,
    ) -> Result<LinkedPiece> {
        let (name, proofs) = (stream.clone(), proofs.clone());
        let find = move |reader: &Reader, meter: Meter<'_>| {
            let at = reader.first_digest(&name, last.plus(1)..size)?.filter(|at| at.seq < size);
            let record = at.map(|at| reader.record_with(at.seq, meter)).transpose()?.flatten();
            let record = record.ok_or_else(|| {
                Error::new(Code::NotFound, format!("no digest covers the event of {name} at position {last}"))
            })?;
            Ok((
                String::from_utf8_lossy(&record.value).into_owned(),
                proofs.inclusion(record.seq, size, meter)?,
            ))
        };
        let (value, inclusion) = self.read(find).await?;
        let digest = Digest::decode(value.as_bytes())?;

        let state = &self.searcher.reader().state;
        let (name, start, segment) = (stream.clone(), Start::of(&digest), state.segment_around(last));
        let behind = segment.start.plus(1);
        let earlier =
            self.read(move |reader, meter| reader.last_chain(&name, start, behind, start.seq, meter)).await?;
        let (mut chain, mut from) = if earlier.chain.start == start {
            (earlier.chain, earlier.size)
        } else {
            (Chain { start, link: None }, start.seq)
        };
        // The digest may cut a piece whose events are gone. Its link still names the one before.
        let cut = state.segment_around(digest.link.map_or(last, |link| Seq(link.last_seq)));
        let (end, mut before, mut links) = (segment.end.max(cut.start), chain.link, Vec::new());
        let mut keep = |link: StreamLink, _| {
            if link.last_seq < last.0 {
                before = Some(link);
            } else {
                links.push(link);
            }
            Ok(())
        };
        let mut loss = None;
        while let Some(gap) = self.fold_stream(stream, &mut chain, from..end, &mut keep).await? {
            (from, loss) = (gap.end, Some(gap.error));
        }
        let follows = |own: &StreamLink| {
            digest.link.is_some_and(|link| link == *own || link.previous == link_hash(Some(own)))
        };
        if !links.last().is_some_and(follows) {
            let what = format!(
                "digest mismatch: the stored hashes of stream {stream} do not match its digest at ledger size {}",
                digest.size
            );
            return Err(loss.unwrap_or_else(|| Error::new(Code::Corrupt, what)));
        }
        Ok(LinkedPiece { before, links, digest: value, inclusion })
    }
}
