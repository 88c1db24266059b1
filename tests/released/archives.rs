//! Archives that released builds wrote.

use super::{FIXTURES, assert_holds, fixtures, run_file};
use crate::support::archive::disaster::{KEYS, assert_is_kept, assert_warns};
use crate::support::archive::{Archive, join_an_earlier_save};
use crate::support::groups::nodes::{Nodes, ok};
use crate::support::lookups::address;
use crate::support::sentinel::Group;
use crate::support::{PATIENCE, Product, Server, ours, wait_until};
use std::path::Path;

fn open(fixture: &Path) -> Archive {
    let mut archive = Archive::new();
    archive.dest = fixture.display().to_string();
    archive.ok("archive verify", &[]);
    archive
}

#[test]
fn archives_of_a_group_restore_whole() {
    for fixture in fixtures("archive") {
        let archive = open(&fixture);
        let log = archive.ok("archive log", &["--command", "flushall"]);
        let [time, offset, "db0", "\"FLUSHALL\"\n"] = log.split(' ').collect::<Vec<_>>()[..] else { panic!("{log}") };
        let earlier = time.parse::<jiff::Timestamp>().unwrap() - jiff::SignedDuration::from_millis(1);
        for moment in [["--before", offset], ["--to", &format!("{earlier:.3}")]] {
            assert_holds(&archive.restored(&moment), &fixture, &["plain.txt", "fields.txt"]);
        }
        assert_eq!(archive.restored(&[]).int(&["DBSIZE"]), 0);
    }
}

#[test]
fn archives_of_a_cluster_restore_whole() {
    for fixture in fixtures("archive-cluster") {
        let server = open(&fixture).restored(&[]);
        assert_eq!(["a", "b", "c", "{b}moved"].map(|key| server.text(&["GET", key])), ["1", "2", "3", "4"]);
    }
}

#[test]
fn archives_that_begin_with_a_late_base_restore_whole() {
    for fixture in fixtures("archive-late") {
        assert_eq!(open(&fixture).restored(&[]).int(&["DBSIZE"]), 11);
    }
}

#[test]
fn stopped_archives_are_continued_by_their_own_server_and_by_no_other() {
    for fixture in fixtures("archive-stopped") {
        let (mut archive, mut server) = (Archive::new(), Server::prepare(Product::Ours, &[]));
        assert!(
            std::process::Command::new("cp").arg("-r").arg(&fixture).arg(&archive.dest).status().unwrap().success()
        );
        let stranger = ours(&[]);
        archive.start(&address(&stranger), &[]);
        assert!(!archive.wait_for_end() && archive.log().contains("another group"), "{}", archive.log());
        std::fs::copy(fixture.with_extension("rdb"), server.folder.file("dump.rdb")).unwrap();
        server.restart();
        // The fixture's base gets older each day, and its age must not be a reason for a new one.
        archive.start(&address(&server), &["--base-every", "5000w", "--keep", "5000w"]);
        archive.expect_log("Following");
        server.ok(&["SET", "continued", "1"]);
        archive.stop();
        archive.ok("archive verify", &[]);
        let restored = archive.restored(&[]);
        assert_eq!(
            (restored.int(&["EXISTS", "in-base", "in-stream", "continued"]), server.number("sync_full")),
            (3, 0)
        );
    }
}

#[test]
fn archives_that_have_stayed_with_an_abandoned_site_restore_it_with_a_warning() {
    for fixture in fixtures("archive-abandoned") {
        let archive = open(&fixture);
        let log = archive.ok("archive log", &["--keys", "discarded"]);
        let moment = log.lines().find(|line| line.contains("discarded")).unwrap().split(' ').next().unwrap();
        assert_eq!(archive.keys_among(&KEYS, &["--to", moment]), ["shared", "cut-off", "discarded"]);
        assert_warns(&archive, moment);
        assert_is_kept(&archive, &[]);
        assert_eq!(archive.keys_among(&KEYS, &[]), ["shared", "real"]);
    }
}

#[test]
fn archives_from_a_locked_bucket_restore_whole_and_show_one_archiver() {
    for fixture in fixtures("archive-locked") {
        let archive = open(&fixture);
        let said = archive.ok("restore", &["--dry-run"]);
        assert!(!said.contains("different histories at once"), "{said}");
        assert_eq!(archive.restored(&[]).int(&["EXISTS", "in-base", "in-stream"]), 2);
    }
}

/// Records an archive of a server that has a name, and the RDB file of that server.
fn record_a_stopped_archive(into: &Path) {
    let (mut server, mut archive) =
        (ours(&["--repl-ping-replica-period", "3600", "--group-name", "shop"]), Archive::new());
    server.ok(&["SET", "in-base", "1"]);
    archive.dest = into.join("archive-stopped").display().to_string();
    archive.start(&address(&server), &[]);
    archive.expect_log("Following");
    server.ok(&["SET", "in-stream", "1"]);
    archive.stop();
    server.shutdown(&["SAVE"]);
    std::fs::copy(server.folder.file("dump.rdb"), into.join("archive-stopped.rdb")).unwrap();
}

#[test]
#[ignore = "writes the fixtures of a release"]
fn record_the_stopped_and_late_archives_of_a_release() {
    let into = Path::new(FIXTURES).join(std::env::var("RELEASE").expect("RELEASE names the folder"));
    record_a_stopped_archive(&into);
    let mut archive = Archive::new();
    archive.dest = into.join("archive-late").display().to_string();
    assert!(join_an_earlier_save(&mut archive));
}

#[test]
#[ignore = "writes the fixtures of a release"]
fn record_the_archives_of_a_release() {
    let into = Path::new(FIXTURES).join(std::env::var("RELEASE").expect("RELEASE names the folder"));
    let (group, mut archive) = (Group::start(Product::Ours, 1, &[]), Archive::new());
    run_file(&group.0[0], &into.join("plain.txt"));
    archive.dest = into.join("archive").display().to_string();
    archive.start(&group.place(0).replace(' ', ":"), &["--merge-every", "3s"]);
    archive.expect_log("Following");
    group.0[0].ok(&["FAILOVER"]);
    archive.expect_log(&format!("Following 127.0.0.1:{}", group.0[1].port));
    run_file(&group.0[1], &into.join("fields.txt"));
    archive.wait_for_key("expiring");
    group.0[1].ok(&["FLUSHALL"]);
    archive.expect_log("Merged");
    archive.stop();

    let nodes = Nodes::form(Product::Ours, &[], &[]);
    archive.dest = into.join("archive-cluster").display().to_string();
    archive.start(&nodes.address(0), &[]);
    wait_until(PATIENCE, || archive.tool("restore", &["--dry-run"]).0 == 0);
    for (node, line) in [(2, "SET a 1"), (0, "SET b 2"), (1, "SET c 3"), (0, "SET {b}moved 4")] {
        ok(&nodes[node], line);
    }
    ok(&nodes[1], &format!("CLUSTER SETSLOT 3300 IMPORTING {}", nodes.ids[0]));
    ok(&nodes[0], &format!("CLUSTER SETSLOT 3300 MIGRATING {}", nodes.ids[1]));
    ok(&nodes[0], &format!("MIGRATE 127.0.0.1 {} {{b}}moved 0 5000", nodes[1].port));
    wait_until(PATIENCE, || archive.tool("archive log", &["--command", "del"]).1.contains("{b}moved"));
    archive.stop();
}
