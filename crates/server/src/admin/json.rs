//! Writes a [`Topology`] as JSON for the page. `page/page.js` has the types.
//!
//! Only the fields that are named here leave the server. Others, such as `master_stream_error`, may quote keys.

use client::Failure;
use client::health::{Finding, Health};
use client::topology::{Drift, Event, Link, LinkState, Node, Report, Shard, Standing, Topology};
use serde_json::{Value, json};
use std::time::Duration;

/// Longer texts are cut. An address with the longest name that DNS allows fits.
const CHARS_MAX: usize = 300;
/// The same limit for the sentences of the verdict.
const SENTENCE_CHARS_MAX: usize = 1000;
/// `doctor` shows the further findings.
const FINDINGS_MAX: usize = 20;

/// The whole picture as JSON. It was taken at `at_ms`, and the next picture follows after `period`.
pub fn picture(topology: &Topology, at_ms: i64, period: Duration) -> String {
    let health = Health::of(topology);
    let picture = json!({
        "at_ms": at_ms,
        "period_ms": period.as_millis(),
        "name": health.name.as_deref().map(text),
        "health": verdict(&health),
        "is_cluster": topology.is_cluster(),
        "is_truncated": topology.is_truncated,
        "nodes": Value::from_iter(topology.nodes.iter().map(|own| node(topology, own))),
        "trees": topology.trees(),
        "shards": Value::from_iter(topology.shards.iter().map(shard)),
        "drifts": Value::from_iter(topology.drifts().into_iter().map(drift)),
    });
    picture.to_string()
}

fn verdict(health: &Health) -> Value {
    // List only faults. The page has its own notes on nodes that were not examined, because the advice in those findings names options of
    // the command-line tools.
    let faults = health.findings.iter().filter(|finding| finding.summary.is_some());
    json!({
        "level": health.level.name(),
        "summary": text(&health.summary),
        "headline": text_of_at_most(&health.headline(), SENTENCE_CHARS_MAX),
        "findings": Value::from_iter(faults.take(FINDINGS_MAX).map(finding)),
    })
}

fn finding(finding: &Finding) -> Value {
    json!({
        "check": finding.check,
        "severity": finding.severity.name(),
        "nodes": finding.nodes,
        "reason": text_of_at_most(&finding.reason, SENTENCE_CHARS_MAX),
        "cure": text_of_at_most(&finding.cure, SENTENCE_CHARS_MAX),
    })
}

fn node(topology: &Topology, node: &Node) -> Value {
    let watches = topology.nodes.iter().filter_map(|other| other.report.as_ref().ok()?.watch.as_ref());
    let peers = watches.flat_map(|watch| watch.replicas.iter().chain(&watch.sentinels).chain([&watch.primary]));
    let down_for =
        peers.filter(|peer| peer.is_down && (peer.address == node.address || node.aliases.contains(&peer.address)));
    json!({
        "address": text(&node.address.bracketed()),
        "role": node.role.name(),
        "is_own": node.standing == Standing::First,
        "is_voter": node.is_voter,
        "is_loading": node.is_starting(),
        "down_for_sentinels": down_for.count(),
        "link": node.link.map(|own| link(node, own)),
        "failure": node.report.as_ref().err().map(failure),
        "report": node.report.as_ref().ok().map(report),
    })
}

fn link(replica: &Node, link: Link) -> Value {
    // Where the primary has not answered, the replica may know its lag from the heartbeats.
    let lag_ms = match (link.lag_ms, link.state) {
        (None, LinkState::Up) => replica.info().get("master_lag_ms").parse().ok(),
        (lag_ms, LinkState::Up | LinkState::Syncing | LinkState::Down) => lag_ms,
    };
    let state = match link.state {
        LinkState::Up => "up",
        LinkState::Syncing => "syncing",
        LinkState::Down => "down",
    };
    json!({ "primary": link.primary, "state": state, "lag_ms": lag_ms, "lag_bytes": link.lag_bytes })
}

fn failure(failure: &Failure) -> Value {
    let kind = match failure {
        Failure::Unreachable(_) => "silent",
        Failure::NeedsLogin | Failure::LoginRefused | Failure::Refused(_) => "refused",
        Failure::NotAsked | Failure::Stranger => "unasked",
    };
    json!({ "kind": kind, "text": text(&failure.to_string()) })
}

fn report(report: &Report) -> Value {
    let (product, version) = report.product();
    let watch = report.watch.as_ref().map(|watch| {
        json!({
            "primary": text(&watch.primary.address.bracketed()),
            "is_down": watch.primary.is_down,
            "quorum": watch.quorum,
        })
    });
    let archive = report.server.archive.map(|lag| {
        json!({
            "lag_ms": lag.ms,
            "lag_bytes": lag.bytes,
            "has_archiver": lag.has_archiver,
            "is_stalled": lag.is_stalled(),
        })
    });
    json!({
        "run_id": text(&report.server.run_id),
        "product": product.name(),
        "version": text(version),
        "ops_per_s": report.server.ops_per_s,
        "memory_bytes": report.server.memory.used_bytes,
        "keys": report.keys(),
        "write_obstacle": report.server.writes.obstacle().map(text),
        "shard": report.server.shard.map(|shard| shard.get()),
        "quorum_state": text(report.info.get("quorum_state")),
        "quorum_epoch": report.count("quorum_epoch"),
        "shared_entries": report.count("shared_entries"),
        "local_reads": report.count("local_reads"),
        "relayed_reads": Value::from_iter(relay::Reason::ALL.iter().filter_map(|reason| relayed_reads(report, *reason))),
        "archive": archive,
        "watched_groups": report.count("sentinel_masters"),
        "watch": watch,
        "finds_cluster_down": report.cluster.as_ref().is_some_and(|view| view.is_down),
        "refusals": Value::from_iter(report.refusals.iter().map(|refusal| text(&refusal.to_string()))),
        "events": Value::from_iter(report.events().iter().map(event)),
    })
}

/// How many reads a replica has relayed for one reason, if any.
fn relayed_reads(report: &Report, reason: relay::Reason) -> Option<Value> {
    let record = report.info.get(&format!("relayed_reads_{}", reason.word()));
    let reads = record.strip_prefix("reads=")?.parse::<u64>().ok().filter(|reads| *reads > 0)?;
    Some(json!({ "reason": reason.word(), "reads": reads }))
}

fn event(event: &Event) -> Value {
    json!({
        "at_ms": event.at_ms,
        "name": text(event.name),
        "primary": event.primary.as_ref().map(|primary| text(&primary.bracketed())),
        "down_ms": event.down_ms,
        "reason": text(event.reason),
        "bytes": event.bytes,
        "took_ms": event.took_ms,
    })
}

fn shard(shard: &Shard) -> Value {
    json!({
        "primary": shard.primary,
        "is_failed": shard.is_failed,
        "slots": Value::from_iter(shard.slots.ranges().map(|range| json!([range.start(), range.end()]))),
    })
}

fn drift((node, drift): (usize, Drift)) -> Value {
    match drift {
        Drift::OptionOff(option) => json!({ "node": node, "kind": "off", "option": text(option) }),
        Drift::Lags(primary) => json!({ "node": node, "kind": "lags", "other": primary }),
        Drift::Differs(primary) => json!({ "node": node, "kind": "differs", "other": primary }),
        Drift::Unapplied(entries) => json!({ "node": node, "kind": "unapplied", "entries": entries }),
        Drift::ShardDiffers(model) => json!({ "node": node, "kind": "shard", "other": model }),
    }
}

fn text(text: &str) -> String {
    text_of_at_most(text, CHARS_MAX)
}

/// A server's text as the page shows it. Characters that would be invisible, or would change the direction of the text around them, are
/// spelled out as escapes.
fn text_of_at_most(text: &str, chars_max: usize) -> String {
    let mut shown = String::new();
    for c in text.chars().take(chars_max) {
        if c.is_control() || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            shown.extend(c.escape_unicode());
        } else {
            shown.push(c);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_cannot_hide_or_grow() {
        assert_eq!(text("a\n\u{202e}é"), r"a\u{a}\u{202e}é");
        assert_eq!(text(&"x".repeat(9999)).len(), CHARS_MAX);
    }
}
