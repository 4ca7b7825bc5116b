//! Walks the records that a caller has selected by position, time, stream, prefix and content, for every protocol.

use std::{
    ops::{ControlFlow, Range},
    sync::Arc,
    time::Duration,
};

use base::{
    access::{Purpose, ReadKind, Scope},
    memory::{Meter, Share},
    sender::SenderRuns,
};
use bytes::Bytes;
use engine::read::{
    Caching, Consistency, KeptBlocks, LentRecord, OnRemoved, Record, ScopedReader, Stretch, Wanted,
};
use hyper::StatusCode;
use memchr::memmem::Finder;
use parking_lot::Mutex;
use proof::stream_name::StreamName;
use tokio::time::Instant;
use types::{Seq, TimestampMs, error::Code};

use super::{
    blocking::blocking,
    reserve::{hold, memory_of, reserved},
    watch,
};
use crate::api::{
    app::App,
    ops::retention::{Marks, expired_before, marks_of},
    response::problem::Problem,
};

/// Most stretches that a page looks at: with a filter, few records may be wanted.
const STRETCHES_MAX: usize = 64;

/// Where a stretch ends tells the sizes of other keys' records, and whether they are removed. So the page of a caller who may not
/// read those ends behind its own last record, or after this long.
const PAGE_TIME_MAX: Duration = Duration::from_secs(5);

/// Which records are wanted. `from` and `since` are inclusive, `to` and `until` exclusive.
#[derive(Default)]
pub struct Selection {
    pub from: Option<Seq>,
    pub to: Option<Seq>,
    pub since: Option<TimestampMs>,
    pub until: Option<TimestampMs>,
    pub stream: Option<StreamName>,
    pub prefix: Bytes,
    pub contains: Bytes,
    /// Without `from`, begin this many positions before the end instead of at the first record.
    pub newest: Option<usize>,
}

/// A walk whose end was fixed when it began.
pub struct Cursor {
    app: Arc<App>,
    scope: Scope,
    stream: Option<StreamName>,
    prefix: Bytes,
    contains: Option<Arc<Finder<'static>>>,
    /// Shared with the thread that runs a step.
    kept: Arc<Mutex<KeptBlocks>>,
    /// The positions that are still to be looked at.
    pub left: Range<Seq>,
    /// For the audit log.
    pub purpose: Purpose,
    /// By default an erased value fails the walk.
    pub on_removed: OnRemoved,
}

/// Refuses a range that begins beyond the ledger's `end`.
pub fn check_start(start: Seq, end: Seq) -> Result<Seq, Problem> {
    if start > end {
        let detail = format!("position {start} is not written yet: the next record will be {end}");
        return Err(Problem::new(Code::Malformed, detail));
    }
    Ok(start)
}

/// The record that fills a page which has room for `count` records and `bytes` more.
fn last_of_page(records: &[Record], count: usize, bytes: usize) -> Option<usize> {
    let mut sum = 0;
    records.iter().enumerate().position(|(at, record)| {
        sum += record.key.len() + record.value.len();
        at + 1 == count || sum >= bytes
    })
}

impl Cursor {
    /// Checks the caller's grants, passes the barrier, and turns times into positions.
    pub async fn open(
        app: &Arc<App>,
        scope: Scope,
        selection: Selection,
        consistency: Consistency,
    ) -> Result<Self, Problem> {
        let Selection { from, to, since, until, stream, prefix, contains, newest } = selection;
        if stream.is_some() && !prefix.is_empty() {
            return Err(Problem::new(Code::Malformed, "specify a stream or a prefix, not both"));
        }
        scope.allow_below(stream.as_ref().map_or(&prefix, StreamName::prefix))?;
        app.backend.barrier(consistency).await?;
        let end = app.backend.next_seq();
        let start = from.unwrap_or(Seq(newest.map_or(0, |count| end.0.saturating_sub(count as u64))));
        check_start(start, end)?;
        let contains = (!contains.is_empty()).then(|| Arc::new(Finder::new(&contains).into_owned()));
        let left = start..to.unwrap_or(end).clamp(start, end);
        // Whoever follows a stream from a position must learn that events are missing.
        let follows = stream.is_some() && from > Some(Seq(0));
        let expired_before =
            if follows { Seq(0) } else { expired_before(app, &scope, stream.as_ref()).await };
        let mut cursor = Self {
            app: Arc::clone(app),
            scope,
            stream,
            prefix,
            contains,
            kept: Arc::default(),
            left,
            purpose: Purpose::Export,
            on_removed: OnRemoved { expired_before, ..OnRemoved::default() },
        };
        if let Some(time) = since {
            cursor.left.start = cursor.find_time(time).await?.start;
        }
        if let Some(time) = until {
            cursor.left.end = cursor.find_time(time).await?.end;
        }
        Ok(cursor)
    }

    /// The marks of the erased ones among records that this cursor gave.
    pub async fn marks_of(&self, records: &[Record]) -> Result<Marks, Problem> {
        Ok(marks_of(&self.app, &self.scope, records, self.on_removed.erased).await?)
    }

    fn reader(&self) -> Result<ScopedReader, Problem> {
        Ok(self.app.backend.live()?.reader(&self.scope).on_removed(self.on_removed))
    }

    async fn find_time(&self, time: TimestampMs) -> Result<Range<Seq>, Problem> {
        let (reader, left) = (self.reader()?, self.left.clone());
        Ok(blocking(&self.app, self.scope.holder(), move |meter| reader.find_time(time, left.clone(), meter))
            .await?)
    }

    /// The next wanted records: a few hundred kilobytes, or none while other records are passed.
    async fn read(&mut self) -> Result<(Vec<Record>, SenderRuns), Problem> {
        if self.left.is_empty() {
            return Ok(Default::default());
        }
        self.app.guard.renew(&mut self.scope);
        let Stretch { mut records, senders, next } = match self.stream.clone() {
            None if self.on_removed != OnRemoved::default() => {
                let (reader, left) = (self.reader()?, self.left.clone());
                let prefix = self.prefix.clone();
                let stretch = blocking(&self.app, self.scope.holder(), move |meter| {
                    reader.stretch(&prefix, left.clone(), meter)
                })
                .await?;
                if !stretch.records.is_empty() {
                    self.scope.count_records(ReadKind::Watch, Purpose::Tail, &stretch.records);
                }
                stretch
            }
            None => watch::unreserved_stretch(&self.app, &self.scope, self.left.start, &self.prefix)
                .await?
                .before(self.left.end),
            Some(stream) => {
                self.scope.count_read(ReadKind::Scan);
                let (reader, left) = (self.reader()?, self.left.clone());
                let stretch = blocking(&self.app, self.scope.holder(), move |meter| {
                    reader.events(&stream, left.clone(), meter)
                })
                .await?;
                // Only an event shows that the name is not invented.
                let found = self.stream.as_ref().filter(|_| !stretch.records.is_empty());
                self.scope.note_stream(ReadKind::Scan, self.purpose, found.map_or("", StreamName::as_str));
                stretch
            }
        };
        self.left.start = next;
        if let Some(contains) = &self.contains {
            records.retain(|record| contains.find(&record.value).is_some());
        }
        Ok((records, senders))
    }

    /// Folds the next wanted records into `empty` where they lie: a few hundred kilobytes, none while other records are
    /// passed, or up to the one at which `take` breaks. Memory is reserved for the records that the result keeps.
    /// The read cache is left as it is, for this is how all of a ledger is read. After an error the cursor is where it was.
    pub async fn fold<T: AsMut<[Record]> + Clone + Send + Sync + 'static>(
        &mut self,
        empty: T,
        take: impl Fn(&mut T, &LentRecord<'_>) -> ControlFlow<()> + Copy + Send + Sync + 'static,
    ) -> Result<T, Problem> {
        self.app.guard.renew(&mut self.scope);
        let (reader, left) = (self.reader()?, self.left.clone());
        let (stream, prefix, contains) = (self.stream.clone(), self.prefix.clone(), self.contains.clone());
        let (kept, scope, purpose) = (Arc::clone(&self.kept), self.scope.clone(), self.purpose);
        let kind = if stream.is_some() { ReadKind::Scan } else { ReadKind::Watch };
        let read = move |meter: Meter<'_>| {
            let wanted = stream.as_ref().map_or(Wanted::Prefix(&prefix), Wanted::Stream);
            let (mut folded, mut has_found, mut noted) = (empty.clone(), false, Vec::new());
            let next =
                reader.walk(wanted, left.clone(), Caching::Bypass, &mut kept.lock(), meter, |record| {
                    has_found = true;
                    scope.note_key(kind, purpose, (record.key, record.seq), &mut noted);
                    match &contains {
                        Some(contains) if contains.find(record.value).is_none() => ControlFlow::Continue(()),
                        _ => take(&mut folded, record),
                    }
                })?;
            Ok((folded, next, has_found))
        };
        let (app, holder) = (&*self.app, self.scope.holder());
        let (folded, next, has_found) = reserved(
            app,
            holder,
            |found: &mut (T, Seq, bool)| found.0.as_mut(),
            || blocking(app, holder, read.clone()),
        )
        .await?;
        if self.stream.is_some() || has_found {
            self.scope.count_read(kind);
        }
        self.left.start = next;
        Ok(folded)
    }

    /// At most `limit` records; nothing more is read after `bytes_max`. A page may be empty before the end.
    /// After an error the cursor is where it was.
    pub async fn page(&mut self, limit: usize, bytes_max: usize) -> Result<Vec<Record>, Problem> {
        Ok(self.page_with_senders(limit, bytes_max).await?.0)
    }

    /// As [`Cursor::page`], with the senders of the records.
    pub async fn page_with_senders(
        &mut self,
        limit: usize,
        bytes_max: usize,
    ) -> Result<(Vec<Record>, SenderRuns), Problem> {
        let (start, mut reservation) =
            (self.left.start, self.app.memory().reservation(self.scope.holder(), Share::Records));
        let reads_all = self.scope.reads_all();
        'again: loop {
            let (mut records, mut bytes, mut memory) = (Vec::new(), 0, 0);
            let (mut senders, began) = (SenderRuns::default(), Instant::now());
            for stretches in 0.. {
                if self.left.is_empty() || records.len() >= limit || bytes >= bytes_max {
                    break;
                }
                if stretches >= STRETCHES_MAX {
                    if reads_all || began.elapsed() >= PAGE_TIME_MAX {
                        break;
                    }
                    // Unsealed records are read on this thread.
                    tokio::task::yield_now().await;
                }
                let (mut more, of_more) = match self.read().await {
                    // The records before a removed one are served first.
                    Err(problem) if problem.status() == StatusCode::GONE && !records.is_empty() => break,
                    read => read.inspect_err(|_| self.left.start = start)?,
                };
                if !reads_all
                    && let Some(last) = last_of_page(&more, limit - records.len(), bytes_max - bytes)
                {
                    self.left.start = more[last].seq.plus(1);
                    more.truncate(last + 1);
                }
                if let Some(beyond) = more.get(limit - records.len()) {
                    self.left.start = beyond.seq;
                    more.truncate(limit - records.len());
                }
                bytes += more.iter().map(|record| record.key.len() + record.value.len()).sum::<usize>();
                memory += memory_of(&self.app, &more);
                more.iter().for_each(|record| senders.push(record.seq, of_more.of(record.seq)));
                records.extend(more);
                if !reservation.try_cover(memory) {
                    drop(records);
                    self.left.start = start;
                    reservation.wait_for(memory + bytes_max.min(8 * memory)).await?;
                    continue 'again;
                }
            }
            hold(&self.app, &mut records, reservation);
            return Ok((records, senders));
        }
    }
}
