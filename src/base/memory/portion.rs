//! Reservations of which one tenant gets half of a share at most, so that the other half is there for the others.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use proof::error::Result;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use super::{Budget, FREE_BYTES, Reservation, Share, WAIT_MAX};
use crate::steps::waiting;

/// What is left of each tenant's half of a share, while the tenant has a [`Portion`] of it.
pub(super) type Tenants = Mutex<BTreeMap<(usize, String), Weak<Semaphore>>>;

/// A [`Reservation`] within a tenant's half of the share. What is larger than the half takes all of it.
#[derive(Debug)]
pub struct Portion {
    reservation: Reservation,
    /// None for a caller who may have the whole share.
    half: Option<Arc<Semaphore>>,
    of_half: Option<OwnedSemaphorePermit>,
    bytes_max: usize,
}

impl Budget {
    /// An empty reservation of a tenant, or of a caller who is none.
    #[must_use]
    pub fn portion(self: &Arc<Self>, share: Share, tenant: Option<&str>) -> Portion {
        let bytes_max = self.size(share) / if tenant.is_some() { 2 } else { 1 };
        let half = tenant.map(|tenant| {
            let (mut tenants, key) = (self.tenants.lock(), (share as usize, tenant.to_owned()));
            tenants.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
                tenants.retain(|_, half| half.strong_count() > 0);
                let half = Arc::new(Semaphore::new(bytes_max));
                tenants.insert(key, Arc::downgrade(&half));
                half
            })
        });
        Portion { reservation: self.reservation(share), half, of_half: None, bytes_max }
    }
}

impl Portion {
    /// As [`Reservation::try_cover`].
    #[must_use]
    pub fn try_cover(&mut self, bytes: usize) -> bool {
        let (bytes, held) = (bytes.min(self.bytes_max), self.reservation.bytes());
        if bytes <= held.max(FREE_BYTES) {
            return true;
        }
        let more = self.half.clone().map(|half| half.try_acquire_many_owned((bytes - held) as u32));
        let Ok(more) = more.transpose() else { return false };
        if !self.reservation.try_cover(bytes) {
            return false;
        }
        match (&mut self.of_half, more) {
            (Some(of_half), Some(more)) => of_half.merge(more),
            (of_half, more) => *of_half = more,
        }
        true
    }

    /// As [`Reservation::cover`].
    ///
    /// # Errors
    /// [`Overloaded`](proof::error::Code::Overloaded).
    pub async fn cover(&mut self, bytes: usize) -> Result<()> {
        match self.try_cover(bytes) {
            true => Ok(()),
            false if self.reservation.permit.is_none() => self.wait_for(bytes).await,
            false => Err(self.refuse()),
        }
    }

    /// As [`Reservation::wait_for`]. A tenant's requests queue among themselves first, so few of them stand before another's.
    ///
    /// # Errors
    /// [`Overloaded`](proof::error::Code::Overloaded) after a few seconds.
    pub async fn wait_for(&mut self, bytes: usize) -> Result<()> {
        self.release();
        let (bytes, mut of_half) = (bytes.min(self.bytes_max), None);
        if let Some(half) = self.half.clone() {
            let granted =
                Box::pin(waiting("memory", timeout(WAIT_MAX, half.acquire_many_owned(bytes as u32))));
            of_half = Some(granted.await.ok().and_then(Result::ok).ok_or_else(|| self.refuse())?);
        }
        self.reservation.wait_for(bytes).await.map(|()| self.of_half = of_half)
    }

    /// Gives up what is reserved.
    pub fn release(&mut self) {
        (self.reservation.permit, self.of_half) = (None, None);
    }

    /// As [`Reservation::refuse`].
    #[must_use]
    pub fn refuse(&self) -> proof::error::Error {
        self.reservation.refuse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_tenant_leaves_half_of_a_share_to_the_others() {
        let budget = Arc::new(Budget::default());
        let portion = |tenant| budget.portion(Share::Tails, tenant);
        let (mut first, mut second, mut other) = (portion(Some("a")), portion(Some("a")), portion(Some("b")));
        assert!(first.try_cover(1 << 20) && first.try_cover(usize::MAX));
        assert!(second.try_cover(FREE_BYTES) && second.cover(FREE_BYTES + 1).await.is_err());
        assert!(other.try_cover(usize::MAX));
        assert!(!portion(None).try_cover(FREE_BYTES + 1), "tails leave the reserve of small requests alone");
        first.release();
        second.wait_for(1 << 20).await.unwrap();
        drop((first, second, other));
        assert!(portion(None).try_cover(usize::MAX) && portion(Some("c")).try_cover(usize::MAX));
        assert_eq!(
            (budget.usage().map(|usage| usage.bytes).sum::<usize>(), budget.tenants.lock().len()),
            (0, 1)
        );
    }
}
