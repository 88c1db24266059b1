//! The doctor's report, for people and as JSON.

use super::facts::Facts;
use crate::findings::{self, address, number, object, string};
use base::text::as_line;
use client::health::{Finding, Health, Level, Severity, archive_lag_in_words, counted};
use client::topology::{Node, Role};
use resp::Value;
use std::fmt::Write;

pub fn text(facts: &Facts, health: &Health, findings: &[Finding]) -> String {
    let mut out = String::new();
    for finding in findings {
        let _ = writeln!(out, "{}", findings::paragraph(&facts.topology, finding, address));
    }
    let with_role = |role| facts.topology.with_role(role).len() as u64;
    let with_severity = |severity| findings.iter().filter(|finding| finding.severity == severity).count() as u64;
    let is_set_up_badly = health.level == Level::Healthy && findings.len() as u64 > with_severity(Severity::Note);
    let caveat = if is_set_up_badly { " Its set-up has the faults above." } else { "" };
    let _ = writeln!(out, "{}{caveat}", as_line(&health.state()));
    if let Some(lag) = health.archive {
        let _ = writeln!(out, "The archive is {}.", archive_lag_in_words(lag));
    }
    let totals = if findings.is_empty() {
        "nothing found".to_owned()
    } else {
        let warnings = counted(with_severity(Severity::Warning), "warning", "warnings");
        let notes = counted(with_severity(Severity::Note), "note", "notes");
        format!("{} critical, {warnings}, {notes}", with_severity(Severity::Critical))
    };
    let primaries = counted(with_role(Role::Primary), "primary", "primaries");
    let replicas = counted(with_role(Role::Replica), "replica", "replicas");
    let sentinels = counted(with_role(Role::Sentinel), "sentinel", "sentinels");
    let _ = writeln!(out, "Examined {primaries}, {replicas} and {sentinels}: {totals}.");
    out
}

pub fn json(facts: &Facts, health: &Health, findings: &[Finding]) -> Vec<u8> {
    let node = |node: &Node| {
        let product = node.report.as_ref().ok().map(|report| report.product());
        let lag = node.server().and_then(|server| server.archive);
        object(vec![
            ("address", string(&address(node))),
            ("role", string(node.role.name())),
            ("follows", node.link.map_or(Value::Null, |link| string(&facts.address(link.primary)))),
            ("answers", Value::Bool(node.report.is_ok())),
            ("product", product.map_or(Value::Null, |(product, _)| string(product.name()))),
            ("version", product.map_or(Value::Null, |(_, version)| string(version))),
            ("archive_lag_ms", number(lag.map(|lag| lag.ms))),
            ("archive_lag_bytes", number(lag.and_then(|lag| lag.bytes))),
        ])
    };
    let nodes = Value::Array(facts.topology.nodes.iter().map(node).collect());
    findings::json(&facts.topology, health, findings, vec![("nodes", nodes)])
}
