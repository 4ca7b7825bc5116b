//! Keeps the buffers of drafts whose size was guessed, for the next requests.
//!
//! Such a buffer is larger than the entry that is copied from it. If the buffer were freed, the allocator would put an entry in
//! its place, and the gap behind that entry would stay until the seal.

use std::ops::RangeInclusive;

use parking_lot::Mutex;

/// The sizes of buffers that are kept. The allocator has size classes for smaller ones, which leave no gaps.
pub const POOLED_BYTES: RangeInclusive<usize> = 512 << 10..=2 << 20;

/// The limit for all idle buffers, which no memory budget counts.
const POOL_BYTES_MAX: usize = 4 << 20;

pub struct BufferPool(Mutex<Vec<Vec<u8>>>);

impl BufferPool {
    pub const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    pub fn take(&self) -> Option<Vec<u8>> {
        self.0.lock().pop()
    }

    pub fn put(&self, buffer: Vec<u8>) {
        let mut idle = self.0.lock();
        let bytes = idle.iter().map(Vec::capacity).sum::<usize>() + buffer.capacity();
        if POOLED_BYTES.contains(&buffer.capacity()) && bytes <= POOL_BYTES_MAX {
            idle.push(buffer);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use store::state::batch::EventDraft;

    use super::*;

    #[test]
    fn only_a_few_buffers_of_the_pooled_sizes_are_kept() {
        let pool = BufferPool::new();
        for kib in [1, 3_000, 2_048, 1_024, 2_048, 1_024, 512] {
            pool.put(Vec::with_capacity(kib << 10));
        }
        let kept: Vec<_> = std::iter::from_fn(|| pool.take()).map(|buffer| buffer.capacity() >> 10).collect();
        assert_eq!(kept, [1_024, 1_024, 2_048]);
    }

    proptest! {
        #[test]
        fn a_reused_buffer_carries_nothing_over_to_the_next_request(
            requests in vec((vec(vec(any::<u8>(), 0..40), 1..5), any::<prop::sample::Index>()), 2..5),
        ) {
            let (pool, stream) = (BufferPool::new(), "audit".parse().unwrap());
            pool.put(Vec::with_capacity(*POOLED_BYTES.start()));
            for (events, reused_at) in requests {
                let (mut fresh, mut reused) = (EventDraft::new(&stream), EventDraft::new(&stream));
                for (at, event) in events.iter().enumerate() {
                    if at == reused_at.index(events.len()) {
                        reused.reuse(pool.take().unwrap());
                    }
                    fresh.push(event).unwrap();
                    reused.push(event).unwrap();
                }
                let (fresh, mut submitted) = (fresh.finish(), reused.finish());
                prop_assert!(submitted.share().into_buffer().is_none(), "the buffer is still in use");
                let copy = submitted.share();
                submitted.prepare_entry();
                pool.put(copy.into_buffer().unwrap());
                prop_assert!(submitted.operations().eq(fresh.operations()));
                prop_assert_eq!(submitted.content_hash(), fresh.content_hash());
            }
        }
    }
}
