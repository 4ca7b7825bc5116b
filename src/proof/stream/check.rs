//! Checks that some events are all of their stream in a range. The numbers are those of `docs/evidence-format.md`.
//!
//! ```text
//! counts   base        first      range.start      range.end              last digest
//!          ─┼───────────┼── before ──┼──── lines ────┼── after ──┼───────────┼
//!                       └───────── whole pages, hashed here ─────┘
//! ```
//!
//! Events arrive one at a time, and only the current page's hash state is kept. Clocks, witnesses and what the auditor
//! expects are not judged here.

mod digests;

use std::{cmp::Reverse, ops::Range};

pub use self::digests::{Digests, OpenedDigest, Signers};
use super::{Neighbour, PAGE_EVENTS, Pages, SENDER_BYTES_MAX, StreamLink, StreamProof, link_hash, root_of};
use crate::{Hash, ProofError, leaf::Leaf, stream_name::StreamName};
use types::{Op, TimestampMs};

/// A position and a time. A bound of a range has one of them, and 0 for the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub seq: u64,
    pub ms: TimestampMs,
}

impl Place {
    pub const fn of(leaf: &Leaf) -> Self {
        Self { seq: leaf.seq.0, ms: leaf.timestamp_ms }
    }

    const fn of_link(link: &StreamLink) -> Self {
        Self { seq: link.last_seq, ms: link.last_ms }
    }

    /// Whether this is at or after `bound`.
    pub const fn reaches(self, bound: Self) -> bool {
        self.seq >= bound.seq && self.ms >= bound.ms
    }

    pub(crate) const fn follows(self, earlier: Self) -> bool {
        self.seq > earlier.seq && self.ms >= earlier.ms
    }
}

/// Where a complete range lies in its stream.
#[derive(Debug)]
pub struct ProvenRange {
    /// How many events of the stream precede the range, and how many precede its end.
    pub counts: Range<u64>,
    /// The event before the range.
    pub before: Option<Place>,
    /// The first event in the range.
    pub first: Option<Place>,
    /// The event after the range; `None` if the last digest has none.
    pub after: Option<Place>,
    /// The hash of the cut before the range.
    pub begins: Hash,
    /// The hash of the cut after it.
    pub ends: Hash,
}

/// Checks 2 to 5. Nothing is proven until [`EventsCheck::finish`] succeeds.
#[derive(Debug)]
pub struct EventsCheck<'a> {
    stream: &'a StreamName,
    proof: &'a StreamProof,
    since: Option<Place>,
    until: Option<Place>,
    /// One for each of the proof's pieces.
    links: Vec<StreamLink>,
    /// The older digests that the events have not reached yet, the next one last.
    pending: Vec<&'a OpenedDigest>,
    /// The stream's events so far.
    count: u64,
    /// The last event that was given, or that of `base`.
    last: Option<Place>,
    /// The events so far of the current page.
    page: Pages,
    range: ProvenRange,
}

fn need(holds: bool, why: impl FnOnce() -> String) -> Result<(), ProofError> {
    if holds { Ok(()) } else { Err(ProofError::refused(why())) }
}

fn count_of(link: Option<&StreamLink>) -> u64 {
    link.map_or(0, |link| link.count)
}

/// Check 2: the links of the pieces, which have to lead from `base` to the last digest.
fn links_of(proof: &StreamProof, last: &OpenedDigest) -> Result<Vec<StreamLink>, ProofError> {
    let (mut links, mut previous) = (Vec::new(), proof.base);
    for (number, piece) in (1..).zip(&proof.pieces) {
        let events = piece.count.saturating_sub(count_of(previous.as_ref()));
        let root = match (&piece.pages, piece.root) {
            (Some(pages), None) if pages.len() as u64 == events.div_ceil(PAGE_EVENTS) => Some(root_of(pages)),
            (None, root) => root,
            _ => None,
        };
        let root = root.filter(|_| events > 0).ok_or_else(|| {
            ProofError::refused(format!(
                "event group {number} of the proof must have events, and either its root or all of its pages"
            ))
        })?;
        let link =
            StreamLink::new(piece.count, piece.last_seq, piece.last_ms, root, link_hash(previous.as_ref()));
        links.push(link);
        previous = Some(link);
    }
    need(previous == last.digest.link, || {
        "invalid proof: its hashes do not lead to the last digest".to_owned()
    })?;
    Ok(links)
}

impl<'a> EventsCheck<'a> {
    /// Checks the links, and the events before the range. `since` is inclusive and `until` exclusive.
    ///
    /// # Errors
    /// Here and below, [`ProofError::Refused`] with what does not hold.
    pub fn begin(
        stream: &'a StreamName,
        proof: &'a StreamProof,
        digests: &'a Digests,
        since: Option<Place>,
        until: Option<Place>,
    ) -> Result<Self, ProofError> {
        let links = links_of(proof, &digests.last)?;
        let (first, base, none) = (proof.first, count_of(proof.base.as_ref()), Hash::default());
        let range =
            ProvenRange { counts: 0..0, before: None, first: None, after: None, begins: none, ends: none };
        let last = proof.base.as_ref().map(Place::of_link);
        let (pending, page) = (Vec::new(), Pages::default());
        let mut check = Self { stream, proof, since, until, links, pending, count: first, last, page, range };
        need(first == base || (first > base && !proof.before.is_empty()), || {
            "the event before the range is missing".to_owned()
        })?;
        need(check.piece().1.is_multiple_of(PAGE_EVENTS), || {
            "invalid proof: the first event does not begin a page".to_owned()
        })?;
        proof.before.iter().try_for_each(|neighbour| check.add_neighbour(neighbour))?;
        need(check.last.is_none_or(|last| since.is_some_and(|since| !last.reaches(since))), || {
            "the range begins too early: its first events are missing from the records".to_owned()
        })?;
        let start = check.count;
        check.range.counts = start..start;
        check.range.before = check.last;
        check.range.begins = link_hash(check.cut().as_ref());
        check.pending = digests.older.iter().collect();
        check.pending.sort_by_key(|older| Reverse(older.count()));
        need(check.pending.last().is_none_or(|older| older.count() >= start), || {
            "an older digest ends before the range".to_owned()
        })?;
        Ok(check)
    }

    /// Adds the next event of the range. The caller has checked that it is an event of the stream.
    pub fn push(&mut self, leaf: &Leaf, sender: &[u8]) -> Result<(), ProofError> {
        let (place, seq) = (Place::of(leaf), leaf.seq);
        let is_within = self.since.is_none_or(|since| place.reaches(since))
            && self.until.is_none_or(|until| !place.reaches(until));
        need(is_within, || format!("record {seq} is outside the range"))?;
        while let Some(older) = self.reach_digest()? {
            need(place.reaches(older.place()), || {
                format!("record {seq} was added after the digest of size {} was written", older.digest.size)
            })?;
        }
        self.add(leaf, sender)?;
        self.range.first.get_or_insert(place);
        Ok(())
    }

    /// Checks the events after the range, and that nothing is left over.
    pub fn finish(mut self) -> Result<ProvenRange, ProofError> {
        let proof = self.proof;
        self.range.counts.end = self.count;
        self.range.ends = link_hash(self.cut().as_ref());
        self.range.after = proof.after.first().map(|neighbour| Place::of(&neighbour.leaf));
        let is_whole = match self.range.after {
            Some(after) => self.until.is_some_and(|until| after.reaches(until)),
            None => self.piece().0 == self.links.len(),
        };
        need(is_whole, || "events of the range are missing".to_owned())?;
        for neighbour in &proof.after {
            while self.reach_digest()?.is_some() {}
            self.add_neighbour(neighbour)?;
        }
        need(self.piece().1.is_multiple_of(PAGE_EVENTS), || {
            "events of the last page are missing".to_owned()
        })?;
        while self.reach_digest()?.is_some() {}
        for older in &self.pending {
            let at = self.links.binary_search_by_key(&older.count(), |link| link.count);
            need(at.ok().map(|at| self.links[at]) == older.digest.link, || differs(older))?;
        }
        Ok(self.range)
    }

    /// The index of the piece of the next event, and how many events of that piece precede it.
    fn piece(&self) -> (usize, u64) {
        let index = self.links.partition_point(|link| link.count <= self.count);
        (index, self.count - count_of(self.link_before(index)))
    }

    fn link_before(&self, index: usize) -> Option<&StreamLink> {
        self.links[..index].last().or(self.proof.base.as_ref())
    }

    /// The link as if the stream ended here. Within a piece, [`EventsCheck::add`] has accepted an event of it.
    fn cut(&self) -> Option<StreamLink> {
        let (index, offset) = self.piece();
        let previous = self.link_before(index);
        if offset == 0 {
            return previous.copied();
        }
        let whole = self.proof.pieces.get(index)?.pages.as_ref()?.get(..(offset / PAGE_EVENTS) as usize)?;
        let (root, last) = (root_of(&[whole, &self.page.clone().finish()].concat()), self.last?);
        Some(StreamLink::new(self.count, last.seq, last.ms, root, link_hash(previous)))
    }

    /// Check 5: takes an older digest that ends here, if there is one, and compares it with the events so far.
    fn reach_digest(&mut self) -> Result<Option<&'a OpenedDigest>, ProofError> {
        let Some(older) = self.pending.pop_if(|older| older.count() == self.count) else { return Ok(None) };
        need(self.cut() == older.digest.link, || differs(older))?;
        Ok(Some(older))
    }

    fn add_neighbour(&mut self, Neighbour { leaf, sender }: &Neighbour) -> Result<(), ProofError> {
        need(leaf.op == Op::Put && leaf.key_commit == Hash::of(&self.stream.key(leaf.seq)), || {
            format!("record {}, next to the range, is not an event of stream {}", leaf.seq, self.stream)
        })?;
        self.add(leaf, sender.as_bytes())
    }

    /// Check 3: hashes an event into its page, and compares the page once it is full.
    fn add(&mut self, leaf: &Leaf, sender: &[u8]) -> Result<(), ProofError> {
        let (place, seq) = (Place::of(leaf), leaf.seq);
        need(sender.len() <= SENDER_BYTES_MAX, || format!("the sender of record {seq} is too long"))?;
        need(self.last.is_none_or(|last| place.follows(last)), || {
            format!("record {seq} was added or moved: it is out of order by position or time")
        })?;
        let (index, offset) = self.piece();
        let pages = self.proof.pieces.get(index).and_then(|piece| piece.pages.as_ref());
        let Some(expected) = pages.and_then(|pages| pages.get((offset / PAGE_EVENTS) as usize)) else {
            return Err(ProofError::refused(format!(
                "an event was added: the proof has no page for record {seq}"
            )));
        };
        self.page.push(sender, &leaf.hash());
        self.count += 1;
        self.last = Some(place);
        let (link, page_events) = (&self.links[index], offset % PAGE_EVENTS + 1);
        let ends_piece = self.count == link.count;
        if ends_piece || page_events == PAGE_EVENTS {
            need(std::mem::take(&mut self.page).finish() == [*expected], || changed(page_events, seq.0))?;
        }
        need(!ends_piece || place == Place::of_link(link), || {
            format!(
                "the position or time of record {seq} does not match the end of its event group in the proof"
            )
        })
    }
}

fn changed(events: u64, seq: u64) -> String {
    format!(
        "among the {} up to record {seq}, one was removed, added, changed or attributed to another sender",
        types::plural::counted(events, "event")
    )
}

fn differs(older: &OpenedDigest) -> String {
    format!(
        "the events differ from the digest at ledger size {}: one was removed, added, changed or attributed to \
         another sender",
        older.digest.size
    )
}
