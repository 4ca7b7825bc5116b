//! The pipeline's byte budget: what bounds memory however slow the disk is.

use std::time::Duration;

use base::quota::{Claim, Holder, Quota, Resource};
use types::error::{Code, Error, Result};

/// Large requests that can wait leave one part in so many to small ones.
const KEPT_FOR_SMALL: usize = 16;

/// Bytes of requests admitted and not yet answered.
#[derive(Debug)]
pub struct Budget(Quota);

impl Budget {
    /// An unused budget.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self(Quota::new(Resource::WriteBytes, bytes_max))
    }

    /// Its size.
    pub fn bytes_max(&self) -> usize {
        self.0.size()
    }

    /// Whether a quarter of it is free.
    pub fn has_room_to_spare(&self) -> bool {
        self.0.used() <= self.0.size() / 4 * 3
    }

    /// Checks that `more` bytes leave some of the budget, and some of the holder's part, to small requests.
    ///
    /// # Errors
    /// [`Code::Overloaded`].
    pub fn check_leaves_room(&self, holder: Holder, more: usize) -> Result<()> {
        let size = self.0.size();
        let leaves_room = |held: usize, of: usize| held + more <= of - of / KEPT_FOR_SMALL;
        let part = Resource::WriteBytes.part_of(size, holder);
        if leaves_room(self.0.used(), size)
            && (!holder.is_limited() || leaves_room(self.0.held_by(holder), part))
        {
            return Ok(());
        }
        Err(used_up(size, holder))
    }

    /// Takes room for one request, within its holder's part.
    ///
    /// # Errors
    /// [`Code::Overloaded`] when other requests use too much now, [`Code::TooLarge`] when it never fits.
    pub fn room(&self, holder: Holder, bytes: usize) -> Result<Reservation> {
        let mut room = Reservation { claim: self.0.claim(holder), bytes: 0, bytes_max: self.0.size() };
        room.grow_to(bytes).map(|_| room)
    }
}

/// A request's part of the budget, given back when it is dropped: with its answer.
#[derive(Debug)]
pub struct Reservation {
    claim: Claim,
    /// More than the claim's amount for a key's request that needs nearly all of the budget.
    bytes: usize,
    bytes_max: usize,
}

impl Reservation {
    /// Grows to `bytes` in all; returns by how many it grew.
    ///
    /// # Errors
    /// As [`Budget::room`].
    pub fn grow_to(&mut self, bytes: usize) -> Result<usize> {
        let (more, bytes_max) = (bytes.saturating_sub(self.bytes), self.bytes_max);
        if bytes > bytes_max {
            let why = format!("a request of {bytes} bytes exceeds pipeline.ingest_bytes_max ({bytes_max})");
            return Err(Error::new(Code::TooLarge, why));
        }
        if !self.claim.try_grow_to(bytes) {
            return Err(used_up(bytes_max, self.claim.holder()));
        }
        self.bytes += more;
        Ok(more)
    }
}

fn used_up(bytes_max: usize, holder: Holder) -> Error {
    let part = if holder.is_limited() { ", or this API key's share of it" } else { "" };
    let why = format!(
        "other writes in progress have used up pipeline.ingest_bytes_max ({bytes_max}){part}; nothing was written"
    );
    Error::new(Code::Overloaded, why).retry_after(Duration::from_millis(500))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_refused_when_it_is_gone_and_comes_back_with_the_answer() {
        let budget = Budget::new(100);
        let room = |bytes| budget.room(Holder::UNLIMITED, bytes);
        let mut first = room(60).unwrap();
        assert_eq!(room(50).unwrap_err().code(), Code::Overloaded);
        assert_eq!(room(101).unwrap_err().code(), Code::TooLarge);
        assert_eq!(first.grow_to(100).unwrap(), 40);
        assert_eq!(first.grow_to(90).unwrap(), 0, "never shrinks");
        assert!(room(1).is_err());
        drop(first);
        assert!(room(100).is_ok());
    }

    #[test]
    fn a_key_leaves_room_with_many_requests_and_with_the_largest() {
        let (budget, [key, other]) = (Budget::new(100), ["key", "other"].map(Holder::named));
        let many = Vec::from_iter(std::iter::from_fn(|| budget.room(key, 1).ok()));
        assert!(many.len() == 75 && budget.room(other, 25).is_ok());
        drop(many);
        let mut largest = budget.room(key, 1).unwrap();
        assert_eq!(largest.grow_to(100).unwrap(), 99);
        assert_eq!(largest.grow_to(101).unwrap_err().code(), Code::TooLarge);
        assert!(budget.room(key, 1).is_err() && budget.room(other, 10).is_ok());
    }
}
