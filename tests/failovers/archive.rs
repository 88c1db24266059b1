//! The archiver follows each new primary, and a restore has the writes of all of them.

use super::writes::{Writes, through, to};
use crate::support::archive::Archive;
use crate::support::data::assert_same;
use crate::support::groups::replicas::Group;
use crate::support::groups::shop::Shop;
use crate::support::lookups::address;
use crate::support::{PATIENCE, Product, wait_until};

#[test]
fn its_own_group_is_found_after_two_handovers_and_without_the_given_address() {
    let mut group = Group::start(Product::Ours, 2, &[]);
    let mut archive = Archive::of(&group.0[0], &[]);
    archive.stop();
    for (from, to) in [(0, 1), (1, 2)] {
        group.0[from].ok(&["FAILOVER", "TO", "127.0.0.1", &group.0[to].port.to_string()]);
        wait_until(PATIENCE, || group.0[to].info("role") == "master");
        for other in [from, 3 - from - to] {
            wait_until(PATIENCE, || {
                group.0[other].info("role") == "slave" && group.0[other].info("master_failover_state") == "no-failover"
            });
            group.0[other].call(&["REPLICAOF", "127.0.0.1", &group.0[to].port.to_string()]);
            wait_until(PATIENCE, || group.0[other].info("master_replid") == group.0[to].info("master_replid"));
            group.0[other].wait_for_link();
        }
    }
    group.0[2].ok(&["SET", "key", "1"]);
    for is_retired in [false, true] {
        if is_retired {
            group.0[0].kill();
        }
        archive.restart();
        archive.expect_log(&format!("Following {}", address(&group.0[2])));
        archive.stop();
    }
    assert_same(&archive.restored(&[]), &group.0[2]);
}

#[test]
fn the_archiver_finds_the_replica_that_has_replaced_a_killed_primary() {
    let mut group = Group::start(Product::Ours, 1, &[]);
    let mut archive = Archive::of(&group.0[0], &[]);
    let mut writes = Writes::to_key("list");
    writes.add(to(&group.0[0]));
    group.0[1].wait_for_offset_of(&group.0[0]);
    // The archiver knows the replica once it has called it.
    wait_until(PATIENCE, || group.0[1].text(&["CLIENT", "LIST", "TYPE", "normal"]).contains("cmd=replconf"));

    group.0[0].kill();
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    archive.expect_log(&format!("Following {}", address(&group.0[1])));
    writes.add(to(&group.0[1]));
    group.0[1].ok(&["SET", "last", "1"]);
    archive.wait_for_key("last");

    archive.stop();
    writes.expect_kept(to(&archive.restored(&[])));
}

/// Archives a group from `rekindle init` before and after `replace` has taken the role from its primary.
fn archive_a_group_through(replace: impl FnOnce(&mut Shop, usize)) {
    let mut shop = Shop::founded(3, &["--no-tls"]);
    let mut archive = Archive::new();
    archive.follow(&shop);
    let old = shop.primary();
    let other = (old + 1) % 3;
    let mut writes = Writes::to_key("list");
    writes.add(through(&shop, other));

    replace(&mut shop, old);
    writes.add(through(&shop, other));
    archive.store_key(&shop, other, "last");

    archive.stop();
    archive.ok("archive verify", &[]);
    assert_eq!(archive.objects("base").len(), 1, "the archiver has not resumed:\n{}", archive.log());
    writes.expect_kept(to(&archive.restored(&["--without-shared"])));
}

#[test]
fn the_archive_of_a_group_continues_through_a_planned_failover() {
    archive_a_group_through(|shop, _| _ = shop.run(&["group", "failover"]).expect(0, &["is the primary now"]));
}

#[test]
fn the_archive_of_a_group_continues_after_a_kill_of_the_primary() {
    archive_a_group_through(|shop, primary| {
        shop.kill(primary);
        shop.use_default_timers();
    });
}
