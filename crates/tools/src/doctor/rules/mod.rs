//! The rules: pure functions from facts to findings. Each check's name is part of the output, and has a row in docs/doctor.md.
//!
//! A rule says nothing where a fact is missing, because `nodes.rs` reports the node or the permission that would have supplied it.

mod alike;
mod cluster;
mod failover;
mod logins;
mod nodes;
mod replication;
mod server;
mod sharing;

use super::facts::Facts;
use std::collections::BTreeMap;

/// How urgent a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// It may be intended.
    Note,
    /// The next failure will do more harm than it has to, or something could not be examined.
    Warning,
    /// Data or availability is at risk now.
    Critical,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

#[derive(Debug)]
pub struct Finding {
    pub check: &'static str,
    pub severity: Severity,
    /// The positions of the nodes that it is about.
    pub nodes: Vec<usize>,
    pub reason: String,
    pub cure: String,
}

/// The findings so far.
#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    /// Adds a finding. The same words about further nodes join the finding that has them already.
    fn add(&mut self, severity: Severity, check: &'static str, nodes: &[usize], reason: &str, cure: &str) {
        let is_same =
            |own: &&mut Finding| (own.severity, own.check, &*own.reason, &*own.cure) == (severity, check, reason, cure);
        match self.0.iter_mut().find(is_same) {
            Some(finding) => finding.nodes.extend(nodes),
            None => self.0.push(Finding {
                check,
                severity,
                nodes: nodes.to_vec(),
                reason: reason.into(),
                cure: cure.into(),
            }),
        }
    }
}

/// All findings, the most urgent first.
pub fn examine(facts: &Facts) -> Vec<Finding> {
    let mut found = Findings::default();
    for rules in [
        nodes::examine,
        server::examine,
        replication::examine,
        failover::examine,
        logins::examine,
        cluster::examine,
        sharing::examine,
        alike::examine,
    ] {
        rules(facts, &mut found);
    }
    let mut ordered = Vec::new();
    for severity in [Severity::Critical, Severity::Warning, Severity::Note] {
        ordered.extend(found.0.extract_if(.., |finding| finding.severity == severity));
    }
    for finding in &mut ordered {
        finding.nodes = (0..facts.topology.nodes.len()).filter(|at| finding.nodes.contains(at)).collect();
    }
    ordered
}

/// The nodes on the host that has the most of these.
fn on_fullest_host(facts: &Facts, nodes: &[usize]) -> Vec<usize> {
    let on_host_of =
        |node: &usize| nodes.iter().copied().filter(|other| facts.host(*other) == facts.host(*node)).collect();
    nodes.iter().map(on_host_of).max_by_key(Vec::len).unwrap_or_default()
}

/// If the nodes do not all have the same value: the nodes, and words such as `1 on a:1 and 2 more; 2 on b:1`.
fn disagreement(facts: &Facts, values: Vec<(usize, String)>) -> Option<(Vec<usize>, String)> {
    let nodes = values.iter().map(|(at, _)| *at).collect();
    let mut holders: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (at, value) in values {
        holders.entry(value).or_default().push(at);
    }
    let words = |(value, nodes): (&String, &Vec<usize>)| {
        let more = if nodes.len() > 1 { format!(" and {} more", nodes.len() - 1) } else { String::new() };
        format!("{:.300} on {}{more}", if value.is_empty() { "\"\"" } else { value }, facts.address(nodes[0]))
    };
    (holders.len() > 1).then(|| (nodes, holders.iter().map(words).collect::<Vec<_>>().join("; ")))
}

#[cfg(test)]
mod tests;
