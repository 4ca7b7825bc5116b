//! Cursors: the one check, for all routes, that the ledger still has what a follower has seen. The follower keeps the cursor.
//!
//! `cursor` has the format and `verdict` the decision. This file reads the ledger for them, and words the refusal.

mod cursor;
#[cfg(test)]
mod tests;
mod verdict;

use std::{ops::RangeInclusive, sync::Arc};

use base::{
    access::Scope,
    data_dir::identity::epoch_of,
    memory::Meter,
    wire::{SCRIBE_CURSOR, SCRIBE_PARTS_AT, SCRIBE_REASON},
};
use engine::read::{Consistency, Record, ScopedReader};
use hyper::header::HeaderValue;
use proof::stream_name::StreamName;
use types::{
    Seq, TimestampMs,
    error::{Code, Error, Result},
};

pub use self::cursor::Seen;
use self::{
    cursor::{Issuer, content_of, short_hash},
    verdict::{History, Verdict, judge},
};
use super::{blocking::blocking, retention::try_expired_before};
use crate::api::{
    app::{
        App,
        cursors::{Epoch, Mark},
    },
    response::problem::Problem,
};

/// This member's history, as one caller may see it.
#[derive(Clone)]
struct Applied {
    reader: ScopedReader,
    issuer: Issuer,
    epochs: Arc<[Epoch]>,
    end: Seq,
}

/// An [`Applied`] during one read.
struct Reading<'a>(&'a Applied, Meter<'a>);

impl History for Reading<'_> {
    fn issuer(&self) -> Issuer {
        self.0.issuer
    }

    fn epochs(&self) -> &[Epoch] {
        &self.0.epochs
    }

    fn end(&self) -> Seq {
        self.0.end
    }

    fn known_time(&self, seq: Seq) -> RangeInclusive<TimestampMs> {
        self.0.reader.known_time(seq)
    }

    fn time(&self, seq: Seq) -> Result<Option<TimestampMs>> {
        self.0.reader.time(seq)
    }

    fn content(&self, seq: Seq) -> Option<u32> {
        self.0.reader.record(seq, self.1).ok()?.as_ref().map(content_of)
    }
}

/// The time of a record at either end of a segment, or 0 if a salvage has made that unknown.
fn known_exactly(reader: &ScopedReader, seq: Seq) -> TimestampMs {
    *reader.known_time(seq).start()
}

fn read_epochs(reader: &ScopedReader, newest: u32) -> Result<Arc<[Epoch]>> {
    let mut epochs = vec![Epoch { number: 1, ..Epoch::default() }];
    for number in 2..=newest {
        match reader.epoch_start(number)? {
            Some(start) => {
                let time_ms = start.0.checked_sub(1).map_or(0, |last| known_exactly(reader, Seq(last)));
                let (before, link_ms) = (Mark { end: start, time_ms }, known_exactly(reader, start));
                epochs.push(Epoch { number, before, link_ms });
            }
            None if number == newest => {
                let why = "this member is still copying the ledger: retry, or use another member";
                return Err(Error::new(Code::Unavailable, why));
            }
            // Another restore has taken this number.
            None => {}
        }
    }
    Ok(epochs.into())
}

impl Applied {
    async fn now(app: &App, scope: &Scope) -> Result<Self> {
        let live = app.backend.live()?;
        let (reader, end) = (live.reader(scope), app.backend.next_seq());
        let (cluster, epochs) = match live.cursors.lineage.get() {
            Some(lineage) => lineage,
            None => {
                let (id, reader) = (app.node.raft_ids().cluster_id, reader.clone());
                let newest = epoch_of(&id);
                let epochs = blocking(app, scope.holder(), move |_| read_epochs(&reader, newest)).await?;
                live.cursors.lineage.get_or_init(|| (short_hash(id.as_bytes()), epochs))
            }
        };
        let founded_ms = if end > Seq(0) { known_exactly(&reader, Seq(0)) } else { 0 };
        let issuer =
            Issuer { cluster: *cluster, epoch: epochs.last().copied().unwrap_or_default(), founded_ms };
        Ok(Self { reader, issuer, epochs: Arc::clone(epochs), end })
    }

    async fn judge(&self, app: &App, scope: &Scope, seen: &Seen) -> Result<Verdict> {
        let (applied, seen) = (self.clone(), seen.clone());
        blocking(app, scope.holder(), move |meter| judge(&seen, &Reading(&applied, meter))).await
    }
}

impl Seen {
    /// Goes on from the cursor of a watch or a paged read. `none`, or no text, begins at position 0.
    ///
    /// # Errors
    /// 400 for an invalid cursor, 409 for a lost history, and 503 while that cannot be told.
    pub async fn resume(app: &App, scope: &Scope, cursor: &[u8]) -> Result<Self, Problem> {
        if matches!(cursor, b"" | b"none") {
            return Ok(Self::default());
        }
        let seen = Self { stream: None, expired_before: Seq(0), ..Self::decode(cursor)? };
        seen.check(app, scope, cursor).await
    }

    /// As [`Seen::resume`] for a consumer, which begins at the stream's oldest kept event.
    pub async fn of_consumer(
        app: &App,
        scope: &Scope,
        stream: &StreamName,
        cursor: Option<&[u8]>,
    ) -> Result<Self, Problem> {
        if let Some(cursor) = cursor {
            let seen = Self::decode(cursor)?;
            seen.check_stream(stream)?;
            return seen.check(app, scope, cursor).await;
        }
        let mut seen = Self { stream: Some(short_hash(stream.prefix())), ..Self::default() };
        app.backend.barrier(Consistency::Linearizable).await?;
        seen.skip_expired(app, scope, try_expired_before(app, scope, Some(stream)).await?).await?;
        Ok(seen)
    }

    /// Compares what was decoded from `cursor` with the ledger.
    async fn check(mut self, app: &App, scope: &Scope, cursor: &[u8]) -> Result<Self, Problem> {
        if app.backend.live()?.cursors.has_issued(cursor) {
            return Ok(self);
        }
        // What a member has applied is final. What it lacks, it may only lack yet.
        let mut verdict = Applied::now(app, scope).await?.judge(app, scope, &self).await?;
        if verdict != Verdict::Kept {
            app.backend.barrier(Consistency::Linearizable).await?;
            verdict = Applied::now(app, scope).await?.judge(app, scope, &self).await?;
        }
        // A watch or a paged read keeps its cursor out of its caller's sight.
        let (position, follower) =
            (self.position(), if self.stream.is_some() { "the cursor" } else { "the read" });
        let (reason, parts_at, what) = match verdict {
            Verdict::Kept => return Ok(self),
            Verdict::OtherLedger => (
                "other-ledger",
                Seq(0),
                format!("{follower} is of another ledger: check the server's address"),
            ),
            Verdict::PartsAt(at) => {
                let what = format!(
                    "the ledger was restored or rolled back, and has lost records that {follower} has passed: {follower} is at \
                     position {position}, and only the history before position {at} is known to be the same"
                );
                ("restored", at, what)
            }
        };
        self.cut(parts_at);
        self.advance(app, scope, parts_at).await?;
        Err(self.refusal(app, reason, parts_at, &what))
    }

    /// Fails if events of a consumer's stream have expired before it has read them. Call it after a search from the cursor's
    /// position, because a search leaves out the events that expire while it runs.
    pub async fn check_expiry(&self, app: &App, scope: &Scope, stream: &StreamName) -> Result<(), Problem> {
        let horizon = try_expired_before(app, scope, Some(stream)).await?;
        let unread = self.position().max(self.expired_before)..horizon;
        if unread.is_empty() {
            return Ok(());
        }
        let (reader, name, range) = (app.backend.live()?.reader(scope), stream.clone(), unread.clone());
        if !blocking(app, scope.holder(), move |_| reader.has_expirable_events(&name, range.clone())).await? {
            return Ok(());
        }
        let mut onward = self.clone();
        onward.skip_expired(app, scope, horizon).await?;
        let what = format!(
            "events of the stream {stream} between the positions {} and {horizon} have expired before they were read",
            unread.start
        );
        Err(onward.refusal(app, "expired", horizon, &what))
    }

    /// The answer to a consumer that has met records which a salvage has lost, from `start` up to this cursor.
    pub fn refusal_of_salvage(&self, app: &App, stream: &StreamName, start: Seq) -> Problem {
        let end = self.position();
        let what = format!(
            "the ledger was restored from damaged data, and has lost records between the positions {start} and {end} that may \
             be events of the stream {stream}"
        );
        self.refusal(app, "restored", end, &what)
    }

    /// Accepts the expiry before `horizon`.
    async fn skip_expired(&mut self, app: &App, scope: &Scope, horizon: Seq) -> Result<()> {
        self.expired_before = horizon;
        let may_skip = !app.backend.live()?.reader(scope).may_have_lasting_events(self.position());
        self.advance(app, scope, if may_skip { horizon } else { Seq(0) }).await
    }

    /// Moves on behind the records of a page, in ascending order, and then to `end`, which is applied. It never moves back.
    /// The cursor is this cluster's from here on.
    pub async fn pass_page(&mut self, app: &App, scope: &Scope, records: &[Record], end: Seq) -> Result<()> {
        let known = self.position();
        for Record { seq, timestamp_ms, .. } in records.iter().filter(|record| record.seq < end) {
            self.push(Mark { end: seq.plus(1), time_ms: *timestamp_ms }, None);
        }
        let applied = Applied::now(app, scope).await?;
        self.issuer = applied.issuer;
        if end <= known {
            return Ok(());
        }
        let last = Seq(end.0 - 1);
        let is_sealed = app.backend.is_sealed(last);
        if self.position() < end {
            let reader = applied.reader.clone();
            let time = match reader.known_time(last).into_inner() {
                (earliest, latest) if earliest == latest => Some(latest),
                _ => blocking(app, scope.holder(), move |_| reader.time(last)).await?,
            };
            // A lost record's mark holds with any time.
            let time_ms = time.or(self.marks.last().map(|mark| mark.time_ms)).unwrap_or_default();
            self.push(Mark { end, time_ms }, None);
        }
        if !is_sealed {
            self.content = Reading(&applied, Meter::NONE).content(last);
        }
        Ok(())
    }

    /// As [`Seen::pass_page`], without records.
    pub async fn advance(&mut self, app: &App, scope: &Scope, end: Seq) -> Result<()> {
        self.pass_page(app, scope, &[], end).await
    }

    /// The cursor, for a follower that will soon send it back: this run of the node then needs no read to check it.
    pub fn issue(&self, app: &App) -> String {
        let cursor = self.encode();
        if let Ok(live) = app.backend.live() {
            live.cursors.note_issued(cursor.as_bytes());
        }
        cursor
    }

    /// The answer to a lost history, which offers this cursor.
    fn refusal(&self, app: &App, reason: &'static str, parts_at: Seq, what: &str) -> Problem {
        let cursor = self.issue(app);
        let detail = if self.stream.is_some() {
            format!("{what}. To accept that and go on from position {parts_at}, use the cursor of this error")
        } else {
            format!("{what}. To accept that, go on from position {parts_at}")
        };
        let header = HeaderValue::from_str(&cursor).ok().map(|cursor| (SCRIBE_CURSOR, cursor));
        let problem = Problem::new(Code::HistoryLost, detail)
            .with_member("reason", reason)
            .with_member("parts_at", parts_at.0)
            .with_member("cursor", cursor)
            .with_header((SCRIBE_REASON, HeaderValue::from_static(reason)))
            .with_header((SCRIBE_PARTS_AT, parts_at.0.into()));
        header.into_iter().fold(problem, Problem::with_header)
    }
}
