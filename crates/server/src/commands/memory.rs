//! MEMORY STATS, DOCTOR, MALLOC-STATS, PURGE: where the memory goes.

use crate::metrics::figures::{Figures, more, ratio};
use crate::metrics::{Census, Process};
use crate::services::Services;
use engine::engine::Engine;
use engine::error::{Error, Result};
use std::fmt::Write;

/// One line of MEMORY STATS.
enum Line {
    Bytes(u64),
    Difference(i64),
    Fraction(f64),
}

fn write_lines(out: &mut resp::Out, lines: &[(&str, Line)]) {
    for (name, line) in lines {
        out.bulk(name.as_bytes());
        match line {
            Line::Bytes(n) => out.int(n.cast_signed()),
            Line::Difference(n) => out.int(*n),
            Line::Fraction(value) => {
                let mut text = [0; base::num::F64_TEXT_MAX];
                out.double(base::num::format_f64(*value, &mut text));
            }
        }
    }
}

/// MEMORY STATS.
pub fn stats(services: &mut Services, e: &mut Engine) -> Result {
    use Line::{Bytes, Difference, Fraction};
    let f = Figures::of(services, e, &Process::on_demand(), &Census::of(e));
    let a = f.allocator;
    let before = [
        ("peak.allocated", Bytes(f.peak)),
        ("total.allocated", Bytes(f.used)),
        ("startup.allocated", Bytes(f.startup)),
        ("replication.backlog", Bytes(f.backlog)),
        ("clients.slaves", Bytes(f.replicas)),
        ("clients.normal", Bytes(f.clients)),
        ("cluster.links", Bytes(services.mode.cluster().map_or(0, |driver| driver.links().memory_bytes() as u64))),
        ("aof.buffer", Bytes(0)),
        ("lua.caches", Bytes(e.scripts().cache_memory() as u64)),
        ("functions.caches", Bytes(e.scripts().functions.memory() as u64)),
    ];
    let databases: Vec<(usize, usize)> = e
        .store()
        .keyspace
        .iter()
        .enumerate()
        .filter(|(_, db)| !db.is_empty())
        .map(|(i, db)| (i, db.trie().part_bytes()))
        .collect();
    let after = [
        ("overhead.total", Bytes(f.overhead())),
        ("keys.count", Bytes(f.keys)),
        ("keys.bytes-per-key", Bytes(f.used.saturating_sub(f.startup).checked_div(f.keys).unwrap_or(0))),
        ("dataset.bytes", Bytes(f.dataset())),
        ("dataset.percentage", Fraction(f.dataset_percentage())),
        ("peak.percentage", Fraction(100.0 * ratio(f.used, f.peak))),
        ("allocator.allocated", Bytes(a.allocated)),
        ("allocator.active", Bytes(a.active)),
        ("allocator.resident", Bytes(a.resident)),
        ("allocator-fragmentation.ratio", Fraction(ratio(a.active, a.allocated))),
        ("allocator-fragmentation.bytes", Difference(more(a.active, a.allocated))),
        ("allocator-rss.ratio", Fraction(ratio(a.resident, a.active))),
        ("allocator-rss.bytes", Difference(more(a.resident, a.active))),
        ("rss-overhead.ratio", Fraction(ratio(f.resident, a.resident))),
        ("rss-overhead.bytes", Difference(more(f.resident, a.resident))),
        ("fragmentation", Fraction(ratio(f.resident, f.used))),
        ("fragmentation.bytes", Difference(more(f.resident, f.used))),
    ];
    e.core.out().map(before.len() + databases.len() + after.len());
    write_lines(e.core.out(), &before);
    for (i, bytes) in databases {
        e.core.out().bulk(format!("db.{i}").as_bytes());
        e.core.out().map(3);
        // Expiry times are stored in the entries, and there are no slots, so neither has overhead of its own.
        let tables = [
            ("overhead.hashtable.main", Bytes(bytes as u64)),
            ("overhead.hashtable.expires", Bytes(0)),
            ("overhead.hashtable.slot-to-keys", Bytes(0)),
        ];
        write_lines(e.core.out(), &tables);
    }
    write_lines(e.core.out(), &after);
    Ok(())
}

/// MEMORY DOCTOR.
pub fn doctor(services: &mut Services, e: &mut Engine) -> Result {
    /// Below this size the ratios are meaningless.
    const TOO_SMALL: u64 = 5 << 20;
    let f = Figures::of(services, e, &Process::on_demand(), &Census::of(e));
    let mut text = String::new();
    if f.used < TOO_SMALL {
        text.push_str("This instance holds too little data to say anything of its memory.\n");
    } else {
        if f.peak > f.used + f.used / 2 {
            let _ = writeln!(
                text,
                "* At its peak it used {} bytes, now {}: freed memory may not have gone back to the system yet.",
                f.peak, f.used
            );
        }
        if f.resident > f.used + f.used / 2 {
            let _ = writeln!(
                text,
                "* Resident are {} bytes for {} in use: much of it is fragmented or waits to be given back.",
                f.resident, f.used
            );
        }
        if f.clients > f.used / 4 {
            let _ = writeln!(
                text,
                "* Buffers of clients take {} bytes: some send much or read slowly, CLIENT LIST shows them.",
                f.clients
            );
        }
        if f.replicas + f.backlog > f.used / 4 {
            let _ = writeln!(
                text,
                "* Replication takes {} bytes: a replica may be slow, see INFO replication.",
                f.replicas + f.backlog
            );
        }
        if text.is_empty() {
            text.push_str("Nothing is conspicuous.\n");
        }
    }
    e.core.out().verbatim("txt", text.as_bytes());
    Ok(())
}

/// MEMORY MALLOC-STATS.
pub fn malloc_stats(e: &mut Engine) -> Result {
    e.core.out().verbatim("txt", keyspace::memory::report().as_bytes());
    Ok(())
}

/// MEMORY PURGE.
pub fn purge(e: &mut Engine) -> Result {
    if !keyspace::memory::purge() {
        return Err(Error::fixed("ERR Error purging dirty pages"));
    }
    e.core.out().ok();
    Ok(())
}
