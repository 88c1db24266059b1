//! A commit quorum of an earlier release, upgraded while it runs.

use super::Voters;
use crate::support::{Product, Server};

/// `RELEASED_PROGRAM` names a build of a release with commit quorums.
#[test]
#[ignore = "needs the build of an earlier release, which .ci/nightly makes"]
fn the_voters_of_an_earlier_release_keep_their_ids_through_a_rolling_upgrade() {
    let old = std::env::var_os("RELEASED_PROGRAM").expect("RELEASED_PROGRAM");
    let options = Voters::options(&["--appendonly", "yes"]);
    let mut group = Voters(Vec::new());
    for _ in 0..3 {
        let port = group.0.first().map(|primary| primary.port.to_string());
        let follow: Vec<&str> = port.iter().flat_map(|port| ["--replicaof", "127.0.0.1", port]).collect();
        let mut server = Server::prepare(Product::Ours, &[&options[..], &follow].concat());
        // The program acts by the name that it is called by.
        let link = server.folder.path().join("redis-server");
        std::os::unix::fs::symlink(&old, &link).unwrap();
        server.program = Some(link);
        server.restart();
        group.0.push(server);
    }
    assert_eq!(group.settle(3), 0);
    assert!(!group.0[0].text(&["INFO", "replication"]).contains("quorum_unfit"), "it runs the earlier release");
    let ids = |group: &Voters| group.0.iter().map(|server| server.info("quorum_id")).collect::<Vec<_>>();
    let (first_ids, mut count) = (ids(&group), 0);
    // After each step, both releases lead the others once, while there are both.
    for number in [2, 1, 0] {
        let primary = group.settle(3);
        assert_ne!(primary, number);
        group.0[number].shutdown(&[]);
        group.0[number].program = None;
        let port = group.0[primary].port.to_string();
        // The earlier release gets a plain stream, and need not know the zones.
        let new = ["--repl-compression", "zstd", "--availability-zone", ["a", "b", "c"][number]];
        group.0[number].restart_with(&[&options[..], &new, &["--replicaof", "127.0.0.1", &port]].concat());
        for successor in [number, if number == 1 { 2 } else { 0 }] {
            group.settle(3);
            group.0[successor].ok(&["REPLICAOF", "NO", "ONE"]);
            group.wait_for(successor, "leading");
            count += 1;
            assert_eq!(group.0[successor].int(&["INCR", "n"]), count);
        }
    }
    group.wait(|| group.0[0].info("quorum_survives_primary_loss") == "1");
    assert_eq!(ids(&group), first_ids);
}
