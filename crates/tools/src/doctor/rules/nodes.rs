//! What the doctor was not allowed to see on nodes that have answered.

use super::Findings;
use super::Severity::Warning;
use crate::doctor::facts::Facts;
use client::health::{login_cure, report_unexamined};
use client::topology::Standing;
use client::{Admission, Failure};

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    for (at, node) in facts.topology.nodes.iter().enumerate() {
        let Ok(report) = &node.report else { continue };
        let details = facts.details[at].as_ref();
        let failures = [details.and_then(|details| details.as_ref().err()), facts.rehearsals[at].failure.as_ref()];
        for failure in failures.into_iter().flatten() {
            report_unexamined(at, node, failure, found);
        }
        // A sentinel at the first address is offered the servers' user too.
        if report.admission == Admission::OpenAfterRefusal && (node.is_server() || node.standing != Standing::First) {
            let reason = "The node refuses the user or the password, and was examined as the default user.";
            found.add(Warning, "login-refused", &[at], reason, login_cure(node));
        }
        let more = details.and_then(|details| details.as_ref().ok()).map_or(&[][..], |details| &details.refusals);
        for refusal in report.refusals.iter().chain(more) {
            report_unexamined(at, node, &Failure::Refused(refusal.clone()), found);
        }
    }
}
