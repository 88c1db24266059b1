//! Looking at the running server: TIME, LOLWUT, MONITOR, SLOWLOG, LATENCY, MEMORY USAGE, MODULE.

use crate::clients::ClientFlags;
use crate::commands::options::{int, is};
use crate::engine::handlers::Run;
use crate::engine::{Conditions, Core};
use crate::error::{self, Error, Result};
use crate::stats::{Histogram, LAG_EVENT};
use crate::table::Command;
use resp::{Args, Out};
use std::fmt::Write;

/// The handlers of this family.
pub(in crate::engine) const COMMANDS: super::Family = &[
    ("latency|doctor", Run::Core(latency_doctor)),
    ("latency|graph", Run::Core(latency_graph)),
    ("latency|help", Run::Core(latency_help)),
    ("latency|histogram", Run::Core(latency_histogram)),
    ("latency|history", Run::Core(latency_history)),
    ("latency|latest", Run::Core(latency_latest)),
    ("latency|reset", Run::Core(latency_reset)),
    ("lolwut", Run::Core(lolwut)),
    ("memory|help", Run::Core(memory_help)),
    ("module|help", Run::Core(module_help)),
    ("module|list", Run::Core(module_list)),
    ("module|load", Run::Core(module_load)),
    ("module|loadex", Run::Core(module_load)),
    ("module|unload", Run::Core(module_unload)),
    ("monitor", Run::Core(monitor)),
    ("slowlog|get", Run::Core(slowlog_get)),
    ("slowlog|help", Run::Core(slowlog_help)),
    ("slowlog|len", Run::Core(slowlog_len)),
    ("slowlog|reset", Run::Core(slowlog_reset)),
    ("time", Run::Core(time)),
];

fn time(core: &mut Core, _: &Args) -> Result {
    let us = core.clock.time_us();
    core.out.array(2);
    core.out.bulk_int(us / 1_000_000);
    core.out.bulk_int(us % 1_000_000);
    Ok(())
}

/// Draws a bed of embers: hotter, that is denser, towards the bottom.
fn embers(columns: usize, rows: usize, mut chance: impl FnMut(u64) -> u64) -> String {
    const HEAT: &[u8] = b" .:*oO#@";
    let mut text = String::with_capacity((columns + 1) * rows);
    for row in 0..rows {
        for _ in 0..columns {
            let hottest = (row + 1) * HEAT.len() / rows;
            let heat = chance(hottest.max(1) as u64) as usize;
            text.push(HEAT[heat.min(HEAT.len() - 1)] as char);
        }
        text.push('\n');
    }
    text
}

fn lolwut(core: &mut Core, a: &Args) -> Result {
    let mut sizes = a.iter_from(1);
    if a.get(1).is_some_and(|word| is(word, "VERSION")) {
        let version = a.get(2).ok_or(error::SYNTAX)?;
        int(version)?;
        sizes = a.iter_from(3);
    }
    let mut size =
        |default: i64, max: i64| -> Result<usize> { Ok(sizes.next().map_or(Ok(default), int)?.clamp(1, max) as usize) };
    let (columns, rows) = (size(60, 1000)?, size(8, 100)?);
    let mut text = embers(columns, rows, |n| core.rng.below(n));
    let _ = writeln!(text, "\nRedis ver. {}", crate::REDIS_VERSION);
    core.out.verbatim("txt", text.as_bytes());
    Ok(())
}

fn monitor(core: &mut Core, _: &Args) -> Result {
    if core.clients.origin.is_nested() {
        return Err(Error::fixed("ERR MONITOR isn't allowed for DENY BLOCKING client"));
    }
    let key = core.clients.current;
    if !core.client().flags.any(ClientFlags::MONITOR | ClientFlags::REPLICA) {
        core.client().flags.set(ClientFlags::MONITOR, true);
        core.clients.monitors.push(key);
        core.conditions.set(Conditions::MONITORED, true);
    }
    core.out.ok();
    Ok(())
}

fn slowlog_get(core: &mut Core, a: &Args) -> Result {
    let count = match a.get(2) {
        None => 10,
        Some(_) if a.len() > 3 => return Err(Error::subcommand_use("SLOWLOG", &a[1])),
        Some(word) => match int(word) {
            Ok(-1) => usize::MAX,
            Ok(n) if n >= 0 => n as usize,
            _ => return Err(Error::fixed("ERR count should be greater than or equal to -1")),
        },
    };
    let Core { out, stats, .. } = core;
    out.array(stats.slow.len().min(count));
    for slow in stats.slow.iter().take(count) {
        out.array(6);
        out.int(slow.id as i64);
        out.int(slow.at_s);
        out.int(slow.took_us as i64);
        out.array(slow.args.len());
        for arg in &slow.args {
            out.bulk(arg);
        }
        out.bulk(slow.addr.as_bytes());
        out.bulk(&slow.name);
    }
    Ok(())
}

fn slowlog_len(core: &mut Core, _: &Args) -> Result {
    core.out.int(core.stats.slow.len() as i64);
    Ok(())
}

fn slowlog_reset(core: &mut Core, _: &Args) -> Result {
    core.stats.slow.clear();
    core.out.ok();
    Ok(())
}

fn slowlog_help(core: &mut Core, _: &Args) -> Result {
    crate::commands::help(
        &mut core.out,
        "SLOWLOG",
        &[
            (
                "GET [<count>]",
                "The latest slow commands (10 by default, -1 for all): id, time, microseconds, arguments, address, name.",
            ),
            ("LEN", "How many slow commands are kept."),
            ("RESET", "Forget them."),
        ],
    )
}

fn latency_latest(core: &mut Core, _: &Args) -> Result {
    let Core { out, stats, .. } = core;
    let known: Vec<_> =
        stats.latency.iter().filter_map(|(name, events)| Some((name, events.samples.back()?, events.max_ms))).collect();
    out.array(known.len());
    for (name, &(at_s, ms), max_ms) in known {
        out.array(4);
        out.bulk(name.as_bytes());
        out.int(at_s);
        out.int(ms as i64);
        out.int(max_ms as i64);
    }
    Ok(())
}

fn latency_history(core: &mut Core, a: &Args) -> Result {
    let Core { out, stats, .. } = core;
    let samples = stats.latency.iter().find(|(name, _)| name.as_bytes() == &a[2]).map(|(_, events)| &events.samples);
    out.array(samples.map_or(0, |s| s.len()));
    for &(at_s, ms) in samples.into_iter().flatten() {
        out.array(2);
        out.int(at_s);
        out.int(ms as i64);
    }
    Ok(())
}

fn latency_reset(core: &mut Core, a: &Args) -> Result {
    let before = core.stats.latency.len();
    if a.len() == 2 {
        core.stats.latency.clear();
    } else {
        core.stats.latency.retain(|name, _| !a.iter_from(2).any(|word| is(word, name)));
    }
    core.out.int((before - core.stats.latency.len()) as i64);
    Ok(())
}

fn latency_graph(core: &mut Core, a: &Args) -> Result {
    /// Lines of the picture.
    const ROWS: u64 = 4;
    let found = core
        .stats
        .latency
        .iter()
        .find(|(name, events)| name.as_bytes().eq_ignore_ascii_case(&a[2]) && !events.samples.is_empty());
    let Some((name, events)) = found else {
        return Err(Error::quoting("ERR No samples available for event '", &a[2], "'"));
    };
    let (low, high) = events.samples.iter().fold((u64::MAX, 0), |(low, high), (_, ms)| (low.min(*ms), high.max(*ms)));
    let mut text = format!("{name} - high {high} ms, low {low} ms (all time high {} ms)\n", events.max_ms);
    text.push_str(&"-".repeat(80));
    text.push('\n');
    for row in (0..ROWS).rev() {
        for (_, ms) in &events.samples {
            // The smallest sample still has one mark, the largest fills all rows.
            let height = 1 + (ms - low) * (ROWS - 1) / (high - low).max(1);
            text.push(if height > row { '#' } else { ' ' });
        }
        text.push('\n');
    }
    core.out.verbatim("txt", text.as_bytes());
    Ok(())
}

fn latency_doctor(core: &mut Core, _: &Args) -> Result {
    let mut text = String::new();
    let threshold = core.config.latency_monitor_threshold.get();
    if threshold == 0 {
        text.push_str("Latency events are not recorded. To record those that take T milliseconds and more: CONFIG SET latency-monitor-threshold T\n");
    } else if core.stats.latency.is_empty() {
        let _ = writeln!(text, "No event has taken {threshold} ms or more so far.");
    }
    for (name, events) in &core.stats.latency {
        let n = events.samples.len().max(1) as u64;
        let mean = events.samples.iter().map(|(_, ms)| ms).sum::<u64>() / n;
        let span_s = events.samples.back().zip(events.samples.front()).map_or(0, |(last, first)| last.0 - first.0);
        let _ =
            writeln!(text, "{name}: {n} peaks within {span_s} s, {mean} ms on average, {} ms at worst.", events.max_ms);
        let advice = match *name {
            "command" => "Commands that walk over many elements are slow: SLOWLOG GET names them.",
            "fast-command" => "Commands that do little took long: the machine may be short of CPU time, or swapping.",
            LAG_EVENT => "Replicas get or run writes late: INFO replication tells lag_ms and offset_lag of each.",
            "expire-cycle" => "Many keys expire in the same moment: spread their times.",
            _ => "Compare with what else the machine does at that time.",
        };
        let _ = writeln!(text, "  {advice}");
    }
    core.out.verbatim("txt", text.as_bytes());
    Ok(())
}

fn histogram(out: &mut Out, durations: &Histogram) {
    out.map(2);
    out.bulk(b"calls");
    out.int(durations.count() as i64);
    out.bulk(b"histogram_usec");
    out.map(durations.rising_us().count());
    for (bound_us, count) in durations.rising_us() {
        out.int(bound_us as i64);
        out.int(count as i64);
    }
}

fn latency_histogram(core: &mut Core, a: &Args) -> Result {
    let named: Vec<&Command> = if a.len() == 2 {
        core.table.iter_all().collect()
    } else {
        let mut named = Vec::new();
        for word in a.iter_from(2) {
            let command = core.find_command(word);
            named.extend(command);
            named.extend(command.into_iter().flat_map(|c| &c.subcommands));
        }
        named
    };
    let Core { out, stats, .. } = core;
    out.counted(Out::map, |out| {
        let mut shown = 0;
        for command in named {
            let stats = &stats.commands[usize::from(command.index)];
            if let (Some(buckets), true) = (&stats.histogram, stats.calls > 0) {
                out.bulk(command.spec.name.as_bytes());
                histogram(out, buckets);
                shown += 1;
            }
        }
        let wants_lag = a.len() == 2 || a.iter_from(2).any(|word| is(word, LAG_EVENT));
        if wants_lag && stats.lag.histogram.count() > 0 {
            out.bulk(LAG_EVENT.as_bytes());
            histogram(out, &stats.lag.histogram);
            shown += 1;
        }
        shown
    });
    Ok(())
}

fn latency_help(core: &mut Core, _: &Args) -> Result {
    crate::commands::help(
        &mut core.out,
        "LATENCY",
        &[
            ("DOCTOR", "What the recorded peaks suggest."),
            ("GRAPH <event>", "A picture of an event's peaks."),
            (
                "HISTOGRAM [COMMAND ...]",
                "How long calls of commands took, and how late the data of replicas was (replication-lag), as counts up to each power of two of microseconds.",
            ),
            ("HISTORY <event>", "An event's peaks: time and milliseconds."),
            ("LATEST", "The latest and the worst peak of each event."),
            ("RESET [<event> ...]", "Forget the peaks of these events, or of all."),
        ],
    )
}

fn module_help(core: &mut Core, _: &Args) -> Result {
    crate::commands::help(
        &mut core.out,
        "MODULE",
        &[
            ("LIST", "The loaded modules: none."),
            ("LOAD <path> [<arg> ...]", "Refused: this server has no modules."),
            ("LOADEX <path> [CONFIG <name> <value> ...] [ARGS <arg> ...]", "Refused: this server has no modules."),
            ("UNLOAD <name>", "Refused: no module is loaded."),
        ],
    )
}

fn module_list(core: &mut Core, _: &Args) -> Result {
    core.out.array(0);
    Ok(())
}

fn module_load(_: &mut Core, _: &Args) -> Result {
    Err(Error::fixed("ERR Error loading the extension: this server has no modules"))
}

fn module_unload(_: &mut Core, _: &Args) -> Result {
    Err(Error::fixed("ERR Error unloading module: no such module with that name"))
}

fn memory_help(core: &mut Core, _: &Args) -> Result {
    crate::commands::help(
        &mut core.out,
        "MEMORY",
        &[
            ("DOCTOR", "What the figures suggest."),
            ("MALLOC-STATS", "What the allocator counts."),
            ("PURGE", "Give freed memory back to the system."),
            ("STATS", "Where the memory goes, in bytes."),
            ("USAGE <key> [SAMPLES <count>]", "The bytes that a key and its value take."),
        ],
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_histogram_counts_every_call_once() {
        let mut buckets = Histogram::default();
        for nanos in [10, 900, 1500, 3_000_000, u64::MAX] {
            buckets.add(nanos);
        }
        let mut out = Out::new(resp::Protocol::V3);
        histogram(&mut out, &buckets);
        let Ok(Some((resp::Value::Map(pairs), _))) = resp::parse_value(&out.buf) else { panic!("a map") };
        let resp::Value::Map(bounds) = &pairs[1].1 else { panic!("a map of bounds") };
        let numbers: Vec<(i64, i64)> = bounds
            .iter()
            .map(|(k, v)| match (k, v) {
                (resp::Value::Int(k), resp::Value::Int(v)) => (*k, *v),
                _ => panic!("numbers"),
            })
            .collect();
        assert_eq!(numbers, [(1, 2), (2, 3), (4096, 4), (1 << 24, 5)]);
    }
}
