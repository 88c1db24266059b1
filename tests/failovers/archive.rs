//! The archiver follows each new primary, and a restore has the writes of all of them.

use crate::support::archive::{Archive, address};
use crate::support::data::assert_same;
use crate::support::groups::replicas::Group;
use crate::support::{PATIENCE, Product, wait_until};

#[test]
fn its_own_group_is_found_after_two_handovers_and_without_the_given_address() {
    let mut group = Group::start(Product::Ours, 2, &[]);
    let mut archive = Archive::of(&group.0[0], &[]);
    archive.stop();
    for (from, to) in [(0, 1), (1, 2)] {
        group.0[from].ok(&["FAILOVER", "TO", "127.0.0.1", &group.0[to].port.to_string()]);
        wait_until(PATIENCE, || group.0[to].info("role") == "master");
        for other in [from, 3 - from - to] {
            wait_until(PATIENCE, || {
                group.0[other].info("role") == "slave" && group.0[other].info("master_failover_state") == "no-failover"
            });
            group.0[other].call(&["REPLICAOF", "127.0.0.1", &group.0[to].port.to_string()]);
            wait_until(PATIENCE, || group.0[other].info("master_replid") == group.0[to].info("master_replid"));
            group.0[other].wait_for_link();
        }
    }
    group.0[2].ok(&["SET", "key", "1"]);
    for is_retired in [false, true] {
        if is_retired {
            group.0[0].kill();
        }
        archive.restart();
        archive.expect_log(&format!("Following {}", address(&group.0[2])));
        archive.stop();
    }
    assert_same(&archive.restored(&[]), &group.0[2]);
}
