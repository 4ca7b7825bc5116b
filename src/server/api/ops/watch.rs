//! Follows the ledger: where a watch begins, its wait, and its next records.

use std::sync::Arc;

use base::{access::Scope, quota::Holder};
use bytes::Bytes;
use engine::read::{Consistency, Stretch, Subscriber, Subscription};
use types::{
    Seq,
    error::{Code, Error},
};

use super::{
    blocking::{blocking, in_place},
    reserve::reserved,
};
use crate::api::{app::App, response::problem::Problem};

/// Where a watch begins: at `from`, or else at the end of the ledger.
pub(crate) async fn start_of(app: &App, from: Option<Seq>, consistency: Consistency) -> Result<Seq, Problem> {
    app.backend.barrier(consistency).await?;
    let end = app.backend.next_seq();
    let from = from.unwrap_or(end);
    if from > end {
        let detail = format!(
            "cannot resume from position {from}, which is not written yet: the next record will be {end}"
        );
        return Err(Problem::new(Code::Malformed, detail));
    }
    Ok(from)
}

/// Waits for the records of one prefix. A backend that is not live has no dispatcher: there every record ends the wait.
pub(crate) struct PrefixWait(Option<(Subscriber, Subscription)>);

impl PrefixWait {
    pub fn new(app: &App, prefix: &Bytes) -> Self {
        Self(app.backend.live().ok().map(|live| {
            let subscriber = live.subscriber();
            let subscription = subscriber.subscribe_to_prefix(prefix);
            (subscriber, subscription)
        }))
    }

    /// Moves `next` past the records that are known to be of other keys.
    pub fn skip(&mut self, next: &mut Seq) {
        if let Some((_, subscription)) = &mut self.0 {
            subscription.skip(next);
        }
    }

    /// Waits until there are records to read, and moves `next` to them. Cancel safe.
    pub async fn until_due(&mut self, app: &App, next: &mut Seq) {
        let Some((subscriber, subscription)) = &mut self.0 else {
            return app.backend.written_beyond(*next).await;
        };
        while !subscription.skip(next) {
            subscriber.woken().await;
        }
    }
}

/// The next records from `from` on, with their memory reserved. A watch outlasts a full budget: after a wait it gets no
/// records, and asks again.
///
/// # Errors
/// The problem to answer with.
pub(crate) async fn stretch(
    app: &Arc<App>,
    scope: &Scope,
    from: Seq,
    prefix: &Bytes,
) -> Result<Stretch, Problem> {
    stretch_held_by(app, scope.holder(), scope, from, prefix).await
}

/// As [`stretch`], within the part of a holder who need not be that of `scope`.
pub(crate) async fn stretch_held_by(
    app: &Arc<App>,
    holder: Holder,
    scope: &Scope,
    from: Seq,
    prefix: &Bytes,
) -> Result<Stretch, Problem> {
    let read = || read_stretch(app, holder, scope, from, prefix);
    match reserved(app, holder, |stretch: &mut Stretch| &mut stretch.records, read).await {
        Err(error) if error.code() == Code::Overloaded => Ok(Stretch { next: from, ..Stretch::default() }),
        result => Ok(result?),
    }
}

/// The next records from `from` on, from wherever they are. A caller that keeps them reserves their memory.
pub(super) async fn unreserved_stretch(
    app: &Arc<App>,
    scope: &Scope,
    from: Seq,
    prefix: &Bytes,
) -> Result<Stretch, Error> {
    read_stretch(app, scope.holder(), scope, from, prefix).await
}

async fn read_stretch(
    app: &Arc<App>,
    holder: Holder,
    scope: &Scope,
    from: Seq,
    prefix: &Bytes,
) -> Result<Stretch, Error> {
    if app.backend.is_sealed(from) {
        let (reading, scope, prefix) = (Arc::clone(app), scope.clone(), prefix.clone());
        return blocking(app, holder, move |meter| reading.backend.stretch(&scope, from, &prefix, meter))
            .await;
    }
    in_place(app, holder, |meter| app.backend.stretch(scope, from, prefix, meter)).await
}
