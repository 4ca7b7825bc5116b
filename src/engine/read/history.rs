//! What a follower's cursor is compared with: the times of positions, where the epochs begin, and where a stream has events.
//! None of it shows a key or a value, and retention removes none of it.

use std::ops::{Range, RangeInclusive};

use base::memory::Meter;
use proof::{link::Link, stream_name::StreamName};
use store::{sealed::may_have_keyed_events, state::Values};
use types::{Seq, TimestampMs, error::Result};

use super::Reader;

/// What is known of the time of a lost record.
const ANY_TIME: RangeInclusive<TimestampMs> = 0..=TimestampMs::MAX;

impl Reader {
    /// What memory tells of an applied record's time. It is exact for an unsealed record, and at both ends of a segment.
    pub(super) fn known_time(&self, seq: Seq) -> RangeInclusive<TimestampMs> {
        if let [run] = self.state.span(seq, 1).runs() {
            return run.timestamp_ms..=run.timestamp_ms;
        }
        let listed = self.state.sealed().segment_of(seq).filter(|listed| !listed.flags().is_salvaged);
        let Some(summary) = listed.as_ref().map(|listed| listed.summary()) else { return ANY_TIME };
        let (first, last) = (summary.first_timestamp_ms, summary.last_timestamp_ms);
        match seq {
            _ if seq == summary.head.first_seq => first..=first,
            _ if seq.plus(1) == summary.end_seq => last..=last,
            _ => first..=last,
        }
    }

    /// The time of an applied record, also of a removed one; none if the record is lost.
    pub(super) fn time(&self, seq: Seq) -> Result<Option<TimestampMs>> {
        let (known, sealed) = (self.known_time(seq), self.state.sealed());
        if known.start() == known.end() {
            return Ok(Some(*known.start()));
        }
        let Some(segment) = sealed.open_at(seq)? else { return Ok(None) };
        Ok(sealed.unless_lost(segment.time_at(seq))?.map(|(time, _)| time))
    }

    /// The position of the link with which an epoch begins. Never needs the archive.
    pub(super) fn epoch_start(&self, epoch: u32) -> Result<Option<Seq>> {
        let link = self.state.as_of_with(&Link::key(epoch), self.next_seq(), Values::Skip, Meter::NONE)?;
        Ok(link.map(|link| link.seq))
    }

    /// Whether a stream has events that can expire within `range`, which ends with a segment. Never needs the archive.
    pub(super) fn has_expirable_events(&self, stream: &StreamName, mut range: Range<Seq>) -> Result<bool> {
        let sealed = self.state.sealed();
        while !range.is_empty() {
            let at = sealed.skip_to_stream(stream, range.start)?;
            let Some(listed) = sealed.segment_of(at).filter(|_| at < range.end) else { break };
            if listed.flags().has_streams
                && listed.open()?.stream(stream.prefix())?.is_some_and(|part| part.last >= at)
            {
                return Ok(true);
            }
            range.start = listed.summary().end_seq;
        }
        Ok(false)
    }

    /// The first `count_max` ranges of positions that a salvage has lost, and that end behind `from`.
    pub(super) fn lost_ranges(&self, from: Seq, count_max: usize) -> Result<Vec<Range<Seq>>> {
        let (segments, mut ranges) = (self.state.sealed().segments(), Vec::new());
        for listed in segments.iter().filter(|it| it.flags().is_salvaged && from < it.summary().end_seq) {
            let lost = listed.open()?.loss()?.map(|loss| loss.records).unwrap_or_default();
            ranges.extend(lost.into_iter().filter(|range| from < range.end));
        }
        ranges.truncate(count_max);
        Ok(ranges)
    }

    /// Whether segments of version 1, whose events never expire, may have events from `seq` on.
    pub(super) fn may_have_lasting_events(&self, seq: Seq) -> bool {
        let segments = self.state.sealed().segments();
        let at = segments.partition_point(|listed| listed.summary().end_seq <= seq);
        let mut old = (at..segments.len()).take_while(|at| may_have_keyed_events(&segments, *at));
        old.any(|at| segments[at].flags().has_client_keys)
    }
}
