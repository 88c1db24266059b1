//! What `remove-shard` does to full caches, to idle clients, to the archive and to old copies of the admin folder.

use crate::support::client::text;
use crate::support::groups::shards::Shards;
use crate::support::{PATIENCE, wait_until};
use client::Pipeline;
use std::collections::BTreeSet;

const SMALL_KEYS: usize = 6000;
const LARGE_KEYS: usize = 20;

/// Sets keys that a `volatile-*` policy may evict. Of three shards, the tags `b`, `c` and `a` lead to 1, 2 and 3.
fn set_volatile(shop: &Shards, shard: u16, keys: impl Iterator<Item = String>, value_bytes: usize) {
    let value = "x".repeat(value_bytes);
    let commands = keys.map(|key| ["SET".into(), key, value.clone(), "EX".into(), "100000".into()]);
    let mut session = shop.admin(shop.primary(shard), shard).unwrap();
    for reply in session.pipeline(&Pipeline::of(commands)).unwrap() {
        assert!(["OK", "MOVED"].contains(&text(&reply).split(' ').next().unwrap()), "{reply:?}");
    }
}

fn sum(shop: &Shards, shards: &[u16], line: &str, field: &str) -> usize {
    let number = |shard: &u16| {
        let reply = shop.call(shop.primary(*shard), *shard, line);
        reply.split(field).last().unwrap().lines().next().unwrap().parse::<usize>().unwrap()
    };
    shards.iter().map(number).sum()
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_slot_with_large_values_goes_to_a_shard_with_room_and_no_key_is_evicted() {
    let mut shop = Shards::founded(3, "--no-tls --shards 3");
    shop.run("cli config set maxmemory 40mb maxmemory-policy volatile-lru").expect(0, &[]);
    wait_until(PATIENCE, || (1..=3).all(|shard| shop.info((shop.primary(shard), shard), "maxmemory") != "0"));

    for shard in 1..=3 {
        set_volatile(&shop, shard, (0..SMALL_KEYS).map(|number| format!("small:{number}")), 100);
    }
    for (shard, tag) in [(1, "b"), (2, "c"), (3, "a")] {
        set_volatile(&shop, shard, (0..LARGE_KEYS).map(|number| format!("{{{tag}}}{number}")), 1_000_000);
    }

    shop.run("group remove-shard 3").expect(1, &["would not fit", "has moved no slot"]);

    // The target refuses by itself, whatever a tool has estimated. Slot 15495 has the large values of shard 3.
    let [target, source] = [2, 3].map(|shard| shop.primary(shard));
    let target_id = shop.call(target, 2, "CLUSTER MYID");
    assert_eq!(shop.call(source, 3, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 15495 15495 NODE {target_id}")), "OK");
    wait_until(PATIENCE, || shop.call(target, 2, "CLUSTER GETSLOTMIGRATIONS").contains("evicts nothing for a move"));

    // Equal shares would give that slot to shard 2.
    for number in 0..LARGE_KEYS {
        assert_eq!(shop.call(shop.primary(1), 1, &format!("DEL {{b}}{number}")), "1");
    }
    shop.run("group remove-shard 3").expect(0, &["shop has 2 shards"]);

    assert_eq!(shop.call(shop.primary(1), 1, "STRLEN {a}0"), "1000000");
    assert_eq!(sum(&shop, &[1, 2], "DBSIZE", ":"), SMALL_KEYS + 2 * LARGE_KEYS);
    assert_eq!(sum(&shop, &[1, 2], "INFO stats", "evicted_keys:"), 0);
}

#[test]
fn the_servers_of_a_removed_shard_send_each_application_on_or_close_it() {
    let mut shop = Shards::founded(3, "--no-tls --shards 2");
    let mut subscribers = [1, 2, 3].map(|machine| shop.application(machine, 2).unwrap());
    for subscriber in &mut subscribers {
        subscriber.call(&["SUBSCRIBE", "news"]);
    }
    shop.run("group remove-shard 2").expect(0, &[]);

    let moved = format!("MOVED 15495 127.0.0.{}:{}", shop.primary(1), shop.port(1));
    for (machine, subscriber) in (1..).zip(&mut subscribers) {
        assert!(subscriber.try_call(&["PING"]).is_err());

        let mut client = shop.application(machine, 2).unwrap();
        assert_eq!(text(&client.call(&["CLIENT", "SETNAME", "idle"])), "OK");
        for request in [&["GET", "a"][..], &["EVAL", "return 1", "1", "a"], &["SSUBSCRIBE", "a"]] {
            assert_eq!(text(&client.call(request)), moved);
        }

        for line in ["CLUSTER SLOTS", "CLUSTER SHARDS", "SCAN 0", "PUBLISH news late", "SUBSCRIBE news", "EVAL x 0"] {
            let reply = shop.application(machine, 2).unwrap().try_call(&line.split(' ').collect::<Vec<_>>());
            assert!(reply.is_err(), "{line}: {reply:?}");
        }
        assert_eq!(shop.call(machine, 2, "CLUSTER NODES").lines().count(), 1);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_restore_has_all_keys_and_lists_each_shard_that_has_come_and_gone() {
    let mut shop = Shards::founded(3, "--no-tls --archive backups");
    let _archiver = shop.archiver();
    let add = "group add-shard db1 db2 db3";

    let mut removed = 0;
    for (round, line) in
        ["group convert --yes", add, "group remove-shard 2", add, add, "group remove-shard 2"].iter().enumerate()
    {
        shop.run(line).expect(0, &[]);
        removed += usize::from(line.contains("remove-shard"));
        shop.run(&format!("cli set a{round} written")).expect(0, &["OK"]);

        let restored = format!("Restored {} key", round + 1);
        let mut printed = String::new();
        wait_until(PATIENCE, || {
            _ = std::fs::remove_dir_all(shop.folder.file("restored"));
            printed = shop.run("restore backups --into restored --without-shared").printed;
            // A new shard is listed too until a cut gives it a slot.
            printed.contains(&restored) && printed.matches("without a continuation").count() == removed
        });
        assert!(!printed.contains("This data is from that chain"), "after {line}: {printed}");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_copy_that_lists_a_removed_shard_works_and_does_not_remove_the_next_shard_of_that_number() {
    let mut shop = Shards::founded(3, "--shards 2");
    shop.run("cli set a kept").expect(0, &["OK"]);
    let old = shop.read("group.conf");
    let path = shop.admin_file("group.conf");
    let run_from_copy = |shop: &mut Shards, line: &str| {
        std::fs::write(&path, &old).unwrap();
        shop.run(line)
    };

    shop.run("group remove-shard 2").expect(0, &[]);
    for machine in 1..=3 {
        shop.kill((machine, 2));
    }
    for line in ["group failover", "group restart db2", "group add db3", "init --renew"] {
        let printed = run_from_copy(&mut shop, line).expect(0, &[]).printed.clone();
        assert!(!printed.contains("--empty-shard"), "{line}: {printed}");
    }
    run_from_copy(&mut shop, "group remove-shard 2").expect(0, &["shop has 1 shard"]);
    assert!(!shop.read("group.conf").contains("shard 2"));

    shop.run("group add-shard db4 db5 db6").expect(0, &["Added shard 2"]);
    let present = shop.read("group.conf");
    run_from_copy(&mut shop, "group restart --shard 2").expect(0, &[]);
    run_from_copy(&mut shop, "group remove-shard 2").expect(1, &["another shard has its number"]);

    let words_of_shard = |file: &str| -> BTreeSet<String> {
        file.lines().find(|line| line.starts_with("shard 2")).unwrap().split(' ').map(String::from).collect()
    };
    assert_eq!(words_of_shard(&shop.read("group.conf")), words_of_shard(&present));
    assert!(shop.call(shop.primary(2), 2, "CLUSTER INFO").contains("cluster_size:2"));
    shop.run("cli get a").expect(0, &["kept"]);
}
