//! Reads by stream.
//!
//! A small stream costs no reads of the other records.
//! The index names the version 2 segments that have its events, and their runs name the positions. In version 1 they
//! are found in each segment's key table; where many follow each other, the walk goes on by position.

use std::ops::{ControlFlow, Range};

use base::{
    memory::Meter,
    sender::{Sender, SenderRuns},
};
use bytes::Bytes;
use proof::stream_name::{StreamName, is_event, seq_in_key};
use store::segment::{Caching, KeptBlocks, KeyEntry, RecordWalk, Segment, StoredKeys, lost};
use types::{
    Op, Record, Seq,
    error::{Error, Result},
};

use super::{
    Reader, Stretch,
    walk::{Step, Wanted},
};

/// Most segments that one stretch passes without finding an event.
const SEGMENTS_MAX: usize = 64;

impl Reader {
    /// The first events of a stream within `range`, which is applied: some, or none while other records are passed.
    ///
    /// # Errors
    /// As [`Reader::stretch`].
    pub fn events(&self, stream: &StreamName, range: Range<Seq>, meter: Meter<'_>) -> Result<Stretch> {
        self.gather(Wanted::Stream(stream), range, meter)
    }

    /// Who sent the event at a position: empty without authentication, and before feature level 7.
    pub(super) fn sender(&self, event: Seq) -> Result<Bytes> {
        if let [run] = self.state.span(event, 1).runs() {
            return Ok(Bytes::copy_from_slice(run.sender(event)));
        }
        self.state
            .sealed()
            .open_at(event)?
            .map_or(Ok(Bytes::new()), |segment| Ok(segment.sender(event)?.into()))
    }

    /// Who sent a record, as a walk would tell.
    pub(super) fn sender_of(&self, record: &Record) -> Result<SenderRuns> {
        let (seq, mut senders) = (record.seq, SenderRuns::default());
        if is_event(record.op, &record.key, seq) {
            match self.state.sealed().open_at(seq)? {
                Some(segment) => senders = segment.sender_unless_lost(seq)?,
                None => senders.push(seq, Sender::named(&self.sender(seq)?)),
            }
        }
        Ok(senders)
    }

    /// See [`Segment::with_cold_senders`].
    pub(super) fn with_cold_senders(&self, seq: Seq, error: Error) -> Error {
        match self.state.sealed().open_at(seq) {
            Ok(Some(segment)) => segment.with_cold_senders(seq, error),
            _ => error,
        }
    }

    pub(super) fn walk_sealed_events(
        &self,
        stream: &StreamName,
        step: &mut Step<'_>,
        kept: &mut KeptBlocks,
        meter: Meter<'_>,
    ) -> Result<()> {
        let sealed = self.state.sealed();
        for _ in 0..SEGMENTS_MAX {
            if step.left.is_empty() {
                break;
            }
            step.left.start = sealed.skip_to_stream(stream, step.left.start)?.min(step.left.end);
            let Some(segment) = sealed.segment_of(step.left.start).filter(|_| !step.left.is_empty()) else {
                break;
            };
            if segment.summary().end_seq <= self.on_removed.expired_before
                && self.expired_part(stream, step.left.start)?.is_some()
            {
                // A page must not end among expired events, where the next one would be refused.
                let known_end = Some(self.on_removed.expired_before).filter(|end| end.0 < u64::MAX);
                step.left.start = known_end.unwrap_or(segment.summary().end_seq).min(step.left.end);
                continue;
            }
            let segment = segment.open()?;
            let end = step.left.end;
            step.left.end = end.min(first_unknown(&segment, stream, step.left.start)?);
            let walked = match segment.has_streams() {
                true => RecordWalk::step(&segment, step.caching, kept, |walk| {
                    walk_by_runs(&segment, walk.metered(meter).lend_senders().lend_removed(), stream, step)
                }),
                false => walk_by_keys(&segment, stream, step, meter).map_err(|error| match step.has_found {
                    true => error,
                    false => with_blocks_ahead(&segment, stream, step.left.clone(), error),
                }),
            };
            step.left.end = end;
            // What was read is handed over first; the next step begins at the block that is cold or damaged.
            if step.has_found {
                break;
            }
            walked?;
            if step.is_full {
                break;
            }
        }
        Ok(())
    }
}

/// The first position behind `from` at which a salvaged segment may have lost an event of the stream without knowing it.
fn first_unknown(segment: &Segment, stream: &StreamName, from: Seq) -> Result<Seq> {
    let Some(loss) = segment.loss()? else { return Ok(Seq(u64::MAX)) };
    let may_be_keyed = !segment.has_streams()
        || segment.stream(stream.prefix())?.is_some_and(|part| part.events > part.keyless);
    match loss.keyed.iter().find(|lost| may_be_keyed && lost.end > from) {
        Some(lost) if lost.start <= from => Err(lost_records(lost)),
        next => Ok(next.map_or(Seq(u64::MAX), |lost| lost.start)),
    }
}

/// The error of a read that meets lost records.
pub(super) fn lost_records(Range { start, end }: &Range<Seq>) -> Error {
    if start.plus(1) == *end {
        return lost(format_args!("record {start} is lost; resume reading at {end}"));
    }
    lost(format_args!("records from {start} to {} are lost; resume reading at {end}", end.0 - 1))
}

fn walk_by_runs(
    segment: &Segment,
    walk: &mut RecordWalk<'_>,
    stream: &StreamName,
    step: &mut Step<'_>,
) -> Result<()> {
    let end = step.left.end.min(segment.summary().end_seq);
    if let Some(part) = segment.stream(stream.prefix())? {
        // Large events are in the key table.
        let large = (part.events > part.keyless)
            .then(|| positions(segment, stream, step.left.start..end, step.caching));
        for next in large.transpose()?.into_iter().flatten().chain([Ok(end)]) {
            let next = next?;
            walk.visit_stream(&part, step.left.start..next, |record| step.pass(record, true))?;
            if !step.is_full {
                walk.visit(next..next.plus(1).min(end), |record| step.pass(record, true))?;
            }
            if step.is_full {
                return Ok(());
            }
        }
    }
    step.left.start = end;
    Ok(())
}

fn walk_by_keys(segment: &Segment, stream: &StreamName, step: &mut Step<'_>, meter: Meter<'_>) -> Result<()> {
    /// Events that are looked up at a time. Neighbours among them are read as one run, which fetches cold blocks ahead.
    const LOOKED_UP: usize = 64;
    let end = step.left.end.min(segment.summary().end_seq);
    let mut records = RecordWalk::new(segment, step.caching);
    records.metered(meter).lend_removed();
    let mut events = positions(segment, stream, step.left.start..end, step.caching)?;
    loop {
        let next = events.by_ref().take(LOOKED_UP).collect::<Result<Vec<_>>>()?;
        for run in next.chunk_by(|seq, next| seq.plus(1) == *next) {
            let is_long = run.len() == LOOKED_UP;
            step.left.start = run[0];
            // A long run is followed up to the first record that is no event of the stream.
            records.visit(run[0]..if is_long { end } else { run[0].plus(run.len() as u64) }, |record| {
                let is_event = Wanted::Stream(stream).has(record);
                step.pass(record, is_event)?;
                if is_event { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            if step.is_full {
                return Ok(());
            }
            if is_long {
                events = positions(segment, stream, step.left.start..end, step.caching)?;
            }
        }
        if next.len() < LOOKED_UP {
            step.left.start = end;
            return Ok(());
        }
    }
}

/// Where streams take turns in a cold segment of version 1, asks for the blocks of the stream's next events, too.
fn with_blocks_ahead(segment: &Segment, stream: &StreamName, left: Range<Seq>, error: Error) -> Error {
    match positions(segment, stream, left, Caching::Fill) {
        Ok(next) => segment.ahead_at(next.map_while(Result::ok), error),
        Err(_) => error,
    }
}

/// The positions of a stream's events that a segment's key table has within `range`, in order.
pub(super) fn positions<'a>(
    segment: &'a Segment,
    stream: &StreamName,
    range: Range<Seq>,
    caching: Caching,
) -> Result<impl Iterator<Item = Result<Seq>> + use<'a>> {
    let end = stream.key(range.end);
    let key_len = end.len();
    let keys = StoredKeys::from(segment, &stream.key(range.start), caching)?;
    let keys = keys.take_while(move |entry| !entry.as_ref().is_ok_and(|entry| entry.key >= end));
    Ok(keys.filter_map(move |entry| match entry {
        Ok(entry) if entry.key.len() != key_len => None,
        entry => entry.and_then(|entry| own_position(segment, &entry)).transpose(),
    }))
}

/// The position that a key names, if the key table has a put of that key there.
pub(super) fn own_position(segment: &Segment, entry: &KeyEntry) -> Result<Option<Seq>> {
    let possible = segment.summary().head.first_seq..=entry.newest.seq;
    let Some(seq) = seq_in_key(&entry.key).filter(|seq| possible.contains(seq)) else { return Ok(None) };
    if segment.keyless_event(&entry.key)?.is_some() {
        return Ok(None);
    }
    // A client may have overwritten or deleted the key since.
    let version =
        if entry.newest.seq == seq { Some(entry.newest) } else { segment.newest(&entry.key, seq.plus(1))? };
    Ok(version.filter(|version| version.seq == seq && version.op == Op::Put).map(|_| seq))
}
