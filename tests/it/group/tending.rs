//! `rekindle group tend` beside real servers. `tests/containers/chart/` runs it in pods.

use crate::support::client::text;
use crate::support::groups::shop::{Running, Shop};
use crate::support::{PATIENCE, holds_within, ours};
use std::fs;

const SETTLED: &str = "The group is founded";

fn tend(shop: &Shop, machine: usize) -> Running {
    shop.spawn(&["group", "tend", &shop.host(machine)])
}

/// Lists the first machines in the admin folder. The file changes at once, as that of a pod does.
fn list(shop: &Shop, machines: usize) {
    let hosts: Vec<String> = (0..machines).map(|machine| shop.host(machine)).collect();
    fs::write(shop.admin_file("next"), format!("group shop {}\n", hosts.join(" "))).unwrap();
    fs::rename(shop.admin_file("next"), shop.admin_file("group.conf")).unwrap();
}

fn put_dump(shop: &Shop, machine: usize, dump: &[u8]) {
    fs::create_dir_all(shop.file(machine, "data")).unwrap();
    fs::write(shop.file(machine, "data/dump.rdb"), dump).unwrap();
}

#[track_caller]
fn await_info(shop: &Shop, tender: &Running, machine: usize, field: &str, value: &str) {
    assert!(holds_within(PATIENCE, || shop.info(machine, field) == value), "{field}: {}", tender.printed());
}

#[test]
fn a_group_is_founded_on_a_dump_once_all_answer_and_expects_its_archive() {
    let old = ours(&[]);
    old.ok(&["SET", "moved", "in"]);
    old.ok(&["SAVE"]);

    let mut shop = Shop::init(3, &["--archive", "/backups"]);
    put_dump(&shop, 1, &fs::read(old.folder.file("dump.rdb")).unwrap());
    shop.start(&[0, 1]);
    let tender = tend(&shop, 0);
    tender.wait_for("cannot be founded yet");
    assert_eq!(shop.info(0, "role"), "master");

    // The first run is killed in the middle of the founding.
    shop.start(&[2]);
    await_info(&shop, &tender, 0, "role", "slave");
    drop(tender);

    let tender = tend(&shop, 0);
    tender.wait_for(SETTLED);
    for machine in 0..3 {
        await_info(&shop, &tender, machine, "archive_expected", "1");
    }
    assert_eq!(text(&shop.admin(1).call(&["GET", "moved"])), "in");
}

#[test]
fn wrong_input_ends_the_command_with_its_cause() {
    let shop = Shop::init(3, &[]);
    shop.run(&["group", "tend", "127.0.0.1:1"]).expect(1, &["127.0.0.1:1", &shop.host(2)]);

    let without_file = ["group", "tend", &shop.host(0), "--user", "admin", "--pass-file", "absent"];
    shop.run(&without_file).expect(1, &["cannot read the password in absent"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_voters_follow_the_list_from_five_or_four_to_three() {
    let mut shop = Shop::init(5, &[]);
    list(&shop, 3);
    shop.start(&[0, 1, 2]);
    let tender = tend(&shop, 0);
    tender.wait_for(SETTLED);

    for (added, voters) in [(&[3][..], "4"), (&[3, 4], "5")] {
        list(&shop, 5);
        shop.start(added);
        if added.len() == 1 {
            // The fourth pod of an earlier chart did this.
            assert_eq!(text(&shop.admin(0).call(&["CONFIG", "SET", "quorum-voters", "5"])), "OK");
        }
        await_info(&shop, &tender, 0, "quorum_voters_up", voters);

        list(&shop, 3);
        for machine in added {
            shop.kill(*machine);
        }
        await_info(&shop, &tender, 0, "quorum_voters", "3");
    }

    shop.run_until(&["group"], 0, &["survives the loss of 1 machine"]);
    shop.kill(2);
    assert_eq!(text(&shop.admin(0).call(&["SET", "still", "served"])), "OK");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_dump_of_a_group_waits_for_recover() {
    let mut shop = Shop::init(3, &[]);
    shop.start(&[0, 1, 2]);
    tend(&shop, 0).wait_for(SETTLED);
    shop.run_until(&["cli", "set", "moved", "in"], 0, &["OK"]);
    assert_eq!(text(&shop.admin(0).call(&["SAVE"])), "OK");

    let dump = fs::read(shop.file(0, "data/dump.rdb")).unwrap();
    for machine in 0..3 {
        shop.lose_disk(machine);
    }
    put_dump(&shop, 0, &dump);
    shop.start(&[0, 1, 2]);

    let tender = tend(&shop, 0);
    tender.wait_for("the group has no primary");
    shop.run_until(&["group"], 2, &[&format!("rekindle group recover {}", shop.host(0))]);
    shop.run(&["group", "recover", &shop.host(0), "--yes"]).expect(0, &["Recovered shop"]);
    tender.wait_for(SETTLED);
    assert_eq!(text(&shop.admin(0).call(&["GET", "moved"])), "in");
}
