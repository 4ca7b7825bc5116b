//! Finds a stream's digests by their sizes. Their keys say where they are, so only the chosen one may need the archive.

use std::ops::Range;

use base::memory::Meter;
use proof::{stream::Digest, stream_name::StreamName};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use crate::read::{Reader, Scan, Values};

/// Keys that one look takes.
const PAGE_KEYS: usize = 32;

/// Where a digest is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DigestAt {
    pub size: Seq,
    /// The position of its record.
    pub seq: Seq,
}

impl Reader {
    /// The first digests with sizes in a range, and whether there are more.
    fn digests_in(
        &self,
        stream: &StreamName,
        sizes: Range<Seq>,
        limit: usize,
    ) -> Result<(Vec<DigestAt>, bool)> {
        let key = |size: Seq| Some(Digest::key_at(stream.as_str(), size.0).into());
        let (prefix, start, end) =
            (Digest::key_prefix(stream.as_str()).into(), key(sizes.start), key(sizes.end));
        let scan = Scan { prefix, start, end, limit, bytes_max: usize::MAX, ..Scan::default() };
        let page = self.state.scan_with(&scan, Values::Skip, Meter::NONE)?;
        let found = page.records.iter().filter_map(|record| {
            Some(DigestAt { size: Seq(Digest::size_in_key(&record.key)?), seq: record.seq })
        });
        Ok((found.collect(), page.next.is_some()))
    }

    /// The oldest digest with a size in a range.
    pub(super) fn first_digest(&self, stream: &StreamName, sizes: Range<Seq>) -> Result<Option<DigestAt>> {
        Ok(if sizes.is_empty() { None } else { self.digests_in(stream, sizes, 1)?.0.pop() })
    }

    /// Whether a digest covers the stream's event at this position.
    pub(crate) fn has_digest_after(&self, stream: &StreamName, event: Seq) -> Result<bool> {
        Ok(self.first_digest(stream, event.plus(1)..Seq(u64::MAX))?.is_some())
    }

    /// The newest digest with a size in a range. Keys are only walked forwards, so it is found by bisection.
    pub(super) fn last_digest(&self, stream: &StreamName, mut sizes: Range<Seq>) -> Result<Option<DigestAt>> {
        let (mut newest, mut from) = (None, sizes.start);
        while !sizes.is_empty() {
            match self.digests_in(stream, from..sizes.end, PAGE_KEYS)? {
                (page, false) if !page.is_empty() => return Ok(page.last().copied()),
                (page, _) => match page.last() {
                    Some(last) => (newest, sizes.start) = (Some(*last), last.size.plus(1)),
                    None => sizes.end = from,
                },
            }
            from = Seq(sizes.start.0.midpoint(sizes.end.0));
        }
        Ok(newest)
    }

    /// Whether a stream has a digest of this size.
    pub(super) fn digest_of_size(&self, stream: &StreamName, size: Seq) -> Result<Option<DigestAt>> {
        let record = self.state.as_of_with(
            &Digest::key_at(stream.as_str(), size.0),
            self.next_seq(),
            Values::Skip,
            Meter::NONE,
        )?;
        Ok(record.map(|record| DigestAt { size, seq: record.seq }))
    }

    pub(super) fn digest_unless_lost(&self, at: DigestAt, meter: Meter<'_>) -> Result<Option<Digest>> {
        self.state.sealed().unless_lost(self.digest(at, meter))
    }

    fn digest(&self, at: DigestAt, meter: Meter<'_>) -> Result<Digest> {
        let damaged = |what: String| Error::new(Code::Corrupt, format!("record {}: {what}", at.seq));
        let record = self
            .record_with(at.seq, meter)?
            .ok_or_else(|| damaged("the digest is not on this node".into()))?;
        Digest::decode(&record.value).map_err(|error| damaged(error.to_string()))
    }
}
