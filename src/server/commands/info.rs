//! INFO: sections and fields as Redis 7.2 prints them, and what only we can tell.

use super::memory::{Figures, more, ratio};
use crate::server::services::Services;
use crate::server::{REDIS_VERSION, clock};
use engine::acl::log::Reason;
use engine::client::{Class, ClientFlags};
use engine::engine::Engine;
use engine::error::Result;
use engine::scripts::Kind;
use resp::Args;
use std::fmt::Write;

type Section = (&'static str, fn(&mut Services, &mut Engine, &mut String));

/// Sections in the order of their output; those of [`ON_REQUEST`] come only when asked for.
const SECTIONS: &[Section] = &[
    ("server", server),
    ("clients", clients),
    ("memory", memory),
    ("persistence", persistence),
    ("stats", stats),
    ("replication", replication),
    ("cpu", cpu),
    ("modules", modules),
    ("errorstats", errorstats),
    ("cluster", cluster),
    ("keyspace", keyspace_section),
    ("commandstats", commandstats),
    ("latencystats", latencystats),
    ("tls", tls),
    ("debug", debug),
];
/// Sections that are not part of the default answer.
const ON_REQUEST: &[&str] = &["commandstats", "latencystats", "debug"];

/// What a sentinel tells of itself.
const SENTINEL_SECTIONS: &[Section] =
    &[("server", server), ("clients", clients), ("stats", stats), ("cpu", cpu), ("sentinel", sentinel), ("tls", tls)];

/// INFO [section …].
pub fn info(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let words: Vec<String> = a.iter_from(1).map(|w| String::from_utf8_lossy(w).to_lowercase()).collect();
    let has = |w: &str| words.iter().any(|x| x == w);
    let all = has("all") || has("everything");
    let default = words.is_empty() || has("default");
    let mut text = String::new();
    let sections = if services.sentinel.is_some() { SENTINEL_SECTIONS } else { SECTIONS };
    for (name, write) in sections {
        if *name == "tls" && services.encryption.certificates().is_empty() {
            continue;
        }
        // Figures for those who look into the server itself come only under their own name.
        if (all && *name != "debug") || has(name) || (default && !ON_REQUEST.contains(name)) {
            if !text.is_empty() {
                text.push_str("\r\n");
            }
            let title = match *name {
                "cpu" => "CPU".into(),
                "tls" => "TLS".into(),
                other => other[..1].to_uppercase() + &other[1..],
            };
            let _ = write!(text, "# {title}\r\n");
            write(services, e, &mut text);
        }
    }
    e.out.verbatim("txt", text.as_bytes());
    Ok(())
}

macro_rules! fields {
    ($text:ident, $($name:literal: $value:expr),* $(,)?) => {
        $( let _ = write!($text, concat!($name, ":{}\r\n"), $value); )*
    };
}

fn server(services: &mut Services, e: &mut Engine, text: &mut String) {
    let uptime_s = (e.steady_ms - services.facts.started_ms) / 1000;
    fields!(text,
        "redis_version": REDIS_VERSION,
        "redis_git_sha1": "00000000",
        "redis_git_dirty": 0,
        "redis_build_id": "0",
        "redis_mode": services.mode(),
        "server_name": "rekindle",
        "rekindle_version": env!("CARGO_PKG_VERSION"),
        "os": operating_system(),
        "arch_bits": 64,
        "monotonic_clock": "POSIX clock_gettime",
        "multiplexing_api": services.facts.backend,
        "atomicvar_api": "rust-atomics",
        "gcc_version": "0.0.0",
        "process_id": std::process::id(),
        "process_supervised": engine::config::values::OptionValue::show(&crate::server::process::supervisor(&e.config)),
        "run_id": services.facts.run_id,
        "tcp_port": e.config.any_port(),
        "server_time_usec": clock::unix_us(),
        "uptime_in_seconds": uptime_s,
        "uptime_in_days": uptime_s / 86400,
        "hz": e.config.hz.get(),
        "configured_hz": e.config.hz.get(),
        "lru_clock": (e.store.now_ms / 1000) & 0xFF_FFFF,
        "executable": services.facts.executable,
        "config_file": e.config.file.as_deref().unwrap_or(""),
        "io_threads_active": 0,
    );
    if let Some(pending) = &services.shutdown {
        fields!(text, "shutdown_in_milliseconds": (pending.deadline_ms - e.steady_ms).max(0));
    }
    let binds: String = e.config.bind.0.iter().map(|bind| format!(",bind={bind}")).collect();
    let of_port = |name: &str, port: i64| (port > 0).then(|| format!("name={name}{binds},port={port}"));
    let socket = e.config.unixsocket.get();
    let listeners = [
        of_port("tcp", e.config.port.get()),
        (!socket.is_empty()).then(|| format!("name=unix,bind={socket}")),
        of_port("tls", e.config.tls_port.get()),
    ];
    for (i, listener) in listeners.into_iter().flatten().enumerate() {
        let _ = write!(text, "listener{i}:{listener}\r\n");
    }
}

/// The certificates in use, with the fields of Valkey 9.1.
fn tls(services: &mut Services, e: &mut Engine, text: &mut String) {
    for (what, certificate) in services.encryption.certificates() {
        let left_s = (certificate.expires_s - e.store.now_ms / 1000).max(0);
        let _ = write!(text, "tls_{what}_cert_serial:{}\r\n", certificate.serial);
        let _ = write!(text, "tls_{what}_cert_expires_in_seconds:{left_s}\r\n");
    }
}

/// The system's name, its release and the machine's kind, as `uname` prints them.
fn operating_system() -> String {
    let of = |file: &str| crate::disk::read_text(format!("/proc/sys/kernel/{file}")).unwrap_or_default();
    format!("{} {} {}", of("ostype").trim(), of("osrelease").trim(), std::env::consts::ARCH)
}

fn sentinel(services: &mut Services, _: &mut Engine, text: &mut String) {
    if let Some(driver) = &services.sentinel {
        text.push_str(&driver.info_fields());
    }
}

fn clients(services: &mut Services, e: &mut Engine, text: &mut String) {
    let _ = services;
    let connected = e.count_class(Class::Normal) + e.count_class(Class::PubSub);
    let largest = |f: fn(&engine::client::Client) -> usize| e.clients.iter().map(|(_, c)| f(c)).max().unwrap_or(0);
    fields!(text,
        "connected_clients": connected,
        "cluster_connections": 0,
        "maxclients": e.config.maxclients.get(),
        "client_recent_max_input_buffer": largest(|c| c.traffic.query_capacity),
        "client_recent_max_output_buffer": largest(|c| c.output_bytes()),
        "blocked_clients": e.blocking.len() + e.clients.iter().filter(|(_, c)| c.flags.any(ClientFlags::POSTPONED)).count(),
        "tracking_clients": e.store.tracking.clients,
        "pubsub_clients": e.clients.iter().filter(|(_, c)| c.flags.any(ClientFlags::PUBSUB)).count(),
        "watching_clients": e.clients.iter().filter(|(_, c)| !c.watched.is_empty()).count(),
        "clients_in_timeout_table": e.blocking.with_deadline(),
        "total_watched_keys": e.store.watched_keys(),
        "total_blocking_keys": e.store.awaited_keys(),
        "total_blocking_keys_on_nokey": e.store.keys_awaited_for_changes(),
    );
}

/// Bytes as people read them.
fn human(bytes: u64) -> String {
    match bytes {
        0..1024 => format!("{bytes}B"),
        1024..1_048_576 => format!("{:.2}K", bytes as f64 / 1024.0),
        1_048_576..1_073_741_824 => format!("{:.2}M", bytes as f64 / 1_048_576.0),
        _ => format!("{:.2}G", bytes as f64 / 1_073_741_824.0),
    }
}

/// Resident memory of this process, bytes.
pub fn resident_bytes() -> u64 {
    let statm = crate::disk::read_text("/proc/self/statm").unwrap_or_default();
    statm
        .split(' ')
        .nth(1)
        .and_then(|pages| pages.parse::<u64>().ok())
        .map_or(0, |pages| pages * rustix::param::page_size() as u64)
}

fn total_memory() -> u64 {
    let text = crate::disk::read_text("/proc/meminfo").unwrap_or_default();
    let line = text.lines().find_map(|l| l.strip_prefix("MemTotal:"));
    line.and_then(|l| l.trim().trim_end_matches(" kB").parse::<u64>().ok()).map_or(0, |kb| kb * 1024)
}

/// Bytes that clients take: those of users and the link to our primary, and replicas.
pub fn client_bytes(e: &Engine) -> [usize; 2] {
    let mut bytes = [0, 0];
    for (key, client) in e.clients.iter() {
        bytes[usize::from(client.class() == Class::Replica)] += e.client_memory_bytes(key);
    }
    bytes
}

fn memory(services: &mut Services, e: &mut Engine, text: &mut String) {
    let f = Figures::of(services, e);
    let a = f.allocator;
    let total = total_memory();
    let limit = e.config.maxmemory.get() as u64;
    let scripts = &e.scripts;
    let [vm_evals, vm_functions] = [Kind::Scripts, Kind::Functions].map(|kind| scripts.vm_memory(kind) as u64);
    let functions = scripts.functions.memory() as u64;
    let cache = scripts.cache_memory() as u64;
    fields!(text,
        "used_memory": f.used,
        "used_memory_human": human(f.used),
        "used_memory_rss": f.resident,
        "used_memory_rss_human": human(f.resident),
        "used_memory_peak": f.peak,
        "used_memory_peak_human": human(f.peak),
        "used_memory_peak_perc": format_args!("{:.2}%", 100.0 * ratio(f.used, f.peak)),
        "used_memory_overhead": f.overhead(),
        "used_memory_startup": f.startup,
        "used_memory_dataset": f.dataset(),
        "used_memory_dataset_perc": format_args!("{:.2}%", f.dataset_percentage()),
        "allocator_allocated": a.allocated,
        "allocator_active": a.active,
        "allocator_resident": a.resident,
        "total_system_memory": total,
        "total_system_memory_human": human(total),
        "used_memory_lua": vm_evals,
        "used_memory_vm_eval": vm_evals,
        "used_memory_lua_human": human(vm_evals),
        "used_memory_scripts_eval": cache,
        "number_of_cached_scripts": scripts.cached(),
        "number_of_functions": scripts.functions.functions(),
        "number_of_libraries": scripts.functions.libraries().len(),
        "used_memory_vm_functions": vm_functions,
        "used_memory_vm_total": vm_evals + vm_functions,
        "used_memory_vm_total_human": human(vm_evals + vm_functions),
        "used_memory_functions": functions,
        "used_memory_scripts": cache + functions,
        "used_memory_scripts_human": human(cache + functions),
        "maxmemory": limit,
        "maxmemory_human": human(limit),
        "maxmemory_policy": engine::config::values::OptionValue::show(&e.config.maxmemory_policy),
        "allocator_frag_ratio": format_args!("{:.2}", ratio(a.active, a.allocated)),
        "allocator_frag_bytes": more(a.active, a.allocated),
        "allocator_rss_ratio": format_args!("{:.2}", ratio(a.resident, a.active)),
        "allocator_rss_bytes": more(a.resident, a.active),
        "rss_overhead_ratio": format_args!("{:.2}", ratio(f.resident, a.resident)),
        "rss_overhead_bytes": more(f.resident, a.resident),
        "mem_fragmentation_ratio": format_args!("{:.2}", ratio(f.resident, f.used)),
        "mem_fragmentation_bytes": more(f.resident, f.used),
        "mem_not_counted_for_evict": e.uncounted_bytes,
        "mem_replication_backlog": f.backlog,
        "mem_total_replication_buffers": services.node.log().memory_bytes(),
        "mem_clients_slaves": f.replicas,
        "mem_clients_normal": f.clients,
        "mem_cluster_links": 0,
        "mem_aof_buffer": 0,
        "mem_allocator": "jemalloc",
        "active_defrag_running": services.defragmenter.percent(),
        "lazyfree_pending_objects": services.saving.freed.as_ref().map_or(0, |c| c.pending()),
        "lazyfreed_objects": services.saving.freed.as_ref().map_or(0, |c| c.freed()),
    );
}

fn persistence(services: &mut Services, e: &mut Engine, text: &mut String) {
    let (saving, aof) = (&services.saving, &services.appending.aof);
    let now_ms = e.steady_ms;
    // A missing base counts as being written from the moment that it is wanted, unless something delays it.
    let is_rewriting =
        aof.is_rewriting() || aof.lacks_base() && aof.stats().failed_rewrites == 0 && !services.awaits_data();
    fields!(text,
        "loading": u8::from(services.is_loading()),
        "async_loading": u8::from(services.receiving() == Some(repl::OldData::Served)),
        "current_cow_peak": 0,
        "current_cow_size": 0,
        "current_cow_size_age": 0,
        "current_fork_perc": "0.00",
        "current_save_keys_processed": 0,
        "current_save_keys_total": 0,
        "rdb_changes_since_last_save": e.stats.dirty,
        "rdb_bgsave_in_progress": u8::from(saving.running_since_ms.is_some() || services.node.replicas().is_writing()),
        "rdb_last_save_time": saving.last_save_s,
        "rdb_last_bgsave_status": if saving.last_failed { "err" } else { "ok" },
        "rdb_last_bgsave_time_sec": saving.last_took_s,
        "rdb_current_bgsave_time_sec": saving.running_since_ms.map_or(-1, |since| (now_ms - since) / 1000),
        "rdb_saves": saving.saves,
        "rdb_last_cow_size": 0,
        "rdb_last_load_keys_expired": e.stats.load_expired_keys,
        "rdb_last_load_keys_loaded": e.stats.loaded_keys,
        "aof_enabled": u8::from(e.config.appendonly),
        "aof_rewrite_in_progress": u8::from(is_rewriting),
        "aof_rewrite_scheduled": u8::from(aof.lacks_base() && !is_rewriting),
        "aof_last_rewrite_time_sec": aof.stats().last_rewrite_ms.map_or(-1, |ms| ms / 1000),
        "aof_current_rewrite_time_sec": aof.rewriting_since_ms().map_or(-1, |since| (now_ms - since) / 1000),
        "aof_last_bgrewrite_status": if aof.stats().failed_rewrites > 0 { "err" } else { "ok" },
        "aof_rewrites": aof.stats().rewrites,
        "aof_rewrites_consecutive_failures": aof.stats().failed_rewrites,
        "aof_last_write_status": if aof.failure().is_some() { "err" } else { "ok" },
        "aof_last_cow_size": 0,
        "module_fork_in_progress": 0,
        "module_fork_last_cow_size": 0,
    );
    if e.config.appendonly {
        fields!(text,
            "aof_current_size": aof.size(),
            "aof_base_size": aof.stats().base_bytes,
            "aof_pending_rewrite": u8::from(aof.lacks_base() && !is_rewriting),
            "aof_buffer_length": aof.unwritten_bytes(),
            "aof_pending_bio_fsync": u8::from(aof.is_busy()),
            "aof_delayed_fsync": aof.stats().delayed_fsyncs,
        );
    }
    if let Some(since_ms) = services.loading_since_ms {
        let (loaded, total) = services.load_progress.bytes();
        let elapsed_s = (e.store.now_ms - since_ms) as f64 / 1000.0;
        fields!(text,
            "loading_start_time": since_ms / 1000,
            "loading_total_bytes": total,
            "loading_loaded_bytes": loaded,
            "loading_loaded_perc": format_args!("{:.2}", loaded as f64 * 100.0 / total.max(1) as f64),
            "loading_eta_seconds": if loaded == 0 { 1 } else { (elapsed_s * (total - loaded) as f64 / loaded as f64) as u64 },
        );
    }
    if e.config.appendonly {
        fields!(text,
            "aof_fsyncs": aof.stats().fsyncs,
            "aof_last_fsync_usec": services.appending.last_sync_ns.map_or(-1, |ns| ns as i64 / 1000),
            "aof_fsynced_offset": aof.synced_offset().map_or(-1, |offset| offset as i64),
            "aof_loaded_without_position": u8::from(services.facts.has_unplaced_start),
        );
        if let Some(error) = aof.failure() {
            fields!(text, "aof_last_write_error": error.to_string().replace(['\r', '\n'], " "),);
        }
    }
}

fn stats(services: &mut Services, e: &mut Engine, text: &mut String) {
    let (s, moves) = (&e.stats, services.defragmenter.moves());
    let store = &e.store.stats;
    let over_memory_ms = s.over_memory_ms(e.steady_ms);
    fields!(text,
        "total_connections_received": s.connections,
        "total_commands_processed": s.commands_total,
        "instantaneous_ops_per_sec": s.rates.per_second(0),
        "total_net_input_bytes": s.net_in + s.repl_in,
        "total_net_output_bytes": s.net_out + s.repl_out,
        "total_net_repl_input_bytes": s.repl_in,
        "total_net_repl_output_bytes": s.repl_out,
        "instantaneous_input_kbps": format_args!("{:.2}", s.rates.per_second(1) as f64 / 1024.0),
        "instantaneous_output_kbps": format_args!("{:.2}", s.rates.per_second(2) as f64 / 1024.0),
        "instantaneous_input_repl_kbps": format_args!("{:.2}", s.rates.per_second(3) as f64 / 1024.0),
        "instantaneous_output_repl_kbps": format_args!("{:.2}", s.rates.per_second(4) as f64 / 1024.0),
        "rejected_connections": s.refused_connections,
        "sync_full": s.full_syncs,
        "sync_partial_ok": s.partial_syncs,
        "sync_partial_err": s.partial_sync_refusals,
        "expired_subkeys": store.expired_fields,
        "expired_keys": store.expired,
        "evicted_scripts": e.scripts.evicted,
        "expired_stale_perc": format_args!("{:.2}", store.expired_stale_percent),
        "expired_time_cap_reached_count": store.expire_cap_reached,
        "expire_cycle_cpu_milliseconds": store.expire_ns / 1_000_000,
        "evicted_keys": store.evicted,
        "evicted_clients": s.evicted_clients,
        "total_eviction_exceeded_time": over_memory_ms[1],
        "current_eviction_exceeded_time": over_memory_ms[0],
        "keyspace_hits": store.hits,
        "keyspace_misses": store.misses,
        "pubsub_channels": e.pubsub.channels.len(),
        "pubsub_patterns": e.pubsub.patterns.len(),
        "pubsubshard_channels": e.pubsub.shard.len(),
        "latest_fork_usec": services.saving.snapshot_us,
        "total_forks": 0,
        "migrate_cached_sockets": services.targets.len(),
        "slave_expires_tracked_keys": e.store.own_expiring.values().map(keyspace::Db::len).sum::<usize>(),
        "active_defrag_hits": moves.parts,
        "active_defrag_misses": moves.skipped_parts,
        "active_defrag_key_hits": moves.keys,
        "active_defrag_key_misses": moves.skipped_keys,
        "total_active_defrag_time": services.defragmenter.total_ms(e.steady_ms),
        "current_active_defrag_time": services.defragmenter.current_ms(e.steady_ms),
        "tracking_total_keys": e.store.tracking.keys(),
        "tracking_total_items": e.store.tracking.items,
        "tracking_total_prefixes": e.store.tracking.prefixes(),
        "unexpected_error_replies": s.unexpected_errors,
        "total_error_replies": s.errors_total,
        "dump_payload_sanitizations": 0,
        "total_reads_processed": s.reads,
        "total_writes_processed": s.writes,
        "io_threaded_reads_processed": 0,
        "io_threaded_writes_processed": 0,
        "reply_buffer_shrinks": 0,
        "reply_buffer_expands": 0,
        "client_query_buffer_limit_disconnections": s.query_limit_closes,
        "client_output_buffer_limit_disconnections": s.output_limit_closes,
        "eventloop_cycles": s.rounds.count,
        "eventloop_duration_sum": s.rounds.nanos / 1000,
        "eventloop_duration_cmd_sum": s.rounds.command_ns / 1000,
        "instantaneous_eventloop_cycles_per_sec": s.rates.per_second(5),
        "instantaneous_eventloop_duration_usec": s.rates.per_second(6) / 1000 / s.rates.per_second(5).max(1),
        "acl_access_denied_auth": e.acl.log.count(Reason::Auth),
        "acl_access_denied_cmd": e.acl.log.count(Reason::Command),
        "acl_access_denied_key": e.acl.log.count(Reason::Key),
        "acl_access_denied_channel": e.acl.log.count(Reason::Channel),
    );
}

fn replication(services: &mut Services, e: &mut Engine, text: &mut String) {
    services.take_effects(e);
    let now_ms = e.steady_ms;
    fields!(text, "role": if services.node.is_replica() { "slave" } else { "master" });
    if let Some(link) = services.node.link() {
        let (host, port) = link.primary();
        // Sentinels promote who has most: an offset counts only with the data that it stands for.
        let has_data = services.node.lineage().position().is_some();
        let end = if has_data { services.node.offset() } else { 0 };
        fields!(text,
            "master_host": host,
            "master_port": port,
            "master_link_status": if link.is_up() { "up" } else { "down" },
            "master_last_io_seconds_ago": if link.is_up() { (now_ms - link.heard_ms()) / 1000 } else { -1 },
            "master_sync_in_progress": u8::from(link.receiving().is_some()),
            "slave_read_repl_offset": end + services.node.lineage().transaction_len() as u64 + services.wire.unapplied_bytes(e),
            "slave_repl_offset": end,
        );
        if let Some(arrival) = services.wire.arrival() {
            let (total, read) = (arrival.total_bytes(), arrival.bytes() as i64);
            let percent = if total == 0 { 0.0 } else { 100.0 * read as f64 / total as f64 };
            fields!(text,
                "master_sync_total_bytes": total,
                "master_sync_read_bytes": read,
                "master_sync_left_bytes": total - read,
                "master_sync_perc": format_args!("{percent:.2}"),
                "master_sync_last_io_seconds_ago": (now_ms - arrival.heard_ms()).max(0) / 1000,
            );
        }
        if !link.is_up() {
            let down_s = link.down_since_ms().map_or(-1, |since_ms| (now_ms - since_ms) / 1000);
            fields!(text, "master_link_down_since_seconds": down_s);
        }
        fields!(text,
            "slave_priority": e.config.replica_priority.get(),
            "slave_read_only": u8::from(e.config.replica_read_only),
            "replica_announced": u8::from(e.config.replica_announced),
        );
    }
    let replicas = services.node.replicas();
    fields!(text, "connected_slaves": replicas.len());
    if e.config.min_replicas_to_write.get() > 0 {
        fields!(text, "min_slaves_good_slaves": replicas.good(now_ms, e.config.min_replicas_max_lag.get()));
    }
    for (i, (id, replica)) in replicas.iter().enumerate() {
        let (ip, port) = replicas.contact(id).map_or(("", 0), |contact| (contact.ip(), contact.port));
        let lag = if replica.is_online() { (now_ms - replica.acknowledged_ms()) / 1000 } else { 0 };
        let _ = write!(
            text,
            "slave{i}:ip={ip},port={port},state={},offset={},lag={lag},lag_ms={},offset_lag={}\r\n",
            replica.state_name(),
            replica.acknowledged(),
            if replica.is_online() { replica.lag_ms(now_ms) } else { 0 },
            services.node.offset().saturating_sub(replica.acknowledged())
        );
    }
    let backlog = services.node.lineage().has_backlog();
    let first = if backlog { services.node.log().first() + 1 } else { 0 };
    fields!(text,
        "master_failover_state": services.node.failover_stage().name(),
        "master_replid": services.node.history().id,
        "master_replid2": services.node.history().second_id,
        "master_repl_offset": services.node.offset(),
        "second_repl_offset": services.node.history().second_offset,
        "repl_backlog_active": u8::from(backlog),
        "repl_backlog_size": services.node.settings().backlog_bytes,
        "repl_backlog_first_byte_offset": first,
        "repl_backlog_histlen": if backlog { services.node.log().len() } else { 0 },
        // Valkey counts those between the two connections of its own way of syncing here; nobody takes that way.
        "replicas_waiting_psync": 0,
        "repl_log_spilled_bytes": super::super::spill::Spill::bytes(services.node.log()),
        "repl_backpressure_ms": services.node.replicas().backpressure_ms(),
    );
    if let Some(ms) = services.node.started_as_primary_ms_ago(now_ms) {
        fields!(text, "started_as_primary_ms_ago": ms);
    }
    if let Some(link) = services.node.link() {
        let period_ms = services.node.settings().heartbeat_s.saturating_mul(1000);
        fields!(text, "master_lag_ms": link.data_age_ms(now_ms, period_ms).unwrap_or(-1));
    }
    if let Some(sync) = services.wire.last_sync.as_ref().filter(|_| services.node.is_replica()) {
        fields!(text,
            "master_sync_last_reason": sync.reason,
            "master_sync_last_way": sync.way,
            "master_sync_last_duration_ms": sync.took_ms,
            "master_sync_last_bytes": sync.bytes,
            "master_sync_last_keys_per_sec": sync.keys * 1000 / sync.took_ms.max(1) as u64,
        );
    }
}

/// Seconds that a process or thread has spent: in user space and in the kernel, and what its ended children have spent in each.
fn cpu_seconds(stat_file: &str) -> [f64; 4] {
    let stat = crate::disk::read_text(stat_file).unwrap_or_default();
    // The fields after the command's name, which may hold spaces; the times are in hundredths of a second, as the kernel
    // fixes them for user space.
    let mut fields = stat.rsplit(") ").next().unwrap_or("").split(' ').skip(11);
    [(); 4].map(|()| fields.next().and_then(|f| f.parse::<f64>().ok()).unwrap_or(0.0) / 100.0)
}

fn cpu(_: &mut Services, _: &mut Engine, text: &mut String) {
    let [user, sys, children_user, children_sys] = cpu_seconds("/proc/self/stat");
    // Commands run on the main thread, and INFO is one.
    let [main_user, main_sys, ..] = cpu_seconds("/proc/thread-self/stat");
    fields!(text,
        "used_cpu_sys": format_args!("{sys:.6}"),
        "used_cpu_user": format_args!("{user:.6}"),
        "used_cpu_sys_children": format_args!("{children_sys:.6}"),
        "used_cpu_user_children": format_args!("{children_user:.6}"),
        "used_cpu_sys_main_thread": format_args!("{main_sys:.6}"),
        "used_cpu_user_main_thread": format_args!("{main_user:.6}"),
    );
}

/// Modules that are loaded; there is nothing that could load one.
fn modules(_: &mut Services, _: &mut Engine, _: &mut String) {}

fn debug(services: &mut Services, e: &mut Engine, text: &mut String) {
    let rounds = &e.stats.rounds;
    fields!(text,
        "eventloop_duration_aof_sum": services.appending.loop_ns / 1000,
        "eventloop_duration_cron_sum": rounds.timer_ns / 1000,
        "eventloop_duration_max": rounds.longest_ns / 1000,
        "eventloop_cmd_per_cycle_max": rounds.commands_max,
    );
}

fn errorstats(_: &mut Services, e: &mut Engine, text: &mut String) {
    for (code, count) in &e.stats.errors {
        let _ = write!(text, "errorstat_{}:count={count}\r\n", String::from_utf8_lossy(code));
    }
}

fn cluster(_: &mut Services, _: &mut Engine, text: &mut String) {
    fields!(text, "cluster_enabled": 0);
}

fn keyspace_section(_: &mut Services, e: &mut Engine, text: &mut String) {
    let now_ms = e.store.now_ms;
    for (i, db) in e.store.keyspace.iter().enumerate() {
        if !db.is_empty() {
            let rng = &mut e.rng;
            let ttl = db.avg_ttl(now_ms, || rng.next_u64());
            let (keys, expires, hashes) = (db.len(), db.expires_len(), db.expiring_hashes());
            let _ = write!(text, "db{i}:keys={keys},expires={expires},avg_ttl={ttl},subexpiry={hashes}\r\n");
        }
    }
}

fn commandstats(_: &mut Services, e: &mut Engine, text: &mut String) {
    for command in e.table.iter_all() {
        let s = &e.stats.commands[usize::from(command.index)];
        if s.calls == 0 && s.rejected == 0 && s.failed == 0 {
            continue;
        }
        let usec = s.nanos / 1000;
        let per_call = if s.calls == 0 { 0.0 } else { s.nanos as f64 / 1000.0 / s.calls as f64 };
        let _ = write!(
            text,
            "cmdstat_{}:calls={},usec={usec},usec_per_call={per_call:.2},rejected_calls={},failed_calls={}\r\n",
            command.spec.name, s.calls, s.rejected, s.failed
        );
    }
}

fn latencystats(_: &mut Services, e: &mut Engine, text: &mut String) {
    for command in e.table.iter_all() {
        let s = &e.stats.commands[usize::from(command.index)];
        if s.calls == 0 || s.histogram.is_none() {
            continue;
        }
        let parts: Vec<String> = e
            .config
            .latency_tracking_info_percentiles
            .0
            .iter()
            .map(|p| format!("p{p}={:.3}", s.percentile_ns(*p) as f64 / 1000.0))
            .collect();
        let _ = write!(text, "latency_percentiles_usec_{}:{}\r\n", command.spec.name, parts.join(","));
    }
}
