//! The server's counters, and the times of its event loop.

use super::{Snapshot, Source, Value, rows};
use acl::log::Reason;

pub(super) fn stats(Source { services, e, .. }: Source, out: &mut Snapshot) {
    let (s, moves) = (e.stats(), services.defragmenter.moves());
    let store = &e.store().stats;
    let over_memory_ms = s.over_memory_ms(e.core.steady_ms());
    rows!(out,
        "total_connections_received" => s.connections,
            Counter "redis_connections_received_total": "Accepted connections.";
        "total_commands_processed" => s.commands_total,
            Counter "redis_commands_processed_total": "Commands that ran.";
        "instantaneous_ops_per_sec" => s.rates.per_second(0);
        "total_net_input_bytes" => s.net_in + s.repl_in,
            Counter "redis_net_input_bytes_total": "Bytes received.";
        "total_net_output_bytes" => s.net_out + s.repl_out,
            Counter "redis_net_output_bytes_total": "Bytes sent.";
        "total_net_repl_input_bytes" => s.repl_in,
            Counter "redis_net_repl_input_bytes_total": "Bytes received from primaries.";
        "total_net_repl_output_bytes" => s.repl_out,
            Counter "redis_net_repl_output_bytes_total": "Bytes sent to replicas.";
        "repl_output_bytes_before_compression" => s.repl_compressed_out.before,
            Counter "rekindle_repl_output_before_compression_bytes_total": "Snapshots and streams for compressed links, as plain bytes.";
        "repl_output_bytes_after_compression" => s.repl_compressed_out.after,
            Counter "rekindle_repl_output_after_compression_bytes_total": "Snapshots and streams for compressed links, as they were sent.";
        "repl_input_bytes_before_compression" => s.repl_compressed_in.before,
            Counter "rekindle_repl_input_before_compression_bytes_total": "Snapshots and streams from compressed links, as plain bytes.";
        "repl_input_bytes_after_compression" => s.repl_compressed_in.after,
            Counter "rekindle_repl_input_after_compression_bytes_total": "Snapshots and streams from compressed links, as they arrived.";
        "instantaneous_input_kbps" => Value::Fixed(s.rates.per_second(1) as f64 / 1024.0, 2);
        "instantaneous_output_kbps" => Value::Fixed(s.rates.per_second(2) as f64 / 1024.0, 2);
        "instantaneous_input_repl_kbps" => Value::Fixed(s.rates.per_second(3) as f64 / 1024.0, 2);
        "instantaneous_output_repl_kbps" => Value::Fixed(s.rates.per_second(4) as f64 / 1024.0, 2);
        "rejected_connections" => s.refused_connections,
            Counter "redis_rejected_connections_total": "Connections refused for maxclients or protected mode.";
        "sync_full" => s.full_syncs,
            Gauge "redis_replica_resyncs_full": "Full syncs given to replicas.";
        "sync_partial_ok" => s.partial_syncs,
            Gauge "redis_replica_partial_resync_accepted": "Partial resyncs given to replicas.";
        "sync_partial_err" => s.partial_sync_refusals,
            Gauge "redis_replica_partial_resync_denied": "Partial resyncs refused.";
        "expired_subkeys" => store.expired_fields,
            Counter "redis_expired_subkeys_total": "Hash fields that expired.";
        "expired_keys" => store.expired,
            Counter "redis_expired_keys_total": "Keys that expired.";
        "evicted_scripts" => e.scripts().evicted,
            Counter "redis_evicted_scripts_total": "Scripts evicted from the cache.";
        "expired_stale_perc" => Value::Fixed(store.expired_stale_percent, 2),
            Gauge "redis_expired_stale_percentage": "Estimated percentage of keys with a TTL that are overdue.";
        "expired_time_cap_reached_count" => store.expire_cap_reached,
            Counter "redis_expired_time_cap_reached_total": "Rounds of expiry that ran out of time.";
        "expire_cycle_cpu_milliseconds" => store.expire_ns / 1_000_000,
            Counter "redis_expire_cycle_cpu_time_ms_total": "Time spent on active expiry.";
        "evicted_keys" => store.evicted,
            Counter "redis_evicted_keys_total": "Keys evicted for maxmemory.";
        "evicted_clients" => s.evicted_clients,
            Counter "redis_evicted_clients_total": "Clients closed for maxmemory-clients.";
        "total_eviction_exceeded_time" => over_memory_ms[1],
            Counter "redis_eviction_exceeded_time_ms_total": "Time spent above maxmemory.";
        "current_eviction_exceeded_time" => over_memory_ms[0],
            Gauge "redis_current_eviction_exceeded_time_ms": "Time since memory in use rose above maxmemory.";
        "keyspace_hits" => store.hits,
            Counter "redis_keyspace_hits_total": "Lookups that found their key.";
        "keyspace_misses" => store.misses,
            Counter "redis_keyspace_misses_total": "Lookups that did not find their key.";
        "pubsub_channels" => e.pubsub().channels.len(),
            Gauge "redis_pubsub_channels": "Channels with subscribers.";
        "pubsub_patterns" => e.pubsub().patterns.len(),
            Gauge "redis_pubsub_patterns": "Patterns with subscribers.";
        "pubsubshard_channels" => e.pubsub().shard.len(),
            Gauge "redis_pubsubshard_channels": "Shard channels with subscribers.";
        "latest_fork_usec" => s.last_snapshot_pause_ns / 1000,
            Gauge "redis_latest_fork_seconds" / 1e6: "Time for which the last snapshot stopped the event loop.";
        "total_forks" => 0;
        "migrate_cached_sockets" => services.migration.targets.len(),
            Gauge "redis_migrate_cached_sockets_total": "Open connections of MIGRATE.";
        "slave_expires_tracked_keys" => e.store().own_expiring.values().map(keyspace::Db::len).sum::<usize>(),
            Gauge "redis_slave_expires_tracked_keys": "Keys with a TTL that were written on this replica.";
        "active_defrag_hits" => moves.parts,
            Gauge "redis_defrag_hits": "Allocations that defragmentation moved.";
        "active_defrag_misses" => moves.skipped_parts,
            Gauge "redis_defrag_misses": "Allocations that defragmentation skipped.";
        "active_defrag_key_hits" => moves.keys,
            Gauge "redis_defrag_key_hits": "Keys that defragmentation moved.";
        "active_defrag_key_misses" => moves.skipped_keys,
            Gauge "redis_defrag_key_misses": "Keys that defragmentation skipped.";
        "total_active_defrag_time" => services.defragmenter.total_ms(e.core.steady_ms());
        "current_active_defrag_time" => services.defragmenter.current_ms(e.core.steady_ms());
        "tracking_total_keys" => e.store().tracking.keys(),
            Gauge "redis_tracking_total_keys": "Keys that clients cache.";
        "tracking_total_items" => e.store().tracking.items,
            Gauge "redis_tracking_total_items": "Pairs of a cached key and its client.";
        "tracking_total_prefixes" => e.store().tracking.prefixes(),
            Gauge "redis_tracking_total_prefixes": "Prefixes that clients track.";
        "unexpected_error_replies" => s.unexpected_errors,
            Counter "redis_unexpected_error_replies": "Errors on replication links.";
        "total_error_replies" => s.errors_total,
            Counter "redis_total_error_replies": "Error replies.";
        "dump_payload_sanitizations" => 0,
            Counter "redis_dump_payload_sanitizations": "Always 0: every payload is checked, and none is counted.";
        "total_reads_processed" => s.reads,
            Counter "redis_total_reads_processed": "Buffers received from clients.";
        "total_writes_processed" => s.writes,
            Counter "redis_total_writes_processed": "Buffers sent to clients.";
        "io_threaded_reads_processed" => e.stats().threaded_reads,
            Counter "redis_io_threaded_reads_processed": "Buffers that I/O threads have received.";
        "io_threaded_writes_processed" => e.stats().threaded_writes,
            Counter "redis_io_threaded_writes_processed": "Buffers that I/O threads have sent.";
        "big_reads" => s.big_reads,
            Counter "rekindle_big_reads_total": "Reads that were left to a worker.";
        "big_reads_cancelled" => s.big_reads_cancelled,
            Counter "rekindle_big_reads_cancelled_total": "Big reads that were stopped, because their client was closed or had moved.";
        "reply_buffer_shrinks" => 0,
            Counter "redis_reply_buffer_shrinks_total": "Always 0: no timer resizes reply buffers.";
        "reply_buffer_expands" => 0,
            Counter "redis_reply_buffer_expands_total": "Always 0: no timer resizes reply buffers.";
        "client_query_buffer_limit_disconnections" => s.query_limit_closes,
            Counter "redis_client_query_buffer_limit_disconnections_total": "Clients closed for too much input.";
        "client_output_buffer_limit_disconnections" => s.output_limit_closes,
            Counter "redis_client_output_buffer_limit_disconnections_total": "Clients closed for too much unread output.";
        "eventloop_cycles" => s.rounds.count,
            Counter "redis_eventloop_cycles_total": "Rounds of the event loop.";
        "eventloop_duration_sum" => s.rounds.durations.nanos / 1000,
            Counter "redis_eventloop_duration_sum_usec_total": "Time spent in rounds of the event loop.";
        "eventloop_duration_cmd_sum" => s.rounds.command_ns / 1000,
            Counter "redis_eventloop_duration_cmd_sum_usec_total": "Time that the event loop spent on commands.";
        "instantaneous_eventloop_cycles_per_sec" => s.rates.per_second(5),
            Gauge "redis_instantaneous_eventloop_cycles_per_sec": "Recent rounds of the event loop per second.";
        "instantaneous_eventloop_duration_usec" => s.rates.per_second(6) / 1000 / s.rates.per_second(5).max(1),
            Gauge "redis_instantaneous_eventloop_duration_usec": "Mean duration of recent rounds of the event loop.";
        "acl_access_denied_auth" => e.acl().log.count(Reason::Auth),
            Counter "redis_acl_access_denied_auth_total": "Failed logins.";
        "acl_access_denied_cmd" => e.acl().log.count(Reason::Command),
            Counter "redis_acl_access_denied_cmd_total": "Requests denied for their command.";
        "acl_access_denied_key" => e.acl().log.count(Reason::Key),
            Counter "redis_acl_access_denied_key_total": "Requests denied for a key.";
        "acl_access_denied_channel" => e.acl().log.count(Reason::Channel),
            Counter "redis_acl_access_denied_channel_total": "Requests denied for a channel.";
        "acl_access_denied_db" => e.acl().log.count(Reason::Database),
            Counter "redis_acl_access_denied_db_total": "Requests denied for a database.";
    );
    if e.config().group.is_set() {
        rows!(out,
            "group_unshardable_commands" => s.unshardable_commands,
                Counter "rekindle_group_unshardable_commands_total": "Commands and transactions with keys of several slots, which shards refuse.";
            "group_unshardable_sorts" => s.unshardable_sorts,
                Counter "rekindle_group_unshardable_sorts_total": "SORT commands whose BY or GET can name a key of another slot, which shards refuse.";
            "group_unshardable_scripts" => s.unshardable_scripts,
                Counter "rekindle_group_unshardable_scripts_total": "Scripts that have used a key outside the slot of their first declared one.";
        );
    }
    rows!(out,
        "_" => &s.rounds.durations,
            Histogram "rekindle_event_loop_round_seconds": "Duration of the rounds of the event loop, without waits.";
        "_" => &s.scrape_pauses,
            Histogram "rekindle_scrape_pause_seconds": "Time for which each slice of a scrape stopped the event loop.";
        "_" => s.last_scrape_pause_ns,
            Gauge "rekindle_last_scrape_longest_pause_seconds" / 1e9: "The longest slice of the previous scrape.";
    );
}

pub(super) fn debug(Source { services, e, .. }: Source, out: &mut Snapshot) {
    let rounds = &e.stats().rounds;
    rows!(out,
        "eventloop_duration_aof_sum" => services.persistence.appending.loop_ns / 1000;
        "eventloop_duration_cron_sum" => rounds.timer_ns / 1000;
        "eventloop_duration_max" => rounds.longest_ns / 1000,
            Gauge "rekindle_event_loop_longest_round_seconds" / 1e6: "The longest round of the event loop.";
        "eventloop_cmd_per_cycle_max" => rounds.commands_max;
    );
}
