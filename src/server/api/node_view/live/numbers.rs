//! The numbers of a running node, group by group, as its metrics show them.
//!
//! Takes what [`NodeInfo`] gathers, gives names, what they mean, and values; owns no number itself.

use engine::{
    node::{NodeInfo, Reason},
    witness::Standing,
};
use hdrhistogram::Histogram;
use replication::pipeline::gauge::Reading;
use store::wal::WalMetrics;

use super::archive;
use crate::{
    api::node_view::{MemberView, NodeView},
    metrics::{MetricsSnapshot, Stat, Times},
};

/// All of them, as of now.
pub(crate) fn of(node: &NodeInfo) -> MetricsSnapshot {
    let (_, wal) = node.wal();
    let groups = [
        disk(node),
        backup(node),
        storage(node),
        proof(node),
        key_map(node),
        log(&wal, node.consensus().entry_bytes()),
        raft(node),
        archive::stats(node),
        super::search_filters::stats(node),
        plain(
            "digests",
            [(
                "failing",
                "1 if this node is the leader and is failing to write stream digests, otherwise 0.",
                f64::from(node.digests_fail()),
            )],
        ),
        crate::api::node_view::integrity::stats(node),
        clock(node),
        witnesses(node),
        network(node),
        feature_level(node),
        members(node),
        stages(node),
    ];
    MetricsSnapshot {
        total_keys: node.live_keys(),
        total_records: node.sizes().records,
        current_leader: node.positions().leader_id.filter(|_| node.is_led()),
        no_writes: Reason::marked(node.writes().err().map(|refused| refused.reason)),
        stats: groups.into_iter().flatten().collect(),
        times: times(node, wal),
    }
}

/// Numbers of a group that have no label: name, meaning, value.
pub(super) fn plain<const N: usize>(
    group: &'static str,
    rows: [(&'static str, &'static str, f64); N],
) -> Vec<Stat> {
    rows.into_iter().map(|(name, help, value)| Stat { group, name, help, label: None, value }).collect()
}

fn disk(node: &NodeInfo) -> Vec<Stat> {
    let Some(disk) = node.disk() else { return Vec::new() };
    let min_help = "Free space below which writes are rejected (wal.disk_free_bytes_min), in bytes.";
    plain(
        "disk",
        [
            ("free_bytes", "Free bytes of the data directory's file system.", disk.free as f64),
            ("size_bytes", "Size of the data directory's file system, in bytes.", disk.total as f64),
            ("free_min_bytes", min_help, disk.min as f64),
            ("free_inodes", "Free inodes of the data directory's file system.", disk.inodes.free as f64),
            (
                "size_inodes",
                "Inodes of the data directory's file system; 0 if it has no fixed number.",
                disk.inodes.total as f64,
            ),
        ],
    )
}

fn backup(node: &NodeInfo) -> Vec<Stat> {
    let Some((age, end)) = node.last_backup() else { return Vec::new() };
    plain(
        "backup",
        [
            ("age_seconds", "Time since the last backup of this node, in seconds.", age.as_secs_f64()),
            ("records", "Records in the last backup.", end.0 as f64),
        ],
    )
}

fn storage(node: &NodeInfo) -> Vec<Stat> {
    let (sizes, sealed, table) = (node.sizes(), node.sealed_sizes(), node.table_use());
    plain(
        "storage",
        [
            (
                "unsealed_bytes",
                "Approximate memory used by unsealed records, in bytes.",
                sizes.unsealed_bytes as f64,
            ),
            ("idempotency_answers", "Number of idempotency keys retained.", table.keys as f64),
            (
                "idempotency_writers",
                "Number of writers whose last numbered request is retained.",
                table.writers as f64,
            ),
            (
                "idempotency_used_ratio",
                "How full the table of idempotency keys and writers is, or the largest share of it; at 1, new ones are refused.",
                table.ratio(),
            ),
            ("segments", "Number of sealed segments.", sealed.segments as f64),
            (
                "segment_bytes",
                "Bytes of all sealed segments, cold ones included.",
                sealed.segment_bytes as f64,
            ),
            ("local_bytes", "Bytes of segments on this node's disk.", sealed.local_bytes as f64),
            (
                "cold_segments",
                "Number of segments stored only in the archive (cold tier).",
                sealed.cold_segments as f64,
            ),
            ("sealed_raw_bytes", "Bytes of keys and values in sealed segments.", sealed.raw_bytes as f64),
            (
                "segment_resident_bytes",
                "Memory used by segment filters and block indexes, in bytes.",
                sealed.resident_bytes as f64,
            ),
            (
                "unindexed_segments",
                "Segments that the index does not cover yet.",
                sealed.unindexed_segments as f64,
            ),
            ("index_bytes", "Bytes of the index's files.", sealed.index_bytes as f64),
            (
                "index_works",
                "1 if the index is available, otherwise 0; lookups are slower without it.",
                f64::from(u8::from(node.index_trouble().is_none())),
            ),
            (
                "stalled",
                "1 if a disk write or pipeline stage is stalled, otherwise 0.",
                f64::from(u8::from(node.consensus().stall().is_some())),
            ),
            (
                "backpressure",
                "1 if writes are throttled or blocked until sealing catches up (storage.unsealed_bytes_max), otherwise 0.",
                f64::from(u8::from(node.has_backpressure())),
            ),
            (
                "shedding",
                "1 if queued writes are refused early because senders have been timing out, otherwise 0.",
                f64::from(u8::from(node.is_shedding())),
            ),
            (
                "damaged_segments",
                "Segments whose file on this node was found damaged and could not be repaired.",
                node.unrepaired_segments() as f64,
            ),
            (
                "witness_failures_total",
                "Failed writes of the file data_dir/proven, which is used to detect lost records at startup. Client \
                 writes do not depend on that file.",
                node.mark_failures() as f64,
            ),
            ("block_cache_bytes", "Size of the block cache, in bytes.", sealed.cache_bytes as f64),
            (
                "repaired_segments_total",
                "Segments repaired from a member or the archive.",
                node.repaired_segments() as f64,
            ),
            ("proven", "Number of records in the Merkle tree.", node.tree_head().0.0 as f64),
            ("sealed", "Number of records in sealed segments.", node.sealed().0 as f64),
        ],
    )
}

fn proof(node: &NodeInfo) -> Vec<Stat> {
    let help = "Number of Merkle tree mismatches with another member; above 0, a replica has diverged.";
    plain("proof", [("disputes_total", help, node.disputes() as f64)])
}

fn key_map(node: &NodeInfo) -> Vec<Stat> {
    let Ok(mapping) = node.key_proofs().mapping() else { return Vec::new() };
    let progress = mapping.progress().borrow().clone();
    let provable = progress.checked.as_ref().map_or(0, |checked| checked.snapshot.size());
    plain(
        "key_map",
        [
            (
                "mapped",
                "Number of records in the key map (the index for key proofs).",
                mapping.mapped().0 as f64,
            ),
            (
                "lag_records",
                "Number of records not yet covered by a verified root hash of the key map; at 256 or more, key proofs \
                 are delayed.",
                node.applied().0.saturating_sub(provable) as f64,
            ),
            (
                "errors_total",
                "Number of times that the key map was reopened after an error.",
                progress.errors as f64,
            ),
            (
                "disputes_total",
                "Number of recorded key map root hashes that differ from this node's recomputed ones; above 0, a \
                 recorded hash is invalid or this node is faulty.",
                progress.disputes as f64,
            ),
        ],
    )
}

fn log(wal: &WalMetrics, (plain_bytes, stored_bytes): (u64, u64)) -> Vec<Stat> {
    let sync_us = |q| wal.sync_us.value_at_quantile(q) as f64;
    let sync_help = "WAL group commit latency, from encoding until durable, in microseconds.";
    plain(
        "wal",
        [
            ("groups_total", "Number of WAL group commits.", wal.groups as f64),
            ("syncs_total", "Number of WAL syncs (fsync).", wal.syncs as f64),
            ("written_bytes_total", "Bytes written to the WAL, including padding.", wal.bytes_written as f64),
            (
                "entry_plain_bytes_total",
                "Bytes of the entries appended to the WAL, before compression.",
                plain_bytes as f64,
            ),
            (
                "entry_stored_bytes_total",
                "Bytes of the entries appended to the WAL, as stored and sent to members.",
                stored_bytes as f64,
            ),
            (
                "queue_depth",
                "Number of changes queued for the next WAL group commit.",
                wal.queue_depth as f64,
            ),
            ("queue_bytes", "Size of the changes queued for the WAL, in bytes.", wal.queue_bytes as f64),
            (
                "oldest_ms",
                "Age of the oldest change queued for the WAL, in milliseconds.",
                wal.oldest_ms as f64,
            ),
            ("disk_bytes", "Size of the WAL files, in bytes.", wal.disk_bytes as f64),
            (
                "tail_bytes",
                "Size of the recent WAL entries cached for readers, in bytes.",
                wal.tail_bytes as f64,
            ),
            ("sync_us_p50", sync_help, sync_us(0.5)),
            ("sync_us_p99", sync_help, sync_us(0.99)),
            ("sync_us_max", sync_help, sync_us(1.0)),
        ],
    )
}

fn raft(node: &NodeInfo) -> Vec<Stat> {
    let positions = node.positions();
    let mut stats = plain(
        "raft",
        [
            ("term", "Current Raft term.", positions.term as f64),
            ("proposed", "Number of entries appended to this member's Raft log.", positions.proposed as f64),
            ("committed", "Number of Raft log entries committed by a quorum.", positions.committed as f64),
            ("applied", "Number of Raft log entries applied.", positions.applied as f64),
            (
                "replication_stalled",
                "1 if this leader has a quorum but has committed none of its pending entries for 30 seconds, otherwise 0.",
                f64::from(u8::from(node.consensus().is_replication_stalled())),
            ),
            (
                "leader_changes_total",
                "Number of leader changes since this node started.",
                node.consensus().leader_changes() as f64,
            ),
        ],
    );
    let uptime = [("uptime_seconds", "Node uptime, in seconds.", node.uptime().as_secs_f64())];
    stats.extend(plain("node", uptime));
    stats
}

fn clock(node: &NodeInfo) -> Vec<Stat> {
    let seconds = |ms: i64| ms as f64 / 1e3;
    let ahead = node.consensus().clocks().ahead_of_majority_ms().map_or(0.0, seconds);
    let ledger_ahead = node.ledger_ahead_of_clock().as_secs_f64();
    plain(
        "clock",
        [
            (
                "ahead_of_majority_seconds",
                "Clock skew of this node against the majority, in seconds; positive if ahead, 0 if unknown.",
                ahead,
            ),
            (
                "ledger_ahead_seconds",
                "Time by which the last record's timestamp is ahead of this node's clock, in seconds.",
                ledger_ahead,
            ),
            (
                "timestamp_seconds",
                "This node's system time, in seconds since the Unix epoch.",
                node.consensus().clocks().own_ms() as f64 / 1e3,
            ),
            (
                "ledger_offset_seconds",
                "Offset of the ledger's clock, which timestamps records, from this node's clock, in seconds; negative \
                 if the ledger is behind.",
                seconds(node.ledger_offset_ms()),
            ),
        ],
    )
}

/// What each witness has cosigned, and whether it does.
fn witnesses(node: &NodeInfo) -> Vec<Stat> {
    let of = |witness: Standing| {
        let stat = |name, help, value: Option<f64>| {
            let label = Some(("witness", witness.name.clone()));
            Some(Stat { group: "witnesses", name, help, label, value: value? })
        };
        let works = match witness.state {
            "standby" | "waiting" => None,
            state => Some(f64::from(u8::from(state == "ok"))),
        };
        let disputed = f64::from(u8::from(witness.state == "disputed"));
        let cosigned = witness.cosigned.map(|size| size.0 as f64);
        [
            stat(
                "works",
                "1 if the witness cosigned the last checkpoint that this node sent, otherwise 0.",
                works,
            ),
            stat(
                "disputed",
                "1 if the witness has seen a conflicting history (split view), otherwise 0.",
                Some(disputed),
            ),
            stat(
                "cosigned",
                "Size of the newest checkpoint that the witness has cosigned, in records.",
                cosigned,
            ),
            stat(
                "failures_total",
                "Requests that the witness did not answer with a cosignature.",
                Some(witness.failures as f64),
            ),
        ]
    };
    node.witnesses().into_iter().flat_map(of).flatten().collect()
}

fn network(node: &NodeInfo) -> Vec<Stat> {
    let traffic = node.traffic();
    plain(
        "network",
        [
            ("peer_connects_total", "Number of peer connections established.", traffic.connects as f64),
            ("peer_reconnects_total", "Number of peer reconnections.", traffic.reconnects as f64),
            ("peer_refused_total", "Number of peer connections refused.", traffic.refused as f64),
            ("peer_sent_bytes_total", "Bytes sent to members.", traffic.bytes_sent as f64),
            ("peer_received_bytes_total", "Bytes received from members.", traffic.bytes_received as f64),
        ],
    )
}

fn feature_level(node: &NodeInfo) -> Vec<Stat> {
    let stat = |name, help, level: Option<u32>| {
        Some(Stat { group: "feature_level", name, help, label: None, value: level?.into() })
    };
    let max = node.feature_level_max(node.identity.node_id);
    [
        stat("ledger", "The ledger's feature level.", node.feature_level()),
        stat("max", "The highest feature level that this node supports.", max),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// What is known of each member.
fn members(node: &NodeInfo) -> Vec<Stat> {
    let of = |member: MemberView| {
        let healthy = member.healthy.map(|is| f64::from(u8::from(is)));
        let lag = member.lag.map(|lag| lag as f64);
        let clock = member.clock_ahead_ms.map(|ahead| ahead as f64 / 1e3);
        let fetched = member.catching_up.map(|now| now.segments as f64);
        let stat = |name, help, value: Option<f64>| {
            let label = Some(("member", member.node_id.to_string()));
            Some(Stat { group: "members", name, help, label, value: value? })
        };
        [
            stat("healthy", "1 if the member is healthy, otherwise 0.", healthy),
            stat(
                "authentication",
                "1 if the member requires client authentication, otherwise 0.",
                member.authentication.map(|asks| f64::from(u8::from(asks))),
            ),
            stat(
                "feature_level_max",
                "The highest feature level that the member supports; absent while it is not connected.",
                member.feature_level_max.map(f64::from),
            ),
            stat("lag", "Replication lag of the member, in Raft log entries.", lag),
            stat(
                "lag_seconds",
                "Replication lag of the member: time since its oldest missing entry was committed, in seconds.",
                member.lag_ms.map(|ms| ms as f64 / 1e3),
            ),
            stat(
                "clock_ahead_seconds",
                "Clock skew of the member against this node, in seconds; positive if ahead.",
                clock,
            ),
            stat(
                "fetched_segments",
                "Number of segments held so far by a member that is catching up.",
                fetched,
            ),
        ]
    };
    NodeView::members(node).into_iter().flat_map(of).flatten().collect()
}

/// What is in each stage of the pipeline, and how long it stays.
fn stages(node: &NodeInfo) -> Vec<Stat> {
    let of = |(stage, (_, stays)): (Reading, (&str, Histogram<u64>))| {
        let stay = |q| stays.value_at_quantile(q) as f64;
        let rows = [
            ("depth", "Queue depth of the pipeline stage, in items.", stage.depth as f64),
            ("bytes", "Size of the items in the pipeline stage, in bytes.", stage.bytes as f64),
            (
                "oldest_ms",
                "Age of the oldest item in the pipeline stage, in milliseconds.",
                stage.oldest.as_secs_f64() * 1e3,
            ),
            ("passed_total", "Number of items that have left the pipeline stage.", stage.passed as f64),
            ("stay_us_p50", "Time that items spent in the pipeline stage, in microseconds.", stay(0.5)),
            ("stay_us_p99", "Time that items spent in the pipeline stage, in microseconds.", stay(0.99)),
            ("stay_us_max", "Time that items spent in the pipeline stage, in microseconds.", stay(1.0)),
        ];
        rows.map(|(name, help, value)| {
            let label = Some(("stage", stage.name.to_owned()));
            Stat { group: "stages", name, help, label, value }
        })
    };
    node.stages().into_iter().zip(node.stage_stays_us()).flat_map(of).collect()
}

/// What takes time, as histograms.
fn times(node: &NodeInfo, wal: WalMetrics) -> Vec<Times> {
    let stays = node.stage_stays_us().into_iter().map(|(stage, histogram_us)| Times {
        name: "stage_duration_seconds",
        help: "Time that items spent in the pipeline stage, in seconds.",
        label: Some(("stage", stage.to_owned())),
        histogram_us,
    });
    let syncs = Times {
        name: "wal_sync_duration_seconds",
        help: "WAL group commit latency, from encoding until durable, in seconds.",
        label: None,
        histogram_us: wal.sync_us,
    };
    stays.chain([syncs]).collect()
}
