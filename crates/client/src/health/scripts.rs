//! Servers that a script keeps busy. They refuse `INFO` too, so that error is usually all that is known of them.

use super::Findings;
use super::Severity::{Critical, Warning};
use crate::Failure;
use crate::listing::Address;
use crate::server::Writes;
use crate::topology::{Node, Role, Topology};
use base::text::as_line;

/// How to end the script of a server, without the last full stop.
pub fn script_cure(server: &Address) -> String {
    format!(
        "Run rekindle cli -h {} -p {} SCRIPT KILL, or FUNCTION KILL for a function. \
         If the script has written, send SHUTDOWN NOSAVE and start the server again, which drops all that its files lack. \
         In a commit quorum, script-time-limit does this by itself",
        as_line(&server.host),
        server.port
    )
}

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
            .add(severity, "script-running", &[at], reason, format!("{}.", script_cure(&node.address)))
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
