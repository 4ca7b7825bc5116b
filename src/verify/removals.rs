//! Reads what editions lack, and gives it to the [rule](proof::retention::RemovalCheck) that excuses missing records.
//!
//! Segments come in order, and a removal is recorded after its records. So what an edition lacks stays open until a version covers
//! it, and an expired piece also until a digest (`pieces`) does. What is open at the end is tampering, unless records are missing
//! here. This module does not own which checkpoints are trusted.

mod kept;
mod pieces;

use std::collections::{BTreeMap, BTreeSet};

use proof::{
    Hash,
    retention::{Excused, Excuses, RETENTION_KEY, RemovalCheck, Undeleted, Version},
    stream::{Digest, check::Place},
    stream_name::StreamName,
};
use store::segment::Segment;
use types::{
    Record, SegmentId, TimestampMs,
    error::{Code, Error, Result},
};

use self::{
    kept::Kept,
    pieces::{Piece, Pieces},
};
use super::{CheckedNote, Note, digests::found::records_below, expired::DIGESTS_ARE_TRUE};

const ONLY_IN_ARCHIVE: &str = "cannot tell whether all removals were authorized: their records are only in the archive. Run scribe verify --archive";

/// The error of a restore or a copy that a rewrite has overtaken.
pub(super) fn rewritten(id: SegmentId) -> Error {
    Error::new(
        Code::Unavailable,
        format!("retention rewrote segment {id} while it was read: run the command again"),
    )
}

/// What a ledger lacks under its own retention records. That excuses nothing before [`Removed::judge`].
#[derive(Clone, Debug, Default)]
pub struct Removed {
    excuses: Excuses,
    /// Why some removals could not be checked.
    doubt: Option<String>,
    /// The roots at the ends of the segments, by size.
    ends: BTreeMap<u64, Hash>,
    kept: Kept,
}

impl Removed {
    /// What the copy still holds, although it records the deletion as done. `segment` opens a verified segment by its number.
    ///
    /// # Errors
    /// Those of `segment`, and of reading one.
    pub fn undeleted(&self, segment: impl Fn(u64) -> Result<Segment>) -> Result<Undeleted> {
        self.kept.undeleted(segment)
    }

    /// How many records a trusted checkpoint has to cover.
    #[must_use]
    pub fn size_needed(&self) -> u64 {
        self.excuses.size_needed()
    }

    /// What a report says of a checkpoint, if that is of these very records and ends with a segment.
    #[must_use]
    pub fn agreeing(&self, note: &Note) -> Option<CheckedNote> {
        note.check(self.ends.get(&note.size())).ok()
    }

    /// As [`Excuses::judge`]. A doubt says what to do.
    #[must_use]
    pub fn judge(&self, signed_size: u64, now_ms: TimestampMs) -> Excused {
        let (mut excused, needed) = (self.excuses.judge(signed_size, now_ms), self.size_needed());
        let advice = if signed_size < needed {
            format!(
                "Pass --checkpoint with a checkpoint of {needed} records or more, or verify a newer copy. If the ledger \
                 has no matching checkpoint, the records were removed without its signing key"
            )
        } else {
            "If the clock used for this check is correct, the records were removed too early".to_owned()
        };
        let unproven = |why| format!("cannot tell whether the removals were authorized: {why}. {advice}");
        excused.doubt = self.doubt.clone().or_else(|| excused.doubt.as_ref().map(unproven));
        excused.unchecked.extend((excused.expired_records > 0).then(|| DIGESTS_ARE_TRUE.to_owned()));
        excused
    }
}

/// What one verified segment lacks, and its versions.
#[derive(Default)]
pub(super) struct Found {
    end: (u64, Hash),
    expired: Vec<(StreamName, Piece)>,
    /// Stream, position and request. A keyed record has the empty name, and so has any record of a stub.
    erased: Vec<(String, u64, u64)>,
    /// The streams whose events are here.
    streams: BTreeSet<StreamName>,
    /// None if the segment's records are not all here.
    versions: Option<Vec<Record>>,
}

impl Found {
    pub(super) fn of(segment: &Segment) -> Result<Self> {
        let (summary, removed) = (segment.summary(), segment.all_removed()?);
        let mut found = Self { end: (summary.end_seq.0, Hash(summary.root_after)), ..Self::default() };
        let is_whole = segment.stub().is_none() && !segment.is_salvaged();
        for part in segment.stream_parts().filter(|_| is_whole) {
            let stream = StreamName::of_prefix(&part?.prefix);
            found.streams.extend(stream.filter(|stream| !removed.expired.contains(stream)));
        }
        for stream in removed.expired {
            let part = segment.stream(stream.prefix())?.unwrap_or_default();
            let piece = Piece {
                segment_start: is_whole.then_some(summary.head.first_seq.0),
                last: Place { seq: part.last.0, ms: part.last_timestamp_ms },
                events: part.events.into(),
            };
            found.expired.push((stream, piece));
        }
        for (seq, request) in removed.erased {
            let key = if is_whole { segment.key_of_removed(seq)? } else { Default::default() };
            let stream = StreamName::of_key(&key).filter(|stream| stream.has_event(&key, seq));
            found.erased.push((stream.map(|stream| stream.to_string()).unwrap_or_default(), seq.0, request));
        }
        found.versions = is_whole.then(|| records_below(segment, RETENTION_KEY)).transpose()?;
        Ok(found)
    }
}

/// What the segments so far lack.
#[derive(Default)]
pub(super) struct Missing {
    check: RemovalCheck,
    pieces: Pieces,
    ends: BTreeMap<u64, Hash>,
    kept: Kept,
}

const fn place_of(record: &Record) -> Place {
    Place { seq: record.seq.0, ms: record.timestamp_ms }
}

impl Missing {
    /// Also finds what should be missing, by the versions among the first `listed` records.
    pub(super) fn of_listed(listed: u64) -> Self {
        Self { kept: Kept::new(listed), ..Self::default() }
    }

    /// Takes the next segment, before its digests.
    pub(super) fn follow(&mut self, found: Found) -> Result<()> {
        self.ends.insert(found.end.0, found.end.1);
        self.kept.follow(&found);
        for (stream, piece) in found.expired {
            self.check.add_expired(&stream, piece.last, piece.events);
            self.pieces.add(stream, piece);
        }
        for (stream, seq, request) in found.erased {
            self.check.add_erased(&stream, seq, request);
        }
        let Some(versions) = found.versions else {
            self.check.skip_versions();
            return Ok(());
        };
        for record in versions.iter().filter(|record| record.key == RETENTION_KEY) {
            let version = Version::decode(record.seq.0, record.timestamp_ms, &record.value)?;
            self.check.add_version(place_of(record), &version)?;
            self.kept.add_version(place_of(record), &version);
        }
        Ok(())
    }

    /// Takes a digest that is not false; see [`Pieces::cover`].
    pub(super) fn add_digest(
        &mut self,
        record: &Record,
        (stream, digest): (&StreamName, &Digest),
        computed_from: Option<u64>,
    ) {
        if self.pieces.cover(stream, digest, computed_from) {
            self.check.rest_on(place_of(record));
        }
    }

    pub(super) fn finish(self) -> Result<Removed> {
        let has_gaps = self.check.has_gaps();
        let (excuses, uncovered) = self.check.finish_partly();
        let doubt = match (uncovered.or_else(|| self.pieces.undigested()), self.pieces.unproven()) {
            (None, None) => None,
            _ if has_gaps => Some(ONLY_IN_ARCHIVE.to_owned()),
            (Some(what), _) => return Err(Error::new(Code::Corrupt, what)),
            (None, unproven) => unproven,
        };
        Ok(Removed { excuses, doubt, ends: self.ends, kept: self.kept })
    }
}
