//! Who watches over what runs for long: each task and thread of a node has a name, and one that panics is told by it.
//!
//! A panic ends the task that it is in and nothing else, so a node would go on without its purger, its fetcher or its
//! accept loop, and say that it is well. Whoever runs the node waits for [`Tasks::panicked`] and ends it. What serves one
//! request or one connection needs none of this: whoever waits there hears of it.

#[cfg(feature = "simulation")]
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{
    any::Any,
    future::Future,
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    thread::JoinHandle,
};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::sync::watch;

/// The watch over one node's tasks. Cheap to clone; all clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Tasks(Arc<Watch>);

#[derive(Debug, Default)]
struct Watch {
    /// The first that has panicked.
    fallen: watch::Sender<Option<Panicked>>,
    /// The one in which a test has planted a panic, and whether it has yet to meet it.
    #[cfg(feature = "simulation")]
    planted: Option<(String, AtomicBool)>,
}

/// A task that has panicked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Panicked {
    /// Its name.
    pub task: String,
    /// The panic's message.
    pub why: String,
}

impl std::fmt::Display for Panicked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the task {} panicked: {}", self.task, self.why)
    }
}

/// A task of a node; it ends when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Task(tokio::task::JoinHandle<()>);

impl Tasks {
    /// A watch over tasks of which the one with this name panics when it begins.
    #[cfg(feature = "simulation")]
    #[must_use]
    pub fn with_planted_panic(task: &str) -> Self {
        let planted = Some((task.to_owned(), AtomicBool::new(true)));
        Self(Arc::new(Watch { planted, ..Watch::default() }))
    }

    /// Runs a task on the current runtime.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> Task {
        Task(self.spawn_boxed(name, task.boxed()))
    }

    /// Runs a task on the current runtime to its own end.
    pub fn let_run(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        drop(self.spawn_boxed(name, task.boxed()));
    }

    /// Boxed, so that the runtime's machinery is compiled once and not for each kind of task.
    fn spawn_boxed(&self, name: &'static str, task: BoxFuture<'static, ()>) -> tokio::task::JoinHandle<()> {
        tokio::spawn(self.named(name, task).map(drop))
    }

    /// A future for whoever runs it in a place of its own; nothing comes of one that panics.
    pub fn named<F: Future + Send>(
        &self,
        name: &'static str,
        task: F,
    ) -> impl Future<Output = Option<F::Output>> + Send + use<F> {
        let this = self.clone();
        async move {
            let task = async {
                this.begin(name);
                task.await
            };
            let ended = AssertUnwindSafe(task).catch_unwind().await;
            ended.map_err(|panic| this.note(name, &*panic)).ok()
        }
    }

    /// Runs a thread.
    ///
    /// # Errors
    /// When the system has none left.
    pub fn thread(
        &self,
        name: &'static str,
        work: impl FnOnce() + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let this = self.clone();
        std::thread::Builder::new().name(name.into()).spawn(move || drop(this.guard(name, work)))
    }

    /// Does the work of a thread that tells others how it has ended.
    ///
    /// # Errors
    /// What it has panicked with, which is noted.
    pub fn guard<T>(&self, name: &'static str, work: impl FnOnce() -> T) -> Result<T, Panicked> {
        let work = || {
            self.begin(name);
            work()
        };
        catch_unwind(AssertUnwindSafe(work)).map_err(|panic| self.note(name, &*panic))
    }

    /// Notes a panic that was caught elsewhere.
    pub fn note(&self, name: &str, panic: &(dyn Any + Send)) -> Panicked {
        let why = panic_text(panic).to_owned();
        let panicked = Panicked { task: name.to_owned(), why };
        self.0.fallen.send_if_modified(|first| {
            let is_first = first.is_none();
            first.get_or_insert_with(|| panicked.clone());
            is_first
        });
        panicked
    }

    /// Waits until one has panicked, and tells which.
    pub async fn panicked(&self) -> Panicked {
        let mut fallen = self.0.fallen.subscribe();
        match fallen.wait_for(Option::is_some).await.ok().and_then(|first| first.clone()) {
            Some(first) => first,
            // The sender lives as long as this handle.
            None => std::future::pending().await,
        }
    }

    /// The one that has panicked first, if any has.
    #[must_use]
    pub fn first_panicked(&self) -> Option<Panicked> {
        self.0.fallen.borrow().clone()
    }

    /// What every task passes when it begins.
    fn begin(&self, name: &str) {
        crate::trace!(task = name, "begins");
        #[cfg(feature = "simulation")]
        if let Some((planted, waits)) = &self.0.planted {
            assert!(planted != name || !waits.swap(false, Relaxed), "planted");
        }
    }
}

impl Task {
    /// Ends it where it waits, and returns when it has ended.
    pub async fn stop(mut self) {
        self.0.abort();
        // That it was aborted is no news, and a panic has been told.
        let _ = (&mut self.0).await;
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// What a panic said.
#[must_use]
pub fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no panic message")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_that_panics_is_told_by_its_name() {
        let tasks = Tasks::default();
        let healthy = tasks.spawn("waits", std::future::pending());
        assert_eq!(tasks.named("counts", async { 7 }).await, Some(7));
        assert_eq!(tasks.first_panicked(), None);
        tasks.let_run("falls", async { panic!("over {}", "zero") });
        let first = tasks.panicked().await;
        assert_eq!(first.to_string(), "the task falls panicked: over zero");
        let thread = tasks.thread("later", || panic!("too")).unwrap();
        thread.join().unwrap();
        assert_eq!(tasks.first_panicked(), Some(first));
        healthy.stop().await;
    }

    #[tokio::test]
    async fn a_planted_panic_is_met_once() {
        let tasks = Tasks::with_planted_panic("purge");
        assert_eq!(tasks.guard("prove", || 1), Ok(1));
        assert_eq!(tasks.guard("purge", || 1).unwrap_err().why, "planted");
        assert_eq!(tasks.guard("purge", || 1), Ok(1));
    }
}
