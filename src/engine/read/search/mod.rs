//! Searches: finds and counts the events that a [query](search::query) matches, wherever they are now.
//!
//! ```text
//!  plan: streams, skip filters ─► windows ─► scan: blocks, literal, query ─► hits    in order, a page at a time
//!                                               ▲ │                      └► count   by time and labels ◄─ columns
//!  driver: low-priority threads, memory ────────┘ └─ cold or damaged ─► download, repair
//! ```
//!
//! Every front end begins with a [`Request`].
//!
//! A search is a series of short steps, so callers take turns, and a search whose caller has left stops. A long one hands pieces
//! to `scan::lanes`. This module does not own the language (`query`), the filters' files (`sealed`), or what an answer looks like.

mod caller;
mod count;
mod erased;
mod hits;
mod labels;
mod plan;
mod pool;
mod request;
mod sample;
mod scan;
mod times;
mod unreadable;

use std::{ops::Range, sync::Arc};

use base::{
    access::{Act, Purpose, Scope},
    memory::Budget,
};
use bytes::Bytes;
use proof::stream_name::StreamName;
use replication::transfer::repair::Repairs;
use search::query::{Parsed, Selector};
use store::{
    sealed::ListedSegment,
    segment::{Segment, StreamPart},
};
use types::{Seq, error::Result};

pub use self::{
    caller::Caller,
    count::{Counted, Estimate},
    hits::{
        Hits,
        by_time::TimeCursor,
        filter::{Filter, Hit},
    },
    labels::LabelSets,
    request::{Counts, Outcome, Paging, Request, Span, Timing, ms_to_ns},
};
pub(super) use self::{plan::unsealed::UnsealedZones, scan::lanes::LaneTurns};
use super::Reader;
use crate::read::OnRemoved;

/// The order of a search's results, by position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// Oldest first.
    #[default]
    Ascending,
    /// Newest first.
    Descending,
}

impl Order {
    /// The position of a range that comes first. The range is not empty.
    const fn first(self, range: &Range<Seq>) -> Seq {
        match self {
            Self::Ascending => range.start,
            Self::Descending => Seq(range.end.0 - 1),
        }
    }

    /// At most `count` positions of a range that come first.
    fn head(self, range: &Range<Seq>, count: u64) -> Range<Seq> {
        match self {
            Self::Ascending => range.start..range.end.min(range.start.plus(count)),
            Self::Descending => range.start.max(Seq(range.end.0.saturating_sub(count)))..range.end,
        }
    }

    /// The positions of `range` that come after all of `passed`.
    fn after(self, range: &Range<Seq>, passed: &Range<Seq>) -> Range<Seq> {
        match self {
            Self::Ascending => passed.end.clamp(range.start, range.end)..range.end,
            Self::Descending => range.start..passed.start.clamp(range.start, range.end),
        }
    }

    /// The positions of `range` that come before `left`, which is its last part or empty.
    fn before(self, range: &Range<Seq>, left: &Range<Seq>) -> Range<Seq> {
        if left.is_empty() { range.clone() } else { self.reversed().after(range, left) }
    }

    const fn reversed(self) -> Self {
        match self {
            Self::Ascending => Self::Descending,
            Self::Descending => Self::Ascending,
        }
    }

    /// The positions of `range` from `seq` on.
    fn starting_at(self, range: &Range<Seq>, seq: Seq) -> Range<Seq> {
        self.after(range, &(seq.plus(1)..seq))
    }

    /// The positions of `range` up to and including `seq`.
    fn ending_at(self, range: &Range<Seq>, seq: Seq) -> Range<Seq> {
        match self {
            Self::Ascending => range.start..seq.plus(1),
            Self::Descending => seq..range.end,
        }
    }
}

/// The positions that two ranges share; possibly none.
fn overlap(a: &Range<Seq>, b: &Range<Seq>) -> Range<Seq> {
    let start = a.start.max(b.start);
    start..a.end.min(b.end).max(start)
}

/// How much a search has read. That depends on the filters, which all streams share, so a caller who may not read everything is
/// told how much it has found instead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Bytes of the events that were looked at.
    pub bytes: u64,
    /// The number of those events.
    pub lines: u64,
}

impl Stats {
    const fn add(&mut self, more: Self) {
        self.bytes += more.bytes;
        self.lines += more.lines;
    }
}

/// Which records a search looks at.
#[derive(Clone, Debug)]
enum Source {
    /// The events of one stream.
    Stream(StreamName),
    /// The events of the streams that the selector matches and the caller may read.
    Streams(Selector, Scope),
    /// All records whose keys begin with this.
    Prefix(Bytes),
    /// No record.
    Nothing,
}

impl Source {
    /// The caller's thread runs no regular expression here: a selector with one is left to the scan.
    fn of(selector: &Selector, scope: &Scope) -> Self {
        let streams = Self::Streams(selector.clone(), scope.clone());
        match selector.only_stream().filter(|_| selector.pattern_bytes() == 0).map(str::parse::<StreamName>) {
            None => streams,
            Some(Ok(stream)) if streams.has_stream(stream.prefix()) == Ok(true) => Self::Stream(stream),
            Some(_) => Self::Nothing,
        }
    }

    /// Whether the stream with this name and slash can have wanted events.
    fn has_stream(&self, prefix: &[u8]) -> Result<bool> {
        Ok(match self {
            Self::Stream(stream) => stream.prefix() == prefix,
            Self::Streams(selector, scope) => {
                scope.allows(Act::Read, prefix) && selector.matches(stream_name(prefix))?
            }
            Self::Prefix(wanted) => prefix.starts_with(wanted) || wanted.starts_with(prefix),
            Self::Nothing => false,
        })
    }

    /// The wanted streams of a version 2 segment.
    fn parts(&self, segment: &Segment) -> Result<Vec<StreamPart>> {
        if let Self::Stream(stream) = self {
            return Ok(match segment.stream(stream.prefix())? {
                Some(part) if !segment.has_expired(&part)? => vec![part],
                _ => Vec::new(),
            });
        }
        let mut parts = Vec::new();
        for part in segment.stream_parts() {
            let part = part?;
            if self.has_stream(&part.prefix)? && !segment.has_expired(&part)? {
                parts.push(part);
            }
        }
        Ok(parts)
    }

    /// The names of the wanted streams that a version 2 segment may have.
    fn names_in(&self, listed: &Arc<ListedSegment>) -> Result<Vec<String>> {
        if let Self::Stream(stream) = self {
            return Ok(vec![stream.to_string()]);
        }
        Ok(self.parts(&*listed.open()?)?.iter().map(|part| stream_name(&part.prefix).to_owned()).collect())
    }

    /// See [`Selector::end_step`].
    fn end_step(&self) {
        if let Self::Streams(selector, _) = self {
            selector.end_step();
        }
    }
}

/// A stream's name without its slash.
fn stream_name(prefix: &[u8]) -> &str {
    str::from_utf8(prefix.strip_suffix(b"/").unwrap_or_default()).unwrap_or_default()
}

/// One caller's searches over the ledger as it was at one position. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Searcher {
    reader: Reader,
    scope: Scope,
    repairs: Repairs,
    caller: Caller,
    end: Seq,
    /// Under which the audit log names the streams that are read; none for a list of labels.
    pub purpose: Option<Purpose>,
}

impl Searcher {
    /// Searches what is applied now. Streams that `scope` may not read are left out.
    #[must_use]
    pub fn new(reader: Reader, scope: Scope, repairs: Repairs, budget: Arc<Budget>) -> Self {
        Self {
            end: reader.next_seq(),
            caller: Caller::new(&scope, budget),
            reader: reader.on_removed(OnRemoved::SEARCH),
            repairs: repairs.held_by(scope.holder()),
            scope,
            purpose: None,
        }
    }

    /// For the node's rounds of digests, which never wait for a search.
    pub(crate) fn for_digests(reader: Reader, repairs: Repairs) -> Self {
        Self {
            end: reader.next_seq(),
            caller: Caller::digests(),
            reader: reader.on_removed(OnRemoved::DIGEST),
            scope: Scope::Open,
            repairs,
            purpose: None,
        }
    }

    /// The threads and the memory of these searches.
    #[must_use]
    pub const fn caller(&self) -> &Caller {
        &self.caller
    }

    pub(crate) const fn reader(&self) -> &Reader {
        &self.reader
    }

    /// One past the last position that is searched.
    #[must_use]
    pub const fn end(&self) -> Seq {
        self.end
    }

    /// The same searcher over the ledger as it was before position `end`, or as it is now if it has not come so far.
    #[must_use]
    pub fn ending_at(self, end: Seq) -> Self {
        Self { end: self.end.min(end), ..self }
    }

    /// Later searches include what has been applied since, and have these grants.
    pub fn advance(&mut self, scope: Scope) {
        (self.end, self.scope) = (self.reader.next_seq(), scope);
    }

    /// The same searcher, whose hits include erased events, with empty values.
    pub(super) fn with_erased(self) -> Self {
        Self { reader: self.reader.on_removed(OnRemoved::DIGEST), ..self }
    }

    /// Whether a stream has ever had an event, or may have. This checks no grant, so it is for the audit log and not for an answer.
    ///
    /// # Errors
    /// As [`Caller::run`].
    pub async fn stream_exists(&self, stream: &StreamName) -> Result<bool> {
        let (reader, stream) = (self.reader.clone(), stream.clone());
        self.caller.run(move || reader.has_stream(&stream).unwrap_or(true)).await
    }

    /// Waits until there is a record at `position`.
    pub async fn written_beyond(&self, position: Seq) {
        self.reader.written_beyond(position).await;
    }
}
