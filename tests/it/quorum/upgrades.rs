//! A commit quorum of an earlier release, upgraded while it runs.

use super::recoveries::{DURABLE, replace_primary, write_tail};
use crate::support::data::{assert_same, fill};
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::Voters;
use crate::support::starts::start_earlier_release;
use crate::support::{Product, Server};

/// `RELEASED_PROGRAM` names a build of a release with commit quorums.
#[test]
#[ignore = "needs the build of an earlier release, which .ci/nightly makes"]
fn the_voters_of_an_earlier_release_keep_their_ids_through_a_rolling_upgrade() {
    let old = std::env::var_os("RELEASED_PROGRAM").expect("RELEASED_PROGRAM");
    let options = Voters::options(&["--appendonly", "yes"]);
    let mut group = Voters(start_following(3, |_, role| {
        let mut server = Server::prepare(Product::Ours, &[&options, role].concat());
        // The program acts by the name that it is called by.
        let link = server.folder.path().join("redis-server");
        std::os::unix::fs::symlink(&old, &link).unwrap();
        server.program = Some(link);
        server.restart();
        server
    }));
    assert_eq!(group.settle(3), 0);
    assert_ne!(group.0[0].info("rekindle_version"), env!("CARGO_PKG_VERSION"), "it runs the earlier release");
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

#[test]
#[ignore = "needs the build of an earlier release, which .ci/nightly makes"]
fn an_earlier_release_and_redis_read_the_files_of_a_rollback_and_of_a_full_sync() {
    let mut group = Voters::start(&DURABLE);
    fill(&group.0[0], 300, 1);
    write_tail(&mut group, &[]);
    group.0[0].kill();
    replace_primary(&mut group);
    group.0[0].restart();
    group.settle(3);
    assert_eq!(group.0[0].number("quorum_rollbacks"), 1);

    group.add(&DURABLE);
    for number in [3, 0] {
        group.0[number].wait_for_offset_of(&group.0[1]);
        group.wait(|| group.0[number].info("aof_rewrite_in_progress") == "0");
        let id = group.0[number].info("quorum_id");
        group.0[number].shutdown(&["NOW"]);

        let mut redis = Server::prepare(Product::Redis, &DURABLE);
        let files = group.0[number].folder.path().join("appendonlydir");
        assert!(
            std::process::Command::new("cp").arg("-r").arg(files).arg(redis.folder.path()).status().unwrap().success()
        );
        redis.restart();
        assert_same(&redis, &group.0[1]);

        start_earlier_release(&mut group.0[number]);
        group.0[number].wait_for_offset_of(&group.0[1]);
        assert_same(&group.0[1], &group.0[number]);
        assert_eq!(group.0[number].info("quorum_id"), id);
        assert!(!group.0[number].text(&["INFO", "replication"]).contains("master_sync_last_bytes"));
    }
}
