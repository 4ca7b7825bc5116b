//! Runs reads: on which thread, within the memory budget for large values, and again after a repair.

use std::{future::ready, sync::Arc};

use tokio::{sync::OwnedSemaphorePermit, task::JoinSet};

use crate::{
    api::app::App,
    error::{Code, Error, Result},
    memory::{Budget, Meter, metered, with_credit},
    read::retry_after_repair,
    steps::waiting,
};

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
    #[expect(clippy::disallowed_methods, reason = "reads of files take long; simulations run no servers")]
    let start = |turn: OwnedSemaphorePermit| {
        tokio::task::spawn_blocking(move || {
            let _turn = turn;
            work()
        })
    };
    let done = match Arc::clone(&budget.read_turns).try_acquire_owned() {
        Ok(turn) => start(turn).await.ok(),
        Err(_) => {
            // A task of its own: a stream whose client does not read is not polled, and would sit on its turn.
            let (mut queued, turns) = (JoinSet::new(), Arc::clone(&budget.read_turns));
            queued.spawn(async move { start(turns.acquire_owned().await.ok()?).await.ok() });
            queued.join_next().await.and_then(Result::ok).flatten()
        }
    };
    done.ok_or_else(|| Error::new(Code::Internal, "internal error: a read panicked; see the node's log"))
}
