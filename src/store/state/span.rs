//! Consecutive records of a memtable, for the stages and readers that walk them. A span shares their entries' bytes.

use std::ops::Range;

use bytes::Bytes;
use types::{Seq, TimestampMs};

use super::{
    batch::{BatchView, OpView},
    prefetch::prefetch,
};

/// Records that are consecutive operations of one entry.
#[derive(Clone, Debug)]
pub struct SpanRun {
    /// The position of the first record.
    pub first_seq: Seq,
    /// The time of all records.
    pub timestamp_ms: TimestampMs,
    pub(super) view: BatchView,
    pub(super) ops: Range<u32>,
}

impl SpanRun {
    /// One past the position of the last record.
    #[must_use]
    pub fn end_seq(&self) -> Seq {
        self.first_seq.plus(self.ops.len() as u64)
    }

    /// The buffer that the values lie in.
    #[must_use]
    pub const fn entry(&self) -> &Bytes {
        self.view.buffer()
    }

    /// The prefix of their stream, if the records were sent as events.
    #[must_use]
    pub fn event_prefix(&self) -> Option<&[u8]> {
        self.view.event_prefix()
    }

    /// The positions and values. Unlike [`SpanRun::iter`], this builds no keys for events. It begins to load each value's start.
    pub fn values(&self) -> impl Iterator<Item = (Seq, &[u8])> {
        let ops = (self.first_seq.0..).zip(self.ops.clone());
        ops.map(|(seq, op)| {
            let value = self.view.stored_op(op as usize).value;
            value.first().into_iter().for_each(prefetch);
            (Seq(seq), value)
        })
    }

    /// Who sent the record at a position of this run, if the record is an event.
    #[must_use]
    #[inline]
    pub fn sender(&self, seq: Seq) -> &[u8] {
        self.view.sender(self.ops.start + (seq.0 - self.first_seq.0) as u32)
    }

    /// The records: position, time, operation.
    pub fn iter(&self) -> impl Iterator<Item = (Seq, TimestampMs, OpView<'_>)> {
        self.iter_from(self.first_seq)
    }

    /// The same without the records before `from`, which is not beyond the run's end.
    pub fn iter_from(&self, from: Seq) -> impl Iterator<Item = (Seq, TimestampMs, OpView<'_>)> {
        let skipped = from.0.saturating_sub(self.first_seq.0);
        let ops = (self.first_seq.0 + skipped..).zip(self.ops.start + skipped as u32..self.ops.end);
        ops.map(|(seq, op)| (Seq(seq), self.timestamp_ms, self.view.op(op as usize)))
    }
}

/// Records that follow each other.
#[derive(Clone, Debug, Default)]
pub struct Span {
    pub(super) first_seq: Seq,
    pub(super) runs: Vec<SpanRun>,
}

impl Span {
    /// How many records.
    #[must_use]
    pub fn len(&self) -> usize {
        self.runs.last().map_or(0, |last| (last.end_seq().0 - self.first_seq.0) as usize)
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// The records by entry. No run is empty.
    #[must_use]
    pub fn runs(&self) -> &[SpanRun] {
        &self.runs
    }

    /// The records: position, time, operation.
    pub fn iter(&self) -> impl Iterator<Item = (Seq, TimestampMs, OpView<'_>)> {
        self.iter_from(0)
    }

    /// The same without the first `n` records.
    pub fn iter_from(&self, n: usize) -> impl Iterator<Item = (Seq, TimestampMs, OpView<'_>)> {
        let from = self.first_seq.plus(n as u64);
        let runs = &self.runs[self.runs.partition_point(|run| run.end_seq() <= from)..];
        runs.iter().flat_map(move |run| run.iter_from(from))
    }
}

#[cfg(test)]
mod tests {
    use base::sim::SimIo;
    use proof::stream_name::StreamName;
    use proptest::{prelude::*, sample::Index};

    use super::*;
    use crate::state::{
        State, StateOptions,
        batch::{Batch, Condition, Draft, EventDraft},
        tests::sealed_on,
    };

    proptest! {
        /// A request has events of a stream, puts ("k"), or a put whose condition fails ("f").
        #[test]
        fn any_part_of_runs_and_single_records_reads_back(
            entries in prop::collection::vec(prop::collection::vec(("a|b|cc|k|f", 1usize..70, "ann|bob"), 1..5), 1..6),
            from: Index,
            count in 0usize..300,
            skipped: Index,
        ) {
            let state = State::open(sealed_on(&SimIo::new(1)), StateOptions::default()).unwrap();
            let mut expected = Vec::new();
            for requests in &entries {
                let mut batch = Batch::default();
                for (name, count, sender) in requests {
                    let stream: StreamName = name.parse().unwrap();
                    let (mut events, mut puts) = (EventDraft::new(&stream), Draft::new());
                    if name == "f" {
                        puts.put(b"absent", b"").unwrap();
                        puts.set_condition(Condition::Present);
                        batch.append(puts);
                        continue;
                    }
                    for _ in 0..*count {
                        let seq = Seq(expected.len() as u64);
                        let value = seq.to_string().into_bytes();
                        events.push(&value).unwrap();
                        puts.put(&value, &value).unwrap();
                        let key = if name == "k" { value.clone() } else { stream.key(seq) };
                        expected.push((seq, key, value, sender.as_bytes()));
                    }
                    let mut draft = if name == "k" { puts } else { events.finish() };
                    draft.set_sender(Some(sender.clone()));
                    batch.append(draft);
                }
                state.apply(&BatchView::open(batch.encode(1).unwrap()).unwrap()).unwrap();
            }
            let from = from.index(expected.len() + 1);
            let (span, part) = (state.span(Seq(from as u64), count), &expected[from..expected.len().min(from + count)]);
            let seen = span.runs().iter().flat_map(|run| {
                run.iter().zip(run.values()).map(|((_, _, op), (seq, value))| (seq, op.key.to_vec(), value.to_vec(), run.sender(seq)))
            });
            prop_assert_eq!(&seen.collect::<Vec<_>>()[..], part);
            let skipped = skipped.index(span.len() + 1);
            let rest = part[skipped..].iter().map(|(seq, key, ..)| (*seq, &key[..]));
            prop_assert!(span.iter_from(skipped).map(|(seq, _, op)| (seq, op.key)).eq(rest));
            for (seq, key, value, _) in &expected {
                let record = state.newest(key).unwrap().unwrap();
                prop_assert_eq!((record.seq, &record.key[..], &record.value[..]), (*seq, &key[..], &value[..]));
            }
        }
    }
}
