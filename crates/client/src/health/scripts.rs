//! Servers that a script keeps busy. They refuse `INFO` too, so that error is usually all that is known of them.

use super::Findings;
use super::Severity::{Critical, Warning};
use crate::Failure;
use crate::server::Writes;
use crate::topology::{Node, Role, Topology};

/// How to end a script, without the last full stop.
pub const SCRIPT_CURE: &str = "Send that server SCRIPT KILL, or FUNCTION KILL for a function. \
    If the script has written, send SHUTDOWN NOSAVE and start the server again, which drops all that its files lack. \
    In a commit quorum, script-time-limit does this by itself";

pub(super) fn examine(topology: &Topology, found: &mut Findings) {
    let takes_writes = topology.servers().any(|seen| seen.server.writes == Writes::Accepted);

    for (at, node) in topology.nodes.iter().enumerate() {
        if !runs_script(node) {
            continue;
        }

        let severity = if node.role == Role::Primary || !takes_writes { Critical } else { Warning };
        let reason = "A script has run for longer than busy-reply-threshold, so the server answers its clients with BUSY. \
            Its log names the script.";
        found
            .add(severity, "script-running", &[at], reason, &format!("{SCRIPT_CURE}."))
            .summarize("A script blocks a server");
    }
}

fn runs_script(node: &Node) -> bool {
    if let Err(Failure::Refused(refusal)) = &node.report {
        return refusal.is_for_script();
    }

    // A server's own page needs no command to examine that server.
    node.server().is_some_and(|server| server.writes.obstacle() == Some("BUSY"))
}
