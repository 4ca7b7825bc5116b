//! Runs the seal's jobs: on two threads where the machine has the cores, and else at once on the caller's.
//!
//! One segment alternates between parallel work, serial work and syncs. A second one fills the gaps.

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::mpsc::{self, Receiver, Sender, SyncSender},
    thread::{self, JoinHandle},
};

use base::threads::{Priority, give_way_to_others};
use types::error::{Code, Error, Result};

use super::job::{Job, Written};
use crate::pipeline::worker::Notifier;

type Outcome = thread::Result<Result<Written>>;

/// The threads, which take jobs in turn. Dropping them waits for their jobs.
#[derive(Default)]
pub struct Writers {
    jobs: Vec<Sender<(Job, SyncSender<Outcome>)>>,
    threads: Vec<JoinHandle<()>>,
    started: usize,
}

/// The result of a job, once it has ended.
pub(super) struct Pending(Receiver<Outcome>);

impl Writers {
    /// Starts `count` threads, which wake `seal` after each job.
    ///
    /// # Errors
    /// [`Code::Internal`] when the system has no thread left.
    pub fn with_threads(count: usize, priority: Priority, seal: &Notifier) -> Result<Self> {
        let mut writers = Self::default();
        for _ in 0..count {
            let (sender, jobs) = mpsc::channel::<(Job, SyncSender<Outcome>)>();
            let seal = seal.clone();
            let thread = thread::Builder::new().name("seal".into()).spawn(move || {
                give_way_to_others(priority);
                for (job, result) in jobs {
                    // The stage may have stopped.
                    drop(result.send(catch_unwind(AssertUnwindSafe(move || job.write()))));
                    seal.notify();
                }
            });
            let failed = |error| Error::new(Code::Internal, format!("starting a thread: {error}"));
            writers.threads.push(thread.map_err(failed)?);
            writers.jobs.push(sender);
        }
        Ok(writers)
    }

    pub(super) const fn has_threads(&self) -> bool {
        !self.threads.is_empty()
    }

    pub(super) fn start(&mut self, job: Job) -> Pending {
        let (result, pending) = mpsc::sync_channel(1);
        self.started += 1;
        // Both receivers are alive: a thread ends only with its sender.
        match self.started.checked_rem(self.jobs.len()) {
            Some(turn) => drop(self.jobs[turn].send((job, result))),
            None => drop(result.send(Ok(job.write()))),
        }
        Pending(pending)
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.jobs.clear();
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Pending {
    /// None while the job runs. Passes the job's panic on.
    pub fn result(&self) -> Option<Result<Written>> {
        Some(self.0.try_recv().ok()?.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    /// Waits until the job has ended, and drops its result.
    pub fn discard(self) {
        if let Ok(Err(panic)) = self.0.recv() {
            resume_unwind(panic);
        }
    }
}
