//! The archive as status and metrics show it.

use engine::node::NodeInfo;
use store::{archive::progress::Failure, sealed::SealedSizes};

use super::{ms, numbers::plain};
use crate::{api::node_view::ArchiveStatus, metrics::Stat};

/// `archive` in the status.
pub(super) fn status(node: &NodeInfo) -> ArchiveStatus {
    let (archive, unarchived) = (node.archive(), node.unarchived());
    let (state, error) = node.archive_condition();
    let SealedSizes { local_bytes, cold_segments, .. } = node.sealed_sizes();
    let holding = node.archives().holding();
    ArchiveStatus {
        place: holding.place,
        held_by: holding.member,
        state,
        error,
        differing_members: node.archives().differing().members,
        warning: node.archive_warning(),
        local_bytes,
        cold_segments,
        cache_bytes: node.cold().0.bytes,
        unarchived_records: unarchived.map(|unarchived| unarchived.records),
        unarchived_ms: unarchived.map(|unarchived| ms(unarchived.oldest)),
        damaged_segments: node.damaged_in_archive().into_iter().map(|id| id.0).collect(),
        eviction_error: archive.eviction_error(),
        busy_ms: ms(archive.busy_for()),
    }
}

/// The metrics `scribe_archive_…`.
pub(super) fn stats(node: &NodeInfo) -> Vec<Stat> {
    [traffic(node), recovery_point(node), trouble(node)].concat()
}

/// What has gone to the archive and come from it, and what is sealed and waits.
fn traffic(node: &NodeInfo) -> Vec<Stat> {
    let (archive, lag) = (node.archive(), node.archive_lag());
    let (uploaded, (copies, downloads)) = (archive.uploaded(), node.cold());
    let mut stats = plain(
        "archive",
        [
            ("archived", "Records in the archive.", node.archived().0 as f64),
            ("objects_total", "Segments that this node has archived.", uploaded.objects as f64),
            (
                "raw_bytes_total",
                "Bytes of the segment files that this node has archived.",
                uploaded.raw_bytes as f64,
            ),
            (
                "stored_bytes_total",
                "Bytes of the objects that this node has uploaded.",
                uploaded.stored_bytes as f64,
            ),
            ("lag_segments", "Sealed segments that are not archived.", lag.segments as f64),
            ("lag_bytes", "Bytes of sealed segments that are not archived.", lag.bytes as f64),
            (
                "lag_seconds",
                "Archive lag: age of the oldest sealed record not yet archived, in seconds.",
                lag.oldest.as_secs_f64(),
            ),
            ("cache_bytes", "Size of the disk cache for cold blocks, in bytes.", copies.bytes as f64),
            ("cache_hits_total", "Number of cache hits for cold blocks.", copies.hits as f64),
            ("cache_misses_total", "Number of cache misses for cold blocks.", copies.misses as f64),
            (
                "downloads_total",
                "Number of range downloads from the archive for reads.",
                downloads.downloads as f64,
            ),
            (
                "downloaded_bytes_total",
                "Bytes downloaded from the archive for reads.",
                downloads.bytes as f64,
            ),
            (
                "download_errors_total",
                "Number of archive downloads for reads that failed or returned corrupt data.",
                downloads.errors as f64,
            ),
        ],
    );
    stats.extend(archive.errors().map(|(failure, count)| Stat {
        group: "archive",
        name: "errors_total",
        help: "Failures to archive, by kind.",
        label: Some(("kind", failure.name().to_owned())),
        value: count as f64,
    }));
    stats
}

/// Nothing where nothing is archived: a zero would say that all records are safe.
fn recovery_point(node: &NodeInfo) -> Vec<Stat> {
    let Some(unarchived) = node.unarchived() else { return Vec::new() };
    plain(
        "archive",
        [
            (
                "unarchived_records",
                "Records that are not archived, sealed or not.",
                unarchived.records as f64,
            ),
            (
                "unarchived_seconds",
                "Recovery point: age of the oldest record that is not archived, sealed or not, in seconds.",
                unarchived.oldest.as_secs_f64(),
            ),
        ],
    )
}

/// What this node itself finds wrong. Each is a gauge that holds for as long as the trouble does.
fn trouble(node: &NodeInfo) -> Vec<Stat> {
    let archive = node.archive();
    let mut stats = plain(
        "archive",
        [
            (
                "damaged_segments",
                "Segments whose object in the archive is missing or damaged, and has not been replaced.",
                node.damaged_in_archive().len() as f64,
            ),
            (
                "eviction_stalled_seconds",
                "Time spent above storage.tiering.local_bytes_max while evictions fail, in seconds.",
                archive.eviction_stalled_for().as_secs_f64(),
            ),
            (
                "busy_seconds",
                "Running time of the current archive operation, in seconds; 0 when idle.",
                archive.busy_for().as_secs_f64(),
            ),
            (
                "ahead_records",
                "Records in the archive that this restored ledger lacks; it archives nothing while there are any.",
                archive.missing_records() as f64,
            ),
            (
                "other_ledger",
                "1 if the archive belongs to a different ledger, otherwise 0.",
                f64::from(u8::from(archive.other_ledger().is_some())),
            ),
        ],
    );
    if let Some(segments) = archive.eviction_lag() {
        let help = "Archived segments that wait for eviction; only with tiered storage.";
        stats.extend(plain("archive", [("eviction_lag_segments", help, segments as f64)]));
    }
    let differing = node.archives().differing().members;
    stats.extend(node.positions().voters.into_iter().map(|id| Stat {
        group: "archive",
        name: "differs",
        help: "1 if this voter does not use the archive that the others share, otherwise 0.",
        label: Some(("member", id.to_string())),
        value: f64::from(u8::from(differing.contains(&id))),
    }));
    let (state, _) = node.own_archive_condition();
    stats.extend(Failure::ALL.map(|failure| Stat {
        group: "archive",
        name: "failing",
        help: "1 if archive reads or writes are failing with this kind of error, otherwise 0.",
        label: Some(("kind", failure.name().to_owned())),
        value: f64::from(u8::from(failure.name() == state)),
    }));
    stats
}
