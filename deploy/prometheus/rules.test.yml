# Each test has a healthy and a sick instance, with a sample every minute. Only the sick one may raise an alert.
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - &target {series: 'up{group="healthy",instance="healthy",job="rekindle"}', values: 1x40}
      - {series: 'up{group="sick",instance="sick",job="rekindle"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleDown",group="sick"}', value: 1}]
      - expr: count by (instance) (redis_up == 0)
        eval_time: 20m
        exp_samples: [{labels: '{instance="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_ready{group="healthy",instance="healthy"}', values: 0x8 1x32}
      - {series: 'rekindle_ready{group="sick",instance="sick"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleNotReady",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_instance_info{group="healthy",instance="healthy",job="rekindle",role="slave"}', values: 1x40}
      - {series: 'redis_instance_info{group="sick",instance="sick",job="rekindle",role="slave"}', values: 1x40}
      - {series: 'redis_instance_info{group="healthy",instance="healthy",job="rekindle",role="master"}', values: 1x40}
      - {series: 'redis_instance_info{group="sick",instance="sick",job="rekindle",role="master"}', values: 1 stale}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleNoPrimary",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_instance_info{group="healthy",instance="healthy",job="rekindle",role="master",run_id="a"}', values: 1x40}
      - {series: 'redis_instance_info{group="sick",instance="sick",job="rekindle",role="master",run_id="a"}', values: 1x40}
      - {series: 'redis_instance_info{group="healthy",instance="healthy",job="rekindle",role="master",run_id="b"}', values: 1 stale}
      - {series: 'redis_instance_info{group="sick",instance="sick",job="rekindle",role="master",run_id="b"}', values: 1x40}
      - {series: 'redis_instance_info{group="healthy",instance="other",job="legacy",role="master"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleSeveralPrimaries",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_master_link_up{group="healthy",instance="healthy"}', values: 0x40}
      - {series: 'redis_master_link_up{group="sick",instance="sick"}', values: 0x40}
      - {series: 'redis_master_sync_in_progress{group="healthy",instance="healthy"}', values: 1x40}
      - {series: 'redis_master_sync_in_progress{group="sick",instance="sick"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleLinkDown",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_replica_lag_milliseconds{group="healthy",instance="healthy"}', values: 900x40}
      - {series: 'rekindle_replica_lag_milliseconds{group="sick",instance="sick"}', values: 6000x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleReplicaLags",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_master_repl_offset{group="healthy",instance="healthy"}', values: 0+5000x40}
      - {series: 'redis_master_repl_offset{group="sick",instance="sick"}', values: 0+7000x40}
      - {series: 'redis_replication_backlog_bytes{group="healthy",instance="healthy"}', values: 1000x40}
      - {series: 'redis_replication_backlog_bytes{group="sick",instance="sick"}', values: 1000x40}
      - {series: 'redis_connected_slaves{group="healthy",instance="healthy"}', values: 1x40}
      - {series: 'redis_connected_slaves{group="sick",instance="sick"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleBacklogTooSmall",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_replica_resyncs_full{group="healthy",instance="healthy"}', values: 0x10 5x30}
      - {series: 'redis_replica_resyncs_full{group="sick",instance="sick"}', values: 0x10 5x30}
      - {series: 'redis_connected_slaves{group="healthy",instance="healthy"}', values: 5x40}
      - {series: 'redis_connected_slaves{group="sick",instance="sick"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleRepeatedFullSyncs",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_backpressure_seconds_total{group="healthy",instance="healthy"}', values: 0+3x40}
      - {series: 'rekindle_backpressure_seconds_total{group="sick",instance="sick"}', values: 0+12x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleWritersThrottled",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_memory_used_bytes{group="healthy",instance="healthy"}', values: 95x40}
      - {series: 'redis_memory_used_bytes{group="sick",instance="sick"}', values: 95x40}
      - {series: 'redis_memory_max_bytes{group="healthy",instance="healthy"}', values: 0x40}
      - {series: 'redis_memory_max_bytes{group="sick",instance="sick"}', values: 100x40}
      - {series: 'redis_instance_info{group="healthy",instance="healthy",maxmemory_policy="noeviction"}', values: 1x40}
      - {series: 'redis_instance_info{group="sick",instance="sick",maxmemory_policy="noeviction"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleMemoryNearLimit",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_evicted_keys_total{group="healthy",instance="healthy"}', values: 7x40}
      - {series: 'redis_evicted_keys_total{group="sick",instance="sick"}', values: 0+9x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleEvicting",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_rejected_connections_total{group="healthy",instance="healthy"}', values: 7x40}
      - {series: 'redis_rejected_connections_total{group="sick",instance="sick"}', values: 0+1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleRefusingConnections",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_rdb_last_bgsave_status{group="healthy",instance="healthy"}', values: 1x40}
      - {series: 'redis_rdb_last_bgsave_status{group="sick",instance="sick"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleSaveFails",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_aof_last_write_status{group="healthy",instance="healthy"}', values: 1x40}
      - {series: 'redis_aof_last_write_status{group="sick",instance="sick"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleAppendFails",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_aof_fsync_seconds_sum{group="healthy",instance="healthy"}', values: 0+1x40}
      - {series: 'rekindle_aof_fsync_seconds_sum{group="sick",instance="sick"}', values: 0+40x40}
      - {series: 'rekindle_aof_fsync_seconds_count{group="healthy",instance="healthy"}', values: 0+60x40}
      - {series: 'rekindle_aof_fsync_seconds_count{group="sick",instance="sick"}', values: 0+60x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleSlowDisk",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_event_loop_round_seconds_sum{group="healthy",instance="healthy"}', values: 0+30x40}
      - {series: 'rekindle_event_loop_round_seconds_sum{group="sick",instance="sick"}', values: 0+55x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleSaturated",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_certificate_expiry_timestamp_seconds{group="healthy",instance="healthy"}', values: 2000000x40}
      - {series: 'rekindle_certificate_expiry_timestamp_seconds{group="sick",instance="sick"}', values: 1000000x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleCertificateExpires",group="sick"}', value: 1}]

  # Certificates for one day, with a third and with a fifth left, and one for a year with 23 days left.
  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_certificate_expiry_timestamp_seconds{group="healthy",instance="healthy",certificate="server"}', values: 30000x40}
      - {series: 'rekindle_certificate_lifetime_seconds{group="healthy",instance="healthy",certificate="server"}', values: 86400x40}
      - {series: 'rekindle_certificate_expiry_timestamp_seconds{group="healthy",instance="healthy",certificate="ca"}', values: 2000000x40}
      - {series: 'rekindle_certificate_lifetime_seconds{group="healthy",instance="healthy",certificate="ca"}', values: 31536000x40}
      - {series: 'rekindle_certificate_expiry_timestamp_seconds{group="sick",instance="sick",certificate="server"}', values: 18480x40}
      - {series: 'rekindle_certificate_lifetime_seconds{group="sick",instance="sick",certificate="server"}', values: 86400x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleCertificateExpires",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_sentinel_master_status{group="healthy",instance="healthy"}', values: 1x40}
      - {series: 'redis_sentinel_master_status{group="sick",instance="sick"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleSentinelSeesPrimaryDown",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_sentinel_master_ckquorum_status{group="healthy",instance="healthy"}', values: 1x40}
      - {series: 'redis_sentinel_master_ckquorum_status{group="sick",instance="sick"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleSentinelLacksQuorum",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_sentinel_tilt{group="healthy",instance="healthy"}', values: 0x40}
      - {series: 'redis_sentinel_tilt{group="sick",instance="sick"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleSentinelTilt",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_sentinel_failovers_total{group="healthy",instance="healthy"}', values: 0 1x40}
      - {series: 'rekindle_sentinel_failovers_total{group="sick",instance="sick"}', values: 0x15 1x25}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleFailedOver",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_errors_total{group="healthy",instance="healthy",err="ERR"}', values: 0+1x40}
      - {series: 'redis_errors_total{group="sick",instance="sick",err="OOM"}', values: 0+1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleOutOfMemory",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_quorum_epoch{group="healthy",instance="healthy"}', values: 1x40}
      - {series: 'rekindle_quorum_epoch{group="sick",instance="sick"}', values: 1x40}
      - {series: 'rekindle_quorum_state{group="healthy",instance="healthy",state="leading"}', values: 1x40}
      - {series: 'rekindle_quorum_state{group="sick",instance="sick",state="leading"}', values: 1x9 0x30}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleNoCommitQuorum",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_quorum_voters_wanted{group="healthy",instance="healthy"}', values: 3x40}
      - {series: 'rekindle_quorum_voters_wanted{group="sick",instance="sick"}', values: 3x40}
      - {series: 'rekindle_quorum_voters_up{group="healthy",instance="healthy"}', values: 3x17 2 3x20}
      - {series: 'rekindle_quorum_voters_up{group="sick",instance="sick"}', values: 2x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleVoterMissing",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_quorum_survives_primary_loss{group="healthy",instance="healthy"}', values: 1x17 0 1x20}
      - {series: 'rekindle_quorum_survives_primary_loss{group="sick",instance="sick"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleNoElectionPossible",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_quorum_survives_zone_loss{group="healthy",instance="healthy"}', values: 1x17 0 1x20}
      - {series: 'rekindle_quorum_survives_zone_loss{group="sick",instance="sick"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleZoneCritical",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_proxies_cut_off{group="healthy",instance="healthy",machine="db3:6379"}', values: 0x17 1 0x20}
      - {series: 'rekindle_proxies_cut_off{group="sick",instance="sick",machine="db3:6379"}', values: 2x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleProxyCutOff",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_revoked_connections{group="healthy",instance="healthy"}', values: 0x17 1 0x20}
      - {series: 'rekindle_refused_proxies{group="healthy",instance="healthy"}', values: 0x40}
      - {series: 'rekindle_revoked_connections{group="sick",instance="sick"}', values: 3x20 0x20}
      - {series: 'rekindle_refused_proxies{group="sick",instance="sick"}', values: 0x20 1x20}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleLoginRevoked",group="sick"}', value: 1}]
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="RekindleLoginRevoked",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_proxies_closed_clients_total{group="healthy",instance="healthy",reason="state"}', values: 3x40}
      - {series: 'rekindle_proxies_closed_clients_total{group="healthy",instance="healthy",reason="refused"}', values: 0+1x40}
      - {series: 'rekindle_proxies_closed_clients_total{group="sick",instance="sick",reason="state"}', values: 0x15 1x25}
      - {series: 'rekindle_relay_closed_clients_total{group="sick",instance="sick",reason="backlog"}', values: 0x15 1x25}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleSessionsClosed",group="sick"}', value: 2}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_proxies_left_in_doubt_clients_total{group="healthy",instance="healthy"}', values: 3x40}
      - {series: 'rekindle_proxies_left_in_doubt_clients_total{group="sick",instance="sick"}', values: 0x15 1x25}
      - {series: 'rekindle_relay_left_in_doubt_clients_total{group="sick",instance="sick"}', values: 0x15 1x25}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleClientTimeoutTooShort",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_site_lag_seconds{group="healthy",instance="healthy",site="far"}', values: 0.6x18 30 0.6x20}
      - {series: 'rekindle_site_lag_seconds{group="sick",instance="sick",site="far"}', values: 0+60x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleStandbyBehind",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_quorum_elections_total{group="healthy",instance="healthy"}', values: 0x15 2x25}
      - {series: 'rekindle_quorum_elections_total{group="sick",instance="sick"}', values: 0+1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleRepeatedElections",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_quorum_commit_wait_seconds_count{group="healthy",instance="healthy"}', values: 0+1000x40}
      - {series: 'rekindle_quorum_commit_wait_seconds_count{group="sick",instance="sick"}', values: 0+1000x40}
      - {series: 'rekindle_quorum_commit_wait_seconds_sum{group="healthy",instance="healthy"}', values: 0+1x40}
      - {series: 'rekindle_quorum_commit_wait_seconds_sum{group="sick",instance="sick"}', values: 0+100x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleSlowCommits",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_cluster_state{group="healthy",instance="healthy"}', values: 1x19 0 1x20}
      - {series: 'redis_cluster_state{group="sick",instance="sick"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleClusterDown",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_cluster_slots_ok{group="healthy",instance="healthy"}', values: 16384x18 10923x1 16384x20}
      - {series: 'redis_cluster_slots_ok{group="sick",instance="sick"}', values: 10923x40}
      - {series: 'redis_cluster_state{group="healthy",instance="healthy"}', values: 1x40}
      - {series: 'redis_cluster_state{group="sick",instance="sick"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleClusterSlotsUnserved",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_connected_slaves{group="healthy",instance="healthy"}', values: 0x40}
      - {series: 'redis_connected_slaves{group="sick",instance="sick"}', values: 0x40}
      - {series: 'redis_cluster_enabled{group="healthy",instance="healthy"}', values: 1x40}
      - {series: 'redis_cluster_enabled{group="sick",instance="sick"}', values: 1x40}
      - {series: 'redis_instance_info{group="healthy",instance="healthy",role="slave"}', values: 1x40}
      - {series: 'redis_instance_info{group="sick",instance="sick",role="master"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleClusterShardWithoutReplica",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_cluster_known_nodes{group="healthy",instance="a"}', values: 6x15 7x25}
      - {series: 'redis_cluster_known_nodes{group="healthy",instance="b"}', values: 6x21 7x19}
      - {series: 'redis_cluster_known_nodes{group="sick",instance="c"}', values: 6x40}
      - {series: 'redis_cluster_known_nodes{group="sick",instance="d"}', values: 7x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleClusterViewsDiffer",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_cluster_config_failed_saves_total{group="healthy",instance="healthy"}', values: 3x40}
      - {series: 'rekindle_cluster_config_failed_saves_total{group="sick",instance="sick"}', values: 0+1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleClusterConfigSaveFails",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_cluster_bus_refused_packets_total{group="healthy",instance="healthy"}', values: 3x40}
      - {series: 'rekindle_cluster_bus_refused_packets_total{group="sick",instance="sick"}', values: 0+1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleClusterBusRefusesPackets",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_cluster_bus_dropped_messages_total{group="healthy",instance="healthy"}', values: 3x40}
      - {series: 'rekindle_cluster_bus_dropped_messages_total{group="sick",instance="sick"}', values: 0+1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleClusterBusDropsMessages",group="sick"}', value: 1}]

  # Only a cluster may have several primaries.
  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_instance_info{group="healthy",instance="a",job="rekindle",role="master"}', values: 1x40}
      - {series: 'redis_cluster_enabled{group="healthy",instance="a",job="rekindle"}', values: 1x40}
      - {series: 'redis_instance_info{group="healthy",instance="b",job="rekindle",role="master"}', values: 1x40}
      - {series: 'redis_cluster_enabled{group="healthy",instance="b",job="rekindle"}', values: 1x40}
      - {series: 'redis_instance_info{group="sick",instance="c",job="rekindle",role="master"}', values: 1x40}
      - {series: 'redis_cluster_enabled{group="sick",instance="c",job="rekindle"}', values: 0x40}
      - {series: 'redis_instance_info{group="sick",instance="d",job="rekindle",role="master"}', values: 1x40}
      - {series: 'redis_cluster_enabled{group="sick",instance="d",job="rekindle"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleSeveralPrimaries",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_archive_lag_seconds{group="healthy",instance="healthy"}', values: 1x18 90 1x20}
      - {series: 'rekindle_connected_archivers{group="healthy",instance="healthy"}', values: 1x40}
      - {series: 'rekindle_archive_lag_seconds{group="sick",instance="sick"}', values: 0+60x40}
      - {series: 'rekindle_connected_archivers{group="sick",instance="sick"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleArchiveStalls",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_archive_base_overdue_seconds{group="healthy",instance="healthy"}', values: 0+60x15 0x25}
      - {series: 'rekindle_connected_archivers{group="healthy",instance="healthy"}', values: 1x40}
      - {series: 'rekindle_archive_base_overdue_seconds{group="sick",instance="sick"}', values: 7000+60x40}
      - {series: 'rekindle_connected_archivers{group="sick",instance="sick"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleArchiveBaseOverdue",group="sick"}', value: 1}]

  # One shard of a cluster has lost its archiver. The healthy group has never had one.
  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_connected_archivers{group="healthy",instance="a"}', values: 0x40}
      - {series: 'rekindle_archive_lag_seconds{group="sick",instance="c"}', values: 1x40}
      - {series: 'rekindle_connected_archivers{group="sick",instance="c"}', values: 1x40}
      - {series: 'rekindle_archive_lag_seconds{group="sick",instance="d"}', values: 1x10 60+60x30}
      - {series: 'rekindle_connected_archivers{group="sick",instance="d"}', values: 1x10 0x30}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleArchiverGone",group="sick"}', value: 1}]

  # Both groups fail over, and only the healthy one's archiver follows.
  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_connected_archivers{group="healthy",instance="a"}', values: 1x10 stale}
      - {series: 'rekindle_connected_archivers{group="healthy",instance="b"}', values: 0x11 1x29}
      - {series: 'rekindle_connected_archivers{group="sick",instance="c"}', values: 1x10 stale}
      - {series: 'rekindle_connected_archivers{group="sick",instance="d"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleArchiverGone",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_archive_expected{group="healthy",instance="a"}', values: 1x40}
      - {series: 'rekindle_connected_archivers{group="healthy",instance="a"}', values: 0x40}
      - {series: 'rekindle_connected_archivers{group="healthy",instance="b"}', values: 1x40}
      - {series: 'rekindle_archive_expected{group="sick",instance="c"}', values: 1x40}
      - {series: 'rekindle_connected_archivers{group="sick",instance="c"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleArchiverMissing",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_memory_used_rss_bytes{group="healthy",instance="a"}', values: 700x40}
      - {series: 'rekindle_memory_ceiling_bytes{group="healthy",instance="a"}', values: 1000x40}
      - {series: 'redis_memory_used_rss_bytes{group="sick",instance="b"}', values: 800x40}
      - {series: 'rekindle_memory_ceiling_bytes{group="sick",instance="b"}', values: 1000x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleMemoryNearCeiling",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_disk_free_bytes{group="healthy",instance="a"}', values: 300x40}
      - {series: 'rekindle_disk_size_bytes{group="healthy",instance="a"}', values: 1000x40}
      - {series: 'redis_aof_base_size_bytes{group="healthy",instance="a"}', values: 90x40}
      - {series: 'rekindle_disk_free_bytes{group="healthy",instance="large"}', values: 50000000000x40}
      - {series: 'rekindle_disk_size_bytes{group="healthy",instance="large"}', values: 1000000000000x40}
      - {series: 'redis_aof_base_size_bytes{group="healthy",instance="large"}', values: 90x40}
      - {series: 'rekindle_disk_free_bytes{group="healthy",instance="cache"}', values: 1x40}
      - {series: 'rekindle_disk_size_bytes{group="healthy",instance="cache"}', values: 1000x40}
      - {series: 'rekindle_disk_free_bytes{group="sick",instance="b"}', values: 90x40}
      - {series: 'rekindle_disk_size_bytes{group="sick",instance="b"}', values: 1000x40}
      - {series: 'redis_aof_base_size_bytes{group="sick",instance="b"}', values: 1x40}
      - {series: 'rekindle_disk_free_bytes{group="sick",instance="c"}', values: 500x40}
      - {series: 'rekindle_disk_size_bytes{group="sick",instance="c"}', values: 1000x40}
      - {series: 'redis_aof_base_size_bytes{group="sick",instance="c"}', values: 200x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleDiskNearlyFull",group="sick"}', value: 2}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_tls_files_unusable{group="sick",instance="a"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleCertificateUnusable",group="sick"}', value: 1}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_quorum_damages_total{group="healthy",instance="a"}', values: 0x40}
      - {series: 'rekindle_quorum_disk_hangs{group="healthy",instance="a"}', values: 0x40}
      - {series: 'rekindle_quorum_damages_total{group="sick",instance="b"}', values: 1x40}
      - {series: 'rekindle_quorum_disk_hangs{group="sick",instance="c"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleDiskDamaged",group="sick"}', value: 2}]

  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_quorum_unfit{group="healthy",instance="a"}', values: 0x40}
      - {series: 'rekindle_quorum_unfit{group="sick",instance="b"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleMemberUnfit",group="sick"}', value: 1}]

  # One group vanishes beside another.
  - interval: 1m
    input_series:
      - *target
      - {series: 'up{group="sick",instance="sick",job="rekindle"}', values: 1x5 stale}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleTargetsGone",group="sick"}', value: 1}]

  # The only group vanishes.
  - interval: 1m
    input_series:
      - {series: 'up{group="sick",instance="sick",job="rekindle"}', values: 1x5 stale}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleTargetsGone",group="sick"}', value: 1}]

  # There has never been a target.
  - interval: 1m
    input_series:
      - {series: 'up{job="other"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleTargetsGone"}', value: 1}]

  # One member loads after its start, and another after a rollback.
  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_instance_info{group="healthy",instance="a",job="rekindle",role="master"}', values: 1x40}
      - {series: 'redis_instance_info{group="healthy",instance="b",job="rekindle",role="master"}', values: 1x40}
      - {series: 'redis_loading_dump_file{group="healthy",instance="b",job="rekindle"}', values: 1x40}
      - {series: 'redis_master_link_up{group="healthy",instance="c",job="rekindle",master_host="a"}', values: 0x40}
      - {series: 'redis_loading_dump_file{group="healthy",instance="c",job="rekindle"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  # A commit quorum is not told to promote a replica.
  - interval: 1m
    input_series:
      - *target
      - {series: 'redis_instance_info{group="sick",instance="sick",job="rekindle",role="slave"}', values: 1x40}
      - {series: 'rekindle_quorum_epoch{group="sick",instance="sick",job="rekindle"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleNoCommitQuorum",group="sick"}', value: 1}]

  # A wrong clock is not blamed on the disk or the link.
  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_quorum_clock_offset_seconds{group="healthy",instance="healthy",job="rekindle"}', values: 3x40}
      - {series: 'rekindle_quorum_clock_offset_seconds{group="sick",instance="sick",job="rekindle"}', values: -7200x40}
      - {series: 'rekindle_quorum_unfit{group="sick",instance="sick",job="rekindle"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleClockWrong",group="sick"}', value: 1}]

  # An option such as appendonly no.
  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_group_unsafe_options{group="healthy",instance="healthy",job="rekindle"}', values: 0x40}
      - {series: 'rekindle_group_unsafe_options{group="sick",instance="sick",job="rekindle"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="RekindleUnsafeOption",group="sick"}', value: 1}]

  # Two shards on one machine. In the sick group, only the second lacks its primary and its archiver.
  - interval: 1m
    input_series:
      - *target
      - {series: 'rekindle_group_shard{group="healthy",instance="db1:6381",job="rekindle-healthy"}', values: 1x40}
      - {series: 'redis_cluster_size{group="healthy",instance="db1:6381",job="rekindle-healthy"}', values: 2x40}
      - {series: 'rekindle_quorum_state{group="healthy",instance="db1:6381",job="rekindle-healthy",state="leading"}', values: 1x40}
      - {series: 'rekindle_archive_expected{group="healthy",instance="db1:6381",job="rekindle-healthy"}', values: 1x40}
      - {series: 'rekindle_connected_archivers{group="healthy",instance="db1:6381",job="rekindle-healthy"}', values: 1x40}
      - {series: 'rekindle_quorum_elections_total{group="healthy",instance="db1:6381",job="rekindle-healthy"}', values: 0+0.4x40}
      - {series: 'redis_memory_used_rss_bytes{group="healthy",instance="db1:6381",job="rekindle-healthy"}', values: 30x40}
      - {series: 'rekindle_memory_ceiling_bytes{group="healthy",instance="db1:6381",job="rekindle-healthy"}', values: 100x40}
      - {series: 'redis_aof_base_size_bytes{group="healthy",instance="db1:6381",job="rekindle-healthy"}', values: 30x40}
      - {series: 'rekindle_disk_free_bytes{group="healthy",instance="db1:6381",job="rekindle-healthy"}', values: 200x40}
      - {series: 'rekindle_group_shard{group="healthy",instance="db1:6391",job="rekindle-healthy"}', values: 2x40}
      - {series: 'redis_cluster_size{group="healthy",instance="db1:6391",job="rekindle-healthy"}', values: 2x40}
      - {series: 'rekindle_quorum_state{group="healthy",instance="db1:6391",job="rekindle-healthy",state="leading"}', values: 1x40}
      - {series: 'rekindle_archive_expected{group="healthy",instance="db1:6391",job="rekindle-healthy"}', values: 1x40}
      - {series: 'rekindle_connected_archivers{group="healthy",instance="db1:6391",job="rekindle-healthy"}', values: 1x40}
      - {series: 'rekindle_quorum_elections_total{group="healthy",instance="db1:6391",job="rekindle-healthy"}', values: 0+0.4x40}
      - {series: 'redis_memory_used_rss_bytes{group="healthy",instance="db1:6391",job="rekindle-healthy"}', values: 30x40}
      - {series: 'rekindle_memory_ceiling_bytes{group="healthy",instance="db1:6391",job="rekindle-healthy"}', values: 100x40}
      - {series: 'redis_aof_base_size_bytes{group="healthy",instance="db1:6391",job="rekindle-healthy"}', values: 30x40}
      - {series: 'rekindle_disk_free_bytes{group="healthy",instance="db1:6391",job="rekindle-healthy"}', values: 200x40}
      - {series: 'rekindle_group_shard{group="sick",instance="db1:6381",job="rekindle-sick"}', values: 1x40}
      - {series: 'redis_cluster_size{group="sick",instance="db1:6381",job="rekindle-sick"}', values: 2x40}
      - {series: 'rekindle_quorum_state{group="sick",instance="db1:6381",job="rekindle-sick",state="leading"}', values: 1x40}
      - {series: 'rekindle_archive_expected{group="sick",instance="db1:6381",job="rekindle-sick"}', values: 1x40}
      - {series: 'rekindle_connected_archivers{group="sick",instance="db1:6381",job="rekindle-sick"}', values: 1x40}
      - {series: 'rekindle_quorum_elections_total{group="sick",instance="db1:6381",job="rekindle-sick"}', values: 0+0.4x40}
      - {series: 'redis_memory_used_rss_bytes{group="sick",instance="db1:6381",job="rekindle-sick"}', values: 40x40}
      - {series: 'rekindle_memory_ceiling_bytes{group="sick",instance="db1:6381",job="rekindle-sick"}', values: 100x40}
      - {series: 'redis_aof_base_size_bytes{group="sick",instance="db1:6381",job="rekindle-sick"}', values: 40x40}
      - {series: 'rekindle_disk_free_bytes{group="sick",instance="db1:6381",job="rekindle-sick"}', values: 200x40}
      - {series: 'rekindle_group_shard{group="sick",instance="db1:6391",job="rekindle-sick"}', values: 2x40}
      - {series: 'redis_cluster_size{group="sick",instance="db1:6391",job="rekindle-sick"}', values: 2x40}
      - {series: 'rekindle_quorum_state{group="sick",instance="db1:6391",job="rekindle-sick",state="leading"}', values: 0x40}
      - {series: 'rekindle_archive_expected{group="sick",instance="db1:6391",job="rekindle-sick"}', values: 1x40}
      - {series: 'rekindle_connected_archivers{group="sick",instance="db1:6391",job="rekindle-sick"}', values: 0x40}
      - {series: 'rekindle_quorum_elections_total{group="sick",instance="db1:6391",job="rekindle-sick"}', values: 0+1x40}
      - {series: 'redis_memory_used_rss_bytes{group="sick",instance="db1:6391",job="rekindle-sick"}', values: 40x40}
      - {series: 'rekindle_memory_ceiling_bytes{group="sick",instance="db1:6391",job="rekindle-sick"}', values: 100x40}
      - {series: 'redis_aof_base_size_bytes{group="sick",instance="db1:6391",job="rekindle-sick"}', values: 40x40}
      - {series: 'rekindle_disk_free_bytes{group="sick",instance="db1:6391",job="rekindle-sick"}', values: 200x40}
      - {series: 'rekindle_group_shard{group="converting",instance="a",job="rekindle"}', values: 1x40}
      - {series: 'rekindle_quorum_state{group="converting",instance="b",job="rekindle",state="leading"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group, shard) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="RekindleNoCommitQuorum",group="sick",shard="2"}', value: 1}
          - {labels: '{alertname="RekindleArchiverMissing",group="sick",shard="2"}', value: 1}
          - {labels: '{alertname="RekindleRepeatedElections",group="sick"}', value: 1}
          - {labels: '{alertname="RekindleMemoryNearCeiling",group="sick"}', value: 1}
          - {labels: '{alertname="RekindleDiskNearlyFull",group="sick"}', value: 1}
