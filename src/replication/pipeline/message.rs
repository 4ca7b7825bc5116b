//! What travels between the stages.

use std::{sync::Arc, time::Duration};

use base::config::Config;
use store::{
    state::{
        batch::{Batch, Draft},
        outcome::{Answer, Outcome, RequestOutcome, Why},
    },
    wal::DiskFull,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use types::{
    Seq, WriterStatus,
    error::{Code, Error, Result},
};

use super::{budget::Reservation, gauge::Stay};
use crate::raft::Flight;

/// How long a request waits in all before it is in an entry. OpenTelemetry's exporters give up after 10 s.
pub const WAIT_MAX: Duration = Duration::from_secs(8);

/// The way into `batch`. It has no bound of its own: every write holds a permit of `ingest` until it is answered.
pub type Inbox = mpsc::UnboundedSender<ToBatch>;

/// What `batch` receives.
#[derive(Debug)]
pub enum ToBatch {
    /// ingest → batch: an admitted request.
    Write(Write),
    /// replicate → batch: an entry in flight has been answered.
    Settled(Ticket),
    /// ingest → batch: a sender has stopped waiting for a slow answer.
    Departure,
    /// reload → batch: other limits hold from now on, on a node with so many processors.
    Reload { config: Arc<Config>, processors: usize },
    /// full disk, no quorum → batch: for some time nothing has got through. Whoever waits gets one of these.
    GiveUp {
        /// For what is in no entry yet.
        refused: Error,
        /// For what is in flight.
        unknown: Error,
    },
}

/// What requests are like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// Somebody waits for each record.
    Small,
    /// The requests bring records in bulk, or large ones.
    Large,
}

impl Size {
    /// A request of more bytes is a large one.
    pub const SMALL_BYTES_MAX: usize = 16 << 10;

    /// Of a request of so many bytes.
    #[must_use]
    pub const fn of(bytes: usize) -> Self {
        if bytes <= Self::SMALL_BYTES_MAX { Self::Small } else { Self::Large }
    }
}

/// What `batch` knows an entry in flight by.
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    /// Of which size its requests are.
    pub size: Size,
    /// Its place in the window of that size.
    pub flight: Flight,
    /// Whether requests stayed behind when it closed, so that its time tells how fast the queue moves.
    pub is_saturated: bool,
    /// How many requests it has, and the deadline of the oldest.
    pub requests: usize,
    pub deadline: Instant,
}

/// An admitted request.
#[derive(Debug)]
pub struct Write {
    /// What the request does.
    pub draft: Draft,
    /// Where its answer goes.
    pub reply: oneshot::Sender<Result<Written>>,
    /// Its part of the byte budget.
    pub room: Reservation,
    /// The request is refused if it is in no entry by then.
    pub deadline: Instant,
    /// Its stay in `ingest`, which ends when `batch` takes it.
    pub stay: Stay,
}

/// What a committed, applied and durable write got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// Position of its first record.
    pub first_seq: Seq,
    /// How many records it appended, in consecutive positions.
    pub count: u64,
    /// Whether this is the first answer given again to a retry with the same idempotency key.
    pub replayed: bool,
    /// What the ledger knew of its writer; none unless its key was taken as a numbered one.
    pub writer: Option<WriterStatus>,
    /// When its entry was on its way.
    pub proposed: Instant,
}

/// batch → replicate: an entry with those who wait for it.
#[derive(Debug)]
pub struct Closed {
    /// The operations.
    pub batch: Batch,
    /// The requests they came in, in batch order.
    pub waiting: Vec<Waiting>,
    /// Whether it holds one request and no other is in the stage or in flight.
    pub alone: bool,
    /// Whether it is large, and the next large entry will keep a distance that grows with this one's time.
    pub is_throttled: bool,
    /// When the oldest of them came.
    pub since: Instant,
    /// Until when that request may wait for room at another member that leads.
    pub deadline: Instant,
    /// Goes back to `batch` when the entry is answered.
    pub ticket: Ticket,
}

/// A request in a batch.
#[derive(Debug)]
pub struct Waiting {
    /// Number of its first operation in the batch.
    pub first_op: u32,
    /// How many operations the request has.
    pub op_count: u32,
    /// Where its answer goes.
    pub reply: oneshot::Sender<Result<Written>>,
    /// Given back with the answer.
    pub room: Reservation,
}

/// The requests that wait for an entry in flight.
#[derive(Debug)]
pub struct InFlight {
    /// Of their entry.
    pub ticket: Ticket,
    since: Instant,
    waiting: Vec<Waiting>,
    /// Of those who were answered before it was known what became of it: its bytes are still held.
    rooms: Vec<Reservation>,
}

impl InFlight {
    /// These requests begin to wait.
    #[must_use]
    pub fn new(ticket: Ticket, waiting: Vec<Waiting>) -> Self {
        Self { ticket, since: Instant::now(), waiting, rooms: Vec::new() }
    }

    /// Answers them by what became of it, if they still wait.
    pub fn answer(&mut self, result: Result<Outcome>) {
        answer(std::mem::take(&mut self.waiting), self.since, result);
        self.rooms.clear();
    }

    /// Answers them before that is known.
    pub fn give_up(&mut self, why: &Error) {
        for Waiting { reply, room, .. } in self.waiting.drain(..) {
            // A caller that stopped waiting is not told.
            let _ = reply.send(Err(why.clone()));
            self.rooms.push(room);
        }
    }
}

/// The refusal of a write while the disk is full.
#[must_use]
pub fn disk_full(why: &DiskFull) -> Error {
    let message = format!("{why}; nothing was written; free some space, and writes resume automatically");
    Error::new(Code::DiskFull, message).retry_after(FULL_DISK_RETRY)
}

/// The refusal of a write that has waited, or would wait, too long for an entry.
#[must_use]
pub fn queue_too_long() -> Error {
    let why = "writes arrive faster than the disks or the network between members can handle; nothing was written; retry later";
    Error::new(Code::Overloaded, why).retry_after(Duration::from_secs(1))
}

/// What is told of a write that waits in the log for a disk that is full.
#[must_use]
pub fn waits_for_room() -> Error {
    Error::new(
        Code::OutcomeUnknown,
        "the node's disk is full. The write is queued and will complete once there is room, unless the node stops \
         first: free some space, and retry it with the same Idempotency-Key",
    )
    .retry_after(FULL_DISK_RETRY)
}

/// The refusal of a write on a leader that no quorum answers.
#[must_use]
pub fn no_quorum() -> Error {
    Error::new(Code::NoQuorum, "this node is the leader but cannot reach a quorum; nothing was written")
        .retry_after(NO_QUORUM_RETRY)
}

/// What is told of a write that has been proposed on such a leader.
#[must_use]
pub fn waits_for_quorum() -> Error {
    Error::new(
        Code::OutcomeUnknown,
        "this node is the leader but cannot reach a quorum. The write is in its log and may or may not be committed: \
         retry it with the same Idempotency-Key",
    )
    .retry_after(NO_QUORUM_RETRY)
}

/// When members may have come back or elected another.
const NO_QUORUM_RETRY: Duration = Duration::from_secs(1);

/// When somebody may have freed some space.
const FULL_DISK_RETRY: Duration = Duration::from_secs(5);

/// Answers every request of a batch by what became of its entry.
fn answer(waiting: Vec<Waiting>, proposed: Instant, result: Result<Outcome>) {
    match result {
        Ok(outcome) => {
            let requests = waiting.iter().map(|w| (w.first_op, w.op_count)).collect::<Vec<_>>();
            let writers = outcome.of_writers(requests.iter().map(|(first_op, _)| *first_op));
            let answers = outcome.of_requests(requests.iter().copied()).zip(writers);
            for (waiting, (told, writer)) in waiting.into_iter().zip(answers) {
                // A caller that stopped waiting is not told; its write stands.
                let _ = waiting.reply.send(to_answer(told, writer, proposed));
            }
        }
        Err(error) => refuse(waiting, &error),
    }
}

/// The answer to a request of `op_count` operations that was alone in its entry.
pub(super) fn sole_answer(outcome: &Outcome, op_count: u32, proposed: Instant) -> Result<Written> {
    let told = outcome.of_requests(std::iter::once((0, op_count))).next();
    to_answer(
        told.ok_or_else(|| {
            Error::new(Code::Internal, "internal error: the write may or may not have been stored")
        })?,
        None,
        proposed,
    )
}

/// Answers every request of a batch with the same error.
pub fn refuse(waiting: Vec<Waiting>, error: &Error) {
    for waiting in waiting {
        let _ = waiting.reply.send(Err(error.clone()));
    }
}

fn to_answer(
    (outcome, replayed): (RequestOutcome, bool),
    writer: Option<WriterStatus>,
    proposed: Instant,
) -> Result<Written> {
    let precondition = |newest: Option<Seq>| {
        let now = newest
            .map_or("the key does not exist".into(), |seq| format!("the key's newest version is {seq}"));
        Error::new(Code::PreconditionFailed, format!("the condition did not hold: {now}"))
    };
    match outcome {
        Ok(Answer::Written { first_seq, count }) => Ok(Written { first_seq, count, replayed, writer, proposed }),
        Ok(Answer::PreconditionFailed { newest }) | Err(Why::PreconditionFailed { newest }) => {
            Err(precondition(newest).replayed(replayed).of_writer(writer))
        }
        Err(Why::IdempotencyMismatch) => Err(Error::new(
            Code::IdempotencyMismatch,
            "this Idempotency-Key was already used for a request with different content: use a new key for a new request",
        )),
        Err(Why::IdempotencyFull) => Err(Error::new(
            Code::IdempotencyFull,
            "the table of idempotency keys, or this identity's share of it, is full (limits.idempotency_keys_max); \
             nothing was written; retry when older keys have expired, or raise that setting on every member",
        )
        .retry_after(Duration::from_secs(5))),
        Err(Why::Replayed(answer)) => to_answer((Ok(answer), true), writer, proposed),
        Err(Why::StaleNumber) => Err(Error::new(
            Code::StaleNumber,
            "the writer in this Idempotency-Key has already sent a higher number, so nothing was written now: \
             use its next number, or a new writer",
        )),
        Err(Why::Expanded { .. } | Why::Writers(_)) => Err(Error::new(Code::Internal, "a transaction has no positions")),
        Err(Why::Forgotten) => Err(Error::new(
            Code::OutcomeUnknown,
            "the write reached two leaders, and its outcome is unknown: retry it with the same Idempotency-Key",
        )),
    }
}

/// What whoever waits for a write is told when nobody can know whether it happened.
pub(crate) fn outcome_unknown(why: &str) -> Error {
    Error::new(
        Code::OutcomeUnknown,
        format!("the write may or may not be in the ledger ({why}): retry it with the same Idempotency-Key"),
    )
}
