//! Metrics of replication, on both sides.
//!
//! Helm charts search this section with `grep role` and `grep master_link_status`, so no other field may contain these words. Operators
//! take the fields of `slaveN` by position.

use super::{Labels, RECORD_ID, Snapshot, Source, Value, quorum, rows, sharing};
use crate::drivers::replication::link::SyncReason;
use crate::drivers::replication::spill::Spill;
use engine::rdb::Purpose;
use member::quorum::State;

const PRIMARY: Labels = &[("master_host", "master_host"), ("master_port", "master_port")];
const LINK: Labels = &[PRIMARY[0], PRIMARY[1], ("read_only", "slave_read_only")];
const REPLICA: Labels = &[("slave_ip", "ip"), ("slave_port", "port")];
const REPLICA_STATE: Labels = &[REPLICA[0], REPLICA[1], ("slave_state", "state")];
const SYNC: Labels = &[("reason", "master_sync_last_reason"), ("way", "master_sync_last_way")];
const REASON: Labels = &[("reason", RECORD_ID)];

/// Whether a member follows nobody only because it is loading its files, or looking for its group. Alerts must not
/// count it as a primary. `INFO` cannot call it a replica, because clients then expect the address of its primary.
fn awaits_role(Source { services, e, .. }: Source, state: State) -> bool {
    match state {
        State::Off | State::Leading | State::Closing => false,
        State::Joining | State::Following | State::Candidate => true,
        State::Founding => services.membership.is_starting() || e.config().group.is_set(),
        State::NoQuorum => services.membership.is_starting(),
    }
}

pub(super) fn replication(source @ Source { services, e, .. }: Source, out: &mut Snapshot) {
    let now_ms = e.core.steady_ms();
    let group = quorum::report(source);
    let report = services.membership.replication_report(now_ms);
    let is_replica = services.membership.is_replica();
    rows!(out,
        "role" => if is_replica { "slave" } else { "master" };
        "_role" => if is_replica || awaits_role(source, group.state) { "slave" } else { "master" };
    );
    if let Some(link) = services.membership.link() {
        let (host, port) = link.primary();
        // Sentinels promote the replica with the highest offset, so an offset is reported only if its data is present.
        let has_data = services.membership.position().is_some();
        let end = if has_data { services.membership.offset() } else { 0 };
        rows!(out,
            "master_host" => host.to_owned();
            "master_port" => *port;
            "master_link_status" => Value::Status(link.is_up(), &["up", "down"]),
                Gauge "redis_master_link_up" by PRIMARY: "1 while the link to the primary is up.";
            "master_last_io_seconds_ago" => if link.is_up() { (now_ms - link.heard_ms()) / 1000 } else { -1 },
                Gauge "redis_master_last_io_seconds_ago" by PRIMARY: "Time since the primary last sent something; -1 while the link is down.";
            "master_sync_in_progress" => link.receiving().is_some(),
                Gauge "redis_master_sync_in_progress" by PRIMARY: "1 while a full sync is being received.";
            "slave_read_repl_offset" => end + report.transaction_bytes + services.membership.unapplied_bytes(e);
            "slave_repl_offset" => end,
                Gauge "redis_slave_repl_offset" by PRIMARY: "The offset that this replica has applied.";
        );
        if let Some(arrival) = services.replication.link.arrival() {
            let (total, read) = (arrival.total_bytes(), arrival.bytes() as i64);
            let percent = if total == 0 { 0.0 } else { 100.0 * read as f64 / total as f64 };
            rows!(out,
                "master_sync_total_bytes" => total;
                "master_sync_read_bytes" => read;
                "master_sync_left_bytes" => total - read;
                "master_sync_perc" => Value::Fixed(percent, 2);
                "master_sync_last_io_seconds_ago" => (now_ms - arrival.heard_ms()).max(0) / 1000;
            );
            if let Some(pass) = arrival.reading.pass() {
                let purpose = match pass.purpose {
                    Purpose::Check => "check",
                    Purpose::Load => "load",
                };
                rows!(out,
                    "master_sync_pass" => purpose;
                    "master_sync_pass_ms" => pass.elapsed.as_millis() as u64;
                    "master_sync_read_keys" => pass.keys;
                    "master_sync_announced_keys" => pass.announced_keys;
                );
            }
        }
        if !link.is_up() {
            rows!(out, "master_link_down_since_seconds" => link.down_s(now_ms, report.is_watched););
        }
        // A replica that would refuse its promotion reports priority 0, because that is the only way to make Redis's sentinels skip it.
        let is_in_group = group.state != State::Off;
        let may_lead = if is_in_group { group.can_stand } else { !report.has_lost_data_to_sync };
        rows!(out,
            "slave_priority" => if may_lead { e.config().replica_priority.get() } else { 0 },
                Gauge "redis_slave_priority": "The priority for promotion: lowest first, 0 never.";
            "slave_read_only" => e.config().replica_read_only;
            "replica_announced" => e.config().replica_announced;
            "_" => 1,
                Gauge "redis_slave_info" by LINK: "Always 1 on a replica; the labels name its primary.";
        );
    }
    let replicas = services.membership.replicas();
    rows!(out,
        "connected_slaves" => replicas.len(),
            Gauge "redis_connected_slaves": "Connected replicas.";
    );
    if crate::config::member::min_replicas(e.config()) > 0 {
        rows!(out, "min_slaves_good_slaves" => replicas.good(now_ms, e.config().min_replicas_max_lag.get()););
    }
    let mut listed: Vec<_> = replicas.iter().collect();
    if out.is_for_prometheus() {
        // If two replicas announce one address, Prometheus gets only the first, which must be the one that lags.
        listed.sort_by_key(|(_, replica)| replica.acknowledged());
    }
    for (i, (id, replica)) in listed.into_iter().enumerate() {
        let (ip, port) = replicas.contact(id).map_or(("", 0), |contact| (contact.ip(), contact.port));
        let lag_s = if replica.is_online() { (now_ms - replica.acknowledged_ms()) / 1000 } else { 0 };
        out.record("slave", i, |out| {
            rows!(out,
                "ip" => ip.to_owned();
                "port" => port;
                "state" => replica.state_name();
                "offset" => replica.acknowledged(),
                    Gauge "redis_connected_slave_offset_bytes" by REPLICA_STATE: "The offset that a replica has acknowledged.";
                "lag" => lag_s,
                    Gauge "redis_connected_slave_lag_seconds" by REPLICA_STATE: "Whole seconds since a replica's last acknowledgement.";
                "lag_ms" => if replica.is_online() { replica.lag_ms(now_ms) } else { 0 },
                    Gauge "rekindle_replica_lag_milliseconds" by REPLICA: "Age of a replica's data.";
                "offset_lag" => services.membership.offset().saturating_sub(replica.acknowledged()),
                    Gauge "rekindle_replica_lag_bytes" by REPLICA: "Bytes that a replica has not acknowledged.";
                "link_bytes_per_sec" => replica.sent_bytes_per_s(),
                    Gauge "rekindle_replica_link_bytes_per_second" by REPLICA: "Rate at which a replica is sent its snapshot or the stream.";
            );
            if replicas.contact(id).is_some_and(|contact| contact.is_compressed) {
                rows!(out, "compression" => "zstd";);
            }
            // Shell scripts take what follows the last `lag=`, which would otherwise be the value of `offset_lag`.
            rows!(out, "lag" => lag_s;);
        });
    }
    let backlog = report.has_backlog;
    let first = if backlog { services.membership.log().first() + 1 } else { 0 };
    rows!(out,
        "master_failover_state" => services.membership.failover_stage().name();
        "master_replid" => services.membership.history().id.to_string();
        "master_replid2" => services.membership.history().second_id.to_string();
        "master_repl_offset" => services.membership.offset(),
            Gauge "redis_master_repl_offset": "The end of this server's replication log.";
        "second_repl_offset" => services.membership.history().second_offset,
            Gauge "redis_second_repl_offset": "The offset up to which the second replication id is valid.";
        "repl_backlog_active" => backlog,
            Gauge "redis_repl_backlog_is_active": "1 if there is a backlog.";
        "repl_backlog_size" => report.settings.backlog_bytes,
            Gauge "redis_replication_backlog_bytes": "The size that the backlog may reach.";
        "repl_backlog_first_byte_offset" => first,
            Gauge "redis_repl_backlog_first_byte_offset": "The offset at which the backlog begins.";
        "repl_backlog_histlen" => if backlog { services.membership.log().len() } else { 0 },
            Gauge "redis_repl_backlog_history_bytes": "Bytes in the backlog.";
        // Valkey counts replicas between the two connections of a dual-channel sync here. No replica syncs that way
        // with this server.
        "replicas_waiting_psync" => 0;
        "repl_log_spilled_bytes" => Spill::bytes(services.membership.log()),
            Gauge "rekindle_log_spilled_bytes": "Replication log kept on disk for slow replicas.";
        "repl_backpressure_ms" => services.membership.replicas().backpressure_ms(),
            Counter "rekindle_backpressure_seconds_total" / 1e3: "Time for which writers waited for a slow replica.";
        "repl_write_bytes_per_sec" => report.written_bytes_per_s;
    );
    if report.awaits_sentinels {
        rows!(out, "awaits_sentinels" => 1;);
    }
    if let Some(name) = services.membership.sentinels_name_of_primary() {
        rows!(out, "master_sentinel_name" => name.replace(char::is_control, " "););
    }
    if let Some(ms) = report.started_as_primary_ms_ago {
        rows!(out, "started_as_primary_ms_ago" => ms;);
    }
    if let Some(link) = services.membership.link() {
        let period_ms = report.settings.heartbeat_s.saturating_mul(1000);
        rows!(out,
            "master_lag_ms" => link.data_age_ms(now_ms, period_ms),
                Gauge "rekindle_primary_lag_milliseconds" by PRIMARY: "Age of the primary's last heartbeat on arrival, or its age now if the next one is overdue.";
        );
    }
    if let Some(breakage) = services.membership.link().map(repl::Link::breakage) {
        rows!(out,
            "master_stream_errors" => breakage.count(),
                Counter "rekindle_broken_streams_total": "Times that this replica could not apply its primary's stream.";
        );
        if let Some(reason) = breakage.reason() {
            rows!(out, "master_stream_error" => reason.to_owned(););
        }
    }
    if let Some(sync) = services.replication.link.last_sync.as_ref().filter(|_| services.membership.is_replica()) {
        rows!(out,
            "master_sync_last_reason" => sync.reason.name();
            "master_sync_last_way" => sync.way;
            "master_sync_last_duration_ms" => sync.took_ms,
                Gauge "rekindle_last_full_sync_seconds" / 1e3 by SYNC: "Duration of the last full sync received.";
            "master_sync_last_bytes" => sync.bytes,
                Gauge "rekindle_last_full_sync_bytes" by SYNC: "Size of the last full sync received.";
            "master_sync_last_keys_per_sec" => sync.keys * 1000 / sync.took_ms.max(1) as u64;
        );
    }
    for (reason, total) in SyncReason::ALL.into_iter().zip(&services.replication.link.sync_totals) {
        out.record("", reason.name(), |out| {
            rows!(out,
                "_" => total.count,
                    Counter "rekindle_full_syncs_received_total" by REASON: "Full syncs that this server has loaded.";
                "_" => total.took_ms,
                    Counter "rekindle_full_syncs_received_seconds_total" / 1e3 by REASON: "Time spent on the full syncs that this server has loaded.";
            );
        });
    }
    rows!(out,
        "_" => &e.stats().lag,
            Histogram "rekindle_replication_lag_seconds": "Samples of the lag of this server and its replicas.";
        "_" => e.stats().promotions,
            Counter "rekindle_promotions_total": "Times that this server changed from replica to primary.";
    );
    if e.config().archive_expected {
        rows!(out,
            "archive_expected" => true,
                Gauge "rekindle_archive_expected": "1 if the group should have an archiver. Otherwise the series is absent.";
        );
    }
    archive(services.membership.replicas(), report.archive_lag, out);
    sharing::sharing(source, out);
    quorum::quorum(source, group, out);
}

fn archive(replicas: &repl::Replicas, lag: Option<repl::ArchiveLag>, out: &mut Snapshot) {
    rows!(out,
        "connected_archivers" => replicas.archivers().count(),
            Gauge "rekindle_connected_archivers": "Connected archivers.";
    );
    for (i, (id, archiver)) in replicas.archivers().enumerate() {
        out.record("archiver", i, |out| {
            rows!(out,
                "ip" => replicas.contact(id).map_or("", repl::Contact::ip).to_owned();
                "state" => archiver.state_name();
                "offset" => archiver.acknowledged();
                "stored" => archiver.stored();
            );
        });
    }
    if let Some(lag) = lag {
        rows!(out,
            "archive_lag_bytes" => lag.bytes,
                Gauge "rekindle_archive_lag_bytes": "Bytes of the stream that the archive lacks.";
            "archive_lag_ms" => lag.ms,
                Gauge "rekindle_archive_lag_seconds" / 1e3: "Age of the oldest write that the archive may lack. It keeps growing when the archiver is gone.";
        );
    }
    if let Some(base) = lag.and_then(|lag| lag.base) {
        rows!(out,
            "archive_base_age_ms" => base.ms,
                Gauge "rekindle_archive_base_age_seconds" / 1e3: "Age of the newest snapshot in the archive.";
            "archive_base_overdue_ms" => base.overdue_ms,
                Gauge "rekindle_archive_base_overdue_seconds" / 1e3: "For how long the archiver has tried to store a new snapshot, or 0.";
        );
    }
}
