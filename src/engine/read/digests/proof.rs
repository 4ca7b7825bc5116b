//! Proves that a range of a stream is complete: the links from before the range to a digest, the events beside the range, and
//! the digests' receipts.

use std::{ops::Range, sync::Arc, time::Duration};

use base::memory::Meter;
use futures_util::{StreamExt, TryStreamExt, stream};
use proof::{
    Hash,
    checkpoint::Checkpoint,
    note::Note,
    retention::Removed,
    stream::{Digest, Neighbour, PAGE_EVENTS, Piece, ProvenDigest, StreamLink, StreamProof, check::Place},
    stream_name::StreamName,
};
use store::tree::{CosignedCheckpoint, Signed};
use types::{
    Seq, TimestampMs, WITNESSED_KEY_PREFIX,
    error::{Code, Error, Result},
};

use super::{
    Digests, Start,
    fold::Chain,
    lookup::DigestAt,
    pieces::{StreamPiece, Streams},
};
use crate::read::{
    Proofs, Reader, Scan, Values,
    search::{Hit, Order},
};

/// The most digests of one proof: 27 years of one a day.
const DIGESTS_MAX: usize = 10_000;

/// About what a piece, a page's hash and a digest with its receipt take in an answer, and in memory before that.
const PIECE_BYTES: usize = 400;
const PAGE_BYTES: usize = 80;
pub(super) const DIGEST_BYTES: usize = 4 << 10;

/// Pieces that are hashed, and receipts that are made, at once.
const READS_AT_ONCE: usize = 4;

/// Kept checkpoints among which a receipt's is chosen: a day of hourly rounds.
const KEPT_TRIED_MAX: usize = 24;

/// How long a proof waits for a checkpoint that covers a new digest.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(5);

/// What a caller wants proven.
#[derive(Clone, Debug)]
pub struct ProofRequest {
    /// The stream.
    pub stream: StreamName,
    /// The range, as positions.
    pub positions: Range<Seq>,
    /// Whether the stream has expired up to the range. An auditor may then ask for an earlier time than the range's start.
    pub follows_expiry: bool,
    /// The time from which `every` counts; else that of the range's first digest.
    pub since_ms: Option<TimestampMs>,
    /// With witnesses, the proof has the newest digest of each period of this length.
    pub every_ms: u64,
    /// The proof also has the newest digest in the ledger of this size.
    pub under: Option<Seq>,
    /// A proof that would be larger is refused.
    pub bytes_max: usize,
}

/// `more` continues the advice.
pub(super) fn too_large(more: &str) -> Error {
    Error::new(Code::Malformed, format!("the proof would be too large: ask for a shorter range{more}"))
}

fn too_long() -> Error {
    too_large(", or a larger \"every\"")
}

/// The stream's last event before the range of a proof.
#[must_use]
pub fn event_before(proof: &StreamProof) -> Option<Place> {
    let of_base = proof.base.map(|base| Place { seq: base.last_seq, ms: base.last_ms });
    proof.before.last().map(|neighbour| Place::of(&neighbour.leaf)).or(of_base)
}

impl Reader {
    /// The digests that a proof has before its `last`, whose sizes are within `sizes`.
    fn older_digests(
        &self,
        request: &ProofRequest,
        sizes: Range<Seq>,
        meter: Meter<'_>,
    ) -> Result<Vec<DigestAt>> {
        let ProofRequest { stream, since_ms, every_ms, under, .. } = request;
        let mut chosen = Vec::new();
        let mut left = sizes.start..under.unwrap_or_default().min(sizes.end);
        while let Some(newest) = self.last_digest(stream, left.clone())? {
            if Some(newest.seq) < *under {
                chosen.push(newest);
                break;
            }
            left.end = newest.size;
        }
        let (mut left, mut origin_ms) = (sizes, *since_ms);
        let is_witnessed = self.kept_checkpoint_from(left.start)?.is_some();
        while is_witnessed && let Some(next) = self.first_digest(stream, left.clone())? {
            let Some(Digest { time_ms, .. }) = self.digest_unless_lost(next, meter)? else {
                left.start = next.size.plus(1);
                continue;
            };
            let passed = time_ms.saturating_sub(*origin_ms.get_or_insert(time_ms)) % every_ms;
            let period_end = self.position_near(
                (time_ms - passed).saturating_add(*every_ms),
                *every_ms / 8,
                next.size..left.end,
                meter,
            )?;
            left.start = period_end.max(next.size.plus(1));
            chosen.extend(self.last_digest(stream, next.size..left.start)?);
            if chosen.len() > DIGESTS_MAX {
                return Err(too_long());
            }
        }
        chosen.sort_unstable();
        chosen.dedup();
        Ok(chosen)
    }

    /// The first position of a time, or one at most `slack_ms` earlier if that spares reading other streams' events.
    fn position_near(
        &self,
        time_ms: TimestampMs,
        slack_ms: u64,
        range: Range<Seq>,
        meter: Meter<'_>,
    ) -> Result<Seq> {
        let segments = self.state.sealed().segments();
        let at = segments.partition_point(|segment| segment.summary().last_timestamp_ms < time_ms);
        let near = segments.get(at).map(|segment| segment.summary()).filter(|summary| {
            time_ms.saturating_sub(summary.first_timestamp_ms) <= slack_ms
                && range.start < summary.head.first_seq
        });
        near.map_or_else(
            || self.find_time(time_ms, range.clone(), meter).map(|found| found.start),
            |summary| Ok(summary.head.first_seq.min(range.end)),
        )
    }

    /// The first kept checkpoint of a round from `size` on: the round's size, and the record's position.
    fn kept_checkpoint_from(&self, size: Seq) -> Result<Option<(Seq, Seq)>> {
        let start = Some(witnessed_key(size).into());
        let scan = Scan {
            prefix: WITNESSED_KEY_PREFIX.into(),
            start,
            limit: 1,
            bytes_max: 1 << 10,
            ..Scan::default()
        };
        let kept = self.state.scan_with(&scan, Values::Skip, Meter::NONE)?.records.pop();
        Ok(kept.and_then(|record| Some((Seq(Digest::size_in_key(&record.key)?), record.seq))))
    }

    /// The checkpoint for a digest's receipt: the first kept one that covers it. If that lacks a witness, which was down
    /// then, the first of the next ones that has the most; `current` is the best that witnesses have cosigned by now.
    fn cosigned_checkpoint(
        &self,
        digest: DigestAt,
        current: Option<&CosignedCheckpoint>,
        meter: Meter<'_>,
    ) -> Result<Option<Signed>> {
        let (mut size, mut best) = (digest.size, None::<(usize, Signed)>);
        let all = current.map_or(1, |current| current.by.len());
        for _ in 0..KEPT_TRIED_MAX {
            let Some((round, seq)) = self.kept_checkpoint_from(size)? else {
                return Ok(current.map(|current| current.signed.clone()).or(best.map(|(_, signed)| signed)));
            };
            size = round.plus(1);
            let Some(Some(record)) = self.state.sealed().unless_lost(self.record_with(seq, meter))? else {
                continue;
            };
            let note = Note::parse(&record.value)?;
            let checkpoint: Checkpoint = note.text().parse()?;
            let witnesses =
                note.signatures().iter().filter(|line| line.name() != checkpoint.origin()).count();
            if digest.seq.0 < checkpoint.size() && best.as_ref().is_none_or(|(most, _)| *most < witnesses) {
                let (size, root) = (Seq(checkpoint.size()), *checkpoint.root());
                best = Some((
                    witnesses,
                    Signed { size, root, note: note.to_string(), cosigners: Default::default() },
                ));
                if witnesses >= all {
                    break;
                }
            }
        }
        Ok(best.map(|(_, signed)| signed))
    }
}

/// The key under which the cosigned checkpoint of a round is kept.
#[must_use]
pub fn witnessed_key(size: Seq) -> Vec<u8> {
    [WITNESSED_KEY_PREFIX, format!("{:020}", size.0).as_bytes()].concat()
}

/// Proves a range of a stream.
///
/// # Errors
/// [`Code::NotFound`] without a digest; [`Code::Conflict`] for a range that begins before links do; [`Code::Malformed`]
/// for a proof that is too large; [`Code::Corrupt`] if the events do not lead to the digest; those of a search.
pub async fn prove_stream(digests: &Digests, proofs: &Proofs, request: ProofRequest) -> Result<StreamProof> {
    let Range { start, end } = request.positions;
    let (last_at, closing) = digests.closing_digest(proofs, &request.stream, end).await?;
    let last = Digest::decode(closing.value.as_bytes())?;
    if start.0 < last.start {
        let why = format!(
            "the range starts at position {start}, but digests cover this stream only from position {}: start later, or \
             export evidence without --digests",
            last.start
        );
        return Err(Error::new(Code::Conflict, why));
    }
    let range = start.min(last_at.size)..end.min(last_at.size);
    let mut proof = digests.links(&request.stream, &last, range.clone(), request.bytes_max).await?;
    let (mut of_read, mut sizes, start) = (request.clone(), range, last.start);
    if request.follows_expiry {
        // Witnesses have to vouch for the silence between the last expired event and the horizon, too.
        let before = event_before(&proof);
        sizes.start = Seq(before.map_or(start, |before| before.seq + 1));
        of_read.since_ms = request.since_ms.or(before.map(|before| before.ms));
    }
    let floor = sizes.start;
    let older =
        digests.read(move |reader, meter| reader.older_digests(&of_read, sizes.clone(), meter)).await?;
    let pages: usize = proof.pieces.iter().filter_map(|piece| piece.pages.as_ref()).map(Vec::len).sum();
    if proof.pieces.len() * PIECE_BYTES + pages * PAGE_BYTES + (older.len() + 1) * DIGEST_BYTES
        > request.bytes_max
    {
        return Err(too_long());
    }
    let floors = [floor].into_iter().chain(older.iter().map(|at| at.size.plus(1)));
    let older: Vec<_> = floors.zip(older.iter().copied()).collect();
    let prove = |(floor, at)| digests.proven_or_earlier(proofs, &request.stream, at, floor);
    let older: Vec<_> = stream::iter(older).map(prove).buffered(READS_AT_ONCE).try_collect().await?;
    // Digests of another `start` are no cuts of this chain, and a verifier would take them for lies.
    let is_of_chain = |proven: &ProvenDigest| {
        Digest::decode(proven.value.as_bytes()).is_ok_and(|digest| digest.start == start)
    };
    proof.digests = older.into_iter().flatten().filter(is_of_chain).chain([closing]).collect();
    Ok(proof)
}

impl Digests {
    /// The first digest from `end` on that can be proven; else the stream's newest.
    async fn closing_digest(
        &self,
        proofs: &Proofs,
        stream: &StreamName,
        end: Seq,
    ) -> Result<(DigestAt, ProvenDigest)> {
        let mut from = end;
        loop {
            let name = stream.clone();
            let find =
                move |reader: &Reader, _: Meter<'_>| match reader.first_digest(&name, from..Seq(u64::MAX))? {
                    None if from == end => reader.last_digest(&name, Seq(0)..end),
                    closing => Ok(closing),
                };
            let Some(at) = self.read(find).await? else {
                let what = if from == end { "has no digest yet" } else { "has lost its newest digest" };
                let advice = "send this request as a POST to create one, or set ledger.digest_secs";
                return Err(Error::new(Code::NotFound, format!("stream {stream} {what}: {advice}")));
            };
            match self.proven_digest(proofs, at).await {
                Err(error) if error.loss().is_some() => from = at.size.max(end).plus(1),
                proven => return Ok((at, proven?)),
            }
        }
    }

    /// Proves a digest. If it is lost, or a leaf that its receipt needs, an earlier one from the size `floor` on stands in.
    async fn proven_or_earlier(
        &self,
        proofs: &Proofs,
        stream: &StreamName,
        at: DigestAt,
        floor: Seq,
    ) -> Result<Option<ProvenDigest>> {
        let mut next = Some(at);
        while let Some(at) = next {
            match self.proven_digest(proofs, at).await {
                Err(error) if error.loss().is_some() => {}
                proven => return proven.map(Some),
            }
            let name = stream.clone();
            next = self.read(move |reader, _| reader.last_digest(&name, floor..at.size)).await?;
        }
        Ok(None)
    }

    /// A proof but for its digests. `range` ends at `last`'s size or before.
    async fn links(
        &self,
        stream: &StreamName,
        last: &Digest,
        range: Range<Seq>,
        bytes_max: usize,
    ) -> Result<StreamProof> {
        // A digest within the range's first segment would know the link before that segment only by its hash.
        let (name, start, size) = (stream.clone(), Start::of(last), Seq(last.size));
        let boundary = self.searcher.reader().state.segment_around(range.start).start;
        let earlier = self
            .read(move |reader, meter| reader.last_chain(&name, start, boundary.plus(1), start.seq, meter))
            .await?;
        let (mut chain, mut from) = if earlier.chain.start == start {
            (earlier.chain, earlier.size)
        } else {
            (Chain { start, link: None }, start.seq)
        };
        let (mut base, mut pieces, mut bytes) = (chain.link, Vec::<(StreamLink, StreamPiece)>::new(), 0);
        let mut keep = |link, mut piece: StreamPiece| {
            if piece.last_seq < range.start {
                base = Some(link);
                return Ok(());
            }
            if pieces.last().is_some_and(|(_, before)| range.end <= before.last_seq) {
                piece.hashes.pages = Vec::new();
            }
            bytes += PIECE_BYTES + piece.hashes.pages.len() * PAGE_BYTES;
            pieces.push((link, piece));
            if bytes > bytes_max { Err(too_long()) } else { Ok(()) }
        };
        // If the links lead to the digest without a lost segment, the stream had no event there.
        let mut loss = None;
        while let Some(gap) = self.fold_stream(stream, &mut chain, from..size, &mut keep).await? {
            (from, loss) = (gap.end, Some(gap.error));
        }
        if chain.link != last.link {
            loss.map_or(Ok(()), Err)?;
            let what = format!(
                "digest mismatch: the stored events of stream {stream} do not match its digest at ledger size {size}"
            );
            base::error!("{what}");
            return Err(Error::new(
                Code::Corrupt,
                format!("{what}: run scribe verify on this node's directory"),
            ));
        }

        // Where an edge falls into a piece, the rest of its page is given.
        let mut proof = StreamProof::default();
        (proof.base, proof.first) = (base, base.map_or(0, |base| base.count));
        if let Some((_, piece)) = pieces.first() {
            let before = self.events_before(stream, piece, range.start).await?;
            let given = before.checked_sub(1).map_or(0, |last| last % PAGE_EVENTS + 1);
            proof.first += before - given;
            proof.before =
                self.neighbours(stream, piece.positions.start..range.start, Order::Descending, given).await?;
            proof.before.reverse();
        }
        let last_given = pieces.partition_point(|(_, piece)| piece.last_seq < range.end);
        if let Some((_, piece)) = pieces.get(last_given) {
            let before = self.events_before(stream, piece, range.end).await?;
            let given = (PAGE_EVENTS - before % PAGE_EVENTS).min(piece.events - before);
            let positions = range.end.max(piece.positions.start)..piece.positions.end;
            proof.after = self.neighbours(stream, positions, Order::Ascending, given).await?;
        }
        let first = pieces.first().map(|(_, piece)| piece.positions.start);
        let describe = |(at, (link, piece))| self.describe(stream, link, piece, at <= last_given);
        proof.pieces = stream::iter(pieces.into_iter().enumerate())
            .map(describe)
            .buffered(READS_AT_ONCE)
            .try_collect()
            .await?;
        // Last, because the events may have expired while they were read.
        match first.map(|first| self.searcher.reader().expired_part(stream, first)).transpose()?.flatten() {
            Some(part) => Err(Removed::Expired.error(part.last).for_verifiers()),
            None => Ok(proof),
        }
    }

    async fn events_before(&self, stream: &StreamName, piece: &StreamPiece, end: Seq) -> Result<u64> {
        let shared = Arc::new((stream.clone(), piece.clone()));
        self.read(move |reader, _| reader.events_before(&shared.0, &shared.1, end)).await
    }

    async fn describe(
        &self,
        stream: &StreamName,
        link: StreamLink,
        piece: StreamPiece,
        is_given: bool,
    ) -> Result<Piece> {
        if !is_given {
            return Ok(Piece::with_root(&link));
        }
        // A segment does not store the hash of a piece's only page.
        let pages: Vec<Hash> = match piece.hashes.pages {
            pages if pages.is_empty() => {
                let hashed = self.hash_pieces(piece.positions, Streams::One(stream.clone())).await?.pop();
                let hashes = hashed.map(|(_, piece)| piece.hashes).filter(|hashes| hashes.root == link.root);
                let what = || {
                    format!(
                        "hash mismatch: the events of stream {stream} up to position {} do not match their stored hash",
                        link.last_seq
                    )
                };
                hashes.ok_or_else(|| Error::new(Code::Corrupt, what()))?.pages
            }
            pages => pages,
        };
        Ok(Piece::with_pages(&link, pages))
    }

    /// The first `count` events of some positions, in `order`.
    async fn neighbours(
        &self,
        stream: &StreamName,
        positions: Range<Seq>,
        order: Order,
        count: u64,
    ) -> Result<Vec<Neighbour>> {
        let mut search = self.searcher.hits(Streams::One(stream.clone()).filter(), positions, order);
        let mut neighbours = Vec::new();
        while neighbours.len() < count as usize && !search.is_done() {
            let hits = search.next(count as usize - neighbours.len()).await?;
            let reader = self.searcher.reader().clone();
            let hash = move || {
                let neighbour = |hit: &Hit| {
                    Ok(Neighbour::new(
                        reader.leaf_of(&hit.record)?,
                        String::from_utf8_lossy(&hit.sender).into_owned(),
                    ))
                };
                hits.iter().map(neighbour).collect::<Result<Vec<_>>>()
            };
            neighbours.extend(self.searcher.caller().run(hash).await??);
        }
        Ok(neighbours)
    }

    /// A digest under the checkpoint that witnesses cosigned in its time; else under the best one that there is now.
    pub(super) async fn proven_digest(&self, proofs: &Proofs, at: DigestAt) -> Result<ProvenDigest> {
        let covering = proofs.cosigned().all().into_iter().filter(|cosigned| at.seq < cosigned.signed.size);
        let current = covering.max_by_key(|cosigned| cosigned.by.len());
        let unkept = current.as_ref().map(|current| current.signed.size);
        let chosen =
            self.read(move |reader, meter| reader.cosigned_checkpoint(at, current.as_deref(), meter)).await?;
        if let Some((ingest, chosen)) = self.pins.as_ref().zip(chosen.as_ref())
            && Some(chosen.size) == unkept
        {
            self.searcher.reader().pin(ingest, chosen).await?;
        }
        // Also for a checkpoint that was chosen: this member's own tree has to reach it.
        let size = chosen.as_ref().map_or(at.seq.plus(1), |checkpoint| checkpoint.size);
        let Some(newest) = proofs.covering(size, CHECKPOINT_TIMEOUT).await else {
            let why = format!("no checkpoint covers the digest at position {} yet: retry", at.seq);
            return Err(Error::new(Code::Unavailable, why));
        };
        let (proofs, checkpoint) =
            (proofs.clone(), chosen.map(Arc::new).or(self.pins.is_none().then_some(newest)));
        self.read(move |reader, meter| {
            let receipt = checkpoint.as_ref().map(|checkpoint| proofs.receipt(at.seq, checkpoint, meter));
            // A checkpoint that ends behind a kept record can always be proven.
            let receipt = receipt
                .filter(|receipt| !receipt.as_ref().is_err_and(|error| error.is_removed()))
                .unwrap_or_else(|| proofs.receipt(at.seq, &proofs.checkpoint_at(at.seq.plus(1))?, meter))?;
            let value = reader.record_with(at.seq, meter)?.map(|record| record.value).unwrap_or_default();
            Ok(ProvenDigest::new(String::from_utf8_lossy(&value).into_owned(), receipt.to_string()))
        })
        .await
    }
}
