//! Where Redis would serve, no protection of ours stops the service. `beside_valkey.rs` compares the times.

use crate::support::client::bulk;
use crate::support::sentinel::{Group, NAME, Sentinel, remembered};
use crate::support::small_disk::SmallDisk;
use crate::support::{Client, PATIENCE, Product, Server, free_port, wait_until};
use std::fs;

const SAVES: [&str; 2] = ["--save", "3600 1"];

fn wait_for_write(server: &Server) {
    wait_until(PATIENCE, || server.text(&["SET", "k", "late"]) == "OK");
}

/// A group whose primary remembers its replicas and its one sentinel, which has these further lines.
fn watched_group(replicas: usize, lines: &str) -> (Group, Sentinel) {
    let group = Group::start(Product::Ours, replicas, &SAVES);
    let sentinel = Sentinel::start(Product::Ours, &group.watched(1, 600_000, lines));
    sentinel.wait_to_know(replicas, 0);

    let primary = &group.0[0];
    wait_until(PATIENCE, || remembered(primary, "sentinel ") == 1 && remembered(primary, "replica ") == replicas);
    (group, sentinel)
}

#[test]
fn a_forced_failover_promotes_a_replica_while_the_primary_loads() {
    let (mut group, sentinel) = watched_group(1, "");
    let old = group.0[0].port;
    group.0[0].ok(&["MSET", "a", "1", "b", "2"]);
    group.0[1].wait_for_offset_of(&group.0[0]);
    group.0[0].shutdown(&[]);
    group.0[0].spawn_with(&["--key-load-delay", "600000000"]);
    wait_until(PATIENCE, || Client::tcp(old).is_ok() && group.0[0].info("loading") == "1");
    sentinel.expect_log("+reboot");

    sentinel.ok(&["SENTINEL", "FAILOVER", NAME]);

    assert_eq!(sentinel.wait_for_switch_from(old), group.0[1].port);
    wait_for_write(&group.0[1]);
    assert!(!sentinel.expect_log("cannot hand over").contains("could not catch up"));
}

#[test]
fn a_sentinel_with_a_password_confirms_a_restarted_primary_whose_replica_is_away() {
    let (mut group, _sentinel) = watched_group(2, "requirepass secret\n");
    group.0[2].kill();
    group.0[0].shutdown(&[]);
    group.0[0].restart();

    group.0[0].expect_log("A sentinel has confirmed");
    wait_for_write(&group.0[0]);
}

#[test]
fn only_a_user_with_a_sentinels_rights_confirms_a_primary() {
    let mut server = Server::prepare(Product::Ours, &[]);
    fs::write(server.sentinels_file(), "damaged").unwrap();
    server.restart_with(&["--user", "app", "on", "nopass", "+replconf"]);
    wait_until(PATIENCE, || server.info("awaits_sentinels") == "1");

    let mut application = server.client();
    application.ok(&["AUTH", "app", "any"]);
    let refusal = application.call(&["REPLCONF", "sentinel-confirms", NAME]);
    assert!(matches!(&refusal, resp::Value::Error(text) if text.starts_with(b"NOPERM")), "{refusal:?}");
    assert!(server.text(&["SET", "k", "early"]).starts_with("NOREPLICAS"));

    server.ok(&["REPLCONF", "sentinel-confirms", NAME]);
    assert_eq!(server.info("awaits_sentinels"), "");
    wait_for_write(&server);
}

#[test]
fn a_restarted_primary_does_not_wait_for_the_old_address_of_a_replica() {
    let (mut group, sentinel) = watched_group(1, "requirepass secret\n");
    drop(sentinel);
    let primary_port = group.0[0].port.to_string();
    group.0[1].kill();
    wait_until(PATIENCE, || group.0[0].info("connected_slaves") == "0");
    group.0[1].port = free_port();
    group.0[1].restart_with(&["--replicaof", "127.0.0.1", &primary_port]);
    wait_until(PATIENCE, || remembered(&group.0[0], "replica ") == 2);

    // This sentinel refuses the question and confirms nothing, so only the replica can end the wait.
    let stranger = Sentinel::start(Product::Ours, "requirepass secret\n");
    group.0[0].shutdown(&[]);
    group.0[0].restart_with(&["--sentinel-hint", &format!("{NAME} 127.0.0.1:{}", stranger.port)]);

    group.0[0].expect_log("Writes are refused until");
    wait_for_write(&group.0[0]);
}

#[test]
fn the_log_names_the_file_that_keeps_retired_sentinels() {
    let (mut group, sentinel) = watched_group(1, "");
    drop(sentinel);
    let primary = &mut group.0[0];
    primary.shutdown(&[]);
    primary.restart();

    let log = primary.expect_log("if they are retired");
    let file = log.split_once("and delete ").unwrap().1.split_once(',').unwrap().0;
    primary.shutdown(&[]);
    fs::remove_file(primary.folder.path().join(file)).unwrap();
    primary.restart();

    wait_for_write(primary);
    assert_eq!(primary.log().matches("asking 1 sentinels").count(), 1);
}

#[test]
fn a_replaced_primary_that_returns_as_its_own_replica_is_repaired_at_once() {
    let (mut group, sentinel) = watched_group(1, "");
    let old = group.0[0].port;
    group.0[0].kill();
    sentinel.ok(&["SENTINEL", "SET", NAME, "down-after-milliseconds", "1000"]);
    let new = sentinel.wait_for_switch_from(old);
    sentinel.ok(&["SENTINEL", "SET", NAME, "down-after-milliseconds", "600000"]);

    // The usual repair would wait for the three minutes of `failover-timeout`.
    group.0[0].restart_with(&["--replicaof", "127.0.0.1", &old.to_string()]);

    group.0[0].wait_for_link();
    assert_eq!(group.0[0].info("master_port"), new.to_string());
}

/// The way that moving-from-redis.md and the log describe.
#[test]
fn an_older_file_on_each_server_restores_a_group_whose_sentinels_start_with_it() {
    let mut group = Group::with_files("save 3600 1\n");
    let mut sentinels = Sentinel::group(&[Product::Ours; 3], &group.0[0], 2);
    group.0[0].ok(&["SET", "k", "yesterday"]);
    group.0[0].ok(&["SAVE"]);
    let backup = fs::read(group.0[0].folder.file("dump.rdb")).unwrap();
    group.0[0].ok(&["SET", "k", "today"]);

    for sentinel in &mut sentinels {
        sentinel.shutdown(&[]);
    }
    for server in &mut group.0 {
        server.shutdown(&[]);
        fs::write(server.folder.file("dump.rdb"), &backup).unwrap();
    }
    for sentinel in &mut sentinels {
        sentinel.restart();
    }
    for server in &mut group.0 {
        server.restart();
    }

    group.wait_for_replicas(0);
    wait_until(PATIENCE, || group.0[0].text(&["SET", "other", "1"]) == "OK");
    for sentinel in &sentinels {
        sentinel.wait_to_know(2, 2);
        assert_eq!(sentinel.primary_port(), group.0[0].port);
    }
    for server in &group.0 {
        assert_eq!(server.call(&["GET", "k"]), bulk("yesterday"));
    }
}

#[test]
fn sentinels_start_on_a_full_disk_and_replace_a_dead_primary() {
    let Some(disk) = SmallDisk::of_megabytes(1) else { return };
    let mut group = Group::start(Product::Ours, 1, &SAVES);
    let sentinels = Sentinel::start_on_full_disk(Product::Ours, &group.watched(2, 1000, ""), &disk);
    for sentinel in &sentinels {
        sentinel.wait_to_know(1, 2);
        sentinel.expect_log("This sentinel still votes");
    }

    let old = group.0[0].port;
    group.0[0].kill();
    for sentinel in &sentinels {
        assert_eq!(sentinel.wait_for_switch_from(old), group.0[1].port);
    }
    wait_for_write(&group.0[1]);

    fs::remove_file(disk.0.file("filler")).unwrap();
    let monitor = format!("sentinel monitor {NAME} 127.0.0.1 {}", group.0[1].port);
    wait_until(PATIENCE, || fs::read_to_string(&sentinels[0].options[0]).unwrap().contains(&monitor));
}
