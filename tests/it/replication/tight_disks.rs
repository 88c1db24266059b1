//! A volume with room for two data files suffices, as with Redis, unless a copy is the last one of much data.

use crate::support::data::{JSON_KEYS, fill_with_json};
use crate::support::small_disk::SmallDisk;
use crate::support::stalled_backup::{self, StalledBackup};
use crate::support::{PATIENCE, Product, Server, ours, products, program, wait_until};
use std::fs;
use std::process::Command;

const VOLUME_MB: u32 = 26;
/// Less than a copy may be left out for, and more.
const LITTLE_BYTES: usize = 1000;
const MUCH_BYTES: usize = 1_200_000;

fn on_volume(disk: &SmallDisk, options: &[&str]) -> Server {
    ours(&[&["--dir", &disk.0.file(""), "--save", "3600 1", "--rdbcompression", "no"], options].concat())
}

/// Writes 10 MB.
fn fill(server: &Server) {
    let value = "x".repeat(100_000);
    for number in 0..100 {
        server.ok(&["SET", &format!("data:{number}"), &value]);
    }
}

/// A replica with a saved file, whose primary crashes and lacks so many bytes when it is back.
fn replica_of_crashed_primary(disk: &SmallDisk, lacking_bytes: usize, options: &[&str]) -> (Server, Server) {
    let mut primary = ours(&[]);
    let replica = on_volume(disk, options);
    replica.follow(&primary);
    fill(&primary);
    primary.ok(&["SAVE"]);

    primary.ok(&["SET", "last", &"x".repeat(lacking_bytes)]);
    replica.wait_for_offset_of(&primary);
    replica.save();
    primary.kill();
    primary.restart();
    (primary, replica)
}

#[test]
fn a_replica_without_room_for_a_copy_syncs_if_the_primary_lacks_little() {
    // Beside the received file the copy fails. Without one it fits, and would leave no room for a save.
    for mode in ["disabled", "swapdb"] {
        let Some(disk) = SmallDisk::of_megabytes(VOLUME_MB) else { return };
        let options = ["--repl-diskless-load", mode];
        let (primary, replica) = replica_of_crashed_primary(&disk, LITTLE_BYTES, &options);

        replica.expect_log("No copy of the old data is kept");
        replica.wait_for_offset_of(&primary);
        assert_eq!(replica.int(&["EXISTS", "last"]), 0, "{mode}");
        replica.save();
        replica.save();
    }
}

#[test]
fn a_replica_without_room_keeps_its_data_if_the_primary_lacks_much_or_the_operator_wants_copies() {
    for (lacking_bytes, keeps) in [(MUCH_BYTES, "auto"), (LITTLE_BYTES, "yes")] {
        let Some(disk) = SmallDisk::of_megabytes(VOLUME_MB) else { return };
        let (_primary, replica) = replica_of_crashed_primary(&disk, lacking_bytes, &["--repl-keep-replaced", keeps]);

        replica.expect_log("no copy of it can be kept");
        assert_eq!(replica.int(&["EXISTS", "last"]), 1, "{keeps}");
    }
}

#[test]
fn a_replica_with_room_keeps_a_copy_even_if_the_primary_lacks_little() {
    let Some(disk) = SmallDisk::of_megabytes(2 * VOLUME_MB) else { return };
    let (_primary, replica) = replica_of_crashed_primary(&disk, LITTLE_BYTES, &[]);

    wait_until(PATIENCE, || replica.info("kept_copies") == "1");
}

/// The primary has crashed after a save. Its successor has all its writes, and more than its backlog holds since.
fn crashed_primary_and_successor(disk: &SmallDisk) -> (Server, Server) {
    let mut primary = on_volume(disk, &[]);
    let successor = Server::start(Product::Ours, &["--repl-backlog-size", "16kb"]);
    successor.follow(&primary);
    fill(&primary);
    primary.save();
    successor.wait_for_offset_of(&primary);

    primary.kill();
    successor.ok(&["REPLICAOF", "NO", "ONE"]);
    fill(&successor);
    (primary, successor)
}

#[test]
fn a_crashed_primary_keeps_no_copy_of_its_own_save_and_can_save_again() {
    let Some(disk) = SmallDisk::of_megabytes(VOLUME_MB) else { return };
    let (mut former, successor) = crashed_primary_and_successor(&disk);
    former.restart();
    wait_until(PATIENCE, || former.info("loading") == "0");
    former.follow(&successor);

    assert_eq!(successor.number("sync_full"), 1);
    assert_eq!(former.info("kept_start_files"), "");
    former.save();
}

#[test]
fn a_crashed_primary_rejoins_although_it_has_restarted_since_its_last_save() {
    let Some(disk) = SmallDisk::of_megabytes(VOLUME_MB) else { return };
    let mut former = on_volume(&disk, &[]);
    let successor = ours(&[]);
    successor.follow(&former);
    fill(&former);
    successor.wait_for_offset_of(&former);
    former.save();

    former.kill();
    former.restart();
    wait_until(PATIENCE, || former.info("loading") == "0");
    wait_until(PATIENCE, || successor.info("master_replid") == former.info("master_replid"));
    assert_eq!(former.number("sync_full"), 0);

    former.kill();
    successor.ok(&["REPLICAOF", "NO", "ONE"]);
    former.options.extend(["--replicaof".into(), "127.0.0.1".into(), successor.port.to_string()]);
    former.restart();
    former.wait_for_offset_of(&successor);

    assert_eq!([former.info("master_link_status"), former.info("kept_copies")], ["up", "0"]);
    former.save();
}

#[test]
fn each_file_that_an_operator_has_put_in_place_is_kept_and_shown() {
    let Some(disk) = SmallDisk::of_megabytes(3 * VOLUME_MB) else { return };
    let (mut former, successor) = crashed_primary_and_successor(&disk);
    let file = disk.0.file("dump.rdb");
    let backup = fs::read(&file).unwrap();

    for expected in ["dump.rdb.replaced", "dump.rdb.replaced,dump.rdb.restored-1"] {
        former.kill();
        fs::write(&file, &backup).unwrap();
        former.restart();
        wait_until(PATIENCE, || former.info("loading") == "0");
        former.follow(&successor);
        wait_until(PATIENCE, || former.info("kept_start_files") == expected);
    }

    let doctor = Command::new(program()).args(["doctor", &format!("127.0.0.1:{}", former.port)]).output().unwrap();
    let report = String::from_utf8(doctor.stdout).unwrap();
    assert!(report.contains("start-file-kept") && report.contains("dump.rdb.restored-1"), "{report}");

    for name in ["dump.rdb.replaced", "dump.rdb.restored-1"] {
        assert!(fs::read(disk.0.file(name)).unwrap() == backup, "{name}");
        fs::remove_file(disk.0.file(name)).unwrap();
    }
    wait_until(PATIENCE, || former.info("kept_start_files").is_empty());
}

#[test]
fn a_former_primary_whose_data_is_given_up_keeps_no_copy_of_its_own_save() {
    let Some(disk) = SmallDisk::of_megabytes(VOLUME_MB) else { return };
    let (mut former, _) = crashed_primary_and_successor(&disk);
    let stranger = ours(&[]);
    fill(&stranger);
    former.restart();
    wait_until(PATIENCE, || former.info("loading") == "0");

    former.ok(&["CONFIG", "SET", "repl-keep-replaced", "no"]);
    former.follow(&stranger);

    former.save();
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn compressible_data_is_synced_to_a_volume_that_holds_only_its_compressed_form() {
    let primary = ours(&[]);
    fill_with_json(&primary);

    for (product, compression) in products().into_iter().map(|product| (product, "no")).chain([(Product::Ours, "yes")])
    {
        let Some(disk) = SmallDisk::of_megabytes(20) else { return };
        primary.ok(&["CONFIG", "SET", "repl-compression", compression]);
        let replica = Server::start(product, &["--dir", &disk.0.file("")]);
        // A replica with data receives the sync into a file.
        replica.ok(&["SET", "old", "1"]);

        replica.follow(&primary);
        assert_eq!(replica.int(&["DBSIZE"]), JSON_KEYS, "{product:?} with repl-compression {compression}");
    }
}

#[test]
fn only_a_replica_with_ample_room_gets_its_strings_uncompressed() {
    let Some(disk) = SmallDisk::of_megabytes(1) else { return };
    let primary = ours(&[]);
    // It shrinks to about half, which a hurried sync does not try for.
    let value: String = (0..2000).map(|row| format!("{{\"id\":{},\"n\":{row}}}", row * 7919 % 10_007)).collect();
    primary.ok(&["SET", "json", &value]);

    let synced_bytes = |options: &[&str]| {
        let replica = ours(options);
        let before = primary.log().len();
        replica.follow(&primary);
        wait_until(PATIENCE, || primary.log()[before..].contains("with success: "));
        let log = primary.log();
        log[before..].split("with success: ").nth(1).unwrap().split(' ').next().unwrap().parse::<usize>().unwrap()
    };
    assert!(synced_bytes(&["--dir", &disk.0.file("")]) < value.len() * 3 / 4);
    assert!(synced_bytes(&[]) > value.len());
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_stalled_backup_is_cut_off_only_if_its_snapshot_holds_more_than_the_output_limit() {
    // With room on the disk the snapshot is read ahead into a file, and holds nothing.
    for (volume_mb, overwrites, succeeds) in [(200, true, true), (1, false, true), (1, true, false)] {
        let Some(disk) = SmallDisk::of_megabytes(volume_mb) else { return };
        let server = ours(&["--dir", &disk.0.file("")]);

        let backup = StalledBackup::begin(&server);
        if overwrites {
            stalled_backup::overwrite(&server, "b");
        }
        backup.outlast_heavy_writes(&server);
        assert_eq!(backup.finish(), succeeds, "{volume_mb} MB, overwrites: {overwrites}\n{}", server.log());
    }
}
