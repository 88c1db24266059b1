//! Members of a group from `rekindle init` that are told to stop while their disks fail.

use crate::support::faulty_disk::FaultyDisk;
use crate::support::groups::shop::Shop;
use crate::support::small_disk::SmallDisk;
use crate::support::{PATIENCE, wait_until};
use std::fs;

fn on_faulty_disks() -> Shop {
    let mut shop = Shop::init(3, &[]);
    shop.disks = (0..3).map(|_| FaultyDisk::new()).collect();
    shop.found();
    shop
}

/// Whether a request to a port gets this reply.
pub(super) fn answers(shop: &Shop, port: u16, words: &[&str], expected: &str) -> bool {
    let Ok(mut client) = shop.connect(port, "app") else { return false };
    client.try_call(words).is_ok_and(|reply| reply.as_bytes() == Some(expected.as_bytes()))
}

/// Repeats a write through a machine until the group acknowledges it.
#[track_caller]
pub(super) fn write(shop: &Shop, machine: usize, key: &str, value: &str) {
    wait_until(PATIENCE, || answers(shop, shop.port(machine) + 1, &["SET", key, value], "OK"));
}

/// Waits until a machine has a value in its own memory.
#[track_caller]
pub(super) fn wait_for_copy(shop: &Shop, machine: usize, key: &str, value: &str) {
    wait_until(PATIENCE, || answers(shop, shop.port(machine), &["GET", key], value));
}

#[track_caller]
fn wait_for_failure(shop: &Shop, machine: usize) {
    wait_until(PATIENCE, || shop.info(machine, "aof_last_write_status") == "err");
}

fn has_recorded_clean_stop(shop: &Shop, machine: usize) -> bool {
    let files = fs::read_dir(shop.file(machine, "data")).unwrap().map(|entry| entry.unwrap().path());
    let mut voter_files = files.filter(|path| path.extension().is_some_and(|extension| extension == "voter"));
    voter_files.any(|path| fs::read_to_string(path).unwrap().contains("stopped"))
}

#[test]
fn a_replica_on_a_full_file_system_obeys_sigterm_and_records_no_clean_stop() {
    let Some(disk) = SmallDisk::of_megabytes(4) else { return };
    let mut shop = Shop::init(3, &[]);
    std::os::unix::fs::symlink(disk.0.path(), shop.file(2, "data")).unwrap();
    shop.found();
    let id = shop.info(2, "quorum_id");
    let epoch = shop.info(2, "quorum_epoch");

    fs::write(disk.0.file("ballast"), vec![0; 4 << 20]).unwrap_err();
    let value = "v".repeat(1 << 20);
    write(&shop, 0, "k", &value);
    wait_for_failure(&shop, 2);

    shop.terminate(2);
    assert_eq!(shop.wait_for_exit(2), Some(0));
    assert!(!has_recorded_clean_stop(&shop, 2));

    fs::remove_file(disk.0.file("ballast")).unwrap();
    shop.start(&[2]);
    wait_for_copy(&shop, 2, "k", &value);
    // A stall of this machine can cause an election, which costs a full voter its ID.
    assert!(shop.info(2, "quorum_id") == id || shop.info(2, "quorum_epoch") != epoch);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_replica_obeys_sigterm_whatever_keeps_it_from_appending() {
    let mut shop = on_faulty_disks();
    shop.terminate(2);
    assert_eq!(shop.wait_for_exit(2), Some(0));
    assert!(has_recorded_clean_stop(&shop, 2));
    shop.start(&[2]);

    for fault in ["full", "io-error", "read-only"] {
        shop.run_until(&["group"], 0, &["healthy"]);
        let replica = (shop.primary() + 1) % 3;
        shop.disks[replica].set(fault, true);
        write(&shop, replica, "k", fault);
        wait_for_failure(&shop, replica);

        shop.terminate(replica);
        assert_eq!(shop.wait_for_exit(replica), Some(0), "{fault}");
        assert!(!has_recorded_clean_stop(&shop, replica), "{fault}");

        shop.disks[replica].set(fault, false);
        shop.start(&[replica]);
        wait_for_copy(&shop, replica, "k", fault);
    }
}

#[test]
fn a_primary_with_a_full_disk_gives_way_and_obeys_sigterm() {
    let mut shop = on_faulty_disks();
    shop.use_default_timers();
    write(&shop, 0, "k", "v");
    let primary = shop.primary();
    let other = (primary + 1) % 3;

    shop.disks[primary].set("full", true);
    let mut app = shop.app(primary);
    app.send(&["SET", "unstored", "v"]);
    wait_for_failure(&shop, primary);
    shop.terminate(primary);
    assert_eq!(shop.wait_for_exit(primary), Some(0));

    write(&shop, other, "later", "v");
    wait_for_copy(&shop, other, "k", "v");
}

#[test]
fn a_replica_whose_files_are_gone_remembers_sigterm_until_it_has_written_them_again() {
    let mut shop = on_faulty_disks();
    let replica = (shop.primary() + 1) % 3;
    write(&shop, replica, "k", "v");
    wait_for_copy(&shop, replica, "k", "v");

    shop.disks[replica].set("too-many-files", true);
    fs::remove_dir_all(shop.file(replica, "data/appendonlydir")).unwrap();
    wait_for_failure(&shop, replica);
    shop.terminate(replica);
    shop.expect_log(replica, "shuts down as soon as");

    shop.disks[replica].set("too-many-files", false);
    assert_eq!(shop.wait_for_exit(replica), Some(0));
    assert!(fs::exists(shop.file(replica, "data/appendonlydir/appendonly.aof.manifest")).unwrap());
}
