//! Founding, elections, handover, changes of the list, and ending a group (rules 7 to 14 and 18).

use crate::support::client::{bulk, texts};
use crate::support::groups::voters::{Voters, state, voter_file};
use crate::support::load::{Load, Pace};
use crate::support::monitoring::{get, monitored};
use crate::support::sentinel::{Group, Sentinel};
use crate::support::session::document;
use crate::support::{Product, Server, have, holds_within, ours, redis};
use std::path::Path;

#[test]
fn a_server_that_starts_with_the_option_is_neither_ready_nor_serves_before_it_is_in_the_committed_list() {
    // Only a group with zones has each series that the alerts name.
    let (primary, admin) = monitored(&["--quorum-voters", "3", "--availability-zone", "a"]);
    let mut group = Voters(vec![primary]);
    group.add(&["--availability-zone", "b"]);
    group.0[1].wait_for_link();
    assert_eq!([state(&group.0[0]), state(&group.0[1])], ["founding", "joining"]);
    assert!(group.0[0].text(&["GET", "k"]).starts_with("MASTERDOWN"));
    assert_eq!(get(admin, "/readyz"), (503, "not ready: no commit quorum\n".into()));
    assert_eq!(get(admin, "/primary"), get(admin, "/readyz"));

    let port = group.0[0].port.to_string();
    let (third, third_admin) = monitored(&["--replicaof", "127.0.0.1", &port, "--availability-zone", "c"]);
    group.0.push(third);
    group.found();
    group.wait(|| get(admin, "/readyz").0 == 200 && get(third_admin, "/readyz").0 == 200);
    group.wait(|| get(admin, "/primary").0 == 200 && get(third_admin, "/replica").0 == 200);
    group.wait(|| get(admin, "/metrics").1.contains("\nrekindle_quorum_voters_up 3\n"));
    let (metrics, rules) = (get(admin, "/metrics").1, document("deploy/prometheus/rules.yml"));
    let words = rules.split(|c: char| !c.is_alphanumeric() && c != '_');
    let series: Vec<&str> = words.filter(|word| word.starts_with("rekindle_quorum_")).collect();
    assert!(series.len() >= 4 && series.iter().all(|name| metrics.contains(&format!("\n{name}"))), "{series:?}");

    // It comes back as somebody else, and the primary cannot commit the new list alone.
    group.0[1].freeze();
    group.0[2].kill();
    group.0[2].restart();
    group.0[2].wait_for_link();
    assert_eq!(get(third_admin, "/readyz"), (503, "not ready: not in the committed list of voters\n".into()));
    group.0[1].thaw();
    group.wait(|| get(third_admin, "/readyz").0 == 200);
    assert_eq!(group.0[2].info("quorum_is_voter"), "1");
}

#[test]
fn the_option_is_switched_on_and_off_under_a_writer_that_notices_nothing() {
    let mut group = Voters(Group::start(Product::Ours, 2, &["--quorum-timeout", "60000"]).0);
    group.0.extend(redis(&[]));
    group.0[3..].iter().for_each(|other| other.follow(&group.0[0]));
    let primary = &group.0[0];
    let mut client = primary.client();
    let load = Load::start(Pace::PauseMs(0), move |number| {
        assert_eq!(client.call(&["INCR", "n"]), resp::Value::Int(number as i64 + 1));
        Ok(1)
    });
    let record = load.during(|_| {
        for _ in 0..2 {
            primary.ok(&["CONFIG", "SET", "quorum-voters", "3"]);
            group.wait_for(0, "leading");
            assert_eq!(texts(&group.0[1].call(&["CONFIG", "GET", "quorum-voters"]))[1], "3");
            assert!(group.0[1].text(&["CONFIG", "SET", "quorum-voters", "0"]).contains("set it on the primary"));
            primary.ok(&["CONFIG", "SET", "quorum-voters", "0"]);
            (0..3).for_each(|number| group.wait_for(number, "off"));
        }
    });
    for replica in &group.0[1..] {
        replica.wait_for_offset_of(primary);
        assert_eq!(replica.text(&["GET", "n"]), record.writes.to_string());
        assert!(!Path::new(&voter_file(replica)).exists());
    }
    assert_eq!(primary.number("sync_full"), group.0.len() as i64 - 1);
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    group.0[1].ok(&["SET", "alone", "v"]);
}

#[test]
fn a_voter_that_was_down_when_the_group_ended_follows_again() {
    let mut group = Voters::start(&["--appendonly", "yes"]);
    group.0[2].shutdown(&[]);
    group.0[0].ok(&["CONFIG", "SET", "quorum-voters", "0"]);
    group.wait_for(0, "off");
    group.0[0].ok(&["SET", "k", "v"]);
    group.0[2].restart();
    group.wait(|| group.0[2].call(&["GET", "k"]) == bulk("v") && state(&group.0[2]) == "off");
}

#[test]
fn a_former_primary_that_was_down_when_the_group_ended_follows() {
    let mut group = Voters::start(&["--appendonly", "yes"]);
    group.0[0].kill();
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(1, "leading");
    group.0[1].ok(&["CONFIG", "SET", "quorum-voters", "0"]);
    group.wait_for(1, "off");
    group.0[1].ok(&["SET", "k", "v"]);
    group.0[0].restart();
    group.wait_for(0, "off");
    group.wait(|| group.0[0].call(&["GET", "k"]) == bulk("v"));
}

#[test]
fn a_primary_that_cannot_log_in_at_its_replicas_goes_on_serving_and_founds_the_group_once_it_can() {
    let group = Voters(Group::start(Product::Ours, 2, &["--quorum-timeout", "60000"]).0);
    let primary = &group.0[0];
    let mut operator = group.0[2].client();
    operator.call(&["CONFIG", "SET", "requirepass", "secret"]);
    primary.ok(&["CONFIG", "SET", "quorum-voters", "3"]);
    primary.expect_log("check masterauth");
    primary.ok(&["SET", "k", "v"]);
    assert_eq!(primary.number("quorum_epoch"), 0);
    group.0[1].ok(&["CONFIG", "SET", "requirepass", "secret"]);
    primary.ok(&["CONFIG", "SET", "masterauth", "secret"]);
    group.wait_for(0, "leading");
    primary.ok(&["SET", "k", "w"]);
}

#[test]
fn a_voter_that_follows_a_replica_says_that_it_does_not_count_and_returns_to_the_primary() {
    let group = Voters::start(&[]);
    group.0[2].ok(&["REPLICAOF", "127.0.0.1", &group.0[1].port.to_string()]);
    group.wait(|| {
        group.0[2].call(&["CLIENT", "KILL", "TYPE", "master"]);
        group.0[2].log().contains("this voter does not count")
    });
    group.wait(|| group.0[2].number("master_port") == i64::from(group.0[0].port));
    group.settle(3);
}

#[test]
fn failover_and_a_stop_hand_over_without_a_full_sync_and_only_to_members() {
    let mut group = Voters::start(&[]);
    group.0[0].ok(&["SET", "k", "v"]);
    if let Some(other) = redis(&[]) {
        other.follow(&group.0[0]);
        let refusal = || group.0[0].text(&["FAILOVER", "TO", "127.0.0.1", &other.port.to_string()]);
        group.wait(|| refusal().contains("not a member of the commit quorum"));
    }
    group.0[0].client().ok(&["FAILOVER", "TO", "127.0.0.1", &group.0[2].port.to_string()]);
    group.wait_for(2, "leading");
    assert_eq!((group.settle(3), group.0[2].number("sync_full")), (2, 0));
    group.0[2].ok(&["CONFIG", "SET", "shutdown-on-sigterm", "failover"]);
    group.0[2].signal("TERM");
    assert!(group.0[2].wait_for_end().success());
    group.wait(|| (0..2).any(|number| state(&group.0[number]) == "leading"));
    let primary = group.0[..2].iter().find(|server| state(server) == "leading").unwrap();
    assert_eq!(primary.client().text(&["GET", "k"]), "v");
}

#[test]
fn sentinels_of_both_products_replace_a_primary_that_has_lost_its_data() {
    for product in [Product::Ours].into_iter().chain(have("redis-sentinel").then_some(Product::Redis)) {
        let servers = Group(Voters::start(&[]).0);
        let sentinel = Sentinel::start(product, &servers.watched(1, 500, "sentinel failover-timeout mymaster 3000\n"));
        sentinel.wait_to_know(2, 0);
        let mut group = Voters(servers.0);
        group.0[0].ok(&["SET", "k", "v"]);
        group.0[0].kill();
        std::fs::remove_file(voter_file(&group.0[0])).unwrap();
        group.0[0].restart();
        group.wait(|| {
            let primary = group.0.iter().find(|server| server.port == sentinel.primary_port()).unwrap();
            state(primary) == "leading"
                && primary.client().try_call(&["EXISTS", "k"]).is_ok_and(|n| n == resp::Value::Int(1))
        });
        group.settle(3);
    }
}

#[test]
fn the_list_grows_shrinks_and_replaces_a_dead_machine() {
    let mut group = Voters::start(&[]);
    for _ in 0..2 {
        group.add(&[]);
    }
    group.0[0].ok(&["CONFIG", "SET", "quorum-voters", "5"]);
    group.settle(5);
    group.0[0].ok(&["CONFIG", "SET", "quorum-voters", "3"]);
    group.settle(3);
    let is_voter = |server: &Server| server.info("quorum_is_voter") == "1";
    group.wait(|| group.0.iter().filter(|server| is_voter(server)).count() == 3);
    let dead = group.0.iter().rposition(is_voter).unwrap();
    let id = group.0[dead].info("quorum_id");
    group.0[dead].kill();
    group.0[0].ok(&["CONFIG", "SET", "repl-timeout", "2"]);
    group.wait(|| !group.0[0].text(&["INFO", "replication"]).contains(&id));
    group.0[0].ok(&["CONFIG", "SET", "repl-timeout", "60"]);
    group.settle(3);
}

#[test]
fn without_a_majority_that_kept_its_memory_the_group_stops_until_force() {
    let mut group = Voters::start(&[]);
    group.0[0].ok(&["SET", "k", "v"]);
    group.0[2].wait_for_offset_of(&group.0[0]);
    for number in [0, 1] {
        group.0[number].kill();
    }
    for number in [0, 1] {
        group.0[number].restart();
        assert_eq!(state(&group.0[number]), "joining");
        assert!(group.0[number].text(&["REPLICAOF", "NO", "ONE"]).contains("does not have the data"));
    }
    assert!(group.0[0].text(&["GET", "k"]).starts_with("MASTERDOWN"));
    group.0[2].ok(&["REPLICAOF", "NO", "ONE"]);
    assert_eq!([state(&group.0[2]), group.0[2].info("role")], ["candidate", "slave"]);
    group.0[2].expect_log("REPLICAOF NO ONE FORCE founds the group again");
    // Any server will do, since it fetches from the furthest.
    group.wait(|| group.0[1].text(&["REPLICAOF", "NO", "ONE", "FORCE"]) == "OK");
    assert_eq!(group.settle(3), 1);
    assert_eq!(group.0[1].text(&["GET", "k"]), "v");
}

#[test]
fn a_member_takes_data_from_outside_its_group_only_by_force() {
    let (group, stranger) = (Voters::start(&[]), ours(&[]));
    let (member, port) = (&group.0[2], stranger.port.to_string());
    group.0[0].ok(&["SET", "k", "v"]);
    member.wait_for_offset_of(&group.0[0]);
    member.ok(&["REPLICAOF", "127.0.0.1", &port]);
    member.expect_log("it takes no data from there");
    assert_eq!((member.text(&["GET", "k"]).as_str(), stranger.number("sync_full")), ("v", 0));
    member.ok(&["REPLICAOF", "127.0.0.1", &port, "FORCE"]);
    member.wait_for_link();
    assert_eq!((member.int(&["DBSIZE"]), state(member).as_str()), (0, "off"));
    assert!(!Path::new(&voter_file(member)).exists());
}

#[test]
fn switching_off_a_founding_that_waits_for_a_voter_releases_the_held_replies() {
    let group = Voters(Group::start(Product::Ours, 2, &["--quorum-timeout", "60000"]).0);
    let primary = &group.0[0];
    // A paused replica answers its peers and applies nothing. Until its acknowledgement is overdue, it counts as caught up.
    group.wait(|| {
        group.0[2].ok(&["CLIENT", "UNPAUSE"]);
        primary.ok(&["SET", "k", "before"]);
        primary.int(&["WAIT", "2", "0"]);
        group.0[2].ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
        primary.ok(&["CONFIG", "SET", "quorum-voters", "3"]);
        holds_within(std::time::Duration::from_secs(1), || primary.number("quorum_epoch") == 1)
    });
    let mut writer = primary.client();
    writer.send(&["SET", "k", "v"]);
    group.wait(|| primary.number("quorum_held_bytes") > 0 || state(primary) == "leading");
    primary.ok(&["CONFIG", "SET", "quorum-voters", "0"]);
    assert_eq!(writer.reply(), resp::Value::Simple(b"OK".into()));
    group.wait_for(0, "off");
}

#[test]
fn a_replica_that_has_taken_writes_of_its_own_copies_everything_before_it_counts() {
    let group = Voters(Group::start(Product::Ours, 2, &["--quorum-timeout", "60000"]).0);
    group.0[2].ok(&["CONFIG", "SET", "replica-read-only", "no"]);
    group.0[2].ok(&["SET", "own", "v"]);
    group.0[2].ok(&["CONFIG", "SET", "replica-read-only", "yes"]);
    group.0[0].ok(&["CONFIG", "SET", "quorum-voters", "3"]);
    group.settle(3);
    assert_eq!((group.0[2].int(&["EXISTS", "own"]), group.0[0].number("sync_full")), (0, 3));
}
