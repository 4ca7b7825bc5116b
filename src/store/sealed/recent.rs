//! Which segments hold their directory, key index and filter in memory: the newest, which the index does not cover yet and
//! most reads go to. All others read pages of them through the block cache.

use std::sync::Arc;

use super::ListedSegment;

/// More segments than ever wait for an index that works.
pub(super) const SEGMENTS_MAX: usize = 2 * super::UNINDEXED_MAX;

/// What the tables may take however small the cache is.
const BYTES_MIN: u64 = 1 << 20;

/// The newest segments, as many as are open and have tables within `bytes_max`.
pub(super) fn newest(segments: &[Arc<ListedSegment>], bytes_max: u64) -> &[Arc<ListedSegment>] {
    let mut bytes = 0;
    let open = segments.iter().rev().take(SEGMENTS_MAX).map_while(|segment| segment.opened());
    let fitting = open.take_while(|segment| {
        bytes += segment.tables_bytes();
        bytes <= bytes_max.max(BYTES_MIN)
    });
    &segments[segments.len() - fitting.count()..]
}

/// Releases the tables of the segments that one more has pushed out of the [`newest`].
pub(super) fn release_older(segments: &[Arc<ListedSegment>], bytes_max: u64) {
    let older = segments[..segments.len() - newest(segments, bytes_max).len()].iter().rev();
    older
        .take(SEGMENTS_MAX + 1)
        .filter_map(|segment| segment.opened())
        .for_each(|segment| segment.release_tables());
}

/// The memory of the tables that are held.
pub(super) fn held_bytes(segments: &[Arc<ListedSegment>]) -> u64 {
    let open = segments.iter().rev().take(SEGMENTS_MAX).filter_map(|segment| segment.opened());
    open.filter(|segment| segment.holds_tables()).map(|segment| segment.tables_bytes()).sum()
}
