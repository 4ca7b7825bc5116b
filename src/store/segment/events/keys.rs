//! The keys of keyless events, made on demand from `Streams` and `Runs`. A stub has both.

use std::{
    iter::Peekable,
    ops::{Deref, Range},
};

use proof::stream_name::{SEQ_DIGITS, first_position_from, key_of, seq_in_key};
use types::{
    Op, Seq,
    error::{Error, Result},
};

use super::{KeptBlocks, StreamPart};
use crate::segment::{Caching, KeyEntry, Segment, StoredKeys, Version};

impl Segment {
    /// The position that a key names, if the segment has a keyless event of that key there.
    ///
    /// # Errors
    /// As [`Segment::subtrees`].
    pub fn keyless_event(&self, key: &[u8]) -> Result<Option<Seq>> {
        let here = self.summary().head.first_seq..self.summary().end_seq;
        let named = self.has_streams().then(|| seq_in_key(key)).flatten();
        let Some(seq) = named.filter(|seq| here.contains(seq)) else { return Ok(None) };
        let run = KeptBlocks::default().first_run(self, &self.numbers(seq..seq.plus(1)))?;
        if run.is_keyed() {
            return Ok(None);
        }
        let part = self.stream_numbered(run.stream)?.ok_or_else(|| self.no_block())?;
        Ok((part.prefix == key[..key.len() - SEQ_DIGITS]).then_some(seq))
    }

    /// The key of the record at a position, if that is a keyless event. A stub knows it without the archive.
    ///
    /// # Errors
    /// As [`Segment::subtrees`].
    pub fn key_of_keyless(&self, seq: Seq) -> Result<Option<Vec<u8>>> {
        let (number, mut kept) = (self.number_of(seq)?, KeptBlocks::default());
        let run = kept.first_run(self, &(number..number + 1))?;
        Ok(if run.is_keyed() { None } else { Some(key_of(kept.prefix(self, run.stream)?, seq)) })
    }
}

/// The keys of a segment's keyless events, in order. Ends after its first error.
#[derive(Debug)]
pub struct EventKeys<S> {
    segment: S,
    /// None at the end.
    part: Option<StreamPart>,
    /// Whether the streams behind `part` follow.
    goes_on: bool,
    /// The numbers of the current run that are still to come, and those behind it.
    run: Range<u32>,
    left: Range<u32>,
    kept: KeptBlocks,
    /// Why the first stream is not known.
    failure: Option<Error>,
}

impl<S: Deref<Target = Segment>> EventKeys<S> {
    /// Those of one of the segment's streams, from `start` on.
    pub fn of_stream(segment: S, part: Option<StreamPart>, start: &[u8]) -> Self {
        let from = |part: &StreamPart| first_position_from(&part.prefix, start)..Seq(u64::MAX);
        let left = part.as_ref().map_or(0..0, |part| segment.numbers_of(part, from(part)));
        Self { segment, part, goes_on: false, run: 0..0, left, kept: KeptBlocks::default(), failure: None }
    }

    fn advance(&mut self) -> Result<Option<KeyEntry>> {
        let segment = &*self.segment;
        while let Some(part) = &self.part {
            if let Some(number) = self.run.next() {
                let seq = segment.summary().head.first_seq.plus(number.into());
                let newest = Version { seq, op: Op::Put };
                return Ok(Some(KeyEntry { key: key_of(&part.prefix, seq).into(), newest }));
            }
            if let Some(run) = self.kept.first_run_of(segment, part.number, self.left.clone())? {
                (self.run, self.left.start) = (run.first..run.end(), run.end());
                continue;
            }
            self.part = if self.goes_on { segment.stream_after(part)? } else { None };
            if let Some(part) = &self.part {
                self.left = segment.numbers_of(part, Seq(0)..Seq(u64::MAX));
            }
        }
        self.failure.take().map_or(Ok(None), Err)
    }
}

impl<S: Deref<Target = Segment>> Iterator for EventKeys<S> {
    type Item = Result<KeyEntry>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance().inspect_err(|_| self.part = None).transpose()
    }
}

/// All keys of a segment in order, each with its newest version there: those of the key table and of keyless events.
#[derive(Debug)]
pub struct AllKeys<S: Deref<Target = Segment>> {
    stored: Peekable<StoredKeys<S>>,
    events: Peekable<EventKeys<S>>,
}

/// All keys of a borrowed segment; [`Segment::keys`], [`Segment::keys_from`].
pub type Keys<'a> = AllKeys<&'a Segment>;

impl<S: Deref<Target = Segment> + Clone> AllKeys<S> {
    pub(in crate::segment) fn new(segment: S) -> Self {
        Self::with(StoredKeys::new(segment.clone()), segment, b"")
    }

    /// From `start` on.
    ///
    /// # Errors
    /// As [`Segment::keys_from`].
    pub fn from(segment: S, start: &[u8], caching: Caching) -> Result<Self> {
        Ok(Self::with(StoredKeys::from(segment.clone(), start, caching)?, segment, start))
    }

    fn with(stored: StoredKeys<S>, segment: S, start: &[u8]) -> Self {
        let first = segment.first_stream_from(start);
        let failure = first.as_ref().err().cloned();
        let events = EventKeys {
            goes_on: true,
            failure,
            ..EventKeys::of_stream(segment, first.unwrap_or_default(), start)
        };
        Self { stored: stored.peekable(), events: events.peekable() }
    }
}

impl<S: Deref<Target = Segment>> Iterator for AllKeys<S> {
    type Item = Result<KeyEntry>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let Some(event) = self.events.peek() else { return self.stored.next() };
        match (event, self.stored.peek()) {
            (Ok(_), Some(Err(_))) => self.stored.next(),
            (Ok(event), Some(Ok(stored))) if stored.key < event.key => self.stored.next(),
            // A client has written the key before its event, or since.
            (Ok(event), Some(Ok(stored))) if stored.key == event.key => {
                let is_newer = stored.newest.seq > event.newest.seq;
                let (stored, event) = (self.stored.next(), self.events.next());
                if is_newer { stored } else { event }
            }
            _ => self.events.next(),
        }
    }
}
