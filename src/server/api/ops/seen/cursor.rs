//! What a follower has seen of a ledger, and the text in which it keeps that: the cursor.
//!
//! ```text
//! base64url( version 1 │ the protobuf message `Encoded` │ 4 bytes of xxh3 over both )
//! ```
//!
//! A mark is a record's position and time. The newest mark tells whether the history is still there, and the older ones how much
//! of it is. A cursor has no hash of a record that its owner may not read, because a hash lets a value be guessed.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use proof::stream_name::StreamName;
use prost::Message;
use types::{
    Record, Seq, TimestampMs,
    error::{Code, Error, Result},
};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::api::app::cursors::{Epoch, Mark};

const VERSION: u8 = 1;
const CHECKSUM_BYTES: usize = 4;

/// More marks would repeat less after a rollback, and make each event of a watch longer.
const MARKS_MAX: usize = 12;

/// A rollback hardly ever goes back by less, so marks are not spent on shorter times.
const ROLLBACK_MS_MIN: f64 = 1_000.0;

/// So much of a value goes into its hash.
const HASHED_BYTES_MAX: usize = 4 << 10;

/// Who has made a cursor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Issuer {
    /// A hash of the cluster's id.
    pub cluster: u32,
    pub epoch: Epoch,
    /// The time of record 0, which names the ledger through all restores without a read. 0 if there is no such record.
    pub founded_ms: TimestampMs,
}

/// The history before a position, as a follower has seen it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    pub(super) issuer: Issuer,
    /// Ascending. The last one is at the position; there is none at position 0.
    pub(super) marks: Vec<Mark>,
    /// The hash of the last mark's record, where that was at hand. It tells histories apart whose wrong clocks gave the same time.
    pub(super) content: Option<u32>,
    /// For a consumer, the hash of its stream's name.
    pub(super) stream: Option<u32>,
    /// The consumer has been told, or has begun after, the expiry of its stream before this position.
    pub(super) expired_before: Seq,
}

#[derive(Clone, PartialEq, Message)]
struct Encoded {
    #[prost(fixed32, tag = "1")]
    cluster: u32,
    #[prost(uint64, tag = "2")]
    founded_ms: u64,
    #[prost(uint32, tag = "3")]
    epoch: u32,
    #[prost(uint64, tag = "4")]
    epoch_start: u64,
    #[prost(uint64, tag = "5")]
    before_epoch_ms: u64,
    #[prost(uint64, tag = "6")]
    link_ms: u64,
    /// For each mark, the positions and the milliseconds since the mark before.
    #[prost(uint64, repeated, tag = "7")]
    steps: Vec<u64>,
    #[prost(fixed32, optional, tag = "8")]
    content: Option<u32>,
    #[prost(fixed32, optional, tag = "9")]
    stream: Option<u32>,
    /// Left out unless it lies beyond the position.
    #[prost(uint64, tag = "10")]
    expired_before: u64,
}

/// The hash of a name, or a checksum.
pub(super) fn short_hash(bytes: &[u8]) -> u32 {
    xxh3_64(bytes) as u32
}

pub(super) fn content_of(Record { key, value, op, .. }: &Record) -> u32 {
    let seed = xxh3_64_with_seed(key, value.len() as u64 * 2 + *op as u64);
    xxh3_64_with_seed(&value[..value.len().min(HASHED_BYTES_MAX)], seed) as u32
}

impl Seen {
    /// The first position that the follower has not seen.
    pub fn position(&self) -> Seq {
        self.marks.last().map_or(Seq(0), |mark| mark.end)
    }

    /// Moves on behind a record that is shown as it is stored.
    pub fn pass(&mut self, record: &Record) {
        self.push(Mark { end: record.seq.plus(1), time_ms: record.timestamp_ms }, Some(content_of(record)));
    }

    /// Moves on to a mark, but never back.
    pub(super) fn push(&mut self, mark: Mark, content: Option<u32>) {
        if mark.end <= self.position() {
            return;
        }
        self.marks.pop_if(|last| last.time_ms == mark.time_ms);
        self.marks.push(mark);
        self.content = content;
        if self.marks.len() > MARKS_MAX {
            let costs = (0..MARKS_MAX).map(|at| (self.cost_of_dropping(at, mark), at));
            if let Some((_, cheapest)) = costs.min_by(|a, b| a.0.total_cmp(&b.0)) {
                self.marks.remove(cheapest);
            }
        }
    }

    /// How likely a rollback ends between this mark and the next, times the share of records that it would then repeat in vain.
    /// So the marks get sparser with their age, and those before a pause stay.
    fn cost_of_dropping(&self, at: usize, newest: Mark) -> f64 {
        let (mark, next) = (self.marks[at], self.marks[at + 1]);
        let before = at.checked_sub(1).map_or(0, |before| self.marks[before].end.0);
        let age_ms = newest.time_ms.saturating_sub(next.time_ms) as f64 + ROLLBACK_MS_MIN;
        let chance = next.time_ms.saturating_sub(mark.time_ms) as f64 / age_ms;
        chance * (mark.end.0 - before) as f64 / (newest.end.0 - mark.end.0) as f64
    }

    /// Forgets all that lies beyond `end`.
    pub(super) fn cut(&mut self, end: Seq) {
        self.marks.retain(|mark| mark.end <= end);
        (self.content, self.expired_before) = (None, self.expired_before.min(end));
    }

    /// Refuses a cursor that was not made for a consumer of this stream: it may have passed events that nobody has read.
    pub(super) fn check_stream(&self, stream: &StreamName) -> Result<()> {
        if self.stream == Some(short_hash(stream.prefix())) {
            return Ok(());
        }
        let why =
            format!("this cursor was not made for the stream {stream}: keep one cursor for each stream");
        Err(Error::new(Code::Malformed, why))
    }

    /// The cursor.
    pub fn encode(&self) -> String {
        let Issuer { cluster, epoch, founded_ms } = self.issuer;
        let (mut steps, mut before) = (Vec::with_capacity(2 * self.marks.len()), Mark::default());
        for mark in &self.marks {
            steps.extend([mark.end.0 - before.end.0, mark.time_ms.wrapping_sub(before.time_ms)]);
            before = *mark;
        }
        let encoded = Encoded {
            cluster,
            founded_ms,
            epoch: epoch.number,
            epoch_start: epoch.before.end.0,
            before_epoch_ms: epoch.before.time_ms,
            link_ms: epoch.link_ms,
            steps,
            content: self.content,
            stream: self.stream,
            expired_before: if self.expired_before > before.end { self.expired_before.0 } else { 0 },
        };
        let mut bytes = [&[VERSION], &encoded.encode_to_vec()[..]].concat();
        bytes.extend(short_hash(&bytes).to_le_bytes());
        BASE64_URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Reads a cursor.
    pub(super) fn decode(text: &[u8]) -> Result<Self> {
        let invalid =
            || Error::new(Code::Malformed, "invalid cursor: send a cursor of an earlier answer, unchanged");
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).map_err(|_| invalid())?;
        let (checked, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or_else(invalid)?;
        let encoded = match checked {
            _ if short_hash(checked).to_le_bytes() != *checksum => return Err(invalid()),
            [VERSION, message @ ..] => Encoded::decode(message).map_err(|_| invalid())?,
            _ => {
                let why = "this cursor is of a later release: upgrade this member, or use another one";
                return Err(Error::new(Code::Malformed, why));
            }
        };
        let (steps, []) = encoded.steps.as_chunks::<2>() else { return Err(invalid()) };
        let (mut marks, mut mark) = (Vec::new(), Mark::default());
        for [positions, ms] in steps {
            let end =
                mark.end.0.checked_add(*positions).filter(|_| *positions > 0 && marks.len() < MARKS_MAX);
            mark = Mark { end: Seq(end.ok_or_else(invalid)?), time_ms: mark.time_ms.wrapping_add(*ms) };
            marks.push(mark);
        }
        let before = Mark { end: Seq(encoded.epoch_start), time_ms: encoded.before_epoch_ms };
        let epoch = Epoch { number: encoded.epoch, before, link_ms: encoded.link_ms };
        Ok(Self {
            issuer: Issuer { cluster: encoded.cluster, epoch, founded_ms: encoded.founded_ms },
            marks,
            content: encoded.content,
            stream: encoded.stream,
            expired_before: Seq(encoded.expired_before),
        })
    }
}
