//! The commands that work by machine.

use super::load::{self, OUTAGE_MAX, Programs};
use crate::support::groups::shards::Shards;
use crate::support::{PATIENCE, free_port, wait_until};
use std::collections::BTreeSet;
use std::fs;

/// Kills a command when it has printed a text, and repeats it.
#[track_caller]
fn interrupt_and_repeat(shop: &mut Shards, line: &str, text: &str) {
    let mut running = shop.spawn(line);
    assert!(shop.await_output(&mut running, text), "{}", running.printed());
    drop(running);
    shop.run(line).expect(0, &[]);
}

fn has_spread_primaries(shop: &Shards, shards: u16) -> bool {
    (1..=shards).map(|shard| shop.primary(shard)).collect::<BTreeSet<_>>().len() == usize::from(shards)
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_command_changes_no_shard_unless_all_are_ready_and_continues_after_a_kill() {
    let mut shop = Shards::founded(3, "--shards 2 --no-tls");
    shop.run("group add db4").expect(1, &["--like HOST"]);
    shop.run("group add db4 --like db3 --site far").expect(1, &["has no standby site"]);
    interrupt_and_repeat(&mut shop, "group add db4 --like db3", "Shard 1 has 4 machines");

    shop.kill((3, 2));
    let before = [shop.info((1, 1), "run_id"), shop.read("group.conf")];
    for command in ["failover db3", "restart db1", "remove db1"] {
        shop.run(&format!("group {command} --timeout 2")).expect(1, &["in shard 2, ", "Nothing was"]);
    }
    assert_eq!([shop.info((1, 1), "run_id"), shop.read("group.conf")], before);
    assert_eq!(shop.primary(1), 1);

    // Shard 1 loses its preferred machine, and must not choose that of shard 2.
    shop.start_all();
    shop.run_until("group", 0, &["shop is healthy"]);
    interrupt_and_repeat(&mut shop, "group remove db1", "removed from shard 1");
    shop.run("group remove db1").expect(0, &["no such server any more"]);
    assert!(has_spread_primaries(&shop, 2));
    assert!(fs::read_to_string(shop.file(shop.primary(1), "rekindle.conf")).unwrap().contains("replica-priority 10\n"));
    assert!(!shop.read("app.url").contains(&shop.host(1)));

    // An old copy of the admin directory lacks a shard.
    let present = shop.read("group.conf");
    let old: String = present.split_inclusive('\n').filter(|line| !line.starts_with("shard 2")).collect();
    fs::write(shop.folder.file("shop/admin/group.conf"), old).unwrap();
    shop.run("group restart db2").expect(0, &["of shard 1.", "of shard 2."]);
    assert_eq!(shop.primary(2), 2);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn three_libraries_lose_no_write_through_each_command_and_each_loss() {
    if !load::can_run() {
        return;
    }
    let mut shop =
        Shards::with_default_timers(3, &format!("--shards 3 --address 127.0.0.1:{} --archive backups", free_port()));
    let _archiver = shop.archiver();
    let _balancer = load::balancer(&shop);
    shop.run_until("group", 0, &["shop is healthy"]);
    let mut load = Programs::start(&shop, "cluster");

    for (line, text) in [
        ("group failover db2", "Handing over"),
        ("group add db4 --like db3", "has caught up"),
        ("group remove db3", "is removed"),
    ] {
        interrupt_and_repeat(&mut shop, line, text);
        load.check(line, OUTAGE_MAX);
    }
    assert!(has_spread_primaries(&shop, 3));
    shop.kill_machine(3);
    shop.run("init --renew").expect(0, &[&shop.host(4)]);

    // The machine has left with the servers' password, on which the cluster bus rests too.
    shop.run("cli --cluster call acl setuser server >changed").expect(0, &[]);
    for folder in [shop.file(1, ""), shop.file(2, ""), shop.file(4, ""), shop.folder.file("shop/admin")] {
        fs::write(format!("{folder}/server.password"), "changed\n").unwrap();
    }
    interrupt_and_repeat(&mut shop, "group restart", "is back");
    load.check("group restart", OUTAGE_MAX);

    shop.freeze_machine(2);
    load.check("the loss of a machine", OUTAGE_MAX);
    shop.kill_machine(2);
    shop.start_all();
    wait_until(3 * PATIENCE, || has_spread_primaries(&shop, 3));
    load.check("its return", OUTAGE_MAX);

    shop.lose_disk(4);
    shop.start_all();
    load.check("a lost disk", OUTAGE_MAX);
    interrupt_and_repeat(&mut shop, "group add db4", "has caught up");
    load.check("group add db4", OUTAGE_MAX);

    // Only a primary is sure to have each acknowledged write.
    shop.run("group failover db1").expect(0, &[]);
    shop.lose_disk(2);
    shop.lose_disk(4);
    shop.start_all();
    shop.run("group recover db1 --yes").expect(0, &["Recovered shard 1", "Recovered shard 2", "Recovered shard 3"]);
    shop.run("group add db2 db4").expect(0, &[]);
    load.check("group recover db1", OUTAGE_MAX);
    shop.run_until("group", 0, &["shop is healthy"]);

    // A restore takes back what is written meanwhile, so the programs are held, as the manual demands.
    load.signal("STOP");
    await_archive(&shop);
    shop.lose_shard(2, [1, 2, 4]);
    shop.start_all();
    let moment = jiff::Timestamp::now();
    shop.run("group found --empty-shard 2").expect(0, &["--slots 5462-10922"]);
    shop.run(&format!("restore --slots 5462-10922 --into-group --replace --to {moment:.3}")).expect(0, &[]);
    load.signal("CONT");
    load.await_work("the restore of a shard");

    load.signal("STOP");
    await_archive(&shop);
    shop.run("restore --into-group --replace").expect(0, &[]);
    load.signal("CONT");
    load.await_work("the restore of all shards");

    let written = load.finish();
    load::assert_present(&load::all_keys(&shop, &[1, 2, 3]), written);
    shop.run_until("group", 0, &["shop is healthy"]);
}

/// A restore of all shards goes to the last moment that each has stored, so each stores a later write first.
fn await_archive(shop: &Shards) {
    for _ in 0..2 {
        for (shard, key) in [(1, "b"), (2, "c"), (3, "a")] {
            let machine = shop.primary(shard);
            assert_eq!(shop.call(machine, shard, &format!("SET {key} mark")), "OK");
            wait_until(PATIENCE, || shop.info((machine, shard), "archive_lag_bytes") == "0");
        }
    }
}
