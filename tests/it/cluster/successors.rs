//! A primary of a cluster hands over before it stops, although its first choice cannot be reached.

use crate::support::groups::nodes::{Nodes, ok, run};
use crate::support::{Product, free_port};

#[test]
fn a_stopping_primary_passes_over_an_unreachable_replica_and_finds_the_next_by_name() {
    let mut nodes = Nodes::apart(1, Product::Ours, &["--shutdown-on-sigterm", "failover", "--shutdown-timeout", "30"]);
    let closed_port = free_port().to_string();
    nodes.add(&["--replica-priority", "1", "--replica-announce-port", &closed_port]);
    nodes.add(&["--replica-announce-ip", "localhost"]);
    ok(&nodes[0], "CLUSTER ADDSLOTSRANGE 0 16383");
    for at in [1, 2] {
        ok(&nodes[0], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[at].port));
    }
    nodes.settle();
    for at in [1, 2] {
        ok(&nodes[at], &format!("CLUSTER REPLICATE {}", nodes.ids[0]));
        nodes.wait_for_replica(at, 0);
    }
    // The priorities come with the acknowledgements.
    ok(&nodes[0], "SET k v");
    assert_eq!(run(&nodes[0], "WAIT 2 0"), "2");
    nodes.all[0].signal("TERM");
    nodes.all[0].wait_for_end();
    nodes[0].expect_log(&format!("127.0.0.1:{closed_port} to take over"));
    assert_eq!(nodes[2].info("role"), "master");
}
