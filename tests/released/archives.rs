//! Archives that released builds wrote.

use super::{FIXTURES, assert_holds, fixtures, run_file};
use crate::it::archive::Archive;
use crate::it::cluster::nodes::{Nodes, ok};
use crate::support::sentinel::Group;
use crate::support::{PATIENCE, Product, wait_until};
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
#[ignore = "writes the fixtures of a release"]
fn record_the_archives_of_a_release() {
    let into = Path::new(FIXTURES).join(std::env::var("RELEASE").expect("RELEASE names the folder"));
    let (group, mut archive) = (Group::start(Product::Ours, 1, &[]), Archive::new());
    run_file(&group.0[0], &into.join("plain.txt"));
    archive.dest = into.join("archive").display().to_string();
    archive.start(&group.place(0).replace(' ', ":"), &["--merge-every", "3s"]);
    archive.wait_for_log("Following");
    group.0[0].ok(&["FAILOVER"]);
    archive.wait_for_log(&format!("Following 127.0.0.1:{}", group.0[1].port));
    run_file(&group.0[1], &into.join("fields.txt"));
    archive.wait_for_key("expiring");
    group.0[1].ok(&["FLUSHALL"]);
    archive.wait_for_log("Merged");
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
