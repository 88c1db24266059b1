//! Metrics of a sentinel, and of each primary that it watches.

use super::{Labels, Snapshot, Source, rows};

const NAME: Labels = &[("master_name", "name")];
const PRIMARY: Labels = &[NAME[0], ("master_address", "address")];
const STATUS: Labels = &[PRIMARY[0], PRIMARY[1], ("master_status", "status")];
const QUORUM: Labels = &[NAME[0], ("message", "_message")];

pub(super) fn sentinel(Source { services, .. }: Source, out: &mut Snapshot) {
    let Some(driver) = services.mode.sentinel() else { return };
    let s = driver.machine().status();
    rows!(out,
        "sentinel_masters" => s.primaries,
            Gauge "redis_sentinel_masters": "Watched primaries.";
        "sentinel_tilt" => s.tilt_ms.is_some(),
            Gauge "redis_sentinel_tilt": "1 while the sentinel distrusts its clock and does not act.";
        "sentinel_tilt_since_seconds" => s.tilt_ms.map(|ms| ms / 1000);
        "sentinel_running_scripts" => s.running_scripts,
            Gauge "redis_sentinel_running_scripts": "Scripts that run.";
        "sentinel_scripts_queue_length" => s.queued_scripts,
            Gauge "redis_sentinel_scripts_queue_length": "Scripts in the queue.";
        "sentinel_simulate_failure_flags" => s.simulated_failures,
            Gauge "redis_sentinel_simulate_failure_flags": "The flags of SENTINEL SIMULATE-FAILURE.";
    );
    for (i, p) in driver.machine().primary_statuses().enumerate() {
        out.record("master", i, |out| {
            rows!(out,
                "name" => p.name;
                "status" => if p.odown { "odown" } else if p.sdown { "sdown" } else { "ok" };
                "address" => p.address;
                "slaves" => p.replicas,
                    Gauge "redis_sentinel_master_slaves" by PRIMARY: "Known replicas.";
                "sentinels" => p.sentinels,
                    Gauge "redis_sentinel_master_sentinels" by PRIMARY: "Known sentinels, this one included.";
                "_" => !p.odown && !p.sdown,
                    Gauge "redis_sentinel_master_status" by STATUS: "0 while the primary is sdown or odown.";
                "_" => p.replicas_up,
                    Gauge "redis_sentinel_master_ok_slaves" by PRIMARY: "Replicas that are not sdown.";
                "_" => p.sentinels_up,
                    Gauge "redis_sentinel_master_ok_sentinels" by PRIMARY: "Sentinels that are not sdown, this one included.";
                "_" => p.quorum_check.is_ok(),
                    Gauge "redis_sentinel_master_ckquorum_status" by QUORUM: "1 if enough sentinels are up for a fail-over.";
                "_message" => p.quorum_check.unwrap_or_else(|problem| problem);
                "_" => p.quorum,
                    Gauge "redis_sentinel_master_setting_ckquorum" by PRIMARY: "The quorum.";
                "_" => p.down_after_ms,
                    Gauge "redis_sentinel_master_setting_down_after_milliseconds" by PRIMARY: "The option down-after-milliseconds.";
                "_" => p.failover_timeout_ms,
                    Gauge "redis_sentinel_master_setting_failover_timeout" by PRIMARY: "The option failover-timeout, in milliseconds.";
                "_" => p.parallel_syncs,
                    Gauge "redis_sentinel_master_setting_parallel_syncs" by PRIMARY: "The option parallel-syncs.";
                "_" => p.config_epoch,
                    Gauge "redis_sentinel_master_config_epoch" by PRIMARY: "The epoch of the last fail-over.";
                "_" => p.silent_ms,
                    Gauge "redis_sentinel_master_last_ok_ping_reply_seconds" / 1e3 by PRIMARY: "Time since the primary last answered a PING.";
                "_" => p.failovers,
                    Counter "rekindle_sentinel_failovers_total" by NAME: "Changes of the primary that this sentinel has seen.";
            );
        });
    }
}
