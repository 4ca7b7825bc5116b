//! Runs reads: on which thread, within the memory budget for large values, and again after a repair.

use std::{future::ready, sync::Arc};

use base::{
    memory::{Budget, Meter, metered, with_credit},
    steps::waiting,
};
use engine::read::retry_after_repair;
use proof::error::{Code, Error, Result};
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot},
    task::JoinSet,
};

use crate::api::app::App;

/// Runs a read where it may block.
///
/// # Errors
/// The read's own; [`Code::Overloaded`]; [`Code::Internal`] when it panicked.
pub(crate) async fn blocking<T: Send + 'static>(
    app: &App,
    read: impl Fn(Meter<'_>) -> Result<T> + Clone + Send + 'static,
) -> Result<T> {
    let attempt = move |credit| {
        let read = read.clone();
        async move {
            on_thread(app.memory(), move || metered(credit, read))
                .await
                .unwrap_or_else(|error| Ok(Err(error)))
        }
    };
    waiting(
        "read",
        retry_after_repair(app.backend.repairs(), move || with_credit(app.memory(), attempt.clone())),
    )
    .await
}

/// As [`blocking`], on the caller's thread: for a read that is mostly answered from memory.
pub(crate) async fn in_place<T>(app: &App, read: impl Fn(Meter<'_>) -> Result<T>) -> Result<T> {
    retry_after_repair(app.backend.repairs(), || {
        with_credit(app.memory(), |credit| ready(metered(credit, &read)))
    })
    .await
}

/// Runs work on one of the threads for reads.
pub(crate) async fn on_thread<T: Send + 'static>(
    budget: &Budget,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    let (tell, told) = oneshot::channel();
    run_job(budget, Box::new(move || drop(tell.send(work())))).await;
    told.await.map_err(|_| Error::new(Code::Internal, "internal error: a read panicked; see the node's log"))
}

/// Returns when the job has ended or panicked. The job is boxed, so that tokio's tasks are compiled once and not for each read.
async fn run_job(budget: &Budget, job: Box<dyn FnOnce() + Send>) {
    #[expect(clippy::disallowed_methods, reason = "reads of files take long; simulations run no servers")]
    let start = |turn: OwnedSemaphorePermit| {
        tokio::task::spawn_blocking(move || {
            let _turn = turn;
            job();
        })
    };
    match Arc::clone(&budget.read_turns).try_acquire_owned() {
        Ok(turn) => drop(start(turn).await),
        Err(_) => {
            // A task of its own: a stream whose client does not read is not polled, and would sit on its turn.
            let (mut queued, turns) = (JoinSet::new(), Arc::clone(&budget.read_turns));
            queued.spawn(async move { start(turns.acquire_owned().await.ok()?).await.ok() });
            queued.join_next().await;
        }
    }
}
