//! A partial resync is granted only where the data is what its position says: files and replicas that had one by mistake.

use crate::support::client::{bulk, text};
use crate::support::impostor::{ID, Impostor};
use crate::support::{PATIENCE, Server, ours, redis, wait_until};
use resp::Value;

/// How many partial resyncs a server has granted.
fn granted(server: &Server) -> i64 {
    server.number("sync_partial_ok")
}

/// Replicas are often seeded with a copy of the primary's file. What the primary writes afterwards, before anybody follows it, is in no
/// log.
#[test]
fn a_copy_of_the_file_of_a_primary_that_nobody_followed_is_not_gone_on_with() {
    let (mut primary, mut replica) = (ours(&[]), ours(&[]));
    primary.ok(&["SET", "before", "1"]);
    primary.ok(&["SAVE"]);
    replica.kill();
    std::fs::copy(primary.folder.file("dump.rdb"), replica.folder.file("dump.rdb")).unwrap();
    primary.ok(&["SET", "after", "1"]);
    primary.shutdown(&["SAVE"]);
    primary.restart();
    replica.restart_with(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    replica.wait_for_link();
    assert_eq!(replica.call(&["GET", "after"]), bulk("1"));
    assert_eq!(granted(&primary), 0);
}

/// Both files say where they are in the same history.
#[test]
fn a_replica_goes_on_with_a_primary_that_was_followed_when_both_are_restarted() {
    let (mut primary, mut replica) = (ours(&[]), ours(&[]));
    replica.follow(&primary);
    primary.ok(&["SET", "k", "1"]);
    replica.wait_for_offset_of(&primary);
    replica.shutdown(&["SAVE"]);
    primary.shutdown(&["SAVE"]);
    primary.restart();
    replica.restart_with(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    replica.wait_for_link();
    assert_eq!((granted(&primary), primary.number("sync_full")), (1, 0));
    assert_eq!(replica.call(&["GET", "k"]), bulk("1"));
}

/// What it holds is nobody's data: it is neither served, saved, promoted nor copied, however often the full sync is tried.
#[test]
fn a_replica_that_has_dropped_its_data_is_of_no_use_until_it_has_other_data() {
    let (mut primary, sibling) = (ours(&[]), ours(&[]));
    let mut replica = ours(&["--repl-diskless-load", "flush-before-load"]);
    sibling.follow(&primary);
    replica.follow(&primary);
    primary.ok(&["SET", "k", "1"]);
    sibling.wait_for_offset_of(&primary);
    replica.wait_for_offset_of(&primary);
    replica.ok(&["SAVE"]);
    primary.kill();
    // A full sync begins, and the old data goes before the new has come.
    let impostor = Impostor::new();
    impostor.be_followed_by(&replica);
    let link = impostor.grant(ID);
    replica.expect_log("Flushing old data");
    assert!(text(&replica.call(&["REPLICAOF", "NO", "ONE"])).starts_with("LOADING"), "nobody wants an empty primary");
    drop(link);
    replica.expect_log("Failed trying to load");
    replica.ok(&["REPLICAOF", "127.0.0.1", "1"]);
    assert!(text(&replica.call(&["REPLICAOF", "NO", "ONE"])).contains("dropped its data"));
    assert!(text(&replica.call(&["GET", "k"])).starts_with("LOADING"));
    assert_eq!(replica.number("slave_repl_offset"), 0, "sentinels must not take it for the one with most data");
    sibling.ok(&["REPLICAOF", "127.0.0.1", &replica.port.to_string()]);
    sibling.expect_log("Error reply to PING from master: '-LOADING");
    assert_eq!(sibling.call(&["GET", "k"]), bulk("1"));
    // The file still has what the replica had.
    replica.shutdown(&["SAVE"]);
    replica.restart();
    assert_eq!(replica.call(&["GET", "k"]), bulk("1"));
    sibling.wait_for_link();
    assert_eq!(sibling.call(&["GET", "k"]), bulk("1"));
}

/// The primary's process is started again without its data file. Somebody has time to name a server that still has the data.
#[test]
fn the_emptiness_of_a_restarted_primary_is_not_copied_at_once() {
    let mut primary = ours(&["--save", ""]);
    let mut replicas = vec![ours(&[])];
    replicas.extend(redis(&[]));
    for replica in &replicas {
        replica.follow(&primary);
    }
    primary.ok(&["SET", "k", "1"]);
    for replica in &replicas {
        replica.wait_for_offset_of(&primary);
    }
    primary.kill();
    primary.restart();
    wait_until(PATIENCE, || primary.log().matches("it is to ask again").count() >= replicas.len());
    for replica in &replicas {
        assert_eq!(replica.call(&["GET", "k"]), bulk("1"));
    }
    replicas[0].ok(&["REPLICAOF", "NO", "ONE"]);
    primary.follow(&replicas[0]);
    assert_eq!(primary.call(&["GET", "k"]), bulk("1"));
    // Without anybody who decides, the server that was named is followed, as in Redis.
    if let Some(replica) = replicas.get(1) {
        replica.wait_for_link();
    }
}

/// What was written before REPLICAOF in the same transaction reaches no replica, and is not taken for a part of the history.
#[test]
fn a_primary_that_gives_its_role_up_within_a_transaction_begins_anew() {
    let (old, new, replica) = (ours(&[]), ours(&[]), ours(&[]));
    new.follow(&old);
    replica.follow(&old);
    old.ok(&["SET", "k", "1"]);
    new.wait_for_offset_of(&old);
    new.ok(&["REPLICAOF", "NO", "ONE"]);
    let mut client = old.client();
    client.ok(&["MULTI"]);
    let port = new.port.to_string();
    for request in [&["SET", "before", "1"][..], &["REPLICAOF", "127.0.0.1", &port], &["SET", "after", "1"]] {
        assert_eq!(client.text(request), "QUEUED");
    }
    client.send(&["EXEC"]);
    old.wait_for_link();
    assert_eq!(old.call(&["DBSIZE"]), Value::Int(1), "it has what its primary has");
    replica.wait_for_link();
    assert_eq!(replica.call(&["DBSIZE"]), Value::Int(1));
    new.ok(&["SET", "k", "2"]);
    wait_until(PATIENCE, || replica.call(&["GET", "k"]) == bulk("2"));
}
