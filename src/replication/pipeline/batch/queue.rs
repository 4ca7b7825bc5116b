//! The requests of one size that wait for an entry, and that size's entries in flight.
//!
//! Under lasting overload, a request that waits long is written after its sender has given up and sent it again. So the
//! wait is bounded three ways: a request is refused at its deadline; it is refused at once where the queue is measured to
//! move too slowly for that; and no more is in flight, beyond recall, than the disks and links carry in a few seconds.
//! Both times shrink while senders [leave](super::overload), but never below what the disk's syncs take anyway.

use std::{collections::VecDeque, time::Duration};

use base::planted::Planted;
use store::state::batch::{Batch, Draft};
use tokio::{sync::oneshot, time::Instant};
use types::error::{Error, Result};

use super::overload::Overload;
use crate::{
    pipeline::{
        budget::Reservation,
        gauge::Stay,
        message::{Size, Ticket, WAIT_MAX, Waiting, Written, queue_too_long},
    },
    raft::Window,
};

/// What is in flight takes about this long at most. With the wait before it, that stays below a usual sender's timeout of 15 s.
const IN_FLIGHT_TIME: Duration = Duration::from_secs(4);
const IN_FLIGHT_BYTES_AT_FIRST: u64 = 2 << 20;
/// A disk with slow syncs would gain nothing from smaller entries.
const IN_FLIGHT_BYTES_MIN: u64 = 128 << 10;

/// The wait and the time in flight while requests are shed. Together they stay below a timeout of five seconds.
const SHEDDING_WAIT: Duration = Duration::from_millis(1_500);
const SHEDDING_IN_FLIGHT_TIME: Duration = Duration::from_secs(2);

/// What both times leave for an entry's bytes where syncs are slow. Less would lower the rate, and answer nobody sooner.
const BESIDE_SYNCS: Duration = Duration::from_secs(1);

/// Entries beyond their configured number are in flight only while all pass within this time.
const WIDE_TIME: Duration = Duration::from_millis(500);

/// Rates of so many entries say how fast the queue moves. The highest counts, so one slow entry refuses nobody.
const RATES: usize = 4;

/// A request that waits for its entry to close.
#[derive(Debug)]
pub(super) struct Queued {
    pub draft: Draft,
    pub reply: oneshot::Sender<Result<Written>>,
    pub room: Reservation,
    pub since: Instant,
    pub deadline: Instant,
    /// Its stay in `batch`.
    pub _stay: Stay,
}

impl Queued {
    fn refuse(self, why: Error) {
        // A caller that stopped waiting is not told.
        let _ = self.reply.send(Err(why));
    }
}

/// Requests of one size.
#[derive(Debug)]
pub(super) struct Queue {
    size: Size,
    backlog: VecDeque<Queued>,
    pub ops: usize,
    pub bytes: usize,
    /// Its entries that are proposed and not answered.
    pub inflight: usize,
    /// When its last entry closed.
    pub closed: Option<Instant>,
    window: Window,
    /// Bytes a second, measured by the newest entries that left requests behind. Empty once an entry has left none.
    rates: VecDeque<f64>,
    /// What passes in [`WIDE_TIME`], at the rate of the last entry.
    wide_bytes: u64,
    pub overload: Overload,
    /// What a sync takes beside its bytes.
    pub sync_cost: Duration,
}

impl Queue {
    pub const fn new(size: Size) -> Self {
        let window = Window::new(IN_FLIGHT_TIME, IN_FLIGHT_BYTES_AT_FIRST, IN_FLIGHT_BYTES_MIN..=u64::MAX);
        Self {
            size,
            backlog: VecDeque::new(),
            ops: 0,
            bytes: 0,
            inflight: 0,
            closed: None,
            window,
            rates: VecDeque::new(),
            wide_bytes: 0,
            overload: Overload::None,
            sync_cost: Duration::ZERO,
        }
    }

    pub const fn is_in_use(&self) -> bool {
        self.inflight > 0 || self.ops > 0
    }

    /// When the oldest request came.
    pub fn since(&self) -> Option<Instant> {
        self.backlog.front().map(|oldest| oldest.since)
    }

    /// The deadline of the oldest request.
    pub fn deadline(&self) -> Option<Instant> {
        self.backlog.front().map(|oldest| oldest.deadline)
    }

    /// When a request with this deadline is refused.
    pub fn refused_at(&self, deadline: Instant) -> Instant {
        if !self.overload.is_shedding() {
            return deadline;
        }
        let wait = SHEDDING_WAIT.max(self.sync_cost + BESIDE_SYNCS);
        deadline.checked_sub(WAIT_MAX.saturating_sub(wait)).unwrap_or(deadline)
    }

    /// How long what is in flight may take. An entry waits for the sync that is under way, and then for its own.
    fn in_flight_time(&self) -> Duration {
        let time = if self.overload.is_recent() { SHEDDING_IN_FLIGHT_TIME } else { IN_FLIGHT_TIME };
        time.max(2 * self.sync_cost + BESIDE_SYNCS)
    }

    /// Queues a request, or refuses it if what is ahead will take until after its deadline.
    pub fn push(&mut self, request: Queued) {
        if self.rates.len() == RATES && !self.backlog.is_empty() {
            let rate = self.rates.iter().copied().fold(0.0, f64::max);
            let ahead = self.bytes as u64 + self.window.in_flight();
            if ahead as f64 > rate * (request.deadline - request.since).as_secs_f64() {
                return request.refuse(queue_too_long());
            }
        }
        self.ops += request.draft.len();
        self.bytes += request.draft.bytes();
        self.backlog.push_back(request);
    }

    fn pop(&mut self) -> Option<Queued> {
        let request = self.backlog.pop_front()?;
        self.ops -= request.draft.len();
        self.bytes -= request.draft.bytes();
        Some(request)
    }

    /// Drops the oldest requests while nobody waits for them.
    pub fn drop_cancelled(&mut self) {
        while self.backlog.front().is_some_and(|oldest| oldest.reply.is_closed()) {
            self.pop();
        }
    }

    /// An entry gathers no more than the window holds.
    fn entry_bytes_max(&self, configured: usize) -> usize {
        self.window.bytes().min(configured as u64) as usize
    }

    /// The size of the next entry, if there is one, where an entry gathers up to `bytes_max`.
    fn next_bytes(&self, bytes_max: usize) -> Option<u64> {
        let oldest = self.backlog.front()?;
        Some(oldest.draft.bytes().max(self.bytes.min(self.entry_bytes_max(bytes_max))) as u64)
    }

    /// Whether there is a next entry, and the window has room for it.
    pub fn next_fits(&self, bytes_max: usize) -> bool {
        self.next_bytes(bytes_max).is_some_and(|bytes| self.window.fits(bytes))
    }

    /// Whether what is in flight, with the next entry, has at most `wide_bytes` and passes quickly.
    pub fn may_widen(&self, bytes_max: usize, wide_bytes: usize) -> bool {
        let limit = self.wide_bytes.min(wide_bytes as u64);
        self.next_bytes(bytes_max).is_some_and(|bytes| self.window.in_flight() + bytes <= limit)
    }

    /// Takes the next entry out.
    pub fn take(&mut self, ops_max: usize, bytes_max: usize, now: Instant) -> (Batch, Vec<Waiting>, Ticket) {
        let bytes_max = self.entry_bytes_max(bytes_max);
        let mut batch = Batch::default();
        let (mut waiting, deadline) = (Vec::new(), self.deadline().unwrap_or(now));
        while let Some(first) = self.backlog.front() {
            let (ops, bytes) = (first.draft.len(), first.draft.bytes());
            // A first request always goes in, however large: one request is never split.
            let over = batch.len() + ops > ops_max || batch.bytes() + bytes > bytes_max;
            if !batch.is_empty() && (over || !batch.has_room(bytes)) {
                break;
            }
            if let Some(Queued { draft, reply, room, .. }) = self.pop() {
                let op_count = u32::try_from(ops).unwrap_or(u32::MAX);
                let first_op = batch.append(draft);
                waiting.push(Waiting { first_op, op_count, reply, room });
            }
            self.drop_cancelled();
        }
        self.inflight += 1;
        self.closed = Some(now);
        let flight = self.window.send(batch.bytes() as u64, now);
        let (is_saturated, requests) = (!self.backlog.is_empty(), waiting.len());
        (batch, waiting, Ticket { size: self.size, flight, is_saturated, requests, deadline })
    }

    /// An entry in flight has been answered.
    pub fn settled(&mut self, ticket: Ticket, now: Instant) {
        self.inflight -= 1;
        // A request's deadline counts from its arrival, so this includes its wait for room.
        let took = (now + WAIT_MAX).saturating_duration_since(ticket.deadline);
        self.overload.note_answers(ticket.requests, took, now);
        self.window.set_target(self.in_flight_time(), self.sync_cost);
        let rate = self.window.answered(ticket.flight, now);
        self.try_one_more(&ticket, now);
        self.wide_bytes = (rate * WIDE_TIME.as_secs_f64()) as u64;
        if !self.is_in_use() || !ticket.is_saturated {
            self.rates.clear();
        } else {
            self.rates.truncate(RATES - 1);
            self.rates.push_front(rate);
        }
    }

    /// Makes room for a second request after a single one was answered in time. A window grows by a factor, which may come to
    /// less than that. Entries would then all have one size, and never show that a slow sync takes no longer for more.
    fn try_one_more(&mut self, ticket: &Ticket, now: Instant) {
        let Some(next) = self.backlog.front().filter(|_| ticket.is_saturated && !self.overload.is_shedding())
        else {
            return;
        };
        let (bytes, took) = ticket.flight.measured(now);
        if ticket.requests == 1 && took < IN_FLIGHT_TIME {
            self.window.widen_to(bytes + next.draft.bytes() as u64);
        }
    }

    /// Refuses the requests whose deadline has come, and returns the earliest deadline of the others.
    pub fn refuse_overdue(&mut self, renews_shedding: Planted, now: Instant) -> Option<Instant> {
        for _ in 0..self.backlog.len() {
            match self.pop()? {
                request if self.refused_at(request.deadline) <= now => {
                    self.overload.note_refusal(renews_shedding, now);
                    request.refuse(queue_too_long());
                }
                request => {
                    self.ops += request.draft.len();
                    self.bytes += request.draft.bytes();
                    self.backlog.push_back(request);
                }
            }
        }
        self.backlog.iter().map(|request| self.refused_at(request.deadline)).min()
    }

    pub fn refuse_all(&mut self, why: &Error) {
        while let Some(request) = self.pop() {
            request.refuse(why.clone());
        }
    }
}
