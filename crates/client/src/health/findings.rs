//! A finding, and the list in which rules collect findings.

use super::Cure;

/// The critical checks whose faults do no harm until the primary fails.
const RISKS: [&str; 1] = ["no-election-possible"];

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
    /// The severity as a word.
    pub fn name(self) -> &'static str {
        match self {
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// Something that is wrong, and what to do about it.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The name of the check, which is part of the tools' output.
    pub check: &'static str,
    /// How urgent the finding is.
    pub severity: Severity,
    /// The indexes of the nodes that the finding is about.
    pub nodes: Vec<usize>,
    /// What is wrong, in sentences.
    pub reason: String,
    /// What to do, with the command if there is one, in the words for the place where the servers run.
    pub cure: String,
    /// The same before it was worded.
    pub(super) steps: Cure,
    /// The fault in a few words, for the verdict. `None` if the finding is about the set-up, or about a node that could not be examined.
    pub summary: Option<String>,
}

impl Finding {
    /// Marks the finding as a fault in the group's present state.
    pub(super) fn summarize(&mut self, summary: impl Into<String>) {
        self.summary = Some(summary.into());
    }
}

/// The findings so far.
#[derive(Debug, Default)]
pub struct Findings(Vec<Finding>);

impl From<Vec<Finding>> for Findings {
    fn from(findings: Vec<Finding>) -> Self {
        Self(findings)
    }
}

impl Findings {
    /// Adds a finding. If an earlier finding has the same words, that finding gets the nodes instead.
    pub fn add(
        &mut self,
        severity: Severity,
        check: &'static str,
        nodes: &[usize],
        reason: &str,
        steps: impl Into<Cure>,
    ) -> &mut Finding {
        let steps: Cure = steps.into();
        let cure = steps.on_machines();

        let is_same =
            |own: &Finding| (own.severity, own.check, &*own.reason, &own.cure) == (severity, check, reason, &cure);
        let at = self.0.iter().position(is_same).unwrap_or_else(|| {
            self.0.push(Finding {
                check,
                severity,
                nodes: Vec::new(),
                reason: reason.into(),
                cure,
                steps,
                summary: None,
            });
            self.0.len() - 1
        });
        self.0[at].nodes.extend(nodes);
        &mut self.0[at]
    }

    /// Makes a warning of the note whose reason begins like this. Returns whether there is one.
    pub fn raise(&mut self, check: &str, beginning: &str) -> bool {
        let mut notes = self.0.iter_mut().filter(|own| own.severity == Severity::Note && own.check == check);
        let Some(note) = notes.find(|own| own.reason.starts_with(beginning)) else { return false };
        note.severity = Severity::Warning;
        true
    }

    /// Whether one of these checks has a finding about this node.
    pub fn has(&self, checks: &[&str], node: usize) -> bool {
        self.0.iter().any(|finding| checks.contains(&finding.check) && finding.nodes.contains(&node))
    }

    /// All findings, the most urgent first, and otherwise in the order in which they were added.
    /// A fault that does harm now is more urgent than a risk of the same severity.
    pub fn into_sorted(mut self) -> Vec<Finding> {
        self.0.sort_by_key(|finding| (std::cmp::Reverse(finding.severity), RISKS.contains(&finding.check)));
        for finding in &mut self.0 {
            finding.nodes.sort_unstable();
            finding.nodes.dedup();
        }
        self.0
    }
}
