//! Clusters as the target, and the folder of `--cluster backup` as the source.

use super::gate::Gate;
use super::{Backup, LIBRARY, Run, populate, run, uri};
use crate::support::client::texts;
use crate::support::data::contents;
use crate::support::groups::nodes::{KEYS, Nodes, flat};
use crate::support::{Folder, Product, Server, have, newest_products, ours};
use base::slots::slot_of;
use std::collections::BTreeSet;

fn keys<'a>(servers: impl IntoIterator<Item = &'a Server>) -> Vec<String> {
    let mut keys: Vec<String> = servers.into_iter().flat_map(|server| texts(&server.call(&["KEYS", "*"]))).collect();
    keys.sort();
    keys
}

fn populated() -> (Server, Backup) {
    let source = ours(&[]);
    populate(&source, 2000, 1);
    source.call(&["FUNCTION", "LOAD", LIBRARY]);
    let backup = Backup::of(&source);
    (source, backup)
}

#[test]
fn data_goes_from_one_server_to_three_shards_and_from_their_backup_to_one_server() {
    let (source, backup) = populated();
    let nodes = Nodes::form(if have("redis-server") { Product::Redis } else { Product::Ours }, &[], &[]);
    run(&nodes.all[2], &[&format!("SET {} newer", KEYS[2])]);
    backup.is_refused(nodes.all[0].port, &[], &format!("{} has data", nodes.address(2)));
    // As a Service of Kubernetes does, this address leads to another node each time.
    let service = Gate::balancing(nodes.all.iter().rev().map(|node| node.port).collect(), usize::MAX);
    backup.restore(service.port, &["--replace"], "Restored 2000 keys");
    assert_eq!(keys(&nodes.all), keys([&source]));
    nodes.all.iter().for_each(|node| assert_eq!(node.int(&["FCALL", "one", "0"]), 1));

    let folder = Folder::new();
    let shards = Backup { path: folder.file("shards"), folder };
    Run::start(&["cli", "--cluster", "backup", &nodes.address(0), &shards.path]).expect(true, "Backup created");
    let (running, mut started) = (ours(&[]), Server::prepare(Product::Ours, &[]));
    assert_eq!(shards.restore(running.port, &["--dry-run"], "Would write to").matches("Would read").count(), 3);
    shards.restore(running.port, &[], "Restored 2000 keys");
    if have("redis-cli") {
        let theirs = Folder::new();
        let mut backup = std::process::Command::new("redis-cli");
        assert!(
            backup
                .args(["--cluster", "backup", &nodes.address(0)])
                .arg(theirs.path())
                .output()
                .unwrap()
                .status
                .success()
        );
        Backup { path: theirs.file("nodes.json"), folder: theirs }.restore(
            running.port,
            &["--replace"],
            "Restored 2000 keys",
        );
    }
    shards.start(&started.folder.file(""), &[]).expect(true, "Restored 2000 keys");
    started.restart();
    for server in [&running, &started] {
        assert!(contents(server) == contents(&source));
        assert_eq!(server.int(&["FCALL", "one", "0"]), 1);
    }

    // Whichever shard is damaged, the target keeps all that it has.
    let files = std::fs::read_dir(&shards.path).unwrap().map(|file| file.unwrap().path());
    for file in files.filter(|file| file.extension().is_some_and(|extension| extension == "rdb")) {
        let bytes = std::fs::read(&file).unwrap();
        std::fs::write(&file, &bytes[..bytes.len() / 2]).unwrap();
        shards.is_refused(running.port, &["--replace"], file.to_str().unwrap());
        assert_eq!(running.int(&["DBSIZE"]), 2000);
        std::fs::write(&file, bytes).unwrap();
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_restore_follows_slots_that_move_meanwhile() {
    let source = ours(&[]);
    // Database 0 is written in batches of some thousand keys, and each has keys of both slots.
    let fill = "for i = 1, 3000 do redis.call('SET', '{b}' .. i, i) redis.call('SET', '{f}' .. i, i) redis.call('SET', i, i) end";
    source.call(&["EVAL", fill, "0"]);
    let (backup, nodes) = (Backup::of(&source), Nodes::form(Product::Ours, &[], &[]));
    let (from, to) = (&nodes.all[0], &nodes.all[1]);
    let gate = Gate::before(from.port, 50_000);
    let restore = backup.start(&uri(gate.port), &[]);
    gate.wait();
    // One slot gets a new owner, and the other stays open.
    let [moved, open] = [b"b", b"f"].map(|tag| slot_of(tag));
    for slot in [moved, open] {
        run(to, &[&format!("CLUSTER SETSLOT {slot} IMPORTING {}", nodes.ids[0])]);
        run(from, &[&format!("CLUSTER SETSLOT {slot} MIGRATING {}", nodes.ids[1])]);
    }
    // What the gate has let through may still be running, and is redirected from now on unless its key is there.
    let there: BTreeSet<String> =
        texts(&from.call(&["CLUSTER", "GETKEYSINSLOT", &moved.to_string(), "9999"])).into_iter().collect();
    for key in there {
        run(from, &[&format!("MIGRATE 127.0.0.1 {} {key} 0 5000", to.port)]);
    }
    [to, from].iter().for_each(|node| run(node, &[&format!("CLUSTER SETSLOT {moved} NODE {}", nodes.ids[1])]));
    gate.open();
    restore.expect(true, "Restored 9000 keys");
    assert_eq!(keys(&nodes.all), keys([&source]));
    let count = |node: &Server, slot: u16| node.int(&["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()]);
    assert!(count(to, moved) >= 3000 && count(to, open) > 0, "{}", flat(&from.call(&["INFO", "errorstats"])));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_shard_fails_over_in_the_middle_of_a_restore() {
    let (source, backup) = populated();
    for product in [Product::Ours].into_iter().chain(newest_products()) {
        let mut nodes = Nodes::form(product, &[0], &[]);
        nodes.set("cluster-node-timeout", "2000");
        let gate = Gate::before(nodes.all[0].port, 20_000);
        let restore = backup.start(&uri(gate.port), &["--replace"]);
        gate.wait();
        nodes.all[0].kill();
        gate.open();
        nodes.wait_for_primary(3);
        restore.expect(true, "Restored 2000 keys");
        assert_eq!(keys(nodes.running()), keys([&source]), "{product:?}");
        assert_eq!(nodes.all[3].int(&["FCALL", "one", "0"]), 1);
    }
}
