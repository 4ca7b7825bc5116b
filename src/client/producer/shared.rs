//! What the application's threads, the packer and the sender share, and how they wake each other.

use std::panic::{AssertUnwindSafe, catch_unwind};

use base::backoff::LogThrottle;
use parking_lot::{Condvar, Mutex};
use proof::stream_name::StreamName;
use tokio::sync::Notify;

use super::{
    OnError, frames,
    queue::{Batch, Open, Queue, REPORT_EVERY},
    spool::Directory,
};
use crate::error::{BAD_CALL, ClientError, SPOOL_FAILED};

/// The most failures of the spool that are reported within a minute.
const SPOOL_REPORTS_MAX: usize = 5;

pub(super) struct Shared {
    pub stream: StreamName,
    pub directory: Option<Directory>,
    pub queue: Mutex<Queue>,
    /// Tells blocked threads of a change in the queue.
    pub wake: Condvar,
    /// Tells futures of one.
    changed: Notify,
    on_error: OnError,
    spool_reports: Mutex<LogThrottle>,
}

impl Shared {
    pub fn new(stream: StreamName, directory: Option<Directory>, on_error: OnError) -> Self {
        Self {
            stream,
            directory,
            queue: Mutex::new(Queue::new()),
            wake: Condvar::new(),
            changed: Notify::new(),
            on_error,
            spool_reports: Mutex::new(LogThrottle::new(SPOOL_REPORTS_MAX, REPORT_EVERY)),
        }
    }

    /// Adds an event to the open batch, if `admit` allows the bytes that are pending then.
    pub fn append(
        &self,
        event: &[u8],
        admit: impl FnOnce(u64) -> Result<(), ClientError>,
    ) -> Result<(), ClientError> {
        let head = self.directory.as_ref().map(|_| frames::head(event));
        let bytes = (frames::HEAD_BYTES + event.len()) as u64;
        let mut queue = self.queue.lock();
        if !queue.takes_events() {
            return Err(ClientError::local(BAD_CALL, format!("the producer of {} is closed", self.stream)));
        }
        admit(queue.totals.pending_bytes + bytes)?;
        if !queue.has_room(bytes) {
            let file = self.directory.as_ref().map(|directory| directory.create(queue.begun)).transpose()?;
            queue.begin(file);
            self.wake.notify_all();
        }
        match (&mut queue.open, head) {
            (
                Some(Open { batch: Batch { file: Some(file), size, .. }, handle: Some(handle), .. }),
                Some(head),
            ) => {
                if let Err(error) = file.append(handle, &head, event) {
                    // A beginning of the frame that cannot be cut off is a torn tail, as long as nothing follows it.
                    if handle.set_len(size.bytes).is_err() {
                        queue.end_open();
                    }
                    return Err(error);
                }
            }
            (open, _) => open.iter_mut().for_each(|open| frames::push_to_body(&mut open.batch.body, event)),
        }
        queue.count(bytes);
        Ok(())
    }

    /// Changes the queue, and tells all who wait.
    pub fn change<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let outcome = change(&mut self.queue.lock());
        self.wake.notify_all();
        self.changed.notify_waiters();
        outcome
    }

    /// Waits until `look` finds something in the queue.
    pub async fn until<T>(&self, mut look: impl FnMut(&mut Queue) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            let found = look(&mut self.queue.lock());
            match found {
                Some(found) => return found,
                None => changed.await,
            }
        }
    }

    pub fn report(&self, report: &ClientError) {
        // The panic has been printed, and must not stop the events.
        let _ = catch_unwind(AssertUnwindSafe(|| (self.on_error)(report)));
    }

    /// Reports a failure of the spool in the background, unless that was done within the last minute.
    pub fn report_spool(&self, failure: &ClientError) {
        let is_new = self.spool_reports.lock().is_new(failure.detail());
        if is_new {
            self.report(&ClientError::local(SPOOL_FAILED, failure.detail()));
        }
    }
}
