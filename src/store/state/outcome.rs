//! What applying an entry did: the same on every replica, told to the client by the one that proposed it.

use std::fmt;

use bytes::BufMut;
use types::{Seq, WriterStatus};

/// What became of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Position of the first record the batch appended.
    pub first_seq: Seq,
    /// Operations that appended nothing, in order. All others got consecutive positions.
    pub skipped: Vec<Skipped>,
}

/// A run of operations that appended nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Skipped {
    /// Number of the first of them in the batch.
    pub first_op: u32,
    /// How many.
    pub op_count: u32,
    /// Why.
    pub why: Why,
}

/// Why operations appended nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// The condition did not hold; the key's newest version, if it has one and is not deleted.
    PreconditionFailed {
        /// Position of that version.
        newest: Option<Seq>,
    },
    /// A retry: this request was answered before, like this.
    Replayed(Answer),
    /// The idempotency key was used before, with other content.
    IdempotencyMismatch,
    /// No room for another idempotency key until older ones expire.
    IdempotencyFull,
    /// A copy of an entry that was applied before: what became of that is not known any more.
    Forgotten,
    /// The operation is a [transaction](super::txn), and other than one record was appended in its place. With a run of no
    /// operations, these are the [spacers](super::spacers) before `first_op`.
    Expanded {
        /// How many records, which may be none.
        count: u64,
    },
    /// The request's writer has sent a higher number.
    StaleNumber,
    /// A run of no operations: what the numbered requests from `first_op` on are told of their writers, until the next such run.
    /// Before the first one, and with none, their keys were taken as ordinary ones.
    Writers(Option<WriterStatus>),
}

/// The first answer to a request with an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The request appended this many records from this position.
    Written {
        /// Position of the first.
        first_seq: Seq,
        /// How many.
        count: u64,
    },
    /// Its condition did not hold.
    PreconditionFailed {
        /// Position of the version that was there.
        newest: Option<Seq>,
    },
}

/// What one request of a batch is told.
pub type RequestOutcome = Result<Answer, Why>;

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "from seq {}, {} skips", self.first_seq, self.skipped.len())
    }
}

impl Outcome {
    /// What each request of the batch is told, and whether that is an old answer given again. Requests
    /// are runs of operations, `(first_op, op_count)`, in batch order.
    pub fn of_requests<'a>(
        &'a self,
        requests: impl Iterator<Item = (u32, u32)> + 'a,
    ) -> impl Iterator<Item = (RequestOutcome, bool)> + 'a {
        let mut skipped = self.skipped.iter().peekable();
        let (mut skipped_before, mut expanded_before) = (0, 0);
        requests.map(move |(first_op, op_count)| {
            while let Some(behind) = skipped.next_if(|s| s.first_op + s.op_count <= first_op) {
                skipped_before += u64::from(behind.op_count);
                if let Why::Expanded { count } = behind.why {
                    expanded_before += count;
                }
            }
            let written = |count| {
                let first_seq = self.first_seq.plus(u64::from(first_op) - skipped_before + expanded_before);
                (Ok(Answer::Written { first_seq, count }), false)
            };
            match skipped.peek().filter(|s| s.first_op < first_op + op_count).map(|s| s.why) {
                Some(Why::Replayed(answer)) => (Ok(answer), true),
                Some(Why::Expanded { count }) => written(count),
                Some(why) => (Err(why), false),
                None => written(u64::from(op_count)),
            }
        })
    }

    /// What each request is told of its writer, if it has a numbered key. Takes their first operations, in batch order.
    pub fn of_writers<'a>(
        &'a self,
        first_ops: impl Iterator<Item = u32> + 'a,
    ) -> impl Iterator<Item = Option<WriterStatus>> + 'a {
        let (mut skipped, mut told) = (self.skipped.iter().peekable(), None);
        first_ops.map(move |first_op| {
            while let Some(passed) = skipped.next_if(|s| s.first_op <= first_op) {
                if let Why::Writers(status) = passed.why {
                    told = status;
                }
            }
            told
        })
    }
}

/// A writer's status at rest: how many numbers were not seen, or max for an unknown writer.
pub(super) const fn status_to_word(status: WriterStatus) -> u64 {
    match status {
        WriterStatus::Next => 0,
        WriterStatus::Unseen(count) => count,
        WriterStatus::Unknown => NONE,
    }
}

pub(super) const fn status_from_word(word: u64) -> WriterStatus {
    match word {
        0 => WriterStatus::Next,
        NONE => WriterStatus::Unknown,
        count => WriterStatus::Unseen(count),
    }
}

/// "None" for positions.
const NONE: u64 = u64::MAX;

/// Outcomes as bytes, little-endian: between members, and in boundaries of segments.
///
/// ```text
/// outcome  first_seq u64 | skipped u32 | of each: first_op u32, op_count u32, why
/// why      0 newest | 1 first_seq u64 count u64 | 2 newest | 3 | 4 | 5 | 6 count u64 | 7 | 8 | 9 status u64
///          condition, replayed: written, replayed: condition, mismatch, full, forgotten, expanded, stale, writers: none, writers
/// newest   u64, max = none
/// ```
impl Outcome {
    /// Appends the encoded outcome to `out`.
    pub fn put(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.first_seq.0);
        // A batch has no more operations than this can count.
        out.put_u32_le(self.skipped.len() as u32);
        self.skipped.iter().for_each(|skipped| skipped.put(out));
    }

    /// Reads one off the front of `rest`; none for other bytes.
    pub fn take(rest: &mut &[u8]) -> Option<Self> {
        let first_seq = Seq(word(rest)?);
        let count = half(rest)?;
        let skipped = (0..count).map(|_| Skipped::take(rest)).collect::<Option<_>>()?;
        Some(Self { first_seq, skipped })
    }
}

impl Skipped {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.first_op);
        out.put_u32_le(self.op_count);
        let newest = |newest: Option<Seq>| newest.map_or(NONE, |seq| seq.0);
        let (kind, words) = match self.why {
            Why::PreconditionFailed { newest: seq } => (0, vec![newest(seq)]),
            Why::Replayed(Answer::Written { first_seq, count }) => (1, vec![first_seq.0, count]),
            Why::Replayed(Answer::PreconditionFailed { newest: seq }) => (2, vec![newest(seq)]),
            Why::IdempotencyMismatch => (3, Vec::new()),
            Why::IdempotencyFull => (4, Vec::new()),
            Why::Forgotten => (5, Vec::new()),
            Why::Expanded { count } => (6, vec![count]),
            Why::StaleNumber => (7, Vec::new()),
            Why::Writers(None) => (8, Vec::new()),
            Why::Writers(Some(status)) => (9, vec![status_to_word(status)]),
        };
        out.put_u8(kind);
        words.into_iter().for_each(|word| out.put_u64_le(word));
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        let (first_op, op_count) = (half(rest)?, half(rest)?);
        let [kind] = take(rest)?;
        let newest = |rest: &mut &[u8]| word(rest).map(|seq| (seq != NONE).then_some(Seq(seq)));
        let why = match kind {
            0 => Why::PreconditionFailed { newest: newest(rest)? },
            1 => Why::Replayed(Answer::Written { first_seq: Seq(word(rest)?), count: word(rest)? }),
            2 => Why::Replayed(Answer::PreconditionFailed { newest: newest(rest)? }),
            3 => Why::IdempotencyMismatch,
            4 => Why::IdempotencyFull,
            5 => Why::Forgotten,
            6 => Why::Expanded { count: word(rest)? },
            7 => Why::StaleNumber,
            8 => Why::Writers(None),
            9 => Why::Writers(Some(status_from_word(word(rest)?))),
            _ => return None,
        };
        Some(Self { first_op, op_count, why })
    }
}

/// Takes so many bytes off the front.
pub(super) fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (head, tail) = rest.split_first_chunk::<N>()?;
    *rest = tail;
    Some(*head)
}

pub(super) fn word(rest: &mut &[u8]) -> Option<u64> {
    take(rest).map(u64::from_le_bytes)
}

pub(super) fn half(rest: &mut &[u8]) -> Option<u32> {
    take(rest).map(u32::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_operations_shift_those_behind_them() {
        let failed = Why::PreconditionFailed { newest: Some(Seq(7)) };
        let replay = Answer::Written { first_seq: Seq(3), count: 2 };
        let outcome = Outcome {
            first_seq: Seq(100),
            skipped: vec![
                Skipped { first_op: 1, op_count: 1, why: failed },
                Skipped { first_op: 4, op_count: 2, why: Why::Replayed(replay) },
            ],
        };
        let written = |first, count| (Ok(Answer::Written { first_seq: Seq(first), count }), false);
        let requests = [(0, 1), (1, 1), (2, 2), (4, 2), (6, 3)];
        assert_eq!(
            outcome.of_requests(requests.into_iter()).collect::<Vec<_>>(),
            [written(100, 1), (Err(failed), false), written(101, 2), (Ok(replay), true), written(103, 3)]
        );
    }
}
