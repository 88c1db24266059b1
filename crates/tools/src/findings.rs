//! Prints a verdict and its findings for `doctor` and `group`, for people and as JSON. Every text may quote another machine, so control
//! characters are escaped here.

use crate::cli::format::{self, Delimiters, Style};
use base::text::as_line;
use client::health::{DisasterCost, Finding, Health};
use client::topology::{Node, Topology};
use resp::Value;
use std::io::{self, Write};

/// How many nodes the heading of a finding names.
const NAMED_MAX: usize = 6;

/// The first line of a finding: its severity, its check, and its nodes under the names that `name` gives them.
pub fn heading(topology: &Topology, finding: &Finding, name: impl Fn(&Node) -> String) -> String {
    let mut nodes: Vec<String> = finding.nodes.iter().take(NAMED_MAX).map(|at| name(&topology.nodes[*at])).collect();
    if finding.nodes.len() > NAMED_MAX {
        nodes.push(format!("and {} more", finding.nodes.len() - NAMED_MAX));
    }
    as_line(format!("{}: {} {}", finding.severity.name(), finding.check, nodes.join(", ")).trim_end()).into_owned()
}

/// A finding as three lines.
pub fn paragraph(topology: &Topology, finding: &Finding, name: impl Fn(&Node) -> String) -> String {
    let (reason, cure) = (as_line(&finding.reason), as_line(&finding.cure));
    format!("{}\n  Reason: {reason}\n  Fix:    {cure}\n", heading(topology, finding, name))
}

pub fn address(node: &Node) -> String {
    node.address.bracketed()
}

pub fn string(text: &str) -> Value {
    Value::Bulk(as_line(text).as_bytes().to_vec())
}

pub fn number(number: Option<u64>) -> Value {
    number.and_then(|number| number.try_into().ok()).map_or(Value::Null, Value::Int)
}

pub fn object(fields: Vec<(&str, Value)>) -> Value {
    Value::Map(fields.into_iter().map(|(name, value)| (string(name), value)).collect())
}

/// One JSON object with the verdict, the findings, and the tool's own fields.
pub fn json(topology: &Topology, health: &Health, findings: &[Finding], own: Vec<(&str, Value)>) -> Vec<u8> {
    let finding = |finding: &Finding| {
        let nodes = finding.nodes.iter().map(|at| string(&address(&topology.nodes[*at])));
        object(vec![
            ("check", string(finding.check)),
            ("severity", string(finding.severity.name())),
            ("nodes", Value::Array(nodes.collect())),
            ("reason", string(&finding.reason)),
            ("cure", string(&finding.cure)),
        ])
    };
    let disaster_cost_ms =
        if let Some(DisasterCost::Milliseconds(ms)) = health.disaster_cost { Some(ms) } else { None };
    let verdict = object(vec![
        ("name", health.name.as_deref().map_or(Value::Null, string)),
        ("level", string(health.level.name())),
        ("summary", string(&health.summary)),
        ("headline", string(&health.headline())),
        ("survivable_losses", number(health.survivable_losses)),
        ("disaster_cost_ms", number(disaster_cost_ms)),
        ("archive_lag_ms", number(health.archive.map(|lag| lag.ms))),
    ]);
    let mut fields = vec![("health", verdict)];
    fields.extend(own);
    fields.push(("findings", Value::Array(findings.iter().map(finding).collect())));
    let all = object(fields);
    let mut out = Vec::new();
    format::reply(&all, Style::Json, false, &Delimiters { element: Vec::new(), reply: Vec::new() }, &mut out);
    out
}

/// Writes to the standard output. A reader that has left, such as `head`, does not change the exit status.
pub fn print(text: &[u8]) -> io::Result<()> {
    match io::stdout().write_all(text) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}
