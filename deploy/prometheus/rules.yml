# Alerts for Rekindle's servers and sentinels; `promtool test rules rules.test.yml` tests them.
# They expect jobs whose names start with "rekindle". With several primaries, give the targets of each the label `group`.
# All nodes of a cluster are one group. `rekindle group` and `rekindle cli` find a group through REKINDLE_GROUP.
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
          description: Start its server, or read its log. `rekindle group` says whether the group still serves, and how to replace the machine.

      # Without targets, all other alerts are silent. Beside other groups, a vanished one is remembered for a day.
      - alert: RekindleTargetsGone
        expr: (count by (group) (count_over_time(up{job=~"rekindle.*"}[1d])) unless count by (group) (up{job=~"rekindle.*"})) or on () (absent(up{job=~"rekindle.*"}) and absent(rekindle_build_info))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no Rekindle target{{ with $labels.group }} of the group {{ . }}{{ end }}"
          description: No other alert can fire. Repair the service discovery, or restore the job from prometheus.yml in the admin directory. `rekindle group` shows whether the servers run.

      - alert: RekindleNotReady
        expr: rekindle_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: /readyz gives the reason, and `rekindle group` shows the progress of a load or a full sync.

      # A commit quorum has RekindleNoCommitQuorum instead.
      - alert: RekindleNoPrimary
        expr: count by (group) (redis_instance_info{job=~"rekindle.*",role="slave"}) unless count by (group) (redis_instance_info{job=~"rekindle.*",role="master"}) unless count by (group) (rekindle_quorum_epoch)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The group {{ $labels.group }} has replicas but no primary"
          description: Check the sentinels, or promote a replica with REPLICAOF NO ONE.

      # A server that loads its files or has no majority takes no write, whatever role it reports.
      - alert: RekindleSeveralPrimaries
        expr: count by (group) (redis_instance_info{job=~"rekindle.*",role="master"} unless on (job, instance) (redis_cluster_enabled == 1 or redis_loading_dump_file == 1 or rekindle_quorum_state{state=~"joining|no-quorum"} == 1)) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The group {{ $labels.group }} has more than one primary"
          description: Writes to all but one will be lost. Look for a network partition. `rekindle group` names the primaries.

      - alert: RekindleLinkDown
        expr: redis_master_link_up == 0 unless redis_master_sync_in_progress == 1 unless on (job, instance) redis_loading_dump_file == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no link to its primary"
          description: Its log gives the reason. `rekindle group` shows whether the primary runs.

      - alert: RekindleReplicaLags
        expr: rekindle_replica_lag_milliseconds > 5000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a replica that is more than 5 s behind"
          description: Check the replica's CPU and network. `rekindle group` shows the lag of each.

      - alert: RekindleBacklogTooSmall
        expr: rate(redis_master_repl_offset[5m]) * 10 > redis_replication_backlog_bytes and redis_connected_slaves > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps less than 10 s of writes in its backlog"
          description: A short outage causes a full sync. Raise repl-backlog-size. `rekindle doctor` names a size, unless the disk has enough of the stream.

      - alert: RekindleRepeatedFullSyncs
        expr: increase(redis_replica_resyncs_full[30m]) > 2.5 + max_over_time(redis_connected_slaves[30m])
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} starts one full sync after another"
          description: Raise repl-backlog-size and client-output-buffer-limit, and read the replicas' logs. `rekindle doctor` measures whether the backlog and the links suffice.

      - alert: RekindleWritersThrottled
        expr: rate(rekindle_backpressure_seconds_total[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} delays writes for a slow replica"
          description: Find it by its lag in `rekindle group`, and check its CPU, disk and network.

      - alert: RekindleArchiveStalls
        expr: rekindle_archive_lag_seconds > 60 and rekindle_connected_archivers > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.instance }} is more than a minute behind"
          description: Later writes cannot be restored. The archiver's log says what is wrong with its store. `rekindle group` shows the lag.

      # The age alone would fire for an idle server, which needs no new base.
      - alert: RekindleArchiveBaseOverdue
        expr: rekindle_archive_base_overdue_seconds > 7200 and rekindle_connected_archivers > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.instance }} has lacked a new base for two hours"
          description: Restores get slower, and retention frees no room. The archiver's log says why its full syncs fail. `rekindle group` names the usual fix.

      # A server remembers its group's archiver until it restarts. For a day after that, only the group's history tells of one.
      - alert: RekindleArchiverGone
        expr: count by (group) (rekindle_archive_lag_seconds unless rekindle_connected_archivers > 0) or (sum by (group) (rekindle_connected_archivers) == 0 and max by (group) (max_over_time(rekindle_connected_archivers[1d])) > 0)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The group {{ $labels.group }} has lost its archiver"
          description: Later writes cannot be restored. Start `rekindle archive run`, or read its log. If it is gone for good, run `rekindle cli config resetstat`.

      # The archiver must reach each shard.
      - alert: RekindleArchiverMissing
        expr: max by (group) (rekindle_archive_expected) unless sum by (group) (rekindle_connected_archivers) > 0 or on (group) (count_values by (group) ("shard", rekindle_group_shard and on (group) rekindle_archive_expected) unless count_values by (group) ("shard", rekindle_group_shard and on (job, instance) rekindle_connected_archivers > 0) unless on (group) (rekindle_connected_archivers > 0 unless on (job, instance) rekindle_group_shard))
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The group {{ $labels.group }} should have an archiver, and has none{{ with $labels.shard }} for shard {{ . }}{{ end }}"
          description: No write is backed up. Start `rekindle archive run`, or read its log. To do without, run `rekindle cli config set archive-expected no`.

      # Each shard needs its own primary. During a conversion, that primary may have no shard number yet.
      - alert: RekindleNoCommitQuorum
        expr: count by (group) (rekindle_quorum_epoch) unless count by (group) (rekindle_quorum_state{state=~"leading|closing"} == 1) or on (group) (count_values by (group) ("shard", rekindle_group_shard) unless count_values by (group) ("shard", rekindle_group_shard and on (job, instance) rekindle_quorum_state{state=~"leading|closing"} == 1) unless on (group) (rekindle_quorum_state{state=~"leading|closing"} == 1 unless on (job, instance) rekindle_group_shard))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The group {{ $labels.group }} has no primary that can commit{{ with $labels.shard }} in shard {{ . }}{{ end }}"
          description: Start the voters that `rekindle group` shows as down. Only if a majority is lost for good, run `rekindle group recover HOST` with a survivor.

      - alert: RekindleVoterMissing
        expr: rekindle_quorum_voters_up < rekindle_quorum_voters_wanted
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks a voter"
          description: One more failure may stop the group, so restart no other voter. Start the one that `rekindle group` names, or replace it with `rekindle group add HOST`.

      - alert: RekindleNoElectionPossible
        expr: rekindle_quorum_survives_primary_loss == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} would stop if {{ $labels.instance }} were lost"
          description: The other voters cannot elect one of themselves. `rekindle group` says which of them are down or cannot reach each other.

      - alert: RekindleZoneCritical
        expr: rekindle_quorum_survives_zone_loss == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} would stop if one zone were lost"
          description: It needs running voters in three zones. `rekindle group` names the zone.

      # Both come from the primary, so the proxies need no scrape job.
      - alert: RekindleProxyCutOff
        expr: rekindle_proxies_cut_off > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} proxies of the group {{ $labels.group }} cannot reach {{ $labels.machine }}"
          description: Their applications would stop if that machine became the primary. `rekindle group` names the proxies. Open the machine's port to them.

      - alert: RekindleLoginRevoked
        expr: max by (group) (rekindle_revoked_connections + rekindle_refused_proxies) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Clients or proxies of the group {{ $labels.group }} use a password that has been removed"
          description: The next failover cuts them off. `rekindle group` names them. Give them the present password, and reconnect them.

      # The reason `refused` includes the clients that `timeout` or `CLIENT KILL` has closed on purpose.
      - alert: RekindleSessionsClosed
        expr: sum by (group, reason) (increase(rekindle_proxies_closed_clients_total{reason!="refused"}[15m])) > 0 or sum by (group, reason) (increase(rekindle_relay_closed_clients_total{reason!="refused"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Connections to the group {{ $labels.group }} could not continue, for the reason {{ $labels.reason }}"
          description: Their libraries may have sent a write twice, or missed messages. docs/reference/primary-port.md explains each reason. `rekindle group` shows whether the group is whole again.

      - alert: RekindleClientTimeoutTooShort
        expr: sum by (group) (increase(rekindle_proxies_left_in_doubt_clients_total[15m])) > 0 or sum by (group) (increase(rekindle_relay_left_in_doubt_clients_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients of the group {{ $labels.group }} stopped waiting for writes that may have run"
          description: A library that resends such a write runs it twice. Raise the library's timeout to 15 s; docs/reference/primary-port.md has the line for each library. The log of the client's proxy names the client. Without a proxy, read the logs of the servers that `rekindle group` lists.

      - alert: RekindleStandbyBehind
        expr: rekindle_site_lag_seconds > 10
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A disaster would cost the group {{ $labels.group }} {{ $value | humanizeDuration }} of writes"
          description: "The standby site {{ $labels.site }} is behind or does not answer. `rekindle group` says why."

      # A rolling restart has a few elections in each shard.
      - alert: RekindleRepeatedElections
        expr: sum by (group) (increase(rekindle_quorum_elections_total[10m])) > 5 unless sum by (group) (increase(rekindle_quorum_elections_total[10m])) <= 5 * max by (group) (redis_cluster_size)
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} keeps electing"
          description: Look for stalls or lost packets, or raise quorum-failover-after. `rekindle group` names an unfit machine.

      - alert: RekindleSlowCommits
        expr: rate(rekindle_quorum_commit_wait_seconds_sum[5m]) / rate(rekindle_quorum_commit_wait_seconds_count[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Replies of {{ $labels.instance }} wait more than 50 ms for a majority"
          description: Check the network, the CPU and the disks of the voters. `rekindle group` names a disk that is far slower than the others.

      - alert: RekindleMemoryNearLimit
        expr: redis_memory_used_bytes / (redis_memory_max_bytes > 0) > 0.9 and on (instance) redis_instance_info{maxmemory_policy="noeviction"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 90 % of maxmemory"
          description: It refuses writes at the limit. Delete keys, or run `rekindle cli config set maxmemory SIZE`.

      # The servers of a machine's shards share its memory.
      - alert: RekindleMemoryNearCeiling
        expr: redis_memory_used_rss_bytes / rekindle_memory_ceiling_bytes > 0.75 or sum by (job, group, machine) (label_replace(redis_memory_used_rss_bytes and on (job, instance) rekindle_group_shard, "machine", "$1", "instance", "(.*):[0-9]+")) / max by (job, group, machine) (label_replace(rekindle_memory_ceiling_bytes and on (job, instance) rekindle_group_shard, "machine", "$1", "instance", "(.*):[0-9]+")) > 0.75
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.instance $labels.machine }} uses more than 75 % of the memory of its machine or container"
          description: The kernel kills it at that limit, and its replicas have the same data. Add memory, delete keys, or run `rekindle cli config set maxmemory SIZE`.

      # The file doubles before its rewrite, and a rewrite and a save each write another copy.
      # The servers of a machine's shards share its disk.
      - alert: RekindleDiskNearlyFull
        expr: rekindle_disk_free_bytes < 3 * redis_aof_base_size_bytes or (rekindle_disk_free_bytes < clamp_max(rekindle_disk_size_bytes / 10, 10 * 1024 ^ 3) and redis_aof_base_size_bytes) or min by (job, group, machine) (label_replace(rekindle_disk_free_bytes and on (job, instance) rekindle_group_shard, "machine", "$1", "instance", "(.*):[0-9]+")) < 3 * sum by (job, group, machine) (label_replace(redis_aof_base_size_bytes and on (job, instance) rekindle_group_shard, "machine", "$1", "instance", "(.*):[0-9]+"))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ or $labels.instance $labels.machine }} is nearly full"
          description: A full disk stops its writes, and its replicas have the same data. Enlarge the disk, or delete files or keys. `rekindle group` says how much room it needs.

      - alert: RekindleOutOfMemory
        expr: rate(redis_errors_total{err="OOM"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes for lack of memory"
          description: Run `rekindle cli config set maxmemory SIZE`, delete keys, or choose a maxmemory-policy that finds keys to evict.

      - alert: RekindleEvicting
        expr: rate(redis_evicted_keys_total[5m]) > 0
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} evicts keys"
          description: Unless it is a cache, run `rekindle cli config set maxmemory SIZE`.

      - alert: RekindleRefusingConnections
        expr: increase(redis_rejected_connections_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections"
          description: Check maxclients and protected-mode. In a group from rekindle init, put maxclients into each local.conf, and run `rekindle group restart`.

      - alert: RekindleSaveFails
        expr: redis_rdb_last_bgsave_status == 0 or redis_aof_last_bgrewrite_status == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write a snapshot"
          description: Check the free space and the permissions of its data directory. `rekindle group` says whether writes are affected.

      - alert: RekindleAppendFails
        expr: redis_aof_last_write_status == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its append-only file and refuses writes"
          description: Free space on its disk, or repair it; `rekindle group` shows the error. The server recovers when the disk does.

      - alert: RekindleSlowDisk
        expr: rate(rekindle_aof_fsync_seconds_sum[5m]) / rate(rekindle_aof_fsync_seconds_count[5m]) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} needs more than 0.5 s for an fsync"
          description: Check what else uses the disk. `rekindle group failover` moves the primary of a commit quorum to another machine.

      - alert: RekindleSaturated
        expr: rate(rekindle_event_loop_round_seconds_sum[5m]) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps its event loop busy more than 80 % of the time"
          description: Latency rises. Read `rekindle cli slowlog get`, or move reads to replicas.

      - alert: RekindleCertificateExpires
        expr: rekindle_certificate_expiry_timestamp_seconds - time() < 14 * 86400 unless rekindle_certificate_expiry_timestamp_seconds - time() >= rekindle_certificate_lifetime_seconds / 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a certificate that expires in {{ $value | humanizeDuration }}"
          description: Run `rekindle init --renew`, and copy each server.crt to its machine. For a server that was set up by hand, replace the file, then run CONFIG SET tls-cert-file.

      - alert: RekindleCertificateUnusable
        expr: rekindle_tls_files_unusable == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has unusable certificate files"
          description: It still uses those that it has read, but after a restart it would fail or be refused. Copy the right files there first. `rekindle group` names the cause.

      - alert: RekindleDiskDamaged
        expr: rekindle_quorum_damages_total > 0 or rekindle_quorum_disk_hangs == 1
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs, or has damaged its files"
          description: The group goes on without that disk. Check it, and read `rekindle group` and the server's log. After a damage, `rekindle cli -h HOST -p PORT config resetstat` ends the alert; PORT is the ordinary port, by default 6379.

      - alert: RekindleMemberUnfit
        expr: rekindle_quorum_unfit == 1 unless abs(rekindle_quorum_clock_offset_seconds) >= 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The disk or the link of {{ $labels.instance }} makes it unfit to be the primary"
          description: The next failure may stop or slow all writes. `rekindle group` names the cause and the fix.

      - alert: RekindleClockWrong
        expr: abs(rekindle_quorum_clock_offset_seconds) >= 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off"
          description: As the primary it would expire keys and locks at the wrong time. Synchronize the clocks with NTP. `rekindle group` shows the offset.

      - alert: RekindleUnsafeOption
        expr: rekindle_group_unsafe_options > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has an option that can lose the data"
          description: Run `rekindle group`, which names the option and the steps that correct it.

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
