//! The replicated state: what every member holds in common after applying the same log.
//!
//! ```text
//! entry ─► State::apply ─► open memtable     records by position, newest by key, keys in order
//!                        └► writer           settings, time, idempotency answers
//!                        ─► applied          published last: readers see whole entries or nothing of them
//!
//! View { open, closed … }   what can be read in memory; a new one is published when a segment is full
//!        └► Sealed          all that is older, in files
//! ```
//!
//! Takes entries in log order, gives [`Outcome`]s and reads. Determinism is its law: no clock, no randomness, no map
//! order, no local configuration decides an outcome. This module does not own durability (the log does) nor waiting
//! (the pipeline does).
//!
//! Apply holds the writer's lock; reads of records do not take it.

pub mod archived;
mod arrivals;
pub mod attestation;
mod attested;
pub mod batch;
pub mod boundary;
mod candidates;
mod count;
mod dead_ranges;
mod dispatch;
pub mod entry;
pub mod forwarded;
mod hidden;
mod idempotency;
pub mod idempotency_window;
mod keys;
pub mod leases;
mod lineage;
mod memtable;
mod newer_keys;
mod newest;
mod notes;
pub mod outcome;
mod positions;
mod prefetch;
mod reads;
pub mod record;
mod records;
mod removed_before;
mod run;
mod scan;
mod segment;
pub mod settings;
pub mod shares;
pub mod signers;
mod since;
pub mod spacers;
mod span;
pub mod txn;
mod values;
mod view;
mod writers;

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use base::planted::{Planted, is_planted};
use parking_lot::Mutex;
pub use proof::link;
use types::{
    LogId, SegmentId, Seq, TimestampMs,
    error::{Code, Error, Result},
};

use self::{
    archived::Archived,
    arrivals::Arrivals,
    attestation::{Attestation, Fingerprint},
    attested::Attested,
    batch::BatchView,
    boundary::Boundary,
    dead_ranges::{DeadRanges, Limits},
    dispatch::Dispatcher,
    forwarded::{Forwarded, Mark},
    hidden::Hidden,
    idempotency::{Lookup, Table},
    idempotency_window::remembered,
    leases::Leases,
    memtable::{Memtable, Source},
    outcome::{Outcome, Skipped, Why},
    run::Run,
    segment::{Filling, RECORD_OVERHEAD_BYTES},
    settings::{FEATURE_LEVEL_FLOOR, LEVEL_SPACERS, LEVEL_WRITERS, Settings},
    signers::{Enrolment, encode_rows, enrol},
    view::View,
};
pub use self::{
    dispatch::{Subscriber, Subscription},
    idempotency::TableUse,
    segment::ClosedSegment,
    span::{Span, SpanRun},
    values::Values,
};
use crate::{
    sealed::{ListedSegment, Sealed},
    segment::Note,
};

/// The state of one replica. Applying is for one caller at a time; reading is for anyone.
#[derive(Debug)]
pub struct State {
    sealed: Arc<Sealed>,
    view: ArcSwap<View>,
    writer: Mutex<Writer>,
    /// One past the newest record that readers may see.
    applied: AtomicU64,
    arrivals: Arrivals,
    dispatcher: Dispatcher,
    hidden: Hidden,
    dead_ranges: DeadRanges,
    last_time_ms: AtomicU64,
    /// A copy of the setting, so that requests need not wait for apply to ask.
    feature_level: AtomicU32,
    /// Likewise, for the status.
    segment_bytes: AtomicU64,
    /// Whether the idempotency table had room for anybody's optional key at the last batch, for the same reason.
    has_few_answers: AtomicBool,
    /// About the memory of all memtables.
    unsealed_bytes: AtomicU64,
    options: StateOptions,
}

/// What is a node's own to choose: it decides what a read costs, never what it returns.
#[derive(Clone, Copy, Debug, Default)]
pub struct StateOptions {
    /// Spreads keys over buckets.
    pub hash_seed: u64,
    /// Sealed segments stay in memory, too, as long as they take no more than this. Hot records get what they
    /// leave of it.
    pub recent_bytes_max: u64,
}

/// What only apply touches.
#[derive(Debug, Default)]
struct Writer {
    settings: Option<Settings>,
    idempotency: Table,
    last_time_ms: TimestampMs,
    filling: Filling,
    attested: Attested,
    archived: Archived,
    signers: Arc<Vec<Enrolment>>,
    forwarded: Forwarded,
    leases: Leases,
    /// Of the last entry. A leader's first entry is blank, so this is also the term of a batch that is being applied.
    term: u64,
    forgets_forwarded: Planted,
}

/// Sizes for status and metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// Records ever applied.
    pub records: u64,
    /// About the bytes of memory that hold what is not sealed yet.
    pub unsealed_bytes: u64,
    /// Idempotency answers remembered.
    pub idempotency_answers: u64,
    /// Writers remembered.
    pub writers: u64,
}

impl State {
    /// The state at the end of the newest sealed segment; without segments, before the first entry.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when a segment does not say what the state was.
    pub fn open(sealed: Arc<Sealed>, options: StateOptions) -> Result<Self> {
        let first_seq = sealed.end_seq();
        let mut writer = Writer { filling: Filling::new(sealed.next_id()), ..Writer::default() };
        if let Some(newest) = sealed.segments().last() {
            let boundary = Boundary::decode(&newest.open()?.summary().boundary)?;
            writer.idempotency = remembered(&sealed.segments(), &boundary)?;
            let Boundary { last_time_ms, settings, attested_end, archived, signers, forwarded, .. } =
                boundary;
            (writer.settings, writer.last_time_ms) = (settings, last_time_ms);
            writer.attested = Attested::before(SegmentId(attested_end));
            writer.archived = archived;
            writer.signers = Arc::new(signers);
            writer.forwarded = forwarded;
            writer.leases = Leases::open(&sealed.segments())?;
            writer.term = newest.summary().last_log.term;
        }
        let open = Arc::new(Memtable::new(first_seq, options.hash_seed));
        sealed.lend_to_hot_records(options.recent_bytes_max.cast_signed());
        Ok(Self {
            sealed,
            view: ArcSwap::from_pointee(View { open, closed: Arc::new([]), recent: Arc::new([]) }),
            last_time_ms: AtomicU64::new(writer.last_time_ms),
            feature_level: AtomicU32::new(writer.settings.map_or(0, |settings| settings.feature_level)),
            segment_bytes: AtomicU64::new(writer.settings.map_or(0, |settings| settings.segment_bytes)),
            has_few_answers: AtomicBool::new(false),
            writer: Mutex::new(writer),
            applied: AtomicU64::new(first_seq.0),
            arrivals: Arrivals::default(),
            dispatcher: Dispatcher::new(options.hash_seed),
            hidden: Hidden::default(),
            dead_ranges: DeadRanges::new(first_seq, Limits::DEFAULT),
            unsealed_bytes: AtomicU64::new(0),
            options,
        })
    }

    /// Reads the blocks that [`State::open`] needs, so that a start can repair their segments first.
    ///
    /// # Errors
    /// Those of a segment that is damaged or cannot be read.
    pub fn check_blocks(segments: &[Arc<ListedSegment>]) -> Result<()> {
        let Some(newest) = segments.last() else { return Ok(()) };
        Leases::open(segments)?;
        remembered(segments, &Boundary::decode(&newest.open()?.summary().boundary)?).map(drop)
    }

    /// Whether outcomes inside the [idempotency window](idempotency_window) were dropped, so that only later segments can bring
    /// this state up to date.
    #[must_use]
    pub fn lacks_answers(&self) -> bool {
        self.writer.lock().idempotency.is_incomplete()
    }

    /// The planted bug of a start that takes dropped outcomes for none.
    #[doc(hidden)]
    pub fn ignore_dropped_answers(&self) {
        self.writer.lock().idempotency.assume_complete();
    }

    /// The planted bug of a start that remembers no answers.
    #[doc(hidden)]
    pub fn forget_answers(&self) {
        self.writer.lock().idempotency = Table::default();
    }

    /// The planted bug of a start that remembers writers only for the window.
    #[doc(hidden)]
    pub fn forget_carried_writers(&self) {
        let mut writer = self.writer.lock();
        let window_ms = writer.settings.unwrap_or(Settings::BUILT_IN).idempotency_window_ms;
        let start_ms = writer.last_time_ms.saturating_sub(window_ms);
        writer.idempotency.forget_writers_before(start_ms);
    }

    /// The planted bug of a closing request that deletes its writer's row.
    #[doc(hidden)]
    pub fn delete_closed_writers(&self, bug: Planted) {
        self.writer.lock().idempotency.delete_closed_writers(bug);
    }

    /// The planted bug of a ledger that does not know what was forwarded to it.
    #[doc(hidden)]
    pub fn forget_forwarded(&self, bug: Planted) {
        self.writer.lock().forgets_forwarded = bug;
    }

    /// Applies a settings entry.
    pub fn apply_settings(&self, settings: Settings) {
        let mut writer = self.writer.lock();
        let has_writers = |settings: Settings| settings.feature_level >= LEVEL_WRITERS;
        if writer.settings.replace(settings).is_some_and(|before| !has_writers(before))
            && has_writers(settings)
        {
            writer.idempotency.begin_echoes();
        }
        self.segment_bytes.store(settings.segment_bytes, Ordering::Relaxed);
        self.feature_level.store(settings.feature_level, Ordering::Release);
    }

    /// The ledger's segment size, without waiting for apply; `None` before the first entry.
    #[must_use]
    pub fn segment_bytes(&self) -> Option<u64> {
        Some(self.segment_bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// The settings in force; `None` before the first entry.
    #[must_use]
    pub fn settings(&self) -> Option<Settings> {
        self.writer.lock().settings
    }

    /// The ledger's feature level; `None` before the first entry.
    #[must_use]
    pub fn feature_level(&self) -> Option<u32> {
        Some(self.feature_level.load(Ordering::Acquire)).filter(|level| *level > 0)
    }

    /// Whether the ledger has reached this feature level.
    #[must_use]
    #[inline]
    pub fn has_level(&self, level: u32) -> bool {
        self.feature_level.load(Ordering::Acquire) >= level
    }

    /// Whether the ledger has reached [`FEATURE_LEVEL_FLOOR`]. Jobs that write today's formats wait for that.
    #[must_use]
    pub fn has_reached_floor(&self) -> bool {
        self.has_level(FEATURE_LEVEL_FLOOR)
    }

    /// Applies what a quorum has sealed. This member's own segments are compared with it, here those that are sealed
    /// and in [`State::check_sealed`] the others.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when this member's copy has diverged.
    pub fn apply_attestation(&self, attestation: &Attestation) -> Result<()> {
        let mut writer = self.writer.lock();
        let attested = writer.attested.take(attestation);
        // With the lock held, a segment that is being sealed meanwhile is in this list, or is compared behind it.
        let segments = self.sealed.segments();
        for segment in segments.iter().skip(usize::try_from(attested.start).unwrap_or(usize::MAX)) {
            let summary = segment.summary();
            writer.attested.compare(summary.id(), summary.into())?;
        }
        Ok(())
    }

    /// Compares a segment that has just become one of the sealed with what a quorum has, where that is known already.
    ///
    /// # Errors
    /// As [`State::apply_attestation`].
    pub fn check_sealed(&self, id: SegmentId, here: Fingerprint) -> Result<()> {
        self.writer.lock().attested.compare(id, here)
    }

    /// The segments that are full, sealed here or not, and that no quorum is known to hold alike.
    #[must_use]
    pub fn unattested(&self) -> Range<SegmentId> {
        let writer = self.writer.lock();
        writer.attested.end()..writer.filling.id
    }

    /// Applies how far a leader has archived the ledger.
    pub fn apply_archived(&self, archived: Archived) {
        let mut writer = self.writer.lock();
        let (closed, applied) = (writer.filling.id, self.applied());
        writer.archived.follow(archived, closed, applied);
    }

    /// How far the ledger is in the archive, by what leaders have said in the log.
    #[must_use]
    pub fn archived(&self) -> Archived {
        self.writer.lock().archived
    }

    /// Applies an entry that names a key that a member signs with.
    pub fn apply_enrolment(&self, enrolment: Enrolment) {
        enrol(Arc::make_mut(&mut self.writer.lock().signers), enrolment);
    }

    /// The keys that members sign with and have signed with, in the order they were enrolled.
    #[must_use]
    pub fn signers(&self) -> Arc<Vec<Enrolment>> {
        Arc::clone(&self.writer.lock().signers)
    }

    /// Applies an entry that asks for the end of the open segment.
    pub fn apply_seal(&self) {
        self.writer.lock().filling.end_asked = true;
    }

    /// One past the last record that is in a segment which has ended, sealed or not.
    #[must_use]
    pub fn closed_end(&self) -> Seq {
        self.view.load().open.first_seq()
    }

    /// When the first record of the open segment was written, by the leader's clock; none while it is empty.
    #[must_use]
    pub fn open_since_ms(&self) -> Option<TimestampMs> {
        let open = Arc::clone(&self.view.load().open);
        (open.first_seq() < self.applied()).then(|| open.record(open.first_seq()).timestamp_ms)
    }

    /// When the first record from this segment on was written, be it sealed or in memory; none if there is no such record.
    #[must_use]
    pub fn first_time_ms_from(&self, segment: SegmentId) -> Option<TimestampMs> {
        // Memory first: a record that leaves it meanwhile is in a segment by then.
        let applied = self.applied();
        let view = self.view.load_full();
        let segments = self.sealed.segments();
        let from = usize::try_from(segment.0).unwrap_or(usize::MAX);
        let summaries = segments.get(from..).unwrap_or_default().iter().map(|segment| segment.summary());
        let sealed = summaries.filter(|of| of.records() > 0).map(|of| of.first_timestamp_ms).next();
        let end = segments.last().map_or(Seq(0), |last| last.summary().end_seq);
        sealed
            .or_else(|| (end < applied).then(|| view.record(end)).flatten().map(|record| record.timestamp_ms))
    }

    /// Applies a batch that a member has forwarded, unless it was applied before: then it gives what became of it.
    ///
    /// # Errors
    /// As [`State::apply`].
    pub fn apply_forwarded(&self, mark: &Mark, batch: &BatchView) -> Result<Outcome> {
        let ops = batch.len() as u32;
        let known = {
            let writer = self.writer.lock();
            writer.forwarded.look_up(mark, ops).filter(|_| !is_planted(writer.forgets_forwarded))
        };
        if let Some(outcome) = known {
            return Ok(outcome);
        }
        let outcome = self.apply(batch)?;
        self.writer.lock().forwarded.remember(mark, ops, &outcome);
        Ok(outcome)
    }

    /// Applies a batch: numbers its records, decides its conditions and retries, makes it readable.
    ///
    /// # Errors
    /// When a condition's key has to be looked up among sealed records and cannot be. The state is then of no
    /// more use: whoever guessed would build another ledger.
    pub fn apply(&self, batch: &BatchView) -> Result<Outcome> {
        let mut writer = self.writer.lock();
        let Writer { settings, idempotency, last_time_ms, filling, leases, term, .. } = &mut *writer;
        // A log whose first entry is not its settings was not written by a node; its batches still have
        // one meaning on every replica, so the built-in values stand in.
        let settings = settings.unwrap_or(Settings::BUILT_IN);
        *last_time_ms = batch.timestamp_ms().max(*last_time_ms);
        let now = *last_time_ms;
        idempotency.begin_batch(now, &settings);
        if idempotency.is_incomplete() && batch.groups().next().is_some() {
            return Err(Error::new(
                Code::Corrupt,
                "cannot tell whether a write is a retry: this node's segments have dropped idempotency keys, and the \
                 later segments that allowed it are missing. Copy the missing segments from another member, a backup or \
                 the archive, or replace this member",
            ));
        }
        self.has_few_answers.store(idempotency.has_few(&settings), Ordering::Relaxed);

        let view = self.view.load();
        let into = view.open.append();
        if into.next_seq() == view.open.first_seq().0 {
            filling.first_level = settings.feature_level;
        }
        let bytes_before = view.open.records().bytes();
        let mut run = Run {
            first_seq: into.next_seq(),
            source: Source::new(batch, now),
            into,
            view: &view,
            sealed: &self.sealed,
            hidden: &self.hidden,
            leases,
            term: *term,
            skipped: Vec::new(),
            record_bytes: 0,
            has_spacers: settings.feature_level >= LEVEL_SPACERS,
            spacers: 0,
        };
        let mut conditions = batch.conditions().peekable();
        let (mut next_op, mut told) = (0, None);
        for mut request in batch.keyed_requests() {
            request.numbered.take_if(|_| settings.feature_level < LEVEL_WRITERS);
            let group = request.group;
            run.append(next_op..group.first_op, &mut conditions)?;
            next_op = group.first_op + group.op_count;
            let skip = |why| Skipped { first_op: group.first_op, op_count: group.op_count, why };
            let (lookup, status) = idempotency.decide(&request, &settings);
            if request.numbered.is_some() && std::mem::replace(&mut told, status) != status {
                run.skipped.push(Skipped { op_count: 0, ..skip(Why::Writers(status)) });
            }
            match lookup {
                Lookup::New => {
                    let answer = run.append(group.first_op..next_op, &mut conditions)?;
                    idempotency.record(&request, (answer, status), now, &settings, &mut filling.answers);
                    continue;
                }
                Lookup::Seen(answer) => run.skipped.push(skip(Why::Replayed(answer))),
                Lookup::Mismatch => run.skipped.push(skip(Why::IdempotencyMismatch)),
                Lookup::Full => run.skipped.push(skip(Why::IdempotencyFull)),
                Lookup::Stale => run.skipped.push(skip(Why::StaleNumber)),
            }
            while conditions.next_if(|c| c.op < next_op).is_some() {}
        }
        run.append(next_op..batch.len() as u32, &mut conditions)?;

        let Run { first_seq, into, skipped, record_bytes, .. } = run;
        let mut bytes = 0;
        if into.next_seq() > first_seq {
            bytes = view.open.records().bytes() - bytes_before
                + (into.next_seq() - first_seq) * RECORD_OVERHEAD_BYTES;
            filling.record_bytes += record_bytes;
        }
        self.unsealed_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.last_time_ms.store(now, Ordering::Relaxed);
        let end = into.finish();
        self.dead_ranges.advance(&view, end);
        let records = view.open.records();
        let keys = (first_seq..end.0).map(|seq| records.op(records.slot(seq)).key);
        // From here on readers see the whole batch.
        self.dispatcher.dispatch(Seq(first_seq), keys, || self.applied.store(end.0, Ordering::Release));
        self.arrivals.notify();
        Ok(Outcome { first_seq: Seq(first_seq), skipped })
    }

    /// Ends an entry of the log of this many bytes, after what it says has been applied. Where the open segment
    /// is full it is closed, and what comes goes into the next one; `membership` gives the one in force.
    /// Whether it was.
    ///
    /// # Errors
    /// [`Code::Internal`] when memory is short.
    pub fn end_entry(
        &self,
        log: LogId,
        bytes: u64,
        membership: impl FnOnce() -> Result<Vec<u8>>,
    ) -> Result<bool> {
        let mut writer = self.writer.lock();
        writer.filling.note_entry(log, bytes);
        writer.term = log.term;
        let records = self.applied().0 - self.view.load().open.first_seq().0;
        let settings = writer.settings.unwrap_or(Settings::BUILT_IN);
        if !writer.filling.is_full(records, &settings) {
            writer.filling.end_asked = false;
            return Ok(false);
        }
        self.close(&mut writer, log, membership()?)?;
        Ok(true)
    }

    /// Closes the open segment behind `log`, the last entry that there will ever be of this log, whatever it has come
    /// to. Whether there was anything in it.
    ///
    /// # Errors
    /// As [`State::end_entry`].
    pub fn end_log(&self, log: LogId, membership: Vec<u8>) -> Result<bool> {
        let mut writer = self.writer.lock();
        if writer.filling.first_log.is_none() {
            return Ok(false);
        }
        self.close(&mut writer, log, membership)?;
        Ok(true)
    }

    fn close(&self, writer: &mut Writer, log: LogId, membership: Vec<u8>) -> Result<()> {
        let View { open, closed, recent } = &**self.view.load();
        let (settings, records) =
            (writer.settings.unwrap_or(Settings::BUILT_IN), self.applied().0 - open.first_seq().0);
        let writers = writer.idempotency.end_segment(
            writer.last_time_ms,
            records,
            &settings,
            &mut writer.filling.answers,
        );
        let boundary = Boundary {
            last_time_ms: writer.last_time_ms,
            settings: writer.settings,
            membership,
            attested_end: writer.attested.end().0,
            archived: writer.archived,
            signers: writer.signers.to_vec(),
            forwarded: writer.forwarded.clone(),
            writers,
        };
        let next = Filling::new(SegmentId(writer.filling.id.0 + 1));
        let Filling { id, first_log, answers, first_level, .. } =
            std::mem::replace(&mut writer.filling, next);
        let full = ClosedSegment {
            id,
            first_log: first_log.unwrap_or(log),
            last_log: log,
            settings,
            boundary: boundary.encode()?,
            answers,
            first_level,
            leases: writer.leases.end_segment(open)?,
            table: Arc::clone(open),
        };
        let closed = std::iter::once(Arc::new(full)).chain(closed.iter().cloned()).collect();
        let open = Arc::new(open.successor());
        self.view.store(Arc::new(View { open, closed, recent: Arc::clone(recent) }));
        Ok(())
    }

    /// The segment that has to become a file next, and one past its last record.
    #[must_use]
    pub fn oldest_closed(&self) -> Option<(Arc<ClosedSegment>, Seq)> {
        self.closed_behind(0)
    }

    /// The same for the closed segment behind so many older ones.
    #[doc(hidden)]
    #[must_use]
    pub fn closed_behind(&self, older: usize) -> Option<(Arc<ClosedSegment>, Seq)> {
        let View { open, closed, .. } = &**self.view.load();
        let at = closed.len().checked_sub(older + 1)?;
        let next = at.checked_sub(1).map_or(open, |next| &closed[next].table);
        Some((Arc::clone(&closed[at]), next.first_seq()))
    }

    /// Lets go of the oldest closed segment: its records are sealed. It may stay readable for a while, until newer
    /// ones need its memory.
    pub fn release_oldest_closed(&self) {
        let nobody_applies = self.writer.lock();
        let View { open, closed, recent } = &**self.view.load();
        let Some((sealed, closed)) = closed.split_last() else { return };
        self.unsealed_bytes.fetch_sub(sealed.bytes(), Ordering::Relaxed);
        let (share, newest_first) =
            (self.options.recent_bytes_max, std::iter::once(sealed).chain(recent.iter()));
        // A small ledger of keys stays in memory as a whole, in what hot records do not use.
        let is_whole = recent.last().unwrap_or(sealed).first_seq() == Seq(0)
            && newest_first.clone().map(|segment| segment.sealed_bytes()).sum::<u64>()
                <= share + self.sealed.spare_hot_bytes().min(share);
        // Events are read by position or time, which these memtables do not serve.
        let is_of_keys = self.sealed.segment(sealed.id).is_none_or(|segment| !segment.is_mostly_events());
        let mut bytes = 0;
        let fits = newest_first.take_while(|segment| {
            let fits = is_of_keys && (is_whole || bytes + segment.sealed_bytes() <= share);
            bytes += if fits { segment.sealed_bytes() } else { 0 };
            fits
        });
        let recent = fits.cloned().collect();
        self.view.store(Arc::new(View { open: Arc::clone(open), closed: closed.into(), recent }));
        drop(nobody_applies);
        self.sealed.lend_to_hot_records(share.cast_signed() - bytes.cast_signed());
    }

    /// At most `count_max` records from `from` on that are applied and in memory; none when they are sealed.
    #[must_use]
    pub fn span(&self, from: Seq, count_max: usize) -> Span {
        let left = self.applied().0.saturating_sub(from.0);
        let count_max = count_max.min(usize::try_from(left).unwrap_or(usize::MAX));
        let view = self.view.load();
        let table = view.memtables().find(|table| table.first_seq() <= from);
        table.map_or_else(Span::default, |table| table.span(from, count_max))
    }

    /// One past the newest record that readers see.
    #[must_use]
    pub fn applied(&self) -> Seq {
        Seq(self.applied.load(Ordering::Acquire))
    }

    /// Waits until readers see a record at `position`.
    pub async fn applied_beyond(&self, position: Seq) {
        self.arrivals.until(|| self.applied() > position).await;
    }

    /// What is sealed.
    #[must_use]
    pub fn sealed(&self) -> &Arc<Sealed> {
        &self.sealed
    }

    /// Time of the last applied batch.
    #[must_use]
    pub fn last_time_ms(&self) -> TimestampMs {
        self.last_time_ms.load(Ordering::Relaxed)
    }

    /// About the bytes of memory that hold what is not sealed yet.
    #[must_use]
    pub fn unsealed_bytes(&self) -> u64 {
        self.unsealed_bytes.load(Ordering::Relaxed)
    }

    /// Whether writers should wait for sealing: more than `bytes_max` are not sealed.
    #[must_use]
    pub fn is_full(&self, bytes_max: u64) -> bool {
        self.is_full_with(0, bytes_max)
    }

    /// Whether the state would be [full](Self::is_full) with `more_bytes` unsealed.
    #[must_use]
    pub fn is_full_with(&self, more_bytes: u64, bytes_max: u64) -> bool {
        /// Segments that there is room for, whatever is configured: one fills while others are written.
        const SEGMENTS_MIN: u64 = 4;
        let bytes = self.unsealed_bytes().saturating_add(more_bytes);
        // The cluster's segments may be larger than this node's configuration thinks.
        bytes > bytes_max
            && self.settings().is_none_or(|settings| bytes > settings.segment_bytes.saturating_mul(SEGMENTS_MIN))
            // Only more writes end the open segment: waiting for it would never end.
            && self.oldest_closed().is_some()
    }

    /// Whether a request may be proposed with an idempotency key that it could do without. Such keys leave half of the table,
    /// and of their owner's share, to those that clients ask for. Apply knows no difference between the two.
    pub fn admits_optional_key(
        &self,
        key_and_owner: impl FnOnce() -> (String, Option<shares::Owner>),
    ) -> bool {
        self.has_few_answers.load(Ordering::Relaxed) || {
            let ((key, owner), writer) = (key_and_owner(), self.writer.lock());
            let settings = writer.settings.unwrap_or(Settings::BUILT_IN);
            writer.idempotency.admits_optional(&batch::key_hash(&key), owner, &settings)
        }
    }

    /// Sizes, gathered without stopping anyone for long.
    #[must_use]
    pub fn sizes(&self) -> Sizes {
        let table = &self.writer.lock().idempotency;
        Sizes {
            records: self.applied().0,
            unsealed_bytes: self.unsealed_bytes(),
            idempotency_answers: table.len() as u64,
            writers: table.writers() as u64,
        }
    }

    /// How full a write would find the table of retries at this ledger time.
    #[must_use]
    pub fn table_use(&self, now_ms: TimestampMs) -> TableUse {
        let writer = self.writer.lock();
        writer.idempotency.use_at(now_ms, &writer.settings.unwrap_or(Settings::BUILT_IN))
    }

    /// A digest of everything that replicas must hold in common: equal logs give equal digests.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn digest(&self) -> Result<[u8; 32]> {
        let writer = self.writer.lock();
        let mut hasher = blake3::Hasher::new();
        for seq in 0..self.applied().0 {
            let Some(record) = self.record(Seq(seq))? else { break };
            hasher.update(&record.timestamp_ms.to_le_bytes()).update(&[record.op as u8]);
            hasher.update(&(record.key.len() as u64).to_le_bytes()).update(&record.key);
            hasher.update(&(record.value.len() as u64).to_le_bytes()).update(&record.value);
            let Note { before, after, lease, .. } = self.note(record.seq)?;
            hasher.update([before.into(), after.into(), lease].map(i64::to_le_bytes).as_flattened());
        }
        Ok(*hasher.update(&writer.digest()).finalize().as_bytes())
    }

    /// The part of [`State::digest`] that needs no records, which may be cold or removed.
    #[must_use]
    pub fn tables_digest(&self) -> [u8; 32] {
        self.writer.lock().digest()
    }
}

impl Writer {
    fn digest(&self) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        hasher.update(format!("{:?} {}", self.settings, self.last_time_ms).as_bytes());
        hasher.update(&self.attested.end().0.to_le_bytes());
        hasher.update(&self.archived.to_bytes());
        hasher.update(&encode_rows(&self.signers));
        hasher.update(&self.forwarded.encode());
        hasher.update(format!("{:?}", self.leases).as_bytes());
        self.idempotency.digest(&mut hasher);
        *hasher.finalize().as_bytes()
    }
}

#[cfg(test)]
mod event_tests;
#[cfg(test)]
mod tests;
