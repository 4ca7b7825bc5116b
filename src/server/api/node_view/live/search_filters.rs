//! The metrics `scribe_search_…` about the filters that searches skip by.

use engine::node::NodeInfo;

use super::numbers::plain;
use crate::metrics::Stat;

pub(super) fn stats(node: &NodeInfo) -> Vec<Stat> {
    let sizes = node.search_filter_sizes();
    let mut stats = plain(
        "search",
        [
            ("filter_bytes", "Bytes of search filters on this node's disk.", sizes.bytes as f64),
            (
                "filters_built_total",
                "Search filters (per-segment index files) that this node has built.",
                sizes.built as f64,
            ),
            (
                "column_events_total",
                "Events counted from precomputed columns, without reading the events.",
                sizes.column_events as f64,
            ),
            (
                "filter_mismatches_total",
                "Search filters whose columns did not match their segment during a scrub.",
                sizes.mismatches as f64,
            ),
            (
                "unfiltered_segments",
                "Sealed segments with events that have no search filter, and are scanned.",
                sizes.unfiltered_segments as f64,
            ),
        ],
    );
    let lookups = [("local", sizes.local_lookups), ("archive", sizes.archive_lookups), ("none", sizes.scans)];
    stats.extend(lookups.map(|(filter, count)| Stat {
        group: "search",
        name: "filter_lookups_total",
        help: "Search filter lookups, one per segment searched, by filter location.",
        label: Some(("filter", filter.to_owned())),
        value: count as f64,
    }));
    stats
}
