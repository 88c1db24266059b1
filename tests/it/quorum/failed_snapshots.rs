//! A group from `rekindle init` whose snapshots fail while the append-only files are sound.

use super::bad_disks::{ALL, ask, wait_for_disks, write};
use crate::support::groups::shop::Shop;
use crate::support::small_disk::SmallDisk;
use crate::support::{PATIENCE, wait_until};
use std::fs;

fn has_failed_save(shop: &Shop, machine: usize) -> bool {
    shop.info(machine, "rdb_last_bgsave_status") == "err"
}

#[test]
fn writes_continue_on_disks_without_room_for_a_snapshot() {
    let Some(disks) = ALL.iter().map(|_| SmallDisk::of_megabytes(18)).collect::<Option<Vec<_>>>() else { return };
    let mut shop = Shop::init(3, &[]);
    for (machine, disk) in disks.iter().enumerate() {
        std::os::unix::fs::symlink(disk.0.path(), shop.file(machine, "data")).unwrap();
    }
    shop.options = ["--rdbcompression", "no"].map(String::from).into();
    shop.found();
    wait_for_disks(&shop, &ALL);
    for number in 0..20 {
        write(&shop, 0, &format!("big:{number}"), &"x".repeat(512 << 10));
    }

    // Each of these writes needs a new page of the disk, also while the snapshot is at its largest.
    let primary = shop.primary();
    shop.admin(primary).ok(&["CONFIG", "SET", "save", "1 1"]);
    wait_until(PATIENCE, || {
        write(&shop, primary, "page", &"x".repeat(4096));
        has_failed_save(&shop, primary)
    });
    write(&shop, primary, "later", "v");

    assert_eq!(shop.admin(primary).text(&["PING"]), "PONG");
    let log = shop.expect_log(primary, "stay free for the append-only file");
    assert!(!log.contains("Error writing to the AOF"));
    shop.run_until(&["group"], 1, &["persistence-failing", "The last save has failed"]);
}

#[test]
fn a_failed_snapshot_stops_writes_if_the_operator_has_asked_for_that() {
    let mut shop = Shop::init(3, &[]);
    for machine in ALL {
        fs::write(shop.file(machine, "local.conf"), "save 3600 1\nstop-writes-on-bgsave-error yes\n").unwrap();
    }
    shop.found();
    wait_for_disks(&shop, &ALL);

    // The primary comes last, so that it finds no fit voter to hand over to.
    let primary = shop.primary();
    for machine in [1, 2, 3].map(|step| (primary + step) % 3) {
        // No snapshot can replace a folder.
        let path = shop.file(machine, "data/dump.rdb");
        wait_until(PATIENCE, || {
            _ = fs::remove_file(&path);
            _ = fs::create_dir(&path);
            _ = shop.admin(machine).try_call(&["BGSAVE"]);
            has_failed_save(&shop, machine)
        });
    }

    wait_until(PATIENCE, || ask(&shop, 0, &["SET", "k", "v"]).is_some_and(|reply| reply.starts_with("MISCONF")));
    // The last finding appears once the group has settled, and the verdict stays the same from then on.
    shop.run_until(&["group"], 2, &["writes fail: MISCONF", "persistence-failing", "no-election-possible"]);
}
