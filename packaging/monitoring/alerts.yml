# Prometheus alert rules for Scribe Ledger. They expect the nodes under the job "scribe-ledger". The last group expects
# the jobs "scribe-streams", "scribe-vmalert" and "scribe-forward", and is silent without them: docs/monitoring.md#alerts.
#
# critical: clients are refused, or the ledger is in danger. warning: it works, with less to spare than it should have.
groups:
  - name: scribe-ledger
    rules:
      - alert: ScribeWritesRefused
        expr: scribe_writes_refused{job="scribe-ledger", reason!~"starting|stopping|stalled"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes: {{ $labels.reason }}"
          runbook: "no-quorum: start the members that /readyz?verbose names, or see ScribeReplicationStalled. disk-full: make room on the leader's disk. log-failed: replace the disk. other-ledger: see ScribeArchiveHoldsOtherLedger. removed: stop the node for good."

      - alert: ScribeStorageStalled
        expr: scribe_storage_stalled{job="scribe-ledger"} == 1
        labels:
          severity: critical
        annotations:
          summary: "Storage on {{ $labels.instance }} is stalled"
          runbook: "/readyz says what hangs. Check the disk (dmesg, iostat) and whether its file system is frozen. The node recovers when the disk answers."

      - alert: ScribeReplicationStalled
        expr: scribe_raft_replication_stalled{job="scribe-ledger"} == 1
        labels:
          severity: critical
        annotations:
          summary: "Replication from {{ $labels.instance }} is stalled: members answer heartbeats, but entries are not being committed"
          runbook: "Large packets between the members are probably dropped: compare the MTU of their interfaces and tunnels (ping -M do -s 1472). Otherwise check the followers' disks. Writes resume by themselves."

      - alert: ScribeNoLeader
        expr: max by (job) (scribe_current_leader{job="scribe-ledger"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The cluster has no leader"
          runbook: "A majority of the voters has to run and to reach each other's Raft ports: look at /readyz?verbose and at the log of each."

      - alert: ScribeCopyDiverged
        expr: increase(scribe_proof_disputes_total{job="scribe-ledger"}[1h]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} and another member have different trees for the same records"
          runbook: "The member whose copy is wrong stops and says so. Keep its directory, check it with `scribe verify DIR`, and let the node rejoin with --rejoin and a new id."

      - alert: ScribeKeyMapDisputes
        expr: scribe_key_map_disputes_total{job="scribe-ledger"} > 0
        labels:
          severity: critical
        annotations:
          summary: "The key map on {{ $labels.instance }} did not match a key map root hash recorded in the ledger, even after a rebuild"
          runbook: "Run `scribe monitor --key-map`. If the head is false, remove keymap/ on the member that wrote it; else check this node's hardware. A restart clears the alert."

      - alert: ScribeWitnessDisputes
        expr: scribe_witnesses_disputed{job="scribe-ledger"} == 1
        labels:
          severity: critical
        annotations:
          summary: "Witness {{ $labels.witness }} has seen a conflicting history of the ledger"
          runbook: "Keep the witness's directory, run `scribe verify`, and find out who has the ledger's signing keys."

      - alert: ScribeArchiveDamaged
        expr: scribe_archive_damaged_segments{job="scribe-ledger"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} found {{ $value }} missing or damaged archive objects"
          runbook: "`scribe status` names the segments. A member that has a segment's file uploads it again. If none has, bring the object back from a copy of the archive or a backup, and never remove it: docs/recovery.md#a-damaged-object."

      - alert: ScribeSegmentDamaged
        expr: scribe_storage_damaged_segments{job="scribe-ledger"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} damaged segment files that it cannot repair"
          runbook: "Its log names them. Start the other members or make the archive reachable, and the scrub or the next read repairs them; or copy the file from a backup while the node is stopped. Keep the damaged file until then."

      - alert: ScribeArchiveHoldsOtherLedger
        expr: scribe_archive_other_ledger{job="scribe-ledger"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The archive configured on {{ $labels.instance }} belongs to a different ledger"
          runbook: "If the node has lost its volume, run `scribe restore` or add it to its cluster; otherwise configure another archive. Do not empty this one: docs/recovery.md#a-lost-volume."

      - alert: ScribeRestoreBehindArchive
        expr: scribe_archive_ahead_records{job="scribe-ledger"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} was restored without {{ $value }} records that its archive has, and archives nothing"
          runbook: "The old cluster is not fenced, and may still accept writes. Restore the archive instead, or configure a new archive. `scribe status` prints the command: docs/recovery.md#restore-a-backup."

      - alert: ScribeDown
        expr: max by (job) (up{job="scribe-ledger"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "All nodes are unreachable"
          runbook: "Start the nodes; the last line of each one's log says why it ended. If all are lost, restore the archive: docs/recovery.md."

      - alert: ScribeNodeDown
        expr: up{job="scribe-ledger"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
          runbook: "The last line of its log says why it ended. Exit code 2: mend the configuration; 3: it was removed from its cluster, leave it; anything else: start it again."

      - alert: ScribeStartTakesLong
        expr: scribe_writes_refused{job="scribe-ledger", reason="starting"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is still starting after 15 minutes"
          runbook: "/readyz tells what it waits for: other nodes that found the cluster with it, a leader that lets it in, or its own files."

      - alert: ScribeMemberUnhealthy
        expr: max by (job, member) (scribe_members_healthy{job="scribe-ledger"}) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "All reachable nodes report member {{ $labels.member }} as unhealthy"
          runbook: "Start it, or see that the others reach its Raft port. If its data is lost, start it with --rejoin and a new id."

      - alert: ScribeMemberLags
        expr: max by (job, member) (scribe_members_lag_seconds{job="scribe-ledger"}) > 30
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.member }} is {{ $value | humanizeDuration }} behind"
          runbook: "Compare its disk (scribe_wal_sync_duration_seconds) and its network with the others'. Leave the rest running: until it has caught up, one less may fail."

      - alert: ScribeLeaderChangesOften
        expr: max by (job) (increase(scribe_raft_leader_changes_total{job="scribe-ledger"}[1h])) > 5
        labels:
          severity: warning
        annotations:
          summary: "The leader changed {{ $value | humanize }} times in the last hour"
          runbook: "A slow disk or network between members: look at the time of syncs and at CPU first, then raise consensus.election_timeout_ms on all members."

      - alert: ScribeRestartsOften
        expr: resets(scribe_node_uptime_seconds{job="scribe-ledger"}[1h]) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in the last hour"
          runbook: "The last line of each life in its log says why it ended; also look whether the system kills it for its memory."

      - alert: ScribeDiskFills
        expr: predict_linear(scribe_disk_free_bytes{job="scribe-ledger"}[6h], 86400) < scribe_disk_free_min_bytes and scribe_disk_free_bytes < 0.3 * scribe_disk_size_bytes
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The disk on {{ $labels.instance }} will be full within a day at the current rate"
          runbook: "Below scribe_disk_free_min_bytes no writes are taken. Give it a larger disk, or let old segments leave for the archive with storage.tiering.local_bytes_max."

      - alert: ScribeInodesLow
        expr: scribe_disk_free_inodes{job="scribe-ledger"} < 0.1 * scribe_disk_size_inodes
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The disk on {{ $labels.instance }} has used over 90 % of its inodes"
          runbook: "Without free inodes no segment is sealed and writes stop, however many bytes are free. Grow the file system. To make fewer files, raise storage.segment_size and storage.tiering.max_lag_secs, and archive to a bucket."

      - alert: ScribeSyncsSlow
        expr: histogram_quantile(0.99, rate(scribe_wal_sync_duration_seconds_bucket{job="scribe-ledger"}[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "p99 WAL sync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook: "Every write waits for the log: look what else uses that disk, and whether it fails. Half a second here costs a leader its place."

      - alert: ScribeWritesSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(scribe_request_duration_seconds_bucket{job="scribe-ledger", operation=~"put|delete"}[5m]))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "p99 write latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook: "scribe_stage_duration_seconds shows the stage that is slow; tuning.md says what to do about each."

      - alert: ScribeWritesWait
        expr: >-
          max by (job, instance) (scribe_storage_backpressure{job="scribe-ledger"}) == 1
          or max by (job, instance) (scribe_stages_oldest_ms{job="scribe-ledger", stage=~"batch|replicate"}) > 5000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Writes on {{ $labels.instance }} are waiting for the disk or for other members"
          runbook: "`scribe status` shows the stage with the oldest item. seal, prove: the disk or the processors are too slow for this load. batch, replicate: look at the disks and the network of all members."

      - alert: ScribeRetryTableFilling
        expr: scribe_storage_idempotency_used_ratio{job="scribe-ledger"} > 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The table of idempotency keys and writers on {{ $labels.instance }}, or one identity's share of it, is {{ $value | humanizePercentage }} full"
          runbook: "Once it is full, writes with a new key or writer get 503. `idempotency` in /api/v1/status shows which of the two fill it. Send larger batches, use numbered writes, or raise limits.idempotency_keys_max on every member."

      - alert: ScribeErrors
        expr: sum by (job, instance, type) (rate(scribe_errors_total{job="scribe-ledger", type=~"corrupt|internal|io|outcome-unknown|overloaded|timeout|unavailable"}[5m])) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is failing {{ $value | humanize }} requests per second with {{ $labels.type }}"
          runbook: "overloaded: let clients send larger batches, or add memory to pipeline.ingest_bytes_max. outcome-unknown, timeout: see ScribeSyncsSlow and ScribeNoLeader. Others: the node's log says what failed."

      - alert: ScribeEventsRefused
        expr: increase(scribe_events_refused_requests_total{job="scribe-ledger"}[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejected incoming events; most senders drop rejected events"
          runbook: "Search its log for `events were refused`: the line names the stream, the client and the reason, such as an expired API key or a body that is too large."

      - alert: ScribeClockWrong
        expr: >-
          abs(scribe_clock_ahead_of_majority_seconds{job="scribe-ledger"}) > 5
          or abs(scribe_clock_timestamp_seconds{job="scribe-ledger"} - timestamp(scribe_clock_timestamp_seconds{job="scribe-ledger"})) > 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The clock on {{ $labels.instance }} differs by {{ $value | humanizeDuration }} from most members or from Prometheus"
          runbook: "Set it right, and see that NTP runs there. No write is lost. A member hands leadership over meanwhile; a single node gives its records wrong times: docs/cluster.md#clock-skew."

      - alert: ScribeLedgerTimeWrong
        expr: abs(scribe_clock_ledger_offset_seconds{job="scribe-ledger"}) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The time used for record timestamps differs from the clock on {{ $labels.instance }} by {{ $value | humanizeDuration }}"
          runbook: "New records get ledger time, so that searches by time miss them. `clock.warning` in /api/v1/status says what to do: docs/cluster.md#clock-skew."

      - alert: ScribeArchiveBehind
        expr: scribe_archive_unarchived_seconds{job="scribe-ledger"} > 7200 or scribe_archive_lag_seconds{job="scribe-ledger"} > 7200
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Archiving is {{ $value | humanizeDuration }} behind"
          runbook: "`archive` in /api/v1/status of the leader says what is wrong with the store. Set this bound to twice storage.tiering.max_lag_secs."

      - alert: ScribeArchiveFails
        expr: >-
          max by (job, instance, kind) (scribe_archive_failing{job="scribe-ledger"}) == 1
          or sum by (job, instance, kind) (increase(scribe_archive_errors_total{job="scribe-ledger"}[10m])) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot use its archive: {{ $labels.kind }}"
          runbook: "`archive.error` in /api/v1/status says what to put right: the bucket's key, its room, its address."

      - alert: ScribeArchiveDiffers
        expr: max by (job, member) (scribe_archive_differs{job="scribe-ledger"}) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.member }} does not use the archive that the other members share"
          runbook: "Give it their storage.s3 or storage.archive_dir, and restart it. While it leads, their archive gets nothing. `archive.warning` in /api/v1/status names both places."

      - alert: ScribeArchiveHangs
        expr: scribe_archive_busy_seconds{job="scribe-ledger"} > 30
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "An archive operation on {{ $labels.instance }} has been stuck for {{ $value | humanizeDuration }}"
          runbook: "Check the mount of the archive's directory, or the store and the network to it. Nothing is archived meanwhile; the node goes on by itself when the store answers."

      - alert: ScribeEvictionStalled
        expr: scribe_archive_eviction_stalled_seconds{job="scribe-ledger"} > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot evict local files to the archive, so its disk is filling up"
          runbook: "`archive.eviction_error` in /api/v1/status says why. All members need storage.tiering.local_bytes_max and the same, reachable archive."

      - alert: ScribeWitnessFails
        expr: scribe_witnesses_works{job="scribe-ledger"} == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Witness {{ $labels.witness }} is not cosigning checkpoints"
          runbook: "`scribe status` at the leader says why. Writes go on; verifiers that ask for this witness fail."

      - alert: ScribeBackupOld
        expr: min by (job) (scribe_backup_age_seconds{job="scribe-ledger"}) > 172800
        labels:
          severity: warning
        annotations:
          summary: "The last backup was taken {{ $value | humanizeDuration }} ago"
          runbook: "See why `scribe backup` does not run, or ends with another exit code than 0. Set this bound to twice the time between two of yours; it is silent where none was ever taken."

      - alert: ScribeSegmentRepaired
        expr: increase(scribe_storage_repaired_segments_total{job="scribe-ledger"}[1d]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} found damaged files and replaced them with intact copies"
          runbook: "Nothing is lost. Look at the disk (smartctl, the kernel's log), and replace it before it damages more."

      - alert: ScribeHighWaterMarkFails
        expr: increase(scribe_storage_witness_failures_total{job="scribe-ledger"}[10m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot update the file `proven`, which is used to detect a truncated log at startup"
          runbook: "Its next start could not notice a truncated log. Its log says why the file `proven` cannot be replaced: make room, or correct the permissions of the data directory."

      - alert: ScribeIndexBroken
        expr: scribe_storage_index_works{job="scribe-ledger"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Reads on {{ $labels.instance }} are slow because its index is unavailable"
          runbook: "`index` in /api/v1/status says why. Make room on its disk; the index catches up by itself within five minutes."

      - alert: ScribeDigestsFail
        expr: scribe_digests_failing{job="scribe-ledger"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write the stream digests needed to export evidence"
          runbook: "Its log says why, at `digest round delayed`. Mostly the archive is away, or the disk is full."

      - alert: ScribeDigestsNotWitnessed
        expr: scribe_digests_witnessed_age_seconds{job="scribe-ledger"} > 2 * scribe_digests_interval_seconds{job="scribe-ledger"} + 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has seen no new digests cosigned by witnesses for {{ $value | humanizeDuration }}"
          runbook: "Evidence of this time will need a longer `--within`. `scribe status` on the leader shows the witnesses, and its log says why a round waits."

      - alert: ScribeScrubOverdue
        expr: scribe_scrub_age_seconds{job="scribe-ledger"} > 2 * scribe_scrub_interval_seconds{job="scribe-ledger"} or scribe_scrub_unreadable_segments{job="scribe-ledger"} > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not verified all {{ $labels.place }} segments in time"
          runbook: "`scribe health` says why: docs/integrity.md. Without an error, a pass takes longer than its interval: raise storage.scrub_secs or storage.scrub_bucket_secs."

      - alert: ScribeRetentionNotice
        expr: max by (job) (scribe_retention_notice_seconds{job="scribe-ledger"}) > 0
        labels:
          severity: warning
        annotations:
          summary: "A new retention policy or an erasure request may remove data; the last notice ends in {{ $value | humanizeDuration }}"
          runbook: "`scribe retention show` and `scribe erase --list` say who asked for what, and when each acts. If a change is not intended, undo it or set a hold, and revoke the key: docs/retention.md."

      - alert: ScribeRetentionOverdue
        expr: max by (job) (scribe_retention_overdue_seconds{job="scribe-ledger"}) > 3 * 3600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Retention is {{ $value | humanizeDuration }} behind in removing records"
          runbook: "`scribe retention show` says what is in the way, such as a full disk, the archive, a clock or a recent restore: docs/retention.md."

      - alert: ScribeRetentionPending
        expr: max by (job) (scribe_retention_pending_seconds{job="scribe-ledger"}) > 3 * 3600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Expired or erased records are still not deleted from all files after {{ $value | humanizeDuration }}"
          runbook: "`scribe retention show` says what the removal waits for, such as a member that is away, the archive or Object Lock: docs/retention.md."

      - alert: ScribeKeyMapStuck
        expr: scribe_key_map_lag_records{job="scribe-ledger"} >= 256 and changes(scribe_key_map_mapped{job="scribe-ledger"}[5m]) == 0 or increase(scribe_key_map_errors_total{job="scribe-ledger"}[5m]) > 3
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot prove the newest records of a key"
          runbook: "`key_map` in /api/v1/status says why. Make room on its disk, and see that ledger.key_proofs is on at the leader."

      - alert: ScribeConnectionsRefused
        expr: increase(scribe_network_connections_refused_total{job="scribe-ledger"}[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is rejecting clients: too many connections"
          runbook: "Find the client that does not reuse its connections, or raise limits.max_connections and the process's limit of open files."

      - alert: ScribeFewDescriptorsLeft
        expr: process_open_fds{job="scribe-ledger"} / process_max_fds{job="scribe-ledger"} > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its open file limit"
          runbook: "Clients are turned away next. Raise the process's limit (LimitNOFILE=, ulimit -n), or find the client that does not reuse its connections."

      - alert: ScribeCertificateExpires
        expr: >-
          scribe_tls_expiry_timestamp_seconds{job="scribe-ledger", file!="crl"} - time() < 14 * 86400
          unless scribe_tls_expiry_timestamp_seconds{job="scribe-ledger"} - time() > scribe_tls_lifetime_seconds{job="scribe-ledger"} / 5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A certificate in security.tls.{{ $labels.file }}_path of {{ $labels.instance }} has {{ $value | humanizeDuration }} left"
          runbook: "Replace the file; the node takes it up by itself. If you have, its log says why it keeps the previous one."

      - alert: ScribeRevocationListOverdue
        expr: scribe_tls_expiry_timestamp_seconds{job="scribe-ledger", file="crl"} < time()
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A revocation list in security.tls.crl_path of {{ $labels.instance }} is overdue"
          runbook: "Replace the file with the CA's current list; the node takes it up by itself. Until then it admits clients that were revoked since."

      - alert: ScribeApiKeyExpires
        expr: min by (job) (scribe_security_api_key_expiry_timestamp_seconds{job="scribe-ledger"}) - time() < 14 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "An API key expires in {{ $value | humanizeDuration }}"
          runbook: "`scribe access list` shows which. Run `scribe access rotate` and hand out the new key, or revoke it if nobody needs it. Most senders drop events once their key has expired."

      - alert: ScribeReloadFailed
        expr: scribe_config_reload_failed{job="scribe-ledger"} == 1 or scribe_tls_reload_failed{job="scribe-ledger"} == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} failed to reload its configuration, API keys or TLS files, or to fetch the identity provider's keys"
          runbook: "The previous ones stay in force, also keys that you meant to remove. Its log says what is wrong. For a file, correct it and run `scribe reload`, or the next start fails. The node retries the provider by itself, and `scribe doctor` tests it; tokens signed with a new key fail meanwhile."

      - alert: ScribeOpenToStrangers
        expr: scribe_security_open_to_strangers{job="scribe-ledger"} == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Anyone who can reach {{ $labels.instance }} can read, write and delete all data"
          runbook: "Set security.auth.enabled: docs/security.md. Drop this rule if only those who may can reach the port."

      - alert: ScribeMemberWithoutAuthentication
        expr: >-
          max by (job, member) (scribe_members_authentication{job="scribe-ledger"}) == 0
          and on (job) max by (job) (scribe_members_authentication{job="scribe-ledger"}) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.member }} does not require authentication, which exposes the whole ledger"
          runbook: "The other members do. Set security.auth.enabled on it, and run `scribe reload`."

      - alert: ScribeVersionsDiffer
        expr: count by (job) (count by (job, version) (scribe_build_info{job="scribe-ledger"})) > 1
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "The nodes have been running {{ $value }} different versions for a day"
          runbook: "Finish the upgrade: until all members run the newer version, the ledger does without what is new in it. scribe cluster-status names each member's."

      - alert: ScribeTracesDropped
        expr: increase(scribe_traces_dropped_total{job="scribe-ledger"}[10m]) > 0 and increase(scribe_traces_exported_total{job="scribe-ledger"}[10m]) == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Traces from {{ $labels.instance }} are not reaching the collector"
          runbook: "Its log says why. Check the collector at tracing.endpoint, and tracing.headers. No request waits for it."

      - alert: ScribeLogLinesLost
        expr: increase(scribe_log_lines_lost_total{job="scribe-ledger"}[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} dropped {{ $value | humanize }} log lines"
          runbook: "Whoever reads its standard error is dead, slow or out of disk: look at journald or the container's log driver."

  - name: scribe-events
    rules:
      # Edit the pattern and the 3600 s. The range keeps the alert firing while the nodes restart.
      - alert: ScribeStreamSilent
        expr: time() - max by (job, stream) (max_over_time(scribe_stream_last_event_timestamp_seconds{job="scribe-streams", stream=~".+"}[10m])) > 3600
        labels:
          severity: warning
        annotations:
          summary: "The stream {{ $labels.stream }} has had no event for {{ $value | humanizeDuration }}"
          runbook: "Check its senders, and ScribeEventsRefused. If this silence is normal, take the stream out of this rule's pattern: docs/alerts.md#silent-streams."

      - alert: ScribeStreamsNotScraped
        expr: max by (job) (up{job="scribe-streams"}) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "No node answers /api/v1/metrics/streams, so a silent stream would go unnoticed"
          runbook: "Prometheus's page of targets has the error. 401, 403: use a key with the grant monitor. 400: there are over 10,000 streams, so scrape by prefix. 404: use the client port, not network.monitor_addr."

      # The example rules look back five minutes, so a longer outage hides events. A single failure hides none.
      - alert: ScribeEventRulesFail
        expr: up{job="scribe-vmalert"} == 0 or changes(vmalert_execution_errors_total{job="scribe-vmalert"}[11m]) >= 2
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "vmalert on {{ $labels.instance }} is down, or cannot evaluate or deliver rules on events"
          runbook: "Its log names the rule and the error. 401: replace its API key. 403: the key may not read a stream that the rule names. Afterwards, search the events that arrived meanwhile: docs/alerts.md#what-can-go-wrong."

      - alert: ScribeForwardDown
        expr: up{job="scribe-forward"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The forwarder {{ $labels.instance }} is unreachable"
          runbook: "The last line of its log says why it ended. Exit code 2: correct its flags or its state; 5: give it a valid API key. It resumes where it stopped, but events may expire meanwhile."

      - alert: ScribeForwardBehind
        expr: scribe_forward_lag_seconds{job="scribe-forward"} > 60
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The forwarder {{ $labels.instance }} has not caught up for {{ $value | humanizeDuration }}"
          runbook: "Its log says whether the receiver or the ledger fails; it retries by itself. If neither fails, it has a backlog, or the streams need more forwarders: docs/forwarding.md."

      # A forwarder may count before its first scrape, which increase() misses. So a new series above 0 fires, too.
      - alert: ScribeForwardRefused
        expr: >-
          increase(scribe_forward_refused_total{job="scribe-forward"}[1h]) > 0
          or (scribe_forward_refused_total{job="scribe-forward"} > 0 unless last_over_time(scribe_forward_refused_total[1h] offset 1h))
        labels:
          severity: warning
        annotations:
          summary: "The receiver of {{ $labels.instance }} refused events, and got their envelopes without the content"
          runbook: "The forwarder's log has their positions, and the ledger still has the events. Raise the receiver's size limit, or correct its parser."

      - alert: ScribeForwardGap
        expr: >-
          increase(scribe_forward_gaps_total{job="scribe-forward"}[1h]) > 0
          or (scribe_forward_gaps_total{job="scribe-forward"} > 0 unless last_over_time(scribe_forward_gaps_total[1h] offset 1h))
        labels:
          severity: warning
        annotations:
          summary: "Events expired before the forwarder {{ $labels.instance }} had sent them"
          runbook: "The forwarder's log has the streams and positions, and the receiver was told. Keep events for longer than an outage lasts, or set a hold during one: docs/retention.md."
