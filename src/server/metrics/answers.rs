//! Answers by route, method and status code.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::{SHARDS, shard_of_this_thread};

/// What an answer is counted by: the route as the OpenAPI document spells it, the method, the status code.
type Kind = (&'static str, &'static str, u16);

#[derive(Default)]
pub(super) struct Answers([Mutex<BTreeMap<Kind, u64>>; SHARDS]);

impl Answers {
    pub(super) fn count(&self, kind: Kind) {
        *self.0[shard_of_this_thread()].lock().entry(kind).or_default() += 1;
    }

    /// In order.
    pub(super) fn all(&self) -> BTreeMap<Kind, u64> {
        let mut all = BTreeMap::new();
        for shard in &self.0 {
            for (kind, count) in &*shard.lock() {
                *all.entry(*kind).or_default() += count;
            }
        }
        all
    }
}
