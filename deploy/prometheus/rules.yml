# Alerts for Rekindle's servers and sentinels; `promtool test rules rules.test.yml` tests them.
# They expect jobs whose names start with "rekindle". With several primaries, give the targets of each the label `group`.
# All nodes of a cluster are one group.
groups:
  - name: rekindle
    rules:
      # A server that is down cannot report `redis_up 0` as an exporter does. This rule keeps alerts on `redis_up == 0` working.
      - record: redis_up
        expr: up{job=~"rekindle.*"} == 0
        labels: {source: rule}

      - alert: RekindleDown
        expr: up{job=~"rekindle.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes"
          description: Check whether the process runs, and read its log.

      - alert: RekindleNotReady
        expr: rekindle_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: /readyz gives the reason.

      - alert: RekindleNoPrimary
        expr: count by (group) (redis_instance_info{job=~"rekindle.*",role="slave"}) unless count by (group) (redis_instance_info{job=~"rekindle.*",role="master"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The group {{ $labels.group }} has replicas but no primary"
          description: Check the sentinels, or promote a replica with REPLICAOF NO ONE.

      - alert: RekindleSeveralPrimaries
        expr: count by (group) (redis_instance_info{job=~"rekindle.*",role="master"} unless on (job, instance) redis_cluster_enabled == 1) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The group {{ $labels.group }} has more than one primary"
          description: Writes to all but one will be lost. Look for a network partition.

      - alert: RekindleLinkDown
        expr: redis_master_link_up == 0 unless redis_master_sync_in_progress == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no link to its primary"
          description: Its log gives the reason.

      - alert: RekindleReplicaLags
        expr: rekindle_replica_lag_milliseconds > 5000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a replica that is more than 5 s behind"
          description: Check the replica's CPU and network.

      - alert: RekindleBacklogTooSmall
        expr: rate(redis_master_repl_offset[5m]) * 10 > redis_replication_backlog_bytes and redis_connected_slaves > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps less than 10 s of writes in its backlog"
          description: A short outage causes a full sync. Raise repl-backlog-size.

      - alert: RekindleRepeatedFullSyncs
        expr: increase(redis_replica_resyncs_full[30m]) > 2.5 + max_over_time(redis_connected_slaves[30m])
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} starts one full sync after another"
          description: Raise repl-backlog-size and client-output-buffer-limit, and read the replicas' logs.

      - alert: RekindleWritersThrottled
        expr: rate(rekindle_backpressure_seconds_total[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} delays writes for a slow replica"
          description: Find it by rekindle_replica_lag_bytes.

      - alert: RekindleArchiveStalls
        expr: rekindle_archive_lag_seconds > 60 and rekindle_connected_archivers > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.instance }} is more than a minute behind"
          description: Later writes cannot be restored. The archiver's log says what is wrong with its store.

      # The age alone would fire for an idle server, which needs no new base.
      - alert: RekindleArchiveBaseOverdue
        expr: rekindle_archive_base_overdue_seconds > 7200 and rekindle_connected_archivers > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.instance }} has lacked a new base for two hours"
          description: Restores get slower, and retention frees no room. The archiver's log says why its full syncs fail.

      # A server remembers its group's archiver until it restarts. For a day after that, only the group's history tells of one.
      - alert: RekindleArchiverGone
        expr: count by (group) (rekindle_archive_lag_seconds unless rekindle_connected_archivers > 0) or (sum by (group) (rekindle_connected_archivers) == 0 and max by (group) (max_over_time(rekindle_connected_archivers[1d])) > 0)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The group {{ $labels.group }} has lost its archiver"
          description: Later writes cannot be restored. Start the archiver, or read its log. If it is gone for good, run CONFIG RESETSTAT on the primary.

      - alert: RekindleArchiverMissing
        expr: max by (group) (rekindle_archive_expected) unless sum by (group) (rekindle_connected_archivers) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The group {{ $labels.group }} should have an archiver, and has none"
          description: No write is backed up. Start the archiver, or read its log. To do without, set archive-expected to no.

      - alert: RekindleNoCommitQuorum
        expr: count by (group) (rekindle_quorum_epoch) unless count by (group) (rekindle_quorum_state{state=~"leading|closing"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The group {{ $labels.group }} has no primary that can commit"
          description: Bring a majority of the voters back. If a majority has lost its data, see REPLICAOF NO ONE FORCE.

      - alert: RekindleVoterMissing
        expr: rekindle_quorum_voters_up < rekindle_quorum_voters_wanted
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks a voter"
          description: One more failure may stop the group. Restart no other voter; start the missing one or a replacement.

      - alert: RekindleNoElectionPossible
        expr: rekindle_quorum_survives_primary_loss == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} would stop if {{ $labels.instance }} were lost"
          description: The other voters cannot elect one of themselves. Their logs say which of them cannot reach each other.

      - alert: RekindleZoneCritical
        expr: rekindle_quorum_survives_zone_loss == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} would stop if one zone were lost"
          description: It needs running voters in three zones. `rekindle group` names the zone.

      - alert: RekindleStandbyBehind
        expr: rekindle_site_lag_seconds > 10
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A disaster would cost the group {{ $labels.group }} {{ $value | humanizeDuration }} of writes"
          description: "The standby site {{ $labels.site }} is behind or does not answer. `rekindle group` says why."

      - alert: RekindleRepeatedElections
        expr: sum by (group) (increase(rekindle_quorum_elections_total[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} keeps electing"
          description: Look for stalls or lost packets, or raise quorum-failover-after.

      - alert: RekindleSlowCommits
        expr: rate(rekindle_quorum_commit_wait_seconds_sum[5m]) / rate(rekindle_quorum_commit_wait_seconds_count[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Replies of {{ $labels.instance }} wait more than 50 ms for a majority"
          description: Check the network, the CPU and the disks of the voters.

      - alert: RekindleMemoryNearLimit
        expr: redis_memory_used_bytes / (redis_memory_max_bytes > 0) > 0.9 and on (instance) redis_instance_info{maxmemory_policy="noeviction"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 90 % of maxmemory"
          description: It refuses writes at the limit. Raise maxmemory or delete keys.

      - alert: RekindleMemoryNearCeiling
        expr: redis_memory_used_rss_bytes / rekindle_memory_ceiling_bytes > 0.75
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 75 % of the memory of its machine or container"
          description: The kernel kills it at that limit, and its replicas have the same data. Add memory, delete keys, or set maxmemory.

      # The file doubles before its rewrite, and a rewrite and a save each write another copy.
      - alert: RekindleDiskNearlyFull
        expr: rekindle_disk_free_bytes < 3 * redis_aof_base_size_bytes or (rekindle_disk_free_bytes < clamp_max(rekindle_disk_size_bytes / 10, 10 * 1024 ^ 3) and redis_aof_base_size_bytes)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
          description: A full disk stops its writes, and its replicas have the same data. Enlarge the disk, or delete files or keys.

      - alert: RekindleOutOfMemory
        expr: rate(redis_errors_total{err="OOM"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes for lack of memory"
          description: Raise maxmemory, delete keys, or choose a maxmemory-policy that finds keys to evict.

      - alert: RekindleEvicting
        expr: rate(redis_evicted_keys_total[5m]) > 0
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} evicts keys"
          description: Raise maxmemory unless it is a cache.

      - alert: RekindleRefusingConnections
        expr: increase(redis_rejected_connections_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections"
          description: Check maxclients and protected-mode.

      - alert: RekindleSaveFails
        expr: redis_rdb_last_bgsave_status == 0 or redis_aof_last_bgrewrite_status == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write a snapshot"
          description: Check the free space and the permissions of its data directory.

      - alert: RekindleAppendFails
        expr: redis_aof_last_write_status == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its append-only file and refuses writes"
          description: INFO persistence has the error. The server recovers when the disk does.

      - alert: RekindleSlowDisk
        expr: rate(rekindle_aof_fsync_seconds_sum[5m]) / rate(rekindle_aof_fsync_seconds_count[5m]) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} needs more than 0.5 s for an fsync"
          description: Check what else uses the disk.

      - alert: RekindleSaturated
        expr: rate(rekindle_event_loop_round_seconds_sum[5m]) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps its event loop busy more than 80 % of the time"
          description: Latency rises. Read SLOWLOG, or move reads to replicas.

      - alert: RekindleCertificateExpires
        expr: rekindle_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a certificate that expires within 14 days"
          description: Replace the file, then run CONFIG SET tls-cert-file.

      - alert: RekindleCertificateUnusable
        expr: rekindle_tls_files_unusable == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has unusable certificate files"
          description: It still uses those that it has read, but after a restart it would fail or be refused. Copy the right files there first. tls_files_error in INFO has the cause.

      - alert: RekindleDiskDamaged
        expr: rekindle_quorum_damages_total > 0 or rekindle_quorum_disk_hangs == 1
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs, or has damaged its files"
          description: The group goes on without that disk. Check it, and read the server's log. CONFIG RESETSTAT ends the alert after a damage.

      - alert: RekindleMemberUnfit
        expr: rekindle_quorum_unfit == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The disk or the link of {{ $labels.instance }} makes it unfit to be the primary"
          description: The next failure may stop or slow all writes. rekindle group names the cause and the fix.

      - alert: RekindleSentinelSeesPrimaryDown
        expr: max without (master_status) (redis_sentinel_master_status) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees a primary down that no fail-over has replaced"
          description: Check the quorum, and whether a replica can be promoted.

      - alert: RekindleSentinelLacksQuorum
        expr: max without (message) (redis_sentinel_master_ckquorum_status) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches too few sentinels for a fail-over"
          description: Restart the missing sentinels.

      - alert: RekindleSentinelTilt
        expr: redis_sentinel_tilt == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is in tilt mode and does not act"
          description: Check its clock and whether it gets CPU time.

      - alert: RekindleFailedOver
        expr: increase(rekindle_sentinel_failovers_total[10m]) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} has seen a fail-over"
          description: The old primary's log tells why it was unavailable.

      - alert: RekindleClusterDown
        expr: redis_cluster_state == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} holds its cluster to be down"
          description: A slot has no working owner, or this node reaches no majority of the primaries. CLUSTER NODES tells which.

      - alert: RekindleClusterSlotsUnserved
        expr: redis_cluster_slots_ok < 16384 unless on (job, instance) redis_cluster_state == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows of slots that no working node serves"
          description: With cluster-require-full-coverage no, the other slots are still served. Run rekindle cli --cluster check.

      - alert: RekindleClusterShardWithoutReplica
        expr: redis_connected_slaves == 0 and on (job, instance) redis_instance_info{role="master"} and on (job, instance) redis_cluster_enabled == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is a primary of a cluster and has no replica"
          description: Nobody can take over its slots. Add a replica with rekindle cli --cluster add-node.

      - alert: RekindleClusterViewsDiffer
        expr: max by (group) (redis_cluster_known_nodes) != min by (group) (redis_cluster_known_nodes)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The nodes of the cluster {{ $labels.group }} know different numbers of nodes"
          description: A node has not joined, or only some nodes have forgotten one. Compare their CLUSTER NODES.

      - alert: RekindleClusterConfigSaveFails
        expr: increase(rekindle_cluster_config_failed_saves_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot save nodes.conf and does not vote"
          description: Its log has the error. Check the disk.

      - alert: RekindleClusterBusRefusesPackets
        expr: increase(rekindle_cluster_bus_refused_packets_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets malformed packets on its cluster bus"
          description: Its log names the peer and the cause. Keep the bus on a private network.

      - alert: RekindleClusterBusDropsMessages
        expr: increase(rekindle_cluster_bus_dropped_messages_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops Pub/Sub messages for another node"
          description: CLUSTER LINKS shows the full link. SPUBLISH sends a message to one shard only.
