//! The `Runs` of a stripe: which of its positions are keyed records, and which are events of which stream. Pure: no I/O.
//!
//! ```text
//! | keyed records before | keyless events before | runs | streams[] | counts[] |        LEB128
//! ```
//!
//! Runs are in position order. A stream is its row in the segment's `Streams`, from 1; 0 stands for keyed records. The block
//! stays in a stub, so that apply decides a condition on an event's key without the archive.

use std::ops::Range;

use super::{put_varint, take_varint, take_varints};

/// Consecutive positions that are all keyed records, or all keyless events of one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The number of the first one within the segment.
    pub first: u32,
    pub count: u32,
    /// [`Run::KEYED`], or the stream's number.
    pub stream: u32,
    /// The first one's ordinal.
    pub ordinal: u32,
}

impl Run {
    pub const KEYED: u32 = 0;

    pub const fn is_keyed(&self) -> bool {
        self.stream == Self::KEYED
    }

    pub const fn end(&self) -> u32 {
        self.first + self.count
    }

    pub const fn ordinals(&self) -> Range<u32> {
        self.ordinal..self.ordinal + self.count
    }

    /// The part of the run within `numbers`, which overlap it.
    pub fn within(self, numbers: &Range<u32>) -> Self {
        let (first, end) = (self.first.max(numbers.start), self.end().min(numbers.end));
        Self { first, count: end - first, ordinal: self.ordinal + (first - self.first), ..self }
    }
}

/// The block for runs of (stream, count).
pub(super) fn encode(keyed_before: u32, events_before: u32, runs: &[(u32, u32)]) -> Vec<u8> {
    let mut out = Vec::new();
    for number in [keyed_before, events_before, runs.len() as u32] {
        put_varint(&mut out, number);
    }
    runs.iter().for_each(|(stream, _)| put_varint(&mut out, *stream));
    runs.iter().for_each(|(_, count)| put_varint(&mut out, *count));
    out
}

/// The runs of a stripe, checked and expanded.
#[derive(Debug)]
pub struct Stripe {
    /// The numbers of its records within the segment.
    pub numbers: Range<u32>,
    runs: Box<[Run]>,
    /// Places in `runs`, by stream and then position.
    by_stream: Box<[u32]>,
}

impl Stripe {
    /// Reads the block of the stripe with these records.
    pub fn decode(block: &[u8], numbers: Range<u32>) -> Result<Self, &'static str> {
        Self::read(block, numbers).ok_or("the runs of a stripe do not cover its records")
    }

    fn read(mut block: &[u8], numbers: Range<u32>) -> Option<Self> {
        let rest = &mut block;
        let (mut keyed, mut events): (u32, u32) = (take_varint(rest)?, take_varint(rest)?);
        let count = take_varint(rest)?;
        let (streams, counts) = (take_varints(rest, count)?, take_varints::<u32>(rest, count)?);
        let (mut runs, mut first) = (Vec::with_capacity(count), numbers.start);
        for (stream, count) in streams.into_iter().zip(counts) {
            runs.push(Run { first, count, stream, ordinal: 0 });
            first = first.checked_add(count).filter(|_| count > 0)?;
        }
        if !rest.is_empty() || first != numbers.end || keyed.checked_add(events) != Some(numbers.start) {
            return None;
        }
        let mut by_stream: Vec<u32> = (0..count as u32).collect();
        by_stream.sort_by_key(|at| runs[*at as usize].stream);
        for at in &by_stream {
            let run = &mut runs[*at as usize];
            let next = if run.is_keyed() { &mut keyed } else { &mut events };
            run.ordinal = *next;
            *next += run.count;
        }
        Some(Self { numbers, runs: runs.into(), by_stream: by_stream.into() })
    }

    /// The run that holds a record of this stripe.
    pub fn run_at(&self, number: u32) -> Run {
        self.runs[self.runs.partition_point(|run| run.end() <= number)]
    }

    /// The parts of all runs within `numbers`, in position order.
    pub fn runs(&self, numbers: Range<u32>) -> impl Iterator<Item = Run> {
        let runs = &self.runs[self.runs.partition_point(|run| run.end() <= numbers.start)..];
        let end = numbers.end;
        runs.iter().take_while(move |run| run.first < end).map(move |run| run.within(&numbers))
    }

    /// As [`Stripe::runs`], of one stream.
    pub fn runs_of(&self, stream: u32, numbers: Range<u32>) -> impl Iterator<Item = Run> {
        let run = |at: &u32| self.runs[*at as usize];
        let from =
            self.by_stream.partition_point(|at| (run(at).stream, run(at).end()) <= (stream, numbers.start));
        let end = numbers.end;
        let runs = self.by_stream[from..].iter().map(run);
        runs.take_while(move |run| run.stream == stream && run.first < end)
            .map(move |run| run.within(&numbers))
    }

    pub fn memory_bytes(&self) -> usize {
        size_of_val(&*self.runs) + size_of_val(&*self.by_stream)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn ordinals_count_keyed_records_by_position_and_events_by_stream(
            runs in prop::collection::vec((0u32..4, 1u32..5), 1..30), keyed in 0u32..300, events in 0u32..300,
        ) {
            let streams: Vec<u32> = runs.iter().flat_map(|(stream, count)| vec![*stream; *count as usize]).collect();
            let numbers = keyed + events..keyed + events + streams.len() as u32;
            let block = encode(keyed, events, &runs);
            prop_assert!(Stripe::decode(&block, numbers.start..numbers.end + 1).is_err());
            let stripe = Stripe::decode(&block, numbers.clone()).unwrap();
            let all: Vec<(u32, u32)> = streams.iter().copied().zip(numbers.clone()).collect();
            for &(stream, number) in &all {
                let before = all.iter().filter(|other| (other.0 == 0) == (stream == 0) && **other < (stream, number));
                let ordinal = before.count() as u32 + if stream == 0 { keyed } else { events };
                let expected = Run { first: number, count: 1, stream, ordinal };
                prop_assert_eq!(stripe.run_at(number).within(&(number..number + 1)), expected);
                prop_assert_eq!(stripe.runs_of(stream, number..number + 1).collect::<Vec<_>>(), [expected]);
                prop_assert_eq!(stripe.runs(number..numbers.end).map(|run| run.count).sum::<u32>(), numbers.end - number);
            }
        }
    }
}
