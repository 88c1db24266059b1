//! The lock that keeps applications away from a Rekindle target until a whole restore has finished.

use super::gate::Gate;
use super::{Backup, await_disconnection, populate, run, uri};
use crate::support::client::text;
use crate::support::data::assert_same;
use crate::support::groups::nodes::{KEYS, Nodes};
use crate::support::groups::shop::Shop;
use crate::support::lookups::option;
use crate::support::{Folder, PATIENCE, Product, Server, ours, wait_until};

const LOCKED: &str = "rekindle restore has not finished";
/// A restore of [`thousand_keys`] has written some keys after so many bytes, and not all.
const HALFWAY: usize = 70_000;

fn thousand_keys() -> (Server, Backup) {
    let source = ours(&[]);
    populate(&source, 1000, 100);
    let backup = Backup::of(&source);
    (source, backup)
}

#[track_caller]
fn assert_locked(server: &Server) {
    let script = "return redis.call('GET', 'key:1')";
    for words in [&["GET", "key:1"][..], &["SET", "new", "1"], &["DBSIZE"], &["EVAL", script, "0"]] {
        let reply = server.text(words);
        assert!(reply.contains(LOCKED), "{words:?}: {reply}");
    }
}

#[test]
fn an_unfinished_restore_refuses_reads_and_writes_after_a_restart_and_a_failover_too() {
    let (source, backup) = thousand_keys();
    let (mut primary, replica) = (ours(&["--appendonly", "yes"]), ours(&[]));
    replica.follow(&primary);
    run(&primary, &["SET old 1"]);
    let mut reader = primary.client();
    reader.send(&["XREAD", "BLOCK", "0", "STREAMS", "jobs", "$"]);
    wait_until(PATIENCE, || primary.number("blocked_clients") == 1);

    backup.interrupt(&primary, &["--replace"], HALFWAY);
    assert!(text(&reader.reply()).contains(LOCKED));
    assert_locked(&primary);
    assert_locked(&replica);

    primary.kill();
    primary.restart();
    wait_until(PATIENCE, || primary.info("loading") == "0");
    assert_locked(&primary);

    primary.kill();
    replica.ok(&["REPLICAOF", "NO", "ONE"]);
    assert_locked(&replica);
    backup.restore(replica.port, &["--replace"], "Restored 1000 keys");
    assert_same(&replica, &source);

    // The former primary has missed the end of the restore.
    primary.restart();
    wait_until(PATIENCE, || primary.info("loading") == "0");
    primary.follow(&replica);
    assert_same(&primary, &source);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_group_says_that_its_restore_is_unfinished_and_stays_locked_through_a_failover() {
    let (_source, backup) = thousand_keys();
    let shop = Shop::founded(3, &["--no-tls"]);
    shop.app(0).ok(&["SET", "old", "1"]);

    let gate = Gate::before(shop.port(shop.primary()), HALFWAY);
    let password = shop.read("admin.password");
    let restore = backup.start(&uri(gate.port), &["--replace", "--user", "admin", "--pass", password.trim()]);
    gate.wait();
    drop((restore, gate));
    let advice = ["a restore is unfinished", "run the same command again", "config set migration-lock no"];
    shop.run(&["group"]).expect(2, &advice);

    shop.run(&["group", "failover"]).expect(0, &[]);
    for words in [&["GET", "key:1"][..], &["SET", "new", "1"]] {
        assert!(shop.app(shop.primary()).text(words).contains(LOCKED));
    }

    shop.run(&["restore", &backup.path, "--into-group", "--replace"]).expect(0, &["Restored 1000 keys"]);
    assert_eq!(shop.app(1).call(&["DBSIZE"]).as_int(), Some(1000));
    shop.run_until(&["group"], 0, &["shop is healthy"]);
}

#[test]
fn all_shards_of_a_cluster_are_locked_and_opened() {
    let (_source, backup) = thousand_keys();
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    backup.interrupt(&nodes[0], &[], 30_000);
    for (at, key) in KEYS.iter().enumerate() {
        await_disconnection(&nodes[at]);
        assert!(nodes[at].text(&["GET", key]).contains(LOCKED));
    }

    backup.restore(nodes[1].port, &[], "Restored 1000 keys");
    assert_eq!(nodes.all.iter().map(|node| node.int(&["DBSIZE"])).sum::<i64>(), 1000);
}

#[test]
fn a_configuration_file_that_is_rewritten_during_a_restore_locks_no_later_start() {
    let ((_source, backup), folder) = (thousand_keys(), Folder::new());
    std::fs::write(folder.file("rekindle.conf"), "").unwrap();
    let mut target = ours(&[&folder.file("rekindle.conf")]);
    backup.interrupt(&target, &[], HALFWAY);
    target.ok(&["CONFIG", "REWRITE"]);
    backup.restore(target.port, &[], "Restored 1000 keys");

    target.kill();
    target.restart();
    assert_eq!(option(&target, "migration-lock"), "no");
}

#[test]
fn a_restore_of_some_keys_slots_or_databases_locks_nothing() {
    let (_source, backup) = thousand_keys();
    for flags in [["--keys", "key:*"], ["--slots", "0-16000"], ["--db", "0"]] {
        let target = ours(&[]);
        backup.interrupt(&target, &flags, HALFWAY);
        target.ok(&["SET", "new", "1"]);
    }
}

#[test]
fn writes_after_a_restore_was_given_up_are_deleted_only_by_replace() {
    let ((source, backup), target) = (thousand_keys(), ours(&[]));
    backup.interrupt(&target, &[], HALFWAY);
    run(&target, &["CONFIG SET migration-lock no", "SET key:1 precious"]);

    backup.is_refused(target.port, &[], "clients may have written since");
    assert_eq!(target.text(&["GET", "key:1"]), "precious");
    backup.restore(target.port, &["--replace"], "Restored 1000 keys");
    assert_same(&target, &source);
}

#[test]
fn a_restore_fails_if_its_lock_is_lifted_meanwhile() {
    let ((_source, backup), target) = (thousand_keys(), ours(&[]));
    let gate = Gate::before(target.port, HALFWAY);
    let restore = backup.start(&uri(gate.port), &[]);
    gate.wait();
    run(&target, &["CONFIG SET migration-lock no"]);
    gate.open();
    restore.expect(false, "was unlocked meanwhile");
}

#[test]
fn a_target_that_cannot_be_locked_or_is_locked_by_migrate_stays_as_it_is() {
    let ((_source, backup), target) = (thousand_keys(), ours(&[]));
    run(&target, &["SET precious 1", "CONFIG SET migration-lock yes"]);
    backup.is_refused(target.port, &["--replace"], "unfinished copy by rekindle migrate");
    assert_eq!(option(&target, "migration-lock"), "yes");

    run(&target, &["CONFIG SET migration-lock no"]);
    for right in ["-config|set", "-client|setname"] {
        run(&target, &[&format!("ACL SETUSER narrow on >secret ~* +@all {right}")]);
        backup.is_refused(target.port, &["--replace", "--user", "narrow", "--pass", "secret"], "add --no-lock");
        assert_eq!(target.int(&["DBSIZE"]), 1);
    }
    backup.restore(target.port, &["--replace", "--user", "narrow", "--pass", "secret", "--no-lock"], "Restored 1000");
}

#[test]
fn with_shared_never_changes_the_lock() {
    let sharing = ["--replicate-config", "yes"];
    for value in ["no", "yes", "restore"] {
        let (source, target) = (ours(&sharing), ours(&sharing));
        run(&source, &["SET k v", &format!("CONFIG SET migration-lock {value} maxmemory-samples 7")]);
        let backup = Backup::of(&source);

        backup.restore(target.port, &["--with-shared", "--keys", "k"], "0 shared users and 1 shared option");
        assert_eq!(option(&target, "migration-lock"), "no");
        backup.restore(target.port, &["--with-shared", "--replace"], "Restored 1 key");
        assert_eq!([option(&target, "migration-lock"), option(&target, "maxmemory-samples")], ["no", "7"]);

        let mut started = Server::prepare(Product::Ours, &sharing);
        backup.start(&started.folder.file(""), &["--with-shared"]).expect(true, "Restored 1 key");
        started.restart();
        wait_until(PATIENCE, || started.info("loading") == "0");
        started.ok(&["SET", "new", "1"]);
    }
}
