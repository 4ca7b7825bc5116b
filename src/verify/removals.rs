//! Checks that every record that an edition lacks was removed by the [rules](proof::retention).
//!
//! Segments come in order, and a removal is recorded after its records. So what an edition lacks stays open until a version covers
//! it, and an expired piece also until a digest does. What is open at the end is tampering, unless records are missing here.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proof::{
    error::{Code, Error, Result},
    proof::stream::Digest,
    retention::{Change, Horizon, Horizons, RETENTION_KEY, Removal, Request, Retention, Version},
    stream_name::StreamName,
    types::{Record, SegmentId, Seq},
};
use store::segment::Segment;

use super::digests::found::records_below;

/// The error of a restore or a copy that a rewrite has overtaken.
pub(super) fn rewritten(id: SegmentId) -> Error {
    Error::new(
        Code::Unavailable,
        format!("retention rewrote segment {id} while it was read: run the command again"),
    )
}

/// What a ledger lacks lawfully.
#[derive(Clone, Debug, Default)]
pub struct Removed {
    /// Whether the ledger has a retention record, or lacks anything.
    pub is_in_use: bool,
    /// How many events have expired.
    pub expired_records: u64,
    /// How many values are erased.
    pub erased_records: u64,
    /// The policies and requests that applied.
    pub removals: BTreeSet<Removal>,
    /// Why some removals could not be checked.
    pub doubt: Option<String>,
}

/// An expired piece.
struct Piece {
    segment: Horizon,
    last: Seq,
    events: u32,
}

/// What one verified segment lacks, and its versions.
#[derive(Default)]
pub(super) struct Found {
    expired: Vec<(StreamName, Piece)>,
    /// Request, position and stream. A keyed record has the empty name, and so has any record of a stub.
    erased: Vec<(u64, Seq, String)>,
    /// None if the segment's records are not all here.
    versions: Option<Vec<Record>>,
}

impl Found {
    pub(super) fn of(segment: &Segment) -> Result<Self> {
        let (summary, removed, mut found) = (segment.summary(), segment.all_removed()?, Self::default());
        let end = Horizon { before: summary.end_seq.0, time_ms: summary.last_timestamp_ms };
        for stream in removed.expired {
            let part = segment.stream(stream.prefix())?.unwrap_or_default();
            found.expired.push((stream, Piece { segment: end, last: part.last, events: part.events }));
        }
        let is_whole = segment.stub().is_none() && !segment.is_salvaged();
        for (seq, request) in removed.erased {
            let key = if is_whole { segment.key_of_removed(seq)? } else { Default::default() };
            let stream = StreamName::of_key(&key).filter(|stream| stream.has_event(&key, seq));
            found.erased.push((request, seq, stream.map(|stream| stream.to_string()).unwrap_or_default()));
        }
        found.versions = is_whole.then(|| records_below(segment, RETENTION_KEY)).transpose()?;
        Ok(found)
    }
}

#[derive(Default)]
pub(super) struct RemovalCheck {
    state: Retention,
    /// Whether versions may be missing since `state`, and anywhere.
    is_behind: bool,
    has_gaps: bool,
    requests: BTreeMap<u64, (Request, Removal)>,
    /// The expired pieces that no version covers yet, oldest first.
    expired: BTreeMap<StreamName, VecDeque<Horizon>>,
    /// The last expired event of each stream, while no digest covers it.
    undigested: BTreeMap<StreamName, Seq>,
    /// The erased values that no version covers yet, by request.
    erased: BTreeMap<u64, Vec<(Seq, String)>>,
    removed: Removed,
}

impl RemovalCheck {
    /// Takes the next segment, with its digests. Another check says whether those are true.
    pub(super) fn follow(
        &mut self,
        found: Found,
        digests: impl Iterator<Item = (StreamName, Digest)>,
    ) -> Result<()> {
        for (stream, piece) in found.expired {
            self.removed.expired_records += u64::from(piece.events);
            self.undigested.insert(stream.clone(), piece.last);
            self.expired.entry(stream).or_default().push_back(piece.segment);
        }
        for (request, seq, stream) in found.erased {
            self.removed.erased_records += 1;
            self.erased.entry(request).or_default().push((seq, stream));
        }
        let has_undigested = !self.undigested.is_empty();
        for (stream, digest) in digests.take_while(|_| has_undigested) {
            if self.undigested.get(&stream).is_some_and(|last| last.0 < digest.size) {
                self.undigested.remove(&stream);
            }
        }
        self.is_behind |= found.versions.is_none();
        self.has_gaps |= self.is_behind;
        found
            .versions
            .iter()
            .flatten()
            .filter(|record| record.key == RETENTION_KEY)
            .try_for_each(|record| self.apply(record))
    }

    fn apply(&mut self, record: &Record) -> Result<()> {
        let (seq, time_ms) = (record.seq.0, record.timestamp_ms);
        let version = Version::decode(seq, time_ms, &record.value)?;
        if !std::mem::take(&mut self.is_behind) && version.before != self.state {
            let what = format!("the retention record at position {seq} does not continue the one before it");
            return Err(Error::new(Code::Corrupt, what));
        }
        self.state = version.apply(seq, time_ms);
        match version.change {
            Change::Request(request) => {
                let removal = request.removal(seq, time_ms);
                self.requests.insert(seq, (request, removal));
            }
            Change::Cancel(id) => drop(self.requests.remove(&id)),
            Change::Erase(id) => self.erase(&version.before, id),
            Change::Expire(horizons) => self.expire(&version.before, &horizons),
            Change::Tick | Change::Policy(_) | Change::Done(_) => {}
        }
        Ok(())
    }

    fn expire(&mut self, before: &Retention, horizons: &Horizons) {
        let mut has_applied = false;
        self.expired.retain(|stream, pieces| {
            let (old, new) = (before.expired.of(stream.as_str()), horizons.of(stream.as_str()));
            let is_covered = |end: &mut Horizon| {
                old.before < end.before && end.before <= new.before && end.time_ms <= new.time_ms
            };
            while pieces.pop_front_if(is_covered).is_some() {
                has_applied = true;
            }
            !pieces.is_empty()
        });
        self.removed.removals.extend(before.removals().filter(|_| has_applied));
    }

    fn erase(&mut self, before: &Retention, id: u64) {
        let Some(((request, removal), values)) = self.requests.remove(&id).zip(self.erased.get_mut(&id))
        else {
            return;
        };
        values.retain(|(seq, stream)| {
            id <= seq.0 || !request.seqs.contains(&seq.0) || before.hold_on(stream).is_some()
        });
        self.removed.removals.insert(removal);
    }

    pub(super) fn finish(mut self) -> Result<Removed> {
        self.removed.is_in_use =
            self.state.seq.is_some() || self.removed.expired_records + self.removed.erased_records > 0;
        let expired = self.expired.iter().find_map(|(stream, pieces)| {
            Some(format!(
                "events of {stream} before position {} are missing, and no retention policy covers that",
                pieces.front()?.before
            ))
        });
        let erased = self.erased.values().flatten().next().map(|(seq, _)| {
            format!("the value at position {seq} is missing, and no erasure request covers that")
        });
        let undigested = self.undigested.first_key_value().map(|(stream, last)| {
            format!("records up to position {last} are missing, and no digest shows that they were events of {stream}")
        });
        match expired.or(erased).or(undigested) {
            None => Ok(self.removed),
            Some(what) if !self.has_gaps => Err(Error::new(Code::Corrupt, what)),
            Some(_) => {
                let doubt = "cannot tell whether all removals were lawful: their records are only in the archive. Run scribe verify --archive";
                Ok(Removed { doubt: Some(doubt.to_owned()), ..self.removed })
            }
        }
    }
}
