//! Computes every [stream digest](proof::stream) again, from segments that are verified.
//!
//! ```text
//! segment (threads) ─► its marks, digests, pieces and their cuts ─► in order: each stream's chain ═ the digest's link?
//!                                       `found`                                  `chain`
//! ```
//!
//! A digest may come any time after its mark, so a chain keeps 48 bytes for each of its links that a mark has seen. Where
//! events are missing, the stream's next digest is taken on trust and reported as unchecked, and the chain goes on from it.
//! A chain may begin anew at the end of any segment: that segment was lost at the time, even if it is back by now.

mod chain;
pub(super) mod found;

use std::{collections::BTreeMap, mem, ops::Range};

use parking_lot::Mutex;
use proof::{
    stream::{Digest, link_hash},
    stream_name::StreamName,
};
use store::{archive::Entry, segment::Segment};
use types::{
    DIGEST_KEY_PREFIX, Record, TimestampMs,
    error::{Code, Error, Result},
};

use self::{
    chain::{Chain, Mark, Marks},
    found::{Contents, Found},
};
use super::{
    Keeper,
    removals::{self, Missing, Removed},
};

/// The digests that a check has passed.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct DigestTally {
    /// How many were computed again, and are true.
    pub checked: u64,
    /// How many could not be.
    pub unchecked: u64,
    /// The positions of the first and the last of those.
    pub unchecked_between: Option<(u64, u64)>,
    /// The events that are here, and that no checked digest covers. Only digests commit to senders.
    pub uncovered_events: u64,
    /// What retention has removed. Only digests show that an expired position held an event.
    pub removed: Removed,
}

/// Takes all segments of a ledger, in any order and from any thread.
#[derive(Default)]
#[doc(hidden)]
pub struct DigestCheck(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    next: u64,
    waiting: BTreeMap<u64, (Found, removals::Found)>,
    removals: Missing,
    ledger: Ledger,
    /// The first false digest.
    fault: Option<Error>,
}

impl DigestCheck {
    /// A check that also finds [what should be deleted](Removed::undeleted), in a copy that was listed with so many records.
    #[must_use]
    pub fn of_listed(records: u64) -> Self {
        Self(Mutex::new(Queue { removals: Missing::of_listed(records), ..Queue::default() }))
    }

    /// Takes a segment that has been verified. Fails only if the segment cannot be read.
    #[doc(hidden)]
    pub fn push(&self, segment: &Segment) -> Result<()> {
        let found = (Found::of(segment)?, removals::Found::of(segment)?);
        let Queue { next, waiting, removals, ledger, fault } = &mut *self.0.lock();
        waiting.insert(segment.summary().id().0, found);
        while let Some((found, removed)) = waiting.remove(next) {
            *next += 1;
            if fault.is_none() {
                *fault = removals.follow(removed).and_then(|()| ledger.follow(found, removals)).err();
            }
        }
        Ok(())
    }

    /// The verdict on the digests alone, for a ledger that may lack the records which account for its removals.
    #[doc(hidden)]
    pub fn finish_without_removals(self) -> Result<DigestTally> {
        let Queue { ledger, fault, .. } = self.0.into_inner();
        fault.map_or(Ok(ledger.tally), Err)
    }

    /// Adds the verdict on the digests to that on the records. Damage is told first, then a false digest, then any doubt.
    #[doc(hidden)]
    pub fn finish<T>(self, verified: Result<T>) -> Result<(T, DigestTally)> {
        let Queue { mut ledger, mut fault, removals, .. } = self.0.into_inner();
        if verified.is_ok() && fault.is_none() {
            fault = removals.finish().map(|removed| ledger.tally.removed = removed).err();
        }
        match (verified, fault) {
            (Err(error), _) if error.code() == Code::Corrupt => Err(error),
            (_, Some(error)) | (Err(error), None) => Err(error),
            (Ok(_), None)
                if ledger.tally.unchecked > 0
                    && ledger.gaps.is_empty()
                    && ledger.restored == Restored::Never =>
            {
                let (first, last) = ledger.tally.unchecked_between.unwrap_or_default();
                let why = format!(
                    "all records are intact, but digests at positions {first} to {last} cannot be checked. A stream's \
                     hash chain restarts there, which happens when an archived segment is temporarily missing"
                );
                Err(Error::new(Code::Unavailable, why))
            }
            (Ok(verified), None) => Ok((verified, ledger.tally)),
        }
    }
}

impl Keeper for DigestCheck {
    fn at_hand(&self, _: &Entry) -> Result<Option<Segment>> {
        Ok(None)
    }

    fn keep(&self, _: &Entry, segment: &Segment) -> Result<()> {
        self.push(segment)
    }
}

/// When a ledger was last restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Restored {
    #[default]
    Never,
    At(TimestampMs),
    /// Records are missing.
    Unknown,
}

/// What the segments so far have shown.
#[derive(Default)]
struct Ledger {
    chains: BTreeMap<StreamName, Chain>,
    rounds: Marks,
    restored: Restored,
    /// The positions of segments whose records are missing.
    gaps: Vec<Range<u64>>,
    /// The `start` and `start_ms` that digests may have.
    starts: BTreeMap<u64, TimestampMs>,
    /// Where the first segment begins that has pieces, or may have had them.
    first_piece: Option<u64>,
    /// Where all chains were last lost. Nothing is known of a stream that has no chain since.
    lost_at: Option<u64>,
    /// The last event that is in no piece.
    last_keyed_event: Option<u64>,
    tally: DigestTally,
}

impl Ledger {
    fn follow(&mut self, mut found: Found, missing: &mut Missing) -> Result<()> {
        let first = found.positions.start;
        self.note_segment(&found);
        self.tally.uncovered_events += found.events;
        for (seq, stream, time_ms) in mem::take(&mut found.marks) {
            let restore = found.restores.range(..seq).next_back();
            let mark = Mark { time_ms, restored: restore.map_or(self.restored, |(_, ms)| Restored::At(*ms)) };
            match stream {
                Some(stream) => self.chain(&stream).0.asked.insert(seq, mark),
                None => self.rounds.insert(seq, mark),
            };
        }
        self.restored = found.restores.last_key_value().map_or(self.restored, |(_, ms)| Restored::At(*ms));

        let digests: Vec<_> = found.digests.iter().map(decode).collect();
        let of_here = || digests.iter().flatten().filter(|(_, digest)| first <= digest.size);
        let starts: BTreeMap<_, _> =
            of_here().map(|(stream, digest)| (stream, self.later_start_of(digest))).collect();
        for (stream, start) in &starts {
            let (chain, rounds) = self.chain(stream);
            if chain.later_start.0 != *start {
                chain.restart(*start, first, rounds);
            }
        }
        let mut trusted = BTreeMap::new();
        for (stream, digest) in of_here() {
            if self.later_start_of(digest) == starts[stream] && self.chain(stream).0.is_lost() {
                let (chain, rounds) = self.chain(stream);
                let cuts = found.pieces.get(stream).map_or(&[][..], Vec::as_slice);
                chain.resume(first, digest.link.as_ref(), cuts, rounds);
                trusted.insert(stream, digest.size);
            }
        }
        for (stream, cuts) in &found.pieces {
            let (chain, rounds) = self.chain(stream);
            chain.extend(cuts, rounds);
        }

        for (record, decoded) in found.digests.iter().zip(&digests) {
            let seq = record.seq.0;
            let (stream, digest) = decoded.as_ref().map_err(|why| false_digest(record, why))?;
            let is_checked = self.judge(seq, stream, digest).map_err(|why| false_digest(record, &why))?;
            let is_checked = is_checked && trusted.get(stream) != Some(&digest.size);
            // An event that links count, moved out of its piece, would make room there for another record.
            let has_all_events = is_checked && self.last_keyed_event < Some(digest.start);
            let computed_from = self.chain(stream).0.computed_from.max(digest.start);
            missing.add_digest(record, (stream, digest), has_all_events.then_some(computed_from));
            if is_checked {
                self.tally.checked += 1;
                let covered = self.chain(stream).0.cover(digest.link.as_ref());
                self.tally.uncovered_events = self.tally.uncovered_events.saturating_sub(covered);
            } else {
                self.tally.unchecked += 1;
                self.tally.unchecked_between.get_or_insert((seq, seq)).1 = seq;
            }
        }
        Ok(())
    }

    /// Notes where links may begin, and what a segment lacks.
    fn note_segment(&mut self, found: &Found) {
        let Range { start, end } = found.positions;
        if start == end {
            return;
        }
        if start == 0 {
            self.starts.insert(0, found.first_ms);
        }
        self.last_keyed_event = self.last_keyed_event.max(found.last_keyed_event);
        if found.may_have_pieces {
            self.first_piece.get_or_insert(start);
        }
        self.starts.insert(end, found.last_ms.saturating_add(1));
        match &found.contents {
            Contents::Whole => return,
            Contents::Salvaged => self.lose_chains(start),
            Contents::Cold(streams) => {
                for stream in streams {
                    let (chain, rounds) = self.chain(stream);
                    chain.lose(start, rounds);
                }
            }
        }
        self.gaps.push(start..end);
        self.restored = Restored::Unknown;
    }

    fn chain(&mut self, stream: &StreamName) -> (&mut Chain, &Marks) {
        (self.chains.entry(stream.clone()).or_insert_with(|| Chain::new(self.lost_at)), &self.rounds)
    }

    fn lose_chains(&mut self, from: u64) {
        self.chains.values_mut().for_each(|chain| chain.lose(from, &self.rounds));
        self.lost_at = Some(from);
    }

    /// All starts up to the first piece give the same links.
    fn later_start_of(&self, digest: &Digest) -> Option<u64> {
        self.first_piece.filter(|first| *first < digest.start).map(|_| digest.start)
    }

    /// Whether the digest at `seq` could be computed again, or why it is false.
    fn judge(&mut self, seq: u64, stream: &StreamName, digest: &Digest) -> Result<bool, String> {
        let Digest { size, time_ms, start, start_ms, .. } = *digest;
        let gap = self.gaps.get(self.gaps.partition_point(|gap| gap.end <= size));
        if gap.is_some_and(|gap| gap.contains(&size)) {
            return Ok(false);
        }
        let (chain, rounds) = self.chain(stream);
        let mark = rounds.get(&size).or_else(|| chain.asked.get(&size)).filter(|_| size < seq);
        let mark = *mark
            .ok_or_else(|| format!("no earlier request for this digest was found at position {size}"))?;
        let (expected, (later_start, since)) = (chain.hash_at(size), chain.later_start);
        if time_ms != mark.time_ms {
            return Err(format!(
                "its time, {time_ms}, does not match the time when the digest was requested, {}",
                mark.time_ms
            ));
        }
        if ![Restored::Unknown, digest.restored_ms.map_or(Restored::Never, Restored::At)]
            .contains(&mark.restored)
        {
            return Err(
                "the time it reports for the ledger's last restore does not match the ledger's history"
                    .to_owned(),
            );
        }
        // A restore guesses the times of a segment of which all is lost.
        if size < start || self.restored == Restored::Never && self.starts.get(&start) != Some(&start_ms) {
            return Err(format!("the hash chain does not start at position {start} and time {start_ms}"));
        }
        let is_of_chain = self.later_start_of(digest) == later_start
            && since <= size
            && self.lost_at.is_none_or(|lost| lost <= size);
        let Some(expected) = expected.filter(|_| is_of_chain) else { return Ok(false) };
        if [digest.link, digest.link.as_ref().map(chain::without_events)]
            .iter()
            .any(|link| link_hash(link.as_ref()) == expected)
        {
            return Ok(true);
        }
        let unless = if self.gaps.is_empty() && self.lost_at.is_none() {
            ""
        } else {
            ", or an earlier digest that could not be checked is invalid"
        };
        Err(format!("its chain hash does not match the stream's events before position {size}{unless}"))
    }
}

fn decode(record: &Record) -> Result<(StreamName, Digest), String> {
    let digest = Digest::decode(&record.value).map_err(|_| "its value cannot be decoded")?;
    let stream = digest.stream.parse().ok().filter(|_| digest.key() == record.key);
    Ok((stream.ok_or("its key and its value specify different streams or sizes")?, digest))
}

fn false_digest(record: &Record, why: &str) -> Error {
    let rest = record.key.strip_prefix(DIGEST_KEY_PREFIX).unwrap_or_default();
    let stream = rest.split(|byte| *byte == b'/').next().unwrap_or_default().escape_ascii();
    let what = format!(
        "the digest of stream {stream} at position {} is invalid: {why}. Do not trust evidence based on this digest",
        record.seq
    );
    Error::new(Code::Corrupt, what)
}
