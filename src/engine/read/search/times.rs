//! Times in nanoseconds, and the positions that they stand for.
//!
//! The events of one request share a millisecond, but Loki's clients page by time. So an event's time is its millisecond
//! plus, as nanoseconds, its distance from the ledger's first position in that millisecond.

use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::Searcher;
use crate::{
    error::Result,
    memory::Meter,
    read::Reader,
    types::{Seq, TimestampMs},
};

const NS_PER_MS: u64 = 1_000_000;

/// Times that are looked up at once. In cold segments each waits for several downloads in a row.
const LOOKUPS_MAX: usize = 16;

/// The time of the event that is `rank` positions behind the first of its millisecond.
pub(super) fn time_ns(timestamp_ms: TimestampMs, rank: u64) -> i64 {
    let ns = timestamp_ms.saturating_mul(NS_PER_MS).saturating_add(rank.min(NS_PER_MS - 1));
    i64::try_from(ns).unwrap_or(i64::MAX)
}

/// Finds the first position of a millisecond, and remembers the last one that it found.
#[derive(Debug, Default)]
pub(super) struct Milliseconds(Option<(TimestampMs, Seq)>);

impl Milliseconds {
    /// How many positions before `seq` have its time. Looks nearby first, where the blocks are loaded already.
    pub(super) fn rank(
        &mut self,
        reader: &Reader,
        seq: Seq,
        timestamp_ms: TimestampMs,
        meter: Meter<'_>,
    ) -> Result<u64> {
        if let Some((_, first)) = self.0.filter(|(known, _)| *known == timestamp_ms) {
            return Ok(seq.0.saturating_sub(first.0));
        }
        let (mut first, mut back) = (seq, 1u64);
        while first.0 > 0 {
            let start = Seq(first.0.saturating_sub(back));
            first = reader.first_since(timestamp_ms, start..first, meter)?;
            if first > start {
                break;
            }
            back = back.saturating_mul(16);
        }
        self.0 = Some((timestamp_ms, first));
        Ok(seq.0 - first.0)
    }
}

/// The first position below `end` whose time is `ns` or later.
fn position(reader: &Reader, ns: i64, end: Seq, meter: Meter<'_>) -> Result<Seq> {
    let ns = u64::try_from(ns).unwrap_or(0);
    let first = reader.first_since(ns / NS_PER_MS, Seq(0)..end, meter)?;
    reader.first_since(ns / NS_PER_MS + 1, first..first.plus(ns % NS_PER_MS).min(end), meter)
}

impl Searcher {
    /// The positions of the records that arrived within a range of times, in nanoseconds since 1970.
    ///
    /// # Errors
    /// As [`Hits::next`](super::Hits::next).
    pub async fn positions(&self, times: Range<i64>) -> Result<Range<Seq>> {
        let ends = self.positions_at(vec![times.start, times.end]).await?;
        Ok(ends[0]..ends[1].max(ends[0]))
    }

    /// For each time, the first position that has it or a later one.
    pub(super) async fn positions_at(&self, times: Vec<i64>) -> Result<Vec<Seq>> {
        let look_up = |ns| {
            let (reader, end) = (self.reader.clone(), self.end);
            self.read(move |meter| position(&reader, ns, end, meter))
        };
        stream::iter(times).map(look_up).buffered(LOOKUPS_MAX).try_collect().await
    }
}
