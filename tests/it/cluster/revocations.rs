//! A revocation on one shard is final on all, and the cluster forgets it only when that is safe.

use super::shared::{SEAL, agreed, cluster, has_user};
use crate::support::groups::nodes;
use crate::support::groups::nodes::{ok, run, wait_for};
use crate::support::lookups::logs_in;
use crate::support::{PATIENCE, Server, wait_until};

/// Waits until the servers keep nothing but their users and options: each name of a deleted user takes more than this.
#[track_caller]
fn wait_to_forget(servers: &[Server]) {
    wait_until(PATIENCE, || servers.iter().all(|server| server.number("shared_bytes") < 900));
}

fn long_name(number: usize, bytes: usize) -> String {
    format!("lease-{number}-{}", "x".repeat(bytes))
}

#[test]
fn a_later_edit_on_another_shard_undoes_no_revocation_of_a_shard_that_was_cut_off() {
    let nodes = cluster(&[], &[]);
    let names = ["deleted", "disabled", "rotated", "narrowed", "created"];
    for name in names {
        ok(&nodes[0], &format!("ACL SETUSER {name} on >old ~a:* +get +set"));
    }
    ok(&nodes[0], "CONFIG SET cluster-node-timeout 2000");
    for other in &nodes.all[1..] {
        other.freeze();
    }
    let mut client = nodes[0].client();
    // Inside a transaction nothing waits for the other shards.
    client.ok(&["MULTI"]);
    for line in
        ["DELUSER deleted created", "SETUSER disabled off", "SETUSER rotated <old >new", "SETUSER narrowed -set"]
    {
        client.call(&[&["ACL"][..], &line.split(' ').collect::<Vec<_>>()].concat());
    }
    assert_eq!(nodes::flat(&client.call(&["EXEC"])), "[2 OK OK OK]");
    nodes[0].freeze();
    for other in &nodes.all[1..] {
        other.thaw();
    }
    for name in names {
        assert!(logs_in(&nodes[1], name, "old"), "the shard was not cut off");
        wait_for(&nodes[1], &format!("ACL SETUSER {name} resetkeys ~b:*"), "OK");
    }
    wait_for(&nodes[1], "ACL SETUSER created reset on >new", "OK");
    nodes[0].thaw();

    wait_until(PATIENCE, || {
        nodes.all.iter().all(|server| !has_user(server, "deleted") && logs_in(server, "created", "new"))
    });
    agreed(&nodes.all, "ACL LIST");
    for server in &nodes.all {
        assert_eq!(names.map(|name| logs_in(server, name, "old")), [false, false, false, true, false]);
        assert!(logs_in(server, "rotated", "new") && run(server, "ACL DRYRUN rotated GET b:1") == "OK");
        assert!(run(server, "ACL DRYRUN narrowed SET b:1 v").contains("no permissions"));
    }
    wait_for(&nodes[2], "ACL SETUSER deleted on >again", "OK");
    wait_until(PATIENCE, || nodes.all.iter().all(|server| logs_in(server, "deleted", "again")));
}

#[test]
fn leased_users_do_not_fill_the_table() {
    let nodes = cluster(&[0], &[]);
    for number in 0..18 {
        let name = long_name(number, 1 << 20);
        assert_eq!(nodes[number % 3].int(&["ACL", "DELUSER", &name]), 0);
    }
    let name = long_name(18, 1000);
    ok(&nodes[0], &format!("ACL SETUSER {name} on >secret"));
    assert_eq!(run(&nodes[1], &format!("ACL DELUSER {name}")), "1");
    ok(&nodes[2], "ACL SETUSER app on >secret");
    wait_to_forget(&nodes.all);
    assert_eq!(agreed(&nodes.all, "ACL USERS"), "[app default]");
}

#[test]
fn a_deletion_is_kept_for_a_shard_that_is_down_and_holds_against_its_old_snapshot_afterwards() {
    let (from_file, leased) = (long_name(0, 1000), long_name(1, 1000));
    let mut nodes = cluster(&[], &["--user", &from_file, "on", ">secret"]);
    ok(&nodes[0], &format!("ACL SETUSER {leased} on >secret"));
    ok(&nodes[2], "SAVE");
    ok(&nodes[0], "CONFIG SET cluster-node-timeout 2000");
    nodes.all[2].kill();
    wait_for(&nodes[0], "CLUSTER NODES", "fail");
    // So much is forgotten at once when it may be.
    let ballast = long_name(2, 1 << 20);
    assert_eq!(nodes[0].int(&["ACL", "DELUSER", &from_file, &leased, &ballast]), 2);
    ok(&nodes[0], "ACL SETUSER kept on >kept");
    assert!(nodes.all[..2].iter().all(|server| server.number("shared_bytes") > 1 << 20));
    for _ in 0..2 {
        nodes.all[2].kill();
        nodes.all[2].restart();
        wait_until(PATIENCE, || has_user(&nodes[2], "kept"));
        wait_to_forget(&nodes.all);
        assert_eq!(agreed(&nodes.all, "ACL USERS"), "[default kept]");
    }
    nodes[2].expect_log("has forgotten deletions that this shard has not confirmed");
}

#[test]
fn a_merge_does_not_get_around_renamed_commands() {
    let disabled = cluster(&[], &["--rename-command", "acl", "", "--rename-command", "config", ""]);
    let renamed = cluster(&[], &["--rename-command", "acl", "new-acl", "--rename-command", "config", "new-config"]);
    for nodes in [&disabled, &renamed] {
        for entry in ["user 7 3 9\nappon nopass\n", "option 7 7 1\ntimeout9\n"] {
            let answer =
                nodes[0].text(&["SHARED", "MERGE", &nodes.ids[0], &format!("rekindle-shared some\n{entry}{SEAL}")]);
            assert!(answer.starts_with("NOPERM") && answer.contains("is renamed or disabled"), "{answer}");
        }
        assert!(!logs_in(&nodes[0], "app", ""));
    }
    // The primaries know the new names.
    ok(&renamed[0], "new-acl SETUSER app on >secret");
    ok(&renamed[0], "new-config SET timeout 900");
    assert!(renamed.all.iter().all(|server| logs_in(server, "app", "secret")));
}

#[test]
fn a_local_option_neither_leaves_its_shard_nor_is_overwritten() {
    let nodes = cluster(&[], &["--maxmemory", "100mb"]);
    ok(&nodes[0], "CONFIG SET replicate-config-local maxmemory maxmemory 12mb timeout 900");
    ok(&nodes[0], "CONFIG SET maxmemory 13mb");
    assert_eq!(run(&nodes[1], "CONFIG GET maxmemory timeout"), "[maxmemory 104857600 timeout 900]");
    ok(&nodes[1], "CONFIG SET maxmemory 200mb");
    let limits = [0, 1, 2].map(|at| nodes[at].number("maxmemory") >> 20);
    assert_eq!(limits, [13, 200, 200]);
    assert!(run(&nodes[0], "SHARED LIST").contains("[option maxmemory ignored]"));
}
