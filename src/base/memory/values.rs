//! Large values: reserved before they are loaded, and in memory once however many answers carry them.
//!
//! Only the segment knows a value's size, deep inside a read that cannot wait. So the read runs under [`metered`], fails
//! where the budget has no room, and says how much to wait for before it runs again.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use parking_lot::Mutex;
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{Budget, Reservation, attach, overloaded};
use crate::{quota::Holder, runtime::without_blocking_others};

/// From this size on a value has a reservation of its own.
pub const LARGE_VALUE_BYTES: usize = 1 << 20;

/// The large values that answers hold, by their records.
pub(super) type InUse = Mutex<BTreeMap<Seq, Weak<(Bytes, Reservation)>>>;

impl Budget {
    /// The value of a record, if an answer holds it.
    pub fn shared_value(&self, seq: Seq) -> Option<Bytes> {
        let held = self.values.lock().get(&seq)?.upgrade()?;
        Some(attach(held.0.clone(), held))
    }

    /// The one copy of a record's value. The first answer that has the value pays for it from its reservation.
    pub fn share_value(&self, seq: Seq, value: Bytes, reservation: &mut Reservation) -> Bytes {
        let mut values = self.values.lock();
        values.retain(|_, held| held.strong_count() > 0);
        let held = values.get(&seq).and_then(Weak::upgrade);
        let held = held.unwrap_or_else(|| Arc::new((value.clone(), reservation.split(value.len()))));
        values.insert(seq, Arc::downgrade(&held));
        attach(held.0.clone(), held)
    }
}

/// What a read charges its large values to. Reads for an answer get one from [`metered`], and pass it down to the segment.
#[derive(Clone, Copy, Debug)]
pub struct Meter<'a>(Option<&'a Mutex<Credit>>);

#[derive(Debug)]
struct Credit {
    reservation: Reservation,
    asked_bytes: usize,
    was_refused: bool,
}

impl Meter<'_> {
    /// For reads outside the budget: the node's own, and those of the embedded library.
    pub const NONE: Self = Self(None);

    /// Whether the read is for an answer.
    #[must_use]
    pub const fn is_on(self) -> bool {
        self.0.is_some()
    }

    /// Loads a value of `bytes`; within the budget, if the value is large and the meter is on.
    ///
    /// # Errors
    /// Those of `load`, and `Overloaded`.
    pub fn load_value(self, seq: Seq, bytes: usize, load: impl FnOnce() -> Result<Bytes>) -> Result<Bytes> {
        let Some(credit) = self.0.filter(|_| bytes >= LARGE_VALUE_BYTES) else { return load() };
        let mut credit = credit.lock();
        let budget = Arc::clone(&credit.reservation.budget);
        if let Some(value) = budget.shared_value(seq) {
            return Ok(value);
        }
        credit.asked_bytes += bytes;
        if !credit.reservation.try_cover(budget.charge_of_value(bytes)) {
            credit.was_refused = true;
            return Err(overloaded("records"));
        }
        Ok(budget.share_value(seq, without_blocking_others(bytes, load)?, &mut credit.reservation))
    }
}

/// Runs a read that pays for large values from `credit`, and then from the budget.
///
/// # Errors
/// The credit to run the read again with, in bytes, if the budget had no room.
pub fn metered<T>(
    credit: Reservation,
    read: impl FnOnce(Meter<'_>) -> Result<T>,
) -> Result<Result<T>, usize> {
    let credit_bytes = credit.bytes();
    let credit = Mutex::new(Credit { reservation: credit, asked_bytes: 0, was_refused: false });
    let result = read(Meter(Some(&credit)));
    let credit = credit.into_inner();
    if result.is_err() && credit.was_refused {
        return Err(credit.asked_bytes.max(2 * credit_bytes));
    }
    Ok(result)
}

/// Repeats a [`metered`] read until it has had room for its values.
///
/// # Errors
/// The read's own, and [`Code::Overloaded`].
pub async fn with_credit<T, F>(
    budget: &Arc<Budget>,
    holder: Holder,
    attempt: impl Fn(Reservation) -> F,
) -> Result<T>
where
    F: Future<Output = Result<Result<T>, usize>>,
{
    /// The credit at least doubles each time, and is the whole share by then.
    const ATTEMPTS_MAX: usize = 10;
    let mut bytes = 0;
    for _ in 0..ATTEMPTS_MAX {
        let credit = budget.reserve(holder, budget.share_of_values(), bytes).await?;
        match attempt(credit).await {
            Ok(result) => return result,
            Err(wanted) => bytes = wanted,
        }
    }
    Err(Error::new(Code::Overloaded, "too many large values are being read: retry"))
}

#[cfg(test)]
mod tests {
    use super::{super::Share, *};

    #[test]
    fn a_value_is_loaded_once_and_only_when_there_is_room() {
        let (budget, mut loads) = (Arc::new(Budget::default()), 0);
        let mut read = || {
            metered(budget.reservation(Holder::UNLIMITED, Share::Records), |meter| {
                meter.load_value(Seq(7), LARGE_VALUE_BYTES, || {
                    loads += 1;
                    Ok(vec![1; LARGE_VALUE_BYTES].into())
                })
            })
        };
        let mut all = budget.reservation(Holder::UNLIMITED, Share::Records);
        assert!(all.try_cover(usize::MAX));
        assert_eq!(read().unwrap_err(), LARGE_VALUE_BYTES);
        drop(all);
        let _answers = [read().unwrap().unwrap(), read().unwrap().unwrap()];
        assert_eq!(loads, 1);
        assert_eq!(budget.usage().map(|usage| usage.bytes).sum::<usize>(), LARGE_VALUE_BYTES);
    }
}
