//! One step of a walk along positions: lends the wanted records of a few hundred kilobytes to a visitor, from wherever
//! they are now. Watches and pages keep what they are lent; an export encodes it on the spot.

use std::ops::{ControlFlow, Range};

use base::{memory::Meter, sender::Sender};
use proof::{
    retention::Removed,
    stream_name::{StreamName, is_event, own_prefix},
};
use store::segment::{Caching, KeptBlocks, LentRecord, RecordWalk};
use types::{
    Op, Seq,
    error::{Error, Result},
    is_hidden_key,
};

use super::Reader;
use crate::read::OnRemoved;

/// Most records that one step looks at.
pub(super) const RECORDS_MAX: usize = 4_096;

/// A step ends behind this many bytes of keys and values, wanted or not.
pub(super) const BYTES_MAX: usize = 256 << 10;

/// Which records a walk is for.
#[derive(Clone, Copy, Debug)]
pub enum Wanted<'a> {
    /// Those whose keys begin with this. The ledger's own records only if the prefix is one of theirs.
    Prefix(&'a [u8]),
    /// The events of a stream.
    Stream(&'a StreamName),
}

impl<'a> Wanted<'a> {
    /// What all wanted keys begin with.
    #[must_use]
    pub fn prefix(self) -> &'a [u8] {
        match self {
            Self::Prefix(prefix) => prefix,
            Self::Stream(stream) => stream.prefix(),
        }
    }

    #[inline]
    pub(super) fn has(self, record: &LentRecord<'_>) -> bool {
        let LentRecord { seq, op, key, .. } = *record;
        match self {
            // A run of expired events is shown as its last one.
            Self::Prefix(prefix)
                if record.removed == Some(Removed::Expired)
                    && own_prefix(key, seq).is_some_and(|stream| prefix.starts_with(stream)) =>
            {
                true
            }
            Self::Prefix(prefix) => key.starts_with(prefix) && (!is_hidden_key(key) || is_hidden_key(prefix)),
            Self::Stream(stream) => op == Op::Put && stream.has_event(key, seq),
        }
    }
}

/// Is lent each wanted record. Not generic, so that the walk is compiled once and not for each caller.
type Visitor<'a> = &'a mut dyn FnMut(&LentRecord<'_>) -> ControlFlow<()>;

/// A step that is under way.
pub(super) struct Step<'a> {
    /// The positions that are still to be looked at.
    pub left: Range<Seq>,
    pub caching: Caching,
    pub has_found: bool,
    pub is_full: bool,
    on_removed: OnRemoved,
    /// Why the step has ended before a removed record.
    refusal: Option<Error>,
    records: usize,
    bytes: usize,
    visit: Visitor<'a>,
}

impl Step<'_> {
    /// Goes past a record, and shows it to the visitor if it is wanted.
    #[inline(always)]
    pub fn pass(&mut self, record: &LentRecord<'_>, mut is_wanted: bool) -> ControlFlow<()> {
        if let Some(removed) = record.removed.filter(|_| is_wanted) {
            match self.on_removed.shows(record.seq, removed) {
                Ok(shows) => is_wanted = shows,
                Err(error) => {
                    (self.refusal, self.is_full) = (Some(error), true);
                    return ControlFlow::Break(());
                }
            }
        }
        self.left.start = record.seq.plus(1);
        self.records += 1;
        self.bytes += record.key.len() + record.value.len();
        self.has_found |= is_wanted;
        self.is_full = (is_wanted && (self.visit)(record).is_break())
            || self.records >= RECORDS_MAX
            || self.bytes >= BYTES_MAX;
        if self.is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

impl Reader {
    /// Visits the first wanted records of `range`: some, or none while other records are passed. A record at which `visit`
    /// breaks is the last one. Returns where to go on, which is the start of `range` if nothing is written there yet.
    /// A caller that bypasses the cache brings the same `kept` to every step.
    ///
    /// # Errors
    /// [`Io`](types::error::Code::Io) and [`Corrupt`](types::error::Code::Corrupt) of a segment. What was visited is void.
    pub fn walk(
        &self,
        wanted: Wanted<'_>,
        range: Range<Seq>,
        caching: Caching,
        kept: &mut KeptBlocks,
        meter: Meter<'_>,
        mut visit: impl FnMut(&LentRecord<'_>) -> ControlFlow<()>,
    ) -> Result<Seq> {
        self.walk_with(wanted, range, caching, kept, meter, &mut visit)
    }

    fn walk_with(
        &self,
        wanted: Wanted<'_>,
        range: Range<Seq>,
        caching: Caching,
        kept: &mut KeptBlocks,
        meter: Meter<'_>,
        visit: Visitor<'_>,
    ) -> Result<Seq> {
        let count_max = range.end.0.saturating_sub(range.start.0).min(RECORDS_MAX as u64);
        let span = self.state.span(range.start, count_max as usize);
        let (start, on_removed) = (range.start, self.on_removed);
        let mut step = Step {
            left: range,
            on_removed,
            refusal: None,
            caching,
            has_found: false,
            is_full: false,
            records: 0,
            bytes: 0,
            visit,
        };
        if !span.is_empty() {
            let records = span.runs().iter().flat_map(|run| run.iter().map(move |record| (run, record)));
            for (run, (seq, timestamp_ms, op)) in records {
                let (key, value, share_value) = (op.key, op.value, &|| run.entry().slice_ref(op.value));
                let (op, ends_block) = (op.op, true);
                // A batch names the sender of all of a request's operations.
                let sender = Some(run.sender(seq)).filter(|name| !name.is_empty() && is_event(op, key, seq));
                let sender = sender.map_or(Sender::None, Sender::Name);
                let record = LentRecord {
                    seq,
                    op,
                    timestamp_ms,
                    key,
                    value,
                    share_value,
                    sender,
                    ends_block,
                    removed: None,
                };
                if step.pass(&record, wanted.has(&record)).is_break() {
                    break;
                }
            }
        } else if let Wanted::Stream(stream) = wanted {
            self.walk_sealed_events(stream, &mut step, kept, meter)?;
        } else if let Some(segment) = self.state.sealed().open_at(step.left.start)? {
            let walked = RecordWalk::step(&segment, caching, kept, |walk| {
                walk.metered(meter)
                    .lend_senders()
                    .lend_removed()
                    .visit(step.left.clone(), |record| step.pass(record, wanted.has(record)))
            });
            // What was read is handed over first; the next step begins at the block that is cold or damaged.
            if step.records == 0 {
                walked?;
            }
        }
        step.refusal.filter(|_| step.left.start == start).map_or(Ok(step.left.start), Err)
    }
}
