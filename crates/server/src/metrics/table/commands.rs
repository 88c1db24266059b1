//! Metrics by command, by error code and by latency event.

use super::{Labels, RECORD_ID, Snapshot, Source, Value, rows};
use engine::engine::Engine;
use engine::stats::{CommandStats, Timings, is_own_error_code};
use std::sync::Arc;

const COMMAND: Labels = &[("cmd", RECORD_ID)];
const ERROR: Labels = &[("err", RECORD_ID)];
const EVENT: Labels = &[("event_name", RECORD_ID)];
/// The label of all error codes that scripts have made up.
const OTHER_ERRORS: &str = "other";

/// The commands that a client has sent, by name.
fn used(e: &Engine) -> impl Iterator<Item = (&'static str, &CommandStats)> {
    let all = e.core.table().iter_all().map(|command| (command, &e.stats().commands[usize::from(command.index)]));
    all.filter(|(_, s)| s.calls > 0 || s.rejected > 0 || s.failed > 0).map(|(command, s)| (command.spec.name, s))
}

pub(super) fn calls(Source { e, .. }: Source, out: &mut Snapshot) {
    for (name, s) in used(e) {
        out.record("cmdstat_", name, |out| {
            rows!(out,
                "calls" => s.calls,
                    Counter "redis_commands_total" by COMMAND: "Calls of a command.";
                "usec" => s.nanos / 1000,
                    Counter "redis_commands_duration_seconds_total" / 1e6 by COMMAND: "Time spent on a command.";
                "usec_per_call" => Value::Fixed(s.nanos as f64 / 1000.0 / s.calls.max(1) as f64, 2);
                "rejected_calls" => s.rejected,
                    Counter "redis_commands_rejected_calls_total" by COMMAND: "Calls refused before they ran.";
                "failed_calls" => s.failed,
                    Counter "redis_commands_failed_calls_total" by COMMAND: "Calls that ran and failed.";
            );
        });
    }
}

pub(super) fn latencies(Source { e, .. }: Source, out: &mut Snapshot) {
    let percents: Arc<[f64]> = e.config().latency_tracking_info_percentiles.0.as_slice().into();
    for (name, s) in used(e) {
        let Some(histogram) = s.histogram.as_deref() else { continue };
        let timings = Arc::new(Timings { histogram: histogram.clone(), nanos: s.nanos });
        out.record("latency_percentiles_usec_", name, |out| {
            rows!(out,
                "" => Value::Percentiles(timings.clone(), percents.clone()),
                    Summary "redis_latency_percentiles_usec" by COMMAND: "Percentiles of the duration of a command.";
                "_" => Value::Microseconds(timings.clone()),
                    Histogram "redis_commands_latencies_usec" by COMMAND: "Duration of a command, in the buckets that are in use.";
                "_" => Value::Seconds(timings),
                    Histogram "rekindle_command_seconds" by COMMAND: "Duration of a command, in fixed buckets that can be summed.";
            );
        });
    }
}

pub(super) fn errors(Source { e, .. }: Source, out: &mut Snapshot) {
    let add = |out: &mut Snapshot, code: String, count: u64| {
        out.record("errorstat_", code, |out| {
            rows!(out,
                "count" => count,
                    Counter "redis_errors_total" by ERROR: "Error replies by their first word.";
            );
        });
    };
    let mut others = 0;
    for (code, count) in &e.stats().errors {
        // A script's error can begin with any word, such as the name of a key.
        if out.is_for_prometheus() && !is_own_error_code(code) {
            others += count;
        } else {
            add(out, String::from_utf8_lossy(code).into_owned(), *count);
        }
    }
    if others > 0 {
        add(out, OTHER_ERRORS.into(), others);
    }
}

/// What the exporter takes from `SLOWLOG` and `LATENCY LATEST`.
pub(super) fn slow(Source { e, .. }: Source, out: &mut Snapshot) {
    let (id, took_us) = e.stats().slow.front().map_or((0, 0), |slow| (slow.id, slow.took_us));
    rows!(out,
        "_" => e.stats().slow.len(),
            Gauge "redis_slowlog_length": "Entries in the slow log.";
        "_" => id,
            Gauge "redis_slowlog_last_id": "The id of the slow log's newest entry.";
        "_" => took_us,
            Gauge "redis_last_slow_execution_duration_seconds" / 1e6: "Duration of the slow log's newest entry.";
    );
    for (name, events) in &e.stats().latency {
        let Some(&(at_s, took_ms)) = events.samples.back() else { continue };
        out.record("", *name, |out| {
            rows!(out,
                "_" => at_s,
                    Gauge "redis_latency_spike_last" by EVENT: "Unix time of the last latency spike.";
                "_" => took_ms,
                    Gauge "redis_latency_spike_duration_seconds" / 1e3 by EVENT: "Duration of the last latency spike.";
            );
        });
    }
}
