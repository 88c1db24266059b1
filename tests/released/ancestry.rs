//! The files of a voter name the replication IDs of its group's earlier primaries.

use super::{FIXTURES, copy_folder, fixtures};
use crate::support::groups::voters::Voters;
use crate::support::{Product, Server, free_port};
use std::fs;
use std::path::Path;

pub(super) const FILES: [&str; 4] = ["dump.rdb", "in-stream", "in-base", "in-commands"];

/// Writes [`FILES`] from the first server.
pub(super) fn copy_each_kind_of_file(group: &Voters, into: &Path) {
    let server = &group.0[0];
    let files = server.folder.path().join("appendonlydir");
    copy_folder(&files, &into.join("in-stream"));
    for (name, preamble) in [("in-base", "yes"), ("in-commands", "no")] {
        server.ok(&["CONFIG", "SET", "aof-use-rdb-preamble", preamble]);
        server.text(&["BGREWRITEAOF"]);
        group.wait(|| server.number("aof_rewrite_in_progress") == 0);
        server.ok(&["SAVE"]);
        copy_folder(&files, &into.join(name));
    }
    fs::copy(server.folder.file("dump.rdb"), into.join("dump.rdb")).unwrap();
}

/// A replica without a primary that has loaded one of [`FILES`].
pub(super) fn start_from(path: &Path) -> Server {
    let appendonly = if path.is_dir() { "yes" } else { "no" };
    let options = ["--appendonly", appendonly, "--replicaof", "127.0.0.1", &free_port().to_string()];
    let mut server = Server::prepare(Product::Ours, &options);
    if path.is_dir() {
        copy_folder(path, &server.folder.path().join("appendonlydir"));
    } else {
        fs::copy(path, server.folder.file("dump.rdb")).unwrap();
    }

    server.restart();
    server
}

#[test]
#[ignore = "writes the fixtures of a release"]
fn record() {
    let release = std::env::var("RELEASE").expect("RELEASE names the folder");
    let into = Path::new(FIXTURES).join(release).join("ancestry");
    let group = Voters::start(&["--appendonly", "yes", "--appendfsync", "always"]);

    let mut former_ids = Vec::new();
    for number in [1, 2, 0] {
        let server = &group.0[number];
        server.ok(&["REPLICAOF", "NO", "ONE"]);
        group.wait_for(number, "leading");
        group.settle(3);
        server.int(&["INCR", "elections"]);
        former_ids.insert(0, format!("{}/{}", server.number("second_repl_offset") - 1, server.info("master_replid2")));
    }

    copy_each_kind_of_file(&group, &into);
    fs::write(into.join("former-ids"), former_ids.join("+")).unwrap();
}

#[test]
fn each_kind_of_file_still_names_the_ids_of_three_earlier_primaries() {
    for fixture in fixtures("ancestry") {
        let former_ids = fs::read_to_string(fixture.join("former-ids")).unwrap();

        for path in FILES.map(|name| fixture.join(name)) {
            let server = start_from(&path);
            assert_eq!(server.info("quorum_former_ids"), former_ids, "{path:?}");
            assert_eq!(server.text(&["GET", "elections"]), "3", "{path:?}");
        }
    }
}
