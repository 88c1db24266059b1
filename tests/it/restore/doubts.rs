//! A restore refuses to delete what its command line may not have meant, and names the option that settles the doubt.

use super::archives::await_archive;
use super::{Backup, Run, populate, run, uri};
use crate::support::archive::Archive;
use crate::support::client::text;
use crate::support::groups::nodes::{KEYS, Nodes, ok};
use crate::support::{Folder, PATIENCE, Product, Server, ours, wait_until};
use base::slots::slot_of;

fn source_of(archive: &Archive) -> Backup {
    Backup { path: archive.dest.clone(), folder: Folder::new() }
}

fn value_in(server: &Server, db: &str, key: &str) -> Option<String> {
    let mut client = server.client();
    client.ok(&["SELECT", db]);
    Some(client.call(&["GET", key])).filter(|value| *value != resp::Value::Null).as_ref().map(text)
}

#[test]
fn keys_that_match_in_several_databases_need_a_choice_and_the_others_stay() {
    let server = ours(&[]);
    run(&server, &["SET cart:1 old", "SELECT 1", "SET other old"]);
    let in_one = Backup::of(&server);
    run(&server, &["SELECT 1", "SET cart:1 old"]);
    let in_two = Backup::of(&server);
    run(&server, &["SET cart:1 new", "SELECT 1", "MSET cart:1 new cart:2 new other new"]);

    let carts = ["--keys", "cart:*", "--replace"];
    for backup in [&in_one, &in_two] {
        for more in [&[][..], &["--dry-run"]] {
            let printed = backup.is_refused(server.port, &[&carts, more].concat(), "--db 0");
            assert!(printed.contains("The target has 1 key in database 0, 2 keys in database 1"), "{printed}");
        }
    }
    in_two.is_refused(ours(&[]).port, &carts[..2], "The source has 1 key in database 0, 1 key in database 1");
    assert_eq!(value_in(&server, "0", "cart:1").unwrap(), "new");

    let printed = in_two.restore(server.port, &[&carts[..], &["--db", "0"]].concat(), "Restored 1 key");
    for line in ["To delete", "To write", "Written"] {
        assert!(printed.contains(&format!("{line}: 1 key in database 0\n")), "{printed}");
    }
    assert_eq!(value_in(&server, "0", "cart:1").unwrap(), "old");
    assert_eq!(["cart:1", "cart:2"].map(|key| value_in(&server, "1", key).unwrap()), ["new", "new"]);

    run(&server, &["SET cart:1 newer"]);
    in_two.restore(server.port, &["--db", "1", "--replace"], "To delete: 3 keys in database 1\n");
    assert_eq!((value_in(&server, "1", "other").unwrap(), value_in(&server, "1", "cart:2")), ("old".into(), None));
    assert_eq!(value_in(&server, "0", "cart:1").unwrap(), "newer");

    in_two.restore(server.port, &[&carts[..], &["--db", "all"]].concat(), "Restored 2 keys");
    let printed = in_two.start(&in_two.folder.file("one"), &["--db", "1"]).expect(true, "Restored 2 keys");
    assert!(printed.contains("--replace --db 1"), "{printed}");
}

#[test]
fn the_latest_data_of_a_server_that_has_returned_empty_is_not_taken_by_default() {
    let (mut server, target) = (ours(&["--save", ""]), ours(&[]));
    run(&server, &["MSET one 1 two 2"]);
    run(&target, &["MSET precious 1 other 2"]);
    let archive = Archive::of(&server, &[]);
    await_archive(&server);
    let (backup, chain) = (source_of(&archive), server.info("master_replid"));
    let advice = format!("--chain {} restores it", &chain[..8]);

    server.kill();
    server.restart();
    wait_until(PATIENCE, || archive.objects("base").len() == 2);
    backup.start(&backup.folder.file("restored"), &[]).expect(false, &advice);
    backup.is_refused(server.port, &[], &advice);
    backup.is_refused(target.port, &["--replace"], &advice);

    // An application that writes to the empty server makes its data no better.
    run(&server, &["SET since 1"]);
    archive.wait_for_key("since");
    backup.is_refused(target.port, &["--replace"], &advice);
    assert_eq!(target.int(&["EXISTS", "precious", "other"]), 2);

    backup.restore(target.port, &["--replace", "--latest"], "Restored 1 key");
    backup.restore(server.port, &["--replace", "--chain", &chain], "Restored 2 keys");
}

#[test]
fn the_latest_data_does_not_replace_writes_that_a_stopped_archiver_has_missed() {
    let (mut server, staging) = (ours(&[]), ours(&[]));
    run(&server, &["SET stored 1"]);
    let mut archive = Archive::of(&server, &[]);
    await_archive(&server);
    let backup = source_of(&archive);
    archive.kill();
    wait_until(PATIENCE, || server.number("connected_archivers") == 0);
    run(&server, &["SET missed 1", "SAVE"]);

    backup.restore(server.port, &["--replace", "--dry-run"], "would be refused");
    for flags in [&["--replace"][..], &["--replace", "--keys", "m*"]] {
        backup.is_refused(server.port, flags, "add --latest");
    }
    server.kill();
    server.restart();
    wait_until(PATIENCE, || server.info("loading") == "0");
    backup.is_refused(server.port, &["--replace"], "add --latest");
    assert_eq!(server.int(&["EXISTS", "missed"]), 1);

    run(&staging, &["SET unrelated 1"]);
    backup.restore(staging.port, &["--replace"], "Restored 1 key");
    backup.restore(server.port, &["--replace", "--latest"], "To delete: 2 keys in database 0");
    assert_eq!(server.int(&["EXISTS", "missed"]), 0);
}

#[test]
fn a_cluster_takes_its_own_latest_data_only_while_it_is_archived() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    for (at, key) in KEYS.iter().enumerate() {
        ok(&nodes[at], &format!("SET {key} 1"));
    }
    let mut archive = Archive::of(&nodes[0], &[]);
    let backup = source_of(&archive);
    wait_until(PATIENCE, || backup.start(&backup.folder.file("all"), &["--dry-run"]).finish().0.success());
    nodes.all.iter().for_each(await_archive);
    backup.restore(nodes[0].port, &["--replace"], "Restored 3 keys");

    archive.stop();
    ok(&nodes[2], &format!("SET {} missed", KEYS[2]));
    backup.is_refused(nodes[0].port, &["--replace"], "add --latest");
    assert_eq!(nodes[2].text(&["GET", KEYS[2]]), "missed");
}

#[test]
fn the_data_of_an_unfinished_restore_replaces_nothing_however_it_is_named() {
    let (server, target) = (ours(&[]), ours(&[]));
    populate(&server, 1000, 100);
    let archive = Archive::of(&server, &[]);
    Backup::of(&server).interrupt(&server, &["--replace"], 70_000);
    await_archive(&server);

    run(&target, &["SET precious 1"]);
    for flags in [&["--replace"][..], &["--replace", "--latest"]] {
        source_of(&archive).is_refused(target.port, flags, "that of an unfinished restore");
    }
    Backup::of(&server).is_refused(target.port, &["--replace"], "that of an unfinished restore");
    assert_eq!(target.int(&["DBSIZE"]), 1);
    source_of(&archive).restore(target.port, &["--replace", "--allow-unfinished"], "another restore was under way");
}

#[test]
fn the_backup_of_one_shard_does_not_replace_the_other_shards() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    for (at, key) in KEYS.iter().enumerate() {
        ok(&nodes[at], &format!("SET {key} 1"));
    }
    let backup = Backup::of(&nodes[1]);
    for flags in [&["--replace"][..], &["--replace", "--keys", "*"]] {
        backup.is_refused(nodes[0].port, flags, "no key in the slots 0-5460");
    }
    assert_eq!([0, 1, 2].map(|at| nodes[at].int(&["DBSIZE"])), [1; 3]);

    // A single server has no shards to compare with, so only the keys show where the file is from.
    let keys = (0..400).map(|number| format!("key:{number}"));
    for key in keys.filter(|key| (5461..=10922).contains(&slot_of(key.as_bytes()))) {
        nodes[1].ok(&["SET", &key, "1"]);
    }
    let (backup, server) = (Backup::of(&nodes[1]), ours(&[]));
    run(&server, &["SET precious 1"]);
    backup.is_refused(server.port, &["--replace"], "--allow-missing-slots");
    assert_eq!(server.int(&["DBSIZE"]), 1);
    backup.restore(server.port, &["--replace", "--allow-missing-slots"], "To delete: 1 key in database 0");
}

#[test]
fn a_file_that_appears_during_a_backup_is_not_overwritten() {
    let (server, folder) = (ours(&[]), Folder::new());
    let (gate, path) = (super::gate::Gate::before(server.port, 0), folder.file("backup.rdb"));
    let backup = Run::start(&["backup", &uri(gate.port), &path]);
    gate.wait();
    std::fs::write(&path, "precious").unwrap();
    gate.open();
    backup.expect(false, "exists");
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "precious");
}

#[test]
fn only_missing_adds_keys_of_any_size_and_changes_none_that_the_target_has() {
    let (source, target) = (ours(&[]), ours(&[]));
    run(&source, &["SET lost old EX 1000", "SET kept old", "SETRANGE big 1000000 x", "SETRANGE kept-big 1000000 x"]);
    run(&target, &["SET kept new", "SET kept-big new", "SET own 1"]);
    let backup = Backup::of(&source);

    backup.is_refused(target.port, &[], "--only-missing");
    backup.restore(target.port, &["--only-missing"], "Added 2 keys, and left 2 as they were");
    assert_eq!(["lost", "kept", "kept-big", "own"].map(|key| target.text(&["GET", key])), ["old", "new", "new", "1"]);
    assert_eq!((target.int(&["STRLEN", "big"]), target.int(&["DBSIZE"])), (1_000_001, 5));
    assert!(target.int(&["TTL", "lost"]) > 0);
}
