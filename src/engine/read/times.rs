//! Finds the position of a time. Time never goes back along positions, so that is a bisection, which goes around lost records.

use std::ops::Range;

use base::memory::Meter;
use types::{Seq, TimestampMs, error::Result};

use super::Reader;

/// What a position says about the time that is looked for.
enum Probe {
    Earlier,
    NotEarlier,
    /// The records up to this position are lost.
    LostUntil(Seq),
}

impl Reader {
    /// Where in `range` a time begins: records before the result are earlier, and those behind it are not. The result is empty
    /// unless it consists of lost records. A range of time has to include those, so that a read that wants them fails.
    ///
    /// # Errors
    /// As [`Reader::record`].
    pub fn find_time(&self, time: TimestampMs, range: Range<Seq>, meter: Meter<'_>) -> Result<Range<Seq>> {
        let (sealed, end) = (self.state.sealed(), range.end);
        let mut found = bisect(range, |seq| self.probe(seq, time, meter))?;
        // The event behind a gap knows where its millisecond began.
        if !found.is_empty()
            && found.end < end
            && let Some(segment) = sealed.open_at(found.end)?
            && let Some((next_ms, Some(rank))) = sealed.unless_lost(segment.time_at(found.end))?
        {
            found.end = Seq(found.end.0.saturating_sub(rank.into())).max(found.start);
            if next_ms == time && segment.summary().head.first_seq < found.end {
                found.start = found.end;
            }
        }
        Ok(found)
    }

    fn probe(&self, seq: Seq, time: TimestampMs, meter: Meter<'_>) -> Result<Probe> {
        let sealed = self.state.sealed();
        let is_earlier = match sealed.segment_of(seq) {
            Some(segment) if segment.summary().last_timestamp_ms < time => true,
            Some(segment) if segment.summary().first_timestamp_ms >= time => false,
            Some(segment) => {
                let segment = segment.open()?;
                match sealed.unless_lost(segment.time_at(seq))? {
                    Some((own, _)) => own < time,
                    None => return segment.end_of_block_run(seq).map(Probe::LostUntil),
                }
            }
            None => self.record_with(seq, meter)?.is_some_and(|record| record.timestamp_ms < time),
        };
        Ok(if is_earlier { Probe::Earlier } else { Probe::NotEarlier })
    }
}

fn bisect(range: Range<Seq>, probe: impl Fn(Seq) -> Result<Probe>) -> Result<Range<Seq>> {
    let Range { mut start, mut end } = range;
    // All from `end` to here is lost.
    let mut lost_end = end;
    while start < end {
        let middle = Seq(start.0.midpoint(end.0));
        let mut at = middle;
        loop {
            match probe(at)? {
                Probe::LostUntil(next) if next < end => {
                    at = next;
                    continue;
                }
                Probe::LostUntil(_) => end = middle,
                Probe::NotEarlier => (end, lost_end) = (middle, at),
                Probe::Earlier => start = at.plus(1),
            }
            break;
        }
    }
    Ok(start..lost_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_is_the_lost_records_around_the_time() {
        const RECORDS: u64 = 9;
        for (lost, first) in (0..1 << RECORDS).flat_map(|lost| (0..=RECORDS).map(move |first| (lost, first)))
        {
            let is_whole = |seq: &u64| lost >> seq & 1 == 0;
            let probe = |Seq(seq)| match (is_whole(&seq), seq < first) {
                (false, _) => Ok(Probe::LostUntil(Seq(seq + 1))),
                (true, true) => Ok(Probe::Earlier),
                (true, false) => Ok(Probe::NotEarlier),
            };
            let start = (0..first).rfind(is_whole).map_or(0, |seq| seq + 1);
            let end = (first..RECORDS).find(is_whole).unwrap_or(RECORDS);
            assert_eq!(bisect(Seq(0)..Seq(RECORDS), probe).unwrap(), Seq(start)..Seq(end), "{lost:b}");
        }
    }
}
