//! Which segments hold their directory, key index and filter in memory: the newest, which the index does not cover yet and
//! most reads go to. All others read pages of them through the block cache.

use std::sync::Arc;

use crate::segment::Segment;

/// More segments than ever wait for an index that works.
const SEGMENTS_MAX: usize = 2 * super::UNINDEXED_MAX;

/// What the tables may take however small the cache is.
const BYTES_MIN: u64 = 1 << 20;

/// The newest segments, as many as have tables within `bytes_max`.
pub(super) fn newest(segments: &[Arc<Segment>], bytes_max: u64) -> &[Arc<Segment>] {
    let mut bytes = 0;
    let fitting = segments.iter().rev().take(SEGMENTS_MAX).take_while(|segment| {
        bytes += segment.tables_bytes();
        bytes <= bytes_max.max(BYTES_MIN)
    });
    &segments[segments.len() - fitting.count()..]
}

/// Releases the tables of the segments that one more has pushed out of the [`newest`].
pub(super) fn release_older(segments: &[Arc<Segment>], bytes_max: u64) {
    let older = &segments[..segments.len() - newest(segments, bytes_max).len()];
    older.iter().rev().take(SEGMENTS_MAX + 1).for_each(|segment| segment.release_tables());
}
