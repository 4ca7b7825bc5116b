//! What one verified segment holds for the check of digests. Its events are read again only if it has a mark.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{ControlFlow, Range},
};

use proof::{
    Hash,
    link::Link,
    stream::{Pages, root_of},
    stream_name::{StreamName, is_event, own_prefix, seq_in_key},
};
use store::segment::{Caching, LentRecord, RecordWalk, Segment};
use types::{ASKED_KEY, DIGEST_KEY_PREFIX, Op, ROUND_KEY, Record, Seq, TimestampMs, error::Result};

/// A piece, or its events before a mark.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cut {
    pub events: u64,
    pub last_seq: u64,
    pub last_ms: TimestampMs,
    /// None for a part of an expired piece, whose time is not known either.
    pub root: Option<Hash>,
}

/// How much of a segment is here.
#[derive(Debug, Default)]
pub(super) enum Contents {
    #[default]
    Whole,
    /// A stub, which has the names of its streams.
    Cold(Vec<StreamName>),
    Salvaged,
}

/// The findings in one segment. Only a whole one has records and pieces.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub positions: Range<u64>,
    pub first_ms: TimestampMs,
    pub last_ms: TimestampMs,
    pub contents: Contents,
    pub may_have_pieces: bool,
    /// The last event of a segment without pieces.
    pub last_keyed_event: Option<u64>,
    /// How many events it has, with or without pieces.
    pub events: u64,
    /// Position, stream and time. A round's mark has no stream.
    pub marks: Vec<(u64, Option<StreamName>, TimestampMs)>,
    /// The times of restores, by position.
    pub restores: BTreeMap<u64, TimestampMs>,
    pub digests: Vec<Record>,
    /// Each stream's cuts at marks, in order, and then its piece.
    pub pieces: BTreeMap<StreamName, Vec<Cut>>,
}

impl Found {
    pub(super) fn of(segment: &Segment) -> Result<Self> {
        let summary = segment.summary();
        let mut found = Self {
            positions: summary.head.first_seq.0..summary.end_seq.0,
            first_ms: summary.first_timestamp_ms,
            last_ms: summary.last_timestamp_ms,
            may_have_pieces: segment.has_streams() || segment.is_salvaged(),
            ..Self::default()
        };
        if segment.is_salvaged() {
            found.contents = Contents::Salvaged;
        } else if segment.stub().is_some() {
            let names = segment.stream_parts().map(|part| Ok(StreamName::of_prefix(&part?.prefix)));
            found.contents = Contents::Cold(names.filter_map(Result::transpose).collect::<Result<_>>()?);
        } else {
            found.read_records(segment)?;
            found.read_pieces(segment)?;
            if !segment.has_streams() {
                (found.events, found.last_keyed_event) = keyed_events(segment)?;
            }
        }
        Ok(found)
    }

    fn read_records(&mut self, segment: &Segment) -> Result<()> {
        for Record { seq, key, timestamp_ms, .. } in records_below(segment, ROUND_KEY)? {
            self.marks.extend((key == ROUND_KEY).then_some((seq.0, None, timestamp_ms)));
        }
        for Record { seq, key, value, timestamp_ms, .. } in records_below(segment, ASKED_KEY)? {
            let stream = str::from_utf8(&value).ok().and_then(|name| name.parse().ok());
            self.marks.extend((key == ASKED_KEY && stream.is_some()).then_some((
                seq.0,
                stream,
                timestamp_ms,
            )));
        }
        let restores = records_below(segment, &Link::key_prefix())?;
        self.restores = restores.iter().map(|link| (link.seq.0, link.timestamp_ms)).collect();
        self.digests = records_below(segment, DIGEST_KEY_PREFIX)?;
        Ok(())
    }

    fn read_pieces(&mut self, segment: &Segment) -> Result<()> {
        let mut next = segment.first_stream_from(b"")?;
        let mut cuts = if next.is_some() { self.cuts(segment)? } else { BTreeMap::new() };
        while let Some(first) = next {
            let pieces = segment.pieces_from(&first)?;
            next = segment.stream_after(pieces.last().map_or(&first, |(part, _)| part))?;
            for (part, hashes) in pieces {
                let Some(stream) = StreamName::of_prefix(&part.prefix) else { continue };
                let (events, last_seq, last_ms) = (part.events.into(), part.last.0, part.last_timestamp_ms);
                let mut cuts = cuts.remove(&part.prefix[..]).map_or(Vec::new(), Hashing::finish);
                cuts.pop_if(|cut| cut.root.is_none() && cut.last_seq == last_seq);
                cuts.push(Cut { events, last_seq, last_ms, root: Some(hashes.root) });
                self.events += events;
                self.pieces.insert(stream, cuts);
            }
        }
        Ok(())
    }

    /// Hashes the events before the last mark, of the streams that a mark is for.
    fn cuts(&self, segment: &Segment) -> Result<BTreeMap<Vec<u8>, Hashing>> {
        let asked: BTreeSet<_> = self.marks.iter().filter_map(|(_, stream, _)| stream.as_ref()).collect();
        let mut pieces: BTreeMap<_, _> =
            asked.into_iter().map(|stream| (stream.prefix().to_vec(), Hashing::default())).collect();
        let has_round = self.marks.iter().any(|(_, stream, _)| stream.is_none());
        let end = self.marks.iter().map(|(seq, ..)| Seq(*seq)).max().unwrap_or_default();
        let (mut walk, mut next) = (RecordWalk::new(segment, Caching::Bypass), Seq(self.positions.start));
        walk.lend_removed();
        let (mut last_round, mut passed) = (0, next.0);
        while next < end {
            let (stripe, senders) = (segment.stripe_around(next)?, segment.stripe_senders(next)?);
            walk.visit(next..stripe.end.min(end), |record| {
                // A run of expired events is shown once.
                let events = record.seq.0 + 1 - std::mem::replace(&mut passed, record.seq.0 + 1);
                if record.key == ROUND_KEY {
                    last_round = record.seq.0;
                } else if record.key == ASKED_KEY {
                    pieces.entry([record.value, b"/"].concat()).and_modify(|piece| piece.is_asked = true);
                } else if let Some(prefix) =
                    own_prefix(record.key, record.seq).filter(|_| record.op == Op::Put)
                {
                    if has_round && !pieces.contains_key(prefix) {
                        pieces.insert(prefix.to_vec(), Hashing::default());
                    }
                    if let Some(piece) = pieces.get_mut(prefix) {
                        piece.push(record, events, senders.of(record.seq), last_round);
                    }
                }
                ControlFlow::Continue(())
            })?;
            next = stripe.end;
        }
        Ok(pieces)
    }
}

/// A piece while its events are hashed. It is cut only when an event follows a mark, so a mark costs nothing for idle streams.
#[derive(Default)]
struct Hashing {
    pages: Pages,
    events: u64,
    last_seq: u64,
    last_ms: TimestampMs,
    /// Whether a mark for this stream alone follows the last event.
    is_asked: bool,
    has_expired: bool,
    cuts: Vec<Cut>,
}

impl Hashing {
    fn push(&mut self, event: &LentRecord<'_>, events: u64, sender: &[u8], last_round: u64) {
        if self.is_asked || self.last_seq < last_round {
            self.cut();
        }
        match event.leaf() {
            Some(leaf) => self.pages.push(sender, &leaf.hash()),
            None => self.has_expired = true,
        }
        self.events += events;
        (self.last_seq, self.last_ms, self.is_asked) = (event.seq.0, event.timestamp_ms, false);
    }

    fn cut(&mut self) {
        let Self { events, last_seq, last_ms, .. } = *self;
        if events > 0 {
            self.cuts.push(Cut {
                events,
                last_seq,
                last_ms,
                root: (!self.has_expired).then(|| root_of(&self.pages.clone().finish())),
            });
        }
    }

    fn finish(mut self) -> Vec<Cut> {
        self.cut();
        self.cuts
    }
}

/// The number of events in a segment's key table, and the position of the last.
fn keyed_events(segment: &Segment) -> Result<(u64, Option<u64>)> {
    let (first, mut count, mut last) = (segment.summary().head.first_seq, 0, None);
    for entry in segment.keys_from_with(b"", Caching::Bypass)? {
        let entry = entry?;
        let Some(seq) = seq_in_key(&entry.key).filter(|seq| (first..=entry.newest.seq).contains(seq)) else {
            continue;
        };
        let own = match entry.newest.seq == seq {
            true => Some(entry.newest),
            false => segment.versions(&entry.key, seq.plus(1)).next().transpose()?,
        };
        if own.is_some_and(|own| is_event(own.op, &entry.key, own.seq)) {
            (count, last) = (count + 1, last.max(Some(seq.0)));
        }
    }
    Ok((count, last))
}

/// All records whose keys begin with `prefix`, by position.
pub(crate) fn records_below(segment: &Segment, prefix: &[u8]) -> Result<Vec<Record>> {
    let mut positions = Vec::new();
    for entry in segment.keys_from(prefix)? {
        let key = entry?.key;
        if !key.starts_with(prefix) {
            break;
        }
        for version in segment.versions(&key, Seq(u64::MAX)) {
            positions.push(version?.seq);
        }
    }
    positions.sort_unstable();
    positions.into_iter().map(|seq| Ok(segment.record(seq)?.record)).collect()
}
