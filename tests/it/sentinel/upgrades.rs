//! Servers and sentinels of the last release, upgraded while they run.

use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::starts::start_earlier_release;
use crate::support::{PATIENCE, Product, Server, holds_within, wait_until};

const NAMED: [&str; 2] = ["--group-name", "shop"];

/// Has one sentinel move the primary, waits until all agree, and returns the new primary's number.
fn fail_over(group: &Group, sentinels: &[Sentinel], leader: usize) -> usize {
    let old = sentinels[leader].primary_port();
    for sentinel in sentinels.iter() {
        sentinel.wait_to_know(2, 2);
    }
    wait_until(PATIENCE, || sentinels[leader].text(&["SENTINEL", "FAILOVER", NAME, "COORDINATED"]) == "OK");
    let port = sentinels[leader].wait_for_switch_from(old);
    let agree =
        holds_within(PATIENCE, || sentinels.iter().all(|sentinel| sentinel.primary("port") == port.to_string()));
    assert!(agree, "{}", sentinels[leader].log());
    group.wait_for_replicas(group.number_of(port));
    group.number_of(port)
}

/// `RELEASED_PROGRAM` names a build of the last release.
#[test]
#[ignore = "needs the build of the last release, which .ci/nightly makes"]
fn a_sentinel_group_of_the_last_release_fails_over_at_each_step_of_a_rolling_upgrade() {
    let mut group = Group((0..3).map(|_| Server::prepare(Product::Ours, &NAMED)).collect());
    for server in &mut group.0 {
        start_earlier_release(server);
    }
    for replica in &group.0[1..] {
        replica.follow(&group.0[0]);
    }
    group.wait_for_replicas(0);
    let lines = group.watched(2, 5000, &format!("sentinel failover-timeout {NAME} 3000\ngroup-name shop\n"));
    let mut sentinels = [(); 3].map(|()| Sentinel::prepare(Product::Ours, &lines));
    for sentinel in &mut sentinels {
        start_earlier_release(sentinel);
        sentinel.hurry();
    }
    let ids = |sentinels: &[Sentinel; 3]| sentinels.each_ref().map(|sentinel| sentinel.text(&["SENTINEL", "MYID"]));
    let (first_ids, mut primary, mut count) = (ids(&sentinels), fail_over(&group, &sentinels, 0), 0);
    for number in 0..3 {
        sentinels[number].shutdown(&[]);
        sentinels[number].program = None;
        sentinels[number].restart();
        sentinels[number].hurry();
        primary = if primary == number { fail_over(&group, &sentinels, number) } else { primary };
        let port = group.0[primary].port.to_string();
        group.0[number].shutdown(&[]);
        group.0[number].program = None;
        group.0[number].restart_with(&[&NAMED[..], &["--replicaof", "127.0.0.1", &port]].concat());
        group.wait_for_replicas(primary);
        // Both releases lead a failover, while there are both.
        for leader in [number, (number + 1) % 3] {
            primary = fail_over(&group, &sentinels, leader);
            count += 1;
            assert_eq!(group.0[primary].int(&["INCR", "n"]), count);
        }
    }
    assert_eq!(ids(&sentinels), first_ids);
    assert!(sentinels.iter().all(|sentinel| sentinel.info("group_name") == "shop"));
}
