//! One stream's links, as far as marks have seen them.

use std::collections::{BTreeMap, VecDeque};

use proof::{
    Hash,
    stream::{StreamLink, link_hash},
};
use types::TimestampMs;

use super::{Restored, found::Cut};

/// The pieces that a chain keeps, to compute its links again when it begins anew.
const RECENT_PIECES_MAX: usize = 16;

/// What all digests of a mark have to say.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    pub time_ms: TimestampMs,
    pub restored: Restored,
}

/// Marks by their positions.
pub(super) type Marks = BTreeMap<u64, Mark>;

/// The chain of a stream. Its methods take the marks of all rounds up to the end of the segment at hand.
#[derive(Debug)]
pub(super) struct Chain {
    /// The marks for this stream alone.
    pub asked: Marks,
    /// The events under the newest link.
    count: u64,
    /// How many of them are taken on trust, or under a digest that was checked.
    settled: u64,
    /// From which size on the link has this hash, ascending; none where events are missing. A round copies nothing: a link
    /// stays here if a mark came while it was the newest.
    hashes: Vec<(u64, Option<Hash>)>,
    /// Its `start`, if that lies behind the ledger's first piece, and the size from which its links have that start.
    pub later_start: (Option<u64>, u64),
    /// The pieces of the segments that begin here or later are in its links. What it has of earlier ones is taken on trust.
    pub computed_from: u64,
    /// All pieces of the segments that begin at `recent_from` or later.
    recent: VecDeque<Cut>,
    recent_from: u64,
}

impl Chain {
    /// `lost_at` is where the last segment begins that may have lost events of any stream.
    pub(super) fn new(lost_at: Option<u64>) -> Self {
        Self {
            asked: Marks::new(),
            count: 0,
            settled: 0,
            hashes: vec![(0, lost_at.is_none().then(|| link_hash(None)))],
            later_start: (None, 0),
            computed_from: 0,
            recent: VecDeque::new(),
            recent_from: lost_at.map_or(0, |lost| lost + 1),
        }
    }

    /// Takes another `start` from position `first` on. The chain is lost if its pieces since `start` are no longer known.
    pub(super) fn restart(&mut self, start: Option<u64>, first: u64, rounds: &Marks) {
        self.later_start = (start, first);
        let (start, mut link) = (start.unwrap_or(0), None);
        (self.count, self.computed_from) = (0, 0);
        for piece in self.recent.iter().filter(|piece| start <= piece.last_seq) {
            self.count += piece.events;
            link = Some(StreamLink::new(
                self.count,
                piece.last_seq,
                piece.last_ms,
                piece.root.unwrap_or_default(),
                link_hash(link.as_ref()),
            ));
        }
        self.settled = self.count;
        self.push(first, (self.recent_from <= start).then(|| link_hash(link.as_ref())), rounds);
    }

    /// The hash of the link at a mark, if it is known.
    pub(super) fn hash_at(&self, size: u64) -> Option<Hash> {
        self.hashes[..self.hashes.partition_point(|(from, _)| *from <= size)].last()?.1
    }

    /// Notes a digest that was checked, and gives the number of events that it is the first to cover.
    pub(super) fn cover(&mut self, link: Option<&StreamLink>) -> u64 {
        let covered = link.map_or(0, |link| link.count).saturating_sub(self.settled);
        self.settled += covered;
        covered
    }

    pub(super) fn is_lost(&self) -> bool {
        self.hash_at(u64::MAX).is_none()
    }

    /// Notes that events may be missing from this position on.
    pub(super) fn lose(&mut self, from: u64, rounds: &Marks) {
        (self.recent, self.recent_from) = (VecDeque::new(), from + 1);
        self.push(from, None, rounds);
    }

    /// Believes what a digest's link says of the stream before position `first`. The digest's mark and the `cuts` are of the
    /// segment that begins there.
    pub(super) fn resume(&mut self, first: u64, link: Option<&StreamLink>, cuts: &[Cut], rounds: &Marks) {
        let (count, hash) = match link {
            Some(link) if first <= link.last_seq => {
                let cut = cuts.iter().find(|cut| cut.last_seq == link.last_seq);
                (link.count.saturating_sub(cut.map_or(0, |cut| cut.events)), link.previous)
            }
            _ => (link.map_or(0, |link| link.count), link_hash(link)),
        };
        (self.count, self.settled) = (count, count);
        // A link within this segment has given the count before its piece, so any count of that piece would fit.
        self.computed_from = first + u64::from(link.is_some_and(|link| first <= link.last_seq));
        self.push(first, Some(hash), rounds);
    }

    /// Adds a piece: its cuts, of which the last is all of it.
    pub(super) fn extend(&mut self, cuts: &[Cut], rounds: &Marks) {
        if self.recent.len() == RECENT_PIECES_MAX
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_from = oldest.last_seq + 1;
        }
        self.recent.extend(cuts.last());
        let (before, Some(previous)) = (self.count, self.hash_at(u64::MAX)) else { return };
        for cut in cuts {
            self.count = before.saturating_add(cut.events);
            let link = StreamLink::new(
                self.count,
                cut.last_seq,
                cut.last_ms,
                cut.root.unwrap_or_default(),
                previous,
            );
            let link = if cut.root.is_some() { link } else { without_events(&link) };
            self.push(cut.last_seq + 1, Some(link_hash(Some(&link))), rounds);
        }
    }

    fn push(&mut self, from: u64, hash: Option<Hash>, rounds: &Marks) {
        let has_mark =
            |marks: &Marks, since: u64| marks.range(since..).next().is_some_and(|(at, _)| *at < from);
        self.hashes.pop_if(|(since, _)| !has_mark(rounds, *since) && !has_mark(&self.asked, *since));
        self.hashes.push((from, hash));
    }
}

/// What can still be checked of a link that cuts an expired piece: its count, its last position and the link before it.
pub(super) fn without_events(link: &StreamLink) -> StreamLink {
    StreamLink::new(link.count, link.last_seq, 0, Hash::default(), link.previous)
}
