//! `/metrics` beside redis_exporter. `REDIS_EXPORTER` names another build of it than Debian's.

use super::{Labels, Page, busy_group};
use crate::support::load::{Load, Pace, acknowledgement};
use crate::support::monitoring::get;
use crate::support::{Killed, PATIENCE, Server, free_port, have, holds_within, wait_until};
use std::collections::BTreeSet;
use std::process::{Command, Stdio};

/// Name, type, labels, and why we lack it.
fn listed() -> impl Iterator<Item = [&'static str; 4]> {
    include_str!("exporter.tsv").lines().skip(1).map(|line| {
        let mut cells = line.split('\t');
        [(); 4].map(|()| cells.next().unwrap_or(""))
    })
}

#[test]
fn every_listed_series_has_the_exporters_type_and_labels() {
    let (_group, _sentinel, ports) = busy_group();
    let pages: Vec<_> = ports.into_iter().map(Page::of).collect();
    for [name, kind, labels, why_not] in listed() {
        let page = pages.iter().find(|page| page.types.contains_key(name));
        assert_eq!(page.map(|page| &*page.types[name]), why_not.is_empty().then_some(kind), "{name}");
        let Some(page) = page else { continue };
        let sample = if matches!(kind, "histogram" | "summary") { format!("{name}_sum") } else { name.into() };
        let (_, found) = page.samples.keys().find(|(found, _)| *found == sample).expect(name);
        assert!(found.keys().eq(labels.split_terminator(',').collect::<BTreeSet<_>>()), "{name}: {found:?}");
    }
}

/// How far the exporter's value may lie outside of ours before and after it.
fn tolerance(name: &str, value: f64) -> f64 {
    let has = |words: &str| words.split(' ').any(|word| name.contains(word));
    match () {
        // Its own connection counts, and the buffers for its replies.
        () if has("connected_clients start_time") => 1.0,
        () if has("mem_clients_normal client_recent_max") => 65_536.0,
        () if has("_ratio") => value / 5.0,
        () if has("allocator fragmentation used_bytes used_rss used_peak used_dataset used_overhead") => 1e6,
        () => 0.0,
    }
}

fn is_left_out(name: &str, labels: &Labels, is_sentinel: bool) -> bool {
    listed().any(|[listed, _, _, why_not]| !why_not.is_empty() && name.starts_with(listed))
        // It makes up 16 empty databases for a sentinel, and takes our histogram of lag for that of a command.
        || is_sentinel && name.starts_with("redis_db_")
        || labels.get("cmd").is_some_and(|command| command == "replication-lag")
}

fn compare(server: &Server, admin: u16) {
    let (port, is_sentinel) = (server.port, server.info("redis_mode") == "sentinel");
    let replication_id = if is_sentinel { String::new() } else { server.info("master_replid") };
    let theirs = free_port();
    let mut exporter = Command::new(std::env::var("REDIS_EXPORTER").unwrap_or("prometheus-redis-exporter".into()));
    exporter.arg(format!("-redis.addr=127.0.0.1:{port}")).arg(format!("-web.listen-address=127.0.0.1:{theirs}"));
    let _exporter = Killed(
        exporter.args(["-redis-only-metrics", "-include-system-metrics"]).stderr(Stdio::null()).spawn().unwrap(),
    );
    wait_until(PATIENCE, || get(theirs, "/metrics").0 == 200);
    // A gauge can rise and fall between two scrapes, so each series has several tries.
    let (mut equal, mut different) = (BTreeSet::new(), Vec::new());
    holds_within(PATIENCE, || {
        let [before, exported, after] = [admin, theirs, admin].map(Page::of);
        different.clear();
        for (mut series, value) in exported.samples {
            // Version 1.45 lacks one label of this series.
            if series.0 == "redis_instance_info" {
                series.1.entry("master_replid".into()).or_insert(replication_id.clone());
            }
            let (name, labels) = &series;
            let ours = before.samples.get(&series).zip(after.samples.get(&series));
            let is_near =
                |(a, b): (&f64, &f64)| (value - value.clamp(a.min(*b), a.max(*b))).abs() <= tolerance(name, value);
            // Where versions of the exporter differ in a type, the list has the newer one.
            let kind = listed().find(|row| row[0] == name).map(|row| row[1]).or(exported.types.get(name).map(|t| &**t));
            if ours.is_some_and(is_near) && after.types.get(name).map(|t| &**t) == kind {
                equal.insert(series);
            } else if !equal.contains(&series) && !is_left_out(name, labels, is_sentinel) {
                different.push(format!("{series:?}: {kind:?} {value}, ours {ours:?}"));
            }
        }
        different.is_empty()
    });
    assert!(different.is_empty(), "{}", different.join("\n"));
    assert!(equal.len() > if is_sentinel { 50 } else { 200 }, "{}", equal.len());
    println!("{} series are equal", equal.len());
}

#[test]
fn primary_replica_and_sentinel_report_what_the_exporter_does() {
    if !have("prometheus-redis-exporter") {
        return;
    }
    let (group, sentinel, ports) = busy_group();
    let mut client = group.0[0].client();
    let _load = Load::start(Pace::PauseMs(2), move |_| acknowledgement(client.try_call(&["INCR", "load"])).map(|_| 1));
    compare(&group.0[0], ports[0]);
    compare(&group.0[1], ports[1]);
    compare(&sentinel, ports[3]);
}
