//! Slow, steady work deposes no primary.

use super::Voters;
use crate::support::throttle::Throttle;
use crate::support::{Product, Server};

/// Long enough for a loaded machine to run each server's timers.
const FAILOVER_AFTER_MS: usize = 2000;

/// The voters replace a silent primary from now on, and a reply waits for no longer than that without progress.
fn arm(group: &Voters) {
    let ms = FAILOVER_AFTER_MS.to_string();
    for server in &group.0 {
        server.ok(&["CONFIG", "SET", "quorum-failover-after", &ms, "quorum-timeout", &ms]);
    }
}

#[track_caller]
fn assert_undisturbed(group: &Voters) {
    assert_eq!(group.settle(3), 0);
    for server in &group.0 {
        assert_eq!(server.number("quorum_promised_epoch"), 1, "{}", server.log());
    }
    assert_eq!((group.0[0].number("sync_full"), group.0[0].number("quorum_timeouts")), (2, 0), "{}", group.0[0].log());
}

#[test]
fn a_write_that_takes_long_to_cross_the_link_commits() {
    const BYTES_PER_S: usize = 500_000;
    let mut group = Voters(vec![Server::start(Product::Ours, &Voters::options(&[]))]);
    let link = Throttle::before(group.0[0].port, BYTES_PER_S);
    let port = link.port().to_string();
    group.0[0].ok(&["CONFIG", "SET", "replica-announce-ip", "127.0.0.1", "replica-announce-port", &port]);
    for _ in 0..2 {
        group.0.push(Server::start(Product::Ours, &Voters::options(&["--replicaof", "127.0.0.1", &port])));
    }
    group.settle(3);
    arm(&group);
    let len = 2 * BYTES_PER_S * FAILOVER_AFTER_MS / 1000;
    group.0[0].ok(&["SET", "big", &"x".repeat(len)]);
    group.wait(|| group.0.iter().all(|server| server.int(&["STRLEN", "big"]) == len as i64));
    assert_undisturbed(&group);
}
