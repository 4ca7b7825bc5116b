//! Stage 1, ingest: admits a client's write by bytes, or refuses it before anything is proposed.
//!
//! Takes requests from the servers, gives them to `batch`, and hands the caller its answer. It owns the byte budget of
//! the pipeline: a request asks for room before its body is read and gives the room back when it is answered, so memory
//! is bounded however slow the disk is; and on the leader it waits while too much is applied and not yet sealed, so that
//! apply never has to.

pub mod end_segment;
pub(super) mod floor;
pub mod founding;
pub(super) mod reserve;
pub mod waiting_room;

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use base::{
    config::Config,
    options::Condition,
    planted::is_planted,
    quota::Holder,
    runtime::entry_work,
    steps::{self, waiting},
};
use store::{state::batch::Draft, wal::Wal};
use tokio::{sync::oneshot, time::Instant};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use self::{
    end_segment::EndSegment, floor::Floor, founding::Founding, reserve::Bypass, waiting_room::WaitingRoom,
};
use super::{
    backpressure::Backpressure,
    budget::{Budget, Reservation},
    disk_space::{check_log, lacks_room},
    gauge::{Gauge, Stay},
    message::{Inbox, Size, ToBatch, WAIT_MAX, Write, Written},
};
use crate::{
    cluster::archives::Objection,
    raft::{Consensus, Consistency},
};

/// What a request costs beside its bytes: its task, its channels, its place in tables.
const REQUEST_OVERHEAD_BYTES: usize = 512;

/// The entrance of the pipeline. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Ingest(Arc<Admission>, Allowance);

/// How much of the disk the ledger's own records and seals may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Allowance {
    /// As much as clients' writes.
    Ordinary,
    Reserve,
}

/// What [`Ingest`] stands on.
#[derive(Debug)]
pub(super) struct IngestDeps {
    pub wal: Wal,
    pub consensus: Consensus,
    pub batch: Inbox,
    /// Set by `batch`.
    pub is_shedding: Arc<AtomicBool>,
    pub gauge: Arc<Gauge>,
    pub unsealed: Backpressure,
    pub end_segment: EndSegment,
    pub bypass: Bypass,
    pub floor: Floor,
}

#[derive(Debug)]
struct Admission {
    budget: Budget,
    waiting_room: WaitingRoom,
    stopping: AtomicBool,
    wal: Wal,
    consensus: Consensus,
    batch: Inbox,
    is_shedding: Arc<AtomicBool>,
    gauge: Arc<Gauge>,
    unsealed: Backpressure,
    end_segment: EndSegment,
    bypass: Bypass,
    floor: Floor,
    founding: OnceLock<Founding>,
    /// How long a request waits for an entry, unless its permit says otherwise.
    wait_max: Duration,
}

/// Requests that lay out their own entry. Smaller ones may share an entry, and many larger ones at once would take much memory.
const PREPARED_BYTES: std::ops::Range<usize> = 256 << 10..4 << 20;

/// A sender that leaves sooner has not timed out: it may never read its answers.
pub const DEPARTURE_AFTER: Duration = Duration::from_secs(1);

const FOR_EVER: Duration = Duration::from_secs(365 * 86_400);

/// Room in the pipeline for one request; given back when it is answered or given up.
#[derive(Debug)]
pub struct Permit {
    room: Reservation,
    admission: Arc<Admission>,
    stay: Stay,
    wait_max: Duration,
}

impl Ingest {
    /// An entrance with a budget of `pipeline.ingest_bytes_max`.
    #[must_use]
    pub(super) fn new(config: &Config, deps: IngestDeps) -> Self {
        let IngestDeps { wal, consensus, batch, is_shedding, gauge, unsealed, end_segment, bypass, floor } =
            deps;
        let bytes_max = config.pipeline.ingest_bytes_max;
        let (budget, stopping) = (Budget::new(bytes_max), AtomicBool::new(false));
        let admission = Admission {
            budget,
            waiting_room: WaitingRoom::new(bytes_max, consensus.sabotage()),
            stopping,
            wal,
            consensus,
            batch,
            is_shedding,
            gauge,
            unsealed,
            end_segment,
            bypass,
            floor,
            founding: OnceLock::new(),
            // Requests also queue while a leader is elected.
            wait_max: WAIT_MAX.max(config.consensus.leader_patience),
        };
        Self(Arc::new(admission), Allowance::Ordinary)
    }

    /// The same entrance, for what retention needs in order to free the disk: [`Ingest::put_reserved`], [`Ingest::write_own`]
    /// and [`Ingest::end_segment`] may use the [reserve](store::wal::Reserve). Permits are refused as before.
    #[must_use]
    pub fn with_reserve(&self) -> Self {
        let is_broken = is_planted(self.0.consensus.sabotage().no_reserve_for_retention);
        Self(self.0.clone(), if is_broken { Allowance::Ordinary } else { Allowance::Reserve })
    }

    /// The same entrance as clients have it.
    #[must_use]
    pub fn without_reserve(&self) -> Self {
        Self(self.0.clone(), Allowance::Ordinary)
    }

    /// From now on `founding` decides whether the first record may be written.
    pub fn guard_first_record(&self, founding: Founding) {
        let _ = self.0.founding.set(founding);
    }

    /// Why the ledger's first record is refused, if it is.
    #[must_use]
    pub fn first_record_objection(&self) -> Option<Objection> {
        self.0.founding.get()?.objection()
    }

    /// Fails while the ledger is new and may stand in the place of another, whose keys a read would call absent. A stale read waits
    /// for no other member.
    ///
    /// # Errors
    /// As [`Ingest::check_first_record`].
    pub async fn check_readable(&self, consistency: Consistency) -> Result<()> {
        match self.first_record_objection() {
            None => Ok(()),
            Some(Objection::Unreported(_)) if consistency == Consistency::Stale => Ok(()),
            Some(_) => self.0.check_first_record().await,
        }
    }

    /// Waits until it is known whether the ledger may get its first record.
    ///
    /// # Errors
    /// [`Code::Unavailable`] while an archive holds another ledger or has never answered, [`Code::NoQuorum`] while the other members
    /// have not been heard; nothing was written.
    pub async fn check_first_record(&self) -> Result<()> {
        self.0.check_first_record().await
    }

    /// Fails while the ledger is below the floor of feature levels.
    ///
    /// # Errors
    /// [`Code::Unavailable`], with the remedy.
    pub fn check_floor(&self) -> Result<()> {
        self.0.floor.check()
    }

    /// Waits for the floor as long as a write does.
    ///
    /// # Errors
    /// As [`Ingest::check_floor`] and [`Ingest::permit`].
    pub async fn wait_for_floor(&self) -> Result<()> {
        self.0.wait_for_floor(self.0.wait_max).await
    }

    /// `pipeline.ingest_bytes_max`: a larger request never gets a permit.
    #[must_use]
    pub fn bytes_max(&self) -> usize {
        self.0.budget.bytes_max()
    }

    /// As [`Ingest::permit_of`], for the node itself or the program that embeds it.
    ///
    /// # Errors
    /// The same.
    pub fn permit(&self, bytes: usize) -> Result<Permit> {
        self.permit_of(Holder::UNLIMITED, bytes)
    }

    /// Asks for room in a holder's part before a body is read. `bytes` is what is known of its size, 0 if nothing is.
    ///
    /// # Errors
    /// [`Code::Overloaded`], [`Code::DiskFull`] or [`Code::Unavailable`], each with a
    /// delay after which to retry; nothing was written.
    pub fn permit_of(&self, holder: Holder, bytes: usize) -> Result<Permit> {
        self.0.check_open()?;
        let bytes = bytes.saturating_add(REQUEST_OVERHEAD_BYTES);
        let room = self.0.budget.room(holder, bytes)?;
        Ok(self.permit_for(room, bytes))
    }

    fn permit_for(&self, room: Reservation, bytes: usize) -> Permit {
        let stay = self.0.gauge.enter(1, bytes as u64);
        Permit { room, admission: self.0.clone(), stay, wait_max: self.0.wait_max }
    }

    /// Room for one small record of the ledger's own, outside the budget: a bulk load may hold all of that.
    ///
    /// # Errors
    /// [`Code::DiskFull`] or [`Code::Unavailable`]; nothing was written.
    pub fn own_permit(&self) -> Result<Permit> {
        self.0.check_open()?;
        let room = Budget::new(Size::SMALL_BYTES_MAX).room(Holder::UNLIMITED, 0)?;
        Ok(self.permit_for(room, 0))
    }

    /// Writes one record of the ledger's own, and returns its position. Fails as any write does.
    pub async fn put_reserved(&self, key: &[u8], value: &[u8], condition: Option<Condition>) -> Result<Seq> {
        let mut draft = Draft::new();
        draft.put_reserved(key, value)?;
        condition.into_iter().for_each(|condition| draft.set_condition(condition));
        self.write_own(draft).await
    }

    /// Writes records of the ledger's own, and returns the position of the first. Fails as any write does.
    pub async fn write_own(&self, draft: Draft) -> Result<Seq> {
        let copy = (self.1 == Allowance::Reserve).then(|| draft.clone());
        let written = async { Ok(self.permit(draft.bytes())?.submit(draft).await?.first_seq) }.await;
        let Some(draft) = copy.filter(|_| lacks_room(&written)) else { return written };
        self.0.check_reserve(draft.bytes())?;
        self.0.floor.check()?;
        self.0.check_first_record().await?;
        // Boxed, so that the futures of all callers stay small.
        Box::pin(self.0.bypass.write(draft)).await
    }

    fn waiting_room(&self) -> &WaitingRoom {
        &self.0.waiting_room
    }

    fn budget(&self) -> &Budget {
        &self.0.budget
    }

    /// Whether it refuses every request, because the node stops.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.stopping.load(Ordering::Acquire)
    }

    /// Whether segments find room on the disk, or need none yet.
    ///
    /// # Errors
    /// [`Code::DiskFull`]; writes are refused then.
    pub fn check_disk(&self) -> Result<()> {
        self.0.unsealed.check_disk()
    }

    /// Whether writes are delayed, or wait, until more is sealed.
    #[must_use]
    pub fn has_backpressure(&self) -> bool {
        self.0.unsealed.is_active()
    }

    /// Whether writes are refused early, because senders have been timing out.
    #[must_use]
    pub fn is_shedding(&self) -> bool {
        self.0.is_shedding.load(Ordering::Relaxed)
    }

    /// Ends the open segment; see [`EndSegment::end`].
    ///
    /// # Errors
    /// Those of ending the segment, and of [`Ingest::permit`].
    pub async fn end_segment(&self) -> Result<Seq> {
        match self.0.check_open() {
            // The open segment does not count: it is sealed at its age anyway, and the log before it can go then.
            open if self.1 == Allowance::Reserve && lacks_room(&open) => self.0.check_reserve(0)?,
            open => open?,
        }
        self.0.check_first_record().await?;
        self.0.end_segment.end().await
    }

    /// A sender has closed its connection after it had waited for [`DEPARTURE_AFTER`]. Its write goes on.
    pub fn note_departure(&self) {
        self.0.note_departure();
    }

    /// Refuses every request from here on; those admitted go on.
    pub fn close(&self) {
        self.0.stopping.store(true, Ordering::Release);
    }
}

/// Reports a caller that drops a write after waiting for [`DEPARTURE_AFTER`].
struct Unanswered<'a> {
    admission: &'a Admission,
    deadline: Instant,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if Instant::now() + WAIT_MAX >= self.deadline + DEPARTURE_AFTER {
            self.admission.note_departure();
        }
    }
}

impl Admission {
    fn note_departure(&self) {
        // A stage that has stopped sheds nothing.
        let _ = self.batch.send(ToBatch::Departure);
    }

    async fn check_first_record(&self) -> Result<()> {
        match self.founding.get().filter(|founding| !founding.is_over()) {
            // Boxed, so that the future of an ordinary write stays small.
            Some(founding) => Box::pin(founding.check()).await,
            None => Ok(()),
        }
    }

    async fn wait_for_floor(&self, patience: Duration) -> Result<()> {
        let may_wait = || {
            self.check_open()?;
            // An embedded ledger's write would wait for ever.
            match self.consensus.has_stopped() {
                true => Err(Error::new(Code::Unavailable, "consensus has stopped; nothing was written")),
                false => Ok(()),
            }
        };
        self.floor.wait(patience, may_wait).await
    }

    /// A follower leaves the decision to the leader.
    fn check_reserve(&self, bytes: usize) -> Result<()> {
        if self.consensus.is_leader() { self.wal.check_reserve(bytes as u64) } else { Ok(()) }
    }

    fn check_open(&self) -> Result<()> {
        if self.stopping.load(Ordering::Acquire) {
            return Err(Error::new(Code::Unavailable, "the node is stopping; nothing was written")
                .retry_after(Duration::from_secs(1)));
        }
        if let Some(stall) = self.consensus.stall() {
            return Err(stall.into());
        }
        match check_log(&self.wal) {
            // A follower with a full disk still admits writes: they go into the leader's log, so the leader's disk decides.
            Err(why) if why.code() == Code::DiskFull && !self.consensus.is_leader() => Ok(()),
            checked => checked,
        }
    }
}

impl Permit {
    /// The same permit, whose request is refused if it is in no entry this long after it is submitted.
    #[must_use]
    pub fn waiting_at_most(self, wait_max: Duration) -> Self {
        Self { wait_max, ..self }
    }

    /// The same permit, for a caller that has no timeout and would gain nothing from a refusal.
    #[must_use]
    pub fn waiting_for_ever(self) -> Self {
        self.waiting_at_most(FOR_EVER)
    }

    /// Makes sure the permit covers `bytes` in all: called as a body of unknown size is decoded.
    ///
    /// # Errors
    /// [`Code::Overloaded`] when the budget is used up; [`Code::TooLarge`] when it never suffices.
    pub fn cover(&mut self, bytes: usize) -> Result<()> {
        let more = self.room.grow_to(bytes.saturating_add(REQUEST_OVERHEAD_BYTES))?;
        if more > 0 {
            self.stay.grow(0, more as u64);
        }
        Ok(())
    }

    /// Hands the request over and waits until it is on a quorum's disks and applied. Giving up waiting
    /// takes the request back only while it is in no entry.
    ///
    /// # Errors
    /// [`Code::PreconditionFailed`], [`Code::IdempotencyMismatch`], [`Code::IdempotencyFull`], [`Code::StaleNumber`];
    /// the refusals of [`Ingest::permit`] while it is provably not in the log; [`Code::OutcomeUnknown`] otherwise.
    pub async fn submit(mut self, mut draft: Draft) -> Result<Written> {
        if draft.is_empty() {
            return Err(Error::new(Code::Malformed, "the request holds no operations"));
        }
        if !self.admission.floor.is_reached() {
            let began = Instant::now();
            // Boxed, so that the future of an ordinary write stays small.
            Box::pin(self.admission.wait_for_floor(self.wait_max)).await?;
            self.wait_max = self.wait_max.saturating_sub(began.elapsed());
        }
        self.admission.check_first_record().await?;
        self.cover(draft.bytes())?;
        // Each request hashes and copies for itself: `batch` is one task for all.
        if draft.lacks_content_hash() {
            entry_work(draft.bytes(), || draft.keep_content_hash());
        }
        if PREPARED_BYTES.contains(&draft.bytes()) {
            entry_work(draft.bytes(), || draft.prepare_entry());
        }
        let is_unbounded = is_planted(self.admission.consensus.sabotage().queue_for_ever);
        let deadline = Instant::now() + if is_unbounded { FOR_EVER } else { self.wait_max };
        // A follower's own backlog holds up no write: it takes the leader's entries only as it has room.
        if self.admission.unsealed.is_active() && !self.admission.consensus.is_led_by_another() {
            waiting("room", self.admission.unsealed.wait_for_room(draft.bytes(), self.wait_max)).await?;
        }
        let (reply, answer) = oneshot::channel();
        let since = steps::are_noted().then(Instant::now);
        let is_numbered = draft.is_numbered();
        let write = Write { draft, reply, room: self.room, deadline, stay: self.stay };
        if self.admission.batch.send(ToBatch::Write(write)).is_err() {
            return Err(Error::new(Code::Unavailable, "the node is stopping; nothing was written")
                .retry_after(Duration::from_secs(1)));
        }
        let lost = |_| Err(Error::new(Code::OutcomeUnknown, "the node stopped before it could answer"));
        // The request may have spent a part of its time before it was submitted.
        let waited = || WAIT_MAX.max(self.wait_max).saturating_sub(deadline.duration_since(Instant::now()));
        let unanswered = Unanswered { admission: &self.admission, deadline };
        let answer = answer.await;
        std::mem::forget(unanswered);
        let answer = answer.unwrap_or_else(lost).map_err(|error| match error.code() {
            // The queue stood still for another reason than load.
            Code::Overloaded if self.admission.consensus.had_outage_within(waited()) => {
                let why = "no leader with a quorum was found in time; nothing was written";
                Error::new(Code::NoQuorum, why).retry_after(Duration::from_secs(1))
            }
            _ => error,
        });
        // An outcome has one status for a run of requests, among which some have no writer.
        let answer = match is_numbered {
            true => answer,
            false => {
                answer.map(|written| Written { writer: None, ..written }).map_err(|it| it.of_writer(None))
            }
        };
        if let Some(since) = since {
            match answer {
                Ok(Written { first_seq, count, replayed, proposed, .. }) => {
                    steps::add("batch", since, proposed);
                    steps::add("replicate", proposed, Instant::now());
                    if !replayed {
                        steps::wrote(first_seq..Seq(first_seq.0 + count));
                    }
                }
                // The request may have been in no entry.
                Err(_) => steps::add("pipeline", since, Instant::now()),
            }
        }
        answer
    }
}
