//! Whose a connection is: it counts for the key that it has shown last.
//!
//! A key gets a part of the connections, and fewer of them get large buffers. Its other connections are *narrow*: they
//! read and write in small steps, so they hold little however much their client sends ahead or leaves unread. Callers without
//! a limit may have any number of connections, and together get one key's part of the large buffers.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use tokio::sync::Notify;
use types::error::{Code, Error, Result};

use super::StreamAccount;
use crate::{
    memory::{Budget, Limit},
    quota::{Claim, Holder, Quota, Resource},
};

/// Keys divide one connection for so many bytes of the memory limit. A narrow one holds about 100 KiB at worst.
const LIMIT_BYTES_PER_CONNECTION: u64 = 256 << 10;

/// What the slots of a node share.
#[derive(Debug)]
pub(super) struct Slots {
    /// The connections that the memory limit has room for.
    count_max: usize,
    keys: Mutex<BTreeMap<Holder, Weak<KeyUse>>>,
    wide: Quota,
}

impl Slots {
    pub fn within(limit: Limit) -> Self {
        let count_max =
            if limit.0 == 0 { usize::MAX } else { (limit.0 / LIMIT_BYTES_PER_CONNECTION) as usize };
        let wide = Quota::new(Resource::WideConnections, limit.scale(512, 32));
        Self { count_max, keys: Mutex::default(), wide }
    }
}

/// What the connections of one key hold.
#[derive(Debug)]
pub(super) struct KeyUse {
    pub holder: Holder,
    pub stream_bytes: AtomicUsize,
    connections: AtomicUsize,
    budget: Arc<Budget>,
}

impl KeyUse {
    fn of(budget: &Arc<Budget>, holder: Holder) -> Arc<Self> {
        let mut keys = budget.connections.slots.keys.lock();
        keys.get(&holder).and_then(Weak::upgrade).unwrap_or_else(|| {
            let budget = Arc::clone(budget);
            let key = Arc::new(Self { holder, stream_bytes: 0.into(), connections: 0.into(), budget });
            keys.insert(holder, Arc::downgrade(&key));
            key
        })
    }
}

impl Drop for KeyUse {
    fn drop(&mut self) {
        let mut keys = self.budget.connections.slots.keys.lock();
        // A new connection of the key may have replaced the row meanwhile.
        if keys.get(&self.holder).is_some_and(|key| key.strong_count() == 0) {
            keys.remove(&self.holder);
        }
    }
}

/// One connection in its key's count.
#[derive(Debug)]
struct Counted(Arc<KeyUse>);

impl Counted {
    fn take(key: Arc<KeyUse>, count_max: usize) -> Option<Self> {
        let one_more = |count| (count < count_max).then_some(count + 1);
        key.connections.fetch_update(Relaxed, Relaxed, one_more).ok().map(|_| Self(key))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Relaxed);
    }
}

/// One connection's place among those of the node.
#[derive(Debug)]
pub struct Slot {
    budget: Arc<Budget>,
    state: Mutex<State>,
    is_narrow: AtomicBool,
    refusals: Notify,
}

#[derive(Debug)]
struct State {
    holder: Holder,
    counted: Option<Counted>,
    /// Buffers do not shrink, so this stays with the key that took it.
    wide: Option<Claim>,
}

impl Slot {
    /// The slot of a new connection to a node that `asks` for keys, or does not.
    #[must_use]
    pub fn open(budget: &Arc<Budget>, asks: bool) -> Arc<Self> {
        let holder = if asks { Holder::STRANGERS } else { Holder::UNLIMITED };
        Arc::new(Self {
            budget: Arc::clone(budget),
            state: Mutex::new(State { holder, counted: None, wide: None }),
            is_narrow: true.into(),
            refusals: Notify::new(),
        })
    }

    /// Counts the connection for the holder of a request, and so the request's `stream` in HTTP/2. `count_max` gives the
    /// connections that the node takes. A request without a key changes nothing.
    ///
    /// # Errors
    /// [`Code::Overloaded`] if the holder has its part of either. The connection then stays whose it was.
    pub fn admit(
        &self,
        holder: Holder,
        stream: Option<&StreamAccount>,
        count_max: impl FnOnce() -> usize,
    ) -> Result<()> {
        if holder == Holder::STRANGERS {
            return Ok(());
        }
        let mut state = self.state.lock();
        if holder != state.holder {
            state.counted =
                holder.is_limited().then(|| self.count(holder, stream, count_max())).transpose()?;
            state.holder = holder;
        }
        stream.zip(state.counted.as_ref()).map_or(Ok(()), |(stream, counted)| stream.admit(&counted.0))
    }

    fn count(&self, holder: Holder, stream: Option<&StreamAccount>, count_max: usize) -> Result<Counted> {
        let part =
            Resource::Connections.part_of(count_max.min(self.budget.connections.slots.count_max), holder);
        let key = KeyUse::of(&self.budget, holder);
        // A refusal that is not read takes memory, too.
        if let Some(stream) = stream {
            stream.key.get_or_init(|| Arc::clone(&key));
        }
        Counted::take(key, part).ok_or_else(|| {
            self.refusals.notify_one();
            Error::new(
                Code::Overloaded,
                format!(
                    "too many connections for this API key (the limit is {part}): reuse or close a connection"
                ),
            )
        })
    }

    /// Waits until a key was refused the connection.
    pub async fn refused(&self) {
        self.refusals.notified().await;
    }

    /// Whether no request with a key was admitted yet.
    pub fn is_unclaimed(&self) -> bool {
        self.state.lock().holder == Holder::STRANGERS
    }

    /// Whether the connection has to keep its buffers small.
    pub fn is_narrow(&self) -> bool {
        self.is_narrow.load(Relaxed)
    }

    /// Lets the connection have large buffers from now on, if its key has room for them. Returns whether it may.
    pub fn widen(&self) -> bool {
        let mut state = self.state.lock();
        if self.is_narrow() && state.holder != Holder::STRANGERS {
            // Strangers get no large buffers, so their part is free.
            let holder = if state.holder.is_limited() { state.holder } else { Holder::STRANGERS };
            state.wide = self.budget.connections.slots.wide.try_take(holder, 1);
            self.is_narrow.store(state.wide.is_none(), Relaxed);
        }
        !self.is_narrow()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn connect(budget: &Arc<Budget>, holder: Holder) -> Option<Arc<Slot>> {
        let slot = Slot::open(budget, true);
        slot.admit(holder, None, || 20_000).ok().map(|()| slot)
    }

    #[test]
    fn a_small_node_gives_a_key_few_connections_and_fewer_large_buffers() {
        let budget = Arc::new(Budget::within(Limit(512 << 20)));
        let flood = Vec::from_iter(std::iter::from_fn(|| connect(&budget, Holder::named("key"))));
        assert_eq!((flood.len(), flood.iter().filter(|slot| slot.widen()).count()), (1_024, 32));
        assert!(connect(&budget, Holder::named("other")).unwrap().widen());
        assert!(!connect(&budget, Holder::STRANGERS).unwrap().widen());
        assert!(connect(&budget, Holder::UNLIMITED).unwrap().widen());
        drop(flood);
        let Slots { keys, wide, .. } = &budget.connections.slots;
        assert_eq!((keys.lock().len(), wide.used()), (0, 0));
    }

    #[test]
    fn a_connection_counts_for_the_last_key_that_it_was_given_to() {
        let (budget, [key, other]) = (Arc::new(Budget::default()), ["key", "other"].map(Holder::named));
        let [proxy, second] = [(); 2].map(|()| Slot::open(&budget, true));
        let admits = |slot: &Slot, holder| slot.admit(holder, None, || 2).is_ok();
        assert!(admits(&proxy, key) && admits(&proxy, key) && admits(&proxy, Holder::STRANGERS));
        assert!(!admits(&second, key) && second.is_unclaimed() && second.refused().now_or_never().is_some());
        assert!(admits(&proxy, other) && admits(&second, key));
        assert!(!admits(&proxy, key) && !admits(&second, other));
    }

    #[test]
    fn callers_without_a_limit_get_all_connections_and_few_large_buffers() {
        let budget = Arc::new(Budget::within(Limit(512 << 20)));
        for asks in [false, true] {
            let fleet = Vec::from_iter((0..3_000).map(|_| Slot::open(&budget, asks)));
            assert!(
                fleet
                    .iter()
                    .all(|slot| slot.admit(Holder::UNLIMITED, None, || 20_000).is_ok() && slot.is_narrow())
            );
            assert_eq!(fleet.iter().filter(|slot| slot.widen()).count(), 32);
            assert!(connect(&budget, Holder::named("key")).unwrap().widen());
        }
    }
}
