//! The batches of a producer between `send` and their acknowledgement, and what is due next. No I/O.

use std::{collections::VecDeque, fs::File, path::PathBuf, time::Duration};

use bytes::Bytes;
use tokio::time::Instant;

use super::spool::BatchFile;
use crate::ClientError;

/// A batch stays below this size, unless it is one event.
pub(super) const BATCH_BYTES: u64 = 1 << 20;
/// The ledger adds a key to each event, and the smallest node must still take the batch.
const BATCH_EVENTS_MAX: u64 = 32 << 10;

/// How long a batch waits for more events while the sender is free.
const LINGER: Duration = Duration::from_millis(50);
/// Leaves half of the second that a power cut may cost to the disk.
const SYNC_EVERY: Duration = Duration::from_millis(500);
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The pause after the spool has failed.
pub(super) const SPOOL_PAUSE: Duration = Duration::from_secs(1);

/// How long a failure lasts before it is reported, and between its reports.
const REPORT_AFTER: Duration = Duration::from_secs(10);
pub(super) const REPORT_EVERY: Duration = Duration::from_mins(1);

/// What has become of a producer's events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Events that are acknowledged, and how many of them dead producers had left.
    pub stored: u64,
    pub stored_adopted: u64,
    pub refused: u64,
    /// Events that may be in the ledger twice.
    pub doubtful: u64,
    pub damaged_files: u64,
    /// Acknowledged batches that the ledger no longer has, at most.
    pub lost_batches: u64,
    /// What is not acknowledged: all bytes, and the producer's own events.
    pub pending_bytes: u64,
    pub pending_events: u64,
    /// Whether the last look at the spool has failed to adopt something.
    pub has_unadopted: bool,
    /// Why the batch in flight is not stored yet, once the producer has ended.
    pub trouble: Option<ClientError>,
}

/// What a batch counts for in the queue.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub bytes: u64,
    /// `None` for a batch that a dead producer has left.
    pub own_events: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Batch {
    pub size: Size,
    pub file: Option<BatchFile>,
    /// The request's body, where there is no file.
    pub body: Vec<u8>,
    pub is_synced: bool,
}

/// The batch that `send` fills.
#[derive(Debug)]
pub(super) struct Open {
    pub batch: Batch,
    pub handle: Option<File>,
    due_at: Option<Instant>,
}

/// A batch that is durable, and ready to be sent.
#[derive(Debug)]
pub(super) struct Packed {
    pub size: Size,
    pub file: Option<BatchFile>,
    /// Whether the batch has the number of a dead producer's writer.
    pub was_found: bool,
    pub events: u64,
    pub body: Bytes,
    pub compressed: Bytes,
}

/// What the packer does next.
#[derive(Debug)]
pub(super) enum Job {
    Pack(Batch),
    Sync(Vec<PathBuf>),
    /// Look for the parts of dead producers, for the callers up to this one.
    Look(u64),
    Report(ClientError, Duration),
    Wait(Instant),
    Stop,
}

/// What a flush waits for.
#[derive(Debug)]
pub(super) struct Ticket {
    batches: u64,
    look: u64,
    failures_told: u64,
}

/// A failure that the sender keeps retrying.
#[derive(Debug)]
struct Trouble {
    error: ClientError,
    since: Instant,
    report_at: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    pub open: Option<Open>,
    waiting: VecDeque<Batch>,
    adopted: VecDeque<Batch>,
    pub packed: Option<Packed>,
    /// Batches that the packer or the sender has, or that are packed.
    taken: usize,
    /// Counts of the producer's own batches: `begun ≥ flushed`, and `begun ≥ settled`.
    pub begun: u64,
    flushed: u64,
    settled: u64,
    adopted_unsettled: usize,
    has_unsynced: bool,
    looks_asked: u64,
    pub looks_done: u64,
    sync_at: Option<Instant>,
    look_at: Option<Instant>,
    pack_at: Option<Instant>,
    trouble: Option<Trouble>,
    /// The last of the failures by which events will never be acknowledged, and how many of them a flush has returned.
    failure: Option<ClientError>,
    failures: u64,
    failures_told: u64,
    closing: Option<(Instant, Ticket)>,
    pub is_stopped: bool,
    pub has_ended: bool,
    pub totals: Totals,
}

impl Queue {
    pub fn new() -> Self {
        Self { looks_asked: 1, ..Self::default() }
    }

    pub fn takes_events(&self) -> bool {
        self.closing.is_none() && !self.is_stopped
    }

    /// Whether the open batch can take a frame of this size.
    pub fn has_room(&self, bytes: u64) -> bool {
        self.open
            .as_ref()
            .map(|open| open.batch.size)
            .is_some_and(|size| size.bytes + bytes < BATCH_BYTES && size.own_events < Some(BATCH_EVENTS_MAX))
    }

    /// Ends the open batch, and begins the next.
    pub fn begin(&mut self, file: Option<(BatchFile, File)>) {
        self.end_open();
        let (file, handle) = file.unzip();
        let batch = Batch { size: Size { bytes: 0, own_events: Some(0) }, file, ..Batch::default() };
        self.open = Some(Open { batch, handle, due_at: None });
        self.begun += 1;
    }

    pub fn end_open(&mut self) {
        self.waiting.extend(self.open.take().map(|open| open.batch));
    }

    /// Counts a frame that the open batch has taken.
    pub fn count(&mut self, bytes: u64) {
        if let Some(Open { batch, .. }) = &mut self.open {
            batch.size = Size {
                bytes: batch.size.bytes + bytes,
                own_events: batch.size.own_events.map(|count| count + 1),
            };
            (batch.is_synced, self.has_unsynced) = (false, batch.file.is_some());
            self.totals.pending_bytes += bytes;
            self.totals.pending_events += 1;
        }
    }

    pub fn next_job(&mut self, now: Instant) -> Job {
        let is_due = |at: Option<Instant>| at.is_none_or(|at| at <= now);
        let deadline = self.closing.as_ref().map(|(deadline, _)| *deadline);
        let is_done = self.closing.as_ref().is_some_and(|(_, ticket)| self.has_flushed(ticket));
        if self.is_stopped || is_done || deadline.is_some_and(|deadline| deadline <= now) {
            return Job::Stop;
        }
        if is_due(self.look_at) {
            return Job::Look(self.looks_asked);
        }
        if self.has_unsynced && is_due(self.sync_at) {
            return Job::Sync(self.take_unsynced());
        }
        if let Some(trouble) = self.trouble.as_mut().filter(|trouble| trouble.report_at <= now) {
            trouble.report_at = now + REPORT_EVERY;
            return Job::Report(trouble.error.clone(), now - trouble.since);
        }
        let open_at = self.open.as_mut().map(|open| *open.due_at.get_or_insert(now + LINGER));
        if self.taken == 0 && (self.flushed == self.begun || is_due(open_at)) && self.waiting.is_empty() {
            self.end_open();
        }
        if self.packed.is_none()
            && is_due(self.pack_at)
            && let Some(batch) = self.adopted.pop_front().or_else(|| self.waiting.pop_front())
        {
            self.taken += 1;
            return Job::Pack(batch);
        }
        if self.looks_done < self.looks_asked {
            return Job::Look(self.looks_asked);
        }
        // `send` wakes nobody for an event that joins the open batch.
        let sync_at = self.sync_at.filter(|at| *at > now).unwrap_or(now + SYNC_EVERY);
        let report_at = self.trouble.as_ref().map(|trouble| trouble.report_at);
        let times = [deadline, self.look_at, report_at, open_at, self.pack_at];
        Job::Wait(times.into_iter().flatten().filter(|at| *at > now).fold(sync_at, Instant::min))
    }

    /// The files that a power cut could still shorten.
    pub fn take_unsynced(&mut self) -> Vec<PathBuf> {
        self.has_unsynced = false;
        let open = self.open.iter_mut().map(|open| &mut open.batch);
        let batches = self.waiting.iter_mut().chain(open).chain(&mut self.adopted);
        let unsynced = batches
            .filter_map(|batch| (!std::mem::replace(&mut batch.is_synced, true)).then_some(&batch.file));
        unsynced.flatten().map(|file| file.path.clone()).collect()
    }

    pub fn have_synced(&mut self, now: Instant) {
        self.sync_at = Some(now + SYNC_EVERY);
    }

    /// Takes the batches that the look for the callers up to `look` has adopted.
    pub fn have_looked(&mut self, look: u64, files: Vec<(BatchFile, u64)>, now: Instant) {
        (self.looks_done, self.look_at) = (look, Some(now + LOOK_EVERY));
        for (file, bytes) in files {
            let size = Size { bytes, own_events: None };
            self.adopted.push_back(Batch { size, file: Some(file), ..Batch::default() });
            self.adopted_unsettled += 1;
            self.totals.pending_bytes += bytes;
            self.has_unsynced = true;
        }
    }

    /// Takes back a batch that could not be packed.
    pub fn put_back(&mut self, batch: Batch, now: Instant) {
        (self.taken, self.pack_at) = (self.taken - 1, Some(now + SPOOL_PAUSE));
        let batches = if batch.size.own_events.is_some() { &mut self.waiting } else { &mut self.adopted };
        batches.push_front(batch);
    }

    /// Forgets a batch that is stored or refused.
    pub fn settle(&mut self, size: Size) {
        self.taken -= 1;
        self.trouble = None;
        self.totals.pending_bytes -= size.bytes;
        match size.own_events {
            Some(events) => {
                (self.settled, self.totals.pending_events) =
                    (self.settled + 1, self.totals.pending_events - events)
            }
            None => self.adopted_unsettled -= 1,
        }
    }

    /// Notes why a batch that was first tried at `since` is still not stored.
    pub fn note_trouble(&mut self, error: ClientError, since: Instant) {
        let report_at = self.trouble.as_ref().map_or(since + REPORT_AFTER, |trouble| trouble.report_at);
        self.trouble = Some(Trouble { error, since, report_at });
    }

    /// The error, with the reason why events are not acknowledged.
    pub fn explained(&self, error: ClientError) -> ClientError {
        match self.trouble() {
            Some(trouble) => error.with_advice(&format!("the last failure: {trouble}")),
            None => error,
        }
    }

    pub fn trouble(&self) -> Option<&ClientError> {
        self.trouble.as_ref().map(|trouble| &trouble.error)
    }

    /// Notes that events will never be acknowledged.
    pub fn fail(&mut self, failure: ClientError) {
        (self.failure, self.failures) = (Some(failure), self.failures + 1);
    }

    /// A failure that no flush had returned when this one began.
    pub fn take_failure(&mut self, ticket: &Ticket) -> Option<ClientError> {
        self.failures_told = self.failures;
        self.failure.clone().filter(|_| self.failures > ticket.failures_told)
    }

    pub fn ask_for_flush(&mut self) -> Ticket {
        // A closing producer has asked for its last look.
        self.looks_asked += u64::from(self.takes_events());
        self.flushed = self.begun;
        Ticket { batches: self.begun, look: self.looks_asked, failures_told: self.failures_told }
    }

    pub fn has_flushed(&self, ticket: &Ticket) -> bool {
        self.settled >= ticket.batches && self.looks_done >= ticket.look && self.adopted_unsettled == 0
    }

    /// Takes no more events, and stops once all are settled, or at the deadline.
    pub fn close_at(&mut self, deadline: Instant) {
        let (earlier, ticket) = self.closing.take().unwrap_or_else(|| (deadline, self.ask_for_flush()));
        self.closing = Some((earlier.min(deadline), ticket));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::UNREACHABLE;

    fn looked(now: Instant) -> Queue {
        let mut queue = Queue::new();
        assert!(matches!(queue.next_job(now), Job::Look(1)));
        queue.have_looked(1, Vec::new(), now);
        queue
    }

    fn send(queue: &mut Queue, bytes: u64) {
        if !queue.has_room(bytes) {
            queue.begin(None);
        }
        queue.count(bytes);
    }

    fn packs(queue: &mut Queue, now: Instant) -> Option<Size> {
        loop {
            match queue.next_job(now) {
                Job::Pack(batch) => return Some(batch.size),
                Job::Look(look) => queue.have_looked(look, Vec::new(), now),
                _ => return None,
            }
        }
    }

    #[test]
    fn a_batch_ends_by_age_or_flush_while_the_sender_is_free_and_otherwise_by_size() {
        let now = Instant::now();
        let mut queue = looked(now);
        send(&mut queue, 100);
        assert!(matches!(queue.next_job(now), Job::Wait(at) if at == now + LINGER));
        let first = packs(&mut queue, now + LINGER).unwrap();

        send(&mut queue, BATCH_BYTES - 100);
        let ticket = queue.ask_for_flush();
        assert!(
            packs(&mut queue, now + 9 * LINGER).is_none(),
            "the batch fills while the first is in flight"
        );
        send(&mut queue, 100);
        let second = packs(&mut queue, now).unwrap();
        assert_eq!((second.bytes, second.own_events), (BATCH_BYTES - 100, Some(1)));
        assert!(packs(&mut queue, now).is_none());

        queue.settle(first);
        assert!(!queue.has_flushed(&ticket));
        queue.settle(second);
        assert!(queue.has_flushed(&ticket), "a flush does not wait for later events");
        assert!(packs(&mut queue, now).is_none());
        queue.ask_for_flush();
        assert_eq!(packs(&mut queue, now).unwrap().bytes, 100);
    }

    #[test]
    fn a_failure_is_reported_after_ten_seconds_and_then_each_minute() {
        let (start, mut reported) = (Instant::now(), Vec::new());
        let mut queue = looked(start);
        for second in 0..140 {
            let now = start + Duration::from_secs(second);
            queue.have_looked(1, Vec::new(), now);
            queue.note_trouble(ClientError::local(UNREACHABLE, "away"), start);
            reported.extend(matches!(queue.next_job(now), Job::Report(..)).then_some(second));
        }
        assert_eq!(reported, [10, 70, 130]);
    }

    #[test]
    fn every_flush_that_is_under_way_learns_of_a_refusal_and_no_later_one() {
        let mut queue = Queue::new();
        let tickets = [queue.ask_for_flush(), queue.ask_for_flush()];
        queue.fail(ClientError::local(UNREACHABLE, "refused"));
        assert!(tickets.iter().all(|ticket| queue.take_failure(ticket).is_some()));
        let later = queue.ask_for_flush();
        assert!(queue.take_failure(&later).is_none());
    }
}
