//! Times in nanoseconds, and the positions that they stand for.
//!
//! The events of one request share a millisecond, but Loki's clients page by time. So an event's time is its millisecond
//! plus, as nanoseconds, its distance from the ledger's first position in that millisecond.

use std::{ops::Range, sync::Arc};

use base::memory::Meter;
use futures_util::{StreamExt, TryStreamExt, stream};
use store::segment::SegmentSummary;
use types::{Seq, TimestampMs, error::Result};

use super::{Order, Searcher};
use crate::read::Reader;

const NS_PER_MS: u64 = 1_000_000;

/// Times that are looked up at once. In cold segments each waits for several downloads in a row.
const LOOKUPS_MAX: usize = 16;

/// The most times that one job on a thread looks up.
const JOB_LOOKUPS_MAX: usize = 64;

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
        let (mut first, mut searched, mut back) = (seq, seq, 1u64);
        while searched.0 > 0 {
            searched = Seq(searched.0.saturating_sub(back));
            let found = reader.find_time(timestamp_ms, searched..first, meter)?;
            first = found.end;
            if found.start > searched {
                break;
            }
            back = back.saturating_mul(16);
        }
        self.0 = Some((timestamp_ms, first));
        Ok(seq.0 - first.0)
    }
}

/// As [`Reader::find_time`], for a time in nanoseconds and the positions below `end`.
fn position(reader: &Reader, ns: i64, end: Seq, meter: Meter<'_>) -> Result<Range<Seq>> {
    let ns = u64::try_from(ns).unwrap_or(0);
    let first = reader.find_time(ns / NS_PER_MS, Seq(0)..end, meter)?;
    let found =
        reader.find_time(ns / NS_PER_MS + 1, first.end..first.end.plus(ns % NS_PER_MS).min(end), meter)?;
    Ok(if found.start == first.end { first.start..found.end } else { found })
}

impl Searcher {
    /// The positions of the records that arrived within a range of times, in nanoseconds since 1970.
    ///
    /// # Errors
    /// As [`Hits::next`](super::Hits::next).
    pub async fn positions(&self, times: Range<i64>) -> Result<Range<Seq>> {
        let ends = self.positions_at(vec![times.start, times.end]).await?;
        Ok(ends[0].start..ends[1].end.max(ends[0].start))
    }

    /// As [`Searcher::positions`], but where a search in this order would end in a cold segment, all of that segment is
    /// included. So a search that stops earlier needs no archive. Use with [`Filter::with_arrival`](super::Filter::with_arrival).
    ///
    /// # Errors
    /// As [`Searcher::positions`].
    pub async fn positions_towards(&self, times: Range<i64>, order: Order) -> Result<Range<Seq>> {
        let is_ascending = order == Order::Ascending;
        let (near, far) = if is_ascending { (times.start, times.end) } else { (times.end, times.start) };
        let Some(around) = self.cold_around(far) else { return self.positions(times).await };
        let near = self.positions_at(vec![near]).await?.remove(0);
        let near = if is_ascending { near.start } else { near.end };
        Ok(if is_ascending { near..around.end.max(near) } else { around.start.min(near)..near })
    }

    /// The positions of the segments that a time falls into, if only the archive can tell where in them.
    pub(super) fn cold_around(&self, ns: i64) -> Option<Range<Seq>> {
        let (ns, sealed) = (u64::try_from(ns).unwrap_or(0), self.reader.state.sealed());
        let sealed_end = sealed.end_seq().min(self.end);
        let first_not = |is_earlier: &dyn Fn(&SegmentSummary) -> bool| {
            let (mut start, mut end) = (Seq(0), sealed_end);
            while start < end {
                let middle = Seq(start.0.midpoint(end.0));
                match sealed.segment_of(middle).is_some_and(|segment| is_earlier(segment.summary())) {
                    true => start = middle.plus(1),
                    false => end = middle,
                }
            }
            end
        };
        let start = first_not(&|segment| segment.last_timestamp_ms < ns / NS_PER_MS);
        let end = first_not(&|segment| segment.first_timestamp_ms < ns.div_ceil(NS_PER_MS));
        let is_cold = |seq| sealed.segment_of(seq).is_some_and(|segment| segment.stub().is_some());
        // The millisecond may go on behind the last segment.
        (start < end && (is_cold(start) || is_cold(Seq(end.0 - 1))))
            .then_some(start..if end == sealed_end { self.end } else { end })
    }

    /// For each time, where it begins; see [`Reader::find_time`].
    pub(super) async fn positions_at(&self, times: Vec<i64>) -> Result<Vec<Range<Seq>>> {
        let count = (times.len() / LOOKUPS_MAX).clamp(1, JOB_LOOKUPS_MAX);
        let jobs: Vec<Arc<[i64]>> = times.chunks(count).map(Arc::from).collect();
        stream::iter(jobs).map(|times| self.look_up(times)).buffered(LOOKUPS_MAX).try_concat().await
    }

    /// Looks times up in one job as far as that needs no download or repair, and the others one by one.
    async fn look_up(&self, times: Arc<[i64]>) -> Result<Vec<Range<Seq>>> {
        let (mut found, end) = (Vec::new(), self.end);
        if times.len() > 1 {
            let (reader, times) = (self.reader.clone(), Arc::clone(&times));
            found = self
                .read(move |meter| {
                    Ok(times.iter().map_while(|ns| position(&reader, *ns, end, meter).ok()).collect())
                })
                .await?;
        }
        while let Some(ns) = times.get(found.len()).copied() {
            let reader = self.reader.clone();
            found.push(self.read(move |meter| position(&reader, ns, end, meter)).await?);
        }
        Ok(found)
    }
}
