//! What the streams of HTTP/2 connections hold. Their bytes arrive unasked, so they are counted and not waited for.
//!
//! When a share is full, new streams are refused; at one and a half times its size, streams that grow are reset. Neither
//! happens to a connection that holds little, so probes and small writes pass. The streams of one key are held to the same
//! two rules within the key's part, on whichever connections they are.

mod slot;

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
};

use types::error::Result;

pub use self::slot::Slot;
use self::slot::{KeyUse, Slots};
use super::{Budget, Limit, Usage, overloaded};
use crate::quota::Resource;

/// Name, full size and least size: for connections that have shown no valid credentials, and for the others.
const SHARES: [(&str, usize, usize); 2] =
    [("anonymous_streams", 16 << 20, 2 << 20), ("streams", 128 << 20, 8 << 20)];
const AUTHENTICATED: usize = 1;
/// What a connection may always hold.
const GUARANTEED_BYTES_MIN: usize = 96 << 10;

#[derive(Debug)]
pub(super) struct Totals {
    slots: Slots,
    sizes: [usize; 2],
    accounts: AtomicUsize,
    bytes: [AtomicUsize; 2],
    /// Those of `bytes` that small connections hold beyond their keys' parts. They must not count against other keys.
    beyond_parts: [AtomicUsize; 2],
    refusals: [AtomicU64; 2],
}

impl Totals {
    pub fn within(limit: Limit) -> Self {
        Self {
            slots: Slots::within(limit),
            sizes: SHARES.map(|(_, full, least)| limit.scale(full, least)),
            accounts: 0.into(),
            bytes: Default::default(),
            beyond_parts: Default::default(),
            refusals: Default::default(),
        }
    }

    pub fn usage(&self) -> impl Iterator<Item = Usage> {
        self.sizes.into_iter().enumerate().map(|(index, bytes_max)| Usage {
            share: SHARES[index].0,
            bytes: self.bytes[index].load(Relaxed),
            bytes_max,
            refusals: self.refusals[index].load(Relaxed),
        })
    }
}

/// What one connection holds.
#[derive(Debug)]
pub struct Account {
    budget: Arc<Budget>,
    is_authenticated: AtomicBool,
    bytes: AtomicUsize,
}

impl Account {
    /// The account of a new connection.
    #[must_use]
    pub fn open(budget: &Arc<Budget>, is_authenticated: bool) -> Arc<Self> {
        budget.connections.accounts.fetch_add(1, Relaxed);
        Arc::new(Self {
            budget: Arc::clone(budget),
            is_authenticated: is_authenticated.into(),
            bytes: 0.into(),
        })
    }

    /// Whether a request on the connection has shown valid credentials, or none are needed.
    pub fn is_authenticated(&self) -> bool {
        self.is_authenticated.load(Relaxed)
    }

    /// Makes later charges go to the larger share.
    pub fn authenticate(&self) {
        self.is_authenticated.store(true, Relaxed);
    }

    /// Counts `bytes` until the charge is dropped.
    #[must_use]
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        let share = usize::from(self.is_authenticated());
        self.bytes.fetch_add(bytes, Relaxed);
        self.budget.connections.bytes[share].fetch_add(bytes, Relaxed);
        Charge { account: Arc::clone(self), key: None, is_beyond_part: false, share, bytes }
    }

    /// Checks that the connection may have another stream.
    ///
    /// # Errors
    /// `Overloaded`.
    pub fn admit(&self) -> Result<()> {
        self.check(100)
    }

    /// Whether a stream that takes more memory has to be reset.
    pub fn is_overdrawn(&self) -> bool {
        self.check(150).is_err()
    }

    fn check(&self, percent_max: usize) -> Result<()> {
        let (totals, share) = (&self.budget.connections, usize::from(self.is_authenticated()));
        let (name, bytes_max) = (SHARES[share].0, totals.sizes[share]);
        let guaranteed = || (bytes_max / 8 / totals.accounts.load(Relaxed)).max(GUARANTEED_BYTES_MIN);
        let counted =
            totals.bytes[share].load(Relaxed).saturating_sub(totals.beyond_parts[share].load(Relaxed));
        if counted <= bytes_max / 100 * percent_max || self.bytes.load(Relaxed) <= guaranteed() {
            return Ok(());
        }
        totals.refusals[share].fetch_add(1, Relaxed);
        Err(overloaded(name))
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.budget.connections.accounts.fetch_sub(1, Relaxed);
    }
}

/// What one stream holds: on its connection's account, and on its key's once the request has shown one. A proxy sends
/// the requests of several keys over one connection.
#[derive(Debug)]
pub struct StreamAccount {
    connection: Arc<Account>,
    key: OnceLock<Arc<KeyUse>>,
}

impl StreamAccount {
    /// The account of a new stream.
    #[must_use]
    pub fn open(connection: &Arc<Account>) -> Self {
        Self { connection: Arc::clone(connection), key: OnceLock::new() }
    }

    /// Whether charges go to a key, too.
    pub fn has_key(&self) -> bool {
        self.key.get().is_some()
    }

    /// As [`Account::charge`].
    #[must_use]
    pub fn charge(&self, bytes: usize) -> Charge {
        let mut charge = self.connection.charge(bytes);
        if let Some(key) = self.key.get() {
            let totals = &self.connection.budget.connections;
            let part = Resource::StreamMemory.part_of(totals.sizes[AUTHENTICATED], key.holder);
            charge.is_beyond_part = key.stream_bytes.fetch_add(bytes, Relaxed) > part;
            if charge.is_beyond_part {
                totals.beyond_parts[charge.share].fetch_add(bytes, Relaxed);
            }
            charge.key = Some(Arc::clone(key));
        }
        charge
    }

    /// As [`Account::is_overdrawn`].
    pub fn is_overdrawn(&self) -> bool {
        self.check_key(150).is_err() || self.connection.is_overdrawn()
    }

    /// Makes later charges go to `key`, and checks that the key may have another stream.
    fn admit(&self, key: &Arc<KeyUse>) -> Result<()> {
        self.key.get_or_init(|| Arc::clone(key));
        self.check_key(100)
    }

    fn check_key(&self, percent_max: usize) -> Result<()> {
        let (Some(key), totals) = (self.key.get(), &self.connection.budget.connections) else {
            return Ok(());
        };
        let part = Resource::StreamMemory.part_of(totals.sizes[AUTHENTICATED], key.holder);
        // The key's part of the connections bounds what such connections hold together.
        if key.stream_bytes.load(Relaxed) <= part / 100 * percent_max
            || self.connection.bytes.load(Relaxed) <= GUARANTEED_BYTES_MIN
        {
            return Ok(());
        }
        totals.refusals[AUTHENTICATED].fetch_add(1, Relaxed);
        Err(overloaded(SHARES[AUTHENTICATED].0))
    }
}

/// Bytes on an [`Account`].
#[derive(Debug)]
pub struct Charge {
    account: Arc<Account>,
    key: Option<Arc<KeyUse>>,
    is_beyond_part: bool,
    share: usize,
    bytes: usize,
}

impl Charge {
    /// The charge's size.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if let Some(key) = &self.key {
            key.stream_bytes.fetch_sub(self.bytes, Relaxed);
        }
        if self.is_beyond_part {
            self.account.budget.connections.beyond_parts[self.share].fetch_sub(self.bytes, Relaxed);
        }
        self.account.bytes.fetch_sub(self.bytes, Relaxed);
        self.account.budget.connections.bytes[self.share].fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::Holder;

    #[test]
    fn a_key_leaves_room_for_the_streams_of_another_on_the_same_connection() {
        let (budget, [key, other]) = (Arc::new(Budget::default()), ["key", "other"].map(Holder::named));
        let (slot, account) = (Slot::open(&budget, true), Account::open(&budget, true));
        let open = |holder| {
            let stream = StreamAccount::open(&account);
            slot.admit(holder, Some(&stream), || 10).map(|()| stream)
        };
        let flood = open(key).unwrap();
        let held = flood.charge(65 << 20);
        assert!(open(other).is_ok() && open(key).is_err() && !flood.is_overdrawn());
        let small = StreamAccount::open(&Account::open(&budget, true));
        assert!(Slot::open(&budget, true).admit(key, Some(&small), || 10).is_ok());
        let more = flood.charge(200 << 20);
        assert!(flood.is_overdrawn() && account.admit().is_ok() && !open(other).unwrap().is_overdrawn());
        drop((held, more));
        assert!(open(key).is_ok());
    }

    #[test]
    fn an_anonymous_flood_keeps_out_neither_probes_nor_clients_with_keys() {
        let budget = Arc::new(Budget::default());
        let [flood, probe, client] = [false, false, true].map(|has_key| Account::open(&budget, has_key));
        let held = [flood.charge(17 << 20), probe.charge(20 << 10), client.charge(100 << 20)];
        assert!(flood.admit().is_err() && !flood.is_overdrawn());
        let more = flood.charge(8 << 20);
        assert!(flood.is_overdrawn() && probe.admit().is_ok() && client.admit().is_ok());
        drop((held, more));
        assert!(budget.usage().all(|usage| usage.bytes == 0));
    }
}
