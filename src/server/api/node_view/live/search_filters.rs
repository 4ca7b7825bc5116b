//! The metrics `scribe_search_…` about the filters that searches skip by, and the conversion of segments to tables.

use engine::node::NodeInfo;

use super::numbers::plain;
use crate::metrics::Stat;

pub(super) fn stats(node: &NodeInfo) -> Vec<Stat> {
    let (sizes, conversion) = (node.search_filter_sizes(), node.conversion.totals());
    let progress = node.conversion.progress();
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
                "table_events_total",
                "Events counted from the columns of tables, without parsing the events.",
                sizes.table_events as f64,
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
            (
                "unconverted_segments",
                "Sealed segments whose events are waiting to be stored as tables.",
                progress.backlog.segments as f64,
            ),
            (
                "unconverted_bytes",
                "Uncompressed bytes of the segments that are waiting to be stored as tables.",
                progress.backlog.bytes as f64,
            ),
            (
                "event_bytes",
                "Uncompressed bytes of the events in this node's segment files.",
                progress.events.all as f64,
            ),
            (
                "table_event_bytes",
                "Uncompressed bytes of the events that are stored as tables.",
                progress.events.in_tables as f64,
            ),
            (
                "conversion_cpu_seconds_total",
                "CPU time spent on converting segments to tables.",
                conversion.cpu_time().as_secs_f64(),
            ),
            (
                "conversion_written_bytes_total",
                "Bytes written while converting segments to tables.",
                conversion.written_bytes() as f64,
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
