//! Writes a [`Topology`] as JSON for the page. `page/page.js` has the types.
//!
//! Only the fields that are named here leave the server. Others, such as `master_stream_error`, may quote keys.

use client::Failure;
use client::health::{Finding, Health};
use client::topology::{Drift, Event, Link, LinkState, Node, Report, Shard, Standing, Topology};
use std::fmt::Write;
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
    let tree = |tree: &Vec<(usize, usize)>| array(&mut tree.iter().map(|(at, depth)| format!("[{at},{depth}]")));
    object(&[
        ("at_ms", at_ms.to_string()),
        ("period_ms", period.as_millis().to_string()),
        ("name", or_null(health.name.as_deref().map(text))),
        ("health", verdict(&health)),
        ("is_cluster", topology.is_cluster().to_string()),
        ("is_truncated", topology.is_truncated.to_string()),
        ("nodes", array(&mut topology.nodes.iter().map(|own| node(topology, own)))),
        ("trees", array(&mut topology.trees().iter().map(tree))),
        ("shards", array(&mut topology.shards.iter().map(shard))),
        ("drifts", array(&mut topology.drifts().into_iter().map(drift))),
    ])
}

fn verdict(health: &Health) -> String {
    // List only faults. The page has its own notes on nodes that were not examined, because the advice in those findings names options of
    // the command-line tools.
    let faults = health.findings.iter().filter(|finding| finding.summary.is_some());
    object(&[
        ("level", text(health.level.name())),
        ("summary", text(&health.summary)),
        ("headline", text_of_at_most(&health.headline(), SENTENCE_CHARS_MAX)),
        ("findings", array(&mut faults.take(FINDINGS_MAX).map(finding))),
    ])
}

fn finding(finding: &Finding) -> String {
    object(&[
        ("check", text(finding.check)),
        ("severity", text(finding.severity.name())),
        ("nodes", array(&mut finding.nodes.iter().map(usize::to_string))),
        ("reason", text_of_at_most(&finding.reason, SENTENCE_CHARS_MAX)),
        ("cure", text_of_at_most(&finding.cure, SENTENCE_CHARS_MAX)),
    ])
}

fn node(topology: &Topology, node: &Node) -> String {
    let watches = topology.nodes.iter().filter_map(|other| other.report.as_ref().ok()?.watch.as_ref());
    let peers = watches.flat_map(|watch| watch.replicas.iter().chain(&watch.sentinels).chain([&watch.primary]));
    let down_for =
        peers.filter(|peer| peer.is_down && (peer.address == node.address || node.aliases.contains(&peer.address)));
    object(&[
        ("address", text(&node.address.bracketed())),
        ("role", text(node.role.name())),
        ("is_own", (node.standing == Standing::First).to_string()),
        ("is_voter", node.is_voter.to_string()),
        ("is_loading", node.is_starting().to_string()),
        ("down_for_sentinels", down_for.count().to_string()),
        ("link", or_null(node.link.map(|own| link(node, own)))),
        ("failure", or_null(node.report.as_ref().err().map(failure))),
        ("report", or_null(node.report.as_ref().ok().map(report))),
    ])
}

fn link(replica: &Node, link: Link) -> String {
    // Where the primary has not answered, the replica may know its lag from the heartbeats.
    let lag_ms = link
        .lag_ms
        .or_else(|| replica.info().get("master_lag_ms").parse().ok().filter(|_| link.state == LinkState::Up));
    let state = match link.state {
        LinkState::Up => "up",
        LinkState::Syncing => "syncing",
        LinkState::Down => "down",
    };
    object(&[
        ("primary", link.primary.to_string()),
        ("state", text(state)),
        ("lag_ms", number(lag_ms)),
        ("lag_bytes", number(link.lag_bytes)),
    ])
}

fn failure(failure: &Failure) -> String {
    let kind = match failure {
        Failure::Unreachable(_) => "silent",
        Failure::NeedsLogin | Failure::LoginRefused | Failure::Refused(_) => "refused",
        Failure::NotAsked | Failure::Stranger => "unasked",
    };
    object(&[("kind", text(kind)), ("text", text(&failure.to_string()))])
}

fn report(report: &Report) -> String {
    let (product, version) = report.product();
    let count = |field| report.count(field).to_string();
    let watch = report.watch.as_ref().map(|watch| {
        object(&[
            ("primary", text(&watch.primary.address.bracketed())),
            ("is_down", watch.primary.is_down.to_string()),
            ("quorum", watch.quorum.to_string()),
        ])
    });
    let archive = report.server.archive.map(|lag| {
        object(&[
            ("lag_ms", lag.ms.to_string()),
            ("lag_bytes", number(lag.bytes)),
            ("has_archiver", lag.has_archiver.to_string()),
            ("is_stalled", lag.is_stalled().to_string()),
        ])
    });
    object(&[
        ("run_id", text(&report.server.run_id)),
        ("product", text(product.name())),
        ("version", text(version)),
        ("ops_per_s", report.server.ops_per_s.to_string()),
        ("memory_bytes", report.server.memory.used_bytes.to_string()),
        ("keys", report.keys().to_string()),
        ("write_obstacle", or_null(report.server.writes.obstacle().map(text))),
        ("shard", number(report.server.shard.map(|shard| shard.get().into()))),
        ("quorum_state", text(report.info.get("quorum_state"))),
        ("quorum_epoch", count("quorum_epoch")),
        ("shared_entries", count("shared_entries")),
        ("local_reads", count("local_reads")),
        ("relayed_reads", array(&mut relay::Reason::ALL.iter().filter_map(|reason| relayed_reads(report, *reason)))),
        ("archive", or_null(archive)),
        ("watched_groups", count("sentinel_masters")),
        ("watch", or_null(watch)),
        ("finds_cluster_down", report.cluster.as_ref().is_some_and(|view| view.is_down).to_string()),
        ("refusals", array(&mut report.refusals.iter().map(|refusal| text(&refusal.to_string())))),
        ("events", array(&mut report.events().iter().map(event))),
    ])
}

/// How many reads a replica has relayed for one reason, if any.
fn relayed_reads(report: &Report, reason: relay::Reason) -> Option<String> {
    let record = report.info.get(&format!("relayed_reads_{}", reason.word()));
    let reads = record.strip_prefix("reads=")?.parse::<u64>().ok().filter(|reads| *reads > 0)?;
    Some(object(&[("reason", text(reason.word())), ("reads", reads.to_string())]))
}

fn event(event: &Event) -> String {
    object(&[
        ("at_ms", event.at_ms.to_string()),
        ("name", text(event.name)),
        ("primary", or_null(event.primary.as_ref().map(|primary| text(&primary.bracketed())))),
        ("down_ms", number(event.down_ms)),
        ("reason", text(event.reason)),
        ("bytes", number(event.bytes)),
        ("took_ms", number(event.took_ms)),
    ])
}

fn shard(shard: &Shard) -> String {
    object(&[
        ("primary", number(shard.primary.map(|at| at as u64))),
        ("is_failed", shard.is_failed.to_string()),
        ("slots", array(&mut shard.slots.ranges().map(|range| format!("[{},{}]", range.start(), range.end())))),
    ])
}

fn drift((at, drift): (usize, Drift)) -> String {
    let (kind, detail) = match drift {
        Drift::OptionOff(option) => ("off", ("option", text(option))),
        Drift::Lags(primary) => ("lags", ("other", primary.to_string())),
        Drift::Differs(primary) => ("differs", ("other", primary.to_string())),
        Drift::Unapplied(entries) => ("unapplied", ("entries", entries.to_string())),
        Drift::ShardDiffers(model) => ("shard", ("other", model.to_string())),
    };
    object(&[("node", at.to_string()), ("kind", text(kind)), detail])
}

fn object(fields: &[(&str, String)]) -> String {
    enclosed('{', &mut fields.iter().map(|(name, value)| format!("\"{name}\":{value}")), '}')
}

fn array(items: &mut dyn Iterator<Item = String>) -> String {
    enclosed('[', items, ']')
}

fn enclosed(open: char, items: &mut dyn Iterator<Item = String>, close: char) -> String {
    format!("{open}{}{close}", items.collect::<Vec<_>>().join(","))
}

fn or_null(value: Option<String>) -> String {
    value.unwrap_or_else(|| "null".to_owned())
}

fn number(number: Option<u64>) -> String {
    or_null(number.map(|number| number.to_string()))
}

fn text(text: &str) -> String {
    text_of_at_most(text, CHARS_MAX)
}

/// A JSON string. Characters that would be invisible, or would change the direction of the text around them, are spelled out as escapes.
fn text_of_at_most(text: &str, chars_max: usize) -> String {
    let mut json = String::from('"');
    for c in text.chars().take(chars_max) {
        match c {
            '"' | '\\' => json.extend(['\\', c]),
            _ if c.is_control()
                || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') =>
            {
                let _ = write!(json, "\\{}", c.escape_unicode());
            }
            _ => json.push(c),
        }
    }
    json + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_cannot_end_its_string_hide_or_grow() {
        assert_eq!(text("a\"\\\n\u{202e}é"), r#""a\"\\\\u{a}\\u{202e}é""#);
        assert_eq!(text(&"x".repeat(9999)).len(), CHARS_MAX + 2);
    }
}
