//! Metrics of the process, its clients, options and certificates.

use super::{Labels, RECORD_ID, Snapshot, Source, Value, rows};
use crate::os::clock;
use engine::REDIS_VERSION;
use options::values::{OptionValue, OutputLimits};

const INSTANCE: Labels = &[
    ("role", "_role"),
    ("redis_version", "redis_version"),
    ("redis_build_id", "redis_build_id"),
    ("redis_mode", "redis_mode"),
    ("os", "os"),
    ("maxmemory_policy", "maxmemory_policy"),
    ("tcp_port", "tcp_port"),
    ("run_id", "run_id"),
    ("process_id", "process_id"),
    ("master_replid", "master_replid"),
];
const BUILD: Labels = &[("version", "rekindle_version"), ("io_backend", "multiplexing_api")];
const CERTIFICATE: Labels = &[("certificate", RECORD_ID)];
const LIMIT: Labels = &[("class", RECORD_ID), ("limit", "_limit")];

pub(super) fn server(Source { services, e, process, .. }: Source, out: &mut Snapshot) {
    let uptime_s = (e.core.steady_ms() - services.facts.started_ms) / 1000;
    rows!(out,
        "redis_version" => REDIS_VERSION;
        "redis_git_sha1" => "00000000";
        "redis_git_dirty" => 0;
        "redis_build_id" => "0";
        "redis_mode" => services.mode.name();
        "server_name" => "rekindle";
        "rekindle_version" => env!("CARGO_PKG_VERSION");
    );
    if crate::os::log::is_named_valkey() {
        rows!(out,
            "valkey_version" => base::VALKEY_VERSION;
            "server_mode" => services.mode.name();
        );
    }
    rows!(out,
        "os" => (*process.system).clone();
        "arch_bits" => 64;
        "monotonic_clock" => "POSIX clock_gettime";
        "multiplexing_api" => services.facts.backend;
        "atomicvar_api" => "rust-atomics";
        "gcc_version" => "0.0.0";
        "process_id" => std::process::id(),
            Gauge "redis_process_id": "The id of the process.";
        "process_supervised" => OptionValue::show(&crate::os::process::supervisor(e.config()));
        "run_id" => services.facts.run_id.clone();
        "group_name" => e.config().group_name.to_string();
        "availability_zone" => e.config().zone();
        "tcp_port" => e.config().any_port();
        "server_time_usec" => clock::unix_us();
        "uptime_in_seconds" => uptime_s,
            Gauge "redis_uptime_in_seconds": "Seconds since the server started.";
        "uptime_in_days" => uptime_s / 86400;
        "hz" => e.config().hz.get(),
            Gauge "redis_hz": "The option hz.";
        "configured_hz" => e.config().hz.get(),
            Gauge "redis_configured_hz": "The option hz, as it was set.";
        "lru_clock" => (e.store().now_ms / 1000) & 0xFF_FFFF;
        "executable" => services.facts.executable.clone();
        "config_file" => e.config().file.clone().unwrap_or_default();
        "io_threads_active" => u8::from(e.config().io_thread_count() > 0),
            Gauge "redis_io_threads_active": "1 if I/O threads serve the clients.";
    );
    let is_migrating = e.config().migration_lock == options::values::MigrationLock::Yes;
    if e.config().group.is_set() || is_migrating {
        rows!(out, "group_migration_lock" => is_migrating;);
    }
    if e.config().migration_lock == options::values::MigrationLock::Restore {
        rows!(out, "restore_unfinished" => true;);
    }
    if let Some(deadline_ms) = services.membership.stop_deadline_ms() {
        rows!(out, "shutdown_in_milliseconds" => (deadline_ms - e.core.steady_ms()).max(0););
    }
    let of_port = |name, port: i64| (port > 0).then_some((name, &e.config().bind.0[..], Some(port)));
    let socket = [e.config().unixsocket.get().to_owned()];
    let listeners = [
        of_port("tcp", e.config().port.get()),
        (!socket[0].is_empty()).then_some(("unix", &socket[..], None)),
        of_port("tls", e.config().tls_port.get()),
    ];
    for (i, (name, binds, port)) in listeners.into_iter().flatten().enumerate() {
        out.record("listener", i, |out| {
            rows!(out, "name" => name;);
            for bind in binds {
                rows!(out, "bind" => bind.clone(););
            }
            if let Some(port) = port {
                rows!(out, "port" => port;);
            }
        });
    }
    rows!(out,
        "_" => 1,
            Gauge "redis_up": "Always 1. For a server that is down, Prometheus sets the series up to 0.";
        "_" => 1,
            Gauge "redis_instance_info" by INSTANCE: "Always 1; the labels describe the server.";
        "_" => (e.store().now_ms - (e.core.steady_ms() - services.facts.started_ms)) / 1000,
            Gauge "redis_start_time_seconds": "Unix time at which the server started.";
        "_" => 1,
            Gauge "rekindle_build_info" by BUILD: "Always 1; the labels describe the program.";
        "_" => services.readiness(e).is_ok(),
            Gauge "rekindle_ready": "1 if /readyz answers 200.";
    );
}

pub(super) fn clients(source: Source, out: &mut Snapshot) {
    let (e, census) = (source.e, source.census());
    rows!(out,
        "connected_clients" => census.connected,
            Gauge "redis_connected_clients": "Connected clients, without replicas.";
        "cluster_connections" => source.services.mode.cluster().map_or(0, |driver| driver.links().len()),
            Gauge "redis_cluster_connections": "Connections of the cluster bus.";
        "maxclients" => e.config().maxclients.get(),
            Gauge "redis_max_clients": "The most clients that may connect.";
        "client_budget_bytes" => or_zero(e.clients().budget().limit()),
            Gauge "rekindle_client_budget_bytes": "The most bytes that may wait in the buffers of all clients.";
        "client_waiting_bytes" => e.clients().budget().sum().bytes(e.store().meter.only_lent()) + source.services.relay.waiting_bytes(),
            Gauge "rekindle_client_waiting_bytes": "The bytes of requests and replies that wait in those buffers.";
        "request_bytes_max" => or_zero(e.config().request_bytes_max()),
            Gauge "rekindle_request_max_bytes": "The longest request that a client may send, or 0 for no limit.";
        "client_recent_max_input_buffer" => census.input_max,
            Gauge "redis_client_recent_max_input_buffer_bytes": "The largest input buffer of a client.";
        "client_recent_max_output_buffer" => census.output_max,
            Gauge "redis_client_recent_max_output_buffer_bytes": "The largest output buffer of a client.";
        "blocked_clients" => e.blocking().len() + census.postponed,
            Gauge "redis_blocked_clients": "Clients that wait in a blocking command or a pause.";
        "big_read_clients" => e.clients().awaiting_workers(),
            Gauge "rekindle_big_read_clients": "Clients whose big read runs on a worker, or waits for one.";
        "tracking_clients" => e.store().tracking.clients,
            Gauge "redis_tracking_clients": "Clients with CLIENT TRACKING on.";
        "pubsub_clients" => census.subscribed,
            Gauge "redis_pubsub_clients": "Clients with subscriptions.";
        "watching_clients" => census.watching,
            Gauge "redis_watching_clients": "Clients that watch keys.";
        "clients_in_timeout_table" => e.blocking().with_deadline(),
            Gauge "redis_clients_in_timeout_table": "Blocked clients with a timeout.";
        "total_watched_keys" => e.store().watched_keys(),
            Gauge "redis_total_watched_keys": "Keys that clients watch.";
        "total_blocking_keys" => e.store().awaited_keys(),
            Gauge "redis_total_blocking_keys": "Keys that clients are blocked on.";
        "total_blocking_keys_on_nokey" => e.store().keys_awaited_for_changes(),
            Gauge "redis_total_blocking_keys_on_nokey": "Keys whose deletion unblocks a client.";
    );
    if e.config().relays_clients() {
        let counts = source.services.relay.core().counts();
        rows!(out,
            "relayed_clients" => counts.sessions,
                Gauge "rekindle_relayed_clients": "Clients that this process relays, or holds until there is a primary.";
            "relay_waiting_clients" => counts.waiting,
                Gauge "rekindle_relay_waiting_clients": "Those of them that wait for a primary.";
            "relay_moved_clients" => counts.moved,
                Counter "rekindle_relay_moved_clients_total": "Relayed clients that were taken to a new primary.";
            "relay_cut_clients" => counts.cut,
                Counter "rekindle_relay_cut_clients_total": "Clients that the relay closed because they could not continue.";
            "relay_timed_out_clients" => counts.timed_out,
                Counter "rekindle_relay_timed_out_clients_total": "Clients that were closed because no primary was found in time.";
        );
        losses(counts, out);
        if e.config().kind().runs_requests() {
            rows!(out,
                "data_deviation" => engine::store::deviation::text(e.store().deviation.number());
            );
            local_reads(source.services.relay.core().read_counts(), out);
        }
    }
    if source.services.membership.group().is_some() {
        rows!(out,
            "relay_failed_watches" => e.sessions().failed_watches,
                Counter "rekindle_relay_failed_watches_total": "Clients that have moved to this server with watched keys that it could not prove unchanged.";
        );
        super::proxy::on_member(source, out);
        super::logins::on_member(source, out);
    }
}

/// What has become of the clients that have lost their primary.
fn losses(counts: relay::Counts, out: &mut Snapshot) {
    const REASON: Labels = &[("reason", RECORD_ID)];
    rows!(out,
        "relay_continued_clients" => counts.continued,
            Counter "rekindle_relay_continued_clients_total": "Clients that have kept their connections although their primary was lost with an unanswered write.";
        "relay_left_in_doubt_clients" => counts.left_in_doubt,
            Counter "rekindle_relay_left_in_doubt_clients_total": "Clients that have stopped waiting for a write that may have run. Their timeout is too short.";
    );
    for (closure, count) in relay::Closure::ALL.into_iter().zip(counts.closed) {
        out.record("relay_closed_", closure.word(), |out| {
            rows!(out,
                "clients" => count,
                    Counter "rekindle_relay_closed_clients_total" by REASON: "Clients that have lost their primary, and were closed.";
            );
        });
    }
}

fn local_reads(counts: relay::ReadCounts, out: &mut Snapshot) {
    const REASON: Labels = &[("reason", RECORD_ID)];
    rows!(out,
        "local_reads" => counts.local,
            Counter "rekindle_local_reads_total": "Reads of primary-port that this replica has answered from its own data.";
        "relayed_reads" => counts.relayed.iter().sum::<u64>();
        "local_read_questions" => counts.questions,
            Counter "rekindle_local_read_questions_total": "How often this replica has asked the primary for its offset.";
        "local_read_untold_accesses" => counts.untold_accesses,
            Counter "rekindle_local_read_untold_accesses_total": "Accesses to keys that the primary was not told of, because a batch was full.";
    );
    for (reason, count) in relay::Reason::ALL.into_iter().zip(counts.relayed) {
        out.record("relayed_reads_", reason.word(), |out| {
            rows!(out,
                "reads" => count,
                    Counter "rekindle_relayed_reads_total" by REASON: "Reads that were relayed although primary-port-reads is local.";
            );
        });
    }
}

pub(super) fn cpu(Source { process, .. }: Source, out: &mut Snapshot) {
    let [[user, sys, children_user, children_sys], [main_user, main_sys, ..]] = *process.cpu;
    rows!(out,
        "used_cpu_sys" => Value::Fixed(sys, 6),
            Counter "redis_cpu_sys_seconds_total": "CPU time in the kernel.";
        "used_cpu_user" => Value::Fixed(user, 6),
            Counter "redis_cpu_user_seconds_total": "CPU time in user space.";
        "used_cpu_sys_children" => Value::Fixed(children_sys, 6),
            Counter "redis_cpu_sys_children_seconds_total": "CPU time of ended child processes in the kernel.";
        "used_cpu_user_children" => Value::Fixed(children_user, 6),
            Counter "redis_cpu_user_children_seconds_total": "CPU time of ended child processes in user space.";
        "used_cpu_sys_main_thread" => Value::Fixed(main_sys, 6),
            Counter "redis_cpu_sys_main_thread_seconds_total": "CPU time of the event loop in the kernel.";
        "used_cpu_user_main_thread" => Value::Fixed(main_user, 6),
            Counter "redis_cpu_user_main_thread_seconds_total": "CPU time of the event loop in user space.";
    );
}

/// The certificates in use, with the fields of Valkey 9.1 and their lifetimes.
pub(super) fn tls(Source { services, e, .. }: Source, out: &mut Snapshot) {
    for (what, certificate) in services.encryption.certificates() {
        let left_s = (certificate.expires_s - e.store().now_ms / 1000).max(0);
        out.record("tls_", format!("{what}_cert_serial"), |out| {
            rows!(out, "" => certificate.serial.clone(););
        });
        out.record("tls_", format!("{what}_cert_expires_in_seconds"), |out| {
            rows!(out, "" => left_s;);
        });
        out.record("tls_", format!("{what}_cert_lifetime_seconds"), |out| {
            rows!(out, "" => certificate.lifetime_s;);
        });
        out.record("", *what, |out| {
            rows!(out,
                "_" => certificate.lifetime_s,
                    Gauge "rekindle_certificate_lifetime_seconds" by CERTIFICATE: "Time from the beginning of a certificate's validity to its end.";
                "_" => certificate.expires_s,
                    Gauge "rekindle_certificate_expiry_timestamp_seconds" by CERTIFICATE: "Unix time at which a certificate expires.";
            );
        });
    }
    if let Some(error) = services.encryption.files_error() {
        rows!(out,
            "tls_files_error" => error.replace(['\r', '\n'], " ");
            "_" => true,
                Gauge "rekindle_tls_files_unusable": "1 while the certificate files cannot be used. Otherwise the series is absent.";
        );
    }
}

/// What the exporter takes from `CONFIG GET`.
pub(super) fn config(Source { e, .. }: Source, out: &mut Snapshot) {
    rows!(out,
        "_" => e.config().maxclients.get(),
            Gauge "redis_config_maxclients": "The option maxclients.";
        "_" => e.config().maxmemory.get(),
            Gauge "redis_config_maxmemory": "The option maxmemory.";
        "_" => e.config().io_threads.get(),
            Gauge "redis_config_io_threads": "The option io-threads.";
        "_" => e.config().repl_backlog_size.get(),
            Gauge "redis_config_repl_backlog_size": "The option repl-backlog-size.";
    );
    for (class, limit) in OutputLimits::CLASSES.into_iter().zip(e.config().client_output_buffer_limit.0) {
        for (name, bytes, seconds) in
            [("hard", limit.hard_bytes, None), ("soft", limit.soft_bytes, Some(limit.soft_seconds))]
        {
            out.record("", class, |out| {
                rows!(out,
                    "_limit" => name;
                    "_" => bytes,
                        Gauge "redis_config_client_output_buffer_limit_bytes" by LIMIT: "The limit on unread output; 0 for none.";
                    "_" => seconds,
                        Gauge "redis_config_client_output_buffer_limit_overcome_seconds" by LIMIT: "How long a client may exceed the limit.";
                );
            });
        }
    }
}

/// A limit as `INFO` shows it, where 0 stands for none.
fn or_zero(limit: usize) -> usize {
    if limit == usize::MAX { 0 } else { limit }
}
