# What each alert of alerts.yml fires for, and that a healthy cluster is silent. Run by `promtool test rules`.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster with some load is silent
    interval: 1m
    input_series:
      - {series: 'up{job="scribe-ledger", instance="a"}', values: '1x180'}
      - {series: 'up{job="scribe-ledger", instance="b"}', values: '1x180'}
      - {series: 'scribe_writes_refused{job="scribe-ledger", instance="a", reason="no-quorum"}', values: '0x180'}
      - {series: 'scribe_writes_refused{job="scribe-ledger", instance="a", reason="starting"}', values: '1 1 0x178'}
      - {series: 'scribe_current_leader{job="scribe-ledger", instance="a"}', values: '0 2x179'}
      - {series: 'scribe_raft_leader_changes_total{job="scribe-ledger", instance="a"}', values: '0 0 1x178'}
      - {series: 'scribe_disk_free_bytes{job="scribe-ledger", instance="a"}', values: '90e9-1000000x180'}
      - {series: 'scribe_disk_free_min_bytes{job="scribe-ledger", instance="a"}', values: '1e9x180'}
      - {series: 'scribe_disk_size_bytes{job="scribe-ledger", instance="a"}', values: '100e9x180'}
      - {series: 'scribe_disk_free_inodes{job="scribe-ledger", instance="a"}', values: '6000000-6x180'}
      - {series: 'scribe_disk_size_inodes{job="scribe-ledger", instance="a"}', values: '6500000x180'}
      - {series: 'scribe_build_info{job="scribe-ledger", instance="a", version="1.0.0"}', values: '1x180'}
      - {series: 'scribe_node_uptime_seconds{job="scribe-ledger", instance="a"}', values: '0+60x180'}
      - {series: 'scribe_members_healthy{job="scribe-ledger", instance="a", member="2"}', values: '1x180'}
      - {series: 'scribe_members_lag_seconds{job="scribe-ledger", instance="a", member="2"}', values: '3x180'}
      - {series: 'scribe_archive_lag_seconds{job="scribe-ledger", instance="a"}', values: '0+60x60 0+60x60 0+60x58'}
      - {series: 'scribe_proof_disputes_total{job="scribe-ledger", instance="a"}', values: '0x180'}
      - {series: 'scribe_errors_total{job="scribe-ledger", instance="a", type="not-found"}', values: '0+6000x180'}
      - {series: 'scribe_errors_total{job="scribe-ledger", instance="a", type="overloaded"}', values: '0x180'}
      - {series: 'scribe_wal_sync_duration_seconds_bucket{job="scribe-ledger", instance="a", le="0.002048"}', values: '0+999x180'}
      - {series: 'scribe_wal_sync_duration_seconds_bucket{job="scribe-ledger", instance="a", le="+Inf"}', values: '0+1000x180'}
      - {series: 'scribe_storage_index_works{job="scribe-ledger", instance="a"}', values: '1x180'}
      - {series: 'scribe_retention_notice_seconds{job="scribe-ledger", instance="a"}', values: '0x180'}
      - {series: 'scribe_retention_overdue_seconds{job="scribe-ledger", instance="a"}', values: '0x50 0+60x60 0x70'}
      - {series: 'scribe_retention_pending_seconds{job="scribe-ledger", instance="a"}', values: '0x50 0+60x20 0x110'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) or vector(0)
        eval_time: 1h
        exp_samples: [{labels: '{}', value: 0}]
      - expr: count(ALERTS{alertstate="firing"}) or vector(0)
        eval_time: 3h
        exp_samples: [{labels: '{}', value: 0}]

  - name: a disk that hangs
    interval: 1m
    input_series:
      - {series: 'scribe_storage_stalled{job="scribe-ledger", instance="a"}', values: '0x4 1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeStorageStalled", alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="ScribeStorageStalled", alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeStorageStalled", alertstate="firing", instance="a", job="scribe-ledger", severity="critical"}', value: 1}

  - name: a leader whose large packets vanish
    interval: 1m
    input_series:
      - {series: 'scribe_raft_replication_stalled{job="scribe-ledger", instance="a"}', values: '0x4 1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeReplicationStalled", alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="ScribeReplicationStalled", alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeReplicationStalled", alertstate="firing", instance="a", job="scribe-ledger", severity="critical"}', value: 1}

  - name: a leader without a quorum
    interval: 1m
    input_series:
      - {series: 'scribe_writes_refused{job="scribe-ledger", instance="a", reason="no-quorum"}', values: '0x4 1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeWritesRefused", alertstate="firing"}', eval_time: 5m}
      - expr: 'ALERTS{alertname="ScribeWritesRefused", alertstate="firing"}'
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeWritesRefused", alertstate="firing", instance="a", job="scribe-ledger", reason="no-quorum", severity="critical"}', value: 1}

  - name: nobody leads, in spite of what one node was told before
    interval: 1m
    input_series:
      - {series: 'scribe_current_leader{job="scribe-ledger", instance="a"}', values: '1x4 0x20'}
      - {series: 'scribe_current_leader{job="scribe-ledger", instance="b"}', values: '1x9 0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeNoLeader", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeNoLeader", alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeNoLeader", alertstate="firing", job="scribe-ledger", severity="critical"}', value: 1}

  - name: two trees for the same records
    interval: 1m
    input_series:
      - {series: 'scribe_proof_disputes_total{job="scribe-ledger", instance="a"}', values: '0x10 1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeCopyDiverged", alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertname="ScribeCopyDiverged", alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeCopyDiverged", alertstate="firing", instance="a", job="scribe-ledger", severity="critical"}', value: 1}

  - name: both nodes are gone; one alone is no emergency
    interval: 1m
    input_series:
      - {series: 'up{job="scribe-ledger", instance="a"}', values: '1x4 0x30'}
      - {series: 'up{job="scribe-ledger", instance="b"}', values: '1x9 0x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeDown", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeDown", alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeDown", alertstate="firing", job="scribe-ledger", severity="critical"}', value: 1}

  - name: one node is gone
    interval: 1m
    input_series:
      - {series: 'up{job="scribe-ledger", instance="a"}', values: '1x4 0x30'}
      - {series: 'up{job="scribe-ledger", instance="b"}', values: '1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeNodeDown", alertstate="firing"}', eval_time: 6m}
      - expr: 'ALERTS{alertname="ScribeNodeDown", alertstate="firing"}'
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeNodeDown", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a node waits for others that never come
    interval: 1m
    input_series:
      - {series: 'scribe_writes_refused{job="scribe-ledger", instance="a", reason="starting"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeStartTakesLong", alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertname="ScribeStartTakesLong", alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeStartTakesLong", alertstate="firing", instance="a", job="scribe-ledger", reason="starting", severity="warning"}', value: 1}

  - name: a member that nobody reaches; one that a single node misses is well
    interval: 1m
    input_series:
      - {series: 'scribe_members_healthy{job="scribe-ledger", instance="a", member="2"}', values: '0x30'}
      - {series: 'scribe_members_healthy{job="scribe-ledger", instance="b", member="2"}', values: '1x9 0x30'}
      - {series: 'scribe_members_healthy{job="scribe-ledger", instance="a", member="3"}', values: '0x30'}
      - {series: 'scribe_members_healthy{job="scribe-ledger", instance="b", member="3"}', values: '1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeMemberUnhealthy", alertstate="firing"}', eval_time: 12m}
      - expr: 'ALERTS{alertname="ScribeMemberUnhealthy", alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeMemberUnhealthy", alertstate="firing", job="scribe-ledger", member="2", severity="warning"}', value: 1}

  - name: a member stays behind
    interval: 1m
    input_series:
      - {series: 'scribe_members_lag_seconds{job="scribe-ledger", instance="a", member="3"}', values: '90x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeMemberLags", alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertname="ScribeMemberLags", alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeMemberLags", alertstate="firing", job="scribe-ledger", member="3", severity="warning"}', value: 1}

  - name: an election every five minutes
    interval: 1m
    input_series:
      - {series: 'scribe_raft_leader_changes_total{job="scribe-ledger", instance="a"}', values: '0x4 1x4 2x4 3x4 4x4 5x4 6x4 7x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeLeaderChangesOften", alertstate="firing"}', eval_time: 20m}
      - expr: 'ALERTS{alertname="ScribeLeaderChangesOften", alertstate="firing"}'
        eval_time: 33m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeLeaderChangesOften", alertstate="firing", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a node that dies every five minutes
    interval: 1m
    input_series:
      - {series: 'scribe_node_uptime_seconds{job="scribe-ledger", instance="a"}', values: '0+60x4 0+60x4 0+60x4 0+60x4 0+60x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeRestartsOften", alertstate="firing"}', eval_time: 17m}
      - expr: 'ALERTS{alertname="ScribeRestartsOften", alertstate="firing"}'
        eval_time: 22m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeRestartsOften", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a disk that takes seconds
    interval: 1m
    input_series:
      - {series: 'scribe_wal_sync_duration_seconds_bucket{job="scribe-ledger", instance="a", le="0.001024"}', values: '0+500x60'}
      - {series: 'scribe_wal_sync_duration_seconds_bucket{job="scribe-ledger", instance="a", le="2.097152"}', values: '0+1000x60'}
      - {series: 'scribe_wal_sync_duration_seconds_bucket{job="scribe-ledger", instance="a", le="+Inf"}', values: '0+1000x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeSyncsSlow", alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertname="ScribeSyncsSlow", alertstate="firing"}'
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeSyncsSlow", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: one write of two takes seconds
    interval: 1m
    input_series:
      - {series: 'scribe_request_duration_seconds_bucket{job="scribe-ledger", instance="a", operation="put", le="0.001024"}', values: '0+500x60'}
      - {series: 'scribe_request_duration_seconds_bucket{job="scribe-ledger", instance="a", operation="put", le="2.097152"}', values: '0+1000x60'}
      - {series: 'scribe_request_duration_seconds_bucket{job="scribe-ledger", instance="a", operation="put", le="+Inf"}', values: '0+1000x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeWritesSlow", alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertname="ScribeWritesSlow", alertstate="firing"}'
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeWritesSlow", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a node with too much to do; keys that are not there are no error
    interval: 1m
    input_series:
      - {series: 'scribe_errors_total{job="scribe-ledger", instance="a", type="overloaded"}', values: '0+60x30'}
      - {series: 'scribe_errors_total{job="scribe-ledger", instance="a", type="not-found"}', values: '0+600x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeErrors", alertstate="firing"}', eval_time: 5m}
      - expr: 'ALERTS{alertname="ScribeErrors", alertstate="firing"}'
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeErrors", alertstate="firing", instance="a", job="scribe-ledger", severity="warning", type="overloaded"}', value: 1}

  - name: a clock that is ten seconds behind
    interval: 1m
    input_series:
      - {series: 'scribe_clock_ahead_of_majority_seconds{job="scribe-ledger", instance="a"}', values: '0x4 -10x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeClockWrong", alertstate="firing"}', eval_time: 6m}
      - expr: 'ALERTS{alertname="ScribeClockWrong", alertstate="firing"}'
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeClockWrong", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: nothing was archived for three hours
    interval: 1m
    input_series:
      - {series: 'scribe_archive_lag_seconds{job="scribe-ledger", instance="a"}', values: '0+60x240'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeArchiveBehind", alertstate="firing"}', eval_time: 2h5m}
      - expr: 'ALERTS{alertname="ScribeArchiveBehind", alertstate="firing"}'
        eval_time: 2h15m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeArchiveBehind", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a bucket that refuses its key
    interval: 1m
    input_series:
      - {series: 'scribe_archive_errors_total{job="scribe-ledger", instance="a", kind="refused"}', values: '0+1x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeArchiveFails", alertstate="firing"}', eval_time: 30m}
      - expr: 'ALERTS{alertname="ScribeArchiveFails", alertstate="firing"}'
        eval_time: 33m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeArchiveFails", alertstate="firing", instance="a", job="scribe-ledger", kind="refused", severity="warning"}', value: 1}

  - name: a disk that spoils files
    interval: 1m
    input_series:
      - {series: 'scribe_storage_repaired_segments_total{job="scribe-ledger", instance="a"}', values: '0x10 1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeSegmentRepaired", alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertname="ScribeSegmentRepaired", alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeSegmentRepaired", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: an index whose disk fails
    interval: 1m
    input_series:
      - {series: 'scribe_storage_index_works{job="scribe-ledger", instance="a"}', values: '1x4 0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeIndexBroken", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeIndexBroken", alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeIndexBroken", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a key map that stands still, and one that is only being built
    interval: 1m
    input_series:
      - {series: 'scribe_key_map_lag_records{job="scribe-ledger", instance="a"}', values: '9000x20'}
      - {series: 'scribe_key_map_mapped{job="scribe-ledger", instance="a"}', values: '512x20'}
      - {series: 'scribe_key_map_lag_records{job="scribe-ledger", instance="b"}', values: '9000x20'}
      - {series: 'scribe_key_map_mapped{job="scribe-ledger", instance="b"}', values: '0+256x20'}
    promql_expr_test:
      - expr: 'ALERTS{alertname="ScribeKeyMapStuck", alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeKeyMapStuck", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: rounds of digests that fail
    interval: 1m
    input_series:
      - {series: 'scribe_digests_failing{job="scribe-ledger", instance="a"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeDigestsFail", alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertname="ScribeDigestsFail", alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeDigestsFail", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: two rounds of digests without a cosignature
    interval: 1m
    input_series:
      - {series: 'scribe_digests_witnessed_age_seconds{job="scribe-ledger", instance="a"}', values: '0+60x140'}
      - {series: 'scribe_digests_interval_seconds{job="scribe-ledger", instance="a"}', values: '3600x140'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeDigestsNotWitnessed", alertstate="firing"}', eval_time: 125m}
      - expr: 'ALERTS{alertname="ScribeDigestsNotWitnessed", alertstate="firing"}'
        eval_time: 135m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeDigestsNotWitnessed", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a scrub that is late, and one that cannot read a segment
    interval: 1m
    input_series:
      - {series: 'scribe_scrub_age_seconds{job="scribe-ledger", instance="a", place="local"}', values: '1209600+60x70'}
      - {series: 'scribe_scrub_interval_seconds{job="scribe-ledger", instance="a", place="local"}', values: '604800x70'}
      - {series: 'scribe_scrub_unreadable_segments{job="scribe-ledger", instance="a", place="archive"}', values: '1x70'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeScrubOverdue", alertstate="firing"}', eval_time: 50m}
      - expr: 'ALERTS{alertname="ScribeScrubOverdue", alertstate="firing"}'
        eval_time: 65m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeScrubOverdue", alertstate="firing", instance="a", job="scribe-ledger", place="local", severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="ScribeScrubOverdue", alertstate="firing", instance="a", job="scribe-ledger", place="archive", severity="warning"}', value: 1}

  - name: a head that differs from the key map
    interval: 1m
    input_series:
      - {series: 'scribe_key_map_disputes_total{job="scribe-ledger", instance="a"}', values: '0x4 1x4'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeKeyMapDisputes", alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="ScribeKeyMapDisputes", alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeKeyMapDisputes", alertstate="firing", instance="a", job="scribe-ledger", severity="critical"}', value: 1}

  - name: clients that do not reuse connections
    interval: 1m
    input_series:
      - {series: 'scribe_network_connections_refused_total{job="scribe-ledger", instance="a"}', values: '0+10x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeConnectionsRefused", alertstate="firing"}', eval_time: 5m}
      - expr: 'ALERTS{alertname="ScribeConnectionsRefused", alertstate="firing"}'
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeConnectionsRefused", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a log that nobody reads
    interval: 1m
    input_series:
      - {series: 'scribe_log_lines_lost_total{job="scribe-ledger", instance="a"}', values: '0x10 60x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeLogLinesLost", alertstate="firing"}', eval_time: 10m}
      - expr: 'ALERTS{alertname="ScribeLogLinesLost", alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeLogLinesLost", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a disk that loses a gigabyte an hour
    interval: 1m
    input_series:
      - {series: 'scribe_disk_free_bytes{job="scribe-ledger", instance="a"}', values: '20e9-16666666x600'}
      - {series: 'scribe_disk_free_min_bytes{job="scribe-ledger", instance="a"}', values: '1e9x600'}
      - {series: 'scribe_disk_size_bytes{job="scribe-ledger", instance="a"}', values: '100e9x600'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeDiskFills", alertstate="firing"}', eval_time: 30m}
      - expr: 'ALERTS{alertname="ScribeDiskFills", alertstate="firing"}'
        eval_time: 2h
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeDiskFills", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a disk that runs out of inodes, and one without a fixed number
    interval: 1m
    input_series:
      - {series: 'scribe_disk_free_inodes{job="scribe-ledger", instance="a"}', values: '10300-6x120'}
      - {series: 'scribe_disk_size_inodes{job="scribe-ledger", instance="a"}', values: '100000x120'}
      - {series: 'scribe_disk_free_inodes{job="scribe-ledger", instance="b"}', values: '0x120'}
      - {series: 'scribe_disk_size_inodes{job="scribe-ledger", instance="b"}', values: '0x120'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeInodesLow", alertstate="firing"}', eval_time: 45m}
      - expr: 'ALERTS{alertname="ScribeInodesLow", alertstate="firing"}'
        eval_time: 90m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeInodesLow", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: nobody takes backups any more
    interval: 1m
    input_series:
      - {series: 'scribe_backup_age_seconds{job="scribe-ledger", instance="a"}', values: '172500+60x10'}
      - {series: 'scribe_backup_age_seconds{job="scribe-ledger", instance="b"}', values: '1000000x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeBackupOld", alertstate="firing"}', eval_time: 5m}
      - expr: 'ALERTS{alertname="ScribeBackupOld", alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeBackupOld", alertstate="firing", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a witness that has seen another history
    interval: 1m
    input_series:
      - {series: 'scribe_witnesses_works{job="scribe-ledger", witness="w"}', values: '1x4 0x20'}
      - {series: 'scribe_witnesses_disputed{job="scribe-ledger", witness="w"}', values: '0x4 1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{witness="w"}', eval_time: 4m}
      - expr: 'ALERTS{witness="w", alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeWitnessDisputes", alertstate="firing", job="scribe-ledger", severity="critical", witness="w"}', value: 1}
          - {labels: 'ALERTS{alertname="ScribeWitnessFails", alertstate="firing", job="scribe-ledger", severity="warning", witness="w"}', value: 1}

  - name: nearly as many open files as are allowed
    interval: 1m
    input_series:
      - {series: 'process_open_fds{job="scribe-ledger", instance="a"}', values: '100x4 900x20'}
      - {series: 'process_max_fds{job="scribe-ledger", instance="a"}', values: '1024x24'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeFewDescriptorsLeft", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeFewDescriptorsLeft", alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeFewDescriptorsLeft", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a certificate with two weeks and an hour left
    interval: 1m
    input_series:
      - {series: 'scribe_tls_expiry_timestamp_seconds{job="scribe-ledger", instance="a", file="cert"}', values: '1213200x90'}
      - {series: 'scribe_tls_expiry_timestamp_seconds{job="scribe-ledger", instance="a", file="crl"}', values: '86400x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeCertificateExpires", alertstate="firing"}', eval_time: 59m}
      - expr: 'ALERTS{alertname="ScribeCertificateExpires", alertstate="firing"}'
        eval_time: 80m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeCertificateExpires", alertstate="firing", file="cert", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a certificate of two hours that is renewed late
    interval: 1m
    input_series:
      - {series: 'scribe_tls_expiry_timestamp_seconds{job="scribe-ledger", instance="a", file="cert"}', values: '7200x115 14100x15'}
      - {series: 'scribe_tls_lifetime_seconds{job="scribe-ledger", instance="a", file="cert"}', values: '7200x130'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeCertificateExpires"}', eval_time: 90m}
      - expr: 'ALERTS{alertname="ScribeCertificateExpires", alertstate="firing"}'
        eval_time: 112m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeCertificateExpires", alertstate="firing", file="cert", instance="a", job="scribe-ledger", severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertname="ScribeCertificateExpires"}', eval_time: 125m}

  - name: an upgrade that was not finished
    interval: 1m
    input_series:
      - {series: 'scribe_build_info{job="scribe-ledger", instance="a", version="1.0.0"}', values: '1x3000'}
      - {series: 'scribe_build_info{job="scribe-ledger", instance="b", version="1.1.0"}', values: '1x3000'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeVersionsDiffer", alertstate="firing"}', eval_time: 23h}
      - expr: 'ALERTS{alertname="ScribeVersionsDiffer", alertstate="firing"}'
        eval_time: 25h
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeVersionsDiffer", alertstate="firing", job="scribe-ledger", severity="warning"}', value: 1}

  - name: an object is gone
    interval: 1m
    input_series:
      - {series: 'scribe_archive_damaged_segments{job="scribe-ledger", instance="a"}', values: '0x4 1x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeArchiveDamaged", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeArchiveDamaged", alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeArchiveDamaged", alertstate="firing", instance="a", job="scribe-ledger", severity="critical"}', value: 1}

  - name: a damaged file has no other copy
    interval: 1m
    input_series:
      - {series: 'scribe_storage_damaged_segments{job="scribe-ledger", instance="a"}', values: '0x4 1x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeSegmentDamaged", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeSegmentDamaged", alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeSegmentDamaged", alertstate="firing", instance="a", job="scribe-ledger", severity="critical"}', value: 1}

  - name: a volume is lost and its archive is not
    interval: 1m
    input_series:
      - {series: 'scribe_archive_other_ledger{job="scribe-ledger", instance="a"}', values: '0x4 1x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeArchiveHoldsOtherLedger", alertstate="firing"}', eval_time: 5m}
      - expr: 'ALERTS{alertname="ScribeArchiveHoldsOtherLedger", alertstate="firing"}'
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeArchiveHoldsOtherLedger", alertstate="firing", instance="a", job="scribe-ledger", severity="critical"}', value: 1}

  - name: a member lacks the archive setting
    interval: 1m
    input_series:
      - {series: 'scribe_archive_differs{job="scribe-ledger", instance="a", member="1"}', values: '0x90'}
      - {series: 'scribe_archive_differs{job="scribe-ledger", instance="a", member="3"}', values: '0x4 1x90'}
      - {series: 'scribe_archive_differs{job="scribe-ledger", instance="c", member="3"}', values: '0x4 1x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeArchiveDiffers", alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertname="ScribeArchiveDiffers", alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeArchiveDiffers", alertstate="firing", job="scribe-ledger", member="3", severity="warning"}', value: 1}

  - name: an older backup is started with the archive
    interval: 1m
    input_series:
      - {series: 'scribe_archive_ahead_records{job="scribe-ledger", instance="a"}', values: '0x4 80x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeRestoreBehindArchive", alertstate="firing"}', eval_time: 5m}
      - expr: 'ALERTS{alertname="ScribeRestoreBehindArchive", alertstate="firing"}'
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeRestoreBehindArchive", alertstate="firing", instance="a", job="scribe-ledger", severity="critical"}', value: 1}

  - name: sealing does not keep up
    interval: 1m
    input_series:
      - {series: 'scribe_storage_backpressure{job="scribe-ledger", instance="a"}', values: '1 0 1 1 0 1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeWritesWait", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeWritesWait", alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeWritesWait", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: entries take long to reach a quorum
    interval: 1m
    input_series:
      - {series: 'scribe_stages_oldest_ms{job="scribe-ledger", instance="a", stage="replicate"}', values: '3x4 8000x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeWritesWait", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeWritesWait", alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeWritesWait", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: the table of retries fills beyond what optional keys take
    interval: 1m
    input_series:
      - {series: 'scribe_storage_idempotency_used_ratio{job="scribe-ledger", instance="a"}', values: '0.75x9 0.9x9'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeRetryTableFilling", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeRetryTableFilling", alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeRetryTableFilling", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a sender is refused once
    interval: 1m
    input_series:
      - {series: 'scribe_events_refused_requests_total{job="scribe-ledger", instance="a"}', values: '0x4 1x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeEventsRefused", alertstate="firing"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="ScribeEventsRefused", alertstate="firing"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeEventsRefused", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: the clock of a single node jumps a year ahead
    interval: 1m
    input_series:
      - {series: 'scribe_clock_timestamp_seconds{job="scribe-ledger", instance="a"}', values: '0+60x9 31536000+60x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeClockWrong", alertstate="firing"}', eval_time: 11m}
      - expr: 'ALERTS{alertname="ScribeClockWrong", alertstate="firing"}'
        eval_time: 13m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeClockWrong", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: ledger time is behind the clock
    interval: 1m
    input_series:
      - {series: 'scribe_clock_ledger_offset_seconds{job="scribe-ledger", instance="a"}', values: '0x4 -864000x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeLedgerTimeWrong", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeLedgerTimeWrong", alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeLedgerTimeWrong", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: ledger time is ahead of the clock
    interval: 1m
    input_series:
      - {series: 'scribe_clock_ledger_offset_seconds{job="scribe-ledger", instance="a"}', values: '0x4 864000x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeLedgerTimeWrong", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeLedgerTimeWrong", alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeLedgerTimeWrong", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: nothing was sealed for three hours
    interval: 1m
    input_series:
      - {series: 'scribe_archive_unarchived_seconds{job="scribe-ledger", instance="a"}', values: '0+60x240'}
      - {series: 'scribe_archive_lag_seconds{job="scribe-ledger", instance="a"}', values: '0x240'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeArchiveBehind", alertstate="firing"}', eval_time: 2h5m}
      - expr: 'ALERTS{alertname="ScribeArchiveBehind", alertstate="firing"}'
        eval_time: 2h15m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeArchiveBehind", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a bucket that could not be opened at the start
    interval: 1m
    input_series:
      - {series: 'scribe_archive_failing{job="scribe-ledger", instance="a", kind="refused"}', values: '1x60'}
      - {series: 'scribe_archive_errors_total{job="scribe-ledger", instance="a", kind="refused"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeArchiveFails", alertstate="firing"}', eval_time: 29m}
      - expr: 'ALERTS{alertname="ScribeArchiveFails", alertstate="firing"}'
        eval_time: 31m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeArchiveFails", alertstate="firing", instance="a", kind="refused", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a mount of the archive that hangs
    interval: 1m
    input_series:
      - {series: 'scribe_archive_busy_seconds{job="scribe-ledger", instance="a"}', values: '0x4 60+60x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeArchiveHangs", alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertname="ScribeArchiveHangs", alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeArchiveHangs", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: files cannot leave
    interval: 1m
    input_series:
      - {series: 'scribe_archive_eviction_stalled_seconds{job="scribe-ledger", instance="a"}', values: '0x4 60+60x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeEvictionStalled", alertstate="firing"}', eval_time: 34m}
      - expr: 'ALERTS{alertname="ScribeEvictionStalled", alertstate="firing"}'
        eval_time: 36m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeEvictionStalled", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: the high-water mark cannot be written
    interval: 1m
    input_series:
      - {series: 'scribe_storage_witness_failures_total{job="scribe-ledger", instance="a"}', values: '0x4 1+1x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeHighWaterMarkFails", alertstate="firing"}', eval_time: 19m}
      - expr: 'ALERTS{alertname="ScribeHighWaterMarkFails", alertstate="firing"}'
        eval_time: 21m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeHighWaterMarkFails", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a revocation list that was due after an hour
    interval: 1m
    input_series:
      - {series: 'scribe_tls_expiry_timestamp_seconds{job="scribe-ledger", instance="a", file="crl"}', values: '3600x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeRevocationListOverdue", alertstate="firing"}', eval_time: 1h}
      - expr: 'ALERTS{alertname="ScribeRevocationListOverdue", alertstate="firing"}'
        eval_time: 1h15m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeRevocationListOverdue", alertstate="firing", file="crl", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: an API key with 14 days and an hour left
    interval: 1m
    input_series:
      - {series: 'scribe_security_api_key_expiry_timestamp_seconds{job="scribe-ledger", instance="a"}', values: '1213200x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeApiKeyExpires", alertstate="firing"}', eval_time: 1h}
      - expr: 'ALERTS{alertname="ScribeApiKeyExpires", alertstate="firing"}'
        eval_time: 1h15m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeApiKeyExpires", alertstate="firing", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a configuration that cannot be reloaded
    interval: 1m
    input_series:
      - {series: 'scribe_config_reload_failed{job="scribe-ledger", instance="a"}', values: '0x4 1x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeReloadFailed", alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertname="ScribeReloadFailed", alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeReloadFailed", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: TLS files that cannot be used
    interval: 1m
    input_series:
      - {series: 'scribe_config_reload_failed{job="scribe-ledger", instance="a"}', values: '0x90'}
      - {series: 'scribe_tls_reload_failed{job="scribe-ledger", instance="a"}', values: '0x4 1x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeReloadFailed", alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertname="ScribeReloadFailed", alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeReloadFailed", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a node on the network that asks nobody
    interval: 1m
    input_series:
      - {series: 'scribe_security_open_to_strangers{job="scribe-ledger", instance="a"}', values: '1x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeOpenToStrangers", alertstate="firing"}', eval_time: 59m}
      - expr: 'ALERTS{alertname="ScribeOpenToStrangers", alertstate="firing"}'
        eval_time: 61m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeOpenToStrangers", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: only one of two members asks for keys
    interval: 1m
    input_series:
      - {series: 'scribe_members_authentication{job="scribe-ledger", instance="a", member="1"}', values: '0x29 1x60'}
      - {series: 'scribe_members_authentication{job="scribe-ledger", instance="a", member="2"}', values: '0x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeMemberWithoutAuthentication", alertstate="firing"}', eval_time: 44m}
      - expr: 'ALERTS{alertname="ScribeMemberWithoutAuthentication", alertstate="firing"}'
        eval_time: 46m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeMemberWithoutAuthentication", alertstate="firing", member="2", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a removal in its notice is one alert for all members, at once
    interval: 1m
    input_series:
      - {series: 'scribe_retention_notice_seconds{job="scribe-ledger", instance="a"}', values: '0x4 600-60x10 0x5'}
      - {series: 'scribe_retention_notice_seconds{job="scribe-ledger", instance="b"}', values: '0x4 600-60x10 0x5'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeRetentionNotice"}', eval_time: 4m}
      - expr: 'ALERTS{alertname="ScribeRetentionNotice", alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeRetentionNotice", alertstate="firing", job="scribe-ledger", severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertname="ScribeRetentionNotice"}', eval_time: 15m}

  - name: events that do not expire
    interval: 1m
    input_series:
      - {series: 'scribe_retention_overdue_seconds{job="scribe-ledger", instance="a"}', values: '0+60x200 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeRetentionOverdue", alertstate="firing"}', eval_time: 189m}
      - expr: 'ALERTS{alertname="ScribeRetentionOverdue", alertstate="firing"}'
        eval_time: 192m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeRetentionOverdue", alertstate="firing", job="scribe-ledger", severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertname="ScribeRetentionOverdue"}', eval_time: 202m}

  - name: a removal that hangs
    interval: 1m
    input_series:
      - {series: 'scribe_retention_pending_seconds{job="scribe-ledger", instance="a"}', values: '0+60x200 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeRetentionPending", alertstate="firing"}', eval_time: 189m}
      - expr: 'ALERTS{alertname="ScribeRetentionPending", alertstate="firing"}'
        eval_time: 192m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeRetentionPending", alertstate="firing", job="scribe-ledger", severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertname="ScribeRetentionPending"}', eval_time: 202m}

  - name: the collector is away
    interval: 1m
    input_series:
      - {series: 'scribe_traces_dropped_total{job="scribe-ledger", instance="a"}', values: '0+5x90'}
      - {series: 'scribe_traces_exported_total{job="scribe-ledger", instance="a"}', values: '7x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeTracesDropped", alertstate="firing"}', eval_time: 30m}
      - expr: 'ALERTS{alertname="ScribeTracesDropped", alertstate="firing"}'
        eval_time: 33m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeTracesDropped", alertstate="firing", instance="a", job="scribe-ledger", severity="warning"}', value: 1}

  - name: a silent stream is one alert, which outlasts a restart of all nodes and ends with the next event
    interval: 1m
    input_series:
      - {series: 'scribe_stream_last_event_timestamp_seconds{job="scribe-streams", instance="a", stream="quiet"}', values: '0x69 stale _x4 0x4 4800x10'}
      - {series: 'scribe_stream_last_event_timestamp_seconds{job="scribe-streams", instance="b", stream="quiet"}', values: '0x69 stale _x4 0x15'}
      - {series: 'scribe_stream_last_event_timestamp_seconds{job="scribe-streams", instance="a", stream="busy"}', values: '0+60x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeStreamSilent", alertstate="firing"}', eval_time: 60m}
      - expr: 'ALERTS{alertname="ScribeStreamSilent", alertstate="firing"}'
        eval_time: 61m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeStreamSilent", alertstate="firing", job="scribe-streams", stream="quiet", severity="warning"}', value: 1}
      - expr: 'ALERTS{alertname="ScribeStreamSilent", alertstate="firing"}'
        eval_time: 73m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeStreamSilent", alertstate="firing", job="scribe-streams", stream="quiet", severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertname="ScribeStreamSilent", alertstate="firing"}', eval_time: 81m}

  - name: one node that lists the streams is enough
    interval: 1m
    input_series:
      - {series: 'up{job="scribe-streams", instance="a"}', values: '0x30'}
      - {series: 'up{job="scribe-streams", instance="b"}', values: '1x9 0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeStreamsNotScraped", alertstate="firing"}', eval_time: 14m}
      - expr: 'ALERTS{alertname="ScribeStreamsNotScraped", alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeStreamsNotScraped", alertstate="firing", job="scribe-streams", severity="warning"}', value: 1}

  - name: vmalert is down, or a rule fails every five minutes; a single failure is silent
    interval: 1m
    input_series:
      - {series: 'up{job="scribe-vmalert", instance="down"}', values: '0x20'}
      - {series: 'vmalert_execution_errors_total{job="scribe-vmalert", instance="failing"}', values: '0 1x4 2x4 3x4 4x4'}
      - {series: 'vmalert_execution_errors_total{job="scribe-vmalert", instance="once"}', values: '0 1x19'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeEventRulesFail", alertstate="firing"}', eval_time: 1m}
      - expr: 'ALERTS{alertname="ScribeEventRulesFail", alertstate="firing"}'
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeEventRulesFail", alertstate="firing", instance="down", job="scribe-vmalert", severity="warning"}', value: 1}
      - expr: 'ALERTS{alertname="ScribeEventRulesFail", alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeEventRulesFail", alertstate="firing", instance="down", job="scribe-vmalert", severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="ScribeEventRulesFail", alertstate="firing", instance="failing", job="scribe-vmalert", severity="warning"}', value: 1}

  - name: one of two forwarders is down
    interval: 1m
    input_series:
      - {series: 'up{job="scribe-forward", instance="a"}', values: '1x4 0x10'}
      - {series: 'up{job="scribe-forward", instance="b"}', values: '1x15'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeForwardDown", alertstate="firing"}', eval_time: 9m}
      - expr: 'ALERTS{alertname="ScribeForwardDown", alertstate="firing"}'
        eval_time: 11m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeForwardDown", alertstate="firing", instance="a", job="scribe-forward", severity="warning"}', value: 1}

  - name: a long outage of a receiver, and a short one
    interval: 1m
    input_series:
      - {series: 'scribe_forward_lag_seconds{job="scribe-forward", instance="a"}', values: '0+60x20 0x5'}
      - {series: 'scribe_forward_lag_seconds{job="scribe-forward", instance="b"}', values: '0+60x8 0x17'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeForwardBehind", alertstate="firing"}', eval_time: 11m}
      - expr: 'ALERTS{alertname="ScribeForwardBehind", alertstate="firing"}'
        eval_time: 13m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeForwardBehind", alertstate="firing", instance="a", job="scribe-forward", severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertname="ScribeForwardBehind", alertstate="firing"}', eval_time: 22m}

  - name: refused events fire for an hour, also from before the first scrape
    interval: 1m
    input_series:
      - {series: 'scribe_forward_refused_total{job="scribe-forward", instance="a"}', values: '0x69 1x70'}
      - {series: 'scribe_forward_refused_total{job="scribe-forward", instance="new"}', values: '_x70 1x70'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeForwardRefused", alertstate="firing"}', eval_time: 69m}
      - expr: 'ALERTS{alertname="ScribeForwardRefused", alertstate="firing"}'
        eval_time: 71m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeForwardRefused", alertstate="firing", instance="a", job="scribe-forward", severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="ScribeForwardRefused", alertstate="firing", instance="new", job="scribe-forward", severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertname="ScribeForwardRefused", alertstate="firing"}', eval_time: 135m}

  - name: gaps fire for an hour, also from before the first scrape
    interval: 1m
    input_series:
      - {series: 'scribe_forward_gaps_total{job="scribe-forward", instance="a"}', values: '0x69 1x70'}
      - {series: 'scribe_forward_gaps_total{job="scribe-forward", instance="new"}', values: '_x70 1x70'}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ScribeForwardGap", alertstate="firing"}', eval_time: 69m}
      - expr: 'ALERTS{alertname="ScribeForwardGap", alertstate="firing"}'
        eval_time: 71m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScribeForwardGap", alertstate="firing", instance="a", job="scribe-forward", severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="ScribeForwardGap", alertstate="firing", instance="new", job="scribe-forward", severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertname="ScribeForwardGap", alertstate="firing"}', eval_time: 135m}
