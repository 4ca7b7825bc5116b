//! Who searches: whose turn on the threads a piece of work takes, and whose part of the memory budget.

use std::sync::Arc;

use base::{
    access::Scope,
    memory::{Budget, Reservation, Share},
    quota::Holder,
};
use types::error::Result;

use super::pool::{self, Owner};

/// The threads and the memory of one caller's searches. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Caller {
    owner: Owner,
    pub(super) holder: Holder,
    pub(super) budget: Arc<Budget>,
}

impl Caller {
    /// Whoever has this scope.
    #[must_use]
    pub fn new(scope: &Scope, budget: Arc<Budget>) -> Self {
        let name = if let Scope::Of(identity) = scope { identity.name.as_str() } else { "" };
        Self { owner: Owner::Caller(name.into()), holder: scope.holder(), budget }
    }

    /// The node's rounds of digests, which share neither threads nor budget with searches.
    pub(super) fn digests() -> Self {
        Self { owner: Owner::Digests, holder: Holder::UNLIMITED, budget: Arc::default() }
    }

    /// Runs a short piece of work, after those that this caller has queued before. Work whose future is dropped does not begin.
    ///
    /// # Errors
    /// [`Internal`](types::error::Code::Internal) when the work panicked; [`Overloaded`](types::error::Code::Overloaded) when
    /// the system has no threads.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        pool::run(&self.owner, work).await
    }

    /// An empty reservation.
    #[must_use]
    pub fn reservation(&self, share: Share) -> Reservation {
        self.budget.reservation(self.holder, share)
    }

    /// Reserves `bytes`.
    ///
    /// # Errors
    /// As [`Reservation::wait_for`].
    pub async fn reserve(&self, share: Share, bytes: usize) -> Result<Reservation> {
        self.budget.reserve(self.holder, share, bytes).await
    }
}
