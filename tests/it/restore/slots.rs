//! `restore --slots`, and the backup of one shard.

use super::archives::await_archive;
use super::gate::Gate;
use super::{Backup, LIBRARY, Run, populate, run, uri};
use crate::support::client::texts;
use crate::support::groups::nodes::{KEYS, Nodes, node, ok, wait_for};
use crate::support::groups::shop::{Running, Shop};
use crate::support::groups::voters::found;
use crate::support::groups::voting_shards::{members, shards, wait_for_voters};
use crate::support::{Folder, PATIENCE, Product, Server, free_port, ours, peer_products, program, wait_until};
use base::slots::slot_of;
use std::process::Command;

fn set_all(nodes: &Nodes, value: &str) {
    for (at, key) in KEYS.iter().enumerate() {
        wait_for(&nodes[at], &format!("SET {key} {value}"), "OK");
    }
}

fn values(nodes: &Nodes) -> [String; 3] {
    [0, 1, 2].map(|at| nodes[at].text(&["GET", KEYS[at]]))
}

fn new_source(name: &str) -> Backup {
    let folder = Folder::new();
    Backup { path: folder.file(name), folder }
}

#[test]
fn only_the_chosen_slots_return_and_no_other_shard_is_read_or_written() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    set_all(&nodes, "old");
    // Slot 3168 is in the same shard as 3300, the slot of `b`.
    ok(&nodes[0], "SET f old");
    let backup = new_source("shards");
    Run::start(&["cli", "--cluster", "backup", &nodes.address(0), &backup.path]).expect(true, "Backup created");
    let third = format!("{}/redis-node-127.0.0.1-{}-{}.rdb", backup.path, nodes[2].port, nodes.ids[2]);
    std::fs::remove_file(third).unwrap();

    set_all(&nodes, "new");
    run(&nodes[0], &["SET f new", "SET {b}later new"]);
    nodes[0].call(&["FUNCTION", "LOAD", LIBRARY]);
    let changes = || [1, 2].map(|at| nodes[at].number("rdb_changes_since_last_save"));
    let before = changes();
    let port = nodes[2].port;

    backup.is_refused(port, &["--slots", "3300"], "has keys in these slots");
    backup.is_refused(port, &["--slots", "5460-0", "--replace"], "begins after its end");
    backup.is_refused(port, &["--slots", "3300,15495", "--replace"], &nodes.ids[2]);
    backup.restore(port, &["--slots", "3300", "--replace", "--dry-run"], "(only the slots 3300)");
    assert_eq!(values(&nodes), ["new"; 3]);

    backup.restore(port, &["--slots", "3300", "--replace", "--keys", "?"], "Restored 1 key");
    assert_eq!(nodes[0].int(&["DBSIZE"]), 3);
    backup.restore(port, &["--slots", "3300", "--replace"], "Restored 1 key");
    assert_eq!(values(&nodes), ["old", "new", "new"]);
    assert_eq!(nodes[0].text(&["GET", "f"]), "new");
    assert_eq!([nodes[0].int(&["DBSIZE"]), nodes[0].int(&["FCALL", "one", "0"])], [2, 1]);
    assert_eq!(changes(), before);

    backup.restore(port, &["--slots", "3200-8000", "--replace"], "lacks functions");
    assert_eq!(values(&nodes), ["old", "old", "new"]);
    backup.start(&backup.folder.file("one"), &["--slots", "3300"]).expect(true, "--replace --slots 3300");

    let list = format!("{}/nodes.json", backup.path);
    let compact: String = std::fs::read_to_string(&list).unwrap().split_whitespace().collect();
    std::fs::write(&list, compact.replace("[0,5460]", "[10,5460]")).unwrap();
    backup.is_refused(port, &["--slots", "0-5460", "--replace"], "lacks the slots 0-9");
    backup.restore(port, &["--slots", "10-5460", "--replace"], "Restored 2 keys");
}

#[test]
fn a_shard_without_functions_gets_those_of_the_source_and_no_newer_one_is_replaced() {
    let newer = LIBRARY.replace("return 1", "return 2");
    for shares in ["no", "yes"] {
        let nodes = Nodes::form(Product::Ours, &[], &["--replicate-functions", shares]);
        let load_everywhere = |code: &str, result: &str| {
            for at in 0..3 {
                nodes[at].call(&["FUNCTION", "LOAD", "REPLACE", code]);
                wait_for(&nodes[at], "FCALL one 0", result);
            }
        };
        set_all(&nodes, "old");
        load_everywhere(LIBRARY, "1");
        let backup = new_source("shards");
        Run::start(&["cli", "--cluster", "backup", &nodes.address(0), &backup.path]).expect(true, "Backup created");

        load_everywhere(&newer, "2");
        backup.restore(nodes[0].port, &["--slots", "3300", "--replace"], "Restored 1 key");
        assert_eq!([0, 1, 2].map(|at| nodes[at].int(&["FCALL", "one", "0"])), [2; 3], "{shares}");

        ok(&nodes[0], "FUNCTION FLUSH");
        let has_none = |at: usize| nodes[at].number("number_of_libraries") == 0;
        wait_until(PATIENCE, || shares == "no" || (has_none(1) && has_none(2)));
        backup.restore(nodes[0].port, &["--slots", "3300", "--replace", "--keys", "*"], "Restored 1 key");
        assert!(has_none(0));

        let printed = backup.restore(nodes[0].port, &["--slots", "3300", "--replace"], "Restored 1 key");
        assert!(!printed.contains("lacks functions"), "{printed}");
        assert_eq!(nodes[0].int(&["FCALL", "one", "0"]), 1, "{shares}");
        wait_for(&nodes[1], "FCALL one 0", if shares == "no" { "2" } else { "1" });
    }
}

#[test]
fn an_interrupted_restore_of_slots_has_its_marker_in_them_and_is_finished_only_by_the_same_command() {
    let source = ours(&[]);
    let target = ours(&[]);
    populate(&source, 20_000, 200);
    let backup = Backup::of(&source);
    let keys = |server: &Server| texts(&server.call(&["KEYS", "*"]));
    let is_chosen = |key: &String| slot_of(key.as_bytes()) < 500;

    let gate = Gate::before(target.port, 50_000);
    let interrupted = backup.start(&uri(gate.port), &["--slots", "0-499"]);
    gate.wait();
    drop((interrupted, gate));
    assert!(keys(&target).iter().all(is_chosen));

    backup.is_refused(target.port, &["--slots", "0-500"], "has keys in these slots");
    backup.restore(target.port, &["--slots", "0-499"], "repeat the unfinished restore");
    assert_eq!(keys(&target).len(), keys(&source).into_iter().filter(is_chosen).count());
}

/// Node 1 and its replica, node 3, are of this product.
fn check_backup_of_one_shard(product: Product) {
    let nodes = Nodes::form(product, &[1], &[]);
    set_all(&nodes, "old");
    let backup = new_source("shard.rdb");
    let save = |server: &str| Run::start(&["backup", server, &backup.path, "--force"]).expect(true, "only one shard");

    for at in [3, 1] {
        assert!(save(&nodes.address(at)).contains("--slots 5461-10922"));
    }
    ok(&nodes[1], "ACL SETUSER saver on >secret +sync +replconf");
    save(&format!("redis://saver:secret@{}", nodes.address(1)));

    set_all(&nodes, "new");
    backup.is_refused(nodes[0].port, &["--slots", "0-5460", "--replace"], "no key in the slots 0-5460");
    backup.is_refused(nodes[0].port, &["--slots", "3000-10922", "--replace"], "no key in the slots 3000-5460");
    backup.restore(nodes[0].port, &["--slots", "5461-10922", "--replace"], "Restored 1 key");
    assert_eq!(values(&nodes), ["new", "old", "new"]);
}

#[test]
fn the_backup_of_a_node_says_that_it_has_one_shard_and_how_to_restore_it() {
    check_backup_of_one_shard(Product::Ours);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn so_does_the_backup_of_a_node_of_another_product() {
    for product in peer_products() {
        check_backup_of_one_shard(product);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn one_shard_does_not_pass_for_the_backup_of_a_whole_group() {
    let shop = Shop::init(3, &["--no-tls"]);
    let password = std::fs::read_to_string(shop.admin_file("admin.password")).unwrap();
    let buses = [(); 3].map(|()| free_port().to_string());
    let voters = [0, 1, 2].map(|at| {
        let mut voter =
            node(Product::Ours, &["--quorum-voters", "3", "--group-name", "shop", "--cluster-port", &buses[at]]);
        voter.port = shop.port(at);
        voter.restart();
        ok(&voter, &format!("ACL SETUSER admin on >{} ~* +@all", password.trim()));
        voter
    });
    ok(&voters[0], "CLUSTER ADDSLOTSRANGE 0 99");
    found(&voters[0]);
    for replica in &voters[1..] {
        ok(replica, &format!("CLUSTER MEET 127.0.0.1 {} {}", voters[0].port, buses[0]));
        wait_for(replica, &format!("CLUSTER REPLICATE {}", voters[0].text(&["CLUSTER", "MYID"])), "OK");
    }
    wait_for(&voters[0], "INFO replication", "quorum_voters_up:3");

    shop.run(&["backup", "all.rdb"]).expect(1, &["cli --cluster backup"]);
    shop.run(&["backup", "shop", "all.rdb"]).expect(1, &["cli --cluster backup"]);

    wait_for(&voters[0], "CLUSTER ADDSLOTSRANGE 100 16383", "OK");
    assert!(!shop.run(&["backup", "all.rdb"]).expect(0, &["Saved"]).printed.contains("Warning"));
}

/// The steps are those of "One lost shard" in docs/reference/archive.md.
#[test]
#[ignore = "runs in .ci/nightly"]
fn a_shard_that_has_lost_all_disks_returns_from_the_archive_and_the_others_keep_their_writes() {
    let mut nodes = shards(&[]);
    let archive = new_source("archive");
    let spool = archive.folder.file("spool");
    let _archiver = Run::start(&["archive", "run", &uri(nodes[1].port), &archive.path, "--spool", &spool]);
    set_all(&nodes, "old");
    wait_until(PATIENCE, || {
        let scratch = Folder::new();
        let mut command = Command::new(program());
        command.args(["restore", &archive.path, "--into", &scratch.file("all")]);
        Running::start(&mut command, &scratch).finish().printed.contains("Restored 3 keys")
    });

    for at in members(0) {
        nodes.all[at].kill();
    }
    for at in members(0) {
        nodes.all[at].folder = Folder::new();
        nodes.all[at].restart();
        ok(&nodes[1], &format!("CLUSTER FORGET {}", nodes.ids[at]));
        nodes.ids[at] = nodes[at].text(&["CLUSTER", "MYID"]);
    }
    for at in members(0) {
        ok(&nodes[at], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[1].port));
    }
    for at in [3, 6] {
        wait_for(&nodes[at], &format!("CLUSTER REPLICATE {}", nodes.ids[0]), "OK");
    }
    found(&nodes[0]);
    wait_for_voters(&nodes, 0);
    wait_for(&nodes[0], "CLUSTER ADDSLOTSRANGE 0 5460", "OK");
    nodes.settle();
    set_all(&nodes, "new");
    await_archive(&nodes[0]);

    // The slots have no owner in the archive until a cut has the new shard.
    let mut plan = String::new();
    wait_until(PATIENCE, || {
        (_, plan) = archive.start(&uri(nodes[1].port), &["--slots", "0-5460", "--replace", "--dry-run"]).finish();
        plan.contains("Would delete") && plan.contains("restores the data before that")
    });
    assert_eq!(plan.matches("the base of").count(), 1, "{plan}");
    let moment = plan.split(" restores the data before that").next().unwrap().rsplit(' ').next().unwrap();

    archive.restore(nodes[1].port, &["--slots", "0-5460", "--replace", "--to", moment], "Restored 1 key");
    assert_eq!(values(&nodes), ["old", "new", "new"]);
}
