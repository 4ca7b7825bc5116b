//! Accounts for the positions at which a server shows no leaf. Pure: no I/O.
//!
//! ```text
//! a span        │ segment │ segment │ segment │      it begins at 0, or where a retention record says that a segment ends
//! its leaves     ··k····a··k·······k··a··k·           k: a key, a: a kept event, ·: missing
//! by digests     logs has 22 events here              so 22 are missing, less those that show among the leaves
//! ```
//!
//! Every counted event is either shown or missing. So if the missing positions are no more than the counted events that are not shown,
//! none of them is anything else. Whether those events could expire is for [`RemovalCheck`] to say. It goes by the time in their last
//! link, so no record before that may be later.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Range, RangeInclusive},
};

use proof::{
    Hash, ProofError,
    checkpoint::Checkpoint,
    frontier::Frontier,
    inclusion::verify_inclusion,
    leaf::Leaf,
    retention::RemovalCheck,
    stream::{Digest, StreamLink, check::Place, link_hash},
    stream_name::{StreamName, seq_digits},
};
use serde::{Deserialize, Deserializer, de};
use types::{Op, TimestampMs, time::Iso};

use super::{Distrust, answers::leaf};

/// What every verdict takes on trust if it counts missing records as expired events.
pub const DIGESTS_ARE_TRUE: &str = "that the operator's digests are correct; a forged digest could disguise a deleted record as an expired event";

/// `GET /api/v1/proofs/leaves?from=&to=`
#[derive(Debug, Deserialize)]
pub struct LeavesAnswer {
    /// Of the tree before the first position.
    #[serde(deserialize_with = "frontier")]
    pub frontier: Frontier,
    /// For the first positions of the range.
    pub leaves: Vec<Remnant>,
}

/// What a server shows of the next positions.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(untagged)]
pub enum Remnant {
    /// A kept record.
    Leaf(#[serde(deserialize_with = "leaf")] Leaf),
    /// Records that are said to be expired events.
    Gap {
        /// They are 2 to this power.
        level: u8,
        /// The root of their subtree.
        root: Hash,
    },
}

impl Remnant {
    /// How many positions it stands for.
    #[must_use]
    pub const fn positions(&self) -> u64 {
        match self {
            Self::Leaf(_) => 1,
            Self::Gap { level, .. } => 2u64.saturating_pow(*level as u32),
        }
    }

    /// Adds it to a tree that ends at `end` or before; false if it has no place there.
    #[must_use]
    pub fn append_to(&self, tree: &mut Frontier, end: u64) -> bool {
        let (at, positions) = (tree.size(), self.positions());
        let fits = at.is_multiple_of(positions) && positions <= end.saturating_sub(at);
        match self {
            Self::Leaf(leaf) if fits && leaf.seq.0 == at => tree.append(leaf.hash()),
            Self::Gap { level, root } if fits && *level < 63 => tree.append_subtree(*level, *root),
            _ => return false,
        }
        true
    }
}

fn frontier<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Frontier, D::Error> {
    let bytes = hex::decode(String::deserialize(deserializer)?).map_err(de::Error::custom)?;
    Frontier::decode(&bytes).map_err(de::Error::custom)
}

/// `GET /api/v1/proofs/expired?from=&to=&size=`
#[derive(Debug, Deserialize)]
pub struct ExpiredAnswer {
    /// By name.
    pub streams: Vec<ExpiredStream>,
    /// Whether others follow.
    pub more: bool,
}

/// The first and the last expired piece of a stream in a span.
#[derive(Debug, Deserialize)]
pub struct ExpiredStream {
    /// Its name.
    #[serde(deserialize_with = "name")]
    pub stream: StreamName,
    first: LinkedPiece,
    last: LinkedPiece,
}

fn name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<StreamName, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
}

#[derive(Debug, Deserialize)]
struct LinkedPiece {
    before: Option<StreamLink>,
    /// The piece's own comes first.
    links: Vec<StreamLink>,
    digest: String,
    #[serde(deserialize_with = "leaf")]
    leaf: Leaf,
    siblings: Vec<Hash>,
}

impl LinkedPiece {
    /// The piece's link and the position from which links count, if a digest under `checkpoint` vouches for them.
    fn open(&self, stream: &StreamName, checkpoint: &Checkpoint) -> Result<(StreamLink, u64), ProofError> {
        let (leaf, value) = (&self.leaf, self.digest.as_bytes());
        verify_inclusion(&leaf.hash(), leaf.seq.0, checkpoint.size(), &self.siblings, checkpoint.root())?;
        let digest = Digest::decode(value)?;
        if digest.stream != stream.as_str() || !leaf.commits_to(&digest.key(), Some(value)) {
            return Err(ProofError::Refused(
                "invalid proof: the digest's proof is for a different record".to_owned(),
            ));
        }
        let follows = |link: &StreamLink, previous| link.previous == link_hash(previous);
        let previous = [self.before.as_ref()].into_iter().chain(self.links.iter().map(Some));
        let last = self.links.last();
        let is_chain = self.links.iter().zip(previous).all(|(link, previous)| follows(link, previous))
            && digest.link.is_some_and(|link| Some(&link) == last || follows(&link, last));
        let own = self.links.first().filter(|_| is_chain);
        let own =
            own.ok_or_else(|| ProofError::Refused("the hash chain does not match the digest".to_owned()))?;
        Ok((*own, digest.start))
    }
}

/// A stream's events in a span, up to its last expired one.
#[derive(Debug)]
struct Counted {
    /// Where the digests count them. It begins behind the piece before, which may end before the span.
    positions: RangeInclusive<u64>,
    last: Place,
    /// The newer of the two digests.
    digest: Place,
    not_shown: u64,
}

/// Why the missing positions of a span may be something else than expired events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mismatch {
    /// The numbers differ, as they also do if events expire meanwhile.
    Count(String),
    /// What the ledger has signed rules a count out.
    Lasting(String),
}

/// Compares the missing positions of a span with the events that digests count there.
///
/// Add all streams first, and then every position of the span. The caller proves the leaves and gaps.
#[derive(Debug)]
pub struct Span {
    positions: Range<u64>,
    streams: BTreeMap<StreamName, Counted>,
    missing: u64,
    /// The time and position of each stream's last counted event, until a later record is shown.
    ends: BTreeSet<(TimestampMs, u64)>,
    /// The last record that was shown, here or before.
    last_shown: Option<Place>,
    /// The position of each stream's last event that was shown with its key, here or before.
    last_events: BTreeMap<StreamName, u64>,
    /// A stream whose digests begin anew in the span, and where.
    restarted: Option<(StreamName, u64)>,
    contradiction: Option<String>,
}

impl Span {
    /// A segment has to begin at the first position, or a piece could bring events from before the span. [`Span::follow`] checks that.
    #[must_use]
    pub const fn new(positions: Range<u64>) -> Self {
        Self {
            positions,
            streams: BTreeMap::new(),
            missing: 0,
            ends: BTreeSet::new(),
            last_shown: None,
            last_events: BTreeMap::new(),
            restarted: None,
            contradiction: None,
        }
    }

    /// Its positions.
    #[must_use]
    pub fn positions(&self) -> Range<u64> {
        self.positions.clone()
    }

    /// How many of them were missing so far.
    #[must_use]
    pub const fn missing(&self) -> u64 {
        self.missing
    }

    /// The streams that have expired events in it.
    pub fn streams(&self) -> impl Iterator<Item = &StreamName> {
        self.streams.keys()
    }

    /// Counts a stream's events. Pieces that reach beyond the span, or are of two chains, count for nothing.
    ///
    /// # Errors
    /// [`Distrust`] for a proof that does not hold.
    pub fn add_stream(&mut self, expired: &ExpiredStream, checkpoint: &Checkpoint) -> Result<(), Distrust> {
        let ExpiredStream { stream, first, last } = expired;
        let open = |piece: &LinkedPiece| {
            piece
                .open(stream, checkpoint)
                .map_err(|why| Distrust(format!("the expired events of {stream}: {why}")))
        };
        let ((first_link, start), (last_link, last_start)) = (open(first)?, open(last)?);
        let is_within = |link: &StreamLink| self.positions.contains(&link.last_seq);
        if start != last_start {
            self.restarted = Some((stream.clone(), last_start));
        } else if is_within(&first_link) && is_within(&last_link) {
            let behind = first.before.map_or(0, |link| link.last_seq.saturating_add(1));
            self.ends.insert((last_link.last_ms, last_link.last_seq));
            let counted = Counted {
                positions: start.max(behind.min(self.positions.start))..=last_link.last_seq,
                last: Place { seq: last_link.last_seq, ms: last_link.last_ms },
                digest: Place::of(if first.leaf.seq < last.leaf.seq { &last.leaf } else { &first.leaf }),
                not_shown: last_link.count.saturating_sub(first.before.map_or(0, |link| link.count)),
            };
            self.streams.insert(stream.clone(), counted);
        }
        Ok(())
    }

    /// Goes on from the span before, all of whose records were [added with their keys](Self::add_record).
    pub fn follow(&mut self, earlier: Self) {
        let overlap = self.streams.iter().find_map(|(stream, counted)| {
            let seq = earlier.last_events.get(stream).filter(|seq| counted.positions.contains(seq))?;
            Some(format!(
                "the expiry cutoff at position {} is not at a segment boundary: the event of {stream} at position {seq} \
                 is counted after the cutoff",
                self.positions.start
            ))
        });
        self.contradiction = self.contradiction.take().or(overlap);
        self.last_events = earlier.last_events;
        if let Some(last) = earlier.last_shown {
            self.add_earlier(last);
        }
    }

    /// Adds the time of a record that the caller has seen before. It may be in the span, and missing by now.
    pub fn add_earlier(&mut self, Place { seq, ms }: Place) {
        if let Some((last_ms, last)) = self.ends.range(..(ms, 0)).find(|(_, last)| seq <= *last) {
            self.contradiction.get_or_insert_with(|| {
                format!(
                    "timestamps out of order: the expired event at position {last} is said to have arrived at {}, but record {seq} has the timestamp {}",
                    Iso(*last_ms),
                    Iso(ms)
                )
            });
        }
        self.last_shown = Some(Place { seq, ms });
    }

    fn add_time(&mut self, leaf: &Leaf) {
        self.add_earlier(Place::of(leaf));
        // Those lie behind, or have been objected to.
        while self.ends.first().is_some_and(|(ms, _)| *ms < leaf.timestamp_ms) {
            self.ends.pop_first();
        }
    }

    /// Tells `check` which events need a policy. Their number is known only at the end: see [`Span::missing`].
    pub fn demand(&self, check: &mut RemovalCheck) {
        for (stream, counted) in &self.streams {
            check.add_expired(stream, counted.last, 0);
            check.rest_on(counted.digest);
        }
    }

    /// Adds positions without a leaf.
    pub const fn add_gap(&mut self, positions: u64) {
        self.missing += positions;
    }

    /// Adds a record whose key is known.
    pub fn add_record(&mut self, leaf: &Leaf, key: &[u8]) {
        let stream =
            StreamName::of_key(key).filter(|stream| leaf.op == Op::Put && stream.has_event(key, leaf.seq));
        self.add_time(leaf);
        let Some(stream) = stream else { return };
        if let Some(counted) = self.streams.get_mut(&stream)
            && counted.positions.contains(&leaf.seq.0)
        {
            counted.not_shown = counted.not_shown.saturating_sub(1);
        }
        self.last_events.insert(stream, leaf.seq.0);
    }

    /// Adds a record by its leaf alone. That takes a hash for each stream: a server that has kept an expired event could otherwise
    /// show that, and hide another record in its place.
    pub fn add_leaf(&mut self, leaf: &Leaf) {
        self.add_time(leaf);
        let (digits, mut key) = (seq_digits(leaf.seq), Vec::new());
        let is_of = |(stream, counted): &(&StreamName, &mut Counted)| {
            key.clear();
            key.extend_from_slice(stream.prefix());
            key.extend_from_slice(&digits);
            leaf.op == Op::Put && counted.positions.contains(&leaf.seq.0) && Hash::of(&key) == leaf.key_commit
        };
        if let Some((_, counted)) = self.streams.iter_mut().find(is_of) {
            counted.not_shown = counted.not_shown.saturating_sub(1);
        }
    }

    /// Why the missing positions may be something else than the counted events.
    #[must_use]
    pub fn mismatch(&self) -> Option<Mismatch> {
        let expected = self.streams.values().fold(0u64, |sum, counted| sum.saturating_add(counted.not_shown));
        let (Range { start, end }, missing) = (&self.positions, self.missing);
        if missing == expected {
            return self.contradiction.clone().filter(|_| missing > 0).map(Mismatch::Lasting);
        }
        let counts = format!(
            "{missing} records from position {start} to {end} are missing, but digests account for {expected} expired \
             events there"
        );
        Some(match &self.restarted {
            None => Mismatch::Count(counts),
            Some((stream, at)) => Mismatch::Lasting(format!(
                "{counts}. The digests of {stream} restart at position {at}, which happens after events are lost, so \
                 retrying will not help. Only a backup made before the expiry can show what the records were"
            )),
        })
    }
}

#[cfg(test)]
mod tests {
    use proof::{inclusion::inclusion_proof, memory::MemoryTree, tree::root};
    use types::Seq;

    use super::*;

    /// Two segments of five records, with a key at 2 and 7 and events of `logs` elsewhere. The digest is record 10.
    struct Log {
        leaves: Vec<Leaf>,
        links: [StreamLink; 2],
        digest: String,
        tree: MemoryTree,
    }

    fn logs() -> StreamName {
        "logs".parse().unwrap()
    }

    impl Log {
        fn new() -> Self {
            let key = |seq: u64| if seq % 5 == 2 { b"door".to_vec() } else { logs().key(Seq(seq)) };
            let mut leaves =
                Vec::from_iter((0..10).map(|seq| Leaf::of(Op::Put, Seq(seq), seq, &key(seq), b"v")));
            let first = StreamLink::new(4, 4, 4, Hash::of(b"1"), link_hash(None));
            let links = [first, StreamLink::new(8, 9, 9, Hash::of(b"2"), link_hash(Some(&first)))];
            let mut digest = Digest::default().of_stream("logs".to_owned(), Some(links[1]));
            digest.size = 10;
            leaves.push(Leaf::of(Op::Put, Seq(10), 10, &digest.key(), digest.encode().as_bytes()));
            let tree = leaves.iter().map(Leaf::hash).collect();
            Self { leaves, links, digest: digest.encode(), tree }
        }

        fn piece(&self, number: usize) -> LinkedPiece {
            LinkedPiece {
                before: self.links[..number].last().copied(),
                links: vec![self.links[number]],
                digest: self.digest.clone(),
                leaf: self.leaves[10],
                siblings: inclusion_proof(&self.tree, 10, 11).unwrap(),
            }
        }

        /// Whether a span is accounted for if the server shows these of its leaves.
        fn accounts(
            &self,
            positions: Range<u64>,
            pieces: [LinkedPiece; 2],
            shown: &[u64],
        ) -> Result<bool, Distrust> {
            let checkpoint = Checkpoint::new("log", 11, root(&self.tree, 11).unwrap()).unwrap();
            let ([first, last], mut span) = (pieces, Span::new(positions.clone()));
            span.add_stream(&ExpiredStream { stream: logs(), first, last }, &checkpoint)?;
            for seq in positions {
                if shown.contains(&seq) { span.add_leaf(&self.leaves[seq as usize]) } else { span.add_gap(1) }
            }
            Ok(span.mismatch().is_none())
        }
    }

    #[test]
    fn only_counted_events_may_be_missing() {
        let log = Log::new();
        for (positions, pieces, shown, is_accounted) in [
            (0..10, [0, 1], &[2, 7][..], true),
            (5..10, [1, 1], &[7], true),
            // The first segment is not rewritten yet.
            (0..10, [0, 1], &[0, 1, 2, 3, 4, 7], true),
            (0..10, [0, 1], &[2], false),
            // An event is shown, so that a key can hide in its place.
            (0..10, [0, 1], &[2, 8], false),
            // Events from before the span, or behind it, are to pay for the key.
            (5..10, [0, 1], &[5, 6], false),
            (0..5, [0, 1], &[], false),
            (0..10, [1, 0], &[2, 7], false),
        ] {
            let found = log.accounts(positions.clone(), pieces.map(|number| log.piece(number)), shown);
            assert_eq!(found, Ok(is_accounted), "{positions:?} {pieces:?} {shown:?}");
        }
    }

    #[test]
    fn a_count_needs_a_digest_in_the_tree() {
        let log = Log::new();
        let forgeries: [fn(&mut LinkedPiece); 6] = [
            |piece| piece.before = None,
            |piece| piece.links[0].count += 1,
            |piece| piece.links.clear(),
            |piece| piece.digest.push(' '),
            |piece| piece.leaf.timestamp_ms += 1,
            |piece| piece.siblings.clear(),
        ];
        for (number, forge) in forgeries.into_iter().enumerate() {
            let mut forged = log.piece(1);
            forge(&mut forged);
            assert!(log.accounts(5..10, [forged, log.piece(1)], &[7]).is_err(), "forgery {number}");
        }
    }

    impl Log {
        /// A span with the events of this piece alone.
        fn span(&self, positions: Range<u64>, number: usize) -> Span {
            let checkpoint = Checkpoint::new("log", 11, root(&self.tree, 11).unwrap()).unwrap();
            let expired =
                ExpiredStream { stream: logs(), first: self.piece(number), last: self.piece(number) };
            let mut span = Span::new(positions);
            span.add_stream(&expired, &checkpoint).unwrap();
            span
        }
    }

    #[track_caller]
    fn assert_lasting(span: &Span, part: &str) {
        let found = span.mismatch();
        assert!(matches!(&found, Some(Mismatch::Lasting(why)) if why.contains(part)), "{found:?}");
    }

    #[test]
    fn no_expired_event_is_older_than_a_record_before_it() {
        let log = Log::new();
        let judge = |seen: Place, shown_ms| {
            let mut span = log.span(5..10, 1);
            span.add_earlier(seen);
            span.add_leaf(&Leaf { timestamp_ms: shown_ms, ..log.leaves[7] });
            span.add_gap(4);
            span
        };
        assert_eq!(judge(Place { seq: 4, ms: 9 }, 9).mismatch(), None);
        assert_eq!(judge(Place { seq: 10, ms: 10 }, 7).mismatch(), None);
        assert_lasting(&judge(Place { seq: 4, ms: 4 }, 10), "but record 7");
        assert_lasting(&judge(Place { seq: 4, ms: 10 }, 7), "but record 4");
    }

    #[test]
    fn an_event_before_a_horizon_does_not_pay_for_a_record_behind_it() {
        let log = Log::new();
        let behind = |horizon: u64| {
            let (mut earlier, mut span) = (Span::new(0..horizon), log.span(horizon..10, 1));
            earlier.add_record(&log.leaves[horizon as usize - 1], &logs().key(Seq(horizon - 1)));
            span.follow(earlier);
            span.add_gap(4);
            span
        };
        assert_eq!(behind(5).mismatch(), None);
        assert_lasting(&behind(6), "not at a segment boundary");
    }

    #[test]
    fn digests_that_begin_anew_are_named_as_the_reason() {
        let mut log = Log::new();
        let mut digest = Digest::decode(log.digest.as_bytes()).unwrap();
        digest.start = 5;
        log.leaves.push(Leaf::of(Op::Put, Seq(11), 11, &digest.key(), digest.encode().as_bytes()));
        log.tree = log.leaves.iter().map(Leaf::hash).collect();
        let siblings = |seq| inclusion_proof(&log.tree, seq, 12).unwrap();
        let first = LinkedPiece { siblings: siblings(10), ..log.piece(0) };
        let last = LinkedPiece {
            digest: digest.encode(),
            leaf: log.leaves[11],
            siblings: siblings(11),
            ..log.piece(1)
        };
        let checkpoint = Checkpoint::new("log", 12, root(&log.tree, 12).unwrap()).unwrap();
        let mut span = Span::new(0..10);
        span.add_stream(&ExpiredStream { stream: logs(), first, last }, &checkpoint).unwrap();
        span.add_gap(8);
        assert_lasting(&span, "restart at position 5");
    }

    #[test]
    fn a_gap_has_its_place() {
        let gap = |level| Remnant::Gap { level, root: Hash::default() };
        let mut tree = Frontier::default();
        for (level, fits) in
            [(255, false), (64, false), (4, false), (1, true), (2, false), (1, true), (2, true), (0, false)]
        {
            assert_eq!(gap(level).append_to(&mut tree, 8), fits, "level {level} at {}", tree.size());
        }
        assert!(!gap(200).append_to(&mut Frontier::default(), u64::MAX));
    }
}
