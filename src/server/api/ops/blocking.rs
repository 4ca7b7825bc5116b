//! Runs reads: on which thread, within the memory budget for large values, and again after a repair.

use std::future::ready;

use base::{
    memory::{Budget, Meter, metered, with_credit},
    quota::{Claim, Holder},
    steps::waiting,
};
use engine::read::retry_for;
use tokio::{sync::oneshot, task::JoinSet};
use types::error::{Code, Error, Result};

use crate::api::app::App;

/// Runs a read where it may block.
///
/// # Errors
/// The read's own; [`Code::Overloaded`]; [`Code::Internal`] when it panicked.
pub(crate) async fn blocking<T: Send + 'static>(
    app: &App,
    holder: Holder,
    read: impl Fn(Meter<'_>) -> Result<T> + Clone + Send + 'static,
) -> Result<T> {
    let attempt = move |credit| {
        let read = read.clone();
        async move {
            on_thread(app.memory(), holder, move || metered(credit, read))
                .await
                .unwrap_or_else(|error| Ok(Err(error)))
        }
    };
    waiting(
        "read",
        retry_for(holder, app.backend.repairs(), move || with_credit(app.memory(), holder, attempt.clone())),
    )
    .await
}

/// As [`blocking`], on the caller's thread: for a read that is mostly answered from memory.
pub(crate) async fn in_place<T>(
    app: &App,
    holder: Holder,
    read: impl Fn(Meter<'_>) -> Result<T>,
) -> Result<T> {
    retry_for(holder, app.backend.repairs(), || {
        with_credit(app.memory(), holder, |credit| ready(metered(credit, &read)))
    })
    .await
}

/// Runs work on one of the threads for reads.
pub(crate) async fn on_thread<T: Send + 'static>(
    budget: &Budget,
    holder: Holder,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    let (tell, told) = oneshot::channel();
    run_job(budget, holder, Box::new(move || drop(tell.send(work())))).await;
    told.await.map_err(|_| Error::new(Code::Internal, "internal error: a read panicked; see the node's log"))
}

/// Returns when the job has ended or panicked. The job is boxed, so that tokio's tasks are compiled once and not for each read.
async fn run_job(budget: &Budget, holder: Holder, job: Box<dyn FnOnce() + Send>) {
    #[expect(clippy::disallowed_methods, reason = "reads of files take long; simulated time waits")]
    let start = |turn: Claim| {
        tokio::task::spawn_blocking(move || {
            let _turn = turn;
            job();
        })
    };
    match budget.read_turns.try_take(holder, 1) {
        Some(turn) => drop(start(turn).await),
        None => {
            // A task of its own: a stream whose client does not read is not polled, and would sit on its turn.
            let (mut queued, turns) = (JoinSet::new(), budget.read_turns.clone());
            queued.spawn(async move { start(turns.take(holder, 1).await).await.ok() });
            queued.join_next().await;
        }
    }
}
