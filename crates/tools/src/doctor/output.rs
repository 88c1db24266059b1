//! The findings for people and as JSON. Every text may quote another machine, so control characters are escaped here.

use super::facts::Facts;
use super::rules::{Finding, Severity};
use crate::cli::format::{self, Delimiters, Style};
use base::text::as_line;
use client::tool::size;
use client::topology::{ArchiveLag, Role};
use resp::Value;
use std::fmt::Write;

/// How many nodes the heading of a finding names.
const NAMED_MAX: usize = 6;

fn counted(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// How far an archive is behind, in words.
pub fn behind(lag: ArchiveLag) -> String {
    let rest = match lag.bytes {
        Some(bytes) => format!("and {} behind", size(bytes)),
        None if lag.has_archiver => "behind, without a snapshot".into(),
        None => "behind".into(),
    };
    format!("{:.1} s {rest}", lag.ms as f64 / 1000.0)
}

pub fn text(facts: &Facts, findings: &[Finding]) -> String {
    let mut out = String::new();
    for finding in findings {
        let mut nodes: Vec<String> = finding.nodes.iter().take(NAMED_MAX).map(|at| facts.address(*at)).collect();
        if finding.nodes.len() > NAMED_MAX {
            nodes.push(format!("and {} more", finding.nodes.len() - NAMED_MAX));
        }
        let heading = format!("{}: {} {}", finding.severity.name(), finding.check, nodes.join(", "));
        let [heading, reason, cure] = [heading.trim_end(), &finding.reason, &finding.cure].map(as_line);
        let _ = writeln!(out, "{heading}\n  Reason: {reason}\n  Cure:   {cure}\n");
    }
    let lags = facts.topology.nodes.iter().filter_map(|node| node.report.as_ref().ok()?.archive_lag());
    if let Some(lag) = lags.max_by_key(|lag| lag.ms) {
        let _ = writeln!(out, "The archive is {}.", behind(lag));
    }
    let with_role = |role| facts.topology.with_role(role).len();
    let with_severity = |severity| findings.iter().filter(|finding| finding.severity == severity).count();
    let verdict = if findings.is_empty() {
        "nothing found".to_owned()
    } else {
        let warnings = counted(with_severity(Severity::Warning), "warning", "warnings");
        let notes = counted(with_severity(Severity::Note), "note", "notes");
        format!("{} critical, {warnings}, {notes}", with_severity(Severity::Critical))
    };
    let primaries = counted(with_role(Role::Primary), "primary", "primaries");
    let replicas = counted(with_role(Role::Replica), "replica", "replicas");
    let sentinels = counted(with_role(Role::Sentinel), "sentinel", "sentinels");
    let _ = writeln!(out, "Examined {primaries}, {replicas} and {sentinels}: {verdict}.");
    out
}

fn string(text: &str) -> Value {
    Value::Bulk(as_line(text).as_bytes().to_vec())
}

fn object(fields: Vec<(&str, Value)>) -> Value {
    Value::Map(fields.into_iter().map(|(name, value)| (string(name), value)).collect())
}

pub fn json(facts: &Facts, findings: &[Finding]) -> Vec<u8> {
    let address = |at: &usize| string(&facts.address(*at));
    let node = |at: usize| {
        let node = &facts.topology.nodes[at];
        let product = node.report.as_ref().ok().map(|report| report.product());
        let lag = node.report.as_ref().ok().and_then(|report| report.archive_lag());
        let number = |number: Option<u64>| number.and_then(|n| n.try_into().ok()).map_or(Value::Null, Value::Int);
        object(vec![
            ("address", address(&at)),
            ("role", string(node.role.name())),
            ("follows", node.link.map_or(Value::Null, |link| address(&link.primary))),
            ("answers", Value::Bool(node.report.is_ok())),
            ("product", product.map_or(Value::Null, |(product, _)| string(product.name()))),
            ("version", product.map_or(Value::Null, |(_, version)| string(version))),
            ("archive_lag_ms", number(lag.map(|lag| lag.ms))),
            ("archive_lag_bytes", number(lag.and_then(|lag| lag.bytes))),
        ])
    };
    let finding = |finding: &Finding| {
        object(vec![
            ("check", string(finding.check)),
            ("severity", string(finding.severity.name())),
            ("nodes", Value::Array(finding.nodes.iter().map(address).collect())),
            ("reason", string(&finding.reason)),
            ("cure", string(&finding.cure)),
        ])
    };
    let all = object(vec![
        ("nodes", Value::Array((0..facts.topology.nodes.len()).map(node).collect())),
        ("findings", Value::Array(findings.iter().map(finding).collect())),
    ]);
    let mut out = Vec::new();
    format::reply(&all, Style::Json, false, &Delimiters { element: Vec::new(), reply: Vec::new() }, &mut out);
    out
}
